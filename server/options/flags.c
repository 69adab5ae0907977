/*
 * flags.c - the table of pawld's flags, and the text of --help.
 */
#include "server/options/flags.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "proto/base/site.h"
#include "server/options/etcdflags.h"
#include "server/options/options.h"

#define FLAG(group, field, name, value, default_value, help)                   \
    {FLAGS_##group, name,          offsetof(struct options, field),            \
     value,         default_value, help}

/* A boolean flag needs no value, but --name=false is possible. */
#define SWITCH(group, field, name, help)                                       \
    FLAG(group, field, name, nullptr, "false", help)

static const char *const group_titles[] = {
    [FLAGS_COMMON] = "Common flags",
    [FLAGS_CLUSTER] = "Bootstrap, membership and elections",
    [FLAGS_HTTP] = "JSON API, web UI and metrics",
    [FLAGS_CLIENT_TLS] = "TLS and mTLS for clients",
    [FLAGS_PEER_TLS] = "TLS between members",
    [FLAGS_AUTH] = "Authentication and auditing",
    [FLAGS_STORAGE] = "Storage, compaction and quotas",
    [FLAGS_LIMITS] = "Request limits",
    [FLAGS_RECOVERY] = "Restore and disaster recovery",
    [FLAGS_LOGGING] = "Logging and debugging",
};

