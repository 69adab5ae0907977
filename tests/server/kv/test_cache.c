/*
 * test_cache.c - a state machine with a cache of one byte gives the results of
 * one that has all values in memory. Its entries fetch no value twice, and no
 * more than their cost.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "raft/base.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define KEYS 12
#define OP(name) ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_##name

/* all has every value; m has its large values in db. */
static struct state_machine all, m;
static struct statedb *db;
static struct rng rng;
static size_t n_fetches;
/* The values that were fetched since apply_to_both() began. */
static struct {
    struct kv_position places[5000];
    size_t n, bytes;
} fetched;

static size_t cache_bytes(void)
{
    return kv_cache_stats(state_machine_kv(&m)).bytes;
}

static bool fetch(void *context, int64_t mod_revision, int64_t sub,
                  struct arena *arena, Mvccpb__KeyValue *kv)
{
    (void)context;
    n_fetches++;
    ck_assert(state_machine_fetch_statedb(db, mod_revision, sub, arena, kv));
    ck_assert_uint_lt(fetched.n, ARRAY_LENGTH(fetched.places));
    fetched.places[fetched.n++] = (struct kv_position){mod_revision, sub};
    fetched.bytes += kv->value.len;
    return true;
}

static void start(void)
{
    char path[300], error[300];

    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    ck_assert_msg(statedb_open(path, nullptr, 1, 2, &db, error,
                               sizeof(error)) == STATEDB_OK,
                  "%s", error);
    state_machine_init(&m, fetch, nullptr);
    m.work_max = 3;
    ck_assert_int_eq(statedb_load(db, m.applier), STATEDB_OK);
    kv_set_cache_max(state_machine_kv(&m), 1);
}

static void setup(void)
{
    n_fetches = 0;
    state_machine_init(&all, nullptr, nullptr);
    start();
}

static void teardown(void)
{
    state_machine_release(&all);
    state_machine_release(&m);
    statedb_close(db);
}

static void evict(void)
{
    while (applier_work(m.applier, 10)) {
    }
}

static void save_and_evict(void)
{
    struct changeset *c = applier_take_changes(m.applier);

    if (c != nullptr) {
        ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
        applier_persisted(m.applier, changeset_index(c));
        changeset_free(c);
    }
    evict();
    ck_assert_uint_eq(cache_bytes(), 0);
}

static void restart(void)
{
    save_and_evict();
    state_machine_release(&m);
    statedb_close(db);
    start();
}

/* ---- requests ------------------------------------------------------------ */

static unsigned below(unsigned n)
{
    return (unsigned)rng_below(&rng, n);
}

static char *key_of(unsigned number)
{
    return arena_printf(&all.arena, "k%04u", number);
}

static char *value_of(unsigned number, int size)
{
    return arena_printf(&all.arena, "%-*u", size, number);
}

static void put_in_both(const char *key, const char *value, int64_t lease)
{
    ck_assert_int_eq(state_machine_put(&all, key, value, lease), ST_OK);
    ck_assert_int_eq(state_machine_put(&m, key, value, lease), ST_OK);
}

static Etcdserverpb__TxnRequest *new_txn(size_t capacity)
{
    Etcdserverpb__TxnRequest *rq = arena_alloc(&all.arena, sizeof(*rq));

    etcdserverpb__txn_request__init(rq);
    rq->compare = arena_alloc(&all.arena, capacity * sizeof(void *));
    rq->success = arena_alloc(&all.arena, capacity * sizeof(void *));
    rq->failure = arena_alloc(&all.arena, capacity * sizeof(void *));
    return rq;
}

static void add_comparison(Etcdserverpb__TxnRequest *rq, const char *key,
                           const char *end, unsigned result, const char *value)
{
    Etcdserverpb__Compare *c = arena_alloc(&all.arena, sizeof(*c));

    etcdserverpb__compare__init(c);
    c->key = text_bytes(key);
    c->range_end = text_bytes(end);
    c->result = result;
    c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
    c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
    c->value = text_bytes(value);
    rq->compare[rq->n_compare++] = c;
}

/* If value is NULL, the put has ignore_value. */
static Etcdserverpb__RequestOp *put_op(const char *key, const char *value)
{
    Etcdserverpb__RequestOp *op = arena_alloc(&all.arena, sizeof(*op));

    etcdserverpb__request_op__init(op);
    op->request_case = OP(PUT);
    op->request_put = arena_alloc(&all.arena, sizeof(*op->request_put));
    etcdserverpb__put_request__init(op->request_put);
    op->request_put->key = text_bytes(key);
    op->request_put->value = text_bytes(value != nullptr ? value : "");
    op->request_put->ignore_value = value == nullptr;
    return op;
}

