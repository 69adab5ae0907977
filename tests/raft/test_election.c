/*
 * test_election.c - votes, terms, timers, transfer, as one server sees them.
 * Conversations of several are in data/A*.txt.
 */
#include "tests/raft/single.h"
#include "tests/suite.h"

static struct single s;

static void setup(void)
{
    single_begin(&s, &(struct cluster_options){.n_voters = 3, .seed = 3});
}

static void setup_plain(void)
{
    single_begin(&s, &(struct cluster_options){
                         .n_voters = 3, .seed = 3, .no_pre_vote = true});
}

static void teardown(void)
{
    single_end(&s);
}

static struct raft_message ask(enum raft_message_type type, raft_id from,
                               raft_term term, raft_index log_index,
                               raft_term log_term)
{
    return (struct raft_message){.type = type,
                                 .from = from,
                                 .term = term,
                                 .log_index = log_index,
                                 .log_term = log_term};
}

static enum raft_status heartbeat(raft_id from, raft_term term)
{
    return single_step(&s, (struct raft_message){.type = RAFT_HEARTBEAT,
                                                 .from = from,
                                                 .term = term});
}

static unsigned ticks_until_campaign(void)
{
    unsigned n = 0;

    while (raft_role(s.raft) == RAFT_FOLLOWER) {
        ck_assert_uint_lt(n, 100);
        single_tick(&s, 1);
        n++;
    }
    return n;
}

TEST(election_timeout_is_random_each_time)
{
    bool seen[21] = {false};
    unsigned n_seen = 0;

    for (unsigned i = 0; i < 300; i++) {
        unsigned n = ticks_until_campaign();

        ck_assert_uint_ge(n, 10);
        ck_assert_uint_lt(n, 20);
        n_seen += !seen[n];
        seen[n] = true;
        ck_assert_int_eq(heartbeat(2, 1), RAFT_OK);
    }
    ck_assert_uint_eq(n_seen, 10);
}

TEST(A1_vote_is_sent_when_it_is_synced)
{
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 2, 5, 1, 1));
    ck_assert_uint_eq(raft_voted_for(s.raft), 2);
    ck_assert_ptr_null(single_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 0));
    single_sync(&s);
    ck_assert(!single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 2)->reject);
}

TEST(A1_lost_vote_was_never_sent)
{
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 2, 5, 1, 1));
    single_restart(&s);
    ck_assert_uint_eq(raft_voted_for(s.raft), 0);
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 3, 5, 1, 1));
    single_sync(&s);
    ck_assert(!single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 3)->reject);
}

TEST(O2_member_votes_once_per_term_even_after_a_restart)
{
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 2, 5, 1, 1));
    single_sync(&s);
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 3, 5, 9, 4));
    ck_assert(single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 3)->reject);
    single_restart(&s);
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 3, 5, 9, 4));
    ck_assert(single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 3)->reject);
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 2, 5, 1, 1)); /* again */
    ck_assert(!single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 2)->reject);
}

TEST(A2_term_and_vote_are_one_write)
{
    struct raft_ready rd;
    struct raft_message m = ask(RAFT_REQUEST_VOTE, 2, 5, 1, 1);

    m.to = 1;
    (void)raft_step(s.raft, &m);
    ck_assert(raft_get_ready(s.raft, &rd));
    ck_assert(rd.hard_state_changed);
    ck_assert_uint_eq(rd.hard_state.term, 5);
    ck_assert_uint_eq(rd.hard_state.voted_for, 2);
    raft_advance(s.raft);
    ck_assert(!raft_get_ready(s.raft, &rd));
}

TEST(A4_pre_vote_touches_neither_term_nor_vote)
{
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 2, 5, 1, 1));
    single_sync(&s);
    (void)single_step(&s, ask(RAFT_PRE_VOTE, 3, 6, 1, 1));
    ck_assert(!single_expect_sent(&s, RAFT_PRE_VOTE_RESPONSE, 3)->reject);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_PRE_VOTE_RESPONSE, 3)->term,
                      6);
    (void)ticks_until_campaign();
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
    ck_assert_uint_eq(raft_current_term(s.raft), 5);
    ck_assert_uint_eq(raft_voted_for(s.raft), 2);
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 3, 5, 1, 1));
    ck_assert(single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 3)->reject);
}

static const struct {
    raft_term term;
    raft_index log_index;
    raft_term log_term;
    bool granted;
    const char *why;
} pre_votes[] = {
    {3, 4, 2, true, "next term, equal log"},
    {9, 5, 2, true, "any higher term"},
    {2, 9, 2, false, "A7: not above our term"},
    {3, 3, 2, false, "shorter log"},
    {3, 9, 1, false, "older log"},
};

