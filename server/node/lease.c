/*
 * lease.c - requests that need the leader's clock: renewals and remaining TTLs;
 * revokes of expired leases; and checkpoints, which tell a later leader when
 * leases end.
 *
 * A renewal counts only after a read index has confirmed that this member still
 * leads. Otherwise a deposed leader could extend a lease that its successor
 * lets expire. It does not wait until that index is applied, which may take
 * longer than a TTL, unless one of the entries may grant or end its lease.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/node/internal.h"

/* Distinguishes the numbers of queries from those of proposals. */
#define QUERY_BIT ((uint64_t)1 << 63)
#define LEASE_RESEND_MS 500
#define EXPIRED_MAX 500      /* revokes per tick */
#define EXPIRED_KEYS_MAX 500 /* keys per tick; the last lease may exceed it */
#define EXPIRED_RETRY_MS 2000
#define BACKLOG_MAX 10000 /* entries not applied yet */
#define CHECKPOINT_IDS_MAX 2000

/* A query that another member forwarded; freed when it is completed. */
struct remote_query {
    struct node_lease_query query;
    uint64_t remote_request;
    struct budget *memory; /* of that member; the query is counted there */
};

static bool leads(const struct node *n)
{
    return raft_role(n->raft) == RAFT_LEADER;
}

/*
 * The lease clock is valid from notice_settled() on, which gives all leases a
 * new TTL: until then no client could renew. The core may have committed an
 * entry of its term before notice_settled() has run.
 */
static bool has_lease_clock(const struct node *n)
{
    return leads(n) && n->settled_term == raft_current_term(n->raft);
}

uint64_t node_lease_now_ms(const struct node *n)
{
    return (n->is_frozen ? n->frozen_since_ms : node_now_ms(n)) - n->frozen_ms;
}

/*
 * Leases do not age while the alarm CORRUPT is active. Otherwise all those that
 * got no keepalive would expire when it ends. That is the case for each lease
 * in a cluster that waits for its clients during a move (docs/migrating.md).
 */
static void notice_freeze(struct node *n)
{
    bool is_frozen =
        applier_has_alarm(n->applier, ETCDSERVERPB__ALARM_TYPE__CORRUPT);

    if (is_frozen && !n->is_frozen) {
        n->frozen_since_ms = node_now_ms(n);
    } else if (!is_frozen && n->is_frozen) {
        n->frozen_ms += node_now_ms(n) - n->frozen_since_ms;
    }
    n->is_frozen = is_frozen;
}

static void end_query(struct node_lease_query *q, enum status st, int64_t ttl_s,
                      int64_t granted_ttl_s)
{
    LIST_REMOVE(q, link);
    HASH_DEL(q->node->queries_by_request, q);
    if (q->reading) {
        node_read_cancel(&q->read);
        q->reading = false;
    }
    q->done(q, st, ttl_s, granted_ttl_s);
}

/* True if it is certain that the lease exists after the committed entry at
 * index. A round looks at one allowance of entries. */
static bool keeps_lease(struct node *n, int64_t id, raft_index index)
{
    while (applier_foreseen(n->applier) < index &&
           n->foresee_work < n->tasks.allowance) {
        const struct raft_entry *e =
            raft_entry_at(n->raft, applier_foreseen(n->applier) + 1);

        applier_foresee(n->applier, e);
        n->foresee_work += 1 + e->size / WORK_UNIT_BYTES;
    }
    return applier_keeps_lease(n->applier, id, index);
}

/* Once it is committed, a checkpoint holds for every later leader. */
static bool is_checkpoint_under_way(const struct node *n)
{
    return n->checkpoint_term == raft_current_term(n->raft) &&
           n->checkpoint_index > raft_commit_index(n->raft);
}

/* Does the renewal of this lease wait for a checkpoint? */
static bool needs_checkpoint(const struct node *n, int64_t id)
{
    const struct leases *ls = applier_leases(n->applier);

    return lease_is_renewing(ls, id) &&
           (!lease_renewal_is_logged(ls, id) || is_checkpoint_under_way(n));
}

