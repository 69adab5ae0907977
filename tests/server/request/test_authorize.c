/*
 * test_authorize.c - one decision for every form of a request. Each row is a
 * way to read or write what a user may not, or the permitted form beside it.
 * Each method must have a row that is rejected.
 */
#include <stdio.h>
#include <string.h>

#include "proto/rpc/server.h"
#include "server/state/access.h"
#include "tests/server/fixture/users.h"
#include "tests/suite.h"

#define DENIED "etcdserver: permission denied"
#define NOBODY "etcdserver: user name is empty"
#define INVALID "etcdserver: invalid auth token"

#define KV "/etcdserverpb.KV/"
#define WATCH "/etcdserverpb.Watch/Watch"
#define LEASE "/etcdserverpb.Lease/"
#define CLUSTER "/etcdserverpb.Cluster/"
#define MAINTENANCE "/etcdserverpb.Maintenance/"
#define AUTH "/etcdserverpb.Auth/"
#define ETCD_LOCK "/v3lockpb.Lock/"
#define ELECTION "/v3electionpb.Election/"
#define LOCK "/pawl.v1.Lock/"

/* Two levels of transactions around an operation. */
#define NESTED(op)                                                             \
    "{\"success\":[{\"request_txn\":{\"failure\":[{\"request_txn\":"           \
    "{\"success\":[" op "]}}]}}]}"

