/*
 * internal.h - what the files of state.db share. For these only:
 *
 *     statedb.c         what it is, and how it fails
 *     rows.c    rows as columns, and their checksums
 *     parts.c   long values, in a table of their own
 *     open.c    tables and settings; open and close
 *     write.c   changesets into it; whose it is
 *     load.c    all of it into an applier
 *     dump.c    all of it, row by row, for a backup or a restore
 *     scrub.c   read again, later
 *     shrink.c  free pages back to the file system
 *     copy.c    a copy for a snapshot; a snapshot in its place
 *     fetch.c   the history thread's side: one row
 */
#ifndef SERVER_STATEDB_INTERNAL_H
#define SERVER_STATEDB_INTERNAL_H

#include <sqlite3.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "proto/base/base.h"
#include "raft/store/sql.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"

/*
 * Revisions are added sixteen at a time, as long as there are so many: starting
 * a statement costs as much as adding a row. OR FAIL, because else SQLite keeps
 * what it takes to undo a statement of several rows alone; if one fails, the
 * whole transaction is undone.
 */
#define REVISIONS_AT_ONCE 16
#define REVISION_COLUMNS 9
#define REVISION_NAMES                                                         \
    "mod_revision, sub, deleted, create_revision, version, lease, key, value"
/* These follow the checksum of a revision; see parts.c. */
#define PART_COLUMNS 3
#define PART_NAMES "first_part, last_part, head_checksum"
#define STORED_NAMES REVISION_NAMES ", checksum, " PART_NAMES
#define ONE_REVISION "(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
#define FOUR_REVISIONS                                                         \
    ONE_REVISION ", " ONE_REVISION ", " ONE_REVISION ", " ONE_REVISION

#define GET_PARTS_TEXT                                                         \
    "SELECT id, bytes FROM value_parts WHERE id >= ? ORDER BY id"

/* In the order in which they are loaded. */
enum table_id {
    T_LEVELS, /* first: a newer state must not be taken for a damaged one */
    T_LEASES,
    T_LEASE_TIMES,
    T_SLOTS,
    T_MEMBERS,
    T_REMOVED,
    T_AUTH,
    T_ALARMS,
    T_GUARDS,
    T_STAMPS,
    T_REVISIONS,
    T_COUNT
};

/*
 * A table with many rows. Its columns are the first fields of one kind of
 * changeset row, in their order, and then a checksum of these. The first of the
 * columns are its primary key.
 */
struct table {
    const char *name;
    enum changeset_kind kind;
    const char *key, *columns; /* names for SQL; without the checksum */
    int n_key, n_columns;
};

extern const struct table statedb_tables[T_COUNT];

/* X(name, text): what the writer has prepared besides. */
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
    X(PAGES, "PRAGMA page_count")                                              \
    X(FREE_PAGES, "PRAGMA freelist_count")

#define STATEMENT_ENUM(name, text) Q_##name,
enum {
    STATEMENTS(STATEMENT_ENUM)
    /* With a table_id added to them: */
    Q_ADD,                      /* one row */
    Q_REMOVE = Q_ADD + T_COUNT, /* one row, by its key; returns its checksum, or
                                   all of a revision */
    Q_ALL = Q_REMOVE + T_COUNT, /* all rows, by their keys */
    Q_COUNT = Q_ALL + T_COUNT
};
#undef STATEMENT_ENUM

/* A connection of a thread that fetches. */
struct reader {
    sqlite3 *db;
    sqlite3_stmt *fetch, *get_parts;
    struct reader *former; /* of the file before, not closed yet; or NULL */
};

/* All that belongs to one enum statedb_fetcher. */
struct fetcher {
    struct reader *reader; /* the fetching thread's */
    struct reader *next; /* the state thread's: of a file that it just opened */
    /* From statedb_installed() to the next fetch; or NULL. */
    struct reader *_Atomic arrived;
    char error[512];            /* empty: none */
    enum statedb_status status; /* of its last fetch */
};

/* What changes only when the file becomes another's. */
struct statedb_origin {
    uint64_t cluster_id, member_id;
    raft_index installed_index;
};

struct statedb {
    char *path;
    const char *vfs;
    uint64_t cluster_id, member_id;
    sqlite3 *writer;
    sqlite3_stmt *q[Q_COUNT];
    struct fetcher fetchers[STATEDB_FETCHERS];
    uint64_t generation;   /* the main thread's */
    bool gone;             /* closed for good: an install failed half way */
    int wal_frames;        /* since the last checkpoint that got all of them */
    int wal_pages;         /* the WAL is checkpointed at this size */
    int transaction_pages; /* the approximate limit for one transaction */
    uint64_t page_bytes;
    struct statedb_hash scrub; /* this round */
    uint64_t rows_sum;         /* as in checks; the writer's */
    struct changeset_row waiting[REVISIONS_AT_ONCE]; /* of write_all() */
    size_t n_waiting;
    struct kv_place *removals; /* of write_all() */
    size_t n_removals, removals_capacity;
    bool removes_stamps; /* likewise */
    bool has_unfinished; /* the file may have such revisions; see write.c */
    bool is_removing;    /* the write has committed all but its removals */
    struct {
        uint64_t rows_sum;
        int64_t origin_sum;
    } committed;                  /* during a write: as the file has them */
    struct buffer value;          /* of statedb_read_value() */
    struct statedb_origin origin; /* as in the file */
    int64_t origin_sum;           /* of that and the configuration */
    _Atomic uint64_t bytes, bytes_in_use;
    char error[512]; /* the writer's */
};

