/*
 * guard.c - pawl.v1.Guards: adds, removes and lists guarded prefixes. The state
 * machine checks writes against them (state/guard.h).
 */
#include "pawl.pb-c.h"
#include "proto/base/bytes.h"
#include "server/api/services.h"
#include "server/kv/pack.h"
#include "server/request/response.h"
#include "server/request/write.h"

#define FIELD_GUARDS 2 /* a field number in ListGuardsResponse */

static void reply(struct rpc_call *c, const struct apply_result *result)
{
    Pawl__V1__GuardResponse rs = PAWL__V1__GUARD_RESPONSE__INIT;

    rs.header = service_header(c, result->revision);
    rs.changed = result->guard_changed;
    rpc_call_reply(c, &rs.base);
}

static void change(struct rpc_call *c, ProtobufCBinaryData prefix,
                   ProtobufCBinaryData lock)
{
    Pawl__Command__V1__GuardChange rq = PAWL__COMMAND__V1__GUARD_CHANGE__INIT;

    rq.prefix = prefix;
    rq.lock = lock;
    write_command(c, COMMAND_WITH(GUARD, guard, &rq), reply);
}

static enum status check_add(struct rpc_call *c, const void *m)
{
    const Pawl__V1__Guard *rq = m;

    (void)c;
    return guard_check(
        &(struct guard){slice_of(rq->prefix), slice_of(rq->lock)});
}

static void on_add(struct rpc_call *c, const void *m)
{
    const Pawl__V1__Guard *rq = m;

    change(c, rq->prefix, rq->lock);
}

static void on_remove(struct rpc_call *c, const void *m)
{
    const Pawl__V1__RemoveGuardRequest *rq = m;

    change(c, rq->prefix, (ProtobufCBinaryData){0, nullptr});
}

/* The state of a List call. list.next is the last prefix that was listed. It
 * lives in the call's arena. */
struct list_call {
    struct cursor_list list; /* must be first, for casts */
    const struct applier *applier;
    /* The fields of the response other than the listed guards. */
    Pawl__V1__ListGuardsResponse head;
};

static size_t list_step(struct cursor_list *l, struct buffer *out,
                        size_t work_max)
{
    const struct list_call *lc = (struct list_call *)l;
    const struct guards *gs = applier_guards(lc->applier);
    Pawl__V1__Guard item = PAWL__V1__GUARD__INIT;
    size_t i = guards_seek(gs, slice_of_buffer(&l->next)), work = 0;

    i += i < gs->n &&
         slice_compare(gs->list[i].prefix, slice_of_buffer(&l->next)) <= 0;
    for (; i < gs->n && work < work_max; i++) {
        item.prefix = bytes_of(gs->list[i].prefix);
        item.lock = bytes_of(gs->list[i].lock);
        pack_item(out, FIELD_GUARDS, &item.base);
        work += 1 + (item.prefix.len + item.lock.len) / WORK_UNIT_BYTES;
        l->next.size = 0;
        buffer_append(&l->next, item.prefix.data, item.prefix.len);
    }
    l->is_done = i == gs->n;
    return work;
}

static void serve_list(struct rpc_call *c, const void *m)
{
    struct list_call *lc = arena_alloc(rpc_call_arena(c), sizeof(*lc));

    (void)m; /* the request has no fields */
    lc->list.step = list_step;
    lc->applier = service_of(c)->applier;
    pawl__v1__list_guards_response__init(&lc->head);
    cursor_add_list(
        response_start(c, &lc->head.base, &lc->head.header, 0, false),
        &lc->list);
}

static const struct method methods[] = {
    METHOD("/pawl.v1.Guards/Add", pawl__v1__guard, METHOD_WRITE, check_add,
           on_add),
    METHOD("/pawl.v1.Guards/Remove", pawl__v1__remove_guard_request,
           METHOD_WRITE, service_check_request_size, on_remove),
    METHOD("/pawl.v1.Guards/List", pawl__v1__list_guards_request, METHOD_READ,
           nullptr, serve_list),
};

const struct method_table guard_service = {methods, ARRAY_LENGTH(methods)};
