/*
 * subscriptions.c - pawl.v1.Lock/Subscribe.
 *
 * A stream subscribes to one block of lease ids (subscriptions.h). It starts
 * when its read index is applied, and then sends two kinds of reports:
 *
 * - the initial list: one report for each lock key of the block's leases
 * - notifications: one report for each later grant or deletion of such a key
 *
 * The state machine only queues the notifications. A stream sends reports in
 * time slices, each of which does a limited amount of work. A slice reads the
 * present state of a key, so no report is older than an earlier one, and the
 * list needs no fixed revision.
 *
 * A stream with something to send is in one of three queues:
 *
 *     ready      it runs as soon as an event loop iteration has budget left
 *     batching   its notifications are not urgent; the next tick makes it ready
 *     blocked    its client had no buffer space; a tick makes it ready
 *
 * A stream that would miss a notification fails. Its client then gets a new
 * list.
 */
#include "server/locks/subscriptions.h"

#include <stdlib.h>
#include <string.h>

#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "server/kv/index.h"
#include "server/kv/pack.h"
#include "server/locks/waiters.h"
#include "server/request/caller.h"
#include "server/request/heartbeat.h"
#include "server/request/read.h"

/* One user may have this many streams of one block. The limit bounds the work
 * of a change. It is above 1 because two clients may choose the same block. */
#define SAME_STREAMS_MAX 4
/* A stream does not run while this many bytes are queued for its client. */
#define WINDOW_BYTES ((size_t)32 << 10)
/* The units of work (task.h) in one time slice. The limit applies separately to
 * notifications and to the list. */
#define SLICE_WORK 256
#define REPORT_WORK 3      /* the searches for one report */
#define HEARTBEAT_MS 10000 /* without pawl-progress-ms */
#define FIELD_REPORTS 2    /* a field number in SubscribeResponse */

/* A grant or deletion of a lock key that has not been sent yet. */
struct notification {
    STAILQ_ENTRY(notification) link;
    uint64_t lock_number; /* with token and lease, it identifies the key */
    int64_t token, lease;
    /* True if the key was deleted, false if it has acquired the lock. */
    bool has_ended;
    size_t reason_size;
    uint8_t reason[]; /* see struct lock_event */
};

TAILQ_HEAD(subscription_queue, subscription);

/*
 * The life cycle of a stream. It can end in any state.
 *
 *     READING --> STARTING --> LISTING --> NOTIFYING
 */
enum subscription_state {
    READING,   /* it waits for its read index */
    STARTING,  /* that read has ended, and start() is running */
    LISTING,   /* it sends the initial list, and notifications */
    NOTIFYING, /* the list is complete */
};

/* A Subscribe call. It lives in the call's arena. */
struct subscription {
    struct index_item item; /* must be first, for casts; its key is id */
    struct {
        /* The subscribed range of lease ids: id >> LEASE_BLOCK_SHIFT. */
        int64_t block;
        uint64_t number; /* rises with each stream */
    } id;
    LIST_ENTRY(subscription) link;
    struct subscription_queue *queue; /* one of struct subscriptions, or NULL */
    TAILQ_ENTRY(subscription) queue_link;
    struct subscriptions *owner;
    struct rpc_call *call;
    uint64_t user; /* auth_user_id(); 0 without authentication */
    enum subscription_state state;
    struct node_read read;
    int64_t start_revision; /* the revision of the store at the start */
    struct heartbeat heartbeat;
    STAILQ_HEAD(, notification) notifications;
    /* While LISTING, the list continues at this key of this lease. */
    int64_t next_lease;
    struct buffer next_key;
    enum status failure; /* if not ST_OK, the next slice ends the stream */
    uint64_t end_tick; /* subscriptions.tick when a lock key was last deleted */
};

struct subscriptions {
    struct service *service;
    LIST_HEAD(, subscription) all;
    /* The started streams. Those of one block are neighbours, in no useful
     * order, because the key is in the byte order of the machine. */
    struct index *started;
    /*
     * The streams that have something to send: now, at the next tick, and when
     * their client has buffer space.
     */
    struct subscription_queue ready, batching, blocked;
    uint64_t tick;        /* counts the ticks, from 1 */
    uint64_t last_number; /* the id.number of the newest stream */
    bool was_paused;      /* waiters_are_paused() at the last tick */
};

/* ---- streams ------------------------------------------------------------- */

/* Returns NULL unless item is a stream of this block. */
static struct subscription *in_block(struct index_item *item, int64_t block)
{
    struct subscription *sub = (struct subscription *)item;

