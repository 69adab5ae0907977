/*
 * waiters.c - the calls that wait for a lock, on the member that received them.
 *
 * A waiter links one call to one key in the lock queue. The store decides who
 * holds the lock. The waiter only proposes the key, sends the grant when that
 * key holds the lock, and removes the key if the call ends without a grant. So
 * it may live longer than its call.
 *
 *                applied            its key is
 *     PROPOSED ----------> WAITING  the holder's  CONFIRMING ----> granted
 *         |                   |   ---------------->   |
 *         '-------------------+-----------------------'
 *                             | the call has ended
 *                             v
 *                          LEAVING
 *
 *     PROPOSED    LockAcquire is proposed. The call may have ended.
 *     WAITING     Its key waits for an older one. The call is open.
 *     CONFIRMING  The leader is asked for the lease, unless it confirmed the
 *                 lease a moment ago. A member that was stopped, or lags,
 *                 applies a grant late: the lease may have ended by then, and
 *                 another client may hold the lock. The call is open.
 *     LEAVING     LockRelease is proposed, or waits for the end of the alarm
 *                 CORRUPT. The call has ended.
 *
 * A key may acquire the lock while its removal is in progress. It is removed
 * anyway; otherwise the lock would stay held until the lease expires. The one
 * exception is when another call with the same lease has asked for the lock
 * too. That is the same client over a new connection.
 *
 * With the option queue_only, the client removes the key itself. Such a waiter
 * is freed instead of going to LEAVING.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>
#include <time.h>

/* If uthash runs out of memory, the process aborts, as everywhere else. */
#define uthash_fatal(text) abort()
#include <uthash.h>

#include "proto/base/bytes.h"
#include "server/locks/waiters.h"
#include "server/node/apply.h"
#include "server/node/lease.h"
#include "server/node/proposal.h"
#include "server/request/admit.h"
#include "server/request/caller.h"
#include "server/request/read.h"
#include "server/request/redirect.h"
#include "server/request/write.h"

/*
 * The TTL of the lease that is granted for a request without one, as in etcd.
 */
#define ETCD_TTL_S 60
/*
 * The leader's confirmation of a lease allows a grant for this time, counted
 * from when the query was sent. That query takes two round trips on a follower,
 * so the time is extended to at least two election timeouts. The leader
 * responds without applying its backlog (node/lease.c), so a retry succeeds
 * under any apply lag.
 */
#define FRESH_MS 1000

/*
 * A queue stores at most this many bytes of the key that blocks it
 * (lock_queue.blocker), in addition to the length of the name.
 */
#define BLOCKER_BYTES_MAX ((size_t)256)

/* The memory that a new waiter needs is estimated as WAITER_BYTES for the
 * struct and its arena, plus the copies of its name and value in its options,
 * its key, its queue and its commands. */
#define WAITER_BYTES ((size_t)5 << 10)
#define NAME_COPIES 5
#define VALUE_COPIES 2

/* The time slice of a queue, in units of work (task.h). Queues are served
 * round-robin. */
#define QUEUE_SLICE_WORK 64
/* Searching this many bytes of a changed key for the names of queues costs one
 * unit of work. */
#define SEARCHED_UNIT_BYTES 64
/*
 * If that search costs more than this many work budgets (task.h) for one batch
 * of changed keys, the search is abandoned, and all queues are checked instead.
 */
#define SEARCH_BUDGETS_MAX 4

enum waiter_state { PROPOSED, WAITING, CONFIRMING, LEAVING };

/*
 * A request to acquire a lock, or to campaign in an election, that this member
 * is serving.
 */
struct waiter {
    enum waiter_state state; /* only set_state() changes it */
    struct waiters *owner;
    LIST_ENTRY(waiter) all;
    struct rpc_call *call;         /* NULL when the call has ended */
    struct waiter_options options; /* name and value are in the arena */
    struct arena arena;            /* name, key, commands */
    /*
     * The memory budget of the call's connection. The waiter may outlive the
     * connection.
     */
    struct budget *memory;
    size_t bytes; /* bytes counted in that budget, in addition to the arena */
    uint64_t started_ms;

    /* These fields are used in the states PROPOSED and LEAVING. */
    struct node_proposal proposal;
    /* What LockAcquire reserves of the client's shares. */
    struct admission admission;
    /* The alarm CORRUPT has rejected the release. It is proposed again when the
     * alarm ends. */
    bool is_deferred;

