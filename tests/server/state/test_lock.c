/*
 * test_lock.c - names and tokens of locks, and the commands that acquire and
 * release them. LCK ids are etcd's rules, and I ids are hazards.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/state/lock.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

static struct state_machine m;

static void setup(void)
{
    state_machine_init(&m, nullptr, nullptr);
}

static void teardown(void)
{
    state_machine_release(&m);
}

static bool acquire(const char *name, int64_t lease)
{
    ck_assert_int_eq(state_machine_acquire(&m, name, lease, 0, false), ST_OK);
    return m.out.lock_acquire.acquired;
}

static struct lock_state inspect(const char *name)
{
    struct lock_state state;

    lock_inspect(applier_locks(m.applier), slice_of_text(name), &state);
    return state;
}

static bool is_holder(const char *key, int64_t token)
{
    return lock_is_holder(applier_locks(m.applier), slice_of_text(key), token);
}

static bool release(const char *key, int64_t token)
{
    ck_assert_int_eq(state_machine_release_lock(&m, key, token, false, false),
                     ST_OK);
    return m.out.lock_release.released;
}

/* A transaction of two puts; the second one is in a nested transaction. */
static enum status put_two(const char *key, int64_t lease, const char *key2,
                           int64_t lease2)
{
    Etcdserverpb__RequestOp *first =
        PUT_OP(&PUT_REQUEST(.key = text_bytes(key), .lease = lease));
    Etcdserverpb__RequestOp *second =
        PUT_OP(&PUT_REQUEST(.key = text_bytes(key2), .lease = lease2));
    Etcdserverpb__RequestOp *nested = TXN_OP(&TXN_REQUEST(ON_SUCCESS(second)));

    return state_machine_command(&m, TXN_COMMAND(ON_SUCCESS(first, nested)));
}

/* ---- names --------------------------------------------------------------- */

TEST(LCK1_the_key_is_name_and_lease_in_hex)
{
    static const struct {
        const char *name;
        int64_t lease;
        const char *key;
    } rows[] = {
        {"job", 255, "job/ff"},
        {"a/b", 0x10, "a/b/10"},
        {"job", -255, "job/-ff"},
        {"job", INT64_MAX, "job/7fffffffffffffff"},
        {"job", INT64_MIN, "job/-8000000000000000"},
        {"", 1, "/1"},
    };

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        struct slice key =
            lock_make_key(slice_of_text(rows[i].name), rows[i].lease, &m.arena);
        struct slice name;

        ck_assert(slice_is(key, rows[i].key));
        ck_assert(lock_name_of_key(key, &name));
        ck_assert(slice_is(name, rows[i].name));
        ck_assert_int_eq(lock_lease_of_key(key), rows[i].lease);
    }
}

TEST(key_without_a_slash_is_not_a_lock)
{
    struct slice name;

    ck_assert(!lock_name_of_key(slice_of_text("job"), &name));
    ck_assert(!lock_name_of_key(slice_of_text(""), &name));
    ck_assert(!lock_is_key(slice_of_text(&"job/1"[4]), 1, &name));
    state_machine_put(&m, "job", "", 0);
    ck_assert(!is_holder("job", 2));
}

/* ---- acquiring ----------------------------------------------------------- */

TEST(LCK3_key_with_the_lowest_create_revision_holds_the_lock)
{
    state_machine_grant(&m, 3, 10);
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    ck_assert(acquire("job", 3));
    ck_assert_int_eq(m.out.lock_acquire.token, 2);
    ck_assert(!m.out.lock_acquire.queued);
    ck_assert(!acquire("job", 1));
    ck_assert(m.out.lock_acquire.queued);
    ck_assert(slice_is(m.out.lock_acquire.key, "job/1"));
    ck_assert(slice_is(m.out.lock_acquire.holder, "job/3"));
    ck_assert_int_eq(m.out.lock_acquire.holder_token, 2);
    ck_assert_int_eq(m.out.lock_acquire.token, 3);
    ck_assert(!acquire("job", 2));
    ck_assert_uint_eq(inspect("job").queued, 3);
    ck_assert(release("job/3", 2));
    ck_assert(slice_is(inspect("job").holder, "job/1"));
    ck_assert(is_holder("job/1", 3));
    ck_assert(!is_holder("job/2", 4));
    ck_assert_int_eq(inspect("job").lease, 1);
}

TEST(LCK5_I11_the_same_lease_again_gets_the_same_grant)
{
    int64_t revision;

    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    for (int i = 0; i < 2; i++) { /* the second one marks the key */
        ck_assert(acquire("job", 1));
        ck_assert(!acquire("job", 2));
    }
    revision = state_machine_revision(&m);
    ck_assert(acquire("job", 1));
    ck_assert_int_eq(m.out.lock_acquire.token, 2);
    ck_assert(slice_is(m.out.lock_acquire.key, "job/1"));
    ck_assert(!acquire("job", 2)); /* a waiter keeps its place as well */
    ck_assert_int_eq(m.out.lock_acquire.token, 3);
    ck_assert_int_eq(state_machine_revision(&m), revision);
    ck_assert_uint_eq(inspect("job").queued, 2);
}

