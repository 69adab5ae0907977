/*
 * proposal.h - the writes that start at this member, from the request to the
 * applied entry. README.md explains why no write takes effect twice. Main
 * thread.
 */
#ifndef PAWL_NODE_PROPOSAL_H
#define PAWL_NODE_PROPOSAL_H

#include <sys/queue.h>

#include "server/node/base.h"

/*
 * The state of a proposal decides whether it may be proposed again.
 *
 *     QUEUED
 *        |
 *        v  proposed, or forwarded
 *     WAITING ----------------------> SENT -----------------> UNKNOWN
 *        ^                            |       a snapshot
 *        +----------------------------+       was installed
 *           rejected, not sent, or lost
 *
 * QUEUED    A bulk proposal waits for the earlier proposals of its writer, and
 *           writers are served round-robin. All others begin as WAITING.
 * WAITING   No member can apply the proposal, so it is safe to propose it.
 * SENT      The proposal was sent in one term, and may still be applied. Terms
 *           only rise along the log, so the proposal is lost once an entry of a
 *           later term is applied.
 * UNKNOWN   A snapshot may contain the proposal, or the first entry of its
 * joint change was applied. It is never proposed again.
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
 * If done() gets a result, st is the outcome of the command, and the result is
 * valid during the call. If the result is NULL, this member has not applied the
 * change. After ST_TIMEOUT…, the change may have been applied, or may be
 * applied later. It is certainly not applied after these statuses:
 *
 *     ST_NO_LEADER, ST_TOO_MANY_REQUESTS, ST_NO_SPACE, ST_STOPPED
 *     ST_NOT_CAUGHT_UP      this member needs a snapshot, or its disk hangs
 *     ST_REQUEST_TOO_LARGE  the command exceeds RAFT_ENTRY_BYTES_MAX
 *     ST_CLUSTER_NOT_UPGRADED
 *                           see node_may_use_level()
 *
 * From the call of done() on, the struct belongs to the caller again.
 */
struct node_proposal {
    /* The caller sets these fields. */
    void (*done)(struct node_proposal *p, enum status st,
                 const struct apply_result *result);
    /* If not 0, a proposal that has not been sent by this time fails early. */
    uint64_t give_up_ms;
    /* If not 0, the client can retry at another member. The proposal then waits
     * while this member has no leader or is stale, but only until this time. */
    uint64_t redirect_ms;

    /*
     * True for a bulk proposal: a costly write, or one of many from its
     * client. Other proposals may overtake it.
     */
    bool is_bulk;

    size_t cost;        /* if is_bulk: see command_cost() */
    const void *writer; /* if is_bulk: any address that identifies the client */

    /* The node sets the other fields. */
    TAILQ_ENTRY(node_proposal) link;
    TAILQ_ENTRY(node_proposal) writer_link; /* while it is QUEUED */
    uint64_t request;
    enum proposal_state state;
    raft_term term;   /* the term in which it was last sent */
    bool no_deadline; /* the proposal may stay WAITING forever */
    /* Without no_deadline: when it times out, in any state. */
    uint64_t deadline_ms;
    uint64_t lost_ms; /* with no_deadline: when it times out, once it is sent */
    size_t bulk_bytes; /* its size as counted for config.bulk_bytes_max */
    bool is_change;    /* data is a MemberChange, not a Command */
    /* The feature level that the command needs; 0 for a MemberChange. */
    unsigned level;

    /* The encoded message; NULL after node_detach_proposal(). */
    const uint8_t *data;

    size_t size;
};

/*
 * Propose a command. This sets member, incarnation, request and level of cmd,
 * drops its unknown fields, and encodes it into the arena, which must live as
 * long as p. With no_deadline, p waits for a leader forever; but once it is
 * sent, it ends with ST_TIMEOUT unless it is applied within request_timeout_ms.
 */
void node_propose(struct node *n, struct node_proposal *p,
                  Pawl__Command__V1__Command *cmd, struct arena *arena,
                  bool no_deadline);
/*
 * Propose a membership change, in the same way. The leader checks it
 * (membership.h), and makes one change at a time. done() is called when the
 * change is applied here, or with the reason why the leader rejected it. After
 * ST_UNHEALTHY the change certainly was not made; that is also the status if
 * the previous change did not end in time.
 */
void node_change_members(struct node *n, struct node_proposal *p,
                         Pawl__Command__V1__MemberChange *change,
                         struct arena *arena);
/* Stop waiting. done() will not be called, but the change may still take
 * effect. */
void node_cancel_proposal(struct node *n, struct node_proposal *p);
/* Returns true if the proposal may be in the log, or on its way there. */
bool node_proposal_is_sent(const struct node_proposal *p);
/*
 * Move a proposal to other memory, without its data, so that the caller can
 * free p. The proposal must be sent and have a deadline, and the caller has set
 * to->done. It cannot be proposed again: if it was lost, it ends with
 * ST_PROPOSAL_DROPPED.
 */
void node_detach_proposal(struct node *n, struct node_proposal *p,
                          struct node_proposal *to);
/* Report that the leader certainly did not receive the request with this number
 * and term. The next tick tries again. */
void node_on_forward_unsent(struct node *n, uint64_t request, raft_term term);
size_t node_pending_proposals(const struct node *n);
/* The size that counts for config.bulk_bytes_max. */
size_t node_bulk_bytes(const struct node *n);

/* ---- for the other parts of the node ------------------------------------- */

/* The request numbers are derived from seed. */
struct node_proposals *node_proposals_new(uint64_t seed);
/* End all proposals. Call it before node_proposals_free(). */
void node_proposals_stop(struct node *n);
void node_proposals_free(struct node_proposals *ps);
/*
 * Move bulk proposals from QUEUED to WAITING, as far as the limits allow. Then
 * propose or forward the WAITING proposals, unless nothing has changed since
 * the last attempt.
 */
void node_proposals_start(struct node *n);
/* Make the next node_proposals_start() try the WAITING proposals again. Call it
 * after each tick, and with is_new_leader when the leader or the term changes.
 */
void node_proposals_retry(struct node *n, bool is_new_leader);
/* Returns true if node_proposals_start() would dequeue a bulk proposal. */
bool node_can_admit_bulk(const struct node *n);
/*
 * End the overdue proposals, except for the proposal of in_progress: that entry
 * is being applied, so its outcome is certain already. in_progress may be NULL.
 */
void node_proposals_tick(struct node *n, uint64_t now_ms,
                         const struct apply_result *in_progress);
/* Complete the proposal of an applied entry, if it came from this process. */
void node_proposal_applied(struct node *n, const struct apply_result *result);
/* An entry of a newer term was applied: propose the lost proposals again. */
void node_proposals_requeue(struct node *n, raft_term applied_term);
/*
 * Call this after a snapshot was installed. The proposals that were sent become
 * UNKNOWN.
 */
void node_proposals_restored(struct node *n);
/* Handle the leader's rejection of a forwarded proposal. Returns false if no
 * proposal has the request number of item. */
bool node_proposal_rejected(struct node *n,
                            const Pawl__Peer__V1__ForwardResult *item);

#endif