static bool has_fetched_twice(void)
{
    for (size_t i = 0; i < fetched.n; i++) {
        for (size_t k = 0; k < i; k++) {
            if (memcmp(&fetched.places[i], &fetched.places[k],
                       sizeof(fetched.places[0])) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* The digest has all values that were written. */
static enum status apply_to_both(Pawl__Command__V1__Command *c)
{
    size_t cost = command_cost(all.applier, c);
    enum status st = state_machine_command(&all, c);

    fetched.n = fetched.bytes = 0;
    ck_assert_uint_eq(command_cost(m.applier, c), cost);
    ck_assert_int_eq(state_machine_command(&m, c), st);
    ck_assert(!has_fetched_twice());
    /* A member admits no other bulk write beside one that costs the limit. */
    ck_assert(cost >= TXN_VALUE_BYTES_MAX ||
              fetched.bytes <=
                  cost + protobuf_c_message_get_packed_size(&c->base));
    ck_assert_uint_eq(applier_digest(m.applier), applier_digest(all.applier));
    ck_assert_uint_eq(kv_memory_bytes(state_machine_kv(&m)),
                      kv_memory_bytes(state_machine_kv(&all)));
    ck_assert_pstr_eq(m.out.text, all.out.text);
    return st;
}

static enum status txn_in_both(Etcdserverpb__TxnRequest *rq)
{
    return apply_to_both(COMMAND(TXN, txn, rq));
}

static char *random_value(void)
{
    return value_of(below(4), below(5) == 0 ? 512 : 513);
}

static Etcdserverpb__RequestOp *random_put(unsigned key)
{
    return put_op(key_of(key % KEYS), below(2) ? random_value() : nullptr);
}

/* Draw a transaction whose lists write the keys from `first` on. */
static Etcdserverpb__TxnRequest *random_txn(unsigned first, unsigned depth)
{
    Etcdserverpb__TxnRequest *rq = new_txn(3);

    for (unsigned n = below(3); n > 0; n--) {
        add_comparison(rq, key_of(below(KEYS)),
                       below(3) == 0 ? key_of(below(KEYS + 1)) : "", below(4),
                       random_value());
    }
    rq->success[rq->n_success++] = random_put(first);
    rq->success[rq->n_success++] = random_put(first + 1);
    rq->failure[rq->n_failure++] = random_put(first + 1);
    if (depth > 0 && below(2) == 0) {
        Etcdserverpb__RequestOp *op = put_op("", "");

        op->request_case = OP(TXN);
        op->request_txn = random_txn(first + 2, depth - 1);
        rq->success[rq->n_success++] = op;
    }
    return rq;
}

static void check_same_pair(const Mvccpb__KeyValue *a,
                            const Mvccpb__KeyValue *b)
{
    ck_assert(slice_equal(slice_of(a->key), slice_of(b->key)) &&
              slice_equal(slice_of(a->value), slice_of(b->value)) &&
              a->mod_revision == b->mod_revision && a->version == b->version &&
              a->create_revision == b->create_revision);
}

static void put_with_previous_pair(void)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__RangeResponse rs;

    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    c.put = random_put(below(KEYS))->request_put;
    c.put->prev_kv = true;
    ck_assert_int_eq(apply_to_both(&c), ST_OK);
    if (m.out.prev_kvs.rq != nullptr) {
        ck_assert_ptr_null(m.out.put.prev_kv);
        ck_assert_int_eq(scan_within(state_machine_kv(&m), &m.out.prev_kvs,
                                     fetch, nullptr, &m.arena, &rs),
                         ST_OK);
        m.out.put.prev_kv = rs.kvs[0];
    }
    check_same_pair(m.out.put.prev_kv, all.out.put.prev_kv);
}

static void check_all_pairs(bool keys_only)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse expected = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Etcdserverpb__RangeResponse got = expected;

    rq.key = text_bytes("k");
    rq.range_end = text_bytes("l");
    rq.keys_only = keys_only;
    ck_assert_int_eq(state_machine_range(&all, &rq, &expected), ST_OK);
    ck_assert_int_eq(state_machine_range(&m, &rq, &got), ST_OK);
    ck_assert_uint_eq(got.n_kvs, expected.n_kvs);
    for (size_t i = 0; i < got.n_kvs; i++) {
        check_same_pair(got.kvs[i], expected.kvs[i]);
    }
}

/* ---- tests --------------------------------------------------------------- */

/* The second run has a watcher with prev_kv. */
TEST(random_writes_have_the_same_results_with_cold_values, .runs = 2)
{
    kv_count_previous_watcher(state_machine_kv(&m), _i);
    rng_init(&rng, 1);
    for (unsigned i = 0; i < KEYS; i++) {
        put_in_both(key_of(i), random_value(), 0);
    }
    for (unsigned i = 0; i < 1000; i++) {
        ck_assert_int_eq(txn_in_both(random_txn(below(KEYS), 2)), ST_OK);
        evict();
        if (below(4) == 0) {
            put_with_previous_pair();
        }
        if (below(10) == 0) {
            check_all_pairs(below(2));
        }
        if (below(4) == 0) {
            save_and_evict();
        }
    }
    ck_assert_uint_gt(kv_cache_stats(state_machine_kv(&m)).misses, 500);
}

TEST(start_reads_only_the_large_values_of_lock_keys)
{
    const char *value = value_of(1, 5000);

    ck_assert_int_eq(state_machine_grant(&all, 7, 100), ST_OK);
    ck_assert_int_eq(state_machine_grant(&m, 7, 100), ST_OK);
    put_in_both("k/7", value, 7);
    put_in_both("k/8", value, 7);
    for (int i = 0; i < 2; i++) {
        save_and_evict();
        ck_assert(slice_is(state_machine_get(&m, "k/7").value, value));
        ck_assert(state_machine_get(&m, "k/8").is_cold);
        ck_assert_uint_gt(kv_memory_bytes(state_machine_kv(&m)), 5000);
        ck_assert_uint_lt(kv_memory_bytes(state_machine_kv(&m)), 10000);
        restart();
    }
    check_all_pairs(true);
    ck_assert_uint_eq(n_fetches, 0);
    check_all_pairs(false);
    ck_assert_uint_eq(n_fetches, 1);
}

TEST(value_that_was_read_last_is_evicted_last)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct kv *kv = state_machine_kv(&m);

    kv_set_cache_max(kv, SIZE_MAX);
    put_in_both("a", value_of(1, 1000), 0);
    put_in_both("b", value_of(2, 1000), 0);
    kv_persisted(kv, kv_revision(kv));
    evict();
    rq.key = text_bytes("a");
    ck_assert(kv_range(kv, &rq, &m.arena, &rs, &(size_t){}, SIZE_MAX));
    kv_set_cache_max(kv, 1500);
    evict();
    ck_assert(!kv_is_cold(kv, slice_of_text("a")));
    ck_assert(kv_is_cold(kv, slice_of_text("b")));
    ck_assert_uint_eq(kv_cache_stats(kv).hits, 1);
}

static const struct {
    unsigned n_keys;
    int value_bytes;
    size_t n_comparisons; /* of all keys: the most that the limit allows */
} at_the_limit[] = {
    {300, 9000, 3}, /* several fetches */
    {4, 1 << 20, 2},
    {1, 9 << 20, 1}, /* the largest value does not count */
    {1024, 513, 4},  /* a value counts as at least 2 KiB */
};

TEST(comparisons_fetch_each_value_once_or_none_above_the_limit,
     .runs = ARRAY_LENGTH(at_the_limit))
{
    Etcdserverpb__TxnRequest *rq = new_txn(5);

    for (unsigned i = 0; i < at_the_limit[_i].n_keys; i++) {
        put_in_both(key_of(i), value_of(i, at_the_limit[_i].value_bytes), 0);
    }
    while (rq->n_compare <= at_the_limit[_i].n_comparisons) {
        add_comparison(rq, "k", "l",
                       ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL, "x");
    }
    save_and_evict();
    ck_assert_int_eq(txn_in_both(rq), ST_TXN_READ_TOO_LARGE);
    restart();
    ck_assert_int_eq(txn_in_both(rq), ST_TXN_READ_TOO_LARGE);
    ck_assert_uint_eq(n_fetches, 0);
    rq->n_compare--;
    ck_assert_int_eq(txn_in_both(rq), ST_OK);
    ck_assert(m.out.txn.response.succeeded);
    ck_assert_uint_eq(n_fetches, at_the_limit[_i].n_keys);
    save_and_evict();
}

TEST(kept_values_stay_in_memory_during_the_steps_of_an_entry)
{
    Etcdserverpb__TxnRequest *rq = new_txn(8);

    for (unsigned i = 0; i < 8; i++) {
        put_in_both(key_of(i), value_of(i, 1 << 20), 0);
        rq->success[rq->n_success++] = put_op(key_of(i), nullptr);
    }
    save_and_evict();
    m.between_steps = evict;
    ck_assert_int_eq(txn_in_both(rq), ST_OK);
}

TEST(entries_wait_for_few_previous_values)
{
    Etcdserverpb__TxnRequest *rq = new_txn(20);

    kv_count_previous_watcher(state_machine_kv(&m), 1);
    ck_assert_int_eq(apply_to_both(GRANT_COMMAND(.id = 7, .ttl = 100)), ST_OK);
    for (unsigned i = 0; i < 20; i++) {
        put_in_both(key_of(i), value_of(i, 200000), 7);
        rq->failure[rq->n_failure++] = put_op(key_of(i), "");
    }
    save_and_evict();
    ck_assert_int_eq(txn_in_both(rq), ST_OK);
    ck_assert_uint_eq(n_fetches, 3);
    save_and_evict();
    ck_assert_int_eq(
        apply_to_both(DELETE_COMMAND(.key = text_bytes(key_of(0)))), ST_OK);
    ck_assert_uint_eq(n_fetches, 4);

    /* The delete of a range and the end of a lease wait for no value. */
    ck_assert_int_eq(
        apply_to_both(DELETE_COMMAND(.key = text_bytes("k"),
                                     .range_end = text_bytes(key_of(10)),
                                     .prev_kv = true)),
        ST_OK);
    ck_assert_int_eq(apply_to_both(REVOKE_COMMAND(.id = 7)), ST_OK);
    ck_assert_uint_eq(kv_count(state_machine_kv(&m)), 0);
    ck_assert_uint_eq(n_fetches, 4);
}

int main(void)
{
    return suite_run(setup, teardown);
}
