/*
 * test_fencing.c - locks on real servers: the queue, and the token that
 * protects data from a holder that has lost the lock without noticing.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define NAME "fencing/lock"
#define LONG_TTL_S 3600

static struct cluster *cluster;
static struct client *clients[3]; /* to each member */
static size_t observer;           /* the member that gets the Check calls */

/* Connect to member i in advance, so that later requests are sent at once. */
static void connect_to(size_t i)
{
    clients[i] = step_connect(cluster, i);
    step_succeeds(client_status(clients[i]));
}

static void set_up(void)
{
    cluster = cluster_up(&(struct cluster_config){
        .n = 3, .heartbeat_ms = "40", .election_ms = "400"});
    cluster_settle(cluster);
    for (size_t i = 0; i < 3; i++) {
        connect_to(i);
    }
}

static void tear_down(void)
{
    for (size_t i = 0; i < 3; i++) {
        client_free(clients[i]);
    }
    cluster_free(cluster);
}

/* ---- calls with assertions ----------------------------------------------- */

static void assert_ok(const struct answer *a)
{
    ck_assert_msg(a->code == GRPC_OK, "%s: %s", grpc_code_name((int)a->code),
                  a->text);
}

static void assert_failed(struct answer *a, enum status st)
{
    ck_assert_msg(
        a->code == status_code(st) &&
            strncmp(a->text, status_text(st), strlen(status_text(st))) == 0,
        "%s: \"%s\" and not \"%s\"", grpc_code_name((int)a->code), a->text,
        status_text(st));
    answer_release(a);
}

static struct fence acquire(struct client *c, int64_t lease, int64_t ttl_s)
{
    struct answer a = client_acquire(
        c,
        &(struct lock_request){.name = NAME, .lease = lease, .ttl_s = ttl_s});
    struct fence f;

    assert_ok(&a);
    ck_assert(a.acquire->acquired);
    f = fence_of(a.acquire);
    ck_assert_int_gt(f.token, 0);
    answer_release(&a);
    return f;
}

static bool release(struct client *c, const struct fence *f)
{
    struct answer a = client_release(c, f);
    bool released;

    assert_ok(&a);
    released = a.release->released;
    answer_release(&a);
    return released;
}

static void start_waiting(struct call *call, struct client *c, int64_t lease,
                          int64_t ttl_s)
{
    call_acquire(
        call, c,
        &(struct lock_request){.name = NAME, .lease = lease, .ttl_s = ttl_s});
}

/* The call is done and got the lock. */
static struct fence granted(struct call *call)
{
    struct fence f;

    ck_assert_msg(call_wait(call, WAIT_TIMEOUT_MS),
                  "a waiter is never granted");
    assert_ok(&call->answer);
    ck_assert(call->answer.acquire->acquired);
    f = fence_of(call->answer.acquire);
    answer_release(&call->answer);
    return f;
}

static int64_t count_waiters(void)
{
    struct answer a = client_check(clients[observer], NAME, 1);
    int64_t n;

    assert_ok(&a);
    n = a.check->waiters;
    answer_release(&a);
    return n;
}

static void wait_for_waiters(int64_t n)
{
    wait_until(count_waiters() == n, short_sleep());
}

static bool is_held(const struct fence *f)
{
    struct answer a = client_check(clients[1], NAME, f->token);
    bool held;

    assert_ok(&a);
    held = a.check->held;
    answer_release(&a);
    return held;
}

static void assert_put_rejected(struct client *c, const struct fence *f)
{
    struct answer a = client_put(c, "fenced", "refused", 0, f);

    assert_failed(&a, ST_FENCED);
}

/* ---- expiry -------------------------------------------------------------- */

/* The test also covers I10: the holder's key is deleted on all members. */
TEST(I8_lock_of_a_dead_holder_is_granted_after_its_ttl_and_not_before)
{
    uint64_t start_ms = clock_boot_ms(), waited_ms;
    struct fence dead = acquire(clients[0], 5, 1), f;

    f = acquire(clients[1], 7, LONG_TTL_S);
    waited_ms = clock_boot_ms() - start_ms;
    ck_assert_int_gt(f.token, dead.token);
    printf("the lock of a dead holder passed on after %" PRIu64 " ms, its TTL "
           "was 1 s\n",
           waited_ms);
    ck_assert_uint_ge(waited_ms, 1000);
    ck_assert_uint_le(waited_ms, WAIT_TIMEOUT_MS);
    cluster_await_log(cluster, "lease 5, TTL 1 s, last renew");
    cluster_settle(cluster);
    for (size_t i = 0; i < 3; i++) {
        struct answer a = client_get(clients[i], dead.key, 0, true);

        assert_ok(&a);
        ck_assert_uint_eq(a.range->n_kvs, 0);
        answer_release(&a);
    }
    step_succeeds(client_put(clients[1], "fenced", "new", 0, &f));
    assert_put_rejected(clients[2], &dead);
    step_assert_value(cluster, 0, "fenced", 0, "new");
    ck_assert(is_held(&f) && !is_held(&dead));
}

/* ---- retries ------------------------------------------------------------- */

