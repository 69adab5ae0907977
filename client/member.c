/*
 * member.c - the member list, and membership changes. They use etcd's own
 * requests where there are any, so that they work with etcd too.
 */
#include "client/internal.h"

#include <stdlib.h>

#include "pawl.pb-c.h"
#include "proto/base/text.h"
#include "proto/base/url.h"

static struct pawl_member member_from(void *result,
                                      const Etcdserverpb__Member *m)
{
    return (struct pawl_member){
        .id = m->id,
        .name = result_text(result, m->name),
        .peer_urls = result_texts(result, m->peerurls, m->n_peerurls),
        .n_peer_urls = m->n_peerurls,
        .client_urls = result_texts(result, m->clienturls, m->n_clienturls),
        .n_client_urls = m->n_clienturls,
        .is_learner = m->islearner,
    };
}

static const struct pawl_member *
members_from(void *result, Etcdserverpb__Member *const *from, size_t n)
{
    struct pawl_member *members = result_alloc(result, n, sizeof(*members));

    for (size_t i = 0; i < n; i++) {
        members[i] = member_from(result, from[i]);
    }
    return members;
}

/* ---- the list ------------------------------------------------------------ */

static void *list_convert(const void *m)
{
    const Etcdserverpb__MemberListResponse *from = m;
    struct pawl_member_list_result *to = result_for(m, sizeof(*to));

    to->members = members_from(to, from->members, from->n_members);
    to->n_members = from->n_members;
    return to;
}

/* One endpoint has its own list. That of the cluster is linearizable. */
static enum pawl_status list(struct pawl *p, const size_t *endpoint,
                             struct pawl_member_list_result **result)
{
    Etcdserverpb__MemberListRequest m = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Cluster/MemberList", &m, member_list),
        .retry = RETRY_IDEMPOTENT,
        .endpoint = endpoint,
        .convert = list_convert,
    };

    m.linearizable = endpoint == NULL;
    return call_run_into(p, &r, result);
}

enum pawl_status pawl_member_list(struct pawl *p,
                                  struct pawl_member_list_result **result)
{
    return list(p, NULL, result);
}

enum pawl_status pawl_endpoint_members(struct pawl *p, size_t endpoint,
                                       struct pawl_member_list_result **result)
{
    return list(p, &endpoint, result);
}

/* The first client URL of each member, of the scheme that the handle uses: so a
 * handle with TLS never gets an endpoint without. A Unix socket counts only if
 * the handle uses one, since it may be on another machine. The caller frees it.
 */
static char *client_urls(const struct pawl *p,
                         const struct pawl_member_list_result *r)
{
    bool is_local = url_socket_path(p->endpoints.addresses[p->current]) != NULL;
    struct buffer text = {0};

    for (size_t i = 0; i < r->n_members; i++) {
        const struct pawl_member *m = &r->members[i];

        for (size_t j = 0; j < m->n_client_urls; j++) {
            if (url_uses_tls(m->client_urls[j]) == (p->tls != NULL) &&
                (is_local || url_socket_path(m->client_urls[j]) == NULL)) {
                text_printf(&text, "%s%s", text.size > 0 ? "," : "",
                            m->client_urls[j]);
                break;
            }
        }
    }
    buffer_append(&text, "", 1);
    return (char *)text.data;
}

enum pawl_status pawl_refresh_endpoints(struct pawl *p)
{
    struct pawl_member_list_result *r;
    enum pawl_status st = list(p, NULL, &r);
    char error[PAWL_ERROR_BYTES];
    struct endpoints endpoints;
    char *urls;

    if (st != PAWL_OK) {
        return st;
    }
    urls = client_urls(p, r);
    if (urls[0] == '\0') {
        st = pawl_fail(p, PAWL_NOT_FOUND, "no member has a client URL with %s",
                       p->tls != NULL ? "https://" : "http://");
    } else if (!endpoints_parse(urls, false, &endpoints, error)) {
        st = pawl_fail(p, PAWL_INVALID, "%s", error);
    } else {
        identity_set(p, r->header.cluster_id);
        pawl_set_endpoints(p, endpoints);
    }
    free(urls);
    pawl_free(r);
    return st;
}

/* ---- changes ------------------------------------------------------------- */

static void *change_convert(const void *m, const Etcdserverpb__Member *member,
                            Etcdserverpb__Member *const *from, size_t n)
{
    struct pawl_member_change_result *to = result_for(m, sizeof(*to));

    if (member != NULL) {
        to->member = member_from(to, member);
    }
    to->members = members_from(to, from, n);
    to->n_members = n;
    return to;
}

