/*
 * internal.h - the records of the store, and the declarations that are private
 * to this folder.
 */
#ifndef PAWL_RECORD_H
#define PAWL_RECORD_H

#include <sys/queue.h>

#include "server/kv/cache.h"
#include "server/kv/index.h"

/* One older change of a key. Its value is in state.db, or in struct
 * replaced. */
struct revision {
    int64_t mod_revision;
    /* The sub-revision: the position of the change within its revision. */
    uint32_t sub;
    uint32_t deleted : 1;
    uint32_t value_size : 30; /* for historysize.c */
};
static_assert(sizeof(struct revision) == 16, "each old change has one");

/* Returns -1, 0 or 1 if a is less than, equal to or greater than b. */
static inline int order_of(int64_t a, int64_t b)
{
    return a < b ? -1 : a > b;
}

/* A moment is a point in the order of all changes: after all changes of older
 * revisions, and after those of this revision before sub. */
struct moment {
    int64_t revision;
    uint32_t sub;
};

static inline bool is_before(int64_t mod_revision, uint32_t sub,
                             const struct moment *m)
{
    return mod_revision < m->revision ||
           (mod_revision == m->revision && sub < m->sub);
}

/* The older changes of a key, oldest first: change[first, end). The elements
 * before first were compacted. */
struct key_history {
    uint32_t first, end, capacity;
    struct revision change[];
};

/*
 * A record holds a key, its newest change, and the positions of its older ones.
 * item.live is set if the newest change is a put, so that the key exists. After
 * a delete, create_revision, version, lease and value are 0.
 */
struct record {
    struct index_item item;
    int64_t create_revision, mod_revision, version, lease;
    uint8_t *value; /* NULL if value_size is 0, or if is_cold */
    /* If history is not NULL, the record is in kv->compactable. */
    struct key_history *history;
    uint32_t value_size : 30; /* also valid if is_cold */
    uint32_t is_cold : 1;     /* only state.db has the value: see cache.h */
    uint32_t is_wanted : 1;   /* the next entry needs the value */
    /* The sub-revision of the newest change. */
    uint32_t sub;
    uint8_t key[];
};

/* The memory that glibc uses for an allocation of this size. */
static inline size_t block_bytes(size_t size)
{
    return size == 0 ? 0 : size <= 24 ? 32 : (size + 8 + 15) / 16 * 16;
}

static inline size_t history_bytes(const struct key_history *p)
{
    return block_bytes(sizeof(*p) + (size_t)p->capacity * sizeof(p->change[0]));
}

/* Returns the maximum space that a delete of this key uses in state.db. */
static inline size_t record_delete_row_bytes(const struct record *r)
{
    return kv_row_bytes(r->item.key_size);
}

/* The maximum space that a deleted key uses in memory or in state.db; 0 for a
 * live key. */
#define DELETED_KEY_BYTES 192
static inline size_t record_deleted_bytes(const struct record *r)
{
    size_t memory = (size_t)r->item.key_size + DELETED_KEY_BYTES;

    return r->item.live ? 0 : MAX(memory, record_delete_row_bytes(r));
}

/*
 * The maximum space that a delete would add to state.db; 0 for a deleted key.
 */
static inline size_t record_tombstone_bytes(const struct record *r)
{
    return r->item.live ? record_delete_row_bytes(r) : 0;
}

static inline uint32_t record_n_older(const struct record *r)
{
    return r->history != nullptr ? r->history->end - r->history->first : 0;
}

static inline const struct revision *record_older(const struct record *r,
                                                  uint32_t i)
{
    return &r->history->change[r->history->first + i];
}

/* Change number i of a record. The oldest change that was not compacted has the
 * number 0, and the newest one has record_n_older(r). */
static inline struct revision record_change(const struct record *r, uint32_t i)
{
    return i < record_n_older(r)
               ? *record_older(r, i)
               : (struct revision){r->mod_revision, r->sub, !r->item.live,
                                   r->value_size};
}

#define POSITION_BYTES 12 /* a revision and a sub-revision */

/* A key-value pair that was replaced before state.db had it. */
struct replaced {
    struct index_item item; /* must be first, for casts */

    /* The position of the change that replaced this pair. */
    uint8_t position[POSITION_BYTES];

    uint32_t value_size;
    int64_t by_mod_revision; /* the revision of the replacing change */
    int64_t create_revision, version, lease;
    uint8_t *value;
};

/* An interval of keys, from the fields key and range_end of a request (RNG1,
 * RNG2, RNG4). */
struct interval {
    struct slice from, to;
    bool single; /* only the key from */
    bool open;   /* no end; to is unused */
};

