/*
 * test_session.c - exactly-once writes at one member. The simulator has them
 * under faults: tests/sim/clients/counter.h.
 */
#include <stdio.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "proto/base/text.h"
#include "server/audit/audit.h"
#include "server/locks/waiters.h"
#include "server/node/state.h"
#include "server/request/method.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/users.h"
#include "tests/suite.h"

#define KV "/etcdserverpb.KV/"
#define LEASE "/etcdserverpb.Lease/"
#define LOCK "/pawl.v1.Lock/"
#define PUT_1 "{\"key\":<a/1>,\"value\":<new>}"
#define PUT_1_PREVIOUS "{\"key\":<a/1>,\"value\":<new>,\"prev_kv\":true}"
#define ALL_A "\"key\":<a/>,\"range_end\":<a0>"
#define GET_ALL "{\"request_range\":{" ALL_A "}}"
#define ACQUIRE "{\"name\":<a/lock>,\"lease\":11}"
#define RELEASE "{\"key\":<a/lock/b>,\"token\":10}"

static char session[40]; /* that requests use */
static const char *user;

static int64_t revision(void)
{
    return kv_revision(applier_kv(one_node.applier));
}

static void open_session(void)
{
    struct call x;

    call_metadata[0] = nullptr;
    users_call(&x, LEASE "LeaseGrant", user, "{\"ID\":77,\"TTL\":1000}");
    ck_assert_str_eq(x.text, "");
    snprintf(session, sizeof(session), "%s", x.session);
}

static struct call send_with(const char *sequence, const char *method,
                             const char *request)
{
    struct call x;

    call_metadata[0] = "pawl-session";
    call_metadata[1] = session;
    call_metadata[2] = "pawl-sequence";
    call_metadata[3] = sequence;
    users_start(&x, method, user, request);
    wait_until(x.closed, one_node_pass_ms(50));
    return x;
}

#define ck_assert_status(result, st)                                           \
    do {                                                                       \
        struct call x_ = (result);                                             \
        ck_assert_msg(x_.code == status_code(st) &&                            \
                          strncmp(x_.text, status_text(st),                    \
                                  strlen(status_text(st))) == 0,               \
                      "%s: %s", grpc_code_name((int)x_.code), x_.text);        \
    } while (0)

static void compact_all(void)
{
    char command[80];

    snprintf(command, sizeof(command), "{\"compact\":{\"revision\":%lld}}",
             (long long)revision());
    users_apply(command);
}

static void setup(void)
{
    users_setup_without_auth(); /* the revision is 9 */
    open_session();
}

/* ---- replays ------------------------------------------------------------- */

static const struct {
    const char *method, *request;
    enum status status;
} writes[] = {
    {KV "Put", PUT_1, ST_OK},
    {"/pawl.v1.KV/Put", PUT_1_PREVIOUS, ST_OK},
    {KV "Put", "{\"key\":<a/new>,\"prev_kv\":true}", ST_OK},
    {KV "DeleteRange", "{" ALL_A ",\"prev_kv\":true}", ST_OK},
    {KV "DeleteRange", "{\"key\":<a/new>,\"prev_kv\":true}", ST_OK},
    /* Each read shows the writes before it. */
    {KV "Txn",
     "{\"success\":[" GET_ALL ",{\"request_put\":" PUT_1_PREVIOUS "}," GET_ALL
     ",{\"request_delete_range\":{\"key\":<a/2>,\"range_end\":<a/c>,"
     "\"prev_kv\":true}}," GET_ALL ",{\"request_put\":{\"key\":<a/new>}},"
     "{\"request_range\":{\"key\":<a/2>,\"revision\":3}}]}",
     ST_OK},
    /* Both comparisons have another result at the retry. */
    {KV "Txn",
     "{\"compare\":[{\"key\":<a/new>,\"version\":1}],\"failure\":["
     "{\"request_txn\":{\"compare\":[{\"key\":<a/1>,\"version\":1}],"
     "\"success\":[{\"request_put\":" PUT_1 "}," GET_ALL "]}}]}",
     ST_OK},
    {KV "Txn", "{\"success\":[" GET_ALL "]}", ST_OK},
    {LEASE "LeaseGrant", "{\"TTL\":500}", ST_OK},
    {LEASE "LeaseGrant", "{\"ID\":5,\"TTL\":500}", ST_OK},
    {LEASE "LeaseRevoke", "{\"ID\":11}", ST_OK},
    /* This put would succeed if the retry were executed. */
    {KV "Put", "{\"key\":<a/new>,\"ignore_value\":true}", ST_KEY_NOT_FOUND},
};

