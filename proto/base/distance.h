/*
 * distance.h - how similar two words are, to find the one that was meant. Pure.
 */
#ifndef PAWL_DISTANCE_H
#define PAWL_DISTANCE_H

#include <stddef.h>

/*
 * The edit distance: the number of characters to insert, delete or replace to
 * turn a into b.
 */
size_t distance_between(const char *a, const char *b);

#endif
