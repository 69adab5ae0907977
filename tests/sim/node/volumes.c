/*
 * volumes.c - disks that fill, and the remedy for them.
 */
#include "tests/sim/node/volumes.h"

#include <inttypes.h>
#include <stdio.h>

#include "tests/sim/node/cluster.h"
#include "tests/sim/node/trimming.h"
#include "tests/sim/system/threads.h"

#define MIB ((uint64_t)1 << 20)
#define ENLARGED_BYTES (4096 * MIB)
#define VALUE_BYTES_MAX 100000
/* Clients put at most this multiple of a volume's size. */
#define FILLS_MAX 2
/* A copy for a snapshot keeps its space for half a minute. */
#define COPY_US 60000000
/* The time in which a member notices that it has space again. */
#define RECOVERY_US 3000000

/* ---- options ------------------------------------------------------------- */

static uint64_t between(struct rng *g, uint64_t low, uint64_t high)
{
    return low + rng_below(g, high - low + 1);
}

static bool is_plain(const struct run_options *o)
{
    return o->slowdown == 1 && !o->has_limits && o->change_every_us == 0 &&
           o->wipes == 0 &&
           o->bit_flips + o->misdirected + o->lost_writes + o->disjoint +
                   o->divergences ==
               0;
}

void volumes_draw(struct run_options *o)
{
    struct rng g;

    rng_init(&g, o->seed ^ 0x766f6c756d6573);
    if (!is_plain(o) || o->n_nodes > 5 || rng_below(&g, 2) > 0) {
        return;
    }
    o->volume_bytes = between(&g, 8, 12) * MIB;
    o->length_us /= 3;
    o->bad_disks = o->hangs = 0;
    o->attacks_queues = false; /* their deletes include the bulk keys */
    o->ballast_percent = rng_below(&g, 2) ? 0 : (unsigned)between(&g, 1, 30);
    o->wal_pages = (unsigned)(o->volume_bytes / 8 / 4 / 4096); /* bounds.c */
    o->state_wal_pages = 0;
    o->snapshot_rate += 4 * MIB;
    o->compacts_history = rng_below(&g, 4) == 0;
    o->compact_keep_ms = rng_below(&g, 4) ? 0 : o->compact_keep_ms;
    o->bulk_keys = rng_below(&g, 2) ? 10000 : (unsigned)between(&g, 1, 30);
    switch (rng_below(&g, 3)) {
    case 0: /* the deletes of these are as large as their puts */
        o->bulk_keys = 10000;
        o->bulk_key_bytes = (size_t)between(&g, 10000, 32000);
        break;
    case 1:
        o->bulk_key_bytes = (size_t)between(&g, 1, 10000);
        o->bulk_value_bytes = (size_t)between(&g, 20000, VALUE_BYTES_MAX);
        break;
    default:
        o->bulk_value_bytes = VALUE_BYTES_MAX;
        o->data_size_max = rng_below(&g, 2) ? VALUE_BYTES_MAX : 6000;
    }
}

static uint64_t reserve_bytes(const struct cluster *c)
{
    return c->options.volume_bytes / 8;
}

/* ---- bulk keys ----------------------------------------------------------- */

static struct op bulk_put(struct cluster *c)
{
    const struct run_options *o = &c->options;
    unsigned number = c->volumes.n_bulk++ % o->bulk_keys;
    /* The model knows the start of a long key, so a key has one length. */
    struct op op = {
        .kind = OP_PUT,
        .key_padding = o->bulk_key_bytes * (1 + number % 4) / 4,
        .value_padding = cluster_between(c, 0, o->bulk_value_bytes),
    };

    (void)snprintf(op.key, sizeof op.key, "z/%04u", number);
    (void)snprintf(op.value, sizeof op.value, "v%zu", c->n_ops);
    c->volumes.bulk_bytes += op.key_padding + op.value_padding;
    return op;
}

static struct op delete_prefix(char letter)
{
    return (struct op){
        .kind = OP_DELETE, .key = {letter, '/'}, .key_end = {letter, '0'}};
}

static struct op compaction(const struct cluster *c)
{
    return (struct op){.kind = OP_COMPACT, .revision = c->revision_seen};
}

