/*
 * test_sockets.c - what a connection holds besides its calls is charged too,
 * and a connection whose socket is full still ends when it should.
 */
#include <errno.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "proto/h2/internal.h"
#include "proto/rpc/internal.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"
#include "tests/wire.h"

#define MEASURE_MS 100 /* as in admission.c */

static struct world w;
static struct raw raw;
static struct budget memory;
static struct buffer body;
static struct h2 *connection; /* the server's side of raw */
static struct raw_stream *stream;

/* Write the client's frames and run the server, but read nothing. */
static void send_only(void)
{
    const uint8_t *data;
    ssize_t n;

    while ((n = nghttp2_session_mem_send(raw.session, &data)) > 0) {
        raw_write(&raw, data, (size_t)n);
    }
    world_iteration(&w);
}

static void start(bool has_small_socket)
{
    const nghttp2_settings_entry window = {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE,
                                           1 << 30};

    world_init(&w);
    memory = (struct budget){.max = (size_t)256 << 20};
    w.limits.memory = &memory;
    w.limits.charges_sockets = true;
    world_start(&w);
    raw_open(&raw, &w);
    if (has_small_socket) {
        raw_use_small_socket(&raw);
    }
    nghttp2_submit_settings(raw.session, 0, &window, 1);
    nghttp2_session_set_local_window_size(raw.session, 0, 0, 1 << 30);
    raw_message(&body, "k", 1, 0);
    stream = raw_stream(
        &raw, raw_post(&raw, "/test.T/Chat", body.data, body.size, false));
    raw_until(&raw, stream->data.size > 0);
    raw_iteration(&raw);
    connection = w.held->stream.h2;
}

static void setup(void)
{
    start(false);
}

static void setup_small(void)
{
    start(true);
}

static void teardown(void)
{
    raw_close(&raw);
    world_release(&w);
    buffer_release(&body);
    ck_assert_uint_eq(memory.used, 0);
}

static struct rpc_stats server_stats(void)
{
    struct rpc_stats stats;

    rpc_server_get_stats(w.server, &stats);
    return stats;
}

/* Queue a message of this size, of which the socket accepts only a part. */
static void fill_socket(size_t size)
{
    memset(rpc_call_reserve(w.held, size), 'x', size);
    world_until(&w, connection->rest.size > 0);
}

/* After an orderly close, each of their ports would stay in use for a minute.
 */
static void reset_all(const int *fds, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        net_discard_at_close(fds[i]);
        close(fds[i]);
    }
}

/* The charge is what the connection has now, without waiting for a timer. */
static void check_charge(void)
{
    const struct rpc_call *c = w.held;

    ck_assert_uint_ge(memory.used,
                      c->charged + c->arena.bytes + c->stream.out.capacity +
                          sizeof(*connection) + connection->session_bytes +
                          connection->socket_bytes + connection->rest.capacity +
                          connection->held.capacity);
}

/* ---- memory -------------------------------------------------------------- */

TEST(unsent_output_is_charged_in_the_kernel_and_outside_it)
{
    fill_socket((size_t)16 << 20);
    ck_assert_uint_gt(connection->socket_bytes, 10000);
    ck_assert_uint_lt(connection->socket_bytes, 500000);
    check_charge();
}

TEST(socket_that_has_become_empty_is_no_longer_charged)
{
    for (int i = 0; i < 3; i++) {
        fill_socket((size_t)16 << 20);
        raw_until(&raw, server_stats().queued_bytes == 0);
        raw_until(&raw, connection->socket_bytes == 0);
        ck_assert_uint_lt(connection->charged, sizeof(*connection) +
                                                   connection->session_bytes +
                                                   1000);
        stream->data.size = 0;
    }
}

/* The empty sockets take turns, but this one may be growing. */
TEST(full_socket_is_measured_each_time_among_many_empty_ones)
{
    int fds[300];

    for (size_t i = 0; i < ARRAY_LENGTH(fds); i++) {
        fds[i] = wire_connect((struct wire_socket){.port = w.port});
    }
    world_until(&w, server_stats().connections_now > ARRAY_LENGTH(fds));
    fill_socket((size_t)16 << 20);
    for (int i = 0; i < 3; i++) {
        world_until(&w, net_has_unsent(connection->fd));
        connection->socket_bytes = 1; /* an outdated measurement */
        h2_loop_measure_sockets(&w.loop->h2);
        ck_assert_uint_gt(connection->socket_bytes, 1);
    }
    reset_all(fds, ARRAY_LENGTH(fds));
}

/* The socket's buffers do not reduce what each connection may always use. */
TEST(connection_with_a_full_socket_keeps_its_own_bytes)
{
    fill_socket((size_t)16 << 20);
    ck_assert_uint_gt(connection->socket_bytes, 0);
    ck_assert_uint_eq(rpc_call_memory(w.held)->overhead,
                      connection->socket_bytes);
}

