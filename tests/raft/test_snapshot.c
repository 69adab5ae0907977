/*
 * test_snapshot.c - which members need a snapshot, and how the log restarts
 * after one, as one server sees it. Conversations are in data/D*.txt.
 */
#include "tests/raft/single.h"

#include <string.h>

#include "tests/suite.h"

static struct single s;
static struct raft_configuration three;

static void setup(void)
{
    single_begin(&s, &(struct cluster_options){.n_voters = 3, .seed = 3});
    cluster_parse_members(&three, "1 2 3");
}

static void teardown(void)
{
    raft_configuration_release(&three);
    single_end(&s);
}

static struct raft_snapshot at(raft_index index, raft_term term)
{
    return (struct raft_snapshot){index, term, three,
                                  raft_checksum_at(s.raft, index)};
}

/* Entries 2 to 6 from leader 2, synced, commit as given. */
static void follow(raft_index commit)
{
    ck_assert_int_eq(single_append(&s, 2, 2, 1, 1, "22222", commit), RAFT_OK);
    single_sync(&s);
}

/* ---- the follower -------------------------------------------------------- */

static const struct {
    raft_index index;
    raft_term term;
    const char *members;
    enum raft_status status;
    const char *why;
} rejected[] = {
    {3, 2, "1 2 3", RAFT_STALE_SNAPSHOT, "committed here already"},
    {1, 1, "1 2 3", RAFT_STALE_SNAPSHOT, "long since"},
    {5, 1, "1 2 3", RAFT_BAD_SNAPSHOT, "its leader sent us another there"},
    {6, 3, "1 2 3", RAFT_BAD_SNAPSHOT, "the same, later term"},
    {9, 1, "1 2 3", RAFT_BAD_SNAPSHOT, "older than what is committed"},
    {9, 0, "1 2 3", RAFT_BAD_SNAPSHOT, "no term"},
    {9, 2, "", RAFT_BAD_SNAPSHOT, "no members"},
    {9, 2, "1l 2l", RAFT_BAD_SNAPSHOT, "no voters"},
    {9, 2, "2 1", RAFT_BAD_SNAPSHOT, "out of order"},
    {INT64_MAX, 2, "1 2 3", RAFT_BAD_SNAPSHOT, "beyond any log"},
};

TEST(D5_rejected_snapshot_changes_nothing,
     .runs = sizeof(rejected) / sizeof(rejected[0]))
{
    struct raft_snapshot bad = {rejected[_i].index, rejected[_i].term, {}, 0};
    struct raft_ready rd;

    follow(3);
    cluster_parse_members(&bad.configuration, rejected[_i].members);
    ck_assert_msg(cluster_restore(s.raft, &bad) == rejected[_i].status, "%s",
                  rejected[_i].why);
    raft_configuration_release(&bad.configuration);
    ck_assert(!raft_get_ready(s.raft, &rd));
    ck_assert_str_eq(single_terms(&s), "122222");
    ck_assert_uint_eq(raft_commit_index(s.raft), 3);
    single_tick(&s, 20); /* it does not count as installing */
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
}

TEST(log_restarts_after_the_snapshot)
{
    struct raft_snapshot snapshot = at(9, 2);
    struct raft_ready rd;

    follow(3);
    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_OK);
    ck_assert_uint_eq(raft_first_index(s.raft), 10);
    ck_assert_uint_eq(raft_last_index(s.raft), 9);
    ck_assert_uint_eq(raft_commit_index(s.raft), 9);
    ck_assert_uint_eq(raft_last_applied(s.raft), 9);
    ck_assert(raft_get_ready(s.raft, &rd));
    ck_assert_uint_eq(rd.restore->index, 9);
    ck_assert_uint_eq(rd.restore->term, 2);
    ck_assert_uint_eq(rd.restore->configuration.n_servers, 3);
    ck_assert_uint_eq(rd.n_entries, 0);
    ck_assert_uint_eq(rd.truncate_from, 0);
    ck_assert_uint_eq(rd.n_committed, 0); /* the state has them */
    raft_advance(s.raft);
}

