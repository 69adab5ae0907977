/*
 * test_kv.c - the store. Tests of etcd's rules have the id of the rule: REV
 * revisions, KEY metadata, RNG range, PUT put, DEL delete.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/kv/internal.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

typedef Etcdserverpb__RangeRequest range_request;
typedef Etcdserverpb__RangeResponse range_response;

static struct kv *kv;
static struct arena arena;

/* What state.db would hold: every change, in order. */
static struct {
    struct kv_change *rows;
    size_t n;
    unsigned fetched; /* number of fetches */
    int64_t synced;   /* later rows are not written yet */
} disk;

static bool disk_fetch(int64_t mod_revision, int64_t sub, Mvccpb__KeyValue *out)
{
    for (size_t i = 0; i < disk.n; i++) {
        const struct kv_change *c = &disk.rows[i];

        if (c->mod_revision == mod_revision && c->sub == sub && !c->deleted &&
            c->mod_revision <= disk.synced) {
            disk.fetched++;
            out->value.len = c->value.size;
            out->value.data = arena_copy(&arena, c->value.data, c->value.size);
            out->create_revision = c->create_revision;
            out->version = c->version;
            out->lease = c->lease;
            return true;
        }
    }
    return false;
}

static void setup(void)
{
    kv = kv_new();
    arena_init(&arena);
}

static void teardown(void)
{
    for (size_t i = 0; i < disk.n; i++) {
        free((void *)(uintptr_t)disk.rows[i].key.data);
        free((void *)(uintptr_t)disk.rows[i].value.data);
    }
    free(disk.rows);
    memset(&disk, 0, sizeof(disk));
    kv_free(kv);
    arena_release(&arena);
}

static struct slice keep(struct slice s)
{
    uint8_t *copy = mem_alloc(s.size, 1);

    memcpy(copy, s.size > 0 ? s.data : (const uint8_t *)"", s.size);
    return (struct slice){copy, s.size};
}

static int64_t end(void)
{
    int64_t revision = kv_end(kv);
    size_t n;
    const struct kv_change *changes = kv_changes(kv, &n);

    for (size_t i = 0; i < n; i++) {
        disk.rows = mem_realloc(disk.rows, disk.n + 1, sizeof(*disk.rows));
        disk.rows[disk.n] = changes[i];
        disk.rows[disk.n].key = keep(changes[i].key);
        disk.rows[disk.n].value = keep(changes[i].value);
        disk.n++;
    }
    return revision;
}

static void sync_to(int64_t revision)
{
    disk.synced = revision > disk.synced ? revision : disk.synced;
    kv_persisted(kv, revision);
    ck_assert(!kv_release(kv, SIZE_MAX));
}

/* One byte 0x00, which strlen() cannot see. */
static ProtobufCBinaryData zero_byte(void)
{
    static uint8_t zero[1];

    return (ProtobufCBinaryData){1, zero};
}

static Etcdserverpb__PutRequest put_request(const char *key, const char *value)
{
    return PUT_REQUEST(.key = text_bytes(key), .value = text_bytes(value));
}

static Etcdserverpb__PutResponse put_response;

static enum status put_rq(const Etcdserverpb__PutRequest *rq)
{
    enum status st;

    etcdserverpb__put_response__init(&put_response);
    kv_begin(kv);
    st = kv_put(kv, rq, &arena, &put_response);
    end();
    return st;
}

/* Returns the revision. */
static int64_t put(const char *key, const char *value)
{
    Etcdserverpb__PutRequest rq = put_request(key, value);

    ck_assert_int_eq(put_rq(&rq), ST_OK);
    return kv_revision(kv);
}

static int64_t put_lease(const char *key, const char *value, int64_t lease)
{
    Etcdserverpb__PutRequest rq = put_request(key, value);

    rq.lease = lease;
    ck_assert_int_eq(put_rq(&rq), ST_OK);
    return kv_revision(kv);
}

static Etcdserverpb__DeleteRangeResponse deleted;

static enum status delete_rq(const char *key, const char *range_end)
{
    Etcdserverpb__DeleteRangeRequest rq =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    enum status st;

    rq.key = text_bytes(key);
    rq.range_end = text_bytes(range_end);
    rq.prev_kv = true;
    etcdserverpb__delete_range_response__init(&deleted);
    kv_begin(kv);
    st = kv_delete_range(kv, &rq, &arena, &deleted);
    end();
    return st;
}

/* Returns the number of deleted keys. */
static int64_t erase(const char *key, const char *range_end)
{
    ck_assert_int_eq(delete_rq(key, range_end), ST_OK);
    return deleted.deleted;
}

static range_request request(const char *key, const char *range_end)
{
    return RANGE_REQUEST(.key = text_bytes(key),
                         .range_end = text_bytes(range_end));
}

static bool fetch(void *context, int64_t mod_revision, int64_t sub,
                  struct arena *a, Mvccpb__KeyValue *pair)
{
    (void)context;
    (void)a;
    return disk_fetch(mod_revision, sub, pair);
}

static enum status range_any(const range_request *rq, range_response *rs)
{
    return kv_range(kv, rq, &arena, rs, &(size_t){}, KV_INLINE_WORK_MAX)
               ? ST_OK
               : scan_all(kv, rq, fetch, nullptr, &arena, rs);
}

static range_response range(const range_request *rq)
{
    range_response rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;

    ck_assert_int_eq(range_any(rq, &rs), ST_OK);
    return rs;
}

static enum status range_status(const range_request *rq)
{
    range_response rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;

    return range_any(rq, &rs);
}

