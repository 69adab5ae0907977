/*
 * level.h - when commands of a new feature level (server/state/level.h) may be
 * proposed, and whether this member is too old for its cluster. Main thread.
 */
#ifndef PAWL_NODE_LEVEL_H
#define PAWL_NODE_LEVEL_H

#include "server/node/base.h"

/* Returns a member that prevents the first use of this level: a voter that is
 * not connected, or a connected member that is too old. Otherwise returns 0. */
raft_id node_member_below_level(const struct node *n, unsigned level);
/* Returns true if there is no such member. Every proposal is checked with this
 * function. */
bool node_may_use_level(const struct node *n, unsigned level);
/*
 * Record that the cluster has used this level. Returns false if
 * node_is_too_old() is true now.
 */
bool node_on_cluster_level(struct node *n, unsigned level);
/* Returns true if the cluster has used a level that this member does not
 * support. The member applies no more entries, and its process has to exit. */
bool node_is_too_old(const struct node *n);

struct node_levels {
    unsigned supported; /* the highest level that this member supports */

    /*
     * The highest level that the cluster is known to have used. The entry that
     * raised it may not be applied yet.
     */
    unsigned cluster;
};
struct node_levels node_levels(const struct node *n);

/* ---- for the other parts of the node ------------------------------------- */

/* Drop the unknown fields of m and its submessages, without freeing them. */
void node_drop_unknown_fields(ProtobufCMessage *m);
/* Set c->level. Returns the level that c needs. */
unsigned node_set_command_level(const struct node *n,
                                Pawl__Command__V1__Command *c);

#endif
