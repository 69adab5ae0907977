/*
 * response.c - the server's side of a call: messages, status and trailers.
 */
#include <string.h>

#include "proto/rpc/server.h"

/*
 * The longest grpc-message. Clients accept no more, and nghttp2 sends no header
 * block above 64 KiB.
 */
#define TEXT_BYTES_MAX 4096
/*
 * A response has at most three headers: status, content type, and one item of
 * metadata.
 */
#define HEADERS_MAX 3

static struct slice status_digits(enum grpc_code code)
{
    static const char digits[] = "0 1 2 3 4 5 6 7 8 9 10111213141516";

    ASSERT((unsigned)code <= 16);
    return (struct slice){(const uint8_t *)digits + 2 * (unsigned)code,
                          code < 10 ? 1 : 2};
}

/* Returns the number of trailers added: 1, or 0 for an empty text. */
static size_t add_text(struct rpc_call *c, struct h2_header *trailer,
                       struct slice name, const char *text)
{
    size_t size = text != nullptr ? strnlen(text, TEXT_BYTES_MAX) : 0;
    char *encoded;

    if (size == 0) {
        return 0;
    }
    encoded = arena_alloc(&c->arena, GRPC_PERCENT_BYTES(size));
    size = grpc_percent_encode(encoded, text, size);
    *trailer = (struct h2_header){name, {(const uint8_t *)encoded, size}};
    return 1;
}

const char *server_call_detail(const struct rpc_call *c, enum grpc_code code)
{
    const struct rpc_server *s = c->connection->server;

    return c->detail == nullptr && code == GRPC_UNAVAILABLE &&
                   s->detail != nullptr
               ? s->detail(s->detail_context)
               : c->detail;
}

/*
 * Fill in grpc-status and, if they are not empty, grpc-message, pawl-error,
 * pawl-retry, pawl-outcome and pawl-detail. Returns their number.
 */
static size_t make_trailers(struct rpc_call *c, struct h2_header *trailers,
                            enum grpc_code code, const char *text)
{
    const struct rpc_server *s = c->connection->server;
    size_t n = 1;

    if (code == GRPC_UNAVAILABLE && s->unavailable_text != nullptr) {
        text = s->unavailable_text(c, c->status, c->outcome, text);
    }
    trailers[0] =
        (struct h2_header){SLICE_LITERAL("grpc-status"), status_digits(code)};
    n += add_text(c, trailers + n, SLICE_LITERAL("grpc-message"), text);
    if (c->status != ST_OK) {
        n += add_text(c, trailers + n, SLICE_LITERAL("pawl-error"),
                      status_name(c->status));
        n += add_text(c, trailers + n, SLICE_LITERAL("pawl-retry"),
                      status_may_retry(c->status) ? "true" : "false");
    }
    if (code != GRPC_OK) {
        n += add_text(c, trailers + n, SLICE_LITERAL("pawl-outcome"),
                      call_outcome_text(c->outcome));
    }
    n += add_text(c, trailers + n, SLICE_LITERAL("pawl-detail"),
                  server_call_detail(c, code));
    return n;
}

static struct slice http_digits(int status)
{
    switch (status) {
    case 400:
        return SLICE_LITERAL("400");
    case 405:
        return SLICE_LITERAL("405");
    case 415:
        return SLICE_LITERAL("415");
    default:
        return SLICE_LITERAL("200");
    }
}

static size_t make_headers(const struct rpc_call *c, struct h2_header *headers)
{
    headers[0] = (struct h2_header){SLICE_LITERAL(":status"),
                                    http_digits(c->bad_status)};
    headers[1] = (struct h2_header){SLICE_LITERAL("content-type"),
                                    c->content_type.size > 0
                                        ? c->content_type
                                        : SLICE_LITERAL("application/grpc")};
    if (c->reply_name == nullptr) {
        return 2;
    }
    headers[2] = (struct h2_header){slice_of_text(c->reply_name),
                                    slice_of_text(c->reply_value)};
    return 3;
}

