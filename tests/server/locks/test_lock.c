/*
 * test_lock.c - calls that wait for a lock: when they get it, and which keys
 * are left when a client disconnects.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/locks/waiters.h"
#include "tests/server/fixture/lockers.h"
#include "tests/suite.h"

/* Acquire a free lock as a client. */
static void hold(struct call *r, const char *name)
{
    start_acquire(r, name, 0);
    one_node_until(r->closed);
    ck_assert_int_eq(r->code, GRPC_OK);
    ck_assert(r->acquired);
}

static void propose_release(struct fake_write *x, const struct call *held)
{
    one_node_propose(
        x, RELEASE_COMMAND(.key = text_bytes(held->key), .token = held->token));
}

/* ---- waiting for a lock -------------------------------------------------- */

TEST(waiter_gets_the_lock_when_it_is_released)
{
    struct call holder, waiter;
    struct fake_write release;

    hold(&holder, "job");
    start_acquire(&waiter, "job", 0);
    one_node_until(queued("job") == 2);
    propose_release(&release, &holder);
    one_node_until(waiter.closed);
    ck_assert(waiter.acquired);
    ck_assert_int_eq(inspect("job").token, waiter.token);
}

/* The lease may have expired while this machine slept. */
TEST(grant_after_a_sleep_is_sent_when_the_lease_is_renewed)
{
    struct call holder, waiter;
    struct fake_write release;

    hold(&holder, "job");
    start_acquire(&waiter, "job", 0);
    one_node_until(queued("job") == 2);
    one_node.slept_ms = 30000;
    propose_release(&release, &holder);
    one_node_settle();
    ck_assert_uint_eq(queued("job"), 1);
    ck_assert(!waiter.closed);
    one_node_pass_ms(50);
    one_node_until(waiter.closed);
    ck_assert(waiter.acquired);
}

/*
 * The release of the holder is in the log before the removal of the waiter. So
 * the waiter becomes the holder, gets a response, and keeps the lock.
 */
TEST(waiter_granted_while_it_leaves_keeps_the_lock)
{
    struct call holder, waiter;
    struct fake_write release;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.ttl = 60);
    uint64_t batch;

    rq.wait_ms = 1;
    hold(&holder, "job");
    start_acquire_with(&waiter, "job", rq);
    one_node_until(queued("job") == 2);
    one_node.disk_hangs = true;
    propose_release(&release, &holder);
    node_round(one_node.node);
    batch = one_node.batch;
    one_node_until(one_node.batch > batch); /* the wait has timed out */
    one_node.disk_hangs = false;
    ck_assert_int_eq(call_wait(&waiter), GRPC_OK);
    ck_assert(waiter.acquired);
    one_node_until(one_node.stable == one_node.batch);
    one_node_pass_ms(500);
    ck_assert_uint_eq(queued("job"), 1);
    ck_assert_int_eq(inspect("job").token, waiter.token);
    ck_assert(lease_exists(applier_leases(one_node.applier), waiter.lease));
}

TEST(waiter_that_times_out_leaves_no_key)
{
    struct call holder, waiter;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.ttl = 60);

    rq.wait_ms = 1;
    hold(&holder, "job");
    start_acquire_with(&waiter, "job", rq);
    one_node_until(waiter.closed);
    ck_assert_str_eq(waiter.text, status_text(ST_LOCK_WAIT_TIMEOUT));
    ck_assert_uint_eq(queued("job"), 1);
    ck_assert_uint_eq(leases_count(applier_leases(one_node.applier)), 1);
}

