/*
 * lease.c - the leader renews leases and reports their remaining TTLs, and
 * other members forward such queries to it. The leader also revokes expired
 * leases, and appends checkpoints: entries from which a later leader learns
 * when leases expire.
 *
 * A renewal counts only after a read index has confirmed that this member still
 * leads. Otherwise a deposed leader could extend a lease that its successor
 * lets expire. Applying the entries up to that index may take longer than a
 * TTL, and longer than the time within which a lock waiter needs the response.
 * So a query waits for these entries only if one of them may grant or revoke
 * its lease.
 *
 * A member that is not in sync cannot tell a holder that its lock was broken.
 * So it must not keep the lease alive either: see needs_in_sync.
 */
#include "server/node/lease.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/node/append.h"
#include "server/node/internal.h"

/* This bit is set in the request number of a query, and never in the request
 * number of a proposal. */
#define QUERY_BIT ((uint64_t)1 << 63)
#define LEASE_RESEND_MS 500
/* One tick revokes at most this number of leases, and stops early once their
 * total number of keys reaches the second limit. */
#define EXPIRED_MAX 500
#define EXPIRED_KEYS_MAX 500
#define EXPIRED_RETRY_MS 2000
/*
 * No lease is revoked while more than this number of committed entries wait to
 * be applied.
 */
#define BACKLOG_MAX 10000
#define CHECKPOINT_IDS_MAX 2000

LIST_HEAD(query_list, node_lease_query);

/* A query that another member has forwarded. It is freed when it ends. */
struct remote_query {
    struct node_lease_query query;
    /* The request number that the sender has given the query. */
    uint64_t remote_request;
    struct budget *memory; /* the sender's share, which counts this struct */
};

/* An entry that this member has appended as the leader. */
struct own_entry {
    raft_index index;
    raft_term term;
};

struct node_leases {
    /* The queries in progress, the newest first. They are also in a hash table,
     * because many accumulate while there is no leader. */
    struct query_list queries;
    struct node_lease_query *by_request;
    /* The last request number that was assigned to a query. */
    uint64_t last_request;
    raft_index lookahead_to; /* the highest index that a query has waited for */
    size_t
        lookahead_work; /* done by look_ahead() in this event loop iteration */

    struct own_entry expiry; /* the newest revoke of an expired lease */

    /* The newest entry that records when leases expire. */
    struct own_entry checkpoint;

    bool renewals_wait; /* renewals may be waiting for that checkpoint */

    bool is_frozen; /* the alarm CORRUPT was active at the last tick */
    uint64_t frozen_since_ms; /* when the alarm began, if is_frozen */
    uint64_t frozen_ms;       /* the total length of all earlier alarms */
};

struct node_leases *node_leases_new(uint64_t seed)
{
    struct node_leases *l = mem_alloc(1, sizeof(*l));

    l->last_request = seed >> 2;
    return l;
}

/* ---- the lease clock ----------------------------------------------------- */

/*
 * Returns true if this member leads and its lease clock runs.
 * check_leader_settled() in node.c starts the clock. That function extends the
 * leases, because no client could renew during the election. It is not enough
 * that the Raft core has committed an entry of this term.
 */
static bool has_lease_clock(const struct node *n)
{
    return node_leads(n) && n->settled_term == raft_current_term(n->raft);
}

uint64_t node_lease_now_ms(const struct node *n)
{
    const struct node_leases *l = n->leases;

    return (l->is_frozen ? l->frozen_since_ms : node_now_ms(n)) - l->frozen_ms;
}

/*
 * Leases do not age while the alarm CORRUPT is active. Otherwise all leases
 * that got no keepalive would expire when the alarm ends. During a migration
 * that would be every lease, because the new cluster has the alarm until its
 * clients arrive (docs/deploy/migrating.md).
 */
static void update_freeze(struct node *n)
{
    struct node_leases *l = n->leases;
    bool is_frozen =
        applier_has_alarm(n->applier, ETCDSERVERPB__ALARM_TYPE__CORRUPT);

    if (is_frozen && !l->is_frozen) {
        l->frozen_since_ms = node_now_ms(n);
    } else if (!is_frozen && l->is_frozen) {
        l->frozen_ms += node_now_ms(n) - l->frozen_since_ms;
    }
    l->is_frozen = is_frozen;
}

/* Is e an entry of the current term, and does it come after index? */
static bool is_after(const struct node *n, struct own_entry e, raft_index index)
{
    return e.term == raft_current_term(n->raft) && e.index > index;
}

/* ---- queries ------------------------------------------------------------- */

