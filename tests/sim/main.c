/*
 * main.c - sim: many runs of the simulator, each from its own seed.
 *
 *     sim [--target core|node|operator|all] [--seed SEED] [--runs RUNS]
 *         [--time 8h] [--jobs N] [--trace]
 *
 * Targets: the Raft core with its log store (core_cluster.h), whole nodes with
 * clients that use leases and locks (cluster.h), or machines with an operator
 * who recovers clusters (scenario.h); "all" runs them round-robin. It stops at
 * the first run that violates an invariant, prints the command that repeats it,
 * and otherwise ends when the time is over. With N jobs, N processes share the
 * seeds. --trace shows every step of a run.
 *
 * A run keeps no trace. If it fails it is repeated with one, and must fail
 * again.
 */
#include <getopt.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <sys/mman.h>
#include <sys/wait.h>

#include "tests/sim/core/core_cluster.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/operator/scenario.h"

#ifndef PAWL_COMMIT
#define PAWL_COMMIT "unknown"
#endif

enum target { CORE, NODE, OPERATOR, ALL };

static const char *const target_names[] = {"core", "node", "operator", "all"};

static const char *program;

struct sums {
    uint64_t runs;
    uint64_t simulated_us[ALL], election_timeouts[ALL]; /* of each target */
    struct raft_actions raft_actions[ALL];
    struct core_stats core;
    struct cluster_stats node;
    struct scenario_stats scenario;
};

/* The series of runs that the command line asks for. */
struct series {
    enum target target;
    uint64_t seed, runs; /* 0 runs: no end */
    double time_s;       /* 0: no end */
    unsigned jobs;
    bool show, keep;  /* print every step; keep the last steps */
    const char *only; /* see is_wanted(); NULL: all runs */
};

/* What the processes share. */
struct shared {
    bool has_failed; /* the first process to fail prints the failure */
    struct sums sums[];
};

static struct shared *shared;

/* The run in progress, for the handler of fatal signals. */
static struct {
    enum target target;
    const struct run_options *options;
    const struct trace *trace; /* NULL: none */
    const struct oracle *oracle;
    const struct scenario *scenario; /* of the target OPERATOR */
} current;

static void show_failure(void)
{
    char text[900];

    if (!current.trace->live) {
        trace_show(current.trace, 60, stdout);
    }
    if (current.target == OPERATOR) {
        scenario_show(current.scenario, text, sizeof text);
    } else {
        options_show(current.options, text, sizeof text);
    }
    (void)printf(
        "%s\n\nFAILED target=%s seed=0x%" PRIx64 " commit=%s: %s\n", text,
        target_names[current.target], current.options->seed, PAWL_COMMIT,
        current.oracle->failed ? current.oracle->failure : "it crashed");
    (void)printf("repeat: %s --target %s --seed 0x%" PRIx64
                 " --runs 1 --trace\n",
                 program, target_names[current.target], current.options->seed);
    (void)fflush(stdout);
}

/* Repeat the current run with a trace. Does not return. */
static void run_again(void)
{
    char seed[32];
    sigset_t none;

    (void)snprintf(seed, sizeof seed, "0x%" PRIx64, current.options->seed);
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, nullptr);
    (void)fflush(stdout);
    (void)execl("/proc/self/exe", program, "--target",
                target_names[current.target], "--seed", seed, "--runs", "1",
                "--keep", (char *)nullptr);
    _exit(1);
}

/* Only the first process that fails reports its failure; the others exit. */
static void fail_first(void)
{
    if (__atomic_exchange_n(&shared->has_failed, true, __ATOMIC_SEQ_CST)) {
        _exit(1);
    }
}

/* An assertion of the core is a failure like any other: say how to repeat. */
static void on_crash(int signal_number)
{
    (void)signal_number;
    if (current.trace != nullptr) {
        fail_first();
        if (current.trace->off) {
            run_again();
        }
        show_failure();
    }
    _exit(1);
}

