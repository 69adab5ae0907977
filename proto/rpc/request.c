/*
 * request.c - received requests.
 *
 * When the headers of a request are complete, either the request is rejected
 * with a Trailers-Only response, or its method is known. The handler of a unary
 * or server-streaming method is called at the end of the request, when it is
 * certain that there was exactly one message.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#define ZLIB_CONST
#include <zlib.h>

#include "proto/base/base64.h"
#include "proto/rpc/server.h"

/* The longest content type that is echoed in the response. */
#define SUBTYPE_BYTES_MAX 64
/* Decoding a message of up to this size takes a few milliseconds at worst. */
#define SMALL_MESSAGE_BYTES ((size_t)8 << 10)

/* ---- the interceptor ----------------------------------------------------- */

/*
 * Ask the interceptor if the method may get m. m is NULL when a stream is
 * opened.
 */
static bool may_pass(struct rpc_call *c, const ProtobufCMessage *m)
{
    const struct rpc_server *s = c->connection->server;

    return s->interceptor == nullptr ||
           s->interceptor->decide(s->interceptor_context, c, m) == RPC_PASS;
}

bool rpc_call_may_decode(struct rpc_call *c, size_t size)
{
    const struct rpc_server *s = c->connection->server;

    if (size > SMALL_MESSAGE_BYTES && c->connection->is_unauthenticated &&
        s->interceptor != nullptr &&
        s->interceptor->check_credentials != nullptr) {
        s->interceptor->check_credentials(s->interceptor_context, c);
    }
    return !call_has_ended(c);
}

void rpc_call_pass(struct rpc_call *c)
{
    const struct rpc_method *m = c->entry->method;

    call_set_state(c, CALL_HANDLING);
    if (m->on_message != nullptr) {
        m->on_message(c, c->request);
    }
}

/* ---- headers ------------------------------------------------------------- */

static void set_bad(struct rpc_call *c, int http_status, const char *text)
{
    if (c->bad_status == 0) {
        c->bad_status = http_status;
        c->bad_text = text;
    }
}

static char *keep_text(struct rpc_call *c, struct slice s)
{
    char *text = arena_alloc(&c->arena, s.size + 1);

    memcpy(text, s.data, s.size);
    return text;
}

static bool ends_in_bin(struct slice name)
{
    return name.size > 4 && memcmp(name.data + name.size - 4, "-bin", 4) == 0;
}

/* If a binary value is a comma-separated list, its first item is used. */
static void add_metadata(struct rpc_call *c, struct slice name,
                         struct slice value)
{
    struct metadata *m = arena_alloc(&c->arena, sizeof(*m));

    m->name = arena_copy_slice(&c->arena, name);
    if (!ends_in_bin(name)) {
        m->value = arena_copy_slice(&c->arena, value);
    } else {
        const uint8_t *comma =
            value.size > 0 ? memchr(value.data, ',', value.size) : nullptr;
        uint8_t *raw = arena_alloc(&c->arena, value.size + 3);

        if (comma != nullptr) {
            value.size = (size_t)(comma - value.data);
        }
        m->value.data = raw;
        if (!base64_decode(raw, &m->value.size, value)) {
            set_bad(c, 400,
                    arena_printf(&c->arena,
                                 "malformed binary metadata in header \"%s\"",
                                 keep_text(c, name)));
        }
    }
    m->next = c->metadata;
    c->metadata = m;
}

static void set_path(struct rpc_call *c, struct slice path)
{
    c->entry = server_find_method(c->connection->server, path);
    if (c->entry == nullptr) {
        c->path = arena_copy_slice(&c->arena, path);
    }
}

static void set_content_type(struct rpc_call *c, struct slice value)
{
    const uint8_t *end;

    if (!grpc_is_content_type(value)) {
        set_bad(c, 415,
                arena_printf(&c->arena,
                             "invalid gRPC request content-type \"%s\"",
                             keep_text(c, value)));
        return;
    }
    end = memchr(value.data, ';', value.size);
    if (end != nullptr) {
        value.size = (size_t)(end - value.data);
    }
    c->content_type =
        SLICE_IS(value, "application/grpc") || value.size > SUBTYPE_BYTES_MAX
            ? SLICE_LITERAL("application/grpc")
            : arena_copy_slice(&c->arena, value);
}

