/*
 * transfer.h - leadership transfer: by a leader whose disk is full or whose
 * process stops, at an operator's request, or to a member with a higher
 * priority. A leader with a stalled disk is made to step down by the Raft core
 * itself. Main thread.
 */
#ifndef PAWL_NODE_TRANSFER_H
#define PAWL_NODE_TRANSFER_H

#include "server/node/base.h"

#define NODE_PRIORITY_DEFAULT 1 /* see node_config.leader_priority */

/*
 * Transfer leadership (raft_transfer()) to an active voter with free disk
 * space, and return its id. The priority decides first, and then the length of
 * the log. Writes wait until the transfer ends. Returns 0 if this member does
 * not lead, if there is no such voter, or if a transfer is in progress. In any
 * case, this member does not regain leadership by its priority for a while.
 */
raft_id node_transfer_leadership(struct node *n);
/* Like raft_transfer(), but the new leader ignores priorities for ten minutes,
 * because an operator has chosen it. */
enum raft_status node_move_leader(struct node *n, raft_id to);
/* Is there a known leader, and is it another member? */
bool node_has_other_leader(const struct node *n);

/* ---- for the other parts of the node ------------------------------------- */

/* Release the result with free(). */
struct node_transfers *node_transfers_new(const struct node *n);
/* Is this member healthy enough to ask for leadership? */
bool node_is_willing(const struct node *n);
/* The leader has called node_move_leader() to make this member lead in term. */
void node_on_chosen(struct node *n, raft_term term);
/* Transfer leadership if this leader's disk is full, or if a healthy voter has
 * a higher priority. */
void node_transfer_tick(struct node *n, uint64_t now_ms);

#endif
