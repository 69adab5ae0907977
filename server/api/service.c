/*
 * service.c - what all services share.
 */
#include "server/api/service.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "server/api/authorize.h"
#include "server/api/services.h"
#include "server/api/waiters.h"
#include "server/api/write.h"
#include "server/audit/audit.h"
#include "server/base/logger.h"
#include "server/kv/txn.h"
#include "server/log/vow.h"
#include "server/login/passwords.h"
#include "server/login/tokens.h"
#include "server/peers/quorum.h"
#include "server/state/members.h"

#define STALLED_ELECTIONS 3
#define TOUCH_MS 20000

/* etcd's defaults. */
#define PROGRESS_INTERVAL_MS 600000
#define AUTH_TOKEN_TTL_S 300
#define BCRYPT_COST 10

#define BULK_BYTES ((size_t)4 << 10)
#define WRITE_OVERHEAD                                                         \
    256 /* counted for each write, so that small ones count */
#define FRAGMENT_OVERHEAD ((size_t)512 << 10) /* WAT22 */

/* A proposed MemberPublish. */
struct publication {
    struct node_proposal proposal;
    struct arena arena;
    struct service *service;
};

/* A write that was sent, and whose call has ended. */
struct canceled_write {
    struct node_proposal proposal; /* first */
    LIST_ENTRY(canceled_write) link;
    struct service *service;
    const struct rpc_method *method;
    char *peer, *user;     /* user NULL: none */
    struct buffer request; /* packed; only with an audit log */
    struct budget *writer; /* as in struct write_call */
    size_t bytes;
};

struct service *service_new(struct rpc_loop *loop, struct node *node,
                            const struct service_config *config)
{
    struct service *s = mem_alloc(1, sizeof(*s));
    char error[256];

    s->config = *config;
    if (s->config.txn_ops_max == 0) {
        s->config.txn_ops_max = TXN_OPS_MAX;
    }
    if (s->config.progress_interval_ms == 0) {
        s->config.progress_interval_ms = PROGRESS_INTERVAL_MS;
    }
    if (s->config.leases_max == 0) {
        s->config.leases_max = SIZE_MAX;
    }
    if (s->config.bulk_bytes == 0) {
        s->config.bulk_bytes = BULK_BYTES;
    }
    if (s->config.fragment_bytes == 0) {
        s->config.fragment_bytes =
            config->request_bytes_max + FRAGMENT_OVERHEAD - RPC_HEAD_BYTES_MAX;
    }
    s->loop = loop;
    s->node = node;
    s->applier = node_applier(node);
    s->cursors = (struct cursors){.tasks = node_tasks(node),
                                  .applier = s->applier,
                                  .history = config->history};
    TAILQ_INIT(&s->large_responses);
    s->leader_seen_ms =
        node_now_ms(node); /* one is found soon after the start */
    s->tokens =
        tokens_new(config->auth_token != NULL ? config->auth_token : "simple",
                   config->auth_token_ttl_s > 0 ? config->auth_token_ttl_s
                                                : AUTH_TOKEN_TTL_S,
                   config->cluster_id, error, sizeof(error));
    if (s->tokens == NULL) { /* options.c has checked it: a file has changed */
        log_die("--auth-token: %s", error);
    }
    s->passwords = passwords_new(rpc_loop_base(loop), config->bcrypt_cost > 0
                                                          ? config->bcrypt_cost
                                                          : BCRYPT_COST);
    s->waiters = waiters_new(s);
    s->watches = svc_watch_new(s);
    return s;
}

static void publication_free(struct publication *pub)
{
    pub->service->publication = NULL;
    arena_release(&pub->arena);
    free(pub);
}

