/*
 * boltwrite.c - builds the trees of a bbolt file from the bottom.
 *
 *     | meta | meta | leaves, as they fill ... | branches | tree of buckets |
 *
 * The writer keeps in memory one leaf of each bucket, and the first key of each
 * leaf that was written: for the revisions of a store, a thousandth of the
 * file.
 */

#include <stdlib.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "proto/etcdfile/internal.h"

/* A leaf has several pages, so that little of the last one is unused: with
 * leaves of one page, values of 2 KB would need twice their size. */
#define LEAF_BYTES (8 * BOLT_PAGE_BYTES)
#define BRANCH_CHILDREN_MAX 100

/* A key of a node, with its value (in a leaf) or its child (in a branch). */
struct element {
    /* Where the key is in the list's bytes; the value follows it. */
    size_t offset;
    size_t key_size, value_size;
    uint64_t child;
};

struct list {
    struct element *elements;
    size_t n, capacity;
    struct buffer bytes;
};

struct tree {
    struct list leaf;   /* the leaf that is being filled */
    struct list leaves; /* the first key and page id of each written leaf */
};

struct bolt_writer {
    const char *const *names;
    struct tree *trees; /* one tree for each bucket in names[] */
    size_t n_trees;
    struct buffer *out; /* NULL: pages are only counted */
    uint64_t n_pages;
};

/* ---- lists --------------------------------------------------------------- */

static void list_add(struct list *l, struct slice key, struct slice value,
                     uint64_t child)
{
    ARRAY_PUSH(l->elements, l->n, l->capacity,
               (struct element){l->bytes.size, key.size, value.size, child});
    buffer_append(&l->bytes, key.data, key.size);
    buffer_append(&l->bytes, value.data, value.size);
}

static struct slice list_key(const struct list *l, size_t i)
{
    ASSERT(i < l->n);
    return (struct slice){l->bytes.data + l->elements[i].offset,
                          l->elements[i].key_size};
}

static void list_release(struct list *l)
{
    free(l->elements);
    buffer_release(&l->bytes);
    *l = (struct list){};
}

/* ---- pages --------------------------------------------------------------- */

static void append(struct bolt_writer *w, const void *data, size_t size)
{
    if (w->out != nullptr) {
        buffer_append(w->out, data, size);
    }
}

/* After size bytes were appended, fill their last page with zeros. */
static void end_pages(struct bolt_writer *w, size_t size)
{
    static const uint8_t zeros[BOLT_PAGE_BYTES];
    size_t n = (size + BOLT_PAGE_BYTES - 1) / BOLT_PAGE_BYTES;

    append(w, zeros, n * BOLT_PAGE_BYTES - size);
    w->n_pages += n;
}

static void write_meta(struct bolt_writer *w, const struct bolt_header *h)
{
    struct meta_page m = {
        .header = {.id = w->n_pages, .kind = PAGE_META},
        .magic = BOLT_MAGIC,
        .version = BOLT_VERSION,
        .page_bytes = BOLT_PAGE_BYTES,
        .root = h->root,
        .freelist = UINT64_MAX,
        .n_pages = h->n_pages,
        /*
         * Transaction t writes page t % 2, so etcd's next transaction replaces
         * the older meta page.
         */
        .transaction = w->n_pages,
    };

    m.checksum = meta_checksum(&m);
    append(w, &m, sizeof(m));
    end_pages(w, sizeof(m));
}

enum node_kind { NODE_BRANCH, NODE_PAIRS, NODE_BUCKETS };

static void write_element(struct bolt_writer *w, enum node_kind kind,
                          const struct element *e, size_t key_offset)
{
    const struct branch_element branch = {(uint32_t)key_offset,
                                          (uint32_t)e->key_size, e->child};
    const struct leaf_element leaf = {
        kind == NODE_BUCKETS ? LEAF_IS_BUCKET : 0, (uint32_t)key_offset,
        (uint32_t)e->key_size, (uint32_t)e->value_size};

    append(w, kind == NODE_BRANCH ? (const void *)&branch : &leaf,
           ELEMENT_BYTES);
}

/* Write the elements first to end - 1 as a node. Returns its page id. */
static uint64_t write_node(struct bolt_writer *w, enum node_kind kind,
                           const struct list *l, size_t first, size_t end)
{
    size_t from = first < l->n ? l->elements[first].offset : 0;
    size_t to = end < l->n ? l->elements[end].offset : l->bytes.size;
    size_t size =
        sizeof(struct page_header) + (end - first) * ELEMENT_BYTES + to - from;
    const struct page_header h = {
        .id = w->n_pages,
        .kind = kind == NODE_BRANCH ? PAGE_BRANCH : PAGE_LEAF,
        .n_elements = (uint16_t)(end - first),
        .overflow = (uint32_t)((size - 1) / BOLT_PAGE_BYTES),
    };

    ASSERT(end - first < UINT16_MAX && size < INT32_MAX);
    append(w, &h, sizeof(h));
    for (size_t i = first; i < end; i++) {
        const struct element *e = &l->elements[i];

        write_element(w, kind, e, (end - i) * ELEMENT_BYTES + e->offset - from);
    }
    if (to > from) {
        append(w, l->bytes.data + from, to - from);
    }
    end_pages(w, size);
    return h.id;
}