static const struct flag flags[] = {
    FLAG(COMMON, name, "name", "NAME", "default",
         "name of this member, which must be unique in the cluster"),
    FLAG(COMMON, data_dir, "data-dir", "DIR", nullptr,
         "data directory; the files are in DIR/member (default: NAME.pawl, or "
         "NAME.etcd if a restore has created it)"),
    FLAG(COMMON, listen_client_urls, "listen-client-urls", "URLS",
         "http://127.0.0.1:2379",
         "URLs to listen on for client traffic: http:// or https:// with a "
         "host and port, or unix:// or unixs:// with a socket path"),
    FLAG(COMMON, advertise_client_urls, "advertise-client-urls", "URLS",
         nullptr,
         "client URLs to advertise for this member (default: the listen URLs)"),
    FLAG(COMMON, listen_peer_urls, "listen-peer-urls", "URLS",
         "http://127.0.0.1:2380", "URLs to listen on for peer traffic"),
    FLAG(COMMON, initial_advertise_peer_urls, "initial-advertise-peer-urls",
         "URLS", nullptr,
         "peer URLs to advertise to the other members (default: the listen "
         "URLs)"),
    FLAG(COMMON, initial_cluster, "initial-cluster", "NAME=URL,...", nullptr,
         "names and peer URLs of all initial members, or of the existing "
         "members when joining a cluster (default: only this member)"),
    FLAG(
        COMMON, config_file, "config-file", "FILE", nullptr,
        "read the configuration from this YAML file, and ignore other flags "
        "and the environment. pawld warns about what it ignores, or fails if "
        "that concerns security, a recovery or --init. Keys that begin with x- "
        "only define anchors"),

    FLAG(CLUSTER, initial_cluster_state, "initial-cluster-state",
         "new|wait|existing", "new",
         "how a member with no data starts. new: join the other members' "
         "cluster, or bootstrap one if none of them has data; wait: like new, "
         "but bootstrap only after --init; existing: like wait, for a member "
         "that was added to a running cluster"),
    SWITCH(CLUSTER, init, "init",
           "mark the uninitialized member in --data-dir to bootstrap a new "
           "cluster. This command exits immediately, and can be used while "
           "the member is running"),
    FLAG(CLUSTER, initial_cluster_token, "initial-cluster-token", "TOKEN",
         "pawl-cluster",
         "token used to derive the member IDs; it distinguishes a new cluster "
         "from an older one with the same URLs"),
    FLAG(CLUSTER, discovery_srv, "discovery-srv", "DOMAIN", "",
         "instead of --initial-cluster, discover the members from the DNS SRV "
         "records _etcd-server._tcp.DOMAIN and _etcd-server-ssl._tcp.DOMAIN; "
         "ignored if the member has run before"),
    FLAG(CLUSTER, discovery_srv_name, "discovery-srv-name", "NAME", "",
         "service name suffix for the SRV records: _etcd-server-NAME._tcp"),
    FLAG(CLUSTER, heartbeat_interval, "heartbeat-interval", "MS", "100",
         "time between the leader's heartbeats; an election starts after three "
         "missed heartbeats, or after more on a lossy link"),
    FLAG(CLUSTER, election_timeout, "election-timeout", "MS", "1000",
         "maximum time to wait for an unresponsive member; it also scales the "
         "timeouts for slow disks and distant members"),
    FLAG(CLUSTER, leader_priority, "leader-priority", "N", "1",
         "leadership priority, from 0 to 1000; the leader transfers leadership "
         "to a healthy voter with a higher priority. Elections are not "
         "affected"),
    SWITCH(CLUSTER, read_replica, "read-replica",
           "let this learner serve all client requests, like a follower; the "
           "member must be added with --learner"),

    FLAG(HTTP, listen_client_http_urls, "listen-client-http-urls", "URLS",
         nullptr,
         "additional URLs to listen on for clients; all client URLs serve both "
         "gRPC and HTTP/1.1"),
    FLAG(HTTP, listen_metrics_urls, "listen-metrics-urls", "URLS", nullptr,
         "URLs that serve only health checks and metrics"),
    FLAG(HTTP, enable_grpc_gateway, "enable-grpc-gateway", nullptr, "true",
         "serve the JSON API and the web UI; enabled unless set to false"),
    SWITCH(HTTP, ui_write, "ui-write",
           "allow the web UI to edit keys and break locks"),
    FLAG(HTTP, cors, "cors", "ORIGINS", "none",
         "origins that may send requests from a browser, such as "
         "https://app.example:8443, or * for all; others get status 403. The "
         "web UI needs this only if it is accessed through a host name that is "
         "not in a client URL"),
    FLAG(HTTP, host_whitelist, "host-whitelist", "HOSTS", "*",
         "allowed Host header values for HTTP/1.1 requests without TLS; other "
         "requests get status 421, except on --listen-metrics-urls"),

    FLAG(CLIENT_TLS, cert_file, "cert-file", "FILE", nullptr,
         "server certificate for https:// client URLs, followed by its chain; "
         "reloaded when it changes"),
    FLAG(CLIENT_TLS, key_file, "key-file", "FILE", nullptr,
         "private key for --cert-file"),
    SWITCH(CLIENT_TLS, client_cert_auth, "client-cert-auth",
           "authenticate a client as the user in the common name of its "
           "certificate; requires --trusted-ca-file"),
    FLAG(CLIENT_TLS, trusted_ca_file, "trusted-ca-file", "FILE", nullptr,
         "require a client certificate that is signed by one of these CAs "
         "(mTLS); see also --client-cert-auth"),
    FLAG(CLIENT_TLS, client_crl_file, "client-crl-file", "FILE", nullptr,
         "revocation list for client certificates, in PEM or DER format; "
         "reloaded when it changes"),
    FLAG(CLIENT_TLS, client_cert_allowed_cn, "client-cert-allowed-cn", "NAMES",
         nullptr, "common names that are allowed in client certificates"),
    FLAG(CLIENT_TLS, client_cert_allowed_hostname,
         "client-cert-allowed-hostname", "HOSTS", nullptr,
         "host names and IP addresses allowed in client certificates; at least "
         "one must match"),
    SWITCH(CLIENT_TLS, auto_tls, "auto-tls",
           "create a self-signed certificate for https:// client URLs at each "
           "start"),
    FLAG(CLIENT_TLS, self_signed_cert_validity, "self-signed-cert-validity",
         "YEARS", "1",
         "validity period of the certificate generated by --auto-tls"),
    FLAG(CLIENT_TLS, tls_min_version, "tls-min-version", "TLS1.2|TLS1.3",
         "TLS1.2", "minimum TLS version"),
    FLAG(CLIENT_TLS, tls_max_version, "tls-max-version", "TLS1.2|TLS1.3",
         nullptr, "maximum TLS version (default: no limit)"),
    FLAG(CLIENT_TLS, cipher_suites, "cipher-suites", "NAMES", nullptr,
         "cipher suites for TLS 1.2, such as "
         "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 (default: OpenSSL's suites "
         "with forward secrecy)"),

    FLAG(PEER_TLS, cluster_secret_file, "cluster-secret-file", "FILE", "",
         "file containing a secret of at least 32 characters, shared by all "
         "members; a server without it cannot join or connect as a member"),
    FLAG(PEER_TLS, peer_cert_file, "peer-cert-file", "FILE", "",
         "peer certificate of this member, signed by a CA in "
         "--peer-trusted-ca-file (default: a self-signed certificate)"),
    FLAG(PEER_TLS, peer_key_file, "peer-key-file", "FILE", "",
         "private key for --peer-cert-file"),
    FLAG(PEER_TLS, peer_client_cert_file, "peer-client-cert-file", "FILE", "",
         "certificate for outgoing peer connections (default: "
         "--peer-cert-file)"),
    FLAG(PEER_TLS, peer_client_key_file, "peer-client-key-file", "FILE", "",
         "private key for --peer-client-cert-file"),
    FLAG(PEER_TLS, peer_trusted_ca_file, "peer-trusted-ca-file", "FILE", "",
         "CA certificates for verifying peers; use a CA that signs only member "
         "certificates (see docs/deploy/tls.md)"),
    FLAG(PEER_TLS, peer_crl_file, "peer-crl-file", "FILE", "",
         "revocation list for peer certificates, in PEM or DER format"),
    FLAG(PEER_TLS, peer_cert_allowed_cn, "peer-cert-allowed-cn", "NAMES", "",
         "common names that are allowed in peer certificates"),
    FLAG(PEER_TLS, peer_cert_allowed_hostname, "peer-cert-allowed-hostname",
         "HOSTS", "",
         "host names and IP addresses allowed in peer certificates; at least "
         "one must match"),
    SWITCH(PEER_TLS, peer_client_cert_auth, "peer-client-cert-auth",
           "always enabled: members authenticate each other with mTLS"),
    SWITCH(PEER_TLS, peer_auto_tls, "peer-auto-tls",
           "always enabled unless --peer-cert-file is set"),

    FLAG(AUTH, auth_token, "auth-token", "simple|jwt,...", "simple",
         "auth token type: simple, or "
         "jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m"),
    FLAG(AUTH, auth_token_ttl, "auth-token-ttl", "S", "300",
         "idle time after which a simple auth token expires; expiry may be "
         "late by a quarter of this time plus 2 seconds"),
    FLAG(AUTH, bcrypt_cost_text, "bcrypt-cost", "N", "10",
         "bcrypt cost for password hashing, from 4 to 31; each increment "
         "doubles the hashing time"),
    FLAG(AUTH, audit_log, "audit-log", "FILE|log", nullptr,
         "log the user, keys and result of each request as JSON, to a file "
         "(reopened on SIGHUP) or to standard error"),

    FLAG(STORAGE, auto_compaction_mode, "auto-compaction-mode",
         "periodic|revision", "periodic",
         "how to interpret --auto-compaction-retention: as a duration "
         "(periodic) or as a number of revisions (revision)"),
    FLAG(STORAGE, auto_compaction_retention, "auto-compaction-retention", "N",
         nullptr,
         "how much history to keep: a duration (1h30m; a plain number means "
         "hours), or a number of revisions; 0 disables automatic compaction "
         "(default in periodic mode: at least an hour, see "
         "docs/operate/compaction.md; "
         "in revision mode: 0)"),
    FLAG(STORAGE, quota_backend_bytes, "quota-backend-bytes", "BYTES", "0",
         "reject puts while the data in state.db exceeds this size; 0 means "
         "that it is limited only by disk space"),
    FLAG(STORAGE, quota_memory_bytes, "quota-memory-bytes", "BYTES", "0",
         "reject puts while keys and small values use more memory than this; 0 "
         "derives the quota from the machine's or cgroup's memory"),
    FLAG(STORAGE, value_cache_bytes, "value-cache-bytes", "BYTES", "0",
         "size of the cache for values larger than 512 bytes; 0 means 1/16 of "
         "the machine's or cgroup's memory, up to 192 MiB"),
    FLAG(STORAGE, disk_reserve, "disk-reserve-bytes", "BYTES", "33554432",
         "size of the disk reserve, a file that is released when the disk is "
         "full; 0 disables it"),
    FLAG(STORAGE, snapshot_catchup_entries, "snapshot-catchup-entries", "N",
         "5000",
         "number of entries that log compaction keeps for slow followers, up "
         "to 24 MiB"),
    FLAG(STORAGE, snapshot_bytes_per_second, "snapshot-bytes-per-second",
         "BYTES", "0",
         "combined rate limit for all snapshots and backups; 0 means no limit"),

    FLAG(LIMITS, max_request_bytes, "max-request-bytes", "BYTES", "1572864",
         "maximum size of a client request"),
    FLAG(LIMITS, max_txn_ops, "max-txn-ops", "N", "128",
         "maximum number of operations in a transaction"),
    FLAG(LIMITS, max_concurrent_streams, "max-concurrent-streams", "N", "65536",
         "maximum number of concurrent requests and watch streams on one "
         "connection; 0 means no limit"),
    FLAG(LIMITS, client_memory_bytes, "client-memory-bytes", "BYTES", "0",
         "memory limit for all client requests, watches and responses, shared "
         "among client addresses and users; 0 means a quarter of the machine's "
         "or cgroup's memory, up to 1 GiB"),
    FLAG(LIMITS, watch_progress_notify_interval,
         "watch-progress-notify-interval", "TIME", "10m",
         "interval between progress notifications for idle watches that "
         "request them"),

    FLAG(RECOVERY, restore_from, "restore-from", "FILE", nullptr,
         "create a data directory from a pawl backup or an etcd snapshot, and "
         "exit. FILE may be compressed with gzip, and may be a pipe; - is "
         "standard input"),
    SWITCH(RECOVERY, keep_revisions, "keep-revisions",
           "with --restore-from, for a planned migration: keep revisions, "
           "history, leases and locks. This is dangerous if the old cluster "
           "has accepted a write since the backup, because revisions and "
           "fencing tokens then go backwards"),
    FLAG(RECOVERY, bump_revision, "bump-revision", "N", "0",
         "with --restore-from: raise the revision by at least this number; "
         "needed only if a clock was wrong, or with --exact-bump"),
    SWITCH(RECOVERY, exact_bump, "exact-bump",
           "with --bump-revision: raise the revision by exactly that number, "
           "for clients that keep revisions in 32 bits. If the number is too "
           "small, revisions and fencing tokens are reused"),
    SWITCH(RECOVERY, force_new_cluster, "force-new-cluster",
           "create a new single-member cluster from this member's data, after "
           "a permanent loss of quorum"),

    FLAG(LOGGING, log_level, "log-level", "LEVEL", "info",
         "log level: debug, info, warn or error"),
    FLAG(LOGGING, log_format, "log-format", "text|json", nullptr,
         "log format; json writes each line as an object with level, ts and "
         "msg, and console is an alias for text (default: text)"),
    FLAG(LOGGING, logger, "logger", "zap|capnslog", nullptr,
         "for compatibility with etcd: zap changes the default --log-format to "
         "json"),
    FLAG(LOGGING, warning_apply_duration, "warning-apply-duration", "TIME",
         "100ms",
         "log a warning if applying an entry or reading a range takes longer "
         "than this"),
    FLAG(LOGGING, warning_unary_request_duration,
         "warning-unary-request-duration", "TIME", "300ms",
         "log a warning if a request takes longer than this, excluding time "
         "spent waiting for a lock or an election"),
    SWITCH(LOGGING, core_dumps, "core-dumps",
           "allow core dumps and debuggers; a dump contains keys and "
           "passwords"),
};