/* The keys of a response, as "a b c". */
static const char *keys_of(const range_response *rs)
{
    struct buffer b = {};
    const char *text;

    for (size_t i = 0; i < rs->n_kvs; i++) {
        buffer_append(&b, " ", i > 0);
        buffer_append(&b, rs->kvs[i]->key.data, rs->kvs[i]->key.len);
    }
    buffer_append(&b, "", 1);
    text = arena_copy(&arena, b.data, b.size);
    buffer_release(&b);
    return text;
}

static const char *keys_in(const char *key, const char *range_end)
{
    range_request rq = request(key, range_end);
    range_response rs = range(&rq);

    ck_assert_int_eq(rs.count, (int64_t)rs.n_kvs);
    return keys_of(&rs);
}

static const char *value_of(const Mvccpb__KeyValue *pair)
{
    return arena_printf(&arena, "%.*s", (int)pair->value.len,
                        pair->value.len > 0 ? (char *)pair->value.data : "");
}

static Mvccpb__KeyValue *get_at(const char *key, int64_t revision)
{
    range_request rq = request(key, "");
    range_response rs;

    rq.revision = revision;
    rs = range(&rq);
    return rs.n_kvs > 0 ? rs.kvs[0] : nullptr;
}

static void put_letters(void)
{
    /* create_revision and value run against the order of the keys. */
    put("d", "1");
    put("c", "2");
    put("b", "3");
    put("a", "4");
    put("d", "9"); /* version 2, the newest change */
}

/* ---- REV ----------------------------------------------------------------- */

TEST(REV1_a_fresh_store_is_at_revision_1)
{
    ck_assert_int_eq(kv_revision(kv), 1);
    ck_assert_int_eq(put("a", "1"), 2);
}

TEST(REV2_changes_of_one_revision_are_numbered_in_order)
{
    Etcdserverpb__PutRequest a = put_request("a", "1"),
                             b = put_request("b", "2");
    const struct kv_change *changes;
    size_t n;

    kv_begin(kv);
    ck_assert_int_eq(kv_put(kv, &b, &arena, &put_response), ST_OK);
    ck_assert_int_eq(kv_put(kv, &a, &arena, &put_response), ST_OK);
    ck_assert_int_eq(kv_put(kv, &a, &arena, &put_response), ST_OK);
    ck_assert_int_eq(end(), 2);
    changes = kv_changes(kv, &n);
    ck_assert_uint_eq(n, 3);
    for (size_t i = 0; i < n; i++) {
        ck_assert_int_eq(changes[i].mod_revision, 2);
        ck_assert_int_eq(changes[i].sub, (int64_t)i);
        ck_assert_int_eq(changes[i].key.data[0], i == 0 ? 'b' : 'a');
    }
    ck_assert_int_eq(changes[2].version, 2);
    ck_assert_int_eq(changes[2].create_revision, 2);
}

TEST(REV3_an_equal_put_is_a_change)
{
    put("a", "1");
    ck_assert_int_eq(put("a", "1"), 3);
    ck_assert_int_eq(get_at("a", 0)->version, 2);
}

TEST(REV4_write_without_a_change_has_no_revision)
{
    size_t n;

    put("a", "1");
    ck_assert_int_eq(erase("b", ""), 0);
    ck_assert_int_eq(erase("b", "z"), 0);
    ck_assert_int_eq(kv_revision(kv), 2);
    (void)kv_changes(kv, &n);
    ck_assert_uint_eq(n, 0);
}

TEST(REV7_a_rejected_put_changes_nothing)
{
    Etcdserverpb__PutRequest rq = put_request("a", "");

    rq.ignore_value = true;
    ck_assert_int_eq(put_rq(&rq), ST_KEY_NOT_FOUND);
    ck_assert_int_eq(kv_revision(kv), 1);
    ck_assert_uint_eq(kv_count(kv), 0);
    ck_assert_ptr_null(get_at("a", 0));
}

/* ---- KEY ----------------------------------------------------------------- */

TEST(KEY1_put_sets_create_revision_mod_revision_and_version)
{
    Mvccpb__KeyValue *pair;

    put("x", "");
    put("a", "1");
    put("a", "2");
    put("a", "3");
    pair = get_at("a", 0);
    ck_assert_int_eq(pair->create_revision, 3);
    ck_assert_int_eq(pair->mod_revision, 5);
    ck_assert_int_eq(pair->version, 3);
    ck_assert_str_eq(value_of(pair), "3");
}

TEST(KEY2_deleted_key_restarts_at_version_1)
{
    Mvccpb__KeyValue *pair;

    put("a", "1");
    put("a", "2");
    erase("a", "");
    ck_assert_ptr_null(get_at("a", 0));
    put("a", "3");
    pair = get_at("a", 0);
    ck_assert_int_eq(pair->version, 1);
    ck_assert_int_eq(pair->create_revision, 5);
}

TEST(KEY4_a_delete_carries_the_key_alone)
{
    const struct kv_change *c;
    size_t n;

    put_lease("a", "1", 7);
    erase("a", "");
    c = kv_changes(kv, &n);
    ck_assert_uint_eq(n, 1);
    ck_assert(c->deleted);
    ck_assert_int_eq(c->mod_revision, 3);
    ck_assert_int_eq(c->create_revision + c->version + c->lease, 0);
    ck_assert_uint_eq(c->value.size, 0);
    ck_assert_uint_eq(c->key.size, 1);
    ck_assert_int_eq(c->previous_lease, 7);
}

TEST(KEY5_keys_are_unsigned_bytes)
{
    put("a\xff", "");
    put("a\x7f", "");
    put("a", "");
    put("a\x01", "");
    ck_assert_str_eq(keys_in("a", "b"), "a a\x01 a\x7f a\xff");
}

/* ---- RNG ----------------------------------------------------------------- */

