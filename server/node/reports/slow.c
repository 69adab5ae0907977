/*
 * slow.c - warns of a slow entry, a slow range read, and a pause of the event
 * loop.
 */
#include "server/node/reports/slow.h"

#include <inttypes.h>

#include "server/base/warnlimit.h"
#include "server/node/internal.h"

struct node_slow {
    struct warnlimit applies, pauses;
    /* As of the last node_check_pause(). checked_ms is 0 before the first. */
    uint64_t checked_ms, cpu_ms;
    size_t n_followers; /* 0 unless this member was the leader */
};

struct node_slow *node_slow_new(void)
{
    struct node_slow *s = mem_alloc(1, sizeof(*s));

    s->pauses.n_extra_lines = 2; /* each may explain an election */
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
    uint64_t cpu_ms =
        n->env.cpu_ms != nullptr ? n->env.cpu_ms(n->env.context) : 0;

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

void node_slow_flush(struct node *n, uint64_t now_ms)
{
    warnlimit_flush(&n->slow->applies, now_ms);
    warnlimit_flush(&n->slow->pauses, now_ms);
}
