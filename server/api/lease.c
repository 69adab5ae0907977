/*
 * lease.c - etcdserverpb.Lease, and pawl.v1.Session. pawl.v1.Lease is in
 * pawllease.c.
 */
#include "server/api/lease.h"

#include <stdlib.h>
#include <sys/queue.h>

#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "server/kv/pack.h"
#include "server/node/lease.h"
#include "server/request/caller.h"
#include "server/request/read.h"
#include "server/request/redirect.h"
#include "server/request/response.h"
#include "server/request/write.h"

/* ---- grant, revoke ------------------------------------------------------- */

static void reply_grant(struct rpc_call *c, const struct apply_result *result)
{
    Etcdserverpb__LeaseGrantResponse rs =
        ETCDSERVERPB__LEASE_GRANT_RESPONSE__INIT;

    rpc_call_set_metadata(c, "pawl-session", metadata_session_text(c, result));
    rs.header = service_header(c, result->revision);
    rs.id = result->lease_grant.id;
    rs.ttl = result->lease_grant.ttl;
    rpc_call_reply(c, &rs.base);
}

static void reply_open(struct rpc_call *c, const struct apply_result *result)
{
    Pawl__V1__OpenResponse rs = PAWL__V1__OPEN_RESPONSE__INIT;

    rs.header = service_header(c, result->revision);
    rs.lease = result->lease_grant.id;
    rs.ttl = result->lease_grant.ttl;
    rs.session = metadata_session_text(c, result);
    rpc_call_reply(c, &rs.base);
}

static void propose_grant(struct rpc_call *c,
                          const Etcdserverpb__LeaseGrantRequest *rq,
                          write_reply *reply)
{
    struct service *s = service_of(c);
    Pawl__Command__V1__LeaseGrant grant = PAWL__COMMAND__V1__LEASE_GRANT__INIT;
    bool is_session = reply == reply_open;
    bool is_exact = !is_session && metadata_wants_exact_ttl(c);
    int64_t min_s = is_exact ? 1 : lease_usual_min_s(s->config.election_ms);

    if (rq->ttl > LEASE_TTL_MAX_S) {
        rpc_call_fail(c, ST_LEASE_TTL_TOO_LARGE);
        return;
    }
    grant.id = rq->id != 0 ? rq->id : write_new_lease_id(s);
    grant.ttl = MAX(rq->ttl, min_s);
    /*
     * The libraries ask for an exact TTL for their locks. Such a lease has a
     * predictable id, and at first no key whose permissions would protect it.
     */
    grant.is_session = is_session || is_exact;
    write_command(c, COMMAND_WITH(LEASE_GRANT, lease_grant, &grant), reply);
}

static void on_grant(struct rpc_call *c, const void *m)
{
    propose_grant(c, m, reply_grant);
}

static void on_open_session(struct rpc_call *c, const void *m)
{
    propose_grant(c, m, reply_open);
}

static void on_revoke(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__LeaseRevokeRequest *rq = m;
    Pawl__Command__V1__LeaseRevoke revoke =
        PAWL__COMMAND__V1__LEASE_REVOKE__INIT;

    revoke.id = rq->id;
    write_command(c, COMMAND_WITH(LEASE_REVOKE, lease_revoke, &revoke),
                  write_reply_header);
}

/* ---- LeaseKeepAlive: a stream; responses are normally in order ----------- */

/*
 * A response does not wait for a request that had already been waiting for this
 * long, usually for the disk. The client would give up its other leases.
 */
#define OVERTAKE_MS 400

/* One request of a LeaseKeepAlive stream. */
struct keep_alive {
    struct node_lease_query query;
    TAILQ_ENTRY(keep_alive) link;
    struct keep_alive_stream *stream;
    enum { KEEP_ALIVE_WAITING, KEEP_ALIVE_STARTED, KEEP_ALIVE_DONE } state;
    int64_t ttl_s;
    uint64_t arrived_ms, done_ms; /* on node_now_ms() */
    int64_t revision;             /* the store's revision before the renewal */
};

TAILQ_HEAD(keep_alive_list, keep_alive);

