/*
 * session.c - what clients do, and what they may conclude from the answers.
 */
#include "tests/sim/clients/session.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/sim/clients/call.h"
#include "tests/sim/clients/retention.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/system/dial.h"

#define TRIES_MAX 6

static const struct {
    const char *name;
    bool is_write;
    bool is_retryable; /* safe even if its outcome is unknown */
} kinds[] = {
    [OP_PUT] = {"put", true, false},
    [OP_DELETE] = {"delete", true, false},
    [OP_GET] = {"get", false, true},
    [OP_RANGE] = {"range", false, true},
    [OP_LOCAL_RANGE] = {"local range", false, true},
    [OP_OLD_RANGE] = {"old range", false, true},
    [OP_GRANT] = {"grant", true, false},
    [OP_REVOKE] = {"revoke", true, false},
    [OP_KEEP_ALIVE] = {"keep-alive", false, true},
    [OP_RENEW] = {"renew", false, true},
    [OP_TIME_TO_LIVE] = {"time-to-live", false, true},
    [OP_ACQUIRE] = {"acquire", true, true},
    [OP_RELEASE] = {"release", true, true},
    [OP_PROCLAIM] = {"proclaim", true, false},
    [OP_LEADER] = {"leader", false, true},
    [OP_HEALTH] = {"health check", false, true},
    [OP_TXN] = {"txn", true, false},
    [OP_COMPACT] = {"compaction", true, true},
    [OP_GUARD] = {"guard", true, false},
    [OP_INCREMENT] = {"increment", true, true},
    [OP_MONOTONIC] = {"monotonic range", false, true},
    [OP_ADD_PREFIX] = {"retention add", true, true},
    [OP_COMPACT_PREFIX] = {"retention compact", true, true},
    [OP_REMOVE_PREFIX] = {"retention remove", true, true},
    [OP_RETAINED_RANGE] = {"retained range", false, true},
    [OP_CHANGES] = {"changes", false, true},
};

const char *op_name(enum op_kind kind)
{
    return kinds[kind].name;
}

bool op_is_write(enum op_kind kind)
{
    return kinds[kind].is_write;
}

static struct session *session_of(struct cluster *c, const struct op *op)
{
    return &c->sessions[op->client];
}

static bool draws(struct cluster *c, unsigned percent)
{
    return cluster_chance(c, percent * 10000);
}

/* ---- sending ------------------------------------------------------------- */

static void start_attempt(struct cluster *c, uint64_t number)
{
    struct op *op = &c->ops[number];
    const struct session *s = session_of(c, op);
    unsigned to = draws(c, 70) ? s->hint : cluster_draw_slot(c)->slot;
    uint64_t attempt = cluster_attempt(c, number);
    uint64_t client_timeout_us = c->options.client_timeout_us;

    op->attempt = attempt;
    op->tries++;
    TRACE(c, "c%u %s %s #%" PRIu64 " try %" PRIu64 " at n%u", op->client,
          op_name(op->kind), op->key, number, attempt, to + 1);
    cluster_put(c, EVENT_REQUEST, to,
                dial_retry_us(&c->options, op->tries) +
                    cluster_between(c, 10, 2000),
                0, attempt);
    cluster_put(c, EVENT_TIMEOUT, op->client, client_timeout_us, number,
                attempt);
    /* When a client stops waiting, its member learns that the call is closed.
     */
    cluster_put(c, EVENT_GIVE_UP, to,
                client_timeout_us + cluster_between(c, 100, 1000000), 0,
                attempt);
}

static struct op *op_new(struct cluster *c, unsigned client, enum op_kind kind)
{
    struct op *op;

    if (c->n_ops == c->ops_capacity) {
        c->ops_capacity = 2 * c->ops_capacity + 64;
        c->ops = raft_mem_realloc(c->ops, c->ops_capacity, sizeof *c->ops);
    }
    op = &c->ops[c->n_ops++];
    *op = (struct op){.kind = kind,
                      .client = client,
                      .begin_us = cluster_now(c),
                      .floor = c->revision_seen};
    return op;
}

static void begin(struct cluster *c, struct op *op)
{
    uint64_t number = (uint64_t)(op - c->ops);
    struct session *s = session_of(c, op);

    if (op->is_keepalive) {
        s->keepalive = number;
    } else {
        s->op = number;
    }
    start_attempt(c, number);
}

void session_start(struct cluster *c, unsigned client, const struct op *like)
{
    struct op *op = op_new(c, client, like->kind);
    const struct op blank = *op;

    *op = *like;
    op->client = client;
    op->begin_us = blank.begin_us;
    op->floor = blank.floor;
    begin(c, op);
}

/* ---- which client does what ---------------------------------------------- */