static void set_timeout(struct rpc_call *c, struct slice value)
{
    uint64_t ms;

    if (!grpc_parse_timeout(value, &ms)) {
        set_bad(c, 400,
                arena_printf(&c->arena, "malformed grpc-timeout: \"%s\"",
                             keep_text(c, value)));
        return;
    }
    c->deadline_ms = clock_ms() + ms;
}

static void set_method(struct rpc_call *c, struct slice value)
{
    if (!SLICE_IS(value, "POST")) {
        set_bad(c, 405,
                arena_printf(&c->arena,
                             "Received a HEADERS frame with :method \"%s\" "
                             "which should be POST",
                             keep_text(c, value)));
    }
}

/* Headers of HTTP and gRPC, which are not metadata. */
static bool is_reserved(struct slice name)
{
    return name.data[0] == ':' || SLICE_IS(name, "te") ||
           SLICE_IS(name, "user-agent") || SLICE_IS(name, "grpc-encoding") ||
           SLICE_IS(name, "grpc-accept-encoding") ||
           SLICE_IS(name, "accept-encoding") ||
           SLICE_IS(name, "content-length") ||
           SLICE_IS(name, "grpc-message-type");
}

/*
 * Store a header of HTTP/1. As in etcd, "Grpc-Metadata-" may precede the name
 * of metadata. That prefix is not removed from Host, Origin or Sec-Fetch-Site,
 * or the script of a web page could replace what its browser sends.
 */
static void add_http_header(struct rpc_call *c, struct slice name,
                            struct slice value)
{
    const struct slice prefix = SLICE_LITERAL("grpc-metadata-");

    if (SLICE_IS(name, ":method")) {
        c->http_method = keep_text(c, value);
    } else if (SLICE_IS(name, ":path")) {
        c->http_target = keep_text(c, value);
    } else if (SLICE_IS(name, "grpc-timeout")) {
        set_timeout(c, value);
    } else if (name.size > prefix.size &&
               memcmp(name.data, prefix.data, prefix.size) == 0 &&
               !SLICE_IS(name, "grpc-metadata-host") &&
               !SLICE_IS(name, "grpc-metadata-origin") &&
               !SLICE_IS(name, "grpc-metadata-sec-fetch-site")) {
        add_metadata(
            c, (struct slice){name.data + prefix.size, name.size - prefix.size},
            value);
    } else {
        add_metadata(c, name, value);
    }
}

static void on_header(struct h2_stream *stream, struct slice name,
                      struct slice value)
{
    struct rpc_call *c = call_of(stream);

    if (c->http != nullptr) {
        add_http_header(c, name, value);
        return;
    }
    if (c->state != CALL_NEW) {
        return; /* trailers of a request are ignored */
    }
    if (SLICE_IS(name, ":path")) {
        set_path(c, value);
    } else if (SLICE_IS(name, ":method")) {
        set_method(c, value);
    } else if (SLICE_IS(name, "content-type")) {
        set_content_type(c, value);
    } else if (SLICE_IS(name, "grpc-timeout")) {
        set_timeout(c, value);
    } else if (SLICE_IS(name, "grpc-encoding") &&
               !SLICE_IS(value, "identity")) {
        c->encoding = arena_copy_slice(&c->arena, value);
    } else if (name.size > 0 && !is_reserved(name)) {
        add_metadata(c, name, value);
    }
}

static void abort_with(struct rpc_call *c, enum status st, const char *text)
{
    rpc_call_set_status(c, st);
    rpc_call_abort(c, status_code(st), text);
}