    /* The result of LockAcquire. */
    struct slice key;
    /* As in struct waiter_outcome (waiters.h). */
    int64_t token, lease, ttl_s, queued_revision;
    bool created_lease; /* the lease is revoked when the key is removed */
    /* No other call is known to wait for the key, so the key is removed even if
     * it holds the lock. */
    bool owns_key;

    /* Notifies the waiter of changes to its lock. */
    struct lock_observer changes;
    /*
     * A query to the leader about the waiter's lease. It is in progress if
     * is_querying.
     */
    struct node_lease_query query;
    bool is_querying;
    uint64_t query_sent_ms; /* when the last lease query was sent */
    /* Until when the response to that query allows a grant. */
    uint64_t fresh_until_ms;
};

/*
 * The calls of this member that wait for one lock, or observe it. Each waiter
 * is an observer too. The observers that have not been checked since the last
 * change are at the front of the list, and a check moves an observer to the
 * back. So recording a change takes constant time, and no observer is skipped.
 */
struct lock_queue {
    UT_hash_handle hh;
    uint8_t *name;
    size_t name_size;
    TAILQ_HEAD(, lock_observer) observers;
    size_t n_others; /* the number of observers that are not waiters */
    /* The number of changes so far that may affect the lock. An observer whose
     * own n_changes differs still needs a check. */
    uint64_t n_changes;
    /*
     * In etcd's services, any older key below the name counts ("etcd's rule").
     * So an older key below the name that is not in the lock queue blocks the
     * first waiter. This is that key, or its beginning if it is long. It is
     * empty if none was found.
     */
    struct buffer blocker;
    bool changed; /* in the list waiters.changed */
    TAILQ_ENTRY(lock_queue) changed_link;
};

struct waiters {
    /* A random seed for the hash of names, so that clients cannot choose names
     * that collide. */
    unsigned seed;
    struct service *service;
    struct lock_queue *queues; /* by name */
    LIST_HEAD(, waiter) all;
    /* Queues with observers that have yet to be checked. */
    TAILQ_HEAD(, lock_queue) changed;
    /* The queue that check_queue() is using, which must not be freed. */
    struct lock_queue *checking;
    bool has_withheld; /* a waiter waits for the end of waiters_are_paused() */
};

static struct kv *the_kv(const struct waiters *ws)
{
    return applier_kv(ws->service->applier);
}

static const struct locks *the_locks(const struct waiters *ws)
{
    return applier_locks(ws->service->applier);
}

/* ---- queues -------------------------------------------------------------- */

/*
 * This hash is computed byte by byte, so one pass gives the hashes of all
 * prefixes of a key. The shift makes the bucket depend on all bits of the seed.
 */
static unsigned hash_next(unsigned hash, uint8_t byte)
{
    hash = (hash ^ byte) * 2654435761U;
    return hash ^ hash >> 15;
}

static unsigned hash_of(const struct waiters *ws, struct slice name)
{
    unsigned hash = ws->seed;

    for (size_t i = 0; i < name.size; i++) {
        hash = hash_next(hash, name.data[i]);
    }
    return hash;
}

static struct lock_queue *find_queue(struct waiters *ws, struct slice name,
                                     unsigned hash)
{
    struct lock_queue *q;

    HASH_FIND_BYHASHVALUE(hh, ws->queues, name.data, name.size, hash, q);
    return q;
}

static struct lock_queue *get_queue(struct waiters *ws, struct slice name)
{
    unsigned hash = hash_of(ws, name);
    struct lock_queue *q = find_queue(ws, name, hash);

    if (q == nullptr) {
        q = mem_alloc(1, sizeof(*q));
        q->name = memcpy(mem_alloc(name.size, 1), name.data, name.size);
        q->name_size = name.size;
        TAILQ_INIT(&q->observers);
        HASH_ADD_KEYPTR_BYHASHVALUE(hh, ws->queues, q->name, q->name_size, hash,
                                    q);
    }
    return q;
}

static void free_if_unused(struct waiters *ws, struct lock_queue *q)
{
    if (!TAILQ_EMPTY(&q->observers) || q == ws->checking) {
        return;
    }
    if (q->changed) {
        TAILQ_REMOVE(&ws->changed, q, changed_link);
    }
    HASH_DELETE(hh, ws->queues, q);
    buffer_release(&q->blocker);
    free(q->name);
    free(q);
}

