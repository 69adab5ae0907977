/*
 * slow.c - warns of a slow entry, a slow range read, a pause of the event loop,
 * and a lost lock.
 */
#include "server/node/reports/slow.h"

#include <inttypes.h>
#include <stdio.h>

#include "server/base/warnlimit.h"
#include "server/node/internal.h"
#include "server/node/lease.h"

struct node_slow {
    struct warnlimit applies, pauses, lost_locks;
    raft_index old_index; /* the end of the log when this process started */
    /* As of the last node_check_pause(). checked_ms is 0 before the first. */
    uint64_t checked_ms, cpu_ms;
    size_t n_followers; /* 0 unless this member was the leader */
};

struct node_slow *node_slow_new(const struct node *n)
{
    struct node_slow *s = mem_alloc(1, sizeof(*s));

    s->pauses.n_extra_lines = 2; /* each may explain an election */
    s->lost_locks.n_extra_lines = 4;
    s->old_index = raft_last_index(n->raft);
    return s;
}

void node_check_apply_time(struct node *n, uint64_t start_ms, const char *what,
                           uint64_t number)
{
    uint64_t now_ms = node_now_ms(n), took_ms = now_ms - start_ms;

    if (n->config.slow_apply_ms > 0 && took_ms > n->config.slow_apply_ms) {
        n->stats.slow_applies++;
        warnlimit_add(
            &n->slow->applies, now_ms, took_ms,
            "slow apply: %s %" PRIu64 " took %" PRIu64
            " ms (--warning-apply-duration is %" PRIu64
            " ms); the request is large, or the machine is overloaded",
            what, number, took_ms, n->config.slow_apply_ms);
    }
}

/*
 * A leader's pause counts if it delays a heartbeat by more than two intervals,
 * as in etcd. The pause of any other member causes no election, so only a long
 * one is worth a warning.
 */
static uint64_t pause_limit_ms(const struct node *n)
{
    uint64_t leader_ms = 2 * (uint64_t)n->config.heartbeat_ms;

    return n->slow->n_followers > 0 ? leader_ms
                                    : MAX(leader_ms, n->config.election_ms / 2);
}

/* The role counts as of the previous call, because a leader that resumes may
 * have learned of its successor already. */
void node_check_pause(struct node *n)
{
    struct node_slow *s = n->slow;
    uint64_t now_ms = node_boot_ms(n), gap_ms = now_ms - s->checked_ms;
    uint64_t cpu_ms = n->env.cpu_ms != NULL ? n->env.cpu_ms(n->env.context) : 0;

    if (s->checked_ms != 0 && gap_ms > pause_limit_ms(n)) {
        n->stats.late_heartbeats += s->n_followers;
        warnlimit_add(
            &s->pauses, node_now_ms(n), gap_ms,
            "slow %s: its event loop was delayed for %" PRIu64
            " ms, and used %" PRIu64 " ms of CPU time: %s",
            s->n_followers > 0 ? "leader" : "member", gap_ms,
            cpu_ms - s->cpu_ms,
            cpu_ms - s->cpu_ms > gap_ms / 2
                ? "the member was busy"
                : "the process was paused, or starved of CPU or memory");
    }
    s->checked_ms = now_ms;
    s->cpu_ms = cpu_ms;
    s->n_followers =
        node_leads(n) ? raft_configuration_now(n->raft)->n_servers - 1 : 0;
}

static void log_lost_lock(struct node *n, const struct lock_loss *l)
{
    char renewal[64] = "last renewal unknown";
    char cause[320] = "the lease has expired";

    if (l->renewed_ms != 0) {
        snprintf(renewal, sizeof(renewal), "last renewed %" PRIu64 " ms ago",
                 node_lease_now_ms(n) - l->renewed_ms);
    }
    if (l->reason != NULL) {
        snprintf(cause, sizeof(cause), "it was \"%s\"", l->reason);
    }
    warnlimit_add(&n->slow->lost_locks, node_now_ms(n), 0,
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
    if (list == NULL || !node_leads(n) || index <= n->slow->old_index) {
        return;
    }
    for (const struct lock_loss *l = list; l != NULL; l = l->next) {
        log_lost_lock(n, l);
    }
}

void node_flush_warnings(struct node *n, uint64_t now_ms)
{
    warnlimit_flush(&n->slow->applies, now_ms);
    warnlimit_flush(&n->slow->pauses, now_ms);
    warnlimit_flush(&n->slow->lost_locks, now_ms);
}
