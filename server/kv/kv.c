/*
 * kv.c - creates the store, loads it, and writes changes into its records.
 * Ranges are read by range.c and scan.c, and compact.c removes old changes.
 *
 * Each key has one record, with its newest pair and the positions of its older
 * changes. Loading and writing both go through record_write(), which moves the
 * newest change into that history. A replaced value stays in memory until
 * state.db has it.
 *
 * kv_begin() opens a revision (KV_WRITING). Its changes modify the records at
 * once, but have the number revision + 1, so readers see them only after
 * kv_end() has raised the revision (KV_IDLE). To keep the main thread
 * responsive, a large revision is written in steps with a limited amount of
 * work. The caller collects kv_changes() after each step, and begins the next
 * with kv_step(). A range delete that fills its step leaves the store in
 * KV_DELETING, and later steps finish it before any other write.
 */
#include "server/kv/kv.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/base/task.h"
#include "server/kv/internal.h"

/*
 * The array kv.changes is reused between steps, unless it has grown beyond this
 * capacity.
 */
#define CHANGES_KEPT 4096

/* ---- new, free ----------------------------------------------------------- */

static int64_t created(const struct index_item *item)
{
    return ((const struct record *)item)->create_revision;
}

struct kv *kv_new(void)
{
    struct kv *kv = mem_alloc(1, sizeof(*kv));

    kv->index = index_new();
    index_set_created(kv->index, created);
    kv->replaced = index_new();
    kv->cache = cache_new();
    kv->revision = 1; /* REV1 in docs/internals/etcd-behaviour.md */
    kv->persisted = 1;
    kv->compacted = kv->trimmed = -1;
    kv->next_trim = INT64_MAX;
    TAILQ_INIT(&kv->pins);
    return kv;
}

static void free_record(void *item)
{
    struct record *r = item;

    free(value_block(r->value, r->value_size));
    free(r->history);
    free(r);
}

static void free_unused(struct kv *kv)
{
    while (kv->n_unused > 0) {
        free(kv->unused[--kv->n_unused]);
    }
}

static void unpin_all(struct kv *kv)
{
    while (!TAILQ_EMPTY(&kv->pins)) {
        kv_unpin(TAILQ_FIRST(&kv->pins));
    }
}

void kv_take_over(struct kv *kv, struct kv *old)
{
    cache_take_over(kv->cache, old->cache);
    unpin_all(old);
}

void kv_free(struct kv *kv)
{
    if (kv == nullptr) {
        return;
    }
    unpin_all(kv);
    replaced_free_all(kv);
    index_free(kv->index, free_record);
    free_unused(kv);
    free(kv->unused);
    cache_free(kv->cache);
    free(kv->changes);
    free(kv->compactable);
    free(kv->removed);
    retention_release(&kv->retention);
    free(kv);
}

int64_t kv_revision(const struct kv *kv)
{
    return kv->revision;
}

size_t kv_memory_bytes(const struct kv *kv)
{
    return index_memory_bytes(kv->index, sizeof(struct record)) +
           kv->owned_bytes + kv->n_compactable * sizeof(kv->compactable[0]);
}

size_t kv_tombstone_bytes(const struct kv *kv)
{
    return kv->tombstone_bytes;
}

size_t kv_count(const struct kv *kv)
{
    return index_count(kv->index);
}

/* ---- older changes ------------------------------------------------------- */

/* Make room for one more change at the end of p, which may move. */
static struct key_history *history_reserve(struct key_history *p)
{
    if (p->end < p->capacity) {
        return p;
    }
    if (p->first > p->capacity / 2) {
        memmove(p->change, p->change + p->first,
                (p->end - p->first) * sizeof(p->change[0]));
        p->end -= p->first;
        p->first = 0;
        return p;
    }
    ASSERT(p->capacity <= UINT32_MAX / 2);
    p->capacity *= 2;
    return mem_realloc(
        p, sizeof(*p) + (size_t)p->capacity * sizeof(p->change[0]), 1);
}