/* The first call ends by its wait_ms (0), or its client disconnects (1). */
TEST(waiter_with_keep_place_stays_before_later_waiters, .runs = 2)
{
    struct call holder, first, later;
    struct fake_write release;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.lease = 7, .ttl = 60);
    Pawl__V1__AcquireRequest plain = ACQUIRE_REQUEST(.ttl = 60);
    size_t n = 1;

    rq.keep_place = true;
    rq.wait_ms = _i == 0 ? 1 : 0;
    hold(&holder, "job");
    start_acquire_with(&first, "job", rq);
    if (_i == 0) {
        one_node_until(first.closed);
        ck_assert_int_eq(first.code, GRPC_OK);
        ck_assert(!first.acquired);
    } else {
        one_node_until(queued("job") == 2);
        rpc_call_cancel(first.call);
    }
    one_node_until((waiters_oldest_ms(one_node.api->waiters, &n), n == 0));
    start_acquire_with(&later, "job", plain);
    one_node_until(queued("job") == 3);
    propose_release(&release, &holder);
    one_node_until(queued("job") == 2);
    rq.wait_ms = rq.ttl = 0;
    start_acquire_with(&first, "job", rq);
    one_node_until(first.closed);
    ck_assert(first.acquired);
    ck_assert(!later.closed);
    rpc_call_cancel(later.call);
}

/* The disk hangs while the acquire is proposed (0), or the removal (1). */
TEST(wait_ends_in_time_while_its_proposal_is_not_applied, .runs = 2)
{
    struct call holder, waiter;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.ttl = 60);

    rq.wait_ms = 100;
    hold(&holder, "job");
    one_node.disk_hangs = _i == 0;
    start_acquire_with(&waiter, "job", rq);
    one_node_until(one_node.disk_hangs || queued("job") == 2);
    one_node.disk_hangs = true;
    one_node_until(waiter.closed);
    ck_assert_str_eq(waiter.text, status_text(ST_TIMEOUT));
    one_node.disk_hangs = false;
    one_node_put("after the acquire", "", 0);
    one_node_until(queued("job") == 1);
}

/* Without a tick, the lease is not renewed. */
TEST(wait_ends_in_time_while_its_lease_is_not_confirmed)
{
    struct call holder, waiter;
    struct fake_write release;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.ttl = 60);

    rq.wait_ms = 300;
    hold(&holder, "job");
    start_acquire_with(&waiter, "job", rq);
    one_node_until(queued("job") == 2);
    one_node.slept_ms = 30000;
    propose_release(&release, &holder);
    one_node_until(queued("job") == 1);
    one_node_until(waiter.closed);
    ck_assert(!waiter.acquired);
    one_node_until(queued("job") == 0);
}

TEST(lock_below_another_lock_does_not_hold_it)
{
    struct call below, above;

    hold(&below, "a/b");
    hold(&above, "a");
}

TEST(try_returns_at_once_while_another_call_waits_with_its_lease)
{
    struct call holder, waiter, try;
    struct fake_write release;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.lease = 5);

    one_node_grant(5, 60);
    hold(&holder, "job");
    start_acquire_with(&waiter, "job", rq);
    one_node_until(queued("job") == 2);
    rq.try_only = true;
    start_acquire_with(&try, "job", rq);
    ck_assert_int_eq(call_wait(&try), GRPC_OK);
    ck_assert(!try.acquired);
    propose_release(&release, &holder);
    one_node_until(waiter.closed); /* its key was still in the queue */
    ck_assert(waiter.acquired);
}

/* The lease existed before. The end of the wait must not revoke it, because
 * other keys may be attached to it. */
TEST(lease_that_the_lock_did_not_grant_outlives_the_wait)
{
    struct call holder, waiter;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.lease = 5, .ttl = 60);

    one_node_grant(5, 60);
    one_node_put("mine", "", 5);
    rq.wait_ms = 1;
    hold(&holder, "job");
    start_acquire_with(&waiter, "job", rq);
    one_node_until(waiter.closed);
    ck_assert_str_eq(waiter.text, status_text(ST_LOCK_WAIT_TIMEOUT));
    ck_assert_uint_eq(queued("job"), 1);
    ck_assert(one_node_get("mine").version > 0);
    ck_assert(lease_exists(applier_leases(one_node.applier), 5));
}

/* ---- clients that disconnect --------------------------------------------- */

TEST(client_that_disconnects_while_its_acquire_is_proposed_leaves_no_key)
{
    struct call gone;
    uint64_t batch = one_node.batch;

    one_node.disk_hangs = true;
    start_acquire(&gone, "job", 0);
    one_node_until(one_node.batch > batch);
    rpc_call_cancel(gone.call);
    one_node_settle();
    one_node.disk_hangs = false;
    /* The key is put at revision 2, and deleted at revision 3. */
    one_node_until(kv_revision(applier_kv(one_node.applier)) == 3);
    ck_assert(!inspect("job").held);
    ck_assert_uint_eq(leases_count(applier_leases(one_node.applier)), 0);
}

