/*
 * test_replication.c - appends, rejections, commit, as one server sees them.
 * Conversations of several are in data/B*.txt.
 */
#include "tests/raft/append.h"
#include "tests/raft/single.h"

#include <string.h>

#include "tests/suite.h"

static struct single s;
static struct raft_options config;

static void begin(size_t n_voters, size_t n_learners)
{
    single_begin(&s, &(struct cluster_options){.n_voters = n_voters,
                                               .n_learners = n_learners,
                                               .seed = 5,
                                               .config = &config});
}

static void setup(void)
{
    raft_options_defaults(&config);
    begin(3, 0);
}

static void setup_small_window(void)
{
    raft_options_defaults(&config);
    config.append_bytes_max = 10;
    config.inflight_messages_max = 2;
    begin(3, 0);
    single_lead(&s);
}

static void setup_apply_before_sync(void)
{
    raft_options_defaults(&config);
    config.apply_before_sync = true;
    begin(3, 0);
}

static void setup_five(void)
{
    raft_options_defaults(&config);
    begin(5, 1);
    single_lead(&s);
}

static void teardown(void)
{
    single_end(&s);
}

static raft_index propose(const char *text)
{
    raft_index index = 0;

    ck_assert_int_eq(raft_propose(s.raft, text, strlen(text), &index), RAFT_OK);
    return index;
}

static struct raft_progress progress_of(size_t i)
{
    struct raft_progress p;

    ck_assert(raft_progress_at(s.raft, i, &p));
    return p;
}

static void reject(raft_id from, raft_index prev, raft_index hint,
                   raft_term hint_term)
{
    ck_assert_int_eq(
        single_step(&s,
                    (struct raft_message){.type = RAFT_APPEND_ENTRIES_RESPONSE,
                                          .from = from,
                                          .term = raft_current_term(s.raft),
                                          .reject = true,
                                          .log_index = prev,
                                          .reject_hint = hint,
                                          .log_term = hint_term}),
        RAFT_OK);
}

static void respond_to_heartbeat(raft_id from)
{
    (void)single_step(&s,
                      (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                            .from = from,
                                            .term = raft_current_term(s.raft)});
}

/* ---- the follower -------------------------------------------------------- */

TEST(B6_acknowledgement_waits_for_the_disk)
{
    (void)single_append(&s, 2, 2, 1, 1, "", 1);
    single_sync(&s); /* the term is on disk: it is the entries that count */
    (void)single_append(&s, 2, 2, 1, 1, "22", 1);
    ck_assert_ptr_null(single_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 0));
    single_sync(&s);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2)->log_index, 3);
}

TEST(each_batch_releases_its_acknowledgement)
{
    (void)single_append(&s, 2, 2, 1, 1, "2", 1);
    (void)single_append(&s, 2, 2, 2, 2, "2", 1);
    ck_assert_uint_eq(s.server->disk.n_writes, 2);
    cluster_sync(s.cluster, s.server, 1);
    single_work(&s);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2)->log_index, 2);
    cluster_sync(s.cluster, s.server, 1);
    single_work(&s);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2)->log_index, 3);
}

TEST(A6_acknowledgement_of_an_older_term_is_dropped)
{
    (void)single_append(&s, 2, 2, 1, 1, "2", 1);
    (void)single_append(&s, 3, 3, 1, 1, "", 1);
    single_sync(&s);
    for (size_t i = 0; i < s.cluster->n_packets; i++) {
        ck_assert_uint_eq(s.cluster->packets[i].message.term, 3);
    }
}

TEST(B2_late_append_truncates_nothing)
{
    (void)single_append(&s, 2, 2, 1, 1, "2222", 1);
    (void)single_append(&s, 2, 2, 1, 1, "22", 1); /* again, shorter */
    ck_assert_str_eq(single_terms(&s), "12222");
    (void)single_append(&s, 2, 2, 2, 2, "", 1);
    ck_assert_str_eq(single_terms(&s), "12222");
}