struct keep_alive_stream {
    /* In leader_streams, if requires_leader. */
    LIST_ENTRY(keep_alive_stream) link;
    bool requires_leader;
    struct service *service;
    /* The state that all keepalive streams of this member share. */
    struct keep_alives *all;
    struct rpc_call *call;
    /* The unanswered keepalives, in the order of their arrival. */
    struct keep_alive_list list;
    /* The number of keepalives in the list, and how many of them the node is
     * serving. */
    size_t n, n_started;
    /* The first keepalive that is not started, or NULL. No later one is started
     * either. */
    struct keep_alive *first_waiting;
    struct task starter; /* starts the waiting keepalives */
    /* The client has finished sending. */
    bool half_closed;
};

/*
 * Returns true if a keepalive waits, and the concurrency limit allows it to
 * start. A stream may always have one in progress.
 */
static bool can_start(const struct keep_alive_stream *ks)
{
    return ks->first_waiting != nullptr &&
           (ks->n_started == 0 ||
            ks->n_started + ks->all->n_started < STARTED_KEEP_ALIVES_MAX);
}

static void start_keep_alive(struct keep_alive_stream *ks)
{
    struct keep_alive *k = ks->first_waiting;

    ASSERT(k->state == KEEP_ALIVE_WAITING);
    k->state = KEEP_ALIVE_STARTED;
    ks->first_waiting = TAILQ_NEXT(k, link);
    ks->n_started++;
    ks->all->n_started++;
    node_lease_query(ks->service->node, &k->query);
}

static void end_keep_alive(struct keep_alive_stream *ks, struct keep_alive *k)
{
    ASSERT(k->state == KEEP_ALIVE_STARTED);
    k->state = KEEP_ALIVE_DONE;
    ks->n_started--;
    ks->all->n_started--;
}

static size_t start_waiting(struct task *t, size_t work_max)
{
    struct keep_alive_stream *ks =
        CONTAINER_OF(t, struct keep_alive_stream, starter);
    size_t work = 0;

    for (; work < work_max && can_start(ks); work++) {
        start_keep_alive(ks);
    }
    if (work > 0) {
        /*
         * The task is woken even if no keepalive waits any more, because the
         * node needs another event loop iteration to serve the started ones.
         */
        task_wake(node_tasks(ks->service->node), t);
    }
    return work;
}

static void keep_alive_free(struct keep_alive_stream *ks, struct keep_alive *k)
{
    TAILQ_REMOVE(&ks->list, k, link);
    if (ks->n-- > OWN_KEEP_ALIVES) {
        rpc_call_uncharge(ks->call, sizeof(*k));
    }
    if (k->state == KEEP_ALIVE_STARTED) {
        node_lease_cancel(&k->query);
        end_keep_alive(ks, k);
    }
    free(k);
}

/* This function is called for every way in which a stream can end. */
static void release_stream(struct keep_alive_stream *ks)
{
    task_dequeue(&ks->starter);
    while (!TAILQ_EMPTY(&ks->list)) {
        keep_alive_free(ks, TAILQ_FIRST(&ks->list));
    }
    if (ks->requires_leader) {
        LIST_REMOVE(ks, link);
    }
}

static void fail_stream(struct keep_alive_stream *ks, enum status st)
{
    release_stream(ks);
    rpc_call_fail(ks->call, st);
}

/* Has this member applied a revoke of the lease that k has renewed? */
static bool is_revoked(struct applier *a, const struct keep_alive *k)
{
    return applier_index(a) >= k->query.granted_index &&
           lease_granted_index(applier_leases(a), k->query.id) !=
               k->query.granted_index;
}

static void send_keep_alive(struct keep_alive_stream *ks,
                            const struct keep_alive *k)
{
    Etcdserverpb__LeaseKeepAliveResponse rs =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header;

    service_fill_header(ks->service, &header, k->revision);
    rs.header = &header;
    rs.id = k->query.id;
    rs.ttl = is_revoked(ks->service->applier, k) ? 0 : k->ttl_s;
    rpc_call_send(ks->call, &rs.base);
}

/*
 * Sends the responses that are ready, in request order. Finishes a half-closed
 * stream after the last one. A response that has waited for its whole TTL says
 * nothing about the lease any more, so the client must ask again.
 */
