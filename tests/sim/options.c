/*
 * options.c - a run's options from its seed.
 */
#include "tests/sim/options.h"

#include <inttypes.h>
#include <stdio.h>

#include "tests/sim/node/minority.h"
#include "tests/sim/node/slow_quorum.h"
#include "tests/sim/node/volumes.h"
#include "tests/sim/system/dial.h"

static uint64_t between(struct rng *g, uint64_t low, uint64_t high)
{
    return low + rng_below(g, high - low + 1);
}

/*
 * Draw the weight of a kind of fault. In half of the runs it is 0, and the
 * fault does not occur.
 */
static unsigned weight(struct rng *g)
{
    return rng_below(g, 2) ? 0 : (unsigned)between(g, 1, 10);
}

/* Draw a number such that each power of two is equally likely. */
static uint64_t log_between(struct rng *g, uint64_t low, uint64_t high)
{
    unsigned first = 0, last = 0;
    uint64_t from, to;

    for (; first < 63 && low >> (first + 1) > 0; first++) {
    }
    for (; last < 63 && high >> (last + 1) > 0; last++) {
    }
    first = (unsigned)between(g, first, last);
    from = UINT64_C(1) << first;
    to = 2 * from - 1;
    return between(g, from > low ? from : low, to < high ? to : high);
}

/*
 * Scale a duration, given for an election timeout of 100 ms, by a random
 * factor. A cluster with long timeouts may have slow machines, or fast ones.
 */
static uint64_t stretched(const struct run_options *o, struct rng *g,
                          uint64_t us)
{
    uint64_t most = o->time_unit_us / 10; /* in thousandths */

    return us * (most <= 1000 ? most : log_between(g, 1000, most)) / 1000;
}

/*
 * Scale a duration so that it is the same number of election timeouts in every
 * run.
 */
static uint64_t scaled(const struct run_options *o, uint64_t us)
{
    return us * o->time_unit_us / 10000;
}

static void draw_raft(struct run_options *o, struct rng *g)
{
    struct raft_options *c = &o->raft;

    raft_options_defaults(c);
    c->election_ticks = (unsigned)between(g, 8, 12);
    c->heartbeat_ticks = (unsigned)between(g, 1, 3);
    if (rng_below(g, 2)) { /* small limits are reached often */
        c->append_bytes_max = rng_below(g, 2) ? 1 : between(g, 1, 2000);
        c->inflight_messages_max = between(g, 1, 8);
        c->inflight_bytes_max = between(g, 1, 8000);
        c->uncommitted_bytes_max = between(g, 1000, 20000);
    }
    o->no_pre_vote = rng_below(g, 8) == 0;
    o->no_check_quorum = rng_below(g, 8) == 0;
}

/*
 * Draw the pace. Some clusters elect a leader in 50 ms, and others take hours.
 */
static void draw_pace(struct run_options *o, struct rng *g)
{
    struct raft_options *c = &o->raft;

    o->tick_us = log_between(g, 5, 60000) * 1000;
    if (rng_below(g, 4) == 0) {
        c->election_ticks = (unsigned)log_between(g, 5, 120);
        c->heartbeat_ticks = (unsigned)between(g, 1, c->election_ticks / 4);
    }
    /* Whole nodes always have pawld's value; this one is for the core alone. */
    c->suspect_ticks = c->heartbeat_ticks * (unsigned)between(g, 2, 5);
    o->time_unit_us = o->tick_us * c->election_ticks / 10;
    c->disk_stall_ticks =
        rng_below(g, 2) ? 0 : (unsigned)between(g, 5, 5 * c->election_ticks);
}

static void draw_net(struct run_options *o, struct rng *g)
{
    struct net_quality *q = &o->net;

    q->delay_min_us = between(g, 50, 1000);
    q->delay_max_us = q->delay_min_us + stretched(o, g, between(g, 0, 20000));
    q->spike_max_us = q->delay_max_us + scaled(o, between(g, 100000, 3000000));
    q->loss = rng_below(g, 2) ? 0 : (uint32_t)between(g, 0, 300000);
    q->duplication = rng_below(g, 2) ? 0 : (uint32_t)between(g, 0, 500000);
    q->delay_spike = rng_below(g, 2) ? 0 : (uint32_t)between(g, 0, 50000);
}

