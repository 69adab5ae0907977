/*
 * test_membership.c - changes of the members, as one server sees them.
 * Conversations are in data/C*.txt.
 */
#include "tests/raft/single.h"

#include <string.h>

#include "tests/suite.h"

static struct single s;

static void setup(void)
{
    single_begin(&s, &(struct cluster_options){
                         .n_voters = 3, .n_learners = 1, .seed = 3});
}

static void teardown(void)
{
    single_end(&s);
}

static enum raft_status propose(const char *members, raft_index *index)
{
    return cluster_members(s.cluster, 1, members, index);
}

static const char *members(void)
{
    return cluster_members_text(raft_configuration_now(s.raft));
}

/* Sync the log here, and let the servers in ids acknowledge it. */
static void commit(const char *ids)
{
    raft_index last = raft_last_index(s.raft);

    single_sync(&s);
    for (; *ids != '\0'; ids++) {
        single_acknowledge(&s, (raft_id)(*ids - '0'), last);
    }
    single_work(&s);
}

static void receive_heartbeat_response(raft_id from)
{
    (void)single_step(&s,
                      (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                            .from = from,
                                            .term = raft_current_term(s.raft)});
}

static const struct {
    const char *target, *entry;
    const char *why;
} changes[] = {
    {"1 2 3", "1 2 3", "a learner goes"},
    {"1 2 3 4l 5l 6l", "1 2 3 4l 5l 6l", "learners come, any number"},
    {"1 2 3 4", "1 2 3 4", "one is promoted"},
    {"1 2 3 5l", "1 2 3 5l", "a learner is replaced"},
    {"1 2l 3 4l", "1 2l 3 4l", "one is demoted"},
    {"1 2 4l", "1 2 4l", "one goes"},
    {"1 2 3 4l 5", "1 2 3 4l 5", "one comes"},
    {"1 2l 3 5l", "1 2l 3 5l", "one is demoted, learners change"},
    {"1 2 4", "1 2 3- 4+", "one for another"},
    {"1 4 5", "1 2- 3- 4+ 5+", "two for two others"},
    {"1 2 3l 4", "1 2 3d 4+", "one up, one down"},
    {"1 2 3l 4l 5 6l", "1 2 3d 4l 5+ 6l", "and learners beside"},
    {"1", "1 2- 3-", "down to one"},
};

TEST(C6_change_of_several_voters_is_joint,
     .runs = sizeof(changes) / sizeof(changes[0]))
{
    raft_index index;

    single_lead(&s);
    ck_assert_int_eq(propose(changes[_i].target, &index), RAFT_OK);
    ck_assert_uint_eq(index, raft_last_index(s.raft));
    ck_assert_msg(strcmp(members(), changes[_i].entry) == 0, "%s: %s",
                  changes[_i].why, members());
}

TEST(C6_new_voter_may_have_a_lower_id_than_the_one_that_it_replaces)
{
    single_lead(&s);
    ck_assert_int_eq(propose("1 3", nullptr), RAFT_OK);
    commit("3");
    ck_assert_int_eq(propose("1 2", nullptr), RAFT_OK);
    ck_assert_str_eq(members(), "1 2+ 3-");
}

static const struct {
    const char *target;
    const char *why;
} bad[] = {
    {"", "nobody"},
    {"1l 2l 4l", "no voter"},
    {"2 1 3", "out of order"},
    {"1 1 2 3", "twice the same"},
    {"0 1 2 3", "nobody's id"},
    {"1 2 3 4l", "no change"},
};

TEST(bad_configuration_is_rejected, .runs = sizeof(bad) / sizeof(bad[0]))
{
    raft_index index = 99, last;

    single_lead(&s);
    last = raft_last_index(s.raft);
    ck_assert_msg(propose(bad[_i].target, &index) == RAFT_BAD_CONFIGURATION,
                  "%s", bad[_i].why);
    ck_assert_uint_eq(index, 99);
    ck_assert_uint_eq(raft_last_index(s.raft), last);
}

TEST(joint_target_is_rejected)
{
    struct raft_server servers[] = {
        {1, RAFT_VOTER}, {2, RAFT_VOTER}, {3, RAFT_VOTER_LEAVING}};
    struct raft_configuration joint = {.servers = servers, .n_servers = 3};
    raft_index index;

    single_lead(&s);
    ck_assert_int_eq(raft_propose_configuration(s.raft, &joint, &index),
                     RAFT_BAD_CONFIGURATION);
}

