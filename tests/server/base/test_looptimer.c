/*
 * test_looptimer.c - timers of the main loop.
 */
#include "server/base/looptimer.h"
#include "tests/suite.h"

static struct event_base *base;
static struct looptimer *timer;
static int calls, last_call; /* at the last one it is stopped */
static bool starts_again;

static void on_time(void *context)
{
    ck_assert_ptr_eq(context, &calls);
    if (++calls == last_call) {
        looptimer_stop(timer);
    } else if (starts_again) {
        looptimer_start(timer, 0);
    }
}

static void setup(void)
{
    base = event_base_new();
    timer = looptimer_new(base, on_time, &calls);
    calls = last_call = 0;
    starts_again = false;
}

static void teardown(void)
{
    looptimer_free(timer);
    event_base_free(base);
}

/* The loop ends when no timer runs. */
TEST(a_started_timer_runs_once)
{
    looptimer_start(timer, 1);
    event_base_dispatch(base);
    ck_assert_int_eq(calls, 1);
}

TEST(a_repeated_timer_runs_until_it_is_stopped)
{
    last_call = 3;
    looptimer_repeat(timer, 1);
    event_base_dispatch(base);
    ck_assert_int_eq(calls, 3);
}

TEST(a_repeated_timer_that_is_started_runs_once_more)
{
    looptimer_repeat(timer, 1);
    looptimer_start(timer, 1);
    event_base_dispatch(base);
    ck_assert_int_eq(calls, 1);
}

TEST(a_timer_may_be_started_when_it_runs)
{
    last_call = 3;
    starts_again = true;
    looptimer_start(timer, 0);
    event_base_dispatch(base);
    ck_assert_int_eq(calls, 3);
}

int main(void)
{
    return suite_run(setup, teardown);
}
