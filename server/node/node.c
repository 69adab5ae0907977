/*
 * node.c - the node's part of an event loop iteration, and its setup. This file
 * creates the parts of a node, and calls them in the right order. No part calls
 * this file.
 */
#include "server/node/node.h"

#include <inttypes.h>
#include <stdlib.h>

#include "proto/base/array.h"
#include "server/base/logger.h"
#include "server/kv/cache.h"
#include "server/node/append.h"
#include "server/node/apply.h"
#include "server/node/compact.h"
#include "server/node/internal.h"
#include "server/node/lease.h"
#include "server/node/level.h"
#include "server/node/member.h"
#include "server/node/proposal.h"
#include "server/node/recovery.h"
#include "server/node/reports/digests.h"
#include "server/node/reports/lag.h"
#include "server/node/reports/leader.h"
#include "server/node/reports/lostlocks.h"
#include "server/node/reports/memory.h"
#include "server/node/reports/slow.h"
#include "server/node/reports/space.h"
#include "server/node/reports/table.h"
#include "server/node/retention.h"
#include "server/node/state.h"
#include "server/node/transfer.h"
#include "server/state/members.h"

/* The limit for a disk stall is long, because a leader whose disk is slow but
 * still syncs must keep its leadership (F9). */
#define DISK_STALL_TIMEOUTS 5

/*
 * A follower suspects a leader that is unresponsive for this number of
 * heartbeat intervals, or longer if the link has proved to be slower. More
 * frequent heartbeats do not shorten the wait below SUSPECT_MS_MIN, because TCP
 * needs 200 ms to retransmit a lost packet. Only a shorter election timeout
 * does.
 */
#define SUSPECT_HEARTBEATS 3
#define SUSPECT_MS_MIN 300u

/* See config.log_stored_bytes. */
#define LOG_STORED_BYTES ((size_t)8 << 20)
/* The upper limit of config.state_bytes_max, which keeps the transactions of
 * state.db short. */
#define STATE_BYTES_MAX ((size_t)4 << 20)
/* The limit for the bulk proposals of one member is the limit for unapplied
 * entries, divided by this number. */
#define BULK_DIVISOR 32
/*
 * An append that a follower has not synced is assumed to have this size, to
 * derive the limit on the number of appends in flight from the limit on their
 * bytes. A follower with a slow disk falls behind once either is reached.
 */
#define INFLIGHT_APPEND_BYTES 4096
/* A report is sent early if its digest covers this number of new entries. */
#define DIGEST_EVERY_ENTRIES 1000

struct node_loop {
    /* The state of the Raft core, as of the last handle_role_change(). */
    enum raft_election_role role;
    raft_id leader;
    raft_term term;

    raft_term leader_term; /* the last term that had a known leader */
    uint64_t leader_ms;    /* when that leader became known */
    uint64_t led_ms;       /* how long the previous leader led */

    uint64_t compaction_due_ms; /* see node_compaction_tick() */
    struct retention_timers retention;

    Pawl__Peer__V1__Report reported; /* the last report of this member */
    uint64_t report_due_ms;

    /* See limit_log(). */
    bool delays_batches;

    /*
     * The newest batch of log writes that is synced but not yet reported to the
     * core; or 0.
     */
    uint64_t unconfirmed_batch;
};

void node_config_defaults(struct node_config *c)
{
    const struct ram_plan unlimited = ram_plan(0, 0, 0, 0);

    *c = (struct node_config){
        .release = &this_release,
        .tick_ms = 50,
        .heartbeat_ms = 100,
        .election_ms = 1000,
        .request_timeout_ms = 7000,
        .disk_stall_timeouts = DISK_STALL_TIMEOUTS,
        .leader_priority = NODE_PRIORITY_DEFAULT,
        .iteration_work_max = 2000,
        .log_keep_entries = 5000,
    };
    node_config_set_bounds(c, &unlimited);
}

void node_config_set_bounds(struct node_config *c, const struct ram_plan *p)
{
    c->unwritten_bytes_max = p->unwritten;
    c->state_bytes_max =
        p->unwritten / 2 < STATE_BYTES_MAX ? p->unwritten / 2 : STATE_BYTES_MAX;
    c->unapplied_bytes_max = p->unapplied;
    c->bulk_bytes_max = p->unapplied / BULK_DIVISOR;
    c->inflight_bytes_max = p->inflight;
    c->log_keep_bytes = p->log_tail;
    c->log_stored_bytes = LOG_STORED_BYTES;
    c->log_retained_bytes = p->log_retained;
    c->cache_bytes_max = p->cache;
}

