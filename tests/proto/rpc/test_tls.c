/*
 * test_tls.c - calls over TLS.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "proto/tls/cert.h"
#include "proto/tls/tls.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

static struct world w;

#define HANDSHAKE_MS 300

/* Both sides have the same certificate. */
static void start_with(uint64_t handshake_ms)
{
    const struct cert_request request = {
        .uses = CERT_SERVER | CERT_CLIENT,
        .common_name = "test",
        .valid_s = 3600,
    };
    struct tls_config config = {.check = TLS_CHECK_KEY};
    struct cert c;
    char *error = nullptr;

    ck_assert_msg(cert_create(&request, nullptr, &c, &error), "%s", error);
    config.cert = c.certificate;
    config.key = c.key;
    world_init(&w);
    w.limits.handshake_ms = handshake_ms;
    w.tls = tls_context_new(&config, &error);
    ck_assert_ptr_nonnull(w.tls);
    world_start(&w);
    cert_release(&c);
}

static void start(void)
{
    start_with(WAIT_TIMEOUT_MS);
}

static void stop(void)
{
    struct tls *tls = w.tls;

    world_release(&w);
    tls_context_free(tls);
}

static bool has_peer_key;

static void look_at_peer(struct world *x, struct rpc_call *c)
{
    uint8_t key[32];

    (void)x;
    has_peer_key =
        rpc_call_tls(c) != nullptr && tls_peer_key(rpc_call_tls(c), key);
}

TEST(server_gets_the_key_of_its_client)
{
    struct result r = {};

    w.in_message = look_at_peer;
    world_unary(&w, &r, "/test.T/Echo", "hello", 0);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert(result_key_is(&r, "hello"));
    ck_assert(has_peer_key);
    result_release(&r);
}

/* More than the sockets take, in both directions at once. */
TEST(large_messages_arrive_whole)
{
    enum { N = 16 };
    const size_t size = 2000000;
    struct result results[N] = {};
    uint8_t *data = mem_alloc(size, 1);

    for (size_t i = 0; i < size; i++) {
        data[i] = (uint8_t)(i ^ i >> 8);
    }
    for (int i = 0; i < N; i++) {
        struct rpc_call *c = world_call(&w, &results[i], "/test.T/Echo", 0);

        world_send(c, data, size, 0);
        rpc_call_half_close(c);
    }
    for (int i = 0; i < N; i++) {
        world_wait(&w, &results[i].closed);
        ck_assert_msg(results[i].code == GRPC_OK, "%s", results[i].text);
        ck_assert_uint_eq(results[i].key.size, size);
        ck_assert_mem_eq(results[i].key.data, data, size);
        result_release(&results[i]);
    }
    free(data);
}

TEST(client_in_clear_text_is_rejected)
{
    struct raw raw;

    raw_connect(&raw, &w);
    raw_write(&raw, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 24);
    raw_until(&raw, raw.eof);
    raw_close(&raw);
}

TEST(idle_client_is_closed_after_the_handshake_time)
{
    struct raw raw;

    stop();
    start_with(HANDSHAKE_MS);
    raw_connect(&raw, &w);
    raw_write(&raw, "\x16\x03\x01", 3);
    raw_until(&raw, raw.eof);
    raw_close(&raw);
}

static bool work_takes_time; /* 1 ms for each reading of the clock */

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t id, struct timespec *ts)
{
    if (work_takes_time) {
        test_clock_advance(1);
    }
    return test_clock_gettime(id, ts);
}

TEST(many_handshakes_are_spread_over_several_iterations)
{
    enum { N = 40 };
    static struct raw clients[N];
    struct tls_session *session = tls_connect(w.tls, "localhost");
    struct buffer hello = {};
    struct rpc_stats stats;

    tls_encrypt(session, nullptr, 0, &hello);
    for (int i = 0; i < N; i++) {
        raw_connect(&clients[i], &w);
        world_iteration(&w);
    }
    for (int i = 0; i < N; i++) {
        raw_write(&clients[i], hello.data, hello.size);
    }
    rpc_server_get_stats(w.server, &stats);
    work_takes_time = true;
    while (stats.traffic.received < N * hello.size) {
        uint64_t before = stats.traffic.received;

        world_iteration(&w);
        rpc_server_get_stats(w.server, &stats);
        ck_assert_uint_lt((stats.traffic.received - before) / hello.size,
                          N / 4);
    }
    for (int i = 0; i < N; i++) {
        raw_close(&clients[i]);
    }
    buffer_release(&hello);
    tls_session_free(session);
}

#define CROWD 60
static struct raw crowd[CROWD];
static struct tls_session *sessions[CROWD];