static void send_in_order(struct keep_alive_stream *ks)
{
    struct keep_alive *k;

    while ((k = TAILQ_FIRST(&ks->list)) != nullptr &&
           k->state == KEEP_ALIVE_DONE) {
        uint64_t waited_s =
            (node_now_ms(ks->service->node) - k->done_ms) / 1000;

        if (k->ttl_s > 0 && waited_s >= (uint64_t)k->ttl_s) {
            fail_stream(ks, ST_TIMEOUT);
            return;
        }
        send_keep_alive(ks, k);
        keep_alive_free(ks, k);
    }
    if (ks->half_closed && TAILQ_EMPTY(&ks->list)) {
        release_stream(ks);
        rpc_call_finish(ks->call, GRPC_OK, nullptr);
    }
}

static void keep_alive_done(struct node_lease_query *q, enum status st,
                            int64_t ttl_s, int64_t granted_ttl_s)
{
    struct keep_alive *k = (struct keep_alive *)q;
    struct keep_alive_stream *ks = k->stream;

    (void)granted_ttl_s;
    end_keep_alive(ks, k);
    k->ttl_s = ttl_s;
    k->done_ms = node_now_ms(ks->service->node);
    if (st != ST_OK) {
        fail_stream(ks, st);
        return;
    }
    if (can_start(ks)) {
        task_wake(node_tasks(ks->service->node), &ks->starter);
    }
    if (k->arrived_ms >= TAILQ_FIRST(&ks->list)->arrived_ms + OVERTAKE_MS) {
        send_keep_alive(ks, k);
        keep_alive_free(ks, k);
    }
    send_in_order(ks);
}

static void on_keep_alive_open(struct rpc_call *c, const void *m)
{
    struct keep_alive_stream *ks = arena_alloc(rpc_call_arena(c), sizeof(*ks));

    (void)m;
    ks->service = service_of(c);
    ks->all = service_state(c);
    ks->call = c;
    ks->starter.step = start_waiting;
    ks->requires_leader = caller_of(c)->metadata.requires_leader;
    if (ks->requires_leader) {
        LIST_INSERT_HEAD(&ks->all->leader_streams, ks, link);
    }
    TAILQ_INIT(&ks->list);
    rpc_call_set_context(c, ks);
}

static void on_keep_alive(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__LeaseKeepAliveRequest *rq =
        (const Etcdserverpb__LeaseKeepAliveRequest *)m;
    struct keep_alive_stream *ks = rpc_call_context(c);
    struct keep_alive *k;

    if (ks->n >= OWN_KEEP_ALIVES && !rpc_call_charge(c, sizeof(*k))) {
        rpc_call_set_detail(c, rpc_call_report_over_share(c));
        rpc_call_uncharge(c, sizeof(*k));
        /*
         * Use an error that makes the client retry: another member may have a
         * leader.
         */
        fail_stream(ks, ST_OVERLOADED);
        return;
    }
    ks->n++;
    k = mem_alloc(1, sizeof(*k));
    k->stream = ks;
    k->arrived_ms = node_now_ms(ks->service->node);
    k->revision = kv_revision(applier_kv(ks->service->applier));
    k->query.renew = true;
    k->query.needs_in_sync = ks->requires_leader;
    k->query.id = rq->id;
    k->query.done = keep_alive_done;
    TAILQ_INSERT_TAIL(&ks->list, k, link);
    if (ks->first_waiting == nullptr) {
        ks->first_waiting = k;
    }
    if (can_start(ks)) {
        start_keep_alive(ks);
    }
}

static void on_keep_alive_half_close(struct rpc_call *c)
{
    struct keep_alive_stream *ks = rpc_call_context(c);

    ks->half_closed = true;
    send_in_order(ks);
}

static void on_keep_alive_close(struct rpc_call *c)
{
    release_stream(rpc_call_context(c));
}

bool keep_alives_need_in_sync(const struct keep_alives *all)
{
    return !LIST_EMPTY(&all->leader_streams);
}

void keep_alives_fail_stale(struct keep_alives *all, enum status st)
{
    struct keep_alive_stream *ks;

    while ((ks = LIST_FIRST(&all->leader_streams)) != nullptr) {
        fail_stream(ks, st);
    }
}

