/*
 * range.c - small reads of the newest revision, and the options of a
 * RangeRequest: filter, sort and limit as in etcd (RNG6 to RNG14). Nothing is
 * copied, and counting takes O(log n). Large ranges and old revisions: scan.c.
 */
#include <stdlib.h>
#include <string.h>

#include "server/kv/internal.h"

/* Limits for a read in one step: about ten microseconds. */
#define QUICK_PAIRS 256
#define QUICK_BYTES ((size_t)256 << 10)

struct selection {
    const struct kv *kv;
    const Etcdserverpb__RangeRequest *rq;
    struct interval interval;
    struct arena *arena;
    size_t take; /* at most so many pairs */
    Mvccpb__KeyValue **kvs;
    size_t n;
    size_t count; /* RNG7 */
};

enum status kv_check_range(const Etcdserverpb__RangeRequest *rq)
{
    if (rq->key.len == 0) {
        return ST_EMPTY_KEY;
    }
    if ((int)rq->sort_order < 0 ||
        rq->sort_order > ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND ||
        (int)rq->sort_target < 0 ||
        rq->sort_target > ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE) {
        return ST_INVALID_SORT;
    }
    return ST_OK;
}

static bool has_filters(const Etcdserverpb__RangeRequest *rq)
{
    return rq->min_mod_revision != 0 || rq->max_mod_revision != 0 ||
           rq->min_create_revision != 0 || rq->max_create_revision != 0;
}

static bool sorts_by_key(const Etcdserverpb__RangeRequest *rq)
{
    return rq->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY;
}

bool range_is_in_order(const Etcdserverpb__RangeRequest *rq)
{
    return sorts_by_key(rq) &&
           rq->sort_order != ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
}

size_t range_take(const Etcdserverpb__RangeRequest *rq)
{
    if (rq->limit <= 0 || has_filters(rq)) {
        return SIZE_MAX;
    }
    if (!range_is_in_order(rq) &&
        rq->sort_order != ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__NONE) {
        return SIZE_MAX;
    }
    return (size_t)rq->limit + 1;
}

/* ---- newest revision ----------------------------------------------------- */

static void select_present(struct selection *s)
{
    struct index_cursor cursor;
    Mvccpb__KeyValue *pairs;
    struct record *r;
    size_t n;

    s->count = interval_count(s->kv, &s->interval);
    if (s->rq->count_only || s->count == 0) {
        return;
    }
    n = s->count < s->take ? s->count : s->take;
    s->kvs = arena_alloc(s->arena, n * sizeof(s->kvs[0]));
    pairs = arena_alloc(s->arena, n * sizeof(pairs[0]));
    for (r = interval_first(s->kv, &s->interval, true, &cursor);
         r != NULL && s->n < n;
         r = interval_next(s->kv, &s->interval, &cursor)) {
        record_pair(r, &pairs[s->n]);
        s->kvs[s->n] = &pairs[s->n];
        s->n++;
    }
    ASSERT(s->n == n);
}

/* A single key: most reads are of this kind. */
static void range_one(struct kv *kv, const Etcdserverpb__RangeRequest *rq,
                      struct arena *arena, Etcdserverpb__RangeResponse *rs)
{
    struct slice key = {rq->key.data, rq->key.len};
    struct record *r = (struct record *)index_find(kv->index, key);
    struct {
        Mvccpb__KeyValue *kvs[1];
        Mvccpb__KeyValue pair;
    } * one;

    if (r == NULL || !r->item.live) {
        return;
    }
    rs->count = 1;
    if (rq->count_only) {
        return;
    }
    one = arena_alloc(arena, sizeof(*one));
    record_pair(r, &one->pair);
    one->kvs[0] = &one->pair;
    if (rq->keys_only) {
        one->pair.value = (ProtobufCBinaryData){0, NULL};
    }
    rs->kvs = one->kvs;
    rs->n_kvs = 1;
}

/* ---- filter, sort, limit ------------------------------------------------- */

bool range_passes(const Etcdserverpb__RangeRequest *rq,
                  const Mvccpb__KeyValue *p)
{
    return (rq->max_mod_revision == 0 ||
            p->mod_revision <= rq->max_mod_revision) &&
           (rq->min_mod_revision == 0 ||
            p->mod_revision >= rq->min_mod_revision) &&
           (rq->max_create_revision == 0 ||
            p->create_revision <= rq->max_create_revision) &&
           (rq->min_create_revision == 0 ||
            p->create_revision >= rq->min_create_revision);
}

