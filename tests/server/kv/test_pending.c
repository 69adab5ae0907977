/*
 * test_pending.c - large deletes that are written in steps, and leases that end
 * in several entries. Reads return the same as if everything had been done at
 * once, and the result does not depend on when the steps are taken (H1).
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/state/changeset.h"
#include "tests/server/state_machine.h"
#include "tests/server/suite.h"

#define ENTRIES 1000
#define KEYS 40
#define REVOKE_KEYS 3

/* slow writes every range delete later, quick none. */
static struct state_machine slow, quick;

static void setup(void)
{
    state_machine_init(&slow, NULL, NULL);
    state_machine_init(&quick, NULL, NULL);
    applier_set_steps(slow.applier, 0, REVOKE_KEYS);
    applier_set_steps(quick.applier, SIZE_MAX, REVOKE_KEYS);
}

static void teardown(void)
{
    state_machine_release(&slow);
    state_machine_release(&quick);
}

static void finish(struct state_machine *m)
{
    while (applier_work(m->applier, 7)) {
    }
    ck_assert(applier_is_settled(m->applier));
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

static ProtobufCBinaryData bytes(const char *text)
{
    return (ProtobufCBinaryData){strlen(text), (uint8_t *)(uintptr_t)text};
}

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

    rq.key = bytes(from);
    rq.range_end = bytes(to);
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
    struct lock_state a, b;
    int64_t revision = state_machine_revision(&quick);
    const char *key = key_text(rng_below(g, KEYS));
    const char *end = key_text(rng_below(g, KEYS));

    compare_range(key, "", 0, 0);
    compare_range(key, end, 0, (int64_t)rng_below(g, 4));
    compare_range("a", "z", 0, 0);
    compare_range(key, end, 1 + (int64_t)rng_below(g, (uint64_t)revision), 0);
    compare_range("a", "z", revision > 3 ? revision - 3 : 0, 0);
    ck_assert_uint_eq(kv_count(state_machine_kv(&slow)),
                      kv_count(state_machine_kv(&quick)));
    lock_inspect(applier_locks(slow.applier), text_slice("q"), &a);
    lock_inspect(applier_locks(quick.applier), text_slice("q"), &b);
    ck_assert_int_eq(a.token, b.token);
    ck_assert_uint_eq(a.queued, b.queued);
}

/* ---- writes -------------------------------------------------------------- */

static void random_command(struct state_machine *m, struct rng *g)
{
    const char *key = key_text(rng_below(g, KEYS));
    const char *end = key_text(rng_below(g, KEYS));
    int64_t lease = (int64_t)rng_below(g, 4);

    m->fence_key = NULL;
    switch (rng_below(g, 12)) {
    case 0:
    case 1:
        state_machine_delete(m, key, rng_below(g, 3) ? end : "r");
        break;
    case 2:
        state_machine_delete(m, key, NULL);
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
        state_machine_release_lock(m, "q/1", m->out.revision - 3, false, true);
        break;
    default:
        state_machine_put(m, key, key, lease);
        break;
    }
}

static void compare_outcomes(void)
{
    ck_assert_int_eq(slow.out.status, quick.out.status);
    ck_assert_int_eq(slow.out.revision, quick.out.revision);
    ck_assert_int_eq(slow.out.half_done, quick.out.half_done);
    ck_assert_int_eq(slow.out.ended_lease, quick.out.ended_lease);
    ck_assert_uint_eq(leases_count(state_machine_leases(&slow)),
                      leases_count(state_machine_leases(&quick)));
}

/* Each changeset for state.db is the state after one entry. */
static void take_changes(const uint64_t *digests, raft_index *taken)
{
    struct changeset *c;

    while ((c = applier_take_changes(slow.applier)) != NULL) {
        ck_assert_uint_gt(changeset_index(c), *taken);
        *taken = changeset_index(c);
        ck_assert_uint_eq(c->digest, digests[*taken]);
        applier_persisted(slow.applier, *taken);
        changeset_free(c);
    }
}

static void compare_run(uint64_t seed)
{
    uint64_t digests[ENTRIES + 1] = {0};
    raft_index taken = 0;
    unsigned n_pending = 0, n_split = 0;
    struct rng g;

    rng_init(&g, seed);
    for (unsigned i = 1; i <= ENTRIES; i++) {
        struct rng fork = g;
        size_t n;

        random_command(&slow, &g);
        random_command(&quick, &fork);
        (void)kv_changes(state_machine_kv(&slow), &n);
        n_split += !applier_is_settled(slow.applier) && n > 1;
        compare_outcomes();
        digests[i] = applier_digest(quick.applier);
        compare_reads(&g);
        if (rng_below(&g, 3) == 0) {
            (void)applier_work(slow.applier, rng_below(&g, 6));
            compare_reads(&g);
        }
        n_pending += !applier_is_settled(slow.applier);
        if (applier_is_settled(slow.applier)) {
            ck_assert_uint_eq(applier_digest(slow.applier), digests[i]);
        }
        arena_reset(&slow.arena);
        arena_reset(&quick.arena);
    }
    ck_assert_uint_gt(n_pending, ENTRIES / 10);
    ck_assert_uint_gt(n_split, 0);
    finish(&slow);
    take_changes(digests, &taken);
    ck_assert_uint_eq(taken, ENTRIES);
}

