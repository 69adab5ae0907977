/*
 * lostlocks.c - see lostlocks.h.
 */
#include "server/node/reports/lostlocks.h"

#include <inttypes.h>
#include <stdio.h>

#include "server/base/warnlimit.h"
#include "server/node/internal.h"
#include "server/node/lease.h"

struct node_lost_locks {
    /* One crashed machine can cause many expiries. They must not hide that an
     * operator has broken a lock, so each cause has its own limit. */
    struct warnlimit expiries, breaks;
    raft_index old_index; /* the end of the Raft log at startup */
};

struct node_lost_locks *node_lost_locks_new(const struct node *n)
{
    struct node_lost_locks *s = mem_alloc(1, sizeof(*s));

    s->expiries.n_extra_lines = s->breaks.n_extra_lines = 4;
    s->old_index = raft_last_index(n->raft);
    return s;
}

static void log_lost_lock(struct node *n, const struct lock_loss *l)
{
    struct warnlimit *limit = &n->lost_locks->expiries;
    char renewal[64] = "last renewal unknown";
    char cause[320] = "the lease has expired";

    if (l->renewed_ms != 0) {
        snprintf(renewal, sizeof(renewal), "last renewed %" PRIu64 " ms ago",
                 node_lease_now_ms(n) - l->renewed_ms);
    }
    if (l->reason != nullptr) {
        limit = &n->lost_locks->breaks;
        snprintf(cause, sizeof(cause), "it was \"%s\"", l->reason);
    }
    warnlimit_add(limit, node_now_ms(n), 0,
                  "lock \"%s\" was lost by its holder (token %" PRId64
                  ", owner \"%s\", lease %" PRIx64 ", TTL %" PRId64
                  " s, %s): %s",
                  l->name, l->token, l->owner, (uint64_t)l->lease, l->ttl_s,
                  renewal, cause);
}

/*
 * A loss is logged when it is applied, and not when it is proposed: a leader
 * that resumes after a pause proposes expiries that never commit. Only the
 * leader logs it, because it knows the renewals.
 */
void node_log_lost_locks(struct node *n, raft_index index,
                         const struct lock_loss *list)
{
    if (list == nullptr || !node_leads(n) ||
        index <= n->lost_locks->old_index) {
        return;
    }
    for (const struct lock_loss *l = list; l != nullptr; l = l->next) {
        log_lost_lock(n, l);
    }
}

void node_lost_locks_flush(struct node *n, uint64_t now_ms)
{
    warnlimit_flush(&n->lost_locks->expiries, now_ms);
    warnlimit_flush(&n->lost_locks->breaks, now_ms);
}