static void configure_raft(const struct node_config *c, struct raft_options *rc)
{
    raft_options_defaults(rc);
    rc->id = c->id;
    rc->seed = c->seed;
    rc->heartbeat_ticks = c->heartbeat_ms / c->tick_ms;
    rc->election_ticks = c->election_ms / c->tick_ms;
    rc->suspect_ticks =
        MAX(SUSPECT_HEARTBEATS * c->heartbeat_ms, SUSPECT_MS_MIN) / c->tick_ms;
    rc->disk_stall_ticks = c->disk_stall_timeouts * rc->election_ticks;
    rc->inflight_bytes_max = c->inflight_bytes_max;
    rc->inflight_messages_max =
        MAX(rc->inflight_messages_max,
            c->inflight_bytes_max / INFLIGHT_APPEND_BYTES);
    rc->uncommitted_bytes_max = c->unapplied_bytes_max;
    rc->apply_before_sync = true; /* state.c keeps state.db behind the log */
}

static void create_parts(struct node *n)
{
    /*
     * A response to an earlier run of this member must not match a request of
     * this process. So the request numbers of two incarnations begin far apart
     * (Fibonacci hashing).
     */
    uint64_t seed = n->config.incarnation * UINT64_C(0x9e3779b97f4a7c15);

    n->loop = mem_alloc(1, sizeof(*n->loop));
    n->loop->leader_ms = node_now_ms(n);
    n->apply = node_apply_new(n);
    n->proposals = node_proposals_new(seed);
    n->reads = node_reads_new(seed);
    n->leases = node_leases_new(seed);
    n->appender = node_appender_new();
    n->barrier = node_barrier_new();
    n->state = node_state_new(n);
    n->recovery = node_recovery_new(node_now_ms(n));
    n->transfers = node_transfers_new(n);
    n->digests = digests_new();
    n->space = node_space_new();
    n->reports = node_reports_new();
    n->lags = node_lags_new();
    n->slow = node_slow_new();
    n->lost_locks = node_lost_locks_new(n);
}

struct node *node_new(const struct node_config *config,
                      const struct node_env *env,
                      const struct raft_start *start, struct applier *applier)
{
    struct node *n = mem_alloc(1, sizeof(*n));
    struct raft_options rc;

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
    ASSERT(!node_is_too_old(n)); /* the caller has checked the level */
    n->raft = raft_new(&rc, start);
    n->abstain_term = start->abstain_term;
    tasks_init(&n->tasks, config->iteration_work_max);
    create_parts(n);
    node_announce_members(n);
    return n;
}

/* All requests end before any part is freed, because their done() callbacks may
 * call the node. */
void node_free(struct node *n)
{
    if (n == nullptr) {
        return;
    }
    node_proposals_stop(n);
    node_reads_stop(n);
    node_leases_stop(n);
    raft_free(n->raft);
    node_apply_free(n->apply);
    node_proposals_free(n->proposals);
    node_appender_free(n->appender);
    node_reports_free(n->reports);
    node_lags_free(n->lags);
    free(n->loop);
    free(n->reads);
    free(n->leases);
    free(n->barrier);
    node_state_free(n->state);
    free(n->recovery);
    free(n->transfers);
    free(n->space);
    free(n->digests);
    free(n->slow);
    free(n->lost_locks);
    free(n);
}

void node_flush_warnings(struct node *n, uint64_t now_ms)
{
    node_slow_flush(n, now_ms);
    node_lost_locks_flush(n, now_ms);
}

/* ---- role ---------------------------------------------------------------- */

/* React if the role, the leader or the term has changed in the core. */
static void handle_role_change(struct node *n)
{
    struct node_loop *r = n->loop;
    enum raft_election_role role = raft_role(n->raft);
    raft_id leader = raft_leader(n->raft);
    raft_term term = raft_current_term(n->raft);

    if (role == r->role && leader == r->leader && term == r->term) {
        return;
    }
    node_check_pause(n);
    if (role == RAFT_LEADER && (r->role != RAFT_LEADER || term != r->term)) {
        log_line(LOG_INFO, "became leader in term %" PRIu64, term);
        node_set_has_inherited_entries(n, true);
    } else if (role != RAFT_LEADER && r->role == RAFT_LEADER) {
        node_log_leader_loss(n, r->term, true);
        node_set_has_inherited_entries(n, false);
        leases_stop_clock(applier_leases(n->applier));
    }
    if (leader != r->leader && leader != 0 && leader != n->config.id) {
        log_line(LOG_INFO, "following leader %s in term %" PRIu64,
                 members_label(applier_member_set(n->applier), leader).text,
                 term);
    } else if (leader == 0 && r->leader != 0 && r->leader != n->config.id) {
        node_log_leader_loss(n, r->term, false);
    }
    n->stats.leader_changes += leader != r->leader && leader != 0;
    if (leader != 0 && term != r->leader_term) {
        r->leader_term = term;
        r->led_ms = node_now_ms(n) - r->leader_ms;
        r->leader_ms = node_now_ms(n);
    }
    r->role = role;
    r->leader = leader;
    r->term = term;
    node_proposals_retry(n, true);
    node_leases_resend(n);
}

