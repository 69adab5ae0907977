/*
 * test_http.c - HTTP/1.0 and 1.1 on a server's port: what is sent for each
 * request, several requests on a connection, slow and broken clients.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "proto/rpc/http.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

static struct world w;
static struct raw raw;
static struct rpc_call *held; /* of /hold */
static int n_closed;

/* ---- the server ---------------------------------------------------------- */

/*
 *   /hold   no response until respond() is called
 *   /large  ten million bytes
 *   /host   as below, but with the header "host"
 *   else    method, target, header "x" and body, in a line
 */
static void on_request(struct rpc_call *c)
{
    rpc_http_set_state(c, mem_alloc(1, sizeof(struct buffer)));
    if (strcmp(rpc_http_target(c), "/hold") == 0) {
        held = c;
    }
}

static void on_data(struct rpc_call *c, const uint8_t *data, size_t size)
{
    buffer_append(rpc_http_state(c), data, size);
}

static void respond(struct rpc_call *c, const void *data, size_t size)
{
    const struct rpc_http_header type = {"Content-Type", "text/plain"};

    rpc_http_respond(c, 200, &type, 1, data, size);
}

#define LARGE_BYTES ((size_t)10000000)

static void on_end(struct rpc_call *c)
{
    const struct buffer *body = rpc_http_state(c);
    struct slice x = {};
    char *text;

    if (c == held) {
        return;
    }
    if (strcmp(rpc_http_target(c), "/large") == 0) {
        text = mem_alloc(LARGE_BYTES, 1);
        respond(c, text, LARGE_BYTES);
    } else {
        bool wants_host = strcmp(rpc_http_target(c), "/host") == 0;

        (void)rpc_call_metadata(c, wants_host ? "host" : "x", &x);
        text = mem_printf(
            "%s %s %.*s %.*s", rpc_http_method(c), rpc_http_target(c),
            (int)x.size, x.size > 0 ? (const char *)x.data : "",
            (int)body->size, body->size > 0 ? (const char *)body->data : "");
        respond(c, text, strlen(text));
    }
    free(text);
}

static void on_close(struct rpc_call *c)
{
    buffer_release(rpc_http_state(c));
    free(rpc_http_state(c));
    n_closed++;
}

static const struct rpc_http http = {
    .protocol = &h2_http1,
    .on_request = on_request,
    .on_data = on_data,
    .on_end = on_end,
    .on_close = on_close,
};

static void start(uint32_t client_timeout_ms)
{
    held = nullptr;
    n_closed = 0;
    world_init(&w);
    w.limits.handshake_ms = 300;
    w.limits.client_timeout_ms = client_timeout_ms;
    w.limits.header_bytes_max = 4096;
    world_start(&w);
    rpc_server_set_http(w.server, &http, nullptr);
    raw_connect(&raw, &w);
}

static void setup(void)
{
    start(600);
}

/* While a socket is full, TCP applies the timeout too, in real time. */
static void setup_large(void)
{
    start(3600000);
}

/* A test can skip this timeout a few times, and TCP does not apply it first. */
static void setup_skipping(void)
{
    start(120000);
}

static void release(void)
{
    raw_close(&raw);
    world_release(&w);
}

static void teardown(void)
{
    struct result r = {};

    world_unary(&w, &r, "/test.T/Echo", "alive", 0);
    ck_assert_int_eq(r.code, GRPC_OK);
    result_release(&r);
    release();
}

static void write_text(const char *text)
{
    raw_write(&raw, text, strlen(text));
}

static struct rpc_stats server_stats(void)
{
    struct rpc_stats stats;

    rpc_server_get_stats(w.server, &stats);
    return stats;
}

static bool received(const char *text)
{
    return raw.input.size >= strlen(text) &&
           memmem(raw.input.data, raw.input.size, text, strlen(text)) !=
               nullptr;
}

/* ---- one request --------------------------------------------------------- */

#define OK "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n"
#define CLOSE "Connection: close\r\n"

