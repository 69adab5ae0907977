/*
 * test_steps.c - entries that are applied incrementally. The result does not
 * depend on the size of the steps (H1), and between them a read shows the state
 * before the entry.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/state/changeset.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define ENTRIES 1000
#define KEYS 40

/* slow writes one key in a step, quick applies each entry at once. */
static struct state_machine slow, quick;
static struct rng reads;
static unsigned n_steps;

static void setup(void)
{
    state_machine_init(&slow, nullptr, nullptr);
    state_machine_init(&quick, nullptr, nullptr);
    slow.work_max = 1;
    rng_init(&reads, 1);
    n_steps = 0;
}

static void teardown(void)
{
    state_machine_release(&slow);
    state_machine_release(&quick);
}

static const char *key_text(uint64_t i)
{
    static char text[4][8];
    static unsigned next;
    char *t = text[next++ % 4];

    snprintf(t, sizeof(text[0]), "q/%02u", (unsigned)i);
    return t;
}

/* ---- reads --------------------------------------------------------------- */

static void compare_pairs(const Mvccpb__KeyValue *a, const Mvccpb__KeyValue *b)
{
    ck_assert_mem_eq(a->key.data, b->key.data, b->key.len);
    ck_assert_uint_eq(a->value.len, b->value.len);
    ck_assert_int_eq(a->create_revision, b->create_revision);
    ck_assert_int_eq(a->mod_revision, b->mod_revision);
    ck_assert_int_eq(a->version, b->version);
    ck_assert_int_eq(a->lease, b->lease);
}

static void compare_range(const char *from, const char *to, int64_t revision,
                          int64_t limit)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse a = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Etcdserverpb__RangeResponse b = ETCDSERVERPB__RANGE_RESPONSE__INIT;

    rq.key = text_bytes(from);
    rq.range_end = text_bytes(to);
    rq.revision = revision;
    rq.limit = limit;
    ck_assert_int_eq(state_machine_range(&slow, &rq, &a), ST_OK);
    ck_assert_int_eq(state_machine_range(&quick, &rq, &b), ST_OK);
    ck_assert_int_eq(a.count, b.count);
    ck_assert_int_eq(a.more, b.more);
    ck_assert_uint_eq(a.n_kvs, b.n_kvs);
    for (size_t i = 0; i < a.n_kvs; i++) {
        compare_pairs(a.kvs[i], b.kvs[i]);
    }
}

static void compare_reads(struct rng *g)
{
    int64_t revision = state_machine_revision(&quick);
    const char *key = key_text(rng_below(g, KEYS));
    const char *end = key_text(rng_below(g, KEYS));

    compare_range(key, "", 0, 0);
    compare_range(key, end, 0, (int64_t)rng_below(g, 4));
    compare_range("a", "z", 0, 0);
    compare_range(key, end, 1 + (int64_t)rng_below(g, (uint64_t)revision), 0);
    compare_range("a", "z", revision > 3 ? revision - 3 : 0, 0);
}

/* A read-only transaction, as a serializable one is served. */
static void compare_read_only_txn(void)
{
    Etcdserverpb__RangeRequest range =
        RANGE_REQUEST(.key = text_bytes("a"), .range_end = text_bytes("z"));
    Etcdserverpb__TxnRequest rq = TXN_REQUEST(ON_SUCCESS(RANGE_OP(&range)));
    const struct txn t = {.kv = state_machine_kv(&slow),
                          .arena = &quick.arena,
                          .compared_max = 1,
                          .needs_response = true};
    Etcdserverpb__RangeResponse rs;
    struct txn_result result;

    ck_assert_int_eq(txn_execute(&t, &rq, &result), ST_OK);
    ck_assert_ptr_nonnull(result.deferred);
    ck_assert_int_eq(scan_within(t.kv, &result.deferred->read, nullptr, nullptr,
                                 t.arena, &rs),
                     ST_OK);
    ck_assert_uint_eq(rs.n_kvs, kv_count(state_machine_kv(&quick)));
}

