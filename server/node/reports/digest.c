/*
 * digest.c - exchanges digests of the state machine with the other members, and
 * compares them.
 *
 */
#include <inttypes.h>

#include "server/base/logger.h"
#include "server/node/internal.h"

static void judge(struct node *n)
{
    raft_index index = 0;

    switch (
        digests_compare(n->digests, raft_configuration_now(n->raft), &index)) {
    case DIGEST_AGREES:
        break;
    case DIGEST_DOUBTFUL:
        log_line(
            LOG_ERROR,
            "the state of another member differs from this one at entry "
            "%" PRIu64
            "; no majority has either state, so it is unknown which is wrong",
            index);
        break;
    case DIGEST_DIVERGED:
        if (n->env.diverged != NULL) {
            n->env.diverged(n->env.context, index);
        }
        break;
    }
}

void node_on_digest(struct node *n, raft_id from,
                    const Pawl__Peer__V1__Forward *item)
{
    digests_received(n->digests, from, item->index, item->digest);
}

void node_digest_round(struct node *n)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;
    size_t n_members;
    const struct member *members = applier_members(n->applier, &n_members);

    judge(n);
    if (!digests_due(n->digests, node_now_ms(n), &item.index, &item.digest)) {
        return;
    }
    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_DIGEST;
    for (size_t i = 0; i < n_members; i++) {
        if (members[i].id != n->config.id) {
            n->env.forward(n->env.context, members[i].id, &item);
        }
    }
}