/* A call that has failed has no response. */
static bool have_same_response(const struct call *a, const struct call *b)
{
    return slice_equal((struct slice){a->response, a->response_size},
                       (struct slice){b->response, b->response_size});
}

TEST(J1_repeated_write_changes_nothing_and_gets_the_first_response,
     .runs = ARRAY_LENGTH(writes))
{
    struct call first, again;
    int64_t before;

    first = send_with("64", writes[_i].method, writes[_i].request);
    ck_assert_status(first, writes[_i].status);
    users_apply("{\"put\":{\"key\":<a/1>,\"value\":<later>}}");
    users_apply("{\"put\":{\"key\":<a/2>,\"value\":<later>}}");
    users_apply("{\"put\":{\"key\":<a/new>,\"value\":<later>}}");
    one_node_pass_ms(2500); /* only state.db has the old values */
    before = revision();
    again = send_with("64", writes[_i].method, writes[_i].request);
    ck_assert_status(again, writes[_i].status);
    ck_assert_int_eq(revision(), before);
    ck_assert_int_eq(again.outcome, writes[_i].status != ST_OK
                                        ? RPC_OUTCOME_FAILED
                                        : RPC_OUTCOME_NONE);
    ck_assert(first.response_size > 0 || writes[_i].status != ST_OK);
    ck_assert(have_same_response(&first, &again));
    ck_assert_str_eq(again.session, first.session);
}

/* The lock "a/held" is held by (a/held/b, 10). */
#define HELD "\"key\":<a/held/b>"
#define LEADER "\"leader\":{" HELD ",\"rev\":10}"

/* A request for each method that accepts a sequence. Without one, a
 * retry would change the store again, or get another response. */
static const char *const every_write[][2] = {
    {KV "Put", PUT_1},
    {KV "DeleteRange", "{" ALL_A "}"},
    {KV "Txn", "{\"success\":[{\"request_put\":" PUT_1 "}]}"},
    {KV "Compact", "{\"revision\":3}"},
    {"/pawl.v1.KV/Put", PUT_1},
    {"/pawl.v1.KV/DeleteRange", "{" ALL_A "}"},
    {"/pawl.v1.KV/Txn", "{\"success\":[{\"request_put\":" PUT_1 "}]}"},
    {LEASE "LeaseGrant", "{\"TTL\":500}"},
    {LEASE "LeaseRevoke", "{\"ID\":11}"},
    {"/pawl.v1.Session/Open", "{\"TTL\":500}"},
    {LOCK "Release", "{" HELD ",\"token\":10}"},
    {LOCK "BreakLock", "{" HELD ",\"token\":10,\"reason\":\"hangs\"}"},
    {"/v3lockpb.Lock/Unlock", "{" HELD "}"},
    {"/v3electionpb.Election/Proclaim", "{" LEADER ",\"value\":<x>}"},
    {"/v3electionpb.Election/Resign", "{" LEADER "}"},
    {"/pawl.v1.Guards/Add", "{\"prefix\":<g/>,\"lock\":<a/lock>}"},
    {"/pawl.v1.Guards/Remove", "{\"prefix\":<old/>}"},
    {"/pawl.v1.Retention/Add", "{\"prefix\":<new/>}"},
    {"/pawl.v1.Retention/Compact", "{\"prefix\":<old/>,\"revision\":2}"},
    {"/pawl.v1.Retention/Remove", "{\"prefix\":<old/>}"},
};

