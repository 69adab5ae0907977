/*
 * test_rpc.c - calls and streams, both sides in one process.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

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

/* ---- the four kinds ------------------------------------------------------ */

TEST(unary_call_gets_its_response)
{
    world_unary(&w, &r, "/test.T/Echo", "hello", 42);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert_int_eq(r.n_messages, 1);
    ck_assert_int_eq(r.count, 42);
    ck_assert(result_key_is(&r, "hello"));
    ck_assert_str_eq(r.text, "");
    ck_assert(r.maybe_processed);
    ck_assert_int_eq(w.n_up, 1);
    ck_assert_int_eq(w.n_closed, 0); /* finish() is the last word */
}

TEST(empty_message_is_delivered)
{
    world_unary(&w, &r, "/test.T/Echo", "", 0);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert_int_eq(r.n_messages, 1);
}

TEST(server_stream_sends_all_in_order)
{
    world_unary(&w, &r, "/test.T/List", "x", 1000);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert_int_eq(r.n_messages, 1000);
    ck_assert_int_eq(r.count, 999);
}

TEST(server_stream_may_be_empty)
{
    world_unary(&w, &r, "/test.T/List", "x", 0);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert_int_eq(r.n_messages, 0);
}

TEST(client_stream_gets_one_response_at_its_end)
{
    struct rpc_call *c = world_call(&w, &r, "/test.T/Sum", 0);

    for (int i = 0; i < 100; i++) {
        world_send(c, "abc", 3, 0);
        if (i % 10 == 0) {
            world_iteration(&w);
        }
    }
    ck_assert_int_eq(r.n_messages, 0);
    rpc_call_half_close(c);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert_int_eq(r.count, 100);
    ck_assert(result_key_is(&r, "300"));
}

TEST(bidi_stream_responds_to_each_message)
{
    struct rpc_call *c = world_call(&w, &r, "/test.T/Chat", 0);

    for (int i = 1; i <= 50; i++) {
        world_send(c, "ping", 4, i);
        world_until(&w, r.n_messages == i);
        ck_assert_int_eq(r.count, i);
    }
    ck_assert_int_eq(w.n_opened, 1);
    ck_assert_int_eq(w.n_half_closed, 0);
    rpc_call_half_close(c);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert_int_eq(w.n_half_closed, 1);
}

TEST(stream_is_opened_by_its_headers_alone)
{
    world_call(&w, &r, "/test.T/Chat", 0);
    world_until(&w, w.n_opened == 1);
    ck_assert_int_eq(r.n_messages, 0);
}

/* ---- status -------------------------------------------------------------- */

TEST(status_and_text_arrive_as_they_were_given, .runs = 5)
{
    static const struct {
        int code;
        const char *text;
    } rows[] = {
        {1, "context canceled"},
        {3, "etcdserver: key is not provided"},
        {9, "100% sure\n\ttab"},
        {14, "gr\xc3\xbc\xc3\x9f"},
        {16, ""},
    };

    world_unary(&w, &r, "/test.T/Fail", rows[_i].text, rows[_i].code);
    ck_assert_int_eq((int)r.code, rows[_i].code);
    ck_assert_str_eq(r.text, rows[_i].text);
    ck_assert_int_eq(r.n_messages, 0);
}

static const char *detail(void *context)
{
    return context;
}

TEST(detail_of_the_server_follows_the_text_of_unavailable)
{
    char text[] = "no quorum: 1 of 3; gr\xc3\xbc\xc3\x9f";

    rpc_server_set_detail(w.server, detail, text);
    world_unary(&w, &r, "/test.T/Fail", "etcdserver: no leader", 14);
    ck_assert_int_eq((int)r.code, 14);
    ck_assert_str_eq(r.text, "etcdserver: no leader: no quorum: 1 of 3; "
                             "gr\xc3\xbc\xc3\x9f");
    result_release(&r);
    memset(&r, 0, sizeof(r));
    world_unary(&w, &r, "/test.T/Fail", "no such lease", 5);
    ck_assert_str_eq(r.text, "no such lease");
    result_release(&r);
    memset(&r, 0, sizeof(r));
    rpc_server_set_detail(w.server, detail, nullptr);
    world_unary(&w, &r, "/test.T/Fail", "etcdserver: no leader", 14);
    ck_assert_str_eq(r.text, "etcdserver: no leader");
}