TEST(pre_vote_is_granted_or_rejected_by_term_and_log,
     .runs = sizeof(pre_votes) / sizeof(pre_votes[0]))
{
    const struct raft_message *answer;

    (void)single_append(&s, 2, 2, 1, 1, "222", 1);
    single_sync(&s);
    single_tick(&s, 10); /* the leader is unresponsive for long enough */
    (void)single_step(&s, ask(RAFT_PRE_VOTE, 3, pre_votes[_i].term,
                              pre_votes[_i].log_index, pre_votes[_i].log_term));
    answer = single_sent(&s, RAFT_PRE_VOTE_RESPONSE, 3);
    ck_assert_msg(answer->reject != pre_votes[_i].granted, "%s",
                  pre_votes[_i].why);
    ck_assert_uint_eq(answer->term,
                      pre_votes[_i].granted ? pre_votes[_i].term : 2);
}

static const struct {
    raft_index log_index;
    raft_term log_term;
    bool granted;
    const char *why;
} votes[] = {
    {4, 2, true, "equal log"},
    {3, 3, true, "shorter, but of a later term"},
    {3, 2, false, "shorter log"},
    {9, 1, false, "older log"},
};

TEST(A5_vote_needs_an_up_to_date_log, .runs = sizeof(votes) / sizeof(votes[0]))
{
    (void)single_append(&s, 2, 2, 1, 1, "222", 1);
    single_sync(&s);
    single_tick(&s, 10); /* the leader is unresponsive for long enough */
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 3, 4, votes[_i].log_index,
                              votes[_i].log_term));
    single_sync(&s);
    ck_assert_uint_eq(raft_current_term(s.raft), 4); /* followed in any case */
    ck_assert_msg(
        single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 3)->reject !=
            votes[_i].granted,
        "%s", votes[_i].why);
    ck_assert_uint_eq(raft_voted_for(s.raft), votes[_i].granted ? 3 : 0);
}

/*
 * Otherwise the old leader would keep leading a term that has ended for this
 * server.
 */
TEST(A7_leader_of_an_older_term_gets_a_response)
{
    ck_assert_int_eq(heartbeat(2, 7), RAFT_OK);
    single_sync(&s);
    (void)heartbeat(3, 5);
    ck_assert(single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 3)->reject);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 3)->term, 7);
    (void)single_append(&s, 3, 5, 1, 1, "5", 1);
    ck_assert(single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 3)->reject);
    ck_assert_uint_eq(raft_last_index(s.raft), 1);
    ck_assert_uint_eq(raft_leader(s.raft), 2);
}

TEST(A7_rejection_with_a_newer_term_updates_the_term)
{
    (void)ticks_until_campaign();
    (void)single_step(&s, (struct raft_message){.type = RAFT_PRE_VOTE_RESPONSE,
                                                .from = 2,
                                                .term = 7,
                                                .reject = true});
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    ck_assert_uint_eq(raft_current_term(s.raft), 7);
}

TEST(pre_vote_that_was_granted_for_an_earlier_term_does_not_count)
{
    ck_assert_int_eq(heartbeat(2, 5), RAFT_OK);
    single_sync(&s);
    (void)ticks_until_campaign();
    (void)single_step(&s, ask(RAFT_PRE_VOTE_RESPONSE, 3, 5, 0, 0));
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
    (void)single_step(&s, ask(RAFT_PRE_VOTE_RESPONSE, 3, 6, 0, 0));
    ck_assert_int_eq(raft_role(s.raft), RAFT_CANDIDATE);
}

TEST(A24_late_response_counts_only_if_it_grants_a_real_vote)
{
    struct raft_message vote = ask(RAFT_REQUEST_VOTE_RESPONSE, 2, 2, 0, 0);

    (void)ticks_until_campaign();
    (void)single_step(&s, ask(RAFT_PRE_VOTE_RESPONSE, 2, 2, 0, 0));
    single_sync(&s);
    single_tick(&s, 20);
    (void)single_step(&s, ask(RAFT_PRE_VOTE_RESPONSE, 3, 2, 0, 0));
    vote.reject = true;
    (void)single_step(&s, vote);
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE_RESPONSE, 3, 2, 0, 0));
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
}

