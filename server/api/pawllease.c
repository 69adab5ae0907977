/*
 * pawllease.c - pawl.v1.Lease. etcd's service of that name is in lease.c.
 *
 * One Renew call renews many leases. Each lease has its own query to the node,
 * so it cannot fail the others, or delay them for long. The queries are started
 * in the order of the request, as far as the limits of lease.h allow. The call
 * ends in one of these ways:
 *
 * - All queries have succeeded. It responds.
 * - A query fails, or none ends for STALL_MS, after another one has succeeded.
 *   It responds with the results that it has.
 * - A query fails before any has succeeded. The call fails with that status.
 *
 * Clients treat the response as a liveness signal, so results that have waited
 * for other queries are sent only if the member is still in sync; otherwise
 * they do not count.
 */
#include <stdlib.h>

#include "pawl.pb-c.h"
#include "server/api/lease.h"
#include "server/base/deadline.h"
#include "server/base/looptimer.h"
#include "server/node/lease.h"
#include "server/node/read.h"
#include "server/request/authorize.h"
#include "server/request/caller.h"
#include "server/request/read.h"

/* A call of this size fits into BUDGET_OWN_BYTES. */
#define LEASES_MAX 1000
/* The TTL in the response for a lease that may or may not have been renewed. */
#define NOT_CONFIRMED (-1)
/* A call that has some results responds if it gets no more for this time. */
#define STALL_MS 200

/* The query for one lease, while the node serves it. */
struct renewal {
    struct node_lease_query query; /* must be first, for casts */
    LIST_ENTRY(renewal) link;
    struct renew_call *owner;
    int64_t *result; /* its element of owner->ttls */
};

/* The state of a Renew call. It lives in the call's arena. */
struct renew_call {
    struct call_context context; /* must be first, for casts */
    struct rpc_call *call;
    const Pawl__V1__RenewRequest *request;
    struct keep_alives *all; /* its n_started includes this call's queries */
    int64_t
        /* In seconds, for each lease of the request; 0 if it does not exist. */
        *ttls;
    size_t next; /* the first lease that is not started */
    LIST_HEAD(, renewal) started;
    size_t n_started;    /* the length of that list */
    struct task starter; /* starts more queries when earlier ones have ended */
    bool has_result;     /* a query has succeeded */
    struct looptimer *stall_timer; /* runs if has_result; otherwise NULL */
    bool has_new_result;           /* since that timer last fired */
    bool has_rejection; /* the audit log has a rejection of the call */
};

static bool has_unstarted(const struct renew_call *rc)
{
    return rc->next < rc->request->n_leases;
}

static void renewal_free(struct renewal *r)
{
    ASSERT(r->owner->n_started > 0);
    ASSERT(r->owner->all->n_started >= r->owner->n_started);
    LIST_REMOVE(r, link);
    r->owner->n_started--;
    r->owner->all->n_started--;
    rpc_call_uncharge(r->owner->call, sizeof(*r));
    free(r);
}

/* Stops all work of the call. It runs exactly once, however the call ends. */
static void cancel(struct call_context *context)
{
    struct renew_call *rc = (struct renew_call *)context;
    struct renewal *r, *next;

    for (r = LIST_FIRST(&rc->started); r != nullptr; r = next) {
        next = LIST_NEXT(r, link);
        node_lease_cancel(&r->query);
        renewal_free(r);
    }
    ASSERT(rc->n_started == 0);
    task_dequeue(&rc->starter);
    looptimer_free(rc->stall_timer);
    rpc_call_set_context(rc->call, nullptr);
}

static void respond(struct renew_call *rc)
{
    Pawl__V1__RenewResponse rs = PAWL__V1__RENEW_RESPONSE__INIT;

    cancel(&rc->context);
    rs.header = service_header_now(rc->call);
    rs.ttls = rc->ttls;
    rs.n_ttls = rc->request->n_leases;
    rpc_call_reply(rc->call, &rs.base);
}

/* Returns true if the call may send a partial response now, although its last
 * query has not succeeded. */
static bool may_respond_in_part(const struct renew_call *rc)
{
    return rc->has_result && node_is_in_sync(service_of(rc->call)->node);
}

/*
 * Sends a partial response, if that is allowed and no renewal has completed
 * since this timer last fired.
 */
static void respond_if_stalled(void *context)
{
    struct renew_call *rc = context;
    /* Without a started query, the call waits only for its own task. */
    bool is_stalled = !rc->has_new_result && rc->n_started > 0;

    rc->has_new_result = false;
    if (is_stalled && may_respond_in_part(rc)) {
        respond(rc);
    }
}

/* Continues a call after a query has succeeded that was not its last one. */
static void wait_for_more(struct renew_call *rc)
{
    const struct service *s = service_of(rc->call);

    if (!rc->has_result) {
        ASSERT(rc->stall_timer == nullptr);
        rc->stall_timer =
            looptimer_new(rpc_loop_base(s->loop), respond_if_stalled, rc);
        looptimer_repeat(rc->stall_timer,
                         deadline_scaled_ms(STALL_MS, s->config.election_ms));
    }
    rc->has_result = rc->has_new_result = true;
    if (has_unstarted(rc)) {
        task_wake(node_tasks(s->node), &rc->starter);
    }
}

