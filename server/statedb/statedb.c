/*
 * statedb.c - the state machine's SQLite file.
 *
 * This file implements error reporting and size queries. Each connection has
 * one user. The writer (the state thread, after loading) inserts and syncs.
 * Only the writer checkpoints, since SQLite before 3.51.3 can lose a WAL that
 * two connections reset. Each reader (a history thread) fetches one row at a
 * time, and holds no transaction between fetches.
 */
#include "server/statedb/statedb.h"

#include <stdarg.h>
#include <stdio.h>

#include "server/base/diskread.h"
#include "server/base/lockwait.h"
#include "server/statedb/internal.h"

/*
 * The size of an empty file: one page for each table with checksums except
 * retention; one each for state, raft, checks and value_parts; three for the
 * schema; and SQLite's pointer map.
 */
#define EMPTY_BYTES ((uint64_t)(T_COUNT + 7) * STATEDB_PAGE_BYTES)

enum statedb_status statedb_status_of(int code)
{
    if (code == SQLITE_IOERR_SHMSIZE) {
        return STATEDB_FULL; /* the WAL's index cannot grow */
    }
    if (code == SQLITE_IOERR_CORRUPTFS) {
        return STATEDB_CORRUPT; /* a read has failed with EIO */
    }
    if (lockwait_is_lock(code)) {
        return STATEDB_LOCKED;
    }
    switch (code & 0xff) {
    case SQLITE_OK:
        return STATEDB_OK;
    case SQLITE_FULL:
        return STATEDB_FULL;
    case SQLITE_CORRUPT:
    case SQLITE_NOTADB:
    case SQLITE_CONSTRAINT: /* a row exists that should not */
    case SQLITE_MISMATCH:
    case SQLITE_ERROR: /* a table or a column is missing */
        return STATEDB_CORRUPT;
    default:
        return STATEDB_IO;
    }
}

struct slice statedb_column(sqlite3_stmt *row, int column)
{
    const void *data = sqlite3_column_blob(row, column);

    return (struct slice){data, (size_t)sqlite3_column_bytes(row, column)};
}

enum statedb_status statedb_fail(struct statedb *db, const char *operation)
{
    int code = sqlite3_extended_errcode(db->writer);
    enum statedb_status st = statedb_status_of(code);

    if (db->preallocation_failed) {
        db->preallocation_failed = false;
        return statedb_fail_with(
            db, STATEDB_FULL,
            "cannot %s: the disk is full, and a reader is blocking checkpoints",
            operation);
    }
    if (code == SQLITE_IOERR_SHMSIZE) {
        return statedb_fail_with(db, st,
                                 "cannot %s: the disk is full, so the -shm "
                                 "file cannot grow; free some space",
                                 operation);
    }
    if (code == SQLITE_IOERR_SHMMAP) {
        return statedb_fail_with(
            db, st,
            "cannot map the -shm file into memory; the data is intact, but "
            "--data-dir must be on a file system that supports shared mmap, "
            "which some FUSE and 9p mounts do not");
    }
    return statedb_fail_with(
        db, st != STATEDB_OK ? st : STATEDB_IO, "cannot %s: %s (SQLite %d)",
        operation, diskread_error_or(sqlite3_errmsg(db->writer)), code);
}

enum statedb_status statedb_fail_with(struct statedb *db,
                                      enum statedb_status st,
                                      const char *format, ...)
{
    int n = snprintf(db->error, sizeof(db->error), "%s: ", db->path);
    va_list ap;

    db->is_corrupt |= st == STATEDB_CORRUPT;
    if (n < 0 || (size_t)n >= sizeof(db->error)) {
        return st;
    }
    va_start(ap, format);
    vsnprintf(db->error + n, sizeof(db->error) - (size_t)n, format, ap);
    va_end(ap);
    return st;
}

const char *statedb_error(const struct statedb *db)
{
    return db->error;
}

bool statedb_is_corrupt(const struct statedb *db)
{
    return db->is_corrupt;
}

const char *statedb_fetch_error(const struct statedb *db,
                                enum statedb_fetcher who)
{
    return db->fetchers[who].error[0] != '\0' ? db->fetchers[who].error
                                              : nullptr;
}

enum statedb_status statedb_fetch_status(const struct statedb *db,
                                         enum statedb_fetcher who)
{
    return db->fetchers[who].status;
}

raft_index statedb_checkpointed_index(const struct statedb *db)
{
    return db->checkpointed_index;
}

uint64_t statedb_bytes(const struct statedb *db)
{
    return atomic_load(&db->bytes);
}

uint64_t statedb_bytes_in_use(const struct statedb *db)
{
    return atomic_load(&db->bytes_in_use);
}

uint64_t statedb_data_bytes(const struct statedb *db)
{
    uint64_t bytes = statedb_bytes_in_use(db);

    return bytes > EMPTY_BYTES ? bytes - EMPTY_BYTES : 0;
}
