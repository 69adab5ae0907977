/*
 * base.h - what all files of the core use: ASSERT, memory allocation that never
 * fails, a random number generator. No I/O, no clock, no threads. This header
 * is not installed, and the library does not export its functions.
 */
#ifndef RAFT_BASE_H
#define RAFT_BASE_H

#ifdef NDEBUG
#error "assertions stay on: stopping beats a wrong log"
#endif
#include <assert.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/raft.h"

/* An invariant of the code. Never for input from a peer or client. */
#define ASSERT(claim) assert(claim)

/* Like ASSERT, for expensive checks: enabled in test builds only. */
#ifdef PAWL_SLOW_ASSERTS
#define ASSERT_SLOW(claim) assert(claim)
#else
#define ASSERT_SLOW(claim) ((void)0)
#endif

/*
 * Zeroed memory for n elements, never NULL; free it with raft_mem_free(). Out
 * of memory aborts the process. That is as safe as any crash, since nothing is
 * acknowledged before it is on disk. raft_mem_realloc() does not zero new
 * memory.
 */
void *raft_mem_alloc(size_t n, size_t size);
void *raft_mem_realloc(void *old, size_t n, size_t size);

/* A deterministic random number generator (splitmix64). Any seed is fine. */
struct rng {
    uint64_t state;
};

void rng_init(struct rng *g, uint64_t seed);
uint64_t rng_next(struct rng *g);
uint64_t rng_below(struct rng *g, uint64_t bound); /* [0, bound), bound > 0 */

#endif