static const struct row {
    const char *method;
    const char *user; /* NULL: no credentials */
    const char *request;
    const char *error; /* NULL: it is permitted */
} rows[] = {
    {KV "Range", "anna", "{\"key\":<a/1>}", nullptr},
    {KV "Range", "anna", "{\"key\":<b>}", DENIED},
    {KV "Range", "willy", "{\"key\":<a/1>}", DENIED},
    {KV "Range", "solo", "{\"key\":<a/1>}", nullptr},
    {KV "Range", "solo", "{\"key\":<a/1>,\"range_end\":<a/2>}", DENIED},
    {KV "Range", "solo", "{\"key\":<a/1>,\"range_end\":<\\0>}", DENIED},
    {KV "Range", "anna", "{\"key\":<a/>,\"range_end\":<a0>}", nullptr},
    {KV "Range", "anna", "{\"key\":<a/>,\"range_end\":<a1>}", DENIED},
    {KV "Range", "anna", "{\"key\":<a/>,\"range_end\":<\\0>}", DENIED},
    {KV "Range", "anna", "{\"key\":<\\0>,\"range_end\":<\\0>}", DENIED},
    {KV "Range", "anna", "{\"key\":<b>,\"serializable\":true}", DENIED},
    {KV "Range", "anna", "{\"key\":<b>,\"count_only\":true}", DENIED},
    {KV "Range", "anna", "{\"key\":<b>,\"revision\":2}", DENIED},
    {KV "Range", nullptr, "{\"key\":<a/1>}", NOBODY},
    {KV "Range", "invalid", "{\"key\":<a/1>}", INVALID},
    {KV "Range", "root", "{\"key\":<b>}", nullptr},
    {KV "RangeStream", "anna", "{\"key\":<a/>,\"range_end\":<a0>}", nullptr},
    {KV "RangeStream", "anna", "{\"key\":<a/>,\"range_end\":<\\0>}", DENIED},

    {KV "Put", "anna", "{\"key\":<a/3>}", nullptr},
    {KV "Put", "anna", "{\"key\":<b>}", DENIED},
    {KV "Put", "rita", "{\"key\":<a/1>}", DENIED},
    {KV "Put", nullptr, "{\"key\":<a/1>}", NOBODY},
    {KV "Put", "willy", "{\"key\":<a/1>}", nullptr},
    {KV "Put", "willy", "{\"key\":<a/1>,\"prev_kv\":true}", DENIED},
    /*
     * A user who attaches a key to a lease could make others renew or revoke
     * it.
     */
    {KV "Put", "anna", "{\"key\":<a/1>,\"lease\":11}", nullptr},
    {KV "Put", "anna", "{\"key\":<a/1>,\"lease\":12}", DENIED},
    {KV "Put", "anna", "{\"key\":<a/1>,\"lease\":13}", DENIED},

    {KV "DeleteRange", "anna", "{\"key\":<a/>,\"range_end\":<a0>}", nullptr},
    {KV "DeleteRange", "anna", "{\"key\":<a/>,\"range_end\":<c>}", DENIED},
    {KV "DeleteRange", "anna", "{\"key\":<\\0>,\"range_end\":<\\0>}", DENIED},
    {KV "DeleteRange", "rita", "{\"key\":<a/1>}", DENIED},
    {KV "DeleteRange", "willy", "{\"key\":<a/1>}", nullptr},
    {KV "DeleteRange", "willy", "{\"key\":<a/1>,\"prev_kv\":true}", DENIED},

    /* A comparison reveals a value; so does the choice of a list. */
    {KV "Txn", "anna", "{\"compare\":[{\"key\":<a/1>,\"version\":1}]}",
     nullptr},
    {KV "Txn", "anna",
     "{\"compare\":[{\"target\":\"VALUE\",\"key\":<b>,\"value\":<secret>}]}",
     DENIED},
    {KV "Txn", "anna",
     "{\"compare\":[{\"key\":<a/>,\"range_end\":<\\0>,\"version\":1}]}",
     DENIED},
    {KV "Txn", "willy",
     "{\"compare\":[{\"key\":<a/1>,\"version\":1}],"
     "\"success\":[{\"request_put\":{\"key\":<a/1>}}]}",
     DENIED},
    {KV "Txn", "anna", "{\"success\":[{\"request_range\":{\"key\":<b>}}]}",
     DENIED},
    {KV "Txn", "anna", "{\"failure\":[{\"request_range\":{\"key\":<b>}}]}",
     DENIED},
    {KV "Txn", "anna",
     "{\"failure\":[{\"request_range\":{\"key\":<b>,\"serializable\":true}}]}",
     DENIED},
    {KV "Txn", "anna", "{\"failure\":[{\"request_put\":{\"key\":<b>}}]}",
     DENIED},
    {KV "Txn", "anna", NESTED("{\"request_put\":{\"key\":<a/1>}}"), nullptr},
    {KV "Txn", "anna", NESTED("{\"request_put\":{\"key\":<b>}}"), DENIED},
    {KV "Txn", "anna", NESTED("{\"request_range\":{\"key\":<b>}}"), DENIED},
    {KV "Txn", "anna",
     NESTED("{\"request_delete_range\":{\"key\":<a/>,\"range_end\":<\\0>}}"),
     DENIED},
    {KV "Txn", "anna",
     NESTED("{\"request_txn\":{\"compare\":[{\"key\":<b>,\"version\":1}]}}"),
     DENIED},
    {KV "Txn", "willy",
     NESTED("{\"request_put\":{\"key\":<a/1>,\"prev_kv\":true}}"), DENIED},
    {KV "Txn", "willy",
     NESTED("{\"request_delete_range\":{\"key\":<a/1>,\"prev_kv\":true}}"),
     DENIED},
    {KV "Txn", "anna", NESTED("{\"request_put\":{\"key\":<a/1>,\"lease\":12}}"),
     DENIED},
    {KV "Txn", nullptr, "{}", NOBODY},
    {KV "Compact", "anna", "{\"revision\":2}", DENIED},
    {"/pawl.v1.History/Changes", "solo", "{\"key\":<a/1>}", nullptr},
    {"/pawl.v1.History/Changes", "willy", "{\"key\":<a/1>}", DENIED},
    {"/pawl.v1.History/RevisionAt", "nina", "{}", nullptr},
    {"/pawl.v1.History/RevisionAt", nullptr, "{}", NOBODY},

    {WATCH, "anna", "{\"create_request\":{\"key\":<a/>,\"range_end\":<a0>}}",
     nullptr},
    {WATCH, "anna", "{\"create_request\":{\"key\":<b>}}", DENIED},
    {WATCH, "willy", "{\"create_request\":{\"key\":<a/1>}}", DENIED},
    {WATCH, "solo", "{\"create_request\":{\"key\":<a/1>}}", nullptr},
    {WATCH, "solo", "{\"create_request\":{\"key\":<a/1>,\"range_end\":<\\0>}}",
     DENIED},
    {WATCH, "anna", "{\"create_request\":{\"range_end\":<\\0>}}", DENIED},
    {WATCH, "anna", "{\"create_request\":{\"key\":<b>,\"start_revision\":2}}",
     DENIED},
    {WATCH, nullptr, "{\"create_request\":{\"key\":<a/1>}}", NOBODY},
    {WATCH, "invalid", "{\"create_request\":{\"key\":<a/1>}}", INVALID},

    {LEASE "LeaseGrant", "nina", "{\"TTL\":10}", nullptr},
    {LEASE "LeaseGrant", nullptr, "{\"TTL\":10}", NOBODY},
    {"/pawl.v1.Session/Open", "nina", "{\"TTL\":10}", nullptr},
    {"/pawl.v1.Session/Open", nullptr, "{\"TTL\":10}", NOBODY},
    {LEASE "LeaseRevoke", "anna", "{\"ID\":11}", nullptr},
    {LEASE "LeaseRevoke", "anna", "{\"ID\":12}", DENIED},
    {LEASE "LeaseRevoke", "anna", "{\"ID\":13}", DENIED},
    {LEASE "LeaseRevoke", "rita", "{\"ID\":11}", DENIED},
    {LEASE "LeaseRevoke", "solo", "{\"ID\":11}", DENIED},
    {LEASE "LeaseRevoke", nullptr, "{\"ID\":11}", NOBODY},
    {LEASE "LeaseKeepAlive", "anna", "{\"ID\":11}", nullptr},
    {LEASE "LeaseKeepAlive", "anna", "{\"ID\":12}", DENIED},
    {LEASE "LeaseKeepAlive", nullptr, "{\"ID\":11}", NOBODY},
    {LEASE "LeaseTimeToLive", "nina", "{\"ID\":12}", nullptr},
    {LEASE "LeaseTimeToLive", "anna", "{\"ID\":11,\"keys\":true}", nullptr},
    {LEASE "LeaseTimeToLive", "anna", "{\"ID\":12,\"keys\":true}", DENIED},
    {LEASE "LeaseTimeToLive", "anna", "{\"ID\":13,\"keys\":true}", DENIED},
    {LEASE "LeaseTimeToLive", nullptr, "{\"ID\":11}", NOBODY},
    {LEASE "LeaseLeases", "root", "{}", nullptr},
    {LEASE "LeaseLeases", "anna", "{}", DENIED},

    {LOCK "Acquire", "anna", "{\"name\":<a/lock>,\"lease\":11}", nullptr},
    {LOCK "Acquire", "anna", "{\"name\":<a/lock>,\"lease\":11}", nullptr},
    {LOCK "Acquire", "anna", "{\"name\":<b>,\"lease\":11}", DENIED},
    {LOCK "Acquire", "anna", "{\"name\":<b>,\"lease\":11}", DENIED},
    {LOCK "Acquire", "anna", "{\"name\":<b>,\"lease\":11,\"try_only\":true}",
     DENIED},
    {LOCK "Acquire", "anna", "{\"name\":<a/lock>,\"lease\":12}", DENIED},
    {LOCK "Acquire", "willy", "{\"name\":<a/lock>,\"lease\":11}", DENIED},
    {LOCK "Acquire", "rita", "{\"name\":<a/lock>,\"lease\":11}", DENIED},
    {LOCK "Acquire", "willy", "{\"name\":<a/lock>,\"lease\":99}", DENIED},
    {LOCK "Acquire", "rita", "{\"name\":<a/lock>,\"lease\":99}", DENIED},
    {LOCK "Release", "anna", "{\"key\":<a/lock/b>,\"token\":1}", nullptr},
    {LOCK "Release", "anna", "{\"key\":<b/lock/b>,\"token\":1}", DENIED},
    {LOCK "BreakLock", "anna", "{\"key\":<a/lock/b>,\"reason\":\"x\"}",
     nullptr},
    {LOCK "BreakLock", "rita", "{\"key\":<a/lock/b>,\"reason\":\"x\"}", DENIED},
    {LOCK "Inspect", "rita", "{\"name\":<a/lock>}", nullptr},
    {LOCK "Inspect", "rita", "{\"name\":<b>}", DENIED},
    {LOCK "List", "nina", "{}", nullptr},
    {LOCK "List", nullptr, "{}", NOBODY},
    {LOCK "Check", "rita", "{\"name\":<a/lock>}", nullptr},
    {LOCK "Check", "rita", "{\"name\":<b>}", DENIED},
    {ETCD_LOCK "Lock", "anna", "{\"name\":<a/lock>}", nullptr},
    {ETCD_LOCK "Lock", "anna", "{\"name\":<b>}", DENIED},
    {ETCD_LOCK "Lock", "rita", "{\"name\":<a/lock>}", DENIED},
    {ETCD_LOCK "Lock", "anna", "{\"name\":<b>,\"lease\":11}", DENIED},
    {ETCD_LOCK "Unlock", "anna", "{\"key\":<a/1>}", nullptr},
    {ETCD_LOCK "Unlock", "anna", "{\"key\":<b>}", DENIED},
    {ELECTION "Campaign", "anna", "{\"name\":<a/e>,\"value\":<v>}", nullptr},
    {"/pawl.v1.Election/Leader", "anna", "{\"name\":<b>}", DENIED},
    {LOCK "Subscribe", nullptr, "{\"block\":1}", NOBODY},
    {"/pawl.v1.Lease/Renew", nullptr, "{\"leases\":[11]}", NOBODY},
    {"/pawl.v1.Election/Observe", "anna", "{\"name\":<b>}", DENIED},
    {ELECTION "Campaign", "anna", "{\"name\":<b>,\"value\":<v>}", DENIED},
    {ELECTION "Proclaim", "anna", "{\"leader\":{\"key\":<b>},\"value\":<v>}",
     DENIED},
    {ELECTION "Proclaim", "willy", "{\"leader\":{\"key\":<a/1>},\"value\":<v>}",
     DENIED},
    {ELECTION "Resign", "rita", "{\"leader\":{\"key\":<a/1>}}", DENIED},
    {ELECTION "Resign", "anna", "{\"leader\":{\"key\":<b>}}", DENIED},
    {ELECTION "Leader", "rita", "{\"name\":<a>}", nullptr},
    {ELECTION "Leader", "rita", "{\"name\":<b>}", DENIED},
    {ELECTION "Observe", "rita", "{\"name\":<a>}", nullptr},
    {ELECTION "Observe", "rita", "{\"name\":<b>}", DENIED},

    {"/pawl.v1.Guards/Add", "anna", "{\"prefix\":<a/>,\"lock\":<l>}", DENIED},
    {"/pawl.v1.Guards/Remove", "anna", "{\"prefix\":<a/>}", DENIED},
    {"/pawl.v1.Guards/List", "anna", "{}", DENIED},

    {"/pawl.v1.Retention/Add", "anna", "{\"prefix\":<a/>}", DENIED},
    {"/pawl.v1.Retention/Compact", "anna", "{\"prefix\":<a/>}", DENIED},
    {"/pawl.v1.Retention/Remove", "anna", "{\"prefix\":<a/>}", DENIED},
    {"/pawl.v1.Retention/List", "anna", "{}", DENIED},

    {"/pawl.v1.KV/Put", "anna", "{\"key\":<b>}", DENIED},
    {"/pawl.v1.KV/DeleteRange", "anna", "{\"key\":<b>}", DENIED},
    {"/pawl.v1.KV/Txn", "anna",
     "{\"success\":[{\"request_range\":{\"key\":<b>}}]}", DENIED},

    {CLUSTER "MemberList", "nina", "{}", nullptr},
    {CLUSTER "MemberList", nullptr, "{}", NOBODY},
    {CLUSTER "MemberAdd", "anna", "{\"peerURLs\":[\"http://x:1\"]}", DENIED},
    {CLUSTER "MemberRemove", "anna", "{\"ID\":1}", DENIED},
    {CLUSTER "MemberUpdate", "anna", "{\"ID\":1,\"peerURLs\":[\"http://x:1\"]}",
     DENIED},
    {CLUSTER "MemberPromote", "anna", "{\"ID\":1}", DENIED},
    {"/pawl.v1.Cluster/Add", "anna", "{\"peer_urls\":[\"http://x:1\"]}",
     DENIED},
    {"/pawl.v1.Cluster/Replace", "anna", "{\"id\":1}", DENIED},

    {MAINTENANCE "Status", "nina", "{}", nullptr},
    {MAINTENANCE "Status", nullptr, "{}", NOBODY},
    {"/pawl.v1.Maintenance/Stats", "nina", "{}", nullptr},
    {"/pawl.v1.Maintenance/Stats", nullptr, "{}", NOBODY},
    {"/pawl.v1.Maintenance/ClusterStats", nullptr, "{}", NOBODY},
    {MAINTENANCE "Alarm", "nina", "{}", nullptr},
    {MAINTENANCE "Alarm", nullptr, "{}", NOBODY},
    {MAINTENANCE "Alarm", "anna", "{\"action\":\"DEACTIVATE\"}", DENIED},
    {MAINTENANCE "Alarm", "anna", "{\"action\":\"ACTIVATE\",\"alarm\":1}",
     DENIED},
    {MAINTENANCE "Hash", "anna", "{}", DENIED},
    {MAINTENANCE "HashKV", "anna", "{}", DENIED},
    {MAINTENANCE "Defragment", "anna", "{}", DENIED},
    {MAINTENANCE "Snapshot", "anna", "{}", DENIED},
    {MAINTENANCE "Snapshot", nullptr, "{}", NOBODY},
    {MAINTENANCE "MoveLeader", "anna", "{\"targetID\":1}", DENIED},
    {MAINTENANCE "Downgrade", "anna", "{\"action\":\"CANCEL\"}", DENIED},

    {AUTH "UserGet", nullptr, "{\"name\":\"anna\"}", NOBODY},
    {AUTH "RoleGet", nullptr, "{\"role\":\"anna\"}", NOBODY},
    {AUTH "UserList", "anna", "{}", DENIED},
    {AUTH "RoleList", "anna", "{}", DENIED},
    {AUTH "AuthEnable", "anna", "{}", DENIED},
    {AUTH "AuthDisable", "anna", "{}", DENIED},
    {AUTH "UserAdd", "anna", "{\"name\":\"x\"}", DENIED},
    {AUTH "UserDelete", "anna", "{\"name\":\"rita\"}", DENIED},
    {AUTH "UserChangePassword", "anna", "{\"name\":\"root\"}", DENIED},
    {AUTH "UserGrantRole", "anna", "{\"user\":\"anna\",\"role\":\"root\"}",
     DENIED},
    {AUTH "UserRevokeRole", "anna", "{\"name\":\"root\",\"role\":\"root\"}",
     DENIED},
    {AUTH "RoleAdd", "anna", "{\"name\":\"x\"}", DENIED},
    {AUTH "RoleDelete", "anna", "{\"role\":\"rita\"}", DENIED},
    {AUTH "RoleGrantPermission", "anna",
     "{\"name\":\"anna\",\"perm\":{\"key\":<b>}}", DENIED},
    {AUTH "RoleRevokePermission", "anna", "{\"role\":\"anna\",\"key\":<a/>}",
     DENIED},
};