static void renewal_done(struct node_lease_query *q, enum status st,
                         int64_t ttl_s, int64_t granted_ttl_s)
{
    struct renewal *r = (struct renewal *)q;
    struct renew_call *rc = r->owner;
    bool is_complete;

    if (st == ST_OK && q->renew) {
        *r->result = ttl_s;
    } else if (st == ST_OK && granted_ttl_s == 0) {
        /* The user may not renew it, but it does not exist anyway. */
        *r->result = 0;
    }
    renewal_free(r);
    is_complete = rc->n_started == 0 && !has_unstarted(rc);
    if (st != ST_OK && !may_respond_in_part(rc)) {
        cancel(&rc->context);
        rpc_call_fail(rc->call, st);
    } else if (st != ST_OK || is_complete) {
        respond(rc);
    } else {
        wait_for_more(rc);
    }
}

/* Checks the permission for one lease, as for a keepalive. The audit log gets
 * the first rejection of a call. */
static bool may_renew(struct renew_call *rc, int64_t lease)
{
    Etcdserverpb__LeaseKeepAliveRequest rq =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    enum status st;

    rq.id = lease;
    st = caller_check(rc->call, &rq.base);
    if (st != ST_OK && !rc->has_rejection) {
        rc->has_rejection = true;
        authorizer_record_rejection(rc->call, &rq.base, st);
    }
    return st == ST_OK;
}

/* The first few queries of a call always start. Further ones need capacity at
 * the node, and in the memory of the client: see lease.h. */
static bool can_start(const struct renew_call *rc)
{
    bool node_has_capacity =
        rc->n_started + rc->all->n_started < STARTED_KEEP_ALIVES_MAX;

    if (!has_unstarted(rc)) {
        return false;
    }
    if (rc->n_started < OWN_KEEP_ALIVES) {
        return true;
    }
    return node_has_capacity &&
           budget_allows(rpc_call_memory(rc->call), BUDGET_OWN_BYTES);
}

/* Without the permission, the query only finds out whether the lease exists. */
static void start_next(struct renew_call *rc)
{
    struct renewal *r = mem_alloc(1, sizeof(*r));

    ASSERT(has_unstarted(rc));
    (void)rpc_call_charge(rc->call, sizeof(*r)); /* can_start() has decided */
    r->owner = rc;
    r->result = &rc->ttls[rc->next];
    r->query.id = rc->request->leases[rc->next++];
    r->query.renew = may_renew(rc, r->query.id);
    r->query.needs_in_sync = true;
    r->query.read.give_up_ms = service_give_up_ms(rc->call);
    r->query.done = renewal_done;
    LIST_INSERT_HEAD(&rc->started, r, link);
    rc->n_started++;
    rc->all->n_started++;
    node_lease_query(service_of(rc->call)->node, &r->query);
}

/* The task that starts further renewals, up to work_max of them. */
static size_t start_more(struct task *t, size_t work_max)
{
    struct renew_call *rc = CONTAINER_OF(t, struct renew_call, starter);
    size_t work = 0;

    for (; work < work_max && can_start(rc); work++) {
        start_next(rc);
    }
    if (work > 0) { /* The new queries need another loop iteration. */
        task_wake(node_tasks(service_of(rc->call)->node), t);
    }
    return work;
}

static enum status check_renew(struct rpc_call *c, const void *m)
{
    if (((const Pawl__V1__RenewRequest *)m)->n_leases > LEASES_MAX) {
        rpc_call_set_detail(c,
                            "at most 1000 leases can be renewed per request");
        return ST_REQUEST_TOO_LARGE;
    }
    return ST_OK;
}

static void start_call(struct rpc_call *c, const void *m)
{
    const Pawl__V1__RenewRequest *rq = m;
    struct renew_call *rc = arena_alloc(rpc_call_arena(c), sizeof(*rc));

    rc->context.cancel = cancel;
    rc->call = c;
    rc->request = rq;
    rc->all = service_state(c);
    rc->starter.step = start_more;
    if (rq->n_leases == 0) {
        respond(rc);
        return;
    }
    rc->ttls = arena_alloc(rpc_call_arena(c), rq->n_leases * sizeof(int64_t));
    for (size_t i = 0; i < rq->n_leases; i++) {
        rc->ttls[i] = NOT_CONFIRMED;
    }
    rpc_call_set_context(c, rc);
    while (can_start(rc)) {
        start_next(rc);
    }
}

/* The whole call waits until the member is in sync, so that may_renew() sees
 * up-to-date permissions. */
static void on_renew(struct rpc_call *c, const void *m)
{
    read_when_in_sync(c, m, start_call);
}

static const struct method methods[] = {
    METHOD("/pawl.v1.Lease/Renew", pawl__v1__renew_request, METHOD_VOTER,
           check_renew, on_renew),
};

const struct method_table pawl_lease_service = {methods, ARRAY_LENGTH(methods)};
