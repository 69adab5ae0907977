/* test_service.c - limits of writes, and their error texts. */
#include <string.h>

#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/one_node.h"
#include "tests/suite.h"

/* ---- writes -------------------------------------------------------------- */

/* If size is 0, the put keeps the present value (ignore_value). */
static void start_put(struct call *r, size_t size)
{
    static uint8_t value[1000000];

    call_start(r, "/etcdserverpb.KV/Put",
               &PUT_REQUEST(.key = {1, value}, .value = {size, value},
                            .ignore_value = size == 0)
                    .base);
}

static size_t memory_used(void)
{
    return rpc_server_memory(one_node.server)->used;
}

/* Without a leader writes wait, and their total size has a limit. */
TEST(writes_that_wait_for_a_leader_have_a_size_limit,
     .setup = one_node_setup_without_leader)
{
    /* FIT writes of 1 MB fit in a sixteenth of the memory. */
    enum { N = 70, FIT = 67 };
    struct call r[N];
    int rejected = 0;

    for (int i = 0; i < N; i++) {
        start_put(&r[i], 1000000);
        one_node_until(node_pending_proposals(one_node.node) > (size_t)i ||
                       r[i].closed);
        if (r[i].closed) {
            ck_assert_ptr_eq(
                strstr(r[i].text, "etcdserver: too many requests: 67"),
                r[i].text);
            rejected++;
        }
    }
    ck_assert_int_eq(rejected, N - FIT);
    one_node_pass_ms(8000);
    for (int i = 0; i < N; i++) {
        one_node_until(r[i].closed);
    }
    one_node_until(memory_used() < 1000000);
    start_put(&r[0], 1000000);
    one_node_until(node_pending_proposals(one_node.node) > 0);
    rpc_call_cancel(r[0].call);
    one_node_until(memory_used() < 1000000);
}

/* flood() sends this many large writes on one connection while the disk hangs.
 * The last one is rejected. */
#define FLOOD 68

static void flood(struct call *r)
{
    one_node.disk_hangs = true;
    for (size_t i = 0; i < FLOOD; i++) {
        start_put(&r[i], 1000000);
        one_node_until(node_pending_proposals(one_node.node) > i ||
                       r[i].closed);
    }
    ck_assert(r[FLOOD - 1].closed);
    one_node_iteration();
}

static size_t bytes_in_log(void)
{
    return raft_uncommitted_bytes(node_raft(one_node.node));
}

TEST(I13_small_write_overtakes_bulk_writes_of_another_connection)
{
    static struct call r[FLOOD], small, large;
    struct rpc_channel *flooder = one_node.channel;
    size_t before;

    flood(r);
    before = bytes_in_log();
    ck_assert_uint_lt(before, 4000000);
    one_node.channel = fake_node_connect(&one_node);
    start_put(&small, 10);
    one_node_until(bytes_in_log() > before);
    start_put(&large, 1000000); /* this connection has its own share */
    one_node_until(node_pending_proposals(one_node.node) > FLOOD ||
                   large.closed);
    one_node.disk_hangs = false;
    one_node_until(small.closed && large.closed && r[FLOOD - 2].closed);
    /* The two connections took turns. */
    ck_assert_int_lt(large.revision, r[10].revision);
    ck_assert_int_eq(small.code, GRPC_OK);
    ck_assert_int_eq(large.code, GRPC_OK);
    ck_assert_int_eq(r[FLOOD - 2].code, GRPC_OK);
    rpc_channel_free(flooder);
}

TEST(lease_overtakes_bulk_writes_of_its_own_connection)
{
    static struct call r[FLOOD], grant;
    size_t before;

    flood(r);
    before = bytes_in_log();
    call_start(&grant, "/etcdserverpb.Lease/LeaseGrant", &GRANT_REQUEST().base);
    one_node_until(node_pending_proposals(one_node.node) == FLOOD);
    one_node_iteration();
    ck_assert_uint_gt(bytes_in_log(), before);
    ck_assert_uint_lt(bytes_in_log(), 4000000);
}