/* A rejection of an etcd lock or watch has a text before it. */
static void expect(const struct row *row, const struct call *x)
{
    if (row->error != nullptr) {
        ck_assert_msg(strstr(x->text, row->error) != nullptr,
                      "%s as %s with %s: \"%s\" instead of \"%s\"", row->method,
                      row->user, row->request, x->text, row->error);
    } else {
        ck_assert_msg(strstr(x->text, DENIED) == nullptr &&
                          strstr(x->text, NOBODY) == nullptr &&
                          strstr(x->text, INVALID) == nullptr &&
                          x->code != GRPC_UNIMPLEMENTED,
                      "%s as %s with %s: \"%s\"", row->method, row->user,
                      row->request, x->text);
    }
}

TEST(J4_each_form_of_a_request_is_permitted_or_denied_as_expected,
     .runs = ARRAY_LENGTH(rows))
{
    const struct row *row = &rows[_i];
    raft_index last = raft_last_index(node_raft(one_node.node));
    struct call x;

    ck_assert_msg(call_method(row->method) != nullptr, "no method %s",
                  row->method);
    users_call(&x, row->method, row->user, row->request);
    expect(row, &x);
    if (row->error != nullptr) { /* the request must not even reach the log */
        ck_assert_uint_eq(raft_last_index(node_raft(one_node.node)), last);
    }
}

