/*
 * test_retry.c - what an outcome means for a read and for a write, and when to
 * try again.
 */
#include <string.h>

#include "client/c/call/retry.h"
#include "tests/suite.h"

#define YES true
#define NO false

/*
 * Each outcome, with the expected status and retry for a call that may be
 * retried, and for a write. The last column has the reason.
 */
static const struct {
    enum grpc_code code;
    const char *text;
    bool maybe;
    enum pawl_status read;
    bool read_again;
    enum pawl_status write;
    bool write_again;
    const char *why;
} table[] = {
    {GRPC_OK, "", YES, PAWL_OK, NO, PAWL_OK, NO, "an answer"},

    /* errors of the connection */
    {GRPC_UNAVAILABLE, "Connection refused", NO, PAWL_UNAVAILABLE, YES,
     PAWL_UNAVAILABLE, YES, "nobody saw it"},
    {GRPC_UNAVAILABLE, "the connection was lost", YES, PAWL_UNAVAILABLE, YES,
     PAWL_MAYBE_APPLIED, NO, "it was sent"},
    {GRPC_CANCELLED, "reset", YES, PAWL_TIMEOUT, YES, PAWL_MAYBE_APPLIED, NO,
     "the server dropped it half way"},
    {GRPC_DEADLINE_EXCEEDED, "", NO, PAWL_TIMEOUT, YES, PAWL_TIMEOUT, YES,
     "it never left"},
    {GRPC_DEADLINE_EXCEEDED, "", YES, PAWL_TIMEOUT, YES, PAWL_MAYBE_APPLIED, NO,
     "no answer"},
    {GRPC_INTERNAL, "bad frame", YES, PAWL_INTERNAL, NO, PAWL_MAYBE_APPLIED, NO,
     "an answer that cannot be read"},
    {GRPC_UNKNOWN, "?", YES, PAWL_INTERNAL, NO, PAWL_MAYBE_APPLIED, NO,
     "the server does not know either"},
    {GRPC_DATA_LOSS, "etcdserver: corrupt cluster", YES, PAWL_REJECTED, NO,
     PAWL_MAYBE_APPLIED, NO, "better not"},
    {(enum grpc_code)99, "", YES, PAWL_INTERNAL, NO, PAWL_MAYBE_APPLIED, NO,
     "no code of gRPC"},

    {GRPC_RESOURCE_EXHAUSTED, "the response exceeds the maximum size (9 vs. 8)",
     YES, PAWL_LIMIT_EXCEEDED, NO, PAWL_MAYBE_APPLIED, NO,
     "there is an answer, so it was"},

    /* the server reports that the request was not applied */
    {GRPC_UNAVAILABLE, "etcdserver: no leader", YES, PAWL_UNAVAILABLE, YES,
     PAWL_UNAVAILABLE, YES, "nobody to propose it to"},
    {GRPC_UNKNOWN, "etcdserver: too many requests", YES, PAWL_UNAVAILABLE, YES,
     PAWL_UNAVAILABLE, YES, "turned away at the door"},
    {GRPC_UNKNOWN, "raft proposal dropped", YES, PAWL_UNAVAILABLE, YES,
     PAWL_UNAVAILABLE, YES, "not in the log"},
    {GRPC_FAILED_PRECONDITION, "etcdserver: rpc not supported for learner", YES,
     PAWL_REJECTED, YES, PAWL_REJECTED, YES, "another member can"},

    /* the server reports that the outcome is unknown */
    {GRPC_UNAVAILABLE, "etcdserver: request timed out", YES, PAWL_UNAVAILABLE,
     YES, PAWL_MAYBE_APPLIED, NO, "it may commit yet"},
    {GRPC_UNAVAILABLE, "etcdserver: leader changed", YES, PAWL_UNAVAILABLE, YES,
     PAWL_MAYBE_APPLIED, NO, "it may have committed"},
    {GRPC_UNAVAILABLE, "etcdserver: server stopped", YES, PAWL_UNAVAILABLE, YES,
     PAWL_MAYBE_APPLIED, NO, "it was waiting for its entry"},
    {GRPC_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded", YES,
     PAWL_LIMIT_EXCEEDED, NO, PAWL_MAYBE_APPLIED, NO,
     "etcd may write it and say so all the same"},
    {GRPC_RESOURCE_EXHAUSTED,
     "pawl: the request was executed, but its response was dropped (9 bytes)",
     YES, PAWL_LIMIT_EXCEEDED, NO, PAWL_MAYBE_APPLIED, NO, "it was applied"},

    /* final errors of requests that had no effect */
    {GRPC_INVALID_ARGUMENT, "etcdserver: key is not provided", YES,
     PAWL_INVALID, NO, PAWL_INVALID, NO, ""},
    {GRPC_INVALID_ARGUMENT, "etcdserver: key not found", YES, PAWL_NOT_FOUND,
     NO, PAWL_NOT_FOUND, NO, ""},
    {GRPC_INVALID_ARGUMENT, "etcdserver: request is too large", YES,
     PAWL_LIMIT_EXCEEDED, NO, PAWL_LIMIT_EXCEEDED, NO, ""},
    {GRPC_NOT_FOUND, "etcdserver: requested lease not found", YES,
     PAWL_NOT_FOUND, NO, PAWL_NOT_FOUND, NO, ""},
    {GRPC_UNKNOWN, "etcdserver: requested lease not found", YES, PAWL_NOT_FOUND,
     NO, PAWL_NOT_FOUND, NO, "as etcd's lock service sends it"},
    {GRPC_FAILED_PRECONDITION, "etcdserver: lease already exists", YES,
     PAWL_EXISTS, NO, PAWL_EXISTS, NO, ""},
    {GRPC_OUT_OF_RANGE,
     "etcdserver: mvcc: required revision has been compacted", YES,
     PAWL_OUT_OF_RANGE, NO, PAWL_OUT_OF_RANGE, NO, ""},
    {GRPC_RESOURCE_EXHAUSTED, "grpc: received message larger than max", YES,
     PAWL_LIMIT_EXCEEDED, NO, PAWL_LIMIT_EXCEEDED, NO, ""},
    {GRPC_PERMISSION_DENIED, "etcdserver: permission denied", YES, PAWL_DENIED,
     NO, PAWL_DENIED, NO, ""},
    {GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token", YES, PAWL_DENIED,
     NO, PAWL_DENIED, NO, ""},
    {GRPC_UNIMPLEMENTED, "unknown service pawl.v1.Lock", YES, PAWL_UNSUPPORTED,
     NO, PAWL_UNSUPPORTED, NO, ""},
    {GRPC_FAILED_PRECONDITION, nullptr, YES, PAWL_REJECTED, NO, PAWL_REJECTED,
     NO, "no text at all"},
};

