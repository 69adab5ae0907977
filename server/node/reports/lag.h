/*
 * lag.h - measures how long each member has been behind the leader's log. Main
 * thread.
 */
#ifndef PAWL_NODE_LAG_H
#define PAWL_NODE_LAG_H

#include "server/node/base.h"

/*
 * Returns how long the member of p has been missing entries; the result may be
 * up to one tick too long. Returns 0 if the member has all entries, or if this
 * member is not the leader.
 */
uint64_t node_lag_ms(const struct node *n, const struct raft_progress *p);

/* ---- for the other parts of the node ------------------------------------- */

struct node_lags *node_lags_new(void);
void node_lags_free(struct node_lags *ls);
void node_lags_iteration(struct node *n);

#endif
