/*
 * test_call.c - the library against a server that answers, rejects, falls
 * unresponsive or loses its connections.
 */
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "client/c/internal.h"
#include "client/ctl/base/request.h"
#include "client/ctl/base/sync.h"
#include "tests/client/fake.h"
#include "tests/suite.h"

static struct fake one, two;
static struct pawl *p;

static struct pawl *open_at(const char *endpoints, uint32_t timeout_ms)
{
    char error[PAWL_ERROR_BYTES];
    struct pawl_options o = {
        .endpoints = endpoints,
        .call_timeout_ms = timeout_ms,
        .connect_timeout_ms = 300,
        .endpoints_in_order = true,
    };
    struct pawl *opened = pawl_open(&o, error);

    ck_assert_msg(opened != nullptr, "%s", error);
    return opened;
}

static void reopen(const char *first, const char *second, uint32_t timeout_ms)
{
    char list[80];

    snprintf(list, sizeof(list), "%s,%s", first, second);
    pawl_close(p);
    p = open_at(list, timeout_ms);
}

static void setup(void)
{
    fake_start(&one);
    fake_start(&two);
    p = open_at(one.address, 5000);
}

static void teardown(void)
{
    pawl_close(p);
    fake_stop(&one);
    fake_stop(&two);
}

static enum pawl_status put(const char *key, const char *value)
{
    return pawl_put(p, pawl_text(key), pawl_text(value), nullptr, nullptr);
}

static enum pawl_status get(const char *key)
{
    return pawl_get(p, pawl_text(key), nullptr, nullptr);
}

static void ck_assert_says(const char *words)
{
    ck_assert_msg(strstr(pawl_error(p), words) != nullptr, "'%s' lacks '%s'",
                  pawl_error(p), words);
}

/* ---- results ------------------------------------------------------------- */

TEST(get_returns_the_put_value)
{
    struct pawl_get_result *got;
    struct pawl_put_result *done;

    ck_assert_int_eq(
        pawl_put(p, pawl_text("colour"), pawl_text("blue"), nullptr, &done),
        PAWL_OK);
    ck_assert_int_eq(done->header.revision, 3);
    ck_assert(done->header.cluster_id == UINT64_C(0xfedcba9876543210));
    ck_assert_ptr_null(done->prev_kv);
    ck_assert_int_eq(pawl_get(p, pawl_text("colour"), nullptr, &got), PAWL_OK);
    ck_assert_uint_eq(got->n_kvs, 1);
    ck_assert_str_eq(got->kvs[0].key.data, "colour");
    ck_assert_str_eq(got->kvs[0].value.data, "blue");
    ck_assert_int_eq(got->kvs[0].version, 2);
    ck_assert_int_eq(got->count, 1);
    ck_assert_str_eq(pawl_error(p), "");
    pawl_free(got);
    pawl_free(done);
}

TEST(bytes_of_any_kind_pass_unchanged)
{
    const struct pawl_bytes key = pawl_bytes_of("a\0\xff\n", 4);
    struct pawl_get_result *got;

    ck_assert_int_eq(
        pawl_put(p, key, pawl_bytes_of(nullptr, 0), nullptr, nullptr), PAWL_OK);
    ck_assert_int_eq(pawl_get(p, key, nullptr, &got), PAWL_OK);
    ck_assert_uint_eq(got->kvs[0].key.size, 4);
    ck_assert_mem_eq(got->kvs[0].key.data, key.data, 4);
    ck_assert_uint_eq(got->kvs[0].value.size, 0);
    ck_assert_str_eq(got->kvs[0].value.data, ""); /* never NULL */
    pawl_free(got);
}

static void ck_assert_min_revision(struct pawl_get_options o, const char *sent)
{
    ck_assert_int_eq(pawl_get(p, pawl_text("k"), &o, nullptr), PAWL_OK);
    ck_assert_str_eq(one.min_revision, sent);
    ck_assert(!one.serializable); /* an etcd would ignore the revision */
}

