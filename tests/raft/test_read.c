/*
 * test_read.c - read index (6.4) as one server sees it. Conversations of
 * several are in data/E*.txt.
 */
#include "tests/raft/single.h"
#include "tests/suite.h"

static struct single s;

static void setup(void)
{
    single_begin(&s, &(struct cluster_options){.n_voters = 3, .seed = 5});
}

static void setup_leader(void)
{
    setup();
    single_lead(&s);
}

static void teardown(void)
{
    single_end(&s);
}

static void confirm(raft_id from, uint64_t round)
{
    ck_assert_int_eq(
        single_step(&s, (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                              .from = from,
                                              .term = raft_current_term(s.raft),
                                              .context = round}),
        RAFT_OK);
}

static uint64_t newest_round(void)
{
    const struct raft_message *m = single_sent(&s, RAFT_HEARTBEAT, 2);

    ck_assert_ptr_nonnull(m);
    return m->context;
}

TEST(read_is_confirmed_by_a_quorum)
{
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_HEARTBEAT), 2); /* at once */
    ck_assert_uint_eq(s.server->reads_ok, 0);
    confirm(2, newest_round());
    ck_assert_uint_eq(s.server->reads_ok, 1);
    ck_assert_uint_eq(s.server->last_read.index, raft_commit_index(s.raft));
}

TEST(reads_between_two_readies_share_a_round)
{
    for (int i = 0; i < 100; i++) {
        ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    }
    single_work(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_HEARTBEAT), 2);
    confirm(3, newest_round());
    ck_assert_uint_eq(s.server->reads_ok, 100);
}

TEST(E1_new_leader_waits_for_its_noop, .setup = setup)
{
    single_tick(&s, 20);
    (void)single_step(&s, (struct raft_message){.type = RAFT_PRE_VOTE_RESPONSE,
                                                .from = 2,
                                                .term = 2});
    single_sync(&s);
    (void)single_step(
        &s, (struct raft_message){
                .type = RAFT_REQUEST_VOTE_RESPONSE, .from = 2, .term = 2});
    single_sync(&s);
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
    ck_assert(!raft_has_committed_in_term(s.raft));
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_HEARTBEAT), 0);
    confirm(2, 0);
    confirm(3, 0);
    ck_assert_uint_eq(s.server->reads_ok, 0);

    single_acknowledge(&s, 2, 2);
    confirm(3, newest_round());
    ck_assert_uint_eq(s.server->reads_ok, 1);
    ck_assert_uint_eq(s.server->last_read.index, 2);
}

TEST(E2_response_to_an_older_round_confirms_no_newer_read)
{
    uint64_t first;

    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s);
    first = newest_round();
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s);
    ck_assert_uint_gt(newest_round(), first);
    confirm(2, first); /* delayed */
    confirm(3, first);
    ck_assert_uint_eq(s.server->reads_ok, 1);
    confirm(2, first + 1);
    ck_assert_uint_eq(s.server->reads_ok, 2);
}

TEST(round_confirms_all_older_rounds)
{
    for (int i = 0; i < 5; i++) {
        ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
        single_work(&s);
    }
    confirm(3, newest_round());
    ck_assert_uint_eq(s.server->reads_ok, 5);
}

TEST(read_that_arrives_after_the_heartbeat_waits_for_the_next)
{
    single_tick(&s, 1); /* a heartbeat is under way */
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    confirm(2, 0);
    confirm(3, 0);
    ck_assert_uint_eq(s.server->reads_ok, 0);
}

TEST(E2_rounds_rise_over_terms)
{
    uint64_t first;

    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s);
    first = newest_round();
    (void)single_append(&s, 2, 9, 1, 1, "", 1);
    single_sync(&s);
    single_tick(&s, 20);
    single_lead(&s);
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s);
    ck_assert_uint_gt(newest_round(), first);
}

TEST(response_to_an_unknown_round_is_rejected)
{
    ck_assert_int_eq(
        single_step(&s, (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                              .from = 2,
                                              .term = raft_current_term(s.raft),
                                              .context = 99}),
        RAFT_BAD_MESSAGE);
}

TEST(lost_round_is_confirmed_by_the_next_heartbeat)
{
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s); /* lost */
    single_tick(&s, 1);
    confirm(2, newest_round());
    ck_assert_uint_eq(s.server->reads_ok, 1);
}

TEST(E3_reads_fail_when_leadership_ends)
{
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s);
    (void)single_append(&s, 2, 9, 1, 1, "", 1);
    ck_assert_uint_eq(s.server->reads_failed, 1);
    ck_assert(!s.server->last_read.ok);
}

TEST(E3_follower_gets_a_rejection_when_leadership_ends)
{
    (void)single_step(&s,
                      (struct raft_message){.type = RAFT_READ_INDEX,
                                            .from = 3,
                                            .term = raft_current_term(s.raft),
                                            .context = 42});
    single_tick(&s, 10); /* no responses: check quorum */
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    ck_assert(single_expect_sent(&s, RAFT_READ_INDEX_RESPONSE, 3)->reject);
}

