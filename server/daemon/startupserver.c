/*
 * startupserver.c - the thread that serves the client ports during startup.
 */
#include "server/daemon/startupserver.h"

#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "server/base/logger.h"
#include "server/base/looptimer.h"
#include "server/base/ram.h"
#include "server/base/startup.h"
#include "server/base/worker.h"
#include "server/daemon/connections.h"
#include "server/request/redirect.h"

/*
 * Connections are accepted only after this time. Startup is usually shorter, so
 * clients wait in the listen backlog and get no error.
 */
#define ACCEPT_AFTER_MS 250
#define DRAIN_MS 200 /* time for clients to acknowledge a GOAWAY */
#define TICK_MS                                                                \
    10 /* polling interval for signals and for the end of startup              \
        */
#define LOG_MS 10000

struct startup_server {
    struct job job; /* must be first; runs throughout startup */
    struct worker *worker;
    /* The servers of the main loop, which take the ports back after startup. */
    struct rpc_server *successors[STARTUP_PORTS];
    /* The main thread sets this when startup is over, to stop the thread. */
    atomic_bool has_started;

    /* While the thread runs, only it may use the fields below. */
    struct event_base *base;
    struct rpc_loop *loop;
    struct rpc_server *servers[STARTUP_PORTS];
    struct gateway *gateways[STARTUP_PORTS];
    struct budget memory;
    struct rejections rejected;
    /* How many of the servers have finished draining their connections. */
    size_t n_drained;
    uint64_t ram_bytes;
    struct notifier *notifier;
    /* When the startup progress was last logged; `logged` has that text. */
    uint64_t logged_ms;
    struct startup_text logged;
};

/* ---- signals ------------------------------------------------------------- */

static atomic_int caught_signal;

static void on_signal(int number)
{
    atomic_store(&caught_signal, number);
}

static void exit_if_signaled(void)
{
    int number = atomic_load(&caught_signal);

    if (number != 0) {
        log_line(LOG_INFO, "received signal %d; shutting down", number);
        logger_flush();
        _exit(0);
    }
}

/* ---- clients ------------------------------------------------------------- */

static const char *rejection_text(struct rpc_call *c)
{
    return arena_printf(rpc_call_arena(c), "pawl: not applied: %s",
                        startup_text().text);
}

/* ---- the thread ---------------------------------------------------------- */

static void log_progress(struct startup_server *s)
{
    struct startup_text now = startup_text();

    if (strcmp(now.text, s->logged.text) != 0) {
        log_line(LOG_INFO, "%s", now.text);
    }
    s->logged = now;
    s->logged_ms = clock_ms();
}

static void on_tick(void *context)
{
    struct startup_server *s = context;

    exit_if_signaled();
    /* Watch the memory, because state.db may be too large to load. */
    ram_warn_if_low(s->ram_bytes);
    if (clock_ms() - s->logged_ms >= LOG_MS) {
        log_progress(s);
    }
    /*
     * The service manager gets a status message even if startup makes no
     * progress. If it restarted the process, the same work would only begin
     * again.
     */
    if (notifier_is_due(s->notifier)) {
        notifier_report(s->notifier, "%s", startup_text().text);
    }
}

static void start_accepting(void *context)
{
    struct startup_server *s = context;

    for (size_t i = 0; i < STARTUP_PORTS; i++) {
        rpc_server_set_accepting(s->servers[i], true);
    }
}

static void on_drained(void *context)
{
    ((struct startup_server *)context)->n_drained++;
}

static void run_iteration(struct startup_server *s)
{
    event_base_loop(s->base, EVLOOP_ONCE);
    rpc_loop_flush(s->loop);
}

/* Connections end with a GOAWAY, from which a client learns that its last
 * requests were not applied. */
static void drain(struct startup_server *s)
{
    uint64_t end_ms = clock_ms() + DRAIN_MS;

    for (size_t i = 0; i < STARTUP_PORTS; i++) {
        rpc_server_drain(s->servers[i], on_drained, s);
    }
    rpc_loop_flush(s->loop);
    while (s->n_drained < STARTUP_PORTS && clock_ms() < end_ms) {
        run_iteration(s);
    }
}

static void serve(void *context, const struct job_list *jobs)
{
    struct startup_server *s = context;
    struct looptimer *tick = looptimer_new(s->base, on_tick, s);
    struct looptimer *delay = looptimer_new(s->base, start_accepting, s);

    (void)jobs; /* only s->job */
    s->logged_ms = clock_ms();
    looptimer_repeat(tick, TICK_MS);
    looptimer_start(delay, ACCEPT_AFTER_MS);
    while (!atomic_load(&s->has_started)) {
        run_iteration(s);
    }
    looptimer_free(delay);
    drain(s);
    looptimer_free(tick);
}

/* ---- the main thread ----------------------------------------------------- */

static void hand_over(struct job *j)
{
    struct startup_server *s = (struct startup_server *)j;

    /* The first server is freed last, because the other shares its limit. */
    for (size_t i = STARTUP_PORTS; i-- > 0;) {
        rpc_server_free(s->servers[i]);
        gateway_free(s->gateways[i]);
        rpc_server_set_accepting(s->successors[i], true);
    }
}

static void take_over(struct startup_server *s, size_t i,
                      const struct startup_port *port,
                      const struct rpc_limits *limits)
{
    bool is_client_port = i == 0;
    struct rpc_server *server =
        is_client_port
            ? rpc_server_new(s->loop, limits)
            : connections_new_metrics_server(s->loop, s->servers[0], limits);

    rpc_server_set_starting(server, rejection_text);
    rpc_server_on_unavailable(server, redirect_text);
    rpc_server_on_rejected(server, connections_log_rejected, &s->rejected);
    rpc_server_share_ports(server, port->server);
    rpc_server_set_accepting(server, false);
    rpc_server_set_accepting(port->server, false);
    s->servers[i] = server;
    s->successors[i] = port->server;
    s->gateways[i] = gateway_new(&port->gateway);
    gateway_serve(s->gateways[i], server);
}

struct startup_server *
startup_server_new(struct event_base *main_base,
                   const struct startup_port ports[STARTUP_PORTS],
                   const struct rpc_limits *limits, uint64_t ram_bytes,
                   struct notifier *notifier)
{
    struct startup_server *s = mem_alloc(1, sizeof(*s));
    struct rpc_limits own_limits = *limits;
    const struct worker_config config = {
        .name = "waiting", .run = serve, .context = s};

    s->base = event_base_new();
    if (s->base == nullptr) {
        log_die("cannot create the libevent event loop");
    }
    s->loop = rpc_loop_new(s->base);
    s->memory.max = limits->memory->max;
    s->ram_bytes = ram_bytes;
    s->notifier = notifier;
    own_limits.memory = &s->memory;
    for (size_t i = 0; i < STARTUP_PORTS; i++) {
        take_over(s, i, &ports[i], &own_limits);
    }
    signal(SIGINT, on_signal);
    signal(SIGTERM, on_signal);
    s->job.done = hand_over;
    s->worker = worker_new(main_base, &config);
    worker_submit(s->worker, &s->job);
    return s;
}

void startup_server_free(struct startup_server *s)
{
    atomic_store(&s->has_started, true);
    worker_free(s->worker);
    /*
     * Check once more, because a signal may arrive after the thread's last
     * tick.
     */
    exit_if_signaled();
    rpc_loop_free(s->loop);
    event_base_free(s->base);
    free(s);
}
