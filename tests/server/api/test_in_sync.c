/*
 * test_in_sync.c - what clients get from a follower that lags. Its leader still
 * sends heartbeats and read indexes, but the follower lacks an entry, as on a
 * slow link. The election timeout is 1 s.
 */
#include "tests/server/fixture/lockers.h"
#include "tests/server/fixture/users.h"

#define STATUS(x) GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__##x
#define WATCH "/etcdserverpb.Watch/Watch"
#define KEEP_ALIVE "/etcdserverpb.Lease/LeaseKeepAlive"
#define RENEW "/pawl.v1.Lease/Renew"
#define CREATE "{\"create_request\":{\"key\":<a>}}"
#define STALE_MS 3500 /* after the last confirmation */

static raft_index leader_commit;

static void setup(void)
{
    one_node_setup_without_leader();
    one_node_confirm_in_sync();
    leader_commit = applier_index(one_node.applier);
}

static void pass_ms(unsigned ms)
{
    for (unsigned i = 0; i < ms; i += 50) {
        one_node_receive_heartbeat();
        one_node_pass_ms(50);
        if (one_node.read_index != 0) {
            one_node_receive_read_index(leader_commit);
        }
        one_node_iteration();
    }
    one_node_settle();
}

static void start_with(struct call *c, const char *metadata, const char *method,
                       const char *request)
{
    call_metadata[0] = metadata;
    call_metadata[1] = metadata == nullptr                  ? nullptr
                       : strcmp(metadata, "hasleader") == 0 ? "true"
                                                            : "100";
    users_start(c, method, nullptr, request);
    one_node_settle();
}

static void expect_not_caught_up(struct call *c)
{
    ck_assert_int_eq(call_wait(c), GRPC_UNAVAILABLE);
    ck_assert_str_eq(c->text, status_text(ST_NOT_CAUGHT_UP));
}

static const struct {
    const char *metadata, *method, *request;
} streams[] = {
    {"pawl-progress-ms", "/pawl.v1.Lock/Subscribe", "{\"block\":1}"},
    {"pawl-progress-ms", WATCH, CREATE},
    {"hasleader", WATCH, CREATE},
    {"hasleader", WATCH,
     "{\"create_request\":{\"key\":<a>,\"progress_notify\":true}}"},
    {"hasleader", "/pawl.v1.Election/Observe", "{\"name\":<e>}"},
};

TEST(E5_stream_lasts_until_its_member_lags, .runs = ARRAY_LENGTH(streams))
{
    struct call c;
    int n_messages;

    one_node.api->watch_config.progress_interval_ms = 100;
    start_with(&c, streams[_i].metadata, streams[_i].method,
               streams[_i].request);
    pass_ms(5000);
    ck_assert(!c.closed);
    leader_commit++;
    pass_ms(3000);
    n_messages = c.n_messages;
    pass_ms(STALE_MS - 3000);
    expect_not_caught_up(&c);
    ck_assert_int_eq(c.n_messages, n_messages);
}

TEST(go_client_is_redirected_unless_its_write_was_forwarded)
{
    const char *put = "/etcdserverpb.KV/Put", *request = "{\"key\":<a>}";
    struct call forwarded, rejected;

    pass_ms(1000);
    leader_commit++;
    start_with(&forwarded, "client-api-version", put, request);
    pass_ms(STALE_MS);
    start_with(&rejected, "client-api-version", put, request);
    ck_assert(!rejected.closed); /* the client has only 100 attempts */
    pass_ms(100);
    ck_assert_int_eq(call_wait(&rejected), GRPC_UNAVAILABLE);
    ck_assert_str_eq(rejected.text, "there is no connection available");
    pass_ms(STALE_MS + 500);
    ck_assert_int_eq(call_wait(&forwarded), GRPC_UNAVAILABLE);
    ck_assert_str_eq(forwarded.text, status_text(ST_TIMEOUT));
}

TEST(stream_without_hasleader_goes_on_while_others_are_rejected)
{
    struct call with, without;

    start_with(&without, nullptr, WATCH, CREATE);
    start_with(&with, "hasleader", KEEP_ALIVE, "{\"ID\":1}");
    leader_commit++;
    pass_ms(STALE_MS);
    expect_not_caught_up(&with);
    start_with(&with, "hasleader", WATCH, CREATE);
    expect_not_caught_up(&with);
    ck_assert_int_eq(with.n_messages, 0);
    ck_assert(!without.closed);
    rpc_call_cancel(without.call);
}

