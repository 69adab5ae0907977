/*
 * test_sim.c - runs a short sample of the simulator, and checks that runs are
 * deterministic. For long runs, use make check-sim.
 */
#include "tests/sim/core/core_cluster.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/operator/scenario.h"
#include "tests/suite.h"

#define SEEDS_A_TEST 10

static struct core_cluster *run(uint64_t seed)
{
    struct run_options o;
    struct core_cluster *w;

    options_draw(&o, seed);
    o.length_us = 800 * o.time_unit_us;
    w = core_new(&o);
    ck_assert_msg(core_run(w), "seed 0x%x: %s", (unsigned)seed,
                  w->oracle.failure);
    return w;
}

TEST(invariants_hold_under_faults, .runs = 8, .tags = "search")
{
    for (uint64_t i = 0; i < SEEDS_A_TEST; i++) {
        core_free(run((uint64_t)_i * SEEDS_A_TEST + i));
    }
}

TEST(same_seed_gives_the_same_run, .runs = 3)
{
    struct core_cluster *a = run((uint64_t)_i), *b = run((uint64_t)_i);
    struct core_cluster *c = run((uint64_t)_i + 1);

    ck_assert_uint_gt(a->trace.n, 100);
    ck_assert_uint_eq(a->trace.n, b->trace.n);
    ck_assert_uint_eq(a->trace.hash, b->trace.hash);
    ck_assert_uint_ne(a->trace.hash, c->trace.hash);
    core_free(a);
    core_free(b);
    core_free(c);
}

/* What must have happened in a sample, and how often at least. */
struct wanted {
    const uint64_t *counter;
    uint64_t least;
};

static void add_stats(void *sum, const void *one, size_t size)
{
    for (size_t i = 0; i < size / sizeof(uint64_t); i++) {
        ((uint64_t *)sum)[i] += ((const uint64_t *)one)[i];
    }
}

static void check_stats(const struct wanted *wanted, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        ck_assert_msg(*wanted[i].counter >= wanted[i].least,
                      "counter %zu is %u only", i,
                      (unsigned)*wanted[i].counter);
    }
}

static bool has_stats(const struct wanted *wanted, size_t n)
{
    while (n > 0 && *wanted[n - 1].counter >= wanted[n - 1].least) {
        n--;
    }
    return n == 0;
}

/* A simulator in which nothing happens would find nothing. */
TEST(sample_has_every_kind_of_fault, .tags = "slow")
{
    struct core_stats sum = {};
    uint64_t n_lost = 0, n_duplicated = 0;
    const struct wanted wanted[] = {
        {&sum.kills, 50},          {&sum.power_failures, 50},
        {&sum.pauses, 100},        {&sum.pauses_between, 5},
        {&sum.clocks, 50},         {&sum.partitions, 100},
        {&sum.clogs, 50},          {&sum.connection_losses, 50},
        {&sum.bad_disks, 50},      {&sum.stalls, 10},
        {&sum.disk_errors, 5},     {&sum.fatal_disk_errors, 5},
        {&sum.transfers, 50},      {&sum.isolating_transfers, 5},
        {&sum.elections, 100},     {&sum.targeted_faults, 20},
        {&sum.writes, 1000},       {&sum.reads, 1000},
        {&sum.rejected, 500},      {&sum.changes, 50},
        {&sum.joint_changes, 10},  {&sum.retired, 5},
        {&sum.compactions, 50},    {&sum.snapshots, 20},
        {&sum.installs, 10},       {&sum.torn_installs, 1},
        {&sum.stale_snapshots, 1}, {&sum.quorum_only, 5},
        {&sum.some_links, 2},      {&n_lost, 1000},
        {&n_duplicated, 1000},
    };

    for (uint64_t seed = 0; seed < 200; seed++) {
        struct core_cluster *w = run(seed);

        add_stats(&sum, &w->stats, sizeof sum);
        n_lost += w->net.n_lost;
        n_duplicated += w->net.n_duplicated;
        core_free(w);
    }
    check_stats(wanted, sizeof wanted / sizeof wanted[0]);
}

/* ---- whole nodes --------------------------------------------------------- */

static struct cluster *run_cluster(uint64_t seed)
{
    struct run_options o;
    struct cluster *c;

    options_draw_cluster(&o, seed);
    /* The bound on a slow quorum's failover can exceed a shortened run. */
    if (!o.has_slow_quorum && o.length_us > o.slowdown * 20000000) {
        o.length_us = o.slowdown * 20000000;
    }
    c = cluster_new(&o);
    ck_assert_msg(cluster_run(c), "seed 0x%x: %s", (unsigned)seed,
                  c->oracle.failure);
    return c;
}

TEST(invariants_of_whole_nodes_hold_under_faults, .runs = 6, .tags = "search")
{
    for (uint64_t i = 0; i < 5; i++) {
        cluster_free(run_cluster((uint64_t)_i * 5 + i));
    }
}

