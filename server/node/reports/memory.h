/*
 * memory.h - the quota for the data in memory. Main thread.
 */
#ifndef PAWL_NODE_MEMORY_H
#define PAWL_NODE_MEMORY_H

#include "server/node/base.h"

/* The size of the data in memory, and the lowest quota of any voter. While the
 * memory is full, a leader rejects commands that add data (ST_NO_SPACE). */
struct node_memory {
    uint64_t used_bytes;
    uint64_t quota_bytes; /* 0 if no voter has a quota */
    raft_id member;       /* the voter with that quota */

    /*
     * This member's quota, or 0. On a learner it may be lower than quota_bytes.
     */
    uint64_t own_quota_bytes;

    /* True from reaching the quota until 5 % of it are free again. */
    bool is_full;
};
struct node_memory node_memory(const struct node *n);
/* If the memory is full, returns a message, allocated in the arena, with the
 * numbers and the remedy. Otherwise returns NULL. */
const char *node_memory_full_message(const struct node *n, struct arena *arena);
/* Returns a sentence about retained history, to be appended to advice on
 * freeing space. It begins with a period, and is empty if nothing is retained.
 */
const char *node_retention_advice(const struct node *n);

/* ---- for the other parts of the node ------------------------------------- */

/*
 * Returns true if the data has reached the quota of the given member, and that
 * quota is lower than the quotas of all voters, as only a learner's can be.
 */
bool node_learner_exceeds_quota(const struct node *n, raft_id id);
void node_memory_tick(struct node *n);

#endif