/* Add the newest change of r to its older ones. */
static void push_older(struct kv *kv, struct record *r)
{
    if (r->history == nullptr) {
        record_add_history(kv, r);
    }
    kv->owned_bytes -= history_bytes(r->history);
    r->history = history_reserve(r->history);
    kv->owned_bytes += history_bytes(r->history);
    r->history->change[r->history->end] = record_change(r, record_n_older(r));
    r->history->end++;
}

void kv_persisted(struct kv *kv, int64_t revision)
{
    ASSERT(revision <= kv->revision);
    if (revision > kv->persisted) {
        kv->persisted = revision;
        kv->releases = true;
    }
}

bool kv_release(struct kv *kv, size_t n_max)
{
    free_unused(kv);
    replaced_release(kv, n_max);
    return cache_shrink(kv, n_max) || kv->releases;
}

/* ---- changing a record --------------------------------------------------- */

static struct record *record_new(struct kv *kv, struct slice key, bool live,
                                 int64_t create_revision)
{
    struct record *r = mem_alloc(1, sizeof(*r) + key.size);

    ASSERT(key.size > 0 && key.size <= UINT32_MAX);
    memcpy(r->key, key.data, key.size);
    r->item.key = r->key;
    r->item.key_size = (uint32_t)key.size;
    r->item.live = live;
    r->create_revision = create_revision;
    index_insert(kv->index, &r->item);
    if (!live) {
        /* Only loading creates a deleted key: its put was compacted. */
        record_add_history(kv, r);
    }
    return r;
}

/*
 * Free a replaced value that state.db has. During a write the value is freed
 * only in the next step, because kv_changes() still points to the value.
 */
static void free_later(struct kv *kv, void *value)
{
    /* No write: the store is being loaded. */
    if (kv->state == KV_IDLE || value == nullptr) {
        free(value);
        return;
    }
    ARRAY_PUSH(kv->unused, kv->n_unused, kv->unused_capacity, value);
}

/*
 * Move the newest change of r into its history, because the change at
 * (by_mod_revision, by_sub) replaces it. The value stays in memory if state.db
 * does not have it yet.
 */
static void retire_newest(struct kv *kv, struct record *r,
                          int64_t by_mod_revision, uint32_t by_sub)
{
    void *unused = value_block(r->value, r->value_size);

    ASSERT(r->mod_revision <= by_mod_revision);
    push_older(kv, r);
    if (r->item.live && r->mod_revision > kv->persisted) {
        ASSERT(!r->is_cold);
        replaced_keep(kv, r, by_mod_revision, by_sub);
        unused = nullptr;
    }
    value_detach(kv, r);
    free_later(kv, unused);
}

/* Make change the newest change of its key. r is the record of the key, or NULL
 * for a new key. */
static struct record *record_write(struct kv *kv, struct record *r,
                                   const struct kv_change *change)
{
    /* Copy first: with ignore_value, the new value points into the old one. */
    uint8_t *value = value_copy(change->value);

    if (r == nullptr) {
        r = record_new(kv, change->key, !change->deleted,
                       change->create_revision);
    } else {
        size_t deleted_before = record_deleted_bytes(r);

        kv->deleted_bytes -= deleted_before;
        kv->tombstone_bytes -= record_tombstone_bytes(r);
        retire_newest(kv, r, change->mod_revision, (uint32_t)change->sub);
        index_set_live(kv->index, &r->item, !change->deleted);
        history_size_written(kv, r, deleted_before);
    }
    ASSERT(r->item.live == !change->deleted);
    kv->deleted_bytes += record_deleted_bytes(r);
    kv->tombstone_bytes += record_tombstone_bytes(r);
    r->create_revision = change->create_revision;
    r->mod_revision = change->mod_revision;
    r->sub = (uint32_t)change->sub;
    r->version = change->version;
    r->lease = change->lease;
    value_attach(kv, r, value, change->value.size);
    if (change->is_cold) {
        value_set_cold(r, change->cold_size);
    }
    index_touch(kv->index, &r->item, r->mod_revision);
    return r;
}

