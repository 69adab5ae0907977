/*
 * state.c - decides when applied changes go to state.db, and compacts the Raft
 * log up to what state.db has.
 *
 * Entries are applied before the local log has synced them. This file keeps
 * their changes in memory until it has, so state.db is never ahead of raft.db
 * (B8). Snapshots and backups are copies of state.db, so they are not either.
 */
#include "server/node/state.h"

#include <inttypes.h>
#include <stdlib.h>

#include "server/base/logger.h"
#include "server/kv/cache.h"
#include "server/node/internal.h"
#include "server/node/recovery.h"
#include "server/node/reports/space.h"
#include "server/state/changeset.h"

/* Applied changes are written to state.db after this time, or when they reach
 * config.state_bytes_max, or when their large values exceed the cache. */
#define STATE_DELAY_MS 500
/* Even the smallest transaction writes about 50 KB. So smaller changes wait
 * longer, or an idle cluster would wear out a low-endurance disk. */
#define SMALL_BATCH_BYTES 50000
#define SMALL_BATCH_DELAY_MS 2000

/* For a snapshot transfer or a late checkpoint the log keeps additional
 * entries: at most RETAIN_TAILS_MAX times its usual tail, plus
 * RETAIN_ENTRIES_MAX, and at most config.log_retained_bytes. */
#define RETAIN_TAILS_MAX 10
#define RETAIN_ENTRIES_MAX 10000

struct node_state {
    /* The newest write, while it waits for the log fsync; or NULL. */
    struct changeset *held;
    size_t n_writes;            /* incomplete writes, including the held one */
    size_t writing_bytes;       /* the size of the changes of these writes */
    size_t writing_extra_bytes; /* their changeset.extra_disk_bytes */
    uint64_t taken_ms;          /* when the state thread got the last write */
    raft_index index;           /* see node_state_index() */
    raft_index retained_after;  /* see node_retain_log() */
    raft_index checkpointed;    /* see node_persisted() */
    raft_index stored_after;    /* raft.db is compacted at least up to here */
    size_t inherited_bytes;     /* see node_set_has_inherited_entries() */
    bool disk_is_low;           /* see node_set_disk_low() */
};

struct node_state *node_state_new(const struct node *n)
{
    struct node_state *s = mem_alloc(1, sizeof(*s));

    s->index = applier_index(n->applier);
    s->taken_ms = node_now_ms(n);
    return s;
}

void node_state_free(struct node_state *s)
{
    changeset_free(s->held);
    free(s);
}

/* Step back from the index `last` by the given number of entries or bytes,
 * whichever is reached first, and return that index. */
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

/* Returns the index after which the retained tail of the log begins, once
 * state.db has the entry `persisted`. */
static raft_index index_before_tail(const struct node *n, raft_index persisted)
{
    return index_before(n, persisted, n->config.log_keep_entries,
                        n->config.log_keep_bytes);
}

/* ---- writing state.db ---------------------------------------------------- */

/* Pass the held changes to the state thread, if the log has synced them. */
static void submit_held(struct node *n)
{
    struct changeset *c = n->state->held;

    if (n->restoring) {
        return; /* Write nothing: the snapshot is newer than these changes. */
    }
    if (c != nullptr && c->index <= raft_stable_index(n->raft)) {
        n->state->held = nullptr;
        n->state->taken_ms = node_now_ms(n);
        n->env.state_write(n->env.context, c);
    }
}

static void end_write(struct node_state *s)
{
    ASSERT(s->n_writes > 0);
    s->n_writes--;
    if (s->n_writes == 0) {
        s->writing_bytes = 0;
        s->writing_extra_bytes = 0;
    }
}

/*
 * The changeset is cut first, and then waits for the log. Otherwise, under
 * steady load, a slow log would never catch up with the newest applied entry.
 */
void node_flush_state(struct node *n)
{
    struct changeset *c;

    submit_held(n);
    if (n->state->held != nullptr) {
        return;
    }
    c = applier_take_changes(n->applier);
    if (c != nullptr) {
        /* Without this checkpoint, the compaction after the write would have
         * to wait: see needed_after(). */
        c->needs_checkpoint =
            index_before_tail(n, c->index) > n->state->checkpointed;
        n->state->n_writes++;
        n->state->writing_bytes += c->bytes;
        n->state->writing_extra_bytes += c->extra_disk_bytes;
        n->state->held = c;
        submit_held(n);
    }
}

