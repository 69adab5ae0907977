/*
 * request.c - a client's operation at a member: proposals and reads of the
 * node. Requests that go through a service are in call.c.
 */
#include "tests/sim/clients/request.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "server/node/lease.h"
#include "server/statedb/cursor.h"
#include "tests/sim/clients/call.h"
#include "tests/sim/clients/retention.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/observe.h"
#include "tests/sim/node/upgrades.h"

enum request_state { PROPOSED, READING, FETCHING, ASKING, CALLING };

struct request {
    struct node_proposal proposal; /* must be first: done() casts it back */
    struct node_read read;
    struct node_lease_query query;
    struct cursor *cursor;          /* used in the state FETCHING */
    struct buffer packed;           /* used in the state FETCHING */
    struct client_call client_call; /* used in the state CALLING */
    Etcdserverpb__RangeRequest range;
    struct arena arena;
    struct process *process;
    struct request *next, *previous;
    uint64_t attempt;
    uint64_t arrived_us;
    enum request_state state;
};

static struct op *op_of(const struct request *rq)
{
    struct cluster *c = rq->process->cluster;

    return &c->ops[c->attempts[rq->attempt].op];
}

static struct request *request_new(struct process *p, uint64_t attempt)
{
    struct request *rq = mem_alloc(1, sizeof *rq);

    arena_init(&rq->arena);
    rq->process = p;
    rq->attempt = attempt;
    rq->arrived_us = cluster_now(p->cluster);
    rq->next = p->requests;
    if (p->requests != nullptr) {
        p->requests->previous = rq;
    }
    p->requests = rq;
    return rq;
}

static void request_free(struct request *rq)
{
    if (rq->previous != nullptr) {
        rq->previous->next = rq->next;
    } else {
        rq->process->requests = rq->next;
    }
    if (rq->next != nullptr) {
        rq->next->previous = rq->previous;
    }
    buffer_release(&rq->packed);
    arena_release(&rq->arena);
    free(rq);
}

static void answer(struct request *rq, const struct op_answer *a)
{
    struct process *p = rq->process;

    if (!p->dying) {
        cluster_answer(p->cluster, p, rq->attempt, a);
        minority_check(p, rq->attempt, rq->arrived_us);
    }
}

/* ---- results of the state machine, compared with the model --------------- */

static uint64_t value_of(const Mvccpb__KeyValue *kv)
{
    return kv != nullptr ? model_value(kv->value.data, kv->value.len) : 0;
}

static void check_outcome(const struct request *rq, enum status st,
                          const struct apply_result *r)
{
    struct process *p = rq->process;
    struct cluster *c = p->cluster;
    raft_index index = applier_index(p->applier);
    const struct model_outcome *m;

    observe_node(p);
    if (p->corruption.diverged) {
        return; /* the response would not be delivered */
    }
    if (c->oracle.failed || index > c->model.index) {
        oracle_fail(&c->oracle,
                    "O6: n%" PRIu64 " answers %" PRIu64
                    ", which is not committed",
                    p->id, index);
        return;
    }
    m = &c->model.outcomes[index];
    if (m->incarnation != p->incarnation ||
        m->request != rq->proposal.request || m->status != st ||
        (m->revision != r->revision && !r->is_replay)) {
        oracle_fail(&c->oracle,
                    "O8: n%" PRIu64 " answers %s with status %d at revision "
                    "%" PRId64 ", entry %" PRIu64 " gave %d at %" PRId64,
                    p->id, op_name(op_of(rq)->kind), (int)st, r->revision,
                    index, (int)m->status, m->revision);
    }
}

/*
 * The previous value of a key. If it is not in memory, a service reads it from
 * disk later. Transactions use a service and check that; this request takes the
 * value from the model.
 */
static uint64_t previous_value(const struct request *rq,
                               const struct apply_result *r,
                               const Mvccpb__KeyValue *pair)
{
    const struct model_pair *m;

    if (r->prev_kvs.rq == nullptr) {
        return value_of(pair);
    }
    m = model_at(&rq->process->cluster->model, op_of(rq)->key,
                 r->prev_kvs.revision);
    return m != nullptr ? m->value : 0;
}

