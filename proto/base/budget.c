/*
 * budget.c - counts memory on each level, and divides what is left.
 */
#include "proto/base/budget.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"

/* uthash must abort when memory runs out, as mem_alloc() does. */
#define uthash_fatal(text) abort()
#include <uthash.h>

struct budget_name {
    UT_hash_handle hh;
    struct budget *level;
    char text[];
};

struct budget *budget_open(struct budget *parent, const char *name)
{
    struct budget_name *found = nullptr;
    struct budget *b;

    if (parent != nullptr && name != nullptr) {
        HASH_FIND_STR(parent->parts, name, found);
    }
    if (found != nullptr) {
        found->level->n_open++;
        return found->level;
    }
    b = mem_alloc(1, sizeof(*b));
    b->parent = parent;
    b->max = SIZE_MAX / 2;
    b->is_allocated = true;
    b->n_open = 1;
    if (parent != nullptr && name != nullptr) {
        b->name = mem_alloc(1, sizeof(*b->name) + strlen(name) + 1);
        b->name->level = b;
        memcpy(b->name->text, name, strlen(name));
        HASH_ADD_STR(parent->parts, text, b->name);
    }
    return b;
}

struct budget *budget_open_client(struct budget *whole, const char *user,
                                  const char *peer)
{
    char *address = mem_strdup(peer), *port = strrchr(address, ':');
    char *name = user != nullptr ? mem_printf("user %s", user) : nullptr;
    struct budget *parent = name != nullptr ? budget_open(whole, name) : whole;
    struct budget *b;

    if (port != nullptr) {
        *port = '\0';
    }
    b = budget_open(parent, address);
    if (parent != whole) {
        budget_close(parent);
    }
    free(name);
    free(address);
    return b;
}

/* Free b if nothing needs it; then its parent, and so on. */
static void free_unused(struct budget *b)
{
    while (b != nullptr && b->is_allocated && b->n_open == 0 && b->used == 0 &&
           b->parts == nullptr) {
        struct budget *parent = b->parent;

        if (b->name != nullptr) {
            ASSERT(parent != nullptr);
            HASH_DEL(parent->parts, b->name);
            free(b->name);
        }
        free(b);
        b = parent;
    }
}

void budget_close(struct budget *b)
{
    ASSERT(b->n_open > 0);
    b->n_open--;
    free_unused(b);
}

void budget_add(struct budget *b, size_t bytes)
{
    for (; b != nullptr; b = b->parent) {
        b->used += bytes;
        b->peak = b->used > b->peak ? b->used : b->peak;
    }
}

void budget_subtract(struct budget *b, size_t bytes)
{
    for (struct budget *level = b; level != nullptr; level = level->parent) {
        ASSERT(level->used >= bytes);
        level->used -= bytes;
    }
    free_unused(b);
}

void budget_set_charge(struct budget *b, size_t *charged, size_t bytes)
{
    if (bytes > *charged) {
        budget_add(b, bytes - *charged);
    } else if (bytes < *charged) {
        budget_subtract(b, *charged - bytes);
    }
    *charged = bytes;
}

void budget_transfer(struct budget *from, struct budget *to, size_t bytes)
{
    if (bytes > 0) {
        budget_subtract(from, bytes);
        budget_add(to, bytes);
    }
}

void budget_move(struct budget *b, struct budget *parent)
{
    ASSERT(b->name == nullptr);
    budget_subtract(b->parent, b->used);
    b->parent = parent;
    budget_add(parent, b->used);
}

/*
 * A level may hold as much as remains free for others. After n more bytes, it
 * holds used + n, and left - n remains for others. These are equal when n is
 * half of the difference.
 */
size_t budget_available(const struct budget *b)
{
    size_t left = b->parent != nullptr ? budget_available(b->parent) : b->max;

    if (b->used >= left) {
        return 0;
    }
    return b->parent != nullptr ? (left - b->used) / 2 : left - b->used;
}

size_t budget_share_max(const struct budget *b)
{
    return b->parent != nullptr ? budget_share_max(b->parent) / 2 : b->max;
}

bool budget_allows(const struct budget *b, size_t more)
{
    return b->used + more <= BUDGET_OWN_BYTES + b->overhead ||
           more <= budget_available(b);
}
