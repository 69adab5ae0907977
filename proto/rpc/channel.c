/*
 * channel.c - the client side: connecting, and sending requests.
 *
 * A channel has at most one connection for new calls. Calls wait while it is
 * being opened, or while the server's limit of streams is reached. They belong
 * to one attempt to connect, and fail with it. A connection that received
 * GOAWAY is retired: its calls continue, and the next call opens another
 * connection.
 *
 * Each attempt resolves the host name. If that fails, or takes longer than
 * KNOWN_ADDRESS_MS, the last known addresses are used (dns_cache.h). So members
 * and clients that were connected once can connect again while DNS fails. A
 * late lookup continues, and its result is used by the next attempt
 * (resolve.c).
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/base64.h"
#include "proto/base/dns_cache.h"
#include "proto/base/net.h"
#include "proto/base/text.h"
#include "proto/base/url.h"
#include "proto/rpc/internal.h"

/*
 * Wait this long for DNS if older addresses are known. Working DNS is faster.
 */
#define KNOWN_ADDRESS_MS 100
#define NO_DNS_RESPONSE "DNS lookup is still pending"

struct channel_connection {
    LIST_ENTRY(channel_connection) link;
    struct rpc_channel *channel;
    struct h2 *h2;
};

struct rpc_channel {
    struct rpc_loop *loop;
    /*
     * The channel's budget has no limit, because callers limit their output
     * with rpc_call_queued().
     */
    struct budget memory;
    struct rpc_channel_config config;            /* config.address is a copy */
    struct channel_connection *current;          /* opening or up; NULL: none */
    LIST_HEAD(, channel_connection) connections; /* current and retired */
    struct resolve_waiter lookup;
    bool unresolved; /* DNS has failed, so addresses are from the cache */
    bool resolving;  /* this attempt has no addresses yet */
    char *addresses; /* numeric, see dns_cache.h */
    char *next;      /* the next address to try; NULL: none */
    /* The calls that wait for the connection to come up. */
    struct call_list waiting;
    uint64_t attempt; /* the number of the current attempt to connect */
    bool up;          /* the current connection can take calls */
    /*
     * The last connection failed because one side does not know the other's CA.
     */
    bool has_unknown_ca;
    char *rejection; /* see rpc_channel_rejection() */
    bool has_peer_key;
    uint8_t peer_key[32]; /* see rpc_channel_peer_key() */
    /*
     * The channel is being freed, so its calls are cancelled and no connection
     * is opened.
     */
    bool freeing;
    /*
     * The timeout of the lookup. It is also set to 0 ms, to report a failure
     * after rpc_call_start() has returned.
     */
    struct timer fail;
    char fail_reason[128];
};

/* ---- the end of a call --------------------------------------------------- */

/* Call on_close, and free the call, now or with its stream. */
static void end_call(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    if (c->state == CALL_WAITING) {
        TAILQ_REMOVE(&c->client.channel->waiting, c, link);
    }
    call_set_state(c, CALL_ENDING);
    timer_cancel(&c->deadline);
    if (c->client.events->on_close != nullptr) {
        c->client.events->on_close(c, code, text, maybe_processed);
    }
    call_set_state(c, CALL_ENDED);
    if (c->stream.h2 == nullptr) {
        call_free(c);
    }
}

/*
 * End a call from this side, and reset its stream so that the server can stop.
 */
static void abort_call(struct rpc_call *c, enum grpc_code code,
                       const char *text)
{
    bool sent = c->stream.headers_state == H2_HEADERS_SENT;

    h2_stream_reset(&c->stream, H2_CANCEL);
    end_call(c, code, text, sent);
}

enum status rpc_call_status(const struct rpc_call *c)
{
    return c->status;
}

enum rpc_retry rpc_call_retry(const struct rpc_call *c)
{
    struct slice text;

    if (!rpc_call_metadata(c, "pawl-retry", &text)) {
        return RPC_RETRY_NONE;
    }
    return SLICE_IS(text, "true") ? RPC_RETRY_YES : RPC_RETRY_NO;
}

size_t rpc_call_partial_bytes(const struct rpc_call *c)
{
    return c->in.size;
}

void rpc_call_cancel(struct rpc_call *c)
{
    ASSERT(c->client.channel != nullptr);
    rpc_call_abort(c, GRPC_CANCELLED, "context canceled");
}