TEST(B2_log_is_truncated_from_the_first_conflict)
{
    (void)single_append(&s, 2, 2, 1, 1, "2222", 1);
    (void)single_append(&s, 3, 3, 2, 2, "23", 1);
    ck_assert_str_eq(single_terms(&s), "1223");
}

TEST(B2_committed_entries_are_never_truncated)
{
    (void)single_append(&s, 2, 2, 1, 1, "222", 3);
    single_sync(&s);
    ck_assert_int_eq(single_append(&s, 3, 3, 1, 1, "33", 1), RAFT_BAD_CHECKSUM);
    ck_assert_int_eq(single_append(&s, 3, 3, 2, 3, "3", 1), RAFT_BAD_CHECKSUM);
    ck_assert_str_eq(single_terms(&s), "1222");
    ck_assert_uint_eq(raft_current_term(s.raft), 2); /* not even its term */
}

TEST(B2_leader_does_not_replace_its_own_entries)
{
    (void)single_append(&s, 2, 4, 1, 1, "23", 1);
    ck_assert_int_eq(single_append(&s, 2, 4, 1, 1, "24", 1), RAFT_BAD_CHECKSUM);
    ck_assert_str_eq(single_terms(&s), "123");
    ck_assert_int_eq(single_append(&s, 2, 5, 1, 1, "24", 1), RAFT_OK);
    ck_assert_str_eq(single_terms(&s), "124");
}

TEST(B3_compacted_entries_match)
{
    (void)single_append(&s, 2, 2, 1, 1, "2222", 5);
    single_sync(&s);
    cluster_compact(s.cluster, 1, 4);
    ck_assert_uint_eq(raft_first_index(s.raft), 5);

    (void)single_append(&s, 2, 2, 2, 2, "2222", 5); /* 3, 4, 5 and a new 6 */
    ck_assert_uint_eq(raft_last_index(s.raft), 6);
    single_sync(&s);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2)->log_index, 6);

    (void)single_append(&s, 2, 2, 0, 0, "12", 5); /* prev = 0 */
    ck_assert(!single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2)->reject);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2)->log_index, 5);
    ck_assert_uint_eq(raft_last_index(s.raft), 6);
}

TEST(B8_append_with_a_conflict_commits_only_the_new_entries)
{
    (void)single_append(&s, 2, 2, 1, 1, "222", 1);
    single_sync(&s);
    (void)single_append(&s, 3, 3, 2, 2, "3", 4); /* new 3; it committed 4 */
    ck_assert_uint_eq(raft_commit_index(s.raft), 3);
    ck_assert_uint_eq(s.server->applied, 2); /* new 3 is not synced */
    single_sync(&s);
    ck_assert_uint_eq(s.server->applied, 3);
    ck_assert_uint_eq(raft_entry_at(s.raft, 3)->term, 3);
}

TEST(B8_entries_that_may_not_match_do_not_commit)
{
    (void)single_append(&s, 2, 2, 1, 1, "222", 1);
    /* Leader 3 matches at 2; what it has at 3 and 4 is not known here. */
    (void)single_append(&s, 3, 3, 2, 2, "", 4);
    ck_assert_uint_eq(raft_commit_index(s.raft), 2);
}

/*
 * In a cluster of two, one member waits for the other's state, and cannot help
 * to elect a leader. But its log begins after this entry, so the entry is
 * committed.
 */
TEST(D9_reported_commit_index_is_applied_without_a_leader)
{
    (void)single_append(&s, 2, 2, 1, 1, "222", 1);
    single_sync(&s);
    raft_learn_committed(s.raft, 3, 1); /* another entry was committed */
    raft_learn_committed(s.raft, 9, 2); /* beyond ours */
    ck_assert_uint_eq(raft_commit_index(s.raft), 1);
    raft_learn_committed(s.raft, 3, 2);
    single_work(&s);
    ck_assert_uint_eq(raft_commit_index(s.raft), 3);
    ck_assert_uint_eq(raft_last_applied(s.raft), 3);
    raft_learn_committed(s.raft, 2, 2); /* no news */
    ck_assert_uint_eq(raft_commit_index(s.raft), 3);
    raft_learn_committed(s.raft, 4, 2); /* our last entry */
    ck_assert_uint_eq(raft_commit_index(s.raft), 4);
}