    return sub != nullptr && sub->id.block == block ? sub : nullptr;
}

/* Returns the first started stream for this block of lease ids, or NULL. */
static struct subscription *first_in_block(const struct subscriptions *subs,
                                           int64_t block,
                                           struct index_cursor *cursor)
{
    struct slice prefix = {(const uint8_t *)&block, sizeof(block)};

    return in_block(index_seek(subs->started, prefix, true, cursor), block);
}

/* Moves a stream to the end of another queue, or out of its queue if that is
 * NULL. */
static void set_queue(struct subscription *sub,
                      struct subscription_queue *queue)
{
    if (sub->queue == queue) {
        return;
    }
    if (sub->queue != nullptr) {
        TAILQ_REMOVE(sub->queue, sub, queue_link);
    }
    if (queue != nullptr) {
        TAILQ_INSERT_TAIL(queue, sub, queue_link);
    }
    sub->queue = queue;
}

static void set_ready(struct subscription *sub)
{
    set_queue(sub, &sub->owner->ready);
}

/* Returns true if the stream is in the index subscriptions.started. */
static bool is_started(const struct subscription *sub)
{
    return sub->state == LISTING || sub->state == NOTIFYING;
}

static bool has_more(const struct subscription *sub)
{
    return sub->state == LISTING || !STAILQ_EMPTY(&sub->notifications);
}

static void drop_first_notification(struct subscription *sub)
{
    struct notification *n = STAILQ_FIRST(&sub->notifications);

    ASSERT(n != nullptr);
    STAILQ_REMOVE_HEAD(&sub->notifications, link);
    rpc_call_uncharge(sub->call, sizeof(*n) + n->reason_size);
    free(n);
}

static void release(struct subscription *sub)
{
    if (is_started(sub)) {
        index_remove(sub->owner->started, &sub->item);
    }
    if (sub->state == READING) {
        node_read_cancel(&sub->read);
    }
    while (!STAILQ_EMPTY(&sub->notifications)) {
        drop_first_notification(sub);
    }
    set_queue(sub, nullptr);
    LIST_REMOVE(sub, link);
    heartbeat_stop(&sub->heartbeat);
    buffer_release(&sub->next_key);
    rpc_call_set_context(sub->call, nullptr);
}

static void fail(struct subscription *sub, enum status st)
{
    release(sub);
    rpc_call_fail_with(sub->call, st,
                       st == ST_CLIENT_LIMIT_EXCEEDED
                           ? rpc_call_report_over_share(sub->call)
                           : nullptr);
}

/*
 * A user gets the lock keys of its own leases even after it has lost the
 * permission to read. Otherwise its waiter could hold a lock without knowing
 * it.
 */
static bool may_see(const struct subscription *sub, const struct lock_key *k)
{
    const struct leases *leases = applier_leases(sub->owner->service->applier);
    struct slice name;
    bool is_own;

    if (!auth_is_enabled(service_auth(sub->call))) {
        return true;
    }
    is_own = sub->user != 0 && lease_owner(leases, k->lease).user == sub->user;
    return is_own || (lock_name_of_key(k->key, &name) &&
                      waiters_may_read(sub->call, name));
}

/* ---- notifications: these functions run inside the state machine --------- */

/* Marks a stream as failed. It cannot be closed immediately, because the caller
 * is iterating over the streams. */
static void fail_soon(struct subscription *sub, enum status st)
{
    ASSERT(st != ST_OK);
    sub->failure = st;
    set_ready(sub);
}

static void queue_notification(struct subscription *sub,
                               const struct lock_event *e)
{
    struct notification *n = mem_alloc(1, sizeof(*n) + e->reason.size);
    /* Most deletions are the client's own releases. Those that follow each
     * other closely wait for the next tick, and share one message. */
    bool is_plain_end = e->has_ended && e->reason.size == 0;
    bool can_wait = is_plain_end && sub->end_tick == sub->owner->tick;

    ASSERT(is_started(sub));
    n->lock_number = e->key.lock_number;
    n->token = e->key.token;
    n->lease = e->key.lease;
    n->has_ended = e->has_ended;
    n->reason_size = e->reason.size;
    if (e->reason.size > 0) {
        memcpy(n->reason, e->reason.data, e->reason.size);
    }
    STAILQ_INSERT_TAIL(&sub->notifications, n, link);
    if (!rpc_call_charge(sub->call, sizeof(*n) + n->reason_size)) {
        fail_soon(sub, ST_CLIENT_LIMIT_EXCEEDED);
    }
    if (!can_wait) {
        set_ready(sub);
    } else if (sub->queue == nullptr) {
        set_queue(sub, &sub->owner->batching);
    }
    if (e->has_ended) {
        sub->end_tick = sub->owner->tick;
    }
}