/* Writing entries 5 and 6 again could exhaust a full disk. */
TEST(F7_log_that_has_the_snapshot_on_disk_is_not_written_again)
{
    struct raft_snapshot snapshot = at(4, 2);
    struct raft_ready rd;

    follow(3);
    snapshot.checksum = raft_checksum_at(s.raft, snapshot.index);
    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_OK);
    ck_assert_str_eq(single_terms(&s), "122222");
    ck_assert_uint_eq(raft_commit_index(s.raft), 4);
    ck_assert_uint_eq(raft_last_applied(s.raft), 4);
    ck_assert_uint_eq(raft_stable_index(s.raft), 6);
    if (raft_get_ready(s.raft, &rd)) {
        ck_assert_ptr_null(rd.restore);
        ck_assert_uint_eq(rd.n_entries, 0);
        raft_advance(s.raft);
    }
}

/*
 * Chapter 5: entries after a matching entry may be correct, so they are kept.
 * Here the matching entry is not on disk yet, so the log restarts.
 */
TEST(matching_entries_are_kept_and_written_again)
{
    struct raft_snapshot snapshot = at(4, 2);
    struct raft_ready rd;

    ck_assert_int_eq(single_append(&s, 2, 2, 1, 1, "22222", 3), RAFT_OK);
    snapshot.checksum = raft_checksum_at(s.raft, snapshot.index);
    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_OK);
    ck_assert_uint_eq(raft_last_index(s.raft), 6);
    ck_assert(raft_get_ready(s.raft, &rd));
    ck_assert_uint_eq(rd.restore->index, 4);
    ck_assert_uint_eq(rd.n_entries, 2);
    ck_assert_uint_eq(rd.entries[0].index, 5);
    raft_advance(s.raft);
    raft_stable(s.raft, rd.batch);
    ck_assert_uint_eq(raft_stable_index(s.raft), 6);
}

/*
 * A leader of term 3 has overwritten this server's entries after entry 3 of
 * term 2.
 */
TEST(D13_entries_after_a_conflict_are_dropped)
{
    struct raft_snapshot snapshot = at(4, 3);

    follow(3);
    ck_assert_int_eq(single_append(&s, 3, 3, 3, 2, "", 3), RAFT_OK);
    single_sync(&s);
    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_OK);
    ck_assert_uint_eq(raft_last_index(s.raft), 4);
    single_sync(&s);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 3)->log_index, 4);
}

TEST(D9_restore_is_acknowledged_when_it_is_stable)
{
    struct raft_snapshot snapshot = at(9, 2);

    follow(3);
    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_OK);
    single_work(&s);
    ck_assert_ptr_null(single_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 0));
    ck_assert_int_eq(single_append(&s, 2, 2, 9, 2, "2", 9), RAFT_OK);
    ck_assert_ptr_null(single_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 0));
    single_sync(&s);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2)->log_index, 9);
    ck_assert_uint_eq(raft_last_index(s.raft), 10);
}

/* The write in progress belongs to a log that is about to be replaced. */
TEST(D9_earlier_acknowledgement_waits_for_the_restore)
{
    struct raft_snapshot snapshot = at(4, 2);

    (void)single_append(&s, 2, 2, 1, 1, "22222", 3);
    snapshot.checksum = raft_checksum_at(s.raft, snapshot.index);
    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_OK);
    single_work(&s);
    cluster_sync(s.cluster, s.server, 1); /* the append's */
    single_work(&s);
    ck_assert_ptr_null(single_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 0));
    single_sync(&s);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2)->log_index, 6);
}