TEST(small_write_overtakes_small_writes_that_copy_much)
{
    static struct call r[6], small;
    const struct raft *raft = node_raft(one_node.node);
    raft_index before;

    start_put(&small, 1000000);
    one_node_until(small.closed);
    before = raft_last_index(raft);
    one_node.disk_hangs = true;
    for (size_t i = 0; i < ARRAY_LENGTH(r); i++) {
        start_put(&r[i], 0);
    }
    one_node_until(node_pending_proposals(one_node.node) == ARRAY_LENGTH(r));
    one_node_iteration();
    ck_assert_uint_eq(raft_last_index(raft), before + 3); /* 2 MiB are full */
    call_start(&small, "/etcdserverpb.KV/Put",
               &PUT_REQUEST(.key = text_bytes("another key")).base);
    one_node_until(raft_last_index(raft) == before + 4);
    one_node.disk_hangs = false;
    one_node_until(small.closed && r[5].closed);
    ck_assert_int_eq(r[5].code, GRPC_OK);
}

TEST(queued_write_that_times_out_is_not_applied)
{
    static struct call r[FLOOD];

    flood(r);
    one_node_pass_ms(8000);
    one_node_until(r[0].closed && r[FLOOD - 2].closed);
    ck_assert_ptr_nonnull(strstr(r[0].text, "timed out"));
    ck_assert_str_eq(r[FLOOD - 2].text, "etcdserver: too many requests");
    ck_assert_uint_lt(bytes_in_log(), 4000000);
}

TEST(applied_writes_do_not_count)
{
    struct call r;

    for (int i = 0; i < 3; i++) {
        start_put(&r, 1000000);
        one_node_until(r.closed);
        ck_assert_int_eq(r.code, GRPC_OK);
        ck_assert_uint_lt(memory_used(), 1000000);
    }
}

/* Clients compare etcd's text. libpawl adds the details, which are sent apart.
 */
TEST(error_of_a_large_request_names_size_and_limit)
{
    struct call r;

    one_node.service->config.request_bytes_max = 5000;
    start_put(&r, 5000);
    one_node_until(r.closed);
    ck_assert_int_eq(r.code, GRPC_INVALID_ARGUMENT);
    ck_assert_str_eq(r.text,
                     "etcdserver: request is too large: 5001 bytes "
                     "exceed the limit of 5000; see --max-request-bytes");
}

TEST(max_txn_ops_limits_a_transaction_and_is_named)
{
    Etcdserverpb__RequestOp *op =
        RANGE_OP(&RANGE_REQUEST(.key = text_bytes("a")));
    Etcdserverpb__TxnRequest rq = TXN_REQUEST(ON_SUCCESS(op, op, op));
    struct call r;

    one_node.service->config.txn_ops_max = 2;
    for (rq.n_success = 2; rq.n_success <= 3; rq.n_success++) {
        call_and_wait(&r, "/etcdserverpb.KV/Txn", &rq.base);
        ck_assert_str_eq(
            r.text,
            rq.n_success == 2
                ? ""
                : "etcdserver: too many operations in txn request: 3 "
                  "operations exceed the limit of 2; see --max-txn-ops");
    }
}

/* ---- members without a vote ---------------------------------------------- */

static void expect_errors(enum status of_put, enum status of_watch)
{
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;
    struct call put, watch;

    start_put(&put, 1);
    ck_assert_int_eq(call_wait(&put), status_code(of_put));
    ck_assert_str_eq(put.text, status_text(of_put));
    call_start(&watch, "/etcdserverpb.Watch/Watch", &rq.base);
    ck_assert_int_eq(call_wait(&watch), status_code(of_watch));
    ck_assert_str_eq(watch.text, status_text(of_watch));
}

/* After these errors, etcd's Go client goes to another member. */
TEST(joining_member_rejects_writes_as_a_learner_and_watches_as_unavailable,
     .no_fixture = true)
{
    faulty_vfs_install();
    one_node_start_with_threads(&(struct raft_start){});
    expect_errors(ST_NOT_SUPPORTED_FOR_LEARNER, ST_NOT_CAUGHT_UP);
    one_node_teardown();
}

TEST(WAT9_only_a_permanent_learner_rejects_watches_as_a_learner, .runs = 2)
{
    struct member *own = (struct member *)service_own_member(one_node.service);

    own->is_learner = true;
    own->auto_promote = _i == 1;
    expect_errors(ST_NOT_SUPPORTED_FOR_LEARNER,
                  own->auto_promote ? ST_NOT_CAUGHT_UP
                                    : ST_NOT_SUPPORTED_FOR_LEARNER);
}

int main(void)
{
    return suite_run(one_node_setup, one_node_teardown);
}
