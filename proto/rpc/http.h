/*
 * http.h - HTTP/1.1 on the port of a server, alongside gRPC.
 *
 * Each request is a struct rpc_call. When its headers are complete,
 * on_request() of struct rpc_http gets it, and does one of two things:
 *
 *     rpc_http_respond()   the response, immediately or later
 *     rpc_http_call()      call a method, as a gRPC client would; then pass the
 *                          request's messages with rpc_http_message()
 *
 * A method does not notice the difference: metadata, deadlines, limits and flow
 * control are those of gRPC. The messages of its response are queued in their
 * packed form. translate() turns them into text as the client reads, so large
 * responses need no more memory than with gRPC.
 *
 * Same thread as rpc.h.
 */
#ifndef PAWL_RPC_HTTP_H
#define PAWL_RPC_HTTP_H

#include "proto/h2/h2.h"
#include "proto/rpc/rpc.h"

struct rpc_http {
    /*
     * Always &h2_http1. It is a pointer, so that a program without HTTP/1 does
     * not link the parser.
     */
    const struct h2_http1 *protocol;
    void (*on_request)(struct rpc_call *c);
    /*
     * on_data gets each part of the request's body, and on_end its end. Neither
     * is called after the end of the response.
     */
    void (*on_data)(struct rpc_call *c, const uint8_t *data, size_t size);
    void (*on_end)(struct rpc_call *c);
    /*
     * The last callback of each request for which rpc_http_set_state() was
     * called, also if the client has disconnected.
     */
    void (*on_close)(struct rpc_call *c);

    /*
     * The called method is about to send its first message. This callback must
     * call rpc_http_start().
     */
    void (*on_start)(struct rpc_call *c);
    /*
     * The call has ended. This callback must call rpc_http_respond(), or
     * rpc_http_end() if on_start() was called.
     */
    void (*on_finish)(struct rpc_call *c, enum grpc_code code,
                      const char *text);
    /* See struct h2_stream. */
    size_t (*translate)(struct rpc_call *c, uint8_t *text, size_t size,
                        bool *more);
};

/* Call this before the first connection. http is borrowed. */
void rpc_server_set_http(struct rpc_server *s, const struct rpc_http *http,
                         void *context);
void *rpc_http_context(const struct rpc_call *c);

/*
 * The method ("GET") and the target ("/health?verbose"), valid as long as the
 * call. Other headers are metadata: rpc_call_metadata().
 */
const char *rpc_http_method(const struct rpc_call *c);
const char *rpc_http_target(const struct rpc_call *c);
/*
 * A pointer for the owner of struct rpc_http; rpc_call_context() belongs to the
 * called method.
 */
void *rpc_http_state(const struct rpc_call *c);
void rpc_http_set_state(struct rpc_call *c, void *state);

/* A header of a response. Both strings are copied. */
struct rpc_http_header {
    const char *name, *value;
};

/*
 * Send a complete response. body is copied. After rpc_http_call(), only
 * on_finish may do so; rpc_call_abort() ends such a call early.
 */
void rpc_http_respond(struct rpc_call *c, int status,
                      const struct rpc_http_header *headers, size_t n,
                      const void *body, size_t size);
/* Start a response whose body is translated from the method's messages. */
void rpc_http_start(struct rpc_call *c, const struct rpc_http_header *headers,
                    size_t n);
void rpc_http_end(struct rpc_call *c); /* end a response of rpc_http_start() */

/*
 * Call a method, such as "/etcdserverpb.KV/Put". Returns false if it is
 * unknown.
 */
bool rpc_http_call(struct rpc_call *c, const char *method);
const struct rpc_method *rpc_http_called(const struct rpc_call *c);
/*
 * Pass a message to the method. message begins with GRPC_PREFIX_BYTES of free
 * space, which size includes. Call rpc_http_half_close() after the last
 * message.
 */
void rpc_http_message(struct rpc_call *c, uint8_t *message, size_t size);
void rpc_http_half_close(struct rpc_call *c);
/*
 * For on_data(): report how many bytes of an incomplete message have been
 * collected. See has_large_input in struct h2_stream.
 */
void rpc_http_set_unparsed_bytes(struct rpc_call *c, size_t size);
size_t rpc_http_message_bytes_max(const struct rpc_call *c);
/* For on_finish: what gRPC sends as pawl-detail; NULL: there is none. */
const char *rpc_http_detail(const struct rpc_call *c, enum grpc_code code);

/*
 * For translate(): the next message of the response. Its first fields are in
 * head, which may move, and the others in tail. Returns false if no message is
 * queued.
 */
bool rpc_http_peek(const struct rpc_call *c, struct slice *head,
                   struct slice *tail);
void rpc_http_skip(struct rpc_call *c); /* drop that message */
/*
 * For translate(), before it has written anything: send the next size bytes as
 * one chunk. translate() may write them in several calls, but the last of these
 * calls must write nothing after them.
 */
void rpc_http_begin_chunk(struct rpc_call *c, size_t size);
/* For translate(): have translate() called again in the next event loop
 * iteration. */
void rpc_http_yield(struct rpc_call *c);

#endif
