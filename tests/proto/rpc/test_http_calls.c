/*
 * test_http_calls.c - methods that are called over HTTP/1: the framing of
 * streamed responses, and the limits and ends of such calls.
 *
 * The target is the method's path, and each part of the body is the key of one
 * message. The response has each key, and then the status in brackets.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "proto/base/text.h"
#include "proto/h2/grpc.h"
#include "proto/rpc/http.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

#define TIMEOUT_MS 120000

static struct world w;
static struct raw raw;
static struct budget memory;
static bool has_finished;
static enum grpc_code final_code;

/* ---- the server ---------------------------------------------------------- */

static void on_request(struct rpc_call *c)
{
    has_finished = false;
    if (!rpc_http_call(c, rpc_http_target(c))) {
        rpc_http_respond(c, 404, nullptr, 0, nullptr, 0);
    }
}

static void on_data(struct rpc_call *c, const uint8_t *data, size_t size)
{
    struct buffer message = {};

    raw_message(&message, (const char *)data, size, 2);
    memset(message.data, 0xff, GRPC_PREFIX_BYTES); /* this is free space */
    rpc_http_message(c, message.data, message.size);
    buffer_release(&message);
}

static void on_start(struct rpc_call *c)
{
    rpc_http_start(c, nullptr, 0);
}

static void on_finish(struct rpc_call *c, enum grpc_code code, const char *text)
{
    has_finished = true;
    final_code = code;
    if (rpc_call_queued(c) > 0 || w.held == c || w.n_half_closed > 0) {
        rpc_http_end(c);
    } else {
        rpc_http_respond(c, 400, nullptr, 0, text, strlen(text));
    }
}

/* Writes the key of one message, or the status after the last. */
static size_t translate(struct rpc_call *c, uint8_t *text, size_t size,
                        bool *more)
{
    Etcdserverpb__RangeResponse *m;
    struct slice head, tail;
    struct buffer packed = {};

    if (!rpc_http_peek(c, &head, &tail)) {
        *more = !has_finished;
        return *more ? 0
                     : (size_t)snprintf((char *)text, size, "[%d]", final_code);
    }
    buffer_append(&packed, head.data, head.size);
    buffer_append(&packed, tail.data, tail.size);
    m = etcdserverpb__range_response__unpack(nullptr, packed.size, packed.data);
    ck_assert_ptr_nonnull(m);
    ck_assert_uint_le(m->kvs[0]->key.len, size);
    size = m->kvs[0]->key.len;
    memcpy(text, m->kvs[0]->key.data, size);
    etcdserverpb__range_response__free_unpacked(m, nullptr);
    buffer_release(&packed);
    rpc_http_skip(c);
    *more = true;
    return size;
}

static const struct rpc_http http = {
    .protocol = &h2_http1,
    .on_request = on_request,
    .on_data = on_data,
    .on_end = rpc_http_half_close,
    .on_start = on_start,
    .on_finish = on_finish,
    .translate = translate,
};

static void start(bool limits_unauthenticated)
{
    world_init(&w);
    w.limits.limits_unauthenticated = limits_unauthenticated;
    memory = (struct budget){.max = (size_t)64 << 20};
    w.limits.memory = &memory;
    w.limits.client_timeout_ms = TIMEOUT_MS;
    world_start(&w);
    rpc_server_set_http(w.server, &http, nullptr);
    raw_connect(&raw, &w);
}

static void setup(void)
{
    start(false);
}

static void setup_unauthenticated(void)
{
    start(true);
}

static void teardown(void)
{
    raw_close(&raw);
    world_release(&w);
    ck_assert_uint_eq(memory.used, 0);
}

/* ---- the client ---------------------------------------------------------- */

static void write_text(const char *text)
{
    raw_write(&raw, text, strlen(text));
}

static bool received(const char *text)
{
    return raw.input.size >= strlen(text) &&
           memmem(raw.input.data, raw.input.size, text, strlen(text)) !=
               nullptr;
}

/* Check that exactly this follows the head of the response. */
static void check_body(const char *expected)
{
    size_t size = strlen(expected), start;

    raw_until(&raw, received("\r\n\r\n"));
    start = (size_t)((uint8_t *)memmem(raw.input.data, raw.input.size,
                                       "\r\n\r\n", 4) +
                     4 - raw.input.data);
    raw_until(&raw, raw.input.size >= start + size);
    ck_assert_uint_eq(raw.input.size, start + size);
    ck_assert(memcmp(raw.input.data + start, expected, size) == 0);
}

static void open_chat(const char *headers)
{
    write_text("POST /test.T/Chat HTTP/1.1\r\nTransfer-Encoding: chunked\r\n");
    write_text(headers);
    write_text("\r\n1\r\na\r\n");
    check_body("1\r\na\r\n");
}

