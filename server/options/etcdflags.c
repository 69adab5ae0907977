/*
 * etcdflags.c - a table of etcd's flags, from etcd --help of 3.4 to 3.7.
 */
#include "server/options/etcdflags.h"

#include <string.h>

#include "proto/base/base.h"

#define IGNORED(name, same, instead)                                           \
    {name, ETCD_FLAG_IGNORED, false, same, instead}
#define IGNORED_SWITCH(name, same, instead)                                    \
    {name, ETCD_FLAG_IGNORED, true, same, instead}
#define REJECTED(name, same, instead)                                          \
    {name, ETCD_FLAG_REJECTED, false, same, instead}

#define NO_DISCOVERY                                                           \
    "discovery services are not supported: use --initial-cluster or "          \
    "--discovery-srv"
#define NO_V2 "pawld serves only the etcd v3 API"
#define NO_TRACING "tracing is not supported"
#define OWN_STORE                                                              \
    "pawld stores its data in SQLite, which does not need this setting"
#define OWN_LOG "pawld writes its log to standard error"
#define OWN_TIMING "this interval is not configurable in pawld"
#define ALWAYS_CHECKS "pawld always checks its data for corruption"

static const struct etcd_flag flags[] = {
    /* Storage. */
    IGNORED("wal-dir", "", "pawld stores the Raft log in --data-dir"),
    IGNORED("snapshot-count", nullptr,
            "use --snapshot-catchup-entries to set how many entries log "
            "compaction keeps"),
    IGNORED("max-wals", nullptr, OWN_STORE),
    IGNORED("max-snapshots", nullptr, OWN_STORE),
    IGNORED_SWITCH("memory-mlock", "false", "locking memory is not supported"),
    IGNORED("backend-bbolt-freelist-type", nullptr, OWN_STORE),
    IGNORED("backend-batch-interval", nullptr, OWN_STORE),
    IGNORED("backend-batch-limit", nullptr, OWN_STORE),
    IGNORED("bootstrap-defrag-threshold-megabytes", "0", OWN_STORE),
    IGNORED_SWITCH("unsafe-no-fsync", "false", "pawld always syncs its files"),
    IGNORED("compaction-batch-limit", nullptr, OWN_TIMING),
    IGNORED("compaction-sleep-interval", nullptr, OWN_TIMING),
    IGNORED("corrupt-check-time", nullptr, ALWAYS_CHECKS),
    IGNORED("compact-hash-check-time", nullptr, ALWAYS_CHECKS),
    IGNORED_SWITCH("compact-hash-check-enabled", "true", ALWAYS_CHECKS),
    IGNORED_SWITCH("initial-corrupt-check", "true", ALWAYS_CHECKS),

    /* Requests and connections. */
    IGNORED("max-learners", "16",
            "pawld has a fixed limit of 16 learners, not counting those that "
            "are promoted automatically"),
    IGNORED("grpc-keepalive-min-time", nullptr, OWN_TIMING),
    IGNORED("grpc-keepalive-interval", nullptr, OWN_TIMING),
    IGNORED("grpc-keepalive-timeout", nullptr, OWN_TIMING),
    IGNORED("raft-read-timeout", nullptr, OWN_TIMING),
    IGNORED("raft-write-timeout", nullptr, OWN_TIMING),
    IGNORED("downgrade-check-time", nullptr, OWN_TIMING),
    IGNORED_SWITCH("socket-reuse-port", "false",
                   "port sharing is not supported"),
    IGNORED_SWITCH("socket-reuse-address", "true",
                   "this feature is always enabled"),
    IGNORED_SWITCH("next-cluster-version-compatible", nullptr, OWN_STORE),
    IGNORED("feature-gates", "", "pawld has no feature gates"),

    /* HTTP. */
    IGNORED("metrics", nullptr, "pawld always exports all its metrics"),
    IGNORED_SWITCH("enable-pprof", "false",
                   "pawld does not support Go profiling (pprof)"),
    IGNORED_SWITCH("enable-v2", "false", NO_V2),
    IGNORED("enable-v2v3", "", NO_V2),
    IGNORED("v2-deprecation", nullptr, NO_V2),

    /* Raft. */
    IGNORED_SWITCH("initial-election-tick-advance", nullptr, OWN_TIMING),
    IGNORED_SWITCH(
        "strict-reconfig-check", "true",
        "pawld always rejects membership changes that would cause quorum loss"),
    IGNORED_SWITCH("pre-vote", "true", "pawld always uses pre-vote"),
    IGNORED_SWITCH(
        "enable-lease-checkpoint", "true",
        "pawld always preserves remaining lease TTLs across leader elections"),
    IGNORED_SWITCH(
        "enable-lease-checkpoint-persist", "true",
        "pawld always preserves remaining lease TTLs across leader elections"),
    IGNORED_SWITCH("txn-mode-write-with-shared-buffer", nullptr, OWN_STORE),
    IGNORED_SWITCH("stop-grpc-service-on-defrag", nullptr,
                   "pawld keeps serving requests during defragmentation"),

    /*
     * Discovery. The first flags are rejected, because without the service each
     * member would bootstrap a separate cluster.
     */
    REJECTED("discovery", "", NO_DISCOVERY),
    REJECTED("discovery-token", "", NO_DISCOVERY),
    REJECTED("discovery-endpoints", "", NO_DISCOVERY),
    IGNORED("discovery-dial-timeout", nullptr, NO_DISCOVERY),
    IGNORED("discovery-request-timeout", nullptr, NO_DISCOVERY),
    IGNORED("discovery-keepalive-time", nullptr, NO_DISCOVERY),
    IGNORED("discovery-keepalive-timeout", nullptr, NO_DISCOVERY),
    IGNORED_SWITCH("discovery-insecure-transport", nullptr, NO_DISCOVERY),
    IGNORED_SWITCH("discovery-insecure-skip-tls-verify", nullptr, NO_DISCOVERY),
    IGNORED("discovery-cert", "", NO_DISCOVERY),
    IGNORED("discovery-key", "", NO_DISCOVERY),
    IGNORED("discovery-cacert", "", NO_DISCOVERY),
    IGNORED("discovery-user", "", NO_DISCOVERY),
    REJECTED("discovery-password", "", NO_DISCOVERY),
    IGNORED("discovery-fallback", "exit", NO_DISCOVERY),
    IGNORED("discovery-proxy", "", NO_DISCOVERY),

    /* Security. */
    /* These two flags are for the client that etcd's own JSON API uses. */
    IGNORED("client-cert-file", "",
            "pawld's JSON API does not need its own client certificate"),
    IGNORED("client-key-file", "",
            "pawld's JSON API does not need its own client certificate"),
    /*
     * The next two flags only change how TLS works, so ignoring them turns
     * nothing off.
     */
    IGNORED_SWITCH("peer-skip-client-san-verification", "false",
                   "pawld does not verify client certificate SANs against "
                   "client addresses"),
    /* The name in a config file. */
    IGNORED_SWITCH("skip-client-san-verification", "false",
                   "pawld does not verify client certificate SANs against "
                   "client addresses"),

    /* Logging and tracing. */
    IGNORED("log-outputs", "default|stderr", OWN_LOG),
    IGNORED("log-output", "default|stderr", OWN_LOG),
    IGNORED("log-package-levels", "", OWN_LOG),
    IGNORED_SWITCH("debug", "false", "use --log-level debug"),
    IGNORED_SWITCH("enable-log-rotation", "false", OWN_LOG),
    IGNORED("log-rotation-config-json", nullptr, OWN_LOG),
    IGNORED_SWITCH("enable-distributed-tracing", "false", NO_TRACING),
    IGNORED("distributed-tracing-address", nullptr, NO_TRACING),
    IGNORED("distributed-tracing-service-name", nullptr, NO_TRACING),
    IGNORED("distributed-tracing-instance-id", nullptr, NO_TRACING),
    IGNORED("distributed-tracing-sampling-rate", nullptr, NO_TRACING),

    /*
     * The proxy mode is rejected: a proxy holds no data, so starting a member
     * instead would be wrong.
     */
    REJECTED("proxy", "off", "proxy mode is not supported"),
    IGNORED("proxy-failure-wait", nullptr, "proxy mode is not supported"),
    IGNORED("proxy-refresh-interval", nullptr, "proxy mode is not supported"),
    IGNORED("proxy-dial-timeout", nullptr, "proxy mode is not supported"),
    IGNORED("proxy-write-timeout", nullptr, "proxy mode is not supported"),
    IGNORED("proxy-read-timeout", nullptr, "proxy mode is not supported"),
};

const struct etcd_flag *etcd_flag_find(const char *name)
{
    static const char experimental[] = "experimental-";

    if (strncmp(name, experimental, sizeof(experimental) - 1) == 0) {
        name += sizeof(experimental) - 1;
    }
    for (size_t i = 0; i < ARRAY_LENGTH(flags); i++) {
        if (strcmp(flags[i].name, name) == 0) {
            return &flags[i];
        }
    }
    return nullptr;
}

const char *etcd_flag_name(size_t i)
{
    return i < ARRAY_LENGTH(flags) ? flags[i].name : nullptr;
}

bool etcd_flag_is_same(const struct etcd_flag *flag, const char *value)
{
    const char *at = flag->same;
    size_t size = strlen(value);

    while (at != nullptr) {
        size_t n = strcspn(at, "|");

        if (n == size && memcmp(at, value, n) == 0) {
            return true;
        }
        at = at[n] == '|' ? at + n + 1 : nullptr;
    }
    return false;
}
