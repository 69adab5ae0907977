/*
 * http.c - requests of HTTP/1.1: responses, and calls of methods.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/rpc/http.h"
#include "proto/rpc/server.h"

#define HEADERS_MAX 13

const char *rpc_http_method(const struct rpc_call *c)
{
    return c->http_method;
}

const char *rpc_http_target(const struct rpc_call *c)
{
    return c->http_target;
}

void *rpc_http_context(const struct rpc_call *c)
{
    return c->connection->server->http_context;
}

void *rpc_http_state(const struct rpc_call *c)
{
    return c->http_state;
}

void rpc_http_set_state(struct rpc_call *c, void *state)
{
    c->http_state = state;
}

/* ---- responses ----------------------------------------------------------- */

static struct slice keep_text(struct rpc_call *c, const char *text)
{
    return arena_copy_slice(&c->arena, slice_of_text(text));
}

static void send_headers(struct rpc_call *c, int status,
                         const struct rpc_http_header *headers, size_t n)
{
    struct h2_header all[HEADERS_MAX];
    const char *outcome =
        status >= 400 ? call_outcome_text(c->outcome) : nullptr;

    ASSERT(n + (c->reply_name != nullptr) + (outcome != nullptr) < HEADERS_MAX);
    ASSERT(status >= 100 && status <= 999);
    all[0] =
        (struct h2_header){SLICE_LITERAL(":status"),
                           keep_text(c, arena_printf(&c->arena, "%d", status))};
    for (size_t i = 0; i < n; i++) {
        all[i + 1] = (struct h2_header){keep_text(c, headers[i].name),
                                        keep_text(c, headers[i].value)};
    }
    /* Metadata gets the prefix that etcd's JSON API uses. */
    if (c->reply_name != nullptr) {
        all[++n] = (struct h2_header){
            slice_of_text(
                arena_printf(&c->arena, "grpc-metadata-%s", c->reply_name)),
            slice_of_text(c->reply_value)};
    }
    if (outcome != nullptr) {
        all[++n] =
            (struct h2_header){SLICE_LITERAL("grpc-metadata-pawl-outcome"),
                               slice_of_text(outcome)};
    }
    h2_stream_headers(&c->stream, all, n + 1, false);
}

void rpc_http_respond(struct rpc_call *c, int status,
                      const struct rpc_http_header *headers, size_t n,
                      const void *body, size_t size)
{
    /* The call of a method gets its response only from on_finish(). */
    ASSERT(c->state == CALL_NEW || call_has_ended(c));
    server_call_end(c, END_WITHOUT_STATUS, GRPC_OK, nullptr);
    c->stream.translate = nullptr;
    if (c->stream.h2 == nullptr || c->stream.headers_state != H2_HEADERS_NONE) {
        return; /* the client has disconnected */
    }
    send_headers(c, status, headers, n);
    if (size > 0) {
        memcpy(h2_stream_reserve(&c->stream, size), body, size);
    }
    h2_stream_end(&c->stream, nullptr, 0);
}

static size_t translate(struct h2_stream *s, uint8_t *text, size_t size,
                        bool *more)
{
    struct rpc_call *c = call_of(s);

    return c->http->translate(c, text, size, more);
}

void rpc_http_start(struct rpc_call *c, const struct rpc_http_header *headers,
                    size_t n)
{
    c->stream.translate = translate;
    send_headers(c, 200, headers, n);
}

void rpc_http_end(struct rpc_call *c)
{
    h2_stream_end(&c->stream, nullptr, 0);
}

bool rpc_http_peek(const struct rpc_call *c, struct slice *head,
                   struct slice *tail)
{
    const struct h2_stream *s = &c->stream;
    uint8_t flag;

    if (s->out.size - s->out_start < GRPC_PREFIX_BYTES) {
        return false;
    }
    grpc_get_prefix(s->out.data + s->out_start, &flag, &head->size);
    head->data = s->out.data + s->out_start + GRPC_PREFIX_BYTES;
    *tail = (struct slice){};
    if (s->parts != nullptr &&
        s->parts->before < GRPC_PREFIX_BYTES + head->size) {
        *tail = s->parts->bytes;
        head->size -= tail->size;
    }
    return true;
}

void rpc_http_skip(struct rpc_call *c)
{
    struct slice head, tail;

    if (rpc_http_peek(c, &head, &tail)) {
        h2_stream_consume(&c->stream,
                          GRPC_PREFIX_BYTES + head.size + tail.size);
    }
}

void rpc_http_begin_chunk(struct rpc_call *c, size_t size)
{
    c->stream.chunk_bytes = size;
}

void rpc_http_yield(struct rpc_call *c)
{
    h2_stream_yield(&c->stream);
}

/* ---- calls of methods ---------------------------------------------------- */

const struct rpc_method *rpc_http_called(const struct rpc_call *c)
{
    return c->entry != nullptr ? c->entry->method : nullptr;
}

void rpc_http_message(struct rpc_call *c, uint8_t *message, size_t size)
{
    if (!call_has_ended(c)) {
        grpc_put_prefix(message, size - GRPC_PREFIX_BYTES);
        call_receive(c, message, size);
    }
}

size_t rpc_http_message_bytes_max(const struct rpc_call *c)
{
    return c->message_bytes_max;
}

const char *rpc_http_detail(const struct rpc_call *c, enum grpc_code code)
{
    return server_call_detail(c, code);
}
