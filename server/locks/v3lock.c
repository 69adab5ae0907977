/*
 * v3lock.c - v3lockpb.Lock: etcd's locks, which use the same queues as pawl's.
 *
 * With lease 0, the server grants a lease of 60 s. Only the client renews it,
 * and finds its id in the key (LCK6). Unlock deletes whatever key it is given
 * (LCK9).
 */
#include "etcd/v3lock.pb-c.h"
#include "proto/base/bytes.h"
#include "server/locks/services.h"
#include "server/locks/waiters.h"
#include "server/request/write.h"

static void respond_lock(struct rpc_call *c, const struct waiter_outcome *o)
{
    V3lockpb__LockResponse rs = V3LOCKPB__LOCK_RESPONSE__INIT;

    if (o->status != ST_OK) {
        service_fail(
            c, o->status == ST_LOCK_LOST ? ST_MUTEX_SESSION_EXPIRED : o->status,
            o->text);
        return;
    }
    rs.header = service_header_now(c);
    rs.key = bytes_of(o->key);
    rpc_call_reply(c, &rs.base);
}

static void on_lock(struct rpc_call *c, const void *m)
{
    const V3lockpb__LockRequest *rq = m;

    waiter_start_as_etcd(service_state(c), c,
                         &(struct waiter_options){
                             .name = slice_of(rq->name),
                             .lease = rq->lease,
                             .respond = respond_lock,
                         });
}

static void on_unlock(struct rpc_call *c, const void *m)
{
    const V3lockpb__UnlockRequest *rq = m;
    Etcdserverpb__DeleteRangeRequest delete =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    if (rq->key.len == 0) {
        service_fail(c, ST_EMPTY_KEY, nullptr);
        return;
    }
    delete.key = rq->key;
    write_command(c, COMMAND_WITH(DELETE_RANGE, delete_range, &delete),
                  write_reply_header);
}

static const struct method methods[] = {
    METHOD_WITH("/v3lockpb.Lock/Lock", v3lockpb__lock_request, METHOD_WRITE,
                nullptr, on_lock, .on_message = method_dispatch,
                .on_close = waiter_closed),
    METHOD("/v3lockpb.Lock/Unlock", v3lockpb__unlock_request, METHOD_WRITE,
           service_check_request_size, on_unlock),
};

const struct method_table v3lock_service = {methods, ARRAY_LENGTH(methods)};
