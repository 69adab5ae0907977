/*
 * test_recovery.c - a member that lost the end of its log, or its state
 * machine; and the checksums that show a different log.
 */
#include "raft/base.h"
#include "tests/raft/append.h"
#include "tests/suite.h"

static struct raft_server servers[] = {
    {1, RAFT_VOTER}, {2, RAFT_VOTER}, {3, RAFT_VOTER}};
static struct raft_configuration members;
static struct raft *r;
static struct raft_hard_state stored;
static size_t n_applied;

/* Member 1 of n_voters, in term 5; its log starts after entry 10 of term 4. */
static void start(size_t n_voters, raft_index applied, raft_term abstain_term)
{
    struct raft_options config;
    const struct raft_start from = {.hard_state = {.term = 5},
                                    .first_prev_index = 10,
                                    .first_prev_term = 4,
                                    .first_prev_checksum = 77,
                                    .configuration = &members,
                                    .last_applied = applied,
                                    .abstain_term = abstain_term};

    members =
        (struct raft_configuration){.servers = servers, .n_servers = n_voters};
    raft_options_defaults(&config);
    config.id = 1;
    r = raft_new(&config, &from);
    stored = from.hard_state;
    n_applied = 0;
}

static void teardown(void)
{
    raft_free(r);
}

/* Do all work; true if a vote or pre-vote was granted. */
static bool work(void)
{
    struct raft_ready rd;
    bool granted = false;

    while (raft_get_ready(r, &rd)) {
        for (size_t i = 0; i < rd.n_messages; i++) {
            const struct raft_message *m = &rd.messages[i];

            granted |= !m->reject && (m->type == RAFT_PRE_VOTE_RESPONSE ||
                                      m->type == RAFT_REQUEST_VOTE_RESPONSE);
        }
        stored = rd.hard_state_changed ? rd.hard_state : stored;
        n_applied += rd.n_committed;
        raft_advance(r);
        raft_stable(r, rd.batch);
    }
    return granted;
}

static bool campaigns(void)
{
    for (int i = 0; i < 100 && raft_role(r) == RAFT_FOLLOWER; i++) {
        raft_tick(r);
        (void)work();
    }
    return raft_role(r) != RAFT_FOLLOWER;
}

/*
 * Does the member grant this kind of vote to a candidate of the next term with
 * a longer log?
 */
static bool grants(enum raft_message_type type)
{
    const struct raft_message m = {.type = type,
                                   .from = 3,
                                   .to = 1,
                                   .term = raft_current_term(r) + 1,
                                   .log_index = 99,
                                   .log_term = raft_current_term(r)};

    raft_report_unreachable(r, 2); /* an active leader prevents pre-votes */
    ck_assert_int_eq(raft_step(r, &m), RAFT_OK);
    return work();
}

/* Member 2 leads the next term, and sends e after our last entry. */
static struct raft_message append_of(const struct raft_entry *e,
                                     raft_index commit)
{
    struct raft_message m = {.type = RAFT_APPEND_ENTRIES,
                             .from = 2,
                             .to = 1,
                             .term = raft_current_term(r) + 1,
                             .log_index = raft_last_index(r),
                             .log_term = raft_term_at(r, raft_last_index(r)),
                             .commit = commit,
                             .entries = e,
                             .n_entries = 1};

    return *append_seal(r, &m);
}

static void append(raft_term term, raft_index commit)
{
    const struct raft_entry e = {
        .index = raft_last_index(r) + 1, .term = term, .type = RAFT_ENTRY_NOOP};
    const struct raft_message m = append_of(&e, commit);

    ck_assert_int_eq(raft_step(r, &m), RAFT_OK);
    (void)work();
}

static void restore(raft_index index, raft_term term)
{
    const struct raft_snapshot s = {index, term, members,
                                    raft_checksum_at(r, index)};

    ck_assert_int_eq(raft_restore_begin(r, &s), RAFT_OK);
    raft_restore_end(r, true);
    (void)work();
}

/* ---- the end of the log is lost ------------------------------------------ */

TEST(F2_member_abstains_until_an_entry_of_its_term_is_committed)
{
    start(3, 10, 5);
    append(4, 11); /* an older entry may be followed by lost ones */
    append(5, 11);
    ck_assert(!grants(RAFT_PRE_VOTE));
    ck_assert(!grants(RAFT_REQUEST_VOTE));
    ck_assert(!campaigns());
    append(5, 12);
    ck_assert(grants(RAFT_PRE_VOTE));
    ck_assert(grants(RAFT_REQUEST_VOTE));
    ck_assert(campaigns());
}

