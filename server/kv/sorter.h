/*
 * sorter.h - a heapsort incrementally: each call takes O(log n), so a million
 * items are sorted without blocking the main loop.
 *
 *     sorter_add() ...    with a limit, sorter_drop() after each item beyond it
 *     sorter_next() ...   while sorter_count() is above 0
 */
#ifndef PAWL_SORTER_H
#define PAWL_SORTER_H

#include <stddef.h>

/* The work (task.h) of one call, for an item that is compared quickly. */
#define SORTER_WORK 2

/* The caller sets compare and context, and leaves the rest zero. The items are
 * borrowed. */
struct sorter {
    /*
     * Compares two items. As with qsort_r(), a and b point to elements of
     * `items`.
     */
    int (*compare)(const void *a, const void *b, void *context);
    void *context;
    /* items[0, n_heap) is a heap with the greatest item on top. The remaining
     * items are sorted, and those before n_taken were already returned. */
    void **items;
    size_t n, capacity, n_heap, n_taken;
};

void sorter_release(struct sorter *s);
/* The number of items that were added and not returned yet. */
size_t sorter_count(const struct sorter *s);

/* Add an item. This is not allowed after sorter_next(). */
void sorter_add(struct sorter *s, void *item);
/* Remove and return the greatest item. This is not allowed after
 * sorter_next(). */
void *sorter_drop(struct sorter *s);
/* Remove and return the smallest item. Returns NULL while sorting is not
 * finished; then call it again. */
void *sorter_next(struct sorter *s);
/* Remove and return any item, in O(1), for a sort that is abandoned. */
void *sorter_discard(struct sorter *s);

#endif
