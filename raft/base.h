/*
 * base.h - what all files of the core use: ASSERT, memory allocation that never
 * fails, a random number generator. No I/O, no clock, no threads. This header
 * is not installed, and the library does not export its functions.
 */
#ifndef RAFT_BASE_H
#define RAFT_BASE_H

#ifdef NDEBUG
#error "assertions must stay enabled: do not define NDEBUG"
#endif
#include <assert.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/raft.h"

/*
 * ASSERT states an invariant of the code. Never use it to validate input from a
 * peer or client.
 */
#define ASSERT(claim) assert(claim)

/* Like ASSERT, for expensive checks: enabled in test builds only. */
#ifdef PAWL_SLOW_ASSERTS
#define ASSERT_SLOW(claim) assert(claim)
#else
#define ASSERT_SLOW(claim) ((void)0)
#endif

/*
 * Returns zeroed memory for n elements, never NULL. Free it with
 * raft_mem_free(). Running out of memory aborts the process. That is as safe as
 * any crash, since nothing is acknowledged before it is on disk.
 * raft_mem_realloc() does not zero new memory.
 */
void *raft_mem_alloc(size_t n, size_t size);
void *raft_mem_realloc(void *old, size_t n, size_t size);

/* A deterministic random number generator (splitmix64). Any seed is fine. */
struct rng {
    uint64_t state;
};

void rng_init(struct rng *g, uint64_t seed);
uint64_t rng_next(struct rng *g);
/* Returns a number in [0, bound). bound must be positive. */
uint64_t rng_below(struct rng *g, uint64_t bound);

#endif
