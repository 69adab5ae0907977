/*
 * read.h - reads that wait until this member's state is new enough: for a read
 * index, or for a revision. Read indexes also show whether this member is in
 * sync, which it must be to send a client any liveness signal (a message from
 * which the client concludes that its view is up to date). Main thread.
 */
#ifndef PAWL_NODE_READ_H
#define PAWL_NODE_READ_H

#include <sys/queue.h>

#include "server/node/base.h"

/* A read index keeps this member in sync for this number of election timeouts
 * after its request. */
#define IN_SYNC_TIMEOUTS 3

/*
 * One event loop iteration completes at most this number of reads that have
 * waited for a read index. While an index is delayed, reads and forwarded lease
 * queries accumulate up to the memory limit, and completing all of them at once
 * would delay the heartbeats.
 */
#define SERVED_READS_MAX 16384

struct node_read {
    /* The caller sets these fields. */
    void (*done)(struct node_read *r, enum status st);
    /* If not 0, the read ends early when there is no leader after this time. */
    uint64_t give_up_ms;
    /* If true, done(ST_OK) is called as soon as the read index is known, even
     * if that index is not applied yet. */
    bool needs_only_index;

    /* The node sets the other fields. */
    LIST_ENTRY(node_read) link;
    uint64_t deadline_ms;
    raft_index index; /* the read index, if needs_only_index */
    int64_t revision; /* the argument of node_read_revision() */
};

/*
 * Start a linearizable read. done(ST_OK) is called when the state machine has
 * all writes that any member acknowledged before this call, and no entry is in
 * progress. The errors are ST_TIMEOUT…, ST_NO_LEADER and ST_NOT_CAUGHT_UP.
 */
void node_read(struct node *n, struct node_read *r);
/*
 * Start a read that needs no leader. done(ST_OK) is called when the store has
 * reached the revision, and no entry is in progress. Call this only if the read
 * cannot be served immediately. After a second the read ends with
 * ST_NOT_CAUGHT_UP, so that the client can try another member.
 */
void node_read_revision(struct node *n, struct node_read *r, int64_t revision);
void node_read_cancel(struct node_read *r);
/* Has this process applied a read index since its start? */
bool node_has_caught_up(const struct node *n);
/* Is any read, or any request for a read index, in progress? */
bool node_has_reads(const struct node *n);

/* ---- is this member in sync? --------------------------------------------- */

/*
 * README.md defines "in sync". A member that is not in sync is either
 * unconfirmed, in which case its clients wait, or stale, in which case they
 * must fail over to another member:
 *
 *               time passes                  node_stay_in_sync(), and then
 *     in sync --------------> unconfirmed    IN_SYNC_TIMEOUTS, no success
 *        ^                       |    '-----------------------------> stale
 *        '------- a recent read index is reached -----------------------'
 */

/* Call this at the moment at which a liveness signal is sent, because the
 * process may have been suspended since the last tick. */
bool node_is_in_sync(const struct node *n);
/* Returns the time since this member was last in sync: 0 if it is in sync, and
 * UINT64_MAX if it has not been since its start. */
uint64_t node_unconfirmed_ms(const struct node *n);
/* Request read indexes until the member is confirmed again, unless it was just
 * confirmed. Call this on each tick while a client depends on it. */
void node_stay_in_sync(struct node *n);
/* Returns ST_OK unless this member is stale. Then it returns the error for its
 * clients: ST_NO_LEADER if it has no leader, or else ST_NOT_CAUGHT_UP. */
enum status node_check_stale(const struct node *n);
/* Wait until this member is in sync. Call this only if it is not. An entry may
 * be in progress during done(ST_OK). The errors are those of node_check_stale()
 * and of node_read(). */
void node_await_in_sync(struct node *n, struct node_read *r);

/* ---- for the other parts of the node ------------------------------------- */

/*
 * The numbers of read index requests are derived from seed. Release the result
 * with free().
 */
struct node_reads *node_reads_new(uint64_t seed);
/* End all reads with ST_STOPPED. */
void node_reads_stop(struct node *n);
/* Request one read index for all reads that have none yet. */
void node_reads_start(struct node *n);
void node_read_result(struct node *n, const struct raft_read_result *result);
/* Complete the reads whose wait is over. Those that have waited for a read
 * index are subject to SERVED_READS_MAX. */
void node_reads_serve(struct node *n);
/* If this returns true, the next iteration must not wait for input. */
bool node_reads_may_be_left(const struct node *n);
/* Complete the reads that the previous iteration has left. */
void node_reads_begin_iteration(struct node *n);
void node_reads_tick(struct node *n, uint64_t now_ms);
/* Returns true if r->give_up_ms has passed and there is no leader. */
bool node_gives_up(const struct node *n, const struct node_read *r,
                   uint64_t now_ms);

#endif
