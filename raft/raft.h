/*
 * raft.h - the Raft core: messages and ticks in, work for the driver out.
 *
 *     raft_tick(), raft_step(), raft_propose(), raft_read(),
 *     raft_transfer(), raft_propose_configuration(), raft_stable(),
 *     raft_snapshot_sent(), raft_restore_begin() and _end()   in any order
 *     raft_get_ready()  what to persist, what to send, what to apply
 *     raft_advance()    the driver has started all of it
 *
 * The driver is the code that calls the core and does its I/O. The core does no
 * I/O, reads no clock, starts no thread and keeps no globals: the same calls in
 * the same order give the same result. Time is the number of raft_tick() calls.
 *
 * The core enforces Raft's rule on persistent state (dissertation, §3.8): a
 * vote, an acknowledgement, or any message of a new term except a heartbeat
 * response stays in the core until raft_stable() confirms that the state it
 * depends on is synced. So the driver may start the disk write and send
 * rd.messages at the same time.
 *
 * Not thread-safe: a struct raft belongs to one thread. "Borrowed" pointers are
 * used during the call only. After raft_get_ready() returned true, only
 * raft_applied_only() and functions that take a const struct raft may be called
 * before raft_advance().
 *
 * The log is in memory, from the last raft_compact() on. The library aborts the
 * process if it runs out of memory, or if a caller breaks a rule of this
 * header. That is as safe as any crash, since nothing is acknowledged before it
 * is on disk. These checks do not depend on the caller's NDEBUG.
 *
 * The library has version 0.x: each minor version may change this header,
 * store/store.h and store/salvage.h, and has its own soname. Set the fields of
 * structs by name, and start from zeros or from raft_options_defaults().
 *
 * Compile and link with `pkg-config --cflags --libs pawl-raft`. Numbers such as
 * §3.6 refer to sections of Ongaro's dissertation.
 */
#ifndef RAFT_RAFT_H
#define RAFT_RAFT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif
#ifdef __GNUC__
#pragma GCC visibility push(default) /* the library exports these functions */
#endif

/* Only pawl's own build warns of a status that is discarded. */
#ifdef PAWL_OWN_BUILD
#define RAFT_NODISCARD [[nodiscard]]
#else
#define RAFT_NODISCARD
#endif

typedef uint64_t raft_id;    /* identifies a member; 0: none */
typedef uint64_t raft_term;  /* the first term is 1 */
typedef uint64_t raft_index; /* position in the log, from 1; 0: none */

enum RAFT_NODISCARD raft_status {
    RAFT_OK = 0,
    RAFT_NOT_LEADER, /* forward the request to raft_leader() */
    /*
     * A limit of the options is reached, or leadership is being transferred.
     * Retry later.
     */
    RAFT_BUSY,
    RAFT_NOT_READY, /* no leader is known */
    /*
     * The message was dropped: it is malformed, for another member, or from a
     * server that is not a member.
     */
    RAFT_BAD_MESSAGE,
    /*
     * The message was dropped: its term or index is so high that no correctly
     * working member can have reached it.
     */
    RAFT_TOO_FAR_AHEAD,
    /*
     * The message was dropped: the sender's log differs from this member's at a
     * committed entry, or at the same index and term.
     */
    RAFT_BAD_CHECKSUM,
    /*
     * The message was dropped: it comes from a second leader of the current
     * term, which is possible only after a disk was rolled back.
     */
    RAFT_TWO_LEADERS,
    RAFT_BAD_MEMBER, /* no such voter */
    /*
     * The last membership change is not yet committed and applied. Retry later.
     */
    RAFT_CHANGE_PENDING,
    RAFT_BAD_CONFIGURATION, /* no voter, duplicate ids, malformed, no change */
    RAFT_STALE_SNAPSHOT,    /* not newer than this member's commit index */
    RAFT_BAD_SNAPSHOT,      /* contradicts committed entries, or malformed */
    RAFT_TOO_LARGE,         /* the entry would exceed RAFT_ENTRY_BYTES_MAX */
};

/*
 * The maximum size of an entry's data. An entry that a follower cannot receive
 * would block the log forever. So this is a constant, the same on every member,
 * and the driver must be able to transfer and store an entry of this size.
 */
#define RAFT_ENTRY_BYTES_MAX ((size_t)33 << 20)

/* Returns a short, constant description of the status, for logs. */
const char *raft_status_text(enum raft_status st);

