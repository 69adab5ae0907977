/*
 * retention.c - keeps the history of the retained prefixes within its limit.
 *
 * The limit depends on the disks and the quotas. One mistyped flag must not
 * erase years of history, so the limit that is enforced is part of the
 * replicated state, and a lower one replaces it only after a day. Each member
 * counts that day itself, so that an election does not begin it again.
 *
 * Above the limit, the leader compacts the older half of the largest prefix. It
 * looks again when the compacted changes have been removed.
 */
#include "server/node/retention.h"

#include <inttypes.h>

#include "proto/base/bytes.h"
#include "server/base/logger.h"
#include "server/node/append.h"
#include "server/node/internal.h"
#include "server/node/reports/memory.h"
#include "server/node/reports/table.h"

#define LIMIT_BYTES_MAX ((uint64_t)256 << 20)
#define QUOTA_DIVISOR 4
#define LOWER_DELAY_MS ((uint64_t)24 * 3600 * 1000)
#define CHECK_MS 1000

typedef Pawl__Command__V1__RetentionChange retention_change;

static uint64_t lower_to_quota(uint64_t limit, uint64_t quota)
{
    return quota > 0 ? MIN(limit, quota / QUOTA_DIVISOR + 1) : limit;
}

/* A voter that has not reported yet keeps the enforced limit from rising. */
static uint64_t limit_of_voter(const struct node *n, raft_id id)
{
    const struct member_report *r = node_report_of(n, id);
    int64_t enforced = kv_retention(applier_kv(n->applier))->limit_bytes;

    if (id == n->config.id) {
        return lower_to_quota(LIMIT_BYTES_MAX, n->config.storage_bytes);
    }
    if (r != nullptr) {
        return lower_to_quota(LIMIT_BYTES_MAX, r->last->storage_bytes);
    }
    return enforced > 0 ? (uint64_t)enforced : LIMIT_BYTES_MAX;
}

static uint64_t limit_of_quotas(const struct node *n)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);
    uint64_t limit =
        lower_to_quota(LIMIT_BYTES_MAX, node_memory(n).quota_bytes);

    for (size_t i = 0; i < c->n_servers; i++) {
        if (c->servers[i].role != RAFT_LEARNER) {
            limit = MIN(limit, limit_of_voter(n, c->servers[i].id));
        }
    }
    return limit;
}

/* Adds up the prefixes whose compacted revision is below this one. */
static struct node_retention sum_below(const struct node *n, int64_t revision)
{
    const struct retention *r = kv_retention(applier_kv(n->applier));
    struct node_retention sum = {.limit_bytes = limit_of_quotas(n)};
    size_t most = 0;

    for (size_t i = 0; i < r->n_prefixes; i++) {
        const struct retained *p = &r->prefixes[i];
        size_t bytes = p->compacted < revision ? retained_bytes(p) : 0;

        sum.bytes += bytes;
        if (bytes > most) {
            most = bytes;
            sum.largest = p;
        }
    }
    return sum;
}

struct node_retention node_retention(const struct node *n)
{
    return sum_below(n, INT64_MAX);
}

/* Returns false if nothing was appended. The next check then tries again. */
static bool propose(struct node *n, retention_change *change)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;

    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_RETENTION;
    cmd.retention = change;
    return node_append_own(n, &cmd) != 0;
}

static void set_limit(struct node *n, uint64_t bytes)
{
    retention_change change = PAWL__COMMAND__V1__RETENTION_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__RETENTION_CHANGE__KIND__SET_LIMIT;
    change.limit_bytes = (int64_t)bytes;
    (void)propose(n, &change); /* the limit is still due at the next check */
}

/* Returns the revision in the middle of the history of p, by uptime. It is at
 * most the cluster's compacted revision, because a higher one frees no more. */
static int64_t middle_of(const struct node *n, const struct retained *p)
{
    const struct revmeta *revmeta = applier_revmeta(n->applier);
    int64_t begin_s = revmeta_find(revmeta, p->compacted).uptime_s;
    int64_t middle = revmeta_revision_at_uptime(
        revmeta, (begin_s + applier_uptime_s(n->applier)) / 2);

    return MIN(MAX(middle, p->compacted + 1),
               kv_compacted(applier_kv(n->applier)));
}

static void compact_largest(struct node *n, struct node_retention sum,
                            int64_t limit_bytes)
{
    retention_change change = PAWL__COMMAND__V1__RETENTION_CHANGE__INIT;
    struct arena arena;

    change.kind = PAWL__COMMAND__V1__RETENTION_CHANGE__KIND__COMPACT;
    change.prefix = bytes_of(sum.largest->prefix);
    change.revision = middle_of(n, sum.largest);
    arena_init(&arena);
    if (propose(n, &change)) {
        log_line(LOG_WARN,
                 "the retained history (%" PRIu64
                 " bytes) exceeds its limit (%" PRId64
                 " bytes), so the prefix \"%s\" loses its history before "
                 "revision %" PRId64
                 "; move keys that change often out of that prefix",
                 sum.bytes, limit_bytes,
                 arena_printable(&arena, sum.largest->prefix), change.revision);
    }
    arena_release(&arena);
}

/* Only a prefix that is compacted less far than the cluster can free space. The
 * others do not count, so that they do not cost a small prefix its history. */
static void enforce(struct node *n, int64_t limit_bytes)
{
    const struct kv *kv = applier_kv(n->applier);
    const struct node_retention sum = sum_below(n, kv_compacted(kv));

    if (sum.bytes > (uint64_t)limit_bytes && kv_is_trimmed(kv) &&
        !applier_has_alarm(n->applier, ETCDSERVERPB__ALARM_TYPE__CORRUPT)) {
        compact_largest(n, sum, limit_bytes);
    }
}

void node_retention_tick(struct node *n, struct retention_timers *t)
{
    const struct retention *r = kv_retention(applier_kv(n->applier));
    uint64_t now_ms, limit;

    if (r->n_prefixes == 0 || (now_ms = node_boot_ms(n)) < t->check_ms) {
        return;
    }
    t->check_ms = now_ms + CHECK_MS;
    limit = limit_of_quotas(n);
    if (limit >= (uint64_t)r->limit_bytes) {
        t->lower_ms = 0;
    } else if (t->lower_ms == 0) {
        t->lower_ms = now_ms + LOWER_DELAY_MS;
    }
    if (!node_is_settled_leader(n)) {
        return;
    }
    if (limit != (uint64_t)r->limit_bytes && now_ms >= t->lower_ms) {
        set_limit(n, limit);
    } else {
        enforce(n, r->limit_bytes);
    }
}
