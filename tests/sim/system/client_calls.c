/*
 * client_calls.c - client calls: the server's side of proto/rpc/rpc.h without a
 * network. Clients draw the delays themselves.
 */
#include <string.h>

#include "raft/base.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/system/internal.h"

static struct rpc_call *call_new(struct process *p, const char *path,
                                 struct client_call *a)
{
    struct rpc_call *c = raft_mem_alloc(1, sizeof *c);

    c->process = p;
    c->is_server = true;
    c->client_call = a;
    c->method = calls_find_method(p->clients, path, &c->service);
    ASSERT(c->method != nullptr);
    c->next_client_call = p->client_calls;
    p->client_calls = c;
    a->call = c;
    a->requires_leader =
        client_call_metadata(c, "hasleader", &(struct slice){});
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
    struct rpc_call **p = &c->process->client_calls;

    while (*p != c) {
        p = &(*p)->next_client_call;
    }
    *p = c->next_client_call;
    c->next = s->gone;
    s->gone = c;
    c->client_call->call = nullptr;
    c->client_call = nullptr;
}

void client_call_end(struct rpc_call *c, enum grpc_code code, const char *text)
{
    struct client_call *a = c->client_call;

    a->status = c->status;
    detach(c);
    a->done(a, code, text != nullptr ? text : "", c->reply, c->reply_size);
}

static void close_call(struct rpc_call *c)
{
    if (c->method->on_close != nullptr) {
        c->method->on_close(c);
    }
}

void client_calls_end_all(struct process *p)
{
    while (p->client_calls != nullptr) {
        struct rpc_call *c = p->client_calls;

        close_call(c);
        c->client_call->outcome = RPC_OUTCOME_NONE;
        client_call_end(c, GRPC_UNAVAILABLE, "the connection was lost");
    }
}

void calls_cancel(struct client_call *a)
{
    struct rpc_call *c = a->call;

    if (c != nullptr) {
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
                        const ProtobufCMessage *m, struct client_call *a)
{
    struct rpc_call *c = call_new(p, path, a);

    c->request = receive(c, m, &c->arena);
    c->method->on_message(c, c->request);
}

void calls_open_stream(struct process *p, const char *path,
                       struct client_call *a)
{
    struct rpc_call *c = call_new(p, path, a);

    c->method->on_open(c);
}

void calls_send_on_stream(struct client_call *a, const ProtobufCMessage *m)
{
    struct rpc_call *c = a->call;
    struct arena arena;

    arena_init(&arena);
    c->method->on_message(c, receive(c, m, &arena));
    arena_release(&arena);
}

void calls_half_close(struct client_call *a)
{
    a->call->method->on_half_close(a->call);
}

void calls_has_read_all(struct client_call *a)
{
    if (a->call->method->on_sent != nullptr) {
        a->call->method->on_sent(a->call);
    }
}

void calls_each_client_call(struct process *p,
                            void (*visit)(struct process *p,
                                          struct client_call *a))
{
    for (struct rpc_call *c = p->client_calls; c != nullptr;
         c = c->next_client_call) {
        visit(p, c->client_call);
    }
}

/* ---- rpc.h --------------------------------------------------------------- */

bool client_call_metadata(const struct rpc_call *c, const char *name,
                          struct slice *value)
{
    const struct client_call *a = c->client_call;

    for (size_t i = 0; a != nullptr && i < a->n_metadata; i++) {
        if (strcmp(a->metadata[i].name, name) == 0) {
            *value = a->metadata[i].value;
            return true;
        }
    }
    return false;
}

void rpc_call_set_outcome(struct rpc_call *c, enum rpc_outcome outcome)
{
    if (c->client_call != nullptr) {
        c->client_call->outcome = outcome;
    }
}

uint8_t *client_call_reserve(struct rpc_call *c, size_t size)
{
    if (c->client_call->take != nullptr) {
        return c->client_call->take(c->client_call, size);
    }
    ASSERT(c->reply == nullptr);
    c->reply_size = size;
    c->reply = raft_mem_alloc(size + 1, 1);
    return c->reply;
}
