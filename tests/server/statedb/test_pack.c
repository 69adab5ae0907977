/*
 * test_pack.c - the space of compacted rows can be used again, wherever they
 * were in state.db. The tests use a real file, and compare it with a model.
 */
#include <inttypes.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define QUOTA_BYTES ((uint64_t)4 << 20)
#define KEYS_MAX 100000
#define VALUE_BYTES_MAX 200000

static struct state_machine m;
static struct statedb *db;
static char path[300];
static unsigned seed = 1;

/* The model. A value follows from its size and its revision. */
static struct {
    size_t size; /* 0: the key does not exist */
    int64_t revision;
} keys[KEYS_MAX];
static size_t n_keys;
static uint64_t live_bytes;
static size_t value_bytes; /* the size of new values; 0: random */
static bool has_revmeta;   /* each put has its own revision metadata */

static void open_store(const char *name)
{
    char error[300];

    snprintf(path, sizeof(path), "%s/%s", suite_directory(), name);
    ck_assert_msg(statedb_open(path, FAULTY_VFS, 1, 2, &db, error,
                               sizeof(error)) == STATEDB_OK,
                  "%s", error);
    state_machine_init(&m, state_machine_fetch_statedb, db);
    ck_assert_msg(statedb_load(db, m.applier) == STATEDB_OK, "%s",
                  statedb_error(db));
}

static void close_store(void)
{
    statedb_close(db);
    state_machine_release(&m);
}

static void setup(void)
{
    faulty_vfs_install();
    open_store("state.db");
}

static size_t below(size_t n)
{
    return (size_t)rand_r(&seed) % n;
}

static size_t draw_size(void)
{
    static const size_t bounds[] = {50, 500, 500, 500, 2000, 2000, 4000, 20000};

    if (value_bytes > 0) {
        return value_bytes;
    }
    return 1 + below(below(1000) == 0 ? VALUE_BYTES_MAX
                                      : bounds[below(ARRAY_LENGTH(bounds))]);
}

static const char *name_of(size_t key)
{
    static char name[32];

    snprintf(name, sizeof(name), "key/%06zu", key);
    return name;
}

static ProtobufCBinaryData value_of(size_t key)
{
    static uint64_t words[VALUE_BYTES_MAX / 8 + 1];

    for (size_t i = 0; i <= keys[key].size / 8; i++) {
        words[i] = (uint64_t)keys[key].revision + (i << 32);
    }
    return (ProtobufCBinaryData){keys[key].size, (uint8_t *)words};
}

static void save(void)
{
    struct changeset *c = applier_take_changes(m.applier);

    if (c != nullptr) {
        ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
        applier_persisted(m.applier, c->index);
        changeset_free(c);
    }
}

/* Change a key in the store and in the model. Size 0 deletes it. */
static void set(size_t key, size_t size)
{
    Pawl__Command__V1__Command *put =
        PUT_COMMAND(.key = text_bytes(name_of(key)));

    ASSERT(key < KEYS_MAX);
    live_bytes = live_bytes + size - keys[key].size;
    keys[key].size = size;
    keys[key].revision = state_machine_revision(&m) + 1;
    put->put->value = value_of(key);
    put->time = has_revmeta ? (uint32_t)keys[key].revision : 0;
    if (size > 0) {
        state_machine_command(&m, put);
    } else {
        state_machine_delete(&m, name_of(key), nullptr);
    }
}

static void fill(void)
{
    while (statedb_data_bytes(db) < QUOTA_BYTES) {
        uint64_t space = QUOTA_BYTES - statedb_data_bytes(db);

        while (applier_changes_bytes(m.applier) < space / 2) {
            set(n_keys++, draw_size());
        }
        save();
    }
}

static void compact(void)
{
    state_machine_compact(&m, state_machine_revision(&m));
    do {
        (void)applier_work(m.applier, 100000);
        save();
    } while (!applier_is_compacted(m.applier));
}

static void delete_each(size_t nth)
{
    for (size_t key = 0; key < n_keys; key += nth) {
        set(key, 0);
    }
    compact();
}

static void make_sparse(size_t size)
{
    value_bytes = size;
    fill();
    delete_each(2);
}