TEST(C1_next_change_waits_until_the_last_is_applied)
{
    struct raft_ready rd;

    ck_assert_int_eq(propose("1 2 3", nullptr), RAFT_NOT_LEADER);
    single_lead(&s);
    ck_assert_int_eq(propose("1 2 3", nullptr), RAFT_OK);
    ck_assert_int_eq(propose("1 2", nullptr), RAFT_CHANGE_PENDING);
    single_sync(&s);
    ck_assert_int_eq(propose("1 2", nullptr), RAFT_CHANGE_PENDING);
    (void)raft_step(
        s.raft, &(struct raft_message){.type = RAFT_APPEND_ENTRIES_RESPONSE,
                                       .from = 2,
                                       .to = 1,
                                       .term = raft_current_term(s.raft),
                                       .log_index = raft_last_index(s.raft)});
    ck_assert_uint_eq(raft_commit_index(s.raft), raft_last_index(s.raft));
    ck_assert_int_eq(propose("1 2", nullptr), RAFT_CHANGE_PENDING);
    ck_assert(raft_get_ready(s.raft, &rd)); /* hands it out */
    raft_advance(s.raft);
    s.server->applied = raft_last_applied(s.raft);
    ck_assert_int_eq(propose("1 2", nullptr), RAFT_OK);
}

/*
 * Ongaro, 2015: a leader must not change the members before it has committed an
 * entry of its term.
 */
TEST(C1_first_change_waits_for_a_commit_of_the_current_term)
{
    while (raft_role(s.raft) == RAFT_FOLLOWER) {
        single_tick(&s, 1);
    }
    single_sync(&s);
    (void)single_step(&s, (struct raft_message){.type = RAFT_PRE_VOTE_RESPONSE,
                                                .from = 2,
                                                .term = 2});
    single_sync(&s);
    (void)single_step(
        &s, (struct raft_message){
                .type = RAFT_REQUEST_VOTE_RESPONSE, .from = 2, .term = 2});
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
    single_sync(&s);
    ck_assert_int_eq(propose("1 2 3", nullptr), RAFT_BUSY);
    single_acknowledge(&s, 2, raft_last_index(s.raft));
    ck_assert_int_eq(propose("1 2 3", nullptr), RAFT_OK);
}

TEST(C6_joint_configuration_commits_by_both_majorities_and_is_left_once)
{
    raft_index joint;

    single_lead(&s);
    ck_assert_int_eq(propose("1 4 5", &joint), RAFT_OK);
    commit("23");
    ck_assert_uint_eq(raft_commit_index(s.raft), joint - 1);
    ck_assert_str_eq(members(), "1 2- 3- 4+ 5+");
    ck_assert_int_eq(propose("1 2 3", nullptr), RAFT_CHANGE_PENDING);
    commit("4");
    ck_assert_uint_eq(raft_commit_index(s.raft), joint);
    ck_assert_uint_eq(raft_last_index(s.raft), joint + 1);
    ck_assert_str_eq(members(), "1 4 5");
    commit("23"); /* they still get the entry, but no longer count */
    ck_assert_uint_eq(raft_commit_index(s.raft), joint);
    commit("5");
    ck_assert_uint_eq(raft_commit_index(s.raft), joint + 1);
    commit("45");
    ck_assert_uint_eq(raft_last_index(s.raft), joint + 1);
    ck_assert_str_eq(cluster_members_text(raft_configuration_at(s.raft, joint)),
                     "1 2- 3- 4+ 5+");
    ck_assert_str_eq(
        cluster_members_text(raft_configuration_at(s.raft, joint - 1)),
        "1 2 3 4l");
}

TEST(C6_joint_does_not_commit_by_the_new_majority_alone)
{
    raft_index joint;

    single_lead(&s);
    ck_assert_int_eq(propose("1 4 5", &joint), RAFT_OK);
    commit("45");
    ck_assert_uint_eq(raft_commit_index(s.raft), joint - 1);
    commit("2");
    ck_assert_uint_eq(raft_commit_index(s.raft), joint);
}

