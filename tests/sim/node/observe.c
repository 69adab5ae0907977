/*
 * observe.c - checks what a member does: the log that it writes, the messages
 * that it sends, and the entries that it commits and applies.
 */
#include "tests/sim/node/observe.h"

#include <inttypes.h>
#include <string.h>

#include "raft/base.h"
#include "server/state/changeset.h"
#include "tests/sim/node/boot.h"
#include "tests/sim/node/bounds.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/upgrades.h"
#include "tests/sim/system/threads.h"

/* The context of a daemon's effects is the daemon. */
static struct process *process_of(void *context)
{
    return ((struct daemon *)context)->config.context;
}

/* ---- the log on its way to the disk -------------------------------------- */

/*
 * Record a write in the history. The part that a snapshot replaces counts as
 * the committed log.
 */
static void record_write(struct process *p, struct history *h,
                         const struct raft_store_batch *b)
{
    struct oracle *o = &p->cluster->oracle;

    if (b->restore != nullptr) {
        if (b->restore->index > o->committed.last ||
            o->committed.entries[b->restore->index].term != b->restore->term) {
            oracle_fail(o,
                        "D5: n%" PRIu64
                        " replaces its log by a snapshot at %" PRIu64
                        " of term %" PRIu64 ", which was not committed",
                        p->id, b->restore->index, b->restore->term);
            return;
        }
        history_restore(h, &o->committed, b->restore->index);
    }
    history_write(h, b);
}

static void writing(struct process *p, const struct raft_store_batch *batches,
                    size_t n)
{
    if (p->gone) {
        return; /* nothing gets to the disk any more */
    }
    history_copy(&p->maybe, &p->durable);
    p->has_maybe = true;
    for (size_t i = 0; i < n; i++) {
        if (p->daemon == nullptr && batches[i].n_entries > 0) {
            cluster_record_bootstrap(p->cluster, p, &batches[i].entries[0]);
        }
        record_write(p, &p->maybe, &batches[i]);
    }
}

static void wrote(struct process *p, enum raft_store_status st)
{
    if (p->gone) {
        return;
    }
    p->stalled_ticks = 0;
    p->told_vote = false;
    p->last_is_vote =
        p->maybe.hard_state.term != p->durable.hard_state.term ||
        p->maybe.hard_state.voted_for != p->durable.hard_state.voted_for;
    if (st == RAFT_STORE_OK && !disk_stopped(p->disk)) {
        history_copy(&p->durable, &p->maybe);
        p->has_maybe = false;
    }
}

/* See SIM_WRAP in tests/tests.mk. */
__typeof__(raft_store_write) __real_raft_store_write, __wrap_raft_store_write;
__typeof__(raft_store_fill) __real_raft_store_fill, __wrap_raft_store_fill;

enum raft_store_status
__wrap_raft_store_write(struct raft_store *s,
                        const struct raft_store_batch *batches, size_t n)
{
    struct process *p = threads_current();
    enum raft_store_status st;

    if (p == nullptr || !p->is_log_observed) {
        return __real_raft_store_write(s, batches, n);
    }
    writing(p, batches, n);
    st = __real_raft_store_write(s, batches, n);
    wrote(p, st);
    return st;
}

/* Record the first log of a member. boot.c checks the log of a repair. */
enum raft_store_status
__wrap_raft_store_fill(struct raft_store *s, const struct raft_store_content *c)
{
    const struct raft_store_batch first = {.entries = c->entries,
                                           .n_entries = c->n_entries,
                                           .hard_state = &c->hard_state};
    struct process *p = threads_current();
    enum raft_store_status st;

    if (p == nullptr || !p->is_log_observed || p->start->dir.has_log) {
        return __real_raft_store_fill(s, c);
    }
    writing(p, &first, 1);
    st = __real_raft_store_fill(s, c);
    wrote(p, st);
    return st;
}

