/*
 * raft.c - life cycle of a struct raft; passes received messages to their
 * handlers, and builds each raft_get_ready(). The rules of Raft are in
 * election.c, replication.c and read.c, except the persistence rule of §3.8,
 * which is here: no message is sent before the state that it depends on is on
 * disk.
 */
#include "raft/internal.h"

const char *raft_status_text(enum raft_status st)
{
    switch (st) {
    case RAFT_OK:
        return "ok";
    case RAFT_NOT_LEADER:
        return "not the leader";
    case RAFT_BUSY:
        return "busy; try again later";
    case RAFT_NOT_READY:
        return "no leader is known";
    case RAFT_BAD_MESSAGE:
        return "invalid message";
    case RAFT_TOO_FAR_AHEAD:
        return "the term or index is implausibly far ahead";
    case RAFT_BAD_CHECKSUM:
        return "the two members' logs have diverged";
    case RAFT_TWO_LEADERS:
        return "two leaders exist in the same term";
    case RAFT_BAD_MEMBER:
        return "no such voter";
    case RAFT_CHANGE_PENDING:
        return "a membership change is in progress; try again later";
    case RAFT_BAD_CONFIGURATION:
        return "invalid configuration";
    case RAFT_STALE_SNAPSHOT:
        return "stale snapshot";
    case RAFT_BAD_SNAPSHOT:
        return "invalid snapshot";
    case RAFT_TOO_LARGE:
        return "the entry is too large";
    }
    return "unknown status";
}

/* ---- creation and destruction -------------------------------------------- */

void raft_options_defaults(struct raft_options *o)
{
    *o = (struct raft_options){
        .election_ticks = 10,
        .heartbeat_ticks = 1,
        .append_bytes_max = (size_t)1 << 20,
        .inflight_messages_max = 256,
        .inflight_bytes_max = (size_t)16 << 20,
        .uncommitted_bytes_max = (size_t)64 << 20,
    };
}

static void load_log(struct raft *r, const struct raft_start *start)
{
    log_init(&r->log, start->first_prev_index, start->first_prev_term,
             start->first_prev_checksum);
    config_history_init(&r->configs, start->first_prev_index,
                        start->configuration);
    for (size_t i = 0; i < start->n_entries; i++) {
        raft_append(r, &start->entries[i]);
    }
    log_all_is_stable(&r->log);
    snapshot_start(r, start);
}

static void load_state(struct raft *r, const struct raft_start *start)
{
    r->current_term = start->hard_state.term;
    r->term_stored = r->current_term;
    r->voted_for = start->hard_state.voted_for;
    if (r->current_term < log_last_term(&r->log) && r->restore != nullptr) {
        r->current_term = log_last_term(&r->log);
        r->voted_for = 0;
        r->hard_state_dirty = true;
    }
    r->commit_index = start->hard_state.commit;
    r->commit_stored = r->commit_index;
    /* Applied and compacted entries are committed; the stored hint may lag. */
    if (r->commit_index < start->last_applied) {
        r->commit_index = start->last_applied;
    }
    if (r->commit_index < r->log.prev_index) {
        r->commit_index = r->log.prev_index;
    }
    r->last_applied = start->last_applied;
    if (log_term(&r->log, r->commit_index) < start->abstain_term) {
        r->abstain_term = start->abstain_term;
    }

    membership_committed(r);
    ASSERT(r->commit_index <= log_last_index(&r->log));
    ASSERT(r->current_term >= log_last_term(&r->log));
}

struct raft *raft_new(const struct raft_options *options,
                      const struct raft_start *start)
{
    struct raft *r = raft_mem_alloc(1, sizeof(*r));

    ASSERT(options->id != 0);
    ASSERT(options->heartbeat_ticks > 0);
    ASSERT(options->heartbeat_ticks < options->election_ticks);
    ASSERT(options->suspect_ticks == 0 ||
           options->suspect_ticks > options->heartbeat_ticks);
    ASSERT(options->inflight_messages_max > 0);
    ASSERT(options->inflight_bytes_max > 0);
    r->options = *options;
    /*
     * Mix the id into the seed, because members with equal seeds would time out
     * at the same time (A18).
     */
    rng_init(&r->rng, options->seed ^ (options->id * 0x9e3779b97f4a7c15U));
    detector_init(&r->detector, options);
    load_log(r, start);
    load_state(r, start);
    election_reset_timer(r);
    check_all(r);
    return r;
}

