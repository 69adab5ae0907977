/*
 * leasetimer.h - the structs that only lease.c and leasetimer.c share, and the
 * calls that update the leader's timers when a command is applied.
 */
#ifndef PAWL_LEASETIMER_H
#define PAWL_LEASETIMER_H

#include <sys/queue.h>

#include "proto/base/budget.h"
#include "server/kv/index.h"
#include "server/state/lease.h"

#define LEASE_ID_BYTES 8

/*
 * A lease. Two clocks appear here. Local time is this member's monotonic clock.
 * Lease time is a replicated clock that counts the milliseconds for which
 * leases have aged, and pauses while there is no leader. As in etcd, a
 * checkpoint is a log entry that saves remaining TTLs, so that the next leader
 * does not restart them. It also advances the lease time.
 */
struct lease {
    /* The node in leases.by_id. */
    struct index_item item;
    uint8_t id_bytes[LEASE_ID_BYTES]; /* the item's key */
    int64_t id, ttl_s;
    uint64_t granted_index; /* index of the entry that granted the lease */
    /*
     * The expiry time from the last applied checkpoint, in lease time; 0 if
     * there is none.
     */
    uint64_t checkpointed_ms;
    /*
     * The per-client quota that this lease counts against. It is leases.shares
     * itself if the client is unknown.
     */
    struct budget *share;
    /*
     * A counter value that is assigned at the grant and at each renewal. It
     * orders leases that expire in the same millisecond.
     */
    uint64_t number;
    /*
     * The highest index of a committed entry that was found, before it was
     * applied, to possibly revoke this lease; or 0.
     */
    uint64_t expected_revoke;
    /*
     * A lease is also a session for exactly-once writes. The sequence number of
     * a write selects one of LEASE_SLOTS slots, which stores its result for
     * retries. Bit i is set if slot i is in use.
     */
    uint64_t used_slots;
    /* The slots that are in use. */
    SLIST_HEAD(, slot) slots;
    /* The cached result of the last permission check on the lease's keys. */
    struct lease_access_cache access_cache;
    /* The user that has granted the lease. */
    struct lease_owner owner;
    /* Not replicated: see "single-use leases" in lease.h. */
    enum { LEASE_REUSABLE, LEASE_SINGLE_USE, LEASE_SPENT } use;
    uint64_t spent_ms; /* if LEASE_SPENT: when it last lost a key */
    TAILQ_ENTRY(lease) spent_link;
    /*
     * True if the TTL countdown has not started yet. Applying a grant or a
     * renewal reads no clock, so the countdown starts with the next call that
     * is given the current time. This field and all following ones are valid
     * only on the leader, while leases.clock_runs.
     */
    bool fresh;
    /*
     * The lease has had a keepalive, or was granted before this member became
     * leader. If false, its expiry time is checkpointed sooner.
     */
    bool was_renewed;
    /*
     * Its TTL was last started by an earlier leader, so the time of its last
     * renewal is unknown. This affects only the warning about a lost lock.
     */
    bool is_inherited;
    /*
     * The Raft log has a checkpoint of its expiry time, which may not be
     * applied yet.
     */
    bool has_checkpoint;
    /* The lease is in leases.checkpoint_queue. */
    bool is_queued;
    /* A keepalive waits until a new checkpoint has cleared the old one. */
    bool renewing;
    uint64_t expiry_ms; /* when the lease expires, in local time */
    /*
     * When the timer next handles the lease, in local time: to checkpoint it if
     * its keepalive is overdue, or to expire it.
     */
    uint64_t due_ms;
    size_t heap_index; /* index in leases.heap */
    /* The link in leases.checkpoint_queue. */
    TAILQ_ENTRY(lease) link;
};

TAILQ_HEAD(lease_list, lease);

struct leases {
    /* All struct lease, ordered by id. */
    struct index *by_id;
    /* The keys that are attached to leases, ordered by lease id and key. */
    struct index *attachments;
    /* The session slots that have changed and are not in state.db yet. */
    LIST_HEAD(, slot) dirty_slots;
    /* The number of session slots in use, over all leases. */
    size_t n_slots;
    /*
     * The limit on the number of leases, which is divided into per-client
     * quotas (shares). It is not replicated.
     */
    struct budget shares;
    /*
     * Reservations in those quotas, for commands that are proposed but not
     * applied yet.
     */
    LIST_HEAD(, lease_claim) claims;
    /* The leases that are LEASE_SPENT, in the order of spent_ms. */
    struct lease_list spent;
    uint64_t spent_now_ms; /* the time of the last leases_take_spent() */
    /* The lease time as of the last applied checkpoint. */
    uint64_t time_ms;
    /* The number of leases whose checkpointed_ms is not 0. */
    size_t n_checkpointed;
    uint64_t last_number; /* the last lease.number that was assigned */
    /*
     * True while this member is the leader and counts down the TTLs: between
     * leases_start_clock() and leases_stop_clock().
     */
    bool clock_runs;
    uint64_t started_ms;         /* the local time of leases_start_clock() */
    uint64_t previous_leader_ms; /* how long the previous leader led */
    uint64_t started_time_ms;    /* the lease time at started_ms */

    /* Leases for the next checkpoint, renewals first. */
    struct lease_list checkpoint_queue;

    /* The timer queue: a min-heap of all leases, ordered by (due_ms, id). */
    struct lease **heap;
    size_t n_heap, heap_capacity;
};

/* Returns NULL if the lease does not exist. It is defined in lease.c. */
struct lease *lease_find(const struct leases *ls, int64_t id);

/* These update the timer of a lease after its grant, checkpoint or revoke is
 * applied. Timers exist only while leases.clock_runs. They are defined in
 * leasetimer.c. */
void leasetimer_granted(struct leases *ls, struct lease *l);
void leasetimer_checkpointed(struct leases *ls, struct lease *l);
void leasetimer_revoked(struct leases *ls, struct lease *l);

#endif
