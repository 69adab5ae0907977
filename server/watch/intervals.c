/*
 * intervals.c - see intervals.h.
 */
#include "server/watch/intervals.h"

/* Compare the ends of two ranges. A missing end is greater than any key. */
static int compare_ends(struct slice a, struct slice b)
{
    if (a.data == nullptr || b.data == nullptr) {
        return (a.data == nullptr) - (b.data == nullptr);
    }
    return slice_compare(a, b);
}

static int compare(struct slice from, struct slice to,
                   const struct interval_node *node)
{
    int order = slice_compare(from, node->from);

    return order != 0 ? order : compare_ends(to, node->to);
}

/* Recompute the greatest end below node, after its subtrees have changed. */
static void update(struct interval_node *node)
{
    node->end = node->to;
    if (node->left != nullptr && compare_ends(node->left->end, node->end) > 0) {
        node->end = node->left->end;
    }
    if (node->right != nullptr &&
        compare_ends(node->right->end, node->end) > 0) {
        node->end = node->right->end;
    }
}

struct interval_node *intervals_find(const struct intervals *s,
                                     struct slice from, struct slice to)
{
    struct interval_node *node = s->root;
    int order;

    while (node != nullptr && (order = compare(from, to, node)) != 0) {
        node = order < 0 ? node->left : node->right;
    }
    return node;
}

/* *left gets the nodes of tree that are before node, *right the others. */
static void split(struct interval_node *tree, const struct interval_node *node,
                  struct interval_node **left, struct interval_node **right)
{
    if (tree == nullptr) {
        *left = *right = nullptr;
        return;
    }
    if (compare(node->from, node->to, tree) < 0) {
        split(tree->left, node, left, &tree->left);
        *right = tree;
    } else {
        split(tree->right, node, &tree->right, right);
        *left = tree;
    }
    update(tree);
}

/* Merges two treaps. All ranges of left are ordered before those of right. */
static struct interval_node *join(struct interval_node *left,
                                  struct interval_node *right)
{
    if (left == nullptr || right == nullptr) {
        return left != nullptr ? left : right;
    }
    if (left->priority > right->priority) {
        left->right = join(left->right, right);
        update(left);
        return left;
    }
    right->left = join(left, right->left);
    update(right);
    return right;
}

static void insert(struct interval_node **tree, struct interval_node *node)
{
    if (*tree == nullptr || node->priority > (*tree)->priority) {
        split(*tree, node, &node->left, &node->right);
        *tree = node;
    } else if (compare(node->from, node->to, *tree) < 0) {
        insert(&(*tree)->left, node);
    } else {
        insert(&(*tree)->right, node);
    }
    update(*tree);
}

void intervals_insert(struct intervals *s, struct interval_node *node)
{
    node->priority = random_u64();
    node->left = node->right = nullptr;
    insert(&s->root, node);
}

static void remove_from(struct interval_node **tree,
                        const struct interval_node *node)
{
    ASSERT(*tree != nullptr);
    if (*tree == node) {
        *tree = join(node->left, node->right);
        return;
    }
    remove_from(compare(node->from, node->to, *tree) < 0 ? &(*tree)->left
                                                         : &(*tree)->right,
                node);
    update(*tree);
}

void intervals_remove(struct intervals *s, struct interval_node *node)
{
    remove_from(&s->root, node);
}

static void visit_below(struct interval_node *node, struct slice key,
                        void (*visit)(void *context,
                                      struct interval_node *node),
                        void *context)
{
    while (node != nullptr && compare_ends(node->end, key) > 0) {
        visit_below(node->left, key, visit, context);
        if (slice_compare(node->from, key) > 0) {
            return;
        }
        if (compare_ends(node->to, key) > 0) {
            visit(context, node);
        }
        node = node->right;
    }
}

void intervals_visit(const struct intervals *s, struct slice key,
                     void (*visit)(void *context, struct interval_node *node),
                     void *context)
{
    visit_below(s->root, key, visit, context);
}

static void visit_tree(struct interval_node *node,
                       void (*visit)(void *context, struct interval_node *node),
                       void *context)
{
    for (; node != nullptr; node = node->right) {
        visit_tree(node->left, visit, context);
        visit(context, node);
    }
}

void intervals_visit_all(const struct intervals *s,
                         void (*visit)(void *context,
                                       struct interval_node *node),
                         void *context)
{
    visit_tree(s->root, visit, context);
}
