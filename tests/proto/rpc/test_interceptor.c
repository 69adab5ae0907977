/*
 * test_interceptor.c - a method gets only what the interceptor passes, and a
 * caller that it does not know gets little from the server.
 */
#include "proto/h2/grpc.h"
#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

static struct world w;
static struct raw raw;
static struct budget memory;
static struct buffer body;

/* What the interceptor does, and what it has seen. */
static bool knows_caller;
static enum rpc_verdict open_verdict, message_verdict;
static struct rpc_call *decided;
static int n_ended;
static enum grpc_code end_code;

static bool is_known(void *, struct rpc_call *)
{
    return knows_caller;
}

static void check_credentials(void *, struct rpc_call *c)
{
    rpc_call_abort(c, GRPC_UNAUTHENTICATED, "log in first");
}

static enum rpc_verdict decide(void *, struct rpc_call *c,
                               const ProtobufCMessage *m)
{
    enum rpc_verdict verdict = m == nullptr ? open_verdict : message_verdict;

    decided = c;
    rpc_call_set_caller(c, &w);
    if (verdict == RPC_STOP) {
        rpc_call_abort(c, GRPC_PERMISSION_DENIED, nullptr);
    }
    return verdict;
}

static void on_end(void *, struct rpc_call *, enum grpc_code code,
                   const char *text)
{
    ck_assert_ptr_nonnull(text);
    n_ended++;
    end_code = code;
}

static struct rpc_interceptor interceptor;

static void init(void)
{
    interceptor =
        (struct rpc_interceptor){is_known, check_credentials, decide, on_end};
    knows_caller = true;
    open_verdict = message_verdict = RPC_PASS;
    decided = nullptr;
    n_ended = 0;
    world_init(&w);
    memory = (struct budget){.max = (size_t)1 << 30};
    w.limits.memory = &memory;
}

static void start(void)
{
    world_start(&w);
    rpc_server_set_interceptor(w.server, &interceptor, nullptr);
    raw_open(&raw, &w);
}

static void setup(void)
{
    init();
    start();
}

static void teardown(void)
{
    raw_close(&raw);
    world_release(&w);
    buffer_release(&body);
}

/* Start a call with one message, whose key has this size. */
static struct raw_stream *post(struct raw *client, const char *path,
                               size_t size)
{
    static const char key[2 * RPC_UNAUTHENTICATED_MESSAGE_BYTES];

    body.size = 0;
    raw_message(&body, key, size, 0);
    return raw_stream(client,
                      raw_post(client, path, body.data, body.size, true));
}

static int status_of(struct raw *client, const struct raw_stream *s)
{
    raw_until(client, s->closed);
    return s->grpc_status;
}

/* ---- verdicts ------------------------------------------------------------ */

static const struct {
    const char *path;
    enum rpc_verdict open, message;
    int n_opened;
} stops[] = {
    {"/test.T/Hold", RPC_PASS, RPC_STOP, 0},
    {"/test.T/Chat", RPC_STOP, RPC_PASS, 0},
    {"/test.T/Chat", RPC_PASS, RPC_STOP, 1},
};

TEST(method_does_not_get_what_the_interceptor_stops,
     .runs = ARRAY_LENGTH(stops))
{
    open_verdict = stops[_i].open;
    message_verdict = stops[_i].message;
    ck_assert_int_eq(status_of(&raw, post(&raw, stops[_i].path, 1)),
                     GRPC_PERMISSION_DENIED);
    ck_assert_ptr_null(w.held);
    ck_assert_int_eq(w.n_opened, stops[_i].n_opened);
    ck_assert_int_eq(w.n_closed, stops[_i].n_opened);
    ck_assert_int_eq(n_ended, 1);
}

TEST(held_request_reaches_its_method_when_it_is_passed)
{
    struct raw_stream *s = post(&raw, "/test.T/Hold", 1);

    message_verdict = RPC_HOLD;
    raw_until(&raw, decided != nullptr);
    ck_assert_ptr_null(w.held);
    rpc_call_pass(decided);
    ck_assert_ptr_eq(w.held, decided);
    rpc_call_finish(w.held, GRPC_OK, nullptr);
    ck_assert_int_eq(status_of(&raw, s), GRPC_OK);
}

TEST(interceptor_learns_that_a_held_request_was_cancelled)
{
    (void)post(&raw, "/test.T/Hold", 1);
    message_verdict = RPC_HOLD;
    raw_until(&raw, decided != nullptr);
    nghttp2_submit_rst_stream(raw.session, 0, 1, NGHTTP2_CANCEL);
    raw_until(&raw, n_ended == 1);
    ck_assert_int_eq(end_code, GRPC_CANCELLED);
    ck_assert_int_eq(w.n_closed, 0);
}

/* ---- unknown callers ----------------------------------------------------- */