/* Free memory that a library function has returned. p may be NULL. */
void raft_mem_free(void *p);

/*
 * These limits bound how far a member's term and index can be ahead of those of
 * a member that was offline for a long time. The limits allow for an election
 * every 50 ms for six years, and a million entries per second for eight years.
 * The core rejects messages and snapshots that are further ahead. Otherwise one
 * corrupt message could exhaust the range of terms, and no further election
 * would be possible.
 */
#define RAFT_TERMS_AHEAD_MAX (UINT64_C(1) << 32)
#define RAFT_ENTRIES_AHEAD_MAX (UINT64_C(1) << 48)

enum raft_election_role {
    RAFT_FOLLOWER,
    RAFT_PRE_CANDIDATE, /* sent pre-votes; its term is unchanged (§9.6) */
    RAFT_CANDIDATE,
    RAFT_LEADER,
};

/* ---- the log ------------------------------------------------------------- */

enum raft_entry_type {
    RAFT_ENTRY_COMMAND = 1, /* for the state machine */
    /* No data. It begins a term (§6.4), or tests whether a quorum can sync. */
    RAFT_ENTRY_NOOP = 2,
    RAFT_ENTRY_CONFIG = 3, /* an encoded raft_configuration */
};

struct raft_entry {
    raft_index index;
    raft_term term;
    enum raft_entry_type type;
    size_t size;         /* bytes in data */
    const uint8_t *data; /* NULL if size is 0 */
    /*
     * The checksum of the log up to this entry. The core sets it when it
     * appends the entry, and ignores the value passed in.
     */
    uint64_t checksum;
};

/*
 * The checksum of entry e, if the entry before it has the checksum `before`; 0
 * is the value before entry 1. So an entry has the same checksum on every
 * member, and one correct checksum confirms all entries up to it.
 */
uint64_t raft_entry_checksum(uint64_t before, const struct raft_entry *e);

/* Persistent state: must be synced before a message that depends on it is sent.
 * Written as one record (§3.8). */
struct raft_hard_state {
    raft_term term;
    raft_id voted_for; /* 0: no vote in this term */
    /*
     * A lower bound on the commit index, so that a restarted member can apply
     * entries. A change of this field alone never requires a sync.
     */
    raft_index commit;
};

/* ---- the configuration (membership), carried by the log ------------------ */

/*
 * The last three roles occur in joint configurations only (§4.3), which the
 * core enters and leaves automatically. They determine in which of the two
 * majorities a server counts.
 *
 *                         counts in the old   in the new   becomes
 *     RAFT_LEARNER              no                no       learner
 *     RAFT_VOTER                yes               yes      voter
 *     RAFT_VOTER_JOINING        no                yes      voter
 *     RAFT_VOTER_LEAVING        yes               no       removed
 *     RAFT_VOTER_DEMOTING       yes               no       learner
 */
enum raft_server_role {
    RAFT_LEARNER = 0, /* receives the log; does not vote or campaign */
    RAFT_VOTER = 1,
    RAFT_VOTER_JOINING = 2,
    RAFT_VOTER_LEAVING = 3,
    RAFT_VOTER_DEMOTING = 4,
};

struct raft_server {
    raft_id id;
    enum raft_server_role role;
};

struct raft_configuration {
    struct raft_server *servers; /* ascending by id, no duplicates */
    size_t n_servers;
    uint8_t *extra; /* opaque driver data, such as names and addresses */
    size_t extra_size;
};

/*
 * Encode c as the data of a RAFT_ENTRY_CONFIG. The caller frees the result with
 * raft_mem_free(); *size gets its length in bytes. Equal configurations have
 * equal encodings on all machines.
 */
uint8_t *raft_configuration_encode(const struct raft_configuration *c,
                                   size_t *size);
/*
 * Decode data, which is copied. On success the caller releases *c. Returns
 * false, with *c empty, if data is malformed.
 */
bool raft_configuration_decode(struct raft_configuration *c,
                               const uint8_t *data, size_t size);
void raft_configuration_release(struct raft_configuration *c);

bool raft_configuration_is_joint(const struct raft_configuration *c);
/* Are these n ids a quorum of the voters? A joint configuration needs both
 * majorities. */
bool raft_configuration_is_quorum(const struct raft_configuration *c,
                                  const raft_id *ids, size_t n);

/* ---- snapshots ----------------------------------------------------------- */

