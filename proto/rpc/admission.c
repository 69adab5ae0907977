/*
 * admission.c - admission control: which connections a server keeps, and which
 * it evicts.
 *
 *     accepted ---> unauthenticated ---a call of a known caller---> client
 *
 * A client that exceeds its memory share (share.c) has its requests rejected.
 * But a connection also grows without a request: in OpenSSL, in nghttp2 and in
 * its socket. So the sum is checked after each read and write, and connections
 * are closed until it fits.
 *
 * Unauthenticated connections have a separate budget, so they do not reduce any
 * share. A part of the limit is reserved for them, and they may borrow what
 * clients do not use. With a small fixed budget, thousands of clients that
 * reconnect at the same time would close each other's handshakes.
 *
 * While all connections together exceed the limit, these are closed:
 *
 *     1. the oldest unauthenticated connections, until the rest of them use
 *        only their reserved part;
 *     2. large clients, which are those that use more than RESERVED_BYTES.
 */
#include <stdlib.h>

#include "proto/rpc/server.h"

/*
 * The memory that is reserved for each client connection. Others may use it
 * meanwhile, but only larger connections are closed to enforce the limit.
 */
#define RESERVED_BYTES ((size_t)52 << 10)
/* The longest and the shortest time between two measurements of sockets. */
#define MEASURE_MS 100
#define MEASURE_MS_MIN 10
/*
 * A search for large clients visits all clients. It frees this much extra
 * memory (the slack) for each client; otherwise every read on a full server
 * would need another search.
 */
#define SLACK_BYTES 1024
/* How many of the oldest unauthenticated connections are candidates to be
 * closed. */
#define UNAUTHENTICATED_SEARCHED 256
/*
 * Free memory is returned to the system when the use by unauthenticated
 * connections has fallen by the limit divided by this number.
 */
#define RETURNED_DIVISOR 4

/* The part of a limit that is reserved for unauthenticated connections. */
static size_t unauthenticated_part(size_t whole)
{
    return whole / UNAUTHENTICATED_DIVISOR;
}

size_t rpc_connections_max(size_t memory_bytes)
{
    return (memory_bytes - unauthenticated_part(memory_bytes)) / RESERVED_BYTES;
}

/* ---- the connection to close --------------------------------------------- */

bool server_evict(struct client_link *l)
{
    struct server_connection *connection = (struct server_connection *)l;

    if (l == nullptr) {
        return false;
    }
    connection->server->stats.evicted++;
    h2_evict(connection->h2);
    return true;
}

struct client_link *server_oldest_unauthenticated(const struct rpc_server *s,
                                                  bool of_any_port)
{
    struct server_connection *connection;
    struct client_link *oldest = nullptr;
    size_t n = 0;

    TAILQ_FOREACH(connection, &s->main->all_unauthenticated,
                  unauthenticated_link)
    {
        ASSERT(connection->is_unauthenticated);
        if (!of_any_port && connection->server != s) {
            continue;
        }
        if (clients_count_at_address(&connection->client) >
            UNAUTHENTICATED_BURST) {
            return &connection->client;
        }
        if (oldest == nullptr) {
            oldest = &connection->client;
        }
        if (++n == UNAUTHENTICATED_SEARCHED) {
            break;
        }
    }
    return oldest;
}

static bool is_large_client(const struct server_connection *c)
{
    return !c->is_unauthenticated && c->client.memory->used > RESERVED_BYTES;
}

static bool has_large_client(const struct rpc_server *s)
{
    const struct server_connection *c;

    TAILQ_FOREACH(c, &s->connections, link)
    {
        if (is_large_client(c)) {
            return true;
        }
    }
    return false;
}

/* A large client, with the sizes by which it is sorted. */
struct large {
    size_t owner_bytes; /* of all connections of its user or address */
    size_t bytes;       /* of this connection */
    struct client_link *link;
};

