/*
 * test_certificates.c - a user changes while calls that a client certificate
 * has identified are open. A call without a token has the certificate of anna.
 */
#include <string.h>

#include "server/node/internal.h"
#include "server/state/lock.h"
#include "tests/server/fixture/users.h"
#include "tests/suite.h"

#define DENIED "etcdserver: permission denied"
#define OLD_REVISION "etcdserver: revision of auth store is old"

#define WATCH "/etcdserverpb.Watch/Watch"
#define WATCH_A "{\"create_request\":{\"key\":<a/>,\"range_end\":<a0>}}"
#define KEEP_ALIVE "/etcdserverpb.Lease/LeaseKeepAlive"
#define PUT "/etcdserverpb.KV/Put"
#define ACQUIRE "/pawl.v1.Lock/Acquire"

#define SET_PASSWORD                                                           \
    "{\"auth\":{\"user_change_password\":"                                     \
    "{\"name\":\"anna\",\"hashedPassword\":<new>}}}"
#define DELETE_USER "{\"auth\":{\"user_delete\":{\"name\":\"anna\"}}}"
#define ADD_USER "{\"auth\":{\"user_add\":{\"name\":\"anna\"}}}"
#define GRANT_ROLE                                                             \
    "{\"auth\":{\"user_grant_role\":{\"user\":\"anna\",\"role\":\"anna\"}}}"
#define REVOKE_ROLE                                                            \
    "{\"auth\":{\"user_revoke_role\":{\"name\":\"anna\",\"role\":\"anna\"}}}"

static void setup(void)
{
    users_setup_with_tls();
    one_node.service->config.certificates_name_users = true;
}

static size_t count_queued(void)
{
    struct lock_state state;

    lock_inspect(applier_locks(one_node.applier), slice_of_text("a/lock"),
                 &state);
    return state.queued;
}

/* ---- open calls ---------------------------------------------------------- */

static struct call watch, keep_alive, observer, subscription, waiter, candidate;

/* Opens one call of each kind. The lease 12 holds the lock and leads. */
static void open_calls(void)
{
    users_apply("{\"lock_acquire\":{\"name\":<a/lock>,\"lease\":12}}");
    users_start(&watch, WATCH, nullptr, "{\"create_request\":{\"key\":<a/1>}}");
    users_start(&keep_alive, KEEP_ALIVE, nullptr, "{\"ID\":11}");
    users_start(&observer, "/v3electionpb.Election/Observe", nullptr,
                "{\"name\":<a/lock>}");
    users_start(&subscription, "/pawl.v1.Lock/Subscribe", nullptr,
                "{\"block\":1}");
    users_start(&waiter, ACQUIRE, nullptr, "{\"name\":<a/lock>,\"lease\":11}");
    one_node_until(count_queued() == 2);
    users_start(&candidate, "/v3electionpb.Election/Campaign", nullptr,
                "{\"name\":<a/lock>}");
    one_node_until(count_queued() == 3 && watch.n_messages == 1 &&
                   keep_alive.n_messages == 1 && observer.n_messages == 1 &&
                   subscription.n_messages > 0);
}

TEST(new_password_ends_no_call_of_a_certificate)
{
    open_calls();
    users_apply(SET_PASSWORD);
    users_apply(SET_PASSWORD);
    users_apply("{\"put\":{\"key\":<a/1>}}");
    one_node_until(watch.n_messages == 2 || watch.closed);
    ck_assert_str_eq(watch.text, "");
    users_send(&watch, WATCH, WATCH_A);
    users_send(&keep_alive, KEEP_ALIVE, "{\"ID\":11}");
    one_node_until(watch.n_messages == 3 &&
                   (keep_alive.n_messages == 2 || keep_alive.closed));
    ck_assert_str_eq(watch.text, "");
    ck_assert_str_eq(keep_alive.text, "");

    users_apply("{\"lease_revoke\":{\"id\":12}}");
    one_node_until(waiter.closed);
    ck_assert_str_eq(waiter.text, "");
    one_node_until(observer.n_messages == 2 || observer.closed);
    users_apply("{\"lease_revoke\":{\"id\":11}}");
    one_node_until(candidate.closed);
    ck_assert_str_eq(candidate.text, "");
    ck_assert(!observer.closed);
    ck_assert(!subscription.closed);
}

/* The stream has no watch, and its user is created by the last change. */
TEST(new_password_does_not_end_the_stream_of_a_new_user)
{
    users_apply(DELETE_USER);
    users_apply(ADD_USER);
    users_start(&watch, WATCH, nullptr, WATCH_A);
    one_node_until(watch.n_messages == 1);
    ck_assert_ptr_nonnull(strstr(watch.text, DENIED));
    users_apply(SET_PASSWORD);
    users_apply(GRANT_ROLE);
    users_send(&watch, WATCH, WATCH_A);
    one_node_until(watch.n_messages == 2 || watch.closed);
    ck_assert_str_eq(watch.text, "");
}

TEST(new_password_ends_a_stream_that_has_a_token_and_a_certificate)
{
    users_start(&watch, WATCH, "anna", WATCH_A);
    one_node_until(watch.n_messages == 1);
    users_apply(SET_PASSWORD);
    users_apply("{\"put\":{\"key\":<a/1>}}");
    one_node_until(watch.n_messages == 2 || watch.closed);
    ck_assert_str_eq(watch.text, OLD_REVISION);
}