/* Describes a copy of the state machine. The driver transfers the data itself;
 * it does not go through the core. */
struct raft_snapshot {
    raft_index index; /* the last entry that it includes */
    raft_term term;   /* the term of that entry */
    /* The configuration as of index: see raft_configuration_at(). */
    struct raft_configuration configuration;
    uint64_t checksum; /* the checksum of the entry at index */
};

/* ---- messages ------------------------------------------------------------ */

/*
 * The fields that each message type uses, in addition to from, to and term:
 *
 * PRE_VOTE, REQUEST_VOTE     log_index, log_term: the candidate's last synced
 *                            entry. The term of a PRE_VOTE is the one that the
 *                            candidate would start.
 * ..._VOTE_RESPONSE          reject. The response that grants a PRE_VOTE has
 *                            the candidate's term, a rejection the voter's.
 *                            log_index of a rejection: 0, or the index of a
 *                            committed configuration without the candidate,
 *                            which has been removed
 * APPEND_ENTRIES             log_index, log_term: the entry before entries
 *                            (prev_log_*); commit: leader_commit; entries;
 *                            checksum: of the last of them, or of the entry at
 *                            log_index if there is none
 * APPEND_ENTRIES_RESPONSE    ok: log_index = match index. reject: log_index =
 *                            the rejected prev_log_index; reject_hint,
 *                            log_term: the last entry of the follower that may
 *                            match (the optimization at the end of §3.5)
 * HEARTBEAT                  commit: min(match, leader's commit_index);
 *                            context: newest read round; log_index: lowest
 *                            match index of all members (see
 *                            raft_min_match_index())
 * HEARTBEAT_RESPONSE         context: that of the heartbeat; reject: the sender
 *                            cannot campaign now, but the response counts
 * TIMEOUT_NOW                (leadership transfer: campaign now, §3.10)
 * READ_INDEX                 context: chosen by the sender
 * READ_INDEX_RESPONSE        context: that of the request; log_index: the read
 *                            index; reject: not confirmed, send another request
 * HISTORY_CONFLICT           (the leader is missing an entry that the receiver
 *                            has committed: see raft_has_history_conflict())
 *
 * In HEARTBEAT_RESPONSE, READ_INDEX and a successful APPEND_ENTRIES_RESPONSE,
 * commit is the sender's commit index. In these and in HEARTBEAT, log_term and
 * checksum are those of the entry at commit, or 0 if it is compacted.
 */
enum raft_message_type {
    RAFT_PRE_VOTE = 1,
    RAFT_PRE_VOTE_RESPONSE,
    RAFT_REQUEST_VOTE,
    RAFT_REQUEST_VOTE_RESPONSE,
    RAFT_APPEND_ENTRIES,
    RAFT_APPEND_ENTRIES_RESPONSE,
    RAFT_HEARTBEAT,
    RAFT_HEARTBEAT_RESPONSE,
    RAFT_TIMEOUT_NOW,
    RAFT_READ_INDEX,
    RAFT_READ_INDEX_RESPONSE,
    RAFT_HISTORY_CONFLICT,
};

struct raft_message {
    enum raft_message_type type;
    raft_id from, to;
    raft_term term;
    /*
     * The meaning of this and the following fields depends on the type; see the
     * table above enum raft_message_type.
     */
    raft_index log_index;
    raft_term log_term;
    raft_index commit;
    raft_index reject_hint;
    uint64_t context;
    uint64_t checksum;
    bool reject;
    size_t n_entries;
    const struct raft_entry *entries;
};

/*
 * The wire format of a message. All numbers are little-endian.
 *
 *     offset  bytes
 *        0      1    version of the format: 1
 *        1      1    type
 *        2      1    flags: 1 is reject
 *        3    9 * 8  from, to, term, log_index, log_term, commit, reject_hint,
 *                    context, checksum
 *       75      4    n_entries
 *       79           the entries; their indexes count from log_index + 1
 *
 *     an entry:  8 term | 1 type | 4 size | data
 *
 * The transport must delimit the messages and authenticate their senders. It
 * may lose, duplicate and reorder them.
 *
 * The decoder rejects an unknown version, type or flag. A later release adds a
 * field with a new version, and uses that only for messages in which the field
 * is not 0. So members of different releases work together until the driver
 * turns on a feature that needs the field.
 */
