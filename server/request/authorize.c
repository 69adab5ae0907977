/*
 * authorize.c - decides about each request before its method gets it, and about
 * open calls when permissions change.
 *
 * This member may not know yet that a user may do something: another member has
 * already told the client that the permission was granted. So a request is
 * refused only after a read index.
 */
#include "server/request/authorize.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/api/services.h"
#include "server/audit/audit.h"
#include "server/base/logger.h"
#include "server/request/session.h"
#include "server/request/write.h"

#include "server/state/access.h"
#include "server/state/members.h"

#define REFUSED_LOG_MS 60000

/* The user of a call, and what was decided about it; in the call's arena. */
struct caller {
    struct node_read read; /* if is_held */
    struct service *service;
    struct rpc_call *call;
    struct auth_subject who;
    enum status identity; /* ST_OK, also without credentials */
    bool is_identified;   /* who and identity are set: authentication is on */
    bool is_held;         /* the method does not have the request yet */
    enum status refusal;  /* why; ST_OK: it is not decided yet */
};

static bool is_on(const struct service *s)
{
    return auth_is_enabled(applier_auth(s->applier));
}

/* ---- permissions after a start ------------------------------------------- */

static bool is_auth_change(const struct raft_entry *e, struct arena *arena)
{
    const Pawl__Command__V1__Command *c;

    if (e->type != RAFT_ENTRY_COMMAND) {
        return false;
    }
    c = pawl__command__v1__command__unpack(&arena->allocator, e->size, e->data);
    return c != NULL &&
           c->change_case == PAWL__COMMAND__V1__COMMAND__CHANGE_AUTH;
}

/* Also beyond the commit index: the stored one may be too low after a crash. */
static void find_unapplied_auth_change(struct service *s)
{
    const struct raft *raft = node_raft(s->node);
    struct arena arena;

    arena_init(&arena);
    for (raft_index i = raft_last_index(raft); i > applier_index(s->applier);
         i--) {
        const struct raft_entry *e = raft_entry_at(raft, i);

        if (e != NULL && is_auth_change(e, &arena)) {
            s->auth_change_index = i;
            s->auth_change_term = e->term;
            break;
        }
        arena_reset(&arena);
    }
    arena_release(&arena);
}

/* If an entry of a later term is applied first, this one was truncated. */
static bool is_unapplied(const struct service *s, raft_index index,
                         raft_term term)
{
    return applier_index(s->applier) < index &&
           applier_term(s->applier) <= term;
}

/* A member publishes its client URLs after its first start. A state without
 * them may be of any age, also after a restart in the middle of the first
 * replay. */
static bool is_new_member(const struct service *s)
{
    const struct member *m =
        members_find(applier_member_set(s->applier), s->config.member_id);

    return m == NULL ||
           (m->n_client_urls == 0 && s->config.self->n_client_urls > 0);
}

/* False: the state may have older permissions than before the start. In an
 * empty state, authentication is off. */
static bool has_permissions(struct service *s)
{
    if (!s->has_permissions) {
        s->has_permissions =
            node_has_caught_up(s->node) ||
            !(is_new_member(s) || node_is_recovering(s->node) ||
              is_unapplied(s, s->auth_change_index, s->auth_change_term));
    }
    return s->has_permissions;
}

/* ---- the user of a request ----------------------------------------------- */

/* False: there is none. */
static bool find_token(const struct rpc_call *c, struct slice *token)
{
    static const char bearer[] = "Bearer ";
    const size_t n = sizeof(bearer) - 1;

    if (!rpc_call_metadata(c, "token", token) &&
        !rpc_call_metadata(c, "authorization", token)) {
        return false;
    }
    if (token->size >= n && memcmp(token->data, bearer, n) == 0) {
        token->data += n;
        token->size -= n;
    }
    return true;
}

/* By the token; without one, by the common name of the client's certificate, if
 * a CA of --trusted-ca-file signed it (AUT3). */