/* Put s in double quotes, and escape the bytes that are not printable. */
static const char *quote(struct rpc_call *c, struct slice s)
{
    char *out = arena_alloc(&c->arena, 4 * s.size + 3), *at = out;

    *at++ = '"';
    for (size_t i = 0; i < s.size; i++) {
        uint8_t byte = s.data[i];

        if (byte == '"' || byte == '\\') {
            *at++ = '\\';
            *at++ = (char)byte;
        } else if (byte >= 0x20 && byte < 0x7f) {
            *at++ = (char)byte;
        } else {
            at += snprintf(at, 5, "\\x%02x", byte);
        }
    }
    *at++ = '"';
    return out;
}

static void reject_path(struct rpc_call *c)
{
    size_t last = c->path.size;
    const char *path, *text;
    int service_size;

    while (last > 0 && c->path.data[last - 1] != '/') {
        last--;
    }
    if (last < 2) {
        text = arena_printf(&c->arena, "malformed method name: %s",
                            quote(c, c->path));
        rpc_call_abort(c, GRPC_UNIMPLEMENTED, text);
        return;
    }
    path = keep_text(c, c->path);
    if (c->connection->server->starting != nullptr) {
        abort_with(c, ST_STARTING, c->connection->server->starting(c));
        return;
    }
    service_size = (int)last - 2;
    if (server_knows_service(c->connection->server,
                             (struct slice){c->path.data, last})) {
        text = arena_printf(&c->arena, "unknown method %s for service %.*s",
                            path + last, service_size, path + 1);
    } else {
        text = arena_printf(&c->arena, "unknown service %.*s", service_size,
                            path + 1);
    }
    rpc_call_abort(c, GRPC_UNIMPLEMENTED, text);
}

/*
 * Reject the request if its headers are not acceptable, and return true then.
 */
static bool reject_headers(struct rpc_call *c)
{
    if (c->stream.headers_too_large > 0) {
        abort_with(
            c, ST_HEADERS_TOO_LARGE,
            arena_printf(&c->arena, "%s (%zu vs. %zu bytes)",
                         status_text(ST_HEADERS_TOO_LARGE),
                         c->stream.headers_too_large,
                         c->connection->server->limits.header_bytes_max));
    } else if (c->bad_status != 0) {
        rpc_call_abort(
            c, c->bad_status == 415 ? GRPC_INVALID_ARGUMENT : GRPC_INTERNAL,
            c->bad_text);
    } else if (c->content_type.size == 0) {
        c->bad_status = 415;
        rpc_call_abort(c, GRPC_INVALID_ARGUMENT,
                       "invalid gRPC request content-type \"\"");
    } else if (c->entry == nullptr) {
        reject_path(c);
    } else if (c->encoding.size > 0 && !SLICE_IS(c->encoding, "gzip")) {
        rpc_call_set_metadata(c, "grpc-accept-encoding", "gzip");
        rpc_call_abort(c, GRPC_UNIMPLEMENTED,
                       arena_printf(&c->arena,
                                    "grpc: Decompressor is not installed for "
                                    "grpc-encoding %s",
                                    quote(c, c->encoding)));
    } else if (c->deadline_ms != 0 && c->deadline_ms <= clock_ms()) {
        rpc_call_abort(c, GRPC_DEADLINE_EXCEEDED, "context deadline exceeded");
    } else if (server_call_exceeds_share(c)) {
        abort_with(c, ST_CLIENT_LIMIT_EXCEEDED, rpc_call_report_over_share(c));
    }
    return call_has_ended(c);
}

/* The headers are complete, and the method is known. */
static void open_call(struct rpc_call *c)
{
    const struct rpc_method *m = c->entry->method;

    call_set_state(c, CALL_OPEN);
    c->entry->stats.started++;
    c->started_us = clock_us();
    c->receives = m->request;
    c->stream.is_finite = !m->client_streams;
    if (c->deadline_ms != 0) {
        call_set_deadline(c, c->deadline_ms);
    }
    if (server_should_admit(c) && !server_admit(c)) {
        rpc_call_abort(c, GRPC_UNAVAILABLE,
                       "pawl: too many client connections");
    } else if (m->client_streams && may_pass(c, nullptr)) {
        call_set_state(c, CALL_HANDLING);
        if (m->on_open != nullptr) {
            m->on_open(c);
        }
    }
}