TEST(monotonic_read_asks_for_the_highest_revision_of_its_cluster)
{
    const struct pawl_get_options monotonic = {.monotonic = true};
    struct pawl_header header = {.cluster_id = 1, .revision = 20};
    struct pawl *of_watch = pawl_clone(p);

    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    ck_assert_min_revision(monotonic, "3");
    ck_assert_str_eq(one.wanted_cluster, "fedcba9876543210");
    (void)pawl_record_header(of_watch, header);
    header = (struct pawl_header){0xfedcba9876543210, .revision = 10};
    (void)pawl_record_header(of_watch, header);
    pawl_close_clone(of_watch);
    ck_assert_min_revision((struct pawl_get_options){.min_revision = 2}, "2");
    ck_assert_min_revision(monotonic, "10");
    ck_assert_min_revision((struct pawl_get_options){}, "");
}

TEST(absent_key_is_not_an_error)
{
    struct pawl_get_result *got;

    ck_assert_int_eq(pawl_get(p, pawl_text("nope"), nullptr, &got), PAWL_OK);
    ck_assert_uint_eq(got->n_kvs, 0);
    pawl_free(got);
}

static const struct {
    const char *key;
    size_t key_size;
    bool prefix, from_key;
    const char *end;
    size_t end_size;
} ranges[] = {
    {"a", 1, false, false, "", 0},         {"a", 1, true, false, "b", 1},
    {"ab", 2, true, false, "ac", 2},       {"a\xff", 2, true, false, "b", 1},
    {"\xff\xff", 2, true, false, "\0", 1}, {"a\0", 2, true, false, "a\1", 2},
    {"", 0, true, false, "\0", 1},         {"a", 1, false, true, "\0", 1},
    {"", 0, false, true, "\0", 1},
};

TEST(range_options_set_the_range_end, .runs = ARRAY_LENGTH(ranges))
{
    struct pawl_get_options o = {
        .prefix = ranges[_i].prefix,
        .from_key = ranges[_i].from_key,
    };
    struct pawl_delete_options d = {
        .prefix = ranges[_i].prefix,
        .from_key = ranges[_i].from_key,
        .all_keys = ranges[_i].key_size == 0,
    };
    struct pawl_bytes key = pawl_bytes_of(ranges[_i].key, ranges[_i].key_size);

    ck_assert_int_eq(pawl_get(p, key, &o, nullptr), PAWL_OK);
    ck_assert_uint_eq(one.range_end_size, ranges[_i].end_size);
    ck_assert_mem_eq(one.range_end, ranges[_i].end, ranges[_i].end_size);
    one.range_end_size = 99;
    ck_assert_int_eq(pawl_delete(p, key, &d, nullptr), PAWL_OK);
    ck_assert_uint_eq(one.range_end_size, ranges[_i].end_size);
    ck_assert_mem_eq(one.range_end, ranges[_i].end, ranges[_i].end_size);
}

TEST(delete_of_all_keys_needs_its_option, .runs = 2)
{
    struct pawl_delete_options d = {.prefix = _i == 0, .from_key = _i == 1};
    struct pawl_txn *t = pawl_txn_new();

    ck_assert_int_eq(pawl_delete(p, pawl_text(""), &d, nullptr), PAWL_INVALID);
    ck_assert_says("all_keys");
    pawl_txn_delete(t, pawl_text(""), &d);
    ck_assert_int_eq(pawl_txn_commit(p, t, nullptr, nullptr), PAWL_INVALID);
    ck_assert_says("all_keys");
    ck_assert_uint_eq(fake_calls(&one, FAKE_DELETE), 0);
    pawl_txn_free(t);
}