/*
 * Otherwise the member would abstain again after a restart, which may cost a
 * quorum.
 */
TEST(F2_end_of_abstention_is_stored_without_further_entries)
{
    struct raft_message heartbeat = {
        .type = RAFT_HEARTBEAT, .from = 2, .to = 1, .term = 6, .commit = 11};

    start(3, 10, 5);
    append(6, 10);
    ck_assert_int_eq(raft_step(r, &heartbeat), RAFT_OK);
    (void)work();
    ck_assert_uint_eq(stored.commit, 11);
}

TEST(F2_only_a_snapshot_of_the_new_term_ends_abstention)
{
    start(3, 10, 5);
    restore(20, 4);
    ck_assert(!grants(RAFT_REQUEST_VOTE));
    restore(30, 5);
    ck_assert(grants(RAFT_REQUEST_VOTE));
}

/* The lost entries may have added other voters. */
TEST(F2_sole_voter_of_the_remaining_log_does_not_lead)
{
    start(1, 10, 5);
    ck_assert(!campaigns());
}

/* ---- the state is lost --------------------------------------------------- */

TEST(F2_member_without_a_state_votes_but_does_not_campaign_or_apply)
{
    start(3, 0, 0);
    append(5, 11);
    ck_assert(grants(RAFT_REQUEST_VOTE));
    ck_assert(!campaigns());
    ck_assert_uint_eq(n_applied, 0);
}

/* _i: the index of the snapshot; the log has 11 and 12, and both are committed.
 */
TEST(F2_snapshot_for_a_lost_state_keeps_acknowledged_entries, .first = 10,
     .runs = 4)
{
    const struct raft_snapshot old = {
        9, 4, {.servers = servers, .n_servers = 3}, 0};

    start(3, 0, 0);
    append(5, 10);
    append(5, 12);
    ck_assert_int_eq(raft_restore_begin(r, &old), RAFT_STALE_SNAPSHOT);
    restore((raft_index)_i, _i == 10 ? 4 : 5);
    ck_assert_uint_ge(raft_last_index(r), 12);
    ck_assert_uint_eq(raft_last_applied(r), raft_last_index(r));
    ck_assert(campaigns());
}

/* ---- checksums ----------------------------------------------------------- */

TEST(F4_append_or_snapshot_of_a_different_log_is_rejected)
{
    struct raft_entry e = {11, 5, RAFT_ENTRY_COMMAND, 1, (uint8_t *)"a", 0};
    struct raft_snapshot s = {11, 5, {.servers = servers, .n_servers = 3}, 1};
    struct raft_message m;

    start(3, 10, 0);
    m = append_of(&e, 10);
    e.data = (const uint8_t *)"b"; /* changed on its way */
    ck_assert_int_eq(raft_step(r, &m), RAFT_BAD_CHECKSUM);
    m.checksum = raft_entry_checksum(78, &e); /* after other entries */
    ck_assert_int_eq(raft_step(r, &m), RAFT_BAD_CHECKSUM);
    ck_assert_uint_eq(raft_last_index(r), 10);
    m.checksum = raft_entry_checksum(77, &e);
    ck_assert_int_eq(raft_step(r, &m), RAFT_OK);
    ck_assert_int_eq(raft_restore_begin(r, &s), RAFT_BAD_SNAPSHOT);
}

/* Two leaders had term 5, because a disk was rolled back. _i: the commit index.
 */
TEST(F4_append_that_overlaps_another_history_is_rejected, .first = 10,
     .runs = 2)
{
    struct raft_entry own = {11, 5, RAFT_ENTRY_COMMAND, 1, (uint8_t *)"a", 0};
    struct raft_entry other[] = {
        {11, 5, RAFT_ENTRY_COMMAND, 1, (uint8_t *)"b", 0},
        {12, 5, RAFT_ENTRY_COMMAND, 1, (uint8_t *)"c", 0}};
    struct raft_message m;

    start(3, 10, 0);
    m = append_of(&own, (raft_index)_i);
    ck_assert_int_eq(raft_step(r, &m), RAFT_OK);
    (void)work();
    m.term = 6;
    m.entries = other;
    m.n_entries = 2;
    ck_assert_int_eq(raft_step(r, append_seal(r, &m)), RAFT_BAD_CHECKSUM);
    ck_assert_uint_eq(raft_last_index(r), 11);
    other[0] = own;
    ck_assert_int_eq(raft_step(r, append_seal(r, &m)), RAFT_OK);
    ck_assert_uint_eq(raft_last_index(r), 12);
}

int main(void)
{
    return suite_run(nullptr, teardown);
}
