/*
 * logfile.c - rows of raft.db, read and written by hand.
 */
#include "tests/e2e/lib/logfile.h"

#include <check.h>
#include <endian.h>
#include <sqlite3.h>
#include <string.h>

#include "proto/base/base.h"

#define HEAD_BYTES 24

static sqlite3 *open_file(const char *path)
{
    sqlite3 *db;

    ck_assert_int_eq(sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE, nullptr),
                     SQLITE_OK);
    return db;
}

static sqlite3_stmt *prepare(sqlite3 *db, const char *sql)
{
    sqlite3_stmt *st;

    ck_assert_msg(sqlite3_prepare_v2(db, sql, -1, &st, nullptr) == SQLITE_OK,
                  "%s: %s", sql, sqlite3_errmsg(db));
    return st;
}

/* Decode the first entry of these bytes. Returns its encoded size. */
static size_t take(const uint8_t *at, size_t left, struct logfile_entry *e)
{
    uint64_t numbers[2];
    uint32_t small[2];

    ck_assert_uint_ge(left, HEAD_BYTES);
    memcpy(numbers, at, sizeof(numbers));
    memcpy(small, at + sizeof(numbers), sizeof(small));
    e->term = le64toh(numbers[0]);
    e->checksum = le64toh(numbers[1]);
    e->type = (int)le32toh(small[0]);
    e->size = le32toh(small[1]);
    e->data = at + HEAD_BYTES;
    ck_assert_uint_le(e->size, left - HEAD_BYTES);
    return HEAD_BYTES + e->size;
}

/* Call each() for all entries of the statement's current row. */
static void read_row(sqlite3_stmt *st,
                     void (*each)(void *context, const struct logfile_entry *e),
                     void *context)
{
    struct logfile_entry e = {
        .index = (uint64_t)sqlite3_column_int64(st, 0),
        .term = (uint64_t)sqlite3_column_int64(st, 1),
        .checksum = (uint64_t)sqlite3_column_int64(st, 4),
        .type = sqlite3_column_int(st, 2),
        .data = sqlite3_column_blob(st, 3),
        .size = (size_t)sqlite3_column_bytes(st, 3),
    };
    const uint8_t *at = e.data;
    size_t left = e.size;

    if (e.type != 0) {
        each(context, &e);
        return;
    }
    for (; left > 0; e.index++) {
        size_t taken = take(at, left, &e);

        each(context, &e);
        at += taken;
        left -= taken;
    }
}

void logfile_read(const char *path,
                  void (*each)(void *context, const struct logfile_entry *e),
                  void *context)
{
    sqlite3 *db = open_file(path);
    sqlite3_stmt *rows =
        prepare(db, "SELECT \"index\", term, type, data, checksum FROM entry "
                    "ORDER BY \"index\"");

    while (sqlite3_step(rows) == SQLITE_ROW) {
        read_row(rows, each, context);
    }
    ck_assert_int_eq(sqlite3_finalize(rows), SQLITE_OK);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
}

static void insert(void *context, const struct logfile_entry *e)
{
    sqlite3_stmt *st =
        prepare(context, "INSERT OR REPLACE INTO entry VALUES (?, ?, ?, ?, ?)");

    sqlite3_bind_int64(st, 1, (int64_t)e->index);
    sqlite3_bind_int64(st, 2, (int64_t)e->term);
    sqlite3_bind_int(st, 3, e->type);
    sqlite3_bind_blob(st, 4, e->size > 0 ? e->data : (const uint8_t *)"",
                      (int)e->size, SQLITE_TRANSIENT);
    sqlite3_bind_int64(st, 5, (int64_t)e->checksum);
    ck_assert_int_eq(sqlite3_step(st), SQLITE_DONE);
    ck_assert_int_eq(sqlite3_finalize(st), SQLITE_OK);
}

static void run(sqlite3 *db, const char *sql)
{
    ck_assert_msg(sqlite3_exec(db, sql, nullptr, nullptr, nullptr) == SQLITE_OK,
                  "%s: %s", sql, sqlite3_errmsg(db));
}

/* The first entry of each row replaces that row. */
void logfile_unfold(const char *path)
{
    sqlite3 *db = open_file(path);
    sqlite3_stmt *runs;

    run(db, "BEGIN");
    run(db, "CREATE TEMP TABLE run AS SELECT \"index\", term, type, data, "
            "checksum FROM entry WHERE type = 0");
    runs = prepare(db, "SELECT * FROM run");
    while (sqlite3_step(runs) == SQLITE_ROW) {
        read_row(runs, insert, db);
    }
    ck_assert_int_eq(sqlite3_finalize(runs), SQLITE_OK);
    run(db, "COMMIT");
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
}
