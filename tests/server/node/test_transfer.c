/*
 * test_transfer.c - changes of the leader after lost connections, after a
 * stalled disk, and by a transfer.
 */
#include "server/node/recovery.h"
#include "server/node/reports/space.h"
#include "server/node/transfer.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

/* All members notice at once that the connections of a killed leader have
 * broken. */
TEST(leader_that_lost_its_connections_is_replaced_before_the_timeout)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader;
    uint64_t cut_ms;

    leader = three_nodes_elect(w);
    three_nodes_isolate(w, leader, true);
    cut_ms = w->now_ms;
    node_link_lost(w->members[three_nodes_follower_of(leader) - 1].node,
                   leader);
    node_link_lost(w->members[three_nodes_other_follower_of(leader) - 1].node,
                   leader);
    while (three_nodes_leader_of(w, three_nodes_follower_of(leader)) == 0) {
        three_nodes_pass_ms(w, 50);
    }
    ck_assert_uint_lt(w->now_ms - cut_ms,
                      1000); /* of a timeout in 1000..2000 */
    three_nodes_free(w);
}

/* Only one member lost its connection; the others receive heartbeats, and
 * nothing changes. */
TEST(leader_stays_if_one_connection_is_lost)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader;
    raft_term term;

    leader = three_nodes_elect(w);
    term = raft_current_term(node_raft(w->members[leader - 1].node));
    for (int i = 0; i < 20; i++) {
        w->disconnected[leader][three_nodes_follower_of(leader)] = true;
        node_link_lost(w->members[three_nodes_follower_of(leader) - 1].node,
                       leader);
        three_nodes_pass_ms(w, 700);
        w->disconnected[leader][three_nodes_follower_of(leader)] = false;
        three_nodes_pass_ms(w, 300);
    }
    ck_assert_uint_eq(three_nodes_leader_of(w, 1), leader);
    ck_assert_uint_eq(raft_current_term(node_raft(w->members[leader - 1].node)),
                      term);
    three_nodes_free(w);
}

/* A17: a member whose disk hangs still receives the leader's heartbeats. */
TEST(A17_stuck_disk_starts_no_election)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    struct raft *stuck;
    raft_id leader;
    raft_term term;

    leader = three_nodes_elect(w);
    term = raft_current_term(node_raft(w->members[leader - 1].node));
    stuck = node_raft(w->members[three_nodes_follower_of(leader) - 1].node);
    w->members[three_nodes_follower_of(leader) - 1].disk_hangs = true;
    three_nodes_start_put(w, leader, &put, "k",
                          "v"); /* which it can not store */
    for (int i = 0; i < 200; i++) {
        three_nodes_pass_ms(w, 50);
        ck_assert_uint_eq(raft_leader(stuck), leader);
    }
    w->members[three_nodes_follower_of(leader) - 1].disk_hangs = false;
    three_nodes_pass_ms(w, 1000);
    ck_assert_uint_eq(three_nodes_leader_of(w, 1), leader);
    ck_assert_uint_eq(raft_current_term(stuck), term);
    ck_assert_int_eq(
        three_nodes_version_of(w, three_nodes_follower_of(leader), "k"), 1);
    three_nodes_free(w);
}

/* F8: the disk of the leader hangs, without an error. */
TEST(F8_leader_with_a_stalled_disk_is_replaced)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    raft_id leader, next = 0;

    leader = three_nodes_elect(w);
    w->members[leader - 1].disk_hangs = true;
    three_nodes_start_put(w, three_nodes_follower_of(leader), &put, "k", "v");
    three_nodes_pass_ms(w, 4900); /* five election timeouts are the bound */
    ck_assert_uint_eq(three_nodes_leader_of(w, 1), leader);
    three_nodes_pass_ms(w, 3000);
    next = three_nodes_leader_of(w, 1);
    ck_assert_uint_ne(next, 0);
    ck_assert_uint_ne(next, leader);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_OK);
    node_check_disk(w->members[leader - 1].node, (struct stall){});
    ck_assert(node_disk_is_stalled(w->members[leader - 1].node));
    three_nodes_free(w);
}

/* Under load, the target needs more than an election timeout to catch up. The
 * leader's disk is stalled in the odd runs, and full in the even ones. */
TEST(A10_leader_hands_over_although_the_other_disks_are_slow, .runs = 8)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    const struct raft *r = node_raft(w->members[leader - 1].node);
    raft_term term = raft_current_term(r);

    three_nodes_slow_down_disks(w, 600 * (1 + (unsigned)_i / 2));
    if (_i & 1) {
        w->members[leader - 1].disk_hangs = true;
    } else {
        node_set_out_of_space(w->members[leader - 1].node, true);
    }
    while (!node_has_other_leader(w->members[leader - 1].node)) {
        ck_assert_uint_lt(w->now_ms, 40000);
        three_nodes_pass_ms_under_load(w, 50);
    }
    ck_assert_uint_eq(raft_current_term(r), term + 1);
    three_nodes_free(w);
}

TEST(A10_put_waits_while_a_full_leader_hands_over_slowly)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    struct node *n = w->members[leader - 1].node;
    struct fake_write put;

    three_nodes_slow_down_disks(w, 600);
    node_set_out_of_space(n, true);
    while (!raft_is_transferring(node_raft(n))) {
        three_nodes_pass_ms_under_load(w, 50);
    }
    three_nodes_start_put(w, leader, &put, "k", "v");
    while (!put.done) {
        three_nodes_pass_ms(w, 50);
    }
    ck_assert_int_eq(put.st, ST_OK);
    three_nodes_free(w);
}

