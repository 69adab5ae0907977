/*
 * election.c - roles, terms, votes, timers (§3.4), pre-vote and check quorum
 * (§9.6, §6.2), leadership transfer (§3.10).
 *
 *                    timer                      quorum of pre-votes
 *      FOLLOWER -------------> PRE_CANDIDATE -----------------------+
 *        ^  |                    ^                                  v
 *        |  | TimeoutNow (§3.10) +---------- timer ------------ CANDIDATE
 *        |  +---------------------------------------------------->  |
 *        |                                                          |
 *        |   a newer term, a leader, too many rejections   quorum   |
 *        +---- LEADER <------------------- of votes ----------------+
 *              (a leader also steps down if a quorum is not active)
 *
 * FOLLOWER       leader_id is its leader; 0: none is known
 * PRE_CANDIDATE  leader_id is 0; term and vote are unchanged. If it was the
 *                candidate of this term, late votes can still make it the
 *                leader: see record_late_vote()
 * CANDIDATE      has started current_term, and voted for itself
 * LEADER         leader_id is its own; term and vote are on disk
 */
#include "raft/internal.h"

#include <string.h>

static bool role_change_is_valid(enum raft_election_role from,
                                 enum raft_election_role to)
{
    switch (to) {
    case RAFT_FOLLOWER:
        return true;
    case RAFT_PRE_CANDIDATE:
    case RAFT_CANDIDATE:
        return from != RAFT_LEADER;
    case RAFT_LEADER:
        return from == RAFT_CANDIDATE || from == RAFT_PRE_CANDIDATE;
    }
    return false;
}

static void set_role(struct raft *r, enum raft_election_role to)
{
    struct election *e = &r->election;

    ASSERT(role_change_is_valid(r->role, to));
    if (to != RAFT_PRE_CANDIDATE) {
        raft_mem_free(e->term_votes);
        e->term_votes = nullptr;
    } else if (r->role == RAFT_CANDIDATE) {
        e->term_votes = e->granted;
        e->granted = nullptr;
    }
    r->role = to;
}

/*
 * A failover begins when a member loses its leader, for whatever reason. During
 * a failover the timers are short, which is harmless because a pre-vote that
 * fails changes nothing. It ends with the next leader, or after an election
 * timeout, since the short timers may be too short for this network.
 */
static void begin_failover(struct raft *r)
{
    if (!r->no_pre_vote && election_leader_is_active(r)) {
        r->election.failover_until = r->now + r->options.election_ticks;
    }
}

static bool is_failing_over(const struct raft *r)
{
    return r->leader_id == 0 && r->now < r->election.failover_until;
}

/*
 * An earlier event takes precedence over the one that completes the loss. For
 * example, a follower that suspects its leader often loses it to the vote
 * request of another follower, and so does a leader that is handing over.
 */
void election_record_loss(struct raft *r, enum raft_loss_cause cause,
                          raft_id member)
{
    struct election *e = &r->election;
    struct raft_leader_loss *loss = &e->loss;

    if (r->leader_id == 0) {
        return;
    }
    *loss = (struct raft_leader_loss){
        .cause = cause, .leader = r->leader_id, .member = member};
    if (cause == RAFT_LOSS_NO_QUORUM) {
        replication_list_inactive(r, loss);
    } else if (cause == RAFT_LOSS_TRANSFER ||
               cause == RAFT_LOSS_HISTORY_CONFLICT) {
        return;
    } else if (e->steps_down) {
        loss->cause = RAFT_LOSS_NOT_A_VOTER;
    } else if (e->transferee != 0) {
        loss->cause =
            e->transfers_for_stall ? RAFT_LOSS_DISK_STALL : RAFT_LOSS_TRANSFER;
        loss->member = e->transferee;
    } else if (e->suspicion != RAFT_LOSS_NONE) {
        loss->cause = e->suspicion;
        loss->idle_ticks = r->now - e->leader_active_at;
        loss->timeout_ticks = r->detector.wait;
    } else if (cause == RAFT_LOSS_TIMEOUT) {
        loss->idle_ticks = e->elapsed;
        loss->timeout_ticks = e->timeout;
    }
}

