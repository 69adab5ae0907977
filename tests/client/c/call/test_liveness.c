/*
 * test_liveness.c - the library leaves an unresponsive member, and stays at a
 * busy one. FAKE_HELD stops the whole server, and FAKE_NO_RESPONSE only one
 * call.
 */
#include <stdio.h>

#include "client/c/internal.h"
#include "tests/client/fake.h"
#include "tests/suite.h"

#define LEAVE_MS 400 /* the health check delay and timeout */

static struct fake one, two;
static struct pawl *p;

static void setup(void)
{
    char list[80];
    struct pawl_options o = {.endpoints = list,
                             .endpoints_in_order = true,
                             .call_timeout_ms = 60000};

    fake_start(&one);
    fake_start(&two);
    one.has_sessions = two.has_sessions = true;
    snprintf(list, sizeof(list), "%s,%s", one.address, two.address);
    p = pawl_open(&o, nullptr);
}

static void teardown(void)
{
    fake_let_go(&one);
    fake_let_go(&two);
    pawl_close(p);
    fake_stop(&one);
    fake_stop(&two);
}

static enum pawl_status put(void)
{
    return pawl_put(p, pawl_text("k"), pawl_text("v"), nullptr, nullptr);
}

static uint64_t time_put(void)
{
    uint64_t start_ms = clock_ms();

    ck_assert_int_eq(put(), PAWL_OK);
    return clock_ms() - start_ms;
}

TEST(write_with_a_sequence_leaves_an_unresponsive_member)
{
    fake_respond_with(&one, FAKE_PUT, FAKE_HELD, GRPC_OK, nullptr);
    ck_assert_uint_eq(time_put(), LEAVE_MS);
    ck_assert_str_eq(two.sequences, "s1/64 ");
    ck_assert_uint_eq(time_put(), 0);
    ck_assert_uint_eq(fake_calls(&two, FAKE_HEALTH_CHECK), 0);
}

/* In the first run the write has to open its connection. */
TEST(write_without_a_sequence_stays_at_an_unresponsive_member, .runs = 2)
{
    uint64_t start_ms = clock_ms();

    p->session.is_unsupported = true;
    ck_assert_int_eq(pawl_compare_endpoints(p), PAWL_OK);
    pawl_connection(p, 0, false)->is_suspect = _i == 0;
    pawl_set_call_timeout(p, 700);
    fake_respond_with(&one, FAKE_PUT, FAKE_HELD, GRPC_OK, nullptr);
    ck_assert_int_eq(put(), PAWL_MAYBE_APPLIED);
    ck_assert_uint_eq(clock_ms() - start_ms, 700);
    ck_assert_uint_eq(fake_calls(&two, FAKE_PUT), 0);
}

/* The health checks are sent after 150, 450 and 1,050 ms. */
TEST(busy_member_keeps_its_call_and_gets_ever_fewer_health_checks)
{
    pawl_set_call_timeout(p, 3000);
    fake_respond_with(&one, FAKE_PUT, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    ck_assert_uint_eq(time_put(), 1500);
    ck_assert_uint_eq(fake_calls(&one, FAKE_HEALTH_CHECK), 3);
}

TEST(member_that_was_left_gets_a_longer_wait)
{
    fake_respond_with(&one, FAKE_PUT, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    fake_respond_with(&one, FAKE_HEALTH_CHECK, FAKE_NO_RESPONSE, GRPC_OK,
                      nullptr);
    ck_assert_uint_eq(time_put(), LEAVE_MS);
    p->breakers[0] = (struct breaker){};
    p->current = 0;
    fake_respond_with(&one, FAKE_PUT, FAKE_HELD, GRPC_OK, nullptr);
    ck_assert_uint_eq(time_put(), 150 + 250 * 5 / 4);
}

TEST(only_endpoint_gets_a_new_connection_after_the_same_wait)
{
    pawl_close(p);
    p = pawl_open(&(struct pawl_options){.endpoints = one.address}, nullptr);
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_uint_eq(fake_lose_silently(&one), 1);
    ck_assert_uint_eq(time_put(), LEAVE_MS);
}

static void stop_running(struct timer *t)
{
    (void)t;
    (void)poll(nullptr, 0, 400);
}

TEST(wait_in_which_the_client_did_not_run_is_retried)
{
    struct timer pause = {.fire = stop_running};

    fake_respond_with(&one, FAKE_PUT, FAKE_HELD, GRPC_OK, nullptr);
    timer_set(p->base, &pause, clock_ms() + 200);
    ck_assert_uint_eq(time_put(), 200 + 400 + 250);
}

/* The engine has connections of its own. */
TEST(renewal_or_call_of_the_program_takes_the_streams_along, .runs = 2)
{
    struct pawl_keepalive *k = nullptr;
    struct pawl_watch *w;
    uint64_t start_ms = clock_ms();

    one.confirms_watches = true;
    ck_assert_int_eq(pawl_watch_start(p, pawl_text("a"), nullptr, &w), PAWL_OK);
    fake_await_calls(&one, FAKE_RENEW, 1); /* it shows that this is no etcd */
    if (_i == 0) {
        fake_respond_with(&one, FAKE_RENEW, FAKE_HELD, GRPC_OK, nullptr);
        k = pawl_keepalive_start(p, 7, 1000);
    } else {
        fake_respond_with(&one, FAKE_PUT, FAKE_HELD, GRPC_OK, nullptr);
        ck_assert_int_eq(put(), PAWL_OK);
    }
    fake_await_calls(&two, FAKE_WATCH, 1);
    ck_assert_uint_eq(clock_ms() - start_ms, LEAVE_MS);
    pawl_keepalive_stop(k);
    pawl_watch_stop(w);
}

TEST(renewal_that_times_out_at_a_busy_member_ends_no_other_call)
{
    struct pawl_keepalive *slow, *fast;

    fake_respond_with(&one, FAKE_RENEW, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    fake_respond_with(&one, FAKE_RENEW, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    slow = pawl_keepalive_start(p, 7, 1000);
    fake_await_calls(&one, FAKE_RENEW, 1);
    fast = pawl_keepalive_start(p, 8, 2);
    wait_until(pawl_keepalive_remaining_ms(fast) > 2000, poll(nullptr, 0, 1));
    ck_assert_uint_eq(fake_calls(&two, FAKE_RENEW), 1);
    /* Not renewed. */
    ck_assert_uint_gt(pawl_keepalive_remaining_ms(slow), 60000);
    pawl_keepalive_stop(slow);
    pawl_keepalive_stop(fast);
}

int main(void)
{
    return suite_run(setup, teardown);
}