/* Give op the next sequence number of that client's session, if it has one. */
static void use_session(struct cluster *c, struct op *op,
                        const struct session *s)
{
    if (s->lease != 0 && s->granted_index != 0) {
        op->session = s->lease;
        op->granted_index = s->granted_index;
        op->sequence = 64 * (op - c->ops);
    }
}

/* Most releases and proclamations have a sequence number. */
static void mostly_use_session(struct cluster *c, struct op *op)
{
    if (draws(c, 70)) {
        use_session(c, op, session_of(c, op));
    }
}

static void draw_value(struct cluster *c, struct op *op)
{
    (void)snprintf(op->value, sizeof op->value, "v%zu", c->n_ops);
    op->value_padding = draws(c, c->options.cache_bytes > 0 ? 80 : 30)
                            ? cluster_between(c, 0, c->options.data_size_max)
                            : 0;
    op->previous = draws(c, 50);
}

static void begin_txn(struct cluster *c, unsigned k)
{
    struct op *op = op_new(c, k, OP_TXN);

    (void)snprintf(op->key, sizeof op->key, "k/");
    (void)snprintf(op->value, sizeof op->value, "v%zu", c->n_ops);
    op->txn_seed = rng_next(&c->rng);
    begin(c, op);
}

static void compact(struct cluster *c, unsigned k)
{
    struct op *op = op_new(c, k, OP_COMPACT);

    op->revision = c->revision_seen - (int64_t)cluster_between(c, 0, 50);
    op->is_physical = draws(c, 50);
    begin(c, op);
}

static void use_keys(struct cluster *c, unsigned k)
{
    const struct run_options *o = &c->options;
    unsigned key = (unsigned)cluster_between(c, 1, o->n_keys);
    struct op *op;

    if (draws(c, 25)) {
        begin_txn(c, k);
        return;
    }
    if (o->compacts_history && draws(c, 5)) {
        compact(c, k);
        return;
    }
    if (draws(c, o->write_percent)) {
        op = op_new(c, k, draws(c, 75) ? OP_PUT : OP_DELETE);
        draw_value(c, op);
    } else if (draws(c, 60)) {
        op = op_new(c, k, OP_GET);
    } else {
        static const enum op_kind ranges[] = {OP_RANGE, OP_LOCAL_RANGE,
                                              OP_OLD_RANGE};

        op = op_new(c, k, ranges[cluster_between(c, 0, 2)]);
        if (op->kind == OP_OLD_RANGE) {
            op->revision = (int64_t)cluster_between(
                c, 1, (uint64_t)(c->revision_seen > 0 ? c->revision_seen : 1));
        }
        (void)snprintf(op->key, sizeof op->key, "%s",
                       draws(c, 70) ? "k/" : "g/");
        begin(c, op);
        return;
    }
    (void)snprintf(op->key, sizeof op->key, "k/%u", key);
    if (op->kind == OP_DELETE && draws(c, 50)) {
        (void)snprintf(op->key_end, sizeof op->key_end, "k/%u!",
                       key + (unsigned)cluster_between(c, 0, 3));
    }
    begin(c, op);
}

/*
 * Each client has a fixed lease id, which it grants again as soon as the lease
 * has expired.
 */
static int64_t own_lease(unsigned client)
{
    return 0x100 + (int64_t)client;
}

static void grant(struct cluster *c, unsigned k)
{
    struct op *op = op_new(c, k, OP_GRANT);

    if (c->sessions[k].is_library) {
        op->lease = engine_new_lease(c, k);
    } else if (c->sessions[k].role != 2 && draws(c, 50)) {
        op->lease = own_lease(k);
    } else {
        op->lease = 0x1000 + (int64_t)c->n_ops;
    }
    op->ttl_s = (int64_t)cluster_between(c, 1, (uint64_t)c->options.ttl_max_s);
    begin(c, op);
}

static void forget_lease(struct session *s)
{
    s->lease = 0;
    s->holds = false;
    s->wait.state = WAIT_NEW;
}

static void use_lease(struct cluster *c, unsigned k)
{
    struct session *s = &c->sessions[k];
    unsigned draw = (unsigned)cluster_between(c, 0, 99);
    struct op *op;

    if (s->lease == 0) {
        grant(c, k);
        return;
    }
    if (draw < 10) {
        forget_lease(s); /* the lease is left to expire */
        grant(c, k);
        return;
    }
    op = op_new(c, k,
                draw < 60                               ? OP_PUT
                : draw < 75                             ? OP_TIME_TO_LIVE
                : draw < 90 || s->lease == own_lease(k) ? OP_RANGE
                                                        : OP_REVOKE);
    op->lease = s->lease;
    (void)snprintf(op->key, sizeof op->key, "e/");
    if (op->kind == OP_PUT) {
        (void)snprintf(op->key, sizeof op->key, "e/%u",
                       (unsigned)cluster_between(c, 1, c->options.n_keys));
        draw_value(c, op);
    } else if (op->kind == OP_REVOKE) {
        forget_lease(s);
    }
    begin(c, op);
}

