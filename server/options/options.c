/*
 * options.c - the table of flags; reads the command line, the environment and
 * the configuration file, and fills in defaults.
 */
#include "server/options/options.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/distance.h"
#include "server/base/files.h"
#include "server/base/version.h"
#include "server/options/configfile.h"
#include "server/options/etcdflags.h"
#include "server/options/gonumber.h"
#include "server/options/images.h"
#include "server/options/initialcluster.h"
#include "server/options/report.h"
#include "server/options/unknown.h"
#include "server/options/values.h"

struct flag {
    const char *name;
    size_t offset; /* the offset of the flag's char * in struct options */
    /* The name of the value in the help text; NULL: a switch. */
    const char *value;
    const char *standard; /* the default; NULL: derived from other flags */
    const char *help;
};

#define FLAG(field, name, value, standard, help)                               \
    {                                                                          \
        name, offsetof(struct options, field), value, standard, help           \
    }

/* A boolean: needs no value, but --name=false is possible. */
#define SWITCH(field, name, help) FLAG(field, name, NULL, "false", help)

static const struct flag flags[] = {
    FLAG(name, "name", "NAME", "default", "name of this member"),
    FLAG(data_dir, "data-dir", "DIR", NULL,
         "data directory; all files are in its subdirectory member (default "
         "NAME.pawl)"),
    FLAG(listen_client_urls, "listen-client-urls", "URLS",
         "http://127.0.0.1:2379",
         "URLs to listen on for clients: http:// or https:// with host and "
         "port, unix:// or unixs:// with the path of a socket"),
    FLAG(advertise_client_urls, "advertise-client-urls", "URLS", NULL,
         "client URLs that the cluster publishes for this member (default: the "
         "listen URLs)"),
    FLAG(listen_client_http_urls, "listen-client-http-urls", "URLS", NULL,
         "more URLs to listen on for clients; gRPC and HTTP/1.1 are served on "
         "all"),
    FLAG(listen_metrics_urls, "listen-metrics-urls", "URLS", NULL,
         "URLs that serve health checks and metrics only"),
    FLAG(cors, "cors", "ORIGINS", "none",
         "web pages that may send requests, such as https://app.example:8443, "
         "or * for all; the web UI needs it only at a host name "
         "that is in no client URL"
         "; other origins get status 403"),
    FLAG(host_whitelist, "host-whitelist", "HOSTS", "*",
         "host names and addresses by which HTTP/1.1 clients without TLS may "
         "reach this member"
         "; others get status 421, except on --listen-metrics-urls"),
    FLAG(enable_grpc_gateway, "enable-grpc-gateway", NULL, "true",
         "on by default; with =false, the JSON API and the web UI "
         "are not served"),
    SWITCH(ui_write, "ui-write", "the web UI can edit keys and break locks"),
    FLAG(listen_peer_urls, "listen-peer-urls", "URLS", "http://127.0.0.1:2380",
         "URLs to listen on for other members"),
    FLAG(initial_advertise_peer_urls, "initial-advertise-peer-urls", "URLS",
         NULL,
         "URLs at which other members reach this one (default: the listen "
         "URLs)"),
    FLAG(cluster_secret_file, "cluster-secret-file", "FILE", "",
         "a secret that all members have, at least 32 characters: nobody else "
         "can connect as a member, not even a new one"),
    FLAG(peer_cert_file, "peer-cert-file", "FILE", "",
         "certificate of this member for the other ones, signed by a CA of "
         "--peer-trusted-ca-file (default: each member makes its own)"),
    FLAG(peer_key_file, "peer-key-file", "FILE", "",
         "private key of --peer-cert-file"),
    FLAG(peer_client_cert_file, "peer-client-cert-file", "FILE", "",
         "certificate with which this member connects to the other ones "
         "(default: --peer-cert-file)"),
    FLAG(peer_client_key_file, "peer-client-key-file", "FILE", "",
         "private key of --peer-client-cert-file"),
    FLAG(peer_trusted_ca_file, "peer-trusted-ca-file", "FILE", "",
         "CAs whose certificates other members must have"
         "; use a CA for members only, see docs/tls.md"),
    FLAG(peer_crl_file, "peer-crl-file", "FILE", "",
         "certificates that were revoked and that no member may have, in PEM "
         "or DER format"),
    FLAG(peer_cert_allowed_cn, "peer-cert-allowed-cn", "NAMES", "",
         "common names that certificates of members may have"),
    FLAG(peer_cert_allowed_hostname, "peer-cert-allowed-hostname", "HOSTS", "",
         "host names and addresses, one of which certificates of members must "
         "have"),
    SWITCH(peer_client_cert_auth, "peer-client-cert-auth",
           "always on: every member needs a certificate"),
    SWITCH(peer_auto_tls, "peer-auto-tls",
           "always on without --peer-cert-file"),
    FLAG(initial_cluster, "initial-cluster", "NAME=URL,...", NULL,
         "all initial members, or the members of the cluster to join "
         "(default: only this member)"),
    FLAG(initial_cluster_state, "initial-cluster-state", "new|wait|existing",
         "new",
         "new: join the cluster of the other members, or create one if none of "
         "them has data; wait: the same, but create one only after --init; "
         "existing: like wait, for a member that was added; ignored if the "
         "member has data"),
    SWITCH(init, "init",
           "ask the member of --data-dir, which has no data, to bootstrap a "
           "new, empty cluster; then exit. The member may run already"),
    FLAG(initial_cluster_token, "initial-cluster-token", "TOKEN",
         "pawl-cluster",
         "part of the member ids: distinguishes a new cluster from an older "
         "one with the same URLs"),
    FLAG(discovery_srv, "discovery-srv", "DOMAIN", "",
         "instead of --initial-cluster: take the members from the SRV records "
         "_etcd-server._tcp.DOMAIN and _etcd-server-ssl._tcp.DOMAIN; ignored "
         "if the member has run before"),
    FLAG(discovery_srv_name, "discovery-srv-name", "NAME", "",
         "suffix of the service in these records: _etcd-server-NAME._tcp"),
    FLAG(heartbeat_interval, "heartbeat-interval", "MS", "100",
         "time between a leader's heartbeats; three that are missing start an "
         "election, or more on a link that has lost some before"),
    FLAG(election_timeout, "election-timeout", "MS", "1000",
         "the longest wait for an unresponsive member; it also scales the "
         "limits for slow disks and distant members"),
    FLAG(max_request_bytes, "max-request-bytes", "BYTES", "1572864",
         "maximum size of a client request"),
    FLAG(max_txn_ops, "max-txn-ops", "N", "128",
         "maximum number of operations in a transaction"),
    FLAG(max_concurrent_streams, "max-concurrent-streams", "N", "65536",
         "maximum number of concurrent requests and watch streams on one "
         "connection; 0: no limit"),
    FLAG(client_memory_bytes, "client-memory-bytes", "BYTES", "0",
         "memory for the requests, watches and responses of all clients; each "
         "address or user gets a share. 0: a quarter of the machine or cgroup, "
         "at most 1 GiB"),
    FLAG(watch_progress_notify_interval, "watch-progress-notify-interval",
         "TIME", "10m",
         "how often idle watches that ask for it get the current revision"),
    FLAG(snapshot_catchup_entries, "snapshot-catchup-entries", "N", "5000",
         "entries that log compaction keeps for slow followers, at most 24 "
         "MiB"),
    FLAG(snapshot_bytes_per_second, "snapshot-bytes-per-second", "BYTES", "0",
         "rate limit for all snapshots and backups together; 0: none"),
    FLAG(disk_reserve, "disk-reserve-bytes", "BYTES", "33554432",
         "size of the disk reserve, a file that is released when the disk is "
         "full; 0: none"),
    FLAG(auto_compaction_mode, "auto-compaction-mode", "periodic|revision",
         "periodic", "unit of --auto-compaction-retention: time or revisions"),
    FLAG(auto_compaction_retention, "auto-compaction-retention", "N", NULL,
         "how long old revisions are kept (1h30m; a plain number: hours), or "
         "how many; 0: no automatic compaction; default: an hour, and up to a "
         "million revisions while there is space (in the mode revision: 0)"),
    FLAG(quota_backend_bytes, "quota-backend-bytes", "BYTES", "0",
         "puts are refused while state.db has more data than this; 0: no "
         "limit except the disk"),
    FLAG(quota_memory_bytes, "quota-memory-bytes", "BYTES", "0",
         "puts are refused while keys and short values need more memory than "
         "this; 0: a part of the memory of the machine or cgroup"),
    FLAG(value_cache_bytes, "value-cache-bytes", "BYTES", "0",
         "memory for values above 512 bytes; the others are read from disk; 0: "
         "1/16 of the memory of the machine or cgroup, at most 192 MiB"),
    FLAG(leader_priority, "leader-priority", "N", "1",
         "a leader hands over to a healthy voter with a higher priority, from "
         "0 to 1000; elections are not affected"),
    SWITCH(read_replica, "read-replica",
           "as a learner, serve all requests as a follower does; add the "
           "member with --learner"),
    SWITCH(force_new_cluster, "force-new-cluster",
           "after a quorum is permanently lost: continue with this data as the "
           "only member"),
    FLAG(restore_from, "restore-from", "FILE", NULL,
         "create a data directory from a backup of pawl or a snapshot of etcd, "
         "then exit. FILE may be compressed with gzip, and may be a pipe; - is "
         "standard input"),
    SWITCH(keep_revisions, "keep-revisions",
           "with --restore-from, for a planned migration: keep revisions, "
           "history, leases and locks. Dangerous if the old cluster has "
           "accepted a write since the backup: revisions and fencing tokens "
           "go back"),
    FLAG(bump_revision, "bump-revision", "N", "0",
         "with --restore-from: raise the revision by at least this number; "
         "needed only after a wrong clock"),
    FLAG(auth_token, "auth-token", "simple|jwt,...", "simple",
         "what a login returns: simple, or jwt,sign-method=RS256,pub-key=FILE,"
         "priv-key=FILE,ttl=5m"),
    FLAG(auth_token_ttl, "auth-token-ttl", "S", "300",
         "simple tokens expire when they are not used for this time"),
    FLAG(bcrypt_cost_text, "bcrypt-cost", "N", "10",
         "cost of password hashes, 4 to 31; each step doubles the time"),
    SWITCH(core_dumps, "core-dumps",
           "allow core dumps and debuggers; a dump has keys and passwords"),
    FLAG(cert_file, "cert-file", "FILE", NULL,
         "certificate for https:// client URLs, followed by those of its CAs; "
         "read again when it changes"),
    FLAG(key_file, "key-file", "FILE", NULL, "its private key"),
    SWITCH(client_cert_auth, "client-cert-auth",
           "clients need a certificate that is signed by --trusted-ca-file"),
    FLAG(trusted_ca_file, "trusted-ca-file", "FILE", NULL,
         "certificates of the CAs that sign those of clients; implies "
         "--client-cert-auth"),
    FLAG(client_crl_file, "client-crl-file", "FILE", NULL,
         "certificates of clients that were revoked, in PEM or DER format; "
         "read again when it changes"),
    FLAG(client_cert_allowed_cn, "client-cert-allowed-cn", "NAMES", NULL,
         "common names that certificates of clients may have"),
    FLAG(client_cert_allowed_hostname, "client-cert-allowed-hostname", "HOSTS",
         NULL,
         "host names and addresses, one of which the certificate of a client "
         "must have"),
    SWITCH(auto_tls, "auto-tls",
           "create a self-signed certificate for https:// client URLs at each "
           "start"),
    FLAG(self_signed_cert_validity, "self-signed-cert-validity", "YEARS", "1",
         "how long the certificate of --auto-tls is valid"),
    FLAG(tls_min_version, "tls-min-version", "TLS1.2|TLS1.3", "TLS1.2",
         "lowest version of TLS"),
    FLAG(tls_max_version, "tls-max-version", "TLS1.2|TLS1.3", NULL,
         "highest version of TLS (default: no limit)"),
    FLAG(cipher_suites, "cipher-suites", "NAMES", NULL,
         "cipher suites for TLS 1.2, such as "
         "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 (default: those of OpenSSL)"),
    FLAG(
        audit_log, "audit-log", "FILE|log", NULL,
        "audit log: user, keys and result of each request, as JSON; in a file, "
        "which SIGHUP opens again, or on standard error"),
    FLAG(log_level, "log-level", "LEVEL", "info", "debug, info, warn or error"),
    FLAG(log_format, "log-format", "text|json", NULL,
         "json: each log line is an object with level, ts and msg; console is "
         "the same as text (default text)"),
    FLAG(logger, "logger", "zap|capnslog", NULL,
         "as in etcd, zap makes json the default of --log-format"),
    FLAG(warning_apply_duration, "warning-apply-duration", "TIME", "100ms",
         "log a warning if applying an entry or reading a range takes longer"),
    FLAG(warning_unary_request_duration, "warning-unary-request-duration",
         "TIME", "300ms",
         "log a warning if a request takes longer; the wait for a lock or an "
         "election does not count"),
    FLAG(config_file, "config-file", "FILE", NULL,
         "read all flags from this YAML file; ignore other flags and the "
         "environment. An unknown key gets a warning, and so does an ignored "
         "flag that differs "
         "from the file. Both are errors if they are about security; so is an "
         "ignored "
         "--restore-from, --force-new-cluster or --init"),
};