static void identify(struct caller *g)
{
    const struct service *s = g->service;
    const char *name = rpc_call_tls_name(g->call);
    struct slice token;

    g->is_identified = true;
    g->identity = ST_OK;
    g->who = (struct auth_subject){0};
    if (find_token(g->call, &token)) {
        g->identity =
            svc_auth_identify(s, token, rpc_call_arena(g->call), &g->who);
    } else if (name != NULL && name[0] != '\0') {
        g->who.user =
            arena_copy(rpc_call_arena(g->call), name, strlen(name) + 1);
        g->who.revision = auth_revision(applier_auth(s->applier));
    }
    if (g->identity == ST_OK && g->who.user != NULL) {
        rpc_call_set_user(g->call, g->who.user);
    }
}

static struct caller *caller_of(struct service *s, struct rpc_call *c)
{
    struct caller *g = rpc_call_get_caller(c);

    if (g == NULL) {
        g = arena_alloc(rpc_call_arena(c), sizeof(*g));
        g->service = s;
        g->call = c;
        rpc_call_set_caller(c, g);
    }
    if (!g->is_identified && is_on(s)) { /* else credentials are ignored */
        identify(g);
    }
    return g;
}

struct auth_subject service_subject(struct service *s, struct rpc_call *c)
{
    return is_on(s) ? caller_of(s, c)->who : (struct auth_subject){0};
}

void service_sign(struct service *s, struct rpc_call *c,
                  Pawl__Command__V1__Command *cmd)
{
    struct auth_subject who = service_subject(s, c);

    if (who.user != NULL) {
        cmd->user = (char *)(uintptr_t)who.user; /* only read */
        cmd->auth_revision = who.revision;
    }
}

/* ---- decisions ----------------------------------------------------------- */

static enum status check(const struct caller *g, const ProtobufCMessage *m)
{
    if (g->identity != ST_OK && access_rule(m->descriptor) != ACCESS_ANYBODY) {
        return g->identity;
    }
    return applier_permits(g->service->applier, g->who, m);
}

enum status service_permits(struct service *s, struct rpc_call *c)
{
    return is_on(s) ? check(caller_of(s, c), rpc_call_request(c)) : ST_OK;
}

enum status service_may_read(struct service *s, struct rpc_call *c,
                             struct slice key, struct slice range_end)
{
    const struct caller *g;

    if (!is_on(s)) {
        return ST_OK;
    }
    g = caller_of(s, c);
    return g->identity != ST_OK ? g->identity
                                : auth_check(applier_auth(s->applier), g->who,
                                             key, range_end, AUTH_READ);
}

/* ---- the audit log ------------------------------------------------------- */

/* m NULL: a stream of requests was refused. */
static void record(const struct caller *g, const ProtobufCMessage *m,
                   enum grpc_code code, const char *text)
{
    Pawl__Command__V1__Sequence sequence;
    struct audit_entry e = {
        .user = g->who.user,
        .client = rpc_call_peer(g->call),
        .method = rpc_call_path(g->call),
        .request = m,
        .is_refused =
            g->is_held || g->refusal != ST_OK || code == GRPC_INVALID_ARGUMENT,
        .code = code,
        .text = text,
    };

    if (g->service->config.audit == NULL) {
        return;
    }
    if (service_parse_sequence(g->call, &sequence)) {
        e.session = sequence.lease;
        e.sequence = sequence.number;
    }
    audit_record(g->service->config.audit, &e);
}

/* ---- the log ------------------------------------------------------------- */

void service_log_refusal(struct refusals *r, const struct rpc_call *c,
                         const char *reason)
{
    uint64_t now_ms = clock_ms();

    r->n++;
    if (r->logged_ms == 0 || now_ms - r->logged_ms >= REFUSED_LOG_MS) {
        r->logged_ms = now_ms;
        log_line(LOG_WARN,
                 "client %s was rejected: %s (%" PRIu64
                 " such requests since the start)",
                 rpc_call_peer(c), reason, r->n);
    }
}

