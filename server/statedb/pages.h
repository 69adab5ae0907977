/*
 * pages.h - reads the records of a damaged SQLite file without SQLite, which
 * gives up at the first bad page. The format is that of "Database File Format"
 * in SQLite's documents, with auto-vacuum and with pages of PAGES_BYTES. The
 * header of the file and its schema are not needed.
 *
 *     pages_open()
 *     pages_walk()    once for each table: its cells, in the order of the keys
 *     pages_scan()    then the cells of all pages that no walk has reached
 *     pages_read()    the record of a cell, at any time
 *
 * No byte is trusted, and any record may be wrong, so the caller needs
 * checksums. Bytes that are missing or unreadable are zeros. Nothing is
 * written. One thread, which waits for the disk.
 */
#ifndef PAWL_STATEDB_PAGES_H
#define PAWL_STATEDB_PAGES_H

#include "proto/base/base.h"

#define PAGES_BYTES 4096
#define PAGES_COLUMNS_MAX 13

/* As pread(), but a sector that cannot be read is filled with zeros. So is all
 * after the end of the file. */
void pages_read_bytes(int fd, uint8_t *bytes, size_t size, uint64_t offset);

/*
 * The frames of a WAL. A frame holds one page, and a "commit" is the last frame
 * of a transaction. Each number counts frames from the start of the WAL. Frames
 * from before its last restart do not count.
 *
 *     | good  good  commit | BAD  good  commit | good |  old frames
 *                      n_valid           n_committed  n_frames
 */
struct wal_survey {
    /* Up to the last commit before any bad frame. SQLite uses only these. */
    uint32_t n_valid;
    uint32_t n_committed; /* up to the last commit */
    uint32_t n_frames;
    bool has_header;    /* the header exists, and has the right checksum */
    bool has_bad_frame; /* one of n_frames has a wrong checksum */
    bool is_truncated;  /* the file ends within a frame */
};

/* Read the whole WAL, and count its frames. If the file has no WAL, pass -1 as
 * wal_fd; all fields of the result are zero then. */
struct wal_survey pages_survey_wal(int wal_fd);

struct pages; /* opaque */

/*
 * Open the file as if the first n_frames of its WAL had been copied into it.
 * n_frames must be at most the number that pages_survey_wal() has found. The
 * descriptors are borrowed until pages_close().
 */
struct pages *pages_open(int fd, int wal_fd, uint32_t n_frames);
void pages_close(struct pages *p);

/* The two numbers in the header of the file that tell its format. They may be
 * damaged. */
struct pages_header {
    uint32_t application_id, user_version;
};

struct pages_header pages_read_header(const struct pages *p);

/* A record is the encoded columns of one row. A cell is the place in a page
 * where a record begins. */
struct cell {
    uint32_t page;
    uint16_t offset; /* of the record's size, in the page */
    bool has_rowid;
};

struct pages_visitor {
    /*
     * A cell that the tree of its table leads to. is_page_sound is false if the
     * structure of its page is damaged. Then gap() was called before the first
     * cell of that page, and more cells may be missing anywhere in it.
     */
    void (*listed)(void *context, struct cell cell, bool is_page_sound);
    /*
     * A cell that no trusted pointer leads to. It may be what is left of a row
     * that was deleted or replaced. Returns true if it is a row, so that its
     * bytes are not searched for further cells: a client may have chosen them.
     */
    bool (*stray)(void *context, struct cell cell);
    /* Rows may be missing at this point of a walk. */
    void (*gap)(void *context);
    void *context;
};

/* Visit the tree with this root page. No page is visited twice, not even by a
 * later walk or scan. */
void pages_walk(struct pages *p, uint32_t root, const struct pages_visitor *v);
/* Calls only stray(). It leaves out free pages and overflow pages. */
void pages_scan(struct pages *p, const struct pages_visitor *v);

/* A zeroed struct is ready for use. */
struct pages_record {
    int64_t rowid; /* 0 if the table has none */
    struct buffer bytes;
    /* One byte for each of `bytes`: 1 if its overflow page shows damage. */
    struct buffer doubts;

    /* The results of pages_decode(). */
    size_t n_columns;
    struct pages_column {
        bool is_null;
        int64_t number;      /* 0 unless the column is an integer */
        struct slice string; /* within `bytes`; empty unless text or blob */
    } columns[PAGES_COLUMNS_MAX];
};

/* Read rowid, bytes and doubts. Returns false if there is no such cell, or if
 * the chain of its overflow pages is broken. */
bool pages_read(struct pages *p, struct cell cell, struct pages_record *r);
/* Split r->bytes into columns. Returns false if they are not a record. */
bool pages_decode(struct pages_record *r);
void pages_record_release(struct pages_record *r);

#endif