/* ---- framing ------------------------------------------------------------- */

#define LIST "POST /test.T/List HTTP/1.1\r\nContent-Length: 2\r\n\r\nab"
#define LIST_BODY "2\r\nab\r\n2\r\nab\r\n3\r\n[0]\r\n0\r\n\r\n"

TEST(each_response_on_a_connection_has_its_own_framing)
{
    for (int i = 0; i < 2; i++) {
        write_text(LIST);
        check_body(LIST_BODY);
        ck_assert(received("Transfer-Encoding: chunked\r\n"));
        raw.input.size = 0;
        write_text("GET /unknown HTTP/1.1\r\n\r\n");
        check_body("");
        ck_assert(received("Content-Length: 0\r\n") && !received("chunked"));
        raw.input.size = 0;
    }
}

TEST(stream_for_http_1_0_ends_with_the_connection_despite_keep_alive)
{
    write_text("POST /test.T/List HTTP/1.0\r\nConnection: keep-alive\r\n"
               "Content-Length: 2\r\n\r\nab");
    raw_until(&raw, raw.eof);
    check_body("abab[0]");
    ck_assert(received("Connection: close\r\n") && !received("Content-Length"));
}

TEST(idle_stream_sends_no_empty_chunk_and_outlasts_the_timeout)
{
    open_chat("");
    for (int i = 0; i < 3; i++) {
        test_clock_advance(TIMEOUT_MS);
        raw_iteration(&raw);
    }
    write_text("1\r\nb\r\n0\r\n\r\n");
    check_body("1\r\na\r\n1\r\nb\r\n3\r\n[0]\r\n0\r\n\r\n");
}

TEST(stream_of_unknown_length_does_not_wait_after_a_request_with_a_length)
{
    write_text(LIST);
    check_body(LIST_BODY);
    raw.input.size = 0;
    open_chat("");
}

TEST(stream_begins_only_after_a_body_of_known_length)
{
    write_text("POST /test.T/Chat HTTP/1.1\r\nContent-Length: 2\r\n\r\na");
    raw_until(&raw, w.held != nullptr);
    raw_iteration(&raw);
    ck_assert_uint_eq(raw.input.size, 0);
    write_text("b");
    check_body("1\r\na\r\n1\r\nb\r\n3\r\n[0]\r\n0\r\n\r\n");
}

TEST(message_with_a_shared_tail_is_translated_whole)
{
    static const uint8_t count[] = {4 << 3, 1}; /* RangeResponse.count */
    /* These begin RangeResponse.kvs of 5003 bytes, and its key of 5000. */
    static const uint8_t tags[] = {2 << 3 | 2, 0x8b, 0x27,
                                   1 << 3 | 2, 0x88, 0x27};
    char *key = mem_printf("%05000d", 1);
    char *body = mem_printf("1\r\na\r\n1388\r\n%s\r\n1388\r\n%s\r\n", key, key);
    struct buffer b = {};
    struct shared *shared;

    buffer_append(&b, tags, sizeof(tags));
    buffer_append(&b, key, strlen(key));
    shared = shared_new(&b);
    open_chat("");
    /* The first message has a copy of the tail, and must not get the second's.
     */
    for (int i = 0; i < 2; i++) {
        memcpy(rpc_call_reserve_with_tail(w.held, sizeof(count),
                                          shared_bytes(shared),
                                          i == 0 ? nullptr : shared),
               count, sizeof(count));
    }
    check_body(body);
    shared_release(shared);
    free(body);
    free(key);
}

TEST(shared_tail_belongs_only_to_its_own_message)
{
    struct buffer b = {};
    struct shared *shared;
    struct slice head, tail;

    text_printf(&b, "%05000d", 0);
    shared = shared_new(&b);
    open_chat("");
    ck_assert_ptr_nonnull(rpc_call_reserve(w.held, 10));
    ck_assert_ptr_nonnull(
        rpc_call_reserve_with_tail(w.held, 20, shared_bytes(shared), shared));
    for (size_t i = 0; i < 2; i++) {
        ck_assert(rpc_http_peek(w.held, &head, &tail));
        ck_assert_uint_eq(head.size, 10 + 10 * i);
        ck_assert_uint_eq(tail.size, 5000 * i);
        rpc_http_skip(w.held);
    }
    shared_release(shared);
}

/* Announces a chunk of two bytes, writes it in two steps, and then one more. */
static size_t translate_in_steps(struct rpc_call *c, uint8_t *text, size_t,
                                 bool *more)
{
    static int step;

    *more = ++step < 4;
    if (step == 1) {
        rpc_http_begin_chunk(c, 2);
    } else if (step == 2) {
        rpc_http_yield(c);
        return 0;
    }
    text[0] = (uint8_t)('0' + step);
    return 1;
}

