/*
 * store.c - raft.db: the Raft log, term and vote in SQLite.
 *
 * Tables, all of them small except the first:
 *
 *     entry     the log; entries that are written together share rows, see
 *               row.h
 *     state     one row: term, vote, commit index, abstain term; index and
 *               checksum of the last entry. Every transaction writes it, so a
 *               lost page of either table shows as a difference between them.
 *     cut       one row: the last compacted entry, and the configuration as of
 *               that entry. Rows of compacted entries are deleted later.
 *     meta      one row: the ids of cluster and member.
 *     identity  one row: whether the member was removed
 *
 * The WAL is filled with zeros once and keeps its size, because a growing WAL
 * costs a file system journal commit for each transaction. SQLite restarts at
 * its beginning after each complete checkpoint; with one connection all are
 * complete.
 */
#include "raft/store/store.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "raft/base.h"
#include "raft/store/format.h"
#include "raft/store/internal.h"

const char *raft_store_status_text(enum raft_store_status st)
{
    static const char *const text[] = {
        [RAFT_STORE_OK] = "ok",
        [RAFT_STORE_IO] = "I/O error",
        [RAFT_STORE_FULL] = "no space left",
        [RAFT_STORE_CORRUPT] = "corrupt",
        [RAFT_STORE_LOCKED] = "in use by another process",
        [RAFT_STORE_MISMATCH] = "belongs to another member or cluster",
        [RAFT_STORE_VERSION] = "unknown version",
        [RAFT_STORE_MISSING] = "missing",
    };

    if ((size_t)st >= sizeof text / sizeof text[0]) {
        return "unknown status";
    }
    return text[st];
}

/* ---- errors -------------------------------------------------------------- */

/*
 * Returns advice for the operator. There is no advice for corruption, because
 * only the caller knows whether it can be repaired.
 */
static const char *advice(enum raft_store_status st)
{
    switch (st) {
    case RAFT_STORE_IO:
        return "check the disk, then restart";
    case RAFT_STORE_FULL:
        return "free some space, then restart";
    case RAFT_STORE_LOCKED:
        return "is another pawld running on this data directory?";
    case RAFT_STORE_MISMATCH:
        return "check the data directory, the member ID and the cluster ID";
    case RAFT_STORE_VERSION:
        return "check the path, or use the version of pawl that wrote the file";
    case RAFT_STORE_MISSING:
        return "check the data directory";
    case RAFT_STORE_CORRUPT:
    case RAFT_STORE_OK:
        break;
    }
    return "";
}

enum raft_store_status store_fail(struct raft_store *s,
                                  enum raft_store_status st, const char *format,
                                  ...)
{
    char what[STORE_ERROR_SIZE / 2];
    va_list args;

    ASSERT(st != RAFT_STORE_OK);
    if (s->failed != RAFT_STORE_OK) {
        return s->failed;
    }
    va_start(args, format);
    (void)vsnprintf(what, sizeof what, format, args); /* may be truncated */
    va_end(args);
    (void)snprintf(s->error, sizeof s->error, "%s: %s (%s)%s%s", s->path, what,
                   raft_store_status_text(st),
                   advice(st)[0] != '\0' ? "; " : "", advice(st));
    if (st != RAFT_STORE_FULL) {
        s->failed = st;
    }
    return st;
}

/*
 * Only a failed write gives RAFT_STORE_FULL. If a sync fails for lack of space,
 * the content of the disk is unknown (F1).
 */
static enum raft_store_status status_of_sqlite(int rc)
{
    switch (rc & 0xff) {
    case SQLITE_FULL:
        return RAFT_STORE_FULL;
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
    case SQLITE_ERROR:      /* the SQL is valid, so the schema is corrupt */
    case SQLITE_CONSTRAINT: /* an unexpected row, or a missing one */
    case SQLITE_MISMATCH:
        return RAFT_STORE_CORRUPT;
    case SQLITE_BUSY:
    case SQLITE_LOCKED:
        return RAFT_STORE_LOCKED;
    default:
        return RAFT_STORE_IO;
    }
}

enum raft_store_status store_fail_sqlite(struct raft_store *s, int rc,
                                         const char *what)
{
    int system_errno = s->db == nullptr ? 0 : sqlite3_system_errno(s->db);
    const char *text = sqlite3_errstr(rc);

    if (system_errno != 0) {
        return store_fail(s, status_of_sqlite(rc),
                          "cannot %s: %s (SQLite %d, %s)", what, text, rc,
                          strerror(system_errno));
    }
    return store_fail(s, status_of_sqlite(rc), "cannot %s: %s (SQLite %d)",
                      what, text, rc);
}

enum raft_store_status store_fail_statement(struct raft_store *s,
                                            const char *what)
{
    return store_fail_sqlite(s, sqlite3_extended_errcode(s->db), what);
}

const char *raft_store_error(const struct raft_store *s)
{
    return s->error;
}

/* ---- identity ------------------------------------------------------------ */

uint64_t store_origin(const struct raft_store *s)
{
    return store_format_origin(s->cluster_id, s->member_id);
}

uint64_t raft_store_cluster_id(const struct raft_store *s)
{
    return s->cluster_id;
}

uint64_t raft_store_member_id(const struct raft_store *s)
{
    return s->member_id;
}

bool raft_store_is_removed(const struct raft_store *s)
{
    return s->removed;
}

enum raft_store_status raft_store_set_removed(struct raft_store *s)
{
    enum raft_store_status st;

    if (s->failed != RAFT_STORE_OK) {
        return s->failed;
    }
    s->removed = true;
    st = store_put_identity(s);
    s->removed = st == RAFT_STORE_OK;
    return st;
}

raft_index raft_store_compacted_index(const struct raft_store *s)
{
    return s->compacted.index;
}

uint64_t raft_store_checkpoint_bytes(const struct raft_store *s)
{
    return (uint64_t)s->wal_pages * RAFT_STORE_PAGE_SIZE;
}

bool raft_store_is_new(const struct raft_store *s)
{
    return s->last_index == 0 && s->compacted.index == 0 &&
           s->hard_state.term == 0 && s->hard_state.voted_for == 0 &&
           s->hard_state.commit == 0;
}

/* ---- stats --------------------------------------------------------------- */

static uint64_t file_bytes(sqlite3 *db, int which)
{
    sqlite3_file *file = nullptr;
    sqlite3_int64 size = 0;

    if (sqlite3_file_control(db, "main", which, &file) != SQLITE_OK ||
        file == nullptr || file->pMethods == nullptr ||
        file->pMethods->xFileSize(file, &size) != SQLITE_OK) {
        /* An error is harmless: the size is only shown on a status page. */
        return 0;
    }
    return (uint64_t)size;
}

void raft_store_get_stats(const struct raft_store *s,
                          struct raft_store_stats *stats)
{
    *stats = s->stats;
    stats->database_bytes = file_bytes(s->db, SQLITE_FCNTL_FILE_POINTER);
    stats->wal_bytes = file_bytes(s->db, SQLITE_FCNTL_JOURNAL_POINTER);
}
