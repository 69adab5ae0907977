/*
 * child.h - signals, and the command that runs while a lock is held.
 */
#ifndef PAWL_CTL_CHILD_H
#define PAWL_CTL_CHILD_H

#include "client/ctl/ctl.h"

/*
 * Blocks SIGINT, SIGTERM and SIGHUP, so that the functions below receive them.
 * Signals that are ignored, as SIGHUP under nohup, stay ignored.
 */
void ctl_child_block(void);
/* A descriptor that becomes readable when such a signal arrives. The caller
 * closes it. */
int ctl_child_ends(void);
/* Undoes ctl_child_block(). If a signal is pending, it ends pawlctl here. */
void ctl_child_unblock(void);

/*
 * Runs a command in a process group of its own, with PAWL_LOCK_KEY,
 * PAWL_FENCING_TOKEN and PAWL_HOLDER_TOKEN in its environment. SIGINT, SIGTERM
 * and SIGHUP are passed on to the group. If the lease is not renewed, the group
 * gets SIGTERM shortly before the lease expires, and all remaining descendants
 * get SIGKILL when it does. They also get SIGKILL if pawlctl is killed.
 *
 * Returns the command's exit code, 128 + n if signal n ended it, 126 or 127 if
 * it could not be run. *lost: the command was ended because of the lease.
 */
int ctl_child_run(struct ctl *ctl, const struct pawl_hold *hold, char **command,
                  bool *lost);

/* Waits for such a signal, or until the lease is lost. Returns the signal; 0:
 * the lease is lost. */
int ctl_child_hold(struct pawl_keepalive *keepalive);

#endif