bool rpc_http_call(struct rpc_call *c, const char *method)
{
    c->entry = server_find_method(c->connection->server, slice_of_text(method));
    if (c->entry != nullptr) {
        open_call(c);
    }
    return c->entry != nullptr;
}

static void respond_with_text(struct rpc_call *c, int status, const char *text)
{
    const struct rpc_http_header type = {"Content-Type",
                                         "text/plain; charset=utf-8"};

    rpc_http_respond(c, status, &type, 1, text, strlen(text));
}

static void on_headers(struct h2_stream *stream, bool trailers)
{
    struct rpc_call *c = call_of(stream);

    if (c->http != nullptr) {
        if (c->stream.headers_too_large > 0) {
            respond_with_text(c, 431, "the request headers are too large\n");
        } else if (c->bad_status != 0) {
            respond_with_text(c, 400, c->bad_text);
        } else if (server_call_exceeds_share(c)) {
            respond_with_text(c, 429, rpc_call_report_over_share(c));
        } else {
            c->http->on_request(c);
        }
    } else if (!trailers && !reject_headers(c)) {
        open_call(c);
    }
}

/* ---- messages ------------------------------------------------------------ */

/* The memory of the call without its queued response. */
static size_t held_for_requests(const struct rpc_call *c)
{
    return c->arena.bytes + c->in.size + c->handler_bytes;
}

static void on_data(struct h2_stream *stream, const uint8_t *data, size_t size)
{
    struct rpc_call *c = call_of(stream);
    size_t before = held_for_requests(c);

    if (call_has_ended(c)) {
        return;
    }
    if (c->http != nullptr) {
        c->http->on_data(c, data, size);
    } else {
        call_receive(c, data, size);
    }
    if (!call_has_ended(c) && held_for_requests(c) > before &&
        server_call_exceeds_share(c)) {
        abort_with(c, ST_CLIENT_LIMIT_EXCEEDED, rpc_call_report_over_share(c));
    }
}

static void fail_unmarshal(struct rpc_call *c)
{
    rpc_call_abort(
        c, GRPC_INTERNAL,
        "grpc: failed to unmarshal the received message: proto: cannot "
        "parse invalid wire-format data");
}

/*
 * A decoded request can be fifty times its packed size, so decoding stops at
 * the client's share. On failure the call is ended, and NULL is returned.
 */
static ProtobufCMessage *decode(struct rpc_call *c, struct arena *arena,
                                const uint8_t *data, size_t size)
{
    size_t available = budget_available(rpc_call_memory(c)) + BUDGET_OWN_BYTES;
    ProtobufCMessage *message;

    if (!rpc_call_may_decode(c, size)) {
        return nullptr;
    }
    if (c->connection->is_unauthenticated &&
        c->connection->server->limits.limits_unauthenticated) {
        available = MIN(available, RPC_UNAUTHENTICATED_MESSAGE_BYTES);
    }
    arena_limit_allocator(arena, available + DECODE_FACTOR * size);
    message = call_decode(c, arena, data, size);
    if (message == nullptr && arena->was_rejected && available < DECODE_BYTES) {
        abort_with(c, ST_CLIENT_LIMIT_EXCEEDED, rpc_call_report_over_share(c));
    } else if (c->is_too_deep) {
        rpc_call_set_detail(
            c, arena_printf(&c->arena,
                            "transactions may be nested at most %d levels deep",
                            NESTED_TXNS_MAX));
        abort_with(c, ST_TOO_MANY_OPS, status_text(ST_TOO_MANY_OPS));
    } else if (message == nullptr) {
        fail_unmarshal(c);
    }
    return message;
}

