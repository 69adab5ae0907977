/*
 * h2.c - an HTTP/2 connection on a non-blocking socket: handshake, input,
 * keepalive, close. Output: out.c. Streams: stream.c. nghttp2: session.c.
 *
 *   server: [HANDSHAKE ->] PREFACE --24 right bytes--> OPEN ---> gone
 *                             |------HTTP/1 request--> OPEN, with http1
 *                             `------the same, if config.http1 is NULL-->
 *                                                      LINGER -> gone
 *   client: CONNECTING --connected--> [HANDSHAKE ->] OPEN ---> gone
 *
 * CONNECTING  connect() is under way; there is no session
 * HANDSHAKE   that of TLS, if config.tls is set; there is no session
 * PREFACE     the client's preface has not arrived; there is no session
 * OPEN        there is a session; a client is up after the server's SETTINGS
 * LINGER      our side is closed; the peer's input is discarded
 *
 * When the socket is readable it is read once, into the loop's buffer, and
 * nghttp2 passes the input to the owner. Output is taken from nghttp2 into
 * another buffer of the loop, and written at once. What the socket does not
 * accept stays in rest, and no more is taken from nghttp2 until rest is
 * written. So unsent data stays in the streams, and control frames do not wait
 * for much data.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "proto/h2/internal.h"

/* Of input between checks of the limits. */
#define SLICE_BYTES ((size_t)16 << 10)
/* Is read from each connection in each round, whatever the others send. */
#define OWN_READ_BYTES ((size_t)4 << 10)
/* Of one client in a round: about a thousand small requests. */
#define CLIENT_READ_BYTES ((size_t)32 << 10)
/* For TLS handshakes in one round. */
#define HANDSHAKES_US 3000
#define TLS_BYTES ((size_t)24 << 10) /* of a session, about */
/* Less may wait for the connection's window. */
#define STALLED_BYTES ((size_t)16 << 10)
/* Of pipelined HTTP/1 requests; then the connection is not read. */
#define HELD_BYTES_MAX ((size_t)64 << 10)

#define TLS_FIRST_BYTE 0x16 /* of a handshake */

static const uint8_t preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
#define PREFACE_BYTES (sizeof(preface) - 1)

static const char http1_answer[] =
    "HTTP/1.1 400 Bad Request\r\n"
    "Content-Type: text/plain\r\n"
    "Content-Length: 46\r\n"
    "Connection: close\r\n"
    "\r\n"
    "This port speaks gRPC (HTTP/2 in clear text).\n";

/* ---- the socket ---------------------------------------------------------- */

/*
 * One full read can be thousands of requests. If hundreds of clients got one in
 * each round, heartbeats and small requests would wait for seconds. So clients
 * that send much divide one read among them. The rest stays in their sockets.
 */
static size_t read_bytes_max(const struct h2 *c)
{
    const struct h2_loop *l = c->loop;
    size_t n = l->n_bulk_readers < l->n_bulk_readers_before
                   ? l->n_bulk_readers_before
                   : l->n_bulk_readers + 1;
    size_t share = READ_BYTES / n;

    if (!c->config.shares_input) {
        return READ_BYTES;
    }
    share = share < CLIENT_READ_BYTES ? share : CLIENT_READ_BYTES;
    return share > OWN_READ_BYTES ? share : OWN_READ_BYTES;
}

/* Bytes read; 0: none now; -1: errno has the error, or 0 if the peer closed. */
static ssize_t socket_read(struct h2 *c, uint8_t *data)
{
    ssize_t n;

    do {
        n = recv(c->fd, data, read_bytes_max(c), 0);
    } while (n < 0 && errno == EINTR);
    if (n > 0) {
        c->config.traffic->received += (uint64_t)n;
        c->loop->n_bulk_readers +=
            c->config.shares_input && (size_t)n >= OWN_READ_BYTES;
        return n;
    }
    if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) {
        return 0;
    }
    if (n == 0) {
        errno = 0;
    }
    return -1;
}

/* The same with TLS. Its buffers are those of the loop. */
static ssize_t tls_socket_read(struct h2 *c)
{
    ssize_t n;

    if (tls_is_ended(c->tls)) {
        errno = 0;
        return -1;
    }
    n = socket_read(c, c->loop->tls_buffer);
    if (n <= 0) {
        return n;
    }
    n = tls_decrypt(c->tls, c->loop->tls_buffer, (size_t)n,
                    c->loop->read_buffer);
    if (tls_has_output(c->tls)) {
        h2_mark_dirty(c);
    }
    if (tls_is_ended(c->tls)) {
        event_active(c->readable, EV_READ, 0);
    }
    errno = EPROTO;
    return n;
}

