/*
 * cache.c - allocates the newest values, and decides which large values (above
 * KV_SMALL_BYTES_MAX) are evicted. A large value has one of these states:
 *
 *        put              state.db has it              the cache is full
 *     --------> UNSAVED -------------------> SAVED ----------------------> cold
 *                                            ^ | ^------------------------'
 *                                 kv_begin() | |        it was fetched
 *                                            | v
 *                                            HELD: the cache is full, but the
 *                                                  next entry wants the value
 *
 * UNSAVED values are in the order of their revisions, and SAVED ones in the
 * order of their last use. A RESIDENT value is in no list.
 */
#include "server/kv/cache.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/kv/internal.h"

/*
 * Before a batch of values from state.db enters the cache, up to this many
 * values are evicted. That frees space for a value of about 2 MiB. Later steps
 * evict the rest.
 */
#define SHRINK_STEPS 4096
/* The largest number that record.value_size can hold. */
#define VALUE_BYTES_MAX 0x3fffffff
/* A fetch counts as at least this size, because each one may access the disk.
 */
#define FETCH_BYTES_MIN 2048
/*
 * An entry requests no further previous values once they reach this total size.
 */
#define PREVIOUS_BYTES_MAX ((size_t)512 << 10)

/*
 * A large value, with the header that the cache needs, in one allocation. The
 * record points past the header, so readers treat values of all sizes alike.
 *
 *              value_block()           record.value
 *              v                       v
 *     large    | link | record | state | data ...... |
 *
 *     small                            | data |
 *                                      ^
 *                                      record.value and value_block()
 */
struct cached {
    TAILQ_ENTRY(cached) link;
    struct record *record;
    enum cached_state { UNSAVED, SAVED, HELD, RESIDENT } state;
    uint8_t data[];
};

struct cache {
    /* For each state except RESIDENT, the list of its values. */
    TAILQ_HEAD(, cached) lists[RESIDENT];
    /* The memory of each of those lists, and the size limit of the cache. */
    size_t bytes[RESIDENT], bytes_max;
    uint64_t hits, misses;
    /* Returns true for a key whose value must never be evicted. May be NULL. */
    bool (*is_resident)(struct slice key, int64_t lease);
    /*
     * The records with is_wanted. Their keys exist, so compaction does not free
     * them. Memory has the values of the first n_ready.
     */
    struct record **wanted;
    size_t n_wanted, wanted_capacity, n_ready;
    size_t previous_bytes; /* of the values that kv_want_previous() has added */
    int64_t n_previous_watchers;
};

struct cache *cache_new(void)
{
    struct cache *c = mem_alloc(1, sizeof(*c));

    for (size_t i = 0; i < ARRAY_LENGTH(c->lists); i++) {
        TAILQ_INIT(&c->lists[i]);
    }
    c->bytes_max = SIZE_MAX;
    return c;
}

void cache_free(struct cache *c)
{
    free(c->wanted);
    free(c);
}

void cache_take_over(struct cache *c, const struct cache *old)
{
    c->bytes_max = old->bytes_max;
    c->hits = old->hits;
    c->misses = old->misses;
    c->n_previous_watchers = old->n_previous_watchers;
}

void kv_set_cache_max(struct kv *kv, size_t bytes)
{
    kv->cache->bytes_max = bytes;
}

void kv_set_resident(struct kv *kv,
                     bool (*is_resident)(struct slice key, int64_t lease))
{
    kv->cache->is_resident = is_resident;
}

static size_t cache_bytes(const struct cache *c)
{
    return c->bytes[UNSAVED] + c->bytes[SAVED] + c->bytes[HELD];
}

struct kv_cache_stats kv_cache_stats(const struct kv *kv)
{
    const struct cache *c = kv->cache;

    return (struct kv_cache_stats){cache_bytes(c), c->bytes_max, c->hits,
                                   c->misses};
}

bool kv_cache_needs_write(const struct kv *kv)
{
    return kv->cache->bytes[UNSAVED] > kv->cache->bytes_max;
}

/* ---- values -------------------------------------------------------------- */

/*
 * Returns the size of the cache's header for a value of this size. Small values
 * have none.
 */
static size_t head_bytes(size_t size)
{
    return size > KV_SMALL_BYTES_MAX ? offsetof(struct cached, data) : 0;
}

uint8_t *value_copy(struct slice bytes)
{
    size_t head = head_bytes(bytes.size);
    uint8_t *block;

    ASSERT(bytes.size <= VALUE_BYTES_MAX);
    if (bytes.size == 0) {
        return nullptr;
    }
    block = mem_realloc(nullptr, head + bytes.size, 1); /* not zeroed */
    return memcpy(block + head, bytes.data, bytes.size);
}

void *value_block(uint8_t *value, size_t size)
{
    return value != nullptr ? value - head_bytes(size) : nullptr;
}