/* Only runs in which data is corrupt. */
TEST(F2_F3_F4_F11_whole_nodes_survive_every_kind_of_corruption, .tags = "slow")
{
    struct cluster_stats sum = {};
    const struct wanted wanted[] = {
        {&sum.bit_flips, 50},    {&sum.misdirected, 10},
        {&sum.lost_writes, 10},  {&sum.repairs, 10},
        {&sum.lost_tails, 5},    {&sum.states_rebuilt, 5},
        {&sum.scrub_finds, 2},   {&sum.diverged, 2},
        {&sum.divergences, 1},   {&sum.disjoint, 2},
        {&sum.lost_votes, 1},    {&sum.changed_too, 2},
        {&sum.exact_repairs, 2}, {&sum.states_given, 2},
    };

    for (uint64_t seed = 1000;
         seed < 1300 && !has_stats(wanted, sizeof wanted / sizeof wanted[0]);
         seed++) {
        struct run_options o;
        struct cluster *c;

        options_draw_cluster(&o, seed);
        if (o.bit_flips + o.misdirected + o.lost_writes + o.disjoint > 0) {
            c = run_cluster(seed);
            add_stats(&sum, &c->stats, sizeof sum);
            cluster_free(c);
        }
    }
    check_stats(wanted, sizeof wanted / sizeof wanted[0]);
}

TEST(F7_puts_work_again_after_the_volumes_were_full, .tags = "slow")
{
    struct cluster_stats sum = {};
    const struct wanted wanted[] = {
        {&sum.full_volumes, 3}, {&sum.full_starts, 3}, {&sum.ballasts, 1}};

    for (uint64_t seed = 1;
         seed < 250 && !has_stats(wanted, sizeof wanted / sizeof wanted[0]);
         seed++) {
        struct run_options o;
        struct cluster *c;

        options_draw_cluster(&o, seed);
        if (o.volume_bytes > 0) {
            c = run_cluster(seed);
            add_stats(&sum, &c->stats, sizeof sum);
            cluster_free(c);
        }
    }
    check_stats(wanted, sizeof wanted / sizeof wanted[0]);
}

/* Only runs in which members have limits, until each kind has occurred. */
TEST(F7_writes_succeed_and_members_catch_up_with_different_limits,
     .tags = "slow")
{
    struct cluster_stats sum = {};
    const struct wanted wanted[] = {
        {&sum.quotas_freed, 1},
        {&sum.too_small_exits, 1},
        {&sum.dead_replicas, 1},
        {&sum.delegated_snapshots, 1},
    };

    for (uint64_t seed = 2000;
         seed < 6000 &&
         (sum.quotas_freed == 0 || sum.too_small_exits == 0 ||
          sum.dead_replicas == 0 || sum.delegated_snapshots == 0);
         seed++) {
        struct run_options o;
        struct cluster *c;

        options_draw_cluster(&o, seed);
        if (o.has_limits) {
            c = run_cluster(seed);
            add_stats(&sum, &c->stats, sizeof sum);
            cluster_free(c);
        }
    }
    check_stats(wanted, sizeof wanted / sizeof wanted[0]);
}

TEST(E6_old_reads_match_the_model_while_retained_prefixes_change,
     .tags = "slow")
{
    struct cluster_stats sum = {};
    const struct wanted wanted[] = {
        {&sum.prefixes_added, 20},      {&sum.prefixes_compacted, 10},
        {&sum.prefixes_removed, 10},    {&sum.prefixes_limited, 1},
        {&sum.prefixes_freed, 3},       {&sum.first_prefixes_in_copy, 1},
        {&sum.retained_reads, 100},     {&sum.retained_deleted_keys, 10},
        {&sum.retained_changes, 20},    {&sum.retained_events, 20},
        {&sum.reads_across_prefix, 10}, {&sum.reads_before_prefix, 10},
        {&sum.compared_rows, 100},
    };

    for (uint64_t seed = 1;
         seed < 3000 && !has_stats(wanted, ARRAY_LENGTH(wanted)); seed++) {
        struct run_options o;
        struct cluster *c;

        options_draw_cluster(&o, seed);
        if (o.retention_percent > 0) {
            c = run_cluster(seed);
            add_stats(&sum, &c->stats, sizeof sum);
            cluster_free(c);
        }
    }
    check_stats(wanted, ARRAY_LENGTH(wanted));
}

TEST(J9_old_learner_prevents_the_first_use_of_a_level, .tags = "slow")
{
    uint64_t n_rejections = 0;

    for (uint64_t seed = 1; seed < 3000 && n_rejections == 0; seed++) {
        struct run_options o;
        struct cluster *c;

        options_draw_cluster(&o, seed);
        if (o.upgrade_percent > 0 && o.change_every_us > 0) {
            c = run_cluster(seed);
            n_rejections += c->stats.old_learner_rejections;
            cluster_free(c);
        }
    }
    ck_assert_uint_gt(n_rejections, 0);
}