/*
 * A handshake costs a server up to several milliseconds, and a client that
 * repeats its first message nothing. So a round has a limited time for
 * handshakes. The input of further ones stays in their sockets.
 */
static ssize_t handshake_read(struct h2 *c)
{
    uint64_t *used_us = &c->loop->handshakes_us[c->config.shares_input];
    uint64_t start_us;
    ssize_t n;
    int error;

    if (*used_us >= HANDSHAKES_US) {
        return 0;
    }
    start_us = clock_us();
    n = tls_socket_read(c);
    error = errno;
    *used_us += clock_us() - start_us;
    errno = error;
    return n;
}

/* Into the loop's read_buffer; returns as socket_read(). */
static ssize_t read_input(struct h2 *c)
{
    if (c->tls == NULL || c->state == H2_LINGER) {
        return socket_read(c, c->loop->read_buffer);
    }
    return c->server && c->state == H2_HANDSHAKE ? handshake_read(c)
                                                 : tls_socket_read(c);
}

ssize_t h2_socket_write(struct h2 *c, const uint8_t *data, size_t size)
{
    ssize_t n;

    do {
        n = send(c->fd, data, size, MSG_NOSIGNAL);
    } while (n < 0 && errno == EINTR);
    if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) {
        return 0;
    }
    if (n > 0) {
        c->config.traffic->sent += (uint64_t)n;
    }
    return n;
}

void h2_resume_input(struct h2 *c)
{
    event_add(c->readable, NULL);
    if (c->held.size > 0 || (c->tls != NULL && tls_is_ended(c->tls))) {
        event_active(c->readable, EV_READ, 0);
    }
}

/* ---- connections --------------------------------------------------------- */

/* Our last bytes, if the socket accepts them at once. */
static void shut_down_tls(struct h2 *c)
{
    if (c->tls != NULL && c->rest.size == 0) {
        tls_shutdown(c->tls);
        if (tls_has_output(c->tls)) {
            (void)h2_write(c, NULL, 0);
        }
    }
}

void h2_count_memory(struct h2 *c)
{
    budget_count(c->config.memory, &c->counted,
                 sizeof(*c) + c->session_bytes + c->held.size + c->rest.size);
}

/* Not as the connection's own: it would leave nothing of BUDGET_OWN_BYTES. */
static void count_tls(struct h2 *c, size_t bytes)
{
    budget_count(c->config.tls_memory, &c->tls_counted, bytes);
}

static void release(struct h2 *c)
{
    struct h2_stream *s;

    if (c->state != H2_CONNECTING) {
        shut_down_tls(c);
    }
    timer_cancel(&c->timer);
    c->draining = true;
    while ((s = TAILQ_FIRST(&c->streams)) != NULL) {
        h2_close_stream(s, H2_LOST);
    }
    if (c->queue != NULL) {
        TAILQ_REMOVE(c->queue, c, queue_link);
    }
    event_free(c->readable);
    event_free(c->writable);
    nghttp2_session_del(c->session);
    if (c->http1 != NULL) {
        c->config.http1->close(c);
    }
    h2_release_rest(c);
    buffer_release(&c->held);
    budget_count(c->config.memory, &c->counted, 0);
    count_tls(c, 0);
    evutil_closesocket(c->fd);
}

void h2_fail(struct h2 *c, const char *reason)
{
    if (c->tls != NULL && tls_error(c->tls) != NULL) {
        reason = tls_error(c->tls); /* the cause of the other errors */
    }
    release(c);
    c->config.events->on_lost(c, reason);
    tls_session_free(c->tls);
    free(c);
}

void h2_free(struct h2 *c)
{
    release(c);
    tls_session_free(c->tls);
    free(c);
}

/* Write the session's pending frames, such as GOAWAY, if the socket accepts
 * them at once. */
static void send_pending(struct h2 *c)
{
    if (c->rest.size == 0) {
        ssize_t n = h2_gather(c, c->loop->write_buffer);

        if (n > 0) {
            (void)h2_write(c, c->loop->write_buffer, (size_t)n);
        }
    }
}

