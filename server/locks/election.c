/*
 * election.c - v3electionpb.Election and pawl.v1.Election. A campaign is a
 * request for the lock of the same name, with a value (waiters.h).
 */
#include <stdlib.h>
#include <string.h>

#include "etcd/v3election.pb-c.h"
#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "server/kv/pack.h"
#include "server/locks/services.h"
#include "server/locks/waiters.h"
#include "server/request/caller.h"
#include "server/request/response.h"
#include "server/request/write.h"
#include "server/statedb/kvhistory.h"

/* An observer gets no further response while more than this size is queued for
 * it. */
#define WINDOW_BYTES ((size_t)64 << 10)

/* ---- Campaign ------------------------------------------------------------ */

static void respond_campaign(struct rpc_call *c, const struct waiter_outcome *o)
{
    V3electionpb__CampaignResponse rs = V3ELECTIONPB__CAMPAIGN_RESPONSE__INIT;
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;

    if (o->status == ST_LOCK_LOST) {
        /* The error shows the client whether it can campaign again with the
         * same lease, or needs a new one. */
        bool has_lease =
            lease_exists(applier_leases(service_of(c)->applier), o->lease);

        service_fail(c,
                     has_lease ? ST_CANDIDATE_KEY_DELETED : ST_LEASE_NOT_FOUND,
                     nullptr);
        return;
    }
    if (o->status != ST_OK) {
        service_fail(c, o->status, o->text);
        return;
    }
    /* ELE2 in docs/internals/etcd-behaviour.md. */
    rs.header = service_header(c, o->queued_revision);
    rs.leader = &leader;
    leader.name = bytes_of(o->name);
    leader.key = bytes_of(o->key);
    leader.rev = o->token;
    leader.lease = o->lease;
    rpc_call_reply(c, &rs.base);
}

static void on_campaign(struct rpc_call *c, const void *m)
{
    const V3electionpb__CampaignRequest *rq = m;
    const struct election_calls *es = service_state(c);

    waiter_start_as_etcd(es->waiters, c,
                         &(struct waiter_options){
                             .name = slice_of(rq->name),
                             .lease = rq->lease,
                             .campaign = true,
                             .value = slice_of(rq->value),
                             .respond = respond_campaign,
                         });
}

/* ---- Proclaim, Resign ---------------------------------------------------- */

/* Proposes a transaction that executes op only if the leader's key still has
 * the create_revision with which it was elected. */
static void write_as_leader(struct rpc_call *c,
                            const V3electionpb__LeaderKey *leader,
                            Etcdserverpb__RequestOp *op, write_reply *reply)
{
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__Compare is_leader = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__Compare *compare = &is_leader;

    is_leader.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    is_leader.key = leader->key;
    is_leader.target_union_case =
        ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
    is_leader.create_revision = leader->rev;
    txn.compare = &compare;
    txn.n_compare = 1;
    txn.success = &op;
    txn.n_success = 1;
    write_command(c, COMMAND_WITH(TXN, txn, &txn), reply);
}

static enum status check_leader_key(struct rpc_call *c,
                                    const V3electionpb__LeaderKey *leader,
                                    size_t value_bytes)
{
    if (leader == nullptr || leader->key.len == 0) {
        return leader == nullptr ? ST_MISSING_LEADER_KEY : ST_EMPTY_KEY;
    }
    return service_check_size(c, leader->key.len + value_bytes);
}

static enum status check_proclaim(struct rpc_call *c, const void *m)
{
    const V3electionpb__ProclaimRequest *rq = m;

    return check_leader_key(c, rq->leader, rq->value.len);
}

static enum status check_resign(struct rpc_call *c, const void *m)
{
    const V3electionpb__ResignRequest *rq = m;

    return check_leader_key(c, rq->leader, 0);
}

static void reply_proclaim(struct rpc_call *c,
                           const struct apply_result *result)
{
    if (result->txn.response.succeeded) {
        write_reply_header(c, result);
    } else {
        write_set_failed(c);
        service_fail(c, ST_ELECTION_NOT_LEADER, nullptr);
    }
}

static void on_proclaim(struct rpc_call *c, const void *m)
{
    const V3electionpb__ProclaimRequest *rq = m;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;

    put.key = rq->leader->key;
    put.value = rq->value;
    put.ignore_lease = true; /* the key keeps its lease */
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = &put;
    write_as_leader(c, rq->leader, &op, reply_proclaim);
}

static void on_resign(struct rpc_call *c, const void *m)
{
    const V3electionpb__ResignRequest *rq = m;
    Etcdserverpb__DeleteRangeRequest delete =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;

    delete.key = rq->leader->key;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op.request_delete_range = &delete;
    write_as_leader(c, rq->leader, &op, write_reply_header);
}

