/*
 * lock.c - pawl.v1.Lock. Requests that wait for a lock are handled in
 * waiters.c.
 */
#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "server/kv/pack.h"
#include "server/locks/services.h"
#include "server/locks/waiters.h"
#include "server/request/caller.h"
#include "server/request/response.h"
#include "server/request/write.h"

/* Also in the message of ST_INVALID_BREAK_REASON. */
#define REASON_BYTES_MAX 1024
#define FIELD_ITEMS 2 /* a field number in InspectResponse and ListResponse */
#define ITEM_WORK 4   /* units of work for an item's searches */

/* ---- Acquire ------------------------------------------------------------- */

static uint32_t mode_of(const Pawl__V1__AcquireRequest *rq)
{
    return rq->shared        ? LOCK_SHARED
           : rq->permits > 1 ? (uint32_t)rq->permits
                             : LOCK_EXCLUSIVE;
}

static enum status check_name(ProtobufCBinaryData name)
{
    return name.len == 0 ? ST_INVALID_LOCK_NAME
                         : lock_check_name(slice_of(name));
}

/* A campaign is exclusive, and its value must not look like a lock mode
 * (state/lock.h). */
static bool has_valid_mode(const Pawl__V1__AcquireRequest *rq)
{
    bool has_two_modes = rq->shared && rq->permits != 0;

    if (rq->permits < 0 || rq->permits > LOCK_PERMITS_MAX || has_two_modes) {
        return false;
    }
    if (!rq->campaign) {
        return true;
    }
    return mode_of(rq) == LOCK_EXCLUSIVE &&
           !slice_begins_with(slice_of(rq->value),
                              slice_of_text(LOCK_VALUE_PREFIX));
}

static enum status check_acquire(struct rpc_call *c, const void *m)
{
    const Pawl__V1__AcquireRequest *rq = m;

    if (check_name(rq->name) != ST_OK) {
        return check_name(rq->name);
    }
    if (rq->lease == 0) {
        return ST_MISSING_LOCK_LEASE;
    }
    if (!has_valid_mode(rq)) {
        return ST_INVALID_LOCK_MODE;
    }
    return service_check_size(c, rq->name.len + rq->value.len);
}

static void respond_acquire(struct rpc_call *c, const struct waiter_outcome *o)
{
    Pawl__V1__AcquireResponse rs = PAWL__V1__ACQUIRE_RESPONSE__INIT;

    if (o->status != ST_OK) {
        service_fail(c, o->status, o->text);
        return;
    }
    rs.header = service_header_now(c);
    rs.acquired = o->acquired;
    if (o->token != 0) {
        rs.key = bytes_of(o->key);
        rs.token = o->token;
        rs.lease = o->lease;
        rs.ttl = o->ttl_s;
    }
    if (o->holder.held) {
        rs.holder = bytes_of(o->holder.holder);
        rs.holder_token = o->holder.token;
    }
    rpc_call_reply(c, &rs.base);
}

static void on_acquire(struct rpc_call *c, const void *m)
{
    const Pawl__V1__AcquireRequest *rq = m;
    struct slice value = slice_of(rq->value);

    if (!rq->campaign) {
        value = lock_make_value(mode_of(rq), value, rpc_call_arena(c));
    }
    waiter_start(service_state(c), c,
                 &(struct waiter_options){
                     .name = slice_of(rq->name),
                     .lease = rq->lease,
                     .try_only = rq->try_only,
                     .queue_only = rq->queue_only,
                     /* A late duplicate must not undo a change of the value. */
                     .campaign = rq->campaign && !rq->queue_only,
                     .value = value,
                     .respond = respond_acquire,
                 });
}

/* ---- Release, Break ------------------------------------------------------ */

static void reply_release(struct rpc_call *c, const struct apply_result *result)
{
    Pawl__V1__ReleaseResponse rs = PAWL__V1__RELEASE_RESPONSE__INIT;

    rs.header = service_header(c, result->revision);
    rs.released = result->lock_release.released;
    rpc_call_reply(c, &rs.base);
}

static void release(struct rpc_call *c, ProtobufCBinaryData key, int64_t token,
                    const char *last_value)
{
    Pawl__Command__V1__LockRelease rq = PAWL__COMMAND__V1__LOCK_RELEASE__INIT;

    if (key.len == 0) {
        rpc_call_fail(c, ST_EMPTY_KEY);
        return;
    }
    rq.key = key;
    rq.token = token;
    rq.last_value = bytes_of(slice_of_text(last_value));
    write_command(c, COMMAND_WITH(LOCK_RELEASE, lock_release, &rq),
                  reply_release);
}