/* A struct of stats consists of uint64_t only, so it is added as an array. */
static void add_stats(void *sum, const void *one, size_t size)
{
    for (size_t i = 0; i < size; i += sizeof(uint64_t)) {
        uint64_t a, b;

        memcpy(&a, (char *)sum + i, sizeof a);
        memcpy(&b, (const char *)one + i, sizeof b);
        a += b;
        memcpy((char *)sum + i, &a, sizeof a);
    }
}

static void show_core(const struct core_stats *stats)
{
    (void)printf("core: %" PRIu64 " kills, %" PRIu64 " power failures, %" PRIu64
                 " pauses (%" PRIu64 " after the clock was read), %" PRIu64
                 " clock changes, %" PRIu64 " partitions, %" PRIu64
                 " clogged links, %" PRIu64 " broken connections, %" PRIu64
                 " bad disks (%" PRIu64 " errors, %" PRIu64 " deaths, %" PRIu64
                 " failed starts), %" PRIu64 " stalls\n",
                 stats->kills, stats->power_failures,
                 stats->pauses + stats->pauses_between, stats->pauses_between,
                 stats->clocks, stats->partitions, stats->clogs,
                 stats->connection_losses, stats->bad_disks, stats->disk_errors,
                 stats->fatal_disk_errors, stats->failed_starts, stats->stalls);
    (void)printf(
        "core: %" PRIu64 " elections, %" PRIu64
        " faults at new leaders, %" PRIu64 " transfers (%" PRIu64
        " isolated during it), %" PRIu64 " membership changes (%" PRIu64
        " joint, %" PRIu64 " members removed), %" PRIu64 " snapshots (%" PRIu64
        " installed, %" PRIu64 " crashes during installation, %" PRIu64
        " stale, %" PRIu64 " broken), %" PRIu64 " compactions\n",
        stats->elections, stats->targeted_faults, stats->transfers,
        stats->isolating_transfers, stats->changes, stats->joint_changes,
        stats->retired, stats->snapshots, stats->installs, stats->torn_installs,
        stats->stale_snapshots, stats->broken_snapshots, stats->compactions);
    (void)printf("core: %" PRIu64 " writes, %" PRIu64 " reads, %" PRIu64
                 " refused, %" PRIu64 " timed out; %" PRIu64
                 " entries applied, %" PRIu64 " messages, %" PRIu64
                 " events; %" PRIu64 " recovered with a quorum only, %" PRIu64
                 " with some links only\n",
                 stats->writes, stats->reads, stats->rejected, stats->given_up,
                 stats->applied, stats->messages, stats->events,
                 stats->quorum_only, stats->some_links);
}

static void show_node_faults(const struct cluster_stats *stats)
{
    (void)printf(
        "node: %" PRIu64 " kills, %" PRIu64 " power failures, %" PRIu64
        " stops, %" PRIu64 " pauses, %" PRIu64 " suspends, %" PRIu64
        " clock changes, %" PRIu64 " partitions, %" PRIu64
        " broken connections, %" PRIu64 " bad disks (%" PRIu64
        " errors, %" PRIu64 " deaths, %" PRIu64 " failed starts), %" PRIu64
        " transfers (%" PRIu64 " isolated during it), %" PRIu64
        " elections, %" PRIu64 " faults at new leaders\n",
        stats->kills, stats->power_failures, stats->stops, stats->pauses,
        stats->suspends, stats->clocks, stats->partitions, stats->breaks,
        stats->bad_disks, stats->disk_errors, stats->fatal_disk_errors,
        stats->failed_starts, stats->transfers, stats->isolating_transfers,
        stats->elections, stats->targeted_faults);
}