/* Each lock has a usual mode, so that several clients hold it at a time. */
static enum model_mode draw_mode(struct cluster *c, unsigned lock)
{
    uint64_t n = draws(c, 70) ? (uint64_t)c->options.ttl_max_s + lock
                              : cluster_between(c, 0, MODEL_MODES - 1);

    return (enum model_mode)(n % MODEL_MODES);
}

static unsigned draw_lock(struct cluster *c)
{
    return (unsigned)cluster_between(c, 1, c->options.n_locks);
}

/* A request for a random lock, with the client's lease. */
static struct op *acquire_new(struct cluster *c, unsigned k)
{
    struct session *s = &c->sessions[k];
    struct op *op = op_new(c, k, OP_ACQUIRE);

    s->lock = draw_lock(c);
    (void)snprintf(op->key, sizeof op->key, "l/%u", s->lock);
    (void)snprintf(op->value, sizeof op->value, "c%u", k);
    op->lease = s->lease;
    return op;
}

static void acquire_and_block(struct cluster *c, unsigned k)
{
    struct op *op = acquire_new(c, k);

    op->service = (enum lock_service)cluster_between(c, 0, 2);
    if (op->service == LOCKS_PAWL) {
        op->mode = draw_mode(c, c->sessions[k].lock);
        op->try_only = draws(c, 30);
    }
    begin(c, op);
}

static void acquire_as_library(struct cluster *c, unsigned k)
{
    struct session *s = &c->sessions[k];
    struct op *op = acquire_new(c, k);
    uint64_t wait_us = cluster_between(c, 0, 4 * c->options.client_timeout_us);

    op->mode = draw_mode(c, s->lock);
    op->campaign = op->mode == MODE_EXCLUSIVE && draws(c, 30);
    op->try_only = draws(c, 20);
    op->queue_only = !op->try_only;
    s->wait = (struct lock_wait){.state = WAIT_SENT,
                                 .mode = op->mode,
                                 .give_up_us = cluster_now(c) + wait_us};
    engine_start(c, k);
    begin(c, op);
}

/* Add or remove a guard. Mostly the lock l/N guards the prefix g/N. */
static void change_guard(struct cluster *c, unsigned k)
{
    struct op *op = op_new(c, k, OP_GUARD);
    unsigned lock = draw_lock(c);

    (void)snprintf(op->key, sizeof op->key, draws(c, 10) ? "g/" : "g/%u", lock);
    if (draws(c, 70)) {
        (void)snprintf(op->value, sizeof op->value, "l/%u",
                       draws(c, 80) ? lock : draw_lock(c));
    }
    begin(c, op);
}

/* A write that a guard may reject: without a token, or with one of any lock. */
static void attack_guard(struct cluster *c, unsigned k)
{
    const struct session *s = &c->sessions[k];
    struct op *op = op_new(c, k, draws(c, 50) ? OP_PUT : OP_DELETE);
    unsigned lock = draw_lock(c);

    (void)snprintf(op->key, sizeof op->key, "g/%u", lock);
    if (op->kind == OP_DELETE && draws(c, 50)) {
        (void)snprintf(op->key_end, sizeof op->key_end, "g/%u", lock + 2);
    }
    memcpy(op->fence_key, s->lock_key, sizeof op->fence_key);
    op->token = s->token;
    op->fenced = s->holds && draws(c, 70);
    draw_value(c, op);
    begin(c, op);
}

/* A write that only the holder of the lock may do. */
static void write_fenced(struct cluster *c, unsigned k)
{
    const struct session *s = &c->sessions[k];
    struct op *op = op_new(c, k, draws(c, 30) ? OP_TXN : OP_PUT);

    (void)snprintf(op->key, sizeof op->key, "g/%u", s->lock);
    memcpy(op->fence_key, s->lock_key, sizeof op->fence_key);
    op->token = s->token;
    op->fenced = true;
    op->txn_seed = rng_next(&c->rng);
    draw_value(c, op);
    begin(c, op);
}

static void release(struct cluster *c, unsigned k)
{
    struct session *s = &c->sessions[k];
    struct op *op = op_new(c, k, OP_RELEASE);

    memcpy(op->key, s->lock_key, sizeof op->key);
    op->token = s->token;
    op->lease = s->lease;
    op->service = s->service;
    op->revoke_lease = s->service == LOCKS_PAWL && draws(c, 30);
    mostly_use_session(c, op);
    s->holds = false;
    if (op->revoke_lease) {
        s->lease = 0;
    }
    begin(c, op);
}