#define N_FLAGS ARRAY_LENGTH(flags)

static char **field(struct options *o, const struct flag *f)
{
    return (char **)((char *)o + f->offset);
}

#define HELP_COLUMNS 80
#define HELP_INDENT 8

/* Breaks lines at spaces. */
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
    bool has_value = f->value != NULL;
    char *text = has_value && f->standard != NULL && f->standard[0] != '\0'
                     ? mem_printf("%s (default %s)", f->help, f->standard)
                     : mem_strdup(f->help);

    printf("  --%s%s%s\n", f->name, has_value ? " " : "",
           has_value ? f->value : "");
    print_indented(text);
    free(text);
}

/*
 * The exit statuses of main.c. scripts/reference copies them to the manual and
 * the reference.
 */
static const char exit_statuses[] =
    "exit statuses:\n"
    "   0  stopped by a signal\n"
    "   1  an error: see the last line of the log\n"
    "   2  a flag is wrong\n"
    "   3  the member was removed from the cluster: add a new member, with an\n"
    "      empty data directory\n"
    "   4  the data directory is not the one that the member had before, or\n"
    "      another process runs as this member: keep this directory, and put\n"
    "      the right one back. This includes a stop to prevent a split brain; "
    "see\n"
    "      docs/members.md\n"
    "   5  the state of the member differs from that of a majority: the next\n"
    "      start rebuilds it\n"
    "   6  a file is damaged and no other member can repair it, or both "
    "copies\n"
    "      of term and vote are lost: restore a backup, or replace the "
    "member,\n"
    "      as the last line of the log says; see docs/failures.md\n"
    "   7  the cluster or the data directory has used a feature of a newer\n"
    "      version, or the data has another format: start the version that\n"
    "      wrote it; see docs/upgrading.md\n"
    "   8  the member is a learner, and the data does not fit into its "
    "memory,\n"
    "      quota or disk: give it more, or remove it; see docs/members.md\n"
    "A service manager may restart pawld after 1 and 5. Other failures need "
    "an\n"
    "operator.\n";

