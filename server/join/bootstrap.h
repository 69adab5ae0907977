/*
 * bootstrap.h - the entries with which a cluster begins, and the first log of a
 * member. Main thread. A first start takes these steps:
 *
 *     markers_write_bootstrap()    BOOTSTRAP_FIRST_START; then the key is saved
 *     bootstrap_create_log()       once the member id is known (join.h)
 *     markers_remove_bootstrap()   before the member runs
 *
 * A member key without a raft.db is used only while the marker file has the
 * step BOOTSTRAP_FIRST_START. So a member that has voted with this key never
 * gets a new, empty log (F6).
 */
#ifndef PAWL_BOOTSTRAP_H
#define PAWL_BOOTSTRAP_H

#include <time.h>

#include "raft/store/store.h"
#include "server/recovery/markers.h"
#include "server/state/members.h"

#define BOOTSTRAP_ENTRIES_MAX 4

/*
 * The data of the bootstrap entries. The first is a configuration with all
 * member keys. After a recovery, commands follow that grant LEASE_RECOVERY_ID
 * and raise the revision. After a restore, another command has the token
 * signing key. A zero-initialised struct has no entries.
 */
struct bootstrap {
    struct buffer entries[BOOTSTRAP_ENTRIES_MAX];
    size_t n;
};

/*
 * Build the bootstrap entries of a new cluster, with a random cookie (a number
 * that only members know) in its identity. Unless revision is 0, the cluster's
 * revision is raised above that one. Returns the id of the new cluster, which
 * is random.
 */
uint64_t bootstrap_make(struct bootstrap *b, const struct member *voters,
                        size_t n, struct cluster_identity identity,
                        int64_t revision);
/* Add a command that raises the revision by one and orphans all leases, after
 * bootstrap_make() with a revision of 0. */
void bootstrap_skip_one_revision(struct bootstrap *b);
/* Returns the hash of an --initial-cluster-token, which is never 0. */
uint64_t bootstrap_token_hash(const char *token);
/*
 * Add the token signing key, after bootstrap_make() for restored data. A backup
 * does not contain that key, and all members need the same random one.
 */
void bootstrap_add_token_key(struct bootstrap *b);
/* Copy the entries that another member has sent. b stays empty if they are not
 * valid. */
void bootstrap_copy(struct bootstrap *b, const ProtobufCBinaryData *entries,
                    size_t n);
void bootstrap_release(struct bootstrap *b);
/* Append copies of the entries to log, in its current term, in which no leader
 * may have written. Afterwards all entries of log are committed. */
void bootstrap_append(const struct bootstrap *b,
                      struct raft_store_content *log);
/* Borrow the bootstrap entries from the log of r. Returns their number, or 0 if
 * they are compacted or too many. */
size_t bootstrap_find(const struct raft *r,
                      ProtobufCBinaryData entries[BOOTSTRAP_ENTRIES_MAX]);
/* Encode a configuration with these voters. */
void bootstrap_encode(const struct member *voters, size_t n,
                      struct cluster_identity identity, struct buffer *out);
/*
 * Returns the revision with which a cluster continues if it is recovered at
 * this time (CLOCK_REALTIME). The result is negative before 2025, and below
 * 10^14 until 2088. This is a pure function.
 */
int64_t bootstrap_clock_revision(struct timespec now);

/* These functions return NULL, or an error message that the caller frees. */

/* Change the cluster id in state.db, which must be closed. Idempotent. */
char *bootstrap_set_cluster(const char *member_dir, uint64_t cluster_id);
/* Append b to log, which must have no entries, and write raft.db. The file
 * appears complete or not at all. options is as for replace_write_log(). */
char *bootstrap_create_log(struct raft_store_options options,
                           struct raft_store_content *log,
                           const struct bootstrap *b);

#endif
