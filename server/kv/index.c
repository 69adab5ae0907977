/*
 * index.c - a counted B+tree.
 *
 *            inner:  item[0]  item[1]  item[2]      the smallest item below ...
 *                    child[0] child[1] child[2]     ... each child
 *                    live[0]  live[1]  live[2]      live items below it
 *                    bounds[0] ...                  no change below is newer,
 *                       |                           no live item is older
 *            leaf:   item[0]  item[1]  ...          the items themselves
 *
 * All leaves are at the same depth. An inner node repeats the smallest item of
 * each child instead of keeping separators for them: no key is copied, and an
 * insertion or removal updates these items on its way back to the root.
 *
 * Items are scattered in memory, so a binary search that read them would have
 * six cache misses in each node. A node therefore keeps a "hint" for every key:
 * the four bytes after the prefix that all its keys share (skip). The search
 * compares hints, and reads an item only if they are equal.
 *
 * Invariants, which index_check() asserts: The keys of a node are strictly
 * ascending and share its first skip bytes, and each hint matches its key. Only
 * the root may be empty, and all leaves are at the same depth. For each child,
 * an inner node has the smallest item and the exact number of live items. No
 * live item was created before the bound that any of its ancestors has for it.
 */
#include "server/kv/index.h"

#include <stdlib.h>
#include <string.h>

#include "server/kv/indexnode.h"

/* A node with fewer items after a removal is merged with a neighbour, or takes
 * items from it. The root is exempt. */
#define SLOTS_MIN (SLOTS / 4)
#define MALLOC_OVERHEAD 16 /* average bytes that malloc adds to a block */
#define CACHE_LINE_BYTES 64
/*
 * In a large store an item is rarely in the CPU cache. A walk prefetches the
 * item that is this many slots ahead, so that it does not wait for each item in
 * turn.
 */
#define PREFETCH_ITEMS 8

static struct index_node *node_new(bool leaf)
{
    struct index_node *n =
        mem_alloc(1, leaf ? sizeof(struct index_node) : sizeof(struct inner));

    n->leaf = leaf;
    return n;
}

struct index *index_new(void)
{
    struct index *ix = mem_alloc(1, sizeof(*ix));

    ix->root = node_new(true);
    ix->bounds.created = INT64_MAX;
    return ix;
}

void index_set_created(struct index *ix,
                       int64_t (*created)(const struct index_item *item))
{
    ix->created = created;
}

static void node_free(struct index_node *n, void (*free_item)(void *item))
{
    for (unsigned i = 0; i < n->n; i++) {
        if (!n->leaf) {
            node_free(inner_of(n)->child[i], free_item);
        } else if (free_item != nullptr) {
            free_item(n->item[i]);
        }
    }
    free(n);
}

void index_free(struct index *ix, void (*free_item)(void *item))
{
    if (ix == nullptr) {
        return;
    }
    node_free(ix->root, free_item);
    free(ix);
}

/* ---- finding ------------------------------------------------------------- */

/* Returns the hint of a key: its four bytes after the prefix, as a number that
 * sorts as they do. */
static uint32_t hint_of(struct slice key, uint32_t skip)
{
    uint32_t hint = 0;

    ASSERT(key.size >= skip);
    for (size_t i = skip; i < (size_t)skip + 4; i++) {
        hint = hint << 8 | (i < key.size ? key.data[i] : 0U);
    }
    return hint;
}

/* Compare key with the prefix that all keys of the node share. */
static int compare_prefix(const struct index_node *n, struct slice key)
{
    size_t shared = key.size < n->skip ? key.size : n->skip;
    int order = shared > 0 ? memcmp(key.data, n->item[0]->key, shared) : 0;

    return order == 0 && key.size < n->skip ? -1 : order;
}

/*
 * Compare the item at slot with key, which must start with the prefix that all
 * keys of the node share.
 */
static int compare_slot(const struct index_node *n, unsigned slot,
                        struct slice key, uint32_t hint)
{
    if (n->hint[slot] != hint) {
        return n->hint[slot] < hint ? -1 : 1;
    }
    return slice_compare(item_key(n->item[slot]), key);
}

