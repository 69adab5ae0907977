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
    /* The files show that the cluster has reached these two. */
    raft_index known_index;
    int64_t known_revision;

    /* The results. Without a proof, index may be 0: it is unknown. */
    raft_index index;
    int64_t revision;
    char **losses; /* each one continues the word "lost: " */
    size_t n_losses;
    size_t n_old_values; /* lost values that were only history */
};

void draft_write(struct draft *d);
/* Free the results. The file stays. */
void draft_release(struct draft *d);

#endif
