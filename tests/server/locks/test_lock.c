/*
 * test_lock.c - calls that wait for a lock: when they get it, and which keys
 * are left when a client disconnects.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/locks/waiters.h"
#include "server/node/read.h"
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

/* The lease may have expired while this machine slept. The remaining TTL of a
 * lease of 1 s is reported as 0. */
TEST(grant_after_a_sleep_is_sent_when_the_lease_is_confirmed, .runs = 2)
{
    struct call holder, waiter;
    struct fake_write release;

    hold(&holder, "job");
    one_node_grant(5, _i == 0 ? 60 : 1);
    start_acquire(&waiter, "job", 5);
    one_node_until(queued("job") == 2);
    one_node_pass_ms(100);
    one_node.slept_ms = 30000;
    ck_assert(!node_is_in_sync(one_node.node));
    propose_release(&release, &holder);
    one_node_until(waiter.closed);
    ck_assert(waiter.acquired);
    ck_assert(node_is_in_sync(one_node.node)); /* it has asked the leader */
}

TEST(acquire_without_a_name_or_a_lease_has_its_own_error)
{
    struct call r;

    one_node_grant(5, 60);
    start_acquire(&r, "", 5);
    ck_assert_int_eq(call_wait(&r), GRPC_INVALID_ARGUMENT);
    ck_assert_str_eq(r.text, status_text(ST_INVALID_LOCK_NAME));
    start_acquire_with(&r, "job", ACQUIRE_REQUEST(.queue_only = true));
    ck_assert_int_eq(call_wait(&r), GRPC_INVALID_ARGUMENT);
    ck_assert_str_eq(r.text, status_text(ST_MISSING_LOCK_LEASE));
}

/* The first call gets its response (0), or its client disconnects before (1).
 */
TEST(key_of_queue_only_stays_before_later_waiters, .runs = 2)
{
    struct call holder, first, later;
    struct fake_write release;
    uint64_t batch;

    one_node_grant(7, 60);
    hold(&holder, "job");
    batch = one_node.batch;
    one_node.disk_hangs = true;
    start_acquire_with(&first, "job",
                       ACQUIRE_REQUEST(.lease = 7, .queue_only = true));
    one_node_until(one_node.batch > batch);
    if (_i == 1) {
        rpc_call_cancel(first.call);
        one_node_settle();
    }
    one_node.disk_hangs = false;
    if (_i == 0) {
        ck_assert_int_eq(call_wait(&first), GRPC_OK);
        ck_assert(!first.acquired);
        ck_assert_int_eq(first.token, one_node_get("job/7").create_revision);
    }
    start_acquire(&later, "job", 0);
    one_node_until(queued("job") == 3);
    propose_release(&release, &holder);
    one_node_until(queued("job") == 2);
    ck_assert_int_eq(inspect("job").lease, 7);
    ck_assert(!later.closed);
    rpc_call_cancel(later.call);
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

    one_node_grant(5, 60);
    one_node_put("mine", "", 5);
    hold(&holder, "job");
    start_acquire(&waiter, "job", 5);
    one_node_until(queued("job") == 2);
    rpc_call_cancel(waiter.call);
    one_node_until(queued("job") == 1);
    ck_assert(one_node_get("mine").version > 0);
    ck_assert(lease_exists(applier_leases(one_node.applier), 5));
}

/* ---- clients that disconnect --------------------------------------------- */

TEST(client_that_disconnects_while_its_acquire_is_proposed_leaves_no_key)
{
    struct call gone;
    uint64_t batch = one_node.batch;

    one_node.disk_hangs = true;
    start_lock(&gone, "job", 0);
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
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.lease = 5);
    uint64_t batch;

    one_node_grant(5, 60);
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
    start_lock(&gone, "job", 0);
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
        one_node_iteration();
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

    one_node_grant(5, 60);
    hold(&holder, "job");
    start_acquire(&gone, "job", 5);
    one_node_until(queued("job") == 2);
    start_acquire(&next, "job", 0);
    one_node_until(queued("job") == 3);
    one_node.disk_hangs = true;
    propose_release(&release, &holder);
    rpc_call_cancel(gone.call);
    one_node_settle();
    one_node.disk_hangs = false;
    one_node_until(next.closed);
    ck_assert(next.acquired);
    ck_assert_uint_eq(queued("job"), 1);
}

/* The client lost its connection and retries the call with the same lease. */
TEST(client_that_connects_again_keeps_the_lock)
{
    struct call holder, gone, back;
    struct fake_write release;

    one_node_grant(5, 60);
    hold(&holder, "job");
    start_acquire(&gone, "job", 5);
    one_node_until(queued("job") == 2);
    start_acquire(&back, "job", 5);
    one_node_until(one_node_get("job/5").version == 2);
    one_node.disk_hangs = true;
    propose_release(&release, &holder);
    rpc_call_cancel(gone.call);
    one_node_settle();
    one_node.disk_hangs = false;
    one_node_until(queued("job") == 1);
    one_node_until(back.closed);
    ck_assert(back.acquired);
    one_node_pass_ms(500);
    ck_assert_int_eq(inspect("job").token, back.token);
}