TEST(A12_pre_votes_are_rejected_while_a_leader_is_active)
{
    ck_assert_int_eq(heartbeat(2, 2), RAFT_OK);
    single_sync(&s);
    single_tick(&s, 9);
    (void)single_step(&s, ask(RAFT_PRE_VOTE, 3, 9, 9, 8));
    ck_assert(single_expect_sent(&s, RAFT_PRE_VOTE_RESPONSE, 3)->reject);
    single_tick(&s, 1);
    (void)single_step(&s, ask(RAFT_PRE_VOTE, 3, 9, 9, 8));
    ck_assert(!single_expect_sent(&s, RAFT_PRE_VOTE_RESPONSE, 3)->reject);
}

TEST(A9_vote_request_is_granted_while_a_leader_is_active)
{
    struct raft_message m = ask(RAFT_REQUEST_VOTE, 3, 3, 9, 2);

    ck_assert_int_eq(heartbeat(2, 2), RAFT_OK);
    (void)single_step(&s, m);
    single_sync(&s);
    ck_assert(!single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 3)->reject);
}

/* 4.1: the candidate's configuration counts. Ours may be older. */
TEST(server_outside_the_configuration_can_be_elected)
{
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 77, 5, 1, 1));
    single_sync(&s);
    ck_assert(!single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 77)->reject);
    ck_assert_int_eq(heartbeat(77, 5), RAFT_OK);
    ck_assert_uint_eq(raft_leader(s.raft), 77);
}

TEST(A5_requests_wait_until_the_log_is_synced)
{
    struct raft_message again = ask(RAFT_HEARTBEAT, 2, 2, 0, 0);

    ck_assert_int_eq(heartbeat(2, 2), RAFT_OK);
    single_sync(&s); /* the term is on disk, the entries are not */
    (void)single_append(&s, 2, 2, 1, 1, "22", 1);
    (void)ticks_until_campaign();
    /* A second campaign begins before the next raft_get_ready(). Its requests
     * replace those that wait. */
    again.to = 1;
    ck_assert_int_eq(raft_step(s.raft, &again), RAFT_OK);
    for (int i = 0; i < 20; i++) {
        raft_tick(s.raft);
    }
    single_work(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_PRE_VOTE), 0);
    single_sync(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_PRE_VOTE), 2);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_PRE_VOTE, 2)->log_index, 3);
}

TEST(own_vote_counts_when_synced, .setup = setup_plain)
{
    (void)ticks_until_campaign();
    ck_assert_int_eq(raft_role(s.raft), RAFT_CANDIDATE);
    ck_assert_uint_eq(single_count(&s, RAFT_REQUEST_VOTE), 0);
    /* A vote for a request that was not sent yet. */
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE_RESPONSE, 2, 2, 0, 0));
    ck_assert_int_eq(raft_role(s.raft), RAFT_CANDIDATE);
    single_sync(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_REQUEST_VOTE), 2);
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE_RESPONSE, 2, 2, 0, 0));
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
}

TEST(stalled_disk_does_not_raise_the_term, .setup = setup_plain)
{
    (void)ticks_until_campaign();
    single_tick(&s, 200);
    ck_assert_uint_eq(raft_current_term(s.raft), 2);
    single_sync(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_REQUEST_VOTE), 2);
    single_tick(&s, 20);
    ck_assert_uint_eq(raft_current_term(s.raft), 3);
}