static int compare_large(const void *left, const void *right)
{
    const struct large *a = left, *b = right;

    if (a->owner_bytes != b->owner_bytes) {
        return a->owner_bytes > b->owner_bytes ? 1 : -1;
    }
    return (a->bytes > b->bytes) - (a->bytes < b->bytes);
}

/* The memory of clients and unauthenticated connections together. The limit is
 * for this sum. */
static size_t used_bytes(const struct rpc_server *s)
{
    return s->clients.memory->used + s->unauthenticated_memory->used;
}

/* The largest connection of the largest address or user is closed first. */
static void close_large_clients(struct rpc_server *s, size_t slack_bytes)
{
    struct large *all = mem_alloc(s->clients.n + 1, sizeof(*all));
    struct server_connection *c;
    size_t n = 0;

    TAILQ_FOREACH(c, &s->connections, link)
    {
        if (is_large_client(c)) {
            ASSERT(n < s->clients.n);
            all[n++] = (struct large){clients_owner_bytes(&c->client),
                                      c->client.memory->used, &c->client};
        }
    }
    qsort(all, n, sizeof(*all), compare_large); /* the largest is last */
    while (n > 0 && used_bytes(s) + slack_bytes > s->clients.memory->max) {
        n--;
        (void)server_evict(all[n].link); /* it fails only for NULL */
        s->stats.out_of_memory++;
    }
    free(all);
    s->lowest_bytes = used_bytes(s);
}

/* ---- memory -------------------------------------------------------------- */

void server_return_memory(struct rpc_server *s, struct budget *b, size_t bytes)
{
    if (b->peak - b->used > bytes) {
        b->peak = b->used;
        /* Cached blocks are scattered, and would keep many pages in use. */
        call_free_spares(s->loop);
        mem_trim();
    }
}

static void measure(struct rpc_server *s)
{
    if (clock_ms() - s->measured_ms >= MEASURE_MS_MIN) {
        h2_loop_measure_sockets(&s->loop->h2);
        s->measured_ms = clock_ms();
    }
}

static bool exceeds_limit(const struct rpc_server *s)
{
    return used_bytes(s) > s->clients.memory->max;
}

/* Take back the memory that unauthenticated connections have borrowed, as far
 * as the limit requires. */
static void close_old_unauthenticated(struct rpc_server *s)
{
    size_t reserved_bytes = unauthenticated_part(s->clients.memory->max);

    while (exceeds_limit(s) &&
           s->unauthenticated_memory->used > reserved_bytes) {
        if (!server_evict(server_oldest_unauthenticated(s, true))) {
            return;
        }
        s->stats.out_of_memory++;
    }
}

void server_enforce_limit(void *server)
{
    struct rpc_server *s = ((struct rpc_server *)server)->main;
    size_t limit_bytes = s->clients.memory->max;
    size_t slack_bytes = s->clients.n * SLACK_BYTES;
    bool has_grown;

    /*
     * A full budget rejects requests, but old unauthenticated connections are
     * to be closed for new ones instead. So their budget is larger than the
     * limit, which is reached first. The owner of the server may change the
     * limit at any time.
     */
    s->unauthenticated_memory->max =
        limit_bytes + unauthenticated_part(limit_bytes);
    s->lowest_bytes = MIN(s->lowest_bytes, used_bytes(s));
    if (!exceeds_limit(s)) {
        return;
    }
    measure(s); /* sockets may have become empty */
    close_old_unauthenticated(s);
    /*
     * The last search may have found too few large clients to reach the limit.
     * Another one is worthwhile only after the memory use has grown by the
     * slack.
     */
    has_grown = used_bytes(s) > s->lowest_bytes + slack_bytes;
    if (exceeds_limit(s) && has_grown) {
        close_large_clients(s, slack_bytes);
    }
    /* The large blocks of clients cannot reuse the small ones of
     * unauthenticated connections. */
    server_return_memory(s, s->unauthenticated_memory,
                         limit_bytes / RETURNED_DIVISOR);
}

