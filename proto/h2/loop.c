/*
 * loop.c - the state that the connections of one thread share, and the flush,
 * which writes their frames, and stops reading a connection whose peer does not
 * read.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "proto/h2/internal.h"

/*
 * One flush writes this many bytes for connections with bulk output. That takes
 * about a millisecond.
 */
#define FLUSH_BYTES ((size_t)1 << 20)
/* After FLUSH_BYTES_MAX, a flush writes only output of up to SMALL_BYTES. */
#define FLUSH_BYTES_MAX (4 * FLUSH_BYTES)
#define SMALL_BYTES ((size_t)4 << 10)
/*
 * One flush makes this many writes for throttled connections. Each message of a
 * JSON stream is a write of its own, however small it is.
 */
#define THROTTLED_WRITES_MAX 256
/*
 * Empty sockets that are being read are measured round-robin, this many at a
 * time. Only segments that arrive out of order can fill them unnoticed.
 */
#define IDLE_SOCKETS 100

/*
 * Backpressure. If a limit is exceeded and the socket is full, a server does
 * not read the connection: more requests would only queue more responses. If
 * the socket is not full, the flow control windows are closed. WINDOW_UPDATE
 * frames open them, so we must keep reading; requests are rejected when the
 * client's share of memory is used up (window_blocked). A client always reads:
 * if both sides stopped reading, they would wait forever.
 */
