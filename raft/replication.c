/*
 * replication.c - appends and heartbeats, their responses, and when an entry is
 * committed (§3.5, §3.6).
 *
 * Appends are built in raft_get_ready() only, as far as the progress of each
 * follower allows. So proposals that arrive together are sent together, and a
 * message points into the log. Appends do not wait for the leader's own disk
 * (§10.2.1): it counts itself when its entries are synced.
 */
#include <stdckdint.h>

#include "raft/internal.h"

/* The time after which appends_are_blocked() is true, in election timeouts. */
#define BLOCKED_TIMEOUTS 3

/* ---- progress of the members --------------------------------------------- */

struct progress *replication_progress(const struct raft *r, raft_id id)
{
    for (size_t i = 0; i < r->n_progress; i++) {
        if (r->progress[i].id == id) {
            return &r->progress[i];
        }
    }
    return membership_find_removed(r, id);
}

static void release_progress(struct progress *p, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        progress_release(&p[i]);
    }
    raft_mem_free(p);
}

/* Members that stay keep their progress. */
void replication_configure(struct raft *r)
{
    const struct raft_configuration *c = raft_members(r);
    struct progress *fresh, *old;

    if (r->role != RAFT_LEADER) {
        return;
    }
    fresh = raft_mem_alloc(c->n_servers, sizeof(*fresh));
    for (size_t i = 0; i < c->n_servers; i++) {
        raft_id id = c->servers[i].id;

        old = replication_progress(r, id);
        if (old != nullptr) { /* an existing or re-added member */
            fresh[i] = *old;
            *old = (struct progress){};
        } else {
            progress_init(&fresh[i], id, log_last_index(&r->log) + 1,
                          r->options.inflight_messages_max, r->now);
        }
    }
    for (size_t i = 0; i < r->n_progress; i++) {
        membership_add_removed(r, &r->progress[i]);
    }
    raft_mem_free(r->progress);
    r->progress = fresh;
    r->n_progress = c->n_servers;
    r->scratch =
        raft_mem_realloc(r->scratch, 2 * c->n_servers, sizeof(*r->scratch));
}

raft_index replication_append_noop(struct raft *r)
{
    const struct raft_entry e = {.index = log_last_index(&r->log) + 1,
                                 .term = r->current_term,
                                 .type = RAFT_ENTRY_NOOP};

    raft_append(r, &e);
    return e.index;
}

/*
 * A leader does not know which entries are committed until it has committed one
 * of its own term: so it appends a no-op (§6.4).
 */
void replication_begin(struct raft *r)
{
    ASSERT(r->n_progress == 0);
    replication_configure(r);
    r->uncommitted_bytes = 0;
    r->commit_then = r->commit_sample = r->commit_index;
    r->sampled_at = r->now;
    r->heartbeat_elapsed = 0;
    r->heartbeat_due = false;
    r->round_due = false;
    r->term_first_index = replication_append_noop(r);
    replication_stable(r);
}

void replication_end(struct raft *r)
{
    /* Unknown until the next leader's first heartbeat. */
    r->leader_min_match = 0;
    release_progress(r->progress, r->n_progress);
    r->progress = nullptr;
    r->n_progress = 0;
    membership_release_removed(r);
    r->uncommitted_bytes = 0;
}

raft_index replication_min_match_index(const struct raft *r)
{
    raft_index lowest = r->n_progress > 0 ? r->log.stable_index : 0;

    for (size_t i = 0; i < r->n_progress; i++) {
        if (r->progress[i].match_index < lowest) {
            lowest = r->progress[i].match_index;
        }
    }
    return lowest;
}

/*
 * Returns true if the connection to this follower was lost long ago, and no
 * append has reached it since. A response to a heartbeat does not show that
 * appends get through, because heartbeats overtake them. A path that drops
 * large packets, for example, passes every heartbeat and breaks the connection
 * of the appends again and again. A leader that has only such followers could
 * never commit. A link that is merely slow breaks no connection, so it may take
 * any time.
 */
