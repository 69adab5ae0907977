/*
 * next_release.h - a release after this one, for tests of upgrades. It has one
 * more feature level, and its new feature is the command that changes a guard.
 */
#ifndef TESTS_NEXT_RELEASE_H
#define TESTS_NEXT_RELEASE_H

#include "server/state/level.h"

extern const struct release next_release;

#endif
