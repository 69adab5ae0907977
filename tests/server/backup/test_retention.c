/*
 * test_retention.c - a restore keeps the retained prefixes, and records the
 * revisions that it skips. tests/server/salvage/ also restores them from a
 * backup file.
 */
#include <sqlite3.h>
#include <unistd.h>

#include "server/backup/rebuild.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"

static struct state_machine m;
static struct statedb *db;

static void load(const char *path)
{
    char error[300];

    ck_assert_int_eq(
        statedb_open(path, nullptr, 1, 2, &db, error, sizeof(error)),
        STATEDB_OK);
    state_machine_init(&m, state_machine_fetch_statedb, db);
    ck_assert_int_eq(statedb_load(db, m.applier), STATEDB_OK);
}

static void save_and_close(void)
{
    struct changeset *c = applier_take_changes(m.applier);

    if (c != nullptr) {
        ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
    }
    changeset_free(c);
    state_machine_release(&m);
    statedb_close(db);
}

/* The source has the revisions 2 and 3 of a/k. */
static void write_source(bool retains)
{
    ck_assert_int_eq(chdir(suite_directory()), 0);
    load("source.db");
    ck_assert(!retains ||
              state_machine_command(
                  &m, RETENTION_COMMAND(ADD, .prefix = text_bytes("a/"))) ==
                  ST_OK);
    ck_assert_int_eq(state_machine_put(&m, "a/k", "old", 0), ST_OK);
    ck_assert_int_eq(state_machine_put(&m, "a/k", "new", 0), ST_OK);
    save_and_close();
}

/* The restore skips 100 revisions, and the first start ten more. */
static void restore(char *from, const char *to)
{
    (void)rebuild_state(&(struct options){.restore_from = from,
                                          .cluster_id = 1,
                                          .member_id = 2,
                                          .revision_step = 100},
                        to);
    load(to);
    ck_assert_int_eq(state_machine_command(&m, SKIP_COMMAND(.n_min = 10)),
                     ST_OK);
}

static bool is_readable(int64_t revision)
{
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;

    return state_machine_range(
               &m,
               &RANGE_REQUEST(.key = text_bytes("a/k"), .revision = revision),
               &rs) == ST_OK;
}

TEST(two_restores_leave_only_the_revisions_that_were_saved)
{
    write_source(true);
    restore("source.db", "first.db");
    ck_assert_int_eq(state_machine_put(&m, "a/k", "114", 0), ST_OK);
    save_and_close();
    restore("first.db", "second.db");
    for (int64_t r = 1; r <= 224; r++) {
        ck_assert_msg(is_readable(r) ==
                          (r <= 3 || r == 113 || r == 114 || r == 224),
                      "revision %d", (int)r);
    }
    save_and_close();
}

static int64_t number_of(const char *path, const char *query)
{
    sqlite3_stmt *q;
    sqlite3 *file;
    int64_t number;

    ck_assert_int_eq(sqlite3_open(path, &file), SQLITE_OK);
    ck_assert_int_eq(sqlite3_prepare_v2(file, query, -1, &q, nullptr), 0);
    ck_assert_int_eq(sqlite3_step(q), SQLITE_ROW);
    number = sqlite3_column_int64(q, 0);
    sqlite3_finalize(q);
    sqlite3_close(file);
    return number;
}

TEST(file_gets_the_new_schema_only_with_the_level, .runs = 2)
{
    write_source(_i == 1);
    restore("source.db", "new.db");
    save_and_close();
    ck_assert_int_eq(number_of("new.db", "PRAGMA user_version"), 11 + _i);
    ck_assert_int_eq(
        number_of("new.db", "SELECT max(rootpage) FROM sqlite_schema"),
        17 + _i);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
