/*
 * test_retention.c - the leader keeps the retained history within its limit.
 */
#include "server/node/retention.h"

#include "proto/base/bytes.h"
#include "server/node/internal.h"
#include "server/node/level.h"
#include "server/node/transfer.h"
#include "tests/server/fixture/three_nodes.h"

#define LIMIT 100000
#define HOUR_MS (INT64_C(3600) * 1000)

static struct three_nodes *w;

static struct kv *kv_of(raft_id id)
{
    return applier_kv(w->members[id - 1].applier);
}

static void apply(Pawl__Command__V1__Command *c)
{
    ck_assert_int_eq(three_nodes_apply(w, 1, c), ST_OK);
}

static void set_quota(uint64_t limit)
{
    w->members[2].node->config.memory_quota_bytes = 4 * limit - 4;
}

static void set_up(void)
{
    w = three_nodes_new();
    three_nodes_elect(w);
    set_quota(LIMIT);
    three_nodes_pass_ms(w, 2000);
    apply(RETENTION_COMMAND(ADD, .prefix = text_bytes("hot/")));
    apply(RETENTION_COMMAND(ADD, .prefix = text_bytes("quiet/")));
    three_nodes_pass_ms(w, 2000);
}

static void tear_down(void)
{
    three_nodes_free(w);
}

/* Each put leaves about 1,000 bytes of history. */
static void write_key(const char *key, int n, unsigned pause_ms)
{
    const char *value = arena_printf(&w->members[0].arena, "%900s", "");

    for (int i = 0; i < n; i++) {
        apply(PUT_COMMAND(.key = text_bytes(key), .value = text_bytes(value)));
        three_nodes_pass_ms(w, pause_ms);
    }
}

static void compact_cluster(void)
{
    apply(COMPACT_COMMAND(.revision = kv_revision(kv_of(1))));
    three_nodes_pass_ms(w, 5000);
}

static int64_t retained_from(const char *prefix)
{
    return retention_find(kv_retention(kv_of(1)), slice_of_text(prefix))
        ->compacted;
}

static uint64_t size(void)
{
    return node_retention(w->members[0].node).bytes;
}

static int64_t enforced_limit(void)
{
    return kv_retention(kv_of(1))->limit_bytes;
}

static void sleep_hours(int64_t n)
{
    for (size_t i = 0; i < THREE_NODES; i++) {
        w->members[i].slept_ms += n * HOUR_MS;
    }
    three_nodes_pass_ms(w, 5000);
}

TEST(history_within_the_limit_stays_and_the_log_is_idle)
{
    raft_index last;

    write_key("hot/k", 95, 0);
    compact_cluster();
    last = applier_index(w->members[0].applier);
    sleep_hours(48);
    ck_assert_int_eq(retained_from("hot/"), -1);
    ck_assert_int_eq(enforced_limit(), LIMIT);
    ck_assert_uint_eq(applier_index(w->members[0].applier), last);
}

TEST(largest_prefix_loses_its_older_half)
{
    write_key("quiet/k", 20, 0);
    write_key("hot/k", 100, 1000);
    three_nodes_pass_ms(w, 2000);
    ck_assert_int_eq(retained_from("hot/"), -1); /* it would free nothing */
    compact_cluster();
    ck_assert_int_eq(retained_from("quiet/"), -1);
    ck_assert(retained_from("hot/") > 65 && retained_from("hot/") < 80);
    ck_assert_uint_lt(size(), LIMIT);
}

/* A long read delays the removal, so the size does not fall at first. */
TEST(prefix_is_not_halved_again_before_the_first_half_is_removed)
{
    struct kv *kv = kv_of(three_nodes_leader_of(w, 1));
    struct kv_pin pin = {};

    kv_pin(kv, &pin);
    write_key("hot/k", 120, 1000);
    compact_cluster();
    three_nodes_pass_ms(w, 10000);
    kv_unpin(&pin);
    three_nodes_pass_ms(w, 5000);
    ck_assert(retained_from("hot/") > 50 && retained_from("hot/") < 80);
}

TEST(burst_within_one_second_is_dropped_too)
{
    write_key("hot/k", 150, 0);
    compact_cluster();
    three_nodes_pass_ms(w, 10000);
    ck_assert_uint_lt(size(), LIMIT);
}

