/*
 * write.c - from a request to a proposal, and from its outcome to the response.
 */
#include "server/request/write.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/audit/audit.h"
#include "server/request/authorize.h"
#include "server/request/session.h"

/* Counted for each write, so that small ones count. */
#define WRITE_OVERHEAD 256

/* A write that was sent, and whose call has ended. */
struct canceled_write {
    struct node_proposal proposal; /* first */
    LIST_ENTRY(canceled_write) link;
    struct service *service;
    const struct rpc_method *method;
    char *peer, *user;                    /* user NULL: none */
    struct buffer request;                /* packed; only with an audit log */
    Pawl__Command__V1__Sequence sequence; /* lease 0: it has none */
    struct budget *writer;                /* as in struct write_call */
    size_t bytes;
    struct command_claim claim;
};

/* ---- fences and leases --------------------------------------------------- */

static bool parse_token(struct slice text, int64_t *token)
{
    char digits[24];
    char *end;

    if (text.size == 0 || text.size >= sizeof(digits)) {
        return false;
    }
    memcpy(digits, text.data, text.size);
    digits[text.size] = '\0';
    errno = 0;
    *token = strtoll(digits, &end, 10);
    return errno == 0 && *end == '\0' && *token > 0;
}

bool service_has_fence(const struct rpc_call *c)
{
    struct slice value;

    return rpc_call_metadata(c, "pawl-fence-token", &value) ||
           rpc_call_metadata(c, "pawl-fence-key-bin", &value);
}

/* From the request's metadata, in the call's arena; NULL if there is none.
 * ST_BAD_FENCE: it is incomplete. */
static enum status read_fence(struct rpc_call *c,
                              Pawl__Command__V1__Fence **fence)
{
    struct slice key, token;
    bool has_key = rpc_call_metadata(c, "pawl-fence-key-bin", &key);
    bool has_token = rpc_call_metadata(c, "pawl-fence-token", &token);
    Pawl__Command__V1__Fence *f;

    *fence = NULL;
    if (!has_key && !has_token) {
        return ST_OK;
    }
    f = arena_alloc(rpc_call_arena(c), sizeof(*f));
    pawl__command__v1__fence__init(f);
    if (!has_key || !has_token || key.size == 0 ||
        !parse_token(token, &f->token)) {
        return ST_BAD_FENCE;
    }
    f->key = bytes_of(key);
    *fence = f;
    return ST_OK;
}

int64_t service_clamp_ttl(const struct service *s, int64_t ttl_s)
{
    int64_t minimum = (3 * (int64_t)s->config.election_ms / 2 + 999) / 1000;

    return ttl_s < minimum ? minimum : ttl_s;
}

/* The lease that cmd grants unless it exists; 0: none. */
static int64_t lease_to_grant(const Pawl__Command__V1__Command *cmd)
{
    switch (cmd->change_case) {
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT:
        return cmd->lease_grant->id;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_ACQUIRE:
        return cmd->lock_acquire->ttl != 0 ? cmd->lock_acquire->lease : 0;
    default:
        return 0;
    }
}

static void refuse_lease(struct rpc_call *c)
{
    const struct service *s = rpc_call_service(c);
    const char *text = arena_printf(
        rpc_call_arena(c),
        "pawl: too many leases: there are %zu of at most %zu, and this address "
        "or user has used its share: see --memory-limit",
        leases_count(applier_leases(s->applier)), s->config.leases_max);

    rpc_call_report_refused(c, text);
    rpc_call_finish(c, GRPC_RESOURCE_EXHAUSTED, text);
}

/* A lease that exists needs no room, so a client at its limit can repeat a
 * request. It is claimed nevertheless, because it may end before cmd is
 * applied. */
bool service_claim_leases(struct rpc_call *c,
                          const Pawl__Command__V1__Command *cmd,
                          struct command_claim *claim)
{
    struct service *s = rpc_call_service(c);
    struct leases *leases = applier_leases(s->applier);
    const Pawl__Command__V1__Sequence *q = cmd->sequence;
    const char *user;
    size_t n, n_needed;