TEST(RNG1_range_is_a_half_open_interval_or_one_key)
{
    put_letters();
    ck_assert_str_eq(keys_in("b", ""), "b");
    ck_assert_str_eq(keys_in("b", "d"), "b c");
    ck_assert_str_eq(keys_in("bb", "e"), "c d");
    ck_assert_str_eq(keys_in("bb", ""), "");
}

TEST(RNG2_range_end_of_one_zero_byte_is_open)
{
    range_request rq = request("c", "");
    range_response rs;

    put_letters();
    rq.range_end = zero_byte();
    rs = range(&rq);
    ck_assert_str_eq(keys_of(&rs), "c d");
    rq.key = zero_byte();
    rs = range(&rq);
    ck_assert_str_eq(keys_of(&rs), "a b c d");
    ck_assert_int_eq(rs.count, 4);
}

TEST(RNG3_a_prefix_is_an_interval)
{
    put("p/1", "");
    put("p/2", "");
    put("p0", "");
    put("p", "");
    ck_assert_str_eq(keys_in("p/", "p0"), "p/1 p/2");
}

TEST(RNG4_range_with_its_end_before_its_start_is_empty)
{
    put_letters();
    ck_assert_str_eq(keys_in("c", "b"), "");
    ck_assert_str_eq(keys_in("c", "c"), "");
    ck_assert_int_eq(erase("c", "b"), 0);
}

TEST(RNG5_an_empty_key_is_rejected)
{
    range_request rq = request("", "z");

    ck_assert_int_eq(range_status(&rq), ST_EMPTY_KEY);
    rq.range_end = zero_byte();
    ck_assert_int_eq(range_status(&rq), ST_EMPTY_KEY);
}

TEST(RNG6_future_revision_is_rejected)
{
    range_request rq = request("a", "");

    put("a", "1");
    rq.revision = 3;
    ck_assert_int_eq(range_status(&rq), ST_FUTURE_REVISION);
    rq.revision = 2;
    ck_assert_int_eq(range_status(&rq), ST_OK);
    rq.revision = -5;
    ck_assert_int_eq((int)range(&rq).n_kvs, 1);
}

/* Read every revision of a busy store, both from memory and from state.db. */
static void check_history(void)
{
    ck_assert_ptr_null(get_at("a", 1));
    ck_assert_str_eq(value_of(get_at("a", 2)), "one");
    ck_assert_str_eq(value_of(get_at("a", 3)), "two");
    ck_assert_int_eq(get_at("a", 3)->version, 2);
    ck_assert_int_eq(get_at("a", 3)->create_revision, 2);
    ck_assert_int_eq(get_at("a", 3)->mod_revision, 3);
    ck_assert_int_eq(get_at("a", 3)->lease, 9);
    ck_assert_str_eq(value_of(get_at("a", 4)), "two");
    ck_assert_ptr_null(get_at("a", 5));
    ck_assert_ptr_null(get_at("a", 6));
    ck_assert_str_eq(value_of(get_at("a", 7)), "three");
    ck_assert_int_eq(get_at("a", 7)->version, 1);
    ck_assert_ptr_null(get_at("b", 3));
    ck_assert_str_eq(value_of(get_at("b", 5)), "x");
    ck_assert_str_eq(value_of(get_at("b", 6)), "");
}

TEST(RNG6_old_revisions_are_read_from_memory_and_from_state_db)
{
    put("a", "one");
    put_lease("a", "two", 9);
    put("b", "x");
    erase("a", "");
    put("b", "");
    put("a", "three");
    put("a", "four");
    check_history();
    ck_assert_uint_eq(disk.fetched, 0);
    for (int64_t revision = 2; revision <= kv_revision(kv); revision++) {
        sync_to(revision);
        check_history();
    }
    ck_assert_uint_gt(disk.fetched, 0);
}

TEST(RNG6_read_never_sees_part_of_a_revision)
{
    Etcdserverpb__PutRequest one = put_request("a", "1"),
                             two = put_request("a", "2");

    kv_begin(kv);
    ck_assert_int_eq(kv_put(kv, &one, &arena, &put_response), ST_OK);
    ck_assert_int_eq(kv_put(kv, &two, &arena, &put_response), ST_OK);
    ck_assert_int_eq(end(), 2);
    put("a", "3");
    ck_assert_str_eq(value_of(get_at("a", 2)), "2");
    ck_assert_int_eq(get_at("a", 2)->version, 2);
    sync_to(2);
    ck_assert_str_eq(value_of(get_at("a", 2)), "2");
    sync_to(3);
    ck_assert_str_eq(value_of(get_at("a", 2)), "2");
}

TEST(RNG6_response_is_valid_after_the_next_write)
{
    Mvccpb__KeyValue *old;

    put("a", "1");
    put("a", "2");
    put("a", "3");
    old = get_at("a", 2);
    sync_to(4);
    put("a", "4");
    ck_assert_str_eq(value_of(old), "1");
}

TEST(RNG7_count_ignores_limit_and_filters)
{
    range_request rq = request("a", "z");
    range_response rs;

    put_letters();
    rq.limit = 2;
    rq.min_mod_revision = 4;
    rq.max_create_revision = 4;
    rs = range(&rq);
    ck_assert_int_eq(rs.count, 4);
    ck_assert_str_eq(keys_of(&rs), "b d");
    rq = request("b", "");
    rq.min_mod_revision = 100;
    rs = range(&rq);
    ck_assert_int_eq(rs.count, 1);
    ck_assert_uint_eq(rs.n_kvs, 0);
}