TEST(D6_no_entries_are_applied_during_a_restore)
{
    struct raft_snapshot snapshot = at(5, 2);
    struct raft_ready rd;

    follow(3);
    snapshot.checksum = raft_checksum_at(s.raft, snapshot.index);
    ck_assert_int_eq(raft_restore_begin(s.raft, &snapshot), RAFT_OK);
    (void)single_append(&s, 2, 2, 6, 2, "2", 6);
    single_sync(&s);
    ck_assert_uint_eq(raft_commit_index(s.raft), 6);
    ck_assert_uint_eq(raft_last_applied(s.raft), 3);
    /* Older than the commit index, which is fine. */
    raft_restore_end(s.raft, true);
    ck_assert_uint_eq(raft_last_applied(s.raft), 5);
    s.server->applied = 5;
    ck_assert(raft_get_ready(s.raft, &rd));
    ck_assert_uint_eq(rd.n_committed, 1);
    ck_assert_uint_eq(rd.committed[0].index, 6);
    raft_advance(s.raft);
}

TEST(D5_failed_restore_changes_nothing)
{
    struct raft_snapshot snapshot = at(5, 2);

    follow(3);
    snapshot.checksum = raft_checksum_at(s.raft, snapshot.index);
    ck_assert_int_eq(raft_restore_begin(s.raft, &snapshot), RAFT_OK);
    (void)single_append(&s, 2, 2, 6, 2, "", 6);
    raft_restore_end(s.raft, false);
    single_work(&s);
    ck_assert_uint_eq(raft_first_index(s.raft), 1);
    ck_assert_uint_eq(s.server->applied, 6);
    single_tick(&s, 20);
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
}

TEST(A11_no_campaign_until_the_restore_is_stable)
{
    struct raft_snapshot snapshot = at(9, 2);

    follow(3);
    ck_assert_int_eq(raft_restore_begin(s.raft, &snapshot), RAFT_OK);
    single_tick(&s, 100);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    raft_restore_end(s.raft, true);
    s.server->applied = 9;
    single_tick(&s, 100);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    single_sync(&s);
    single_tick(&s, 20);
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_PRE_VOTE, 2)->log_index, 9);
}

TEST(A11_campaign_ends_when_a_restore_starts)
{
    struct raft_snapshot snapshot = at(9, 2);

    follow(3);
    single_tick(&s, 20);
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
    ck_assert_int_eq(raft_restore_begin(s.raft, &snapshot), RAFT_OK);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    raft_restore_end(s.raft, false);
}

TEST(A11_timeout_now_is_ignored_during_a_restore)
{
    struct raft_snapshot snapshot = at(9, 2);

    follow(3);
    ck_assert_int_eq(raft_restore_begin(s.raft, &snapshot), RAFT_OK);
    ck_assert_int_eq(
        single_step(&s, (struct raft_message){.type = RAFT_TIMEOUT_NOW,
                                              .from = 2,
                                              .term = 2}),
        RAFT_OK);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    raft_restore_end(s.raft, false);
}

TEST(D5_only_one_restore_runs_at_a_time)
{
    struct raft_snapshot one = at(9, 2), two = at(12, 2);
    struct raft_ready rd;

    follow(3);
    ck_assert_int_eq(raft_restore_begin(s.raft, &one), RAFT_OK);
    ck_assert_int_eq(raft_restore_begin(s.raft, &two), RAFT_BUSY);
    raft_restore_end(s.raft, true);
    ck_assert_int_eq(raft_restore_begin(s.raft, &two), RAFT_BUSY);
    ck_assert(raft_get_ready(s.raft, &rd));
    raft_advance(s.raft);
    ck_assert_int_eq(raft_restore_begin(s.raft, &two), RAFT_BUSY);
    ck_assert_uint_eq(rd.restore->index, 9); /* the disk may still read it */
    raft_stable(s.raft, rd.batch);
    ck_assert_int_eq(cluster_restore(s.raft, &two), RAFT_OK);
    ck_assert_uint_eq(raft_commit_index(s.raft), 12);
}