static void renew(struct node *n, struct node_lease_query *q)
{
    struct leases *ls = applier_leases(n->applier);
    bool is_renewed = lease_renew(ls, q->id, node_lease_now_ms(n)) != 0;
    int64_t ttl_s = lease_ttl_s(ls, q->id);

    if (q->index == 0) {
        q->index = q->read.index;
    }
    if (needs_checkpoint(n, q->id)) {
        q->awaits_log = true;
    } else if (applier_index(n->applier) >= q->index ||
               (is_renewed && keeps_lease(n, q->id, q->index))) {
        end_query(q, ST_OK, is_renewed ? ttl_s : 0, ttl_s);
    } else {
        q->sent_ms = 0; /* each tick renews it again, so it does not expire */
    }
}

static void on_leadership_confirmed(struct node_read *r, enum status st)
{
    struct node_lease_query *q = CONTAINER_OF(r, struct node_lease_query, read);
    struct node *n = q->node;
    struct leases *ls = applier_leases(n->applier);

    q->reading = false;
    q->granted_index = lease_granted_index(ls, q->id);
    if (st != ST_OK || !has_lease_clock(n)) {
        q->sent_ms = 0; /* send it again, to the leader of that time */
    } else if (q->renew) {
        renew(n, q);
    } else {
        end_query(q, ST_OK, lease_remaining_s(ls, q->id, node_lease_now_ms(n)),
                  lease_ttl_s(ls, q->id));
    }
}

static void forward_query(struct node *n, struct node_lease_query *q,
                          raft_id leader)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;

    item.request = q->request;
    if (q->renew) {
        item.what_case = PAWL__PEER__V1__FORWARD__WHAT_LEASE_KEEP_ALIVE;
        item.lease_keep_alive = q->id;
    } else {
        item.what_case = PAWL__PEER__V1__FORWARD__WHAT_LEASE_TIME_TO_LIVE;
        item.lease_time_to_live = q->id;
    }
    n->env.forward(n->env.context, leader, &item);
}

/* A renewal that waits for a checkpoint goes on when that is committed, or when
 * this member leads no more. */
static bool awaits_log(const struct node *n, struct node_lease_query *q)
{
    q->awaits_log =
        q->awaits_log && has_lease_clock(n) && needs_checkpoint(n, q->id);
    return q->awaits_log;
}

static void send_query(struct node *n, struct node_lease_query *q)
{
    raft_id leader = raft_leader(n->raft);

    if (leader == 0 || q->reading || awaits_log(n, q)) {
        return;
    }
    if (leader == n->config.id) {
        q->reading = true;
        q->read.needs_only_index = q->renew;
        q->read.done = on_leadership_confirmed;
        node_read(n, &q->read);
    } else if (q->origin == 0) { /* forwarded queries are not forwarded again */
        forward_query(n, q, leader);
    }
    q->sent_ms = node_now_ms(n);
}

void node_lease_query(struct node *n, struct node_lease_query *q)
{
    q->node = n;
    q->reading = q->awaits_log = false;
    q->request = QUERY_BIT | ++n->lease_request;
    q->sent_ms = q->index = 0;
    q->deadline_ms = node_now_ms(n) + n->config.request_timeout_ms;
    LIST_INSERT_HEAD(&n->lease_queries, q, link);
    HASH_ADD(hh, n->queries_by_request, request, sizeof(q->request), q);
    send_query(n, q);
}

void node_lease_cancel(struct node_lease_query *q)
{
    LIST_REMOVE(q, link);
    HASH_DEL(q->node->queries_by_request, q);
    if (q->reading) {
        node_read_cancel(&q->read);
    }
}

