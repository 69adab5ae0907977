/*
 * forward.c - passes the requests, reports and responses of other members to
 * the part that handles them, and serves forwarded writes on the leader.
 */
#include "proto/base/bytes.h"
#include "server/node/append.h"
#include "server/node/internal.h"
#include "server/node/lease.h"
#include "server/node/member.h"
#include "server/node/node.h"
#include "server/node/proposal.h"
#include "server/node/recovery.h"
#include "server/node/reports/table.h"
#include "server/node/transfer.h"

/*
 * A forwarded write is valid only in the term in which it was sent. The sender
 * relies on that when it proposes a lost write again in a later term.
 */
static enum status append_forwarded(struct node *n, raft_id from,
                                    const Pawl__Peer__V1__Forward *item)
{
    if (item->term != raft_current_term(n->raft) || !node_leads(n)) {
        return NODE_TRY_LATER;
    }
    if (item->what_case == PAWL__PEER__V1__FORWARD__WHAT_MEMBER_CHANGE) {
        return node_append_change(n, item->member_change.data,
                                  item->member_change.len);
    }
    /* A member that needs a snapshot could not apply its write in time. That
     * member learns of the problem only when the snapshot arrives, so the
     * leader rejects its writes until then. */
    if (node_member_needs_snapshot(n, from) &&
        !node_command_is_by_member(item->propose.data, item->propose.len)) {
        return ST_NOT_CAUGHT_UP;
    }
    return node_append(n, item->propose.data, item->propose.len);
}

/* Only a rejected write gets a response. An accepted write is completed when
 * its sender applies it. */
static void serve_write(struct node *n, raft_id from,
                        const Pawl__Peer__V1__Forward *item)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    enum status st = append_forwarded(n, from, item);

    if (st == ST_OK) {
        return;
    }
    result.request = item->request;
    result.term = item->term;
    if (st == NODE_TRY_LATER) {
        result.status = PAWL__PEER__V1__FORWARD_STATUS__FORWARD_NOT_LEADER;
    } else if (st == ST_TOO_MANY_REQUESTS) {
        result.status = PAWL__PEER__V1__FORWARD_STATUS__FORWARD_BUSY;
    } else {
        result.status = PAWL__PEER__V1__FORWARD_STATUS__FORWARD_REJECTED;
        result.why = st;
    }
    n->env.forward_reply(n->env.context, from, &result);
}

void node_on_forward(struct node *n, raft_id from,
                     const Pawl__Peer__V1__Forward *item)
{
    ASSERT(!n->in_ready);
    switch (item->what_case) {
    case PAWL__PEER__V1__FORWARD__WHAT_PROPOSE:
    case PAWL__PEER__V1__FORWARD__WHAT_MEMBER_CHANGE:
        serve_write(n, from, item);
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_REPORT:
        node_reports_put(n, from, slice_of(item->report));
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_SNAPSHOT_FROM:
        node_on_snapshot_request(n, from, item);
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_CHOSEN_TERM:
        node_on_chosen(n, item->chosen_term);
        break;
    case PAWL__PEER__V1__FORWARD__WHAT_LEASE_KEEP_ALIVE:
    case PAWL__PEER__V1__FORWARD__WHAT_LEASE_TIME_TO_LIVE:
        node_on_lease_query(n, from, item);
        break;
    default:
        break; /* Ignore an item of a newer version; its request times out. */
    }
}

void node_on_forward_result(struct node *n,
                            const Pawl__Peer__V1__ForwardResult *item)
{
    if (item->sends_snapshot) {
        node_on_snapshot_response(n, item);
    } else if (!node_proposal_rejected(n, item)) {
        node_on_lease_result(n, item);
    }
}
