/*
 * sorter.c - see sorter.h.
 */
#include "server/kv/sorter.h"

#include <stdlib.h>

#include "proto/base/array.h"

void sorter_release(struct sorter *s)
{
    free(s->items);
    *s = (struct sorter){};
}

size_t sorter_count(const struct sorter *s)
{
    return s->n - s->n_taken;
}

static bool is_before(const struct sorter *s, void *a, void *b)
{
    return s->compare(&a, &b, s->context) < 0;
}

/* Insert item into the heap, at the free position i or above it. */
static void sift_up(struct sorter *s, size_t i, void *item)
{
    for (; i > 0 && is_before(s, s->items[(i - 1) / 2], item);
         i = (i - 1) / 2) {
        s->items[i] = s->items[(i - 1) / 2];
    }
    s->items[i] = item;
}

void sorter_add(struct sorter *s, void *item)
{
    ASSERT(s->n_heap == s->n && s->n_taken == 0);
    ARRAY_PUSH(s->items, s->n, s->capacity, item);
    sift_up(s, s->n_heap++, item);
}

/* Move the top of the heap to the front of the sorted items. The hole sifts
 * down to a leaf, which takes one comparison for each level. */
static void sort_one(struct sorter *s)
{
    void *top = s->items[0], *leaf = s->items[--s->n_heap];
    size_t i = 0;

    for (size_t child = 1; child < s->n_heap; child = 2 * i + 1) {
        child += child + 1 < s->n_heap &&
                 is_before(s, s->items[child], s->items[child + 1]);
        s->items[i] = s->items[child];
        i = child;
    }
    sift_up(s, i, leaf);
    s->items[s->n_heap] = top;
}

void *sorter_drop(struct sorter *s)
{
    ASSERT(s->n > 0 && s->n_heap == s->n);
    sort_one(s);
    return s->items[--s->n];
}

void *sorter_next(struct sorter *s)
{
    ASSERT(sorter_count(s) > 0);
    if (s->n_heap > 0) {
        sort_one(s);
        return nullptr;
    }
    return s->items[s->n_taken++];
}

void *sorter_discard(struct sorter *s)
{
    ASSERT(sorter_count(s) > 0);
    return s->items[--s->n];
}
