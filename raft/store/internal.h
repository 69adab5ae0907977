/*
 * internal.h - what the files of this folder share.
 *
 *     store.c       identity, errors, stats
 *     sql/sql.c     helpers for any SQL statement, also for state.db
 *     statements.c  the prepared statements on raft.db
 *     open.c        tables and settings; open and close
 *     sql/file.c    repairs of SQLite files, also for state.db
 *     wal.c         the WAL: checkpoints, its size, recovery
 *     rows.c        the tables with one row
 *     row.c         entries to rows and back
 *     read.c        load and scrub
 *     write.c       batches, repaired logs, log compaction
 *     format.c      checksums
 *     salvage.c     reads a corrupt file
 */
#ifndef RAFT_STORE_INTERNAL_H
#define RAFT_STORE_INTERNAL_H

#include <stdint.h>

#include <sqlite3.h>

#include "raft/store/row.h"
#include "raft/store/sql/sql.h"
#include "raft/store/store.h"

#define STORE_WAL_SALTS_SIZE 8
#define STORE_ERROR_SIZE 512

/*
 * Prepared statements. The table `cut` stores the log's start; see struct
 * compacted.
 */
#define STATEMENTS(X)                                                          \
    X(BEGIN, "BEGIN IMMEDIATE")                                                \
    X(COMMIT, "COMMIT")                                                        \
    X(APPEND, "INSERT INTO entry VALUES (?1, ?2, ?3, ?4, ?5)")                 \
    X(TRUNCATE, "DELETE FROM entry WHERE \"index\" >= ?1")                     \
    X(DELETE, "DELETE FROM entry WHERE \"index\" < ?1")                        \
    X(SIZES, "SELECT \"index\", length(data) FROM entry"                       \
             " WHERE \"index\" < ?1 ORDER BY \"index\"")                       \
    X(SHORTEN, "UPDATE entry SET data = substr(data, 1, ?2)"                   \
               " WHERE \"index\" = ?1")                                        \
    X(HOLDER, "SELECT max(\"index\") FROM entry WHERE \"index\" <= ?1")        \
    X(SCAN, "SELECT " STORE_ROW_COLUMNS " FROM entry"                          \
            " WHERE \"index\" >= ?1 ORDER BY \"index\"")                       \
    X(FIRST, "SELECT min(\"index\") FROM entry")                               \
    X(PUT_STATE, "REPLACE INTO state VALUES (1, ?1, ?2, ?3, ?4, ?5, ?6, ?7)")  \
    X(GET_STATE, "SELECT term, voted_for, commit_index, last_index,"           \
                 " last_checksum, abstain_term, checksum FROM state")          \
    X(PUT_COMPACTED, "REPLACE INTO cut VALUES (1, ?1, ?2, ?3, ?4, ?5)")        \
    X(GET_COMPACTED, "SELECT \"index\", term, entry_checksum, configuration,"  \
                     " checksum FROM cut")                                     \
    X(PUT_META, "REPLACE INTO meta VALUES (1, ?1, ?2, ?3)")                    \
    X(GET_META, "SELECT cluster_id, member_id, checksum FROM meta")

enum statement {
#define X(name, sql) SQL_##name,
    STATEMENTS(X)
#undef X
        N_STATEMENTS
};

/* The last compacted entry; index 0: none. */
struct compacted {
    raft_index index;
    raft_term term;
    /* That entry's checksum, on which the next entry's depends. */
    uint64_t checksum;
    uint8_t *configuration; /* the encoded configuration as of that entry */
    size_t configuration_size;
};

/* The fields that a transaction changes, for a rollback. */
struct savepoint {
    struct raft_hard_state hard_state;
    struct compacted compacted; /* may share its configuration with the store */
    raft_index last_index;
    uint64_t last_checksum;
    raft_index first_row;
};

struct raft_store {
    sqlite3 *db;
    sqlite3_stmt *statements[N_STATEMENTS];
    char *path;
    uint64_t cluster_id, member_id;
    bool ids_from_file; /* options.ids_from_file */
    bool removed;
    unsigned wal_pages;  /* a checkpoint is due at this many frames */
    unsigned wal_frames; /* frames written since the last checkpoint */
    /* checkpoints are postponed; see raft_store_postpone_checkpoints() */
    bool postpones;
    struct raft_hard_state hard_state;
    raft_term abstain_term; /* only raft_store_fill() sets it */
    struct compacted compacted;
    raft_index last_index; /* compacted.index if there is no entry */
    uint64_t last_checksum;
    /* Index of the oldest row, maybe compacted; 0: none. */
    raft_index first_row;
    /* Entries appended in this transaction, and not yet written as a row. */
    struct store_run run;
    struct savepoint before; /* the state before the open transaction */
    bool tail_is_left;       /* store_clear_wal_tail() must still be called */
    /*
     * The salts in the WAL's header at the last checkpoint. SQLite changes them
     * whenever it restarts the WAL.
     */
    uint8_t checkpoint_salts[STORE_WAL_SALTS_SIZE];
    /* The last transaction is the empty one of raft_store_write_marker(). */
    bool has_marker;
    /*
     * The first fatal error. Once it is set, every call returns it, since a
     * failed fsync must not be retried.
     */
    enum raft_store_status failed;
    raft_index
        scrubbed; /* the last entry that raft_store_scrub() has checked */
    struct raft_store_stats stats;
    char error[STORE_ERROR_SIZE];
};