/* ---- LeaseTimeToLive, LeaseLeases ---------------------------------------- */

/*
 * There may be a million leases, or a million keys of one lease, so a cursor
 * lists them incrementally. A lease that is granted or revoked in the meantime
 * may or may not be listed.
 */
#define STEP_ITEMS 128
#define FIELD_LEASES 2 /* a field number in LeaseLeasesResponse */

/*
 * A LeaseTimeToLive call. The remaining TTL comes from the leader. The keys are
 * read from the state of this member, after a read index. It lives in the
 * call's arena.
 */
struct ttl_call {
    /* Must be first; used during the query to the leader. */
    struct call_context context;
    struct node_lease_query query;
    struct rpc_call *call;
    /* The fields of the response other than the keys. */
    Etcdserverpb__LeaseTimeToLiveResponse head;
    struct cursor_list keys;
};

static size_t list_keys(struct cursor_list *l, struct buffer *out,
                        size_t work_max)
{
    struct ttl_call *t = CONTAINER_OF(l, struct ttl_call, keys);
    struct service *s = service_of(t->call);
    Etcdserverpb__LeaseTimeToLiveResponse part =
        ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    ProtobufCBinaryData list[STEP_ITEMS];
    struct slice keys[STEP_ITEMS + 1];
    size_t n = lease_keys_from(applier_leases(s->applier), t->head.id,
                               slice_of_buffer(&l->next), keys, STEP_ITEMS + 1);
    size_t i = 0, work = 0;

    l->status = caller_permits(t->call); /* the lease may have new keys */
    part.keys = list;
    for (; i < n && i < STEP_ITEMS && work < work_max; i++) {
        work += 1 + keys[i].size / WORK_UNIT_BYTES;
        list[part.n_keys++] = bytes_of(keys[i]);
    }
    pack_fields(out, &part.base);
    l->is_done = i == n;
    l->next.size = 0;
    if (!l->is_done) {
        buffer_append(&l->next, keys[i].data, keys[i].size);
    }
    return work;
}

static void serve_keys(struct rpc_call *c, const void *call)
{
    struct ttl_call *t = (struct ttl_call *)call;

    t->keys.step = list_keys;
    cursor_add_list(response_start(c, &t->head.base, &t->head.header, 0, false),
                    &t->keys);
}

static void time_to_live_done(struct node_lease_query *query, enum status st,
                              int64_t ttl_s, int64_t granted_ttl_s)
{
    struct ttl_call *t = CONTAINER_OF(query, struct ttl_call, query);
    struct rpc_call *c = t->call;
    const Etcdserverpb__LeaseTimeToLiveRequest *rq =
        (const Etcdserverpb__LeaseTimeToLiveRequest *)rpc_call_request(c);

    rpc_call_set_context(c, nullptr);
    etcdserverpb__lease_time_to_live_response__init(&t->head);
    t->head.id = rq->id;
    t->head.ttl = ttl_s;
    t->head.grantedttl = granted_ttl_s;
    if (st != ST_OK) {
        rpc_call_fail(c, st);
    } else if (rq->keys && ttl_s >= 0) {
        read_linearizable(c, t, serve_keys);
    } else {
        t->head.header = service_header_now(c);
        rpc_call_reply(c, &t->head.base);
    }
}

static void cancel_time_to_live(struct call_context *context)
{
    node_lease_cancel(&((struct ttl_call *)context)->query);
}

static void on_time_to_live(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__LeaseTimeToLiveRequest *rq = m;
    struct ttl_call *t = arena_alloc(rpc_call_arena(c), sizeof(*t));

    t->context.cancel = cancel_time_to_live;
    t->call = c;
    t->query.id = rq->id;
    /* The TTL comes from the leader and is up to date, so the permission check
     * must not use stale state either. */
    t->query.needs_in_sync = auth_is_enabled(service_auth(c));
    t->query.read.give_up_ms = redirect_give_up_ms(c);
    t->query.done = time_to_live_done;
    rpc_call_set_context(c, t);
    node_lease_query(service_of(c)->node, &t->query);
}

