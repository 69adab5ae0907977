/*
 * draft.h - one attempt of a salvage: a new state.db from the rows of a merge
 * and the entries of the logs, and the list of what it lacks.
 *
 * Main thread; it blocks, and ends the process if a write fails.
 */
#ifndef PAWL_BACKUP_DRAFT_H
#define PAWL_BACKUP_DRAFT_H

#include "server/backup/logs.h"
#include "server/backup/merge.h"

struct draft {
    /* The caller sets these fields, which are borrowed. */
    const char *path; /* the file is created or overwritten */
    const struct merge *merge;
    const struct logs *logs;
    bool is_proven;    /* the result of merge_choose() */
    bool may_be_mixed; /* the base may have pages of different times */
    /* The highest applied index and the highest revision in any state file. */
    raft_index known_index;
    int64_t known_revision;

    /* The results: the last applied entry, its revision, and the losses. index
     * is 0 if the base has lost its position, or if no entry was applied. */
    raft_index index;
    int64_t revision;
    char **losses; /* the lines of the report, without their start "lost: " */
    size_t n_losses;
    size_t n_old_values; /* lost values that were only history */
};

/* Write the file, and set the results, which must be zero before. */
void draft_write(struct draft *d);
/* Free the results. The file stays. */
void draft_release(struct draft *d);

#endif