bool volumes_use(struct cluster *c, unsigned client)
{
    const struct run_options *o = &c->options;
    struct op op;

    if (o->volume_bytes == 0 || c->faults_over ||
        c->volumes.bulk_bytes > FILLS_MAX * o->volume_bytes ||
        cluster_chance(c, 500000)) {
        return false;
    }
    op = cluster_chance(c, 4000)   ? delete_prefix('z')
         : cluster_chance(c, 4000) ? compaction(c)
                                   : bulk_put(c);
    session_start(c, client, &op);
    return true;
}

/* ---- members ------------------------------------------------------------- */

static void remove_ballast(struct process *p)
{
    if (p->volume.ballast_until_us != 0) {
        TRACE(p->cluster, "the other program frees the disk of n%" PRIu64,
              p->id);
        p->volume.ballast_until_us = 0;
        disk_set_ballast(p->disk, 0);
    }
}

static uint64_t held_bytes(const struct process *p)
{
    long size = disk_file_size(p->disk, "reserve");

    return size > 0 ? (uint64_t)size : 0;
}

void volumes_boot(struct process *p)
{
    const struct cluster *c = p->cluster;

    if (c->options.volume_bytes == 0) {
        return;
    }
    if (disk_capacity(p->disk) == 0) {
        disk_set_capacity(p->disk, c->options.volume_bytes);
    }
    p->flags.disk_reserve_bytes = reserve_bytes(c);
    p->volume.must_start =
        p->volume.ballast_until_us == 0 ||
        disk_free_bytes(p->disk) + held_bytes(p) >= reserve_bytes(c);
}

void volumes_inject(struct cluster *c, struct process *p)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        if (c->processes[i].volume.ballast_until_us <= cluster_now(c)) {
            remove_ballast(&c->processes[i]);
        }
    }
    if (cluster_chance(c, c->options.ballast_percent * 10000) &&
        p->volume.ballast_until_us == 0 && held_bytes(p) > 0) {
        TRACE(c, "another program fills the disk of n%" PRIu64, p->id);
        c->stats.ballasts++;
        p->volume.ballast_until_us =
            cluster_now(c) + cluster_between(c, 100000, 5000000);
        p->volume.must_start = false; /* a start that is in progress */
        disk_set_ballast(p->disk, disk_free_bytes(p->disk));
    }
}

bool volumes_allow_exit(const struct process *p)
{
    return p->volume.ballast_until_us != 0 && held_bytes(p) == 0;
}

bool volumes_allow_failed_start(const struct process *p)
{
    return p->volume.ballast_until_us != 0 && !p->volume.must_start;
}

static void trace_files(const struct process *p)
{
    const char *name;

    for (size_t i = 0; (name = disk_file_name(p->disk, i)) != nullptr; i++) {
        TRACE(p->cluster, "n%" PRIu64 " has %s: %ld bytes", p->id, name,
              disk_file_size(p->disk, name));
    }
}

void volumes_wait(struct process *p)
{
    uint64_t free_bytes = disk_free_bytes(p->disk);

    if (disk_capacity(p->disk) == 0) {
        return;
    }
    if (p->dying) {
        disk_stop_at(p->disk, 1); /* it is killed while it waits */
        return;
    }
    if (p->volume.ballast_until_us != 0) {
        remove_ballast(p);
        return;
    }
    logthread_scrub(p->daemon->logthread); /* as pawld does every second */
    threads_finish_log(p);
    if (disk_free_bytes(p->disk) > free_bytes) {
        return;
    }
    trace_files(p);
    oracle_fail(&p->cluster->oracle,
                "F7: n%" PRIu64 " has filled its volume itself, and cannot "
                "write state.db: no delete or compaction can free space",
                p->id);
    disk_set_capacity(p->disk, ENLARGED_BYTES);
}

void volumes_check(struct process *p)
{
    struct cluster *c = p->cluster;
    long size = disk_file_size(p->disk, "state.db-wal");

    if (c->options.volume_bytes > 0 && size > (long)reserve_bytes(c)) {
        oracle_fail(&c->oracle,
                    "F7: the WAL of state.db of n%" PRIu64 " has %ld bytes, "
                    "more than the disk reserve",
                    p->id, size);
    }
}

/* ---- the remedy ---------------------------------------------------------- */

static bool clients_are_idle(const struct cluster *c)
{
    for (unsigned k = 0; k < c->options.n_clients; k++) {
        if (c->sessions[k].op != 0) {
            return false;
        }
    }
    return true;
}

