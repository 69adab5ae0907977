/*
 * distance.c - see distance.h.
 */
#include "proto/base/distance.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"

/*
 * Levenshtein distance: row[k] is the distance between the part of a that was
 * read so far and the first k characters of b.
 */
size_t edit_distance(const char *a, const char *b)
{
    size_t size = strlen(b), distance;
    size_t *row = mem_alloc(size + 1, sizeof(*row));

    for (size_t k = 0; k <= size; k++) {
        row[k] = k;
    }
    for (; *a != '\0'; a++) {
        size_t diagonal = row[0]++;

        for (size_t k = 1; k <= size; k++) {
            size_t replaced = diagonal + (*a != b[k - 1]);

            diagonal = row[k];
            row[k] = MIN(replaced, MIN(row[k], row[k - 1]) + 1);
        }
    }
    distance = row[size];
    free(row);
    return distance;
}
