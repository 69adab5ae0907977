/*
 * minority.c - a paused or slow minority, and the latency at the other members.
 */
#include "tests/sim/node/minority.h"

#include <inttypes.h>
#include <stdio.h>

#include "tests/sim/node/cluster.h"

/*
 * The bound allows for two failovers, because a cluster of five may lose the
 * successor too. It is well below the long election timeout and the longest
 * fault, so a request that waits for either of them violates it.
 */
#define BOUND_US 2000000
#define LONG_ELECTION_US 5000000
#define DEFAULT_ELECTION_US 1000000
#define SLOW_BATCH_MAX_US 4000000
#define SLOW_PERIOD_MAX_US 12000000

#define TICK_US 50000
/* A pause of about this length ends during the election that it causes. */
#define SUSPECT_US 300000
#define CATCH_UP_US 1000000
/* STALL_MS in server/api/pawllease.c. */
#define RENEW_STALL_US 200000

void minority_set_base_options(struct run_options *o, unsigned n_nodes)
{
    const struct run_options drawn = *o;

    *o = (struct run_options){
        .seed = drawn.seed,
        .n_nodes = n_nodes,
        .n_slots = n_nodes,
        .n_clients = 8,
        .length_us = 40000000,
        .fault_every_us = 1000000,
        .tick_us = TICK_US,
        .slowdown = 1,
        .raft = {.heartbeat_ticks = 2,
                 .election_ticks = LONG_ELECTION_US / TICK_US},
        .net = {.delay_min_us = 100, .delay_max_us = 2000},
        .disk_min_us = 1000,
        .disk_max_us = 20000,
        .think_us = 200000,
        .client_timeout_us = 3 * BOUND_US,
        .request_timeout_ms = 7000,
        .ttl_max_s = 10,
        .lock_client_percent = 40,
        .log_keep_entries = LOG_IS_KEPT,
        .sector_size = drawn.sector_size,
        .wal_pages = drawn.wal_pages,
        .snapshot_rate = drawn.snapshot_rate,
        .fragment_bytes = drawn.fragment_bytes,
        .write_percent = drawn.write_percent,
        .data_size_max = 100,
        .n_keys = drawn.n_keys,
        .n_locks = drawn.n_locks,
    };
}

void minority_draw(struct run_options *o)
{
    struct rng g;

    rng_init(&g, o->seed ^ 0x6d696e6f72697479);
    if (rng_below(&g, 16) > 0) {
        return;
    }
    minority_set_base_options(o, rng_below(&g, 2) ? 3 : 5);
    o->has_slow_minority = true;
    /* A lock waiter queries the leader only after two election timeouts. */
    if (rng_below(&g, 2)) {
        o->raft.election_ticks = DEFAULT_ELECTION_US / TICK_US;
    }
}

/* ---- faults -------------------------------------------------------------- */

static bool is_affected(const struct process *p)
{
    return cluster_now(p->cluster) < p->minority_fault.recovered_us;
}

static bool may_affect_another(const struct cluster *c)
{
    unsigned n = 1;

    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (!process_is_up(p) || applier_term(p->applier) <= 1) {
            return false; /* the cluster is still bootstrapping */
        }
        n += is_affected(p);
    }
    return 2 * n < c->n_slots;
}

void minority_inject(struct cluster *c, struct process *p)
{
    struct minority_fault *f = &p->minority_fault;

    if (is_affected(p) || !may_affect_another(c)) {
        return;
    }
    if (c->stats.minority_faults++ == 0) {
        c->minority_since_us = cluster_now(c);
    }
    *f = (struct minority_fault){.until_us = cluster_now(c)};
    if (cluster_chance(c, 200000)) {
        f->disk_us = cluster_between(c, 1, SLOW_BATCH_MAX_US);
        f->until_us += cluster_between(c, 1, SLOW_PERIOD_MAX_US);
    } else {
        f->until_us += cluster_chance(c, 700000)
                           ? cluster_between(c, SUSPECT_US, 3 * SUSPECT_US / 2)
                           : cluster_between(c, 1, PAUSE_US);
        process_pause(p, f->until_us, false);
    }
    f->recovered_us = f->until_us + f->disk_us + CATCH_UP_US;
    c->stalled_until_us = MAX(c->stalled_until_us, f->recovered_us);
    TRACE(c, "n%" PRIu64 " %s until %" PRIu64 " us", p->id,
          f->disk_us > 0 ? "has a slow disk" : "pauses", f->until_us);
}

uint64_t minority_disk_us(const struct process *p)
{
    const struct minority_fault *f = &p->minority_fault;

    return cluster_now(p->cluster) < f->until_us ? f->disk_us : 0;
}

/* ---- the invariant ------------------------------------------------------- */

/* Returns since when the key of a lock request has held its lock, or the
 * present time if it does not hold it. */
static uint64_t held_since_us(struct cluster *c, const struct op *op)
{
    const struct model_pair *pair;
    char key[2 * MODEL_KEY_SIZE];

    (void)snprintf(key, sizeof key, "%s/%" PRIx64, op->key,
                   (uint64_t)op->lease);
    pair = model_at(&c->model, key, c->model.revision);
    for (size_t i = 0; pair != nullptr && i < c->elections.n; i++) {
        if (c->elections.hold_periods[i].token == pair->create_revision) {
            c->stats.timed_grants++;
            return c->elections.hold_periods[i].begin_us;
        }
    }
    return cluster_now(c);
}

/*
 * Returns true if a Renew call has stalled, for example during a failover, and
 * has therefore reported its lease as not confirmed. The client retries it.
 */
static bool is_partial_renewal(const struct op *op, const struct attempt *a,
                               uint64_t took_us)
{
    return op->kind == OP_RENEW && a->answer.ttl_s < 0 &&
           took_us >= RENEW_STALL_US;
}

void minority_check(struct process *p, uint64_t attempt, uint64_t arrived_us)
{
    struct cluster *c = p->cluster;
    const struct attempt *a = &c->attempts[attempt];
    struct op *op = &c->ops[a->op];
    bool has_failed = a->answer.not_applied || a->answer.unknown;
    uint64_t from_us =
        op->unconfirmed_since_us != 0 ? op->unconfirmed_since_us : arrived_us;

    op->unconfirmed_since_us = 0; /* a retry at a faulty member is not timed */
    if (c->minority_since_us == 0 || arrived_us < c->minority_since_us ||
        arrived_us < p->minority_fault.recovered_us) {
        return;
    }
    if (op->kind == OP_ACQUIRE && !op->try_only && !op->queue_only) {
        uint64_t held_us = held_since_us(c, op);

        from_us = MAX(from_us, held_us);
    } else if (is_partial_renewal(op, a, cluster_now(c) - arrived_us)) {
        op->unconfirmed_since_us = from_us;
        has_failed = false;
    }
    c->stats.timed_requests++;
    if (has_failed || cluster_now(c) - from_us > BOUND_US) {
        oracle_fail(&c->oracle,
                    "O12: only a minority is slow, but %s #%" PRIu64
                    " at n%" PRIu64 " %s %" PRIu64 " ms",
                    op_name(op->kind), a->op, p->id,
                    has_failed ? "fails after" : "takes",
                    (cluster_now(c) - from_us) / 1000);
    }
}