void raft_free(struct raft *r)
{
    if (r == nullptr) {
        return;
    }
    replication_end(r);
    read_release(&r->reads);
    log_release(&r->log);
    config_history_release(&r->configs);
    snapshot_release(r);
    raft_mem_free(r->election.granted);
    raft_mem_free(r->election.not_rejected);
    raft_mem_free(r->election.responded);
    raft_mem_free(r->election.term_votes);
    raft_mem_free(r->need_snapshot);
    raft_mem_free(r->scratch);
    raft_mem_free(r->outbox.items);
    raft_mem_free(r->ready_messages);
    raft_mem_free(r);
}

/* ---- the log, and the configurations in it ------------------------------- */

const struct raft_configuration *raft_members(const struct raft *r)
{
    return config_history_newest(&r->configs);
}

void raft_append(struct raft *r, const struct raft_entry *e)
{
    struct raft_configuration c;
    bool ok;

    log_append(&r->log, e);
    if (e->type != RAFT_ENTRY_CONFIG) {
        return;
    }
    /*
     * A member uses the latest configuration immediately, committed or not
     * (§4.1).
     */
    ok = raft_configuration_decode(&c, e->data, e->size);
    ASSERT(ok); /* replication_append_is_valid() has checked the entry */
    config_history_push(&r->configs, e->index, &c);
    replication_configure(r);
}

void raft_compact(struct raft *r, raft_index index)
{
    ASSERT(!r->ready_pending);
    ASSERT(index <= r->last_applied);
    log_compact(&r->log, index);
    config_history_compact(&r->configs, index);
    check_all(r);
}

/* ---- the outbox ---------------------------------------------------------- */

uint64_t raft_vote_batch(const struct raft *r)
{
    return r->hard_state_dirty ? r->log.last_batch + 1 : r->hard_state_batch;
}

/* Merge next into last, if both are acknowledgements of the same kind: the
 * later one includes the earlier. */
static bool merge(struct outgoing *last, const struct outgoing *next)
{
    struct raft_message *m = &last->message;

    if (m->type != next->message.type || m->to != next->message.to ||
        last->batch != next->batch || last->term != next->term) {
        return false;
    }
    if (m->type == RAFT_APPEND_ENTRIES_RESPONSE && !m->reject &&
        !next->message.reject) {
        if (m->log_index < next->message.log_index) {
            m->log_index = next->message.log_index;
        }
        return true;
    }
    if (m->type == RAFT_HEARTBEAT_RESPONSE) {
        m->reject = next->message.reject;
        if (m->context < next->message.context) {
            m->context = next->message.context;
        }
        return true;
    }
    return false;
}

/*
 * A heartbeat response says only that this member has seen no later term, which
 * a crash cannot make false. So it is the one message that does not wait until
 * the term is synced. Otherwise a new leader would get no response from a
 * follower with a slow disk, and could step down for lack of a quorum (A24).
 *
 * For example, S1 wins term 5 with the vote of S2, which then crashes. S3 needs
 * 3 s to sync the new term. Its heartbeat responses keep S1 from stepping down
 * meanwhile.
 */
static bool depends_on_disk(const struct raft_message *m)
{
    return m->type != RAFT_HEARTBEAT_RESPONSE;
}

void raft_send(struct raft *r, struct raft_message m, uint64_t batch)
{
    struct outbox *o = &r->outbox;
    uint64_t vote_batch = depends_on_disk(&m) ? raft_vote_batch(r) : 0;
    struct outgoing next;

    m.from = r->options.id;
    m.term = m.term != 0 ? m.term : r->current_term;
    history_add_entry(r, &m);
    next = (struct outgoing){
        .message = m,
        .batch = batch > vote_batch ? batch : vote_batch,
        .term = r->current_term,
    };
    ASSERT(m.to != 0 && m.to != r->options.id);
    ASSERT(m.n_entries == 0);
    if (o->n > 0 && merge(&o->items[o->n - 1], &next)) {
        return;
    }
    if (next.batch > r->log.stable_batch &&
        o->n >= OUTBOX_MAX + r->options.inflight_messages_max) {
        /*
         * The disk is stalled. Dropping is safe: the network may drop messages
         * too.
         */
        return;
    }
    if (o->n == o->capacity) {
        o->capacity = 2 * o->capacity + 16;
        o->items = raft_mem_realloc(o->items, o->capacity, sizeof(*o->items));
    }
    o->items[o->n++] = next;
}

