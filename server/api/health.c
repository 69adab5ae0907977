/*
 * health.c - grpc.health.v1.Health, for load balancers.
 *
 * The status is SERVING while this member has a leader, is in sync, and its
 * disk is not stalled. Only the empty service name, which stands for the whole
 * server, has a status. server/node/read.h explains "in sync" and "stale".
 */
#include "server/api/health.h"

#include "server/node/read.h"
#include "server/node/recovery.h"

/* A Check call that waits for the status. It lives in the call's arena. */
struct health_check {
    struct call_context context; /* must be first, for casts */
    struct node_read read;
    struct rpc_call *call;
};

/* A Watch call for the empty service name. It lives in the call's arena. */
struct health_watch {
    LIST_ENTRY(health_watch) link;
    struct rpc_call *call;
    serving_status sent; /* the last status, or UNKNOWN before the first */
};

#define STATUS(x) GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__##x

/* Returns UNKNOWN while the member waits for a confirmation that it is in sync.
 * That status is never sent. */
static serving_status find_status(const struct service *s)
{
    bool has_leader = raft_leader(node_raft(s->node)) != 0;

    node_stay_in_sync(s->node);
    if (!has_leader || node_disk_fault(s->node) != nullptr ||
        node_check_stale(s->node) != ST_OK) {
        return STATUS(NOT_SERVING);
    }
    return node_is_in_sync(s->node) ? STATUS(SERVING) : STATUS(UNKNOWN);
}

static Grpc__Health__V1__HealthCheckResponse
response_with(serving_status status)
{
    Grpc__Health__V1__HealthCheckResponse rs =
        GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;

    ASSERT(status != STATUS(UNKNOWN));
    rs.status = status;
    return rs;
}

/* A learner is rejected, unless it is a read replica. This check replaces
 * method_check_member(), which would fail a call without a leader. Here the
 * client must get the status NOT_SERVING instead. */
static enum status check_not_restricted(struct rpc_call *c, const void *m)
{
    (void)m;
    return service_is_restricted(service_of(c)) ? ST_NOT_SUPPORTED_FOR_LEARNER
                                                : ST_OK;
}

/* ---- Check --------------------------------------------------------------- */

static void reply(struct rpc_call *c, serving_status status)
{
    Grpc__Health__V1__HealthCheckResponse rs = response_with(status);

    rpc_call_set_context(c, nullptr);
    rpc_call_reply(c, &rs.base);
}

static void on_in_sync(struct node_read *r, enum status st)
{
    reply(CONTAINER_OF(r, struct health_check, read)->call,
          st == ST_OK ? STATUS(SERVING) : STATUS(NOT_SERVING));
}

static void cancel_check(struct call_context *context)
{
    node_read_cancel(&((struct health_check *)context)->read);
}

static void on_check(struct rpc_call *c, const void *m)
{
    const Grpc__Health__V1__HealthCheckRequest *rq = m;
    struct health_check *check;
    serving_status status;

    /* pawl's clients check a member's health by asking for an unknown service.
     * A health check must not cause a request to the leader, which
     * find_status() may send. */
    if (rq->service[0] != '\0') {
        rpc_call_finish(c, GRPC_NOT_FOUND, "unknown service");
        return;
    }
    status = find_status(service_of(c));
    if (status != STATUS(UNKNOWN)) {
        reply(c, status);
        return;
    }
    check = arena_alloc(rpc_call_arena(c), sizeof(*check));
    check->context.cancel = cancel_check;
    check->read.done = on_in_sync;
    check->call = c;
    rpc_call_set_context(c, check);
    node_await_in_sync(service_of(c)->node, &check->read);
}

/* ---- Watch --------------------------------------------------------------- */

static void send_status(struct rpc_call *c, serving_status status)
{
    Grpc__Health__V1__HealthCheckResponse rs = response_with(status);

    rpc_call_send(c, &rs.base);
}

static void send_if_changed(struct health_watch *w, serving_status status)
{
    if (status != STATUS(UNKNOWN) && status != w->sent) {
        w->sent = status;
        send_status(w->call, status);
    }
}

static void on_watch(struct rpc_call *c, const void *m)
{
    const Grpc__Health__V1__HealthCheckRequest *rq = m;
    struct health_watches *hw = service_state(c);
    struct health_watch *w;

    if (rq->service[0] != '\0') {
        send_status(c, STATUS(SERVICE_UNKNOWN)); /* the call stays open */
        return;
    }
    w = arena_alloc(rpc_call_arena(c), sizeof(*w));
    w->call = c;
    LIST_INSERT_HEAD(&hw->all, w, link);
    rpc_call_set_context(c, w);
    send_if_changed(w, find_status(service_of(c)));
    if (w->sent != hw->sent) { /* the calls no longer have the same status */
        hw->sent = STATUS(UNKNOWN);
    }
}

static void on_watch_close(struct rpc_call *c)
{
    struct health_watch *w = rpc_call_context(c);

    if (w != nullptr) {
        LIST_REMOVE(w, link);
    }
}

void health_watches_tick(struct health_watches *hw, const struct service *s)
{
    serving_status status;
    struct health_watch *w;

    /*
     * find_status() keeps the member in sync, which costs read index requests.
     */
    if (LIST_EMPTY(&hw->all)) {
        return;
    }
    status = find_status(s);
    if (status == hw->sent) {
        return;
    }
    hw->sent = status;
    LIST_FOREACH(w, &hw->all, link)
    {
        send_if_changed(w, status);
    }
}

void health_watches_stop(struct health_watches *hw)
{
    struct health_watch *w;

    while ((w = LIST_FIRST(&hw->all)) != nullptr) {
        LIST_REMOVE(w, link);
        rpc_call_fail(w->call, ST_STOPPED);
    }
}

static const struct method methods[] = {
    METHOD("/grpc.health.v1.Health/Check",
           grpc__health__v1__health_check_request, METHOD_ANY_MEMBER,
           check_not_restricted, on_check),
    METHOD_WITH("/grpc.health.v1.Health/Watch",
                grpc__health__v1__health_check_request, METHOD_ANY_MEMBER,
                check_not_restricted, on_watch, .server_streams = true,
                .on_message = method_dispatch, .on_close = on_watch_close),
};

const struct method_table health_service = {methods, ARRAY_LENGTH(methods)};