/* ---- errors: statedb.c --------------------------------------------------- */

enum statedb_status statedb_status_of(int code);
/* The writer's last call failed: say so. */
enum statedb_status statedb_fail(struct statedb *db, const char *doing);
__attribute__((format(printf, 3, 4))) enum statedb_status
statedb_fail_with(struct statedb *db, enum statedb_status st,
                  const char *format, ...);

/* Good until the statement goes on. */
struct slice statedb_column(sqlite3_stmt *row, int column);

/* ---- rows and checksums: rows.c ------------------------------------------ */

bool statedb_prepare_table(struct statedb *db, enum table_id id);
/* Bind the first n fields of row, the first of them at place. */
bool statedb_bind_row(sqlite3_stmt *q, int place,
                      const struct changeset_row *row, int n);
/* The row at which q is, which selects all columns of the table. Its strings
 * are valid until q goes on. False: its checksum is wrong. A long value is
 * empty, and not checked yet. */
bool statedb_read_row(sqlite3_stmt *q, enum table_id id,
                      struct changeset_row *row);
int64_t statedb_row_checksum(enum table_id t, const struct changeset_row *row);
/* The ids of the rows that have one long value. */
struct parts {
    int64_t first, last;
};
/* Of a revision without its long value, and the parts of that. */
int64_t statedb_head_checksum(const struct changeset_row *head,
                              struct parts parts);
/* Of whose it is, what it began as, and the configuration. */
int64_t statedb_origin_checksum(const struct statedb_origin *o,
                                struct slice configuration);
/* Of the row of state, as in a changeset, the sum over the other tables, and
 * that. */
int64_t statedb_state_checksum(const struct changeset *c, uint64_t rows_sum,
                               int64_t origin);

/* ---- long values: parts.c ------------------------------------------------ */

/* q adds row, whose fields are bound from place on. Bind the other columns; a
 * long value is added to value_parts instead. */
bool statedb_bind_value(struct statedb *db, sqlite3_stmt *q, int place,
                        const struct changeset_row *row);
/* In all of these, revision is at a row with the columns STORED_NAMES. */
bool statedb_has_parts(sqlite3_stmt *revision);
struct parts statedb_parts_of(sqlite3_stmt *revision);
/* What is needed to read a long value later, and to check it. */
struct long_value {
    struct parts parts;
    int64_t checksum; /* of the revision with its value */
};
struct long_value statedb_long_value_of(sqlite3_stmt *revision);
bool statedb_head_is_intact(sqlite3_stmt *revision,
                            const struct changeset_row *head);
/*
 * After statedb_read_row(): if the value of row is long, read it into the
 * buffer and set it. Returns a code of SQLite; SQLITE_CORRUPT also if the
 * checksum is wrong.
 */
int statedb_read_parts(sqlite3_stmt *revision, sqlite3_stmt *get_parts,
                       struct buffer *value, struct changeset_row *row);
/* The same for the writer. The value is valid until the next call. */
enum statedb_status statedb_read_value(struct statedb *db,
                                       sqlite3_stmt *revision,
                                       struct changeset_row *row);
/*
 * The same for many values in the order of the file: one that follows the last
 * needs no search. row has all other fields. A read transaction is open until
 * statedb_end_values(), also after a failure.
 */
enum statedb_status statedb_read_next_value(struct statedb *db,
                                            struct long_value v,
                                            struct changeset_row *row);
void statedb_end_values(struct statedb *db);

/* ---- opening: open.c, the reader's: fetch.c -------------- */

/* Whether the file is empty, ours, or something else: before it is touched. */
enum statedb_status statedb_identify(struct statedb *db, bool *empty);
/* The settings that durability hangs on are read back (G2). */
enum statedb_status statedb_configure(struct statedb *db);
/* Opens db->path. Call statedb_recover_wal() before the first write. */
enum statedb_status statedb_open_writer(struct statedb *db, bool may_create);
enum statedb_status statedb_recover_wal(struct statedb *db);
/* What the writer keeps: STATEMENTS. */
enum statedb_status statedb_prepare_all(struct statedb *db);
/* What the sums are, and whether whose the file is, and where it stands, fits
 * them. */
enum statedb_status statedb_read_checks(struct statedb *db);
/* The file at db->path: the writer, and the next reader of each fetcher. */
enum statedb_status statedb_open_files(struct statedb *db);
void statedb_close_writer(struct statedb *db);
enum statedb_status statedb_open_reader(struct statedb *db,
                                        struct reader **out);
/* And those that it took the place of. NULL is fine. */
void statedb_close_readers(struct reader *r);

/* ---- rows: write.c, load.c ------------------------------- */

bool statedb_write_state(struct statedb *db, const struct changeset *c);
/* Check all rows and all values against their checksums. */
enum statedb_status statedb_check_all(struct statedb *db);
/* The row of state, and db->origin; false: it failed, or there is none. */
bool statedb_read_state(struct statedb *db, struct changeset *c);
/* Whose it is, and db->origin_sum. */
bool statedb_read_origin(struct statedb *db);
/* Move the WAL into the file, as far as no reader is in the way: the next write
 * begins it anew. A full disk is no error, but leaves it as it is. */
enum statedb_status statedb_checkpoint(struct statedb *db);
/* For statedb_bytes(). */
enum statedb_status statedb_measure(struct statedb *db);

#endif
