/*
 * test_stalls.c - slow and stalled disks (F8, F9), paused processes (A12),
 * overloaded members (B13). Slow members keep their role; stalled ones are
 * replaced within a bound.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define ELECTION_MS 300
static const char heartbeat_ms[] = "30", election_ms[] = "300";

/* The bounds that docs/recover/failures.md promises, in election timeouts. */
#define STALL_ELECTIONS 5
#define HAND_OVER_ELECTIONS 2
#define UNRESPONSIVE_ELECTIONS 6

static struct cluster *cluster;

static void up(bool slow_disks)
{
    cluster = cluster_up(&(struct cluster_config){.n = 3,
                                                  .heartbeat_ms = heartbeat_ms,
                                                  .election_ms = election_ms,
                                                  .slow_disks = slow_disks});
    cluster_settle(cluster);
}

/* ---- writes, one after the other ----------------------------------------- */

/* Put a key. Returns the term in the response's header. */
static uint64_t put(struct client *client)
{
    struct answer a = client_put(client, "k", "", 0, nullptr);
    uint64_t term;

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    term = a.put->header->raft_term;
    answer_release(&a);
    return term;
}

/*
 * Write through member `at` for ms milliseconds. Each write is acknowledged in
 * the old term: no write waited for a stalled member, and no other member led.
 */
static void assert_stable(size_t at, const struct member_status *before,
                          uint64_t ms)
{
    uint64_t waited_ms = cluster_waited_ms(cluster);
    struct client *client = step_connect(cluster, at);
    struct member_status now = *before;

    for (uint64_t end_ms = clock_ms() + ms;
         now.term == before->term && clock_ms() < end_ms;) {
        now.term = put(client);
        short_sleep();
    }
    client_free(client);
    now = step_status(cluster, at);
    if (now.term != before->term) {
        cluster_skip_if_overloaded(cluster, waited_ms);
    }
    ck_assert_uint_eq(now.leader, before->leader);
    ck_assert_uint_eq(now.term, before->term);
}

static void stall(size_t i, bool stalled)
{
    atomic_store(&cluster_disk(cluster, i)->stalled, stalled);
}

/* ---- disks --------------------------------------------------------------- */

/* Wait until a sync of member i hangs. */
static void wait_for_hung_sync(size_t i)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;

    while (atomic_load(&cluster_disk(cluster, i)->waiting) == 0) {
        ck_assert_uint_lt(clock_ms(), deadline_ms);
        short_sleep();
    }
}

/*
 * The time until a write is acknowledged in a newer term. Writes are sent all
 * the while.
 */
static uint64_t until_replaced_ms(size_t at, const struct member_status *before)
{
    struct client *client = step_connect(cluster, at);
    uint64_t start_ms = clock_ms();

    while (put(client) == before->term) {
        ck_assert_uint_lt(clock_ms() - start_ms, WAIT_TIMEOUT_MS);
        short_sleep();
    }
    client_free(client);
    return clock_ms() - start_ms;
}

/* The leader's syncs neither fail nor return. */
TEST(F8_leader_with_a_stalled_disk_is_replaced_within_the_bound)
{
    size_t leader, other;
    struct member_status before;
    uint64_t ms, waited_ms, stalled_ms;

    up(true);
    leader = cluster_leader(cluster);
    other = (leader + 1) % 3;
    before = step_status(cluster, other);
    stall(leader, true); /* a short stall does not replace the leader */
    assert_stable(other, &before, 2 * ELECTION_MS);
    wait_for_hung_sync(leader);
    stall(leader, false);
    assert_stable(other, &before, ELECTION_MS);

    stalled_ms = clock_boot_ms(); /* the members' time: real_clock.c */
    stall(leader, true);
    waited_ms = cluster_waited_ms(cluster);
    ms = until_replaced_ms(other, &before);
    printf("a leader whose disk hangs: replaced after %" PRIu64 " ms\n", ms);
    ck_assert_uint_ge(clock_boot_ms() - stalled_ms,
                      (STALL_ELECTIONS - 1) * ELECTION_MS);
    cluster_assert_within(
        cluster, ms,
        (STALL_ELECTIONS + HAND_OVER_ELECTIONS) * ELECTION_MS + 1000,
        waited_ms);
    cluster_await_log(cluster, ", because its disk is stalled");
    before = step_status(cluster, other);
    assert_stable(other, &before, 3 * ELECTION_MS); /* it follows, and hangs */
    stall(leader, false);
    assert_stable(other, &before, 2 * ELECTION_MS);
    cluster_settle(cluster);
    cluster_free(cluster);
}