static bool is_vote_request(const struct outgoing *o)
{
    return o->message.type == RAFT_PRE_VOTE ||
           o->message.type == RAFT_REQUEST_VOTE;
}

void raft_drop_vote_requests(struct raft *r)
{
    size_t n = 0;

    for (size_t i = 0; i < r->outbox.n; i++) {
        if (!is_vote_request(&r->outbox.items[i])) {
            r->outbox.items[n++] = r->outbox.items[i];
        }
    }
    r->outbox.n = n;
}

/*
 * A message is stale if it belongs to an older term, or to a role that has
 * ended (A6).
 *
 * Messages wait for the disk, so they can become false before they are sent.
 * For example, with five servers:
 *
 *   1. S2 receives entry 8 from S1, the leader of term 2. Its acknowledgement
 *      waits for the sync.
 *   2. S3 wins term 3 with the votes of S4 and S5, and replaces entry 8 on S2.
 *   3. The sync of step 1 completes.
 *
 * If S2 sent the acknowledgement now, S1 would count it for an entry that S2 no
 * longer has.
 */
static bool is_stale(const struct raft *r, const struct outgoing *o)
{
    if (o->term != r->current_term) {
        return true;
    }
    switch (o->message.type) {
    case RAFT_PRE_VOTE:
        return r->role != RAFT_PRE_CANDIDATE;
    case RAFT_REQUEST_VOTE:
        return r->role != RAFT_CANDIDATE;
    case RAFT_HEARTBEAT:
    case RAFT_TIMEOUT_NOW:
        return r->role != RAFT_LEADER;
    case RAFT_READ_INDEX:
        return r->leader_id != o->message.to;
    default:
        return false;
    }
}

/* Assert that all state that a message depends on is synced. */
static void check_synced(const struct raft *r, const struct raft_message *m)
{
    if (!depends_on_disk(m)) {
        return;
    }
    /* The term is synced. A later vote in the same term may not be; only
     * messages that contain the vote depend on it. */
    ASSERT(r->term_stored == r->current_term);
    ASSERT(r->term_batch <= r->log.stable_batch);
    if (m->type == RAFT_REQUEST_VOTE ||
        (m->type == RAFT_REQUEST_VOTE_RESPONSE && !m->reject)) {
        ASSERT(raft_vote_batch(r) <= r->log.stable_batch);
    }
    if ((m->type == RAFT_APPEND_ENTRIES_RESPONSE && !m->reject) ||
        m->type == RAFT_PRE_VOTE || m->type == RAFT_REQUEST_VOTE) {
        ASSERT(m->log_index <= r->log.stable_index);
        ASSERT(!log_is_restoring(&r->log));
    }
}

struct raft_message *raft_out(struct raft *r, enum raft_message_type type,
                              raft_id to)
{
    struct raft_message *m;

    if (r->n_ready_messages == r->ready_capacity) {
        r->ready_capacity = 2 * r->ready_capacity + 16;
        r->ready_messages = raft_mem_realloc(
            r->ready_messages, r->ready_capacity, sizeof(*r->ready_messages));
    }
    m = &r->ready_messages[r->n_ready_messages++];
    *m = (struct raft_message){
        .type = type, .from = r->options.id, .to = to, .term = r->current_term};
    return m;
}

/* Send the messages whose batch is stable, drop stale ones, keep the others. */
static void release_messages(struct raft *r)
{
    struct outbox *o = &r->outbox;
    size_t kept = 0;

    for (size_t i = 0; i < o->n; i++) {
        const struct outgoing *next = &o->items[i];

        if (is_stale(r, next)) {
            continue;
        }
        if (next->batch > r->log.stable_batch) {
            o->items[kept++] = *next;
            continue;
        }
        check_synced(r, &next->message);
        *raft_out(r, next->message.type, next->message.to) = next->message;
    }
    o->n = kept;
}

/* ---- ready, advance, stable ---------------------------------------------- */

/*
 * A change of the commit index alone is not written, since the leader sends it
 * again after a restart. Writing it together with other changes costs nothing,
 * and lets a restarted member apply entries before it has a leader.
 */