const struct raft_leader_loss *raft_last_leader_loss(const struct raft *r)
{
    return &r->election.loss;
}

static void set_leader(struct raft *r, raft_id leader)
{
    if (r->leader_id != leader) {
        begin_failover(r);
        read_fail_all(r);
        r->leader_id = leader;
    }
}

/*
 * Campaign after at most half of the minimum suspicion timeout. The delay is
 * random, so that members rarely split the vote. It is at least one tick, in
 * which the other members suspect the leader too.
 */
static void campaign_soon(struct raft *r)
{
    unsigned half = (r->detector.wait_min + 1) / 2;

    r->election.timeout =
        r->election.elapsed + 1 + (unsigned)rng_below(&r->rng, half);
}

/*
 * During a failover, a follower waits for another member's campaign only as
 * long as it would wait for an unresponsive leader (A23).
 *
 * For example, S1 leads five servers and crashes. S3 votes for S2, which then
 * pauses. S3 campaigns after the minimum suspicion timeout and a short random
 * delay, instead of leaving the cluster leaderless for an election timeout.
 */
void election_reset_timer(struct raft *r)
{
    unsigned n = r->options.election_ticks;

    r->election.elapsed = 0;
    r->election.suspicion = RAFT_LOSS_NONE;
    if (r->role == RAFT_FOLLOWER && is_failing_over(r)) {
        campaign_soon(r);
        r->election.timeout += r->detector.wait_min;
    } else {
        r->election.timeout = n + (unsigned)rng_below(&r->rng, n);
    }
}

/*
 * Term and vote change together or not at all (A2).
 *
 * For example, S1 has voted for S2 in term 4, and now votes for S3 in term 5.
 * If S1 crashed after storing only the vote, it would restart in term 4 with a
 * vote for S3. It could then grant a delayed request of S3 for term 4, and both
 * S2 and S3 could win that term.
 */
static void set_term(struct raft *r, raft_term term, raft_id voted_for)
{
    ASSERT(term > r->current_term ||
           (term == r->current_term &&
            (r->voted_for == 0 || r->voted_for == voted_for)));
    if (term != r->current_term) {
        r->leader_match = 0;
    }
    if (term != r->current_term || voted_for != r->voted_for) {
        r->current_term = term;
        r->voted_for = voted_for;
        r->hard_state_dirty = true;
    }
}

void election_become_follower(struct raft *r, raft_term term, raft_id leader)
{
    ASSERT(term >= r->current_term);
    if (term > r->current_term) {
        set_term(r, term, 0);
        /*
         * Clear the leader to fail the waiting reads, even if the same member
         * leads again.
         */
        set_leader(r, 0);
    }
    set_leader(r, leader);
    if (r->role == RAFT_LEADER) {
        replication_end(r);
        r->election.transferee = 0;
        r->election.steps_down = false;
        r->election.stall_noop_index = 0;
    }
    set_role(r, RAFT_FOLLOWER);
    election_reset_timer(r);
}

/*
 * A member with an active leader ignores a term that is too far ahead. A member
 * without one raises its term by RAFT_TERMS_AHEAD_MAX. Several corrupt messages
 * may have driven the terms of members far apart, and they must converge again
 * to elect a leader.
 */
void election_converge_term(struct raft *r, raft_term term)
{
    raft_term next = r->current_term + RAFT_TERMS_AHEAD_MAX;

    if (r->current_term > 0 && term > next && next < INT64_MAX &&
        !election_leader_is_active(r)) {
        election_record_loss(r, RAFT_LOSS_HIGHER_TERM, 0);
        election_become_follower(r, next, 0);
    }
}

bool election_leader_is_active(const struct raft *r)
{
    return r->role == RAFT_LEADER ||
           (r->leader_id != 0 &&
            r->election.elapsed < r->options.election_ticks);
}

/* ---- a member that lost the tail of its log ------------------------------ */

bool raft_abstains(const struct raft *r)
{
    return r->abstain_term != 0;
}

