/*
 * server.c - listeners and connections.
 */
#include <event2/listener.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/net.h"
#include "proto/base/url.h"
#include "proto/rpc/server.h"

#define BACKLOG 1024
/* How long a listener pauses after running out of file descriptors. */
#define ACCEPT_PAUSE_MS 100
/*
 * The limit on accepts per event loop iteration. libevent would accept
 * connections as long as they arrive. A flood would stop the loop, and close
 * new connections before their first read.
 */
#define ACCEPTS_PER_ITERATION 16
#define MEMORY_BYTES ((size_t)1 << 30) /* the default budget of all clients */
/* Return free memory to the system once the use has fallen by this much. */
#define TRIM_BYTES ((size_t)16 << 20)
#define SWEEPS_PER_TIMEOUT 2

struct listener {
    LIST_ENTRY(listener) link;
    struct rpc_server *server;
    struct evconnlistener *ev;
    struct tls *tls; /* NULL: plaintext */
    char *path;      /* the Unix socket that this listener created; or NULL */
};

/* ---- configuration ------------------------------------------------------- */

void rpc_server_set_interceptor(struct rpc_server *s,
                                const struct rpc_interceptor *interceptor,
                                void *context)
{
    s->interceptor = interceptor;
    s->interceptor_context = context;
}

void rpc_server_set_starting(struct rpc_server *s,
                             const char *(*text)(struct rpc_call *c))
{
    s->starting = text;
}

void rpc_server_on_unavailable(struct rpc_server *s, rpc_unavailable_text *text)
{
    s->unavailable_text = text;
}

void rpc_server_set_detail(struct rpc_server *s,
                           const char *(*detail)(void *context), void *context)
{
    s->detail = detail;
    s->detail_context = context;
}

void rpc_server_set_http(struct rpc_server *s, const struct rpc_http *http,
                         void *context)
{
    s->http = http;
    s->http_context = context;
}

/* ---- connections --------------------------------------------------------- */

static void remove_connection(struct server_connection *connection)
{
    struct rpc_server *s = connection->server;

    if (connection->is_unauthenticated) {
        TAILQ_REMOVE(&s->main->all_unauthenticated, connection,
                     unauthenticated_link);
    }
    s->stats.connections_now--;
    clients_remove(connection->is_unauthenticated ? &s->unauthenticated
                                                  : &s->clients,
                   &connection->client);
    TAILQ_REMOVE(&s->connections, connection, link);
    free(connection);
}

static void report_drained(struct rpc_server *s)
{
    void (*on_drained)(void *) = s->on_drained;

    if (s->draining && TAILQ_EMPTY(&s->connections) && on_drained != nullptr) {
        s->on_drained = nullptr;
        on_drained(s->drain_context);
    }
}

static void on_lost(struct h2 *h2, const char *reason)
{
    struct server_connection *connection = h2_owner(h2);
    struct rpc_server *s = connection->server;

    if (s->on_rejected != nullptr && h2_is_rejected(h2)) {
        s->on_rejected(s->rejected_context, connection->peer, reason);
    }
    remove_connection(connection);
    report_drained(s);
}

static void set_sweep(struct rpc_server *s)
{
    timer_set(s->loop->h2.base, &s->sweep,
              clock_ms() + s->limits.client_timeout_ms / SWEEPS_PER_TIMEOUT);
}

/*
 * End a call whose request stays incomplete; otherwise the client could keep
 * its memory in use forever. HTTP/1 has its own timer for this.
 */
static void end_if_incomplete(void *context, struct h2_stream *stream)
{
    struct rpc_call *c = call_of(stream);

    (void)context;
    if (c->http == nullptr && c->receives != nullptr && !stream->remote_ended &&
        !stream->reset &&
        (c->in.size > 0 || !c->entry->method->client_streams) &&
        ++c->n_sweeps > SWEEPS_PER_TIMEOUT) {
        server_call_deadline(c);
    }
}

/*
 * Returns true if the connection must be admitted within client_timeout_ms, or
 * be closed. Other unauthenticated connections may stay: a client may connect
 * long before its first call.
 */
static bool has_admission_deadline(const struct server_connection *connection)
{
    return connection->is_unauthenticated &&
           (connection->server->limits.limits_unauthenticated ||
            connection->was_rejected);
}