/* A client also proclaims after it has lost the leadership. */
static void proclaim(struct cluster *c, unsigned k)
{
    const struct session *s = &c->sessions[k];
    struct op *op = op_new(c, k, OP_PROCLAIM);

    memcpy(op->key, s->lock_key, sizeof op->key);
    op->token = s->token;
    op->lease = s->lease;
    (void)snprintf(op->value, sizeof op->value, "v%zu", c->n_ops);
    mostly_use_session(c, op);
    begin(c, op);
}

static void ask_for_leader(struct cluster *c, unsigned k)
{
    struct op *op = op_new(c, k, OP_LEADER);

    (void)snprintf(op->key, sizeof op->key, "l/%u", draw_lock(c));
    begin(c, op);
}

/*
 * Draw distinct leases, mostly those of clients, whose keys may be in the
 * queue.
 */
static void draw_queue_leases(struct cluster *c, struct op *op)
{
    unsigned n = c->options.n_clients;
    unsigned first = (unsigned)cluster_between(c, 0, n - 1), found = 0;

    for (unsigned i = 0; i < n && found < QUEUE_LEASES; i++) {
        if (c->sessions[(first + i) % n].lease != 0) {
            op->queue_leases[found++] = c->sessions[(first + i) % n].lease;
        }
    }
    for (; found < QUEUE_LEASES; found++) {
        op->queue_leases[found] = 1 + found; /* never granted */
    }
}

/* Break the lock of a client that holds it, or has held it. */
static void break_lock(struct cluster *c, unsigned k)
{
    const struct session *s =
        &c->sessions[cluster_between(c, 0, c->options.n_clients - 1)];
    struct op *op = op_new(c, k, OP_RELEASE);

    op->attacks_queue = true;
    (void)snprintf(op->key, sizeof op->key, "%s",
                   s->token != 0 ? s->lock_key : "l/1/1");
    op->token = s->token;
    mostly_use_session(c, op);
    begin(c, op);
}

/* As another user, use the sequence number that a client is about to use. */
static void hijack_session(struct cluster *c, unsigned k,
                           const struct session *owner)
{
    struct op *op = op_new(c, k, OP_PUT);

    (void)snprintf(op->key, sizeof op->key, "i/1");
    draw_value(c, op);
    use_session(c, op, owner);
    op->is_hijack = op->session != 0;
    op->sequence += 64;
    begin(c, op);
}

/* Write the keys of a lock queue as if they were data. */
static void attack_queue(struct cluster *c, unsigned k)
{
    unsigned lock = draw_lock(c);
    unsigned draw = (unsigned)cluster_between(c, 0, 99);
    struct op *op = op_new(c, k,
                           draw < 40   ? OP_TXN
                           : draw < 80 ? OP_PUT
                                       : OP_DELETE);

    op->attacks_queue = true;
    op->txn_seed = rng_next(&c->rng);
    draw_queue_leases(c, op);
    draw_value(c, op);
    if (op->kind == OP_TXN) {
        (void)snprintf(op->key, sizeof op->key, "l/%u", lock);
    } else if (draw >= 90) {
        (void)snprintf(op->key, sizeof op->key, "l/%u/", lock);
        (void)snprintf(op->key_end, sizeof op->key_end, "l/%u0", lock);
    } else {
        (void)snprintf(op->key, sizeof op->key, "l/%u/%" PRIx64, lock,
                       op->queue_leases[0]);
        op->lease = draws(c, 30) ? 0 : op->queue_leases[draws(c, 20)];
        if (draws(c, 30)) {
            (void)snprintf(op->value, sizeof op->value, "%s",
                           model_modes[draw_mode(c, lock)].value);
            op->value_padding = 0;
        }
    }
    begin(c, op);
}

static void think(struct cluster *c, unsigned k)
{
    cluster_put(c, EVENT_CLIENT, k, cluster_between(c, 0, c->options.think_us),
                0, 0);
}

static bool is_waiting(const struct session *s)
{
    return s->wait.state == WAIT_QUEUED || s->wait.state == WAIT_GRANTED;
}

/*
 * A library releases a lock, and cancels a pending request, by revoking the
 * lease.
 */
static void revoke(struct cluster *c, unsigned k)
{
    struct op *op = op_new(c, k, OP_REVOKE);

    op->lease = c->sessions[k].lease;
    forget_lease(&c->sessions[k]);
    begin(c, op);
}