/*
 * A new leader starts the lease clock when it has applied an entry of its own
 * term. From then on no earlier leader renews leases, not even with a read
 * lease, and all remaining TTLs that earlier leaders recorded are applied.
 */
static void check_leader_settled(struct node *n)
{
    if (n->settled_term != n->loop->term && node_leads_and_has_applied(n)) {
        n->settled_term = n->loop->term;
        node_set_has_inherited_entries(n, false);
        leases_start_clock(applier_leases(n->applier), node_lease_now_ms(n),
                           n->config.election_ms, n->loop->led_ms);
        node_leases_resend(n); /* some queries have waited for the clock */
    }
}

/* ---- one iteration ------------------------------------------------------- */

/* Starts the reads, proposals and lease queries that are waiting. */
static void start_work(struct node *n)
{
    node_reads_start(n);
    node_proposals_start(n);
    node_leases_continue(n);
}

/* Returns true if rd has only entries to apply, and this iteration cannot apply
 * any more. */
static bool is_left_for_next_iteration(const struct node *n,
                                       const struct raft_ready *rd)
{
    return !node_may_apply(n) && rd->batch == 0 && rd->n_messages == 0 &&
           rd->n_reads == 0 && rd->n_snapshots == 0;
}

/* The disk write and the messages start first, so that the disk and the other
 * members work while this thread applies entries. */
static void handle_ready(struct node *n, const struct raft_ready *rd)
{
    if (rd->batch != 0) {
        n->env.log_append(n->env.context, rd);
    }
    if (rd->n_messages > 0) {
        n->env.send(n->env.context, rd->messages, rd->n_messages);
    }
    node_apply_committed(n, rd);
    for (size_t i = 0; i < rd->n_reads; i++) {
        node_read_result(n, &rd->reads[i]);
    }
    node_reads_serve(n);
    if (rd->n_snapshots > 0 && n->env.snapshots != nullptr) {
        n->env.snapshots(n->env.context, rd->snapshots, rd->n_snapshots);
    }
}

/* Report the newest synced batch of log writes to the core. */
static void confirm_batch(struct node *n)
{
    uint64_t batch = n->loop->unconfirmed_batch;

    n->loop->unconfirmed_batch = 0;
    if (n->env.observer != nullptr) {
        n->env.observer->stable(n->env.context, batch);
    }
    raft_stable(n->raft, batch);
}

/*
 * A member that applies entries more slowly than they arrive must not
 * accumulate them without a limit. A leader rejects proposals. A follower acts
 * as if its disk were slow: it reports synced batches of log writes to the Raft
 * core later, so the core sends no acknowledgement, and the leader stops when
 * its limit of entries in flight is reached. The delay lasts only while
 * confirmed entries wait to be applied, because the changes of later entries
 * cannot be written without those batches. Returns true if a batch was
 * confirmed.
 */
static bool limit_log(struct node *n, bool has_entries_to_apply)
{
    n->loop->delays_batches = node_limit_appends(n) && has_entries_to_apply &&
                              node_next_entry_is_synced(n);
    if (n->loop->delays_batches || n->loop->unconfirmed_batch == 0) {
        return false;
    }
    confirm_batch(n);
    return true;
}

bool node_iteration(struct node *n)
{
    struct raft_ready rd;
    bool more = false; /* entries are left for the next iteration */

    tasks_begin_iteration(&n->tasks);
    node_leases_begin_iteration(n);
    node_reads_begin_iteration(n);
    start_work(n);
    while (!more && raft_get_ready(n->raft, &rd)) {
        more = is_left_for_next_iteration(n, &rd);
        /* Requests that callbacks start must not change the core now. */
        n->in_ready = true;
        handle_ready(n, &rd);
        n->in_ready = false;
        raft_advance(n->raft);
        handle_role_change(n);
        check_leader_settled(n);
        if (!more) {
            start_work(n);
        }
    }
    handle_role_change(n);
    node_run_tasks(n);
    node_digests_iteration(n);
    node_lags_iteration(n);
    node_maybe_flush_state(n);
    return limit_log(n, more) || tasks_are_ready(&n->tasks) ||
           node_reads_may_be_left(n) || node_can_admit_bulk(n) ||
           (more && !node_apply_is_blocked(n));
}

/* ---- this member's periodic report --------------------------------------- */

/* Returns true if something has changed that the other members must learn
 * immediately. */
static bool is_urgent(const Pawl__Peer__V1__Report *now,
                      const Pawl__Peer__V1__Report *last)
{
    return now->is_disk_full != last->is_disk_full ||
           now->is_willing != last->is_willing ||
           now->n_reached != last->n_reached ||
           now->digest_index >= last->digest_index + DIGEST_EVERY_ENTRIES;
}

