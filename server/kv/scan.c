/*
 * scan.c - reads a range in steps. In key order, pairs are encoded batch by
 * batch, so memory holds only the response and one batch. For another order,
 * each batch is a sorted run, and at the end the runs are merged, some pairs in
 * each step.
 */
#include "server/kv/scan.h"

#include <stdlib.h>
#include <string.h>

#include "server/kv/internal.h"

/* A step ends at the first of these limits: a fraction of a millisecond. */
#define STEP_RECORDS 512
#define STEP_BYTES ((size_t)256 << 10)
#define STEP_COUNTED 2048 /* records that are only counted */
/* For a scan in pieces: pairs in a batch. Each may have more than a
 * megabyte. */
#define PIECE_ABSENT 32
/* With a limit, at most about this many times the limit of pairs is kept. */
#define PRUNE_FACTOR 2
#define PRUNE_LIMIT_MAX 10000 /* for larger limits, all pairs are kept */

/* Sorted pairs, from at to n. */
struct run {
    Mvccpb__KeyValue **pairs;
    size_t at, n;
};

struct scan {
    Etcdserverpb__RangeRequest own;       /* its key and end are in keys */
    const Etcdserverpb__RangeRequest *rq; /* own */
    enum scan_state state;
    struct moment shown;
    enum kv_encoding encoding;
    bool is_pinned;     /* see struct kv_pin */
    size_t absent_max;  /* of one batch */
    int64_t newest;     /* of the store when the scan started */
    bool in_order;      /* pairs are packed as they come */
    bool walked;        /* to the end */
    bool counted;       /* count is final: the walk may end early */
    size_t count;       /* RNG7 */
    size_t take;        /* how many more pairs, at most */
    struct buffer next; /* the key where the walk continues; empty: the start */

    /* The batch; if not in_order, arena has those of all runs. */
    struct arena arena;
    size_t held; /* bytes in arena, about */
    Mvccpb__KeyValue *pairs[STEP_RECORDS];
    size_t n_pairs;
    struct scan_absent absent[STEP_RECORDS];
    size_t n_absent, fetched;

    struct run *runs; /* a heap once merging: the least pair is first */
    size_t n_runs, runs_capacity;
    size_t n_kept; /* pairs in runs */
    bool merging;

    struct buffer packed;
    size_t given; /* bytes in packed before the response */
    size_t n_packed;
    bool more; /* than the limit */
    uint8_t keys[];
};

/* ---- new, free ----------------------------------------------------------- */

/*
 * True if the index has exactly this revision: nothing was written since, and
 * no change is in progress. If not, the walk reads the older changes of each
 * record. Only this function decides it.
 */
static bool shows_the_present(const struct scan *s, const struct kv *kv)
{
    return s->shown.revision == kv->revision &&
           s->shown.sub == KV_WHOLE_REVISION && !kv->writing;
}

static struct moment moment_of(const struct kv_read *read, const struct kv *kv)
{
    if (read->revision == 0) {
        return (struct moment){read->rq->revision > 0 ? read->rq->revision
                                                      : kv->revision,
                               KV_WHOLE_REVISION};
    }
    if (read->revision == kv->revision && read->sub == kv->n_subs) {
        /* The last operation that changed anything is complete. */
        return (struct moment){kv->revision, KV_WHOLE_REVISION};
    }
    return (struct moment){read->revision, read->sub};
}

/* To read within a revision, the changes before that point are needed. */
static bool is_compacted(const struct moment *m, bool is_pinned,
                         const struct kv *kv)
{
    int64_t compacted = is_pinned ? kv_removable(kv) : kv->compacted;

    return m->sub == KV_WHOLE_REVISION ? m->revision < compacted
                                       : m->revision <= compacted;
}

/* A thread may be at work when the call that asked ends, and its memory. */
static void copy_request(struct scan *s, const Etcdserverpb__RangeRequest *rq)
{
    s->own = *rq;
    s->own.key.data = s->keys;
    s->own.range_end.data = s->keys + rq->key.len;
    memcpy(s->own.key.data, rq->key.data, rq->key.len);
    if (rq->range_end.len > 0) {
        memcpy(s->own.range_end.data, rq->range_end.data, rq->range_end.len);
    }
    s->rq = &s->own;
}

