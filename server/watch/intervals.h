/*
 * intervals.h - a set of key ranges. It finds the ranges that contain a key, in
 * O(log n) for each of them. The set is an interval tree: a treap in the order
 * of (from, to), and each node has the greatest end of its subtree.
 *
 *          [b, f)             each node: a range
 *         /      \            end: the greatest end in its subtree
 *     [a, z)    [c, d)
 *
 * A search for e enters a subtree only if its greatest end is above e. The
 * caller stores equal ranges once, so ten thousand watchers of one key are one
 * match. Not thread-safe.
 */
#ifndef PAWL_INTERVALS_H
#define PAWL_INTERVALS_H

#include "proto/base/base.h"

/* The first member of the caller's struct. Borrowed while it is in the set. */
struct interval_node {
    struct slice from, to; /* [from, to); to.data == NULL: no end */
    /*
     * This field and the following ones are private to the set. end is the
     * greatest `to` in the subtree.
     */
    struct slice end;
    /* The treap priority: no child has a higher one. */
    uint64_t priority;
    struct interval_node *left, *right;
};

struct intervals {
    struct interval_node *root; /* NULL: empty */
};

/* The node with exactly this range, or NULL. */
struct interval_node *intervals_find(const struct intervals *s,
                                     struct slice from, struct slice to);
/* The set must not contain an equal range. */
void intervals_insert(struct intervals *s, struct interval_node *node);
void intervals_remove(struct intervals *s, struct interval_node *node);
/* Call visit for each range that contains key. visit must not change the set.
 */
void intervals_visit(const struct intervals *s, struct slice key,
                     void (*visit)(void *context, struct interval_node *node),
                     void *context);

/* Call visit for each range. */
void intervals_visit_all(const struct intervals *s,
                         void (*visit)(void *context,
                                       struct interval_node *node),
                         void *context);

#endif