/* Process what client i has received, and send its next handshake messages. */
static void continue_client(int i)
{
    static uint8_t in[8192], plain[sizeof(in) + TLS_RECORD_BYTES];
    ssize_t n = recv(crowd[i].fd, in, sizeof(in), MSG_DONTWAIT);
    struct buffer out = {};

    if (n > 0) {
        ck_assert_int_ge(tls_decrypt(sessions[i], in, (size_t)n, plain), 0);
    }
    tls_encrypt(sessions[i], nullptr, 0, &out);
    ck_assert_int_eq(send(crowd[i].fd, out.data, out.size, MSG_NOSIGNAL),
                     (ssize_t)out.size);
    buffer_release(&out);
}

/* All clients send a ClientHello. They share a queue, since none is one of many
 * at its address. */
static void start_crowd(void)
{
    start();
    for (int i = 0; i < CROWD; i++) {
        raw_connect_from(&crowd[i], &w, 2 + i);
        world_iteration(&w);
    }
    for (int i = 0; i < CROWD; i++) {
        sessions[i] = tls_connect(w.tls, "localhost");
        continue_client(i);
    }
    work_takes_time = true;
}

static void release_crowd(void)
{
    work_takes_time = false;
    for (int i = 0; i < CROWD; i++) {
        raw_close(&crowd[i]);
        tls_session_free(sessions[i]);
    }
}

static bool has_input(int i)
{
    char byte;

    return recv(crowd[i].fd, &byte, 1, MSG_DONTWAIT | MSG_PEEK) > 0;
}

/* Complete client i's handshake, and wait for the response to an HTTP request.
 */
static void finish_client(int i)
{
    struct buffer out = {};

    continue_client(i);
    ck_assert(tls_is_open(sessions[i]));
    tls_encrypt(sessions[i], "GET /", 5, &out);
    raw_write(&crowd[i], out.data, out.size);
    buffer_release(&out);
    world_until(&w, has_input(i));
}

TEST(begun_handshake_does_not_wait_behind_new_ones, .setup = start_crowd)
{
    world_until(&w, has_input(0));
    finish_client(0);
    ck_assert(!has_input(CROWD - 1));
    release_crowd();
}

TEST(wait_for_the_first_turn_does_not_shorten_a_handshake, .setup = start_crowd)
{
    world_until(&w, has_input(0));
    test_clock_advance((int64_t)w.limits.handshake_ms * 2 / 3);
    world_until(&w, has_input(CROWD - 1));
    test_clock_advance((int64_t)w.limits.handshake_ms * 2 / 3);
    world_iteration(&w);
    finish_client(CROWD - 1);
    release_crowd();
}

TEST(handshakes_that_trickle_in_do_not_starve_new_ones, .setup = start_crowd)
{
    static const char record[] = "\x17\x03\x03\x40\x00"; /* of 16 KiB */
    const int n_slow = 10;

    world_until(&w, has_input(n_slow - 1));
    for (size_t n = 0; !has_input(CROWD - 1); n++) {
        ck_assert_uint_lt(n, 1000);
        for (int i = 0; i < n_slow; i++) {
            (void)send(crowd[i].fd, &record[MIN(n, 4)], 1, MSG_NOSIGNAL);
        }
        world_iteration(&w);
    }
    release_crowd();
}

/*
 * Without close_notify, a client cannot tell the end of a response from a
 * truncation. Row 0: the server frees the connection. Row 1: it lingers.
 */
TEST(server_ends_tls_before_it_closes, .runs = 2)
{
    static const char request[] = "GET / HTTP/1.0\r\n\r\n";
    struct pollfd input = {.events = POLLIN};
    struct buffer out = {};

    raw_connect(&crowd[0], &w);
    input.fd = crowd[0].fd;
    sessions[0] = tls_connect(w.tls, "localhost");
    wait_until(tls_is_open(sessions[0]),
               (continue_client(0), world_iteration(&w)));
    /* A space begins neither HTTP/1 nor HTTP/2. */
    tls_encrypt(sessions[0], _i == 0 ? " " : request,
                _i == 0 ? 1 : strlen(request), &out);
    raw_write(&crowd[0], out.data, out.size);
    while (!tls_is_ended(sessions[0])) {
        static uint8_t in[8192], plain[sizeof(in) + TLS_RECORD_BYTES];
        ssize_t n;

        world_until(&w, poll(&input, 1, 0) == 1);
        n = recv(input.fd, in, sizeof(in), 0);
        ck_assert_int_gt(n, 0);
        (void)tls_decrypt(sessions[0], in, (size_t)n, plain);
    }
    ck_assert_ptr_null(tls_error(sessions[0]));
    buffer_release(&out);
    tls_session_free(sessions[0]);
    raw_close(&crowd[0]);
}

int main(void)
{
    return suite_run(start, stop);
}
