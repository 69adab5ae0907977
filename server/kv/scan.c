/*
 * scan.c - reads a range incrementally. In key order, key-value pairs are
 * encoded batch by batch, so memory holds only the response and one batch. For
 * another order, they go into a sorter, and are encoded after the walk.
 */
#include "server/kv/scan.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/kv/internal.h"
#include "server/kv/pack.h"
#include "server/kv/sorter.h"

/* Counting this many records, or freeing this many key-value pairs, is one unit
 * of work. */
#define COUNTED_PER_UNIT 8
#define FREED_PER_UNIT 8

/* Field numbers from etcd/rpc.proto. */
#define FIELD_KVS 2      /* RangeResponse.kvs, PutResponse.prev_kv */
#define FIELD_PREV_KVS 3 /* DeleteRangeResponse.prev_kvs */

/* A scan passes through these states in order. */
enum scan_state {
    SCAN_WALKING,   /* it selects pairs from the index */
    SCAN_FINISHING, /* it sorts and encodes the remaining pairs */
    SCAN_DONE,
};

struct scan {
    const Etcdserverpb__RangeRequest *rq;
    struct moment shown; /* the point in history that the scan reads */
    enum kv_encoding encoding;
    enum scan_state state;
    bool is_pinned;     /* see struct kv_pin */
    bool counted;       /* count is final: the walk may end early */
    size_t count;       /* keys in the range (RNG7) */
    size_t take;        /* the most pairs that are still needed */
    struct buffer next; /* the key where the walk continues; empty: the start */

    struct sorter sorter; /* each pair is one allocation, with its bytes */
    size_t sorter_bytes;

    /* The number of pairs that are encoded so far. */
    size_t n_packed;
    bool more; /* the range has more pairs than the limit */
};

/* ---- new, free ----------------------------------------------------------- */

/*
 * Returns true if the index is at exactly the revision that the scan shows:
 * nothing was written since, and no write is in progress. Otherwise the walk
 * must read the older changes of each record.
 */
static bool shows_the_present(const struct scan *s, const struct kv *kv)
{
    return s->shown.revision == kv->revision &&
           s->shown.sub == KV_WHOLE_REVISION && kv->state == KV_IDLE;
}

static struct moment moment_of(const struct kv_read *read, const struct kv *kv)
{
    if (read->revision == 0) {
        return (struct moment){read->rq->revision > 0 ? read->rq->revision
                                                      : kv->revision,
                               KV_WHOLE_REVISION};
    }
    if (kv->state == KV_IDLE && read->revision == kv->revision &&
        read->sub == kv->n_subs) {
        /*
         * The read is after the last change of the newest revision, so it shows
         * that whole revision.
         */
        return (struct moment){kv->revision, KV_WHOLE_REVISION};
    }
    return (struct moment){read->revision, read->sub};
}

/* Returns true if the moment m can no longer be read. A moment within a
 * revision also needs the previous revision. */
static bool is_compacted(const Etcdserverpb__RangeRequest *rq,
                         const struct moment *m, bool is_pinned,
                         const struct kv *kv)
{
    int64_t oldest = m->revision - (m->sub != KV_WHOLE_REVISION);

    if (oldest >= (is_pinned ? kv_removable(kv) : kv->compacted)) {
        return false;
    }
    return oldest < kv_compacted_in(kv, slice_of(rq->key),
                                    slice_of(rq->range_end)) ||
           oldest != retention_skip_gap(&kv->retention, oldest);
}

struct scan *scan_new(const struct kv *kv, const struct kv_read *read,
                      enum status *st)
{
    const Etcdserverpb__RangeRequest *rq = read->rq;
    struct interval interval = interval_of(rq->key, rq->range_end);
    const struct moment shown = moment_of(read, kv);
    struct scan *s;

    *st = kv_check_range(rq);
    if (*st == ST_OK && rq->revision > kv->revision) {
        *st = ST_FUTURE_REVISION;
    }
    if (*st == ST_OK && is_compacted(rq, &shown, read->revision != 0, kv)) {
        *st = ST_COMPACTED;
    }
    if (*st != ST_OK) {
        return nullptr;
    }
    s = mem_alloc(1, sizeof(*s));
    s->rq = rq;
    s->shown = shown;
    s->encoding = read->encoding;
    s->is_pinned = read->revision != 0;
    s->sorter.compare = range_compare;
    s->sorter.context = (void *)rq; /* range_compare() only reads it */
    s->take = rq->count_only ? 0 : range_take(rq);
    if (shows_the_present(s, kv)) {
        s->count = interval_count(kv, &interval);
        s->counted = true;
    }
    return s;
}

bool scan_free(struct scan *s, size_t work_max)
{
    for (size_t n = 0; sorter_count(&s->sorter) > 0; n++) {
        if (n / FREED_PER_UNIT >= work_max) {
            return false;
        }
        free(sorter_discard(&s->sorter));
    }
    sorter_release(&s->sorter);
    buffer_release(&s->next);
    free(s);
    return true;
}

