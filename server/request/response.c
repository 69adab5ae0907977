/*
 * response.c - see response.h.
 */
#include "server/request/response.h"

#include <string.h>

#include "server/kv/pack.h"
#include "server/node/reports/slow.h"
#include "server/request/read.h"

#define RESPONSE_BYTES_MAX ((size_t)256 << 20) /* see ST_RESPONSE_TOO_LARGE */
/* A response that needs more memory than this waits until the earlier large
 * responses of its connection are complete. */
#define LARGE_BYTES ((size_t)256 << 10)
/* A stream pauses while more than this size is queued for its client. */
#define WINDOW_BYTES ((size_t)1 << 20)
/* A read of up to this many units of work (task.h) costs no more than receiving
 * its request, and is not counted. */
#define SMALL_WORK 8

/* A response that is being built. It lives in the call's arena. */
struct response {
    struct call_context context; /* must be first, for casts */
    struct rpc_call *call;
    uint64_t connection; /* see rpc_call_connection() */
    /* Builds the body of the response incrementally. */
    struct cursor *cursor;
    /* The first fields of the response, which precede the cursor's output. */
    const ProtobufCMessage *head;
    Etcdserverpb__ResponseHeader *header; /* its revision is 0 until known */
    /* The encoded parts. For a unary call, they follow RPC_HEAD_BYTES_MAX bytes
     * that are reserved for head. */
    struct buffer packed;
    uint64_t started_ms; /* when it was started, in node_now_ms() time */
    size_t charged;      /* bytes charged with rpc_call_charge() */
    /* Keeps the revision readable, if it was fixed at the start. */
    struct kv_pin pin;
    /*
     * The response waits for an earlier one, or until a stream's client reads.
     */
    bool is_waiting;
    bool is_large; /* it is in responses.large */
    TAILQ_ENTRY(response) link;
};

void responses_init(struct responses *rs, const struct service *s)
{
    rs->cursors = (struct cursors){.tasks = node_tasks(s->node),
                                   .applier = s->applier,
                                   .history = s->config.history};
    TAILQ_INIT(&rs->large);
}

static bool is_stream(const struct rpc_call *c)
{
    return rpc_call_method(c)->server_streams;
}

/* Returns the oldest large response on a connection, or NULL. */
static struct response *first_large(const struct service *s,
                                    uint64_t connection)
{
    struct response *r;

    TAILQ_FOREACH(r, &s->responses->large, link)
    {
        if (r->connection == connection) {
            break;
        }
    }
    return r;
}

static void resume(struct response *r)
{
    if (r != nullptr && r->is_waiting) {
        r->is_waiting = false;
        cursor_continue(r->cursor);
    }
}

/* Releases everything except the buffer. The call has not ended yet. */
static void stop(struct response *r)
{
    struct service *s = service_of(r->call);

    rpc_call_set_context(r->call, nullptr);
    cursor_free(r->cursor);
    kv_unpin(&r->pin);
    if (r->is_large) {
        TAILQ_REMOVE(&s->responses->large, r, link);
        resume(first_large(s, r->connection));
    }
}

static void cancel(struct call_context *context)
{
    struct response *r = (struct response *)context;

    stop(r);
    buffer_release(&r->packed);
}

static void fail(struct response *r, enum status st, const char *text)
{
    struct rpc_call *c = r->call;

    cancel(&r->context);
    /* The write was applied, so use a code that clients do not retry. */
    if (r->context.is_decided) {
        st = ST_RESPONSE_DROPPED;
        text = arena_printf(rpc_call_arena(c), "%s: %s", status_text(st), text);
    }
    rpc_call_fail_with(c, st, text);
}

/* Charges the cursor's memory to the connection. Returns false if that is too
 * much, and the call has failed. */
