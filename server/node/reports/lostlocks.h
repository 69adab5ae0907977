/*
 * lostlocks.h - rate-limited warnings about holders that have lost their locks.
 * Only the other parts of the node call these functions.
 */
#ifndef PAWL_NODE_LOSTLOCKS_H
#define PAWL_NODE_LOSTLOCKS_H

#include "server/node/base.h"

/* Release the result with free(). */
struct node_lost_locks *node_lost_locks_new(const struct node *n);
/* A step of the entry at index has been applied. list may be NULL. */
void node_log_lost_locks(struct node *n, raft_index index,
                         const struct lock_loss *list);
/* Calls warnlimit_flush() for these warnings. */
void node_lost_locks_flush(struct node *n, uint64_t now_ms);

#endif