TEST(I11_a_retried_call_with_a_ttl_finds_its_lease)
{
    ck_assert_int_eq(state_machine_acquire(&m, "job", 1, 30, false), ST_OK);
    ck_assert(m.out.lock_acquire.acquired);
    ck_assert_int_eq(m.out.lock_acquire.ttl, 30);
    ck_assert_int_eq(m.out.lock_acquire.lease, 1);
    ck_assert_int_eq(state_machine_acquire(&m, "job", 1, 30, false), ST_OK);
    ck_assert(m.out.lock_acquire.acquired);
    ck_assert_int_eq(m.out.lock_acquire.token, 2);
    ck_assert_uint_eq(leases_count(state_machine_leases(&m)), 1);
}

TEST(LCK6_I7_lock_is_not_granted_without_a_live_lease)
{
    ck_assert_int_eq(state_machine_acquire(&m, "job", 5, 0, false),
                     ST_LEASE_NOT_FOUND);
    ck_assert_int_eq(state_machine_acquire(&m, "job", 5, 0, true),
                     ST_LEASE_NOT_FOUND);
    ck_assert_int_eq(state_machine_acquire(&m, "job", 0, 10, false),
                     ST_MISSING_LOCK_LEASE);
    ck_assert_int_eq(state_machine_acquire(&m, "", 5, 10, false),
                     ST_INVALID_LOCK_NAME);
    ck_assert_int_eq(
        state_machine_acquire(&m, "job", 5, LEASE_TTL_MAX_S + 1, false),
        ST_LEASE_TTL_TOO_LARGE);
    ck_assert_int_eq(state_machine_revision(&m), 1);
    ck_assert_uint_eq(leases_count(state_machine_leases(&m)), 0);
}

TEST(I7_a_waiter_whose_lease_died_is_never_granted)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    state_machine_grant(&m, 3, 10);
    acquire("job", 1);
    acquire("job", 2);
    acquire("job", 3);
    state_machine_revoke(&m, 2, 0);
    ck_assert_uint_eq(inspect("job").queued, 2);
    release("job/1", 2);
    ck_assert(slice_is(inspect("job").holder, "job/3"));
    ck_assert_int_eq(state_machine_acquire(&m, "job", 2, 0, false),
                     ST_LEASE_NOT_FOUND);
}

TEST(LCK8_the_end_of_the_lease_frees_the_lock)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    acquire("job", 1);
    acquire("job", 2);
    state_machine_revoke(&m, 1, m.term);
    ck_assert(is_holder("job/2", 3));
}

TEST(try_takes_a_free_lock_and_leaves_a_held_one)
{
    state_machine_grant(&m, 1, 10);
    ck_assert_int_eq(state_machine_acquire(&m, "job", 1, 0, true), ST_OK);
    ck_assert(m.out.lock_acquire.acquired);
    ck_assert_int_eq(state_machine_acquire(&m, "job", 2, 10, true), ST_OK);
    ck_assert(!m.out.lock_acquire.acquired);
    ck_assert(!m.out.lock_acquire.queued);
    ck_assert_int_eq(m.out.lock_acquire.token, 0);
    ck_assert(slice_is(m.out.lock_acquire.holder, "job/1"));
    ck_assert_int_eq(m.out.lock_acquire.holder_token, 2);
    ck_assert_int_eq(state_machine_revision(&m), 2);
    ck_assert(
        !lease_exists(state_machine_leases(&m), 2)); /* not granted in vain */
    ck_assert_int_eq(state_machine_acquire(&m, "job", 1, 0, true), ST_OK);
    ck_assert(m.out.lock_acquire.acquired);
}

TEST(I10_acquire_is_rejected_if_its_key_has_another_lease_or_no_lease)
{
    static const int64_t leases[] = {0, 2};

    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    for (size_t i = 0; i < ARRAY_LENGTH(leases); i++) {
        state_machine_put(&m, "job/1", "data", leases[i]);
        ck_assert_int_eq(state_machine_acquire(&m, "job", 1, 0, false),
                         ST_LOCK_LEASE_MISMATCH);
        ck_assert_int_eq(state_machine_acquire(&m, "job", 1, 0, true),
                         ST_LOCK_LEASE_MISMATCH);
        ck_assert_int_eq(state_machine_get(&m, "job/1").lease, leases[i]);
        ck_assert(slice_is(state_machine_get(&m, "job/1").value, "data"));
        ck_assert(!inspect("job").held);
    }
    state_machine_delete(&m, "job/1", nullptr);
    ck_assert(acquire("job", 1));
}

/* ---- other keys below the name ------------------------------------------- */

