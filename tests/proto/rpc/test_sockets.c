/*
 * test_sockets.c - what a connection holds besides its calls is charged too,
 * and a connection whose socket is full still ends when it should.
 */
#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "proto/h2/internal.h"
#include "proto/rpc/internal.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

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

static void setup(void)
{
    const nghttp2_settings_entry window = {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE,
                                           1 << 30};

    world_init(&w);
    memory = (struct budget){.max = (size_t)256 << 20};
    w.limits.memory = &memory;
    w.limits.charges_sockets = true;
    world_start(&w);
    raw_open(&raw, &w);
    nghttp2_submit_settings(raw.session, 0, &window, 1);
    nghttp2_session_set_local_window_size(raw.session, 0, 0, 1 << 30);
    raw_message(&body, "k", 1, 0);
    stream = raw_stream(
        &raw, raw_post(&raw, "/test.T/Chat", body.data, body.size, false));
    raw_until(&raw, stream->data.size > 0);
    raw_iteration(&raw);
    connection = w.held->stream.h2;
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
    ck_assert_uint_gt(connection->socket_bytes, 30000);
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

/* The socket's buffers do not reduce what each connection may always use. */
TEST(connection_with_a_full_socket_keeps_its_own_bytes)
{
    fill_socket((size_t)16 << 20);
    ck_assert_uint_eq(rpc_call_memory(w.held)->overhead,
                      connection->socket_bytes);
}

TEST(input_of_a_paused_connection_stays_in_its_socket_and_is_charged)
{
    uint64_t received;
    size_t before;

    fill_socket(rpc_call_queue_max(w.held) / 3);
    ck_assert(connection->paused);
    received = server_stats().traffic.received;
    before = memory.used;
    for (int i = 0; i < 5000; i++) {
        raw_send_data(&raw, 1, body.data, body.size, false);
    }
    send_only();
    world_until(&w, memory.used >= before + 5000 * body.size);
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

/* The kernel would keep that output, and no budget would account for it. */
TEST(evicted_connection_leaves_no_output_in_the_kernel)
{
    char data[65536];
    ssize_t n;

    fill_socket((size_t)16 << 20);
    h2_evict(connection);
    wait_until((n = recv(raw.fd, data, sizeof(data), 0)) == 0 ||
                   (n < 0 && errno != EAGAIN),
               (void)0);
    ck_assert_int_eq(n, -1);
    ck_assert_int_eq(errno, ECONNRESET);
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

TEST(drain_waits_until_the_last_response_is_written)
{
    const size_t size = (size_t)4 << 20;

    stream->data.size = 0;
    rpc_server_drain(w.server, nullptr, nullptr);
    raw_until(&raw, connection->goaway == H2_GOAWAY_FINAL);
    fill_socket(size);
    raw_send_data(&raw, 1, nullptr, 0, true);
    raw_until(&raw, raw.eof);
    ck_assert_int_eq(stream->grpc_status, GRPC_OK);
    ck_assert_uint_eq(stream->data.size, GRPC_PREFIX_BYTES + size);
}

int main(void)
{
    return suite_run(setup, teardown);
}