static void draw_disk(struct run_options *o, struct rng *g)
{
    o->sector_size = rng_below(g, 2) ? 512 : 4096;
    o->wal_pages = (unsigned)between(g, 16, 80);
    o->disk_min_us = between(g, 10, 200);
    o->disk_max_us =
        o->disk_min_us +
        stretched(o, g, between(g, 0, rng_below(g, 4) ? 5000 : 100000));
    o->disk_stall = rng_below(g, 2) ? 0 : (uint32_t)between(g, 0, 20000);
    o->disk_stall_max_us =
        o->disk_max_us + scaled(o, between(g, 100000, 5000000));
    o->disk.read_error = 100;
    o->disk.write_error = rng_below(g, 2) ? 0 : (uint32_t)between(g, 1, 10000);
    o->disk.sync_error = rng_below(g, 2) ? 0 : (uint32_t)between(g, 1, 200000);
    o->disk.full = rng_below(g, 2) ? 0 : (uint32_t)between(g, 1, 300000);
}

static void draw_clocks(struct run_options *o, struct rng *g)
{
    o->drift_permille = between(g, 0, rng_below(g, 4) ? 100 : 800);
    switch (rng_below(g, 6)) {
    case 0:
        o->uptime_ticks = (UINT64_C(1) << 31) - between(g, 0, 2000);
        break;
    case 1:
        o->uptime_ticks = (UINT64_C(1) << 32) - between(g, 0, 2000);
        break;
    default:
        break;
    }
}

static void draw_snapshots(struct run_options *o, struct rng *g)
{
    o->compact_every = rng_below(g, 3) ? log_between(g, 2, 100) : 0;
    o->compacts_early = rng_below(g, 3) > 0;
    o->keep_entries = log_between(g, 1, 32) - 1;
    o->snapshot_max_us = stretched(o, g, between(g, 1000, 500000));
    o->snapshot_loss = rng_below(g, 2) ? 0 : (uint32_t)between(g, 0, 500000);
    o->snapshot_duplication =
        rng_below(g, 2) ? 0 : (uint32_t)between(g, 0, 500000);
    o->install_failure = rng_below(g, 2) ? 0 : (uint32_t)between(g, 0, 300000);
    o->install_crash = rng_below(g, 2) ? 0 : (uint32_t)between(g, 0, 300000);
}

static void draw_members(struct run_options *o, struct rng *g)
{
    static const unsigned sizes[] = {1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 6, 7};

    o->n_nodes = sizes[rng_below(g, sizeof sizes / sizeof sizes[0])];
    o->n_slots = o->n_nodes;
    if (rng_below(g, 2)) {
        o->change_every_us = scaled(o, log_between(g, 100000, 3000000));
        o->n_slots += (unsigned)between(g, 0, NODES_MAX - o->n_nodes);
        /*
         * Without pre-vote, a removed member that has not learned of its
         * removal keeps asking for votes.
         */
        o->no_pre_vote = false;
    }
}

static void draw_fault_weights(struct run_options *o, struct rng *g)
{
    o->fault_every_us =
        rng_below(g, 10) ? scaled(o, log_between(g, 20000, 2000000)) : 0;
    o->kills = weight(g);
    o->power_failures = weight(g);
    o->pauses = weight(g);
    o->partitions = weight(g);
    o->one_way = weight(g);
    o->clogs = weight(g);
    o->bad_disks = weight(g);
    o->transfers = weight(g);
    o->isolating_transfers = weight(g);
    o->connection_losses = weight(g);
    o->clocks = weight(g);
    o->pause_between = rng_below(g, 4) ? 0 : (uint32_t)between(g, 1, 2000);
    o->leader_fault_percent =
        rng_below(g, 2) ? 0 : (unsigned)between(g, 10, 90);
    o->candidate_pause_percent =
        rng_below(g, 4) ? 0 : (unsigned)between(g, 1, 20);
}

