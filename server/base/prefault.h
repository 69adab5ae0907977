/*
 * prefault.h - a second core takes the page faults of a thread that fills much
 * new memory.
 *
 * The first write to a page of the heap is a page fault. Those are a fifth of
 * the time to load large values, and more than half of it in a virtual machine
 * that gets its memory from the host on demand.
 *
 *     prefault_update()   often, while the memory grows
 *     prefault_end()
 *
 * All calls on the thread that allocates. Only its speed changes.
 */
#ifndef PAWL_PREFAULT_H
#define PAWL_PREFAULT_H

#include <pthread.h>
#include <stdatomic.h>

#include "proto/base/base.h"

#define PREFAULT_BLOCKS 64
/* Below the size from which malloc() maps pages that free() unmaps. */
#define PREFAULT_BLOCK_BYTES ((size_t)120 << 10)

/* All zero at first. */
struct prefault {
    size_t used_bytes; /* of the caller, when the blocks were allocated */
    uint8_t *blocks[PREFAULT_BLOCKS];
    atomic_size_t n_taken; /* blocks that one of the threads writes to */
    pthread_t thread;
    bool has_thread;
};

/* used_bytes: about how much the caller has allocated so far. Nothing happens
 * during the first 8 MiB. */
void prefault_update(struct prefault *p, size_t used_bytes);
/* Wait for the thread, and free the blocks. */
void prefault_end(struct prefault *p);

#endif
