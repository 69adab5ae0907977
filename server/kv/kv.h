/*
 * kv.h - the key-value store with revisions: etcd's data model.
 *
 * Memory has an index from each key to its newest key-value pair and to the
 * positions of its older changes (index.h). Old values are in state.db, and a
 * long newest value may be only in state.db too (cache.h). The store is
 * deterministic: it uses no clock and no random number, so all members that
 * apply the same commands have the same store.
 *
 * All writes are between kv_begin() and kv_end(). Together they create one
 * revision, or no revision if nothing changed (REV2, REV4). A large revision is
 * written incrementally, with other work of the main thread between them. Until
 * kv_end(), kv_revision() returns the previous revision, and a read at that
 * revision (scan.h) does not show the new changes. Main thread.
 */
#ifndef PAWL_KV_H
#define PAWL_KV_H

#include <sys/queue.h>

#include "etcd/kv.pb-c.h"
#include "etcd/rpc.pb-c.h"
#include "proto/base/arena.h"
#include "proto/base/base.h"
#include "proto/base/status.h"
#include "server/kv/retention.h"

/*
 * The longest key that can be put. The message of ST_KEY_TOO_LONG repeats this
 * number. Other requests may name longer keys, for example as the end of a
 * range.
 */
#define KV_KEY_BYTES_MAX 32768

struct kv;

/* The pair that a change replaced. mod_revision is 0 if the key did not
 * exist. */
struct kv_replaced {
    int64_t mod_revision, create_revision, version, lease;
    struct slice value;
    bool is_cold; /* only state.db has the value */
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
    uint32_t cold_size; /* only for kv_load(): the size of a cold value */
    struct slice key, value;
    int64_t create_revision, version, lease; /* 0 if deleted */
    int64_t previous_lease;      /* the lease of the replaced pair */
    struct kv_replaced replaced; /* set only by kv_changes() */
};

/*
 * A range that is read incrementally (scan.h). An operation of a transaction
 * reads the store partway through a revision: it sees only the changes of that
 * revision whose sub-revision is below sub. A struct kv_pin protects the
 * changes that the read needs from compaction.
 */
struct kv_read {
    const Etcdserverpb__RangeRequest *rq;
    /* If 0, the revision of rq is read, and sub is ignored. */
    int64_t revision;
    uint32_t sub;
    enum kv_encoding {
        KV_AS_RANGE,    /* a RangeResponse */
        KV_AS_PREV_KV,  /* the prev_kv of a PutResponse */
        KV_AS_PREV_KVS, /* the prev_kvs of a DeleteRangeResponse */
    } encoding;
};
/* As the value of sub: all changes of the revision. */
#define KV_WHOLE_REVISION UINT32_MAX

/* The work (task.h) of copying a pair: one unit, and one for each KiB. */
static inline size_t kv_pair_work(const Mvccpb__KeyValue *pair)
{
    return 1 + (pair->key.len + pair->value.len) / 1024;
}

struct kv *kv_new(void);
void kv_free(struct kv *kv);
/*
 * Call this when kv replaces the store old. kv inherits the size limit and the
 * counters of the cache. The pins (struct kv_pin) on old are released, so that
 * any thread may free old.
 */
void kv_take_over(struct kv *kv, struct kv *old);

/* The revision of the newest change; 1 in a new store (REV1). */
int64_t kv_revision(const struct kv *kv);
size_t kv_count(const struct kv *kv); /* live keys */
/*
 * The memory for keys, for values that are never cold, and for the positions of
 * older changes. It excludes the cache, and old values that wait for state.db.
 */
size_t kv_memory_bytes(const struct kv *kv);

/* The compacted revision. Lower revisions cannot be read any more. It is -1
 * before the first compaction (CMP1, CMP2). */
int64_t kv_compacted(const struct kv *kv);
/*
 * The compacted revision of a range, which is given as in a request of etcd. It
 * is lower than kv_compacted() only within a retained prefix. It never falls,
 * and is never in a gap, but higher revisions may be: see retention_skip_gap().
 */
int64_t kv_compacted_in(const struct kv *kv, struct slice key,
                        struct slice range_end);
const struct retention *kv_retention(const struct kv *kv);
/* As retention_set(), for a command and at start. A new prefix must not have a
 * compacted revision below that of the changes which the store still has. */
bool kv_set_retention(struct kv *kv, const struct retention_row *row);

/*
 * Load a change at start, in the order of (mod_revision, sub). Returns the
 * record of its key, which is valid until kv_loaded(). Returns NULL if the
 * change is invalid: it has impossible numbers, is out of order, or deletes a
 * key that does not exist. With is_cold, its value is left in state.db.
 */
struct record;
struct record *kv_load(struct kv *kv, const struct kv_change *change);
/* Get the newest loaded change of a key. The slices of out point into the
 * store. */
void kv_get_loaded(const struct record *key, struct kv_change *out);
/* Set the value of a live key that was loaded as cold. The value is copied. */
void kv_load_value(struct kv *kv, struct record *key, struct slice value);
/* Set the compacted revision. Call it before the first kv_load(). */
void kv_load_compacted(struct kv *kv, int64_t revision);
/* Set the revision of the store to that of state.db. Call it after the last
 * kv_load(). */
void kv_loaded(struct kv *kv, int64_t revision);

/* Report that state.db has all changes up to revision. The values that these
 * changes replaced are no longer needed in memory; kv_release() frees them. */
void kv_persisted(struct kv *kv, int64_t revision);
/* Free about n_max replaced values, and evict as many values from the cache.
 * Returns true if there may be more to do. It invalidates kv_changes(). */
