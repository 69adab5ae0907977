/*
 * clients.h - a server's connections by client address and by user. When
 * connections_max is reached, this module chooses the connection that is closed
 * for a new one.
 *
 * A client that leaks connections must not block others. So the connection is
 * taken from the address that has the most connections: idle connections first,
 * beginning with the one that has been idle for longest.
 *
 * The module also keeps the levels of struct budget: a connection's memory
 * counts for its address, and that of the address counts for the server. Once a
 * connection has a user, it is counted for that user instead, whose share is
 * divided among the addresses. So a user gains nothing by using many addresses,
 * and one faulty program does not stop others that have the same user. Not
 * thread-safe.
 */
#ifndef PAWL_CLIENTS_H
#define PAWL_CLIENTS_H

#include <netinet/in.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>
#include <sys/socket.h>

#include "proto/base/budget.h"

/*
 * A client's name is "10.0.0.7", or "user alice at 10.0.0.7". It has only
 * printable ASCII without quotes and backslashes; a long name of a user is
 * truncated.
 */
#define CLIENT_NAME_BYTES 128

struct client; /* the connections from one address */
struct user;
struct user_address; /* the connections of a user from one address */

/* Embedded in a connection. */
struct client_link {
    struct client *client;
    struct budget *memory;  /* the budget of this connection */
    bool idle;              /* it has no open call; pings do not count */
    uint64_t idle_since_ms; /* on clock_ms(), if it is idle */
    TAILQ_ENTRY(client_link) link;
    struct user_address *user; /* NULL: none */
    TAILQ_ENTRY(client_link) user_link;
};

/* The set of connections. A zeroed struct is empty. */
struct clients {
    struct client *by_address;
    struct user *by_user;
    size_t n;              /* the number of connections */
    struct budget *memory; /* the budget of all clients; borrowed */
};

/* Add a new connection, which starts as idle. */
void clients_add(struct clients *cs, struct client_link *l,
                 const struct sockaddr *address);
/*
 * Memory that is still counted for the connection stays in its client's share.
 */
void clients_remove(struct clients *cs, struct client_link *l);
/* The connection counts for this user from now on. name is copied. */
void clients_set_user(struct clients *cs, struct client_link *l,
                      const char *name);
/*
 * Move a connection that has an open call and no user to another set, together
 * with its memory.
 */
void clients_move(struct clients *from, struct clients *to,
                  struct client_link *l);
/* The connection's address, without a port; IPv4 is mapped. */
struct sockaddr_in6 clients_address(const struct client_link *l);
/* The number of connections that have the address of l. */
size_t clients_count_at_address(const struct client_link *l);
/*
 * Record that the first call of a connection has started, or that the last one
 * has ended.
 */
void clients_set_idle(struct client_link *l, bool idle);

/*
 * Choose the connection to close for a new one from new_address. *own
 * is set if the chosen connection has that same address. Returns NULL if the
 * new connection should be closed instead. That happens if its address has the
 * most connections and none of them is idle; or if no address has more than one
 * connection, and no user has most of them.
 */
struct client_link *clients_choose_to_evict(const struct clients *cs,
                                            const struct sockaddr *new_address,
                                            bool *own);
/*
 * Of the addresses with idle connections, take the one with the most
 * connections, and return its connection that has been idle for longest.
 * Returns NULL if no connection is idle.
 */
struct client_link *clients_longest_idle(const struct clients *cs);
/* The memory of the connection's user, or of its address if it has no user. */
size_t clients_owner_bytes(const struct client_link *l);

/* See rpc_server_largest_client(). */
size_t clients_largest(const struct clients *cs, char *name);
/* Like clients_largest(), but by memory. Returns that client's bytes. */
size_t clients_largest_memory(const struct clients *cs, char *name);
/*
 * Write the name of the connection's client. Returns the bytes that its user
 * uses, or its address if it has no user.
 */
size_t clients_memory(const struct client_link *l, char *name);

#endif