void waiters_observe(struct waiters *ws, struct slice name,
                     struct lock_observer *o)
{
    o->waiters = ws;
    /* An empty name may be NULL, which memcmp() and memcpy() do not allow. */
    o->queue = get_queue(ws, name.size > 0 ? name : slice_of_text(""));
    o->n_changes = o->queue->n_changes;
    o->queue->n_others += !o->is_waiter;
    TAILQ_INSERT_TAIL(&o->queue->observers, o, link);
}

void waiters_unobserve(struct lock_observer *o)
{
    if (o->queue != nullptr) {
        o->queue->n_others -= !o->is_waiter;
        TAILQ_REMOVE(&o->queue->observers, o, link);
        free_if_unused(o->waiters, o->queue);
        o->queue = nullptr;
    }
}

static void schedule_check(struct waiters *ws, struct lock_queue *q)
{
    if (!q->changed) {
        q->changed = true;
        TAILQ_INSERT_TAIL(&ws->changed, q, changed_link);
    }
}

void waiters_check_soon(struct lock_observer *o)
{
    struct lock_queue *q = o->queue;

    if (o->n_changes == q->n_changes) {
        o->n_changes--;
        TAILQ_REMOVE(&q->observers, o, link);
        TAILQ_INSERT_HEAD(&q->observers, o, link);
        schedule_check(o->waiters, q);
    }
}

/* The TTL is compared because a client may have used the same id. */
bool waiters_are_paused(const struct service *s)
{
    const struct leases *ls = applier_leases(s->applier);

    return lease_is_orphaned(ls, LEASE_RECOVERY_ID) &&
           lease_ttl_s(ls, LEASE_RECOVERY_ID) == LEASE_RECOVERY_TTL_S;
}

bool waiters_may_read(struct rpc_call *c, struct slice name)
{
    struct slice from, to;
    struct arena arena;
    enum status st;

    arena_init(&arena);
    lock_keys_below(name, &arena, &from, &to);
    st = caller_may_read(c, from, to);
    arena_release(&arena);
    return st == ST_OK;
}

/* ---- states -------------------------------------------------------------- */

/* Stops observing the lock, and cancels the waiter's lease query. */
static void dequeue(struct waiter *w)
{
    if (w->is_querying) {
        node_lease_cancel(&w->query);
        w->is_querying = false;
    }
    waiters_unobserve(&w->changes);
}

static void set_state(struct waiter *w, enum waiter_state state)
{
    ASSERT(w->key.size > 0 && w->token > 0); /* LockAcquire was applied */
    ASSERT(state != PROPOSED);
    if (state == WAITING) {
        ASSERT(w->state == PROPOSED);
        ASSERT(w->changes.queue == nullptr && !w->is_querying);
        waiters_observe(w->owner, w->options.name, &w->changes);
    } else if (state == CONFIRMING) {
        ASSERT(w->state == WAITING || w->state == CONFIRMING);
    } else {
        dequeue(w);
    }
    ASSERT((w->changes.queue != nullptr) == (state != LEAVING));
    ASSERT((w->call == nullptr) == (state == LEAVING));
    w->state = state;
    if (w->call != nullptr) {
        /* check_waiter() marks the call as blocked again if it still waits. */
        rpc_call_set_blocked(w->call, false);
    }
}

/* The waiter must have no proposal in progress. */
static void waiter_free(struct waiter *w)
{
    /* The call has ended, with or without a response. */
    ASSERT(w->call == nullptr);
    dequeue(w);
    admission_end(&w->admission, nullptr);
    LIST_REMOVE(w, all);
    arena_release(&w->arena);
    budget_subtract(w->memory, w->bytes);
    free(w);
}

/* ---- etcd's rule --------------------------------------------------------- */

bool waiters_oldest_key(const struct service *s, struct slice name,
                        struct kv_change *pair)
{
    struct kv *kv = applier_kv(s->applier);
    struct slice from, to;
    struct arena arena;
    bool found;

    arena_init(&arena);
    lock_keys_below(name, &arena, &from, &to);
    found = kv_oldest(kv, from, to, pair);
    arena_release(&arena);
    return found;
}