TEST(attempt_results_decide_on_retries, .runs = ARRAY_LENGTH(table))
{
    struct outcome o = {table[_i].code, table[_i].text, table[_i].maybe,
                        .claim = RPC_OUTCOME_NONE};
    struct retry_decision read = retry_decide(RETRY_IDEMPOTENT, &o);
    struct retry_decision write = retry_decide(RETRY_IF_NOT_APPLIED, &o);

    if (write.maybe_applied) {
        write.status = PAWL_MAYBE_APPLIED;
    }
    ck_assert_msg(read.status == table[_i].read &&
                      read.retry == table[_i].read_again &&
                      write.status == table[_i].write &&
                      write.retry == table[_i].write_again,
                  "%s '%s' (%s): read %d %d, write %d %d",
                  grpc_code_name((int)o.code), o.text, table[_i].why,
                  read.status, read.retry, write.status, write.retry);
}

TEST(write_that_may_be_applied_is_never_retried)
{
    for (int code = 0; code <= 17; code++) {
        struct outcome o = {(enum grpc_code)code, "whatever", true,
                            .claim = RPC_OUTCOME_NONE};
        struct retry_decision d = retry_decide(RETRY_IF_NOT_APPLIED, &o);

        ck_assert_msg(!d.retry, "code %d", code);
    }
}

TEST(unknown_name_is_decided_by_its_class, .runs = GRPC_CODES - 1)
{
    struct outcome o = {(enum grpc_code)(_i + 1),
                        "etcdserver: unhealthy cluster",
                        true,
                        RPC_OUTCOME_NOT_APPLIED,
                        ST_OK,
                        RPC_RETRY_YES};

    ck_assert(retry_decide(RETRY_IF_NOT_APPLIED, &o).retry);
    o.retry = RPC_RETRY_NO;
    ck_assert(!retry_decide(RETRY_IF_NOT_APPLIED, &o).retry);
}