static const struct row denials[] = {
    {KV "Txn", "rita",
     "{\"compare\":[{\"key\":<a/1>}],"
     "\"success\":[{\"request_put\":{\"key\":<a/2>}}]}",
     "user \"rita\" is not allowed to write the key \"a/2\""},
    {KV "Range", "anna", "{\"key\":<a/>,\"range_end\":<\\0>}",
     "user \"anna\" is not allowed to read all keys from \"a/\" to \"\\x00\""},
    {KV "Put", "anna", "{\"key\":<a/1>,\"lease\":12}",
     "user \"anna\" is not allowed to write all keys attached to the lease"},
    {KV "Compact", "anna", "{}",
     "user \"anna\" is not allowed to perform this operation, which requires "
     "the root role"},
};

/* A channel appends the detail to etcd's text. */
TEST(denial_names_the_user_and_the_key, .runs = ARRAY_LENGTH(denials))
{
    const struct row *row = &denials[_i];
    struct call x;

    users_call(&x, row->method, row->user, row->request);
    ck_assert_ptr_eq(strstr(x.text, DENIED ": "), x.text);
    ck_assert_str_eq(x.text + strlen(DENIED ": "), row->error);
}

static enum rpc_verdict pass(void *context, struct rpc_call *c,
                             const ProtobufCMessage *m)
{
    (void)context;
    (void)c;
    (void)m;
    return RPC_PASS;
}