struct scan *scan_new(const struct kv *kv, const struct kv_read *read,
                      struct buffer *packed, enum status *st)
{
    const Etcdserverpb__RangeRequest *rq = read->rq;
    struct interval interval = interval_of(rq->key, rq->range_end);
    const struct moment shown = moment_of(read, kv);
    struct scan *s;

    *st = kv_check_range(rq);
    if (*st == ST_OK && rq->revision > kv->revision) {
        *st = ST_FUTURE_REVISION;
    }
    if (*st == ST_OK && is_compacted(&shown, read->revision != 0, kv)) {
        *st = ST_COMPACTED;
    }
    if (*st != ST_OK) {
        buffer_release(packed);
        return NULL;
    }
    s = mem_alloc(1, sizeof(*s) + rq->key.len + rq->range_end.len);
    copy_request(s, rq);
    s->newest = kv->revision;
    s->shown = shown;
    s->encoding = read->encoding;
    s->is_pinned = read->revision != 0;
    s->absent_max = read->in_pieces ? PIECE_ABSENT : STEP_RECORDS;
    s->in_order = range_is_in_order(rq);
    s->take = rq->count_only ? 0 : range_take(rq);
    if (shows_the_present(s, kv)) {
        s->count = interval_count(kv, &interval);
        s->counted = true;
    }
    arena_init(&s->arena);
    s->given = packed->size;
    s->packed = *packed;
    *packed = (struct buffer){0};
    return s;
}

void scan_free(struct scan *s)
{
    if (s == NULL) {
        return;
    }
    arena_release(&s->arena);
    buffer_release(&s->next);
    buffer_release(&s->packed);
    free(s->runs);
    free(s);
}

enum scan_state scan_state(const struct scan *s)
{
    return s->state;
}

int64_t scan_revision(const struct scan *s)
{
    return s->newest;
}

bool scan_is_compacted(const struct scan *s, const struct kv *kv)
{
    return is_compacted(&s->shown, s->is_pinned, kv);
}

size_t scan_bytes(const struct scan *s)
{
    return sizeof(*s) + s->held + s->packed.size;
}

size_t scan_count_collected(const struct scan *s)
{
    return s->n_kept > s->n_packed ? s->n_kept : s->n_packed;
}

/* ---- walking ------------------------------------------------------------- */

/* The last of r's older changes before m; the number of older ones if there is
 * none. */
