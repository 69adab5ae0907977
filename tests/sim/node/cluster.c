/*
 * cluster.c - members, clients and faults, event by event.
 */
#include "tests/sim/node/cluster.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <sqlite3.h>
#include <xxhash.h>

#include "server/base/logger.h"
#include "server/snapshot/internal.h"
#include "tests/sim/node/boot.h"
#include "tests/sim/node/bounds.h"
#include "tests/sim/node/convergence.h"
#include "tests/sim/node/faults.h"
#include "tests/sim/node/histories.h"
#include "tests/sim/node/trimming.h"
#include "tests/sim/node/upgrades.h"
#include "tests/sim/system/threads.h"

/*
 * O12: the cluster must make progress within this number of the longest
 * election timeouts.
 */
#define LIVENESS_TIMEOUTS 40
/*
 * The bound also allows for this number of name lookups in a row: one that
 * still fails, that of a new member, and that of its name by the other members,
 * at each of its two addresses.
 */
#define LIVENESS_LOOKUPS 4
/*
 * The copy for a snapshot is kept for 30 seconds, in case a transfer breaks. A
 * stalled transfer takes half that time to fail.
 */
#define REST_US 60000000

uint64_t cluster_now(const struct cluster *c)
{
    return c->events.now_us;
}

bool cluster_chance(struct cluster *c, uint32_t in_a_million)
{
    return in_a_million > 0 && rng_below(&c->rng, 1000000) < in_a_million;
}

uint64_t cluster_between(struct cluster *c, uint64_t low, uint64_t high)
{
    return low + rng_below(&c->rng, high - low + 1);
}

void cluster_put(struct cluster *c, enum event_kind kind, unsigned target,
                 uint64_t after_us, uint64_t value, uint64_t attempt)
{
    struct event e = {.kind = kind,
                      .target = target,
                      .at_us = cluster_now(c) + after_us,
                      .value = value,
                      .attempt = attempt};

    events_put(&c->events, e);
}

/* ---- attempts ------------------------------------------------------------ */

uint64_t cluster_attempt(struct cluster *c, uint64_t op)
{
    if (c->n_attempts == c->attempts_capacity) {
        c->attempts_capacity = 2 * c->attempts_capacity + 64;
        c->attempts = raft_mem_realloc(c->attempts, c->attempts_capacity,
                                       sizeof *c->attempts);
    }
    c->attempts[c->n_attempts] = (struct attempt){.op = op};
    return c->n_attempts++;
}

static struct request_key *find_key(struct cluster *c, uint64_t incarnation,
                                    uint64_t request)
{
    uint64_t key[] = {incarnation, request};
    size_t mask = c->request_keys_capacity - 1;
    size_t i = (size_t)XXH3_64bits(key, sizeof key) & mask;

    while (c->request_keys[i].request != 0 &&
           (c->request_keys[i].request != request ||
            c->request_keys[i].incarnation != incarnation)) {
        i = (i + 1) & mask;
    }
    return &c->request_keys[i];
}

static void grow_keys(struct cluster *c)
{
    struct request_key *old = c->request_keys;
    size_t n = c->request_keys_capacity;

    c->request_keys_capacity = n == 0 ? 1024 : 2 * n;
    c->request_keys =
        raft_mem_alloc(c->request_keys_capacity, sizeof *c->request_keys);
    for (size_t i = 0; i < n; i++) {
        if (old[i].request != 0) {
            *find_key(c, old[i].incarnation, old[i].request) = old[i];
        }
    }
    raft_mem_free(old);
}

void cluster_name_request(struct cluster *c, uint64_t incarnation,
                          uint64_t request, uint64_t attempt)
{
    if (2 * c->n_request_keys >= c->request_keys_capacity) {
        grow_keys(c);
    }
    c->n_request_keys++;
    *find_key(c, incarnation, request) =
        (struct request_key){incarnation, request, attempt};
}

/*
 * Schedule a fault at this member soon. Its response must remain true in spite
 * of the fault.
 */
void cluster_schedule_targeted_fault(struct cluster *c, const struct process *p)
{
    struct event e = {.kind = EVENT_TARGETED_FAULT,
                      .target = p->slot,
                      .generation = p->generation};

    e.at_us = cluster_now(c) + cluster_between(c, 0,
                                               2 * c->options.net.delay_max_us +
                                                   c->options.disk_max_us);
    events_put(&c->events, e);
}