size_t raft_message_size(const struct raft_message *m);
/* Write the raft_message_size(m) bytes of a message of the core to out. */
void raft_message_encode(const struct raft_message *m, uint8_t *out);
/*
 * Decode one message of exactly size bytes, which may be untrusted input. On
 * success the caller releases *m; the data of its entries is not copied, and
 * points into data. Returns false, with *m empty, if data is malformed or has
 * more than 16,384 entries, which the core never sends. raft_step() checks the
 * meaning of the fields.
 */
bool raft_message_decode(struct raft_message *m, const uint8_t *data,
                         size_t size);
void raft_message_release(struct raft_message *m); /* m may be empty */

/* ---- creation and destruction -------------------------------------------- */

struct raft; /* opaque */

struct raft_options {
    raft_id id;
    /*
     * The seed for random election timeouts. It must differ for each member and
     * each start.
     */
    uint64_t seed;
    unsigned election_ticks;  /* timeouts are random in [n, 2n) */
    unsigned heartbeat_ticks; /* < election_ticks */
    /*
     * A follower treats a leader that has been unresponsive for this many ticks
     * as unreachable: see raft_report_unreachable(). This timeout grows
     * automatically on a link that has shown longer idle times, up to
     * election_ticks. It must exceed heartbeat_ticks; three times that is a
     * good value if the transport lets heartbeats overtake appends. 0 turns
     * this off.
     */
    unsigned suspect_ticks;
    /*
     * The maximum bytes of entry data in one APPEND_ENTRIES; a larger entry is
     * sent alone. The encoding adds to this: see raft_message_size().
     */
    size_t append_bytes_max;
    /* The maximum number of appends in flight to each follower. */
    size_t inflight_messages_max;
    /* The maximum bytes of entry data in those appends. */
    size_t inflight_bytes_max;
    /* Above this many uncommitted bytes, proposals get RAFT_BUSY. */
    size_t uncommitted_bytes_max;
    /*
     * A leader whose disk has confirmed no write for this many ticks transfers
     * leadership as soon as a quorum of members shows that it can sync entries;
     * until then it remains the leader. It does not campaign until its disk
     * confirms a write again. A member whose vote was slow to sync delays its
     * next campaign by that time, but by at most this many ticks. 0 turns both
     * off.
     */
    unsigned disk_stall_ticks;
    /*
     * If true, raft_get_ready() returns a committed entry without waiting until
     * this member has synced it, so a slow local disk does not delay the state
     * machine. The driver must then keep the effects of an entry off its disk
     * until raft_stable_index() has reached that entry. Otherwise a crash could
     * leave a state machine that is ahead of the log.
     */
    bool apply_before_sync;
};

/*
 * Set the values for production: an election after 10 ticks, a heartbeat every
 * tick; appends of 1 MiB; 256 appends or 16 MiB in flight; 64 MiB uncommitted;
 * suspect_ticks, disk_stall_ticks and apply_before_sync off.
 */
void raft_options_defaults(struct raft_options *o);

/*
 * The persistent state with which a member starts. entries are contiguous and
 * start at first_prev_index + 1. All pointers are borrowed for the call.
 *
 * An initial member starts with one entry: a RAFT_ENTRY_CONFIG at index 1 of
 * term 1, identical on all initial members, and hard_state {1, 0, 1}. A server
 * that is added later starts with all fields zero, and gets that entry or a
 * snapshot from the leader.
 */
struct raft_start {
    struct raft_hard_state hard_state;
    raft_index first_prev_index; /* the last compacted entry; 0: none */
    raft_term first_prev_term;
    uint64_t first_prev_checksum;
    /* The configuration as of first_prev_index; NULL if that index is 0. */
    const struct raft_configuration *configuration;
    const struct raft_entry *entries;
    size_t n_entries;
    /*
     * The last entry that the state machine has applied. If this index is below
     * first_prev_index, see raft_needs_snapshot().
     */
    raft_index last_applied;
    /*
     * The last snapshot that was installed in the state machine; NULL: none.
     * After a crash between its installation and the disk work of
     * raft_restore_end() the log ends before the snapshot; then the core
     * repeats that work. Its index is <= last_applied. A snapshot that this
     * member has made itself may be passed too, and has no effect.
     */
    const struct raft_snapshot *snapshot;
    /*
     * The term in which this member restarted after losing the tail of its log,
     * or 0 if that never happened. It is higher than any term in which the
     * member had sent a message. The driver passes it at every later start. See
     * raft_abstains().
     */
    raft_term abstain_term;
};

