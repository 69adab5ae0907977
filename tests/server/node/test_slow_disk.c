/*
 * test_slow_disk.c - a member applies committed entries before its own log has
 * synced them, but writes them to state.db only afterwards. In tests with two
 * runs, the slow member is first a follower, and then the leader.
 */
#include "server/node/recovery.h"
#include "server/node/state.h"
#include "server/state/changeset.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

static struct three_nodes *w;
static raft_id leader;

static void setup(void)
{
    w = three_nodes_new();
    leader = three_nodes_elect(w);
    three_nodes_pass_ms(w, 3000); /* state.db has all entries */
}

static void teardown(void)
{
    three_nodes_free(w);
}

/* Suspend the syncs of one member's log, and return that member. */
static struct fake_node *slow_down(bool is_leader)
{
    raft_id id = is_leader ? leader : three_nodes_follower_of(leader);

    w->members[id - 1].disk_hangs = true;
    return &w->members[id - 1];
}

static raft_index synced_index(const struct fake_node *f)
{
    return raft_stable_index(node_raft(f->node));
}

TEST(F9_writes_and_reads_do_not_wait_for_the_local_sync, .runs = 2)
{
    struct fake_node *slow = slow_down(_i == 1);
    struct fake_read read;

    ck_assert_int_eq(three_nodes_put_at(w, slow->id), ST_OK);
    three_nodes_start_read(w, slow->id, &read);
    three_nodes_settle(w);
    ck_assert_int_eq(read.done, 1);
    ck_assert_int_eq(read.st, ST_OK);
    ck_assert_uint_lt(synced_index(slow), applier_index(slow->applier));
}

TEST(F9_follower_receives_thousands_of_small_appends_during_one_sync)
{
    struct fake_node *slow = slow_down(false);

    for (int i = 0; i < 2000; i++) {
        ck_assert_int_eq(three_nodes_put_at(w, slow->id), ST_OK);
    }
}

TEST(B6_unsynced_entry_does_not_count_for_the_quorum, .runs = 2)
{
    struct fake_node *slow = slow_down(_i == 1);
    struct fake_write put;

    three_nodes_isolate(w, three_nodes_other_follower_of(leader), true);
    three_nodes_start_put(w, slow->id, &put, "k", "v");
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(put.done, 0);
    slow->disk_hangs = false;
    three_nodes_settle(w);
    ck_assert_int_eq(put.done, 1);
}

TEST(B8_changes_reach_state_db_only_after_the_log_is_synced, .runs = 2)
{
    struct fake_node *slow = slow_down(_i == 1);

    ck_assert_int_eq(three_nodes_put_at(w, slow->id), ST_OK);
    node_flush_state(slow->node);
    three_nodes_pass_ms(w, 3000);
    ck_assert_uint_le(slow->persisted, synced_index(slow));
    slow->disk_hangs = false;
    three_nodes_settle(w);
    ck_assert_uint_eq(slow->persisted, applier_index(slow->applier));
}

TEST(state_db_advances_although_the_log_never_catches_up, .runs = 2)
{
    struct fake_node *slow = slow_down(_i == 1);
    raft_index before = slow->persisted;

    for (int i = 0; i < 10; i++) {
        uint64_t previous_batch = slow->batch;

        ck_assert_int_eq(three_nodes_put_at(w, slow->id), ST_OK);
        node_stable(slow->node, previous_batch);
        three_nodes_pass_ms(w, 500);
        ck_assert_uint_lt(synced_index(slow), applier_index(slow->applier));
    }
    ck_assert_uint_gt(slow->persisted, before);
}

TEST(member_that_crashes_before_its_sync_applies_the_entry_again, .runs = 2)
{
    raft_id id = slow_down(_i == 1)->id;

    ck_assert_int_eq(three_nodes_put_at(w, id), ST_OK);
    three_nodes_restart(w, id);
    w->members[id - 1].disk_hangs = false;
    ck_assert_int_eq(three_nodes_version_of(w, id, "k"), 0);
    three_nodes_pass_ms(w, 5000);
    ck_assert_int_eq(three_nodes_version_of(w, id, "k"), 1);
}