TEST(member_that_wakes_up_reports_no_progress_before_a_read_index)
{
    struct call c;

    start_with(&c, "pawl-progress-ms", WATCH, CREATE);
    one_node_until(c.n_messages == 1);
    for (int n = 1; n <= 2; n++) {
        one_node.now_ms += 100;
        one_node.slept_ms += 3000;
        users_send(&c, WATCH, "{\"progress_request\":{}}");
        one_node_settle();
        ck_assert_int_eq(c.n_messages, n);
        one_node_receive_read_index(leader_commit);
        one_node_until(c.n_messages == n + 1);
    }
    /* The service stops while a request waits. */
    one_node.slept_ms += 3000;
    users_send(&c, WATCH, "{\"progress_request\":{}}");
    one_node_settle();
    one_node_restart_service();
    one_node_receive_read_index(leader_commit);
    one_node_settle();
    ck_assert(c.closed && c.n_messages == 3);
}

/* A stream without a user has no watch, and must not leave work behind. */
TEST(progress_request_without_a_watch_does_not_wait_for_a_read_index)
{
    static struct call c;

    start_with(&c, "hasleader", WATCH, "{}");
    one_node.now_ms += 100;
    one_node.slept_ms += 3000;
    users_send(&c, WATCH, "{\"progress_request\":{}}");
    users_send(&c, WATCH, CREATE);
    one_node_until(c.n_messages == 1);
    pass_ms(500);
    ck_assert_int_eq(c.n_messages, 1);
}

static const struct {
    const char *metadata, *method, *request;
} renewals[] = {
    {nullptr, RENEW, "{\"leases\":[1]}"},
    {"hasleader", KEEP_ALIVE, "{\"ID\":1}"},
};

TEST(E5_member_that_lags_passes_no_renewal_on, .runs = ARRAY_LENGTH(renewals))
{
    struct call c;

    leader_commit++;
    pass_ms(10000);
    start_with(&c, renewals[_i].metadata, renewals[_i].method,
               renewals[_i].request);
    pass_ms(STALE_MS);
    expect_not_caught_up(&c);
    ck_assert_uint_eq(one_node.forwarded, 0);
}

TEST(renewal_at_an_idle_member_waits_for_a_read_index)
{
    struct call c;

    pass_ms(10000);
    start_with(&c, nullptr, RENEW, "{\"leases\":[1]}");
    one_node_until(one_node.read_index != 0);
    ck_assert_uint_eq(one_node.forwarded, 0);
    one_node_receive_read_index(leader_commit);
    one_node_until(one_node.forwarded != 0);
    rpc_call_cancel(c.call);
}

TEST(result_of_a_renewal_is_withheld_if_the_member_is_no_longer_in_sync)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    struct call c;

    start_with(&c, nullptr, RENEW, "{\"leases\":[1]}");
    one_node_until(one_node.forwarded != 0);
    one_node.slept_ms += 3000;
    result.request = one_node.forwarded;
    result.ttl = result.granted_ttl = 7;
    node_on_lease_result(one_node.node, &result);
    leader_commit++;
    pass_ms(STALE_MS);
    expect_not_caught_up(&c);
}

/* One of two leases is renewed in time. The other query stalls, and then fails.
 */
TEST(E5_partial_result_of_a_renewal_is_withheld_too)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    struct call c;

    start_with(&c, nullptr, RENEW, "{\"leases\":[1,2]}");
    one_node_until(one_node.api->keep_alives.n_started == 2);
    result.request = node_newest_lease_query(one_node.node)->request;
    result.ttl = result.granted_ttl = 7;
    node_on_lease_result(one_node.node, &result);
    one_node.slept_ms += 3000;
    leader_commit++;
    pass_ms(STALE_MS);
    expect_not_caught_up(&c);
}

TEST(idle_member_is_serving_unless_it_lags, .runs = 2)
{
    struct call c;

    leader_commit += (raft_index)_i;
    pass_ms(10000);
    start_with(&c, nullptr, "/grpc.health.v1.Health/Check", "{}");
    wait_until(c.closed, pass_ms(50));
    ck_assert_int_eq(c.health->status,
                     _i == 0 ? STATUS(SERVING) : STATUS(NOT_SERVING));
}

TEST(health_watch_reports_a_lag)
{
    struct call c;

    start_with(&c, nullptr, "/grpc.health.v1.Health/Watch", "{}");
    pass_ms(5000);
    ck_assert_int_eq(c.n_messages, 1);
    leader_commit++;
    pass_ms(STALE_MS);
    one_node_until(c.n_messages == 2);
    ck_assert_int_eq(c.health->status, STATUS(NOT_SERVING));
    ck_assert_ptr_nonnull(
        stats_catch_up_message(one_node.service, &one_node.arena));
    rpc_call_cancel(c.call);
}

int main(void)
{
    return suite_run(setup, one_node_teardown);
}
