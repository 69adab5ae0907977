/* method.c - dispatches a request according to its row in the method table. */
#include "server/request/method.h"

#include "server/request/caller.h"
#include "server/request/read.h"
#include "server/state/access.h"

void method_add_table(const struct method_table *t, struct service_binding *b)
{
    for (const struct method *m = t->methods; m < t->methods + t->n; m++) {
        /* A method that bypassed the dispatch would get unchecked requests. */
        ASSERT(m->rpc.client_streams ? m->rpc.on_open == method_dispatch_stream
                                     : m->rpc.on_message == method_dispatch);
        /* A new method needs a row in server/state/access.c. */
        ASSERT(access_rule(m->rpc.request) != ACCESS_UNKNOWN);
        rpc_server_add(b->service->server, &m->rpc, 1, b);
    }
}

static bool is_range(const struct method *m)
{
    return m->rpc.request == &etcdserverpb__range_request__descriptor;
}

static bool is_stream(const struct method *m)
{
    return m->rpc.client_streams || m->rpc.server_streams;
}

static bool is_write(const struct method *m)
{
    return m->kind == METHOD_WRITE || m->kind == METHOD_FENCED;
}

enum status method_check_kind(struct rpc_call *c,
                              const ProtobufCMessage *request)
{
    const struct method *m = (const struct method *)rpc_call_method(c);
    bool serializable = request != nullptr && method_is_serializable(request);
    const struct call_metadata *md = &caller_of(c)->metadata;
    /* A learner serves a Range that needs no read index (CLU10), but not a
     * RangeStream (RST4). */
    bool is_local_range = is_range(m) && !m->rpc.server_streams &&
                          (serializable || md->has_min_revision);

    if (!is_write(m) && md->has_fence) {
        return ST_FENCE_NOT_SUPPORTED;
    }
    if (!is_write(m) && md->has_sequence) {
        return ST_SEQUENCE_NOT_SUPPORTED;
    }
    if (m->kind == METHOD_FENCED && !md->has_fence && !md->has_sequence) {
        return ST_INVALID_FENCE;
    }
    if (is_local_range && service_is_restricted(service_of(c))) {
        return ST_OK;
    }
    if (m->kind == METHOD_ANY_MEMBER) {
        return ST_OK;
    }
    /* etcd's Go client retries a unary call at another member when a learner
     * has rejected it. But it opens a watch again only after UNAVAILABLE. */
    if (is_stream(m) && service_is_joining(service_of(c))) {
        return ST_NOT_CAUGHT_UP;
    }
    return method_check_member(c);
}

void method_dispatch(struct rpc_call *c, const ProtobufCMessage *request)
{
    const struct method *m = (const struct method *)rpc_call_method(c);
    bool serializable = request != nullptr && method_is_serializable(request);
    enum status st = method_check_kind(c, request);

    /* A write counts as not applied until its command is proposed. */
    if (is_write(m) || m->proposes) {
        rpc_call_set_outcome(c, RPC_OUTCOME_NOT_APPLIED);
    }
    if (st != ST_OK) {
        /*
         * service_fail() is not used here because, as in etcd, these errors
         * keep their gRPC codes in all services.
         */
        rpc_call_fail(c, st);
        return;
    }
    st = m->check != nullptr ? m->check(c, request) : ST_OK;
    if (st != ST_OK) {
        service_fail(c, st, nullptr);
    } else if (m->kind == METHOD_READ && is_range(m)) {
        read_keys(c, serializable ? READ_SERIALIZABLE : READ_LINEARIZABLE,
                  m->handler);
    } else if (m->kind == METHOD_READ) {
        read_linearizable(c, request, m->handler);
    } else {
        m->handler(c, request);
    }
}

void method_dispatch_stream(struct rpc_call *c)
{
    method_dispatch(c, nullptr);
}

bool method_is_serializable(const ProtobufCMessage *request)
{
    return request->descriptor == &etcdserverpb__range_request__descriptor &&
           ((const Etcdserverpb__RangeRequest *)request)->serializable;
}

/*
 * Calls are not rejected as soon as the leader is lost, because a new one is
 * normally elected soon. A client whose watch was on the failed leader opens it
 * again here immediately. If that were rejected, the client would have to read
 * all its keys again. etcd's followers, too, assume that there is a leader for
 * an election timeout.
 */
enum status method_check_member(struct rpc_call *c)
{
    const struct service *s = service_of(c);

    if (service_is_restricted(s)) {
        return ST_NOT_SUPPORTED_FOR_LEARNER;
    }
    if (caller_of(c)->metadata.requires_leader &&
        node_check_stale(s->node) == ST_NO_LEADER) {
        return ST_NO_LEADER;
    }
    return ST_OK;
}
