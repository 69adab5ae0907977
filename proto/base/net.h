/*
 * net.h - addresses and sockets. All functions are thread-safe; errors are
 * errno values.
 */
#ifndef PAWL_NET_H
#define PAWL_NET_H

#include <event2/util.h>
#include <netdb.h>

#include "proto/base/base.h"

#define NET_NAME_BYTES 64
/* Clients of Unix sockets have no address. They all have this name. */
#define NET_UNIX_NAME "unix"

/* The bytes that were received and sent on sockets. */
struct net_traffic {
    uint64_t received, sent;
};

enum net_use {
    NET_LISTEN,  /* ":port" means all addresses of this machine */
    NET_CONNECT, /* ":port" means this machine */
    NET_NUMERIC, /* to connect; host names are not resolved */
};

/*
 * Resolve "127.0.0.1:2379", "[::1]:0", "host:port", ":port", or the URL of a
 * Unix socket (url.h), which counts as numeric. Returns 0 or an errno;
 * EADDRNOTAVAIL means that the name does not resolve, or that a name was given
 * with NET_NUMERIC. The caller frees *result with net_free(). Resolving a name
 * may block.
 */
int net_resolve(const char *address, enum net_use use,
                struct addrinfo **result);
void net_free(struct addrinfo *ai); /* NULL is fine */

/*
 * Returns true if only this machine can reach a server that listens on this
 * address. Resolving a name may block.
 */
bool net_is_loopback(const char *address);

/*
 * Returns 0 or an errno. *port (if not NULL) gets the bound port. The file of a
 * Unix socket is replaced if no process listens on it. As in etcd, 0.0.0.0 and
 * [::] both mean all addresses of both families.
 */
int net_listen(const struct addrinfo *ai, int backlog, evutil_socket_t *fd,
               int *port);
/* Start to connect to a numeric address, without blocking. Returns 0 or an
 * errno. */
int net_connect_numeric(const char *address, evutil_socket_t *fd);

/* TCP_NODELAY: send small frames immediately. */
void net_set_nodelay(evutil_socket_t fd);

/*
 * Close the connection if the peer's host acknowledges nothing for ms
 * milliseconds, although there are bytes to send (TCP_USER_TIMEOUT). On an idle
 * connection TCP keepalive starts after half of that time.
 */
void net_set_timeout(evutil_socket_t fd, uint64_t ms);
/*
 * Let TCP accept only 64 KiB that it cannot send yet, instead of several MiB.
 * The data in flight is not limited.
 */
void net_limit_unsent(evutil_socket_t fd);
/* Does the kernel hold output that it has not sent yet? */
bool net_has_unsent(evutil_socket_t fd);
/* Make close() reset the connection, so that the kernel keeps no output. */
void net_discard_at_close(evutil_socket_t fd);
/* The kernel's memory for the socket's input and output; 0 if unknown. */
size_t net_buffered_bytes(evutil_socket_t fd);

/* Format as "127.0.0.1:51234"; out has NET_NAME_BYTES. */
void net_format(char *out, const struct sockaddr *address);
/*
 * Format all addresses of the list, separated by spaces. The caller frees the
 * text.
 */
char *net_format_all(const struct addrinfo *ai);

#endif