static void on_release(struct rpc_call *c, const void *m)
{
    const Pawl__V1__ReleaseRequest *rq = m;

    release(c, rq->key, rq->token, "");
}

static enum status check_break(struct rpc_call *c, const void *m)
{
    const Pawl__V1__BreakRequest *rq = m;

    if (rq->reason[0] == '\0' || strlen(rq->reason) > REASON_BYTES_MAX) {
        return ST_INVALID_BREAK_REASON;
    }
    return service_check_size(c, rq->key.len);
}

static void on_break(struct rpc_call *c, const void *m)
{
    const Pawl__V1__BreakRequest *rq = m;
    const char *user = caller_subject(c).user;

    release(
        c, rq->key, rq->token,
        arena_printf(rpc_call_arena(c), LOCK_VALUE_PREFIX "broken by %s: %s",
                     user != nullptr ? user : rpc_call_peer(c), rq->reason));
}

/* ---- Check --------------------------------------------------------------- */

static void serve_check(struct rpc_call *c, const void *m)
{
    struct service *s = service_of(c);
    const Pawl__V1__CheckRequest *rq = m;
    Pawl__V1__CheckResponse rs = PAWL__V1__CHECK_RESPONSE__INIT;
    struct kv *kv = applier_kv(s->applier);
    struct slice name = slice_of(rq->name);
    const struct locks *locks = applier_locks(s->applier);
    struct lock_state ls;
    struct lock_key k;
    struct kv_change pair;

    lock_inspect(locks, name, &ls);
    rs.header = service_header(c, kv_revision(kv));
    if (ls.held) {
        rs.held = lock_seek_key(locks, name, rq->token, &k) &&
                  k.token == rq->token && k.holds &&
                  !lease_is_orphaned(applier_leases(s->applier), k.lease);
        rs.holder = bytes_of(ls.holder);
        rs.holder_token = ls.token;
        rs.waiters = (int64_t)(ls.queued - ls.holders);
    }
    if (ls.held && kv_get(kv, ls.holder, &pair)) {
        rs.owner = bytes_of(lock_parse_value(pair.value).owner);
    }
    if (response_charge_or_defer(c, rs.holder.len + rs.owner.len,
                                 serve_check)) {
        rpc_call_reply(c, &rs.base);
    }
}

static enum status check_check(struct rpc_call *c, const void *m)
{
    const Pawl__V1__CheckRequest *rq = m;

    (void)c;
    return check_name(rq->name);
}

/* ---- Inspect, List ------------------------------------------------------- */

/* An Inspect or List call. The number of items has no limit, so a cursor lists
 * them incrementally. It lives in the call's arena. */
struct list_call {
    struct cursor_list list; /* must be first, for casts */
    struct rpc_call *call;
    /* Adds the next item to out, or sets list.is_done. Returns the units of
     * work. */
    size_t (*add_item)(struct list_call *lc, struct buffer *out);
    struct slice name; /* the name of the lock, or the prefix of the names */
    int64_t left;      /* items that the limit still allows */
    /* The fencing token at which the list of lock keys continues. */
    int64_t next_token;
    /*
     * The first fields of the response. An InspectResponse has the same
     * encoding, except for the type of its items.
     */
    Pawl__V1__ListResponse head;
};

/* Describes a lock key. The result points into the store. */
static Pawl__V1__LockKey describe(const struct service *s,
                                  const struct lock_key *k)
{
    Pawl__V1__LockKey m = PAWL__V1__LOCK_KEY__INIT;
    struct kv_change pair;
    bool exists = kv_get(applier_kv(s->applier), k->key, &pair);
    struct lock_value value;

    ASSERT(exists);
    value = lock_parse_value(pair.value);
    m.key = bytes_of(k->key);
    m.token = k->token;
    m.lease = k->lease;
    m.holds = k->holds;
    m.orphaned = lease_is_orphaned(applier_leases(s->applier), k->lease);
    m.since = k->since_s;
    m.shared = k->mode == LOCK_SHARED;
    m.permits = m.shared || k->mode == LOCK_EXCLUSIVE ? 0 : k->mode;
    m.campaign = value.is_campaign;
    m.owner = bytes_of(value.owner);
    return m;
}

/* Adds the item, or ends the list if the limit is reached. Returns the units of
 * work. */
static size_t add_within_limit(struct list_call *lc, struct buffer *out,
                               const ProtobufCMessage *item)
{
    Pawl__V1__ListResponse end = PAWL__V1__LIST_RESPONSE__INIT;
    size_t before = out->size;

    if (lc->left-- > 0) {
        pack_item(out, FIELD_ITEMS, item);
    } else {
        end.more = lc->list.is_done = true;
        pack_fields(out, &end.base);
    }
    return (out->size - before) / WORK_UNIT_BYTES;
}