/* Record a batch that the node hands to its log thread. */
static void record_batch(struct process *p, const struct raft_ready *rd)
{
    struct oracle *o = &p->cluster->oracle;
    raft_index commit = raft_commit_index(node_raft(p->node));
    struct raft_hard_state hard_state = rd->hard_state;
    struct raft_store_batch b = {
        .truncate_from = rd->truncate_from,
        .hard_state = rd->hard_state_changed ? &hard_state : nullptr,
        .restore = rd->restore};
    bool may_change_voters = rd->truncate_from != 0 || rd->restore != nullptr;

    validate_raft_submit(o->raft_spec, p->id, rd);
    record_write(p, &p->submitted, &b);
    for (size_t i = 0; i < rd->n_entries; i++) {
        const struct raft_entry *e = &rd->entries[i];

        history_append(&p->submitted, e);
        oracle_appends(o, p->id, &p->submitted, e->index);
        if (e->type == RAFT_ENTRY_CONFIG) {
            oracle_configures(o, &p->submitted, e, commit);
            may_change_voters = true;
        }
    }
    if (may_change_voters) {
        staleness_suspect_reports(p, cluster_now(p->cluster));
    }
    bounds_record_log(p);
    if (rd->restore != nullptr) {
        p->log_prev = rd->restore->index;
        p->cluster->stats.restores++;
        TRACE(p->cluster,
              "n%" PRIu64 " replaces its log by a snapshot at %" PRIu64, p->id,
              rd->restore->index);
    }
    TRACE(p->cluster,
          "n%" PRIu64 " batch %" PRIu64 ": truncate %" PRIu64
          " add %zu to %" PRIu64 " term %" PRIu64 " vote %" PRIu64,
          p->id, rd->batch, rd->truncate_from, rd->n_entries, p->submitted.last,
          p->submitted.hard_state.term, p->submitted.hard_state.voted_for);
}

/* ---- messages and snapshots ---------------------------------------------- */

static bool is_named(const struct raft_configuration *c, raft_id id)
{
    for (size_t i = 0; i < c->n_servers; i++) {
        if (c->servers[i].id == id) {
            return true;
        }
    }
    return false;
}

static void stepped(void *context, const struct raft_message *m,
                    enum raft_status st)
{
    struct process *p = process_of(context);

    TRACE(p->cluster,
          "n%" PRIu64 " <- n%" PRIu64 " %s term %" PRIu64 " log %" PRIu64
          "/%" PRIu64 " commit %" PRIu64 " n %zu%s%s",
          p->id, m->from, message_name(m->type), m->term, m->log_index,
          m->log_term, m->commit, m->n_entries, m->reject ? " rejects" : "",
          st == RAFT_OK ? "" : " (dropped)");
    if (st == RAFT_BAD_CHECKSUM) {
        oracle_fail(&p->cluster->oracle,
                    "O3: the checksums of n%" PRIu64 " and n%" PRIu64 " differ",
                    p->id, m->from);
    }
    /*
     * A rejected message is a bug, except if it comes from a non-member, or if
     * this member's log lost its tail: it may then get responses to messages
     * from before the loss.
     */
    if (st != RAFT_OK && st != RAFT_BAD_CHECKSUM &&
        p->corruption.lost.last == 0 &&
        is_named(raft_configuration_now(node_raft(p->node)), m->from)) {
        oracle_fail(&p->cluster->oracle,
                    "n%" PRIu64 " takes a message for malformed", p->id);
    }
}

/*
 * The member's state is about to be replaced, which is a good time to inject a
 * fault.
 */
static void restoring(void *context, enum raft_status st)
{
    struct process *p = process_of(context);

    if (st == RAFT_OK &&
        cluster_chance(p->cluster, p->cluster->options.install_fault_chance)) {
        cluster_schedule_targeted_fault(p->cluster, p);
    }
}

static void stable(void *context, uint64_t batch)
{
    struct process *p = process_of(context);

    if (!p->dying) { /* a dying process reports nothing */
        validate_raft_stable(p->cluster->oracle.raft_spec, p->id, batch);
        oracle_votes(&p->cluster->oracle, p->id, p->durable.hard_state.term,
                     p->durable.hard_state.voted_for);
    }
    p->told_vote = p->last_is_vote && !p->dying;
}

