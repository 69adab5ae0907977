/*
 * sorter.h - a heapsort in steps: each call takes O(log n), so a million items
 * are sorted without a pause of the main loop.
 *
 *     sorter_add() ...    with a limit, sorter_drop() after each item beyond it
 *     sorter_next() ...   while sorter_count() is above 0
 */
#ifndef PAWL_SORTER_H
#define PAWL_SORTER_H

#include <stddef.h>

/* The work (task.h) of one call, for an item that is compared quickly. */
#define SORTER_WORK 2

/* Zero but for compare and context. The items are borrowed. */
struct sorter {
    /* As for qsort_r() of an array of pointers to the items. */
    int (*compare)(const void *a, const void *b, void *context);
    void *context;
    /* [0, n_heap) is a heap with the last item on top; the others are sorted,
     * and those before n_taken were returned. */
    void **items;
    size_t n, capacity, n_heap, n_taken;
};

void sorter_release(struct sorter *s);
/* The items that were added and not returned yet. */
size_t sorter_count(const struct sorter *s);

/* Not after sorter_next(). */
void sorter_add(struct sorter *s, void *item);
/* Remove and return the last item in the order. Not after sorter_next(). */
void *sorter_drop(struct sorter *s);
/* Remove and return the first item. NULL: it is not known yet; call again. */
void *sorter_next(struct sorter *s);
/* Remove and return any item, in O(1), for a sort that is given up. */
void *sorter_discard(struct sorter *s);

#endif
