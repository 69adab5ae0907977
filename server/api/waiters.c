/*
 * waiters.c - the calls that wait for a lock, on the member that received them.
 * The states of a waiter:
 *
 *     PROPOSED ──applied──► WAITING ──its key is the oldest──► granted
 *         │                    │
 *         │ client left        │ client left, or wait_ms passed
 *         ▼                    ▼
 *     PROPOSED, no call ──► LEAVING ──applied──► freed
 *
 * A waiter in LEAVING has proposed the removal of its key. The log decides
 * whether it left without the lock. If its key became the holder's before the
 * removal, a client that is still connected gets the lock. If the client has
 * disconnected, the key is removed all the same; otherwise the lock would stay
 * taken until the lease ends. One exception: another call with the same lease
 * has asked for the lock since. That is the same client over a new connection.
 *
 * wait_ms counts from the start of the call. If the call has no response
 * OVERTIME_MS later, in any state, it fails as if the client had disconnected.
 *
 * A member that was stopped, or lags, applies a grant late: the lease may have
 * ended by then, and another client may hold the lock. So before the grant is
 * sent, the leader is asked for the lease, or to renew it, unless it confirmed
 * the lease a moment ago.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

/* Out of memory ends the process, as everywhere. */
#define uthash_fatal(text) abort()
#include <uthash.h>

#include "server/api/authorize.h"
#include "server/api/waiters.h"
#include "server/api/write.h"
#include "server/base/looptimer.h"

#define ETCD_TTL_S 60
/* If the client renews the lease: after the leader has confirmed that the lease
 * exists, a grant may be sent for this time. */
#define FRESH_MS 1000
/* After wait_ms: the time for the removal of the key, or for a late grant. */
#define OVERTIME_MS 1000

/* A waiter with its arena. */
#define WAITER_BYTES ((size_t)5 << 10)

enum waiter_state { PROPOSED, WAITING, LEAVING };

struct lock_queue;

struct waiter {
    struct node_proposal proposal; /* LockAcquire, then LockRelease */
    struct node_lease_query query;
    uint64_t started_ms;
    TAILQ_ENTRY(waiter) link; /* in its queue; WAITING and LEAVING only */
    LIST_ENTRY(waiter) all;
    struct waiters *owner;
    struct rpc_call *call; /* NULL: the client disconnected */
    struct lock_queue *queue;
    struct looptimer *timer; /* wait_ms; NULL: none */
    struct arena arena;      /* name, key, commands */
    enum waiter_state state;
    struct slice key;
    int64_t token;
    int64_t lease, ttl_s;
    int64_t queued_revision;
    struct waiter_options options; /* name and value are in the arena */
    bool client_chose_lease; /* the client chose its id, so it can use it again
                              */
    bool granted; /* this call granted the lease: revoke it if the wait fails */
    bool created; /* this call created the key */
    bool abandoned; /* LEAVING: the client had disconnected before */
    bool timed_out; /* wait_ms has passed */
    bool querying;
    uint64_t query_ms; /* when to renew the lease next, or to ask the leader */
    /* When the last request for the lease was sent; until when its response is
     * recent enough to send a grant. Of node_boot_ms(). */
    uint64_t query_sent_ms, fresh_until_ms;
};

TAILQ_HEAD(waiter_list, waiter);

/* The calls of this member that wait for one lock, or observe it. */
struct lock_queue {
    UT_hash_handle hh;
    uint8_t *name;
    size_t name_size;
    struct waiter_list waiters;
    LIST_HEAD(, lock_observer) observers;
    /* With etcd's rule: an older key below the name that is not in the lock
     * queue. The first waiter waits for it. Empty: none was found. */
    struct buffer blocker;
    bool changed; /* in the list waiters.changed */
    LIST_ENTRY(lock_queue) changed_link;
};

struct waiters {
    unsigned seed; /* random: clients must not find names that collide */
    struct service *service;
    struct lock_queue *queues; /* by name */
    LIST_HEAD(, waiter) all;
    LIST_HEAD(, lock_queue) changed; /* since the last check */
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

/* It can be continued, so all prefixes of a key take one pass. The shift makes
 * the bucket depend on all bits of the seed. */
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

