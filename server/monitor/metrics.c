/*
 * metrics.c - /metrics, in the text format of Prometheus 0.0.4.
 *
 * A metric of etcd has etcd's name, type and labels if its meaning is the same
 * here, so etcd's dashboards and alert rules work. The others begin with pawl_.
 * All values are read when they are requested. scripts/reference reads names,
 * types and help texts from this file.
 */
#include "server/monitor/metrics.h"

#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "proto/base/text.h"
#include "proto/tls/tls.h"
#include "server/audit/audit.h"
#include "server/kv/cache.h"
#include "server/locks/waiters.h"
#include "server/log/space.h"
#include "server/log/thread.h"
#include "server/monitor/parts.h"
#include "server/node/level.h"
#include "server/node/proposal.h"
#include "server/node/recovery.h"
#include "server/node/reports/lag.h"
#include "server/node/reports/memory.h"
#include "server/peers/peers.h"
#include "server/snapshot/snapshot.h"
#include "server/statedb/thread.h"

static void describe(struct buffer *out, const char *name, const char *type,
                     const char *help)
{
    text_printf(out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

static void gauge(struct buffer *out, const char *name, const char *help,
                  double value)
{
    describe(out, name, "gauge", help);
    text_printf(out, "%s %.15g\n", name, value);
}

static void counter(struct buffer *out, const char *name, const char *help,
                    uint64_t value)
{
    describe(out, name, "counter", help);
    text_printf(out, "%s %" PRIu64 "\n", name, value);
}

/* label is NAME="VALUE", or empty. */
static void print_times(struct buffer *out, const char *name, const char *label,
                        const struct histogram *h)
{
    bool has_label = label[0] != '\0';
    const char *comma = has_label ? "," : "";
    const char *open = has_label ? "{" : "", *close = has_label ? "}" : "";
    uint64_t n = 0;

    for (size_t i = 0; i < HISTOGRAM_BUCKETS - 1; i++) {
        n += h->buckets[i];
        text_printf(out, "%s_bucket{%s%sle=\"%g\"} %" PRIu64 "\n", name, label,
                    comma, (double)histogram_limit_us(h, i) / 1e6, n);
    }
    n += h->buckets[HISTOGRAM_BUCKETS - 1];
    text_printf(out, "%s_bucket{%s%sle=\"+Inf\"} %" PRIu64 "\n", name, label,
                comma, n);
    text_printf(out, "%s_sum%s%s%s %.15g\n", name, open, label, close,
                (double)h->sum_us / 1e6);
    text_printf(out, "%s_count%s%s%s %" PRIu64 "\n", name, open, label, close,
                n);
}

static void histogram(struct buffer *out, const char *name, const char *help,
                      const struct histogram *h)
{
    describe(out, name, "histogram", help);
    print_times(out, name, "", h);
}

/* ---- the member ---------------------------------------------------------- */

static void print_server(struct buffer *out, const struct service *s)
{
    const struct raft *raft = node_raft(s->node);
    struct node_stats f = node_stats(s->node);
    bool is_leader = raft_role(raft) == RAFT_LEADER;
    const char *version = ETCD_VERSION;

    gauge(out, "etcd_server_has_leader",
          "1 if this member leads, or is in contact with a leader.",
          raft_has_active_leader(raft));
    gauge(out, "etcd_server_is_leader", "1 if this member leads.", is_leader);
    gauge(out, "etcd_server_is_learner", "1 if this member is a learner.",
          service_is_learner(s));
    describe(out, "etcd_server_id", "gauge",
             "The member ID, in hexadecimal. Label: server_id.");
    text_printf(out, "etcd_server_id{server_id=\"%" PRIx64 "\"} 1\n",
                s->config.member_id);
    describe(out, "etcd_server_version", "gauge",
             "The version of etcd whose API this member serves. Label: "
             "server_version.");
    text_printf(out, "etcd_server_version{server_version=\"%s\"} 1\n",
                ETCD_VERSION);
    describe(out, "etcd_cluster_version", "gauge",
             "The first two numbers of etcd_server_version. Label: "
             "cluster_version.");
    text_printf(out, "etcd_cluster_version{cluster_version=\"%.*s\"} 1\n",
                (int)(strrchr(version, '.') - version), version);
    describe(
        out, "pawl_server_version", "gauge",
        "The version of pawl that this member runs. Label: server_version.");
    text_printf(out, "pawl_server_version{server_version=\"%s\"} 1\n",
                PAWL_VERSION);
    gauge(out, "pawl_server_level",
          "The highest level that this member supports.",
          node_levels(s->node).supported);
    gauge(out, "pawl_cluster_level",
          "The highest level that the cluster has used.",
          node_levels(s->node).cluster);
    gauge(out, "pawl_cluster_id_mismatch",
          "1 while a member of another cluster keeps trying to connect.",
          s->parts->foreign_peer != NULL && s->parts->foreign_peer[0] != '\0');
    counter(out, "etcd_server_leader_changes_seen_total",
            "Leaders that this member has seen.", f.leader_changes);
    gauge(out, "etcd_server_proposals_committed_total",
          "The index of the last committed entry.",
          (double)raft_commit_index(raft));
    gauge(out, "etcd_server_proposals_applied_total",
          "The index of the last applied entry.",
          (double)applier_index(s->applier));
    gauge(out, "etcd_server_proposals_pending",
          "Requests of this member that are not applied yet.",
          (double)node_pending_proposals(s->node));
    counter(out, "etcd_server_proposals_failed_total",
            "Writes of this member that failed for lack of a leader, a quorum "
            "or time.",
            f.failed_proposals);
}

static void print_delays(struct buffer *out, const struct service *s,
                         struct health_counts health)
{
    struct node_stats f = node_stats(s->node);

    counter(out, "etcd_server_slow_apply_total",
            "Entries and ranges that took longer than "
            "--warning-apply-duration to apply or to read.",
            f.slow_applies);
    counter(out, "etcd_server_slow_read_indexes_total",
            "Requests for a read index that had no response within half a "
            "second, or that timed out without a leader.",
            f.slow_read_indexes);
    counter(out, "etcd_server_read_indexes_failed_total",
            "Requests for a read index that failed because the leader changed.",
            f.failed_read_indexes);
    counter(out, "etcd_server_heartbeat_send_failures_total",
            "Heartbeats that this member sent more than two intervals after "
            "the previous ones.",
            f.late_heartbeats);
    counter(out, "etcd_server_health_success",
            "Requests for /health that succeeded.", health.successes);
    counter(out, "etcd_server_health_failures",
            "Requests for /health that failed.", health.failures);
}

/* Only the leader knows the replication progress of the other members. */
static void print_lag(struct buffer *out, const struct service *s,
                      const struct member_stats *stats)
{
    const struct raft *raft = node_raft(s->node);
    struct raft_progress p;
    uint64_t n;

    if (raft_role(raft) != RAFT_LEADER) {
        return;
    }
    describe(out, "pawl_member_lag_entries", "gauge",
             "Entries of the leader's log that a member has not "
             "confirmed. On the leader; absent if the member has been "
             "down since the leader's process started. Label: member.");
    for (size_t i = 0; raft_progress_at(raft, i, &p); i++) {
        if (p.id != s->config.member_id && stats_lag_entries(stats, &p, &n)) {
            text_printf(
                out, "pawl_member_lag_entries{member=\"%" PRIx64 "\"} %.15g\n",
                p.id, (double)n);
        }
    }
    describe(out, "pawl_member_lag_seconds", "gauge",
             "For how long a member has lacked entries of the leader's "
             "log. On the leader. Label: member.");
    for (size_t i = 0; raft_progress_at(raft, i, &p); i++) {
        if (p.id != s->config.member_id) {
            text_printf(
                out, "pawl_member_lag_seconds{member=\"%" PRIx64 "\"} %.15g\n",
                p.id, (double)node_lag_ms(s->node, &p) / 1000);
        }
    }
}

static double lower(double a, double b)
{
    return b < a ? b : a;
}

/*
 * Returns the size of state.db at which puts will be refused. etcd has one
 * limit, and its alert rules compare the size of the database with it. pawl has
 * three: the disk, --quota-backend-bytes and the memory quota. Neither quota
 * counts the whole file, so each is scaled: if the data uses half of a quota,
 * the result is twice the present size.
 */
static double size_limit(const struct service *s, double size)
{
    struct node_memory m = node_memory(s->node);
    uint64_t used = kv_quota_usage(applier_kv(s->applier), m.used_bytes);
    double limit = space_is_low(s->parts->space)
                       ? size
                       : size + (double)space_free_bytes(s->parts->space);

    if (s->config.quota_bytes > 0) {
        limit =
            lower(limit, size * (double)s->config.quota_bytes /
                             (double)statedb_bytes_in_use(s->config.statedb));
    }
    if (m.own_quota_bytes > 0 && m.own_quota_bytes < m.quota_bytes) {
        /*
         * Use the member's own quota if it is lower, because a learner exits
         * when it reaches that quota.
         */
        m.quota_bytes = m.own_quota_bytes;
    }
    if (m.quota_bytes > 0 && used > 0) {
        limit = lower(limit, size * (double)m.quota_bytes / (double)used);
    }
    return (double)(uint64_t)limit;
}

static void print_cache(struct buffer *out, struct kv_cache_stats f)
{
    gauge(out, "pawl_value_cache_bytes", "Memory for values above 512 bytes.",
          (double)f.bytes);
    gauge(out, "pawl_value_cache_limit_bytes",
          "The size of that cache: --value-cache-bytes.", (double)f.bytes_max);
    counter(out, "pawl_value_cache_hits_total",
            "Reads of a newest long value that the cache had.", f.hits);
    counter(out, "pawl_value_cache_misses_total",
            "Newest large values that ranges and writes read from state.db.",
            f.misses);
}

static void print_syncs(struct buffer *out, const struct service *s)
{
    histogram(out, "etcd_disk_wal_fsync_duration_seconds",
              "Writes to the Raft log on disk, with their sync.",
              logthread_write_times(s->parts->logthread));
    histogram(out, "etcd_disk_backend_commit_duration_seconds",
              "Transactions that write state.db, with their sync.",
              statethread_write_times(s->parts->statethread));
}

static void print_store(struct buffer *out, const struct service *s)
{
    const struct kv *kv = applier_kv(s->applier);
    double size = (double)statedb_bytes(s->config.statedb);

    gauge(out, "etcd_mvcc_db_total_size_in_bytes", "The size of state.db.",
          size);
    gauge(out, "etcd_mvcc_db_total_size_in_use_in_bytes",
          "The part of state.db that contains data.",
          (double)statedb_bytes_in_use(s->config.statedb));
    gauge(out, "etcd_server_quota_backend_bytes",
          "The size of state.db at which puts are refused, by the nearest "
          "limit: --quota-backend-bytes, the disk, or the memory quota.",
          size_limit(s, size));
    gauge(out, "pawl_data_memory_bytes",
          "Memory for keys, their short values, leases and locks.",
          (double)node_memory(s->node).used_bytes);
    gauge(out, "pawl_data_memory_quota_bytes",
          "The lowest --quota-memory-bytes of all voters.",
          (double)node_memory(s->node).quota_bytes);
    print_cache(out, kv_cache_stats(kv));
    gauge(out, "etcd_debugging_mvcc_keys_total", "Keys in the store.",
          (double)kv_count(kv));
    gauge(out, "etcd_debugging_mvcc_current_revision",
          "The newest revision of the store.", (double)kv_revision(kv));
    gauge(out, "etcd_debugging_mvcc_compact_revision",
          "Older revisions were removed.", (double)kv_compacted(kv));
    gauge(out, "pawl_disk_free_bytes", "Free space where the data is.",
          (double)space_free_bytes(s->parts->space));
    gauge(out, "pawl_disk_stalled", "1 while a job on the disk hangs.",
          node_disk_is_stalled(s->node));
}

struct served {
    uint64_t ranges, txns;
};

static void add_served(void *context, const struct rpc_method *m,
                       const struct rpc_method_stats *f)
{
    struct served *served = context;

    if (strstr(m->path, ".KV/Range") != NULL) {
        served->ranges += f->ended[GRPC_OK];
    } else if (strstr(m->path, ".KV/Txn") != NULL) {
        served->txns += f->ended[GRPC_OK];
    }
}

static void print_operations(struct buffer *out, const struct service *s)
{
    struct applier_stats f = applier_stats(s->applier);
    struct served served = {0};

    rpc_server_each_method(s->server, add_served, &served);
    counter(out, "etcd_mvcc_range_total",
            "Range requests that this member has served.", served.ranges);
    counter(out, "etcd_mvcc_txn_total",
            "Transactions that this member has served.", served.txns);
    counter(out, "etcd_mvcc_put_total", "Keys that were put.", f.keys_put);
    counter(out, "etcd_mvcc_delete_total", "Keys that were deleted.",
            f.keys_deleted);
    counter(out, "etcd_debugging_lease_granted_total",
            "Leases that were granted.", f.leases_granted);
    counter(out, "etcd_debugging_lease_revoked_total",
            "Leases that were revoked or have expired.", f.leases_revoked);
    counter(out, "etcd_debugging_server_lease_expired_total",
            "Leases that have expired.", f.leases_expired);
}

static void print_watches(struct buffer *out, struct watch_stats f)
{
    gauge(out, "etcd_debugging_mvcc_watch_stream_total",
          "Watch streams on this member.", (double)f.streams);
    gauge(out, "etcd_debugging_mvcc_watcher_total", "Watches on this member.",
          (double)f.watches);
    gauge(out, "etcd_debugging_mvcc_slow_watcher_total",
          "Watches that have not received all events yet.", (double)f.behind);
}

static void print_locks(struct buffer *out, const struct service *s,
                        const struct waiters *waiters)
{
    const struct locks *locks = applier_locks(s->applier);
    size_t n;
    uint64_t oldest_ms = waiters_oldest_ms(waiters, &n);

    gauge(out, "pawl_locks_held", "Locks and elections that have a holder.",
          (double)locks_held(locks));
    gauge(out, "pawl_locks_waiting", "Clients in the queues of locks.",
          (double)locks_waiting(locks));
    gauge(out, "pawl_locks_oldest_wait_seconds",
          "For how long the oldest waiter of any lock has waited.",
          (double)oldest_ms / 1000);
    counter(out, "pawl_fenced_writes_refused_total",
            "Writes received by this member that were rejected because their "
            "fencing token no longer holds the lock.",
            node_stats(s->node).fenced_writes);
    gauge(out, "pawl_leases", "Leases that exist.",
          (double)leases_count(applier_leases(s->applier)));
}

static void print_audit(struct buffer *out, const struct service *s)
{
    struct audit_stats f;

    if (s->config.audit != NULL) {
        f = audit_stats(s->config.audit);
        counter(out, "pawl_audit_requests_total",
                "Requests that were written to the audit log.", f.written);
        counter(out, "pawl_audit_lost_total",
                "Requests that could not be written to the audit log.", f.lost);
    }
}

static void print_backups(struct buffer *out, const struct service *s)
{
    struct snapshots_stats f = {0};

    if (s->parts->snapshots != NULL) {
        snapshots_get_stats(s->parts->snapshots, &f);
    }
    gauge(out, "pawl_last_backup_timestamp_seconds",
          "When this member last sent a complete backup; 0: not since its "
          "start. One with --stale does not count.",
          (double)f.backup_time);
}

static void print_scrub(struct buffer *out, const struct service *s)
{
    uint64_t ms = statedb_scrubbed_ms(s->config.statedb); /* by clock_ms() */
    uint64_t age_ms = clock_ms() - ms;
    int64_t time_s = (clock_wall_ms() - (int64_t)age_ms) / 1000;

    gauge(out, "pawl_last_scrub_timestamp_seconds",
          "When the last pass of the scrub through state.db ended; 0: none "
          "since the start.",
          ms != 0 ? (double)time_s : 0);
}

/* ---- the network --------------------------------------------------------- */

/* The names of the codes, as gRPC's packages for Go spell them. */
static const char *const code_names[GRPC_CODES] = {
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
};

/* Formats labels such as
 * grpc_service="etcdserverpb.KV",grpc_method="Put",grpc_type="unary". */
static void format_labels(const struct rpc_method *m, char *text, size_t size)
{
    const char *service = m->path + 1, *method = strchr(service, '/') + 1;
    const char *type = m->client_streams   ? "bidi_stream"
                       : m->server_streams ? "server_stream"
                                           : "unary";

    snprintf(text, size,
             "grpc_service=\"%.*s\",grpc_method=\"%s\",grpc_type=\"%s\"",
             (int)(method - service - 1), service, method, type);
}

static void print_started(void *out, const struct rpc_method *m,
                          const struct rpc_method_stats *f)
{
    char labels[256];

    format_labels(m, labels, sizeof(labels));
    text_printf(out, "grpc_server_started_total{%s} %" PRIu64 "\n", labels,
                f->started);
}

struct request_counts {
    uint64_t unary, stream;
};

static void count_requests(void *context, const struct rpc_method *m,
                           const struct rpc_method_stats *f)
{
    struct request_counts *n = context;

    if (m->client_streams || m->server_streams) {
        n->stream += f->started;
    } else {
        n->unary += f->started;
    }
}

static void print_requests(struct buffer *out, const struct rpc_server *clients)
{
    struct request_counts n = {0};

    rpc_server_each_method(clients, count_requests, &n);
    describe(out, "etcd_server_client_requests_total", "counter",
             "Requests received; the version is always unknown. Labels: "
             "client_api_version, type.");
    text_printf(out,
                "etcd_server_client_requests_total{client_api_version="
                "\"unknown\",type=\"unary\"} %" PRIu64 "\n"
                "etcd_server_client_requests_total{client_api_version="
                "\"unknown\",type=\"stream\"} %" PRIu64 "\n",
                n.unary, n.stream);
}

/* Codes that a method has never returned are left out. OK and Unavailable are
 * always printed, so that the rates of requests and of failures begin at 0 and
 * not with a gap. */
static void print_handled(void *out, const struct rpc_method *m,
                          const struct rpc_method_stats *f)
{
    char labels[256];

    format_labels(m, labels, sizeof(labels));
    for (size_t i = 0; i < GRPC_CODES; i++) {
        if (i == GRPC_OK || i == GRPC_UNAVAILABLE || f->ended[i] > 0) {
            text_printf(
                out,
                "grpc_server_handled_total{%s,grpc_code=\"%s\"} %" PRIu64 "\n",
                labels, code_names[i], f->ended[i]);
        }
    }
}

/* Methods without a completed call are left out, because they would make up
 * most of the output. */
static void print_handling(void *out, const struct rpc_method *m,
                           const struct rpc_method_stats *f)
{
    static const char name[] = "grpc_server_handling_seconds";
    char labels[256];
    uint64_t n = 0, total = 0;

    for (size_t i = 0; i < ARRAY_LENGTH(f->took); i++) {
        total += f->took[i];
    }
    if (total == 0) {
        return;
    }
    format_labels(m, labels, sizeof(labels));
    for (size_t i = 0; i < RPC_TIME_LIMITS; i++) {
        n += f->took[i];
        text_printf(out, "%s_bucket{%s,le=\"%g\"} %" PRIu64 "\n", name, labels,
                    (double)rpc_time_limits_ms[i] / 1000, n);
    }
    text_printf(out, "%s_bucket{%s,le=\"+Inf\"} %" PRIu64 "\n", name, labels,
                total);
    text_printf(out, "%s_sum{%s} %.15g\n", name, labels,
                (double)f->took_us / 1e6);
    text_printf(out, "%s_count{%s} %" PRIu64 "\n", name, labels, total);
}

/* Only the client that uses the most memory gets a label, because there may be
 * very many clients. */
static void print_client_memory(struct buffer *out, const struct rpc_server *s,
                                const struct rpc_stats *f)
{
    char client[CLIENT_NAME_BYTES];
    size_t bytes = rpc_server_largest_memory(s, client);

    gauge(out, "pawl_client_memory_bytes",
          "Memory for the requests, watches and responses of all clients.",
          (double)f->memory_bytes);
    if (bytes > 0) {
        describe(out, "pawl_client_largest_memory_bytes", "gauge",
                 "The memory of the client address or user that uses most. "
                 "Label: client.");
        text_printf(out,
                    "pawl_client_largest_memory_bytes{client=\"%s\"} %zu\n",
                    client, bytes);
    }
    counter(out, "pawl_client_requests_refused_total",
            "Requests and responses that exceeded their client's share of the "
            "memory, leases, writes, logins or backups.",
            f->over_share);
    if (f->over_share > 0) {
        describe(out, "pawl_client_last_refused_info", "gauge",
                 "The address or user of the last request that exceeded its "
                 "share. Always 1. Label: client.");
        text_printf(out, "pawl_client_last_refused_info{client=\"%s\"} 1\n",
                    f->last_over_share);
    }
}

static void print_largest_connections(struct buffer *out,
                                      const struct rpc_server *s)
{
    char client[CLIENT_NAME_BYTES];
    size_t n = rpc_server_largest_client(s, client);

    if (n > 0) {
        describe(
            out, "pawl_client_largest_connections", "gauge",
            "Connections of the address or user that has most. Label: client.");
        text_printf(out, "pawl_client_largest_connections{client=\"%s\"} %zu\n",
                    client, n);
    }
}

static void print_network(struct buffer *out, const struct service *s)
{
    const struct rpc_server *clients = s->server;
    struct rpc_stats f;

    rpc_server_get_stats(clients, &f);
    counter(out, "etcd_network_client_grpc_received_bytes_total",
            "Bytes received from clients.", f.traffic.received);
    counter(out, "etcd_network_client_grpc_sent_bytes_total",
            "Bytes sent to clients.", f.traffic.sent);
    gauge(out, "pawl_client_connections", "Connections of clients.",
          (double)f.connections_now);
    print_largest_connections(out, clients);
    counter(out, "pawl_client_connections_refused_total",
            "Connections that were closed because there were too many.",
            f.refused + f.evicted);
    print_client_memory(out, clients, &f);
    print_requests(out, clients);
    describe(
        out, "grpc_server_started_total", "counter",
        "Requests received. Labels: grpc_service, grpc_method, grpc_type.");
    rpc_server_each_method(clients, print_started, out);
    describe(out, "grpc_server_handled_total", "counter",
             "Requests that ended, by status code. Labels: grpc_service, "
             "grpc_method, grpc_type, grpc_code.");
    rpc_server_each_method(clients, print_handled, out);
    describe(out, "grpc_server_handling_seconds", "histogram",
             "From the headers of a request to the end of its call, without "
             "the wait for a lock or an election. Labels: "
             "grpc_service, grpc_method, grpc_type.");
    rpc_server_each_method(clients, print_handling, out);
}

static void print_peers(struct buffer *out, const struct service *s)
{
    static const char name[] = "etcd_network_peer_round_trip_time_seconds";
    struct peers_state p;
    char label[32];

    describe(out, "etcd_network_active_peers", "gauge",
             "1 if this member is connected to the other one. Labels: Local, "
             "Remote.");
    for (size_t i = 0; peers_state_at(s->parts->peers, i, &p); i++) {
        text_printf(out,
                    "etcd_network_active_peers{Local=\"%" PRIx64
                    "\",Remote=\"%" PRIx64 "\"} %d\n",
                    s->config.member_id, p.id, p.up);
    }
    describe(
        out, "etcd_network_peer_sent_failures_total", "counter",
        "Raft messages that were dropped for lack of a connection. Label: To.");
    for (size_t i = 0; peers_state_at(s->parts->peers, i, &p); i++) {
        text_printf(out,
                    "etcd_network_peer_sent_failures_total{To=\"%" PRIx64
                    "\"} %" PRIu64 "\n",
                    p.id, p.n_unsent);
    }
    describe(out, "etcd_network_peer_sent_bytes_total", "counter",
             "Bytes of Raft messages sent to another member. Label: To.");
    for (size_t i = 0; peers_state_at(s->parts->peers, i, &p); i++) {
        text_printf(out,
                    "etcd_network_peer_sent_bytes_total{To=\"%" PRIx64
                    "\"} %" PRIu64 "\n",
                    p.id, p.sent_bytes);
    }
    describe(
        out, "etcd_network_peer_received_bytes_total", "counter",
        "Bytes of Raft messages received from another member. Label: From.");
    for (size_t i = 0; peers_state_at(s->parts->peers, i, &p); i++) {
        text_printf(out,
                    "etcd_network_peer_received_bytes_total{From=\"%" PRIx64
                    "\"} %" PRIu64 "\n",
                    p.id, p.received_bytes);
    }
    describe(out, name, "histogram",
             "From a ping to another member to its response. Label: To.");
    for (size_t i = 0; peers_state_at(s->parts->peers, i, &p); i++) {
        snprintf(label, sizeof(label), "To=\"%" PRIx64 "\"", p.id);
        print_times(out, name, label, p.round_trips);
    }
}

/* ---- the process --------------------------------------------------------- */

static size_t count_open_files(void)
{
    DIR *dir = opendir("/proc/self/fd");
    size_t n = 0;

    while (dir != NULL && readdir(dir) != NULL) {
        n++;
    }
    if (dir != NULL) {
        closedir(dir);
    }
    /* Do not count ".", ".." and the descriptor of dir itself. */
    return n > 3 ? n - 3 : 0;
}

static void print_process(struct buffer *out, int64_t start_time)
{
    FILE *file = fopen("/proc/self/statm", "re");
    unsigned long total = 0, resident = 0;
    struct rusage used;
    struct rlimit files;

    if (file != NULL) {
        if (fscanf(file, "%lu %lu", &total, &resident) != 2) {
            resident = 0;
        }
        fclose(file);
    }
    getrusage(RUSAGE_SELF, &used);
    getrlimit(RLIMIT_NOFILE, &files);
    describe(out, "process_cpu_seconds_total", "counter",
             "CPU time of this process.");
    text_printf(out, "process_cpu_seconds_total %.6f\n",
                (double)(used.ru_utime.tv_sec + used.ru_stime.tv_sec) +
                    (double)(used.ru_utime.tv_usec + used.ru_stime.tv_usec) /
                        1e6);
    gauge(out, "process_resident_memory_bytes", "Memory of this process.",
          (double)resident * (double)sysconf(_SC_PAGESIZE));
    gauge(out, "process_start_time_seconds",
          "When this process started, in seconds since 1970.",
          (double)start_time);
    gauge(out, "process_open_fds", "Open files and connections.",
          (double)count_open_files());
    gauge(out, "process_max_fds", "The limit for open files and connections.",
          (double)files.rlim_cur);
}

struct expiry_context {
    struct buffer *out;
    const char *port;
};

static void print_expiry(void *context, const char *file, int64_t expires)
{
    const struct expiry_context *e = context;

    text_printf(
        e->out,
        "pawl_tls_certificate_expiry_timestamp_seconds{port=\"%s\",file=\"",
        e->port);
    for (const char *c = file; *c != '\0'; c++) {
        text_printf(e->out, *c == '"' || *c == '\\' ? "\\%c" : "%c", *c);
    }
    text_printf(e->out, "\"} %" PRId64 "\n", expires);
}

static void print_certificates(struct buffer *out, const struct tls *clients,
                               const struct tls *members)
{
    describe(out, "pawl_tls_certificate_expiry_timestamp_seconds", "gauge",
             "When the first certificate of the file expires, in seconds "
             "since 1970. Labels: port, file.");
    if (clients != NULL) {
        tls_each_expiry(clients, print_expiry,
                        &(struct expiry_context){out, "client"});
    }
    if (members != NULL) {
        tls_each_expiry(members, print_expiry,
                        &(struct expiry_context){out, "peer"});
    }
}

void metrics_print(struct buffer *out, const struct metrics_sources *from)
{
    const struct service *s = from->service;

    print_server(out, s);
    print_delays(out, s, from->health);
    print_lag(out, s, from->stats);
    if (s->parts->logthread != NULL) {
        print_syncs(out, s);
    }
    print_store(out, s);
    print_operations(out, s);
    print_watches(out, from->watches);
    print_locks(out, s, from->waiters);
    print_audit(out, s);
    print_backups(out, s);
    print_scrub(out, s);
    print_network(out, s);
    if (s->parts->peers != NULL) {
        print_certificates(out, from->client_tls, peers_tls(s->parts->peers));
        print_peers(out, s);
    }
    print_process(out, from->start_time);
}
