/*
 * leasetimer.h - shared by lease.c and leasetimer.c only: the structs, and what
 * the timers of the leader have to do when a command is applied.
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
    uint64_t granted_index;   /* of the entry that granted it */
    uint64_t recorded_ms;     /* its end, in lease time; 0: not recorded */
    struct budget *share;     /* a level of leases.shares; it counts there */
    uint64_t number;          /* of its grant or last renewal on this member */
    uint64_t expected_revoke; /* see lease_expect_revoke() */
    uint64_t used_slots;      /* see lease_used_slots() */
    SLIST_HEAD(, slot) slots;
    struct lease_verdicts verdicts;
    struct lease_owner owner;
    /* While the clock runs: */
    bool fresh;
    bool was_renewed; /* or granted before this member led */
    bool in_log;      /* a record of its end, maybe not yet applied */
    bool to_log;      /* it is in that list */
    bool renewing;    /* until a checkpoint is applied */
    uint64_t end_ms, due_ms;
    size_t place; /* in the heap */
    TAILQ_ENTRY(lease) link;
};

TAILQ_HEAD(lease_list, lease);

struct leases {
    struct index *by_id;
    struct index *attachments;
    LIST_HEAD(, slot) unstored_slots;
    size_t n_slots;
    struct budget shares; /* in leases; not replicated */
    LIST_HEAD(, lease_claim) claims;
    uint64_t time_ms; /* the lease time */
    size_t n_recorded;
    uint64_t last_number; /* of a lease */
    bool clock_runs;
    uint64_t started_ms, previous_ms; /* see leases_start_clock() */
    uint64_t started_time_ms;         /* the lease time then */
    struct lease_list to_log;         /* renewals first */
    struct lease **heap;              /* the smallest (due_ms, id) first */
    size_t n_heap, heap_capacity;
};

/* In lease.c. NULL: there is none. */
struct lease *lease_find(const struct leases *ls, int64_t id);

/* In leasetimer.c. No effect unless this member leads. */
void leasetimer_granted(struct leases *ls, struct lease *l);
void leasetimer_recorded(struct leases *ls, struct lease *l);
void leasetimer_revoked(struct leases *ls, struct lease *l);

#endif
