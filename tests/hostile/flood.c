/*
 * flood.c - the output of a flood is built once, and sent on each connection.
 */
#include "tests/hostile/flood.h"

#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <unistd.h>

#include "proto/base/net.h"
#include "proto/base/text.h"
#include "proto/json/json.h"
#include "server/gateway/jsoncall.h"
#include "tests/hostile/machine.h"

/*
 * This is well within the server's initial flow control window, so no window
 * update has to be read. Only an inflated message exceeds it.
 */
#define FLOOD_BYTES 500000
#define VARIED_BYTES 12000000 /* total of all connections */
/*
 * A slow reader has a small socket buffer, so the member must hold the rest of
 * the response.
 */
#define SLOW_SOCKET_BYTES 4096

/* ---- building the output ------------------------------------------------- */

struct builder {
    const struct flood *flood;
    struct envelope envelope;
    char path[100];
    uint64_t rng; /* chooses the corruption */
};

static void builder_init(struct builder *b, const struct flood *f)
{
    const char *json =
        f->is_http1 ? json_call_path_of(f->method->path) : nullptr;

    b->flood = f;
    b->rng = f->envelope_seed;
    snprintf(b->path, sizeof(b->path), json != nullptr ? "/v3%s" : "%s",
             json != nullptr ? json : f->method->path);
    envelope_init(&b->envelope, f->envelope_seed,
                  f->route != nullptr ? f->route : b->path,
                  f->route != nullptr);
    if (f->token != nullptr) {
        envelope_add_header(&b->envelope,
                            f->is_http1 ? "authorization" : "token", f->token);
    }
    for (size_t i = 0;
         i < ARRAY_LENGTH(f->metadata) && f->metadata[i].name != nullptr; i++) {
        envelope_add_header(&b->envelope, f->metadata[i].name,
                            f->metadata[i].value);
    }
}

static bool has_client_streams(const struct flood *f)
{
    return f->route == nullptr && f->method->client_streams;
}

static void convert_to_json(const ProtobufCMessageDescriptor *type,
                            struct buffer *message)
{
    struct buffer text = {};
    struct json_writer writer;

    buffer_reserve(message, 1); /* an empty message needs an address too */
    json_writer_init(&writer, type, message->size);
    while (
        !json_write(&writer, message->data, &text, text.size + FLOOD_BYTES)) {
    }
    buffer_release(message);
    *message = text;
}

static void append_message(struct builder *b, size_t number,
                           struct buffer *body)
{
    const struct flood *f = b->flood;
    struct buffer message = {};

    request_pack(&f->pattern, number, &message, nullptr);
    if (f->is_http1) {
        convert_to_json(f->method->request, &message);
    }
    if (b->envelope.corruption == CORRUPTION_MESSAGE) {
        envelope_corruption(&b->rng, &message);
    }
    if (b->envelope.corruption == CORRUPTION_SIZE && f->n_connections == 1) {
        envelope_inflate(&b->rng, &message);
    }
    if (f->is_http1) {
        buffer_append(body, message.data, message.size);
    } else {
        wire_message(body, &message);
    }
    buffer_release(&message);
}

static void append_http1(const struct envelope *e, const struct buffer *body,
                         bool ends, struct buffer *out)
{
    text_printf(out, "%s %s HTTP/1.%d\r\n", e->method, e->target,
                !e->is_http10);
    for (size_t i = 0; i < e->n_headers; i++) {
        text_printf(out, "%s: %s\r\n", e->headers[i].name, e->headers[i].value);
    }
    if (body->size == 0) {
        text_add(out, "\r\n");
    } else if (e->is_chunked) {
        text_printf(out, "Transfer-Encoding: chunked\r\n\r\n%zx\r\n",
                    body->size);
        buffer_append(out, body->data, body->size);
        text_add(out, ends ? "\r\n0\r\nA: trailer\r\n\r\n" : "\r\n");
    } else {
        text_printf(out, "Content-Length: %zu\r\n\r\n", body->size);
        buffer_append(out, body->data, body->size);
    }
}

static void append_literal_headers(const struct envelope *e, size_t stream,
                                   struct buffer *out)
{
    struct buffer block = {};