static const struct {
    enum status error;
    enum pawl_status status;
    enum cause cause;
} names[] = {
    {ST_COMMAND_NOT_APPLIED, PAWL_UNAVAILABLE, CAUSE_BUSY},
    {ST_FENCED, PAWL_FENCED, CAUSE_NONE},
    {ST_GUARDED, PAWL_FENCED, CAUSE_NONE},
    {ST_SHARED_LOCK_READ_ONLY, PAWL_FENCED, CAUSE_NONE},
    {ST_OVERLOADED, PAWL_UNAVAILABLE, CAUSE_BUSY},
    {ST_LOCK_LOST, PAWL_LOST, CAUSE_NONE},
    {ST_ELECTION_NO_LEADER, PAWL_NOT_FOUND, CAUSE_NONE},
    {ST_INVALID_AUTH_TOKEN, PAWL_DENIED, CAUSE_TOKEN},
    {ST_AUTH_OLD_REVISION, PAWL_DENIED, CAUSE_TOKEN},
    {ST_USER_EMPTY, PAWL_DENIED, CAUSE_TOKEN},
    {ST_AUTH_NOT_ENABLED, PAWL_REJECTED, CAUSE_NO_AUTH},
    {ST_PERMISSION_DENIED, PAWL_DENIED, CAUSE_PERMISSION},
    {ST_SESSION_ENDED, PAWL_REJECTED, CAUSE_SESSION},
    {ST_SEQUENCE_TOO_OLD, PAWL_REJECTED, CAUSE_SESSION},
    {ST_SEQUENCE_REUSED, PAWL_REJECTED, CAUSE_SESSION},
    {ST_INVALID_FENCE, PAWL_INVALID, CAUSE_NO_METADATA},
    {ST_CLUSTER_ID_MISMATCH, PAWL_CLUSTER_ID_MISMATCH, CAUSE_NONE},
    {ST_LEASE_NOT_FOUND, PAWL_NOT_FOUND, CAUSE_NO_LEASE},
    {ST_COMPACTED, PAWL_OUT_OF_RANGE, CAUSE_COMPACTED},
};

TEST(every_error_name_has_the_right_decision)
{
    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        struct outcome o = {status_code(names[i].error),
                            "whatever",
                            true,
                            RPC_OUTCOME_NONE,
                            names[i].error,
                            status_may_retry(names[i].error) ? RPC_RETRY_YES
                                                             : RPC_RETRY_NO};
        struct retry_decision d = retry_decide(RETRY_IDEMPOTENT, &o);

        ck_assert_msg(d.status == names[i].status && d.cause == names[i].cause,
                      "%s: status %d, cause %d", status_name(o.error), d.status,
                      d.cause);
    }
    ck_assert_int_eq(
        cause_of_cancel_reason("rpc error: code = Unauthenticated desc = "
                               "etcdserver: invalid auth token"),
        CAUSE_TOKEN);
}

static const struct {
    enum rpc_outcome claim;
    enum grpc_code code;
    enum pawl_status status;
    bool maybe_applied, retry;
} claims[] = {
    {RPC_OUTCOME_NOT_APPLIED, GRPC_DATA_LOSS, PAWL_INTERNAL, NO, NO},
    {RPC_OUTCOME_NOT_APPLIED, GRPC_UNAVAILABLE, PAWL_UNAVAILABLE, NO, YES},
    {RPC_OUTCOME_UNKNOWN, GRPC_PERMISSION_DENIED, PAWL_DENIED, YES, NO},
    {RPC_OUTCOME_FAILED, GRPC_UNAVAILABLE, PAWL_UNAVAILABLE, NO, NO},
    {RPC_OUTCOME_APPLIED, GRPC_RESOURCE_EXHAUSTED, PAWL_RESULT_LOST, NO, NO},
    {RPC_OUTCOME_COMPARISON_FAILED, GRPC_FAILED_PRECONDITION,
     PAWL_COMPARISON_FAILED, NO, NO},
};

TEST(outcome_in_the_trailer_overrules_the_code, .runs = ARRAY_LENGTH(claims))
{
    struct outcome o = {claims[_i].code, "whatever", true,
                        .claim = claims[_i].claim};
    struct retry_decision d = retry_decide(RETRY_IF_NOT_APPLIED, &o);

    ck_assert_int_eq(d.status, claims[_i].status);
    ck_assert_int_eq(d.maybe_applied, claims[_i].maybe_applied);
    ck_assert_int_eq(d.retry, claims[_i].retry);
}

TEST(first_round_over_the_endpoints_does_not_wait)
{
    ck_assert_uint_eq(retry_delay_ms(1, 3, false, UINT64_MAX), 0);
    ck_assert_uint_eq(retry_delay_ms(2, 3, false, UINT64_MAX), 0);
    ck_assert_uint_gt(retry_delay_ms(3, 3, false, 50), 0);
    ck_assert_uint_gt(retry_delay_ms(1, 1, false, 50), 0);
    ck_assert_uint_gt(retry_delay_ms(1, 3, true, 50), 0); /* server said so */
}

