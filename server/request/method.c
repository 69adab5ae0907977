/*
 * method.c - takes a request through its row of the method table.
 */
#include "server/request/method.h"

#include "proto/base/bytes.h"
#include "proto/base/text.h"
#include "server/request/session.h"
#include "server/request/write.h"

/* A call that finds no leader fails this long before its deadline. So the
 * client still receives the reason, and learns that a write was not applied. */
#define RESPONSE_MS 200

#define MIN_REVISION "pawl-min-revision"

/* A call that waits for a read index or a revision. In the call's arena. */
struct read_call {
    struct call_context context; /* first */
    struct node_read read;
    struct rpc_call *call;
    const void *request;
    method_handler *serve;
};

void service_add(struct service *s, struct rpc_server *server,
                 const struct method *methods, size_t n)
{
    for (const struct method *m = methods; m < methods + n; m++) {
        /* Otherwise its requests would not be checked. */
        ASSERT(m->rpc.client_streams ? m->rpc.on_open == service_dispatch_stream
                                     : m->rpc.on_message == service_dispatch);
        rpc_server_add(server, &m->rpc, 1, s);
    }
}

static bool is_range(const struct method *m)
{
    return m->rpc.request == &etcdserverpb__range_request__descriptor;
}

static bool is_write(const struct method *m)
{
    return m->kind == METHOD_WRITE || m->kind == METHOD_GUARDED;
}

static enum status check_kind(const struct method *m, struct rpc_call *c,
                              bool serializable)
{
    const struct service *s = rpc_call_service(c);
    bool has_fence = service_has_fence(c);

    if (has_fence && !is_write(m)) {
        return ST_CANNOT_FENCE;
    }
    if (!is_write(m) && service_has_sequence(c)) {
        return ST_CANNOT_SEQUENCE;
    }
    if (m->kind == METHOD_GUARDED && !has_fence && !service_has_sequence(c)) {
        return ST_BAD_FENCE;
    }
    /* A learner serves a Range that needs no read index (CLU10), but no
     * RangeStream (RST4). */
    if (is_range(m) && !m->rpc.server_streams &&
        (serializable ||
         rpc_call_metadata(c, MIN_REVISION, &(struct slice){0})) &&
        service_is_restricted(s)) {
        return ST_OK;
    }
    return m->kind == METHOD_ANY_MEMBER ? ST_OK : service_check(s, c);
}

bool service_is_serializable(const ProtobufCMessage *request)
{
    return request->descriptor == &etcdserverpb__range_request__descriptor &&
           ((const Etcdserverpb__RangeRequest *)request)->serializable;
}

void service_dispatch(struct rpc_call *c, const ProtobufCMessage *request)
{
    const struct method *m = (const struct method *)rpc_call_method(c);
    bool serializable = request != NULL && service_is_serializable(request);
    enum status st = check_kind(m, c, serializable);

    if (is_write(m)) { /* until its command is proposed */
        rpc_call_set_outcome(c, RPC_OUTCOME_NOT_APPLIED);
    }
    if (st != ST_OK) {
        rpc_call_fail(c, st); /* never with the code Unknown, as in etcd */
        return;
    }
    st = m->check != NULL ? m->check(c, request) : ST_OK;
    if (st != ST_OK) {
        service_fail(c, st, NULL);
    } else if (m->kind == METHOD_READ && is_range(m)) {
        service_read_keys(c, request, serializable, m->handler);
    } else if (m->kind == METHOD_READ) {
        service_read(c, request, false, m->handler);
    } else {
        m->handler(c, request);
    }
}

void service_dispatch_stream(struct rpc_call *c)
{
    service_dispatch(c, NULL);
}

/* ---- checks -------------------------------------------------------------- */

bool service_requires_leader(const struct rpc_call *c)
{
    struct slice value;

    return rpc_call_metadata(c, "hasleader", &value) && slice_is(value, "true");
}

enum status service_check(const struct service *s, struct rpc_call *c)
{
    if (service_is_restricted(s)) {
        return ST_NOT_SUPPORTED_FOR_LEARNER;
    }
    if (service_requires_leader(c) && service_is_leaderless(s)) {
        return ST_NO_LEADER;
    }
    return ST_OK;
}

enum status service_check_size(struct rpc_call *c, size_t request_bytes)
{
    const struct service *s = rpc_call_service(c);
    size_t bytes_max = s->config.request_bytes_max;

