/*
 * h2.c - an HTTP/2 connection on a non-blocking socket: handshake, input,
 * keepalive, close.
 *
 *   server: [HANDSHAKE ->] PREFACE --HTTP/2 preface--> OPEN ---> gone
 *                             |------HTTP/1 request--> OPEN, with http1
 *                             `------the same, if config.http1 is NULL-->
 *                                                      LINGER -> gone
 *   client: CONNECTING --connected--> [HANDSHAKE ->] OPEN ---> gone
 *
 * CONNECTING  connect() is under way; there is no session
 * HANDSHAKE   the TLS handshake, if config.tls is set; there is no session
 * PREFACE     the client's preface has not arrived; there is no session
 * OPEN        there is a session; a client is up after the server's SETTINGS
 * LINGER      our side is closed; the peer's input is discarded
 *
 * When the socket is readable it is read once, into the loop's buffer, and
 * nghttp2 passes the input to the owner. Output is taken from nghttp2 into
 * another buffer of the loop, and written immediately. What the socket does not
 * accept stays in rest, and no more is taken from nghttp2 until rest is
 * written. So unsent data stays in the streams, and control frames do not wait
 * behind bulk data.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "proto/h2/internal.h"

/* The limits are checked after each slice of input of this size. */
#define SLICE_BYTES ((size_t)16 << 10)
/*
 * The slices of a throttled connection are small, because with header
 * compression a request of 13 bytes can require a signature check.
 */
#define THROTTLED_SLICE_BYTES ((size_t)64)
/*
 * A connection is not read while it holds more than this many bytes of
 * pipelined requests. After HELD_MS, http1.c drops them and reads again.
 */
#define HELD_BYTES_MAX ((size_t)64 << 10)
#define HELD_MS 1000

#define TLS_FIRST_BYTE 0x16 /* the first byte of a TLS handshake */

static const uint8_t preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
#define PREFACE_BYTES (sizeof(preface) - 1)

static const char http1_answer[] =
    "HTTP/1.1 400 Bad Request\r\n"
    "Content-Type: text/plain\r\n"
    "Content-Length: 46\r\n"
    "Connection: close\r\n"
    "\r\n"
    "This port speaks gRPC (HTTP/2 in clear text).\n";

/* ---- connections --------------------------------------------------------- */

/* reason is NULL unless the connection has failed. */
static void release(struct h2 *c, const char *reason)
{
    struct h2_stream *s;

    if (c->state != H2_CONNECTING) {
        h2_shut_down_tls(c);
    }
    timer_cancel(&c->timer);
    c->draining = true;
    while ((s = TAILQ_FIRST(&c->streams)) != nullptr) {
        s->loss = reason;
        h2_close_stream(s, H2_LOST);
    }
    if (c->queue != nullptr) {
        TAILQ_REMOVE(c->queue, c, queue_link);
    }
    h2_stop_waiting(c);
    TAILQ_REMOVE(&c->loop->all, c, loop_link);
    event_free(c->readable);
    event_free(c->writable);
    nghttp2_session_del(c->session);
    if (c->http1 != nullptr) {
        c->config.http1->close(c);
    }
    h2_release_rest(c);
    buffer_release(&c->held);
    budget_set_charge(c->config.memory, &c->charged, 0);
    evutil_closesocket(c->fd);
}

void h2_fail(struct h2 *c, const char *reason)
{
    if (c->tls != nullptr && tls_error(c->tls) != nullptr) {
        /*
         * Report the TLS error, because the caller's reason is only its
         * consequence.
         */
        reason = tls_error(c->tls);
    }
    /*
     * Discard unsent output, because no budget would account for what a closed
     * socket keeps.
     */
    if (c->config.charges_socket && !c->draining && net_has_unsent(c->fd)) {
        net_discard_at_close(c->fd);
    }
    release(c, reason);
    c->config.events->on_lost(c, reason);
    tls_session_free(c->tls);
    free(c);
}

void h2_free(struct h2 *c)
{
    release(c, nullptr);
    tls_session_free(c->tls);
    free(c);
}

