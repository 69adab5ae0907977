/*
 * main.c - the process pawld: flags, ports, signals and the exit status.
 * start.h and daemon.h run the member itself.
 */
#include <errno.h>
#include <inttypes.h>
#include <malloc.h>
#include <signal.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/net.h"
#include "proto/base/portable.h"
#include "proto/base/url.h"
#include "proto/etcdfile/restoremark.h"
#include "proto/rpc/rpc.h"
#include "server/audit/audit.h"
#include "server/backup/restore.h"
#include "server/base/deadline.h"
#include "server/base/files.h"
#include "server/base/lockwait.h"
#include "server/base/logger.h"
#include "server/base/looptimer.h"
#include "server/base/notifier.h"
#include "server/base/owner.h"
#include "server/base/ram.h"
#include "server/base/sqlitehooks.h"
#include "server/base/version.h"
#include "server/base/warnlimit.h"
#include "server/base/worker.h"
#include "server/daemon/connections.h"
#include "server/daemon/crash.h"
#include "server/daemon/daemon.h"
#include "server/daemon/peertls.h"
#include "server/daemon/readahead.h"
#include "server/daemon/start.h"
#include "server/daemon/startupserver.h"
#include "server/gateway/gateway.h"
#include "server/monitor/expiry.h"
#include "server/node/level.h"
#include "server/node/node.h"
#include "server/node/transfer.h"
#include "server/options/images.h"
#include "server/options/options.h"
#include "server/options/tls.h"
#include "server/peers/addresses.h"
#include "server/peers/peers.h"
#include "server/recovery/claim.h"

/* A gRPC message may exceed --max-request-bytes by this many bytes, as in
 * etcd. */
#define REQUEST_OVERHEAD ((size_t)512 << 10)
/* How often the TLS files are checked for changes. */
#define CERTIFICATES_MS 1000
/* A check that lasts for this many intervals is logged. */
#define CERTIFICATES_LATE_TICKS 5
/*
 * How often the connection stats are checked. That visits all connections,
 * which is too slow for each tick.
 */
#define CONNECTIONS_CHECK_MS 500
/* At most this much of state.db, or a quarter of the memory, is read ahead. It
 * is the largest size that etcd recommends, and etcd reads all of its file. */
#define READAHEAD_BYTES_MAX ((uint64_t)8 << 30)

/*
 * After startup has waited this long for other members, the service manager is
 * told that startup is complete. A script may start those members only after
 * `systemctl start` has returned. Members that are running respond sooner, so
 * most join errors still make that command fail.
 */
#define READY_WHILE_WAITING_MS 3000

/*
 * Exit statuses for problems that need the operator, so that scripts and
 * systemd units can distinguish them. A member that diverged repairs itself at
 * the next start. The help in options/flags.c lists them.
 */
enum {
    EXIT_REMOVED = 3,
    EXIT_OTHER_DATA = 4,
    EXIT_DIVERGED = 5,
    EXIT_BEYOND_REPAIR = 6,
    EXIT_TOO_OLD = 7,
    EXIT_TOO_SMALL = 8,
};

struct pawld {
    struct options options;
    struct event_base *base;
    struct rpc_loop *loop;
    struct rpc_server *clients, *members; /* the two ports */
    struct rpc_server *metrics;           /* serves only health and metrics */
    /* The HTTP routes of the client port, and of the metrics port. */
    struct gateway *gateway, *metrics_gateway;
    struct peertls peertls;
    struct start *start;
    struct startup_server *startup_server; /* serves clients during startup */
    struct daemon *daemon;                 /* NULL: not started yet */
    struct audit *audit;                   /* NULL: no --audit-log */
    struct event *hangup;                  /* SIGHUP reopens the audit log */
    struct addressfile *addresses;
    struct readahead *readahead;
    struct notifier *notifier;    /* NULL: no service manager */
    struct tls *tls;              /* for https:// URLs; or NULL */
    uint64_t expiry_warned_ms[2]; /* for expiry_warn(): clients, members */
    struct worker *tls_reader;    /* rereads the TLS files after startup */
    struct job tls_job;
    bool is_reading_tls;    /* tls_reader is running tls_job */
    unsigned tls_job_ticks; /* intervals since tls_job began */
    /* The last log line about client connections. */
    struct connections_report reported;
    /*
     * The last log lines about the stream limit, and about the connections of
     * the peer port.
     */
    struct connections_report reported_streams, reported_members;
    uint64_t connections_checked_ms;
    /* The recent log lines about failed TLS handshakes. Those of the peer port
     * have their own limit, so that clients cannot hide a rejected member. */
    struct rejections rejected, rejected_peers;
    struct budget memory; /* for clients: --client-memory-bytes */
    /*
     * The recent log lines about clients that have used up their memory share.
     */
    struct rejections memory_reports;
    struct warnlimit slow_requests;
    struct ram_plan bounds;
    /* The mode of Unix sockets: what the inherited umask allows. */
    mode_t socket_mode;
    struct event *interrupt, *terminate;
    bool holds_clients; /* clients must wait: see splitbrain_is_waiting() */
    bool has_logged_ready;
    bool stopping;
    uint64_t stop_requested_ms; /* when the first signal came; 0: not yet */
    bool transfers_leadership;  /* the signal started a leadership transfer */
    bool clients_drained;       /* all client requests are completed */
    time_t start_time;
    int exit_status;
};