static void deliver(struct rpc_call *c, const uint8_t *data, size_t size)
{
    const struct rpc_method *m = c->entry->method;
    struct arena *scratch = &c->loop->scratch;
    ProtobufCMessage *message;

    if (!m->client_streams) {
        if (c->request != nullptr) {
            rpc_call_abort(c, GRPC_INTERNAL,
                           "cardinality violation: received multiple request "
                           "messages for non-client-streaming RPC");
            return;
        }
        c->request_bytes = size;
        c->request = decode(c, &c->arena, data, size);
        return;
    }
    /*
     * End a stream that has unread responses if its client exceeds its share.
     * Otherwise a client that does not read could make the server queue
     * unlimited responses.
     */
    if (rpc_call_queued(c) > H2_STREAM_OWN_BYTES &&
        h2_is_unread(c->stream.h2) && server_call_exceeds_share(c)) {
        abort_with(c, ST_CLIENT_LIMIT_EXCEEDED, rpc_call_report_over_share(c));
        return;
    }
    c->n_sweeps = 0;
    message = decode(c, scratch, data, size);
    if (message != nullptr && may_pass(c, message) &&
        m->on_message != nullptr) {
        m->on_message(c, message);
    }
    arena_reset(scratch);
}

/* The request is complete. */
static void half_close(struct rpc_call *c)
{
    const struct rpc_method *m = c->entry->method;

    if (c->in.size > 0) {
        rpc_call_abort(c, GRPC_INTERNAL, "unexpected EOF");
    } else if (m->client_streams) {
        if (m->on_half_close != nullptr) {
            m->on_half_close(c);
        }
    } else if (c->request == nullptr) {
        rpc_call_abort(
            c, GRPC_INTERNAL,
            "cardinality violation: received no request message from "
            "non-client-streaming RPC");
    } else if (may_pass(c, c->request)) {
        rpc_call_pass(c);
    }
}

void rpc_http_set_unparsed_bytes(struct rpc_call *c, size_t size)
{
    c->stream.has_large_input = size > SMALL_MESSAGE_BYTES;
}

void rpc_http_half_close(struct rpc_call *c)
{
    if (!call_has_ended(c)) {
        half_close(c);
    }
}

static void on_end(struct h2_stream *stream)
{
    struct rpc_call *c = call_of(stream);

    if (call_has_ended(c)) {
        return;
    }
    if (c->http != nullptr) {
        c->http->on_end(c);
    } else {
        half_close(c);
    }
}

static void reject_size(struct rpc_call *c, size_t size)
{
    const char *text = arena_printf(&c->arena, "%s (%zu vs. %zu)",
                                    status_text(ST_MESSAGE_TOO_LARGE), size,
                                    c->message_bytes_max);
    bool is_unauthenticated_limit =
        c->message_bytes_max == RPC_UNAUTHENTICATED_MESSAGE_BYTES;

    if (is_unauthenticated_limit) {
        rpc_call_report_rejected(c, text);
    }
    abort_with(c, ST_MESSAGE_TOO_LARGE, text);
}

/* Returns true if data is one gzip member of exactly out_size bytes. */
static bool gunzip(const uint8_t *data, size_t size, uint8_t *out,
                   size_t out_size)
{
    z_stream z = {.next_in = data, .avail_in = (uInt)size};
    bool ok;

    z.next_out = out;
    z.avail_out = (uInt)out_size;
    ok = inflateInit2(&z, 16 + MAX_WBITS) == Z_OK && /* 16 selects gzip */
         inflate(&z, Z_FINISH) == Z_STREAM_END && z.avail_in == 0;
    (void)inflateEnd(&z); /* it only frees memory */
    return ok;
}

/*
 * gzip data ends with its decompressed size, so the limits of other messages
 * apply before any work is done. zlib verifies that size.
 */
