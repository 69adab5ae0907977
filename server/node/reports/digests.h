/*
 * digests.h - detects that the state of this member has diverged from the state
 * of the other members.
 *
 * Members send (applied index, digest) to each other every 1000 entries, and
 * every second if there were entries. Each member compares the received digests
 * with its own digest at the same index. A member that differs from a majority
 * has diverged, by a flipped bit or by a bug, and must not serve (F11). Main
 * thread.
 */
#ifndef PAWL_NODE_DIGESTS_H
#define PAWL_NODE_DIGESTS_H

#include "server/node/base.h"

#define DIGEST_EVERY_ENTRIES 1000
#define DIGEST_EVERY_MS 1000

struct digests *digests_new(void); /* release it with free() */

/* Store this member's digest after it has applied the entry at index. Indexes
 * rise; they have a gap where a snapshot was installed. */
void digests_applied(struct digests *d, raft_index index, uint64_t digest);
/* Store a digest that another member has sent. */
void digests_received(struct digests *d, raft_id from, raft_index index,
                      uint64_t digest);
/* Drop the digest of a member that has disconnected, because it may return with
 * another state. */
void digests_forget(struct digests *d, raft_id id);
/* Returns true if it is time to send this member's digest. Then *index and
 * *digest are those of the last applied entry. */
bool digests_due(struct digests *d, uint64_t now_ms, raft_index *index,
                 uint64_t *digest);

enum digest_verdict {
    DIGEST_AGREES,   /* no difference, or nothing to compare */
    DIGEST_DOUBTFUL, /* a voter differs, but not a majority, so it is unknown
                        which state is wrong */
    DIGEST_DIVERGED, /* a majority of the voters differs from this member */
};
/*
 * Compare this member with the voters of c. *index gets an entry at which the
 * digests differ. DIGEST_DOUBTFUL is returned only the first time.
 */
enum digest_verdict digests_compare(struct digests *d,
                                    const struct raft_configuration *c,
                                    raft_index *index);

/*
 * Call this once per round: act on the result of digests_compare(), and send
 * this member's digest if it is due. This is the only function here that has
 * effects.
 */
void node_digests_round(struct node *n);

#endif