static void log_if_invalid_token(const struct caller *g, enum status why)
{
    if (why == ST_INVALID_AUTH_TOKEN) {
        service_log_refusal(&g->service->invalid_tokens, g->call,
                            "its token is invalid or has expired");
    }
}

/* ---- the reason of a refusal --------------------------------------------- */

struct denial {
    const struct caller *caller;
    const char *what; /* "read the key ..."; in the call's arena */
};

/* The keys of a lease are not named: the user may not know them. */
static enum status find_denied(void *context, const struct access *a)
{
    struct denial *d = context;
    const struct caller *g = d->caller;
    struct arena *arena = rpc_call_arena(g->call);
    struct applier *applier = g->service->applier;
    const char *verb = a->kind == AUTH_READ ? "read" : "write";

    if (a->lease != 0 && a->kind == AUTH_WRITE &&
        lease_is_session_of_another(
            applier_leases(applier), a->lease,
            auth_user_id(applier_auth(applier), g->who.user))) {
        d->what = "change the lease: it is a session of another user";
    } else if (a->lease != 0) {
        d->what = arena_printf(arena, "%s all keys of the lease", verb);
    }
    if (a->kind == 0 || a->lease != 0 ||
        auth_check(applier_auth(applier), g->who, a->key, a->range_end,
                   a->kind) == ST_OK) {
        return ST_OK;
    }
    d->what = a->range_end.size == 0
                  ? arena_printf(arena, "%s the key \"%s\"", verb,
                                 arena_printable(arena, a->key))
                  : arena_printf(arena, "%s all keys from \"%s\" to \"%s\"",
                                 verb, arena_printable(arena, a->key),
                                 arena_printable(arena, a->range_end));
    return ST_PERMISSION_DENIED;
}

/* etcd's clients compare the text of the error, so this is its detail. */
static void explain_denial(const struct caller *g, const ProtobufCMessage *m)
{
    struct arena *arena = rpc_call_arena(g->call);
    const char *user = g->who.user != NULL ? g->who.user : "";
    struct denial d = {g, "do this: it needs the role root"};
    const char *name = arena_printable(arena, slice_of_text(user));

    if (auth_find_user(applier_auth(g->service->applier), user) == NULL) {
        rpc_call_set_detail(
            g->call, arena_printf(arena, "there is no user \"%s\"", name));
        return;
    }
    (void)access_each(m, find_denied, &d); /* d has the result */
    rpc_call_set_detail(
        g->call, arena_printf(arena, "user \"%s\" may not %s", name, d.what));
}

/* ---- requests ------------------------------------------------------------ */

/* m NULL: a stream of requests is opened. */
static void refuse(struct caller *g, const ProtobufCMessage *m, enum status why)
{
    if (why == ST_PERMISSION_DENIED && m != NULL) {
        explain_denial(g, m);
    } else if (why == ST_USER_EMPTY && rpc_call_ignores_certificate(g->call) &&
               rpc_call_tls(g->call) != NULL) {
        rpc_call_set_detail(g->call,
                            "log in at /v3/auth/authenticate; or, to be the "
                            "user of your client certificate, send the header "
                            "'Pawl-Client: NAME', with any name, which a web "
                            "page cannot do");
    }
    log_if_invalid_token(g, why);
    service_fail(g->call, why, NULL);
}

static void read_index_reached(struct node_read *r, enum status st)
{
    struct caller *g = (struct caller *)r;
    const ProtobufCMessage *m = rpc_call_request(g->call);

    g->is_held = false;
    if (st == ST_OK) {
        g->is_identified = false; /* a token may be valid by now */
        (void)caller_of(g->service, g->call);
        g->refusal = is_on(g->service) ? check(g, m) : ST_OK;
    } else if (g->refusal == ST_OK) {
        g->refusal = st;
    }
    if (g->refusal == ST_OK) {
        rpc_call_pass(g->call);
    } else {
        refuse(g, m, g->refusal);
    }
}

