/*
 * interceptor.c - which requests the methods of a server get, and all calls
 * that they have: see struct rpc_interceptor.
 */
#include "proto/rpc/server.h"

void rpc_server_set_interceptor(struct rpc_server *s,
                                const struct rpc_interceptor *interceptor,
                                void *context)
{
    s->interceptor = interceptor;
    s->interceptor_context = context;
}

bool server_call_may_pass(struct rpc_call *c, const ProtobufCMessage *m)
{
    const struct rpc_server *s = c->connection->server;

    return s->interceptor == NULL ||
           s->interceptor->decide(s->interceptor_context, c, m) == RPC_PASS;
}

void rpc_call_pass(struct rpc_call *c)
{
    const struct rpc_method *m = c->entry->method;

    ASSERT(!c->started && !c->over);
    c->started = true;
    if (m->on_message != NULL) {
        m->on_message(c, c->request);
    }
}

static void count_time(struct rpc_method_figures *f, uint64_t us)
{
    size_t i = 0;

    while (i < RPC_TIME_LIMITS && us > rpc_time_limits_ms[i] * 1000) {
        i++;
    }
    f->took[i]++;
    f->took_us += us;
}

void server_call_note_end(struct rpc_call *c, enum grpc_code code,
                          const char *text)
{
    const struct rpc_server *s = c->connection->server;

    if (c->entry != NULL) {
        c->entry->figures.ended[code]++;
        count_time(&c->entry->figures,
                   c->started_us != 0 ? clock_us() - c->started_us : 0);
    }
    if (c->caller != NULL) {
        s->interceptor->on_end(s->interceptor_context, c, code,
                               text != NULL ? text : "");
        c->caller = NULL;
    }
}

void rpc_call_withdraw(struct rpc_call *c)
{
    ASSERT(!c->over);
    server_call_report_closed(c);
    c->over = false; /* it has no response yet */
}

void *rpc_call_get_caller(const struct rpc_call *c)
{
    return c->caller;
}

void rpc_call_set_caller(struct rpc_call *c, void *caller)
{
    c->caller = caller;
}

const ProtobufCMessage *rpc_call_request(const struct rpc_call *c)
{
    return c->request;
}

const struct rpc_method *rpc_call_method(const struct rpc_call *c)
{
    return c->entry->method;
}

/* ---- all calls ----------------------------------------------------------- */

struct each_call {
    void (*each)(void *context, struct rpc_call *c);
    void *context;
};

static void visit(void *context, struct h2_stream *s)
{
    const struct each_call *e = context;
    struct rpc_call *c = call_of(s);

    if (c->started && !c->over) {
        e->each(e->context, c);
    }
}

void rpc_server_each_call(const struct rpc_server *s,
                          void (*each)(void *context, struct rpc_call *c),
                          void *context)
{
    struct each_call e = {each, context};
    struct server_connection *connection;

    TAILQ_FOREACH(connection, &s->connections, link)
    {
        h2_each_stream(connection->h2, visit, &e);
    }
}