/* ---- loading ------------------------------------------------------------- */

/* Returns false if no write can have produced this loaded change. */
static bool is_possible(const struct kv_change *c)
{
    /* The first write has the revision 2. */
    bool has_position =
        c->mod_revision >= 2 && c->sub >= 0 && c->sub < KV_WHOLE_REVISION;
    bool is_small_and_cold = c->is_cold && c->cold_size <= KV_SMALL_BYTES_MAX;

    if (c->key.size == 0 || !has_position || is_small_and_cold) {
        return false;
    }
    if (c->deleted) {
        return c->lease == 0 && !c->is_cold;
    }
    return c->version > 0 && c->create_revision > 0 &&
           c->create_revision <= c->mod_revision;
}

struct record *kv_load(struct kv *kv, const struct kv_change *change)
{
    struct record *r = record_find(kv, change->key);

    if (!is_possible(change) || (r == nullptr && change->deleted &&
                                 change->mod_revision > kv->compacted)) {
        return nullptr;
    }
    if (r != nullptr &&
        (r->mod_revision > change->mod_revision ||
         (r->mod_revision == change->mod_revision && r->sub >= change->sub))) {
        return nullptr;
    }
    kv->revision = kv->persisted = change->mod_revision;
    return record_write(kv, r, change);
}

/* Fills *out with the newest key-value pair of the record. */
static void describe(const struct record *r, struct kv_change *out)
{
    *out = (struct kv_change){
        .mod_revision = r->mod_revision,
        .sub = r->sub,
        .is_cold = r->is_cold,
        .key = record_key(r),
        .value = record_value(r),
        .create_revision = r->create_revision,
        .version = r->version,
        .lease = r->lease,
    };
}

void kv_get_loaded(const struct record *key, struct kv_change *out)
{
    describe(key, out);
    out->deleted = !key->item.live;
}

void kv_load_value(struct kv *kv, struct record *key, struct slice value)
{
    ASSERT(kv->state == KV_IDLE && key->is_cold);
    value_attach(kv, key, value_copy(value), value.size);
}

void kv_loaded(struct kv *kv, int64_t revision)
{
    ASSERT(revision >= kv->revision);
    kv->revision = kv->persisted = revision;
}

/* ---- checks -------------------------------------------------------------- */

enum status kv_check_put(const Etcdserverpb__PutRequest *rq)
{
    if (rq->key.len == 0) {
        return ST_EMPTY_KEY;
    }
    if (rq->key.len > KV_KEY_BYTES_MAX) {
        return ST_KEY_TOO_LONG;
    }
    if (rq->ignore_value && rq->value.len != 0) {
        return ST_VALUE_PROVIDED;
    }
    if (rq->ignore_lease && rq->lease != 0) {
        return ST_LEASE_PROVIDED;
    }
    return ST_OK;
}

enum status kv_check_delete_range(const Etcdserverpb__DeleteRangeRequest *rq)
{
    return rq->key.len == 0 ? ST_EMPTY_KEY : ST_OK;
}

/* ---- writing ------------------------------------------------------------- */

void kv_begin(struct kv *kv)
{
    ASSERT(kv->state == KV_IDLE && !kv_is_waiting(kv));
    cache_release_wanted(kv); /* nothing is evicted during a write */
    kv->state = KV_WRITING;
    kv->n_subs = 0;
    kv_step(kv, SIZE_MAX);
}

bool kv_is_writing(const struct kv *kv)
{
    return kv->state != KV_IDLE;
}

int64_t kv_end(struct kv *kv)
{
    ASSERT(kv->state == KV_WRITING);
    kv->state = KV_IDLE;
    if (kv->n_subs > 0) {
        kv->revision++;
    }
    return kv->revision;
}

