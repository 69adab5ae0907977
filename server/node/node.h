/*
 * node.h - one member: it drives the Raft core and the applier, and completes
 * the requests that wait for them.
 *
 *     inputs    node_tick(), node_step(), node_stable(), node_persisted(),
 *               node_on_forward…(), node_propose(), node_read()
 *     round     node_round(): start reads, write, send, apply, complete
 *     effects   struct node_env: log thread, peers, state thread, clock
 *
 * All effects go through struct node_env, so a simulator runs the same code.
 * Main thread.
 *
 * The caller embeds request structs in its own memory, which must stay valid
 * until done() was called or the request was cancelled. done() is called
 * exactly once, and never from inside the function that started the request.
 */
#ifndef PAWL_NODE_H
#define PAWL_NODE_H

#include <sys/queue.h>
#define uthash_fatal(text) abort()
#include <uthash.h>

#include "command.pb-c.h"
#include "peer.pb-c.h"
#include "proto/base/budget.h"
#include "raft/raft.h"
#include "server/base/ram.h"
#include "server/base/task.h"
#include "server/state/applier.h"

struct node;

/* The inputs of a node, for a simulator that checks them. The context is that
 * of struct node_env. */
struct node_observer {
    void (*stepped)(void *context, const struct raft_message *m,
                    enum raft_status st);
    void (*restoring)(void *context,
                      enum raft_status st); /* result of raft_restore_begin() */
    /* Both before the node handles it. */
    void (*stable)(void *context, uint64_t batch);
    void (*persisted)(void *context, raft_index index);
    /* A command got its number: see node_propose(). */
    void (*proposed)(void *context, uint64_t request);
};

struct node_env {
    void *context;
    const struct node_observer *observer; /* NULL: none */
    uint64_t (*now_ms)(void *context);    /* monotonic */
    /* The same clock, including the time in which the machine was suspended:
     * leases and elections at other members continue then. NULL: use now_ms. */
    uint64_t (*boot_ms)(void *context);
    /* The wall clock, in seconds since 1970. It is recorded, and decides
     * nothing. NULL: there is none. */
    uint32_t (*wall_s)(void *context);
    /* rd.batch is not 0; node_stable() follows when it is synced. */
    void (*log_append)(void *context, const struct raft_ready *rd);
    void (*log_compact)(void *context, raft_index index,
                        const struct raft_configuration *configuration);
    void (*send)(void *context, const struct raft_message *messages, size_t n);
    /*
     * Forward a request to the leader; item is borrowed. If it certainly was
     * not sent, node_on_forward_unsent() follows, maybe from inside this call.
     * If it is lost on the way, nothing follows.
     */
    void (*forward)(void *context, raft_id to,
                    const Pawl__Peer__V1__Forward *item);
    void (*forward_reply)(void *context, raft_id to,
                          const Pawl__Peer__V1__ForwardResult *item);
    /* c is given away; node_persisted() follows when it is written. */
    void (*state_write)(void *context, struct changeset *c);
    /*
     * Leader: these members need a snapshot; node_snapshot_sent() follows, not
     * from inside this call. NULL: snapshots are not supported, and the log
     * keeps what a member needs.
     */
    void (*snapshots)(void *context, const raft_id *members, size_t n);
    /*
     * A snapshot of entry from or a later one is requested, perhaps repeatedly:
     * by a member that lost its state, or by a leader that cannot send one
     * itself. False: this member cannot send one. May be NULL.
     */
    bool (*snapshot_requested)(void *context, raft_id to, raft_index from);
    /* The response to node_delegate_snapshot(). installed: the index of the
     * snapshot; 0: the transfer is in progress. May be NULL. */
    void (*snapshot_delegated)(void *context, raft_id to, raft_index installed);
    /* The member list, at start and when a new one is applied. Borrowed. */
    void (*members)(void *context, const struct member *members, size_t n);
    /* An id that no member ever had, for a new member with these peer URLs. */
    raft_id (*new_member_id)(void *context, char *const *peer_urls, size_t n);
    /* The state of this member differs from that of a majority: it must not
     * serve requests any more. May be NULL. */
    void (*diverged)(void *context, raft_index index);
    /* The highest level that another member supports; 0: it is not connected.
     * May be NULL. */
    unsigned (*member_level)(void *context, raft_id id);
    /* The cluster has this level, which is above the first, and supported.
     * Called before state.db gets data of that level. May be NULL. */
    void (*level_reached)(void *context, unsigned level);
};