void service_free(struct service *s)
{
    if (s == NULL) {
        return;
    }
    if (s->publication != NULL) {
        node_cancel_proposal(s->node, &s->publication->proposal);
        publication_free(s->publication);
    }
    while (!LIST_EMPTY(&s->canceled_writes)) {
        struct node_proposal *p = &LIST_FIRST(&s->canceled_writes)->proposal;

        node_cancel_proposal(s->node, p);
        p->done(p, ST_TIMEOUT, NULL);
    }
    if (s->mark.is_reading) {
        node_read_cancel(&s->mark.read);
    }
    node_on_permissions(s->node, NULL, NULL);
    svc_watch_free(s->watches);
    svc_storage_stop(s);
    cursors_release(&s->cursors);
    waiters_free(s->waiters);
    passwords_free(s->passwords);
    tokens_free(s->tokens);
    free(s);
}

static const char *quorum_detail(void *context)
{
    const struct service *s = context;

    return quorum_problem(s->config.quorum);
}

void service_serve(struct service *s, struct rpc_server *server)
{
    if (s->config.quorum != NULL) {
        rpc_server_set_detail(server, quorum_detail, s);
    }
#define SERVE(name) svc_##name##_serve(s, server);
    SERVICES(SERVE)
#undef SERVE
    service_guard(s, server);
}

bool service_is_learner(const struct service *s)
{
    const struct members *ms = applier_member_set(s->applier);
    const struct member *m = members_find(ms, s->config.member_id);

    /* Before the first entry is applied there are no members: requests wait. */
    return ms->n > 0 && (m == NULL || m->is_learner);
}

/*
 * A new leader is normally elected soon. A client whose watch was at a killed
 * leader opens it again at once, here: refused, it would have to read all its
 * keys again. etcd's followers, too, assume a leader until an election timeout
 * is over.
 */
bool service_is_leaderless(const struct service *s)
{
    uint64_t stalled_ms = STALLED_ELECTIONS * (uint64_t)s->config.election_ms;

    return raft_leader(node_raft(s->node)) == 0 &&
           node_now_ms(s->node) - s->leader_seen_ms >= stalled_ms;
}

enum status service_check_local(const struct service *s)
{
    bool behind = applier_index(s->applier) == 0 ||
                  (s->config.vow != NULL && s->config.vow->held);

    return behind ? ST_NOT_CAUGHT_UP : ST_OK;
}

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
    f->key.data = (uint8_t *)key.data; /* only read */
    f->key.len = key.size;
    *fence = f;
    return ST_OK;
}

int64_t service_clamp_ttl(const struct service *s, int64_t ttl_s)
{
    int64_t minimum = (3 * (int64_t)s->config.election_ms / 2 + 999) / 1000;

    return ttl_s < minimum ? minimum : ttl_s;
}

bool service_allow_lease(struct rpc_call *c)
{
    struct service *s = rpc_call_service(c);
    const char *text;

    if (leases_allow(applier_leases(s->applier), s->config.leases_max,
                     service_subject(s, c).user, rpc_call_peer(c))) {
        return true;
    }
    text = arena_printf(
        rpc_call_arena(c),
        "pawl: too many leases: there are %zu of at most %zu, and this address "
        "or user has used its share: see --memory-limit",
        leases_count(applier_leases(s->applier)), s->config.leases_max);
    rpc_call_report_refused(c, text);
    rpc_call_finish(c, GRPC_RESOURCE_EXHAUSTED, text);
    return false;
}

void service_count_lease(struct rpc_call *c, int64_t id)
{
    struct service *s = rpc_call_service(c);

    lease_count_for(applier_leases(s->applier), id, service_subject(s, c).user,
                    rpc_call_peer(c));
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

    if (st == ST_OK &&
        x->method->request == &etcdserverpb__lease_grant_request__descriptor) {
        lease_count_for(applier_leases(s->applier), result->lease_grant.id,
                        x->user, x->peer);
    }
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
    }
    x->writer = w->writer;
    x->bytes = w->bytes;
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
    node_cancel_proposal(w->service->node, &w->proposal);
}

bool service_write_is_sent(const struct rpc_call *c)
{
    const struct call_context *w = rpc_call_context(c);

    return rpc_call_method(c)->on_close == service_closed && w != NULL &&
           w->cancel == cancel_write &&
           node_proposal_is_sent(&((const struct write_call *)w)->proposal);
}

