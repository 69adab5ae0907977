/*
 * test_validate_raft.c - events that the specification does not allow fail a
 * run.
 */
#include <string.h>

#include "tests/sim/check/oracle.h"
#include "tests/suite.h"

/* Three voters start with the bootstrap entry. */
static void start_members(struct oracle *o)
{
    struct raft_server servers[] = {
        {1, RAFT_VOTER}, {2, RAFT_VOTER}, {3, RAFT_VOTER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 3};
    struct raft_entry e = {.index = 1, .term = 1, .type = RAFT_ENTRY_CONFIG};
    struct raft_start start = {
        .hard_state = {1, 0, 1}, .entries = &e, .n_entries = 1};
    uint8_t *data = raft_configuration_encode(&c, &e.size);

    e.data = data;
    oracle_init(o, 3);
    for (raft_id id = 1; id <= 3; id++) {
        validate_raft_start(o->raft_spec, id, &start);
    }
    raft_mem_free(data);
}

/* The vote is the member's batch 1. */
static void submit_vote(struct oracle *o, raft_id id, raft_id candidate)
{
    struct raft_ready rd = {.batch = 1,
                            .hard_state_changed = true,
                            .hard_state = {2, candidate, 1}};

    validate_raft_submit(o->raft_spec, id, &rd);
}

/* Member 1 campaigns and appends its no-op; member 2 has voted for it. */
static void elect(struct oracle *o, bool vote_is_synced)
{
    struct raft_entry noop = {.index = 2, .term = 2, .type = RAFT_ENTRY_NOOP};
    struct raft_ready rd = {.batch = 2, .entries = &noop, .n_entries = 1};

    submit_vote(o, 1, 1);
    validate_raft_stable(o->raft_spec, 1, 1);
    submit_vote(o, 2, 1);
    if (vote_is_synced) {
        validate_raft_stable(o->raft_spec, 2, 1);
    }
    validate_raft_submit(o->raft_spec, 1, &rd);
}

TEST(election_by_a_quorum_is_accepted)
{
    struct oracle o;

    start_members(&o);
    elect(&o, true);
    ck_assert_msg(!o.failed, "%s", o.failure);
    ck_assert_uint_eq(o.raft_actions.win, 1);
    oracle_release(&o);
}

TEST(election_by_a_vote_that_is_not_synced_is_rejected)
{
    struct oracle o;

    start_members(&o);
    elect(&o, false);
    ck_assert_ptr_nonnull(strstr(o.failure, "a guard of win()"));
    oracle_release(&o);
}

TEST(acknowledgement_of_an_entry_that_is_not_synced_is_rejected)
{
    struct raft_message m = {.type = RAFT_APPEND_ENTRIES_RESPONSE,
                             .from = 2,
                             .to = 1,
                             .term = 2,
                             .log_index = 2};
    struct oracle o;

    start_members(&o);
    elect(&o, true);
    validate_raft_send(o.raft_spec, &m);
    ck_assert_ptr_nonnull(strstr(o.failure, "a guard of acknowledge()"));
    oracle_release(&o);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