/* The remaining waiters are checked once, not for each one that leaves. */
TEST(many_waiters_leave_in_one_step)
{
    static struct call waiters[5000];
    struct call holder;

    hold(&holder, "job");
    for (size_t i = 0; i < ARRAY_LENGTH(waiters); i++) {
        start_lock(&waiters[i], "job", 0);
    }
    one_node_until(queued("job") == ARRAY_LENGTH(waiters) + 1);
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
    uint64_t batch;

    hold(&holder, "job");
    start_lock(&waiting, "job", 0);
    start_lock(&leaving, "job", 0);
    one_node_until(queued("job") == 3);
    one_node.disk_hangs = true;
    batch = one_node.batch;
    rpc_call_cancel(leaving.call);
    one_node_until(one_node.batch > batch);
    batch = one_node.batch;
    start_lock(&proposed, "job", 0);
    one_node_until(one_node.batch > batch);
    rpc_channel_free(one_node.channel);
    one_node.channel = NULL;
    ck_assert(waiting.closed && proposed.closed);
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
    one_node_receive_heartbeat();
    start_acquire(waiter, "job", 5);
    one_node_until(one_node.forwarded != 0);
    receive_acquire();
    one_node_until(queued("job") == 2);
}

/* The other members may have a leader, and the lock may be free. */
TEST(wait_fails_after_a_long_time_without_a_leader, .setup = setup_with_holder)
{
    struct call waiter;

    wait_after_holder(&waiter);
    one_node_confirm_in_sync();
    one_node_pass_ms(3400);
    ck_assert(!waiter.closed);
    one_node_pass_ms(100);
    ck_assert_int_eq(call_wait(&waiter), GRPC_UNAVAILABLE);
    ck_assert_str_eq(waiter.text, status_text(ST_TIMEOUT));
}

/* The waiter may be the holder already, and would not learn that as long as the
 * disk hangs. */
TEST(wait_fails_if_nothing_is_applied_for_a_long_time,
     .setup = setup_with_holder)
{
    struct call waiter;

    wait_after_holder(&waiter);
    one_node.disk_hangs = true;
    one_node_receive_entry(NULL, true);
    for (int i = 0; i < 40; i++) {
        ck_assert(i > 16 || !waiter.closed);
        one_node_receive_heartbeat();
        one_node_pass_ms(100);
    }
    one_node_until(waiter.closed);
    ck_assert_uint_eq(raft_leader(node_raft(one_node.node)), 2);
    ck_assert_str_eq(waiter.text, status_text(ST_TIMEOUT));
}

/* The waiter's turn comes after the last confirmation of its lease has become
 * too old, so its member asks the leader again. */
static void wait_for_lease_query(struct call *waiter)
{
    wait_after_holder(waiter);
    one_node.slept_ms += 3000;
    one_node_confirm_in_sync();
    one_node.forwarded = 0;
    one_node_receive_entry(DELETE_COMMAND(.key = text_bytes("job/9")), true);
    one_node_until(one_node.forwarded != 0);
}

/* The leader responds that the waiter's lease has ttl_s whole seconds left. */
static void receive_lease_ttl(int64_t ttl_s)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;

    result.request = one_node.forwarded;
    result.ttl = ttl_s;
    result.granted_ttl = 60;
    result.granted_index =
        lease_granted_index(applier_leases(one_node.applier), 5);
    one_node.forwarded = 0;
    node_on_lease_result(one_node.node, &result);
    one_node_settle();
}

TEST(I7_lock_is_granted_only_if_its_lease_has_a_second_left,
     .setup = setup_with_holder)
{
    struct call waiter;

    wait_for_lease_query(&waiter);
    receive_lease_ttl(0);
    ck_assert(!waiter.closed);
    wait_until(one_node.forwarded != 0, one_node_pass_ms(50));
    receive_lease_ttl(1); /* its client has renewed it meanwhile */
    one_node_until(waiter.closed);
    ck_assert(waiter.acquired);
}

/* The lease is alive, but the waiter's key was deleted by an entry that this
 * member has not received yet. The next waiter may hold the lock already. */
TEST(E5_member_that_lags_grants_no_lock, .setup = setup_with_holder)
{
    struct call waiter;

    wait_after_holder(&waiter);
    one_node.slept_ms += 3000;
    one_node.forwarded = 0;
    one_node_receive_entry(DELETE_COMMAND(.key = text_bytes("job/9")), true);
    one_node_until(queued("job") == 1);
    one_node_settle();
    if (one_node.forwarded != 0) { /* the leader would confirm the lease */
        receive_lease_ttl(60);
    }
    ck_assert(!waiter.closed);
    one_node_receive_entry(DELETE_COMMAND(.key = text_bytes("job/5")), true);
    one_node_until(waiter.closed);
    ck_assert_str_eq(waiter.text, status_text(ST_LOCK_LOST));
}

/* ---- random clients ------------------------------------------------------ */

#define CALLS 12
#define STEPS 400
#define NAMED_LEASES_MAX 7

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
    if (random_below(state, 3) == 0) {
        start_lock(&k->r, k->name, 0);
        return;
    }
    rq.lease = (int64_t)(1 + random_below(state, NAMED_LEASES_MAX));
    rq.try_only = random_below(state, 5) == 0;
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
    for (int64_t lease = 1; lease <= NAMED_LEASES_MAX; lease++) {
        one_node_grant(lease, 60);
    }
    for (int i = 0; i < STEPS; i++) {
        random_step(&state);
        for (uint64_t n = random_below(&state, 8); n > 0; n--) {
            one_node_iteration();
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

/* The delete takes the holder's key in one event loop iteration, the waiter's
 * in the next. */
TEST(waiter_gets_no_lock_between_the_steps_of_a_delete)
{
    struct call holder, waiter;
    struct fake_write x;

    one_node_grant(1, 60);
    one_node_grant(2, 60);
    start_acquire(&holder, "job", 1);
    one_node_until(holder.closed);
    start_acquire(&waiter, "job", 2);
    one_node_until(one_node_get("job/2").version > 0);
    node_tasks(one_node.node)->work_budget = 1;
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