static bool appends_are_blocked(const struct raft *r, const struct progress *p)
{
    return p->is_interrupted &&
           r->now - p->interrupted_at >=
               (uint64_t)BLOCKED_TIMEOUTS * r->options.election_ticks;
}

static bool responds(const struct raft *r, const struct progress *p)
{
    return r->now - p->active_at < r->options.election_ticks;
}

static bool is_active(const struct raft *r, const struct progress *p)
{
    return p->id == r->options.id ||
           (responds(r, p) && !appends_are_blocked(r, p));
}

bool replication_quorum_is_active(const struct raft *r)
{
    uint64_t *values = r->scratch, *spare = r->scratch + r->n_progress;

    for (size_t i = 0; i < r->n_progress; i++) {
        values[i] = is_active(r, &r->progress[i]);
    }
    return config_quorum_value(raft_members(r), values, spare) > 0;
}

void replication_list_inactive(const struct raft *r,
                               struct raft_leader_loss *loss)
{
    for (size_t i = 0; i < r->n_progress; i++) {
        const struct progress *p = &r->progress[i];

        if (!is_active(r, p) && config_is_voter(raft_members(r), p->id) &&
            loss->n_inactive < RAFT_LOSS_INACTIVE_MAX) {
            loss->inactive[loss->n_inactive++] =
                (struct raft_inactive_voter){p->id, responds(r, p)};
        }
    }
}

bool replication_is_recent(const struct raft *r, const struct progress *p)
{
    return p->id == r->options.id ||
           (p->has_responded &&
            r->now - p->active_at < r->options.election_ticks);
}

bool replication_quorum_can_sync(const struct raft *r, raft_index index)
{
    uint64_t *values = r->scratch, *spare = r->scratch + r->n_progress;

    for (size_t i = 0; i < r->n_progress; i++) {
        const struct progress *p = &r->progress[i];

        values[i] =
            replication_is_recent(r, p) &&
            (p->match_index >= index || p->state == RAFT_PROGRESS_SNAPSHOT);
    }
    return config_quorum_value(raft_members(r), values, spare) > 0;
}

static bool is_better_transferee(const struct progress *p,
                                 const struct progress *other)
{
    if (p->cannot_campaign != other->cannot_campaign) {
        return other->cannot_campaign;
    }
    return p->match_index > other->match_index;
}

const struct progress *replication_choose_transferee(const struct raft *r)
{
    const struct progress *best = nullptr;

    for (size_t i = 0; i < r->n_progress; i++) {
        const struct progress *p = &r->progress[i];

        if (p->id != r->options.id && replication_is_recent(r, p) &&
            config_stays_voter(raft_members(r), p->id) &&
            (best == nullptr || is_better_transferee(p, best))) {
            best = p;
        }
    }
    return best;
}

/* ---- commit -------------------------------------------------------------- */

void replication_commit_to(struct raft *r, raft_index index)
{
    ASSERT(index <= log_last_index(&r->log));
    if (index <= r->commit_index) {
        return;
    }
    if (r->role == RAFT_LEADER && r->uncommitted_bytes > 0) {
        for (raft_index i = r->commit_index + 1; i <= index; i++) {
            const struct raft_entry *e = log_at(&r->log, i);

            if (i > r->term_first_index && e->type == RAFT_ENTRY_COMMAND) {
                ASSERT(r->uncommitted_bytes >= e->size);
                r->uncommitted_bytes -= e->size;
            }
        }
    }
    r->commit_index = index;
    membership_committed(r);
    election_committed(r);
}

