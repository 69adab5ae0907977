/*
 * test_limits.c - the memory that a client makes a server hold stays bounded,
 * and every request gets a response, however odd it is.
 */
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "proto/rpc/internal.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

static struct world w;
static struct raw raw;
static struct budget memory; /* for tests that limit it */
static struct buffer body;

static void start(struct rpc_limits limits)
{
    world_init(&w);
    w.limits = limits;
    world_start(&w);
    raw_open(&raw, &w);
    body = (struct buffer){};
}

static void setup(void)
{
    struct rpc_limits limits;

    rpc_limits_defaults(&limits);
    start(limits);
}

static void teardown(void)
{
    raw_close(&raw);
    world_release(&w);
    buffer_release(&body);
}

/* ---- responses that are too large ---------------------------------------- */

/*
 * nghttp2 sends no header block above 64 KiB, so a larger error would never
 * arrive.
 */
TEST(path_with_unprintable_bytes_gets_a_response)
{
    static char path[20001];
    const char *headers[] = {
        ":method",   "POST",  ":scheme", "http",         ":authority",
        "localhost", ":path", path,      "content-type", "application/grpc",
        nullptr};
    struct raw_stream *s;

    memset(path, 0x80, sizeof(path) - 1);
    s = raw_stream(&raw, raw_request(&raw, headers, nullptr, 0, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, GRPC_UNIMPLEMENTED);
    ck_assert_ptr_nonnull(strstr(s->message, "malformed method name"));
}

TEST(long_content_type_gets_a_response)
{
    static char type[60001] = "application/grpc+";
    const char *headers[] = {
        ":method",      "POST",      ":scheme", "http",
        ":authority",   "localhost", ":path",   "/test.T/Nothing",
        "content-type", type,        nullptr};
    struct raw_stream *s;

    memset(type + strlen(type), 'x', sizeof(type) - 1 - strlen(type));
    s = raw_stream(&raw, raw_request(&raw, headers, nullptr, 0, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, GRPC_UNIMPLEMENTED);
    ck_assert_str_eq(s->content_type, "application/grpc");
}

TEST(text_of_any_length_reaches_the_client)
{
    static char text[1000000];
    struct result r = {};

    memset(text, '%', sizeof(text) - 1);
    world_unary(&w, &r, "/test.T/Fail", text, GRPC_ABORTED);
    ck_assert_int_eq(r.code, GRPC_ABORTED);
    ck_assert_uint_ge(strlen(r.text), sizeof(r.text) - 1);
    result_release(&r);
}

/* The request was executed all the same. libpawl recognises this text. */
TEST(dropped_response_reports_that_the_request_was_processed)
{
    char key[1000];
    static uint8_t value[100000];
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT, *kvs = &pair;
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct rpc_limits limits = w.limits;
    struct raw_stream *held, *stuck;
    struct rpc_call *small;

    teardown();
    memory.max = 1700000; /* a quarter for one connection */
    limits.memory = &memory;
    start(limits);
    memset(key, 'k', sizeof(key));
    raw_message(&body, key, sizeof(key), 330);
    (void)raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
    raw_until(&raw, w.held != nullptr);
    small = w.held;
    held = raw_stream(
        &raw, raw_post(&raw, "/test.T/Hold", body.data, body.size, true));
    raw_until(&raw, w.held != small);
    stuck = raw_stream(
        &raw, raw_post(&raw, "/test.T/List", body.data, body.size, true));
    raw_until(&raw, stuck->data.size == 65535);
    rpc_call_reply(small, &rs.base);
    ck_assert_uint_gt(rpc_call_queued(small), 0); /* as of a write: it waits */
    pair.value = (ProtobufCBinaryData){sizeof(value), value};
    rs.kvs = &kvs;
    rs.n_kvs = 1;
    rpc_call_reply(w.held, &rs.base);
    raw_until(&raw, held->closed);
    ck_assert_int_eq(held->grpc_status, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_ptr_eq(
        strstr(held->message,
               "pawl: the request was executed, but its response was dropped"),
        held->message);
}

/* In MiB: more than is ever queued, and more than a message can be. */
static const size_t too_large[] = {300, 5000};

TEST(only_the_too_large_response_is_dropped, .runs = ARRAY_LENGTH(too_large))
{
    static uint8_t value[1 << 20];
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT, *kvs[5000];
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct result r = {};
    struct rpc_call *c = world_call(&w, &r, "/test.T/Hold", 0);

    world_send(c, "k", 1, 0);
    rpc_call_half_close(c);
    world_until(&w, w.held != nullptr);
    pair.value = (ProtobufCBinaryData){sizeof(value), value};
    rs.kvs = kvs;
    for (rs.n_kvs = 0; rs.n_kvs < too_large[_i]; rs.n_kvs++) {
        kvs[rs.n_kvs] = &pair;
    }
    rpc_call_reply(w.held, &rs.base);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_int_eq(w.n_down, 0);
    result_release(&r);
}

/*
 * Request a response of this size, and read nothing beyond the first window.
 * Returns the status, or -1 if the response is queued.
 */
static int ask_and_stop_reading(struct raw *r, size_t bytes)
{
    static uint8_t value[350000];
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT, *kvs = &pair;
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct raw_stream *s;

    ck_assert_uint_le(bytes, sizeof(value));
    w.held = nullptr;
    s = raw_stream(r, raw_post(r, "/test.T/Hold", body.data, body.size, true));
    raw_until(r, w.held != nullptr || s->closed);
    if (!s->closed) {
        rs.kvs = &kvs;
        rs.n_kvs = 1;
        pair.value = (ProtobufCBinaryData){bytes, value};
        rpc_call_reply(w.held, &rs.base);
    }
    raw_until(r, s->data.size == 65535 || s->closed);
    ck_assert(s->grpc_status <= 0 ||
              strstr(s->message, " 127.0.0.") != nullptr);
    return s->grpc_status;
}

/* As after an outage, when all clients come back and ask for all there is: each
 * address gets a share, and there is always some memory for the next one. */
TEST(J5_client_that_does_not_read_leaves_memory_for_others)
{
    enum { N = 90, ADDRESSES = 3, LIMIT = 16000000 };
    static struct raw clients[N], other;
    struct rpc_limits limits = w.limits;
    struct rpc_stats stats;
    size_t queued[ADDRESSES] = {};
    char name[CLIENT_NAME_BYTES];

    teardown();
    memory.max = LIMIT;
    limits.memory = &memory;
    start(limits);
    raw_message(&body, "k", 1, 0);
    for (int i = 0; i < N; i++) {
        int which = i / (N / ADDRESSES), status;

        raw_open_from(&clients[i], &w, 2 + which);
        status = ask_and_stop_reading(&clients[i], 350000);
        queued[which] += status == -1;
        ck_assert(status == -1 || status == GRPC_RESOURCE_EXHAUSTED);
        rpc_server_get_stats(w.server, &stats);
        ck_assert_uint_le(stats.memory_bytes, LIMIT);
    }
    ck_assert_uint_ge(queued[0], 10); /* of the 30 that it asked for */
    ck_assert_uint_lt(queued[0], 30);
    ck_assert_uint_ge(queued[1], 5);
    ck_assert_uint_ge(queued[2], 2);
    ck_assert_uint_ge(stats.over_share, N - queued[0] - queued[1] - queued[2]);
    ck_assert_uint_gt(rpc_server_largest_memory(w.server, name), LIMIT / 4);
    ck_assert_str_eq(name, "127.0.0.2");
    raw_open_from(&other, &w, 2); /* a small response is always possible */
    ck_assert_int_eq(ask_and_stop_reading(&other, 1), GRPC_OK);
    for (int i = 0; i < N; i++) {
        raw_close(&clients[i]);
    }
    raw_close(&other);
    world_until(
        &w, (rpc_server_get_stats(w.server, &stats), stats.queued_bytes == 0));
}

static const struct {
    int n_clients, n_frames;
    uint64_t iteration_bytes_max;
} senders[] = {{64, 3, 1000000}, {1, 4, 32 << 10}};

TEST(busy_clients_share_the_input_limit_of_an_iteration,
     .runs = ARRAY_LENGTH(senders))
{
    const int n = senders[_i].n_clients, n_frames = n * senders[_i].n_frames;
    /* A frame of 16,000 bytes and an unknown type, which the server skips. */
    static const uint8_t frame[9 + 16000] = {0, 0x3e, 0x80, 0xee};
    static struct raw clients[64];
    struct rpc_limits limits = w.limits;
    struct rpc_stats stats;
    uint64_t end;

    teardown();
    limits.shares_input = true;
    start(limits);
    for (int i = 0; i < n; i++) {
        raw_open(&clients[i], &w);
        /* A call admits the connection, so that it is not throttled. */
        (void)raw_post(&clients[i], "/test.T/Chat", "", 0, false);
        raw_until(&clients[i], clients[i].settings && w.n_opened > i);
    }
    rpc_server_get_stats(w.server, &stats);
    end = stats.traffic.received + (uint64_t)n_frames * sizeof(frame);
    for (int i = 0; i < n_frames; i++) {
        raw_write(&clients[i % n], frame, sizeof(frame));
    }
    rpc_server_get_stats(w.server, &stats);
    while (stats.traffic.received < end) {
        uint64_t before = stats.traffic.received;

        world_iteration(&w);
        rpc_server_get_stats(w.server, &stats);
        ck_assert_uint_le(stats.traffic.received - before,
                          senders[_i].iteration_bytes_max);
    }
    for (int i = 0; i < n; i++) {
        raw_close(&clients[i]);
    }
}

static bool is_resident(uint8_t *byte)
{
    uintptr_t page_bytes = (uintptr_t)sysconf(_SC_PAGESIZE);
    unsigned char state;

    ck_assert_int_eq(mincore(byte - (uintptr_t)byte % page_bytes, 1, &state),
                     0);
    return (state & 1) != 0;
}

static void open_windows(int32_t id, int32_t bytes)
{
    nghttp2_submit_window_update(raw.session, 0, 0, bytes);
    nghttp2_submit_window_update(raw.session, 0, id, bytes);
}

TEST(sent_part_of_a_large_response_needs_no_memory)
{
    enum { MIB = 1 << 20 };
    static uint8_t value[8 * MIB];
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT, *kvs = &pair;
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct raw_stream *s;
    uint8_t *queued;
    int32_t id;

    memset(value, 'v', sizeof(value));
    pair.value = (ProtobufCBinaryData){sizeof(value), value};
    rs.kvs = &kvs;
    rs.n_kvs = 1;
    raw_message(&body, "k", 1, 0);
    id = raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
    s = raw_stream(&raw, id);
    raw_until(&raw, w.held != nullptr);
    rpc_call_reply(w.held, &rs.base);
    queued = w.held->stream.out.data;
    open_windows(id, 4 * MIB);
    raw_until(&raw, s->data.size >= 4 * MIB);
    ck_assert(!is_resident(queued + 2 * MIB));
    open_windows(id, 5 * MIB);
    raw_until(&raw, s->closed);
    ck_assert_uint_gt(s->data.size, sizeof(value));
    ck_assert(memcmp(s->data.data + s->data.size - sizeof(value), value,
                     sizeof(value)) == 0);
}

/* Once much less is held for clients than before, nothing is kept for reuse. */
TEST(memory_is_returned_after_many_clients)
{
    enum { N = 50 };
    static char key[1000000];
    struct rpc_limits limits = w.limits;
    struct raw_stream *s;
    int32_t id = 0;

    teardown();
    limits.client_timeout_ms = 200;
    start(limits);
    raw_message(&body, "k", 1, 0);
    for (int i = 0; i < N; i++) {
        id = raw_post(&raw, "/test.T/Echo", body.data, body.size, true);
    }
    raw_until(&raw, raw_stream(&raw, id)->closed);
    ck_assert_uint_ge(w.loop->n_spare_calls, KEEPS_SPARE_CALLS * N);
    body.size = 0;
    raw_message(&body, key, sizeof(key), 20);
    s = raw_stream(&raw,
                   raw_post(&raw, "/test.T/List", body.data, body.size, true));
    raw_until(&raw, s->closed); /* it was not read */
    raw_until(&raw, w.loop->n_spare_calls < N / 2);
}

/* The connection lives, and its other calls go on: an answer that nobody reads
 * must not stay forever. */
TEST(unread_response_times_out)
{
    static char key[100000];
    struct rpc_limits limits = w.limits;
    struct raw_stream *s;
    struct rpc_stats stats;

    teardown();
    limits.client_timeout_ms = 200;
    start(limits);
    raw_message(&body, key, sizeof(key), 3);
    s = raw_stream(&raw,
                   raw_post(&raw, "/test.T/List", body.data, body.size, true));
    raw_until(&raw, s->closed);
    ck_assert(s->reset);
    ck_assert_uint_eq(s->reset_code, H2_CANCEL);
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_eq(stats.queued_bytes, 0);
    ck_assert_uint_eq(stats.connections_now, 1);
}

/*
 * The method of such a stream may hold more than memory for it: a backup has a
 * file. A stream of requests, such as watches, holds only what is counted as
 * memory.
 */
TEST(unread_stream_for_a_single_request_times_out)
{
    static char key[100000];
    struct rpc_limits limits = w.limits;
    struct raw_stream *s, *chat;

    teardown();
    limits.client_timeout_ms = 200;
    start(limits);
    raw_message(&body, key, sizeof(key), 0);
    chat = raw_stream(
        &raw, raw_post(&raw, "/test.T/Chat", body.data, body.size, false));
    raw_until(&raw, chat->data.size > 0);
    w.held = nullptr;
    s = raw_stream(&raw,
                   raw_post(&raw, "/test.T/Hold", body.data, body.size, true));
    raw_until(&raw, w.held != nullptr);
    memset(rpc_call_reserve(w.held, sizeof(key)), 0, sizeof(key));
    raw_until(&raw, s->closed);
    ck_assert(s->reset);
    ck_assert_ptr_null(w.held); /* the method got on_close */
    ck_assert(!chat->closed);
}

static const struct {
    const char *path;
    size_t missing; /* bytes of the message */
} incomplete[] = {
    {"/test.T/Echo", 1},
    {"/test.T/Echo", 0}, /* only the end of the request */
    {"/test.T/Chat", 1},
};

TEST(incomplete_request_times_out, .runs = ARRAY_LENGTH(incomplete))
{
    struct rpc_limits limits = w.limits;
    struct raw_stream *s, *idle;
    struct rpc_stats stats;

    teardown();
    limits.client_timeout_ms = 200;
    start(limits);
    raw_message(&body, "k", 1, 0);
    idle = raw_stream(
        &raw, raw_post(&raw, "/test.T/Chat", body.data, body.size, false));
    s = raw_stream(&raw, raw_post(&raw, incomplete[_i].path, body.data,
                                  body.size - incomplete[_i].missing, false));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, GRPC_DEADLINE_EXCEEDED);
    ck_assert(!idle->ended); /* between two messages */
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_eq(stats.calls_now, 1);
}

/* ---- connections --------------------------------------------------------- */

static bool is_served(struct raw *r)
{
    struct raw_stream *s =
        raw_stream(r, raw_post(r, "/test.T/Echo", body.data, body.size, true));

    raw_until(r, s->closed || r->eof);
    return s->closed && s->grpc_status == GRPC_OK;
}

/* A program that leaks connections must not block others. */
TEST(J5_new_connection_replaces_an_idle_one)
{
    enum { N = 4 };
    struct rpc_limits limits = w.limits;
    struct raw own, other, fillers[N - 1];
    struct rpc_stats stats;
    char name[CLIENT_NAME_BYTES];
    int32_t chat;

    teardown();
    limits.connections_max = N;
    limits.own_idle_ms = 3600000;
    start(limits);
    raw_message(&body, "k", 1, 0);
    chat = raw_post(&raw, "/test.T/Chat", body.data, body.size, false);
    raw_until(&raw, raw_stream(&raw, chat)->data.size > 0);
    for (int i = 0; i < N - 1; i++) {
        raw_open(&fillers[i], &w);
        ck_assert(is_served(&fillers[i]));
    }
    raw_open(&own, &w);
    ck_assert(!is_served(&own)); /* all of these were idle for a moment only */
    raw_open_from(&other, &w, 2);
    ck_assert(is_served(&other));
    raw_until(&fillers[0], fillers[0].eof);
    ck_assert(fillers[0].goaway);
    ck_assert(is_served(&fillers[1]));
    ck_assert(!raw.eof); /* the first of all, with an open call */
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_eq(stats.rejected, 1);
    ck_assert_uint_eq(stats.evicted, 2); /* own, and hoard[0] */
    ck_assert_uint_eq(rpc_server_largest_client(w.server, name), N - 1);
    ck_assert_str_eq(name, "127.0.0.1");
    for (int i = 0; i < N - 1; i++) {
        raw_close(&fillers[i]);
    }
    raw_close(&own);
    raw_close(&other);
}

/* As the operator's pawlctl on the machine of that program. The leaked
 * connections are alive: they send pings. */
TEST(new_connection_replaces_an_idle_one_of_its_own_address)
{
    struct rpc_limits limits = w.limits;
    struct raw leaked, own;

    teardown();
    limits.connections_max = 2;
    start(limits);
    raw_message(&body, "k", 1, 0);
    (void)raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
    raw_until(&raw, w.n_held == 1);
    raw_open(&leaked, &w);
    ck_assert(is_served(&leaked));
    for (raw_open(&own, &w); !is_served(&own); raw_open(&own, &w)) {
        raw_close(&own);
        nghttp2_submit_ping(leaked.session, 0, nullptr);
        raw_iteration(&leaked);
        (void)poll(nullptr, 0, 50); /* the backoff of a client */
    }
    raw_until(&leaked, leaked.eof);
    ck_assert_int_eq(w.n_closed, 0);
    raw_close(&leaked);
    raw_close(&own);
}

/* Each address has one connection, and that is not idle. */
TEST(J5_new_connection_replaces_the_connection_with_most_memory)
{
    enum { N = 3 };
    static char key[200000];
    struct rpc_limits limits = w.limits;
    struct raw fillers[N], other;
    struct rpc_stats stats;

    teardown();
    memory.max = 16000000;
    limits.memory = &memory;
    start(limits);
    raw_message(&body, key, sizeof(key), 0);
    for (int i = 0; i < N; i++) {
        size_t size = i == 1 ? 150000 : 1000, before = memory.used;

        raw_open_from(&fillers[i], &w, 2 + i);
        (void)raw_post(&fillers[i], "/test.T/Echo", body.data, size, false);
        raw_until(&fillers[i], (rpc_server_get_stats(w.server, &stats),
                                stats.calls_now == (size_t)i + 1 &&
                                    memory.used >= before + size));
    }
    memory.max = memory.used; /* as if there were many more of them */
    body.size = 0;
    raw_message(&body, "k", 1, 0);
    raw_open_from(&other, &w, 9);
    ck_assert(is_served(&other));
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_eq(stats.calls_now, N - 1);
    raw_until(&fillers[1], fillers[1].eof);
    for (int i = 0; i < N; i++) {
        raw_close(&fillers[i]);
    }
    raw_close(&other);
}

/* All clients have the same address, so shares by address do not help. */
TEST(unfinished_handshakes_leave_capacity_for_clients)
{
    enum { N = 8 };
    struct rpc_limits limits = w.limits;
    struct raw idle[3 * N], other;
    struct rpc_stats stats;

    teardown();
    limits.connections_max = N;
    start(limits);
    raw_message(&body, "k", 1, 0);
    ck_assert(is_served(&raw));
    for (int i = 0; i < 3 * N; i++) {
        raw_connect(&idle[i], &w);
        raw_write(&idle[i], "PRI", 3);
    }
    raw_open(&other, &w);
    ck_assert(is_served(&other));
    ck_assert(is_served(&raw));
    raw_until(&idle[0], idle[0].eof);
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_eq(stats.rejected, 0);
    ck_assert_uint_le(stats.connections_now, N + 1);
    for (int i = 0; i < 3 * N; i++) {
        raw_close(&idle[i]);
    }
    raw_close(&other);
}

/*
 * The client's machine lost power, or a NAT lost its table, so no FIN ever
 * arrives.
 */
TEST(lost_idle_client_times_out)
{
    struct rpc_limits limits = w.limits;
    struct rpc_stats stats;
    int on = 1;

    teardown();
    limits.client_timeout_ms = 1000;
    start(limits);
    raw_message(&body, "k", 1, 0);
    ck_assert(is_served(&raw));
    if (setsockopt(raw.fd, IPPROTO_TCP, TCP_REPAIR, &on, sizeof(on)) == 0) {
        close(raw.fd); /* silently, which needs CAP_NET_ADMIN */
        raw.fd = -1;
        world_until(&w, (rpc_server_get_stats(w.server, &stats),
                         stats.connections_now == 0));
    }
}

/* No connection can be accepted; the loop must not spin, and an idle one is
 * closed. */
TEST(idle_connection_is_closed_when_descriptors_run_out)
{
    struct rlimit files, few;
    struct raw other;
    int lowest;

    raw_message(&body, "k", 1, 0);
    ck_assert(is_served(&raw));
    raw_connect(&other, &w); /* waits for accept() */
    lowest = dup(0);
    close(lowest);
    getrlimit(RLIMIT_NOFILE, &files);
    few = files;
    few.rlim_cur = (rlim_t)lowest;
    setrlimit(RLIMIT_NOFILE, &few);
    raw_until(&raw, raw.eof);
    raw_write(&other, "GET / HTTP/1.1\r\n\r\n", 18);
    raw_until(&other, other.input.size > 0);
    setrlimit(RLIMIT_NOFILE, &files);
    raw_close(&other);
}

/* ---- memory -------------------------------------------------------------- */

/* A request that ends with its headers, for a path of one letter. */
static void put_request(struct buffer *b, uint32_t id)
{
    static const char block[] = "\x83\x86\x00\x05:path\x01x";
    uint8_t head[] = {0,
                      0,
                      sizeof(block) - 1,
                      1,
                      5,
                      (uint8_t)(id >> 24),
                      (uint8_t)(id >> 16),
                      (uint8_t)(id >> 8),
                      (uint8_t)id};

    buffer_append(b, head, sizeof(head));
    buffer_append(b, block, sizeof(block) - 1);
}

/*
 * Answers without a message are only frames in the session: with a client that
 * does not read them they must not gather without bound.
 */
TEST(server_stops_reading_from_a_client_that_does_not_read)
{
    enum { N = 50000 };
    static const char hello[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
                                "\0\0\0\4\0\0\0\0\0";
    struct sockaddr nobody = {.sa_family = AF_UNIX};
    struct rpc_stats stats;
    char drop[65536];
    size_t sent = 0;
    int fds[2], small = 4096, quiet = 0;

    ck_assert_int_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds),
                     0);
    setsockopt(fds[0], SOL_SOCKET, SO_SNDBUF, &small, sizeof(small));
    server_accept(w.server, fds[0], &nobody, nullptr);
    buffer_append(&body, hello, sizeof(hello) - 1);
    for (uint32_t i = 0; i < N; i++) {
        put_request(&body, 2 * i + 1);
    }
    while (sent < body.size && quiet < 10) { /* reads nothing */
        ssize_t n =
            send(fds[1], body.data + sent, body.size - sent, MSG_NOSIGNAL);

        ck_assert(n > 0 || errno == EAGAIN);
        sent += n > 0 ? (size_t)n : 0;
        quiet = n > 0 ? 0 : quiet + 1;
        world_iteration(&w);
    }
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_lt(stats.calls_now, 4000);
    ck_assert_uint_lt(stats.calls, N / 2);
    world_until(&w, ({ /* now it does */
                       ssize_t n = sent < body.size
                                       ? send(fds[1], body.data + sent,
                                              body.size - sent, MSG_NOSIGNAL)
                                       : 0;

                       sent += n > 0 ? (size_t)n : 0;
                       while (recv(fds[1], drop, sizeof(drop), 0) > 0) {
                       }
                       rpc_server_get_stats(w.server, &stats);
                       stats.calls == N &&stats.calls_now == 0;
    }));
    close(fds[1]);
}

/*
 * The client's machine is gone, or the client was stopped, and no ping is due
 * for hours.
 */
TEST(client_that_accepts_no_bytes_times_out)
{
    static char key[500000];
    struct rpc_limits limits = w.limits;
    struct rpc_stats stats;
    struct raw_stream *s;
    int32_t id;

    teardown();
    limits.client_timeout_ms = 100;
    start(limits);
    raw_message(&body, key, sizeof(key), 100); /* more than sockets hold */
    id = raw_post(&raw, "/test.T/List", body.data, body.size, true);
    s = raw_stream(&raw, id);
    raw_until(&raw, s->data.size == 65535);
    nghttp2_session_set_local_window_size(raw.session, 0, 0, 1 << 30);
    nghttp2_session_set_local_window_size(raw.session, 0, id, 1 << 30);
    raw_until(&raw, s->data.size > 65535);
    world_until(&w, (rpc_server_get_stats(w.server, &stats),
                     stats.connections_now == 0)); /* and it reads no more */
}

/* A message of two bytes a field takes some twenty times as much decoded. */
TEST(J5_requests_are_counted_at_their_decoded_size)
{
    enum { N = 60, FIELDS = 40000 };
    struct raw_stream *s[N];
    struct rpc_limits limits = w.limits;
    uint32_t size = 2 * FIELDS;
    uint8_t prefix[] = {0, 0, (uint8_t)(size >> 16), (uint8_t)(size >> 8),
                        (uint8_t)size};
    int rejected = 0;

    teardown();
    limits.message_bytes_max = 2 * FIELDS;
    memory.max = 16000000;
    limits.memory = &memory;
    start(limits);
    buffer_append(&body, prefix, sizeof(prefix));
    for (int i = 0; i < FIELDS; i++) {
        buffer_append(&body, "\x78\x00", 2); /* an unknown field: kept */
    }
    for (int i = 0; i < N; i++) {
        s[i] = raw_stream(
            &raw, raw_post(&raw, "/test.T/Echo", body.data, body.size, false));
    }
    raw_until(&raw, ({ /* a quarter of it for one connection */
                       rejected = 0;
                       for (int i = 0; i < N; i++) {
                           rejected +=
                               s[i]->grpc_status == GRPC_RESOURCE_EXHAUSTED;
                       }
                       rejected >= N - 3;
    }));
}

TEST(decoding_stops_at_the_memory_share_of_the_client)
{
    enum { FIELDS = 100000 };
    struct rpc_limits limits = w.limits;
    struct raw_stream *s;

    teardown();
    memory.max = 2000000;
    limits.memory = &memory;
    start(limits);
    buffer_reserve(&body, GRPC_PREFIX_BYTES);
    grpc_put_prefix(body.data, 2 * FIELDS);
    body.size = GRPC_PREFIX_BYTES;
    for (int i = 0; i < FIELDS; i++) {
        buffer_append(&body, "\x78\x00", 2);
    }
    s = raw_stream(&raw,
                   raw_post(&raw, "/test.T/Echo", body.data, body.size, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_uint_lt(memory.peak, memory.max);
}

TEST(stream_frees_the_buffer_of_a_large_message)
{
    static char key[500000];
    int32_t id = raw_post(&raw, "/test.T/Chat", nullptr, 0, false);
    struct raw_stream *s = raw_stream(&raw, id);

    raw_message(&body, key, sizeof(key), 0);
    raw_send_data(&raw, id, body.data, body.size, false);
    raw_until(&raw, s->data.size > 0);
    ck_assert_ptr_nonnull(w.held);
    ck_assert_uint_le(w.held->in.capacity, 100000);
}

/* Row 0: the client has much memory left. Row 1: it has little. */
TEST(idle_stream_keeps_its_output_buffer_for_a_short_time, .runs = 2)
{
    static uint8_t value[500000];
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT;
    struct rpc_limits limits = w.limits;
    struct raw_stream *s;
    int32_t id;

    teardown();
    memory = (struct budget){.max = (size_t)(_i == 0 ? 64 : 4) << 20};
    limits.memory = &memory;
    start(limits);
    id = raw_post(&raw, "/test.T/Chat", nullptr, 0, false);
    s = raw_stream(&raw, id);
    raw_message(&body, "k", 1, 0);
    raw_send_data(&raw, id, body.data, body.size, false);
    raw_until(&raw, s->data.size > 0);
    open_windows(id, 1 << 20);
    pair.value = (ProtobufCBinaryData){sizeof(value), value};
    rpc_call_send(w.held, &pair.base);
    raw_until(&raw, rpc_call_queued(w.held) == 0);
    ck_assert((w.held->stream.out.capacity > sizeof(value)) == (_i == 0));
    ck_assert((memory.used > sizeof(value)) == (_i == 0));
    for (int i = 0; i < 2; i++) {
        test_clock_advance((int64_t)limits.client_timeout_ms / 2);
        raw_iteration(&raw);
    }
    ck_assert_uint_eq(w.held->stream.out.capacity, 0);
    ck_assert_uint_lt(memory.used, sizeof(value));
}

/* The connection is over its share in both rows. */
TEST(error_text_is_sent_only_while_the_server_has_memory, .runs = 2)
{
    struct rpc_limits limits = w.limits;
    bool is_used_up = _i == 1;
    struct raw_stream *s;

    teardown();
    memory = (struct budget){.max = 16 * BUDGET_OWN_BYTES};
    limits.memory = &memory;
    start(limits);
    raw_message(&body, "k", 1, 0);
    (void)raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
    raw_until(&raw, w.held != nullptr);
    (void)rpc_call_charge(w.held, is_used_up ? budget_available(&memory) - 20000
                                             : memory.max / 2);
    s = raw_stream(&raw,
                   raw_post(&raw, "/test.T/Echo", body.data, body.size, true));
    raw_until(&raw, s->closed);
    if (is_used_up) {
        ck_assert(s->reset && s->reset_code == NGHTTP2_REFUSED_STREAM);
    } else {
        ck_assert_int_eq(s->grpc_status, GRPC_RESOURCE_EXHAUSTED);
    }
}

/* Each error text would need more memory. */
TEST(client_beyond_its_share_gets_no_error_text_if_it_has_many_calls)
{
    enum { N = 20 };
    struct raw_stream *s;

    raw_message(&body, "k", 1, 0);
    for (int i = 0; i < N; i++) {
        (void)raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
    }
    raw_until(&raw, w.n_held == N);
    ck_assert(!rpc_call_charge(w.held, rpc_call_queue_max(w.held)));
    s = raw_stream(&raw,
                   raw_post(&raw, "/test.T/Echo", body.data, body.size, true));
    raw_until(&raw, s->closed);
    ck_assert(s->reset && s->reset_code == NGHTTP2_REFUSED_STREAM);
}

TEST(largest_connection_of_the_largest_address_is_closed_for_memory)
{
    static const struct {
        int host;
        size_t bytes;
    } clients[] = {{2, 300000}, {2, 400000}, {2, 200000}, {3, 500000}};
    static struct raw large[ARRAY_LENGTH(clients)];
    struct budget *all = rpc_server_memory(w.server);

    raw_message(&body, "k", 1, 0);
    for (size_t i = 0; i < ARRAY_LENGTH(clients); i++) {
        w.held = nullptr;
        raw_open_from(&large[i], &w, clients[i].host);
        (void)raw_post(&large[i], "/test.T/Hold", body.data, body.size, true);
        raw_until(&large[i], w.held != nullptr);
        ck_assert(rpc_call_charge(w.held, clients[i].bytes));
    }
    all->max = all->used;
    ck_assert(is_served(&raw));
    raw_until(&large[1], large[1].eof);
    ck_assert_int_eq(w.n_closed, 1);
    for (size_t i = 0; i < ARRAY_LENGTH(clients); i++) {
        raw_close(&large[i]);
    }
}

/* ---- unauthenticated connections ----------------------------------------- */

static uint64_t n_over_share(void)
{
    struct rpc_stats stats;

    rpc_server_get_stats(w.server, &stats);
    return stats.over_share;
}

static void admit(struct world *world, struct rpc_call *c)
{
    (void)world;
    rpc_call_admit(c);
}

TEST(unauthenticated_connection_gets_little_memory_until_it_is_admitted)
{
    static char key[1 << 20];
    struct rpc_limits limits = w.limits;
    struct result r = {};
    struct rpc_call *c;

    teardown();
    limits.limits_unauthenticated = true;
    limits.message_bytes_max = 2 * sizeof(key);
    memory.max = 16 << 20;
    limits.memory = &memory;
    start(limits);
    raw_message(&body, key, RPC_UNAUTHENTICATED_MESSAGE_BYTES - 100, 0);
    for (size_t sent = 0; sent < memory.max / 3; sent += body.size) {
        (void)raw_post(&raw, "/test.T/Echo", body.data, body.size, false);
    }
    raw_until(&raw, n_over_share() > 0);
    ck_assert_uint_eq(rpc_server_memory(w.server)->used, 0);

    w.in_message = admit;
    c = world_call(&w, &r, "/test.T/Chat", 0);
    world_send(c, "hello", 5, 0);
    world_send(c, key, sizeof(key), 0);
    rpc_call_half_close(c);
    world_wait(&w, &r.closed);
    ck_assert_msg(r.code == GRPC_OK, "%s", r.text);
    result_release(&r);
}

/* A call that stays open. With a message it is admitted. */
static void open_chat(struct raw *r, bool with_message)
{
    int n_opened = w.n_opened;
    struct raw_stream *s =
        raw_stream(r, raw_post(r, "/test.T/Chat", body.data,
                               with_message ? body.size : 0, false));

    raw_until(r, r->eof ||
                     (with_message ? s->data.size > 0 : w.n_opened > n_opened));
}

TEST(new_connection_replaces_only_the_oldest_unauthenticated_one)
{
    struct rpc_limits limits = w.limits;
    struct raw member, old, recent, late[3];

    teardown();
    limits.limits_unauthenticated = true;
    limits.connections_max = 4;
    start(limits);
    w.in_message = admit;
    raw_message(&body, "k", 1, 0);
    open_chat(&raw, true);
    raw_open(&member, &w); /* so this address has most connections */
    open_chat(&member, true);
    raw_open_from(&old, &w, 2);
    open_chat(&old, false);
    raw_open_from(&recent, &w, 3);
    open_chat(&recent, false);
    for (int i = 0; i < 3; i++) {
        raw_open_from(&late[i], &w, 4 + i);
        open_chat(&late[i], true);
        ck_assert_int_eq(late[i].eof, i == 2); /* all others are clients */
        raw_until(&old, old.eof);
    }
    ck_assert(is_served(&raw));
    ck_assert(is_served(&member));
    for (int i = 0; i < 3; i++) {
        raw_close(&late[i]);
    }
    raw_close(&member);
    raw_close(&old);
    raw_close(&recent);
}

/* Row 0: memory runs out. Row 1: connections do. */
TEST(J5_unauthenticated_flood_closes_only_its_own_oldest_connections, .runs = 2)
{
    enum { N = 100 };
    static struct raw flood[N];
    struct rpc_limits limits = w.limits;
    struct rpc_stats stats;
    struct raw slow;

    teardown();
    memory.max = _i == 0 ? 1 << 20 : 1 << 30;
    limits.memory = &memory;
    limits.connections_max = _i == 0 ? 2 * N : N / 4;
    start(limits);
    raw_message(&body, "k", 1, 0);
    ck_assert(is_served(&raw));
    raw_open_from(&slow, &w, 2);
    raw_until(&slow, slow.settings);
    for (int i = 0; i < N; i++) {
        raw_open(&flood[i], &w);
        raw_until(&flood[i], flood[i].settings);
        rpc_server_get_stats(w.server, &stats);
        ck_assert_uint_le(stats.memory_bytes, memory.max);
    }
    ck_assert(!is_served(&flood[0]));
    ck_assert(is_served(&flood[N - 1]));
    ck_assert(is_served(&slow));
    ck_assert(is_served(&raw));
    for (int i = 0; i < N; i++) {
        raw_close(&flood[i]);
    }
    raw_close(&slow);
}

TEST(new_client_is_rejected_while_closed_connections_hold_all_memory)
{
    struct budget *all = rpc_server_memory(w.server);

    raw_message(&body, "k", 1, 0);
    budget_add(all, all->max);
    ck_assert(!is_served(&raw));
    budget_subtract(all, all->max);
    ck_assert(is_served(&raw));
}

/* A search for each call would let one read stall a server with many clients.
 */
TEST(rejected_connection_does_not_search_for_capacity_with_each_call)
{
    struct rpc_limits limits = w.limits;
    struct raw rejected;

    teardown();
    limits.connections_max = 1;
    limits.own_idle_ms = 3600000;
    start(limits);
    raw_message(&body, "k", 1, 0);
    (void)raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
    raw_until(&raw, w.held != nullptr);
    raw_open_from(&rejected, &w, 2);
    ck_assert(!is_served(&rejected));
    rpc_call_fail(w.held, ST_NO_LEADER);
    ck_assert(is_served(&raw)); /* it is idle now, so a search would find it */
    ck_assert(!is_served(&rejected));
    raw_close(&rejected);
}

TEST(rejected_connection_stays_rejected_while_memory_is_used_up)
{
    struct budget *all = rpc_server_memory(w.server);
    size_t bytes = all->max - all->max / 100;

    raw_message(&body, "k", 1, 0);
    budget_add(all, bytes);
    ck_assert(!is_served(&raw));
    ck_assert(!is_served(&raw));
    budget_subtract(all, bytes);
}

/* Otherwise each read of a full server would visit all connections. */
TEST(one_search_for_large_clients_frees_memory_for_many_reads)
{
    enum { N = 200 };
    static struct raw large[N];
    struct budget *all = rpc_server_memory(w.server);
    struct rpc_stats stats;

    raw_message(&body, "k", 1, 0);
    for (int i = 0; i < N; i++) {
        raw_open(&large[i], &w);
        (void)raw_post(&large[i], "/test.T/Hold", body.data, body.size, true);
        raw_until(&large[i], w.n_held == i + 1);
        ck_assert(rpc_call_charge(w.held, 60000));
    }
    all->max = all->used;
    ck_assert(is_served(&raw));
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_ge(stats.evicted, 3);
    ck_assert_uint_le(stats.evicted, 4);
    for (int i = 0; i < N; i++) {
        raw_close(&large[i]);
    }
}

/* Some clients try another endpoint only after they have lost a connection. */
TEST(rejected_connection_times_out)
{
    struct rpc_limits limits = w.limits;

    teardown();
    limits.connections_max = 0;
    limits.client_timeout_ms = 200;
    start(limits);
    raw_message(&body, "k", 1, 0);
    ck_assert(!is_served(&raw));
    raw_until(&raw, raw.eof);
}

TEST(unauthenticated_connection_that_is_not_admitted_times_out)
{
    struct rpc_limits limits = w.limits;
    struct raw unauthenticated;

    teardown();
    limits.limits_unauthenticated = true;
    limits.client_timeout_ms = 200;
    start(limits);
    w.in_message = admit;
    raw_message(&body, "k", 1, 0);
    open_chat(&raw, true);
    raw_open(&unauthenticated, &w);
    open_chat(&unauthenticated, false);
    raw_until(&unauthenticated, unauthenticated.eof);
    ck_assert(is_served(&raw));
    raw_close(&unauthenticated);
}

int main(void)
{
    return suite_run(setup, teardown);
}
