/*
 * stream.c - etcdserverpb.KV/RangeStream: sends a range in pieces, as fast as
 * the client reads them. Memory holds one piece and what is queued for the
 * client, however large the range is. All pieces are of one revision
 * (kvhistory.h).
 *
 * A sort target without an order sorts the range, as in Range. Such a response
 * is one piece, and has the limits of Range.
 */
#include <string.h>

#include "server/api/services.h"
#include "server/statedb/kvhistory.h"

/* While more than this is queued for the client, nothing more is read. */
#define WINDOW_BYTES ((size_t)1 << 20)
/* Tag and length of the RangeResponse in a RangeStreamResponse, and a header.
 */
#define HEAD_BYTES_MAX 64

struct stream_call {
    struct call_context context;
    struct service *service;
    struct rpc_call *call;
    struct kvhistory_read *read;
    bool is_paused; /* until the client has taken what is queued */
};

/* packed: fields of a RangeResponse. header: of the last piece; or NULL. */
static void send_piece(struct rpc_call *c, const struct buffer *packed,
                       Etcdserverpb__ResponseHeader *header)
{
    Etcdserverpb__RangeResponse first = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    uint8_t head[HEAD_BYTES_MAX], *out;
    size_t size, n = 0;

    first.header = header;
    size = protobuf_c_message_get_packed_size(&first.base);
    ASSERT(size + 11 <= sizeof(head));
    head[n++] = 1 << 3 | 2; /* range_response = 1 */
    n += pack_varint(head + n, size + packed->size);
    n += protobuf_c_message_pack(&first.base, head + n);
    out = rpc_call_reserve(c, n + packed->size);
    if (out != NULL) {
        memcpy(out, head, n);
        memcpy(out + n, packed->data, packed->size);
    }
}

static bool on_piece(void *context, const struct buffer *packed)
{
    struct stream_call *sc = context;

    send_piece(sc->call, packed, NULL);
    sc->is_paused = rpc_call_queued(sc->call) > WINDOW_BYTES;
    return !sc->is_paused;
}

static void on_end(void *context, enum status st, struct buffer *packed,
                   int64_t revision)
{
    struct stream_call *sc = context;
    struct rpc_call *c = sc->call;

    rpc_call_set_context(c, NULL);
    if (st != ST_OK) {
        rpc_call_fail_with(c, st,
                           kvhistory_error(sc->service->config.history, st));
        return;
    }
    send_piece(c, packed, service_header(sc->service, c, revision));
    rpc_call_finish(c, GRPC_OK, NULL);
}

static void cancel(struct call_context *w)
{
    kvhistory_cancel(((struct stream_call *)w)->read);
}

/* Nothing was sent before there is a struct stream_call. */
void svc_range_stream_sent(struct rpc_call *c)
{
    struct stream_call *sc = rpc_call_context(c);

    if (sc != NULL && sc->is_paused) {
        sc->is_paused = false;
        kvhistory_resume(sc->read);
    }
}

/* One message, as small ranges are most frequent. */
static void reply(struct service *s, struct rpc_call *c,
                  const Etcdserverpb__RangeRequest *rq)
{
    Etcdserverpb__RangeStreamResponse all =
        ETCDSERVERPB__RANGE_STREAM_RESPONSE__INIT;
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct kv *kv = applier_kv(s->applier);
    enum status st = kv_range(kv, rq, rpc_call_arena(c), &rs);

    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    rs.header = service_header(s, c, kv_revision(kv));
    all.range_response = &rs;
    rpc_call_reply(c, &all.base);
}

static void serve(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    const Etcdserverpb__RangeRequest *rq = m;
    struct stream_call *sc;
    struct kvhistory_read *read;

    if (kv_is_quick(applier_kv(s->applier), rq)) {
        reply(s, c, rq);
        return;
    }
    sc = arena_alloc(rpc_call_arena(c), sizeof(*sc));
    sc->context.cancel = cancel;
    sc->service = s;
    sc->call = c;
    read = kvhistory_stream(s->config.history, rq, on_piece, on_end, sc);
    if (read != NULL) { /* else the call has ended */
        sc->read = read;
        rpc_call_set_context(c, sc);
    }
}

/* etcd's error text for options that it does not support; NULL: none. */
static const char *unsupported(const Etcdserverpb__RangeRequest *rq)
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
    return NULL;
}

void svc_range_stream(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__RangeRequest *rq = m;

    if (unsupported(rq) != NULL) {
        rpc_call_finish(c, GRPC_UNIMPLEMENTED, unsupported(rq));
    } else {
        service_read(c, m, rq->serializable, serve);
    }
}
