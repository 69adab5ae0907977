/*
 * retention.c - pawl.v1.Retention: adds, compacts, removes and lists the
 * prefixes whose history is retained (kv/retention.h).
 *
 * The first command of feature level 2 ends downgrades, even if it fails. So a
 * handler first waits for a read index, and at level 1 it proposes only a
 * command that will succeed.
 */
#include "server/node/retention.h"
#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "server/api/services.h"
#include "server/node/level.h"
#include "server/request/read.h"
#include "server/request/response.h"
#include "server/request/write.h"
#include "server/state/members.h"

#define KIND(name) PAWL__COMMAND__V1__RETENTION_CHANGE__KIND__##name

typedef Pawl__Command__V1__RetentionChange retention_change;

static Pawl__V1__RetainedPrefix *describe(struct rpc_call *c,
                                          const struct retained *p)
{
    struct applier *a = service_of(c)->applier;
    Pawl__V1__RetainedPrefix *m = arena_alloc(rpc_call_arena(c), sizeof(*m));
    int64_t oldest =
        kv_compacted_in(applier_kv(a), p->prefix, (struct slice){});

    pawl__v1__retained_prefix__init(m);
    m->prefix = bytes_of(p->prefix);
    m->size = retained_bytes(p);
    m->oldest_revision = MAX(oldest, 1);
    /* Revision 1, the empty store, has no time. It lasted until revision 2. */
    m->oldest_time = revmeta_find(applier_revmeta(a), MAX(oldest, 2)).time_s;
    return m;
}

static void serve_list(struct rpc_call *c, const void *request)
{
    const struct service *s = service_of(c);
    const struct kv *kv = applier_kv(s->applier);
    const struct retention *r = kv_retention(kv);
    Pawl__V1__RetentionResponse rs = PAWL__V1__RETENTION_RESPONSE__INIT;
    Pawl__V1__RetainedPrefix *prefixes[RETENTION_PREFIXES_MAX];

    (void)request; /* every method has the same response */
    for (size_t i = 0; i < r->n_prefixes; i++) {
        prefixes[i] = describe(c, &r->prefixes[i]);
    }
    rs.header = service_header_now(c);
    rs.prefixes = prefixes;
    rs.n_prefixes = r->n_prefixes;
    rs.compact_revision = MAX(kv_compacted(kv), 0);
    rs.size_limit = node_retention(s->node).limit_bytes;
    response_charge_work(s, 2 * r->n_prefixes);
    rpc_call_reply(c, &rs.base);
}

static void reply(struct rpc_call *c, const struct apply_result *result)
{
    (void)result; /* the response shows the present state */
    serve_list(c, nullptr);
}

static void fail_as_not_upgraded(struct rpc_call *c, raft_id member)
{
    service_fail(
        c, ST_CLUSTER_NOT_UPGRADED,
        arena_printf(
            rpc_call_arena(c),
            "pawl: member %s is down or older than 1.4.0; the first retained "
            "prefix requires that all voters are running and upgraded, and "
            "that no older read replica is connected",
            members_label(applier_member_set(service_of(c)->applier), member)
                .text));
}

static void propose(struct rpc_call *c, const void *argument)
{
    const struct service *s = service_of(c);
    retention_change change = *(const retention_change *)argument;
    raft_id behind = node_member_below_level(s->node, LEVEL_RETENTION);

    if (applier_level(s->applier) < LEVEL_RETENTION &&
        change.kind != KIND(ADD)) {
        service_fail(c, ST_NOT_RETAINED, nullptr);
    } else if (behind != 0) {
        fail_as_not_upgraded(c, behind);
    } else {
        write_command(c, COMMAND_WITH(RETENTION, retention, &change), reply);
    }
}

static void start(struct rpc_call *c,
                  Pawl__Command__V1__RetentionChange__Kind kind,
                  ProtobufCBinaryData prefix, int64_t revision)
{
    retention_change *change = arena_alloc(rpc_call_arena(c), sizeof(*change));

    pawl__command__v1__retention_change__init(change);
    change->kind = kind;
    change->prefix = prefix;
    change->revision = revision;
    read_linearizable(c, change, propose);
}

static enum status check_prefix(struct rpc_call *c, const void *m)
{
    const Pawl__V1__RetentionRequest *rq = m;

    (void)c;
    return retention_check(&(struct retention){}, slice_of(rq->prefix));
}

static void on_add(struct rpc_call *c, const void *m)
{
    start(c, KIND(ADD), ((const Pawl__V1__RetentionRequest *)m)->prefix, 0);
}

static void on_remove(struct rpc_call *c, const void *m)
{
    start(c, KIND(REMOVE), ((const Pawl__V1__RetentionRequest *)m)->prefix, 0);
}

static enum status check_compact(struct rpc_call *c, const void *m)
{
    const Pawl__V1__CompactRetentionRequest *rq = m;

    (void)c;
    return retention_check(&(struct retention){}, slice_of(rq->prefix));
}

static void on_compact(struct rpc_call *c, const void *m)
{
    const Pawl__V1__CompactRetentionRequest *rq = m;

    start(c, KIND(COMPACT), rq->prefix, rq->revision);
}

static const struct method methods[] = {
    METHOD("/pawl.v1.Retention/Add", pawl__v1__retention_request, METHOD_WRITE,
           check_prefix, on_add),
    METHOD("/pawl.v1.Retention/Compact", pawl__v1__compact_retention_request,
           METHOD_WRITE, check_compact, on_compact),
    METHOD("/pawl.v1.Retention/Remove", pawl__v1__retention_request,
           METHOD_WRITE, check_prefix, on_remove),
    METHOD("/pawl.v1.Retention/List", pawl__v1__list_retention_request,
           METHOD_READ, nullptr, serve_list),
};

const struct method_table retention_service = {methods, ARRAY_LENGTH(methods)};
