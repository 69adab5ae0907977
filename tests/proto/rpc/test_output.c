/*
 * test_output.c - a client receives exactly the bytes that a handler has
 * queued, however it reads them, and the server counts what it still holds.
 */
#include <string.h>

#include "proto/h2/grpc.h"
#include "proto/h2/internal.h"
#include "proto/rpc/internal.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

#define WINDOW_BYTES ((size_t)NGHTTP2_INITIAL_WINDOW_SIZE)
#define SHARED_BYTES ((size_t)40000)

static struct world w;
static struct raw raw;
static struct budget memory;
static int32_t id;             /* of the stream of w.held */
static struct buffer expected; /* all that was queued on that stream */
static size_t allowed;         /* the sum of the client's window updates */
static struct shared *shared;
static uint64_t random_state;

static size_t random_below(size_t n)
{
    random_state = random_state * 6364136223846793005U + 1442695040888963407U;
    return (size_t)(random_state >> 33) % n;
}

static void fill(uint8_t *data, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        data[i] = (uint8_t)random_below(256);
    }
}

static void open_call(const char *timeout)
{
    const char *headers[] = {
        ":method",      "POST",  ":path",        "/test.T/Hold",
        "grpc-timeout", timeout, "content-type", "application/grpc",
        nullptr};
    struct buffer request = {};

    raw_message(&request, "key", 3, 0);
    w.held = nullptr;
    id = raw_request(&raw, headers, request.data, request.size, true);
    raw_until(&raw, w.held != nullptr);
    buffer_release(&request);
}

static void setup(void)
{
    struct buffer b = {};

    world_init(&w);
    memory = (struct budget){.max = (size_t)256 << 20};
    w.limits.memory = &memory;
    world_start(&w);
    raw_open(&raw, &w);
    open_call("1H");
    allowed = WINDOW_BYTES;
    buffer_reserve(&b, SHARED_BYTES);
    b.size = SHARED_BYTES;
    fill(b.data, b.size);
    shared = shared_new(&b);
}

static void teardown(void)
{
    raw_close(&raw);
    world_release(&w);
    shared_release(shared);
    buffer_release(&expected);
    ck_assert_uint_eq(memory.used, 0);
}

static void expect_prefix(size_t size)
{
    uint8_t prefix[GRPC_PREFIX_BYTES];

    grpc_put_prefix(prefix, size);
    buffer_append(&expected, prefix, sizeof(prefix));
}

/* Queue a message of size random bytes, which are followed by a shared tail. */
static void queue_message(size_t size, size_t tail_size)
{
    struct slice tail = {shared_bytes(shared).data + SHARED_BYTES - tail_size,
                         tail_size};
    uint8_t *out = rpc_call_reserve_with_tail(w.held, size, tail, shared);

    ck_assert_ptr_nonnull(out);
    fill(out, size);
    expect_prefix(size + tail_size);
    buffer_append(&expected, out, size);
    buffer_append(&expected, tail.data, tail.size);
}

static struct rpc_stats server_stats(void)
{
    struct rpc_stats stats;

    rpc_server_get_stats(w.server, &stats);
    return stats;
}

/* Open the windows by size bytes, and check all that then arrives. */
static void receive(size_t size)
{
    const struct buffer *data = &raw_stream(&raw, id)->data;
    size_t before = data->size;

    nghttp2_submit_window_update(raw.session, 0, 0, (int32_t)size);
    nghttp2_submit_window_update(raw.session, 0, id, (int32_t)size);
    allowed += size;
    raw_until(&raw, data->size >= MIN(allowed, expected.size));
    ck_assert_uint_eq(data->size, MIN(allowed, expected.size));
    ck_assert(memcmp(data->data + before, expected.data + before,
                     data->size - before) == 0);
    ck_assert_uint_eq(server_stats().queued_bytes, expected.size - data->size);
}

static void receive_the_rest(void)
{
    receive(expected.size);
    raw_until(&raw, raw_stream(&raw, id)->closed);
    ck_assert_int_eq(raw_stream(&raw, id)->grpc_status, GRPC_OK);
    ck_assert_uint_eq(raw_stream(&raw, id)->data.size, expected.size);
}

/* _i is the seed. If it is odd, some messages have shared tails. */
TEST(messages_arrive_once_although_their_queue_is_partly_sent, .runs = 4)
{
    random_state = (uint64_t)_i;
    queue_message(WINDOW_BYTES, 0);
    for (int i = 0; i < 60; i++) {
        for (size_t n = random_below(3); n > 0; n--) {
            bool has_tail = _i % 2 == 1 && random_below(2) == 0;

            queue_message(random_below(10000),
                          has_tail ? random_below(10000) : 0);
        }
        receive(1 + random_below(12000));
        ck_assert_uint_eq(rpc_call_queued(w.held), server_stats().queued_bytes);
    }
    rpc_call_finish(w.held, GRPC_OK, nullptr);
    receive_the_rest();
}

