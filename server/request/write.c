/*
 * write.c - turns a request into a proposal, and the proposal's outcome into
 * the response.
 */
#include "server/request/write.h"

#include <stdlib.h>

#include "server/audit/audit.h"
#include "server/kv/pack.h"
#include "server/node/proposal.h"
#include "server/request/admit.h"
#include "server/request/caller.h"
#include "server/request/redirect.h"

/*
 * A call that waits until its command is applied. It lives in the call's arena.
 */
struct write_call {
    struct call_context context; /* must be first, for casts */
    struct node_proposal proposal;
    struct rpc_call *call;
    /* What the write has reserved in its client's limits. */
    struct admission admission;
    const char *user; /* NULL or empty without a user */
    const Pawl__Command__V1__Sequence *sequence; /* or NULL */
    write_reply *reply;
    bool takes_any_result; /* see write_with_any_result() */
    /* A membership change uses these two fields instead of reply. */
    void (*reply_members)(struct rpc_call *c, raft_id member);
    raft_id member;
};

/* A write that was sent to the leader, and whose call has ended. */
struct canceled_write {
    struct node_proposal proposal; /* must be first, for casts */
    LIST_ENTRY(canceled_write) link;
    struct service *service;
    struct admission admission;
    /* The rest is for the audit log. */
    const struct rpc_method *method;
    char *peer, *user;     /* user may be NULL */
    struct buffer request; /* encoded; empty without an audit log */
    /* These identify an exactly-once write; session is 0 for other writes. */
    int64_t session, sequence;
};

/* ---- writes that outlive their calls ------------------------------------- */

