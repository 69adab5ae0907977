/*
 * format.c - the checksums of raft.db.
 */
#include "raft/store/format.h"

#include <endian.h>
#include <xxhash.h>

#include "raft/base.h"

/* "pwlr", as the file's application id. Never changes. */
#define ORIGIN_TAG 0x70776c72

uint64_t store_format_numbers(const uint64_t *numbers, size_t n, uint64_t seed)
{
    uint64_t words[8];

    ASSERT(n <= 8);
    for (size_t i = 0; i < n; i++) {
        words[i] = htole64(numbers[i]);
    }
    return XXH3_64bits_withSeed(words, 8 * n, seed);
}

uint64_t store_format_origin(uint64_t cluster_id, uint64_t member_id)
{
    const uint64_t numbers[] = {ORIGIN_TAG, cluster_id, member_id};

    return store_format_numbers(numbers, 3, 0);
}

uint64_t store_format_state(uint64_t origin, const struct raft_hard_state *hs,
                            raft_term abstain_term, raft_index last_index,
                            uint64_t last_checksum)
{
    const uint64_t numbers[] = {origin,       hs->term,     hs->voted_for,
                                hs->commit,   abstain_term, last_index,
                                last_checksum};

    return store_format_numbers(numbers, 7, 0);
}

uint64_t store_format_compacted(uint64_t origin, raft_index index,
                                raft_term term, uint64_t entry_checksum,
                                const uint8_t *configuration,
                                size_t configuration_size)
{
    const uint64_t numbers[] = {origin, index, term, entry_checksum,
                                configuration_size};
    uint64_t seed = store_format_numbers(numbers, 5, 0);

    return configuration_size == 0
               ? seed
               : XXH3_64bits_withSeed(configuration, configuration_size, seed);
}

uint64_t store_format_identity(uint64_t origin, bool removed)
{
    const uint64_t numbers[] = {origin, removed};

    return store_format_numbers(numbers, 2, 0);
}