/* ---- Leader, Observe ----------------------------------------------------- */

/* The election that a LeaderRequest of either service names. */
struct election {
    struct slice name; /* in the call's arena */
    /* In etcd's service any key below the name can lead, and each response has
     * a leader. */
    bool is_etcd;
};

static struct election election_of(const void *m)
{
    const ProtobufCMessage *base = m;
    const V3electionpb__LeaderRequest *etcd = m;
    const Pawl__V1__LeaderRequest *own = m;
    bool is_etcd =
        base->descriptor == &v3electionpb__leader_request__descriptor;

    return (struct election){slice_of(is_etcd ? etcd->name : own->name),
                             is_etcd};
}

/*
 * Returns the leader's key-value pair, which is all zero if there is no leader.
 */
static struct kv_change find_leader(const struct service *s, struct election e)
{
    struct kv_change pair;
    struct lock_state ls;
    bool found;

    if (e.is_etcd) {
        found = waiters_oldest_key(s, e.name, &pair);
    } else {
        lock_inspect(applier_locks(s->applier), e.name, &ls);
        found = ls.held && kv_get(applier_kv(s->applier), ls.holder, &pair);
    }
    return found ? pair : (struct kv_change){};
}

/* Returns false for the result of find_leader() if there is no leader. */
static bool is_leader(const struct kv_change *pair)
{
    return pair->create_revision != 0;
}

/* The LeaderResponse of both services has the same encoding. */
struct leader_response {
    V3electionpb__LeaderResponse response;
    Etcdserverpb__ResponseHeader header;
    Mvccpb__KeyValue kv;
};

static void make_response(struct leader_response *rs, const struct service *s,
                          const struct kv_change *leader)
{
    v3electionpb__leader_response__init(&rs->response);
    mvccpb__key_value__init(&rs->kv);
    service_fill_header(s, &rs->header, kv_revision(applier_kv(s->applier)));
    rs->response.header = &rs->header;
    rs->response.kv = is_leader(leader) ? &rs->kv : nullptr;
    rs->kv.key = bytes_of(leader->key);
    rs->kv.value = bytes_of(leader->value);
    rs->kv.create_revision = leader->create_revision;
    rs->kv.mod_revision = leader->mod_revision;
    rs->kv.version = leader->version;
    rs->kv.lease = leader->lease;
}

static enum status check_name(struct rpc_call *c, const void *m)
{
    (void)c;
    return lock_check_name(election_of(m).name);
}

/*
 * Sends a leader whose value is not in memory. The value of a candidate is
 * always in memory, but by etcd's rule any key below the name can be the
 * leader. The cursor can encode LeaderResponse.kv, because it has the same
 * field number as PutResponse.prev_kv.
 */
static void send_cold_leader(struct rpc_call *c, struct slice key)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    const struct kv_read read = {
        .rq = &range,
        .revision = kv_revision(applier_kv(service_of(c)->applier)),
        .sub = KV_WHOLE_REVISION,
        .encoding = KV_AS_PREV_KV,
    };
    V3electionpb__LeaderResponse *head =
        arena_alloc(rpc_call_arena(c), sizeof(*head));

    v3electionpb__leader_response__init(head);
    range.key = bytes_of(key);
    cursor_add_range(
        response_start(c, &head->base, &head->header, read.revision, false),
        &read);
}

static void serve_leader(struct rpc_call *c, const void *m)
{
    struct service *s = service_of(c);
    struct election e = election_of(m);
    struct kv_change leader = find_leader(s, e);
    struct leader_response rs;

    if (!is_leader(&leader) && e.is_etcd) {
        service_fail(c, ST_ELECTION_NO_LEADER, nullptr);
        return;
    }
    if (leader.is_cold) {
        send_cold_leader(c, leader.key);
        return;
    }
    if (response_charge_or_defer(c, leader.key.size + leader.value.size,
                                 serve_leader)) {
        make_response(&rs, s, &leader);
        rpc_call_reply(c, &rs.response.base);
    }
}

/*
 * An Observe call: a stream that sends the leader's key-value pair whenever it
 * has changed. It may skip pairs, so nothing accumulates for a slow client.
 * Leaders are sent in the order of create_revision, and the pairs of one leader
 * in the order of mod_revision.
 */