TEST(B10_truncated_entry_is_accepted_again)
{
    (void)single_append(&s, 2, 2, 1, 1, "22", 1);
    (void)single_append(&s, 3, 3, 1, 1, "3", 1);
    (void)single_append(&s, 2, 4, 1, 1, "224", 1); /* nothing synced yet */
    ck_assert_str_eq(single_terms(&s), "1224");
    single_sync(&s);
    ck_assert_uint_eq(s.server->disk.n_entries, 4);
    ck_assert_uint_eq(s.server->disk.entries[2].term, 2);
}

TEST(B14_truncation_rolls_the_configuration_back)
{
    struct raft_server two[] = {{1, RAFT_VOTER}, {2, RAFT_VOTER}};
    struct raft_configuration c = {.servers = two, .n_servers = 2};
    struct raft_entry e = {.index = 2, .term = 2, .type = RAFT_ENTRY_CONFIG};
    uint8_t *data = raft_configuration_encode(&c, &e.size);

    e.data = data;
    (void)single_step(&s, (struct raft_message){.type = RAFT_APPEND_ENTRIES,
                                                .from = 2,
                                                .term = 2,
                                                .log_index = 1,
                                                .log_term = 1,
                                                .n_entries = 1,
                                                .entries = &e});
    raft_mem_free(data);
    ck_assert_uint_eq(raft_configuration_now(s.raft)->n_servers, 2);
    (void)single_append(&s, 3, 3, 1, 1, "3", 1);
    ck_assert_uint_eq(raft_configuration_now(s.raft)->n_servers, 3);
}

TEST(B16_duplicated_and_reordered_appends_give_the_same_log)
{
    (void)single_append(&s, 2, 2, 3, 2, "22", 1); /* too early */
    ck_assert(single_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2) == nullptr);
    for (int i = 0; i < 3; i++) {
        (void)single_append(&s, 2, 2, 1, 1, "22", 1);
        (void)single_append(&s, 2, 2, 3, 2, "22", 1);
    }
    (void)single_append(&s, 2, 2, 2, 2, "2", 1);
    ck_assert_str_eq(single_terms(&s), "12222");
}

static const struct {
    raft_index prev;
    raft_term prev_term;
    raft_index hint;
    raft_term hint_term;
    const char *why;
} rejections[] = {
    {9, 5, 6, 3, "our log is short: our last entry"},
    {9, 2, 4, 2, "nothing above the leader's term can match"},
    {5, 2, 4, 2, "the whole term 3 is skipped"},
    {6, 1, 1, 1, "terms 2 and 3 are skipped"},
};

TEST(rejection_has_a_hint_where_logs_may_match,
     .runs = sizeof(rejections) / sizeof(rejections[0]))
{
    const struct raft_message *m;

    (void)single_append(&s, 2, 3, 1, 1, "22233", 1);
    single_sync(&s);
    (void)single_append(&s, 3, 5, rejections[_i].prev, rejections[_i].prev_term,
                        "", 1);
    single_sync(&s);
    m = single_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 3);
    ck_assert(m->reject);
    ck_assert_uint_eq(m->log_index, rejections[_i].prev);
    ck_assert_msg(m->reject_hint == rejections[_i].hint &&
                      m->log_term == rejections[_i].hint_term,
                  "%s", rejections[_i].why);
}

/*
 * F4: otherwise a member that lost its last write would get no entries from
 * this leader.
 */
TEST(F4_reconnected_member_is_probed_again)
{
    const struct raft_message *m;
    raft_index last;

    single_lead(&s);
    (void)propose("a");
    last = propose("b");
    single_sync(&s);
    single_acknowledge(&s, 2, last);
    reject(2, last, last - 2, 2); /* an old one, for all we know */
    ck_assert_uint_eq(progress_of(1).next_index, last + 1);
    raft_report_unreachable(s.raft, 2);
    raft_report_unreachable(s.raft, 2); /* by another connection */
    single_work(&s);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->log_index,
                      last);
    reject(2, last, last - 2, 2);
    m = single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2);
    ck_assert_uint_eq(m->log_index, last - 2);
    ck_assert_uint_eq(m->n_entries, 2);
    single_acknowledge(&s, 2, last);
    ck_assert_uint_eq(progress_of(1).match_index, last);
    ck_assert_uint_eq(raft_commit_index(s.raft), last);
}

