/*
 * fetch.c - the history thread's side of state.db: one row at a time.
 */
#include "server/statedb/statedb.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/base/lockwait.h"
#include "server/statedb/internal.h"

static const char fetch_text[] =
    "SELECT " REVISION_NAMES ", checksum FROM revisions "
    "WHERE mod_revision = ? AND sub = ? AND deleted = 0";

enum statedb_status statedb_open_reader(struct statedb *db, struct reader **out)
{
    struct reader *r = mem_alloc(1, sizeof(*r));
    int off = 0;
    int code = sqlite3_open_v2(
        db->path, &r->db, SQLITE_OPEN_READONLY | SQLITE_OPEN_NOMUTEX, db->vfs);

    if (code == SQLITE_OK) {
        code =
            sqlite3_db_config(r->db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, &off);
    }
    if (code == SQLITE_OK) {
        code = sqlite3_prepare_v3(r->db, fetch_text, -1,
                                  SQLITE_PREPARE_PERSISTENT, &r->fetch, NULL);
    }
    *out = r;
    if (code != SQLITE_OK) {
        return statedb_fail_with(
            db, statedb_status_of(code),
            "cannot open it for reading: %s (SQLite %d)",
            r->db != NULL ? sqlite3_errmsg(r->db) : sqlite3_errstr(code), code);
    }
    return STATEDB_OK;
}

void statedb_close_readers(struct reader *r)
{
    while (r != NULL) {
        struct reader *former = r->former;

        /* These return errors that were handled when they occurred. */
        (void)sqlite3_finalize(r->fetch);
        (void)sqlite3_close(r->db);
        free(r);
        r = former;
    }
}

/* False: the row is not what was written. */
static bool copy_row(sqlite3_stmt *q, struct arena *arena, Mvccpb__KeyValue *kv)
{
    struct changeset_row row;
    bool ok = statedb_read_row(q, T_REVISIONS, &row);
    struct slice key = row.kv.key, value = row.kv.value;

    kv->key.len = key.size;
    kv->key.data = arena_copy(arena, key.data, key.size);
    kv->value.len = value.size;
    kv->value.data = arena_copy(arena, value.data, value.size);
    kv->mod_revision = row.kv.mod_revision;
    kv->create_revision = row.kv.create_revision;
    kv->version = row.kv.version;
    kv->lease = row.kv.lease;
    return ok;
}

/* The file that was put in place last, as far as the main thread has announced.
 */
static struct reader *newest_reader(struct statedb *db)
{
    struct reader *r = atomic_exchange(&db->arrived, NULL);

    if (r != NULL) {
        statedb_close_readers(r->former);
        statedb_close_readers(db->reader);
        r->former = NULL;
        db->reader = r;
    }
    return db->reader;
}

static int step(const struct statedb *db, sqlite3_stmt *fetch)
{
    int code, n = 0;

    do {
        code = sqlite3_step(fetch); /* begins again after a failure */
    } while (lockwait_is_lock(code) && lockwait_retry(db->path, n++));
    return code;
}

bool statedb_fetch(struct statedb *db, int64_t mod_revision, int64_t sub,
                   struct arena *arena, Mvccpb__KeyValue *kv)
{
    struct reader *r = newest_reader(db);
    const char *why = NULL;

    if (!sql_bind_int(r->fetch, 1, mod_revision) ||
        !sql_bind_int(r->fetch, 2, sub)) {
        why = sqlite3_errmsg(r->db);
    } else if (step(db, r->fetch) == SQLITE_ROW) {
        if (!copy_row(r->fetch, arena, kv)) {
            why = "the checksum of the row is wrong";
        }
    } else {
        why = "the row is missing";
    }
    /* Also ends the read transaction, which would hold the WAL up. */
    if (sqlite3_reset(r->fetch) != SQLITE_OK) {
        why = sqlite3_errmsg(r->db);
    }
    if (why != NULL) {
        snprintf(db->fetch_error, sizeof(db->fetch_error),
                 "%s: cannot read revision %lld.%lld: %s", db->path,
                 (long long)mod_revision, (long long)sub, why);
    }
    return why == NULL;
}