/* ---- signals ------------------------------------------------------------- */

static void on_clients_drained(void *context)
{
    ((struct pawld *)context)->clients_drained = true;
}

/* Begin a graceful stop. Requests in progress are completed, so that a restart
 * causes no errors for clients. A leader transfers its leadership, so that the
 * cluster does not wait for an election timeout. */
static void begin_shutdown(struct pawld *p)
{
    raft_id to = node_transfer_leadership(p->daemon->node);

    if (to != 0) {
        log_line(
            LOG_INFO,
            "transferring leadership to %s, because this member is shutting "
            "down",
            members_label(applier_member_set(node_applier(p->daemon->node)), to)
                .text);
    }
    p->transfers_leadership = to != 0;
    p->stop_requested_ms = clock_ms();
    rpc_server_drain(p->clients, on_clients_drained, p);
}

/*
 * A graceful stop is over when the requests are completed and there is a new
 * leader, whose election may need this member's vote. It takes at most an
 * election timeout: an election without a transfer takes no longer, and some
 * requests never end, such as keepalives and pending lock requests.
 */
static bool has_shut_down(const struct pawld *p)
{
    return p->stop_requested_ms != 0 &&
           ((p->clients_drained && (!p->transfers_leadership ||
                                    node_has_other_leader(p->daemon->node))) ||
            clock_ms() - p->stop_requested_ms >= p->options.election_ms);
}

static void on_signal(evutil_socket_t number, short what, void *arg)
{
    struct pawld *p = arg;

    (void)what;
    log_line(LOG_INFO, "received signal %d; shutting down", (int)number);
    if (p->stop_requested_ms != 0) {
        p->stopping = true; /* A second signal stops the process immediately. */
    } else {
        begin_shutdown(p);
    }
}

/*
 * These handlers replace those of startupserver.h, which apply during startup.
 */
static void listen_to_signals(struct pawld *p)
{
    p->interrupt = evsignal_new(p->base, SIGINT, on_signal, p);
    p->terminate = evsignal_new(p->base, SIGTERM, on_signal, p);
    event_add(p->interrupt, nullptr);
    event_add(p->terminate, nullptr);
}

/* ---- ports --------------------------------------------------------------- */

/* Debian's /etc/hosts maps the machine's own name to 127.0.1.1. Other machines
 * resolve that name to another address, on which nothing listens then. */
static void warn_if_name_is_loopback(const char *address, const char *flag)
{
    char *host = url_host(address);
    bool is_public_name = url_socket_path(address) == nullptr &&
                          !url_is_ip_address(host) &&
                          strstr(host, "localhost") == nullptr;
    struct addrinfo *ai;

    if (is_public_name && net_is_loopback(address) &&
        net_resolve(address, NET_LISTEN, &ai) == 0) {
        char resolved[NET_NAME_BYTES];

        net_format(resolved, ai->ai_addr);
        log_line(LOG_WARN,
                 "--%s: %s resolves to the loopback address %s, so other "
                 "machines cannot connect; use this machine's IP address or "
                 "0.0.0.0, or correct /etc/hosts",
                 flag, address, resolved);
        net_free(ai);
    }
    free(host);
}

/* urls may be NULL. The peer port uses TLS even on http:// URLs. */
static void listen_on(const struct pawld *p, struct rpc_server *server,
                      const char *urls, const char *flag)
{
    size_t n;
    char **list = url_list(urls != nullptr ? urls : "", &n);

    for (size_t i = 0; i < n; i++) {
        char *address = url_client_address(list[i]);
        const char *path = url_socket_path(list[i]);
        struct tls *tls = url_uses_tls(list[i]) ? p->tls : nullptr;
        int error;

        rpc_server_use_tls(server, server == p->members ? p->peertls.tls : tls);
        error = rpc_server_listen(server, address, nullptr);
        if (error == 0 && path != nullptr && chmod(path, p->socket_mode) != 0) {
            error = errno;
        }
        if (error != 0) {
            log_die("cannot listen on %s: %s; to use another address, set --%s",
                    address, strerror(error), flag);
        }
        warn_if_name_is_loopback(address, flag);
        free(address);
    }
    url_list_free(list, n);
}

/* Can other machines reach one of these URLs? If only_http is true, URLs with
 * TLS are ignored. urls may be NULL. */
static bool is_exposed(const char *urls, bool only_http)
{
    size_t n;
    char **list = url_list(urls != nullptr ? urls : "", &n);
    bool found = false;

    for (size_t i = 0; i < n && !found; i++) {
        char *address = url_client_address(list[i]);

        found =
            !(only_http && url_uses_tls(list[i])) && !net_is_loopback(address);
        free(address);
    }
    url_list_free(list, n);
    return found;
}

static bool is_exposed_to_clients(const struct options *o, bool only_http)
{
    return is_exposed(o->listen_client_urls, only_http) ||
           is_exposed(o->listen_client_http_urls, only_http);
}

/* A container usually has a loopback interface of its own. */
static void warn_if_container_is_unreachable(const struct options *o)
{
    if (images_own_volume() != nullptr && !is_exposed_to_clients(o, false)) {
        log_line(LOG_WARN,
                 "listening for clients only on %s, so other containers and "
                 "published ports cannot reach this member over the network; "
                 "use the host 0.0.0.0 in --listen-client-urls",
                 o->listen_client_urls);
    }
}

