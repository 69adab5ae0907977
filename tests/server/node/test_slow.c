/*
 * test_slow.c - the counters of slow and failed work rise for their cause, and
 * not in a healthy cluster.
 */
#include <stdio.h>

#include "proto/base/bytes.h"
#include "server/node/reports/space.h"
#include "server/node/transfer.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

static struct node_stats stats_of(const struct three_nodes *w, raft_id id)
{
    return node_stats(w->members[id - 1].node);
}

TEST(healthy_cluster_counts_nothing_as_slow_or_failed)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_read read;

    three_nodes_elect(w);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        ck_assert_int_eq(three_nodes_put_at(w, id), ST_OK);
        three_nodes_start_read(w, id, &read);
        three_nodes_pass_ms(w, 1000);
        ck_assert_int_eq(read.done, 1);
        /* A later term of the same leader must not count the pause. */
        ck_assert(node_transfer_leadership(
                      w->members[three_nodes_leader_of(w, 1) - 1].node) != 0);
        three_nodes_pass_ms(w, 1000);
    }
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        struct node_stats stats = stats_of(w, id);

        ck_assert_uint_eq(stats.slow_applies, 0);
        ck_assert_uint_eq(stats.late_heartbeats, 0);
        ck_assert_uint_eq(stats.slow_read_indexes, 0);
        ck_assert_uint_eq(stats.failed_read_indexes, 0);
        ck_assert_uint_eq(stats.failed_proposals, 0);
    }
    three_nodes_free(w);
}

TEST(paused_leader_counts_a_late_heartbeat_for_each_follower)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader;

    leader = three_nodes_elect(w);
    three_nodes_pass_ms(w, 200);
    w->members[leader - 1].stopped = true;
    three_nodes_pass_ms(w, 300);
    w->members[leader - 1].stopped = false;
    three_nodes_pass_ms(w, 1000);
    ck_assert_uint_eq(stats_of(w, leader).late_heartbeats, 2);
    three_nodes_free(w);
}

TEST(read_index_without_a_response_is_slow_and_fails_with_its_leader)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_read read;
    raft_id leader = three_nodes_elect(w);
    raft_id follower = three_nodes_follower_of(leader);

    w->disconnected[follower][leader] = true; /* heartbeats still arrive */
    three_nodes_start_read(w, follower, &read);
    three_nodes_pass_ms(w, 400);
    ck_assert_uint_eq(stats_of(w, follower).slow_read_indexes, 0);
    three_nodes_pass_ms(w, 300);
    ck_assert_uint_eq(stats_of(w, follower).slow_read_indexes, 1);
    ck_assert_uint_eq(stats_of(w, follower).failed_read_indexes, 0);
    three_nodes_isolate(w, follower, true);
    three_nodes_pass_ms(w, 3000);
    ck_assert_uint_eq(stats_of(w, follower).failed_read_indexes, 1);
    three_nodes_free(w);
}

/* The delete of many keys takes several event loop iterations, and time passes
 * between them.
 */
TEST(entry_that_takes_long_to_apply_is_counted_once)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write write;
    raft_id leader;
    char key[16];

    leader = three_nodes_elect(w);
    for (int i = 0; i < 3000; i++) {
        snprintf(key, sizeof(key), "k%d", i);
        three_nodes_start_put(w, leader, &write, key, "v");
        three_nodes_settle(w);
    }
    three_nodes_propose(
        w, leader, &write,
        DELETE_COMMAND(.key = text_bytes("k"), .range_end = text_bytes("l")));
    while (applier_is_settled(w->members[leader - 1].applier)) {
        ck_assert(three_nodes_step(w));
    }
    w->now_ms += 101;
    three_nodes_settle(w);
    ck_assert_int_eq(write.done, 1);
    ck_assert_uint_eq(stats_of(w, leader).slow_applies, 1);
    three_nodes_free(w);
}

TEST(write_rejected_for_space_is_not_a_failed_proposal)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write write;
    raft_id follower;

    three_nodes_elect(w);
    follower = three_nodes_follower_of(three_nodes_leader_of(w, 1));
    for (size_t i = 0; i < THREE_NODES; i++) {
        node_set_out_of_space(w->members[i].node, true);
    }
    three_nodes_pass_ms(w, 50); /* the leader gets the reports */
    ck_assert_int_eq(three_nodes_put_at(w, follower), ST_NO_SPACE);
    ck_assert_uint_eq(stats_of(w, follower).failed_proposals, 0);
    three_nodes_isolate(w, follower, true);
    three_nodes_start_put(w, follower, &write, "k", "v");
    three_nodes_pass_ms(w, 8000);
    ck_assert_uint_eq(stats_of(w, follower).failed_proposals, 1);
    three_nodes_free(w);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
