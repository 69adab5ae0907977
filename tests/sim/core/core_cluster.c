/*
 * core_cluster.c - members, clients and events.
 */
#include "tests/sim/core/core_cluster.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <sqlite3.h>

uint64_t core_now(const struct core_cluster *cl)
{
    return cl->events.now_us;
}

bool core_chance(struct core_cluster *cl, uint32_t in_a_million)
{
    return in_a_million > 0 && rng_below(&cl->rng, 1000000) < in_a_million;
}

uint64_t core_between(struct core_cluster *cl, uint64_t low, uint64_t high)
{
    return low + rng_below(&cl->rng, high - low + 1);
}

uint64_t core_draw_time(struct core_cluster *cl, uint64_t low_us,
                        uint64_t high_us)
{
    return core_between(cl, low_us, high_us) * cl->options.time_unit_us /
               10000 +
           1;
}

uint64_t core_draw_clock_rate(struct core_cluster *cl)
{
    uint64_t most = 1000 * cl->options.drift_permille;

    switch (core_between(cl, 0,
                         cl->options.separate_readers
                             ? 1
                             : 3)) { /* the extremes are where bounds break */
    case 0:
        return 1000000;
    case 1:
        return 1000000 + most;
    default:
        return 1000000 + core_between(cl, 0, most);
    }
}

void core_schedule(struct core_cluster *cl, enum event_kind kind,
                   unsigned target, uint64_t after_us, uint64_t value)
{
    struct event e = {.kind = kind,
                      .target = target,
                      .at_us = core_now(cl) + after_us,
                      .value = value};

    events_put(&cl->events, e);
}

/* ---- clients ------------------------------------------------------------- */

/* Draw a member that has been started and is not retired. */
static unsigned draw_slot(struct core_cluster *cl)
{
    unsigned slot = (unsigned)core_between(cl, 0, cl->options.n_slots - 1);

    while (!cl->nodes[slot].is_used || cl->nodes[slot].is_retired) {
        slot = (slot + 1) % cl->options.n_slots;
    }
    return slot;
}

/* A client does one thing at a time. */
static void begin_operation(struct core_cluster *cl, unsigned k)
{
    struct client *c = &cl->clients[k];
    const struct run_options *o = &cl->options;
    bool is_write = o->separate_readers
                        ? k % 2 == 0
                        : core_between(cl, 1, 100) <= o->write_percent;
    unsigned node =
        core_between(cl, 1, 10) <= (o->separate_readers ? 7u * is_write : 7u)
            ? c->hint
            : draw_slot(cl);

    c->operation = oracle_begin(&cl->oracle, is_write);
    core_schedule(cl, EVENT_REQUEST, node, core_between(cl, 10, 2000),
                  c->operation);
    core_schedule(cl, EVENT_TIMEOUT, k, o->client_timeout_us, c->operation);
}

void core_start_read(struct core_cluster *cl, struct replica *n)
{
    for (unsigned k = 0; k < cl->options.n_clients; k++) {
        if (cl->clients[k].operation == 0) {
            cl->clients[k].operation = oracle_begin(&cl->oracle, false);
            replica_request(cl, n, cl->clients[k].operation);
            return;
        }
    }
}

static struct client *client_of(struct core_cluster *cl, uint64_t operation)
{
    for (unsigned k = 0; k < cl->options.n_clients; k++) {
        if (cl->clients[k].operation == operation) {
            return &cl->clients[k];
        }
    }
    return nullptr; /* it gave up waiting */
}

static void end_operation(struct core_cluster *cl, struct client *c)
{
    c->operation = 0;
    core_schedule(cl, EVENT_CLIENT, (unsigned)(c - cl->clients),
                  core_between(cl, 0, cl->options.think_us), 0);
}

void core_respond(struct core_cluster *cl, uint64_t operation,
                  enum answer answer, uint64_t revision, raft_id leader)
{
    struct client *c = client_of(cl, operation);

