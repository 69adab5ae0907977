/*
 * append.h - for tests that build an append by hand.
 */
#ifndef TESTS_RAFT_APPEND_H
#define TESTS_RAFT_APPEND_H

#include "raft/raft.h"

/* Give m the checksum of a leader whose log is that of the receiver r, up to
 * the entries of m. Returns m. Other messages are not changed. */
static inline struct raft_message *append_seal(const struct raft *r,
                                               struct raft_message *m)
{
    raft_index start = raft_first_index(r) - 1;

    if (m->type != RAFT_APPEND_ENTRIES) {
        return m;
    }
    m->checksum =
        raft_checksum_at(r, m->log_index > start ? m->log_index : start);
    for (size_t i = 0; i < m->n_entries; i++) {
        if (m->entries[i].index > start) {
            m->checksum = raft_entry_checksum(m->checksum, &m->entries[i]);
        }
    }
    return m;
}

#endif
