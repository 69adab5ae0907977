/*
 * snapshot.c - members that need compacted entries, and so a snapshot;
 * restoring from a snapshot (§5). The driver transfers the data and reports the
 * result.
 *
 *                 raft_restore_begin()        raft_restore_end()
 *      (nothing) -------------------> installing ----------> restoring
 *          ^                              | failed             | stable
 *          +------------------------------+--------------------+
 *
 * installing   the driver is replacing the state machine: nothing is applied
 * restoring    the new state machine is synced, and the log in memory starts
 *              after it; the disk still has the old log. A member whose log has
 *              the snapshot's last entry on disk skips this state
 *
 * In both states the member does not campaign (A11, D9); its acknowledgements
 * wait for the disk. After a crash while restoring, the state machine is ahead
 * of the log: snapshot_start() then repeats the lost disk work.
 */
#include "raft/internal.h"

/* ---- the leader ---------------------------------------------------------- */

static void add_to_need_snapshot(struct raft *r, raft_id id)
{
    if (r->n_need_snapshot == r->need_snapshot_capacity) {
        r->need_snapshot_capacity = 2 * r->need_snapshot_capacity + 4;
        r->need_snapshot =
            raft_mem_realloc(r->need_snapshot, r->need_snapshot_capacity,
                             sizeof(*r->need_snapshot));
    }
    r->need_snapshot[r->n_need_snapshot++] = id;
}

/* An inactive member is listed only when it becomes active again. */
void snapshot_request(struct raft *r, struct progress *p)
{
    if (p->state != RAFT_PROGRESS_SNAPSHOT) {
        progress_become_snapshot(p);
        p->retry_at = r->now;
    }
    if (r->now >= p->retry_at && replication_is_recent(r, p)) {
        p->retry_at = UINT64_MAX;
        add_to_need_snapshot(r, p->id);
    }
}

void raft_snapshot_sent(struct raft *r, raft_id to, raft_index index, bool ok)
{
    struct progress *p = replication_progress(r, to);

    ASSERT(!r->ready_pending);
    if (r->role != RAFT_LEADER || p == nullptr ||
        p->state != RAFT_PROGRESS_SNAPSHOT) {
        /*
         * Ignore the result: it is from an earlier term, or the snapshot is not
         * needed any more.
         */
        return;
    }
    if (ok && index <= log_last_index(&r->log)) {
        index = index > p->match_index ? index : p->match_index;
        progress_become_probe(p, index + 1);
    } else {
        p->retry_at = r->now + r->options.election_ticks;
    }
    check_all(r);
}

/* ---- the follower -------------------------------------------------------- */

bool snapshot_is_restoring(const struct raft *r)
{
    return r->is_installing || log_is_restoring(&r->log);
}

bool raft_needs_snapshot(const struct raft *r)
{
    return r->last_applied < r->log.prev_index;
}

bool raft_wants_snapshot(const struct raft *r, raft_index index)
{
    return raft_needs_snapshot(r) ? index >= r->log.prev_index
                                  : index > r->commit_index;
}

void snapshot_release(struct raft *r)
{
    if (r->restore != nullptr) {
        raft_configuration_release(&r->restore->configuration);
        raft_mem_free(r->restore);
        r->restore = nullptr;
    }
}

static void copy_snapshot(struct raft *r, const struct raft_snapshot *s)
{
    ASSERT(r->restore == nullptr);
    r->restore = raft_mem_alloc(1, sizeof(*r->restore));
    *r->restore = (struct raft_snapshot){
        .index = s->index, .term = s->term, .checksum = s->checksum};
    config_copy(&r->restore->configuration, &s->configuration);
}

static bool log_holds(const struct raft *r, const struct raft_snapshot *s)
{
    return s->index >= r->log.prev_index &&
           s->index <= log_last_index(&r->log) &&
           log_term(&r->log, s->index) == s->term;
}

/*
 * A snapshot must not contradict committed entries, or entries that match the
 * log of this term's leader. If our log has the snapshot's last entry, the
 * checksums must be equal.
 */