    if (answer == ANSWER_NOT_APPLIED) {
        oracle_reject(&cl->oracle, operation);
        cl->stats.rejected++;
    }
    if (c == nullptr) {
        return;
    }
    if (answer == ANSWER_OK) {
        bool is_write = cl->oracle.operations[operation].is_write;

        TRACE(cl, "%s %" PRIu64 " answers revision %" PRIu64,
              is_write ? "write" : "read", operation, revision);
        oracle_answer(&cl->oracle, operation, revision);
        cl->stats.writes += is_write;
        cl->stats.reads += !is_write;
    }
    if (leader != 0) {
        c->hint = (unsigned)leader - 1;
    } else if (answer != ANSWER_OK) {
        c->hint = draw_slot(cl);
    }
    end_operation(cl, c);
}

static void give_up(struct core_cluster *cl, unsigned k, uint64_t operation)
{
    struct client *c = &cl->clients[k];

    if (c->operation != operation) {
        return;
    }
    cl->stats.given_up++;
    c->hint = draw_slot(cl);
    end_operation(cl, c);
}

/* ---- the run ------------------------------------------------------------- */

static void deliver(struct core_cluster *cl, struct replica *n,
                    const struct event *e)
{
    switch (e->kind) {
    case EVENT_TICK:
        replica_alarm(n, e->value);
        break;
    case EVENT_MESSAGE:
        replica_receive(cl, n, e->message);
        break;
    case EVENT_DISK:
        replica_disk_done(cl, n);
        break;
    case EVENT_REQUEST:
        replica_request(cl, n, e->value);
        break;
    case EVENT_SAVED:
        replica_saved(cl, n);
        break;
    case EVENT_SNAPSHOT:
        replica_take_snapshot(cl, n, e->value);
        break;
    case EVENT_SENT:
        replica_snapshot_sent(cl, n, e->value, e->attempt != 0);
        break;
    case EVENT_INSTALLED:
        replica_installed(cl, n, e->attempt != 0);
        break;
    case EVENT_CONNECTION_LOST:
        replica_connection_lost(cl, n, e->value);
        break;
    default:
        break;
    }
    cl->busy = n;
}

/* A stopped process handles nothing; its events wait until it resumes. */
static bool is_postponed(struct core_cluster *cl, const struct replica *n,
                         const struct event *e)
{
    struct event later = *e;

    if (n->paused_until_us <= core_now(cl)) {
        return false;
    }
    later.at_us = n->paused_until_us;
    events_postpone(&cl->events, later);
    return true;
}

/*
 * Handle the events that apply even if the process is down or paused. Returns
 * true if the event needs no further handling.
 */
static bool happens_anyway(struct core_cluster *cl, struct replica *n,
                           const struct event *e)
{
    switch (e->kind) {
    case EVENT_START:
        if (!replica_is_up(n) && !n->is_retired) {
            replica_start(cl, n);
        }
        return true;
    case EVENT_RESUME:
        if (replica_is_up(n)) {
            /* This read arrives after the clock was read. */
            core_start_read(cl, n);
            replica_resume(cl, n);
        }
        return true;
    case EVENT_SNAPSHOT:
        if (!replica_is_up(n)) {
            replica_take_snapshot(cl, n, e->value);
        }
        return false;
    default:
        return false;
    }
}

static void handle_node_event(struct core_cluster *cl, struct event *e)
{
    struct replica *n = &cl->nodes[e->target];

    if ((e->generation != 0 && e->generation != n->generation) ||
        happens_anyway(cl, n, e) || !replica_is_up(n) ||
        (e->kind == EVENT_MESSAGE && !net_delivers(&cl->net, e->message))) {
        return;
    }
    if (is_postponed(cl, n, e)) {
        e->message = nullptr; /* the member owns the message now */
        return;
    }
    deliver(cl, n, e);
}

static void handle(struct core_cluster *cl, struct event *e)
{
    switch (e->kind) {
    case EVENT_CLIENT:
        if (!cl->requests_over) {
            begin_operation(cl, e->target);
        }
        break;
    case EVENT_TIMEOUT:
        give_up(cl, e->target, e->value);
        break;
    case EVENT_FAULT:
        if (!cl->faults_over) {
            core_inject_fault(cl);
        }
        break;
    case EVENT_CHANGE:
        if (!cl->faults_over) {
            core_change_members(cl);
        }
        break;
    case EVENT_TARGETED_FAULT:
        core_inject_targeted_fault(cl, &cl->nodes[e->target], e);
        break;
    case EVENT_HEAL:
        if (!cl->faults_over) {
            net_heal(&cl->net);
        }
        break;
    default:
        handle_node_event(cl, e);
    }
    message_free(e->message);
}

