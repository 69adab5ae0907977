/*
 * node.c - drives the core and the applier: the main loop's round. Writes:
 * proposal.c. Reads: read.c. Leases: lease.c. Member changes: member.c.
 */
#include "server/node/node.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/logger.h"
#include "server/kv/cache.h"
#include "server/node/internal.h"
#include "server/state/members.h"
#include "server/state/previous.h"

/* A slow disk that still syncs must not trigger it (F9). */
#define DISK_STALL_ELECTIONS 5

/*
 * How much faster the clock of one member may run than that of another. When
 * NTP corrects a Linux clock, it runs at most 10 % faster or slower
 * (adjtimex(2)), so two clocks differ by 1.1 / 0.9 at most; the rest is a
 * margin.
 */
#define CLOCK_DRIFT_PERMILLE 250

/* One transaction of state.db gets at most so many bytes of changes. */
#define STATE_BYTES_MAX ((size_t)4 << 20)
/* The bulk proposals of one member are this part of the unapplied entries. */
#define BULK_PARTS 32

void node_config_defaults(struct node_config *c)
{
    const struct ram_plan plenty = ram_plan(0, 0, 0, 0);

    *c = (struct node_config){
        .release = &this_release,
        .tick_ms = 50,
        .heartbeat_ms = 100,
        .election_ms = 1000,
        .request_timeout_ms = 7000,
        .disk_stall_elections = DISK_STALL_ELECTIONS,
        .round_work_max = 2000,
        .log_keep_entries = 5000,
    };
    node_config_set_bounds(c, &plenty);
}

void node_config_set_bounds(struct node_config *c, const struct ram_plan *p)
{
    c->unwritten_bytes_max = p->unwritten;
    c->state_bytes_max =
        p->unwritten / 2 < STATE_BYTES_MAX ? p->unwritten / 2 : STATE_BYTES_MAX;
    c->unapplied_bytes_max = p->unapplied;
    c->bulk_bytes_max = p->unapplied / BULK_PARTS;
    c->inflight_bytes_max = p->inflight;
    c->log_keep_bytes = p->log_tail;
    c->log_retained_bytes = p->log_retained;
    c->cache_bytes_max = p->cache;
}

static void configure_raft(const struct node_config *c, struct raft_config *rc)
{
    raft_config_defaults(rc);
    rc->id = c->id;
    rc->seed = c->seed;
    rc->heartbeat_ticks = c->heartbeat_ms / c->tick_ms;
    rc->election_ticks = c->election_ms / c->tick_ms;
    rc->disk_stall_ticks = c->disk_stall_elections * rc->election_ticks;
    rc->inflight_bytes_max = c->inflight_bytes_max;
    rc->uncommitted_bytes_max = c->unapplied_bytes_max;
    rc->clock_tick_ms = c->tick_ms;
    rc->lease_ticks = c->lease_ms / c->tick_ms;
    rc->lease_drift_permille = CLOCK_DRIFT_PERMILLE;
}

/* A member that stopped during its first replay, or lost its state, has applied
 * nothing. Then the members come from the newest configuration in the log. */
static void report_logged_members(struct node *n)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);
    struct members logged = {0};
    struct arena arena;

    arena_init(&arena);
    members_update(&logged, c, members_decode(c, &arena));
    if (logged.n > 0) {
        n->env.members(n->env.context, logged.list, logged.n);
    }
    members_release(&logged);
    arena_release(&arena);
}

static void report_members(struct node *n)
{
    size_t count;
    const struct member *members = applier_members(n->applier, &count);

    if (count > 0 &&
        applier_index(n->applier) + 1 >= raft_first_index(n->raft)) {
        n->env.members(n->env.context, members, count);
    } else {
        report_logged_members(n);
    }
}

static uint64_t boot_ticks(const struct node *n)
{
    return node_boot_ms(n) / n->config.tick_ms;
}

/* Different for any two numbers, with a large distance (Fibonacci hashing). */
static uint64_t spread(uint64_t x)
{
    return x * UINT64_C(0x9e3779b97f4a7c15);
}

static size_t upkeep_step(struct task *t, size_t work_max);

