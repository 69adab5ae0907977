/*
 * splitbrain.h - decides whether a running member must stop until an operator
 * intervenes, and reports peers from other clusters. README.md has the
 * invariants. Main thread.
 *
 * A peer's Hello can indicate that this member has the wrong data, but the
 * member may also just lag. So it decides only after a linearizable read:
 *
 *          suspicious Hello            tick           read is done
 *     IDLE ----------------> SUSPECTS -----> READING -------------> HAS_READ
 *      ^                        ^-- read fails --'                     |
 *      '------------- tick: the member stops, or continues ------------'
 */
#ifndef PAWL_SPLITBRAIN_H
#define PAWL_SPLITBRAIN_H

#include "server/node/read.h"
#include "server/options/options.h"

enum splitbrain_state {
    SPLITBRAIN_IDLE,
    SPLITBRAIN_SUSPECTS,
    SPLITBRAIN_READING,
    SPLITBRAIN_HAS_READ,
};

struct splitbrain {
    struct node_read read; /* must be first: on_read() casts it to this */
    struct node *node;
    const struct options *options;
    const struct member *self;
    enum splitbrain_state state;
    /* The sender of the suspicious Hello, unless the state is IDLE. */
    uint64_t peer_cluster;
    raft_id peer;
    /* The suspects of this cluster that wait for their turn. Unlike a member of
     * another cluster, they stay connected, and so send no further Hello. */
    raft_id waiting[32];
    size_t n_waiting;
    uint64_t wait_ticks; /* ticks for which clients are still delayed */
    /* Describes a recent peer from another cluster; or is empty. */
    char foreign_peer[128];
    uint64_t foreign_peer_ms; /* when it last connected */
};

/* Call this at each start. The arguments are borrowed; the node must be freed
 * before s. */
void splitbrain_init(struct splitbrain *s, const struct options *o,
                     const struct member *self, struct node *node);
/* If this member's cluster is empty, let clients wait briefly, so that members
 * of an earlier cluster can connect before the first write. */
void splitbrain_delay_clients(struct splitbrain *s, unsigned tick_ms);
/* Returns true while the member must not accept its first clients. */
bool splitbrain_is_waiting(const struct splitbrain *s);

/* Call this for the Hello of each incoming connection, whether it is accepted
 * or not. */
void splitbrain_on_hello(struct splitbrain *s, const Pawl__Peer__V1__Hello *h,
                         const char *peer_address);
/* Returns true if the member must stop immediately. The reason is logged. */
bool splitbrain_tick(struct splitbrain *s);

#endif
