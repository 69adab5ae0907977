/*
 * core_faults.c - faults of a cluster of Raft cores, and how often they occur.
 */
#include <inttypes.h>
#include <string.h>

#include "tests/sim/core/core_cluster.h"

/*
 * Draw a member that was ever started. Leaders are preferred, because their
 * faults are the most disruptive.
 */
static struct replica *draw_node(struct core_cluster *cl)
{
    unsigned n = cl->options.n_slots;
    unsigned slot;

    ASSERT(n > 0);
    slot = (unsigned)core_between(cl, 0, n - 1);
    for (unsigned i = 0; i < n && core_between(cl, 0, 1); i++) {
        struct replica *r = &cl->nodes[i];

        if (replica_is_up(r) && raft_role(r->raft) == RAFT_LEADER) {
            return r;
        }
    }
    while (!cl->nodes[slot].is_used) {
        slot = (slot + 1) % n;
    }
    return &cl->nodes[slot];
}

static bool is_running(const struct core_cluster *cl, const struct replica *n)
{
    return replica_is_up(n) && n->paused_until_us <= core_now(cl);
}

/* ---- processes ----------------------------------------------------------- */

/*
 * Most other members notice that their connections to a killed process break.
 */
static void break_connections(struct core_cluster *cl, const struct replica *n)
{
    for (unsigned i = 0; i < cl->options.n_slots; i++) {
        if (i + 1 != n->id && core_between(cl, 0, 2) > 0) {
            core_schedule(cl, EVENT_CONNECTION_LOST, i,
                          core_between(cl, 0, cl->options.net.delay_max_us),
                          n->id);
        }
    }
}

static void crash(struct core_cluster *cl, struct replica *n,
                  bool power_failure)
{
    if (!replica_is_up(n)) {
        return;
    }
    TRACE(cl, "n%" PRIu64 " %s, %zu jobs with its disk", n->id,
          power_failure ? "loses power" : "is killed", n->n_running);
    cl->stats.kills += !power_failure;
    cl->stats.power_failures += power_failure;
    if (cl->options.connection_losses > 0 && !power_failure) {
        break_connections(cl, n);
    }
    replica_stop(cl, n, power_failure);
}

static void kill_process(struct core_cluster *cl, struct replica *n)
{
    crash(cl, n, false);
}

static void cut_power(struct core_cluster *cl, struct replica *n)
{
    crash(cl, n, true);
}

/* Pause a process. Its clock may stop too. */
static void pause_node(struct core_cluster *cl, struct replica *n)
{
    n->paused_until_us = core_now(cl) + core_draw_time(cl, 10000, 3000000);
    cl->stats.pauses++;
    TRACE(cl, "n%" PRIu64 " pauses", n->id);
    if (core_between(cl, 0, 1)) {
        replica_hold_clock(cl, n, n->paused_until_us);
    }
}

static void change_clock(struct core_cluster *cl, struct replica *n)
{
    bool jumps = core_between(cl, 0, 1);

    cl->stats.clocks++;
    TRACE(cl, "n%" PRIu64 " has another clock", n->id);
    replica_set_clock(cl, n, jumps ? core_draw_time(cl, 0, 2000000) : 0,
                      core_draw_clock_rate(cl));
}

/* A connection that breaks without a reason. */
static void break_connection(struct core_cluster *cl, struct replica *n)
{
    cl->stats.connection_losses++;
    core_schedule(cl, EVENT_CONNECTION_LOST, (unsigned)n->id - 1, 0,
                  core_between(cl, 1, cl->options.n_slots));
}

/* ---- the network --------------------------------------------------------- */

static void partition(struct core_cluster *cl, bool one_way)
{
    char text[160];

    if (core_between(cl, 0, 2) == 0) {
        net_heal(&cl->net);
        TRACE(cl, "all partitions end");
        return;
    }
    net_break(&cl->net, one_way, text, sizeof text);
    cl->stats.partitions++;
    TRACE(cl, "%s", text);
}

static void partition_links(struct core_cluster *cl, struct replica *n)
{
    (void)n;
    partition(cl, false);
}

static void partition_one_way(struct core_cluster *cl, struct replica *n)
{
    (void)n;
    partition(cl, true);
}

static void delay_links(struct core_cluster *cl, struct replica *n)
{
    cl->stats.clogs++;
    TRACE(cl, "links of n%" PRIu64 " are clogged", n->id);
    net_clog(&cl->net, (unsigned)n->id - 1,
             core_now(cl) + core_draw_time(cl, 10000, 1000000));
}

static void isolate(struct core_cluster *cl, struct replica *n)
{
    TRACE(cl, "n%" PRIu64 " is isolated", n->id);
    net_heal(&cl->net);
    net_isolate(&cl->net, (unsigned)n->id - 1);
    core_schedule(cl, EVENT_HEAL, 0, core_draw_time(cl, 10000, 1000000), 0);
}

/* ---- disks --------------------------------------------------------------- */

static void fail_disk(struct core_cluster *cl, struct replica *n)
{
    n->bad_disk_until_us = core_now(cl) + core_draw_time(cl, 100000, 3000000);
    disk_set_faults(n->disk, &cl->options.disk);
    cl->stats.bad_disks++;
    TRACE(cl, "n%" PRIu64 " has a bad disk", n->id);
}

