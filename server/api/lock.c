/*
 * lock.c - pawl.v1.Lock: Acquire, Release, Check. The calls that wait are in
 * waiters.c.
 */
#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "server/api/services.h"
#include "server/api/waiters.h"
#include "server/api/write.h"

static enum status check_acquire(struct rpc_call *c, const void *m)
{
    const Pawl__V1__AcquireRequest *rq = m;

    if (rq->name.len == 0 || rq->ttl < 0 || rq->wait_ms < 0 ||
        (rq->lease == 0 && rq->ttl == 0)) {
        return ST_BAD_LOCK_NAME;
    }
    if (rq->ttl > LEASE_TTL_MAX_S) {
        return ST_LEASE_TTL_TOO_LARGE;
    }
    return service_check_size(c, rq->name.len + rq->value.len);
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
    struct service *s = rpc_call_service(c);

    waiter_start(c, s,
                 &(struct waiter_options){
                     .name = slice_of(rq->name),
                     .lease = rq->lease,
                     .ttl_s = rq->ttl,
                     .wait_ms = (uint64_t)rq->wait_ms,
                     .try = rq->try_,
                     .renew = rq->ttl > 0,
                     .after_all_keys = rq->campaign,
                     .campaign = rq->campaign,
                     .value = slice_of(rq->value),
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

static void on_release(struct rpc_call *c, const void *m)
{
    const Pawl__V1__ReleaseRequest *rq = m;
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LockRelease release =
        PAWL__COMMAND__V1__LOCK_RELEASE__INIT;

    if (rq->key.len == 0) {
        rpc_call_fail(c, ST_EMPTY_KEY);
        return;
    }
    release.key = rq->key;
    release.token = rq->token;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE;
    cmd.lock_release = &release;
    service_write(c, &cmd, reply_release);
}

static void serve_check(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    const Pawl__V1__CheckRequest *rq = m;
    Pawl__V1__CheckResponse rs = PAWL__V1__CHECK_RESPONSE__INIT;
    struct kv *kv = applier_kv(s->applier);
    struct slice name = slice_of(rq->name);
    struct lock_state ls;
    struct kv_change pair;

    lock_inspect(applier_locks(s->applier), name, &ls);
    rs.header = service_header(s, c, kv_revision(kv));
    if (ls.held) {
        rs.held = ls.token == rq->token;
        rs.holder = bytes_of(ls.holder);
        rs.holder_token = ls.token;
        rs.waiters = (int64_t)ls.queued - 1;
    }
    if (ls.held && kv_get(kv, ls.holder, &pair)) {
        rs.owner = bytes_of(pair.value);
    }
    if (waiters_oldest_key(s, name, &pair) &&
        (!ls.held || pair.create_revision < ls.token)) {
        rs.older_key = bytes_of(pair.key);
    }
    rpc_call_reply(c, &rs.base);
}

static enum status check_name(struct rpc_call *c, const void *m)
{
    const Pawl__V1__CheckRequest *rq = m;

    (void)c;
    return rq->name.len == 0 ? ST_BAD_LOCK_NAME : ST_OK;
}

static const struct method methods[] = {
    METHOD_WITH("/pawl.v1.Lock/Acquire", pawl__v1__acquire_request,
                METHOD_WRITE, check_acquire, on_acquire,
                .on_message = service_dispatch, .on_close = waiter_closed),
    METHOD("/pawl.v1.Lock/Release", pawl__v1__release_request, METHOD_WRITE,
           NULL, on_release),
    METHOD("/pawl.v1.Lock/Check", pawl__v1__check_request, METHOD_READ,
           check_name, serve_check),
};

void svc_lock_serve(struct service *s, struct rpc_server *server)
{
    service_add(s, server, methods, ARRAY_LENGTH(methods));
}
