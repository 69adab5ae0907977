/*
 * pages.h - reads the records of a corrupt SQLite file without SQLite, which
 * gives up at the first bad page. The file must use auto-vacuum and pages of
 * PAGE_BYTES. Its header and its schema are not needed.
 *
 *     pages_open()
 *     pages_walk()    once for each table: its cells, in the order of the keys
 *     pages_scan()    then the cells of all pages that no walk has reached
 *     pages_read()    the record of a cell, at any time
 *
 * No byte is trusted. Any record may be wrong, so the caller needs checksums.
 */
#ifndef PAWL_SALVAGE_PAGES_H
#define PAWL_SALVAGE_PAGES_H

#include "server/salvage/disk.h"

#define PAGES_COLUMNS_MAX 13

struct pages; /* opaque */

/* Open the file as if the first n_frames of its WAL had been copied into it.
 * The descriptors are borrowed until pages_close(). */
struct pages *pages_open(int fd, int wal_fd, uint32_t n_frames);
void pages_close(struct pages *p);

/*
 * A record is the encoded columns of one row. A cell is the location in a page
 * where a record begins.
 */
struct cell {
    uint32_t page;
    uint16_t offset; /* the offset of the record's size field in the page */
    bool has_rowid;
};

/*
 * How a cell was found. The later methods are more likely to find deleted rows.
 */
enum found_by {
    FOUND_BY_TREE,   /* intact pages lead from the root to the cell */
    FOUND_BY_OFFSET, /* its page lists it, but that page or its path is corrupt
                      */
    FOUND_BY_SEARCH, /* it is somewhere in a corrupt page */
};

struct pages_visitor {
    /* Returns true if the cell is a row. A search then skips its bytes, because
     * a client may have chosen a value that looks like another cell. */
    bool (*cell)(void *context, struct cell cell, enum found_by found_by);
    /* Rows may be missing at this point of a walk. */
    void (*gap)(void *context);
    void *context;
};

/* Visit the tree with this root page. No page is visited twice, not even by a
 * later walk or scan. */
void pages_walk(struct pages *p, uint32_t root, const struct pages_visitor *v);
/* This skips free pages and overflow pages, and never calls gap(). */
void pages_scan(struct pages *p, const struct pages_visitor *v);

/* A zeroed struct is ready for use. The caller releases `bytes`. */
struct pages_record {
    int64_t rowid; /* 0 if the table has none */
    struct buffer bytes;
    size_t n_columns;
    struct pages_column {
        bool is_null;
        int64_t number;      /* 0 unless the column is an integer */
        struct slice string; /* within `bytes`; empty unless text or blob */
    } columns[PAGES_COLUMNS_MAX];
};

/* Returns false if the cell has no well-formed record. */
bool pages_read(struct pages *p, struct cell cell, struct pages_record *r);

#endif