/* The log of the faulty follower works, so it does not lag. In the last two
 * runs, the healthy follower is in its cooldown, so neither is willing. */
TEST(full_leader_skips_a_follower_that_cannot_campaign, .runs = 4)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    raft_id faulty = _i & 1 ? three_nodes_follower_of(leader)
                            : three_nodes_other_follower_of(leader);
    raft_id healthy = 6 - leader - faulty;
    struct fake_write put;

    node_set_files_lost(w->members[faulty - 1].node);
    node_check_disk(w->members[faulty - 1].node, (struct stall){});
    node_set_out_of_space(w->members[healthy - 1].node, _i >= 2);
    three_nodes_pass_ms(w, 5000);
    node_set_out_of_space(w->members[healthy - 1].node, false);
    three_nodes_pass_ms(w, 100);

    node_set_out_of_space(w->members[leader - 1].node, true);
    three_nodes_start_put(w, healthy, &put, "k", "v");
    three_nodes_pass_ms(w, 3000);
    ck_assert_uint_eq(three_nodes_leader_of(w, healthy), healthy);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_OK);
    three_nodes_free(w);
}

TEST(A10_slow_disks_do_not_prolong_a_transfer_to_a_dead_target, .runs = 4)
{
    static const unsigned sync_ms[] = {0, 100, 600, 2400};
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    raft_id target = three_nodes_follower_of(leader);
    struct raft *r = node_raft(w->members[leader - 1].node);
    uint64_t start_ms;

    three_nodes_slow_down_disks(w, sync_ms[_i]);
    three_nodes_pass_ms_under_load(w, 3000);
    three_nodes_isolate(w, target, true);
    ck_assert_int_eq(raft_transfer(r, target), RAFT_OK);
    start_ms = w->now_ms;
    while (raft_is_transferring(r)) {
        three_nodes_pass_ms(w, 50);
    }
    ck_assert_uint_eq(w->now_ms - start_ms, 1000);
    ck_assert_int_eq(raft_role(r), RAFT_LEADER);
    three_nodes_free(w);
}

/* In the second run, nothing is committed either. */
TEST(A10_transfer_to_a_target_whose_disk_hangs_ends, .runs = 2)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    raft_id target = three_nodes_follower_of(leader);
    struct raft *r = node_raft(w->members[leader - 1].node);

    w->members[target - 1].disk_hangs = true;
    w->members[three_nodes_other_follower_of(leader) - 1].disk_hangs = _i == 1;
    three_nodes_pass_ms_under_load(w, 200);
    ck_assert_int_eq(raft_transfer(r, target), RAFT_OK);
    three_nodes_pass_ms(w, _i == 0 ? 1000 : 11000);
    ck_assert(raft_role(r) == RAFT_LEADER && !raft_is_transferring(r));
    three_nodes_free(w);
}

/* The target does not receive the message, so the transfer ends after an
 * election timeout. In one run the write goes to the leader, and in the other
 * it is forwarded. */
TEST(A10_write_during_a_leadership_transfer_waits, .runs = 2)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    raft_id leader, other;

    leader = three_nodes_elect(w);
    other = three_nodes_other_follower_of(leader);
    three_nodes_isolate(w, three_nodes_follower_of(leader), true);
    ck_assert_int_eq(raft_transfer(node_raft(w->members[leader - 1].node),
                                   three_nodes_follower_of(leader)),
                     RAFT_OK);
    three_nodes_start_put(w, _i == 0 ? leader : other, &put, "k", "v");
    three_nodes_pass_ms(w, 900);
    ck_assert_int_eq(put.done, 0);
    three_nodes_pass_ms(w, 300);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_OK);
    ck_assert_int_eq(three_nodes_version_of(w, other, "k"), 1);
    three_nodes_free(w);
}

TEST(A10_write_during_a_leadership_transfer_goes_to_the_next_leader)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    raft_id leader, next;

    ck_assert(!node_has_other_leader(w->members[0].node));
    leader = three_nodes_elect(w);
    next = three_nodes_follower_of(leader);
    ck_assert_uint_eq(node_transfer_leadership(w->members[next - 1].node), 0);
    ck_assert_uint_ne(node_transfer_leadership(w->members[leader - 1].node), 0);
    ck_assert(!node_has_other_leader(w->members[leader - 1].node));
    three_nodes_start_put(w, leader, &put, "k", "v");
    three_nodes_settle(w);
    three_nodes_pass_ms(w, 100);
    ck_assert(node_has_other_leader(w->members[leader - 1].node));
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_OK);
    three_nodes_free(w);
}

/* The leader must not choose the member that is disconnected; or, from _i = 2
 * on, the one that is a learner. */
TEST(A10_leadership_is_transferred_to_an_active_voter, .runs = 4)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    raft_id leader, away, there;

    leader = three_nodes_elect(w);
    away = _i % 2 == 0 ? three_nodes_follower_of(leader)
                       : three_nodes_other_follower_of(leader);
    there = 6 - leader - away;
    if (_i < 2) {
        three_nodes_isolate(w, away, true);
    } else {
        three_nodes_make_learner(w, away);
    }
    three_nodes_start_put(w, leader, &put, "k", "v");
    three_nodes_pass_ms(w, 1500);
    ck_assert_int_eq(put.done, 1);
    ck_assert_uint_eq(node_transfer_leadership(w->members[leader - 1].node),
                      there);
    three_nodes_settle(w);
    ck_assert_uint_eq(three_nodes_leader_of(w, leader), there);
    three_nodes_free(w);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
