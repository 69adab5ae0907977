/*
 * internal.h - what the files of the core share.
 *
 *     raft.c         life cycle; message dispatch; raft_ready; the outbox
 *     election.c     roles, terms, votes, timers, leadership transfer
 *     replication.c  appends, heartbeats, commit
 *     membership.c   membership changes
 *     snapshot.c     members that need a snapshot; restoring from one
 *     read.c         read index
 *     history.c      members with different committed histories
 *     config.c       configurations and quorums (pure)
 *     message.c      the encoding of messages (pure)
 *     progress.c     the progress of one follower (pure)
 *     log.c          the log in memory, and how much of it is on disk (pure)
 *     checksum.c     the chain of checksums over the log (pure)
 *     check.c        invariants, checked after every call
 *
 * The files marked "pure" do not use struct raft. Of the others, only
 * election.c changes role, term and vote, and only replication.c changes
 * commit_index. Functions of all files belong to the thread of the struct raft.
 */
#ifndef RAFT_INTERNAL_H
#define RAFT_INTERNAL_H

#include "raft/base.h"
#include "raft/raft.h"

/* ---- log.c --------------------------------------------------------------- */

/*
 * A batch is the disk work of one raft_get_ready(). It is kept here until
 * raft_stable() confirms that it is stable, that is, written and synced.
 */
struct log_batch {
    uint64_t number;
    /*
     * When the batch is stable, the log is stable up to this index. Lowered
     * when the log is truncated.
     */
    raft_index last_index;
    uint64_t submitted_at;      /* tick at which it was handed to the driver */
    struct raft_entry *entries; /* the batch's own copy of the entry structs */
};

/*
 * The data of a removed entry, which a disk write in progress may still read.
 */
struct deferred_free {
    uint64_t batch; /* free it when this batch is stable */
    void *data;
};

/*
 *            prev_index       stable_index   submitted_index     last
 *                 |                |              |             |
 *   (compacted)   |   on disk      | being        | not yet     |
 *                 |                | written      | submitted   |
 */
struct log {
    /* The array of entries. Its used part moves right with each compaction. */
    struct raft_entry *slots;
    size_t capacity;
    size_t start; /* slots[start] is the entry at prev_index + 1 */
    size_t n;

    raft_index prev_index; /* the last entry that was compacted; 0: none */
    raft_term prev_term;
    uint64_t prev_checksum;

    raft_index submitted_index;
    raft_index stable_index;
    /*
     * The next batch truncates the stored log from this index; 0: no
     * truncation.
     */
    raft_index truncate_from;

    /* ring buffer of batches that are not stable, oldest first */
    struct log_batch *batches;
    size_t batches_capacity;
    size_t batches_head;
    size_t n_batches;
    uint64_t last_batch;   /* number of the last submitted batch */
    uint64_t stable_batch; /* number of the last confirmed batch */
    /*
     * Number of the last batch that restarts the log after a snapshot; 0: none.
     */
    uint64_t restore_batch;

    struct deferred_free *deferred; /* ascending by batch */
    size_t deferred_capacity;
    size_t n_deferred;
};

void log_init(struct log *l, raft_index prev_index, raft_term prev_term,
              uint64_t prev_checksum);
void log_release(struct log *l);

/* Returns the last index + 1 if the log is empty. */
raft_index log_first_index(const struct log *l);
raft_index log_last_index(const struct log *l);
raft_term log_last_term(const struct log *l);
/* The term or checksum of entry i, for prev_index <= i <= the last index. */
raft_term log_term(const struct log *l, raft_index i);
uint64_t log_checksum(const struct log *l, raft_index i);
/* Entry i, which must be in the log. */
const struct raft_entry *log_at(const struct log *l, raft_index i);
/* Is a log that ends with (index, term) at least as up-to-date as l? See
 * §3.6.1. */
bool log_is_up_to_date(const struct log *l, raft_index index, raft_term term);
/*
 * Returns the highest index in [prev_index, min(from, last)] whose term is <=
 * term. If there is none, returns min(from, prev_index).
 */
raft_index log_find_term(const struct log *l, raft_index from, raft_term term);
/*
 * Returns how many entries of [from, to] fit in bytes_max and n_max; at least
 * one, unless the range is empty. *bytes gets the size of their data.
 */
