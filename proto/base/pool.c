/*
 * pool.c - free lists by size class.
 */
#include "proto/base/pool.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"

#define STEP ((size_t)32) /* bytes between two size classes */
#define LARGEST (STEP * (POOL_CLASSES - 1))
/* The most bytes in free blocks. No client's budget counts them. */
#define KEPT_BYTES_MAX (((size_t)2 << 20) * POOL_KEEPS)

void pool_trim(struct pool *p)
{
    for (size_t i = 0; i < POOL_CLASSES; i++) {
        struct pool_block *b;

        while ((b = p->free[i]) != NULL) {
            p->free[i] = b->next;
            free(b);
        }
    }
    p->kept_bytes = 0;
}

void *pool_alloc(struct pool *p, size_t size)
{
    size_t class = (size + STEP - 1) / STEP;
    struct pool_block *b;

    if (size > LARGEST) {
        ASSERT(size <= SIZE_MAX - sizeof(*b));
        b = malloc(sizeof(*b) + size);
    } else if (p->free[class] != NULL) {
        b = p->free[class];
        p->free[class] = b->next;
        p->kept_bytes -= sizeof(*b) + class * STEP;
        __builtin_prefetch(b->next);
        size = class * STEP;
    } else {
        size = class * STEP;
        b = malloc(sizeof(*b) + size);
    }
    if (b == NULL) {
        abort();
    }
    b->size = size;
    /* cppcheck-suppress memleak ; pool_block_of() finds it again */
    return b->data;
}

void pool_free(struct pool *p, void *data)
{
    struct pool_block *b;
    size_t class;

    if (data == NULL) {
        return;
    }
    b = pool_block_of(data);
    class = b->size / STEP;
    if (b->size > LARGEST ||
        p->kept_bytes + pool_bytes(data) > KEPT_BYTES_MAX) {
        free(b);
        return;
    }
    b->next = p->free[class];
    p->free[class] = b;
    p->kept_bytes += sizeof(*b) + class * STEP;
}

void *pool_realloc(struct pool *p, void *old, size_t size)
{
    size_t old_size;
    void *data;

    if (old == NULL) {
        return pool_alloc(p, size);
    }
    old_size = pool_block_of(old)->size;
    if (size <= old_size) {
        return old;
    }
    data = pool_alloc(p, size);
    memcpy(data, old, old_size);
    pool_free(p, old);
    return data;
}
