/*
 * kv.h - the key-value store with revisions: etcd's data model.
 *
 * Memory has an index from each key to its newest pair and to the positions of
 * its older changes (index.h). Old values are in state.db, and long newest
 * ones may be only there (cache.h). The store is deterministic: it uses no
 * clock and no random number, so all members that apply the same commands have
 * the same store.
 *
 * All writes are between kv_begin() and kv_end(). Together they are one
 * revision, or none if nothing changed (REV2, REV4). A large revision is
 * written in steps, with other work of the main thread between them. Until
 * kv_end(), kv_revision() stays the one before, and a read at that revision
 * (scan.h) shows nothing of the new one. Main thread.
 */
#ifndef PAWL_KV_H
#define PAWL_KV_H

#include <sys/queue.h>

#include "etcd/kv.pb-c.h"
#include "etcd/rpc.pb-c.h"
#include "proto/base/arena.h"
#include "proto/base/base.h"
#include "proto/base/status.h"

/* The longest key that can be put; also in the text of ST_KEY_TOO_LONG. Other
 * requests may name longer ones, for example as the end of a range. */
#define KV_KEY_BYTES_MAX 32768

struct kv;

/* The pair that a change replaced; mod_revision 0: there was none. */
struct kv_replaced {
    int64_t mod_revision, create_revision, version, lease;
    struct slice value;
    bool is_cold; /* as in struct kv_change */
};

/* One change of a key: for state.db, for watchers, and for the index of
 * locks. */
struct kv_change {
    int64_t mod_revision;
    int64_t sub; /* position within the revision, from 0 */
    bool deleted;
    /* Only state.db has the value (cache.h), and value is empty. Never true for
     * the new value in kv_changes(). */
    bool is_cold;
    struct slice key, value;
    int64_t create_revision, version, lease; /* 0 if deleted */
    int64_t previous_lease;      /* of the pair that this change replaced */
    struct kv_replaced replaced; /* only in kv_changes() */
};

/*
 * A range that is read in steps (scan.h). An operation of a transaction reads
 * the store within a revision: it does not see the changes of that revision
 * from sub on. A struct kv_pin keeps what it needs.
 */
struct kv_read {
    const Etcdserverpb__RangeRequest *rq;
    int64_t revision; /* 0: as in rq; sub is unused */
    uint32_t sub;
    enum kv_encoding {
        KV_AS_RANGE,    /* a RangeResponse */
        KV_AS_PREV_KV,  /* the prev_kv of a PutResponse */
        KV_AS_PREV_KVS, /* the prev_kvs of a DeleteRangeResponse */
    } encoding;
};
#define KV_WHOLE_REVISION UINT32_MAX /* as sub: no change is left out */

/* The work (task.h) of copying a pair: one unit, and one for each KiB. */
static inline size_t kv_pair_work(const Mvccpb__KeyValue *pair)
{
    return 1 + (pair->key.len + pair->value.len) / 1024;
}

struct kv *kv_new(void);
void kv_free(struct kv *kv);
/* kv replaces old. It gets the size and the counters of its cache, and the pins
 * of old end, so that any thread may free it. */
void kv_take_over(struct kv *kv, struct kv *old);

/* The revision of the newest change; 1 in a new store (REV1). */
int64_t kv_revision(const struct kv *kv);
size_t kv_count(const struct kv *kv); /* live keys */
/* The memory for keys, the values that are never cold, and the positions of
 * older revisions; not that for the cache, or for old values that wait for
 * state.db. */
size_t kv_memory_bytes(const struct kv *kv);

/* The compacted revision: lower ones cannot be read any more. -1: nothing was
 * compacted yet (CMP1, CMP2). */
int64_t kv_compacted(const struct kv *kv);

/*
 * Load a change at start, in the order of (mod_revision, sub). Returns its key,
 * valid until kv_loaded(). NULL if the change is invalid: it has impossible
 * numbers, is out of order, or deletes a key that does not exist. With is_cold,
 * its value is left in state.db.
 */
struct record;
struct record *kv_load(struct kv *kv, const struct kv_change *change);
/* The last change of the key that was loaded. It points into the store. */
void kv_get_loaded(const struct record *key, struct kv_change *out);
/* Set the value of a live key that was loaded as cold. It is copied. */
void kv_load_value(struct kv *kv, struct record *key, struct slice value);
/* Before the first kv_load(): the compacted revision. */
void kv_load_compacted(struct kv *kv, int64_t revision);
/* After the last kv_load(): the revision of the store, as in state.db. */
void kv_loaded(struct kv *kv, int64_t revision);

/*
 * state.db has all changes up to revision. So values that were replaced before
 * are no longer needed in memory; kv_release() frees them.
 */
void kv_persisted(struct kv *kv, int64_t revision);
/* Free about n_max of these values, and evict as many from the cache. True if
 * there may be more. It invalidates kv_changes(). */
bool kv_release(struct kv *kv, size_t n_max);

/*
 * Checks of the request alone. A service calls them before it proposes a
 * command, and the applier again. ST_OK or an error, in etcd's order (PUT1,
 * RNG5).
 */
enum status kv_check_range(const Etcdserverpb__RangeRequest *rq);
enum status kv_check_put(const Etcdserverpb__PutRequest *rq);
enum status kv_check_delete_range(const Etcdserverpb__DeleteRangeRequest *rq);

