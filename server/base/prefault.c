/*
 * prefault.c - blocks that are allocated early, written to, and freed.
 *
 *     heap:   | in use | free, and mapped | blocks: being written to |
 *
 * A thread writes to each page of a batch of blocks. Meanwhile malloc() gives
 * the caller the memory of the batch before. When that is used up, the caller
 * helps with the remaining blocks, so both cores work if the faults are slow.
 */
#include "server/base/prefault.h"

#include <stdlib.h>
#include <string.h>

#define BATCH_BYTES (PREFAULT_BLOCKS * PREFAULT_BLOCK_BYTES)
#define PAGE_BYTES_MIN 4096

/* On both threads. */
static void *write_to_blocks(void *context)
{
    struct prefault *p = context;
    size_t i;

    while ((i = atomic_fetch_add(&p->n_taken, 1)) < PREFAULT_BLOCKS) {
        volatile uint8_t *block = p->blocks[i];

        for (size_t at = 0; at < PREFAULT_BLOCK_BYTES; at += PAGE_BYTES_MIN) {
            block[at] = 0;
        }
    }
    return NULL;
}

void prefault_update(struct prefault *p, size_t used_bytes)
{
    uint8_t *next[PREFAULT_BLOCKS];

    if (used_bytes < p->used_bytes + BATCH_BYTES) {
        return;
    }
    p->used_bytes = used_bytes;
    /* Before the old ones are freed: free() unmaps the end of the heap. */
    for (size_t i = 0; i < PREFAULT_BLOCKS; i++) {
        next[i] = mem_realloc(NULL, PREFAULT_BLOCK_BYTES, 1); /* not zeroed */
    }
    if (p->has_thread) {
        write_to_blocks(p);
    }
    prefault_end(p);
    memcpy(p->blocks, next, sizeof(next));
    atomic_store(&p->n_taken, 0);
    /* Without a thread, the caller takes its page faults itself. */
    p->has_thread = pthread_create(&p->thread, NULL, write_to_blocks, p) == 0;
}

void prefault_end(struct prefault *p)
{
    if (p->has_thread) {
        pthread_join(p->thread, NULL);
        p->has_thread = false;
    }
    for (size_t i = 0; i < PREFAULT_BLOCKS; i++) {
        free(p->blocks[i]);
        p->blocks[i] = NULL;
    }
}