TEST(F8_B12_follower_with_a_stalled_disk_delays_no_write_and_catches_up)
{
    size_t leader, follower;
    struct member_status before;

    up(true);
    leader = cluster_leader(cluster);
    follower = (leader + 1) % 3;
    before = step_status(cluster, leader);
    stall(follower, true);
    assert_stable(leader, &before, (STALL_ELECTIONS + 2) * ELECTION_MS);
    wait_for_hung_sync(follower);
    stall(follower, false);
    assert_stable(leader, &before, 2 * ELECTION_MS);
    cluster_settle(cluster);
    cluster_free(cluster);
}

static void stall_all(bool stalled)
{
    for (size_t i = 0; i < 3; i++) {
        stall(i, stalled);
    }
}

/* Send a write while all disks stall for burst_ms. */
static void write_in_burst(size_t at, uint64_t burst_ms)
{
    struct client *client = step_connect(cluster, at);
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct call call;

    stall_all(true);
    rq.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"k"};
    call_start(&call, client, "/etcdserverpb.KV/Put", &rq.base,
               &etcdserverpb__put_response__descriptor, nullptr, 0);
    ck_assert(!call_wait(&call, burst_ms));
    stall_all(false);
    ck_assert(call_wait(&call, WAIT_TIMEOUT_MS));
    ck_assert_msg(call.answer.code == GRPC_OK, "%s", call.answer.text);
    answer_release(&call.answer);
    client_free(client);
}

/* The usual timing, for which the bound is 5 s. All disks stall at once: no
 * member has a better one. */
TEST(F9_slow_disks_below_the_bound_cause_no_election)
{
    struct member_status before;
    size_t leader;

    cluster = cluster_up(&(struct cluster_config){.n = 3, .slow_disks = true});
    cluster_settle(cluster);
    leader = cluster_leader(cluster);
    before = step_status(cluster, leader);
    for (size_t i = 0; i < 3; i++) {
        atomic_store(&cluster_disk(cluster, i)->max_ms, 95);
        atomic_store(&cluster_disk(cluster, i)->min_ms, 10);
    }
    assert_stable(leader, &before, 2000);
    write_in_burst(leader, 3000);
    assert_stable(leader, &before, 2000);
    cluster_settle(cluster);
    cluster_free(cluster);
}

/* ---- processes ----------------------------------------------------------- */

TEST(A12_paused_leader_is_replaced_and_returns_without_an_election)
{
    size_t leader, other;
    struct member_status before;
    uint64_t ms, waited_ms;

    up(false);
    leader = cluster_leader(cluster);
    other = (leader + 1) % 3;
    before = step_status(cluster, other);
    cluster_pause(cluster, leader);
    waited_ms = cluster_waited_ms(cluster);
    ms = until_replaced_ms(other, &before);
    printf("a leader that is stopped: writes pause for %" PRIu64 " ms\n", ms);
    cluster_assert_within(cluster, ms, UNRESPONSIVE_ELECTIONS * ELECTION_MS,
                          waited_ms);
    before = step_status(cluster, other);
    assert_stable(other, &before, 2 * ELECTION_MS);
    cluster_resume(cluster, leader);
    assert_stable(other, &before, 3 * ELECTION_MS);
    cluster_await_log(cluster, "has been unresponsive for");
    ck_assert(cluster_log_has(cluster, leader,
                              "slow leader: its event loop was delayed"));
    ck_assert(cluster_log_has(cluster, leader, "the process was paused"));
    cluster_settle(cluster);
    cluster_free(cluster);
}

/* These flags are what installers set for etcd. A lock of 10 s is renewed
 * after a third of its TTL, so two election timeouts would be too long. */
