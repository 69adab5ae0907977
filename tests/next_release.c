/*
 * next_release.c - see next_release.h.
 */
#include "tests/next_release.h"

static unsigned level_of(const Pawl__Command__V1__Command *c)
{
    return c->change_case == PAWL__COMMAND__V1__COMMAND__CHANGE_GUARD
               ? next_release.level
               : this_release.level_of(c);
}

const struct release next_release = {.level = LEVEL_MAX + 1,
                                     .level_of = level_of};
