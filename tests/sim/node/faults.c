/*
 * faults.c - faults of a cluster of whole nodes. See also corruption.c and
 * outages.c.
 */
#include "tests/sim/node/faults.h"

#include <inttypes.h>

#include "tests/sim/node/cluster.h"
#include "tests/sim/node/corruption.h"

static void crash(struct cluster *c, struct process *p, bool power_failure)
{
    if (!process_is_running(p)) {
        return;
    }
    TRACE(c, "n%" PRIu64 " %s", p->id,
          power_failure ? "loses power" : "is killed");
    c->stats.kills += !power_failure;
    c->stats.power_failures += power_failure;
    process_kill(p, power_failure);
}

static void stop(struct cluster *c, struct process *p)
{
    if (process_is_up(p) && p->paused_until_us <= cluster_now(c)) {
        TRACE(c, "n%" PRIu64 " gets SIGTERM", p->id);
        c->stats.stops++;
        process_stop(p);
    }
}

static void pause_process(struct cluster *c, struct process *p, bool suspend)
{
    uint64_t until_us = cluster_now(c) + cluster_between(c, 10000, PAUSE_US);

    TRACE(c, "n%" PRIu64 " %s", p->id, suspend ? "is suspended" : "pauses");
    c->stats.pauses += !suspend;
    c->stats.suspends += suspend;
    process_pause(p, until_us, suspend);
}

uint64_t faults_draw_rate(struct cluster *c)
{
    uint64_t drift = (uint64_t)c->options.drift_percent * 10000;

    return cluster_between(c, 1000000 - drift, 1000000 + drift);
}

static void change_clock(struct cluster *c, struct process *p)
{
    c->stats.clocks++;
    process_set_clock(p, faults_draw_rate(c));
    TRACE(c, "n%" PRIu64 " has a clock at %" PRIu64 " ppm", p->id, p->rate_ppm);
}

static void partition(struct cluster *c, bool one_way)
{
    char text[300];

    if (rng_below(&c->rng, 3) == 0) {
        net_heal(&c->net);
        TRACE(c, "all partitions end");
        return;
    }
    net_break(&c->net, one_way, text, sizeof text);
    c->stats.partitions++;
    TRACE(c, "%s", text);
}

static void break_stream(struct cluster *c)
{
    if (calls_break_one(&c->calls)) {
        c->stats.breaks++;
        TRACE(c, "a connection breaks");
    }
}

static void fail_disk(struct cluster *c, struct process *p)
{
    p->bad_disk_until_us = cluster_now(c) + cluster_between(c, 100000, 3000000);
    disk_set_faults(p->disk, &c->options.disk);
    c->stats.bad_disks++;
    TRACE(c, "n%" PRIu64 " has a bad disk", p->id);
}

static void transfer(struct cluster *c, struct process *p)
{
    raft_id to = cluster_draw_slot(c)->id;
    enum raft_status st;

    if (process_is_up(p) && to != 0 && to != p->id &&
        p->paused_until_us <= cluster_now(c)) {
        c->stats.transfers++;
        st = raft_transfer(node_raft(p->node), to);
        TRACE(c, "n%" PRIu64 " hands over to n%" PRIu64 ": %s", p->id, to,
              raft_status_text(st));
        process_wake(p);
    }
}

void faults_isolate(struct cluster *c, struct process *p)
{
    TRACE(c, "n%" PRIu64 " is isolated", p->id);
    net_heal(&c->net);
    net_isolate(&c->net, p->slot);
    cluster_put(c, EVENT_HEAL, 0, cluster_between(c, 10000, 3000000), 0, 0);
}

/*
 * A leader transfers its leadership and is isolated as soon as the target
 * knows: it still assumes that it leads, and gets reads, while another member
 * leads.
 */
static void transfer_and_isolate(struct cluster *c, struct process *p)
{
    const struct run_options *o = &c->options;

    if (!process_leads(p) || p->paused_until_us > cluster_now(c)) {
        return;
    }
    c->stats.isolating_transfers++;
    transfer(c, p);
    cluster_put(
        c, EVENT_ISOLATE, p->slot,
        cluster_between(c, o->net.delay_min_us, 2 * o->net.delay_max_us), 0, 0);
}

/*
 * Draw a member. The leader is preferred, because its faults are the most
 * disruptive.
 */
static struct process *draw_process(struct cluster *c)
{
    struct process *p = cluster_draw_slot(c);

    for (unsigned i = 0; i < c->n_slots && rng_below(&c->rng, 2); i++) {
        if (process_leads(&c->processes[i])) {
            return &c->processes[i];
        }
    }
    return p;
}