/*
 *           kv_begin()           a range delete exceeds its step
 *     IDLE -----------> WRITING ---------------------------------> DELETING
 *          <-----------         <---------------------------------
 *            kv_end()             kv_step() deletes its last key
 */
enum kv_state { KV_IDLE, KV_WRITING, KV_DELETING };

struct kv {
    struct index *index;
    int64_t revision;

    /* The memory used by key histories, and by values outside the cache. */
    size_t owned_bytes;

    size_t deleted_bytes;   /* sum of record_deleted_bytes() */
    size_t tombstone_bytes; /* sum of record_tombstone_bytes() */
    int64_t persisted;      /* state.db has all changes up to this revision */
    enum kv_state state;
    size_t work, work_max; /* work (task.h) done in this step, and its limit */
    /* The range of a delete that the next step continues; its keys are borrowed
     * from the request. */
    struct interval deleting;
    struct kv_change *changes; /* the changes of this step */
    size_t n_changes, changes_capacity;
    uint32_t n_subs; /* number of changes in the revision being written */
    /* Replaced values that only `changes` still points to. The next step frees
     * them. */
    void **unused;
    size_t n_unused, unused_capacity;

    struct cache *cache;

    /*
     * The overwritten pairs that state.db does not have yet (struct replaced).
     */
    struct index *replaced;
    bool releases; /* some replaced pairs may be ready to be freed */

    /* compact.c */
    int64_t compacted; /* the compacted revision; -1: none yet */
    struct record *
        *compactable; /* the records with older changes, or deleted */
    size_t n_compactable, compactable_capacity;
    TAILQ_HEAD(, kv_pin) pins; /* the oldest is first */
    /*
     * The current walk over compactable[] removes the changes that a compaction
     * at this revision makes obsolete.
     */
    int64_t trimmed;
    /* The current walk has yet to visit this many records at the front of
     * compactable[]. */
    size_t n_untrimmed;
    /* A compaction below this revision would remove nothing more. */
    int64_t next_trim;
    struct retention retention;
    uint64_t n_walked_changes;   /* retention.n_changes when the walk began */
    struct kv_position *removed; /* changes that the last kv_trim() removed */
    size_t n_removed, removed_capacity;
};

static inline struct record *record_of(struct index_item *item)
{
    return (struct record *)item; /* the item is its first member */
}

static inline struct slice record_key(const struct record *r)
{
    return (struct slice){r->key, r->item.key_size};
}

/* Returns the value of r, or an empty slice if the value is cold. */
static inline struct slice record_value(const struct record *r)
{
    return (struct slice){r->value, r->is_cold ? 0 : r->value_size};
}

/* Returns the record of a key, even if the key is deleted; or NULL. */
static inline struct record *record_find(const struct kv *kv, struct slice key)
{
    return record_of(index_find(kv->index, key));
}

/* Returns NULL if the key does not exist. */
static inline struct record *record_find_live(const struct kv *kv,
                                              struct slice key)
{
    struct record *r = record_find(kv, key);

    return r != nullptr && r->item.live ? r : nullptr;
}

/* ---- record.c ------------------------------------------------------------ */

/* Fill in the pair of a live record. Its bytes stay in the store. A cold value
 * is left empty. */
void record_pair(const struct record *r, Mvccpb__KeyValue *kv);
/* Returns the number, as for record_change(), of the first change of r at or
 * after this position. If there is none, it returns how many changes r has. */
uint32_t record_first_from(const struct record *r, int64_t mod_revision,
                           uint32_t sub);

struct interval interval_of(ProtobufCBinaryData key,
                            ProtobufCBinaryData range_end);
/* Returns the first record of the interval, or NULL. Deleted keys are included
 * unless live_only is set. interval_next() returns the following records. */
struct record *interval_first(const struct kv *kv, const struct interval *i,
                              bool live_only, struct index_cursor *c);
/* As interval_first(), but the walk may skip records whose last change is
 * before the revision since. */
struct record *interval_first_touched(const struct kv *kv,
                                      const struct interval *i, int64_t since,
                                      struct index_cursor *c);
struct record *interval_next(const struct interval *i, struct index_cursor *c);
size_t interval_count(const struct kv *kv, const struct interval *i);

/* ---- range.c ------------------------------------------------------------- */

/* As kv_range(), but for the writer, which sees its own writes so far. */
bool range_read(const struct kv *kv, const Etcdserverpb__RangeRequest *rq,
                struct arena *arena, Etcdserverpb__RangeResponse *rs,
                size_t *work, size_t work_max);
/* Copy the keys and values of a response into the arena, so that they survive
 * the next write. */
void range_keep(Etcdserverpb__RangeResponse *rs, struct arena *arena);

