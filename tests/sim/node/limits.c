/*
 * limits.c - members with different limits, and what must work in spite of
 * them.
 */
#include "tests/sim/node/limits.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "server/node/state.h"
#include "server/snapshot/internal.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/convergence.h"
#include "tests/sim/node/trimming.h"

/* No data fits into this quota. */
#define TINY_BYTES 1
/* All data fits into this one. pawld always has a memory quota, so a member
 * without one would not report the change. */
#define HUGE_BYTES UINT32_MAX
/* The mean lifetime of a short-lived read replica. */
#define REPLICA_LIFETIME_US 3000000
/* The delay between two attempts of an operator's request. */
#define RETRY_US 200000

/* ---- the limits of machines ---------------------------------------------- */

/* The lowest quota of the run, a higher one, or none. */
static uint64_t draw_quota(struct cluster *c, uint64_t lowest)
{
    static const unsigned percents[] = {100, 100, 100, 110, 200, 0};

    return lowest * percents[rng_below(&c->rng, ARRAY_LENGTH(percents))] / 100;
}

void limits_draw(struct cluster *c)
{
    const struct run_options *o = &c->options;

    for (unsigned i = 0; o->has_limits && i < c->n_slots; i++) {
        struct limits *l = &c->processes[i].limits;

        l->memory_quota_bytes = draw_quota(c, o->memory_quota_bytes);
        l->backend_quota_bytes = draw_quota(c, o->backend_quota_bytes);
        l->lacks_space_to_send = cluster_chance(c, 600000);
        l->lacks_space_to_receive = cluster_chance(c, 200000);
        l->is_short_lived = cluster_chance(c, 300000);
        if (i >= o->n_nodes && cluster_chance(c, 400000)) {
            l->memory_quota_bytes = TINY_BYTES;
        }
    }
}

static const struct member *member_of(const struct process *p)
{
    return members_find(applier_member_set(p->cluster->reference), p->id);
}

/* True if the member was never a voter, in any log. */
static bool is_learner(const struct process *p)
{
    const struct configs *all = &p->cluster->oracle.configs;

    for (size_t i = 0; i < all->n; i++) {
        if (seen_config_votes(&all->items[i], p->id)) {
            return false;
        }
    }
    return member_of(p) != nullptr;
}

static bool is_read_replica(const struct process *p)
{
    return is_learner(p) && !member_of(p)->auto_promote;
}

bool limits_keep_down(const struct process *p)
{
    return p->limits.stays_down && is_read_replica(p);
}

/* Could another member send a snapshot that is as new as that of p? */
static bool has_other_source(const struct process *p)
{
    const struct cluster *c = p->cluster;

    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *q = &c->processes[i];

        if (!q->limits.lacks_space_to_send && process_is_up(q) &&
            member_of(q) != nullptr && !q->corruption.diverged &&
            q->applied >= p->saved) {
            return true;
        }
    }
    return false;
}

/* After the faults the operator frees space, but only if no other member can
 * send the snapshot. */
bool limits_have_space(const struct process *p, const char *name)
{
    if (strncmp(name, "snapshot", strlen("snapshot")) != 0) {
        return true;
    }
    if (p->daemon != nullptr && p->daemon->snapshots->incoming != nullptr) {
        return !p->limits.lacks_space_to_receive || !is_learner(p);
    }
    if (!p->limits.lacks_space_to_send) {
        return true;
    }
    return p->cluster->faults_over && !has_other_source(p);
}

/* ---- running members ----------------------------------------------------- */

/* The health check of a member fails while it considers any member full. */
static void check_health(struct process *p)
{
    struct cluster *c = p->cluster;

    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *q = &c->processes[i];

        if (q != p && is_learner(q) && !node_is_voter(p->node, q->id) &&
            service_member_is_full(p->daemon->service, q->id)) {
            oracle_fail(&c->oracle,
                        "O12: n%" PRIu64 " is not healthy, because the learner "
                        "n%" PRIu64 " is full",
                        p->id, q->id);
        }
    }
}

