/*
 * slow_quorum.c - one failover after another, on disks that stay slow.
 */
#include "tests/sim/node/slow_quorum.h"

#include <inttypes.h>

#include "tests/sim/node/cluster.h"

#define ELECTION_US UINT64_C(1000000)
#define STALL_ELECTIONS 5 /* as in pawld */
/* A batch may wait for the previous one, and both together are not a stall. */
#define BATCH_MAX_US 2400000

/*
 * An attempt to elect a leader waits for a timer of at most two election
 * timeouts, and then for three batches in a row: one that is already being
 * written, the candidate's vote, and the other votes. The bound also allows for
 * the two batches that the first commit may need. Any attempt can fail by
 * chance; README.md derives their number from the measured rate.
 */
#define ATTEMPTS_MAX 8

static uint64_t bound_us(const struct slow_failover *f)
{
    return ATTEMPTS_MAX * (2 * ELECTION_US + 3 * f->batch_us) + 2 * f->batch_us;
}

void slow_quorum_draw(struct run_options *o)
{
    struct rng g;

    rng_init(&g, o->seed ^ 0x71756f72756d);
    if (rng_below(&g, 16) > 0) {
        return;
    }
    minority_set_base_options(o, rng_below(&g, 2) ? 3 : 5);
    o->has_slow_quorum = true;
    o->raft.election_ticks = (unsigned)(ELECTION_US / o->tick_us);
    o->disk_stall_timeouts = STALL_ELECTIONS;
    o->n_clients = 3;
    o->length_us = 120 * ELECTION_US;
    o->fault_every_us = ELECTION_US / 2;
}

/* Returns a leader of a later term that has committed an entry, or NULL. */
static struct process *find_leader_after(struct cluster *c, raft_term term)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        struct process *p = &c->processes[i];

        if (process_leads(p) && raft_current_term(node_raft(p->node)) > term &&
            raft_has_committed_in_term(node_raft(p->node))) {
            return p;
        }
    }
    return nullptr;
}

static bool all_follow(const struct cluster *c, const struct process *leader)
{
    raft_term term = raft_current_term(node_raft(leader->node));

    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (!process_is_up(p) || applier_term(p->applier) != term) {
            return false;
        }
    }
    return true;
}

/* Each disk is healthy, as slow as the slowest one, or in between. */
static void slow_down_disks(struct cluster *c)
{
    uint64_t batch_us = cluster_between(c, ELECTION_US / 4, BATCH_MAX_US);

    c->slow_failover.batch_us = batch_us + c->options.disk_max_us;
    c->stalled_until_us = c->options.length_us + batch_us;
    for (unsigned i = 0; i < c->n_slots; i++) {
        const uint64_t choices[] = {0, batch_us, batch_us,
                                    cluster_between(c, 0, batch_us)};
        struct process *p = &c->processes[i];

        p->minority_fault = (struct minority_fault){
            .disk_us = choices[cluster_between(c, 0, 3)],
            .until_us = c->options.length_us};
        TRACE(c, "n%" PRIu64 " needs %" PRIu64 " us more for each batch", p->id,
              p->minority_fault.disk_us);
    }
}

/* The leader stays unreachable until the others have replaced it. A cluster of
 * five may lose a second member, so that every remaining vote is needed. */
static void begin_failover(struct cluster *c, struct process *leader)
{
    c->slow_failover.old_term = raft_current_term(node_raft(leader->node));
    c->slow_failover.began_us = cluster_now(c);
    TRACE(c, "the leader n%" PRIu64 " fails", leader->id);
    if (cluster_chance(c, 500000)) {
        process_kill(leader, false);
    }
    net_isolate(&c->net, leader->slot);
    if (c->n_slots == 5) {
        net_isolate(&c->net, cluster_draw_slot(c)->slot);
    }
}

static void check_failover(struct cluster *c)
{
    struct slow_failover *f = &c->slow_failover;
    uint64_t took_us = cluster_now(c) - f->began_us;

    if (find_leader_after(c, f->old_term) != nullptr) {
        TRACE(c, "the failover took %" PRIu64 " of at most %" PRIu64 " us",
              took_us, bound_us(f));
        c->stats.slow_failovers++;
        f->old_term = 0;
        net_heal(&c->net);
    } else if (took_us > bound_us(f)) {
        oracle_fail(&c->oracle,
                    "O12: a connected quorum needs at most %" PRIu64
                    " ms for a batch, but has not replaced the leader of term "
                    "%" PRIu64 " after %" PRIu64 " ms",
                    f->batch_us / 1000, f->old_term, took_us / 1000);
    }
}

void slow_quorum_inject(struct cluster *c)
{
    struct process *leader = find_leader_after(c, 0);

    if (c->slow_failover.old_term != 0) {
        check_failover(c);
    } else if (leader != nullptr && all_follow(c, leader)) {
        if (c->slow_failover.batch_us == 0) {
            slow_down_disks(c);
        } else if (cluster_chance(c, 200000)) {
            begin_failover(c, leader);
        }
    }
}
