/*
 * kv.c - etcdserverpb.KV, and the guarded writes of pawl.v1.KV.
 */
#include "server/api/service.h"
#include "server/statedb/kvhistory.h"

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
static void serve_range(struct service *s, struct rpc_call *c,
                        const ProtobufCMessage *request)
{
    const Etcdserverpb__RangeRequest *rq =
        (const Etcdserverpb__RangeRequest *)request;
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

static void on_range(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__RangeRequest *rq =
        (const Etcdserverpb__RangeRequest *)m;
    struct service *s = rpc_call_service(c);
    enum status st = kv_check_range(rq);

    if (st == ST_OK && rq->serializable && service_is_learner(s)) {
        st = service_check_local(s); /* CLU10: this alone */
    } else if (st == ST_OK) {
        st = service_check_read(c, rq->serializable);
    }
    if (st != ST_OK) {
        rpc_call_fail(c, st);
    } else if (rq->serializable) {
        serve_range(s, c, m);
    } else {
        service_read(c, m, serve_range);
    }
}

static void reply_put(struct write_call *w, const struct applied *result)
{
    Etcdserverpb__PutResponse rs = result->put;

    rs.header = service_header(w->service, w->call, result->revision);
    rpc_call_reply(w->call, &rs.base);
}

static void on_put(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__PutRequest *rq = (const Etcdserverpb__PutRequest *)m;
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    enum status st = kv_check_put(rq);

    if (st == ST_OK) {
        st = service_check_write(c, rq->key.len + rq->value.len);
    }
    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = (Etcdserverpb__PutRequest *)rq; /* only read */
    service_write_request(c, &cmd, reply_put);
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

static void on_delete_range(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__DeleteRangeRequest *rq =
        (const Etcdserverpb__DeleteRangeRequest *)m;
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    enum status st = kv_check_delete_range(rq);

    if (st == ST_OK) {
        st = service_check_write(c, rq->key.len + rq->range_end.len);
    }
    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    cmd.delete_range = (Etcdserverpb__DeleteRangeRequest *)rq; /* only read */
    service_write_request(c, &cmd, reply_delete_range);
}

/* ---- pawl.v1.KV ---------------------------------------------------------- */

/* False: the call has ended. service_write() checks the content of the fence.
 */
static bool require_fence(struct rpc_call *c)
{
    struct slice token;
    bool has_fence = rpc_call_metadata(c, "pawl-fence-token", &token);

    if (!has_fence) {
        rpc_call_fail(c, ST_BAD_FENCE);
    }
    return has_fence;
}

static void on_guarded_put(struct rpc_call *c, const ProtobufCMessage *m)
{
    if (require_fence(c)) {
        on_put(c, m);
    }
}

static void on_guarded_delete_range(struct rpc_call *c,
                                    const ProtobufCMessage *m)
{
    if (require_fence(c)) {
        on_delete_range(c, m);
    }
}

static void on_guarded_txn(struct rpc_call *c, const ProtobufCMessage *m)
{
    if (require_fence(c)) {
        svc_txn(c, m);
    }
}

static const struct rpc_method methods[] = {
    {
        .path = "/etcdserverpb.KV/Range",
        .request = &etcdserverpb__range_request__descriptor,
        .on_message = on_range,
        .on_close = service_closed,
    },
    {
        .path = "/etcdserverpb.KV/RangeStream",
        .server_streams = true,
        .request = &etcdserverpb__range_request__descriptor,
        .on_message = svc_range_stream,
        .on_sent = svc_range_stream_sent,
        .on_close = service_closed,
    },
    {
        .path = "/etcdserverpb.KV/Put",
        .request = &etcdserverpb__put_request__descriptor,
        .on_message = on_put,
        .on_close = service_closed,
    },
    {
        .path = "/etcdserverpb.KV/DeleteRange",
        .request = &etcdserverpb__delete_range_request__descriptor,
        .on_message = on_delete_range,
        .on_close = service_closed,
    },
    {
        .path = "/etcdserverpb.KV/Txn",
        .request = &etcdserverpb__txn_request__descriptor,
        .on_message = svc_txn,
        .on_close = service_closed,
    },
    {
        .path = "/pawl.v1.KV/Put",
        .request = &etcdserverpb__put_request__descriptor,
        .on_message = on_guarded_put,
        .on_close = service_closed,
    },
    {
        .path = "/pawl.v1.KV/DeleteRange",
        .request = &etcdserverpb__delete_range_request__descriptor,
        .on_message = on_guarded_delete_range,
        .on_close = service_closed,
    },
    {
        .path = "/pawl.v1.KV/Txn",
        .request = &etcdserverpb__txn_request__descriptor,
        .on_message = on_guarded_txn,
        .on_close = service_closed,
    },
};

void svc_kv_serve(struct service *s, struct rpc_server *server)
{
    rpc_server_add(server, methods, ARRAY_LENGTH(methods), s);
}