static void take_outcome(const struct request *rq, const struct apply_result *r,
                         struct op_answer *a)
{
    const struct op *op = op_of(rq);

    a->revision = r->revision;
    if (a->status != ST_OK) {
        return;
    }
    switch (op->kind) {
    case OP_PUT:
        a->value = previous_value(rq, r, r->put.prev_kv);
        break;
    case OP_DELETE:
        a->count = r->delete_range.deleted;
        a->value = previous_value(rq, r,
                                  r->delete_range.n_prev_kvs > 0
                                      ? r->delete_range.prev_kvs[0]
                                      : nullptr);
        break;
    case OP_GRANT:
        a->ttl_s = r->lease_grant.ttl;
        a->granted_index = r->lease_grant.granted_index;
        break;
    default:
        break;
    }
}

static struct op_answer answer_of(const struct request *rq, enum status st,
                                  const struct apply_result *result)
{
    struct op_answer a = {.status = st};

    if (result != nullptr) {
        check_outcome(rq, st, result);
        take_outcome(rq, result, &a);
    } else {
        a.not_applied = st == ST_NO_LEADER || st == ST_TOO_MANY_REQUESTS ||
                        st == ST_STOPPED || st == ST_NOT_CAUGHT_UP ||
                        st == ST_CLUSTER_NOT_UPGRADED || st == ST_NO_SPACE;
        a.unknown = !a.not_applied;
    }
    return a;
}

/* ---- writes -------------------------------------------------------------- */

static void write_done(struct node_proposal *proposal, enum status st,
                       const struct apply_result *result)
{
    struct request *rq = (struct request *)proposal;

    if (!rq->process->dying) {
        struct op_answer a = answer_of(rq, st, result);

        if (st == ST_CLUSTER_NOT_UPGRADED) {
            upgrades_check_rejection(rq->process);
        }
        answer(rq, &a);
    }
    request_free(rq);
}

static void propose(struct request *rq, Pawl__Command__V1__Command *cmd)
{
    node_propose(rq->process->node, &rq->proposal, cmd, &rq->arena, false);
}

static ProtobufCBinaryData text(const char *s)
{
    return (ProtobufCBinaryData){strlen(s), (uint8_t *)s}; /* only read */
}

static void start_put(struct request *rq, const struct op *op,
                      Pawl__Command__V1__Command *cmd)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    size_t size = strlen(op->value);

    put.key.len = strlen(op->key) + op->key_padding;
    put.key.data = arena_alloc(&rq->arena, put.key.len);
    memset(put.key.data, '.', put.key.len);
    memcpy(put.key.data, op->key, strlen(op->key));
    put.value.len = size + op->value_padding;
    put.value.data = arena_alloc(&rq->arena, put.value.len + 1);
    memcpy(put.value.data, op->value, size);
    put.lease = op->lease;
    put.prev_kv = op->previous;
    cmd->change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd->put = &put;
    propose(rq, cmd);
}

static void start_delete(struct request *rq, const struct op *op,
                         Pawl__Command__V1__Command *cmd)
{
    Etcdserverpb__DeleteRangeRequest del =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    del.key = text(op->key);
    del.range_end = text(op->key_end);
    del.prev_kv = true;
    cmd->change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    cmd->delete_range = &del;
    propose(rq, cmd);
}

static void start_lease(struct request *rq, const struct op *op,
                        Pawl__Command__V1__Command *cmd)
{
    Pawl__Command__V1__LeaseGrant grant = PAWL__COMMAND__V1__LEASE_GRANT__INIT;
    Pawl__Command__V1__LeaseRevoke revoke =
        PAWL__COMMAND__V1__LEASE_REVOKE__INIT;

    if (op->kind == OP_GRANT) {
        grant.id = op->lease;
        grant.ttl = op->ttl_s;
        cmd->change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT;
        cmd->lease_grant = &grant;
    } else {
        revoke.id = op->lease;
        cmd->change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_REVOKE;
        cmd->lease_revoke = &revoke;
    }
    propose(rq, cmd);
}

