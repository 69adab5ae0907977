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

struct lease {
    struct index_item item;
    uint8_t id_bytes[LEASE_ID_BYTES]; /* the item's key */
    int64_t id, ttl_s;
    uint64_t granted_index;   /* index of the entry that granted the lease */
    uint64_t recorded_ms;     /* recorded expiry, in lease time; 0: none */
    struct budget *share;     /* the client's share, or leases.shares itself */
    uint64_t number;          /* see struct lease_expiry */
    uint64_t expected_revoke; /* see lease_expect_revoke() */
    uint64_t used_slots;      /* see lease_used_slots() */
    SLIST_HEAD(, slot) slots;
    struct lease_verdicts verdicts;
    struct lease_owner owner;
    /*
     * The following fields are valid only while the clock runs. leasetimer.c
     * explains the state `fresh`.
     */
    bool fresh;
    /* The lease has had a keepalive, or was granted before this member became
     * leader. */
    bool was_renewed;
    /* The log has a record of its expiry time, which may not be applied yet. */
    bool in_log;
    bool to_log;   /* it is in the list leases.to_log */
    bool renewing; /* a keepalive waits for a checkpoint */
    uint64_t end_ms, due_ms;
    size_t heap_index; /* index in leases.heap */
    TAILQ_ENTRY(lease) link;
};

TAILQ_HEAD(lease_list, lease);

struct leases {
    struct index *by_id;
    struct index *attachments;
    LIST_HEAD(, slot) unstored_slots;
    size_t n_slots;
    struct budget shares; /* the clients' shares of the limit; not replicated */
    LIST_HEAD(, lease_claim) claims;
    uint64_t time_ms; /* the lease time */
    size_t n_recorded;
    uint64_t last_number; /* the last lease.number that was assigned */
    bool clock_runs;
    uint64_t started_ms, previous_ms; /* see leases_start_clock() */
    uint64_t started_time_ms;         /* the lease time at started_ms */

    /* Leases for the next checkpoint, renewals first. */
    struct lease_list to_log;

    struct lease **heap; /* the smallest (due_ms, id) first */
    size_t n_heap, heap_capacity;
};

/* Returns NULL if the lease does not exist. It is defined in lease.c. */
struct lease *lease_find(const struct leases *ls, int64_t id);

/* These update the timer of a lease, if the clock runs. They are defined in
 * leasetimer.c. */
void leasetimer_granted(struct leases *ls, struct lease *l);
void leasetimer_recorded(struct leases *ls, struct lease *l);
void leasetimer_revoked(struct leases *ls, struct lease *l);

#endif
