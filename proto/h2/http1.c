/*
 * http1.c - HTTP/1.0 and 1.1 on a server's connection: requests become the
 * events of h2.h, and a stream's output becomes a response.
 *
 * A library parses the requests (parser.h). It is paused at the end of each;
 * what follows is the next request (pipelining), and waits in h2's held until
 * the response was written.
 *
 * A response that is complete when it is first written has a Content-Length.
 * Otherwise it is sent in chunks, or to a client of HTTP/1.0 until the
 * connection is closed.
 */
#include <ctype.h>
#include <event2/util.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "proto/base/bytes.h"
#include "proto/base/text.h"
#include "proto/h2/internal.h"
#include "proto/h2/parser.h"

/* Bytes that are added to the size of each header, as in HTTP/2. */
#define FIELD_BYTES 32
/* Space for a header such as Content-Length, or for the framing of a chunk. */
#define FRAMING_BYTES 96
#define DATE_BYTES 32
/* Parsing stops when the headers exceed their limit by this many bytes. */
#define HEADER_EXCESS_BYTES 8192
/* A request is ended this long after the client has closed its side. */
#define HALF_CLOSE_MS 1000

struct http1 {
    parser_state parser;
    /* The stream of the request in progress, or NULL. */
    struct h2_stream *stream;
    struct buffer target;   /* as in the request line */
    struct slice authority; /* the host in target; empty if that is a path */
    /* The header that is being parsed. */
    struct buffer name, value;
    /* Status line and headers of the response, still to be sent. */
    struct buffer head;
    bool in_value;      /* the parser is in the value of a header */
    bool has_headers;   /* all headers were received */
    bool has_length;    /* the request has a Content-Length */
    bool has_host;      /* the request has a Host */
    bool is_malformed;  /* a header is invalid, although the parser took it */
    bool continues;     /* the client waits for "100 Continue" */
    bool last;          /* close after this response */
    bool is_chunked;    /* the response uses chunked transfer encoding */
    size_t chunk_left;  /* bytes left in the chunk that has begun */
    bool has_started;   /* the head was sent */
    bool is_unmodified; /* status 304, which must not get Content-Length: 0 */
    /* The client has shut down its sending side of the connection. */
    bool is_half_closed;
};

static struct h2 *connection_of(parser_state *parser)
{
    return parser->data;
}

static void set_timer(struct h2 *c, uint64_t ms)
{
    timer_cancel(&c->timer);
    if (ms > 0) {
        timer_set(c->loop->base, &c->timer, clock_ms() + ms);
    }
}

/* ---- requests ------------------------------------------------------------ */

static int on_begin(parser_state *parser)
{
    struct h2 *c = connection_of(parser);

    c->header_bytes = 0;
    c->http1->has_headers = false;
    c->http1->has_length = false;
    c->http1->has_host = false;
    set_timer(c, c->config.handshake_ms);
    return 0;
}

static int on_url(parser_state *parser, const char *data, size_t size)
{
    struct h2 *c = connection_of(parser);

    c->header_bytes += size;
    if (c->header_bytes <= c->config.header_bytes_max) {
        buffer_append(&c->http1->target, data, size);
    }
    return 0;
}

/*
 * Returns the path and query of the target, which may be a whole URL (RFC 9112
 * §3.2.2). Sets h->authority.
 */
static struct slice split_target(struct http1 *h)
{
    const char *text, *path;
    size_t scheme;

    buffer_append(&h->target, "", 1);
    text = (const char *)h->target.data;
    scheme = strncasecmp(text, "http://", 7) == 0    ? 7
             : strncasecmp(text, "https://", 8) == 0 ? 8
                                                     : 0;
    h->authority = (struct slice){
        h->target.data + scheme, scheme > 0 ? strcspn(text + scheme, "/?") : 0};
    path = text + scheme + h->authority.size;
    return slice_of_text(scheme > 0 && path[0] != '/' ? "/" : path);
}

