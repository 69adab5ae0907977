/*
 * array.h - arrays that grow. An array is a pointer and a count, both zero at
 * first; free() releases it. Growing may move it, so pointers to its items
 * become invalid. The macros evaluate their arguments more than once, except
 * the new item, which is their last argument.
 */
#ifndef PAWL_ARRAY_H
#define PAWL_ARRAY_H

#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"

/* Append to an array that may be long: its capacity doubles. */
#define ARRAY_PUSH(items, n, capacity, ...)                                    \
    do {                                                                       \
        if ((n) == (capacity)) {                                               \
            (capacity) = (n) > 0 ? 2 * (n) : 16;                               \
            (items) = mem_realloc((items), (capacity), sizeof((items)[0]));    \
        }                                                                      \
        (items)[n] = (__VA_ARGS__);                                            \
        (n)++;                                                                 \
    } while (0)

/*
 * Insert an item at the given index of a short array, which has no spare
 * capacity.
 */
#define ARRAY_INSERT(items, n, index, ...)                                     \
    do {                                                                       \
        (items) = mem_realloc((items), (n) + 1, sizeof((items)[0]));           \
        memmove((items) + (index) + 1, (items) + (index),                      \
                ((n) - (index)) * sizeof((items)[0]));                         \
        (items)[index] = (__VA_ARGS__);                                        \
        (n)++;                                                                 \
    } while (0)

/* Append to a short array. Unlike ARRAY_PUSH, this reallocates every time. */
#define ARRAY_APPEND(items, n, ...) ARRAY_INSERT(items, n, n, __VA_ARGS__)

/* Remove the item at the given index. The other items keep their order. */
#define ARRAY_REMOVE(items, n, index)                                          \
    do {                                                                       \
        (n)--;                                                                 \
        memmove((items) + (index), (items) + (index) + 1,                      \
                ((n) - (index)) * sizeof((items)[0]));                         \
    } while (0)

#endif