TEST(two_range_options_are_rejected_by_the_library)
{
    struct pawl_get_options o = {.prefix = true, .from_key = true};
    struct pawl_delete_options d = {.prefix = true, .end = {"z", 1}};

    ck_assert_int_eq(pawl_get(p, pawl_text("a"), &o, nullptr), PAWL_INVALID);
    ck_assert_int_eq(pawl_delete(p, pawl_text("a"), &d, nullptr), PAWL_INVALID);
    ck_assert_says("only one");
    ck_assert_uint_eq(fake_calls(&one, FAKE_RANGE), 0);
    ck_assert_uint_eq(fake_calls(&one, FAKE_DELETE), 0);
}

TEST(fence_is_sent_as_metadata)
{
    struct pawl_fence fence = {{"n/\x01", 3}, INT64_MAX};
    struct pawl_put_options o = {.fence = &fence};

    ck_assert_int_eq(pawl_put(p, pawl_text("k"), pawl_text("v"), &o, nullptr),
                     PAWL_OK);
    ck_assert_str_eq(one.fence_key, "n/\x01");
    ck_assert_str_eq(one.fence_token, "9223372036854775807");
    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    ck_assert_str_eq(one.fence_key, "");
}

/* A server without fences would ignore the fence, and write. */
TEST(fenced_write_never_reaches_a_server_without_fences)
{
    struct pawl_fence fence = {{"n/1", 3}, 17};
    struct pawl_put_options put_options = {.fence = &fence};
    struct pawl_delete_options delete_options = {.fence = &fence};

    fake_stop(&one);
    fake_start_etcd(&one);
    pawl_close(p);
    p = open_at(one.address, 5000);
    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    ck_assert_int_eq(
        pawl_put(p, pawl_text("k"), pawl_text("new"), &put_options, nullptr),
        PAWL_UNSUPPORTED);
    ck_assert_says("nothing was written");
    ck_assert_int_eq(pawl_delete(p, pawl_text("k"), &delete_options, nullptr),
                     PAWL_UNSUPPORTED);
    ck_assert_uint_eq(fake_calls(&one, FAKE_PUT), 1);
    ck_assert_uint_eq(fake_calls(&one, FAKE_DELETE), 0);
}

TEST(transaction_is_built_step_by_step)
{
    struct pawl_txn *t = pawl_txn_new();
    struct pawl_fence fence = {{"n/1", 3}, 17};
    struct pawl_delete_options prefix = {.prefix = true};
    struct pawl_txn_result *r;

    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    pawl_txn_if(t, PAWL_KEY_MOD_REVISION, pawl_text("a"), PAWL_EQUAL, 5);
    pawl_txn_if_value(t, pawl_text("b"), PAWL_LESS, pawl_text("x"));
    pawl_txn_put(t, pawl_text("a"), pawl_text("1"), nullptr);
    pawl_txn_get(t, pawl_text("k"), nullptr);
    pawl_txn_else(t);
    pawl_txn_delete(t, pawl_text("c"), &prefix);
    for (int i = 0; i < 2; i++) {
        ck_assert_int_eq(pawl_txn_commit(p, t, i == 0 ? nullptr : &fence, &r),
                         PAWL_OK);
        ck_assert_str_eq(one.txn, "mod a = 5; value b < x: put a 1; get k : "
                                  "del c d");
        ck_assert_str_eq(one.fence_key, i == 0 ? "" : "n/1");
        ck_assert(r->succeeded);
        ck_assert_uint_eq(r->n_responses, 2);
        ck_assert_ptr_nonnull(r->responses[0].put);
        ck_assert_ptr_null(r->responses[0].get);
        ck_assert_str_eq(r->responses[1].get->kvs[0].value.data, "v");
        pawl_free(r);
    }
    pawl_txn_free(t);
    pawl_txn_free(nullptr);
}

TEST(revert_fails_if_a_key_has_changed_since_its_read)
{
    const struct ctl_revert_options o = {};
    struct ctl_sync_result *r;

    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    one.comparisons_fail = true;
    ck_assert_int_eq(ctl_revert(p, pawl_text("k"), 2, &o, &r), PAWL_REJECTED);
    ck_assert_ptr_null(r);
    ck_assert_str_eq(one.txn, "mod k = 3; mod k < 4: put k old:");
}

