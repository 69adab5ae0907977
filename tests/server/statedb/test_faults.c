/*
 * test_faults.c - a write of state.db with every kind of row, and packing, with
 * a failure of each of their SQLite calls in turn (G7).
 */
#include <stdio.h>

#include "raft/store/sql/sql.h"
#include "server/base/files.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/raft/store/faulty_sql.h"
#include "tests/suite.h"

static char path[300], error[300];
static struct statedb *db;
static struct changeset *changes;

/* ---- the rows ------------------------------------------------------------ */

static const uint8_t bytes[40000];
#define ROW(name, ...) {.kind = CHANGESET_##name, __VA_ARGS__}
#define KV(revision, value_size)                                               \
    ROW(KV, .kv = {.mod_revision = (revision),                                 \
                   .key = {bytes, 1},                                          \
                   .value = {bytes, (value_size)}})

static const struct changeset_row old_rows[] = {
    KV(1, 600),
    KV(2, 1),
    ROW(LEASE_GRANTED, .lease.id = 1),
    ROW(LEASE_TIME, .lease_time = {1, 1000}),
    ROW(SLOT, .slot.slot = 1),
    ROW(SLOT, .slot.slot = 2),
    ROW(MEMBER, .member.id = 1),
    ROW(MEMBER_REMOVED, .member.id = 2),
    ROW(AUTH, .auth.name = {bytes, 1}),
    ROW(ALARM, .alarm = {.member = 1, .is_active = true}),
    ROW(GUARD, .guard = {{bytes, 1}, {bytes, 1}}),
    ROW(REVMETA, .revmeta.revision = 0),
    ROW(REVMETA, .revmeta.revision = 1),
};

/* Each large value fills a transaction. */
static const struct changeset_row new_rows[] = {
    KV(3, sizeof(bytes)),
    KV(4, sizeof(bytes)),
    ROW(KV, .kv = {.mod_revision = 5, .deleted = true}),
    ROW(LEASE_GRANTED, .lease.id = 2),
    ROW(LEASE_REVOKED, .lease.id = 1),
    ROW(LEASE_TIME, .lease_time = {1, 2000}),
    ROW(SLOT, .slot = {.slot = 1, .sequence = 1}),
    ROW(SLOT_REMOVED, .slot.slot = 2),
    ROW(MEMBERS_CLEARED, .level = 0),
    ROW(MEMBER, .member.id = 3),
    ROW(MEMBER, .member = {.id = 3, .is_learner = true}),
    ROW(MEMBER_REMOVED, .member.id = 2),
    ROW(CONFIGURATION, .configuration = {bytes, 1}),
    ROW(AUTH, .auth = {.name = {bytes, 1}, .data = {bytes, sizeof(bytes)}}),
    ROW(ALARM, .alarm.member = 1),
    ROW(ALARM, .alarm = {.member = 2, .is_active = true}),
    ROW(GUARD, .guard.prefix = {bytes, 1}),
    ROW(GUARD, .guard = {{bytes, 2}, {bytes, 1}}),
    ROW(REVMETA, .revmeta.uptime_s = 1),
    ROW(LEVEL, .level = 2),
    ROW(KV_REMOVED, .removed = {1, 0}),
    ROW(KV_REMOVED, .removed = {2, 0}),
    ROW(REVMETA_REMOVED, .revmeta.revision = 1),
};

static void set_changes(const struct changeset_row *rows, size_t n,
                        int64_t revision)
{
    changeset_free(changes);
    changes = changeset_new();
    changes->index = (raft_index)revision;
    changes->revision = revision;
    for (size_t i = 0; i < n; i++) {
        changeset_append(changes, &rows[i], 0);
    }
}

/* ---- the file ------------------------------------------------------------ */

static char old_file[1 << 20];
static size_t old_size;

static void open_db(void)
{
    ck_assert_msg(!statedb_open(path, nullptr, 1, 2, &db, error, sizeof(error)),
                  "%s", error);
    ck_assert(!statedb_set_wal_pages(db, 16));
}

static void restore_old_file(void)
{
    statedb_close(db);
    ck_assert_int_eq(files_replace(path, old_file, old_size), 0);
    open_db();
}

struct contents {
    int64_t index, checksum, n_parts, n_revmeta;
};

/* Verify the file. Its checksum then stands for all of its finished rows. */
static struct contents contents(void)
{
    struct contents c;
    sqlite3 *reader;

    ck_assert_int_eq(sqlite3_open(path, &reader), SQLITE_OK);
    ck_assert_msg(!statedb_verify(reader, error, sizeof(error)), "%s", error);
    ck_assert(
        sql_get_int(reader, "SELECT applied_index FROM state", &c.index) &&
        sql_get_int(reader, "SELECT state FROM checks", &c.checksum) &&
        sql_get_int(reader, "SELECT count(*) FROM revmeta", &c.n_revmeta) &&
        sql_get_int(reader, "SELECT count(*) FROM value_parts", &c.n_parts));
    sqlite3_close(reader);
    return c;
}