static void expect_ended_with(const struct call *x, const char *text)
{
    one_node_until(x->closed);
    ck_assert_msg(strstr(x->text, text) == x->text, "%s", x->text);
}

/* Checks that the calls which need a permission for their keys are cut off. */
static void expect_cut_off(const char *text)
{
    users_apply("{\"put\":{\"key\":<a/1>}}");
    one_node_until(watch.n_messages == 2 || watch.closed);
    ck_assert_ptr_nonnull(strstr(watch.text, text));
    expect_ended_with(&observer, text);
    expect_ended_with(&waiter, text);
    expect_ended_with(&candidate, text);
    one_node_until(count_queued() == 1);
    users_send(&keep_alive, KEEP_ALIVE, "{\"ID\":11}");
    expect_ended_with(&keep_alive, text);
    ck_assert_int_eq(keep_alive.n_messages, 1);
}

TEST(revoked_role_cuts_off_a_certificate)
{
    open_calls();
    users_apply(SET_PASSWORD);
    users_apply(REVOKE_ROLE);
    expect_cut_off(DENIED);
}

TEST(deleted_user_cuts_off_a_certificate)
{
    open_calls();
    users_apply(SET_PASSWORD);
    users_apply(DELETE_USER);
    expect_cut_off(DENIED);
    expect_ended_with(&subscription, DENIED);
}

/* All three changes are applied in one event loop iteration. A keepalive stream
 * is not checked until its next message. */
TEST(user_that_is_created_again_at_once_inherits_no_call)
{
    struct fake_write deletion, creation, grant;

    open_calls();
    users_propose(&deletion, DELETE_USER);
    users_propose(&creation, ADD_USER);
    users_propose(&grant, GRANT_ROLE);
    one_node_until(grant.done);
    users_apply("{\"put\":{\"key\":<a/1>}}");
    expect_ended_with(&watch, OLD_REVISION);
    expect_ended_with(&observer, DENIED);
    expect_ended_with(&subscription, DENIED);
    expect_ended_with(&waiter, DENIED);
    expect_ended_with(&candidate, DENIED);
    users_send(&keep_alive, KEEP_ALIVE, "{\"ID\":11}");
    expect_ended_with(&keep_alive, OLD_REVISION);
}

/* Open calls are not checked while authentication is off. So no check finds the
 * user missing, just as when a snapshot brings all of the changes. */
TEST(user_that_is_created_again_between_two_checks_inherits_no_call)
{
    open_calls();
    users_apply("{\"auth\":{\"disable\":{}}}");
    users_apply(DELETE_USER);
    users_apply(ADD_USER);
    users_apply(GRANT_ROLE);
    users_apply("{\"auth\":{\"enable\":{\"token_key\":<key>}}}");
    expect_cut_off(OLD_REVISION);
    expect_ended_with(&subscription, OLD_REVISION);
}

/* ---- commands ------------------------------------------------------------ */

static const struct {
    const char *change, *user, *method, *request, *error;
} in_flight[] = {
    {SET_PASSWORD, nullptr, PUT, "{\"key\":<a/1>}", ""},
    {SET_PASSWORD, nullptr, ACQUIRE, "{\"name\":<a/lock>,\"lease\":11}", ""},
    {SET_PASSWORD, "anna", PUT, "{\"key\":<a/1>}", OLD_REVISION},
    {DELETE_USER, nullptr, PUT, "{\"key\":<a/1>}", DENIED},
    {REVOKE_ROLE, nullptr, PUT, "{\"key\":<a/1>}", DENIED},
};

/* The request is authorized before the change is applied, and follows it in the
 * log. */
TEST(command_of_a_certificate_needs_permissions_but_no_password,
     .runs = ARRAY_LENGTH(in_flight))
{
    static struct call x;
    struct fake_write change;

    one_node.disk_hangs = true;
    users_propose(&change, in_flight[_i].change);
    users_start(&x, in_flight[_i].method, in_flight[_i].user,
                in_flight[_i].request);
    one_node_until(node_pending_proposals(one_node.node) == 2);
    one_node.disk_hangs = false;
    expect_ended_with(&x, in_flight[_i].error);
    ck_assert((x.code == GRPC_OK) == (in_flight[_i].error[0] == '\0'));
}

/* The state machine accepts the command for the new user. */
TEST(lock_request_in_flight_does_not_wait_for_a_user_that_is_created_again)
{
    struct fake_write deletion, creation, grant;

    users_apply("{\"lock_acquire\":{\"name\":<a/lock>,\"lease\":12}}");
    one_node.disk_hangs = true;
    users_propose(&deletion, DELETE_USER);
    users_propose(&creation, ADD_USER);
    users_propose(&grant, GRANT_ROLE);
    users_start(&waiter, ACQUIRE, nullptr, "{\"name\":<a/lock>,\"lease\":11}");
    one_node_until(node_pending_proposals(one_node.node) == 4);
    one_node.disk_hangs = false;
    expect_ended_with(&waiter, DENIED);
    one_node_until(node_pending_proposals(one_node.node) == 0);
    ck_assert_uint_eq(count_queued(), 1);
}

int main(void)
{
    return suite_run(setup, users_teardown_with_tls);
}