static void on_over_share(void *context, const char *client, const char *text)
{
    struct pawld *p = context;
    char line[WARNLIMIT_TEXT_BYTES];

    snprintf(line, sizeof(line),
             "rejecting requests from %s, which has exceeded its per-client "
             "limit: %s",
             client, text);
    connections_warn(&p->memory_reports, client, clock_ms(), line);
}

/* The log line does not name the key of the request, because keys may be
 * secret. The audit log has them. */
static void on_slow(void *context, const struct rpc_call *c,
                    enum grpc_code code, uint64_t took_ms)
{
    struct pawld *p = context;

    warnlimit_add(
        &p->slow_requests, clock_ms(), took_ms,
        "slow request: %s from %s (%zu bytes) took %" PRIu64
        " ms and returned %s; --warning-unary-request-duration is %" PRIu64
        " ms",
        rpc_call_path(c), rpc_call_peer(c), rpc_call_request_bytes(c), took_ms,
        grpc_code_name((int)code), p->options.slow_request_ms);
}

/*
 * Use the certificates that were read. Open connections are then checked again,
 * so that a revoked certificate loses its access immediately.
 */
static void check_certificates(struct pawld *p)
{
    if (p->tls != nullptr && tls_refresh(p->tls)) {
        rpc_loop_check_certificates(p->loop);
        tlsoptions_warn_of_urls(p->tls, "cert-file", false,
                                p->options.advertise_client_urls);
    }
    if (tls_refresh(p->peertls.tls)) {
        rpc_loop_check_certificates(p->loop);
        tlsoptions_warn_of_urls(p->peertls.tls, "peer-cert-file", true,
                                p->options.initial_advertise_peer_urls);
    }
    expiry_warn(p->tls, &p->expiry_warned_ms[0]);
    expiry_warn(p->peertls.tls, &p->expiry_warned_ms[1]);
}

/*
 * Runs on its own thread, because a secrets volume may hang while the data disk
 * still works.
 */
static void read_certificates(void *context, const struct job_list *jobs)
{
    const struct pawld *p = context;

    (void)jobs; /* only p->tls_job */
    if (p->tls != nullptr) {
        tls_read_files(p->tls);
    }
    tls_read_files(p->peertls.tls);
}

static void on_certificates_read(struct job *j)
{
    struct pawld *p = CONTAINER_OF(j, struct pawld, tls_job);

    ASSERT(p->is_reading_tls);
    p->is_reading_tls = false;
    check_certificates(p);
}

static void on_certificates_due(void *context)
{
    struct pawld *p = context;

    if (!p->is_reading_tls) {
        p->is_reading_tls = true;
        p->tls_job_ticks = 0;
        worker_submit(p->tls_reader, &p->tls_job);
        return;
    }
    p->tls_job_ticks++;
    if (p->tls_job_ticks == CERTIFICATES_LATE_TICKS) {
        log_line(LOG_WARN, "the file system containing the certificates is not "
                           "responding; certificates and revocation lists "
                           "cannot be reloaded until it recovers");
    }
}

static void start_tls_reader(struct pawld *p)
{
    const struct worker_config config = {
        .name = "certificates", .run = read_certificates, .context = p};

    if (p->tls != nullptr) {
        tls_leave_reading_to_owner(p->tls);
    }
    tls_leave_reading_to_owner(p->peertls.tls);
    p->tls_job.done = on_certificates_read;
    p->tls_reader = worker_new(p->base, &config);
}

static void serve_ports(struct pawld *p, const struct rpc_limits *limits)
{
    const struct gateway_config config = {
        .tls = p->tls,
        .origins = p->options.cors,
        .hosts = p->options.host_whitelist,
        .serves_json = p->options.serves_json,
        .ui_can_write = p->options.ui_can_write,
        .start_time = p->start_time,
    };
    struct startup_port ports[] = {{p->clients, config}, {p->metrics, config}};

    /*
     * As in etcd, the metrics port accepts any Host, because probes may use any
     * address.
     */
    ports[1].gateway.hosts = nullptr;
    p->gateway = gateway_new(&ports[0].gateway);
    gateway_serve(p->gateway, p->clients);
    p->metrics_gateway = gateway_new(&ports[1].gateway);
    gateway_serve(p->metrics_gateway, p->metrics);
    p->startup_server = startup_server_new(p->base, ports, limits,
                                           p->options.ram_bytes, p->notifier);
}