static void draw_clients(struct run_options *o, struct rng *g)
{
    o->n_clients = (unsigned)between(g, 1, 12);
    o->think_us = scaled(o, between(g, 1000, 200000));
    o->client_timeout_us = scaled(o, between(g, 200000, 3000000));
    o->write_percent = (unsigned)between(g, 20, 90);
    o->data_size_max = rng_below(g, 3) ? 100 : 6000;
}

/*
 * Some runs focus on deposed leaders: they are repeatedly isolated just when
 * another member takes over, and clients read from them.
 */
static void draw_deposed_leaders(struct run_options *o, struct rng *g)
{
    if (rng_below(g, 6) == 0) {
        static const unsigned bounds[] = {0, 100, 300, 500};

        o->no_check_quorum = rng_below(g, 2);
        o->drift_permille = bounds[rng_below(g, 4)];
        if (rng_below(g, 2)) { /* the members change too */
            o->no_pre_vote = false;
            o->change_every_us = scaled(o, log_between(g, 50000, 1000000));
        }
        if (rng_below(g, 3) == 0) {
            o->uptime_ticks = (UINT64_C(1) << 32) - between(g, 0, 1000);
        }
        o->separate_readers = true;
        o->n_clients += 4;
        o->candidate_pause_percent = rng_below(g, 2) ? 0 : 30;
        o->isolating_transfers = 20;
        o->clocks = 5;
        o->fault_every_us = scaled(o, between(g, 100000, 1000000));
        o->think_us = scaled(o, between(g, 1000, 20000));
        o->client_timeout_us = scaled(o, between(g, 100000, 300000));
        o->pause_between = rng_below(g, 2) ? 0 : 5000;
        if (o->n_nodes < 3) {
            o->n_nodes = 3;
            o->n_slots = o->n_slots < 3 ? 3 : o->n_slots;
        }
    }
}

/*
 * A few runs are long and mostly quiet. They find bugs that need only time.
 */
static void draw_length(struct run_options *o, struct rng *g)
{
    if (rng_below(g, 100)) {
        o->length_us = o->time_unit_us * between(g, 300, 1500);
        return;
    }
    o->length_us = o->time_unit_us * between(g, 5000, 20000);
    o->fault_every_us = scaled(o, log_between(g, 1000000, 60000000));
    o->think_us *= 20;
    o->lazy_clocks = true;
}

/*
 * The lowest stall limit that a merely busy disk does not reach: a batch may
 * wait for another batch and for compactions, and the clock may be fast. With a
 * lower limit, leaders would transfer their leadership forever, and nothing
 * would commit.
 */
static unsigned stall_ticks_min(const struct run_options *o,
                                uint64_t drift_permille)
{
    uint64_t us = 5 * o->disk_max_us * (1000 + drift_permille) / 1000;

    return (unsigned)(us / o->tick_us) + 2;
}

static void outlast_disk(struct run_options *o)
{
    unsigned least = stall_ticks_min(o, o->drift_permille);

    if (o->raft.disk_stall_ticks > 0 && o->raft.disk_stall_ticks < least) {
        o->raft.disk_stall_ticks = least;
    }
}

void options_draw(struct run_options *o, uint64_t seed)
{
    struct rng g;

    *o = (struct run_options){.seed = seed};
    rng_init(&g, seed);
    draw_raft(o, &g);
    draw_pace(o, &g);
    draw_net(o, &g);
    draw_disk(o, &g);
    draw_clocks(o, &g);
    draw_snapshots(o, &g);
    draw_members(o, &g);
    draw_fault_weights(o, &g);
    draw_clients(o, &g);
    draw_deposed_leaders(o, &g);
    o->lazy_clocks = rng_below(&g, 2);
    o->batches_input = rng_below(&g, 4) > 0;
    draw_length(o, &g);
    outlast_disk(o);
}

/*
 * Draw the options that the targets `core` and `node` share, for ticks of 10
 * ms.
 */
