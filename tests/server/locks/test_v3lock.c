/*
 * test_v3lock.c - etcd's Lock service. Rule ids (LCK) are those of etcd's
 * behaviour that a name refers to.
 */
#include <string.h>

#include "tests/server/fixture/lockers.h"
#include "tests/suite.h"

static struct call a, b, c, x;

TEST(LCK1_key_is_the_name_and_the_lease_in_hex)
{
    struct kv_change pair;

    one_node_grant(0xabc, 60);
    start_lock(&a, "job", 0xabc);
    ck_assert_int_eq(call_wait(&a), GRPC_OK);
    ck_assert_str_eq(a.key, "job/abc");
    ck_assert_int_eq(a.revision, a.token); /* LCK10 */
    pair = one_node_get("job/abc");
    ck_assert_int_gt(pair.version, 0);
    ck_assert_uint_eq(pair.value.size, 0);
}

TEST(LCK3_waiters_get_the_lock_in_the_order_of_arrival)
{
    start_lock(&a, "job", 0);
    call_wait(&a);
    start_lock(&b, "job", 0);
    one_node_until(queued("job") == 2);
    start_lock(&c, "job", 0);
    one_node_until(queued("job") == 3);
    ck_assert_int_eq(unlock(&x, a.key), GRPC_OK);
    ck_assert_int_eq(call_wait(&b), GRPC_OK);
    ck_assert(!c.closed);
    ck_assert_int_eq(unlock(&x, b.key), GRPC_OK);
    ck_assert_int_eq(call_wait(&c), GRPC_OK);
    ck_assert_int_gt(b.token, a.token);
    ck_assert_int_gt(c.token, b.token);
    ck_assert_int_gt(c.revision, b.revision); /* LCK10 */
}

/* The waiter's lease has to be confirmed again. Time stands still meanwhile. */
TEST(grant_after_a_long_wait_needs_no_tick)
{
    start_lock(&a, "job", 0);
    call_wait(&a);
    start_lock(&b, "job", 0);
    one_node_until(queued("job") == 2);
    one_node_pass_ms(5000);
    ck_assert_int_eq(unlock(&x, a.key), GRPC_OK);
    one_node_until(b.closed);
    ck_assert_int_eq(b.code, GRPC_OK);
}

/* etcd waits for every older key below the name, not only for lock keys. */
TEST(LCK4_waiter_waits_for_older_keys_that_are_not_lock_keys)
{
    one_node_put("job/config", "", 0);
    one_node_put("job/a/b", "", 0);
    start_lock(&a, "job", 0);
    one_node_until(queued("job") == 1);
    one_node_delete("job/config", nullptr);
    one_node_settle();
    ck_assert(!a.closed);
    one_node_put("job/config", "", 0); /* a younger one does not matter */
    one_node_delete("job/a/b", nullptr);
    ck_assert_int_eq(call_wait(&a), GRPC_OK);
}

TEST(LCK4_older_key_that_is_deleted_and_put_again_no_longer_blocks)
{
    struct fake_write delete, put;

    one_node_put("job/config", "", 0);
    start_lock(&a, "job", 0);
    one_node_until(queued("job") == 1);
    one_node_propose(&delete, DELETE_COMMAND(.key = text_bytes("job/config")));
    one_node_propose(&put, PUT_COMMAND(.key = text_bytes("job/config")));
    ck_assert_int_eq(call_wait(&a), GRPC_OK);
}

/* The observer keeps the member's state for this lock alive. */
TEST(LCK4_waiter_may_reuse_the_name_of_a_key_that_has_blocked_the_lock)
{
    one_node_grant(5, 60);
    one_node_put("job/5", "", 0);
    start_observe(&x, "job");
    start_lock(&a, "job", 0);
    one_node_until(queued("job") == 1 && x.n_messages == 1);
    rpc_call_cancel(a.call);
    one_node_until(queued("job") == 0);
    one_node_delete("job/5", nullptr);
    start_lock(&b, "job", 5);
    ck_assert_int_eq(call_wait(&b), GRPC_OK);
}

TEST(LCK4_waiter_whose_lease_is_revoked_gets_an_error)
{
    one_node_grant(5, 60);
    start_lock(&a, "job", 0);
    call_wait(&a);
    start_lock(&b, "job", 5);
    one_node_until(queued("job") == 2);
    one_node_revoke(5);
    ck_assert_int_eq(call_wait(&b), GRPC_UNKNOWN);
    ck_assert_str_eq(b.text, "mutex: session is expired");
}

