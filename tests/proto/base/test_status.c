/*
 * test_status.c - the table of outcomes: clients compare etcd's texts byte for
 * byte and act on the codes; members compare the numbers.
 */
#include <string.h>

#include "proto/base/base.h"
#include "proto/base/status.h"
#include "tests/suite.h"

static const struct {
    enum status st;
    int code;
    const char *text;
} rows[] = {
    {ST_OK, 0, ""},
    {ST_EMPTY_KEY, 3, "etcdserver: key is not provided"},
    {ST_COMPACTED, 11,
     "etcdserver: mvcc: required revision has been compacted"},
    {ST_FUTURE_REVISION, 11,
     "etcdserver: mvcc: required revision is a future revision"},
    {ST_LEASE_NOT_FOUND, 5, "etcdserver: requested lease not found"},
    {ST_LEASE_EXIST, 9, "etcdserver: lease already exists"},
    {ST_REQUEST_TOO_LARGE, 3, "etcdserver: request is too large"},
    {ST_TOO_MANY_REQUESTS, 14, "etcdserver: too many requests"}, /* etcd: 2 */
    {ST_NO_LEADER, 14, "etcdserver: no leader"},
    {ST_NOT_LEADER, 9, "etcdserver: not leader"},
    {ST_STOPPED, 14, "etcdserver: server stopped"},
    {ST_TIMEOUT, 14, "etcdserver: request timed out"},
    {ST_TIMEOUT_LEADER_FAILED, 14,
     "etcdserver: request timed out, possibly due to previous leader failure"},
};

TEST(etcd_texts_and_codes_are_exact, .runs = ARRAY_LENGTH(rows))
{
    ck_assert_int_eq((int)status_code(rows[_i].st), rows[_i].code);
    ck_assert_str_eq(status_text(rows[_i].st), rows[_i].text);
}

/* Clients retry no other code. */
TEST(transient_errors_have_the_code_unavailable)
{
    static const enum status transient[] = {
        ST_TOO_MANY_REQUESTS, ST_OVERLOADED, ST_NOT_CAUGHT_UP,
        ST_PROPOSAL_DROPPED, ST_TRANSFER_TIMEOUT};

    for (size_t i = 0; i < sizeof(transient) / sizeof(transient[0]); i++) {
        ck_assert_int_eq(status_code(transient[i]), GRPC_UNAVAILABLE);
        ck_assert(status_may_retry(transient[i]));
    }
}

TEST(every_failure_has_a_code_and_a_text_of_its_own)
{
    for (int i = ST_OK + 1; i < STATUS_COUNT; i++) {
        const char *text = status_text((enum status)i);

        ck_assert_int_ne(status_code((enum status)i), GRPC_OK);
        ck_assert(strncmp(text, "etcdserver: ", 12) == 0 ||
                  strncmp(text, "pawl: ", 6) == 0 ||
                  /*
                   * etcd's texts without a prefix, and those of Lock and
                   * Election
                   */
                  strcmp(text, "raft proposal dropped") == 0 ||
                  i == ST_MESSAGE_TOO_LARGE ||
                  status_code((enum status)i) == GRPC_UNKNOWN);
        /* etcd has one text for this error and for ST_PERMISSION_DENIED. */
        for (int j = ST_OK; j < i && i != ST_CALLER_NOT_FOUND; j++) {
            ck_assert_str_ne(text, status_text((enum status)j));
        }
    }
}

/* A member of another version may send these numbers. */
TEST(status_numbers_do_not_change)
{
    ck_assert_int_eq(ST_OK, 0);
    ck_assert_int_eq(ST_NO_SPACE, 15);
    ck_assert_int_eq(ST_MEMBER_REMOVED, 36);
    ck_assert_int_eq(ST_COMMAND_NOT_APPLIED, 44);
    ck_assert_int_eq(ST_DUPLICATE_MEMBER, 51);
}

TEST(codes_have_names)
{
    ck_assert_str_eq(grpc_code_name(0), "OK");
    ck_assert_str_eq(grpc_code_name(4), "DEADLINE_EXCEEDED");
    ck_assert_str_eq(grpc_code_name(16), "UNAUTHENTICATED");
    ck_assert_str_eq(grpc_code_name(17), "UNKNOWN");
    ck_assert_str_eq(grpc_code_name(-1), "UNKNOWN");
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