static bool is_connected(const struct node *n, raft_id id)
{
    /* The level of a member is known only while the link to it is up. */
    return n->env.member_level != nullptr &&
           n->env.member_level(n->env.context, id) != 0;
}

/* List the members that this one reaches in both directions: it is connected to
 * them, and their reports arrive. The caller frees report->reached. */
static void add_reached(const struct node *n, Pawl__Peer__V1__Report *report)
{
    for (size_t i = 0; i < node_report_count(n); i++) {
        const struct member_report *r = node_report_at(n, i);

        if (!r->is_expired && is_connected(n, r->id)) {
            ARRAY_APPEND(report->reached, report->n_reached, r->id);
        }
    }
}

static void send_report(struct node *n, uint64_t now_ms)
{
    struct node_loop *r = n->loop;
    Pawl__Peer__V1__Report report = PAWL__PEER__V1__REPORT__INIT;
    bool is_due;

    digests_report(n->digests, &report);
    report.applied_index = applier_index(n->applier);
    report.is_disk_full = node_reports_full(n, n->config.id);
    report.memory_quota = n->config.memory_quota_bytes;
    report.storage_bytes = n->config.storage_bytes;
    report.compact_to = node_wanted_compaction(n);
    report.leader_priority = n->config.leader_priority;
    report.is_willing = node_is_willing(n);
    add_reached(n, &report);
    is_due = now_ms >= r->report_due_ms || is_urgent(&report, &r->reported);
    if (is_due && n->env.report != nullptr) {
        r->reported = report;
        r->reported.reached = nullptr; /* is_urgent() needs only n_reached */
        r->report_due_ms = now_ms + REPORT_INTERVAL_MS;
        n->env.report(n->env.context, &report);
    }
    free(report.reached);
}

/* ---- inputs -------------------------------------------------------------- */

void node_tick(struct node *n)
{
    uint64_t now_ms = node_now_ms(n);

    raft_tick(n->raft);
    /*
     * Try to send the proposals first, so that none expires without an attempt.
     */
    node_proposals_start(n);
    node_proposals_tick(n, now_ms, node_entry_in_progress(n));
    node_reads_tick(n, now_ms);
    node_leases_tick(n, now_ms);
    node_members_tick(n);
    node_reports_expire(n, now_ms);
    node_transfer_tick(n, now_ms);
    node_memory_tick(n);
    (void)node_estimate_uptime_s(n); /* lets it detect a change of the uptime */
    node_compaction_tick(n, &n->loop->compaction_due_ms);
    node_retention_tick(n, &n->loop->retention);
    send_report(n, now_ms);
    node_recovery_tick(n, now_ms);
    node_check_pause(n);
    node_proposals_retry(n, false);
}

enum raft_status node_step(struct node *n, const struct raft_message *m)
{
    enum raft_status st;

    ASSERT(!n->in_ready);
    st = raft_step(n->raft, m);
    if (n->env.observer != nullptr) {
        n->env.observer->stepped(n->env.context, m, st);
    }
    return st;
}

void node_stable(struct node *n, uint64_t batch)
{
    ASSERT(!n->in_ready);
    if (batch > n->loop->unconfirmed_batch) {
        n->loop->unconfirmed_batch = batch;
    }
    if (!n->loop->delays_batches) {
        confirm_batch(n);
    }
}

void node_link_lost(struct node *n, raft_id id)
{
    node_reports_link_lost(n, id);
    /*
     * If this is called during an iteration, this member closed the connection
     * itself, and there is nothing to report.
     */
    if (!n->in_ready) {
        raft_report_unreachable(n->raft, id);
    }
}

/* ---- snapshots ----------------------------------------------------------- */

void node_snapshot_sent(struct node *n, raft_id to, raft_index index, bool ok)
{
    ASSERT(!n->in_ready);
    raft_snapshot_sent(n->raft, to, index, ok);
}

enum raft_status node_restore_begin(struct node *n,
                                    const struct raft_snapshot *s)
{
    enum raft_status st;

    ASSERT(!n->in_ready);
    st = raft_restore_begin(n->raft, s);
    n->restoring = n->restoring || st == RAFT_OK;
    if (n->env.observer != nullptr) {
        n->env.observer->restoring(n->env.context, st);
    }
    return st;
}

void node_restore_end(struct node *n, bool ok, struct applier *loaded)
{
    ASSERT(!n->in_ready && n->restoring);
    n->restoring = false;
    if (ok) {
        applier_swap(n->applier, loaded);
        node_state_restored(n);
        /* Requests that callbacks start must not change the core now. */
        n->in_ready = true;
        node_apply_restored(n);
        node_reads_serve(n);
        n->in_ready = false;
    }
    raft_restore_end(n->raft, ok);
}
