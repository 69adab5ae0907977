/*
 * removal.h - decides when a member that was removed exits. It does no I/O.
 */
#ifndef PAWL_REMOVAL_H
#define PAWL_REMOVAL_H

#include "raft/raft.h"

/* Zero-initialise it. */
struct removal {
    bool is_reported;       /* the caller sets it after ST_MEMBER_REMOVED */
    uint64_t committed_ms;  /* when the removal was committed here; or 0 */
    uint64_t leaderless_ms; /* since when there is no leader; or 0 */
};

/* Call this on each tick. Returns true if the member must exit and not restart.
 */
bool removal_is_due(struct removal *s, const struct raft *r, uint64_t now_ms,
                    unsigned election_ms);

#endif