/* The next step of a client that has a lease, and does not hold a lock. */
static void seek_lock(struct cluster *c, unsigned k)
{
    const struct session *s = &c->sessions[k];

    if (!s->is_library) {
        acquire_and_block(c, k);
    } else if (s->wait.state == WAIT_NEW) {
        acquire_as_library(c, k);
    } else if (is_waiting(s) && cluster_now(c) < s->wait.give_up_us) {
        think(c, k);
    } else {
        revoke(c, k);
    }
}

static void use_lock(struct cluster *c, unsigned k)
{
    struct session *s = &c->sessions[k];
    unsigned draw = (unsigned)cluster_between(c, 0, 99);

    if (s->token != 0 && s->service == ELECTIONS_ETCD && draws(c, 30)) {
        proclaim(c, k);
        return;
    }
    if (draws(c, 15)) {
        (draws(c, 40) ? change_guard : attack_guard)(c, k);
        return;
    }
    if (draws(c, 10)) {
        ask_for_leader(c, k);
        return;
    }
    if (s->token != 0 && !s->holds && draw < 30) {
        /*
         * This imitates a client that was paused while it held the lock (I8).
         */
        write_fenced(c, k);
        return;
    }
    if (s->holds && draw < 60) {
        write_fenced(c, k);
    } else if (s->holds && draw < 90) {
        (s->is_library ? revoke : release)(c, k);
    } else if (s->holds || s->lease == 0) {
        forget_lease(s); /* a holder acts as if it had died */
        grant(c, k);
    } else {
        seek_lock(c, k);
    }
}

static void use_counter(struct cluster *c, unsigned k)
{
    struct session *s = &c->sessions[k];
    struct op *op;

    if (s->lease == 0 || draws(c, 3)) {
        forget_lease(s);
        grant(c, k);
        return;
    }
    if (draws(c, 5)) {
        hijack_session(c, k, s);
        return;
    }
    op = op_new(c, k, draws(c, 60) ? OP_INCREMENT : OP_MONOTONIC);
    if (op->kind == OP_INCREMENT) {
        use_session(c, op, s);
    }
    begin(c, op);
}

void session_begin(struct cluster *c, unsigned client)
{
    struct session *s = &c->sessions[client];

    if (c->requests_over || s->op != 0 || volumes_use(c, client) ||
        retention_use(c, client)) {
        return;
    }
    /*
     * A client notices the expiry of its lease only half of the time. A library
     * does not cancel a pending lock request because of its own clock.
     */
    if (s->lease != 0 && cluster_now(c) >= s->safe_until_us && !is_waiting(s) &&
        draws(c, 50)) {
        forget_lease(s);
    }
    if (draws(c, 3)) {
        begin(c, op_new(c, client, OP_HEALTH));
        return;
    }
    if (c->options.attacks_queues && draws(c, 20)) {
        (draws(c, 15) ? break_lock : attack_queue)(c, client);
        return;
    }
    switch (s->role) {
    case 0:
        use_keys(c, client);
        break;
    case 1:
        use_lease(c, client);
        break;
    case 3:
        use_counter(c, client);
        break;
    default:
        use_lock(c, client);
    }
}

static void keepalive_later(struct cluster *c, unsigned client)
{
    struct session *s = &c->sessions[client];

    if (!s->keepalive_due) {
        s->keepalive_due = true;
        cluster_put(c, EVENT_KEEPALIVE, client,
                    (uint64_t)s->ttl_s * 1000000 / 3, 0, 0);
    }
}

void session_keepalive(struct cluster *c, unsigned client)
{
    struct session *s = &c->sessions[client];
    struct op *op;

    s->keepalive_due = false;
    if (s->lease == 0 || s->keepalive != 0 || c->requests_over) {
        return;
    }
    op = op_new(c, client, s->is_library ? OP_RENEW : OP_KEEP_ALIVE);
    op->lease = s->lease;
    op->ttl_s = s->ttl_s;
    op->is_keepalive = true;
    begin(c, op);
}

/* ---- leases as seen from outside ----------------------------------------- */

/*
 * The least simulated time that this TTL lasts, on the fastest clock of a
 * leader.
 */
static uint64_t shortest_us(const struct cluster *c, int64_t ttl_s)
{
    return (uint64_t)ttl_s * 1000000 * 100 / (100 + c->options.drift_percent);
}

static struct lease_record *record_of(struct cluster *c, int64_t id)
{
    for (size_t i = c->n_leases; i > 0; i--) {
        if (c->leases[i - 1].id == id) {
            return &c->leases[i - 1];
        }
    }
    if (c->n_leases == c->leases_capacity) {
        c->leases_capacity = 2 * c->leases_capacity + 16;
        c->leases =
            raft_mem_realloc(c->leases, c->leases_capacity, sizeof *c->leases);
    }
    c->leases[c->n_leases] = (struct lease_record){.id = id};
    return &c->leases[c->n_leases++];
}

