/*
 * distance.h - the edit distance of two words, for "did you mean" suggestions.
 */
#ifndef PAWL_DISTANCE_H
#define PAWL_DISTANCE_H

#include <stddef.h>

/*
 * The edit distance: the number of characters to insert, delete or replace to
 * turn a into b.
 */
size_t edit_distance(const char *a, const char *b);

#endif