struct observer {
    struct lock_observer changes; /* must be first, for casts */
    /* The observer starts after this read index, so it never sends an older
     * leader than another member has sent before. */
    struct node_read read;
    LIST_ENTRY(observer) link;
    struct election_calls *owner;
    struct service *service;
    struct rpc_call *call;
    struct election election;
    bool is_reading, requires_leader;
    /* The observer waits until the client has read what was sent, or until a
     * value is fetched from disk. */
    bool is_paused;
    LIST_ENTRY(observer) paused_link; /* if is_paused */
    /* The revisions of the last pair that was sent. create_revision is 0 after
     * a response without a leader, and -1 before the first response. */
    int64_t create_revision, mod_revision;
};

/* The last large pair that was sent, encoded as the field kv of a
 * LeaderResponse. Observers share it until the next tick. */
struct packed_leader {
    struct shared *field;
    int64_t mod_revision;
    size_t key_size;
    uint8_t key[];
};

static void forget_packed_leader(struct election_calls *es)
{
    if (es->packed_leader != nullptr) {
        shared_release(es->packed_leader->field);
        free(es->packed_leader);
        es->packed_leader = nullptr;
    }
}

static bool is_packed(const struct election_calls *es,
                      const Mvccpb__KeyValue *kv)
{
    const struct packed_leader *p = es->packed_leader;

    return p != nullptr && p->mod_revision == kv->mod_revision &&
           slice_equal((struct slice){p->key, p->key_size}, slice_of(kv->key));
}

static void pack_leader(struct election_calls *es, Mvccpb__KeyValue *kv)
{
    V3electionpb__LeaderResponse rs = V3ELECTIONPB__LEADER_RESPONSE__INIT;
    struct packed_leader *p = mem_alloc(1, sizeof(*p) + kv->key.len);
    struct buffer field = {};

    rs.kv = kv;
    pack_fields(&field, &rs.base);
    p->field = shared_new(&field);
    p->mod_revision = kv->mod_revision;
    p->key_size = kv->key.len;
    memcpy(p->key, kv->key.data, kv->key.len);
    forget_packed_leader(es);
    es->packed_leader = p;
}

/* Returns false if the response does not fit into the client's share of the
 * memory budget now. */
static bool send_to_observer(struct observer *o, struct leader_response *rs)
{
    struct election_calls *es = o->owner;
    size_t size = rs->kv.key.len + rs->kv.value.len;
    struct shared *field;
    uint8_t *out;

    if (size <= SHARED_BYTES_MIN) {
        rpc_call_send(o->call, &rs->response.base);
        return true;
    }
    if (is_packed(es, &rs->kv)) {
        size = shared_bytes_needed(es->packed_leader->field);
    }
    if (!rpc_call_has_space(o->call, WINDOW_BYTES, size)) {
        return false;
    }
    if (!is_packed(es, &rs->kv)) {
        pack_leader(es, &rs->kv);
    }
    field = es->packed_leader->field;
    rs->response.kv = nullptr;
    out = rpc_call_reserve_with_tail(
        o->call, protobuf_c_message_get_packed_size(&rs->response.base),
        shared_bytes(field), field);
    if (out != nullptr) {
        protobuf_c_message_pack(&rs->response.base, out);
    }
    return true;
}

static void set_paused(struct observer *o, bool is_paused)
{
    if (is_paused && !o->is_paused) {
        LIST_INSERT_HEAD(&o->owner->paused, o, paused_link);
    } else if (!is_paused && o->is_paused) {
        LIST_REMOVE(o, paused_link);
    }
    o->is_paused = is_paused;
}

static void observer_free(struct observer *o)
{
    if (o->is_reading) {
        node_read_cancel(&o->read);
    }
    set_paused(o, false);
    LIST_REMOVE(o, link);
    if (o->requires_leader) {
        ASSERT(o->owner->n_requiring_leader > 0);
        o->owner->n_requiring_leader--;
    }
    forget_packed_leader(o->owner);
    waiters_unobserve(&o->changes);
    free(o);
}

static void observer_fail(struct observer *o, enum status st)
{
    struct rpc_call *c = o->call;

    rpc_call_set_context(c, nullptr);
    observer_free(o);
    rpc_call_fail(c, st);
}

/* Returns true if the observer must get this result of find_leader(). */
static bool must_send(const struct observer *o, const struct kv_change *leader)
{
    bool is_sent = leader->create_revision == o->create_revision &&
                   leader->mod_revision == o->mod_revision;

    return !is_sent && (is_leader(leader) || !o->election.is_etcd);
}