void cluster_elected(struct cluster *c, const struct process *p)
{
    c->stats.elections++;
    if (cluster_between(c, 0, 99) < c->options.leader_fault_percent) {
        cluster_schedule_targeted_fault(c, p);
    }
}

/*
 * Isolate, kill or pause the member while its last messages are in the network.
 */
void faults_inject_targeted(struct cluster *c, struct process *p,
                            uint64_t generation)
{
    if (c->faults_over || p->generation != generation || !process_is_up(p)) {
        return;
    }
    c->stats.targeted_faults++;
    switch (cluster_between(c, 0, 6)) {
    case 0:
        crash(c, p, true);
        break;
    case 1:
        crash(c, p, false);
        break;
    case 2:
        pause_process(c, p, false);
        break;
    case 3:
        pause_process(c, p, true);
        break;
    default:
        faults_isolate(c, p);
    }
}

static void core_repair_disks(struct cluster *c)
{
    static const struct disk_faults none;

    for (unsigned i = 0; i < c->n_slots; i++) {
        if (c->processes[i].bad_disk_until_us <= cluster_now(c)) {
            disk_set_faults(c->processes[i].disk, &none);
        }
    }
}

enum fault {
    KILL,
    POWER_CUT,
    PAUSE,
    PARTITION,
    ONE_WAY,
    BAD_DISK,
    TRANSFER,
    USURP,
    STOP,
    SUSPEND,
    CLOCK,
    BREAK,
    HANG,
    THIN_LINK,
    FREEZE,
    WIPE,
    BIT_FLIP,
    MISDIRECT,
    LOSE,
    DISJOINT,
    DIVERGE,
    N_FAULT_KINDS
};

static enum fault draw_fault(struct cluster *c)
{
    const struct run_options *o = &c->options;
    const unsigned weights[N_FAULT_KINDS] = {
        [KILL] = o->kills,          [POWER_CUT] = o->power_failures,
        [PAUSE] = o->pauses,        [PARTITION] = o->partitions,
        [ONE_WAY] = o->one_way,     [BAD_DISK] = o->bad_disks,
        [TRANSFER] = o->transfers,  [USURP] = o->isolating_transfers,
        [STOP] = o->stops,          [SUSPEND] = o->suspends,
        [CLOCK] = o->clocks,        [BREAK] = o->breaks,
        [HANG] = o->hangs,          [THIN_LINK] = o->thin_links,
        [FREEZE] = o->freezes,      [WIPE] = o->wipes,
        [BIT_FLIP] = o->bit_flips,  [MISDIRECT] = o->misdirected,
        [LOSE] = o->lost_writes,    [DISJOINT] = o->disjoint,
        [DIVERGE] = o->divergences,
    };
    unsigned sum = 0, draw, which = 0;

    for (size_t i = 0; i < N_FAULT_KINDS; i++) {
        sum += weights[i];
    }
    if (sum == 0) {
        return N_FAULT_KINDS;
    }
    for (draw = (unsigned)rng_below(&c->rng, sum); draw >= weights[which];) {
        draw -= weights[which++];
    }
    return (enum fault)which;
}

void faults_inject(struct cluster *c)
{
    struct process *p = draw_process(c);
    enum fault which = draw_fault(c);

    cluster_put(c, EVENT_FAULT, 0,
                cluster_between(c, 1, c->options.fault_every_us), 0, 0);
    if (c->options.has_slow_minority) {
        minority_inject(c, p);
        return;
    }
    if (c->options.has_slow_quorum) {
        slow_quorum_inject(c);
        return;
    }
    core_repair_disks(c);
    volumes_inject(c, p);
    switch (which) {
    case KILL:
    case POWER_CUT:
        crash(c, p, which == POWER_CUT);
        break;
    case PAUSE:
    case SUSPEND:
        pause_process(c, p, which == SUSPEND);
        break;
    case PARTITION:
    case ONE_WAY:
        partition(c, which == ONE_WAY);
        break;
    case BAD_DISK:
        fail_disk(c, p);
        break;
    case TRANSFER:
        transfer(c, p);
        break;
    case USURP:
        transfer_and_isolate(c, p);
        break;
    case STOP:
        stop(c, p);
        break;
    case CLOCK:
        change_clock(c, p);
        break;
    case BREAK:
        break_stream(c);
        break;
    case HANG:
        outages_hang(c, p);
        break;
    case THIN_LINK:
        outages_thin_link(c, p);
        break;
    case FREEZE:
        outages_freeze(c, p);
        break;
    case WIPE:
        machines_wipe(c, p);
        break;
    case BIT_FLIP:
    case MISDIRECT:
    case LOSE:
    case DISJOINT:
    case DIVERGE:
        corruption_inject(c, p, (enum corruption_kind)(which - BIT_FLIP));
        break;
    case N_FAULT_KINDS:
        break;
    }
}