TEST(RNG7_count_at_an_old_revision_is_correct)
{
    range_request rq = request("a", "z");
    range_response rs;

    put_letters();
    erase("b", "d");
    rq.revision = 4; /* d, c, b */
    rs = range(&rq);
    ck_assert_int_eq(rs.count, 3);
    ck_assert_str_eq(keys_of(&rs), "b c d");
    rq.limit = 1;
    rs = range(&rq);
    ck_assert_int_eq(rs.count, 3);
    ck_assert_str_eq(keys_of(&rs), "b");
    ck_assert(rs.more);
    rq.count_only = true;
    rs = range(&rq);
    ck_assert_int_eq(rs.count, 3);
    ck_assert_uint_eq(rs.n_kvs, 0);
    ck_assert(!rs.more);
    rq.revision = 0;
    ck_assert_int_eq(range(&rq).count, 2);
}

TEST(RNG8_count_only_has_no_kvs_and_no_more)
{
    range_request rq = request("a", "z");
    range_response rs;

    put_letters();
    rq.count_only = true;
    rq.limit = 1;
    rs = range(&rq);
    ck_assert_int_eq(rs.count, 4);
    ck_assert_uint_eq(rs.n_kvs, 0);
    ck_assert(!rs.more);
    rq.range_end = text_bytes("");
    rs = range(&rq);
    ck_assert_int_eq(rs.count, 1);
    ck_assert_uint_eq(rs.n_kvs, 0);
}

TEST(RNG9_more_is_set_if_the_limit_left_pairs_out)
{
    static const struct {
        int64_t limit;
        const char *keys;
        bool more;
    } rows[] = {
        {0, "a b c d", false}, {-1, "a b c d", false},
        {3, "a b c", true},    {4, "a b c d", false},
        {5, "a b c d", false}, {INT64_MAX, "a b c d", false},
        {1, "a", true},
    };

    put_letters();
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        range_request rq = request("a", "z");
        range_response rs;

        rq.limit = rows[i].limit;
        rs = range(&rq);
        ck_assert_str_eq(keys_of(&rs), rows[i].keys);
        ck_assert_int_eq(rs.more, rows[i].more);
        ck_assert_int_eq(rs.count, 4);
    }
}

TEST(RNG9_more_counts_after_filtering)
{
    range_request rq = request("a", "z");
    range_response rs;

    put_letters();
    rq.min_mod_revision = 5; /* a and d */
    rq.limit = 2;
    rs = range(&rq);
    ck_assert_str_eq(keys_of(&rs), "a d");
    ck_assert(!rs.more);
    rq.limit = 1;
    rs = range(&rq);
    ck_assert_str_eq(keys_of(&rs), "a");
    ck_assert(rs.more);
}

TEST(RNG10_filters_are_inclusive)
{
    static const struct {
        int64_t min_mod, max_mod, min_create, max_create;
        const char *keys;
    } rows[] = {
        /* mod: a 5, b 4, c 3, d 6; create: a 5, b 4, c 3, d 2 */
        {4, 0, 0, 0, "a b d"},    {0, 4, 0, 0, "b c"}, {4, 5, 0, 0, "a b"},
        {0, 0, 3, 0, "a b c"},    {0, 0, 0, 3, "c d"}, {0, 0, 3, 3, "c"},
        {6, 6, 2, 2, "d"},        {7, 0, 0, 0, ""},    {0, -1, 0, 0, ""},
        {-1, 0, 0, 0, "a b c d"},
    };

    put_letters();
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        range_request rq = request("a", "z");
        range_response rs;

        rq.min_mod_revision = rows[i].min_mod;
        rq.max_mod_revision = rows[i].max_mod;
        rq.min_create_revision = rows[i].min_create;
        rq.max_create_revision = rows[i].max_create;
        rs = range(&rq);
        ck_assert_str_eq(keys_of(&rs), rows[i].keys);
    }
}

#define SORT(target) ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__##target
#define ORDER(order) ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__##order

static const char *sorted(Etcdserverpb__RangeRequest__SortTarget target,
                          Etcdserverpb__RangeRequest__SortOrder order,
                          int64_t limit)
{
    range_request rq = request("a", "z");
    range_response rs;

    rq.sort_target = target;
    rq.sort_order = order;
    rq.limit = limit;
    rs = range(&rq);
    ck_assert_int_eq(rs.more, limit > 0 && limit < 4);
    return keys_of(&rs);
}

TEST(RNG10_sorting_comes_before_the_limit)
{
    put_letters();
    ck_assert_str_eq(sorted(SORT(CREATE), ORDER(ASCEND), 2), "d c");
    ck_assert_str_eq(sorted(SORT(KEY), ORDER(DESCEND), 3), "d c b");
    ck_assert_str_eq(sorted(SORT(MOD), ORDER(DESCEND), 1), "d");
    ck_assert_str_eq(sorted(SORT(KEY), ORDER(ASCEND), 2), "a b");
}

TEST(RNG11_sort_target_without_an_order_sorts_after_the_limit)
{
    put_letters();
    ck_assert_str_eq(sorted(SORT(KEY), ORDER(NONE), 0), "a b c d");
    ck_assert_str_eq(sorted(SORT(CREATE), ORDER(NONE), 0), "d c b a");
    /* The first three in key order, then by create, then cut to two. */
    ck_assert_str_eq(sorted(SORT(CREATE), ORDER(NONE), 2), "c b");
}

TEST(RNG12_range_is_sorted_by_each_sort_target)
{
    put_letters();
    ck_assert_str_eq(sorted(SORT(VALUE), ORDER(ASCEND), 0), "c b a d");
    ck_assert_str_eq(sorted(SORT(VALUE), ORDER(DESCEND), 0), "d a b c");
    ck_assert_str_eq(sorted(SORT(MOD), ORDER(ASCEND), 0), "c b a d");
    ck_assert_str_eq(sorted(SORT(CREATE), ORDER(DESCEND), 0), "a b c d");
    /* Ties have no promised order; ours is the key's. */
    ck_assert_str_eq(sorted(SORT(VERSION), ORDER(DESCEND), 0), "d a b c");
    ck_assert_str_eq(sorted(SORT(VERSION), ORDER(ASCEND), 0), "a b c d");
}