static void show_node_requests(const struct cluster_stats *stats)
{
    (void)printf(
        "node: %" PRIu64 " writes, %" PRIu64 " reads, %" PRIu64
        " lease calls, %" PRIu64 " expiries, %" PRIu64 " lock calls, %" PRIu64
        " locks granted, %" PRIu64 " writes fenced off, %" PRIu64
        " refused, %" PRIu64 " unknown; %" PRIu64 " entries applied, %" PRIu64
        " saves, %" PRIu64 " compactions, %" PRIu64 " messages, %" PRIu64
        " forwards; %" PRIu64 " keys with %" PRIu64
        " operations checked, %" PRIu64 " undecided\n",
        stats->writes, stats->reads, stats->lease_ops, stats->expiries,
        stats->lock_ops, stats->grants_of_locks, stats->fenced, stats->rejected,
        stats->unknown, stats->applied, stats->saves, stats->compactions,
        stats->messages, stats->forwards, stats->checked_keys,
        stats->checked_ops, stats->undecided);
    (void)printf("node: %" PRIu64 " transactions, %" PRIu64
                 " with the else branch; %" PRIu64 " watch streams, %" PRIu64
                 " events, %" PRIu64 " fragments, %" PRIu64
                 " progress responses, %" PRIu64
                 " watches ended by a compaction; %" PRIu64
                 " values proclaimed, %" PRIu64 " by former leaders, %" PRIu64
                 " observed\n",
                 stats->txns, stats->txns_else, stats->watch_streams,
                 stats->events, stats->fragments, stats->progress,
                 stats->watches_compacted, stats->proclaims,
                 stats->late_proclaims, stats->observed);
    (void)printf("node: %" PRIu64 " exactly-once increments, %" PRIu64
                 " responses replayed, %" PRIu64
                 " reads with a minimum revision\n",
                 stats->increments, stats->replays, stats->monotonic_reads);
}

static void show_node_locks(const struct cluster_stats *stats)
{
    (void)printf("node: %" PRIu64 " writes of locks replayed, %" PRIu64
                 " writes in the session of another user, %" PRIu64
                 " outcomes of failed writes (%" PRIu64 " comparison-failed)\n",
                 stats->lock_replays, stats->hijack_attempts, stats->outcomes,
                 stats->lost_comparisons);
    (void)printf("node: %" PRIu64 " plain writes to lock queues, %" PRIu64
                 " refused by their rules, %" PRIu64
                 " deleted a holder; %" PRIu64
                 " grants beside another holder, %" PRIu64
                 " commands refused for their mode, %" PRIu64 " by a guard\n",
                 stats->attacks, stats->attacks_rejected, stats->locks_broken,
                 stats->joint_grants, stats->modes_rejected, stats->guarded);
    (void)printf("libraries: %" PRIu64 " reports (%" PRIu64
                 " of breaks), %" PRIu64 " keys listed, %" PRIu64
                 " grants and %" PRIu64 " losses by a report, %" PRIu64
                 " idle streams, %" PRIu64 " renewals\n",
                 stats->reports, stats->reported_breaks, stats->listed_keys,
                 stats->reported_grants, stats->reported_losses,
                 stats->idle_subscriptions, stats->renewals);
    (void)printf("node: %" PRIu64 " liveness signals, %" PRIu64
                 " streams at a member that fell behind\n",
                 stats->liveness_signals, stats->streams_behind);
    validate_locks_show_stats("node", &stats->locks_spec);
}

static void show_node_members(const struct cluster_stats *stats)
{
    (void)printf(
        "node: %" PRIu64 " membership changes requested: %" PRIu64
        " added, %" PRIu64 " removed, %" PRIu64 " promoted, %" PRIu64
        " moved, %" PRIu64 " replaced; %" PRIu64 " configurations, %" PRIu64
        " joint; %" PRIu64 " machines that were to join, %" PRIu64
        " removed members that stopped; %" PRIu64 " disks lost, %" PRIu64
        " rejoined, %" PRIu64 " bootstrapped again, %" PRIu64
        " of these detected\n",
        stats->changes, stats->adds, stats->removals, stats->promotions,
        stats->updates, stats->swaps, stats->changed, stats->joint,
        stats->entered, stats->retired, stats->wipes, stats->rejoined,
        stats->bootstrapped_again, stats->lost_data_detected);
}

