/*
 * compact.c - automatic compaction, which the leader proposes.
 *
 * The age of a revision is measured in the cluster's uptime (revmeta.h), not by
 * the wall clock. So the age continues to grow after elections and restarts,
 * and a wrong clock cannot make a revision seem old. Time without a leader does
 * not count.
 *
 * By default, revisions that are old enough to be compacted are still retained
 * while they use little space. Only the member itself knows how much space it
 * has, so a member that is short of space asks for a compaction in its periodic
 * report (reports/README.md).
 */
#include "server/node/compact.h"

#include <inttypes.h>

#include "server/base/logger.h"
#include "server/node/append.h"
#include "server/node/internal.h"
#include "server/node/reports/memory.h"
#include "server/node/reports/table.h"

/*
 * The interval between compactions is a tenth of the retention time, within
 * these limits. The lower limit is the resolution of the uptime. The upper
 * limit is also the interval if a number of revisions is kept, as in etcd.
 */
#define EVERY_MS_MIN 1000
#define EVERY_MS_MAX 300000

/* History older than compact_keep_ms is retained while all data uses at most
 * this fraction of the memory quota. */
#define EXTRA_HISTORY_MEMORY_SHARE 0.25

/*
 * Returns the interval of automatic compaction: a tenth of the retention time,
 * within bounds.
 */
static uint64_t interval_ms(const struct node_config *c)
{
    uint64_t ms = c->compact_keep_ms / 10;

    if (c->compact_keep_ms == 0 || ms > EVERY_MS_MAX) {
        return EVERY_MS_MAX;
    }
    return ms > EVERY_MS_MIN ? ms : EVERY_MS_MIN;
}

/*
 * Returns true if both retention limits are set. Then history older than
 * compact_keep_ms is retained only while all members have space.
 */
static bool keeps_extra_history(const struct node_config *c)
{
    return c->compact_keep_ms > 0 && c->compact_keep_revisions > 0;
}

/* The revision up to which compact_keep_ms allows a compaction. Only a leader
 * may call this function. */
static int64_t oldest_to_keep(struct node *n)
{
    int64_t newest = kv_revision(applier_kv(n->applier)), found;
    int64_t now_s = applier_uptime_s(n->applier) +
                    (int64_t)(node_unrecorded_uptime_ms(n) / 1000);
    /* The uptime of a revision is rounded down, so the revision may be a second
     * younger than it seems. */
    int64_t keep_s = (int64_t)((n->config.compact_keep_ms + 999) / 1000) + 1;

    if (n->config.compact_keep_ms == 0) {
        return newest;
    }
    found =
        revmeta_revision_at_uptime(applier_revmeta(n->applier), now_s - keep_s);
    return now_s < keep_s ? 0 : found < newest ? found : newest;
}

/*
 * The oldest revision for which this member has space, or 0 if it has space for
 * all. The sizes of old revisions are not known, so the history shrinks by the
 * factor by which the data is too large. If that is not enough, it shrinks
 * again after the next interval.
 */
static int64_t oldest_revision_that_fits(const struct node *n)
{
    const struct kv *kv = applier_kv(n->applier);
    struct node_memory m = node_memory(n);
    double memory_max = (double)m.own_quota_bytes * EXTRA_HISTORY_MEMORY_SHARE;
    double load = memory_max > 0 ? (double)m.used_bytes / memory_max : 0;
    int64_t kept = kv_revision(kv) - kv_compacted(kv);

    load = MAX(load, n->disk_load);
    return keeps_extra_history(&n->config) && load > 1
               ? kv_revision(kv) - (int64_t)((double)kept / load)
               : 0;
}

void node_set_disk_load(struct node *n, double load)
{
    n->disk_load = load;
}

static void propose(struct node *n, int64_t revision)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__Compact compact = PAWL__COMMAND__V1__COMPACT__INIT;

    compact.revision = revision;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_COMPACT;
    cmd.compact = &compact;
    (void)node_append_own(n,
                          &cmd); /* a failure is retried after the interval */
}

/* The leader compacts according to its flags, and at least up to the revision
 * `wanted` if compact_keep_ms allows that. */
static void compact(struct node *n, int64_t wanted)
{
    const struct node_config *c = &n->config;
    const struct kv *kv = applier_kv(n->applier);
    int64_t newest = kv_revision(kv), compacted = kv_compacted(kv);
    int64_t aged = oldest_to_keep(n);
    int64_t revision =
        MIN(aged, MAX(wanted, newest - c->compact_keep_revisions));

    if (revision > 1 && revision > compacted) {
        log_line(LOG_DEBUG, "automatic compaction at revision %" PRId64,
                 revision);
        propose(n, revision);
    } else if (aged < newest && newest > 1 && newest > compacted &&
               node_unrecorded_uptime_ms(n) >= interval_ms(c)) {
        /* This compaction removes nothing. It only records the uptime of an
         * idle cluster, which the next restart or election would lose. */
        propose(n, compacted);
    }
}

/* A member waits until the last compaction has freed its space, or the same
 * excess would shorten the history twice. */
int64_t node_wanted_compaction(const struct node *n)
{
    return applier_is_compacted(n->applier) ? oldest_revision_that_fits(n) : 0;
}

/* Returns the highest revision up to which any member wants a compaction. */
static int64_t wanted_by_any(const struct node *n)
{
    int64_t wanted = node_wanted_compaction(n);

    for (size_t i = 0; i < node_report_count(n); i++) {
        const struct member_report *r = node_report_at(n, i);

        if (!r->is_expired) {
            wanted = MAX(wanted, r->last->compact_to);
        }
    }
    return wanted;
}

void node_compaction_tick(struct node *n, uint64_t *due_ms)
{
    const struct node_config *c = &n->config;
    bool is_enabled = c->compact_keep_ms != 0 || c->compact_keep_revisions != 0;

    if (node_leads(n)) {
        (void)node_unrecorded_uptime_ms(n); /* starts the count in a new term */
    }
    if (!is_enabled || node_boot_ms(n) < *due_ms ||
        !node_is_settled_leader(n)) {
        return;
    }
    *due_ms = node_boot_ms(n) + interval_ms(c);
    compact(n, keeps_extra_history(c) ? wanted_by_any(n) : 0);
}