/*
 * The abstention ends when an entry of abstain_term or later is committed. The
 * commit index is then stored with the hard state, so that the member does not
 * abstain again after a restart. Votes wait for that batch, which also has the
 * committed entry.
 */
void election_committed(struct raft *r)
{
    if (raft_abstains(r) &&
        log_term(&r->log, r->commit_index) >= r->abstain_term) {
        r->abstain_term = 0;
        r->hard_state_dirty = true;
    }
}

/*
 * Returns true if the sender's log is up-to-date enough to get our vote
 * (§3.6.1), and this member does not abstain.
 */
static bool log_allows_vote(const struct raft *r, const struct raft_message *m)
{
    return !raft_abstains(r) &&
           log_is_up_to_date(&r->log, m->log_index, m->log_term);
}

/* ---- campaigns ----------------------------------------------------------- */

/*
 * Is this member a voter in the latest configuration, or in an earlier one that
 * no committed configuration has replaced yet? In the second case its removal
 * is not committed. It must campaign, as it may have the only log that can win
 * (§4.2.2); but it does not count its own vote.
 */
static bool is_voter(const struct raft *r)
{
    raft_index committed =
        config_history_index_at(&r->configs, r->commit_index);

    for (size_t i = r->configs.n; i > 0; i--) {
        const struct config_at *at = &r->configs.items[i - 1];

        if (at->index >= committed &&
            config_is_voter(&at->configuration, r->options.id)) {
            return true;
        }
    }
    return false;
}

/*
 * A member does not campaign if
 * - it is a learner (A16)
 * - it has not applied a committed configuration (A11). This is a precaution:
 *   votes are counted with the newest configuration in the log anyway
 * - it needs a snapshot, or is restoring from one (A11, D9)
 * - its disk is stalled (F8)
 * - it lost the tail of its log, even if the rest makes it the sole voter (F2)
 * - its history conflicts with that of its cluster (F4)
 */
bool election_may_campaign(const struct raft *r)
{
    return r->role != RAFT_LEADER && !raft_abstains(r) &&
           !raft_needs_snapshot(r) && !snapshot_is_restoring(r) &&
           !raft_disk_is_stalled(r) && is_voter(r) &&
           !r->has_history_conflict &&
           !config_history_within(&r->configs, r->last_applied,
                                  r->commit_index);
}

/*
 * Send vote requests for that term to all voters. The requests and our own vote
 * wait until batch is stable. Then our whole log is synced, so the last entry
 * in the requests is a synced one (A5).
 *
 * For example, S1 times out when it has received entry 8 but synced only entry
 * 7. If its requests did not wait, S2 could vote for S1 because of an entry
 * that S1 would lose in a crash.
 */
static void request_votes(struct raft *r, enum raft_message_type type,
                          raft_term term, uint64_t batch)
{
    const struct raft_configuration *c = raft_members(r);
    struct election *e = &r->election;
    struct raft_message m = {
        .type = type,
        .term = term,
        .log_index = log_last_index(&r->log),
        .log_term = log_last_term(&r->log),
    };

    e->granted =
        raft_mem_realloc(e->granted, c->n_servers, sizeof(*e->granted));
    e->not_rejected = raft_mem_realloc(e->not_rejected, c->n_servers,
                                       sizeof(*e->not_rejected));
    e->responded =
        raft_mem_realloc(e->responded, c->n_servers, sizeof(*e->responded));
    memset(e->responded, false, c->n_servers);
    memset(e->granted, false, c->n_servers);
    memset(e->not_rejected, true, c->n_servers);
    e->own_vote_counted = false;
    e->own_vote_batch = batch;
    raft_drop_vote_requests(r);
    for (size_t i = 0; i < c->n_servers; i++) {
        m.to = c->servers[i].id;
        if (m.to != r->options.id && c->servers[i].role != RAFT_LEARNER) {
            raft_send(r, m, batch);
        }
    }
}