TEST(RNG12_versions_sort_as_numbers)
{
    for (int i = 0; i < 10; i++) {
        put("a", "");
    }
    put("b", "");
    put("b", "");
    put("c", "");
    put("d", "");
    ck_assert_str_eq(sorted(SORT(VERSION), ORDER(ASCEND), 0), "c d b a");
}

TEST(RNG13_undefined_sort_is_rejected)
{
    static const int bad[] = {-1, 3, 5, 1000};

    for (size_t i = 0; i < ARRAY_LENGTH(bad); i++) {
        range_request rq = request("a", "z");

        rq.sort_order = (Etcdserverpb__RangeRequest__SortOrder)bad[i];
        ck_assert_int_eq(range_status(&rq), ST_INVALID_SORT);
        rq = request("a", "z");
        rq.sort_target =
            (Etcdserverpb__RangeRequest__SortTarget)(bad[i] == 3 ? 5 : bad[i]);
        ck_assert_int_eq(range_status(&rq), ST_INVALID_SORT);
        rq.key = text_bytes("");
        ck_assert_int_eq(range_status(&rq), ST_EMPTY_KEY);
    }
}

TEST(RNG14_keys_only_drops_the_value_and_keeps_the_lease)
{
    range_request rq = request("a", "");
    range_response rs;

    put_lease("a", "2", 5);
    put("b", "1");
    rq.keys_only = true;
    rs = range(&rq);
    ck_assert_uint_eq(rs.kvs[0]->value.len, 0);
    ck_assert_int_eq(rs.kvs[0]->lease, 5);
    ck_assert_int_eq(rs.kvs[0]->version, 1);
    rq.range_end = text_bytes("z");
    rq.sort_target = SORT(VALUE);
    rs = range(&rq);
    ck_assert_str_eq(keys_of(&rs), "b a"); /* sorted before it was dropped */
    ck_assert_uint_eq(rs.kvs[1]->value.len, 0);
    ck_assert_int_eq(rs.kvs[1]->lease, 5);
}

/* The history of the range model, from revision 2 on. An empty value deletes.
 */
static const char writes[][2][2] = {
    {"c", "1"}, {"a", "3"}, {"e", "2"}, {"b", "3"},
    {"d", "1"}, {"c", ""},  {"a", "4"}, {"c", "2"},
};

/* The fields of a pair in the model, indexed by the sort target. */
typedef int64_t model_pair[SORT(VALUE) + 1];

static bool is_within(int64_t revision, int64_t min, int64_t max)
{
    return revision >= min && (max == 0 || revision <= max);
}

/* Returns the count of rq, and the *n pairs that pass its filters. */
static int64_t model_select(const range_request *rq, model_pair *out, size_t *n)
{
    int64_t last = rq->revision > 0 ? rq->revision : kv_revision(kv), count = 0;
    int end_key =
        rq->range_end.len > 0 ? *rq->range_end.data : *rq->key.data + 1;

    for (int key = *rq->key.data; key < end_key; key++) {
        int64_t *p = memset(out[*n], 0, sizeof(*out));

        for (int64_t revision = 2; revision <= last; revision++) {
            if (*writes[revision - 2][0] == key) {
                p[SORT(KEY)] = key;
                p[SORT(VALUE)] = (uint8_t)*writes[revision - 2][1];
                p[SORT(VERSION)] = p[SORT(VALUE)] ? p[SORT(VERSION)] + 1 : 0;
                p[SORT(CREATE)] =
                    p[SORT(VERSION)] == 1 ? revision : p[SORT(CREATE)];
                p[SORT(MOD)] = revision;
            }
        }
        count += p[SORT(VERSION)] > 0;
        *n += p[SORT(VERSION)] > 0 &&
              is_within(p[SORT(MOD)], rq->min_mod_revision,
                        rq->max_mod_revision) &&
              is_within(p[SORT(CREATE)], rq->min_create_revision,
                        rq->max_create_revision);
    }
    return count;
}

static int model_compare(const void *a, const void *b, void *context)
{
    const range_request *rq = context;
    const int64_t *x = a, *y = b;
    int64_t order = x[rq->sort_target] - y[rq->sort_target];

    order *= rq->sort_order == ORDER(DESCEND) ? -1 : 1;
    return (int)(order != 0 ? order : x[SORT(KEY)] - y[SORT(KEY)]);
}

static bool agrees_with_model(range_request *rq, const range_response *rs)
{
    model_pair pairs[ARRAY_LENGTH(writes)];
    size_t n = 0, limit = rq->limit > 0 ? (size_t)rq->limit : SIZE_MAX;
    int64_t count = model_select(rq, pairs, &n);
    bool has_filter = rq->min_mod_revision || rq->max_mod_revision ||
                      rq->min_create_revision || rq->max_create_revision;
    bool agrees;

    n = rq->count_only ? 0 : n;
    if (n > limit && rq->sort_order == ORDER(NONE) && !has_filter) {
        n = limit + 1; /* RNG11 */
    }
    qsort_r(pairs, n, sizeof(*pairs), model_compare, rq);
    agrees = rs->count == count && rs->more == (n > limit) &&
             rs->n_kvs == MIN(n, limit);
    for (size_t i = 0; agrees && i < rs->n_kvs; i++) {
        const Mvccpb__KeyValue *p = rs->kvs[i];
        const model_pair got = {*p->key.data, p->version, p->create_revision,
                                p->mod_revision,
                                p->value.len > 0 ? *p->value.data : 0};

        pairs[i][SORT(VALUE)] *= !rq->keys_only;
        agrees = memcmp(got, pairs[i], sizeof(got)) == 0;
    }
    return agrees;
}