    *claim = (struct command_claim){.lease = lease_to_grant(cmd)};
    claim->is_acquire =
        cmd->change_case == PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_ACQUIRE;
    if (q != NULL &&
        lease_find_slot(leases, q->lease, q->number % LEASE_SLOTS) == NULL) {
        claim->session = q->lease;
        claim->slot = q->number % LEASE_SLOTS;
    }
    n = (size_t)(claim->lease != 0) + (claim->slot != 0);
    if (n == 0) {
        return true;
    }
    user = service_subject(s, c).user;
    n_needed = n - lease_exists(leases, claim->lease);
    if (leases_room(leases, s->config.leases_max, user, rpc_call_peer(c)) <
        n_needed) {
        refuse_lease(c);
        return false;
    }
    claim->room = leases_claim(leases, n, user, rpc_call_peer(c));
    return true;
}

void service_settle_claim(struct command_claim *claim,
                          const struct applied *result)
{
    if (result != NULL && !result->is_replay) {
        if (claim->lease != 0 && result->status == ST_OK &&
            (!claim->is_acquire || result->lock_acquire.granted)) {
            lease_claim_assign(claim->room, claim->lease, 0);
        }
        if (claim->slot != 0 && result->is_recorded) {
            lease_claim_assign(claim->room, claim->session, claim->slot);
        }
    }
    lease_claim_free(claim->room);
    claim->room = NULL;
}

int64_t service_new_lease_id(const struct service *s)
{
    int64_t id;

    do {
        id = (int64_t)(random_u64() & INT64_MAX);
    } while (id == 0 || lease_exists(applier_leases(s->applier), id));
    return id;
}

/* ---- writes -------------------------------------------------------------- */

static void record_canceled(const struct canceled_write *x, enum status st)
{
    struct audit_entry e = {
        .user = x->user,
        .client = x->peer,
        .method = x->method->path,
        .session = x->sequence.lease,
        .sequence = x->sequence.number,
        .code = status_code(st),
        .text = status_text(st),
    };
    struct arena arena;

    arena_init(&arena);
    e.request = protobuf_c_message_unpack(x->method->request, &arena.allocator,
                                          x->request.size, x->request.data);
    audit_record(x->service->config.audit, &e);
    arena_release(&arena);
}

static void canceled_write_done(struct node_proposal *p, enum status st,
                                const struct applied *result)
{
    struct canceled_write *x = (struct canceled_write *)p;
    struct service *s = x->service;

    service_settle_claim(&x->claim, result);
    if (s->config.audit != NULL) {
        record_canceled(x, st);
    }
    budget_subtract(x->writer, x->bytes);
    LIST_REMOVE(x, link);
    buffer_release(&x->request);
    free(x->peer);
    free(x->user);
    free(x);
}

static void detach_write(struct write_call *w)
{
    struct service *s = w->service;
    struct canceled_write *x = mem_alloc(1, sizeof(*x));

    x->service = s;
    x->method = rpc_call_method(w->call);
    x->peer = mem_strdup(rpc_call_peer(w->call));
    if (w->user != NULL && w->user[0] != '\0') {
        x->user = mem_strdup(w->user);
    }
    if (s->config.audit != NULL) {
        const ProtobufCMessage *m = rpc_call_request(w->call);

        buffer_reserve(&x->request, protobuf_c_message_get_packed_size(m));
        x->request.size = protobuf_c_message_pack(m, x->request.data);
        (void)service_parse_sequence(w->call, &x->sequence);
    }
    x->writer = w->writer;
    x->bytes = w->bytes;
    x->claim = w->claim;
    x->proposal.done = canceled_write_done;
    node_detach_proposal(s->node, &w->proposal, &x->proposal);
    LIST_INSERT_HEAD(&s->canceled_writes, x, link);
}

static void cancel_write(struct call_context *context)
{
    struct write_call *w = (struct write_call *)context;

    if (node_proposal_is_sent(&w->proposal)) {
        detach_write(w);
        return;
    }
    budget_subtract(w->writer, w->bytes);
    service_settle_claim(&w->claim, NULL);
    node_cancel_proposal(w->service->node, &w->proposal);
}

void service_stop_writes(struct service *s)
{
    while (!LIST_EMPTY(&s->canceled_writes)) {
        struct node_proposal *p = &LIST_FIRST(&s->canceled_writes)->proposal;

        node_cancel_proposal(s->node, p);
        p->done(p, ST_TIMEOUT, NULL);
    }
}