/* A process handles all pending input before it reads its clock (A17). */
static bool more_arrives(const struct core_cluster *cl)
{
    const struct event *next = events_next(&cl->events);

    return cl->options.batches_input && next != nullptr &&
           next->at_us == cl->events.now_us &&
           next->target == (unsigned)cl->busy->id - 1 &&
           next->kind <= EVENT_REQUEST;
}

static void work(struct core_cluster *cl)
{
    struct replica *n = cl->busy;

    if (n == nullptr || cl->oracle.failed) {
        return;
    }
    if (!replica_is_up(n)) {
        cl->busy = nullptr;
    } else if (!more_arrives(cl)) {
        cl->busy = nullptr;
        replica_work(cl, n);
    }
}

void core_run_until(struct core_cluster *cl, uint64_t end_us,
                    bool (*done)(const struct core_cluster *cl))
{
    struct event e;

    while (!cl->oracle.failed && cl->events.now_us < end_us &&
           (done == nullptr || !done(cl)) && events_take(&cl->events, &e)) {
        handle(cl, &e);
        work(cl);
        cl->stats.events++;
    }
}

bool core_run(struct core_cluster *cl)
{
    char text[900];

    options_show(&cl->options, text, sizeof text);
    TRACE(cl, "%s", text);
    for (unsigned i = 0; i < cl->options.n_nodes; i++) {
        replica_start(cl, &cl->nodes[i]);
    }
    for (unsigned k = 0; k < cl->options.n_clients; k++) {
        core_schedule(cl, EVENT_CLIENT, k,
                      core_between(cl, 0, cl->options.think_us), 0);
    }
    if (cl->options.fault_every_us > 0) {
        core_schedule(cl, EVENT_FAULT, 0, cl->options.fault_every_us, 0);
    }
    if (cl->options.change_every_us > 0) {
        core_schedule(cl, EVENT_CHANGE, 0, cl->options.change_every_us, 0);
    }
    core_run_until(cl, cl->options.length_us, nullptr);
    if (!cl->oracle.failed) {
        core_check_liveness(cl);
    }
    cl->stats.messages = cl->net.n_sent;
    cl->stats.election_timeouts =
        core_now(cl) / (cl->options.raft.election_ticks * cl->options.tick_us);
    for (unsigned i = 0; i < cl->options.n_slots; i++) {
        cl->stats.disk_errors += disk_errors(cl->nodes[i].disk);
    }
    if (cl->oracle.failed) {
        TRACE(cl, "%s", cl->oracle.failure);
    }
    return !cl->oracle.failed;
}

struct core_cluster *core_new(const struct run_options *o)
{
    struct core_cluster *cl = raft_mem_alloc(1, sizeof *cl);

    cl->options = *o;
    rng_init(&cl->rng, ~o->seed);
    (void)sqlite3_test_control(SQLITE_TESTCTRL_PRNG_SEED, (int)o->seed | 1,
                               nullptr);
    net_init(&cl->net, rng_next(&cl->rng), o->n_slots, &o->net);
    oracle_init(&cl->oracle, o->n_slots);
    for (unsigned i = 0; i < o->n_slots; i++) {
        cl->servers[i] = (struct raft_server){i + 1, RAFT_VOTER};
        replica_init(&cl->nodes[i], i + 1, cl);
    }
    cl->initial_members = (struct raft_configuration){.servers = cl->servers,
                                                      .n_servers = o->n_nodes};
    return cl;
}

void core_free(struct core_cluster *cl)
{
    for (unsigned i = 0; i < cl->options.n_slots; i++) {
        replica_release(&cl->nodes[i]);
    }
    raft_mem_free(cl->transfers);
    oracle_release(&cl->oracle);
    events_release(&cl->events);
    raft_mem_free(cl);
}
