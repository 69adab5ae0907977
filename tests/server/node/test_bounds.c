/*
 * test_bounds.c - a member whose files take no writes keeps a bounded log and
 * bounded changes in memory, and catches up afterwards.
 */
#include <string.h>

#include "server/node/recovery.h"
#include "server/node/state.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

#define RAM_BYTES ((uint64_t)2 << 20) /* small, so that the bounds are too */
#define VALUE_BYTES 4000
#define PUTS 200 /* several times as many bytes as any bound */

static struct three_nodes *w;
static raft_id leader;

static void setup(void)
{
    three_nodes_ram_bytes = RAM_BYTES;
    w = three_nodes_new();
    leader = three_nodes_elect(w);
}

static void teardown(void)
{
    three_nodes_free(w);
    three_nodes_ram_bytes = 0;
}

/* Returns how many of the puts were applied; the others must be rejected. */
static int64_t put_many_at(raft_id at)
{
    static char value[VALUE_BYTES + 1];
    int64_t n_applied = 0;

    memset(value, 'v', VALUE_BYTES);
    for (int i = 0; i < PUTS; i++) {
        struct fake_write write;

        three_nodes_start_put(w, at, &write, "k", value);
        three_nodes_settle(w);
        ck_assert_int_eq(write.done, 1);
        ck_assert(write.st == ST_OK || write.st == ST_TOO_MANY_REQUESTS);
        n_applied += write.st == ST_OK;
    }
    return n_applied;
}

static void check_bounds(raft_id id)
{
    const struct ram_plan bounds = ram_plan(RAM_BYTES, 0, 0, 0);
    struct node *n = w->members[id - 1].node;
    raft_index unapplied =
        raft_last_index(node_raft(n)) - applier_index(node_applier(n));

    ck_assert_uint_le(node_unwritten_bytes(n),
                      bounds.unwritten + 2 * VALUE_BYTES);
    ck_assert_uint_le(unapplied * VALUE_BYTES,
                      bounds.unapplied + bounds.inflight + 3 * VALUE_BYTES);
}

static void check_catching_up(raft_id id, int64_t version)
{
    w->members[id - 1].state_hangs = w->members[id - 1].disk_hangs = false;
    three_nodes_pass_ms(w, 2000);
    ck_assert_int_eq(three_nodes_version_of(w, id, "k"), version);
    ck_assert_int_eq(three_nodes_put_at(w, id), ST_OK);
}

TEST(F8_follower_with_a_stalled_state_stops_acknowledging)
{
    raft_id follower = three_nodes_follower_of(leader);

    w->members[follower - 1].state_hangs = true;
    ck_assert_int_eq(put_many_at(leader), PUTS);
    check_bounds(follower);
    check_catching_up(follower, PUTS);
}

/*
 * The followers commit without the stalled leader, and their clients do not
 * wait for the leader.
 */
TEST(F8_leader_with_a_stalled_file_rejects_forwarded_writes, .runs = 2)
{
    int64_t n_applied;

    w->members[leader - 1].state_hangs = _i == 0;
    w->members[leader - 1].disk_hangs = _i == 1;
    n_applied = put_many_at(three_nodes_follower_of(leader));
    ck_assert_int_lt(n_applied, PUTS);
    check_bounds(leader);
    check_catching_up(leader, n_applied);
}

/* Rejected commands change nothing, so only their entries take memory. */
TEST(F8_leader_limits_entries_that_are_applied_but_not_synced)
{
    struct fake_write grant = {};

    w->members[leader - 1].disk_hangs = true;
    for (int i = 0; grant.st != ST_TOO_MANY_REQUESTS; i++) {
        ck_assert_int_lt(i, 10 * PUTS);
        three_nodes_start_grant(w, leader, &grant, 5, 60);
        three_nodes_settle(w);
        ck_assert_int_eq(grant.done, 1);
    }
    check_catching_up(leader, 0);
}

/* A stuck state.db is reported as a lack of space. */
TEST(F8_stalled_disk_is_not_reported_as_full)
{
    raft_id follower = three_nodes_follower_of(leader);
    struct node *n = w->members[follower - 1].node;

    w->members[follower - 1].state_hangs = true;
    ck_assert_int_eq(put_many_at(leader), PUTS);
    three_nodes_pass_ms(w, 10000);
    ck_assert(node_state_is_stuck(n));
    node_check_disk(n, (struct stall){1000, "state"});
    ck_assert(!node_state_is_stuck(n));
    node_check_disk(n, (struct stall){});
    check_catching_up(follower, PUTS);
}

int main(void)
{
    return suite_run(setup, teardown);
}