struct node *node_new(const struct node_config *config,
                      const struct node_env *env,
                      const struct raft_start *start, struct applier *applier)
{
    struct node *n = mem_alloc(1, sizeof(*n));
    struct raft_config rc;
    uint64_t numbers_from = spread(config->incarnation);

    ASSERT(config->incarnation != 0);
    configure_raft(config, &rc);
    n->config = *config;
    n->env = *env;
    n->applier = applier;
    applier_set_self(applier, config->id, config->incarnation);
    applier_limit_level(applier, config->release->level);
    kv_set_cache_max(applier_kv(applier), config->cache_bytes_max);
    n->cluster_level = LEVEL_FIRST;
    (void)node_on_cluster_level(n, applier_level(applier));
    ASSERT(!node_is_too_old(n)); /* the start has checked it */
    n->raft = raft_new(&rc, start);
    n->abstain_term = start->abstain_term;
    n->state_index = applier_index(applier);
    n->digests = digests_new();
    n->state_taken_ms = n->leader_ms = env->now_ms(env->context);
    n->recovery_log_ms = n->leader_ms;
    n->clock_ticks = boot_ticks(n);
    /* A response to an earlier process of this member must not match a request
     * of this one, so each process begins with other numbers. */
    n->generation = numbers_from >> (NODE_SLOT_BITS + 2);
    n->lease_request = numbers_from >> 2;
    n->read_context = numbers_from;
    tasks_init(&n->tasks, config->round_work_max);
    n->upkeep.step = upkeep_step;
    arena_init(&n->arena);
    TAILQ_INIT(&n->queued);
    TAILQ_INIT(&n->turns);
    TAILQ_INIT(&n->waiting);
    TAILQ_INIT(&n->sent);
    TAILQ_INIT(&n->read_batches);
    report_members(n);
    return n;
}

void node_free(struct node *n)
{
    if (n == NULL) {
        return;
    }
    node_proposals_stop(n);
    node_reads_stop(n);
    node_leases_stop(n);
    raft_free(n->raft);
    digests_free(n->digests);
    free(n->full);
    free(n->quotas);
    free(n->lags);
    buffer_release(&n->appended);
    arena_release(&n->arena);
    free(n->slots);
    free(n->free_slots);
    free(n);
}

/* ---- applying ------------------------------------------------------------ */

/* While a member reads old log entries, it must not connect to former members,
 * or log them. */
static bool is_newest_committed(const struct node *n,
                                const struct raft_entry *configuration)
{
    return raft_configuration_at(n->raft, configuration->index) ==
           raft_configuration_at(n->raft, raft_commit_index(n->raft));
}

static void notify_listeners(struct node *n, const struct kv_change *changes,
                             size_t n_changes)
{
    for (size_t i = 0; i < n->n_listeners; i++) {
        n->listeners[i].fn(n->listeners[i].context, changes, n_changes);
    }
}

static void notify_of_permissions(struct node *n)
{
    if (n->on_permissions != NULL) {
        n->on_permissions(n->permissions_context);
    }
}

/* After the last step of an entry, before the listeners are called. */
static void complete_entry(struct node *n)
{
    if (n->result.permissions_changed) {
        notify_of_permissions(n);
    }
    digests_applied(n->digests, applier_index(n->applier),
                    applier_digest(n->applier));
    node_check_apply_time(n, n->applying_ms, "applying entry",
                          applier_index(n->applier));
    n->figures.fenced_writes += n->result.status == ST_FENCED;
    node_proposal_applied(n, &n->result);
}

/*
 * One step of e; true if it was the last. Each step may take a whole allowance,
 * so an entry that fits in one is never divided. Each step of a divided entry
 * ends the applying of its round, the last one too: so what waits for a settled
 * state is served before the next such entry begins.
 */
