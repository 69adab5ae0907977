/*
 * recovery.c - a running member that lost its state or the end of its log. See
 * server/recovery/README.md.
 *
 * A member without a state requests a snapshot from the other members in turn,
 * not only from the leader: it does not campaign, and if its log is the longest
 * of a quorum, there is no leader until it has a state again.
 * A leader that cannot copy its own state makes the same request for a member
 * that lags (server/snapshot/sender.c).
 */
#include <inttypes.h>

#include "server/base/logger.h"
#include "server/node/internal.h"

/* Between two warnings that the member still waits. */
#define WARNING_MS 10000
/* After a transfer has failed. A leader repeats its own transfer after one
 * election timeout, and two transfers would interrupt each other. */
#define PAUSE_ELECTIONS 4

bool node_is_recovering(const struct node *n)
{
    return applier_term(n->applier) < n->abstain_term ||
           raft_needs_snapshot(n->raft);
}

/* ---- a lost state -------------------------------------------------------- */

/* The other member with the next higher id, or else the first; 0: none. */
static raft_id next_member(const struct node *n, raft_id after)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);
    raft_id first = 0;

    for (size_t i = 0; i < c->n_servers; i++) {
        raft_id id = c->servers[i].id;

        if (id != n->config.id && id > after) {
            return id;
        }
        first = first == 0 && id != n->config.id ? id : first;
    }
    return first;
}

/* Request a snapshot after which this member's log continues. to 0: for this
 * member. */
static void send_request(struct node *n, raft_id source, raft_id to)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;

    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_SNAPSHOT_FROM;
    item.snapshot_from = raft_first_index(n->raft) - 1;
    item.term = raft_term_at(n->raft, item.snapshot_from);
    item.snapshot_for = to;
    n->env.forward(n->env.context, source, &item);
}

void node_delegate_snapshot(struct node *n, raft_id source, raft_id to)
{
    ASSERT(to != 0);
    send_request(n, source, to);
}

/* The same member is asked for as long as it responds: a copy takes time. */
static void request_snapshot(struct node *n)
{
    if (!n->source_responded) {
        n->snapshot_source = next_member(n, n->snapshot_source);
    }
    n->source_responded = false;
    if (n->snapshot_source != 0) {
        send_request(n, n->snapshot_source, 0);
    }
}

void node_on_snapshot_request(struct node *n, raft_id from,
                              const Pawl__Peer__V1__Forward *item)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    raft_id to = item->snapshot_for != 0 ? item->snapshot_for : from;

    /* The sender has compacted that entry, so it is committed. Without a leader
     * this member might otherwise never apply it. */
    raft_learn_committed(n->raft, item->snapshot_from, item->term);
    if (item->snapshot_from > 0 && n->env.snapshot_requested != NULL &&
        n->env.snapshot_requested(n->env.context, to, item->snapshot_from)) {
        result.sends_snapshot = true;
        result.snapshot_for = item->snapshot_for;
        n->env.forward_reply(n->env.context, from, &result);
    }
}

void node_on_snapshot_response(struct node *n,
                               const Pawl__Peer__V1__ForwardResult *item)
{
    if (item->snapshot_for == 0) {
        n->source_responded = true;
        n->recovery_log_ms = node_now_ms(n);
    } else if (n->env.snapshot_delegated != NULL) {
        n->env.snapshot_delegated(n->env.context, item->snapshot_for,
                                  item->installed_index);
    }
}

static void wait_for_snapshot(struct node *n, uint64_t now_ms)
{
    if (n->incoming_index != 0) {
        n->request_due_ms =
            now_ms + PAUSE_ELECTIONS * (uint64_t)n->config.election_ms;
        n->recovery_log_ms = now_ms;
    } else if (now_ms >= n->request_due_ms) {
        n->request_due_ms = now_ms + n->config.election_ms;
        request_snapshot(n);
    }
}

/* ---- log lines ----------------------------------------------------------- */

static void warn(const struct node *n)
{
    if (raft_needs_snapshot(n->raft)) {
        log_line(LOG_ERROR,
                 "waiting for a snapshot of entry %" PRIu64
                 " or later, but no reachable member has one; start all "
                 "members; if all have lost their state.db, restore a backup "
                 "with --restore-from",
                 raft_first_index(n->raft) - 1);
    }
    if (raft_abstains(n->raft) && !raft_has_active_leader(n->raft)) {
        log_line(LOG_ERROR,
                 "waiting for the other members to elect a leader: this member "
                 "does not vote, because its log lost its end. Start all "
                 "members. If the intact ones are no quorum, as in a cluster "
                 "of two, continue with one of them and --force-new-cluster, "
                 "as docs/recovery.md describes");
    }
}

void node_recovery_tick(struct node *n, uint64_t now_ms)
{
    if (n->abstained && !raft_abstains(n->raft)) {
        log_line(LOG_INFO,
                 "the Raft log is complete again, up to entry %" PRIu64
                 ": this member votes again",
                 raft_commit_index(n->raft));
    }
    n->abstained = raft_abstains(n->raft);
    if (raft_needs_snapshot(n->raft)) {
        wait_for_snapshot(n, now_ms);
    }
    if (now_ms - n->recovery_log_ms >= WARNING_MS) {
        n->recovery_log_ms = now_ms;
        warn(n);
    }
}