static void write_done(struct node_proposal *p, enum status st,
                       const struct applied *result)
{
    struct write_call *w =
        (struct write_call *)((char *)p -
                              offsetof(struct write_call, proposal));

    rpc_call_set_context(w->call, NULL);
    budget_subtract(w->writer, w->bytes);
    if (st != ST_OK && (result == NULL || !w->takes_all)) {
        service_fail(w->call, st, result != NULL ? result->text : NULL);
        return;
    }
    w->reply(w, result);
}

static struct write_call *
write_call_new(struct rpc_call *c, void (*reply)(struct write_call *w,
                                                 const struct applied *result))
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

/* As in etcd, the member that receives a write checks it (LIM2). */
bool service_allow_data(struct rpc_call *c)
{
    struct service *s = rpc_call_service(c);
    size_t size = rpc_call_request_bytes(c);
    uint64_t used;

    if (s->config.quota_bytes == 0) {
        return true;
    }
    used =
        statedb_bytes_in_use(s->config.statedb) + node_unwritten_bytes(s->node);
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

bool service_prepare_command(struct rpc_call *c,
                             Pawl__Command__V1__Command *cmd)
{
    enum status st = read_fence(c, &cmd->fence);

    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return false;
    }
    service_sign(rpc_call_service(c), c, cmd);
    return true;
}

enum write_kind { WRITE_COMMAND, WRITE_KEYS, WRITE_ANY_OUTCOME };

static void start_write(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                        void (*reply)(struct write_call *w,
                                      const struct applied *result),
                        enum write_kind kind)
{
    struct service *s = rpc_call_service(c);
    struct write_call *w;

    if (!service_prepare_command(c, cmd)) {
        return;
    }
    w = write_call_new(c, reply);
    if (!count_write(w, cmd->fence)) {
        return;
    }
    w->user = cmd->user;
    w->takes_all = kind == WRITE_ANY_OUTCOME;
    w->proposal.cost = command_cost(s->applier, cmd);
    w->proposal.is_bulk =
        w->proposal.cost + (kind == WRITE_KEYS ? w->writer->used : w->bytes) >
        s->config.bulk_bytes;
    node_propose(s->node, &w->proposal, cmd, rpc_call_arena(c), false);
}

void service_write(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                   void (*reply)(struct write_call *w,
                                 const struct applied *result))
{
    if (!command_adds_data(cmd) || service_allow_data(c)) {
        start_write(c, cmd, reply, WRITE_COMMAND);
    }
}

void service_write_keys(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                        void (*reply)(struct write_call *w,
                                      const struct applied *result))
{
    if (!command_adds_data(cmd) || service_allow_data(c)) {
        start_write(c, cmd, reply, WRITE_KEYS);
    }
}

void service_write_any(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                       void (*reply)(struct write_call *w,
                                     const struct applied *result))
{
    if (!command_adds_data(cmd) || service_allow_data(c)) {
        start_write(c, cmd, reply, WRITE_ANY_OUTCOME);
    }
}

void service_reply_header(struct write_call *w, const struct applied *result)
{
    Etcdserverpb__LeaseRevokeResponse rs =
        ETCDSERVERPB__LEASE_REVOKE_RESPONSE__INIT;

    rs.header = service_header(w->service, w->call, result->revision);
    rpc_call_reply(w->call, &rs.base);
}

void service_change(struct rpc_call *c, Pawl__Command__V1__MemberChange *change,
                    void (*reply)(struct write_call *w,
                                  const struct applied *result))
{
    struct write_call *w = write_call_new(c, reply);

    if (!count_write(w, NULL)) {
        return;
    }
    w->user = service_subject(w->service, c).user;
    w->new_member = change->new_id != 0 ? change->new_id : change->id;
    node_change_members(w->service->node, &w->proposal, change,
                        rpc_call_arena(c));
}

/* ---- publishing this member's name and client URLs ----------------------- */

static bool has_other_key(const struct member *m, const struct member *self)
{
    struct slice published = member_key(m), own = member_key(self);

    return published.size > 0 && own.size > 0 &&
           memcmp(published.data, own.data, own.size) != 0;
}