void cluster_answer(struct cluster *c, struct process *p, uint64_t attempt,
                    const struct op_answer *answer)
{
    struct attempt *a = &c->attempts[attempt];
    const struct op *op = &c->ops[a->op];

    if (p->corruption.diverged) {
        return; /* it has diverged and not detected it yet: its response is not
                   delivered */
    }
    a->answer = *answer;
    if (answer->not_applied && op_is_write(op->kind)) {
        a->rejected = true;
        if (a->committed != 0) {
            oracle_fail(&c->oracle,
                        "O8: n%" PRIu64 " refuses %s #%" PRIu64
                        ", which entry %" PRIu64 " is",
                        p->id, op_name(op->kind), a->op, a->committed);
        }
    }
    if (!answer->not_applied && !answer->unknown &&
        cluster_chance(c, c->options.response_fault_chance)) {
        cluster_schedule_targeted_fault(c, p);
    }
    if (c->faults_over || !cluster_chance(c, c->net.quality.loss / 4)) {
        cluster_put(c, EVENT_ANSWER, op->client, cluster_between(c, 10, 2000),
                    0, attempt);
    }
}

/* ---- what is committed --------------------------------------------------- */

/* Returns the operation that the entry belongs to, or NULL. */
static const struct op *record_effect(struct cluster *c,
                                      const struct model_outcome *m,
                                      const struct apply_result *result)
{
    const struct request_key *key =
        c->request_keys_capacity == 0 ? nullptr
                                      : find_key(c, m->incarnation, m->request);
    struct attempt *a;

    if (m->is_own) {
        return nullptr; /* no client proposed it */
    }
    if (key == nullptr || key->request == 0) {
        oracle_fail(&c->oracle, "O11: entry %" PRIu64 " has no request",
                    c->model.index);
        return nullptr;
    }
    a = &c->attempts[key->attempt];
    if (a->committed != 0) {
        oracle_fail(&c->oracle,
                    "O11: %s #%" PRIu64 " is entry %" PRIu64
                    " and again entry %" PRIu64,
                    op_name(c->ops[a->op].kind), a->op, a->committed,
                    c->model.index);
    }
    if (a->rejected) {
        oracle_fail(&c->oracle,
                    "O8: %s #%" PRIu64 " was refused and is entry %" PRIu64,
                    op_name(c->ops[a->op].kind), a->op, c->model.index);
    }
    a->committed = c->model.index;
    outcomes_record(c, key->attempt, result);
    return &c->ops[a->op];
}

static bool add_part(void *context, const struct kv_change *pair)
{
    uint64_t *sum = context;

    *sum += model_pair_part(
        pair->key, model_value(pair->value.data, pair->value.size),
        pair->create_revision, pair->mod_revision, pair->version, pair->lease);
    return true;
}

static uint64_t reference_content(struct cluster *c)
{
    struct leases *ls = applier_leases(c->reference);
    uint64_t sum = 0;
    size_t n;
    int64_t *ids = leases_ids(ls, &n);

    (void)kv_each(applier_kv(c->reference), add_part, &sum);
    for (size_t i = 0; i < n; i++) {
        sum += model_lease_part(ids[i], lease_ttl_s(ls, ids[i]));
    }
    free(ids);
    return sum;
}

/* Check that the production applier and the model agree on every entry. */
static void compare(struct cluster *c, const struct raft_entry *e,
                    const struct model_outcome *m, const struct apply_result *r)
{
    const char *what = m->status != r->status ? "status"
                       : m->revision != r->revision && !r->is_replay
                           ? "revision"
                       : m->content != reference_content(c) ? "content"
                                                            : nullptr;

    if (what != nullptr) {
        oracle_fail(&c->oracle,
                    "the model: entry %" PRIu64 " should give status %d, "
                    "revision %" PRId64 "; it gave %d, %" PRId64
                    ": differs in %s",
                    e->index, (int)m->status, m->revision, (int)r->status,
                    r->revision, what);
    }
}

static void record_configuration(struct cluster *c, const struct raft_entry *e)
{
    const struct oracle *o = &c->oracle;
    const struct seen_config *s =
        configs_at(&o->configs, &o->committed, e->index);
    char text[300] = "";
    size_t size = 0;

    c->stats.changed++;
    c->stats.joint += seen_config_is_joint(s);
    for (unsigned i = 0; i < s->n && size < sizeof text; i++) {
        size +=
            (size_t)snprintf(text + size, sizeof text - size, " %" PRIu64 "%c",
                             s->servers[i].id, "lvJLD"[s->servers[i].role]);
    }
    TRACE(c, "entry %" PRIu64 ": the members are%s", e->index, text);
}