static void *add_convert(const void *m)
{
    const Etcdserverpb__MemberAddResponse *r = m;

    return change_convert(m, r->member, r->members, r->n_members);
}

static void *new_convert(const void *m)
{
    const Pawl__V1__AddResponse *r = m;

    return change_convert(m, r->member, r->members, r->n_members);
}

static void *remove_convert(const void *m)
{
    const Etcdserverpb__MemberRemoveResponse *r = m;

    return change_convert(m, NULL, r->members, r->n_members);
}

static void *update_convert(const void *m)
{
    const Etcdserverpb__MemberUpdateResponse *r = m;

    return change_convert(m, NULL, r->members, r->n_members);
}

static void *promote_convert(const void *m)
{
    const Etcdserverpb__MemberPromoteResponse *r = m;

    return change_convert(m, NULL, r->members, r->n_members);
}

/* Not idempotent: a repeated add adds another member. */
static enum pawl_status change(struct pawl *p, const char *path,
                               const ProtobufCMessage *message,
                               const ProtobufCMessageDescriptor *response,
                               void *(*convert)(const void *m),
                               struct pawl_member_change_result **result)
{
    const struct request r = {
        .path = path,
        .message = message,
        .response = response,
        .retry = RETRY_IF_NOT_APPLIED,
        .convert = convert,
    };

    return call_run_into(p, &r, result);
}

enum pawl_status pawl_member_add(struct pawl *p, const char *const *peer_urls,
                                 size_t n_peer_urls,
                                 const struct pawl_member_add_options *options,
                                 struct pawl_member_change_result **result)
{
    struct pawl_member_add_options o;
    Etcdserverpb__MemberAddRequest m = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    Pawl__V1__AddRequest own = PAWL__V1__ADD_REQUEST__INIT;

    result_give(NULL, result);
    options_copy(&o, sizeof(o), options);
    if (o.learner && o.auto_promote) {
        own.peer_urls = (char **)(uintptr_t)peer_urls; /* only read */
        own.n_peer_urls = n_peer_urls;
        own.is_learner = true;
        own.auto_promote = true;
        return change(p, "/pawl.v1.Cluster/Add", &own.base,
                      &pawl__v1__add_response__descriptor, new_convert, result);
    }
    m.peerurls = (char **)(uintptr_t)peer_urls; /* only read */
    m.n_peerurls = n_peer_urls;
    m.islearner = o.learner;
    return change(p, "/etcdserverpb.Cluster/MemberAdd", &m.base,
                  &etcdserverpb__member_add_response__descriptor, add_convert,
                  result);
}

enum pawl_status pawl_member_remove(struct pawl *p, uint64_t id,
                                    struct pawl_member_change_result **result)
{
    Etcdserverpb__MemberRemoveRequest m =
        ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;

    m.id = id;
    return change(p, "/etcdserverpb.Cluster/MemberRemove", &m.base,
                  &etcdserverpb__member_remove_response__descriptor,
                  remove_convert, result);
}

enum pawl_status pawl_member_update(struct pawl *p, uint64_t id,
                                    const char *const *peer_urls,
                                    size_t n_peer_urls,
                                    struct pawl_member_change_result **result)
{
    Etcdserverpb__MemberUpdateRequest m =
        ETCDSERVERPB__MEMBER_UPDATE_REQUEST__INIT;

    m.id = id;
    m.peerurls = (char **)(uintptr_t)peer_urls; /* only read */
    m.n_peerurls = n_peer_urls;
    return change(p, "/etcdserverpb.Cluster/MemberUpdate", &m.base,
                  &etcdserverpb__member_update_response__descriptor,
                  update_convert, result);
}

enum pawl_status pawl_member_promote(struct pawl *p, uint64_t id,
                                     struct pawl_member_change_result **result)
{
    Etcdserverpb__MemberPromoteRequest m =
        ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;

    m.id = id;
    return change(p, "/etcdserverpb.Cluster/MemberPromote", &m.base,
                  &etcdserverpb__member_promote_response__descriptor,
                  promote_convert, result);
}

enum pawl_status pawl_member_replace(struct pawl *p, uint64_t id,
                                     const char *const *peer_urls,
                                     size_t n_peer_urls,
                                     struct pawl_member_change_result **result)
{
    Pawl__V1__ReplaceRequest m = PAWL__V1__REPLACE_REQUEST__INIT;

    m.id = id;
    m.peer_urls = (char **)(uintptr_t)peer_urls; /* only read */
    m.n_peer_urls = n_peer_urls;
    return change(p, "/pawl.v1.Cluster/Replace", &m.base,
                  &pawl__v1__add_response__descriptor, new_convert, result);
}
