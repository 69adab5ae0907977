/*
 * member.h - the leader's side of membership changes. A client's change starts
 * with node_change_members() of proposal.h. Main thread.
 */
#ifndef PAWL_NODE_MEMBER_H
#define PAWL_NODE_MEMBER_H

#include "server/node/base.h"

/* See new_member_id() of struct node_env. */
raft_id node_new_member_id(const struct node *n, char *const *peer_urls,
                           size_t n_peer_urls);
/* Returns true if this member is the leader and has applied all entries of
 * earlier terms. */
bool node_leads_and_has_applied(const struct node *n);

/* ---- for the other parts of the node ------------------------------------- */

/* Release it with free(). */
struct node_barrier *node_barrier_new(void);
/*
 * Check an encoded MemberChange, and append its configuration to the leader's
 * log. Returns ST_OK, or the reason for a rejection. Returns NODE_TRY_LATER if
 * another change is in progress, if this member does not lead, or if it cannot
 * tell yet which members are active.
 */
enum status node_append_change(struct node *n, const uint8_t *data,
                               size_t size);
/* The leader promotes a learner that is ready. */
void node_members_tick(struct node *n);
/* Pass the current member list to env.members(). */
void node_announce_members(struct node *n);
/* A configuration entry was applied: log and announce the new list. */
void node_members_applied(struct node *n, const struct raft_entry *e);

#endif
