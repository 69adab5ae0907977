/*
 * removal.c - a member learns of its removal in two ways: from its own log, or
 * from another server that rejects it.
 */
#include "server/join/removal.h"

#include "server/base/logger.h"

/* After its removal is committed, a member runs for this many election
 * timeouts, so that its last responses reach their receivers. */
#define LINGER_TIMEOUTS 2
/*
 * Any server at the address of a member could report a removal. A member that
 * really is removed has no leader. So a report is trusted only after this many
 * election timeouts without a leader, which is more than a working cluster
 * needs to elect one.
 */
#define LEADERLESS_TIMEOUTS 6

bool removal_is_due(struct removal *s, const struct raft *r, uint64_t now_ms,
                    unsigned election_ms)
{
    if (s->committed_ms == 0 && raft_is_removed(r)) {
        s->committed_ms = now_ms;
        log_line(LOG_WARN, "this member was removed from the cluster");
    }
    if (raft_has_active_leader(r)) {
        /*
         * Clear the reported removal; if it is true, it will be reported again.
         */
        s->is_reported = false;
        s->leaderless_ms = 0;
    } else if (s->leaderless_ms == 0) {
        s->leaderless_ms = now_ms;
    }
    return (s->is_reported &&
            now_ms - s->leaderless_ms >=
                LEADERLESS_TIMEOUTS * (uint64_t)election_ms) ||
           (s->committed_ms != 0 && raft_role(r) != RAFT_LEADER &&
            now_ms - s->committed_ms >=
                LINGER_TIMEOUTS * (uint64_t)election_ms);
}