/* Returns true if the response is in ascending order of keys. */
bool range_is_in_order(const Etcdserverpb__RangeRequest *rq);
/* Returns true if values are needed for the response, or for sorting. */
bool range_needs_values(const Etcdserverpb__RangeRequest *rq);
/*
 * Returns how many pairs must be read in key order. If they must be filtered or
 * sorted first, that is all of them. Otherwise it is the limit plus one, which
 * shows whether there are more. With sort_order NONE, the limit applies even if
 * the sort target is not the key (RNG11).
 */
size_t range_take(const Etcdserverpb__RangeRequest *rq);
/*
 * Returns true if the pair passes the min/max revision filters of the request.
 */
bool range_passes(const Etcdserverpb__RangeRequest *rq,
                  const Mvccpb__KeyValue *pair);
/* Compares two pointers to pairs, for qsort_r(); context is the request. Equal
 * pairs are in key order, so the response is the same on all members. */
int range_compare(const void *a, const void *b, void *context);

/* ---- changes.c ----------------------------------------------------------- */

/*
 * Get the pair that change i of r has put (see record_change()). Its bytes stay
 * in the store. Returns false if only state.db has the value. Then only key and
 * mod_revision are set; for the newest pair, every field except the value.
 */
bool record_find_put(const struct kv *kv, const struct record *r, uint32_t i,
                     Mvccpb__KeyValue *pair);

/* ---- cache.c ------------------------------------------------------------- */

struct cache *cache_new(void);
void cache_free(struct cache *c);
/* Copy the size limit and the counters from old. */
void cache_take_over(struct cache *c, const struct cache *old);
/* Returns a copy of a value for value_attach(), or NULL if the value is
 * empty. */
uint8_t *value_copy(struct slice bytes);
/* Returns the pointer to pass to free() for a result of value_copy(). */
void *value_block(uint8_t *value, size_t size);
/* Give the result of value_copy() to r. The record must have no value, and its
 * revisions and lease must be set. */
void value_attach(struct kv *kv, struct record *r, uint8_t *value, size_t size);
/* Take the value from r. The caller owns it then. */
void value_detach(struct kv *kv, struct record *r);
/*
 * Record that only state.db has the value of r, which must have none attached.
 */
void value_set_cold(struct record *r, size_t size);
/* Record that the value of r was read, so that it is evicted last. */
void value_use(const struct kv *kv, const struct record *r);
/* Evict up to n_max values. Returns true if there may be more to do. */
bool cache_shrink(struct kv *kv, size_t n_max);
/*
 * Returns the bytes that a member reads if the value of r is cold there. The
 * result does not depend on the cache. It is 0 for a small value, or if r is
 * NULL.
 */
size_t value_fetch_bytes(const struct record *r);
/* Keep the large value of r in memory for the next Raft entry. If the value is
 * cold, the entry waits for it. */
void cache_want(struct kv *kv, struct record *r);
/* Undo all calls of cache_want(). */
void cache_release_wanted(struct kv *kv);

/* ---- compact.c ----------------------------------------------------------- */

/* Returns the revision up to which compacted changes may be removed: the
 * compacted revision, or a lower one if there are pins. */
int64_t kv_removable(const struct kv *kv);

/* Give r an empty list of older changes, and add r to kv->compactable. It must
 * not have a list yet. */
void record_add_history(struct kv *kv, struct record *r);

/* ---- historysize.c ------------------------------------------------------- */

/* Count a write that has moved the newest change of r into its history.
 * deleted_before is record_deleted_bytes() before that write. */
void history_size_written(struct kv *kv, const struct record *r,
                          size_t deleted_before);
/* Call this before the oldest n changes of r are removed. */
void history_size_remove(struct kv *kv, const struct record *r, uint32_t n);
/* Measure new prefixes for about work_max units. Returns the work. */
size_t history_size_measure(struct kv *kv, size_t work_max);
bool history_size_is_known(const struct kv *kv); /* all are measured */
/* Assert that the counted sizes are those of the records, in O(n). */
void history_size_check(const struct kv *kv);

/* ---- replaced.c ---------------------------------------------------------- */

/* Keep the live pair of r, which the change at (mod_revision, sub) replaces.
 * This takes over the ownership of its value. */
void replaced_keep(struct kv *kv, const struct record *r, int64_t mod_revision,
                   uint32_t sub);
/* Returns the pair that this change replaced, or NULL if it is not in
 * memory. */
const struct replaced *replaced_find(const struct kv *kv, int64_t mod_revision,
                                     uint32_t sub);
/* Free up to n_max pairs that state.db has by now. kv->releases stays true if
 * there may be more. */
void replaced_release(struct kv *kv, size_t n_max);
void replaced_free_all(struct kv *kv);

#endif