static void show_node_storage(const struct cluster_stats *stats)
{
    (void)printf("node: %" PRIu64 " bits flipped, %" PRIu64
                 " sectors misdirected, %" PRIu64 " writes lost, %" PRIu64
                 " times entries corrupted on several members, %" PRIu64
                 " states changed in memory; %" PRIu64 " repairs, %" PRIu64
                 " exact, %" PRIu64 " snapshots for a lost state, %" PRIu64
                 " logs without their end, %" PRIu64 " states rebuilt, %" PRIu64
                 " found by scrubbing, %" PRIu64 " by digests\n",
                 stats->bit_flips, stats->misdirected, stats->lost_writes,
                 stats->disjoint, stats->diverged, stats->repairs,
                 stats->exact_repairs, stats->states_given, stats->lost_tails,
                 stats->states_rebuilt, stats->scrub_finds, stats->divergences);
    (void)printf("cache: %" PRIu64 " cold values fetched, %" PRIu64
                 " iterations in which an entry waited for one\n",
                 stats->cache_misses, stats->cold_iterations);
    (void)printf(
        "damage: %" PRIu64 " votes lost, %" PRIu64 " runs with damage, %" PRIu64
        " with different entries corrupted on several members, %" PRIu64
        " with membership changes too, %" PRIu64
        " with snapshots and a diverged state\n",
        stats->lost_votes, stats->runs_with_corruption, stats->disjoint_runs,
        stats->changed_too, stats->snapshots_too);
    (void)printf("volumes: %" PRIu64 " runs filled them, %" PRIu64
                 " restarts on a full one, %" PRIu64
                 " filled by another program\n",
                 stats->full_volumes, stats->full_starts, stats->ballasts);
}

static void show_node_outages(const struct cluster_stats *stats)
{
    (void)printf(
        "outages: %" PRIu64 " thin links, %" PRIu64
        " messages that overtook others there, %" PRIu64
        " frozen machines (%" PRIu64 " dead); hanging batches: raft.db %" PRIu64
        " writes and %" PRIu64 " reads, metadata %" PRIu64 ", state.db %" PRIu64
        " writes and %" PRIu64 " reads, snapshots %" PRIu64 "\n",
        stats->thin_links, stats->overtakes, stats->freezes,
        stats->dead_machines, stats->hangs[WORK_LOG_WRITE],
        stats->hangs[WORK_LOG_READ], stats->hangs[WORK_METADATA],
        stats->hangs[WORK_STATE_WRITE], stats->hangs[WORK_STATE_READ],
        stats->hangs[WORK_SNAPSHOT]);
    (void)printf("minority: %" PRIu64 " faults; %" PRIu64
                 " requests and %" PRIu64 " lock grants were timed\n",
                 stats->minority_faults, stats->timed_requests,
                 stats->timed_grants);
    (void)printf("slow quorum: %" PRIu64 " failovers within their bound\n",
                 stats->slow_failovers);
    (void)printf("network: %" PRIu64 " connections over a distance, %" PRIu64
                 " name lookups, %" PRIu64 " failed\n",
                 stats->distant_connections, stats->lookups,
                 stats->failed_lookups);
}

static void show_node_upgrades_and_limits(const struct cluster_stats *stats)
{
    (void)printf("upgrades: %" PRIu64 " rollbacks, %" PRIu64
                 " runs that used the next level, %" PRIu64
                 " old members that stopped, %" PRIu64
                 " that did not start, %" PRIu64
                 " rejections for an old learner\n",
                 stats->rollbacks, stats->levels_used, stats->too_old_exits,
                 stats->too_old_starts, stats->old_learner_rejections);
    (void)printf("limits: %" PRIu64 " runs that ended at a quota, %" PRIu64
                 " learners that were too small, %" PRIu64
                 " dead read replicas, %" PRIu64
                 " snapshots sent in place of the leader\n",
                 stats->quotas_freed, stats->too_small_exits,
                 stats->dead_replicas, stats->delegated_snapshots);
}