TEST(keys_below_the_name_that_are_not_lock_keys_do_not_hold_the_lock)
{
    static const struct {
        const char *key;
        int64_t lease;
    } rows[] = {
        {"job/last-run", 0}, {"job/1", 0},      {"job/b", 10},  {"job/a/a", 10},
        {"job/0a", 10},      {"job/A", 10},     {"job/", 10},   {"job", 10},
        {"job/-a", 10},      {"job/a/b/a", 10}, {"jobs/a", 10}, {"job/a ", 10},
    };

    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    state_machine_grant(&m, 10, 10);
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        int64_t token;

        ck_assert_int_eq(state_machine_put(&m, rows[i].key, "", rows[i].lease),
                         ST_OK);
        token = state_machine_get(&m, rows[i].key).create_revision;
        ck_assert(!inspect("job").held);
        ck_assert(acquire("job", 2));
        ck_assert_uint_eq(inspect("job").queued, 1);
        ck_assert(release("job/2", m.out.lock_acquire.token));
        if (strcmp(rows[i].key, "jobs/a") != 0 &&
            strcmp(rows[i].key, "job/a/a") != 0 &&
            strcmp(rows[i].key, "job/a/b/a") != 0) { /* locks of other names */
            ck_assert(!is_holder(rows[i].key, token));
            ck_assert(!release(rows[i].key, token));
            ck_assert_int_eq(state_machine_get(&m, rows[i].key).create_revision,
                             token);
        }
        state_machine_delete(&m, rows[i].key, nullptr);
    }
}

TEST(locks_in_a_tree_of_names_are_independent)
{
    for (int64_t i = 1; i <= 4; i++) {
        state_machine_grant(&m, i, 10);
    }
    ck_assert(acquire("db/backup", 1));
    ck_assert(acquire("db", 2));
    ck_assert(acquire("db/backup/daily", 3));
    ck_assert(!acquire("db", 4));
    ck_assert_uint_eq(inspect("db").queued, 2);
    ck_assert_uint_eq(inspect("db/backup").queued, 1);
    ck_assert(slice_is(inspect("db").holder, "db/2"));
}

/* The holder would not notice, and the next waiter would get the lock. */
TEST(I9_a_put_cannot_take_the_lease_of_a_lock_key_away)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    ck_assert(acquire("job", 1));
    ck_assert(!acquire("job", 2));
    ck_assert_int_eq(state_machine_put(&m, "job/1", "owner", 1), ST_OK);
    for (int64_t lease = 0; lease <= 2; lease += 2) {
        ck_assert_int_eq(state_machine_put(&m, "job/1", "", lease),
                         ST_LOCK_LEASE_IMMUTABLE);
        ck_assert_int_eq(put_two("data", 0, "job/1", lease),
                         ST_LOCK_LEASE_IMMUTABLE);
    }
    ck_assert(is_holder("job/1", 2));
    ck_assert_int_eq(state_machine_revision(&m), 4);
}

/* The key would get ahead of the holder, with a lower token. */
TEST(I9_a_put_cannot_make_a_lock_key_of_an_older_key)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    for (int64_t lease = 0; lease <= 2; lease += 2) {
        ck_assert_int_eq(state_machine_put(&m, "job/1", "data", lease), ST_OK);
        ck_assert(acquire("job", 2));
        ck_assert_int_eq(state_machine_put(&m, "job/1", "", 1),
                         ST_LOCK_LEASE_IMMUTABLE);
        ck_assert_int_eq(put_two("data", 0, "job/1", 1),
                         ST_LOCK_LEASE_IMMUTABLE);
        ck_assert(is_holder("job/2", 3));
    }
    state_machine_delete(&m, "job/1", nullptr);
    ck_assert_int_eq(state_machine_put(&m, "job/1", "", 1), ST_OK);
    ck_assert(is_holder("job/2", 3));
    ck_assert_uint_eq(inspect("job").queued, 2);
}

/*
 * Both keys would hold the lock with one token, and two of etcd's mutexes
 * would hold it at once.
 */
TEST(I9_a_transaction_cannot_put_two_keys_of_one_lock)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    ck_assert_int_eq(put_two("job/1", 1, "job/2", 2), ST_DUPLICATE_LOCK_KEY);
    ck_assert_int_eq(put_two("/1", 1, "/2", 2), ST_DUPLICATE_LOCK_KEY);
    ck_assert_int_eq(state_machine_revision(&m), 1);
    ck_assert_int_eq(put_two("job/1", 1, "job/2", 1), ST_OK);
    ck_assert_int_eq(put_two("a/1", 1, "a/b/2", 2), ST_OK);
    ck_assert_uint_eq(locks_held(applier_locks(m.applier)), 3);
    ck_assert_uint_eq(locks_waiting(applier_locks(m.applier)), 0);
}

/*
 * The first in the queue is the oldest key, not the lowest one. Keys of
 * one lock never count for another.
 */
TEST(held_locks_and_waiters_are_counted)
{
    const struct locks *locks = applier_locks(m.applier);

    state_machine_grant(&m, 1, 60);
    state_machine_grant(&m, 2, 60);
    acquire("a", 1);
    acquire("a", 2);
    acquire("a/b", 2);
    ck_assert_uint_eq(locks_held(locks), 2);
    ck_assert_uint_eq(locks_waiting(locks), 1);
    ck_assert_int_eq(state_machine_revoke(&m, 1, 0), ST_OK);
    ck_assert_uint_eq(locks_held(locks), 2);
    ck_assert_uint_eq(locks_waiting(locks), 0);
    ck_assert_int_eq(state_machine_revoke(&m, 2, 0), ST_OK);
    ck_assert_uint_eq(locks_held(locks), 0);
    ck_assert_uint_eq(locks_waiting(locks), 0);
}