/* The server frees the sent pages of such a response. _i: it has ended. */
TEST(response_of_several_megabytes_arrives_unchanged, .runs = 2)
{
    queue_message((size_t)4 << 20, 0);
    if (_i == 0) {
        receive((size_t)3 << 20);
        queue_message(100, 0);
    }
    rpc_call_finish(w.held, GRPC_OK, nullptr);
    receive_the_rest();
}

TEST(stream_that_never_catches_up_keeps_little_of_what_it_has_sent)
{
    queue_message(WINDOW_BYTES, 0);
    for (int i = 0; i < 100; i++) {
        queue_message(30000, 0);
        receive(30000);
    }
    ck_assert_uint_lt(memory.peak, expected.size / 4);
}

TEST(shared_tails_are_charged_once_and_only_until_they_are_sent)
{
    size_t before = memory.used;

    for (int i = 0; i < 50; i++) {
        queue_message(10, SHARED_BYTES);
    }
    ck_assert_uint_ge(memory.used, before + SHARED_BYTES);
    ck_assert_uint_lt(memory.used, before + 2 * SHARED_BYTES);
    receive(expected.size);
    ck_assert_uint_lt(memory.used, before + SHARED_BYTES);
}

TEST(packed_response_is_charged_until_it_is_sent)
{
    Etcdserverpb__RangeResponse head = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    const size_t size = 500000;
    struct buffer rest = {};

    buffer_reserve(&rest, 8 * size);
    rest.size = RPC_HEAD_BYTES_MAX + size;
    fill(rest.data, rest.size);
    expect_prefix(size);
    buffer_append(&expected, rest.data + RPC_HEAD_BYTES_MAX, size);
    rpc_call_reply_packed(w.held, &head.base, &rest);
    ck_assert_uint_gt(memory.used, size);
    ck_assert_uint_lt(memory.used, 2 * size);
    receive_the_rest();
    ck_assert_uint_lt(memory.used, size);
}

/* ---- limits -------------------------------------------------------------- */

TEST(stream_has_no_space_beyond_its_queue_limit_or_the_share)
{
    queue_message(1000, 0);
    ck_assert(rpc_call_has_space(w.held, 2000, 1000));
    ck_assert(!rpc_call_has_space(w.held, 1000, 1000));
    ck_assert(!rpc_call_has_space(w.held, 2000, memory.max));
}

TEST(message_beyond_the_share_resets_its_stream)
{
    queue_message(100, 0);
    ck_assert_ptr_null(rpc_call_reserve(w.held, memory.max));
    /* The client must not get a later message after the missing one. */
    ck_assert_ptr_null(rpc_call_reserve(w.held, 1));
    ck_assert_uint_eq(server_stats().queued_bytes, 0);
    world_until(&w, w.n_closed == 1);
    raw_until(&raw, raw_stream(&raw, id)->closed);
    ck_assert_uint_eq(raw_stream(&raw, id)->reset_code,
                      NGHTTP2_ENHANCE_YOUR_CALM);
}

TEST(packed_response_beyond_the_share_is_dropped)
{
    Etcdserverpb__RangeResponse head = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct buffer rest = {};

    memory.max = (size_t)1 << 20;
    buffer_reserve(&rest, 2 * memory.max);
    rest.size = 2 * memory.max;
    rpc_call_reply_packed(w.held, &head.base, &rest);
    raw_until(&raw, raw_stream(&raw, id)->closed);
    ck_assert_int_eq(raw_stream(&raw, id)->grpc_status,
                     status_code(ST_RESPONSE_DROPPED));
    ck_assert_uint_eq(raw_stream(&raw, id)->data.size, 0);
}

/* The reset may wait behind a full socket, so the call must not wait for it. */
TEST(call_with_unread_output_ends_at_its_deadline_before_any_write)
{
    open_call("10S");
    queue_message(2 * WINDOW_BYTES, 0);
    receive(0);
    test_clock_advance(10000);
    wait_until(w.n_closed == 1, event_base_loop(w.base, EVLOOP_ONCE));
    raw_until(&raw, raw_stream(&raw, id)->reset);
}

/* The closed window holds back only the trailers, so nothing is queued. */
TEST(finished_call_whose_status_is_not_read_is_reset_at_its_deadline)
{
    open_call("10S");
    queue_message(WINDOW_BYTES - GRPC_PREFIX_BYTES, 0);
    receive(0);
    rpc_call_finish(w.held, GRPC_OK, nullptr);
    raw_iteration(&raw);
    ck_assert_uint_eq(server_stats().calls_now, 2);
    test_clock_advance(10000);
    raw_until(&raw, raw_stream(&raw, id)->reset);
    ck_assert_uint_eq(server_stats().calls_now, 1);
}

