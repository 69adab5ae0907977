/*
 * lag.c - measures how long each member has been behind the leader's log.
 *
 * The Raft core does not store when an entry was appended. So, for each member,
 * the leader records the index of its last entry together with the time. When
 * the member has acknowledged that index, it has all entries up to that time,
 * and the leader records the next pair.
 */
#include "server/node/reports/lag.h"

#include "proto/base/array.h"
#include "server/node/internal.h"

struct member_lag {
    raft_id id;
    raft_index sampled_index; /* the last index of the log at sampled_ms */
    uint64_t sampled_ms;
    uint64_t complete_ms; /* the member has all entries up to this time */
};

/* The members, in the order of the configuration. Empty except on the leader.
 */
struct node_lags {
    struct member_lag *list;
    size_t n;
};

struct node_lags *node_lags_new(void)
{
    return mem_alloc(1, sizeof(struct node_lags));
}

void node_lags_free(struct node_lags *ls)
{
    free(ls->list);
    free(ls);
}

void node_lags_iteration(struct node *n)
{
    struct node_lags *ls = n->lags;
    raft_index last = raft_last_index(n->raft);
    struct raft_progress p;

    if (!node_leads(n)) {
        ls->n = 0;
        return;
    }
    for (size_t i = 0; raft_progress_at(n->raft, i, &p); i++) {
        if (i == ls->n) {
            ARRAY_APPEND(ls->list, ls->n, (struct member_lag){});
        }
        if (ls->list[i].id != p.id) {
            ls->list[i] =
                (struct member_lag){p.id, last, node_now_ms(n), node_now_ms(n)};
        } else if (p.match_index >= ls->list[i].sampled_index) {
            ls->list[i] = (struct member_lag){p.id, last, node_now_ms(n),
                                              ls->list[i].sampled_ms};
        }
    }
}

uint64_t node_lag_ms(const struct node *n, const struct raft_progress *p)
{
    if (p->match_index >= raft_last_index(n->raft)) {
        return 0;
    }
    for (size_t i = 0; i < n->lags->n; i++) {
        if (n->lags->list[i].id == p->id) {
            return node_now_ms(n) - n->lags->list[i].complete_ms;
        }
    }
    return 0;
}