TEST(waiter_counts_for_its_client_until_its_key_is_removed)
{
    static char name[LOCK_NAME_BYTES_MAX], owner[100000];
    const struct budget *memory = rpc_server_memory(one_node.server);
    struct call holder, gone;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.ttl = 60);
    uint64_t batch;

    memset(name, 'n', sizeof(name) - 1);
    hold(&holder, name);
    rq.value = (ProtobufCBinaryData){sizeof(owner), (uint8_t *)owner};
    start_acquire_with(&gone, name, rq);
    one_node_until(queued(name) == 2);
    batch = one_node.batch;
    one_node.disk_hangs = true;
    rpc_call_cancel(gone.call);
    one_node_until(one_node.batch > batch);
    ck_assert_uint_gt(memory->used, sizeof(owner));
    one_node.disk_hangs = false;
    one_node_until(memory->used < sizeof(owner));
}

TEST(client_that_disconnects_while_it_waits_leaves_no_key)
{
    struct call holder, gone;

    hold(&holder, "job");
    start_acquire(&gone, "job", 0);
    one_node_until(queued("job") == 2);
    rpc_call_cancel(gone.call);
    one_node_until(queued("job") == 1);
    ck_assert_uint_eq(leases_count(applier_leases(one_node.applier)), 1);
}

static void set_frozen(bool is_frozen)
{
    one_node_apply(FREEZE_COMMAND(is_frozen));
}

/* In the second run the member stops while the store is still frozen. */
TEST(waiter_of_a_frozen_store_leaves_after_the_alarm, .runs = 2)
{
    struct call holder, waiter;

    hold(&holder, "job");
    start_acquire(&waiter, "job", 0);
    one_node_until(queued("job") == 2);
    set_frozen(true);
    rpc_call_cancel(waiter.call);
    for (int i = 0; i < 100; i++) {
        one_node_pass_ms(50);
        one_node_round();
    }
    ck_assert_uint_eq(queued("job"), 2);
    if (_i == 0) {
        set_frozen(false);
        one_node_pass_ms(50);
        one_node_until(queued("job") == 1);
    }
}

/*
 * The log has the release of the holder, then the removal of the first waiter,
 * as if both processes were stopped together.
 */
TEST(lock_of_a_disconnected_client_goes_to_the_next_waiter)
{
    struct call holder, gone, next;
    struct fake_write release;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.lease = 5, .ttl = 60);

    hold(&holder, "job");
    start_acquire_with(&gone, "job", rq);
    one_node_until(queued("job") == 2);
    rq.lease = 0;
    start_acquire_with(&next, "job", rq);
    one_node_until(queued("job") == 3);
    one_node.disk_hangs = true;
    propose_release(&release, &holder);
    rpc_call_cancel(gone.call);
    one_node_settle();
    one_node.disk_hangs = false;
    one_node_until(next.closed);
    ck_assert(next.acquired);
    ck_assert(!lease_exists(applier_leases(one_node.applier), 5));
}

/* The client lost its connection and repeats the call with the same lease. */
TEST(client_that_connects_again_keeps_the_lock)
{
    struct call holder, gone, back;
    struct fake_write release;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.lease = 5, .ttl = 60);

    hold(&holder, "job");
    start_acquire_with(&gone, "job", rq);
    one_node_until(queued("job") == 2);
    start_acquire_with(&back, "job", rq);
    one_node_until(one_node_get("job/5").version == 2);
    one_node.disk_hangs = true;
    propose_release(&release, &holder);
    rpc_call_cancel(gone.call);
    one_node_settle();
    one_node.disk_hangs = false;
    one_node_until(queued("job") == 1);
    one_node_pass_ms(50); /* its lease is renewed first */
    one_node_until(back.closed);
    ck_assert(back.acquired);
    one_node_pass_ms(500);
    ck_assert_int_eq(inspect("job").token, back.token);
}

/*
 * The client's machine lost power, which closes no connection. If its lease
 * were renewed, the client would become the holder and block the lock until the
 * lease expires.
 */