void node_lease_cancel(struct node_lease_query *q)
{
    LIST_REMOVE(q, link);
    HASH_DEL(q->node->leases->by_request, q);
    if (q->reading) {
        node_read_cancel(&q->read);
        q->reading = false;
    }
}

static void end_query(struct node_lease_query *q, enum status st, int64_t ttl_s,
                      int64_t granted_ttl_s)
{
    node_lease_cancel(q);
    q->done(q, st, ttl_s, granted_ttl_s);
}

/* Returns true if q must wait for a confirmation that this member is in sync
 * (read.h). */
static bool must_await_in_sync(const struct node_lease_query *q)
{
    return q->needs_in_sync && !node_is_in_sync(q->node);
}

/* End q with the leader's result, if this member may still forward that result
 * to the client. */
static void complete_query(struct node_lease_query *q, int64_t ttl_s,
                           int64_t granted_ttl_s)
{
    if (must_await_in_sync(q)) {
        q->sent_ms = 0; /* the next tick sends the query again */
    } else {
        end_query(q, ST_OK, ttl_s, granted_ttl_s);
    }
}

/* Inspect unapplied entries for the leases that they may revoke, for at most
 * the work budget of one iteration. */
static void look_ahead(struct node *n)
{
    while (applier_lookahead_index(n->applier) < n->leases->lookahead_to &&
           n->leases->lookahead_work < n->tasks.work_budget) {
        const struct raft_entry *e =
            raft_entry_at(n->raft, applier_lookahead_index(n->applier) + 1);

        applier_look_ahead(n->applier, e);
        n->leases->lookahead_work += 1 + e->size / WORK_UNIT_BYTES;
        if (applier_lookahead_index(n->applier) < e->index) {
            return; /* the effect of e is known only when it is applied */
        }
    }
}

/* Returns true if the lease certainly still exists after the committed entry at
 * index. */
static bool keeps_lease(struct node *n, int64_t id, raft_index index)
{
    n->leases->lookahead_to = MAX(n->leases->lookahead_to, index);
    look_ahead(n);
    return applier_keeps_lease(n->applier, id, index);
}

/* A checkpoint is in progress until it is committed. From then on every later
 * leader has it, so a renewal need not wait until it is applied. */
static bool is_checkpoint_in_progress(const struct node *n)
{
    return is_after(n, n->leases->checkpoint, raft_commit_index(n->raft));
}

/* Does the renewal of this lease wait for a checkpoint? */
static bool needs_checkpoint(const struct node *n, int64_t id)
{
    const struct leases *ls = applier_leases(n->applier);

    return lease_is_renewing(ls, id) &&
           (!lease_renewal_is_logged(ls, id) || is_checkpoint_in_progress(n));
}

/* A leader answers a query when it has applied the query's first read index, or
 * when no entry up to that index can revoke the lease. */
