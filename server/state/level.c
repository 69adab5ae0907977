/*
 * level.c - the feature levels of this release, and the level of the state
 * machine.
 */
#include "server/state/level.h"

#include "server/state/internal.h"

static unsigned level_of(const command *c)
{
    return command_kind_of(c)->level(c);
}

const struct release this_release = {.level = LEVEL_MAX, .level_of = level_of};

unsigned applier_level(const struct applier *a)
{
    return a->level;
}

void applier_limit_level(struct applier *a, unsigned level_max)
{
    a->level_max = level_max;
}

bool applier_load_level(struct applier *a, unsigned level)
{
    if (level <= a->level) {
        return false;
    }
    a->level = level;
    return true;
}

void applier_raise_level(struct applier *a, unsigned level)
{
    if (level > a->level) {
        a->level = level;
        applier_record(a, &(struct changeset_row){.kind = CHANGESET_LEVEL,
                                                  .level = level});
    }
}
