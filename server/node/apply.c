/*
 * apply.c - applies committed entries. An entry that needs more work than one
 * event loop iteration allows is applied incrementally, so that heartbeats and
 * other requests do not wait for it. In this folder only this file and read.c,
 * which holds reads back between the steps, depend on these steps.
 */
#include "server/node/apply.h"

#include "proto/base/array.h"
#include "server/kv/cache.h"
#include "server/node/internal.h"
#include "server/node/level.h"
#include "server/node/member.h"
#include "server/node/proposal.h"
#include "server/node/recovery.h"
#include "server/node/reports/digests.h"
#include "server/node/reports/lostlocks.h"
#include "server/node/reports/slow.h"
#include "server/node/state.h"
#include "server/state/previous.h"

struct listener {
    node_listener *fn;
    void *context;
};

struct node_apply {
    struct node *node;
    struct arena arena;         /* memory for the entry that is being applied */
    struct apply_result result; /* the result of that entry */
    uint64_t started_ms;        /* when the first step of that entry began */

    /* Term of the newest entry applied by this process. */
    raft_term applied_term;

    /* The background task that runs cleanup_step(). */
    struct task cleanup;

    struct listener listeners[NODE_LISTENERS_MAX];
    size_t n_listeners;
    /* Called when permissions may have changed. May be NULL. */
    void (*on_permissions)(void *context);
    void *permissions_context;
};

/* Free old values, evict large values from the cache, and remove compacted
 * revisions. */
static size_t cleanup_step(struct task *t, size_t work_max)
{
    struct node *n = CONTAINER_OF(t, struct node_apply, cleanup)->node;
    bool more = applier_work(n->applier, work_max);

    if (more) {
        task_wake(&n->tasks, t);
    }
    return more ? work_max : 0;
}

struct node_apply *node_apply_new(struct node *n)
{
    struct node_apply *a = mem_alloc(1, sizeof(*a));

    a->node = n;
    a->cleanup.step = cleanup_step;
    arena_init(&a->arena);
    a->arena.keeps_spare = true;
    return a;
}

void node_apply_free(struct node_apply *a)
{
    arena_release(&a->arena);
    free(a);
}

/* ---- listeners ----------------------------------------------------------- */

void node_listen(struct node *n, node_listener *fn, void *context)
{
    struct node_apply *a = n->apply;

    ASSERT(a->n_listeners < NODE_LISTENERS_MAX);
    a->listeners[a->n_listeners++] = (struct listener){fn, context};
}

void node_unlisten(struct node *n, node_listener *fn, void *context)
{
    struct node_apply *a = n->apply;
    size_t i = 0;

    while (i < a->n_listeners &&
           (a->listeners[i].fn != fn || a->listeners[i].context != context)) {
        i++;
    }
    ASSERT(i < a->n_listeners);
    ARRAY_REMOVE(a->listeners, a->n_listeners, i);
}

void node_on_permissions(struct node *n, void (*fn)(void *context),
                         void *context)
{
    n->apply->on_permissions = fn;
    n->apply->permissions_context = context;
}

static void notify_listeners(const struct node_apply *a,
                             const struct kv_change *changes, size_t n_changes)
{
    for (size_t i = 0; i < a->n_listeners; i++) {
        a->listeners[i].fn(a->listeners[i].context, changes, n_changes);
    }
}

static void notify_of_permissions(const struct node_apply *a)
{
    if (a->on_permissions != nullptr) {
        a->on_permissions(a->permissions_context);
    }
}

/* ---- applying ------------------------------------------------------------ */

bool node_next_entry_is_synced(const struct node *n)
{
    return applier_index(n->applier) < raft_stable_index(n->raft);
}

bool node_apply_is_blocked(const struct node *n)
{
    /* An entry that will never be synced would keep all changes of the same
     * write out of state.db, and so out of the backup that saves the data. */
    if (node_has_lost_files(n) && !node_next_entry_is_synced(n)) {
        return true;
    }
    return node_state_is_behind(n) || node_is_too_old(n) ||
           kv_is_waiting(applier_kv(n->applier));
}

bool node_may_apply(const struct node *n)
{
    return tasks_work_left(&n->tasks) > 0 && !node_apply_is_blocked(n);
}

/* This runs after the last step of an entry, before the listeners are called.
 */
static void complete_entry(struct node *n, const struct node_apply *a,
                           const struct raft_entry *e)
{
    raft_index index = applier_index(n->applier);

    if (n->env.observer != nullptr && n->env.observer->applied != nullptr) {
        n->env.observer->applied(n->env.context, e, &a->result);
    }
    if (a->result.permissions_changed) {
        notify_of_permissions(a);
    }
    digests_applied(n->digests, index, applier_digest(n->applier));
    node_check_apply_time(n, a->started_ms, "applying entry", index);
    node_proposal_applied(n, &a->result);
}

/*
 * Apply one step of e, and return true if it was the last step. A step may use
 * the whole work budget of an iteration, so an entry that fits in one
 * work budget is never divided. After any step of a divided entry, even the
 * last, the iteration applies nothing more. So the reads that waited for that
 * entry are served before the next divided entry begins, within the limit of
 * SERVED_READS_MAX.
 */
static bool apply_step(struct node *n, const struct raft_entry *e)
{
    struct node_apply *a = n->apply;
    const struct kv *kv = applier_kv(n->applier);
    bool is_first = applier_is_settled(n->applier), is_last;
    size_t n_changes;
    const struct kv_change *changes;

    if (is_first) {
        a->started_ms = node_now_ms(n);
        arena_reset(&a->arena);
    }
    is_last = applier_step(n->applier, e, n->tasks.work_budget, &a->arena,
                           &a->result);
    if (!node_on_cluster_level(n, a->result.level)) {
        return false;
    }
    tasks_spend(&n->tasks, a->result.work);
    if (kv_is_waiting(kv)) {
        return false; /* the entry needs cold values, and has not begun */
    }
    if (!is_first) {
        tasks_spend(&n->tasks, tasks_work_left(&n->tasks));
    }
    node_log_lost_locks(n, e->index, a->result.lost_locks);
    if (is_last) {
        complete_entry(n, a, e);
    }
    changes = kv_changes(kv, &n_changes);
    if (n_changes > 0 || !is_first) {
        notify_listeners(a, changes, n_changes);
    }
    if (e->type == RAFT_ENTRY_CONFIG) {
        node_members_applied(n, e);
    }
    if (is_last && e->term > a->applied_term) {
        a->applied_term = e->term;
        node_proposals_requeue(n, e->term);
    }
    return is_last;
}

void node_apply_committed(struct node *n, const struct raft_ready *rd)
{
    struct kv *kv = applier_kv(n->applier);
    size_t i = 0;

    while (i < rd->n_committed && node_may_apply(n)) {
        i += apply_step(n, &rd->committed[i]);
        if (kv_is_waiting(kv)) {
            tasks_spend(&n->tasks,
                        previous_want_ahead(kv, rd->committed + i + 1,
                                            rd->n_committed - i - 1));
        }
    }
    raft_applied_only(n->raft, i);
}

void node_run_tasks(struct node *n)
{
    task_wake(&n->tasks, &n->apply->cleanup);
    tasks_run(&n->tasks);
}

void node_apply_restored(struct node *n)
{
    n->apply->applied_term = applier_term(n->applier);
    node_proposals_restored(n);
    node_announce_members(n);
    notify_of_permissions(n->apply);
    notify_listeners(n->apply, nullptr, 0);
}

const struct apply_result *node_entry_in_progress(const struct node *n)
{
    return applier_is_settled(n->applier) ? nullptr : &n->apply->result;
}