static void print_help(void)
{
    printf("usage: pawld [--FLAG VALUE]...\n\n"
           "A strongly consistent key-value store and lock service that\n"
           "speaks the etcd v3 API. Without flags: a cluster of one member\n"
           "on 127.0.0.1:2379 with its data in ./default.pawl\n\n");
    for (size_t i = 0; i < N_FLAGS; i++) {
        print_flag(&flags[i]);
    }
    print_flag(&(struct flag){
        .name = "version",
        .help = "print the versions of pawl and of the etcd API, and exit"});
    print_flag(
        &(struct flag){.name = "help", .help = "print this text and exit"});
    printf("\nEach flag can also be set in the environment: --data-dir as\n"
           "PAWL_DATA_DIR or ETCD_DATA_DIR. Other flags of etcd are ignored\n"
           "with a warning; flags for a discovery service are an error.\n");
    printf("\n%s", exit_statuses);
}

/* ---- where values come from ---------------------------------------------- */

/*
 * Find a flag of pawld. The prefix experimental- is ignored, because some flags
 * of etcd had it before 3.6.
 */
static const struct flag *find(const char *name)
{
    static const char experimental[] = "experimental-";

    if (strncmp(name, experimental, sizeof(experimental) - 1) == 0) {
        name += sizeof(experimental) - 1;
    }
    for (size_t i = 0; i < N_FLAGS; i++) {
        if (strcmp(flags[i].name, name) == 0) {
            return &flags[i];
        }
    }
    return NULL;
}

