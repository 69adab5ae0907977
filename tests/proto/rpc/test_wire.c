/*
 * test_wire.c - a server's exact responses in HTTP/2: the error for each
 * invalid request; flow control.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zlib.h>

#include "proto/h2/grpc.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

static struct world w;
static struct raw raw;
static struct budget memory; /* for tests that limit it */
static struct buffer body;

static void setup(void)
{
    world_init(&w);
    w.limits.message_bytes_max = 100000;
    world_start(&w);
    raw_open(&raw, &w);
    raw_message(&body, "key", 3, 7);
}

static void teardown(void)
{
    raw_close(&raw);
    world_release(&w);
    buffer_release(&body);
}

/* Restart the server with other limits. */
static void restart(struct rpc_limits limits)
{
    teardown();
    body = (struct buffer){};
    world_init(&w);
    w.limits = limits;
    world_start(&w);
    raw_open(&raw, &w);
    raw_message(&body, "key", 3, 7);
}

/* ---- headers ------------------------------------------------------------- */

#define COMMON ":scheme", "http", ":authority", "localhost"

static const struct {
    const char *headers[20];
    int http_status, grpc_status;
    const char *message;
} header_rows[] = {
    {{":method", "GET", COMMON, ":path", "/test.T/Echo", "content-type",
      "application/grpc"},
     405,
     13,
     "Received a HEADERS frame with :method \"GET\" which should be POST"},
    {{":method", "POST", COMMON, ":path", "/test.T/Echo", "content-type",
      "application/json"},
     415,
     3,
     "invalid gRPC request content-type \"application/json\""},
    {{":method", "POST", COMMON, ":path", "/test.T/Echo", "content-type",
      "application/grpcx"},
     415,
     3,
     "invalid gRPC request content-type \"application/grpcx\""},
    {{":method", "POST", COMMON, ":path", "/test.T/Echo"},
     415,
     3,
     "invalid gRPC request content-type \"\""},
    {{":method", "POST", COMMON, ":path", "/test.T/Echo", "content-type",
      "application/grpc", "grpc-timeout", "5"},
     400,
     13,
     "malformed grpc-timeout: \"5\""},
    {{":method", "POST", COMMON, ":path", "/test.T/Echo", "content-type",
      "application/grpc", "grpc-timeout", "0n"},
     200,
     4,
     "context deadline exceeded"},
    {{":method", "POST", COMMON, ":path", "/test.T/Echo", "content-type",
      "application/grpc", "grpc-encoding", "deflate"},
     200,
     12,
     "grpc: Decompressor is not installed for grpc-encoding \"deflate\""},
    {{":method", "POST", COMMON, ":path", "/test.T/Echo", "content-type",
      "application/grpc", "x-bin", "!"},
     400,
     13,
     "malformed binary metadata in header \"x-bin\""},
    {{":method", "POST", COMMON, ":path", "/no.Such/Echo", "content-type",
      "application/grpc"},
     200,
     12,
     "unknown service no.Such"},
    {{":method", "POST", COMMON, ":path", "/test.T/No", "content-type",
      "application/grpc"},
     200,
     12,
     "unknown method No for service test.T"},
    {{":method", "POST", COMMON, ":path", "/a\"b\\c", "content-type",
      "application/grpc"},
     200,
     12,
     "malformed method name: \"/a\\\"b\\\\c\""},
    /*
     * gRPC's rules for header fields are checked, but not those of HTTP/2
     * (h2.c).
     */
    {{":method", "POST", COMMON, ":path", "/a\x01", "content-type",
      "application/grpc"},
     200,
     12,
     "malformed method name: \"/a\\x01\""},
    {{":method", "POST", COMMON, "te", "trailers", ":path", "/test.T/Echo"},
     415,
     3,
     "invalid gRPC request content-type \"\""},
};

/*
 * A second call on the connection, which an error of the first must not affect.
 */
static int32_t other;

static void check_other(void)
{
    struct raw_stream *s = raw_stream(&raw, other);
    size_t before = s->data.size;

    raw_send_data(&raw, other, body.data, body.size, false);
    raw_until(&raw, s->data.size > before);
    ck_assert(!s->closed);
}

static void open_other(void)
{
    other = raw_post(&raw, "/test.T/Chat", nullptr, 0, false);
    check_other();
}