void rpc_call_set_metadata(struct rpc_call *c, const char *name,
                           const char *value)
{
    c->reply_name = name;
    c->reply_value = value;
}

void server_call_send_headers(struct rpc_call *c)
{
    struct h2_header headers[HEADERS_MAX];

    if (c->http != nullptr) {
        c->http->on_start(c);
        return;
    }
    h2_stream_headers(&c->stream, headers, make_headers(c, headers), false);
}

void rpc_call_ping_idle(struct rpc_call *c)
{
    if (c->http == nullptr && c->connection != nullptr && !call_has_ended(c) &&
        c->stream.headers_state == H2_HEADERS_NONE) {
        server_call_send_headers(c);
    }
    h2_stream_ping_idle(&c->stream);
}

/* Send a response without a message, in one HEADERS frame. */
static void send_trailers_only(struct rpc_call *c, enum grpc_code code,
                               const char *text)
{
    struct h2_header headers[HEADERS_MAX + H2_TRAILERS_MAX];
    size_t n = make_headers(c, headers);

    n += make_trailers(c, headers + n, code, text);
    h2_stream_headers(&c->stream, headers, n, true);
}

static void count_time(struct rpc_method_stats *stats, uint64_t us)
{
    size_t i = 0;

    while (i < RPC_TIME_LIMITS && us > rpc_time_limits_ms[i] * 1000) {
        i++;
    }
    stats->took[i]++;
    stats->took_us += us;
}

void rpc_call_set_blocked(struct rpc_call *c, bool is_blocked)
{
    if (is_blocked && c->blocked_us == 0) {
        c->blocked_us = clock_us();
        c->was_blocked = true;
    } else if (!is_blocked && c->blocked_us != 0) {
        c->started_us += clock_us() - c->blocked_us;
        c->blocked_us = 0;
    }
}

static void count_end(struct rpc_call *c, enum grpc_code code)
{
    const struct rpc_server *s = c->connection->server;
    const struct rpc_method *m = c->entry->method;
    bool gave_up = c->was_blocked && code == GRPC_DEADLINE_EXCEEDED;
    uint64_t us;

    rpc_call_set_blocked(c, false);
    us = clock_us() - c->started_us;
    c->entry->stats.ended[gave_up ? GRPC_CANCELLED : code]++;
    count_time(&c->entry->stats, us);
    if (s->on_slow != nullptr && us / 1000 > s->slow_ms && !m->client_streams &&
        !m->server_streams) {
        s->on_slow(s->slow_context, c, code, us / 1000);
    }
}

/* End the response, whether or not it has started. */
static void send_status(struct rpc_call *c, enum grpc_code code,
                        const char *text)
{
    struct h2_header trailers[H2_TRAILERS_MAX];

    if (c->http != nullptr) {
        c->http->on_finish(c, code, text);
    } else if (c->stream.headers_state == H2_HEADERS_NONE) {
        send_trailers_only(c, code, text);
    } else {
        h2_stream_end(&c->stream, trailers,
                      make_trailers(c, trailers, code, text));
    }
}

/* The deadline stays set, because the client may never read the response. */
void server_call_end(struct rpc_call *c, enum call_ending ending,
                     enum grpc_code code, const char *text)
{
    enum call_state before = c->state;
    const struct rpc_server *s;

    if (call_has_ended(c)) {
        return;
    }
    s = c->connection->server;
    text = text != nullptr ? text : "";
    call_set_state(c, CALL_ENDING);
    if (before != CALL_NEW) {
        count_end(c, code);
    }
    if (c->caller != nullptr) {
        s->interceptor->on_end(s->interceptor_context, c, code, text);
        c->caller = nullptr;
    }
    if (ending != END_WITHOUT_STATUS) {
        if (before != CALL_HANDLING) {
            c->outcome = RPC_OUTCOME_NOT_APPLIED;
        }
        send_status(c, code, text);
    }
    if (before == CALL_HANDLING && ending != END_BY_HANDLER &&
        c->entry->method->on_close != nullptr) {
        c->entry->method->on_close(c);
    }
    call_set_state(c, CALL_ENDED);
}