/*
 * Write the session's pending frames, such as GOAWAY, if the socket accepts
 * them immediately.
 */
static void send_pending(struct h2 *c)
{
    if (c->rest.size == 0) {
        ssize_t n = h2_gather(c, c->loop->write_buffer, WRITE_BYTES);

        if (n > 0) {
            (void)h2_write(c, c->loop->write_buffer, (size_t)n);
        }
    }
}

void h2_evict(struct h2 *c)
{
    if (c->session != nullptr) {
        (void)nghttp2_session_terminate_session(c->session, NGHTTP2_NO_ERROR);
        send_pending(c);
    }
    h2_fail(c, "connection closed to make room for another client");
}

/* Does data start like an HTTP/1 method? */
static bool looks_like_http1(const uint8_t *data, size_t size)
{
    size_t i = 0;

    while (i < size && data[i] >= 'A' && data[i] <= 'Z') {
        i++;
    }
    return i > 0 && (i == size || data[i] == ' ');
}

/* ---- input --------------------------------------------------------------- */

/*
 * Keep input for later. If the input exceeds the connection's memory budget,
 * close the connection. Only a faulty client sends that much without reading
 * responses, so the client gets no error message.
 */
static void keep_input(struct h2 *c, const uint8_t *data, size_t size)
{
    buffer_append(&c->held, data, size);
    h2_update_charge(c);
    /*
     * A congested connection is not closed for its input: only few connections
     * can be congested, and each keeps little input.
     */
    if (size > 0 && !h2_is_congested(c) &&
        !budget_allows(c->config.memory, 1)) {
        c->close_reason = "too many pending requests on this connection";
        h2_mark_dirty(c);
    }
}

/* Keep input until the queued responses are written. */
static void hold_input(struct h2 *c, const uint8_t *data, size_t size)
{
    keep_input(c, data, size);
    c->paused = true;
    event_del(c->readable);
    h2_mark_dirty(c);
}

static bool is_throttled(const struct h2 *c)
{
    return c->config.throttle != nullptr || c->is_costly;
}

/*
 * Pass input to nghttp2 in slices, and check the limits between them. Otherwise
 * many small requests in one read could queue many large responses. Returns
 * false if the connection is lost.
 */
static bool feed(struct h2 *c, const uint8_t *data, size_t size)
{
    while (size > 0) {
        size_t slice_max =
            is_throttled(c) ? THROTTLED_SLICE_BYTES : SLICE_BYTES;
        size_t slice = MIN(size, slice_max);
        ssize_t n;

        if (c->server && !c->window_blocked && h2_is_backed_up(c)) {
            hold_input(c, data, size);
            break;
        }
        c->loop->busy = true;
        n = h2_feed_session(c, data, slice);
        c->loop->busy = false;
        if (n < 0) {
            send_pending(c);
            h2_fail(c, nghttp2_strerror((int)n));
            return false;
        }
        data += slice;
        size -= slice;
        if (size > 0 && is_throttled(c) && h2_is_turn_over(c->loop)) {
            buffer_append(&c->held, data, size);
            h2_wait_for_turn(c);
            break;
        }
    }
    if (nghttp2_session_want_write(c->session) ||
        !nghttp2_session_want_read(c->session)) {
        h2_mark_dirty(c);
    }
    h2_update_charge(c);
    return true;
}

/* Pass input to the HTTP/1 parser. Unused bytes are pipelined requests. */
static void feed_http1(struct h2 *c, const uint8_t *data, size_t size)
{
    size_t n;

    c->loop->busy = true;
    n = c->config.http1->receive(c, data, size);
    c->loop->busy = false;
    keep_input(c, data + n, size - n);
    if (c->held.size > HELD_BYTES_MAX) {
        event_del(c->readable); /* stop reading until the response was sent */
        timer_set(c->loop->base, &c->timer, clock_ms() + HELD_MS);
    }
    h2_mark_dirty(c);
}

/*
 * Switch to HTTP/1. `seen` bytes of the request arrived before data, and were
 * equal to the start of the HTTP/2 preface.
 */
