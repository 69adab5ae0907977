/*
 * member.h - members in this process: the components of pawld, listening on
 * real loopback ports. The caller runs their event loops.
 */
#ifndef TESTS_HOSTILE_MEMBER_H
#define TESTS_HOSTILE_MEMBER_H

#include "server/daemon/daemon.h"
#include "server/peers/key.h"

#define MEMORY_LIMIT ((size_t)32 << 20) /* --client-memory-bytes */

struct pawld {
    struct options options;
    struct rpc_loop *loop;
    struct rpc_server *clients, *peers;
    int client_port, peer_port;
    struct budget memory;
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

#endif