void cluster_commit(struct cluster *c, const struct raft_entry *e)
{
    const struct model_outcome *m;
    const struct op *op = nullptr;
    struct apply_result result;

    if (e == nullptr) {
        oracle_fail(&c->oracle, "entry %" PRIu64 " is committed and gone",
                    c->model.index + 1);
        return;
    }
    m = model_apply(&c->model, e);
    arena_reset(&c->arena);
    applier_apply(c->reference, e, &c->arena, &result);
    if (e->index >= c->digests_capacity) {
        c->digests_capacity = 2 * e->index + 64;
        c->digests = raft_mem_realloc(c->digests, c->digests_capacity,
                                      sizeof *c->digests);
    }
    c->digests[e->index] = applier_digest(c->reference);
    index_times_reach(&c->commit_times, e->index, cluster_now(c));
    validate_locks_applied(c->locks_validator, c->reference, e, &result);
    upgrades_record_entry(c, e->index, result.level);
    if (e->type == RAFT_ENTRY_COMMAND) {
        op = record_effect(c, m, &result);
        TRACE(c,
              "entry %" PRIu64 " of term %" PRIu64 ": status %d revision "
              "%" PRId64 "%s",
              e->index, e->term, (int)m->status, m->revision,
              m->expired != 0 ? ", a lease ends" : "");
    }
    compare(c, e, m, &result);
    trimming_record_entry(c, m);
    elections_record(c, m, op != nullptr && op->attacks_queue);
    engines_record_commit(c);
    if (m->granted != 0) {
        session_granted(c, m->granted);
    }
    if (m->expired != 0) {
        session_expired(c, m->expired);
    }
    if (e->type == RAFT_ENTRY_CONFIG) {
        record_configuration(c, e);
    }
}

/* ---- slots --------------------------------------------------------------- */

struct process *cluster_member(struct cluster *c, raft_id id)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        if (c->processes[i].id == id) {
            return &c->processes[i];
        }
    }
    return nullptr;
}

struct process *cluster_draw_slot(struct cluster *c)
{
    struct process *p;

    do { /* there is always one */
        p = &c->processes[cluster_between(c, 0, c->n_slots - 1)];
    } while (!p->in_use);
    return p;
}

bool cluster_is_copying(const struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (process_is_up(p) && p->daemon->snapshots->copy != nullptr &&
            p->daemon->snapshots->copy->state == COPY_COPYING) {
            return true;
        }
    }
    return false;
}

/* ---- events -------------------------------------------------------------- */

/* No process is there, or the network in between responds. */
static void reject_request(struct cluster *c, struct process *p,
                           uint64_t attempt)
{
    static const struct op_answer rejected = {.not_applied = true};

    cluster_answer(c, p, attempt, &rejected);
}

static void tell_process(struct cluster *c, struct process *p,
                         const struct event *e)
{
    switch (e->kind) {
    case EVENT_TICK:
        process_tick(p);
        break;
    case EVENT_CALL:
        calls_arrive(&c->calls, e);
        if (process_is_up(p)) {
            process_wake(p);
        }
        break;
    case EVENT_THREAD:
        process_work_done(p, e->value);
        break;
    case EVENT_TIMER:
        process_timer(p, e->value);
        break;
    case EVENT_SCRUB:
        process_scrub(p);
        break;
    case EVENT_ITERATION:
        process_iteration(p);
        break;
    case EVENT_REQUEST:
        request_start(p, e->attempt);
        break;
    case EVENT_GIVE_UP:
        request_close(p, e->attempt);
        break;
    case EVENT_WATCH_REQUEST:
        watcher_request(p, e->value);
        break;
    case EVENT_SUBSCRIBE_REQUEST:
        engine_request(p, e->value);
        break;
    default:
        break;
    }
}

/* A stopped process handles nothing; its events wait until it resumes. */
static bool is_postponed(struct cluster *c, const struct process *p,
                         const struct event *e)
{
    struct event later = *e;

    if (p->paused_until_us <= cluster_now(c)) {
        return false;
    }
    later.at_us = p->paused_until_us;
    events_postpone(&c->events, later);
    return true;
}

static void handle_at_process(struct cluster *c, struct event *e)
{
    struct process *p = &c->processes[e->target];

    if (e->generation != 0 && e->generation != p->generation) {
        return; /* that process is gone */
    }
    if (e->kind == EVENT_START) {
        boot(p);
        return;
    }
    if (!process_is_up(p) && !boot_takes(p, e)) {
        if (e->kind == EVENT_REQUEST) {
            reject_request(c, p, e->attempt);
        } else if (e->kind == EVENT_WATCH_REQUEST) {
            watcher_reject(c, e->value);
        } else if (e->kind == EVENT_SUBSCRIBE_REQUEST) {
            engine_reject(c, e->value);
        }
        return;
    }
    if (process_is_running(p) && is_postponed(c, p, e)) {
        return;
    }
    threads_enter(p);
    tell_process(c, p, e);
    threads_enter(nullptr);
}