/* refusal: the response if there is no read index. ST_OK: wait for a leader. */
static enum rpc_verdict hold(struct caller *g, enum status refusal)
{
    g->refusal = refusal;
    if (refusal != ST_OK && raft_leader(node_raft(g->service->node)) == 0) {
        refuse(g, rpc_call_request(g->call), refusal);
        return RPC_STOP;
    }
    g->is_held = true;
    g->read.done = read_index_reached;
    g->read.give_up_ms = service_give_up_ms(g->call);
    node_read(g->service->node, &g->read);
    return RPC_HOLD;
}

/* As in etcd, a stream is opened without credentials, but not with wrong
 * ones. */
static enum rpc_verdict decide_stream(struct caller *g)
{
    if (g->identity == ST_OK) {
        return RPC_PASS;
    }
    record(g, NULL, status_code(g->identity), status_text(g->identity));
    refuse(g, NULL, g->identity);
    return RPC_STOP;
}

static bool creates_watch(const ProtobufCMessage *m)
{
    return m->descriptor == &etcdserverpb__watch_request__descriptor &&
           ((const Etcdserverpb__WatchRequest *)m)->request_union_case ==
               ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
}

/* A keepalive or a new watch. Other messages need no permission. */
static bool uses_token(const ProtobufCMessage *m)
{
    return m->descriptor != &etcdserverpb__watch_request__descriptor ||
           creates_watch(m);
}

/* Is the token of a stream still valid? g is not changed, so the watches that
 * exist go on, as in etcd. */
static enum status check_token_again(const struct caller *g)
{
    struct auth_subject who;
    struct slice token;
    struct arena arena;
    enum status st = ST_OK;

    arena_init(&arena);
    if (is_on(g->service) && find_token(g->call, &token)) {
        st = svc_auth_identify(g->service, token, &arena, &who);
    }
    arena_release(&arena);
    return st;
}

/* A watch that is refused does not end the stream (WAT6). */
static enum rpc_verdict decide_message(struct caller *g,
                                       const ProtobufCMessage *m)
{
    enum status st = uses_token(m) ? check_token_again(g) : ST_OK;

    if (st == ST_OK) {
        st = check(g, m);
    }
    /* Accepted keepalives are too many to be of interest, and a watch that is
     * canceled is not. */
    if (st != ST_OK || creates_watch(m)) {
        record(g, m, status_code(st), status_text(st));
    }
    if (st == ST_OK) {
        return RPC_PASS;
    }
    if (m->descriptor == &etcdserverpb__watch_request__descriptor) {
        log_if_invalid_token(g, st);
        svc_watch_refuse(g->call, st);
    } else {
        rpc_call_withdraw(g->call);
        refuse(g, m, st);
    }
    return RPC_STOP;
}

/* Status shows operators why a member does not catch up. */
static bool needs_permissions(const struct rpc_call *c)
{
    const ProtobufCMessageDescriptor *type = rpc_call_method(c)->request;

    return access_rule(type) != ACCESS_ANYBODY &&
           type != &etcdserverpb__status_request__descriptor;
}

/* Until has_permissions(). A stream of requests cannot be held. */
static enum rpc_verdict postpone(struct caller *g, const ProtobufCMessage *m)
{
    enum status st = ST_NOT_CAUGHT_UP;

    if (service_check(g->service, g->call) == ST_NO_LEADER) {
        st = ST_NO_LEADER;
    } else if (m != NULL) {
        return hold(g, service_is_serializable(m) ? st : ST_OK);
    }
    if (m == NULL) {
        record(g, NULL, status_code(st), status_text(st));
    }
    rpc_call_fail(g->call, st);
    return RPC_STOP;
}

