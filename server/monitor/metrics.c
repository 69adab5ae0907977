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
#include "server/monitor/clientcerts.h"
#include "server/monitor/expiry.h"
#include "server/monitor/parts.h"
#include "server/node/level.h"
#include "server/node/proposal.h"
#include "server/node/recovery.h"
#include "server/node/reports/lag.h"
#include "server/node/reports/memory.h"
#include "server/node/retention.h"
#include "server/peers/peers.h"
#include "server/snapshot/snapshot.h"
#include "server/statedb/thread.h"

/* The metrics need no login, so only doctor and the log name a user. */
static const char *without_user(const char *client)
{
    return strncmp(client, "user ", 5) == 0 ? "a user" : client;
}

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
    struct node_stats stats = node_stats(s->node);
    bool is_leader = raft_role(raft) == RAFT_LEADER;
    const char *version = ETCD_VERSION;

    gauge(
        out, "etcd_server_has_leader",
        "Whether this member is the leader or is in contact with one (1 or 0).",
        raft_has_active_leader(raft));
    gauge(out, "etcd_server_is_leader",
          "Whether this member is the leader (1 or 0).", is_leader);
    gauge(out, "etcd_server_is_learner",
          "Whether this member is a learner (1 or 0).", service_is_learner(s));
    describe(out, "etcd_server_id", "gauge",
             "Member ID in hexadecimal. Label: server_id.");
    text_printf(out, "etcd_server_id{server_id=\"%" PRIx64 "\"} 1\n",
                s->config.member_id);
    describe(out, "etcd_server_version", "gauge",
             "Version of the etcd API that this member serves. Label: "
             "server_version.");
    text_printf(out, "etcd_server_version{server_version=\"%s\"} 1\n",
                ETCD_VERSION);
    describe(out, "etcd_cluster_version", "gauge",
             "Major and minor version of the etcd API that this member serves. "
             "Label: cluster_version.");
    text_printf(out, "etcd_cluster_version{cluster_version=\"%.*s\"} 1\n",
                (int)(strrchr(version, '.') - version), version);
    describe(
        out, "pawl_server_version", "gauge",
        "Version of pawl that this member is running. Label: server_version.");
    text_printf(out, "pawl_server_version{server_version=\"%s\"} 1\n",
                PAWL_VERSION);
    gauge(out, "pawl_server_feature_level",
          "Highest feature level that this member supports.",
          node_levels(s->node).supported);
    gauge(out, "pawl_cluster_feature_level",
          "Highest feature level that the cluster has used.",
          node_levels(s->node).cluster);
    gauge(out, "pawl_cluster_id_mismatch",
          "Whether a member of a different cluster keeps trying to connect (1 "
          "or 0).",
          s->parts->foreign_peer != nullptr &&
              s->parts->foreign_peer[0] != '\0');
    counter(out, "etcd_server_leader_changes_seen_total",
            "Total number of leader changes seen by this member.",
            stats.leader_changes);
    gauge(out, "etcd_server_proposals_committed_total",
          "Index of the last committed Raft entry.",
          (double)raft_commit_index(raft));
    gauge(out, "etcd_server_proposals_applied_total",
          "Index of the last applied Raft entry.",
          (double)applier_index(s->applier));
    gauge(out, "etcd_server_proposals_pending",
          "Current number of proposals from this member that have not been "
          "applied yet.",
          (double)node_pending_proposals(s->node));
    counter(out, "etcd_server_proposals_failed_total",
            "Total number of proposals from this member that timed out, or "
            "failed because there was no leader or quorum.",
            stats.failed_proposals);
}

static void print_delays(struct buffer *out, const struct service *s,
                         struct health_counts health)
{
    struct node_stats stats = node_stats(s->node);