void h2_evict(struct h2 *c)
{
    if (c->session != NULL) {
        (void)nghttp2_session_terminate_session(c->session, NGHTTP2_NO_ERROR);
        send_pending(c);
    }
    h2_fail(c, "closed to accept another client");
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

void h2_linger(struct h2 *c)
{
    shut_down_tls(c);
    (void)shutdown(c->fd, SHUT_WR);
    c->state = H2_LINGER;
    event_add(c->readable, NULL);
    timer_cancel(&c->timer);
    timer_set(c->loop->base, &c->timer, clock_ms() + c->config.handshake_ms);
}

/* ---- input --------------------------------------------------------------- */

/* Keep input for later. A client sends so much without reading responses only
 * by mistake, so there is no error text. */
static void keep_input(struct h2 *c, const uint8_t *data, size_t size)
{
    buffer_append(&c->held, data, size);
    h2_count_memory(c);
    /* Only few connections can be congested, and each keeps little input. */
    if (size > 0 && !h2_is_congested(c) &&
        !budget_allows(c->config.memory, 1)) {
        c->close_reason = "too many requests wait on this connection";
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

/*
 * Pass input to nghttp2 in slices, and check the limits between them. Otherwise
 * many small requests in one read could queue many large responses. Returns
 * false if the connection is lost.
 */
static bool feed(struct h2 *c, const uint8_t *data, size_t size)
{
    while (size > 0) {
        size_t slice = size < SLICE_BYTES ? size : SLICE_BYTES;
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
    }
    if (nghttp2_session_want_write(c->session) ||
        !nghttp2_session_want_read(c->session)) {
        h2_mark_dirty(c);
    }
    h2_count_memory(c);
    return true;
}

/* The same for HTTP/1. What it does not use yet are further requests. */
static void feed_http1(struct h2 *c, const uint8_t *data, size_t size)
{
    size_t n;

    c->loop->busy = true;
    n = c->config.http1->receive(c, data, size);
    c->loop->busy = false;
    keep_input(c, data + n, size - n);
    if (c->held.size > HELD_BYTES_MAX) {
        event_del(c->readable); /* until the response was sent */
    }
    h2_mark_dirty(c);
}

/* seen: of these bytes were received before, and equal those of the preface. */
static void receive_http1(struct h2 *c, size_t seen, const uint8_t *data,
                          size_t size)
{
    if (c->config.http1 == NULL) {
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

/* Before the preface is complete, the connection needs almost no memory. */
static void receive_first(struct h2 *c, const uint8_t *data, size_t size)
{
    size_t seen = c->preface_seen;
    size_t n = PREFACE_BYTES - seen;

    if (n > size) {
        n = size;
    }
    if (memcmp(data, &preface[seen], n) != 0) {
        if (seen > 0 || looks_like_http1(data, size)) {
            receive_http1(c, seen, data, size);
        } else if (data[0] == TLS_FIRST_BYTE) {
            /* Clients report that this is no TLS. */
            (void)h2_write(c, (const uint8_t *)http1_answer,
                           sizeof(http1_answer) - 1);
            c->rejected = true;
            h2_fail(c, "the client uses TLS, but this port does not: its URL "
                       "must begin with http://");
        } else {
            h2_fail(c, "not HTTP/2");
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

    c->held = (struct buffer){0};
    if (c->http1 != NULL) {
        feed_http1(c, held.data, held.size);
    } else {
        (void)feed(c, held.data, held.size);
    }
    buffer_release(&held);
}

/*
 * More of the TLS handshake was received, or errno has the error. False: it is
 * not complete, or c was lost. The reason of a failure may be on its way to a
 * client, so the connection lingers.
 */
static bool continue_handshake(struct h2 *c, bool ok)
{
    if (!ok && errno == EPROTO && c->server) {
        h2_linger(c);
    } else if (!ok) {
        /* A probe only connects and closes. */
        c->rejected = tls_has_begun(c->tls);
        h2_fail(c, errno != 0 ? strerror(errno)
                              : "closed by the peer during the TLS handshake");
    } else if (tls_is_open(c->tls) && c->server) {
        c->state = H2_PREFACE;
        return true;
    } else if (tls_is_open(c->tls)) {
        h2_open_session(c);
        return true;
    }
    return false;
}

static void on_readable(evutil_socket_t fd, short what, void *context)
{
    struct h2 *c = context;
    uint8_t *data = c->loop->read_buffer;
    ssize_t n;

    (void)fd;
    (void)what;
    if (c->held.size > 0 && c->state == H2_OPEN &&
        (c->http1 == NULL || TAILQ_EMPTY(&c->streams))) {
        feed_held(c);
        return;
    }
    n = read_input(c);
    if (c->state == H2_HANDSHAKE && !continue_handshake(c, n >= 0)) {
        return;
    }
    if (n < 0 && errno == 0 && c->http1 != NULL && c->state == H2_OPEN &&
        c->config.http1->end_input(c)) {
        return;
    }
    if (n < 0) {
        h2_fail(c, errno != 0 ? strerror(errno) : "closed by the peer");
        return;
    }
    if (n == 0) {
        return;
    }
    c->active_ms = clock_ms();
    c->probed = false;
    if (c->pinged) {
        c->pinged = false;
        h2_start_keepalive(c);
    }
    if (c->http1 != NULL && c->state == H2_OPEN) {
        feed_http1(c, data, (size_t)n);
    } else if (!c->server && !c->up && n >= 5 &&
               memcmp(data, "HTTP/", 5) == 0) {
        h2_fail(c, c->tls != NULL ? "the server does not speak HTTP/2"
                                  : "the server does not speak HTTP/2 without "
                                    "TLS: its URL may begin with https://");
    } else if (c->state == H2_OPEN) {
        (void)feed(c, data, (size_t)n);
    } else if (c->state == H2_PREFACE) {
        receive_first(c, data, (size_t)n);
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
    event_add(c->readable, NULL);
    if (c->tls != NULL) {
        c->state = H2_HANDSHAKE;
        h2_mark_dirty(c); /* the client begins */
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

/* The handshake has timed out, or it is time for a ping or its timeout. */
static void on_timer(struct timer *t)
{
    struct h2 *c = (struct h2 *)((char *)t - offsetof(struct h2, timer));
    uint64_t now = clock_ms();
    uint64_t silent_ms = now - c->active_ms;

    if (c->state != H2_OPEN || (!c->server && !c->up)) {
        c->rejected = c->rejected || c->state == H2_HANDSHAKE;
        h2_fail(c, "the handshake timed out");
        return;
    }
    if (c->http1 != NULL) {
        c->config.http1->on_timer(c);
        return;
    }
    if (c->drain_ping) {
        h2_finish_drain(c);
        h2_mark_dirty(c);
    }
    if (c->config.ping_interval_ms == 0 ||
        silent_ms < c->config.ping_interval_ms) {
        h2_start_keepalive(c);
        return;
    }
    if (c->pinged) {
        h2_fail(c, "no response to a ping");
        return;
    }
    if (!c->server && c->n_streams == 0) {
        return; /* gRPC servers treat pings without a call as an attack;
                   h2_request() starts them again */
    }
    c->pinged = true;
    (void)nghttp2_submit_ping(c->session, NGHTTP2_FLAG_NONE, NULL);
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
    c->active_ms = clock_ms();
    c->timer.fire = on_timer;
    TAILQ_INIT(&c->streams);
    c->readable = event_new(l->base, fd, EV_READ | EV_PERSIST, on_readable, c);
    c->writable = event_new(l->base, fd, EV_WRITE, on_writable, c);
    if (c->readable == NULL || c->writable == NULL) {
        abort();
    }
    if (config->handshake_ms > 0) {
        timer_set(l->base, &c->timer, c->active_ms + config->handshake_ms);
    }
    h2_count_memory(c);
    return c;
}

struct h2 *h2_new_server(struct h2_loop *l, const struct h2_config *config,
                         evutil_socket_t fd)
{
    struct h2 *c = new_connection(l, config, fd);

    c->server = true;
    c->state = H2_PREFACE;
    if (config->tls != NULL) {
        c->state = H2_HANDSHAKE;
        c->tls = tls_accept(config->tls);
        count_tls(c, TLS_BYTES);
    }
    event_add(c->readable, NULL);
    return c;
}

struct h2 *h2_new_client(struct h2_loop *l, const struct h2_config *config,
                         evutil_socket_t fd)
{
    struct h2 *c = new_connection(l, config, fd);

    c->state = H2_CONNECTING;
    if (config->tls != NULL) {
        c->tls = tls_connect(config->tls, config->tls_host);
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
    return c->rejected || (c->tls != NULL && tls_error(c->tls) != NULL);
}

bool h2_is_http1(const struct h2 *c)
{
    return c->http1 != NULL;
}

bool h2_is_open(const struct h2 *c)
{
    return c->state == H2_OPEN;
}

uint64_t h2_idle_ms(const struct h2 *c)
{
    return clock_ms() - c->active_ms;
}

bool h2_is_congested(const struct h2 *c)
{
    return c->queued > budget_share_max(c->config.memory) / CONGESTED_PART;
}

bool h2_is_unread(const struct h2 *c)
{
    return c->unread > BUDGET_OWN_BYTES;
}

size_t h2_queued(const struct h2 *c)
{
    return c->queued + c->rest.size;
}

/* Could the connection not hold twice as much? */
static bool is_memory_scarce(const struct h2 *c)
{
    return budget_room(c->config.memory) < c->config.memory->used;
}

bool h2_stream_has_room(const struct h2_stream *s, size_t bytes_max)
{
    const struct h2 *c = s->h2;
    size_t queued = s->out.size - s->out_start;

    return queued < bytes_max && budget_allows(c->config.memory, queued + 1);
}

/* For the peer to read its output. */
static bool has_time_limit(const struct h2_stream *s)
{
    return s->ended || s->is_finite || is_memory_scarce(s->h2);
}

/* Does the client read nothing of a response? TCP has a timeout only for
 * clients whose host does not respond. */
static bool is_http1_stalled(const struct h2 *c)
{
    const struct h2_stream *s = TAILQ_FIRST(&c->streams);

    return c->rest.size > 0 && h2_idle_ms(c) >= c->config.client_timeout_ms &&
           (s == NULL || has_time_limit(s));
}

void h2_reset_stalled(struct h2 *c)
{
    struct h2_stream *s;

    if (c->http1 != NULL) {
        if (is_http1_stalled(c)) {
            c->close_reason = "the client does not read the response";
            h2_mark_dirty(c);
        }
        return;
    }
    if (c->queued == 0 || c->rest.size > 0) {
        return; /* if the socket accepts nothing, TCP has its own timeout */
    }
    TAILQ_FOREACH(s, &c->streams, link)
    {
        if (s->out.size - s->out_start > STALLED_BYTES) {
            if (s->stalled && has_time_limit(s)) {
                h2_stream_reset(s, H2_CANCEL);
            }
            s->stalled = true;
        }
    }
}

void h2_each_stream(const struct h2 *c,
                    void (*each)(void *context, struct h2_stream *s),
                    void *context)
{
    struct h2_stream *s;

    TAILQ_FOREACH(s, &c->streams, link)
    {
        each(context, s);
    }
}

void h2_probe(struct h2 *c)
{
    if (!c->probed) { /* one ping for all calls of the connection */
        c->probed = true;
        (void)nghttp2_submit_ping(c->session, NGHTTP2_FLAG_NONE, NULL);
        h2_mark_dirty(c);
    }
}

bool h2_is_active_since(struct h2 *c, uint64_t ms)
{
    if (c->http1 != NULL) {
        return true; /* it has no pings; but TCP has (net_set_timeout()) */
    }
    h2_probe(c);
    return c->active_ms >= ms;
}

uint64_t h2_round_trip_us(struct h2 *c)
{
    uint64_t us = c->round_trip_us;
    uint8_t sent[8];

    c->round_trip_us = 0;
    c->timed_us = clock_us();
    memcpy(sent, &c->timed_us, sizeof(sent));
    (void)nghttp2_submit_ping(c->session, NGHTTP2_FLAG_NONE, sent);
    h2_mark_dirty(c);
    return us;
}

bool h2_has_room(const struct h2 *c)
{
    return c->n_streams <
           nghttp2_session_get_remote_settings(
               c->session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
}

void h2_drain(struct h2 *c)
{
    if (c->draining) {
        return;
    }
    c->draining = true;
    h2_mark_dirty(c);
    if (c->http1 != NULL) {
        c->config.http1->drain(c);
        return;
    }
    if (c->session == NULL) {
        c->close_reason = "drained";
        return;
    }
    (void)nghttp2_submit_shutdown_notice(c->session);
    (void)nghttp2_submit_ping(c->session, NGHTTP2_FLAG_NONE, NULL);
    c->drain_ping = true;
    timer_set(c->loop->base, &c->timer, clock_ms() + c->config.ping_timeout_ms);
}
