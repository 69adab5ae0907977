/*
 * internal.h - what the files that implement state.db share:
 *
 *     statedb.c     errors and sizes
 *     rows.c        conversion between rows and columns; checksums
 *     largevalue.c  large values, in a separate table
 *     write.c       writes changesets; checkpoints
 *     pack.c        turns the free space within pages into free pages
 *     shrink.c      returns free pages to the file system
 *     fetch.c       reads single rows for the history threads
 *     scrub.c       reads the revisions again, to find corruption
 *     open.c        schema and settings; opens and closes the file
 *     load.c        loads the whole file into an applier
 *     dump.c        reads all rows, for a backup or a restore
 *     copy.c        copies the file for a snapshot; installs a snapshot
 *     owner.c       reads and changes the ids in a closed file
 *
 * server/salvage/ uses the tables and the checksums of this header too.
 */
#ifndef SERVER_STATEDB_INTERNAL_H
#define SERVER_STATEDB_INTERNAL_H

#include <sqlite3.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>

#include "proto/base/base.h"
#include "raft/store/sql/sql.h"
#include "server/base/inodes.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"

/* The header of the file has these two numbers. */
#define APPLICATION_ID 0x7061776c /* "pawl" */
#define SCHEMA_VERSION 11
/* A file gets this version, and the table retention, with LEVEL_RETENTION. */
#define SCHEMA_VERSION_RETENTION 12

/*
 * Revisions are inserted sixteen at a time where possible, because starting a
 * statement costs as much as adding a row. The statements use OR FAIL, because
 * otherwise SQLite keeps a journal to undo each multi-row statement separately.
 * That is not needed: a failure rolls back the whole transaction.
 */
#define REVISIONS_AT_ONCE 16
#define REVISION_COLUMNS 9
#define REVISION_CHECKSUM_COLUMN (REVISION_COLUMNS - 1)
#define REVISION_NAMES                                                         \
    "mod_revision, sub, deleted, create_revision, version, lease, key, value"
/* These columns follow the checksum of a revision; see largevalue.c. */
#define PART_COLUMNS 4
#define PART_NAMES "first_part, last_part, value_size, head_checksum"
#define STORED_NAMES REVISION_NAMES ", checksum, " PART_NAMES
#define ONE_REVISION "(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
#define FOUR_REVISIONS                                                         \
    ONE_REVISION ", " ONE_REVISION ", " ONE_REVISION ", " ONE_REVISION

#define GET_PARTS_TEXT                                                         \
    "SELECT id, bytes FROM value_parts WHERE id >= ? ORDER BY id"

/* The tables, in the order in which they are loaded. */
enum table_id {
    /*
     * T_LEVELS is first, so that a file of a newer version is not mistaken for
     * a corrupt file.
     */
    T_LEVELS,
    T_LEASES,
    T_LEASE_TIMES,
    T_SLOTS,
    T_MEMBERS,
    T_REMOVED,
    T_AUTH,
    T_ALARMS,
    T_GUARDS,
    T_RETENTION, /* its statements are NULL while the file lacks the table */
    T_REVMETA,
    T_REVISIONS,
    T_COUNT
};

/*
 * A table with many rows. Its columns are the first fields of one kind of
 * changeset row, in their order, and then a checksum of these. The first n_key
 * columns are its primary key.
 */
struct table {
    const char *name;
    enum changeset_kind kind;
    const char *key, *columns; /* names for SQL; without the checksum */
    int n_key, n_columns;
};

extern const struct table statedb_tables[T_COUNT];

