/*
 * output.h - the two files that a salvage can write. A file gets its name only
 * when it is complete and synced. The process exits if a write fails.
 */
#ifndef PAWL_SALVAGE_OUTPUT_H
#define PAWL_SALVAGE_OUTPUT_H

#include "server/salvage/merge.h"

/*
 * Turn the closed state.db at state_path into a backup, as `pawlctl snapshot
 * save` would write it. With is_stale, a restore warns that the backup may be
 * missing acknowledged writes.
 */
void output_backup(const char *path, const char *state_path, bool is_stale);

struct exported {
    size_t n_written;
    size_t n_leased; /* these are left out, as by `pawlctl export` */
};

/*
 * Rule 5 of README.md: write the newest intact version of each key in the
 * format of `pawlctl import`. Keys whose newest version does not have its value
 * are left out.
 */
struct exported output_keys(const char *path, const struct merge *m);

#endif
