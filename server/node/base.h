/*
 * base.h - what every part of a node is built on: the settings, the callbacks
 * for side effects (struct node_env), the Raft core, the applier and the clock.
 * Code outside this folder includes node.h. Main thread.
 */
#ifndef PAWL_NODE_BASE_H
#define PAWL_NODE_BASE_H

#include "command.pb-c.h"
#include "peer.pb-c.h"
#include "proto/base/budget.h"
#include "raft/raft.h"
#include "server/base/task.h"
#include "server/state/applier.h"

struct node;

/* These callbacks show the inputs of a node to a simulator that checks them.
 * Their context is that of struct node_env. */
struct node_observer {
    void (*stepped)(void *context, const struct raft_message *m,
                    enum raft_status st);
    /* st is the result of raft_restore_begin(). */
    void (*restoring)(void *context, enum raft_status st);
    /* These two are called before the node handles the event. */
    void (*stable)(void *context, uint64_t batch);
    void (*persisted)(void *context, raft_index index);
    /* node_propose() has given a command its request number. */
    void (*proposed)(void *context, uint64_t request);
    /* The last step of e is applied. May be NULL. */
    void (*applied)(void *context, const struct raft_entry *e,
                    const struct apply_result *result);
};

/* All side effects of a node go through these callbacks, so the simulator runs
 * the same code as pawld. */
struct node_env {
    void *context;
    const struct node_observer *observer; /* may be NULL */
    uint64_t (*now_ms)(void *context);    /* a monotonic clock */
    /*
     * A monotonic clock that also runs while the machine is suspended, because
     * leases and election timeouts keep running on other members. If NULL,
     * now_ms is used.
     */
    uint64_t (*boot_ms)(void *context);
    /* The CPU time of this thread, for log lines. May be NULL. */
    uint64_t (*cpu_ms)(void *context);
    /* The wall clock, in seconds since 1970. Its time is recorded in the log,
     * but no decision depends on it. May be NULL. */
    uint32_t (*wall_s)(void *context);
    /* Write rd->batch, which is not 0. node_stable() follows when the batch is
     * synced. */
    void (*log_append)(void *context, const struct raft_ready *rd);
    void (*log_compact)(void *context, raft_index index,
                        const struct raft_configuration *configuration);
    void (*send)(void *context, const struct raft_message *messages, size_t n);
    /*
     * Send a request to another member; item is borrowed. If the item certainly
     * was not sent, node_on_forward_unsent() follows, maybe from inside this
     * call. If the item is lost on the way, nothing follows.
     */
    void (*forward)(void *context, raft_id to,
                    const Pawl__Peer__V1__Forward *item);
    void (*forward_reply)(void *context, raft_id to,
                          const Pawl__Peer__V1__ForwardResult *item);
    /* Send a report, which is borrowed, to all other members. May be NULL. */
    void (*report)(void *context, const Pawl__Peer__V1__Report *report);
    /* Write c to state.db, and free it. node_persisted() follows. */
    void (*state_write)(void *context, struct changeset *c);
    /*
     * The leader has to send a snapshot to these members. node_snapshot_sent()
     * follows, but not from inside this call. If NULL, snapshots are not
     * supported, and the log keeps all entries that a member still needs.
     */
    void (*snapshots)(void *context, const raft_id *members, size_t n);
    /*
     * Send the member `to` a snapshot of the entry `from` or of a later entry.
     * The request comes, perhaps repeatedly, from a member that lost its state,
     * or from a leader that cannot send a snapshot itself. Returns false if
     * this member cannot send a snapshot. May be NULL.
     */
    bool (*snapshot_requested)(void *context, raft_id to, raft_index from);
    /* The response to node_delegate_snapshot(). installed is the index of the
     * snapshot, or 0 while the transfer is in progress. May be NULL. */
    void (*snapshot_delegated)(void *context, raft_id to, raft_index installed);
    /* Called with the member list at the start, and whenever a new list is
     * applied. The list is borrowed. */
    void (*members)(void *context, const struct member *members, size_t n);
    /* Returns an id that no member ever had, for a new member with these peer
     * URLs. */
    raft_id (*new_member_id)(void *context, char *const *peer_urls, size_t n);
    /* The state of this member differs from the state of a majority, so this
     * member must stop serving requests. May be NULL. */
    void (*diverged)(void *context, raft_index index);
    /* Returns the highest feature level that another member supports, or 0 if
     * that member is not connected. May be NULL. */
    unsigned (*member_level)(void *context, raft_id id);
    /*
     * The cluster has reached a feature level above the first, and this member
     * supports it. Called before state.db gets data of that level. May be NULL.
     */
    void (*level_reached)(void *context, unsigned level);
};

