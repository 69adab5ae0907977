/*
 * txn.c - etcdserverpb.KV/Txn.
 *
 * A transaction that writes goes through the log. One that only reads is
 * executed here, after a read index like any read.
 *
 * Large ranges, old revisions and large previous pairs are read afterwards, in
 * steps (kvhistory.h), one after the other into the buffer of the response. For
 * that the response is split into pieces, in the order in which they are sent.
 * The length of a message that is not complete yet is written later, into five
 * bytes: a varint may be longer than necessary.
 */
#include <string.h>

#include "server/api/services.h"
#include "server/api/write.h"
#include "server/statedb/kvhistory.h"

/* A read-only transaction that compares more goes through the log: a round
 * serves all reads that wait, but applies only a limited amount of work. */
#define READ_COMPARED_KEYS_MAX 1000

#define LENGTH_BYTES 5
#define TAG(field)                                                             \
    ((uint8_t)((field) << 3 | 2)) /* of something with a length */

/* Of a TxnResponse: etcd/rpc.proto. */
#define RESPONSES TAG(3)

enum piece_kind { BYTES, BEGIN, END, READ };

struct piece {
    STAILQ_ENTRY(piece) link;
    enum piece_kind kind;
    struct slice bytes;
    uint8_t tag;         /* BEGIN */
    size_t length_at;    /* BEGIN: place of the length in the response */
    struct piece *begin; /* END */
    struct kv_read read; /* READ */
};

/* A call whose response needs ranges that are read in steps. */
struct txn_call {
    struct call_context context;
    struct service *service;
    struct rpc_call *call;
    struct kv_pin pin;
    bool was_applied;             /* it may have changed something */
    const ProtobufCMessage *head; /* of the response: what is not in pieces */
    STAILQ_HEAD(piece_list, piece) pieces; /* that are not in packed yet */
    struct buffer packed;
    struct kvhistory_read *reading; /* NULL: not now */
    bool is_busy;                   /* in resume() */
    enum status status;
};

/* ---- splitting the response ---------------------------------------------- */

static struct piece *add_piece(struct txn_call *t, enum piece_kind kind)
{
    struct piece *p = arena_alloc(rpc_call_arena(t->call), sizeof(*p));

    p->kind = kind;
    STAILQ_INSERT_TAIL(&t->pieces, p, link);
    return p;
}

static struct piece *begin(struct txn_call *t, uint8_t tag)
{
    struct piece *p = add_piece(t, BEGIN);

    p->tag = tag;
    return p;
}

static void end(struct txn_call *t, struct piece *beginning)
{
    add_piece(t, END)->begin = beginning;
}

static void add_message(struct txn_call *t, const ProtobufCMessage *m)
{
    size_t size = protobuf_c_message_get_packed_size(m);
    uint8_t *data = arena_alloc(rpc_call_arena(t->call), size);

    protobuf_c_message_pack(m, data);
    add_piece(t, BYTES)->bytes = (struct slice){data, size};
}

static ProtobufCBinaryData keep_bytes(struct arena *a, ProtobufCBinaryData b)
{
    return (ProtobufCBinaryData){b.len, arena_copy(a, b.data, b.len)};
}

/* The request that is in read may be gone by the time it is read. */
static void add_read(struct txn_call *t, const struct kv_read *read)
{
    struct arena *a = rpc_call_arena(t->call);
    Etcdserverpb__RangeRequest *rq = arena_copy(a, read->rq, sizeof(*rq));
    struct piece *p = add_piece(t, READ);

    rq->key = keep_bytes(a, rq->key);
    rq->range_end = keep_bytes(a, rq->range_end);
    p->read = *read;
    p->read.rq = rq;
}

static void add_responses(struct txn_call *t,
                          const Etcdserverpb__TxnResponse *rs,
                          const struct txn_deferred **deferred);

/* Add m, which lacks the range in *deferred or the responses of nested. */
static void add_incomplete(struct txn_call *t, uint8_t tag,
                           const ProtobufCMessage *m,
                           const Etcdserverpb__TxnResponse *nested,
                           const struct txn_deferred **deferred)
{
    struct piece *response = begin(t, RESPONSES), *inner = begin(t, tag);

    add_message(t, m);
    if (nested != NULL) {
        add_responses(t, nested, deferred);
    } else {
        add_read(t, &(*deferred)->read);
        *deferred = (*deferred)->next;
    }
    end(t, inner);
    end(t, response);
}