static void become_pre_candidate(struct raft *r)
{
    uint64_t log_batch = log_batch_of(&r->log, log_last_index(&r->log));
    uint64_t vote_batch = raft_vote_batch(r);

    set_leader(r, 0);
    set_role(r, RAFT_PRE_CANDIDATE);
    election_reset_timer(r);
    request_votes(r, RAFT_PRE_VOTE, r->current_term + 1,
                  log_batch > vote_batch ? log_batch : vote_batch);
}

static void become_candidate(struct raft *r)
{
    set_leader(r, 0);
    set_role(r, RAFT_CANDIDATE);
    election_reset_timer(r);
    set_term(r, r->current_term + 1, r->options.id);
    request_votes(r, RAFT_REQUEST_VOTE, r->current_term, raft_vote_batch(r));
}

static void become_leader(struct raft *r)
{
    ASSERT(r->voted_for == r->options.id);
    ASSERT(raft_vote_batch(r) <= r->log.stable_batch);
    ASSERT(r->log.stable_index == log_last_index(&r->log));
    set_role(r, RAFT_LEADER);
    r->leader_id = r->options.id;
    r->election.vote_sync_ticks = 0;
    election_reset_timer(r);
    replication_begin(r);
}

static void campaign(struct raft *r, bool skips_pre_vote)
{
    if (skips_pre_vote || r->no_pre_vote) {
        become_candidate(r);
    } else {
        become_pre_candidate(r);
    }
    election_stable(r);
}

/*
 * A sole voter that has learners waits for its timer like any other member. It
 * may have been started from a disk image that is older than their promotions,
 * and their leader should reach it before it begins a history of its own (F4).
 *
 * For example, the image of S1 was taken while S2 and S3 were learners. They
 * are voters now, and S2 leads. If S1 elected itself at startup, it would
 * commit writes alone while S2 and S3 commit different ones.
 */
void election_campaign_if_sole_voter(struct raft *r)
{
    if (r->role == RAFT_FOLLOWER && r->leader_id == 0 &&
        raft_members(r)->n_servers == 1 &&
        config_is_sole_voter(raft_members(r), r->options.id) &&
        election_may_campaign(r)) {
        become_candidate(r);
    }
}

static void count_votes(struct raft *r)
{
    const struct raft_configuration *c = raft_members(r);

    if (config_is_quorum(c, r->election.granted)) {
        if (r->role == RAFT_PRE_CANDIDATE) {
            become_candidate(r);
        } else {
            become_leader(r);
        }
    } else if (!config_is_quorum(c, r->election.not_rejected)) {
        election_become_follower(r, r->current_term, 0);
    } else if (is_failing_over(r) &&
               config_is_quorum(c, r->election.responded)) {
        /*
         * The vote is split, or some members have not noticed the loss yet. Do
         * not wait for the remaining minority, which may be unresponsive.
         */
        campaign_soon(r);
    }
}

static void record_vote(struct raft *r, raft_id from, bool granted)
{
    size_t i = config_find(raft_members(r), from);

    if (i != CONFIG_NOT_FOUND) {
        r->election.responded[i] = true;
        r->election.granted[i] = granted;
        r->election.not_rejected[i] = granted;
        count_votes(r);
    }
}

/*
 * A vote still counts after the candidate's timer has expired, unless the
 * member has become a follower since (A24). Otherwise a quorum that needs more
 * than an election timeout to sync its votes would never elect a leader. For
 * example, S3 is down, and the disk of S2 is slow:
 *
 *     0.0 s  S1 requests votes for term 5, and S2 begins to sync its vote.
 *     1.5 s  S1 times out, and requests pre-votes for term 6. It is still in
 *            term 5, because S2 grants no pre-vote while it syncs a vote.
 *     3.0 s  The vote of S2 arrives, and S1 becomes the leader of term 5.
 *
 * This is safe because a pre-vote changes neither term, vote nor log. To the
 * other members, S1 is a candidate with a longer timeout.
 */
