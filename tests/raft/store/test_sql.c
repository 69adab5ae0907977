/*
 * test_sql.c - the steps with SQLite's statements that raft.db and state.db
 * share.
 */
#include <string.h>

#include "raft/store/sql/sql.h"
#include "tests/suite.h"

static sqlite3 *db;

static void setup(void)
{
    ck_assert_int_eq(sqlite3_open(":memory:", &db), SQLITE_OK);
    ck_assert(sql_execute(db, "CREATE TABLE t (a, b)"));
}

static void teardown(void)
{
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK); /* nothing is left open */
}

TEST(empty_value_is_not_null)
{
    sqlite3_stmt *insert = nullptr;
    int64_t n;

    ck_assert_int_eq(sqlite3_prepare_v2(db, "INSERT INTO t VALUES (?, ?)", -1,
                                        &insert, nullptr),
                     SQLITE_OK);
    ck_assert(sql_bind_bytes(insert, 1, nullptr, 0));
    ck_assert(sql_bind_text(insert, 2, nullptr, 0));
    ck_assert(sql_run(insert));
    sqlite3_finalize(insert);
    ck_assert(
        sql_get_int(db, "SELECT count(*) FROM t WHERE a = x'' AND b = ''", &n));
    ck_assert_int_eq(n, 1);
}

TEST(query_without_a_row_returns_zero_and_does_not_fail)
{
    char text[8] = "before";
    int64_t n = 7;

    ck_assert(sql_get_int(db, "SELECT a FROM t", &n));
    ck_assert_int_eq(n, 0);
    ck_assert(sql_get_text(db, "SELECT a FROM t", text, sizeof text));
    ck_assert_str_eq(text, "");
}

TEST(failure_stays_with_the_connection)
{
    char text[8];
    int64_t n;

    ck_assert(!sql_get_int(db, "SELECT a FROM missing", &n));
    ck_assert_ptr_nonnull(strstr(sqlite3_errmsg(db), "no such table"));
    ck_assert(!sql_get_text(db, "SELECT abs(-9223372036854775808)", text,
                            sizeof text)); /* by its step */
    ck_assert_ptr_nonnull(strstr(sqlite3_errmsg(db), "overflow"));
}

TEST(long_text_is_truncated)
{
    char text[4];

    ck_assert(sql_get_text(db, "SELECT 'abcdef'", text, sizeof text));
    ck_assert_str_eq(text, "abc");
}

int main(void)
{
    return suite_run(setup, teardown);
}
