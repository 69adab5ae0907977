/*
 * lock.c - pawl.v1.Lock: Acquire, Release, Check. The calls that wait are in
 * waiters.c.
 */
#include "pawl.pb-c.h"
#include "server/api/waiters.h"

static enum status check_acquire(struct rpc_call *c,
                                 const Pawl__V1__AcquireRequest *rq)
{
    if (rq->name.len == 0 || rq->ttl < 0 || rq->wait_ms < 0 ||
        (rq->lease == 0 && rq->ttl == 0)) {
        return ST_BAD_LOCK_NAME;
    }
    if (rq->ttl > LEASE_TTL_MAX_S) {
        return ST_LEASE_TTL_TOO_LARGE;
    }
    return service_check_write(c, rq->name.len + rq->value.len);
}

static void respond_acquire(struct service *s, struct rpc_call *c,
                            const struct waiter_outcome *o)
{
    Pawl__V1__AcquireResponse rs = PAWL__V1__ACQUIRE_RESPONSE__INIT;

    if (o->status != ST_OK) {
        service_fail(c, o->status, o->text);
        return;
    }
    rs.header = service_header(s, c, kv_revision(applier_kv(s->applier)));
    rs.acquired = o->acquired;
    if (o->acquired) {
        rs.key.data = (uint8_t *)o->key.data; /* only read */
        rs.key.len = o->key.size;
        rs.token = o->token;
        rs.lease = o->lease;
        rs.ttl = o->ttl_s;
    }
    if (o->holder.held) {
        rs.holder.data = (uint8_t *)o->holder.holder.data; /* only read */
        rs.holder.len = o->holder.holder.size;
        rs.holder_token = o->holder.token;
    }
    rpc_call_reply(c, &rs.base);
}

static void on_acquire(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__V1__AcquireRequest *rq = (const Pawl__V1__AcquireRequest *)m;
    struct service *s = rpc_call_service(c);
    enum status st = check_acquire(c, rq);

    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    waiter_start(c, s,
                 &(struct waiter_options){
                     .name = {rq->name.data, rq->name.len},
                     .lease = rq->lease,
                     .ttl_s = rq->ttl,
                     .wait_ms = (uint64_t)rq->wait_ms,
                     .try = rq->try_,
                     .renew = rq->ttl > 0,
                     .after_all_keys = rq->campaign,
                     .campaign = rq->campaign,
                     .value = {rq->value.data, rq->value.len},
                     .respond = respond_acquire,
                 });
}

static void reply_release(struct write_call *w, const struct applied *result)
{
    Pawl__V1__ReleaseResponse rs = PAWL__V1__RELEASE_RESPONSE__INIT;

    rs.header = service_header(w->service, w->call, result->revision);
    rs.released = result->lock_release.released;
    rpc_call_reply(w->call, &rs.base);
}

static void on_release(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__V1__ReleaseRequest *rq = (const Pawl__V1__ReleaseRequest *)m;
    struct service *s = rpc_call_service(c);
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LockRelease release =
        PAWL__COMMAND__V1__LOCK_RELEASE__INIT;
    enum status st = rq->key.len == 0 ? ST_EMPTY_KEY : service_check(s, c);

    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    release.key = rq->key;
    release.token = rq->token;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE;
    cmd.lock_release = &release;
    service_write(c, &cmd, reply_release);
}

static void serve_check(struct service *s, struct rpc_call *c,
                        const ProtobufCMessage *m)
{
    const Pawl__V1__CheckRequest *rq = (const Pawl__V1__CheckRequest *)m;
    Pawl__V1__CheckResponse rs = PAWL__V1__CHECK_RESPONSE__INIT;
    struct kv *kv = applier_kv(s->applier);
    struct slice name = {rq->name.data, rq->name.len};
    struct lock_state ls;
    struct kv_change pair;

    lock_inspect(applier_locks(s->applier), name, &ls);
    rs.header = service_header(s, c, kv_revision(kv));
    if (ls.held) {
        rs.held = ls.token == rq->token;
        rs.holder.data = (uint8_t *)ls.holder.data; /* only read */
        rs.holder.len = ls.holder.size;
        rs.holder_token = ls.token;
        rs.waiters = (int64_t)ls.queued - 1;
    }
    if (ls.held && kv_get(kv, ls.holder, &pair)) {
        rs.owner.data = (uint8_t *)pair.value.data; /* only read */
        rs.owner.len = pair.value.size;
    }
    if (waiters_oldest_key(s, name, &pair) &&
        (!ls.held || pair.create_revision < ls.token)) {
        rs.older_key.data = (uint8_t *)pair.key.data; /* only read */
        rs.older_key.len = pair.key.size;
    }
    rpc_call_reply(c, &rs.base);
}

static void on_check(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__V1__CheckRequest *rq = (const Pawl__V1__CheckRequest *)m;
    enum status st = rq->name.len == 0 ? ST_BAD_LOCK_NAME
                                       : service_check(rpc_call_service(c), c);

    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    service_read(c, m, serve_check);
}

static const struct rpc_method methods[] = {
    {
        .path = "/pawl.v1.Lock/Acquire",
        .request = &pawl__v1__acquire_request__descriptor,
        .on_message = on_acquire,
        .on_close = waiter_closed,
    },
    {
        .path = "/pawl.v1.Lock/Release",
        .request = &pawl__v1__release_request__descriptor,
        .on_message = on_release,
        .on_close = service_closed,
    },
    {
        .path = "/pawl.v1.Lock/Check",
        .request = &pawl__v1__check_request__descriptor,
        .on_message = on_check,
        .on_close = service_closed,
    },
};

void svc_lock_serve(struct service *s, struct rpc_server *server)
{
    rpc_server_add(server, methods, ARRAY_LENGTH(methods), s);
}