static bool apply_step(struct node *n, const struct raft_entry *e)
{
    const struct kv *kv = applier_kv(n->applier);
    bool is_first = applier_is_settled(n->applier), is_last;
    size_t n_changes;
    const struct kv_change *changes;

    if (is_first) {
        n->applying_ms = node_now_ms(n);
        arena_reset(&n->arena);
    }
    is_last =
        applier_step(n->applier, e, n->tasks.allowance, &n->arena, &n->result);
    if (!node_on_cluster_level(n, n->result.level)) {
        return false;
    }
    tasks_spend(&n->tasks, n->result.work);
    if (kv_is_waiting(kv)) {
        return false; /* the entry has not begun */
    }
    if (!is_first) {
        tasks_spend(&n->tasks, tasks_work_left(&n->tasks));
    }
    if (is_last) {
        complete_entry(n);
    }
    changes = kv_changes(kv, &n_changes);
    if (n_changes > 0 || !is_first) {
        notify_listeners(n, changes, n_changes);
    }
    if (e->type == RAFT_ENTRY_CONFIG && is_newest_committed(n, e)) {
        node_members_applied(n);
        report_members(n);
    }
    if (is_last && e->term > n->applied_term) {
        n->applied_term = e->term;
        node_proposals_requeue(n, e->term);
    }
    return is_last;
}

/* Free old values, evict long ones, and remove what was compacted. */
static size_t upkeep_step(struct task *t, size_t work_max)
{
    struct node *n = CONTAINER_OF(t, struct node, upkeep);
    bool more = applier_work(n->applier, work_max);

    if (more) {
        task_wake(&n->tasks, t);
    }
    return more ? work_max : 0;
}

/* ---- snapshots ----------------------------------------------------------- */

void node_snapshot_sent(struct node *n, raft_id to, raft_index index, bool ok)
{
    ASSERT(!n->in_ready);
    raft_snapshot_sent(n->raft, to, index, ok);
}

void node_retain_log(struct node *n, raft_index index)
{
    n->retained_after = index;
}

void node_expect_snapshot(struct node *n, raft_index index)
{
    n->incoming_index = index;
}

bool node_cannot_apply(const struct node *n)
{
    return applier_index(n->applier) < n->incoming_index ||
           raft_needs_snapshot(n->raft) || raft_disk_is_stalled(n->raft);
}

enum raft_status node_restore_begin(struct node *n,
                                    const struct raft_snapshot *s)
{
    enum raft_status st;

    ASSERT(!n->in_ready);
    st = raft_restore_begin(n->raft, s);
    n->restoring = n->restoring || st == RAFT_OK;
    if (n->env.observer != NULL) {
        n->env.observer->restoring(n->env.context, st);
    }
    return st;
}

void node_restore_end(struct node *n, bool ok, struct applier *loaded)
{
    ASSERT(!n->in_ready && n->restoring);
    n->restoring = false;
    if (!ok) {
        raft_restore_end(n->raft, false);
        return;
    }
    ASSERT(n->state_writes == 0);
    applier_swap(n->applier, loaded);
    n->applied_term = applier_term(n->applier);
    n->state_index = applier_index(n->applier);
    n->in_ready = true; /* requests from callbacks wait for the next round */
    node_proposals_restored(n);
    report_members(n);
    notify_of_permissions(n);
    notify_listeners(n, NULL, 0);
    node_reads_serve(n);
    n->in_ready = false;
    raft_restore_end(n->raft, true);
}

/* ---- role ---------------------------------------------------------------- */

static void notice_role(struct node *n)
{
    enum raft_role role = raft_role(n->raft);
    raft_id leader = raft_leader(n->raft);
    raft_term term = raft_current_term(n->raft);

    if (role == n->role && leader == n->leader && term == n->term) {
        return;
    }
    if (role == RAFT_LEADER && (n->role != RAFT_LEADER || term != n->term)) {
        log_line(LOG_INFO, "became leader in term %" PRIu64, term);
        node_count_inherited(n);
    } else if (role != RAFT_LEADER && n->role == RAFT_LEADER) {
        log_line(LOG_WARN, "no longer leader in term %" PRIu64, term);
        leases_stop_clock(applier_leases(n->applier));
    }
    if (leader != n->leader && leader != 0 && leader != n->config.id) {
        log_line(LOG_INFO, "following leader %s in term %" PRIu64,
                 members_label(applier_member_set(n->applier), leader).text,
                 term);
    } else if (leader == 0 && n->leader != 0 && n->leader != n->config.id) {
        log_line(LOG_WARN, "no leader in term %" PRIu64, term);
    }
    n->figures.leader_changes += leader != n->leader && leader != 0;
    if (leader != 0 && term != n->leader_term) {
        n->leader_term = term;
        n->led_ms = node_now_ms(n) - n->leader_ms;
        n->leader_ms = node_now_ms(n);
    }
    n->role = role;
    n->leader = leader;
    n->term = term;
    n->propose_soon = true;
    node_leases_resend(n);
}