TEST(C6_joint_leader_steps_down_without_either_majority)
{
    single_lead(&s);
    ck_assert_int_eq(propose("1 4 5", nullptr), RAFT_OK);
    for (int i = 0; i < 12 && raft_role(s.raft) == RAFT_LEADER; i++) {
        single_tick(&s, 1);
        receive_heartbeat_response(2);
        receive_heartbeat_response(
            3); /* the old majority, without the new one */
    }
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

TEST(C6_joint_read_index_needs_both_majorities)
{
    single_lead(&s);
    ck_assert_int_eq(propose("1 4 5", nullptr), RAFT_OK);
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_work(&s);
    for (raft_id id = 2; id <= 4; id++) {
        ck_assert_uint_eq(s.server->reads_ok, 0);
        (void)single_step(
            &s, (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                      .from = id,
                                      .context = 1,
                                      .term = raft_current_term(s.raft)});
    }
    ck_assert_uint_eq(s.server->reads_ok, 1);
}

TEST(C5_removed_leader_does_not_count_itself)
{
    raft_index index;

    single_lead(&s);
    ck_assert_int_eq(propose("2 3 4l", &index), RAFT_OK);
    commit("2");
    ck_assert_uint_eq(raft_commit_index(s.raft), index - 1);
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
    commit("3");
    ck_assert_uint_eq(raft_commit_index(s.raft), index);
    ck_assert(raft_is_removed(s.raft));
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_BUSY);
    ck_assert_int_eq(propose("1 2 3", nullptr), RAFT_BUSY);
}

TEST(C5_removed_leader_steps_down_if_the_transfer_fails)
{
    single_lead(&s);
    ck_assert_int_eq(propose("2 3 4l", nullptr), RAFT_OK);
    commit("23");
    for (int i = 0; i < 10; i++) {
        ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
        single_tick(&s, 1);
        receive_heartbeat_response(2);
        receive_heartbeat_response(3);
    }
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    single_tick(&s, 200);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

/*
 * After a failed transfer, the removed server leads until the next
 * raft_get_ready().
 */
TEST(C5_removed_leader_starts_no_other_change)
{
    single_lead(&s);
    ck_assert_int_eq(propose("2 3", nullptr), RAFT_OK);
    ck_assert_int_eq(raft_transfer(s.raft, 2), RAFT_OK);
    commit("23");
    ck_assert_int_eq(propose("1 2 3", nullptr), RAFT_BUSY);
    single_tick(&s, 5);
    receive_heartbeat_response(2);
    receive_heartbeat_response(3);
    single_tick(&s, 4);
    raft_tick(s.raft);
    ck_assert(!raft_is_transferring(s.raft));
    ck_assert_int_eq(propose("1 2 3", nullptr), RAFT_BUSY);
    single_work(&s);
    ck_assert(raft_is_transferring(s.raft));
}

TEST(C5_leadership_is_transferred_to_the_most_up_to_date_voter)
{
    single_lead(&s);
    ck_assert_int_eq(propose("2 3 4l", nullptr), RAFT_OK);
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &(raft_index){}), RAFT_OK);
    single_sync(&s);
    single_acknowledge(&s, 4, raft_last_index(s.raft)); /* learns only */
    single_acknowledge(&s, 2, raft_last_index(s.raft) - 1);
    single_acknowledge(&s, 3, raft_last_index(s.raft));
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_TIMEOUT_NOW, 3));
    ck_assert_uint_eq(single_count(&s, RAFT_TIMEOUT_NOW), 1);
}

TEST(C8_learner_is_promoted_when_it_has_caught_up)
{
    single_lead(&s);
    ck_assert(raft_may_promote(s.raft, 4));
    ck_assert(!raft_may_promote(s.raft, 2));  /* votes already */
    ck_assert(!raft_may_promote(s.raft, 77)); /* not a member */
    for (int i = 0; i < 40; i++) {            /* writes go on, it lags */
        single_tick(&s, 1);
        (void)raft_propose(s.raft, "x", 1, &(raft_index){});
        commit("23");
        receive_heartbeat_response(4);
    }
    ck_assert(!raft_may_promote(s.raft, 4));
    commit("234");
    ck_assert(raft_may_promote(s.raft, 4));
    for (int i = 0; i < 10; i++) {
        single_tick(&s, 1);
        receive_heartbeat_response(2);
    }
    ck_assert(!raft_may_promote(s.raft, 4)); /* not active */
}