/*
 * The sweep is a periodic check that ends stalled calls and old unauthenticated
 * connections, and returns free memory. It runs twice in client_timeout_ms,
 * while there are connections.
 */
static void on_sweep(struct timer *t)
{
    struct rpc_server *s = CONTAINER_OF(t, struct rpc_server, sweep);
    struct server_connection *connection, *next;

    for (connection = TAILQ_FIRST(&s->connections); connection != nullptr;
         connection = next) {
        next = TAILQ_NEXT(connection, link);
        h2_reset_stalled(connection->h2);
        h2_each_stream(connection->h2, end_if_incomplete, nullptr);
        if (has_admission_deadline(connection)) {
            connection->n_sweeps++;
            if (connection->n_sweeps > SWEEPS_PER_TIMEOUT) {
                h2_evict(connection->h2);
            }
        }
    }
    server_return_memory(s, s->clients.memory, TRIM_BYTES);
    server_return_memory(s, s->main->unauthenticated_memory, TRIM_BYTES);
    if (!TAILQ_EMPTY(&s->connections)) {
        set_sweep(s);
    }
}

void server_accept(struct rpc_server *s, evutil_socket_t fd,
                   const struct sockaddr *address, struct tls *tls)
{
    struct server_connection *connection;
    struct h2_config config = {
        .events = &s->events,
        .tls = tls,
        .is_starting = s->starting != nullptr,
        .after_io = {server_enforce_limit, s},
        .charges_socket = s->main->limits.charges_sockets,
        .traffic = &s->stats.traffic,
        .http1 = s->http != nullptr ? s->http->protocol : nullptr,
        .is_http1_only = s->limits.is_http1_only,
        .throttle = &s->throttle,
        .streams_max = s->limits.streams_max,
        .header_bytes_max = s->limits.header_bytes_max,
        .shares_input = s->limits.shares_input,
        .has_large_window = s->limits.has_large_window,
        .ping_interval_ms = s->limits.ping_interval_ms,
        .ping_timeout_ms = s->limits.ping_timeout_ms,
        .handshake_ms = s->limits.handshake_ms,
        .client_timeout_ms = s->limits.client_timeout_ms,
    };

    if (!server_find_capacity_for_unauthenticated(s)) {
        s->stats.rejected++;
        evutil_closesocket(fd);
        return;
    }
    net_set_nodelay(fd);
    if (config.charges_socket) {
        net_limit_unsent(fd);
    }
    net_set_timeout(fd, s->limits.client_timeout_ms);
    connection = mem_alloc(1, sizeof(*connection));
    connection->server = s;
    net_format(connection->peer, address);
    clients_add(&s->unauthenticated, &connection->client, address);
    config.is_one_of_many =
        clients_count_at_address(&connection->client) > UNAUTHENTICATED_BURST;
    config.owner = connection;
    config.memory = connection->client.memory;
    connection->h2 = h2_new_server(&s->loop->h2, &config, fd);
    TAILQ_INSERT_TAIL(&s->connections, connection, link);
    TAILQ_INSERT_TAIL(&s->main->all_unauthenticated, connection,
                      unauthenticated_link);
    connection->is_unauthenticated = true;
    if (!s->sweep.is_set) {
        set_sweep(s);
    }
    connection->number = ++s->stats.connections;
    s->stats.connections_now++;
    server_enforce_limit(s);
}

static void pause_accepting(struct listener *l, uint64_t ms)
{
    struct rpc_server *s = l->server;

    evconnlistener_disable(l->ev);
    timer_set(s->loop->h2.base, &s->accept_pause, clock_ms() + ms);
}

static void on_accept(struct evconnlistener *ev, evutil_socket_t fd,
                      struct sockaddr *address, int size, void *context)
{
    struct listener *l = context;

    (void)ev;
    (void)size;
    server_accept(l->server, fd, address, l->tls);
    if (l->server->stats.connections % ACCEPTS_PER_ITERATION == 0) {
        pause_accepting(l, 0); /* until the next event loop iteration */
    }
}

/*
 * Returns true if a client is waiting. Linux reports a lack of descriptors even
 * if no client waits.
 */
static bool is_awaited(struct evconnlistener *ev)
{
    struct pollfd p = {.fd = evconnlistener_get_fd(ev), .events = POLLIN};

    return poll(&p, 1, 0) > 0;
}