static void persisted(void *context, raft_index index)
{
    struct process *p = process_of(context);

    if (p->dying) {
        return;
    }
    ASSERT(p->n_saving > 0 && p->saving[0] == index);
    p->saved = index;
    p->n_saving--;
    memmove(p->saving, p->saving + 1, p->n_saving * sizeof *p->saving);
    p->cluster->stats.saves++;
}

/*
 * The node has proposed a client's operation, or the removal of a waiter from a
 * lock's queue.
 */
static void proposed(void *context, uint64_t request)
{
    struct process *p = process_of(context);
    struct cluster *c = p->cluster;

    cluster_name_request(c, p->incarnation, request,
                         p->attempt != 0 ? p->attempt : cluster_attempt(c, 0));
}

/* Check the new state after a snapshot was installed. */
static void look_at_installed(struct process *p)
{
    struct cluster *c = p->cluster;
    raft_index applied = applier_index(p->applier);

    p->saved = applied;
    p->corruption.state = false; /* a new file */
    c->stats.states_given += p->corruption.stateless;
    p->corruption.stateless = false;
    if (applied > c->model.index ||
        process_content(p) != c->model.outcomes[applied].content) {
        oracle_fail(&c->oracle,
                    "D5: n%" PRIu64 " installs another state than that of "
                    "%" PRIu64,
                    p->id, applied);
    }
}

void observe_snapshots(struct process *p)
{
    struct cluster_stats *sum = &p->cluster->stats;
    struct snapshots_stats now, *seen = &p->snapshots_seen;

    snapshots_get_stats(p->daemon->snapshots, &now);
    if (now.installed > seen->installed) {
        look_at_installed(p);
    }
    sum->installed += now.installed - seen->installed;
    sum->snapshot_copies += now.copies - seen->copies;
    sum->snapshots_sent += now.sent - seen->sent;
    if (p->cluster->options.has_limits && !process_leads(p)) {
        sum->delegated_snapshots += now.sent - seen->sent;
    }
    sum->snapshots_rejected += now.rejected - seen->rejected;
    sum->snapshots_resumed += now.resumed - seen->resumed;
    *seen = now;
}

/* ---- checks after each event loop iteration ------------------------------ */

static void look_at_role(struct process *p)
{
    struct raft *r = node_raft(p->node);
    struct oracle *o = &p->cluster->oracle;
    raft_term term = raft_current_term(r);

    if (raft_role(r) == RAFT_LEADER && p->led_term != term) {
        p->led_term = term;
        TRACE(p->cluster, "n%" PRIu64 " leads term %" PRIu64, p->id, term);
        oracle_leads(o, p->id, term);
        oracle_is_elected(o, p->id, term, &p->submitted);
        oracle_leader_log(o, p->id, term, &p->submitted);
        cluster_elected(p->cluster, p);
    }
}

static void look_at_commit(struct process *p)
{
    struct raft *r = node_raft(p->node);
    struct cluster *c = p->cluster;
    const struct history *durable[IDS_MAX];
    raft_index commit = raft_commit_index(r);

    validate_raft_commit(c->oracle.raft_spec, p->id, r);
    if (commit < p->commit_index) {
        oracle_fail(&c->oracle, "O7: commit index of n%" PRIu64 " fell", p->id);
    }
    /* An installed snapshot counts as the synced log up to its index. */
    if (raft_stable_index(r) > p->durable.last &&
        raft_stable_index(r) > p->saved) {
        oracle_fail(&c->oracle, "O6: n%" PRIu64 " believes in unsynced entries",
                    p->id);
    }
    if (commit == p->commit_index || c->oracle.failed) {
        return;
    }
    cluster_histories(c, commit, &p->submitted.entries[commit], durable);
    oracle_commits(&c->oracle, p->id, raft_current_term(r), commit,
                   &p->submitted, durable);
    p->commit_index = commit;
    for (raft_index i = c->model.index + 1; i <= commit && !c->oracle.failed;
         i++) {
        cluster_commit(c, raft_entry_at(r, i));
    }
}

