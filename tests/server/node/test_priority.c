/*
 * test_priority.c - a leader hands over to a healthy voter with a higher
 * --leader-priority, and does not undo the other kinds of transfers.
 */
#include "server/node/internal.h"
#include "server/node/reports/space.h"
#include "server/node/reports/table.h"
#include "server/node/transfer.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

/* Enough for an election and two handovers, in a cluster that has just
 * started. */
#define SETTLE_MS 8000
/* The backoff after a preferred member has first lost the lead soon. */
#define BACKOFF_MS 5000

static struct three_nodes *w;

static struct node *node_of(raft_id id)
{
    return w->members[id - 1].node;
}

static raft_term term_of(raft_id id)
{
    return raft_current_term(node_raft(node_of(id)));
}

static void start(unsigned first, unsigned second, unsigned third)
{
    three_nodes_priority[1] = first;
    three_nodes_priority[2] = second;
    three_nodes_priority[3] = third;
    w = three_nodes_new();
    three_nodes_pass_ms(w, SETTLE_MS);
}

static void stop(void)
{
    three_nodes_free(w);
}

static void check_leads_for(raft_id id, unsigned ms)
{
    raft_term term = term_of(id);

    ck_assert_uint_eq(three_nodes_leader_of(w, id), id);
    three_nodes_pass_ms(w, ms);
    ck_assert_uint_eq(three_nodes_leader_of(w, id), id);
    ck_assert_uint_eq(term_of(id), term);
}

/* Make a member the leader as an election would: priorities still apply. */
static void elect(raft_id id)
{
    struct raft *leader = node_raft(node_of(three_nodes_leader_of(w, id)));

    ck_assert_int_eq(raft_transfer(leader, id), RAFT_OK);
    three_nodes_settle(w);
    ck_assert_uint_eq(three_nodes_leader_of(w, id), id);
}

TEST(voter_with_the_highest_priority_leads, .runs = THREE_NODES)
{
    start(1 + (unsigned)_i, 1 + (unsigned)(_i + 1) % 3,
          1 + (unsigned)(_i + 2) % 3);
    check_leads_for((raft_id)(3 - _i), 20000);
    stop();
}

TEST(A21_equal_priorities_cause_no_transfer, .runs = 3)
{
    start((unsigned)_i, (unsigned)_i, (unsigned)_i);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        elect(id);
        check_leads_for(id, 10000);
    }
    stop();
}

/* Member 2 lacks the last write, so only member 3 can win the election. */
TEST(member_with_priority_0_wins_with_the_newest_log_and_hands_over)
{
    start(1, 1, 0);
    elect(1);
    three_nodes_isolate(w, 2, true);
    ck_assert_int_eq(three_nodes_put_at(w, 1), ST_OK);
    three_nodes_isolate(w, 2, false);
    three_nodes_isolate(w, 1, true);
    for (int i = 0; i < 200 && three_nodes_leader_of(w, 2) == 0; i++) {
        three_nodes_pass_ms(w, 50);
    }
    ck_assert_uint_eq(three_nodes_leader_of(w, 2), 3);
    three_nodes_pass_ms(w, 1500);
    check_leads_for(2, 20000);
    ck_assert_int_eq(three_nodes_version_of(w, 2, "k"), 1);
    stop();
}

TEST(learner_with_a_high_priority_does_not_delay_the_handover)
{
    start(0, 5, 9);
    elect(1);
    three_nodes_make_learner(w, 3);
    three_nodes_pass_ms(w, 1500);
    check_leads_for(2, 10000);
    stop();
}

/* A transfer to member 3 would make the writes wait for an election timeout. */
TEST(member_that_lags_gets_the_leadership_only_after_it_has_caught_up)
{
    start(1, 1, 2);
    elect(1);
    three_nodes_pass_ms(w, BACKOFF_MS - 900);
    w->members[2].disk_hangs = true;
    for (int i = 0; i < 40; i++) {
        ck_assert_int_eq(three_nodes_put_at(w, 1), ST_OK);
        three_nodes_pass_ms(w, 100);
    }
    w->members[2].disk_hangs = false;
    three_nodes_pass_ms(w, 500);
    check_leads_for(3, 1000);
    stop();
}

TEST(leader_learns_within_a_tick_whether_a_member_is_willing_to_lead)
{
    start(2, 1, 1);
    for (int i = 0; i < 2; i++) {
        node_of(3)->restoring = i == 0;
        three_nodes_pass_ms(w, 50);
        ck_assert_int_eq(node_report_of(node_of(1), 3)->last->is_willing, i);
    }
    stop();
}

TEST(restarted_member_gets_the_leadership_only_after_it_has_run_for_a_while)
{
    start(1, 1, 2);
    elect(1);
    for (int i = 0; i < 5; i++) {
        w->members[2].state_writes = 0; /* it replays its log */
        three_nodes_restart(w, 3);
        node_link_lost(node_of(1), 3);
        check_leads_for(1, 2500);
    }
    three_nodes_pass_ms(w, 1000);
    check_leads_for(3, 1000);
    stop();
}

