/*
 * level.c - the levels of this release, and the level of the state machine.
 */
#include "server/state/level.h"

#include "server/state/internal.h"

/* A new kind of command must be listed here before it can be proposed. */
static unsigned level_of(const Pawl__Command__V1__Command *c)
{
    unsigned level = 0;

    switch (c->change_case) {
    case PAWL__COMMAND__V1__COMMAND__CHANGE_PUT:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_TXN:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_COMPACT:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_SKIP_REVISIONS:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_REVOKE:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_CHECKPOINT:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_ACQUIRE:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_GUARD:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_AUTH:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LOGIN:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_ALARM:
    case PAWL__COMMAND__V1__COMMAND__CHANGE__NOT_SET:
        level = LEVEL_FIRST;
        break;
    default:
        break;
    }
    ASSERT(level != 0);
    return level;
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
        applier_note(a, &(struct changeset_row){.kind = CHANGESET_LEVEL,
                                                .level = level});
    }
}
