/*
 * state.c - when the state goes to state.db, and which entries the Raft log
 * keeps after that.
 */
#include <inttypes.h>

#include "server/base/logger.h"
#include "server/kv/cache.h"
#include "server/node/internal.h"
#include "server/state/changeset.h"

/* Applied changes are written to state.db after this time, or when they reach
 * config.state_bytes_max, or when their long values exceed the cache. */
#define STATE_DELAY_MS 500
/* The smallest transaction writes about 50 KB. So changes of less than that
 * size wait longer, or an idle cluster would wear out a cheap disk. */
#define FEW_CHANGES_BYTES 50000
#define FEW_CHANGES_DELAY_MS 2000

/* During a snapshot transfer the log keeps at most this many times the entries
 * of its tail, plus some, and no more than config.log_retained_bytes. */
#define RETAIN_TAILS_MAX 10
#define RETAIN_ENTRIES_MAX 10000
/* The memory of an entry in the log, beside its data. */
#define ENTRY_OVERHEAD_BYTES 128

static void take_state(struct node *n)
{
    struct changeset *c;

    if (n->restoring) {
        return; /* the snapshot is newer */
    }
    if ((c = applier_take_changes(n->applier)) != NULL) {
        n->state_taken_ms = node_now_ms(n);
        n->state_writes++;
        n->writing_bytes += c->bytes;
        n->env.state_write(n->env.context, c);
    }
}

static uint64_t state_delay_ms(const struct node *n)
{
    return applier_changes_bytes(n->applier) < FEW_CHANGES_BYTES &&
                   !n->disk_is_low
               ? FEW_CHANGES_DELAY_MS
               : STATE_DELAY_MS;
}

/* Entries without changes count too. Otherwise state.db would not get their
 * index, and a log of rejected commands would never be compacted. */
void node_state_round(struct node *n)
{
    if (!applier_has_changes(n->applier) || n->state_writes > 0) {
        return; /* one at a time: further changes are collected meanwhile */
    }
    if (applier_changes_bytes(n->applier) >= n->config.state_bytes_max ||
        kv_cache_needs_write(applier_kv(n->applier)) ||
        node_now_ms(n) - n->state_taken_ms >= state_delay_ms(n)) {
        take_state(n);
    }
}

/*
 * A member that catches up may get more entries at once than its disk can take.
 * So on a low disk it applies them in portions. Between these, compactions free
 * space in state.db and in the log, as they did on the leader.
 */
static bool waits_for_space(const struct node *n)
{
    return n->disk_is_low &&
           node_unwritten_bytes(n) >= n->config.state_bytes_max;
}

/* An entry in progress goes on: its changes cannot be taken before its end. */
bool node_state_is_behind(const struct node *n)
{
    return (node_unwritten_bytes(n) >= n->config.unwritten_bytes_max ||
            waits_for_space(n)) &&
           applier_is_settled(n->applier);
}

/* Below state_bytes_max, the changes would not be written at once. */
bool node_state_delays_bulk(const struct node *n)
{
    size_t bytes = node_unwritten_bytes(n);

    return bytes >= n->config.unwritten_bytes_max / 8 &&
           bytes >= n->config.state_bytes_max;
}

bool node_state_is_stuck(const struct node *n)
{
    return (node_state_is_behind(n) || node_state_delays_bulk(n)) &&
           n->state_writes > 0 &&
           node_now_ms(n) - n->state_taken_ms >= n->config.request_timeout_ms;
}

void node_flush_state(struct node *n)
{
    take_state(n);
}

/* The index that is this many entries, or bytes, before last. */
static raft_index index_before(const struct node *n, raft_index last,
                               size_t entries, size_t bytes)
{
    raft_index i = last;

    for (; i >= raft_first_index(n->raft) && entries > 0 && bytes > 0; i--) {
        size_t size = raft_entry_at(n->raft, i)->size;

        entries--;
        bytes -= size < bytes ? size : bytes;
    }
    return i;
}