TEST(waiter_that_does_not_respond_leaves_the_queue)
{
    struct event_base *base = event_base_new();
    struct rpc_loop *loop = rpc_loop_new(base);
    struct rpc_channel_config config = {.address = one_node.address};
    struct rpc_channel *channel = one_node.channel, *dead;
    struct call holder, silent, waiter;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.ttl = 3600);

    start_acquire_with(&holder, "job", rq);
    one_node_until(holder.closed);
    rpc_limits_defaults(&config.limits);
    one_node.channel = rpc_channel_new(loop, &config);
    rq.ttl = 10;
    start_acquire_with(&silent, "job", rq);
    one_node_until(({
        event_base_loop(base, EVLOOP_NONBLOCK);
        rpc_loop_flush(loop);
        queued("job") == 2;
    })); /* and its loop never runs again */
    dead = one_node.channel;
    one_node.channel = channel;
    start_acquire_with(&waiter, "job", rq);
    one_node_until(queued("job") == 3);
    test_clock_advance(1); /* the last input of both is in the past */
    one_node_pass_ms(60000);
    ck_assert_uint_eq(queued("job"), 2);
    ck_assert(!waiter.closed);
    rpc_call_cancel(waiter.call);
    rpc_channel_free(dead);
    rpc_loop_free(loop);
    event_base_free(base);
}

/* Acquire the lock "job", and put n waiters in its queue. */
static void start_waiters(struct call *holder, struct call *waiters, size_t n)
{
    hold(holder, "job");
    for (size_t i = 0; i < n; i++) {
        start_acquire(&waiters[i], "job", 0);
    }
    one_node_until(queued("job") == n + 1);
}

/*
 * Many waiters on one connection, as with a proxy. If each of them caused a
 * ping, the client's HTTP/2 library would close the connection.
 */
TEST(many_waiters_on_one_connection_keep_it)
{
    static struct call waiters[2000];
    struct call holder;

    start_waiters(&holder, waiters, ARRAY_LENGTH(waiters));
    one_node_pass_ms(30000); /* all are renewed at once */
    for (size_t i = 0; i < ARRAY_LENGTH(waiters); i++) {
        ck_assert_msg(!waiters[i].closed, "%s", waiters[i].text);
    }
}

/* The remaining waiters are checked once, not for each one that leaves. */
TEST(many_waiters_leave_in_one_step)
{
    static struct call waiters[5000];
    struct call holder;

    start_waiters(&holder, waiters, ARRAY_LENGTH(waiters));
    for (size_t i = 0; i < ARRAY_LENGTH(waiters); i++) {
        rpc_call_cancel(waiters[i].call);
    }
    one_node_until(queued("job") == 1);
}

/* The server ends with a waiter in each state. The address sanitizer checks
 * that their memory is freed. */
TEST(server_may_end_while_calls_wait)
{
    struct call holder, waiting, leaving, proposed;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.ttl = 60);
    uint64_t batch;

    hold(&holder, "job");
    start_acquire_with(&waiting, "job", rq);
    one_node_until(queued("job") == 2);
    rq.wait_ms = 1;
    start_acquire_with(&leaving, "job", rq);
    one_node_until(queued("job") == 3);
    one_node.disk_hangs = true;
    batch = one_node.batch;
    one_node_until(one_node.batch > batch); /* the wait has timed out */
    batch = one_node.batch;
    rq.wait_ms = 0;
    start_acquire_with(&proposed, "job", rq);
    one_node_until(one_node.batch > batch);
    rpc_channel_free(one_node.channel);
    one_node.channel = NULL;
    ck_assert(waiting.closed && leaving.closed && proposed.closed);
}

/* ---- a member in a partition --------------------------------------------- */

static void setup_with_holder(void)
{
    const struct kv_change holder = {.key = slice_of_text("job/9"),
                                     .mod_revision = 2,
                                     .create_revision = 2,
                                     .version = 1,
                                     .lease = 9};
    struct applier *a;

    one_node_setup_without_leader();
    a = one_node.applier;
    ck_assert(applier_load_lease(a, holder.lease, 60, 1));
    ck_assert(kv_load(applier_kv(a), &holder));
    ck_assert(applier_loaded(a, applier_index(a), applier_term(a), 0, 2,
                             applier_digest(a)));
}