static void gather_disk_work(struct raft *r, struct raft_ready *rd)
{
    if (!r->hard_state_dirty && !log_has_work(&r->log)) {
        return;
    }
    log_next_batch(&r->log, r->now, rd);
    if (rd->batch == r->log.restore_batch) {
        rd->restore = r->restore;
    }
    if (r->hard_state_dirty) {
        r->hard_state_batch = rd->batch;
    }
    if (r->term_stored != r->current_term) {
        r->term_stored = r->current_term;
        r->term_batch = rd->batch;
    }
    if (r->hard_state_dirty || r->commit_stored != r->commit_index) {
        rd->hard_state_changed = true;
        rd->hard_state = (struct raft_hard_state){r->current_term, r->voted_for,
                                                  r->commit_index};
        r->commit_stored = r->commit_index;
    }
    r->hard_state_dirty = false;
}

static void gather_messages(struct raft *r, struct raft_ready *rd)
{
    if (r->role == RAFT_LEADER) {
        read_begin_round(r);
        replication_heartbeats(r);
    }
    release_messages(r);
    if (r->role == RAFT_LEADER) {
        replication_send_appends(r);
    }
    rd->messages = r->n_ready_messages > 0 ? r->ready_messages : nullptr;
    rd->n_messages = r->n_ready_messages;
}

/*
 * A committed entry is synced by a quorum, but perhaps not yet here. After a
 * crash, the state machine must not have the effect of an entry that is missing
 * from the log (B8 in tests/hazards.txt). So the entry waits for the local
 * sync, unless the driver enforces that order itself.
 *
 * For example, S1 and S2 have committed entry 8 while S3 is still syncing it.
 * If S3 applied the entry, saved its state machine and lost power, it would
 * restart with a state at index 8 and a log that ends at 7.
 */
static void gather_committed(struct raft *r, struct raft_ready *rd)
{
    raft_index to = r->commit_index;
    size_t bytes;

    if (!r->options.apply_before_sync && to > r->log.stable_index) {
        to = r->log.stable_index;
    }
    if (to <= r->last_applied || r->is_installing || raft_needs_snapshot(r)) {
        return;
    }
    rd->committed = log_at(&r->log, r->last_applied + 1);
    rd->n_committed =
        log_fit(&r->log, r->last_applied + 1, to, COMMITTED_ENTRIES_MAX,
                COMMITTED_BYTES_MAX, &bytes);
    r->n_committed_out = rd->n_committed;
}

bool raft_get_ready(struct raft *r, struct raft_ready *rd)
{
    ASSERT(!r->ready_pending);
    *rd = (struct raft_ready){};
    election_campaign_if_sole_voter(r);
    membership_continue_change(r);
    gather_messages(r, rd);
    gather_disk_work(r, rd);
    gather_committed(r, rd);
    if (r->reads.n_results > 0) {
        rd->reads = r->reads.results;
        rd->n_reads = r->reads.n_results;
    }
    if (r->n_need_snapshot > 0) {
        rd->snapshots = r->need_snapshot;
        rd->n_snapshots = r->n_need_snapshot;
    }
    r->ready_pending = rd->batch != 0 || rd->n_messages > 0 ||
                       rd->n_committed > 0 || rd->n_reads > 0 ||
                       rd->n_snapshots > 0;
    check_all(r);
    return r->ready_pending;
}

void raft_applied_only(struct raft *r, size_t n)
{
    ASSERT(r->ready_pending && n <= r->n_committed_out);
    r->n_committed_out = n;
}

void raft_advance(struct raft *r)
{
    ASSERT(r->ready_pending);
    r->ready_pending = false;
    r->last_applied += r->n_committed_out;
    r->n_committed_out = 0;
    r->n_ready_messages = 0;
    r->reads.n_results = 0;
    r->n_need_snapshot = 0;
    check_all(r);
}

void raft_stable(struct raft *r, uint64_t batch)
{
    ASSERT(!r->ready_pending);
    if (!log_stable(&r->log, batch)) {
        return;
    }
    snapshot_stable(r);
    if (r->role == RAFT_LEADER) {
        replication_stable(r);
    }
    election_stable(r);
    check_all(r);
}