TEST(unknown_names_are_unimplemented, .runs = 6)
{
    static const char *const rows[][2] = {
        {"/test.T/Nothing", "unknown method Nothing for service test.T"},
        {"/test.Other/Echo", "unknown service test.Other"},
        {"/test.T", "malformed method name: \"/test.T\""},
        {"/", "malformed method name: \"/\""},
        {"/a/b/c", "unknown service a/b"},
        {"/test.T/", "unknown method  for service test.T"},
    };

    world_unary(&w, &r, rows[_i][0], "x", 0);
    ck_assert_int_eq(r.code, GRPC_UNIMPLEMENTED);
    ck_assert_str_eq(r.text, rows[_i][1]);
}

static const char *starting_text(struct rpc_call *c)
{
    return arena_printf(rpc_call_arena(c), "starting");
}

TEST(unknown_names_are_unavailable_while_services_are_added)
{
    rpc_server_set_starting(w.server, starting_text);
    world_unary(&w, &r, "/test.Other/Echo", "x", 0);
    ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
    ck_assert_str_eq(r.text, "starting");
    result_release(&r);
    memset(&r, 0, sizeof(r));
    rpc_server_set_starting(w.server, nullptr);
    world_unary(&w, &r, "/test.Other/Echo", "x", 0);
    ck_assert_int_eq(r.code, GRPC_UNIMPLEMENTED);
}

/* ---- metadata ------------------------------------------------------------ */

TEST(metadata_arrives)
{
    static const uint8_t raw[] = {0, 1, 2, 0xff, 0xfe, ',', 0};
    const struct rpc_metadata metadata[] = {
        {"token", {(const uint8_t *)"abc.9", 5}},
        {"pawl-fence-key-bin", {raw, sizeof(raw)}},
        {"empty", {(const uint8_t *)"", 0}},
    };
    static const struct {
        const char *name;
        bool found;
        size_t size;
        const void *data;
    } rows[] = {
        {"token", true, 5, "abc.9"},
        {"pawl-fence-key-bin", true, sizeof(raw), raw},
        {"empty", true, 0, ""},
        {"absent", false, 0, ""},
        {"te", false, 0, ""},
    };

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        struct result got = {};
        struct rpc_call *c =
            rpc_call_start(w.channel, "/test.T/Metadata",
                           &etcdserverpb__range_response__descriptor, metadata,
                           ARRAY_LENGTH(metadata), 0, &world_events, &got);

        world_send(c, rows[i].name, strlen(rows[i].name), 0);
        rpc_call_half_close(c);
        world_wait(&w, &got.closed);
        ck_assert_int_eq(got.count, rows[i].found);
        ck_assert_uint_eq(got.key.size, rows[i].size);
        ck_assert(rows[i].size == 0 ||
                  memcmp(got.key.data, rows[i].data, rows[i].size) == 0);
        result_release(&got);
    }
}

static char seen_peer[64];

static void note_peer(struct world *world, struct rpc_call *c)
{
    (void)world;
    snprintf(seen_peer, sizeof(seen_peer), "%s", rpc_call_peer(c));
}