static void show_node_retention(const struct cluster_stats *stats)
{
    (void)printf(
        "retention: %" PRIu64 " prefixes added (%" PRIu64
        " first ones during a snapshot copy), %" PRIu64 " compacted, %" PRIu64
        " removed, %" PRIu64 " compacted by the leader, %" PRIu64
        " freed after the faults; %" PRIu64 " stored rows compared\n",
        stats->prefixes_added, stats->first_prefixes_in_copy,
        stats->prefixes_compacted, stats->prefixes_removed,
        stats->prefixes_limited, stats->prefixes_freed, stats->compared_rows);
    (void)printf("retention: %" PRIu64 " ranges (%" PRIu64
                 " deleted keys), %" PRIu64 " changes and %" PRIu64
                 " events from retained history; %" PRIu64
                 " ranges refused across a prefix, %" PRIu64 " before one\n",
                 stats->retained_reads, stats->retained_deleted_keys,
                 stats->retained_changes, stats->retained_events,
                 stats->reads_across_prefix, stats->reads_before_prefix);
}

static void show_node_snapshots(const struct cluster_stats *stats)
{
    (void)printf("node: %" PRIu64 " snapshots needed, %" PRIu64
                 " copies, %" PRIu64 " sent, %" PRIu64 " refused, %" PRIu64
                 " resumed, %" PRIu64 " chunks corrupted, %" PRIu64
                 " installed, %" PRIu64 " found installed after a crash, "
                 "%" PRIu64 " logs replaced by a snapshot\n",
                 stats->snapshots_asked, stats->snapshot_copies,
                 stats->snapshots_sent, stats->snapshots_rejected,
                 stats->snapshots_resumed, stats->corrupted_chunks,
                 stats->installed, stats->torn_installs, stats->restores);
}

static void show_node(const struct cluster_stats *stats)
{
    show_node_faults(stats);
    show_node_requests(stats);
    show_node_locks(stats);
    show_node_members(stats);
    show_node_storage(stats);
    show_node_outages(stats);
    show_node_upgrades_and_limits(stats);
    show_node_retention(stats);
    show_node_snapshots(stats);
}