static void check_expiry(struct cluster *c, const struct lease_record *r)
{
    if (r->ended_us != 0 && r->ttl_s > 0 &&
        r->ended_us + COARSE_US < r->renewed_us + shortest_us(c, r->ttl_s)) {
        oracle_fail(&c->oracle,
                    "I2: lease %" PRIx64 " of %" PRId64
                    " s, renewed at %" PRIu64 " us, was ended at %" PRIu64
                    " us",
                    r->id, r->ttl_s, r->renewed_us, r->ended_us);
    }
}

static void record_renewal(struct cluster *c, const struct op *op,
                           int64_t ttl_s)
{
    struct lease_record *r = record_of(c, op->lease);

    if (op->begin_us >= r->granted_us && op->begin_us > r->renewed_us) {
        /* Otherwise it renewed an earlier lease with this id. */
        r->renewed_us = op->begin_us;
        r->ttl_s = ttl_s;
        check_expiry(c, r);
    }
}

/* The leader starts the lease's timer no earlier than this commit. */
void session_granted(struct cluster *c, int64_t lease)
{
    struct lease_record *r = record_of(c, lease);

    r->ttl_s = model_lease(&c->model, lease)->ttl_s;
    r->granted_us = r->renewed_us = cluster_now(c);
    r->ended_us = 0;
}

void session_expired(struct cluster *c, int64_t lease)
{
    struct lease_record *r = record_of(c, lease);

    c->stats.expiries++;
    r->ended_us = cluster_now(c);
    check_expiry(c, r);
}

/* ---- what an answer means ------------------------------------------------ */

/*
 * Does the client rely on its lock? Broken locks do not count, because a client
 * cannot know that its key was deleted.
 */
static bool relies_on_lock(const struct cluster *c, const struct session *s)
{
    char name[MODEL_KEY_SIZE];

    (void)snprintf(name, sizeof name, "l/%u", s->lock);
    return s->holds && cluster_now(c) < s->safe_until_us &&
           !elections_is_broken(c, name, s->token);
}

bool session_relies_on(void *cluster, int64_t lease, int64_t token)
{
    const struct cluster *c = cluster;

    for (unsigned k = 0; k < c->options.n_clients; k++) {
        const struct session *s = &c->sessions[k];

        if (s->holds && s->lease == lease && s->token == token &&
            cluster_now(c) + COARSE_US < s->safe_until_us) {
            return true;
        }
    }
    return false;
}

/*
 * O10, as the clients see it: all clients that rely on a lock at the same time
 * have the same mode, and are no more than the mode allows.
 */
static void check_holders(struct cluster *c, unsigned client)
{
    const struct session *s = &c->sessions[client];
    size_t n = 0;

    for (unsigned k = 0; k < c->options.n_clients; k++) {
        const struct session *o = &c->sessions[k];

        if (s->lock == o->lock && relies_on_lock(c, s) &&
            relies_on_lock(c, o) &&
            (o->mode != s->mode || ++n > model_modes[s->mode].limit)) {
            oracle_fail(&c->oracle,
                        "O10: c%u holds lock l/%u with token %" PRId64
                        " and mode %d; c%u with token %" PRId64
                        " is one too many",
                        client, s->lock, s->token, (int)s->mode, k, o->token);
        }
    }
}

static void take_lease(struct cluster *c, const struct op *op, int64_t ttl_s)
{
    struct session *s = session_of(c, op);

    record_renewal(c, op, ttl_s);
    if (s->lease != 0 && s->lease != op->lease) {
        return;
    }
    s->lease = op->lease;
    s->ttl_s = ttl_s;
    if (op->begin_us + shortest_us(c, ttl_s) > s->safe_until_us ||
        !op->is_keepalive) {
        s->safe_until_us = op->begin_us + shortest_us(c, ttl_s);
    }
    keepalive_later(c, op->client);
}

/* From now on the client relies on its lock. */
static void hold(struct cluster *c, unsigned client, enum lock_service service,
                 enum model_mode mode, int64_t token)
{
    struct session *s = &c->sessions[client];
    char name[16];

    (void)snprintf(name, sizeof name, "l/%u", s->lock);
    (void)snprintf(s->lock_key, sizeof s->lock_key, "%s/%" PRIx64, name,
                   s->lease);
    c->stats.grants_of_locks++;
    validate_locks_granted(c->locks_validator, name, token);
    s->holds = true;
    s->service = service;
    s->mode = mode;
    s->token = token;
    check_holders(c, client);
}