/* Returns the memory that the value of the record uses, with its header. */
static size_t value_bytes(const struct record *r)
{
    size_t size = record_value(r).size;

    return block_bytes(head_bytes(size) + size);
}

/* Returns NULL if the value is small or cold. */
static struct cached *cached_of(const struct record *r)
{
    return r->value_size > KV_SMALL_BYTES_MAX
               ? value_block(r->value, r->value_size)
               : nullptr;
}

/* Appends the value to the list for this state. */
static void enter(struct cache *c, struct cached *v, enum cached_state state)
{
    v->state = state;
    c->bytes[state] += value_bytes(v->record);
    TAILQ_INSERT_TAIL(&c->lists[state], v, link);
}

/* Removes the value from the list for its state. */
static void leave(struct cache *c, struct cached *v)
{
    c->bytes[v->state] -= value_bytes(v->record);
    TAILQ_REMOVE(&c->lists[v->state], v, link);
}

static void move(struct cache *c, struct cached *v, enum cached_state state)
{
    leave(c, v);
    enter(c, v, state);
}

/*
 * Returns true if the value of r must never be evicted: see kv_set_resident().
 */
static bool must_be_resident(const struct cache *c, const struct record *r)
{
    return c->is_resident != nullptr && c->is_resident(record_key(r), r->lease);
}

void value_attach(struct kv *kv, struct record *r, uint8_t *value, size_t size)
{
    struct cache *c = kv->cache;
    struct cached *v;

    ASSERT(r->value == nullptr);
    r->value = value;
    r->value_size = size & VALUE_BYTES_MAX;
    r->is_cold = false;
    v = cached_of(r);
    if (v != nullptr) {
        v->record = r;
        v->state = RESIDENT;
    }
    if (v == nullptr || must_be_resident(c, r)) {
        kv->owned_bytes += value_bytes(r);
    } else {
        enter(c, v, r->mod_revision > kv->persisted ? UNSAVED : SAVED);
    }
}

void value_detach(struct kv *kv, struct record *r)
{
    struct cached *v = cached_of(r);

    if (v == nullptr || v->state == RESIDENT) {
        ASSERT(kv->owned_bytes >= value_bytes(r));
        kv->owned_bytes -= value_bytes(r);
    } else {
        leave(kv->cache, v);
    }
    r->value = nullptr;
    r->value_size = 0;
}

void value_set_cold(struct record *r, size_t size)
{
    ASSERT(r->value == nullptr);
    r->value_size = size & VALUE_BYTES_MAX;
    r->is_cold = true;
}

void value_use(const struct kv *kv, const struct record *r)
{
    struct cached *v = cached_of(r);

    if (v != nullptr && v->state != RESIDENT) {
        kv->cache->hits++;
        if (v->state == SAVED) {
            move(kv->cache, v, SAVED);
        }
    }
}

/* ---- eviction ------------------------------------------------------------ */

/* Returns false if the cache is small enough, or if no value may be evicted
 * now. */
static bool evict_one(struct kv *kv)
{
    struct cache *c = kv->cache;
    struct cached *v = TAILQ_FIRST(&c->lists[SAVED]);
    size_t size;

    if (v == nullptr || cache_bytes(c) <= c->bytes_max ||
        kv->state != KV_IDLE) {
        return false;
    }
    if (v->record->is_wanted) {
        move(c, v, HELD);
        return true;
    }
    ASSERT(v->record->mod_revision <= kv->persisted);
    size = v->record->value_size;
    value_detach(kv, v->record);
    value_set_cold(v->record, size);
    free(v);
    return true;
}

/*
 * Marks the oldest UNSAVED value as SAVED, if state.db has it. Otherwise
 * returns false.
 */
static bool save_one(struct kv *kv)
{
    struct cached *v = TAILQ_FIRST(&kv->cache->lists[UNSAVED]);

    if (v == nullptr || v->record->mod_revision > kv->persisted) {
        return false;
    }
    move(kv->cache, v, SAVED);
    return true;
}

bool cache_shrink(struct kv *kv, size_t n_max)
{
    size_t n = 0;

    while (n < n_max && (evict_one(kv) || save_one(kv))) {
        n++;
    }
    return n == n_max;
}

/* ---- fetching ------------------------------------------------------------ */

/* Returns NULL if the key does not exist, or if its value is in memory. */
static struct record *find_cold(const struct kv *kv, struct slice key)
{
    struct record *r = record_find(kv, key);

    return r != nullptr && r->is_cold ? r : nullptr;
}

bool kv_is_cold(const struct kv *kv, struct slice key)
{
    return find_cold(kv, key) != nullptr;
}

/*
 * Adds a key whose value is not cached to the batch, to be fetched from
 * state.db.
 */
static void add_absent(const struct record *r, struct batch *b)
{
    Mvccpb__KeyValue pair;

    ASSERT(r != nullptr && r->is_cold);
    record_pair(r, &pair);
    batch_add(b, &pair, true, r->sub);
}

