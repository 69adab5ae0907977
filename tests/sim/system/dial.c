/*
 * dial.c - name lookups and handshakes in simulated time.
 */
#include "tests/sim/system/dial.h"

#include <stdio.h>
#include <string.h>

#include "raft/base.h"
#include "tests/sim/node/cluster.h"

#define HANDSHAKE_ROUND_TRIPS 3
/* A cached address is used after this delay, as in proto/rpc/channel.c. */
#define KNOWN_ADDRESS_US 100000
/* The resolver asks the second name server after this time. */
#define SLOW_LOOKUP_US 5000000

struct dial_name {
    char address[32];
    bool is_known; /* a lookup has succeeded */
    /* The last lookup. */
    uint64_t started_us, done_us;
    bool succeeds;
};

void dial_names_release(struct dial_names *names)
{
    raft_mem_free(names->list);
}

static uint64_t between(struct rng *g, uint64_t low, uint64_t high)
{
    return low + rng_below(g, high - low + 1);
}

/* The election timeout becomes at least three to ten round trips. */
static uint64_t draw_distance(struct run_options *o, struct rng *g)
{
    uint64_t election_us = o->raft.election_ticks * o->tick_us;

    o->round_trip_us = between(g, 100, 1000) * 1000;
    o->net.delay_max_us = o->round_trip_us / 2;
    o->net.delay_min_us = o->net.delay_max_us / 10 * between(g, 5, 10);
    return between(g, 3, 10) * o->round_trip_us / election_us + 1;
}

uint64_t dial_draw(struct run_options *o)
{
    struct rng g;

    rng_init(&g, o->seed ^ 0x6469616c); /* the other options stay the same */
    if (rng_below(&g, 6) == 0) {
        o->lookup_us = rng_below(&g, 4) ? SLOW_LOOKUP_US : 1000;
        o->lookup_failure =
            rng_below(&g, 2) ? 0 : (uint32_t)between(&g, 1, 900000);
    }
    return rng_below(&g, 6) == 0 ? draw_distance(o, &g) : 1;
}

bool dial_is_simulated(const struct run_options *o)
{
    return o->round_trip_us > 0 || o->lookup_us > 0;
}

uint64_t dial_retry_us(const struct run_options *o, uint64_t tries)
{
    return dial_is_simulated(o) && tries > 1 ? o->tick_us : 0;
}

static struct dial_name *find_name(struct dial_names *names,
                                   const char *address)
{
    struct dial_name *name;

    for (size_t i = 0; i < names->n; i++) {
        if (strcmp(names->list[i].address, address) == 0) {
            return &names->list[i];
        }
    }
    names->list =
        raft_mem_realloc(names->list, ++names->n, sizeof *names->list);
    name = &names->list[names->n - 1];
    *name = (struct dial_name){};
    (void)snprintf(name->address, sizeof name->address, "%s", address);
    return name;
}

/* Lookups stop failing with the other faults, but they stay slow. */
static void look_up(struct cluster *c, struct dial_name *name)
{
    if (name->done_us > cluster_now(c)) {
        return; /* the last one still runs */
    }
    name->is_known |= name->succeeds;
    name->started_us = cluster_now(c);
    name->done_us = name->started_us + c->options.lookup_us;
    name->succeeds =
        c->faults_over || !cluster_chance(c, c->options.lookup_failure);
    c->stats.lookups++;
    c->stats.failed_lookups += !name->succeeds;
}

/*
 * The first part of dial(): wait for an address. *end_us is the current time at
 * first.
 */
static const char *resolve(struct cluster *c, struct dial_name *name,
                           uint64_t timeout_us, uint64_t *end_us)
{
    look_up(c, name);
    if (name->is_known) {
        uint64_t at_us = name->started_us + KNOWN_ADDRESS_US;

        at_us = name->done_us < at_us ? name->done_us : at_us;
        *end_us = at_us > *end_us ? at_us : *end_us;
        return nullptr;
    }
    if (name->done_us > *end_us + timeout_us) {
        *end_us += timeout_us;
        return "the DNS lookup has no response yet";
    }
    *end_us = name->done_us;
    return name->succeeds ? nullptr : "the DNS lookup has failed";
}

const char *dial(struct process *p, struct dial_names *names,
                 const char *address, uint64_t timeout_ms, uint64_t *end_us)
{
    struct cluster *c = p->cluster;
    const struct net_quality *q = &c->net.quality;
    uint64_t timeout_us = timeout_ms * 1000 * 1000000 / p->rate_ppm;
    uint64_t handshake_us =
        2 * cluster_between(c, q->delay_min_us, q->delay_max_us) *
        HANDSHAKE_ROUND_TRIPS;
    const char *error = nullptr;

    ASSERT(timeout_ms > 0);
    *end_us = cluster_now(c);
    if (c->options.lookup_us > 0) {
        error = resolve(c, find_name(names, address), timeout_us, end_us);
    }
    if (error != nullptr) {
        return error;
    }
    if (handshake_us > timeout_us) {
        *end_us += timeout_us;
        return "the handshake timed out";
    }
    *end_us += handshake_us;
    c->stats.distant_connections += c->options.round_trip_us > 0;
    return nullptr;
}