bool service_write_is_sent(const struct rpc_call *c)
{
    const struct call_context *w = rpc_call_context(c);

    return rpc_call_method(c)->on_close == service_closed && w != NULL &&
           w->cancel == cancel_write &&
           node_proposal_is_sent(&((const struct write_call *)w)->proposal);
}

static enum rpc_outcome outcome_of(enum status st, const struct applied *result)
{
    if (result == NULL) { /* see struct node_proposal */
        return st == ST_TIMEOUT || st == ST_TIMEOUT_LEADER_FAILED
                   ? RPC_OUTCOME_UNKNOWN
                   : RPC_OUTCOME_NOT_APPLIED;
    }
    if (st == ST_COMPARISON_FAILED ||
        (st == ST_OK && result->has_failed_comparison)) {
        return RPC_OUTCOME_COMPARISON_FAILED;
    }
    if (st == ST_OK || st == ST_RESPONSE_LOST) {
        return RPC_OUTCOME_APPLIED;
    }
    return result->is_recorded ? RPC_OUTCOME_FAILED : RPC_OUTCOME_NOT_APPLIED;
}

void service_set_outcome(struct rpc_call *c, enum status st,
                         const struct applied *result)
{
    rpc_call_set_outcome(c, outcome_of(st, result));
}

void service_set_failed(struct rpc_call *c)
{
    rpc_call_set_outcome(c, service_has_sequence(c) ? RPC_OUTCOME_FAILED
                                                    : RPC_OUTCOME_NOT_APPLIED);
}

static void write_done(struct node_proposal *p, enum status st,
                       const struct applied *result)
{
    struct write_call *w = CONTAINER_OF(p, struct write_call, proposal);

    rpc_call_set_context(w->call, NULL);
    service_settle_claim(&w->claim, result);
    budget_subtract(w->writer, w->bytes);
    service_set_outcome(w->call, st, result);
    if (st != ST_OK && (result == NULL || !w->takes_all)) {
        service_fail(w->call, st, result != NULL ? result->text : NULL);
        return;
    }
    w->reply(w, result);
}

static struct write_call *write_call_new(struct rpc_call *c, write_reply *reply)
{
    struct write_call *w = arena_alloc(rpc_call_arena(c), sizeof(*w));

    w->context.cancel = cancel_write;
    w->context.is_decided = true;
    w->proposal.done = write_done;
    w->proposal.give_up_ms = service_give_up_ms(c);
    w->service = rpc_call_service(c);
    w->call = c;
    w->reply = reply;
    rpc_call_set_context(c, w);
    return w;
}

/*
 * Count the entry of a write, which may outlive the call. The writes of a
 * connection are a level of its memory, so they leave room for its other
 * requests. Its first write is always accepted. False: the call has failed.
 */
static bool count_write(struct write_call *w,
                        const Pawl__Command__V1__Fence *fence)
{
    size_t bytes = WRITE_OVERHEAD + rpc_call_request_bytes(w->call) +
                   (fence != NULL ? fence->key.len : 0);
    const char *text;

    w->writer = budget_open(rpc_call_memory(w->call), "writes");
    if (w->writer->used == 0 || budget_allows(w->writer, bytes)) {
        budget_count(w->writer, &w->bytes, bytes);
        budget_close(w->writer);
        return true;
    }
    text = arena_printf(rpc_call_arena(w->call),
                        "%zu bytes of writes wait on this connection",
                        w->writer->used);
    budget_close(w->writer);
    rpc_call_report_refused(w->call, text);
    rpc_call_set_detail(w->call, text);
    rpc_call_set_context(w->call, NULL);
    service_fail(w->call, ST_TOO_MANY_REQUESTS, NULL);
    return false;
}

/* As in etcd, the member that receives a write checks it (LIM2). The quotas of
 * a read replica refuse nothing: see server/node/reports/learner.c. */