    if (q == NULL) {
        q = mem_alloc(1, sizeof(*q));
        q->name = memcpy(mem_alloc(name.size, 1), name.data, name.size);
        q->name_size = name.size;
        TAILQ_INIT(&q->waiters);
        LIST_INIT(&q->observers);
        HASH_ADD_KEYPTR_BYHASHVALUE(hh, ws->queues, q->name, q->name_size, hash,
                                    q);
    }
    return q;
}

static void free_if_unused(struct waiters *ws, struct lock_queue *q)
{
    if (!TAILQ_EMPTY(&q->waiters) || !LIST_EMPTY(&q->observers)) {
        return;
    }
    if (q->changed) {
        LIST_REMOVE(q, changed_link);
    }
    HASH_DELETE(hh, ws->queues, q);
    buffer_release(&q->blocker);
    free(q->name);
    free(q);
}

static void enqueue(struct waiters *ws, struct waiter *w)
{
    ASSERT(w->queue == NULL && w->options.name.size > 0);
    w->queue = get_queue(ws, w->options.name);
    TAILQ_INSERT_TAIL(&w->queue->waiters, w, link);
}

static void dequeue(struct waiter *w)
{
    struct lock_queue *q = w->queue;

    if (q != NULL) {
        w->queue = NULL;
        TAILQ_REMOVE(&q->waiters, w, link);
        free_if_unused(w->owner, q);
    }
}

void waiters_observe(struct waiters *ws, struct slice name,
                     struct lock_observer *o)
{
    o->waiters = ws;
    o->queue = get_queue(ws, name);
    LIST_INSERT_HEAD(&o->queue->observers, o, link);
}

void waiters_unobserve(struct lock_observer *o)
{
    if (o->queue != NULL) {
        LIST_REMOVE(o, link);
        free_if_unused(o->waiters, o->queue);
        o->queue = NULL;
    }
}

static void waiter_free(struct waiter *w)
{
    ASSERT(w->call == NULL); /* it has its response, or it has ended */
    dequeue(w);
    LIST_REMOVE(w, all);
    looptimer_free(w->timer);
    if (w->querying) {
        node_lease_cancel(&w->query);
    }
    arena_release(&w->arena);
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

static bool has_older_key(const struct waiter *w, struct kv_change *oldest)
{
    return waiters_oldest_key(w->owner->service, w->options.name, oldest) &&
           oldest->create_revision < w->token;
}

/* ---- responses ----------------------------------------------------------- */

static void respond(struct waiter *w, const struct waiter_outcome *o)
{
    struct rpc_call *c = w->call;

    ASSERT(c != NULL);
    w->call = NULL;
    rpc_call_set_context(c, NULL);
    w->options.respond(w->owner->service, c, o);
}

static void respond_state(struct waiter *w, bool acquired,
                          const struct lock_state *ls)
{
    struct waiter_outcome o = {
        .acquired = acquired,
        .name = w->options.name,
        .lease = w->lease,
        .queued_revision = w->queued_revision,
        .holder = *ls,
    };
    struct kv_change oldest;

    ASSERT(!acquired || (ls->held && ls->token == w->token)); /* it holds it */
    if (!acquired && w->options.after_all_keys &&
        waiters_oldest_key(w->owner->service, w->options.name, &oldest)) {
        o.holder.held = true;
        o.holder.holder = oldest.key;
        o.holder.token = oldest.create_revision;
    }
    if (acquired) {
        o.key = w->key;
        o.token = w->token;
        o.ttl_s = w->ttl_s;
    }
    respond(w, &o);
}

static void fail(struct waiter *w, enum status st, const char *text)
{
    if (w->call != NULL) {
        respond(w, &(struct waiter_outcome){
                       .status = st, .text = text, .lease = w->lease});
    }
}

/* ---- leaving ------------------------------------------------------------- */

static void leave(struct waiter *w);
static void check_again(struct waiter *w);

static void leave_done(struct node_proposal *p, enum status st,
                       const struct applied *result)
{
    struct waiter *w = (struct waiter *)p;
    bool holds = result != NULL && st == ST_OK && result->lock_release.holds;

    ASSERT(w->state == LEAVING);
    if (holds && w->call != NULL) { /* it became the holder before */
        w->state = WAITING;
        check_again(w);
        return;
    }
    if (holds && !w->abandoned) {
        leave(w); /* the client has disconnected meanwhile */
        return;
    }
    if (result == NULL && st == ST_TIMEOUT) {
        /* The proposal was lost, or a snapshot was installed. Repeat it: a key
         * without a waiter would become the holder. The removal is idempotent,
         * because it has the key's token. */
        leave(w);
        return;
    }
    fail(w, result != NULL ? ST_LOCK_WAIT_TIMEOUT : st, NULL);
    waiter_free(w);
}

/*
 * Remove the waiter's key. The proposal has no deadline: it is repeated until
 * it is applied, or until this process ends.
 */
static void leave(struct waiter *w)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LockRelease release =
        PAWL__COMMAND__V1__LOCK_RELEASE__INIT;

    ASSERT(w->state != PROPOSED);              /* one proposal at a time */
    ASSERT(w->key.size > 0 && w->token > 0);   /* as they were applied */
    release.key.data = (uint8_t *)w->key.data; /* only read */
    release.key.len = w->key.size;
    release.token = w->token;
    w->abandoned = w->call == NULL;
    release.only_if_waiting = true;
    release.abandoned = w->abandoned && w->created;
    release.after_all_keys = w->options.after_all_keys;
    release.revoke_lease = w->granted;
    cmd.by_member = true;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE;
    cmd.lock_release = &release;
    w->state = LEAVING;
    w->proposal.done = leave_done;
    node_propose(w->owner->service->node, &w->proposal, &cmd, &w->arena, true);
}

