/*
 * history.h - the oracles' record of a Raft log: for each index the term, and a
 * hash of the whole log up to there. Two logs with the same hash at an index
 * are equal up to that index. Compaction does not shorten it.
 */
#ifndef TESTS_SIM_HISTORY_H
#define TESTS_SIM_HISTORY_H

#include "raft/store/store.h"

struct history_entry {
    raft_term term;
    uint64_t prefix; /* hash of all entries up to this one */
    uint64_t bytes;  /* total data size up to this entry */
};

struct history {
    /* Indexed from 0 to last; element 0 precedes the first entry. */
    struct history_entry *entries;
    size_t capacity;
    raft_index last;
    struct raft_hard_state hard_state;
};

void history_init(struct history *h);
void history_release(struct history *h);
void history_copy(struct history *to, const struct history *from);
bool history_equal(const struct history *a, const struct history *b);
/* Does the history equal the store's content, including term and vote? */
bool history_is(const struct history *h, const struct raft_store_content *c);
struct history_entry history_entry_of(const struct history_entry *before,
                                      const struct raft_entry *e);
void history_append(struct history *h, const struct raft_entry *e);
void history_write(struct history *h, const struct raft_store_batch *b);
/* A snapshot replaced the log up to that index: it equals the committed log
 * there. */
void history_restore(struct history *h, const struct history *committed,
                     raft_index index);
/* Does the history have the entry p at this index? */
bool history_holds(const struct history *h, raft_index index,
                   const struct history_entry *p);

#endif
