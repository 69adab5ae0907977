/*
 * removal.h - decides when a member that was removed exits. Pure.
 */
#ifndef PAWL_REMOVAL_H
#define PAWL_REMOVAL_H

#include "raft/raft.h"

/* Zero-initialised at first. */
struct removal {
    bool is_reported;       /* set it when a server reports the removal */
    uint64_t committed_ms;  /* when its own log showed the removal; 0: not */
    uint64_t leaderless_ms; /* since when it has no leader; 0: it has one */
};

/* Call it on each tick. True: exit, for good. */
bool removal_is_due(struct removal *s, const struct raft *r, uint64_t now_ms,
                    unsigned election_ms);

#endif