/*
 * From now on no earlier leader renews leases, not even with a read lease. And
 * all that earlier leaders had recorded of remaining TTLs is applied.
 */
static void notice_settled(struct node *n)
{
    if (n->role == RAFT_LEADER && n->settled_term != n->term &&
        n->applied_term == n->term) {
        n->settled_term = n->term;
        leases_start_clock(applier_leases(n->applier), node_lease_now_ms(n),
                           n->config.election_ms, n->led_ms);
    }
}

/* ---- the loop that matters ----------------------------------------------- */

/* Another round would not apply more. */
static bool is_blocked(const struct node *n)
{
    return node_state_is_behind(n) || node_is_too_old(n) ||
           kv_is_waiting(applier_kv(n->applier));
}

static bool may_apply(const struct node *n)
{
    return tasks_work_left(&n->tasks) > 0 && !is_blocked(n);
}

static void apply_committed(struct node *n, const struct raft_ready *rd)
{
    struct kv *kv = applier_kv(n->applier);
    size_t i = 0;

    while (i < rd->n_committed && may_apply(n)) {
        i += apply_step(n, &rd->committed[i]);
        if (kv_is_waiting(kv)) {
            tasks_spend(&n->tasks,
                        previous_want_ahead(kv, rd->committed + i + 1,
                                            rd->n_committed - i - 1));
        }
    }
    raft_applied_only(n->raft, i);
}

static void handle_ready(struct node *n, const struct raft_ready *rd)
{
    if (rd->batch != 0) {
        n->env.log_append(n->env.context, rd);
    }
    if (rd->n_messages > 0) {
        n->env.send(n->env.context, rd->messages, rd->n_messages);
        node_check_heartbeats(n, rd);
    }
    apply_committed(n, rd);
    for (size_t i = 0; i < rd->n_reads; i++) {
        node_read_result(n, &rd->reads[i]);
    }
    node_reads_serve(n);
    if (rd->n_snapshots > 0 && n->env.snapshots != NULL) {
        n->env.snapshots(n->env.context, rd->snapshots, rd->n_snapshots);
    }
}

/* Pass new requests to the core first, then the time. So each read is older
 * than the time at which the core checks its read lease (E4). */
static void start_work(struct node *n)
{
    uint64_t ticks;

    node_reads_start(n);
    node_proposals_start(n);
    node_leases_round(n);
    ticks = boot_ticks(n);
    raft_clock(n->raft, ticks - n->clock_ticks);
    n->clock_ticks = ticks;
}

/* The limit of this round is reached, and there is only more to apply. */
static bool is_left_for_next_round(const struct node *n,
                                   const struct raft_ready *rd)
{
    return !may_apply(n) && rd->batch == 0 && rd->n_messages == 0 &&
           rd->n_reads == 0 && rd->n_snapshots == 0;
}

/* Tell the core of the newest batch that is synced. */
static void confirm_batch(struct node *n)
{
    uint64_t batch = n->unconfirmed_batch;

    n->unconfirmed_batch = 0;
    if (n->env.observer != NULL) {
        n->env.observer->stable(n->env.context, batch);
    }
    raft_stable(n->raft, batch);
}

/*
 * A member that applies more slowly than entries arrive must not collect them
 * without a limit. As the leader, it refuses proposals. As a follower, it acts
 * as if its disk was slow: the core learns of synced batches later, so it sends
 * no acknowledgement, and the leader stops when its window is full. This lasts
 * only while there are entries that can be applied without those batches.
 * Returns true if a batch was confirmed.
 */
static bool limit_log(struct node *n, bool has_entries_to_apply)
{
    n->is_log_full = node_has_too_many_unapplied(n);
    n->delays_batches = n->is_log_full && has_entries_to_apply;
    if (n->delays_batches || n->unconfirmed_batch == 0) {
        return false;
    }
    confirm_batch(n);
    return true;
}

