/*
 * lease.c - etcdserverpb.Lease.
 */
#include <stdlib.h>
#include <sys/queue.h>

#include "server/api/authorize.h"
#include "server/api/services.h"
#include "server/api/write.h"
#include "server/statedb/kvhistory.h"

/* ---- grant, revoke ------------------------------------------------------- */

static void reply_grant(struct write_call *w, const struct applied *result)
{
    Etcdserverpb__LeaseGrantResponse rs =
        ETCDSERVERPB__LEASE_GRANT_RESPONSE__INIT;

    service_count_lease(w->call, result->lease_grant.id);
    rs.header = service_header(w->service, w->call, result->revision);
    rs.id = result->lease_grant.id;
    rs.ttl = result->lease_grant.ttl;
    rpc_call_reply(w->call, &rs.base);
}

static void on_grant(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__LeaseGrantRequest *rq = m;
    struct service *s = rpc_call_service(c);
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseGrant grant = PAWL__COMMAND__V1__LEASE_GRANT__INIT;

    if (rq->ttl > LEASE_TTL_MAX_S) {
        rpc_call_fail(c, ST_LEASE_TTL_TOO_LARGE);
        return;
    }
    if (!service_allow_lease(c)) {
        return;
    }
    grant.id = rq->id != 0 ? rq->id : service_new_lease_id(s);
    grant.ttl = service_clamp_ttl(s, rq->ttl);
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT;
    cmd.lease_grant = &grant;
    service_write(c, &cmd, reply_grant);
}

static void reply_revoke(struct write_call *w, const struct applied *result)
{
    Etcdserverpb__LeaseRevokeResponse rs =
        ETCDSERVERPB__LEASE_REVOKE_RESPONSE__INIT;

    rs.header = service_header(w->service, w->call, result->revision);
    rpc_call_reply(w->call, &rs.base);
}

static void on_revoke(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__LeaseRevokeRequest *rq = m;
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseRevoke revoke =
        PAWL__COMMAND__V1__LEASE_REVOKE__INIT;

    revoke.id = rq->id;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_REVOKE;
    cmd.lease_revoke = &revoke;
    service_write(c, &cmd, reply_revoke);
}

/* ---- LeaseKeepAlive: a stream; responses are in the order of requests ---- */

/* Waiting requests of one stream. Without a leader they wait for a limited
 * time, and a client with 5000 leases sends fewer in that time. */
#define KEEP_ALIVES_MAX 100000

struct keep_alive {
    struct node_lease_query query;
    TAILQ_ENTRY(keep_alive) link;
    struct keep_alive_stream *stream;
    bool is_done;
    int64_t ttl_s;
    int64_t revision; /* before the renewal */
};

TAILQ_HEAD(keep_alive_list, keep_alive);

struct keep_alive_stream {
    LIST_ENTRY(keep_alive_stream) link; /* if requires_leader */
    bool requires_leader;
    struct service *service;
    struct rpc_call *call;
    struct keep_alive_list list;
    size_t n; /* in the list */
    bool half_closed;
};

static void drop_keep_alives(struct keep_alive_stream *ks)
{
    struct keep_alive *k;

    while ((k = TAILQ_FIRST(&ks->list)) != NULL) {
        TAILQ_REMOVE(&ks->list, k, link);
        if (!k->is_done) {
            node_lease_cancel(&k->query);
        }
        free(k);
    }
}

/* Called however the stream ends. */
static void release_stream(struct keep_alive_stream *ks)
{
    drop_keep_alives(ks);
    if (ks->requires_leader) {
        LIST_REMOVE(ks, link);
    }
}

static void fail_stream(struct keep_alive_stream *ks, enum status st)
{
    release_stream(ks);
    rpc_call_fail(ks->call, st);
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
    rs.ttl = k->ttl_s;
    rpc_call_send(ks->call, &rs.base);
}

static void send_in_order(struct keep_alive_stream *ks)
{
    struct keep_alive *k;

    while ((k = TAILQ_FIRST(&ks->list)) != NULL && k->is_done) {
        TAILQ_REMOVE(&ks->list, k, link);
        ks->n--;
        send_keep_alive(ks, k);
        free(k);
    }
    if (ks->half_closed && TAILQ_EMPTY(&ks->list)) {
        release_stream(ks);
        rpc_call_finish(ks->call, GRPC_OK, NULL);
    }
}

static void keep_alive_done(struct node_lease_query *q, enum status st,
                            int64_t ttl_s, int64_t granted_ttl_s)
{
    struct keep_alive *k = (struct keep_alive *)q;
    struct keep_alive_stream *ks = k->stream;

    (void)granted_ttl_s;
    k->is_done = true;
    k->ttl_s = ttl_s;
    if (st != ST_OK) {
        fail_stream(ks, st);
        return;
    }
    send_in_order(ks);
}