static void draw_common(struct run_options *o, uint64_t seed)
{
    struct rng g;

    *o = (struct run_options){.seed = seed};
    rng_init(&g, seed);
    o->tick_us = o->time_unit_us = 10000;
    draw_raft(o, &g);
    draw_net(o, &g);
    draw_disk(o, &g);
    o->drift_percent = (unsigned)between(&g, 0, 10);
    o->compact_every = rng_below(&g, 3) ? between(&g, 5, 100) : 0;
    draw_fault_weights(o, &g);
    draw_clients(o, &g);
}

static bool has_corruption(const struct run_options *o)
{
    return o->bit_flips > 0 || o->misdirected > 0 || o->lost_writes > 0 ||
           o->disjoint > 0 || o->divergences > 0;
}

/*
 * In some runs all timeouts are longer by one factor, while the machines stay
 * as fast. Runs with membership changes or corruption are left out, because
 * those depend on fixed times. Members that are far apart always need longer
 * timeouts.
 */
static void draw_slowdown(struct run_options *o, struct rng *g)
{
    bool has_own_pace =
        o->change_every_us > 0 || o->wipes > 0 || has_corruption(o);
    uint64_t factor =
        has_own_pace || rng_below(g, 3) ? 1 : log_between(g, 2, 400);
    uint64_t for_distance = dial_draw(o);

    factor = o->round_trip_us > 0 ? for_distance : factor;
    o->slowdown = factor;
    o->tick_us *= factor;
    o->length_us *= factor;
    o->think_us *= factor;
    /* Fast machines no longer limit the number of requests, so the delays must.
     */
    if (factor > 1 && o->think_us < o->length_us * o->n_clients / 10000) {
        o->think_us = o->length_us * o->n_clients / 10000;
    }
    o->client_timeout_us *= factor;
    o->fault_every_us *= factor;
    o->change_every_us *= factor;
    o->net.spike_max_us *= factor;
    o->disk_stall_max_us *= factor;
    o->request_timeout_ms *= (unsigned)factor;
    o->ttl_max_s *= (int64_t)factor;
    /* The first write that a follower forwards takes six round trips. */
    o->client_timeout_us += 8 * o->round_trip_us;
    o->request_timeout_ms += (unsigned)(8 * o->round_trip_us / 1000);
}

uint64_t options_draw_boot_clock_us(uint64_t seed)
{
    struct rng own, *g = &own;
    static const uint64_t wraps_us[] = {(UINT64_C(1) << 31) * 1000,
                                        (UINT64_C(1) << 32) * 1000};
    uint64_t wrap_us;

    rng_init(g, seed);
    if (rng_below(g, 3) != 0) {
        return between(g, 0, 1000000000);
    }
    wrap_us = wraps_us[rng_below(g, 2)];
    return wrap_us - between(g, 0, 30000000);
}

/*
 * Most runs have no corruption, so any corruption that a member reports in them
 * is a bug.
 */
static void draw_corruption(struct run_options *o, struct rng *g)
{
    if (rng_below(g, 3) > 0) {
        return;
    }
    o->bit_flips = 3 * weight(g);
    o->misdirected = 3 * weight(g);
    o->lost_writes = 3 * weight(g);
    o->disjoint = weight(g);
    o->divergences = weight(g);
    if (rng_below(g, 4) ==
        0) { /* only this kind of corruption, and much of it */
        o->bit_flips = o->misdirected = o->lost_writes = o->divergences = 0;
        o->disjoint = 20;
    }
}

/* Some runs isolate leaders during transfers. In others, clocks differ much. */
static void draw_isolation_or_drift(struct run_options *o, struct rng *g)
{
    if (rng_below(g, 2)) {
        o->isolating_transfers = weight(g);
        if (rng_below(g, 3) == 0) { /* concentrate on deposed leaders */
            o->isolating_transfers = 30;
            o->fault_every_us = between(g, 100, 1000) * 1000;
            o->n_clients = 12;
            o->think_us = between(g, 1, 20) * 1000;
            o->client_timeout_us = between(g, 100, 300) * 1000;
            o->write_percent = 50;
        }
    } else if (rng_below(g, 4) == 0) {
        o->drift_percent = (unsigned)between(g, 10, 40);
    }
}

/*
 * Some leaders transfer their leadership as soon as their disk stalls, some
 * late, and some never.
 */
