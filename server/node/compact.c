/*
 * compact.c - automatic compaction, which the leader proposes.
 *
 * The age of a revision is measured in the cluster's uptime (stamps.h), not by
 * the wall clock. So the age continues to grow after elections and restarts,
 * and a wrong clock cannot make a revision seem old. Time without a leader does
 * not count.
 */
#include "server/node/compact.h"

#include <inttypes.h>

#include "server/base/logger.h"
#include "server/node/append.h"
#include "server/node/internal.h"

/* The interval between compactions is a tenth of the time to keep, within these
 * limits. The lower limit is the resolution of the uptime. The upper limit is
 * also the interval if a number of revisions is kept, as in etcd. */
#define EVERY_MS_MIN 1000
#define EVERY_MS_MAX 300000

static uint64_t interval_ms(const struct node_config *c)
{
    uint64_t ms = c->compact_keep_ms / 10;

    if (c->compact_keep_revisions > 0 || ms > EVERY_MS_MAX) {
        return EVERY_MS_MAX;
    }
    return ms > EVERY_MS_MIN ? ms : EVERY_MS_MIN;
}

/* The revision up to which the history may be compacted. */
static int64_t oldest_to_keep(const struct node *n, uint64_t unrecorded_ms)
{
    int64_t newest = kv_revision(applier_kv(n->applier)), found;
    int64_t now_s =
        applier_uptime_s(n->applier) + (int64_t)(unrecorded_ms / 1000);
    /* The uptime of a revision is rounded down, so the revision may be a second
     * younger than it seems. */
    int64_t keep_s = (int64_t)((n->config.compact_keep_ms + 999) / 1000) + 1;

    if (n->config.compact_keep_revisions > 0) {
        return newest - n->config.compact_keep_revisions;
    }
    found =
        stamps_revision_at_uptime(applier_stamps(n->applier), now_s - keep_s);
    return now_s < keep_s ? 0 : found < newest ? found : newest;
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

void node_compaction_tick(struct node *n, uint64_t *due_ms)
{
    const struct node_config *c = &n->config;
    const struct kv *kv = applier_kv(n->applier);
    int64_t compacted = kv_compacted(kv), revision;
    uint64_t unrecorded_ms;

    if (!node_leads(n)) {
        return;
    }
    unrecorded_ms = node_unrecorded_uptime_ms(n);
    if ((c->compact_keep_ms == 0 && c->compact_keep_revisions == 0) ||
        n->settled_term != raft_current_term(n->raft) ||
        node_boot_ms(n) < *due_ms) {
        return;
    }
    *due_ms = node_boot_ms(n) + interval_ms(c);
    revision = oldest_to_keep(n, unrecorded_ms);
    if (revision > 1 && revision > compacted) {
        log_line(LOG_DEBUG, "automatic compaction at revision %" PRId64,
                 revision);
        propose(n, revision);
    } else if (c->compact_keep_ms > 0 && unrecorded_ms >= interval_ms(c) &&
               kv_revision(kv) > 1 && kv_revision(kv) > compacted) {
        /* This compaction removes nothing. It only records the uptime of an
         * idle cluster, which the next restart or election would lose. */
        propose(n, compacted);
    }
}