/*
 * accept() has failed for lack of file descriptors or memory. The client waits
 * in the system's queue, and an unauthenticated connection or an idle client is
 * closed for it. The listener pauses: its descriptor stays readable, so the
 * event loop would spin.
 */
static void on_accept_error(struct evconnlistener *ev, void *context)
{
    struct listener *l = context;
    struct rpc_server *s = l->server;

    if (!is_awaited(ev)) {
        return;
    }
    s->stats.rejected++;
    if (!server_evict(server_oldest_unauthenticated(s, true)) &&
        !s->limits.limits_unauthenticated) {
        (void)server_evict(clients_longest_idle(&s->clients));
    }
    pause_accepting(l, ACCEPT_PAUSE_MS);
}

static void on_accept_pause(struct timer *t)
{
    struct rpc_server *s = CONTAINER_OF(t, struct rpc_server, accept_pause);

    rpc_server_set_accepting(s, true);
}

/* ---- the server ---------------------------------------------------------- */

struct rpc_server *rpc_server_new(struct rpc_loop *l,
                                  const struct rpc_limits *limits)
{
    struct rpc_server *s = mem_alloc(1, sizeof(*s));

    s->loop = l;
    s->limits = *limits;
    s->events = request_events;
    s->events.on_lost = on_lost;
    s->memory = budget_open(nullptr, nullptr);
    s->memory->max = MEMORY_BYTES;
    s->unauthenticated_memory = budget_open(nullptr, nullptr);
    s->unauthenticated.memory = s->unauthenticated_memory;
    s->main = s;
    s->clients.memory = limits->memory != nullptr ? limits->memory : s->memory;
    s->accept_pause.fire = on_accept_pause;
    s->sweep.fire = on_sweep;
    LIST_INIT(&s->listeners);
    TAILQ_INIT(&s->connections);
    TAILQ_INIT(&s->all_unauthenticated);
    s->measure.fire = server_on_measure;
    if (limits->charges_sockets) {
        timer_set(l->h2.base, &s->measure, clock_ms());
    }
    return s;
}

void rpc_server_share_limit(struct rpc_server *s, struct rpc_server *other)
{
    ASSERT(s->loop == other->loop);
    ASSERT(s->stats.connections == 0);
    ASSERT(other->main == other);
    s->main = other;
    s->unauthenticated.memory = other->unauthenticated_memory;
}

/* The listener takes over fd. path is copied, and may be NULL. */
static void add_listener(struct rpc_server *s, evutil_socket_t fd,
                         struct tls *tls, const char *path)
{
    struct listener *l = mem_alloc(1, sizeof(*l));

    l->server = s;
    l->tls = tls;
    l->path = path != nullptr ? mem_strdup(path) : nullptr;
    l->ev = evconnlistener_new(rpc_loop_base(s->loop), on_accept, l,
                               LEV_OPT_CLOSE_ON_FREE | LEV_OPT_CLOSE_ON_EXEC, 0,
                               fd);
    if (l->ev == nullptr) {
        abort();
    }
    evconnlistener_set_error_cb(l->ev, on_accept_error);
    LIST_INSERT_HEAD(&s->listeners, l, link);
}

int rpc_server_listen(struct rpc_server *s, const char *address, int *port)
{
    struct addrinfo *ai = nullptr;
    int error = net_resolve(address, NET_LISTEN, &ai);
    evutil_socket_t fd;

    if (error == 0) {
        error = net_listen(ai, BACKLOG, &fd, port);
    }
    if (error == 0) {
        add_listener(s, fd, s->tls, url_socket_path(address));
    }
    net_free(ai);
    return error;
}

void rpc_server_share_ports(struct rpc_server *s,
                            const struct rpc_server *other)
{
    const struct listener *l;

    LIST_FOREACH(l, &other->listeners, link)
    {
        int fd = fcntl(evconnlistener_get_fd(l->ev), F_DUPFD_CLOEXEC, 0);

        if (fd >= 0) { /* on failure, the clients wait for the other server */
            add_listener(s, fd, l->tls, nullptr);
        }
    }
}

void rpc_server_set_accepting(struct rpc_server *s, bool accepts)
{
    struct listener *l;

    timer_cancel(&s->accept_pause);
    LIST_FOREACH(l, &s->listeners, link)
    {
        if (accepts) {
            evconnlistener_enable(l->ev);
        } else {
            evconnlistener_disable(l->ev);
        }
    }
}