/* Run one operation to its end. Returns the status of its last attempt. */
static enum status run_op(struct cluster *c, struct op op)
{
    size_t number = c->n_ops;
    const struct op *ended;

    session_start(c, 0, &op);
    cluster_run_until(c, UINT64_MAX, clients_are_idle);
    ended = &c->ops[number];
    if (ended->end == OP_DONE) {
        return ended->answer.status;
    }
    return c->attempts[ended->attempt].answer.status == ST_NO_SPACE
               ? ST_NO_SPACE
               : ST_NO_LEADER;
}

static void retry_until_ok(struct cluster *c, struct op op, uint64_t bound_us,
                           const char *claim)
{
    uint64_t end_us = cluster_now(c) + bound_us;
    enum status st;

    while (!c->oracle.failed && (st = run_op(c, op)) != ST_OK &&
           st != ST_COMPACTED) {
        if (cluster_now(c) >= end_us) {
            for (unsigned i = 0; i < c->n_slots; i++) {
                trace_files(&c->processes[i]);
            }
            oracle_fail(&c->oracle,
                        "F7: the volumes were full, but not: %s: %s", claim,
                        status_text(st));
        }
        cluster_run_until(c, cluster_now(c) + 500000, nullptr);
    }
}

/*
 * Put keys until puts are rejected permanently. A single rejection may be
 * caused by writes that are still in progress.
 */
static void fill(struct cluster *c, uint64_t bound_us)
{
    uint64_t end_us = cluster_now(c) + bound_us;
    uint64_t end_bytes = c->volumes.bulk_bytes + 2 * c->options.volume_bytes;
    enum status st = ST_OK;

    while (!c->oracle.failed && st != ST_NO_SPACE && cluster_now(c) < end_us &&
           c->volumes.bulk_bytes < end_bytes) {
        st = run_op(c, bulk_put(c));
        if (st == ST_NO_SPACE) {
            cluster_run_until(c, cluster_now(c) + RECOVERY_US, nullptr);
            st = run_op(c, bulk_put(c));
        }
        end_us = st == ST_OK ? cluster_now(c) + bound_us : end_us;
    }
    c->stats.full_volumes += st == ST_NO_SPACE;
}

static void maybe_restart(struct cluster *c)
{
    if (cluster_chance(c, 600000)) {
        return;
    }
    cluster_run_until(c, cluster_now(c) + cluster_between(c, 0, 1500000),
                      nullptr);
    for (unsigned i = 0; i < c->n_slots && !c->oracle.failed; i++) {
        struct process *p = &c->processes[i];

        if (!process_is_up(p)) {
            continue;
        }
        TRACE(c, "n%" PRIu64 " is restarted on its full disk", p->id);
        c->stats.full_starts += space_is_low(p->start->space);
        if (cluster_chance(c, 300000)) {
            process_stop(p);
        } else {
            process_kill(p, cluster_chance(c, 500000));
        }
    }
}

void volumes_check_remedy(struct cluster *c, uint64_t bound_us)
{
    const struct op put = {.kind = OP_PUT, .key = "z/again", .value = "yes"};

    if (c->options.volume_bytes == 0) {
        return;
    }
    for (unsigned i = 0; i < c->n_slots; i++) {
        remove_ballast(&c->processes[i]);
    }
    c->requests_over = true;
    cluster_run_until(c, UINT64_MAX, clients_are_idle);
    fill(c, bound_us);
    maybe_restart(c);
    if (cluster_chance(c, 500000)) {
        retry_until_ok(c, compaction(c), bound_us, "a compaction works");
    }
    retry_until_ok(c, delete_prefix('k'), bound_us, "a delete works");
    retry_until_ok(c, delete_prefix('z'), bound_us, "a delete works");
    maybe_restart(c);
    retry_until_ok(c, compaction(c), bound_us, "a compaction works");
    trimming_free_prefixes(c, bound_us);
    maybe_restart(c);
    retry_until_ok(c, put, bound_us + COPY_US,
                   "puts work again after deletes and a compaction");

    c->requests_over = false;
    c->options.data_size_max = 100;
    for (unsigned i = 0; i < c->n_slots; i++) {
        disk_set_capacity(c->processes[i].disk, ENLARGED_BYTES);
    }
    for (unsigned k = 0; k < c->options.n_clients; k++) {
        cluster_put(c, EVENT_CLIENT, k, 0, 0, 0);
    }
}
