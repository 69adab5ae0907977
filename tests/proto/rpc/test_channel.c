/*
 * test_channel.c - a channel whose server misbehaves or goes away: which result
 * the caller gets, and above all whether a retry is safe.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/proto/rpc/world.h"
#include "tests/suite.h"

#define SETTINGS "\0\0\0\4\0\0\0\0\0"
#define CALLS 5

/* A server that sends the bytes of the test. */
static struct world w;
static int listener, peer;
static struct buffer input;
static struct result results[CALLS];

static void setup(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof(address);

    world_init(&w);
    world_start(&w);
    rpc_channel_free(w.channel);
    listener = socket(AF_INET, SOCK_STREAM, 0);
    ck_assert_int_eq(bind(listener, (struct sockaddr *)&address, size), 0);
    ck_assert_int_eq(listen(listener, 10), 0);
    getsockname(listener, (struct sockaddr *)&address, &size);
    fcntl(listener, F_SETFL, O_NONBLOCK);
    snprintf(w.address, sizeof(w.address), "127.0.0.1:%d",
             ntohs(address.sin_port));
    w.channel = world_channel(&w, w.address);
    peer = -1;
    input = (struct buffer){};
    memset(results, 0, sizeof(results));
}

static void teardown(void)
{
    world_release(&w);
    close(listener);
    if (peer >= 0) {
        close(peer);
    }
    buffer_release(&input);
    for (int i = 0; i < CALLS; i++) {
        result_release(&results[i]);
    }
}

static void start(int i, uint64_t timeout_ms)
{
    struct rpc_call *c =
        world_call(&w, &results[i], "/test.T/Echo", timeout_ms);

    world_send(c, "x", 1, i);
    rpc_call_half_close(c);
}

static bool try_accept(void)
{
    peer = accept(listener, nullptr, nullptr);
    if (peer >= 0) {
        fcntl(peer, F_SETFL, O_NONBLOCK);
    }
    return peer >= 0;
}

static void send_bytes(const void *data, size_t size)
{
    ck_assert_int_eq(send(peer, data, size, MSG_NOSIGNAL), (ssize_t)size);
}

static bool listen_to_peer(void)
{
    uint8_t data[65536];
    ssize_t n = recv(peer, data, sizeof(data), 0);

    if (n > 0) {
        buffer_append(&input, data, (size_t)n);
    }
    return n == 0;
}

/* True if a whole frame of that type has come in for the stream. */
static bool has_received(uint8_t type, uint8_t stream)
{
    size_t at = 24; /* after the preface */

    listen_to_peer();
    while (at + 9 <= input.size) {
        const uint8_t *f = input.data + at;
        size_t size = (size_t)f[0] << 16 | (size_t)f[1] << 8 | f[2];

        if (f[3] == type && f[8] == stream && at + 9 + size <= input.size) {
            return true;
        }
        at += 9 + size;
    }
    return false;
}

/* Let the channel connect and send its requests up to last_stream. */
static void meet(uint8_t last_stream)
{
    world_until(&w, try_accept());
    send_bytes(SETTINGS, 9);
    world_until(&w, has_received(0, last_stream)); /* DATA */
}

static void wait_all(int n)
{
    for (int i = 0; i < n; i++) {
        world_wait(&w, &results[i].closed);
    }
}

/* ---- whether a retry is safe --------------------------------------------- */

TEST(goaway_identifies_the_calls_that_were_not_processed)
{
    for (int i = 0; i < 3; i++) {
        start(i, 0);
    }
    meet(5);
    /* GOAWAY: stream 1 was the last that was looked at */
    send_bytes("\0\0\x8\7\0\0\0\0\0\0\0\0\1\0\0\0\0", 17);
    world_wait(&w, &results[1].closed);
    world_wait(&w, &results[2].closed);
    ck_assert(!results[0].closed);
    ck_assert(!rpc_channel_is_up(w.channel));
    close(peer);
    peer = -1;
    world_wait(&w, &results[0].closed);
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(results[i].code, GRPC_UNAVAILABLE);
        ck_assert_int_eq(results[i].maybe_processed, i == 0);
    }
    ck_assert_int_eq(w.n_down, 1); /* once: at the GOAWAY */
}