const struct flag *flags_at(size_t i)
{
    return i < ARRAY_LENGTH(flags) ? &flags[i] : nullptr;
}

bool flags_is_known(const char *name)
{
    return flags_find(name) != nullptr || etcd_flag_find(name) != nullptr;
}

const struct flag *flags_find(const char *name)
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

/* ---- --help -------------------------------------------------------------- */

#define HELP_COLUMNS 80
#define HELP_INDENT 8

/* The text below is laid out as it is printed. */
/* clang-format off */
static const char introduction[] =
"usage: pawld [--FLAG VALUE]...\n\n"
"pawld is the server for pawl, a strongly consistent key-value store and lock\n"
"service that speaks the etcd v3 API.\n\n"
"Examples:\n"
"  A single member on 127.0.0.1:2379, with its data in ./default.pawl:\n"
"    pawld\n\n"
"  The first of three members. The others use their own name and address:\n"
"    pawld --name n1 --data-dir /var/lib/pawl \\\n"
"      --listen-client-urls http://10.0.0.1:2379 \\\n"
"      --listen-peer-urls http://10.0.0.1:2380 \\\n"
"      --initial-cluster \\\n"
"      n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380\n";

static const char environment[] =
"Each flag can also be set in the environment: --data-dir as PAWL_DATA_DIR or\n"
"ETCD_DATA_DIR. etcd's other flags are ignored with a warning, except that the\n"
"flags for a discovery service are an error.\n";