/* This has no effect on a leader, which computes the commit index itself. */
void raft_learn_committed(struct raft *r, raft_index index, raft_term term)
{
    ASSERT(!r->ready_pending);
    if (r->role != RAFT_LEADER && !snapshot_is_restoring(r) &&
        index > r->commit_index && index <= log_last_index(&r->log) &&
        log_term(&r->log, index) == term) {
        replication_commit_to(r, index);
    }
    check_all(r);
}

/* ---- time, messages, requests -------------------------------------------- */

void raft_tick(struct raft *r)
{
    ASSERT(!r->ready_pending);
    r->now++;
    read_tick(r);
    detector_tick(&r->detector, r->now);
    election_tick(r);
    check_all(r);
}

static bool is_from_leader(const struct raft_message *m)
{
    return m->type == RAFT_APPEND_ENTRIES || m->type == RAFT_HEARTBEAT ||
           m->type == RAFT_TIMEOUT_NOW || m->type == RAFT_HISTORY_CONFLICT;
}

/*
 * Is this type of message accepted from a server that is not in our
 * configuration?
 *
 * Vote requests and appends are, because the sender's configuration is the one
 * that matters (§4.1). Ours may be older than the one that added the sender; if
 * we rejected its entries we could never catch up. A removed member cannot
 * disturb us with vote requests: its pre-vote fails while there is an active
 * leader (§4.2.3). All other messages are responses that would be counted, or
 * requests that would be served, so they are accepted only from members.
 */
static bool may_come_from_non_member(const struct raft_message *m)
{
    return m->type == RAFT_PRE_VOTE || m->type == RAFT_REQUEST_VOTE ||
           m->type == RAFT_APPEND_ENTRIES || m->type == RAFT_HEARTBEAT;
}

/* The checks that need only the message itself. */
static bool is_well_formed(const struct raft *r, const struct raft_message *m)
{
    if (m->type < RAFT_PRE_VOTE || m->type > RAFT_HISTORY_CONFLICT) {
        return false;
    }
    if (m->to != r->options.id || m->from == m->to || m->from == 0 ||
        m->term == 0) {
        return false;
    }
    if (m->type != RAFT_APPEND_ENTRIES && m->n_entries > 0) {
        return false;
    }
    if (m->type == RAFT_PRE_VOTE || m->type == RAFT_REQUEST_VOTE ||
        m->type == RAFT_APPEND_ENTRIES) {
        return (m->log_index == 0) == (m->log_term == 0) &&
               m->log_term <= m->term;
    }
    return true;
}

/*
 * A new member (term 0) has no term to compare with, and accepts any. Values
 * from INT64_MAX on are always rejected, because the store keeps signed
 * numbers.
 */
bool raft_is_too_far_ahead(const struct raft *r, raft_term term,
                           raft_index index)
{
    raft_term terms_max = r->current_term + RAFT_TERMS_AHEAD_MAX;
    raft_index last = log_last_index(&r->log);

    return (term > terms_max && r->current_term > 0) || term >= INT64_MAX ||
           index > last + RAFT_ENTRIES_AHEAD_MAX || index >= INT64_MAX;
}

/*
 * A peer is a member, or the leader (which may be removing itself), or a member
 * that was just removed.
 */
static bool is_peer(const struct raft *r, raft_id id)
{
    return config_find(raft_members(r), id) != CONFIG_NOT_FOUND ||
           id == r->leader_id || membership_find_removed(r, id) != nullptr;
}

static bool is_from_second_leader(const struct raft *r,
                                  const struct raft_message *m)
{
    return m->term == r->current_term && is_from_leader(m) &&
           r->leader_id != 0 && r->leader_id != m->from;
}

/* Returns false if the message contradicts the state of this term. */
static bool is_consistent(const struct raft *r, const struct raft_message *m)
{
    if (!may_come_from_non_member(m) && !is_peer(r, m->from)) {
        return false;
    }
    if (m->term == r->current_term && r->role == RAFT_LEADER) {
        if (m->type == RAFT_APPEND_ENTRIES_RESPONSE && !m->reject) {
            return m->log_index <= log_last_index(&r->log);
        }
        if (m->type == RAFT_HEARTBEAT_RESPONSE) {
            return m->context <= r->reads.round;
        }
    }
    if (m->term >= r->current_term && m->type == RAFT_APPEND_ENTRIES) {
        return replication_append_is_valid(m);
    }
    return true;
}