static const struct {
    bool is_known, has_check;
    size_t size;
    enum grpc_code code;
} checks[] = {
    {false, true, 20000, GRPC_UNAUTHENTICATED},
    {false, true, 1000, GRPC_OK},
    {true, true, 20000, GRPC_OK},
    {false, false, 20000, GRPC_OK},
};

TEST(large_message_of_an_unknown_caller_is_checked_before_it_is_decoded,
     .runs = ARRAY_LENGTH(checks))
{
    knows_caller = checks[_i].is_known;
    if (!checks[_i].has_check) {
        interceptor.check_credentials = nullptr;
    }
    ck_assert_int_eq(
        status_of(&raw, post(&raw, "/test.T/Echo", checks[_i].size)),
        checks[_i].code);
    ck_assert_int_eq(decided != nullptr, checks[_i].code == GRPC_OK);
}

/* Row 2: an interceptor without is_known() knows every caller. */
TEST(only_a_known_caller_gets_a_share_of_the_memory_for_clients, .runs = 3)
{
    knows_caller = _i == 1;
    if (_i == 2) {
        interceptor.is_known = nullptr;
    }
    ck_assert_int_eq(status_of(&raw, post(&raw, "/test.T/Echo", 1)), GRPC_OK);
    ck_assert_int_eq(memory.used > 0, _i != 0);
}

TEST(only_an_admitted_connection_counts_for_its_user, .runs = 2)
{
    char name[CLIENT_NAME_BYTES];

    knows_caller = _i == 1;
    (void)post(&raw, "/test.T/Hold", 1);
    raw_until(&raw, w.held != nullptr);
    rpc_call_set_user(w.held, "alice");
    ck_assert_uint_gt(rpc_server_largest_memory(w.server, name), 0);
    ck_assert_str_eq(name,
                     knows_caller ? "user alice at 127.0.0.1" : "127.0.0.1");
}

TEST(method_cannot_admit_more_clients_than_the_limit, .setup = init)
{
    struct raw second;
    size_t before;

    knows_caller = false;
    w.limits.connections_max = 1;
    start();
    (void)post(&raw, "/test.T/Hold", 1);
    raw_until(&raw, w.n_held == 1);
    rpc_call_admit(w.held);
    raw_open(&second, &w);
    (void)post(&second, "/test.T/Hold", 1);
    raw_until(&second, w.n_held == 2);
    before = memory.used;
    ck_assert_uint_gt(before, 0);
    rpc_call_admit(w.held);
    ck_assert_uint_eq(memory.used, before);
    raw_close(&second);
}

static const struct {
    bool limits_unauthenticated, is_admitted;
    enum grpc_code code;
} large_messages[] = {
    {true, false, GRPC_RESOURCE_EXHAUSTED},
    {true, true, GRPC_OK},
    {false, false, GRPC_OK},
};

static void start_for_large_message(int row)
{
    knows_caller = false;
    interceptor.check_credentials = nullptr;
    w.limits.limits_unauthenticated =
        large_messages[row].limits_unauthenticated;
    start();
    (void)post(&raw, "/test.T/Hold", 1);
    raw_until(&raw, w.held != nullptr);
    if (large_messages[row].is_admitted) {
        rpc_call_admit(w.held);
    }
}

TEST(message_size_is_limited_only_before_authentication,
     .runs = ARRAY_LENGTH(large_messages), .setup = init)
{
    const size_t size = RPC_UNAUTHENTICATED_MESSAGE_BYTES;

    start_for_large_message(_i);
    ck_assert_int_eq(status_of(&raw, post(&raw, "/test.T/Sum", size)),
                     large_messages[_i].code);
}

/* The message is small enough, but takes several MB when it is decoded. */
TEST(decoded_size_is_limited_before_authentication,
     .runs = ARRAY_LENGTH(large_messages), .setup = init)
{
    enum { FIELDS = 100000 };
    int32_t id;

    start_for_large_message(_i);
    grpc_put_prefix(body.data, (size_t)2 * FIELDS);
    body.size = GRPC_PREFIX_BYTES;
    for (int i = 0; i < FIELDS; i++) {
        buffer_append(&body, "\x78\x00", 2); /* an unknown field is kept */
    }
    id = raw_post(&raw, "/test.T/Sum", body.data, body.size, true);
    ck_assert_int_eq(status_of(&raw, raw_stream(&raw, id)),
                     large_messages[_i].code);
}

TEST(unauthenticated_connection_is_closed_after_the_timeout_but_not_before,
     .setup = init)
{
    start_for_large_message(0);
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(w.n_closed, 0);
        test_clock_advance((int64_t)w.limits.client_timeout_ms / 2);
        raw_iteration(&raw);
    }
    ck_assert_int_eq(w.n_closed, 1);
}

int main(void)
{
    return suite_run(setup, teardown);
}