TEST(request_with_large_metadata_ends_only_its_call)
{
    static uint8_t value[65536]; /* more would end the connection */
    struct rpc_metadata large = {"x-baggage", {value, sizeof(value)}};
    struct result other = {};
    struct rpc_call *chat = world_call(&w, &other, "/test.T/Chat", 0);

    memset(value, 'v', sizeof(value));
    r.call = rpc_call_start(w.channel, "/test.T/Echo",
                            &etcdserverpb__range_response__descriptor, &large,
                            1, 0, &world_events, &r);
    rpc_call_half_close(r.call);
    world_wait(&w, &r.closed);
    ck_assert_int_eq((int)r.code, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_msg(!other.closed, "%s", other.text);
    world_send(chat, "x", 1, 0);
    world_until(&w, other.n_messages == 1);
    rpc_call_half_close(chat);
    world_wait(&w, &other.closed);
    ck_assert_int_eq((int)other.code, GRPC_OK);
    result_release(&other);
}

TEST(handler_gets_the_address_of_the_client)
{
    w.in_message = note_peer;
    world_unary(&w, &r, "/test.T/Echo", "x", 0);
    ck_assert(strncmp(seen_peer, "127.0.0.1:", 10) == 0);
    ck_assert_int_ne(strtol(seen_peer + 10, nullptr, 10), w.port);
}

/* ---- sizes --------------------------------------------------------------- */

/* The sizes are near the boundaries of frames, windows and buffers. */
TEST(large_messages_go_both_ways, .runs = 8)
{
    static const size_t rows[] = {16379,   16384,    65535,    65536,
                                  1 << 20, 2097100u, 1040000u, 131072};
    size_t size = rows[_i];
    char *key = mem_alloc(size + 1, 1);

    memset(key, 'k', size);
    for (int i = 0; i < 3; i++) {
        struct result got = {};

        key[size / 2] = (char)('0' + i);
        world_unary(&w, &got, "/test.T/Echo", key, 0);
        ck_assert_int_eq(got.code, GRPC_OK);
        ck_assert(result_key_is(&got, key));
        result_release(&got);
    }
    free(key);
}

TEST(message_at_the_limit_passes_and_one_byte_more_does_not)
{
    size_t limit = w.limits.message_bytes_max;
    size_t size = limit - 4; /* a tag, and a length in 3 bytes */
    char *key = mem_alloc(size + 2, 1), want[128];
    struct result got = {};

    memset(key, 'k', size);
    world_unary(&w, &r, "/test.T/Sum", key, 0);
    ck_assert_int_eq(r.code, GRPC_OK);
    key[size] = 'k';
    world_unary(&w, &got, "/test.T/Sum", key, 0);
    ck_assert_int_eq(got.code, GRPC_RESOURCE_EXHAUSTED);
    snprintf(want, sizeof(want),
             "grpc: received message larger than max (%zu vs. %zu)", limit + 1,
             limit);
    ck_assert_str_eq(got.text, want);
    ck_assert_int_eq(w.n_closed, 1); /* its handler had been opened */
    result_release(&got);
    free(key);
}

TEST(response_above_the_limit_is_rejected)
{
    struct rpc_limits small = w.limits;
    struct rpc_channel *all = w.channel;

    w.limits.message_bytes_max = 1000;
    w.channel = world_channel(&w, w.address);
    world_unary(&w, &r, "/test.T/List",
                "0123456789012345678901234567890123456789", 1);
    ck_assert_int_eq(r.code, GRPC_OK);
    r = (struct result){.key = r.key};
    {
        char key[2000];

        memset(key, 'k', sizeof(key));
        key[1999] = '\0';
        world_unary(&w, &r, "/test.T/Echo", key, 0);
    }
    ck_assert_int_eq(r.code, GRPC_RESOURCE_EXHAUSTED);
    /* The text differs from that of a server that rejects a large request. */
    ck_assert_ptr_nonnull(
        strstr(r.text, "the response exceeds the maximum size"));
    rpc_channel_free(w.channel);
    w.channel = all;
    w.limits = small;
}

TEST(many_concurrent_streams_are_served)
{
    enum { N = 2000 };
    struct result *results = mem_alloc(N, sizeof(*results));

    for (int i = 0; i < N; i++) {
        struct rpc_call *c = world_call(&w, &results[i], "/test.T/Echo", 0);
        char key[16];

        snprintf(key, sizeof(key), "%d", i);
        world_send(c, key, strlen(key), i);
        rpc_call_half_close(c);
    }
    for (int i = 0; i < N; i++) {
        char key[16];

        world_wait(&w, &results[i].closed);
        snprintf(key, sizeof(key), "%d", i);
        ck_assert_int_eq(results[i].code, GRPC_OK);
        ck_assert(result_key_is(&results[i], key));
        result_release(&results[i]);
    }
    ck_assert_int_eq(w.n_up, 1); /* all on one connection */
    free(results);
}

TEST(channel_respects_the_stream_limit_of_the_server)
{
    enum { N = 50 };
    struct result results[N] = {};
    struct rpc_stats stats;

    teardown();
    world_init(&w);
    w.limits.streams_max = 3;
    world_start(&w);
    for (int i = 0; i < N; i++) {
        world_send(world_call(&w, &results[i], "/test.T/Chat", 0), "x", 1, i);
    }
    world_until(&w, w.n_opened == 3);
    for (int i = 0; i < 5; i++) {
        world_iteration(&w);
    }
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_eq(stats.calls_now, 3);
    for (int i = 0; i < N; i++) {
        world_until(&w, results[i].n_messages == 1);
        rpc_call_half_close(results[i].call);
        world_wait(&w, &results[i].closed);
        ck_assert_int_eq(results[i].code, GRPC_OK);
        result_release(&results[i]);
    }
}

/* ---- deadlines ----------------------------------------------------------- */

TEST(deadline_ends_a_call_on_both_sides)
{
    struct rpc_call *c = world_call(&w, &r, "/test.T/Hold", 50);
    uint64_t start = clock_ms();

    world_send(c, "x", 1, 0);
    rpc_call_half_close(c);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_DEADLINE_EXCEEDED);
    ck_assert_str_eq(r.text, "context deadline exceeded");
    ck_assert(r.maybe_processed);
    ck_assert_uint_eq(clock_ms() - start, 50);
    world_until(&w, w.n_closed == 1);
    ck_assert_ptr_null(w.held);
}

