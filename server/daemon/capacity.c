/*
 * capacity.c - compares the data with --quota-backend-bytes, the disk and the
 * memory.
 */
#include "server/daemon/capacity.h"

#include <inttypes.h>

#include "server/base/logger.h"
#include "server/node/reports/learner.h"
#include "server/node/reports/memory.h"
#include "server/node/state.h"
#include "server/node/transfer.h"

/*
 * A learner without enough capacity exits after this time plus two election
 * timeouts. By then it has received the status reports of the voters, which may
 * be full too.
 */
#define TOO_SMALL_MS 3000

/*
 * Packing remains requested for this long after a space shortage. A compaction
 * may free enough pages to end the shortage, and still leave most of the unused
 * space in partly filled pages.
 */
#define PACKING_MS 10000

/*
 * Above this size of state.db, keeping old revisions always counts as
 * expensive, because each backup and each snapshot has to copy them.
 */
#define EXTRA_HISTORY_DB_BYTES_MAX ((uint64_t)1 << 30)

/*
 * A write is rejected before it would reach the quota, so state.db may never
 * reach it. Therefore a voter that has rejected a write counts as over the
 * quota until it uses less than 95 % of it. Then it accepts writes again,
 * without a command to disarm an alarm. For a learner only the whole quota
 * counts.
 */
static bool is_over_quota(struct capacity *c, bool has_rejected_write)
{
    uint64_t quota = c->quota_bytes, bytes = statedb_data_bytes(c->statedb);
    bool is_voter = node_is_voter(c->node, c->config->id);
    uint64_t limit = is_voter && (c->is_over_quota || has_rejected_write)
                         ? quota - quota / 20
                         : quota;
    bool is_over =
        quota > 0 &&
        kv_quota_usage(applier_kv(node_applier(c->node)), bytes) >= limit;

    if (is_voter && is_over && !c->is_over_quota) {
        log_line(
            LOG_ERROR,
            "state.db has reached --quota-backend-bytes (%" PRIu64
            " of %" PRIu64
            " bytes used), so new puts, leases and locks are rejected; delete "
            "keys and run 'pawlctl compaction REVISION', or raise the quota%s",
            bytes, quota, node_retention_advice(c->node));
    } else if (is_voter && !is_over && c->is_over_quota) {
        log_line(LOG_INFO, "state.db is below --quota-backend-bytes again");
    }
    c->is_over_quota = is_over;
    return is_over;
}

bool capacity_is_exhausted(struct capacity *c, bool has_rejected_write)
{
    return is_over_quota(c, has_rejected_write) || space_is_low(c->space) ||
           node_state_is_stuck(c->node);
}

bool capacity_wants_packing(struct capacity *c, bool has_rejected_write)
{
    uint64_t quota = c->quota_bytes, now_ms = node_now_ms(c->node);
    bool is_near_quota =
        quota > 0 && statedb_data_bytes(c->statedb) >= quota - quota / 20;

    if (has_rejected_write || space_is_low(c->space) || is_near_quota) {
        c->packing_end_ms = now_ms + PACKING_MS;
    }
    return now_ms < c->packing_end_ms;
}

double capacity_disk_load(uint64_t data_bytes, uint64_t free_bytes,
                          uint64_t quota_bytes)
{
    uint64_t cheap =
        MIN((data_bytes + free_bytes) / 8, EXTRA_HISTORY_DB_BYTES_MAX);

    if (quota_bytes > 0) {
        cheap = MIN(cheap, quota_bytes / 4);
    }
    return (double)data_bytes / (double)(cheap + 1);
}

/*
 * Returns the resource that this learner is short of, or NULL. The node also
 * reports a space shortage when the disk is merely slow, but then the learner
 * may still catch up.
 */
static const char *find_shortage(const struct capacity *c,
                                 const struct snapshots *s)
{
    enum node_shortage shortage = node_learner_shortage(c->node, c->config->id);

    if (shortage == NODE_LACKS_MEMORY) {
        return "it has reached --quota-memory-bytes";
    }
    if (shortage == NODE_LACKS_SPACE && c->is_over_quota) {
        return "it has reached --quota-backend-bytes";
    }
    if (shortage == NODE_LACKS_SPACE && space_is_low(c->space)) {
        return "its disk is full";
    }
    if (!node_is_voter(c->node, c->config->id) && snapshots_lack_space(s)) {
        return "it does not have enough disk space to receive a snapshot";
    }
    return nullptr;
}

/* A learner does not exit while it has no leader. The data does not grow then,
 * and the member may have missed its promotion to a voter. */
bool capacity_is_too_small(struct capacity *c, const struct snapshots *s)
{
    const char *shortage = find_shortage(c, s);

    if (shortage == nullptr || !node_has_other_leader(c->node)) {
        c->too_small_ticks = 0;
        return false;
    }
    if (++c->too_small_ticks * c->config->tick_ms <
        TOO_SMALL_MS + 2 * (uint64_t)c->config->election_ms) {
        return false;
    }
    log_line(LOG_ERROR,
             "this learner cannot hold the cluster's data: %s (the data uses "
             "%" PRIu64 " bytes of memory and %" PRIu64
             " bytes in state.db); exiting. Raise the limit and restart the "
             "learner, or remove it with 'pawlctl member remove %" PRIx64 "'",
             shortage, node_memory(c->node).used_bytes,
             statedb_data_bytes(c->statedb), c->config->id);
    return true;
}
