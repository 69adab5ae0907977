/*
 * test_engine.c - the lifetime of an engine, its streams, and its writes. The
 * clock moves only in pass_time().
 */
#include <stdio.h>
#include <time.h>

#include "client/c/internal.h"
#include "tests/client/fake.h"
#include "tests/suite.h"

#define STEP_MS 100

static struct fake one, two;
static struct pawl *p;
/* It is ahead of the real clock, so no wait for a condition times out. */
static _Atomic uint64_t now_ms = 2000000000000;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t id, struct timespec *ts)
{
    uint64_t ms = now_ms;

    (void)id;
    *ts = (struct timespec){(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};
    return 0;
}

static void open_at(const char *endpoints)
{
    pawl_close(p);
    p = pawl_open(
        &(struct pawl_options){.endpoints = endpoints, .in_order = true}, NULL);
}

static void setup(void)
{
    fake_start(&one);
    fake_start_etcd(&two);
    open_at(one.address);
}

static void teardown(void)
{
    pawl_close(p);
    p = NULL;
    fake_stop(&one);
    fake_stop(&two);
}

static struct pawl_hold *hold(void)
{
    struct pawl_hold *h;

    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("n"), NULL, &h), PAWL_OK);
    return h;
}

static void hold_once(void)
{
    ck_assert_int_eq(pawl_hold_release(p, hold()), PAWL_OK);
}

TEST(failed_comparison_of_the_endpoints_is_repeated)
{
    struct pawl_hold *h;
    char list[80];

    snprintf(list, sizeof(list), "%s,%s", one.address, two.address);
    open_at(list);
    two.cluster_id = 0xb;
    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("n"), NULL, &h),
                     PAWL_OTHER_CLUSTER);
    two.cluster_id = one.cluster_id;
    hold_once();
}

TEST(hold_outlives_its_handle_and_is_released_with_another)
{
    struct pawl_hold *h = hold();

    open_at(one.address);
    ck_assert_uint_eq(fake_calls(&one, FAKE_REVOKE), 0);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_REVOKE), 1);
}

int main(void)
{
    return suite_run(setup, teardown);
}