static void update_pause(struct h2 *c)
{
    /*
     * A connection that still waits for a flush has more to write, so its
     * socket counts as full.
     */
    bool socket_is_full = c->write_armed || c->queue != nullptr;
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

static bool has_tls_output(const struct h2 *c)
{
    return c->tls != nullptr && c->state != H2_CONNECTING &&
           tls_has_output(c->tls);
}

static bool is_over(const struct h2 *c)
{
    return c->session != nullptr && c->rest.size == 0 &&
           !nghttp2_session_want_read(c->session) &&
           !nghttp2_session_want_write(c->session);
}

/*
 * Write once; if there is more, queue the connection again. Returns the number
 * of bytes written.
 */
static size_t flush(struct h2 *c)
{
    ssize_t n = 0;

    if (c->close_reason != nullptr) {
        h2_fail(c, c->close_reason);
        return 0;
    }
    if (c->rest.size == 0) {
        size_t size_max = h2_write_bytes_max(c);

        n = h2_gather(c, c->loop->write_buffer, size_max);
        if (n < 0) {
            h2_fail(c, "the HTTP/2 session failed");
            return 0;
        }
        if ((n > 0 || has_tls_output(c)) &&
            !h2_write(c, c->loop->write_buffer, (size_t)n)) {
            h2_fail(c, strerror(errno));
            return 0;
        }
        if ((size_t)n >= size_max && c->rest.size == 0) {
            h2_mark_dirty(c);
        }
    }
    if (c->closing && c->rest.size == 0 && c->state == H2_OPEN) {
        h2_linger(c);
    }
    update_pause(c);
    h2_update_charge(c);
    if (is_over(c)) {
        h2_fail(c, c->draining ? "drained" : "protocol error");
    }
    return (size_t)n;
}

/*
 * Connections with bulk output are written round-robin until FLUSH_BYTES are
 * written. Then they wait for the next flush, in the same order, and only
 * connections with little output are written. Their output can add up, since
 * one shared event is queued for many connections at almost no cost. So
 * FLUSH_BYTES_MAX limits them too.
 */
void h2_loop_flush(struct h2_loop *l)
{
    const struct timeval now = {0, 0};
    size_t written = 0, n_throttled = 0;
    struct h2 *c;

    if (l->busy) {
        /*
         * A handler has called this function while the loop is busy; do not
         * re-enter.
         */
        return;
    }
    l->busy = true;
    l->n_bulk_readers_before = l->n_bulk_readers;
    l->n_bulk_readers = 0;
    l->turns_us = 0;
    while ((c = TAILQ_FIRST(&l->dirty)) != nullptr) {
        TAILQ_REMOVE(&l->dirty, c, queue_link);
        c->queue = nullptr;
        if ((written >= FLUSH_BYTES && c->queued > WRITE_BYTES) ||
            (written >= FLUSH_BYTES_MAX && c->queued > SMALL_BYTES) ||
            (c->config.throttle != nullptr &&
             n_throttled >= THROTTLED_WRITES_MAX)) {
            h2_enqueue(c, &l->late);
        } else {
            struct h2_hook after_io = c->config.after_io;

            n_throttled += c->config.throttle != nullptr;
            written += flush(c); /* may free c */
            if (after_io.call != nullptr) {
                after_io.call(after_io.context);
            }
        }
    }
    while ((c = TAILQ_FIRST(&l->late)) != nullptr) {
        TAILQ_REMOVE(&l->late, c, queue_link);
        c->queue = nullptr;
        h2_mark_dirty(c);
    }
    if (!TAILQ_EMPTY(&l->dirty) || !TAILQ_EMPTY(&l->turn_queues)) {
        event_add(l->again, &now);
    }
    l->busy = false;
}

/*
 * The list begins with the connections that have may_fill, and each of these is
 * measured. An idle connection goes to the end when it was measured, so the
 * next call continues with other ones.
 */
void h2_loop_measure_sockets(struct h2_loop *l)
{
    /* The loop reorders the list, so its original end is remembered. */
    const struct h2 *last = TAILQ_LAST(&l->all, h2_list);
    struct h2 *next = TAILQ_FIRST(&l->all);
    size_t n_idle = 0;

    while (next != nullptr && n_idle < IDLE_SOCKETS) {
        struct h2 *c = next;

        next = c != last ? TAILQ_NEXT(c, loop_link) : nullptr;
        if (!c->may_fill) {
            n_idle++;
        }
        c->may_fill = false;
        h2_measure_socket(c); /* may set it again, and move c to the front */
        if (!c->may_fill) {
            TAILQ_REMOVE(&l->all, c, loop_link);
            TAILQ_INSERT_TAIL(&l->all, c, loop_link);
        }
    }
}

void h2_loop_check_certificates(struct h2_loop *l)
{
    struct h2 *c;

    TAILQ_FOREACH(c, &l->all, loop_link)
    {
        if (c->tls != nullptr && !tls_check_again(c->tls)) {
            c->close_reason = tls_error(c->tls);
            h2_mark_dirty(c);
        }
    }
}

/*
 * Give the waiting connections their turns. Pending output needs nothing here,
 * because a flush follows each event loop iteration.
 */
static void on_again(evutil_socket_t fd, short what, void *loop)
{
    struct h2 *c;

    (void)fd;
    (void)what;
    while ((c = h2_next_turn(loop)) != nullptr) {
        h2_take_turn(c);
    }
}

void h2_loop_init(struct h2_loop *l, struct event_base *base)
{
    *l = (struct h2_loop){.base = base};
    TAILQ_INIT(&l->all);
    TAILQ_INIT(&l->dirty);
    TAILQ_INIT(&l->late);
    TAILQ_INIT(&l->turn_queues);
    l->again = evtimer_new(base, on_again, l);
    if (l->again == nullptr) {
        abort();
    }
    l->read_buffer = mem_alloc(READ_BYTES + TLS_RECORD_BYTES, 1);
    l->tls_buffer = mem_alloc(READ_BYTES, 1);
    l->write_buffer = mem_alloc(WRITE_BYTES + FRAME_BYTES_MAX, 1);
    h2_sessions_init(l);
}

void h2_loop_release(struct h2_loop *l)
{
    ASSERT(TAILQ_EMPTY(&l->dirty) && TAILQ_EMPTY(&l->late));
    ASSERT(TAILQ_EMPTY(&l->turn_queues));
    event_free(l->again);
    free(l->read_buffer);
    free(l->tls_buffer);
    free(l->write_buffer);
    buffer_release(&l->records);
    nghttp2_session_callbacks_del(l->callbacks);
    nghttp2_option_del(l->option);
}