static size_t add_key(struct list_call *lc, struct buffer *out)
{
    const struct service *s = service_of(lc->call);
    Pawl__V1__LockKey item;
    struct lock_key k;

    if (!lock_seek_key(applier_locks(s->applier), lc->name, lc->next_token,
                       &k)) {
        lc->list.is_done = true;
        return 0;
    }
    lc->next_token = k.token + 1;
    item = describe(s, &k);
    return add_within_limit(lc, out, &item.base);
}

static size_t add_lock(struct list_call *lc, struct buffer *out)
{
    const struct service *s = service_of(lc->call);
    const struct locks *locks = applier_locks(s->applier);
    struct buffer *next = &lc->list.next;
    Pawl__V1__LockSummary item = PAWL__V1__LOCK_SUMMARY__INIT;
    Pawl__V1__LockKey holder;
    struct lock_state ls;
    struct lock_key k;

    if (!locks_seek(locks, next->size > 0 ? slice_of_buffer(next) : lc->name,
                    &ls) ||
        !slice_begins_with(ls.name, lc->name)) {
        lc->list.is_done = true;
        return 0;
    }
    next->size = 0;
    buffer_append(next, ls.name.data, ls.name.size);
    buffer_append(next, "", 1);
    if (!waiters_may_read(lc->call, ls.name)) {
        return ls.name.size / WORK_UNIT_BYTES;
    }
    /* The search cannot fail, because a listed lock has a holder. */
    (void)lock_seek_key(locks, ls.name, 0, &k);
    holder = describe(s, &k);
    item.name = bytes_of(ls.name);
    item.holder = &holder;
    item.holders = (int64_t)ls.holders;
    item.waiters = (int64_t)(ls.queued - ls.holders);
    return add_within_limit(lc, out, &item.base);
}

static size_t list_step(struct cursor_list *l, struct buffer *out,
                        size_t work_max)
{
    struct list_call *lc = (struct list_call *)l;
    size_t work = 0;

    while (!l->is_done && work < work_max) {
        work += ITEM_WORK + lc->add_item(lc, out);
    }
    return work;
}

static void start_list(struct rpc_call *c, ProtobufCBinaryData name,
                       int64_t limit,
                       size_t (*add_item)(struct list_call *, struct buffer *))
{
    struct list_call *lc = arena_alloc(rpc_call_arena(c), sizeof(*lc));

    lc->list.step = list_step;
    lc->call = c;
    lc->add_item = add_item;
    lc->name = slice_of(name);
    lc->left = limit > 0 ? limit : INT64_MAX;
    pawl__v1__list_response__init(&lc->head);
    cursor_add_list(
        response_start(c, &lc->head.base, &lc->head.header, 0, false),
        &lc->list);
}

static enum status check_inspect(struct rpc_call *c, const void *m)
{
    const Pawl__V1__InspectRequest *rq = m;

    (void)c;
    return check_name(rq->name);
}

static void serve_inspect(struct rpc_call *c, const void *m)
{
    const Pawl__V1__InspectRequest *rq = m;

    start_list(c, rq->name, rq->limit, add_key);
}

static void serve_list(struct rpc_call *c, const void *m)
{
    const Pawl__V1__ListRequest *rq = m;

    start_list(c, rq->prefix, rq->limit, add_lock);
}

static const struct method methods[] = {
    METHOD_WITH("/pawl.v1.Lock/Acquire", pawl__v1__acquire_request,
                METHOD_WRITE, check_acquire, on_acquire,
                .on_message = method_dispatch, .on_close = waiter_closed),
    METHOD("/pawl.v1.Lock/Release", pawl__v1__release_request, METHOD_WRITE,
           service_check_request_size, on_release),
    METHOD("/pawl.v1.Lock/Check", pawl__v1__check_request, METHOD_READ,
           check_check, serve_check),
    METHOD("/pawl.v1.Lock/BreakLock", pawl__v1__break_request, METHOD_WRITE,
           check_break, on_break),
    METHOD("/pawl.v1.Lock/Inspect", pawl__v1__inspect_request, METHOD_READ,
           check_inspect, serve_inspect),
    METHOD("/pawl.v1.Lock/List", pawl__v1__list_request, METHOD_READ, nullptr,
           serve_list),
};

const struct method_table lock_service = {methods, ARRAY_LENGTH(methods)};