TEST(J1_every_method_with_a_sequence_is_replayed,
     .runs = ARRAY_LENGTH(every_write))
{
    const char *method = every_write[_i][0], *request = every_write[_i][1];
    struct call first, again;
    int64_t before;

    users_apply("{\"lock_acquire\":{\"name\":<a/held>,\"lease\":11}}");
    users_apply("{\"guard\":{\"prefix\":<old/>,\"lock\":<a/held>}}");
    users_apply("{\"retention\":{\"kind\":\"ADD\",\"prefix\":<old/>}}");
    first = send_with("64", method, request);
    ck_assert_status(first, ST_OK);
    before = revision();
    again = send_with("64", method, request);
    ck_assert_status(again, ST_OK);
    ck_assert_int_eq(revision(), before);
    ck_assert(have_same_response(&first, &again));
}

TEST(replay_of_a_release_reports_whether_it_has_released_the_lock)
{
    users_apply("{\"lock_acquire\":" ACQUIRE "}");
    for (int i = 0; i < 4; i++) {
        struct call x = send_with(i < 2 ? "1" : "2", LOCK "Release", RELEASE);

        ck_assert(((Pawl__V1__ReleaseResponse *)x.message)->released ==
                  (i < 2));
    }
}

static void check_listed(void *context, const struct rpc_method *m,
                         const struct rpc_method_stats *stats)
{
    enum method_kind kind = ((const struct method *)m)->kind;
    bool is_write = kind == METHOD_WRITE || kind == METHOD_FENCED;
    bool waits_for_lock = m->on_close == waiter_closed;
    bool is_listed = false;

    (void)context;
    (void)stats;
    for (size_t i = 0; i < ARRAY_LENGTH(every_write); i++) {
        is_listed |= strcmp(every_write[i][0], m->path) == 0;
    }
    ck_assert_msg(is_listed == (is_write && !waits_for_lock), "%s", m->path);
}

TEST(table_has_every_method_that_accepts_a_sequence)
{
    rpc_server_each_method(one_node.service->server, check_listed, nullptr);
}

static bool has_key(const char *key)
{
    return kv_get(applier_kv(one_node.applier), slice_of_text(key),
                  &(struct kv_change){});
}

TEST(request_for_a_lock_rejects_a_sequence)
{
    static const char *const methods[] = {LOCK "Acquire", "/v3lockpb.Lock/Lock",
                                          "/v3electionpb.Election/Campaign"};

    for (size_t i = 0; i < ARRAY_LENGTH(methods); i++) {
        struct call x = send_with("64", methods[i], ACQUIRE);

        ck_assert_status(x, ST_SEQUENCE_NOT_SUPPORTED);
        ck_assert(!has_key("a/lock/b"));
    }
}

TEST(grant_is_replayed_after_its_lease_has_ended)
{
    const char *grant = "{\"ID\":5,\"TTL\":500}";

    ck_assert_status(send_with("1", LEASE "LeaseGrant", grant), ST_OK);
    users_apply("{\"lease_revoke\":{\"id\":5}}");
    ck_assert_status(send_with("1", LEASE "LeaseGrant", grant), ST_OK);
    ck_assert(!lease_exists(applier_leases(one_node.applier), 5));
}

TEST(J1_fenced_write_is_replayed_after_its_lock_is_lost)
{
    users_apply("{\"lock_acquire\":" ACQUIRE "}");
    call_metadata[4] = "pawl-fence-key-bin";
    call_metadata[5] = "a/lock/b";
    call_metadata[6] = "pawl-fence-token";
    call_metadata[7] = "10";
    ck_assert_status(send_with("2", KV "Put", PUT_1), ST_OK);
    users_apply("{\"lease_revoke\":{\"id\":11}}");
    ck_assert_status(send_with("2", KV "Put", PUT_1), ST_OK);
    ck_assert_status(send_with("3", KV "Put", PUT_1), ST_FENCED);
}