static const struct {
    const char *request, *response;
} rows[] = {
    {"GET /a?b=c HTTP/1.1\r\nHost: x\r\nX: y\r\n\r\n",
     OK "Content-Length: 13\r\n\r\nGET /a?b=c y "},
    {"POST / HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc",
     OK "Content-Length: 11\r\n\r\nPOST /  abc"},
    {"PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
     "1\r\na\r\n2;x=y\r\nbc\r\n0\r\nX: late\r\n\r\n",
     OK "Content-Length: 10\r\n\r\nPUT /  abc"},
    {"HEAD /a HTTP/1.1\r\n\r\n", OK "Content-Length: 9\r\n\r\n"},
    {"GET /a HTTP/1.0\r\n\r\n",
     OK "Content-Length: 8\r\n" CLOSE "\r\nGET /a  "},
    {"GET /a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
     OK "Content-Length: 8\r\nConnection: keep-alive\r\n\r\nGET /a  "},
    {"PUT / HTTP/1.0\r\nConnection: keep-alive\r\n"
     "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
     OK "Content-Length: 7\r\n" CLOSE "\r\nPUT /  "},
    {"GET /a HTTP/1.1\r\nX: \ty z \t\r\n\r\n",
     OK "Content-Length: 11\r\n\r\nGET /a y z "},
    {"GET HTTP://h:1/a?b HTTP/1.1\r\n\r\n",
     OK "Content-Length: 10\r\n\r\nGET /a?b  "},
    {"GET https://h HTTP/1.1\r\n\r\n", OK "Content-Length: 7\r\n\r\nGET /  "},
    {"GET http://a/host HTTP/1.1\r\nHost: b\r\n\r\n", "GET /host a "},
    {"GET /host HTTP/1.1\r\nHost: b\r\n\r\n", "GET /host b "},
    {"GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n",
     "HTTP/1.1 400 Bad Request\r\n"},
    {"GET / HTTP/1.1\r\nX : y\r\n\r\n", "HTTP/1.1 400 Bad Request\r\n"},
    {"GET /a HTTP/1.1\r\nConnection: close\r\n\r\n",
     OK "Content-Length: 8\r\n" CLOSE "\r\nGET /a  "},
    {"GET /a HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n",
     OK "Content-Length: 8\r\n\r\nGET /a  "},
    {"POST / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n"
     "Content-Length: 3\r\n\r\nabc",
     OK "Content-Length: 11\r\n\r\nPOST /  abc"},
    {"POST / HTTP/1.1\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nabc",
     "HTTP/1.1 400 Bad Request\r\n"},
    {"GET / HTTP/1.1\r\nNo colon\r\n\r\n", "HTTP/1.1 400 Bad Request\r\n"},
    {"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n",
     "HTTP/1.1 400 Bad Request\r\n"},
    {"FETCH / HTTP/1.1\r\n\r\n", "HTTP/1.1 400 Bad Request\r\n"},
    {"PRI * HTTP/1.1\r\n\r\nSM\r\n\r\n", "HTTP/1.1 400 Bad Request\r\n"},
};

/* Without "Date: ", which changes. */
static void remove_date(void)
{
    uint8_t *at =
        memmem(raw.input.data, raw.input.size, "Date: ", sizeof("Date: ") - 1);
    uint8_t *end;

    if (at != nullptr) {
        end = (uint8_t *)memchr(at, '\n', raw.input.size) + 1;
        memmove(at, end, raw.input.size - (size_t)(end - raw.input.data));
        raw.input.size -= (size_t)(end - at);
    }
}

static void check_response(const char *expected)
{
    raw_until(&raw, received("\r\n\r\n"));
    remove_date();
    raw_until(&raw, raw.input.size >= strlen(expected));
    ck_assert_msg(received(expected), "%.*s", (int)raw.input.size,
                  (const char *)raw.input.data);
}

TEST(request_gets_its_response, .runs = ARRAY_LENGTH(rows))
{
    write_text(rows[_i].request);
    check_response(rows[_i].response);
}

TEST(request_in_pieces_gets_the_same_response, .runs = ARRAY_LENGTH(rows))
{
    for (const char *at = rows[_i].request; *at != '\0'; at++) {
        raw_write(&raw, at, 1);
        raw_iteration(&raw);
    }
    check_response(rows[_i].response);
}

TEST(request_with_an_expect_header_gets_100_continue)
{
    write_text("POST / HTTP/1.1\r\nExpect: 100-continue\r\n"
               "Content-Length: 3\r\n\r\n");
    raw_until(&raw, received("HTTP/1.1 100 Continue\r\n\r\n"));
    raw.input.size = 0;
    write_text("a");
    raw_iteration(&raw);
    write_text("bc");
    raw_until(&raw, received("POST /  abc"));
    ck_assert(!received("Continue"));
}

TEST(status_304_has_no_content_length)
{
    write_text("GET /hold HTTP/1.1\r\n\r\n");
    raw_until(&raw, held != nullptr);
    rpc_http_respond(held, 304, nullptr, 0, nullptr, 0);
    check_response("HTTP/1.1 304 Not Modified\r\n\r\n");
}

