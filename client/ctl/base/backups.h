/*
 * backups.h - a directory of backups. Each file name contains the backup's
 * start time in UTC, so sorting by name sorts by time:
 *
 *     pawl-20260131T140509Z.db
 */
#ifndef PAWL_CTL_BACKUPS_H
#define PAWL_CTL_BACKUPS_H

#include "client/ctl/base/ctl.h"

#define CTL_BACKUP_NAME_BYTES 32

/* Generates the file name for a backup that starts now. */
void ctl_backups_new_name(char name[CTL_BACKUP_NAME_BYTES]);

/*
 * Keeps the backup named by newest, and the (keep - 1) backups before it.
 * Removes the older ones, and prints their paths. Only regular files with names
 * of this form are considered. If everyone can write to the directory, they
 * must also have the same owner as the newest one.
 *
 * Backups with later names are never removed, so two concurrent runs cannot
 * remove each other's files, and the newest backups survive if the clock goes
 * back.
 *
 * If one of these backups has a lower revision than an older one, the cluster
 * may have lost its data. Then nothing is removed, and the result is an error.
 * Since an empty cluster can pass the old revision, the last backup of each
 * cluster id is never removed.
 */
int ctl_backups_remove_old(struct ctl *ctl, const char *directory,
                           const char *newest, int64_t keep);

#endif
