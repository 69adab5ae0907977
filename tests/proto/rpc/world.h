/*
 * world.h - a server, a channel to it and their loop, in one thread on a free
 * port of loopback; and the methods that the tests call.
 *
 *   /test.T/Echo      unary: the key comes back
 *   /test.T/Fail      unary: ends with code `limit` and the key as text
 *   /test.T/Hold      unary: no response; world.held is the call
 *   /test.T/Metadata  unary: the value of the metadata that the key names
 *   /test.T/List      server stream: `limit` messages with the key
 *   /test.T/Sum       client stream: the number of messages and their bytes
 *   /test.T/Chat      bidi: each message comes back at once
 */
#ifndef RPC_WORLD_H
#define RPC_WORLD_H

#include "etcd/rpc.pb-c.h"
#include "proto/rpc/rpc.h"
#include "tests/suite.h"

struct world {
    struct event_base *base;
    struct event *tick;
    struct rpc_loop *loop;
    struct rpc_server *server;
    struct rpc_channel *channel;
    struct rpc_limits limits; /* of server and channel, until world_start() */
    struct tls *tls;          /* of both too; NULL: clear text */
    int port;
    char address[32];
    /* what handlers saw */
    struct rpc_call *held;
    int n_held, n_closed, n_opened, n_half_closed;
    void (*in_close)(struct world *w, struct rpc_call *c);
    void (*in_message)(struct world *w, struct rpc_call *c);
    /* calls of the channel's on_state */
    int n_up, n_down;
    char reason[128];
};

/* Change limits between this and world_start(). */
void world_init(struct world *w);
void world_start(struct world *w);
void world_release(struct world *w);
struct rpc_channel *world_channel(struct world *w, const char *address);

/* One event loop iteration of input and output. */
void world_iteration(struct world *w);
/* Run the event loop until *done is true. */
void world_wait(struct world *w, const bool *done);
/* Run the event loop until x is true. */
#define world_until(w, x) wait_until(x, world_iteration(w))

/* The result of a call. */
struct result {
    bool closed;
    enum grpc_code code;
    char text[512];
    bool maybe_processed;
    enum rpc_outcome outcome;
    int n_messages;
    size_t bytes; /* of all keys */
    int64_t count;
    struct buffer key; /* of the last message */
    struct rpc_call *call;
    void (*in_message)(struct result *r);
    void (*in_close)(struct result *r);
    void *context;
};

extern const struct rpc_call_events world_events; /* into a struct result */

/* Start a call; nothing is sent yet. */
struct rpc_call *world_call(struct world *w, struct result *r, const char *path,
                            uint64_t timeout_ms);
/* Send a RangeRequest with that key and limit. */
void world_send(struct rpc_call *c, const void *key, size_t size,
                int64_t limit);
/* A whole unary call, from start to close. */
void world_unary(struct world *w, struct result *r, const char *path,
                 const char *key, int64_t limit);
void result_release(struct result *r);
bool result_key_is(const struct result *r, const char *key);

#endif
