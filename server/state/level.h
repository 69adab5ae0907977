/*
 * level.h - feature levels: which commands and formats a release of pawl
 * supports.
 *
 * A release supports all levels up to its own; pawl 1.0 has level 1. Each
 * command contains the level that it needs. The level of the cluster is the
 * highest one that it has applied, so it rises with the first use of a new
 * feature, and never falls. Until then a member can be downgraded to an older
 * release.
 *
 * server/node/level.c decides when a level may be used. HACKING.md says how to
 * add one.
 */
#ifndef PAWL_LEVEL_H
#define PAWL_LEVEL_H

#include "command.pb-c.h"

#define LEVEL_FIRST 1
#define LEVEL_RETENTION 2 /* retained prefixes (kv/retention.h) */
#define LEVEL_MAX 2       /* the highest level of this release */

/* A release of pawl. Tests define a second one in tests/next_release.h. */
struct release {
    unsigned level;
    /* The level that a command needs. */
    unsigned (*level_of)(const Pawl__Command__V1__Command *c);
};

extern const struct release this_release;

#endif
