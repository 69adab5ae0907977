/*
 * kv.c - etcdserverpb.KV, and the guarded writes of pawl.v1.KV.
 */
#include "server/api/services.h"
#include "server/api/write.h"
#include "server/statedb/kvhistory.h"

/* A range that is read in steps. In the call's arena. */
struct read_call {
    struct call_context context;
    struct kvhistory_read *range;
    struct service *service;
    struct rpc_call *call;
};

static void range_done(void *context, enum status st, struct buffer *packed,
                       int64_t revision)
{
    struct read_call *rc = context;
    struct rpc_call *c = rc->call;
    Etcdserverpb__RangeResponse head = ETCDSERVERPB__RANGE_RESPONSE__INIT;

    rpc_call_set_context(c, NULL);
    if (st != ST_OK) {
        rpc_call_fail_with(c, st,
                           kvhistory_error(rc->service->config.history, st));
        return;
    }
    head.header = service_header(rc->service, c, revision);
    rpc_call_reply_packed(c, &head.base, packed);
}

static void cancel_range(struct call_context *w)
{
    kvhistory_cancel(((struct read_call *)w)->range);
}

/* The call may have ended when this returns. */
static void serve_in_steps(struct service *s, struct rpc_call *c,
                           const Etcdserverpb__RangeRequest *rq)
{
    struct read_call *rc = arena_alloc(rpc_call_arena(c), sizeof(*rc));
    struct kvhistory_read *read;

    rc->context.cancel = cancel_range;
    rc->service = s;
    rc->call = c;
    read = kvhistory_range(s->config.history, rq, range_done, rc);
    if (read != NULL) {
        rc->range = read;
        rpc_call_set_context(c, rc);
    }
}

/* The state of this member may be read now. */
static void serve_range(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    const Etcdserverpb__RangeRequest *rq = m;
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct kv *kv = applier_kv(s->applier);
    enum status st;

    if (!kv_is_quick(kv, rq)) {
        serve_in_steps(s, c, rq);
        return;
    }
    st = kv_range(kv, rq, rpc_call_arena(c), &rs);
    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    rs.header = service_header(s, c, kv_revision(kv));
    rpc_call_reply(c, &rs.base);
}

static enum status check_range(struct rpc_call *c, const void *m)
{
    (void)c;
    return kv_check_range(m);
}

static void reply_put(struct write_call *w, const struct applied *result)
{
    Etcdserverpb__PutResponse rs = result->put;

    rs.header = service_header(w->service, w->call, result->revision);
    rpc_call_reply(w->call, &rs.base);
}

static enum status check_put(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__PutRequest *rq = m;
    enum status st = kv_check_put(rq);

    return st != ST_OK ? st
                       : service_check_size(c, rq->key.len + rq->value.len);
}

static void on_put(struct rpc_call *c, const void *m)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;

    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = (Etcdserverpb__PutRequest *)m; /* only read */
    service_write_keys(c, &cmd, reply_put);
}

static void reply_delete_range(struct write_call *w,
                               const struct applied *result)
{
    Etcdserverpb__DeleteRangeResponse rs = result->delete_range;

    if (result->prev_kvs.rq != NULL) {
        svc_txn_reply_deleted(w->service, w->call, result);
        return;
    }
    rs.header = service_header(w->service, w->call, result->revision);
    rpc_call_reply(w->call, &rs.base);
}

static enum status check_delete_range(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__DeleteRangeRequest *rq = m;
    enum status st = kv_check_delete_range(rq);

    return st != ST_OK ? st
                       : service_check_size(c, rq->key.len + rq->range_end.len);
}

static void on_delete_range(struct rpc_call *c, const void *m)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;

    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    cmd.delete_range = (Etcdserverpb__DeleteRangeRequest *)m; /* only read */
    service_write_keys(c, &cmd, reply_delete_range);
}

static const struct method methods[] = {
    ETCD_METHOD("KV/Range", range_request, METHOD_READ, check_range,
                serve_range),
    ETCD_METHOD("KV/Put", put_request, METHOD_WRITE, check_put, on_put),
    ETCD_METHOD("KV/DeleteRange", delete_range_request, METHOD_WRITE,
                check_delete_range, on_delete_range),
    ETCD_METHOD("KV/Txn", txn_request, METHOD_WRITE, svc_txn_check, svc_txn),
    METHOD_WITH("/etcdserverpb.KV/RangeStream", etcdserverpb__range_request,
                METHOD_VOTER, check_range, svc_range_stream,
                .server_streams = true, .on_message = service_dispatch,
                .on_sent = svc_range_stream_sent, .on_close = service_closed),
    METHOD("/pawl.v1.KV/Put", etcdserverpb__put_request, METHOD_GUARDED,
           check_put, on_put),
    METHOD("/pawl.v1.KV/DeleteRange", etcdserverpb__delete_range_request,
           METHOD_GUARDED, check_delete_range, on_delete_range),
    METHOD("/pawl.v1.KV/Txn", etcdserverpb__txn_request, METHOD_GUARDED,
           svc_txn_check, svc_txn),
};

void svc_kv_serve(struct service *s, struct rpc_server *server)
{
    service_add(s, server, methods, ARRAY_LENGTH(methods));
}