static void open_stream(struct h2 *c)
{
    struct http1 *h = c->http1;
    const struct h2_events *events = c->config.events;

    h->stream = events->on_request(c);
    h2_add_stream(c, h->stream, 0);
    events->on_header(h->stream, slice_of_text(":method"),
                      slice_of_text(parser_method(&h->parser)));
    events->on_header(h->stream, slice_of_text(":path"), split_target(h));
}

/* Apply the headers that concern the connection, and the rules of RFC 9112. */
static void note_header(struct http1 *h, struct slice name)
{
    if (slice_is(name, "expect")) {
        h->continues = h->parser.http_minor > 0;
    } else if (slice_is(name, "content-length")) {
        h->has_length = true;
    } else if (slice_is(name, "transfer-encoding")) {
        h->last = h->last || h->parser.http_minor == 0; /* §6.1 */
    } else if (slice_is(name, "host")) {
        h->is_malformed = h->is_malformed || h->has_host; /* §3.2 */
        h->has_host = true;
    } else if (name.size > 0 && memchr(name.data, ' ', name.size) != nullptr) {
        h->is_malformed = true; /* §5.1 */
    }
}

/* A header is complete. */
static void pass_header(struct h2 *c)
{
    struct http1 *h = c->http1;

    if (h->stream == nullptr) {
        open_stream(c);
    }
    while (h->value.size > 0 && isblank(h->value.data[h->value.size - 1])) {
        h->value.size--;
    }
    if (h->name.size > 0 && c->header_bytes <= c->config.header_bytes_max) {
        /* An empty buffer may be NULL, which memcpy() does not allow. */
        struct slice value =
            h->value.size > 0 ? slice_of_buffer(&h->value) : slice_of_text("");

        c->config.events->on_header(h->stream, slice_of_buffer(&h->name),
                                    value);
    }
    note_header(h, slice_of_buffer(&h->name));
    h->name.size = 0;
    h->value.size = 0;
    h->in_value = false;
}

static int on_field(parser_state *parser, const char *data, size_t size)
{
    struct h2 *c = connection_of(parser);
    struct http1 *h = c->http1;

    if (h->has_headers) {
        return 0; /* trailers are ignored */
    }
    if (h->in_value) {
        pass_header(c);
    }
    c->header_bytes += size + (h->name.size == 0 ? FIELD_BYTES : 0);
    if (c->header_bytes <= c->config.header_bytes_max) {
        buffer_append(&h->name, data, size);
        for (size_t i = h->name.size - size; i < h->name.size; i++) {
            h->name.data[i] = (uint8_t)tolower(h->name.data[i]);
        }
    }
    return 0;
}

static int on_value(parser_state *parser, const char *data, size_t size)
{
    struct h2 *c = connection_of(parser);

    if (c->http1->has_headers) {
        return 0;
    }
    c->http1->in_value = true;
    c->header_bytes += size;
    if (c->header_bytes <= c->config.header_bytes_max) {
        buffer_append(&c->http1->value, data, size);
    }
    return 0;
}

static int on_headers(parser_state *parser)
{
    struct h2 *c = connection_of(parser);
    struct http1 *h = c->http1;

    pass_header(c);
    if (h->is_malformed) {
        return -1;
    }
    if (h->authority.size > 0) { /* it overrides the Host header */
        c->config.events->on_header(h->stream, slice_of_text("host"),
                                    h->authority);
    }
    h->has_headers = true;
    h->last = h->last || !parser_keeps_alive(parser);
    parser->upgrade = 0; /* an offer to change the protocol is ignored */
    if (c->header_bytes > c->config.header_bytes_max) {
        h->stream->headers_too_large = c->header_bytes;
    }
    set_timer(c, c->config.client_timeout_ms);
    c->config.events->on_headers(h->stream, false);
    return 0;
}

static int on_body(parser_state *parser, const char *data, size_t size)
{
    struct h2 *c = connection_of(parser);

    if (size > 0) {
        c->config.events->on_data(c->http1->stream, (const uint8_t *)data,
                                  size);
    }
    return 0;
}