START_TEST(H1_state_does_not_depend_on_when_a_delete_is_written)
{
    for (uint64_t seed = 1; seed <= 3; seed++) {
        compare_run(seed);
        teardown();
        setup();
    }
}
END_TEST

START_TEST(G5_state_db_gets_the_state_after_some_entry)
{
    uint64_t digests[ENTRIES + 1] = {0};
    raft_index taken = 0, behind = 0;
    struct rng g;

    rng_init(&g, 100);
    for (unsigned i = 1; i <= ENTRIES; i++) {
        struct rng fork = g;

        random_command(&slow, &g);
        random_command(&quick, &fork);
        digests[i] = applier_digest(quick.applier);
        if (rng_below(&g, 3) == 0) {
            (void)applier_work(slow.applier, rng_below(&g, 9));
        }
        take_changes(digests, &taken);
        behind = i - taken > behind ? i - taken : behind;
    }
    ck_assert_uint_gt(behind, 0);
    ck_assert_uint_lt(behind, 300); /* though some delete is always pending */
}
END_TEST

/* ---- deletes ------------------------------------------------------------- */

static void put_keys(struct state_machine *m, unsigned n, int64_t lease)
{
    for (unsigned i = 0; i < n; i++) {
        ck_assert_int_eq(state_machine_put(m, key_text(i), "v", lease), ST_OK);
    }
}

START_TEST(DEL1_a_large_delete_takes_effect_at_once_at_one_revision)
{
    size_t n;

    put_keys(&slow, KEYS, 0);
    state_machine_delete(&slow, "q/05", "q/35");
    ck_assert_int_eq(slow.out.delete_range.deleted, 30);
    ck_assert_int_eq(slow.out.revision, KEYS + 2);
    ck_assert_uint_eq(kv_count(state_machine_kv(&slow)), KEYS - 30);
    ck_assert_int_eq(state_machine_get(&slow, "q/10").version, 0);
    state_machine_delete(&slow, "q/00", "q/99");
    ck_assert_int_eq(slow.out.delete_range.deleted, KEYS - 30);
    ck_assert(applier_work(slow.applier, 10));
    (void)kv_changes(state_machine_kv(&slow), &n);
    ck_assert_uint_eq(n, 10);
    finish(&slow);
    ck_assert_int_eq(state_machine_revision(&slow), KEYS + 3);
}
END_TEST

START_TEST(DEL2_a_key_can_be_put_while_its_delete_is_pending)
{
    const struct kv_change *c;
    size_t n;

    put_keys(&slow, KEYS, 0);
    state_machine_delete(&slow, "q/00", "q/99");
    state_machine_put(&slow, "q/07", "new", 0);
    c = kv_changes(state_machine_kv(&slow), &n);
    ck_assert_uint_eq(n, 2);
    ck_assert(c[0].deleted && c[0].mod_revision == KEYS + 2 && c[0].sub == 7);
    ck_assert(!c[1].deleted && c[1].mod_revision == KEYS + 3 && c[1].sub == 0);
    finish(&slow);
    ck_assert_int_eq(state_machine_get(&slow, "q/07").create_revision,
                     KEYS + 3);
    ck_assert_uint_eq(kv_count(state_machine_kv(&slow)), 1);
}
END_TEST

/* Long runs of adjacent deletes, and a few keys between them. */
START_TEST(reads_skip_many_adjacent_deletes)
{
    enum { MANY = 600 };
    struct state_machine *both[] = {&slow, &quick};
    char keys[MANY + 1][8];
    struct rng g;

    rng_init(&g, 1);
    for (unsigned i = 0; i <= MANY; i++) {
        snprintf(keys[i], sizeof(keys[i]), "q/%03u", i);
        state_machine_put(&slow, keys[i], "v", 0);
        state_machine_put(&quick, keys[i], "v", 0);
    }
    for (unsigned i = 0; i < MANY; i += 2) {
        unsigned at = i * 7 % MANY, other = (unsigned)rng_below(&g, MANY);

        for (size_t k = 0; k < 2; k++) {
            state_machine_delete(both[k], keys[at], keys[at + 2]);
            if (i % 80 == 0) {
                state_machine_put(both[k], keys[other], "again", 0);
            }
        }
    }
    do {
        for (unsigned i = 0; i < MANY; i += 13) {
            compare_range(keys[i], keys[rng_below(&g, MANY)], 0, 0);
            compare_range(keys[i], "r", 0, 0);
        }
    } while (applier_work(slow.applier, 75));
}
END_TEST