/* ---- trees --------------------------------------------------------------- */

static void write_leaf(struct bolt_writer *w, struct tree *t)
{
    list_add(&t->leaves, list_key(&t->leaf, 0), (struct slice){},
             write_node(w, NODE_PAIRS, &t->leaf, 0, t->leaf.n));
    t->leaf.n = t->leaf.bytes.size = 0;
}

/*
 * Write the parents of these nodes, and replace the list with the parents. The
 * children are divided evenly, because bbolt aborts at a branch with only one
 * child.
 */
static void write_parents(struct bolt_writer *w, struct list *nodes)
{
    uint64_t n = (nodes->n + BRANCH_CHILDREN_MAX - 1) / BRANCH_CHILDREN_MAX;
    struct list parents = {};

    for (uint64_t i = 0; i < n; i++) {
        size_t first = (size_t)(nodes->n * i / n);
        size_t end = (size_t)(nodes->n * (i + 1) / n);

        ASSERT(end - first >= 2);
        list_add(&parents, list_key(nodes, first), (struct slice){},
                 write_node(w, NODE_BRANCH, nodes, first, end));
    }
    list_release(nodes);
    *nodes = parents;
}

/* Write the rest of a tree. Returns the page id of its root. */
static uint64_t finish_tree(struct bolt_writer *w, struct tree *t)
{
    if (t->leaves.n == 0) { /* the only leaf, which may be empty */
        return write_node(w, NODE_PAIRS, &t->leaf, 0, t->leaf.n);
    }
    write_leaf(w, t);
    while (t->leaves.n > 1) {
        write_parents(w, &t->leaves);
    }
    ASSERT(t->leaves.n == 1);
    return t->leaves.elements[0].child;
}

/* ---- the writer ---------------------------------------------------------- */

struct bolt_writer *bolt_writer_new(const char *const *buckets,
                                    size_t n_buckets,
                                    const struct bolt_header *header,
                                    struct buffer *out)
{
    static const struct bolt_header unknown;
    struct bolt_writer *w = mem_alloc(1, sizeof(*w));

    ASSERT((header == nullptr) == (out == nullptr));
    w->names = buckets;
    w->trees = mem_alloc(n_buckets, sizeof(w->trees[0]));
    w->n_trees = n_buckets;
    w->out = out;
    while (w->n_pages < BOLT_META_PAGES) {
        write_meta(w, header != nullptr ? header : &unknown);
    }
    return w;
}

void bolt_writer_free(struct bolt_writer *w)
{
    if (w == nullptr) {
        return;
    }
    for (size_t i = 0; i < w->n_trees; i++) {
        list_release(&w->trees[i].leaf);
        list_release(&w->trees[i].leaves);
    }
    free(w->trees);
    free(w);
}

bool bolt_put(struct bolt_writer *w, size_t bucket, struct slice key,
              struct slice value)
{
    struct tree *t;
    size_t n, size;

    ASSERT(bucket < w->n_trees);
    t = &w->trees[bucket];
    n = t->leaf.n; /* n is 0 only before the first pair */
    if (key.size == 0 ||
        (n > 0 && slice_compare(key, list_key(&t->leaf, n - 1)) <= 0)) {
        return false;
    }
    size = sizeof(struct page_header) + (n + 1) * ELEMENT_BYTES +
           t->leaf.bytes.size + key.size + value.size;
    if (n > 0 && size > LEAF_BYTES) {
        write_leaf(w, t);
    }
    list_add(&t->leaf, key, value, 0);
    return true;
}

struct bolt_header bolt_finish(struct bolt_writer *w)
{
    struct list buckets = {};
    uint64_t root;

    for (size_t i = 0; i < w->n_trees; i++) {
        const struct bucket_header h = {.root = finish_tree(w, &w->trees[i])};

        ASSERT(i == 0 || strcmp(w->names[i - 1], w->names[i]) < 0);
        list_add(&buckets, slice_of_text(w->names[i]),
                 (struct slice){(const uint8_t *)&h, sizeof(h)}, 0);
    }
    root = write_node(w, NODE_BUCKETS, &buckets, 0, buckets.n);
    list_release(&buckets);
    return (struct bolt_header){root, w->n_pages};
}