/* Removes the lowest digit, in the given base, from *number, and returns it. */
static unsigned take_digit(unsigned *number, unsigned base)
{
    unsigned digit = *number % base;

    *number /= base;
    return digit;
}

/* Each request is read in steps, and also at once if that is possible. */
TEST(each_combination_of_range_options_agrees_with_the_model)
{
    static const int64_t revisions[] = {0, 5, 7};

    for (size_t i = 0; i < ARRAY_LENGTH(writes); i++) {
        (void)(*writes[i][1] ? put(writes[i][0], writes[i][1])
                             : erase(writes[i][0], ""));
    }
    sync_to(7); /* the old value of a is in memory, but not that of c */
    for (unsigned i = 0;; i++) {
        unsigned rest = i, range_number = take_digit(&rest, 3);
        range_request rq =
            request(range_number == 0 ? "a" : "c", range_number < 2 ? "f" : "");
        range_response rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;

        rq.revision = revisions[take_digit(&rest, ARRAY_LENGTH(revisions))];
        rq.min_mod_revision = take_digit(&rest, 2) ? 5 : 0;
        rq.max_mod_revision = take_digit(&rest, 2) ? 6 : 0;
        rq.min_create_revision = take_digit(&rest, 2) ? 4 : 0;
        rq.max_create_revision = take_digit(&rest, 2) ? 4 : 0;
        rq.limit = take_digit(&rest, 5);
        rq.sort_order = take_digit(&rest, ORDER(DESCEND) + 1);
        rq.sort_target = take_digit(&rest, SORT(VALUE) + 1);
        rq.keys_only = take_digit(&rest, 2) == 1;
        rq.count_only = take_digit(&rest, 2) == 1;
        if (rest > 0) {
            break;
        }
        if ((kv_range(kv, &rq, &arena, &rs, &(size_t){}, SIZE_MAX) &&
             !agrees_with_model(&rq, &rs)) ||
            scan_all(kv, &rq, fetch, nullptr, &arena, &rs) != ST_OK ||
            !agrees_with_model(&rq, &rs)) {
            ck_abort_msg("request %u returns \"%s\"", i, keys_of(&rs));
        }
        arena_release(&arena);
        arena_init(&arena);
    }
}

/* ---- PUT ----------------------------------------------------------------- */

TEST(PUT1_put_errors_are_checked_in_a_fixed_order)
{
    Etcdserverpb__PutRequest rq = put_request("", "v");

    rq.ignore_value = rq.ignore_lease = true;
    rq.lease = 5;
    ck_assert_int_eq(kv_check_put(&rq), ST_EMPTY_KEY);
    rq.key = text_bytes("a");
    ck_assert_int_eq(kv_check_put(&rq), ST_VALUE_PROVIDED);
    rq.value = text_bytes("");
    ck_assert_int_eq(kv_check_put(&rq), ST_LEASE_PROVIDED);
    rq.lease = 0;
    ck_assert_int_eq(kv_check_put(&rq), ST_OK);
    ck_assert_int_eq(put_rq(&rq), ST_KEY_NOT_FOUND);
    rq.ignore_value = false;
    ck_assert_int_eq(put_rq(&rq), ST_KEY_NOT_FOUND);
}

TEST(PUT3_every_put_sets_the_lease)
{
    static const int64_t leases[] = {3, 3, 4, 0};
    int64_t previous = 0;
    size_t n;

    for (size_t i = 0; i < ARRAY_LENGTH(leases); i++) {
        put_lease("a", "", leases[i]);
        ck_assert_int_eq(get_at("a", 0)->lease, leases[i]);
        ck_assert_int_eq(kv_changes(kv, &n)->previous_lease, previous);
        previous = leases[i];
    }
}

TEST(PUT4_ignore_value_and_ignore_lease_keep_the_old_value_and_lease)
{
    Etcdserverpb__PutRequest rq = put_request("a", "");

    put_lease("a", "1", 3);
    rq.ignore_value = true;
    rq.lease = 4;
    ck_assert_int_eq(put_rq(&rq), ST_OK);
    ck_assert_str_eq(value_of(get_at("a", 0)), "1");
    ck_assert_int_eq(get_at("a", 0)->lease, 4);
    rq = put_request("a", "2");
    rq.ignore_lease = true;
    ck_assert_int_eq(put_rq(&rq), ST_OK);
    ck_assert_str_eq(value_of(get_at("a", 0)), "2");
    ck_assert_int_eq(get_at("a", 0)->lease, 4);
    rq = put_request("a", "");
    rq.ignore_value = rq.ignore_lease = true;
    ck_assert_int_eq(put_rq(&rq), ST_OK);
    ck_assert_str_eq(value_of(get_at("a", 0)), "2");
    ck_assert_int_eq(get_at("a", 0)->version, 4);
    ck_assert_int_eq(get_at("a", 0)->mod_revision, 5);
    erase("a", "");
    ck_assert_int_eq(put_rq(&rq), ST_KEY_NOT_FOUND);
}

TEST(PUT4_ignore_value_keeps_a_value_that_is_already_persisted)
{
    Etcdserverpb__PutRequest rq = put_request("a", "");

    put("a", "1");
    sync_to(2); /* the old value is freed, not kept */
    rq.ignore_value = true;
    ck_assert_int_eq(put_rq(&rq), ST_OK);
    ck_assert_str_eq(value_of(get_at("a", 0)), "1");
    ck_assert_str_eq(value_of(get_at("a", 2)), "1");
}