static void start_release(struct request *rq, const struct op *op,
                          Pawl__Command__V1__Command *cmd)
{
    Pawl__Command__V1__LockRelease release =
        PAWL__COMMAND__V1__LOCK_RELEASE__INIT;

    release.key = text(op->key);
    release.token = op->token;
    release.revoke_lease = op->revoke_lease;
    release.last_value = text(op->attacks_queue ? BREAK_VALUE : "");
    cmd->change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE;
    cmd->lock_release = &release;
    propose(rq, cmd);
}

static void start_guard(struct request *rq, const struct op *op,
                        Pawl__Command__V1__Command *cmd)
{
    Pawl__Command__V1__GuardChange guard =
        PAWL__COMMAND__V1__GUARD_CHANGE__INIT;

    guard.prefix = text(op->key);
    guard.lock = text(op->value);
    cmd->change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_GUARD;
    cmd->guard = &guard;
    propose(rq, cmd);
}

/* ---- through the services ------------------------------------------------ */

static void call_done(struct client_call *client_call, enum grpc_code code,
                      const char *text, const uint8_t *reply, size_t size)
{
    struct request *rq =
        (struct request *)((char *)client_call -
                           offsetof(struct request, client_call));

    if (!rq->process->dying) {
        struct op_answer a = call_answer(rq->process, rq->attempt, client_call,
                                         code, text, reply, size);

        answer(rq, &a);
    }
    request_free(rq);
}

/* ---- reads --------------------------------------------------------------- */

/* Build the range request of op in the arena. */
static Etcdserverpb__RangeRequest range_of(const struct op *op,
                                           struct arena *arena)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    char *end = arena_printf(arena, "%s", op->key);

    end[strlen(end) - 1]++;
    /* Copy the key, because op may be reallocated. */
    rq.key = text(arena_printf(arena, "%s", op->key));
    rq.revision = op->revision;
    if (op->kind != OP_GET) {
        rq.range_end = text(end);
    }
    return rq;
}

/*
 * Compare the store's response with the model's response to the same request.
 */
static struct op_answer check_range(struct process *p, const struct op *op,
                                    const Etcdserverpb__RangeResponse *rs,
                                    int64_t shown)
{
    struct cluster *c = p->cluster;
    struct op_answer a = {.status = ST_OK, .revision = shown};
    int64_t revision = op->revision > 0 ? op->revision : a.revision;
    uint64_t hash = 0, expected = 0;
    size_t n;

    if (c->oracle.failed || p->corruption.diverged) {
        return a;
    }
    for (size_t i = 0; i < rs->n_kvs; i++) {
        const Mvccpb__KeyValue *x = rs->kvs[i];

        hash = model_mix(hash, (struct slice){x->key.data, x->key.len},
                         value_of(x), x->create_revision, x->mod_revision,
                         x->version, x->lease);
    }
    if (op->kind == OP_GET) {
        const struct model_pair *m = model_at(&c->model, op->key, revision);

        a.value = rs->n_kvs > 0 ? value_of(rs->kvs[0]) : 0;
        n = m != nullptr;
        expected = m == nullptr
                       ? 0
                       : model_mix(0,
                                   (struct slice){(const uint8_t *)m->key,
                                                  strlen(m->key)},
                                   m->value, m->create_revision,
                                   m->mod_revision, m->version, m->lease);
    } else {
        n = model_range(&c->model, op->key, revision, &expected);
        a.value = hash;
    }
    a.count = (int64_t)rs->n_kvs;
    if (n != rs->n_kvs || hash != expected) {
        oracle_fail(&c->oracle,
                    "O8: n%" PRIu64
                    " shows %zu pairs of %s at revision %" PRId64 " (%" PRId64
                    "), which had %zu, or others",
                    p->id, rs->n_kvs, op->key, revision, a.revision, n);
    }
    return a;
}

