/*
 * capacity.h - decides whether this member has space for more data. A voter
 * without space rejects writes that add data. A learner cannot reject what the
 * voters commit, so it exits. Main thread.
 */
#ifndef PAWL_CAPACITY_H
#define PAWL_CAPACITY_H

#include "server/snapshot/snapshot.h"

struct node_config;

/* The caller sets the fields up to quota_bytes. The pointers are borrowed. */
struct capacity {
    struct node *node;
    const struct node_config *config;
    struct statedb *statedb;
    struct space *space;
    uint64_t quota_bytes; /* --quota-backend-bytes; 0: no limit */
    bool is_over_quota;   /* the result of the previous quota check */
    /* Consecutive ticks in which this learner was short of space. */
    uint64_t too_small_ticks;
    uint64_t packing_end_ms; /* packing is requested until this time */
};

/*
 * Returns true if this member has no space for more data. Call this function
 * and the next one on each tick. has_rejected_write means that the quota has
 * rejected the last write that adds data.
 */
bool capacity_is_exhausted(struct capacity *c, bool has_rejected_write);
/* Returns true, and logs the reason, if this member is a learner that must
 * exit. */
bool capacity_is_too_small(struct capacity *c, const struct snapshots *s);
/*
 * Returns true if space is so scarce that state.db should be packed
 * (defragmented; see statedb/pack.c). Call this function regularly.
 */
bool capacity_wants_packing(struct capacity *c, bool has_rejected_write);
/* Returns the value for node_set_disk_load(), from the data in state.db, the
 * free space of its disk, and --quota-backend-bytes (0: none). */
double capacity_disk_load(uint64_t data_bytes, uint64_t free_bytes,
                          uint64_t quota_bytes);

#endif