TEST(metadata_of_a_response_becomes_a_header)
{
    write_text("GET /hold HTTP/1.1\r\n\r\n");
    raw_until(&raw, held != nullptr);
    rpc_call_set_metadata(held, "name", "value");
    respond(held, "a", 1);
    check_response(OK
                   "grpc-metadata-name: value\r\nContent-Length: 1\r\n\r\na");
}

TEST(second_response_to_a_request_is_ignored)
{
    write_text("GET /hold HTTP/1.1\r\n\r\n");
    raw_until(&raw, held != nullptr);
    respond(held, "a", 1);
    respond(held, "bc", 2);
    check_response(OK "Content-Length: 1\r\n\r\na");
    ck_assert(!received("bc"));
}

TEST(request_gets_100_continue_only_after_all_its_headers)
{
    write_text("POST / HTTP/1.1\r\nExpect: 100-continue\r\nX: y\r\n");
    world_until(&w, server_stats().calls == 1);
    ck_assert_uint_eq(server_stats().traffic.sent, 0);
    write_text("Content-Length: 1\r\n\r\n");
    raw_until(&raw, received("HTTP/1.1 100 Continue\r\n\r\n"));
    ck_assert_uint_eq(server_stats().traffic.sent, raw.input.size);
}

TEST(client_of_http_1_0_gets_no_100_continue)
{
    write_text("POST /hold HTTP/1.0\r\nExpect: 100-continue\r\n"
               "Content-Length: 1\r\n\r\n");
    raw_until(&raw, held != nullptr);
    write_text("a");
    respond(held, "b", 1);
    raw_until(&raw, raw.eof);
    ck_assert(!received("Continue"));
}

TEST(large_response_is_complete, .setup = setup_large)
{
    write_text("GET /large HTTP/1.1\r\n\r\n");
    raw_until(&raw, raw.input.size > LARGE_BYTES);
    ck_assert(received("Transfer-Encoding: chunked\r\n"));
    raw_until(&raw, memcmp(raw.input.data + raw.input.size - 7, "\r\n0\r\n\r\n",
                           7) == 0);
}

TEST(large_response_of_http_1_0_ends_with_the_connection, .setup = setup_large)
{
    write_text("GET /large HTTP/1.0\r\n\r\n");
    raw_until(&raw, raw.eof);
    ck_assert(!received("chunked"));
    ck_assert(raw.input.size > LARGE_BYTES);
}

/* ---- several on a connection --------------------------------------------- */

TEST(pipelined_requests_are_served_in_order)
{
    write_text("GET /hold HTTP/1.1\r\n\r\nPOST /2 HTTP/1.1\r\n"
               "Content-Length: 1\r\n\r\nbGET /3 HTTP/1.1\r\n\r\n");
    raw_until(&raw, held != nullptr);
    for (int i = 0; i < 5; i++) {
        raw_iteration(&raw);
    }
    ck_assert_uint_eq(raw.input.size, 0);
    respond(held, "first", 5);
    held = nullptr;
    raw_until(&raw, received("GET /3  "));
    ck_assert(memmem(raw.input.data, raw.input.size, "first", 5) <
              memmem(raw.input.data, raw.input.size, "POST /2  b", 10));
}

/* _i: the body would need several writes. */
TEST(response_to_head_has_no_body_before_the_next_response, .runs = 2,
     .setup = setup_large)
{
    write_text(_i == 0 ? "HEAD /a" : "HEAD /large");
    write_text(" HTTP/1.1\r\n\r\nGET /next HTTP/1.1\r\n\r\n");
    raw_until(&raw, received("GET /next  "));
    ck_assert(received("GMT\r\n\r\n" OK));
}

TEST(request_inherits_nothing_from_the_one_before_it)
{
    char *text = mem_printf("POST /a HTTP/1.1\r\nHost: h\r\nY: %03000d\r\n"
                            "X: x\r\nContent-Length: 1\r\n\r\nb",
                            0);

    for (int i = 0; i < 3; i++) {
        write_text(text);
        check_response(OK "Content-Length: 11\r\n\r\nPOST /a x b");
        raw.input.size = 0;
    }
    free(text);
}