TEST(replay_of_compacted_pairs_reports_the_revision)
{
    const char *txn = "{\"success\":[{\"request_put\":" PUT_1 "}," GET_ALL "]}";
    struct call x;

    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_OK);
    ck_assert_status(send_with("2", KV "Put", PUT_1_PREVIOUS), ST_OK);
    ck_assert_status(send_with("3", KV "Txn", txn), ST_OK);
    compact_all();
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_OK);
    ck_assert_status(send_with("3", KV "Txn", txn), ST_RESULT_LOST);
    x = send_with("2", KV "Put", PUT_1_PREVIOUS);
    ck_assert_status(x, ST_RESULT_LOST);
    ck_assert_ptr_nonnull(strstr(x.text, "applied at revision 11"));
    ck_assert_int_eq(x.outcome, RPC_OUTCOME_APPLIED);
}

/* A transaction of n_lists nested ones, each with as many deletes. */
static char *many_deletes(int n_lists, int n_deletes)
{
    struct buffer b = {};

    text_add(&b, "{\"success\":[{\"request_put\":" PUT_1 "}");
    for (int i = 0; i < n_lists; i++) {
        text_add(&b, ",{\"request_txn\":{\"success\":[");
        for (int k = 0; k < n_deletes; k++) {
            text_printf(&b, "%s{\"request_delete_range\":{\"key\":<x>}}",
                        k > 0 ? "," : "");
        }
        text_add(&b, "]}}");
    }
    buffer_append(&b, "]}", 3);
    return (char *)b.data;
}

TEST(outcome_of_a_huge_transaction_is_not_kept)
{
    char *fits = many_deletes(1, 120), *huge = many_deletes(2, 120);

    ck_assert_status(send_with("1", KV "Txn", fits), ST_OK);
    ck_assert_status(send_with("2", KV "Txn", huge), ST_OK);
    ck_assert_status(send_with("1", KV "Txn", fits), ST_OK);
    ck_assert_status(send_with("2", KV "Txn", huge), ST_RESULT_LOST);
    ck_assert_int_eq(revision(), 11);
    free(fits);
    free(huge);
}

TEST(failed_comparison_is_not_reported_as_applied)
{
    const char *txn = "{\"compare\":[{\"key\":<a/1>,\"version\":7}],"
                      "\"success\":[{\"request_put\":" PUT_1 "}],"
                      "\"failure\":[" GET_ALL "]}";
    char *huge = many_deletes(2, 120);
    char *huge_failure =
        mem_printf("{\"compare\":[{\"key\":<a/1>,\"version\":7}],\"failure\"%s",
                   huge + strlen("{\"success\""));
    struct call x;

    ck_assert_status(send_with("1", KV "Txn", txn), ST_OK);
    ck_assert_status(send_with("2", KV "Txn", huge_failure), ST_OK);
    compact_all();
    x = send_with("1", KV "Txn", txn);
    ck_assert_status(x, ST_COMPARISON_FAILED);
    ck_assert_int_eq(x.outcome, RPC_OUTCOME_COMPARISON_FAILED);
    x = send_with("2", KV "Txn", huge_failure);
    ck_assert_status(x, ST_COMPARISON_FAILED);
    ck_assert_int_eq(x.outcome, RPC_OUTCOME_COMPARISON_FAILED);
    free(huge);
    free(huge_failure);
}

/* ---- rejections ---------------------------------------------------------- */