/*
 * The sender has an older term. If the message is a request, reject it, so that
 * the sender learns our term.
 */
static void respond_to_old_term(struct raft *r, const struct raft_message *m)
{
    struct raft_message response = {.to = m->from, .reject = true};

    switch (m->type) {
    case RAFT_REQUEST_VOTE:
        response.type = RAFT_REQUEST_VOTE_RESPONSE;
        break;
    case RAFT_APPEND_ENTRIES:
    case RAFT_HEARTBEAT:
        /* Without a response that leader would never step down, and we would
         * ignore its messages forever. */
        response.type = RAFT_APPEND_ENTRIES_RESPONSE;
        break;
    case RAFT_READ_INDEX:
        response.type = RAFT_READ_INDEX_RESPONSE;
        response.context = m->context;
        break;
    default:
        return;
    }
    raft_send(r, response, 0);
}

/*
 * A pre-vote request, and a response that grants it, carry a proposed term that
 * may never start.
 */
static bool has_started_term(const struct raft_message *m)
{
    return m->type != RAFT_PRE_VOTE &&
           (m->type != RAFT_PRE_VOTE_RESPONSE || m->reject);
}

/*
 * Compare terms (§3.3). Returns false if the message needs no further handling.
 */
static bool update_term(struct raft *r, const struct raft_message *m)
{
    if (!has_started_term(m)) {
        return true;
    }
    if (m->term < r->current_term) {
        respond_to_old_term(r, m);
        return false;
    }
    if (m->term > r->current_term) {
        election_record_loss(r, RAFT_LOSS_HIGHER_TERM, m->from);
        election_become_follower(r, m->term, is_from_leader(m) ? m->from : 0);
    }
    return true;
}

static void dispatch(struct raft *r, const struct raft_message *m)
{
    switch (m->type) {
    case RAFT_PRE_VOTE:
        election_pre_vote(r, m);
        break;
    case RAFT_REQUEST_VOTE:
        election_request_vote(r, m);
        break;
    case RAFT_PRE_VOTE_RESPONSE:
    case RAFT_REQUEST_VOTE_RESPONSE:
        election_response(r, m);
        break;
    case RAFT_APPEND_ENTRIES:
        replication_append(r, m);
        break;
    case RAFT_APPEND_ENTRIES_RESPONSE:
        replication_append_response(r, m);
        break;
    case RAFT_HEARTBEAT:
        replication_heartbeat(r, m);
        break;
    case RAFT_HEARTBEAT_RESPONSE:
        replication_heartbeat_response(r, m);
        break;
    case RAFT_TIMEOUT_NOW:
        election_timeout_now(r, m);
        break;
    case RAFT_READ_INDEX:
        read_index_request(r, m);
        break;
    case RAFT_READ_INDEX_RESPONSE:
        read_index_response(r, m);
        break;
    case RAFT_HISTORY_CONFLICT:
        history_set_conflict(r);
        break;
    }
}

enum raft_status raft_step(struct raft *r, const struct raft_message *m)
{
    ASSERT(!r->ready_pending);
    if (!is_well_formed(r, m)) {
        return RAFT_BAD_MESSAGE;
    }
    if (raft_is_too_far_ahead(r, m->term, m->log_index)) {
        if (has_started_term(m)) {
            election_converge_term(r, m->term);
        }
        return RAFT_TOO_FAR_AHEAD;
    }
    if (!is_consistent(r, m)) {
        return RAFT_BAD_MESSAGE;
    }
    if (is_from_second_leader(r, m)) {
        history_report_two_leaders(r);
        return RAFT_TWO_LEADERS;
    }
    if (r->has_history_conflict || !history_check(r, m)) {
        return RAFT_BAD_CHECKSUM;
    }
    if (update_term(r, m)) {
        struct progress *p = replication_progress(r, m->from);

        if (p != nullptr && m->term == r->current_term) {
            p->active_at = r->now;
            p->has_responded = true;
        }
        dispatch(r, m);
    }
    detector_received(&r->detector, m->from, m->from == r->leader_id, r->now);
    check_all(r);
    return RAFT_OK;
}

