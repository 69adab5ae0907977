/*
 * merge.h - chooses the rows of a salvage. One damaged state.db is the "base".
 * The result has its rows, and rows of any file where the base has lost some.
 * Nothing is read or written.
 *
 *     merge_init()     once, with all files
 *     merge_choose()   for each base that is tried
 *
 * Main thread.
 */
#ifndef PAWL_MERGE_H
#define PAWL_MERGE_H

#include "server/statedb/remains.h"

/* All intact rows that have one primary key. */
struct row_group {
    /* The copies that are most likely to be current come first. */
    const struct remnant **copies;
    size_t n_copies; /* at least 1 */
    /* For a revision: a compaction at this revision or later removes it, as
     * far as the files show. INT64_MAX: it stays. */
    int64_t obsolete_at;
    const struct remnant *chosen; /* NULL: the result has no such row */
};

/* The caller reads the fields, and changes none. */
struct merge {
    struct row_group *groups; /* ascending by key */
    size_t n_groups;

    const struct remains *base; /* of the last merge_choose() */
    /* The applied index and the revisions of the base. If its position is lost,
     * the index is 0, and the revision is the highest one of its rows. */
    struct changeset state;

    struct remains *const *files;
    size_t n_files;
    const struct remnant **sorted; /* the groups point into this array */
    /* The sum of checksums that the base has recorded, less the checksums of
     * the chosen rows, modulo 2^64. It is 0 when the choice is right. */
    uint64_t missing_sum;
};

/* files is borrowed until merge_release(). */
void merge_init(struct merge *m, struct remains *const *files, size_t n);
void merge_release(struct merge *m);

/*
 * Set `chosen` in each group. Returns true if the result is proven: the rows
 * are exactly those that the base had, although long values may be lost.
 * Otherwise rows may be missing or old, and m->base->gaps tells where damage is
 * visible.
 */
bool merge_choose(struct merge *m, const struct remains *base);

/* Fill an array of MERGE_TABLES_MAX with one gap for each whole table. Returns
 * their number. */
#define MERGE_TABLES_MAX CHANGESET_LEVEL
size_t merge_whole_tables(struct gap *gaps);

#endif