static uint64_t seen_deadline;

static void note_deadline(struct world *world, struct rpc_call *c)
{
    (void)world;
    seen_deadline = rpc_call_deadline(c);
}

TEST(handler_sees_the_deadline)
{
    struct rpc_call *c = world_call(&w, &r, "/test.T/Echo", 60000);
    uint64_t now = clock_ms();

    w.in_message = note_deadline;
    world_send(c, "x", 1, 0);
    rpc_call_half_close(c);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert_uint_ge(seen_deadline, now + 59000);
    ck_assert_uint_le(seen_deadline, clock_ms() + 60000);
}

TEST(handler_sees_no_deadline_if_the_client_set_none)
{
    seen_deadline = 1;
    w.in_message = note_deadline;
    world_unary(&w, &r, "/test.T/Echo", "x", 0);
    ck_assert_uint_eq(seen_deadline, 0);
}

/* ---- cancelling ---------------------------------------------------------- */

TEST(client_cancel_closes_the_handler)
{
    struct rpc_call *c = world_call(&w, &r, "/test.T/Chat", 0);

    world_send(c, "x", 1, 0);
    world_until(&w, r.n_messages == 1);
    rpc_call_cancel(c);
    ck_assert(r.closed); /* before cancel returns */
    ck_assert_int_eq(r.code, GRPC_CANCELLED);
    world_until(&w, w.n_closed == 1);
}

TEST(cancel_before_connecting_was_never_processed)
{
    struct rpc_call *c = world_call(&w, &r, "/test.T/Echo", 0);

    rpc_call_cancel(c);
    ck_assert(r.closed);
    ck_assert(!r.maybe_processed);
}

TEST(cancel_of_a_request_still_in_the_queue_was_never_processed)
{
    struct rpc_call *c;
    struct result got = {};

    world_unary(&w, &got, "/test.T/Echo", "x", 0); /* the channel is up */
    c = world_call(&w, &r, "/test.T/Echo", 0);
    world_send(c, "x", 1, 0);
    rpc_call_cancel(c);
    ck_assert(!r.maybe_processed);
    result_release(&got);
    got = (struct result){};
    world_unary(&w, &got, "/test.T/Echo", "y", 0);
    ck_assert_int_eq(got.code, GRPC_OK);
    result_release(&got);
}

static void cancel_self(struct result *result)
{
    rpc_call_cancel(result->call);
}

TEST(call_may_cancel_itself_inside_on_message)
{
    struct rpc_call *c = world_call(&w, &r, "/test.T/List", 0);

    r.in_message = cancel_self;
    world_send(c, "x", 1, 10);
    rpc_call_half_close(c);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_CANCELLED);
    ck_assert_int_eq(r.n_messages, 1); /* nothing arrives after the close */
}

