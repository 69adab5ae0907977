/*
 * rescue.h - the ways back when a quorum is lost for good: go on with the data
 * of one member, or begin anew from a backup. Before the node runs.
 */
#ifndef PAWL_RESCUE_H
#define PAWL_RESCUE_H

#include <time.h>

#include "raft/store/store.h"
#include "server/options/options.h"

/* The revision with which a cluster continues if it is recovered at this time
 * (CLOCK_REALTIME). Below 10^14 until 2088; negative before 2025. Pure. */
int64_t rescue_clock_revision(struct timespec now);

/*
 * --force-new-cluster: append to the log, of which log is the content, that
 * member self alone is the cluster, in a new term, and that its revisions go on
 * above all that clients have seen. All entries stay, as any of
 * them may have been acknowledged. behind: a state that the log does not know
 * of, and restarts after it; NULL: none, and the log is not empty. revision:
 * that of the state. peer_urls: where it is called from now on. Load the log
 * again after it.
 */
enum store_status rescue_force(struct store *store,
                               const struct store_content *log,
                               const struct raft_snapshot *behind,
                               int64_t revision, uint64_t self,
                               char *const *peer_urls, size_t n_peer_urls);

/*
 * Is --force-new-cluster, if it is given, to be obeyed? Once only: a service
 * manager that kept it in its command line would part this member from those
 * who joined since, and from what they agreed on without it. A start without
 * the flag makes it count again. Before datadir_open().
 */
bool rescue_is_due(const char *data_dir, bool force);
/* It was obeyed: keep that in mind, or end. */
void rescue_is_done(const char *data_dir);

/*
 * --restore-from: fill --data-dir, which exists, is locked and is unused or
 * holds an unfinished restore, from a copy of state.db. One member, with new
 * ids of cluster and member, so that nobody of the old cluster talks to it; the
 * revision above all that clients have seen, and raised by --bump-revision at
 * least, and older ones compacted; all leases ended and their keys deleted,
 * because other clients may have held the locks since. Returns the process's
 * exit status, or ends it. Until it returns, no member starts there.
 */
int rescue_restore(const struct options *o);

/* Was this log created by a restore, and no member added since? False, too,
 * after its first compaction. */
bool rescue_is_restored_alone(const struct store *store,
                              const struct store_content *log);

/* The entry that a cluster's log begins with, for all of the founders. */
enum store_status rescue_found(struct store *store,
                               const struct member *founders,
                               size_t n_founders);

#endif