/* X(name, text): the writer's statements, besides those for each table. */
#define STATEMENTS(X)                                                          \
    X(BEGIN, "BEGIN IMMEDIATE")                                                \
    X(COMMIT, "COMMIT")                                                        \
    X(ADD_SIXTEEN, "INSERT OR FAIL INTO revisions (" STORED_NAMES              \
                   ") VALUES " FOUR_REVISIONS ", " FOUR_REVISIONS              \
                   ", " FOUR_REVISIONS ", " FOUR_REVISIONS)                    \
    X(ADD_PART, "INSERT OR FAIL INTO value_parts (bytes) VALUES (?)")          \
    X(GET_PARTS, GET_PARTS_TEXT)                                               \
    X(REMOVE_PARTS, "DELETE FROM value_parts WHERE id BETWEEN ? AND ?")        \
    X(CLEAR_MEMBERS, "DELETE FROM members RETURNING checksum")                 \
    X(GET_SLOT,                                                                \
      "SELECT checksum FROM session_slots WHERE lease = ? AND slot = ?")       \
    X(SET_SLOT, "REPLACE INTO session_slots VALUES (?, ?, ?, ?, ?, ?, ?, ?)")  \
    X(SET_CHECKS, "UPDATE checks SET rows = ?, state = ?")                     \
    X(GET_CHECKS, "SELECT rows, state FROM checks")                            \
    X(SET_STATE,                                                               \
      "UPDATE state SET applied_index = ?, applied_term = ?, revision = ?, "   \
      "digest = ?, compacted = ?, applied_checksum = ?")                       \
    X(GET_STATE,                                                               \
      "SELECT cluster_id, member_id, applied_index, applied_term, revision, "  \
      "digest, compacted, applied_checksum FROM state")                        \
    X(SET_MEMBER, "UPDATE state SET member_id = ?")                            \
    X(SET_INSTALLED, "UPDATE raft SET installed_index = ?")                    \
    X(SET_CONFIGURATION, "UPDATE raft SET configuration = ?")                  \
    X(GET_RAFT, "SELECT configuration, installed_index FROM raft")             \
    X(SCRUB, "SELECT " STORED_NAMES " FROM revisions "                         \
             "WHERE (mod_revision, sub) > (?, ?) AND mod_revision <= ? "       \
             "ORDER BY mod_revision, sub LIMIT ?")                             \
    X(UNFINISHED, "SELECT mod_revision, sub FROM revisions "                   \
                  "WHERE mod_revision > (SELECT revision FROM state) "         \
                  "ORDER BY mod_revision DESC, sub DESC LIMIT 1")              \
    X(PACK_REVISIONS,                                                          \
      "SELECT " STORED_NAMES " FROM revisions "                                \
      "WHERE (mod_revision, sub) > (?1, ?2) AND mod_revision <= ?3 "           \
      "ORDER BY mod_revision, sub")                                            \
    X(PACK_REVMETA,                                                            \
      "SELECT * FROM revmeta "                                                 \
      "WHERE revision > ?1 AND revision <= ?3 ORDER BY revision")              \
    X(PAGES, "PRAGMA page_count")                                              \
    X(FREE_PAGES, "PRAGMA freelist_count")

#define STATEMENT_ENUM(name, text) Q_##name,
enum {
    STATEMENTS(STATEMENT_ENUM)
    /* Each table has three statements; add its table_id to these numbers. */
    Q_ADD, /* inserts one row */
    /*
     * Deletes one row by its key, and returns its checksum; for a revision, it
     * returns all columns.
     */
    Q_REMOVE = Q_ADD + T_COUNT,
    Q_ALL = Q_REMOVE + T_COUNT, /* selects all rows, ordered by key */
    Q_COUNT = Q_ALL + T_COUNT
};
#undef STATEMENT_ENUM

/* The read-only connection of a history thread. */
struct reader {
    sqlite3 *db;
    sqlite3_stmt *fetch, *get_parts;
    /* An unclosed reader of a replaced file, or NULL. */
    struct reader *old_reader;
};

/* The state of one fetching thread (enum statedb_fetcher). */
struct fetcher {
    struct reader *reader; /* used by the fetching thread */
    struct reader *next;   /* opened by the state thread for a new file */
    /* The new reader, from statedb_installed() until the next fetch. */
    struct reader *_Atomic arrived;
    /* Counts the starts and ends of read transactions, so it is odd in one. */
    atomic_uint progress;
    atomic_bool must_yield;     /* a checkpoint waits for that transaction */
    char error[512];            /* the last error; empty: none */
    enum statedb_status status; /* the result of the last fetch */
};

/* The ids of the file's owner, and the snapshot that the file came from. */
struct statedb_origin {
    uint64_t cluster_id, member_id;
    raft_index installed_index;
};

/* The progress of statedb_pack(). */
struct pack {
    bool has_holes;  /* rows may have been removed since the last pass began */
    bool is_due;     /* another pass is requested */
    bool shrinks;    /* all free pages are returned after the passes */
    bool is_running; /* a pass has begun; the other fields describe it */
    enum table_id table;
    struct kv_position at; /* the next step continues after this row */
    /* The store's revision when the pass began; later rows are not visited. */
    int64_t last_revision;
};