static void listen_to_clients(struct pawld *p)
{
    struct rpc_limits limits;

    rpc_limits_defaults(&limits);
    connections_limit_clients(&limits, p->options.memory_bytes_max);
    limits.message_bytes_max = p->options.request_bytes_max + REQUEST_OVERHEAD;
    limits.streams_max = p->options.streams_max;
    /*
     * Until begin(), the other half of the memory budget belongs to the thread
     * that serves clients during startup (startupserver.h).
     */
    p->memory.max = p->options.memory_bytes_max / 2;
    limits.charges_sockets = true;
    limits.memory = &p->memory;
    limits.shares_input = true;
    p->clients = rpc_server_new(p->loop, &limits);
    rpc_server_share_limit(p->members, p->clients);
    rpc_server_on_over_share(p->clients, on_over_share, p);
    rpc_server_on_slow(p->clients, p->options.slow_request_ms, on_slow, p);
    p->tls = tlsoptions_load(&p->options);
    rpc_server_on_rejected(p->clients, connections_log_rejected, &p->rejected);
    listen_on(p, p->clients, p->options.listen_client_urls,
              "listen-client-urls");
    listen_on(p, p->clients, p->options.listen_client_http_urls,
              "listen-client-http-urls");
    /* The metrics port gets no gRPC methods, so it serves only HTTP routes. */
    p->metrics = connections_new_metrics_server(p->loop, p->clients, &limits);
    rpc_server_on_rejected(p->metrics, connections_log_rejected, &p->rejected);
    listen_on(p, p->metrics, p->options.listen_metrics_urls,
              "listen-metrics-urls");
    /*
     * Warn about the certificates now, because startup may wait indefinitely.
     */
    check_certificates(p);
    serve_ports(p, &limits);
}

/*
 * The peer port opens before all other startup steps, because initial members
 * that start at the same time need responses from each other.
 */
static void listen_to_members(struct pawld *p)
{
    struct rpc_limits limits;
    char *error;

    if (!peertls_init(&p->peertls, &p->options, &error)) {
        log_die("%s", error);
    }
    rpc_limits_defaults(&limits);
    connections_limit_members(&limits);
    limits.message_bytes_max = PEERS_MESSAGE_BYTES_MAX;
    limits.limits_unauthenticated = true;
    limits.has_large_window = true;
    limits.handshake_ms =
        deadline_scaled_ms(limits.handshake_ms, p->options.election_ms);
    p->members = rpc_server_new(p->loop, &limits);
    rpc_server_on_over_share(p->members, connections_log_peer_over_share,
                             &p->memory_reports);
    rpc_server_on_rejected(p->members, connections_log_rejected_peer,
                           &p->rejected_peers);
    listen_on(p, p->members, p->options.listen_peer_urls, "listen-peer-urls");
}

/* ---- the start ----------------------------------------------------------- */

/* A removed member can never start with its data directory again. */
static void exit_removed(void)
{
    log_line(LOG_ERROR,
             "this member was removed from its cluster; to rejoin, add a new "
             "member with 'pawlctl member add' and start it with a new "
             "--data-dir and --initial-cluster-state existing. If the cluster "
             "is lost, restore this member's state.db with --restore-from "
             "into a new --data-dir");
    exit(EXIT_REMOVED);
}

static void log_split_brain(const char *member_dir)
{
    log_line(
        LOG_ERROR,
        "this member has stopped to prevent a split brain: its data conflicts "
        "with that of other members. Keep %s, which may contain the only copy "
        "of some writes. To join the others, start with a new --data-dir, "
        "--initial-cluster-state existing, and those members and the local "
        "member in --initial-cluster. To continue with this data instead, stop "
        "the other members, run 'rm %s/rejected', and start once with "
        "--force-new-cluster if that leaves no quorum or a disk was rolled "
        "back. See docs/recover/split-brain.md",
        member_dir, member_dir);
}

/* This timer only wakes the loop, so that start_step() is called. */
static void on_time(void *context)
{
    (void)context;
}

static enum start_status wait_for_members(struct pawld *p)
{
    struct looptimer *timer = looptimer_new(p->base, on_time, nullptr);
    uint64_t since_ms = 0;
    enum start_status status;

    looptimer_repeat(timer, START_STEP_MS);
    while ((status = start_step(p->start)) == START_WAITING) {
        since_ms = since_ms != 0 ? since_ms : clock_ms();
        if (clock_ms() - since_ms >= READY_WHILE_WAITING_MS) {
            notifier_set_ready(p->notifier);
        }
        rpc_loop_flush(p->loop);
        event_base_loop(p->base, EVLOOP_ONCE);
    }
    rpc_loop_flush(p->loop); /* send the responses to other members */
    looptimer_free(timer);
    return status;
}

static void exit_unstarted(struct pawld *p, enum start_status status)
{
    /*
     * First stop the thread that serves clients during startup
     * (startupserver.h), because exit() frees data that this thread uses.
     */
    startup_server_free(p->startup_server);
    if (status == START_REMOVED) {
        exit_removed();
    }
    if (status == START_REJECTED) {
        log_split_brain(p->options.member_dir);
        exit(EXIT_OTHER_DATA);
    }
    if (status == START_FAILED) {
        log_die("%s", start_error(p->start));
    }
    ASSERT(status == START_BINARY_TOO_OLD || status == START_BEYOND_REPAIR);
    log_line(LOG_ERROR, "%s", start_error(p->start));
    exit(status == START_BINARY_TOO_OLD ? EXIT_TOO_OLD : EXIT_BEYOND_REPAIR);
}

/* Ends the process if the member cannot start. */
static void start(struct pawld *p)
{
    const struct start_config config = {
        .release = &this_release,
        .options = &p->options,
        .loop = p->loop,
        .members = p->members,
        .incarnation = random_u64() | 1,
        .key = &p->peertls.key,
        .trust = p->peertls.trust,
    };
    enum start_status status;

    p->start = start_new(&config);
    status = wait_for_members(p);
    if (status == START_IDENTIFIED) {
        p->addresses =
            addressfile_new(p->options.member_dir, rpc_loop_dns_cache(p->loop));
        status = wait_for_members(p);
    }
    if (status != START_READY) {
        exit_unstarted(p, status);
    }
    claim_mark(p->options.member_dir);
    claim_end_restore(p->options.data_dir);
}