static int on_complete(parser_state *parser)
{
    struct h2 *c = connection_of(parser);
    struct h2_stream *s = c->http1->stream;

    set_timer(c, 0);
    s->remote_ended = true;
    if (s->headers_state != H2_HEADERS_NONE) {
        h2_mark_dirty(c); /* see waits_for_body() */
    }
    c->config.events->on_end(s);
    return parser_pause(parser);
}

static const parser_settings settings = {
    .on_message_begin = on_begin,
    .on_url = on_url,
    .on_header_field = on_field,
    .on_header_value = on_value,
    .on_headers_complete = on_headers,
    .on_body = on_body,
    .on_message_complete = on_complete,
};

/* ---- responses ----------------------------------------------------------- */

/* Reject malformed input without involving the owner, and close. */
static void reject(struct h2 *c, const char *status)
{
    struct http1 *h = c->http1;

    if (h->stream != nullptr) {
        h2_close_stream(h->stream, H2_LOST);
        h->stream = nullptr;
    }
    if (!h->has_started) {
        h->head.size = 0;
        text_printf(&h->head,
                    "HTTP/1.1 %s\r\nContent-Type: text/plain; charset=utf-8\r\n"
                    "Content-Length: %zu\r\nConnection: close\r\n\r\n%s\n",
                    status, strlen(status) + 1, status);
    }
    c->closing = true;
    h2_mark_dirty(c);
}

/* The phrase for a status such as "404". It is for people, and may be empty. */
static const char *reason_phrase(struct slice digits)
{
    static const char *const lines[] = {
        "200 OK",
        "302 Found",
        "304 Not Modified",
        "400 Bad Request",
        "401 Unauthorized",
        "403 Forbidden",
        "404 Not Found",
        "405 Method Not Allowed",
        "409 Conflict",
        "421 Misdirected Request",
        "429 Too Many Requests",
        "431 Request Header Fields Too Large",
        "500 Internal Server Error",
        "501 Not Implemented",
        "503 Service Unavailable",
        "504 Gateway Timeout",
    };

    for (size_t i = 0; i < ARRAY_LENGTH(lines); i++) {
        if (memcmp(lines[i], digits.data, 3) == 0) {
            return lines[i] + 4;
        }
    }
    return "";
}

static void append_status(struct buffer *head, struct slice digits)
{
    text_add(head, "HTTP/1.1 ");
    buffer_append(head, digits.data, 3);
    text_add(head, " ");
    text_add(head, reason_phrase(digits));
    text_add(head, "\r\n");
}

static void send_headers(struct h2 *c, const struct h2_header *headers,
                         size_t n)
{
    struct http1 *h = c->http1;

    /* Send no "100 Continue", because the final status is sent now. */
    h->continues = false;
    for (size_t i = 0; i < n; i++) {
        struct slice value = headers[i].value;

        if (headers[i].name.data[0] == ':') {
            append_status(&h->head, value);
            h->is_unmodified = memcmp(value.data, "304", 3) == 0;
            continue;
        }
        buffer_append(&h->head, headers[i].name.data, headers[i].name.size);
        text_add(&h->head, ": ");
        buffer_append(&h->head, value.data, value.size);
        text_add(&h->head, "\r\n");
    }
    ASSERT(h->head.size < FRAME_BYTES_MAX / 2);
}

/* The whole response was taken: close, or continue with the next request. */
static void finish_response(struct h2 *c)
{
    struct http1 *h = c->http1;
    struct h2_stream *s = h->stream;

    if (!s->remote_ended || h->is_half_closed) {
        h->last = true; /* the rest of the request is discarded */
    }
    h->stream = nullptr;
    h->has_started = false;
    h->is_chunked = false;
    h->target.size = 0;
    h2_close_stream(s, 0);
    if (h->last) {
        c->closing = true;
        return;
    }
    set_timer(c, 0);
    parser_resume(&h->parser);
    h2_resume_input(c);
}

/*
 * Write the response head, with Content-Length or Transfer-Encoding. Returns
 * the number of bytes.
 */