TEST(newer_term_of_a_snapshot_is_adopted)
{
    struct raft_snapshot snapshot = at(9, 7);
    struct raft_ready rd;

    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_OK);
    ck_assert(raft_get_ready(s.raft, &rd));
    ck_assert(rd.hard_state_changed);
    ck_assert_uint_eq(rd.hard_state.term, 7);
    ck_assert_uint_eq(rd.hard_state.commit, 9);
    raft_advance(s.raft);
}

/* Entry 5, which survives the restore, is a membership change. */
TEST(C4_configuration_after_the_snapshot_stays)
{
    struct raft_snapshot snapshot = at(4, 2);
    struct raft_configuration two;
    struct raft_entry e = {.index = 7, .term = 2, .type = RAFT_ENTRY_CONFIG};
    uint8_t *data;

    /* The entries are not on disk yet, so the log restarts. */
    ck_assert_int_eq(single_append(&s, 2, 2, 1, 1, "22222", 3), RAFT_OK);
    cluster_parse_members(&two, "1 2");
    e.data = data = raft_configuration_encode(&two, &e.size);
    (void)single_step(&s, (struct raft_message){.type = RAFT_APPEND_ENTRIES,
                                                .from = 2,
                                                .term = 2,
                                                .log_index = 6,
                                                .log_term = 2,
                                                .commit = 3,
                                                .n_entries = 1,
                                                .entries = &e});
    snapshot.checksum = raft_checksum_at(s.raft, snapshot.index);
    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_OK);
    ck_assert_uint_eq(raft_first_index(s.raft), 5);
    ck_assert_str_eq(cluster_members_text(raft_configuration_now(s.raft)),
                     "1 2");
    ck_assert_str_eq(cluster_members_text(raft_configuration_at(s.raft, 6)),
                     "1 2 3");
    raft_configuration_release(&two);
    raft_mem_free(data);
}

TEST(C4_members_are_those_of_the_snapshot)
{
    struct raft_snapshot snapshot = {.index = 9, .term = 2};

    follow(3);
    cluster_parse_members(&snapshot.configuration, "1l 2 4");
    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_OK);
    raft_configuration_release(&snapshot.configuration);
    ck_assert_str_eq(cluster_members_text(raft_configuration_now(s.raft)),
                     "1l 2 4");
    ck_assert_str_eq(cluster_members_text(raft_configuration_at(s.raft, 9)),
                     "1l 2 4");
    single_tick(&s, 100);
    single_sync(&s);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

/* D7, D9: the state was replaced, the log was not. */
TEST(D7_interrupted_restore_is_finished_at_restart, .runs = 3)
{
    raft_term stored = 2 + (raft_term)_i, term = stored < 3 ? 3 : stored;
    struct raft_snapshot snapshot = at(9, 3);
    struct raft_entry first = {
        .index = 1, .term = 1, .type = RAFT_ENTRY_CONFIG};
    uint8_t *data = raft_configuration_encode(&three, &first.size);
    struct raft_start start = {.hard_state = {stored, 2, 1},
                               .entries = &first,
                               .n_entries = 1,
                               .last_applied = 9,
                               .snapshot = &snapshot};
    struct raft_ready rd;
    struct raft *r;

    first.data = data;
    r = raft_new(&s.server->config, &start);
    ck_assert_uint_eq(raft_first_index(r), 10);
    ck_assert_uint_eq(raft_commit_index(r), 9);
    ck_assert_uint_eq(raft_current_term(r), term);
    ck_assert_uint_eq(raft_voted_for(r), term == stored ? 2 : 0);
    ck_assert(raft_get_ready(r, &rd));
    ck_assert_uint_eq(rd.restore->index, 9);
    ck_assert_uint_eq(rd.hard_state.term, term);
    raft_advance(r);
    raft_stable(r, rd.batch);
    ck_assert(!raft_get_ready(r, &rd));
    raft_free(r);
    raft_mem_free(data);
}