TEST(long_queues_are_served_in_order)
{
    static const char *const names[] = {"l", "l/", "m", "l/l"};
    const int64_t n = 300;

    for (int64_t i = n; i > 0; i--) {
        state_machine_grant(&m, i, 10);
        for (size_t k = 0; k < ARRAY_LENGTH(names); k++) {
            acquire(names[k], i);
        }
    }
    for (int64_t i = n; i > 0; i--) {
        for (size_t k = 0; k < ARRAY_LENGTH(names); k++) {
            ck_assert_int_eq(inspect(names[k]).lease, i);
            ck_assert_uint_eq(inspect(names[k]).queued, (size_t)i);
        }
        state_machine_revoke(&m, i, 0);
    }
    ck_assert(!inspect("l").held);
}

/* If the other keys were visited each time, this test would take minutes. */
TEST(many_other_keys_below_the_name_do_not_slow_the_lock_down)
{
    char key[32];

    kv_begin(state_machine_kv(&m));
    for (int i = 0; i < 200000; i++) {
        Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
        Etcdserverpb__PutResponse rs = ETCDSERVERPB__PUT_RESPONSE__INIT;

        rq.key.data = (uint8_t *)key;
        rq.key.len = (size_t)snprintf(key, sizeof(key), "job/%06d", i);
        ck_assert_int_eq(kv_put(state_machine_kv(&m), &rq, &m.arena, &rs),
                         ST_OK);
    }
    kv_end(state_machine_kv(&m));
    state_machine_grant(&m, 1, 10);
    for (int i = 0; i < 20000; i++) {
        ck_assert(acquire("job", 1));
        ck_assert(release("job/1", m.out.lock_acquire.token));
    }
}

TEST(keys_put_by_etcd_clients_are_in_the_same_queue)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    state_machine_put(&m, "job/1", "", 1); /* as etcd's mutex does it */
    ck_assert(!acquire("job", 2));
    state_machine_delete(&m, "job/1", nullptr); /* LCK9 */
    ck_assert(is_holder("job/2", 3));
}

/* ---- modes --------------------------------------------------------------- */

static const struct slice ann = {(const uint8_t *)"ann", 3};

/* 'x', 's', or a digit for the permits. */
static uint32_t mode_of(char mode)
{
    return mode == 'x'   ? LOCK_EXCLUSIVE
           : mode == 's' ? LOCK_SHARED
                         : (uint32_t)(mode - '0');
}

static struct slice value_of(char mode)
{
    return lock_make_value(mode_of(mode), ann, &m.arena);
}

static enum status ask(int64_t lease, struct slice value, bool try_only,
                       bool campaign)
{
    return state_machine_command(
        &m, ACQUIRE_COMMAND(.name = text_bytes("job"), .lease = lease,
                            .ttl = 10, .value = bytes_of(value),
                            .try_only = try_only, .campaign = campaign));
}

/* Request i gets the lease 9 - i, so keys are not in the order of the queue. */
static void enqueue(const char *modes)
{
    for (int i = 0; modes[i] != '\0'; i++) {
        ck_assert_int_eq(ask(9 - i, value_of(modes[i]), false, false), ST_OK);
    }
}

/* 'H' for each holder and 'w' for each waiter. */
static void assert_queue(const struct locks *locks, const char *wanted)
{
    struct lock_key k = {};
    char found[16] = "";
    size_t n = 0;

    while (lock_seek_key(locks, slice_of_text("job"), k.token + 1, &k)) {
        found[n++] = lock_is_holder(locks, k.key, k.token) ? 'H' : 'w';
    }
    ck_assert_str_eq(found, wanted);
    ck_assert_uint_eq(locks_waiting(locks), n - strspn(wanted, "H"));
}

static bool load_pair(void *locks, const struct kv_change *pair)
{
    locks_load(locks, pair, applier_revmeta(m.applier));
    return true;
}

#define QUEUE_MAX 4

static const char all_modes[] = "xs23";

/* A queue by the rules of lock.h, without an index. */
struct model {
    struct lock_key keys[QUEUE_MAX];
    size_t n;
};

static bool would_hold(const struct model *q, size_t n_older, uint32_t mode)
{
    for (size_t i = 0; i < n_older; i++) {
        if (q->keys[i].mode != mode) {
            return false;
        }
    }
    return n_older < mode;
}

static bool is_same_key(const struct lock_key *k, const struct lock_key *wanted)
{
    return slice_equal(k->key, wanted->key) && k->token == wanted->token &&
           k->lease == wanted->lease && k->mode == wanted->mode &&
           k->holds == wanted->holds;
}

