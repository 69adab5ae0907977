/*
 * changes.c - lists the changes of a range, using the positions that each
 * record keeps. Records are visited in key order, but the list is in the order
 * of revisions. So a walk collects the changes with the lowest revisions: each
 * step merges what it found into the list. When the list is full, its later
 * half is dropped, and the walk continues with lower revisions only. The limit
 * of the list follows the number of records, so that each is visited only a few
 * times, however many walks are needed.
 */
#include "server/kv/changes.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/kv/internal.h"

/* The first list is limited to about LIST_INITIAL changes. If their keys exceed
 * LIST_KEY_BYTES, the limit is lowered, but not below LIST_MIN. */
#define LIST_INITIAL 8192
#define LIST_MIN 8
#define LIST_KEY_BYTES ((size_t)4 << 20)
/* A later list has space for this fraction of the records. At LIST_MAX, a merge
 * takes about 10 ms. */
#define RECORDS_PER_CHANGE 8
#define LIST_MAX ((size_t)1 << 18)
/* A merge moves much of the list, so it waits until this fraction is new. */
#define SORTED_PER_NEW 16
#define STEP_WORK 512
#define CHANGES_PER_UNIT 8

void changes_init(struct changes *c, struct slice key, struct slice end,
                  bool open, int64_t from, int64_t to)
{
    *c = (struct changes){.open = open, .from = from, .to = to};
    buffer_append(&c->key, key.data, key.size);
    buffer_append(&c->end, end.data, end.size);
    c->max = LIST_INITIAL;
    c->key_bytes_max = LIST_KEY_BYTES;
    arena_init(&c->arena);
}

void changes_continue(struct changes *c, int64_t to, size_t spare_bytes)
{
    /* A full list has twice c->max changes, and twice that capacity. */
    size_t affordable = spare_bytes / (4 * sizeof(c->list[0]));

    c->from = c->to + 1;
    c->to = to;
    c->max = MIN(c->n_visited / RECORDS_PER_CHANGE, MIN(affordable, LIST_MAX));
    c->max = MAX(c->max, LIST_INITIAL);
    c->key_bytes_max = c->max > LIST_INITIAL ? MAX(spare_bytes, LIST_KEY_BYTES)
                                             : LIST_KEY_BYTES;
    c->next.size = c->n = c->n_sorted = c->n_removed = c->n_visited = 0;
    free(c->list);
    c->list = nullptr;
    c->capacity = 0;
    arena_reset(&c->arena);
}

void changes_release(struct changes *c)
{
    buffer_release(&c->key);
    buffer_release(&c->end);
    buffer_release(&c->next);
    arena_release(&c->arena);
    free(c->list);
    c->list = nullptr;
}

size_t changes_bytes(const struct changes *c)
{
    return c->key.capacity + c->end.capacity + c->next.capacity +
           c->capacity * sizeof(c->list[0]) + c->arena.bytes;
}

/* ---- the list ------------------------------------------------------------ */

static int compare(const void *a, const void *b)
{
    const struct change *x = a, *y = b;
    int order = order_of(x->mod_revision, y->mod_revision);

    return order != 0 ? order : order_of(x->sub, y->sub);
}

/* Sort the changes from n_sorted on, and merge them with those before. The
 * changes of one large delete arrive in order, so none of them moves. */
static void merge(struct changes *c, size_t n_sorted)
{
    size_t n_new = c->n - n_sorted;
    struct change *new;

    if (n_new == 0) {
        return;
    }
    new = mem_realloc(nullptr, n_new, sizeof(new[0]));
    memcpy(new, c->list + n_sorted, n_new * sizeof(new[0]));
    qsort(new, n_new, sizeof(new[0]), compare);
    for (size_t at = c->n; n_new > 0;) {
        bool is_old_later = n_sorted > 0 && compare(&c->list[n_sorted - 1],
                                                    &new[n_new - 1]) > 0;

        c->list[--at] = is_old_later ? c->list[--n_sorted] : new[--n_new];
    }
    free(new);
}

static void free_removed_keys(struct changes *c)
{
    struct arena old = c->arena;

    arena_init(&c->arena);
    for (size_t i = 0; i < c->n; i++) {
        struct slice *key = &c->list[i].key;

        key->data = arena_copy(&c->arena, key->data, key->size);
    }
    arena_release(&old);
    c->n_removed = 0;
}

/*
 * Limit the size of the sorted list by lowering c->to, the last revision that
 * this walk collects. The list must have all changes up to c->to, so a revision
 * is kept or dropped as a whole; a later walk collects the dropped ones.
 */
static void prune(struct changes *c)
{
    /* With long keys, the list counts as full at its present length. */
    if (c->arena.bytes > c->key_bytes_max && c->n / 2 < c->max) {
        c->max = c->n / 2 > LIST_MIN ? c->n / 2 : LIST_MIN;
    }
    /* A full list has twice c->max changes. Keep its first half. */
    if (c->n >= 2 * c->max && c->list[c->max - 1].mod_revision < c->to) {
        c->to = c->list[c->max - 1].mod_revision;
    }
    /* add_changes() may have lowered c->to as well. */
    while (c->n > 0 && c->list[c->n - 1].mod_revision > c->to) {
        c->n--;
        c->n_removed++;
    }
    /* Freeing copies the remaining keys, so wait until half are dropped. */
    if (c->n_removed > 0 && c->n_removed >= c->n) {
        free_removed_keys(c);
    }
}