static int compare_bytes(ProtobufCBinaryData a, ProtobufCBinaryData b)
{
    return slice_compare((struct slice){a.data, a.len},
                         (struct slice){b.data, b.len});
}

static int compare_numbers(int64_t a, int64_t b)
{
    return a < b ? -1 : a > b;
}

static int compare_target(const Etcdserverpb__RangeRequest *rq,
                          const Mvccpb__KeyValue *a, const Mvccpb__KeyValue *b)
{
    switch (rq->sort_target) {
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VERSION:
        return compare_numbers(a->version, b->version);
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE:
        return compare_numbers(a->create_revision, b->create_revision);
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD:
        return compare_numbers(a->mod_revision, b->mod_revision);
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE:
        return compare_bytes(a->value, b->value);
    default:
        return compare_bytes(a->key, b->key);
    }
}

int range_compare(const void *a, const void *b, void *context)
{
    const Mvccpb__KeyValue *const *x = a, *const *y = b;
    const Etcdserverpb__RangeRequest *rq = context;
    int order = compare_target(rq, *x, *y);

    if (rq->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND) {
        order = -order;
    }
    return order != 0 ? order : compare_bytes((*x)->key, (*y)->key);
}

static void cut(struct selection *s, Etcdserverpb__RangeResponse *rs)
{
    if (s->rq->limit > 0 && (uint64_t)s->n > (uint64_t)s->rq->limit) {
        s->n = (size_t)s->rq->limit;
        rs->more = true;
    }
}

static void answer(struct selection *s, Etcdserverpb__RangeResponse *rs)
{
    size_t n_read = s->n;

    s->n = 0;
    for (size_t i = 0; i < n_read; i++) {
        if (range_passes(s->rq, s->kvs[i])) {
            s->kvs[s->n++] = s->kvs[i];
        }
    }
    if (!range_is_in_order(s->rq) && s->n > 1) {
        qsort_r(s->kvs, s->n, sizeof(s->kvs[0]), range_compare, (void *)s->rq);
    }
    cut(s, rs);
    for (size_t i = 0; s->rq->keys_only && i < s->n; i++) {
        s->kvs[i]->value = (ProtobufCBinaryData){0, NULL};
    }
    rs->count = (int64_t)s->count;
    rs->n_kvs = s->n;
    rs->kvs = s->kvs;
}

/* ---- requests ------------------------------------------------------------ */

enum status kv_range(struct kv *kv, const Etcdserverpb__RangeRequest *rq,
                     struct arena *arena, Etcdserverpb__RangeResponse *rs)
{
    struct selection s = {.kv = kv, .rq = rq, .arena = arena};
    enum status st = kv_check_range(rq);

    if (st != ST_OK) {
        return st;
    }
    if (rq->revision > kv->revision) {
        return ST_FUTURE_REVISION;
    }
    ASSERT(rq->revision <= 0 || rq->revision == kv->revision);
    s.interval = interval_of(rq->key, rq->range_end);
    if (s.interval.single && !has_filters(rq)) {
        range_one(kv, rq, arena, rs);
        return ST_OK;
    }
    s.take = range_take(rq);
    select_present(&s);
    answer(&s, rs);
    return ST_OK;
}

bool range_is_short(const struct kv *kv, const struct interval *i, size_t take)
{
    struct index_cursor cursor;
    size_t bytes = 0, n = interval_count(kv, i);

    n = n < take ? n : take;
    if (n > QUICK_PAIRS) {
        return false;
    }
    for (struct record *r = interval_first(kv, i, true, &cursor);
         r != NULL && n > 0; r = interval_next(kv, i, &cursor)) {
        bytes += (size_t)r->item.key_size + r->value_size;
        n--;
    }
    return bytes <= QUICK_BYTES;
}

bool range_is_quick(const struct kv *kv, const Etcdserverpb__RangeRequest *rq)
{
    struct interval i = interval_of(rq->key, rq->range_end);

    return i.single || rq->count_only || range_is_short(kv, &i, range_take(rq));
}

bool kv_is_quick(const struct kv *kv, const Etcdserverpb__RangeRequest *rq)
{
    bool is_past = rq->revision > 0 && rq->revision < kv->revision;

    return !kv->writing && !is_past && range_is_quick(kv, rq);
}
