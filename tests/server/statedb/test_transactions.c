/*
 * test_transactions.c - a large write of state.db takes several transactions,
 * so that it needs little space beside the file (F7).
 */
#include <sqlite3.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define WAL_PAGES 32
/* The WAL when it is due for a checkpoint, one transaction, and one value. */
#define WAL_BYTES_MAX (2 * WAL_PAGES * STATEDB_PAGE_BYTES)

static struct state_machine m;
static struct statedb *db;
static char path[300];

static void open_db(void)
{
    char error[300];

    ck_assert_msg(statedb_open(path, FAULTY_VFS, 1, 2, &db, error,
                               sizeof(error)) == STATEDB_OK,
                  "%s", error);
    ck_assert_int_eq(statedb_set_wal_pages(db, WAL_PAGES), STATEDB_OK);
}

static void setup(void)
{
    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    faulty_vfs_install();
    state_machine_init(&m, nullptr, nullptr);
    open_db();
}

static void teardown(void)
{
    statedb_close(db);
    state_machine_release(&m);
}

static void start_again(void)
{
    static const char *const suffixes[] = {"", "-wal", "-shm"};

    teardown();
    for (size_t i = 0; i < ARRAY_LENGTH(suffixes); i++) {
        char name[320];

        snprintf(name, sizeof(name), "%s%s", path, suffixes[i]);
        remove(name);
    }
    setup();
}

static long file_bytes(const char *suffix)
{
    char name[320];
    struct stat st;

    snprintf(name, sizeof(name), "%s%s", path, suffix);
    ck_assert_int_eq(stat(name, &st), 0);
    return (long)st.st_size;
}

static void put_many(int n, int n_keys, size_t key_size, size_t value_size)
{
    static char key[30000], value[100001];

    memset(value, 'v', value_size);
    value[value_size] = '\0';
    for (int i = 0; i < n; i++) {
        snprintf(key, sizeof(key), "k/%0*d", (int)key_size, i % n_keys);
        ck_assert_int_eq(state_machine_put(&m, key, value, 0), ST_OK);
    }
}

static void compact(void)
{
    state_machine_compact(&m, state_machine_revision(&m));
    while (applier_work(m.applier, 1000)) {
    }
}

static void save(void)
{
    struct changeset *c = applier_take_changes(m.applier);

    ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
    applier_persisted(m.applier, c->index);
    changeset_free(c);
}

static void save_with_a_small_wal(void)
{
    save();
    ck_assert_int_le(file_bytes("-wal"), WAL_BYTES_MAX);
}

/* ---- sizes --------------------------------------------------------------- */

static const struct history {
    int n, n_keys;
    size_t key_size, value_size;
} histories[] = {
    {60, 3, 1, 100000},   /* large values */
    {20000, 20000, 8, 0}, /* small keys */
    {8000, 8000, 400, 0}, /* the deletes are as large as the puts */
    {300, 300, 1750, 0},  /* four rows in a page */
    {200, 200, 2100, 0},  /* each row has an overflow page */
    {100, 100, 20000, 0},
};

static void check_wal(const struct history *h)
{
    bool more = true;

    put_many(h->n, h->n_keys, h->key_size, h->value_size);
    save_with_a_small_wal();
    state_machine_delete(&m, "k/", "k0");
    save_with_a_small_wal();
    state_machine_put(&m, "last", "one", 0);
    compact();
    while (!applier_is_compacted(m.applier)) {
        save_with_a_small_wal();
        compact();
    }
    while (more) {
        ck_assert_int_eq(statedb_shrink(db, 1000, true, &more), STATEDB_OK);
        ck_assert_int_le(file_bytes("-wal"), WAL_BYTES_MAX);
    }
    ck_assert_int_le(file_bytes(""), 20 * STATEDB_PAGE_BYTES);
}

TEST(F7_no_write_needs_a_large_wal)
{
    for (size_t i = 0; i < ARRAY_LENGTH(histories); i++) {
        check_wal(&histories[i]);
        start_again();
    }
}

static void check_delete(const struct history *h)
{
    uint64_t reserved, before;

    put_many(h->n, h->n_keys, h->key_size, h->value_size);
    save();
    reserved = applier_delete_bytes(m.applier);
    before = statedb_bytes(db);
    state_machine_delete(&m, "k/", "k0");
    save();
    ck_assert_uint_le(statedb_bytes(db) - before,
                      reserved + STATEDB_PAGE_BYTES);
    ck_assert_uint_eq(applier_delete_bytes(m.applier), 0);
}

