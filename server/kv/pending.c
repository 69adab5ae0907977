/*
 * pending.c - large deletes: they take effect at once and are written into the
 * records later, a bounded number of keys at a time.
 *
 *     keys in the index    a   b   c   d   e   f   g     all with a value
 *     pending delete              [c ......... f]        at revision 7
 *     their tombstones             7.0 7.1 7.2 7.3
 *
 * Every record from first to last that is live in the index is deleted by this
 * revision, in key order. So the place of each tombstone is fixed when the
 * delete is applied, and it makes no difference when it is written: by
 * pending_write(), or before a put to that key, which splits the range (a put
 * to e leaves c to d and f). Until then record_is_live() tells such records
 * from live ones, and counts and walks leave them out.
 */
#include <stdlib.h>

#include "server/kv/internal.h"

/* With more adjacent deletes, a search for the last one is faster. */
#define SKIPS_MAX 16

static struct slice key_of(const struct record *r)
{
    return (struct slice){r->item.key, r->item.key_size};
}

/* The first pending delete whose last key is at or after key. */
static struct pending_delete *seek(const struct kv *kv, struct slice key,
                                   struct index_cursor *c)
{
    return (struct pending_delete *)index_seek(kv->pending_by_key, key, false,
                                               c);
}

struct pending_delete *pending_after(const struct kv *kv, struct slice key)
{
    struct index_cursor c;

    return seek(kv, key, &c);
}

struct pending_delete *pending_of(const struct kv *kv, struct slice key)
{
    struct index_cursor c;
    struct pending_delete *p;

    if (TAILQ_EMPTY(&kv->pending)) {
        return NULL;
    }
    p = seek(kv, key, &c);
    return p != NULL && slice_compare(key_of(p->first), key) <= 0 ? p : NULL;
}

bool record_is_live(const struct kv *kv, const struct record *r)
{
    return r->item.live && pending_of(kv, key_of(r)) == NULL;
}

bool record_is_live_at(const struct kv *kv, const struct record *r,
                       const struct moment *m)
{
    const struct pending_delete *p =
        r->item.live ? pending_of(kv, key_of(r)) : NULL;

    /* A moment is between two operations, so a delete is either before or after
     * it. */
    return r->item.live && (p == NULL || !is_before(p->revision, p->sub, m));
}

/* The number of p's keys that are less than key. */
static size_t keys_below(const struct kv *kv, const struct pending_delete *p,
                         struct slice key)
{
    if (slice_compare(key, key_of(p->first)) <= 0) {
        return 0;
    }
    if (slice_compare(key, key_of(p->last)) > 0) {
        return p->n;
    }
    return index_rank(kv->index, key) - index_rank(kv->index, key_of(p->first));
}

/* The same for all pending deletes. */
static size_t all_below(const struct kv *kv, struct slice key)
{
    const struct pending_delete *p = pending_after(kv, key);

    return index_rank(kv->pending_by_key, key) +
           (p != NULL ? keys_below(kv, p, key) : 0);
}

size_t pending_count(const struct kv *kv, struct slice from,
                     const struct slice *to)
{
    if (TAILQ_EMPTY(&kv->pending)) {
        return 0;
    }
    return (to != NULL ? all_below(kv, *to) : index_count(kv->pending_by_key)) -
           all_below(kv, from);
}

size_t pending_count_after(const struct kv *kv, struct slice from,
                           const struct slice *to, const struct moment *m)
{
    struct index_cursor c;
    size_t n = 0;

    for (const struct pending_delete *p = seek(kv, from, &c);
         p != NULL && (to == NULL || slice_compare(key_of(p->first), *to) < 0);
         p = (struct pending_delete *)index_next(&c)) {
        if (!is_before(p->revision, p->sub, m)) {
            n += (to == NULL ? p->n : keys_below(kv, p, *to)) -
                 keys_below(kv, p, from);
        }
    }
    return n;
}

/* The number of keys before p that are not deleted. */
static size_t live_before(const struct kv *kv, const struct pending_delete *p)
{
    return index_rank(kv->index, key_of(p->first)) -
           index_rank(kv->pending_by_key, key_of(p->last));
}

static const struct pending_delete *at(const struct kv *kv, size_t rank)
{
    return (struct pending_delete *)index_at(kv->pending_by_key, rank);
}

/* The last pending delete that follows p without a live key in between. */
static const struct pending_delete *
last_adjacent(const struct kv *kv, const struct pending_delete *p)
{
    size_t low = index_rank(kv->pending_by_key, key_of(p->last));
    size_t high = index_count(kv->pending_by_key), live = live_before(kv, p);

    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;

        if (live_before(kv, at(kv, middle)) == live) {
            low = middle;
        } else {
            high = middle;
        }
    }
    return at(kv, low);
}