    wire_header(&block, (struct wire_header){":method", e->method});
    wire_header(&block, (struct wire_header){":scheme", "http"});
    wire_header(&block, (struct wire_header){":path", e->target});
    wire_header(&block,
                (struct wire_header){"content-type", "application/grpc"});
    for (size_t i = 0; i < e->n_headers; i++) {
        wire_header(&block, e->headers[i]);
    }
    wire_headers(out, stream, &block);
    buffer_release(&block);
}

/* The frame has a valid size for its type, and mostly zeros as its payload. */
static void append_random_frame(uint64_t *rng, size_t stream,
                                struct buffer *out)
{
    static const struct {
        uint8_t type, size;
        bool has_stream;
    } kinds[] = {
        {NGHTTP2_DATA, 0, true},          {NGHTTP2_DATA, 5, true},
        {NGHTTP2_HEADERS, 0, true},       {NGHTTP2_PRIORITY, 5, true},
        {NGHTTP2_RST_STREAM, 4, true},    {NGHTTP2_SETTINGS, 6, false},
        {NGHTTP2_PING, 8, false},         {NGHTTP2_GOAWAY, 8, false},
        {NGHTTP2_WINDOW_UPDATE, 4, true}, {NGHTTP2_WINDOW_UPDATE, 4, false},
    };
    size_t kind = draw(rng, ARRAY_LENGTH(kinds));
    uint8_t payload[8];

    for (size_t i = 0; i < sizeof(payload); i++) {
        payload[i] = (uint8_t)PICK(rng, 0, 0, 0, 0, 0, 1, 4, 255);
    }
    wire_frame(out, kinds[kind].type,
               (uint8_t)PICK(
                   rng, 0, NGHTTP2_FLAG_END_STREAM | NGHTTP2_FLAG_END_HEADERS),
               kinds[kind].has_stream ? stream : 0, payload, kinds[kind].size);
}

static void append_call(struct builder *b, size_t stream,
                        const struct buffer *body, struct buffer *out)
{
    const struct envelope *e = &b->envelope;
    bool ends = !has_client_streams(b->flood) || e->ends_streams;

    if (b->flood->is_http1) {
        append_http1(e, body, ends, out);
        return;
    }
    if (b->flood->envelope_seed == 0) {
        wire_call(out, stream, e->target, e->headers, e->n_headers);
    } else {
        append_literal_headers(e, stream, out);
    }
    wire_data(out, stream, body,
              ends && (e->corruption != CORRUPTION_FRAMES || e->ends_streams));
    if (e->corruption == CORRUPTION_FRAMES) {
        append_random_frame(&b->rng, stream, out);
    }
}

static void build_output(struct builder *b, struct flood *f, size_t connection)
{
    size_t per_call =
        has_client_streams(f) ? 1 + f->n_requests / f->n_streams : 1;
    size_t stride = f->is_varied ? f->n_connections : 1;
    size_t bytes_max = MIN(VARIED_BYTES / stride, FLOOD_BYTES);
    struct buffer *out = &f->connections[connection].output, body = {};
    size_t n = 0, stream = 1;
    bool is_last = false;

    if (!f->is_http1) {
        wire_preface(out, b->envelope.window_bytes);
    }
    while (!is_last) {
        /* Most requests for a route have no body. */
        if (f->route == nullptr || b->envelope.is_chunked) {
            append_message(b, f->first_number + connection + stride * n, &body);
        }
        is_last = ++n == f->n_requests || out->size + body.size >= bytes_max;
        if (is_last || n % per_call == 0) {
            append_call(b, stream, &body, out);
            body.size = 0;
            stream += 2;
        }
    }
    f->n_requests = n;
    buffer_release(&body);
    if (b->envelope.corruption == CORRUPTION_CONNECTION) {
        envelope_corruption(&b->rng, out);
    }
    f->connections[connection].request_bytes = out->size;
    if (f->ending == ENDING_CANCEL && !f->is_http1) {
        for (size_t i = 1; i < stream; i += 2) {
            wire_frame(out, NGHTTP2_RST_STREAM, 0, i, "\0\0\0\10", 4);
        }
    }
}