static void handle(struct cluster *c, struct event *e)
{
    switch (e->kind) {
    case EVENT_CLIENT:
        session_begin(c, e->target);
        break;
    case EVENT_KEEPALIVE:
        session_keepalive(c, e->target);
        break;
    case EVENT_WATCH:
        watcher_wake(c, e);
        break;
    case EVENT_SUBSCRIPTION:
        engine_wake(c, e);
        break;
    case EVENT_ANSWER:
        session_answer(c, e->attempt);
        break;
    case EVENT_TIMEOUT:
        session_timeout(c, e->value, e->attempt);
        break;
    case EVENT_FAULT:
        if (!c->faults_over) {
            faults_inject(c);
        }
        break;
    case EVENT_CHANGE:
        cluster_put(c, EVENT_CHANGE, 0,
                    cluster_between(c, 1, c->options.change_every_us), 0, 0);
        if (c->faults_over) {
            member_changes_clean_up(c);
        } else {
            member_change_request(c);
        }
        break;
    case EVENT_TARGETED_FAULT:
        faults_inject_targeted(c, &c->processes[e->target], e->generation);
        break;
    case EVENT_ISOLATE:
        if (!c->faults_over) {
            faults_isolate(c, &c->processes[e->target]);
        }
        break;
    case EVENT_MOVE:
        machines_move(c, &c->processes[e->target], e->value);
        break;
    case EVENT_PINGS_FAIL:
    case EVENT_POWER_OFF:
        outages_handle(c, e);
        break;
    case EVENT_HEAL:
        net_heal(&c->net);
        break;
    default:
        handle_at_process(c, e);
    }
    message_free(e->message);
}

/* Run until end_us, or until done() returns true. done may be NULL. */
static void run_until(struct cluster *c, uint64_t end_us,
                      bool (*done)(const struct cluster *c))
{
    struct event e;

    while (!c->oracle.failed && c->events.now_us < end_us &&
           (done == nullptr || !done(c)) && events_take(&c->events, &e)) {
        handle(c, &e);
    }
}

void cluster_run_until(struct cluster *c, uint64_t end_us,
                       bool (*done)(const struct cluster *c))
{
    run_until(c, end_us, done);
}

/* ---- the liveness phase -------------------------------------------------- */

/*
 * Faults are over: the network and the disks work, and all processes run.
 * Pauses, stalls and outages end on schedule. A process then handles its
 * pending events in order, so a request comes before the notification that its
 * client has disconnected.
 */
static void end_faults(struct cluster *c)
{
    static const struct disk_faults none;
    uint64_t paused_until_us = 0;
    struct net_quality *q = &c->net.quality;

    TRACE(c, "faults end");
    c->faults_over = true;
    net_heal(&c->net);
    q->loss = q->duplication = q->delay_spike = 0;
    c->calls.break_chance = c->calls.corrupt_chance = 0;
    for (unsigned i = 0; i < c->n_slots; i++) {
        struct process *p = &c->processes[i];

        if (p->paused_until_us > paused_until_us) {
            paused_until_us = p->paused_until_us;
        }
        p->bad_disk_until_us = 0;
        disk_set_faults(p->disk, &none);
        if (!process_is_running(p)) {
            /* Cancels the scheduled start, which is too late. */
            p->generation++;
            boot(p);
        }
    }
    run_until(c, MAX(paused_until_us, c->stalled_until_us), nullptr);
    c->faults_over_index = (raft_index)c->n_ops;
}

/* A write that began after the faults has succeeded. */
static bool write_commits(const struct cluster *c)
{
    for (size_t i = c->faults_over_index; i < c->n_ops; i++) {
        if (op_is_write(c->ops[i].kind) && c->ops[i].end == OP_DONE) {
            return true;
        }
    }
    return false;
}

static bool have_caught_up(const struct cluster *c)
{
    return convergence_is_reached(c, nullptr, 0);
}

/* All running members have the state that they should have. */
static bool nobody_diverges(const struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (process_is_up(p) && applier_index(p->applier) > 0 &&
            applier_digest(p->applier) !=
                c->digests[applier_index(p->applier)]) {
            return false;
        }
    }
    return true;
}

static bool leases_are_gone(const struct cluster *c)
{
    return c->model.n_leases == 0 && have_caught_up(c);
}

/* A member may still work on an operation that its client has given up. */
static bool no_op_is_open(const struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        if (process_is_up(&c->processes[i]) &&
            c->processes[i].requests != nullptr) {
            return false;
        }
    }
    for (unsigned k = 0; k < c->options.n_clients; k++) {
        if (c->sessions[k].op != 0 || c->sessions[k].keepalive != 0) {
            return false;
        }
    }
    return true;
}