/* Run all steps, or those up to the first failure. */
static enum statedb_status pack(enum statedb_packing request)
{
    bool more;
    enum statedb_status st = statedb_pack(db, request, &more);

    while (st == STATEDB_OK && more) {
        st = statedb_pack(db, STATEDB_CONTINUE, &more);
    }
    return st;
}

static bool file_has(size_t key)
{
    Mvccpb__KeyValue kv;

    return state_machine_get(&m, name_of(key)).mod_revision ==
               keys[key].revision &&
           statedb_fetch(db, STATEDB_FOR_READS, keys[key].revision, 0, &m.arena,
                         &kv) &&
           kv.value.len == keys[key].size &&
           memcmp(kv.value.data, value_of(key).data, kv.value.len) == 0;
}

static void restart_and_compare(void)
{
    size_t n_live = 0;

    close_store();
    open_store("state.db");
    for (size_t key = 0; key < n_keys; key++) {
        n_live += keys[key].size > 0;
        if (keys[key].size > 0 && !file_has(key)) {
            ck_abort_msg("%s differs from the model", name_of(key));
        }
    }
    ck_assert_uint_eq(kv_count(state_machine_kv(&m)), n_live);
}

/* The fresh file replaces the store, so this is the end of a test. */
static void assert_defragments_to_a_fresh_size(void)
{
    uint64_t bytes;

    ck_assert_int_eq(pack(STATEDB_DEFRAGMENT), STATEDB_OK);
    restart_and_compare();
    bytes = statedb_bytes(db);
    close_store();
    open_store("fresh.db");
    for (size_t key = 0; key < n_keys; key++) {
        set(key, keys[key].size);
    }
    save();
    ck_assert_uint_le(bytes, statedb_bytes(db) / 100 * 115);
}

/* ---- space --------------------------------------------------------------- */

/* Delete or overwrite between 20 and 80 % of the keys. */
static void age(void)
{
    size_t percent = 20 + below(61);

    for (size_t key = 0; key < n_keys; key++) {
        if (keys[key].size > 0 && below(100) < percent) {
            set(key, below(4) == 0 ? draw_size() : 0);
        }
    }
    compact();
}

TEST(F7_store_that_reaches_its_quota_twenty_times_keeps_its_space,
     .tags = "slow")
{
    uint64_t first_space = 0;

    for (int round = 0; round <= 20; round++) {
        uint64_t space;

        fill();
        /* The last value may have exceeded the quota. */
        space = live_bytes - (statedb_data_bytes(db) - QUOTA_BYTES);
        first_space = round == 0 ? space : first_space;
        ck_assert_msg(space >= first_space / 100 * 95,
                      "round %d: %" PRIu64 " bytes fit, but %" PRIu64
                      " at first",
                      round, space, first_space);
        age();
        ck_assert_int_eq(pack(STATEDB_PACK), STATEDB_OK);
        restart_and_compare();
    }
    assert_defragments_to_a_fresh_size();
}

/* Each nth value is deleted. Then percent_min of its bytes must fit again. */
static const struct {
    size_t value_bytes, nth;
    bool has_revmeta;
    uint64_t percent_min;
} patterns[] = {
    {2000, 2, false, 67},
    {2000, 15, false, 67},
    {256, 2, false, 67},
    {256, 15, false, 67},
    {40, 3, true, 67},
    {512, 5, false, 67},
    /* Only 62 % fit, because new rows fill a page better than packed ones. */
    {512, 10, false, 60},
    {513, 10, false, 67},
    {6000, 3, false, 67},
    {12000, 2, false, 67},
    {140000, 2, false, 67},
};

TEST(F7_most_of_the_deleted_bytes_fit_again, .runs = ARRAY_LENGTH(patterns))
{
    uint64_t full, left;

    value_bytes = patterns[_i].value_bytes;
    has_revmeta = patterns[_i].has_revmeta;
    fill();
    full = live_bytes;
    delete_each(patterns[_i].nth);
    left = live_bytes;
    ck_assert_int_eq(pack(STATEDB_PACK), STATEDB_OK);
    fill();
    ck_assert_uint_ge((live_bytes - left) * 100 / (full - left),
                      patterns[_i].percent_min);
    delete_each(2);
    assert_defragments_to_a_fresh_size();
}

/* ---- costs --------------------------------------------------------------- */