/* A library trusts a grant if the lease is valid for a third of its TTL. */
static void trust_grant(struct cluster *c, unsigned client)
{
    struct session *s = &c->sessions[client];
    uint64_t third_us = (uint64_t)s->ttl_s * 1000000 / 3;

    if (s->wait.state == WAIT_GRANTED &&
        cluster_now(c) + third_us <= s->safe_until_us) {
        s->wait.state = WAIT_TRUSTED;
        hold(c, client, LOCKS_PAWL, s->wait.mode, s->wait.token);
    }
}

void session_take_reports(struct cluster *c, unsigned client)
{
    struct session *s = &c->sessions[client];
    enum key_state state;

    if (!is_waiting(s) && s->wait.state != WAIT_TRUSTED) {
        return;
    }
    state = engine_key_state(&s->engine, s->wait.token);
    if (state == KEY_HAS_ENDED) {
        c->stats.reported_losses += s->holds;
        s->wait.state = WAIT_OVER;
        s->holds = false;
    } else if (state == KEY_IS_GRANTED && s->wait.state == WAIT_QUEUED) {
        c->stats.reported_grants++;
        s->wait.state = WAIT_GRANTED;
    }
    trust_grant(c, client);
}

static void take_lock(struct cluster *c, const struct op *op)
{
    struct session *s = session_of(c, op);
    const struct op_answer *a = &op->answer;

    if (s->lease != op->lease) {
        return; /* the lease has expired meanwhile */
    }
    if (s->is_library && a->token != 0) {
        s->wait.state = a->acquired ? WAIT_GRANTED : WAIT_QUEUED;
        s->wait.token = a->token;
        /* The reports may have arrived first. */
        session_take_reports(c, op->client);
    } else if (a->acquired) {
        hold(c, op->client, op->service, op->mode, a->token);
    }
}

/*
 * A member that has diverged keeps sending invalid responses until it detects
 * the divergence. If it is the leader, so do the members that query it.
 */
static bool has_one_diverged(const struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        if (c->processes[i].corruption.diverged) {
            return true;
        }
    }
    return false;
}

/*
 * I3: a lease must not be reported as expired while its client may rely on it.
 */
static void check_gone(struct cluster *c, const struct op *op)
{
    const struct lease_record *r = record_of(c, op->lease);

    if (!has_one_diverged(c) && model_lease(&c->model, op->lease) != nullptr &&
        op->begin_us >= r->granted_us &&
        cluster_now(c) < r->renewed_us + shortest_us(c, r->ttl_s)) {
        oracle_fail(&c->oracle,
                    "I3: lease %" PRIx64
                    " is alive, but the response to c%u is that it "
                    "is not",
                    op->lease, op->client);
    }
}

static void take_keepalive(struct cluster *c, const struct op *op)
{
    struct session *s = session_of(c, op);

    if (s->lease != op->lease) {
        return; /* the client has another lease by now */
    }
    if (op->answer.ttl_s > 0) {
        take_lease(c, op, op->answer.ttl_s);
        trust_grant(c, op->client);
        check_holders(c, op->client);
    } else {
        check_gone(c, op);
        forget_lease(s);
    }
}

/* The token of op was rejected. A report may have brought a new one since. */
static void take_rejection(struct session *s, const struct op *op)
{
    if (s->token == op->token) {
        s->holds = false;
        s->token = 0;
    }
}

/* Update the client's state from the response. */
static void conclude(struct cluster *c, struct op *op)
{
    struct session *s = session_of(c, op);
    const struct op_answer *a = &op->answer;

    if (a->status == ST_SESSION_ENDED && !op->is_hijack) {
        forget_lease(s);
    }
    switch (op->kind) {
    case OP_GRANT:
        if (a->status == ST_OK) {
            s->lease = 0;
            s->granted_index = a->granted_index;
            take_lease(c, op, a->ttl_s);
        }
        break;
    case OP_KEEP_ALIVE:
    case OP_RENEW:
        take_keepalive(c, op);
        break;
    case OP_ACQUIRE:
        if (a->status == ST_OK) {
            take_lock(c, op);
        } else if (a->status == ST_LEASE_NOT_FOUND) {
            forget_lease(s);
        }
        break;
    case OP_PUT:
    case OP_TXN:
    case OP_PROCLAIM:
        if (a->status == ST_FENCED || a->status == ST_ELECTION_NOT_LEADER) {
            take_rejection(s, op);
            c->stats.fenced += a->status == ST_FENCED;
        } else if (a->status == ST_LEASE_NOT_FOUND && !op->attacks_queue) {
            forget_lease(s);
        }
        break;
    default:
        break;
    }
}

/* ---- the end of an operation --------------------------------------------- */

