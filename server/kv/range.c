/*
 * range.c - small reads of the newest revision, and the options of a
 * RangeRequest: filter, sort and limit as in etcd (RNG6 to RNG14). Nothing is
 * copied, and counting takes O(log n). Large ranges and old revisions: scan.c.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/kv/internal.h"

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

bool range_is_in_order(const Etcdserverpb__RangeRequest *rq)
{
    return rq->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY &&
           rq->sort_order != ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
}

bool range_needs_values(const Etcdserverpb__RangeRequest *rq)
{
    return !rq->keys_only ||
           rq->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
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
    return slice_compare(slice_of(a), slice_of(b));
}

static int compare_target(const Etcdserverpb__RangeRequest *rq,
                          const Mvccpb__KeyValue *a, const Mvccpb__KeyValue *b)
{
    switch (rq->sort_target) {
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VERSION:
        return order_of(a->version, b->version);
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE:
        return order_of(a->create_revision, b->create_revision);
    case ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD:
        return order_of(a->mod_revision, b->mod_revision);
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

/* ---- small reads --------------------------------------------------------- */

/* Allocate n key-value pairs for rs, in one block. */
static void add_pairs(Etcdserverpb__RangeResponse *rs, size_t n,
                      struct arena *arena)
{
    Mvccpb__KeyValue *pairs =
        arena_alloc(arena, n * (sizeof(*pairs) + sizeof(pairs)));

    rs->kvs = (Mvccpb__KeyValue **)(pairs + n);
    for (size_t i = 0; i < n; i++) {
        rs->kvs[i] = &pairs[i];
    }
}

bool range_read(const struct kv *kv, const Etcdserverpb__RangeRequest *rq,
                struct arena *arena, Etcdserverpb__RangeResponse *rs,
                size_t *work, size_t work_max)
{
    const struct interval interval = interval_of(rq->key, rq->range_end);
    bool needs_values = range_needs_values(rq);
    Etcdserverpb__RangeResponse result = *rs;
    size_t n = rq->count_only ? 0 : range_take(rq);
    struct index_cursor cursor;
    const struct record *r;

    if (kv_check_range(rq) != ST_OK ||
        (rq->revision > 0 && rq->revision != kv->revision)) {
        return false;
    }
    if (interval.single) { /* most reads are of a single key */
        r = record_find_live(kv, interval.from);
        result.count = r != nullptr;
    } else {
        r = interval_first(kv, &interval, true, &cursor);
        /* RNG7 in docs/internals/etcd-behaviour.md. */
        result.count = (int64_t)interval_count(kv, &interval);
    }
    n = n < (size_t)result.count ? n : (size_t)result.count;
    if (*work + n > work_max) {
        return false;
    }
    add_pairs(&result, n, arena);
    for (size_t i = 0; i < n; i++) {
        Mvccpb__KeyValue *pair = result.kvs[result.n_kvs];

        r = i == 0 ? r : interval_next(&interval, &cursor);
        if (needs_values && r->is_cold) {
            return false;
        }
        if (needs_values) {
            value_use(kv, r);
        }
        record_pair(r, pair);
        pair->value.len = needs_values ? pair->value.len : 0;
        *work += kv_pair_work(pair);
        if (*work > work_max) {
            return false;
        }
        result.n_kvs += range_passes(rq, pair);
    }
    if (result.n_kvs > 1 && !range_is_in_order(rq)) {
        qsort_r(result.kvs, result.n_kvs, sizeof(result.kvs[0]), range_compare,
                (void *)rq);
    }
    if (rq->limit > 0 && result.n_kvs > (uint64_t)rq->limit) {
        result.n_kvs = (size_t)rq->limit;
        result.more = true;
    }
    for (size_t i = 0; rq->keys_only && i < result.n_kvs; i++) {
        result.kvs[i]->value = (ProtobufCBinaryData){0, nullptr};
    }
    *rs = result;
    return true;
}

bool kv_range(const struct kv *kv, const Etcdserverpb__RangeRequest *rq,
              struct arena *arena, Etcdserverpb__RangeResponse *rs,
              size_t *work, size_t work_max)
{
    return kv->state == KV_IDLE &&
           range_read(kv, rq, arena, rs, work, work_max);
}

void range_keep(Etcdserverpb__RangeResponse *rs, struct arena *arena)
{
    for (size_t i = 0; i < rs->n_kvs; i++) {
        Mvccpb__KeyValue *p = rs->kvs[i];

        p->key.data = arena_copy(arena, p->key.data, p->key.len);
        p->value.data = arena_copy(arena, p->value.data, p->value.len);
    }
}