/* Check the member's applied state (O5, O7). */
void observe_state(struct process *p)
{
    struct cluster *c = p->cluster;
    raft_index applied = applier_index(p->applier);
    int64_t revision = kv_revision(applier_kv(p->applier));

    index_times_reach(&p->applied_times, applied, cluster_now(c));
    if (applied == p->applied) {
        return;
    }
    if (p->corruption.diverged) { /* unless a snapshot has arrived */
        p->corruption.diverged =
            applied > c->model.index ||
            applier_digest(p->applier) != c->digests[applied] ||
            revision != c->model.outcomes[applied].revision;
        p->applied = applied;
        p->revision = revision;
        return;
    }
    if (applied < p->applied || revision < p->revision) {
        oracle_fail(&c->oracle, "O7: the state of n%" PRIu64 " goes back",
                    p->id);
    } else if (applied > c->model.index) {
        oracle_fail(&c->oracle,
                    "O6: n%" PRIu64 " applies %" PRIu64
                    ", committed is %" PRIu64,
                    p->id, applied, c->model.index);
    } else if (applier_digest(p->applier) != c->digests[applied] ||
               revision != c->model.outcomes[applied].revision) {
        oracle_fail(&c->oracle,
                    "O5: n%" PRIu64 " has another state at %" PRIu64, p->id,
                    applied);
    }
    c->stats.applied += applied - p->applied;
    p->applied = applied;
    p->revision = revision;
}

void observe_node(struct process *p)
{
    if (!p->dying && p->node != nullptr && !p->cluster->oracle.failed) {
        look_at_commit(p);
        look_at_role(p);
        oracle_uses_config(&p->cluster->oracle, p->id, &p->submitted,
                           raft_configuration_now(node_raft(p->node)));
    }
}

/*
 * The node may not yet have processed what the core has changed: a new
 * configuration, or that a snapshot has replaced the log. What the snapshot
 * contains was committed before, so the model has it. It must not be compared
 * with the replaced log, which may be longer and have conflicting entries.
 */
void observe_response(struct process *p)
{
    raft_index commit = raft_commit_index(node_raft(p->node));

    if (!p->cluster->oracle.failed && commit > p->cluster->model.index &&
        commit <= p->submitted.last) {
        look_at_commit(p);
    }
}

/* ---- effects of the node ------------------------------------------------- */

static void env_log_append(void *context, const struct raft_ready *rd)
{
    struct process *p = process_of(context);

    record_batch(p, rd);
    p->effects.log_append(context, rd);
}

static void env_log_compact(void *context, raft_index index,
                            const struct raft_configuration *configuration)
{
    struct process *p = process_of(context);
    struct oracle *o = &p->cluster->oracle;

    if (p->dying) {
        return;
    }
    if (index > p->saved) {
        oracle_fail(o,
                    "D9: n%" PRIu64 " compacts its log to %" PRIu64
                    ", state.db has synced %" PRIu64,
                    p->id, index, p->saved);
    }
    oracle_configuration_at(o, p->id, index, configuration);
    p->log_prev = index;
    p->cluster->stats.compactions++;
    TRACE(p->cluster, "n%" PRIu64 " compacts to %" PRIu64, p->id, index);
    p->effects.log_compact(context, index, configuration);
}

static void env_send(void *context, const struct raft_message *messages,
                     size_t n)
{
    struct process *p = process_of(context);
    struct cluster *c = p->cluster;

    observe_node(p);
    for (size_t i = 0; i < n; i++) {
        const struct raft_message *m = &messages[i];

        if (m->from != p->id) {
            oracle_fail(&c->oracle, "n%" PRIu64 " sends as %" PRIu64, p->id,
                        m->from);
        }
        validate_raft_send(c->oracle.raft_spec, m);
        oracle_sends(&c->oracle, m, &p->durable);
        boot_check_message(p, m);
        c->stats.messages++;
        p->effects.send(context, m, 1); /* so that each may get lost alone */
    }
}

