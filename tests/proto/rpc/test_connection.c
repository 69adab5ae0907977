/*
 * test_connection.c - calls whose connection is lost, refused or drained.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "proto/h2/internal.h"
#include "proto/rpc/internal.h"
#include "tests/proto/rpc/world.h"
#include "tests/suite.h"

static struct world w;
static struct result r;

static void setup(void)
{
    world_init(&w);
    world_start(&w);
    r = (struct result){};
}

static void teardown(void)
{
    world_release(&w);
    result_release(&r);
}

/* ---- losing the connection ----------------------------------------------- */

TEST(call_in_flight_is_unavailable_and_maybe_processed)
{
    struct rpc_call *c = world_call(&w, &r, "/test.T/Hold", 0);

    world_send(c, "x", 1, 0);
    rpc_call_half_close(c);
    world_until(&w, w.held != nullptr);
    rpc_server_free(w.server);
    w.server = nullptr;
    ck_assert_int_eq(w.n_closed, 1); /* freeing the server closes the call */
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
    ck_assert(r.maybe_processed);
    ck_assert_int_eq(w.n_down, 1);
    ck_assert(!rpc_channel_is_up(w.channel));
}

TEST(refused_connection_fails_calls_as_never_processed)
{
    rpc_server_free(w.server);
    w.server = nullptr;
    world_unary(&w, &r, "/test.T/Echo", "x", 0);
    ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
    ck_assert(!r.maybe_processed);
    ck_assert_int_eq(w.n_down, 1);
    ck_assert_str_eq(r.text, "Connection refused");
}

TEST(bad_address_fails_calls_later, .runs = 5)
{
    static const char *const rows[] = {
        "nonsense", "127.0.0.1:", "127.0.0.1:http", "127.0.0.1:65536",
        "no host has a space:1"};
    struct rpc_channel *good = w.channel;
    struct rpc_call *c;

    w.channel = world_channel(&w, rows[_i]);
    c = world_call(&w, &r, "/test.T/Echo", 0);
    ck_assert(!r.closed);
    world_send(c, "x", 1, 0);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
    ck_assert(!r.maybe_processed);
    rpc_channel_free(w.channel);
    w.channel = good;
}

/* The first address may be ::1, without a listener: then the next one is tried.
 */
TEST(name_is_resolved_and_its_addresses_are_tried)
{
    struct rpc_channel *by_number = w.channel;
    char address[32];

    snprintf(address, sizeof(address), "localhost:%d", w.port);
    w.channel = world_channel(&w, address);
    world_unary(&w, &r, "/test.T/Echo", "x", 0);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert_int_eq(w.n_up, 1);
    ck_assert_int_eq(w.n_down, 0);
    rpc_channel_free(w.channel);
    w.channel = by_number;
}

TEST(channel_is_freed_while_its_lookup_runs)
{
    struct rpc_channel *by_number = w.channel;

    w.channel = world_channel(&w, "localhost:1");
    world_call(&w, &r, "/test.T/Echo", 0);
    rpc_channel_free(w.channel);
    ck_assert_int_eq(r.code, GRPC_CANCELLED);
    w.channel = by_number;
    for (int i = 0; i < 10; i++) {
        world_iteration(&w);
    }
}

static void call_again(struct result *result)
{
    struct result *next = result->context;
    struct rpc_call *c = world_call(&w, next, "/test.T/Echo", 0);

    world_send(c, "again", 5, 0);
    rpc_call_half_close(c);
}

TEST(next_call_connects_again_even_from_on_close)
{
    struct result next = {};
    struct rpc_call *c = world_call(&w, &r, "/test.T/Hold", 0);
    char address[32];
    int port;

    r.in_close = call_again;
    r.context = &next;
    world_send(c, "x", 1, 0);
    rpc_call_half_close(c);
    world_until(&w, w.held != nullptr);
    rpc_server_free(w.server);
    /* Restart on the same port. The old socket is in TIME_WAIT at most. */
    snprintf(address, sizeof(address), "%s", w.address);
    rpc_channel_is_up(w.channel);
    {
        struct rpc_channel *old = w.channel;

        world_start(&w);
        rpc_channel_free(w.channel);
        w.channel = old;
    }
    ck_assert_int_eq(rpc_server_listen(w.server, address, &port), 0);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
    world_wait(&w, &next.closed);
    ck_assert_int_eq(next.code, GRPC_OK);
    ck_assert(result_key_is(&next, "again"));
    ck_assert_int_eq(w.n_up, 2);
    result_release(&next);
}

