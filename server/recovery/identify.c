/*
 * identify.c - who has these peer URLs?
 */
#include "server/recovery/identify.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/logger.h"
#include "server/state/membership.h"

struct identify {
    struct node *node; /* NULL: nothing to tell yet */
    bool has_data;
    struct peers *peers;
    const struct vow *vow;
    uint64_t cluster_id;
};

struct identify *identify_new(void)
{
    return mem_alloc(1, sizeof(struct identify));
}

void identify_free(struct identify *s)
{
    free(s);
}

void identify_expect_node(struct identify *s)
{
    s->has_data = true;
}

void identify_set_node(struct identify *s, struct node *node,
                       struct peers *peers, uint64_t cluster_id,
                       const struct vow *vow)
{
    s->has_data = true;
    s->node = node;
    s->vow = vow;
    s->peers = peers;
    s->cluster_id = cluster_id;
}

/* ---- answering ----------------------------------------------------------- */

static bool has_one_of(const struct member *m, char *const *urls, size_t n)
{
    for (size_t i = 0; i < m->n_peer_urls; i++) {
        for (size_t j = 0; j < n; j++) {
            if (strcmp(m->peer_urls[i], urls[j]) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* A member and the one that replaces it may share URLs: the newer is meant,
 * whatever we know of what the older one has promised. */
static const struct member *owner(const struct members *ms, char *const *urls,
                                  size_t n)
{
    const struct member *best = NULL;

    for (size_t i = 0; i < ms->n; i++) {
        const struct member *m = &ms->list[i];

        if (has_one_of(m, urls, n) &&
            (best == NULL || m->replaces == best->id)) {
            best = m;
        }
    }
    return best;
}

static Pawl__Command__V1__Member **list_members(const struct identify *s,
                                                const struct members *ms,
                                                struct arena *arena)
{
    Pawl__Command__V1__Member **list =
        arena_alloc(arena, ms->n * sizeof(*list));

    for (size_t i = 0; i < ms->n; i++) {
        struct slice key;

        list[i] = arena_alloc(arena, sizeof(**list));
        member_fill(list[i], &ms->list[i]);
        key = peers_key_of(s->peers, ms->list[i].id);
        list[i]->peer_key =
            (ProtobufCBinaryData){key.size, (uint8_t *)key.data};
    }
    return list;
}

/*
 * Which store that member published, by what our log holds beyond what is
 * applied: a majority has it there before anybody knows that it is committed.
 */
static uint64_t store_in_log(struct node *n, raft_id id)
{
    const struct raft *r = node_raft(n);
    uint64_t store = 0;
    struct arena arena;

    arena_init(&arena);
    for (raft_index i = applier_index(node_applier(n)) + 1;
         store == 0 && i <= raft_last_index(r); i++) {
        const struct raft_entry *e = raft_entry_at(r, i);
        const Pawl__Command__V1__Command *c = NULL;

        arena_reset(&arena);
        if (e != NULL && e->type == RAFT_ENTRY_COMMAND) {
            c = pawl__command__v1__command__unpack(&arena.allocator, e->size,
                                                   e->data);
        }
        if (c != NULL &&
            c->change_case ==
                PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH &&
            c->member_publish->id == id) {
            store = c->member_publish->store_id;
        }
    }
    arena_release(&arena);
    return store;
}

/* 0: none. */
static uint64_t known_store(const struct identify *s, const struct member *m)
{
    uint64_t store = peers_store_of(s->peers, m->id);

    return store != 0 ? store : store_in_log(s->node, m->id);
}

/*
 * Final, whoever says so: ids never return. An id that founders' URLs give may
 * be that of another cluster's member, too.
 */
static bool is_removed(const struct identify *s,
                       const Pawl__Peer__V1__IdentifyRequest *rq)
{
    return (rq->cluster == 0 || rq->cluster == s->cluster_id) &&
           applier_is_removed(node_applier(s->node), rq->member);
}

/* We may have known which store that founder published, and cannot tell: our
 * log is damaged, or was, and what was lost has not come back. */
static bool has_forgotten(const struct identify *s,
                          const Pawl__Peer__V1__IdentifyRequest *rq,
                          const Pawl__Peer__V1__IdentifyResponse *rs)
{
    return s->has_data &&
           (!rs->has_data || (rq->member != 0 && rs->store == 0 &&
                              !rs->removed && s->vow != NULL && s->vow->held));
}

/* By its URLs; but a founder of ours may have been moved since. */
static const struct member *meant(const struct identify *s,
                                  const struct members *ms,
                                  const Pawl__Peer__V1__IdentifyRequest *rq)
{
    const struct member *m = owner(ms, rq->peer_urls, rq->n_peer_urls);

    return m == NULL && rq->cluster == s->cluster_id
               ? members_find(ms, rq->member)
               : m;
}

static void answer(struct identify *s, struct rpc_call *c,
                   const Pawl__Peer__V1__IdentifyRequest *rq)
{
    Pawl__Peer__V1__IdentifyResponse rs =
        PAWL__PEER__V1__IDENTIFY_RESPONSE__INIT;
    const struct members *ms =
        s->node != NULL ? applier_member_set(node_applier(s->node)) : NULL;

    if (ms != NULL && ms->n > 0) {
        const struct member *m = meant(s, ms, rq);

        rs.has_data = true;
        rs.cluster = s->cluster_id;
        rs.member = m != NULL ? m->id : 0;
        rs.store = m != NULL ? known_store(s, m) : 0;
        rs.removed = is_removed(s, rq);
        rs.members = list_members(s, ms, rpc_call_arena(c));
        rs.n_members = ms->n;
    }
    if (has_forgotten(s, rq, &rs)) {
        rpc_call_fail(c, ST_NOT_CAUGHT_UP);
    } else {
        rpc_call_reply(c, &rs.base);
    }
}

/* A question that waits: for a rejoin, or for what all agreed on. */
struct waiting {
    struct node_proposal proposal;
    struct node_read read;
    bool reads; /* else proposes */
    struct identify *server;
    struct rpc_call *call;
    const Pawl__Peer__V1__IdentifyRequest *request;
};

static struct waiting *wait(struct identify *s, struct rpc_call *c,
                            const Pawl__Peer__V1__IdentifyRequest *rq)
{
    struct waiting *w = arena_alloc(rpc_call_arena(c), sizeof(*w));

    w->server = s;
    w->call = c;
    w->request = rq;
    rpc_call_set_context(c, w);
    return w;
}

static void end_wait(struct waiting *w, enum status st)
{
    rpc_call_set_context(w->call, NULL);
    if (st == ST_OK) {
        answer(w->server, w->call, w->request);
    } else {
        rpc_call_fail(w->call, st);
    }
}

static void rejoin_done(struct node_proposal *p, enum status st,
                        const struct applied *result)
{
    (void)result; /* the members tell */
    end_wait((struct waiting *)p, st);
}

static void read_done(struct node_read *r, enum status st)
{
    end_wait((struct waiting *)((char *)r - offsetof(struct waiting, read)),
             st);
}

static void start_rejoin(struct identify *s, struct rpc_call *c,
                         const Pawl__Peer__V1__IdentifyRequest *rq,
                         const struct member *m)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    struct waiting *w = wait(s, c, rq);

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REPLACE;
    change.id = m->id;
    change.new_id = node_new_member_id(s->node, rq->peer_urls, rq->n_peer_urls);
    change.peer_urls = rq->peer_urls;
    change.n_peer_urls = rq->n_peer_urls;
    change.only_if_silent = true;
    w->proposal.done = rejoin_done;
    log_line(LOG_WARN,
             "member %" PRIx64
             " reports that it has lost its data: replacing it by a new member",
             m->id);
    node_change_members(s->node, &w->proposal, &change, rpc_call_arena(c));
}

/* Who is to join and never ran? A member that lags behind would say so of one
 * that did, and was wiped (F6). */
static void start_read(struct identify *s, struct rpc_call *c,
                       const Pawl__Peer__V1__IdentifyRequest *rq)
{
    struct waiting *w = wait(s, c, rq);

    w->reads = true;
    w->read.done = read_done;
    node_read(s->node, &w->read);
}

static void on_identify(struct rpc_call *c, const ProtobufCMessage *message)
{
    const Pawl__Peer__V1__IdentifyRequest *rq =
        (const Pawl__Peer__V1__IdentifyRequest *)message;
    struct identify *s = rpc_call_service(c);
    const struct member *m;
    enum status fault;

    if (s->node == NULL) {
        answer(s, c, rq);
        return;
    }
    m = owner(applier_member_set(node_applier(s->node)), rq->peer_urls,
              rq->n_peer_urls);
    fault = peers_check_address(s->peers, m != NULL ? m->id : 0, c);
    if (fault != ST_OK) {
        peers_connect_soon(s->peers); /* it has just started */
    }
    if (rq->rejoin && fault != ST_OK) {
        peers_log_refusal(s->peers, c, NULL, fault, status_text(fault));
        rpc_call_fail(c, fault);
    } else if (rq->rejoin && m != NULL && known_store(s, m) != 0 &&
               membership_urls_are_good(rq->peer_urls, rq->n_peer_urls)) {
        start_rejoin(s, c, rq, m);
    } else if (rq->cluster == 0 && !is_removed(s, rq)) {
        start_read(s, c, rq);
    } else {
        answer(s, c, rq);
    }
}

static void on_identify_close(struct rpc_call *c)
{
    struct waiting *w = rpc_call_context(c);

    if (w != NULL && w->reads) {
        node_read_cancel(&w->read);
    } else if (w != NULL) {
        node_cancel_proposal(w->server->node, &w->proposal);
    }
}

static const struct rpc_method methods[] = {
    {
        .path = "/pawl.peer.v1.Peer/Identify",
        .request = &pawl__peer__v1__identify_request__descriptor,
        .on_message = on_identify,
        .on_close = on_identify_close,
    },
};

void identify_serve(struct identify *s, struct rpc_server *server)
{
    rpc_server_add(server, methods, ARRAY_LENGTH(methods), s);
}

/* ---- asking -------------------------------------------------------------- */

struct asked {
    struct identify_round *round;
    const char *address;
    size_t server; /* that listens there */
    bool answered, has_data;
    struct rpc_channel *channel;
};

struct identify_round {
    struct trust *trust;
    uint64_t cluster_id, member_id; /* of the question */
    struct identity best;
    struct asked *all;
    size_t n;
    size_t waiting; /* calls that are not over */
};

static void take_member(struct members *to, const Pawl__Command__V1__Member *m)
{
    struct member copy = {
        .id = m->id,
        .name = m->name,
        .peer_urls = m->peer_urls,
        .n_peer_urls = m->n_peer_urls,
        .client_urls = m->client_urls,
        .n_client_urls = m->n_client_urls,
        .is_learner = m->is_learner,
        .replaces = m->replaces,
    };

    member_set_key(&copy, (struct slice){m->peer_key.data, m->peer_key.len});
    members_put(to, &copy);
}

/* Does the member of that answer replace the one with that id? */
static bool replaces(const Pawl__Peer__V1__IdentifyResponse *rs, uint64_t id)
{
    for (size_t i = 0; i < rs->n_members; i++) {
        if (rs->members[i]->id == rs->member && id != 0) {
            return rs->members[i]->replaces == id;
        }
    }
    return false;
}

static bool best_replaces(const struct identity *best, uint64_t id)
{
    const struct member *m = members_find(&best->members, best->member_id);

    return m != NULL && id != 0 && m->replaces == id;
}

/* Another cluster's may have had the same id. */
static bool says_removed(const struct identify_round *r,
                         const Pawl__Peer__V1__IdentifyResponse *rs)
{
    return rs->has_data && rs->removed &&
           (r->cluster_id == 0 || rs->cluster == r->cluster_id);
}

/*
 * Does that answer say more than the best so far? Who knows that we were
 * removed knows more than who still has us; who knows our member, more than
 * who lags behind; and who knows of one that replaces it, more still.
 */
static bool is_better(const struct identify_round *r,
                      const Pawl__Peer__V1__IdentifyResponse *rs)
{
    const struct identity *best = &r->best;

    if (!best->found) {
        return true;
    }
    if (says_removed(r, rs) && !best->removed &&
        best->member_id == r->member_id) {
        return true;
    }
    if ((best->removed && rs->member == r->member_id) ||
        best_replaces(best, rs->member)) {
        return false;
    }
    return best->member_id == 0 || replaces(rs, best->member_id) ||
           (rs->store != 0 && best->store_id == 0);
}

static void on_answer(struct rpc_call *c, const ProtobufCMessage *message)
{
    const Pawl__Peer__V1__IdentifyResponse *rs =
        (const Pawl__Peer__V1__IdentifyResponse *)message;
    struct asked *a = rpc_call_context(c);
    struct identify_round *r = a->round;
    struct identity *best = &r->best;
    bool is_best = rs->has_data && is_better(r, rs);

    a->has_data = rs->has_data;
    best->removed = best->removed || says_removed(r, rs);
    if (!is_best) {
        return;
    }
    members_release(&best->members);
    best->found = true;
    best->cluster_id = rs->cluster;
    best->member_id = rs->member;
    best->store_id = rs->store;
    for (size_t i = 0; i < rs->n_members; i++) {
        take_member(&best->members, rs->members[i]);
    }
}

static void on_answered(struct rpc_call *c, enum grpc_code code,
                        const char *text, bool maybe_processed)
{
    struct asked *a = rpc_call_context(c);

    (void)maybe_processed; /* it is asked again */
    a->round->waiting--;
    trust_note_server(a->round->trust, a->address, a->channel);
    a->answered = code == GRPC_OK;
    if (code != GRPC_OK) {
        snprintf(a->round->best.error, sizeof(a->round->best.error), "%s: %s",
                 a->address,
                 text != NULL && text[0] != '\0' ? text
                                                 : grpc_code_name((int)code));
    }
}

static const struct rpc_call_events events = {
    .on_message = on_answer,
    .on_close = on_answered,
};

static void ask_one(struct rpc_loop *loop, struct asked *a,
                    const struct identify_question *q)
{
    struct rpc_channel_config config = {.address = a->address,
                                        .tls = trust_tls(q->trust),
                                        .connect_timeout_ms = q->timeout_ms};
    Pawl__Peer__V1__IdentifyRequest rq = PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;
    struct rpc_call *c;

    rpc_limits_defaults(&config.limits);
    a->channel = rpc_channel_new(loop, &config);
    rq.cluster = q->founds ? q->cluster_id : 0;
    rq.member = q->member_id;
    rq.peer_urls = (char **)q->peer_urls; /* only read */
    rq.n_peer_urls = q->n_peer_urls;
    rq.rejoin = q->rejoin;
    a->round->waiting++;
    c = rpc_call_start(a->channel, methods[0].path,
                       &pawl__peer__v1__identify_response__descriptor, NULL, 0,
                       q->timeout_ms, &events, a);
    rpc_call_send(c, &rq.base);
    rpc_call_half_close(c);
}

struct identify_round *identify_ask(struct rpc_loop *loop,
                                    const struct identify_question *q)
{
    struct identify_round *r = mem_alloc(1, sizeof(*r));

    r->cluster_id = q->cluster_id;
    r->member_id = q->member_id;
    r->trust = q->trust;
    r->n = q->n_addresses;
    r->all = mem_alloc(r->n, sizeof(*r->all));
    for (size_t i = 0; i < r->n; i++) {
        r->all[i].round = r;
        r->all[i].address = q->addresses[i];
        r->all[i].server = q->servers != NULL ? q->servers[i] : i;
        ask_one(loop, &r->all[i], q);
    }
    return r;
}

bool identify_is_over(const struct identify_round *r)
{
    return r->waiting == 0; /* each call has a deadline */
}

/* A server may have answered at several addresses. */
static void count_servers(struct identify_round *r)
{
    for (size_t i = 0; i < r->n; i++) {
        const struct asked *a = &r->all[i];
        bool is_first = true, has_data = false;

        for (size_t k = 0; k < r->n; k++) {
            const struct asked *b = &r->all[k];

            if (b->answered && b->server == a->server) {
                is_first = is_first && k >= i;
                has_data = has_data || b->has_data;
            }
        }
        if (a->answered && is_first) {
            r->best.n_knowing += has_data;
            r->best.n_empty += !has_data;
        }
    }
}

void identify_end(struct identify_round *r, struct identity *out)
{
    count_servers(r);
    for (size_t i = 0; i < r->n; i++) {
        rpc_channel_free(r->all[i].channel);
    }
    *out = r->best;
    free(r->all);
    free(r);
}

void identity_release(struct identity *identity)
{
    members_release(&identity->members);
}
