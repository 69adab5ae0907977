/*
 * test_login.c - a handle with a user, against a server that accepts and
 * rejects tokens.
 */
#include <string.h>

#include "client/c/internal.h"
#include "tests/client/fake.h"
#include "tests/suite.h"

#define INVALID "etcdserver: invalid auth token"

static struct fake f;
static struct pawl *p;

static void setup(void)
{
    struct pawl_options o = {.user = "u", .password = "pw"};

    fake_start(&f);
    o.endpoints = f.address;
    p = pawl_open(&o, nullptr);
}

static void teardown(void)
{
    pawl_close(p);
    fake_stop(&f);
}

static enum pawl_status put(void)
{
    return pawl_put(p, pawl_text("k"), pawl_text("v"), nullptr, nullptr);
}

TEST(one_login_is_enough_for_all_requests)
{
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&f, FAKE_LOGIN), 1);
    ck_assert_str_eq(f.token, "u-1");
}

TEST(a_rejected_token_is_replaced_and_the_write_retried)
{
    ck_assert_int_eq(put(), PAWL_OK);
    fake_respond_with(&f, FAKE_PUT, FAKE_FAIL, GRPC_UNAUTHENTICATED, INVALID);
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&f, FAKE_LOGIN), 2);
    ck_assert_uint_eq(fake_calls(&f, FAKE_PUT), 3);
    ck_assert_str_eq(f.token, "u-2");
}

TEST(a_server_that_rejects_every_token_gets_no_third_request)
{
    for (int i = 0; i < 3; i++) {
        fake_respond_with(&f, FAKE_PUT, FAKE_FAIL, GRPC_UNAUTHENTICATED,
                          INVALID);
    }
    ck_assert_int_eq(put(), PAWL_DENIED);
    ck_assert_str_eq(pawl_error(p), INVALID);
    ck_assert_uint_eq(fake_calls(&f, FAKE_LOGIN), 2);
    ck_assert_uint_eq(fake_calls(&f, FAKE_PUT), 2);
}

/* Each restart of a member invalidates the token. */
TEST(a_wait_for_a_lock_outlasts_several_restarts)
{
    struct pawl_hold *h;

    for (int i = 0; i < 3; i++) {
        fake_respond_with(&f, FAKE_ACQUIRE, FAKE_DROP, GRPC_OK, nullptr);
        fake_respond_with(&f, FAKE_ACQUIRE, FAKE_FAIL, GRPC_UNAUTHENTICATED,
                          INVALID);
    }
    fake_set_ttl(&f, 60);
    ck_assert_msg(pawl_lock_hold(p, pawl_text("l"), nullptr, &h) == PAWL_OK,
                  "%s", pawl_error(p));
    ck_assert_uint_eq(fake_calls(&f, FAKE_LOGIN), 4);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
}

/* No server has served it for longer than its new token lasted. */
TEST(a_watch_outlasts_several_logins)
{
    const struct pawl_watch_options o = {.progress = true};
    struct pawl_watch *w;

    for (int i = 0; i < 3; i++) {
        fake_respond_with(&f, FAKE_WATCH, FAKE_FAIL, GRPC_UNAUTHENTICATED,
                          INVALID);
        fake_respond_with(&f, FAKE_WATCH, FAKE_DROP, GRPC_OK, nullptr);
    }
    pawl_set_call_timeout(p, 600000);
    ck_assert_int_eq(pawl_watch_start(p, pawl_text("k"), &o, &w), PAWL_OK);
    ck_assert_int_eq(pawl_watch_next(w, -1, nullptr), PAWL_OK);
    pawl_watch_stop(w);
}

