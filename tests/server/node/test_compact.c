/*
 * test_compact.c - the leader proposes automatic compaction. History is kept at
 * least as long as configured, and its age survives elections and restarts.
 */
#include "server/node/compact.h"
#include "server/node/internal.h"
#include "server/node/reports/memory.h"
#include "server/node/transfer.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

#define KEEP_MS 100000

static int64_t compacted(const struct three_nodes *w, raft_id id)
{
    return kv_compacted(applier_kv(w->members[id - 1].applier));
}

static struct three_nodes *start(uint64_t keep_ms, int64_t keep_revisions)
{
    struct three_nodes *w;

    three_nodes_compact_keep_ms = keep_ms;
    three_nodes_compact_keep_revisions = keep_revisions;
    w = three_nodes_new();
    three_nodes_elect(w);
    return w;
}

/* Put a key every second, so that revisions count seconds. */
static void write_for(struct three_nodes *w, int64_t seconds)
{
    for (int64_t i = 0; i < seconds; i++) {
        ck_assert_int_eq(three_nodes_put_at(w, three_nodes_leader_of(w, 1)),
                         ST_OK);
        three_nodes_pass_ms(w, 1000);
    }
}

TEST(history_is_kept_for_the_configured_time)
{
    struct three_nodes *w = start(KEEP_MS, 0);

    write_for(w, KEEP_MS / 1000);
    ck_assert_int_eq(compacted(w, 1), -1);
    write_for(w, KEEP_MS / 1000);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        ck_assert_int_eq(compacted(w, id), compacted(w, 1));
    }
    ck_assert_int_ge(compacted(w, 1), 80);
    ck_assert_int_le(compacted(w, 1), 102);
    three_nodes_free(w);
}

static void set_frozen(struct three_nodes *w, bool is_frozen)
{
    ck_assert_int_eq(three_nodes_apply(w, 1, FREEZE_COMMAND(is_frozen)), ST_OK);
}

TEST(compaction_waits_during_a_freeze)
{
    struct three_nodes *w = start(KEEP_MS, 0);

    write_for(w, 5);
    set_frozen(w, true);
    three_nodes_pass_ms(w, 2 * KEEP_MS);
    ck_assert_int_eq(compacted(w, 1), -1);
    set_frozen(w, false);
    three_nodes_pass_ms(w, KEEP_MS / 5);
    ck_assert_int_eq(compacted(w, 1), 6);
    three_nodes_free(w);
}

TEST(new_leader_continues_the_compaction_schedule_of_the_old_leader)
{
    struct three_nodes *w = start(KEEP_MS, 0);
    raft_id leader;

    write_for(w, KEEP_MS / 1000);
    leader = three_nodes_leader_of(w, 1);
    ck_assert_uint_eq(
        node_transfer_leadership(w->members[leader - 1].node) != 0, true);
    three_nodes_pass_ms(w, 3000);
    ck_assert_uint_ne(three_nodes_leader_of(w, 1), leader);
    write_for(w, 30);
    ck_assert_int_ge(compacted(w, 1), 10);
    three_nodes_free(w);
}

TEST(I05_wall_clocks_do_not_change_which_revisions_are_kept)
{
    struct three_nodes *w = start(KEEP_MS, 0);

    for (uint32_t i = 0; i < 15; i++) {
        for (size_t k = 0; k < THREE_NODES; k++) {
            w->members[k].wall_s = i % 3 * 1000000000u;
        }
        write_for(w, 10);
        ck_assert_int_le(compacted(w, 1), i < 9 ? -1 : 10 * (int)i - 88);
    }
    ck_assert_int_ge(compacted(w, 1), 30);
    three_nodes_free(w);
}

/* No process runs for even half of KEEP_MS, and no key is written. */
TEST(revisions_age_across_restarts_but_not_while_all_members_are_down)
{
    struct three_nodes *w = start(KEEP_MS, 0);

    write_for(w, 5);
    for (int restarts = 0; restarts < 4; restarts++) {
        three_nodes_pass_ms(w, KEEP_MS / 3);
        ck_assert(restarts == 3 || compacted(w, 1) == -1);
        for (raft_id id = 1; id <= THREE_NODES; id++) {
            w->members[id - 1].slept_ms += 10 * KEEP_MS;
            w->members[id - 1].state_writes = 0; /* it replays its log */
            three_nodes_restart(w, id);
        }
    }
    three_nodes_pass_ms(w, 5000);
    ck_assert_int_eq(compacted(w, 1), 6);
    three_nodes_free(w);
}

TEST(a_number_of_revisions_is_kept)
{
    struct three_nodes *w = start(0, 50);

    write_for(w, 301);
    ck_assert_int_ge(compacted(w, 1), 240);
    ck_assert_int_le(compacted(w, 1), 253);
    three_nodes_free(w);
}