static bool agrees_with_model(const struct locks *l, const struct model *q)
{
    struct slice name = slice_of_text("job");
    struct lock_key k = {};
    struct lock_state ls;
    size_t holders = 0;
    bool ok = true;

    for (size_t i = 0; i < q->n; i++) {
        struct lock_key wanted = q->keys[i];

        wanted.holds = would_hold(q, i, wanted.mode);
        holders += wanted.holds;
        ok &= lock_seek_key(l, name, k.token + 1, &k);
        ok &= is_same_key(&k, &wanted);
        ok &= locks_find_key(l, k.lock_number, k.token, k.lease, &k);
        ok &= is_same_key(&k, &wanted);
        for (size_t j = 0; j < q->n; j++) {
            ok &= lock_is_holder(l, wanted.key, q->keys[j].token) ==
                  (wanted.holds && j == i);
        }
    }
    for (const char *c = all_modes; *c != '\0'; c++) {
        ok &= lock_has_capacity(l, name, mode_of(*c)) ==
              would_hold(q, q->n, mode_of(*c));
    }
    lock_inspect(l, name, &ls);
    ok &= !lock_seek_key(l, name, k.token + 1, &k) && ls.held == (q->n > 0);
    ok &= ls.queued == q->n && ls.holders == holders;
    ok &= locks_waiting(l) == q->n - holders;
    return ok && (q->n == 0 ||
                  (ls.token == q->keys[0].token && ls.mode == q->keys[0].mode));
}

/* Checks the index of the applier, and the one that a restart would build. */
static void check_model(const struct model *q, const char *modes)
{
    struct locks *loaded = locks_new();

    kv_each(state_machine_kv(&m), load_pair, loaded);
    locks_loaded(loaded);
    ck_assert_msg(agrees_with_model(applier_locks(m.applier), q) &&
                      agrees_with_model(loaded, q),
                  "%s, with %zu keys left", modes, q->n);
    locks_free(loaded);
}

/* Each of the 256 queues of four keys, and each key as the first to leave. */
TEST(holders_are_the_front_of_each_queue_also_after_a_restart)
{
    for (size_t n = 0; n < 256 * QUEUE_MAX; n++) {
        char modes[QUEUE_MAX + 1] = "";
        struct model q = {};

        for (size_t i = 0; i < QUEUE_MAX; i++) {
            struct lock_key *k = &q.keys[q.n++];

            modes[i] = all_modes[(n >> 2 * i) % 4];
            k->mode = mode_of(modes[i]);
            k->lease = 9 - (int64_t)i;
            k->key = lock_make_key(slice_of_text("job"), k->lease, &m.arena);
            k->token = state_machine_revision(&m) + 1;
            (void)ask(k->lease, value_of(modes[i]), false, false);
            ck_assert(m.out.lock_acquire.acquired ==
                      would_hold(&q, i, k->mode));
        }
        check_model(&q, modes);
        while (q.n > 0) {
            size_t i = n / 256 % q.n;

            state_machine_revoke(&m, q.keys[i].lease, 0);
            memmove(&q.keys[i], &q.keys[i + 1], (--q.n - i) * sizeof(*q.keys));
            check_model(&q, modes);
        }
    }
}

/* A backup of etcd may have such keys. */
TEST(keys_with_the_same_token_leave_their_queue_in_any_order)
{
    static const char *const keys[] = {"job/1", "job/2", "job/3"};
    struct locks *l = locks_new();

    for (int i = 0; i < 3; i++) {
        load_pair(l, &(struct kv_change){.key = slice_of_text(keys[i]),
                                         .create_revision = 2,
                                         .lease = i + 1});
    }
    locks_loaded(l);
    for (int i = 2; i >= 0; i -= 2) {
        locks_update(l,
                     &(struct kv_change){.key = slice_of_text(keys[i]),
                                         .previous_lease = i + 1,
                                         .replaced.create_revision = 2},
                     0);
        ck_assert_uint_eq(locks_waiting(l), (size_t)i / 2);
    }
    locks_free(l);
}

TEST(ELE3_campaign_with_an_unchanged_value_needs_no_further_revision)
{
    for (int i = 0; i < 3; i++) { /* the second one marks the key */
        ck_assert_int_eq(ask(1, ann, false, true), ST_OK);
    }
    ck_assert_int_eq(state_machine_revision(&m), 3);
}

TEST(try_joins_holders_of_its_mode_but_overtakes_no_waiter)
{
    enqueue("s");
    ck_assert_int_eq(ask(1, value_of('2'), true, false), ST_OK);
    ck_assert(!m.out.lock_acquire.acquired);
    ck_assert_int_eq(ask(2, value_of('s'), true, false), ST_OK);
    ck_assert(m.out.lock_acquire.acquired);
    ck_assert_int_eq(m.out.lock_acquire.holder_token, 2);
    ck_assert_int_eq(ask(3, value_of('x'), false, false), ST_OK);
    ck_assert_int_eq(ask(4, value_of('s'), true, false), ST_OK);
    assert_queue(applier_locks(m.applier), "HHw");
}

static void revoke_at(int64_t lease, uint32_t time_s)
{
    Pawl__Command__V1__Command *cmd = REVOKE_COMMAND(.id = lease);

    cmd->time = time_s;
    ck_assert_int_eq(state_machine_command(&m, cmd), ST_OK);
}

TEST(lock_is_held_since_its_grant_not_since_its_request)
{
    struct lock_key k;

    enqueue("xss");
    revoke_at(9, 100);
    revoke_at(8, 200);
    ck_assert(
        lock_seek_key(applier_locks(m.applier), slice_of_text("job"), 0, &k));
    ck_assert_int_eq(k.since_s, 100);
}