/*
 * Raise commit_index to the highest entry that a quorum has synced, which need
 * not be the newest (B7).
 *
 * Only an entry of our own term commits by counting: an older one can sit on a
 * majority and still be overwritten by a leader that never saw it (§3.6.2,
 * figure 3.7; B1). Committing one of ours commits all before it.
 *
 * For example, with five servers:
 *
 *   1. S1 leads term 2, and replicates entry 8 only to S2.
 *   2. S5 wins term 3 with the votes of S3 and S4. It stores a different entry
 *      8, and crashes before sending it.
 *   3. S1 wins term 4, and replicates its entry 8 to S3. A majority has it now.
 *      S1 crashes before it has replicated an entry of term 4.
 *   4. S5 wins term 5, because its last entry has a higher term than those of
 *      S2, S3 and S4. It overwrites entry 8 on S2 and S3.
 */
void replication_commit(struct raft *r)
{
    uint64_t *values = r->scratch, *spare = r->scratch + r->n_progress;
    raft_index match;

    ASSERT(r->role == RAFT_LEADER);
    for (size_t i = 0; i < r->n_progress; i++) {
        values[i] = r->progress[i].match_index;
    }
    match = config_quorum_value(raft_members(r), values, spare);
    if (match >= r->term_first_index) {
        replication_commit_to(r, match);
    }
}

/*
 * The leader counts itself only up to its last synced entry (B6).
 *
 * For example, S2 acknowledges entry 8 while the leader S1 is still syncing it.
 * If S1 committed the entry and lost power, only S2 would have it. S3 could
 * then win with the vote of S1, and overwrite a committed entry.
 */
void replication_stable(struct raft *r)
{
    struct progress *self = replication_progress(r, r->options.id);

    ASSERT(r->role == RAFT_LEADER);
    if (self != nullptr) {
        self->match_index = r->log.stable_index;
        self->next_index = self->match_index + 1;
        replication_commit(r);
    }
}

/* ---- sending ------------------------------------------------------------- */

/*
 * Returns false if the member's next entry was compacted: it needs a snapshot.
 */
static bool log_has_next_entry(const struct raft *r, const struct progress *p)
{
    return p->next_index >= log_first_index(&r->log);
}

static void send_append(struct raft *r, struct progress *p, size_t n,
                        size_t bytes)
{
    struct raft_message *m = raft_out(r, RAFT_APPEND_ENTRIES, p->id);

    m->log_index = p->next_index - 1;
    m->log_term = log_term(&r->log, m->log_index);
    m->commit = r->commit_index;
    m->checksum = log_checksum(&r->log, m->log_index + n);
    m->n_entries = n;
    m->entries = n > 0 ? log_at(&r->log, p->next_index) : nullptr;
    if (p->window_n == 0) {
        p->moved_at = r->now;
    }
    if (p->state == RAFT_PROGRESS_REPLICATE) {
        p->commit_sent = r->commit_index;
    }
    p->empty_append_due = false;
    progress_sent(p, n, bytes);
}

/*
 * Does a follower need an append although there are no entries to send? Yes if
 * commit_index has risen, since its readers and watchers wait for that; if an
 * append may be lost; or if its match index is not known.
 */
static bool needs_empty_append(const struct raft *r, const struct progress *p)
{
    if (p->state == RAFT_PROGRESS_PROBE) {
        return !p->probe_sent || p->empty_append_due;
    }
    return p->empty_append_due || (p->next_index > log_last_index(&r->log) &&
                                   p->commit_sent < r->commit_index);
}

/* Send as many appends to the member as its window allows. */
static void send_appends(struct raft *r, struct progress *p)
{
    raft_index last = log_last_index(&r->log);
    size_t sent = r->n_ready_messages;

    if (p->state == RAFT_PROGRESS_SNAPSHOT || !log_has_next_entry(r, p)) {
        snapshot_request(r, p);
        return;
    }
    while (p->next_index <= last &&
           progress_may_send(p, r->options.inflight_bytes_max)) {
        size_t bytes, n;

        n = log_fit(&r->log, p->next_index, last, APPEND_ENTRIES_MAX,
                    r->options.append_bytes_max, &bytes);
        send_append(r, p, n, bytes);
    }
    if (r->n_ready_messages == sent && needs_empty_append(r, p)) {
        send_append(r, p, 0, 0);
    }
}

