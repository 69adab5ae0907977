/*
 * share.c - charges the memory of a server's calls to their clients.
 *
 * To charge bytes is to add them to the budget of the call's connection. A
 * client's share is the most that it may be charged (proto/base/budget.h).
 * Charging never fails, but the requests of a client that exceeds its share are
 * rejected.
 */
#include <stdio.h>

#include "proto/rpc/server.h"

#define ERROR_RESPONSES_MAX 20 /* see server_rejects_at_once() */
/*
 * Beyond this many open calls on unauthenticated connections, each of them may
 * have only a health watch and the call that authenticates it. Their deadlines
 * could all pass in one event loop iteration.
 */
#define UNAUTHENTICATED_CALLS_MAX 5000
#define UNAUTHENTICATED_OWN_CALLS 2

void server_call_update_charge(struct rpc_call *c)
{
    budget_set_charge(c->connection->client.memory, &c->charged,
                      sizeof(*c) + c->handler_bytes);
}

/* Record a rejected request for monitoring and the log. */
static void report_rejected(const struct server_connection *connection,
                            const char *text)
{
    struct rpc_server *s = connection->server;
    char *client = s->stats.last_over_share;

    s->stats.over_share++;
    snprintf(s->stats.over_share_reason, SHARE_TEXT_BYTES, "%s", text);
    (void)clients_memory(&connection->client, client);
    if (s->on_over_share != nullptr) {
        s->on_over_share(s->over_share_context, client, text);
    }
}

void rpc_call_report_rejected(struct rpc_call *c, const char *text)
{
    report_rejected(c->connection, text);
}

static void report_over_share(const struct server_connection *connection,
                              char *text)
{
    char client[CLIENT_NAME_BYTES];
    size_t bytes = clients_memory(&connection->client, client);

    if (connection->is_unauthenticated) {
        snprintf(text, SHARE_TEXT_BYTES,
                 "pawl: too many requests before authentication");
    } else {
        snprintf(text, SHARE_TEXT_BYTES,
                 "%s: %s is using %zu of the %zu bytes available to all "
                 "clients (--client-memory-bytes)",
                 status_text(ST_CLIENT_LIMIT_EXCEEDED), client, bytes,
                 connection->server->clients.memory->max);
    }
    report_rejected(connection, text);
}

const char *rpc_call_report_over_share(struct rpc_call *c)
{
    char text[SHARE_TEXT_BYTES];

    report_over_share(c->connection, text);
    return arena_printf(&c->arena, "%s", text);
}

bool server_lacks_memory(const struct rpc_server *s)
{
    return budget_available(s->clients.memory) <
           s->clients.memory->max / UNAUTHENTICATED_DIVISOR;
}

/*
 * An error message needs memory until it is sent. So if a connection is over
 * its share and has many open calls, a new call gets only REFUSED_STREAM. The
 * few calls of very many connections add up, so the same holds for any number
 * of calls once the memory of the whole server is used up.
 */
bool server_rejects_at_once(const struct server_connection *connection)
{
    char text[SHARE_TEXT_BYTES];

    if (connection->is_unauthenticated &&
        connection->n_calls >= UNAUTHENTICATED_OWN_CALLS &&
        connection->server->n_unauthenticated_calls >=
            UNAUTHENTICATED_CALLS_MAX) {
        report_over_share(connection, text);
        return true;
    }
    if (budget_allows(connection->client.memory, 1)) {
        return false;
    }
    if (connection->n_calls < ERROR_RESPONSES_MAX &&
        !server_lacks_memory(connection->server)) {
        return false; /* the call gets a gRPC error with a message */
    }
    report_over_share(connection, text);
    return true;
}

bool server_call_exceeds_share(const struct rpc_call *c)
{
    return !budget_allows(c->connection->client.memory, 1);
}

void rpc_call_set_user(struct rpc_call *c, const char *name)
{
    if (!c->connection->is_unauthenticated) {
        clients_set_user(&c->connection->server->clients,
                         &c->connection->client, name);
    }
}

size_t rpc_call_queue_max(const struct rpc_call *c)
{
    size_t share = budget_share_max(c->connection->client.memory);

    /* A protobuf message cannot be larger than INT32_MAX. */
    return share < INT32_MAX ? share : INT32_MAX;
}

struct budget *rpc_call_memory(struct rpc_call *c)
{
    return c->connection->client.memory;
}

bool rpc_call_charge(struct rpc_call *c, size_t bytes)
{
    c->handler_bytes += bytes;
    server_call_update_charge(c);
    return !server_call_exceeds_share(c);
}

void rpc_call_uncharge(struct rpc_call *c, size_t bytes)
{
    ASSERT(c->handler_bytes >= bytes);
    c->handler_bytes -= bytes;
    server_call_update_charge(c);
}