static void ignore_end(void *context, struct rpc_call *c, enum grpc_code code,
                       const char *text)
{
    (void)context;
    (void)c;
    (void)code;
    (void)text;
}

static bool is_write(const struct row *row)
{
    static const char *const methods[] = {
        KV "Put",
        KV "DeleteRange",
        LEASE "LeaseGrant",
        LEASE "LeaseRevoke",
        LOCK "Acquire",
        LOCK "Release",
        ETCD_LOCK "Lock",
        ETCD_LOCK "Unlock",
        ELECTION "Campaign",
        ELECTION "Proclaim",
        ELECTION "Resign",
        KV "Compact",
    };

    for (size_t i = 0; i < ARRAY_LENGTH(methods); i++) {
        if (strcmp(methods[i], row->method) == 0) {
            return true;
        }
    }
    if (strcmp(row->method, MAINTENANCE "Alarm") == 0) {
        return strstr(row->request, "ACTIVATE") != nullptr;
    }
    return strcmp(row->method, KV "Txn") == 0 &&
           (strstr(row->request, "request_put") != nullptr ||
            strstr(row->request, "request_txn") != nullptr);
}

static bool is_write_row(int i)
{
    return is_write(&rows[i]);
}

/* Permissions may have changed since the request was authorized. */
TEST(J4_write_is_authorized_when_it_is_applied, .runs = ARRAY_LENGTH(rows),
     .only_if = is_write_row)
{
    static const struct rpc_interceptor open = {.decide = pass,
                                                .on_end = ignore_end};
    const struct row *row = &rows[_i];
    struct call x;

    rpc_server_set_interceptor(one_node.server, &open, nullptr);
    users_call(&x, row->method, row->user, row->request);
    expect(row, &x);
}