/*
 * Create a member; never returns NULL. options and start are copied. The member
 * starts as a follower. If it is the only server, it does not wait for the
 * election timer: it campaigns in raft_get_ready() as soon as all entries that
 * it knows to be committed are applied.
 */
struct raft *raft_new(const struct raft_options *options,
                      const struct raft_start *start);
void raft_free(struct raft *r); /* r may be NULL */

/* ---- input --------------------------------------------------------------- */

/*
 * Advance the core's clock by one tick. The call may come late, and a process
 * that was stopped need not catch up on missed ticks.
 */
void raft_tick(struct raft *r);

/*
 * Handle a received message. m is borrowed, with its entries and their data.
 * Requests for votes, appends and heartbeats are accepted from servers that are
 * not in this member's configuration, which may be older than theirs (§4.1).
 *
 * RAFT_BAD_MESSAGE, RAFT_TOO_FAR_AHEAD, RAFT_BAD_CHECKSUM, RAFT_TWO_LEADERS
 *     the message was dropped; the driver should log it
 */
enum raft_status raft_step(struct raft *r, const struct raft_message *m);

/*
 * Append a command to the log and start replicating it. Leader only.
 *
 * data is copied. *index gets the index of the entry; its term is
 * raft_current_term(). The command is committed when raft_get_ready() returns
 * an entry with that index and that term. If it returns an entry of another
 * term at that index, the command is lost. A command larger than
 * uncommitted_bytes_max is accepted when no other is uncommitted.
 *
 * RAFT_NOT_LEADER, RAFT_TOO_LARGE, RAFT_BUSY: nothing was appended, *index is
 * untouched
 */
enum raft_status raft_propose(struct raft *r, const void *data, size_t size,
                              raft_index *index);

/*
 * Request a read index (§6.4) for linearizable reads. The result comes later in
 * rd.reads, with the same context. Works on any member: a follower forwards the
 * request to its leader. One request can serve any number of reads that arrived
 * before it.
 *
 * context must be unique, also across restarts of this member: the leader may
 * still respond to requests from before a restart.
 *
 * RAFT_OK         there will be one result: ok = false after one election
 *                 timeout at the latest (on a follower: two), or when the
 *                 leader changes. Then send another request
 * RAFT_NOT_READY  no leader is known
 */
enum raft_status raft_read(struct raft *r, uint64_t context);

/*
 * Report that the connection to a member was lost.
 *
 * If that member is this follower's leader, the follower campaigns after a
 * random delay of up to half of suspect_ticks, or up to half an election
 * timeout if suspect_ticks is 0. This does not disturb a leader that is still
 * active: the pre-vote fails, since the other members receive its heartbeats.
 * For one election timeout, a campaign that the responses of a quorum have not
 * decided, as after a split vote, is retried after the same short delay. A
 * later message of the leader cancels all this, so report the loss again after
 * its last message.
 *
 * On the leader: the member may have restarted with a disk that lost a
 * confirmed write. So match_index is forgotten, and the member is probed again.
 * If it is missing entries and acknowledges none in the next three election
 * timeouts, its responses to heartbeats no longer count for check quorum.
 */
void raft_report_unreachable(struct raft *r, raft_id id);
/*
 * Report that part of a large message has arrived from a member. If that member
 * is the leader and its heartbeat is overdue, this counts as a heartbeat,
 * because a link that is saturated with entries also drops heartbeat packets.
 */
void raft_report_receiving(struct raft *r, raft_id id);
/*
 * Report the start or the end of a stall that the core cannot see, such as a
 * read of the state machine that hangs. It has the effects that are described
 * at disk_stall_ticks. A sole voter ignores it, as no other member could lead.
 */
void raft_report_disk_stall(struct raft *r, bool is_stalled);

/*
 * Transfer leadership to a voter (§3.10). Proposals get RAFT_BUSY until the
 * other member leads, or one election timeout has passed. For slow disks, that
 * time is extended by four times as long as the pending entries take to commit,
 * but at most by twice disk_stall_ticks. It is not extended for an unresponsive
 * member that lacks entries.
 *
 * RAFT_OK          the transfer has started, or `to` leads already
 * RAFT_NOT_LEADER
 * RAFT_BAD_MEMBER  `to` is not a voter, or is being removed or demoted
 * RAFT_BUSY        leadership is being transferred to another member
 */
enum raft_status raft_transfer(struct raft *r, raft_id to);