struct node_config {
    const struct release *release; /* borrowed */
    raft_id id;
    uint64_t incarnation; /* another number at each start; never 0 */
    uint64_t seed;
    unsigned tick_ms;
    unsigned heartbeat_ms, election_ms; /* multiples of tick_ms */
    unsigned request_timeout_ms;
    unsigned disk_stall_elections; /* a leader whose disk syncs nothing for this
                                      many election timeouts loses its
                                      leadership (F8); 0: never */
    unsigned lease_ms; /* length of the leader's read lease; 0: no lease, each
                          read asks a quorum */
    size_t round_work_max; /* the allowance of a round: task.h */
    /* Bulk proposals stay QUEUED while so many bytes of them are in progress.
     */
    size_t bulk_bytes_max;
    /* Of clients; borrowed. For the lease requests that it forwards, another
     * member has a share like a client's address. NULL: no limit. */
    struct budget *memory;
    /* Automatic compaction: how long, or how many revisions, history is kept.
     * Both 0: there is none. */
    uint64_t compact_keep_ms;
    int64_t compact_keep_revisions;
    /* Kept when the log is compacted, for slow followers: whichever is less. */
    size_t log_keep_entries, log_keep_bytes;
    size_t log_retained_bytes; /* kept besides, while a snapshot is sent */
    size_t inflight_bytes_max; /* see struct raft_config */
    /* While so many bytes of changes wait for state.db, no entry is applied. */
    size_t unwritten_bytes_max;
    /* While so many bytes of entries are not applied, the log does not grow. */
    size_t unapplied_bytes_max;
    size_t
        state_bytes_max; /* so many bytes of changes go to state.db at once */
    size_t cache_bytes_max;      /* for long values: see kv/cache.h */
    uint64_t memory_quota_bytes; /* see node_memory(); 0: none */
    uint64_t slow_apply_ms;      /* see node_check_apply_time(); 0: no limit */
};

/*
 * tick 50 ms, heartbeat 100 ms, election 1000 ms; requests: 5 s + 2 election
 * timeouts; disk stall: 5 election timeouts; no read lease; round_work_max
 * 2000, which takes 1 to 3 ms; log: 5000 entries; the bounds of a machine with
 * plenty of memory.
 */
void node_config_defaults(struct node_config *c);
/* Set all fields that are bounds in bytes, except memory_quota_bytes. */
void node_config_set_bounds(struct node_config *c, const struct ram_plan *p);

/* applier is borrowed, and has the state of state.db. start: see raft_new(). */
struct node *node_new(const struct node_config *config,
                      const struct node_env *env,
                      const struct raft_start *start, struct applier *applier);
void node_free(struct node *n);

/* ---- inputs -------------------------------------------------------------- */

void node_tick(struct node *n); /* every tick_ms */
enum raft_status node_step(struct node *n, const struct raft_message *m);
void node_stable(struct node *n, uint64_t batch);
void node_persisted(struct node *n, raft_index index);
/* The newest entry whose changes state.db certainly has. */
raft_index node_state_index(const struct node *n);
/* Size of the changes that are not yet given to state_write(). */
size_t node_unwritten_bytes(const struct node *n);
/* About what the files will still grow by for the entries so far. */
uint64_t node_expected_disk_bytes(const struct node *n);
/* A low disk is one reason for node_set_out_of_space(). Besides, the node then
 * keeps few changes unwritten, and compacts its log at each chance. */
