/*
 * cache.h - the value cache: large values are kept in memory only as a cache of
 * state.db.
 *
 * The newest value of a key is cold if only state.db has it. A range request
 * fetches a cold value from state.db, as it does with an old value (scan.h). A
 * Raft entry that needs a cold value waits before it changes anything:
 *
 *     txn_want_values() --> kv_is_waiting() --false--> kv_begin() ... kv_end()
 *                            ^   | true
 *                            |   v
 *                        kv_add_wanted(), batch_fetch(), kv_supply_wanted()
 *
 * README.md says why the cache never changes a result. Main thread.
 */
#ifndef PAWL_CACHE_H
#define PAWL_CACHE_H

#include "server/kv/batch.h"

/* A value of up to this size is small, and never cold. Any other is large. */
#define KV_SMALL_BYTES_MAX 512

/* Set the size limit of the cache. Without this call it has no limit. */
void kv_set_cache_max(struct kv *kv, size_t bytes);
/* The values of keys for which is_resident() is true never become cold, and
 * count in kv_memory_bytes(). Call it before the first change. */
void kv_set_resident(struct kv *kv,
                     bool (*is_resident)(struct slice key, int64_t lease));

struct kv_cache_stats {
    size_t bytes, bytes_max;
    uint64_t hits;   /* reads of a large value that the cache had */
    uint64_t misses; /* cold values that were read from state.db */
};
struct kv_cache_stats kv_cache_stats(const struct kv *kv);
/* True if the values that state.db does not have yet exceed the cache. */
bool kv_cache_needs_write(const struct kv *kv);

/* True if the key exists, and its value is cold. */
bool kv_is_cold(const struct kv *kv, struct slice key);
/* Add the key-value pair of a key with a cold value to a batch, marked as
 * absent. */
void kv_add_cold(const struct kv *kv, struct slice key, struct batch *b);
/*
 * Put the values that batch_fetch() has read into the cache, if they are still
 * cold, and evict others to make room. Nothing is added while kv_is_writing().
 */
void kv_cache_add_fetched(struct kv *kv, struct batch *b);

/* Count the watchers with prev_kv. change is 1 when such a watcher is added,
 * and -1 when it is removed. */
void kv_count_previous_watcher(struct kv *kv, int change);
bool kv_has_previous_watchers(const struct kv *kv);
/*
 * Make the next Raft entry wait for the value of key, if that value is cold and
 * the entry waits for less than 512 KiB of previous values. See
 * state/previous.h.
 */
void kv_want_previous(struct kv *kv, struct slice key);

/* True if the next entry cannot begin before kv_supply_wanted(). */
bool kv_is_waiting(const struct kv *kv);
/* Fill an empty batch with pairs that the next entry waits for. */
void kv_add_wanted(const struct kv *kv, struct batch *b);
/*
 * Call this after batch_fetch() has read the pairs of kv_add_wanted(). The
 * fetched values are not evicted until the entry has used them. The entry may
 * still wait for further values.
 */
void kv_supply_wanted(struct kv *kv, struct batch *b);

#endif