TEST(leader_responds_to_a_follower)
{
    const struct raft_message *m;

    (void)single_step(&s,
                      (struct raft_message){.type = RAFT_READ_INDEX,
                                            .from = 3,
                                            .term = raft_current_term(s.raft),
                                            .context = 42});
    ck_assert_ptr_null(single_sent(&s, RAFT_READ_INDEX_RESPONSE, 0));
    confirm(2, newest_round());
    m = single_sent(&s, RAFT_READ_INDEX_RESPONSE, 3);
    ck_assert_uint_eq(m->context, 42);
    ck_assert(!m->reject);
    ck_assert_uint_eq(m->log_index, raft_commit_index(s.raft));
}

TEST(read_without_a_leader_is_not_ready, .setup = setup)
{
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_NOT_READY);
}

TEST(former_leader_ignores_a_request_of_its_term)
{
    struct raft_message m = {.type = RAFT_READ_INDEX,
                             .from = 3,
                             .term = raft_current_term(s.raft),
                             .context = 42};

    single_tick(&s, 10); /* without responses, CheckQuorum makes it step down */
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    ck_assert_uint_eq(raft_current_term(s.raft), m.term);
    ck_assert_int_eq(single_step(&s, m), RAFT_OK);
    ck_assert_ptr_null(single_sent(&s, RAFT_READ_INDEX_RESPONSE, 0));
}

static enum raft_status answer(raft_id from, raft_term term, uint64_t context)
{
    return single_step(&s,
                       (struct raft_message){.type = RAFT_READ_INDEX_RESPONSE,
                                             .from = from,
                                             .term = term,
                                             .log_index = 1,
                                             .context = context});
}

TEST(follower_forwards_reads_to_its_leader, .setup = setup)
{
    (void)single_append(&s, 2, 2, 1, 1, "", 1);
    single_sync(&s);
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_READ_INDEX, 2)->context, 1);
    (void)answer(3, 2, 1); /* not from the leader */
    (void)answer(2, 2, 9); /* an unknown context */
    ck_assert_uint_eq(s.server->reads_ok, 0);
    (void)answer(2, 2, 1);
    ck_assert_uint_eq(s.server->reads_ok, 1);
    (void)answer(2, 2, 1); /* twice */
    ck_assert_uint_eq(s.server->reads_ok, 1);
}

TEST(E3_response_of_an_older_term_is_ignored, .setup = setup)
{
    (void)single_append(&s, 2, 2, 1, 1, "", 1);
    single_sync(&s);
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s);
    (void)single_append(&s, 2, 3, 1, 1, "", 1); /* it leads again, later */
    ck_assert_uint_eq(s.server->reads_failed, 1);
    (void)answer(2, 2, 1);
    ck_assert_uint_eq(s.server->reads_ok, 0);
}

TEST(forwarded_request_fails_after_two_election_timeouts, .setup = setup)
{
    (void)single_append(&s, 2, 2, 1, 1, "", 1);
    single_sync(&s);
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_tick(&s, 5);
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    (void)single_append(&s, 2, 2, 1, 1, "", 1); /* the leader lives */
    single_tick(&s, 7);
    (void)single_append(&s, 2, 2, 1, 1, "", 1);
    single_tick(&s, 7);
    ck_assert_uint_eq(s.server->reads_failed, 0);
    single_tick(&s, 1);
    ck_assert_uint_eq(s.server->reads_failed, 1);
    (void)answer(2, 2, 2); /* out of the middle of a queue */
    ck_assert_uint_eq(s.server->reads_ok, 1);
}

TEST(responses_may_arrive_in_any_order, .setup = setup)
{
    (void)single_append(&s, 2, 2, 1, 1, "", 1);
    single_sync(&s);
    for (int i = 0; i < 50; i++) {
        ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    }
    for (uint64_t context = 50; context > 0; context--) {
        (void)answer(2, 2, context);
    }
    ck_assert_uint_eq(s.server->reads_ok, 50);
}

TEST(overlapping_reads_each_get_their_response, .setup = setup)
{
    (void)single_append(&s, 2, 2, 1, 1, "", 1);
    single_sync(&s);
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    for (uint64_t context = 1; context <= 50; context++) {
        ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
        (void)answer(2, 2, context);
        ck_assert_uint_eq(s.server->reads_ok, context);
    }
}

TEST(sole_voter_confirms_reads_in_the_next_ready, .setup = setup)
{
    struct single l;
    struct cluster_options o = {.n_voters = 1, .n_learners = 1, .seed = 1};

    single_begin(&l, &o);
    single_tick(&l, 2 * l.server->config.election_ticks);
    single_sync(&l);
    ck_assert_int_eq(cluster_read(l.cluster, 1), RAFT_OK);
    single_work(&l);
    ck_assert_uint_eq(l.server->reads_ok, 1);
    ck_assert_uint_eq(single_count(&l, RAFT_HEARTBEAT), 0);
    single_end(&l);
}

int main(void)
{
    return suite_run(setup_leader, teardown);
}