/*
 * A LeaseLeases call. It is a linearizable read, because the request has no
 * field "serializable"; etcd reads the local state instead (LEA12). It lives in
 * the call's arena.
 */
struct leases_call {
    struct cursor_list leases; /* must be first, for casts */
    struct rpc_call *call;
    /* The fields of the response other than the leases. */
    Etcdserverpb__LeaseLeasesResponse head;
    uint64_t start_ms;
    int64_t next_id; /* the next lease to add to the sorter */
    bool has_all;    /* all leases are in the sorter */
};

/* Leases are listed in the order of expiry (LEA12). */
static int compare_expiry(const void *a, const void *b, void *context)
{
    const struct lease_expiry *x = *(void *const *)a, *y = *(void *const *)b;

    (void)context;
    if (x->ms != y->ms) {
        return x->ms < y->ms ? -1 : 1;
    }
    return x->number < y->number ? -1 : x->number > y->number;
}

static size_t list_leases(struct cursor_list *l, struct buffer *out,
                          size_t work_max)
{
    struct leases_call *lc = (struct leases_call *)l;
    const struct leases *ls = applier_leases(service_of(lc->call)->applier);
    Etcdserverpb__LeaseStatus lease = ETCDSERVERPB__LEASE_STATUS__INIT;
    size_t work = 0;

    for (; !lc->has_all && work < work_max; work += SORTER_WORK) {
        int64_t ids[2]; /* the lease to add, and the next one */
        size_t n = leases_ids_from(ls, lc->next_id, ids, 2);

        if (n > 0) {
            struct lease_expiry e = lease_expiry(ls, ids[0], lc->start_ms);

            sorter_add(&l->sorter,
                       arena_copy(rpc_call_arena(lc->call), &e, sizeof(e)));
            lc->next_id = ids[n - 1];
        }
        lc->has_all = n < 2;
    }
    while (sorter_count(&l->sorter) > 0 && work < work_max) {
        const struct lease_expiry *e = sorter_next(&l->sorter);

        work += e != nullptr ? 1 : SORTER_WORK;
        if (e != nullptr) {
            lease.id = e->id;
            pack_item(out, FIELD_LEASES, &lease.base);
        }
    }
    l->is_done = lc->has_all && sorter_count(&l->sorter) == 0;
    return work;
}

static void on_leases(struct rpc_call *c, const void *m)
{
    struct leases_call *lc = arena_alloc(rpc_call_arena(c), sizeof(*lc));

    (void)m; /* the request has no fields */
    lc->leases.step = list_leases;
    lc->leases.sorter.compare = compare_expiry;
    lc->call = c;
    lc->start_ms = node_lease_now_ms(service_of(c)->node);
    lc->next_id = INT64_MIN;
    etcdserverpb__lease_leases_response__init(&lc->head);
    cursor_add_list(
        response_start(c, &lc->head.base, &lc->head.header, 0, false),
        &lc->leases);
}

static const struct method methods[] = {
    ETCD_METHOD("Lease/LeaseGrant", lease_grant_request, METHOD_WRITE, nullptr,
                on_grant),
    METHOD("/pawl.v1.Session/Open", etcdserverpb__lease_grant_request,
           METHOD_WRITE, nullptr, on_open_session),
    ETCD_METHOD("Lease/LeaseRevoke", lease_revoke_request, METHOD_WRITE,
                nullptr, on_revoke),
    METHOD_WITH("/etcdserverpb.Lease/LeaseKeepAlive",
                etcdserverpb__lease_keep_alive_request, METHOD_VOTER, nullptr,
                on_keep_alive_open, .client_streams = true,
                .on_open = method_dispatch_stream, .on_message = on_keep_alive,
                .on_half_close = on_keep_alive_half_close,
                .on_close = on_keep_alive_close),
    ETCD_METHOD("Lease/LeaseTimeToLive", lease_time_to_live_request,
                METHOD_VOTER, nullptr, on_time_to_live),
    ETCD_METHOD("Lease/LeaseLeases", lease_leases_request, METHOD_READ, nullptr,
                on_leases),
};

const struct method_table lease_service = {methods, ARRAY_LENGTH(methods)};