struct statedb {
    char *path;
    struct inodes inodes; /* identifies the files that are open now */
    const char *vfs;
    uint64_t cluster_id, member_id;
    sqlite3 *writer;
    sqlite3_stmt *q[Q_COUNT]; /* the prepared statements of the writer */
    struct fetcher fetchers[STATEDB_FETCHERS];
    uint64_t generation;   /* see statedb_generation(); main thread only */
    bool gone;             /* closed, because an installation failed halfway */
    int wal_frames;        /* WAL frames since the last complete checkpoint */
    int wal_pages;         /* the WAL is checkpointed at this size */
    int transaction_pages; /* the approximate limit for one transaction */
    raft_index written_index; /* the applied index of the last commit */
    /* The value of written_index at the last complete checkpoint. */
    _Atomic raft_index checkpointed_index;
    _Atomic uint64_t pinned_wal_bytes; /* see statedb_pinned_wal_bytes() */
    /*
     * The file, opened again for fallocate(); or NULL. It stays open as long as
     * the writer, because closing it releases SQLite's locks.
     */
    FILE *preallocated;
    bool preallocation_failed; /* statedb_fail() reports and clears this */
    bool is_disk_full;         /* the last write failed for lack of space */
    uint64_t page_bytes;
    struct statedb_hash scrub; /* the position of the current scrub pass */
    uint64_t scrub_step_bytes; /* each step of that pass reads more than this */
    /* When the last scrub pass was completed, by clock_ms(). */
    _Atomic uint64_t scrubbed_ms;
    /* clock_ms() minus the time for which the pass has run; it may wrap. */
    _Atomic uint64_t scrub_began_ms;
    /* The sum of all row checksums, as in the table checks. */
    uint64_t rows_sum;
    /* Revisions that write_all() has not inserted yet. */
    struct changeset_row waiting[REVISIONS_AT_ONCE];
    size_t n_waiting;
    struct kv_position
        *removals; /* the revisions that write_all() will delete */
    size_t n_removals, removals_capacity;
    bool removes_revmeta; /* write_all() will also delete from revmeta */
    /*
     * The file may have revisions of a write that did not finish; see write.c.
     */
    bool has_unfinished;
    bool is_removing; /* only phase 3 of the write is left; see write.c */
    struct {
        uint64_t rows_sum;
        int64_t origin_sum;
    } committed;   /* the last committed sums, restored if a write fails */
    bool is_draft; /* see statedb_open_draft() */
    struct buffer value;          /* holds the result of statedb_read_value() */
    struct statedb_origin origin; /* the origin that is stored in the file */
    int64_t origin_sum; /* the checksum of origin and Raft's configuration */
    /* The size of all pages of the file, and of those that are not free. */
    _Atomic uint64_t bytes, bytes_in_use;
    char error[512]; /* the last error of the writer */
    struct pack pack;
    int n_copies;    /* the number of open struct statedb_copy */
    bool is_corrupt; /* a call has failed with STATEDB_CORRUPT */
};

/* ---- errors: statedb.c --------------------------------------------------- */

enum statedb_status statedb_status_of(int code);
/* Store the writer's last SQLite error in db->error, and return its status. */
enum statedb_status statedb_fail(struct statedb *db, const char *operation);
__attribute__((format(printf, 3, 4))) enum statedb_status
statedb_fail_with(struct statedb *db, enum statedb_status st,
                  const char *format, ...);

/* A column's bytes; valid until the statement is stepped or reset. */
struct slice statedb_column(sqlite3_stmt *row, int column);

/* ---- rows and checksums: rows.c ------------------------------------------ */

bool statedb_prepare_table(struct statedb *db, enum table_id id);
/*
 * Bind the first n fields of row to the parameters that start at index param.
 */
bool statedb_bind_row(sqlite3_stmt *q, int param,
                      const struct changeset_row *row, int n);
/*
 * Read the current row of q, which selects all columns of the table. The
 * strings are valid until q is stepped or reset. Returns false if the checksum
 * is wrong. A large value is left empty, and is not checked yet.
 */
bool statedb_read_row(sqlite3_stmt *q, enum table_id id,
                      struct changeset_row *row);
int64_t statedb_row_checksum(enum table_id t, const struct changeset_row *row);
/* The ids of the rows that hold one large value, and its size in bytes. */
struct parts {
    int64_t first, last, size;
};
/* The checksum of a revision without its large value, and of struct parts. */
int64_t statedb_head_checksum(const struct changeset_row *head,
                              struct parts parts);
/* The checksum of the origin and of Raft's configuration. */
int64_t statedb_origin_checksum(const struct statedb_origin *o,
                                struct slice configuration);
/*
 * The checksum of the whole file: of the table state (given in c), the sum of
 * all rows' checksums, and the checksum of the origin.
 */
int64_t statedb_state_checksum(const struct changeset *c, uint64_t rows_sum,
                               int64_t origin);

/* ---- large values: largevalue.c ------------------------------------------ */

/*
 * Bind the value columns of q, which inserts row; the fields of row are bound
 * from index param on. A large value is inserted into value_parts here.
 */
bool statedb_bind_value(struct statedb *db, sqlite3_stmt *q, int param,
                        const struct changeset_row *row);
/*
 * In the functions below, the statement revision is positioned at a row with
 * the columns STORED_NAMES.
 */
