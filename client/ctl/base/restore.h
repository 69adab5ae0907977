/*
 * restore.h - runs `pawld --restore-from`, which is the only implementation of
 * a restore. Main thread.
 */
#ifndef PAWL_CTL_RESTORE_H
#define PAWL_CTL_RESTORE_H

#include "client/ctl/base/ctl.h"

/* Replaces this process with pawld, which restores ctl->arguments[0]. Returns
 * an exit code only if pawld cannot be run. */
int ctl_restore(struct ctl *ctl);
/* Call this after any command line has failed. If it asked for a restore, no
 * member will start empty in its data directory (restoremark.h). */
void ctl_restore_mark_failure(const struct ctl *ctl, char *const *argv);

#endif
