/*
 * guard.c - the guards, in a sorted array.
 */
#include "server/state/guard.h"

#include <stdlib.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"

/* The prefix and the lock name share one allocation. */
static void free_guard(const struct guard *g)
{
    free((void *)(uintptr_t)g->prefix.data);
}

void guards_release(struct guards *gs)
{
    for (size_t i = 0; i < gs->n; i++) {
        free_guard(&gs->list[i]);
    }
    free(gs->list);
    *gs = (struct guards){};
}

size_t guards_seek(const struct guards *gs, struct slice key)
{
    size_t low = 0, high = gs->n;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        struct slice prefix = gs->list[middle].prefix;

        if (slice_compare(prefix, key) < 0 && !slice_begins_with(key, prefix)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

bool guard_touches(const struct guard *g, struct slice key,
                   struct slice range_end)
{
    if (range_end.size == 0) {
        return slice_begins_with(key, g->prefix);
    }
    if (range_end.size == 1 && range_end.data[0] == 0) {
        return true; /* all keys from key on */
    }
    return slice_compare(key, range_end) < 0 &&
           slice_compare(g->prefix, range_end) < 0;
}

/* Returns true if one prefix begins with the other. */
static bool overlap(struct slice a, struct slice b)
{
    return slice_begins_with(a, b) || slice_begins_with(b, a);
}

enum status guard_check(const struct guard *g)
{
    uint8_t queue[GUARD_NAME_BYTES_MAX + 1];

    if (g->prefix.size == 0 || g->prefix.size > GUARD_NAME_BYTES_MAX) {
        return ST_INVALID_GUARD_PREFIX;
    }
    if (g->lock.size == 0 || g->lock.size > GUARD_NAME_BYTES_MAX) {
        return ST_INVALID_GUARD_LOCK;
    }
    memcpy(queue, g->lock.data, g->lock.size);
    queue[g->lock.size] = '/';
    return overlap(g->prefix, (struct slice){queue, g->lock.size + 1})
               ? ST_GUARD_COVERS_LOCK
               : ST_OK;
}

const struct guard *guards_find_overlap(const struct guards *gs,
                                        struct slice prefix)
{
    size_t i = guards_seek(gs, prefix);

    return i < gs->n && overlap(gs->list[i].prefix, prefix) ? &gs->list[i]
                                                            : nullptr;
}

/* Recomputes gs->next_lock. */
static void find_next_locks(struct guards *gs)
{
    for (size_t i = gs->n; i-- > 0;) {
        bool is_same = i + 1 < gs->n &&
                       slice_equal(gs->list[i].lock, gs->list[i + 1].lock);

        gs->next_lock[i] = is_same ? gs->next_lock[i + 1] : (uint16_t)(i + 1);
    }
}

enum status guards_add(struct guards *gs, const struct guard *g)
{
    enum status st = guard_check(g);
    size_t position = guards_seek(gs, g->prefix);
    uint8_t *bytes;

    if (st != ST_OK) {
        return st;
    }
    if (guards_find_overlap(gs, g->prefix) != nullptr) {
        return ST_GUARD_OVERLAP;
    }
    if (gs->n == GUARDS_MAX) {
        return ST_TOO_MANY_GUARDS;
    }
    bytes = mem_alloc(g->prefix.size + g->lock.size, 1);
    memcpy(bytes, g->prefix.data, g->prefix.size);
    memcpy(bytes + g->prefix.size, g->lock.data, g->lock.size);
    ARRAY_INSERT(gs->list, gs->n, position,
                 (struct guard){{bytes, g->prefix.size},
                                {bytes + g->prefix.size, g->lock.size}});
    find_next_locks(gs);
    return ST_OK;
}

bool guards_remove(struct guards *gs, struct slice prefix)
{
    size_t i = guards_seek(gs, prefix);

    if (i == gs->n || !slice_equal(gs->list[i].prefix, prefix)) {
        return false;
    }
    free_guard(&gs->list[i]);
    ARRAY_REMOVE(gs->list, gs->n, i);
    find_next_locks(gs);
    return true;
}
