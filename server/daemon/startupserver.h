/*
 * startupserver.h - serves the client ports until the member has started.
 *
 * During startup the main thread blocks on disk I/O, for minutes if state.db is
 * large. So another thread accepts the connections, with a separate event loop
 * and separate servers. These have no methods and no access to the state:
 * /livez succeeds, and all else fails with startup_text(). etcd's Go client
 * waits instead: see rpc_server_set_starting().
 *
 * SIGINT and SIGTERM terminate the process immediately, with status 0. Startup
 * may be interrupted at any point, as by a crash. Main thread.
 */
#ifndef PAWL_STARTUPSERVER_H
#define PAWL_STARTUPSERVER_H

#include "proto/rpc/rpc.h"
#include "server/base/notifier.h"
#include "server/gateway/gateway.h"

/* A server of the main loop, which is already listening, and the configuration
 * of its gateway. */
struct startup_port {
    struct rpc_server *server;
    struct gateway_config gateway;
};

#define STARTUP_PORTS 2 /* the client port and the metrics port */

struct startup_server;

/*
 * Take over the ports: their servers stop accepting connections. Until
 * startup_server_free(), the main thread must not use their TLS configuration
 * or the notifier, which is borrowed. ports and limits are copied. ram_bytes is
 * passed to ram_warn_if_low().
 */
struct startup_server *
startup_server_new(struct event_base *main_base,
                   const struct startup_port ports[STARTUP_PORTS],
                   const struct rpc_limits *limits, uint64_t ram_bytes,
                   struct notifier *notifier);

/*
 * Close the connections, so that the clients connect again; the servers of the
 * main loop accept them from now on. Install other handlers for the two signals
 * before this call.
 */
void startup_server_free(struct startup_server *s);

#endif
