/*
 * merge.h - rule 2 of README.md: fills the gaps of one state file, the "base",
 * with rows of the other files. The result is "verified" if the checksums of
 * its rows add up to the sum that the base has recorded. This module does no
 * I/O.
 */
#ifndef PAWL_SALVAGE_MERGE_H
#define PAWL_SALVAGE_MERGE_H

#include "server/salvage/statefile.h"

/* All intact rows that have one primary key. */
struct group {
    /*
     * There is at least one copy. The copy that is most likely to be current
     * comes first.
     */
    const struct row **copies;
    size_t n_copies;
    /* A compaction at this revision or later removes the row, as far as the
     * files show. It is INT64_MAX for a row that stays. */
    int64_t obsolete_at;
    /* merge_prove() sets these. */
    bool is_in_gap; /* the base shows corruption at this primary key */
    const struct row *chosen; /* NULL: the base had no such row */
};

/* The caller reads the fields, and changes none. */
struct merge {
    struct group *groups; /* in the order of row_compare() */
    size_t n_groups;
    /* For each key, in ascending order: its newest revision in any file. */
    const struct row **newest;
    size_t n_newest;

    struct statefile *const *files;
    size_t n_files;
    const struct row **sorted;       /* the groups point into this array */
    size_t table_start[T_COUNT + 1]; /* the first group of each table */
};

/* files is borrowed until merge_release(). Their positions must be verified. */
void merge_init(struct merge *m, struct statefile *const *files, size_t n);
void merge_release(struct merge *m);

/* Returns true if the chosen rows are exactly those that the base had. Their
 * large values may still be lost. After false, the choice has no meaning. */
bool merge_prove(struct merge *m, const struct statefile *base);

#endif