/*
 * The process exits immediately, so that it serves no request and casts no vote
 * with a diverged state. A marker file makes the next start rebuild state.db.
 */
static void on_diverged(void *context, raft_index index)
{
    (void)context;
    log_line(
        LOG_ERROR,
        "this member's state has diverged from the majority at entry %" PRIu64
        "; exiting; state.db will be quarantined and rebuilt at the next start",
        index);
    logger_flush();
    _exit(EXIT_DIVERGED);
}

static void on_state_corrupt(void *context, const char *why)
{
    (void)context;
    log_die("state.db is corrupt: %s; exiting. On restart, pawld will repair "
            "the file or log recovery instructions",
            why);
}

static void on_hangup(evutil_socket_t number, short what, void *arg)
{
    (void)number;
    (void)what;
    audit_reopen(((struct pawld *)arg)->audit);
}

static void open_audit_log(struct pawld *p)
{
    const char *path = p->options.audit_log;

    if (path == nullptr) {
        return;
    }
    p->audit = audit_new(p->base, path);
    if (p->audit == nullptr) {
        log_die("cannot open the audit log %s: %s", path, strerror(errno));
    }
    audit_set_waiting_max(p->audit, p->bounds.audit);
    p->hangup = evsignal_new(p->base, SIGHUP, on_hangup, p);
    event_add(p->hangup, nullptr);
}

static void begin(struct pawld *p)
{
    const char *ca = p->options.trusted_ca_file;
    struct daemon_config config;

    warn_if_container_is_unreachable(&p->options);
    open_audit_log(p);
    daemon_config_defaults(&config, p->start);
    config.is_exposed = is_exposed(p->options.listen_peer_urls, false);
    config.ports = (struct service_ports){
        .client_tls = p->tls,
        .admits_any_client = (ca == nullptr || ca[0] == '\0') &&
                             is_exposed_to_clients(&p->options, false),
        .has_clear_text = is_exposed_to_clients(&p->options, true),
        .admits_any_peer =
            config.is_exposed && !p->peertls.requires_ca_or_secret,
    };
    p->start->identify.has_peer_credentials = p->peertls.requires_ca_or_secret;
    p->start->identify.serves_any_peer_as_client =
        config.is_exposed ? config.ports.admits_any_client
                          : ca == nullptr || ca[0] == '\0';
    config.audit = p->audit;
    config.on_diverged = on_diverged;
    config.on_state_corrupt = on_state_corrupt;
    p->memory.max = p->options.memory_bytes_max;
    p->daemon = daemon_new(&config, p->start, p->clients);
    startup_server_free(p->startup_server);
    start_tls_reader(p);
    p->readahead =
        readahead_new(p->base, p->start->dir.state_path,
                      MIN(p->options.ram_bytes / 4, READAHEAD_BYTES_MAX));
    p->holds_clients = splitbrain_is_waiting(&p->daemon->splitbrain);
    rpc_server_set_accepting(p->clients, !p->holds_clients);
    gateway_set_api(p->gateway, p->daemon->api);
    gateway_set_api(p->metrics_gateway, p->daemon->api);
    log_line(LOG_INFO,
             "pawld %s started: member %" PRIx64 " (%s) of cluster %" PRIx64
             ", serves clients on %s and members on %s, data in %s",
             PAWL_VERSION, p->options.member_id, p->options.name,
             p->options.cluster_id, p->options.listen_client_urls,
             p->options.listen_peer_urls, p->options.data_dir);
}

/* ---- the loop ------------------------------------------------------------ */

/* Log why the process must exit, and return its exit status. */
static int report_rejection(const struct pawld *p, enum peers_rejection why)
{
    switch (why) {
    case PEERS_REMOVED:
        return EXIT_REMOVED; /* main() logs the removal, as the last line. */
    case PEERS_TOO_SMALL:
        return EXIT_TOO_SMALL; /* capacity.c has logged the reason */
    case PEERS_TOO_OLD:
        log_line(LOG_ERROR,
                 "the cluster uses feature level %u, but pawld %s supports "
                 "only level %u; exiting. The data is intact; restart this "
                 "member with the same version as the other members",
                 node_levels(p->daemon->node).cluster, PAWL_VERSION,
                 node_levels(p->daemon->node).supported);
        return EXIT_TOO_OLD;
    case PEERS_LOST_DATA:
        log_line(LOG_ERROR,
                 "this member previously used a different data directory: its "
                 "votes and acknowledged entries are missing from %s. Put the "
                 "previous directory back. Alternatively, if the other members "
                 "have a quorum, keep this directory and start with a new "
                 "--data-dir, --initial-cluster-state existing, and all "
                 "members in --initial-cluster; the member then rejoins as a "
                 "learner with a new ID",
                 p->options.data_dir);
        break;
    case PEERS_SPLIT_BRAIN:
        log_split_brain(p->options.member_dir);
        break;
    case PEERS_DUPLICATE_MEMBER:
        log_line(LOG_ERROR,
                 "another process is running with the same member ID (%" PRIx64
                 "), so one of the two data directories is a copy; exiting. If "
                 "%s is the copy, never use it again; otherwise, stop the "
                 "other process before restarting this member",
                 p->options.member_id, p->options.data_dir);
        break;
    }
    return EXIT_OTHER_DATA;
}