static void compare_states(void)
{
    ck_assert_uint_eq(applier_index(slow.applier),
                      applier_index(quick.applier));
    ck_assert_int_eq(state_machine_revision(&slow),
                     state_machine_revision(&quick));
    ck_assert_uint_eq(applier_digest(slow.applier),
                      applier_digest(quick.applier));
    ck_assert_uint_eq(leases_count(state_machine_leases(&slow)),
                      leases_count(state_machine_leases(&quick)));
    compare_reads(&reads);
}

/* `quick` has not applied the entry yet. */
static void compare_between_steps(void)
{
    n_steps++;
    ck_assert(!applier_is_settled(slow.applier));
    ck_assert_ptr_null(applier_take_changes(slow.applier));
    (void)applier_work(slow.applier, 5);
    compare_states();
    compare_read_only_txn();
}

/* ---- writes -------------------------------------------------------------- */

/* Deletes and puts in turn. A key may be written more than once. */
static void random_txn(struct state_machine *m, struct rng *g)
{
    enum { OPS = 4 };
    Etcdserverpb__DeleteRangeRequest deletes[OPS];
    Etcdserverpb__PutRequest puts[OPS];
    Etcdserverpb__RequestOp ops[OPS], *list[OPS];

    for (size_t i = 0; i < OPS; i++) {
        unsigned at = (unsigned)rng_below(g, KEYS);

        puts[i] = PUT_REQUEST(.key = text_bytes(key_text(at)));
        deletes[i] =
            DELETE_REQUEST(.key = puts[i].key,
                           .range_end = text_bytes(at % 4 == 0 ? "r" : "q/1"));
        ops[i] =
            rng_below(g, 3) == 0 ? *DELETE_OP(&deletes[i]) : *PUT_OP(&puts[i]);
        list[i] = &ops[i];
    }
    state_machine_command(m, TXN_COMMAND(.success = list, .n_success = OPS));
}

static void random_command(struct state_machine *m, struct rng *g)
{
    const char *key = key_text(rng_below(g, KEYS));
    const char *end = key_text(rng_below(g, KEYS));
    int64_t lease = (int64_t)rng_below(g, 4);

    m->fence_key = nullptr;
    switch (rng_below(g, 12)) {
    case 0:
    case 1:
        state_machine_delete(m, key, rng_below(g, 3) ? end : "r");
        break;
    case 2:
        state_machine_delete(m, key, nullptr);
        break;
    case 3:
        state_machine_grant(m, lease, 5);
        break;
    case 4:
        state_machine_revoke(m, lease, 0);
        break;
    case 5:
        state_machine_acquire(m, "q", lease, (int64_t)rng_below(g, 3), false);
        break;
    case 6:
        state_machine_release_lock(
            m, "q/1", state_machine_get(m, "q/1").create_revision, false, true);
        break;
    case 7:
        random_txn(m, g);
        break;
    default:
        state_machine_put(m, key, key, lease);
        break;
    }
}

TEST(H1_an_entry_in_steps_is_invisible_until_its_last_step)
{
    struct changeset *c;
    struct rng g;

    rng_init(&g, 1);
    slow.between_steps = compare_between_steps;
    for (unsigned i = 1; i <= ENTRIES; i++) {
        struct lock_state a, b;
        struct rng fork = g;

        random_command(&slow, &g);
        random_command(&quick, &fork);
        ck_assert_int_eq(slow.out.status, quick.out.status);
        compare_states();
        lock_inspect(applier_locks(slow.applier), slice_of_text("q"), &a);
        lock_inspect(applier_locks(quick.applier), slice_of_text("q"), &b);
        ck_assert_int_eq(a.token, b.token);
        ck_assert_uint_eq(a.queued, b.queued);
        arena_reset(&slow.arena);
        arena_reset(&quick.arena);
    }
    ck_assert_uint_gt(n_steps, ENTRIES / 4);
    c = applier_take_changes(slow.applier);
    ck_assert_uint_eq(c->digest, applier_digest(quick.applier));
    changeset_free(c);
}