TEST(rejections_of_a_quorum_end_the_candidacy, .setup = setup_plain)
{
    struct raft_message no = ask(RAFT_REQUEST_VOTE_RESPONSE, 2, 2, 0, 0);

    (void)ticks_until_campaign();
    single_sync(&s);
    no.reject = true;
    (void)single_step(&s, no);
    (void)single_step(&s, no); /* a duplicate counts once */
    ck_assert_int_eq(raft_role(s.raft), RAFT_CANDIDATE);
    no.from = 3;
    (void)single_step(&s, no);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

/* ---- after the connection to the leader was lost ------------------------- */

#define SOON_TICKS 6 /* half an election timeout, and one */

static unsigned ticks_until_pre_vote(void)
{
    unsigned n = 0;

    do {
        ck_assert_uint_lt(n++, 100);
        single_tick(&s, 1);
    } while (single_sent(&s, RAFT_PRE_VOTE, 3) == nullptr);
    return n;
}

/* Member 2 was the leader of term 1. */
static void lose_leader(void)
{
    ck_assert_int_eq(heartbeat(2, 1), RAFT_OK);
    single_sync(&s);
    raft_report_unreachable(s.raft, 2);
    ck_assert_uint_le(ticks_until_pre_vote(), SOON_TICKS);
}

static void reject_by_3(enum raft_message_type type)
{
    struct raft_message no = ask(type, 3, raft_current_term(s.raft), 0, 0);

    no.reject = true;
    ck_assert_int_eq(single_step(&s, no), RAFT_OK);
}

TEST(split_vote_after_a_lost_leader_is_retried_soon)
{
    lose_leader();
    (void)single_step(&s, ask(RAFT_PRE_VOTE_RESPONSE, 3, 2, 0, 0));
    single_sync(&s);
    ck_assert_int_eq(raft_role(s.raft), RAFT_CANDIDATE);
    reject_by_3(RAFT_REQUEST_VOTE_RESPONSE); /* it has voted for itself */
    ck_assert_uint_le(ticks_until_pre_vote(), SOON_TICKS);
}

/* Member 3 has not noticed the loss yet; or the leader is active. */
TEST(rejected_pre_vote_is_retried_soon_for_one_election_timeout)
{
    unsigned n_ticks = 0, n;

    lose_leader();
    do {
        ck_assert_uint_lt(n_ticks, 10 + SOON_TICKS);
        reject_by_3(RAFT_PRE_VOTE_RESPONSE);
        n = ticks_until_pre_vote();
        n_ticks += n <= SOON_TICKS ? n : 0;
    } while (n <= SOON_TICKS);
    ck_assert_uint_gt(n_ticks, 0);
}

/* Responses may take almost an election timeout. */
TEST(campaign_after_a_lost_leader_waits_for_votes_that_may_come)
{
    lose_leader();
    ck_assert_uint_ge(ticks_until_pre_vote(), 10);
}

/* Members 1 and 2 campaign at once. In run 0, the log of 1 is too short. */
TEST(pre_candidate_yields_to_a_lower_id_only_if_it_grants_the_pre_vote,
     .runs = 2, .no_fixture = true)
{
    struct cluster *c = cluster_new(&(struct cluster_options){.n_voters = 3});
    struct raft *r = cluster_at(c, 2)->raft;

    cluster_elect(c, 3);
    cluster_partition(c, 1, _i == 0);
    ck_assert_int_eq(cluster_propose(c, 3, "x", &(raft_index){}), RAFT_OK);
    cluster_settle(c);
    cluster_crash(c, 3, 0);
    cluster_heal(c);
    c->held[RAFT_PRE_VOTE] = true;
    for (raft_id id = 1; id <= 2; id++) {
        raft_report_unreachable(cluster_at(c, id)->raft, 3);
        cluster_tick_one(c, id, SOON_TICKS);
    }
    ck_assert_int_eq(raft_role(r), RAFT_PRE_CANDIDATE);
    (void)cluster_deliver(c, cluster_find(c, RAFT_PRE_VOTE, 1, 2));
    ck_assert_int_eq(raft_role(r), _i ? RAFT_FOLLOWER : RAFT_PRE_CANDIDATE);
    cluster_free(c);
}

TEST(candidate_follows_the_leader_of_its_term, .setup = setup_plain)
{
    (void)ticks_until_campaign();
    single_sync(&s);
    ck_assert_int_eq(heartbeat(3, 2), RAFT_OK);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    ck_assert_uint_eq(raft_leader(s.raft), 3);
}

TEST(A6_requests_of_an_ended_candidacy_are_dropped, .setup = setup_plain)
{
    (void)ticks_until_campaign();
    ck_assert_int_eq(heartbeat(3, 2), RAFT_OK);
    single_sync(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_REQUEST_VOTE), 0);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

TEST(A6_vote_of_an_older_term_is_dropped)
{
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 2, 5, 1, 1));
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 3, 6, 1, 1));
    single_sync(&s);
    ck_assert_ptr_null(single_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 2));
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 3)->term, 6);
}

static void append_configuration(struct raft_configuration c, raft_index commit)
{
    struct raft_entry e = {.index = 2, .term = 2, .type = RAFT_ENTRY_CONFIG};
    uint8_t *data = raft_configuration_encode(&c, &e.size);

    e.data = data;
    (void)single_step(&s, (struct raft_message){.type = RAFT_APPEND_ENTRIES,
                                                .from = 2,
                                                .term = 2,
                                                .log_index = 1,
                                                .log_term = 1,
                                                .commit = commit,
                                                .n_entries = 1,
                                                .entries = &e});
    raft_mem_free(data);
}

TEST(A11_no_campaign_with_an_unapplied_configuration)
{
    append_configuration(s.cluster->configuration, 2);
    ck_assert_uint_eq(raft_commit_index(s.raft), 2);
    single_tick(&s, 50);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    single_sync(&s); /* and so it is applied */
    single_tick(&s, 20);
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
}