/*
 * Change the membership. Leader only. target has all members after the change,
 * voters and learners; it is copied. A configuration is used as soon as it is
 * in the log (§4.1); it is final when raft_get_ready() returns it as committed.
 *
 * If at most one server gains or loses its vote, the change is one entry.
 * Otherwise it is two (§4.3): first a joint configuration, which needs a
 * majority of the old and one of the new voters; when it is committed the core
 * appends target. Both entries have target's extra, which should also describe
 * removed members. *index gets the index of the first entry.
 *
 * A leader that has no vote in target replicates until target is committed,
 * then transfers leadership and steps down. Removed members are sent the entry
 * that removes them, if they are reachable.
 *
 * RAFT_NOT_LEADER, RAFT_BAD_CONFIGURATION, RAFT_TOO_LARGE
 * RAFT_CHANGE_PENDING  the last change is not yet committed and applied here
 * RAFT_BUSY            leadership is being transferred, or nothing of this
 *                      leader's term is committed yet
 */
enum raft_status raft_propose_configuration(
    struct raft *r, const struct raft_configuration *target, raft_index *index);

/*
 * Report that this batch (raft_ready.batch) and all before it are written and
 * synced. A batch number that is 0, or lower than one reported before, has no
 * effect.
 */
void raft_stable(struct raft *r, uint64_t batch);

/*
 * Tell the core that, according to another member, this entry is committed. If
 * this member's log has it, commit_index rises to it. This is for a member
 * without a leader that must apply these entries before another member can
 * continue. No effect if the log does not have the entry.
 */
void raft_learn_committed(struct raft *r, raft_index index, raft_term term);

/*
 * Log compaction: remove entries up to and including index from memory. The
 * state machine must have synced their effects. index is at most
 * raft_last_applied() and raft_stable_index(). Members that still need these
 * entries will need a snapshot: see raft_min_match_index().
 */
void raft_compact(struct raft *r, raft_index index);

/*
 * On a leader: report the result of sending a snapshot to a member of
 * rd.snapshots. Call it once for each time that the member was listed there.
 *
 * If ok, the member gets the entries after index. The driver need not know that
 * the snapshot has arrived: if it has not, the member rejects these entries,
 * and rd.snapshots lists it again. If not ok, it is listed again after an
 * election timeout. No effect if the member was removed, or does not need a
 * snapshot any more.
 */
void raft_snapshot_sent(struct raft *r, raft_id to, raft_index index, bool ok);

/*
 * On a follower: report that the driver has received and verified snapshot s,
 * and is going to replace the state machine with it. Until raft_restore_end()
 * no committed entries are returned, and this member does not campaign (A11). s
 * is copied.
 *
 * RAFT_STALE_SNAPSHOT  not raft_wants_snapshot(), or this member leads
 * RAFT_BAD_SNAPSHOT    s contradicts the log, or is malformed
 * RAFT_BUSY            the last restore is not yet stable
 * After an error nothing has changed.
 */
enum raft_status raft_restore_begin(struct raft *r,
                                    const struct raft_snapshot *s);
/*
 * Finish a restore. If ok, the state machine must be exactly the snapshot s of
 * raft_restore_begin(), and synced. The log restarts after s.index, which
 * counts as committed and applied; rd.restore makes the driver do the same on
 * disk. When that is stable, the leader gets an acknowledgement. But a log that
 * has that entry on disk stays as it is: then there is no rd.restore and no
 * acknowledgement. If not ok, the state machine is unchanged.
 */
void raft_restore_end(struct raft *r, bool ok);

/* ---- output -------------------------------------------------------------- */

struct raft_read_result {
    /* The id that the driver has passed with the read request. */
    uint64_t context;
    raft_index index; /* serve the read when this entry is applied */
    bool ok;          /* false: not confirmed; retry with a new context */
};

/*
 * Work for the driver. The core owns all pointers:
 * - messages with their entries, committed, reads, snapshots: valid until
 *   raft_advance()
 * - restore, entries and their data: valid until raft_stable() for this batch,
 *   even if the entries are truncated meanwhile
 */
