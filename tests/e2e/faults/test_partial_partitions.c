/*
 * test_partial_partitions.c - partial and one-way partitions between real
 * servers. If a member can lead, there is a leader within a bound, and a member
 * that returns does not depose it (A12, A13, A14).
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define ELECTION_MS 300
static const char heartbeat_ms[] = "30", election_ms[] = "300";

/*
 * docs/recover/failures.md promises that writes resume within this number of
 * election timeouts, if an electable member reaches a majority. That is one
 * timeout to notice the partition, up to two for the timers, and the same again
 * for a split or lost election.
 */
#define BOUND_ELECTIONS 6
/* No election timer is longer than two timeouts. */
#define STABLE_MS (2 * ELECTION_MS + ELECTION_MS / 4)

static struct network *net;
static struct cluster *cluster;

static void up(size_t n)
{
    net = network_new(n);
    cluster = cluster_up(&(struct cluster_config){.n = n,
                                                  .heartbeat_ms = heartbeat_ms,
                                                  .election_ms = election_ms,
                                                  .network = net});
    cluster_settle(cluster);
}

static void down(void)
{
    cluster_free(cluster);
    network_free(net);
}

/* ---- writes -------------------------------------------------------------- */

/*
 * Send one put to each asked member at once. Returns false if no put was
 * acknowledged in time.
 */
static bool some_member_writes(struct client **clients, const bool *asked,
                               uint64_t timeout_ms)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct call calls[CLUSTER_MAX];
    bool ok = false;

    put.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"k"};
    for (size_t i = 0; i < cluster_size(cluster); i++) {
        if (asked[i]) {
            client_set_timeout(clients[i], timeout_ms);
            call_start(&calls[i], clients[i], "/etcdserverpb.KV/Put", &put.base,
                       &etcdserverpb__put_response__descriptor, nullptr, 0);
        }
    }
    for (uint64_t end_ms = clock_ms() + timeout_ms;
         !ok && clock_ms() < end_ms;) {
        for (size_t i = 0; i < cluster_size(cluster); i++) {
            ok = ok || (asked[i] && call_wait(&calls[i], 5) &&
                        calls[i].answer.code == GRPC_OK);
        }
    }
    for (size_t i = 0; i < cluster_size(cluster); i++) {
        if (asked[i]) {
            call_cancel(&calls[i]);
            answer_release(&calls[i].answer);
        }
    }
    return ok;
}

/*
 * The time from start_ms until one of the asked members acknowledges a write.
 */
static uint64_t until_written_ms(uint64_t start_ms, const bool *asked)
{
    struct client *clients[CLUSTER_MAX] = {nullptr};
    uint64_t end_ms;

    for (size_t i = 0; i < cluster_size(cluster); i++) {
        clients[i] = client_new(cluster_address(cluster, i));
    }
    while (!some_member_writes(clients, asked, 200)) {
        ck_assert_msg(clock_ms() - start_ms < WAIT_TIMEOUT_MS, "no write");
    }
    end_ms = clock_ms();
    for (size_t i = 0; i < cluster_size(cluster); i++) {
        client_free(clients[i]);
    }
    return end_ms - start_ms;
}

/* Twice what is usual. */
static void assert_written_since(uint64_t start_ms, const bool *asked,
                                 const char *what)
{
    uint64_t waited_ms = cluster_waited_ms(cluster);
    uint64_t ms = until_written_ms(start_ms, asked);

    printf("%s: written after %" PRIu64 " ms\n", what, ms);
    cluster_assert_within(cluster, ms, BOUND_ELECTIONS * ELECTION_MS,
                          waited_ms);
}

static void assert_writes_within_bound(const bool *asked, const char *what)
{
    assert_written_since(clock_ms(), asked, what);
}

static const bool all_members[CLUSTER_MAX] = {true, true, true, true, true};

/* ---- the leader ---------------------------------------------------------- */

/*
 * No other member leads, and no term begins, for longer than any election
 * timer; and each write is acknowledged in that term, over the remaining links.
 */
static void assert_stable(size_t at)
{
    struct client *client = step_connect(cluster, at);
    struct member_status before = step_status(cluster, at), after;
    uint64_t end_ms = clock_ms() + STABLE_MS;
    uint64_t waited_ms = cluster_waited_ms(cluster);

    while (clock_ms() < end_ms) {
        struct answer a = client_put(client, "k", "", 0, nullptr);

        if (a.code != GRPC_OK || a.put->header->raft_term != before.term) {
            cluster_skip_if_overloaded(cluster, waited_ms);
        }
        ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
        ck_assert_uint_eq(a.put->header->raft_term, before.term);
        answer_release(&a);
        short_sleep();
    }
    after = step_status(cluster, at);
    ck_assert_uint_eq(after.leader, before.leader);
    ck_assert_uint_eq(after.term, before.term);
    client_free(client);
}