TEST(restart_with_a_complete_log_restores_nothing)
{
    struct raft_snapshot snapshot = at(4, 2);
    struct raft_ready rd;

    follow(4);
    s.server->installed = (struct raft_snapshot){.index = 4, .term = 2};
    cluster_parse_members(&s.server->installed.configuration, "1 2 3");
    cluster_crash(s.cluster, 1, 0);
    cluster_restart(s.cluster, 1, 4);
    s.raft = s.server->raft;
    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_STALE_SNAPSHOT);
    ck_assert_uint_eq(raft_last_index(s.raft), 6);
    ck_assert(!raft_get_ready(s.raft, &rd));
}

/* ---- the leader ---------------------------------------------------------- */

/* A leader that has compacted its log after its no-op; 3 needs these entries.
 */
static raft_index lead_with_a_cut_log(void)
{
    raft_index index;

    single_lead(&s);
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
    single_sync(&s);
    single_acknowledge(&s, 2, index);
    raft_compact(s.raft, index);
    return index;
}

static struct raft_progress of_3(void)
{
    struct raft_progress p;

    ck_assert(raft_progress_at(s.raft, 2, &p));
    return p;
}

/* Member 3 rejects the append, because its log is empty. */
static void reject_all(void)
{
    (void)single_step(&s, (struct raft_message){
                              .type = RAFT_APPEND_ENTRIES_RESPONSE,
                              .from = 3,
                              .term = raft_current_term(s.raft),
                              .reject = true,
                              .log_index = of_3().next_index - 1,
                          });
}

static void hear_3(void)
{
    (void)single_step(&s,
                      (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                            .from = 3,
                                            .term = raft_current_term(s.raft)});
    (void)single_step(&s,
                      (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                            .from = 2,
                                            .term = raft_current_term(s.raft)});
}

static void tick_and_hear(unsigned n)
{
    for (; n > 0; n--) {
        single_tick(&s, 1);
        hear_3();
    }
}

TEST(member_is_listed_once_and_again_after_a_failure)
{
    raft_index index = lead_with_a_cut_log();

    reject_all();
    single_work(&s);
    ck_assert_int_eq(of_3().state, RAFT_PROGRESS_SNAPSHOT);
    ck_assert_uint_eq(s.cluster->n_snapshots_requested, 1);
    tick_and_hear(50);
    ck_assert_uint_eq(s.cluster->n_snapshots_requested, 1);
    raft_snapshot_sent(s.raft, 3, index, false);
    tick_and_hear(9);
    ck_assert_uint_eq(s.cluster->n_snapshots_requested, 1);
    tick_and_hear(2);
    ck_assert_uint_eq(s.cluster->n_snapshots_requested, 2);
}

TEST(D8_heartbeats_continue_without_appends)
{
    (void)lead_with_a_cut_log();
    reject_all();
    single_work(&s);
    single_tick(&s, 1);
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_HEARTBEAT, 3));
    ck_assert_ptr_null(single_sent(&s, RAFT_APPEND_ENTRIES, 3));
    for (int i = 0; i < 100; i++) {
        single_tick(&s, 1);
        (void)single_step(
            &s, (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                      .from = 3, /* it alone */
                                      .term = raft_current_term(s.raft)});
    }
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
}

TEST(inactive_member_gets_no_snapshot)
{
    (void)lead_with_a_cut_log();
    reject_all();
    single_work(&s);
    raft_snapshot_sent(s.raft, 3, 4, false);
    for (int i = 0; i < 40; i++) {
        single_tick(&s, 1);
        (void)single_step(
            &s, (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                      .from = 2,
                                      .term = raft_current_term(s.raft)});
    }
    ck_assert_uint_eq(s.cluster->n_snapshots_requested, 1);
    hear_3();
    ck_assert_uint_eq(s.cluster->n_snapshots_requested, 2);
}

