/*
 * values.c - checks the values of the flags, and converts them to numbers.
 */
#include "server/options/values.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/array.h"
#include "proto/base/duration.h"
#include "proto/base/text.h"
#include "proto/base/url.h"
#include "proto/datadir/restoremark.h"
#include "server/base/files.h"
#include "server/base/utf8.h"
#include "server/login/passwords.h"
#include "server/login/tokens.h"
#include "server/options/gonumber.h"
#include "server/options/initialcluster.h"
#include "server/options/report.h"
#include "server/options/tls.h"

static bool parse_number(const char *flag, const char *text,
                         unsigned long minimum, unsigned long maximum,
                         unsigned long *out)
{
    if (!gonumber_parse(text, out) || *out < minimum || *out > maximum) {
        report_line(LOG_ERROR, "--%s '%s': expected a number from %lu to %lu",
                    flag, text, minimum, maximum);
        return false;
    }
    return true;
}

static void warn_of_limit(const char *flag, const char *text, const char *limit)
{
    report_line(LOG_WARN, "--%s '%s' is out of range; using %s", flag, text,
                limit);
}

/*
 * Parse a number of an etcd flag, whose range may be wider in etcd. A value out
 * of range becomes the nearest limit, with a warning.
 */
static bool parse_etcd_number(const char *flag, const char *text,
                              unsigned long minimum, unsigned long maximum,
                              unsigned long *out)
{
    char limit[24];

    if (!gonumber_parse(text, out)) {
        return report_bad(flag, text, "expected a number");
    }
    if (*out < minimum || *out > maximum) {
        *out = *out < minimum ? minimum : maximum;
        snprintf(limit, sizeof(limit), "%lu", *out);
        warn_of_limit(flag, text, limit);
    }
    return true;
}

/* As in etcd, these flags take a plain number, not a duration such as 1s. */
static bool parse_milliseconds(const char *flag, const char *text,
                               unsigned long minimum, unsigned long maximum,
                               unsigned long *out)
{
    if (!gonumber_parse(text, out)) {
        return report_bad(flag, text,
                          "expected a number of milliseconds, without a unit");
    }
    return parse_etcd_number(flag, text, minimum, maximum, out);
}

/*
 * The largest request. It leaves 1 MiB of RAFT_ENTRY_BYTES_MAX for the rest of
 * the command.
 */
#define REQUEST_BYTES_MAX (32ul << 20)

/* Bytes per second; no network is that fast. */
#define SNAPSHOT_RATE_MAX (1ul << 40)
#define MEMORY_BYTES_MIN (32ul << 20)

/*
 * The highest --max-txn-ops. More operations would delay other requests while
 * the transaction executes.
 */
#define TXN_OPS_LIMIT 10000