TEST(wrong_headers_get_one_block_with_the_status,
     .runs = ARRAY_LENGTH(header_rows))
{
    struct raw_stream *s;

    open_other();
    s = raw_stream(&raw, raw_request(&raw, header_rows[_i].headers, body.data,
                                     body.size, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->http_status, header_rows[_i].http_status);
    ck_assert_int_eq(s->grpc_status, header_rows[_i].grpc_status);
    ck_assert_str_eq(s->message, header_rows[_i].message);
    ck_assert_str_eq(s->content_type, "application/grpc");
    ck_assert_int_eq(s->n_blocks, 1);
    ck_assert_uint_eq(s->data.size, 0);
    check_other();
}

static const struct {
    const char *name, *value, *content_type;
} good_rows[] = {
    {"content-type", "application/grpc", "application/grpc"},
    {"content-type", "application/grpc+proto", "application/grpc+proto"},
    {"content-type", "application/grpc;charset=utf-8", "application/grpc"},
    {"content-type", "application/grpc+x;y", "application/grpc+x"},
    {"grpc-timeout", "99999999H", "application/grpc"},
    {"grpc-encoding", "identity", "application/grpc"},
    {"user-agent", "grpc-go/1.26.0", "application/grpc"},
    {"grpc-future", "yes", "application/grpc"},
    {"x-bin", "AAEC,AwQF", "application/grpc"},
};

TEST(good_headers_get_headers_data_trailers, .runs = ARRAY_LENGTH(good_rows))
{
    const char *headers[] = {":method",
                             "POST",
                             ":path",
                             "/test.T/Echo",
                             COMMON,
                             good_rows[_i].name,
                             good_rows[_i].value,
                             "content-type",
                             "application/grpc",
                             nullptr};
    struct raw_stream *s;

    if (strcmp(good_rows[_i].name, "content-type") == 0) {
        headers[10] = nullptr;
    }
    s = raw_stream(&raw,
                   raw_request(&raw, headers, body.data, body.size, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->http_status, 200);
    ck_assert_int_eq(s->grpc_status, 0);
    ck_assert_str_eq(s->content_type, good_rows[_i].content_type);
    ck_assert_int_eq(s->n_blocks, 2);
    ck_assert_uint_gt(s->data.size, GRPC_PREFIX_BYTES);
    ck_assert(!s->reset);
}

/* Up to 64 KiB in a field and 256 KiB in all. More ends the connection. */
static const struct {
    size_t n, value_bytes;
} large_headers[] = {{5, 5000}, {1, 65536}, {2000, 100}, {3, 65536}};

TEST(headers_above_the_limit_end_only_their_call,
     .runs = ARRAY_LENGTH(large_headers))
{
    char *value = mem_alloc(large_headers[_i].value_bytes + 1, 1);
    struct rpc_limits limits = w.limits;
    const char *headers[2 * RAW_HEADERS] = {
        ":method", "POST",         ":path",           "/test.T/Echo",
        COMMON,    "content-type", "application/grpc"};
    struct raw_stream *s;
    size_t at = 0;

    limits.header_bytes_max = 20000;
    restart(limits);
    open_other();
    memset(value, 'v', large_headers[_i].value_bytes);
    while (headers[at] != nullptr) {
        at++;
    }
    for (size_t i = 0; i < large_headers[_i].n; i++) {
        headers[at++] = "x-baggage";
        headers[at++] = value;
    }
    for (int i = 0; i < 2; i++) { /* the table of headers stays in step */
        s = raw_stream(&raw,
                       raw_request(&raw, headers, body.data, body.size, true));
        raw_until(&raw, s->closed);
        ck_assert_int_eq(s->grpc_status, GRPC_RESOURCE_EXHAUSTED);
        ck_assert_ptr_nonnull(strstr(s->message, " vs. 20000 bytes)"));
        check_other();
    }
    free(value);
}

/* ---- bodies -------------------------------------------------------------- */

static const struct {
    const char *path;
    const char *body;
    size_t size;
    int grpc_status;
    const char *message;
} body_rows[] = {
    {"/test.T/Echo", "", 0, 13,
     "cardinality violation: received no request message from "
     "non-client-streaming RPC"},
    {"/test.T/Echo", "\0\0\0\0\0\0\0\0\0\0", 10, 13,
     "cardinality violation: received multiple request messages for "
     "non-client-streaming RPC"},
    {"/test.T/Echo", "\1\0\0\0\0", 5, 13,
     "grpc: compressed flag set with identity or empty encoding"},
    {"/test.T/Echo", "\2\0\0\0\0", 5, 13,
     "grpc: received unexpected payload format 2"},
    {"/test.T/Echo", "\0\0\1\x86\xa1", 5, 8,
     "grpc: received message larger than max (100001 vs. 100000)"},
    {"/test.T/Echo", "\0\xff\xff\xff\xff", 5, 8,
     "grpc: received message larger than max (4294967295 vs. 100000)"},
    {"/test.T/Echo", "\0\0\0\0\2\x0a\x05", 7, 13,
     "grpc: failed to unmarshal the received message: proto: cannot parse "
     "invalid wire-format data"},
    {"/test.T/Echo", "\0\0\0\0\5ab", 7, 13, "unexpected EOF"},
    {"/test.T/Echo", "\0\0", 2, 13, "unexpected EOF"},
    {"/test.T/Chat", "\0\0\0\0\5ab", 7, 13, "unexpected EOF"},
    {"/test.T/Chat", "\0\0\0\0\2\x0a\x05", 7, 13,
     "grpc: failed to unmarshal the received message: proto: cannot parse "
     "invalid wire-format data"},
    {"/test.T/Chat", "\0\0\0\0\0\1\0\0\0\0", 10, 13,
     "grpc: compressed flag set with identity or empty encoding"},
};

TEST(wrong_body_has_its_status, .runs = ARRAY_LENGTH(body_rows))
{
    struct raw_stream *s;

    open_other();
    s = raw_stream(&raw, raw_post(&raw, body_rows[_i].path, body_rows[_i].body,
                                  body_rows[_i].size, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->http_status, 200);
    ck_assert_int_eq(s->grpc_status, body_rows[_i].grpc_status);
    ck_assert_str_eq(s->message, body_rows[_i].message);
    /* on_close is called only after another handler. */
    ck_assert_int_eq(w.n_closed, w.n_opened - 1);
    check_other();
}

/* Appends a compressed message, whose prefix is left to the caller. */
static void append_gzip(struct buffer *out, uint8_t *data, size_t size)
{
    uint8_t packed[1024];
    z_stream z = {.avail_in = (uInt)size,
                  .next_out = packed,
                  .avail_out = sizeof(packed)};

    z.next_in = data;
    ck_assert_int_eq(deflateInit2(&z, 9, Z_DEFLATED, 31, 8, 0), Z_OK);
    ck_assert_int_eq(deflate(&z, Z_FINISH), Z_STREAM_END);
    buffer_append(out, packed, z.total_out);
    deflateEnd(&z);
}

static int32_t post_gzip(const char *path, const struct buffer *b, bool end)
{
    const char *const headers[] = {":method",
                                   "POST",
                                   COMMON,
                                   ":path",
                                   path,
                                   "content-type",
                                   "application/grpc",
                                   "grpc-encoding",
                                   "gzip",
                                   nullptr};

    return raw_request(&raw, headers, b->data, b->size, end);
}

enum gzip_fault { INTACT, PLAIN, WRONG_SIZE, WRONG_CRC, TWO_MEMBERS, EMPTY };

static const struct {
    size_t key_bytes; /* a large message has four more bytes */
    enum gzip_fault fault;
    enum grpc_code code;
} gzip_rows[] = {
    {0, INTACT, GRPC_OK},
    {3, INTACT, GRPC_OK},
    {3, PLAIN, GRPC_OK},
    {99996, INTACT, GRPC_OK},
    {99997, INTACT, GRPC_RESOURCE_EXHAUSTED},
    {99997, WRONG_SIZE, GRPC_INTERNAL},
    {3, WRONG_CRC, GRPC_INTERNAL},
    {3, TWO_MEMBERS, GRPC_INTERNAL},
    {3, EMPTY, GRPC_INTERNAL},
};

TEST(gzip_message_has_the_limit_of_its_decompressed_size,
     .runs = ARRAY_LENGTH(gzip_rows))
{
    static char key[100000];
    enum gzip_fault fault = gzip_rows[_i].fault;
    struct buffer plain = {}, packed = {};
    const struct buffer *sent = fault == PLAIN ? &plain : &packed;
    int n_members = fault == EMPTY ? 0 : fault == TWO_MEMBERS ? 2 : 1;
    struct raw_stream *s;

    raw_message(&plain, key, gzip_rows[_i].key_bytes, 0);
    buffer_append(&packed, plain.data, GRPC_PREFIX_BYTES);
    for (int i = 0; i < n_members; i++) {
        append_gzip(&packed, plain.data + GRPC_PREFIX_BYTES,
                    plain.size - GRPC_PREFIX_BYTES);
    }
    grpc_put_prefix(packed.data, packed.size - GRPC_PREFIX_BYTES);
    packed.data[0] = 1;
    if (fault == WRONG_SIZE || fault == WRONG_CRC) {
        packed.data[packed.size - (fault == WRONG_SIZE ? 2 : 8)] ^= 1;
    }
    s = raw_stream(&raw, post_gzip("/test.T/Sum", sent, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, (int)gzip_rows[_i].code);
    buffer_release(&plain);
    buffer_release(&packed);
}

static int n_served;

/* It takes longer than all turns of one iteration. */
static void serve_slowly(struct world *world, struct rpc_call *c)
{
    (void)world;
    (void)c;
    n_served++;
    test_clock_advance(5);
}

/* One read may hold a hundred messages of the largest size. */
TEST(gzip_messages_do_not_hold_up_the_loop)
{
    static char key[99996];
    struct buffer plain = {}, one = {}, many = {};
    int32_t id;

    raw_message(&plain, key, sizeof(key), 0);
    buffer_append(&one, plain.data, GRPC_PREFIX_BYTES);
    append_gzip(&one, plain.data + GRPC_PREFIX_BYTES,
                plain.size - GRPC_PREFIX_BYTES);
    grpc_put_prefix(one.data, one.size - GRPC_PREFIX_BYTES);
    one.data[0] = 1;
    for (int i = 0; i < 5; i++) {
        buffer_append(&many, one.data, one.size);
    }
    n_served = 0;
    w.in_message = serve_slowly;
    id = post_gzip("/test.T/Chat", &one, false);
    raw_until(&raw, n_served == 1);
    raw_send_data(&raw, id, many.data, many.size, false);
    for (int before = 1; before < 6; before++) {
        raw_until(&raw, n_served > before);
        ck_assert_int_eq(n_served, before + 1);
    }
    buffer_release(&plain);
    buffer_release(&one);
    buffer_release(&many);
}

TEST(body_may_come_in_pieces)
{
    int32_t id = raw_post(&raw, "/test.T/Chat", nullptr, 0, false);
    struct raw_stream *s = raw_stream(&raw, id);

    for (int round = 0; round < 3; round++) {
        for (size_t i = 0; i < body.size; i++) {
            raw_send_data(&raw, id, body.data + i, 1, false);
            raw_iteration(&raw);
        }
    }
    raw_send_data(&raw, id, nullptr, 0, true);
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, 0);
    /* key in a KeyValue in the list, and the count */
    ck_assert_uint_eq(s->data.size, 3 * (5 + 9));
}

static void hold_call(struct rpc_call *c, const ProtobufCMessage *)
{
    w.held = c;
}

/* AuthUserAddRequest has a string in field 1, and RangeRequest has bytes. */
TEST(handler_learns_that_a_zero_byte_has_cut_a_string, .runs = 3)
{
    static struct rpc_method method = {.path = "/test.T/Text",
                                       .on_message = hold_call};

    method.request = _i == 2 ? &etcdserverpb__range_request__descriptor
                             : &etcdserverpb__auth_user_add_request__descriptor;
    rpc_server_add(w.server, &method, 1, &w);
    body.size = 0;
    raw_message(&body, _i == 0 ? "abc" : "a\0c", 3, 0);
    (void)raw_post(&raw, method.path, body.data, body.size, true);
    raw_until(&raw, w.held != nullptr);
    ck_assert_int_eq(rpc_call_has_cut_string(w.held), _i == 1);
    ck_assert_uint_eq(rpc_call_request_bytes(w.held),
                      body.size - GRPC_PREFIX_BYTES);
}

TEST(trailers_of_a_request_only_end_it)
{
    static uint8_t name[] = "grpc-timeout", value[] = "malformed";
    const nghttp2_nv trailer = {name, value, sizeof(name) - 1,
                                sizeof(value) - 1, 0};
    int32_t id = raw_post(&raw, "/test.T/Chat", body.data, body.size, false);
    struct raw_stream *s = raw_stream(&raw, id);

    raw_until(&raw, s->data.size > 0);
    ck_assert_int_eq(nghttp2_submit_trailer(raw.session, id, &trailer, 1), 0);
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, GRPC_OK);
    ck_assert_int_eq(w.n_opened, 1);
}

/* Each field counts 32 bytes more than its text. _i: the excess. */
TEST(header_block_may_be_as_large_as_the_limit_but_no_larger, .runs = 2)
{
    const char *headers[] = {":method",      "POST",         ":path",
                             "/test.T/Echo", "content-type", "application/grpc",
                             nullptr};
    struct rpc_limits limits = w.limits;
    struct raw_stream *s;

    limits.header_bytes_max = 3 * 32 - (size_t)_i;
    for (size_t i = 0; headers[i] != nullptr; i++) {
        limits.header_bytes_max += strlen(headers[i]);
    }
    restart(limits);
    s = raw_stream(&raw,
                   raw_request(&raw, headers, body.data, body.size, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status,
                     _i == 0 ? GRPC_OK : status_code(ST_HEADERS_TOO_LARGE));
}

TEST(early_response_is_followed_by_a_reset_without_error)
{
    struct raw_stream *s = raw_stream(
        &raw, raw_post(&raw, "/no.Such/M", body.data, body.size, false));

    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, 12);
    ck_assert(s->ended);
    ck_assert(s->reset);
    ck_assert_uint_eq(s->reset_code, NGHTTP2_NO_ERROR);
}

TEST(deadline_that_passes_gets_its_status_and_reset)
{
    const char *headers[] = {":method",
                             "POST",
                             ":path",
                             "/test.T/Chat",
                             COMMON,
                             "content-type",
                             "application/grpc",
                             "grpc-timeout",
                             "30m",
                             nullptr};
    struct raw_stream *s = raw_stream(
        &raw, raw_request(&raw, headers, body.data, body.size, false));

    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, 4);
    ck_assert_str_eq(s->message, "context deadline exceeded");
    ck_assert_int_eq(w.n_closed, 1);
}

TEST(deadline_of_an_unread_response_resets_the_stream)
{
    const char *headers[] = {":method",
                             "POST",
                             ":path",
                             "/test.T/List",
                             COMMON,
                             "content-type",
                             "application/grpc",
                             "grpc-timeout",
                             "100m",
                             nullptr};
    char key[1000];
    struct raw_stream *s;
    struct rpc_stats stats;

    memset(key, 'k', sizeof(key));
    body.size = 0;
    raw_message(&body, key, sizeof(key), 100); /* more than the window */
    s = raw_stream(&raw,
                   raw_request(&raw, headers, body.data, body.size, true));
    raw_until(&raw, s->closed);
    ck_assert(s->reset);
    ck_assert_uint_eq(s->reset_code, NGHTTP2_CANCEL);
    world_until(&w,
                (rpc_server_get_stats(w.server, &stats), stats.calls_now == 0));
}

TEST(client_reset_closes_the_handler)
{
    int32_t id = raw_post(&raw, "/test.T/Hold", body.data, body.size, true);

    raw_until(&raw, w.held != nullptr);
    nghttp2_submit_rst_stream(raw.session, 0, id, NGHTTP2_CANCEL);
    raw_until(&raw, w.n_closed == 1);
    ck_assert_ptr_null(w.held);
}

/* By default, nghttp2 1.67 and later tolerate only 1,000 such frames. */
TEST(data_in_flight_for_a_rejected_call_does_not_close_the_connection)
{
    static const uint8_t too_large[] = {0, 1, 0, 0, 0};
    int32_t id =
        raw_post(&raw, "/test.T/Hold", too_large, sizeof(too_large), false);
    const uint8_t frame[] = {0, 0, 1, NGHTTP2_DATA, 0, 0, 0, 0, (uint8_t)id, 0};

    raw_until(&raw, raw_stream(&raw, id)->reset);
    for (int i = 0; i < 20000; i++) {
        raw_write(&raw, frame, sizeof(frame));
    }
    (void)raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
    raw_until(&raw, w.held != nullptr || raw.eof || raw.goaway);
    ck_assert_ptr_nonnull(w.held);
}

TEST(streams_opened_before_the_limit_is_known_are_rejected)
{
    struct raw_stream *s[5];
    struct rpc_limits limits = w.limits;
    int rejected = 0;

    limits.streams_max = 2;
    restart(limits);
    for (int i = 0; i < 5; i++) {
        s[i] = raw_stream(
            &raw, raw_post(&raw, "/test.T/Hold", body.data, body.size, true));
    }
    raw_until(&raw, w.n_held == 2 && s[4]->closed);
    for (int i = 0; i < 5; i++) {
        rejected += s[i]->reset && s[i]->reset_code == NGHTTP2_REFUSED_STREAM;
    }
    ck_assert_int_eq(rejected, 3);
    ck_assert_int_eq(w.n_held, 2);
    ck_assert(!raw.eof);
}

/* ---- flow control -------------------------------------------------------- */

TEST(small_response_does_not_wait_for_a_large_one)
{
    static char key[10000];
    struct buffer large = {};
    struct raw_stream *first, *second;

    raw_message(&large, key, sizeof(key), 100);
    first = raw_stream(
        &raw, raw_post(&raw, "/test.T/List", large.data, large.size, true));
    raw_until(&raw, first->data.size == 65535);
    second = raw_stream(
        &raw, raw_post(&raw, "/test.T/Echo", body.data, body.size, true));
    raw_until(&raw, second->n_blocks == 1);
    /* Both wait for the window of the connection. It gets four frames. */
    nghttp2_submit_window_update(raw.session, 0, 1, 1 << 20);
    nghttp2_submit_window_update(raw.session, 0, 0, 65536);
    raw_until(&raw, first->data.size + second->data.size == 65535 + 65536);
    ck_assert_uint_gt(second->data.size, 0);
    buffer_release(&large);
}

TEST(stalled_stream_does_not_block_another)
{
    char key[1000];
    struct raw_stream *stuck, *s;

    memset(key, 'k', sizeof(key));
    body.size = 0;
    raw_message(&body, key, sizeof(key), 1000); /* 1 MB into 64 KiB */
    stuck = raw_stream(
        &raw, raw_post(&raw, "/test.T/List", body.data, body.size, true));
    /* The connection's window is large, only the stream's is not opened. */
    nghttp2_session_set_local_window_size(raw.session, 0, 0, 1 << 24);
    raw_until(&raw, stuck->data.size == 65535);
    for (int i = 0; i < 20; i++) {
        s = raw_stream(
            &raw, raw_post(&raw, "/test.T/Echo", body.data, body.size, true));
        raw_until(&raw, s->closed);
        ck_assert_int_eq(s->grpc_status, 0);
    }
    ck_assert_uint_eq(stuck->data.size, 65535); /* not a byte too many */
    ck_assert(!stuck->closed);
    nghttp2_session_set_local_window_size(raw.session, 0, 1, 1 << 24);
    raw_until(&raw, stuck->closed);
    ck_assert_int_eq(stuck->grpc_status, 0);
    ck_assert_uint_gt(stuck->data.size, 1000000);
}

TEST(stalled_connection_does_not_block_another)
{
    char key[1000];
    struct raw_stream *stuck;

    memset(key, 'k', sizeof(key));
    body.size = 0;
    raw_message(&body, key, sizeof(key), 1000);
    stuck = raw_stream(
        &raw, raw_post(&raw, "/test.T/List", body.data, body.size, true));
    raw_until(&raw, stuck->data.size == 65535);
    for (int i = 0; i < 20; i++) {
        struct result r = {};

        world_unary(&w, &r, "/test.T/Echo", "x", 0);
        ck_assert_int_eq(r.code, GRPC_OK);
        result_release(&r);
    }
    ck_assert(!stuck->closed);
}

/* Restart the server with this share of memory for one connection. */
static void restart_with_share(size_t bytes)
{
    struct rpc_limits limits = w.limits;

    memory.max = 4 * bytes;
    limits.memory = &memory;
    restart(limits);
    body.size = 0;
}

TEST(requests_are_rejected_while_unread_responses_fill_the_share)
{
    char key[1000];
    int32_t id;
    struct raw_stream *s;

    restart_with_share(300000);
    memset(key, 'k', sizeof(key));
    raw_message(&body, key, sizeof(key), 400);
    id = raw_post(&raw, "/test.T/List", body.data, body.size, true);
    raw_until(&raw, raw_stream(&raw, id)->data.size == 65535);
    s = raw_stream(&raw,
                   raw_post(&raw, "/test.T/Echo", body.data, body.size, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, GRPC_RESOURCE_EXHAUSTED);
    nghttp2_submit_rst_stream(raw.session, 0, id, NGHTTP2_CANCEL);
    nghttp2_session_set_local_window_size(raw.session, 0, 0, 1 << 24);
    raw_until(&raw, raw_stream(&raw, id)->closed);
    s = raw_stream(&raw,
                   raw_post(&raw, "/test.T/Echo", body.data, body.size, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, 0);
}

TEST(stream_whose_responses_are_not_read_ends_at_the_share)
{
    enum { SHARE = 300000 };
    char key[1000];
    int32_t id;

    restart_with_share(SHARE);
    memset(key, 'k', sizeof(key));
    raw_message(&body, key, sizeof(key), 1);
    id = raw_post(&raw, "/test.T/Chat", nullptr, 0, false);
    for (int i = 0; i < 2000 && w.n_closed == 0; i++) {
        raw_send_data(&raw, id, body.data, body.size, false);
        raw_iteration(&raw);
    }
    raw_until(&raw, w.n_closed == 1);
    ck_assert_uint_lt(memory.peak, 2 * SHARE);
}

/*
 * A client that never reads its socket: the server must stop reading its
 * requests, and go on as soon as the client does.
 */
TEST(reading_pauses_while_the_peer_does_not_read)
{
    enum { N = 100 };
    char key[2000];
    struct raw_stream *s[N];
    struct rpc_stats stats;
    size_t n_done = 0;

    restart_with_share(12000000);
    nghttp2_session_set_local_window_size(raw.session, 0, 0, 1 << 30);
    {
        nghttp2_settings_entry large = {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE,
                                        1 << 30};

        nghttp2_submit_settings(raw.session, 0, &large, 1);
    }
    raw_until(&raw, raw.settings);
    memset(key, 'k', sizeof(key));
    raw_message(&body, key, sizeof(key), 150); /* 300 kB each */
    for (int i = 0; i < N; i++) {
        const uint8_t *data;
        ssize_t n;

        s[i] = raw_stream(
            &raw, raw_post(&raw, "/test.T/List", body.data, body.size, true));
        while ((n = nghttp2_session_mem_send(raw.session, &data)) > 0) {
            raw_write(&raw, data, (size_t)n);
        }
        world_iteration(&w); /* nothing is received here */
    }
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_lt(stats.calls, N);
    raw_until(&raw, ({
        n_done = 0;
        for (int i = 0; i < N; i++) {
            n_done += s[i]->closed;
        }
        n_done == N;
    }));
    for (int i = 0; i < N; i++) {
        ck_assert_int_eq(s[i]->grpc_status, 0);
        ck_assert_uint_gt(s[i]->data.size, 300000);
    }
}

TEST(incomplete_requests_are_bounded_on_a_connection)
{
    enum { N = 100 };
    struct raw_stream *s[N];
    int32_t ids[N];
    struct rpc_limits limits = w.limits;
    int rejected = 0;

    limits.message_bytes_max = 1000;
    memory.max = 600000;
    limits.memory = &memory; /* a quarter for one connection */
    restart(limits);
    body.size = 0;
    buffer_append(&body, "\0\0\0\3\xe8", 5); /* 1000 bytes, 995 come */
    buffer_reserve(&body, 995);
    memset(body.data + 5, 0, 995);
    body.size += 995;
    for (int i = 0; i < N; i++) {
        ids[i] = raw_post(&raw, "/test.T/Echo", nullptr, 0, false);
        s[i] = raw_stream(&raw, ids[i]);
    }
    /* A rejected call holds its memory until the event loop iteration ends. So
     * the number of rejections would vary with the requests that arrive in one
     * iteration. */
    for (int i = 0; i < N; i++) {
        raw_iteration(&raw);
        if (!s[i]->closed) {
            raw_send_data(&raw, ids[i], body.data, body.size, false);
        }
    }
    raw_until(&raw, ({
        rejected = 0;
        for (int i = 0; i < N; i++) {
            rejected += s[i]->grpc_status == GRPC_RESOURCE_EXHAUSTED;
        }
        rejected >= N / 5;
    }));
    ck_assert_int_le(rejected, N * 4 / 5);
}

TEST(complete_requests_do_not_count_as_incomplete)
{
    enum { N = 100 };
    int32_t chat;
    struct raw_stream *s = nullptr;
    struct rpc_limits limits = w.limits;
    char key[990];

    memset(key, 'k', sizeof(key));
    limits.message_bytes_max = 1000;
    restart(limits);
    body.size = 0;
    raw_message(&body, key, sizeof(key), 0);
    chat = raw_post(&raw, "/test.T/Sum", nullptr, 0, false);
    for (int i = 0; i < N; i++) {
        raw_send_data(&raw, chat, body.data, 500, false);
        raw_iteration(&raw);
        raw_send_data(&raw, chat, body.data + 500, body.size - 500, false);
        s = raw_stream(
            &raw, raw_post(&raw, "/test.T/Echo", body.data, body.size, true));
        raw_until(&raw, s->closed);
        ck_assert_int_eq(s->grpc_status, 0);
        nghttp2_session_consume_connection(raw.session, s->data.size);
    }
    raw_send_data(&raw, chat, nullptr, 0, true);
    s = raw_stream(&raw, chat);
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, 0);
}

/* ---- connection ---------------------------------------------------------- */

/* The headers and pings, but no empty DATA frame. The response follows as
 * usual. */
TEST(touched_call_sends_headers_and_one_ping_at_a_time)
{
    int32_t id = raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
    struct raw_stream *s = raw_stream(&raw, id);
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;

    raw_until(&raw, w.n_held == 1);
    ck_assert_int_eq(s->n_blocks, 0);
    for (unsigned i = 1; i <= 3; i++) {
        rpc_call_ping_idle(w.held);
        rpc_call_ping_idle(w.held); /* as for another call of the connection */
        raw_until(&raw, raw.n_pings >= i || s->n_data > 0);
        nghttp2_submit_ping(raw.session, 0, nullptr);
        raw_until(&raw, raw.n_pongs == i);
        ck_assert_int_eq(s->n_data, 0);
        ck_assert_uint_eq(raw.n_pings, i);
    }
    ck_assert_int_eq(s->http_status, 200);
    rpc_call_reply(w.held, &rs.base);
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, 0);
    ck_assert_uint_eq(s->data.size, GRPC_PREFIX_BYTES);
}

TEST(pings_get_a_response_at_once)
{
    raw_until(&raw, raw.settings);
    nghttp2_submit_ping(raw.session, 0, nullptr);
    raw_until(&raw, raw.n_pongs == 1);
}

TEST(idle_connection_is_kept_alive_by_pings)
{
    struct rpc_limits limits = w.limits;

    limits.ping_interval_ms = 10;
    limits.ping_timeout_ms = 2000;
    restart(limits);
    raw_until(&raw, raw.n_pings == 5);
    ck_assert(!raw.eof);
}

TEST(unresponsive_peer_is_disconnected)
{
    struct rpc_limits limits = w.limits;

    limits.ping_interval_ms = 20;
    limits.ping_timeout_ms = 20;
    restart(limits);
    (void)raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
    raw_until(&raw, w.held != nullptr);
    /* From here on the client neither reads nor answers. */
    world_until(&w, w.n_closed == 1);
}

static void ignore(void *context)
{
    (void)context;
}

TEST(request_after_the_last_stream_of_goaway_is_not_served)
{
    static const char pong[] = "\0\0\x8\6\1\0\0\0\0\0\0\0\0\0\0\0";
    struct raw_stream *s;

    raw_until(&raw, raw.settings);
    rpc_server_drain(w.server, ignore, nullptr);
    /* Answers to pings overtake requests, which may be on their way already. */
    raw_write(&raw, pong, sizeof(pong));
    s = raw_stream(&raw,
                   raw_post(&raw, "/test.T/Hold", body.data, body.size, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, -1);
    ck_assert_int_eq(w.n_held, 0);
}

TEST(drain_ends_although_a_client_ignores_its_ping)
{
    struct rpc_stats stats;

    raw_until(&raw, raw.settings);
    rpc_server_drain(w.server, ignore, nullptr);
    world_iteration(&w);
    test_clock_advance((int64_t)w.limits.ping_timeout_ms);
    world_until(&w, (rpc_server_get_stats(w.server, &stats),
                     stats.connections_now == 0));
}

TEST(drain_closes_a_connection_that_has_sent_nothing)
{
    struct rpc_stats stats;

    world_until(&w, (rpc_server_get_stats(w.server, &stats),
                     stats.connections_now == 1));
    rpc_server_drain(w.server, nullptr, nullptr);
    world_iteration(&w);
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_eq(stats.connections_now, 0);
}

TEST(active_peer_is_pinged_once_it_becomes_idle)
{
    struct rpc_limits limits = w.limits;

    limits.ping_interval_ms = 10000;
    restart(limits);
    raw_until(&raw, raw.settings);
    for (unsigned i = 1; i <= 3; i++) {
        test_clock_advance(6000);
        nghttp2_submit_ping(raw.session, 0, nullptr);
        raw_until(&raw, raw.n_pongs == i);
    }
    ck_assert_uint_eq(raw.n_pings, 0);
    test_clock_advance(10000);
    raw_until(&raw, raw.n_pings == 1);
}

int main(void)
{
    return suite_run(setup, teardown);
}