TEST(LCK5_lock_with_the_same_lease_returns_the_same_key)
{
    one_node_grant(5, 60);
    start_lock(&a, "job", 5);
    call_wait(&a);
    start_lock(&b, "job", 5);
    ck_assert_int_eq(call_wait(&b), GRPC_OK);
    ck_assert_str_eq(b.key, "job/5");
    ck_assert_int_eq(b.token, a.token);
    ck_assert_uint_eq(queued("job"), 1);
}

TEST(LCK6_lease_0_gets_a_60_s_lease_that_only_the_client_renews)
{
    struct leases *leases = applier_leases(one_node.applier);

    start_lock(&a, "job", 0);
    call_wait(&a);
    ck_assert_int_eq(lease_ttl_s(leases, a.lease), 60);
    ck_assert_uint_eq(leases_used_by(leases, nullptr, "127.0.0.1:1"), 1);
    start_lock(&b, "job", 0);
    one_node_until(queued("job") == 2);
    one_node_pass_ms(62000);
    ck_assert_int_eq(call_wait(&b), GRPC_UNKNOWN);
    ck_assert_uint_eq(queued("job"), 0);
    ck_assert_uint_eq(leases_used_by(leases, nullptr, "127.0.0.1:1"), 0);
}

TEST(LCK6_unknown_lease_is_rejected_with_code_unknown)
{
    start_lock(&a, "job", 7);
    ck_assert_int_eq(call_wait(&a), GRPC_UNKNOWN);
    ck_assert_str_eq(a.text, "etcdserver: requested lease not found");
    ck_assert_int_eq(a.outcome, RPC_OUTCOME_NOT_APPLIED);
}

TEST(LCK7_canceled_waiter_leaves_no_key)
{
    one_node_grant(5, 60);
    start_lock(&a, "job", 0);
    call_wait(&a);
    start_lock(&b, "job", 5);
    one_node_until(queued("job") == 2);
    rpc_call_cancel(b.call);
    one_node_until(queued("job") == 1);
    ck_assert(lease_exists(applier_leases(one_node.applier), 5));
}

/* In the second run, the key is left from an earlier call. */
TEST(LCK7_canceled_waiter_behind_another_key_leaves_no_key, .runs = 2)
{
    one_node_grant(5, 60);
    one_node_put("job/config", "", 0);
    if (_i == 1) {
        one_node_put("job/5", "", 5);
    }
    start_lock(&a, "job", 5);
    one_node_until(one_node_get("job/5").version == 1 + _i);
    rpc_call_cancel(a.call);
    one_node_until(queued("job") == 0);
}

TEST(LCK8_revoked_lease_releases_the_lock)
{
    one_node_grant(5, 60);
    start_lock(&a, "job", 5);
    call_wait(&a);
    start_lock(&b, "job", 0);
    one_node_until(queued("job") == 2);
    one_node_revoke(5);
    ck_assert_int_eq(call_wait(&b), GRPC_OK);
}

TEST(LCK9_unlock_deletes_any_key)
{
    one_node_put("data", "1", 0);
    ck_assert_int_eq(unlock(&x, "data"), GRPC_OK);
    ck_assert_int_eq(one_node_get("data").version, 0);
    ck_assert_int_eq(unlock(&x, "data"), GRPC_OK);
    ck_assert_int_eq(unlock(&x, ""), GRPC_UNKNOWN);
    ck_assert_str_eq(x.text, "etcdserver: key is not provided");
}

TEST(timeout_has_a_code_that_clients_retry)
{
    uint64_t batch = one_node.batch;

    one_node.disk_hangs = true;
    start_lock(&a, "job", 0);
    one_node_until(one_node.batch > batch);
    one_node_pass_ms(8000);
    ck_assert_int_eq(call_wait(&a), GRPC_UNAVAILABLE);
}

TEST(pawls_locks_and_etcds_exclude_each_other)
{
    start_acquire(&a, "job", 0);
    call_wait(&a);
    start_lock(&b, "job", 0);
    one_node_until(queued("job") == 2);
    start_acquire(&c, "job", 0);
    one_node_until(queued("job") == 3);
    ck_assert_int_eq(unlock(&x, a.key), GRPC_OK);
    ck_assert_int_eq(call_wait(&b), GRPC_OK);
    ck_assert(!c.closed);
    ck_assert_int_eq(unlock(&x, b.key), GRPC_OK);
    ck_assert_int_eq(call_wait(&c), GRPC_OK);
    ck_assert(c.acquired);
}

int main(void)
{
    return suite_run(one_node_setup, one_node_teardown);
}