TEST(lease_has_one_mode_and_one_permit)
{
    enqueue("2");
    ck_assert_int_eq(ask(9, value_of('2'), false, false), ST_OK);
    ck_assert_int_eq(m.out.lock_acquire.token, 2);
    ck_assert_int_eq(ask(9, value_of('s'), false, false),
                     ST_LOCK_MODE_MISMATCH);
    /* These are the requests of etcd's Lock and Campaign. */
    ck_assert_int_eq(ask(9, slice_of_text(""), false, false),
                     ST_LOCK_MODE_MISMATCH);
    ck_assert_int_eq(ask(9, ann, false, true), ST_LOCK_MODE_MISMATCH);
    ck_assert_int_eq(ask(1, value_of('2'), false, true), ST_INVALID_LOCK_MODE);
    assert_queue(applier_locks(m.applier), "H");
}

/* The index would differ from the one that a restart builds. */
TEST(put_cannot_change_the_mode_of_a_lock_key)
{
    enqueue("ss");
    ck_assert_int_eq(state_machine_put(&m, "job/9", "", 9),
                     ST_LOCK_MODE_MISMATCH);
    ck_assert_int_eq(put_two("data", 0, "job/8", 8), ST_LOCK_MODE_MISMATCH);
    ck_assert_int_eq(
        state_machine_put(&m, "job/9", "pawl-lock: shared\nbob", 9), ST_OK);
    ck_assert_int_eq(state_machine_command(
                         &m, PUT_COMMAND(.key = text_bytes("job/9"), .lease = 9,
                                         .ignore_value = true)),
                     ST_OK);
}

TEST(ordinary_key_may_get_a_value_that_looks_like_a_mode)
{
    state_machine_put(&m, "data", "1", 0);
    ck_assert_int_eq(state_machine_put(&m, "data", "pawl-lock: shared", 0),
                     ST_OK);
}

TEST(only_an_exact_first_line_is_a_mode)
{
    static const struct {
        const char *value;
        uint32_t mode;
        const char *owner; /* NULL: all of it, and it is a campaign */
    } rows[] = {
        {"", LOCK_EXCLUSIVE, ""},
        {"pawl-lock: exclusive\na\nb", LOCK_EXCLUSIVE, "a\nb"},
        {"pawl-lock: shared", LOCK_SHARED, ""},
        {"pawl-lock: permits=1000000\nann", 1000000, "ann"},
        {"host1:5432", LOCK_EXCLUSIVE, nullptr},
        {"pawl-lock: shared!", LOCK_EXCLUSIVE, nullptr},
        {"pawl-lock: permits=", LOCK_EXCLUSIVE, nullptr},
        {"pawl-lock: permits=02", LOCK_EXCLUSIVE, nullptr},
        {"pawl-lock: permits=2x", LOCK_EXCLUSIVE, nullptr},
        {"pawl-lock: permits=90", 90, ""},
        {"pawl-lock: permits=4294967295", LOCK_EXCLUSIVE, nullptr},
    };
    const struct slice cut = {(const uint8_t *)"pawl-lock: permits=23", 20};

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        struct lock_value v = lock_parse_value(slice_of_text(rows[i].value));

        ck_assert_uint_eq(v.mode, rows[i].mode);
        ck_assert(v.is_campaign == (rows[i].owner == nullptr));
        ck_assert(
            slice_is(v.owner, v.is_campaign ? rows[i].value : rows[i].owner));
    }
    ck_assert_uint_eq(lock_parse_value(cut).mode, 2);
}

TEST(each_permit_may_write_and_a_shared_token_may_only_read)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__TxnRequest reads = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__TxnRequest nested = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT, *list = &op;

    enqueue("22s");
    m.fence_key = "job/8";
    m.fence_token = 3;
    ck_assert_int_eq(state_machine_put(&m, "data", "", 0), ST_OK);
    state_machine_revoke(&m, 9, 0);
    state_machine_revoke(&m, 8, 0);
    m.fence_key = "job/7";
    m.fence_token = 4;
    ck_assert_int_eq(state_machine_put(&m, "data", "", 0),
                     ST_SHARED_LOCK_READ_ONLY);
    ck_assert_int_eq(put_two("a", 0, "b", 0), ST_SHARED_LOCK_READ_ONLY);
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_TXN;
    cmd.txn = &reads;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    op.request_txn = &nested;
    reads.success = &list;
    reads.n_success = 1;
    ck_assert_int_eq(state_machine_command(&m, &cmd), ST_OK);
}

/* Therefore etcd's and pawl's read-write locks must not be mixed. */
TEST(keys_of_etcds_rwmutex_are_not_lock_keys)
{
    state_machine_grant(&m, 1, 10);
    state_machine_put(&m, "job/write/1700000000", "", 1);
    enqueue("s");
    assert_queue(applier_locks(m.applier), "H");
}

/* ---- releasing ----------------------------------------------------------- */

TEST(I12_release_with_an_old_token_removes_no_key)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    acquire("job", 1);
    ck_assert(release("job/1", 2));
    acquire("job", 2);
    acquire("job", 1); /* job/1 again, with a new token, and waits */
    ck_assert(!release("job/1", 2));
    ck_assert(!release("job/2", 2));
    ck_assert(!release("job/9", 4));
    ck_assert_uint_eq(inspect("job").queued, 2);
    ck_assert(release("job/1", 5));
    ck_assert_uint_eq(inspect("job").queued, 1);
}