size_t log_fit(const struct log *l, raft_index from, raft_index to,
               size_t n_max, size_t bytes_max, size_t *bytes);

/* Append an entry; its data is copied, and its checksum computed. */
void log_append(struct log *l, const struct raft_entry *e);
/*
 * Mark all entries as stable. Called at startup, when they were all just read
 * from disk.
 */
void log_all_is_stable(struct log *l);
/* Remove entries with an index >= from. */
void log_truncate(struct log *l, raft_index from);
/* Log compaction: remove the entries up to index, which must be stable. */
void log_compact(struct log *l, raft_index index);
/*
 * Restart the log after index, since the state machine was restored from a
 * snapshot of that entry. Returns true if the log had that entry; then the
 * entries after it stay. The next batch does the same on disk.
 */
bool log_restore(struct log *l, raft_index index, raft_term term,
                 uint64_t checksum);
/* Returns true while the batch of log_restore() is not stable. */
bool log_is_restoring(const struct log *l);

bool log_has_work(const struct log *l);
/*
 * Submit a batch with all changes that were not submitted yet; it may be empty.
 * Fills batch, truncate_from, entries and n_entries of rd.
 */
void log_next_batch(struct log *l, uint64_t now, struct raft_ready *rd);
/*
 * Get the tick at which the oldest unconfirmed batch was submitted. Returns
 * false if there is no such batch.
 */
bool log_oldest_batch(const struct log *l, uint64_t *submitted_at);
/*
 * The batch after which entry i is stable: 0 if it is stable already,
 * last_batch + 1 if it was not submitted yet. While the log is restoring, at
 * least restore_batch.
 */
uint64_t log_batch_of(const struct log *l, raft_index i);
/* Record that a batch is synced. Returns false if that was known already. */
bool log_stable(struct log *l, uint64_t batch);

/* ---- config.c ------------------------------------------------------------ */

#define CONFIG_NOT_FOUND SIZE_MAX

void config_copy(struct raft_configuration *to,
                 const struct raft_configuration *from);
/* The position in c->servers, or CONFIG_NOT_FOUND. */
size_t config_find(const struct raft_configuration *c, raft_id id);
/* In a joint configuration, both the old and the new voters count (§4.3). */
bool config_is_voter(const struct raft_configuration *c, raft_id id);
/* Is id a voter that remains one after the joint configuration, if any? */
bool config_stays_voter(const struct raft_configuration *c, raft_id id);
bool config_is_sole_voter(const struct raft_configuration *c, raft_id id);
/*
 * Are the servers[i] with marks[i] != 0 a quorum: a majority, or both
 * majorities of a joint configuration? Returns false if there are no voters.
 */
bool config_is_quorum(const struct raft_configuration *c, const uint8_t *marks);
/*
 * Checks that the ids ascend and that there is a voter; a joint configuration
 * needs one among both the old and the new voters.
 */
bool config_is_valid(const struct raft_configuration *c);
bool config_is_equal(const struct raft_configuration *a,
                     const struct raft_configuration *b);
/*
 * Compute the next configuration in a change to target: target itself or, if
 * more than one server gains or loses its vote, a joint one. The caller
 * releases next.
 */
void config_step_towards(struct raft_configuration *next,
                         const struct raft_configuration *now,
                         const struct raft_configuration *target);
void config_leave_joint(struct raft_configuration *next,
                        const struct raft_configuration *joint);
/* The highest value that a quorum has reached. values[i] belongs to servers[i];
 * scratch has space for n_servers. 0 if there are no voters. */
uint64_t config_quorum_value(const struct raft_configuration *c,
                             const uint64_t *values, uint64_t *scratch);

/* One configuration in the log. The history is truncated with the log. */
struct config_at {
    /*
     * Index of the configuration's entry. For the first item of the history,
     * that entry may already be compacted.
     */
    raft_index index;
    struct raft_configuration configuration;
};

struct config_history {
    struct config_at *items; /* ascending by index, never empty */
    size_t n;
    size_t capacity;
};

/* If c is NULL, the history starts with an empty configuration. */
void config_history_init(struct config_history *h, raft_index index,
                         const struct raft_configuration *c);
void config_history_release(struct config_history *h);
/* h takes over the memory of c. */
void config_history_push(struct config_history *h, raft_index index,
                         struct raft_configuration *c);
