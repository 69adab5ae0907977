/*
 * remains.h - the rows of a damaged state.db whose checksums are right, for a
 * salvage. They are read through pages.h, and the file is never written.
 *
 *     remains_open()            finds the rows, and the gaps between them
 *     remains_find_position()   when all files are open
 *     remains_read()            reads a row again, with its value
 *
 * A right checksum shows that a row has existed, but not that it is current.
 * One thread, which waits for the disk.
 */
#ifndef PAWL_STATEDB_REMAINS_H
#define PAWL_STATEDB_REMAINS_H

#include "server/state/changeset.h"
#include "server/statedb/pages.h"

/* The table and the primary key of a row. */
struct row_key {
    enum changeset_kind kind;
    int64_t numbers[2]; /* for a revision: mod_revision and sub */
    struct slice name;  /* of a user, role or guard */
};

/* Orders by table, and then as SQLite does. */
int row_key_compare(const struct row_key *a, const struct row_key *b);

/* How a row was found. The later ways are more likely to find old rows. */
enum found_by {
    FOUND_BY_TREE,         /* the tree of its table leads to it */
    FOUND_BY_DAMAGED_PAGE, /* its page, or a page above it, is damaged */
    FOUND_BY_SEARCH,       /* it is in a damaged page, and has no offset */
};

/* A remnant is the place of one intact row in one file. The values of the row
 * stay on the disk. */
struct remnant {
    struct row_key key;
    uint64_t checksum; /* is the same on all members */
    struct remains *file;
    struct cell cell;
    enum found_by found_by;
    /* These are for a revision. */
    bool is_delete;
    bool lacks_value;  /* its long value, or `checksum`, is damaged */
    uint64_t key_hash; /* of the key that it changes */
};

/* A place in a table where damage is visible. Rows may be missing between the
 * two keys, which are not part of the gap. */
struct gap {
    struct row_key after, before;
    bool is_at_start, is_at_end; /* then that key has only a kind */
};

/* The position of a file is the entry up to which it has applied the log. It is
 * stored in the tables state, raft and checks. One checksum covers them. */
struct position {
    struct changeset state; /* without rows */
    uint64_t cluster_id;
    uint64_t rows_sum; /* the sum of the checksums of all rows */
    bool is_snapshot;  /* no entry was applied since it was installed */
};

/* The caller reads the fields, and changes none. */
struct remains {
    /* If a file is opened several times, with different numbers of frames, all
     * results have the same fd. */
    int fd;
    struct remnant *rows; /* in no order; a row may be there several times */
    struct gap *gaps;     /* they do not overlap */
    size_t n_rows, n_gaps;
    bool has_position;
    struct position position; /* zero unless has_position */
    /* The header is that of a state.db, but with another schema version. */
    bool has_other_version;
    uint32_t version;

    struct remains_reader *reader; /* private */
};

/* The arguments are those of pages_open(). */
struct remains *remains_open(int fd, int wal_fd, uint32_t n_frames);
void remains_close(struct remains *r);

/*
 * Set r->position if its checksum can be verified. A damaged row is replaced by
 * that of another file, if the checksum accepts it. files includes r. The ids
 * are those of the data directory of r, or 0 if they are unknown.
 */
void remains_find_position(struct remains *r, struct remains *const *files,
                           size_t n_files, uint64_t cluster_id,
                           uint64_t member_id);

enum remains_result {
    REMAINS_OK,
    REMAINS_LOST_VALUE, /* the row is a revision; its value is left empty */
    REMAINS_UNREADABLE, /* the disk has returned other bytes than before */
};

/*
 * Read the row of copies[0]. Its strings are valid until the next call for the
 * same file. If it lacks its value, the value is pieced together from all n
 * copies of that row, which should be from different members.
 */
enum remains_result remains_read(const struct remnant *const *copies, size_t n,
                                 struct changeset_row *row);

/* The name of the table that has rows of this kind, or NULL. */
const char *remains_table_name(enum changeset_kind kind);

#endif
