/* test_removal.c - when a member accepts a report that it was removed. */
#include <stdlib.h>

#include "raft/base.h"
#include "server/base/logger.h"
#include "server/join/removal.h"
#include "tests/raft/append.h"
#include "tests/suite.h"

#define ELECTION_MS 1000
#define ELECTION_TICKS 10

static struct raft *raft;
static struct removal removal;
static bool told; /* another member keeps reporting the removal */
static uint64_t now_ms;

static void setup(void)
{
    struct raft_server servers[] = {{1, RAFT_LEARNER}, {2, RAFT_VOTER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 2};
    struct raft_entry e = {.index = 1, .term = 1, .type = RAFT_ENTRY_CONFIG};
    struct raft_start start = {
        .hard_state = {.term = 1, .commit = 1}, .entries = &e, .n_entries = 1};
    struct raft_options config;
    uint8_t *data = raft_configuration_encode(&c, &e.size);

    e.data = data;
    raft_options_defaults(&config);
    config.id = 1;
    config.election_ticks = ELECTION_TICKS;
    raft = raft_new(&config, &start);
    raft_mem_free(data);
    removal = (struct removal){};
    told = 0;
    now_ms = 1000;
}

static void teardown(void)
{
    raft_free(raft);
}

static void hear_leader(void)
{
    const struct raft_message heartbeat = {
        .type = RAFT_HEARTBEAT, .from = 2, .to = 1, .term = 1};
    struct raft_ready rd;

    ck_assert_int_eq(raft_step(raft, &heartbeat), RAFT_OK);
    while (raft_get_ready(raft, &rd)) {
        raft_advance(raft);
    }
}

static bool look(void)
{
    return removal_is_due(&removal, raft, now_ms, ELECTION_MS);
}

/*
 * The member must keep running for n election timeouts, with or without a
 * leader.
 */
static void assert_good_for(unsigned n, bool leader)
{
    for (unsigned i = 0; i < n * ELECTION_TICKS; i++) {
        if (leader) {
            hear_leader();
        }
        removal.is_reported |= told;
        ck_assert(!look());
        raft_tick(raft);
        now_ms += ELECTION_MS / ELECTION_TICKS;
    }
}

TEST(C11_member_without_a_leader_accepts_a_report_of_its_removal)
{
    removal.is_reported = true;
    assert_good_for(6, false);
    ck_assert(look());
}

/*
 * The leader would know of a removal. When the leader is gone, a remaining
 * member wrongly reports the others as removed, but the next leader is elected
 * in time.
 */
TEST(C11_member_with_a_leader_ignores_a_report_of_its_removal)
{
    told = true;
    assert_good_for(10, true);
    assert_good_for(5, false);
    assert_good_for(1, true);
    assert_good_for(5, false);
}

/* The report is from before the member had a leader, which is gone by now. */
TEST(C11_removal_report_is_discarded_once_the_member_has_a_leader)
{
    removal.is_reported = true;
    assert_good_for(1, true);
    assert_good_for(20, false);
}

TEST(C11_member_that_applies_its_removal_stops_after_its_last_responses)
{
    struct raft_server leader = {2, RAFT_VOTER};
    struct raft_entry e = {.index = 2, .term = 1, .type = RAFT_ENTRY_CONFIG};
    struct raft_message m = {.type = RAFT_APPEND_ENTRIES,
                             .from = 2,
                             .to = 1,
                             .term = 1,
                             .log_index = 1,
                             .log_term = 1,
                             .commit = 2,
                             .entries = &e,
                             .n_entries = 1};

    e.data = raft_configuration_encode(
        &(struct raft_configuration){.servers = &leader, .n_servers = 1},
        &e.size);
    ck_assert_int_eq(raft_step(raft, append_seal(raft, &m)), RAFT_OK);
    assert_good_for(2, true);
    ck_assert(look());
    raft_mem_free((void *)e.data);
}

int main(void)
{
    logger_set_level(LOG_ERROR);
    return suite_run(setup, teardown);
}
