/*
 * read.c - calls that wait for a read index or for a revision.
 */
#include "server/request/read.h"

#include "server/request/caller.h"
#include "server/request/redirect.h"

/* A call that waits until it may read. It lives in the call's arena. */
struct read_call {
    struct call_context context; /* must be first, for casts */
    struct node_read read;
    struct rpc_call *call;
    const void *request;
    method_handler *serve;
};

static void cancel_read(struct call_context *context)
{
    node_read_cancel(&((struct read_call *)context)->read);
}

static void serve_or_fail(struct rpc_call *c, const void *request,
                          enum status st, method_handler *serve)
{
    if (st == ST_OK) {
        serve(c, request);
    } else {
        service_fail(c, st, nullptr);
    }
}

static void read_done(struct node_read *r, enum status st)
{
    struct read_call *rc = CONTAINER_OF(r, struct read_call, read);

    rpc_call_set_context(rc->call, nullptr);
    serve_or_fail(rc->call, rc->request, st, rc->serve);
}

static struct node_read *read_call_new(struct rpc_call *c, const void *request,
                                       method_handler *serve)
{
    struct read_call *rc = arena_alloc(rpc_call_arena(c), sizeof(*rc));

    ASSERT(!rpc_call_method(c)->client_streams);
    rc->context.cancel = cancel_read;
    rc->read.done = read_done;
    rc->read.give_up_ms = redirect_give_up_ms(c);
    rc->call = c;
    rc->request = request;
    rc->serve = serve;
    rpc_call_set_context(c, rc);
    return &rc->read;
}

void read_linearizable(struct rpc_call *c, const void *argument,
                       method_handler *serve)
{
    node_read(service_of(c)->node, read_call_new(c, argument, serve));
}

void read_when_in_sync(struct rpc_call *c, const void *argument,
                       method_handler *serve)
{
    struct node *node = service_of(c)->node;

    if (node_is_in_sync(node)) {
        serve(c, argument);
    } else {
        node_await_in_sync(node, read_call_new(c, argument, serve));
    }
}

void read_keys(struct rpc_call *c, enum read_mode mode, method_handler *serve)
{
    const struct service *s = service_of(c);
    const struct call_metadata *md = &caller_of(c)->metadata;
    const void *request = rpc_call_request(c);

    if (md->has_min_revision) {
        mode = READ_SERIALIZABLE_NEWEST;
    }
    if (md->min_revision < 0) {
        rpc_call_fail(c, ST_INVALID_MIN_REVISION);
    } else if (mode == READ_SERIALIZABLE ||
               (mode == READ_SERIALIZABLE_NEWEST &&
                kv_revision(applier_kv(s->applier)) >= md->min_revision &&
                read_is_settled(s))) {
        serve_or_fail(c, request, service_check_local(s), serve);
    } else if (md->has_min_revision) {
        node_read_revision(s->node, read_call_new(c, request, serve),
                           md->min_revision);
    } else {
        read_linearizable(c, request, serve);
    }
}

bool read_is_settled(const struct service *s)
{
    return applier_is_settled(s->applier);
}

static size_t read_if_settled(struct task *task, size_t work_max)
{
    struct deferred_read *t = (struct deferred_read *)task;

    if (!read_is_settled(service_of(t->call))) {
        read_defer(t);
        return work_max;
    }
    return t->read(t);
}

void read_defer(struct deferred_read *t)
{
    t->task.step = read_if_settled;
    task_wake(node_tasks(service_of(t->call)->node), &t->task);
}