TEST(I11_waiter_that_retries_at_another_member_keeps_its_place)
{
    struct fence holder = acquire(clients[0], 5, LONG_TTL_S), f;
    size_t leader = cluster_leader(cluster);
    size_t victim = (leader + 1) % 3, survivor = (leader + 2) % 3;
    struct call first, second, again;

    observer = leader;
    start_waiting(&first, clients[victim], 6, LONG_TTL_S);
    ck_assert(!call_wait(&first, 0));
    wait_for_waiters(1);
    start_waiting(&second, clients[leader], 7, LONG_TTL_S);
    wait_for_waiters(2);
    cluster_kill(cluster, victim);
    ck_assert(call_wait(&first, WAIT_TIMEOUT_MS));
    ck_assert_int_eq(first.answer.code, GRPC_UNAVAILABLE);
    start_waiting(&again, clients[survivor], 6, LONG_TTL_S);
    ck_assert(release(clients[leader], &holder));
    f = granted(&again);
    ck_assert(!call_wait(&second, 0));
    ck_assert(release(clients[leader], &f));
    ck_assert_int_gt(granted(&second).token, f.token);
    cluster_start(cluster, victim);
}

TEST(I11_two_equal_calls_both_get_the_grant)
{
    struct fence holder = acquire(clients[0], 5, LONG_TTL_S);
    struct call one, two;

    start_waiting(&one, clients[1], 6, LONG_TTL_S);
    wait_for_waiters(1);
    start_waiting(&two, clients[2], 6, LONG_TTL_S);
    ck_assert(!call_wait(&two, 0));
    ck_assert(release(clients[0], &holder));
    ck_assert_int_eq(granted(&one).token, granted(&two).token);
    wait_for_waiters(0);
}

/* ---- waiters that do not get it ------------------------------------------ */

TEST(I7_waiter_with_a_revoked_lease_fails_and_leaves_the_queue)
{
    struct fence holder = acquire(clients[0], 5, LONG_TTL_S);
    struct answer a = client_lease_grant(clients[1], 6, LONG_TTL_S);
    struct call call;

    assert_ok(&a);
    answer_release(&a);
    start_waiting(&call, clients[1], 6, 0);
    wait_for_waiters(1);
    a = client_lease_revoke(clients[2], 6);
    assert_ok(&a);
    answer_release(&a);
    ck_assert(call_wait(&call, WAIT_TIMEOUT_MS));
    assert_failed(&call.answer, ST_LOCK_LOST);
    wait_for_waiters(0);
    ck_assert(is_held(&holder));
}

TEST(I7_waiter_with_an_expired_lease_fails_and_leaves_the_queue)
{
    struct fence holder = acquire(clients[0], 5, LONG_TTL_S);
    struct call call;

    do { /* the lease may expire before the call arrives */
        step_succeeds(client_lease_grant(clients[1], 6, 1));
        start_waiting(&call, clients[1], 6, 0);
        ck_assert(call_wait(&call, WAIT_TIMEOUT_MS));
    } while (strstr(call.answer.text, status_text(ST_LEASE_NOT_FOUND)) !=
             nullptr);
    assert_failed(&call.answer, ST_LOCK_LOST);
    wait_for_waiters(0);
    ck_assert(release(clients[0], &holder));
}

/* The waiter's lease ends while the member at which it waits is paused. */
TEST(I7_suspended_member_does_not_grant_a_lock_that_passed_on)
{
    struct fence holder = acquire(clients[0], 5, LONG_TTL_S), next;
    size_t leader = cluster_leader(cluster), sleeper = (leader + 1) % 3;
    struct call waiter;

    observer = leader;
    do { /* the lease may expire before the call arrives */
        start_waiting(&waiter, clients[sleeper], 6, 1);
        wait_until(call_wait(&waiter, 0) || count_waiters() == 1,
                   short_sleep());
    } while (call_wait(&waiter, 0) &&
             strstr(waiter.answer.text, status_text(ST_LEASE_NOT_FOUND)) !=
                 nullptr);
    cluster_pause(cluster, sleeper);
    ck_assert(release(clients[leader], &holder));
    next = acquire(clients[leader], 7, LONG_TTL_S);
    cluster_resume(cluster, sleeper);
    ck_assert(call_wait(&waiter, WAIT_TIMEOUT_MS));
    assert_failed(&waiter.answer, ST_LOCK_LOST);
    ck_assert(release(clients[leader], &next));
}

TEST(acquire_with_try_returns_at_once)
{
    struct fence holder = acquire(clients[0], 5, LONG_TTL_S);
    struct lock_request rq = {
        .name = NAME, .lease = 6, .ttl_s = LONG_TTL_S, .try_only = true};
    struct answer a = client_acquire(clients[1], &rq);

    assert_ok(&a);
    ck_assert(!a.acquire->acquired);
    ck_assert_int_eq(a.acquire->holder_token, holder.token);
    answer_release(&a);
    wait_for_waiters(0);
    ck_assert(release(clients[0], &holder));
    a = client_acquire(clients[2], &rq);
    assert_ok(&a);
    ck_assert(a.acquire->acquired);
    ck_assert_int_gt(a.acquire->token, holder.token);
    answer_release(&a);
}

/* ---- fenced writes ------------------------------------------------------ */

TEST(fence_without_key_or_token_is_rejected)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct rpc_metadata halves[] = {
        {"pawl-fence-key-bin", {(const uint8_t *)"k", 1}},
        {"pawl-fence-token", {(const uint8_t *)"12", 2}},
    };

    rq.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"k"};
    for (size_t i = 0; i < 2; i++) {
        struct call call;

        call_start(&call, clients[0], "/etcdserverpb.KV/Put", &rq.base,
                   &etcdserverpb__put_response__descriptor, &halves[i], 1);
        ck_assert(call_wait(&call, WAIT_TIMEOUT_MS));
        assert_failed(&call.answer, ST_INVALID_FENCE);
    }
}

int main(void)
{
    return program_run(set_up, tear_down);
}