void node_set_disk_low(struct node *n, bool is_low);
/* True if entries or bulk proposals wait for a write of state.db that has taken
 * longer than a request may. */
bool node_state_is_stuck(const struct node *n);
/* Since the log or the state was lost, this member has not yet applied all that
 * it may have applied before. */
bool node_is_recovering(const struct node *n);
/* The connection to this member was lost. If it is the leader, it may be
 * dead. */
void node_link_lost(struct node *n, raft_id id);
void node_on_forward(struct node *n, raft_id from,
                     const Pawl__Peer__V1__Forward *item);
void node_on_forward_result(struct node *n,
                            const Pawl__Peer__V1__ForwardResult *item);
/* The request with this number and term certainly was not received. The next
 * tick tries again. */
void node_on_forward_unsent(struct node *n, uint64_t request, raft_term term);

/*
 * Set whether this member's disk is (nearly) full. While it is, the other
 * members are informed, and a leader transfers leadership to a voter with free
 * space, if there is one.
 *
 * A leader rejects writes that need space (ST_NO_SPACE) if its own disk is
 * full, or if so many voters have full disks that the others are no quorum.
 * Deletes, revokes, member changes and reads are still possible.
 */
void node_set_out_of_space(struct node *n, bool out_of_space);
/* Did this voter report a full disk within the last seconds? Also for the own
 * id, with any role. */
bool node_member_is_full(const struct node *n, raft_id id);

/* The data in memory, and the lowest quota that a voter has for it. While it
 * is full, a leader rejects commands that add data (ST_NO_SPACE). */
struct node_memory {
    uint64_t used_bytes;
    uint64_t quota_bytes;     /* 0: none */
    raft_id member;           /* with that quota */
    uint64_t own_quota_bytes; /* that of a learner may be lower; 0: none */
    bool is_full; /* from the quota on, until 5 % of it are free again */
};
struct node_memory node_memory(const struct node *n);
/* If it is full: the figures and what to do, in the arena. Else NULL. */
const char *node_memory_problem(const struct node *n, struct arena *arena);

/* Does this member vote, by the newest configuration in the log? */
bool node_is_voter(const struct node *n, raft_id id);
/* What a member that does not vote lacks for the data that the voters accept.
 * Also for the own id. A voter lacks nothing: its limits refuse writes. */
enum node_shortage { NODE_LACKS_NOTHING, NODE_LACKS_MEMORY, NODE_LACKS_SPACE };
enum node_shortage node_learner_shortage(const struct node *n, raft_id id);

/*
 * One round: once per pass of the main loop, after all inputs. Its work is
 * limited to a few milliseconds. True: more work is left, so the next round
 * must not wait for input.
 */
bool node_round(struct node *n);
/* Give all applied changes to the state thread now (at shutdown). */
void node_flush_state(struct node *n);

/* ---- writes -------------------------------------------------------------- */

/*
 * The states of a proposal. They decide whether it may be proposed again.
 *
 *     QUEUED
 *        |
 *        v  proposed, or forwarded
 *     WAITING ----------------------> SENT -----------------> UNKNOWN
 *        ^                            |       a snapshot
 *        +----------------------------+       was installed
 *           rejected, not sent, or lost
 *
 * QUEUED    A bulk proposal waits for earlier ones of its writer, and writers
 *           take turns. Others begin as WAITING.
 * WAITING   It is certain that no member will apply it: it may be proposed.
 * SENT      In one term. It may be applied until an entry of a later term is:
 *           terms only rise along the log, so then it was lost.
 * UNKNOWN   The snapshot may contain it, or the first entry of its joint change
 *           was applied. It is never proposed again.
 *
 * Every state ends with done() or node_cancel_proposal().
 */
enum proposal_state {
    PROPOSAL_QUEUED,
    PROPOSAL_WAITING,
    PROPOSAL_SENT,
    PROPOSAL_UNKNOWN,
};