TEST(A14_leader_steps_down_without_a_quorum)
{
    single_lead(&s);
    for (int i = 0; i < 30; i++) { /* one of two others is enough */
        single_tick(&s, 1);
        (void)single_step(&s, ask(RAFT_HEARTBEAT_RESPONSE, 2, 2, 0, 0));
    }
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
    single_tick(&s, 9);
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
    single_tick(&s, 1);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    ck_assert_uint_eq(raft_leader(s.raft), 0);
}

TEST(A10_transfer_ends_after_an_election_timeout)
{
    raft_index index;

    single_lead(&s);
    ck_assert_int_eq(raft_transfer(s.raft, 2), RAFT_OK);
    single_work(&s);
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_TIMEOUT_NOW, 2));
    ck_assert_int_eq(raft_transfer(s.raft, 3), RAFT_BUSY);
    ck_assert_int_eq(raft_transfer(s.raft, 2), RAFT_OK); /* a retry */
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_BUSY);
    single_tick(&s, 9);
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_BUSY);
    (void)single_step(&s, ask(RAFT_HEARTBEAT_RESPONSE, 3, 2, 0, 0));
    single_tick(&s, 1);
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
}

TEST(A22_transfer_ends_with_the_leadership)
{
    raft_index index;

    single_lead(&s);
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
    ck_assert_int_eq(raft_transfer(s.raft, 2), RAFT_OK);
    ck_assert_int_eq(heartbeat(3, raft_current_term(s.raft) + 1), RAFT_OK);
    single_lead(&s);
    ck_assert_int_eq(raft_propose(s.raft, "y", 1, &index), RAFT_OK);
}

TEST(transfer_waits_until_the_target_has_the_whole_log)
{
    raft_index index;

    single_lead(&s);
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
    ck_assert_int_eq(raft_transfer(s.raft, 2), RAFT_OK);
    single_sync(&s);
    ck_assert_ptr_null(single_sent(&s, RAFT_TIMEOUT_NOW, 0));
    single_acknowledge(&s, 2, index);
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_TIMEOUT_NOW, 2));
}

TEST(timeout_now_is_accepted_from_the_leader_only)
{
    ck_assert_int_eq(heartbeat(2, 2), RAFT_OK);
    ck_assert_int_eq(single_step(&s, ask(RAFT_TIMEOUT_NOW, 3, 2, 0, 0)),
                     RAFT_TWO_LEADERS);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    ck_assert_int_eq(single_step(&s, ask(RAFT_TIMEOUT_NOW, 2, 2, 0, 0)),
                     RAFT_OK);
    ck_assert_int_eq(raft_role(s.raft), RAFT_CANDIDATE);
    single_sync(&s);
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_REQUEST_VOTE, 3));
}

/* ---- a disk that stalls -------------------------------------------------- */

static void setup_stall(void)
{
    struct raft_options config;

    raft_options_defaults(&config);
    config.disk_stall_ticks = 15;
    single_begin(&s, &(struct cluster_options){
                         .n_voters = 3, .seed = 3, .config = &config});
    single_lead(&s);
}

/* Tick n times, while both followers respond to heartbeats. */
static void tick_and_hear(unsigned n)
{
    for (; n > 0 && raft_role(s.raft) == RAFT_LEADER; n--) {
        single_tick(&s, 1);
        (void)single_step(&s, ask(RAFT_HEARTBEAT_RESPONSE, 2, 2, 0, 0));
        (void)single_step(&s, ask(RAFT_HEARTBEAT_RESPONSE, 3, 2, 0, 0));
    }
}

TEST(F8_leadership_is_transferred_to_the_most_up_to_date_voter,
     .setup = setup_stall)
{
    raft_index index;

    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
    single_work(&s);
    single_acknowledge(&s, 3, index);
    tick_and_hear(14);
    ck_assert(!raft_disk_is_stalled(s.raft));
    ck_assert_int_eq(raft_propose(s.raft, "y", 1, &index), RAFT_OK);
    single_work(&s);
    single_acknowledge(&s, 3, index);
    single_tick(&s, 1); /* 15 since the oldest write began */
    ck_assert(raft_disk_is_stalled(s.raft));
    single_acknowledge(&s, 2, raft_last_index(s.raft));
    ck_assert_int_eq(raft_propose(s.raft, "y", 1, &index), RAFT_OK);
    single_work(&s);
    single_acknowledge(&s, 3, index);
    single_tick(&s, 1);
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_TIMEOUT_NOW, 3));
    ck_assert_ptr_null(single_sent(&s, RAFT_TIMEOUT_NOW, 2));
    ck_assert_int_eq(raft_propose(s.raft, "z", 1, &index), RAFT_BUSY);
}