TEST(heartbeat_has_commit_and_min_match_index)
{
    struct raft_message m = {.type = RAFT_HEARTBEAT,
                             .from = 2,
                             .term = 2,
                             .commit = 3,
                             .log_index = 2,
                             .context = 9};

    (void)single_append(&s, 2, 2, 1, 1, "22", 1);
    ck_assert_int_eq(single_step(&s, m), RAFT_OK);
    ck_assert_uint_eq(raft_commit_index(s.raft), 3);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_HEARTBEAT_RESPONSE, 2)->context, 9);
    single_sync(&s);
    (void)single_step(&s, m);
    ck_assert_uint_eq(raft_min_match_index(s.raft), 2);
    m.commit = 4; /* this member has lost an entry that it had acknowledged */
    ck_assert_int_eq(single_step(&s, m), RAFT_BAD_CHECKSUM);
}

/* ---- bad messages -------------------------------------------------------- */

static const struct raft_entry good[] = {
    {.index = 2, .term = 2, .type = RAFT_ENTRY_COMMAND},
    {.index = 3, .term = 2, .type = RAFT_ENTRY_NOOP},
};
static const struct raft_entry hole[] = {
    {.index = 2, .term = 2, .type = RAFT_ENTRY_COMMAND},
    {.index = 4, .term = 2, .type = RAFT_ENTRY_COMMAND},
};
static const struct raft_entry zero[] = {
    {.index = 0, .term = 2, .type = RAFT_ENTRY_COMMAND},
    {.index = 1, .term = 2, .type = RAFT_ENTRY_COMMAND},
};
static const struct raft_entry falling[] = {
    {.index = 2, .term = 2, .type = RAFT_ENTRY_COMMAND},
    {.index = 3, .term = 1, .type = RAFT_ENTRY_COMMAND},
};
static const struct raft_entry future[] = {
    {.index = 2, .term = 2, .type = RAFT_ENTRY_COMMAND},
    {.index = 3, .term = 9, .type = RAFT_ENTRY_COMMAND},
};
static const struct raft_entry unknown[] = {
    {.index = 2, .term = 2, .type = (enum raft_entry_type)9},
    {.index = 3, .term = 2, .type = RAFT_ENTRY_COMMAND},
};
static const struct raft_entry no_type[] = {
    {.index = 2, .term = 2},
    {.index = 3, .term = 2, .type = RAFT_ENTRY_COMMAND},
};
static const struct raft_entry no_data[] = {
    {.index = 2, .term = 2, .type = RAFT_ENTRY_COMMAND, .size = 5},
    {.index = 3, .term = 2, .type = RAFT_ENTRY_COMMAND},
};
static const struct raft_entry bad_config[] = {
    {.index = 2, .term = 2, .type = RAFT_ENTRY_COMMAND},
    {.index = 3,
     .term = 2,
     .type = RAFT_ENTRY_CONFIG,
     .size = 1,
     .data = (const uint8_t *)"x"},
};
/* The only member of this configuration is the learner 2. */
static const uint8_t only_a_learner[18] = {1, 1, [5] = 2, [13] = RAFT_LEARNER};
static const struct raft_entry no_voters[] = {
    {.index = 2, .term = 2, .type = RAFT_ENTRY_COMMAND},
    {.index = 3,
     .term = 2,
     .type = RAFT_ENTRY_CONFIG,
     .size = sizeof(only_a_learner),
     .data = only_a_learner},
};

#define APPEND(...)                                                            \
    {.type = RAFT_APPEND_ENTRIES,                                              \
     .from = 2,                                                                \
     .to = 1,                                                                  \
     .term = 7,                                                                \
     .log_index = 1,                                                           \
     .log_term = 1,                                                            \
     .n_entries = 2,                                                           \
     __VA_ARGS__}