TEST(dense_pages_are_not_written, .runs = 3)
{
    static const size_t sizes[] = {512, 2000, 12000};
    bool more;

    value_bytes = sizes[_i];
    fill();
    fault = (struct fault){.kinds = FAULT_WRITE, .code = SQLITE_IOERR_WRITE};
    ck_assert_int_eq(pack(STATEDB_PACK), STATEDB_OK);
    fault = (struct fault){.after = -1};
    /* Only a compaction makes another pass worthwhile. */
    ck_assert_int_eq(statedb_pack(db, STATEDB_PACK, &more), STATEDB_OK);
    ck_assert(!more);
    delete_each(2);
    ck_assert_int_eq(statedb_pack(db, STATEDB_CONTINUE, &more), STATEDB_OK);
    ck_assert(!more);
    ck_assert_int_eq(statedb_pack(db, STATEDB_PACK, &more), STATEDB_OK);
    ck_assert(more);
}

TEST(packing_does_not_restart_a_copy)
{
    char *to = mem_printf("%s/copy.db", suite_directory());
    struct statedb_copy *copy;
    char error[300];
    bool done;

    value_bytes = 2000;
    fill();
    copy = statedb_copy_begin(db, to, error, sizeof(error));
    ck_assert(statedb_copy_step(copy, 480, &done, error, sizeof(error)));
    ck_assert_int_eq(pack(STATEDB_PACK), STATEDB_OK);
    fault = (struct fault){
        .kinds = FAULT_READ, .after = 100, .code = SQLITE_IOERR_READ};
    ck_assert(statedb_copy_step(copy, 1, &done, error, sizeof(error)));
    fault = (struct fault){.after = -1};
    statedb_copy_end(copy);
    free(to);
}

/* ---- failures ------------------------------------------------------------ */

/* Run SQL as another program would. The caller closes the connection. */
static sqlite3 *run_outside(const char *sql)
{
    sqlite3 *other;

    ck_assert_int_eq(sqlite3_open(path, &other), SQLITE_OK);
    ck_assert_int_eq(sqlite3_exec(other, sql, nullptr, nullptr, nullptr),
                     SQLITE_OK);
    return other;
}

TEST(F7_packing_waits_while_a_reader_prevents_checkpoints)
{
    sqlite3 *reader;

    ck_assert_int_eq(statedb_set_wal_pages(db, 128), STATEDB_OK);
    make_sparse(2000);
    reader = run_outside("BEGIN; SELECT * FROM state");
    ck_assert_int_eq(pack(STATEDB_PACK), STATEDB_LOCKED);
    sqlite3_close(reader);
    assert_defragments_to_a_fresh_size();
}

TEST(F7_step_that_finds_no_space_can_be_retried)
{
    enum statedb_status st = STATEDB_FULL;

    /* With so small a cache, writes also fail in the middle of a step. */
    ck_assert_int_eq(statedb_set_wal_pages(db, 32), STATEDB_OK);
    make_sparse(0);
    for (long n = 0; st == STATEDB_FULL; n += 3) {
        fault = (struct fault){
            .kinds = FAULT_WRITE, .after = n, .code = SQLITE_FULL};
        st = pack(STATEDB_PACK);
        fault = (struct fault){.after = -1};
        set(n_keys++, 1);
        save();
    }
    ck_assert_int_eq(st, STATEDB_OK);
    ck_assert_uint_le(statedb_data_bytes(db), live_bytes / 3 * 4);
    restart_and_compare();
}

TEST(F2_packing_gives_a_corrupt_row_no_new_checksum, .runs = 2)
{
    static const char *const corruption[] = {
        "UPDATE revisions SET version = 9 WHERE mod_revision = 3",
        "UPDATE value_parts SET bytes = zeroblob(length(bytes)) WHERE id = 5"};

    make_sparse(2000);
    sqlite3_close(run_outside(corruption[_i]));
    ck_assert_int_eq(pack(STATEDB_PACK), STATEDB_CORRUPT);
    ck_assert(!file_has(1));
}

int main(void)
{
    const char *text = getenv("SEED");

    seed = text != nullptr ? (unsigned)strtoul(text, nullptr, 0) : seed;
    printf("SEED=%u\n", seed);
    fflush(stdout);
    return suite_run(setup, close_store);
}