static bool parse_numbers(struct options *o)
{
    unsigned long heartbeat, election, bytes, entries, rate, reserve, bump;
    unsigned long ops, streams, memory, quota, cache, priority;

    if (!parse_milliseconds("heartbeat-interval", o->heartbeat_interval, 10,
                            60000, &heartbeat) ||
        !parse_milliseconds("election-timeout", o->election_timeout, 50, 600000,
                            &election) ||
        !parse_etcd_number("max-request-bytes", o->max_request_bytes, 1024,
                           REQUEST_BYTES_MAX, &bytes) ||
        !parse_etcd_number("max-txn-ops", o->max_txn_ops, 1, TXN_OPS_LIMIT,
                           &ops) ||
        !parse_number("max-concurrent-streams", o->max_concurrent_streams, 0,
                      UINT32_MAX, &streams) ||
        !parse_number("leader-priority", o->leader_priority, 0, 1000,
                      &priority) ||
        !parse_number("client-memory-bytes", o->client_memory_bytes, 0,
                      1ul << 40, &memory) ||
        !parse_number("quota-memory-bytes", o->quota_memory_bytes, 0, 1ul << 60,
                      &quota) ||
        !parse_number("value-cache-bytes", o->value_cache_bytes, 0, 1ul << 60,
                      &cache) ||
        !parse_etcd_number("snapshot-catchup-entries",
                           o->snapshot_catchup_entries, 1, 100000000,
                           &entries) ||
        !parse_number("snapshot-bytes-per-second", o->snapshot_bytes_per_second,
                      0, SNAPSHOT_RATE_MAX, &rate) ||
        !parse_number("disk-reserve-bytes", o->disk_reserve, 0, 1ul << 40,
                      &reserve) ||
        !parse_number("bump-revision", o->bump_revision, 0, 1ul << 60, &bump)) {
        return false;
    }
    if (memory != 0 && memory < MEMORY_BYTES_MIN) {
        return report_bad("client-memory-bytes", o->client_memory_bytes,
                          "must be 0, or at least 33554432 (32 MiB)");
    }
    if (reserve != 0 && reserve < 1ul << 20) {
        return report_bad("disk-reserve-bytes", o->disk_reserve,
                          "must be 0, or at least 1048576 (1 MiB)");
    }
    if (election < 5 * heartbeat) {
        return report_bad("election-timeout", o->election_timeout,
                          "must be at least five heartbeat intervals: raise "
                          "it, or lower --heartbeat-interval");
    }
    o->heartbeat_ms = (unsigned)heartbeat;
    o->election_ms = (unsigned)election;
    o->priority = (unsigned)priority;
    o->request_bytes_max = bytes;
    o->log_keep_entries = entries;
    o->txn_ops_max = ops;
    /* 0 means no limit, as in etcd. */
    o->streams_max = streams > 0 ? streams : UINT32_MAX;
    o->memory_bytes_max = memory;
    o->memory_quota_bytes = quota;
    o->cache_bytes_max = cache;
    o->snapshot_rate = rate > 0 ? rate : SNAPSHOT_RATE_MAX;
    o->disk_reserve_bytes = reserve;
    o->revision_step = (int64_t)bump;
    return true;
}

#define RETENTION_MS_MIN 1000
#define RETENTION_MS_MAX 3.2e12 /* a hundred years */
#define RETENTION_REVISIONS_DEFAULT 1000000
#define PROGRESS_MS_MIN 100
#define PROGRESS_MS_DEFAULT 600000

static bool parse_retention(struct options *o)
{
    const char *name = "auto-compaction-retention";
    const char *text = o->auto_compaction_retention;
    unsigned long revisions = 0;
    double ms = HOUR_MS;

    if (strcmp(o->auto_compaction_mode, "revision") == 0) {
        if (text != nullptr &&
            (!gonumber_parse(text, &revisions) || revisions > INT64_MAX)) {
            return report_bad(name, text, "expected a number of revisions");
        }
        o->compact_keep_revisions = (int64_t)revisions;
        return true;
    }
    if (strcmp(o->auto_compaction_mode, "periodic") != 0) {
        return report_bad("auto-compaction-mode", o->auto_compaction_mode,
                          "expected periodic or revision");
    }
    if (text == nullptr) {
        o->compact_keep_revisions = RETENTION_REVISIONS_DEFAULT;
    } else if (!duration_parse(text, HOUR_MS, &ms) || ms > RETENTION_MS_MAX) {
        return report_bad(name, text, "expected a duration such as 90m or 24h");
    }
    if (ms > 0 && ms < RETENTION_MS_MIN) {
        ms = RETENTION_MS_MIN;
        warn_of_limit(name, text, "1s");
    }
    o->compact_keep_ms = (uint64_t)ms;
    return true;
}

static bool parse_progress_interval(struct options *o)
{
    const char *name = "watch-progress-notify-interval";
    const char *text = o->watch_progress_notify_interval;
    unsigned long number;
    double ms;

    /* As in etcd, a number without a unit is an error, except for 0. */
    if (!duration_parse(text, HOUR_MS, &ms) || ms > RETENTION_MS_MAX ||
        (gonumber_parse(text, &number) && number > 0)) {
        return report_bad(name, text, "expected a duration such as 30s or 10m");
    }
    if (ms == 0) {
        ms = PROGRESS_MS_DEFAULT; /* 0 means the default, as in etcd */
    } else if (ms < PROGRESS_MS_MIN) {
        ms = PROGRESS_MS_MIN;
        warn_of_limit(name, text, "100ms");
    }
    o->progress_interval_ms = (uint64_t)ms;
    return true;
}

/* As in etcd, 0 means the default, and a number without a unit is in
 * nanoseconds, as a configuration file has it. */
