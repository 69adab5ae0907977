/*
 * kvhistory.h - history threads, which read old and cold values from state.db,
 * each over its own connection. All other work of a read stays on the main
 * thread. A member has one struct kvhistory for client reads and one for
 * applying Raft entries, so an entry never waits for a range.
 *
 * A reader (a range or a watch) fills a batch (kv/batch.h) from the store. If
 * values are not in memory, the reader lends the batch to a thread, and
 * continues when the batch is back. A quarter of the threads serve the batches
 * with many pairs, and the others serve those with few. So a get does not wait
 * for a large range. Among batches of one kind, the clients are served
 * round-robin.
 *
 * A value that is missing or corrupt terminates the process, so that no client
 * gets wrong data. Main thread.
 */
#ifndef PAWL_KVHISTORY_H
#define PAWL_KVHISTORY_H

#include <event2/event.h>

#include "server/base/task.h"
#include "server/kv/batch.h"
#include "server/statedb/statedb.h"

struct kvhistory;
struct history_batch; /* a struct batch that can be lent to the thread */

/* The threads use the fetchers from `who` on. All arguments are borrowed. */
struct kvhistory *kvhistory_new(struct event_base *base, struct statedb *db,
                                enum statedb_fetcher who, size_t n_threads,
                                struct tasks *tasks);
/* Called before the process exits because a value is corrupt or missing. */
void kvhistory_set_on_corruption(struct kvhistory *h,
                                 void (*on_corruption)(void *context),
                                 void *context);
/*
 * Call this in each event loop iteration. If a snapshot has replaced
 * state.db, the threads close the old file, which frees its disk space.
 */
void kvhistory_close_replaced(struct kvhistory *h);
/* All batches of h must have been freed before. h may be NULL. */
void kvhistory_free(struct kvhistory *h);

/*
 * client is rpc_call_connection(), or any id of a read that clients share.
 * on_fetched() is called when the batch is back from the thread. It should only
 * wake a task. h may be NULL if no value is ever absent.
 */
struct history_batch *history_batch_new(struct kvhistory *h, uint64_t client,
                                        void (*on_fetched)(void *context),
                                        void *context);
/* May be called at any time. No on_fetched() follows. NULL is fine. */
void history_batch_free(struct history_batch *b);

/* Fetch the next absent values. Until on_fetched(), b can only be freed. */
void history_batch_fetch(struct history_batch *b);
struct batch *history_batch_pairs(struct history_batch *b);
/*
 * Call this before the pairs are used. Returns false if a snapshot has replaced
 * state.db since b was created, or if a fetch has failed and the caller knows
 * that its revisions are compacted. Any other failure terminates the process.
 */
bool history_batch_is_valid(const struct history_batch *b, bool is_compacted);

/* ---- cold values (kv/cache.h) -------------------------------------------- */

/*
 * Call kvhistory_fetch_for_entry() after each node_iteration(): it fetches the
 * values that the next entry waits for. Call kvhistory_supply_entry() before
 * each iteration: it passes the fetched values to the store.
 */
void kvhistory_supply_entry(struct kvhistory *h, struct kv *kv);
void kvhistory_fetch_for_entry(struct kvhistory *h, const struct kv *kv);

/*
 * Set the value of a cold pair of kv_get(), valid until the next tick. Returns
 * false if the value has not been fetched yet; call again after a tick. One
 * such value is fetched at a time, and is shared by all callers.
 */
bool kvhistory_get_cold(struct kvhistory *h, const struct kv *kv,
                        struct kv_change *pair);
void kvhistory_tick(struct kvhistory *h);

#endif
