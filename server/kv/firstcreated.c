/*
 * firstcreated.c - finds the live item of the index that was created first. The
 * search visits the child with the oldest bound first, and ends when no
 * remaining bound is older than the best item so far.
 */
#include "server/kv/indexnode.h"

struct search {
    const struct index *ix;
    struct slice from;
    const struct slice *to;    /* NULL: no end */
    struct index_item *oldest; /* the best item so far */
    int64_t created;           /* the create revision of `oldest` */
};

static void search_leaf(struct search *s, const struct index_node *n)
{
    bool equal;
    unsigned i = index_node_lower_bound(n, s->from, &equal);
    unsigned end =
        s->to != nullptr ? index_node_lower_bound(n, *s->to, &equal) : n->n;

    for (; i < end; i++) {
        struct index_item *item = n->item[i];
        int64_t created = item->live ? s->ix->created(item) : INT64_MAX;

        if (item->live &&
            (s->oldest == nullptr || created < s->created ||
             (created == s->created &&
              slice_compare(item_key(item), item_key(s->oldest)) < 0))) {
            s->oldest = item;
            s->created = created;
        }
    }
}

/*
 * Returns true if child i may have a better item than the best one so far.
 * Among items of the same age, the lowest key wins. One transaction may create
 * thousands of such items, so later children with an equal bound are skipped.
 */
static bool may_have_older(const struct search *s, const struct inner *in,
                           unsigned i)
{
    int64_t created = in->bounds[i].created;

    return s->oldest == nullptr || created < s->created ||
           (created == s->created &&
            i <= index_node_child(&in->node, item_key(s->oldest)));
}

/* Returns the unvisited child between first and last that has the oldest bound,
 * or last + 1 if no such child can have a better item. */
static unsigned next_child(const struct search *s, const struct inner *in,
                           unsigned first, unsigned last, uint64_t visited)
{
    unsigned best = last + 1;

    for (unsigned i = first; i <= last; i++) {
        if ((visited >> i & 1) == 0 && in->live[i] > 0 &&
            may_have_older(s, in, i) &&
            (best > last || in->bounds[i].created < in->bounds[best].created)) {
            best = i;
        }
    }
    return best;
}

static void search_below(struct search *s, struct index_node *n)
{
    unsigned first, last, i;
    uint64_t visited = 0; /* a bit for each slot */
    struct inner *in;

    if (n->leaf) {
        search_leaf(s, n);
        return;
    }
    in = inner_of(n);
    first = index_node_child(n, s->from);
    last = s->to != nullptr ? index_node_child(n, *s->to) : n->n - 1u;
    while ((i = next_child(s, in, first, last, visited)) <= last) {
        visited |= UINT64_C(1) << i;
        search_below(s, in->child[i]);
        in->bounds[i].created = index_node_created(s->ix, in->child[i]);
    }
}

struct index_item *index_oldest(struct index *ix, struct slice from,
                                const struct slice *to)
{
    struct search s = {.ix = ix, .from = from, .to = to};

    static_assert(SLOTS <= 64, "visited has a bit for each slot");
    ASSERT(ix->created != nullptr);
    if (to == nullptr || slice_compare(from, *to) < 0) {
        search_below(&s, ix->root);
    }
    return s.oldest;
}