struct raft_ready {
    /* Disk: write all of it in one transaction, in this order. */
    /*
     * The number for raft_stable(); it rises by one with each batch. 0: no disk
     * work.
     */
    uint64_t batch;
    /*
     * If not NULL, delete the stored log. It restarts after restore->index,
     * with that term and configuration.
     */
    const struct raft_snapshot *restore;
    raft_index truncate_from; /* not 0: delete entries with index >= this */
    const struct raft_entry *entries; /* append these */
    size_t n_entries;
    bool hard_state_changed; /* store hard_state */
    struct raft_hard_state hard_state;

    /* Network: send these immediately. None of them depends on this batch. */
    const struct raft_message *messages;
    size_t n_messages;

    /*
     * State machine: apply in order. A quorum has synced these entries. So has
     * this member, unless the option apply_before_sync is set.
     */
    const struct raft_entry *committed;
    size_t n_committed;

    const struct raft_read_result *reads;
    size_t n_reads;

    /* Leader: members that need a snapshot. Each is listed once, until
     * raft_snapshot_sent(). Cancel a transfer when leadership ends. */
    const raft_id *snapshots;
    size_t n_snapshots;
};

/*
 * Get the pending work. Returns false, with *rd all zero, if there is none.
 * Otherwise start all of it, and call raft_advance() before any other call.
 */
bool raft_get_ready(struct raft *r, struct raft_ready *rd);
/*
 * Call this before raft_advance() if only the first n of rd.committed were
 * applied. The next raft_get_ready() returns the others again.
 */
void raft_applied_only(struct raft *r, size_t n);
void raft_advance(struct raft *r);

/* ---- state --------------------------------------------------------------- */

enum raft_election_role raft_role(const struct raft *r);
raft_id raft_leader(const struct raft *r); /* 0: unknown */
/*
 * Returns true if this member leads, or has received a message of the leader
 * within the last election timeout.
 */
bool raft_has_active_leader(const struct raft *r);
raft_term raft_current_term(const struct raft *r);
raft_id raft_voted_for(const struct raft *r);
raft_index raft_commit_index(const struct raft *r);
raft_index raft_last_applied(const struct raft *r);
/* The oldest entry that is not compacted. */
raft_index raft_first_index(const struct raft *r);
raft_index raft_last_index(const struct raft *r);
raft_index raft_stable_index(const struct raft *r); /* the last synced entry */
/*
 * Returns NULL if the log does not contain entry i. The result is valid until
 * the next call that changes r.
 */
const struct raft_entry *raft_entry_at(const struct raft *r, raft_index i);
/*
 * The term or the checksum of entry i, which may be the last compacted entry.
 * Returns 0 if the entry is unknown.
 */
raft_term raft_term_at(const struct raft *r, raft_index i);
uint64_t raft_checksum_at(const struct raft *r, raft_index i);
/* The newest configuration in the log, committed or not (§4.1). */
const struct raft_configuration *raft_configuration_now(const struct raft *r);
/*
 * The configuration as of that entry: it belongs to a snapshot at index, or to
 * a log that is compacted up to index. raft_first_index() - 1 <= index <=
 * raft_last_index(). Valid until the next call that changes r.
 */
const struct raft_configuration *raft_configuration_at(const struct raft *r,
                                                       raft_index index);
/*
 * Returns the index of the committed configuration if id is not in it, or 0 if
 * id is a member. A member that has not yet learned of its removal has a commit
 * index below the result.
 */
raft_index raft_removal_index(const struct raft *r, raft_id id);
/*
 * Returns true if this member was removed: it is not in a committed
 * configuration, but was in an earlier one. This is final, as ids are not
 * reused. The driver must store this fact: after a restart the core can detect
 * the removal only if the log has the earlier configuration.
 */
bool raft_is_removed(const struct raft *r);
/* Leader: can that learner become a voter without risk for the quorum? It must
 * be active, and have all entries that were committed an election timeout ago.
 */
bool raft_may_promote(const struct raft *r, raft_id id);
/*
 * Returns true while the log may be missing entries that this member has
 * acknowledged. Then the member neither votes nor campaigns until an entry of
 * raft_start.abstain_term or a later term is committed in its log. The leader
 * of such a term was elected without this member, so its log has every
 * committed entry. See raft/README.md in pawl's sources.
 */
bool raft_abstains(const struct raft *r);
/*
 * Returns true once it is proven that this member has lost entries that it had
 * acknowledged, or has committed entries that its cluster has lost. Both mean
 * that a disk was rolled back. The member then drops all messages, and does not
 * campaign. The driver should stop, keep its files, and refuse to start with
 * them again, because the core does not store this fact.
 */