TEST(PUT5_prev_kv_is_the_pair_before_the_put)
{
    Etcdserverpb__PutRequest rq = put_request("a", "1");

    rq.prev_kv = true;
    ck_assert_int_eq(put_rq(&rq), ST_OK);
    ck_assert_ptr_null(put_response.prev_kv);
    rq.value = text_bytes("2");
    rq.lease = 6;
    ck_assert_int_eq(put_rq(&rq), ST_OK);
    ck_assert_str_eq(value_of(put_response.prev_kv), "1");
    ck_assert_int_eq(put_response.prev_kv->mod_revision, 2);
    ck_assert_int_eq(put_response.prev_kv->version, 1);
    ck_assert_int_eq(put_response.prev_kv->lease, 0);
    erase("a", "");
    ck_assert_int_eq(put_rq(&rq), ST_OK);
    ck_assert_ptr_null(put_response.prev_kv);
}

TEST(PUT6_empty_value_is_stored)
{
    put("a", "");
    ck_assert_ptr_nonnull(get_at("a", 0));
    ck_assert_uint_eq(get_at("a", 0)->value.len, 0);
    ck_assert_uint_eq(kv_count(kv), 1);
}

/* ---- DEL ----------------------------------------------------------------- */

TEST(DEL1_range_is_deleted_in_key_order_at_one_revision)
{
    const struct kv_change *c;
    size_t n;

    put_letters();
    ck_assert_int_eq(erase("b", "z"), 3);
    ck_assert_int_eq(kv_revision(kv), 7);
    c = kv_changes(kv, &n);
    ck_assert_uint_eq(n, 3);
    for (size_t i = 0; i < n; i++) {
        ck_assert_int_eq(c[i].key.data[0], "bcd"[i]);
        ck_assert_int_eq(c[i].mod_revision, 7);
        ck_assert_int_eq(c[i].sub, (int64_t)i);
    }
    ck_assert_str_eq(keys_in("a", "z"), "a");
    ck_assert_int_eq(delete_rq("", "z"), ST_EMPTY_KEY);
}

TEST(DEL2_prev_kvs_are_in_key_order)
{
    put_letters();
    erase("c", "z");
    ck_assert_uint_eq(deleted.n_prev_kvs, 2);
    ck_assert_str_eq(value_of(deleted.prev_kvs[0]), "2");
    ck_assert_str_eq(value_of(deleted.prev_kvs[1]), "9");
    ck_assert_int_eq(deleted.prev_kvs[1]->version, 2);
}

TEST(DEL3_deletes_name_the_lease_to_detach)
{
    size_t n;

    put_lease("a", "", 11);
    put_lease("b", "", 12);
    erase("a", "z");
    ck_assert_int_eq(kv_changes(kv, &n)[0].previous_lease, 11);
    ck_assert_int_eq(kv_changes(kv, &n)[1].previous_lease, 12);
}

/* ---- other tests --------------------------------------------------------- */

TEST(invalid_rows_are_rejected_at_load)
{
    struct kv_change c = {.mod_revision = 5,
                          .sub = 1,
                          .key = {(uint8_t *)"a", 1},
                          .create_revision = 5,
                          .version = 1};

    ck_assert(kv_load(kv, &c));
    ck_assert(!kv_load(kv, &c)); /* a duplicate */
    c.sub = 0;
    ck_assert(!kv_load(kv, &c)); /* back in time */
    c.mod_revision = c.create_revision = 4;
    ck_assert(!kv_load(kv, &c));
    c.mod_revision = 6;
    c.key.size = 0;
    ck_assert(!kv_load(kv, &c));
    c.key = (struct slice){(uint8_t *)"b", 1};
    c.deleted = true;
    ck_assert(!kv_load(kv, &c)); /* the key never existed */
    c.key = (struct slice){(uint8_t *)"a", 1};
    c.create_revision = c.version = 0;
    ck_assert(kv_load(kv, &c));
    c = (struct kv_change){6, 1, .key = c.key, .create_revision = 6,
                           .version = 1};
    ck_assert(kv_load(kv, &c)); /* a second change in the same revision */
    kv_loaded(kv, 9);
    ck_assert_int_eq(kv_revision(kv), 9);
    ck_assert_int_eq(put("a", ""), 10);
}

TEST(rows_with_impossible_numbers_are_rejected_at_load)
{
    struct kv_change rows[] = {
        {.mod_revision = 1, .deleted = true},
        {.mod_revision = 5, .sub = -1, .deleted = true},
        {.mod_revision = 5, .sub = KV_WHOLE_REVISION, .deleted = true},
        {.mod_revision = 5, .deleted = true, .lease = 7},
        {.mod_revision = 5,
         .deleted = true,
         .is_cold = true,
         .cold_size = 9999},
        {.mod_revision = 5, .create_revision = 5, .version = 0},
        {.mod_revision = 5, .create_revision = 0, .version = 1},
        {.mod_revision = 5, .create_revision = 6, .version = 1},
        {.mod_revision = 5,
         .create_revision = 5,
         .version = 1,
         .is_cold = true,
         .cold_size = KV_SMALL_BYTES_MAX},
    };

    kv_load_compacted(kv, 5); /* so a key may begin with a delete */
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        rows[i].key = slice_of_text("a");
        ck_assert_msg(!kv_load(kv, &rows[i]), "row %zu", i);
    }
}

/* A model: for each revision, each key's value or none. */
#define MODEL_KEYS 6
#define MODEL_REVISIONS 300
static int model[MODEL_REVISIONS + 2][MODEL_KEYS]; /* 0: none, else value */

static void check_model_at(int64_t revision)
{
    range_request rq = request("a", "z");
    range_response rs;
    size_t at = 0;

    rq.revision = revision;
    rs = range(&rq);
    for (int k = 0; k < MODEL_KEYS; k++) {
        if (model[revision][k] == 0) {
            continue;
        }
        ck_assert_uint_lt(at, rs.n_kvs);
        ck_assert_int_eq(rs.kvs[at]->key.data[0], 'a' + k);
        ck_assert_int_eq(strtol(value_of(rs.kvs[at]), nullptr, 10),
                         model[revision][k]);
        at++;
    }
    ck_assert_uint_eq(at, rs.n_kvs);
    ck_assert_int_eq(rs.count, (int64_t)at);
}