/* ---- deletes ------------------------------------------------------------- */

static void put_keys(struct state_machine *m, unsigned n, int64_t lease)
{
    for (unsigned i = 0; i < n; i++) {
        ck_assert_int_eq(state_machine_put(m, key_text(i), "v", lease), ST_OK);
    }
}

static void count_step(void)
{
    n_steps++;
}

TEST(DEL1_a_large_delete_has_one_revision)
{
    put_keys(&slow, KEYS, 0);
    slow.work_max = 10;
    slow.between_steps = count_step;
    state_machine_delete(&slow, "q/05", "q/35");
    ck_assert_uint_eq(n_steps, 2);
    ck_assert_int_eq(slow.out.delete_range.deleted, 30);
    ck_assert_int_eq(slow.out.revision, KEYS + 2);
    ck_assert_uint_eq(kv_count(state_machine_kv(&slow)), KEYS - 30);
}

TEST(long_keys_fill_a_step_sooner)
{
    static char key[10 << 10];

    memset(key, 'k', sizeof(key) - 1);
    for (key[1] = 'a'; key[1] < 'e'; key[1]++) {
        state_machine_put(&slow, key, "", 0);
    }
    slow.work_max = 10;
    slow.between_steps = count_step;
    state_machine_delete(&slow, "k", "l");
    ck_assert_uint_eq(n_steps, 3);
}

TEST(DEL4_large_delete_returns_its_pairs)
{
    enum { MANY = 300 }; /* too many to be copied at once */
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__DeleteRangeRequest rq =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse rs;
    struct kv_read read;

    put_keys(&slow, MANY, 0);
    rq.key = text_bytes("q/00");
    rq.range_end = text_bytes("r");
    rq.prev_kv = true;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    c.delete_range = &rq;
    ck_assert_int_eq(state_machine_command(&slow, &c), ST_OK);
    read = slow.out.prev_kvs;
    ck_assert_ptr_nonnull(read.rq);
    read.encoding = KV_AS_RANGE; /* encoded as a RangeResponse */
    state_machine_put(&slow, "q/09", "later", 0);
    ck_assert_int_eq(scan_within(state_machine_kv(&slow), &read, nullptr,
                                 nullptr, &slow.arena, &rs),
                     ST_OK);
    ck_assert_uint_eq(rs.n_kvs, MANY);
    ck_assert_mem_eq(rs.kvs[9]->key.data, "q/09", 4);
    ck_assert_mem_eq(rs.kvs[9]->value.data, "v", 1);
}

/* ---- leases -------------------------------------------------------------- */

TEST(LEA8_a_lease_with_many_keys_ends_at_one_revision)
{
    state_machine_grant(&slow, 7, 10);
    put_keys(&slow, KEYS, 7);
    slow.between_steps = count_step;
    ck_assert_int_eq(state_machine_revoke(&slow, 7, 0), ST_OK);
    ck_assert_uint_eq(n_steps, KEYS - 1);
    ck_assert_int_eq(slow.out.revision, KEYS + 2);
    ck_assert_uint_eq(kv_count(state_machine_kv(&slow)), 0);
    ck_assert_int_eq(state_machine_grant(&slow, 7, 10), ST_OK);
}

TEST(key_of_a_lock_names_its_lease)
{
    static const int64_t ids[] = {1, 0xff, -0xff, INT64_MAX, INT64_MIN};

    for (size_t i = 0; i < ARRAY_LENGTH(ids); i++) {
        struct slice key =
            lock_make_key(slice_of_text("a/b"), ids[i], &slow.arena);

        ck_assert_int_eq(lock_lease_of_key(key), ids[i]);
    }
}

int main(void)
{
    return suite_run(setup, teardown);
}
