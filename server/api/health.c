/*
 * health.c - grpc.health.v1.Health, for load balancers.
 *
 * The status is SERVING while this member has a leader, which needs a quorum.
 * Only the empty service name, which stands for the whole server, has a status.
 */
#include "etcd/health.pb-c.h"
#include "server/api/services.h"
#include "server/base/looptimer.h"
#include "server/node/recovery.h"

#define WATCH_MS 500 /* how often the status is checked for a Watch */

/* A call of Watch. In the call's arena. */
struct watch {
    struct looptimer *timer;
    struct rpc_call *call;
    bool known; /* the request has the empty service name */
    Grpc__Health__V1__HealthCheckResponse__ServingStatus sent;
};

#define STATUS(x) GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__##x

static Grpc__Health__V1__HealthCheckResponse health_of(const struct service *s)
{
    Grpc__Health__V1__HealthCheckResponse rs =
        GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;
    bool serves =
        raft_leader(node_raft(s->node)) != 0 && !node_disk_is_stalled(s->node);

    rs.status = serves ? STATUS(SERVING) : STATUS(NOT_SERVING);
    return rs;
}

/* This check replaces method_check_member(), which would fail a call without a
 * leader. Here the client must get the status NOT_SERVING instead. */
static enum status check_voter(struct rpc_call *c, const void *m)
{
    (void)m;
    return service_is_restricted(service_of(c)) ? ST_NOT_SUPPORTED_FOR_LEARNER
                                                : ST_OK;
}

static void on_check(struct rpc_call *c, const void *m)
{
    const Grpc__Health__V1__HealthCheckRequest *rq = m;
    Grpc__Health__V1__HealthCheckResponse rs = health_of(service_of(c));

    if (rq->service[0] != '\0') {
        rpc_call_finish(c, GRPC_NOT_FOUND, "unknown service");
    } else {
        rpc_call_reply(c, &rs.base);
    }
}

/* ---- Watch --------------------------------------------------------------- */

/* Sends the status if it differs from the last one that was sent. */
static void send_if_changed(void *context)
{
    struct watch *w = context;
    Grpc__Health__V1__HealthCheckResponse rs = health_of(service_of(w->call));

    if (!w->known) {
        rs.status = STATUS(SERVICE_UNKNOWN);
    }
    if (rs.status != w->sent) {
        w->sent = rs.status;
        rpc_call_send(w->call, &rs.base);
    }
}

static void on_watch(struct rpc_call *c, const void *m)
{
    const Grpc__Health__V1__HealthCheckRequest *rq = m;
    struct service *s = service_of(c);
    struct watch *w = arena_alloc(rpc_call_arena(c), sizeof(*w));

    *w = (struct watch){.call = c, .known = rq->service[0] == '\0'};
    w->timer = looptimer_new(rpc_loop_base(s->loop), send_if_changed, w);
    rpc_call_set_context(c, w);
    looptimer_repeat(w->timer, WATCH_MS);
    send_if_changed(w);
}

static void on_watch_close(struct rpc_call *c)
{
    struct watch *w = rpc_call_context(c);

    if (w != NULL) {
        looptimer_free(w->timer);
    }
}

static const struct method methods[] = {
    METHOD("/grpc.health.v1.Health/Check",
           grpc__health__v1__health_check_request, METHOD_ANY_MEMBER,
           check_voter, on_check),
    METHOD_WITH("/grpc.health.v1.Health/Watch",
                grpc__health__v1__health_check_request, METHOD_ANY_MEMBER,
                check_voter, on_watch, .server_streams = true,
                .on_message = method_dispatch, .on_close = on_watch_close),
};

const struct method_table health_service = {methods, ARRAY_LENGTH(methods)};