static void decompress(struct rpc_call *c, const uint8_t *data, size_t size)
{
    size_t out_size = 0;
    uint8_t *out;

    for (size_t i = 1; i <= 4 && i <= size; i++) {
        out_size = out_size << 8 | data[size - i];
    }
    if (out_size > c->message_bytes_max) {
        reject_size(c, out_size);
        return;
    }
    if (!rpc_call_may_decode(c, out_size)) {
        return;
    }
    h2_set_costly(c->stream.h2);
    out = mem_alloc(out_size + 1, 1);
    if (gunzip(data, size, out, out_size)) {
        deliver(c, out, out_size);
    } else {
        rpc_call_abort(c, GRPC_INTERNAL,
                       "grpc: failed to decompress the received message");
    }
    free(out);
}

/* ---- the start and the end of a call ------------------------------------- */

static const struct call_side side = {
    .deliver = deliver,
    .decompress = decompress,
    .reject_size = reject_size,
    .abort = server_call_abort,
    .on_deadline = server_call_deadline,
    .send_headers = server_call_send_headers,
};

static struct h2_stream *on_request(struct h2 *h2)
{
    struct server_connection *connection = h2_owner(h2);
    struct rpc_server *s = connection->server;
    struct rpc_call *c;

    if (!h2_is_http1(h2) && server_rejects_at_once(connection)) {
        return nullptr;
    }
    c = call_new(s->loop, &side);
    call_set_state(c, CALL_NEW);
    c->connection = connection;
    c->http = h2_is_http1(h2) ? s->http : nullptr;
    c->message_bytes_max =
        connection->is_unauthenticated && s->limits.limits_unauthenticated
            ? RPC_UNAUTHENTICATED_MESSAGE_BYTES
            : s->limits.message_bytes_max;
    s->n_unauthenticated_calls += connection->is_unauthenticated;
    if (connection->n_calls++ == 0) {
        clients_set_idle(&connection->client, false);
    }
    if (connection->n_calls == s->limits.streams_max && !h2_is_http1(h2)) {
        s->stats.at_streams_max++;
        memcpy(s->stats.last_at_streams_max, connection->peer, NET_NAME_BYTES);
    }
    s->stats.calls++;
    s->stats.calls_now++;
    server_call_update_charge(c);
    arena_charge_to(&c->arena, connection->client.memory);
    buffer_charge_to(&c->in, connection->client.memory);
    return &c->stream;
}

static void on_closed(struct h2_stream *stream, uint32_t error)
{
    struct rpc_call *c = call_of(stream);

    (void)error;
    server_call_end(c, END_WITHOUT_STATUS, GRPC_CANCELLED, nullptr);
    if (c->http_state != nullptr) {
        c->http->on_close(c);
    }
    budget_set_charge(c->connection->client.memory, &c->charged, 0);
    arena_charge_to(&c->arena, nullptr);
    buffer_charge_to(&c->in, nullptr);
    c->connection->server->n_unauthenticated_calls -=
        c->connection->is_unauthenticated;
    if (--c->connection->n_calls == 0) {
        clients_set_idle(&c->connection->client, true);
    }
    c->connection->server->stats.calls_now--;
    call_free(c);
}

static void on_sent(struct h2_stream *stream)
{
    struct rpc_call *c = call_of(stream);

    if (c->state == CALL_HANDLING && c->entry->method->on_sent != nullptr) {
        c->entry->method->on_sent(c);
    }
}

const struct h2_events request_events = {
    .on_request = on_request,
    .on_header = on_header,
    .on_headers = on_headers,
    .on_data = on_data,
    .on_end = on_end,
    .on_sent = on_sent,
    .on_closed = on_closed,
};

void *rpc_call_service(const struct rpc_call *c)
{
    return c->entry->service;
}

const char *rpc_call_path(const struct rpc_call *c)
{
    return c->entry->method->path;
}

const char *rpc_call_peer(const struct rpc_call *c)
{
    return c->connection->peer;
}

uint64_t rpc_call_connection(const struct rpc_call *c)
{
    return c->connection->number;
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
    return c->entry != nullptr ? c->entry->method : nullptr;
}
