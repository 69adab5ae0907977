/*
 * indexnode.h - the nodes of the index, for index.c and firstcreated.c.
 */
#ifndef PAWL_INDEXNODE_H
#define PAWL_INDEXNODE_H

#include "server/kv/index.h"

/* The maximum number of items or children in a B-tree node. */
#define SLOTS 64u

struct index_node {
    /* The number of slots in use. */
    uint16_t n;
    bool leaf;
    uint32_t skip; /* all keys here share their first skip bytes, or more */
    /*
     * For each slot, the key bytes that follow the shared prefix, so that most
     * comparisons need not load the key.
     */
    uint32_t hint[SLOTS];
    /*
     * In a leaf, the items. In an inner node, the smallest item below each
     * child.
     */
    struct index_item *item[SLOTS];
};

/*
 * Bounds on the times of all items below a child. A deletion may leave
 * `created` too low. That only makes a search slower, and index_oldest()
 * corrects it.
 */
struct bounds {
    int64_t touched; /* no change is newer */
    int64_t created; /* no live item is older */
};

struct inner {
    struct index_node node; /* must be first, for casts */
    struct index_node *child[SLOTS];
    /* The number of live items below each child. */
    uint32_t live[SLOTS];
    struct bounds bounds[SLOTS];
};

struct index {
    struct index_node *root;
    /* The number of live items. */
    size_t live;

    /* Number and total key size of all items, live or not. */
    size_t n_items, key_bytes;

    struct bounds bounds; /* of all items */
    /*
     * Returns the creation time of an item, for index_oldest(). NULL if unused.
     */
    int64_t (*created)(const struct index_item *item);
};

static inline struct inner *inner_of(struct index_node *n)
{
    ASSERT(!n->leaf);
    return (struct inner *)n;
}

static inline const struct inner *inner_of_const(const struct index_node *n)
{
    ASSERT(!n->leaf);
    return (const struct inner *)n;
}

static inline struct slice item_key(const struct index_item *item)
{
    return (struct slice){item->key, item->key_size};
}

static inline uint32_t slot_live(const struct index_node *n, unsigned slot)
{
    return n->leaf ? n->item[slot]->live : inner_of_const(n)->live[slot];
}

/* Returns the first slot whose item is >= key. *equal is set if the two keys
 * are equal. */
unsigned index_node_lower_bound(const struct index_node *n, struct slice key,
                                bool *equal);
/* Returns the slot of the child of an inner node under which key belongs. */
unsigned index_node_child(const struct index_node *n, struct slice key);
/* Returns a lower bound on the creation time of the live items below n. */
int64_t index_node_created(const struct index *ix, const struct index_node *n);

#endif