/* The longest delay that any random number gives. */
static uint64_t bound_of(unsigned attempt, size_t n)
{
    uint64_t longest = 0;

    for (uint64_t random = 0; random < 5000; random++) {
        uint64_t delay = retry_delay_ms(attempt, n, true, random);

        longest = delay > longest ? delay : longest;
    }
    return longest;
}

TEST(delay_doubles_with_each_round_up_to_its_bound)
{
    static const uint64_t one[] = {50, 100, 200, 400, 800, 800};

    for (unsigned i = 0; i < ARRAY_LENGTH(one); i++) {
        ck_assert_uint_eq(bound_of(i + 1, 1), one[i]);
    }
    ck_assert_uint_eq(bound_of(1, 3), 50);
    ck_assert_uint_eq(bound_of(3, 3), 50);
    ck_assert_uint_eq(bound_of(6, 3), 100);
    ck_assert_uint_eq(bound_of(4000000000u, 1), 800);
}

TEST(delay_is_random_over_its_whole_range)
{
    bool seen[51] = {false};

    for (uint64_t random = 0; random < 51; random++) {
        seen[retry_delay_ms(1, 1, true, random)] = true;
    }
    for (size_t i = 0; i < ARRAY_LENGTH(seen); i++) {
        ck_assert(seen[i]);
    }
}

TEST(read_leaves_time_for_another_endpoint_and_a_write_does_not)
{
    ck_assert_uint_eq(retry_attempt_timeout_ms(RETRY_IDEMPOTENT, 5000, 2),
                      2500);
    ck_assert_uint_eq(retry_attempt_timeout_ms(RETRY_IDEMPOTENT, 5000, 1),
                      5000);
    ck_assert_uint_eq(retry_attempt_timeout_ms(RETRY_IF_NOT_APPLIED, 5000, 2),
                      5000);
    ck_assert_uint_eq(retry_attempt_timeout_ms(RETRY_IDEMPOTENT, 400, 2), 250);
    ck_assert_uint_eq(retry_attempt_timeout_ms(RETRY_IDEMPOTENT, 250, 2), 250);
    ck_assert_uint_eq(retry_attempt_timeout_ms(RETRY_IDEMPOTENT, 1, 2), 1);
    ck_assert_uint_eq(
        retry_attempt_timeout_ms(RETRY_IDEMPOTENT, NO_DEADLINE, 2), 0);
}

TEST(unresponsive_endpoint_is_tried_last_however_often_the_others_fail)
{
    struct breaker all[3] = {};

    breaker_mark_unresponsive(&all[0], 1000);
    for (int i = 0; i < 10; i++) {
        breaker_trip(&all[1], 2999);
        breaker_trip(&all[2], 2999);
    }
    ck_assert_uint_eq(breaker_choose(all, 3, 1), 2);
    ck_assert_uint_eq(breaker_choose(all, 3, 2), 1);
    breaker_trip(&all[1], 3000);
    ck_assert_uint_eq(breaker_choose(all, 3, 2), 0);
}

TEST(last_attempt_of_a_write_gets_more_time_than_that_of_a_read)
{
    ck_assert_uint_eq(retry_attempt_min_ms(false, 5000), 20);
    ck_assert_uint_eq(retry_attempt_min_ms(true, 5000), 300);
    ck_assert_uint_eq(retry_attempt_min_ms(true, 400), 200);
}

TEST(J3_endpoint_that_has_failed_is_tried_after_the_others)
{
    struct breaker all[3] = {};

    ck_assert_uint_eq(breaker_choose(all, 3, 2), 0);
    breaker_trip(&all[0], 1000);
    ck_assert_uint_eq(breaker_choose(all, 3, 2), 1);
}

/* Three endpoints have failed often before. An attempt takes _i ms. */
TEST(each_endpoint_is_tried_once_before_any_is_tried_twice, .runs = 2)
{
    struct breaker all[5] = {};
    uint64_t now_ms = 1000;

    for (size_t i = 0; i < 30; i++) {
        breaker_trip(&all[2 + i % 3], now_ms);
    }
    for (size_t i = 0; i < 15; i++) {
        now_ms += (uint64_t)_i;
        breaker_trip(&all[i % 5], now_ms);
        ck_assert_uint_eq(breaker_choose(all, 5, i % 5), (i + 1) % 5);
    }
}

TEST(open_breakers_leave_an_endpoint_to_try)
{
    struct breaker all[3] = {};

    breaker_trip(&all[2], 1000);
    breaker_trip(&all[1], 1100);
    breaker_trip(&all[0], 1200);
    ck_assert_uint_eq(breaker_choose(all, 3, 2), 1);
    ck_assert_uint_eq(breaker_choose(all, 1, 0), 0);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