/* As in etcd, an empty value means that the flag is not set. */
static void set(struct options *o, const struct flag *f, const char *value)
{
    char **p = field(o, f);

    free(*p);
    *p = *value != '\0' ? mem_strdup(value) : NULL;
}

/* Handle a flag of etcd that has no effect, or is rejected. */
static bool take_etcd_flag(const struct etcd_flag *f, const char *name,
                           const char *value)
{
    bool on;

    if (f->is_switch) {
        if (!gonumber_parse_switch(name, value, &on)) {
            return false;
        }
        value = on ? "true" : "false";
    }
    if (etcd_flag_is_same(f, value)) {
        return true;
    }
    if (f->kind == ETCD_FLAG_REFUSED) {
        return report_bad(name, value, f->instead);
    }
    report_line(LOG_WARN, "--%s '%s' has no effect: %s", name, value,
                f->instead);
    return true;
}

/* Set a flag from any source; the last value counts. */
static bool take(struct options *o, const char *name, const char *value)
{
    const struct flag *f = find(name);
    const struct etcd_flag *other = etcd_flag_find(name);

    if (f != NULL) {
        set(o, f, value);
        return true;
    }
    return other != NULL
               ? take_etcd_flag(other, name, value)
               : report_bad(name, value, "unknown flag; see 'pawld --help'");
}