static enum statedb_status write_changes(void)
{
    return statedb_write(db, &changes, 1);
}

static enum statedb_status pack(void)
{
    enum statedb_status st;
    bool more;

    do {
        st = statedb_pack(db, STATEDB_PACK, &more);
    } while (st == STATEDB_OK && more);
    return st;
}

/* The old file also has the revisions of a write that was interrupted. */
static void setup(void)
{
    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    open_db();
    set_changes(old_rows, ARRAY_LENGTH(old_rows), 2);
    ck_assert(!write_changes());
    set_changes(new_rows, ARRAY_LENGTH(new_rows), 5);
    sql_fault = (struct sql_fault){.n = 70};
    ck_assert(write_changes() != STATEDB_OK);
    sql_fault = (struct sql_fault){};
    ck_assert_int_gt(contents().n_parts, 1);
    statedb_close(db);
    ck_assert_int_eq(files_read(path, old_file, sizeof(old_file), &old_size),
                     0);
    open_db();
}

static void teardown(void)
{
    statedb_close(db);
    changeset_free(changes);
}

/* ---- tests --------------------------------------------------------------- */

static struct contents before, after;

/* Returns the code of the call that has failed, or 0 if none has. */
static int try_operation(enum statedb_status (*operation)(void),
                         struct sql_fault f)
{
    enum statedb_status st;
    struct contents now;

    restore_old_file();
    sql_fault = f;
    st = operation();
    f = sql_fault;
    sql_fault = (struct sql_fault){};
    /* The last checkpoint may find no space, and the write still succeeds. */
    ck_assert_msg(st == STATEDB_IO ? f.code != SQLITE_FULL || f.always
                  : st == STATEDB_FULL
                      ? f.code == SQLITE_FULL
                      : st == STATEDB_OK && (!f.code || f.code == SQLITE_FULL),
                  "call %ld returned %d, but the status is %d", f.n, f.code,
                  st);
    /* With the new index, the file may still have compacted rows. */
    now = contents();
    ck_assert(now.checksum == before.checksum ||
              (now.index == after.index && now.index != before.index));
    if (st == STATEDB_FULL) {
        ck_assert_msg(!operation(), "%s", statedb_error(db));
        now = contents();
    }
    if (st != STATEDB_IO) {
        ck_assert_mem_eq(&now, &after, sizeof(now));
    }
    return f.code;
}

static void try_all_calls(enum statedb_status (*operation)(void))
{
    int code = -1;
    long n = 1;

    before = contents();
    ck_assert_msg(!operation(), "%s", statedb_error(db));
    after = contents();
    for (; code != 0; n++) {
        code = try_operation(operation, (struct sql_fault){.n = n});
        if (code == SQLITE_FULL && n % 8 == 0) { /* the rollback fails too */
            try_operation(operation,
                          (struct sql_fault){.n = n, .always = true});
        }
    }
    ck_assert_int_gt(n, 20);
}

TEST(G7_write_is_complete_or_reports_its_failure)
{
    try_all_calls(write_changes);
    ck_assert_int_eq(after.n_revmeta, 1);
}

/* This write has one transaction, and keeps the configuration. */
TEST(G7_small_write_is_complete_or_reports_its_failure)
{
    set_changes(&new_rows[2], 1, 5);
    try_all_calls(write_changes);
}

TEST(G7_failed_packing_loses_no_row)
{
    try_all_calls(pack);
}

static bool is_adopted(void)
{
    struct statedb_log_start start = {};
    bool is_set;

    ck_assert(!statedb_open(path, nullptr, 1, 7, &db, error, sizeof(error)));
    ck_assert(!statedb_get_log_start(db, &start));
    is_set = start.installed_index == 2 && start.configuration.size == 1;
    buffer_release(&start.configuration);
    statedb_close(db);
    return is_set;
}

/* _i: the cluster id changes, instead of the member id. */
TEST(G7_new_id_is_stored_or_its_failure_is_reported, .runs = 2)
{
    statedb_close(db);
    for (long n = 1, code = 1; code != 0; n++) {
        uint64_t cluster_id, member_id;
        enum statedb_status st;

        ck_assert_int_eq(files_replace(path, old_file, old_size), 0);
        sql_fault = (struct sql_fault){.n = n};
        st = _i == 1 ? statedb_set_cluster(path, 7, error, sizeof(error))
                     : statedb_adopt(path, 7, 2, (struct slice){bytes, 1},
                                     error, sizeof(error));
        code = sql_fault.code;
        sql_fault = (struct sql_fault){};
        ck_assert(!statedb_read_ids(path, &cluster_id, &member_id));
        ck_assert_msg(((_i == 1 ? cluster_id : member_id) == 7) == !st,
                      "call %ld", n);
        ck_assert(st == STATEDB_OK ? contents().index == 2 : code != 0);
        ck_assert(_i == 1 || st != STATEDB_OK || is_adopted());
    }
    db = nullptr;
}

int main(void)
{
    return suite_run(setup, teardown);
}