TEST(call_started_while_another_fails_makes_its_own_connection_attempt)
{
    struct result next = {};

    rpc_server_free(w.server);
    w.server = nullptr;
    r.in_close = call_again;
    r.context = &next;
    world_unary(&w, &r, "/test.T/Echo", "x", 0);
    ck_assert(!next.closed);
    ck_assert_int_eq(w.n_down, 1);
    world_wait(&w, &next.closed);
    ck_assert_int_eq(next.code, GRPC_UNAVAILABLE);
    ck_assert_int_eq(w.n_down, 2);
    result_release(&next);
}

TEST(freeing_the_channel_cancels_calls)
{
    struct result waiting = {};
    struct rpc_call *c = world_call(&w, &r, "/test.T/Hold", 0);

    world_send(c, "x", 1, 0);
    rpc_call_half_close(c);
    world_until(&w, w.held != nullptr);
    world_call(&w, &waiting, "/test.T/Echo", 0);
    rpc_channel_free(w.channel);
    w.channel = nullptr;
    ck_assert_int_eq(r.code, GRPC_CANCELLED);
    ck_assert_int_eq(waiting.code, GRPC_CANCELLED);
    world_until(&w, w.n_closed == 1);
    result_release(&waiting);
}

/* ---- draining ------------------------------------------------------------ */

static void set_true(void *context)
{
    *(bool *)context = true;
}

TEST(client_with_many_cancels_keeps_its_connection)
{
    for (int i = 0; i < 3000; i++) {
        struct result got = {};
        struct rpc_call *c = world_call(&w, &got, "/test.T/Hold", 0);

        world_send(c, "x", 1, 0);
        rpc_call_half_close(c);
        world_until(&w, w.n_held == i + 1);
        rpc_call_cancel(c);
        world_until(&w, w.n_closed == i + 1);
        result_release(&got);
    }
    ck_assert_int_eq(w.n_down, 0);
}

TEST(drain_finishes_open_calls_and_rejects_new_ones)
{
    bool drained = false;
    struct result late = {};
    struct rpc_call *c = world_call(&w, &r, "/test.T/Hold", 0);

    world_send(c, "x", 1, 0);
    rpc_call_half_close(c);
    world_until(&w, w.held != nullptr);
    rpc_server_drain(w.server, set_true, &drained);
    world_until(&w, w.n_down == 1); /* the channel received GOAWAY */
    ck_assert(!r.closed);
    world_unary(&w, &late, "/test.T/Echo", "x", 0);
    ck_assert_int_eq(late.code, GRPC_UNAVAILABLE);
    ck_assert(!late.maybe_processed);
    ck_assert(!drained);
    rpc_call_finish(w.held, GRPC_OK, nullptr);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_OK);
    world_wait(&w, &drained);
    result_release(&late);
}

TEST(drain_without_connections_is_done_at_once)
{
    bool drained = false;

    rpc_server_drain(w.server, set_true, &drained);
    ck_assert(drained);
}

TEST(call_sent_before_goaway_arrived_is_served)
{
    bool drained = false;
    struct result first = {};
    struct rpc_call *c;

    world_unary(&w, &first, "/test.T/Echo", "x", 0);
    /* Sent before GOAWAY can have arrived. */
    c = world_call(&w, &r, "/test.T/Echo", 0);
    world_send(c, "race", 4, 0);
    rpc_call_half_close(c);
    rpc_server_drain(w.server, set_true, &drained);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_OK);
    world_wait(&w, &drained);
    result_release(&first);
}

static uint64_t count_connections(void)
{
    struct rpc_stats stats;

    rpc_server_get_stats(w.server, &stats);
    return stats.connections_now;
}

TEST(connection_without_stream_ids_is_closed_after_its_last_call)
{
    struct result echoes[2] = {};
    struct rpc_call *c = world_call(&w, &r, "/test.T/Hold", 0);

    world_send(c, "x", 1, 0);
    rpc_call_half_close(c);
    world_until(&w, w.held != nullptr);
    ck_assert_int_eq(
        nghttp2_session_set_next_stream_id(c->stream.h2->session, INT32_MAX),
        0);
    for (size_t i = 0; i < ARRAY_LENGTH(echoes); i++) {
        world_unary(&w, &echoes[i], "/test.T/Echo", "x", 0);
        ck_assert_int_eq(echoes[i].code, GRPC_OK);
        result_release(&echoes[i]);
    }
    ck_assert_uint_eq(count_connections(), 2);
    rpc_call_finish(w.held, GRPC_OK, nullptr);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_OK);
    world_until(&w, count_connections() == 1);
}

int main(void)
{
    return suite_run(setup, teardown);
}
