/*
 * kv.c - etcdserverpb.KV, and pawl.v1.KV, whose writes require a fencing token
 * or a sequence number. Txn is in txn.c, and Compact in storage.c.
 */
#include "server/api/services.h"
#include "server/request/read.h"
#include "server/request/response.h"
#include "server/request/write.h"

static enum status check_range(struct rpc_call *c, const void *m)
{
    (void)c;
    return kv_check_range(m);
}

/* Returns etcd's error message if the request has an option that RangeStream
 * does not support, or else NULL. */
static const char *unsupported_in_stream(const Etcdserverpb__RangeRequest *rq)
{
    bool by_key =
        rq->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY;

    if (rq->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND ||
        (rq->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND &&
         !by_key)) {
        return "RangeStream does not support custom sort orders";
    }
    if (rq->min_mod_revision != 0 || rq->max_mod_revision != 0 ||
        rq->min_create_revision != 0 || rq->max_create_revision != 0) {
        return "RangeStream does not support revision filters";
    }
    return nullptr;
}

static void on_range_stream(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__RangeRequest *rq = m;

    if (unsupported_in_stream(rq) != nullptr) {
        rpc_call_finish(c, GRPC_UNIMPLEMENTED, unsupported_in_stream(rq));
    } else {
        read_keys(c, rq->serializable ? READ_SERIALIZABLE : READ_LINEARIZABLE,
                  response_send_range);
    }
}

/*
 * Sends rs, the response to a put or a delete, whose header is *header. Large
 * previous key-value pairs (prev_kv) are read incrementally, so rs must be in
 * the call's arena.
 */
static void reply_with_prev_kvs(struct rpc_call *c, const ProtobufCMessage *rs,
                                Etcdserverpb__ResponseHeader **header,
                                const struct apply_result *result)
{
    if (result->prev_kvs.rq != nullptr) {
        cursor_add_range(response_start(c, rs, header, result->revision, true),
                         &result->prev_kvs);
    } else {
        *header = service_header(c, result->revision);
        rpc_call_reply(c, rs);
    }
}

static void reply_put(struct rpc_call *c, const struct apply_result *result)
{
    Etcdserverpb__PutResponse *rs =
        arena_copy(rpc_call_arena(c), &result->put, sizeof(*rs));

    reply_with_prev_kvs(c, &rs->base, &rs->header, result);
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
    write_keys(c, COMMAND_WITH(PUT, put, (void *)m), reply_put);
}

static void reply_delete_range(struct rpc_call *c,
                               const struct apply_result *result)
{
    Etcdserverpb__DeleteRangeResponse *rs =
        arena_copy(rpc_call_arena(c), &result->delete_range, sizeof(*rs));

    reply_with_prev_kvs(c, &rs->base, &rs->header, result);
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
    write_keys(c, COMMAND_WITH(DELETE_RANGE, delete_range, (void *)m),
               reply_delete_range);
}

static const struct method methods[] = {
    ETCD_METHOD("KV/Range", range_request, METHOD_READ, check_range,
                response_send_range),
    ETCD_METHOD("KV/Put", put_request, METHOD_WRITE, check_put, on_put),
    ETCD_METHOD("KV/DeleteRange", delete_range_request, METHOD_WRITE,
                check_delete_range, on_delete_range),
    ETCD_METHOD("KV/Txn", txn_request, METHOD_WRITE, txn_method_check,
                txn_method_handler),
    METHOD_WITH("/etcdserverpb.KV/RangeStream", etcdserverpb__range_request,
                METHOD_VOTER, check_range, on_range_stream,
                .server_streams = true, .on_message = method_dispatch,
                .on_sent = response_on_sent, .on_close = service_closed),
    METHOD("/pawl.v1.KV/Put", etcdserverpb__put_request, METHOD_FENCED,
           check_put, on_put),
    METHOD("/pawl.v1.KV/DeleteRange", etcdserverpb__delete_range_request,
           METHOD_FENCED, check_delete_range, on_delete_range),
    METHOD("/pawl.v1.KV/Txn", etcdserverpb__txn_request, METHOD_FENCED,
           txn_method_check, txn_method_handler),
};

const struct method_table kv_service = {methods, ARRAY_LENGTH(methods)};