static void respond_to_remote(struct node_lease_query *q, enum status st,
                              int64_t ttl_s, int64_t granted_ttl_s)
{
    struct remote_query *rq = (struct remote_query *)q;
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;

    if (st == ST_OK) { /* else the sender repeats it */
        result.request = rq->remote_request;
        result.ttl = ttl_s;
        result.granted_ttl = granted_ttl_s;
        result.granted_index = q->granted_index;
        q->node->env.forward_reply(q->node->env.context, q->origin, &result);
    }
    budget_subtract(rq->memory, sizeof(*rq));
    free(rq);
}

void node_lease_query_for(struct node *n, raft_id from, uint64_t request,
                          bool renew, int64_t id)
{
    struct remote_query *rq;
    struct budget *memory;
    char name[32];

    if (!leads(n)) {
        return;
    }
    snprintf(name, sizeof(name), "member %" PRIx64, from);
    memory = budget_open(n->config.memory, name);
    if (!budget_allows(memory, sizeof(*rq))) {
        budget_close(memory);
        return; /* the sender repeats it */
    }
    budget_add(memory, sizeof(*rq));
    budget_close(memory);
    rq = mem_alloc(1, sizeof(*rq));
    rq->memory = memory;
    rq->remote_request = request;
    rq->query.renew = renew;
    rq->query.id = id;
    rq->query.origin = from;
    rq->query.done = respond_to_remote;
    node_lease_query(n, &rq->query);
}

void node_lease_result(struct node *n,
                       const Pawl__Peer__V1__ForwardResult *item)
{
    struct node_lease_query *q;

    HASH_FIND(hh, n->queries_by_request, &item->request, sizeof(item->request),
              q);
    if (q != NULL && q->origin == 0) {
        q->granted_index = item->granted_index;
        end_query(q, ST_OK, item->ttl, item->granted_ttl);
    }
}

void node_leases_resend(struct node *n)
{
    struct node_lease_query *q;

    LIST_FOREACH(q, &n->lease_queries, link)
    {
        send_query(n, q);
    }
}

/* ---- expiry -------------------------------------------------------------- */

static bool propose_expiry(struct node *n, int64_t id)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseRevoke revoke =
        PAWL__COMMAND__V1__LEASE_REVOKE__INIT;
    raft_index index;

    revoke.id = id;
    revoke.expiry_term = raft_current_term(n->raft);
    revoke.applied_index = applier_index(n->applier);
    cmd.by_member = true;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_REVOKE;
    cmd.lease_revoke = &revoke;
    index = node_append_own(n, &cmd);
    if (index == 0) {
        return false;
    }
    n->expiry_index = index;
    n->expiry_term = raft_current_term(n->raft);
    return true;
}

/* Further revokes wait for it, because each entry delays the requests after
 * it. */
static bool is_expiry_under_way(const struct node *n)
{
    return n->expiry_term == raft_current_term(n->raft) &&
           n->expiry_index > applier_index(n->applier);
}

/*
 * A revoke in this leader's log is not repeated. It is applied, or there is a
 * new leader, which lets the lease expire itself.
 */
static void propose_expiries(struct node *n)
{
    struct leases *ls = applier_leases(n->applier);
    uint64_t now_ms = node_lease_now_ms(n);
    int64_t ids[EXPIRED_MAX];
    size_t count;

    if (n->is_frozen) {
        return; /* keys stay as they are (MNT4) */
    }
    if (!has_lease_clock(n) || is_expiry_under_way(n) ||
        raft_commit_index(n->raft) - applier_index(n->applier) > BACKLOG_MAX) {
        return;
    }
    count = leases_expired(ls, now_ms, ids, EXPIRED_MAX, EXPIRED_KEYS_MAX);
    for (size_t i = 0; i < count; i++) {
        if (!propose_expiry(n, ids[i])) {
            lease_expire_again(ls, ids[i], now_ms + EXPIRED_RETRY_MS);
        }
    }
}

/* ---- checkpoints --------------------------------------------------------- */