static void record_late_vote(struct raft *r, raft_id from)
{
    size_t i = config_find(raft_members(r), from);

    ASSERT(r->role == RAFT_PRE_CANDIDATE);
    if (i == CONFIG_NOT_FOUND) {
        return;
    }
    r->election.term_votes[i] = true;
    if (config_is_quorum(raft_members(r), r->election.term_votes)) {
        become_leader(r);
    }
}

/*
 * Our own vote counts when it is on disk. If counting it wins the pre-vote, our
 * vote in the real election waits for a later batch.
 */
void election_stable(struct raft *r)
{
    struct election *e = &r->election;

    if ((r->role == RAFT_PRE_CANDIDATE || r->role == RAFT_CANDIDATE) &&
        e->own_vote_batch <= r->log.stable_batch) {
        e->own_vote_counted = true;
        /*
         * Restart the timeout: the vote requests are sent only now that our own
         * vote is on disk.
         */
        election_reset_timer(r);
        record_vote(r, r->options.id, true);
    }
}

/* ---- vote requests ------------------------------------------------------- */

/*
 * The followers of a lost leader campaign at almost the same time. If a round
 * trip is long, their pre-vote requests cross in transit, both succeed, and the
 * vote is split. So a member that grants such a pre-vote to a lower id abandons
 * its own campaign.
 */
static bool yields_to(const struct raft *r, raft_id candidate)
{
    return r->role == RAFT_PRE_CANDIDATE && is_failing_over(r) &&
           candidate < r->options.id;
}

/*
 * Returns true while this member's vote in an election waits for its disk. That
 * election may still succeed, so the member neither starts nor supports the
 * next one. Otherwise slow disks would cause one election after another.
 */
static bool is_syncing_vote(const struct raft *r)
{
    return r->leader_id == 0 && raft_vote_batch(r) > r->log.stable_batch;
}

/*
 * Would we vote for the sender? Term and vote do not change here (§9.6, A4). A
 * rejection has our own term, so that a candidate with an older term updates
 * its own instead of retrying requests for an old term (A7).
 *
 * For example, S3 is down, S1 is in term 3, and S2 is in term 5 with an older
 * log. Only S1 can win, but S2 rejects its pre-vote for term 4. That rejection
 * moves S1 to term 5, so its next pre-vote, for term 6, succeeds.
 */
void election_pre_vote(struct raft *r, const struct raft_message *m)
{
    bool grant = m->term > r->current_term && log_allows_vote(r, m) &&
                 !election_leader_is_active(r) && !is_syncing_vote(r);
    struct raft_message response = {
        .type = RAFT_PRE_VOTE_RESPONSE,
        .to = m->from,
        .term = grant ? m->term : r->current_term,
        .reject = !grant,
        .log_index = grant ? 0 : raft_removal_index(r, m->from),
    };

    /*
     * A new member does not respond, because its term is 0, which no message
     * may carry.
     */
    if (response.term > 0) {
        raft_send(r, response, 0);
    }
    if (grant && yields_to(r, m->from)) {
        election_become_follower(r, r->current_term, 0);
    }
}

void election_request_vote(struct raft *r, const struct raft_message *m)
{
    bool is_free =
        r->voted_for == m->from || (r->voted_for == 0 && r->leader_id == 0);
    bool grant = is_free && log_allows_vote(r, m);

    ASSERT(m->term == r->current_term);
    if (grant) {
        ASSERT(r->role == RAFT_FOLLOWER || r->role == RAFT_PRE_CANDIDATE);
        set_term(r, r->current_term, m->from);
        election_become_follower(r, r->current_term, r->leader_id);
    } else if (is_free && is_failing_over(r)) {
        campaign_soon(r); /* our log is more up-to-date */
    }
    raft_send(r,
              (struct raft_message){.type = RAFT_REQUEST_VOTE_RESPONSE,
                                    .to = m->from,
                                    .reject = !grant},
              0);
}