const struct kv_change *kv_changes(const struct kv *kv, size_t *n)
{
    *n = kv->n_changes;
    return kv->changes;
}

/* Write a change at the next position of this revision. */
static void write_change(struct kv *kv, struct record *r,
                         struct kv_change *change)
{
    ASSERT(kv->state != KV_IDLE && kv->n_subs < UINT32_MAX);
    change->mod_revision = kv->revision + 1;
    change->sub = kv->n_subs++;
    change->previous_lease = r != nullptr ? r->lease : 0;
    if (r != nullptr && r->item.live) {
        change->replaced = (struct kv_replaced){
            .mod_revision = r->mod_revision,
            .create_revision = r->create_revision,
            .version = r->version,
            .lease = r->lease,
            .value = record_value(r),
            .is_cold = r->is_cold,
        };
    }
    r = record_write(kv, r, change);
    change->key = record_key(r);
    change->value = record_value(r);
    ARRAY_PUSH(kv->changes, kv->n_changes, kv->changes_capacity, *change);
    /*
     * A change that gives the key another lease counts as two units of work,
     * because it also updates the key sets of the leases. Freeing the replaced
     * value costs less than copying the new one.
     */
    kv->work += (change->lease != change->previous_lease ? 2u : 1u) +
                (change->key.size + change->value.size +
                 change->replaced.value.size / 16) /
                    WORK_UNIT_BYTES;
}

static void record_delete(struct kv *kv, struct record *r)
{
    struct kv_change change = {.deleted = true, .key = record_key(r)};

    ASSERT(r->item.live);
    write_change(kv, r, &change);
}

/* A copy of a key-value pair that stays valid after the next change. */
static Mvccpb__KeyValue *copy_pair(const struct record *r, struct arena *arena)
{
    Mvccpb__KeyValue *pair = arena_alloc(arena, sizeof(*pair));

    record_pair(r, pair);
    pair->key.data = arena_copy(arena, pair->key.data, pair->key.len);
    pair->value.data = arena_copy(arena, pair->value.data, pair->value.len);
    return pair;
}

/* Copy the pairs that a delete is about to remove into its response, unless
 * they are too large or cold. */
static void copy_pairs(const struct kv *kv,
                       const Etcdserverpb__DeleteRangeRequest *rq,
                       struct arena *arena,
                       Etcdserverpb__DeleteRangeResponse *rs)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse pairs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    size_t work = 0;

    range.key = rq->key;
    range.range_end = rq->range_end;
    if (!range_read(kv, &range, arena, &pairs, &work,
                    rs->deleted == 1 ? SIZE_MAX : KV_INLINE_WORK_MAX)) {
        return; /* the caller reads them incrementally */
    }
    range_keep(&pairs, arena);
    rs->prev_kvs = pairs.kvs;
    rs->n_prev_kvs = pairs.n_kvs;
}

enum status kv_put(struct kv *kv, const Etcdserverpb__PutRequest *rq,
                   struct arena *arena, Etcdserverpb__PutResponse *rs)
{
    struct kv_change change = {.key = slice_of(rq->key)};
    enum status st = kv_check_put(rq);
    struct record *r, *live;

    if (st != ST_OK) {
        return st;
    }
    r = record_find(kv, change.key);
    live = r != nullptr && r->item.live ? r : nullptr;
    if ((rq->ignore_value || rq->ignore_lease) && live == nullptr) {
        return ST_KEY_NOT_FOUND;
    }
    if (rq->prev_kv && live != nullptr && !live->is_cold) {
        rs->prev_kv = copy_pair(live, arena);
    }
    change.value = slice_of(rq->value);
    change.lease = rq->lease;
    change.create_revision = kv->revision + 1;
    change.version = 1;
    if (live != nullptr) {
        change.create_revision = live->create_revision;
        change.version = live->version + 1;
    }
    if (rq->ignore_value) {
        ASSERT(!live->is_cold);
        change.value = record_value(live);
    }
    if (rq->ignore_lease) {
        change.lease = live->lease;
    }
    ASSERT(kv->state != KV_DELETING);
    write_change(kv, r, &change);
    return ST_OK;
}