static void add_complete(struct txn_call *t, Etcdserverpb__ResponseOp *op)
{
    Etcdserverpb__TxnResponse one = ETCDSERVERPB__TXN_RESPONSE__INIT;

    one.responses = &op;
    one.n_responses = 1;
    add_message(t, &one.base);
}

static void add_responses(struct txn_call *t,
                          const Etcdserverpb__TxnResponse *rs,
                          const struct txn_deferred **deferred)
{
    for (size_t i = 0; i < rs->n_responses; i++) {
        Etcdserverpb__ResponseOp *op = rs->responses[i];
        /* All members of the union are pointers to messages. */
        const ProtobufCMessage *m = &op->response_range->base;
        uint8_t tag = TAG(op->response_case); /* it is the field number */

        if (*deferred != NULL &&
            op->response_case ==
                ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN) {
            Etcdserverpb__TxnResponse head = *op->response_txn;

            head.n_responses = 0;
            add_incomplete(t, tag, &head.base, op->response_txn, deferred);
        } else if (*deferred == NULL ||
                   (const void *)m != (*deferred)->response) {
            add_complete(t, op);
        } else {
            add_incomplete(t, tag, m, NULL, deferred);
        }
    }
}

/* ---- building the response ----------------------------------------------- */

static void append_begin(struct txn_call *t, struct piece *p)
{
    static const uint8_t length[LENGTH_BYTES] = {0};

    buffer_append(&t->packed, &p->tag, 1);
    p->length_at = t->packed.size;
    buffer_append(&t->packed, length, sizeof(length));
}

static void fill_in_length(struct txn_call *t, const struct piece *beginning)
{
    uint8_t *at = t->packed.data + beginning->length_at;
    size_t length = t->packed.size - beginning->length_at - LENGTH_BYTES;

    for (int i = 0; i < LENGTH_BYTES; i++) {
        at[i] = (uint8_t)((length & 0x7f) | (i < LENGTH_BYTES - 1 ? 0x80 : 0));
        length >>= 7;
    }
    ASSERT(length == 0);
}

static void fail(struct txn_call *t)
{
    const char *why = kvhistory_error(t->service->config.history, t->status);

    if (t->was_applied) { /* not a code that clients retry */
        rpc_call_finish(
            t->call, GRPC_RESOURCE_EXHAUSTED,
            arena_printf(rpc_call_arena(t->call),
                         "pawl: done, but the response was dropped: %s", why));
    } else {
        rpc_call_fail_with(t->call, t->status, why);
    }
}

static void finish(struct txn_call *t)
{
    rpc_call_set_context(t->call, NULL);
    kv_unpin(&t->pin);
    if (t->status != ST_OK) {
        buffer_release(&t->packed);
        fail(t);
        return;
    }
    rpc_call_reply_packed(t->call, t->head, &t->packed);
}

static void resume(struct txn_call *t);

static void range_done(void *context, enum status st, struct buffer *packed,
                       int64_t revision)
{
    struct txn_call *t = context;

    (void)revision; /* the header has that of the request */
    t->reading = NULL;
    t->status = st;
    if (st == ST_OK) {
        t->packed = *packed;
        *packed = (struct buffer){0};
    }
    if (!t->is_busy) {
        resume(t);
    }
}

/* Continue until a range has to be read. The call may have ended on return. */
static void resume(struct txn_call *t)
{
    struct kvhistory *history = t->service->config.history;
    struct piece *p;

    t->is_busy = true;
    while (t->reading == NULL && t->status == ST_OK &&
           (p = STAILQ_FIRST(&t->pieces)) != NULL) {
        STAILQ_REMOVE_HEAD(&t->pieces, link);
        switch (p->kind) {
        case BYTES:
            buffer_append(&t->packed, p->bytes.data, p->bytes.size);
            break;
        case BEGIN:
            append_begin(t, p);
            break;
        case END:
            fill_in_length(t, p->begin);
            break;
        case READ:
            t->reading = kvhistory_read_within(history, &p->read, &t->packed,
                                               range_done, t);
            break;
        }
    }
    t->is_busy = false;
    if (t->reading == NULL) {
        finish(t);
    }
}

