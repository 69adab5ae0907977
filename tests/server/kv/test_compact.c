/*
 * test_compact.c - compaction: old revisions are rejected and later ones return
 * the same as before, in whatever steps the removal is done, also across a
 * restart.
 */
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

/* all keeps everything; m is compacted, and has its old values in db. */
static struct state_machine all, m;
static struct statedb *db;

static void open_db(void)
{
    char path[300], error[300];

    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    ck_assert_msg(statedb_open(path, nullptr, 1, 2, &db, error,
                               sizeof(error)) == STATEDB_OK,
                  "%s", error);
}

static void setup(void)
{
    open_db();
    state_machine_init(&all, nullptr, nullptr);
    state_machine_init(&m, state_machine_fetch_statedb, db);
    m.work_max = 3;
}

static void teardown(void)
{
    state_machine_release(&all);
    state_machine_release(&m);
    statedb_close(db);
}

/* Save all applied changes, but perhaps not all removals. */
static void save(void)
{
    struct changeset *c;

    while ((c = applier_take_changes(m.applier)) != nullptr) {
        ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
        applier_persisted(m.applier, changeset_index(c));
        changeset_free(c);
    }
}

static void finish(void)
{
    save();
    while (!applier_is_compacted(m.applier)) {
        (void)applier_work(m.applier, 10);
        save();
    }
}

/* With a sanitizer, this number does not change. */
static size_t heap_bytes(void)
{
    struct mallinfo2 info = mallinfo2();

    return info.uordblks + info.hblkhd;
}

/* Returns how much memory the state machine had before. */
static size_t restart(void)
{
    size_t bytes = heap_bytes();

    state_machine_release(&m);
    bytes -= heap_bytes();
    statedb_close(db);
    open_db();
    state_machine_init(&m, state_machine_fetch_statedb, db);
    m.work_max = 3;
    ck_assert_int_eq(statedb_load(db, m.applier), STATEDB_OK);
    return bytes;
}

static int64_t count_rows(void)
{
    struct statedb_hash h = {.revision = INT64_MAX};

    while (!h.done) {
        ck_assert_int_eq(statedb_hash(db, &h, 100), STATEDB_OK);
    }
    return (int64_t)h.n_rows;
}

/* The encoded response to a read of all keys. */
static struct buffer read_at(struct state_machine *machine, int64_t revision,
                             enum status *st)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    static uint8_t zero[1];
    struct buffer out = {};

    rq.key = rq.range_end = (ProtobufCBinaryData){1, zero};
    rq.revision = revision;
    *st = state_machine_range(machine, &rq, &rs);
    if (*st == ST_OK) {
        size_t size = protobuf_c_message_get_packed_size(&rs.base);

        buffer_reserve(&out, size + 1);
        out.size = protobuf_c_message_pack(&rs.base, out.data);
    }
    return out;
}

/* From its compacted revision on, m returns the same as all; lower ones are
 * rejected. */
