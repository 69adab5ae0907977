/*
 * quorum.h - a message that explains why this member has no leader. It is used
 * for the log, for the errors of Maintenance.Status, and for clients whose
 * requests fail because of it.
 *
 *     no quorum: 1 of 3 voting members reachable; n2 (10.0.0.2:2380):
 *     Connection refused, no response for 12 s; n3 (10.0.0.3:2380): ...
 *
 * The message begins with "no leader" instead if a quorum is reachable. Main
 * thread.
 */
#ifndef PAWL_QUORUM_H
#define PAWL_QUORUM_H

#include "server/peers/peers.h"

struct quorum;

/* node and peers are borrowed. */
struct quorum *quorum_new(struct node *node, const struct peers *peers,
                          raft_id self, unsigned election_ms);
void quorum_free(struct quorum *q); /* NULL is fine */

/* Call this on each tick. It logs when the leader is lost, then once a minute,
 * and when there is a leader again. */
void quorum_tick(struct quorum *q);

/*
 * Returns the message, which is valid until the next call. Returns NULL if a
 * message from a leader has arrived within the last election timeout.
 */
const char *quorum_problem(struct quorum *q);

#endif
