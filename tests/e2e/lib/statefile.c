/*
 * statefile.c - computes the checksum of a changed state.db.
 */
#include "tests/e2e/lib/statefile.h"

#include <check.h>
#include <endian.h>
#include <sqlite3.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#include "proto/base/base.h"

/*
 * The checksum of some numbers and at most one string, as in
 * server/statedb/README.md.
 */
static uint64_t checksum(const char *table, const uint64_t *numbers, size_t n,
                         const void *text, size_t size)
{
    uint64_t words[9], hash = XXH3_64bits(table, strlen(table));

    for (size_t i = 0; i < n; i++) {
        words[i] = htole64(numbers[i]);
    }
    words[n] = htole64(size);
    hash = XXH3_64bits_withSeed(words, 8 * (n + (text != nullptr)), hash);
    return size > 0 ? XXH3_64bits_withSeed(text, size, hash) : hash;
}

static uint64_t number(sqlite3_stmt *q, int column)
{
    return (uint64_t)sqlite3_column_int64(q, column);
}

static uint64_t hex(sqlite3_stmt *q, int column)
{
    return strtoull((const char *)sqlite3_column_text(q, column), nullptr, 16);
}

static int64_t state_checksum(sqlite3 *db)
{
    static const char sql[] =
        "SELECT applied_index, applied_term, applied_checksum, revision, "
        "digest, compacted, rows, cluster_id, "
        "member_id, installed_index, configuration "
        "FROM state, checks, raft";
    uint64_t raft[3], state[8];
    sqlite3_stmt *q;

    ck_assert_int_eq(sqlite3_prepare_v2(db, sql, -1, &q, nullptr), SQLITE_OK);
    ck_assert_int_eq(sqlite3_step(q), SQLITE_ROW);
    for (int i = 0; i < 7; i++) {
        state[i] = i == 2 || i == 4 ? hex(q, i) : number(q, i);
    }
    for (int i = 0; i < 3; i++) {
        raft[i] = i < 2 ? hex(q, 7 + i) : number(q, 7 + i);
    }
    state[7] = checksum("raft", raft, 3, sqlite3_column_blob(q, 10),
                        (size_t)sqlite3_column_bytes(q, 10));
    ck_assert_int_eq(sqlite3_finalize(q), SQLITE_OK);
    return (int64_t)checksum("state", state, 8, nullptr, 0);
}

static void run(sqlite3 *db, const char *sql)
{
    ck_assert_msg(sqlite3_exec(db, sql, nullptr, nullptr, nullptr) == SQLITE_OK,
                  "%s: %s", sql, sqlite3_errmsg(db));
}

void statefile_edit(const char *path, const char *sql)
{
    sqlite3 *db;
    char *seal;

    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    run(db, sql);
    seal = mem_printf("UPDATE checks SET state = %lld",
                      (long long)state_checksum(db));
    run(db, seal);
    free(seal);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
}