void kv_delete(struct kv *kv, struct slice key)
{
    ASSERT(kv->state != KV_DELETING);
    record_delete(kv, record_find(kv, key));
}

/*
 * Delete the first live keys of kv->deleting, at least one, until the step is
 * full. The search skips whole subtrees of keys that earlier steps have
 * deleted.
 */
static void continue_delete(struct kv *kv)
{
    struct index_cursor cursor;
    struct record *r = interval_first(kv, &kv->deleting, true, &cursor);

    do {
        struct record *next = interval_next(&kv->deleting, &cursor);

        record_delete(kv, r);
        r = next;
    } while (r != nullptr && !kv_step_is_full(kv));
    ASSERT(kv->state != KV_IDLE);
    kv->state = r != nullptr ? KV_DELETING : KV_WRITING;
}

enum status kv_delete_range(struct kv *kv,
                            const Etcdserverpb__DeleteRangeRequest *rq,
                            struct arena *arena,
                            Etcdserverpb__DeleteRangeResponse *rs)
{
    struct interval interval = interval_of(rq->key, rq->range_end);
    enum status st = kv_check_delete_range(rq);
    size_t count;

    if (st != ST_OK) {
        return st;
    }
    count = interval_count(kv, &interval);
    rs->deleted = (int64_t)count;
    ASSERT(kv->state != KV_DELETING);
    if (count == 0) {
        return ST_OK;
    }
    if (rq->prev_kv) {
        copy_pairs(kv, rq, arena, rs);
    }
    kv->deleting = interval;
    continue_delete(kv);
    return ST_OK;
}

/* ---- steps --------------------------------------------------------------- */

void kv_step(struct kv *kv, size_t work_max)
{
    ASSERT(kv->state != KV_IDLE && work_max > 0);
    free_unused(kv);
    kv->n_changes = 0;
    if (kv->changes_capacity > CHANGES_KEPT) {
        free(kv->changes);
        kv->changes = nullptr;
        kv->changes_capacity = 0;
    }
    kv->work = 0;
    kv->work_max = work_max;
    if (kv->state == KV_DELETING) {
        continue_delete(kv);
    }
}

size_t kv_step_work(const struct kv *kv)
{
    return kv->work;
}

bool kv_step_is_full(const struct kv *kv)
{
    return kv->work >= kv->work_max;
}

bool kv_is_deleting(const struct kv *kv)
{
    return kv->state == KV_DELETING;
}

/* ---- reading ------------------------------------------------------------- */

bool kv_get(const struct kv *kv, struct slice key, struct kv_change *out)
{
    const struct record *r = record_find_live(kv, key);

    if (r == nullptr) {
        return false;
    }
    describe(r, out);
    return true;
}

bool kv_oldest(const struct kv *kv, struct slice key, struct slice range_end,
               struct kv_change *out)
{
    const struct record *r =
        record_of(index_oldest(kv->index, key, &range_end));

    if (r != nullptr) {
        describe(r, out);
    }
    return r != nullptr;
}

bool kv_each(const struct kv *kv,
             bool (*visit)(void *context, const struct kv_change *pair),
             void *context)
{
    const struct interval all = {.open = true};
    struct index_cursor cursor;

    for (const struct record *r = interval_first(kv, &all, true, &cursor);
         r != nullptr; r = interval_next(&all, &cursor)) {
        struct kv_change pair;

        describe(r, &pair);
        if (!visit(context, &pair)) {
            return false;
        }
    }
    return true;
}

void kv_check_indexes(const struct kv *kv)
{
    index_check(kv->index);
    index_check(kv->replaced);
    history_size_check(kv);
}
