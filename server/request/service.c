/*
 * service.c - the status of this member, and the parts of responses that all
 * methods share.
 */
#include "server/request/service.h"

#include "proto/base/bytes.h"
#include "server/node/recovery.h"
#include "server/node/reports/memory.h"
#include "server/node/reports/space.h"
#include "server/state/members.h"

/* A call that finds no leader fails this long before its deadline. So the
 * client still receives the reason, and learns that a write was not applied. */
#define RESPONSE_MS 200

/* ---- the status of this member ------------------------------------------- */

const struct member *service_own_member(const struct service *s)
{
    return members_find(applier_member_set(s->applier), s->config.member_id);
}

bool service_is_learner(const struct service *s)
{
    const struct member *m = service_own_member(s);

    /*
     * Before the first entry is applied, the list of members is empty, so the
     * configuration in the log is used. Requests to an initial member should
     * wait during that time.
     */
    if (applier_member_set(s->applier)->n == 0) {
        return !node_is_voter(s->node, s->config.member_id);
    }
    return m == nullptr || m->is_learner;
}

bool service_is_restricted(const struct service *s)
{
    bool serves_as_replica =
        s->config.is_read_replica && service_own_member(s) != nullptr;

    return service_is_learner(s) && !serves_as_replica;
}

bool service_is_joining(const struct service *s)
{
    const struct member *m = service_own_member(s);

    return service_is_restricted(s) && (m == nullptr || m->auto_promote);
}

enum status service_check_local(const struct service *s)
{
    bool behind = applier_index(s->applier) == 0 || node_is_recovering(s->node);

    return behind ? ST_NOT_CAUGHT_UP : ST_OK;
}

bool service_member_is_full(const struct service *s, raft_id id)
{
    struct node_memory memory = node_memory(s->node);
    bool affects_this_member =
        id == s->config.member_id || !node_majority_has_space(s->node);

    return (affects_this_member && node_member_is_full(s->node, id)) ||
           (memory.is_full && memory.member == id);
}

/* ---- requests and responses ---------------------------------------------- */

enum status service_check_size(struct rpc_call *c, size_t request_bytes)
{
    size_t bytes_max = service_of(c)->config.request_bytes_max;

    if (request_bytes <= bytes_max) {
        return ST_OK;
    }
    rpc_call_set_detail(
        c, arena_printf(
               rpc_call_arena(c),
               "%zu bytes exceed the limit of %zu; see --max-request-bytes",
               request_bytes, bytes_max));
    return ST_REQUEST_TOO_LARGE;
}

enum status service_check_request_size(struct rpc_call *c, const void *request)
{
    (void)request; /* only the encoded size of the request matters */
    return service_check_size(c, rpc_call_request_bytes(c));
}

Etcdserverpb__ResponseHeader *service_header(struct rpc_call *c,
                                             int64_t revision)
{
    Etcdserverpb__ResponseHeader *h =
        arena_alloc(rpc_call_arena(c), sizeof(*h));

    service_fill_header(service_of(c), h, revision);
    return h;
}

Etcdserverpb__ResponseHeader *service_header_now(struct rpc_call *c)
{
    return service_header(c, kv_revision(applier_kv(service_of(c)->applier)));
}

void service_fill_header(const struct service *s,
                         Etcdserverpb__ResponseHeader *h, int64_t revision)
{
    etcdserverpb__response_header__init(h);
    h->cluster_id = s->config.cluster_id;
    h->member_id = s->config.member_id;
    h->revision = revision;
    h->raft_term = raft_current_term(node_raft(s->node));
}

enum grpc_code service_error_code(const struct rpc_call *c, enum status st)
{
    struct slice path = slice_of_text(rpc_call_path(c));
    bool is_unknown = slice_begins_with(path, slice_of_text("/v3lockpb.")) ||
                      slice_begins_with(path, slice_of_text("/v3electionpb."));

    return is_unknown && status_code(st) != GRPC_UNAVAILABLE ? GRPC_UNKNOWN
                                                             : status_code(st);
}

void service_fail(struct rpc_call *c, enum status st, const char *text)
{
    rpc_call_set_status(c, st);
    rpc_call_finish(c, service_error_code(c, st),
                    text != nullptr ? text : status_text(st));
}

/* ---- calls that wait ----------------------------------------------------- */

uint64_t service_give_up_ms(const struct rpc_call *c)
{
    uint64_t deadline_ms = rpc_call_deadline(c);

    return deadline_ms > RESPONSE_MS ? deadline_ms - RESPONSE_MS : 0;
}

void service_closed(struct rpc_call *c)
{
    struct call_context *w = rpc_call_context(c);

    if (w != nullptr) {
        w->cancel(w);
    }
}