bool service_allow_data(struct rpc_call *c)
{
    struct service *s = rpc_call_service(c);
    size_t size = rpc_call_request_bytes(c);
    const char *problem = node_memory_problem(s->node, rpc_call_arena(c));
    uint64_t used;

    if (problem != NULL) {
        rpc_call_set_detail(c, problem);
        service_fail(c, ST_NO_SPACE, NULL);
        return false;
    }
    if (s->config.quota_bytes == 0 || service_is_learner(s)) {
        return true;
    }
    used = kv_quota_usage(applier_kv(s->applier),
                          statedb_data_bytes(s->config.statedb) +
                              node_unwritten_bytes(s->node));
    s->is_at_quota = used + size >= s->config.quota_bytes;
    if (s->is_at_quota) {
        rpc_call_set_detail(c, arena_printf(rpc_call_arena(c),
                                            "%zu bytes in addition to %" PRIu64
                                            ", at most %" PRIu64
                                            ": see --quota-backend-bytes",
                                            size, used, s->config.quota_bytes));
        service_fail(c, ST_NO_SPACE, NULL);
    }
    return !s->is_at_quota;
}

/* False: the call has failed. */
static bool add_sequence(struct rpc_call *c, Pawl__Command__V1__Command *cmd)
{
    cmd->sequence = arena_alloc(rpc_call_arena(c), sizeof(*cmd->sequence));
    if (!service_parse_sequence(c, cmd->sequence)) {
        rpc_call_fail(c, ST_BAD_SEQUENCE);
        return false;
    }
    cmd->sequence->request_hash = service_hash_request(c);
    return true;
}

bool service_prepare_command(struct rpc_call *c,
                             Pawl__Command__V1__Command *cmd)
{
    enum status st = read_fence(c, &cmd->fence);

    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return false;
    }
    service_sign(rpc_call_service(c), c, cmd);
    return !service_has_sequence(c) || add_sequence(c, cmd);
}

enum write_kind { WRITE_COMMAND, WRITE_KEYS, WRITE_ANY_OUTCOME };

static void start_write(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                        write_reply *reply, enum write_kind kind)
{
    struct service *s = rpc_call_service(c);
    struct command_claim claim;
    struct write_call *w;

    if ((command_adds_data(cmd) && !service_allow_data(c)) ||
        !service_prepare_command(c, cmd) ||
        !service_claim_leases(c, cmd, &claim)) {
        return;
    }
    w = write_call_new(c, reply);
    if (!count_write(w, cmd->fence)) {
        service_settle_claim(&claim, NULL);
        return;
    }
    w->claim = claim;
    w->user = cmd->user;
    w->takes_all = kind == WRITE_ANY_OUTCOME;
    w->proposal.cost = command_cost(s->applier, cmd);
    w->proposal.writer = w->writer;
    w->proposal.is_bulk =
        w->proposal.cost + (kind == WRITE_KEYS ? w->writer->used : w->bytes) >
        s->config.bulk_bytes;
    rpc_call_set_outcome(c, RPC_OUTCOME_UNKNOWN);
    node_propose(s->node, &w->proposal, cmd, rpc_call_arena(c), false);
}

void service_write(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                   write_reply *reply)
{
    start_write(c, cmd, reply, WRITE_COMMAND);
}

void service_write_keys(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                        write_reply *reply)
{
    start_write(c, cmd, reply, WRITE_KEYS);
}

void service_write_any(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                       write_reply *reply)
{
    start_write(c, cmd, reply, WRITE_ANY_OUTCOME);
}

void service_reply_header(struct write_call *w, const struct applied *result)
{
    Etcdserverpb__LeaseRevokeResponse rs =
        ETCDSERVERPB__LEASE_REVOKE_RESPONSE__INIT;

    rs.header = service_header(w->service, w->call, result->revision);
    rpc_call_reply(w->call, &rs.base);
}

void service_change(struct rpc_call *c, Pawl__Command__V1__MemberChange *change,
                    write_reply *reply)
{
    struct write_call *w = write_call_new(c, reply);

    if (!count_write(w, NULL)) {
        return;
    }
    w->user = service_subject(w->service, c).user;
    w->new_member = change->new_id != 0 ? change->new_id : change->id;
    rpc_call_set_outcome(c, RPC_OUTCOME_UNKNOWN);
    node_change_members(w->service->node, &w->proposal, change,
                        rpc_call_arena(c));
}