static bool parse_warning_time(const char *flag, const char *text,
                               uint64_t default_ms, uint64_t *out_ms)
{
    double ms;

    if (!duration_parse(text, 1e-6, &ms) || ms > RETENTION_MS_MAX) {
        return report_bad(flag, text,
                          "expected a duration such as 300ms or 2s");
    }
    *out_ms = ms == 0 ? default_ms : ms < 1 ? 1 : (uint64_t)(ms + 0.5);
    return true;
}

static bool parse_warning_times(struct options *o)
{
    return parse_warning_time("warning-apply-duration",
                              o->warning_apply_duration, 100,
                              &o->slow_apply_ms) &&
           parse_warning_time("warning-unary-request-duration",
                              o->warning_unary_request_duration, 300,
                              &o->slow_request_ms);
}

/* In etcd, only a negative flag turns the quota off. In pawld, 0 does too. */
static bool parse_quota(struct options *o)
{
    unsigned long bytes = 0;

    if (o->quota_backend_bytes[0] != '-' &&
        !parse_number("quota-backend-bytes", o->quota_backend_bytes, 0,
                      1ul << 60, &bytes)) {
        return false;
    }
    o->quota_bytes = bytes;
    return true;
}

/* A cost out of range is replaced by the default, as in etcd. */
static bool parse_bcrypt_cost(struct options *o)
{
    const char *name = "bcrypt-cost", *text = o->bcrypt_cost_text;
    unsigned long cost;

    if (!gonumber_parse(text, &cost)) {
        return report_bad(name, text, "expected a number");
    }
    if (cost < PASSWORD_COST_MIN || cost > PASSWORD_COST_MAX) {
        cost = 10;
        warn_of_limit(name, text, "10");
    }
    o->bcrypt_cost = (unsigned)cost;
    return true;
}

static bool parse_auth(struct options *o)
{
    unsigned long ttl_s;
    struct tokens *t;
    char error[256];

    if (!parse_number("auth-token-ttl", o->auth_token_ttl, 1, 1ul << 32,
                      &ttl_s) ||
        !parse_bcrypt_cost(o) ||
        !gonumber_parse_switch("client-cert-auth", o->client_cert_auth,
                               &o->certificates_name_users)) {
        return false;
    }
    o->auth_token_ttl_s = ttl_s;
    t = tokens_new(o->auth_token, ttl_s, 0, error, sizeof(error));
    if (t != nullptr) {
        tokens_free(t);
        return true;
    }
    return report_bad("auth-token", o->auth_token, error);
}

enum url_use { FOR_CLIENTS, FOR_PEERS };

static bool check_url(const char *flag, const char *url, enum url_use use)
{
    char *address =
        use == FOR_CLIENTS ? url_client_address(url) : url_address(url);
    bool ok = address != nullptr;
    const char *why =
        "expected URLs of the form http://host:port, separated by commas";

    if (url_socket_path(url) != nullptr) {
        why = use == FOR_CLIENTS
                  ? "a Unix socket requires " URL_PATH_RULE
                  : "a Unix socket can be a peer URL only in a single-member "
                    "cluster; use http://host:port";
    }
    free(address);
    return ok || report_bad(flag, url, why);
}

/* Check a list of URLs, and remove duplicates, since a port can be opened only
 * once. */
static bool check_urls(const char *flag, char **urls, enum url_use use)
{
    size_t n;
    char **list = url_list(*urls, &n);
    struct buffer unique = {};
    bool ok = n > 0 || report_bad(flag, *urls, "expected a URL");

    for (size_t i = 0; i < n; i++) {
        size_t first = 0;

        ok = ok && check_url(flag, list[i], use);
        while (strcmp(list[first], list[i]) != 0) {
            first++;
        }
        if (first == i) {
            buffer_append(&unique, ",", unique.size > 0);
            buffer_append(&unique, list[i], strlen(list[i]));
        }
    }
    url_list_free(list, n);
    if (ok) {
        free(*urls);
        *urls = mem_printf("%.*s", (int)unique.size, (char *)unique.data);
    }
    buffer_release(&unique);
    return ok;
}

/* The same for a flag that may be absent or empty. */
static bool check_more_urls(const char *flag, char **urls)
{
    return *urls == nullptr || **urls == '\0' ||
           check_urls(flag, urls, FOR_CLIENTS);
}

/* A URL on which pawld listens. */
struct port {
    const char *flag;
    char *url, *address;
};