static void on_leadership_confirmed(struct node_read *r, enum status st)
{
    struct node_lease_query *q = CONTAINER_OF(r, struct node_lease_query, read);
    struct node *n = q->node;
    struct leases *ls = applier_leases(n->applier);
    uint64_t now_ms = node_lease_now_ms(n);
    int64_t granted_ttl_s = lease_ttl_s(ls, q->id), ttl_s;

    q->reading = false;
    if (st != ST_OK || !has_lease_clock(n)) {
        q->sent_ms = 0; /* the next tick sends the query again, at the latest */
        return;
    }
    if (q->index == 0) {
        q->index = q->read.index;
    }
    q->granted_index = lease_has_expired(ls, q->id, now_ms)
                           ? 0
                           : lease_granted_index(ls, q->id);
    if (q->renew) {
        ttl_s = lease_renew(ls, q->id, now_ms) != 0 ? granted_ttl_s : 0;
    } else if (lease_is_renewing(ls, q->id)) {
        ttl_s = granted_ttl_s; /* it restarts when the checkpoint is applied */
    } else {
        ttl_s = lease_remaining_s(ls, q->id, now_ms);
    }
    if (needs_checkpoint(n, q->id)) {
        q->awaits_log = true;
    } else if (applier_index(n->applier) >= q->index ||
               (q->granted_index != 0 && keeps_lease(n, q->id, q->index))) {
        complete_query(q, ttl_s, granted_ttl_s);
    } else {
        /*
         * Unapplied entries may grant or revoke the lease, so do not respond
         * yet. Retry on each tick; each retry of a renewal keeps the lease
         * alive in the meantime.
         */
        q->sent_ms = 0;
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

/* Returns true if q still has to wait for a checkpoint. The wait ends when the
 * checkpoint is committed, or when this member no longer leads. */
static bool awaits_log(const struct node *n, struct node_lease_query *q)
{
    q->awaits_log =
        q->awaits_log && has_lease_clock(n) && needs_checkpoint(n, q->id);
    return q->awaits_log;
}

static void send_query(struct node *n, struct node_lease_query *q);

/* Called when the confirmation that must_await_in_sync() required has arrived
 * or failed. */
static void on_in_sync(struct node_read *r, enum status st)
{
    struct node_lease_query *q = CONTAINER_OF(r, struct node_lease_query, read);

    q->reading = false;
    if (st == ST_OK) {
        send_query(q->node, q);
    } else {
        end_query(q, st, 0, 0);
    }
}

static void send_query(struct node *n, struct node_lease_query *q)
{
    raft_id leader = raft_leader(n->raft);

    if (q->reading) {
        return;
    }
    if (must_await_in_sync(q)) {
        q->reading = true;
        q->read.done = on_in_sync;
        node_await_in_sync(n, &q->read);
        return;
    }
    if (leader == 0 || awaits_log(n, q)) {
        return;
    }
    if (leader == n->config.id) {
        q->reading = true;
        q->read.needs_only_index = true;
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
    q->request = QUERY_BIT | ++n->leases->last_request;
    q->sent_ms = q->index = 0;
    q->deadline_ms = node_now_ms(n) + n->config.request_timeout_ms;
    LIST_INSERT_HEAD(&n->leases->queries, q, link);
    HASH_ADD(hh, n->leases->by_request, request, sizeof(q->request), q);
    if (q->needs_in_sync) {
        node_stay_in_sync(n);
    }
    send_query(n, q);
}

const struct node_lease_query *node_newest_lease_query(const struct node *n)
{
    return LIST_FIRST(&n->leases->queries);
}

static void respond_to_remote(struct node_lease_query *q, enum status st,
                              int64_t ttl_s, int64_t granted_ttl_s)
{
    struct remote_query *rq = (struct remote_query *)q;
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;

    /* After an error no response is sent; the sender retries its query. */
    if (st == ST_OK) {
        result.request = rq->remote_request;
        result.ttl = ttl_s;
        result.granted_ttl = granted_ttl_s;
        result.granted_index = q->granted_index;
        q->node->env.forward_reply(q->node->env.context, q->origin, &result);
    }
    budget_subtract(rq->memory, sizeof(*rq));
    free(rq);
}

void node_on_lease_query(struct node *n, raft_id from,
                         const Pawl__Peer__V1__Forward *item)
{
    bool renew =
        item->what_case == PAWL__PEER__V1__FORWARD__WHAT_LEASE_KEEP_ALIVE;
    struct remote_query *rq;
    struct budget *memory;
    char name[32];

    if (!node_leads(n)) {
        return;
    }
    snprintf(name, sizeof(name), "member %" PRIx64, from);
    memory = budget_open(n->config.memory, name);
    if (!budget_allows(memory, sizeof(*rq))) {
        budget_close(memory);
        return; /* Drop the query; the sender retries it. */
    }
    budget_add(memory, sizeof(*rq));
    budget_close(memory);
    rq = mem_alloc(1, sizeof(*rq));
    rq->memory = memory;
    rq->remote_request = item->request;
    rq->query.renew = renew;
    rq->query.id = renew ? item->lease_keep_alive : item->lease_time_to_live;
    rq->query.origin = from;
    rq->query.done = respond_to_remote;
    node_lease_query(n, &rq->query);
}

void node_on_lease_result(struct node *n,
                          const Pawl__Peer__V1__ForwardResult *item)
{
    struct node_lease_query *q;

    HASH_FIND(hh, n->leases->by_request, &item->request, sizeof(item->request),
              q);
    if (q != nullptr && q->origin == 0) {
        q->granted_index = item->granted_index;
        complete_query(q, item->ttl, item->granted_ttl);
    }
}

void node_leases_resend(struct node *n)
{
    struct node_lease_query *q;

    LIST_FOREACH(q, &n->leases->queries, link)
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
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_REVOKE;
    cmd.lease_revoke = &revoke;
    index = node_append_own(n, &cmd);
    if (index != 0) {
        n->leases->expiry = (struct own_entry){index, revoke.expiry_term};
    }
    return index != 0;
}

/*
 * New revokes wait until the previous revokes are applied, because each entry
 * delays the requests after it. A revoke that is in this leader's log is never
 * retried: either it is applied, or a new leader lets the lease expire.
 */
static void propose_expiries(struct node *n)
{
    struct leases *ls = applier_leases(n->applier);
    uint64_t now_ms = node_lease_now_ms(n);
    int64_t ids[EXPIRED_MAX];
    size_t count;

    if (n->leases->is_frozen) {
        /* Revoke nothing: no key may change during the alarm CORRUPT (MNT4). */
        return;
    }
    if (!has_lease_clock(n) ||
        is_after(n, n->leases->expiry, applier_index(n->applier)) ||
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

    /*
     * A checkpoint without leases only updates the lease time. Skip it if an
     * earlier checkpoint is not applied yet, because the time looks old until
     * then.
     */
    if (count == 0 &&
        (!leases_time_is_old(ls, now_ms) ||
         is_after(n, n->leases->checkpoint, applier_index(n->applier)))) {
        return;
    }
    checkpoint.time = leases_time_now(ls, now_ms);
    checkpoint.n_ids = checkpoint.n_remaining = count;
    checkpoint.applied_index = applier_index(n->applier);
    checkpoint.ids = ids;
    checkpoint.remaining = remaining_ms;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_CHECKPOINT;
    cmd.lease_checkpoint = &checkpoint;
    index = node_append_own(n, &cmd);
    if (index == 0) {
        return; /* the log accepts no entry now; the next tick retries */
    }
    n->leases->checkpoint =
        (struct own_entry){index, raft_current_term(n->raft)};
    n->leases->renewals_wait = true;
    for (size_t i = 0; i < count; i++) {
        lease_mark_logged(ls, ids[i]);
    }
}

/* The newest checkpoint is committed: send the renewals that waited for it. */
static void continue_renewals(struct node *n)
{
    struct node_lease_query *q;

    n->leases->renewals_wait = false;
    LIST_FOREACH(q, &n->leases->queries, link)
    {
        if (q->awaits_log) {
            send_query(n, q);
        }
    }
}

/* ---- ticks and iterations ------------------------------------------------ */

/*
 * A client's renewal does not time out while this member is in sync. It is then
 * waiting for the leader, usually for the sync of a checkpoint, so a retry at
 * another member would not help. Some clients never renew again after an error.
 * The leader's copy of a forwarded renewal does time out, because it is resent.
 */
static bool waits_while_in_sync(const struct node_lease_query *q)
{
    return q->renew && q->origin == 0;
}

static bool is_overdue(const struct node_lease_query *q, uint64_t now_ms)
{
    return q->deadline_ms <= now_ms &&
           !(waits_while_in_sync(q) && node_is_in_sync(q->node));
}

/* The overdue queries are collected first, because a done() callback may cancel
 * other queries. A keepalive stream does so when one of its renewals fails. */
static void expire_queries(struct node *n, uint64_t now_ms)
{
    struct query_list overdue = LIST_HEAD_INITIALIZER(overdue);
    struct node_lease_query *q, *next;

    for (q = LIST_FIRST(&n->leases->queries); q != nullptr; q = next) {
        next = LIST_NEXT(q, link);
        if (is_overdue(q, now_ms) || node_gives_up(n, &q->read, now_ms)) {
            LIST_REMOVE(q, link);
            LIST_INSERT_HEAD(&overdue, q, link);
        }
    }
    while ((q = LIST_FIRST(&overdue)) != nullptr) {
        end_query(q, node_timeout_status(n, raft_leader(n->raft) != 0), 0, 0);
    }
}

void node_leases_tick(struct node *n, uint64_t now_ms)
{
    struct node_lease_query *q;

    expire_queries(n, now_ms);
    LIST_FOREACH(q, &n->leases->queries, link)
    {
        if (waits_while_in_sync(q)) {
            node_stay_in_sync(n);
        }
        if (now_ms - q->sent_ms >= LEASE_RESEND_MS) {
            send_query(n, q);
        }
    }
    update_freeze(n);
    propose_expiries(n);
    if (has_lease_clock(n) && !is_checkpoint_in_progress(n)) {
        propose_checkpoint(n);
    }
}

void node_leases_begin_iteration(struct node *n)
{
    n->leases->lookahead_work = 0;
    look_ahead(n); /* in each iteration, to get ahead of the applier */
}

void node_leases_continue(struct node *n)
{
    if (!has_lease_clock(n) || is_checkpoint_in_progress(n)) {
        return;
    }
    if (n->leases->renewals_wait) {
        continue_renewals(n);
    }
    if (leases_have_renewals(applier_leases(n->applier))) {
        propose_checkpoint(n);
    }
}

void node_leases_stop(struct node *n)
{
    struct node_lease_query *q;

    while ((q = LIST_FIRST(&n->leases->queries)) != nullptr) {
        end_query(q, ST_STOPPED, 0, 0);
    }
}
