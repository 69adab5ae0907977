/*
 * memory.c - the quota for the data in memory.
 *
 * Every voter must apply all committed entries, so the voter with the least
 * memory limits the data of the cluster. Each member reports its quota to the
 * other members. It compares the lowest quota of any voter with the size of its
 * own state, which is about the same on all members.
 *
 * The quota of a voter that is down still counts, because that voter has to
 * load all data when it returns. The quota of a learner limits only that
 * learner (learner.c).
 */
#include "server/node/reports/memory.h"

#include <inttypes.h>

#include "server/base/logger.h"
#include "server/node/internal.h"
#include "server/node/reports/table.h"
#include "server/state/members.h"

struct memory_quota {
    raft_id member;
    uint64_t bytes;
};

/* Returns 0 if the member has no quota, or has not reported it. */
static uint64_t quota_of(const struct node *n, raft_id id)
{
    const struct member_report *r = node_report_of(n, id);

    if (r != nullptr) {
        return r->last->memory_quota;
    }
    return id == n->config.id ? n->config.memory_quota_bytes : 0;
}

/* Returns the lowest quota of any voter. Among equal quotas the lowest id wins,
 * so that all members name the same voter. */
static struct memory_quota lowest_quota(const struct node *n)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);
    struct memory_quota lowest = {};

    for (size_t i = 0; i < c->n_servers; i++) {
        uint64_t bytes = quota_of(n, c->servers[i].id);

        if (c->servers[i].role != RAFT_LEARNER && bytes > 0 &&
            (lowest.bytes == 0 || bytes < lowest.bytes)) {
            lowest = (struct memory_quota){c->servers[i].id, bytes};
        }
    }
    return lowest;
}

bool node_learner_exceeds_quota(const struct node *n, raft_id id)
{
    uint64_t quota = quota_of(n, id), lowest = lowest_quota(n).bytes;

    return quota > 0 && (lowest == 0 || quota < lowest) &&
           kv_quota_usage(applier_kv(n->applier),
                          applier_memory_bytes(n->applier)) >= quota;
}

struct node_memory node_memory(const struct node *n)
{
    struct memory_quota q = lowest_quota(n);
    uint64_t used = applier_memory_bytes(n->applier);
    /* The memory counts as full until usage falls 5 % below the quota. This
     * hysteresis keeps the state from flapping with each write. */
    uint64_t limit = n->memory_was_full ? q.bytes - q.bytes / 20 : q.bytes;

    return (struct node_memory){
        .used_bytes = used,
        .quota_bytes = q.bytes,
        .member = q.member,
        .own_quota_bytes = n->config.memory_quota_bytes,
        .is_full = q.bytes > 0 &&
                   kv_quota_usage(applier_kv(n->applier), used) >= limit,
    };
}

const char *node_retention_advice(const struct node *n)
{
    return kv_retention(applier_kv(n->applier))->n_prefixes > 0
               ? ". Only 'pawlctl retention compact' or 'pawlctl retention "
                 "remove' frees retained history"
               : "";
}

const char *node_memory_full_message(const struct node *n, struct arena *arena)
{
    struct node_memory m = node_memory(n);

    if (!m.is_full) {
        return nullptr;
    }
    return arena_printf(
        arena,
        "the memory quota has been reached: the data uses %" PRIu64
        " bytes of memory, and --quota-memory-bytes on member %s is %" PRIu64
        "; delete keys and run 'pawlctl compaction REVISION' until 5%% of the "
        "quota is free, or give that member more memory%s",
        m.used_bytes,
        members_label(applier_member_set(n->applier), m.member).text,
        m.quota_bytes, node_retention_advice(n));
}

/* Logs that the memory quota was reached, or that usage is below it again. */
static void log_change(const struct node *n)
{
    struct arena arena;
    const char *problem;

    arena_init(&arena);
    problem = node_memory_full_message(n, &arena);
    if (problem != nullptr) {
        log_line(LOG_ERROR, "new puts, leases and locks are rejected: %s",
                 problem);
    } else {
        log_line(LOG_INFO, "memory usage is below --quota-memory-bytes again");
    }
    arena_release(&arena);
}

void node_memory_tick(struct node *n)
{
    if (node_memory(n).is_full != n->memory_was_full) {
        log_change(n);
        n->memory_was_full = !n->memory_was_full;
    }
}