/* Every 3 s, renew lease 77 and read at one of the members. */
static void renew_and_read_for(unsigned seconds)
{
    for (unsigned i = 0; i < seconds / 3; i++) {
        raft_id at = 1 + i % THREE_NODES;
        struct fake_renewal renewal;
        struct fake_read read;

        three_nodes_pass_ms(w, 3000);
        ck_assert(raft_role(node_raft(w->members[leader - 1].node)) ==
                  RAFT_LEADER);
        three_nodes_start_renew(w, at, &renewal, 77);
        three_nodes_start_read(w, at, &read);
        three_nodes_settle(w);
        ck_assert_int_eq(renewal.done, 1);
        ck_assert_int_eq(renewal.ttl_s, 10);
        ck_assert_int_eq(read.done, 1);
        ck_assert_int_eq(read.st, ST_OK);
    }
}

TEST(F8_reads_and_renewals_continue_while_all_disks_are_stalled)
{
    raft_term term = raft_current_term(node_raft(w->members[0].node));
    struct fake_write grant, put;

    three_nodes_pass_ms(w, 30000); /* renewals need the log of a new leader */
    three_nodes_start_grant(w, leader, &grant, 77, 10);
    renew_and_read_for(6);
    for (size_t i = 0; i < THREE_NODES; i++) {
        w->members[i].disk_hangs = true;
    }
    three_nodes_start_put(w, leader, &put, "k", "v");
    renew_and_read_for(30);
    ck_assert(raft_disk_is_stalled(node_raft(w->members[leader - 1].node)));
    for (size_t i = 0; i < THREE_NODES; i++) {
        w->members[i].disk_hangs = false;
    }
    renew_and_read_for(15);
    ck_assert_uint_eq(raft_current_term(node_raft(w->members[0].node)), term);
}

/* A stuck state.db would be reported as a full disk. */
TEST(wait_for_the_log_does_not_count_as_a_stuck_state_db)
{
    struct fake_node *slow = slow_down(false);

    three_nodes_block_apply(w, slow->id);
    three_nodes_pass_ms(w, 10000);
    ck_assert(!node_state_is_stuck(slow->node));
    slow->disk_hangs = false;
    slow->state_hangs = true;
    three_nodes_pass_ms(w, 100);
    ck_assert(!node_state_is_stuck(slow->node));
}

/* The log is synced while the snapshot is being installed. */
TEST(D6_snapshot_replaces_the_changes_that_waited_for_the_log)
{
    struct fake_node *slow = slow_down(false), *from = &w->members[leader - 1];
    const struct raft *r = node_raft(from->node);
    struct applier *loaded = applier_new();
    raft_index before = slow->persisted;
    struct raft_snapshot s;
    struct apply_result result;

    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    node_flush_state(slow->node);
    three_nodes_isolate(w, slow->id, true);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    for (raft_index i = 1; i <= raft_last_index(r); i++) {
        applier_apply(loaded, raft_entry_at(r, i), &from->arena, &result);
    }
    changeset_free(applier_take_changes(loaded));
    s = (struct raft_snapshot){.index = applier_index(loaded),
                               .term = applier_term(loaded),
                               .configuration = *raft_configuration_now(r),
                               .checksum = applier_checksum(loaded)};
    ck_assert_int_eq(node_restore_begin(slow->node, &s), RAFT_OK);
    slow->disk_hangs = false;
    three_nodes_settle(w);
    node_restore_end(slow->node, true, loaded);
    three_nodes_settle(w);
    ck_assert_uint_eq(slow->persisted, before);
    ck_assert_uint_eq(node_state_index(slow->node), s.index);
    applier_free(loaded);
}

/* Such a member drops its batches, which the node sees as a hanging disk. */
TEST(member_with_lost_files_can_write_all_that_it_has_applied)
{
    struct fake_node *lost;

    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    lost = slow_down(false);
    node_set_files_lost(lost->node);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    node_flush_state(lost->node);
    ck_assert_uint_eq(lost->persisted, applier_index(lost->applier));
}

int main(void)
{
    return suite_run(setup, teardown);
}