static void report_connections(struct pawld *p)
{
    struct rpc_stats stats;
    char text[512];

    if (clock_ms() - p->connections_checked_ms < CONNECTIONS_CHECK_MS) {
        return;
    }
    p->connections_checked_ms = clock_ms();
    rpc_server_get_stats(p->clients, &stats);
    if (connections_report_streams(&p->reported_streams, &stats,
                                   p->options.streams_max, clock_ms(), text,
                                   sizeof(text))) {
        log_line(LOG_WARN, "%s", text);
    }
    if (connections_report(&p->reported, p->clients, clock_ms(), text,
                           sizeof(text))) {
        log_line(LOG_WARN, "%s", text);
    }
    if (connections_report_members(&p->reported_members, p->members, clock_ms(),
                                   text, sizeof(text))) {
        log_line(LOG_WARN, "%s", text);
    }
}

/* The service manager is told "ready" as soon as clients are accepted. A quorum
 * is not required, because it may need members that are started only after this
 * one is ready. */
static void report_to_manager(struct pawld *p)
{
    struct node *node = p->daemon->node;
    raft_id leader = raft_leader(node_raft(node));
    const char *problem;

    if (!p->holds_clients) {
        notifier_set_ready(p->notifier);
    }
    if (!notifier_is_due(p->notifier)) {
        return;
    }
    problem = quorum_problem(p->daemon->quorum);
    if (problem != nullptr) {
        notifier_report(p->notifier, "%s", problem);
    } else if (leader == p->options.member_id) {
        notifier_report(p->notifier, "this member is the leader");
    } else {
        notifier_report(
            p->notifier, "the leader is %s",
            members_label(applier_member_set(node_applier(node)), leader).text);
    }
}

/* Scripts for etcd wait for this line, and then send requests without retries.
 * So, as in etcd, it requires a leader, and this member's client URLs in the
 * member list. */
static void log_when_ready(struct pawld *p)
{
    const struct service *s = p->daemon->service;
    const struct member *self;

    if (p->has_logged_ready || p->holds_clients || p->stopping) {
        return;
    }
    self = service_own_member(s);
    if (self != nullptr && self->n_client_urls > 0 &&
        raft_leader(node_raft(s->node)) != 0 && !service_is_joining(s) &&
        service_check_local(s) == ST_OK) {
        log_line(LOG_INFO, "ready to serve client requests");
        p->has_logged_ready = true;
    }
}

/* Logs how many warnings of each kind were suppressed. */
static void flush_warnings(struct pawld *p, uint64_t now_ms)
{
    node_flush_warnings(p->daemon->node, now_ms);
    api_flush_warnings(p->daemon->api, now_ms);
    logthread_flush_warnings(p->daemon->logthread, now_ms);
    statethread_flush_warnings(p->daemon->statethread, now_ms);
    warnlimit_flush(&p->slow_requests, now_ms);
    connections_flush(&p->rejected, now_ms);
    connections_flush(&p->rejected_peers, now_ms);
    connections_flush(&p->memory_reports, now_ms);
}

static void on_tick(void *context)
{
    struct pawld *p = context;
    enum peers_rejection why = daemon_tick(p->daemon);

    if (why != 0) {
        p->exit_status = report_rejection(p, why);
        p->stopping = true;
    }
    if (p->holds_clients && !p->stopping &&
        !splitbrain_is_waiting(&p->daemon->splitbrain)) {
        p->holds_clients = false;
        rpc_server_set_accepting(p->clients, true);
    }
    addressfile_update(p->addresses, p->daemon->statethread);
    report_connections(p);
    flush_warnings(p, clock_ms());
    report_to_manager(p);
    log_when_ready(p);
    ram_warn_if_low(p->options.ram_bytes);
}

static void on_scrub(void *context)
{
    daemon_scrub(((struct pawld *)context)->daemon);
}

static void run(struct pawld *p)
{
    struct looptimer *tick = looptimer_new(p->base, on_tick, p);
    struct looptimer *scrub = looptimer_new(p->base, on_scrub, p);
    struct looptimer *certificates =
        looptimer_new(p->base, on_certificates_due, p);

    looptimer_repeat(certificates, CERTIFICATES_MS);
    looptimer_repeat(tick, p->daemon->config.node.tick_ms);
    looptimer_repeat(scrub, DAEMON_SCRUB_MS);
    while (!p->stopping) {
        bool more = daemon_iteration(p->daemon);

        /* Check after daemon_iteration(), which logs the new leader. */
        if (has_shut_down(p)) {
            break;
        }
        event_base_loop(p->base, EVLOOP_ONCE | (more ? EVLOOP_NONBLOCK : 0));
    }
    flush_warnings(p, WARNLIMIT_AT_EXIT);
    looptimer_free(tick);
    looptimer_free(scrub);
    looptimer_free(certificates);
    if (has_shut_down(p)) {
        peers_stop(p->daemon->peers);
        rpc_loop_flush(p->loop);
    }
}

/* The order matters: first the connections, then the parts that they use, then
 * the threads, and last the files. */
