/*
 * slow.h - rate-limited warnings about work that took too long on the main
 * thread.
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

/* ---- for the other parts of the node ------------------------------------- */

/* Release the result with free(). */
struct node_slow *node_slow_new(void);
/* Call this on each tick, and after each change of role. It warns if the
 * previous call is too long ago. */
void node_check_pause(struct node *n);
/* Calls warnlimit_flush() for these warnings. */
void node_slow_flush(struct node *n, uint64_t now_ms);

#endif