static bool hold_memory(struct response *r)
{
    struct rpc_call *c = r->call;
    size_t limit = budget_share_max(rpc_call_memory(c));
    const char *text;
    bool fits;

    r->charged = cursor_bytes(r->cursor);
    fits = rpc_call_charge(c, r->charged);
    if (fits && r->charged <= RESPONSE_BYTES_MAX) {
        return true;
    }
    text = fits ? nullptr : rpc_call_report_over_share(c);
    limit = limit < RESPONSE_BYTES_MAX ? limit : RESPONSE_BYTES_MAX;
    if (r->charged > limit / 2) {
        /*
         * Blame this response only if it needs more than half of the limit.
         * Otherwise the client's other calls use most of the memory.
         */
        text = arena_printf(
            rpc_call_arena(c),
            "pawl: the response needs more than %zu bytes of memory after %zu "
            "keys, and the per-connection limit is %zu; set a limit to read "
            "fewer keys per request, or use RangeStream (pawlctl get --stream)",
            r->charged, cursor_count_collected(r->cursor), limit);
    }
    fail(r, ST_RESPONSE_TOO_LARGE, text);
    return false;
}

/* Sends the buffer, which has the fields of a RangeResponse, as one
 * RangeStreamResponse. */
static void send_piece(struct rpc_call *c, const struct buffer *packed)
{
    uint8_t head[1 + VARINT_BYTES_MAX] = {PACK_TAG(1)}; /* range_response */
    size_t n = 1 + pack_varint(head + 1, packed->size);
    uint8_t *out = rpc_call_reserve(c, n + packed->size);

    if (out != nullptr) {
        memcpy(out, head, n);
        memcpy(out + n, packed->data, packed->size);
    }
}

static void finish(struct response *r)
{
    struct rpc_call *c = r->call;
    /* Take the buffer out of r, because r is freed with the call. */
    struct buffer packed = r->packed;

    if (r->header->revision == 0) {
        r->header->revision = cursor_revision(r->cursor);
    }
    stop(r);
    if (is_stream(c)) {
        pack_fields(&packed, r->head); /* only the last piece has a header */
        send_piece(c, &packed);
        rpc_call_finish(c, GRPC_OK, nullptr);
    } else {
        node_check_apply_time(service_of(c)->node, r->started_ms,
                              "reading keys at revision",
                              (uint64_t)r->header->revision);
        rpc_call_reply_packed(c, r->head, &packed);
    }
    buffer_release(&packed);
}

static void on_step(void *context, enum status st, bool is_done)
{
    struct response *r = context;
    struct rpc_call *c = r->call;
    struct service *s = service_of(c);

    ASSERT(!r->is_waiting);
    rpc_call_uncharge(c, r->charged);
    if (st != ST_OK) {
        fail(r, st, status_text(st));
        return;
    }
    if (is_stream(c) && !budget_allows(rpc_call_memory(c),
                                       r->packed.size + RPC_HEAD_BYTES_MAX)) {
        fail(r, ST_RESPONSE_TOO_LARGE, rpc_call_report_over_share(c));
        return;
    }
    if (is_done) {
        finish(r);
        return;
    }
    if (is_stream(c) && r->packed.size > 0) {
        send_piece(c, &r->packed);
        cursor_sent(r->cursor);
    }
    if (!hold_memory(r)) {
        return;
    }
    if (is_stream(c)) {
        r->is_waiting = rpc_call_queued(c) > WINDOW_BYTES;
    } else if (r->charged > LARGE_BYTES && !r->is_large) {
        r->is_waiting = first_large(s, r->connection) != nullptr;
        r->is_large = true;
        TAILQ_INSERT_TAIL(&s->responses->large, r, link);
    }
    if (!r->is_waiting) {
        cursor_continue(r->cursor);
    }
}

/* A RangeStream sends nothing before response_start(), so its context is a
 * struct response here. */
void response_on_sent(struct rpc_call *c)
{
    resume(rpc_call_context(c));
}

