/*
 * test_status.c - the headers and trailers of a gRPC response, field by field,
 * and what a handler can no longer change once its call has ended.
 */
#include <string.h>

#include "proto/base/text.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

#define HEAD ":status: 200\ncontent-type: application/grpc\n"

static struct world w;
static struct raw raw;
static struct budget memory;
static struct raw_stream *stream; /* of w.held */
static const Etcdserverpb__RangeResponse empty =
    ETCDSERVERPB__RANGE_RESPONSE__INIT;

static void open_call(const char *content_type)
{
    const char *headers[] = {":method",      "POST",         ":path",
                             "/test.T/Hold", "content-type", content_type,
                             nullptr};
    struct buffer request = {};

    raw_message(&request, "key", 3, 0);
    w.held = nullptr;
    stream = raw_stream(
        &raw, raw_request(&raw, headers, request.data, request.size, true));
    raw_until(&raw, w.held != nullptr);
    buffer_release(&request);
}

static void setup(void)
{
    world_init(&w);
    memory = (struct budget){.max = SIZE_MAX / 2};
    w.limits.memory = &memory;
    world_start(&w);
    raw_open(&raw, &w);
    open_call("application/grpc");
}

static void teardown(void)
{
    raw_close(&raw);
    world_release(&w);
    ck_assert_uint_eq(memory.used, 0);
}

static void check_fields(const char *expected)
{
    raw_until(&raw, stream->closed);
    buffer_append(&stream->fields, "", 1);
    ck_assert_str_eq((const char *)stream->fields.data, expected);
}

static const char *unavailable_text(const struct rpc_call *, enum status,
                                    enum rpc_outcome, const char *)
{
    return "replaced";
}

static const struct {
    enum status status;
    const char *fields;
} errors[] = {
    {ST_NOT_LEADER, HEAD "grpc-status: 9\ngrpc-message: text\n"
                         "pawl-error: NOT_LEADER\npawl-retry: false\n"
                         "pawl-outcome: failed\npawl-detail: why\n"},
    {ST_NO_LEADER, HEAD "grpc-status: 14\ngrpc-message: replaced\n"
                        "pawl-error: NO_LEADER\npawl-retry: true\n"
                        "pawl-outcome: failed\npawl-detail: why\n"},
};

TEST(error_has_its_name_and_tells_whether_to_retry,
     .runs = ARRAY_LENGTH(errors))
{
    rpc_server_on_unavailable(w.server, unavailable_text);
    rpc_call_set_outcome(w.held, RPC_OUTCOME_FAILED);
    rpc_call_set_detail(w.held, "why");
    rpc_call_fail_with(w.held, errors[_i].status, "text");
    check_fields(errors[_i].fields);
}

TEST(success_has_only_a_status)
{
    rpc_call_set_outcome(w.held, RPC_OUTCOME_APPLIED);
    rpc_call_reply(w.held, &empty.base);
    check_fields(HEAD "grpc-status: 0\n");
}

TEST(unknown_encoding_gets_the_list_of_known_ones)
{
    const char *headers[] = {
        ":method",       "POST",         ":path",
        "/test.T/Hold",  "content-type", "application/grpc",
        "grpc-encoding", "zstd",         nullptr};

    stream = raw_stream(&raw, raw_request(&raw, headers, nullptr, 0, true));
    check_fields(HEAD "grpc-accept-encoding: gzip\ngrpc-status: 12\n"
                      "grpc-message: grpc: Decompressor is not installed for "
                      "grpc-encoding \"zstd\"\npawl-outcome: not-applied\n");
}

/* Each row has a field whose text is in the arena of the call. */
enum { CONTENT_TYPE, METADATA, DETAIL };
static const char *const arena_fields[] = {
    [CONTENT_TYPE] = ":status: 200\ncontent-type: application/grpc+proto\n"
                     "grpc-status: 0\n",
    [METADATA] = HEAD "name: value\ngrpc-status: 0\n",
    [DETAIL] = HEAD "grpc-status: 0\npawl-detail: why\n",
};

TEST(reply_keeps_the_memory_of_its_queued_fields,
     .runs = ARRAY_LENGTH(arena_fields))
{
    struct arena *arena;

    open_call(_i == CONTENT_TYPE ? "application/grpc+proto"
                                 : "application/grpc");
    arena = rpc_call_arena(w.held);
    if (_i == METADATA) {
        rpc_call_set_metadata(w.held, "name", arena_printf(arena, "value"));
    } else if (_i == DETAIL) {
        rpc_call_set_detail(w.held, "why");
    }
    rpc_call_reply(w.held, &empty.base);
    for (int i = 0; i < 100; i++) {
        (void)arena_alloc(arena, 100); /* this zeroes what has been freed */
    }
    check_fields(arena_fields[_i]);
}

TEST(reply_frees_the_memory_that_it_was_built_from)
{
    size_t before = memory.used;

    for (int i = 0; i < 1000; i++) {
        (void)arena_alloc(rpc_call_arena(w.held), 500);
    }
    ck_assert_uint_gt(memory.used, before + 500000);
    rpc_call_reply(w.held, &empty.base);
    ck_assert_uint_lt(memory.used, before + 50000);
}

TEST(reply_above_the_limit_of_protobuf_is_dropped_whatever_the_share)
{
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT;
    uint8_t byte = 0;

    pair.value = (ProtobufCBinaryData){INT32_MAX, &byte}; /* it is not read */
    rpc_call_reply(w.held, &pair.base);
    raw_until(&raw, stream->closed);
    ck_assert_int_eq(stream->grpc_status, status_code(ST_RESPONSE_DROPPED));
    ck_assert_uint_eq(stream->data.size, 0);
}

/* ---- after the end ------------------------------------------------------- */

static void use_ended_call(struct world *, struct rpc_call *c)
{
    struct buffer rest = {};

    ck_assert_ptr_null(rpc_call_reserve(c, 1));
    rpc_call_ping_idle(c);
    rpc_call_set_status(c, ST_NO_LEADER);
    ck_assert_int_eq(rpc_call_status(c), ST_OK);
    text_printf(&rest, "%*s", RPC_HEAD_BYTES_MAX, "");
    rpc_call_reply_packed(c, &empty.base, &rest);
    ck_assert_uint_eq(rpc_call_queued(c), 0);
}

TEST(handler_adds_nothing_to_the_response_of_an_aborted_call)
{
    w.in_close = use_ended_call;
    rpc_call_abort(w.held, GRPC_ABORTED, nullptr);
    ck_assert_int_eq(w.n_closed, 1);
    check_fields(HEAD "grpc-status: 10\n");
    ck_assert_uint_eq(stream->data.size, 0);
}

static void use_cancelled_call(struct world *world, struct rpc_call *c)
{
    ck_assert(!rpc_call_has_space(c, 1000, 1));
    use_ended_call(world, c);
}

TEST(handler_queues_nothing_for_a_cancelled_call)
{
    w.in_close = use_cancelled_call;
    nghttp2_submit_rst_stream(raw.session, 0, 1, NGHTTP2_CANCEL);
    raw_until(&raw, w.n_closed == 1);
}

int main(void)
{
    return suite_run(setup, teardown);
}