TEST(paused_leader_is_replaced_long_before_an_election_timeout_of_5_s)
{
    struct member_status before;
    size_t leader;
    uint64_t ms, waited_ms;

    cluster = cluster_up(&(struct cluster_config){
        .n = 3, .heartbeat_ms = "250", .election_ms = "5000"});
    cluster_settle(cluster);
    waited_ms = cluster_waited_ms(cluster);
    leader = cluster_leader(cluster);
    before = step_status(cluster, (leader + 1) % 3);
    cluster_pause(cluster, leader);
    ms = until_replaced_ms((leader + 1) % 3, &before);
    printf("the same with 250 and 5000 ms: writes pause for %" PRIu64 " ms\n",
           ms);
    cluster_assert_within(cluster, ms, 4000, waited_ms);
    cluster_resume(cluster, leader);
    cluster_free(cluster);
}

TEST(A12_paused_follower_returns_without_an_election)
{
    size_t leader, other;
    struct member_status before;

    up(false);
    leader = cluster_leader(cluster);
    other = (leader + 1) % 3;
    before = step_status(cluster, leader);
    cluster_pause(cluster, other);
    assert_stable(leader, &before, 5 * ELECTION_MS);
    cluster_resume(cluster, other);
    assert_stable(leader, &before, 3 * ELECTION_MS);
    cluster_await_log(cluster, "slow member: its event loop was delayed");
    cluster_settle(cluster);
    cluster_free(cluster);
}

/* ---- floods -------------------------------------------------------------- */

#define FLOODERS 12
#define FLOOD_BYTES ((size_t)1 << 20)

struct flood {
    size_t leader;
    atomic_bool stop;
    atomic_uint started, written, rejected;
};

static void *flood(void *context)
{
    struct flood *f = context;
    size_t turn = atomic_fetch_add(&f->started, 1) % 2;
    struct client *client = step_connect(cluster, (f->leader + 1 + turn) % 3);
    char *value = mem_alloc(FLOOD_BYTES + 1, 1);

    memset(value, 'v', FLOOD_BYTES);
    while (!atomic_load(&f->stop)) {
        struct answer a = client_put(client, "flood", value, 0, nullptr);

        atomic_fetch_add(a.code == GRPC_OK ? &f->written : &f->rejected, 1);
        answer_release(&a);
    }
    free(value);
    client_free(client);
    return nullptr;
}

/*
 * All writes go to the leader through both followers, over slow links; so do
 * the leader's heartbeats, and the log to both. Without priorities the queued
 * writes would delay heartbeats by seconds.
 */
TEST(B13_forwarded_writes_do_not_delay_heartbeats)
{
    struct flood f = {};
    struct network *net;
    pthread_t threads[FLOODERS];
    struct member_status before;
    uint64_t start_ms;

    net = network_new(3);
    cluster = cluster_up(&(struct cluster_config){
        .n = 3, .heartbeat_ms = "50", .election_ms = "500", .network = net});
    cluster_settle(cluster);
    network_limit(net, 50);
    f.leader = cluster_leader(cluster);
    before = step_status(cluster, f.leader);
    for (size_t i = 0; i < FLOODERS; i++) {
        ck_assert_int_eq(pthread_create(&threads[i], nullptr, flood, &f), 0);
    }
    start_ms = clock_ms();
    while (clock_ms() - start_ms < 3000 || atomic_load(&f.written) < 8) {
        ck_assert_uint_lt(clock_ms() - start_ms, WAIT_TIMEOUT_MS);
        short_sleep();
    }
    atomic_store(&f.stop, true);
    for (size_t i = 0; i < FLOODERS; i++) {
        ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
    }
    printf("%u MB through the followers in %" PRIu64 " ms, %u refused\n",
           atomic_load(&f.written), clock_ms() - start_ms,
           atomic_load(&f.rejected));
    ck_assert_uint_eq(step_status(cluster, f.leader).leader, before.leader);
    cluster_settle(cluster);
    ck_assert_uint_eq(step_status(cluster, f.leader).term, before.term);
    cluster_free(cluster);
    network_free(net);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