/* Returns true if the newest configuration was removed. */
bool config_history_truncate(struct config_history *h, raft_index from);
void config_history_compact(struct config_history *h, raft_index index);
const struct raft_configuration *
config_history_newest(const struct config_history *h);
raft_index config_history_newest_index(const struct config_history *h);
/* The configuration as of that index, and the index of its entry. */
const struct raft_configuration *
config_history_at(const struct config_history *h, raft_index index);
raft_index config_history_index_at(const struct config_history *h,
                                   raft_index index);
/*
 * Restart the history with c at index. Later configurations stay if keep_tail
 * is set.
 */
void config_history_restore(struct config_history *h, raft_index index,
                            const struct raft_configuration *c, bool keep_tail);
/* Is there a configuration with after < index <= to? */
bool config_history_within(const struct config_history *h, raft_index after,
                           raft_index to);

/* ---- progress.c ---------------------------------------------------------- */

/*
 *               match known
 *   PROBE ------------------> REPLICATE
 *   ^ ^ |  one append at a time   | |     appends are pipelined: next_index
 *   | | |  until one matches      | |     is ahead of the responses
 *   | | +-------------------------+ |
 *   | |    an append was rejected   | next_index was compacted
 *   | |                             v
 *   | +---------------------- SNAPSHOT    only heartbeats are sent
 *   |    installed, or not        ^
 *   |    needed any more          |
 *   +-----------------------------+
 *        next_index was compacted
 */
struct inflight {
    raft_index last_index; /* index of the append's last entry */
    size_t bytes;
};

struct progress {
    raft_id id;
    enum raft_progress_state state;
    /* The last entry known to be synced on that member. */
    raft_index match_index;
    raft_index next_index;  /* > match_index */
    bool probe_sent;        /* PROBE: an append has no response yet */
    bool empty_append_due;  /* send an empty append, to detect a lost one */
    raft_index commit_sent; /* highest leader_commit sent in an append */
    /*
     * In the state SNAPSHOT: the tick at which the driver is next asked to send
     * a snapshot.
     */
    uint64_t retry_at;
    bool has_responded; /* the follower has responded in this leader's term */
    uint64_t active_at; /* tick of its last message, or of progress_init() */
    /*
     * Tick of the last append activity: a response, an empty append,
     * or an append sent while none was in flight.
     */
    uint64_t moved_at;
    /*
     * The connection to the follower was lost while it was missing entries, and
     * it has acknowledged none of them since. The next two fields were recorded
     * at the first such loss.
     */
    bool is_interrupted;
    raft_index interrupted_match;
    uint64_t interrupted_at;
    /*
     * The newest heartbeat round that the follower has acknowledged (read.c).
     */
    uint64_t round_acked;
    bool cannot_campaign; /* as reported in its last heartbeat response */

    struct inflight
        *window; /* ring buffer of appends in flight, oldest first */
    size_t window_capacity;
    size_t window_head;
    size_t window_n;
    size_t window_bytes;
};

void progress_init(struct progress *p, raft_id id, raft_index next_index,
                   size_t window_capacity, uint64_t now);
void progress_release(struct progress *p);
void progress_become_probe(struct progress *p, raft_index next_index);
/*
 * The follower may have lost entries that it acknowledged: forget match_index,
 * and probe it again with a next_index of at least first.
 */
void progress_forget_match(struct progress *p, raft_index first);
/* The connection to the follower was lost; last is the leader's last index. */
void progress_interrupted(struct progress *p, raft_index last, uint64_t now);
/*
 * Enter the state SNAPSHOT. The caller tells the driver that the follower needs
 * a snapshot, and later calls progress_become_probe() or sets retry_at.
 */
void progress_become_snapshot(struct progress *p);
bool progress_may_send(const struct progress *p, size_t window_bytes_max);
/* Record that an append with n entries from next_index on was sent. */
void progress_sent(struct progress *p, size_t n, size_t bytes);
/*
 * The follower has synced its log up to match. Returns true if match_index has
 * risen. Does not leave the state SNAPSHOT.
 */
bool progress_matched(struct progress *p, raft_index match);
/*
 * The follower has rejected an append with prev_log_index = rejected; its log
 * may match up to hint. Returns false, and changes nothing, if the response is
 * outdated.
 */
bool progress_rejected(struct progress *p, raft_index rejected,
                       raft_index hint);

