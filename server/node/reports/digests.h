/*
 * digests.h - detects that the state of this member has diverged from the state
 * of the other members.
 *
 * Each report has the digest (a running hash) of its sender's state at an
 * index. The receiver compares it with its own digest at that index. A member
 * that differs from a majority has diverged, by a flipped bit or by a bug, and
 * must not serve (F11). Main thread.
 */
#ifndef PAWL_NODE_DIGESTS_H
#define PAWL_NODE_DIGESTS_H

#include "server/node/base.h"

struct digests *digests_new(void); /* release it with free() */

/* Store this member's digest after it has applied the entry at index. Indexes
 * rise; they have a gap where a snapshot was installed. */
void digests_applied(struct digests *d, raft_index index, uint64_t digest);
/* Put the digest of the last applied entry into this member's report. */
void digests_report(const struct digests *d, Pawl__Peer__V1__Report *report);
/* Compare the reported digests, once per event loop iteration. If a majority of
 * the voters differs from this member, node_env.diverged() is called. */
void node_digests_iteration(struct node *n);

#endif