static void propose_checkpoint(struct node *n)
{
    struct leases *ls = applier_leases(n->applier);
    uint64_t now_ms = node_lease_now_ms(n);
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseCheckpoint checkpoint =
        PAWL__COMMAND__V1__LEASE_CHECKPOINT__INIT;
    int64_t ids[CHECKPOINT_IDS_MAX];
    uint64_t remaining_ms[CHECKPOINT_IDS_MAX];
    size_t count =
        leases_to_log(ls, now_ms, ids, remaining_ms, CHECKPOINT_IDS_MAX);
    raft_index index;

    /* The lease time stays old until the last checkpoint is applied. */
    if (count == 0 && (!leases_time_is_old(ls, now_ms) ||
                       (n->checkpoint_term == raft_current_term(n->raft) &&
                        n->checkpoint_index > applier_index(n->applier)))) {
        return;
    }
    checkpoint.time = leases_time_now(ls, now_ms);
    checkpoint.n_ids = checkpoint.n_remaining = count;
    checkpoint.applied_index = applier_index(n->applier);
    checkpoint.ids = ids;
    checkpoint.remaining = remaining_ms;
    cmd.by_member = true;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_CHECKPOINT;
    cmd.lease_checkpoint = &checkpoint;
    index = node_append_own(n, &cmd);
    if (index == 0) {
        return; /* too much is under way: the next tick tries again */
    }
    n->checkpoint_index = index;
    n->renewals_wait = true;
    n->checkpoint_term = raft_current_term(n->raft);
    for (size_t i = 0; i < count; i++) {
        lease_is_logged(ls, ids[i]);
    }
}

/* The newest checkpoint is committed: send the renewals that waited for it. */
static void continue_renewals(struct node *n)
{
    struct node_lease_query *q;

    n->renewals_wait = false;
    LIST_FOREACH(q, &n->lease_queries, link)
    {
        if (q->awaits_log) {
            send_query(n, q);
        }
    }
}

/* Collect all overdue queries first: a done() callback may cancel other
 * queries, as a stream does when one of its renewals fails. */
static void expire_queries(struct node *n, uint64_t now_ms)
{
    struct lease_query_list overdue = LIST_HEAD_INITIALIZER(overdue);
    struct node_lease_query *q, *next;

    for (q = LIST_FIRST(&n->lease_queries); q != NULL; q = next) {
        next = LIST_NEXT(q, link);
        if (q->deadline_ms <= now_ms || node_gives_up(n, &q->read, now_ms)) {
            LIST_REMOVE(q, link);
            LIST_INSERT_HEAD(&overdue, q, link);
        }
    }
    while ((q = LIST_FIRST(&overdue)) != NULL) {
        end_query(q, node_timeout_status(n, raft_leader(n->raft) != 0), 0, 0);
    }
}

void node_leases_tick(struct node *n, uint64_t now_ms)
{
    struct node_lease_query *q;

    expire_queries(n, now_ms);
    LIST_FOREACH(q, &n->lease_queries, link)
    {
        if (now_ms - q->sent_ms >= LEASE_RESEND_MS) {
            send_query(n, q);
        }
    }
    notice_freeze(n);
    propose_expiries(n);
    if (has_lease_clock(n) && !is_checkpoint_under_way(n)) {
        propose_checkpoint(n);
    }
}

void node_leases_round(struct node *n)
{
    struct leases *ls = applier_leases(n->applier);

    if (!has_lease_clock(n) || is_checkpoint_under_way(n)) {
        return;
    }
    if (n->renewals_wait) {
        continue_renewals(n);
    }
    if (leases_have_renewals(ls)) {
        propose_checkpoint(n);
    }
}

void node_leases_stop(struct node *n)
{
    struct node_lease_query *q;

    while ((q = LIST_FIRST(&n->lease_queries)) != NULL) {
        end_query(q, ST_STOPPED, 0, 0);
    }
}