/* These are the exit statuses of daemon/pawld.h. */
static const char exit_statuses[] =
"Exit statuses:\n"
"   0  stopped by a signal\n"
"   1  an error occurred: see the last line of the log\n"
"   2  a flag is invalid\n"
"   3  the member was removed from the cluster: add a new member, with an\n"
"      empty data directory\n"
"   4  the member previously used a different data directory, another process\n"
"      has the same member ID, or the member stopped to prevent a split brain:\n"
"      keep this directory, and follow the last line of the log; see\n"
"      docs/recover/split-brain.md\n"
"   5  the member's state has diverged from the majority: restart the member\n"
"      to rebuild its state\n"
"   6  a file is corrupt and no other member can repair it, or both copies\n"
"      of the term and vote are lost: restore a backup, or replace the member,\n"
"      as the last line of the log says; see docs/recover/failures.md\n"
"   7  the cluster or the data directory has used a feature of a newer\n"
"      version, or the data has a different format: start the version that\n"
"      wrote it; see docs/operate/upgrading.md\n"
"   8  the member is a learner, and the data does not fit into its memory,\n"
"      quota or disk: raise the limit, or remove the member; see\n"
"      docs/operate/members.md\n"
"A service manager may restart pawld after 1 and 5. Other failures need an\n"
"operator.\n";
/* clang-format on */