/* ---- responses ----------------------------------------------------------- */

static int parse_number(struct slice s, unsigned max)
{
    uint64_t n;

    return text_to_number(s, 10, &n) && n <= max ? (int)n : -1;
}

static const char *decode_text(struct rpc_call *c, struct slice value)
{
    char *text = arena_alloc(&c->arena, value.size + 1);

    grpc_percent_decode(text, (const char *)value.data, value.size);
    return text;
}

static void keep_metadata(struct rpc_call *c, struct slice name,
                          struct slice value)
{
    struct metadata *m = arena_alloc(&c->arena, sizeof(*m));

    *m = (struct metadata){c->metadata, arena_copy_slice(&c->arena, name),
                           arena_copy_slice(&c->arena, value)};
    c->metadata = m;
}

/* Returns ST_OK if this version has no error of that name. */
static enum status find_status(struct slice name)
{
    for (enum status st = ST_OK; st < STATUS_COUNT; st++) {
        if (slice_is(name, status_name(st))) {
            return st;
        }
    }
    return ST_OK;
}

static void on_header(struct h2_stream *stream, struct slice name,
                      struct slice value)
{
    struct rpc_call *c = call_of(stream);

    if (SLICE_IS(name, ":status")) {
        c->client.http_status = parse_number(value, 999);
    } else if (SLICE_IS(name, "grpc-status")) {
        c->client.grpc_status = parse_number(value, 16);
        if (c->client.grpc_status < 0) {
            c->client.grpc_status = GRPC_UNKNOWN;
        }
    } else if (SLICE_IS(name, "grpc-message") && c->client.text == nullptr) {
        c->client.text = decode_text(c, value);
    } else if (SLICE_IS(name, "pawl-error")) {
        enum status st = find_status(value);

        if (st != ST_OK) {
            c->status = st;
        }
    } else if (SLICE_IS(name, "pawl-detail")) {
        c->detail = decode_text(c, value);
    } else if (SLICE_IS(name, "content-type")) {
        c->content_type = grpc_is_content_type(value)
                              ? SLICE_LITERAL("application/grpc")
                              : (struct slice){};
    } else if (name.size > 5 && memcmp(name.data, "pawl-", 5) == 0) {
        keep_metadata(c, name, value);
    }
}

/*
 * gRPC's code for the HTTP status of a proxy. gRPC also maps 404 to
 * UNIMPLEMENTED. Here it is UNKNOWN, since a caller would take the server for
 * etcd, and stop using exactly-once writes.
 */
static enum grpc_code code_of_http_status(int status)
{
    switch (status) {
    case 400:
        return GRPC_INTERNAL;
    case 401:
        return GRPC_UNAUTHENTICATED;
    case 403:
        return GRPC_PERMISSION_DENIED;
    case 429:
    case 502:
    case 503:
    case 504:
        return GRPC_UNAVAILABLE;
    default:
        return GRPC_UNKNOWN;
    }
}

static void on_headers(struct h2_stream *stream, bool trailers)
{
    struct rpc_call *c = call_of(stream);
    char text[96];

    if (call_has_ended(c)) {
        return;
    }
    /*
     * Fail the call if headers were dropped, because they may have included a
     * status.
     */
    if (stream->headers_too_large > 0) {
        snprintf(
            text, sizeof(text),
            "the response headers exceed the maximum size (%zu vs. %zu bytes)",
            stream->headers_too_large,
            c->client.channel->config.limits.header_bytes_max);
        abort_call(c, GRPC_RESOURCE_EXHAUSTED, text);
        return;
    }
    if (trailers || c->client.grpc_status >= 0 ||
        (c->client.http_status == 200 && c->content_type.size > 0)) {
        return;
    }
    if (c->client.http_status >= 100 && c->client.http_status < 200) {
        return; /* the final response follows */
    }
    snprintf(text, sizeof(text), "not a gRPC response: HTTP status %d",
             c->client.http_status);
    /* With any status, the proxy may have passed the request on. */
    keep_metadata(c, SLICE_LITERAL("pawl-outcome"), SLICE_LITERAL("unknown"));
    abort_call(c, code_of_http_status(c->client.http_status), text);
}