/* The core itself limits the entries that are not committed. */
bool node_has_too_many_unapplied(const struct node *n)
{
    size_t bytes = n->config.unapplied_bytes_max;
    raft_index applied = applier_index(n->applier);
    raft_index last = raft_last_index(n->raft);

    if (applied >= raft_commit_index(n->raft) ||
        applied + 1 < raft_first_index(n->raft)) {
        return false;
    }
    for (raft_index i = applied + 1; i < last; i++) {
        size_t size = raft_entry_at(n->raft, i)->size + ENTRY_OVERHEAD_BYTES;

        if (size >= bytes) {
            return true;
        }
        bytes -= size;
    }
    return false;
}

bool node_is_nearly_caught_up(const struct node *n, raft_index match)
{
    return match >= index_before(n, raft_commit_index(n->raft),
                                 n->config.log_keep_entries / 2,
                                 n->config.log_keep_bytes / 2);
}

/*
 * Compact the log up to what state.db has synced, and keep a tail. A member
 * that needs older entries gets a snapshot. During its transfer the log keeps
 * the entries after it, up to a limit: if the member receives more slowly than
 * others write, memory would fill up. The next snapshot is newer.
 */
static void maybe_compact(struct node *n, raft_index persisted)
{
    size_t keep = n->config.log_keep_entries, bytes = n->config.log_keep_bytes;
    raft_index to = index_before(n, persisted, keep, bytes);

    /* The founding entries, of term 1, may be on no other member until a leader
     * has committed an entry. The other founding members copy them from this
     * log, and could elect no leader without them (F6). */
    if (applier_term(n->applier) <= 1) {
        return;
    }
    if (n->env.snapshots == NULL && raft_min_match_index(n->raft) < to) {
        to = raft_min_match_index(n->raft); /* no snapshots */
    }
    if (n->retained_after != 0 && n->retained_after < to) {
        to = index_before(n, to, keep * RETAIN_TAILS_MAX + RETAIN_ENTRIES_MAX,
                          n->config.log_retained_bytes);
        to = to > n->retained_after ? to : n->retained_after;
    }
    /* Only if it removes as much as the tail, so that compaction is rare. */
    if ((n->disk_is_low ? to : index_before(n, to, keep, bytes)) >=
        raft_first_index(n->raft)) {
        log_line(LOG_DEBUG, "compacting the Raft log up to entry %" PRIu64, to);
        raft_compact(n->raft, to);
        n->env.log_compact(n->env.context, to,
                           raft_configuration_at(n->raft, to));
    }
}

void node_persisted(struct node *n, raft_index index)
{
    ASSERT(n->state_writes > 0);
    if (n->env.observer != NULL) {
        n->env.observer->persisted(n->env.context, index);
    }
    if (--n->state_writes == 0) {
        n->writing_bytes = 0;
    }
    n->state_index = index;
    applier_persisted(n->applier, index);
    maybe_compact(n, index);
}

raft_index node_state_index(const struct node *n)
{
    return n->state_index;
}

size_t node_unwritten_bytes(const struct node *n)
{
    return applier_changes_bytes(n->applier);
}

void node_count_inherited(struct node *n)
{
    raft_index i = raft_last_index(n->raft);

    n->inherited_bytes = 0;
    for (; i > applier_index(n->applier) && i >= raft_first_index(n->raft);
         i--) {
        n->inherited_bytes += raft_entry_at(n->raft, i)->size;
    }
}

/* An entry that is not committed may still be on its way to raft.db too. */
uint64_t node_expected_disk_bytes(const struct node *n)
{
    bool inherits = n->role == RAFT_LEADER && n->settled_term != n->term;

    return (inherits ? n->inherited_bytes : 0) +
           2 * (uint64_t)raft_uncommitted_bytes(n->raft) +
           node_unwritten_bytes(n) + n->writing_bytes;
}

void node_set_disk_low(struct node *n, bool is_low)
{
    n->disk_is_low = is_low;
    if (is_low) {
        node_set_out_of_space(n, true);
    }
}