TEST(J1_later_write_stops_an_earlier_one_in_its_slot_only)
{
    struct call x;

    ck_assert_status(send_with("129", KV "Put", PUT_1), ST_OK);
    x = send_with("65", KV "Put", PUT_1);
    ck_assert_status(x, ST_SEQUENCE_TOO_OLD);
    ck_assert_int_eq(x.outcome, RPC_OUTCOME_NOT_APPLIED);
    ck_assert_status(send_with("66", KV "Put", PUT_1), ST_OK);
    ck_assert_int_eq(revision(), 11);
}

TEST(write_to_a_frozen_cluster_is_not_applied)
{
    struct call x;

    users_apply("{\"alarm\":{\"action\":\"ACTIVATE\",\"alarm\":\"CORRUPT\"}}");
    users_call(&x, KV "Put", nullptr, PUT_1);
    ck_assert_status(x, ST_CORRUPT);
    ck_assert_int_eq(x.outcome, RPC_OUTCOME_NOT_APPLIED);
    x = send_with("1", KV "Put", PUT_1);
    ck_assert_status(x, ST_CORRUPT);
    ck_assert_int_eq(x.outcome, RPC_OUTCOME_FAILED);
}

TEST(sequence_of_another_request_is_rejected)
{
    struct call x;

    ck_assert_status(send_with("1", KV "Put", "{\"key\":<b>}"), ST_OK);
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_SEQUENCE_REUSED);
    /* Another method with the same bytes is another request. */
    ck_assert_status(send_with("1", KV "DeleteRange", "{\"key\":<b>}"),
                     ST_SEQUENCE_REUSED);
    ck_assert_status(send_with("2", KV "DeleteRange", "{\"key\":<b>}"), ST_OK);
    /* This holds even if the command is of the same kind. */
    x = send_with("2", "/v3lockpb.Lock/Unlock", "{\"key\":<b>}");
    ck_assert_str_eq(x.text, status_text(ST_SEQUENCE_REUSED));
}

TEST(J2_ended_session_is_rejected_even_if_its_id_returns)
{
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_OK);
    users_apply("{\"lease_revoke\":{\"id\":77}}");
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_SESSION_ENDED);
    one_node_grant(77, 1000);
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_SESSION_ENDED);
    ck_assert_int_eq(revision(), 10);
}

/* After a recovery, a lease may have the same id and the same index as one of
 * the old cluster. Only the cluster id differs. */
TEST(J2_session_of_another_cluster_is_rejected)
{
    one_node.service->config.cluster_id = 0x9e3779b97f4a7c15;
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_SESSION_ENDED);
}

static const char *const malformed[][2] = {
    {"4d.9", ""},
    {"4d.9", "-1"},
    {"4d.9", "1f"},
    {"4d", "1"},
    {".9", "1"},
    {"4d.", "1"},
    {"4d.1", "1"}, /* the index 0, in the cluster with the id 1 */
    {"4x.9", "1"},
    {"4d.9", "9223372036854775808"},
    {"1000000000000004d.9", "1"},
};

TEST(malformed_metadata_are_rejected)
{
    for (size_t i = 0; i < ARRAY_LENGTH(malformed); i++) {
        snprintf(session, sizeof(session), "%s", malformed[i][0]);
        ck_assert_status(send_with(malformed[i][1], KV "Put", PUT_1),
                         ST_INVALID_SEQUENCE);
    }
}

TEST(method_that_would_ignore_a_sequence_rejects_it)
{
    ck_assert_status(
        send_with("1", "/etcdserverpb.Auth/RoleAdd", "{\"name\":\"x\"}"),
        ST_SEQUENCE_NOT_SUPPORTED);
}

/* ---- permissions, shares, audit log -------------------------------------- */

#define ENABLE "{\"auth\":{\"enable\":{\"token_key\":<key>}}}"

/* Turn authentication on, and replace the session by one of this user. */
static void open_session_of(const char *owner)
{
    users_apply(ENABLE);
    users_apply("{\"lease_revoke\":{\"id\":77}}");
    user = owner;
    open_session();
}