void replication_send_appends(struct raft *r)
{
    ASSERT(raft_vote_batch(r) <= r->log.stable_batch);
    for (size_t i = 0; i < r->n_progress; i++) {
        if (r->progress[i].id != r->options.id) {
            send_appends(r, &r->progress[i]);
        }
    }
    for (size_t i = 0; i < r->n_removed; i++) {
        struct progress *p = &r->removed[i].progress;

        if (p->state != RAFT_PROGRESS_SNAPSHOT && log_has_next_entry(r, p)) {
            send_appends(r, p); /* a removed member gets no snapshot */
        }
    }
}

static void send_heartbeat(struct raft *r, const struct progress *p,
                           raft_index all_match)
{
    raft_index match = p->match_index;

    raft_send(r,
              (struct raft_message){
                  .type = RAFT_HEARTBEAT,
                  .to = p->id,
                  .log_index = all_match,
                  .commit = match < r->commit_index ? match : r->commit_index,
                  .context = r->reads.round,
              },
              0);
}

/*
 * Send heartbeats to all members at each heartbeat interval, and to the voters
 * immediately for a read round.
 */
void replication_heartbeats(struct raft *r)
{
    const struct raft_configuration *c = raft_members(r);
    raft_index all_match;

    if (!r->heartbeat_due && !r->round_due) {
        return;
    }
    all_match = replication_min_match_index(r);
    for (size_t i = 0; i < r->n_progress; i++) {
        const struct progress *p = &r->progress[i];
        bool is_voter = c->servers[i].role != RAFT_LEARNER;

        if (p->id != r->options.id && (r->heartbeat_due || is_voter)) {
            send_heartbeat(r, p, all_match);
        }
    }
    for (size_t i = 0; i < r->n_removed && r->heartbeat_due; i++) {
        send_heartbeat(r, &r->removed[i].progress, all_match);
    }
    r->heartbeat_due = false;
    r->round_due = false;
}

/* ---- responses ----------------------------------------------------------- */

static void handle_rejection(struct raft *r, struct progress *p,
                             const struct raft_message *m)
{
    /*
     * The logs can match only at or below the hint, at an entry of its term or
     * an older one. So a conflict costs one round trip for each term, not one
     * for each entry.
     */
    raft_index hint = log_find_term(&r->log, m->reject_hint, m->log_term);

    /* An outdated rejection is ignored. */
    (void)progress_rejected(p, m->log_index, hint);
}

void replication_append_response(struct raft *r, const struct raft_message *m)
{
    struct progress *p = replication_progress(r, m->from);

    if (p == nullptr) {
        return; /* this server is not the leader, or the sender is unknown */
    }
    ASSERT(r->role == RAFT_LEADER);
    p->moved_at = r->now;
    if (m->reject) {
        handle_rejection(r, p, m);
        return;
    }
    if (progress_matched(p, m->log_index)) {
        replication_commit(r);
        election_transfer_caught_up(r, p);
    }
    if (p->state == RAFT_PROGRESS_SNAPSHOT && log_has_next_entry(r, p)) {
        progress_become_probe(p, p->next_index); /* no snapshot needed now */
    }
}

/*
 * If the follower responds to heartbeats, but an append has had no response for
 * a heartbeat interval, the append or its response may be lost. Send an empty
 * append then, or replication would stop (B12). Wait for the full interval,
 * since reads cause heartbeats at any time.
 *
 * The append may also still be in transit, because heartbeats overtake appends.
 * So not even a probe is resent with its entries: on a slow link, the copies
 * would be queued faster than they are sent.
 *
 * For example, S1 sends entry 8 to S2, the message is lost, and no further
 * write follows. S2 rejects the empty append, which names entry 8 as the
 * previous one, and S1 then sends the entry again.
 */