/*
 * A change to the state machine. It is proposed here or forwarded to the
 * leader. It is proposed again when it certainly was not applied, so a change
 * of leader costs the caller only time.
 *
 * done: with a result, st is the outcome of the command; result is valid during
 * the call. With result NULL, the change was not seen to be applied. After
 * ST_TIMEOUT… it may have been applied, or be applied later; after
 * ST_NO_LEADER, ST_TOO_MANY_REQUESTS, ST_NOT_CAUGHT_UP (this member needs a
 * snapshot, or its disk hangs), ST_REQUEST_TOO_LARGE (the command exceeds
 * RAFT_ENTRY_BYTES_MAX), ST_NOT_UPGRADED (node_may_use_level()) and ST_STOPPED
 * it certainly is not. p is the caller's again.
 */
struct node_proposal {
    TAILQ_ENTRY(node_proposal) link;
    uint64_t request;
    enum proposal_state state;
    raft_term term;       /* SENT: sent in this term */
    bool no_deadline;     /* it may be WAITING forever; else: */
    uint64_t deadline_ms; /* it ends then, in any state */
    uint64_t give_up_ms;  /* set by the caller; 0: none. If it is WAITING then,
                             it ends with ST_NO_LEADER */
    uint64_t lost_ms;     /* with no_deadline: SENT ends then */
    bool is_bulk;         /* set by the caller: others may overtake it */
    size_t cost;          /* set by the caller with is_bulk: command_cost() */
    const void *writer;   /* the same: any address that identifies it */
    TAILQ_ENTRY(node_proposal) writer_link; /* QUEUED */
    size_t bulk_bytes;   /* counted for it since it left QUEUED */
    bool is_change;      /* data is a MemberChange, not a command */
    unsigned level;      /* that the command needs; 0: it is a change */
    const uint8_t *data; /* the encoded command; valid as long as p. NULL: see
                            node_detach_proposal() */
    size_t size;
    void (*done)(struct node_proposal *p, enum status st,
                 const struct applied *result);
};

/*
 * Propose a command. Sets member, incarnation, request and level of cmd, drops
 * its unknown fields, and encodes it into the arena, which must live as long as
 * p. no_deadline: p waits for a leader forever; once sent, it ends with
 * ST_TIMEOUT if it is not applied within request_timeout_ms.
 */
void node_propose(struct node *n, struct node_proposal *p,
                  Pawl__Command__V1__Command *cmd, struct arena *arena,
                  bool no_deadline);
/*
 * A member change, in the same way. The leader checks it (membership.h); only
 * one is in progress at a time. done comes when it is applied here, or with the
 * reason why the leader rejected it. With ST_UNHEALTHY it certainly was not
 * made: the change before it did not end in time.
 */
void node_change_members(struct node *n, struct node_proposal *p,
                         Pawl__Command__V1__MemberChange *change,
                         struct arena *arena);
raft_id node_new_member_id(const struct node *n, char *const *peer_urls,
                           size_t n_peer_urls);
/* Is it the leader, and has it applied all entries of earlier terms? */
bool node_leads_and_has_applied(const struct node *n);
/* Stop waiting: done will not be called, but the change may still take
 * effect. */
void node_cancel_proposal(struct node *n, struct node_proposal *p);
/* May it be in the log, or on its way there? */
bool node_proposal_is_sent(const struct node_proposal *p);
/*
 * Move a sent proposal that has a deadline to other memory, without its data.
 * The caller has set to->done; p is the caller's again. It is not proposed
 * again: if it was lost, it ends with ST_PROPOSAL_DROPPED.
 */
void node_detach_proposal(struct node *n, struct node_proposal *p,
                          struct node_proposal *to);

/* ---- reads --------------------------------------------------------------- */