void server_on_measure(struct timer *t)
{
    struct rpc_server *s = CONTAINER_OF(t, struct rpc_server, measure);

    measure(s);
    server_enforce_limit(s);
    timer_set(s->loop->h2.base, t, clock_ms() + MEASURE_MS);
}

/* ---- the number of connections ------------------------------------------- */

bool server_find_capacity_for_unauthenticated(struct rpc_server *s)
{
    size_t max = s->limits.connections_max;

    if (!s->limits.limits_unauthenticated) {
        /*
         * A server that is full of clients must still accept a new connection.
         * Only its first call shows whether a client may be closed for it.
         */
        max += unauthenticated_part(max) + 1;
    }
    return s->stats.connections_now < max ||
           server_evict(server_oldest_unauthenticated(s, false));
}

/* Returns false if no client may be closed for this new connection. */
static bool close_client_for(const struct server_connection *connection)
{
    const struct rpc_server *s = connection->server;
    struct sockaddr_in6 address = clients_address(&connection->client);
    bool has_same_address;
    struct client_link *l = clients_choose_to_evict(
        &s->clients, (const struct sockaddr *)&address, &has_same_address);

    if (l == nullptr) {
        return false;
    }
    /* Otherwise an address would keep closing its own connections. */
    if (has_same_address &&
        clock_ms() - l->idle_since_ms < s->limits.own_idle_ms) {
        return false;
    }
    return server_evict(l);
}

/*
 * Returns true if the server has a connection slot and memory for one more
 * client, or has closed a client for it. The searches visit all clients, so a
 * rejected connection must not repeat them with each call.
 */
static bool find_capacity_for_client(struct server_connection *connection)
{
    const struct rpc_server *s = connection->server;
    bool has_place = s->clients.n < s->limits.connections_max;
    bool has_memory = !server_lacks_memory(s);

    if (clock_ms() < connection->next_search_ms) {
        return has_place && has_memory;
    }
    connection->next_search_ms = clock_ms() + s->limits.own_idle_ms;
    /*
     * server_enforce_limit() will free memory if there is a large client. But
     * writes outlive their connections, so there may be nothing to close.
     */
    if (!has_memory && !has_large_client(s)) {
        return false;
    }
    return has_place || close_client_for(connection);
}

void rpc_call_admit(struct rpc_call *c)
{
    struct server_connection *connection = c->connection;
    struct rpc_server *s = connection->server;

    c->message_bytes_max = s->limits.message_bytes_max;
    c->carries_bulk = s->limits.has_large_window;
    if (connection->is_unauthenticated &&
        s->clients.n < s->limits.connections_max) {
        connection->is_unauthenticated = false;
        TAILQ_REMOVE(&s->main->all_unauthenticated, connection,
                     unauthenticated_link);
        clients_move(&s->unauthenticated, &s->clients, &connection->client);
        s->n_unauthenticated_calls -= connection->n_calls;
        h2_unthrottle(connection->h2);
    }
}

bool server_should_admit(struct rpc_call *c)
{
    const struct rpc_server *s = c->connection->server;
    bool knows_every_caller =
        s->interceptor == nullptr || s->interceptor->is_known == nullptr;

    /* With limits_unauthenticated, a method decides, and calls
     * rpc_call_admit(). */
    if (!c->connection->is_unauthenticated ||
        s->limits.limits_unauthenticated) {
        return false;
    }
    return knows_every_caller ||
           s->interceptor->is_known(s->interceptor_context, c);
}

bool server_admit(struct rpc_call *c)
{
    ASSERT(c->connection->is_unauthenticated);
    if (!find_capacity_for_client(c->connection)) {
        c->connection->was_rejected = true;
        c->connection->server->stats.rejected++;
        return false;
    }
    rpc_call_admit(c);
    return true;
}