/* A tiny member has become a voter. That is possible while the store is empty.
 * The counter is never deleted. */
static void check_promotion(const struct process *p)
{
    struct cluster *c = p->cluster;
    const struct seen_config *s = c->oracle.configs.items;

    while (!seen_config_names(s, p->id)) {
        s++;
    }
    if (s->index <= c->model.index &&
        model_at(&c->model, "c/n", c->model.outcomes[s->index].revision) !=
            nullptr) {
        oracle_fail(&c->oracle,
                    "C8: n%" PRIu64 " was too small when it was added, and "
                    "is promoted",
                    p->id);
    }
}

static void enlarge(struct process *p)
{
    TRACE(p->cluster, "machine %u gets more memory and disk", p->slot + 1);
    p->limits = (struct limits){.memory_quota_bytes = HUGE_BYTES};
}

bool limits_tick(struct process *p)
{
    struct cluster *c = p->cluster;

    if (!c->options.has_limits) {
        return true;
    }
    check_health(p);
    if (p->limits.memory_quota_bytes == TINY_BYTES && member_of(p) != nullptr &&
        !is_learner(p)) {
        check_promotion(p);
        enlarge(p);
        process_stop(p);
        return false;
    }
    if (!is_read_replica(p)) {
        return true;
    }
    /* A machine has no member id yet when its flags are set. */
    p->daemon->service->config.is_read_replica = true;
    if (c->faults_over || !p->limits.is_short_lived ||
        cluster_between(c, 1, REPLICA_LIFETIME_US) > c->options.tick_us) {
        return true;
    }
    TRACE(c, "the read replica n%" PRIu64 " dies", p->id);
    c->stats.dead_replicas++;
    p->limits.stays_down = true;
    process_kill(p, true);
    return false;
}

/* The operator leaves a read replica down, or starts it again as it is. A
 * member that is to become a voter gets a larger machine, sooner or later. */
void limits_record_too_small(struct process *p)
{
    struct cluster *c = p->cluster;

    TRACE(c, "n%" PRIu64 " is too small", p->id);
    c->stats.too_small_exits++;
    if (!c->faults_over && cluster_chance(c, 500000)) {
        return;
    }
    if (is_read_replica(p)) {
        p->limits.stays_down = true;
    } else {
        enlarge(p);
    }
}

/* ---- the oracle ---------------------------------------------------------- */

static bool is_near(uint64_t bytes, uint64_t quota)
{
    return quota > 0 && bytes >= quota / 10 * 9;
}

/* May the quota of a voter reject a put? */
static bool is_a_voter_full(const struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (process_is_up(p) && member_of(p) != nullptr && !is_learner(p) &&
            (is_near(applier_memory_bytes(p->applier),
                     p->limits.memory_quota_bytes) ||
             is_near(statedb_data_bytes(p->start->dir.statedb) +
                         node_unwritten_bytes(p->node),
                     p->limits.backend_quota_bytes))) {
            return true;
        }
    }
    return false;
}

/* An empty store fits even into the tiny quota. */
static bool is_too_small(const struct process *p)
{
    return p->limits.memory_quota_bytes == TINY_BYTES &&
           kv_quota_usage(applier_kv(p->applier),
                          applier_memory_bytes(p->applier)) > 0;
}

/* All members have applied and saved the log. A learner that is too small has
 * stopped. */
static bool is_settled(const struct cluster *c)
{
    if (!cluster_has_no_open_op(c) || !convergence_is_reached(c, nullptr, 0)) {
        return false;
    }
    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (process_is_up(p) && member_of(p) != nullptr &&
            (p->saved != p->applied || is_too_small(p))) {
            return false;
        }
    }
    return true;
}

static bool has_no_leases(const struct cluster *c)
{
    return c->model.n_leases == 0;
}

/*
 * Retry a request until it succeeds. `when` is a part of the failure message.
 */