static void add_ports(struct port **ports, size_t *n_ports, const char *flag,
                      const char *urls)
{
    size_t n;
    char **list = url_list(urls != nullptr ? urls : "", &n);

    for (size_t i = 0; i < n; i++) {
        struct port p = {flag, mem_strdup(list[i]),
                         url_client_address(list[i])};

        ARRAY_APPEND(*ports, *n_ports, p);
    }
    url_list_free(list, n);
}

static bool is_wildcard(const char *address)
{
    return strncmp(address, "0.0.0.0:", strlen("0.0.0.0:")) == 0 ||
           strncmp(address, "[::]:", strlen("[::]:")) == 0;
}

/*
 * Returns true if two addresses conflict. Host names are not resolved, so
 * bind() may still find a conflict.
 */
static bool is_same_port(const char *a, const char *b)
{
    const char *path_a = url_socket_path(a), *path_b = url_socket_path(b);
    const char *port = strrchr(a, ':');

    if (path_a != nullptr || path_b != nullptr) {
        return path_a != nullptr && path_b != nullptr &&
               strcmp(path_a, path_b) == 0;
    }
    return strcmp(port, strrchr(b, ':')) == 0 && strcmp(port, ":0") != 0 &&
           (strcasecmp(a, b) == 0 || is_wildcard(a) || is_wildcard(b));
}

static bool report_same_port(const struct port *p, const struct port *other)
{
    report_line(LOG_ERROR,
                "--%s '%s' has the same port as --%s '%s': %s; give each URL "
                "its own port",
                p->flag, p->url, other->flag, other->url,
                url_uses_tls(p->url) != url_uses_tls(other->url)
                    ? "pawld cannot serve http:// and https:// on the same port"
                    : "pawld cannot listen on the same port twice");
    return false;
}

/*
 * Reject two URLs with the same port. Without this check, the error would be
 * "Address already in use", as if another process had the port.
 */
static bool check_ports_differ(const struct options *o)
{
    struct port *ports = nullptr;
    size_t n = 0;
    bool ok = true;

    add_ports(&ports, &n, "listen-peer-urls", o->listen_peer_urls);
    add_ports(&ports, &n, "listen-client-urls", o->listen_client_urls);
    add_ports(&ports, &n, "listen-client-http-urls",
              o->listen_client_http_urls);
    add_ports(&ports, &n, "listen-metrics-urls", o->listen_metrics_urls);
    for (size_t i = 0; i < n; i++) {
        for (size_t j = 0; ok && j < i; j++) {
            ok = !is_same_port(ports[i].address, ports[j].address) ||
                 report_same_port(&ports[i], &ports[j]);
        }
    }
    for (size_t i = 0; i < n; i++) {
        free(ports[i].url);
        free(ports[i].address);
    }
    free(ports);
    return ok;
}

/*
 * The name is restricted because it is used in responses to clients and in
 * --initial-cluster.
 */
static bool check_name(const char *name)
{
    return (name[0] != '\0' && utf8_is_plain_text(name) &&
            strpbrk(name, ",=") == nullptr) ||
           report_bad(
               "name", name,
               "expected a UTF-8 name without ',', '=' or control characters");
}

/* SQLite's limit for a path is 512 bytes, including the names of our files. */
#define DATA_DIR_BYTES_MAX 400

/*
 * Environment files and YAML keep what a shell would remove or expand. Such a
 * path would start an empty store next to the real one.
 */
static bool check_data_dir(const struct options *o)
{
    const char *path = o->data_dir;
    char cwd[DATA_DIR_BYTES_MAX] = "";

    if (files_exist(o->member_dir)) {
        return true;
    }
    if (!restoremark_is_plain_path(path)) {
        return report_bad(
            "data-dir", path,
            "expected a plain path, without quotes or white space around it, "
            "and without a leading ~, $ or file:");
    }
    if ((path[0] != '/' && getcwd(cwd, sizeof(cwd)) == nullptr) ||
        strlen(cwd) + strlen(path) > DATA_DIR_BYTES_MAX) {
        return report_bad("data-dir", path,
                          "the absolute path must have at most 400 bytes");
    }
    return true;
}

/*
 * A restore creates a new cluster. Flags that ask for something else must not
 * be ignored.
 */