TEST(chunk_may_be_written_in_several_iterations)
{
    static struct rpc_http in_steps;

    in_steps = http;
    in_steps.translate = translate_in_steps;
    rpc_server_set_http(w.server, &in_steps, nullptr);
    write_text(LIST);
    check_body("2\r\n13\r\n1\r\n4\r\n0\r\n\r\n");
}

/* ---- the end of a call --------------------------------------------------- */

TEST(deadline_ends_a_stream_with_its_status)
{
    open_chat("Grpc-Timeout: 5S\r\n");
    test_clock_advance(5000);
    check_body("1\r\na\r\n3\r\n[4]\r\n0\r\n\r\n");
    ck_assert_int_eq(w.n_closed, 1);
}

TEST(malformed_chunk_ends_a_stream_without_a_second_response)
{
    open_chat("");
    write_text("x\r\n");
    raw_until(&raw, w.n_closed == 1);
    raw_until(&raw, raw.eof);
    check_body("1\r\na\r\n");
}

/* Without its last chunk, the client knows that the response is incomplete. */
TEST(message_beyond_the_share_closes_the_connection)
{
    open_chat("");
    ck_assert_ptr_null(rpc_call_reserve(w.held, memory.max));
    raw_until(&raw, raw.eof);
    check_body("1\r\na\r\n");
    ck_assert_int_eq(w.n_closed, 1);
}

TEST(stream_whose_body_stays_incomplete_times_out)
{
    write_text("POST /test.T/Chat HTTP/1.1\r\nContent-Length: 2\r\n\r\na");
    raw_until(&raw, w.held != nullptr);
    test_clock_advance(TIMEOUT_MS);
    raw_until(&raw, raw.eof);
    check_body("408 Request Timeout\n");
    ck_assert(!received("200 OK"));
    ck_assert_int_eq(w.n_closed, 1);
}

TEST(client_that_disconnects_within_its_body_ends_the_call)
{
    open_chat("");
    shutdown(raw.fd, SHUT_WR);
    raw_until(&raw, w.n_closed == 1);
}

TEST(error_says_that_a_request_which_no_handler_got_was_not_applied)
{
    write_text("POST /test.T/Echo HTTP/1.1\r\n\r\n");
    raw_until(&raw, received("no request message"));
    ck_assert(received("grpc-metadata-pawl-outcome: not-applied\r\n"));
}

TEST(client_beyond_its_share_is_closed_if_it_pipelines_a_request)
{
    write_text("POST /test.T/Hold HTTP/1.1\r\nContent-Length: 1\r\n\r\na");
    raw_until(&raw, w.held != nullptr);
    ck_assert(!rpc_call_charge(w.held, memory.max / 2));
    write_text(LIST);
    raw_until(&raw, raw.eof);
    ck_assert_int_eq(w.n_closed, 1);
}

/* _i: the whole server has hardly any memory left. */
TEST(client_beyond_its_share_gets_429, .runs = 2)
{
    size_t bytes = memory.max - memory.max / (_i == 0 ? 2 : 32);
    struct budget *client;
    struct rpc_call *c;

    write_text("POST /test.T/Hold HTTP/1.1\r\nContent-Length: 1\r\n\r\na");
    raw_until(&raw, w.held != nullptr);
    c = w.held;
    client = rpc_call_memory(c);
    w.held = nullptr; /* so on_finish() sends a complete response */
    rpc_call_abort(c, GRPC_ABORTED, "");
    raw_until(&raw, received("\r\n\r\n"));
    budget_add(client, bytes);
    write_text(LIST);
    raw_until(&raw, received("HTTP/1.1 429 "));
    budget_subtract(client, bytes);
}

TEST(idle_call_gets_no_head_before_its_status_is_known)
{
    write_text("POST /test.T/Hold HTTP/1.1\r\nContent-Length: 1\r\n\r\na");
    raw_until(&raw, w.held != nullptr);
    rpc_call_ping_idle(w.held);
    raw_iteration(&raw);
    ck_assert_uint_eq(raw.input.size, 0);
}

TEST(empty_message_is_offered_for_translation)
{
    struct slice head, tail;

    open_chat("");
    ck_assert_ptr_nonnull(rpc_call_reserve(w.held, 0));
    ck_assert(rpc_http_peek(w.held, &head, &tail));
    ck_assert_uint_eq(head.size + tail.size, 0);
    rpc_http_skip(w.held);
    ck_assert_uint_eq(rpc_call_queued(w.held), 0);
}

