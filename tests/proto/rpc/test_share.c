/*
 * test_share.c - each part of a request is charged to its client, and what a
 * client may still do once its share of the memory is used up.
 */
#include <string.h>

#include "proto/h2/grpc.h"
#include "proto/rpc/internal.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

static struct world w;
static struct raw raw;
static struct budget memory;
static struct buffer body;
static int32_t chat; /* the stream of w.held */
static const char key[100000];

static void send_body(void)
{
    raw_send_data(&raw, chat, body.data, body.size, false);
}

/* Send the body on the chat, and wait for a response or the end of the call. */
static bool is_answered(void)
{
    const struct raw_stream *s = raw_stream(&raw, chat);
    size_t before = s->data.size;

    send_body();
    raw_until(&raw, s->closed || s->data.size > before);
    return !s->closed;
}

static void setup(void)
{
    world_init(&w);
    memory = (struct budget){.max = (size_t)1 << 30};
    w.limits.memory = &memory;
    world_start(&w);
    raw_open(&raw, &w);
    chat = raw_post(&raw, "/test.T/Chat", nullptr, 0, false);
    raw_message(&body, key, 1, 0);
    ck_assert(is_answered());
}

static void teardown(void)
{
    raw_close(&raw);
    world_release(&w);
    buffer_release(&body);
    ck_assert_uint_eq(memory.used, 0);
}

static void set_key_size(size_t size)
{
    body.size = 0;
    raw_message(&body, key, size, 0);
}

/* ---- what is charged ----------------------------------------------------- */

TEST(open_calls_are_charged)
{
    enum { N = 100 };
    size_t before = memory.used;

    for (int i = 0; i < N; i++) {
        (void)raw_post(&raw, "/test.T/Sum", nullptr, 0, false);
    }
    raw_until(&raw, w.n_opened == N + 1);
    ck_assert_uint_ge(memory.used,
                      before + N * (sizeof(*w.held) + w.held->arena.bytes));
    ck_assert_uint_ge(w.held->charged, sizeof(*w.held));
}

TEST(incomplete_message_is_charged_until_its_call_ends)
{
    size_t before = memory.used;

    set_key_size(sizeof(key));
    body.size--;
    send_body();
    raw_until(&raw, rpc_call_partial_bytes(w.held) == body.size);
    ck_assert_uint_ge(memory.used, before + body.size);
    nghttp2_submit_rst_stream(raw.session, 0, chat, NGHTTP2_CANCEL);
    raw_until(&raw, w.n_closed == 1);
    ck_assert_uint_le(memory.used, before);
}

/* ---- memory that no client is charged for -------------------------------- */

TEST(decoded_messages_of_a_stream_do_not_accumulate)
{
    set_key_size(500);
    for (int i = 0; i < 100; i++) {
        ck_assert(is_answered());
    }
    ck_assert_uint_lt(w.loop->scratch.bytes, 20000);
}

TEST(calls_that_are_kept_for_reuse_are_few_and_small)
{
    const struct rpc_call *c;
    size_t n = 0;
    static struct result results[1100];

    for (size_t i = 0; i < ARRAY_LENGTH(results); i++) {
        results[i] = (struct result){};
        world_send(world_call(&w, &results[i], "/test.T/Hold", 0), key,
                   i == 0 ? sizeof(key) : 1, 0);
        rpc_call_half_close(results[i].call);
    }
    world_until(&w, w.n_held == (int)ARRAY_LENGTH(results));
    for (size_t i = 0; i < ARRAY_LENGTH(results); i++) {
        rpc_call_cancel(results[i].call);
    }
    world_until(&w, w.n_closed == (int)ARRAY_LENGTH(results));
    TAILQ_FOREACH(c, &w.loop->spare_calls, link)
    {
        ck_assert_uint_le(c->stream.out.capacity, H2_STREAM_OWN_BYTES);
        ck_assert_ptr_null(c->in.data);
        n++;
    }
    ck_assert_uint_le(n, 1024);
    ck_assert_uint_eq(w.loop->n_spare_calls, n);
}