TEST(input_of_a_paused_connection_stays_in_its_socket_and_is_charged)
{
    uint64_t received;
    int unread = 0;

    fill_socket(rpc_call_queue_max(w.held) / 3);
    ck_assert(connection->paused);
    received = server_stats().traffic.received;
    for (int i = 0; i < 5000; i++) {
        raw_send_data(&raw, 1, body.data, body.size, false);
    }
    send_only();
    world_until(&w, ioctl(connection->fd, FIONREAD, &unread) == 0 &&
                        (size_t)unread >= 5000 * body.size);
    world_until(&w,
                connection->socket_bytes == net_buffered_bytes(connection->fd));
    check_charge();
    ck_assert_uint_eq(server_stats().traffic.received, received);
}

static void queue_large_response(struct world *, struct rpc_call *c)
{
    size_t size = rpc_call_queue_max(c) / 3;

    w.in_message = nullptr;
    memset(rpc_call_reserve(c, size), 'x', size);
}

TEST(input_that_is_held_back_after_a_read_is_charged)
{
    w.in_message = queue_large_response;
    for (int i = 0; i < 5000; i++) {
        raw_send_data(&raw, 1, body.data, body.size, false);
    }
    send_only();
    world_until(&w, connection->held.size > 0);
    check_charge();
}

/* An idle connection has no input or output that would cause a check. */
TEST(limit_is_enforced_while_all_connections_are_idle)
{
    for (int i = 0; i < 3; i++) {
        test_clock_advance(MEASURE_MS);
        world_iteration(&w);
    }
    (void)rpc_call_charge(w.held, memory.max);
    world_until(&w, w.n_closed == 1);
    ck_assert_uint_eq(server_stats().out_of_memory, 1);
}

TEST(small_client_survives_an_excess_and_the_limit_applies_afterwards)
{
    budget_add(&memory, 2 * memory.max); /* as by closed connections */
    test_clock_advance(MEASURE_MS);
    world_iteration(&w);
    ck_assert_int_eq(w.n_closed, 0);
    budget_subtract(&memory, 2 * memory.max);
    test_clock_advance(MEASURE_MS);
    world_iteration(&w);
    (void)rpc_call_charge(w.held, memory.max);
    world_until(&w, w.n_closed == 1);
}

TEST(limit_is_enforced_for_connections_that_send_nothing)
{
    int fds[200];

    memory.max = memory.used + 20000;
    for (size_t i = 0; i < ARRAY_LENGTH(fds); i++) {
        fds[i] = wire_connect((struct wire_socket){.port = w.port});
        world_until(&w, server_stats().connections == i + 2);
        ck_assert_uint_le(server_stats().memory_bytes, memory.max);
    }
    ck_assert_uint_gt(server_stats().out_of_memory, 0);
    reset_all(fds, ARRAY_LENGTH(fds));
}

/* Row 0: the server reads. Row 1: it writes. */
TEST(limit_is_enforced_after_each_read_and_write, .runs = 2)
{
    (void)rpc_call_charge(w.held, memory.max);
    if (_i == 0) {
        static const char ignored_frame[] = "\0\0\0\xf0\0\0\0\0";
        uint64_t received = server_stats().traffic.received;

        raw_write(&raw, ignored_frame, sizeof(ignored_frame));
        wait_until(server_stats().traffic.received > received,
                   event_base_loop(w.base, EVLOOP_NONBLOCK));
    } else {
        rpc_call_ping_idle(w.held);
        rpc_loop_flush(w.loop);
    }
    ck_assert_int_eq(w.n_closed, 1);
}

/* ---- the end of a connection --------------------------------------------- */

/* Returns the errno with which the input ends, or 0. */
static int read_to_the_end(void)
{
    char data[65536];
    ssize_t n;

    wait_until((n = recv(raw.fd, data, sizeof(data), 0)) == 0 ||
                   (n < 0 && errno != EAGAIN),
               (void)0);
    return n < 0 ? errno : 0;
}

/* The kernel would keep that output, and no budget would account for it. */
TEST(evicted_connection_leaves_no_output_in_the_kernel)
{
    fill_socket((size_t)16 << 20);
    h2_evict(connection);
    ck_assert_int_eq(read_to_the_end(), ECONNRESET);
}

/* After a reset, some systems discard what their client has not read yet. */
TEST(evicted_connection_without_unsent_output_is_not_reset)
{
    h2_evict(connection);
    ck_assert_int_eq(read_to_the_end(), 0);
}

/* The server does not read a paused connection, so only a write can fail. */
TEST(client_that_disconnects_while_it_is_paused_ends_its_calls)
{
    fill_socket(rpc_call_queue_max(w.held) / 3);
    ck_assert(connection->paused);
    close(raw.fd);
    raw.fd = -1;
    world_until(&w, w.n_closed == 1);
}

TEST(write_to_a_reset_connection_ends_its_calls)
{
    struct pollfd server_side = {.fd = connection->fd};

    net_discard_at_close(raw.fd);
    close(raw.fd);
    raw.fd = -1;
    wait_until(poll(&server_side, 1, 0) == 1, (void)0);
    rpc_call_ping_idle(w.held);
    rpc_loop_flush(w.loop);
    ck_assert_int_eq(w.n_closed, 1);
}