/* The rest of a rejected request must not be taken for another request. */
TEST(nothing_is_served_after_the_last_response, .runs = 2)
{
    write_text(_i == 0 ? "GET /a HTTP/1.1\r\nConnection: close\r\n\r\n"
                       : "GET /a HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n");
    write_text("GET /hold HTTP/1.1\r\n\r\n");
    raw_until(&raw, raw.eof);
    ck_assert_ptr_null(held);
}

static void on_drained(void *is_drained)
{
    *(bool *)is_drained = true;
}

/* _i: a request is in progress. */
TEST(drain_closes_a_connection_once_it_has_no_request, .runs = 2,
     .teardown = release)
{
    bool is_drained = false;

    write_text(_i == 0 ? "GET /a" : "GET /hold");
    write_text(" HTTP/1.1\r\n\r\n");
    raw_until(&raw, held != nullptr || n_closed == 1);
    rpc_server_drain(w.server, on_drained, &is_drained);
    if (held != nullptr) {
        raw_iteration(&raw);
        respond(held, "last", 4);
        raw_until(&raw, received(CLOSE "\r\nlast"));
    }
    raw_until(&raw, raw.eof);
    shutdown(raw.fd, SHUT_RDWR);
    world_wait(&w, &is_drained);
}

TEST(client_that_disconnects_ends_its_request)
{
    write_text("GET /hold HTTP/1.1\r\n\r\n");
    raw_until(&raw, held != nullptr);
    shutdown(raw.fd, SHUT_RDWR);
    world_until(&w, n_closed == 1);
}

/* The server stops reading in the middle of these requests. */
static void write_long_pipeline(void)
{
    char *text = mem_printf("GET /next HTTP/1.1\r\nX: %01000d\r\n\r\n", 0);

    write_text("GET /hold HTTP/1.1\r\n\r\n");
    for (int i = 0; i < 80; i++) {
        write_text(text);
        raw_iteration(&raw);
    }
    raw_until(&raw, held != nullptr);
    free(text);
}

TEST(client_that_disconnects_after_a_long_pipeline_ends_its_request,
     .setup = setup_large)
{
    write_long_pipeline();
    shutdown(raw.fd, SHUT_RDWR);
    world_until(&w, n_closed == 1);
}

TEST(long_pipeline_is_served_after_a_prompt_response, .setup = setup_large)
{
    write_long_pipeline();
    test_clock_advance(500);
    raw_iteration(&raw);
    respond(held, "first", 5);
    held = nullptr;
    raw_until(&raw, n_closed == 81);
    ck_assert(!received(CLOSE));
}

TEST(long_pipeline_is_dropped_behind_a_slow_response, .setup = setup_large)
{
    write_long_pipeline();
    test_clock_advance(1000);
    raw_iteration(&raw);
    respond(held, "first", 5);
    raw_until(&raw, raw.eof);
    ck_assert(received(CLOSE "\r\nfirst"));
    ck_assert_int_eq(n_closed, 1);
}

/* The client closes its sending side, as `printf ... | nc` does. */
TEST(client_that_half_closes_its_connection_gets_its_response)
{
    write_text("GET /hold HTTP/1.1\r\n\r\n");
    raw_until(&raw, held != nullptr);
    shutdown(raw.fd, SHUT_WR);
    for (int i = 0; i < 5; i++) {
        raw_iteration(&raw); /* the server reads the end */
    }
    ck_assert_int_eq(n_closed, 0);
    respond(held, "late", 4);
    raw_until(&raw, received("\r\nlate"));
    raw_until(&raw, raw.eof);
}

/* The sizes: the end of the response is in the socket, or in the stream. */
TEST(slow_client_that_half_closes_gets_the_whole_response, .runs = 2)
{
    static char text[1000000];
    size_t size = _i == 0 ? 160000 : sizeof(text);
    uint64_t start_ms;

    teardown();
    world_init(&w);
    w.limits.charges_sockets = true;
    world_start(&w);
    rpc_server_set_http(w.server, &http, nullptr);
    raw_connect(&raw, &w);
    write_text("GET /hold HTTP/1.1\r\n\r\n");
    raw_until(&raw, held != nullptr);
    memcpy(text + size - sizeof("end"), "end", sizeof("end"));
    respond(held, text, size);
    world_iteration(&w);
    shutdown(raw.fd, SHUT_WR);
    start_ms = clock_ms();
    world_until(&w, clock_ms() > start_ms + 1200); /* above HALF_CLOSE_MS */
    raw_until(&raw, raw.eof);
    ck_assert(received("end"));
}

