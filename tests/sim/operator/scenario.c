/*
 * scenario.c - the options, the events and the faults of a run with an
 * operator.
 */
#include "tests/sim/operator/scenario.h"

#include <inttypes.h>
#include <stdio.h>

#include "tests/sim/operator/fork_oracle.h"
#include "tests/sim/operator/pawld.h"
#include "tests/sim/operator/users.h"

#define WALL_CLOCK_START_S 1767225600 /* 2026-01-01 */

/* ---- random choices and sets --------------------------------------------- */

bool scenario_has_failed(const struct scenario *s)
{
    return s->cluster->oracle.failed;
}

uint64_t scenario_between(struct scenario *s, uint64_t low, uint64_t high)
{
    return cluster_between(s->cluster, low, high);
}

bool scenario_one_in(struct scenario *s, unsigned n)
{
    return scenario_between(s, 1, n) == 1;
}

unsigned set_size(unsigned set)
{
    return (unsigned)__builtin_popcount(set);
}

unsigned set_of(const struct machine *m)
{
    return MACHINE_BIT(m->number - 1);
}

struct machine *scenario_next(struct scenario *s, unsigned set,
                              struct machine *m)
{
    for (unsigned i = m != nullptr ? m->number : 0; i < MACHINES; i++) {
        if (set & MACHINE_BIT(i)) {
            return &s->machines[i];
        }
    }
    return nullptr;
}

struct machine *scenario_draw_machine(struct scenario *s, unsigned set)
{
    struct machine *m = nullptr;

    ASSERT(set != 0);
    for (uint64_t n = scenario_between(s, 1, set_size(set)); n > 0; n--) {
        m = scenario_next(s, set, m);
    }
    return m;
}

unsigned scenario_draw_set(struct scenario *s, unsigned set, unsigned n)
{
    while (set_size(set) > n) {
        set &= ~set_of(scenario_draw_machine(s, set));
    }
    return set;
}

/* ---- events -------------------------------------------------------------- */

static void inject_fault(struct scenario *s)
{
    struct cluster *c = s->cluster;
    struct machine *m = scenario_draw_machine(s, ALL_MACHINES);
    char text[300];

    switch (scenario_between(s, 0, 3)) {
    case 0:
        net_break(&c->net, scenario_one_in(s, 4), text, sizeof text);
        TRACE(c, "%s", text);
        s->stats.partitions++;
        break;
    case 1:
        net_heal(&c->net);
        TRACE(c, "all partitions end");
        break;
    default:
        s->stats.crashes += process_is_running(m->process);
        pawld_kill(m);
    }
}

static void handle(struct scenario *s, const struct event *e)
{
    struct cluster *c = s->cluster;

    switch (e->kind) {
    case EVENT_CLIENT:
        users_wake(s, e->target);
        break;
    case EVENT_FAULT:
        cluster_put(c, EVENT_FAULT, 0,
                    scenario_between(s, 1, 2 * c->options.fault_every_us), 0,
                    0);
        if (s->has_faults) {
            inject_fault(s);
        }
        break;
    default:
        pawld_handle(&s->machines[e->target], e);
    }
}

bool scenario_wait(struct scenario *s, uint64_t us,
                   bool (*done)(struct scenario *s))
{
    struct cluster *c = s->cluster;
    uint64_t end_us = cluster_now(c) + us;
    struct event e;

    while (!scenario_has_failed(s)) {
        if (done != nullptr && done(s)) {
            return true;
        }
        if (cluster_now(c) >= end_us || !events_take(&c->events, &e)) {
            break;
        }
        handle(s, &e);
    }
    return false;
}

void scenario_disturb(struct scenario *s, uint64_t us)
{
    s->has_faults = true;
    (void)scenario_wait(s, us, nullptr);
    s->has_faults = false;
}

/* ---- struct scenario ----------------------------------------------------- */

static uint64_t draw(struct rng *g, uint64_t low, uint64_t high)
{
    return low + rng_below(g, high - low + 1);
}

/* All options that are not set here are off. */
static void draw_options(struct run_options *o, uint64_t seed)
{
    struct rng g;

    *o = (struct run_options){.seed = seed, .n_slots = MACHINES};
    rng_init(&g, seed ^ 0x6f70657261746f72);
    o->n_nodes = 1; /* for cluster_new(); the operator chooses the members */
    o->wall_clock_start_s = WALL_CLOCK_START_S;
    o->tick_us = draw(&g, 2, 5) * 10000;
    o->raft.heartbeat_ticks = 2;
    o->raft.election_ticks = 2 * (unsigned)draw(&g, 5, 10);
    o->net.delay_min_us = 50;
    o->net.delay_max_us = draw(&g, 100, 20000);
    o->sector_size = rng_below(&g, 2) ? 512 : 4096;
    o->wal_pages = (unsigned)draw(&g, 16, 80);
    o->state_wal_pages = (unsigned)draw(&g, 16, 80);
    o->disk_min_us = 50;
    o->disk_max_us = draw(&g, 100, 20000);
    o->log_keep_entries = rng_below(&g, 2) ? draw(&g, 1, 50) : LOG_IS_KEPT;
    o->fault_every_us = draw(&g, 200, 3000) * 1000;
    o->start_crash = rng_below(&g, 2) ? 0 : (uint32_t)draw(&g, 1, 500000);
    o->think_us = draw(&g, 100, 600) * 1000;
    o->ttl_max_s = (int64_t)draw(&g, 5, 30);
    o->cache_bytes = seed % 3 == 0; /* one byte, or the default */
}

