/*
 * thread.h - the state thread: writes applied changes to state.db in large
 * batches, after their responses were sent. No response waits for it. If the
 * disk is full, or another process holds a lock on the file, the thread keeps
 * the changes and tries again; the log has them too and is not compacted
 * meanwhile.
 */
#ifndef PAWL_STATETHREAD_H
#define PAWL_STATETHREAD_H

#include <event2/event.h>

#include "server/base/histogram.h"
#include "server/log/space.h"
#include "server/statedb/statedb.h"

struct statethread;

/* Calls warnlimit_flush() for the warnings about slow writes. Main thread. */
void statethread_flush_warnings(struct statethread *t, uint64_t now_ms);

/* The durations of the writes to state.db, each including its sync. */
const struct histogram *statethread_write_times(const struct statethread *t);

/*
 * on_persisted is called on the main thread when state.db holds everything up
 * to index, synced.
 */
struct statethread *statethread_new(struct event_base *base, struct statedb *db,
                                    void (*on_persisted)(void *context,
                                                         raft_index index),
                                    void *context);
/* As logthread_set_space(). */
void statethread_set_space(struct statethread *t, struct space *s);
/* As logthread_set_on_corruption(); state thread. */
void statethread_set_on_corruption(struct statethread *t,
                                   void (*on_corruption)(void *context),
                                   void *context);
/* Queue c for writing. The thread takes ownership, and frees c afterwards. */
void statethread_write(struct statethread *t, struct changeset *c);
/*
 * Run call() on the state thread, after everything that was queued before, then
 * done() on the main thread. call() should be short, because writes wait for
 * it. If it finds corruption, the process exits.
 */
void statethread_call(struct statethread *t,
                      void (*call)(void *context, struct statedb *db),
                      void (*done)(void *context), void *context);
/*
 * Run the steps of statedb_pack() between the writes, until no work is left. If
 * a step finds no space or a lock, the work pauses until the next call. So call
 * this function regularly, if only with STATEDB_CONTINUE.
 */
void statethread_pack(struct statethread *t, enum statedb_packing request);
bool statethread_is_packing(const struct statethread *t);
/*
 * Write everything that is queued, except changes that find no space or a lock:
 * the next start reads them from the log. The database stays open.
 */
void statethread_free(struct statethread *t);

#endif