static bool is_known(const char *name)
{
    return find(name) != NULL || etcd_flag_find(name) != NULL;
}

/* The most similar name among the flags of pawld and etcd. */
static const char *nearest_flag(const char *name)
{
    const char *nearest = flags[0].name;

    for (size_t i = 1;; i++) {
        const char *flag =
            i < N_FLAGS ? flags[i].name : etcd_flag_name(i - N_FLAGS);

        if (flag == NULL) {
            return nearest;
        }
        if (distance_between(name, flag) < distance_between(name, nearest)) {
            nearest = flag;
        }
    }
}

static bool is_misspelled_protection(const char *name)
{
    const char *nearest = nearest_flag(name);

    return unknown_is_close(name, nearest) &&
           unknown_is_about_security(nearest);
}

/*
 * Report an unknown setting. Its value is not printed, since it may be a
 * password. Returns !stops.
 */
static bool report_unknown(const char *setting, const char *nearest, bool stops)
{
    report_line(
        stops ? LOG_ERROR : LOG_WARN, "%s is unknown%s; the nearest name is %s",
        setting,
        stops ? " and looks like a setting for security: correct or remove it"
              : " and has no effect",
        nearest);
    return !stops;
}

/*
 * The flag of a variable: "ETCD_DATA_DIR=x" with the prefix "ETCD_" gives
 * "data-dir", for the caller to free. Returns NULL for another prefix.
 */