/* The leader according to member `at`. */
static size_t leader_as_seen_by(size_t at)
{
    uint64_t leader = step_status(cluster, at).leader;

    for (size_t i = 0; i < cluster_size(cluster); i++) {
        if (step_status(cluster, i).member == leader) {
            return i;
        }
    }
    return CLUSTER_MAX;
}

/* Cut all links between members. */
static void cut_all_links(void)
{
    for (size_t a = 0; a < cluster_size(cluster); a++) {
        for (size_t b = 0; b < a; b++) {
            network_cut_both(net, a, b, true);
        }
    }
}

/* ---- A13 ----------------------------------------------------------------- */

/* All members, also the leader, have a link to one follower and to no other
 * member. Only that follower reaches a majority. */
TEST(A13_quorum_loss_elects_the_member_that_reaches_a_quorum, .runs = 2)
{
    size_t leader, centre;

    up(5);
    leader = cluster_leader(cluster);
    centre = (leader + 1 + (size_t)_i) % 5;
    cut_all_links();
    for (size_t i = 0; i < 5; i++) {
        if (i != centre) {
            network_cut_both(net, centre, i, false);
        }
    }
    assert_writes_within_bound(all_members, "quorum loss");
    ck_assert_uint_eq(leader_as_seen_by(centre), centre);
    assert_stable(centre);
    down();
}

/* All followers reach only one follower, and the leader is isolated. */
TEST(A13_constrained_election_elects_the_only_possible_leader, .runs = 2)
{
    size_t leader, centre;
    bool asked[CLUSTER_MAX];

    up(5);
    leader = cluster_leader(cluster);
    centre = (leader + 1 + (size_t)_i) % 5;
    memcpy(asked, all_members, sizeof(asked));
    asked[leader] = false;
    cut_all_links();
    for (size_t i = 0; i < 5; i++) {
        if (i != centre && i != leader) {
            network_cut_both(net, centre, i, false);
        }
    }
    assert_writes_within_bound(asked, "constrained election");
    ck_assert_uint_eq(leader_as_seen_by(centre), centre);
    assert_stable(centre);
    down();
}

/* 0 - 1 - 2 - 3 - 4: three of them reach a majority, none reaches all. The old
 * leader is at an end, beside it, or in the middle. */
TEST(A13_chain_of_five_elects_one_leader, .runs = 3)
{
    size_t order[5], leader, now;

    up(5);
    leader = cluster_leader(cluster);
    for (size_t i = 0; i < 5; i++) {
        order[i] = (leader + i + 5 - (size_t)_i) % 5;
    }
    cut_all_links();
    for (size_t i = 1; i < 5; i++) {
        network_cut_both(net, order[i - 1], order[i], false);
    }
    assert_writes_within_bound(all_members, "chain");
    now = leader_as_seen_by(order[2]);
    ck_assert(now == order[1] || now == order[2] || now == order[3]);
    assert_stable(order[2]);
    down();
}

/* The leader and a follower do not reach each other, or the two followers. */
TEST(A13_three_members_with_one_dead_link_keep_a_leader, .runs = 2)
{
    size_t leader, a, b, both;

    up(3);
    leader = cluster_leader(cluster);
    a = _i == 0 ? leader : (leader + 1) % 3;
    b = (leader + 2) % 3;
    both = 3 - a - b; /* the one that reaches the two */
    network_cut_both(net, a, b, true);
    assert_writes_within_bound(all_members, "one dead link of three");
    assert_stable(both);
    network_cut_both(net, a, b, false);
    assert_writes_within_bound(all_members, "and healed");
    assert_stable(both);
    cluster_settle(cluster);
    down();
}

/* ---- A12 ----------------------------------------------------------------- */

TEST(A12_member_returns_from_a_long_partition_without_an_election)
{
    size_t leader, lost;
    struct member_status before;
    uint64_t healed_ms;

    up(3);
    leader = cluster_leader(cluster);
    lost = (leader + 1) % 3;
    before = step_status(cluster, leader);
    network_cut_from_all(net, lost, true);
    assert_stable(leader);
    assert_stable(leader);
    cluster_await_log(cluster,
                      "the connection was lost: keepalive ping timed out");
    healed_ms = clock_ms();
    network_heal(net);
    assert_stable(leader);
    cluster_settle(cluster);
    printf("back after %" PRIu64 " ms\n", clock_ms() - healed_ms);
    ck_assert_uint_eq(step_status(cluster, lost).term, before.term);
    ck_assert_uint_eq(step_status(cluster, lost).leader, before.leader);
    down();
}

/* ---- A14 ----------------------------------------------------------------- */

static void cut_direction(size_t i, bool drops_inbound)
{
    for (size_t other = 0; other < cluster_size(cluster); other++) {
        if (other != i) {
            network_cut(net, drops_inbound ? other : i,
                        drops_inbound ? i : other, true);
        }
    }
}