TEST(O12_slow_minority_does_not_delay_the_other_members, .tags = "slow")
{
    struct cluster_stats sum = {};
    const struct wanted wanted[] = {{&sum.minority_faults, 50},
                                    {&sum.timed_requests, 5000},
                                    {&sum.timed_grants, 20}};

    for (uint64_t seed = 1;
         seed < 1000 && !has_stats(wanted, ARRAY_LENGTH(wanted)); seed++) {
        struct run_options o;
        struct cluster *c;

        options_draw_cluster(&o, seed);
        if (o.has_slow_minority) {
            c = run_cluster(seed);
            add_stats(&sum, &c->stats, sizeof sum);
            cluster_free(c);
        }
    }
    check_stats(wanted, ARRAY_LENGTH(wanted));
}

TEST(A24_slow_quorum_replaces_its_leader_in_time, .tags = "slow")
{
    struct cluster_stats sum = {};
    const struct wanted wanted[] = {{&sum.slow_failovers, 200}};

    for (uint64_t seed = 1;
         seed < 1000 && !has_stats(wanted, ARRAY_LENGTH(wanted)); seed++) {
        struct run_options o;
        struct cluster *c;

        options_draw_cluster(&o, seed);
        if (o.has_slow_quorum) {
            c = run_cluster(seed);
            add_stats(&sum, &c->stats, sizeof sum);
            cluster_free(c);
        }
    }
    check_stats(wanted, ARRAY_LENGTH(wanted));
}

TEST(same_seed_gives_the_same_run_of_whole_nodes, .runs = 2)
{
    struct cluster *a = run_cluster((uint64_t)_i);
    struct cluster *b = run_cluster((uint64_t)_i);
    struct cluster *c = run_cluster((uint64_t)_i + 1);

    ck_assert_uint_gt(a->trace.n, 100);
    ck_assert_uint_eq(a->trace.n, b->trace.n);
    ck_assert_uint_eq(a->trace.hash, b->trace.hash);
    ck_assert_uint_ne(a->trace.hash, c->trace.hash);
    cluster_free(a);
    cluster_free(b);
    cluster_free(c);
}

TEST(sample_of_whole_nodes_has_every_kind_of_fault, .tags = "slow")
{
    struct cluster_stats sum = {};
    const struct wanted wanted[] = {
        {&sum.kills, 3},
        {&sum.power_failures, 3},
        {&sum.stops, 3},
        {&sum.pauses, 3},
        {&sum.suspends, 3},
        {&sum.clocks, 3},
        {&sum.partitions, 3},
        {&sum.breaks, 3},
        {&sum.hangs[WORK_LOG_WRITE], 1},
        {&sum.hangs[WORK_LOG_READ], 1},
        {&sum.hangs[WORK_METADATA], 1},
        {&sum.hangs[WORK_STATE_WRITE], 1},
        {&sum.hangs[WORK_STATE_READ], 1},
        {&sum.hangs[WORK_SNAPSHOT], 1},
        {&sum.thin_links, 3},
        {&sum.overtakes, 50},
        {&sum.freezes, 3},
        {&sum.dead_machines, 1},
        {&sum.disk_errors, 3},
        {&sum.fatal_disk_errors, 1},
        {&sum.transfers, 3},
        {&sum.settled_by_priority, 2},
        {&sum.failed_starts, 1},
        {&sum.writes, 50},
        {&sum.reads, 50},
        {&sum.lease_ops, 50},
        {&sum.expiries, 10},
        {&sum.lock_ops, 10},
        {&sum.grants_of_locks, 5},
        {&sum.fenced, 3},
        {&sum.reported_grants, 10},
        {&sum.reported_losses, 3},
        {&sum.reported_breaks, 1},
        {&sum.listed_keys, 5},
        {&sum.idle_subscriptions, 3},
        {&sum.renewals, 50},
        {&sum.liveness_signals, 500},
        {&sum.streams_behind, 10},
        {&sum.locks_spec.grants, 5},
        {&sum.locks_spec.tokens_accepted, 3},
        {&sum.locks_spec.expiries, 1},
        {&sum.locks_spec.replays, 1},
        {&sum.attacks, 50},
        {&sum.attacks_rejected, 3},
        {&sum.locks_broken, 3},
        {&sum.joint_grants, 5},
        {&sum.modes_rejected, 3},
        {&sum.guarded, 3},
        {&sum.proclaims, 20},
        {&sum.late_proclaims, 3},
        {&sum.observed, 20},
        {&sum.rejected, 16},
        {&sum.unknown, 16},
        {&sum.txns, 50},
        {&sum.txns_else, 10},
        {&sum.increments, 50},
        {&sum.replays, 10},
        {&sum.monotonic_reads, 30},
        {&sum.lock_replays, 10},
        {&sum.hijack_attempts, 5},
        {&sum.outcomes, 16},
        {&sum.watch_streams, 20},
        {&sum.events, 100},
        {&sum.fragments, 20},
        {&sum.progress, 5},
        {&sum.watches_compacted, 3},
        {&sum.compactions, 3},
        {&sum.saves, 33},
        {&sum.forwards, 66},
        {&sum.checked_ops, 50},
        {&sum.snapshots_asked, 6},
        {&sum.snapshots_sent, 3},
        {&sum.snapshots_rejected, 1},
        {&sum.installed, 3},
        {&sum.restores, 3},
        {&sum.adds, 1},
        {&sum.removals, 1},
        {&sum.updates, 1},
        {&sum.swaps, 1},
        {&sum.changed, 10},
        {&sum.joint, 1},
        {&sum.entered, 6},
        {&sum.retired, 3},
        {&sum.wipes, 1},
        {&sum.rejoined, 1},
        {&sum.rollbacks, 3},
        {&sum.levels_used, 1},
        {&sum.too_old_starts, 1},
        {&sum.isolating_transfers, 3},
        {&sum.lookups, 20},
        {&sum.failed_lookups, 3},
        {&sum.distant_connections, 20},
    };

    /*
     * Each change of the code produces different runs, so the sample has no
     * fixed size.
     */
    for (uint64_t seed = 100;
         seed < 400 && !has_stats(wanted, sizeof wanted / sizeof wanted[0]);
         seed++) {
        struct cluster *c = run_cluster(seed);

        add_stats(&sum, &c->stats, sizeof sum);
        cluster_free(c);
    }
    check_stats(wanted, sizeof wanted / sizeof wanted[0]);
}