TEST(random_history_agrees_with_the_model)
{
    struct rng g;

    rng_init(&g, 3);
    while (kv_revision(kv) < MODEL_REVISIONS) {
        char key[2] = {(char)('a' + rng_below(&g, MODEL_KEYS)), '\0'};
        char last[2] = {(char)(key[0] + 2), '\0'};
        int64_t r = kv_revision(kv) + 1;

        memcpy(model[r], model[r - 1], sizeof(model[r]));
        if (rng_below(&g, 3) > 0) {
            put(key, arena_printf(&arena, "%d", (int)r));
            model[r][key[0] - 'a'] = (int)r;
        } else {
            erase(key, last);
            for (int k = key[0] - 'a'; k < MODEL_KEYS && k < last[0] - 'a';
                 k++) {
                model[r][k] = 0;
            }
        }
        if (rng_below(&g, 4) == 0) {
            sync_to(1 + (int64_t)rng_below(&g, (uint64_t)kv_revision(kv)));
        }
        check_model_at(1 + (int64_t)rng_below(&g, (uint64_t)kv_revision(kv)));
        check_model_at(kv_revision(kv));
    }
}

/* Compact at the revision. Returns how many changes that has removed. */
static size_t compact(int64_t revision, size_t step)
{
    size_t total = 0, n;

    ck_assert_int_eq(kv_compact(kv, revision), ST_OK);
    for (bool more = true; more; total += n) {
        ck_assert(!kv_is_trimmed(kv));
        more = kv_trim(kv, step);
        (void)kv_removed(kv, &n);
    }
    ck_assert(kv_is_trimmed(kv));
    return total;
}

TEST(key_that_was_compacted_to_one_version_is_compacted_again)
{
    put("a", "");
    for (int i = 0; i < 3; i++) {
        ck_assert_uint_eq(compact(put("a", ""), 1000), 1);
    }
}

TEST(history_of_a_key_shrinks_and_grows_again, .runs = 3)
{
    const size_t step = (size_t[]){1, 7, 1000}[_i];

    put("b", "");
    ck_assert_uint_eq(compact(2, step), 0);
    for (int64_t kept = 1; kept < 50; kept += 4) {
        int64_t last;

        for (int i = 0; i < 20; i++) {
            last =
                put("a", arena_printf(&arena, "%d", (int)kv_revision(kv) + 1));
        }
        ck_assert_int_eq((int64_t)compact(last - kept, step),
                         kept == 1 ? 18 : 16);
        for (int64_t revision = last - kept; revision <= last; revision++) {
            ck_assert_int_eq(
                strtol(value_of(get_at("a", revision)), nullptr, 10), revision);
        }
    }
    erase("a", "");
    ck_assert_uint_eq(compact(put("c", ""), step), 51);
}

TEST(oldest_is_the_live_pair_with_the_lowest_create_revision)
{
    const struct slice from = slice_of_text("b/"), to = slice_of_text("b0");
    struct kv_change pair;

    ck_assert(!kv_oldest(kv, from, to, &pair));
    put("a", "1");
    put("b/z", "1");
    put("b/a", "1");
    put("b/m", "1");
    put("b/z", "2");
    ck_assert(kv_oldest(kv, from, to, &pair));
    ck_assert(slice_is(pair.key, "b/z"));
    ck_assert(slice_is(pair.value, "2"));
    erase("b/z", "");
    ck_assert(kv_oldest(kv, from, to, &pair));
    ck_assert(slice_is(pair.key, "b/a"));
}

TEST(oldest_pin_decides_what_is_removable)
{
    struct kv_pin pins[3];

    for (size_t i = 0; i < ARRAY_LENGTH(pins); i++) {
        put("a", "1");
        kv_pin(kv, &pins[i]);
        ck_assert_int_eq(kv_compact(kv, kv_revision(kv)), ST_OK);
    }
    kv_unpin(&pins[1]);
    ck_assert_int_eq(kv_removable(kv), -1);
    kv_unpin(&pins[0]);
    ck_assert_int_eq(kv_removable(kv), kv_compacted(kv) - 1);
    kv_unpin(&pins[2]);
    ck_assert_int_eq(kv_removable(kv), kv_compacted(kv));
}

TEST(store_from_a_snapshot_takes_over_the_settings_but_not_the_pins)
{
    struct kv *old = kv_new();
    struct kv_pin pin;

    kv_pin(old, &pin);
    kv_set_cache_max(old, 1234);
    kv_count_previous_watcher(old, 1);
    kv_take_over(kv, old);
    ck_assert_uint_eq(kv_cache_stats(kv).bytes_max, 1234);
    ck_assert(kv_has_previous_watchers(kv));
    ck_assert_ptr_null(pin.kv);
    kv_free(old);
}

/* Clients can make pins overlap without end. */
TEST(pin_keeps_no_replaced_values_in_memory)
{
    struct kv_pin pin;

    kv_pin(kv, &pin);
    put("a", "1");
    put("a", "2");
    ck_assert_ptr_nonnull(replaced_find(kv, kv_revision(kv), 0));
    sync_to(kv_revision(kv));
    ck_assert_ptr_null(replaced_find(kv, kv_revision(kv), 0));
    put("a", "3");
    ck_assert_ptr_null(replaced_find(kv, kv_revision(kv), 0));
    kv_unpin(&pin);
}

int main(void)
{
    return suite_run(setup, teardown);
}