struct cursor *response_start(struct rpc_call *c, const ProtobufCMessage *head,
                              Etcdserverpb__ResponseHeader **header,
                              int64_t revision, bool was_applied)
{
    static const uint8_t head_space[RPC_HEAD_BYTES_MAX];
    struct service *s = service_of(c);
    struct response *r = arena_alloc(rpc_call_arena(c), sizeof(*r));

    r->context = (struct call_context){cancel, was_applied};
    r->call = c;
    r->connection = rpc_call_connection(c);
    r->started_ms = node_now_ms(s->node);
    r->head = head;
    r->header = *header = service_header(c, revision);
    if (!is_stream(c)) {
        buffer_append(&r->packed, head_space, sizeof(head_space));
    }
    if (revision != 0) {
        kv_pin(applier_kv(s->applier), &r->pin);
    }
    r->cursor = cursor_new(&s->responses->cursors, r->connection,
                           rpc_call_arena(c), &r->packed, on_step, r);
    rpc_call_set_context(c, r);
    cursor_continue(r->cursor);
    return r->cursor;
}

void response_charge_memory(struct rpc_call *c)
{
    (void)hold_memory(rpc_call_context(c)); /* on failure, the call has ended */
}

size_t response_work_available(const struct service *s)
{
    size_t left = tasks_work_left(node_tasks(s->node));

    return left > SMALL_WORK ? left : SMALL_WORK;
}

void response_charge_work(const struct service *s, size_t work)
{
    if (work > SMALL_WORK) {
        tasks_spend(node_tasks(s->node), work);
    }
}

/* A read that waits in response_charge_or_defer(). It lives in the call's
 * arena. */
struct deferred_call {
    struct call_context context; /* must be first, for casts */
    struct deferred_read deferred;
    method_handler *serve;
};

static void cancel_deferred(struct call_context *context)
{
    task_dequeue(&((struct deferred_call *)context)->deferred.task);
}

static size_t serve_deferred(struct deferred_read *deferred)
{
    const struct deferred_call *t =
        CONTAINER_OF(deferred, struct deferred_call, deferred);

    t->serve(deferred->call, rpc_call_request(deferred->call));
    return 1; /* response_charge_or_defer() counts the rest */
}

bool response_charge_or_defer(struct rpc_call *c, size_t bytes,
                              method_handler *serve)
{
    const struct service *s = service_of(c);
    struct deferred_call *t = rpc_call_context(c);
    size_t work = bytes / WORK_UNIT_BYTES;

    if (t != nullptr || work <= response_work_available(s)) {
        response_charge_work(s, work);
        return true;
    }
    t = arena_alloc(rpc_call_arena(c), sizeof(*t));
    t->context.cancel = cancel_deferred;
    t->deferred = (struct deferred_read){.call = c, .read = serve_deferred};
    t->serve = serve;
    rpc_call_set_context(c, t);
    read_defer(&t->deferred);
    return false;
}

void response_send_range(struct rpc_call *c, const void *request)
{
    const Etcdserverpb__RangeRequest *rq = request;
    struct service *s = service_of(c);
    struct kv *kv = applier_kv(s->applier);
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT, *head;
    Etcdserverpb__RangeStreamResponse piece =
        ETCDSERVERPB__RANGE_STREAM_RESPONSE__INIT;
    size_t work = 0, work_max = response_work_available(s);

    if (rq->range_end.len > 0 && work_max > KV_INLINE_WORK_MAX) {
        /* Limit only a range of keys: a single key cannot be read
         * incrementally. */
        work_max = KV_INLINE_WORK_MAX;
    }
    if (kv_range(kv, rq, rpc_call_arena(c), &rs, &work, work_max)) {
        response_charge_work(s, work);
        rs.header = service_header(c, kv_revision(kv));
        piece.range_response = &rs;
        rpc_call_reply(c, is_stream(c) ? &piece.base : &rs.base);
        return;
    }
    /* Count the work of the failed kv_range() too. */
    response_charge_work(s, work < work_max ? work : work_max);
    head = arena_copy(rpc_call_arena(c), &rs, sizeof(rs));
    cursor_add_range(response_start(c, &head->base, &head->header, 0, false),
                     &(struct kv_read){.rq = rq});
}