static void on_data(struct h2_stream *stream, const uint8_t *data, size_t size)
{
    struct rpc_call *c = call_of(stream);

    if (!call_has_ended(c)) {
        call_receive(c, data, size);
    }
}

static void deliver(struct rpc_call *c, const uint8_t *data, size_t size)
{
    struct arena *scratch = &c->loop->scratch;
    ProtobufCMessage *message = call_decode(c, scratch, data, size);

    if (message == nullptr) {
        abort_call(c, GRPC_INTERNAL,
                   "grpc: failed to unmarshal the received message");
    } else if (c->client.events->on_message != nullptr) {
        c->client.events->on_message(c, message);
    }
    arena_reset(scratch);
}

static const char *final_text(struct rpc_call *c)
{
    if (c->detail != nullptr) {
        return arena_printf(&c->arena, "%s: %s",
                            c->client.text != nullptr ? c->client.text : "",
                            c->detail);
    }
    return c->client.text != nullptr ? c->client.text : "";
}

/* The response is complete. */
static void on_end(struct h2_stream *stream)
{
    struct rpc_call *c = call_of(stream);

    if (call_has_ended(c)) {
        return;
    }
    if (!stream->ended) {
        /* Stop sending the request, whose rest is not needed. */
        h2_stream_reset(stream, H2_CANCEL);
    }
    if (c->client.grpc_status < 0) {
        end_call(c, GRPC_INTERNAL, "the stream ended without a status", true);
    } else if (c->client.grpc_status == GRPC_OK && c->in.size > 0) {
        end_call(c, GRPC_INTERNAL, "unexpected EOF", true);
    } else {
        end_call(c, (enum grpc_code)c->client.grpc_status, final_text(c), true);
    }
}

static void pump(struct rpc_channel *ch);

/*
 * The gRPC code for RST_STREAM. gRPC maps two more errors to RESOURCE_EXHAUSTED
 * and PERMISSION_DENIED. Here they are INTERNAL, since the server may have
 * processed the call.
 */
static enum grpc_code code_of(uint32_t error)
{
    switch (error) {
    case H2_LOST:
    case H2_REFUSED_STREAM:
        return GRPC_UNAVAILABLE;
    case H2_CANCEL:
        return GRPC_CANCELLED;
    default:
        return GRPC_INTERNAL;
    }
}

static void report_closed(struct rpc_call *c, uint32_t error)
{
    bool maybe = c->stream.headers_state == H2_HEADERS_SENT &&
                 error != H2_REFUSED_STREAM;
    char text[160];

    if (c->client.channel->freeing) {
        end_call(c, GRPC_CANCELLED, "the channel was closed", maybe);
    } else if (error == H2_LOST) {
        bool explains = c->client.channel->config.explains_loss &&
                        c->stream.loss != nullptr;

        snprintf(text, sizeof(text), "the connection was lost%s%s",
                 explains ? ": " : "", explains ? c->stream.loss : "");
        end_call(c, GRPC_UNAVAILABLE, text, maybe);
    } else {
        snprintf(text, sizeof(text),
                 "the stream was reset with HTTP/2 error %u", error);
        end_call(c, code_of(error), text, maybe);
    }
}

static void on_closed(struct h2_stream *stream, uint32_t error)
{
    struct rpc_call *c = call_of(stream);
    struct rpc_channel *ch = c->client.channel;

    if (call_has_ended(c)) {
        call_free(c);
    } else {
        report_closed(c, error);
    }
    if (error != H2_LOST) {
        pump(ch);
    }
}

/* ---- requests ------------------------------------------------------------ */

/* The number of headers, without the caller's metadata. */
#define REQUEST_HEADERS 7

static struct h2_header header(const char *name, const char *value)
{
    return (struct h2_header){slice_of_text(name), slice_of_text(value)};
}