static bool check_restore(const struct options *o)
{
    if (o->is_bump_exact && o->revision_step == 0) {
        return report_bad("exact-bump", o->exact_bump,
                          "requires a --bump-revision of at least 1");
    }
    if (o->keeps_revisions &&
        (o->restore_from == nullptr || o->revision_step != 0)) {
        return report_bad(
            "keep-revisions", o->keep_revisions,
            "requires --restore-from, and cannot be used with --bump-revision");
    }
    if (o->restore_from == nullptr) {
        return o->revision_step == 0 ||
               report_bad("bump-revision", o->bump_revision,
                          "requires --restore-from");
    }
    if (o->is_init) {
        return report_bad("init", o->init,
                          "cannot be used with --restore-from");
    }
    if (!initialcluster_have_own_urls(o)) {
        return report_bad("initial-cluster", o->initial_cluster,
                          "the URLs listed for this member must match "
                          "--initial-advertise-peer-urls");
    }
    if (o->join_existing) {
        return report_bad("initial-cluster-state", o->initial_cluster_state,
                          "--restore-from creates a new cluster; a member that "
                          "joins an existing cluster does not need a backup");
    }
    return !o->force || report_bad("force-new-cluster", o->force_new_cluster,
                                   "cannot be used with --restore-from");
}

/* ---- all flags ----------------------------------------------------------- */

/*
 * Accept etcd's additional names too. Its levels above error, for messages that
 * terminate the process, count as error.
 */
static bool parse_level(const char *text, enum log_level *level)
{
    static const char *const fatal[] = {"dpanic", "panic", "fatal"};

    if (strcasecmp(text, "warning") == 0) {
        *level = LOG_WARN;
        return true;
    }
    for (size_t i = 0; i < ARRAY_LENGTH(fatal); i++) {
        if (strcasecmp(text, fatal[i]) == 0) {
            *level = LOG_ERROR;
            return true;
        }
    }
    return logger_parse_level(text, level);
}

bool values_parse(struct options *o)
{
    if (!parse_level(o->log_level, &o->level)) {
        return report_bad("log-level", o->log_level,
                          "expected debug, info, warn or error");
    }
    o->join_existing = strcmp(o->initial_cluster_state, "existing") == 0;
    o->waits_for_init = strcmp(o->initial_cluster_state, "wait") == 0;
    if (!o->join_existing && !o->waits_for_init &&
        strcmp(o->initial_cluster_state, "new") != 0) {
        return report_bad("initial-cluster-state", o->initial_cluster_state,
                          "expected new, wait or existing");
    }
    if (!gonumber_parse_switch("force-new-cluster", o->force_new_cluster,
                               &o->force) ||
        !gonumber_parse_switch("keep-revisions", o->keep_revisions,
                               &o->keeps_revisions) ||
        !gonumber_parse_switch("exact-bump", o->exact_bump,
                               &o->is_bump_exact) ||
        !gonumber_parse_switch("init", o->init, &o->is_init) ||
        !gonumber_parse_switch("read-replica", o->read_replica,
                               &o->is_read_replica) ||
        !gonumber_parse_switch("core-dumps", o->core_dumps, &o->dumpable) ||
        !gonumber_parse_switch("enable-grpc-gateway", o->enable_grpc_gateway,
                               &o->serves_json) ||
        !gonumber_parse_switch("ui-write", o->ui_write, &o->ui_can_write) ||
        !parse_numbers(o) || !parse_retention(o) || !parse_quota(o) ||
        !parse_progress_interval(o) || !parse_warning_times(o) ||
        !parse_auth(o)) {
        return false;
    }
    initialcluster_replace_peer_sockets(o);
    return check_name(o->name) && check_data_dir(o) &&
           check_urls("listen-client-urls", &o->listen_client_urls,
                      FOR_CLIENTS) &&
           check_urls("advertise-client-urls", &o->advertise_client_urls,
                      FOR_CLIENTS) &&
           check_more_urls("listen-client-http-urls",
                           &o->listen_client_http_urls) &&
           check_more_urls("listen-metrics-urls", &o->listen_metrics_urls) &&
           check_urls("listen-peer-urls", &o->listen_peer_urls, FOR_PEERS) &&
           check_urls("initial-advertise-peer-urls",
                      &o->initial_advertise_peer_urls, FOR_PEERS) &&
           check_ports_differ(o) && initialcluster_parse(o) &&
           check_restore(o) && options_check_tls(o);
}
