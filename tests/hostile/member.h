/*
 * member.h - members in this process: the components of pawld, listening on
 * real loopback ports. The caller runs their event loops.
 */
#ifndef TESTS_HOSTILE_MEMBER_H
#define TESTS_HOSTILE_MEMBER_H

#include "server/daemon/daemon.h"
#include "server/peers/key.h"

#define MEMORY_LIMIT ((size_t)32 << 20) /* --client-memory-bytes */

/*
 * While pawld starts, other servers stand in for those of the first two ports
 * (server/daemon/startupserver.h). Here such a server has a port of its own.
 */
enum port { PORT_CLIENTS, PORT_METRICS, PORT_STARTING, PORTS };

struct pawld {
    /* If the caller sets this, the member limits its connections and counts
     * their socket buffers, as pawld does. */
    bool limits_connections;
    struct arena arguments; /* the command line, to which options refers */
    struct options options;
    struct rpc_loop *loop;
    struct rpc_server *clients, *metrics, *starting, *peers;
    struct gateway *gateway, *starting_gateway;
    int ports[PORTS], peer_port;
    struct budget memory, starting_memory;
    struct peer_key key;
    struct start *start;
    struct daemon *daemon; /* NULL: it is starting */
    uint64_t tick_ms;      /* when the next tick is due */
};

/* Begin to bootstrap a cluster of n, with its data below this directory. The
 * members last as long as the process. */
void members_bootstrap(struct pawld *members, size_t n, const char *directory);
/*
 * Run one event loop iteration. Returns true if the loop or a worker has more
 * to do.
 */
bool member_iteration(struct pawld *m);
/*
 * End the server of PORT_STARTING as pawld does when it has started, and open
 * a new one.
 */
void member_end_startup(struct pawld *m);
/* The number of connections that a port has accepted or rejected so far. */
uint64_t member_count_connections(const struct pawld *m, enum port port);

#endif