/* Returns false if the connection takes no more requests. */
static bool send_request(struct rpc_call *c, struct h2 *h2)
{
    const char *address = c->client.channel->config.address;
    size_t n = 0;
    struct h2_header *headers = arena_alloc(
        &c->arena, (REQUEST_HEADERS + c->client.n_metadata) * sizeof(*headers));
    char timeout[GRPC_TIMEOUT_BYTES];
    uint64_t now;

    headers[n++] = header(":method", "POST");
    headers[n++] = header(":scheme", h2_tls(h2) != nullptr ? "https" : "http");
    headers[n++] = header(":path", c->client.path);
    headers[n++] =
        header(":authority",
               url_socket_path(address) == nullptr ? address : "localhost");
    headers[n++] = header("te", "trailers");
    headers[n++] = header("content-type", "application/grpc");
    if (c->deadline_ms != 0) {
        now = clock_ms();
        grpc_format_timeout(timeout,
                            c->deadline_ms > now ? c->deadline_ms - now : 1);
        headers[n++] = (struct h2_header){
            SLICE_LITERAL("grpc-timeout"),
            {arena_copy(&c->arena, timeout, sizeof(timeout)), strlen(timeout)}};
    }
    for (size_t i = 0; i < c->client.n_metadata; i++) {
        headers[n++] = c->client.metadata[i];
    }
    c->stream.allows_any_pings = text_begins_with(c->client.path, "/pawl.v1.");
    return h2_request(h2, &c->stream, headers, n);
}

static void wait_in(struct rpc_channel *ch, struct rpc_call *c)
{
    call_set_state(c, CALL_WAITING);
    c->client.attempt = ch->attempt;
    TAILQ_INSERT_TAIL(&ch->waiting, c, link);
}

/* ---- connections --------------------------------------------------------- */

static void report_state(struct rpc_channel *ch, bool up, const char *reason)
{
    if (ch->config.on_state != nullptr) {
        ch->config.on_state(ch->config.context, up, reason);
    }
}

static void forget_addresses(struct rpc_channel *ch)
{
    free(ch->addresses);
    ch->addresses = ch->next = nullptr;
}

/* Fail the calls that wait for this attempt to connect, or an earlier one. */
static void fail_waiting(struct rpc_channel *ch, uint64_t attempt,
                         const char *reason)
{
    struct rpc_call *c;

    while ((c = TAILQ_FIRST(&ch->waiting)) != nullptr &&
           c->client.attempt <= attempt) {
        end_call(c, ch->freeing ? GRPC_CANCELLED : GRPC_UNAVAILABLE, reason,
                 false);
    }
}

/* This attempt to connect has failed; the next call starts another. */
static void fail_attempt(struct rpc_channel *ch, const char *reason)
{
    uint64_t attempt = ch->attempt++;
    char text[256];

    if (ch->unresolved && !ch->up && ch->addresses != nullptr) {
        snprintf(text, sizeof(text),
                 "%s at %s (last known address; DNS is failing or slow)",
                 reason, ch->addresses);
        reason = text;
    }
    ch->current = nullptr;
    ch->up = false;
    forget_addresses(ch);
    report_state(ch, false, reason);
    fail_waiting(ch, attempt, reason);
}

static void use_addresses(struct rpc_channel *ch, const char *addresses);

/*
 * The timer ch->fail has two uses, which never overlap. During a DNS lookup it
 * is the lookup's timeout: the attempt then continues with the last known
 * addresses, or fails if there are none. Otherwise the attempt has already
 * failed, and fail_soon() has only deferred the report. In both cases
 * fail_reason was set together with the timer.
 */
static void on_fail(struct timer *t)
{
    struct rpc_channel *ch = CONTAINER_OF(t, struct rpc_channel, fail);
    const char *known = dns_cache_find(ch->loop->dns_cache, ch->config.address);

    resolve_cancel(&ch->lookup); /* stop waiting; the lookup itself continues */
    if (ch->resolving && known != nullptr) {
        ch->unresolved = true;
        use_addresses(ch, known);
        return;
    }
    ch->resolving = false;
    ch->has_unknown_ca = false;
    fail_attempt(ch, ch->fail_reason);
}

/*
 * Fail the attempt with fail_reason after wait_ms. Even 0 ms uses the timer,
 * because on_close must not be called from inside rpc_call_start().
 */
static void fail_soon(struct rpc_channel *ch, uint64_t wait_ms)
{
    timer_set(ch->loop->h2.base, &ch->fail, clock_ms() + wait_ms);
}

/* Stop using the current connection for new calls; its open calls continue. */
static void retire(struct rpc_channel *ch, const char *reason)
{
    ch->current = nullptr;
    ch->up = false;
    report_state(ch, false, reason);
}