#define PLAIN(t, ...) {.type = t, .from = 2, .to = 1, .term = 7, __VA_ARGS__}

static const struct {
    const char *why;
    struct raft_message m;
} bad[] = {
    {"B4: a hole", APPEND(.entries = hole)},
    {"index 0", APPEND(.entries = zero)},
    {"falling terms", APPEND(.entries = falling)},
    {"an entry of a later term", APPEND(.entries = future)},
    {"an unknown kind of entry", APPEND(.entries = unknown)},
    {"an entry without a type", APPEND(.entries = no_type)},
    {"size without data", APPEND(.entries = no_data)},
    {"a configuration that is none", APPEND(.entries = bad_config)},
    {"a configuration without voters", APPEND(.entries = no_voters)},
    {"a hole, in our own term",
     {.type = RAFT_APPEND_ENTRIES,
      .from = 2,
      .to = 1,
      .term = 1,
      .n_entries = 2,
      .entries = hole}},
    {"entries that are not there", APPEND(.entries = nullptr)},
    {"prev term without index",
     {.type = RAFT_APPEND_ENTRIES,
      .from = 2,
      .to = 1,
      .term = 7,
      .log_term = 1}},
    {"a candidate's last entry of a later term",
     {.type = RAFT_REQUEST_VOTE,
      .from = 2,
      .to = 1,
      .term = 7,
      .log_index = 1,
      .log_term = 8}},
    {"a pre-candidate's last term without an index",
     {.type = RAFT_PRE_VOTE, .from = 2, .to = 1, .term = 7, .log_term = 1}},
    {"prev of a later term",
     {.type = RAFT_APPEND_ENTRIES,
      .from = 2,
      .to = 1,
      .term = 7,
      .log_index = 1,
      .log_term = 8}},
    {"entries in a heartbeat",
     PLAIN(RAFT_HEARTBEAT, .n_entries = 2, .entries = good)},
    {"unknown type", PLAIN((enum raft_message_type)99)},
    {"type 0", PLAIN((enum raft_message_type)0)},
    {"not for us", {.type = RAFT_HEARTBEAT, .from = 2, .to = 3, .term = 7}},
    {"from ourselves", {.type = RAFT_HEARTBEAT, .from = 1, .to = 1, .term = 7}},
    {"from nobody", {.type = RAFT_HEARTBEAT, .from = 0, .to = 1, .term = 7}},
    {"term 0", {.type = RAFT_HEARTBEAT, .from = 2, .to = 1, .term = 0}},
    {"a non-member's answer",
     {.type = RAFT_HEARTBEAT_RESPONSE, .from = 77, .to = 1, .term = 7}},
    {"a non-member's read",
     {.type = RAFT_READ_INDEX, .from = 77, .to = 1, .term = 7}},
    {"a non-member's wish",
     {.type = RAFT_TIMEOUT_NOW, .from = 77, .to = 1, .term = 7}},
};

TEST(B4_bad_message_changes_nothing, .runs = sizeof(bad) / sizeof(bad[0]))
{
    struct raft_ready rd;
    struct raft_message m = bad[_i].m;

    ck_assert_msg(raft_step(s.raft, &m) == RAFT_BAD_MESSAGE, "%s", bad[_i].why);
    ck_assert_uint_eq(raft_current_term(s.raft), 1);
    ck_assert_uint_eq(raft_last_index(s.raft), 1);
    ck_assert(!raft_get_ready(s.raft, &rd));
}

TEST(valid_message_is_accepted)
{
    struct raft_message m = APPEND(.entries = good);

    ck_assert_int_eq(raft_step(s.raft, append_seal(s.raft, &m)), RAFT_OK);
    ck_assert_uint_eq(raft_last_index(s.raft), 3);
}