static bool is_published(const struct service *s)
{
    const struct member *self = s->config.self;
    size_t n;
    const struct member *members = applier_members(s->applier, &n);

    for (size_t i = 0; i < n; i++) {
        const struct member *m = &members[i];

        if (m->id != self->id) {
            continue;
        }
        if (m->store_id == 0 && self->store_id != 0) {
            return false;
        }
        if (m->store_id != self->store_id ||
            (n > 1 && has_other_key(m, self))) {
            return true; /* it would be refused: server/peers reports it (F6) */
        }
        if (has_other_key(m, self) ||
            member_key(m).size < member_key(self).size) {
            return false;
        }
        if (strcmp(m->name, self->name) != 0 ||
            m->n_client_urls != self->n_client_urls) {
            return false;
        }
        for (size_t j = 0; j < m->n_client_urls; j++) {
            if (strcmp(m->client_urls[j], self->client_urls[j]) != 0) {
                return false;
            }
        }
        return true;
    }
    return true; /* not a member (yet) */
}

static void publication_done(struct node_proposal *p, enum status st,
                             const struct applied *result)
{
    (void)st; /* the next tick checks is_published() */
    (void)result;
    publication_free((struct publication *)p);
}

static void publish(struct service *s)
{
    const struct member *self = s->config.self;
    struct publication *pub = mem_alloc(1, sizeof(*pub));
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__MemberPublish m =
        PAWL__COMMAND__V1__MEMBER_PUBLISH__INIT;
    struct slice key = member_key(self);

    m.id = self->id;
    m.name = self->name;
    m.client_urls = self->client_urls;
    m.n_client_urls = self->n_client_urls;
    m.store_id = self->store_id;
    m.peer_key = (ProtobufCBinaryData){key.size, (uint8_t *)key.data};
    cmd.by_member = true;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH;
    cmd.member_publish = &m;
    arena_init(&pub->arena);
    pub->service = s;
    pub->proposal.done = publication_done;
    s->publication = pub;
    node_propose(s->node, &pub->proposal, &cmd, &pub->arena, false);
}

/*
 * Without a leader, or with a disk that hangs, this member cannot renew a lease
 * or grant a lock. Then waiting calls fail, so that their clients try another
 * member before their leases expire.
 */
static void fail_stalled_calls(struct service *s)
{
    const struct raft *raft = node_raft(s->node);
    uint64_t now_ms = node_now_ms(s->node);
    uint64_t stalled_ms = STALLED_ELECTIONS * (uint64_t)s->config.election_ms;

    if (raft_leader(raft) != 0) {
        s->leader_seen_ms = now_ms;
    }
    if (applier_index(s->applier) >= s->committed) {
        s->committed = raft_commit_index(raft);
        s->caught_up_ms = now_ms;
    }
    if (service_is_leaderless(s)) {
        svc_lease_fail_without_leader(s);
        svc_election_fail_without_leader(s);
        waiters_fail_all(s->waiters);
        svc_watch_fail_without_leader(s->watches);
    } else if (now_ms - s->caught_up_ms >= stalled_ms) {
        waiters_fail_all(s->waiters); /* no grant would be applied here */
    }
}

/* Proxies end connections on which nothing was sent for 60 s. These may be
 * silent for hours. */
static void touch_idle_calls(struct service *s)
{
    uint64_t now_ms = node_now_ms(s->node);

    if (now_ms - s->touched_ms >= TOUCH_MS) {
        s->touched_ms = now_ms;
        waiters_touch(s->waiters);
        svc_election_touch(s);
        svc_watch_touch(s->watches);
    }
}

bool service_round(struct service *s)
{
    bool more = svc_auth_round(s);

    return waiters_round(s->waiters) || more;
}

void service_tick(struct service *s)
{
    if (s->publication == NULL && raft_leader(node_raft(s->node)) != 0 &&
        !is_published(s)) {
        publish(s);
    }
    fail_stalled_calls(s);
    svc_maintenance_tick(s);
    svc_storage_tick(s);
    waiters_tick(s->waiters);
    svc_election_tick(s);
    svc_watch_tick(s->watches);
    touch_idle_calls(s);
}