static struct cluster *three_that_notice_stalls(void)
{
    struct cluster *c = cluster_new(&(struct cluster_options){
        .n_voters = 3, .seed = 3, .config = &s.server->config});

    cluster_elect(c, 1);
    return c;
}

static void expect_1_to_serve(struct cluster *c)
{
    for (size_t i = 1; i <= 50; i++) {
        ck_assert_int_eq(cluster_propose(c, 1, "x", nullptr), RAFT_OK);
        ck_assert_int_eq(cluster_read(c, 2), RAFT_OK);
        cluster_tick(c, 1);
        ck_assert_uint_eq(cluster_at(c, 2)->reads_ok, i);
    }
}

/* The followers have the whole log when one or both of their disks hang too. */
TEST(F8_stalled_leader_stays_until_a_quorum_of_disks_works,
     .setup = setup_stall, .runs = 2)
{
    struct cluster *c = three_that_notice_stalls();

    cluster_hold_disk(c, 1, true);
    ck_assert_int_eq(cluster_propose(c, 1, "x", nullptr), RAFT_OK);
    cluster_settle(c);
    cluster_hold_disk(c, 2, true);
    cluster_hold_disk(c, 3, _i == 1);
    cluster_tick(c, 20);
    expect_1_to_serve(c);
    cluster_hold_disk(c, 2, false);
    cluster_hold_disk(c, 3, false);
    cluster_tick(c, 3);
    ck_assert_uint_gt(cluster_leader(c), 1);
    cluster_free(c);
}

/* The logs work. The followers notice their stalls _i ticks after the leader.
 */
TEST(F8_stalled_leader_hands_over_to_no_stalled_member, .setup = setup_stall,
     .runs = 2)
{
    struct cluster *c = three_that_notice_stalls();

    raft_report_disk_stall(cluster_at(c, 1)->raft, true);
    cluster_tick(c, (unsigned)_i);
    raft_report_disk_stall(cluster_at(c, 2)->raft, true);
    raft_report_disk_stall(cluster_at(c, 3)->raft, true);
    cluster_tick(c, 2);
    expect_1_to_serve(c);
    raft_report_disk_stall(cluster_at(c, 3)->raft, false);
    cluster_tick(c, 3);
    ck_assert_uint_eq(cluster_leader(c), 3);
    cluster_free(c);
}

TEST(F8_stalled_leader_hands_over_if_the_quorum_needs_a_snapshot,
     .setup = setup_stall)
{
    struct cluster *c = three_that_notice_stalls();
    raft_index index;

    cluster_partition(c, 3, true);
    ck_assert_int_eq(cluster_propose(c, 1, "x", &index), RAFT_OK);
    cluster_settle(c);
    cluster_compact(c, 1, index);
    cluster_hold_disk(c, 1, true);
    c->transfers_held = true;
    cluster_heal(c);
    ck_assert_int_eq(cluster_propose(c, 1, "y", nullptr), RAFT_OK);
    cluster_tick(c, 20);
    ck_assert_uint_eq(cluster_leader(c), 2);
    cluster_free(c);
}

TEST(F8_reported_stall_ends_the_lead_and_prevents_campaigns,
     .setup = setup_stall)
{
    raft_report_disk_stall(s.raft, true);
    single_tick(&s, 1);
    single_sync(&s);
    single_acknowledge(&s, 3, raft_last_index(s.raft));
    single_tick(&s, 1);
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_TIMEOUT_NOW, 3));
    ck_assert_int_eq(heartbeat(3, 3), RAFT_OK);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    single_sync(&s);
    single_tick(&s, 200);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    raft_report_disk_stall(s.raft, false);
    single_tick(&s, 20);
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
}

TEST(F8_stalled_target_does_not_take_over, .setup = setup_stall)
{
    (void)single_append(&s, 2, 3, raft_last_index(s.raft), 2, "3", 1);
    single_tick(&s, 9);
    ck_assert_int_eq(heartbeat(2, 3), RAFT_OK);
    single_tick(&s, 6);
    ck_assert(raft_disk_is_stalled(s.raft));
    ck_assert_int_eq(single_step(&s, ask(RAFT_TIMEOUT_NOW, 2, 3, 0, 0)),
                     RAFT_OK);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

/*
 * Each write begins before the previous one is done. A stall is measured by the
 * oldest write.
 */
TEST(F9_slow_disk_is_not_stalled, .setup = setup_stall)
{
    raft_index index;

    for (unsigned i = 0; i < 100; i++) {
        ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
        single_work(&s);
        tick_and_hear(7);
        ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
        if (s.server->disk.n_writes > 1) {
            cluster_sync(s.cluster, s.server, 1);
        }
        ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
    }
}

TEST(A16_learner_does_not_campaign_but_votes)
{
    struct raft_server servers[] = {
        {1, RAFT_LEARNER}, {2, RAFT_VOTER}, {3, RAFT_VOTER}};

    append_configuration(
        (struct raft_configuration){.servers = servers, .n_servers = 3}, 2);
    single_sync(&s);
    for (int i = 0; i < 100; i++) {
        single_tick(&s, 1);
        ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    }
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 2, 5, 2, 2));
    single_sync(&s);
    ck_assert(!single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 2)->reject);
}

