/*
 * internal.h - what calls.c (between members) and client_calls.c (of clients)
 * share.
 */
#ifndef TESTS_SIM_SYSTEM_INTERNAL_H
#define TESTS_SIM_SYSTEM_INTERNAL_H

#include "tests/sim/system/calls.h"

#define METHOD_SETS_MAX 96

struct rpc_server {
    struct process *process;
    struct {
        const struct rpc_method *methods;
        size_t n;
        void *service;
    } sets[METHOD_SETS_MAX];
    size_t n_sets;
    struct budget *memory; /* all clients are one connection, without a limit */
};

struct rpc_call {
    struct rpc_call *next; /* in the list of closed calls */
    struct pair *pair;     /* NULL: it is over */
    struct process *process;
    bool is_server;
    struct rpc_channel *channel; /* set on the client side */
    const struct rpc_call_events *events;
    const ProtobufCMessageDescriptor *response;
    const struct rpc_method *method; /* set on the server side */
    void *service;
    char peer[32];
    enum status status; /* from rpc_call_fail() */
    /* Set instead of `pair` for a simulated client's call. */
    struct client_call *client_call;
    struct rpc_call *next_client_call; /* the next one of this process */
    uint8_t *reply;
    size_t reply_size;
    void *context, *caller;
    struct arena arena;
    size_t request_bytes;
    const ProtobufCMessage *request; /* of a unary call of a client */
};

/* Returns NULL if the server has no such method. */
const struct rpc_method *calls_find_method(const struct rpc_server *server,
                                           const char *path, void **service);

/* rpc.h for the calls of clients. */
bool client_call_metadata(const struct rpc_call *c, const char *name,
                          struct slice *value);
/* Returns NULL if the client is gone. */
uint8_t *client_call_reserve(struct rpc_call *c, size_t size);
void client_call_end(struct rpc_call *c, enum grpc_code code, const char *text);
/* The server is freed: all calls of clients end. */
void client_calls_end_all(struct process *p);

#endif