/*
 * Read the current revision from the store, and end the request. Returns false
 * if a value is not in memory.
 */
static bool serve_at_once(struct request *rq)
{
    struct kv *kv = applier_kv(rq->process->applier);
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct op_answer a;

    ASSERT(!kv_is_writing(kv));
    if (!kv_range(kv, &rq->range, &rq->arena, &rs, &(size_t){}, SIZE_MAX)) {
        return false;
    }
    a = check_range(rq->process, op_of(rq), &rs, kv_revision(kv));
    answer(rq, &a);
    request_free(rq);
    return true;
}

static void check_old_range(const struct request *rq, enum status st)
{
    struct process *p = rq->process;

    if (op_of(rq)->kind == OP_OLD_RANGE && !p->corruption.diverged &&
        (st == ST_OK || st == ST_COMPACTED || st == ST_FUTURE_REVISION)) {
        observe_response(p);
        retention_check_range_status(p, rq->attempt, op_of(rq)->key,
                                     (const char *)rq->range.range_end.data,
                                     st);
    }
}

static void on_step(void *context, enum status st, bool is_done)
{
    struct request *rq = context;
    int64_t revision = st == ST_OK ? cursor_revision(rq->cursor) : 0;
    struct op_answer a = {
        .status = st, .revision = revision, .not_applied = st == ST_STOPPED};

    if (st == ST_OK && !is_done) {
        cursor_continue(rq->cursor);
        return;
    }
    cursor_free(rq->cursor);
    if (!rq->process->dying) {
        if (st == ST_OK) {
            const Etcdserverpb__RangeResponse *rs =
                etcdserverpb__range_response__unpack(
                    &rq->arena.allocator, rq->packed.size, rq->packed.data);

            ASSERT(rs != nullptr);
            observe_response(rq->process);
            a = check_range(rq->process, op_of(rq), rs, revision);
        }
        check_old_range(rq, st);
        answer(rq, &a);
    }
    request_free(rq);
}

static void serve_in_steps(struct request *rq)
{
    rq->state = FETCHING;
    rq->cursor = cursor_new(&rq->process->daemon->api->responses.cursors, 0,
                            &rq->arena, &rq->packed, on_step, rq);
    cursor_add_range(rq->cursor, &(struct kv_read){.rq = &rq->range});
    cursor_continue(rq->cursor);
    process_wake(rq->process);
}

static void read_done(struct node_read *r, enum status st)
{
    struct request *rq =
        (struct request *)((char *)r - offsetof(struct request, read));
    struct op_answer a = {.status = st, .not_applied = st != ST_OK};

    if (!rq->process->dying && st == ST_OK) {
        observe_node(rq->process);
        rq->range = range_of(op_of(rq), &rq->arena);
        if (!serve_at_once(rq)) {
            serve_in_steps(rq);
        }
        return;
    }
    if (!rq->process->dying) {
        answer(rq, &a);
    }
    request_free(rq);
}

static void query_done(struct node_lease_query *q, enum status st,
                       int64_t ttl_s, int64_t granted_ttl_s)
{
    struct request *rq =
        (struct request *)((char *)q - offsetof(struct request, query));
    struct op_answer a = {
        .status = st, .not_applied = st != ST_OK, .ttl_s = ttl_s};

    (void)granted_ttl_s;
    if (!rq->process->dying) {
        answer(rq, &a);
    }
    request_free(rq);
}

/* Serve a serializable read from this member's current state. */
static void serve_locally(struct process *p, uint64_t attempt)
{
    struct request *rq = request_new(p, attempt);

    rq->range = range_of(op_of(rq), &rq->arena);
    /*
     * Ranges are small here, so half of the reads that could be served
     * immediately are served incrementally instead.
     */
    if (rq->range.revision == 0 && !kv_is_writing(applier_kv(p->applier)) &&
        cluster_chance(p->cluster, 500000) && serve_at_once(rq)) {
        return;
    }
    serve_in_steps(rq);
}