static size_t put_head(struct h2 *c, uint8_t *out, size_t body_bytes, bool more)
{
    struct http1 *h = c->http1;
    size_t n = h->head.size;
    char framing[FRAMING_BYTES] = "", date[DATE_BYTES];
    int size;

    h->is_chunked = more && h->parser.http_minor > 0;
    h->last = h->last || c->draining || !h->stream->remote_ended ||
              (more && !h->is_chunked);
    if (h->is_chunked) {
        size = snprintf(framing, sizeof(framing),
                        "Transfer-Encoding: chunked\r\n");
    } else if (!more && !h->is_unmodified) {
        size = snprintf(framing, sizeof(framing), "Content-Length: %zu\r\n",
                        body_bytes);
    } else {
        size = 0;
    }
    memcpy(out, h->head.data, n);
    memcpy(out + n, framing, (size_t)size);
    n += (size_t)size;
    (void)evutil_date_rfc1123(date, sizeof(date), nullptr);
    /* Without keep-alive, a client of HTTP/1.0 waits for the close. */
    size = snprintf(framing, sizeof(framing), "Date: %s\r\n%s\r\n", date,
                    h->last                     ? "Connection: close\r\n"
                    : h->parser.http_minor == 0 ? "Connection: keep-alive\r\n"
                                                : "");
    memcpy(out + n, framing, (size_t)size);
    h->has_started = true;
    buffer_release(&h->head);
    return n + (size_t)size;
}

static size_t put_text(uint8_t *out, const char *text)
{
    size_t size = strlen(text);

    memcpy(out, text, size);
    return size;
}

/*
 * Write one part of the body with its framing. The framing depends on the size
 * of the part, so the part is first written further back in out, and then
 * moved.
 */
static size_t put_body(struct h2 *c, uint8_t *out)
{
    struct http1 *h = c->http1;
    uint8_t *body = out + h->head.size + 2 * (size_t)FRAMING_BYTES;
    bool more;
    size_t size = h2_take_output(h->stream, body, h2_write_bytes_max(c), &more);
    size_t taken = size, n = 0;
    char line[24];

    if (!h->has_started) {
        n += put_head(c, out, size, more);
    }
    if (h->parser.method == HTTP_HEAD) {
        size = 0;
    }
    if (h->is_chunked && size > 0 && h->chunk_left == 0) {
        h->chunk_left =
            h->stream->chunk_bytes > 0 ? h->stream->chunk_bytes : size;
        h->stream->chunk_bytes = 0;
        snprintf(line, sizeof(line), "%zx\r\n", h->chunk_left);
        n += put_text(out + n, line);
    }
    memmove(out + n, body, size);
    n += size;
    if (h->is_chunked && size > 0) {
        ASSERT(size <= h->chunk_left);
        h->chunk_left -= size;
        n += put_text(out + n, h->chunk_left == 0 ? "\r\n" : "");
    }
    if (h->is_chunked && !more && h->parser.method != HTTP_HEAD) {
        n += put_text(out + n, "0\r\n\r\n");
    }
    if (!more) {
        finish_response(c);
    } else if (taken > 0) {
        h2_mark_dirty(c); /* flush again, because more output may be ready */
    }
    return n;
}

/*
 * A streamed response does not begin before the end of a body of known length.
 * nginx stops sending the body when it receives the head of the response.
 */
static bool waits_for_body(const struct http1 *h)
{
    return h->has_length && !h->stream->remote_ended && !h->stream->ended;
}

static size_t gather(struct h2 *c, uint8_t *out)
{
    struct http1 *h = c->http1;
    size_t n = 0;

    if (h->stream != nullptr && h->stream->headers_state != H2_HEADERS_NONE) {
        return waits_for_body(h) ? 0 : put_body(c, out);
    }
    if (h->stream == nullptr &&
        h->head.size > 0) { /* the response of reject() */
        n = h->head.size;
        memcpy(out, h->head.data, n);
        h->head.size = 0;
    } else if (h->stream != nullptr && h->has_headers && h->continues) {
        h->continues = false;
        if (!h->stream->remote_ended) {
            n = put_text(out, "HTTP/1.1 100 Continue\r\n\r\n");
        }
    }
    return n;
}

