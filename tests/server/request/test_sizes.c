/*
 * test_sizes.c - the limits on the sizes of keys and of the names of locks, in
 * each request that has one.
 */
#include <stdlib.h>
#include <string.h>

#include "server/state/lock.h"
#include "tests/server/fixture/users.h"
#include "tests/suite.h"

#define KV "/etcdserverpb.KV/"
#define ELECTION "/v3electionpb.Election/"
#define KEY KV_KEY_BYTES_MAX, ST_KEY_TOO_LONG
#define NAME LOCK_NAME_BYTES_MAX, ST_LOCK_NAME_TOO_LONG
#define ANY KV_KEY_BYTES_MAX, ST_OK

/* The key or name is between the two parts of the request. */
static const struct {
    const char *method, *before, *after;
    size_t size_max;
    enum status beyond;
} rows[] = {
    {KV "Put", "{\"key\":<", ">}", KEY},
    {KV "Txn", "{\"success\":[{\"request_put\":{\"key\":<", ">}}]}", KEY},
    {KV "Txn",
     "{\"failure\":[{\"request_txn\":{\"failure\":[{\"request_put\":{\"key\":<",
     ">}}]}}]}", KEY},
    {KV "Range", "{\"key\":<", ">}", ANY},
    {KV "DeleteRange", "{\"key\":<k>,\"range_end\":<", ">}", ANY},
    {KV "Txn", "{\"compare\":[{\"key\":<", ">}]}", ANY},
    {"/etcdserverpb.Watch/Watch", "{\"create_request\":{\"key\":<", ">}}", ANY},
    {KV "Put", "{\"lease\":11,\"key\":<", "/b>}", NAME},
    {KV "Txn", "{\"success\":[{\"request_put\":{\"lease\":11,\"key\":<",
     "/b>}}]}", NAME},
    {"/pawl.v1.Lock/Acquire", "{\"lease\":11,\"name\":<", ">}", NAME},
    {"/pawl.v1.Lock/Check", "{\"name\":<", ">}", NAME},
    {"/pawl.v1.Election/Leader", "{\"name\":<", ">}", NAME},
    {"/pawl.v1.Election/Observe", "{\"name\":<", ">}", NAME},
    {"/pawl.v1.Lock/Inspect", "{\"name\":<", ">}", NAME},
    {"/v3lockpb.Lock/Lock", "{\"name\":<", ">}", NAME},
    {ELECTION "Campaign", "{\"name\":<", ">}", NAME},
    {ELECTION "Leader", "{\"name\":<", ">}", NAME},
    {ELECTION "Observe", "{\"name\":<", ">}", NAME},
};

static struct call send_with_size(const char *method, const char *before,
                                  size_t size, const char *after)
{
    char *middle = memset(mem_alloc(size + 1, 1), 'k', size);
    char *request = mem_printf("%s%s%s", before, middle, after);
    struct call x;

    users_call(&x, method, nullptr, request);
    free(request);
    free(middle);
    return x;
}

TEST(largest_size_is_accepted_and_a_larger_one_is_not_stored,
     .runs = ARRAY_LENGTH(rows))
{
    const struct kv *kv;
    struct call x;
    int64_t revision;

    users_setup_without_auth();
    kv = applier_kv(one_node.applier);
    if (strstr(rows[_i].method, "Leader") || strstr(rows[_i].method, "Obs")) {
        (void)send_with_size(ELECTION "Campaign", "{\"name\":<",
                             LOCK_NAME_BYTES_MAX, ">}");
    }
    x = send_with_size(rows[_i].method, rows[_i].before, rows[_i].size_max,
                       rows[_i].after);
    ck_assert_msg(x.n_messages == 1, "%s", x.text);
    revision = kv_revision(kv);
    x = send_with_size(rows[_i].method, rows[_i].before, rows[_i].size_max + 1,
                       rows[_i].after);
    ck_assert_int_eq(kv_revision(kv), revision);
    ck_assert_int_eq(x.n_messages, rows[_i].beyond == ST_OK);
    if (rows[_i].beyond != ST_OK) {
        char *limit = mem_printf("the limit is %zu bytes", rows[_i].size_max);

        ck_assert_str_eq(x.text, status_text(rows[_i].beyond));
        ck_assert_ptr_nonnull(strstr(x.text, limit));
        free(limit);
    }
}

int main(void)
{
    return suite_run(nullptr, one_node_teardown);
}