static char *flag_of_variable(const char *variable, const char *prefix)
{
    size_t skip = strlen(prefix);
    char *name;

    if (strncmp(variable, prefix, skip) != 0) {
        return NULL;
    }
    name =
        mem_printf("%.*s", (int)strcspn(variable + skip, "="), variable + skip);
    for (char *c = name; *c != '\0'; c++) {
        *c = *c == '_' ? '-' : (char)tolower((unsigned char)*c);
    }
    return name;
}

/*
 * variable has the form NAME=VALUE. Images and installers of etcd have invented
 * many variables, so any word about security counts after ETCD_. After PAWL_,
 * only a misspelled flag does, because the variable may be meant for a client.
 */
static bool report_variable(const char *variable, const char *prefix,
                            const char *name)
{
    char *setting = mem_printf("%.*s", (int)strcspn(variable, "="), variable);
    char *nearest = mem_printf("%s%s", prefix, nearest_flag(name));
    bool asks_for_protection = strcmp(prefix, "ETCD_") == 0 &&
                               unknown_is_about_security(name) &&
                               !images_is_off(strchr(variable, '=') + 1);
    bool ok;

    for (char *c = nearest; *c != '\0'; c++) {
        *c = *c == '-' ? '_' : (char)toupper((unsigned char)*c);
    }
    ok = report_unknown(setting, nearest,
                        asks_for_protection || is_misspelled_protection(name));
    free(setting);
    free(nearest);
    return ok;
}

/*
 * As in etcd, an empty variable is ignored. An unknown variable may be meant
 * for another program, so it is an error only if it looks like a setting for
 * security.
 */
static bool read_environment(struct options *o, const char *prefix)
{
    bool ok = true;

    for (char **v = environ; *v != NULL; v++) {
        const char *value = strchr(*v, '=');
        char *name = flag_of_variable(*v, prefix);

        if (name != NULL && value != NULL && value[1] != '\0') {
            if (is_known(name)) {
                ok = take(o, name, value + 1) && ok;
            } else if (!unknown_is_of_kubernetes(name, value + 1)) {
                ok = report_variable(*v, prefix, name) && ok;
            }
        }
        free(name);
    }
    return ok;
}

static bool is_switch(const char *name)
{
    const struct flag *f = find(name);
    const struct etcd_flag *other = etcd_flag_find(name);

    return f != NULL ? f->value == NULL : other != NULL && other->is_switch;
}

/*
 * etcd's container image has no entry point, so a command that was written for
 * it begins with the name of the program. pawl's image has pawld as its entry
 * point, and gets that name as its first argument.
 */
static bool is_program_name(const char *word)
{
    const char *slash = strrchr(word, '/');
    const char *name = slash != NULL ? slash + 1 : word;

    return word[0] != '-' &&
           (strcmp(name, "etcd") == 0 || strcmp(name, "pawld") == 0);
}

/*
 * Read argv as Go's flag package does: -name or --name, with the value after
 * '=' or in the next argument. A switch takes a value only after '='.
 */
static enum options_result read_flags(struct options *o, int argc, char **argv)
{
    enum options_result result = OPTIONS_RUN;
    int first = argc > 1 && is_program_name(argv[1]) ? 2 : 1;

