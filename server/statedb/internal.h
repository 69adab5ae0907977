/*
 * internal.h - what the files of state.db share. For these only:
 *
 *     statedb.c         what it is, and how it fails
 *     sums.c    the checksums of rows
 *     open.c    tables and settings; open and close
 *     write.c   changesets into it; checksums anew
 *     load.c    all of it into an applier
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
#define ADD_REVISIONS                                                          \
    "INSERT OR FAIL INTO revisions (mod_revision, sub, deleted, "              \
    "create_revision, version, lease, key, value, checksum) VALUES "
#define ONE_REVISION "(?, ?, ?, ?, ?, ?, ?, ?, ?)"
#define FOUR_REVISIONS                                                         \
    ONE_REVISION ", " ONE_REVISION ", " ONE_REVISION ", " ONE_REVISION

/* X(name, text): what the writer has prepared. */
#define STATEMENTS(X)                                                          \
    X(BEGIN, "BEGIN IMMEDIATE")                                                \
    X(COMMIT, "COMMIT")                                                        \
    X(ADD_REVISION, ADD_REVISIONS ONE_REVISION)                                \
    X(ADD_SIXTEEN, ADD_REVISIONS FOUR_REVISIONS                                \
      ", " FOUR_REVISIONS ", " FOUR_REVISIONS ", " FOUR_REVISIONS)             \
    X(ADD_LEASE, "INSERT INTO leases (id, ttl, granted_index, checksum) "      \
                 "VALUES (?, ?, ?, ?)")                                        \
    X(REMOVE_LEASE, "DELETE FROM leases WHERE id = ? RETURNING checksum")      \
    X(ADD_LEASE_TIME,                                                          \
      "INSERT INTO lease_times (id, ms, checksum) VALUES (?, ?, ?)")           \
    X(REMOVE_LEASE_TIME,                                                       \
      "DELETE FROM lease_times WHERE id = ? RETURNING checksum")               \
    X(CLEAR_MEMBERS, "DELETE FROM members RETURNING checksum")                 \
    X(REMOVE_MEMBER, "DELETE FROM members WHERE id = ? RETURNING checksum")    \
    X(PUT_MEMBER,                                                              \
      "INSERT INTO members (id, is_learner, name, peer_urls, client_urls, "    \
      "auto_promote, replaces, store_id, peer_key, checksum) "                 \
      "VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)")                                 \
    X(FORGET_REMOVED,                                                          \
      "DELETE FROM removed_members WHERE id = ? RETURNING checksum")           \
    X(PUT_REMOVED, "INSERT INTO removed_members (id, checksum) VALUES (?, ?)") \
    X(SET_CHECKS, "UPDATE checks SET rows = ?, state = ?")                     \
    X(GET_CHECKS, "SELECT rows, state FROM checks")                            \
    X(REMOVE_REVISION,                                                         \
      "DELETE FROM revisions WHERE mod_revision = ? AND sub = ? "              \
      "RETURNING checksum")                                                    \
    X(SET_STATE,                                                               \
      "UPDATE state SET applied_index = ?, applied_term = ?, revision = ?, "   \
      "digest = ?, compacted = ?")                                             \
    X(GET_STATE,                                                               \
      "SELECT cluster_id, member_id, applied_index, applied_term, revision, "  \
      "digest, compacted FROM state")                                          \
    X(ALL_REVISIONS,                                                           \
      "SELECT mod_revision, sub, deleted, create_revision, version, lease, "   \
      "key, value, checksum FROM revisions ORDER BY mod_revision, sub")        \
    X(ALL_LEASES,                                                              \
      "SELECT id, ttl, granted_index, checksum FROM leases ORDER BY id")       \
    X(ALL_LEASE_TIMES, "SELECT id, ms, checksum FROM lease_times ORDER BY id") \
    X(ALL_MEMBERS,                                                             \
      "SELECT id, is_learner, name, peer_urls, client_urls, auto_promote, "    \
      "replaces, store_id, peer_key, checksum FROM members ORDER BY id")       \
    X(ALL_REMOVED, "SELECT id, checksum FROM removed_members ORDER BY id")     \
    X(ALL_AUTH,                                                                \
      "SELECT kind, name, record, checksum FROM auth ORDER BY kind, name")     \
    X(ADD_AUTH,                                                                \
      "INSERT INTO auth (kind, name, record, checksum) VALUES (?, ?, ?, ?)")   \
    X(REMOVE_AUTH,                                                             \
      "DELETE FROM auth WHERE kind = ? AND name = ? RETURNING checksum")       \
    X(ALL_ALARMS, "SELECT member, type, checksum FROM alarms")                 \
    X(ADD_ALARM,                                                               \
      "INSERT INTO alarms (member, type, checksum) VALUES (?, ?, ?)")          \
    X(REMOVE_ALARM,                                                            \
      "DELETE FROM alarms WHERE member = ? AND type = ? RETURNING checksum")   \
    X(SET_CONFIGURATION, "UPDATE raft SET configuration = ?")                  \
    X(GET_RAFT, "SELECT configuration, installed_index FROM raft")             \
    X(SCRUB,                                                                   \
      "SELECT mod_revision, sub, deleted, create_revision, version, lease, "   \
      "key, value, checksum FROM revisions "                                   \
      "WHERE (mod_revision, sub) > (?, ?) AND mod_revision <= ? "              \
      "ORDER BY mod_revision, sub LIMIT ?")                                    \
    X(PAGES, "PRAGMA page_count")                                              \
    X(FREE_PAGES, "PRAGMA freelist_count")