TEST(message_from_a_second_leader_of_a_term_is_rejected)
{
    ck_assert_int_eq(single_append(&s, 2, 2, 1, 1, "", 1), RAFT_OK);
    ck_assert_int_eq(single_append(&s, 3, 2, 1, 1, "", 1), RAFT_TWO_LEADERS);
    single_tick(&s, 20);
    single_sync(&s);
    single_lead(&s);
    ck_assert_int_eq(
        single_append(&s, 3, raft_current_term(s.raft), 1, 1, "", 1),
        RAFT_TWO_LEADERS);
}

TEST(acknowledgement_beyond_the_leaders_log_is_rejected)
{
    single_lead(&s);
    ck_assert_int_eq(
        single_step(&s,
                    (struct raft_message){.type = RAFT_APPEND_ENTRIES_RESPONSE,
                                          .from = 2,
                                          .term = raft_current_term(s.raft),
                                          .log_index = 99}),
        RAFT_BAD_MESSAGE);
}

/* ---- the leader ---------------------------------------------------------- */

TEST(new_leader_appends_a_noop)
{
    single_lead(&s);
    ck_assert_int_eq(raft_entry_at(s.raft, 2)->type, RAFT_ENTRY_NOOP);
    ck_assert_uint_eq(raft_entry_at(s.raft, 2)->size, 0);
}

TEST(B6_own_entry_counts_when_synced)
{
    raft_index i;

    single_lead(&s);
    i = propose("x");
    single_work(&s);
    /* Entries are sent at once, in parallel with the leader's own write. */
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->n_entries,
                      1);
    single_acknowledge(&s, 2, i);
    ck_assert_uint_eq(raft_commit_index(s.raft), i - 1);
    single_sync(&s);
    ck_assert_uint_eq(raft_commit_index(s.raft), i);
}

TEST(B6_two_followers_commit_and_the_leader_applies_when_synced)
{
    raft_index i;

    single_lead(&s);
    i = propose("x");
    single_work(&s);
    single_acknowledge(&s, 2, i);
    single_acknowledge(&s, 3, i);
    ck_assert_uint_eq(raft_commit_index(s.raft), i);
    ck_assert_uint_eq(s.server->applied, i - 1);
    single_sync(&s);
    ck_assert_uint_eq(s.server->applied, i);
}

TEST(B6_apply_before_sync_waits_for_a_quorum_but_not_for_the_own_disk,
     .setup = setup_apply_before_sync)
{
    raft_index i;

    single_lead(&s);
    i = propose("x");
    single_work(&s);
    single_acknowledge(&s, 2, i);
    ck_assert_uint_eq(s.server->applied, i - 1);
    single_acknowledge(&s, 3, i);
    ck_assert_uint_eq(s.server->applied, i);
    ck_assert_uint_eq(raft_stable_index(s.raft), i - 1);
}

TEST(B7_commit_index_is_the_highest_index_on_a_majority, .setup = setup_five)
{
    single_sync(&s);
    for (raft_index i = 0; i < 10; i++) {
        (void)propose("x"); /* 3 .. 12 */
    }
    single_sync(&s);
    single_acknowledge(&s, 2, 7);
    ck_assert_uint_eq(raft_commit_index(s.raft), 2);
    single_acknowledge(&s, 6, 12); /* A16: a learner */
    ck_assert_uint_eq(raft_commit_index(s.raft), 2);
    single_acknowledge(&s, 3, 5);
    ck_assert_uint_eq(raft_commit_index(s.raft), 5);
    single_acknowledge(&s, 4, 12);
    ck_assert_uint_eq(raft_commit_index(s.raft), 7);
}

TEST(proposals_are_sent_in_one_append)
{
    single_lead(&s);
    (void)propose("a");
    (void)propose("b");
    (void)propose("c");
    single_work(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES), 2);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 3)->n_entries,
                      3);
}

TEST(appends_are_pipelined)
{
    raft_index a, b;

    single_lead(&s);
    a = propose("a");
    single_work(&s);
    b = propose("b");
    single_work(&s);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->log_index,
                      a);
    ck_assert_uint_eq(progress_of(1).next_index, b + 1);
    ck_assert_uint_eq(progress_of(1).match_index, a - 1);
    ck_assert_uint_eq(progress_of(1).inflight_messages, 2);
}