TEST(C8_learner_that_never_started_is_not_promoted)
{
    struct raft_progress p;

    single_lead(&s);
    ck_assert_int_eq(propose("1 2 3 4l 5l", nullptr), RAFT_OK);
    commit("23");
    ck_assert(!raft_may_promote(s.raft, 5));
    ck_assert(raft_progress_at(s.raft, 4, &p));
    ck_assert(!p.recently_active);
    receive_heartbeat_response(5); /* it is active, but has no entries */
    ck_assert(!raft_may_promote(s.raft, 5));
}

TEST(A10_no_change_while_leadership_is_transferred)
{
    single_lead(&s);
    ck_assert_int_eq(raft_transfer(s.raft, 2), RAFT_OK);
    ck_assert_int_eq(propose("1 2l 3", nullptr), RAFT_BUSY);
    for (int i = 0; i < 10; i++) {
        single_tick(&s, 1);
        receive_heartbeat_response(2);
    }
    ck_assert_int_eq(propose("1 2l 3 4l", nullptr), RAFT_OK);
}

TEST(A10_leadership_is_not_transferred_to_a_member_being_removed)
{
    single_lead(&s);
    ck_assert_int_eq(propose("1 4 5", nullptr), RAFT_OK);
    ck_assert_int_eq(raft_transfer(s.raft, 2), RAFT_BAD_MEMBER);
    ck_assert_int_eq(raft_transfer(s.raft, 4), RAFT_OK);
}

TEST(C11_only_members_and_just_removed_members_are_contacted)
{
    single_lead(&s);
    ck_assert_int_eq(propose("1 2 4l", nullptr), RAFT_OK);
    single_tick(&s, 1);
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_HEARTBEAT, 3));
    commit("23");
    for (int i = 0; i < 20; i++) {
        single_tick(&s, 1);
        receive_heartbeat_response(2);
    }
    single_tick(&s, 1);
    ck_assert_ptr_null(single_sent(&s, RAFT_HEARTBEAT, 3));
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_HEARTBEAT, 2));
    ck_assert_int_eq(
        single_step(&s,
                    (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                          .from = 3,
                                          .term = raft_current_term(s.raft)}),
        RAFT_BAD_MESSAGE);
}

TEST(C11_deposed_leader_forgets_the_members_that_it_has_removed)
{
    struct raft_message m = {
        .type = RAFT_APPEND_ENTRIES_RESPONSE, .from = 3, .term = 3};

    single_lead(&s);
    ck_assert_int_eq(propose("1 2 4l", nullptr), RAFT_OK);
    (void)single_append(&s, 2, 3, 1, 1, "", 1);
    ck_assert_int_eq(single_step(&s, m), RAFT_BAD_MESSAGE);
}

TEST(C11_message_with_the_receivers_own_id_is_rejected)
{
    for (int type = RAFT_PRE_VOTE; type <= RAFT_HISTORY_CONFLICT; type++) {
        ck_assert_int_eq(
            single_step(
                &s, (struct raft_message){.type = (enum raft_message_type)type,
                                          .from = 1,
                                          .term = 9}),
            RAFT_BAD_MESSAGE);
    }
    ck_assert_uint_eq(raft_current_term(s.raft), 1);
}

TEST(member_that_is_added_again_is_replicated_to)
{
    struct raft_progress p;

    single_lead(&s);
    ck_assert_int_eq(propose("1 2 4l", nullptr), RAFT_OK);
    commit("23");
    ck_assert_int_eq(propose("1 2 3 4l", nullptr), RAFT_OK);
    commit("23");
    ck_assert(raft_progress_at(s.raft, 2, &p));
    ck_assert_uint_eq(p.id, 3);
    ck_assert_uint_eq(p.match_index, raft_last_index(s.raft));
    single_tick(&s, 1);
    ck_assert_uint_eq(single_count(&s, RAFT_HEARTBEAT), 3);
}

