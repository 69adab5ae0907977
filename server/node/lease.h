/*
 * lease.h - the work on leases that needs the leader's clock: keepalives,
 * remaining TTLs and expiry. Main thread.
 */
#ifndef PAWL_NODE_LEASE_H
#define PAWL_NODE_LEASE_H

#define uthash_fatal(text) abort()
#include <uthash.h>

#include "server/node/read.h"

/*
 * A request to renew a lease, or to get its remaining TTL. done() gets ST_OK
 * with the TTL in seconds. If the lease does not exist, that TTL is 0 for a
 * renewal, and -1 otherwise. The errors are ST_TIMEOUT, ST_NO_LEADER and
 * ST_NOT_CAUGHT_UP. A renewal does not time out while this member is in sync.
 */
struct node_lease_query {
    /* The caller sets these fields, and read.give_up_ms. */
    int64_t id;
    bool renew; /* if false, get the remaining TTL */
    /* The query is sent, and succeeds, only while this member is in sync. */
    bool needs_in_sync;
    void (*done)(struct node_lease_query *q, enum status st, int64_t ttl_s,
                 int64_t granted_ttl_s);

    /*
     * With ST_OK, this is the index of the entry that granted the lease, as the
     * leader knows it. A member that lags may still have an earlier lease with
     * the same id. It is 0 if the lease has expired or does not exist. A
     * remaining TTL of 0 does not show that, because it is rounded down.
     */
    raft_index granted_index;

    /* The other fields belong to the node. */
    LIST_ENTRY(node_lease_query) link;
    UT_hash_handle hh; /* in a hash table, by request number */
    struct node *node;
    struct node_read read; /* confirms that this member leads, or is in sync */
    bool reading;          /* that read is in progress */
    bool awaits_log;  /* the query waits for the log: see LEASE_RENEWS_LATER */
    raft_index index; /* the first read index of the query, or 0 */
    uint64_t request;
    uint64_t deadline_ms;
    uint64_t sent_ms; /* 0: the next tick sends the query again */
    raft_id origin;   /* the member that forwarded the query, or 0 */
};

void node_lease_query(struct node *n, struct node_lease_query *q);
void node_lease_cancel(struct node_lease_query *q);
/* Returns the newest query that is in progress, or NULL. */
const struct node_lease_query *node_newest_lease_query(const struct node *n);
/* The time to pass to the functions of server/state/lease.h. This clock is
 * paused while the alarm CORRUPT is active. */
uint64_t node_lease_now_ms(const struct node *n);

/* ---- for the other parts of the node ------------------------------------- */

/* The request numbers are derived from seed. Release the result with free(). */
struct node_leases *node_leases_new(uint64_t seed);
/* End all queries with ST_STOPPED. */
void node_leases_stop(struct node *n);
/* Serve a query that another member has forwarded. */
void node_on_lease_query(struct node *n, raft_id from,
                         const Pawl__Peer__V1__Forward *item);
/* The leader has responded to a query of this member. */
void node_on_lease_result(struct node *n,
                          const Pawl__Peer__V1__ForwardResult *item);
/* The leader or the term has changed, or the lease clock has started: send all
 * queries again. */
void node_leases_resend(struct node *n);
void node_leases_tick(struct node *n, uint64_t now_ms);
/* Continue to inspect the unapplied entries for which queries wait. */
void node_leases_begin_iteration(struct node *n);
/* Continue the renewals that must wait for a checkpoint entry (see lease.c). */
void node_leases_continue(struct node *n);

#endif