static void wait_timed_out(void *context)
{
    struct waiter *w = context;

    if (w->timed_out) {
        fail(w, ST_TIMEOUT, NULL);
    } else {
        w->timed_out = true;
        looptimer_start(w->timer, OVERTIME_MS);
    }
    if (w->state == WAITING) {
        leave(w);
    } /* PROPOSED: acquire_applied() removes the key */
}

/* ---- waiting ------------------------------------------------------------- */

/* The call has ended. A proposed removal does no harm: it removes a waiter, not
 * a holder. */
static void end_wait(struct waiter *w)
{
    if (w->state == LEAVING) {
        node_cancel_proposal(w->owner->service->node, &w->proposal);
    }
    waiter_free(w);
}

/* The leader confirmed the lease as of query_sent_ms. */
static void lease_confirmed(struct waiter *w)
{
    w->fresh_until_ms =
        w->query_sent_ms +
        (w->options.renew ? (uint64_t)w->ttl_s * 1000 / 2 : FRESH_MS);
}

static bool lease_is_fresh(const struct waiter *w)
{
    return node_boot_ms(w->owner->service->node) < w->fresh_until_ms;
}

/* With etcd's rule, for the first waiter: is there an older key below the name?
 */
static bool is_blocked(struct waiter *w)
{
    struct buffer *blocker = &w->queue->blocker;
    struct kv_change pair;

    if (blocker->size > 0 &&
        kv_get(the_kv(w->owner), (struct slice){blocker->data, blocker->size},
               &pair) &&
        pair.create_revision < w->token) {
        return true;
    }
    blocker->size = 0;
    if (!has_older_key(w, &pair)) {
        return false;
    }
    buffer_append(blocker, pair.key.data, pair.key.size);
    return true;
}

static void lease_query_done(struct node_lease_query *q, enum status st,
                             int64_t ttl_s, int64_t granted_ttl_s);

/* Ask the leader for the lease, or to renew it. */
static void query_lease(struct waiter *w)
{
    struct node *node = w->owner->service->node;

    ASSERT(w->state == WAITING && !w->querying);
    ASSERT(w->call != NULL); /* a call that ends leaves this state */
    w->query_ms = w->options.renew
                      ? node_now_ms(node) + (uint64_t)w->ttl_s * 1000 / 3
                      : UINT64_MAX;
    w->query_sent_ms = node_boot_ms(node);
    if (w->options.renew && !rpc_call_is_alive(w->call)) {
        return;
    }
    w->querying = true;
    w->query = (struct node_lease_query){
        .renew = w->options.renew, .id = w->lease, .done = lease_query_done};
    node_lease_query(node, &w->query);
}