/* libpawl sends the id that the other endpoints of its handle have. True: the
 * call has ended. */
static bool refuse_other_cluster(const struct service *s, struct rpc_call *c)
{
    struct slice wanted;
    char own[17];

    if (!rpc_call_metadata(c, "pawl-cluster-id", &wanted)) {
        return false;
    }
    snprintf(own, sizeof(own), "%" PRIx64, s->config.cluster_id);
    if (slice_equal(wanted, slice_of_text(own))) {
        return false;
    }
    rpc_call_fail_with(
        c, ST_OTHER_CLUSTER,
        arena_printf(rpc_call_arena(c),
                     "%s: member %s belongs to cluster %s, and the client has "
                     "used another one: check its endpoints, or restart it "
                     "after a restore",
                     status_text(ST_OTHER_CLUSTER), s->config.self->name, own));
    return true;
}

static enum rpc_verdict decide(void *context, struct rpc_call *c,
                               const ProtobufCMessage *m)
{
    struct service *s = context;
    struct caller *g;
    enum status st;

    if (refuse_other_cluster(s, c)) {
        return RPC_STOP;
    }
    if (!has_permissions(s) && needs_permissions(c)) {
        return postpone(caller_of(s, c), m);
    }
    if (!is_on(s) && s->config.audit == NULL) {
        return RPC_PASS;
    }
    g = caller_of(s, c);
    if (m == NULL) {
        return decide_stream(g);
    }
    if (rpc_call_method(c)->client_streams) {
        return decide_message(g, m);
    }
    st = check(g, m);
    return st == ST_OK ? RPC_PASS : hold(g, st);
}

static void on_end(void *context, struct rpc_call *c, enum grpc_code code,
                   const char *text)
{
    struct caller *g = rpc_call_get_caller(c);

    (void)context;
    if (g->is_held) {
        node_read_cancel(&g->read);
    }
    if (!rpc_call_method(c)->client_streams && rpc_call_request(c) != NULL &&
        g->service->config.audit != NULL && !service_write_is_sent(c)) {
        record(g, rpc_call_request(c), code, text);
    }
}

/* ---- changes of permissions ---------------------------------------------- */

/* True: the outcome of its command is the response, whatever changes now. */
static bool is_decided(const struct rpc_call *c)
{
    const struct call_context *w = rpc_call_context(c);

    return rpc_call_method(c)->on_close == service_closed && w != NULL &&
           w->is_decided;
}

static void check_again(void *context, struct rpc_call *c)
{
    struct service *s = context;
    enum status st;

    tasks_spend(node_tasks(s->node), 1);
    if (rpc_call_method(c)->client_streams || is_decided(c)) {
        return; /* each message of a stream is decided when it arrives */
    }
    st = service_permits(s, c);
    if (st != ST_OK) {
        rpc_call_withdraw(c);
        refuse(caller_of(s, c), rpc_call_request(c), st);
    }
}

static void on_permissions(void *context)
{
    struct service *s = context;

    if (auth_is_enabled(applier_auth(s->applier))) {
        rpc_server_each_call(s->server, check_again, s);
        svc_watch_check(s->watches);
    }
}

/* ---- start --------------------------------------------------------------- */

static void check_method(void *context, const struct rpc_method *m,
                         const struct rpc_method_figures *f)
{
    (void)context;
    (void)f;
    /* A new method needs a row in server/state/access.c. */
    ASSERT(access_rule(m->request) != ACCESS_UNKNOWN);
}

void service_guard(struct service *s, struct rpc_server *server)
{
    static const struct rpc_interceptor authorize = {.decide = decide,
                                                     .on_end = on_end};

    find_unapplied_auth_change(s);
    rpc_server_each_method(server, check_method, NULL);
    rpc_server_set_interceptor(server, &authorize, s);
    s->server = server;
    node_on_permissions(s->node, on_permissions, s);
}