/* Applies etcd's rule to a waiter that is first in the lock queue. Returns true
 * if any key below the name is older than the waiter's. */
static bool is_blocked(struct waiter *w)
{
    struct buffer *blocker = &w->changes.queue->blocker;
    size_t size_max = w->options.name.size + BLOCKER_BYTES_MAX;
    struct kv_change pair;

    if (blocker->size > 0 &&
        kv_get(the_kv(w->owner), slice_of_buffer(blocker), &pair) &&
        pair.create_revision < w->token) {
        return true;
    }
    blocker->size = 0;
    if (!waiters_oldest_key(w->owner->service, w->options.name, &pair) ||
        pair.create_revision >= w->token) {
        return false;
    }
    buffer_append(blocker, pair.key.data, MIN(pair.key.size, size_max));
    return true;
}

/* ---- responses ----------------------------------------------------------- */

static void respond(struct waiter *w, const struct waiter_outcome *o)
{
    struct rpc_call *c = w->call;

    ASSERT(c != nullptr);
    w->call = nullptr;
    rpc_call_set_context(c, nullptr);
    w->options.respond(c, o);
}

/* Responds to a call that has found the lock held, and must not wait. */
static void respond_held(struct waiter *w)
{
    struct waiter_outcome o = {.name = w->options.name, .lease = w->lease};

    if (w->options.try_only) {
        lock_inspect(the_locks(w->owner), w->options.name, &o.holder);
    } else {
        o.key = w->key;
        o.token = w->token;
        o.ttl_s = w->ttl_s;
    }
    respond(w, &o);
}

/* Every grant is sent here. Frees w. */
static void grant(struct waiter *w, const struct lock_state *ls)
{
    ASSERT(w->state == CONFIRMING);
    ASSERT(ls->held && ls->token <= w->token && w->token < ls->waiter_token);
    respond(w, &(struct waiter_outcome){
                   .acquired = true,
                   .name = w->options.name,
                   .key = w->key,
                   .token = w->token,
                   .lease = w->lease,
                   .ttl_s = w->ttl_s,
                   .queued_revision = w->queued_revision,
                   .holder = *ls,
               });
    waiter_free(w);
}

static void fail(struct waiter *w, enum status st, const char *text)
{
    if (w->call == nullptr) {
        return;
    }
    if (st == ST_LOCK_LOST) {
        write_set_failed(w->call); /* the key is no longer in the queue */
    }
    respond(w, &(struct waiter_outcome){
                   .status = st, .text = text, .lease = w->lease});
}

/* ---- leaving ------------------------------------------------------------- */

static void leave(struct waiter *w);

static void release_applied(struct node_proposal *p, enum status st,
                            const struct apply_result *result)
{
    struct waiter *w = CONTAINER_OF(p, struct waiter, proposal);

    ASSERT(w->state == LEAVING);
    if (st == ST_CORRUPT) {
        w->is_deferred = true;
    } else if (result == nullptr && st == ST_TIMEOUT) {
        /*
         * The proposal was lost, or a snapshot was installed. The removal is
         * retried, because otherwise a key without a waiter would become the
         * holder. It is idempotent, because it has the key's token.
         */
        leave(w);
    } else {
        waiter_free(w);
    }
}

/*
 * Removes the key of a waiter whose call has ended. The proposal has no
 * deadline: it is retried until it is applied, or until this process ends. With
 * queue_only, the key stays and w is freed immediately.
 */
static void leave(struct waiter *w)
{
    Pawl__Command__V1__LockRelease release =
        PAWL__COMMAND__V1__LOCK_RELEASE__INIT;
    Pawl__Command__V1__Command *cmd =
        COMMAND_WITH(LOCK_RELEASE, lock_release, &release);

    if (w->options.queue_only) {
        waiter_free(w);
        return;
    }
    set_state(w, LEAVING);
    w->is_deferred = false;
    release.key = bytes_of(w->key);
    release.token = w->token;
    release.only_if_waiting = true;
    release.abandoned = w->owns_key;
    release.after_all_keys = w->options.after_all_keys;
    release.revoke_lease = w->created_lease;
    cmd->by_member = true;
    w->proposal.is_bulk = false;
    w->proposal.redirect_ms = 0;
    w->proposal.done = release_applied;
    node_propose(w->owner->service->node, &w->proposal, cmd, &w->arena, true);
}