TEST(only_member_elects_itself_without_a_tick)
{
    struct single l;
    struct cluster_options o = {.n_voters = 1, .seed = 1};

    single_begin(&l, &o);
    ck_assert_int_eq(raft_role(l.raft), RAFT_CANDIDATE); /* vote not synced */
    single_sync(&l);
    ck_assert_int_eq(raft_role(l.raft), RAFT_LEADER);
    ck_assert(raft_has_committed_in_term(l.raft));
    single_end(&l);
}

TEST(messages_of_older_terms_get_a_response_with_the_term)
{
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 2, 5, 1, 1));
    single_sync(&s);
    ck_assert_int_eq(heartbeat(3, 4), RAFT_OK);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 3)->term, 5);
    ck_assert_uint_eq(raft_leader(s.raft), 0);
    (void)single_step(&s, ask(RAFT_REQUEST_VOTE, 3, 4, 9, 3));
    ck_assert(single_expect_sent(&s, RAFT_REQUEST_VOTE_RESPONSE, 3)->reject);
}

/* ---- terms and indexes that no working member can have reached ----------- */

static const struct {
    const char *what;
    struct raft_message m;
} impossible[] = {
    {"heartbeat", {.type = RAFT_HEARTBEAT, .term = INT64_MAX - 1}},
    {"the next term would be 0",
     {.type = RAFT_APPEND_ENTRIES, .term = UINT64_MAX}},
    {"one more than is possible",
     {.type = RAFT_HEARTBEAT, .term = 5 + RAFT_TERMS_AHEAD_MAX + 1}},
    {"vote request", {.type = RAFT_REQUEST_VOTE, .term = INT64_MAX}},
    {"vote response",
     {.type = RAFT_REQUEST_VOTE_RESPONSE, .term = INT64_MAX, .reject = true}},
    {"pre-vote: this member would promise a vote",
     {.type = RAFT_PRE_VOTE, .term = INT64_MAX}},
    {"reads would wait for this index",
     {.type = RAFT_READ_INDEX_RESPONSE, .term = 5, .log_index = UINT64_MAX}},
    {"this member would stop",
     {.type = RAFT_PRE_VOTE_RESPONSE,
      .term = 5,
      .log_index = RAFT_ENTRIES_AHEAD_MAX + 2,
      .reject = true}},
};

/* Otherwise there would be no next term, and never a leader again. */
TEST(A19_impossible_term_or_index_changes_nothing,
     .runs = sizeof(impossible) / sizeof(impossible[0]))
{
    struct raft_message m = impossible[_i].m;

    ck_assert_int_eq(heartbeat(2, 5), RAFT_OK);
    single_sync(&s);
    m.from = 3;
    ck_assert_msg(single_step(&s, m) == RAFT_TOO_FAR_AHEAD, "%s",
                  impossible[_i].what);
    ck_assert_uint_eq(raft_current_term(s.raft), 5);
    ck_assert_uint_eq(raft_leader(s.raft), 2);
    ck_assert(!raft_is_removed(s.raft));
    ck_assert_uint_eq(s.cluster->n_packets, 0);
}

TEST(A19_term_is_accepted_after_years_without_contact)
{
    ck_assert_int_eq(heartbeat(2, 5), RAFT_OK);
    ck_assert_int_eq(heartbeat(3, 5 + RAFT_TERMS_AHEAD_MAX), RAFT_OK);
    ck_assert_uint_eq(raft_leader(s.raft), 3);
}

/* Several wrong messages, each with a term that is just possible, can drive two
 * members further apart than that. Both may be needed for a quorum. */
