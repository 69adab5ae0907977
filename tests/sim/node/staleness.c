/*
 * staleness.c - compares members that send liveness signals with the cluster.
 */
#include "tests/sim/node/staleness.h"

#include <inttypes.h>

#include "tests/sim/node/cluster.h"

#define BOUND_ELECTIONS 3
/* A member uses a report for this time after its arrival: for 3.5 election
 * timeouts, but at least for 3.5 seconds. */
#define REPORT_KEPT_US(election_us) (MAX(election_us, 1000000) * 7 / 2)
/* A message that takes longer is late. */
#define TRANSIT_US 500000
/* Ticks for a member to notice that it needs a confirmation, and to act. */
#define SPARE_TICKS 3

void index_times_reach(struct index_times *t, raft_index index, uint64_t now_us)
{
    if (index >= t->capacity) {
        t->capacity = 2 * index + 64;
        t->us = raft_mem_realloc(t->us, t->capacity, sizeof *t->us);
    }
    while (t->last < index) {
        t->us[++t->last] = now_us;
    }
}

void index_times_release(struct index_times *t)
{
    raft_mem_free(t->us);
}

/* Was the index reached more than age_us ago? */
static bool is_older(const struct cluster *c, const struct index_times *t,
                     raft_index index, uint64_t age_us)
{
    return index <= t->last && t->us[index] + age_us < cluster_now(c);
}

static uint64_t by_slowest_clock(const struct cluster *c, uint64_t us)
{
    return (us + COARSE_US) * 100 / (100 - c->options.drift_percent);
}

void staleness_suspect_reports(struct process *p, uint64_t at_us)
{
    p->reports_suspect_us = MAX(p->reports_suspect_us, at_us);
}

void staleness_record_arrival(struct process *p, uint64_t sent_us)
{
    if (sent_us + TRANSIT_US < cluster_now(p->cluster)) {
        staleness_suspect_reports(p, cluster_now(p->cluster));
    }
}

/* Must the reports of any quorum have shown, bound_us ago, that p is behind? */
static bool is_behind_each_quorum(const struct process *p, uint64_t bound_us)
{
    struct cluster *c = p->cluster;
    const struct raft_configuration *config =
        raft_configuration_now(node_raft(p->node));
    const struct run_options *o = &c->options;
    uint64_t kept_us = REPORT_KEPT_US(o->raft.election_ticks * o->tick_us);
    uint64_t age_us =
        bound_us + TRANSIT_US + by_slowest_clock(c, kept_us + o->tick_us);
    raft_index next = applier_index(p->applier) + 1;
    size_t n_voters = 0, n_ahead = 0;

    if (p->reports_suspect_us + age_us >= cluster_now(c)) {
        return false;
    }
    for (size_t i = 0; i < config->n_servers; i++) {
        const struct process *q = cluster_member(c, config->servers[i].id);

        if (config->servers[i].role != RAFT_LEARNER) {
            n_voters++;
            n_ahead += q != nullptr && process_is_up(q) &&
                       is_older(c, &q->applied_times, next, age_us);
        }
    }
    return n_voters - n_ahead <= n_voters / 2;
}

/* As staleness_behind_us(), with a bound that is longer by spare_ticks. */
static uint64_t behind_us(const struct process *p, unsigned spare_ticks)
{
    const struct cluster *c = p->cluster;
    const struct run_options *o = &c->options;
    uint64_t ticks = BOUND_ELECTIONS * o->raft.election_ticks + spare_ticks;
    uint64_t bound_us = by_slowest_clock(c, ticks * o->tick_us);
    raft_index applied = applier_index(p->applier);
    raft_index known = MAX(raft_commit_index(node_raft(p->node)), applied);
    bool is_behind = is_older(c, &c->commit_times, applied + 1, bound_us) &&
                     (is_older(c, &c->commit_times, known + 1, bound_us) ||
                      is_behind_each_quorum(p, bound_us));

    return is_behind ? cluster_now(c) - c->commit_times.us[applied + 1] : 0;
}

uint64_t staleness_behind_us(const struct process *p)
{
    return behind_us(p, 0);
}

void check_staleness(const struct process *p, uint64_t behind_us,
                     const char *what)
{
    p->cluster->stats.liveness_signals++;
    if (behind_us > 0) {
        oracle_fail(&p->cluster->oracle,
                    "E5: n%" PRIu64 " sends %s, and has not applied an entry "
                    "that was committed %" PRIu64 " ms earlier",
                    p->id, what, behind_us / 1000);
    }
}

/* A member that is behind at two ticks in a row, by the longer bound, was not
 * in sync in between, unless it was paused. */
static void check_stream(struct process *p, struct client_call *a)
{
    struct cluster *c = p->cluster;
    bool was_paused =
        p->paused_until_us + 2 * c->options.tick_us >= cluster_now(c);

    if (!a->requires_leader || was_paused || behind_us(p, SPARE_TICKS) == 0) {
        a->ticks_behind = 0;
        return;
    }
    c->stats.streams_behind += a->ticks_behind++ == 0;
    if (a->ticks_behind >
        BOUND_ELECTIONS * c->options.raft.election_ticks + SPARE_TICKS) {
        oracle_fail(&c->oracle,
                    "E5: n%" PRIu64 " keeps a stream open, and has been "
                    "behind for %u ticks",
                    p->id, a->ticks_behind);
    }
}

void staleness_tick(struct process *p)
{
    calls_each_client_call(p, check_stream);
}