/* ---- detector.c ---------------------------------------------------------- */

/* The state of the failure detector. All times are in ticks. */
struct detector {
    /*
     * The suspicion timeout: a follower suspects its leader after it has
     * received nothing from it for this long.
     */
    unsigned wait;
    unsigned wait_min, wait_max;
    /* When the timeout was last lowered, or last needed by an idle time. */
    uint64_t confirmed_at;
    uint64_t memory; /* The timeout is lowered this long after confirmed_at. */
    /* An outage that ends before this tick counts as a recurring one. */
    uint64_t outage_recurs_until;
    /*
     * The member whose idle time is being measured, or 0. It is the last
     * leader, and stays so after it is suspected, until it sends a message or
     * another leader does.
     */
    raft_id watched;
    uint64_t received_at; /* when its last message arrived */
};

void detector_init(struct detector *d, const struct raft_options *o);
/*
 * Record a received message. is_leader is true if its sender is now this
 * member's leader.
 */
void detector_received(struct detector *d, raft_id from, bool is_leader,
                       uint64_t now);
/*
 * Stop measuring the idle time of id. Its connection is lost, so that time says
 * nothing about the quality of the link.
 */
void detector_forget(struct detector *d, raft_id id);
/*
 * Returns true if leader, which may be 0, has been unresponsive for the whole
 * suspicion timeout.
 */
bool detector_suspects(const struct detector *d, raft_id leader, uint64_t now);
void detector_tick(struct detector *d, uint64_t now);

/* ---- struct raft --------------------------------------------------------- */

/*
 * A queued message. It waits until a batch is stable, or only for the next
 * raft_get_ready().
 */
struct outgoing {
    struct raft_message message;
    uint64_t batch; /* send it when this batch is stable */
    /* The term when the message was queued; it is dropped in a later term. */
    raft_term term;
};

struct outbox {
    struct outgoing *items;
    size_t n;
    size_t capacity;
};

struct election {
    unsigned elapsed; /* ticks since the timer was reset */
    /*
     * The election timeout in ticks: in [election_ticks, 2 * election_ticks),
     * except during a failover.
     */
    unsigned timeout;
    unsigned vote_sync_ticks; /* see advance_timer() */
    /* tick at which the failover ends; see begin_failover() */
    uint64_t failover_until;
    /* For each server of the configuration: 1 if it granted its vote. */
    uint8_t *granted;
    /* For each server: 0 if it rejected the vote request. */
    uint8_t *not_rejected;
    /* For each server: 1 if it granted or rejected the vote request. */
    uint8_t *responded;
    /*
     * A pre-candidate whose election has timed out keeps the field granted of
     * that election here, and adds late votes to it. Otherwise this is NULL.
     */
    uint8_t *term_votes;
    /* This candidate's vote for itself is stable, and has been counted. */
    bool own_vote_counted;
    uint64_t own_vote_batch; /* our own vote counts once this batch is stable */
    raft_id transferee;      /* leader: 0 if no transfer is under way */
    uint64_t transfer_at;    /* tick at which the transfer started */
    /* How long the log has had uncommitted entries since then. */
    uint64_t transfer_commit_ticks;
    bool steps_down;          /* leader: step down if the transfer fails */
    uint64_t step_down_since; /* tick at which steps_down was set */
    bool is_stall_reported;   /* see raft_report_disk_stall() */
    /*
     * On a leader with a stalled disk: the index of the no-op entry that tests
     * whether the other members' disks work; 0: none.
     */
    raft_index stall_noop_index;

    /* These fields only explain the loss of a leader: see
     * election_record_loss(). */
    struct raft_leader_loss loss;
    /* Why this follower suspects its leader; NONE after a reset of the timer.
     */
    enum raft_loss_cause suspicion;
    uint64_t leader_active_at; /* if it is suspected: its last message */
    bool transfers_for_stall;  /* the reason for the current transfer */
};

struct read_request {
    /* The id that the requester has chosen; it is returned with the result. */
    uint64_t context;
    raft_id from;          /* the member that waits for the response */
    uint64_t requested_at; /* tick of its arrival */
    raft_index index;      /* the read index; set together with round */
    uint64_t round;        /* the heartbeat round that confirms it */
};

struct read_queue {
    struct read_request *items;
    size_t capacity;
    size_t start; /* items[start] is the oldest of the n requests */
    size_t n;
};

