/*
 * spec.h - the notation of the specifications in this folder.
 *
 * A specification is a state and some actions. An action is a function that
 * first checks its guards. If all of them hold, it changes the state and
 * returns true. Otherwise it changes nothing and returns false.
 */
#ifndef TESTS_SPEC_SPEC_H
#define TESTS_SPEC_SPEC_H

#include <stddef.h>
#include <stdint.h>

/* The text of the guard that failed last, for error messages. */
__attribute__((unused)) static const char *spec_rejection;

/* A guard: the action is not allowed unless the condition holds. */
#define REQUIRE(condition)                                                     \
    do {                                                                       \
        if (!(condition)) {                                                    \
            spec_rejection = #condition;                                       \
            return false;                                                      \
        }                                                                      \
    } while (0)

/* A set of small numbers is an integer with one bit for each number. */
#define BIT(i) (UINT64_C(1) << (i))
#define COUNT(set) __builtin_popcountll(set)

#endif