static uint32_t older_at(const struct record *r, const struct moment *m)
{
    uint32_t low = 0, high = record_n_older(r);

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        const struct revision *change = record_older(r, middle);

        if (is_before(change->mod_revision, change->sub, m)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low > 0 ? low - 1 : record_n_older(r);
}

/* A copy that stays valid after the next change of the store. */
static ProtobufCBinaryData keep(struct scan *s, const uint8_t *data,
                                size_t size)
{
    s->held += size;
    return (ProtobufCBinaryData){size, arena_copy(&s->arena, data, size)};
}

/* True if the value is needed: for the response, or to sort by it. */
static bool needs_value(const Etcdserverpb__RangeRequest *rq)
{
    return !rq->keys_only ||
           rq->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
}

/* pair is what r's older change i stored: from memory, or absent. */
static void describe_older(struct scan *s, const struct kv *kv,
                           const struct record *r, uint32_t i,
                           Mvccpb__KeyValue *pair)
{
    const struct revision *change = record_older(r, i);
    bool last = i + 1 == record_n_older(r);
    int64_t by = last ? r->mod_revision : change[1].mod_revision;
    uint32_t by_sub = last ? r->sub : change[1].sub;
    const struct replaced *old = replaced_find(kv, by, by_sub);

    pair->mod_revision = change->mod_revision;
    if (old == NULL) {
        s->absent[s->n_absent++] =
            (struct scan_absent){change->mod_revision, change->sub, pair};
        return;
    }
    pair->create_revision = old->create_revision;
    pair->version = old->version;
    pair->lease = old->lease;
    if (needs_value(s->rq)) {
        pair->value = keep(s, old->value, old->value_size);
    }
}

static void describe_newest(struct scan *s, const struct record *r,
                            Mvccpb__KeyValue *pair)
{
    pair->mod_revision = r->mod_revision;
    pair->create_revision = r->create_revision;
    pair->version = r->version;
    pair->lease = r->lease;
    if (needs_value(s->rq)) {
        pair->value = keep(s, r->value, r->value_size);
    }
}

/* Add the pair of r at s->shown to the batch, if it existed then. */
static void select_record(struct scan *s, const struct kv *kv,
                          const struct record *r)
{
    bool newest = is_before(r->mod_revision, r->sub, &s->shown);
    uint32_t i = newest ? record_n_older(r) : older_at(r, &s->shown);
    Mvccpb__KeyValue *pair;

    if (newest ? !record_is_live_at(kv, r, &s->shown)
               : i == record_n_older(r) || record_older(r, i)->deleted) {
        return;
    }
    if (!s->counted) {
        s->count++;
    }
    if (s->take == 0) {
        return;
    }
    s->take--;
    pair = arena_alloc(&s->arena, sizeof(*pair));
    mvccpb__key_value__init(pair);
    pair->key = keep(s, r->key, r->item.key_size);
    if (newest) {
        describe_newest(s, r, pair);
    } else {
        describe_older(s, kv, r, i, pair);
    }
    s->held += sizeof(*pair) + sizeof(pair);
    s->pairs[s->n_pairs++] = pair;
}

/* For a record that has changed since m. */
static bool existed_at(const struct record *r, const struct moment *m)
{
    uint32_t i = older_at(r, m);

    return i < record_n_older(r) && !record_older(r, i)->deleted;
}

/*
 * Count the keys of the next part of rest, from first on: those that exist now,
 * corrected by what has changed since s->shown. A part is counted in one step,
 * so writes between steps do no harm. Returns the start of the next part; NULL
 * after the last one.
 */
static struct record *count_part(struct scan *s, const struct kv *kv,
                                 struct interval part,
                                 const struct record *first)
{
    const struct moment *m = &s->shown;
    int64_t since = m->revision + (m->sub == KV_WHOLE_REVISION);
    size_t existed = 0, exist = 0; /* of the changed records */
    struct index_cursor cursor;
    struct record *r;

    part.from = (struct slice){first->key, first->item.key_size};
    r = interval_first_touched(kv, &part, since, &cursor);
    for (size_t n = 0; r != NULL && n < STEP_COUNTED; n++) {
        if (!is_before(r->mod_revision, r->sub, m)) {
            existed += existed_at(r, m);
            exist += r->item.live;
        }
        r = interval_next(kv, &part, &cursor);
    }
    if (r != NULL) {
        part.to = (struct slice){r->key, r->item.key_size};
        part.open = false;
    }
    s->count +=
        interval_count(kv, &part) +
        pending_count_after(kv, part.from, part.open ? NULL : &part.to, m) +
        existed - exist;
    return r;
}

/* True if the response needs nothing more. */
static bool has_enough(const struct scan *s)
{
    return s->counted && s->take == 0;
}

static void go_on_from(struct scan *s, const struct record *r)
{
    s->next.size = 0;
    buffer_append(&s->next, r->key, r->item.key_size);
}

void scan_walk(struct scan *s, const struct kv *kv)
{
    struct interval rest = interval_of(s->rq->key, s->rq->range_end);
    size_t records = 0, start = s->held;
    struct index_cursor cursor;
    struct record *r = NULL;

    ASSERT(s->state == SCAN_WALK && s->n_pairs == 0 && s->n_absent == 0);
    if (s->next.size > 0) {
        rest.from = (struct slice){s->next.data, s->next.size};
    }
    if (!has_enough(s)) {
        r = interval_first(kv, &rest, shows_the_present(s, kv), &cursor);
    }
    while (r != NULL && (s->take > 0 || rest.single) &&
           records < STEP_RECORDS && s->n_absent < s->absent_max &&
           s->held - start < STEP_BYTES) {
        select_record(s, kv, r);
        records++;
        r = has_enough(s) ? NULL : interval_next(kv, &rest, &cursor);
    }
    if (r != NULL && s->take == 0) {
        r = count_part(s, kv, rest, r);
    }
    s->walked = r == NULL;
    if (r != NULL) {
        go_on_from(s, r);
    }
    s->state = s->n_absent > 0 ? SCAN_FETCH : SCAN_PACK;
}

/* ---- values from state.db ------------------------------------------------ */

const struct scan_absent *scan_absent(const struct scan *s)
{
    return s->state == SCAN_FETCH ? &s->absent[s->fetched] : NULL;
}

void scan_fetched(struct scan *s)
{
    const Mvccpb__KeyValue *pair = s->absent[s->fetched].pair;

    ASSERT(s->state == SCAN_FETCH);
    s->held += pair->key.len + pair->value.len;
    if (++s->fetched == s->n_absent) {
        s->n_absent = s->fetched = 0;
        s->state = SCAN_PACK;
    }
}

struct arena *scan_arena(struct scan *s)
{
    return &s->arena;
}

/* ---- packing ------------------------------------------------------------- */

/* A repeated field is the concatenation of its parts. */
static void append(struct scan *s, const ProtobufCMessage *part)
{
    size_t size = protobuf_c_message_get_packed_size(part);

    buffer_reserve(&s->packed, size);
    protobuf_c_message_pack(part, s->packed.data + s->packed.size);
    s->packed.size += size;
}

/* Encode the next pairs, up to the limit. */
static void append_pairs(struct scan *s, Mvccpb__KeyValue **pairs, size_t n)
{
    Etcdserverpb__RangeResponse part = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Etcdserverpb__DeleteRangeResponse deleted =
        ETCDSERVERPB__DELETE_RANGE_RESPONSE__INIT;

    if (s->rq->limit > 0 && n > (uint64_t)s->rq->limit - s->n_packed) {
        n = (size_t)s->rq->limit - s->n_packed;
        s->more = true;
        s->take = 0;
    }
    for (size_t i = 0; s->rq->keys_only && i < n; i++) {
        pairs[i]->value = (ProtobufCBinaryData){0, NULL};
    }
    part.kvs = deleted.prev_kvs = pairs;
    part.n_kvs = deleted.n_prev_kvs = n;
    /* The prev_kv of a PutResponse has the same field number as kvs. */
    append(s, s->encoding == KV_AS_PREV_KVS ? &deleted.base : &part.base);
    s->n_packed += n;
}

static void append_end(struct scan *s)
{
    Etcdserverpb__RangeResponse part = ETCDSERVERPB__RANGE_RESPONSE__INIT;

    if (s->encoding == KV_AS_RANGE) {
        part.more = s->more;
        part.count = (int64_t)s->count;
        append(s, &part.base);
    }
}

static void drop_pairs(struct scan *s)
{
    arena_reset(&s->arena);
    s->held = 0;
}

/* ---- sorting ------------------------------------------------------------- */

static bool is_less(const struct scan *s, const struct run *a,
                    const struct run *b)
{
    return range_compare(&a->pairs[a->at], &b->pairs[b->at], (void *)s->rq) < 0;
}

static void sift_down(struct scan *s, size_t i)
{
    for (;;) {
        size_t least = i;

        for (size_t child = 2 * i + 1; child <= 2 * i + 2; child++) {
            if (child < s->n_runs &&
                is_less(s, &s->runs[child], &s->runs[least])) {
                least = child;
            }
        }
        if (least == i) {
            return;
        }
        struct run swap = s->runs[i];
        s->runs[i] = s->runs[least];
        s->runs[least] = swap;
        i = least;
    }
}

static void make_heap(struct scan *s)
{
    for (size_t i = s->n_runs / 2; i > 0; i--) {
        sift_down(s, i - 1);
    }
}

static Mvccpb__KeyValue *take_least(struct scan *s)
{
    struct run *first = &s->runs[0];
    Mvccpb__KeyValue *pair = first->pairs[first->at++];

    if (first->at == first->n) {
        *first = s->runs[--s->n_runs];
    }
    sift_down(s, 0);
    s->n_kept--;
    return pair;
}

static void add_run(struct scan *s, Mvccpb__KeyValue **pairs, size_t n)
{
    if (s->n_runs == s->runs_capacity) {
        s->runs_capacity = s->n_runs > 0 ? 2 * s->n_runs : 8;
        s->runs = mem_realloc(s->runs, s->runs_capacity, sizeof(*s->runs));
    }
    s->runs[s->n_runs++] = (struct run){
        .pairs = arena_copy(&s->arena, pairs, n * sizeof(pairs[0])), .n = n};
    s->n_kept += n;
}

static Mvccpb__KeyValue *copy_pair(struct scan *s, const Mvccpb__KeyValue *from)
{
    Mvccpb__KeyValue *pair = arena_copy(&s->arena, from, sizeof(*from));

    pair->key = keep(s, from->key.data, from->key.len);
    pair->value = keep(s, from->value.data, from->value.len);
    s->held += sizeof(*pair) + sizeof(pair);
    return pair;
}

/* For example the first ten of a million pairs by version: the others are
 * dropped. */
static void prune(struct scan *s)
{
    size_t enough = (size_t)s->rq->limit + 1, n = 0;
    struct arena old = s->arena;
    Mvccpb__KeyValue **first;

    make_heap(s);
    arena_init(&s->arena);
    s->held = 0;
    first = mem_alloc(enough, sizeof(first[0]));
    while (n < enough) {
        first[n++] = copy_pair(s, take_least(s));
    }
    s->n_runs = s->n_kept = 0;
    add_run(s, first, n);
    free(first);
    arena_release(&old);
}

static bool can_prune(const struct scan *s)
{
    int64_t limit = s->rq->limit;

    return limit > 0 && limit <= PRUNE_LIMIT_MAX &&
           s->n_kept > PRUNE_FACTOR * (size_t)limit + STEP_RECORDS;
}

/* Encode some of the least pairs. False: these were the last. */
static bool merge(struct scan *s)
{
    size_t bytes = 0;

    if (!s->merging) {
        s->merging = true;
        make_heap(s);
    }
    while (s->n_runs > 0 && s->n_pairs < STEP_RECORDS && bytes < STEP_BYTES) {
        Mvccpb__KeyValue *pair = take_least(s);

        bytes += pair->key.len + pair->value.len;
        s->pairs[s->n_pairs++] = pair;
    }
    append_pairs(s, s->pairs, s->n_pairs);
    s->n_pairs = 0;
    return s->n_runs > 0 && !s->more;
}

/* ---- a batch ------------------------------------------------------------- */

static void take_batch(struct scan *s)
{
    size_t n = range_filter(s->rq, s->pairs, s->n_pairs);

    s->n_pairs = 0;
    if (s->in_order) {
        append_pairs(s, s->pairs, n);
        drop_pairs(s);
    } else if (n > 0) {
        qsort_r(s->pairs, n, sizeof(s->pairs[0]), range_compare, (void *)s->rq);
        add_run(s, s->pairs, n);
        if (can_prune(s)) {
            prune(s);
        }
    }
}

void scan_pack(struct scan *s)
{
    ASSERT(s->state == SCAN_PACK);
    if (s->n_pairs > 0) {
        take_batch(s);
    }
    if (!s->walked) {
        s->state = SCAN_WALK;
    } else if (s->in_order || !merge(s)) {
        append_end(s);
        drop_pairs(s);
        s->state = SCAN_DONE;
    }
}

struct buffer scan_take_packed(struct scan *s)
{
    struct buffer packed = s->packed;

    ASSERT(s->state == SCAN_DONE);
    s->packed = (struct buffer){0};
    return packed;
}

struct buffer scan_take_piece(struct scan *s)
{
    struct buffer packed = s->packed;

    ASSERT(s->state == SCAN_WALK);
    s->packed = (struct buffer){0};
    return packed;
}

struct buffer scan_give_up(struct scan *s)
{
    struct buffer packed = s->packed;

    packed.size = s->given;
    s->packed = (struct buffer){0};
    return packed;
}