static void on_event(void *context, const struct lock_event *e)
{
    struct subscriptions *subs = context;
    int64_t block = e->key.lease >> LEASE_BLOCK_SHIFT;
    struct index_cursor cursor;

    for (struct subscription *sub = first_in_block(subs, block, &cursor);
         sub != nullptr; sub = in_block(index_next(&cursor), block)) {
        /* The permission for a deletion is checked now, while its key is known.
         * add_key() checks the permission for a grant. */
        if (sub->failure == ST_OK && (!e->has_ended || may_see(sub, &e->key))) {
            queue_notification(sub, e);
        }
    }
}

/* A snapshot has replaced the state, so each stream may have missed
 * notifications. */
static void on_replaced(void *context)
{
    struct subscriptions *subs = context;
    struct subscription *sub;

    LIST_FOREACH(sub, &subs->all, link)
    {
        if (is_started(sub)) {
            fail_soon(sub, ST_NOT_CAUGHT_UP);
        }
    }
}

/* ---- time slices: these functions return their units of work ------------- */

/* Appends the report of an existing lock key. If a recovery has orphaned its
 * lease (state/lease.h), it is reported as ended. */
static size_t add_key(const struct subscription *sub, const struct lock_key *k,
                      struct buffer *out)
{
    struct applier *applier = sub->owner->service->applier;
    Pawl__V1__LockReport report = PAWL__V1__LOCK_REPORT__INIT;
    struct lock_state ls;
    struct slice name;

    report.lease = k->lease;
    report.token = k->token;
    report.ended = lease_is_orphaned(applier_leases(applier), k->lease);
    report.holds =
        k->holds && !report.ended && !waiters_are_paused(sub->owner->service);
    if (report.holds && lock_name_of_key(k->key, &name)) {
        lock_inspect(applier_locks(applier), name, &ls);
        report.holder_token = ls.token;
    }
    if (may_see(sub, k)) {
        pack_item(out, FIELD_REPORTS, &report.base);
    }
    return REPORT_WORK + k->key.size / LOCK_SEARCH_UNIT_BYTES;
}

/* A grant counts only if its key still exists. A delete of a whole queue
 * passes the lock to each waiter, and deletes that in the same revision. */
static size_t add_first_notification(struct subscription *sub,
                                     struct buffer *out)
{
    const struct locks *locks = applier_locks(sub->owner->service->applier);
    struct notification *n = STAILQ_FIRST(&sub->notifications);
    Pawl__V1__LockReport report = PAWL__V1__LOCK_REPORT__INIT;
    size_t work = 1 + n->reason_size / LOCK_SEARCH_UNIT_BYTES;
    struct lock_key k;

    if (n->has_ended) {
        report.lease = n->lease;
        report.token = n->token;
        report.ended = true;
        report.reason = (ProtobufCBinaryData){n->reason_size, n->reason};
        pack_item(out, FIELD_REPORTS, &report.base);
    } else if (locks_find_key(locks, n->lock_number, n->token, n->lease, &k)) {
        work += add_key(sub, &k, out);
    }
    drop_first_notification(sub);
    return work;
}

/* Moves the list to the next lease of the block, or completes it. */
static void list_next_lease(struct subscription *sub, struct buffer *out)
{
    const struct leases *leases = applier_leases(sub->owner->service->applier);
    Pawl__V1__SubscribeResponse end = PAWL__V1__SUBSCRIBE_RESPONSE__INIT;
    bool has_lease =
        sub->next_lease < INT64_MAX &&
        leases_ids_from(leases, sub->next_lease + 1, &sub->next_lease, 1) > 0;

    sub->next_key.size = 0;
    if (!has_lease || sub->next_lease >> LEASE_BLOCK_SHIFT != sub->id.block) {
        sub->state = NOTIFYING;
        end.listed_revision = sub->start_revision;
        pack_fields(out, &end.base);
    }
}

