/*
 * repair.h - both sides of Peer.FetchEntries: a member whose log has corrupt
 * entries fetches them from the other members, before its node starts.
 *
 *     repair_new()           adds the method to the peer port
 *     repair_begin()         fetches entries; serves those of the corrupt log
 *     repair_result()        until it is not REPAIR_FETCHING
 *     repair_end()
 *     repair_serve_node()    from now on, serves the entries of the core
 *     repair_free()          after the server of the peer port is freed
 *
 * Main thread. No function here touches the disk.
 */
#ifndef PAWL_REPAIR_H
#define PAWL_REPAIR_H

#include "raft/store/salvage.h"
#include "server/peers/peers.h"
#include "server/state/members.h"

struct repair;

/* All pointers are borrowed until repair_end(). */
struct repair_config {
    struct raft_store_salvage *salvage;
    const struct members *others;
    Pawl__Peer__V1__Hello hello; /* this member's Hello; `to` is ignored */
    struct trust *trust;         /* NULL: clear text */
    unsigned election_ms;
};

enum [[nodiscard]] repair_result {
    REPAIR_FETCHING,
    REPAIR_DONE,    /* the salvage is complete, or was given up */
    REPAIR_REMOVED, /* this member was removed from its cluster */
};

struct repair *repair_new(struct rpc_loop *loop, struct rpc_server *server);
void repair_free(struct repair *r); /* NULL is fine */

void repair_begin(struct repair *r, const struct repair_config *config);
enum repair_result repair_result(const struct repair *r);
/* Do not call this from a callback of the loop. */
void repair_end(struct repair *r);

/* Both are borrowed. */
void repair_serve_node(struct repair *r, const struct raft *raft,
                       struct peers *peers);

#endif