unsigned index_node_lower_bound(const struct index_node *n, struct slice key,
                                bool *equal)
{
    unsigned low = 0, high = n->n;
    int prefix = n->n > 0 ? compare_prefix(n, key) : 0;
    uint32_t hint;

    *equal = false;
    if (n->n == 0 || prefix != 0) {
        return prefix > 0 ? n->n : 0;
    }
    hint = hint_of(key, n->skip);
    while (low < high) {
        unsigned middle = (low + high) / 2;
        int order = compare_slot(n, middle, key, hint);

        if (order == 0) {
            *equal = true;
            return middle;
        }
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

unsigned index_node_child(const struct index_node *n, struct slice key)
{
    bool equal;
    unsigned slot = index_node_lower_bound(n, key, &equal);

    return equal || slot == 0 ? slot : slot - 1;
}

/* Prefetch a whole node. Otherwise a search would wait for its cache lines one
 * after the other. */
static void prefetch_node(const struct index_node *n)
{
    for (size_t at = 0; at < sizeof(*n); at += CACHE_LINE_BYTES) {
        __builtin_prefetch((const char *)n + at);
    }
}

struct index_item *index_find(const struct index *ix, struct slice key)
{
    const struct index_node *n = ix->root;
    bool equal;
    unsigned slot;

    while (!n->leaf) {
        n = inner_of_const(n)->child[index_node_child(n, key)];
        prefetch_node(n);
    }
    slot = index_node_lower_bound(n, key, &equal);
    return equal ? n->item[slot] : nullptr;
}

size_t index_count(const struct index *ix)
{
    return ix->live;
}

size_t index_rank(const struct index *ix, struct slice key)
{
    const struct index_node *n = ix->root;
    size_t rank = 0;
    unsigned slot;
    bool equal;

    while (!n->leaf) {
        const struct inner *in = inner_of_const(n);

        slot = index_node_child(n, key);
        for (unsigned i = 0; i < slot; i++) {
            rank += in->live[i];
        }
        n = in->child[slot];
    }
    slot = index_node_lower_bound(n, key, &equal);
    for (unsigned i = 0; i < slot; i++) {
        rank += n->item[i]->live;
    }
    return rank;
}

/* ---- walking ------------------------------------------------------------- */

/* True if the walk skips slot and all below it. */
static bool is_skipped(const struct index_cursor *c, const struct index_node *n,
                       unsigned slot)
{
    return (c->live_only && slot_live(n, slot) == 0) ||
           (!n->leaf && inner_of_const(n)->bounds[slot].touched < c->since);
}

/* Move the cursor to the next item that the walk returns. */
static struct index_item *cursor_settle(struct index_cursor *c)
{
    for (;;) {
        const struct index_node *n = c->level[c->depth].node;
        unsigned slot = c->level[c->depth].slot;

        while (slot < n->n && is_skipped(c, n, slot)) {
            slot++;
        }
        c->level[c->depth].slot = slot;
        if (slot == n->n) {
            if (c->depth == 0) {
                return nullptr;
            }
            c->depth--;
            c->level[c->depth].slot++;
        } else if (n->leaf) {
            if (slot + PREFETCH_ITEMS < n->n) {
                __builtin_prefetch(n->item[slot + PREFETCH_ITEMS]);
            }
            return n->item[slot];
        } else {
            c->depth++;
            ASSERT(c->depth < INDEX_HEIGHT_MAX);
            c->level[c->depth].node = inner_of_const(n)->child[slot];
            c->level[c->depth].slot = 0;
        }
    }
}

/* The caller has set live_only and since in the cursor. */
static struct index_item *seek(const struct index *ix, struct slice from,
                               struct index_cursor *c)
{
    const struct index_node *n = ix->root;
    bool equal;

    c->depth = 0;
    while (!n->leaf) {
        unsigned slot = index_node_child(n, from);

        c->level[c->depth].node = n;
        c->level[c->depth].slot = slot;
        c->depth++;
        ASSERT(c->depth < INDEX_HEIGHT_MAX);
        n = inner_of_const(n)->child[slot];
    }
    c->level[c->depth].node = n;
    c->level[c->depth].slot = index_node_lower_bound(n, from, &equal);
    return cursor_settle(c);
}

struct index_item *index_seek(const struct index *ix, struct slice from,
                              bool live_only, struct index_cursor *c)
{
    c->live_only = live_only;
    c->since = 0;
    return seek(ix, from, c);
}

struct index_item *index_seek_touched(const struct index *ix, struct slice from,
                                      int64_t since, struct index_cursor *c)
{
    c->live_only = false;
    c->since = since;
    return seek(ix, from, c);
}

struct index_item *index_next(struct index_cursor *c)
{
    if (c->level[c->depth].slot >= c->level[c->depth].node->n) {
        return nullptr;
    }
    c->level[c->depth].slot++;
    return cursor_settle(c);
}

/* ---- changing ------------------------------------------------------------ */

/* Returns the number of live items in the subtree. */
static uint32_t node_live(const struct index_node *n)
{
    uint32_t live = 0;

    for (unsigned i = 0; i < n->n; i++) {
        live += slot_live(n, i);
    }
    return live;
}

/* Recompute the shared prefix of the keys of n, and all hints. */
static void recompute_hints(struct index_node *n)
{
    struct slice first, last;
    uint32_t skip = 0;

    if (n->n == 0) {
        n->skip = 0;
        return;
    }
    first = item_key(n->item[0]);
    last = item_key(n->item[n->n - 1]);
    while (skip < first.size && skip < last.size &&
           first.data[skip] == last.data[skip]) {
        skip++;
    }
    n->skip = skip;
    for (unsigned i = 0; i < n->n; i++) {
        n->hint[i] = hint_of(item_key(n->item[i]), skip);
    }
}

/* Set the item at slot, and its hint. If its key does not have the shared
 * prefix of the node, all hints are recomputed. */
static void slot_set(struct index_node *n, unsigned slot,
                     struct index_item *item)
{
    const struct index_item *other = n->item[slot > 0 ? 0 : n->n - 1];

    n->item[slot] = item;
    if (n->n < 2 || item->key_size < n->skip ||
        memcmp(item->key, other->key, n->skip) != 0) {
        recompute_hints(n);
    } else {
        n->hint[slot] = hint_of(item_key(item), n->skip);
    }
}

/* Move count slots within a node or to another one. */
static void slots_move(struct index_node *to, unsigned to_slot,
                       struct index_node *from, unsigned from_slot,
                       unsigned count)
{
    ASSERT(to->leaf == from->leaf);
    ASSERT(to_slot + count <= SLOTS && from_slot + count <= SLOTS);
    memmove(to->item + to_slot, from->item + from_slot,
            count * sizeof(to->item[0]));
    memmove(to->hint + to_slot, from->hint + from_slot,
            count * sizeof(to->hint[0]));
    if (!to->leaf) {
        struct inner *t = inner_of(to), *f = inner_of(from);

        memmove(t->child + to_slot, f->child + from_slot,
                count * sizeof(t->child[0]));
        memmove(t->live + to_slot, f->live + from_slot,
                count * sizeof(t->live[0]));
        memmove(t->bounds + to_slot, f->bounds + from_slot,
                count * sizeof(t->bounds[0]));
    }
}

/* Makes a gap at this position, by shifting the later slots up. */
static void slot_open(struct index_node *n, unsigned slot)
{
    ASSERT(n->n < SLOTS && slot <= n->n);
    slots_move(n, slot + 1, n, slot, n->n - slot);
    n->item[slot] = nullptr; /* the caller sets the item */
    n->n++;
}

/* Removes the slot at this position, by shifting the later slots down. */
static void slot_close(struct index_node *n, unsigned slot)
{
    ASSERT(slot < n->n);
    slots_move(n, slot, n, slot + 1, n->n - slot - 1u);
    n->n--;
}

/* Update the smallest item of a child after that child changed. */
static void slot_update_min(struct inner *in, unsigned slot)
{
    struct index_item *first = in->child[slot]->item[0];

    ASSERT(in->child[slot]->n > 0);
    if (in->node.item[slot] != first) {
        slot_set(&in->node, slot, first);
    }
}

static void bounds_add(struct bounds *b, struct bounds other)
{
    b->touched = other.touched > b->touched ? other.touched : b->touched;
    b->created = other.created < b->created ? other.created : b->created;
}

/*
 * Items have moved between two neighbouring children, so give each child the
 * union of their bounds.
 */
static void share_bounds(struct inner *in, unsigned left)
{
    struct bounds *at = &in->bounds[left];

    bounds_add(&at[0], at[1]);
    at[1] = at[0];
}

/* Update the smallest item and the live count that an inner node keeps for a
 * child. */
static void slot_refresh(struct inner *in, unsigned slot)
{
    slot_update_min(in, slot);
    in->live[slot] = node_live(in->child[slot]);
}

/*
 * Make room for one item at *slot. If n is full, half of its items move to a
 * new right sibling, which is returned; *at gets the node of the slot. If the
 * item is added at the very end, as with rising keys, the left node stays full.
 */
static struct index_node *open_slot(struct index_node *n, unsigned *slot,
                                    struct index_node **at)
{
    struct index_node *right;
    unsigned keep;

    *at = n;
    if (n->n < SLOTS) {
        return nullptr;
    }
    keep = *slot == SLOTS ? SLOTS - 1 : SLOTS / 2;
    right = node_new(n->leaf);
    slots_move(right, 0, n, keep, SLOTS - keep);
    right->n = (uint16_t)(SLOTS - keep);
    n->n = (uint16_t)keep;
    recompute_hints(right);
    recompute_hints(n);
    if (*slot > keep) {
        *slot -= keep;
        *at = right;
    }
    return right;
}

int64_t index_node_created(const struct index *ix, const struct index_node *n)
{
    int64_t oldest = INT64_MAX;

    for (unsigned i = 0; ix->created != nullptr && i < n->n; i++) {
        int64_t created = slot_live(n, i) == 0 ? INT64_MAX
                          : n->leaf ? ix->created(n->item[i])
                                    : inner_of_const(n)->bounds[i].created;

        oldest = created < oldest ? created : oldest;
    }
    return oldest;
}

/* Insert item into the subtree of n. Returns the new right sibling if n was
 * split, and otherwise NULL. */
static struct index_node *insert_below(const struct index *ix,
                                       struct index_node *n,
                                       struct index_item *item)
{
    struct index_node *split, *right, *at;
    struct inner *in;
    unsigned slot;
    struct bounds bounds;

    if (n->leaf) {
        bool equal;

        slot = index_node_lower_bound(n, item_key(item), &equal);
        ASSERT(!equal);
        right = open_slot(n, &slot, &at);
        slot_open(at, slot);
        slot_set(at, slot, item);
        return right;
    }
    in = inner_of(n);
    slot = index_node_child(n, item_key(item));
    split = insert_below(ix, in->child[slot], item);
    if (split == nullptr) {
        slot_update_min(in, slot);
        in->live[slot] += item->live;
        return nullptr;
    }
    slot_refresh(in, slot);
    in->bounds[slot].created = index_node_created(ix, in->child[slot]);
    bounds = (struct bounds){in->bounds[slot].touched,
                             index_node_created(ix, split)};
    slot++;
    right = open_slot(n, &slot, &at);
    slot_open(at, slot);
    inner_of(at)->child[slot] = split;
    inner_of(at)->bounds[slot] = bounds;
    slot_refresh(inner_of(at), slot);
    return right;
}

void index_insert(struct index *ix, struct index_item *item)
{
    struct index_node *right = insert_below(ix, ix->root, item);

    if (right != nullptr) {
        struct index_node *root = node_new(false);

        inner_of(root)->child[0] = ix->root;
        inner_of(root)->child[1] = right;
        root->n = 1;
        slot_refresh(inner_of(root), 0);
        root->n = 2;
        slot_refresh(inner_of(root), 1);
        inner_of(root)->bounds[0] = inner_of(root)->bounds[1] = ix->bounds;
        ix->root = root;
    }
    ix->live += item->live;
    ix->n_items++;
    ix->key_bytes += item->key_size;
}

/* The child at slot is too small: move items from a neighbour, or merge
 * them. */
static void rebalance(struct inner *in, unsigned slot)
{
    unsigned l = slot > 0 ? slot - 1 : 0;
    struct index_node *left, *right;
    unsigned total, keep;

    if (in->node.n < 2) {
        /*
         * A child has no neighbour only if its parent is the root, which is
         * removed next.
         */
        return;
    }
    left = in->child[l];
    right = in->child[l + 1];
    share_bounds(in, l);
    total = (unsigned)left->n + right->n;
    if (total <= SLOTS) {
        slots_move(left, left->n, right, 0, right->n);
        left->n = (uint16_t)total;
        recompute_hints(left);
        free(right);
        slot_close(&in->node, l + 1);
        slot_refresh(in, l);
        return;
    }
    keep = total / 2;
    if (left->n > keep) {
        unsigned moved = left->n - keep;

        slots_move(right, moved, right, 0, right->n);
        slots_move(right, 0, left, keep, moved);
    } else {
        unsigned moved = keep - left->n;

        slots_move(left, left->n, right, 0, moved);
        slots_move(right, 0, right, moved, right->n - moved);
    }
    left->n = (uint16_t)keep;
    right->n = (uint16_t)(total - keep);
    recompute_hints(left);
    recompute_hints(right);
    slot_refresh(in, l);
    slot_refresh(in, l + 1);
}

/*
 * Removes the item from the subtree, and rebalances nodes that become too
 * small.
 */
static void remove_below(struct index_node *n, struct index_item *item)
{
    struct inner *in;
    unsigned slot;

    if (n->leaf) {
        bool equal;

        slot = index_node_lower_bound(n, item_key(item), &equal);
        ASSERT(equal && n->item[slot] == item);
        slot_close(n, slot);
        return;
    }
    in = inner_of(n);
    slot = index_node_child(n, item_key(item));
    remove_below(in->child[slot], item);
    if (in->child[slot]->n < SLOTS_MIN && n->n > 1) {
        rebalance(in, slot);
    } else {
        slot_update_min(in, slot);
        in->live[slot] -= item->live;
    }
}

void index_remove(struct index *ix, struct index_item *item)
{
    remove_below(ix->root, item);
    ix->live -= item->live;
    ix->n_items--;
    ix->key_bytes -= item->key_size;
    if (!ix->root->leaf && ix->root->n == 1) {
        struct index_node *root = ix->root;

        ix->root = inner_of(root)->child[0];
        free(root);
    }
}

/*
 * The estimate assumes that nodes are two thirds full, as they are on average.
 */
size_t index_memory_bytes(const struct index *ix, size_t item_bytes)
{
    size_t share_of_nodes = sizeof(struct index_node) / (2 * SLOTS / 3);

    return ix->key_bytes +
           ix->n_items * (item_bytes + MALLOC_OVERHEAD + share_of_nodes);
}

void index_set_live(struct index *ix, struct index_item *item, uint32_t live)
{
    struct slice key = item_key(item);
    struct index_node *n = ix->root;
    uint32_t step = live - item->live; /* -1 wraps around */

    if (item->live == live) {
        return;
    }
    while (!n->leaf) {
        unsigned slot = index_node_child(n, key);

        inner_of(n)->live[slot] += step;
        n = inner_of(n)->child[slot];
    }
    ix->live = ix->live - item->live + live;
    item->live = live;
}

void index_touch(struct index *ix, const struct index_item *item, int64_t time)
{
    bool has_create_revision = ix->created != nullptr && item->live;
    const struct bounds new = {time, has_create_revision ? ix->created(item)
                                                         : INT64_MAX};
    struct index_node *n = ix->root;

    bounds_add(&ix->bounds, new);
    while (!n->leaf) {
        struct inner *in = inner_of(n);
        unsigned slot = index_node_child(n, item_key(item));

        bounds_add(&in->bounds[slot], new);
        n = in->child[slot];
    }
}

/* ---- checking ------------------------------------------------------------ */

/* Returns the height of n. created_min is the highest bound of its ancestors.
 */
static unsigned node_check(const struct index *ix, const struct index_node *n,
                           int64_t created_min)
{
    unsigned height = 0;

    ASSERT(n->n <= SLOTS);
    ASSERT(n == ix->root || n->n > 0);
    for (unsigned i = 0; i < n->n; i++) {
        if (i > 0) {
            ASSERT(slice_compare(item_key(n->item[i - 1]),
                                 item_key(n->item[i])) < 0);
        }
        ASSERT(n->item[i]->key_size >= n->skip);
        ASSERT(memcmp(n->item[i]->key, n->item[0]->key, n->skip) == 0);
        ASSERT(n->hint[i] == hint_of(item_key(n->item[i]), n->skip));
        if (!n->leaf) {
            const struct inner *in = inner_of_const(n);
            int64_t bound = in->bounds[i].created;
            unsigned h = node_check(ix, in->child[i], MAX(bound, created_min));

            ASSERT(i == 0 || h == height);
            ASSERT(in->child[i]->item[0] == n->item[i]);
            ASSERT(node_live(in->child[i]) == in->live[i]);
            height = h;
        } else if (n->item[i]->live && ix->created != nullptr) {
            ASSERT(ix->created(n->item[i]) >= created_min);
        }
    }
    return height + 1;
}

void index_check(const struct index *ix)
{
    (void)node_check(ix, ix->root, INT64_MIN);
    ASSERT(node_live(ix->root) == ix->live);
}