static void on_keep_alive_open(struct rpc_call *c, const void *m)
{
    struct keep_alive_stream *ks = arena_alloc(rpc_call_arena(c), sizeof(*ks));
    struct service *s = rpc_call_service(c);

    (void)m;
    ks->service = s;
    ks->call = c;
    ks->requires_leader = service_requires_leader(c);
    if (ks->requires_leader) {
        LIST_INSERT_HEAD(&s->leader_streams, ks, link);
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

    if (ks->n == KEEP_ALIVES_MAX) {
        fail_stream(ks, ST_OVERLOADED);
        return;
    }
    ks->n++;
    k = mem_alloc(1, sizeof(*k));
    k->stream = ks;
    k->revision = kv_revision(applier_kv(ks->service->applier));
    k->query.renew = true;
    k->query.id = rq->id;
    k->query.done = keep_alive_done;
    TAILQ_INSERT_TAIL(&ks->list, k, link);
    node_lease_query(ks->service->node, &k->query);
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

void svc_lease_fail_without_leader(struct service *s)
{
    struct keep_alive_stream *ks;

    while ((ks = LIST_FIRST(&s->leader_streams)) != NULL) {
        fail_stream(ks, ST_NO_LEADER);
    }
}

/* ---- LeaseTimeToLive, LeaseLeases ---------------------------------------- */

/*
 * LeaseTimeToLive: the leader returns the remaining TTL. The keys are read from
 * the state of this member, after a read index.
 *
 * LeaseLeases: etcd reads the state of the member as it is (LEA12). The request
 * has no field "serializable", so here it is a linearizable read.
 *
 *     QUERYING the leader --> READING: waits for a read index --> LISTING
 */
struct lease_call {
    enum { QUERYING, READING, LISTING } state;
    struct node_lease_query query; /* QUERYING */
    struct node_read read;         /* READING */
    struct listing *listing;       /* LISTING */
    struct service *service;
    struct rpc_call *call;
    bool all;  /* LeaseLeases */
    bool keys; /* the response has the keys */
    int64_t ttl_s, granted_ttl_s;
};

/*
 * A list of keys or leases, built in steps, because there may be a million. A
 * lease that is granted or ends meanwhile may be listed or not.
 *
 * Leases are listed in the order of expiry (LEA12). They are sorted in steps,
 * too: all go into a heap, and are then taken from it.
 */
#define STEP_ITEMS 500
#define STEP_BYTES ((size_t)64 << 10) /* of keys */

struct listing {
    struct job job;            /* first */
    struct lease_call *lc;     /* NULL: the call has ended */
    int64_t lease;             /* whose keys; else the next one for the heap */
    struct buffer key;         /* the next one */
    struct lease_expiry *heap; /* the earliest first */
    size_t n_heap, heap_capacity;
    bool has_all_leases; /* in the heap */
    uint64_t start_ms;
    struct buffer packed;
    size_t held; /* bytes, with rpc_call_hold() */
};

static struct listing *listing_new(struct lease_call *lc)
{
    struct listing *l = mem_alloc(1, sizeof(*l));

    l->lc = lc;
    l->start_ms = node_now_ms(lc->service->node);
    buffer_reserve(&l->packed, RPC_HEAD_BYTES_MAX);
    l->packed.size = RPC_HEAD_BYTES_MAX;
    return l;
}

static void listing_free(struct listing *l)
{
    buffer_release(&l->key);
    free(l->heap);
    buffer_release(&l->packed);
    free(l);
}

/* A repeated field is the concatenation of its parts. */
static void append(struct listing *l, const ProtobufCMessage *part)
{
    buffer_reserve(&l->packed, protobuf_c_message_get_packed_size(part));
    l->packed.size +=
        protobuf_c_message_pack(part, l->packed.data + l->packed.size);
}

/* True after the last part. */
static bool add_keys(struct listing *l)
{
    Etcdserverpb__LeaseTimeToLiveResponse part =
        ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    ProtobufCBinaryData list[STEP_ITEMS];
    struct slice keys[STEP_ITEMS + 1];
    const struct kv *kv = applier_kv(l->lc->service->applier);
    struct kv_change pair;
    size_t n = lease_keys_from(
        applier_leases(l->lc->service->applier), l->lease,
        (struct slice){l->key.data, l->key.size}, keys, STEP_ITEMS + 1);
    size_t i = 0;

    part.keys = list;
    for (size_t bytes = 0; i < n && i < STEP_ITEMS && bytes < STEP_BYTES; i++) {
        bytes += keys[i].size;
        if (kv_get(kv, keys[i], &pair)) { /* else its delete is pending */
            list[part.n_keys++] = (ProtobufCBinaryData){
                keys[i].size, (uint8_t *)keys[i].data}; /* only read */
        }
    }
    append(l, &part.base);
    l->key.size = 0;
    if (i < n) {
        buffer_append(&l->key, keys[i].data, keys[i].size);
    }
    return i == n;
}

static bool is_before(struct lease_expiry a, struct lease_expiry b)
{
    return a.ms != b.ms ? a.ms < b.ms : a.number < b.number;
}

static void heap_push(struct listing *l, struct lease_expiry end)
{
    size_t i = l->n_heap++;

    if (i == l->heap_capacity) {
        l->heap_capacity = i > 0 ? 2 * i : 64;
        l->heap = mem_realloc(l->heap, l->heap_capacity, sizeof(end));
    }
    for (; i > 0 && is_before(end, l->heap[(i - 1) / 2]); i = (i - 1) / 2) {
        l->heap[i] = l->heap[(i - 1) / 2];
    }
    l->heap[i] = end;
}

static int64_t heap_pop(struct listing *l)
{
    int64_t id = l->heap[0].id;
    struct lease_expiry last = l->heap[--l->n_heap];
    size_t i = 0;

    for (size_t child = 1; child < l->n_heap; child = 2 * i + 1) {
        child += child + 1 < l->n_heap &&
                 is_before(l->heap[child + 1], l->heap[child]);
        if (!is_before(l->heap[child], last)) {
            break;
        }
        l->heap[i] = l->heap[child];
        i = child;
    }
    l->heap[i] = last;
    return id;
}

static void collect_leases(struct listing *l)
{
    const struct leases *ls = applier_leases(l->lc->service->applier);
    int64_t ids[STEP_ITEMS + 1];
    size_t n = leases_ids_from(ls, l->lease, ids, STEP_ITEMS + 1);

    for (size_t i = 0; i < n && i < STEP_ITEMS; i++) {
        heap_push(l, lease_expiry(ls, ids[i], l->start_ms));
    }
    l->has_all_leases = n <= STEP_ITEMS;
    l->lease = l->has_all_leases ? 0 : ids[STEP_ITEMS];
}

/* True after the last part. */
static bool add_leases(struct listing *l)
{
    Etcdserverpb__LeaseLeasesResponse part =
        ETCDSERVERPB__LEASE_LEASES_RESPONSE__INIT;
    Etcdserverpb__LeaseStatus leases[STEP_ITEMS], *list[STEP_ITEMS];

    if (!l->has_all_leases) {
        collect_leases(l);
    }
    if (!l->has_all_leases) {
        return false;
    }
    part.leases = list;
    while (l->n_heap > 0 && part.n_leases < STEP_ITEMS) {
        Etcdserverpb__LeaseStatus *lease = &leases[part.n_leases];

        etcdserverpb__lease_status__init(lease);
        lease->id = heap_pop(l);
        list[part.n_leases++] = lease;
    }
    append(l, &part.base);
    return l->n_heap == 0;
}

static void reply(struct lease_call *lc, struct buffer *list)
{
    struct service *s = lc->service;
    struct rpc_call *c = lc->call;
    Etcdserverpb__LeaseTimeToLiveResponse left =
        ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    Etcdserverpb__LeaseLeasesResponse leases =
        ETCDSERVERPB__LEASE_LEASES_RESPONSE__INIT;

    left.header = leases.header =
        service_header(s, c, kv_revision(applier_kv(s->applier)));
    left.id = lc->query.id;
    left.ttl = lc->ttl_s;
    left.grantedttl = lc->granted_ttl_s;
    rpc_call_set_context(c, NULL);
    rpc_call_reply_packed(c, lc->all ? &leases.base : &left.base, list);
}

static void fail_call(struct lease_call *lc, enum status st)
{
    rpc_call_set_context(lc->call, NULL);
    rpc_call_fail(lc->call, st);
}

/* The lease may have other keys now. False: the call has ended. */
static bool is_permitted(struct lease_call *lc)
{
    enum status st = service_permits(lc->service, lc->call);

    if (st != ST_OK) {
        fail_call(lc, st);
    }
    return st == ST_OK;
}

/* Until the next step, the list counts for the client's share of memory. */
static void wait_for_turn(struct listing *l)
{
    struct rpc_call *c = l->lc->call;
    const char *text;

    l->held = l->packed.size + l->key.size + l->n_heap * sizeof(l->heap[0]);
    if (rpc_call_hold(c, l->held)) {
        kvhistory_take_turn(l->lc->service->config.history, &l->job);
        return;
    }
    text = rpc_call_over_share(c);
    rpc_call_drop(c, l->held);
    listing_free(l);
    rpc_call_set_context(c, NULL);
    rpc_call_finish(c, GRPC_RESOURCE_EXHAUSTED, text);
}

static void next_step(struct job *j)
{
    struct listing *l = (struct listing *)j;
    struct lease_call *lc = l->lc;

    if (lc != NULL) {
        rpc_call_drop(lc->call, l->held);
    }
    if (lc != NULL && !is_permitted(lc)) {
        lc = NULL;
    }
    if (lc != NULL && !(lc->all ? add_leases(l) : add_keys(l))) {
        wait_for_turn(l);
        return;
    }
    if (lc != NULL) {
        reply(lc, &l->packed);
    }
    listing_free(l);
}

static void read_index_done(struct node_read *r, enum status st)
{
    struct lease_call *lc =
        (struct lease_call *)((char *)r - offsetof(struct lease_call, read));

    if (st != ST_OK) {
        fail_call(lc, st);
        return;
    }
    lc->state = LISTING;
    lc->listing = listing_new(lc);
    lc->listing->job.done = next_step;
    lc->listing->lease = lc->all ? INT64_MIN : lc->query.id;
    next_step(&lc->listing->job);
}

static void read_state(struct lease_call *lc)
{
    lc->state = READING;
    lc->read.done = read_index_done;
    node_read(lc->service->node, &lc->read);
}

static void time_to_live_done(struct node_lease_query *query, enum status st,
                              int64_t ttl_s, int64_t granted_ttl_s)
{
    struct lease_call *lc =
        (struct lease_call *)((char *)query -
                              offsetof(struct lease_call, query));

    lc->ttl_s = ttl_s;
    lc->granted_ttl_s = granted_ttl_s;
    if (st != ST_OK) {
        fail_call(lc, st);
    } else if (lc->keys && ttl_s >= 0) {
        read_state(lc);
    } else {
        struct listing *l = listing_new(lc);

        reply(lc, &l->packed);
        listing_free(l);
    }
}

static struct lease_call *lease_call_new(struct rpc_call *c)
{
    struct lease_call *lc = arena_alloc(rpc_call_arena(c), sizeof(*lc));

    lc->service = rpc_call_service(c);
    lc->call = c;
    lc->query.read.give_up_ms = lc->read.give_up_ms = service_give_up_ms(c);
    rpc_call_set_context(c, lc);
    return lc;
}

static void on_time_to_live(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__LeaseTimeToLiveRequest *rq = m;
    struct lease_call *lc = lease_call_new(c);

    lc->keys = rq->keys;
    lc->query.id = rq->id;
    lc->query.done = time_to_live_done;
    node_lease_query(lc->service->node, &lc->query);
}

static void on_leases(struct rpc_call *c, const void *m)
{
    struct lease_call *lc = lease_call_new(c);

    (void)m; /* has no fields */
    lc->all = true;
    read_state(lc);
}

static void on_lease_call_close(struct rpc_call *c)
{
    struct lease_call *lc = rpc_call_context(c);

    if (lc == NULL) {
        return;
    }
    switch (lc->state) {
    case QUERYING:
        node_lease_cancel(&lc->query);
        break;
    case READING:
        node_read_cancel(&lc->read);
        break;
    case LISTING:
        lc->listing->lc = NULL;
        break;
    }
}

static const struct method methods[] = {
    ETCD_METHOD("Lease/LeaseGrant", lease_grant_request, METHOD_WRITE, NULL,
                on_grant),
    ETCD_METHOD("Lease/LeaseRevoke", lease_revoke_request, METHOD_WRITE, NULL,
                on_revoke),
    METHOD_WITH("/etcdserverpb.Lease/LeaseKeepAlive",
                etcdserverpb__lease_keep_alive_request, METHOD_VOTER, NULL,
                on_keep_alive_open, .client_streams = true,
                .on_open = service_dispatch_stream, .on_message = on_keep_alive,
                .on_half_close = on_keep_alive_half_close,
                .on_close = on_keep_alive_close),
    METHOD_WITH("/etcdserverpb.Lease/LeaseTimeToLive",
                etcdserverpb__lease_time_to_live_request, METHOD_VOTER, NULL,
                on_time_to_live, .on_message = service_dispatch,
                .on_close = on_lease_call_close),
    METHOD_WITH("/etcdserverpb.Lease/LeaseLeases",
                etcdserverpb__lease_leases_request, METHOD_VOTER, NULL,
                on_leases, .on_message = service_dispatch,
                .on_close = on_lease_call_close),
};

void svc_lease_serve(struct service *s, struct rpc_server *server)
{
    service_add(s, server, methods, ARRAY_LENGTH(methods));
}