TEST(sent_part_of_a_response_counts_for_congestion_until_all_is_sent)
{
    const struct h2 *connection = w.held->stream.h2;

    memory.max = (size_t)16 << 20;
    queue_message(rpc_call_queue_max(w.held) / 3, 0);
    receive(expected.size - allowed - 1);
    ck_assert_uint_eq(rpc_call_queued(w.held), 1);
    ck_assert(h2_is_congested(connection));
    receive(1);
    ck_assert(!h2_is_congested(connection));
}

TEST(queue_limit_is_the_share_but_at_most_the_largest_message)
{
    ck_assert_uint_eq(rpc_call_queue_max(w.held), memory.max / 4);
    memory.max = SIZE_MAX / 2;
    ck_assert_uint_eq(rpc_call_queue_max(w.held), INT32_MAX);
}

TEST(nothing_is_queued_on_a_stream_that_was_reset, .runs = 3)
{
    Etcdserverpb__RangeResponse head = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct buffer rest = {};

    ck_assert_ptr_null(rpc_call_reserve(w.held, memory.max));
    if (_i == 0) {
        buffer_append(&rest, shared_bytes(shared).data, SHARED_BYTES);
        rpc_call_reply_packed(w.held, &head.base, &rest);
    } else {
        ck_assert_ptr_null(rpc_call_reserve_with_tail(
            w.held, 1, shared_bytes(shared), _i == 1 ? shared : nullptr));
    }
    ck_assert_uint_eq(server_stats().queued_bytes, 0);
}

TEST(client_that_reads_slowly_keeps_its_stream)
{
    queue_message(10 * WINDOW_BYTES, 0);
    rpc_call_finish(w.held, GRPC_OK, nullptr);
    for (int i = 0; i < 6; i++) {
        receive(1000);
        test_clock_advance((int64_t)w.limits.client_timeout_ms / 2);
        raw_iteration(&raw);
    }
    receive_the_rest();
}

TEST(cancelled_stream_leaves_nothing_queued)
{
    queue_message(2 * WINDOW_BYTES, SHARED_BYTES);
    receive(0);
    nghttp2_submit_rst_stream(raw.session, 0, id, NGHTTP2_CANCEL);
    raw_until(&raw, w.n_closed == 1);
    ck_assert_uint_eq(server_stats().queued_bytes, 0);
    ck_assert_uint_lt(memory.used, SHARED_BYTES);
}

static int n_sent;

static void hold_stream(struct rpc_call *c)
{
    w.held = c;
}

static void count_sent(struct rpc_call *c)
{
    ck_assert_uint_eq(rpc_call_queued(c), 0);
    n_sent++;
}

/* A handler that has found no space waits for this callback. */
TEST(handler_learns_once_that_its_queue_is_empty)
{
    static const struct rpc_method method = {
        .path = "/test.T/Push",
        .request = &etcdserverpb__range_request__descriptor,
        .client_streams = true,
        .on_open = hold_stream,
        .on_sent = count_sent};

    n_sent = 0;
    w.held = nullptr;
    rpc_server_add(w.server, &method, 1, &w);
    id = raw_post(&raw, method.path, nullptr, 0, false);
    raw_until(&raw, w.held != nullptr);
    queue_message(2 * WINDOW_BYTES, 0);
    receive(0);
    ck_assert_int_eq(n_sent, 0);
    receive(expected.size);
    ck_assert_int_eq(n_sent, 1);
}

/* Only the first kind of stream may stay unread for any length of time. */
enum { STREAM_IS_OPEN, STREAM_HAS_ENDED, MEMORY_IS_LOW, N_UNREAD_STREAMS };

TEST(unread_stream_is_reset_if_it_has_ended_or_memory_is_low,
     .runs = N_UNREAD_STREAMS)
{
    struct buffer request = {};

    raw_message(&request, "key", 3, 0);
    id = raw_post(&raw, "/test.T/Chat", request.data, request.size, false);
    raw_until(&raw, raw_stream(&raw, id)->data.size > 0);
    queue_message(10 * WINDOW_BYTES, 0);
    if (_i == STREAM_HAS_ENDED) {
        rpc_call_finish(w.held, GRPC_OK, nullptr);
    } else if (_i == MEMORY_IS_LOW) {
        memory.max = 2 * memory.used;
    }
    raw_until(&raw, raw_stream(&raw, id)->data.size == WINDOW_BYTES);
    for (int i = 0; i < 4; i++) {
        test_clock_advance((int64_t)w.limits.client_timeout_ms / 2);
        raw_iteration(&raw);
    }
    ck_assert_int_eq(server_stats().queued_bytes > 0, _i == STREAM_IS_OPEN);
    buffer_release(&request);
}

TEST(memory_of_a_handler_counts_until_it_is_uncharged)
{
    size_t before = memory.used;

    ck_assert(!rpc_call_charge(w.held, memory.max));
    rpc_call_uncharge(w.held, memory.max);
    ck_assert_uint_eq(memory.used, before);
    ck_assert(rpc_call_charge(w.held, 1000));
    ck_assert_uint_eq(memory.used, before + 1000);
}

int main(void)
{
    return suite_run(setup, teardown);
}
