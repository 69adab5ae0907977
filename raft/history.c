/*
 * history.c - detects that two members have different committed histories.
 *
 * Raft assumes that no disk loses what it has synced. An operator who restores
 * old disk images breaks that assumption: a quorum may forget committed
 * entries, and commit others in their place. The core cannot prevent that, but
 * a member with a different history must not take part in the cluster.
 *
 * So heartbeats, acknowledgements and read index requests each identify a
 * committed entry that the receiver must have. If the receiver does not have
 * that entry, it drops the message. In two cases this proves a conflict,
 * however late the message is:
 *
 *   - A follower is missing the entry in a heartbeat. It acknowledged that
 *     entry, and a committed entry is never truncated.
 *   - A leader is missing a follower's entry, although it has committed an
 *     entry of its own term. Such a leader has every entry of its term or an
 *     earlier one that will ever be committed.
 *
 * In both cases the follower stops. A leader whose history no quorum shares
 * commits nothing, so it stops nobody, and soon steps down.
 *
 * The exception is a sole voter, which commits without anybody's agreement. For
 * example, an image of S1 is taken while S2 and S3 are learners. They are then
 * promoted. S1 is booted from the image, is cut off, and elects itself. When it
 * reaches S2 and S3 again, it must not stop them, as they are the real
 * majority. Nothing can be committed and nobody can be elected without a sole
 * voter. So if it finds an entry that it lacks, or a second leader, its own
 * disk was rolled back, and it stops itself.
 */
#include "raft/internal.h"

/* A rejected append uses log_term for its hint. It acknowledges nothing. */
static bool names_followers_commit(const struct raft_message *m)
{
    return m->type == RAFT_HEARTBEAT_RESPONSE || m->type == RAFT_READ_INDEX ||
           (m->type == RAFT_APPEND_ENTRIES_RESPONSE && !m->reject);
}

void history_add_entry(const struct raft *r, struct raft_message *m)
{
    if (names_followers_commit(m)) {
        m->commit = r->commit_index;
    } else if (m->type != RAFT_HEARTBEAT) {
        return;
    }
    m->log_term = raft_term_at(r, m->commit);
    m->checksum = raft_checksum_at(r, m->commit);
}

/*
 * Returns true if this log has certainly never had the entry that m identifies.
 */
static bool lacks_entry(const struct raft *r, const struct raft_message *m)
{
    if (m->commit > log_last_index(&r->log)) {
        return true;
    }
    if (m->log_term == 0) {
        return false; /* the sender has compacted the entry */
    }
    if (m->commit >= r->log.prev_index) {
        return log_checksum(&r->log, m->commit) != m->checksum;
    }
    /* The entry is compacted here, but a leader knows where its term began. */
    return names_followers_commit(m) && m->commit >= r->term_first_index &&
           m->log_term != r->current_term;
}

void history_set_conflict(struct raft *r)
{
    r->has_history_conflict = true;
    election_record_loss(r, RAFT_LOSS_HISTORY_CONFLICT, 0);
    election_become_follower(r, r->current_term, 0);
}

static bool is_sole_voter(const struct raft *r)
{
    return config_is_sole_voter(raft_members(r), r->options.id);
}

void history_report_two_leaders(struct raft *r)
{
    if (is_sole_voter(r)) {
        history_set_conflict(r);
    }
}

bool history_check(struct raft *r, const struct raft_message *m)
{
    bool is_from_own_follower = r->role == RAFT_LEADER &&
                                m->term == r->current_term &&
                                names_followers_commit(m);

    if (m->term < r->current_term) {
        return true; /* the message is rejected for its term */
    }
    if (m->type == RAFT_APPEND_ENTRIES) {
        return replication_has_same_history(r, m);
    }
    if (m->type == RAFT_HEARTBEAT && lacks_entry(r, m)) {
        history_set_conflict(r);
        return false;
    }
    if (!is_from_own_follower || !lacks_entry(r, m)) {
        return true;
    }
    if (is_sole_voter(r)) {
        history_set_conflict(r);
    } else if (raft_has_committed_in_term(r)) {
        raft_send(
            r,
            (struct raft_message){.type = RAFT_HISTORY_CONFLICT, .to = m->from},
            0);
    }
    return false;
}

bool raft_has_history_conflict(const struct raft *r)
{
    return r->has_history_conflict;
}
