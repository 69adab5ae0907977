/*
 * socket.c - the socket of a connection, with or without TLS: reads, writes,
 * and the list of connections that have something to write.
 */
#include <errno.h>
#include <sys/socket.h>

#include "proto/h2/internal.h"

/* Each connection may read this much in each event loop iteration, whatever
 * others send. */
#define OWN_READ_BYTES ((size_t)4 << 10)
/* One client reads at most this much in an iteration: about 1000 small
 * requests. */
#define CLIENT_READ_BYTES ((size_t)32 << 10)

void h2_enqueue(struct h2 *c, struct h2_list *queue)
{
    if (c->queue == nullptr) {
        c->queue = queue;
        TAILQ_INSERT_TAIL(queue, c, queue_link);
    }
}

void h2_mark_dirty(struct h2 *c)
{
    h2_enqueue(c, &c->loop->dirty);
}

static void ask_kernel_for_socket_bytes(struct h2 *c)
{
    if (c->config.charges_socket) {
        c->socket_bytes = net_buffered_bytes(c->fd);
        c->unmeasured_bytes = 0;
    }
}

/* Count the memory, with the socket's buffers as they were last measured. */
static void count_memory(struct h2 *c)
{
    bool is_unread = c->paused || c->held.size > 0 || c->turn_queue != nullptr;
    size_t tls_bytes = c->tls != nullptr ? tls_session_bytes(c->tls) : 0;
    size_t overhead = c->socket_bytes + tls_bytes;

    if (!c->may_fill && (c->socket_bytes > 0 || is_unread)) {
        /* From now on, each h2_loop_measure_sockets() measures this socket. */
        c->may_fill = true;
        TAILQ_REMOVE(&c->loop->all, c, loop_link);
        TAILQ_INSERT_HEAD(&c->loop->all, c, loop_link);
    }
    c->config.memory->overhead = overhead;
    budget_set_charge(c->config.memory, &c->charged,
                      sizeof(*c) + 2 * sizeof(struct event) + c->session_bytes +
                          overhead);
}

void h2_update_charge(struct h2 *c)
{
    /* Most small requests and responses need no system call. */
    if (c->socket_bytes + c->unmeasured_bytes >= OWN_READ_BYTES) {
        ask_kernel_for_socket_bytes(c);
    }
    count_memory(c);
}

void h2_measure_socket(struct h2 *c)
{
    ask_kernel_for_socket_bytes(c);
    count_memory(c);
}

/* ---- input --------------------------------------------------------------- */

/*
 * One full read can be thousands of requests. If hundreds of clients got a full
 * read in each iteration, heartbeats and small requests would wait for seconds.
 * So clients with bulk input divide the size of one read among them. The rest
 * stays in their sockets.
 */
static size_t read_bytes_max(const struct h2 *c)
{
    const struct h2_loop *l = c->loop;
    size_t n = l->n_bulk_readers < l->n_bulk_readers_before
                   ? l->n_bulk_readers_before
                   : l->n_bulk_readers + 1;
    size_t share = READ_BYTES / n;

    if (c->config.throttle != nullptr) {
        return OWN_READ_BYTES; /* TLS cannot stop in the middle of a read */
    }
    if (!c->config.shares_input) {
        return READ_BYTES;
    }
    share = share < CLIENT_READ_BYTES ? share : CLIENT_READ_BYTES;
    return share > OWN_READ_BYTES ? share : OWN_READ_BYTES;
}

/* Returns the number of bytes read, or -1, as h2_read() does. */
static ssize_t socket_read(struct h2 *c, uint8_t *data)
{
    ssize_t n;

    do {
        n = recv(c->fd, data, read_bytes_max(c), 0);
    } while (n < 0 && errno == EINTR);
    if (n > 0) {
        if (c->config.traffic != nullptr) {
            c->config.traffic->received += (uint64_t)n;
        }
        c->unmeasured_bytes += (size_t)n;
        c->loop->n_bulk_readers += c->config.shares_input &&
                                   c->config.throttle == nullptr &&
                                   (size_t)n >= OWN_READ_BYTES;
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

/* Like socket_read(), but decrypts into the loop's read_buffer. */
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

ssize_t h2_read(struct h2 *c)
{
    if (c->tls == nullptr || c->state == H2_LINGER) {
        return socket_read(c, c->loop->read_buffer);
    }
    return tls_socket_read(c);
}

void h2_resume_input(struct h2 *c)
{
    event_add(c->readable, nullptr);
    if (c->held.size > 0 || (c->tls != nullptr && tls_is_ended(c->tls))) {
        event_active(c->readable, EV_READ, 0);
    }
}

/* ---- output -------------------------------------------------------------- */

void h2_arm_write(struct h2 *c)
{
    if (!c->write_armed) {
        c->write_armed = true;
        event_add(c->writable, nullptr);
    }
}

/* Returns the number of bytes written, which may be 0, or -1 with errno set. */
static ssize_t socket_write(struct h2 *c, const uint8_t *data, size_t size)
{
    ssize_t n;

    do {
        n = send(c->fd, data, size, MSG_NOSIGNAL);
    } while (n < 0 && errno == EINTR);
    if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) {
        return 0;
    }
    if (n > 0) {
        if (c->config.traffic != nullptr) {
            c->config.traffic->sent += (uint64_t)n;
        }
        c->unmeasured_bytes += (size_t)n;
    }
    return n;
}

static bool write_or_keep(struct h2 *c, const uint8_t *data, size_t size)
{
    ssize_t n = socket_write(c, data, size);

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
    struct buffer *records = &c->loop->records;

    if (c->tls == nullptr) {
        return write_or_keep(c, data, size);
    }
    records->size = 0;
    tls_encrypt(c->tls, data, size, records);
    return write_or_keep(c, records->data, records->size);
}

void h2_release_rest(struct h2 *c)
{
    buffer_release(&c->rest);
    c->rest_start = 0;
}

bool h2_write_rest(struct h2 *c)
{
    ssize_t n = socket_write(c, c->rest.data + c->rest_start,
                             c->rest.size - c->rest_start);

    if (n < 0) {
        return false;
    }
    if (n > 0) {
        c->active_ms = clock_ms(); /* a peer that reads counts as active too */
    }
    c->rest_start += (size_t)n;
    if (c->rest_start < c->rest.size) {
        h2_arm_write(c);
        return true;
    }
    /* Free the buffer, because a full socket is rare. */
    h2_release_rest(c);
    h2_mark_dirty(c);
    return true;
}

void h2_shut_down_tls(struct h2 *c)
{
    if (c->tls != nullptr && c->rest.size == 0) {
        tls_shutdown(c->tls);
        if (tls_has_output(c->tls)) {
            (void)h2_write(c, nullptr, 0);
        }
    }
}

void h2_linger(struct h2 *c)
{
    uint64_t linger_ms;

    h2_shut_down_tls(c);
    (void)shutdown(c->fd, SHUT_WR);
    c->state = H2_LINGER;
    event_add(c->readable, nullptr);
    timer_cancel(&c->timer);
    /* A peer that still has output to read gets more time. */
    linger_ms = net_has_unsent(c->fd) ? c->config.client_timeout_ms
                                      : c->config.handshake_ms;
    timer_set(c->loop->base, &c->timer, clock_ms() + linger_ms);
}