static void append_members(raft_index index, const char *text, raft_index up_to)
{
    struct raft_configuration c;
    struct raft_entry e = {
        .index = index, .term = 2, .type = RAFT_ENTRY_CONFIG};
    uint8_t *data;

    cluster_parse_members(&c, text);
    data = raft_configuration_encode(&c, &e.size);
    e.data = data;
    (void)single_step(&s, (struct raft_message){
                              .type = RAFT_APPEND_ENTRIES,
                              .from = 2,
                              .term = 2,
                              .log_index = index - 1,
                              .log_term = index > 2 ? 2 : 1,
                              .commit = up_to,
                              .n_entries = 1,
                              .entries = &e,
                          });
    raft_mem_free(data);
    raft_configuration_release(&c);
}

TEST(C5_removal_counts_when_it_is_committed)
{
    append_members(2, "2 3", 1);
    ck_assert_str_eq(members(), "2 3");
    ck_assert(!raft_is_removed(s.raft));
    append_members(3, "2 3 4", 2);
    ck_assert(raft_is_removed(s.raft));
}

/* 4.2.2: the removed voter may be the only one that can win. */
TEST(C5_voter_campaigns_until_its_removal_is_committed)
{
    append_members(2, "2 3", 1);
    single_sync(&s);
    single_tick(&s, 20);
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_PRE_VOTE, 3));
    (void)single_step(&s, (struct raft_message){.type = RAFT_PRE_VOTE_RESPONSE,
                                                .from = 2,
                                                .term = 3});
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE); /* 1 of 2 */
    append_members(3, "2 3 4", 2);
    single_sync(&s);
    single_tick(&s, 100);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

TEST(C4_compacted_log_has_the_configuration_as_of_its_start)
{
    append_members(2, "1 2 3", 2);
    append_members(3, "1 2", 3);
    append_members(4, "1 2 3 4", 3);
    single_sync(&s);
    raft_compact(s.raft, 3);
    ck_assert_str_eq(cluster_members_text(raft_configuration_at(s.raft, 3)),
                     "1 2");
    ck_assert_str_eq(cluster_members_text(raft_configuration_at(s.raft, 4)),
                     "1 2 3 4");
    (void)single_append(&s, 3, 3, 3, 2, "3", 3); /* C2: rolled back */
    ck_assert_str_eq(members(), "1 2");
}

static const struct {
    raft_index index;
    bool is_removed;
    const char *why;
} hints[] = {
    {0, false, "a refusal that says nothing of it"},
    {2, false, "ours is as new: the other may not have it yet"},
    {3, true, "one that we have not heard of is committed without us"},
};

TEST(A15_rejection_reports_a_missed_removal,
     .runs = sizeof(hints) / sizeof(hints[0]))
{
    append_members(2, "1 2 3", 2);
    single_sync(&s);
    single_tick(&s, 20);
    (void)single_step(&s, (struct raft_message){.type = RAFT_PRE_VOTE_RESPONSE,
                                                .from = 3,
                                                .term = 2,
                                                .reject = true,
                                                .log_index = hints[_i].index});
    ck_assert_msg(raft_is_removed(s.raft) == hints[_i].is_removed, "%s",
                  hints[_i].why);
}

TEST(A15_removed_candidate_learns_of_its_removal)
{
    struct raft_message ask = {
        .type = RAFT_PRE_VOTE, .term = 9, .log_index = 1, .log_term = 1};

    append_members(2, "1 2", 2);
    single_sync(&s);
    ask.from = 3;
    (void)single_step(&s, ask);
    ck_assert(single_expect_sent(&s, RAFT_PRE_VOTE_RESPONSE, 3)->reject);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_PRE_VOTE_RESPONSE, 3)->log_index, 2);
    ask.from = 2;
    (void)single_step(&s, ask);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_PRE_VOTE_RESPONSE, 2)->log_index, 0);
}

/*
 * A new member replays configurations that do not include it. That is not a
 * removal.
 */
TEST(new_member_is_not_removed)
{
    struct cluster_options o = {.n_voters = 3, .n_spares = 1, .seed = 1};
    struct cluster *c = cluster_new(&o);

    cluster_elect(c, 1);
    ck_assert_int_eq(cluster_members(c, 1, "1 2 3 4l", nullptr), RAFT_OK);
    cluster_at(c, 1)->config.append_bytes_max = 1;
    cluster_tick(c, 3);
    ck_assert_uint_eq(cluster_at(c, 4)->applied, 3);
    ck_assert(!raft_is_removed(cluster_at(c, 4)->raft));
    cluster_free(c);
}

int main(void)
{
    return suite_run(setup, teardown);
}