static double now_s(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static bool end_run(bool ok, bool show)
{
    if (!ok) {
        fail_first();
        if (current.trace->off) {
            run_again();
        }
        show_failure();
    } else if (show) {
        (void)printf("trace=0x%016" PRIx64 "\n", current.trace->hash);
    }
    current.trace = nullptr;
    return ok;
}

static void add_time(struct sums *sums, enum target target, uint64_t us,
                     const struct run_options *o)
{
    sums->simulated_us[target] += us;
    sums->election_timeouts[target] +=
        us / (o->raft.election_ticks * o->tick_us);
}

static void add_actions(struct sums *sums, enum target target)
{
    add_stats(&sums->raft_actions[target], &current.oracle->raft_actions,
              sizeof(struct raft_actions));
}

static bool run_core(uint64_t seed, const struct series *series,
                     struct sums *sums)
{
    struct run_options o;
    struct core_cluster *cl;
    bool ok;

    options_draw(&o, seed);
    cl = core_new(&o);
    current.target = CORE;
    current.options = &cl->options;
    current.oracle = &cl->oracle;
    current.trace = &cl->trace;
    cl->trace.live = series->show;
    cl->trace.off = !series->show && !series->keep;
    ok = end_run(core_run(cl), series->show);
    add_time(sums, CORE, core_now(cl), &o);
    add_actions(sums, CORE);
    add_stats(&sums->core, &cl->stats, sizeof cl->stats);
    core_free(cl);
    return ok;
}

/*
 * --only skips the runs of whole nodes that lack a feature. A search for a
 * mutant of that feature then ends several times sooner.
 */
static bool is_wanted(const struct run_options *o, const char *only)
{
    if (only == nullptr) {
        return true;
    }
    if (strcmp(only, "volumes") == 0) {
        return o->volume_bytes > 0;
    }
    if (strcmp(only, "limits") == 0) {
        return o->has_limits;
    }
    if (strcmp(only, "minority") == 0) {
        return o->has_slow_minority;
    }
    if (strcmp(only, "quorum") == 0) {
        return o->has_slow_quorum;
    }
    if (strcmp(only, "retention") == 0) {
        return o->retention_percent > 0;
    }
    if (strcmp(only, "upgrades") == 0) { /* among membership changes */
        return o->upgrade_percent > 0 && o->change_every_us > 0;
    }
    if (strcmp(only, "hangs") == 0) {
        return o->hangs > 0;
    }
    (void)fprintf(stderr,
                  "sim: --only takes volumes, limits, minority, quorum, "
                  "retention, upgrades or hangs, not %s\n",
                  only);
    exit(2);
}

static bool run_node(uint64_t seed, const struct series *series,
                     struct sums *sums)
{
    struct run_options o;
    struct cluster *c;
    bool ok;

    options_draw_cluster(&o, seed);
    if (!is_wanted(&o, series->only)) {
        return true;
    }
    c = cluster_new(&o);
    current.target = NODE;
    current.options = &c->options;
    current.oracle = &c->oracle;
    current.trace = &c->trace;
    c->trace.live = series->show;
    c->trace.off = !series->show && !series->keep;
    ok = end_run(cluster_run(c), series->show);
    add_time(sums, NODE, cluster_now(c), &o);
    add_actions(sums, NODE);
    add_stats(&sums->node, &c->stats, sizeof c->stats);
    cluster_free(c);
    return ok;
}

static bool run_operator(uint64_t seed, const struct series *series,
                         struct sums *sums)
{
    struct scenario *s = scenario_new(seed);
    struct cluster *c = s->cluster;
    bool ok;

    current.target = OPERATOR;
    current.scenario = s;
    current.options = &c->options;
    current.oracle = &c->oracle;
    current.trace = &c->trace;
    c->trace.live = series->show;
    c->trace.off = !series->show && !series->keep;
    ok = end_run(scenario_run(s), series->show);
    add_time(sums, OPERATOR, cluster_now(c), &c->options);
    s->stats.identity = c->stats.identity;
    add_actions(sums, OPERATOR);
    add_stats(&sums->scenario, &s->stats, sizeof s->stats);
    scenario_free(s);
    return ok;
}

/* ---- many runs ----------------------------------------------------------- */

static void show_time(uint64_t us)
{
    static const struct {
        double s;
        const char *name;
    } units[] = {{365.25 * 86400, "years"},
                 {86400, "days"},
                 {3600, "hours"},
                 {60, "minutes"},
                 {1, "seconds"}};
    double s = (double)us / 1e6;
    size_t i = 0;

    while (i < 4 && s < 2 * units[i].s) {
        i++;
    }
    (void)printf("%.2f %s", s / units[i].s, units[i].name);
}

/* Print the simulated time, and the number of election timeouts in it. */
static void show_length(const struct sums *sums, double took_s)
{
    (void)printf("%" PRIu64 " runs in %.0f s", sums->runs, took_s);
    for (int target = CORE; target < ALL; target++) {
        if (sums->simulated_us[target] > 0) {
            (void)printf("; %s: ", target_names[target]);
            show_time(sums->simulated_us[target]);
            (void)printf(" of simulated time, %" PRIu64 " election timeouts",
                         sums->election_timeouts[target]);
        }
    }
    (void)printf("\n");
    (void)fflush(stdout);
}

static void add_up(struct sums *all, unsigned jobs)
{
    *all = (struct sums){};
    for (unsigned k = 0; k < jobs; k++) {
        add_stats(all, &shared->sums[k], sizeof *all);
    }
}

static void show_progress(unsigned jobs, double begin, double *shown)
{
    struct sums all;

    if (now_s() - *shown >= 60) {
        *shown = now_s();
        add_up(&all, jobs);
        show_length(&all, now_s() - begin);
    }
}

static bool includes(const struct series *s, enum target target)
{
    return s->target == target || s->target == ALL;
}

/* Run the seeds of job k: every n-th seed from the k-th on, for n jobs. */
static bool run_share(const struct series *s, unsigned k, double begin)
{
    struct sums *sums = &shared->sums[k];
    double shown = begin;
    bool ok = true;

    for (uint64_t i = k; ok && (s->runs == 0 || i < s->runs); i += s->jobs) {
        if (s->time_s > 0 && now_s() - begin >= s->time_s) {
            break;
        }
        ok = (!includes(s, NODE) || run_node(s->seed + i, s, sums)) &&
             (!includes(s, CORE) || run_core(s->seed + i, s, sums)) &&
             (!includes(s, OPERATOR) || run_operator(s->seed + i, s, sums));
        sums->runs++;
        if (s->jobs == 1 && s->time_s > 0) {
            show_progress(1, begin, &shown);
        }
    }
    return ok;
}

/* Wait for the jobs. The first failure ends all of them. */
static bool wait_for(pid_t *children, unsigned n, double begin)
{
    static const struct timespec while_ago = {0, 200000000};
    double shown = begin;
    unsigned left = n;
    bool ok = true;

    while (left > 0) {
        int status;
        pid_t pid = waitpid(-1, &status, WNOHANG);

        if (pid <= 0) {
            (void)nanosleep(&while_ago, nullptr);
            show_progress(n, begin, &shown);
            continue;
        }
        left--;
        for (unsigned k = 0; k < n; k++) {
            children[k] = children[k] == pid ? 0 : children[k];
        }
        if (!WIFEXITED(status) || WEXITSTATUS(status) != 0) {
            ok = false;
            for (unsigned k = 0; k < n; k++) {
                if (children[k] != 0) {
                    (void)kill(children[k], SIGTERM);
                }
            }
        }
    }
    return ok;
}

static bool run_jobs(const struct series *s, double begin)
{
    pid_t *children = raft_mem_alloc(s->jobs, sizeof *children);
    bool ok;

    for (unsigned k = 0; k < s->jobs; k++) {
        children[k] = fork();
        if (children[k] == 0) {
            ok = run_share(s, k, begin);
            (void)fflush(stdout);
            _exit(ok ? 0 : 1);
        }
        if (children[k] < 0) {
            perror("sim: fork");
            exit(2);
        }
    }
    ok = wait_for(children, s->jobs, begin);
    raft_mem_free(children);
    return ok;
}

static int run_all(const struct series *s)
{
    size_t size = sizeof *shared + s->jobs * sizeof shared->sums[0];
    double begin = now_s();
    struct sums all;
    bool ok;

    shared = mmap(nullptr, size, PROT_READ | PROT_WRITE,
                  MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) {
        perror("sim: mmap");
        return 2;
    }
    ok = s->jobs == 1 ? run_share(s, 0, begin) : run_jobs(s, begin);
    add_up(&all, s->jobs);
    show_length(&all, now_s() - begin);
    if (includes(s, CORE)) {
        show_core(&all.core);
    }
    if (includes(s, NODE)) {
        show_node(&all.node);
        validate_identity_show_stats("node", &all.node.identity);
    }
    if (includes(s, OPERATOR)) {
        scenario_show_stats(&all.scenario);
        validate_identity_show_stats("operator", &all.scenario.identity);
    }
    for (enum target target = CORE; target < ALL; target++) {
        if (includes(s, target)) {
            validate_raft_show_actions(target_names[target],
                                       &all.raft_actions[target]);
        }
    }
    return ok ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* ---- the command line ---------------------------------------------------- */

static uint64_t number_or_die(const char *text)
{
    char *end;
    uint64_t number = strtoull(text, &end, 0);

    if (*text == '\0' || *end != '\0') {
        (void)fprintf(stderr, "sim: not a number: %s\n", text);
        exit(2);
    }
    return number;
}

static enum target target_or_die(const char *text)
{
    for (int i = CORE; i <= ALL; i++) {
        if (strcmp(text, target_names[i]) == 0) {
            return (enum target)i;
        }
    }
    (void)fprintf(stderr, "sim: no such target: %s\n", text);
    exit(2);
}

/* Parse a duration such as 90, 90s, 10m, 8h or 2d. */
static double seconds_or_die(const char *text)
{
    static const char names[] = "smhd";
    static const double units[] = {1, 60, 3600, 86400};
    char *end;
    double number = strtod(text, &end);
    const char *name = *end == '\0' ? names : strchr(names, *end);

    if (end == text || name == nullptr || (*end != '\0' && end[1] != '\0')) {
        (void)fprintf(stderr, "sim: not a time: %s\n", text);
        exit(2);
    }
    return number * units[name - names];
}

static int usage(void)
{
    (void)fprintf(stderr,
                  "usage: sim [--target core|node|operator|all] [--seed SEED] "
                  "[--runs RUNS] [--time 8h] [--jobs N] [--trace] [--only "
                  "volumes|limits|minority|quorum|retention|upgrades|hangs]\n");
    return 2;
}

int main(int argc, char **argv)
{
    static const struct option options[] = {
        {"target", required_argument, nullptr, 't'},
        {"seed", required_argument, nullptr, 's'},
        {"runs", required_argument, nullptr, 'r'},
        {"time", required_argument, nullptr, 'd'},
        {"jobs", required_argument, nullptr, 'j'},
        {"trace", no_argument, nullptr, 'v'},
        {"keep", no_argument, nullptr, 'k'},
        {"only", required_argument, nullptr, 'o'},
        {nullptr, 0, nullptr, 0}};
    struct series s = {
        .target = ALL,
        /*
         * Seeds count up from here, so two invocations get ranges that are far
         * apart.
         */
        .seed = (uint64_t)time(nullptr) << 32 ^ (uint64_t)getpid() << 20,
        .jobs = 1,
    };
    int c;

    program = argv[0];
    while ((c = getopt_long(argc, argv, "", options, nullptr)) != -1) {
        switch (c) {
        case 't':
            s.target = target_or_die(optarg);
            break;
        case 's':
            s.seed = number_or_die(optarg);
            break;
        case 'r':
            s.runs = number_or_die(optarg);
            break;
        case 'd':
            s.time_s = seconds_or_die(optarg);
            break;
        case 'j':
            s.jobs = (unsigned)number_or_die(optarg);
            break;
        case 'v':
            s.show = true;
            break;
        case 'o':
            s.only = optarg;
            break;
        case 'k':
            s.keep = true;
            break;
        default:
            return usage();
        }
    }
    if (s.jobs < 1 || s.jobs > 64 || optind < argc) {
        return usage();
    }
    if (s.runs == 0 && s.time_s == 0) {
        s.time_s = 120;
    }
    (void)printf("seed=0x%" PRIx64 " commit=%s\n", s.seed, PAWL_COMMIT);
    (void)fflush(stdout);
    (void)signal(SIGABRT, on_crash);
    (void)signal(SIGSEGV, on_crash);
    (void)signal(SIGBUS, on_crash);
    (void)signal(SIGFPE, on_crash);
    return run_all(&s);
}