static void env_forward(void *context, raft_id to,
                        const Pawl__Peer__V1__Forward *item)
{
    struct process *p = process_of(context);

    TRACE(p->cluster, "n%" PRIu64 " forwards %" PRIx64 " to n%" PRIu64 " of %d",
          p->id, item->request, to, (int)item->what_case);
    p->cluster->stats.forwards++;
    if (item->what_case == PAWL__PEER__V1__FORWARD__WHAT_PROPOSE) {
        upgrades_check_forward(p, item->propose);
    }
    p->effects.forward(context, to, item);
}

static void env_forward_reply(void *context, raft_id to,
                              const Pawl__Peer__V1__ForwardResult *item)
{
    struct process *p = process_of(context);

    if (!p->dying) {
        TRACE(p->cluster, "n%" PRIu64 " replies %" PRIx64 " to n%" PRIu64,
              p->id, item->request, to);
        p->effects.forward_reply(context, to, item);
    }
}

/* B8: state.db gets only entries that the member's own log has synced. */
static void check_state_write(struct process *p, const struct changeset *cs)
{
    struct oracle *o = &p->cluster->oracle;

    if (cs->index <= p->saved) {
        return; /* state.db has that entry already, perhaps from a snapshot */
    }
    if (!history_holds(&p->durable, cs->index,
                       &p->submitted.entries[cs->index])) {
        oracle_fail(o,
                    "B8: n%" PRIu64 " writes entry %" PRIu64
                    " to state.db, but its synced log ends at %" PRIu64,
                    p->id, cs->index, p->durable.last);
    }
    validate_raft_save(o->raft_spec, p->id, cs->term, cs->index);
}

static void env_state_write(void *context, struct changeset *cs)
{
    struct process *p = process_of(context);

    /* If the log fails during a clean stop, pawld has exited by now. Here the
     * stop continues on a stopped disk, only to free the memory. */
    if (!p->failed) {
        check_state_write(p, cs);
    }
    if (p->n_saving == p->saving_capacity) {
        p->saving_capacity = 2 * p->saving_capacity + 8;
        p->saving =
            raft_mem_realloc(p->saving, p->saving_capacity, sizeof *p->saving);
    }
    p->saving[p->n_saving++] = changeset_index(cs);
    p->effects.state_write(context, cs);
}

static void env_snapshots(void *context, const raft_id *members, size_t n)
{
    struct process *p = process_of(context);

    for (size_t i = 0; i < n; i++) {
        TRACE(p->cluster, "n%" PRIu64 " is to send n%" PRIu64 " a snapshot",
              p->id, members[i]);
    }
    p->cluster->stats.snapshots_asked += n;
    if (p->corruption.diverged) {
        p->owes_snapshot = true; /* a diverged state would spread */
        return;
    }
    p->effects.snapshots(context, members, n);
}

/* A state that has diverged would spread: see README.md. */
static bool env_snapshot_requested(void *context, raft_id to, raft_index from)
{
    struct process *p = process_of(context);

    return !p->corruption.diverged &&
           p->effects.snapshot_requested(context, to, from);
}

/*
 * The oracles index arrays by member id, so ids are small here. Other tests
 * check that real ids are unique.
 */
static raft_id env_new_member_id(void *context, char *const *peer_urls,
                                 size_t n)
{
    (void)peer_urls;
    (void)n;
    return cluster_new_id(process_of(context)->cluster);
}

void observe_effects(void *context, struct node_env *env)
{
    static const struct node_observer observer = {
        .stepped = stepped,
        .restoring = restoring,
        .stable = stable,
        .persisted = persisted,
        .proposed = proposed,
    };
    struct process *p = context;

    p->effects = *env;
    env->observer = &observer;
    env->log_append = env_log_append;
    env->log_compact = env_log_compact;
    env->send = env_send;
    env->forward = env_forward;
    env->forward_reply = env_forward_reply;
    env->state_write = env_state_write;
    env->snapshots = env_snapshots;
    env->snapshot_requested = env_snapshot_requested;
    env->new_member_id = env_new_member_id;
}