static void detect_lost_append(struct raft *r, struct progress *p)
{
    if (p->match_index >= log_last_index(&r->log) ||
        r->now - p->moved_at < r->options.heartbeat_ticks) {
        return;
    }
    p->moved_at = r->now;
    p->empty_append_due =
        p->state == RAFT_PROGRESS_PROBE ? p->probe_sent : p->window_n > 0;
}

void replication_heartbeat_response(struct raft *r,
                                    const struct raft_message *m)
{
    struct progress *p = replication_progress(r, m->from);

    if (r->role != RAFT_LEADER || p == nullptr) {
        return;
    }
    p->cannot_campaign = m->reject;
    detect_lost_append(r, p);
    if (m->context > p->round_acked) {
        p->round_acked = m->context;
        read_confirm(r);
    }
}

/* ---- the follower -------------------------------------------------------- */

static bool entry_is_valid(const struct raft_entry *e)
{
    struct raft_configuration c;
    bool ok;

    if (e->type < RAFT_ENTRY_COMMAND || e->type > RAFT_ENTRY_CONFIG ||
        (e->size > 0 && e->data == nullptr)) {
        return false;
    }
    if (e->type != RAFT_ENTRY_CONFIG) {
        return true;
    }
    ok = raft_configuration_decode(&c, e->data, e->size) && config_is_valid(&c);
    raft_configuration_release(&c);
    return ok;
}

/*
 * Entries follow prev_log_index without a gap, terms do not fall, and each
 * entry is well formed (B4).
 */
bool replication_append_is_valid(const struct raft_message *m)
{
    raft_term term = m->log_term;
    raft_index last_index;

    if (ckd_add(&last_index, m->log_index, m->n_entries) ||
        (m->n_entries > 0 && m->entries == nullptr)) {
        return false;
    }
    for (size_t i = 0; i < m->n_entries; i++) {
        const struct raft_entry *e = &m->entries[i];

        if (e->index != m->log_index + 1 + i || e->term < term ||
            e->term == 0 || e->term > m->term || !entry_is_valid(e)) {
            return false;
        }
        term = e->term;
    }
    return true;
}

static void recognize_leader(struct raft *r, const struct raft_message *m)
{
    ASSERT(r->role != RAFT_LEADER);
    if (r->role != RAFT_FOLLOWER || r->leader_id != m->from) {
        election_become_follower(r, r->current_term, m->from);
    }
    election_reset_timer(r);
}

/*
 * Does our log match the leader's at prev_log_index? Committed entries always
 * do, even if they are compacted here (B3).
 *
 * For example, S2 has compacted its log up to entry 100, and S1 sends it
 * entries 91 to 110. S2 cannot look up the term of entry 90. A rejection would
 * make S1 go further back, to entries that S2 cannot compare either.
 */
static bool matches(const struct raft *r, const struct raft_message *m)
{
    return m->log_index <= r->commit_index ||
           (m->log_index <= log_last_index(&r->log) &&
            log_term(&r->log, m->log_index) == m->log_term);
}

/*
 * Does entry (i, term) contradict a committed entry, or one that this leader
 * sent before? A leader never changes its log, so one of the two members is
 * faulty.
 */
static bool contradicts(const struct raft *r, const struct raft_message *m,
                        raft_index i, raft_term term)
{
    raft_index agreed = r->commit_index;

    if (m->term == r->current_term && r->leader_match > agreed) {
        agreed = r->leader_match;
    }
    return i >= r->log.prev_index && i <= agreed &&
           log_term(&r->log, i) != term;
}

/*
 * Raft compares logs by index and term, which is enough while no disk loses
 * what it has synced. The checksums also cover the content of all entries. They
 * detect an entry that changed in transit, and a log with a different history.
 *
 * An entry that this log has already is compared too: append_new_entries()
 * skips it, and would put the leader's next entries after a different one.
 */
