/*
 * shrink.c - measures state.db, and returns free pages to the file system.
 */

#include <inttypes.h>
#include <stdio.h>

#include "server/base/lockwait.h"
#include "server/statedb/internal.h"

/* This many free pages are not worth returning to the file system. */
#define PAGES_KEPT (4 * STATEDB_PAGES_PER_MIB)

/* Returns false if the query fails; the connection has the error code. */
static bool read_number(sqlite3_stmt *q, int64_t *out)
{
    if (sqlite3_step(q) == SQLITE_ROW) {
        *out = sqlite3_column_int64(q, 0);
    }
    return sqlite3_reset(q) == SQLITE_OK;
}

static enum statedb_status count_pages(struct statedb *db, int64_t *all,
                                       int64_t *free_ones)
{
    *all = *free_ones = 0;
    if (read_number(db->q[Q_PAGES], all) &&
        read_number(db->q[Q_FREE_PAGES], free_ones)) {
        atomic_store(&db->bytes, (uint64_t)*all * db->page_bytes);
        atomic_store(&db->bytes_in_use,
                     (uint64_t)(*all - *free_ones) * db->page_bytes);
        return STATEDB_OK;
    }
    return lockwait_is_lock(sqlite3_extended_errcode(db->writer))
               ? STATEDB_LOCKED
               : statedb_fail(db, "read the number of pages");
}

enum statedb_status statedb_measure(struct statedb *db)
{
    int64_t all, free_ones;
    enum statedb_status st = count_pages(db, &all, &free_ones);

    /* A lock is not an error here, because the next write measures again. */
    return st == STATEDB_LOCKED ? STATEDB_OK : st;
}

bool statedb_read_bytes_in_use(struct statedb *db, uint64_t *bytes)
{
    int64_t all = 0, free_ones = 0;
    bool ok = read_number(db->q[Q_PAGES], &all) &&
              read_number(db->q[Q_FREE_PAGES], &free_ones);

    *bytes = (uint64_t)(all - free_ones) * db->page_bytes;
    return ok;
}

/*
 * Return up to n free pages to the file system. SQLite moves the last pages of
 * the file into free pages before them. Each move also changes the parent page
 * and SQLite's pointer map, so n is limited to half a transaction.
 */
static enum statedb_status release_pages(struct statedb *db, int64_t n)
{
    char sql[64];
    enum statedb_status st;

    n = n < db->transaction_pages / 2 ? n : db->transaction_pages / 2;
    snprintf(sql, sizeof(sql), "PRAGMA incremental_vacuum(%" PRId64 ")", n);
    if (sql_execute(db->writer, sql)) {
        return statedb_checkpoint(db); /* truncates the file */
    }
    st = statedb_fail(db, "release free pages");
    return st == STATEDB_LOCKED ? STATEDB_OK : st;
}

enum statedb_status statedb_shrink(struct statedb *db, int64_t n_max, bool all,
                                   bool *more)
{
    int64_t pages, before, left, keep;
    enum statedb_status st = count_pages(db, &pages, &before);

    keep = pages / 2 > PAGES_KEPT ? pages / 2 : PAGES_KEPT;
    keep = all ? 0 : keep;
    *more = false;
    if (st == STATEDB_OK && db->wal_frames >= db->wal_pages) {
        /*
         * The WAL is still full, because a reader has prevented the last
         * checkpoint. Try again.
         */
        st = statedb_checkpoint(db);
    }
    /* Without a checkpoint, moving pages would only make the WAL grow. */
    if (st != STATEDB_OK || before <= keep ||
        statedb_pinned_wal_bytes(db) > 0) {
        return st == STATEDB_LOCKED ? STATEDB_OK : st;
    }
    st = release_pages(db, before - keep < n_max ? before - keep : n_max);
    if (st == STATEDB_OK) {
        st = count_pages(db, &pages, &left);
        *more = left > keep && left < before;
    }
    return st == STATEDB_LOCKED ? STATEDB_OK : st;
}
