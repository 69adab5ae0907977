/*
 * cluster.c - lists and changes the members: etcdserverpb.Cluster, and what it
 * lacks (pawl.v1.Cluster).
 *
 * Every member accepts a change, and sends the response when it has applied it
 * (CLU12). The leader checks the change (membership.h). Only the request itself
 * is checked here.
 */
#include "pawl.pb-c.h"
#include "server/api/services.h"
#include "server/api/write.h"
#include "server/state/members.h"
#include "server/state/membership.h"

typedef Pawl__Command__V1__MemberChange member_change;

/* ---- responses ----------------------------------------------------------- */

static Etcdserverpb__Member *member_message(const struct member *m,
                                            struct arena *arena)
{
    Etcdserverpb__Member *out = arena_alloc(arena, sizeof(*out));

    etcdserverpb__member__init(out);
    out->id = m->id;
    out->name = m->name;
    out->peerurls = m->peer_urls;
    out->n_peerurls = m->n_peer_urls;
    out->clienturls = m->client_urls;
    out->n_clienturls = m->n_client_urls;
    out->islearner = m->is_learner;
    return out;
}

/* All of them, by id (CLU4). */
static Etcdserverpb__Member **all_members(const struct service *s,
                                          struct arena *arena, size_t *n)
{
    const struct member *members = applier_members(s->applier, n);
    Etcdserverpb__Member **list = arena_alloc(arena, *n * sizeof(*list));

    for (size_t i = 0; i < *n; i++) {
        list[i] = member_message(&members[i], arena);
    }
    return list;
}

static Etcdserverpb__Member *one_member(const struct service *s, uint64_t id,
                                        struct arena *arena)
{
    const struct member *m = members_find(applier_member_set(s->applier), id);

    return m != NULL ? member_message(m, arena) : NULL;
}

/* Responses of these services have no revision. A macro, because each response
 * has a type of its own. */
#define FILL_RESPONSE(rs, s, c)                                                \
    do {                                                                       \
        (rs)->header = service_header((s), (c), 0);                            \
        (rs)->members = all_members((s), rpc_call_arena(c), &(rs)->n_members); \
    } while (0)

/* ---- List ---------------------------------------------------------------- */

static void serve_list(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    Etcdserverpb__MemberListResponse rs =
        ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;

    (void)m; /* on_list() has read its only field */
    FILL_RESPONSE(&rs, s, c);
    rpc_call_reply(c, &rs.base);
}

static void on_list(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__MemberListRequest *rq = m;

    if (rq->linearizable) {
        service_read(c, m, false, serve_list);
    } else {
        serve_list(c, m);
    }
}

/* ---- changes ------------------------------------------------------------- */

static raft_id new_id(const struct rpc_call *c, char *const *urls, size_t n)
{
    const struct service *s = rpc_call_service(c);

    return node_new_member_id(s->node, urls, n);
}

static enum status check_urls(struct rpc_call *c, char *const *urls, size_t n)
{
    if (n > MEMBERSHIP_URLS_MAX) {
        rpc_call_set_detail(c, arena_printf(rpc_call_arena(c),
                                            "%zu URLs, at most %d", n,
                                            MEMBERSHIP_URLS_MAX));
    }
    return membership_urls_are_good(urls, n) ? ST_OK : ST_MEMBER_BAD_URLS;
}

static void reply_add(struct write_call *w, const struct applied *result)
{
    Etcdserverpb__MemberAddResponse rs =
        ETCDSERVERPB__MEMBER_ADD_RESPONSE__INIT;

    (void)result; /* the response lists the members */
    FILL_RESPONSE(&rs, w->service, w->call);
    rs.member = one_member(w->service, w->new_member, rpc_call_arena(w->call));
    rpc_call_reply(w->call, &rs.base);
}

static enum status check_add(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__MemberAddRequest *rq = m;

    return check_urls(c, rq->peerurls, rq->n_peerurls);
}

static void on_add(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__MemberAddRequest *rq = m;
    member_change change = PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__ADD;
    change.id = new_id(c, rq->peerurls, rq->n_peerurls);
    change.peer_urls = rq->peerurls;
    change.n_peer_urls = rq->n_peerurls;
    change.is_learner = rq->islearner;
    service_change(c, &change, reply_add);
}

static void reply_remove(struct write_call *w, const struct applied *result)
{
    Etcdserverpb__MemberRemoveResponse rs =
        ETCDSERVERPB__MEMBER_REMOVE_RESPONSE__INIT;

    (void)result; /* the response lists the members */
    FILL_RESPONSE(&rs, w->service, w->call);
    rpc_call_reply(w->call, &rs.base);
}

static void on_remove(struct rpc_call *c, const void *m)
{
    member_change change = PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REMOVE;
    change.id = ((const Etcdserverpb__MemberRemoveRequest *)m)->id;
    service_change(c, &change, reply_remove);
}