/* Advances the list by one key, and reports that key if it is a lock key. */
static size_t list_next_key(struct subscription *sub, struct buffer *out)
{
    struct applier *applier = sub->owner->service->applier;
    struct slice key, name;
    struct kv_change pair;
    struct lock_key k;

    ASSERT(sub->state == LISTING);
    if (lease_keys_from(applier_leases(applier), sub->next_lease,
                        slice_of_buffer(&sub->next_key), &key, 1) == 0) {
        list_next_lease(sub, out);
        return 1;
    }
    sub->next_key.size = 0;
    buffer_append(&sub->next_key, key.data, key.size);
    buffer_append(&sub->next_key, "", 1); /* the first possible key after it */
    if (lock_is_key(key, sub->next_lease, &name) &&
        kv_get(applier_kv(applier), key, &pair) &&
        lock_seek_key(applier_locks(applier), name, pair.create_revision, &k)) {
        return add_key(sub, &k, out);
    }
    return 1 + key.size / LOCK_SEARCH_UNIT_BYTES;
}

/* Sends a header, followed by fields, which are encoded already. */
static void send_fields(const struct subscription *sub, struct slice fields)
{
    const struct service *s = sub->owner->service;
    Pawl__V1__SubscribeResponse rs = PAWL__V1__SUBSCRIBE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header;
    uint8_t *out;

    service_fill_header(s, &header, kv_revision(applier_kv(s->applier)));
    rs.header = &header;
    out = rpc_call_reserve_with_tail(
        sub->call, protobuf_c_message_get_packed_size(&rs.base), fields,
        nullptr);
    if (out != nullptr) {
        protobuf_c_message_pack(&rs.base, out);
    }
}

/*
 * Sends a bounded part of the stream's notifications and initial list. Returns
 * the cost in work units (task.h).
 */
static size_t run_slice(struct subscription *sub)
{
    struct buffer out = {};
    size_t work = 1, list_work = 0;

    ASSERT(is_started(sub));
    set_queue(sub, nullptr);
    if (sub->failure != ST_OK) {
        fail(sub, sub->failure);
        return work;
    }
    if (!rpc_call_has_space(sub->call, WINDOW_BYTES, 0)) {
        set_queue(sub, &sub->owner->blocked);
        return work;
    }
    while (work < SLICE_WORK && !STAILQ_EMPTY(&sub->notifications)) {
        work += add_first_notification(sub, &out);
    }
    while (list_work < SLICE_WORK && sub->state == LISTING) {
        list_work += list_next_key(sub, &out);
    }
    if (has_more(sub)) {
        set_ready(sub);
    }
    if (out.size > 0) {
        send_fields(sub, slice_of_buffer(&out));
    }
    buffer_release(&out);
    return work + list_work;
}

/* ---- the method ---------------------------------------------------------- */

static size_t send_heartbeat(struct heartbeat *h)
{
    const struct subscription *sub =
        CONTAINER_OF(h, struct subscription, heartbeat);

    if (rpc_call_queued(sub->call) == 0) {
        send_fields(sub, (struct slice){});
    }
    return 0;
}

/* Keeps the streams of one user and block within SAME_STREAMS_MAX. The oldest
 * one is ended, because its connection may be dead. */
static void evict_oldest_for(const struct subscription *newest)
{
    int64_t block = newest->id.block;
    struct subscription *oldest = nullptr;
    struct index_cursor cursor;
    size_t n = 0;

    for (struct subscription *sub =
             first_in_block(newest->owner, block, &cursor);
         sub != nullptr; sub = in_block(index_next(&cursor), block)) {
        if (sub->user != newest->user) {
            continue;
        }
        n++;
        if (oldest == nullptr || sub->id.number < oldest->id.number) {
            oldest = sub;
        }
    }
    if (n >= SAME_STREAMS_MAX) {
        rpc_call_set_detail(
            oldest->call,
            "superseded by newer streams that subscribed to the same block");
        fail(oldest, ST_OVERLOADED);
    }
}

static void start(struct node_read *r, enum status st)
{
    struct subscription *sub = CONTAINER_OF(r, struct subscription, read);
    const struct service *s = sub->owner->service;
    const char *user = caller_subject(sub->call).user;
    uint64_t heartbeat_ms = metadata_progress_ms(sub->call);

    ASSERT(sub->state == READING);
    sub->state = STARTING;
    if (st != ST_OK) {
        fail(sub, st);
        return;
    }
    sub->user =
        user != nullptr ? auth_user_id(service_auth(sub->call), user) : 0;
    evict_oldest_for(sub);
    sub->item = (struct index_item){(const uint8_t *)&sub->id, sizeof(sub->id),
                                    .live = true};
    index_insert(sub->owner->started, &sub->item);
    sub->state = LISTING;
    sub->start_revision = kv_revision(applier_kv(s->applier));
    ASSERT(sub->start_revision > 0); /* listed_revision marks the list's end */
    sub->next_lease = sub->id.block << LEASE_BLOCK_SHIFT;
    sub->heartbeat.send = send_heartbeat;
    heartbeat_start(&sub->heartbeat, sub->call,
                    heartbeat_ms > 0 ? heartbeat_ms : HEARTBEAT_MS);
    set_ready(sub);
}