TEST(a_waiter_that_gives_up_keeps_a_lock_it_got_meanwhile)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    acquire("job", 1);
    acquire("job", 2);
    state_machine_command(
        &m, RELEASE_COMMAND(.key = text_bytes("job/1"), .token = 2,
                            .only_if_waiting = true, .after_all_keys = true));
    state_machine_release_lock(&m, "job/1", 2, true, true);
    ck_assert(is_holder("job/1", 2));
    ck_assert(!m.out.lock_release.released);
    ck_assert(lease_exists(state_machine_leases(&m), 1));
    state_machine_release_lock(&m, "job/2", 3, true, false);
    ck_assert(m.out.lock_release.released);
    ck_assert(lease_exists(state_machine_leases(&m), 2));
    ck_assert_uint_eq(inspect("job").queued, 1);
}

static bool abandon(const char *key, int64_t token)
{
    Pawl__Command__V1__Command *cmd =
        RELEASE_COMMAND(.key = text_bytes(key), .token = token,
                        .only_if_waiting = true, .abandoned = true);

    ck_assert_int_eq(state_machine_command(&m, cmd), ST_OK);
    return m.out.lock_release.released;
}

TEST(abandoned_lock_is_released_unless_its_lease_asked_again)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    ck_assert(acquire("job", 1));
    ck_assert(m.out.lock_acquire.created);
    ck_assert(abandon("job/1", 2));
    ck_assert(!inspect("job").held);
    ck_assert(acquire("job", 2));
    ck_assert(acquire("job", 2));
    ck_assert(!m.out.lock_acquire.created);
    ck_assert(!abandon("job/2", 4));
    ck_assert(is_holder("job/2", 4));
}

TEST(retried_try_keeps_the_owner_and_protects_the_lock_from_the_first_call)
{
    enqueue("x");
    ck_assert_int_eq(ask(9, slice_of_text(""), true, false), ST_OK);
    ck_assert(slice_equal(state_machine_get(&m, "job/9").value, value_of('x')));
    ck_assert(!abandon("job/9", 2));
}

TEST(expiry_revokes_a_lease_that_the_last_applied_entry_has_granted)
{
    state_machine_grant(&m, 1, 10);
    ck_assert_int_eq(
        state_machine_command(
            &m, REVOKE_COMMAND(.id = 1, .expiry_term = m.term,
                               .applied_index = applier_index(m.applier))),
        ST_OK);
}

TEST(release_can_end_the_lease_too)
{
    state_machine_acquire(&m, "job", 1, 10, false);
    state_machine_put(&m, "with/it", "", 1);
    ck_assert_int_eq(state_machine_release_lock(&m, "job/1", 2, false, true),
                     ST_OK);
    ck_assert(m.out.lock_release.released);
    ck_assert(!lease_exists(state_machine_leases(&m), 1));
    ck_assert_uint_eq(kv_count(state_machine_kv(&m)), 0);
    ck_assert_int_eq(state_machine_revision(&m), 4); /* one revision for both */
}

TEST(revoke_deletes_any_number_of_keys)
{
    for (int n = 0; n <= 33; n++) {
        state_machine_grant(&m, 1, 10);
        for (int i = 0; i < n; i++) {
            state_machine_put(&m, arena_printf(&m.arena, "key%d", i), "", 1);
        }
        state_machine_revoke(&m, 1, 0);
        ck_assert_uint_eq(kv_count(state_machine_kv(&m)), 0);
    }
}

/* ---- tokens -------------------------------------------------------------- */

TEST(I9_tokens_rise_with_every_grant)
{
    int64_t last = 0;

    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    for (int i = 0; i < 20; i++) {
        int64_t lease = 1 + i % 2;
        const char *key = lease == 1 ? "job/1" : "job/2";

        ck_assert(acquire("job", lease));
        ck_assert_int_gt(m.out.lock_acquire.token, last);
        last = m.out.lock_acquire.token;
        if (i % 3 == 0) {
            state_machine_delete(&m, "job/", "job0");
        } else {
            release(key, last);
        }
    }
}

/* Lease 1 holds the lock job, with token 2, and lease 2 waits. The recovery may
 * have lost their renewals, and that the lock was passed on. */
static void recover_with_holder_and_waiter(void)
{
    for (int64_t i = 1; i <= 3; i++) {
        state_machine_grant(&m, i, 10 * i);
    }
    acquire("job", 1);
    acquire("job", 2);
    state_machine_put(&m, "service", "", 3);
    state_machine_checkpoint(&m, 1, 1, 1); /* lease 1 has 1 ms left */
    ck_assert_int_eq(state_machine_command(&m, SKIP_COMMAND(.revision = 1000)),
                     ST_OK);
    state_machine_grant(&m, 4, 100);
}

