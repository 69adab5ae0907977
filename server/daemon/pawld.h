/*
 * pawld.h - the state of the process pawld, and the parts that main.c calls in
 * turn. They use sockets, signals and exit(), so the simulator runs none of
 * them. Main thread.
 */
#ifndef PAWL_PAWLD_H
#define PAWL_PAWLD_H

#include <sys/types.h>

#include "proto/rpc/rpc.h"
#include "server/base/ram.h"
#include "server/base/warnlimit.h"
#include "server/base/worker.h"
#include "server/daemon/connections.h"
#include "server/daemon/daemon.h"
#include "server/daemon/peertls.h"
#include "server/daemon/start.h"
#include "server/daemon/startupserver.h"
#include "server/gateway/gateway.h"
#include "server/options/options.h"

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

/* ---- ports.c ------------------------------------------------------------- */

/* Can other machines reach one of these URLs? If only_http is true, URLs with
 * TLS are ignored. urls may be NULL. */
bool ports_are_exposed(const char *urls, bool only_http);
bool ports_are_exposed_to_clients(const struct options *o, bool only_http);
/* A container usually has a loopback interface of its own. */
void ports_warn_if_container_is_unreachable(const struct options *o);
void ports_listen_to_clients(struct pawld *p);
/*
 * The peer port opens before all other startup steps, because initial members
 * that start at the same time need responses from each other.
 */
void ports_listen_to_members(struct pawld *p);

/* ---- certificates.c ------------------------------------------------------ */

/*
 * Use the certificates that were read. Open connections are then checked again,
 * so that a revoked certificate loses its access immediately.
 */
void certificates_check(struct pawld *p);
void certificates_on_due(void *context);
void certificates_start_reader(struct pawld *p);

/* ---- exits.c ------------------------------------------------------------- */

/* A removed member can never start with its data directory again. */
void exit_removed(void);
void exit_unstarted(struct pawld *p, enum start_status status);
/*
 * The process exits immediately, so that it serves no request and casts no vote
 * with a diverged state. A marker file makes the next start rebuild state.db.
 */
void exit_on_diverged(void *context, raft_index index);
void exit_on_state_corrupt(void *context, const char *why);
/* Log why the process must exit, and return its exit status. */
int exit_report_rejection(const struct pawld *p, enum peers_rejection why);

/* ---- loop.c -------------------------------------------------------------- */

/*
 * These handlers replace those of startupserver.h, which apply during startup.
 */
void loop_listen_to_signals(struct pawld *p);
void loop_run(struct pawld *p);

/* ---- process.c ----------------------------------------------------------- */

/*
 * Raise the open file limit as far as the system allows. The usual limit of
 * 1,024 is too low for the connections of many clusters.
 */
void process_raise_file_limit(void);
/*
 * Drop the privileges that pawld never needs. Errors of prctl() are ignored,
 * because an old kernel or a container may not allow these calls.
 */
void process_drop_privileges(struct pawld *p);
void process_divide_memory(struct pawld *p);
/* Without this callback, libevent would write to standard error itself, in a
 * format of its own. */
void process_on_libevent_message(int severity, const char *text);
/* The loop uses a precise clock, because with libevent's default clock a timer
 * may fire up to 4 ms early. */
struct event_base *process_new_event_base(void);
/* Each SQLite connection is used by one thread, so its internal locks are not
 * needed. */
void process_configure_sqlite(void);
/*
 * etcd ignores these signals, whose default action would end pawld without a
 * log line. A logrotate script may send SIGUSR1, for example. Without SIGXFSZ,
 * a write beyond the limit on file sizes fails with an error that is logged.
 */
void process_ignore_signals(void);

/* ---- offline.c ----------------------------------------------------------- */

int offline_restore(struct options *o);
/* The directory is not locked, because its member may be waiting in it. */
int offline_request_init(struct options *o);

#endif
