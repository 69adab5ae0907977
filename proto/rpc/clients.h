/*
 * clients.h - a server's connections by client address and by user. When
 * connections_max is reached, it chooses the connection that is closed for a
 * new one.
 *
 * A client that leaks connections must not block others. So the connection is
 * taken from the address that has most: idle connections first, beginning with
 * the one that has been idle for longest.
 *
 * It also has the levels of struct budget: a connection's memory is a part of
 * its address's, and that of the server's. Once a connection has a user, it is
 * counted for that user instead, whose share is divided among the addresses. So
 * a user gains nothing by many addresses, and one faulty program does not stop
 * others that have the same user. One thread.
 */
#ifndef PAWL_CLIENTS_H
#define PAWL_CLIENTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>
#include <sys/socket.h>

#include "proto/base/budget.h"

/* "10.0.0.7", or "user alice at 10.0.0.7". Only printable ASCII without quotes
 * and backslashes; a long name of a user is truncated. */
#define CLIENT_NAME_BYTES 128

struct client; /* an address */
struct user;
struct user_address; /* the connections of a user from one address */

/* Embedded in a connection. */
struct client_link {
    struct client *client;
    struct budget *memory;  /* that the connection uses */
    bool idle;              /* it has no open call; pings do not count */
    uint64_t idle_since_ms; /* on clock_ms(), if it is idle */
    TAILQ_ENTRY(client_link) link;
    struct user_address *user; /* NULL: none */
    TAILQ_ENTRY(client_link) user_link;
};

/* Zero-initialised is empty. */
struct clients {
    struct client *by_address;
    struct user *by_user;
    size_t n;              /* connections */
    struct budget *memory; /* of all; borrowed */
};

/* A new connection: it is idle. */
void clients_add(struct clients *cs, struct client_link *l,
                 const struct sockaddr *address);
/* Memory that is still counted for it stays in the share of its client. */
void clients_remove(struct clients *cs, struct client_link *l);
/* The connection counts for this user from now on. name is copied. */
void clients_set_user(struct clients *cs, struct client_link *l,
                      const char *name);
/* The memory of the connection's address. */
struct budget *clients_address_memory(const struct client_link *l);
/* The first call of a connection has started, or the last one has ended. */
void clients_set_idle(struct client_link *l, bool idle);

/*
 * The connection to close for a new one from that address. *own: it has the
 * same address. NULL: close the new one. Then that address has most connections
 * itself, and none of them is idle; or no address has more than one, and no
 * user has most of them.
 */
struct client_link *clients_choose_to_evict(const struct clients *cs,
                                            const struct sockaddr *newcomer,
                                            bool *own);
/* Of the addresses with idle connections, take the one with most connections:
 * returns the one that has been idle for longest. NULL: no connection is idle.
 */
struct client_link *clients_longest_idle(const struct clients *cs);
/* Does the user or address of a use more memory than that of b? If both use the
 * same, the connections decide. */
bool clients_uses_more(const struct client_link *a,
                       const struct client_link *b);
bool clients_is_from(const struct client_link *l,
                     const struct sockaddr *address);

/* See rpc_server_largest_client(). */
size_t clients_largest(const struct clients *cs, char *name);
/* The same by memory: its bytes. */
size_t clients_largest_memory(const struct clients *cs, char *name);
/* The client of a connection, and the bytes that its user uses; without a user,
 * its address. */
size_t clients_memory(const struct client_link *l, char *name);

#endif