bool cluster_has_no_open_op(const struct cluster *c)
{
    return no_op_is_open(c);
}

/* The simulated time that `us` lasts on the slowest clock, with a margin. */
static uint64_t by_slowest_clock(const struct cluster *c, uint64_t us)
{
    return us * 110 / (100 - c->options.drift_percent);
}

/* The time to read, send, write and acknowledge the pieces of a snapshot. */
static uint64_t snapshot_pieces_us(const struct cluster *c, uint64_t bytes)
{
    const struct run_options *o = &c->options;
    uint64_t piece = o->snapshot_rate / 10 + 1;

    if (o->snapshot_window > 0 && o->snapshot_window < piece) {
        piece = o->snapshot_window;
    }
    if (piece > SNAPSHOT_CHUNK_BYTES) {
        piece = SNAPSHOT_CHUNK_BYTES;
    }
    return (bytes / piece + 1) * 2 * (o->disk_max_us + o->net.delay_max_us);
}

/*
 * The time for the snapshots that a leader has to send now. The rate limit is
 * shared by all transfers, so they end together. With a small window, each
 * piece also takes its own round trip.
 */
static uint64_t snapshots_us(const struct cluster *c)
{
    uint64_t longest = 0;

    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];
        long size = disk_file_size(p->disk, "state.db");
        uint64_t n = 0;

        for (unsigned k = 0; process_leads(p) && k < c->n_slots; k++) {
            const struct process *q = &c->processes[k];

            n += process_is_up(q) &&
                 (q->corruption.stateless ||
                  q->submitted.last + 1 < raft_first_index(node_raft(p->node)));
        }
        if (n > 0 && size > 0 && n * (uint64_t)size > longest) {
            longest = n * (uint64_t)size;
        }
    }
    return longest == 0 ? 0
                        : by_slowest_clock(
                              c, longest * 1000000 / c->options.snapshot_rate +
                                     snapshot_pieces_us(c, longest));
}

/* Fail the run. The message first names the member that has not caught up. */
static void fail_to(struct cluster *c, const char *claim)
{
    char laggard[200] = "all have caught up", all[400];

    (void)convergence_is_reached(c, laggard, sizeof laggard);
    convergence_show(c, all, sizeof all);
    oracle_fail(&c->oracle, "O12: faults are over, but not: %s: %s (%s)", claim,
                laggard, all);
}

/*
 * Run until a condition is true. A backlog and slow disks may make that long,
 * but within each bound_us something must be applied. Which members need a
 * snapshot is only known when there is a leader and repairs are
 * complete. If more is to be sent at the bound than was known before, the time
 * for it is added, once.
 */
static void expect(struct cluster *c, uint64_t bound_us,
                   bool (*done)(const struct cluster *c), const char *claim)
{
    for (int i = 0; !c->oracle.failed && !done(c); i++) {
        uint64_t applied = c->stats.applied;
        uint64_t before_us = snapshots_us(c), now_us;

        run_until(c, cluster_now(c) + bound_us + before_us, done);
        now_us = snapshots_us(c);
        if (!c->oracle.failed && !done(c) && c->stats.applied == applied &&
            now_us > before_us) {
            run_until(c, cluster_now(c) + now_us, done);
        }
        if (!c->oracle.failed && !done(c) &&
            (c->stats.applied == applied || i >= 100)) {
            fail_to(c, claim);
        }
    }
}

void cluster_expect(struct cluster *c, uint64_t bound_us,
                    bool (*done)(const struct cluster *c), const char *claim)
{
    expect(c, bound_us, done, claim);
}

/* Returns the highest term in which a member leads, or 0. The count of
 * elections cannot serve instead: it rises only in the next event loop
 * iteration of the winner. */
static raft_term leader_term(const struct cluster *c)
{
    raft_term term = 0;

    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (process_leads(p)) {
            term = MAX(term, raft_current_term(node_raft(p->node)));
        }
    }
    return term;
}

static bool some_member_leads(const struct cluster *c)
{
    return leader_term(c) != 0;
}

/*
 * Each new leader extends all leases by a full TTL, and no lease ends without a
 * leader. A member that joins late, to replace another, may cause an election,
 * and so may a leader that only now finds its state.db corrupt.
 */