bool node_round(struct node *n)
{
    struct raft_ready rd;
    bool more = false;

    tasks_begin_round(&n->tasks);
    n->foresee_work = 0;
    start_work(n);
    while (!more && raft_ready(n->raft, &rd)) {
        more = is_left_for_next_round(n, &rd);
        /* Requests from callbacks wait for the next round. */
        n->in_ready = true;
        handle_ready(n, &rd);
        n->in_ready = false;
        raft_advance(n->raft);
        notice_role(n);
        notice_settled(n);
        if (!more) {
            start_work(n);
        }
    }
    notice_role(n);
    task_wake(&n->tasks, &n->upkeep);
    tasks_run(&n->tasks);
    node_digest_round(n);
    node_lags_round(n);
    node_state_round(n);
    return limit_log(n, more) || tasks_are_ready(&n->tasks) ||
           node_can_admit_bulk(n) || (more && !is_blocked(n));
}

/* ---- inputs -------------------------------------------------------------- */

void node_tick(struct node *n)
{
    uint64_t now_ms = node_now_ms(n);

    raft_tick(n->raft);
    node_proposals_start(n); /* new ones first, before some time out */
    node_proposals_tick(n, now_ms);
    node_reads_tick(n, now_ms);
    node_leases_tick(n, now_ms);
    node_members_tick(n);
    node_space_tick(n, now_ms);
    node_memory_tick(n, now_ms);
    node_compaction_tick(n);
    node_recovery_tick(n, now_ms);
    node_heartbeats_tick(n);
    n->propose_soon = !TAILQ_EMPTY(&n->waiting);
}

enum raft_status node_step(struct node *n, const struct raft_message *m)
{
    enum raft_status st;

    ASSERT(!n->in_ready);
    st = raft_step(n->raft, m);
    if (n->env.observer != NULL) {
        n->env.observer->stepped(n->env.context, m, st);
    }
    return st;
}

void node_stable(struct node *n, uint64_t batch)
{
    ASSERT(!n->in_ready);
    if (batch > n->unconfirmed_batch) {
        n->unconfirmed_batch = batch;
    }
    if (!n->delays_batches) {
        confirm_batch(n);
    }
}

void node_link_lost(struct node *n, raft_id id)
{
    digests_forget(n->digests, id);
    if (!n->in_ready) { /* else this member closed it */
        raft_report_unreachable(n->raft, id);
    }
}

/* ---- state --------------------------------------------------------------- */

struct node_figures node_figures(const struct node *n)
{
    return n->figures;
}

size_t node_pending_proposals(const struct node *n)
{
    return n->n_slots - n->n_free_slots;
}

struct raft *node_raft(struct node *n)
{
    return n->raft;
}

struct applier *node_applier(struct node *n)
{
    return n->applier;
}

uint64_t node_now_ms(const struct node *n)
{
    return n->env.now_ms(n->env.context);
}

uint64_t node_boot_ms(const struct node *n)
{
    return n->env.boot_ms != NULL ? n->env.boot_ms(n->env.context)
                                  : node_now_ms(n);
}

void node_listen(struct node *n, node_listener *fn, void *context)
{
    ASSERT(n->n_listeners < NODE_LISTENERS_MAX);
    n->listeners[n->n_listeners].fn = fn;
    n->listeners[n->n_listeners++].context = context;
}

struct tasks *node_tasks(struct node *n)
{
    return &n->tasks;
}

void node_unlisten(struct node *n, node_listener *fn, void *context)
{
    size_t i = 0;

    while (i < n->n_listeners &&
           (n->listeners[i].fn != fn || n->listeners[i].context != context)) {
        i++;
    }
    ASSERT(i < n->n_listeners);
    n->n_listeners--;
    memmove(&n->listeners[i], &n->listeners[i + 1],
            (n->n_listeners - i) * sizeof(n->listeners[0]));
}

void node_on_permissions(struct node *n, void (*fn)(void *context),
                         void *context)
{
    n->on_permissions = fn;
    n->permissions_context = context;
}