static void on_subscribe(struct rpc_call *c, const void *m)
{
    const Pawl__V1__SubscribeRequest *rq = m;
    struct subscription *sub = arena_alloc(rpc_call_arena(c), sizeof(*sub));
    enum status stale = node_check_stale(service_of(c)->node);

    if (rq->block < 1 || rq->block > INT64_MAX >> LEASE_BLOCK_SHIFT) {
        rpc_call_finish(
            c, GRPC_INVALID_ARGUMENT,
            "pawl: the block number must be between 1 and 2^39 - 1");
        return;
    }
    if (stale != ST_OK) {
        rpc_call_fail(c, stale);
        return;
    }
    sub->owner = service_state(c);
    sub->call = c;
    sub->id.block = rq->block;
    sub->id.number = ++sub->owner->last_number;
    STAILQ_INIT(&sub->notifications);
    buffer_charge_to(&sub->next_key, rpc_call_memory(c));
    LIST_INSERT_HEAD(&sub->owner->all, sub, link);
    rpc_call_set_context(c, sub);
    sub->state = READING;
    sub->read.done = start;
    sub->read.give_up_ms = service_give_up_ms(c);
    node_read(service_of(c)->node, &sub->read);
}

static void on_close(struct rpc_call *c)
{
    if (rpc_call_context(c) != nullptr) {
        release(rpc_call_context(c));
    }
}

static const struct method methods[] = {
    METHOD_WITH("/pawl.v1.Lock/Subscribe", pawl__v1__subscribe_request,
                METHOD_VOTER, nullptr, on_subscribe, .server_streams = true,
                .on_message = method_dispatch, .on_close = on_close),
};

const struct method_table subscribe_service = {methods, ARRAY_LENGTH(methods)};

/* ---- all streams --------------------------------------------------------- */

struct subscriptions *subscriptions_new(struct service *s)
{
    struct subscriptions *subs = mem_alloc(1, sizeof(*subs));

    subs->service = s;
    subs->started = index_new();
    subs->tick = 1;
    TAILQ_INIT(&subs->ready);
    TAILQ_INIT(&subs->batching);
    TAILQ_INIT(&subs->blocked);
    applier_listen_to_locks(
        s->applier, (struct lock_listener){on_event, on_replaced, subs});
    return subs;
}

void subscriptions_free(struct subscriptions *subs)
{
    subscriptions_fail_all(subs, ST_STOPPED);
    applier_listen_to_locks(subs->service->applier, (struct lock_listener){});
    ASSERT(index_count(subs->started) == 0);
    index_free(subs->started, nullptr);
    free(subs);
}

/* As in waiters_iteration(), streams are served outside the task queue, so that
 * they do not wait for bulk work. */
bool subscriptions_iteration(struct subscriptions *subs)
{
    struct tasks *tasks = node_tasks(subs->service->node);
    size_t work = 0;

    if (!read_is_settled(subs->service)) {
        return false;
    }
    while (work < tasks->work_budget && !TAILQ_EMPTY(&subs->ready)) {
        work += run_slice(TAILQ_FIRST(&subs->ready));
    }
    tasks_spend(tasks, work);
    return !TAILQ_EMPTY(&subs->ready);
}

/* A client may keep any number of streams blocked, so a tick retries only as
 * many as one iteration can serve. */
void subscriptions_tick(struct subscriptions *subs)
{
    size_t retries_max = node_tasks(subs->service->node)->work_budget;
    bool is_paused = waiters_are_paused(subs->service);

    subs->tick++;
    if (subs->was_paused && !is_paused) {
        on_replaced(subs); /* the new lists have the withheld grants */
    }
    subs->was_paused = is_paused;
    while (!TAILQ_EMPTY(&subs->batching)) {
        set_ready(TAILQ_FIRST(&subs->batching));
    }
    for (size_t i = 0; i < retries_max && !TAILQ_EMPTY(&subs->blocked); i++) {
        set_ready(TAILQ_FIRST(&subs->blocked));
    }
}

bool subscriptions_need_in_sync(const struct subscriptions *subs)
{
    return !LIST_EMPTY(&subs->all);
}

void subscriptions_fail_all(struct subscriptions *subs, enum status st)
{
    while (!LIST_EMPTY(&subs->all)) {
        fail(LIST_FIRST(&subs->all), st);
    }
}