    if (request_bytes <= bytes_max) {
        return ST_OK;
    }
    rpc_call_set_detail(
        c, arena_printf(rpc_call_arena(c),
                        "%zu bytes, at most %zu: see --max-request-bytes",
                        request_bytes, bytes_max));
    return ST_REQUEST_TOO_LARGE;
}

enum status service_check_request_size(struct rpc_call *c, const void *request)
{
    (void)request; /* as it was received */
    return service_check_size(c, rpc_call_request_bytes(c));
}

/* ---- responses ----------------------------------------------------------- */

Etcdserverpb__ResponseHeader *
service_header(const struct service *s, struct rpc_call *c, int64_t revision)
{
    Etcdserverpb__ResponseHeader *h =
        arena_alloc(rpc_call_arena(c), sizeof(*h));

    service_fill_header(s, h, revision);
    return h;
}

void service_fill_header(const struct service *s,
                         Etcdserverpb__ResponseHeader *h, int64_t revision)
{
    etcdserverpb__response_header__init(h);
    h->cluster_id = s->config.cluster_id;
    h->member_id = s->config.member_id;
    h->revision = revision;
    h->raft_term = raft_current_term(node_raft(s->node));
}

static bool starts_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

void service_fail(struct rpc_call *c, enum status st, const char *text)
{
    const char *path = rpc_call_path(c);
    bool is_unknown =
        starts_with(path, "/v3lockpb.") || starts_with(path, "/v3electionpb.");

    if (is_unknown && status_code(st) != GRPC_UNAVAILABLE) {
        rpc_call_finish(c, GRPC_UNKNOWN, text != NULL ? text : status_text(st));
    } else {
        rpc_call_fail_with(c, st, text);
    }
}

/* ---- calls that wait ----------------------------------------------------- */

uint64_t service_give_up_ms(const struct rpc_call *c)
{
    uint64_t deadline_ms = rpc_call_deadline(c);

    return deadline_ms > RESPONSE_MS ? deadline_ms - RESPONSE_MS : 0;
}

void service_closed(struct rpc_call *c)
{
    struct call_context *w = rpc_call_context(c);

    if (w != NULL) {
        w->cancel(w);
    }
}

static void cancel_read(struct call_context *context)
{
    node_read_cancel(&((struct read_call *)context)->read);
}

static void serve_or_fail(struct rpc_call *c, const void *request,
                          enum status st, method_handler *serve)
{
    if (st == ST_OK) {
        serve(c, request);
    } else {
        service_fail(c, st, NULL);
    }
}

static void read_done(struct node_read *r, enum status st)
{
    struct read_call *rc = CONTAINER_OF(r, struct read_call, read);

    rpc_call_set_context(rc->call, NULL);
    serve_or_fail(rc->call, rc->request, st, rc->serve);
}

static struct node_read *read_call_new(struct rpc_call *c, const void *request,
                                       method_handler *serve)
{
    struct read_call *rc = arena_alloc(rpc_call_arena(c), sizeof(*rc));

    rc->context.cancel = cancel_read;
    rc->read.done = read_done;
    rc->read.give_up_ms = service_give_up_ms(c);
    rc->call = c;
    rc->request = request;
    rc->serve = serve;
    rpc_call_set_context(c, rc);
    return &rc->read;
}

void service_read(struct rpc_call *c, const void *request, bool serializable,
                  method_handler *serve)
{
    struct service *s = rpc_call_service(c);

    ASSERT(!rpc_call_method(c)->client_streams);
    if (serializable) {
        serve_or_fail(c, request, service_check_local(s), serve);
        return;
    }
    node_read(s->node, read_call_new(c, request, serve));
}

void service_read_keys(struct rpc_call *c, const void *request,
                       bool serializable, method_handler *serve)
{
    struct service *s = rpc_call_service(c);
    struct slice text;
    uint64_t revision;

    if (!rpc_call_metadata(c, MIN_REVISION, &text)) {
        service_read(c, request, serializable, serve);
    } else if (!text_to_number(text, 10, &revision) || revision > INT64_MAX) {
        rpc_call_fail(c, ST_BAD_MIN_REVISION);
    } else if (kv_revision(applier_kv(s->applier)) >= (int64_t)revision &&
               applier_is_settled(s->applier)) {
        service_read(c, request, true, serve);
    } else {
        node_read_revision(s->node, read_call_new(c, request, serve),
                           (int64_t)revision);
    }
}
