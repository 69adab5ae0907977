/*
 * wallclock.h - a wall clock that the test sets.
 *
 * preload/wallclock.c replaces a server's functions for the time of day. They
 * read this struct from a file that they share with the test.
 */
#ifndef E2E_WALLCLOCK_H
#define E2E_WALLCLOCK_H

#include <stdatomic.h>

#define WALLCLOCK_ENV "PAWL_TEST_WALLCLOCK"

struct wallclock {
    atomic_long ahead_s; /* offset from the true time; may be negative */
    atomic_uint asked;   /* how often a server read it */
};

#endif