struct scenario *scenario_new(uint64_t seed)
{
    struct scenario *s = raft_mem_alloc(1, sizeof *s);
    struct run_options o;

    draw_options(&o, seed);
    s->cluster = cluster_new(&o);
    s->has_ca = scenario_one_in(s, 3);
    s->waits = scenario_one_in(s, 4);
    s->shares_flags = seed % 4 == 3;
    s->retains = seed % 5 == 0 || seed % 5 == 2;
    for (unsigned i = 0; i < MACHINES; i++) {
        s->machines[i] = (struct machine){.scenario = s,
                                          .process = &s->cluster->processes[i],
                                          .number = i + 1,
                                          .is_new = true};
    }
    s->fork_oracle = fork_oracle_new();
    s->users = users_new(s);
    s->locks_validator = validate_locks_new(&(struct locks_validator_config){
        .oracle = &s->cluster->oracle,
        .stats = &s->stats.locks_spec,
        .has_recoveries = true,
        .is_relied_on = users_rely_on,
        .context = s,
    });
    cluster_put(s->cluster, EVENT_FAULT, 0, o.fault_every_us, 0, 0);
    return s;
}

void scenario_free(struct scenario *s)
{
    FOR_MACHINES (m, s, ALL_MACHINES) {
        pawld_release(m);
    }
    for (unsigned i = 0; i < s->n_backups; i++) {
        buffer_release(&s->backups[i].bytes);
    }
    validate_locks_free(s->locks_validator);
    users_free(s->users);
    fork_oracle_free(s->fork_oracle);
    cluster_free(s->cluster);
    raft_mem_free(s);
}

void scenario_show(const struct scenario *s, char *text, size_t size)
{
    const struct run_options *o = &s->cluster->options;

    (void)snprintf(
        text, size,
        "election=%" PRIu64 "ms delay=%" PRIu64 "us disk=%" PRIu64
        "us keep=%zu fault-every=%" PRIu64 "ms ttl=%" PRId64 "s%s%s%s%s",
        o->raft.election_ticks * o->tick_us / 1000, o->net.delay_max_us,
        o->disk_max_us, o->log_keep_entries, o->fault_every_us / 1000,
        o->ttl_max_s, s->has_ca ? " ca" : "", s->waits ? " wait" : "",
        s->shares_flags ? " shared-flags" : "", s->retains ? " retention" : "");
}

void scenario_show_stats(const struct scenario_stats *stats)
{
    (void)printf("operator: %" PRIu64 " forced clusters, %" PRIu64
                 " restores of a backup, %" PRIu64 " of a state.db, %" PRIu64
                 " freezes, %" PRIu64 " planned migrations, %" PRIu64
                 " members started with old data; %" PRIu64 " crashes, %" PRIu64
                 " during a start, %" PRIu64 " partitions\n",
                 stats->forces, stats->restored_backups, stats->restored_states,
                 stats->freezes, stats->migrations, stats->old_members,
                 stats->crashes, stats->interrupted_starts, stats->partitions);
    (void)printf(
        "operator: %" PRIu64 " wipes (%" PRIu64 " of all members), %" PRIu64
        " split brains, %" PRIu64 " processes rejected; %" PRIu64
        " rollbacks, %" PRIu64 " initial members and %" PRIu64
        " sole voters rolled back, %" PRIu64
        " entries with the index and term of another\n",
        stats->wipes, stats->total_losses, stats->split_brains,
        stats->rejections, stats->rollbacks, stats->initial_member_rollbacks,
        stats->sole_voter_rollbacks, stats->forks);
    (void)printf("operator: %" PRIu64
                 " recoveries during a membership change, %" PRIu64
                 " members added with their initial flags, %" PRIu64
                 " with shared flags, %" PRIu64 " forced beside a quorum\n",
                 stats->unfinished_changes, stats->added_with_old_flags,
                 stats->joins_with_shared_flags, stats->wrong_forces);
    (void)printf("operator: %" PRIu64 " writes, %" PRIu64
                 " that a recovery may lose, %" PRIu64 " read again; %" PRIu64
                 " grants, %" PRIu64 " in recovered data, %" PRIu64
                 " not in it, %" PRIu64 " migrated; %" PRIu64
                 " old tokens and renewals refused\n",
                 stats->writes, stats->lost_writes, stats->checked_writes,
                 stats->grants, stats->kept_grants, stats->lost_grants,
                 stats->migrated_grants, stats->old_tokens_rejected);
    (void)printf("operator: %" PRIu64 " directories returned, %" PRIu64
                 " swapped, %" PRIu64 " empty ones called by a member\n",
                 stats->returns, stats->swaps, stats->calls_to_empty);
    (void)printf("operator: %" PRIu64 " uses of --init, %" PRIu64
                 " fresh starts, %" PRIu64 " restores of one member, %" PRIu64
                 " beside a quorum, %" PRIu64 " keys without a log, %" PRIu64
                 " history conflicts\n",
                 stats->inits, stats->fresh_starts, stats->single_restores,
                 stats->wrong_restores, stats->lost_logs,
                 stats->history_conflicts);
    (void)printf("operator: %" PRIu64
                 " reads of retained history after a recovery, %" PRIu64
                 " of lost revisions refused\n",
                 stats->retained_reads, stats->lost_reads);
    validate_locks_show_stats("operator", &stats->locks_spec);
}