/* ---- the lease ----------------------------------------------------------- */

static void check_again(struct waiter *w);

/* The leader has confirmed that the lease existed at query_sent_ms. Sets the
 * time until which a grant may rely on that. */
static void lease_confirmed(struct waiter *w)
{
    uint64_t query_ms = 2 * (uint64_t)w->owner->service->config.election_ms;

    w->fresh_until_ms = w->query_sent_ms + MAX(query_ms, FRESH_MS);
}

/* If the query has failed, waiters_tick() retries it. A response about a later
 * lease with the same id does not count, because the waiter's key was deleted
 * with the earlier lease. */
static void lease_query_done(struct node_lease_query *q, enum status st,
                             int64_t ttl_s, int64_t granted_ttl_s)
{
    struct waiter *w = CONTAINER_OF(q, struct waiter, query);
    const struct leases *ls = applier_leases(w->owner->service->applier);
    /* A grant relies on the lease for FRESH_MS, so a whole second must remain.
     * A lease of 1 s never has that much, and would never get its grant. */
    bool has_time_left = ttl_s > 0 || granted_ttl_s == 1;
    bool is_same_lease = st == ST_OK && q->granted_index != 0 &&
                         q->granted_index == lease_granted_index(ls, w->lease);

    ASSERT(w->is_querying);
    w->is_querying = false;
    if (is_same_lease && has_time_left) {
        lease_confirmed(w);
        check_again(w);
    }
}

/* Asks the leader whether the lease exists. */
static void query_lease(struct waiter *w)
{
    struct node *node = w->owner->service->node;

    ASSERT(w->state == CONFIRMING);
    ASSERT(w->call != nullptr && !w->is_querying);
    w->query_sent_ms = node_boot_ms(node);
    w->is_querying = true;
    w->query = (struct node_lease_query){
        .id = w->lease,
        .needs_in_sync = true,
        .done = lease_query_done,
    };
    node_lease_query(node, &w->query);
}

/* ---- waiting ------------------------------------------------------------- */

/* Advances w as far as the store allows. It may free w. */
static void check_waiter(struct waiter *w, const struct lock_state *ls)
{
    bool is_paused = waiters_are_paused(w->owner->service);
    struct kv_change pair;

    ASSERT(w->state == WAITING || w->state == CONFIRMING);
    if (!kv_get(the_kv(w->owner), w->key, &pair) ||
        pair.create_revision != w->token) {
        fail(w, ST_LOCK_LOST, nullptr);
        waiter_free(w);
        return;
    }
    w->owner->has_withheld |= is_paused;
    if (is_paused || w->token >= ls->waiter_token ||
        (w->options.after_all_keys && is_blocked(w))) {
        rpc_call_set_blocked(w->call, true);
        return;
    }
    set_state(w, CONFIRMING);
    if (node_boot_ms(w->owner->service->node) < w->fresh_until_ms) {
        grant(w, ls);
    } else if (!w->is_querying) {
        query_lease(w);
    }
}

/*
 * Checks the waiter now if the state is settled (no entry is partly applied),
 * and otherwise later. A queue that shows only a part of an entry could grant
 * the lock wrongly.
 */
static void check_again(struct waiter *w)
{
    struct lock_state ls;

    if (!read_is_settled(w->owner->service)) {
        waiters_check_soon(&w->changes);
        return;
    }
    lock_inspect(the_locks(w->owner), w->options.name, &ls);
    check_waiter(w, &ls);
}

static size_t on_lock_changed(struct lock_observer *o,
                              const struct lock_state *ls)
{
    struct waiter *w = CONTAINER_OF(o, struct waiter, changes);
    size_t work = 1 + w->key.size / LOCK_SEARCH_UNIT_BYTES;

    check_waiter(w, ls);
    return work;
}

/* Returns the next observer that needs a check, or NULL. */
static struct lock_observer *next_to_check(const struct lock_queue *q)
{
    struct lock_observer *o = TAILQ_FIRST(&q->observers);

    return o != nullptr && o->n_changes != q->n_changes ? o : nullptr;
}