static void shut_down(struct pawld *p)
{
    notifier_free(p->notifier);
    lockwait_stop();
    rpc_server_free(p->metrics);
    rpc_server_free(p->members);
    rpc_server_free(p->clients);
    gateway_free(p->gateway);
    gateway_free(p->metrics_gateway);
    daemon_stop(p->daemon, true);
    daemon_free(p->daemon);
    if (p->audit != nullptr) {
        event_free(p->hangup);
        audit_free(p->audit);
    }
    addressfile_free(p->addresses);
    if (p->exit_status == EXIT_REMOVED) {
        start_record_removal(p->start);
    }
    readahead_free(p->readahead);
    start_free(p->start);
    /* This thread may hang, so it ends after the data is written. */
    worker_free(p->tls_reader);
    tls_context_free(p->tls);
    peertls_release(&p->peertls);
    rpc_loop_free(p->loop);
    event_free(p->interrupt);
    event_free(p->terminate);
    event_base_free(p->base);
}

/*
 * Raise the open file limit as far as the system allows. The usual limit of
 * 1,024 is too low for the connections of many clusters.
 */
static void raise_file_limit(void)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        /* If this call fails, the old limit stays. */
        (void)setrlimit(RLIMIT_NOFILE, &limit);
    }
}

/* In a sticky --data-dir, owner_become() creates "member", after which
 * claim_check_data_dir() would take the directory for a member's. */
static void check_sticky_data_dir(const struct options *o)
{
    struct stat st;
    char *error = stat(o->data_dir, &st) == 0 && (st.st_mode & S_ISVTX) != 0
                      ? claim_check_data_dir(o->data_dir, o->member_dir)
                      : nullptr;

    if (error != nullptr) {
        log_die("%s", error);
    }
}

/*
 * Drop the privileges that pawld never needs. Errors of prctl() are ignored,
 * because an old kernel or a container may not allow these calls.
 */
static void drop_privileges(struct pawld *p)
{
    const struct options *o = &p->options;

    if (o->restore_from != nullptr) {
        check_sticky_data_dir(o);
        restore_drop_privileges(&p->options);
    } else if (o->is_init) {
        /* With a mistyped path, no member would ever see the request. */
        if (!files_exist(o->data_dir)) {
            log_die("--init: the data directory %s does not exist",
                    o->data_dir);
        }
        check_sticky_data_dir(o);
        owner_become(o->member_dir, nullptr, 0);
    }
    /* Except for sockets, only this user may access the files of pawld. */
    p->socket_mode = 0777 & ~umask(077);
    (void)prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    /*
     * PR_SET_DUMPABLE is used, because some core dump handlers ignore the size
     * limit for core dumps.
     */
    if (!o->dumpable) {
        (void)prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
    }
}

static void divide_memory(struct pawld *p)
{
    struct options *o = &p->options;

    o->ram_bytes = ram_bytes("");
    p->bounds = ram_plan(o->ram_bytes, o->memory_bytes_max,
                         o->memory_quota_bytes, o->cache_bytes_max);
    o->memory_bytes_max = p->bounds.clients;
    o->memory_quota_bytes = p->bounds.data;
    log_line(
        LOG_INFO,
        "the machine or cgroup has %" PRIu64 " MiB of memory; limits: %" PRIu64
        " MiB for data (--quota-memory-bytes; up to twice that while "
        "installing a snapshot), %zu MiB for the value cache "
        "(--value-cache-bytes), %zu MiB for clients (--client-memory-bytes)",
        o->ram_bytes >> 20, o->memory_quota_bytes >> 20, p->bounds.cache >> 20,
        o->memory_bytes_max >> 20);
    if (p->bounds.total > o->ram_bytes) {
        log_line(LOG_WARN,
                 "under full load this member may need %" PRIu64
                 " MiB of memory, and risks being OOM-killed; add memory, or "
                 "lower --client-memory-bytes, --value-cache-bytes and "
                 "--quota-memory-bytes",
                 p->bounds.total >> 20);
    }
}

/* Without this callback, libevent would write to standard error itself, in a
 * format of its own. */
static void on_libevent_message(int severity, const char *text)
{
    log_line(severity == EVENT_LOG_ERR ? LOG_ERROR : LOG_WARN, "libevent: %s",
             text);
    if (severity == EVENT_LOG_ERR) {
        /* Flush the log, because libevent may abort the process next. */
        logger_flush();
    }
}

/* The loop uses a precise clock, because with libevent's default clock a timer
 * may fire up to 4 ms early. */
static struct event_base *new_event_base(void)
{
    struct event_config *config = event_config_new();
    struct event_base *base;

    event_config_set_flag(config, EVENT_BASE_FLAG_PRECISE_TIMER);
    base = event_base_new_with_config(config);
    event_config_free(config);
    if (base == nullptr) {
        log_die("cannot create the libevent event loop");
    }
    return base;
}

/*
 * SQLite maps the index of a WAL into memory. If the file system has no block
 * for a changed page, SIGBUS is the only report. The thread is then in SQLite,
 * and holds no lock of the logger or of libc, so it may log.
 */
static void on_bus_error(int number, siginfo_t *info, void *context)
{
    (void)context;
    if (info->si_code != BUS_ADRERR) { /* not caused by a mapped file */
        crash_on_signal(number);
        return;
    }
    /* NOLINTNEXTLINE(bugprone-signal-handler,cert-sig30-c) */
    log_die("cannot access state.db-shm or another mapped file (SIGBUS): no "
            "space left, or the disk has failed; exiting. No acknowledged "
            "write is lost. Free some space or fix the disk, then restart");
}