struct record *pending_skip(const struct kv *kv, struct record *r,
                            struct index_cursor *c)
{
    const struct pending_delete *p;
    unsigned n = 0;

    while (r != NULL && (p = pending_of(kv, key_of(r))) != NULL) {
        if (++n > SKIPS_MAX) {
            p = last_adjacent(kv, p);
        }
        (void)index_seek(kv->index, key_of(p->last), true, c);
        r = (struct record *)index_next(c);
    }
    return r;
}

/* ---- adding -------------------------------------------------------------- */

/* before: NULL for a new delete, which is the newest. */
static void add(struct kv *kv, const struct pending_delete *content,
                struct pending_delete *before)
{
    struct pending_delete *p = mem_alloc(1, sizeof(*p));

    ASSERT(content->n > 0);
    *p = *content;
    p->item = (struct index_item){p->last->item.key, p->last->item.key_size,
                                  .live = (uint32_t)p->n};
    index_insert(kv->pending_by_key, &p->item);
    if (before != NULL) {
        TAILQ_INSERT_BEFORE(before, p, link);
    } else {
        TAILQ_INSERT_TAIL(&kv->pending, p, link);
    }
}

static void drop(struct kv *kv, struct pending_delete *p)
{
    index_remove(kv->pending_by_key, &p->item);
    TAILQ_REMOVE(&kv->pending, p, link);
    free(p);
}

/* The end of the range that starts at r: the end of the interval, or the start
 * of an older pending delete. */
static size_t end_rank(const struct kv *kv, const struct interval *i,
                       const struct record *r)
{
    size_t end =
        i->open ? index_count(kv->index) : index_rank(kv->index, i->to);
    struct index_cursor c;
    const struct pending_delete *p = seek(kv, key_of(r), &c);
    size_t start = p != NULL ? index_rank(kv->index, key_of(p->first)) : end;

    return start < end ? start : end;
}

void pending_add(struct kv *kv, const struct interval *interval,
                 int64_t revision, uint32_t sub)
{
    struct interval rest = *interval;
    struct index_cursor c;
    struct record *r;

    while ((r = interval_first(kv, &rest, true, &c)) != NULL) {
        size_t start = index_rank(kv->index, key_of(r));
        size_t end = end_rank(kv, &rest, r);
        struct pending_delete p = {
            .first = r,
            .last = (struct record *)index_at(kv->index, end - 1),
            .n = end - start,
            .revision = revision,
            .sub = sub,
        };

        add(kv, &p, NULL);
        sub += (uint32_t)p.n;
        rest.from = key_of(p.last);
    }
}

/* ---- writing the tombstones ---------------------------------------------- */

void pending_split(struct kv *kv, struct slice key)
{
    struct pending_delete *p = pending_of(kv, key);
    struct pending_delete left, right;
    struct record *r;
    size_t rank;
    bool deletes;

    if (p == NULL) {
        return;
    }
    r = (struct record *)index_find(kv->index, key);
    deletes = r != NULL && r->item.live;
    rank = index_rank(kv->index, key);
    left = right = *p;
    left.n = keys_below(kv, p, key);
    right.n = p->n - left.n - deletes;
    right.sub = p->sub + (uint32_t)(left.n + deletes);
    if (left.n > 0) {
        left.last = (struct record *)index_at(kv->index, rank - 1);
        add(kv, &left, p);
    }
    if (right.n > 0) {
        p->first = (struct record *)index_at(kv->index, rank + deletes);
        p->n = right.n;
        p->sub = right.sub;
        index_set_live(kv->pending_by_key, &p->item, (uint32_t)p->n);
    } else {
        drop(kv, p);
    }
    if (deletes) {
        record_delete(kv, r, left.revision, left.sub + (uint32_t)left.n);
    }
}

size_t pending_write(struct kv *kv, size_t n_max)
{
    struct pending_delete *p;
    size_t n = 0;

    while (n < n_max && (p = TAILQ_FIRST(&kv->pending)) != NULL) {
        struct index_cursor c;
        struct record *r =
            (struct record *)index_seek(kv->index, key_of(p->first), true, &c);

        for (; n < n_max && p->n > 0; n++) {
            struct record *following = (struct record *)index_next(&c);

            record_delete(kv, r, p->revision, p->sub);
            p->sub++;
            p->n--;
            p->first = r = following;
        }
        index_set_live(kv->pending_by_key, &p->item, (uint32_t)p->n);
        if (p->n == 0) {
            drop(kv, p);
        }
    }
    return n;
}