void election_response(struct raft *r, const struct raft_message *m)
{
    bool is_pre = m->type == RAFT_PRE_VOTE_RESPONSE;
    raft_term expected = r->current_term + (is_pre && !m->reject ? 1 : 0);

    if (is_pre && m->reject) {
        membership_removal_reported(r, m->log_index);
    }
    /*
     * Our requests are sent only after our own vote is on disk. A response that
     * arrives earlier belongs to an older request, and is ignored.
     */
    if (r->role == (is_pre ? RAFT_PRE_CANDIDATE : RAFT_CANDIDATE) &&
        m->term == expected && r->election.own_vote_counted) {
        record_vote(r, m->from, !m->reject);
    } else if (!is_pre && !m->reject && r->election.term_votes != nullptr) {
        ASSERT(m->term == r->current_term);
        record_late_vote(r, m->from);
    }
}

/* ---- time ---------------------------------------------------------------- */

static void begin_transfer(struct raft *r, const struct progress *p)
{
    r->election.transferee = p->id;
    r->election.transfer_at = r->now;
    r->election.transfer_commit_ticks = 0;
    r->election.transfers_for_stall = false;
    election_transfer_caught_up(r, p);
}

/*
 * A leader with a stalled disk still serves reads, so it transfers leadership
 * only if the election can succeed (F8). That needs a quorum of working disks.
 * An idle disk may hang unnoticed, so the leader tests the disks with a no-op
 * entry.
 *
 * For example, the disks of the leader S1 and of S3 both hang. After a
 * transfer, S2 would depose S1, but neither S1 nor S3 could sync a vote, so
 * reads would fail too. Because only S2 acknowledges the no-op, S1 remains the
 * leader.
 */
static void transfer_if_others_sync(struct raft *r)
{
    struct election *e = &r->election;
    const struct progress *p;

    if (e->transferee != 0) {
        p = replication_progress(r, e->transferee);
        if (p != nullptr && p->cannot_campaign) {
            e->transferee = 0; /* accept proposals again */
        }
    } else if (e->stall_noop_index == 0) {
        e->stall_noop_index = replication_append_noop(r);
    } else if (replication_quorum_can_sync(r, e->stall_noop_index)) {
        p = replication_choose_transferee(r);
        if (p != nullptr && !p->cannot_campaign &&
            p->match_index >= e->stall_noop_index) {
            e->stall_noop_index = 0; /* another attempt needs a new no-op */
            begin_transfer(r, p);
            e->transfers_for_stall = true;
        }
    }
}

/*
 * The target of a transfer needs up to two syncs to catch up, and two for its
 * vote. A proposal that is accepted meanwhile makes it lose the election, so a
 * busy cluster with slow disks could never hand over within a fixed time. The
 * time in which the pending entries are committed is the estimate for one sync.
 * Two syncs of a disk that is not stalled take less than disk_stall_ticks.
 *
 * An unresponsive target that lacks entries gets no extra time. One that has
 * the whole log does, because it may be syncing its vote.
 */
static uint64_t transfer_timeout_ticks(const struct raft *r)
{
    const struct progress *p = replication_progress(r, r->election.transferee);
    uint64_t two_syncs = 2 * r->election.transfer_commit_ticks;
    uint64_t limit = r->options.disk_stall_ticks;

    if (p != nullptr && !replication_is_recent(r, p) &&
        p->match_index < log_last_index(&r->log)) {
        return r->options.election_ticks;
    }
    return r->options.election_ticks +
           2 * (two_syncs < limit ? two_syncs : limit);
}