static void check_has_row(void *context, const struct rpc_method *m,
                          const struct rpc_method_stats *stats)
{
    bool has_row = access_rule(m->request) == ACCESS_PUBLIC;

    (void)context;
    (void)stats;
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        has_row |=
            rows[i].error != nullptr && strcmp(rows[i].method, m->path) == 0;
    }
    ck_assert_msg(has_row, "%s: no row of this test is refused", m->path);
}

TEST(every_method_has_a_test_row_that_is_denied)
{
    rpc_server_each_method(one_node.server, check_has_row, nullptr);
}

TEST(everything_is_permitted_while_authentication_is_off,
     .setup = users_setup_without_auth)
{
    struct call x;

    users_call(&x, KV "Range", "invalid", "{\"key\":<b>}");
    ck_assert_int_eq(x.code, GRPC_OK);
    users_call(&x, KV "Put", nullptr, "{\"key\":<b>}");
    ck_assert_int_eq(x.code, GRPC_OK);
    users_call(&x, WATCH, "invalid", "{\"create_request\":{\"key\":<b>}}");
    ck_assert_str_eq(x.text, "");
}

TEST(certificate_names_the_user_of_a_request_without_token,
     .setup = users_setup_with_tls, .teardown = users_teardown_with_tls)
{
    static const struct row with_certificate[] = {
        {KV "Put", nullptr, "{\"key\":<a/1>}", nullptr},
        {KV "Put", nullptr, "{\"key\":<b>}", DENIED},
        {KV "Range", nullptr, "{\"key\":<a/1>}", nullptr},
        {KV "Range", nullptr, "{\"key\":<b>}", DENIED},
        {KV "Range", "root", "{\"key\":<b>}", nullptr},
        {KV "Range", "rita", "{\"key\":<a/1>}", nullptr},
        {KV "Put", "rita", "{\"key\":<a/1>}", DENIED},
        {KV "Range", "invalid", "{\"key\":<a/1>}", INVALID},
    };
    struct call x;

    users_call(&x, KV "Range", nullptr, "{\"key\":<a/1>}");
    ck_assert_int_eq(x.code, status_code(ST_USER_EMPTY));
    ck_assert_ptr_nonnull(strstr(x.text, "--client-cert-auth"));

    one_node.service->config.certificates_name_users = true;
    for (size_t i = 0; i < ARRAY_LENGTH(with_certificate); i++) {
        const struct row *row = &with_certificate[i];

        users_call(&x, row->method, row->user, row->request);
        expect(row, &x);
        ck_assert(row->error != nullptr || x.code == GRPC_OK);
    }
}