TEST(append_size_and_window_are_bounded, .setup = setup_small_window)
{
    for (int i = 0; i < 10; i++) {
        (void)propose("12345");
    }
    single_work(&s);
    /* Ten bytes a message, two messages to each of two. */
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES), 4);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->n_entries,
                      2);
    ck_assert_uint_eq(progress_of(1).next_index, 7);
    single_acknowledge(&s, 2, 4);
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES), 1);
}

TEST(large_entry_is_sent_alone, .setup = setup_small_window)
{
    (void)propose("1234567890 more than one append may carry");
    (void)propose("x");
    single_work(&s);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->n_entries,
                      1);
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES), 4);
}

TEST(B5_outdated_responses_do_not_count)
{
    single_lead(&s);
    (void)propose("a");
    (void)propose("b");
    single_sync(&s);
    single_acknowledge(&s, 2, 4);
    single_acknowledge(&s, 2, 3); /* overtaken */
    ck_assert_uint_eq(progress_of(1).match_index, 4);
    reject(2, 3, 1, 1); /* late as well */
    ck_assert_uint_eq(progress_of(1).next_index, 5);
    /* A response of an older term is ignored. */
    (void)single_step(
        &s, (struct raft_message){.type = RAFT_APPEND_ENTRIES_RESPONSE,
                                  .from = 3,
                                  .term = 1,
                                  .log_index = 4});
    ck_assert_uint_eq(progress_of(2).match_index, 2);
}

TEST(conflict_costs_a_round_trip_for_each_term)
{
    /* Our log: 1 222 333 and, once we lead, a no-op of term 4. */
    (void)single_append(&s, 2, 3, 1, 1, "222333", 1);
    single_sync(&s);
    single_tick(&s, 20);
    single_sync(&s);
    while (raft_role(s.raft) != RAFT_LEADER) {
        (void)single_step(
            &s, (struct raft_message){.type = RAFT_PRE_VOTE_RESPONSE,
                                      .from = 3,
                                      .term = raft_current_term(s.raft) + 1});
        single_sync(&s);
        (void)single_step(
            &s, (struct raft_message){.type = RAFT_REQUEST_VOTE_RESPONSE,
                                      .from = 3,
                                      .term = raft_current_term(s.raft)});
    }
    ck_assert_str_eq(single_terms(&s), "12223334");
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 3)->log_index,
                      7);
    /* 3 has 1 2222222: all of our term 3 is skipped. */
    reject(3, 7, 7, 2);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 3)->log_index,
                      4);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 3)->n_entries,
                      4);
    /* 2 has 1 only. */
    reject(2, 7, 1, 1);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->log_index,
                      1);
}

TEST(B12_heartbeat_response_resumes_a_full_window, .setup = setup_small_window)
{
    for (int i = 0; i < 8; i++) {
        (void)propose("12345");
    }
    single_sync(&s); /* both windows are full now, and all of it is lost */
    respond_to_heartbeat(2);
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES), 0); /* too soon */
    single_tick(&s, 1);
    respond_to_heartbeat(2);
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES), 1);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->log_index,
                      6);
    reject(2, 6, 2, 2);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->log_index,
                      2);
    single_acknowledge(&s, 2, 4);
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES), 2);
}

TEST(B12_lost_probe_is_sent_again)
{
    single_lead(&s);
    (void)propose("x");
    single_sync(&s);
    (void)propose("y");
    single_sync(&s);
    reject(2, 3, 2, 2);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->log_index,
                      2);
    single_tick(&s, 1);
    ck_assert_ptr_null(single_sent(&s, RAFT_APPEND_ENTRIES, 2));
    respond_to_heartbeat(2);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->log_index,
                      2);
}