/*
 * Read a small range of the newest revision at once. The caller initialises *rs
 * and sets its header. Its pairs are in the arena, or in the store until the
 * next write.
 *
 * The work (task.h) is added to *work. False, and *rs is unchanged: that would
 * exceed work_max, the revision is another one, a value is cold, a write is in
 * progress, or the request is invalid. Then a scan (scan.h) reads the range, or
 * returns the error.
 */
bool kv_range(const struct kv *kv, const Etcdserverpb__RangeRequest *rq,
              struct arena *arena, Etcdserverpb__RangeResponse *rs,
              size_t *work, size_t work_max);
/* So much may one request read at once: some ten microseconds. */
#define KV_QUICK_WORK 256

/*
 * Write. With a status other than ST_OK, nothing changed. rs as for kv_range().
 * prev_kv pairs are copied into the arena, except those of a delete of many
 * keys or bytes, and cold ones: read them in steps, as of the moment before it.
 * The applier checks that rq->lease exists, between kv_check_put() and kv_put()
 * (PUT1, PUT2). The value that ignore_value keeps must not be cold.
 */
void kv_begin(struct kv *kv);
enum status kv_put(struct kv *kv, const Etcdserverpb__PutRequest *rq,
                   struct arena *arena, Etcdserverpb__PutResponse *rs);
enum status kv_delete_range(struct kv *kv,
                            const Etcdserverpb__DeleteRangeRequest *rq,
                            struct arena *arena,
                            Etcdserverpb__DeleteRangeResponse *rs);
void kv_delete(struct kv *kv, struct slice key); /* key must exist */
/* Returns the revision of the store: a new one if anything changed. */
int64_t kv_end(struct kv *kv);

/* True between kv_begin() and kv_end(). Then kv_get(), the counts and
 * kv_oldest() see the writes so far: they are for the writer alone. */
bool kv_is_writing(const struct kv *kv);

/*
 * Between kv_begin() and kv_end(): begin a step of about work_max units
 * (task.h). Without this call, the revision is one step without a limit.
 *
 * kv_delete_range() stops when the step is full, and the next steps continue
 * it: its request is borrowed, and nothing else is written, until
 * kv_is_deleting() is false. All other writes are done whole.
 */
void kv_step(struct kv *kv, size_t work_max);
size_t kv_step_work(const struct kv *kv); /* units so far */
bool kv_step_is_full(const struct kv *kv);
bool kv_is_deleting(const struct kv *kv);

/* The changes of the last step, valid until the next one. */
const struct kv_change *kv_changes(const struct kv *kv, size_t *n);

/*
 * Compaction takes effect at once for all reads, with the same result on all
 * members.
 *
 * ST_COMPACTED revision is compacted already
 * ST_FUTURE_REVISION revision is above kv_revision()
 */
enum status kv_compact(struct kv *kv, int64_t revision);
/*
 * For the response to a write, which must not fail because of a compaction that
 * comes after it: what can be read now is not removed before kv_unpin(). It
 * keeps no values in memory: state.db has them. With a snapshot in the place of
 * this store, the pin has no effect any more.
 */
struct kv_pin {
    LIST_ENTRY(kv_pin) link;
    struct kv *kv; /* NULL: it was freed */
    int64_t compacted;
};
void kv_pin(struct kv *kv, struct kv_pin *pin);
void kv_unpin(struct kv_pin *pin);
/* The revision of the store becomes a higher one, and all before it are
 * compacted. Not after a change since kv_begin(). */
void kv_skip_to(struct kv *kv, int64_t revision);
/*
 * Remove what was compacted, in steps: up to about n_max changes that no
 * revision from kv_compacted() on needs. kv_removed() has their positions until
 * the next call, for state.db. True if more can be removed now. Not between
 * kv_begin() and kv_end(). It invalidates kv_changes().
 */
struct kv_place {
    int64_t mod_revision, sub;
};
bool kv_trim(struct kv *kv, size_t n_max);
const struct kv_place *kv_removed(const struct kv *kv, size_t *n);
bool kv_is_trimmed(const struct kv *kv); /* nothing is left to remove */
/*
 * The part of bytes, the size of the data in memory or in state.db, that counts
 * for a quota. A compaction at the newest revision keeps the deletes of that
 * revision (CMP3). They do not count until there is a newer one: otherwise a
 * quota would refuse the write that the next compaction needs.
 */
uint64_t kv_quota_usage(const struct kv *kv, uint64_t bytes);
/* What state.db would grow by, at most, if all keys were deleted. */
size_t kv_tombstone_bytes(const struct kv *kv);

/* The live pair of a key; false if there is none. Slices as in kv_change. */
bool kv_get(const struct kv *kv, struct slice key, struct kv_change *out);
/* The number of live keys in [key, range_end), in O(log n). */
size_t kv_count_range(const struct kv *kv, struct slice key,
                      struct slice range_end);
/* The live pair with the lowest create_revision in [key, range_end), in O(log
 * n) as index_oldest(). False if there is none. */
bool kv_oldest(const struct kv *kv, struct slice key, struct slice range_end,
               struct kv_change *out);
/* Call visit for each live pair in key order, until it returns false. Then
 * kv_each() returns false too. */
bool kv_each(const struct kv *kv,
             bool (*visit)(void *context, const struct kv_change *pair),
             void *context);

/* Assert the invariants of the store's indexes, in O(n). For tests. */
void kv_check_indexes(const struct kv *kv);

#endif
