/*
 * boltread.c - walks the trees of a bbolt file. Only the meta pages have
 * checksums, so nothing else in the file is trusted.
 */

#include "proto/base/bytes.h"
#include "proto/etcdfile/internal.h"

/* Each branch has at least two children, so no valid tree is deeper. */
#define DEPTH_MAX 64
#define PAGE_BYTES_MIN 512

/* A walk through one tree. */
struct walk {
    struct bolt *bolt;
    bool has_buckets; /* this is the tree of buckets */
    bool only_last;   /* visit only the last pair */
    bolt_visit *visit;
    void *context;
    struct slice last_key;
    /*
     * How many bytes of pages the walk may still visit. A valid tree has each
     * page only once, so this limit ends a walk whose page ids form a cycle.
     */
    size_t bytes_left;
};

static bool fail(struct bolt *b, const char *why)
{
    b->error = why;
    return false;
}

/* Set *part to size bytes at offset. Returns false if they exceed whole. */
static bool get_part(struct slice whole, uint64_t offset, uint64_t size,
                     struct slice *part)
{
    if (offset > whole.size || size > whole.size - offset) {
        return false;
    }
    *part = (struct slice){whole.data + offset, (size_t)size};
    return true;
}

static bool get_struct(struct slice whole, uint64_t offset, void *to,
                       size_t size)
{
    struct slice part;

    if (!get_part(whole, offset, size, &part)) {
        return false;
    }
    memcpy(to, part.data, size);
    return true;
}

/* ---- the meta pages ------------------------------------------------------ */

bool bolt_has_magic(struct slice file)
{
    struct meta_page m;

    return get_struct(file, 0, &m, sizeof(m)) && m.magic == BOLT_MAGIC;
}

static bool read_meta(struct bolt *b, struct slice file, uint64_t offset,
                      struct meta_page *m)
{
    if (!get_struct(file, offset, m, sizeof(*m))) {
        return fail(b, "unexpected end of file");
    }
    if (m->magic != BOLT_MAGIC || m->checksum != meta_checksum(m) ||
        m->page_bytes < PAGE_BYTES_MIN) {
        return fail(b, "a meta page is invalid");
    }
    return m->version == BOLT_VERSION ||
           fail(b, "unsupported bbolt format version");
}

/*
 * Both meta pages must be valid. bbolt uses the other page if one is invalid,
 * but that may be the older one, and a restore must not lose writes silently.
 */
bool bolt_open(struct bolt *b, struct slice file)
{
    struct meta_page first, second;
    const struct meta_page *m;

    *b = (struct bolt){};
    if (!read_meta(b, file, 0, &first) ||
        !read_meta(b, file, first.page_bytes, &second)) {
        return false;
    }
    m = second.transaction > first.transaction ? &second : &first;
    if (m->n_pages > file.size / m->page_bytes) {
        return fail(b, "unexpected end of file");
    }
    b->page_bytes = m->page_bytes;
    b->pages = (struct slice){file.data, (size_t)m->n_pages * b->page_bytes};
    b->root = m->root;
    return true;
}

/* ---- trees --------------------------------------------------------------- */

static bool walk_page(struct walk *w, uint64_t id, int depth);

/*
 * Visit the pair of one leaf element. node starts at that element, and extends
 * to the end of the page and its overflow pages.
 */
static bool walk_leaf_element(struct walk *w, struct slice node)
{
    struct leaf_element e;
    struct slice key, value;

    memcpy(&e, node.data, sizeof(e));
    if (!get_part(node, e.key_offset, e.key_size, &key) ||
        !get_part(node, (uint64_t)e.key_offset + e.key_size, e.value_size,
                  &value)) {
        return fail(w->bolt, "a key or value extends beyond its page");
    }
    if (e.flags != (w->has_buckets ? LEAF_IS_BUCKET : 0)) {
        return fail(w->bolt, "a key has invalid flags");
    }
    if (slice_compare(key, w->last_key) <= 0) {
        return fail(w->bolt, "keys are out of order");
    }
    w->last_key = key;
    return w->visit(w->context, key, value);
}