/* ---- errors: store.c ----------------------------------------------------- */

/*
 * Set raft_store_error(). From now on every call returns st; a later failure
 * does not change it. The exception is RAFT_STORE_FULL, after which the
 * transaction is rolled back and the store stays usable.
 */
__attribute__((format(printf, 3, 4))) enum raft_store_status
store_fail(struct raft_store *s, enum raft_store_status st, const char *format,
           ...);
enum raft_store_status store_fail_sqlite(struct raft_store *s, int rc,
                                         const char *what);
/* Like store_fail_sqlite(), with the connection's last error code. */
enum raft_store_status store_fail_statement(struct raft_store *s,
                                            const char *what);

/* See store_format_origin(). */
uint64_t store_origin(const struct raft_store *s);

/* ---- open.c -------------------------------------------------------------- */

/*
 * Open an existing file without recovery, and without a check of its content.
 * Nothing is written. *out is set even after a failure, and the caller must
 * close it.
 */
enum raft_store_status
store_open_unchecked(const struct raft_store_options *options,
                     struct raft_store **out);
/* Write the application ID and the schema version, which are in page 1. */
enum raft_store_status store_put_version(struct raft_store *s);

/* ---- statements.c -------------------------------------------------------- */

/* Bind n numbers to the first n parameters. */
enum raft_store_status store_bind_numbers(struct raft_store *s,
                                          enum statement which,
                                          const uint64_t *numbers, int n);
/*
 * Run a bound statement that returns no row. what describes it for errors, such
 * as "write the log".
 */
enum raft_store_status store_run(struct raft_store *s, enum statement which,
                                 const char *what);
/*
 * Fetch the one row of a statement; *found is false if there is none. The
 * caller reads the columns, then calls store_finish_row().
 */
enum raft_store_status store_fetch_row(struct raft_store *s,
                                       enum statement which, const char *what,
                                       bool *found);
enum raft_store_status store_finish_row(struct raft_store *s,
                                        enum statement which);
enum raft_store_status store_execute(struct raft_store *s, const char *sql,
                                     const char *what);
/* See sql_get_int(). */
enum raft_store_status store_query_number(struct raft_store *s, const char *sql,
                                          int64_t *out);
enum raft_store_status store_prepare_statements(struct raft_store *s);

/* ---- the WAL: wal.c ------------------------------------------------ */

/* Register a hook that updates wal_frames. */
void store_watch_wal(struct raft_store *s);
/*
 * Zero the frames that a rolled back transaction left after the valid ones.
 * Among the frames of a later transaction they would look like corruption. But
 * after a checkpoint, frames are kept until SQLite writes a new WAL header: if
 * some of them were missing, recovery would restore old pages from the others.
 */
enum raft_store_status store_clear_wal_tail(struct raft_store *s);
/* Checkpoint if the WAL has at least n_frames, unless that can be postponed. */
enum raft_store_status store_checkpoint_at(struct raft_store *s,
                                           unsigned n_frames);
/* Recover at startup: checkpoint, and remove an incomplete transaction. */
enum raft_store_status store_recover_wal(struct raft_store *s);
/* Truncate the WAL to its usual size if it has grown much larger. */
enum raft_store_status store_shorten_wal(struct raft_store *s);
/* Append zeros to the WAL until it has its full size, and sync. */
enum raft_store_status store_grow_wal(struct raft_store *s);

/* ---- single rows: rows.c ------------------------------------------- */

enum raft_store_status store_put_state(struct raft_store *s);
enum raft_store_status store_get_state(struct raft_store *s);
enum raft_store_status store_put_compacted(struct raft_store *s,
                                           const struct compacted *c);
enum raft_store_status store_get_compacted(struct raft_store *s);
enum raft_store_status store_put_meta(struct raft_store *s);
/* Returns RAFT_STORE_MISMATCH if the file is the log of another member. */
enum raft_store_status store_check_meta(struct raft_store *s);
enum raft_store_status store_put_identity(struct raft_store *s);
enum raft_store_status store_get_identity(struct raft_store *s);
enum raft_store_status store_get_first_row(struct raft_store *s);

/* ---- entries: read.c ----------------------------------------------- */

/* The position of a scan. */
struct store_cursor {
    struct store_row row; /* the current row of SQL_SCAN */
    raft_index next;      /* skip entries before this one */
};

/*
 * *row gets the index of the row that has this entry, if the log has it: the
 * last row that starts at or before it. It gets 0 if there is no such row.
 */
enum raft_store_status store_find_row(struct raft_store *s, raft_index index,
                                      raft_index *row);
/* Start a scan at first; store_finish_row(SQL_SCAN) ends it. */
enum raft_store_status store_scan(struct raft_store *s, raft_index first,
                                  struct store_cursor *place);
/* The next entry, its data borrowed until the next call. */
enum raft_store_status store_scan_next(struct raft_store *s,
                                       struct store_cursor *place,
                                       struct raft_entry *e, uint64_t *checksum,
                                       bool *found);
/* Replace e->data by a copy from raft_mem_alloc(). */
void store_copy_data(struct raft_entry *e);
/* Term and checksum of an entry in the log, or of the last compacted one. */
enum raft_store_status store_get_entry(struct raft_store *s, raft_index index,
                                       raft_term *term, uint64_t *checksum);

#endif