TEST(F7_delete_of_all_keys_fits_into_the_reserved_space)
{
    for (size_t i = 0; i < ARRAY_LENGTH(histories); i++) {
        check_delete(&histories[i]);
        start_again();
    }
}

/* The WAL is large enough for all of it, so its size shows what was written. */
TEST(compaction_does_not_write_the_pages_of_large_values_again)
{
    static const size_t sizes[] = {10000, 16384, 18000, 65536};

    for (size_t i = 0; i < ARRAY_LENGTH(sizes); i++) {
        long before;

        ck_assert_int_eq(statedb_set_wal_pages(db, 10000), STATEDB_OK);
        put_many(100, 1, 1, sizes[i]);
        save();
        before = file_bytes("-wal");
        compact();
        save();
        ck_assert(applier_is_compacted(m.applier));
        ck_assert_int_le(file_bytes("-wal") - before, 100 * (long)sizes[i] / 3);
        start_again();
    }
}

TEST(F7_wal_that_grew_for_a_reader_is_truncated_after_it)
{
    sqlite3 *reader;
    bool more;

    ck_assert_int_eq(sqlite3_open(path, &reader), SQLITE_OK);
    ck_assert_int_eq(sqlite3_exec(reader, "BEGIN; SELECT * FROM state", nullptr,
                                  nullptr, nullptr),
                     SQLITE_OK);
    put_many(60, 3, 1, 100000);
    save();
    ck_assert_int_gt(file_bytes("-wal"), 6000000);
    sqlite3_close(reader);
    ck_assert_int_eq(statedb_shrink(db, 1, false, &more), STATEDB_OK);
    ck_assert_int_le(file_bytes("-wal"), WAL_BYTES_MAX);
}

/* ---- failures ------------------------------------------------------------ */

/* Restart. The file must be the state at one of these two points. */
static void restart(const struct changeset *a, const struct changeset *b)
{
    statedb_close(db);
    fault = (struct fault){.after = -1};
    open_db();
    state_machine_release(&m);
    state_machine_init(&m, nullptr, nullptr);
    ck_assert_msg(statedb_load(db, m.applier) == STATEDB_OK, "%s",
                  statedb_error(db));
    a = applier_index(m.applier) == a->index ? a : b;
    ck_assert_uint_eq(applier_index(m.applier), a->index);
    ck_assert_int_eq(state_machine_revision(&m), a->revision);
    ck_assert_uint_eq(kv_count(state_machine_kv(&m)), a->compacted < 0 ? 5 : 3);
}

/*
 * A write with puts, a delete and removals, each phase in several transactions.
 * The n-th write to the disk fails. Returns false if there is no n-th write.
 */
static bool fail_large_write(long n, bool is_crash)
{
    struct changeset before = {.compacted = -1}, *c;
    enum statedb_status st;
    bool has_failed;

    put_many(20, 5, 1, 50000);
    save();
    before.index = applier_index(m.applier);
    before.revision = state_machine_revision(&m);
    state_machine_delete(&m, "k/", "k0");
    put_many(20, 3, 1, 50000);
    compact();
    c = applier_take_changes(m.applier);
    fault = (struct fault){.kinds = FAULT_WRITE,
                           .after = n,
                           .always = is_crash,
                           .code = is_crash ? SQLITE_IOERR_WRITE : SQLITE_FULL};
    st = statedb_write(db, &c, 1);
    has_failed = fault.failed > 0;
    if (is_crash) {
        restart(&before, c);
        st = applier_index(m.applier) == c->index ? STATEDB_OK : STATEDB_IO;
    }
    if (st != STATEDB_OK) { /* after a crash, the log has these changes */
        ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
    }
    restart(c, c);
    changeset_free(c);
    return has_failed;
}

static void fail_everywhere(bool is_crash)
{
    long n = 0;

    for (; fail_large_write(n, is_crash); n += 13) {
        start_again();
    }
    ck_assert_int_gt(n, 200);
}

TEST(G5_large_write_is_whole_or_absent_after_a_crash)
{
    fail_everywhere(true);
}

TEST(F7_large_write_that_finds_no_space_can_be_retried)
{
    fail_everywhere(false);
}

int main(void)
{
    return suite_run(setup, teardown);
}