TEST(J4_rejection_names_the_token_only_to_a_reader_of_the_lock)
{
    static const char *const fence[] = {"pawl-fence-key-bin", "a/1",
                                        "pawl-fence-token", "1"};
    const char *put = "/etcdserverpb.KV/Put";
    struct call x;

    users_apply("{\"lock_acquire\":{\"name\":<a>,\"lease\":11}}");
    users_apply("{\"lock_acquire\":{\"name\":<a/lock>,\"lease\":11}}");
    users_apply("{\"guard\":{\"prefix\":<a/2>,\"lock\":<a/lock>}}");
    users_call(&x, put, "anna", "{\"key\":<a/2>}");
    ck_assert_ptr_nonnull(strstr(x.text, "the holder's token is 11"));
    users_call(&x, put, "willy", "{\"key\":<a/2>}");
    ck_assert_str_eq(strstr(x.text, "rejected"),
                     "rejected: prefix \"a/2\", lock \"a/lock\"");

    /* solo may read one key below the name of the lock "a". */
    memcpy(call_metadata, fence, sizeof(fence));
    users_call(&x, put, "anna", "{\"key\":<a/1>}");
    ck_assert_ptr_nonnull(strstr(x.text, "the holder's token is 10"));
    users_call(&x, put, "solo", "{\"key\":<a/1>}");
    ck_assert_str_eq(strstr(x.text, "rejected"),
                     "rejected: lock \"a\", token 1");
    users_call(&x, put, "willy", "{\"key\":<a/1>}");
    ck_assert_int_eq(x.code, GRPC_PERMISSION_DENIED);
}

/* Only an admitted connection is free of the limits before login. */
static const struct {
    const char *method, *user;
    bool is_auth_on, is_admitted;
} first_calls[] = {
    {CLUSTER "MemberList", "nina", true, true},
    {CLUSTER "MemberList", nullptr, true, false},
    {CLUSTER "MemberList", "invalid", true, false},
    {CLUSTER "MemberList", nullptr, false, true},
    {"/grpc.health.v1.Health/Check", "nina", true, false},
};

TEST(connection_is_admitted_only_with_valid_credentials,
     .runs = ARRAY_LENGTH(first_calls))
{
    struct call x;

    if (!first_calls[_i].is_auth_on) {
        users_apply("{\"auth\":{\"disable\":{}}}");
    }
    users_call(&x, first_calls[_i].method, first_calls[_i].user, "{}");
    ck_assert_uint_eq(one_node.server->clients.n, first_calls[_i].is_admitted);
}

/* A large request is checked before it is decoded. */
TEST(request_for_another_cluster_is_rejected_before_its_credentials, .runs = 2)
{
    static uint8_t value[10000];
    struct call x;

    call_metadata[0] = "pawl-cluster-id";
    call_metadata[1] = "2";
    call_and_wait(&x, KV "Put",
                  &PUT_REQUEST(.key = text_bytes("k"),
                               .value = {(size_t)_i * sizeof(value), value})
                       .base);
    ck_assert_ptr_nonnull(strstr(x.text, status_text(ST_CLUSTER_ID_MISMATCH)));
}

int main(void)
{
    return suite_run(users_setup, one_node_teardown);
}
