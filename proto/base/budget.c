/*
 * budget.c - counts memory on each level, and divides what is left.
 */
#include "proto/base/budget.h"

#include "proto/base/base.h"

void budget_add(struct budget *b, size_t bytes)
{
    for (; b != NULL; b = b->parent) {
        b->used += bytes;
        b->peak = b->used > b->peak ? b->used : b->peak;
    }
}

void budget_subtract(struct budget *b, size_t bytes)
{
    for (; b != NULL; b = b->parent) {
        ASSERT(b->used >= bytes);
        b->used -= bytes;
    }
}

void budget_count(struct budget *b, size_t *counted, size_t bytes)
{
    if (bytes > *counted) {
        budget_add(b, bytes - *counted);
    } else if (bytes < *counted) {
        budget_subtract(b, *counted - bytes);
    }
    *counted = bytes;
}

void budget_move(struct budget *b, struct budget *parent)
{
    budget_subtract(b->parent, b->used);
    b->parent = parent;
    budget_add(parent, b->used);
}

/*
 * With n bytes more, this level has used + n, and the one above has room - n
 * left: they are equal for half of the difference.
 */
size_t budget_room(const struct budget *b)
{
    size_t left = b->parent != NULL ? budget_room(b->parent) : b->max;

    if (b->used >= left) {
        return 0;
    }
    return b->parent != NULL ? (left - b->used) / 2 : left - b->used;
}

size_t budget_share_max(const struct budget *b)
{
    return b->parent != NULL ? budget_share_max(b->parent) / 2 : b->max;
}

bool budget_allows(const struct budget *b, size_t more)
{
    return b->used + more <= BUDGET_OWN_BYTES || more <= budget_room(b);
}
