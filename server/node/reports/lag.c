/*
 * lag.c - for how long other members have lacked entries of the leader's log.
 *
 * Entries have no time. So the leader notes the index of its last entry and the
 * time, one note for each member. Once the member has confirmed that index, it
 * had all entries of that time, and the next note is made.
 */
#include <stdlib.h>

#include "proto/base/array.h"
#include "server/node/internal.h"

struct member_lag {
    raft_id id;
    raft_index noted_index; /* the last one of the log at noted_ms */
    uint64_t noted_ms;
    uint64_t complete_ms; /* the member has all entries of this time */
};

/* Of the i-th member of the configuration. */
static struct member_lag *lag_at(struct node *n, size_t i, raft_id id)
{
    if (i == n->n_lags) {
        ARRAY_APPEND(n->lags, n->n_lags, (struct member_lag){0});
    }
    if (n->lags[i].id != id) {
        n->lags[i] = (struct member_lag){id, raft_last_index(n->raft),
                                         node_now_ms(n), node_now_ms(n)};
    }
    return &n->lags[i];
}

void node_lags_round(struct node *n)
{
    struct raft_progress p;

    if (n->role != RAFT_LEADER) {
        n->n_lags = 0;
        return;
    }
    for (size_t i = 0; raft_progress_at(n->raft, i, &p); i++) {
        struct member_lag *lag = lag_at(n, i, p.id);

        if (p.match_index >= lag->noted_index) {
            lag->complete_ms = lag->noted_ms;
            lag->noted_index = raft_last_index(n->raft);
            lag->noted_ms = node_now_ms(n);
        }
    }
}

uint64_t node_lag_ms(const struct node *n, const struct raft_progress *p)
{
    if (p->match_index >= raft_last_index(n->raft)) {
        return 0;
    }
    for (size_t i = 0; i < n->n_lags; i++) {
        if (n->lags[i].id == p->id) {
            return node_now_ms(n) - n->lags[i].complete_ms;
        }
    }
    return 0;
}