static void leader_tick(struct raft *r)
{
    unsigned n = r->options.election_ticks;

    if (election_is_transferring(r) &&
        r->commit_index < log_last_index(&r->log)) {
        r->election.transfer_commit_ticks++;
    }
    if (r->election.transferee != 0 &&
        r->now - r->election.transfer_at >= transfer_timeout_ticks(r)) {
        r->election.transferee = 0; /* the transfer has timed out (A10) */
    }
    if (r->election.steps_down && r->now - r->election.step_down_since >= n) {
        election_record_loss(r, RAFT_LOSS_NOT_A_VOTER, 0);
        election_become_follower(r, r->current_term, 0);
        return;
    }
    if (raft_disk_is_stalled(r) &&
        !config_is_sole_voter(raft_members(r), r->options.id)) {
        transfer_if_others_sync(r);
    } else {
        r->election.stall_noop_index = 0;
    }
    /*
     * Check quorum (§6.2): a leader that is partitioned from a quorum steps
     * down. The check runs at every tick, so the leader steps down n ticks
     * after the last response (A14).
     */
    if (!r->no_check_quorum && !replication_quorum_is_active(r)) {
        election_record_loss(r, RAFT_LOSS_NO_QUORUM, 0);
        election_become_follower(r, r->current_term, 0);
        /* Let the others campaign first: their links may be better. */
        r->election.timeout += is_failing_over(r) ? r->detector.wait_min : 0;
        return;
    }
    if (r->now - r->sampled_at >= n) {
        r->commit_then = r->commit_sample;
        r->commit_sample = r->commit_index;
        r->sampled_at = r->now;
    }
    if (++r->heartbeat_elapsed >= r->options.heartbeat_ticks) {
        r->heartbeat_elapsed = 0;
        r->heartbeat_due = true;
    }
}

/*
 * Returns true while the vote requests wait for the disk. Another campaign
 * would then only raise the term.
 */
static bool waits_for_disk(const struct raft *r)
{
    return (r->role == RAFT_PRE_CANDIDATE || r->role == RAFT_CANDIDATE) &&
           !r->election.own_vote_counted;
}

static bool is_follower_of(const struct raft *r, raft_id id)
{
    return r->role == RAFT_FOLLOWER && id != 0 && id == r->leader_id;
}

/* Act as if the leader had been inactive for an election timeout: grant
 * pre-votes, and campaign soon. Without pre-vote, a wrong suspicion would
 * depose the leader, so nothing happens then. */
static void suspect_leader(struct raft *r, enum raft_loss_cause why)
{
    ASSERT(r->role == RAFT_FOLLOWER && r->leader_id != 0);
    if (r->no_pre_vote || !election_leader_is_active(r)) {
        return;
    }
    r->election.suspicion = why;
    r->election.leader_active_at = r->detector.received_at;
    begin_failover(r);
    r->election.elapsed = r->options.election_ticks;
    campaign_soon(r);
}

/*
 * The election timer stands still while this member syncs a vote, and then for
 * as long again, because the other voters' disks may be equally slow (A24).
 * Otherwise a candidate that is about to lose would begin the next term just
 * before its rival gets the last vote, and would then depose that rival. A
 * healthy disk syncs within a tick, and so delays nothing.
 *
 * For example, a sync takes 3 s, and S1 and S2 both begin term 5 at 0 s. They
 * send their requests at 3 s, and the vote of S3 reaches S1 at 6 s. If S2 timed
 * out at 4.5 s, it would get the pre-vote of S1 and begin term 6.
 */
static void advance_timer(struct raft *r)
{
    struct election *e = &r->election;

    if (is_syncing_vote(r)) {
        e->vote_sync_ticks += e->vote_sync_ticks < r->options.disk_stall_ticks;
    } else if (e->vote_sync_ticks > 1 && r->leader_id == 0) {
        e->vote_sync_ticks--;
    } else {
        e->vote_sync_ticks = 0;
        e->elapsed += e->elapsed < UINT32_MAX;
    }
}

void election_tick(struct raft *r)
{
    if (r->role == RAFT_LEADER) {
        leader_tick(r);
        return;
    }
    advance_timer(r);
    if (detector_suspects(&r->detector, r->leader_id, r->now)) {
        suspect_leader(r, RAFT_LOSS_TIMEOUT);
    }
    if (r->election.elapsed < r->election.timeout || waits_for_disk(r)) {
        return;
    }
    if (election_may_campaign(r)) {
        election_record_loss(r, RAFT_LOSS_TIMEOUT, 0);
        campaign(r, false);
    } else if (!is_voter(r)) {
        /*
         * Forget the leader. A voter does that when it campaigns. A learner
         * never campaigns, but its clients must learn of a partition too.
         */
        election_record_loss(r, RAFT_LOSS_TIMEOUT, 0);
        set_leader(r, 0);
    }
}

