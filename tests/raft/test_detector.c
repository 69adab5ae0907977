/*
 * test_detector.c - when a follower suspects an unresponsive leader, and what
 * follows.
 */
#include "proto/base/base.h"
#include "raft/internal.h" /* to read the wait */
#include "tests/raft/single.h"
#include "tests/suite.h"

/* These are pawld's defaults, with a tick of 50 ms. */
enum { HEARTBEAT = 2, SUSPECT = 6, ELECTION = 20, LEADER = 2 };

static struct single s;

static struct raft_options options(unsigned election_ticks)
{
    struct raft_options o;

    raft_options_defaults(&o);
    o.heartbeat_ticks = HEARTBEAT;
    o.suspect_ticks = SUSPECT;
    o.election_ticks = election_ticks;
    return o;
}

static void receive(enum raft_message_type type, raft_id from, raft_term term)
{
    const struct raft_message m = {.type = type, .from = from, .term = term};

    ck_assert_int_eq(single_step(&s, m), RAFT_OK);
}

static void heartbeat_after(unsigned ticks)
{
    single_tick(&s, ticks);
    receive(RAFT_HEARTBEAT, LEADER, 1);
}

static void setup(void)
{
    const struct raft_options o = options(ELECTION);

    single_begin(
        &s, &(struct cluster_options){.n_voters = 3, .seed = 3, .config = &o});
    heartbeat_after(0);
    single_sync(&s);
}

static void teardown(void)
{
    single_end(&s);
}

static unsigned ticks_until_suspicion(void)
{
    unsigned n = 0;

    for (; raft_has_active_leader(s.raft); n++) {
        ck_assert_uint_le(n, ELECTION);
        single_tick(&s, 1);
    }
    return n;
}

/* ---- the wait ------------------------------------------------------------ */

static const struct {
    const char *why;
    unsigned idle_ticks, wait;
} idle_times[] = {
    {"a punctual heartbeat", HEARTBEAT, SUSPECT},
    {"the phases of the ticks differ", HEARTBEAT + 1, SUSPECT},
    {"a heartbeat was lost", 2 * HEARTBEAT, 4 * HEARTBEAT},
    {"a false suspicion", SUSPECT, 2 * SUSPECT},
    {"a short outage", SUSPECT + 1, SUSPECT},
    {"a long outage", ELECTION - 1, SUSPECT},
    {"no wait would have been long enough", ELECTION, SUSPECT},
};

TEST(wait_is_twice_the_longest_idle_time, .runs = ARRAY_LENGTH(idle_times))
{
    heartbeat_after(idle_times[_i].idle_ticks);
    heartbeat_after(HEARTBEAT);
    ck_assert_msg(ticks_until_suspicion() == idle_times[_i].wait, "%s",
                  idle_times[_i].why);
}

TEST(wait_falls_slowly_while_heartbeats_are_punctual)
{
    unsigned n_heartbeats = 0;

    heartbeat_after(SUSPECT);
    for (; s.raft->detector.wait > SUSPECT; n_heartbeats++) {
        ck_assert_uint_lt(n_heartbeats, 1000);
        heartbeat_after(HEARTBEAT);
    }
    ck_assert_uint_ge(n_heartbeats, 500);
    ck_assert_uint_eq(ticks_until_suspicion(), SUSPECT);
}

TEST(wait_stays_long_while_one_heartbeat_in_a_hundred_is_late)
{
    for (unsigned i = 0; i < 2000; i++) {
        heartbeat_after(i % 100 == 0 ? SUSPECT : HEARTBEAT);
        ck_assert_uint_eq(s.raft->detector.wait, 2 * SUSPECT);
    }
}

/* The old leader was only paused, and responds to its successor. */
TEST(outage_that_caused_an_election_does_not_lengthen_the_wait)
{
    while (raft_role(s.raft) == RAFT_FOLLOWER) {
        single_tick(&s, 1);
    }
    receive(RAFT_PRE_VOTE_RESPONSE, 3, 2);
    single_sync(&s);
    receive(RAFT_REQUEST_VOTE_RESPONSE, 3, 2);
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
    receive(RAFT_HEARTBEAT_RESPONSE, LEADER, 2);
    ck_assert_uint_eq(s.raft->detector.wait, SUSPECT);
}

TEST(recurring_outages_lengthen_the_wait_up_to_the_election_timeout)
{
    for (unsigned i = 0; i < 2 * ELECTION; i++) {
        heartbeat_after(ELECTION - 1);
        ck_assert_uint_eq(s.raft->detector.wait, MIN(SUSPECT + i, ELECTION));
    }
}