/* The leader replicates the command that this member forwarded for the lock
 * "job" with lease 5. */
static void receive_acquire(void)
{
    Pawl__Command__V1__Command *cmd =
        ACQUIRE_COMMAND(.name = text_bytes("job"), .lease = 5, .ttl = 60);

    cmd->member = 1;
    cmd->incarnation = one_node.config.incarnation;
    cmd->request = one_node.forwarded;
    one_node_receive_entry(cmd, true);
}

static void wait_after_holder(struct call *waiter)
{
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.lease = 5, .ttl = 60);

    one_node_receive_heartbeat();
    start_acquire_with(waiter, "job", rq);
    one_node_until(one_node.forwarded != 0);
    receive_acquire();
    one_node_until(queued("job") == 2);
}

/* The other members may have a leader, and the lock may be free. */
TEST(wait_fails_after_a_long_time_without_a_leader, .setup = setup_with_holder)
{
    struct call waiter;

    wait_after_holder(&waiter);
    one_node_confirm_current();
    one_node_pass_ms(3400);
    ck_assert(!waiter.closed);
    one_node_pass_ms(100);
    ck_assert_int_eq(call_wait(&waiter), GRPC_UNAVAILABLE);
    ck_assert_str_eq(waiter.text, status_text(ST_TIMEOUT));
}

/* The waiter may be the holder already. It would hold the lock as long as the
 * disk hangs, because this member renews its lease. */
TEST(wait_fails_if_nothing_is_applied_for_a_long_time,
     .setup = setup_with_holder)
{
    struct call waiter;

    wait_after_holder(&waiter);
    one_node.disk_hangs = true;
    one_node_receive_entry(NULL, true);
    for (int i = 0; i < 5; i++) {
        ck_assert(i > 2 || !waiter.closed);
        one_node_receive_heartbeat();
        one_node_pass_ms(800);
    }
    one_node_until(waiter.closed);
    ck_assert_uint_eq(raft_leader(node_raft(one_node.node)), 2);
    ck_assert_str_eq(waiter.text, status_text(ST_TIMEOUT));
}

/* ---- random clients ------------------------------------------------------ */

#define CALLS 12
#define STEPS 400
#define NAMED_LEASES_MAX 200

/*
 * Clients connect and disconnect at any time, with or without a lease of their
 * own, and the disk hangs now and then. A client that was granted a lock is the
 * only holder and keeps the lock. At the end no key is left. The seed
 * determines the actions, but not the timing.
 */
struct client {
    struct call r;
    bool open;
    bool granted;
    bool releasing;
    const char *name;
};

static struct client clients[CALLS];
static struct fake_write releases[CALLS];

static uint64_t random_below(uint64_t *state, uint64_t n)
{
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    return *state % n;
}

static void start_client(struct client *k, uint64_t *state)
{
    static const char *const names[] = {"a", "a/b", "job"};
    Pawl__V1__AcquireRequest rq = PAWL__V1__ACQUIRE_REQUEST__INIT;

    k->name = names[random_below(state, ARRAY_LENGTH(names))];
    k->open = true;
    k->granted = false;
    switch (random_below(state, 3)) {
    case 0:
        rq.ttl = 60;
        break;
    case 1:
        rq.ttl = 60;
        rq.lease = (int64_t)(100 + random_below(state, 4));
        break;
    default:
        rq.lease = (int64_t)(1 + random_below(state, 3));
        break;
    }
    rq.try_only = random_below(state, 5) == 0;
    rq.wait_ms = (int64_t)random_below(state, 3);
    start_acquire_with(&k->r, k->name, rq);
}

/* The client k was just granted the lock, so no earlier holder may still have
 * its key. */
static void check_exclusive(const struct client *k)
{
    for (size_t i = 0; i < CALLS; i++) {
        const struct client *o = &clients[i];
        struct kv_change pair;

        if (o == k || !o->granted || strcmp(o->name, k->name) != 0 ||
            o->r.token >= k->r.token) {
            continue;
        }
        ck_assert_msg(!kv_get(applier_kv(one_node.applier),
                              slice_of_text(o->r.key), &pair) ||
                          pair.create_revision != o->r.token,
                      "%s has %s and %s has it", k->r.key, k->name, o->r.key);
    }
}