static size_t send_leader(struct lock_observer *changes,
                          const struct lock_state *ls)
{
    struct observer *o = (struct observer *)changes;
    struct leader_response rs;
    struct kv_change leader;
    size_t work = 2 + o->election.name.size / LOCK_SEARCH_UNIT_BYTES;

    (void)ls;
    set_paused(o, !rpc_call_has_space(o->call, WINDOW_BYTES, 0));
    if (o->is_paused) {
        return 1;
    }
    leader = find_leader(o->service, o->election);
    if (!must_send(o, &leader)) {
        return work;
    }
    if (leader.is_cold &&
        !kvhistory_get_cold(o->service->config.entry_history,
                            applier_kv(o->service->applier), &leader)) {
        set_paused(o, true);
        return work;
    }
    make_response(&rs, o->service, &leader);
    if (!is_packed(o->owner, &rs.kv)) {
        work += (leader.key.size + leader.value.size) / WORK_UNIT_BYTES;
    }
    set_paused(o, !send_to_observer(o, &rs));
    if (!o->is_paused) {
        o->create_revision = leader.create_revision;
        o->mod_revision = leader.mod_revision;
    }
    return work;
}

static void start_observing(struct node_read *r, enum status st)
{
    struct observer *o = CONTAINER_OF(r, struct observer, read);

    o->is_reading = false;
    if (st != ST_OK) {
        observer_fail(o, st);
        return;
    }
    waiters_observe(o->owner->waiters, o->election.name, &o->changes);
    waiters_check_soon(&o->changes);
}

static void on_observe(struct rpc_call *c, const void *m)
{
    struct service *s = service_of(c);
    struct observer *o = mem_alloc(1, sizeof(*o));

    o->changes.check = send_leader;
    o->owner = service_state(c);
    o->service = s;
    o->call = c;
    o->election = election_of(m);
    o->requires_leader = caller_of(c)->metadata.requires_leader;
    o->owner->n_requiring_leader += o->requires_leader;
    o->create_revision = -1;
    LIST_INSERT_HEAD(&o->owner->observers, o, link);
    o->is_reading = true;
    o->read.done = start_observing;
    o->read.give_up_ms = service_give_up_ms(c);
    rpc_call_set_context(c, o);
    node_read(s->node, &o->read);
}

static void on_observe_closed(struct rpc_call *c)
{
    struct observer *o = rpc_call_context(c);

    if (o != nullptr) {
        observer_free(o);
    }
}

bool elections_need_in_sync(const struct election_calls *es)
{
    return es->n_requiring_leader > 0;
}

void elections_fail_stale(struct election_calls *es, enum status st)
{
    struct observer *o, *next;

    for (o = LIST_FIRST(&es->observers); elections_need_in_sync(es); o = next) {
        ASSERT(o != nullptr); /* the counter guarantees another such observer */
        next = LIST_NEXT(o, link);
        if (o->requires_leader) {
            observer_fail(o, st);
        }
    }
}

void elections_ping_idle(struct election_calls *es)
{
    struct observer *o;

    LIST_FOREACH(o, &es->observers, link)
    {
        rpc_call_ping_idle(o->call);
    }
}

void elections_tick(struct election_calls *es)
{
    struct observer *o;

    forget_packed_leader(es);
    LIST_FOREACH(o, &es->paused, paused_link)
    {
        waiters_check_soon(&o->changes);
    }
}

static const struct method methods[] = {
    METHOD_WITH("/v3electionpb.Election/Campaign",
                v3electionpb__campaign_request, METHOD_WRITE, nullptr,
                on_campaign, .on_message = method_dispatch,
                .on_close = waiter_closed),
    METHOD("/v3electionpb.Election/Proclaim", v3electionpb__proclaim_request,
           METHOD_WRITE, check_proclaim, on_proclaim),
    METHOD("/v3electionpb.Election/Resign", v3electionpb__resign_request,
           METHOD_WRITE, check_resign, on_resign),
    METHOD("/v3electionpb.Election/Leader", v3electionpb__leader_request,
           METHOD_READ, check_name, serve_leader),
    METHOD_WITH("/v3electionpb.Election/Observe", v3electionpb__leader_request,
                METHOD_VOTER, check_name, on_observe, .server_streams = true,
                .on_message = method_dispatch, .on_close = on_observe_closed),
    METHOD("/pawl.v1.Election/Leader", pawl__v1__leader_request, METHOD_READ,
           check_name, serve_leader),
    METHOD_WITH("/pawl.v1.Election/Observe", pawl__v1__leader_request,
                METHOD_VOTER, check_name, on_observe, .server_streams = true,
                .on_message = method_dispatch, .on_close = on_observe_closed),
};

const struct method_table election_service = {methods, ARRAY_LENGTH(methods)};