static void let_leases_end(struct cluster *c, uint64_t expiry_us,
                           uint64_t bound_us)
{
    bool is_repeated = true;

    for (int i = 0; i < 10 && is_repeated && !c->oracle.failed; i++) {
        raft_term term = leader_term(c);

        run_until(c, cluster_now(c) + expiry_us, leases_are_gone);
        if (leases_are_gone(c)) {
            return;
        }
        is_repeated = term == 0 || leader_term(c) != term;
        expect(c, bound_us, some_member_leads, "a member leads");
    }
    if (!c->oracle.failed && c->model.n_leases > 0) {
        oracle_fail(&c->oracle,
                    "I2: %zu leases without keepalives are alive: "
                    "%" PRIx64 " first",
                    c->model.n_leases, (uint64_t)c->model.leases[0].id);
    }
}

/* Returns the number of running voters whose priority is higher than the
 * leader's (sign 1) or lower (sign -1). Returns -1 if there is no leader. */
static int count_by_priority(const struct cluster *c, int sign)
{
    const struct process *leader = nullptr;
    int n = 0;

    for (unsigned i = 0; i < c->n_slots; i++) {
        leader = process_leads(&c->processes[i]) ? &c->processes[i] : leader;
    }
    for (unsigned i = 0; leader != nullptr && i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        n += process_is_up(p) && node_is_voter(leader->node, p->id) &&
             sign * ((int)p->flags.priority - (int)leader->flags.priority) > 0;
    }
    return leader != nullptr ? n : -1;
}

static bool best_voter_leads(const struct cluster *c)
{
    return have_caught_up(c) && count_by_priority(c, 1) == 0;
}

/*
 * A21: a voter with the highest priority gets the leadership, and keeps it. The
 * longest backoff between two handovers is 160 times timeout_us. One more
 * election is tolerated, because a membership change may complete late.
 */
static void let_leadership_settle(struct cluster *c, uint64_t bound_us,
                                  uint64_t timeout_us)
{
    for (int i = 0; i < 2 && !c->oracle.failed; i++) {
        raft_term term;

        expect(c, bound_us + 160 * timeout_us, best_voter_leads,
               "A21: a voter with the highest priority leads");
        term = leader_term(c);
        run_until(c, cluster_now(c) + 20 * timeout_us, nullptr);
        if (leader_term(c) == term) {
            c->stats.settled_by_priority = count_by_priority(c, -1) > 0;
            return;
        }
    }
    if (!c->oracle.failed) {
        fail_to(c, "A21: the leadership settles");
    }
}

static void check_liveness(struct cluster *c)
{
    const struct run_options *o = &c->options;
    uint64_t timeout_us =
        by_slowest_clock(c, 2 * o->raft.election_ticks * o->tick_us);
    uint64_t bound_us =
        LIVENESS_TIMEOUTS *
            (timeout_us + o->disk_max_us + o->net.delay_max_us + o->think_us) +
        LIVENESS_LOOKUPS * o->lookup_us;
    uint64_t ttl_us = by_slowest_clock(c, (uint64_t)o->ttl_max_s * 1000000);
    uint64_t last_spike_us = cluster_now(c) + o->net.spike_max_us;

    end_faults(c);
    limits_check(c, bound_us + 8 * (o->client_timeout_us + 3000000));
    volumes_check_remedy(c, bound_us + 10 * o->client_timeout_us);
    expect(c, bound_us + o->client_timeout_us + 3000000, write_commits,
           "a write commits");
    expect(c, bound_us + o->client_timeout_us + 3000000, nobody_diverges,
           "F11: diverged members detect it");
    c->requests_over = true;
    expect(c, bound_us, have_caught_up, "all members catch up");
    run_until(c,
              cluster_now(c) + 8 * (o->client_timeout_us + 3000000) +
                  2000ull * o->request_timeout_ms,
              no_op_is_open);
    /* A delayed copy of a forwarded keepalive still renews its lease. */
    run_until(c, last_spike_us, leases_are_gone);
    /*
     * Wait for the timeouts of operations, and then for the TTL, the clock
     * drift, the grace period of a new leader, and a second attempt to revoke
     * (I2, I10).
     */
    let_leases_end(c, ttl_us + timeout_us + 5000000, bound_us);
    if (o->has_priorities) {
        let_leadership_settle(c, bound_us, timeout_us);
    }
    expect(c, bound_us, have_caught_up, "all members catch up");
    expect(c, bound_us, watchers_are_complete, "O9: watches get all events");
    expect(c, bound_us, engines_are_complete,
           "O10: Subscribe reports all keys");
    engines_end(c);
    watchers_end(c);
    expect(c, bound_us, watchers_are_gone, "watches end");
    run_until(c, cluster_now(c) + timeout_us, nullptr);
    run_until(c, cluster_now(c) + REST_US + bound_us, bounds_is_idle);
    bounds_check_idle(c);
    trimming_check(c, bound_us + 8 * (o->client_timeout_us + 3000000));
}