bool scan_is_compacted(const struct scan *s, const struct kv *kv)
{
    return is_compacted(s->rq, &s->shown, s->is_pinned, kv);
}

bool scan_has_walked(const struct scan *s)
{
    return s->state != SCAN_WALKING;
}

bool scan_is_done(const struct scan *s)
{
    return s->state == SCAN_DONE;
}

size_t scan_bytes(const struct scan *s)
{
    return sizeof(*s) + s->next.capacity + s->sorter_bytes +
           s->sorter.capacity * sizeof(void *);
}

size_t scan_count_collected(const struct scan *s)
{
    return s->n_packed + sorter_count(&s->sorter);
}

/* ---- walking ------------------------------------------------------------- */

/*
 * Returns the number of the last older change of r before m, or
 * record_n_older(r) if there is none. The newest change of r must not be before
 * m.
 */
static uint32_t older_at(const struct record *r, const struct moment *m)
{
    uint32_t n_before = record_first_from(r, m->revision, m->sub);

    return n_before > 0 ? n_before - 1 : record_n_older(r);
}

/* Add the key-value pair that record r had at the moment s->shown to the batch,
 * if the key existed then. Returns the units of work done. */
static size_t select_record(struct scan *s, const struct kv *kv,
                            const struct record *r, struct batch *b)
{
    bool newest = is_before(r->mod_revision, r->sub, &s->shown);
    uint32_t i = newest ? record_n_older(r) : older_at(r, &s->shown);
    Mvccpb__KeyValue pair;
    bool is_absent;

    if (newest ? !r->item.live
               : i == record_n_older(r) || record_older(r, i)->deleted) {
        return 1;
    }
    if (!s->counted) {
        s->count++;
    }
    if (s->take == 0) {
        return 1;
    }
    s->take--;
    is_absent = !record_find_put(kv, r, i, &pair);
    if (!range_needs_values(s->rq)) {
        pair.value.len = 0;
        /* For the newest pair, the record has every field except the value. */
        is_absent = is_absent && !newest;
    } else if (newest) {
        value_use(kv, r);
    }
    batch_add(b, &pair, is_absent, record_change(r, i).sub);
    return kv_pair_work(&pair);
}

/* Returns true if the key existed at m. The record must have changed since
 * m. */
static bool existed_at(const struct record *r, const struct moment *m)
{
    uint32_t i = older_at(r, m);

    return i < record_n_older(r) && !record_older(r, i)->deleted;
}

/*
 * Count the keys that existed at s->shown in the next section of the interval,
 * from the record first on. That is the number of keys that exist now,
 * corrected by the changes since then. A section is counted within one step, so
 * writes between steps do no harm.
 *
 * The section ends when *work reaches work_max. Returns the first record of the
 * next section, or NULL after the last section.
 */
static struct record *count_part(struct scan *s, const struct kv *kv,
                                 struct interval part,
                                 const struct record *first, size_t *work,
                                 size_t work_max)
{
    const struct moment *m = &s->shown;
    int64_t since = m->revision + (m->sub == KV_WHOLE_REVISION);
    /*
     * Among the keys that changed after s->shown: how many existed at that
     * moment, and how many exist now.
     */
    size_t existed = 0, exist = 0;
    struct index_cursor cursor;
    struct record *r;

    part.from = record_key(first);
    r = interval_first_touched(kv, &part, since, &cursor);
    for (size_t n = 1; r != nullptr && *work < work_max; n++) {
        *work += n % COUNTED_PER_UNIT == 0;
        if (!is_before(r->mod_revision, r->sub, m)) {
            existed += existed_at(r, m);
            exist += r->item.live;
        }
        r = interval_next(&part, &cursor);
    }
    if (r != nullptr) {
        part.to = record_key(r);
        part.open = false;
    }
    s->count += interval_count(kv, &part) + existed - exist;
    return r;
}

/* Returns true if the count is final and no further pair is needed. */
static bool has_enough(const struct scan *s)
{
    return s->counted && s->take == 0;
}

/* Fill the batch with the next pairs in key order. Returns the units of work
 * done. */
static size_t walk(struct scan *s, const struct kv *kv, struct batch *b,
                   size_t work_max)
{
    struct interval rest = interval_of(s->rq->key, s->rq->range_end);
    struct index_cursor cursor;
    struct record *r = nullptr;
    size_t work = 0;

    if (s->next.size > 0) {
        rest.from = slice_of_buffer(&s->next);
    }
    if (!has_enough(s)) {
        r = interval_first(kv, &rest, shows_the_present(s, kv), &cursor);
    }
    while (r != nullptr && (s->take > 0 || rest.single) && work < work_max &&
           batch_count(b) < BATCH_PAIRS_MAX) {
        work += select_record(s, kv, r, b);
        r = has_enough(s) ? nullptr : interval_next(&rest, &cursor);
    }
    if (r != nullptr && s->take == 0 && work < work_max) {
        r = count_part(s, kv, rest, r, &work, work_max);
    }
    ASSERT(s->state == SCAN_WALKING);
    if (r == nullptr) {
        s->state = SCAN_FINISHING;
    } else {
        s->next.size = 0;
        buffer_append(&s->next, r->key, r->item.key_size);
    }
    return work;
}