TEST(response_before_the_end_of_the_request_closes_the_connection)
{
    write_text("POST /hold HTTP/1.1\r\nContent-Length: 1000\r\n\r\nabc");
    raw_until(&raw, held != nullptr);
    respond(held, "no", 2);
    raw_until(&raw, raw.eof);
    ck_assert(received(CLOSE "\r\nno"));
}

/* ---- limits -------------------------------------------------------------- */

TEST(empty_timeout_in_the_first_header_gets_400)
{
    write_text("GET / HTTP/1.1\r\nGrpc-Timeout:\r\n\r\n");
    raw_until(&raw, received("HTTP/1.1 400 "));
}

/* A long text goes between the two parts. */
static const char *const large_heads[][2] = {
    {"GET /", " HTTP/1.1\r\n\r\n"},
    {"GET / HTTP/1.1\r\nX", ": y\r\n\r\n"},
    {"GET / HTTP/1.1\r\nX: ", "\r\n\r\n"},
};

TEST(url_or_header_above_the_limit_gets_431, .runs = ARRAY_LENGTH(large_heads))
{
    char *text =
        mem_printf("%s%05000d%s", large_heads[_i][0], 0, large_heads[_i][1]);

    write_text(text);
    raw_until(&raw, received("HTTP/1.1 431 "));
    free(text);
}

TEST(url_or_header_without_an_end_gets_431, .runs = ARRAY_LENGTH(large_heads))
{
    char *text = mem_printf("%s%020000d", large_heads[_i][0], 0);

    write_text(text);
    raw_until(&raw, raw.eof);
    ck_assert(received("HTTP/1.1 431 "));
    free(text);
}

/* Each header counts 32 bytes more than its text. _i: the excess. */
TEST(headers_may_be_as_large_as_the_limit_but_no_larger, .runs = 2)
{
    int size = (int)w.limits.header_bytes_max - (int)strlen("/X") - 32 + _i;
    char *text = mem_printf("GET / HTTP/1.1\r\nX: %0*d\r\n\r\n", size, 7);

    write_text(text);
    raw_until(&raw, received(_i == 0 ? "0007 " : "HTTP/1.1 431 "));
    free(text);
}

static const char *const incomplete[] = {
    "GET / HT",
    "GET / HTTP/1.1\r\nX: y\r\n",
    "POST / HTTP/1.1\r\nContent-Length: 5\r\n\r\nabc",
    "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n",
};

TEST(incomplete_request_times_out, .runs = ARRAY_LENGTH(incomplete))
{
    write_text(incomplete[_i]);
    raw_until(&raw, raw.eof);
    ck_assert(received("HTTP/1.1 408 Request Timeout\r\n"));
}

TEST(client_that_does_not_read_is_closed)
{
    int small = 4096;

    setsockopt(raw.fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof(small));
    write_text("GET /large HTTP/1.1\r\n\r\n");
    world_until(&w, n_closed == 1);
}

TEST(server_itself_closes_a_client_that_does_not_read, .setup = setup_skipping)
{
    write_text("GET /large HTTP/1.1\r\n\r\n");
    for (int i = 0; i < 20; i++) {
        world_iteration(&w);
    }
    ck_assert_int_eq(n_closed, 0);
    for (int i = 0; i < 10 && n_closed == 0; i++) {
        test_clock_advance((int64_t)w.limits.client_timeout_ms);
        world_iteration(&w);
    }
    ck_assert_int_eq(n_closed, 1);
}

TEST(client_that_pauses_keeps_its_connection_until_the_timeout,
     .setup = setup_skipping)
{
    write_text("GET /large HTTP/1.1\r\n\r\n");
    for (int i = 0; i < 100; i++) {
        world_iteration(&w);
    }
    /* The server checks twice in each timeout. */
    test_clock_advance((int64_t)w.limits.client_timeout_ms / 2);
    world_iteration(&w);
    raw_until(&raw, raw.eof || raw.input.size > LARGE_BYTES);
    ck_assert(!raw.eof);
}

TEST(body_may_take_longer_than_the_timeout_while_it_arrives,
     .setup = setup_skipping)
{
    write_text("POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\n");
    for (int i = 0; i < 4; i++) {
        write_text("a");
        raw_iteration(&raw);
        raw_iteration(&raw);
        test_clock_advance((int64_t)w.limits.client_timeout_ms / 2);
        raw_iteration(&raw);
    }
    ck_assert_uint_eq(raw.input.size, 0);
    test_clock_advance((int64_t)w.limits.client_timeout_ms);
    raw_until(&raw, received("HTTP/1.1 408 "));
}

