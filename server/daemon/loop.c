/*
 * loop.c - the event loop of a running member: its timers, its reports, and the
 * signals that end it.
 */
#include "server/daemon/pawld.h"

#include <signal.h>

#include "server/base/logger.h"
#include "server/base/looptimer.h"
#include "server/base/notifier.h"
#include "server/node/node.h"
#include "server/node/transfer.h"
#include "server/peers/addresses.h"
#include "server/peers/peers.h"

/* How often the TLS files are checked for changes. */
#define CERTIFICATES_MS 1000
/*
 * How often the connection stats are checked. That visits all connections,
 * which is too slow for each tick.
 */
#define CONNECTIONS_CHECK_MS 500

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

void loop_listen_to_signals(struct pawld *p)
{
    p->interrupt = evsignal_new(p->base, SIGINT, on_signal, p);
    p->terminate = evsignal_new(p->base, SIGTERM, on_signal, p);
    event_add(p->interrupt, nullptr);
    event_add(p->terminate, nullptr);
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
        p->exit_status = exit_report_rejection(p, why);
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

void loop_run(struct pawld *p)
{
    struct looptimer *tick = looptimer_new(p->base, on_tick, p);
    struct looptimer *scrub = looptimer_new(p->base, on_scrub, p);
    struct looptimer *certificates =
        looptimer_new(p->base, certificates_on_due, p);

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