TEST(A19_member_without_a_leader_approaches_a_distant_term)
{
    raft_term distant = 1 + 3 * RAFT_TERMS_AHEAD_MAX;

    ck_assert_int_eq(heartbeat(2, distant), RAFT_TOO_FAR_AHEAD);
    ck_assert_uint_eq(raft_current_term(s.raft), 1 + RAFT_TERMS_AHEAD_MAX);
    ck_assert_int_eq(heartbeat(2, distant), RAFT_TOO_FAR_AHEAD);
    ck_assert_int_eq(heartbeat(2, distant), RAFT_OK);
    ck_assert_uint_eq(raft_leader(s.raft), 2);
}

TEST(A19_new_member_accepts_any_term_that_it_can_store)
{
    struct raft_options config;
    struct raft_start nothing = {};
    struct raft_message m = {
        .type = RAFT_HEARTBEAT, .from = 2, .to = 1, .term = INT64_MAX};
    struct raft *r;

    raft_options_defaults(&config);
    config.id = 1;
    r = raft_new(&config, &nothing);
    ck_assert_int_eq(raft_step(r, &m), RAFT_TOO_FAR_AHEAD);
    ck_assert_uint_eq(raft_current_term(r), 0);
    m.term = 9 * RAFT_TERMS_AHEAD_MAX;
    ck_assert_int_eq(raft_step(r, &m), RAFT_OK);
    ck_assert_uint_eq(raft_current_term(r), m.term);
    raft_free(r);
}

/* ---- any graph of links -------------------------------------------------- */

/* Each link, both ways, is up or down. */
static void cut_some_links(struct cluster *c, struct rng *g, unsigned percent)
{
    for (raft_id a = 1; a <= c->n; a++) {
        for (raft_id b = a + 1; b <= c->n; b++) {
            bool cut = rng_below(g, 100) < percent;

            cluster_partition_link(c, a, b, cut);
            cluster_partition_link(c, b, a, cut);
        }
    }
}

static bool would_vote_for(const struct cluster *c, raft_id voter, raft_id id)
{
    const struct raft *a = c->servers[voter - 1].raft;
    const struct raft *b = c->servers[id - 1].raft;
    raft_index last_a = raft_last_index(a), last_b = raft_last_index(b);
    raft_term term_a = raft_entry_at(a, last_a)->term;
    raft_term term_b = raft_entry_at(b, last_b)->term;

    return !c->partitioned[voter][id] &&
           (term_b > term_a || (term_b == term_a && last_b >= last_a));
}

/* A server can win: it is connected to a quorum whose logs are not newer. */
static bool some_member_can_win(const struct cluster *c)
{
    for (raft_id id = 1; id <= c->n; id++) {
        size_t n_votes = 0;

        for (raft_id voter = 1; voter <= c->n; voter++) {
            n_votes += would_vote_for(c, voter, id);
        }
        if (n_votes > c->n / 2) {
            return true;
        }
    }
    return false;
}

/* Writes commit while the links stay as they are. */
static void check_that_a_leader_exists(struct cluster *c, unsigned graph)
{
    raft_index enough = c->applied_max + 20;
    unsigned n = 0;

    while (c->applied_max < enough) {
        ck_assert_msg(n++ < 300, "no leader in graph %u", graph);
        cluster_tick(c, 1);
        for (raft_id id = 1; id <= c->n; id++) {
            if (raft_has_committed_in_term(cluster_at(c, id)->raft)) {
                (void)cluster_propose(c, id, "x", nullptr);
            }
        }
    }
}

TEST(A13_leader_is_elected_if_a_member_can_win, .runs = 4, .no_fixture = true)
{
    unsigned n_winnable = 0;
    struct rng g;

    rng_init(&g, 0xa13 + (uint64_t)_i);
    for (unsigned graph = 0; graph < 200; graph++) {
        struct cluster_options o = {.n_voters = _i % 2 == 0 ? 5 : 3,
                                    .seed = rng_next(&g)};
        struct cluster *c = cluster_new(&o);

        for (unsigned past = (unsigned)rng_below(&g, 4); past > 0; past--) {
            raft_id leader = cluster_leader(c);

            cut_some_links(c, &g, 30);
            if (leader != 0) {
                (void)cluster_propose(c, leader, "past", nullptr);
            }
            cluster_tick(c, (unsigned)rng_below(&g, 40));
        }
        cut_some_links(c, &g, 20 + (unsigned)rng_below(&g, 50));
        cluster_tick(c, 10); /* a leader without a quorum steps down */
        if (some_member_can_win(c)) {
            n_winnable++;
            check_that_a_leader_exists(c, graph);
        }
        cluster_free(c);
    }
    ck_assert_uint_gt(n_winnable, 50);
}

int main(void)
{
    return suite_run(setup, teardown);
}