static void request(struct cluster *c, struct op op, uint64_t bound_us,
                    const char *when)
{
    uint64_t end_us = cluster_now(c) + bound_us;

    while (!c->oracle.failed) {
        size_t number = c->n_ops;
        const struct op *done;

        session_start(c, 0, &op);
        cluster_run_until(c, UINT64_MAX, cluster_has_no_open_op);
        done = &c->ops[number];
        if (done->end == OP_DONE && (done->answer.status == ST_OK ||
                                     done->answer.status == ST_COMPACTED)) {
            return;
        }
        /* A client that has given up may still add a guard at any time. */
        if (done->answer.status == ST_GUARDED && c->model.n_guards > 0) {
            struct op removal = {.kind = OP_GUARD};

            memcpy(removal.key, c->model.guards[0].prefix, sizeof removal.key);
            request(c, removal, bound_us, when);
            continue;
        }
        if (cluster_now(c) >= end_us) {
            oracle_fail(&c->oracle, "O12: a %s fails %s: %s", op_name(op.kind),
                        when,
                        status_text(c->attempts[done->attempt].answer.status));
        }
        cluster_run_until(c, cluster_now(c) + RETRY_US, nullptr);
    }
}

/*
 * Follow the procedure of docs/operate/compaction.md for an exceeded quota.
 * Only the counter is kept.
 */
static void free_space(struct cluster *c, uint64_t bound_us)
{
    static const char when[] = "at the quota";
    struct op op;

    cluster_expect(c, bound_us + (uint64_t)c->options.ttl_max_s * 2000000,
                   has_no_leases, "leases expire at the quota");
    for (const char *prefix = "kegl"; *prefix != '\0'; prefix++) {
        op = (struct op){.kind = OP_DELETE, .attacks_queue = *prefix == 'l'};
        (void)snprintf(op.key, sizeof op.key, "%c/", *prefix);
        (void)snprintf(op.key_end, sizeof op.key_end, "%c0", *prefix);
        request(c, op, bound_us, when);
    }
    op = (struct op){.kind = OP_COMPACT, .revision = c->model.revision};
    request(c, op, bound_us, when);
    trimming_free_prefixes(c, bound_us);
}

static void put(struct cluster *c, uint64_t bound_us, const char *when)
{
    request(c, (struct op){.kind = OP_PUT, .key = "put", .value = "v"},
            bound_us, when);
}

static void remove_limits(struct cluster *c)
{
    TRACE(c, "the operator removes all limits");
    for (unsigned i = 0; i < c->n_slots; i++) {
        struct process *p = &c->processes[i];

        p->limits = (struct limits){};
        p->flags.memory_quota_bytes = p->flags.quota_bytes = 0;
        if (process_is_up(p)) {
            process_stop(p);
        }
    }
}

void limits_check(struct cluster *c, uint64_t bound_us)
{
    static const char claim[] =
        "all members catch up, or stop if they are too small";

    if (!c->options.has_limits) {
        return;
    }
    c->requests_over = true;
    /* A write of a client that has given up may still be in the network. */
    cluster_run_until(c, cluster_now(c) + c->options.net.spike_max_us, nullptr);
    cluster_expect(c, bound_us, is_settled, claim);
    trimming_expect_limit(c, bound_us);
    if (is_a_voter_full(c)) {
        c->stats.quotas_freed++;
        free_space(c, bound_us);
        put(c, bound_us, "after deletes and a compaction");
    } else {
        put(c, bound_us, "although no voter is near its quota");
    }
    cluster_expect(c, bound_us, is_settled, claim);
    if (c->oracle.failed) {
        return;
    }
    remove_limits(c);
    c->requests_over = false;
    c->faults_over_index = (raft_index)c->n_ops;
    for (unsigned k = 0; k < c->options.n_clients; k++) {
        cluster_put(c, EVENT_CLIENT, k, 0, 0, 0);
    }
}