static void cancel_other(struct result *result)
{
    struct result *other = result->context;

    if (!other->closed) {
        rpc_call_cancel(other->call);
    }
}

TEST(call_may_cancel_another_inside_on_message)
{
    struct result other = {};
    struct rpc_call *c = world_call(&w, &r, "/test.T/List", 0), *d;

    d = world_call(&w, &other, "/test.T/List", 0);
    r.in_message = cancel_other;
    r.context = &other;
    world_send(c, "x", 1, 100);
    world_send(d, "x", 1, 100);
    rpc_call_half_close(c);
    rpc_call_half_close(d);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert_int_eq(r.n_messages, 100);
    ck_assert_int_eq(other.code, GRPC_CANCELLED);
    result_release(&other);
}

static void finish_held(struct world *world, struct rpc_call *c)
{
    (void)world;
    rpc_call_finish(c, GRPC_ABORTED, "enough");
}

TEST(handler_may_finish_inside_on_message)
{
    struct rpc_call *c = world_call(&w, &r, "/test.T/Chat", 0);

    w.in_message = finish_held;
    for (int i = 0; i < 5; i++) {
        world_send(c, "x", 1, i);
    }
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_ABORTED);
    ck_assert_str_eq(r.text, "enough");
    ck_assert_int_eq(r.n_messages, 1);
    ck_assert_int_eq(w.n_closed, 0);
}

static void flush_inside(struct world *world, struct rpc_call *c)
{
    (void)c;
    rpc_loop_flush(world->loop);
}

TEST(flush_inside_a_handler_waits)
{
    w.in_message = flush_inside;
    world_unary(&w, &r, "/test.T/Echo", "x", 0);
    ck_assert_int_eq(r.code, GRPC_OK);
}

TEST(server_may_finish_a_held_call_later)
{
    struct rpc_call *c = world_call(&w, &r, "/test.T/Hold", 0);

    world_send(c, "x", 1, 0);
    rpc_call_half_close(c);
    world_until(&w, w.held != nullptr);
    rpc_call_fail(w.held, ST_NO_LEADER);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
    ck_assert_str_eq(r.text, "etcdserver: no leader");
}

/* The handler packs its response in parts, as for a large range. */
TEST(response_packed_in_parts_arrives_as_one_message)
{
    Etcdserverpb__RangeResponse part = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT, *kvs[] = {&kv};
    struct rpc_call *c = world_call(&w, &r, "/test.T/Hold", 0);
    struct buffer rest = {};
    char *key = mem_alloc(1, 100001);

    world_send(c, "x", 1, 0);
    rpc_call_half_close(c);
    world_until(&w, w.held != nullptr);
    memset(key, 'k', 100000);
    kv.key = (ProtobufCBinaryData){100000, (uint8_t *)key};
    part.kvs = kvs;
    part.n_kvs = 1;
    buffer_reserve(&rest, 200000);
    rest.size = RPC_HEAD_BYTES_MAX;
    rest.size += protobuf_c_message_pack(&part.base, rest.data + rest.size);
    part.n_kvs = 0;
    part.count = 42;
    rpc_call_reply_packed(w.held, &part.base, &rest);
    ck_assert_ptr_null(rest.data);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_OK);
    ck_assert_int_eq(r.n_messages, 1);
    ck_assert_int_eq(r.count, 42);
    ck_assert(result_key_is(&r, key));
    free(key);
}

/* ---- pressure ------------------------------------------------------------ */

TEST(count_of_queued_bytes_is_visible_and_decreases)
{
    char *big = mem_alloc(1, 1 << 20);
    struct rpc_call *c = world_call(&w, &r, "/test.T/Sum", 0);

    for (int i = 0; i < 8; i++) {
        world_send(c, big, 1 << 20, 0);
    }
    ck_assert_uint_gt(rpc_call_queued(c), 8u << 20);
    world_until(&w, rpc_call_queued(c) == 0);
    rpc_call_half_close(c);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.count, 8);
    free(big);
}