/* Writes the audit record of a write whose call has already ended. */
static void record_canceled(const struct canceled_write *x, enum status st)
{
    struct audit_entry e = {
        .user = x->user,
        .client = x->peer,
        .method = x->method->path,
        .session = x->session,
        .sequence = x->sequence,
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
                                const struct apply_result *result)
{
    struct canceled_write *x = (struct canceled_write *)p;

    admission_end(&x->admission, result);
    if (x->service->config.audit != nullptr) {
        record_canceled(x, st);
    }
    LIST_REMOVE(x, link);
    buffer_release(&x->request);
    free(x->peer);
    free(x->user);
    free(x);
}

/*
 * Moves an in-flight write out of its call, which is ending, into a struct
 * canceled_write.
 */
static void detach_write(struct write_call *w)
{
    struct service *s = service_of(w->call);
    struct canceled_write *x = mem_alloc(1, sizeof(*x));

    x->service = s;
    x->admission = w->admission;
    x->method = rpc_call_method(w->call);
    x->peer = mem_strdup(rpc_call_peer(w->call));
    if (w->user != nullptr && w->user[0] != '\0') {
        x->user = mem_strdup(w->user);
    }
    if (w->sequence != nullptr) {
        x->session = w->sequence->lease;
        x->sequence = w->sequence->number;
    }
    if (s->config.audit != nullptr) {
        pack_fields(&x->request, rpc_call_request(w->call));
    }
    x->proposal.done = canceled_write_done;
    node_detach_proposal(s->node, &w->proposal, &x->proposal);
    LIST_INSERT_HEAD(&s->writes->canceled, x, link);
}

static void cancel_write(struct call_context *context)
{
    struct write_call *w = (struct write_call *)context;

    if (node_proposal_is_sent(&w->proposal)) {
        detach_write(w);
        return;
    }
    admission_end(&w->admission, nullptr);
    node_cancel_proposal(service_of(w->call)->node, &w->proposal);
}

void canceled_writes_stop(struct canceled_writes *ws)
{
    struct canceled_write *x;

    while ((x = LIST_FIRST(&ws->canceled)) != nullptr) {
        node_cancel_proposal(x->service->node, &x->proposal);
        x->proposal.done(&x->proposal, ST_TIMEOUT, nullptr);
    }
}

bool write_is_in_flight(const struct rpc_call *c)
{
    const struct call_context *w = rpc_call_context(c);

    return rpc_call_method(c)->on_close == service_closed && w != nullptr &&
           w->cancel == cancel_write &&
           node_proposal_is_sent(&((const struct write_call *)w)->proposal);
}

/* ---- outcomes ------------------------------------------------------------ */

static enum rpc_outcome outcome_of(enum status st,
                                   const struct apply_result *result)
{
    /* Without a result, this member has not applied the write. Only after a
     * timeout may the write still take effect (see struct node_proposal). */
    if (result == nullptr) {
        return status_class(st) == CLASS_UNCERTAIN ? RPC_OUTCOME_UNKNOWN
                                                   : RPC_OUTCOME_NOT_APPLIED;
    }
    if (st == ST_COMPARISON_FAILED ||
        (st == ST_OK && result->has_failed_comparison)) {
        return RPC_OUTCOME_COMPARISON_FAILED;
    }
    if (status_class(st) == CLASS_APPLIED) {
        return RPC_OUTCOME_APPLIED;
    }
    return result->is_recorded ? RPC_OUTCOME_FAILED : RPC_OUTCOME_NOT_APPLIED;
}

void write_set_outcome(struct rpc_call *c, enum status st,
                       const struct apply_result *result)
{
    rpc_call_set_outcome(c, outcome_of(st, result));
}

void write_set_failed(struct rpc_call *c)
{
    rpc_call_set_outcome(c, caller_of(c)->metadata.has_sequence
                                ? RPC_OUTCOME_FAILED
                                : RPC_OUTCOME_NOT_APPLIED);
}

static void write_done(struct node_proposal *p, enum status st,
                       const struct apply_result *result)
{
    struct write_call *w = CONTAINER_OF(p, struct write_call, proposal);

    rpc_call_set_context(w->call, nullptr);
    admission_end(&w->admission, result);
    write_set_outcome(w->call, st, result);
    if (st != ST_OK && (result == nullptr || !w->takes_any_result)) {
        service_fail(w->call, st, result != nullptr ? result->text : nullptr);
    } else if (w->reply != nullptr) {
        w->reply(w->call, result);
    } else {
        w->reply_members(w->call, w->member);
    }
}

void write_reply_header(struct rpc_call *c, const struct apply_result *result)
{
    Etcdserverpb__LeaseRevokeResponse rs =
        ETCDSERVERPB__LEASE_REVOKE_RESPONSE__INIT;

    rs.header = service_header(c, result->revision);
    rpc_call_reply(c, &rs.base);
}

/* ---- proposals ----------------------------------------------------------- */

/*
 * Sets the outcome of the call to unknown, because the caller proposes the
 * write next.
 */
static struct write_call *write_call_new(struct rpc_call *c,
                                         const struct admission *a)
{
    struct write_call *w = arena_alloc(rpc_call_arena(c), sizeof(*w));

    w->context = (struct call_context){cancel_write, .is_decided = true};
    w->proposal.done = write_done;
    redirect_set_limits(c, &w->proposal);
    w->call = c;
    w->admission = *a;
    w->user = caller_subject(c).user;
    rpc_call_set_context(c, w);
    rpc_call_set_outcome(c, RPC_OUTCOME_UNKNOWN);
    return w;
}

enum write_kind { WRITE_COMMAND, WRITE_KEYS, WRITE_ANY_RESULT };

static void start_write(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                        write_reply *reply, enum write_kind kind)
{
    const struct service *s = service_of(c);
    struct admission a = {};
    struct write_call *w;

    if (!admit_write(c, cmd, &a)) {
        return;
    }
    w = write_call_new(c, &a);
    w->sequence = cmd->sequence;
    w->reply = reply;
    w->takes_any_result = kind == WRITE_ANY_RESULT;
    w->proposal.cost = command_cost(s->applier, cmd);
    w->proposal.writer = a.writer;
    w->proposal.is_bulk =
        w->proposal.cost + (kind == WRITE_KEYS ? a.writer->used : a.bytes) >
        s->config.bulk_bytes;
    node_propose(s->node, &w->proposal, cmd, rpc_call_arena(c), false);
}

void write_command(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                   write_reply *reply)
{
    start_write(c, cmd, reply, WRITE_COMMAND);
}

void write_keys(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                write_reply *reply)
{
    start_write(c, cmd, reply, WRITE_KEYS);
}

void write_with_any_result(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                           write_reply *reply)
{
    start_write(c, cmd, reply, WRITE_ANY_RESULT);
}

void write_members(struct rpc_call *c, Pawl__Command__V1__MemberChange *change,
                   void (*reply)(struct rpc_call *c, raft_id member))
{
    struct admission a = {};
    struct write_call *w;

    if (!admit_member_change(c, &a)) {
        return;
    }
    w = write_call_new(c, &a);
    w->reply_members = reply;
    w->member = change->new_id != 0 ? change->new_id : change->id;
    node_change_members(service_of(c)->node, &w->proposal, change,
                        rpc_call_arena(c));
}

/* ---- new leases ---------------------------------------------------------- */

int64_t write_new_lease_id(const struct service *s)
{
    int64_t id;

    do {
        id = (int64_t)(random_u64() & INT64_MAX);
    } while (id == 0 || lease_exists(applier_leases(s->applier), id));
    return id;
}