/*
 * A linearizable read. done(ST_OK) comes when the state machine has all writes
 * that were acknowledged anywhere before node_read(), and no entry is in
 * progress. Else ST_TIMEOUT, ST_NO_LEADER or ST_NOT_CAUGHT_UP.
 */
struct node_read {
    LIST_ENTRY(node_read) link;
    uint64_t deadline_ms;
    uint64_t give_up_ms; /* set by the caller; 0: none. The read ends then if
                            there is no leader */
    /* Set by the caller: done(ST_OK) comes as soon as index is known, whether
     * it is applied or not. */
    bool needs_only_index;
    raft_index index; /* the read index, if needs_only_index */
    int64_t revision; /* of node_read_revision() */
    void (*done)(struct node_read *r, enum status st);
};

void node_read(struct node *n, struct node_read *r);
/*
 * A read that needs no leader. done(ST_OK) comes when the store has reached the
 * revision, and no entry is in progress; it must not be so yet. Else
 * ST_NOT_CAUGHT_UP, after a second: another member may have it.
 */
void node_read_revision(struct node *n, struct node_read *r, int64_t revision);
void node_read_cancel(struct node_read *r);
/* Has a read index been applied since the start? */
bool node_has_caught_up(const struct node *n);

/* ---- leases: requests that need the leader's clock ----------------------- */

/*
 * Renew a lease, or get its remaining TTL. The caller sets read.give_up_ms and
 * no other field of read. done: ST_OK with the TTL in seconds; if there is no
 * such lease, 0 for a renewal, else -1. Or ST_TIMEOUT, ST_NO_LEADER.
 */
struct node_lease_query {
    LIST_ENTRY(node_lease_query) link;
    UT_hash_handle hh; /* by request number */
    struct node *node;
    struct node_read read;
    bool reading;    /* read is in progress */
    bool awaits_log; /* see LEASE_RENEWS_LATER */
    bool renew;      /* else: get the remaining TTL */
    int64_t id;
    raft_index index; /* of a renewal: its first read index; 0: none yet */
    /* For done(ST_OK): the entry that granted the leader's lease. A member that
     * lags may still have an earlier lease with the same id. */
    raft_index granted_index;
    uint64_t request;
    uint64_t deadline_ms, sent_ms;
    raft_id origin; /* the member that forwarded it; 0: this one */
    void (*done)(struct node_lease_query *q, enum status st, int64_t ttl_s,
                 int64_t granted_ttl_s);
};

void node_lease_query(struct node *n, struct node_lease_query *q);
void node_lease_cancel(struct node_lease_query *q);

/* ---- snapshots ----------------------------------------------------------- */

/* As raft_snapshot_sent(). */
void node_snapshot_sent(struct node *n, raft_id to, raft_index index, bool ok);
/* Leader: does this member need entries that the log no longer has? */
bool node_member_needs_snapshot(const struct node *n, raft_id id);
/* Leader: ask the member source to send a snapshot to the member to. If it can,
 * snapshot_delegated() of struct node_env follows. */
void node_delegate_snapshot(struct node *n, raft_id source, raft_id to);
/* Keep the log entries after index, because a member that is being sent a
 * snapshot will need them. There is an upper limit. 0: no restriction. */
void node_retain_log(struct node *n, raft_index index);
/* Is a member with this match index so close that it lacks at most half of the
 * entries that compaction keeps? */
bool node_is_nearly_caught_up(const struct node *n, raft_index match);

/* A snapshot as of this entry is being received; 0: none. Until the entry is
 * applied, writes and reads end with ST_NOT_CAUGHT_UP. */
void node_expect_snapshot(struct node *n, raft_index index);

/*
 * As raft_restore_begin(). After RAFT_OK the state thread gets no changes until
 * node_restore_end(), so a job that is queued now may put a new state.db in
 * place.
 */
enum raft_status node_restore_begin(struct node *n,
                                    const struct raft_snapshot *s);