static struct applier *load_state(void)
{
    struct applier *a = applier_new();

    one_node_pass_ms(1000);
    one_node_iteration(); /* applies what the last tick has proposed */
    node_flush_state(one_node.node);
    ck_assert_int_eq(statedb_load(one_node.statedb, a), STATEDB_OK);
    return a;
}

/* Reload the state from state.db, as a restart or a snapshot does. */
static void reload_state(void)
{
    struct applier *loaded = load_state();

    applier_swap(one_node.applier, loaded);
    applier_free(loaded);
}

TEST(J4_only_its_owner_uses_a_session)
{
    open_session_of("anna");
    reload_state();
    user = "willy";
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_SESSION_ENDED);
    user = "root";
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_SESSION_ENDED);
    user = "anna";
    users_apply("{\"put\":{\"key\":<b>,\"lease\":77}}");
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_OK);
    ck_assert_int_eq(revision(), 11);
}

TEST(session_outlasts_a_password_but_not_its_user)
{
    open_session_of("nina");
    users_apply("{\"auth\":{\"user_change_password\":{\"name\":\"nina\"}}}");
    ck_assert_status(send_with("1", LEASE "LeaseGrant", "{}"), ST_OK);
    users_apply("{\"auth\":{\"user_delete\":{\"name\":\"nina\"}}}");
    users_apply("{\"auth\":{\"user_add\":{\"name\":\"nina\"}}}");
    ck_assert_status(send_with("1", LEASE "LeaseGrant", "{}"),
                     ST_SESSION_ENDED);
}

TEST(session_is_unknown_after_authentication_is_turned_on_or_off)
{
    users_apply(ENABLE);
    user = "root";
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_SESSION_ENDED);
    open_session_of("anna");
    users_apply("{\"auth\":{\"disable\":{}}}");
    user = nullptr;
    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_SESSION_ENDED);
}

/* What a user can do to lease 78. The revoke comes last. */
static const char *const uses_of_a_lease[][2] = {
    {KV "Put", "{\"key\":<a/new>,\"lease\":78}"},
    {KV "Txn",
     "{\"success\":[{\"request_put\":{\"key\":<a/new>,\"lease\":78}}]}"},
    {LOCK "Acquire", "{\"name\":<a/1>,\"lease\":78}"},
    {"/v3lockpb.Lock/Lock", "{\"name\":<a/2>,\"lease\":78}"},
    {"/v3electionpb.Election/Campaign", "{\"name\":<a/3>,\"lease\":78}"},
    {LEASE "LeaseKeepAlive", "{\"ID\":78}"},
    {LEASE "LeaseRevoke", "{\"ID\":78}"},
};

static void use_lease_as(const char *name, bool is_permitted)
{
    struct call x;

    call_metadata[0] = nullptr;
    for (size_t i = 0; i < ARRAY_LENGTH(uses_of_a_lease); i++) {
        users_call(&x, uses_of_a_lease[i][0], name, uses_of_a_lease[i][1]);
        ck_assert_msg((x.n_messages > 0) == is_permitted, "%s by %s: %s",
                      uses_of_a_lease[i][0], name, x.text);
    }
}

TEST(J4_other_users_cannot_change_a_session)
{
    const char *grant = "{\"ID\":78,\"TTL\":1000}";
    struct call x;

    users_apply(ENABLE);
    users_call(&x, LEASE "LeaseGrant", "nina", grant);
    use_lease_as("anna", true); /* as in etcd */

    users_call(&x, LEASE "LeaseGrant", "nina", grant);
    snprintf(session, sizeof(session), "%s", x.session);
    user = "nina";
    ck_assert_status(send_with("64", LEASE "LeaseGrant", "{}"), ST_OK);
    use_lease_as("anna", false);
    use_lease_as("root", true);

    users_call(&x, "/pawl.v1.Session/Open", "anna", grant);
    use_lease_as("anna", true);
    users_call(&x, "/pawl.v1.Session/Open", "nina", grant);
    reload_state();
    use_lease_as("anna", false);
}