TEST(sync_fails_if_a_key_has_changed_since_its_read)
{
    const struct pawl_kv kvs[] = {{.key = {"l", 1}, .value = {"y", 1}},
                                  {.key = {"k", 1}, .value = {"x", 1}}};
    const struct ctl_sync_options o = {};

    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    one.comparisons_fail = true;
    ck_assert_int_eq(ctl_sync(p, kvs, 2, &o, nullptr), PAWL_REJECTED);
    ck_assert_says("nothing was changed");
    ck_assert_str_eq(one.txn, "mod k = 3; mod l = 0: put k x; put l y:");
}

TEST(wrong_transaction_is_rejected_when_it_is_committed)
{
    struct pawl_get_options both = {.prefix = true, .from_key = true};
    struct pawl_txn *t = pawl_txn_new();

    pawl_txn_get(t, pawl_text("a"), &both);
    ck_assert_int_eq(pawl_txn_commit(p, t, nullptr, nullptr), PAWL_INVALID);
    ck_assert_says("only one");
    pawl_txn_free(t);
    ck_assert_uint_eq(fake_calls(&one, FAKE_TXN), 0);
}

/* The fence is in a put or in a delete, also of a nested transaction. */
TEST(I8_fence_of_an_operation_makes_its_transaction_invalid, .runs = 2)
{
    struct pawl_fence fence = {{"n/1", 3}, 17};
    struct pawl_put_options o = {.fence = &fence};
    struct pawl_delete_options d = {.fence = &fence};
    struct pawl_txn *t = pawl_txn_new(), *outer = pawl_txn_new();

    if (_i == 0) {
        pawl_txn_put(t, pawl_text("a"), pawl_text("1"), &o);
    } else {
        pawl_txn_delete(t, pawl_text("a"), &d);
    }
    ck_assert_int_eq(pawl_txn_commit(p, t, nullptr, nullptr), PAWL_INVALID);
    ck_assert_says("fence");
    pawl_txn_nest(outer, t);
    ck_assert_int_eq(pawl_txn_commit(p, outer, nullptr, nullptr), PAWL_INVALID);
    ck_assert_uint_eq(fake_calls(&one, FAKE_TXN), 0);
    pawl_txn_free(t);
    pawl_txn_free(outer);
}

TEST(password_without_a_user_is_rejected)
{
    struct pawl_options o = {.password = "secret"};

    ck_assert_ptr_null(pawl_open(&o, nullptr));
}

TEST(transaction_with_a_nested_write_is_not_retried)
{
    struct pawl_txn *t = pawl_txn_new(), *nested = pawl_txn_new();

    pawl_txn_put(nested, pawl_text("a"), pawl_text("1"), nullptr);
    pawl_txn_nest(t, nested);
    fake_respond_with(&one, FAKE_TXN, FAKE_DROP, GRPC_OK, nullptr);
    fake_respond_with(&one, FAKE_TXN, FAKE_FAIL, GRPC_NOT_FOUND, "retried");
    ck_assert_int_eq(pawl_txn_commit(p, t, nullptr, nullptr),
                     PAWL_MAYBE_APPLIED);
    pawl_txn_free(nested);
    pawl_txn_free(t);
}