static void reply_update(struct write_call *w, const struct applied *result)
{
    Etcdserverpb__MemberUpdateResponse rs =
        ETCDSERVERPB__MEMBER_UPDATE_RESPONSE__INIT;

    (void)result; /* the response lists the members */
    FILL_RESPONSE(&rs, w->service, w->call);
    rpc_call_reply(w->call, &rs.base);
}

/* etcd does not check the URLs here (CLU6). With wrong ones, the other members
 * cannot connect to this member any more. */
static enum status check_update(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__MemberUpdateRequest *rq = m;

    return check_urls(c, rq->peerurls, rq->n_peerurls);
}

static void on_update(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__MemberUpdateRequest *rq = m;
    member_change change = PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__UPDATE;
    change.id = rq->id;
    change.peer_urls = rq->peerurls;
    change.n_peer_urls = rq->n_peerurls;
    service_change(c, &change, reply_update);
}

static void reply_promote(struct write_call *w, const struct applied *result)
{
    Etcdserverpb__MemberPromoteResponse rs =
        ETCDSERVERPB__MEMBER_PROMOTE_RESPONSE__INIT;

    (void)result; /* the response lists the members */
    FILL_RESPONSE(&rs, w->service, w->call);
    rpc_call_reply(w->call, &rs.base);
}

/* If the learner was added to replace a member, its promotion removes that one.
 */
static void on_promote(struct rpc_call *c, const void *m)
{
    uint64_t id = ((const Etcdserverpb__MemberPromoteRequest *)m)->id;
    struct service *s = rpc_call_service(c);
    const struct members *ms = applier_member_set(s->applier);
    const struct member *known = members_find(ms, id);
    member_change change = PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__PROMOTE;
    change.id = id;
    if (known != NULL) {
        membership_promotion(ms, known, &change);
    }
    service_change(c, &change, reply_promote);
}

/* ---- pawl.v1.Cluster ----------------------------------------------------- */

static void reply_pawl_add(struct write_call *w, const struct applied *result)
{
    Pawl__V1__AddResponse rs = PAWL__V1__ADD_RESPONSE__INIT;

    (void)result; /* the response lists the members */
    FILL_RESPONSE(&rs, w->service, w->call);
    rs.member = one_member(w->service, w->new_member, rpc_call_arena(w->call));
    rpc_call_reply(w->call, &rs.base);
}

static enum status check_pawl_add(struct rpc_call *c, const void *m)
{
    const Pawl__V1__AddRequest *rq = m;

    return check_urls(c, rq->peer_urls, rq->n_peer_urls);
}

static void on_pawl_add(struct rpc_call *c, const void *m)
{
    const Pawl__V1__AddRequest *rq = m;
    member_change change = PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__ADD;
    change.id = new_id(c, rq->peer_urls, rq->n_peer_urls);
    change.peer_urls = rq->peer_urls;
    change.n_peer_urls = rq->n_peer_urls;
    change.is_learner = rq->is_learner;
    change.auto_promote = rq->auto_promote;
    service_change(c, &change, reply_pawl_add);
}

static enum status check_replace(struct rpc_call *c, const void *m)
{
    const Pawl__V1__ReplaceRequest *rq = m;

    return check_urls(c, rq->peer_urls, rq->n_peer_urls);
}

static void on_replace(struct rpc_call *c, const void *m)
{
    const Pawl__V1__ReplaceRequest *rq = m;
    member_change change = PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REPLACE;
    change.id = rq->id;
    change.new_id = new_id(c, rq->peer_urls, rq->n_peer_urls);
    change.peer_urls = rq->peer_urls;
    change.n_peer_urls = rq->n_peer_urls;
    service_change(c, &change, reply_pawl_add);
}

/* A change is proposed after a read index: see service_change(). */
static const struct method methods[] = {
    ETCD_METHOD("Cluster/MemberList", member_list_request, METHOD_VOTER, NULL,
                on_list),
    ETCD_METHOD("Cluster/MemberAdd", member_add_request, METHOD_READ, check_add,
                on_add),
    ETCD_METHOD("Cluster/MemberRemove", member_remove_request, METHOD_READ,
                NULL, on_remove),
    ETCD_METHOD("Cluster/MemberUpdate", member_update_request, METHOD_READ,
                check_update, on_update),
    ETCD_METHOD("Cluster/MemberPromote", member_promote_request, METHOD_READ,
                NULL, on_promote),
    METHOD("/pawl.v1.Cluster/Add", pawl__v1__add_request, METHOD_READ,
           check_pawl_add, on_pawl_add),
    METHOD("/pawl.v1.Cluster/Replace", pawl__v1__replace_request, METHOD_READ,
           check_replace, on_replace),
};

void svc_cluster_serve(struct service *s, struct rpc_server *server)
{
    service_add(s, server, methods, ARRAY_LENGTH(methods));
}
