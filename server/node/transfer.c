/*
 * transfer.c - chooses the member to which a leader transfers its leadership.
 */
#include "server/node/transfer.h"

#include "server/base/logger.h"
#include "server/node/internal.h"
#include "server/node/reports/space.h"
#include "server/state/members.h"

/* Returns the active voter with free disk space that has most of the log, or 0
 * if there is no such voter. */
static raft_id successor(const struct node *n)
{
    raft_index best_match = 0;
    raft_id best = 0;
    struct raft_progress p;

    for (size_t i = 0; raft_progress_at(n->raft, i, &p); i++) {
        if (p.id != n->config.id && node_role_of(n, p.id) == RAFT_VOTER &&
            p.recently_active && p.state == RAFT_PROGRESS_REPLICATE &&
            !node_member_is_full(n, p.id) && p.match_index > best_match) {
            best = p.id;
            best_match = p.match_index;
        }
    }
    return best;
}

raft_id node_transfer_leadership(struct node *n)
{
    raft_id to = successor(n);

    return to != 0 && raft_transfer(n->raft, to) == RAFT_OK ? to : 0;
}

bool node_has_other_leader(const struct node *n)
{
    return raft_leader(n->raft) != 0 && raft_leader(n->raft) != n->config.id;
}

void node_transfer_tick(struct node *n, uint64_t now_ms)
{
    raft_id to;

    if (node_leads(n) && node_space_wants_transfer(n, now_ms) &&
        (to = node_transfer_leadership(n)) != 0) {
        log_line(LOG_WARN, "out of disk space: transferring leadership to %s",
                 members_label(applier_member_set(n->applier), to).text);
        node_space_delay_transfer(n, now_ms + 2ull * n->config.election_ms);
    }
}