static const char *const unfinished_heads[] = {"GET /", "GET / HTTP/1.1\r\nX",
                                               "GET / HTTP/1.1\r\nX: "};

TEST(unfinished_head_is_charged, .runs = ARRAY_LENGTH(unfinished_heads))
{
    char *text = mem_printf("%s%050000d", unfinished_heads[_i], 0);

    write_text(LIST); /* this admits the connection */
    check_body(LIST_BODY);
    write_text(text);
    raw_until(&raw, memory.used > strlen(text));
    free(text);
}

static bool is_translation_paused;

static size_t translate_later(struct rpc_call *c, uint8_t *text, size_t size,
                              bool *more)
{
    *more = true;
    return is_translation_paused ? 0 : translate(c, text, size, more);
}

/* The client may be gone, and an idle stream would never find out. */
TEST(half_closed_stream_ends_once_its_queued_output_is_sent)
{
    static struct rpc_http later;

    later = http;
    later.translate = translate_later;
    later.on_end = rpc_call_ping_idle; /* it leaves the call open */
    rpc_server_set_http(w.server, &later, nullptr);
    is_translation_paused = true;
    write_text("POST /test.T/Chat HTTP/1.1\r\nContent-Length: 1\r\n\r\na");
    shutdown(raw.fd, SHUT_WR);
    raw_until(&raw, received("\r\n\r\n"));
    for (int i = 0; i < 3; i++) {
        raw_iteration(&raw);
        test_clock_advance(1000);
    }
    ck_assert_int_eq(w.n_closed, 0);
    is_translation_paused = false;
    rpc_http_yield(w.held);
    check_body("1\r\na\r\n");
    test_clock_advance(1000);
    raw_until(&raw, w.n_closed == 1);
}

static void flush_too_early(struct world *, struct rpc_call *c)
{
    rpc_loop_flush(w.loop);
    ck_assert_uint_gt(rpc_call_queued(c), 0);
}

TEST(flush_does_nothing_while_a_request_is_parsed)
{
    w.in_message = flush_too_early;
    open_chat("");
}

TEST(body_of_a_unary_call_has_no_timeout_while_it_arrives)
{
    write_text(
        "POST /test.T/Hold HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n");
    for (int i = 0; i < 5; i++) {
        write_text("0"); /* a leading zero of the chunk's size */
        raw_iteration(&raw);
        raw_iteration(&raw);
        test_clock_advance(TIMEOUT_MS / 2);
    }
    write_text("1\r\na\r\n0\r\n\r\n");
    raw_until(&raw, w.held != nullptr || raw.input.size > 0);
    ck_assert_ptr_nonnull(w.held);
}

/* Such a stream may be a watch, whose client is paused. */
TEST(open_stream_may_stay_unread_for_any_time)
{
    Etcdserverpb__RangeResponse m = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT, *pairs = &pair;
    static uint8_t key[100000];

    raw_use_small_socket(&raw);
    open_chat("");
    pair.key = (ProtobufCBinaryData){sizeof(key), key};
    m.n_kvs = 1;
    m.kvs = &pairs;
    rpc_call_send(w.held, &m.base);
    for (int i = 0; i < 4; i++) {
        world_iteration(&w);
        test_clock_advance(TIMEOUT_MS);
    }
    ck_assert_int_eq(w.n_closed, 0);
    raw_until(&raw, raw.input.size > sizeof(key));
}

/* Each message is a write of its own. _i: the connection is admitted. */
TEST(one_flush_makes_few_writes_for_unauthenticated_connections, .runs = 2,
     .setup = setup_unauthenticated)
{
    Etcdserverpb__RangeResponse m = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT, *pairs = &pair;
    uint8_t key = 'k';
    uint64_t start_ms;

    open_chat("");
    if (_i == 1) {
        rpc_call_admit(w.held);
    }
    pair.key = (ProtobufCBinaryData){1, &key};
    m.n_kvs = 1;
    m.kvs = &pairs;
    for (int i = 0; i < 300; i++) {
        rpc_call_send(w.held, &m.base);
    }
    rpc_loop_flush(w.loop);
    ck_assert_int_eq(rpc_call_queued(w.held) == 0, _i == 1);
    /* The loop must wake up for the rest without any other event. */
    event_del(w.tick);
    start_ms = clock_ms();
    (void)event_base_loop(w.base, _i == 0 ? EVLOOP_ONCE : EVLOOP_NONBLOCK);
    rpc_loop_flush(w.loop);
    ck_assert_uint_eq(rpc_call_queued(w.held), 0);
    ck_assert_uint_lt(clock_ms() - start_ms, 500);
}

int main(void)
{
    return suite_run(setup, teardown);
}