TEST(calls_after_goaway_use_a_new_connection)
{
    int old;

    start(0, 0);
    meet(1);
    send_bytes("\0\0\x8\7\0\0\0\0\0\0\0\0\1\0\0\0\0", 17);
    world_until(&w, !rpc_channel_is_up(w.channel));
    old = peer;
    input.size = 0;
    start(1, 0);
    meet(1);
    ck_assert_int_ne(old, peer);
    ck_assert(!results[0].closed);
    ck_assert_int_eq(w.n_up, 2);
    close(old);
    wait_all(1);
    ck_assert(results[0].maybe_processed);
    ck_assert(!results[1].closed);
    ck_assert(rpc_channel_is_up(w.channel)); /* the new one is not touched */
}

TEST(waiting_calls_move_to_a_new_connection_after_goaway)
{
    /* One stream at a time: the second call waits in the channel. */
    start(0, 0);
    start(1, 0);
    world_until(&w, try_accept());
    send_bytes("\0\0\6\4\0\0\0\0\0\0\3\0\0\0\1", 15);
    world_until(&w, has_received(0, 1));
    send_bytes("\0\0\x8\7\0\0\0\0\0\0\0\0\1\0\0\0\0", 17);
    world_until(&w, !rpc_channel_is_up(w.channel));
    close(peer);
    input.size = 0;
    meet(1);
    ck_assert(results[0].closed);
    ck_assert(!results[1].closed);
}

TEST(waiting_calls_are_sent_when_the_stream_limit_rises)
{
    start(0, 0);
    start(1, 0);
    world_until(&w, try_accept());
    send_bytes("\0\0\6\4\0\0\0\0\0\0\3\0\0\0\1", 15);
    world_until(&w, has_received(0, 1));
    ck_assert(!has_received(0, 3));
    send_bytes("\0\0\6\4\0\0\0\0\0\0\3\0\0\0\2", 15);
    world_until(&w, has_received(0, 3));
    ck_assert_int_eq(w.n_up, 1);
}

static const struct {
    uint8_t error;
    enum grpc_code code;
    bool maybe_processed;
} resets[] = {
    {0x0, GRPC_INTERNAL, true},
    {0x1, GRPC_INTERNAL, true},
    {0x2, GRPC_INTERNAL, true},
    {0x7, GRPC_UNAVAILABLE, false}, /* REFUSED_STREAM */
    {0x8, GRPC_CANCELLED, true},
    /*
     * These differ from gRPC's codes, which would look like a decision of the
     * server.
     */
    {0xb, GRPC_INTERNAL, true},
    {0xc, GRPC_INTERNAL, true},
};

TEST(reset_has_its_code, .runs = ARRAY_LENGTH(resets))
{
    uint8_t frame[] = {0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, resets[_i].error};

    start(0, 0);
    meet(1);
    send_bytes(frame, sizeof(frame));
    wait_all(1);
    ck_assert_int_eq(results[0].code, resets[_i].code);
    ck_assert_int_eq(results[0].maybe_processed, resets[_i].maybe_processed);
    ck_assert(rpc_channel_is_up(w.channel));
}

TEST(connection_lost_after_the_request_is_maybe_processed)
{
    start(0, 0);
    meet(1);
    close(peer);
    peer = -1;
    wait_all(1);
    ck_assert_int_eq(results[0].code, GRPC_UNAVAILABLE);
    ck_assert(results[0].maybe_processed);
}

TEST(connection_lost_before_the_request_was_not_processed)
{
    start(0, 0);
    world_until(&w, try_accept());
    close(peer);
    peer = -1;
    wait_all(1);
    ck_assert_int_eq(results[0].code, GRPC_UNAVAILABLE);
    ck_assert(!results[0].maybe_processed);
}

TEST(deadline_before_the_request_was_sent_is_not_processed)
{
    start(0, 30);
    wait_all(1); /* there are no SETTINGS */
    ck_assert_int_eq(results[0].code, GRPC_DEADLINE_EXCEEDED);
    ck_assert(!results[0].maybe_processed);
}

TEST(lost_connection_is_not_opened_again_by_itself)
{
    start(0, 0);
    meet(1);
    close(peer);
    wait_all(1);
    for (int i = 0; i < 10; i++) {
        world_iteration(&w);
    }
    ck_assert(!try_accept());
    ck_assert_int_eq(w.n_down, 1);
}

/* ---- servers that do not speak gRPC -------------------------------------- */

static const struct {
    const char *text;
    size_t size;
} other_protocols[] = {
#define ROW(s) {s, sizeof(s) - 1}
    ROW("HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n"),
    ROW("SSH-2.0-OpenSSH_9.2\r\n"),
    ROW("\x15\x03\x01\x00\x02\x02\x16\0\0\0"), /* a TLS alert */
    ROW("\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"),
    ROW("\0\0\x8\7\0\0\0\0\0\0\0\0\1\0\0\0\0"), /* GOAWAY before SETTINGS */
};

