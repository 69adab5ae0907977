/*
 * slow.h - the node's rate-limited warnings: work that took too long on the
 * main thread, and lost locks.
 */
#ifndef PAWL_NODE_SLOW_H
#define PAWL_NODE_SLOW_H

#include "server/node/base.h"

/*
 * The state machine has just completed work that began at start_ms of
 * node_now_ms(). Count and log the work if it took more than
 * config.slow_apply_ms. what and number describe it, as in "applying entry", 7.
 */
void node_check_apply_time(struct node *n, uint64_t start_ms, const char *what,
                           uint64_t number);
/* Calls warnlimit_flush() for the node's warnings. */
void node_flush_warnings(struct node *n, uint64_t now_ms);

/* ---- for the other parts of the node ------------------------------------- */

/* Release the result with free(). */
struct node_slow *node_slow_new(const struct node *n);
/* A step of the entry at index has been applied. list may be NULL. */
void node_log_lost_locks(struct node *n, raft_index index,
                         const struct lock_loss *list);
/* Call this on each tick, and after each change of role. It warns if the
 * previous call is too long ago. */
void node_check_pause(struct node *n);

#endif
