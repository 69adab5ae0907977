/*
 * cluster.c - lists and changes the members: etcdserverpb.Cluster, and pawl's
 * additions in pawl.v1.Cluster.
 *
 * Every member accepts a change, and sends the response when it has applied the
 * change (CLU12). This file checks only the syntax of the request. The leader
 * checks whether the change is safe (membership.h).
 */
#include "pawl.pb-c.h"
#include "server/api/services.h"
#include "server/node/member.h"
#include "server/request/read.h"
#include "server/request/write.h"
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

/* Returns all members, in the order of their ids (CLU4). */
static Etcdserverpb__Member **all_members(struct rpc_call *c, size_t *n)
{
    struct arena *arena = rpc_call_arena(c);
    const struct member *members = applier_members(service_of(c)->applier, n);
    Etcdserverpb__Member **list = arena_alloc(arena, *n * sizeof(*list));

    for (size_t i = 0; i < *n; i++) {
        list[i] = member_message(&members[i], arena);
    }
    return list;
}

/* Responds with the list of members. The header of the response has the
 * revision 0. */
static void serve_list(struct rpc_call *c, const void *m)
{
    Etcdserverpb__MemberListResponse rs =
        ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;

    /* The request is ignored, because the response lists all members. */
    (void)m;
    rs.header = service_header(c, 0);
    rs.members = all_members(c, &rs.n_members);
    rpc_call_reply(c, &rs.base);
}

/* The responses to MemberRemove, MemberUpdate and MemberPromote have the same
 * encoding as the response to MemberList. */
static void reply_list(struct rpc_call *c, raft_id member)
{
    (void)member; /* the response lists all members */
    serve_list(c, nullptr);
}

/* pawl's AddResponse has the same encoding as MemberAddResponse. */
static void reply_add(struct rpc_call *c, raft_id member)
{
    Etcdserverpb__MemberAddResponse rs =
        ETCDSERVERPB__MEMBER_ADD_RESPONSE__INIT;

    rs.header = service_header(c, 0);
    rs.members = all_members(c, &rs.n_members);
    for (size_t i = 0; i < rs.n_members; i++) {
        if (rs.members[i]->id == member) {
            rs.member = rs.members[i];
        }
    }
    rpc_call_reply(c, &rs.base);
}

/* ---- List ---------------------------------------------------------------- */

static void on_list(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__MemberListRequest *rq = m;

    if (rq->linearizable) {
        read_linearizable(c, m, serve_list);
    } else {
        serve_list(c, m);
    }
}

/* ---- changes ------------------------------------------------------------- */

static enum status check_urls(struct rpc_call *c, char *const *urls, size_t n)
{
    if (n > MEMBERSHIP_URLS_MAX) {
        rpc_call_set_detail(c, arena_printf(rpc_call_arena(c),
                                            "%zu URLs exceed the limit of %d",
                                            n, MEMBERSHIP_URLS_MAX));
    }
    return membership_urls_are_valid(urls, n) ? ST_OK : ST_MEMBER_BAD_URLS;
}

static enum status check_add(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__MemberAddRequest *rq = m;

    return check_urls(c, rq->peerurls, rq->n_peerurls);
}

static void add_member(struct rpc_call *c, char **urls, size_t n_urls,
                       bool is_learner, bool auto_promote)
{
    member_change change = PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__ADD;
    change.id = node_new_member_id(service_of(c)->node, urls, n_urls);
    change.peer_urls = urls;
    change.n_peer_urls = n_urls;
    change.is_learner = is_learner;
    change.auto_promote = auto_promote;
    write_members(c, &change, reply_add);
}

static void on_add(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__MemberAddRequest *rq = m;

    add_member(c, rq->peerurls, rq->n_peerurls, rq->islearner, false);
}

static void on_remove(struct rpc_call *c, const void *m)
{
    member_change change = PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REMOVE;
    change.id = ((const Etcdserverpb__MemberRemoveRequest *)m)->id;
    write_members(c, &change, reply_list);
}

/* Unlike etcd (CLU6), pawl checks the URLs of an update too. With wrong URLs,
 * the other members could no longer connect to the updated one. */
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
    write_members(c, &change, reply_list);
}

/* If the learner was added to replace a member, its promotion also removes that
 * member. */
static void on_promote(struct rpc_call *c, const void *m)
{
    uint64_t id = ((const Etcdserverpb__MemberPromoteRequest *)m)->id;
    const struct members *ms = applier_member_set(service_of(c)->applier);
    const struct member *known = members_find(ms, id);
    member_change change = PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__PROMOTE;
    change.id = id;
    if (known != nullptr) {
        membership_promotion(ms, known, &change);
    }
    write_members(c, &change, reply_list);
}

/* ---- pawl.v1.Cluster ----------------------------------------------------- */

static enum status check_pawl_add(struct rpc_call *c, const void *m)
{
    const Pawl__V1__AddRequest *rq = m;

    return check_urls(c, rq->peer_urls, rq->n_peer_urls);
}

static void on_pawl_add(struct rpc_call *c, const void *m)
{
    const Pawl__V1__AddRequest *rq = m;

    add_member(c, rq->peer_urls, rq->n_peer_urls, rq->is_learner,
               rq->auto_promote);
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
    change.new_id =
        node_new_member_id(service_of(c)->node, rq->peer_urls, rq->n_peer_urls);
    change.peer_urls = rq->peer_urls;
    change.n_peer_urls = rq->n_peer_urls;
    write_members(c, &change, reply_add);
}

/* A change is proposed after a read index: see write_members(). */
static const struct method methods[] = {
    ETCD_METHOD("Cluster/MemberList", member_list_request, METHOD_VOTER,
                nullptr, on_list),
    CHANGE_METHOD("/etcdserverpb.Cluster/MemberAdd",
                  etcdserverpb__member_add_request, METHOD_READ, check_add,
                  on_add),
    CHANGE_METHOD("/etcdserverpb.Cluster/MemberRemove",
                  etcdserverpb__member_remove_request, METHOD_READ, nullptr,
                  on_remove),
    CHANGE_METHOD("/etcdserverpb.Cluster/MemberUpdate",
                  etcdserverpb__member_update_request, METHOD_READ,
                  check_update, on_update),
    CHANGE_METHOD("/etcdserverpb.Cluster/MemberPromote",
                  etcdserverpb__member_promote_request, METHOD_READ, nullptr,
                  on_promote),
    CHANGE_METHOD("/pawl.v1.Cluster/Add", pawl__v1__add_request, METHOD_READ,
                  check_pawl_add, on_pawl_add),
    CHANGE_METHOD("/pawl.v1.Cluster/Replace", pawl__v1__replace_request,
                  METHOD_READ, check_replace, on_replace),
};

const struct method_table cluster_service = {methods, ARRAY_LENGTH(methods)};