bool raft_has_history_conflict(const struct raft *r);
/*
 * Returns true if the state machine was lost, and the log does not start at
 * entry 1. The member votes and stores entries, since both need only the log.
 * It applies nothing and does not campaign until the driver has restored a
 * snapshot of entry raft_first_index() - 1 or a later one, from any member.
 */
bool raft_needs_snapshot(const struct raft *r);
/*
 * Returns true if a snapshot at index is useful, because this member cannot
 * reach that state by applying committed entries of its own log.
 */
bool raft_wants_snapshot(const struct raft *r, raft_index index);
/* True if this member's disk has confirmed no write for disk_stall_ticks, or
 * because of raft_report_disk_stall(). */
bool raft_disk_is_stalled(const struct raft *r);
/* True on a leader that is transferring leadership; proposals get RAFT_BUSY. */
bool raft_is_transferring(const struct raft *r);
/*
 * Returns true on a leader that has committed an entry of its own term. So it
 * knows all committed entries (§6.4).
 */
bool raft_has_committed_in_term(const struct raft *r);
/*
 * The lowest match index of all members: after log compaction up to here no
 * member needs a snapshot. A follower has it from the last heartbeat.
 */
raft_index raft_min_match_index(const struct raft *r);
/* Bytes of commands proposed here and not yet committed. */
size_t raft_uncommitted_bytes(const struct raft *r);

enum raft_progress_state {
    RAFT_PROGRESS_PROBE, /* match_index is not known: one append at a time */
    RAFT_PROGRESS_REPLICATE, /* appends are pipelined */
    RAFT_PROGRESS_SNAPSHOT,  /* needs entries that were compacted */
};

/* A leader's view of one member, for status pages and tests. */
struct raft_progress {
    raft_id id;
    enum raft_progress_state state;
    raft_index match_index, next_index;
    size_t inflight_messages;
    /*
     * The member has sent a message to this leader within the last election
     * timeout.
     */
    bool recently_active;
    /*
     * True if recently_active is, and also if the member has sent no message
     * yet, but this leader was elected within the last election timeout.
     */
    bool may_be_active;
    /*
     * The member's last heartbeat response said that it would ignore a
     * leadership transfer, for example because its disk is stalled.
     */
    bool cannot_campaign;
};
/*
 * Get the progress of servers[i] of the configuration. Returns false if this
 * member does not lead, or i is out of range.
 */
bool raft_progress_at(const struct raft *r, size_t i, struct raft_progress *p);

/* Why a follower gave up its leader, or why a leader stepped down. */
enum raft_loss_cause {
    RAFT_LOSS_NONE,        /* this member has never lost a leader */
    RAFT_LOSS_TIMEOUT,     /* follower: the leader was idle for too long */
    RAFT_LOSS_UNREACHABLE, /* follower: raft_report_unreachable() */
    /* The leader was transferring leadership to `member`. A follower knows that
     * only if it is the target. */
    RAFT_LOSS_TRANSFER,
    RAFT_LOSS_DISK_STALL,  /* leader: as TRANSFER, because its disk stalled */
    RAFT_LOSS_NOT_A_VOTER, /* leader: it was removed or demoted */
    RAFT_LOSS_HIGHER_TERM, /* `member` had a higher term; 0: it is unknown */
    RAFT_LOSS_NO_QUORUM,   /* leader: check quorum has failed (§6.2) */
    RAFT_LOSS_HISTORY_CONFLICT, /* see raft_has_history_conflict() */
};

#define RAFT_LOSS_INACTIVE_MAX 8

/* An explanation for the driver's log. No decision of the core depends on it.
 */
struct raft_leader_loss {
    enum raft_loss_cause cause;
    raft_id leader; /* the leader that was lost, which may be this member */
    raft_id member; /* see the cause */
    /* TIMEOUT: the ticks since the leader's last message, and their limit. */
    uint64_t idle_ticks, timeout_ticks;
    /* NO_QUORUM: the first of the voters that did not count as active. */
    size_t n_inactive;
    struct raft_inactive_voter {
        raft_id id;
        bool responds; /* but log entries do not reach it */
    } inactive[RAFT_LOSS_INACTIVE_MAX];
};
/* Returns the most recent loss. The result is borrowed, and describes a later
 * loss after the next call that changes r. */
const struct raft_leader_loss *raft_last_leader_loss(const struct raft *r);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif
#ifdef __cplusplus
}
#endif

#endif