/* The headers have the short time limit, also after an earlier request. */
TEST(second_request_with_incomplete_headers_times_out, .setup = setup_large)
{
    write_text("GET /a HTTP/1.1\r\n\r\nGET /b HTTP/1.1\r\nX: y\r\n");
    raw_until(&raw, raw.eof);
    ck_assert(received("GET /a  HTTP/1.1 408 "));
}

TEST(slow_response_and_idle_connection_have_no_timeout, .setup = setup_skipping)
{
    write_text("GET /hold HTTP/1.1\r\n\r\n");
    raw_until(&raw, held != nullptr);
    test_clock_advance((int64_t)w.limits.client_timeout_ms);
    raw_iteration(&raw);
    respond(held, "late", 4);
    held = nullptr;
    raw_until(&raw, received("late"));
    test_clock_advance((int64_t)w.limits.client_timeout_ms);
    raw_iteration(&raw);
    write_text("GET /next HTTP/1.1\r\n\r\n");
    raw_until(&raw, raw.eof || received("GET /next  "));
    ck_assert(received("GET /next  ") && !received(CLOSE));
}

TEST(long_pipeline_stays_in_the_socket, .setup = setup_large)
{
    static const char more[100000];

    write_long_pipeline();
    for (int i = 0; i < 20; i++) {
        (void)send(raw.fd, more, sizeof(more),
                   MSG_NOSIGNAL); /* it may be full */
        (void)event_base_loop(w.base, EVLOOP_NONBLOCK);
    }
    ck_assert_uint_lt(server_stats().traffic.received, 4 * sizeof(more));
}

/* ---- the end of a connection --------------------------------------------- */

/* _i: the server has closed its side first. */
TEST(connection_without_a_request_is_freed_when_its_client_closes, .runs = 2,
     .setup = setup_large)
{
    uint64_t start_ms;

    write_text(_i == 0 ? "GET /a HTTP/1.1\r\n\r\n" : "GET /a HTTP/1.0\r\n\r\n");
    raw_until(&raw, received("GET /a  "));
    start_ms = clock_ms();
    shutdown(raw.fd, SHUT_WR);
    world_until(&w, server_stats().connections_now == 0);
    ck_assert_uint_lt(clock_ms() - start_ms, w.limits.handshake_ms);
}

TEST(closed_connection_is_freed_although_its_client_stays, .setup = setup_large)
{
    write_text("GET /a HTTP/1.0\r\n\r\n");
    raw_until(&raw, raw.eof);
    test_clock_advance((int64_t)w.limits.handshake_ms);
    world_until(&w, server_stats().connections_now == 0);
}

/* The request ends, but most of its response still waits for the socket. */
static void respond_into_full_socket(const char *request)
{
    static char text[100000];

    raw_use_small_socket(&raw);
    write_text(request);
    world_until(&w, held != nullptr);
    memcpy(text + sizeof(text) - sizeof("end"), "end", sizeof("end"));
    respond(held, text, sizeof(text));
    world_until(&w, n_closed == 1 && server_stats().connections_now == 1);
    ck_assert_uint_gt(server_stats().queued_bytes, 0);
}

/* Row 0: the server closes first. Row 1: the client does. */
TEST(end_of_the_last_response_is_written_before_the_close, .runs = 2,
     .setup = setup_large)
{
    respond_into_full_socket(_i == 0 ? "GET /hold HTTP/1.0\r\n\r\n"
                                     : "GET /hold HTTP/1.1\r\n\r\n");
    if (_i == 1) {
        shutdown(raw.fd, SHUT_WR);
    }
    raw_until(&raw, raw.eof);
    ck_assert(received("end"));
}

TEST(client_that_does_not_read_the_end_of_a_response_is_closed,
     .setup = setup_skipping)
{
    respond_into_full_socket("GET /hold HTTP/1.1\r\n\r\n");
    test_clock_advance((int64_t)w.limits.client_timeout_ms);
    world_until(&w, server_stats().connections_now == 0);
}

TEST(client_that_reads_slowly_keeps_its_connection, .setup = setup_skipping)
{
    respond_into_full_socket("GET /hold HTTP/1.1\r\n\r\n");
    for (int i = 0; i < 4; i++) {
        raw_iteration(&raw);
        world_iteration(&w);
        test_clock_advance((int64_t)w.limits.client_timeout_ms / 2);
    }
    raw_until(&raw, raw.eof || received("end"));
    ck_assert(received("end"));
}

int main(void)
{
    return suite_run(setup, teardown);
}
