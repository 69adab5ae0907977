/*
 * transfer.h - leadership transfer, by a leader whose disk is full or whose
 * process stops. Main thread.
 */
#ifndef PAWL_NODE_TRANSFER_H
#define PAWL_NODE_TRANSFER_H

#include "server/node/base.h"

/*
 * Transfer leadership (raft_transfer()) to the active voter with free disk
 * space that has most of the log, and return its id. Writes wait until the
 * transfer ends. Returns 0 if this member does not lead, if there is no such
 * voter, or if a transfer is in progress.
 */
raft_id node_transfer_leadership(struct node *n);
/* Is there a known leader, and is it another member? */
bool node_has_other_leader(const struct node *n);

/* ---- for the other parts of the node ------------------------------------- */

/* Transfer leadership if this leader's disk is full. */
void node_transfer_tick(struct node *n, uint64_t now_ms);

#endif