/* ---- connections --------------------------------------------------------- */

/* Returns the connection whose output connection i sends. */
static const struct flood_connection *source_of(const struct flood *f, size_t i)
{
    return &f->connections[f->is_varied ? i : 0];
}

void flood_start(struct flood *f, const struct pawld *member)
{
    struct builder b;

    builder_init(&b, f);
    f->send_bytes = b.envelope.send_bytes;
    f->ending = b.envelope.ending;
    f->ending_ms = b.envelope.ending_ms;
    f->started_ms = 0;
    f->n_bytes = 0;
    for (size_t i = 0; i < f->n_connections; i++) {
        int fd = wire_connect((struct wire_socket){
            .port = member->ports[f->port],
            .from = 1 + f->first_address + i % f->n_addresses,
            .receive_bytes =
                f->read_bytes < SLOW_SOCKET_BYTES ? SLOW_SOCKET_BYTES : 0});

        net_discard_at_close(fd); /* so that no port stays in use */
        f->connections[i] = (struct flood_connection){.fd = fd};
        if (i == 0 || f->is_varied) {
            build_output(&b, f, i);
        }
        f->n_bytes += source_of(f, i)->output.size;
    }
    envelope_release(&b.envelope);
}

/* Errors are ignored: a member may close these connections. */
static bool send_and_read(struct flood *f, size_t i, bool is_ending)
{
    static uint8_t unused[1 << 20];
    struct flood_connection *c = &f->connections[i];
    const struct flood_connection *source = source_of(f, i);
    size_t left =
        (is_ending ? source->output.size : source->request_bytes) - c->sent;
    ssize_t size =
        left == 0 ? 0
                  : send(c->fd, source->output.data + c->sent,
                         MIN(left, f->send_bytes), MSG_DONTWAIT | MSG_NOSIGNAL);

    c->sent += size > 0 ? (size_t)size : 0;
    ASSERT(f->read_bytes <= sizeof(unused));
    return (f->read_bytes > 0 &&
            recv(c->fd, unused, f->read_bytes, MSG_DONTWAIT | MSG_TRUNC) > 0) ||
           size > 0;
}

static void disconnect(struct flood_connection *c)
{
    if (c->fd >= 0) {
        close(c->fd);
        c->fd = -1;
    }
}

bool flood_iteration(struct flood *f)
{
    bool is_active = false, is_ending;

    f->started_ms = f->started_ms == 0 ? clock_ms() : f->started_ms;
    is_ending = clock_ms() >= f->started_ms + f->ending_ms;
    for (size_t i = 0; i < f->n_connections && f->connections[i].fd >= 0; i++) {
        is_active |= send_and_read(f, i, is_ending);
        if (is_ending && f->ending == ENDING_HALF_CLOSE) {
            (void)shutdown(f->connections[i].fd, SHUT_WR);
        } else if (is_ending && f->ending == ENDING_DISCONNECT) {
            disconnect(&f->connections[i]);
        }
    }
    return is_active;
}

void flood_stop(struct flood *f)
{
    for (size_t i = 0; i < f->n_connections; i++) {
        disconnect(&f->connections[i]);
        buffer_release(&f->connections[i].output);
    }
}

void flood_print(const struct flood *f)
{
    static const char *const ports[PORTS] = {
        "the client port", "the metrics port", "a starting member"};
    struct buffer request = {}, text = {};
    struct builder b;

    printf("  %zu connections from %zu addresses read %zu bytes per iteration; "
           "each sends %zu requests over HTTP/%d to %s:\n",
           f->n_connections, f->n_addresses, f->read_bytes, f->n_requests,
           f->is_http1 ? 1 : 2, ports[f->port]);
    builder_init(&b, f);
    envelope_print(&b.envelope);
    envelope_release(&b.envelope);
    if (f->route == nullptr) {
        request_pack(&f->pattern, f->first_number, &request, &text);
        buffer_append(&text, "", 1);
        printf("    %s (%zu bytes)\n", (const char *)text.data, request.size);
    }
    buffer_release(&request);
    buffer_release(&text);
}
