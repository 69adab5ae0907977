/*
 * test_min_revision.c - reads with the metadata pawl-min-revision.
 */
#include <string.h>

#include "server/node/node.h"
#include "tests/server/fixture/users.h"
#include "tests/suite.h"

#define KV "/etcdserverpb.KV/"
#define GET "{\"key\":<a/1>}"

static void start_read(struct call *x, const char *revision, const char *method,
                       const char *request)
{
    call_metadata[0] = "pawl-min-revision";
    call_metadata[1] = revision;
    users_start(x, method, nullptr, request);
    one_node_until(x->closed || node_has_reads(one_node.node));
}

static const struct {
    const char *method, *request;
} reads[] = {
    {KV "Range", GET},
    {KV "Range", "{\"key\":<a/1>,\"serializable\":true}"},
    {KV "RangeStream", GET},
    {KV "Txn", "{\"success\":[{\"request_range\":" GET "}]}"},
};

TEST(E5_read_waits_for_its_revision, .runs = ARRAY_LENGTH(reads))
{
    struct call x;

    users_setup_without_auth(); /* the revision is 9 */
    start_read(&x, "11", reads[_i].method, reads[_i].request);
    users_apply("{\"put\":{\"key\":<a/1>,\"value\":<early>}}");
    users_apply("{\"put\":{\"key\":<a/1>,\"value\":<wanted>}}");
    one_node_until(x.closed);
    ck_assert_int_eq(x.code, GRPC_OK);
    ck_assert_ptr_nonnull(memmem(x.response, x.response_size, "wanted", 6));
}

TEST(J3_member_that_lacks_the_revision_gives_up_after_a_second)
{
    struct call x;

    one_node_setup();
    start_read(&x, "2", KV "Range", GET);
    one_node_pass_ms(1000);
    ck_assert(!node_has_reads(one_node.node));
    one_node_until(x.closed);
    ck_assert_int_eq(x.code, GRPC_UNAVAILABLE);
    start_read(&x, "-2", KV "Range", GET);
    ck_assert_int_eq(x.code, GRPC_INVALID_ARGUMENT);
}

TEST(only_reads_of_keys_need_no_leader)
{
    struct call x;

    one_node_setup_without_leader();
    one_node.api->authorizer.has_permissions = true;
    start_read(&x, "1", KV "Range", GET);
    ck_assert_int_eq(x.code, GRPC_OK);
    users_call(&x, "/pawl.v1.Lock/Check", nullptr, "{\"name\":<l>}");
    ck_assert_int_eq(x.code, GRPC_UNAVAILABLE);
}

int main(void)
{
    return suite_run(nullptr, one_node_teardown);
}