struct reads {
    /* The newest round of heartbeats; never reset, even in a new term. */
    uint64_t round;
    /*
     * On a leader: the pending requests. The first n_in_round of them are
     * assigned to a heartbeat round.
     */
    struct read_queue requested;
    size_t n_in_round;
    struct read_queue forwarded; /* follower: requests sent to leader_id */
    struct raft_read_result *results;
    size_t n_results;
    size_t results_capacity;
};

/*
 * A member that the newest configuration removes. The leader continues to
 * replicate to it for a while, so that it receives that configuration.
 */
struct removed {
    struct progress progress;
    raft_index index; /* index of the configuration that removes it */
    /*
     * Tick at which replication to it stops; 0 until that configuration is
     * committed.
     */
    uint64_t until;
};

/*
 * The state after the previous call into the core, with which check.c compares
 * the current state.
 */
struct past {
    raft_term current_term;
    raft_id voted_for;
    raft_index commit_index;
    raft_index last_applied;
    /* The slow checks are skipped if the following fields are unchanged. */
    raft_index prev_index, last_index;
    raft_term last_term;
    size_t n_configs, uncommitted_bytes;
    enum raft_election_role role;
};

struct raft {
    struct raft_options options;
    /* Tests set these after raft_new(), because pre-vote and check quorum hide
     * errors in the basic rules. */
    bool no_pre_vote, no_check_quorum;
    struct rng rng;
    uint64_t now; /* ticks since the start: raft_tick() */

    raft_term current_term;
    raft_id voted_for;
    bool hard_state_dirty;     /* term or vote differ from the last batch */
    uint64_t hard_state_batch; /* the batch that stores term and vote */
    raft_term term_stored;     /* the last term submitted for writing */
    uint64_t term_batch;       /* the first batch that has term_stored */
    raft_index commit_stored;  /* the last submitted hard_state.commit */

    struct log log;
    struct config_history configs;
    /* Index of the last configuration that membership_committed() handled. */
    raft_index config_checked;
    bool was_member; /* this member was in a committed configuration */
    /* A later committed configuration does not include this member. */
    bool is_removed;
    raft_index commit_index;
    raft_index last_applied;

    /*
     * The snapshot that is being installed, or whose new log is not yet stable.
     */
    struct raft_snapshot *restore;
    bool is_installing; /* between raft_restore_begin() and _end() */

    enum raft_election_role role;
    raft_id leader_id;
    /* See raft_abstains(); 0: this member does not abstain. */
    raft_term abstain_term;
    bool has_history_conflict; /* see raft_has_history_conflict() */
    struct election election;
    struct detector detector;

    /* Leader: progress[i] belongs to servers[i] of the configuration. */
    struct progress *progress;
    size_t n_progress;
    struct removed *removed;
    size_t n_removed;
    uint64_t *scratch;           /* 2 * n_progress values, for quorums */
    raft_index term_first_index; /* index of this term's no-op entry */
    /* The size of the uncommitted entries; see uncommitted_bytes_max. */
    size_t uncommitted_bytes;
    unsigned heartbeat_elapsed; /* ticks since heartbeats were last due */
    bool heartbeat_due;         /* send heartbeats to all members */
    bool round_due;           /* send heartbeats to voters, for a read round */
    raft_index commit_then;   /* commit_index 1 to 2 election timeouts ago */
    raft_index commit_sample; /* commit_index at tick sampled_at */
    uint64_t sampled_at;

    /*
     * Follower: the lowest match index of all members, from the last heartbeat.
     */
    raft_index leader_min_match;
    /* Follower: the log matches that of this term's leader up to this index. */
    raft_index leader_match;
    struct reads reads;

    struct outbox outbox;
    bool ready_pending; /* between raft_get_ready() and raft_advance() */
    /* The messages that raft_get_ready() returns to the driver. */
    struct raft_message *ready_messages;
    size_t n_ready_messages;
    size_t ready_capacity;
    /*
     * How many committed entries the driver is applying; raft_advance() adds
     * this to last_applied.
     */
    size_t n_committed_out;
    raft_id *need_snapshot; /* members that need a snapshot */
    size_t n_need_snapshot;
    size_t need_snapshot_capacity;

    struct past past;
};