/* ---- the run ------------------------------------------------------------- */

static void sum_up_corruption(struct cluster_stats *stats)
{
    stats->runs_with_corruption = stats->bit_flips + stats->misdirected +
                                      stats->lost_writes + stats->disjoint +
                                      stats->diverged >
                                  0;
    stats->changed_too = stats->runs_with_corruption > 0 &&
                         stats->adds + stats->removals + stats->updates +
                                 stats->swaps + stats->rejoined >
                             0;
    stats->snapshots_too = stats->diverged > 0 && stats->installed > 0;
}

static void sum_up(struct cluster *c)
{
    c->stats.corrupted_chunks = c->calls.n_corrupted;
    for (unsigned i = 0; i < c->n_slots; i++) {
        c->stats.disk_errors += disk_errors(c->processes[i].disk);
    }
    sum_up_corruption(&c->stats);
    if (c->oracle.failed) {
        TRACE(c, "%s", c->oracle.failure);
    }
}

/* Crashes and lost disks in the few ticks that the bootstrap takes. */
static void disturb_bootstrap(struct cluster *c)
{
    while (!c->oracle.failed && cluster_chance(c, 600000)) {
        unsigned last = cluster_chance(c, 400000) ? 0 : c->options.n_nodes - 1;
        struct process *p = &c->processes[cluster_between(c, 0, last)];

        run_until(c, cluster_now(c) + cluster_between(c, 0, 400000), nullptr);
        if (c->options.wipes > 0 && cluster_chance(c, 600000)) {
            machines_wipe(c, p);
        } else if (c->options.kills > 0 && process_is_running(p)) {
            TRACE(c, "machine %u crashes", p->slot + 1);
            process_kill(p, cluster_chance(c, 500000));
        }
    }
}

bool cluster_run(struct cluster *c)
{
    char text[900];

    options_show(&c->options, text, sizeof text);
    TRACE(c, "%s", text);
    if (c->options.change_every_us > 0) {
        cluster_put(c, EVENT_CHANGE, 0, c->options.change_every_us, 0, 0);
    }
    for (unsigned i = 0; i < c->options.n_nodes; i++) {
        boot(&c->processes[i]);
    }
    for (unsigned k = 0; k < c->options.n_clients; k++) {
        cluster_put(c, EVENT_CLIENT, k,
                    cluster_between(c, 0, c->options.think_us), 0, 0);
    }
    watchers_init(c);
    disturb_bootstrap(c);
    /*
     * All initial members must run at the same time once. In most runs they do
     * so before the faults begin.
     */
    if (cluster_chance(c, 800000)) {
        run_until(c, c->options.length_us, machines_initial_members_had_data);
    }
    if (c->options.fault_every_us > 0) {
        cluster_put(c, EVENT_FAULT, 0, c->options.fault_every_us, 0, 0);
    }
    c->faults_end_us = cluster_now(c) + c->options.length_us;
    run_until(c, c->faults_end_us, nullptr);
    if (!c->oracle.failed) {
        check_liveness(c);
    }
    if (!c->oracle.failed) {
        histories_check(c);
        counter_check(c);
    }
    sum_up(c);
    return !c->oracle.failed;
}

static void commit_bootstrap(struct cluster *c, const struct raft_entry *e)
{
    oracle_init(&c->oracle, IDS_MAX);
    model_init(&c->model);
    c->reference = applier_new();
    oracle_bootstrap(&c->oracle, e);
    cluster_commit(c, e);
}

/*
 * Until a member writes the bootstrap entry, the oracles use a placeholder
 * without keys.
 */
static void expect_bootstrap(struct cluster *c)
{
    struct buffer b = {};

    for (unsigned i = 0; i < c->options.n_nodes; i++) {
        c->processes[i].in_use = true;
    }
    c->last_id = c->n_slots;
    bootstrap_encode(c->machines, c->options.n_nodes,
                     (struct cluster_identity){}, &b);
    commit_bootstrap(c, &(struct raft_entry){.index = 1,
                                             .term = 1,
                                             .type = RAFT_ENTRY_CONFIG,
                                             .size = b.size,
                                             .data = b.data});
    buffer_release(&b);
}