TEST(transaction_is_retried_only_if_it_reads)
{
    struct pawl_txn *t = pawl_txn_new();

    reopen(one.address, two.address, 5000);
    pawl_txn_get(t, pawl_text("a"), nullptr);
    fake_respond_with(&one, FAKE_TXN, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(pawl_txn_commit(p, t, nullptr, nullptr), PAWL_OK);
    pawl_txn_put(t, pawl_text("a"), pawl_text("1"), nullptr);
    fake_respond_with(&two, FAKE_TXN, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(pawl_txn_commit(p, t, nullptr, nullptr),
                     PAWL_MAYBE_APPLIED);
    pawl_txn_free(t);
}

TEST(error_text_is_that_of_the_server)
{
    fake_respond_with(&one, FAKE_PUT, FAKE_FAIL, status_code(ST_FENCED),
                      status_text(ST_FENCED));
    ck_assert_int_eq(put("k", "v"), PAWL_FENCED);
    ck_assert_str_eq(pawl_error(p), status_text(ST_FENCED));
    ck_assert_uint_eq(fake_calls(&one, FAKE_PUT), 1);
    ck_assert_int_eq(put("k", "v"), PAWL_OK); /* and is forgotten */
    ck_assert_str_eq(pawl_error(p), "");
}

TEST(result_is_null_after_a_failure)
{
    struct pawl_get_result *got = (struct pawl_get_result *)&one;

    fake_respond_with(&one, FAKE_RANGE, FAKE_FAIL, status_code(ST_COMPACTED),
                      status_text(ST_COMPACTED));
    ck_assert_int_eq(pawl_get(p, pawl_text("k"), nullptr, &got),
                     PAWL_OUT_OF_RANGE);
    ck_assert_ptr_null(got);
}

/* ---- failover ------------------------------------------------------------ */

TEST(unreachable_endpoint_is_skipped)
{
    char dead[32];
    int fd;

    dead_address(dead, &fd);
    reopen(dead, two.address, 5000);
    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    ck_assert_int_eq(get("k"), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&two, FAKE_PUT), 1);
    ck_assert_uint_eq(fake_calls(&two, FAKE_RANGE), 1);
    close(fd);
}

/* In run 0 the comparison has just waited for the endpoint, so the write does
 * not wait again. In run 1 the comparison was long ago. */
TEST(write_leaves_an_endpoint_that_does_not_connect, .runs = 2)
{
    uint64_t start;
    char unresponsive[32];
    int fd;

    unresponsive_address(unresponsive, &fd);
    reopen(unresponsive, two.address, 60000);
    p->session.is_unsupported = true;
    ck_assert_int_eq(pawl_compare_endpoints(p), PAWL_OK);
    if (_i == 1) {
        p->breakers[0] = (struct breaker){};
    }
    pawl_connection(p, 0, false)->is_suspect = true;
    p->connect_timeout_ms = CONNECT_TIMEOUT_MS;
    start = clock_ms();
    ck_assert_int_eq(put("k", "v"), PAWL_OK); /* it was never sent there */
    ck_assert_uint_eq(clock_ms() - start, _i == 1 ? 400 : 0);
    ck_assert_uint_eq(fake_calls(&two, FAKE_PUT), 1);
    close(fd);
}

TEST(unresponsive_server_uses_half_of_the_time_of_a_read)
{
    reopen(one.address, two.address, 600);
    fake_respond_with(&one, FAKE_RANGE, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    ck_assert_int_eq(get("k"), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_RANGE), 1);
    ck_assert_uint_eq(fake_calls(&two, FAKE_RANGE), 1);
}

TEST(handle_stays_at_the_endpoint_that_served)
{
    reopen(one.address, two.address, 5000);
    fake_respond_with(&one, FAKE_RANGE, FAKE_FAIL, status_code(ST_NO_LEADER),
                      status_text(ST_NO_LEADER));
    for (int i = 0; i < 5; i++) {
        ck_assert_int_eq(get("k"), PAWL_OK);
    }
    ck_assert_uint_eq(fake_calls(&one, FAKE_RANGE), 1);
    ck_assert_uint_eq(fake_calls(&two, FAKE_RANGE), 5);
}

TEST(read_is_retried_after_a_lost_connection)
{
    fake_respond_with(&one, FAKE_RANGE, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(get("k"), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_RANGE), 2);
}

TEST(no_reachable_server_is_reported_at_the_deadline)
{
    uint64_t start = clock_ms();
    char dead[32];
    int fd;

    dead_address(dead, &fd);
    pawl_close(p);
    p = open_at(dead, 400);
    ck_assert_int_eq(get("k"), PAWL_UNAVAILABLE);
    ck_assert_says(dead);
    ck_assert_says("refused");
    ck_assert_uint_eq(clock_ms() - start,
                      400 - retry_attempt_min_ms(false, 400));
    ck_assert_int_eq(put("k", "v"), PAWL_UNAVAILABLE);
    ck_assert_says("not applied: ");
    close(fd);
}

/* ---- writes happen at most once ------------------------------------------ */

TEST(write_is_not_retried_when_its_connection_is_lost)
{
    reopen(one.address, two.address, 5000);
    fake_respond_with(&one, FAKE_PUT, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(put("k", "v"), PAWL_MAYBE_APPLIED);
    ck_assert_says("maybe applied: ");
    ck_assert_uint_eq(fake_calls(&one, FAKE_PUT), 1);
    ck_assert_uint_eq(fake_calls(&two, FAKE_PUT), 0);
    ck_assert_int_eq(put("k", "v"), PAWL_OK); /* the next write is a new call */
}

TEST(delete_is_not_retried_when_its_connection_is_lost)
{
    reopen(one.address, two.address, 5000);
    fake_respond_with(&one, FAKE_DELETE, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(pawl_delete(p, pawl_text("k"), nullptr, nullptr),
                     PAWL_MAYBE_APPLIED);
    ck_assert_uint_eq(fake_calls(&one, FAKE_DELETE), 1);
    ck_assert_uint_eq(fake_calls(&two, FAKE_DELETE), 0);
}

TEST(write_is_retried_when_the_server_reports_not_applied)
{
    reopen(one.address, two.address, 5000);
    fake_respond_with(&one, FAKE_PUT, FAKE_FAIL,
                      status_code(ST_COMMAND_NOT_APPLIED),
                      status_text(ST_COMMAND_NOT_APPLIED));
    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_PUT), 1);
    ck_assert_uint_eq(fake_calls(&two, FAKE_PUT), 1);
}

TEST(write_is_not_retried_when_the_server_timed_out)
{
    fake_respond_with(&one, FAKE_PUT, FAKE_FAIL, status_code(ST_TIMEOUT),
                      status_text(ST_TIMEOUT));
    ck_assert_int_eq(put("k", "v"), PAWL_MAYBE_APPLIED);
    ck_assert_says(status_text(ST_TIMEOUT));
    ck_assert_uint_eq(fake_calls(&one, FAKE_PUT), 1);
}

/* A member without a leader rejects a write 200 ms before the deadline. */
TEST(last_attempt_of_a_write_has_time_for_a_rejection)
{
    pawl_set_call_timeout(p, 900);
    for (int i = 0; i < FAKE_STEPS; i++) {
        fake_respond_with(&one, FAKE_PUT, FAKE_FAIL, status_code(ST_NO_LEADER),
                          status_text(ST_NO_LEADER));
    }
    ck_assert_int_eq(put("k", "v"), PAWL_UNAVAILABLE);
    ck_assert_says("not applied: ");
    ck_assert_uint_gt(one.time_left_ms, 200);
}

TEST(write_without_a_response_is_maybe_applied_at_the_deadline)
{
    uint64_t start = clock_ms();

    pawl_set_call_timeout(p, 150);
    fake_respond_with(&one, FAKE_PUT, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    ck_assert_int_eq(put("k", "v"), PAWL_MAYBE_APPLIED);
    ck_assert_uint_eq(clock_ms() - start, 150);
    ck_assert_uint_eq(fake_calls(&one, FAKE_PUT), 1);
}

TEST(write_after_the_server_restarted_while_idle_is_applied)
{
    /* The dead connection is noticed before the write goes into it. */
    fake_respond_with(&one, FAKE_RANGE, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(get("k"), PAWL_OK);
    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    fake_stop(&one);
    fake_start(&one); /* on another port: the first endpoint is dead now */
    reopen(two.address, one.address, 5000);
    ck_assert_int_eq(put("k", "v"), PAWL_OK);
}

TEST(read_over_a_silently_lost_connection_uses_a_new_one)
{
    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    ck_assert_uint_eq(fake_lose_silently(&one), 1);
    ck_assert_int_eq(get("k"), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_RANGE), 1);
}

TEST(J3_call_after_a_lost_write_begins_at_another_endpoint)
{
    reopen(one.address, two.address, 5000);
    p->session.is_unsupported = true;
    fake_respond_with(&one, FAKE_PUT, FAKE_FAIL, status_code(ST_TIMEOUT),
                      status_text(ST_TIMEOUT));
    ck_assert_int_eq(put("k", "lost"), PAWL_MAYBE_APPLIED);
    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&two, FAKE_PUT), 1);
}