/* Grant the lock if its key is the oldest; fail if its key was deleted. */
static void check_waiter(struct waiter *w, const struct lock_state *ls)
{
    struct kv_change pair;

    ASSERT(w->state != PROPOSED && w->queue != NULL);
    if (!kv_get(the_kv(w->owner), w->key, &pair) ||
        pair.create_revision != w->token || pair.lease != w->lease) {
        fail(w, ST_LOCK_LOST, NULL);
        end_wait(w);
    } else if (ls->token == w->token && w->call != NULL &&
               !(w->options.after_all_keys && is_blocked(w))) {
        if (lease_is_fresh(w)) {
            respond_state(w, true, ls);
            end_wait(w);
        } else if (w->state == WAITING && !w->querying && !w->options.renew) {
            query_lease(w);
        } else {
            w->query_ms = 0; /* at the next tick */
        }
    } /* else it waits; or the client disconnected and the removal follows */
}

static void check_again(struct waiter *w)
{
    struct lock_state ls;

    lock_inspect(the_locks(w->owner), w->options.name, &ls);
    check_waiter(w, &ls);
}

static void check_queue(struct waiters *ws, struct lock_queue *q)
{
    struct lock_observer *o;
    struct waiter *w, *next;
    struct lock_state state;

    LIST_FOREACH(o, &q->observers, link)
    {
        o->check(o);
    }
    lock_inspect(the_locks(ws), (struct slice){q->name, q->name_size}, &state);
    for (w = TAILQ_FIRST(&q->waiters); w != NULL; w = next) {
        next = TAILQ_NEXT(w, link); /* the last waiter frees the queue */
        check_waiter(w, &state);
    }
}

bool waiters_round(struct waiters *ws)
{
    bool has_changed = !LIST_EMPTY(&ws->changed);
    struct lock_queue *q;

    while ((q = LIST_FIRST(&ws->changed)) != NULL) {
        LIST_REMOVE(q, changed_link);
        q->changed = false;
        check_queue(ws, q);
    }
    return has_changed;
}

/*
 * Check the queue at the end of this round, once for all changes. If thousands
 * of waiters leave together, a check of the others for each would take minutes.
 */
static void check_after_round(struct waiters *ws, struct lock_queue *q)
{
    if (!q->changed) {
        q->changed = true;
        LIST_INSERT_HEAD(&ws->changed, q, changed_link);
    }
}

/* A snapshot was installed: any lock may have another holder. */
static void check_all(struct waiters *ws)
{
    struct lock_queue *q, *next;

    HASH_ITER(hh, ws->queues, q, next)
    {
        check_after_round(ws, q);
    }
}

/* Can this change of a key below the name affect a waiter or observer of q? */
static bool is_relevant(const struct lock_queue *q,
                        const struct kv_change *change)
{
    const struct slice blocker = {q->blocker.data, q->blocker.size};
    struct slice name;

    return !LIST_EMPTY(&q->observers) ||
           (change->deleted && slice_equal(blocker, change->key)) ||
           (lock_lost_entry(change, &name) && name.size == q->name_size);
}

static void on_changes(void *context, const struct kv_change *changes, size_t n)
{
    struct waiters *ws = context;

    if (n == 0) {
        check_all(ws);
    }
    for (size_t i = 0; i < n && ws->queues != NULL; i++) {
        const struct kv_change *c = &changes[i];
        unsigned hash = ws->seed;

        for (size_t j = 0; j < c->key.size; j++) {
            struct lock_queue *q =
                c->key.data[j] == '/'
                    ? find_queue(ws, (struct slice){c->key.data, j}, hash)
                    : NULL;

            hash = hash_next(hash, c->key.data[j]);
            if (q != NULL && is_relevant(q, c)) {
                check_after_round(ws, q);
            }
        }
    }
}

static void start_waiting(struct waiter *w)
{
    ASSERT(w->state == PROPOSED);
    w->state = WAITING;
    w->query_ms = w->options.renew ? 0 : UINT64_MAX;
    enqueue(w->owner, w);
}