/* Checks the observers of q, and returns the units of work. It may free q. */
static size_t check_queue(struct waiters *ws, struct lock_queue *q)
{
    struct lock_observer *o;
    struct lock_state state;
    size_t work = 1;

    lock_inspect(the_locks(ws), (struct slice){q->name, q->name_size}, &state);
    ws->checking = q;
    while (work < QUEUE_SLICE_WORK && (o = next_to_check(q)) != nullptr) {
        o->n_changes = q->n_changes;
        TAILQ_REMOVE(&q->observers, o, link);
        TAILQ_INSERT_TAIL(&q->observers, o, link);
        work += o->check(o, &state);
    }
    ws->checking = nullptr;
    TAILQ_REMOVE(&ws->changed, q, changed_link);
    q->changed = false;
    if (next_to_check(q) != nullptr) {
        schedule_check(ws, q);
    }
    free_if_unused(ws, q);
    return work;
}

/*
 * The checks are not a task, because a grant must not wait for the tasks that
 * do bulk work. They get one work budget per event loop iteration, as do the
 * Raft entries that cause them.
 */
bool waiters_iteration(struct waiters *ws)
{
    struct tasks *tasks = node_tasks(ws->service->node);
    size_t work = 0;

    if (!read_is_settled(ws->service)) {
        return false;
    }
    while (work < tasks->work_budget && !TAILQ_EMPTY(&ws->changed)) {
        work += check_queue(ws, TAILQ_FIRST(&ws->changed));
    }
    tasks_spend(tasks, work);
    return work > 0;
}

/* Schedules one check of the queue at the end of this iteration, for all its
 * changes. If thousands of waiters leave together, checking all others after
 * each of them would take minutes. */
static void check_after_iteration(struct waiters *ws, struct lock_queue *q)
{
    q->n_changes++;
    schedule_check(ws, q);
}

/* Schedules a check of all queues. This is needed when any lock may have a new
 * holder, for example after a snapshot was installed. */
static void check_all(struct waiters *ws)
{
    struct lock_queue *q, *next;

    HASH_ITER(hh, ws->queues, q, next)
    {
        check_after_iteration(ws, q);
    }
}

/* Returns true if this change of a key below q's name can affect a waiter or an
 * observer of q. */
static bool is_relevant(const struct lock_queue *q,
                        const struct kv_change *change)
{
    bool may_end_blocker =
        change->deleted && q->blocker.size > 0 &&
        slice_begins_with(change->key, slice_of_buffer(&q->blocker));
    struct slice name;

    if (q->n_others > 0 || may_end_blocker) {
        return true;
    }
    return lock_lost_key(change, &name) && name.size == q->name_size;
}

/* Finds the queues whose names are prefixes of the changed key, and schedules
 * their checks. Returns the units of work. */
static size_t on_key_changed(struct waiters *ws, const struct kv_change *c)
{
    unsigned hash = ws->seed;
    size_t work = 0, i;

    for (i = 0; i < c->key.size && i <= LOCK_NAME_BYTES_MAX; i++) {
        struct lock_queue *q =
            c->key.data[i] == '/'
                ? find_queue(ws, (struct slice){c->key.data, i}, hash)
                : nullptr;

        hash = hash_next(hash, c->key.data[i]);
        work += q != nullptr ? 1 + i / WORK_UNIT_BYTES : 0;
        if (q != nullptr && is_relevant(q, c)) {
            check_after_iteration(ws, q);
        }
    }
    return work + i / SEARCHED_UNIT_BYTES;
}

static void on_changes(void *context, const struct kv_change *changes, size_t n)
{
    struct waiters *ws = context;
    struct tasks *tasks = node_tasks(ws->service->node);
    size_t work = 0, i = 0;

    if (ws->queues == nullptr) {
        return;
    }
    while (i < n && work < SEARCH_BUDGETS_MAX * tasks->work_budget) {
        work += on_key_changed(ws, &changes[i++]);
    }
    if (n == 0 || i < n) {
        check_all(ws);
    }
    tasks_spend(tasks, work);
}

