/*
 * fetch.c - reads single rows of state.db for the history threads.
 */

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/base/diskread.h"
#include "server/base/lockwait.h"
#include "server/base/stall.h"
#include "server/statedb/internal.h"

/* statedb_wait_for_fetches() polls at this interval, up to this total time. */
#define WAIT_STEP_US 200
#define WAIT_US_MAX 200000

static const char fetch_text[] =
    "SELECT " STORED_NAMES " FROM revisions "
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
        code =
            sqlite3_prepare_v3(r->db, fetch_text, -1, SQLITE_PREPARE_PERSISTENT,
                               &r->fetch, nullptr);
    }
    if (code == SQLITE_OK) {
        code = sqlite3_prepare_v3(r->db, GET_PARTS_TEXT, -1,
                                  SQLITE_PREPARE_PERSISTENT, &r->get_parts,
                                  nullptr);
    }
    *out = r;
    if (code != SQLITE_OK) {
        return statedb_fail_with(
            db, statedb_status_of(code),
            "cannot open the file for reading: %s (SQLite %d)",
            r->db != nullptr ? sqlite3_errmsg(r->db) : sqlite3_errstr(code),
            code);
    }
    return STATEDB_OK;
}

void statedb_close_readers(struct reader *r)
{
    while (r != nullptr) {
        struct reader *old_reader = r->old_reader;

        /*
         * The results are ignored, because these calls only repeat errors that
         * were handled when they occurred.
         */
        (void)sqlite3_finalize(r->fetch);
        (void)sqlite3_finalize(r->get_parts);
        (void)sqlite3_close(r->db);
        free(r);
        r = old_reader;
    }
}

/*
 * Copy the current row of r->fetch into kv. Returns an SQLite result code;
 * SQLITE_CORRUPT also if the checksum is wrong.
 */
static int copy_row(struct reader *r, struct arena *arena, Mvccpb__KeyValue *kv)
{
    struct changeset_row row;
    struct buffer value = {};
    int code = statedb_read_row(r->fetch, T_REVISIONS, &row)
                   ? statedb_read_parts(r->fetch, r->get_parts, &value, &row)
                   : SQLITE_CORRUPT;

    kv->key.len = row.kv.key.size;
    kv->key.data = arena_copy(arena, row.kv.key.data, row.kv.key.size);
    kv->value.len = row.kv.value.size;
    kv->value.data = arena_copy(arena, row.kv.value.data, row.kv.value.size);
    kv->mod_revision = row.kv.mod_revision;
    kv->create_revision = row.kv.create_revision;
    kv->version = row.kv.version;
    kv->lease = row.kv.lease;
    buffer_release(&value);
    return code;
}

void statedb_close_replaced(struct statedb *db, enum statedb_fetcher who)
{
    struct fetcher *f = &db->fetchers[who];
    struct reader *r = atomic_exchange(&f->arrived, nullptr);

    if (r != nullptr) {
        statedb_close_readers(r->old_reader);
        statedb_close_readers(f->reader);
        r->old_reader = nullptr;
        f->reader = r;
    }
}

void statedb_wait_for_fetches(struct statedb *db)
{
    unsigned seen[STATEDB_FETCHERS], waited_us = 0;

    stall_timer_stop(); /* a hanging fetch has its own stall timer */
    for (int i = 0; i < STATEDB_FETCHERS; i++) {
        seen[i] = db->fetchers[i].progress;
        db->fetchers[i].must_yield = true;
    }
    for (int i = 0; i < STATEDB_FETCHERS; i++) {
        bool was_fetching = seen[i] % 2 == 1;

        /* A later fetch of the same thread is not waited for. */
        while (was_fetching && seen[i] == db->fetchers[i].progress &&
               waited_us < WAIT_US_MAX) {
            (void)usleep(WAIT_STEP_US); /* a shorter sleep is harmless */
            waited_us += WAIT_STEP_US;
        }
    }
    stall_timer_restart();
}

static int step(const struct statedb *db, sqlite3_stmt *fetch)
{
    int code, n = 0;

    do {
        /* After a failure, this restarts the query. */
        code = sqlite3_step(fetch);
    } while (lockwait_is_lock(code) && lockwait_retry(db->path, n++));
    return code;
}

void statedb_begin_fetches(struct statedb *db, enum statedb_fetcher who)
{
    struct fetcher *f = &db->fetchers[who];

    statedb_close_replaced(db, who);
    f->must_yield = false;
    f->progress++;
    /* If this fails, each fetch has its own transaction. */
    (void)sqlite3_exec(f->reader->db, "BEGIN", nullptr, nullptr, nullptr);
}

void statedb_end_fetches(struct statedb *db, enum statedb_fetcher who)
{
    struct fetcher *f = &db->fetchers[who];

    /* This fails if an error has ended the transaction already. */
    (void)sqlite3_exec(f->reader->db, "ROLLBACK", nullptr, nullptr, nullptr);
    f->progress++;
}

bool statedb_fetch(struct statedb *db, enum statedb_fetcher who,
                   int64_t mod_revision, int64_t sub, struct arena *arena,
                   Mvccpb__KeyValue *kv)
{
    struct fetcher *f = &db->fetchers[who];
    const bool is_alone = f->progress % 2 == 0;
    struct reader *r;
    const char *why;
    int code;

    if (!is_alone && f->must_yield) {
        statedb_end_fetches(db, who);
    }
    if (f->progress % 2 == 0) {
        statedb_begin_fetches(db, who);
    }
    r = f->reader;
    if (!sql_bind_int(r->fetch, 1, mod_revision) ||
        !sql_bind_int(r->fetch, 2, sub)) {
        code = SQLITE_MISUSE;
        why = sqlite3_errmsg(r->db);
    } else if (step(db, r->fetch) == SQLITE_ROW) {
        code = copy_row(r, arena, kv);
        why = code == SQLITE_CORRUPT ? "row checksum mismatch"
                                     : sqlite3_errstr(code);
    } else {
        code = SQLITE_CORRUPT;
        why = "the row is missing";
    }
    if (sqlite3_reset(r->fetch) != SQLITE_OK) {
        code = sqlite3_extended_errcode(r->db);
        why = sqlite3_errmsg(r->db);
    }
    f->status = statedb_status_of(code);
    if (code != SQLITE_OK) {
        snprintf(f->error, sizeof(f->error),
                 "%s: cannot read revision %lld.%lld: %s", db->path,
                 (long long)mod_revision, (long long)sub,
                 diskread_error_or(why));
    }
    if (is_alone) {
        statedb_end_fetches(db, who);
    }
    return code == SQLITE_OK;
}
