/*
 * identity.c - all endpoints of a handle must belong to one cluster. Otherwise
 * a lock could get a second holder after a failover.
 *
 * Before its first call, a handle with several endpoints requests the cluster
 * id from all of them in parallel. An endpoint that is down cannot be compared
 * then. So each later request carries the id, and a pawld server of another
 * cluster rejects it. That also covers a single host name that resolves to
 * another cluster.
 *
 * These requests are called ID queries here. With more than
 * SEQUENTIAL_ENDPOINTS_MAX they also find the endpoints that respond: sending a
 * query opens the endpoint's circuit breaker, and a response closes it.
 */
#include "client/c/call/internal.h"

#include <inttypes.h>
#include <stdlib.h>

/* The comparison may take an eighth of the connect timeout or of the call
 * timeout, whichever is shorter. */
#define TIMEOUT_DIVISOR 8

static void on_query_end(struct attempt *a)
{
    /* An error from the server also shows that the endpoint responds. */
    bool has_responded = a->has_response || outcome_error(&a->outcome) != ST_OK;

    if (a->p->endpoints.n > SEQUENTIAL_ENDPOINTS_MAX && has_responded) {
        a->p->breakers[a->endpoint].open_until_ms = 0;
    }
}

static bool is_any_query_running(const struct pawl *p)
{
    for (size_t i = 0; p->id_queries != nullptr && i < p->endpoints.n; i++) {
        if (!p->id_queries[i].has_ended) {
            return true;
        }
    }
    return false;
}

/* The queries are AuthStatus requests, because that method needs no login. */
void identity_start_queries(struct pawl *p, uint64_t timeout_ms)
{
    static const Etcdserverpb__AuthStatusRequest m =
        ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    /*
     * A request that is pinned to an endpoint does not bind the handle to the
     * cluster that responds. The value of pinned is not used, because each
     * attempt has its own endpoint.
     */
    static const size_t pinned = 0;
    static const struct request request = {
        ETCD_REQUEST("Auth/AuthStatus", &m, auth_status),
        .endpoint = &pinned,
        .convert = header_convert,
    };

    if (is_any_query_running(p)) {
        return;
    }
    identity_stop_queries(p);
    p->id_queries = mem_alloc(p->endpoints.n, sizeof(*p->id_queries));
    for (size_t i = 0; i < p->endpoints.n; i++) {
        if (p->endpoints.n > SEQUENTIAL_ENDPOINTS_MAX) {
            breaker_trip(&p->breakers[i], clock_ms());
        }
        p->id_queries[i] = (struct attempt){.p = p,
                                            .request = &request,
                                            .endpoint = i,
                                            .timeout_ms = timeout_ms,
                                            .is_id_query = true,
                                            .on_end = on_query_end};
        attempt_start(&p->id_queries[i]);
    }
}

void identity_stop_queries(struct pawl *p)
{
    for (size_t i = 0; p->id_queries != nullptr && i < p->endpoints.n; i++) {
        attempt_stop(&p->id_queries[i]);
        free(p->id_queries[i].text);
        pawl_free(p->id_queries[i].result);
    }
    free(p->id_queries);
    p->id_queries = nullptr;
    pawl_prune(p);
}

/* A request is sent only after the server has begun to speak HTTP/2. */
static bool has_connected(const struct attempt *query)
{
    return query->has_response || query->outcome.maybe_processed;
}

/*
 * An endpoint that has not even completed its connection, while another one
 * has, is tried last. The first call would otherwise wait for it a second time.
 * A response is not required, because it needs a leader.
 */
static void avoid_unresponsive_endpoints(struct pawl *p)
{
    bool is_any_connected = false;

    for (size_t i = 0; i < p->endpoints.n; i++) {
        is_any_connected = is_any_connected || has_connected(&p->id_queries[i]);
    }
    if (!is_any_connected) {
        return;
    }
    for (size_t i = 0; i < p->endpoints.n; i++) {
        if (p->id_queries[i].outcome.code == GRPC_DEADLINE_EXCEEDED &&
            !has_connected(&p->id_queries[i])) {
            breaker_mark_unresponsive(&p->breakers[i], clock_ms());
        }
    }
}

static enum pawl_status compare(struct pawl *p)
{
    struct pawl_header first = {};
    const char *first_address = "";

    identity_start_queries(
        p,
        MIN(p->connect_timeout_ms, p->call_timeout_ms) / TIMEOUT_DIVISOR + 1);
    for (size_t i = 0; i < p->endpoints.n; i++) {
        const struct pawl_header *h;

        pawl_run_events(p, &p->id_queries[i].has_ended, nullptr);
        h = p->id_queries[i].result;
        if (h == nullptr) {
            continue; /* the query has failed */
        }
        if (first.cluster_id == 0) {
            first.cluster_id = h->cluster_id;
            first_address = p->endpoints.addresses[i];
        } else if (h->cluster_id != 0 && h->cluster_id != first.cluster_id) {
            return pawl_fail(p, PAWL_CLUSTER_ID_MISMATCH,
                             "the endpoints belong to different clusters: %s "
                             "is in cluster %" PRIx64
                             ", but %s is in cluster %" PRIx64,
                             first_address, first.cluster_id,
                             p->endpoints.addresses[i], h->cluster_id);
        }
    }
    avoid_unresponsive_endpoints(p);
    /*
     * If the handle is already bound to another cluster, its next request
     * fails.
     */
    (void)pawl_record_header(p, first);
    return pawl_succeed(p);
}

enum pawl_status pawl_compare_endpoints(struct pawl *p)
{
    enum pawl_status st = p->endpoints.n > 1 ? compare(p) : pawl_succeed(p);

    identity_stop_queries(p);
    p->endpoints_agree = st == PAWL_OK;
    return st;
}