static void acquire_applied(struct node_proposal *p, enum status st,
                            const struct applied *result)
{
    struct waiter *w = (struct waiter *)p;
    struct lock_state ls;
    struct kv_change older;
    bool acquired, queued;

    ASSERT(w->state == PROPOSED);
    if (st != ST_OK) {
        fail(w, st, result != NULL ? result->text : NULL);
        waiter_free(w);
        return;
    }
    w->lease = result->lock_acquire.lease;
    w->ttl_s = result->lock_acquire.ttl;
    w->token = result->lock_acquire.token;
    w->key.data = arena_copy(&w->arena, result->lock_acquire.key.data,
                             result->lock_acquire.key.size);
    w->key.size = result->lock_acquire.key.size;
    w->queued_revision = result->revision;
    w->granted = result->lock_acquire.granted;
    w->created = result->lock_acquire.created;
    if (w->granted && w->call != NULL) {
        service_count_lease(w->call, w->lease);
    }
    if (w->granted || !w->options.renew) {
        lease_confirmed(w);
    }
    /* If a try finds a waiting key, another call with its lease created it. */
    queued = result->lock_acquire.queued && !w->options.try;
    acquired = result->lock_acquire.acquired &&
               !(w->options.try && w->options.after_all_keys &&
                 has_older_key(w, &older));
    if ((acquired || queued) &&
        (w->call == NULL || queued || !lease_is_fresh(w) ||
         w->options.after_all_keys)) {
        start_waiting(w);
        if (w->call == NULL || w->timed_out) { /* meanwhile */
            leave(w);
        } else if (!queued) {
            check_again(w);
        }
        return;
    }
    if (w->call != NULL) {
        lock_inspect(the_locks(w->owner), w->options.name, &ls);
        respond_state(w, acquired, &ls);
    }
    waiter_free(w);
}

static void lease_query_done(struct node_lease_query *q, enum status st,
                             int64_t ttl_s, int64_t granted_ttl_s)
{
    struct waiter *w =
        (struct waiter *)((char *)q - offsetof(struct waiter, query));

    (void)granted_ttl_s;
    ASSERT(w->querying);
    w->querying = false;
    if (st == ST_OK && ttl_s > 0) {
        lease_confirmed(w);
        check_again(w);
    } else if (!w->options.renew) {
        w->query_ms = 0;
    } /* else the next renewal follows */
}

/* Only this member renews a lease that was granted for a waiting call. It stops
 * when the client's connection does not respond. Otherwise a client that has
 * crashed could become the holder. */
void waiters_touch(struct waiters *ws)
{
    struct waiter *w;

    LIST_FOREACH(w, &ws->all, all)
    {
        if (w->call != NULL) {
            rpc_call_touch(w->call);
        }
    }
}

void waiters_tick(struct waiters *ws)
{
    uint64_t now_ms = node_now_ms(ws->service->node);
    struct waiter *w;

    LIST_FOREACH(w, &ws->all, all)
    {
        if (w->state == WAITING && !w->querying && now_ms >= w->query_ms) {
            query_lease(w);
        }
    }
}

/*
 * The client may find a leader at another member. If it chose the lease itself,
 * its key stays in the queue, so that it can continue there in its place.
 */