static void on_up(struct h2 *h2)
{
    struct channel_connection *connection = h2_owner(h2);
    struct rpc_channel *ch = connection->channel;

    if (ch->current != connection) {
        return;
    }
    ch->has_peer_key =
        h2_tls(h2) != nullptr && tls_peer_key(h2_tls(h2), ch->peer_key);
    if (!ch->up) {
        ch->up = true;
        report_state(ch, true, nullptr);
    }
    pump(ch);
}

static void connect_if_needed(struct rpc_channel *ch);
static bool try_next_address(struct rpc_channel *ch);

static void on_goaway(struct h2 *h2)
{
    struct channel_connection *connection = h2_owner(h2);
    struct rpc_channel *ch = connection->channel;

    if (ch->current != connection) {
        return;
    }
    retire(ch, "the server is closing the connection (GOAWAY)");
    if (!TAILQ_EMPTY(&ch->waiting)) {
        /* The waiting calls were not sent, so they can use a new connection. */
        connect_if_needed(ch);
    }
}

static void on_lost(struct h2 *h2, const char *reason)
{
    struct channel_connection *connection = h2_owner(h2);
    struct rpc_channel *ch = connection->channel;
    bool current = ch->current == connection;

    LIST_REMOVE(connection, link);
    free(connection);
    if (!current) {
        return;
    }
    ch->current = nullptr;
    ch->has_unknown_ca = tls_has_unknown_ca(h2_tls(h2));
    if (tls_is_rejected(h2_tls(h2))) {
        free(ch->rejection);
        ch->rejection = mem_strdup(reason);
    }
    if (ch->up || !try_next_address(ch)) {
        fail_attempt(ch, reason);
    }
}

static const struct h2_events events = {
    .on_header = on_header,
    .on_headers = on_headers,
    .on_data = on_data,
    .on_end = on_end,
    .on_closed = on_closed,
    .on_up = on_up,
    .on_goaway = on_goaway,
    .on_lost = on_lost,
};

void channel_adopt(struct rpc_channel *ch, evutil_socket_t fd)
{
    struct channel_connection *connection = mem_alloc(1, sizeof(*connection));
    const struct rpc_limits *limits = &ch->config.limits;
    char *host = url_host(ch->config.address);
    struct h2_config config = {
        .events = &events,
        .memory = &ch->memory,
        .owner = connection,
        .tls = ch->config.tls,
        .tls_host = host,
        .streams_max = 0, /* the server may not open streams */
        .header_bytes_max = limits->header_bytes_max,
        .has_large_window = limits->has_large_window,
        .ping_interval_ms = limits->ping_interval_ms,
        .ping_timeout_ms = limits->ping_timeout_ms,
        .ping_spacing_ms = limits->ping_spacing_ms,
        .handshake_ms = ch->config.connect_timeout_ms,
        .connected_handshake_ms = ch->config.handshake_timeout_ms,
    };

    connection->channel = ch;
    connection->h2 = h2_new_client(&ch->loop->h2, &config, fd);
    LIST_INSERT_HEAD(&ch->connections, connection, link);
    ch->current = connection;
    free(host);
}

/* Start to connect to the next address. Returns false if none is left. */
static bool try_next_address(struct rpc_channel *ch)
{
    const char *address;

    while ((address = strsep(&ch->next, " ")) != nullptr) {
        evutil_socket_t fd;
        int error = net_connect_numeric(address, &fd);

        if (error == 0) {
            channel_adopt(ch, fd);
            return true;
        }
        snprintf(ch->fail_reason, sizeof(ch->fail_reason), "%s",
                 strerror(error));
    }
    return false;
}

/*
 * Returns a copy of addresses, rotated to begin where the last channel to this
 * name has stopped. A caller may give up on an unresponsive address before the
 * connect timeout, and its next channel must not wait for the same address
 * again.
 */
static char *rotate(const struct rpc_channel *ch, const char *addresses)
{
    const char *untried = dns_cache_find(ch->loop->untried, ch->config.address);
    size_t first_bytes; /* length of the first address in untried */

    if (untried == nullptr) {
        return mem_strdup(addresses);
    }
    first_bytes = strcspn(untried, " ");
    for (const char *space = strchr(addresses, ' '); space != nullptr;
         space = strchr(space + 1, ' ')) {
        const char *rest = space + 1;

        if (strncmp(rest, untried, first_bytes) == 0) {
            return mem_printf("%s %.*s", rest, (int)(space - addresses),
                              addresses);
        }
    }
    return mem_strdup(addresses);
}