TEST(member_is_listed_again_if_a_sent_snapshot_has_not_arrived)
{
    raft_index index = lead_with_a_cut_log();

    reject_all();
    single_work(&s);
    raft_snapshot_sent(s.raft, 3, index, true);
    single_work(&s);
    ck_assert_uint_eq(s.cluster->n_snapshots_requested, 1);
    (void)single_step(
        &s, (struct raft_message){.type = RAFT_APPEND_ENTRIES_RESPONSE,
                                  .from = 3,
                                  .term = raft_current_term(s.raft),
                                  .log_index = index,
                                  .reject = true});
    single_work(&s);
    ck_assert_uint_eq(s.cluster->n_snapshots_requested, 2);
}

TEST(replication_resumes_after_the_snapshot)
{
    raft_index index = lead_with_a_cut_log();

    reject_all();
    single_work(&s);
    raft_snapshot_sent(s.raft, 3, index, true);
    single_work(&s);
    ck_assert_int_eq(of_3().state, RAFT_PROGRESS_PROBE);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 3)->log_index,
                      index);
}

TEST(acknowledgement_ends_the_need_for_a_snapshot)
{
    raft_index index = lead_with_a_cut_log();

    reject_all();
    single_work(&s);
    single_acknowledge(&s, 3, index - 1); /* the next entry is compacted */
    ck_assert_int_eq(of_3().state, RAFT_PROGRESS_SNAPSHOT);
    ck_assert_uint_eq(s.cluster->n_snapshots_requested, 1);
    single_acknowledge(&s, 3, index);
    ck_assert_int_eq(of_3().state, RAFT_PROGRESS_PROBE);
    ck_assert_uint_eq(of_3().match_index, index);
    raft_snapshot_sent(s.raft, 3, index, false); /* late news */
    ck_assert_int_eq(of_3().state, RAFT_PROGRESS_PROBE);
}

TEST(late_and_unknown_reports_change_nothing)
{
    raft_index index = lead_with_a_cut_log();
    struct raft_ready rd;

    raft_snapshot_sent(s.raft, 3, index, true); /* needs no snapshot */
    raft_snapshot_sent(s.raft, 77, index, true);
    ck_assert_int_eq(of_3().state, RAFT_PROGRESS_REPLICATE);
    reject_all();
    single_work(&s);
    raft_snapshot_sent(s.raft, 3, index + 100, true); /* of another log */
    ck_assert_int_eq(of_3().state, RAFT_PROGRESS_SNAPSHOT);
    (void)single_append(&s, 2, 9, index, 2, "", index);
    raft_snapshot_sent(s.raft, 3, index, true); /* leads no more */
    single_sync(&s);
    ck_assert(!raft_get_ready(s.raft, &rd));
}

/* 2 gets a snapshot that is older than the start of the compacted log. */
TEST(compaction_during_a_snapshot_requires_another)
{
    raft_index index = lead_with_a_cut_log();

    reject_all();
    single_work(&s);
    raft_snapshot_sent(s.raft, 3, index - 1, true);
    single_work(&s);
    ck_assert_int_eq(of_3().state, RAFT_PROGRESS_SNAPSHOT);
    ck_assert_uint_eq(s.cluster->n_snapshots_requested, 2);
}

TEST(leader_rejects_a_snapshot)
{
    struct raft_snapshot snapshot = at(99, 2);

    single_lead(&s);
    ck_assert_int_eq(cluster_restore(s.raft, &snapshot), RAFT_STALE_SNAPSHOT);
}

/*
 * A waiter learns of the commit from rd.committed or from commit_index, and
 * never from the entry, which may be compacted.
 */
TEST(D10_commit_is_known_after_compaction_of_its_entry)
{
    raft_index index = lead_with_a_cut_log();

    ck_assert_ptr_null(raft_entry_at(s.raft, index));
    ck_assert_uint_eq(s.server->applied, index); /* was handed out */
    ck_assert_uint_ge(raft_commit_index(s.raft), index);
}

int main(void)
{
    return suite_run(setup, teardown);
}
