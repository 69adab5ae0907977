/*
 * thread.h - the log thread: the only user of raft.db while the node runs.
 *
 *     logthread_new(), logthread_set_…()
 *     logthread_append()    for each batch of the core; on_stable() follows
 *     logthread_compact(), logthread_scrub()
 *     logthread_free()
 *
 * All batches that were queued during the last sync are written in one
 * transaction (group commit), up to the WAL size limit. A failed write or sync
 * terminates the process: the content of the disk is unknown then, and a retry
 * could acknowledge a lost write. Only a write that finds no space is retried,
 * once, after the disk reserve is released (space.h). If the data directory is
 * gone, the process continues, but on_stable() is not called again.
 *
 * Main thread, except for the callback of logthread_set_on_corruption().
 */
#ifndef PAWL_LOGTHREAD_H
#define PAWL_LOGTHREAD_H

#include <event2/event.h>

#include "raft/raft.h"
#include "raft/store/store.h"
#include "server/base/histogram.h"
#include "server/log/metadata.h"
#include "server/log/space.h"

struct logthread;

/* Calls warnlimit_flush() for the warnings about slow writes. Main thread. */
void logthread_flush_warnings(struct logthread *t, uint64_t now_ms);

/*
 * store is borrowed until logthread_free(). on_stable is called on the main
 * thread, with the number of the newest synced batch.
 */
struct logthread *
logthread_new(struct event_base *base, struct raft_store *store,
              void (*on_stable)(void *context, uint64_t batch), void *context);
/*
 * Make the thread write term and vote to the metadata file too. member_dir is
 * borrowed; m, the present content of the file, is copied. Call this before the
 * first append.
 */
void logthread_set_metadata(struct logthread *t, const char *member_dir,
                            const struct metadata *m);
/*
 * Set the disk reserve, which is borrowed. Call this before the first append.
 */
void logthread_set_space(struct logthread *t, struct space *s);
/*
 * on_corruption is called on the log thread before the process exits because
 * raft.db is corrupt, to leave a marker file for the next start.
 */
void logthread_set_on_corruption(struct logthread *t,
                                 void (*on_corruption)(void *context),
                                 void *context);
/* Write a batch; rd.batch is not 0. The entries are borrowed until
 * on_stable. */
void logthread_append(struct logthread *t, const struct raft_ready *rd);
/* Delete entries up to index; configuration, as of index, is copied. */
void logthread_compact(struct logthread *t, raft_index index,
                       const struct raft_configuration *configuration);
/*
 * Check some entries on disk when the thread is idle; corruption terminates the
 * process. Call this regularly, because it also runs raft_store_write_marker().
 */
void logthread_scrub(struct logthread *t);
/* The durations of the writes to raft.db, each including its sync. */
const struct histogram *logthread_write_times(const struct logthread *t);
/*
 * Finish all queued jobs and stop the thread. The store stays open and returns
 * to the caller.
 */
void logthread_free(struct logthread *t);

#endif