static void receive_http1(struct h2 *c, size_t seen, const uint8_t *data,
                          size_t size)
{
    if (c->config.http1 == nullptr) {
        (void)h2_write(c, (const uint8_t *)http1_answer,
                       sizeof(http1_answer) - 1);
        h2_linger(c);
        return;
    }
    c->state = H2_OPEN;
    c->config.http1->open(c);
    feed_http1(c, preface, seen);
    feed_http1(c, data, size);
}

/*
 * Check the first bytes of a client. The session is created only after the
 * whole preface, so until then the connection needs almost no memory.
 */
static void receive_first(struct h2 *c, const uint8_t *data, size_t size)
{
    size_t seen = c->preface_seen;
    size_t n = PREFACE_BYTES - seen;

    n = MIN(n, size);
    if (c->config.is_http1_only || memcmp(data, &preface[seen], n) != 0) {
        if (seen > 0 || looks_like_http1(data, size)) {
            receive_http1(c, seen, data, size);
        } else if (data[0] == TLS_FIRST_BYTE) {
            /*
             * Respond in plaintext, so that the client reports that the port
             * does not use TLS.
             */
            (void)h2_write(c, (const uint8_t *)http1_answer,
                           sizeof(http1_answer) - 1);
            c->rejected = true;
            h2_fail(c, "the client uses TLS, but this port does not; connect "
                       "with http://");
        } else {
            h2_fail(c, "the client does not speak HTTP/2");
        }
        return;
    }
    c->preface_seen += n;
    if (c->preface_seen == PREFACE_BYTES) {
        h2_open_session(c);
        h2_start_keepalive(c);
        (void)feed(c, data + n, size - n);
    }
}

static void feed_held(struct h2 *c)
{
    struct buffer held = c->held;

    c->held = (struct buffer){.memory = held.memory};
    if (c->http1 != nullptr) {
        feed_http1(c, held.data, held.size);
    } else {
        (void)feed(c, held.data, held.size);
    }
    buffer_release(&held);
}

/*
 * Continue after a read during the TLS handshake; if !ok, errno has the error.
 * Returns false if the handshake is not complete, or c was lost. After a TLS
 * error a server lingers, so that its alert reaches the client.
 */
static bool continue_handshake(struct h2 *c, bool ok)
{
    if (!ok && errno == EPROTO && c->server) {
        h2_linger(c);
    } else if (!ok) {
        /*
         * A health check that only connects and closes does not count as
         * rejected.
         */
        c->rejected = tls_has_begun(c->tls);
        h2_fail(c,
                errno != 0
                    ? strerror(errno)
                    : "connection closed by the peer during the TLS handshake");
    } else if (tls_is_open(c->tls) && c->server) {
        c->state = H2_PREFACE;
        return true;
    } else if (tls_is_open(c->tls)) {
        h2_open_session(c);
        return true;
    }
    return false;
}

/* Explains why a client has received this HTTP/1 response. */
static const char *explain_http1(const struct h2 *c, const uint8_t *data,
                                 size_t size)
{
    if (c->tls != nullptr) {
        return "the server does not speak HTTP/2";
    }
    if (memmem(data, size, TLS_PEER_PORT_ERROR, strlen(TLS_PEER_PORT_ERROR)) !=
        nullptr) {
        return TLS_PEER_PORT_ERROR;
    }
    return "the server does not speak HTTP/2 without TLS; check the port, or "
           "try https://";
}

/*
 * Read the socket once, and pass the input on. This may free c.
 *
 * One read can complete the TLS handshake and also return data, so all states
 * share this function. Its steps are in this order:
 *
 * 1. Input that was held back earlier is passed on instead of reading more.
 * 2. If the TLS handshake is still incomplete after the read, that is all.
 * 3. The end of the input closes the connection, unless there is output that a
 *    lingering peer or an HTTP/1 client may still read.
 * 4. Data goes to the HTTP/1 parser or to nghttp2. On a server, the first
 *    bytes decide between the two, in receive_first(). A lingering connection
 *    drops its data.
 */