void rpc_server_use_tls(struct rpc_server *s, struct tls *tls)
{
    s->tls = tls;
}

void rpc_server_on_rejected(struct rpc_server *s,
                            void (*on_rejected)(void *context,
                                                const char *client,
                                                const char *reason),
                            void *context)
{
    s->on_rejected = on_rejected;
    s->rejected_context = context;
}

void rpc_server_on_slow(struct rpc_server *s, uint64_t limit_ms,
                        void (*on_slow)(void *context, const struct rpc_call *c,
                                        enum grpc_code code, uint64_t took_ms),
                        void *context)
{
    s->slow_ms = limit_ms;
    s->on_slow = on_slow;
    s->slow_context = context;
}

static void stop_listening(struct rpc_server *s)
{
    struct listener *l;

    timer_cancel(&s->accept_pause);
    while ((l = LIST_FIRST(&s->listeners)) != nullptr) {
        LIST_REMOVE(l, link);
        /* The file is removed first: once the socket is closed, another
         * process may replace it. */
        if (l->path != nullptr) {
            /* If this fails, the next start replaces the file. */
            (void)unlink(l->path);
        }
        evconnlistener_free(l->ev);
        free(l->path);
        free(l);
    }
}

void rpc_server_drain(struct rpc_server *s, void (*on_drained)(void *),
                      void *context)
{
    struct server_connection *connection;

    s->draining = true;
    s->on_drained = on_drained;
    s->drain_context = context;
    stop_listening(s);
    TAILQ_FOREACH(connection, &s->connections, link)
    {
        h2_drain(connection->h2);
    }
    report_drained(s);
}

void rpc_server_free(struct rpc_server *s)
{
    struct server_connection *connection;

    if (s == nullptr) {
        return;
    }
    stop_listening(s);
    timer_cancel(&s->sweep);
    timer_cancel(&s->measure);
    while ((connection = TAILQ_FIRST(&s->connections)) != nullptr) {
        h2_free(connection->h2);
        remove_connection(connection);
    }
    ASSERT(s->n_unauthenticated_calls == 0);
    budget_close(s->memory);
    budget_close(s->unauthenticated_memory);
    server_free_methods(s);
    free(s);
}

void rpc_server_get_stats(const struct rpc_server *s, struct rpc_stats *stats)
{
    const struct server_connection *connection;

    *stats = s->stats;
    stats->memory_bytes =
        s->clients.memory->used + s->unauthenticated_memory->used;
    TAILQ_FOREACH(connection, &s->connections, link)
    {
        stats->queued_bytes += h2_queued(connection->h2);
    }
}

size_t rpc_server_largest_client(const struct rpc_server *s, char *name)
{
    bool most_are_unauthenticated = s->unauthenticated.n > s->clients.n;

    return clients_largest(
        most_are_unauthenticated ? &s->unauthenticated : &s->clients, name);
}

size_t rpc_server_largest_memory(const struct rpc_server *s, char *name)
{
    bool unauthenticated_use_more =
        s->unauthenticated_memory->used > s->clients.memory->used;

    return clients_largest_memory(
        unauthenticated_use_more ? &s->unauthenticated : &s->clients, name);
}

void rpc_server_on_over_share(struct rpc_server *s,
                              void (*on_over_share)(void *context,
                                                    const char *client,
                                                    const char *text),
                              void *context)
{
    s->on_over_share = on_over_share;
    s->over_share_context = context;
}

struct budget *rpc_server_memory(struct rpc_server *s)
{
    return s->clients.memory;
}

/* ---- all calls ----------------------------------------------------------- */

struct each_call {
    void (*each)(void *context, struct rpc_call *c);
    void *context;
};

static void visit(void *context, struct h2_stream *s)
{
    const struct each_call *e = context;
    struct rpc_call *c = call_of(s);

    if (c->state == CALL_HANDLING) {
        e->each(e->context, c);
    }
}

void rpc_server_each_call(const struct rpc_server *s,
                          void (*each)(void *context, struct rpc_call *c),
                          void *context)
{
    struct each_call e = {each, context};
    struct server_connection *connection;

    TAILQ_FOREACH(connection, &s->connections, link)
    {
        h2_each_stream(connection->h2, visit, &e);
    }
}