TEST(calls_to_a_server_without_http2_are_not_processed,
     .runs = ARRAY_LENGTH(other_protocols))
{
    start(0, 0);
    world_until(&w, try_accept());
    send_bytes(other_protocols[_i].text, other_protocols[_i].size);
    wait_all(1);
    ck_assert_int_eq(results[0].code, GRPC_UNAVAILABLE);
    ck_assert(!results[0].maybe_processed);
    ck_assert_int_eq(w.n_up, 0);
}

/* In the second run, the handshake has a longer timeout of its own. */
TEST(unresponsive_server_times_out, .runs = 2)
{
    struct rpc_channel_config config = {.address = w.address,
                                        .connect_timeout_ms = 50,
                                        .handshake_timeout_ms =
                                            _i == 0 ? 0 : 500};
    uint64_t start_ms = clock_ms();
    struct rpc_channel *other = w.channel;

    rpc_limits_defaults(&config.limits);
    w.channel = rpc_channel_new(w.loop, &config);
    start(0, 0);
    world_until(&w, try_accept());
    wait_all(1);
    ck_assert_int_eq(results[0].code, GRPC_UNAVAILABLE);
    ck_assert_str_eq(results[0].text, "the handshake timed out");
    ck_assert_uint_ge(clock_ms() - start_ms, config.handshake_timeout_ms);
    ck_assert(!results[0].maybe_processed);
    rpc_channel_free(w.channel);
    w.channel = other;
}

/* Fields of a header block, as literals. */
static void put_field(struct buffer *b, const char *name, const char *value)
{
    uint8_t sizes[] = {(uint8_t)strlen(name), (uint8_t)strlen(value)};

    buffer_append(b, "", 1);
    buffer_append(b, &sizes[0], 1);
    buffer_append(b, name, sizes[0]);
    buffer_append(b, &sizes[1], 1);
    buffer_append(b, value, sizes[1]);
}

static const struct {
    const char *fields[8];
    enum grpc_code code;
    const char *text;
} answers[] = {
    {{":status", "200", "content-type", "application/grpc", "grpc-status", "9"},
     GRPC_FAILED_PRECONDITION,
     ""},
    {{":status", "200", "content-type", "application/grpc"},
     GRPC_INTERNAL,
     "the stream ended without a status"},
    {{":status", "400"}, GRPC_INTERNAL, "not a gRPC response: HTTP status 400"},
    {{":status", "401"},
     GRPC_UNAUTHENTICATED,
     "not a gRPC response: HTTP status 401"},
    {{":status", "403"},
     GRPC_PERMISSION_DENIED,
     "not a gRPC response: HTTP status 403"},
    {{":status", "404"}, GRPC_UNKNOWN, "not a gRPC response: HTTP status 404"},
    {{":status", "429"},
     GRPC_UNAVAILABLE,
     "not a gRPC response: HTTP status 429"},
    {{":status", "500"}, GRPC_UNKNOWN, "not a gRPC response: HTTP status 500"},
    {{":status", "502"},
     GRPC_UNAVAILABLE,
     "not a gRPC response: HTTP status 502"},
    {{":status", "504"},
     GRPC_UNAVAILABLE,
     "not a gRPC response: HTTP status 504"},
    {{":status", "503", "content-type", "text/html"},
     GRPC_UNAVAILABLE,
     "not a gRPC response: HTTP status 503"},
    {{":status", "200", "content-type", "text/html"},
     GRPC_UNKNOWN,
     "not a gRPC response: HTTP status 200"},
    {{":status", "200", "content-type", "application/grpc", "grpc-status",
      "17"},
     GRPC_UNKNOWN,
     ""},
    {{":status", "200", "content-type", "application/grpc", "grpc-status", "x"},
     GRPC_UNKNOWN,
     ""},
    {{":status", "415", "content-type", "application/grpc", "grpc-status", "3"},
     GRPC_INVALID_ARGUMENT,
     ""},
};