/* Print an indented paragraph, with line breaks at spaces. */
static void print_indented(const char *text)
{
    while (*text != '\0') {
        size_t n = strcspn(text, " ");

        for (size_t i = n; i <= HELP_COLUMNS - HELP_INDENT && text[n] != '\0';
             i++) {
            if (text[i] == ' ' || text[i] == '\0') {
                n = i;
            }
        }
        printf("%*s%.*s\n", HELP_INDENT, "", (int)n, text);
        text += n + strspn(text + n, " ");
    }
}

static void print_flag(const struct flag *f)
{
    bool has_value = f->value != nullptr;
    bool shows_default =
        has_value && f->default_value != nullptr && f->default_value[0] != '\0';
    char *text = shows_default ? mem_printf("%s (default: \"%s\")", f->help,
                                            f->default_value)
                               : mem_strdup(f->help);

    printf("  --%s%s%s\n", f->name, has_value ? " " : "",
           has_value ? f->value : "");
    print_indented(text);
    free(text);
}

static void print_group(enum flag_group group)
{
    printf("\n%s:\n", group_titles[group]);
    for (size_t i = 0; i < ARRAY_LENGTH(flags); i++) {
        if (flags[i].group == group) {
            print_flag(&flags[i]);
        }
    }
}

void flags_print_help(void)
{
    printf("%s", introduction);
    print_group(FLAGS_COMMON);
    /* These two flags have no value in struct options. */
    print_flag(&(struct flag){
        .name = "version",
        .help = "print the pawl and etcd API versions and exit"});
    print_flag(
        &(struct flag){.name = "help", .help = "print this help and exit"});
    for (size_t g = FLAGS_COMMON + 1; g < ARRAY_LENGTH(group_titles); g++) {
        print_group((enum flag_group)g);
    }
    printf("\n%s\n%s%s", environment, exit_statuses, SITE_HELP);
}