struct node_config {
    const struct release *release; /* borrowed */
    raft_id id;
    uint64_t incarnation; /* differs at each start; never 0 */
    uint64_t seed;
    unsigned tick_ms;
    unsigned heartbeat_ms, election_ms; /* multiples of tick_ms */
    unsigned request_timeout_ms;
    /* A leader gives up its leadership if its disk syncs nothing for this
     * number of election timeouts (F8). With 0, it never does. */
    unsigned disk_stall_timeouts;
    /* A leader hands over to a healthy voter with a higher priority. */
    unsigned leader_priority;
    size_t iteration_work_max; /* the work budget: see task.h */
    /*
     * Further bulk proposals (see struct node_proposal) stay QUEUED while the
     * bulk proposals in progress have this size.
     */
    size_t bulk_bytes_max;
    /* The memory budget for the requests of clients; borrowed. A member that
     * forwards lease requests gets a share of it, as a client's address does.
     * If NULL, there is no limit. */
    struct budget *memory;
    /*
     * Automatic compaction retains the history for this duration, or this
     * number of revisions. If both are 0, there is no automatic compaction. If
     * both are set, it always retains the duration, and retains the number of
     * revisions while all members have space.
     */
    uint64_t compact_keep_ms;
    int64_t compact_keep_revisions;
    /*
     * Log compaction keeps the newest entries, the tail, for slow followers.
     * The tail ends at whichever of these limits is reached first.
     */
    size_t log_keep_entries, log_keep_bytes;
    /* raft.db keeps this much of the tail; the rest may be only in memory. */
    size_t log_stored_bytes;

    /* Log bytes kept in addition while a snapshot is sent. */
    size_t log_retained_bytes;

    size_t inflight_bytes_max; /* see struct raft_options */
    /* No entry is applied while changes of this size wait for state.db. */
    size_t unwritten_bytes_max;
    /* The log does not grow while entries of this size wait to be applied or
     * synced. */
    size_t unapplied_bytes_max;
    /* Changes of this size are written to state.db without delay. */
    size_t state_bytes_max;
    size_t cache_bytes_max;      /* for large values: see kv/cache.h */
    uint64_t memory_quota_bytes; /* see node_memory(); 0 means no quota */
    uint64_t storage_bytes; /* the most that state.db can hold; 0: unknown */
    uint64_t slow_apply_ms; /* see node_check_apply_time(); 0 means no limit */
};

/* Counters for the metrics, since the start of the process. */
struct node_stats {
    uint64_t leader_changes;

    /* Proposals that failed because there was no leader or no quorum, or that
     * timed out. */
    uint64_t failed_proposals;
    uint64_t busy_proposals; /* those that ended with ST_TOO_MANY_REQUESTS */

    uint64_t fenced_writes; /* own proposals that ended with ST_FENCED */
    uint64_t slow_applies;  /* see node_check_apply_time() */

    /* Each pause of this leader that lasted more than two heartbeat intervals
     * counts once for each follower. See node_check_pause(). */
    uint64_t late_heartbeats;

    /* A read index is slow if it had to be requested again, or if its reads
     * timed out before it could be requested. It has failed if the leader
     * changed before the response came. */
    uint64_t slow_read_indexes, failed_read_indexes;
};
struct node_stats node_stats(const struct node *n);

struct raft *node_raft(struct node *n);
struct applier *node_applier(struct node *n);
/*
 * The work budget of each event loop iteration, and the tasks that
 * node_iteration() runs. All tasks must be stopped before node_free().
 */
struct tasks *node_tasks(struct node *n);
uint64_t node_now_ms(const struct node *n);
uint64_t node_boot_ms(const struct node *n); /* see struct node_env */
/* Is the member a voter in the newest configuration in the log? */
bool node_is_voter(const struct node *n, raft_id id);

#endif