START_TEST(DEL4_large_delete_returns_its_pairs)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__DeleteRangeRequest rq =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse rs;
    struct kv_read read;

    put_keys(&slow, KEYS, 0);
    state_machine_delete(&slow, "q/10", "q/20"); /* leaves two parts */
    rq.key = bytes("q/00");
    rq.range_end = bytes("q/99");
    rq.prev_kv = true;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    c.delete_range = &rq;
    ck_assert_int_eq(state_machine_command(&slow, &c), ST_OK);
    read = slow.out.prev_kvs;
    ck_assert_ptr_nonnull(read.rq);
    read.encoding = KV_AS_RANGE; /* encoded as a RangeResponse */
    state_machine_put(&slow, "q/09", "later", 0);
    ck_assert_int_eq(scan_within(state_machine_kv(&slow), &read, NULL, NULL,
                                 &slow.arena, &rs),
                     ST_OK);
    ck_assert_uint_eq(rs.n_kvs, KEYS - 10);
    ck_assert_mem_eq(rs.kvs[9]->key.data, "q/09", 4);
    ck_assert_mem_eq(rs.kvs[9]->value.data, "v", 1);
    ck_assert_mem_eq(rs.kvs[10]->key.data, "q/20", 4);
}
END_TEST

/* ---- leases -------------------------------------------------------------- */

START_TEST(LEA8_a_lease_with_many_keys_ends_in_several_entries)
{
    struct leases *ls = state_machine_leases(&quick);
    size_t n;

    state_machine_grant(&quick, 7, 10);
    put_keys(&quick, 2 * REVOKE_KEYS + 1, 7);
    ck_assert_int_eq(state_machine_revoke(&quick, 7, 0), ST_OK);
    ck_assert(quick.out.half_done);
    ck_assert_int_eq(quick.out.ending_lease, 7);
    ck_assert_uint_eq(kv_count(state_machine_kv(&quick)), REVOKE_KEYS + 1);
    /* For other commands, the lease does not exist any more. */
    ck_assert(!lease_exists(ls, 7));
    ck_assert_uint_eq(leases_count(ls), 0);
    ck_assert_ptr_null(lease_keys(ls, 7, &n));
    ck_assert_int_eq(state_machine_put(&quick, "x", "", 7), ST_LEASE_NOT_FOUND);
    ck_assert_int_eq(state_machine_acquire(&quick, "l", 7, 10, false),
                     ST_LEASE_NOT_FOUND);
    ck_assert_int_eq(state_machine_grant(&quick, 7, 10), ST_LEASE_EXIST);
    /* The leader continues the revoke. */
    state_machine_revoke(&quick, 7, quick.term);
    ck_assert(quick.out.half_done);
    state_machine_revoke(&quick, 7, quick.term);
    ck_assert(!quick.out.half_done);
    ck_assert_int_eq(quick.out.ended_lease, 7);
    ck_assert_uint_eq(kv_count(state_machine_kv(&quick)), 0);
    ck_assert_int_eq(state_machine_grant(&quick, 7, 10), ST_OK);
}
END_TEST

START_TEST(LCK_a_released_lock_is_free_though_its_lease_is_still_ending)
{
    int64_t token;

    state_machine_grant(&quick, 7, 10);
    put_keys(&quick, 2 * REVOKE_KEYS, 7);
    state_machine_acquire(&quick, "z", 7, 0, false);
    token = quick.out.lock_acquire.token;
    state_machine_release_lock(&quick, "z/7", token, false, true);
    ck_assert(quick.out.lock_release.released);
    ck_assert_int_eq(state_machine_get(&quick, "z/7").version, 0);
    ck_assert(lease_is_ending(state_machine_leases(&quick), 7));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        H1_state_does_not_depend_on_when_a_delete_is_written,
        G5_state_db_gets_the_state_after_some_entry,
        DEL1_a_large_delete_takes_effect_at_once_at_one_revision,
        DEL2_a_key_can_be_put_while_its_delete_is_pending,
        reads_skip_many_adjacent_deletes,
        DEL4_large_delete_returns_its_pairs,
        LEA8_a_lease_with_many_keys_ends_in_several_entries,
        LCK_a_released_lock_is_free_though_its_lease_is_still_ending,
    };

    return suite_run_with("pending", tests, ARRAY_LENGTH(tests), setup,
                          teardown);
}