/* ---- start and end ------------------------------------------------------- */

static void start_write(struct request *rq, const struct op *op)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__Fence fence = PAWL__COMMAND__V1__FENCE__INIT;
    Pawl__Command__V1__Sequence sequence = PAWL__COMMAND__V1__SEQUENCE__INIT;
    struct process *p = rq->process;

    rq->state = PROPOSED;
    rq->proposal.done = write_done;
    if (cluster_chance(p->cluster, 300000) &&
        !p->cluster->options.has_slow_minority) {
        rq->proposal.give_up_ms =
            node_now_ms(p->node) + cluster_between(p->cluster, 1, 2000);
    }
    if (op->fenced) {
        fence.key = text(op->fence_key);
        fence.token = op->token;
        cmd.fence = &fence;
    }
    if (op->session != 0) {
        sequence.lease = op->session;
        sequence.granted_index = op->granted_index;
        sequence.number = op->sequence;
        cmd.sequence = &sequence;
    }
    if (op->is_hijack) {
        cmd.user = "intruder"; /* all other commands have no user */
    }
    switch (op->kind) {
    case OP_PUT:
        start_put(rq, op, &cmd);
        break;
    case OP_DELETE:
        start_delete(rq, op, &cmd);
        break;
    case OP_GUARD:
        start_guard(rq, op, &cmd);
        break;
    case OP_RELEASE:
        start_release(rq, op, &cmd);
        break;
    default:
        start_lease(rq, op, &cmd);
    }
}

static void start(struct process *p, uint64_t attempt)
{
    const struct op *op = &p->cluster->ops[p->cluster->attempts[attempt].op];
    struct request *rq;

    if (op->kind == OP_LOCAL_RANGE || op->kind == OP_OLD_RANGE) {
        serve_locally(p, attempt);
        return;
    }
    rq = request_new(p, attempt);
    if (call_is_for(op)) {
        rq->state = CALLING;
        rq->client_call.done = call_done;
        call_start(p, op, &rq->client_call, &rq->arena);
        return;
    }
    switch (op->kind) {
    case OP_GET:
    case OP_RANGE:
        rq->state = READING;
        rq->read.done = read_done;
        node_read(p->node, &rq->read);
        break;
    case OP_KEEP_ALIVE:
    case OP_TIME_TO_LIVE:
        rq->state = ASKING;
        rq->query.renew = op->kind == OP_KEEP_ALIVE;
        rq->query.id = op->lease;
        rq->query.done = query_done;
        node_lease_query(p->node, &rq->query);
        break;
    default:
        start_write(rq, op);
    }
}

void request_start(struct process *p, uint64_t attempt)
{
    p->cluster->attempts[attempt].applied = applier_index(p->applier);
    p->attempt = attempt;
    start(p, attempt);
    p->attempt = 0;
    process_wake(p);
}

void request_close(struct process *p, uint64_t attempt)
{
    struct request *rq = p->requests;

    while (rq != nullptr && rq->attempt != attempt) {
        rq = rq->next;
    }
    if (rq == nullptr) {
        return;
    }
    minority_check(p, attempt, rq->arrived_us);
    switch (rq->state) {
    case PROPOSED:
        node_cancel_proposal(p->node, &rq->proposal);
        break;
    case READING:
        node_read_cancel(&rq->read);
        break;
    case FETCHING:
        cursor_free(rq->cursor);
        break;
    case ASKING:
        node_lease_cancel(&rq->query);
        break;
    case CALLING:
        calls_cancel(&rq->client_call);
        process_wake(p);
        break;
    }
    request_free(rq);
}

void requests_stop_cursors(struct process *p)
{
    for (struct request *rq = p->requests, *next; rq != nullptr; rq = next) {
        next = rq->next;
        if (rq->state == FETCHING) {
            on_step(rq, ST_STOPPED, false);
        }
    }
}

void requests_drop(struct process *p)
{
    while (p->requests != nullptr) {
        request_free(p->requests);
    }
}