static bool walk_branch_element(struct walk *w, struct slice node, int depth)
{
    struct branch_element e;

    memcpy(&e, node.data, sizeof(e));
    return walk_page(w, e.child, depth + 1);
}

static bool walk_node(struct walk *w, struct slice node, int depth)
{
    struct page_header h;
    struct slice elements;
    bool ok = true;

    if (!get_struct(node, 0, &h, sizeof(h)) ||
        (h.kind != PAGE_LEAF && h.kind != PAGE_BRANCH) ||
        !get_part(node, sizeof(h), (uint64_t)h.n_elements * ELEMENT_BYTES,
                  &elements)) {
        return fail(w->bolt, "a page has an invalid header");
    }
    for (size_t i = w->only_last && h.n_elements > 0 ? h.n_elements - 1U : 0;
         ok && i < h.n_elements; i++) {
        size_t offset = sizeof(h) + i * ELEMENT_BYTES;
        struct slice rest = {node.data + offset, node.size - offset};

        ok = h.kind == PAGE_LEAF ? walk_leaf_element(w, rest)
                                 : walk_branch_element(w, rest, depth);
    }
    return ok;
}

static bool walk_page(struct walk *w, uint64_t id, int depth)
{
    struct bolt *b = w->bolt;
    struct page_header h;
    struct slice node;

    if (id < BOLT_META_PAGES || id >= b->pages.size / b->page_bytes) {
        return fail(b, "a page reference is out of range");
    }
    if (!get_struct(b->pages, id * b->page_bytes, &h, sizeof(h)) ||
        h.id != id ||
        !get_part(b->pages, id * b->page_bytes,
                  ((uint64_t)h.overflow + 1) * b->page_bytes, &node)) {
        return fail(b, "a page has an invalid header");
    }
    if (depth > DEPTH_MAX || node.size > w->bytes_left) {
        return fail(b, "the pages do not form a valid B+tree");
    }
    w->bytes_left -= node.size;
    return walk_node(w, node, depth);
}

/* ---- buckets ------------------------------------------------------------- */

struct search {
    const char *name;
    struct slice value; /* data NULL: not found */
};

static bool compare_name(void *context, struct slice key, struct slice value)
{
    struct search *s = context;

    if (slice_is(key, s->name)) {
        s->value = value;
    }
    return true;
}

static bool walk_bucket(struct walk *w, struct slice value)
{
    struct bucket_header h;

    if (!get_struct(value, 0, &h, sizeof(h))) {
        return fail(w->bolt, "a bucket has an invalid header");
    }
    if (h.root != 0) {
        return walk_page(w, h.root, 0);
    }
    return walk_node(
        w, (struct slice){value.data + sizeof(h), value.size - sizeof(h)}, 0);
}

static enum bolt_status find_and_walk(struct bolt *b, const char *bucket,
                                      bool only_last, bolt_visit *visit,
                                      void *context)
{
    struct search search = {.name = bucket};
    struct walk buckets = {.bolt = b,
                           .has_buckets = true,
                           .visit = compare_name,
                           .context = &search,
                           .bytes_left = b->pages.size};
    struct walk pairs = {.bolt = b,
                         .only_last = only_last,
                         .visit = visit,
                         .context = context,
                         .bytes_left = b->pages.size};

    b->error = nullptr;
    if (!walk_page(&buckets, b->root, 0)) {
        return BOLT_CORRUPT;
    }
    if (search.value.data == nullptr) {
        return BOLT_NO_BUCKET;
    }
    if (walk_bucket(&pairs, search.value)) {
        return BOLT_OK;
    }
    return b->error != nullptr ? BOLT_CORRUPT : BOLT_STOPPED;
}

enum bolt_status bolt_each(struct bolt *b, const char *bucket,
                           bolt_visit *visit, void *context)
{
    return find_and_walk(b, bucket, false, visit, context);
}

enum bolt_status bolt_last(struct bolt *b, const char *bucket,
                           bolt_visit *visit, void *context)
{
    return find_and_walk(b, bucket, true, visit, context);
}
