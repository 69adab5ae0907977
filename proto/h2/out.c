/*
 * out.c - output: takes frames from the session and writes them; and stops
 * reading a connection whose peer does not read.
 */
#include <errno.h>
#include <string.h>

#include "proto/h2/internal.h"

/* Written by one flush, beside what is small: about a millisecond. */
#define FLUSH_BYTES ((size_t)1 << 20)
/* That wait in the session: answers without a body are not in queued, but hold
 * their calls. */
#define FRAMES_MAX 1000

static void enqueue(struct h2 *c, struct h2_list *queue)
{
    c->queue = queue;
    TAILQ_INSERT_TAIL(queue, c, queue_link);
}

void h2_mark_dirty(struct h2 *c)
{
    if (c->queue == NULL) {
        enqueue(c, &c->loop->dirty);
    }
}

void h2_stream_yield(struct h2_stream *s)
{
    if (s->h2->queue == NULL) {
        enqueue(s->h2, &s->h2->loop->late);
    }
}

void h2_arm_write(struct h2 *c)
{
    if (!c->write_armed) {
        c->write_armed = true;
        event_add(c->writable, NULL);
    }
}

bool h2_is_backed_up(const struct h2 *c)
{
    return h2_is_congested(c) ||
           (c->session != NULL &&
            nghttp2_session_get_outbound_queue_size(c->session) > FRAMES_MAX);
}

/*
 * Back-pressure. If a limit is exceeded and the socket is full, a server does
 * not read the connection: more requests would only queue more responses. If
 * the socket is not full, the flow control windows are closed. WINDOW_UPDATE
 * frames open them, so we must go on reading; requests are refused when the
 * share is used (window_blocked). A client always reads: if both sides stopped
 * reading, they would wait for ever.
 */
static void update_pause(struct h2 *c)
{
    /* With queue set there is more to write in the next round. */
    bool socket_is_full = c->write_armed || c->queue != NULL;
    bool pause = c->server && socket_is_full && h2_is_backed_up(c);

    c->unread = c->queued;
    c->window_blocked = h2_is_congested(c) && !socket_is_full;
    if (pause == c->paused) {
        return;
    }
    c->paused = pause;
    if (pause) {
        event_del(c->readable);
        return;
    }
    h2_resume_input(c);
}

ssize_t h2_gather(struct h2 *c, uint8_t *out)
{
    size_t n = 0;

    if (c->http1 != NULL) {
        return (ssize_t)c->config.http1->gather(c, out);
    }
    while (c->session != NULL && n < WRITE_BYTES) {
        const uint8_t *data;
        ssize_t size = nghttp2_session_mem_send(c->session, &data);

        if (size < 0) {
            return -1;
        }
        if (size == 0) {
            break;
        }
        ASSERT((size_t)size <= FRAME_BYTES_MAX);
        memcpy(out + n, data, (size_t)size);
        n += (size_t)size;
    }
    return (ssize_t)n;
}

static bool write_or_keep(struct h2 *c, const uint8_t *data, size_t size)
{
    ssize_t n = h2_socket_write(c, data, size);

    if (n < 0) {
        return false;
    }
    if ((size_t)n < size) {
        buffer_append(&c->rest, data + n, size - (size_t)n);
        h2_arm_write(c);
    }
    return true;
}

bool h2_write(struct h2 *c, const uint8_t *data, size_t size)
{
    struct buffer records = {0};
    bool ok;

    if (c->tls == NULL) {
        return write_or_keep(c, data, size);
    }
    tls_encrypt(c->tls, data, size, &records);
    ok = write_or_keep(c, records.data, records.size);
    buffer_release(&records);
    return ok;
}

static bool has_tls_output(const struct h2 *c)
{
    return c->tls != NULL && c->state != H2_CONNECTING &&
           tls_has_output(c->tls);
}

void h2_release_rest(struct h2 *c)
{
    buffer_release(&c->rest);
    c->rest_start = 0;
}

bool h2_write_rest(struct h2 *c)
{
    ssize_t n = h2_socket_write(c, c->rest.data + c->rest_start,
                                c->rest.size - c->rest_start);

    if (n < 0) {
        return false;
    }
    if (n > 0) {
        c->active_ms = clock_ms(); /* a peer that reads is active too */
    }
    c->rest_start += (size_t)n;
    if (c->rest_start < c->rest.size) {
        h2_arm_write(c);
        return true;
    }
    /* This is rare, so the buffer is not kept. */
    h2_release_rest(c);
    h2_mark_dirty(c);
    return true;
}

static bool is_over(const struct h2 *c)
{
    return c->session != NULL && c->rest.size == 0 &&
           !nghttp2_session_want_read(c->session) &&
           !nghttp2_session_want_write(c->session);
}

/* Write once; if there is more, queue the connection again. Returns the bytes
 * written. */
static size_t flush(struct h2 *c)
{
    ssize_t n = 0;

    if (c->close_reason != NULL) {
        h2_fail(c, c->close_reason);
        return 0;
    }
    if (c->rest.size == 0) {
        n = h2_gather(c, c->loop->write_buffer);
        if (n < 0) {
            h2_fail(c, "the HTTP/2 session failed");
            return 0;
        }
        if ((n > 0 || has_tls_output(c)) &&
            !h2_write(c, c->loop->write_buffer, (size_t)n)) {
            h2_fail(c, strerror(errno));
            return 0;
        }
        if ((size_t)n >= WRITE_BYTES && c->rest.size == 0) {
            h2_mark_dirty(c);
        }
    }
    if (c->closing && c->rest.size == 0 && c->state == H2_OPEN) {
        h2_linger(c);
    }
    update_pause(c);
    h2_count_memory(c);
    if (is_over(c)) {
        h2_fail(c, c->draining ? "drained" : "protocol error");
    }
    return (size_t)n;
}

/*
 * Connections with much output take turns until FLUSH_BYTES are written. Then
 * they wait for the next flush, in the same order, and only the others are
 * written.
 */
void h2_loop_flush(struct h2_loop *l)
{
    const struct timeval now = {0, 0};
    size_t written = 0;
    struct h2 *c;

    if (l->busy) {
        return; /* from within a handler */
    }
    l->busy = true;
    l->n_bulk_readers_before = l->n_bulk_readers;
    l->n_bulk_readers = 0;
    memset(l->handshakes_us, 0, sizeof(l->handshakes_us));
    while ((c = TAILQ_FIRST(&l->dirty)) != NULL) {
        TAILQ_REMOVE(&l->dirty, c, queue_link);
        c->queue = NULL;
        if (written >= FLUSH_BYTES && c->queued > WRITE_BYTES) {
            enqueue(c, &l->late);
        } else {
            written += flush(c);
        }
    }
    while ((c = TAILQ_FIRST(&l->late)) != NULL) {
        TAILQ_REMOVE(&l->late, c, queue_link);
        enqueue(c, &l->dirty);
    }
    if (!TAILQ_EMPTY(&l->dirty)) {
        event_add(l->again, &now);
    }
    l->busy = false;
}
