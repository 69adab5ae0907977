/*
 * format.h - the checksums of raft.db. Used by the files of this folder only.
 *
 * These are the checksums of the single-row tables. The checksum of an entry is
 * raft_entry_checksum().
 */
#ifndef RAFT_STORE_FORMAT_H
#define RAFT_STORE_FORMAT_H

#include "raft/raft.h"

/* The checksum of n <= 8 numbers; the same on every machine. */
uint64_t store_format_numbers(const uint64_t *numbers, size_t n, uint64_t seed);
/*
 * The origin is a hash of both ids. It is part of each checksum, so that a row
 * from another member's file is detected.
 */
uint64_t store_format_origin(uint64_t cluster_id, uint64_t member_id);
/* The checksum of the row with term and vote. */
uint64_t store_format_state(uint64_t origin, const struct raft_hard_state *hs,
                            raft_term abstain_term, raft_index last_index,
                            uint64_t last_checksum);
/* The checksum of the row with the log's start. */
uint64_t store_format_compacted(uint64_t origin, raft_index index,
                                raft_term term, uint64_t entry_checksum,
                                const uint8_t *configuration,
                                size_t configuration_size);
/* The checksum of the row that records whether the member was removed. */
uint64_t store_format_identity(uint64_t origin, bool removed);

#endif