TEST(follower_that_needs_compacted_entries_gets_no_appends)
{
    single_lead(&s);
    for (int i = 0; i < 5; i++) {
        raft_index last = propose("x");

        single_sync(&s);
        single_acknowledge(&s, 2, last);
    }
    single_sync(&s);
    cluster_compact(s.cluster, 1, 6);
    reject(3, 2, 1, 1); /* ignored: it has matched 2 */
    ck_assert_uint_eq(progress_of(2).next_index, 3 + 5);
    reject(3, 7, 3, 2);
    single_tick(&s, 3);
    respond_to_heartbeat(3);
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES), 0);
    ck_assert_uint_eq(raft_min_match_index(s.raft), 2);
    single_tick(&s, 1);
    ck_assert_ptr_nonnull(single_sent(&s, RAFT_HEARTBEAT, 3));
}

TEST(commit_index_is_sent_without_waiting_for_a_heartbeat)
{
    raft_index i;

    single_lead(&s);
    i = propose("x");
    single_sync(&s);
    single_acknowledge(&s, 2, i);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->commit,
                      i);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_APPEND_ENTRIES, 2)->n_entries,
                      0);
    single_work(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES), 0); /* once */
}

TEST(heartbeat_has_no_commit_index_above_match_index)
{
    raft_index i;

    single_lead(&s);
    i = propose("x");
    single_sync(&s);
    single_acknowledge(&s, 2, i);
    single_tick(&s, 1);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_HEARTBEAT, 2)->commit, i);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_HEARTBEAT, 3)->commit, i - 1);
    ck_assert_uint_eq(single_expect_sent(&s, RAFT_HEARTBEAT, 3)->log_index,
                      i - 1);
}

TEST(proposals_above_the_uncommitted_limit_are_busy)
{
    char big[400];
    raft_index index = 77;

    single_end(&s);
    config.uncommitted_bytes_max = 1000;
    begin(3, 0);
    single_lead(&s);
    memset(big, 'x', sizeof(big));
    (void)raft_propose(s.raft, big, 400, &index);
    (void)raft_propose(s.raft, big, 400, &index);
    ck_assert_uint_eq(raft_uncommitted_bytes(s.raft), 800);
    index = 77;
    ck_assert_int_eq(raft_propose(s.raft, big, 201, &index), RAFT_BUSY);
    ck_assert_uint_eq(index, 77);
    ck_assert_int_eq(raft_propose(s.raft, big, 200, &index), RAFT_OK);
    single_sync(&s);
    single_acknowledge(&s, 2, 4);
    ck_assert_uint_eq(raft_uncommitted_bytes(s.raft), 200);
}

TEST(entry_above_the_size_limit_is_not_appended)
{
    uint8_t *data = raft_mem_alloc(RAFT_ENTRY_BYTES_MAX + 1, 1);
    struct raft_configuration target = *raft_configuration_now(s.raft);
    raft_index index = 77, last;

    single_lead(&s);
    single_sync(&s);
    single_acknowledge(&s, 2, raft_last_index(s.raft));
    last = raft_last_index(s.raft);
    target.extra = data;
    target.extra_size = RAFT_ENTRY_BYTES_MAX;
    ck_assert_int_eq(raft_propose_configuration(s.raft, &target, &index),
                     RAFT_TOO_LARGE);
    ck_assert_int_eq(
        raft_propose(s.raft, data, RAFT_ENTRY_BYTES_MAX + 1, &index),
        RAFT_TOO_LARGE);
    ck_assert_uint_eq(raft_last_index(s.raft), last);
    ck_assert_int_eq(raft_propose(s.raft, data, RAFT_ENTRY_BYTES_MAX, &index),
                     RAFT_OK);
    raft_mem_free(data);
}

TEST(B15_deposed_leader_keeps_its_entries)
{
    raft_index i = 0;

    single_lead(&s);
    i = propose("x");
    single_sync(&s);
    (void)single_append(&s, 2, 9, 1, 1, "", 1);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
    ck_assert_uint_eq(raft_last_index(s.raft), i); /* it may yet commit */
    ck_assert_uint_eq(raft_uncommitted_bytes(s.raft), 0);
    ck_assert_int_eq(raft_propose(s.raft, "y", 1, &i), RAFT_NOT_LEADER);
}

int main(void)
{
    return suite_run(setup, teardown);
}
