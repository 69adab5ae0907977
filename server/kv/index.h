/*
 * index.h - an ordered index of byte strings that can count: a B+tree. Its
 * inner nodes have the number of live items below each child.
 *
 * So the number of live items in an interval takes O(log n), and a walk over
 * live items skips dead ones by whole subtrees. The caller embeds the items in
 * its own records and owns them. Iteration is in key order, so it is the same
 * on all members. Not thread-safe.
 */
#ifndef PAWL_INDEX_H
#define PAWL_INDEX_H

#include "proto/base/base.h"

struct index;
struct index_node;

/* The first member of the caller's record. key must not change while the item
 * is in the index. */
struct index_item {
    const uint8_t *key;
    uint32_t key_size;
    /* 0 or 1. Set before index_insert(), then only by index_set_live(). */
    uint32_t live;
};

struct index *index_new(void);
/* free_item, if not NULL, is called for every item. The index may be NULL. */
void index_free(struct index *ix, void (*free_item)(void *item));

/* The item with this key, live or not; NULL if there is none. */
struct index_item *index_find(const struct index *ix, struct slice key);
/* The index must not have an item with this key. */
void index_insert(struct index *ix, struct index_item *item);
/* The index must have the item. The item is not freed. */
void index_remove(struct index *ix, struct index_item *item);
void index_set_live(struct index *ix, struct index_item *item, uint32_t live);

/*
 * Record that the item changed at `time`, which may be any number that never
 * decreases. A node keeps the newest time below each child, so a search for
 * recently changed items skips most of the tree.
 */
void index_touch(struct index *ix, const struct index_item *item, int64_t time);

size_t index_count(const struct index *ix); /* live items */

/* Returns the number of live items whose key is less than key. */
size_t index_rank(const struct index *ix, struct slice key);

/*
 * An estimate of the memory of the index and its items, if each item is a block
 * of item_bytes and its key. It does not depend on the order of insertions.
 */
size_t index_memory_bytes(const struct index *ix, size_t item_bytes);

/* A walk in key order. Any change to the index invalidates it, except
 * index_set_live(). */
#define INDEX_HEIGHT_MAX 16
/* A position in the B-tree: the path from the root to an item. */
struct index_cursor {
    struct {
        const struct index_node *node;
        unsigned slot;
    } level[INDEX_HEIGHT_MAX];
    unsigned depth;
    /* Skip the items that are not live. */
    bool live_only;
    /* Skip the subtrees that have no change at this time or later. */
    int64_t since;
};

/* index_seek() returns the first item >= from, and index_next() the following
 * ones. Both return NULL at the end. */
struct index_item *index_seek(const struct index *ix, struct slice from,
                              bool live_only, struct index_cursor *c);
struct index_item *index_next(struct index_cursor *c);
/* As index_seek(), for a walk over all items that were touched at the time
 * since or later. The walk may return other items too. */
struct index_item *index_seek_touched(const struct index *ix, struct slice from,
                                      int64_t since, struct index_cursor *c);

/*
 * Set the function that returns when a live item was created; index_oldest()
 * needs it. Call this before the first insertion. After an item was inserted or
 * has become live, the caller must call index_touch().
 */
void index_set_created(struct index *ix,
                       int64_t (*created)(const struct index_item *item));
/*
 * Returns the live item in [from, to) that was created first, or NULL if there
 * is none. Among items of the same age, the lowest key wins. If to is NULL, the
 * range has no end. It takes O(log n), except that each deletion may make one
 * later search visit more nodes.
 */
struct index_item *index_oldest(struct index *ix, struct slice from,
                                const struct slice *to);

/* Assert the invariants that index.c lists, in O(n). For tests. */
void index_check(const struct index *ix);

#endif