#define STATEMENT_ENUM(name, text) Q_##name,
enum { STATEMENTS(STATEMENT_ENUM) Q_COUNT };
#undef STATEMENT_ENUM

/* A connection of the thread that fetches. */
struct reader {
    sqlite3 *db;
    sqlite3_stmt *fetch;
    uint64_t generation;   /* which file in this process: the first is 0 */
    struct reader *former; /* of the file before, not closed yet; or NULL */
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
    struct reader *reader;      /* the fetching thread's */
    struct reader *next_reader; /* the state thread's: of a file that it just
                                   put in place */
    /* From statedb_installed() to the next fetch; or NULL. */
    struct reader *_Atomic arrived;
    uint64_t generation; /* the main thread's */
    bool gone;           /* closed for good: an install failed half way */
    int wal_frames;      /* since the last checkpoint that got all of them */
    int wal_pages;       /* so many are too many */
    uint64_t page_bytes;
    struct statedb_hash scrub; /* this round */
    uint64_t rows_sum;         /* as in checks; the writer's */
    struct kv_change waiting[REVISIONS_AT_ONCE]; /* of write_all() */
    size_t n_waiting;
    struct kv_place *removals; /* of write_all() */
    size_t n_removals, removals_capacity;
    struct statedb_origin origin; /* as in the file */
    int64_t origin_sum;           /* of that and the configuration */
    _Atomic uint64_t bytes, bytes_in_use;
    char error[512];       /* the writer's */
    char fetch_error[512]; /* the reader's; empty: none */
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

/* ---- checksums: sums.c ------------------------------------------- */

int64_t statedb_revision_checksum(const struct kv_change *c);
int64_t statedb_lease_checksum(int64_t id, int64_t ttl, int64_t granted_index);
int64_t statedb_lease_time_checksum(int64_t id, int64_t ms);
int64_t statedb_member_checksum(const struct changeset_member *m);
int64_t statedb_removed_checksum(uint64_t id);
int64_t statedb_alarm_checksum(uint64_t member, int64_t type);
int64_t statedb_auth_checksum(const struct auth_record *r);
/* Of whose it is, what it began as, and the configuration. */
int64_t statedb_origin_checksum(const struct statedb_origin *o,
                                struct slice configuration);
/* Of the row of state, as in a changeset, the sum over the other tables, and
 * that. */
int64_t statedb_state_checksum(const struct changeset *c, uint64_t rows_sum,
                               int64_t origin);

/* ---- opening: open.c, the reader's: fetch.c -------------- */

/* The settings that durability hangs on are read back (G2). */
enum statedb_status statedb_configure(struct statedb *db);
/* What the writer keeps: STATEMENTS. */
enum statedb_status statedb_prepare_all(struct statedb *db);
/* What the sums are, and whether whose the file is, and where it stands, fits
 * them. */
enum statedb_status statedb_read_checks(struct statedb *db);
/* The file at db->path: the writer, and a reader of it. */
enum statedb_status statedb_open_files(struct statedb *db,
                                       struct reader **reader);
void statedb_close_writer(struct statedb *db);
enum statedb_status statedb_open_reader(struct statedb *db,
                                        struct reader **out);
/* And those that it took the place of. NULL is fine. */
void statedb_close_readers(struct reader *r);

/* ---- rows: write.c, load.c ------------------------------- */

bool statedb_write_state(struct statedb *db, const struct changeset *c);
/* The row of state, and db->origin; false: it failed, or there is none. */
bool statedb_read_state(struct statedb *db, struct changeset *c);
/* Whose it is, and db->origin_sum. */
bool statedb_read_origin(struct statedb *db);
/* Move the WAL into the file, as far as no reader is in the way: the next write
 * begins it anew. A full disk is no error, but leaves it as it is. */
enum statedb_status statedb_checkpoint(struct statedb *db);
/* For statedb_bytes(). */
enum statedb_status statedb_measure(struct statedb *db);
/* A row of revisions. False if it is not what was written. */
bool statedb_read_revision(sqlite3_stmt *row, struct kv_change *c);

#endif
