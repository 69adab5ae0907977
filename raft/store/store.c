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
 * The WAL is filled with zeros once and never truncated, because a growing WAL
 * costs a file system transaction for each commit. SQLite restarts at its
 * beginning after each complete checkpoint; with one connection all are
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

const char *store_status_text(enum store_status st)
{
    static const char *const text[] = {
        [STORE_OK] = "ok",
        [STORE_IO] = "I/O error",
        [STORE_FULL] = "no space left",
        [STORE_CORRUPT] = "damaged",
        [STORE_LOCKED] = "in use by another process",
        [STORE_MISMATCH] = "belongs to another member or cluster",
        [STORE_VERSION] = "unknown version",
        [STORE_MISSING] = "missing",
    };

    if ((size_t)st >= sizeof text / sizeof text[0]) {
        return "unknown status";
    }
    return text[st];
}

/* ---- errors -------------------------------------------------------------- */

/*
 * What the operator should do. There is no advice for damage, because only the
 * caller knows whether it can be repaired.
 */
static const char *advice(enum store_status st)
{
    switch (st) {
    case STORE_IO:
        return "check the disk, then start again";
    case STORE_FULL:
        return "free some space, then start again";
    case STORE_LOCKED:
        return "is another pawld running on this data directory?";
    case STORE_MISMATCH:
        return "check the data directory and the ids of the member and the "
               "cluster";
    case STORE_VERSION:
        return "check the path, or use the version of pawl that wrote the "
               "file; to change to this version, save a backup with that one, "
               "and restore it with --restore-from into another --data-dir";
    case STORE_MISSING:
        return "check the data directory";
    case STORE_CORRUPT:
    case STORE_OK:
        break;
    }
    return "";
}

enum store_status store_fail(struct store *s, enum store_status st,
                             const char *format, ...)
{
    char what[STORE_ERROR_SIZE / 2];
    va_list args;

    ASSERT(st != STORE_OK);
    if (s->failed != STORE_OK) {
        return s->failed;
    }
    va_start(args, format);
    (void)vsnprintf(what, sizeof what, format, args); /* may be truncated */
    va_end(args);
    (void)snprintf(s->error, sizeof s->error, "%s: %s (%s)%s%s", s->path, what,
                   store_status_text(st), advice(st)[0] != '\0' ? "; " : "",
                   advice(st));
    if (st != STORE_FULL) {
        s->failed = st;
    }
    return st;
}

/*
 * Only a failed write gives STORE_FULL. If a sync fails for lack of space, the
 * content of the disk is unknown (F1).
 */
static enum store_status status_of_sqlite(int rc)
{
    switch (rc & 0xff) {
    case SQLITE_FULL:
        return STORE_FULL;
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
    case SQLITE_ERROR:      /* the SQL is valid, so the schema is damaged */
    case SQLITE_CONSTRAINT: /* an unexpected row, or a missing one */
    case SQLITE_MISMATCH:
        return STORE_CORRUPT;
    case SQLITE_BUSY:
    case SQLITE_LOCKED:
        return STORE_LOCKED;
    default:
        return STORE_IO;
    }
}

enum store_status store_fail_sqlite(struct store *s, int rc, const char *what)
{
    int system_errno = s->db == NULL ? 0 : sqlite3_system_errno(s->db);
    const char *text = sqlite3_errstr(rc);

    if (system_errno != 0) {
        return store_fail(s, status_of_sqlite(rc),
                          "cannot %s: %s (SQLite %d, %s)", what, text, rc,
                          strerror(system_errno));
    }
    return store_fail(s, status_of_sqlite(rc), "cannot %s: %s (SQLite %d)",
                      what, text, rc);
}

enum store_status store_fail_statement(struct store *s, const char *what)
{
    return store_fail_sqlite(s, sqlite3_extended_errcode(s->db), what);
}

const char *store_error(const struct store *s)
{
    return s->error;
}

/* ---- identity ------------------------------------------------------------ */

uint64_t store_origin(const struct store *s)
{
    return store_format_origin(s->cluster_id, s->member_id);
}

uint64_t store_cluster_id(const struct store *s)
{
    return s->cluster_id;
}

uint64_t store_member_id(const struct store *s)
{
    return s->member_id;
}

bool store_is_removed(const struct store *s)
{
    return s->removed;
}

enum store_status store_set_removed(struct store *s)
{
    enum store_status st;

    if (s->failed != STORE_OK) {
        return s->failed;
    }
    s->removed = true;
    st = store_put_identity(s);
    s->removed = st == STORE_OK;
    return st;
}

bool store_is_new(const struct store *s)
{
    return s->last_index == 0 && s->compacted.index == 0 &&
           s->hard_state.term == 0 && s->hard_state.voted_for == 0 &&
           s->hard_state.commit == 0;
}

/* ---- figures ------------------------------------------------------------- */

static uint64_t file_bytes(sqlite3 *db, int which)
{
    sqlite3_file *file = NULL;
    sqlite3_int64 size = 0;

    if (sqlite3_file_control(db, "main", which, &file) != SQLITE_OK ||
        file == NULL || file->pMethods == NULL ||
        file->pMethods->xFileSize(file, &size) != SQLITE_OK) {
        /* An error is harmless: the size is only shown on a status page. */
        return 0;
    }
    return (uint64_t)size;
}

void store_get_figures(const struct store *s, struct store_figures *f)
{
    *f = s->figures;
    f->database_bytes = file_bytes(s->db, SQLITE_FCNTL_FILE_POINTER);
    f->wal_bytes = file_bytes(s->db, SQLITE_FCNTL_JOURNAL_POINTER);
}
