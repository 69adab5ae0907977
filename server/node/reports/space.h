/*
 * space.h - which members have a full disk, and which writes the leader rejects
 * because of that. Main thread.
 */
#ifndef PAWL_NODE_SPACE_H
#define PAWL_NODE_SPACE_H

#include "server/node/base.h"

/*
 * Set whether this member's disk is (nearly) full. While it is, this member
 * reports that to the other members, and a leader transfers leadership to a
 * voter with free space, if there is one.
 *
 * A leader rejects writes that need space (ST_NO_SPACE) if its own disk is
 * full, or if the voters with free space are not a quorum. Deletes, revokes,
 * membership changes and reads are still possible. If a quorum has free space,
 * the writes first wait for the transfer.
 */
void node_set_out_of_space(struct node *n, bool out_of_space);
/* Returns true if the member has a full disk, and is either a voter or this
 * member. The report of another member is valid for a few seconds. */
bool node_member_is_full(const struct node *n, raft_id id);
/* Does a majority of the voters have free space for new entries? */
bool node_majority_has_space(const struct node *n);

/* ---- for the other parts of the node ------------------------------------- */

struct node_space *node_space_new(void); /* release it with free() */
/* Like node_member_is_full(), but for learners too. */
bool node_reports_full(const struct node *n, raft_id id);
/* Must the leader reject this encoded command, because disks or the memory are
 * full? */
bool node_rejects_for_space(struct node *n, const uint8_t *data, size_t size);
/* Returns true if a member with free space is about to replace this leader. */
bool node_space_expects_transfer(const struct node *n);
/* Returns true if this member's disk is full, and it is time to transfer
 * leadership. node_space_delay_transfer() sets the time of the next attempt. */
bool node_space_wants_transfer(const struct node *n, uint64_t now_ms);
void node_space_delay_transfer(struct node *n, uint64_t until_ms);

#endif