TEST(A21_member_with_a_full_disk_does_not_take_the_leadership_back)
{
    start(0, 1, 2);
    node_set_out_of_space(node_of(3), true);
    three_nodes_pass_ms(w, 2500);
    check_leads_for(2, 40000);
    node_set_out_of_space(node_of(3), false);
    check_leads_for(2, 29000);
    three_nodes_pass_ms(w, 2000);
    check_leads_for(3, 1000);
    stop();
}

TEST(A21_member_whose_disk_stalled_does_not_take_the_leadership_back)
{
    struct fake_write put;

    start(0, 1, 2);
    w->members[2].disk_hangs = true;
    three_nodes_start_put(w, 2, &put, "k", "v");
    three_nodes_pass_ms(w, 10000);
    w->members[2].disk_hangs = false;
    check_leads_for(2, 29000);
    three_nodes_pass_ms(w, 2000);
    check_leads_for(3, 1000);
    stop();
}

TEST(A21_leader_that_stops_chooses_by_priority_and_stays_a_follower, .runs = 2)
{
    raft_id next = 1 + (raft_id)_i;

    start(next == 1, next == 2, 2);
    ck_assert_uint_eq(node_transfer_leadership(node_of(3)), next);
    three_nodes_settle(w);
    check_leads_for(next, 20000);
    stop();
}

TEST(A21_move_leader_overrides_priorities_for_ten_minutes)
{
    start(0, 1, 2);
    ck_assert_int_eq(node_move_leader(node_of(3), 1), RAFT_OK);
    three_nodes_settle(w);
    check_leads_for(1, 599000);
    three_nodes_pass_ms(w, 2000);
    check_leads_for(3, 1000);
    stop();
}

TEST(priorities_apply_again_after_the_election_that_follows_move_leader)
{
    start(0, 1, 2);
    ck_assert_int_eq(node_move_leader(node_of(3), 1), RAFT_OK);
    three_nodes_settle(w);
    elect(2);
    elect(1);
    three_nodes_pass_ms(w, BACKOFF_MS + 1500);
    check_leads_for(3, 1000);
    stop();
}

/* Let time pass while member 3 misses each request to campaign, which a leader
 * sends during its tick. Returns the number of transfers that member 1 began.
 */
static unsigned count_failing_transfers(unsigned ms)
{
    const struct raft *raft = node_raft(node_of(1));
    unsigned n = 0;

    for (unsigned passed_ms = 0; passed_ms < ms; passed_ms += 50) {
        bool was_transferring = raft_is_transferring(raft);

        three_nodes_pass_tick(w);
        n += !was_transferring && raft_is_transferring(raft);
        w->disconnected[1][3] = raft_is_transferring(raft);
        three_nodes_settle(w);
    }
    return n;
}

/* Each attempt takes a second. They begin after 5, 26, 107, 428 and 749
 * seconds. */
TEST(A21_failed_handovers_are_retried_at_growing_intervals)
{
    start(1, 1, 2);
    elect(1);
    ck_assert_uint_eq(count_failing_transfers(30000), 2);
    ck_assert_uint_eq(count_failing_transfers(390000), 1);
    ck_assert_uint_eq(count_failing_transfers(340000), 2);
    three_nodes_pass_ms(w, 320000);
    check_leads_for(3, 600000);
    /* That success has reset the backoff: attempts begin after 1, 7 and 28
     * seconds. */
    elect(1);
    ck_assert_uint_eq(count_failing_transfers(30000), 3);
    stop();
}

TEST(member_that_fails_to_take_over_does_not_block_the_next_best)
{
    start(0, 1, 2);
    check_leads_for(3, 600000);
    elect(1);
    ck_assert_uint_ge(count_failing_transfers(2500), 1);
    ck_assert_uint_eq(three_nodes_leader_of(w, 2), 2);
    stop();
}

/* The backoff grows although the two other members win in turn. */
TEST(A21_member_that_keeps_losing_the_lead_waits_longer_each_time)
{
    start(1, 1, 2);
    for (unsigned i = 0, backoff_ms = BACKOFF_MS; i < 4; i++, backoff_ms *= 4) {
        check_leads_for(3, 12000);
        elect(1 + i % 2);
        check_leads_for(1 + i % 2, backoff_ms - 500);
        three_nodes_pass_ms(w, 1000);
    }
    stop();
}

/* _i: the link loses the messages to member 3, those to member 1, or both. */
TEST(A21_preferred_member_leads_only_if_it_reaches_all_followers, .runs = 3)
{
    start(3, 2, 1);
    elect(2);
    w->disconnected[1][3] = _i != 1;
    w->disconnected[3][1] = _i != 0;
    check_leads_for(2, 30000);
    ck_assert_int_eq(three_nodes_put_at(w, 3), ST_OK);
    /* A member that the leader does not reach either is not an obstacle. */
    three_nodes_isolate(w, 3, true);
    three_nodes_pass_ms(w, 3000);
    check_leads_for(1, 1000);
    stop();
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