void kv_add_cold(const struct kv *kv, struct slice key, struct batch *b)
{
    add_absent(find_cold(kv, key), b);
}

/*
 * Add fetched values to the cache. A position (revision and sub-revision)
 * always identifies the same value, so a fetched value is still valid if the
 * newest change of its key has that position.
 */
static void take_fetched(struct kv *kv, struct batch *b)
{
    const Mvccpb__KeyValue *pair;
    size_t at = 0;
    uint32_t sub;

    /*
     * Eviction comes first, so the cache may exceed its limit by one batch of
     * values.
     */
    (void)cache_shrink(kv, SHRINK_STEPS);
    b->has_fetched = false;
    while ((pair = batch_next_fetched(b, &at, &sub)) != nullptr) {
        struct record *r = find_cold(kv, slice_of(pair->key));
        bool is_newest = r != nullptr &&
                         r->mod_revision == pair->mod_revision && r->sub == sub;

        if (!is_newest) {
            continue;
        }
        kv->cache->misses++;
        if (kv->state != KV_IDLE) {
            /* Do not cache the value: nothing can be evicted during a write. */
            continue;
        }
        value_attach(kv, r, value_copy(slice_of(pair->value)), pair->value.len);
    }
}

void kv_cache_add_fetched(struct kv *kv, struct batch *b)
{
    if (b->has_fetched) {
        take_fetched(kv, b);
    }
}

/* ---- entries that wait for cold values ----------------------------------- */

/*
 * Applying a Raft entry never reads from the disk. Before the entry is applied,
 * the large values that it will read are marked as "wanted". These include
 * "previous" values: those that the entry overwrites or deletes, and that a
 * watcher with prev_kv will receive.
 *
 *     cache_want()             marks a value, which prevents its eviction
 *     kv_add_wanted()          collects the cold ones for a fetch
 *     kv_supply_wanted()       caches the fetched values
 *     cache_release_wanted()   clears the marks in kv_begin()
 */

size_t value_fetch_bytes(const struct record *r)
{
    size_t bytes;

    if (r == nullptr || r->value_size <= KV_SMALL_BYTES_MAX) {
        return 0;
    }
    bytes = (size_t)r->item.key_size + r->value_size;
    return bytes > FETCH_BYTES_MIN ? bytes : FETCH_BYTES_MIN;
}

/* Advances n_ready past the wanted values that are in memory. */
static void count_ready(struct cache *c)
{
    while (c->n_ready < c->n_wanted && !c->wanted[c->n_ready]->is_cold) {
        c->n_ready++;
    }
}

void cache_want(struct kv *kv, struct record *r)
{
    struct cache *c = kv->cache;

    ASSERT(r->item.live && kv->state == KV_IDLE);
    if (!r->is_wanted) {
        r->is_wanted = true;
        ARRAY_PUSH(c->wanted, c->n_wanted, c->wanted_capacity, r);
        count_ready(c);
    }
}

void cache_release_wanted(struct kv *kv)
{
    struct cache *c = kv->cache;
    struct cached *v;

    for (size_t i = 0; i < c->n_wanted; i++) {
        c->wanted[i]->is_wanted = false;
    }
    c->n_wanted = c->n_ready = c->previous_bytes = 0;
    while ((v = TAILQ_FIRST(&c->lists[HELD])) != nullptr) {
        move(c, v, SAVED);
    }
}

void kv_count_previous_watcher(struct kv *kv, int change)
{
    kv->cache->n_previous_watchers += change;
    ASSERT(kv->cache->n_previous_watchers >= 0);
}

bool kv_has_previous_watchers(const struct kv *kv)
{
    return kv->cache->n_previous_watchers > 0;
}

void kv_want_previous(struct kv *kv, struct slice key)
{
    struct record *r = find_cold(kv, key);
    bool has_space = kv->cache->previous_bytes < PREVIOUS_BYTES_MAX;

    if (r != nullptr && !r->is_wanted && has_space) {
        kv->cache->previous_bytes += value_fetch_bytes(r);
        cache_want(kv, r);
    }
}

bool kv_is_waiting(const struct kv *kv)
{
    return kv->cache->n_ready < kv->cache->n_wanted;
}

void kv_add_wanted(const struct kv *kv, struct batch *b)
{
    const struct cache *c = kv->cache;

    for (size_t i = c->n_ready;
         i < c->n_wanted && batch_count(b) < BATCH_PAIRS_MAX; i++) {
        if (c->wanted[i]->is_cold) {
            add_absent(c->wanted[i], b);
        }
    }
}

void kv_supply_wanted(struct kv *kv, struct batch *b)
{
    ASSERT(kv->state == KV_IDLE);
    take_fetched(kv, b);
    count_ready(kv->cache);
}