static void acquire_applied(struct node_proposal *p, enum status st,
                            const struct apply_result *result)
{
    struct waiter *w = CONTAINER_OF(p, struct waiter, proposal);
    bool may_wait = !w->options.try_only && !w->options.queue_only;

    ASSERT(w->state == PROPOSED);
    admission_end(&w->admission, result);
    if (st != ST_OK) {
        if (w->call != nullptr) {
            write_set_outcome(w->call, st, result);
        }
        fail(w, st, result != nullptr ? result->text : nullptr);
        waiter_free(w);
        return;
    }
    w->ttl_s = result->lock_acquire.ttl;
    w->token = result->lock_acquire.token;
    w->key = arena_copy_slice(&w->arena, result->lock_acquire.key);
    w->queued_revision = result->revision;
    w->created_lease = result->lock_acquire.granted;
    w->owns_key = result->lock_acquire.created;
    lease_confirmed(w);
    if (!may_wait && !result->lock_acquire.acquired) {
        /*
         * No key needs to be removed: if a try_only request has found an
         * existing key, another call with the same lease created it.
         */
        if (w->call != nullptr) {
            respond_held(w);
        }
        waiter_free(w);
    } else if (w->call == nullptr) {
        leave(w);
    } else if (!may_wait && waiters_are_paused(w->owner->service)) {
        respond_held(w);
        leave(w);
    } else {
        set_state(w, WAITING);
        check_again(w);
    }
}

void waiters_ping_idle(struct waiters *ws)
{
    struct waiter *w;

    LIST_FOREACH(w, &ws->all, all)
    {
        if (w->call != nullptr) {
            rpc_call_ping_idle(w->call);
        }
    }
}

void waiters_tick(struct waiters *ws)
{
    bool is_frozen = applier_has_alarm(ws->service->applier,
                                       ETCDSERVERPB__ALARM_TYPE__CORRUPT);
    struct waiter *w, *next;

    if (ws->has_withheld && !waiters_are_paused(ws->service)) {
        ws->has_withheld = false;
        check_all(ws);
    }
    for (w = LIST_FIRST(&ws->all); w != nullptr; w = next) {
        next = LIST_NEXT(w, all);
        if (w->state == CONFIRMING && !w->is_querying) {
            query_lease(w);
        } else if (w->is_deferred && !is_frozen) {
            leave(w);
        }
    }
}

bool waiters_need_in_sync(const struct waiters *ws)
{
    return !LIST_EMPTY(&ws->all);
}

/* The calls fail because their clients may find another member that is in sync.
 * A call in the state PROPOSED ends by the deadline of its proposal. */
void waiters_fail_all(struct waiters *ws)
{
    struct waiter *w, *next;

    for (w = LIST_FIRST(&ws->all); w != nullptr; w = next) {
        next = LIST_NEXT(w, all);
        if (w->state == WAITING || w->state == CONFIRMING) {
            fail(w, ST_TIMEOUT, nullptr);
            leave(w);
        }
    }
}

/* ---- starting ------------------------------------------------------------ */

static struct waiter *waiter_new(struct waiters *ws, struct rpc_call *c,
                                 const struct waiter_options *options)
{
    struct waiter *w = mem_alloc(1, sizeof(*w));
    struct waiter_options *o = &w->options;

    arena_init(&w->arena);
    w->owner = ws;
    w->changes.check = on_lock_changed;
    w->changes.is_waiter = true;
    w->call = c;
    w->options = *options;
    o->name.data = arena_copy(&w->arena, o->name.data, o->name.size);
    o->value.data = arena_copy(&w->arena, o->value.data, o->value.size);
    w->query_sent_ms = node_boot_ms(ws->service->node);
    w->started_ms = clock_ms();
    LIST_INSERT_HEAD(&ws->all, w, all);
    return w;
}

/*
 * Returns a lower bound on how long the oldest waiting key has waited, or 0.
 * The key's timestamp is rounded down to seconds, so one second is subtracted.
 */
static uint64_t oldest_key_ms(const struct waiters *ws)
{
    int64_t since_s = locks_waiting_since_s(the_locks(ws));
    int64_t waited_s = since_s > 0 ? time(nullptr) - since_s - 1 : 0;

    return waited_s > 0 ? (uint64_t)waited_s * 1000 : 0;
}

uint64_t waiters_oldest_ms(const struct waiters *ws, size_t *n)
{
    const struct waiter *w;
    uint64_t now_ms = clock_ms(), oldest_ms = now_ms;
    uint64_t key_ms = oldest_key_ms(ws);

    *n = 0;
    LIST_FOREACH(w, &ws->all, all)
    {
        if (w->state == WAITING || w->state == CONFIRMING) {
            oldest_ms = MIN(oldest_ms, w->started_ms);
            (*n)++;
        }
    }
    /* With queue_only, a key waits without a call. */
    return MAX(now_ms - oldest_ms, key_ms);
}