static void grant_lease_for_a_lock(const char *owner)
{
    char *token = users_token(owner);
    const char *const metadata[] = {"token", token, "pawl-exact-ttl", "true",
                                    nullptr};
    struct call x;

    call_open(&x, LEASE "LeaseGrant", metadata);
    free(token);
    users_send(&x, LEASE "LeaseGrant", "{\"ID\":78,\"TTL\":1000}");
    rpc_call_half_close(x.call);
    wait_until(x.closed, one_node_pass_ms(50));
    ck_assert_status(x, ST_OK);
}

TEST(lease_for_a_lock_is_protected_from_its_grant_on)
{
    users_apply(ENABLE);
    grant_lease_for_a_lock("anna");
    use_lease_as("anna", true);

    grant_lease_for_a_lock("nina");
    use_lease_as("anna", false);
    use_lease_as("root", true);
}

TEST(J5_further_slots_count_as_leases)
{
    const struct leases *leases = applier_leases(one_node.applier);
    struct call x = {};
    char sequence[12];
    int n = 0;

    /* An address may have half of what the three other leases leave. */
    one_node.service->config.leases_max = 3 + 20;
    while (n < 64 && x.code == GRPC_OK) {
        snprintf(sequence, sizeof(sequence), "%d", n++);
        x = send_with(sequence, KV "Put", PUT_1);
    }
    ck_assert_int_eq(x.code, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_uint_eq(lease_used_slots(leases, 77), (1 << 10) - 1);
    ck_assert_status(send_with("64", KV "Put", PUT_1), ST_OK);
    users_apply("{\"lease_revoke\":{\"id\":77}}");
    open_session();

    /*
     * Otherwise 64 concurrent writes would each count as the first of their
     * session.
     */
    one_node.service->config.leases_max = 3 + 1;
    ck_assert_int_eq(send_with("1", KV "Put", PUT_1).code,
                     GRPC_RESOURCE_EXHAUSTED);
    ck_assert_status(send_with("64", KV "Put", PUT_1), ST_OK);
}

TEST(audit_log_has_session_and_sequence)
{
    char path[300], line[1000];
    struct audit *audit;
    FILE *f;

    snprintf(path, sizeof(path), "%s/audit", suite_directory());
    one_node.service->config.audit = audit = audit_new(one_node.base, path);
    ck_assert_status(send_with("65", KV "Put", PUT_1), ST_OK);
    one_node.service->config.audit = nullptr;
    audit_free(audit);
    f = fopen(path, "r");
    ck_assert_ptr_nonnull(f);
    ck_assert_ptr_nonnull(fgets(line, sizeof(line), f));
    ck_assert_ptr_nonnull(strstr(line, "\"session\":\"4d\",\"sequence\":65,"));
    fclose(f);
}

/* ---- state.db ------------------------------------------------------------ */

TEST(J2_state_db_has_the_last_write_of_each_slot_until_the_lease_ends)
{
    const char *delete = "{" ALL_A "}";
    struct call first, again;

    ck_assert_status(send_with("1", KV "Put", PUT_1), ST_OK);
    one_node_pass_ms(2500);
    ck_assert_status(send_with("63", KV "Put", PUT_1), ST_OK);
    first = send_with("65", KV "DeleteRange", delete);
    reload_state();
    again = send_with("65", KV "DeleteRange", delete);
    ck_assert(have_same_response(&first, &again));
    ck_assert_status(send_with("63", KV "Put", PUT_1), ST_OK);
    ck_assert_int_eq(revision(), 12);

    ck_assert_status(send_with("2", LEASE "LeaseRevoke", "{\"ID\":77}"), ST_OK);
    applier_free(load_state()); /* a slot without its lease would be rejected */
}

int main(void)
{
    return suite_run(setup, one_node_teardown);
}
