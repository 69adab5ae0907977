/*
 * cluster.c - status, figures and health of single endpoints.
 */
#include "client/internal.h"

#include <string.h>

#include "client/figures.h"
#include "pawl.pb-c.h"

static void *status_convert(const void *m)
{
    const Etcdserverpb__StatusResponse *from = m;
    struct pawl_endpoint_status_result *to = result_for(m, sizeof(*to));

    to->version = result_text(to, from->version);
    to->storage_version = result_text(to, from->storageversion);
    to->db_bytes = from->dbsize;
    to->db_bytes_in_use = from->dbsizeinuse;
    to->db_bytes_quota = from->dbsizequota;
    to->leader = from->leader;
    to->raft_index = from->raftindex;
    to->raft_term = from->raftterm;
    to->raft_applied_index = from->raftappliedindex;
    to->errors = result_texts(to, from->errors, from->n_errors);
    to->n_errors = from->n_errors;
    to->is_learner = from->islearner;
    return to;
}

/* Status and health are about the present: they do not retry until the timeout.
 * The second attempt is for a connection that broke since the last call. */
#define ENDPOINT_ATTEMPTS 2

enum pawl_status
pawl_endpoint_status(struct pawl *p, size_t endpoint,
                     struct pawl_endpoint_status_result **result)
{
    Etcdserverpb__StatusRequest m = ETCDSERVERPB__STATUS_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Maintenance/Status", &m, status),
        .retry = RETRY_IDEMPOTENT,
        .endpoint = &endpoint,
        .attempts_max = ENDPOINT_ATTEMPTS,
        .convert = status_convert,
    };

    return call_run_into(p, &r, result);
}

static void *figures_convert(const void *m)
{
    const Pawl__V1__FiguresResponse *from = m;
    struct pawl_figures *to = result_new(sizeof(*to));
    struct pawl_lag *lags = result_alloc(to, from->n_lags, sizeof(*lags));

    for (size_t i = 0; i < from->n_lags; i++) {
        lags[i] = (struct pawl_lag){from->lags[i]->member, from->lags[i]->ms};
    }
    to->pawl_version = result_text(to, from->pawl_version);
    to->level = from->level;
    to->cluster_level = from->cluster_level;
    to->requests = from->requests;
    to->disk_free_bytes = from->disk_free_bytes;
    to->locks_held = from->locks_held;
    to->locks_waiting = from->locks_waiting;
    to->oldest_wait_ms = from->oldest_wait_ms;
    to->lags = lags;
    to->n_lags = from->n_lags;
    return to;
}

enum pawl_status pawl_endpoint_figures(struct pawl *p, size_t endpoint,
                                       struct pawl_figures **result)
{
    Etcdserverpb__StatusRequest m = ETCDSERVERPB__STATUS_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Maintenance/Figures", &m, pawl__v1, figures),
        .retry = RETRY_IDEMPOTENT,
        .endpoint = &endpoint,
        .attempts_max = ENDPOINT_ATTEMPTS,
        .convert = figures_convert,
    };

    return call_run_into(p, &r, result);
}

static void *problems_convert(const void *m)
{
    const Pawl__V1__ClusterFiguresResponse *from = m;
    struct pawl_problems *to = result_new(sizeof(*to));
    struct pawl_problem *list =
        result_alloc(to, from->n_problems, sizeof(*list));

    for (size_t i = 0; i < from->n_problems; i++) {
        const Pawl__V1__Problem *one = from->problems[i];
        unsigned severity = (unsigned)one->severity; /* may be a later one */

        list[i] = (struct pawl_problem){
            .severity = severity < PAWL_SEVERITY_ERROR
                            ? (enum pawl_severity)severity
                            : PAWL_SEVERITY_ERROR,
            .check = result_text(to, one->check),
            .member = one->member,
            .title = result_text(to, one->title),
            .advice = result_text(to, one->advice),
        };
    }
    to->list = list;
    to->n = from->n_problems;
    return to;
}

enum pawl_status pawl_endpoint_problems(struct pawl *p, size_t endpoint,
                                        struct pawl_problems **result)
{
    Etcdserverpb__StatusRequest m = ETCDSERVERPB__STATUS_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Maintenance/ClusterFigures", &m, pawl__v1,
                cluster_figures),
        .retry = RETRY_IDEMPOTENT,
        .endpoint = &endpoint,
        .attempts_max = ENDPOINT_ATTEMPTS,
        .convert = problems_convert,
    };

    return call_run_into(p, &r, result);
}

enum pawl_status pawl_endpoint_health(struct pawl *p, size_t endpoint,
                                      uint64_t *took_us)
{
    Etcdserverpb__RangeRequest m = ETCDSERVERPB__RANGE_REQUEST__INIT;
    uint64_t start = clock_us();
    enum pawl_status st;
    const struct request r = {
        ETCD_REQUEST("KV/Range", &m, range),
        .retry = RETRY_IDEMPOTENT,
        .endpoint = &endpoint,
        .attempts_max = ENDPOINT_ATTEMPTS,
    };

    m.key = bytes_to(pawl_text("health"));
    st = call_run_into(p, &r, NULL);
    if (took_us != NULL) {
        *took_us = endpoint < p->endpoints.n ? clock_us() - start : 0;
    }
    /* "Permission denied" needs a quorum as well, so the endpoint is healthy.
     */
    return st == PAWL_DENIED ? pawl_fail(p, PAWL_OK, "%s", "") : st;
}