/* Fixed limits on work and memory; they are not configurable. */
enum {
    APPEND_ENTRIES_MAX = 16384,    /* entries in one message; see raft.h */
    COMMITTED_ENTRIES_MAX = 16384, /* in one struct raft_ready */
    COMMITTED_BYTES_MAX = 4 << 20, /* bytes of data in those entries */
    /*
     * The limit on queued messages, in addition to one response for each append
     * in flight. Further messages are dropped.
     */
    OUTBOX_MAX = 4096,
};

/* ---- raft.c -------------------------------------------------------------- */

/* The latest configuration in the log. */
const struct raft_configuration *raft_members(const struct raft *r);
/* The batch after which current_term and voted_for are on disk. */
uint64_t raft_vote_batch(const struct raft *r);
/*
 * Queue m. This fills in m.from, and m.term if it is 0. The message is sent
 * when current_term, voted_for and that batch are stable.
 */
void raft_send(struct raft *r, struct raft_message m, uint64_t batch);
/* Drop queued vote requests, before a new campaign. */
void raft_drop_vote_requests(struct raft *r);
/*
 * Add a message to this raft_get_ready(), with type, from, to and term. The
 * result is valid until the next call.
 */
struct raft_message *raft_out(struct raft *r, enum raft_message_type type,
                              raft_id to);
/* Returns true if no working member can have reached this term or index. */
bool raft_is_too_far_ahead(const struct raft *r, raft_term term,
                           raft_index index);
/* Append an entry to the log. A configuration takes effect immediately. */
void raft_append(struct raft *r, const struct raft_entry *e);

/* ---- election.c ---------------------------------------------------------- */

void election_reset_timer(struct raft *r);
/* Call this before a step that makes this member lose its leader, if it has
 * one. For cause and member, see struct raft_leader_loss. */
void election_record_loss(struct raft *r, enum raft_loss_cause cause,
                          raft_id member);
/* Become a follower in that term. leader is 0 if it is not known. */
void election_become_follower(struct raft *r, raft_term term, raft_id leader);
/*
 * Handle a message whose term is too far ahead: a member without an active
 * leader raises its own term by a bounded step.
 */
void election_converge_term(struct raft *r, raft_term term);
/* Returns false if this member would ignore its timer and TimeoutNow. */
bool election_may_campaign(const struct raft *r);
void election_tick(struct raft *r);
/* The only member of a cluster campaigns without waiting for the election
 * timer. */
void election_campaign_if_sole_voter(struct raft *r);
/* A batch is stable: count this member's own vote if it was waiting for it. */
void election_stable(struct raft *r);
void election_committed(struct raft *r); /* commit_index has risen */
/* See raft_has_active_leader(). */
bool election_leader_is_active(const struct raft *r);
void election_pre_vote(struct raft *r, const struct raft_message *m);
void election_request_vote(struct raft *r, const struct raft_message *m);
void election_response(struct raft *r, const struct raft_message *m);
void election_timeout_now(struct raft *r, const struct raft_message *m);
/*
 * Called when the match_index of p has risen. Sends TIMEOUT_NOW if p is the
 * transfer target and has the whole log.
 */
void election_transfer_caught_up(struct raft *r, const struct progress *p);
/* Returns true during a leadership transfer, which rejects proposals. */
bool election_is_transferring(const struct raft *r);
/* Transfer leadership to the most up-to-date voter, or step down one election
 * timeout later. */
void election_step_down(struct raft *r);

/* ---- replication.c ------------------------------------------------------- */

void replication_begin(struct raft *r);     /* this member was elected */
void replication_end(struct raft *r);       /* it has stopped leading */
void replication_configure(struct raft *r); /* the configuration changed */
/*
 * Returns NULL for an unknown id, and on any server but the leader. The
 * progress of a removed member is kept for a while.
 */
struct progress *replication_progress(const struct raft *r, raft_id id);
void replication_stable(struct raft *r);            /* a batch is stable */
raft_index replication_append_noop(struct raft *r); /* returns its index */
void replication_heartbeats(struct raft *r);
void replication_send_appends(struct raft *r);
/* Returns false if the append is malformed. */
bool replication_append_is_valid(const struct raft_message *m);
/*
 * Returns false if a well-formed append contradicts a committed entry (B2), or
 * if our log would have different checksums than the leader's after the append.
 */