static void add(struct changes *c, struct revision change, struct slice key)
{
    ARRAY_PUSH(c->list, c->n, c->capacity,
               (struct change){
                   .mod_revision = change.mod_revision,
                   .sub = change.sub,
                   .deleted = change.deleted,
                   .key = key,
               });
}

/* Add the changes of r between c->from and c->to to the list. Returns the
 * work. */
static size_t add_changes(struct changes *c, const struct record *r)
{
    uint32_t n = record_n_older(r) + 1,
             first = record_first_from(r, c->from, 0);
    struct slice key = {nullptr, 0};
    size_t n_before = c->n;

    for (uint32_t i = first; i < n && record_change(r, i).mod_revision <= c->to;
         i++) {
        /* Lower c->to, because the changes of this key alone fill the list. */
        if (i - first >= c->max) {
            c->to = record_change(r, i).mod_revision - 1;
            break;
        }
        if (key.data == nullptr) {
            key.size = r->item.key_size;
            key.data = arena_copy(&c->arena, r->key, key.size);
        }
        add(c, record_change(r, i), key);
    }
    return 1 + key.size / 1024 + (c->n - n_before) / CHANGES_PER_UNIT;
}

/* ---- the walk ------------------------------------------------------------ */

/* Returns true if r is not NULL, and is before the end of the key range. */
static bool is_within(const struct changes *c, const struct record *r)
{
    return r != nullptr &&
           (c->open ||
            slice_compare(record_key(r), slice_of_buffer(&c->end)) < 0);
}

bool changes_walk(struct changes *c, const struct kv *kv, size_t *work)
{
    struct index_cursor cursor;
    struct record *r = (struct record *)index_seek_touched(
        kv->index, slice_of_buffer(c->next.size > 0 ? &c->next : &c->key),
        c->from, &cursor);
    size_t end = *work + STEP_WORK;

    while (is_within(c, r) && *work < end) {
        *work += add_changes(c, r);
        c->n_visited++;
        r = (struct record *)index_next(&cursor);
    }
    if (!is_within(c, r) ||
        c->n - c->n_sorted >= c->n_sorted / SORTED_PER_NEW) {
        merge(c, c->n_sorted);
        prune(c);
        c->n_sorted = c->n;
    }
    if (!is_within(c, r)) {
        return false;
    }
    c->next.size = 0;
    buffer_append(&c->next, r->key, r->item.key_size);
    return true;
}

/* ---- the pair of a change ------------------------------------------------ */

bool record_find_put(const struct kv *kv, const struct record *r, uint32_t i,
                     Mvccpb__KeyValue *pair)
{
    const struct replaced *p;
    struct revision by;

    if (i == record_n_older(r)) {
        record_pair(r, pair);
        return !r->is_cold;
    }
    mvccpb__key_value__init(pair);
    pair->key = (ProtobufCBinaryData){r->item.key_size, (uint8_t *)r->key};
    pair->mod_revision = record_change(r, i).mod_revision;
    by = record_change(r, i + 1);
    p = replaced_find(kv, by.mod_revision, by.sub);
    if (p != nullptr) {
        pair->create_revision = p->create_revision;
        pair->version = p->version;
        pair->lease = p->lease;
        pair->value = (ProtobufCBinaryData){p->value_size, p->value};
    }
    return p != nullptr;
}

/* Returns the record of key, and sets *i to the number of the change in it.
 * Returns NULL if the key has no change at this position. */
static const struct record *find_change(const struct kv *kv, struct slice key,
                                        int64_t mod_revision, uint32_t sub,
                                        uint32_t *i)
{
    const struct record *r = record_find(kv, key);

    *i = r != nullptr ? record_first_from(r, mod_revision, sub) : 0;
    if (r == nullptr || *i > record_n_older(r) ||
        record_change(r, *i).mod_revision != mod_revision ||
        record_change(r, *i).sub != sub) {
        return nullptr;
    }
    return r;
}

bool kv_find_put(const struct kv *kv, struct slice key, int64_t mod_revision,
                 uint32_t sub, Mvccpb__KeyValue *pair)
{
    uint32_t i;
    const struct record *r = find_change(kv, key, mod_revision, sub, &i);

    /* r is NULL if the change was compacted meanwhile. */
    return r != nullptr && record_find_put(kv, r, i, pair);
}

bool kv_has_change(const struct kv *kv, struct slice key, int64_t mod_revision,
                   uint32_t sub)
{
    uint32_t i;

    return find_change(kv, key, mod_revision, sub, &i) != nullptr;
}

bool kv_find_previous(const struct kv *kv, struct slice key,
                      int64_t mod_revision, int64_t *previous, uint32_t *sub)
{
    const struct record *r = record_find(kv, key);
    uint32_t i = r != nullptr ? record_first_from(r, mod_revision, 0) : 0;
    struct revision change;

    if (i == 0) {
        return false;
    }
    change = record_change(r, i - 1);
    *previous = change.mod_revision;
    *sub = change.sub;
    return !change.deleted;
}