void core_repair_disks(struct core_cluster *cl)
{
    static const struct disk_faults none;

    for (unsigned i = 0; i < cl->options.n_slots; i++) {
        if (cl->nodes[i].bad_disk_until_us <= core_now(cl)) {
            disk_set_faults(cl->nodes[i].disk, &none);
        }
    }
}

/* ---- leaders ------------------------------------------------------------- */

static void transfer(struct core_cluster *cl, struct replica *n)
{
    raft_id to = core_between(cl, 1, cl->options.n_slots);

    if (is_running(cl, n) && to != n->id) {
        cl->stats.transfers++;
        replica_transfer(cl, n, to);
        cl->busy = n;
    }
}

/*
 * A leader transfers its leadership and is isolated as soon as the target
 * knows: it still assumes that it leads, and gets reads, while another member
 * leads.
 */
static void transfer_and_isolate(struct core_cluster *cl, struct replica *n)
{
    struct event e = {.kind = EVENT_TARGETED_FAULT,
                      .target = (unsigned)n->id - 1,
                      .generation = n->generation,
                      .value = TARGET_DEPOSED};
    const struct raft_configuration *c;
    raft_id to;

    if (!is_running(cl, n) || raft_role(n->raft) != RAFT_LEADER) {
        return;
    }
    c = raft_configuration_now(n->raft);
    to = c->servers[core_between(cl, 0, c->n_servers - 1)].id;
    if (to == n->id) {
        to = c->servers[core_between(cl, 0, c->n_servers - 1)].id;
    }
    replica_transfer(cl, n, to);
    cl->busy = n;
    cl->stats.isolating_transfers++;
    e.at_us = core_now(cl) + core_between(cl, cl->options.net.delay_min_us,
                                          2 * cl->options.net.delay_max_us);
    events_put(&cl->events, e);
}

/*
 * Isolate, kill or pause the member while its last messages are in the network.
 */
void core_inject_targeted_fault(struct core_cluster *cl, struct replica *n,
                                const struct event *e)
{
    if (cl->faults_over || n->generation != e->generation ||
        !replica_is_up(n)) {
        return;
    }
    cl->stats.targeted_faults++;
    if (e->value == TARGET_DEPOSED) {
        isolate(cl, n);
        return;
    }
    if (e->value == TARGET_CANDIDATE) {
        TRACE(cl, "n%" PRIu64 " pauses a moment", n->id);
        n->paused_until_us = core_now(cl) + core_draw_time(cl, 1000, 150000);
        return;
    }
    switch (core_between(cl, 0, 5)) {
    case 0:
        crash(cl, n, true);
        break;
    case 1:
        crash(cl, n, false);
        break;
    case 2:
        pause_node(cl, n);
        break;
    default:
        isolate(cl, n);
    }
}

void core_on_elected(struct core_cluster *cl, const struct replica *n)
{
    const struct run_options *o = &cl->options;
    struct event e = {.kind = EVENT_TARGETED_FAULT,
                      .target = (unsigned)n->id - 1,
                      .generation = n->generation};

    cl->stats.elections++;
    if (core_between(cl, 0, 99) < o->leader_fault_percent) {
        e.at_us = core_now(cl) +
                  core_between(cl, 0, 2 * o->net.delay_max_us + o->disk_max_us);
        events_put(&cl->events, e);
    }
}

/* ---- choosing a fault ---------------------------------------------------- */

/*
 * A candidate may be paused, so that it wins without knowing how old its votes
 * are.
 */
void core_on_campaign(struct core_cluster *cl, const struct replica *n)
{
    struct event e = {.kind = EVENT_TARGETED_FAULT,
                      .target = (unsigned)n->id - 1,
                      .generation = n->generation,
                      .value = TARGET_CANDIDATE,
                      .at_us = core_now(cl) + 1};

    if (!cl->faults_over &&
        core_between(cl, 0, 99) < cl->options.candidate_pause_percent) {
        events_put(&cl->events, e);
    }
}

void core_inject_fault(struct core_cluster *cl)
{
    const struct run_options *o = &cl->options;
    const struct {
        unsigned weight;
        void (*cause)(struct core_cluster *cl, struct replica *n);
    } kinds[] = {
        {o->kills, kill_process},
        {o->power_failures, cut_power},
        {o->pauses, pause_node},
        {o->partitions, partition_links},
        {o->one_way, partition_one_way},
        {o->clogs, delay_links},
        {o->bad_disks, fail_disk},
        {o->transfers, transfer},
        {o->isolating_transfers, transfer_and_isolate},
        {o->connection_losses, break_connection},
        {o->clocks, change_clock},
    };
    size_t n = sizeof kinds / sizeof kinds[0];
    unsigned sum = 0, draw, which = 0;

    for (size_t i = 0; i < n; i++) {
        sum += kinds[i].weight;
    }
    core_schedule(cl, EVENT_FAULT, 0, core_between(cl, 1, o->fault_every_us),
                  0);
    core_repair_disks(cl);
    if (sum == 0) {
        return;
    }
    for (draw = (unsigned)core_between(cl, 0, sum - 1);
         draw >= kinds[which].weight;) {
        draw -= kinds[which++].weight;
    }
    kinds[which].cause(cl, draw_node(cl));
}