static void compare(void)
{
    int64_t compacted = kv_compacted(state_machine_kv(&m));

    ck_assert_int_eq(state_machine_revision(&m), state_machine_revision(&all));
    for (int64_t r = 1; r <= state_machine_revision(&m); r++) {
        enum status st, expected;
        struct buffer b = read_at(&m, r, &st);
        struct buffer a = read_at(&all, r, &expected);

        ck_assert_int_eq(expected, ST_OK);
        ck_assert_int_eq(st, r < compacted ? ST_COMPACTED : ST_OK);
        if (st == ST_OK) {
            ck_assert_uint_eq(a.size, b.size);
            ck_assert(a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
        }
        buffer_release(&a);
        buffer_release(&b);
    }
    arena_reset(&all.arena);
    arena_reset(&m.arena);
}

static void put(const char *key, const char *value)
{
    state_machine_put(&all, key, value, 0);
    state_machine_put(&m, key, value, 0);
}

static void delete(const char *key, const char *range_end)
{
    state_machine_delete(&all, key, range_end);
    state_machine_delete(&m, key, range_end);
}

TEST(CMP1_only_a_revision_after_the_last_one_is_compacted)
{
    for (int i = 0; i < 4; i++) {
        put("a", "x"); /* revisions 2 to 5 */
    }
    ck_assert_int_eq(kv_compacted(state_machine_kv(&m)), -1);
    ck_assert_int_eq(state_machine_compact(&m, 0), ST_OK);
    ck_assert_int_eq(state_machine_compact(&m, 0), ST_COMPACTED);
    ck_assert_int_eq(state_machine_compact(&m, 6), ST_FUTURE_REVISION);
    ck_assert_int_eq(state_machine_compact(&m, 3), ST_OK);
    ck_assert_int_eq(state_machine_compact(&m, 3), ST_COMPACTED);
    ck_assert_int_eq(state_machine_compact(&m, 2), ST_COMPACTED);
    ck_assert_int_eq(state_machine_compact(&m, 5), ST_OK);
    ck_assert_int_eq(kv_compacted(state_machine_kv(&m)), 5);
    ck_assert_int_eq(state_machine_revision(&m), 5); /* REV4 */
}

TEST(CMP2_later_revisions_read_as_before, .runs = 8)
{
    struct rng g;

    rng_init(&g, (uint64_t)_i + 1);
    for (int i = 0; i < 400; i++) {
        char key[8], end[8];
        uint64_t k = rng_below(&g, 12);

        snprintf(key, sizeof(key), "k/%02u", (unsigned)k);
        snprintf(end, sizeof(end), "k/%02u", (unsigned)(k + rng_below(&g, 9)));
        switch (rng_below(&g, 16)) {
        case 0:
            delete(key, end);
            break;
        case 1:
        case 2:
            delete(key, nullptr);
            break;
        case 3:
            /* Both state machines count the compaction as an entry. */
            (void)state_machine_compact(
                &m, (int64_t)rng_below(
                        &g, (uint64_t)state_machine_revision(&m) + 1));
            (void)state_machine_put(&all, nullptr, nullptr, 0);
            break;
        case 4:
            save();
            break;
        case 5:
            (void)applier_work(m.applier, 1 + rng_below(&g, 9));
            break;
        case 6:
            if (rng_below(&g, 8) == 0) {
                save();
                restart();
            }
            break;
        default:
            put(key, end);
            break;
        }
        if (i % 40 == 0) {
            compare();
        }
    }
    finish();
    compare();
    restart();
    compare();
}

TEST(CMP2_all_changes_that_no_revision_needs_are_removed)
{
    put("a", "1");
    put("a", "2");        /* 3: stays, it can be read until 6 */
    put("b", "1");        /* 4 */
    delete("b", nullptr); /* 5 */
    put("a", "3");        /* 6 */
    put("a", "4");        /* 7 */
    save();
    ck_assert_int_eq(count_rows(), 6);
    ck_assert_int_eq(state_machine_compact(&m, 6), ST_OK);
    finish();
    ck_assert_int_eq(count_rows(), 2); /* a at 6 and at 7 */
    ck_assert_int_eq(state_machine_compact(&m, 7), ST_OK);
    finish();
    ck_assert_int_eq(count_rows(), 1);
}

/* A watch that starts at the compacted revision must receive the delete. */
TEST(CMP3_delete_at_the_compacted_revision_is_kept)
{
    put("a", "1");        /* 2 */
    put("b", "1");        /* 3 */
    delete("a", nullptr); /* 4 */
    ck_assert_int_eq(state_machine_compact(&m, 4), ST_OK);
    finish();
    ck_assert_int_eq(count_rows(), 2);
    restart(); /* a delete without its put is not corruption */
    put("b", "2");
    ck_assert_int_eq(state_machine_compact(&m, 5), ST_OK);
    finish();
    ck_assert_int_eq(count_rows(), 1);
    compare();
}

static uint64_t quota_usage(uint64_t bytes)
{
    return kv_quota_usage(applier_kv(m.applier), bytes);
}

TEST(kept_deletes_count_for_a_quota_only_if_a_compaction_can_remove_them)
{
    put("a", "1");        /* 2 */
    put("b", "1");        /* 3 */
    delete("a", nullptr); /* 4 */
    put("a", "2");        /* 5 */
    delete("b", nullptr); /* 6 */
    ck_assert_uint_eq(quota_usage(1000), 1000);
    ck_assert_int_eq(state_machine_compact(&m, 6), ST_OK);
    finish();
    ck_assert_uint_eq(quota_usage(1000), 1000 - 193); /* b alone */
    ck_assert_uint_eq(quota_usage(100), 0);
    restart();
    finish();
    ck_assert_uint_eq(quota_usage(1000), 1000 - 193);
    put("c", "1"); /* 7 */
    ck_assert_uint_eq(quota_usage(1000), 1000);
    ck_assert_int_eq(state_machine_compact(&m, 7), ST_OK);
    finish();
    ck_assert_uint_eq(quota_usage(1000), 1000);
}

/* The space of a row jumps at the sizes at which SQLite adds an overflow page.
 */
static const int key_sizes[] = {4,   400,  780,  950,  975,
                                990, 2000, 4600, 5100, 9200};

TEST(kept_deletes_of_any_size_leave_the_disk_quota_free,
     .runs = ARRAY_LENGTH(key_sizes))
{
    for (int i = 0; i < 300; i++) {
        put(arena_printf(&m.arena, "%0*d", key_sizes[_i], i), "1");
    }
    delete("0", "1");
    ck_assert_int_eq(state_machine_compact(&m, 302), ST_OK);
    finish();
    ck_assert_int_eq(count_rows(), 300);
    ck_assert_uint_le(quota_usage(statedb_data_bytes(db)),
                      2 * STATEDB_PAGE_BYTES);
}

TEST(CMP7_interrupted_removal_continues_after_a_restart)
{
    for (int i = 0; i < 100; i++) {
        put("a", "x");
        put("b", "x");
    }
    ck_assert_int_eq(state_machine_compact(&m, 150), ST_OK);
    (void)applier_work(m.applier, 40);
    save();
    ck_assert_int_gt(count_rows(), 150);
    ck_assert_int_lt(count_rows(), 200);
    restart();
    ck_assert_int_eq(kv_compacted(state_machine_kv(&m)), 150);
    compare();
    finish();
    ck_assert_int_eq(count_rows(), 53);
    compare();
}

/* UPDATES=1000000 in make check-large. */
TEST(compacted_key_costs_no_more_than_a_new_one)
{
    enum { SLACK_BYTES = 64 << 10 }; /* buffers of one step */
    const char *given = getenv("UPDATES");
    int64_t n = given != nullptr ? strtoll(given, nullptr, 10) : 100000;
    size_t once, compacted, loaded;

    state_machine_put(&m, "leader", "n1", 0);
    save();
    once = restart();
    for (int64_t i = 1; i < n; i++) {
        state_machine_put(&m, "leader", "n1", 0);
        arena_reset(&m.arena);
    }
    save();
    ck_assert_int_eq(state_machine_compact(&m, state_machine_revision(&m)),
                     ST_OK);
    while (applier_work(m.applier, 1000) || !applier_is_compacted(m.applier)) {
        save();
    }
    compacted = restart();
    ck_assert_int_eq(count_rows(), 1); /* what a start loads */
    ck_assert_int_eq(state_machine_get(&m, "leader").version, n);
    loaded = restart();
    printf(
        "a key with one revision: %zu bytes of memory; with %lld, compacted: "
        "%zu; after a start, from %lld row: %zu\n",
        once, (long long)n, compacted, (long long)count_rows(), loaded);
    ck_assert_uint_le(compacted, once + SLACK_BYTES);
    ck_assert_uint_le(loaded, once + SLACK_BYTES);
}

static const struct {
    int n_keys, n_puts;
    size_t value_size;
    int64_t lease;
} shapes[] = {
    {20000, 20000, 1, 0},   /* small values */
    {2000, 2000, 2048, 0},  /* large ones, which do not count */
    {20, 40, 300000, 0xa},  /* of locks, with pages of their own */
    {100, 50000, 16, 0},    /* a long history */
    {20000, 20000, 1, 0xa}, /* lock keys, attached to a lease */
};

static void fill(size_t shape)
{
    char *value = mem_alloc(shapes[shape].value_size + 1, 1), key[32];

    memset(value, 'v', shapes[shape].value_size);
    for (int i = 0; i < shapes[shape].n_puts; i++) {
        snprintf(key, sizeof(key), "key/%08d/a", i % shapes[shape].n_keys);
        ck_assert_int_eq(state_machine_put(&m, key, value, shapes[shape].lease),
                         ST_OK);
        arena_reset(&m.arena);
    }
    free(value);
    save();
}

TEST(counted_memory_is_within_a_tenth_of_the_heap_and_is_released,
     .runs = ARRAY_LENGTH(shapes))
{
    size_t empty, counted, held;

    ck_assert_int_eq(state_machine_grant(&m, 0xa, 100), ST_OK);
    empty = applier_memory_bytes(m.applier);
    fill((size_t)_i);
    counted = applier_memory_bytes(m.applier);
    (void)restart();
    ck_assert_uint_eq(applier_memory_bytes(m.applier), counted);
    held = restart(); /* of a state without the buffers of writes */
    printf("%zu bytes are counted, the heap has %zu\n", counted, held);
    if (held > 0) { /* see heap_bytes() */
        ck_assert_double_eq_tol((double)counted / (double)held, 1.0, 0.1);
    }
    m.work_max = SIZE_MAX;
    ck_assert_int_eq(state_machine_delete(&m, "key/", "key0"), ST_OK);
    state_machine_put(&m, "other", nullptr,
                      0); /* the delete is not the newest */
    ck_assert_int_eq(state_machine_compact(&m, state_machine_revision(&m)),
                     ST_OK);
    while (applier_work(m.applier, 10000) || !applier_is_compacted(m.applier)) {
        save();
    }
    ck_assert_uint_lt(applier_memory_bytes(m.applier), empty + 200);
}

int main(void)
{
    return suite_run(setup, teardown);
}
