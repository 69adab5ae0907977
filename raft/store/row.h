/*
 * row.h - the rows of raft.db's table entry: a row has one entry, or a run of
 * entries that were written together. Used by the files of this folder only.
 *
 * Inserting a row is expensive, so entries that are written together share a
 * row, called a run. Each entry has its own checksum, so a changed byte in its
 * data affects no other entry. A corrupt page may make the whole run
 * unreadable; its entries are then fetched from other members (salvage.h).
 *
 *     column     of one entry   of a run
 *     index      its own        the first one's; the others follow
 *     term       its own        0
 *     type       its own        0
 *     data       its own        for each: term, checksum (8 bytes each), type,
 *                               size (4 each), all little-endian; its data
 *     checksum   its own        0
 */
#ifndef RAFT_STORE_ROW_H
#define RAFT_STORE_ROW_H

#include <sqlite3.h>

#include "raft/raft.h"

/*
 * The largest run. SQLite fills the overflow pages of a large row completely,
 * whereas a row of just over half a page leaves the rest of its page unused.
 * Runs of any size can be read, so this limit is not part of the format.
 */
#define STORE_RUN_BYTES_MAX (128 * 1024)
/* Must not be reduced: compaction relies on it, also for older files. */
#define STORE_RUN_ENTRIES_MAX 64

/* ---- writing ------------------------------------------------------------- */

/*
 * Appended entries that are not yet written as a row. A zeroed struct is empty.
 */
struct store_run {
    struct raft_entry first; /* the first entry; its data is borrowed */
    uint64_t first_checksum;
    size_t n_entries;
    /*
     * How much of `bytes` is used; more than its capacity for a single large
     * entry.
     */
    size_t size;
    uint8_t bytes[STORE_RUN_BYTES_MAX];
};

/* Returns true if e fits in the run. The first entry always fits. */
bool store_run_has_space(const struct store_run *run,
                         const struct raft_entry *e);
void store_run_add(struct store_run *run, const struct raft_entry *e,
                   uint64_t checksum);
/*
 * Bind the columns. run and the data of its first entry are borrowed until the
 * statement is reset. Returns false if SQLite fails.
 */
bool store_run_bind(const struct store_run *run, sqlite3_stmt *insert);

/* ---- reading ------------------------------------------------------------- */

#define STORE_ROW_COLUMNS "\"index\", term, type, data, checksum"

/* A row of STORE_ROW_COLUMNS; valid until its statement is stepped or reset. */
struct store_row {
    raft_index first;  /* index of the row's first entry */
    raft_index index;  /* index of the next entry to read */
    const uint8_t *at; /* the next entry of a run; NULL: not a run */
    size_t left;       /* bytes from at to the end */
    size_t taken;      /* bytes before at */
    /*
     * The only entry of a row that is not a run; its index is 0 once it was
     * read.
     */
    struct raft_entry one;
    uint64_t one_checksum; /* the stored checksum of that entry */
};

/* Returns false if the columns are corrupt. */
bool store_row_read(sqlite3_stmt *stmt, struct store_row *row);
/* Get the row's next entry, with borrowed data. Returns false at the end. */
bool store_row_next(struct store_row *row, struct raft_entry *e,
                    uint64_t *checksum);
/* After the last entry: returns false if corrupt bytes are left. */
bool store_row_is_done(const struct store_row *row);

#endif