bool replication_has_same_history(const struct raft *r,
                                  const struct raft_message *m)
{
    raft_index first = r->log.prev_index;
    raft_index from = m->log_index > first ? m->log_index : first;
    uint64_t checksum;

    for (size_t i = 0; i <= m->n_entries; i++) {
        if (contradicts(r, m, m->log_index + i,
                        i > 0 ? m->entries[i - 1].term : m->log_term)) {
            return false;
        }
    }
    if (!matches(r, m) || m->log_index + m->n_entries < from) {
        return true; /* nothing will be appended */
    }
    checksum = log_checksum(&r->log, from);
    for (size_t i = (size_t)(from - m->log_index); i < m->n_entries; i++) {
        const struct raft_entry *e = &m->entries[i];

        checksum = raft_entry_checksum(checksum, e);
        if (e->index <= log_last_index(&r->log) &&
            log_term(&r->log, e->index) == e->term &&
            log_checksum(&r->log, e->index) != checksum) {
            return false;
        }
    }
    return checksum == m->checksum;
}

static void reject_append(struct raft *r, const struct raft_message *m)
{
    raft_index hint = log_find_term(&r->log, m->log_index, m->log_term);

    raft_send(r,
              (struct raft_message){
                  .type = RAFT_APPEND_ENTRIES_RESPONSE,
                  .to = m->from,
                  .reject = true,
                  .log_index = m->log_index,
                  .reject_hint = hint,
                  .log_term = log_term(&r->log, hint),
              },
              0);
}

/*
 * Append missing entries. Entries that the log has are skipped, so a late or
 * duplicate append truncates nothing. The log is truncated from the first
 * conflict on, which is never at or below commit_index (B2).
 *
 * For example, S2 has acknowledged entries 8 and 9, and S1 has committed them
 * on that basis. Then a delayed append with only entry 8 arrives. If S2
 * truncated its log after that entry, a majority would no longer have entry 9.
 */
static void append_new_entries(struct raft *r, const struct raft_message *m)
{
    for (size_t i = 0; i < m->n_entries; i++) {
        const struct raft_entry *e = &m->entries[i];

        if (e->index <= r->commit_index) {
            continue;
        }
        if (e->index <= log_last_index(&r->log)) {
            if (log_term(&r->log, e->index) == e->term) {
                continue;
            }
            log_truncate(&r->log, e->index);
            (void)config_history_truncate(&r->configs, e->index);
        }
        raft_append(r, e);
    }
}

static raft_index lower_of(raft_index a, raft_index b)
{
    return a < b ? a : b;
}

void replication_append(struct raft *r, const struct raft_message *m)
{
    raft_index last_new = m->log_index + m->n_entries;
    raft_index match;

    recognize_leader(r, m);
    if (!matches(r, m)) {
        reject_append(r, m);
        return;
    }
    append_new_entries(r, m);
    /* Entries after last_new may not match the leader's log. */
    replication_commit_to(r, lower_of(m->commit, last_new));

    match = last_new > r->commit_index ? last_new : r->commit_index;
    r->leader_match = match > r->leader_match ? match : r->leader_match;
    raft_send(r,
              (struct raft_message){
                  .type = RAFT_APPEND_ENTRIES_RESPONSE,
                  .to = m->from,
                  .log_index = match,
              },
              log_batch_of(&r->log, match));
}

void replication_heartbeat(struct raft *r, const struct raft_message *m)
{
    recognize_leader(r, m);
    r->leader_min_match = lower_of(m->log_index, r->log.stable_index);
    /*
     * The heartbeat's commit is at most our match index, and history_check()
     * has found that entry in our log.
     */
    replication_commit_to(r, m->commit);
    raft_send(r,
              (struct raft_message){
                  .type = RAFT_HEARTBEAT_RESPONSE,
                  .to = m->from,
                  .context = m->context,
                  .reject = !election_may_campaign(r),
              },
              0);
}