/* The leader cannot receive, or cannot send. */
TEST(A14_leader_with_a_one_way_partition_is_replaced, .runs = 2)
{
    size_t leader;
    bool asked[CLUSTER_MAX];
    uint64_t start_ms;

    up(3);
    leader = cluster_leader(cluster);
    memcpy(asked, all_members, sizeof(asked));
    asked[leader] = false;
    start_ms = clock_ms();
    cut_direction(leader, _i == 0);
    assert_written_since(start_ms, asked,
                         _i == 0 ? "deaf leader" : "mute leader");
    /* The old leader steps down by itself, or learns of the next term. */
    while (step_status(cluster, leader).leader ==
           step_status(cluster, leader).member) {
        ck_assert_uint_lt(clock_ms() - start_ms, WAIT_TIMEOUT_MS);
        short_sleep();
    }
    printf("%s leader: has given up after %" PRIu64 " ms\n",
           _i == 0 ? "deaf" : "mute", clock_ms() - start_ms);
    cluster_await_log(cluster, _i == 0 ? "this member has lost its quorum; "
                                       : "has been unresponsive for");
    assert_stable((leader + 1) % 3);
    network_heal(net);
    assert_stable((leader + 1) % 3);
    cluster_settle(cluster);
    down();
}

TEST(A14_follower_with_a_one_way_partition_causes_no_election, .runs = 2)
{
    size_t leader, other;

    up(3);
    leader = cluster_leader(cluster);
    other = (leader + 1) % 3;
    cut_direction(other, _i == 0);
    assert_stable(leader);
    network_heal(net);
    assert_stable(leader);
    cluster_settle(cluster);
    ck_assert_uint_eq(leader_as_seen_by(leader), leader);
    down();
}

/* ---- clients of isolated members ----------------------------------------- */

static void start_all(struct call *calls, struct client *client)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;

    put.key = get.key = (ProtobufCBinaryData){4, (uint8_t *)(uintptr_t)"half"};
    put.value = (ProtobufCBinaryData){4, (uint8_t *)(uintptr_t)"lost"};
    call_start(&calls[0], client, "/etcdserverpb.KV/Range", &get.base,
               &etcdserverpb__range_response__descriptor, nullptr, 0);
    call_start(&calls[1], client, "/etcdserverpb.KV/Put", &put.base,
               &etcdserverpb__put_response__descriptor, nullptr, 0);
}

/*
 * The call must be rejected by the member, and not end at the client's
 * deadline.
 */
static void assert_rejected(struct call *call, uint64_t start_ms)
{
    ck_assert(call_wait(call, WAIT_TIMEOUT_MS));
    printf("%s after %" PRIu64 " ms: %s\n",
           grpc_code_name((int)call->answer.code), clock_ms() - start_ms,
           call->answer.text);
    ck_assert_int_eq(call->answer.code, GRPC_UNAVAILABLE);
    /*
     * The bound is the promised time plus two seconds for a busy machine.
     * Nothing else would end the call before the client's deadline.
     */
    ck_assert_uint_le(clock_ms() - start_ms, 5000 + 2 * ELECTION_MS + 2000);
}

static void assert_value(size_t at, const char *value, bool serializable)
{
    struct client *client = step_connect(cluster, at);
    struct answer a;

    a = client_get(client, "half", 0, serializable);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    ck_assert_uint_eq(a.range->n_kvs, 1);
    ck_assert_mem_eq(a.range->kvs[0]->value.data, value, strlen(value));
    answer_release(&a);
    client_free(client);
}

static void assert_put(size_t at, const char *value)
{
    struct client *client = step_connect(cluster, at);

    step_succeeds(client_put(client, "half", value, 0, nullptr));
    client_free(client);
}

/* The leader and a follower are isolated. Both get requests at once, and again
 * after others have written: clients get an error in time, and no stale value.
 */
TEST(A14_members_without_peers_reject_requests_in_time)
{
    struct client *clients[2];
    struct call calls[4];
    struct answer a;
    size_t leader, follower, other;
    uint64_t start_ms;

    up(5);
    leader = cluster_leader(cluster);
    follower = (leader + 1) % 5;
    other = (leader + 2) % 5;
    assert_put(leader, "old");
    cluster_settle(cluster);
    clients[0] = client_new(cluster_address(cluster, leader));
    clients[1] = client_new(cluster_address(cluster, follower));
    for (size_t i = 0; i < 2; i++) {
        client_set_timeout(clients[i], WAIT_TIMEOUT_MS);
        a = client_get(clients[i], "half", 0, true); /* it is connected */
        ck_assert_int_eq(a.code, GRPC_OK);
        answer_release(&a);
        network_cut_from_all(net, i == 0 ? leader : follower, true);
    }
    start_ms = clock_ms();
    for (size_t i = 0; i < 2; i++) {
        start_all(&calls[2 * i], clients[i]);
    }
    assert_put(other, "new");
    for (size_t i = 0; i < 4; i++) {
        assert_rejected(&calls[i], start_ms);
    }
    assert_value(leader, "old", true); /* a serializable read may return that */
    network_heal(net);
    assert_value(leader, "new", false);
    assert_value(follower, "new", false);
    cluster_settle(cluster);
    for (size_t i = 0; i < 2; i++) {
        client_free(clients[i]);
    }
    down();
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