TEST(I9_orphaned_leases_keep_their_places_for_their_full_ttl)
{
    struct leases *ls = state_machine_leases(&m);
    int64_t id;

    recover_with_holder_and_waiter();
    ck_assert(!acquire("job", 4));
    ck_assert_int_eq(m.out.lock_acquire.token, 1001);
    leases_start_clock(ls, 0, 0, 0);
    for (int64_t i = 1; i <= 3; i++) {
        uint64_t end_ms = (uint64_t)i * 10000;

        ck_assert_int_eq(lease_renew(ls, i, end_ms - 1), 0);
        ck_assert_uint_eq(leases_expired(ls, end_ms - 1, &id, 1, 100), 0);
        ck_assert_uint_eq(leases_expired(ls, end_ms, &id, 1, 100), 1);
        ck_assert_int_eq(id, i);
        ck_assert(is_holder("job/4", 1001) == (i > 2));
        ck_assert_uint_eq(lease_key_count(ls, i), 1);
        ck_assert_int_eq(state_machine_revoke(&m, i, m.term), ST_OK);
    }
}

TEST(I9_orphaned_leases_and_their_tokens_are_rejected)
{
    recover_with_holder_and_waiter();
    ck_assert_int_eq(state_machine_put(&m, "service", "", 3),
                     ST_LEASE_NOT_FOUND);
    ck_assert_int_eq(state_machine_put(&m, "service", "", 4), ST_OK);
    ck_assert_int_eq(state_machine_acquire(&m, "job", 1, 0, false),
                     ST_LEASE_NOT_FOUND);
    ck_assert_int_eq(state_machine_acquire(&m, "job", 2, 10, false),
                     ST_LEASE_NOT_FOUND);
    for (int64_t i = 1; i <= 2; i++) {
        const char *key = i == 1 ? "job/1" : "job/2";

        ck_assert(is_holder(key, i + 1));
        m.fence_key = key;
        m.fence_token = i + 1;
        ck_assert_int_eq(state_machine_put(&m, "data", "", 0), ST_FENCED);
        m.fence_key = nullptr;
        ck_assert(release(key, i + 1));
    }
    ck_assert(acquire("job", 4));
}

TEST(I8_a_write_under_an_old_token_is_rejected)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    acquire("job", 1);
    m.fence_key = "job/1";
    m.fence_token = 2;
    ck_assert_int_eq(state_machine_put(&m, "data", "first", 0), ST_OK);
    m.fence_key = nullptr;
    acquire("job", 2);
    state_machine_revoke(&m, 1, 0); /* its holder slept past the end */
    m.fence_key = "job/1";
    ck_assert_int_eq(state_machine_put(&m, "data", "late", 0), ST_FENCED);
    ck_assert_str_eq(m.out.text,
                     "pawl: stale or invalid fencing token: write rejected: "
                     "lock \"job\", token 2, the holder's token is 4");
    ck_assert_int_eq(state_machine_delete(&m, "data", nullptr), ST_FENCED);
    ck_assert_int_eq(state_machine_grant(&m, 9, 10), ST_FENCED);
    ck_assert(slice_is(state_machine_get(&m, "data").value, "first"));
    ck_assert(!lease_exists(state_machine_leases(&m), 9));
    m.fence_key = "job/2";
    m.fence_token = 4;
    ck_assert_int_eq(state_machine_put(&m, "data", "second", 0), ST_OK);
}

TEST(I8_I9_an_old_token_of_the_same_key_is_rejected)
{
    state_machine_grant(&m, 1, 10);
    acquire("job", 1);
    state_machine_delete(&m, "job/1", nullptr);
    acquire("job", 1); /* the same lease, the same key, another grant */
    ck_assert(!is_holder("job/1", 2));
    ck_assert(is_holder("job/1", 4));
    m.fence_key = "job/1";
    m.fence_token = 2;
    ck_assert_int_eq(state_machine_put(&m, "data", "", 0), ST_FENCED);
    m.fence_token = 5;
    ck_assert_int_eq(state_machine_put(&m, "data", "", 0), ST_FENCED);
    m.fence_token = 4;
    ck_assert_int_eq(state_machine_put(&m, "data", "", 0), ST_OK);
}

TEST(I8_token_of_a_waiter_does_not_permit_a_fenced_write)
{
    state_machine_grant(&m, 1, 10);
    state_machine_grant(&m, 2, 10);
    acquire("job", 1);
    acquire("job", 2);
    m.fence_key = "job/2";
    m.fence_token = 3;
    ck_assert_int_eq(state_machine_put(&m, "data", "", 0), ST_FENCED);
    m.fence_key = "nobody/1";
    ck_assert_int_eq(state_machine_put(&m, "data", "", 0), ST_FENCED);
    ck_assert_str_eq(m.out.text,
                     "pawl: stale or invalid fencing token: write rejected: "
                     "lock \"nobody\", token 3, the lock is free");
    m.fence_key = "no\xff\"lock";
    ck_assert_int_eq(state_machine_put(&m, "data", "", 0), ST_FENCED);
    ck_assert_ptr_nonnull(strstr(m.out.text, "\"no\\xff\\x22lock\""));
    m.fence_key = arena_printf(&m.arena, "job/%01000d", 1);
    ck_assert_int_eq(state_machine_put(&m, "data", "", 0), ST_FENCED);
    m.fence_key = "";
    ck_assert_int_eq(state_machine_put(&m, "data", "", 0), ST_FENCED);
}

int main(void)
{
    return suite_run(setup, teardown);
}
