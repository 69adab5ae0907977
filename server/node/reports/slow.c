/*
 * slow.c - warns of a slow entry, a slow range read, and a late heartbeat.
 */
#include "server/node/reports/slow.h"

#include <inttypes.h>

#include "server/base/slowlog.h"
#include "server/node/internal.h"

struct node_slow {
    /* The state of the warnings about slow applies and late heartbeats. */
    struct slowlog applies, heartbeats;
    bool sends_heartbeats; /* this member leads, and has sent a heartbeat */
    uint64_t heartbeat_sent_ms; /* the time of the last heartbeat */
};

struct node_slow *node_slow_new(void)
{
    return mem_alloc(1, sizeof(struct node_slow));
}

void node_check_apply_time(struct node *n, uint64_t start_ms, const char *what,
                           uint64_t number)
{
    uint64_t now_ms = node_now_ms(n), took_ms = now_ms - start_ms;

    if (n->config.slow_apply_ms > 0 && took_ms > n->config.slow_apply_ms) {
        n->stats.slow_applies++;
        slowlog_add(&n->slow->applies, now_ms, took_ms,
                    "slow apply: %s %" PRIu64 " took %" PRIu64
                    " ms (--warning-apply-duration is %" PRIu64
                    " ms); the request is large, or the machine is overloaded",
                    what, number, took_ms, n->config.slow_apply_ms);
    }
}

/* As in etcd, a heartbeat is late if the previous heartbeat was sent more than
 * two intervals ago, and it is counted once for each receiver. */
void node_check_heartbeats(struct node *n, const struct raft_ready *rd)
{
    uint64_t n_heartbeats = 0, now_ms, gap_ms;

    for (size_t i = 0; i < rd->n_messages; i++) {
        n_heartbeats += rd->messages[i].type == RAFT_HEARTBEAT;
    }
    if (n_heartbeats == 0) {
        return;
    }
    now_ms = node_now_ms(n);
    gap_ms =
        n->slow->sends_heartbeats ? now_ms - n->slow->heartbeat_sent_ms : 0;
    n->slow->sends_heartbeats = true;
    n->slow->heartbeat_sent_ms = now_ms;
    if (gap_ms > 2 * (uint64_t)n->config.heartbeat_ms) {
        n->stats.late_heartbeats += n_heartbeats;
        slowlog_add(&n->slow->heartbeats, now_ms, gap_ms,
                    "slow leader: no heartbeat was sent for %" PRIu64
                    " ms (--heartbeat-interval is %u ms); the process was "
                    "paused, or the machine is overloaded",
                    gap_ms, n->config.heartbeat_ms);
    }
}

void node_heartbeats_tick(struct node *n, bool is_leader)
{
    if (!is_leader || raft_configuration_now(n->raft)->n_servers == 1) {
        n->slow->sends_heartbeats = false;
    }
}

void node_flush_warnings(struct node *n, uint64_t now_ms)
{
    slowlog_flush(&n->slow->applies, now_ms);
    slowlog_flush(&n->slow->heartbeats, now_ms);
}