/*
 * ok: loaded has the new state; it is exchanged with the node's applier
 * (applier_swap()). Listeners are informed, and reads continue. The
 * snapshot may contain proposals that were sent, so those are not proposed
 * again; the ones without a deadline end with ST_TIMEOUT.
 */
void node_restore_end(struct node *n, bool ok, struct applier *loaded);

/* ---- levels: server/state/level.h ---------------------------------------- */

/* Has the cluster used this level, or are all voters connected and support it?
 * Proposals are checked with it. */
bool node_may_use_level(const struct node *n, unsigned level);
/* Another member has applied an entry of this level. False: see next. */
bool node_on_cluster_level(struct node *n, unsigned level);
/* The cluster has used a level that this member does not support. It applies
 * nothing any more, and the process has to end. */
bool node_is_too_old(const struct node *n);

struct node_levels {
    unsigned supported; /* by this member */
    unsigned cluster; /* the highest known; its entry may not be applied yet */
};
struct node_levels node_levels(const struct node *n);

/* ---- leadership transfer ------------------------------------------------- */

/*
 * Transfer leadership to the active voter with free disk space that has most of
 * the log: raft_transfer(). Returns its id. 0: this member does not lead, there
 * is no such voter, or a transfer is in progress. Writes wait until it ends.
 */
raft_id node_transfer_leadership(struct node *n);
/* Is another member known as the leader? */
bool node_has_other_leader(const struct node *n);

/* ---- state --------------------------------------------------------------- */

/* Since the start of the process. */
struct node_figures {
    uint64_t leader_changes;
    uint64_t failed_proposals; /* for lack of a leader, a quorum or time */
    uint64_t fenced_writes;    /* refused: the lock had another holder */
    uint64_t slow_applies;     /* see node_check_apply_time() */
    uint64_t late_heartbeats;  /* sent after more than two intervals */
    /* Read indexes, each for a batch of reads. Slow: it had to be requested
     * again, or its reads ended before there was a leader to ask. Failed: the
     * leader changed before its response. */
    uint64_t slow_read_indexes, failed_read_indexes;
};
struct node_figures node_figures(const struct node *n);
/*
 * The state machine has just completed work that began at start_ms of
 * node_now_ms(). Count and log it if it took more than config.slow_apply_ms.
 * what and number describe it: "applying entry", 7.
 */
void node_check_apply_time(struct node *n, uint64_t start_ms, const char *what,
                           uint64_t number);
size_t node_pending_proposals(const struct node *n);
/* Leader: for how long has this member lacked entries of the log? At most one
 * tick too long. 0: it has all, or this member is not the leader. */
uint64_t node_lag_ms(const struct node *n, const struct raft_progress *p);

struct raft *node_raft(struct node *n);
struct applier *node_applier(struct node *n);
uint64_t node_now_ms(const struct node *n);
uint64_t node_boot_ms(const struct node *n); /* see struct node_env */
/* For the timed calls of lease.h. It stands still during the alarm CORRUPT. */
uint64_t node_lease_now_ms(const struct node *n);

/*
 * A listener is called after each step of an entry that changed keys; changes
 * are valid during the call. They are a whole revision if the first has sub 0
 * and applier_is_settled(), which is false before the last step. n is 0 if
 * anything may have changed, as when a snapshot was installed.
 */
#define NODE_LISTENERS_MAX 4
typedef void node_listener(void *context, const struct kv_change *changes,
                           size_t n);
void node_listen(struct node *n, node_listener *fn, void *context);
void node_unlisten(struct node *n, node_listener *fn, void *context);
/* The allowance of each round, and the tasks that node_round() runs. They must
 * be stopped before node_free(). */
struct tasks *node_tasks(struct node *n);

/*
 * fn is called after each applied entry that may have changed permissions, and
 * after an installed snapshot: before any listener, request or read gets the
 * state after it. fn NULL: no more.
 */
void node_on_permissions(struct node *n, void (*fn)(void *context),
                         void *context);

#endif