TEST(restart_of_the_leaders_process_does_not_lengthen_the_wait)
{
    raft_report_unreachable(s.raft, LEADER);
    heartbeat_after(2 * SUSPECT);
    ck_assert_uint_eq(ticks_until_suspicion(), SUSPECT);
}

TEST(B13_part_of_a_large_append_replaces_an_overdue_heartbeat)
{
    raft_report_receiving(s.raft, LEADER);
    single_work(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_HEARTBEAT_RESPONSE), 0);
    for (unsigned i = 0; i < 2 * ELECTION; i++) {
        single_tick(&s, HEARTBEAT);
        raft_report_receiving(s.raft, LEADER);
        single_work(&s);
        ck_assert(raft_has_active_leader(s.raft));
        ck_assert_uint_eq(
            single_expect_sent(&s, RAFT_HEARTBEAT_RESPONSE, LEADER)->context,
            0);
    }
    ck_assert_uint_eq(ticks_until_suspicion(), SUSPECT);
}

/* ---- the election -------------------------------------------------------- */

static struct cluster *three_with_leader_1(unsigned election_ticks,
                                           uint64_t seed)
{
    const struct raft_options o = options(election_ticks);
    struct cluster *c = cluster_new(
        &(struct cluster_options){.n_voters = 3, .seed = seed, .config = &o});

    cluster_elect(c, 1);
    cluster_tick(c, 2 * HEARTBEAT);
    return c;
}

static bool leads(struct cluster *c, raft_id id)
{
    return raft_role(cluster_at(c, id)->raft) == RAFT_LEADER;
}

/* Both followers tick at the same moment here. So in a third of the runs their
 * pre-votes cross, as they do if a round trip is long. */
TEST(unresponsive_leader_is_replaced_in_one_term_whatever_the_election_timeout,
     .runs = 20)
{
    struct cluster *c =
        three_with_leader_1(_i % 2 ? ELECTION : 5 * ELECTION, (uint64_t)_i);
    raft_term term = raft_current_term(cluster_at(c, 1)->raft);

    cluster_partition(c, 1, true);
    cluster_tick(c, SUSPECT + SUSPECT / 2);
    ck_assert(leads(c, 2) || leads(c, 3));
    ck_assert_uint_eq(raft_current_term(cluster_at(c, 2)->raft), term + 1);
    cluster_free(c);
}

TEST(A12_one_follower_that_suspects_the_leader_causes_no_election)
{
    struct cluster *c = three_with_leader_1(ELECTION, 1);
    raft_term term = raft_current_term(cluster_at(c, 1)->raft);

    cluster_partition_link(c, 1, 3, true);
    cluster_tick(c, 3 * ELECTION);
    ck_assert(!raft_has_active_leader(cluster_at(c, 3)->raft));
    cluster_heal(c);
    cluster_tick(c, HEARTBEAT);
    ck_assert_uint_eq(raft_leader(cluster_at(c, 3)->raft), 1);
    ck_assert_uint_eq(raft_current_term(cluster_at(c, 3)->raft), term);
    cluster_free(c);
}

/* Heartbeats pass and appends do not. _i: the connections of the appends break,
 * which they do not on a link that is only slow. */
TEST(A14_leader_steps_down_if_its_appends_are_blocked, .runs = 2)
{
    struct cluster *c = three_with_leader_1(ELECTION, 1);
    raft_term term = raft_current_term(cluster_at(c, 1)->raft);

    c->dropped[RAFT_APPEND_ENTRIES] = true;
    ck_assert_int_eq(cluster_propose(c, 1, "large", nullptr), RAFT_OK);
    for (raft_id id = 2; id <= 3; id++) {
        cluster_tick(c, 4 * ELECTION);
        ck_assert(leads(c, 1));
        if (_i == 1) {
            raft_report_unreachable(cluster_at(c, 1)->raft, id);
        }
    }
    cluster_tick(c, 3 * ELECTION);
    ck_assert_int_eq(leads(c, 1), _i == 0);
    ck_assert_uint_eq(raft_current_term(cluster_at(c, 1)->raft), term);
    cluster_free(c);
}

TEST(leader_stays_if_appends_get_through_after_broken_connections)
{
    struct cluster *c = three_with_leader_1(ELECTION, 1);

    ck_assert_int_eq(cluster_propose(c, 1, "large", nullptr), RAFT_OK);
    raft_report_unreachable(cluster_at(c, 1)->raft, 2);
    raft_report_unreachable(cluster_at(c, 1)->raft, 3);
    for (unsigned i = 0; i < 5 * ELECTION; i++) {
        cluster_tick(c, 1);
        ck_assert(leads(c, 1));
    }
    cluster_free(c);
}

int main(void)
{
    return suite_run(setup, teardown);
}
