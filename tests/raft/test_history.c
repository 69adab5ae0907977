/*
 * test_history.c - a member whose committed entries conflict with those of its
 * leader stops, and no other member does.
 */
#include "tests/raft/single.h"
#include "tests/suite.h"

static struct single s;

/* Server 1 follows server 2 in term 2. Its log has the terms 1 2 2, of which
 * two entries are committed. */
static void setup(void)
{
    single_begin(&s, &(struct cluster_options){.n_voters = 3, .seed = 5});
    ck_assert_int_eq(single_append(&s, 2, 2, 1, 1, "22", 2), RAFT_OK);
    single_sync(&s);
}

static void teardown(void)
{
    single_end(&s);
}

/* A message of server 2 that names this entry, as server 1 has it. */
static struct raft_message naming(enum raft_message_type type, raft_index index)
{
    return (struct raft_message){.type = type,
                                 .from = 2,
                                 .term = raft_current_term(s.raft),
                                 .commit = index,
                                 .log_term = raft_term_at(s.raft, index),
                                 .checksum = raft_checksum_at(s.raft, index)};
}

static void assert_names(enum raft_message_type type, raft_index index)
{
    const struct raft_message *m = single_expect_sent(&s, type, 2);

    ck_assert_uint_eq(m->commit, index);
    ck_assert_uint_eq(m->log_term, raft_term_at(s.raft, index));
    ck_assert_uint_eq(m->checksum, raft_checksum_at(s.raft, index));
}

static void assert_conflict(struct raft_message m, bool is_conflict)
{
    ck_assert_int_eq(single_step(&s, m),
                     is_conflict ? RAFT_BAD_CHECKSUM : RAFT_OK);
    ck_assert_uint_eq(single_count(&s, RAFT_HISTORY_CONFLICT), is_conflict);
    ck_assert(!raft_has_history_conflict(s.raft));
}

TEST(F4_messages_name_a_committed_entry)
{
    assert_names(RAFT_APPEND_ENTRIES_RESPONSE, 2);
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    assert_conflict(naming(RAFT_HEARTBEAT, 3), false);
    assert_names(RAFT_READ_INDEX, 2);
    assert_names(RAFT_HEARTBEAT_RESPONSE, 3);
    single_lead(&s);
    single_tick(&s, 1);
    assert_names(RAFT_HEARTBEAT, 4);
}

static const enum raft_message_type of_followers[] = {
    RAFT_HEARTBEAT_RESPONSE, RAFT_READ_INDEX, RAFT_APPEND_ENTRIES_RESPONSE};

TEST(F4_leader_stops_a_follower_with_another_history_but_not_one_that_lags,
     .runs = 3)
{
    single_lead(&s);
    for (raft_index i = 1; i <= 4; i++) {
        struct raft_message m = naming(of_followers[_i], i);

        assert_conflict(m, false);
        m.checksum++;
        assert_conflict(m, true);
    }
    assert_conflict(naming(of_followers[_i], 5), true);
}

TEST(F4_leader_compares_the_terms_of_entries_that_it_has_compacted)
{
    struct raft_message before, own;
    raft_index last;

    single_lead(&s);
    before = naming(RAFT_HEARTBEAT_RESPONSE, 3);
    own = naming(RAFT_HEARTBEAT_RESPONSE, 4);
    ck_assert_int_eq(raft_propose(s.raft, "a", 1, &last), RAFT_OK);
    single_work(&s);
    single_sync(&s);
    single_acknowledge(&s, 3, last);
    cluster_compact(s.cluster, 1, last);
    assert_conflict(before, false);
    assert_conflict(own, false);
    own.log_term = before.log_term;
    assert_conflict(own, true);
}

static void grant(enum raft_message_type type)
{
    const struct raft_message m = {.type = type, .from = 2, .term = 3};

    ck_assert_int_eq(single_step(&s, m), RAFT_OK);
    single_sync(&s);
}