/* Like an etcd, the fake ignores the cluster id of a request. */
TEST(response_of_another_cluster_fails_its_call)
{
    ctl_set_cluster(p, 0xb);
    ck_assert_int_eq(get("k"), PAWL_CLUSTER_ID_MISMATCH);
    ck_assert_says("restart this program");
    ck_assert_int_eq(put("k", "v"), PAWL_MAYBE_APPLIED);
    ck_assert_says("restart this program");
}

TEST(write_after_an_unanswered_write_uses_a_new_connection)
{
    ck_assert_int_eq(put("k", "first"), PAWL_OK);
    ck_assert_uint_eq(fake_lose_silently(&one), 1);
    pawl_set_call_timeout(p, 100);
    ck_assert_int_eq(put("k", "lost"), PAWL_MAYBE_APPLIED);
    pawl_set_call_timeout(p, 5000);
    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_PUT), 2);
}

/*
 * The server answers health checks all the time, so the read is slow and not
 * lost.
 */
TEST(slow_read_is_not_retried)
{
    pawl_set_call_timeout(p, 1500);
    fake_respond_with(&one, FAKE_RANGE, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    ck_assert_int_eq(get("k"), PAWL_TIMEOUT);
    ck_assert_uint_eq(fake_calls(&one, FAKE_RANGE), 1);
}

TEST(read_ends_at_its_deadline)
{
    pawl_set_call_timeout(p, 150);
    fake_respond_with(&one, FAKE_RANGE, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    fake_respond_with(&one, FAKE_RANGE, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    ck_assert_int_eq(get("k"), PAWL_TIMEOUT);
    ck_assert_uint_eq(fake_calls(&one, FAKE_RANGE), 1);
}

/* ---- the cluster --------------------------------------------------------- */

TEST(endpoint_status_uses_only_that_endpoint)
{
    Etcdserverpb__StatusResponse *r;

    reopen(one.address, two.address, 5000);
    ck_assert_int_eq(ctl_call_endpoint(p, 1, "Maintenance/Status", nullptr, &r),
                     PAWL_OK);
    ck_assert_str_eq(r->version, "3.5.0");
    ck_assert_uint_eq(r->leader, 2);
    ck_assert_str_eq(r->storageversion, "");
    pawl_free(r);
    ck_assert_int_eq(ctl_call_endpoint(p, 1, "KV/Range", nullptr, nullptr),
                     PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_STATUS), 0);
    ck_assert_uint_eq(fake_calls(&two, FAKE_STATUS), 1);
    ck_assert_uint_eq(fake_calls(&two, FAKE_RANGE), 1);
    ck_assert_int_eq(ctl_call_endpoint(p, 2, "Maintenance/Status", nullptr, &r),
                     PAWL_INVALID);
    ck_assert_int_eq(
        ctl_call_endpoint(p, 2, "Cluster/MemberList", nullptr, nullptr),
        PAWL_INVALID);
    ck_assert_str_eq(pawl_endpoint(p, 1), two.address);
    ck_assert_ptr_null(pawl_endpoint(p, 2));
}

TEST(health_check_passes_on_permission_denied_and_fails_without_a_leader)
{
    fake_respond_with(&one, FAKE_RANGE, FAKE_FAIL, GRPC_PERMISSION_DENIED,
                      "etcdserver: permission denied");
    ck_assert_int_eq(ctl_check_health(p), PAWL_OK);
    ck_assert_str_eq(pawl_error(p), "");
    pawl_set_call_timeout(p, 1);
    fake_respond_with(&one, FAKE_RANGE, FAKE_FAIL, GRPC_UNAVAILABLE,
                      "etcdserver: no leader");
    ck_assert_int_ne(ctl_check_health(p), PAWL_OK);
}

TEST(endpoints_of_different_clusters_get_no_request)
{
    char list[120], dead[32];
    struct pawl_options o = {.endpoints = list,
                             .connect_timeout_ms = 600000,
                             .call_timeout_ms = 600000};
    struct pawl_watch *w;
    int fd;

    dead_address(dead, &fd);
    snprintf(list, sizeof(list), "%s,%s,%s", dead, one.address, two.address);
    two.cluster_id = 0xb;
    pawl_close(p);
    p = pawl_open(&o, nullptr);
    ck_assert_int_eq(put("k", "v"), PAWL_CLUSTER_ID_MISMATCH);
    ck_assert_says("different clusters");
    ck_assert_says(two.address);
    ck_assert_int_eq(get("k"), PAWL_CLUSTER_ID_MISMATCH);
    ck_assert_int_eq(pawl_watch_start(p, pawl_text("k"), nullptr, &w), PAWL_OK);
    ck_assert_int_eq(pawl_watch_next(w, -1, nullptr), PAWL_CLUSTER_ID_MISMATCH);
    pawl_watch_stop(w);
    ck_assert_uint_eq(fake_calls(&one, FAKE_PUT) + fake_calls(&two, FAKE_PUT),
                      0);
    two.cluster_id = one.cluster_id;
    ck_assert_int_eq(put("k", "v"), PAWL_OK);
    close(fd);
}

/* The engine has a handle of its own. If the program's handle did not learn the
 * cluster from it, the next waiter could get the same lock in another one. */
TEST(handle_requires_the_cluster_id_that_its_waiter_received)
{
    struct pollfd ready = {.events = POLLIN};
    struct pawl_waiter *w;
    struct pawl_hold *hold;

    reopen(one.address, two.address, 60000);
    ck_assert_int_eq(pawl_lock_hold_start(p, pawl_text("l"), nullptr, &w),
                     PAWL_OK);
    ready.fd = pawl_waiter_fd(w);
    ck_assert_int_eq(poll(&ready, 1, -1), 1);
    ck_assert_int_eq(pawl_waiter_finish(p, w, &hold), PAWL_OK);
    one.cluster_id = two.cluster_id = 0xb;
    ck_assert_int_eq(get("k"), PAWL_OK); /* a pawld would reject it */
    ck_assert_str_eq(one.wanted_cluster, "fedcba9876543210");
    (void)pawl_hold_release(p, hold); /* only to free it */
}

TEST(members_are_listed)
{
    Etcdserverpb__MemberListResponse *r;

    ck_assert_int_eq(ctl_list_members(p, &r), PAWL_OK);
    ck_assert_uint_eq(r->n_members, 1);
    ck_assert_uint_eq(r->members[0]->id, 0xabc);
    ck_assert_str_eq(r->members[0]->name, "n1");
    ck_assert_uint_eq(r->members[0]->n_peerurls, 2);
    ck_assert_str_eq(r->members[0]->peerurls[1], "http://b:2");
    ck_assert_str_eq(r->members[0]->clienturls[0], "http://b:2");
    pawl_free(r);
}

int main(void)
{
    return suite_run(setup, teardown);
}