void waiters_each_waiting(const struct waiters *ws, waiter_visit *visit,
                          void *context)
{
    const struct waiter *w;

    LIST_FOREACH(w, &ws->all, all)
    {
        if (w->state == WAITING && !w->changes.queue->changed &&
            !ws->has_withheld) {
            visit(context, &w->options, w->key, w->token);
        }
    }
}

void waiter_start(struct waiters *ws, struct rpc_call *c,
                  const struct waiter_options *options)
{
    const struct service *s = ws->service;
    Pawl__Command__V1__LockAcquire acquire =
        PAWL__COMMAND__V1__LOCK_ACQUIRE__INIT;
    Pawl__Command__V1__Command *cmd =
        COMMAND_WITH(LOCK_ACQUIRE, lock_acquire, &acquire);
    size_t bytes = WAITER_BYTES + NAME_COPIES * options->name.size +
                   VALUE_COPIES * options->value.size;
    struct admission admission = {};
    struct waiter *w;

    acquire.lease = options->lease;
    if (options->lease == 0) {
        acquire.lease = write_new_lease_id(s);
        acquire.ttl = MAX(ETCD_TTL_S, lease_usual_min_s(s->config.election_ms));
    }
    acquire.try_only = options->try_only;
    acquire.campaign = options->campaign;
    if (!admit_lock_acquire(c, cmd, bytes, &admission)) {
        return;
    }
    w = waiter_new(ws, c, options);
    w->admission = admission;
    w->lease = acquire.lease;
    w->memory = rpc_call_memory(c);
    arena_charge_to(&w->arena, w->memory);
    budget_set_charge(w->memory, &w->bytes,
                      sizeof(*w) + sizeof(struct lock_queue) +
                          2 * options->name.size + BLOCKER_BYTES_MAX);
    acquire.name = bytes_of(w->options.name);
    acquire.value = bytes_of(w->options.value);
    /* A LockAcquire normally overtakes bulk writes. With a large value, it is a
     * bulk write itself. */
    w->proposal.is_bulk = options->value.size > s->config.bulk_bytes;
    w->proposal.writer = w->memory;
    w->proposal.done = acquire_applied;
    redirect_set_limits(c, &w->proposal);
    rpc_call_set_context(c, w);
    /* The outcome stays unknown while the call waits for the lock. */
    rpc_call_set_outcome(c, RPC_OUTCOME_UNKNOWN);
    node_propose(s->node, &w->proposal, cmd, &w->arena, false);
}

void waiter_start_as_etcd(struct waiters *ws, struct rpc_call *c,
                          const struct waiter_options *options)
{
    struct waiter_options o = *options;
    enum status st = lock_check_name(o.name);

    if (st == ST_OK) {
        st = service_check_size(c, o.name.size + o.value.size);
    }
    if (st != ST_OK) {
        service_fail(c, st, nullptr);
        return;
    }
    o.after_all_keys = true;
    waiter_start(ws, c, &o);
}

void waiter_closed(struct rpc_call *c)
{
    struct waiter *w = rpc_call_context(c);

    if (w == nullptr) {
        return;
    }
    ASSERT(w->call == c);
    w->call = nullptr;
    if (w->state == WAITING || w->state == CONFIRMING) {
        leave(w);
    } /* in other states, the result of the proposal decides */
}

struct waiters *waiters_new(struct service *s)
{
    struct waiters *ws = mem_alloc(1, sizeof(*ws));

    ws->service = s;
    ws->seed = (unsigned)random_u64();
    LIST_INIT(&ws->all);
    TAILQ_INIT(&ws->changed);
    node_listen(s->node, on_changes, ws);
    return ws;
}

void waiters_free(struct waiters *ws)
{
    struct waiter *w;

    while ((w = LIST_FIRST(&ws->all)) != nullptr) {
        bool has_proposal =
            w->state == PROPOSED || (w->state == LEAVING && !w->is_deferred);

        if (has_proposal) {
            node_cancel_proposal(ws->service->node, &w->proposal);
        }
        fail(w, ST_STOPPED, nullptr);
        waiter_free(w);
    }
    ASSERT(ws->queues == nullptr); /* the last waiter of a queue frees it */
    node_unlisten(ws->service->node, on_changes, ws);
    free(ws);
}