/* ---- an operator --------------------------------------------------------- */

static struct scenario *run_scenario(uint64_t seed)
{
    struct scenario *s = scenario_new(seed);

    ck_assert_msg(scenario_run(s), "seed 0x%x: %s", (unsigned)seed,
                  s->cluster->oracle.failure);
    return s;
}

TEST(same_seed_gives_the_same_run_with_an_operator)
{
    struct scenario *a = run_scenario(0), *b = run_scenario(0),
                    *c = run_scenario(1);

    ck_assert_uint_gt(a->cluster->trace.n, 100);
    ck_assert_uint_eq(a->cluster->trace.hash, b->cluster->trace.hash);
    ck_assert_uint_ne(a->cluster->trace.hash, c->cluster->trace.hash);
    scenario_free(a);
    scenario_free(b);
    scenario_free(c);
}

/* The sample ends as soon as everything has happened. */
TEST(sample_with_an_operator_has_every_kind_of_incident, .tags = "slow")
{
    struct scenario_stats sum = {};
    const struct wanted wanted[] = {
        {&sum.forces, 2},
        {&sum.restored_backups, 2},
        {&sum.restored_states, 1},
        {&sum.freezes, 1},
        {&sum.migrations, 1},
        {&sum.old_members, 1},
        {&sum.wipes, 3},
        {&sum.total_losses, 1},
        {&sum.split_brains, 1},
        {&sum.rejections, 1},
        {&sum.returns, 3},
        {&sum.calls_to_empty, 1},
        {&sum.rollbacks, 1},
        {&sum.initial_member_rollbacks, 1},
        {&sum.sole_voter_rollbacks, 1},
        {&sum.forks, 1},
        {&sum.history_conflicts, 1},
        {&sum.inits, 1},
        {&sum.fresh_starts, 1},
        {&sum.single_restores, 1},
        {&sum.wrong_restores, 1},
        {&sum.lost_logs, 1},
        {&sum.crashes, 10},
        {&sum.partitions, 10},
        {&sum.interrupted_starts, 1},
        {&sum.lost_writes, 10},
        {&sum.checked_writes, 1000},
        {&sum.kept_grants, 3},
        {&sum.lost_grants, 1},
        {&sum.migrated_grants, 1},
        {&sum.old_tokens_rejected, 3},
        {&sum.locks_spec.recoveries, 5},
        {&sum.unfinished_changes, 1},
        {&sum.added_with_old_flags, 1},
        {&sum.joins_with_shared_flags, 1},
        {&sum.wrong_forces, 1},
        {&sum.retained_reads, 20},
        {&sum.lost_reads, 5},
    };
    const size_t n = sizeof wanted / sizeof wanted[0];

    for (uint64_t seed = 100; seed < 400 && !has_stats(wanted, n); seed++) {
        struct scenario *s = run_scenario(seed);

        add_stats(&sum, &s->stats, sizeof sum);
        scenario_free(s);
    }
    check_stats(wanted, n);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
