/*
 * removal.c - the two ways in which a member learns of its removal.
 */
#include "server/join/removal.h"

#include "server/base/logger.h"

/* After its removal a member runs for so many election timeouts, so that its
 * last responses arrive. */
#define LINGER_ELECTIONS 2
/* A report may come from any server at the address of a member. So it counts
 * only after more time without a leader than a working cluster needs to elect
 * one. A removed member has no leader. */
#define LEADERLESS_ELECTIONS 6

bool removal_is_due(struct removal *s, const struct raft *r, uint64_t now_ms,
                    unsigned election_ms)
{
    if (s->committed_ms == 0 && raft_is_removed(r)) {
        s->committed_ms = now_ms;
        log_line(LOG_WARN, "this member is removed from the cluster");
    }
    if (raft_has_active_leader(r)) {
        s->is_reported = false; /* a true report is repeated */
        s->leaderless_ms = 0;
    } else if (s->leaderless_ms == 0) {
        s->leaderless_ms = now_ms;
    }
    return (s->is_reported &&
            now_ms - s->leaderless_ms >=
                LEADERLESS_ELECTIONS * (uint64_t)election_ms) ||
           (s->committed_ms != 0 && raft_role(r) != RAFT_LEADER &&
            now_ms - s->committed_ms >=
                LINGER_ELECTIONS * (uint64_t)election_ms);
}