    for (int i = first; i < argc; i++) {
        const char *text = argv[i];
        size_t dashes = strspn(text, "-");
        const char *equals = strchr(text, '=');
        const char *value = equals != NULL ? equals + 1 : NULL;
        char *name;
        bool ok;

        if (strcmp(text, "--") == 0 && i == argc - 1) {
            break;
        }
        if (dashes == 0 || dashes > 2 || text[dashes] == '\0') {
            report_line(LOG_ERROR,
                        "unexpected argument '%s'; flags begin with --, see "
                        "'pawld --help'",
                        text);
            result = OPTIONS_BAD;
            continue;
        }
        name =
            mem_printf("%.*s", (int)strcspn(text + dashes, "="), text + dashes);
        if (strcmp(name, "help") == 0 || strcmp(name, "h") == 0) {
            free(name);
            print_help();
            return OPTIONS_DONE;
        }
        if (strcmp(name, "version") == 0) {
            free(name);
            /*
             * Installers look for the second line, so it has the form that etcd
             * prints.
             */
            printf("pawld %s\netcd Version: %s\n", PAWL_VERSION, ETCD_VERSION);
            return OPTIONS_DONE;
        }
        if (value == NULL && is_switch(name)) {
            value = "true";
        } else if (value == NULL && i + 1 < argc) {
            value = argv[++i];
        }
        ok = value != NULL ? take(o, name, value)
                           : report_bad(name, "", "needs a value");
        free(name);
        result = ok ? result : OPTIONS_BAD;
    }
    return result;
}

static void set_default(char **p, char *value)
{
    if (*p == NULL) {
        *p = value;
    } else {
        free(value);
    }
}

static void fill_defaults(struct options *o)
{
    o->cluster_given = o->initial_cluster != NULL;
    o->peer_urls_given = o->initial_advertise_peer_urls != NULL;
    for (size_t i = 0; i < N_FLAGS; i++) {
        if (flags[i].standard != NULL && *field(o, &flags[i]) == NULL) {
            *field(o, &flags[i]) = mem_strdup(flags[i].standard);
        }
    }
    set_default(&o->data_dir, images_own_volume() != NULL
                                  ? mem_strdup(images_own_volume())
                                  : mem_printf("%s.pawl", o->name));
    o->member_dir = options_member_dir(o->data_dir);
    set_default(&o->advertise_client_urls, mem_strdup(o->listen_client_urls));
    set_default(&o->initial_advertise_peer_urls,
                mem_strdup(o->listen_peer_urls));
}

/*
 * Refuse to start with a new default directory next to etcd's default,
 * NAME.etcd. After a migration from etcd with the same flags, clients would
 * otherwise find an empty store.
 */
static bool check_default_data_dir(const struct options *o)
{
    char *of_etcd = mem_printf("%s.etcd", o->name);
    bool ok = o->restore_from != NULL || files_exist(o->data_dir) ||
              !files_exist(of_etcd);

    if (!ok) {
        report_line(LOG_ERROR,
                    "%s contains data of etcd. To start without this data, "
                    "set --data-dir %s; "
                    "to migrate it, see --restore-from and docs/migrating.md",
                    of_etcd, o->data_dir);
    }
    free(of_etcd);
    return ok;
}

/*
 * Convert a value of the configuration file to the form of a flag. The caller
 * frees it.
 */
static char *as_flag_value(const char *name, const char *value)
{
    static const char *const words[][2] = {{"y", "true"},   {"yes", "true"},
                                           {"on", "true"},  {"n", "false"},
                                           {"no", "false"}, {"off", "false"}};
    bool is_number = value[strspn(value, "0123456789")] == '\0';

    for (size_t i = 0; is_switch(name) && i < ARRAY_LENGTH(words); i++) {
        if (strcasecmp(value, words[i][0]) == 0) {
            return mem_strdup(words[i][1]);
        }
    }
    if (is_number && find(name) == find("watch-progress-notify-interval")) {
        return mem_printf("%sns", value);
    }
    if (strcmp(name, "self-signed-cert-validity") == 0 &&
        strcmp(value, "0") == 0) {
        return mem_strdup(""); /* 0 means the default */
    }
    return mem_strdup(value);
}

/*
 * An unknown key is only a warning, unless it is about security: etcd ignores
 * unknown keys, and programs that write the file rely on that.
 */