static void draw_stalls(struct run_options *o, struct rng *g)
{
    unsigned least = stall_ticks_min(o, 10 * o->drift_percent);
    unsigned elections = rng_below(g, 2) ? 5 : (unsigned)between(g, 0, 8);

    while (elections > 0 && elections * o->raft.election_ticks < least) {
        elections++;
    }
    o->disk_stall_timeouts = elections;
}

/*
 * Draw member limits, for a few runs. Members report them each second, so the
 * ticks must be shorter than that.
 */
static void draw_limits(struct run_options *o)
{
    struct rng g;

    rng_init(&g, o->seed ^ 0x6c696d697473);
    if (o->slowdown > 1 || has_corruption(o) || rng_below(&g, 4) > 0) {
        return;
    }
    o->has_limits = true;
    if (rng_below(&g, 2)) {
        o->memory_quota_bytes = log_between(&g, 3000, 30000);
    }
    if (rng_below(&g, 2)) {
        o->backend_quota_bytes = log_between(&g, 50000, 200000);
        o->data_size_max = 6000;
    }
}

/* Every third seed has a cache that holds no value, or only a few. */
static void draw_cache(struct run_options *o)
{
    struct rng g;

    rng_init(&g, o->seed ^ 0x6361636865);
    if (o->seed % 3 == 0) {
        o->cache_bytes = rng_below(&g, 2) ? 1 : (size_t)between(&g, 1000, 8000);
        o->data_size_max = o->data_size_max > 2000 ? o->data_size_max : 2000;
    }
}

/* Other faults would interrupt most outages before their effects show. */
static void keep_only_outages(struct run_options *o)
{
    o->kills = o->power_failures = o->stops = o->pauses = o->suspends = 0;
    o->partitions = o->one_way = o->breaks = o->bad_disks = 0;
    o->transfers = o->isolating_transfers = o->leader_fault_percent = 0;
    o->response_fault_chance = o->stream_break = o->net.delay_spike = 0;
}

/*
 * An outage lasts long, so each kind occurs in only a quarter of the runs. The
 * rules for lost disks assume that a loss is detected soon.
 */
static void draw_outages(struct run_options *o)
{
    struct rng g;

    rng_init(&g, o->seed ^ 0x6f757461676573);
    o->hangs = rng_below(&g, 2) ? 0 : weight(&g);
    if (o->wipes == 0) {
        o->thin_links = rng_below(&g, 2) ? 0 : weight(&g);
        o->freezes = rng_below(&g, 2) ? 0 : weight(&g);
    }
    if (o->hangs + o->thin_links + o->freezes > 0 && rng_below(&g, 3) == 0) {
        keep_only_outages(o);
    }
}

/*
 * A third of the runs retain prefixes, which matters only with compactions.
 * Those would keep the volumes from filling.
 */
static void draw_retention(struct run_options *o)
{
    struct rng g;

    rng_init(&g, o->seed ^ 0x72657461696e6564);
    if (rng_below(&g, 3) > 0) {
        return;
    }
    o->retention_percent = (unsigned)between(&g, 10, 50);
    o->prefix_change_percent = (unsigned)log_between(&g, 1, 30);
    o->compacts_history |= o->volume_bytes == 0;
    if (rng_below(&g, 2)) {
        o->retention_begin_us = between(&g, 0, o->length_us * 3 / 4);
        o->copy_step_pages = 1;
    }
}

