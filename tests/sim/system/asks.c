/*
 * asks.c - calls of clients: the server's side of proto/rpc/rpc.h without a
 * network. Clients draw the delays themselves.
 */
#include <string.h>

#include "raft/base.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/system/internal.h"

static struct rpc_call *call_new(struct process *p, const char *path,
                                 struct ask *a)
{
    struct rpc_call *c = raft_mem_alloc(1, sizeof *c);

    c->process = p;
    c->is_server = true;
    c->ask = a;
    c->method = calls_find_method(p->clients, path, &c->service);
    ASSERT(c->method != NULL);
    c->asks = p->asks;
    p->asks = c;
    a->call = c;
    a->requires_leader = ask_metadata(c, "hasleader", &(struct slice){0});
    a->status = ST_OK;
    a->outcome = RPC_OUTCOME_NONE;
    arena_init(&c->arena);
    return c;
}

/*
 * Detach the call from its process. It is freed later, when no handler uses it.
 */
static void detach(struct rpc_call *c)
{
    struct calls *s = &c->process->cluster->calls;
    struct rpc_call **p = &c->process->asks;

    while (*p != c) {
        p = &(*p)->asks;
    }
    *p = c->asks;
    c->next = s->gone;
    s->gone = c;
    c->ask->call = NULL;
    c->ask = NULL;
}

void ask_end(struct rpc_call *c, enum grpc_code code, const char *text)
{
    struct ask *a = c->ask;

    a->status = c->status;
    detach(c);
    a->done(a, code, text != NULL ? text : "", c->reply, c->reply_size);
}

static void close_call(struct rpc_call *c)
{
    if (c->method->on_close != NULL) {
        c->method->on_close(c);
    }
}

void asks_end_all(struct process *p)
{
    while (p->asks != NULL) {
        struct rpc_call *c = p->asks;

        close_call(c);
        c->ask->outcome = RPC_OUTCOME_NONE;
        ask_end(c, GRPC_UNAVAILABLE, "the connection was lost");
    }
}

void calls_cancel(struct ask *a)
{
    struct rpc_call *c = a->call;

    if (c != NULL) {
        close_call(c);
        detach(c);
    }
}

/* Copy a message as the network would: pack it, and unpack it again. */
static const ProtobufCMessage *
receive(struct rpc_call *c, const ProtobufCMessage *m, struct arena *arena)
{
    size_t size = protobuf_c_message_get_packed_size(m);
    uint8_t *bytes = arena_alloc(arena, size);

    c->request_bytes = protobuf_c_message_pack(m, bytes);
    return protobuf_c_message_unpack(c->method->request, &arena->allocator,
                                     size, bytes);
}

void calls_send_request(struct process *p, const char *path,
                        const ProtobufCMessage *m, struct ask *a)
{
    struct rpc_call *c = call_new(p, path, a);

    c->request = receive(c, m, &c->arena);
    c->method->on_message(c, c->request);
}

void calls_open_stream(struct process *p, const char *path, struct ask *a)
{
    struct rpc_call *c = call_new(p, path, a);

    c->method->on_open(c);
}

void calls_send_on_stream(struct ask *a, const ProtobufCMessage *m)
{
    struct rpc_call *c = a->call;
    struct arena arena;

    arena_init(&arena);
    c->method->on_message(c, receive(c, m, &arena));
    arena_release(&arena);
}

void calls_half_close(struct ask *a)
{
    a->call->method->on_half_close(a->call);
}

void calls_has_read_all(struct ask *a)
{
    if (a->call->method->on_sent != NULL) {
        a->call->method->on_sent(a->call);
    }
}

void calls_each_ask(struct process *p,
                    void (*visit)(struct process *p, struct ask *a))
{
    for (struct rpc_call *c = p->asks; c != NULL; c = c->asks) {
        visit(p, c->ask);
    }
}

/* ---- rpc.h --------------------------------------------------------------- */

bool ask_metadata(const struct rpc_call *c, const char *name,
                  struct slice *value)
{
    const struct ask *a = c->ask;

    for (size_t i = 0; a != NULL && i < a->n_metadata; i++) {
        if (strcmp(a->metadata[i].name, name) == 0) {
            *value = a->metadata[i].value;
            return true;
        }
    }
    return false;
}

void rpc_call_set_outcome(struct rpc_call *c, enum rpc_outcome outcome)
{
    if (c->ask != NULL) {
        c->ask->outcome = outcome;
    }
}

uint8_t *ask_reserve(struct rpc_call *c, size_t size)
{
    if (c->ask->take != NULL) {
        return c->ask->take(c->ask, size);
    }
    ASSERT(c->reply == NULL);
    c->reply_size = size;
    c->reply = raft_mem_alloc(size + 1, 1);
    return c->reply;
}