/* Each SQLite connection is used by one thread, so its internal locks are not
 * needed. */
static void configure_sqlite(void)
{
    const struct sigaction bus_error = {.sa_sigaction = on_bus_error,
                                        .sa_flags = SA_SIGINFO | SA_NODEFER};

    (void)sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0); /* only for speed */
    (void)sqlite3_config(SQLITE_CONFIG_MULTITHREAD);
    sqlitehooks_install();
    lockwait_install();
    (void)sigaction(SIGBUS, &bus_error, nullptr); /* cannot fail */
}

static int restore(struct options *o)
{
    int lock; /* the lock is held until the process exits */
    char *error = claim_check_data_dir(o->data_dir, o->member_dir);

    if (error == nullptr) {
        error = claim_lock(o->member_dir, true, &lock);
    }
    if (error == nullptr) {
        error = claim_check_writable(o->member_dir);
    }
    if (error != nullptr) {
        log_die("%s", error);
    }
    configure_sqlite();
    restore_check_log(o->restore_from);
    restore_backup(o);
    claim_mark(o->member_dir);
    claim_end_restore(o->data_dir);
    options_release(o);
    return 0;
}

/* The directory is not locked, because its member may be waiting in it. */
static int request_init(struct options *o)
{
    static const char *const of_waiting_member[] = {"peerkey*", nullptr};
    char *error = claim_check_data_dir(o->data_dir, o->member_dir);

    if (error == nullptr) {
        error = claim_check_unused(o->member_dir, of_waiting_member);
    }
    if (error == nullptr) {
        error = claim_create_for_owner(o->data_dir, o->member_dir);
    }
    if (error == nullptr) {
        error = markers_write_init(o->member_dir);
    }
    if (error != nullptr) {
        log_die("--init: %s", error);
    }
    log_line(LOG_INFO,
             "the member in %s will create a new, empty cluster once all "
             "initial members are running, provided that none of them has data",
             o->data_dir);
    options_release(o);
    return 0;
}

/* A preloaded profiler may have installed a handler, which is kept. */
static void ignore_unless_handled(int number)
{
    struct sigaction now;

    if (sigaction(number, nullptr, &now) == 0 && now.sa_handler == SIG_DFL) {
        signal(number, SIG_IGN);
    }
}

/*
 * etcd ignores these signals, whose default action would end pawld without a
 * log line. A logrotate script may send SIGUSR1, for example. Without SIGXFSZ,
 * a write beyond the limit on file sizes fails with an error that is logged.
 */
static void ignore_signals(void)
{
    static const int unused[] = {SIGALRM, SIGIO,     SIGPROF, SIGPWR, SIGUSR1,
                                 SIGUSR2, SIGVTALRM, SIGXCPU, SIGXFSZ};

    for (size_t i = 0; i < ARRAY_LENGTH(unused); i++) {
        ignore_unless_handled(unused[i]);
    }
    for (int number = SIGRTMIN; number <= SIGRTMAX; number++) {
        ignore_unless_handled(number);
    }
    /* Later, SIGHUP reopens the audit log, if there is one. */
    signal(SIGHUP, SIG_IGN);
}

int main(int argc, char **argv)
{
    struct pawld p = {.start_time = time(nullptr)};
    enum options_result parsed;

    crash_install();
    images_exec_tool(argc, argv);
    if (!tls_count_memory()) {
        log_die("cannot track TLS memory usage: a preloaded library has "
                "already used OpenSSL");
    }
    portable_init();
    ignore_signals();
    parsed = options_parse(&p.options, argc, argv);
    if (parsed != OPTIONS_DONE && p.options.is_restore) {
        restoremark_write(p.options.data_dir);
    }
    if (parsed != OPTIONS_RUN) {
        options_release(&p.options);
        return parsed == OPTIONS_DONE ? 0 : 2;
    }
    logger_set_level(p.options.level);
    drop_privileges(&p);
    logger_start();
    event_set_log_callback(on_libevent_message);
    if (p.options.restore_from != nullptr) {
        return restore(&p.options);
    }
    if (p.options.is_init) {
        return request_init(&p.options);
    }
    log_line(LOG_INFO, "starting pawld %s (etcd API %s)", PAWL_VERSION,
             ETCD_VERSION);
    signal(SIGPIPE, SIG_IGN);
    raise_file_limit();
#ifdef __GLIBC__
    /*
     * Large blocks are allocated with mmap(), so they return to the system when
     * they are freed. By default glibc soon keeps such blocks in its heap,
     * which then needs up to twice the memory that --client-memory-bytes
     * counts.
     */
    (void)mallopt(M_MMAP_THRESHOLD, 256 << 10);
#endif
    divide_memory(&p);
    configure_sqlite();
    p.base = new_event_base();
    p.loop = rpc_loop_new(p.base);
    p.notifier = notifier_new();
    listen_to_members(&p);
    listen_to_clients(&p);
    start(&p);
    listen_to_signals(&p);
    begin(&p);
    run(&p);
    shut_down(&p);
    options_release(&p.options);
    if (p.exit_status == EXIT_REMOVED) {
        exit_removed();
    }
    return p.exit_status;
}
