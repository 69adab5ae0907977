/*
 * checksum.c - the chain of checksums over the log.
 */
#include "raft/raft.h"

/* xxHash is compiled inline, so that the core links no library. */
#define XXH_INLINE_ALL
#define XXH_NO_STDLIB
#include <xxhash.h>

uint64_t raft_entry_checksum(uint64_t before, const struct raft_entry *e)
{
    const uint64_t numbers[] = {before, e->index, e->term, (uint64_t)e->type,
                                e->size};
    uint8_t head[sizeof(numbers)];
    uint64_t seed;

    for (size_t i = 0; i < sizeof(head); i++) { /* little-endian */
        head[i] = (uint8_t)(numbers[i / 8] >> (8 * (i % 8)));
    }
    seed = XXH3_64bits(head, sizeof(head));
    return e->size == 0 ? seed : XXH3_64bits_withSeed(e->data, e->size, seed);
}