TEST(memory_of_a_call_does_not_grow_when_it_is_reused)
{
    size_t bytes = 0;

    for (int i = 1; i <= 30; i++) {
        int32_t id;

        set_key_size(500);
        id = raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
        raw_until(&raw, w.n_held == i);
        bytes = i == 1 ? w.held->arena.bytes : bytes;
        ck_assert_uint_eq(w.held->arena.bytes, bytes);
        ck_assert_uint_eq(w.loop->n_spare_calls, 0);
        rpc_call_finish(w.held, GRPC_OK, nullptr);
        raw_until(&raw, raw_stream(&raw, id)->closed);
    }
}

/* The message is within the limit, but would take over 40 MB when decoded. */
TEST(decoded_size_is_limited_however_large_the_share_is)
{
    enum { FIELDS = 1000000 };

    grpc_put_prefix(body.data, (size_t)2 * FIELDS);
    body.size = GRPC_PREFIX_BYTES;
    for (int i = 0; i < FIELDS; i++) {
        buffer_append(&body, "\x78\x00", 2); /* an unknown field is kept */
    }
    ck_assert(!is_answered());
    ck_assert_int_eq(raw_stream(&raw, chat)->grpc_status, GRPC_INTERNAL);
}

/* ---- beyond the share ---------------------------------------------------- */

static void use_up_the_share(void)
{
    ck_assert(!rpc_call_charge(w.held, rpc_call_queue_max(w.held)));
}

TEST(client_beyond_its_share_opens_no_stream)
{
    const struct raw_stream *s =
        raw_stream(&raw, raw_post(&raw, "/test.T/Chat", nullptr, 0, false));

    use_up_the_share();
    raw_until(&raw, s->closed || w.n_opened > 1);
    ck_assert_int_eq(s->grpc_status, GRPC_RESOURCE_EXHAUSTED);
}

/* For example, it keeps its leases alive. */
TEST(client_beyond_its_share_may_use_a_stream_that_it_reads)
{
    use_up_the_share();
    body.size = 0;
    for (int i = 0; i < 10; i++) {
        raw_message(&body, key, 1000, 0); /* one frame has all of them */
    }
    ck_assert(is_answered());
    ck_assert_int_eq(w.n_closed, 0);
}

TEST(client_beyond_its_share_loses_only_the_stream_that_it_does_not_read)
{
    int32_t other = raw_post(&raw, "/test.T/Sum", nullptr, 0, false);

    memset(rpc_call_reserve(w.held, 500000), 'x', 500000);
    raw_until(&raw, w.n_opened == 2);
    use_up_the_share();
    raw_send_data(&raw, other, body.data, body.size, false);
    nghttp2_submit_ping(raw.session, 0, nullptr);
    raw_until(&raw, raw.n_pongs == 1);
    raw_iteration(&raw);
    ck_assert_int_eq(w.n_closed, 0);
    send_body();
    raw_until(&raw, w.n_closed == 1);
    ck_assert_ptr_null(w.held);
}

TEST(malformed_message_is_not_blamed_on_a_small_share)
{
    memory.max = (size_t)1 << 20;
    body.data[GRPC_PREFIX_BYTES + 1] = 100; /* the size of the key */
    ck_assert(!is_answered());
    ck_assert_int_eq(raw_stream(&raw, chat)->grpc_status, GRPC_INTERNAL);
}

TEST(limit_for_decoding_does_not_apply_to_the_handler)
{
    (void)raw_post(&raw, "/test.T/Hold", body.data, body.size, true);
    raw_until(&raw, w.n_held == 1);
    ck_assert_uint_eq(rpc_call_arena(w.held)->allocator_left, SIZE_MAX);
}

TEST(stream_whose_next_message_is_always_incomplete_does_not_time_out)
{
    raw_send_data(&raw, chat, body.data, 1, false);
    buffer_append(&body, "", 1); /* the first byte of the next prefix */
    buffer_consume(&body, 1);
    for (int i = 0; i < 6; i++) {
        ck_assert(is_answered());
        test_clock_advance((int64_t)w.limits.client_timeout_ms / 2);
        raw_iteration(&raw);
    }
}

int main(void)
{
    return suite_run(setup, teardown);
}