enum raft_status raft_propose(struct raft *r, const void *data, size_t size,
                              raft_index *index)
{
    struct raft_entry e = {.type = RAFT_ENTRY_COMMAND,
                           .term = r->current_term,
                           .size = size,
                           .data = data};

    ASSERT(!r->ready_pending);
    if (r->role != RAFT_LEADER) {
        return RAFT_NOT_LEADER;
    }
    if (size > RAFT_ENTRY_BYTES_MAX) {
        return RAFT_TOO_LARGE;
    }
    /* A command above the limit is accepted if no other is uncommitted. */
    if (election_is_transferring(r) ||
        (r->uncommitted_bytes > 0 &&
         (size > r->options.uncommitted_bytes_max ||
          r->uncommitted_bytes > r->options.uncommitted_bytes_max - size))) {
        return RAFT_BUSY;
    }
    e.index = log_last_index(&r->log) + 1;
    raft_append(r, &e);
    r->uncommitted_bytes += size;
    *index = e.index;
    check_all(r);
    return RAFT_OK;
}

enum raft_status raft_read(struct raft *r, uint64_t context)
{
    ASSERT(!r->ready_pending);
    if (r->role == RAFT_LEADER) {
        read_index_add(r, r->options.id, context);
    } else if (r->leader_id != 0) {
        read_forward(r, context);
    } else {
        return RAFT_NOT_READY;
    }
    check_all(r);
    return RAFT_OK;
}

/* ---- state --------------------------------------------------------------- */

enum raft_election_role raft_role(const struct raft *r)
{
    return r->role;
}

raft_id raft_leader(const struct raft *r)
{
    return r->leader_id;
}

bool raft_has_active_leader(const struct raft *r)
{
    return election_leader_is_active(r);
}

raft_term raft_current_term(const struct raft *r)
{
    return r->current_term;
}

raft_id raft_voted_for(const struct raft *r)
{
    return r->voted_for;
}

raft_index raft_commit_index(const struct raft *r)
{
    return r->commit_index;
}

raft_index raft_last_applied(const struct raft *r)
{
    return r->last_applied;
}

raft_index raft_first_index(const struct raft *r)
{
    return log_first_index(&r->log);
}

raft_index raft_last_index(const struct raft *r)
{
    return log_last_index(&r->log);
}

raft_index raft_stable_index(const struct raft *r)
{
    return r->log.stable_index;
}

const struct raft_entry *raft_entry_at(const struct raft *r, raft_index i)
{
    if (i < log_first_index(&r->log) || i > log_last_index(&r->log)) {
        return nullptr;
    }
    return log_at(&r->log, i);
}

raft_term raft_term_at(const struct raft *r, raft_index i)
{
    return i + 1 < log_first_index(&r->log) || i > log_last_index(&r->log)
               ? 0
               : log_term(&r->log, i);
}

uint64_t raft_checksum_at(const struct raft *r, raft_index i)
{
    return raft_term_at(r, i) != 0 ? log_checksum(&r->log, i) : 0;
}

const struct raft_configuration *raft_configuration_now(const struct raft *r)
{
    return raft_members(r);
}

const struct raft_configuration *raft_configuration_at(const struct raft *r,
                                                       raft_index index)
{
    ASSERT(index + 1 >= log_first_index(&r->log));
    ASSERT(index <= log_last_index(&r->log));
    return config_history_at(&r->configs, index);
}

bool raft_is_transferring(const struct raft *r)
{
    return r->role == RAFT_LEADER && election_is_transferring(r);
}

bool raft_has_committed_in_term(const struct raft *r)
{
    return r->role == RAFT_LEADER && r->commit_index >= r->term_first_index;
}

raft_index raft_min_match_index(const struct raft *r)
{
    return r->role == RAFT_LEADER ? replication_min_match_index(r)
                                  : r->leader_min_match;
}

size_t raft_uncommitted_bytes(const struct raft *r)
{
    return r->uncommitted_bytes;
}

bool raft_progress_at(const struct raft *r, size_t i, struct raft_progress *p)
{
    const struct progress *q;

    if (r->role != RAFT_LEADER || i >= r->n_progress) {
        return false;
    }
    q = &r->progress[i];
    *p = (struct raft_progress){
        .id = q->id,
        .state = q->state,
        .match_index = q->match_index,
        .next_index = q->next_index,
        .inflight_messages = q->window_n,
        .recently_active = replication_is_recent(r, q),
        .may_be_active = r->now - q->active_at < r->options.election_ticks,
        .cannot_campaign = q->cannot_campaign,
    };
    return true;
}