void waiters_fail_all(struct waiters *ws)
{
    struct waiter *w, *next;

    for (w = LIST_FIRST(&ws->all); w != NULL; w = next) {
        next = LIST_NEXT(w, all);
        if (w->state == PROPOSED) {
            continue; /* the proposal has a deadline */
        }
        fail(w, ST_TIMEOUT, NULL);
        if (w->state == WAITING && w->options.renew && w->client_chose_lease) {
            waiter_free(w);
        } else if (w->state == WAITING) {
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
    w->call = c;
    w->options = *options;
    o->name.data = arena_copy(&w->arena, o->name.data, o->name.size);
    o->value.data = arena_copy(&w->arena, o->value.data, o->value.size);
    w->client_chose_lease = o->lease != 0;
    w->lease = o->lease != 0 ? o->lease : service_new_lease_id(ws->service);
    w->query_sent_ms = node_boot_ms(ws->service->node);
    w->started_ms = clock_ms();
    if (o->wait_ms > 0) {
        w->timer =
            looptimer_new(rpc_loop_base(ws->service->loop), wait_timed_out, w);
        looptimer_start(w->timer, o->wait_ms);
    }
    LIST_INSERT_HEAD(&ws->all, w, all);
    return w;
}

uint64_t waiters_oldest_ms(const struct waiters *ws, size_t *n)
{
    const struct waiter *w;
    uint64_t now_ms = clock_ms(), oldest_ms = now_ms;

    *n = 0;
    LIST_FOREACH(w, &ws->all, all)
    {
        if (w->state == WAITING && w->call != NULL) {
            oldest_ms = w->started_ms < oldest_ms ? w->started_ms : oldest_ms;
            (*n)++;
        }
    }
    return now_ms - oldest_ms;
}

static ProtobufCBinaryData bytes_of(struct slice s)
{
    return (ProtobufCBinaryData){s.size, (uint8_t *)s.data}; /* only read */
}

void waiter_start(struct rpc_call *c, struct service *s,
                  const struct waiter_options *options)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LockAcquire acquire =
        PAWL__COMMAND__V1__LOCK_ACQUIRE__INIT;
    enum status st = service_fence(c, &cmd.fence);
    struct waiter *w;

    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    if (!service_allow_data(c)) {
        return;
    }
    if (!rpc_call_hold(c, WAITER_BYTES)) {
        rpc_call_finish(c, GRPC_RESOURCE_EXHAUSTED, rpc_call_over_share(c));
        return;
    }
    if (options->lease == 0 && !service_allow_lease(c)) {
        return;
    }
    w = waiter_new(s->waiters, c, options);
    acquire.name = bytes_of(w->options.name);
    acquire.lease = w->lease;
    acquire.ttl = options->ttl_s > 0 ? service_clamp_ttl(s, options->ttl_s) : 0;
    acquire.try_ = options->try;
    acquire.campaign = options->campaign;
    acquire.value = bytes_of(w->options.value);
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_ACQUIRE;
    cmd.lock_acquire = &acquire;
    service_sign(s, c, &cmd);
    w->proposal.done = acquire_applied;
    w->proposal.give_up_ms = service_give_up_ms(c);
    rpc_call_set_context(c, w);
    node_propose(s->node, &w->proposal, &cmd, &w->arena, false);
}

void waiter_start_as_etcd(struct rpc_call *c,
                          const struct waiter_options *options)
{
    struct service *s = rpc_call_service(c);
    struct waiter_options o = *options;
    enum status st = service_check_size(c, o.name.size + o.value.size);

    if (st != ST_OK) {
        service_fail(c, st, NULL);
        return;
    }
    o.after_all_keys = true;
    o.ttl_s = o.lease == 0 ? ETCD_TTL_S : 0;
    waiter_start(c, s, &o);
}

void waiter_closed(struct rpc_call *c)
{
    struct waiter *w = rpc_call_context(c);

    if (w == NULL) {
        return;
    }
    ASSERT(w->call == c);
    w->call = NULL;
    if (w->state == WAITING) {
        leave(w);
    } /* PROPOSED: acquire_applied() removes the key */
}

struct waiters *waiters_new(struct service *s)
{
    struct waiters *ws = mem_alloc(1, sizeof(*ws));

    ws->service = s;
    ws->seed = (unsigned)random_u64();
    LIST_INIT(&ws->all);
    LIST_INIT(&ws->changed);
    node_listen(s->node, on_changes, ws);
    return ws;
}

void waiters_free(struct waiters *ws)
{
    struct waiter *w;

    if (ws == NULL) {
        return;
    }
    while ((w = LIST_FIRST(&ws->all)) != NULL) {
        if (w->state != WAITING) {
            node_cancel_proposal(ws->service->node, &w->proposal);
        }
        fail(w, ST_STOPPED, NULL);
        waiter_free(w);
    }
    ASSERT(ws->queues == NULL); /* the last waiter of a queue frees it */
    node_unlisten(ws->service->node, on_changes, ws);
    free(ws);
}