void options_draw_cluster(struct run_options *o, uint64_t seed)
{
    static const unsigned sizes[] = {1, 2, 3, 3, 3, 3, 4, 5, 5, 6, 7};
    struct rng g;

    draw_common(o, seed);
    /* All other options differ from the core's run. */
    rng_init(&g, seed ^ 0x636c7573746572);
    o->n_nodes = sizes[rng_below(&g, sizeof sizes / sizeof sizes[0])];
    o->n_clients = (unsigned)between(&g, 1, 12);
    o->tick_us = between(&g, 1, 5) * 10000;
    o->length_us = between(&g, 5, 40) * 1000000;
    o->net.loss = rng_below(&g, 2) ? 0 : (uint32_t)between(&g, 0, 300000);
    /* pawld always uses both pre-vote and check quorum. */
    o->no_pre_vote = o->no_check_quorum = false;
    o->wal_pages = (unsigned)between(&g, 16, 200);
    o->stops = weight(&g);
    o->suspends = weight(&g);
    o->clocks = weight(&g);
    o->breaks = weight(&g);
    o->start_crash = rng_below(&g, 2) ? 0 : (uint32_t)between(&g, 1, 400000);
    o->response_fault_chance =
        rng_below(&g, 2) ? 0 : (uint32_t)between(&g, 1, 30000);
    o->stream_break = rng_below(&g, 2) ? 0 : (uint32_t)between(&g, 1, 50000);
    o->request_timeout_ms = (unsigned)between(&g, 500, 7000);
    o->log_keep_entries = rng_below(&g, 4)
                              ? between(&g, 0, rng_below(&g, 2) ? 5 : 100)
                              : LOG_IS_KEPT;
    o->state_wal_pages = rng_below(&g, 4) ? (unsigned)between(&g, 4, 50) : 0;
    o->n_slots = o->n_nodes;
    o->change_every_us = 0;
    if (rng_below(&g, 2)) {
        o->n_slots += (unsigned)between(&g, 1, NODES_MAX - o->n_nodes);
        o->change_every_us = between(&g, 100, 3000) * 1000;
    }
    o->snapshot_rate = between(&g, 1, rng_below(&g, 2) ? 50 : 20000) * 40000;
    o->snapshot_window =
        rng_below(&g, 2) ? 0 : 4096 * (size_t)between(&g, 1, 32);
    o->copy_step_pages = rng_below(&g, 2) ? 0 : (int)between(&g, 1, 4);
    o->chunk_corruption =
        rng_below(&g, 3) ? 0 : (uint32_t)between(&g, 1, 50000);
    o->install_fault_chance =
        rng_below(&g, 2) ? 0 : (uint32_t)between(&g, 1, 900000);
    o->ttl_max_s = (int64_t)between(&g, 1, 5);
    o->n_keys = (unsigned)between(&g, 1, 8);
    o->n_locks = (unsigned)between(&g, 1, 3);
    draw_corruption(o, &g);
    o->wipes = rng_below(&g, 3) ? 0 : (unsigned)between(&g, 1, 8);
    draw_isolation_or_drift(o, &g);
    draw_stalls(o, &g);
    if (has_corruption(o) && rng_below(&g, 2)) {
        o->change_every_us = 0;
        o->n_slots = o->n_nodes;
        o->wipes = 0;
    }
    if (o->change_every_us > 0 || o->wipes > 0) {
        o->disjoint = 0; /* its repair needs all members */
    }
    draw_slowdown(o, &g);
    o->compacts_history = rng_below(&g, 2);
    o->compact_keep_ms =
        rng_below(&g, 2) ? 0 : (unsigned)between(&g, 1, 100) * 100;
    o->fragment_bytes = (size_t)between(&g, 1, rng_below(&g, 2) ? 300 : 10000);
    o->attacks_queues = rng_below(&g, 3) == 0;
    o->upgrade_percent = rng_below(&g, 3) ? 0 : (unsigned)between(&g, 50, 95);
    o->lock_client_percent = rng_below(&g, 4) ? 0 : 70;
    draw_limits(o);
    draw_cache(o);
    draw_outages(o);
    o->has_priorities = seed % 4 == 1;
    volumes_draw(o);
    draw_retention(o);
    slow_quorum_draw(o);
    minority_draw(o);
}

static void show_time(uint64_t us, char *text, size_t size)
{
    static const struct {
        uint64_t us;
        const char *name;
    } units[] = {{86400000000, "d"}, {3600000000, "h"}, {60000000, "min"},
                 {1000000, "s"},     {1000, "ms"},      {1, "us"}};
    size_t i = 0;

    while (i < 5 && us < units[i].us) {
        i++;
    }
    (void)snprintf(text, size, "%" PRIu64 ".%" PRIu64 "%s", us / units[i].us,
                   us % units[i].us * 10 / units[i].us, units[i].name);
}