bool kv_release(struct kv *kv, size_t n_max);

/*
 * These functions check a request without looking at the store. A service calls
 * them before it proposes a command, and the applier calls them again. They
 * return ST_OK, or the first error in etcd's order (PUT1, RNG5).
 */
enum status kv_check_range(const Etcdserverpb__RangeRequest *rq);
enum status kv_check_put(const Etcdserverpb__PutRequest *rq);
enum status kv_check_delete_range(const Etcdserverpb__DeleteRangeRequest *rq);

/*
 * Read a small range of the newest revision in a single step. The caller
 * initialises *rs and sets its header. The pairs of *rs are in the arena, but
 * their keys and values point into the store, and are valid until the next
 * write.
 *
 * The work (task.h) is added to *work. Returns false, with *rs unchanged, if
 * the work would exceed work_max, the request names another revision, a value
 * is cold, a write is in progress, or the request is invalid. The caller then
 * uses a scan (scan.h), which reads the range or returns the error.
 */
bool kv_range(const struct kv *kv, const Etcdserverpb__RangeRequest *rq,
              struct arena *arena, Etcdserverpb__RangeResponse *rs,
              size_t *work, size_t work_max);
/*
 * The most work that one request may spend on reading without a scan. This much
 * work takes some tens of microseconds.
 */
#define KV_INLINE_WORK_MAX 256

/*
 * These functions write. If the status is not ST_OK, nothing has changed. rs is
 * treated as in kv_range().
 *
 * Previous pairs (prev_kv) are copied into the arena, unless they are cold or a
 * delete has many keys or bytes. The caller then reads them incrementally, as
 * of the moment before the write.
 *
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
 * kv_oldest() see the writes so far: only the writer may call them. */
bool kv_is_writing(const struct kv *kv);

/*
 * Begin a step of about work_max units (task.h), between kv_begin() and
 * kv_end(). Without this call, the revision is one step without a limit.
 *
 * kv_delete_range() stops when the step has used up its work budget, and the
 * next steps continue the delete: its request is borrowed, and nothing else is
 * written, until kv_is_deleting() is false. No other write is divided.
 */
void kv_step(struct kv *kv, size_t work_max);
size_t kv_step_work(const struct kv *kv); /* work done in this step */
bool kv_step_is_full(const struct kv *kv);
bool kv_is_deleting(const struct kv *kv);

/* The changes of the last step, valid until the next one. */
const struct kv_change *kv_changes(const struct kv *kv, size_t *n);

/*
 * Compaction takes effect immediately for all reads, with the same result on
 * all members.
 *
 * ST_COMPACTED        revision is compacted already
 * ST_FUTURE_REVISION  revision is above kv_revision()
 */
enum status kv_compact(struct kv *kv, int64_t revision);
/*
 * A pin delays the removal of compacted changes: all that can be read at
 * kv_pin() stays readable until kv_unpin(). The response to a write needs that,
 * because it must not fail due to a later compaction. A pin keeps no values in
 * memory, since state.db has them. It loses its effect when a snapshot replaces
 * the store.
 */
struct kv_pin {
    TAILQ_ENTRY(kv_pin) link;
    struct kv *kv; /* NULL once unpinned */
    int64_t compacted;
};
void kv_pin(struct kv *kv, struct kv_pin *pin);
void kv_unpin(struct kv_pin *pin);
/* Raise the revision of the store, and compact all revisions before the new
 * one. Nothing may have been written since kv_begin(). */
void kv_skip_to(struct kv *kv, int64_t revision);
/*
 * One step of compaction: remove up to about n_max changes that no revision
 * from kv_compacted_in() on needs. Until the next call, kv_removed() returns
 * their positions, for state.db. Returns true if more can be removed now. It
 * must not be called between kv_begin() and kv_end(), and it invalidates
 * kv_changes().
 */
struct kv_position {
    int64_t mod_revision, sub;
};
bool kv_trim(struct kv *kv, size_t n_max);
const struct kv_position *kv_removed(const struct kv *kv, size_t *n);
bool kv_is_trimmed(const struct kv *kv); /* nothing is left to remove */
/*
 * Returns the part of `bytes` that counts against a quota. `bytes` is the size
 * of the data in memory or in state.db.
 *
 * A compaction at the newest revision keeps the deletes of that revision
 * (CMP3). These deletes do not count until there is a newer revision. Otherwise
 * the quota would reject the write that the next compaction needs. Deletes
 * that a retained prefix keeps always count.
 */
uint64_t kv_quota_usage(const struct kv *kv, uint64_t bytes);
/*
 * The maximum space that one revision of a key uses in state.db, if its key and
 * its small value have this size together. Pages are at least three quarters
 * full, and a row of more than a quarter of a page may take another page.
 */
static inline size_t kv_row_bytes(size_t size)
{
    size_t row = size + 48;

    return row <= 1000 ? row * 4 / 3 : row + 4096;
}
/* An upper bound on how much state.db would grow if all keys were deleted. */
size_t kv_tombstone_bytes(const struct kv *kv);

/* Get the newest pair of a key. Returns false if the key does not exist. The
 * slices of out point into the store. If out->is_cold, the value is empty. That
 * differs between members, so a command must wait for the value (cache.h). */
bool kv_get(const struct kv *kv, struct slice key, struct kv_change *out);
/* Get the live pair with the lowest create_revision in [key, range_end). It
 * takes O(log n): see index_oldest(). Returns false if the range is empty. */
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