TEST(response_without_a_message_has_its_status, .runs = ARRAY_LENGTH(answers))
{
    struct buffer block = {};
    uint8_t head[] = {0, 0, 0, 1, 5, 0, 0, 0, 1}; /* END_HEADERS, END_STREAM */

    start(0, 0);
    meet(1);
    for (int i = 0; answers[_i].fields[i] != nullptr; i += 2) {
        put_field(&block, answers[_i].fields[i], answers[_i].fields[i + 1]);
    }
    head[2] = (uint8_t)block.size;
    send_bytes(head, sizeof(head));
    send_bytes(block.data, block.size);
    wait_all(1);
    ck_assert_int_eq((int)results[0].code, (int)answers[_i].code);
    ck_assert_str_eq(results[0].text, answers[_i].text);
    ck_assert_int_eq(results[0].outcome,
                     strstr(answers[_i].text, "HTTP status") != nullptr
                         ? RPC_OUTCOME_UNKNOWN
                         : RPC_OUTCOME_NONE);
    ck_assert(results[0].maybe_processed);
    buffer_release(&block);
}

/* Stream 3 gets its answer after stream 1 got a wrong one. */
static void check_other_answer(void)
{
    struct buffer block = {};
    uint8_t head[] = {0, 0, 0, 1, 5, 0, 0, 0, 3};

    put_field(&block, ":status", "200");
    put_field(&block, "content-type", "application/grpc");
    put_field(&block, "grpc-status", "9");
    head[2] = (uint8_t)block.size;
    send_bytes(head, sizeof(head));
    send_bytes(block.data, block.size);
    wait_all(2);
    ck_assert_int_eq((int)results[1].code, GRPC_FAILED_PRECONDITION);
    buffer_release(&block);
}