/* ---- sorting and encoding ------------------------------------------------ */

/* Encode the next pair of the response, unless the limit is reached. */
static void encode(struct scan *s, Mvccpb__KeyValue pair, struct buffer *out)
{
    if (s->rq->limit > 0 && s->n_packed == (uint64_t)s->rq->limit) {
        s->more = true;
        s->take = 0;
        return;
    }
    if (s->rq->keys_only) {
        pair.value = (ProtobufCBinaryData){0, nullptr};
    }
    pack_item(out, s->encoding == KV_AS_PREV_KVS ? FIELD_PREV_KVS : FIELD_KVS,
              &pair.base);
    s->n_packed++;
}

static size_t size_of_copy(const Mvccpb__KeyValue *pair)
{
    return sizeof(*pair) + pair->key.len + pair->value.len;
}

static void free_copy(struct scan *s, Mvccpb__KeyValue *copy)
{
    s->sorter_bytes -= size_of_copy(copy);
    free(copy);
}

/* Copy a pair into the sorter. With a limit, the sorter keeps one extra pair,
 * which shows that the range has more. */
static void add_to_sorter(struct scan *s, const Mvccpb__KeyValue *pair)
{
    Mvccpb__KeyValue *copy = mem_realloc(nullptr, size_of_copy(pair), 1);
    uint8_t *key = (uint8_t *)(copy + 1), *value = key + pair->key.len;

    *copy = *pair;
    copy->key.data = memcpy(key, pair->key.data, pair->key.len);
    copy->value.data = value;
    if (pair->value.len > 0) {
        memcpy(value, pair->value.data, pair->value.len);
    }
    s->sorter_bytes += size_of_copy(copy);
    sorter_add(&s->sorter, copy);
    if (s->rq->limit > 0 &&
        sorter_count(&s->sorter) > (uint64_t)s->rq->limit + 1) {
        free_copy(s, sorter_drop(&s->sorter));
    }
}

/* Take the pairs of the batch up to the first pair that is not in memory.
 * Returns the units of work done. */
static size_t take_pairs(struct scan *s, struct batch *b, struct buffer *out)
{
    bool in_order = range_is_in_order(s->rq);
    size_t work = 0;

    while (batch_has(b, 1)) {
        const Mvccpb__KeyValue *pair = batch_take(b);

        work += kv_pair_work(pair) * (in_order ? 1 : SORTER_WORK);
        if (!range_passes(s->rq, pair)) {
            continue;
        }
        if (in_order) {
            encode(s, *pair, out);
        } else {
            add_to_sorter(s, pair);
        }
    }
    return work;
}

/* After the walk: sort, encode the sorted pairs, and end the response. */
static size_t finish(struct scan *s, struct buffer *out, size_t work_max)
{
    Etcdserverpb__RangeResponse end = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    size_t work = 0;

    while (sorter_count(&s->sorter) > 0 && work < work_max) {
        /* The size of the first item serves as an estimate of what a comparison
         * costs. */
        size_t cost = kv_pair_work(s->sorter.items[s->sorter.n_taken]);
        Mvccpb__KeyValue *pair = sorter_next(&s->sorter);

        work += pair != nullptr ? cost : SORTER_WORK * cost;
        if (pair != nullptr) {
            encode(s, *pair, out);
            free_copy(s, pair);
        }
    }
    if (sorter_count(&s->sorter) == 0) {
        s->state = SCAN_DONE;
    }
    if (s->state == SCAN_DONE && s->encoding == KV_AS_RANGE) {
        end.more = s->more;
        end.count = (int64_t)s->count;
        pack_fields(out, &end.base);
    }
    return work;
}

size_t scan_step(struct scan *s, const struct kv *kv, struct batch *b,
                 struct buffer *out, size_t work_max)
{
    size_t walked = 0, work;

    ASSERT(s->state != SCAN_DONE && work_max > 0);
    if (s->state == SCAN_WALKING && batch_count(b) == 0) {
        walked = walk(s, kv, b, work_max);
    }
    work = take_pairs(s, b, out);
    /*
     * Take the maximum, not the sum: a pair that is both read and encoded in
     * this step counts only once.
     */
    work = work > walked ? work : walked;
    if (batch_count(b) == 0) {
        batch_reset(b);
        if (s->state == SCAN_FINISHING) {
            work += finish(s, out, work < work_max ? work_max - work : 0);
        }
    }
    return work;
}