static void use_addresses(struct rpc_channel *ch, const char *addresses)
{
    ch->resolving = false;
    forget_addresses(ch);
    ch->addresses = rotate(ch, addresses);
    ch->next = ch->addresses;
    if (!try_next_address(ch)) {
        fail_soon(ch, 0);
    }
}

static void on_resolved(struct resolve_waiter *w, bool resolved)
{
    struct rpc_channel *ch = CONTAINER_OF(w, struct rpc_channel, lookup);
    const char *known = dns_cache_find(ch->loop->dns_cache, ch->config.address);

    timer_cancel(&ch->fail);
    if (known != nullptr) {
        ch->unresolved = !resolved;
        use_addresses(ch, known);
    } else {
        snprintf(ch->fail_reason, sizeof(ch->fail_reason), "DNS lookup failed");
        fail_soon(ch, 0);
    }
}

static void look_up(struct rpc_channel *ch)
{
    struct rpc_loop *l = ch->loop;

    ch->resolving = true;
    snprintf(ch->fail_reason, sizeof(ch->fail_reason), NO_DNS_RESPONSE);
    if (!resolve_wait(l, ch->config.address, &ch->lookup)) {
        snprintf(ch->fail_reason, sizeof(ch->fail_reason),
                 "cannot start the DNS lookup");
        fail_soon(ch, 0);
    } else if (dns_cache_find(l->dns_cache, ch->config.address) != nullptr) {
        timer_set(l->h2.base, &ch->fail,
                  ch->lookup.started_ms + KNOWN_ADDRESS_MS);
    } else if (ch->config.connect_timeout_ms > 0) {
        fail_soon(ch, ch->config.connect_timeout_ms);
    }
}

static void connect_if_needed(struct rpc_channel *ch)
{
    struct addrinfo *ai;
    int error;

    if (ch->freeing || ch->current != nullptr || ch->resolving ||
        ch->fail.is_set) {
        return; /* connecting already, or a failure is still to be reported */
    }
    error = net_resolve(ch->config.address, NET_NUMERIC, &ai);
    net_free(ai);
    if (error == 0) {
        use_addresses(ch, ch->config.address);
    } else if (error == EADDRNOTAVAIL) {
        look_up(ch);
    } else {
        snprintf(ch->fail_reason, sizeof(ch->fail_reason),
                 "invalid address: %s", strerror(error));
        fail_soon(ch, 0);
    }
}

/* Send waiting calls, as many as the server's limit allows. */
static void pump(struct rpc_channel *ch)
{
    struct rpc_call *c;

    while (ch->up && !ch->freeing &&
           (c = TAILQ_FIRST(&ch->waiting)) != nullptr &&
           h2_can_open_stream(ch->current->h2)) {
        if (send_request(c, ch->current->h2)) {
            TAILQ_REMOVE(&ch->waiting, c, link);
            call_set_state(c, CALL_SENT);
            continue;
        }
        h2_drain(ch->current->h2); /* the server has no reason to close it */
        retire(ch, "the connection has used up its stream IDs");
        connect_if_needed(ch);
    }
}

/* ---- the channel --------------------------------------------------------- */

struct rpc_channel *rpc_channel_new(struct rpc_loop *l,
                                    const struct rpc_channel_config *config)
{
    struct rpc_channel *ch = mem_alloc(1, sizeof(*ch));

    ch->loop = l;
    ch->memory.max = SIZE_MAX / 2;
    ch->config = *config;
    ch->config.address = mem_strdup(config->address);
    ch->fail.fire = on_fail;
    ch->lookup.done = on_resolved;
    LIST_INIT(&ch->connections);
    TAILQ_INIT(&ch->waiting);
    return ch;
}