static void read_input(struct h2 *c)
{
    uint8_t *data = c->loop->read_buffer;
    bool is_end_of_input;
    ssize_t n;

    if (c->held.size > 0 && c->state == H2_OPEN &&
        (c->http1 == nullptr || TAILQ_EMPTY(&c->streams))) {
        feed_held(c);
        return;
    }
    n = h2_read(c);
    is_end_of_input = n < 0 && errno == 0;
    if (n >= 0) {
        h2_update_charge(c);
    } else if (is_end_of_input && c->state == H2_LINGER &&
               net_has_unsent(c->fd)) {
        event_del(c->readable); /* the peer may read until the timer fires */
        return;
    }
    if (c->state == H2_HANDSHAKE && !continue_handshake(c, n >= 0)) {
        return;
    }
    if (is_end_of_input && c->http1 != nullptr && c->state == H2_OPEN &&
        c->config.http1->end_input(c)) {
        return;
    }
    if (n < 0) {
        h2_fail(c,
                errno != 0 ? strerror(errno) : "connection closed by the peer");
        return;
    }
    if (n == 0) {
        return;
    }
    c->active_ms = clock_ms();
    c->ping_pending = false;
    if (c->pinged) {
        c->pinged = false;
        h2_start_keepalive(c);
    }
    if (c->http1 != nullptr && c->state == H2_OPEN) {
        feed_http1(c, data, (size_t)n);
    } else if (!c->server && !c->up && n >= 5 &&
               memcmp(data, "HTTP/", 5) == 0) {
        h2_fail(c, explain_http1(c, data, (size_t)n));
    } else if (c->state == H2_OPEN) {
        (void)feed(c, data, (size_t)n);
    } else if (c->state == H2_PREFACE) {
        receive_first(c, data, (size_t)n);
    }
}

/* Call handle(c), which may free c, and then the owner's hook. */
static void handle_input(struct h2 *c, void (*handle)(struct h2 *c))
{
    struct h2_hook after_io = c->config.after_io;

    handle(c);
    if (after_io.call != nullptr) {
        after_io.call(after_io.context);
    }
}

void h2_take_turn(struct h2 *c)
{
    struct h2_loop *l = c->loop;

    ASSERT(c->turn_queue == nullptr);
    h2_begin_turn(l);
    handle_input(c, read_input);
    h2_end_turn(l);
}

static void on_readable(evutil_socket_t fd, short what, void *context)
{
    struct h2 *c = context;

    (void)fd;
    (void)what;
    if (!h2_needs_turn(c)) {
        handle_input(c, read_input);
    } else if (h2_may_begin_turn(c->loop)) {
        h2_take_turn(c);
    } else {
        handle_input(c, h2_wait_for_turn);
    }
}

