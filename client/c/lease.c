/*
 * lease.c - leases: grant, keepalive, revoke, time to live, list.
 */
#include "client/c/internal.h"

#include <inttypes.h>
#include <string.h>

#include "proto/base/bytes.h"

static void *grant_convert(const void *m)
{
    const Etcdserverpb__LeaseGrantResponse *from = m;
    struct pawl_lease_result *to = result_for(m, sizeof(*to));

    to->lease = from->id;
    to->ttl_s = from->ttl;
    return to;
}

/* metadata is one item, or NULL. */
static enum pawl_status grant(struct pawl *p, int64_t ttl_s, int64_t lease,
                              const struct rpc_metadata *metadata,
                              struct pawl_lease_result **result)
{
    Etcdserverpb__LeaseGrantRequest m = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Lease/LeaseGrant", &m, lease_grant),
        /* A grant without an id may be retried: the caller gets the id of the
         * second lease, and the first lease expires. */
        .retry = lease == 0 ? RETRY_IDEMPOTENT : RETRY_IF_NOT_APPLIED,
        .has_effect = true,
        .sequence = lease == 0 ? SEQUENCE_NONE : SEQUENCE_OPEN,
        .metadata = metadata,
        .n_metadata = metadata != nullptr,
        .convert = grant_convert,
    };

    m.ttl = ttl_s;
    m.id = lease;
    return call_run_into(p, &r, result);
}

enum pawl_status pawl_lease_grant(struct pawl *p, int64_t ttl_s, int64_t lease,
                                  struct pawl_lease_result **result)
{
    return grant(p, ttl_s, lease, nullptr, result);
}

enum pawl_status lease_grant_single_use(struct pawl *p, int64_t ttl_s,
                                        struct pawl_lease_result **result)
{
    const struct rpc_metadata mark = {"pawl-single-use", slice_of_text("true")};

    return grant(p, ttl_s, 0, &mark, result);
}

static void *renew_convert(const void *m)
{
    const Etcdserverpb__LeaseKeepAliveResponse *from = m;
    struct pawl_lease_result *to = result_for(m, sizeof(*to));

    to->lease = from->id;
    to->ttl_s = from->ttl;
    return to;
}

enum pawl_status pawl_lease_keepalive(struct pawl *p, int64_t lease,
                                      struct pawl_lease_result **result)
{
    Etcdserverpb__LeaseKeepAliveRequest m =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    struct pawl_lease_result *renewed;
    enum pawl_status st;
    const struct request r = {
        ETCD_REQUEST("Lease/LeaseKeepAlive", &m, lease_keep_alive),
        .retry = RETRY_IDEMPOTENT,
        .renewal_ms = p->call_timeout_ms / 3,
        .convert = renew_convert,
    };

    result_give(nullptr, result);
    m.id = lease;
    st = call_run_into(p, &r, &renewed);
    if (st == PAWL_OK && renewed->ttl_s <= 0) {
        /* The server responds with a TTL of 0 if it does not have the lease. */
        pawl_free(renewed);
        return pawl_fail(p, PAWL_NOT_FOUND, "%s",
                         status_text(ST_LEASE_NOT_FOUND));
    }
    result_give(renewed, result);
    return st;
}

enum pawl_status pawl_lease_revoke(struct pawl *p, int64_t lease,
                                   struct pawl_header **result)
{
    Etcdserverpb__LeaseRevokeRequest m =
        ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Lease/LeaseRevoke", &m, lease_revoke),
        .retry = RETRY_IDEMPOTENT,
        .has_effect = true,
        /*
         * A sequence number keeps a delayed attempt from revoking a later lease
         * with the same id.
         */
        .sequence = SEQUENCE_IF_OPEN,
        .done_if = CAUSE_NO_LEASE,
        .convert = header_convert,
    };

    m.id = lease;
    return call_run_into(p, &r, result);
}

static void *inspect_convert(const void *m)
{
    const Etcdserverpb__LeaseTimeToLiveResponse *from = m;
    struct pawl_lease_info *to = result_for(m, sizeof(*to));
    struct pawl_bytes *keys = result_alloc(to, from->n_keys, sizeof(*keys));

    for (size_t i = 0; i < from->n_keys; i++) {
        keys[i] = result_bytes(to, from->keys[i]);
    }
    to->lease = from->id;
    to->ttl_s = from->ttl;
    to->granted_ttl_s = from->grantedttl;
    to->keys = keys;
    to->n_keys = from->n_keys;
    return to;
}

enum pawl_status pawl_lease_time_to_live(struct pawl *p, int64_t lease,
                                         bool keys,
                                         struct pawl_lease_info **result)
{
    Etcdserverpb__LeaseTimeToLiveRequest m =
        ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Lease/LeaseTimeToLive", &m, lease_time_to_live),
        .retry = RETRY_IDEMPOTENT,
        .convert = inspect_convert,
    };

    m.id = lease;
    m.keys = keys;
    return call_run_into(p, &r, result);
}

static void *list_convert(const void *m)
{
    const Etcdserverpb__LeaseLeasesResponse *from = m;
    struct pawl_lease_list_result *to = result_for(m, sizeof(*to));
    int64_t *leases = result_alloc(to, from->n_leases, sizeof(*leases));

    for (size_t i = 0; i < from->n_leases; i++) {
        leases[i] = from->leases[i]->id;
    }
    to->leases = leases;
    to->n_leases = from->n_leases;
    return to;
}

enum pawl_status pawl_lease_list(struct pawl *p,
                                 struct pawl_lease_list_result **result)
{
    Etcdserverpb__LeaseLeasesRequest m =
        ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Lease/LeaseLeases", &m, lease_leases),
        .retry = RETRY_IDEMPOTENT,
        .convert = list_convert,
    };

    return call_run_into(p, &r, result);
}