void rpc_channel_free(struct rpc_channel *ch)
{
    struct channel_connection *connection;

    if (ch == nullptr) {
        return;
    }
    if (ch->next != nullptr) {
        dns_cache_set(ch->loop->untried, ch->config.address, ch->next);
    }
    ch->freeing = true;
    ch->up = false;
    while ((connection = LIST_FIRST(&ch->connections)) != nullptr) {
        h2_free(connection->h2);
        LIST_REMOVE(connection, link);
        free(connection);
    }
    fail_waiting(ch, UINT64_MAX, "the channel was closed");
    timer_cancel(&ch->fail);
    resolve_cancel(&ch->lookup);
    forget_addresses(ch);
    free((char *)(uintptr_t)ch->config.address);
    free(ch->rejection);
    free(ch);
}

bool rpc_channel_is_up(const struct rpc_channel *ch)
{
    return ch->up;
}

bool rpc_channel_has_unknown_ca(const struct rpc_channel *ch)
{
    return ch->has_unknown_ca;
}

const char *rpc_channel_rejection(const struct rpc_channel *ch)
{
    return ch->rejection;
}

bool rpc_channel_peer_key(const struct rpc_channel *ch, uint8_t hash[32])
{
    if (ch->has_peer_key) {
        memcpy(hash, ch->peer_key, sizeof(ch->peer_key));
    }
    return ch->has_peer_key;
}

uint64_t rpc_channel_idle_ms(const struct rpc_channel *ch)
{
    return ch->current != nullptr ? h2_idle_ms(ch->current->h2) : 0;
}

uint64_t rpc_channel_round_trip_us(struct rpc_channel *ch)
{
    return ch->up ? h2_round_trip_us(ch->current->h2) : 0;
}

static void copy_metadata(struct rpc_call *c, const struct rpc_metadata *from,
                          size_t n)
{
    struct arena *a = &c->arena;

    c->client.n_metadata = n;
    c->client.metadata = arena_alloc(a, n * sizeof(*c->client.metadata));
    for (size_t i = 0; i < n; i++) {
        struct slice name = slice_of_text(from[i].name), value = from[i].value;
        struct h2_header *h = &c->client.metadata[i];

        h->name = arena_copy_slice(a, name);
        if (name.size > 4 &&
            memcmp(name.data + name.size - 4, "-bin", 4) == 0) {
            char *text = arena_alloc(a, BASE64_BYTES(value.size));

            h->value.size = base64_encode(text, value.data, value.size);
            h->value.data = (const uint8_t *)text;
        } else {
            h->value = arena_copy_slice(a, value);
        }
    }
}

static void reject_size(struct rpc_call *c, size_t size)
{
    rpc_call_abort(
        c, GRPC_RESOURCE_EXHAUSTED,
        arena_printf(&c->arena,
                     "the response exceeds the maximum size (%zu vs. %zu)",
                     size, c->message_bytes_max));
}

static void on_deadline(struct rpc_call *c)
{
    rpc_call_abort(c, GRPC_DEADLINE_EXCEEDED,
                   c->state == CALL_WAITING && c->client.channel->resolving
                       ? "context deadline exceeded: " NO_DNS_RESPONSE
                       : "context deadline exceeded");
}

static const struct call_side side = {
    .deliver = deliver,
    .reject_size = reject_size,
    .abort = abort_call,
    .on_deadline = on_deadline,
};

struct rpc_call *rpc_call_start(struct rpc_channel *ch, const char *path,
                                const ProtobufCMessageDescriptor *response,
                                const struct rpc_metadata *metadata,
                                size_t n_metadata, uint64_t timeout_ms,
                                const struct rpc_call_events *call_events,
                                void *context)
{
    struct rpc_call *c = call_new(ch->loop, &side);

    c->client.channel = ch;
    c->client.path = path;
    c->receives = response;
    c->message_bytes_max = ch->config.limits.message_bytes_max;
    c->client.events = call_events;
    c->context = context;
    c->client.grpc_status = -1;
    if (n_metadata > 0) {
        copy_metadata(c, metadata, n_metadata);
    }
    if (timeout_ms > 0) {
        call_set_deadline(c, clock_ms() + timeout_ms);
    }
    wait_in(ch, c);
    connect_if_needed(ch);
    pump(ch);
    return c;
}

void rpc_call_half_close(struct rpc_call *c)
{
    ASSERT(c->client.channel != nullptr);
    if (!call_has_ended(c)) {
        h2_stream_end(&c->stream, nullptr, 0);
    }
}