static void end(struct cluster *c, struct op *op, enum op_end how)
{
    struct session *s = session_of(c, op);

    op->end = how;
    op->end_us = cluster_now(c);
    if (op->is_keepalive) {
        s->keepalive = 0;
        if (how != OP_DONE && s->lease == op->lease) {
            keepalive_later(c, op->client);
        }
        return;
    }
    s->op = 0;
    /*
     * The client cannot tell whether it holds the lock, will get it, or will
     * lose it, so it gives everything up. etcd's Unlock has no token: without a
     * sequence number, an earlier attempt may release the lock that the client
     * acquires next. A library revokes its lease in its next step.
     */
    if ((how != OP_DONE && !s->is_library &&
         (op->kind == OP_ACQUIRE || op->kind == OP_RELEASE)) ||
        (op->kind == OP_RELEASE && op->service == LOCKS_ETCD &&
         op->session == 0 && op->tries > 1)) {
        forget_lease(s);
    }
    think(c, op->client);
}

/*
 * O8: a response has at least the highest revision that any client had seen
 * before the request, and a change has a higher one.
 */
static void check_revision(struct cluster *c, const struct op *op)
{
    const struct op_answer *a = &op->answer;
    bool changed =
        a->status == ST_OK && (op->kind == OP_PUT || a->changed ||
                               (op->kind == OP_DELETE && a->count > 0));

    if (op->kind == OP_LOCAL_RANGE || op->kind == OP_OLD_RANGE ||
        op->kind == OP_RETAINED_RANGE || op->is_keepalive ||
        op->kind == OP_TIME_TO_LIVE || op->kind == OP_HEALTH ||
        (call_is_for(op) && a->status != ST_OK)) {
        return; /* the response has no revision, or an old one */
    }
    if (a->revision < op->floor + changed) {
        oracle_fail(&c->oracle,
                    "O8: %s #%zu answers revision %" PRId64 ", but %" PRId64
                    " was seen before it began",
                    op_name(op->kind), (size_t)(op - c->ops), a->revision,
                    op->floor);
    }
    if (a->revision > c->revision_seen) {
        c->revision_seen = a->revision;
    }
}

static void count(struct cluster *c, const struct op *op)
{
    switch (op->kind) {
    case OP_PUT:
    case OP_DELETE:
    case OP_INCREMENT:
    case OP_ADD_PREFIX:
    case OP_COMPACT_PREFIX:
    case OP_REMOVE_PREFIX:
        c->stats.writes++;
        break;
    case OP_ACQUIRE:
    case OP_RELEASE:
    case OP_PROCLAIM:
    case OP_LEADER:
        c->stats.lock_ops++;
        break;
    case OP_GET:
    case OP_RANGE:
    case OP_LOCAL_RANGE:
    case OP_OLD_RANGE:
    case OP_RETAINED_RANGE:
    case OP_CHANGES:
    case OP_MONOTONIC:
    case OP_HEALTH:
        c->stats.reads++;
        break;
    default:
        c->stats.lease_ops++;
    }
}

static void finish(struct cluster *c, struct op *op, const struct op_answer *a)
{
    op->answer = *a;
    count(c, op);
    TRACE(c,
          "c%u %s #%zu: status %d revision %" PRId64 " ttl %" PRId64
          " token %" PRId64 "%s",
          op->client, op_name(op->kind), (size_t)(op - c->ops), (int)a->status,
          a->revision, a->ttl_s, a->token, a->acquired ? " acquired" : "");
    check_revision(c, op);
    conclude(c, op);
    end(c, op, OP_DONE);
}

static void try_again(struct cluster *c, struct op *op, bool rejected)
{
    struct session *s = session_of(c, op);
    bool is_retryable = kinds[op->kind].is_retryable || op->session != 0;

    s->hint = cluster_draw_slot(c)->slot;
    if (op->tries < TRIES_MAX && (rejected || is_retryable)) {
        start_attempt(c, (uint64_t)(op - c->ops));
        return;
    }
    c->stats.rejected += rejected;
    c->stats.unknown += !rejected;
    /* An earlier attempt may still be in the network. */
    end(c, op, rejected && !is_retryable ? OP_REJECTED : OP_UNKNOWN);
}

void session_answer(struct cluster *c, uint64_t attempt)
{
    struct op *op = &c->ops[c->attempts[attempt].op];
    const struct op_answer *a = &c->attempts[attempt].answer;

    if (op->attempt != attempt || op->end != OP_OPEN) {
        return;
    }
    if (a->not_applied || a->unknown) {
        try_again(c, op, a->not_applied);
    } else if (op->session != 0 && draws(c, 25)) {
        try_again(c, op, false); /* faults alone lose few responses */
    } else {
        finish(c, op, a);
    }
}

void session_timeout(struct cluster *c, uint64_t number, uint64_t attempt)
{
    struct op *op = &c->ops[number];

    if (op->attempt == attempt && op->end == OP_OPEN) {
        try_again(c, op, false);
    }
}