/* state.db is written even if the entries have changed nothing. Otherwise it
 * would not get their index, and a log of rejected commands would never be
 * compacted. */
void node_maybe_flush_state(struct node *n)
{
    const struct node_state *s = n->state;
    size_t bytes = node_unwritten_bytes(n);
    bool is_small_batch = bytes < SMALL_BATCH_BYTES && !s->disk_is_low;
    uint64_t delay_ms = is_small_batch ? SMALL_BATCH_DELAY_MS : STATE_DELAY_MS;

    submit_held(n);
    if (!applier_has_changes(n->applier) || s->n_writes > 0) {
        /*
         * While a write is in progress, changes are collected for the next
         * write.
         */
        return;
    }
    if (bytes >= n->config.state_bytes_max ||
        kv_cache_needs_write(applier_kv(n->applier)) ||
        node_now_ms(n) - s->taken_ms >= delay_ms) {
        node_flush_state(n);
    }
}

void node_state_restored(struct node *n)
{
    if (n->state->held != nullptr) { /* the snapshot includes these changes */
        changeset_free(n->state->held);
        n->state->held = nullptr;
        end_write(n->state);
    }
    ASSERT(n->state->n_writes == 0);
    n->state->index = applier_index(n->applier);
}

/*
 * A member that catches up may get more entries in one burst than fit on its
 * disk. So with low disk space it applies them in smaller batches. Between the
 * batches, compactions free space in state.db and in the log, as they did on
 * the leader. Waiting helps only if there are changes that the state thread can
 * take.
 */
bool node_state_is_behind(const struct node *n)
{
    size_t bytes = node_unwritten_bytes(n);

    return (bytes >= n->config.unwritten_bytes_max ||
            (n->state->disk_is_low && bytes >= n->config.state_bytes_max)) &&
           applier_has_changes(n->applier);
}

/*
 * Bulk proposals never wait while fewer than state_bytes_max are unwritten,
 * because so few changes are written only after a delay.
 */
bool node_state_delays_bulk(const struct node *n)
{
    size_t bytes = node_unwritten_bytes(n);

    return bytes >= n->config.unwritten_bytes_max / 8 &&
           bytes >= n->config.state_bytes_max;
}

bool node_state_is_stuck(const struct node *n)
{
    /* A hanging disk is detected before this time has passed. */
    uint64_t limit_ms = MAX(n->config.request_timeout_ms,
                            node_disk_stall_ms(n) + n->config.election_ms);
    bool is_awaited = node_state_is_behind(n) || node_state_delays_bulk(n);
    size_t n_held = n->state->held != nullptr ? 1 : 0;
    bool is_overdue = n->state->n_writes > n_held &&
                      node_now_ms(n) - n->state->taken_ms >= limit_ms;

    return is_awaited && is_overdue && !node_disk_is_stalled(n);
}

/* ---- compacting the Raft log --------------------------------------------- */

void node_retain_log(struct node *n, raft_index index)
{
    n->state->retained_after = index;
}

raft_index node_retained_index(const struct node *n)
{
    return n->state->retained_after;
}

bool node_is_nearly_caught_up(const struct node *n, raft_index match)
{
    return match >= index_before(n, raft_commit_index(n->raft),
                                 n->config.log_keep_entries / 2,
                                 n->config.log_keep_bytes / 2);
}

/*
 * The index up to which raft.db may be compacted beyond the log in memory, or 0
 * if that would remove little. Followers get their entries from memory, and a
 * short raft.db saves writes: see raft_store_postpone_checkpoints(). The
 * entries after the last checkpoint of state.db stay: see needed_after().
 */
static raft_index index_for_disk(const struct node *n, raft_index persisted)
{
    size_t bytes = n->config.log_stored_bytes;
    raft_index to = index_before(n, persisted, SIZE_MAX, bytes);
    raft_index compacted =
        MAX(n->state->stored_after, raft_first_index(n->raft) - 1);
    bool removes_enough;

    if (n->env.snapshots == nullptr) {
        return 0; /* a follower may need any entry, also after a restart */
    }
    to = MIN(to, n->state->checkpointed);
    removes_enough = index_before(n, to, SIZE_MAX, bytes / 4) > compacted;
    return removes_enough ? to : 0;
}

