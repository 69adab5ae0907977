/*
 * learner.c - learners that have too little memory or disk space for the data.
 *
 * The cluster does not need a learner, so the limits of a learner never reject
 * a write, and raise no alarm at other members (memory.c, space.c). If the data
 * outgrows a learner, that learner is not promoted, and its process exits.
 *
 * A learner with the same limits as the voters is not too small. When it is
 * full, the voters are full too and reject further data, so the learner keeps
 * running.
 */
#include "server/node/reports/learner.h"

#include "server/node/reports/memory.h"
#include "server/node/reports/space.h"

enum node_shortage node_learner_shortage(const struct node *n, raft_id id)
{
    if (node_is_voter(n, id)) {
        return NODE_LACKS_NOTHING;
    }
    if (node_learner_exceeds_quota(n, id)) {
        return NODE_LACKS_MEMORY;
    }
    return node_reports_full(n, id) && node_majority_has_space(n)
               ? NODE_LACKS_SPACE
               : NODE_LACKS_NOTHING;
}