/* Only this client ends a lease that was granted for the lock. */
static bool has_own_lease(const struct client *k)
{
    return k->r.lease > NAMED_LEASES_MAX;
}

static void check_client(struct client *k, const struct fake_write *release)
{
    struct kv_change pair;

    if (k->releasing && release->done) {
        k->releasing = false;
    }
    if (k->open && k->r.closed) {
        k->open = false;
        k->granted = k->r.acquired;
        if (k->granted) {
            check_exclusive(k);
        }
    }
    if (k->granted && has_own_lease(k)) {
        ck_assert_msg(kv_get(applier_kv(one_node.applier),
                             slice_of_text(k->r.key), &pair) &&
                          pair.create_revision == k->r.token,
                      "%s was granted %s, and lost it", k->r.key, k->name);
    }
}

static void check_clients(void)
{
    for (size_t i = 0; i < CALLS; i++) {
        check_client(&clients[i], &releases[i]);
    }
}

static void random_step(uint64_t *state)
{
    size_t i = random_below(state, CALLS);
    struct client *k = &clients[i];

    check_clients();
    switch (random_below(state, 8)) {
    case 0:
    case 1:
    case 2:
        if (!k->open && !k->granted && !k->releasing) {
            start_client(k, state);
        }
        break;
    case 3:
        if (k->open) {
            rpc_call_cancel(k->r.call);
            k->open = false;
        }
        break;
    case 4:
    case 5:
        if (k->granted) {
            k->granted = false;
            k->releasing = true;
            propose_release(&releases[i], &k->r);
        }
        break;
    case 6:
        one_node.disk_hangs = random_below(state, 3) != 0;
        break;
    default:
        one_node_pass_ms(50);
        break;
    }
}

TEST(random_clients_leave_no_keys, .runs = 40)
{
    uint64_t state = (uint64_t)_i + 1;

    memset(clients, 0, sizeof(clients));
    for (int64_t lease = 1; lease <= 3; lease++) {
        one_node_grant(lease, 60);
    }
    for (int i = 0; i < STEPS; i++) {
        random_step(&state);
        for (uint64_t n = random_below(&state, 8); n > 0; n--) {
            one_node_round();
            check_clients();
        }
    }
    one_node.disk_hangs = false;
    check_clients();
    for (size_t i = 0; i < CALLS; i++) {
        if (clients[i].open) {
            rpc_call_cancel(clients[i].r.call);
        }
    }
    for (int i = 0; i < 70; i++) { /* longer than any lease */
        one_node_pass_ms(1000);
    }
    ck_assert_msg(kv_count(applier_kv(one_node.applier)) == 0 &&
                      leases_count(applier_leases(one_node.applier)) == 0,
                  "%zu keys and %zu leases",
                  kv_count(applier_kv(one_node.applier)),
                  leases_count(applier_leases(one_node.applier)));
}

/* The delete takes the holder's key in one round, the waiter's in the next. */
TEST(waiter_gets_no_lock_between_the_steps_of_a_delete)
{
    Pawl__V1__AcquireRequest first = ACQUIRE_REQUEST(.lease = 1, .ttl = 60),
                             second = ACQUIRE_REQUEST(.lease = 2, .ttl = 60);
    struct call holder, waiter;
    struct fake_write x;

    start_acquire_with(&holder, "job", first);
    one_node_until(holder.closed);
    start_acquire_with(&waiter, "job", second);
    one_node_until(one_node_get("job/2").version > 0);
    node_tasks(one_node.node)->allowance = 1;
    one_node.in_steps = true;
    one_node_propose(&x,
                     DELETE_COMMAND(.key = ZERO_BYTE, .range_end = ZERO_BYTE));
    one_node_until(!applier_is_settled(one_node.applier));
    one_node_until(x.done && waiter.closed);
    ck_assert(!waiter.acquired);
    ck_assert_int_ne(waiter.code, GRPC_OK);
}

int main(void)
{
    return suite_run(one_node_setup, one_node_teardown);
}