/* ---- the connection ------------------------------------------------------ */

static size_t receive(struct h2 *c, const uint8_t *data, size_t size)
{
    struct http1 *h = c->http1;
    size_t n;
    int result;

    if (c->closing) {
        return size;
    }
    if (h->stream != nullptr && h->stream->remote_ended) {
        /* The next request waits for this response, unless that is the last. */
        return h->last ? size : 0;
    }
    result = parser_run(&h->parser, &settings, (const char *)data, size, &n);
    if (result == HPE_PAUSED) {
        return n;
    }
    if (!h->has_headers &&
        c->header_bytes > c->config.header_bytes_max + HEADER_EXCESS_BYTES) {
        reject(c, "431 Request Header Fields Too Large");
    } else if (result != HPE_OK) {
        reject(c, "400 Bad Request");
    }
    return size;
}

/*
 * A connection that is not read does not reveal that its client has gone, and
 * the present request may run or wait forever. So the pipelined requests are
 * dropped, and this response becomes the last. A client retries the requests
 * that have no response on a new connection (RFC 9112 §9.3.2).
 */
static void drop_pipeline(struct h2 *c)
{
    c->http1->last = true;
    buffer_release(&c->held);
    h2_resume_input(c);
}

static void on_timer(struct h2 *c)
{
    struct http1 *h = c->http1;
    uint64_t idle_ms = h2_idle_ms(c);

    if (h->is_half_closed && h2_queued(c) > 0) {
        set_timer(c, HALF_CLOSE_MS); /* h2_reset_stalled() limits this */
    } else if (h->is_half_closed) {
        h2_fail(c, "connection closed by the peer");
    } else if (h->stream != nullptr && h->stream->remote_ended) {
        drop_pipeline(c);
    } else if (h->stream == nullptr ||
               h->stream->headers_state == H2_HEADERS_NONE ||
               waits_for_body(h)) {
        if (h->has_headers && idle_ms < c->config.client_timeout_ms) {
            set_timer(c, c->config.client_timeout_ms - idle_ms);
        } else {
            reject(c, "408 Request Timeout");
        }
    }
}

/*
 * The client has closed its side. It may be gone, or may still read, so a
 * response gets HALF_CLOSE_MS to become ready.
 */
static bool end_input(struct h2 *c)
{
    struct http1 *h = c->http1;

    if (h->stream == nullptr && (c->rest.size > 0 || net_has_unsent(c->fd))) {
        /* The last response is complete, but a part of it is not sent yet. */
        c->closing = true;
        h2_mark_dirty(c);
    } else if (h->stream == nullptr || !h->stream->remote_ended) {
        return false;
    }
    h->is_half_closed = true;
    event_del(c->readable);
    set_timer(c, HALF_CLOSE_MS);
    return true;
}

static void drain(struct h2 *c)
{
    if (c->http1->stream == nullptr) {
        c->close_reason = "drained";
    } else {
        c->http1->last = true;
    }
}

static void open_connection(struct h2 *c)
{
    struct http1 *h = mem_alloc(1, sizeof(*h));

    parser_init(&h->parser, &settings);
    h->parser.data = c;
    buffer_charge_to(&h->target, c->config.memory);
    buffer_charge_to(&h->name, c->config.memory);
    buffer_charge_to(&h->value, c->config.memory);
    buffer_charge_to(&h->head, c->config.memory);
    c->http1 = h;
}

static void close_connection(struct h2 *c)
{
    struct http1 *h = c->http1;

    buffer_release(&h->target);
    buffer_release(&h->name);
    buffer_release(&h->value);
    buffer_release(&h->head);
    free(h);
    c->http1 = nullptr;
}

const struct h2_http1 h2_http1 = {
    .open = open_connection,
    .close = close_connection,
    .receive = receive,
    .send_headers = send_headers,
    .gather = gather,
    .end_input = end_input,
    .drain = drain,
    .on_timer = on_timer,
};