/* Otherwise the one member with the newest disk image could stop a majority. */
TEST(F4_leader_that_cannot_commit_stops_nobody_and_steps_down)
{
    while (raft_role(s.raft) == RAFT_FOLLOWER) {
        single_tick(&s, 1);
    }
    grant(RAFT_PRE_VOTE_RESPONSE);
    grant(RAFT_REQUEST_VOTE_RESPONSE);
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
    for (unsigned i = 0; raft_role(s.raft) == RAFT_LEADER; i++) {
        ck_assert_uint_le(i, 2 * s.server->config.election_ticks);
        ck_assert_int_eq(single_step(&s, naming(RAFT_HEARTBEAT_RESPONSE, 9)),
                         RAFT_BAD_CHECKSUM);
        ck_assert_uint_eq(single_count(&s, RAFT_HISTORY_CONFLICT), 0);
        single_tick(&s, 1);
    }
}

TEST(F4_follower_with_a_proven_conflict_takes_no_further_part, .runs = 3)
{
    struct raft_message proofs[] = {naming(RAFT_HISTORY_CONFLICT, 0),
                                    naming(RAFT_HEARTBEAT, 4),
                                    naming(RAFT_HEARTBEAT, 3)};
    struct raft_message m = proofs[_i];
    const struct raft_message vote = {.type = RAFT_REQUEST_VOTE,
                                      .from = 3,
                                      .term = 9,
                                      .log_index = 9,
                                      .log_term = 8};
    const struct raft_snapshot snapshot = {
        .index = 9, .term = 2, .configuration = s.cluster->configuration};

    m.checksum++;
    m.term--; /* a message from an earlier term proves nothing */
    assert_conflict(m, false);
    m.term++;
    ck_assert_int_eq(single_step(&s, m), _i == 0 ? RAFT_OK : RAFT_BAD_CHECKSUM);
    ck_assert(raft_has_history_conflict(s.raft));
    ck_assert_uint_eq(raft_commit_index(s.raft), 2);
    ck_assert_int_eq(raft_read(s.raft, 1), RAFT_NOT_READY);
    ck_assert_int_eq(single_step(&s, vote), RAFT_BAD_CHECKSUM);
    ck_assert_int_eq(raft_restore_begin(s.raft, &snapshot), RAFT_BAD_SNAPSHOT);
    single_tick(&s, 4 * s.server->config.election_ticks);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

static void start_as_sole_voter(void)
{
    single_begin(&s, &(struct cluster_options){
                         .n_voters = 1, .n_learners = 2, .seed = 5});
}

TEST(F4_sole_voter_with_learners_waits_for_a_leader_at_its_start,
     .setup = start_as_sole_voter)
{
    single_tick(&s, s.server->config.election_ticks - 1);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

/* Its learners were promoted after its disk image was taken. One of them
 * follows it with a longer history, or leads the same term. */
TEST(F4_sole_voter_that_was_rolled_back_stops_only_itself, .runs = 2,
     .setup = start_as_sole_voter)
{
    while (!raft_has_committed_in_term(s.raft)) {
        single_tick(&s, 1);
        single_sync(&s);
    }
    assert_conflict(naming(RAFT_HEARTBEAT_RESPONSE, 1), false);
    if (_i == 0) {
        ck_assert_int_eq(single_step(&s, naming(RAFT_HEARTBEAT_RESPONSE, 9)),
                         RAFT_BAD_CHECKSUM);
    } else {
        ck_assert_int_eq(single_step(&s, naming(RAFT_HEARTBEAT, 0)),
                         RAFT_TWO_LEADERS);
    }
    ck_assert_uint_eq(single_count(&s, RAFT_HISTORY_CONFLICT), 0);
    ck_assert(raft_has_history_conflict(s.raft));
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

TEST(F4_leader_with_a_quorum_is_not_stopped_by_a_second_leader)
{
    single_lead(&s);
    ck_assert_int_eq(single_step(&s, naming(RAFT_HEARTBEAT, 0)),
                     RAFT_TWO_LEADERS);
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
}

int main(void)
{
    return suite_run(setup, teardown);
}
