/*
 * statefile.h - rule 1 of README.md: reads the rows of a corrupt state.db whose
 * checksums are valid. A valid checksum shows that a row has existed, but not
 * that it is current. The file is never written.
 */
#ifndef PAWL_SALVAGE_STATEFILE_H
#define PAWL_SALVAGE_STATEFILE_H

#include "server/salvage/position.h"
#include "server/statedb/internal.h"

/* An intact row in one file. Its other columns stay on the disk. */
struct row {
    /* The table and the primary key. A revision has its mod_revision and sub as
     * numbers, and the key that it changes as name. */
    enum table_id table;
    int64_t numbers[2];
    struct slice name;

    uint64_t checksum; /* the same on all members */
    struct statefile *file;
    struct cell cell;
    enum found_by found_by;
    /* For FOUND_BY_TREE: rows may be missing directly before this one. */
    bool follows_gap;
    bool is_delete;        /* it is a revision that deletes its key */
    bool lacks_value;      /* it is a revision whose large value is corrupt */
    int64_t retained_from; /* for a retained prefix: its compacted revision */
};

/* Orders rows by table, and then as SQLite does. */
int row_compare(const struct row *a, const struct row *b);

struct statefile {
    struct row *rows; /* in no order; a row may occur several times */
    size_t n_rows;
    bool ends_with_gap[T_COUNT]; /* the last rows of the table may be missing */
    struct position position;    /* the caller verifies it */

    /* The remaining fields are private. */
    struct pages *pages;
    struct arena names;
    struct part *parts; /* ascending by id */
    size_t n_parts, parts_capacity, rows_capacity;
    struct pages_record record, part_record;
    struct buffer value; /* the last large value that was read */
};

/* The arguments are those of pages_open(). */
struct statefile *statefile_open(int fd, int wal_fd, uint32_t n_frames);
void statefile_close(struct statefile *f);

/*
 * Read all columns of a row; a value that it does not have is left empty. The
 * strings are valid until the next call for the same file. The process exits if
 * the disk returns other bytes than before.
 */
struct changeset_row statefile_read(const struct row *r);

#endif