TEST(response_with_large_headers_ends_only_its_call)
{
    static uint8_t block[120000];
    uint8_t frame[9 + 10000];

    /* Two values: literal, not indexed, name "x", 59,993 bytes. */
    memcpy(block, "\0\1x\x7f\xda\xd3\3", 7);
    memcpy(block + sizeof(block) / 2, block, 7);
    start(0, 0);
    start(1, 0);
    meet(3);
    for (size_t at = 0; at < sizeof(block); at += 10000) {
        uint8_t flags = at == 0 ? 1 : at + 10000 == sizeof(block) ? 4 : 0;

        memcpy(frame, "\0\x27\x10\1\0\0\0\0\1", 9);
        frame[3] = at == 0 ? 1 : 9; /* HEADERS, CONTINUATION */
        frame[4] = flags;           /* END_STREAM, END_HEADERS */
        memcpy(frame + 9, block + at, 10000);
        send_bytes(frame, sizeof(frame));
        world_iteration(&w);
    }
    wait_all(1);
    ck_assert_int_eq((int)results[0].code, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_ptr_nonnull(strstr(results[0].text, " vs. 65536 bytes)"));
    check_other_answer();
}

TEST(response_that_is_not_grpc_ends_only_its_call)
{
    start(0, 0);
    start(1, 0);
    meet(3);
    send_bytes("\0\0\1\1\4\0\0\0\1\x88", 10); /* :status 200, no more */
    send_bytes("\0\0\5\0\0\0\0\0\1\7\xff\xff\xff\xff",
               14); /* and a strange message */
    wait_all(1);
    ck_assert_int_eq((int)results[0].code, GRPC_UNKNOWN);
    check_other_answer();
}

TEST(truncated_response_is_an_error)
{
    struct buffer block = {};
    uint8_t head[] = {0, 0, 0, 1, 4, 0, 0, 0, 1};

    start(0, 0);
    meet(1);
    put_field(&block, ":status", "200");
    put_field(&block, "content-type", "application/grpc");
    head[2] = (uint8_t)block.size;
    send_bytes(head, sizeof(head));
    send_bytes(block.data, block.size);
    send_bytes("\0\0\7\0\0\0\0\0\1\0\0\0\0\x9"
               "ab",
               16);
    block.size = 0;
    put_field(&block, "grpc-status", "0");
    head[2] = (uint8_t)block.size;
    head[4] = 5;
    send_bytes(head, sizeof(head));
    send_bytes(block.data, block.size);
    wait_all(1);
    ck_assert_int_eq(results[0].code, GRPC_INTERNAL);
    ck_assert_int_eq(results[0].n_messages, 0);
    buffer_release(&block);
}

TEST(client_sends_goaway_after_a_protocol_error)
{
    start(0, 0);
    meet(1);
    send_bytes("\0\0\1\0\0\0\0\0\7x",
               10); /* DATA on a stream that is not open */
    wait_all(1);
    ck_assert_int_eq(results[0].code, GRPC_UNAVAILABLE);
    ck_assert(results[0].maybe_processed);
    world_until(&w, has_received(7, 0)); /* GOAWAY */
}

TEST(dead_server_is_detected_by_pings)
{
    struct rpc_channel_config config = {.address = w.address,
                                        .connect_timeout_ms = 5000};
    struct rpc_channel *other = w.channel;

    rpc_limits_defaults(&config.limits);
    config.limits.ping_interval_ms = 20;
    config.limits.ping_timeout_ms = 20;
    w.channel = rpc_channel_new(w.loop, &config);
    start(0, 0);
    meet(1);
    wait_all(1); /* the server sends nothing more */
    ck_assert_int_eq(results[0].code, GRPC_UNAVAILABLE);
    ck_assert(has_received(6, 0)); /* PING */
    rpc_channel_free(w.channel);
    w.channel = other;
}

static const struct {
    const char *path;
    uint64_t next_ping_ms;
} spacings[] = {{"/test.T/Echo", 500}, {"/pawl.v1.T/Echo", 100}};

TEST(only_the_second_ping_waits_for_the_spacing, .runs = ARRAY_LENGTH(spacings))
{
    struct rpc_channel_config config = {.address = w.address,
                                        .connect_timeout_ms = 5000};
    struct rpc_channel *other = w.channel;
    uint64_t start_ms;

    rpc_limits_defaults(&config.limits);
    config.limits.ping_interval_ms = 100;
    config.limits.ping_spacing_ms = 500;
    w.channel = rpc_channel_new(w.loop, &config);
    world_send(world_call(&w, &results[0], spacings[_i].path, 0), "x", 1, 0);
    meet(1);
    start_ms = clock_ms();
    world_until(&w, has_received(6, 0));
    ck_assert_uint_le(clock_ms() - start_ms, 110);
    start_ms = clock_ms();
    input.size = 24; /* keep only the preface */
    send_bytes("\0\0\10\6\1\0\0\0\0\0\0\0\0\0\0\0\0", 17); /* its response */
    world_until(&w, has_received(6, 0));
    ck_assert_uint_ge(clock_ms() - start_ms, spacings[_i].next_ping_ms - 10);
    ck_assert_uint_le(clock_ms() - start_ms, spacings[_i].next_ping_ms + 10);
    rpc_channel_free(w.channel);
    w.channel = other;
}

TEST(server_is_pinged_only_during_calls)
{
    struct rpc_channel_config config = {.address = w.address,
                                        .connect_timeout_ms = 5000};
    struct rpc_channel *other = w.channel;
    uint64_t start_ms;

    rpc_limits_defaults(&config.limits);
    config.limits.ping_interval_ms = 100;
    config.limits.ping_timeout_ms = 5000;
    w.channel = rpc_channel_new(w.loop, &config);
    start(0, 0);
    meet(1);
    send_bytes("\0\0\4\3\0\0\0\0\1\0\0\0\2", 13); /* RST_STREAM */
    wait_all(1);
    start_ms = clock_ms();
    while (clock_ms() < start_ms + 350) {
        world_iteration(&w);
        ck_assert(!has_received(6, 0));
    }
    start(1, 0);
    world_until(&w, has_received(6, 0));
    ck_assert(rpc_channel_is_up(w.channel));
    rpc_channel_free(w.channel);
    w.channel = other;
}

/*
 * The connection may have died while it was idle, and the ping detects that
 * early.
 */
TEST(first_call_after_an_idle_time_sends_a_ping)
{
    struct rpc_channel_config config = {.address = w.address,
                                        .connect_timeout_ms = 5000};
    struct rpc_channel *other = w.channel;
    uint64_t start_ms;

    rpc_limits_defaults(&config.limits);
    config.limits.ping_interval_ms = 1000;
    config.limits.ping_timeout_ms = 5000;
    w.channel = rpc_channel_new(w.loop, &config);
    start(0, 0);
    meet(1);
    send_bytes("\0\0\4\3\0\0\0\0\1\0\0\0\2", 13); /* RST_STREAM */
    wait_all(1);
    test_clock_advance(1100);
    world_iteration(&w);
    start_ms = clock_ms();
    start(1, 0);
    world_until(&w, has_received(6, 0));
    ck_assert_uint_le(clock_ms() - start_ms, 2);
    rpc_channel_free(w.channel);
    w.channel = other;
}

TEST(request_has_the_headers_of_grpc)
{
    /* Indexed and literal fields as nghttp2 writes them hold these words. */
    start(0, 60000);
    meet(1);
    ck_assert_ptr_nonnull(memmem(input.data, input.size, "PRI * HTTP/2.0", 14));
    ck_assert(has_received(4, 0)); /* SETTINGS */
    ck_assert(has_received(1, 1)); /* HEADERS */
}

int main(void)
{
    return suite_run(setup, teardown);
}
