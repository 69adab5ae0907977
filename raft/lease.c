/*
 * lease.c - leader leases: reads without a round of heartbeats. The log is the
 * lease (LeaseGuard, Davis et al. 2025). README.md explains why it is safe.
 *
 * A leader serves reads while its newest committed entry of its own term is
 * younger than lease_ms of the committed configuration. Every later leader has
 * that entry, and was elected after it was appended. So a new leader commits
 * nothing until the longest lease in its log, plus the clock drift, has passed
 * since its election.
 *
 *      old leader      append e ....... lease by e ........|
 *                         |                                |
 *      new leader         | < elected ...... defers ...........| commits
 */
#include "raft/internal.h"

/*
 * The longest lease that an older leader may use. Configurations before the
 * committed one do not matter: the leader that committed it had either waited
 * for their leases, or held those leases itself and has used the new length
 * since.
 */
static uint64_t longest_lease_ms(const struct raft *r)
{
    raft_index committed =
        config_history_index_at(&r->configs, r->commit_index);
    uint64_t longest = 0;

    for (size_t i = 0; i < r->configs.n; i++) {
        const struct config_at *at = &r->configs.items[i];

        if (at->index >= committed && at->configuration.lease_ms > longest) {
            longest = at->configuration.lease_ms;
        }
    }
    return longest;
}

static uint64_t deferral_ticks(const struct raft *r)
{
    uint64_t wait_permille =
        longest_lease_ms(r) * (1000 + r->config.lease_drift_permille);
    uint64_t tick_permille = (uint64_t)r->config.clock_tick_ms * 1000;

    if (wait_permille == 0) {
        return 0;
    }
    /* Round up, and add 1 for the tick in which this member was elected. */
    return (wait_permille + tick_permille - 1) / tick_permille + 1;
}

/* The length of our lease: other members wait for lease_ms; we may use less. */
static uint64_t lease_ticks(const struct raft *r)
{
    const struct raft_configuration *c =
        config_history_at(&r->configs, r->commit_index);
    uint64_t allowed = c->lease_ms / r->config.clock_tick_ms;

    return allowed < r->config.lease_ticks ? allowed : r->config.lease_ticks;
}

void lease_begin(struct raft *r)
{
    struct lease *l = &r->lease;

    ASSERT(r->role == RAFT_LEADER);
    raft_mem_free(l->marks);
    *l = (struct lease){.deferral_ticks = deferral_ticks(r)};
    if (r->config.lease_ticks > 0) {
        l->marks = raft_mem_alloc(r->config.lease_ticks, sizeof(*l->marks));
    }
}

void lease_end(struct raft *r)
{
    raft_mem_free(r->lease.marks);
    r->lease = (struct lease){0};
}

bool lease_may_commit(const struct raft *r)
{
    const struct lease *l = &r->lease;

    return l->deferral_ticks == 0 ||
           (l->defers && r->clock - l->defers_from >= l->deferral_ticks);
}

/*
 * The clock was read. A new leader's wait starts here, since this time is
 * certainly after its election. The previous reading may be long before it, if
 * the process was stopped.
 */
void lease_clock(struct raft *r)
{
    if (r->role == RAFT_LEADER && !r->lease.defers) {
        r->lease.defers = true;
        r->lease.defers_from = r->clock;
    }
}

static struct lease_mark *mark_at(const struct raft *r, size_t i)
{
    ASSERT(i < r->lease.n);
    return &r->lease.marks[(r->lease.head + i) % r->config.lease_ticks];
}

static void drop_oldest(struct raft *r)
{
    r->lease.head = (r->lease.head + 1) % r->config.lease_ticks;
    r->lease.n--;
}

/*
 * The entry is recorded with r->clock, which may be outdated. Then the entry's
 * lease ends too early, which is safe.
 */
void lease_appended(struct raft *r, raft_index index)
{
    struct lease *l = &r->lease;

    if (r->config.lease_ticks == 0) {
        return;
    }
    l->appended_at = r->clock;
    if (l->n > 0 && mark_at(r, l->n - 1)->tick == r->clock) {
        mark_at(r, l->n - 1)->last_index = index;
        return;
    }
    /*
     * Drop the marks that are older than a lease, so that the ring needs at
     * most lease_ticks marks.
     */
    while (l->n > 0 &&
           r->clock - mark_at(r, 0)->tick >= r->config.lease_ticks) {
        drop_oldest(r);
    }
    ASSERT(l->n < r->config.lease_ticks);
    l->n++;
    *mark_at(r, l->n - 1) = (struct lease_mark){r->clock, index, index};
}

void lease_committed(struct raft *r)
{
    struct lease *l = &r->lease;

    while (l->n > 0 && mark_at(r, 0)->first_index <= r->commit_index) {
        l->is_held = true;
        l->held_since = mark_at(r, 0)->tick;
        if (mark_at(r, 0)->last_index > r->commit_index) {
            /*
             * Keep the mark: other entries of that tick are not committed yet.
             */
            break;
        }
        drop_oldest(r);
    }
}

bool lease_is_valid(const struct raft *r)
{
    return r->role == RAFT_LEADER && r->lease.is_held &&
           r->clock - r->lease.held_since < lease_ticks(r);
}

/*
 * When half of the lease is over, a leader with reads but no writes appends a
 * no-op to renew it.
 */
bool lease_is_half_over(const struct raft *r)
{
    return r->role == RAFT_LEADER && lease_ticks(r) > 0 &&
           2 * (r->clock - r->lease.appended_at) >= lease_ticks(r);
}