TEST(revisions_beyond_the_number_go_however_young_they_are)
{
    struct three_nodes *w = start(0, 5);

    for (int i = 0; i < 10; i++) {
        ck_assert_int_eq(three_nodes_put_at(w, 1), ST_OK);
    }
    node_compaction_tick(w->members[three_nodes_leader_of(w, 1) - 1].node,
                         &(uint64_t){});
    three_nodes_settle(w);
    ck_assert_int_eq(compacted(w, 1),
                     kv_revision(applier_kv(w->members[0].applier)) - 5);
    three_nodes_free(w);
}

/* ---- the default: a time, and more while it is cheap --------------------- */

TEST(old_revisions_stay_up_to_their_number)
{
    struct three_nodes *w = start(KEEP_MS, 200);

    write_for(w, 195);
    ck_assert_int_eq(compacted(w, 1), -1);
    write_for(w, 55);
    ck_assert_int_ge(compacted(w, 1), 40);
    ck_assert_int_le(compacted(w, 1), 51);
    three_nodes_free(w);
}

TEST(young_revisions_stay_despite_their_number_and_a_lack_of_space)
{
    struct three_nodes *w = start(KEEP_MS, 10);

    for (size_t i = 0; i < THREE_NODES; i++) {
        node_set_disk_load(w->members[i].node, 1000);
    }
    write_for(w, KEEP_MS / 1000);
    ck_assert_int_eq(compacted(w, 1), -1);
    write_for(w, 50);
    ck_assert_int_ge(compacted(w, 1), 35);
    ck_assert_int_le(compacted(w, 1), 51);
    three_nodes_free(w);
}

/* Run until the next compaction, for at most one interval and a second. */
static void await_compaction(struct three_nodes *w)
{
    int64_t before = compacted(w, 1);

    for (int i = 0; i < 220 && compacted(w, 1) == before; i++) {
        three_nodes_pass_ms(w, 50);
    }
}

/* The runs make each member short of disk space, and then of memory. */
TEST(member_with_twice_the_cheap_data_halves_the_history,
     .runs = 2 * THREE_NODES)
{
    struct three_nodes *w = start(KEEP_MS, 1000);
    struct node *n = w->members[_i % THREE_NODES].node;
    uint64_t used;

    write_for(w, 100);
    used = node_memory(n).used_bytes;
    node_set_disk_load(n, 0.99);
    n->config.memory_quota_bytes = 4 * used + 100;
    three_nodes_pass_ms(w, 2 * KEEP_MS);
    ck_assert_int_eq(compacted(w, 1), -1);
    if (_i < THREE_NODES) {
        node_set_disk_load(n, 2);
    } else {
        n->config.memory_quota_bytes = 2 * used;
    }
    await_compaction(w);
    ck_assert_int_eq(compacted(w, 1), 50);
    node_set_disk_load(n, 0.99);
    n->config.memory_quota_bytes = 0;
    three_nodes_pass_ms(w, KEEP_MS);
    ck_assert_int_eq(compacted(w, 1), 50);
    three_nodes_free(w);
}

/* One run gives the time, and the other the number. Only the follower has the
 * default. */
TEST(given_retention_is_not_shortened_by_a_lack_of_space, .runs = 2)
{
    struct three_nodes *w = _i == 0 ? start(10 * KEEP_MS, 0) : start(0, 1000);
    raft_id follower = three_nodes_follower_of(three_nodes_leader_of(w, 1));

    w->members[follower - 1].node->config.compact_keep_ms = KEEP_MS;
    w->members[follower - 1].node->config.compact_keep_revisions = 1000;
    for (size_t i = 0; i < THREE_NODES; i++) {
        node_set_disk_load(w->members[i].node, 1000);
    }
    write_for(w, 310);
    ck_assert_int_eq(compacted(w, 1), -1);
    three_nodes_free(w);
}

TEST(idle_store_with_old_revisions_stops_recording_its_uptime)
{
    struct three_nodes *w = start(KEEP_MS, 1000);
    raft_index last;

    write_for(w, 5);
    three_nodes_pass_ms(w, 2 * KEEP_MS);
    last = raft_last_index(node_raft(w->members[0].node));
    three_nodes_pass_ms(w, KEEP_MS);
    ck_assert_uint_eq(raft_last_index(node_raft(w->members[0].node)), last);
    ck_assert_int_eq(compacted(w, 1), -1);
    three_nodes_free(w);
}

/* Otherwise each compaction would add an entry to the log that has no
 * effect. */
TEST(an_idle_store_is_not_compacted_again)
{
    struct three_nodes *w = start(KEEP_MS, 0);
    raft_index last;

    write_for(w, 5);
    three_nodes_pass_ms(w, 2 * KEEP_MS);
    ck_assert_int_eq(compacted(w, 1), 6);
    last = raft_last_index(node_raft(w->members[0].node));
    three_nodes_pass_ms(w, KEEP_MS);
    ck_assert_uint_eq(raft_last_index(node_raft(w->members[0].node)), last);
    three_nodes_free(w);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