static void cancel(struct call_context *w)
{
    struct txn_call *t = (struct txn_call *)w;

    kvhistory_cancel(t->reading);
    kv_unpin(&t->pin);
    buffer_release(&t->packed);
}

/* ---- the call ------------------------------------------------------------ */

static struct txn_call *call_new(struct service *s, struct rpc_call *c,
                                 bool was_applied)
{
    struct txn_call *t = arena_alloc(rpc_call_arena(c), sizeof(*t));

    t->context.cancel = cancel;
    t->context.is_decided = was_applied;
    t->service = s;
    t->call = c;
    t->was_applied = was_applied;
    STAILQ_INIT(&t->pieces);
    return t;
}

/* The call may have ended when this returns. */
static void start(struct txn_call *t)
{
    buffer_reserve(&t->packed, RPC_HEAD_BYTES_MAX);
    memset(t->packed.data, 0, RPC_HEAD_BYTES_MAX);
    t->packed.size = RPC_HEAD_BYTES_MAX;
    kv_pin(applier_kv(t->service->applier), &t->pin);
    rpc_call_set_context(t->call, t);
    resume(t);
}

static void complete(struct service *s, struct rpc_call *c,
                     const struct txn_result *result, int64_t revision,
                     bool was_applied)
{
    const struct txn_deferred *deferred = result->deferred;
    struct txn_call *t = call_new(s, c, was_applied);
    Etcdserverpb__TxnResponse *head =
        arena_alloc(rpc_call_arena(c), sizeof(*head));

    etcdserverpb__txn_response__init(head);
    head->header = service_header(s, c, revision);
    head->succeeded = result->response.succeeded;
    t->head = &head->base;
    add_responses(t, &result->response, &deferred);
    ASSERT(deferred == NULL);
    start(t);
}

void svc_txn_reply_deleted(struct service *s, struct rpc_call *c,
                           const struct applied *result)
{
    struct txn_call *t = call_new(s, c, true);
    Etcdserverpb__DeleteRangeResponse *head =
        arena_copy(rpc_call_arena(c), &result->delete_range, sizeof(*head));

    head->header = service_header(s, c, result->revision);
    t->head = &head->base;
    add_read(t, &result->prev_kvs);
    start(t);
}

static void respond(struct service *s, struct rpc_call *c,
                    const struct txn_result *result, int64_t revision,
                    bool was_applied)
{
    Etcdserverpb__TxnResponse rs = result->response;

    if (result->deferred != NULL) {
        complete(s, c, result, revision, was_applied);
        return;
    }
    rs.header = service_header(s, c, revision);
    rpc_call_reply(c, &rs.base);
}

static void reply(struct write_call *w, const struct applied *result)
{
    respond(w->service, w->call, &result->txn, result->revision, true);
}

static void write(struct rpc_call *c, const Etcdserverpb__TxnRequest *rq)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    enum status st = service_check_request_size(c, rq);

    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_TXN;
    cmd.txn = (Etcdserverpb__TxnRequest *)rq; /* only read */
    service_write_keys(c, &cmd, reply);
}

static void serve(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    const struct txn t = {
        .kv = applier_kv(s->applier),
        .arena = rpc_call_arena(c),
        .is_awaited = true,
        .compared_max = READ_COMPARED_KEYS_MAX,
    };
    struct txn_result result;
    enum status st = txn_execute(&t, m, &result);

    if (st == ST_COMPARE_TOO_LARGE) {
        write(c, m);
    } else if (st != ST_OK) {
        rpc_call_fail(c, st);
    } else {
        respond(s, c, &result, kv_revision(t.kv), false);
    }
}

enum status svc_txn_check(struct rpc_call *c, const void *m)
{
    const struct service *s = rpc_call_service(c);
    struct txn_excess excess = {0};
    enum status st = txn_check(m, s->config.txn_ops_max, &excess);

    if (st == ST_TOO_MANY_OPS) {
        rpc_call_set_detail(
            c, arena_printf(rpc_call_arena(c),
                            "%zu operations, at most %zu: see --max-txn-ops",
                            excess.found, excess.allowed));
    }
    return st;
}

/* A fence is checked at apply, so a guarded read goes through the log. */
void svc_txn(struct rpc_call *c, const void *m)
{
    if (txn_is_read_only(m) && !service_has_fence(c)) {
        service_read(c, m, txn_is_serializable(m), serve);
    } else {
        write(c, m);
    }
}