void raft_report_unreachable(struct raft *r, raft_id id)
{
    struct progress *p = replication_progress(r, id);

    ASSERT(!r->ready_pending);
    if (p != nullptr && id != r->options.id) {
        progress_interrupted(p, log_last_index(&r->log), r->now);
        progress_forget_match(p, log_first_index(&r->log));
    }
    detector_forget(&r->detector, id);
    if (is_follower_of(r, id)) {
        suspect_leader(r, RAFT_LOSS_UNREACHABLE);
    }
    check_all(r);
}

void raft_report_receiving(struct raft *r, raft_id id)
{
    bool is_heartbeat_due = r->election.elapsed >= r->options.heartbeat_ticks;

    ASSERT(!r->ready_pending);
    /*
     * The received bytes count as a heartbeat, at most once per heartbeat
     * interval.
     */
    if (!is_follower_of(r, id) || !is_heartbeat_due) {
        return;
    }
    detector_received(&r->detector, id, true, r->now);
    election_reset_timer(r);
    /*
     * The response counts for check quorum. It has round 0, so it confirms no
     * read.
     */
    raft_send(r,
              (struct raft_message){.type = RAFT_HEARTBEAT_RESPONSE,
                                    .to = id,
                                    .reject = !election_may_campaign(r)},
              0);
    check_all(r);
}

/* ---- leadership transfer ------------------------------------------------- */

enum raft_status raft_transfer(struct raft *r, raft_id to)
{
    ASSERT(!r->ready_pending);
    if (r->role != RAFT_LEADER) {
        return RAFT_NOT_LEADER;
    }
    if (!config_stays_voter(raft_members(r), to)) {
        return RAFT_BAD_MEMBER;
    }
    if (to == r->options.id || to == r->election.transferee) {
        return RAFT_OK;
    }
    if (r->election.transferee != 0) {
        return RAFT_BUSY;
    }
    begin_transfer(r, replication_progress(r, to));
    check_all(r);
    return RAFT_OK;
}

bool election_is_transferring(const struct raft *r)
{
    return r->election.transferee != 0 || r->election.steps_down;
}

void election_step_down(struct raft *r)
{
    const struct progress *p = replication_choose_transferee(r);

    ASSERT(r->role == RAFT_LEADER);
    r->election.steps_down = true;
    r->election.step_down_since = r->now;
    if (r->election.transferee == 0 && p != nullptr) {
        begin_transfer(r, p);
    }
}

void raft_report_disk_stall(struct raft *r, bool is_stalled)
{
    r->election.is_stall_reported = is_stalled;
}

bool raft_disk_is_stalled(const struct raft *r)
{
    uint64_t submitted_at;

    /*
     * A sole voter ignores the stall, because no other member could take over.
     */
    if (r->election.is_stall_reported &&
        !config_is_sole_voter(raft_members(r), r->options.id)) {
        return true;
    }
    return r->options.disk_stall_ticks > 0 &&
           log_oldest_batch(&r->log, &submitted_at) &&
           r->now - submitted_at >= r->options.disk_stall_ticks;
}

void election_transfer_caught_up(struct raft *r, const struct progress *p)
{
    if (p->id == r->election.transferee &&
        p->match_index == log_last_index(&r->log)) {
        raft_send(
            r, (struct raft_message){.type = RAFT_TIMEOUT_NOW, .to = p->id}, 0);
    }
}

/*
 * Our leader transfers leadership to us: campaign without pre-vote, which would
 * fail because there is an active leader (A9).
 *
 * For example, S1 hands over to S2. S1 would reject the pre-vote of S2 because
 * it still leads, and S3 because it has just received a heartbeat from S1.
 */
void election_timeout_now(struct raft *r, const struct raft_message *m)
{
    if (r->role == RAFT_FOLLOWER && r->leader_id == m->from &&
        election_may_campaign(r)) {
        election_record_loss(r, RAFT_LOSS_TRANSFER, r->options.id);
        campaign(r, true);
    }
}