void rpc_call_finish(struct rpc_call *c, enum grpc_code code,
                     const char *message)
{
    ASSERT(c->connection != nullptr);
    server_call_end(c, END_BY_HANDLER, code, message);
}

/* If a response of this size exceeds a limit, end the call and return false. */
static bool check_space(struct rpc_call *c, size_t size)
{
    if (size <= INT32_MAX &&
        budget_allows(c->connection->client.memory, GRPC_PREFIX_BYTES + size)) {
        return true;
    }
    rpc_call_fail_with(c, ST_RESPONSE_DROPPED,
                       arena_printf(&c->arena, "%s (%zu bytes). %s",
                                    status_text(ST_RESPONSE_DROPPED), size,
                                    rpc_call_report_over_share(c)));
    return false;
}

/*
 * Free the memory that the response was built from, since the packed response
 * may be queued for long. The arena stays if a queued header points into it:
 * the client's content type, metadata, or any trailer besides grpc-status.
 */
static void forget_message(struct rpc_call *c)
{
    if (c->stream.n_trailers == 1 && c->reply_name == nullptr &&
        SLICE_IS(c->content_type, "application/grpc")) {
        arena_reset(&c->arena);
    }
}

void rpc_call_reply(struct rpc_call *c, const ProtobufCMessage *m)
{
    size_t size = protobuf_c_message_get_packed_size(m);

    if (!call_has_ended(c) && check_space(c, size)) {
        call_send(c, m, size);
        rpc_call_finish(c, GRPC_OK, nullptr);
        forget_message(c);
    }
}

void rpc_call_reply_packed(struct rpc_call *c, const ProtobufCMessage *head,
                           struct buffer *rest)
{
    size_t head_size = protobuf_c_message_get_packed_size(head);
    size_t start = RPC_HEAD_BYTES_MAX - head_size;
    size_t size = rest->size - start;

    ASSERT(head_size + GRPC_PREFIX_BYTES <= RPC_HEAD_BYTES_MAX);
    ASSERT(rest->size >= RPC_HEAD_BYTES_MAX && size <= UINT32_MAX);
    if (!call_has_ended(c) && !c->stream.reset && check_space(c, size)) {
        protobuf_c_message_pack(head, rest->data + start);
        start -= GRPC_PREFIX_BYTES;
        grpc_put_prefix(rest->data + start, size);
        h2_stream_give(&c->stream, rest, start);
        if (c->stream.headers_state == H2_HEADERS_NONE) {
            server_call_send_headers(c);
        }
    }
    /* The handler lets go of the call even if its stream was reset. */
    rpc_call_finish(c, GRPC_OK, nullptr);
    buffer_release(rest);
}

void rpc_call_fail(struct rpc_call *c, enum status st)
{
    rpc_call_fail_with(c, st, nullptr);
}

void rpc_call_set_status(struct rpc_call *c, enum status st)
{
    ASSERT(st != ST_OK);
    if (!call_has_ended(c)) {
        c->status = st;
    }
}

void rpc_call_fail_with(struct rpc_call *c, enum status st, const char *text)
{
    rpc_call_set_status(c, st);
    rpc_call_finish(c, status_code(st),
                    text != nullptr ? text : status_text(st));
}

void rpc_call_set_detail(struct rpc_call *c, const char *detail)
{
    c->detail = detail;
}

void server_call_abort(struct rpc_call *c, enum grpc_code code,
                       const char *text)
{
    server_call_end(c, END_WITH_ERROR, code, text);
}

void server_call_deadline(struct rpc_call *c)
{
    /*
     * A client that has not read the queued response would not get a status
     * after it either, so the stream is reset.
     */
    if (rpc_call_queued(c) > 0 || call_has_ended(c)) {
        h2_stream_reset(&c->stream, H2_CANCEL);
        server_call_end(c, END_WITHOUT_STATUS, GRPC_DEADLINE_EXCEEDED, nullptr);
    } else {
        server_call_abort(c, GRPC_DEADLINE_EXCEEDED,
                          "context deadline exceeded");
    }
}
