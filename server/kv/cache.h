/*
 * cache.h - long values are a cache of state.db.
 *
 * The newest value of a key is cold if only state.db has it. A range fetches a
 * cold value as it fetches an old one (scan.h). An entry that needs one waits
 * before it changes anything:
 *
 *     txn_has_values() --true--> kv_begin() ... kv_end()
 *        ^        | false: kv_is_waiting()
 *        |        v
 *        |     kv_add_wanted(), batch_fetch(), kv_cache_fetched()
 *        '--------'
 *
 * README.md says why the cache never changes a result. Main thread.
 */
#ifndef PAWL_CACHE_H
#define PAWL_CACHE_H

#include "server/kv/batch.h"

/* A value of up to this size is never cold. */
#define KV_SHORT_BYTES_MAX 512

/* The size of the cache. Without this call it has no limit. */
void kv_set_cache_max(struct kv *kv, size_t bytes);
/* The values of keys for which stays() is true are never cold either, and count
 * in kv_memory_bytes(). Call it before the first change. */
void kv_set_stays(struct kv *kv,
                  bool (*stays)(struct slice key, int64_t lease));

struct kv_cache_figures {
    size_t bytes, bytes_max;
    uint64_t hits;   /* reads of a long value that the cache had */
    uint64_t misses; /* cold values that were read from state.db */
};
struct kv_cache_figures kv_cache_figures(const struct kv *kv);
/* True if the values that state.db does not have yet exceed the cache. */
bool kv_cache_needs_write(const struct kv *kv);

/* True if the key exists, and its value is cold. */
bool kv_is_cold(const struct kv *kv, struct slice key);
/* Add the pair of such a key to a batch, as an absent one. */
void kv_add_cold(const struct kv *kv, struct slice key, struct batch *b);
/*
 * Call it after batch_fetch(). The cache takes the fetched values that are
 * still cold, and evicts others for them. No effect while kv_is_writing().
 */
void kv_cache_fetched(struct kv *kv, struct batch *b);

/* Count a watcher with prev_kv that comes (1) or goes (-1). */
void kv_count_previous_watcher(struct kv *kv, int change);
bool kv_has_previous_watchers(const struct kv *kv);
/* The next entry waits for the value of key, if that is cold and one fetch has
 * room for another pair. See state/previous.h. */
void kv_want_previous(struct kv *kv, struct slice key);

/* True if the next entry cannot begin before kv_supply_wanted(). */
bool kv_is_waiting(const struct kv *kv);
/* Add the pairs that it waits for to an empty batch. */
void kv_add_wanted(const struct kv *kv, struct batch *b);
/* Call it after batch_fetch() of that batch. The fetched values stay until the
 * entry has used them. The entry may then try again, and may want more. */
void kv_supply_wanted(struct kv *kv, struct batch *b);

#endif