static bool fits_our_log(const struct raft *r, const struct raft_snapshot *s)
{
    raft_index agreed = r->commit_index;

    agreed = r->leader_match > agreed ? r->leader_match : agreed;
    if (log_holds(r, s)) {
        return log_checksum(&r->log, s->index) == s->checksum;
    }
    return s->index > agreed && s->term >= log_term(&r->log, r->commit_index);
}

enum raft_status raft_restore_begin(struct raft *r,
                                    const struct raft_snapshot *s)
{
    ASSERT(!r->ready_pending);
    if (r->role == RAFT_LEADER || !raft_wants_snapshot(r, s->index)) {
        return RAFT_STALE_SNAPSHOT;
    }
    if (r->has_history_conflict ||
        raft_is_too_far_ahead(r, s->term, s->index) || s->term == 0 ||
        !config_is_valid(&s->configuration) || !fits_our_log(r, s)) {
        return RAFT_BAD_SNAPSHOT;
    }
    if (snapshot_is_restoring(r)) {
        return RAFT_BUSY;
    }
    if (s->term > r->current_term || r->role != RAFT_FOLLOWER) {
        election_record_loss(r, RAFT_LOSS_HIGHER_TERM, 0);
        election_become_follower(
            r, s->term > r->current_term ? s->term : r->current_term, 0);
    }
    copy_snapshot(r, s);
    r->is_installing = true;
    check_all(r);
    return RAFT_OK;
}

/* Queued acknowledgements wait until the new log is on disk. */
static void delay_acknowledgements(struct raft *r)
{
    for (size_t i = 0; i < r->outbox.n; i++) {
        struct outgoing *o = &r->outbox.items[i];

        if (o->message.type == RAFT_APPEND_ENTRIES_RESPONSE &&
            o->batch < r->log.restore_batch) {
            o->batch = r->log.restore_batch;
        }
    }
}

static void restart_log(struct raft *r)
{
    const struct raft_snapshot *s = r->restore;
    bool keeps_tail = log_restore(&r->log, s->index, s->term, s->checksum);

    config_history_restore(&r->configs, s->index, &s->configuration,
                           keeps_tail);
}

/* The log restarts after the snapshot. The acknowledgement to the leader waits
 * until that is stable. */
static void restore_log(struct raft *r, const struct raft_snapshot *s)
{
    restart_log(r);
    delay_acknowledgements(r);
    if (r->leader_match > log_last_index(&r->log)) {
        r->leader_match = log_last_index(&r->log);
    }
    replication_commit_to(r, s->index);
    if (r->leader_id != 0) {
        raft_send(r,
                  (struct raft_message){
                      .type = RAFT_APPEND_ENTRIES_RESPONSE,
                      .to = r->leader_id,
                      .log_index = s->index,
                  },
                  log_batch_of(&r->log, s->index));
    }
}

void raft_restore_end(struct raft *r, bool ok)
{
    const struct raft_snapshot *s = r->restore;

    ASSERT(!r->ready_pending);
    ASSERT(r->is_installing);
    r->is_installing = false;
    if (ok) {
        ASSERT(s->index > r->last_applied);
        ASSERT(fits_our_log(r, s));
        if (log_holds(r, s) && s->index <= r->log.stable_index) {
            /*
             * Keep the log. Only the state machine was missing, or the entries
             * have arrived meanwhile. Restarting the log would rewrite the
             * entries after the snapshot, which would fail on a full disk.
             */
            replication_commit_to(r, s->index);
        } else {
            restore_log(r, s);
        }
        r->last_applied = s->index;
    }
    if (!snapshot_is_restoring(r)) {
        snapshot_release(r);
    }
    check_all(r);
}

/* ---- leader and follower ------------------------------------------------- */

void snapshot_start(struct raft *r, const struct raft_start *start)
{
    const struct raft_snapshot *s = start->snapshot;

    if (s == nullptr || s->index <= r->log.prev_index || log_holds(r, s)) {
        return;
    }
    ASSERT(s->index <= start->last_applied);
    ASSERT(s->index > start->hard_state.commit);
    copy_snapshot(r, s);
    restart_log(r);
}

void snapshot_stable(struct raft *r)
{
    if (!snapshot_is_restoring(r)) {
        snapshot_release(r);
    }
}