bool statedb_has_large_value(sqlite3_stmt *revision);
struct parts statedb_parts_of(sqlite3_stmt *revision);
/* What is needed to read a large value later, and to check it. */
struct large_value {
    struct parts parts;
    int64_t checksum; /* checksum of the revision, including its value */
};
struct large_value statedb_large_value_of(sqlite3_stmt *revision);
bool statedb_head_is_intact(sqlite3_stmt *revision,
                            const struct changeset_row *head);
/*
 * After statedb_read_row(): if the value of row is large, read it into the
 * buffer and set it. Returns an SQLite result code; SQLITE_CORRUPT also if the
 * checksum is wrong.
 */
int statedb_read_parts(sqlite3_stmt *revision, sqlite3_stmt *get_parts,
                       struct buffer *value, struct changeset_row *row);
/* statedb_read_parts() on the writer. The value lasts until the next call. */
enum statedb_status statedb_read_value(struct statedb *db,
                                       sqlite3_stmt *revision,
                                       struct changeset_row *row);
/*
 * Like statedb_read_value(), for reading many values in the order of the file:
 * a value that follows the previous one needs no search. The caller has set all
 * other fields of row. A read transaction stays open until
 * statedb_end_values(), also after a failure.
 */
enum statedb_status statedb_read_next_value(struct statedb *db,
                                            struct large_value v,
                                            struct changeset_row *row);
void statedb_end_values(struct statedb *db);

/* ---- opening: open.c, and fetch.c for the readers ------------------------ */

/* Check, before any write, that the file is empty or a known state.db. */
enum statedb_status statedb_identify(struct statedb *db, bool *empty);
/* Apply the settings, and read back those that durability depends on (G2). */
enum statedb_status statedb_configure(struct statedb *db);
/* Opens db->path. Call statedb_recover_wal() before the first write. */
enum statedb_status statedb_open_writer(struct statedb *db, bool may_create);
enum statedb_status statedb_recover_wal(struct statedb *db);
/* Add the table retention in the open transaction, unless the file has it.
 * Returns false after an SQLite error. */
bool statedb_add_retention_table(struct statedb *db);
/* Prepare all statements of the writer. */
enum statedb_status statedb_prepare_all(struct statedb *db);
/*
 * Read the sums from the table checks, and verify the tables state and raft
 * against them.
 */
enum statedb_status statedb_read_checks(struct statedb *db);
/* Open db->path: the writer, and the next reader of each fetcher. */
enum statedb_status statedb_open_files(struct statedb *db);
void statedb_close_writer(struct statedb *db);
enum statedb_status statedb_open_reader(struct statedb *db,
                                        struct reader **out);
/* Wait until the fetches that are in progress have ended, but not for a disk
 * that hangs. New fetches may begin meanwhile. */
void statedb_wait_for_fetches(struct statedb *db);
/* Close r and the former readers that r has replaced. NULL is fine. */
void statedb_close_readers(struct reader *r);

/* ---- rows: write.c, load.c, open.c --------------------------------------- */

/*
 * Begin a transaction. If the WAL is full and the disk has no space for its
 * checkpoint, fail instead, so that the WAL does not use up the last free
 * space.
 */
bool statedb_begin(struct statedb *db);
/* These change rows in the open transaction; false means an SQLite error. */
bool statedb_write_configuration(struct statedb *db, struct slice encoded);
bool statedb_write_state(struct statedb *db, const struct changeset *c);
/*
 * Delete *n rows of revisions or of revision metadata, and add them again. If
 * the transaction becomes full, *n is lowered to the number of rows done, which
 * is at least one.
 */
bool statedb_write_again(struct statedb *db, const struct changeset_row *rows,
                         size_t *n);
/* Check all rows and all values against their checksums. */
enum statedb_status statedb_check_all(struct statedb *db);
/*
 * Read the table state into c, and the ids into db->origin. Returns false if
 * the read fails or the table is empty.
 */
bool statedb_read_state(struct statedb *db, struct changeset *c);
/* Read the table raft: completes db->origin, and sets db->origin_sum. */
bool statedb_read_origin(struct statedb *db);
/*
 * Copy the WAL into the file, as far as readers allow, and restart the WAL if
 * this connection has written to it. A full disk is not an error; the WAL then
 * stays as it is.
 */
enum statedb_status statedb_checkpoint(struct statedb *db);
/* Update the numbers that statedb_bytes() and statedb_bytes_in_use() return. */
enum statedb_status statedb_measure(struct statedb *db);
/* The size of the pages in use, with the changes of the open transaction. */
bool statedb_read_bytes_in_use(struct statedb *db, uint64_t *bytes);

#endif