bool replication_has_same_history(const struct raft *r,
                                  const struct raft_message *m);
void replication_append(struct raft *r, const struct raft_message *m);
void replication_append_response(struct raft *r, const struct raft_message *m);
void replication_heartbeat(struct raft *r, const struct raft_message *m);
void replication_heartbeat_response(struct raft *r,
                                    const struct raft_message *m);
/* The lowest match index of all members. */
raft_index replication_min_match_index(const struct raft *r);
/*
 * Check quorum (§6.2): returns true if this member has received messages from a
 * quorum within an election timeout.
 */
bool replication_quorum_is_active(const struct raft *r);
/* Adds the voters to loss->inactive that do not count for that quorum. */
void replication_list_inactive(const struct raft *r,
                               struct raft_leader_loss *loss);
/* Has that member sent a message within an election timeout? */
bool replication_is_recent(const struct raft *r, const struct progress *p);
/*
 * Has a quorum of active members synced the entry at index? A member that waits
 * for a snapshot counts too: it can vote, and it may need a leader with a
 * working disk to get that snapshot.
 */
bool replication_quorum_can_sync(const struct raft *r, raft_index index);
/*
 * The active voter with the highest match index, except this member and voters
 * that are being removed. Voters that can campaign come first. Returns NULL if
 * there is none.
 */
const struct progress *replication_choose_transferee(const struct raft *r);
/*
 * Leader: raise commit_index to the last entry that a quorum has synced, if
 * that entry may be committed.
 */
void replication_commit(struct raft *r);
/* The only function that changes commit_index. Lower values have no effect. */
void replication_commit_to(struct raft *r, raft_index index);

/* ---- membership.c -------------------------------------------------------- */

void membership_committed(struct raft *r); /* commit_index has risen */
/*
 * On a leader: append the next entry of a membership change, or step down after
 * this member was removed. Called by each raft_get_ready().
 */
void membership_continue_change(struct raft *r);
/* Keep replicating for a while to a member that was removed. Takes over p. */
void membership_add_removed(struct raft *r, struct progress *p);
void membership_release_removed(struct raft *r);
struct progress *membership_find_removed(const struct raft *r, raft_id id);
/*
 * Handle another member's report that its committed configuration, at index,
 * does not include this member.
 */
void membership_removal_reported(struct raft *r, raft_index index);

/* ---- snapshot.c ---------------------------------------------------------- */

/* Leader: that member needs a snapshot; list it in raft_ready.snapshots. */
void snapshot_request(struct raft *r, struct progress *p);
/* At startup, redo a restore that a crash interrupted. */
void snapshot_start(struct raft *r, const struct raft_start *start);
void snapshot_stable(struct raft *r); /* a batch is stable */
void snapshot_release(struct raft *r);
/* True from raft_restore_begin() until the restored log is stable. */
bool snapshot_is_restoring(const struct raft *r);

/* ---- read.c -------------------------------------------------------------- */

void read_release(struct reads *reads);
/* Leader: queue a request for a read index, its own or another member's. */
void read_index_add(struct raft *r, raft_id from, uint64_t context);
void read_forward(struct raft *r,
                  uint64_t context); /* follower: forward to the leader */
void read_begin_round(struct raft *r);
/* Leader: respond to the requests whose round a quorum has confirmed. */
void read_confirm(struct raft *r);
void read_tick(struct raft *r);
void read_fail_all(struct raft *r); /* the leader has changed */
void read_index_request(struct raft *r, const struct raft_message *m);
void read_index_response(struct raft *r, const struct raft_message *m);

/* ---- history.c ----------------------------------------------------------- */

/*
 * Add the index, term and checksum of a committed entry to an outgoing message,
 * if its type carries them.
 */
void history_add_entry(const struct raft *r, struct raft_message *m);
/*
 * Returns false if the message shows that the sender has a different committed
 * history; the message must then be dropped. If it proves a conflict, this
 * member stops, or tells the sender to stop.
 */
bool history_check(struct raft *r, const struct raft_message *m);
/* A message has shown that the current term has two leaders. */
void history_report_two_leaders(struct raft *r);
/* Record a history conflict: this member stops taking part in the cluster. */
void history_set_conflict(struct raft *r);

/* ---- check.c ------------------------------------------------------------- */

void check_all(struct raft *r);

#endif