/*
 * Small responses, and the thread's other work, get their turn between the
 * parts.
 */
TEST(one_flush_writes_a_part_of_many_large_responses)
{
    enum { N = 16, MEGABYTES = 2 };
    struct rpc_channel *channels[N], *first = w.channel;
    struct rpc_call *held[N];
    struct result results[N] = {};
    char *big = mem_alloc(1, 1 << 20);
    Etcdserverpb__RangeResponse m = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT, *kvs[] = {&kv};
    size_t before = 0, after = 0;

    kv.value = (ProtobufCBinaryData){1 << 20, (uint8_t *)big};
    m.kvs = kvs;
    m.n_kvs = 1;
    for (int i = 0; i < N; i++) {
        struct rpc_call *c;

        w.channel = channels[i] = world_channel(&w, w.address);
        c = world_call(&w, &results[i], "/test.T/Hold", 0);
        world_send(c, "x", 1, 0);
        rpc_call_half_close(c);
        world_until(&w, w.n_held == i + 1);
        held[i] = w.held;
    }
    w.channel = first;
    for (int i = 0; i < N; i++) {
        for (int j = 0; j < MEGABYTES; j++) {
            rpc_call_send(held[i], &m.base);
        }
        before += rpc_call_queued(held[i]);
    }
    rpc_loop_flush(w.loop);
    for (int i = 0; i < N; i++) {
        after += rpc_call_queued(held[i]);
        rpc_call_finish(held[i], GRPC_OK, nullptr);
    }
    ck_assert_uint_lt(after, before);
    ck_assert_uint_le(before - after, 3 << 19);
    for (int i = 0; i < N; i++) {
        world_wait(&w, &results[i].closed);
        ck_assert_int_eq(results[i].code, GRPC_OK);
        result_release(&results[i]);
        rpc_channel_free(channels[i]);
    }
    free(big);
}

TEST(calls_of_clients_beyond_the_limit_are_rejected)
{
    struct rpc_channel *first;
    struct result got = {};

    teardown();
    world_init(&w);
    w.limits.connections_max = 1;
    world_start(&w);
    world_unary(&w, &r, "/test.T/Echo", "x", 0);
    ck_assert_int_eq(r.code, GRPC_OK);
    first = w.channel;
    w.channel = world_channel(&w, w.address);
    world_unary(&w, &got, "/test.T/Echo", "x", 0);
    ck_assert_int_eq(got.code, GRPC_UNAVAILABLE);
    ck_assert_str_eq(got.text, "pawl: too many client connections");
    rpc_channel_free(first);
    world_until(&w, ({
        struct rpc_stats stats;
        rpc_server_get_stats(w.server, &stats);
        stats.connections_now == 1;
    }));
    got = (struct result){.key = got.key};
    world_unary(&w, &got, "/test.T/Echo", "x", 0);
    ck_assert_int_eq(got.code, GRPC_OK);
    result_release(&got);
}

/* The ping's response arrives before that of a later request. */
TEST(round_trip_is_measured_by_a_ping)
{
    world_unary(&w, &r, "/test.T/Echo", "a", 0);
    ck_assert_uint_eq(rpc_channel_round_trip_us(w.channel), 0);
    test_clock_advance(7);
    result_release(&r);
    r = (struct result){};
    world_unary(&w, &r, "/test.T/Echo", "b", 0);
    ck_assert_uint_eq(rpc_channel_round_trip_us(w.channel), 7000);
}

TEST(server_counts_connections_and_calls)
{
    struct rpc_stats stats;

    world_unary(&w, &r, "/test.T/List", "0123456789", 100);
    rpc_server_get_stats(w.server, &stats);
    ck_assert_uint_eq(stats.connections, 1);
    ck_assert_uint_eq(stats.connections_now, 1);
    ck_assert_uint_eq(stats.calls, 1);
    ck_assert_uint_eq(stats.calls_now, 0);
    rpc_channel_free(w.channel);
    w.channel = nullptr;
    world_until(&w, (rpc_server_get_stats(w.server, &stats),
                     stats.connections_now == 0));
}

int main(void)
{
    return suite_run(setup, teardown);
}