void cluster_record_bootstrap(struct cluster *c, const struct process *p,
                              const struct raft_entry *e)
{
    const struct history *committed = &c->oracle.committed;
    const struct history_entry first =
        history_entry_of(&committed->entries[0], e);
    bool exists = committed->last > 1;

    if (e->index != 1 || history_holds(committed, 1, &first)) {
        return;
    }
    for (unsigned i = 0; i < c->n_slots; i++) {
        exists |= process_has_log(&c->processes[i]);
    }
    if (exists || p->slot != 0) {
        oracle_fail(&c->oracle,
                    "F6: split brain: machine %u bootstraps another cluster",
                    p->slot + 1);
    }
    if (c->oracle.failed) {
        return;
    }
    oracle_release(&c->oracle);
    model_release(&c->model);
    applier_free(c->reference);
    commit_bootstrap(c, e);
    c->gone[0].last = 0; /* no member has received anything from it */
}

/*
 * Does a member have this id? Unused ids are assigned again, because a machine
 * without an id asks often, and ids are few. If two members get the same id,
 * the leader rejects one of them.
 */
static bool is_taken(const struct cluster *c, raft_id id)
{
    for (size_t i = 0; i < c->oracle.configs.n; i++) {
        if (seen_config_names(&c->oracle.configs.items[i], id)) {
            return true;
        }
    }
    return id <= c->n_slots;
}

raft_id cluster_new_id(struct cluster *c)
{
    if (is_taken(c, c->last_id)) {
        c->last_id++;
    }
    ASSERT(c->last_id < IDS_MAX);
    return c->last_id;
}

void cluster_histories(const struct cluster *c, raft_index index,
                       const struct history_entry *at,
                       const struct history *durable[IDS_MAX])
{
    for (size_t i = 0; i < IDS_MAX; i++) {
        durable[i] = &c->gone[i];
    }
    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (p->id != 0) {
            durable[p->id - 1] = boot_counts(p, index, at);
        }
    }
}

struct cluster *cluster_new(const struct run_options *o)
{
    struct cluster *c = raft_mem_alloc(1, sizeof *c);

    threads_take_log();
    c->options = *o;
    rng_init(&c->rng, ~o->seed);
    (void)sqlite3_test_control(SQLITE_TESTCTRL_PRNG_SEED, (int)o->seed | 1,
                               nullptr);
    c->n_slots = o->n_slots > o->n_nodes ? o->n_slots : o->n_nodes;
    machines_init(c);
    c->identity = validate_identity_new(&c->stats.identity);
    for (size_t i = 0; i < IDS_MAX; i++) {
        history_init(&c->gone[i]);
    }
    net_init(&c->net, rng_next(&c->rng), c->n_slots, &o->net);
    calls_init(&c->calls, c, rng_next(&c->rng), o->stream_break,
               o->chunk_corruption);
    arena_init(&c->arena);
    c->locks_validator = validate_locks_new(&(struct locks_validator_config){
        .oracle = &c->oracle,
        .stats = &c->stats.locks_spec,
        .is_relied_on = session_relies_on,
        .context = c,
    });
    c->n_ops = c->n_attempts = 1;
    c->ops_capacity = c->attempts_capacity = 64;
    c->ops = raft_mem_alloc(64, sizeof *c->ops);
    c->attempts = raft_mem_alloc(64, sizeof *c->attempts);
    for (unsigned i = 0; i < c->n_slots; i++) {
        process_init(&c->processes[i], i, c);
        process_set_clock(&c->processes[i], faults_draw_rate(c));
    }
    limits_draw(c);
    expect_bootstrap(c);
    for (unsigned k = 0; k < o->n_clients; k++) {
        struct session *s = &c->sessions[k];

        s->role = (unsigned)cluster_between(c, 0, 3);
        if (cluster_chance(c, o->lock_client_percent * 10000)) {
            s->role = 2;
        }
        s->is_library = s->role == 2 && cluster_chance(c, 600000);
    }
    return c;
}

void cluster_free(struct cluster *c)
{
    c->is_over = true;
    for (unsigned i = 0; i < c->n_slots; i++) {
        process_release(&c->processes[i]);
    }
    member_changes_release(c);
    machines_release(c);
    validate_identity_free(c->identity);
    for (size_t i = 0; i < IDS_MAX; i++) {
        history_release(&c->gone[i]);
    }
    applier_free(c->reference);
    validate_locks_free(c->locks_validator);
    watchers_release(c);
    engines_release(c);
    arena_release(&c->arena);
    model_release(&c->model);
    oracle_release(&c->oracle);
    calls_release(&c->calls);
    events_release(&c->events);
    raft_mem_free(c->digests);
    index_times_release(&c->commit_times);
    raft_mem_free(c->ops);
    raft_mem_free(c->attempts);
    raft_mem_free(c->request_keys);
    raft_mem_free(c->leases);
    raft_mem_free(c->parts);
    raft_mem_free(c->elections.hold_periods);
    raft_mem_free(c);
}