/*
 * The entries after this index are needed, even if they are older than the
 * tail. A member that is receiving a snapshot needs those after it. This member
 * needs those whose changes are only in the WAL of state.db, because SQLite
 * drops all of a WAL that follows a corrupt bit.
 */
static raft_index needed_after(const struct node_state *s)
{
    return s->retained_after != 0 ? MIN(s->retained_after, s->checkpointed)
                                  : s->checkpointed;
}

/*
 * Compact the log up to what state.db has synced, and keep a tail. A member
 * that needs older entries gets a snapshot. The entries of needed_after() stay
 * too, but only up to a limit. Otherwise a slow transfer would fill the memory,
 * and so would a reader in another process that prevents checkpoints.
 */
static void maybe_compact(struct node *n, raft_index persisted)
{
    size_t keep = n->config.log_keep_entries, bytes = n->config.log_keep_bytes;
    raft_index to = index_before_tail(n, persisted);
    raft_index needed = needed_after(n->state);
    raft_index on_disk = index_for_disk(n, persisted);
    bool takes_any_size = n->state->disk_is_low || on_disk > 0;
    raft_index must_exist;

    /*
     * Do not compact before an entry of a later term than 1 is applied. The
     * bootstrap entries, of term 1, may be on no other member until a leader
     * has committed an entry. The other initial members copy them from this
     * log, and could elect no leader without them (F6).
     */
    if (applier_term(n->applier) <= 1) {
        return;
    }
    if (n->env.snapshots == nullptr && raft_min_match_index(n->raft) < to) {
        /* Without snapshots, keep all entries that any member still needs. */
        to = raft_min_match_index(n->raft);
    }
    if (needed < to) {
        to = index_before(n, to, keep * RETAIN_TAILS_MAX + RETAIN_ENTRIES_MAX,
                          n->config.log_retained_bytes);
        to = MAX(to, needed);
    }
    /*
     * Unless disk space is low or raft.db is compacted anyway, compact only if
     * that removes at least the size of a tail. So compactions are rare.
     */
    must_exist = takes_any_size ? to : index_before(n, to, keep, bytes);
    if (must_exist >= raft_first_index(n->raft)) {
        log_line(LOG_DEBUG, "compacting the Raft log up to entry %" PRIu64, to);
        raft_compact(n->raft, to);
        on_disk = MAX(on_disk, to);
    }
    if (on_disk > n->state->stored_after) {
        n->state->stored_after = on_disk;
        n->env.log_compact(n->env.context, on_disk,
                           raft_configuration_at(n->raft, on_disk));
    }
}

void node_persisted(struct node *n, raft_index index, raft_index checkpointed)
{
    ASSERT(index <= raft_stable_index(n->raft));
    if (n->env.observer != nullptr) {
        n->env.observer->persisted(n->env.context, index);
    }
    end_write(n->state);
    n->state->index = index;
    n->state->checkpointed = checkpointed;
    applier_persisted(n->applier, index);
    maybe_compact(n, index);
}

raft_index node_state_index(const struct node *n)
{
    return n->state->index;
}

size_t node_unwritten_bytes(const struct node *n)
{
    return applier_changes_bytes(n->applier);
}

/* ---- disk space ---------------------------------------------------------- */

void node_set_has_inherited_entries(struct node *n, bool has_inherited)
{
    raft_index i = has_inherited ? raft_last_index(n->raft) : 0;

    n->state->inherited_bytes = 0;
    for (; i > applier_index(n->applier) && i >= raft_first_index(n->raft);
         i--) {
        n->state->inherited_bytes += raft_entry_at(n->raft, i)->size;
    }
}

size_t node_extra_disk_bytes(const struct node *n)
{
    return n->state->writing_extra_bytes + applier_extra_disk_bytes(n->applier);
}

/* An uncommitted entry counts twice, because it may still have to be written to
 * raft.db as well as to state.db. */
uint64_t node_expected_disk_bytes(const struct node *n)
{
    return n->state->inherited_bytes + n->state->writing_bytes +
           node_unwritten_bytes(n) + node_extra_disk_bytes(n) +
           2 * (uint64_t)raft_uncommitted_bytes(n->raft);
}

void node_set_disk_low(struct node *n, bool is_low)
{
    n->state->disk_is_low = is_low;
    if (is_low) {
        node_set_out_of_space(n, true);
    }
}
