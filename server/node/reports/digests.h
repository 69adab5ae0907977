/*
 * digests.h - detects a member whose state has diverged from the others.
 *
 * Members send (applied index, digest) to each other every 1000 entries, and
 * every second if there were entries. Each compares the received digests with
 * its own at the same index. A member that differs from a majority has
 * diverged, by a flipped bit or by a bug, and must not serve (F11). No I/O;
 * main thread.
 */
#ifndef PAWL_DIGEST_H
#define PAWL_DIGEST_H

#include "raft/raft.h"

#define DIGEST_EVERY_ENTRIES 1000
#define DIGEST_EVERY_MS 1000

struct digests;

struct digests *digests_new(void);
void digests_free(struct digests *d);

/* This member's digest after it applied the entry at index. Indexes rise, and
 * may skip some when a snapshot was installed. */
void digests_applied(struct digests *d, raft_index index, uint64_t digest);
/* A digest that another member sent. */
void digests_received(struct digests *d, raft_id from, raft_index index,
                      uint64_t digest);
/* Drop the digest of a member that disconnected: it may return with another
 * state. */
void digests_forget(struct digests *d, raft_id id);
/* True if it is time to send this member's digest: that of the last applied
 * index. */
bool digests_due(struct digests *d, uint64_t now_ms, raft_index *index,
                 uint64_t *digest);

enum digest_verdict {
    DIGEST_AGREES,   /* or there is nothing to compare */
    DIGEST_DOUBTFUL, /* a member differs, but no majority: it is unknown which
                        state is wrong */
    DIGEST_DIVERGED, /* a majority of the voters differs from this member */
};
/*
 * Compare with these voters. *index: where the digests differ. Each digest is
 * reported once; DOUBTFUL is reported once in total.
 */
enum digest_verdict digests_compare(struct digests *d,
                                    const struct raft_configuration *c,
                                    raft_index *index);

#endif