    counter(out, "etcd_server_slow_apply_total",
            "Total number of applied entries and range reads that took longer "
            "than --warning-apply-duration.",
            stats.slow_applies);
    counter(out, "etcd_server_slow_read_indexes_total",
            "Total number of read index requests that got no response within "
            "500 ms, or timed out without a leader.",
            stats.slow_read_indexes);
    counter(out, "etcd_server_read_indexes_failed_total",
            "Total number of read index requests that failed because the "
            "leader changed.",
            stats.failed_read_indexes);
    counter(out, "etcd_server_heartbeat_send_failures_total",
            "Total number of leader pauses of more than two heartbeat "
            "intervals, counted once for each follower.",
            stats.late_heartbeats);
    counter(out, "etcd_server_health_success",
            "Total number of successful /health requests.", health.successes);
    counter(out, "etcd_server_health_failures",
            "Total number of failed /health requests.", health.failures);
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
    describe(
        out, "pawl_member_lag_entries", "gauge",
        "Number of log entries that a member has not yet acknowledged. "
        "Reported by the leader. For a member that is down, it is an upper "
        "bound, and is absent if the member has been down since "
        "the leader's process started. Label: member.");
    for (size_t i = 0; raft_progress_at(raft, i, &p); i++) {
        if (p.id != s->config.member_id && stats_lag_entries(stats, &p, &n)) {
            text_printf(
                out, "pawl_member_lag_entries{member=\"%" PRIx64 "\"} %.15g\n",
                p.id, (double)n);
        }
    }
    describe(out, "pawl_member_lag_seconds", "gauge",
             "Time in seconds that a member has been behind the leader's log. "
             "Reported by the leader. Label: member.");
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
 * Returns the size of state.db at which puts will be rejected. etcd has one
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

static void print_cache(struct buffer *out, struct kv_cache_stats stats)
{
    gauge(out, "pawl_value_cache_bytes",
          "Current size of the value cache in bytes. The cache holds values "
          "larger than 512 bytes.",
          (double)stats.bytes);
    gauge(out, "pawl_value_cache_limit_bytes",
          "Maximum size of the value cache in bytes (--value-cache-bytes).",
          (double)stats.bytes_max);
    counter(out, "pawl_value_cache_hits_total",
            "Total number of value cache hits.", stats.hits);
    counter(out, "pawl_value_cache_misses_total",
            "Total number of value cache misses in range and write requests.",
            stats.misses);
}

static void print_syncs(struct buffer *out, const struct service *s)
{
    histogram(out, "etcd_disk_wal_fsync_duration_seconds",
              "Raft log write latency in seconds, including fsync.",
              logthread_write_times(s->parts->logthread));
    histogram(out, "etcd_disk_backend_commit_duration_seconds",
              "Commit latency of state.db in seconds, including fsync.",
              statethread_write_times(s->parts->statethread));
}

static void print_store(struct buffer *out, const struct service *s)
{
    const struct kv *kv = applier_kv(s->applier);
    double size = (double)statedb_bytes(s->config.statedb);

    gauge(out, "etcd_mvcc_db_total_size_in_bytes", "Size of state.db in bytes.",
          size);
    gauge(out, "etcd_mvcc_db_total_size_in_use_in_bytes",
          "Size of state.db in bytes, excluding free pages.",
          (double)statedb_bytes_in_use(s->config.statedb));
    gauge(out, "etcd_server_quota_backend_bytes",
          "Size of state.db in bytes at which puts are rejected, based on "
          "whichever limit is reached first: --quota-backend-bytes, disk space "
          "or the memory quota.",
          size_limit(s, size));
    gauge(out, "pawl_data_memory_bytes",
          "Memory used by keys, small values, leases and locks, in bytes.",
          (double)node_memory(s->node).used_bytes);
    gauge(out, "pawl_data_memory_quota_bytes",
          "Effective memory quota in bytes: the lowest --quota-memory-bytes "
          "among the voting members.",
          (double)node_memory(s->node).quota_bytes);
    gauge(out, "pawl_retained_history_bytes",
          "Size of the history of all retained prefixes, in bytes.",
          (double)node_retention(s->node).bytes);
    gauge(out, "pawl_retained_history_limit_bytes",
          "Size in bytes above which the largest retained prefix loses the "
          "older half of its history.",
          (double)node_retention(s->node).limit_bytes);
    print_cache(out, kv_cache_stats(kv));
    gauge(out, "etcd_debugging_mvcc_keys_total", "Current number of keys.",
          (double)kv_count(kv));
    gauge(out, "etcd_debugging_mvcc_current_revision",
          "Current revision of the store.", (double)kv_revision(kv));
    gauge(out, "etcd_debugging_mvcc_compact_revision",
          "Revision of the last compaction.", (double)kv_compacted(kv));
    gauge(out, "pawl_disk_free_bytes",
          "Free space on the data directory's file system, in bytes.",
          (double)space_free_bytes(s->parts->space));
    gauge(out, "pawl_disk_stalled",
          "Whether a disk operation is stalled, or the data files were deleted "
          "or moved (1 or 0).",
          node_disk_fault(s->node) != nullptr);
}

struct served {
    uint64_t ranges, txns;
};

static void add_served(void *context, const struct rpc_method *m,
                       const struct rpc_method_stats *stats)
{
    struct served *served = context;

    if (strstr(m->path, ".KV/Range") != nullptr) {
        served->ranges += stats->ended[GRPC_OK];
    } else if (strstr(m->path, ".KV/Txn") != nullptr) {
        served->txns += stats->ended[GRPC_OK];
    }
}

static void print_operations(struct buffer *out, const struct service *s)
{
    struct applier_stats stats = applier_stats(s->applier);
    struct served served = {};

    rpc_server_each_method(s->server, add_served, &served);
    counter(out, "etcd_mvcc_range_total",
            "Total number of range requests served by this member.",
            served.ranges);
    counter(out, "etcd_mvcc_txn_total",
            "Total number of transactions served by this member.", served.txns);
    counter(out, "etcd_mvcc_put_total", "Total number of keys written by puts.",
            stats.keys_put);
    counter(out, "etcd_mvcc_delete_total", "Total number of deleted keys.",
            stats.keys_deleted);
    counter(out, "etcd_debugging_lease_granted_total",
            "Total number of granted leases.", stats.leases_granted);
    counter(out, "etcd_debugging_lease_revoked_total",
            "Total number of revoked leases, including expired ones.",
            stats.leases_revoked);
    counter(out, "etcd_debugging_server_lease_expired_total",
            "Total number of expired leases.", stats.leases_expired);
}

static void print_watches(struct buffer *out, struct watch_stats stats)
{
    gauge(out, "etcd_debugging_mvcc_watch_stream_total",
          "Current number of watch streams on this member.",
          (double)stats.streams);
    gauge(out, "etcd_debugging_mvcc_watcher_total",
          "Current number of watchers on this member.", (double)stats.watches);
    gauge(out, "etcd_debugging_mvcc_slow_watcher_total",
          "Current number of slow watchers, which have not received all events "
          "yet.",
          (double)stats.behind);
}

static void print_locks(struct buffer *out, const struct service *s,
                        const struct waiters *waiters)
{
    const struct locks *locks = applier_locks(s->applier);
    size_t n;
    uint64_t oldest_ms = waiters_oldest_ms(waiters, &n);

    gauge(out, "pawl_locks_held",
          "Current number of locks and elections that have a holder.",
          (double)locks_held(locks));
    gauge(out, "pawl_locks_waiting",
          "Current number of clients waiting for a lock.",
          (double)locks_waiting(locks));
    gauge(
        out, "pawl_locks_oldest_wait_seconds",
        "Time in seconds that the oldest waiter for any lock has been waiting.",
        (double)oldest_ms / 1000);
    counter(out, "pawl_fenced_writes_rejected_total",
            "Total number of writes received by this member that were rejected "
            "because of a stale or invalid fencing token.",
            node_stats(s->node).fenced_writes);
    gauge(out, "pawl_leases", "Current number of leases.",
          (double)leases_count(applier_leases(s->applier)));
}

static void print_audit(struct buffer *out, const struct service *s)
{
    struct audit_stats stats;

    if (s->config.audit != nullptr) {
        stats = audit_stats(s->config.audit);
        counter(out, "pawl_audit_requests_total",
                "Total number of requests written to the audit log.",
                stats.written);
        counter(out, "pawl_audit_lost_total",
                "Total number of requests that could not be written to the "
                "audit log.",
                stats.lost);
    }
}

static void print_backups(struct buffer *out, const struct service *s)
{
    struct snapshots_stats stats = {};

    if (s->parts->snapshots != nullptr) {
        snapshots_get_stats(s->parts->snapshots, &stats);
    }
    gauge(out, "pawl_last_backup_timestamp_seconds",
          "Unix time at which this member last sent a complete backup, or 0 if "
          "it has sent none since startup. Backups saved with --stale are not "
          "counted.",
          (double)stats.backup_time);
}

static void print_scrub(struct buffer *out, const struct service *s)
{
    uint64_t ms = statedb_scrubbed_ms(s->config.statedb); /* by clock_ms() */
    uint64_t age_ms = clock_ms() - ms;
    int64_t time_s = (clock_wall_ms() - (int64_t)age_ms) / 1000;

    gauge(out, "pawl_last_scrub_timestamp_seconds",
          "Unix time at which the last scrub of state.db finished, or 0 if "
          "none has finished since startup.",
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
                          const struct rpc_method_stats *stats)
{
    char labels[256];

    format_labels(m, labels, sizeof(labels));
    text_printf(out, "grpc_server_started_total{%s} %" PRIu64 "\n", labels,
                stats->started);
}

struct request_counts {
    uint64_t unary, stream;
};

static void count_requests(void *context, const struct rpc_method *m,
                           const struct rpc_method_stats *stats)
{
    struct request_counts *n = context;

    if (m->client_streams || m->server_streams) {
        n->stream += stats->started;
    } else {
        n->unary += stats->started;
    }
}

static void print_requests(struct buffer *out, const struct rpc_server *clients)
{
    struct request_counts n = {};

    rpc_server_each_method(clients, count_requests, &n);
    describe(out, "etcd_server_client_requests_total", "counter",
             "Total number of client requests received. The API version is "
             "always reported as unknown. Labels: client_api_version, type.");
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
                          const struct rpc_method_stats *stats)
{
    char labels[256];

    format_labels(m, labels, sizeof(labels));
    for (size_t i = 0; i < GRPC_CODES; i++) {
        if (i == GRPC_OK || i == GRPC_UNAVAILABLE || stats->ended[i] > 0) {
            text_printf(
                out,
                "grpc_server_handled_total{%s,grpc_code=\"%s\"} %" PRIu64 "\n",
                labels, code_names[i], stats->ended[i]);
        }
    }
}

/* Methods without a completed call are left out, because they would make up
 * most of the output. */
static void print_handling(void *out, const struct rpc_method *m,
                           const struct rpc_method_stats *stats)
{
    static const char name[] = "grpc_server_handling_seconds";
    char labels[256];
    uint64_t n = 0, total = 0;

    for (size_t i = 0; i < ARRAY_LENGTH(stats->took); i++) {
        total += stats->took[i];
    }
    if (total == 0) {
        return;
    }
    format_labels(m, labels, sizeof(labels));
    for (size_t i = 0; i < RPC_TIME_LIMITS; i++) {
        n += stats->took[i];
        text_printf(out, "%s_bucket{%s,le=\"%g\"} %" PRIu64 "\n", name, labels,
                    (double)rpc_time_limits_ms[i] / 1000, n);
    }
    text_printf(out, "%s_bucket{%s,le=\"+Inf\"} %" PRIu64 "\n", name, labels,
                total);
    text_printf(out, "%s_sum{%s} %.15g\n", name, labels,
                (double)stats->took_us / 1e6);
    text_printf(out, "%s_count{%s} %" PRIu64 "\n", name, labels, total);
}

/* Only the client that uses the most memory gets a label, because there may be
 * very many clients. */
static void print_client_memory(struct buffer *out, const struct rpc_server *s,
                                const struct rpc_stats *stats)
{
    char client[CLIENT_NAME_BYTES];
    size_t bytes = rpc_server_largest_memory(s, client);

    gauge(
        out, "pawl_client_memory_bytes",
        "Memory used by all client requests, watches and responses, in bytes.",
        (double)stats->memory_bytes);
    if (bytes > 0) {
        describe(out, "pawl_top_client_memory_bytes", "gauge",
                 "Memory used by the client (an address, or 'a user') with the "
                 "highest "
                 "usage, in bytes. Label: client.");
        text_printf(out, "pawl_top_client_memory_bytes{client=\"%s\"} %zu\n",
                    without_user(client), bytes);
    }
    counter(out, "pawl_client_requests_rejected_total",
            "Total number of requests and responses rejected because a client "
            "exceeded its limit on memory, leases, writes, logins or backups.",
            stats->over_share);
    if (stats->over_share > 0) {
        describe(out, "pawl_client_last_rejected_info", "gauge",
                 "The client (an address, or 'a user') that most recently "
                 "exceeded a "
                 "per-client limit. Always 1. Label: client.");
        text_printf(out, "pawl_client_last_rejected_info{client=\"%s\"} 1\n",
                    without_user(stats->last_over_share));
    }
}

static void print_largest_connections(struct buffer *out,
                                      const struct rpc_server *s)
{
    char client[CLIENT_NAME_BYTES];
    size_t n = rpc_server_largest_client(s, client);

    if (n > 0) {
        describe(out, "pawl_top_client_connections", "gauge",
                 "Highest number of open connections from a single client "
                 "(an address, or 'a user'). Label: client.");
        text_printf(out, "pawl_top_client_connections{client=\"%s\"} %zu\n",
                    without_user(client), n);
    }
}

static void print_network(struct buffer *out, const struct service *s)
{
    const struct rpc_server *clients = s->server;
    struct rpc_stats stats;

    rpc_server_get_stats(clients, &stats);
    counter(out, "etcd_network_client_grpc_received_bytes_total",
            "Total number of bytes received from clients.",
            stats.traffic.received);
    counter(out, "etcd_network_client_grpc_sent_bytes_total",
            "Total number of bytes sent to clients.", stats.traffic.sent);
    gauge(out, "pawl_client_connections",
          "Current number of client connections.",
          (double)stats.connections_now);
    print_largest_connections(out, clients);
    counter(out, "pawl_client_connections_rejected_total",
            "Total number of client connections closed because the connection "
            "limit was reached.",
            stats.rejected + stats.evicted);
    print_client_memory(out, clients, &stats);
    print_requests(out, clients);
    describe(out, "grpc_server_started_total", "counter",
             "Total number of RPCs started on the server. Labels: "
             "grpc_service, grpc_method, grpc_type.");
    rpc_server_each_method(clients, print_started, out);
    describe(out, "grpc_server_handled_total", "counter",
             "Total number of RPCs completed on the server, by status code. "
             "Labels: grpc_service, grpc_method, grpc_type, grpc_code.");
    rpc_server_each_method(clients, print_handled, out);
    describe(out, "grpc_server_handling_seconds", "histogram",
             "RPC latency in seconds, excluding time spent waiting for a lock "
             "or an election. Labels: grpc_service, grpc_method, grpc_type.");
    rpc_server_each_method(clients, print_handling, out);
}

static void print_peers(struct buffer *out, const struct service *s)
{
    static const char name[] = "etcd_network_peer_round_trip_time_seconds";
    struct peers_state p;
    char label[32];

    describe(out, "etcd_network_active_peers", "gauge",
             "Whether this member is connected to the peer (1 or 0). Labels: "
             "Local, Remote.");
    for (size_t i = 0; peers_state_at(s->parts->peers, i, &p); i++) {
        text_printf(out,
                    "etcd_network_active_peers{Local=\"%" PRIx64
                    "\",Remote=\"%" PRIx64 "\"} %d\n",
                    s->config.member_id, p.id, p.up);
    }
    describe(out, "etcd_network_peer_sent_failures_total", "counter",
             "Total number of Raft messages dropped because the peer was not "
             "connected. Label: To.");
    for (size_t i = 0; peers_state_at(s->parts->peers, i, &p); i++) {
        text_printf(out,
                    "etcd_network_peer_sent_failures_total{To=\"%" PRIx64
                    "\"} %" PRIu64 "\n",
                    p.id, p.n_unsent);
    }
    describe(out, "etcd_network_peer_sent_bytes_total", "counter",
             "Total number of Raft message bytes sent to a peer. Label: To.");
    for (size_t i = 0; peers_state_at(s->parts->peers, i, &p); i++) {
        text_printf(out,
                    "etcd_network_peer_sent_bytes_total{To=\"%" PRIx64
                    "\"} %" PRIu64 "\n",
                    p.id, p.sent_bytes);
    }
    describe(out, "etcd_network_peer_received_bytes_total", "counter",
             "Total number of Raft message bytes received from a peer. Label: "
             "From.");
    for (size_t i = 0; peers_state_at(s->parts->peers, i, &p); i++) {
        text_printf(out,
                    "etcd_network_peer_received_bytes_total{From=\"%" PRIx64
                    "\"} %" PRIu64 "\n",
                    p.id, p.received_bytes);
    }
    describe(out, name, "histogram",
             "Round-trip time to a peer in seconds. Label: To.");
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

    while (dir != nullptr && readdir(dir) != nullptr) {
        n++;
    }
    if (dir != nullptr) {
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

    if (file != nullptr) {
        if (fscanf(file, "%lu %lu", &total, &resident) != 2) {
            resident = 0;
        }
        fclose(file);
    }
    getrusage(RUSAGE_SELF, &used);
    getrlimit(RLIMIT_NOFILE, &files);
    describe(out, "process_cpu_seconds_total", "counter",
             "Total user and system CPU time in seconds.");
    text_printf(out, "process_cpu_seconds_total %.6f\n",
                (double)(used.ru_utime.tv_sec + used.ru_stime.tv_sec) +
                    (double)(used.ru_utime.tv_usec + used.ru_stime.tv_usec) /
                        1e6);
    gauge(out, "process_resident_memory_bytes",
          "Resident memory size in bytes.",
          (double)resident * (double)sysconf(_SC_PAGESIZE));
    gauge(out, "process_start_time_seconds",
          "Unix time at which the process started.", (double)start_time);
    gauge(out, "process_open_fds", "Number of open file descriptors.",
          (double)count_open_files());
    gauge(out, "process_max_fds", "Maximum number of open file descriptors.",
          (double)files.rlim_cur);
}

/* ---- certificates ----------------------------------------------------------
 */

struct certificate_series {
    struct buffer *out;
    const char *port;
};

static void print_certificate(const struct certificate_series *series,
                              const char *name, const char *file, int64_t value)
{
    text_printf(series->out, "%s{port=\"%s\",file=\"", name, series->port);
    for (const char *c = file; *c != '\0'; c++) {
        text_printf(series->out, *c == '"' || *c == '\\' ? "\\%c" : "%c", *c);
    }
    text_printf(series->out, "\"} %" PRId64 "\n", value);
}

static void print_expiry(void *series, const char *file,
                         struct tls_validity validity)
{
    print_certificate(series, "pawl_tls_certificate_expiry_timestamp_seconds",
                      file, validity.expires);
}

static void print_lifetime(void *series, const char *file,
                           struct tls_validity validity)
{
    print_certificate(series, "pawl_tls_certificate_lifetime_seconds", file,
                      validity.lifetime_s);
}

/* Either port may be without TLS. */
static void print_each_file(struct buffer *out, const struct tls *clients,
                            const struct tls *members, int64_t now_s,
                            void (*print)(void *series, const char *file,
                                          struct tls_validity validity))
{
    expiry_each_file(clients, now_s, print,
                     &(struct certificate_series){out, "client"});
    expiry_each_file(members, now_s, print,
                     &(struct certificate_series){out, "peer"});
}

static void print_certificates(struct buffer *out, const struct tls *clients,
                               const struct tls *members)
{
    int64_t now_s = clock_wall_ms() / 1000;

    describe(out, "pawl_tls_certificate_expiry_timestamp_seconds", "gauge",
             "Expiry of the most urgent certificate in the file, as a Unix "
             "time: one that needs renewal, or else the first to expire. "
             "An expired CA is ignored after at most three days, unless the "
             "bundle depends on it. "
             "Labels: port, file.");
    print_each_file(out, clients, members, now_s, print_expiry);
    describe(out, "pawl_tls_certificate_lifetime_seconds", "gauge",
             "Total validity period, in seconds, of that certificate. "
             "Labels: port, file.");
    print_each_file(out, clients, members, now_s, print_lifetime);
    gauge(out, "pawl_tls_reload_failed",
          "Whether the certificate, key, CA or revocation files of either port "
          "cannot be loaded (1 or 0).",
          tls_reload_error(clients) != nullptr ||
              tls_reload_error(members) != nullptr);
}

/* The names are left out, because metrics need no authentication. */
static void print_client_expiry(struct buffer *out,
                                const struct clientcerts *clients)
{
    const struct clientcert *c;
    int64_t now_s = clock_wall_ms() / 1000, first = 0;

    for (size_t i = 0; (c = clientcerts_next(clients, &i, now_s)) != nullptr;) {
        first =
            first == 0 ? c->validity.expires : MIN(first, c->validity.expires);
    }
    gauge(out, "pawl_tls_client_certificate_expiry_timestamp_seconds",
          "Earliest expiry, as a Unix time, of the client certificates that "
          "needed renewal when they connected in the last 25 hours; 0 if there "
          "is none.",
          (double)first);
}

void metrics_print(struct buffer *out, const struct metrics_sources *from)
{
    const struct service *s = from->service;

    print_server(out, s);
    print_delays(out, s, from->health);
    print_lag(out, s, from->stats);
    if (s->parts->logthread != nullptr) {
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
    if (s->parts->peers != nullptr) {
        print_certificates(out, from->client_tls, peers_tls(s->parts->peers));
        print_client_expiry(out, stats_clientcerts(from->stats));
        print_peers(out, s);
    }
    print_process(out, from->start_time);
}