static bool take_key(void *context, const char *section, const char *name,
                     const char *value)
{
    char *text;
    bool ok;

    if (!is_known(name)) {
        text = mem_printf("the key %s of --config-file", name);
        ok = report_unknown(
            text, nearest_flag(name),
            unknown_is_about_security(name) || is_misspelled_protection(name) ||
                (section != NULL && unknown_is_about_security(section)));
    } else if (value == NULL) {
        return report_bad(name, "...",
                          "expected a string, a number or a list of them");
    } else {
        text = as_flag_value(name, value);
        ok = take(context, name, text);
    }
    free(text);
    return ok;
}

/*
 * Report a flag or variable that --config-file overrides. Returns false if
 * ignoring it would be unsafe.
 */
static bool ignore_flag(const struct flag *f, const char *value)
{
    static const char why[] =
        "only --config-file counts, which does not have this value";
    bool creates_cluster = f == find("restore-from") ||
                           f == find("force-new-cluster") || f == find("init");

    if (unknown_is_about_security(f->name) || creates_cluster) {
        return report_bad(f->name, value, why);
    }
    report_line(LOG_WARN, "--%s '%s' has no effect: %s", f->name, value, why);
    return true;
}

/* As in etcd, the file replaces all flags and variables. */
static bool read_config_file(struct options *o)
{
    struct options given = *o;
    bool ok;

    *o = (struct options){0};
    ok = configfile_read(given.config_file, take_key, o);
    for (const struct flag *f = flags; ok && f < flags + N_FLAGS; f++) {
        const char *value = *field(&given, f);
        const char *used = *field(o, f) != NULL ? *field(o, f) : f->standard;

        if (value != NULL && value != given.config_file &&
            (used == NULL || strcmp(value, used) != 0)) {
            ok = ignore_flag(f, value);
        }
    }
    /* Keep --log-format for the error message. */
    if (!ok && given.log_format != NULL) {
        set_default(&o->log_format, mem_strdup(given.log_format));
    }
    options_release(&given);
    return ok;
}

/* Reading continues after an error, because its message needs --log-format. */
static enum options_result read_all(struct options *o, int argc, char **argv)
{
    bool ok = images_check_variables();
    enum options_result result;

    ok = read_environment(o, "ETCD_") && ok;
    ok = read_environment(o, "PAWL_") && ok;
    result = read_flags(o, argc, argv);
    if (result != OPTIONS_DONE) {
        ok = (o->config_file != NULL ? read_config_file(o)
                                     : images_check_no_config_file()) &&
             ok;
    }
    return ok ? result : OPTIONS_BAD;
}

static bool choose_log_format(const struct options *o)
{
    const char *logger = o->logger != NULL ? o->logger : "capnslog";
    bool is_zap = strcmp(logger, "zap") == 0;
    const char *format = o->log_format != NULL ? o->log_format
                         : is_zap              ? "json"
                                               : "text";

    logger_set_json(strcmp(format, "json") == 0);
    if (!is_zap && strcmp(logger, "capnslog") != 0) {
        return report_bad("logger", logger, "expected zap or capnslog");
    }
    return logger_is_json() || strcmp(format, "text") == 0 ||
           strcmp(format, "console") == 0 ||
           report_bad("log-format", format, "expected text or json");
}

enum options_result options_parse(struct options *o, int argc, char **argv)
{
    enum options_result result;
    bool has_data_dir;

    *o = (struct options){0};
    report_hold();
    result = read_all(o, argc, argv);
    result = choose_log_format(o) ? result : OPTIONS_BAD;
    report_release();
    if (result != OPTIONS_RUN) {
        return result;
    }
    has_data_dir = o->data_dir != NULL;
    fill_defaults(o);
    return values_parse(o) && images_check_volumes(o, !has_data_dir) &&
                   (has_data_dir || check_default_data_dir(o))
               ? OPTIONS_RUN
               : OPTIONS_BAD;
}

void options_release(struct options *o)
{
    for (size_t i = 0; i < N_FLAGS; i++) {
        free(*field(o, &flags[i]));
    }
    free(o->member_dir);
    initialcluster_release(o);
    *o = (struct options){0};
}

char *options_member_dir(const char *data_dir)
{
    return mem_printf("%s/member", data_dir);
}