TEST(drain_waits_until_the_last_response_is_written, .setup = setup_small)
{
    const size_t size = 100000; /* one write has it, and its trailers */

    stream->data.size = 0;
    rpc_server_drain(w.server, nullptr, nullptr);
    raw_until(&raw, raw.n_pings == 1);
    ck_assert(raw.goaway); /* the ping confirms that this has arrived */
    raw_until(&raw, connection->goaway == H2_GOAWAY_FINAL);
    memset(rpc_call_reserve(w.held, size), 'x', size);
    rpc_call_finish(w.held, GRPC_OK, nullptr);
    raw_until(&raw, raw.eof);
    ck_assert_int_eq(stream->grpc_status, GRPC_OK);
    ck_assert_uint_eq(stream->data.size, GRPC_PREFIX_BYTES + size);
}

TEST(drained_connection_leaves_its_last_response_to_the_kernel)
{
    size_t size = stream->data.size;

    rpc_server_drain(w.server, nullptr, nullptr);
    raw_until(&raw, connection->goaway == H2_GOAWAY_FINAL);
    while (!net_has_unsent(connection->fd)) {
        memset(rpc_call_reserve(w.held, 4000), 'x', 4000);
        size += GRPC_PREFIX_BYTES + 4000;
        rpc_loop_flush(w.loop);
    }
    rpc_call_finish(w.held, GRPC_OK, nullptr);
    world_until(&w, server_stats().connections_now == 0);
    raw_until(&raw, raw.eof);
    ck_assert_int_eq(stream->grpc_status, GRPC_OK);
    ck_assert_uint_eq(stream->data.size, size);
}

TEST(small_messages_wait_while_the_socket_accepts_nothing, .setup = setup_small)
{
    size_t size = stream->data.size;

    while (server_stats().queued_bytes == 0) {
        *rpc_call_reserve(w.held, 1) = 'x';
        size += GRPC_PREFIX_BYTES + 1;
        rpc_loop_flush(w.loop);
        ck_assert_int_eq(w.n_closed, 0);
    }
    raw_until(&raw, stream->data.size == size);
}

/* It is the connection that is slow, so none of its streams is at fault. */
TEST(response_behind_a_full_socket_is_not_reset, .setup = setup_small)
{
    fill_socket(500000);
    rpc_call_finish(w.held, GRPC_OK, nullptr);
    for (int i = 0; i < 4; i++) {
        test_clock_advance((int64_t)w.limits.client_timeout_ms / 2);
        world_iteration(&w);
    }
    raw_until(&raw, stream->closed);
    ck_assert_int_eq(stream->grpc_status, GRPC_OK);
}

static void flush_too_early(struct rpc_call *c)
{
    uint64_t sent = server_stats().traffic.sent;

    rpc_call_ping_idle(c);
    rpc_loop_flush(w.loop);
    ck_assert_uint_eq(server_stats().traffic.sent, sent);
    w.held = c;
}

static void send_empty_message(struct rpc_call *c)
{
    ck_assert_ptr_nonnull(rpc_call_reserve(c, 0));
}

/* nghttp2 must not be called from its own callbacks. */
TEST(flush_does_nothing_during_a_read_or_another_flush, .runs = 2)
{
    static struct rpc_method method = {
        .path = "/test.T/Push",
        .request = &etcdserverpb__range_request__descriptor,
        .client_streams = true,
        .on_sent = flush_too_early};

    method.on_open = _i == 0 ? flush_too_early : send_empty_message;
    w.held = nullptr;
    rpc_server_add(w.server, &method, 1, &w);
    (void)raw_post(&raw, method.path, nullptr, 0, false);
    raw_until(&raw, w.held != nullptr);
}

/* One shared event can be queued for many connections at almost no cost. */
TEST(one_flush_writes_a_part_of_many_medium_responses_and_all_small_ones)
{
    enum { N = 100, SIZE = 60000 };
    static struct raw clients[N];
    struct rpc_call *calls[N], *small = w.held;

    for (int i = 0; i < N; i++) {
        raw_open_from(&clients[i], &w, 2 + i);
        (void)raw_post(&clients[i], "/test.T/Hold", body.data, body.size, true);
        raw_until(&clients[i], w.n_held == i + 1);
        calls[i] = w.held;
    }
    for (int i = 0; i < N; i++) {
        memset(rpc_call_reserve(calls[i], SIZE), 'x', SIZE);
    }
    ck_assert_ptr_nonnull(rpc_call_reserve(small, 0));
    rpc_loop_flush(w.loop);
    ck_assert_uint_eq(rpc_call_queued(calls[N / 2]), 0);
    ck_assert_uint_gt(rpc_call_queued(calls[N - 1]), 0);
    ck_assert_uint_eq(rpc_call_queued(small), 0);
    for (int i = 0; i < N; i++) {
        raw_close(&clients[i]);
    }
}

int main(void)
{
    return suite_run(setup, teardown);
}