static void finish_connect(struct h2 *c)
{
    int error = 0;
    socklen_t size = sizeof(error);

    if (getsockopt(c->fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0) {
        error = errno;
    }
    if (error != 0) {
        h2_fail(c, strerror(error));
        return;
    }
    if (c->config.connected_handshake_ms > 0) {
        timer_set(c->loop->base, &c->timer,
                  clock_ms() + c->config.connected_handshake_ms);
    }
    event_add(c->readable, nullptr);
    if (c->tls != nullptr) {
        c->state = H2_HANDSHAKE;
        /* The client sends the first message of the handshake. */
        h2_mark_dirty(c);
    } else {
        h2_open_session(c);
    }
}

static void on_writable(evutil_socket_t fd, short what, void *context)
{
    struct h2 *c = context;

    (void)fd;
    (void)what;
    c->write_armed = false;
    if (c->state == H2_CONNECTING) {
        finish_connect(c);
        return;
    }
    if (c->rest.size == 0) {
        h2_mark_dirty(c);
        return;
    }
    if (!h2_write_rest(c)) {
        h2_fail(c, strerror(errno));
    }
}

static bool allows_any_pings(const struct h2 *c)
{
    const struct h2_stream *s = TAILQ_FIRST(&c->streams);

    while (s != nullptr && !s->allows_any_pings) {
        s = TAILQ_NEXT(s, link);
    }
    return s != nullptr;
}

/* The handshake has timed out, or it is time for a ping or its timeout. */
static void on_timer(struct timer *t)
{
    struct h2 *c = CONTAINER_OF(t, struct h2, timer);
    uint64_t now = clock_ms();
    uint64_t idle_ms = now - c->active_ms;

    if (c->state != H2_OPEN || (!c->server && !c->up)) {
        c->rejected = c->rejected || c->state == H2_HANDSHAKE;
        h2_fail(c, "the handshake timed out");
        return;
    }
    if (c->http1 != nullptr) {
        c->config.http1->on_timer(c);
        return;
    }
    if (c->goaway == H2_GOAWAY_NOTICE) {
        h2_finish_drain(c);
        h2_mark_dirty(c);
    }
    if (c->config.ping_interval_ms == 0 ||
        idle_ms < c->config.ping_interval_ms) {
        h2_start_keepalive(c);
        return;
    }
    if (c->pinged) {
        h2_fail(c, "keepalive ping timed out");
        return;
    }
    if (!c->server && c->n_streams == 0) {
        /*
         * Send no ping without a call, because gRPC servers treat that as an
         * attack. h2_request() starts the pings again.
         */
        return;
    }
    if (now < c->spaced_until_ms && !allows_any_pings(c)) {
        timer_set(c->loop->base, &c->timer, c->spaced_until_ms);
        return;
    }
    c->spaced_until_ms = now + c->config.ping_spacing_ms;
    c->pinged = true;
    (void)nghttp2_submit_ping(c->session, NGHTTP2_FLAG_NONE, nullptr);
    h2_mark_dirty(c);
    timer_set(c->loop->base, &c->timer, now + c->config.ping_timeout_ms);
}

/* ---- connections of both sides ------------------------------------------- */

static struct h2 *new_connection(struct h2_loop *l,
                                 const struct h2_config *config,
                                 evutil_socket_t fd)
{
    struct h2 *c = mem_alloc(1, sizeof(*c));

    c->loop = l;
    c->config = *config;
    c->fd = fd;
    buffer_charge_to(&c->rest, config->memory);
    buffer_charge_to(&c->held, config->memory);
    c->active_ms = clock_ms();
    c->timer.fire = on_timer;
    TAILQ_INIT(&c->streams);
    TAILQ_INSERT_TAIL(&l->all, c, loop_link);
    c->readable = event_new(l->base, fd, EV_READ | EV_PERSIST, on_readable, c);
    c->writable = event_new(l->base, fd, EV_WRITE, on_writable, c);
    if (c->readable == nullptr || c->writable == nullptr) {
        abort();
    }
    if (config->handshake_ms > 0) {
        timer_set(l->base, &c->timer, c->active_ms + config->handshake_ms);
    }
    h2_update_charge(c);
    return c;
}

struct h2 *h2_new_server(struct h2_loop *l, const struct h2_config *config,
                         evutil_socket_t fd)
{
    struct h2 *c = new_connection(l, config, fd);

    c->server = true;
    c->state = H2_PREFACE;
    if (config->tls != nullptr) {
        c->state = H2_HANDSHAKE;
        c->tls = tls_accept(config->tls);
        h2_update_charge(c);
    }
    event_add(c->readable, nullptr);
    return c;
}

struct h2 *h2_new_client(struct h2_loop *l, const struct h2_config *config,
                         evutil_socket_t fd)
{
    struct h2 *c = new_connection(l, config, fd);

    c->state = H2_CONNECTING;
    if (config->tls != nullptr) {
        c->tls = tls_connect(config->tls, config->tls_host);
        c->close_reason = tls_error(c->tls);
    }
    h2_arm_write(c);
    return c;
}

void *h2_owner(const struct h2 *c)
{
    return c->config.owner;
}

const struct tls_session *h2_tls(const struct h2 *c)
{
    return c->tls;
}

bool h2_is_rejected(const struct h2 *c)
{
    return c->rejected || (c->tls != nullptr && tls_error(c->tls) != nullptr);
}

bool h2_is_http1(const struct h2 *c)
{
    return c->http1 != nullptr;
}