TEST(waiters_that_start_together_share_one_login)
{
    struct pawl_waiter *w[200];
    struct pawl_hold *h;

    pawl_set_call_timeout(p, 600000);
    for (size_t i = 0; i < ARRAY_LENGTH(w); i++) {
        ck_assert_int_eq(
            pawl_lock_hold_start(p, pawl_text("l"), nullptr, &w[i]), PAWL_OK);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(w); i++) {
        ck_assert(pawl_waiter_wait(w[i], -1));
        ck_assert_int_eq(pawl_waiter_finish(p, w[i], &h), PAWL_OK);
        ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
    }
    ck_assert_uint_eq(fake_calls(&f, FAKE_LOGIN), 1);
}

TEST(a_call_that_waits_for_the_login_of_another_ends_at_its_deadline)
{
    const struct pawl_lock_options short_wait = {.wait_ms = 100};
    struct pawl_waiter *first, *second;
    struct pawl_hold *h;

    pawl_set_call_timeout(p, 600000);
    fake_respond_with(&f, FAKE_LOGIN, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    ck_assert_int_eq(pawl_lock_hold_start(p, pawl_text("a"), nullptr, &first),
                     PAWL_OK);
    fake_await_calls(&f, FAKE_LOGIN, 1);
    ck_assert_int_eq(
        pawl_lock_hold_start(p, pawl_text("b"), &short_wait, &second), PAWL_OK);
    ck_assert(pawl_waiter_wait(second, (int64_t)WAIT_TIMEOUT_MS));
    ck_assert_int_eq(pawl_waiter_finish(p, second, &h), PAWL_TIMEOUT);
    ck_assert_str_eq(pawl_error(p), "earlier requests are still pending");
    ck_assert_uint_eq(fake_calls(&f, FAKE_LOGIN), 1);
    ck_assert_int_eq(pawl_waiter_finish(p, first, &h), PAWL_TIMEOUT);
}

TEST(a_watch_does_not_begin_if_every_token_is_rejected)
{
    struct pawl_watch *w;

    for (int i = 0; i < FAKE_STEPS; i++) {
        fake_respond_with(&f, FAKE_WATCH, FAKE_FAIL, GRPC_UNAUTHENTICATED,
                          INVALID);
    }
    pawl_set_call_timeout(p, 100);
    ck_assert_int_eq(pawl_watch_start(p, pawl_text("k"), nullptr, &w), PAWL_OK);
    ck_assert_int_eq(pawl_watch_next(w, -1, nullptr), PAWL_DENIED);
    pawl_watch_stop(w);
}

TEST(a_wrong_password_is_reported)
{
    fake_respond_with(&f, FAKE_LOGIN, FAKE_FAIL, GRPC_INVALID_ARGUMENT,
                      "etcdserver: authentication failed, invalid user ID or "
                      "password");
    ck_assert_int_eq(put(), PAWL_DENIED);
    ck_assert_uint_eq(fake_calls(&f, FAKE_PUT), 0);
}

TEST(a_failed_login_ends_a_wait_only_if_none_has_succeeded, .runs = 2)
{
    struct pawl_hold *h;

    if (_i == 1) {
        ck_assert_int_eq(put(), PAWL_OK);
        fake_respond_with(&f, FAKE_GRANT, FAKE_FAIL, GRPC_UNAUTHENTICATED,
                          INVALID);
    }
    fake_respond_with(&f, FAKE_LOGIN, FAKE_FAIL, status_code(ST_AUTH_FAILED),
                      status_text(ST_AUTH_FAILED));
    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("l"), nullptr, &h),
                     _i == 1 ? PAWL_OK : PAWL_DENIED);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
}

TEST(while_authentication_is_off_requests_have_no_token)
{
    fake_respond_with(&f, FAKE_LOGIN, FAKE_FAIL, GRPC_FAILED_PRECONDITION,
                      "etcdserver: authentication is not enabled");
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_str_eq(f.token, "");
    /* Authentication has been enabled meanwhile. */
    fake_respond_with(&f, FAKE_PUT, FAKE_FAIL, GRPC_INVALID_ARGUMENT,
                      "etcdserver: user name is empty");
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_str_eq(f.token, "u-2");
}

int main(void)
{
    return suite_run(setup, teardown);
}