TEST(history_that_the_cluster_keeps_costs_another_prefix_nothing)
{
    raft_index last;

    write_key("quiet/k", 20, 0);
    write_key("hot/k", 1, 2000);
    compact_cluster();
    write_key("hot/k", 150, 0);
    three_nodes_pass_ms(w, 20000);
    ck_assert_uint_gt(size(), LIMIT);
    ck_assert_int_eq(retained_from("hot/"), kv_compacted(kv_of(1)));
    ck_assert_int_eq(retained_from("quiet/"), -1);
    last = applier_index(w->members[0].applier);
    three_nodes_pass_ms(w, 5000);
    ck_assert_uint_eq(applier_index(w->members[0].applier), last);
}

/* An election does not begin the day again. */
TEST(lower_limit_erases_nothing_for_a_day)
{
    write_key("hot/k", 80, 100);
    compact_cluster();
    sleep_hours(48);
    set_quota(LIMIT / 2);
    three_nodes_pass_ms(w, 3000);
    ck_assert_uint_eq(node_retention(w->members[0].node).limit_bytes,
                      LIMIT / 2);
    sleep_hours(23);
    ck_assert_uint_ne(node_transfer_leadership(
                          w->members[three_nodes_leader_of(w, 1) - 1].node),
                      0);
    three_nodes_pass_ms(w, 3000);
    ck_assert_int_eq(retained_from("hot/"), -1);
    sleep_hours(1);
    three_nodes_pass_ms(w, 10000);
    ck_assert_int_eq(enforced_limit(), LIMIT / 2);
    ck_assert_uint_lt(size(), LIMIT / 2);
}

TEST(corrected_quota_cancels_the_day_and_a_higher_one_applies_at_once)
{
    set_quota(LIMIT / 2);
    three_nodes_pass_ms(w, 3000);
    sleep_hours(23);
    set_quota(2 * LIMIT);
    three_nodes_pass_ms(w, 4000);
    ck_assert_int_eq(enforced_limit(), 2 * LIMIT);
    set_quota(LIMIT);
    three_nodes_pass_ms(w, 3000);
    sleep_hours(23);
    ck_assert_int_eq(enforced_limit(), 2 * LIMIT);
}

TEST(voter_that_has_not_reported_keeps_the_limit_from_rising)
{
    three_nodes_isolate(w, 3, true);
    three_nodes_restart(w, 1);
    three_nodes_restart(w, 2);
    three_nodes_pass_ms(w, 10000);
    ck_assert_uint_ne(three_nodes_leader_of(w, 1), 0);
    ck_assert_int_eq(enforced_limit(), LIMIT);
    ck_assert_uint_eq(node_retention(w->members[0].node).limit_bytes, LIMIT);
}

TEST(limit_follows_the_quotas_and_disks_of_voters_only)
{
    raft_id id = three_nodes_follower_of(three_nodes_leader_of(w, 1));
    struct node *n = w->members[id - 1].node;

    w->members[2].node->config.memory_quota_bytes = 0;
    three_nodes_pass_ms(w, 2000);
    ck_assert_uint_eq(node_retention(n).limit_bytes, 256 << 20);
    n->config.storage_bytes = 4 * LIMIT - 4;
    ck_assert_uint_eq(node_retention(n).limit_bytes, LIMIT);
    three_nodes_pass_ms(w, 4000);
    ck_assert_uint_eq(node_retention(w->members[id % 3].node).limit_bytes,
                      LIMIT);
    three_nodes_make_learner(w, id);
    ck_assert_uint_eq(node_retention(n).limit_bytes, 256 << 20);
}

TEST(frozen_cluster_keeps_its_history_and_proposes_nothing)
{
    raft_index last;

    write_key("hot/k", 150, 0);
    apply(COMPACT_COMMAND(.revision = kv_revision(kv_of(1))));
    apply(FREEZE_COMMAND(true));
    last = applier_index(w->members[0].applier);
    three_nodes_pass_ms(w, 5000);
    ck_assert_uint_eq(applier_index(w->members[0].applier), last);
    ck_assert_int_eq(retained_from("hot/"), -1);
}

TEST(later_commands_need_only_a_quorum)
{
    raft_id leader = three_nodes_leader_of(w, 1);

    three_nodes_isolate(w, three_nodes_follower_of(leader), true);
    ck_assert_int_eq(
        three_nodes_apply(w, leader,
                          RETENTION_COMMAND(ADD, .prefix = text_bytes("new/"))),
        ST_OK);
}

int main(void)
{
    return suite_run(set_up, tear_down);
}