static void show_core(const struct run_options *o, char *text, size_t size)
{
    (void)snprintf(
        text, size,
        " slots=%u change-every=%" PRIu64 "ms stall=%u "
        "clocks=%" PRIu64 " uptime=%" PRIu64 " compact=%" PRIu64 "%s-%" PRIu64
        " lost=%u duplicate=%u failed=%u crashed=%u clog=%u isolate=%u "
        "disconnect=%u "
        "between=%u%s%s",
        o->n_slots, o->change_every_us / 1000, o->raft.disk_stall_ticks,
        o->drift_permille, o->uptime_ticks, o->compact_every,
        o->compacts_early ? "early" : "", o->keep_entries, o->snapshot_loss,
        o->snapshot_duplication, o->install_failure, o->install_crash, o->clogs,
        o->isolating_transfers, o->connection_losses, o->pause_between,
        o->lazy_clocks ? " lazy-clocks" : "",
        o->batches_input ? " batched-input" : "");
}

void options_show(const struct run_options *o, char *text, size_t size)
{
    char length[32], tick[32];
    int n;

    show_time(o->length_us, length, sizeof length);
    show_time(o->tick_us, tick, sizeof tick);
    n = snprintf(
        text, size,
        "nodes=%u clients=%u length=%s tick=%s timeout=%u..%u loss=%u%% "
        "duplicate=%u%% detour=%u%% delay=%" PRIu64 "us disk=%" PRIu64
        "us stall=%u wal=%u fault-every=%" PRIu64
        "ms kill=%u power=%u pause=%u "
        "part=%u one-way=%u bad-disk=%u transfer=%u clock=%u "
        "leader-fault=%u%%%s%s",
        o->n_nodes, o->n_clients, length, tick, o->raft.heartbeat_ticks,
        o->raft.election_ticks, o->net.loss / 10000, o->net.duplication / 10000,
        o->net.delay_spike / 10000, o->net.delay_max_us, o->disk_max_us,
        o->disk_stall, o->wal_pages, o->fault_every_us / 1000, o->kills,
        o->power_failures, o->pauses, o->partitions, o->one_way, o->bad_disks,
        o->transfers, o->clocks, o->leader_fault_percent,
        o->no_pre_vote ? " no-pre-vote" : "",
        o->no_check_quorum ? " no-check-quorum" : "");
    if (n < 0 || (size_t)n >= size) {
        return;
    }
    text += n;
    size -= (size_t)n;
    if (o->slowdown == 0) {
        show_core(o, text, size);
    } else {
        (void)snprintf(
            text, size,
            " hang=%u thin-link=%u freeze=%u"
            " stop=%u suspend=%u break=%u bit-flip=%u misdirect=%u "
            "lose=%u disjoint=%u diverge=%u wipe=%u drift=%u%% "
            "%smemory-quota=%" PRIu64 " backend-quota=%" PRIu64 " "
            "keep=%zu slots=%u change-every=%" PRIu64 "ms slowdown=%" PRIu64
            " lookup=%" PRIu64 "ms lookup-failure=%u%%"
            " request=%ums isolate=%u "
            "stalls=%u volume=%" PRIu64 " upgrade=%u%% retention=%u%%%s%s%s",
            o->hangs, o->thin_links, o->freezes, o->stops, o->suspends,
            o->breaks, o->bit_flips, o->misdirected, o->lost_writes,
            o->disjoint, o->divergences, o->wipes, o->drift_percent,
            o->has_limits ? "limits " : "", o->memory_quota_bytes,
            o->backend_quota_bytes, o->log_keep_entries, o->n_slots,
            o->change_every_us / 1000, o->slowdown, o->lookup_us / 1000,
            o->lookup_failure / 10000, o->request_timeout_ms,
            o->isolating_transfers, o->disk_stall_timeouts, o->volume_bytes,
            o->upgrade_percent, o->retention_percent,
            o->has_priorities ? " priorities" : "",
            o->has_slow_minority ? " slow-minority" : "",
            o->has_slow_quorum ? " slow-quorum" : "");
    }
}
