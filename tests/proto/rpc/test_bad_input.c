/*
 * test_bad_input.c - whatever the input is, the server stays up and serves the
 * next client.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

#define PREFACE "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
#define SETTINGS "\0\0\0\4\0\0\0\0\0"

static struct world w;
static struct raw raw;

static void setup(void)
{
    world_init(&w);
    w.limits.handshake_ms = 200;
    w.limits.header_bytes_max = 16384;
    world_start(&w);
    raw_connect(&raw, &w);
}

static void still_serves(void)
{
    struct result r = {};

    world_unary(&w, &r, "/test.T/Echo", "alive", 0);
    ck_assert_int_eq(r.code, GRPC_OK);
    result_release(&r);
}

static void teardown(void)
{
    still_serves();
    raw_close(&raw);
    world_release(&w);
}

static bool input_has(const char *text)
{
    return raw.input.size > 0 && memmem(raw.input.data, raw.input.size, text,
                                        strlen(text)) != nullptr;
}

static size_t connections_now(void)
{
    struct rpc_stats stats;

    rpc_server_get_stats(w.server, &stats);
    return stats.connections_now;
}

/* ---- before the preface -------------------------------------------------- */

static const struct {
    const char *data;
    size_t size;
} garbage[] = {
#define ROW(s) {s, sizeof(s) - 1}
    ROW("\0\0\0\0\0\0\0\0"),
    ROW("hello world\r\n"),
    ROW("\xff"),
    ROW("\r\n\r\n"),
    ROW("pri * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
};

TEST(connection_with_garbage_is_closed, .runs = ARRAY_LENGTH(garbage))
{
    raw_write(&raw, garbage[_i].data, garbage[_i].size);
    raw_until(&raw, raw.eof);
    ck_assert_uint_eq(raw.input.size, 0);
    world_until(&w, connections_now() == 0);
}

static const struct {
    const char *data;
    size_t size;
} http1[] = {
    ROW("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"), /* TLS */
    ROW("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"),
    ROW("POST /v3/kv/range HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}"),
    ROW("OPTIONS * HTTP/1.1\r\n\r\n"),
    ROW("PRI * HTTP/1.1\r\n\r\n"),
    ROW("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\r"),
};

TEST(http1_request_gets_an_error_text, .runs = ARRAY_LENGTH(http1))
{
    raw_write(&raw, http1[_i].data, http1[_i].size);
    raw_until(&raw, raw.eof);
    ck_assert(input_has("HTTP/1.1 400 Bad Request\r\n"));
    ck_assert(input_has("\r\n\r\nThis port speaks gRPC"));
    /* The client has not closed the connection; the server's deadline does. */
    world_until(&w, connections_now() == 0);
}

TEST(http1_request_in_pieces_gets_an_error_text, .runs = ARRAY_LENGTH(http1))
{
    const char *text = http1[_i].data;

    for (size_t i = 0; i < http1[_i].size; i++) {
        raw_write(&raw, text + i, 1);
        raw_iteration(&raw);
    }
    raw_until(&raw, raw.eof);
    ck_assert(input_has("HTTP/1.1 400 Bad Request\r\n"));
}

TEST(incomplete_preface_times_out, .runs = 3)
{
    uint64_t start = clock_ms();

    raw_write(&raw, PREFACE, (size_t)_i * 8);
    raw_until(&raw, raw.eof);
    ck_assert_uint_ge(clock_ms() - start, 150);
    ck_assert_uint_eq(raw.input.size, 0);
}

TEST(preface_in_pieces_is_accepted)
{
    for (size_t i = 0; i < sizeof(PREFACE) - 1; i++) {
        raw_write(&raw, &PREFACE[i], 1);
        raw_iteration(&raw);
    }
    raw_write(&raw, SETTINGS, 9);
    raw_until(&raw, raw.input.size >= 9);
    ck_assert_int_eq(raw.input.data[3], 4); /* SETTINGS */
    ck_assert(!raw.eof);
}

/* ---- after the preface --------------------------------------------------- */

/* Frames that HTTP/2 forbids: the answer is GOAWAY (type 7) and an end. */
static const struct {
    const char *data;
    size_t size;
} frames[] = {
    ROW("\0\0\0\0\0\0\0\0\0"),                     /* DATA on stream 0 */
    ROW("\0\0\1\0\0\0\0\0\1x"),                    /* DATA on an idle stream */
    ROW("\0\0\1\1\4\0\0\0\0\x82"),                 /* HEADERS on stream 0 */
    ROW("\0\0\1\1\4\0\0\0\2\x82"),                 /* an even stream */
    ROW("\0\0\1\1\4\0\0\0\1\xff"),                 /* HPACK that breaks off */
    ROW("\0\0\2\1\4\0\0\0\1\xfe\xff"),             /* an index out of range */
    ROW("\0\0\3\6\0\0\0\0\0abc"),                  /* PING of the wrong size */
    ROW("\0\0\5\4\0\0\0\0\0abcde"),                /* SETTINGS, likewise */
    ROW("\0\0\6\4\0\0\0\0\0\0\4\xff\xff\xff\xff"), /* a window too large */
    ROW("\0\0\6\4\0\0\0\0\0\0\5\0\0\0\1"),         /* a frame size too small */
    ROW("\0\0\4\x8\0\0\0\0\0\0\0\0\0"),            /* WINDOW_UPDATE of 0 */
    ROW("\0\0\4\3\0\0\0\0\0\0\0\0\0"),             /* RST_STREAM on stream 0 */
    ROW("\0\0\1\3\0\0\0\0\1x"),                    /* or of the wrong size */
    ROW("\0\0\0\x9\4\0\0\0\1"),                    /* CONTINUATION of nothing */
    ROW("\0\0\4\5\4\0\0\0\1\0\0\0\2"),             /* PUSH_PROMISE */
    ROW("\xff\xff\xff\0\0\0\0\0\1"),               /* a frame of 16 MB */
    ROW("\0\0\1\1\0\0\0\0\1\x82\0\0\0\6\0\0\0\0\0"), /* HEADERS cut short */
};

TEST(forbidden_frames_end_the_connection, .runs = ARRAY_LENGTH(frames))
{
    raw_write(&raw, PREFACE SETTINGS, sizeof(PREFACE) - 1 + 9);
    raw_write(&raw, frames[_i].data, frames[_i].size);
    raw_until(&raw, raw.eof);
    world_until(&w, connections_now() == 0);
}

TEST(first_frame_must_be_settings)
{
    raw_write(&raw, PREFACE "\0\0\x8\6\0\0\0\0\0abcdefgh",
              sizeof(PREFACE) - 1 + 17);
    raw_until(&raw, raw.eof);
}

TEST(unknown_frames_are_skipped)
{
    raw_write(&raw, PREFACE SETTINGS, sizeof(PREFACE) - 1 + 9);
    raw_write(&raw, "\0\0\3\xee\xff\0\0\0\1abc", 12);
    raw_write(&raw, "\0\0\x8\6\0\0\0\0\0pingping", 17);
    raw_until(&raw, input_has("pingping"));
    ck_assert(!raw.eof);
}

TEST(close_inside_a_frame_frees_the_connection)
{
    raw_write(&raw, PREFACE SETTINGS, sizeof(PREFACE) - 1 + 9);
    raw_write(&raw, "\0\1\0\1\4\0\0\0\1\x82", 10);
    raw_until(&raw, raw.input.size > 0);
    shutdown(raw.fd, SHUT_WR);
    world_until(&w, connections_now() == 0);
}

#define PING "\0\0\x8\6\0\0\0\0\0pingping"
#define RESET_OF_1 "\0\0\4\3\0\0\0\0\1\0\0\0\x8"
/* The stream of this request stays open, because the request has no end. */
#define CHAT_ON_1                                                              \
    "\0\0\x2d\1\4\0\0\0\1\x83\x86\x41\x09localhost\x44\x0c/test.T/Chat"        \
    "\x5f\x10"                                                                 \
    "application/grpc"
#define write_literal(s) raw_write(&raw, s, sizeof(s) - 1)

/* Has the server processed all input, and kept the connection? */
static bool answers_ping(void)
{
    raw.input.size = 0;
    write_literal(PING);
    raw_until(&raw, raw.eof || input_has("pingping"));
    return !raw.eof;
}

/* Send the copies in one write, so that the server reads them together. */
static void write_copies(const char *frame, size_t size, size_t n)
{
    struct buffer b = {};

    for (size_t i = 0; i < n; i++) {
        buffer_append(&b, frame, size);
    }
    raw_write(&raw, b.data, b.size);
    buffer_release(&b);
}

/*
 * gRPC's C library sends such a reset if a deadline passes before the headers
 * are sent.
 */
TEST(reset_of_a_stream_that_was_never_opened_is_ignored, .first = 1, .runs = 14)
{
    static const char input[] =
        CHAT_ON_1 "\0\0\4\3\0\0\0\0\3\0\0\0\x8" RESET_OF_1;
    size_t piece = (size_t)_i;

    write_literal(PREFACE SETTINGS);
    for (size_t at = 0; at < sizeof(input) - 1; at += piece) {
        size_t left = sizeof(input) - 1 - at;

        raw_write(&raw, input + at, left < piece ? left : piece);
        raw_iteration(&raw);
    }
    ck_assert(answers_ping());
    ck_assert_int_eq(w.n_closed, 1); /* the other reset is not ignored */
}

static bool has_goaway(void)
{
    const uint8_t *in = raw.input.data;

    for (size_t at = 0; at + 9 <= raw.input.size;
         at += 9 + (size_t)(in[at + 1] << 8 | in[at + 2])) {
        if (in[at + 3] == NGHTTP2_GOAWAY) {
            return true;
        }
    }
    return false;
}

/* A client may cancel all its calls at once, but not go on like that. */
TEST(flood_of_resets_closes_the_connection)
{
    write_literal(PREFACE SETTINGS CHAT_ON_1);
    write_copies(RESET_OF_1, 13, 2 * 65536);
    ck_assert(answers_ping() && !has_goaway());
    for (int i = 0; i < 100 && !raw.eof; i++) {
        write_copies(RESET_OF_1, 13, 50000);
        raw_iteration(&raw);
    }
    ck_assert(!answers_ping());
}

#define GOAWAY "\0\0\x8\7\0\0\0\0\0\0\0\0\0\0\0\0\0"

/* Node's gRPC library closes a connection with a GOAWAY that overtakes its last
 * request. The input is written in pieces, and in the last run all at once. */
TEST(request_after_the_goaway_of_the_client_is_served, .first = 1, .runs = 10)
{
    static const char input[] =
        GOAWAY CHAT_ON_1 "\0\0\x0b\0\1\0\0\0\1\0\0\0\0\6\x0a\4last";
    size_t piece = (size_t)_i * (size_t)_i;

    write_literal(PREFACE SETTINGS);
    ck_assert(answers_ping());
    for (size_t at = 0; at < sizeof(input) - 1 && !raw.eof; at += piece) {
        size_t left = sizeof(input) - 1 - at;

        raw_write(&raw, input + at, left < piece ? left : piece);
        raw_iteration(&raw);
    }
    raw_until(&raw, raw.eof || input_has("last"));
    ck_assert(input_has("last"));
}

/* This frame is cheap for its sender, but nghttp2 visits all streams for it. */
static const char new_window[] = "\0\0\6\4\0\0\0\0\0\0\4\0\1\0\0";

TEST(burst_of_costly_frames_closes_the_connection)
{
    write_literal(PREFACE SETTINGS CHAT_ON_1);
    write_copies(new_window, sizeof(new_window) - 1, 3);
    ck_assert(answers_ping());
    write_copies(new_window, sizeof(new_window) - 1, 20);
    ck_assert(!answers_ping());
}

/* gRPC clients adjust their windows for as long as they are connected. */
TEST(settings_that_wait_for_their_acknowledgement_have_no_limit)
{
    write_literal(PREFACE);
    for (int i = 0; i < 30; i++) {
        write_copies(new_window, sizeof(new_window) - 1, 1);
        ck_assert(answers_ping());
    }
}

/* A PRIORITY frame could move all streams in a tree. With such a tree, a stream
 * that depends on itself would be an error. */
TEST(priorities_are_ignored)
{
    write_literal(PREFACE SETTINGS CHAT_ON_1 "\0\0\5\2\0\0\0\0\1\x80\0\0\1\xf");
    ck_assert(answers_ping());
}

TEST(flood_of_continuations_closes_the_connection)
{
    write_literal(PREFACE SETTINGS "\0\0\1\1\0\0\0\0\1\x83");
    write_copies("\0\0\0\x9\0\0\0\0\1", 9, 100);
    write_literal("\0\0\0\x9\4\0\0\0\1");
    ck_assert(!answers_ping());
}

TEST(flood_of_settings_closes_the_connection)
{
    raw_write(&raw, PREFACE, sizeof(PREFACE) - 1);
    /* The answers are not read, so they pile up. */
    for (int i = 0; i < 400000 && !raw.eof; i++) {
        raw_write(&raw, SETTINGS, 9);
        if (i % 1000 == 0) {
            world_iteration(&w);
        }
    }
    ck_assert(raw.eof);
}

/* A fixed sequence of numbers, so that a failure comes again. */
static uint32_t next_random(uint32_t *state)
{
    *state ^= *state << 13;
    *state ^= *state >> 17;
    *state ^= *state << 5;
    return *state;
}

TEST(server_survives_random_frames, .runs = 8)
{
    uint32_t state = 0x9e3779b9u * (uint32_t)(_i + 1);
    uint8_t frame[9 + 64];

    raw_write(&raw, PREFACE SETTINGS, sizeof(PREFACE) - 1 + 9);
    for (int i = 0; i < 3000 && !raw.eof; i++) {
        size_t size = next_random(&state) % 64;

        for (size_t j = 0; j < sizeof(frame); j++) {
            frame[j] = (uint8_t)next_random(&state);
        }
        frame[0] = frame[1] = 0;
        frame[2] = (uint8_t)size;
        frame[3] %= 11;
        frame[5] = frame[6] = frame[7] = 0;
        frame[8] %= 8;
        raw_write(&raw, frame, 9 + size);
        raw_iteration(&raw);
    }
    ck_assert(raw.eof); /* none of these inputs is valid */
}

TEST(server_survives_random_bytes, .runs = 16)
{
    uint32_t state = 0x85ebca6bu * (uint32_t)(_i + 1);
    uint8_t bytes[4096];

    if (_i % 2 == 0) {
        raw_write(&raw, PREFACE SETTINGS, sizeof(PREFACE) - 1 + 9);
    }
    for (size_t i = 0; i < sizeof(bytes); i++) {
        bytes[i] = (uint8_t)next_random(&state);
    }
    raw_write(&raw, bytes, sizeof(bytes));
    raw_until(&raw, raw.eof);
}

/*
 * These are unknown fields of each wire type, and a nested message. None may
 * end the depth check.
 */
static const char *const first_fields[] = {
    "",          "\x78\x01", "\x79zzzzzzzz",
    "\x7a\x01z", "\x7dzzzz", "\x0a\x02\x08\x01"};

TEST(deeply_nested_messages_are_rejected, .runs = ARRAY_LENGTH(first_fields))
{
    enum { DEPTH = 100000 };
    struct buffer b = {};
    struct rpc_method deep = {
        .path = "/test.Deep/Txn",
        .request = &etcdserverpb__txn_request__descriptor,
    };
    uint8_t *message = mem_alloc(DEPTH, 12), *at = message + DEPTH * 12;
    size_t size = 0;
    struct raw_stream *s;

    /* Written backwards: RequestOp in TxnRequest in RequestOp ... */
    for (int i = 0; i < DEPTH; i++) {
        uint8_t tag = i % 2 == 0 ? 0x22 : 0x12; /* request_txn, success */
        uint8_t length[10];
        size_t n = 0, rest = size;

        do {
            length[n++] = (uint8_t)(rest & 0x7f) | (rest > 0x7f ? 0x80 : 0);
            rest >>= 7;
        } while (rest > 0);
        at -= n;
        memcpy(at, length, n);
        *--at = tag;
        size += n + 1;
    }
    at -= strlen(first_fields[_i]);
    memcpy(at, first_fields[_i], strlen(first_fields[_i]));
    size += strlen(first_fields[_i]);
    rpc_server_add(w.server, &deep, 1, &w);
    raw_close(&raw);
    raw_open(&raw, &w);
    buffer_append(&b, "\0\0", 2);
    buffer_append(
        &b,
        (uint8_t[]){(uint8_t)(size >> 16), (uint8_t)(size >> 8), (uint8_t)size},
        3);
    buffer_append(&b, at, size);
    s = raw_stream(&raw, raw_post(&raw, deep.path, b.data, b.size, true));
    raw_until(&raw, s->closed);
    ck_assert_int_eq(s->grpc_status, GRPC_INVALID_ARGUMENT);
    buffer_release(&b);
    free(message);
}

TEST(lost_peer_leaves_no_memory)
{
    struct buffer b = {};

    raw_close(&raw);
    raw_open(&raw, &w);
    raw_message(&b, "x", 1, 0);
    for (int i = 0; i < 20; i++) {
        (void)raw_post(&raw, "/test.T/Hold", b.data, b.size, true);
    }
    raw_until(&raw, w.n_held == 20);
    shutdown(raw.fd, SHUT_RDWR);
    world_until(&w, w.n_closed == 20);
    world_until(&w, connections_now() == 0);
    buffer_release(&b);
}

TEST(half_open_connections_do_not_block_others)
{
    enum { N = 100 };
    struct raw *many = mem_alloc(N, sizeof(*many));

    for (int i = 0; i < N; i++) {
        raw_connect(&many[i], &w);
        raw_write(&many[i], PREFACE, (size_t)i % 20);
    }
    still_serves();
    for (int i = 0; i < N; i++) {
        raw_until(&many[i], many[i].eof);
        raw_close(&many[i]);
    }
    free(many);
}

int main(void)
{
    return suite_run(setup, teardown);
}
