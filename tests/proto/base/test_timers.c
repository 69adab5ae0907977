/*
 * test_timers.c - deadlines fire once, and not before their time.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "proto/base/timers.h"
#include "tests/suite.h"

#define N 500

static struct event_base *base;
static struct timer all[N];
static size_t n_fired;
static struct timer *order[N * 10];

static void note(struct timer *t)
{
    ck_assert(!t->is_set); /* it may be set again at once */
    ck_assert_uint_le(t->due_ms, clock_ms());
    order[n_fired++] = t;
}

static void setup(void)
{
    base = event_base_new();
    memset(all, 0, sizeof(all));
    for (int i = 0; i < N; i++) {
        all[i].fire = note;
    }
    n_fired = 0;
}

static void teardown(void)
{
    for (int i = 0; i < N; i++) {
        timer_cancel(&all[i]);
    }
    event_base_free(base);
}

static uint32_t next_random(uint32_t *state)
{
    *state ^= *state << 13;
    *state ^= *state >> 17;
    *state ^= *state << 5;
    return *state;
}

TEST(timers_fire_once_and_not_early)
{
    uint32_t state = 99;
    uint64_t now = clock_ms();

    for (int i = 0; i < N; i++) {
        timer_set(base, &all[i], now + next_random(&state) % 40);
    }
    for (int i = 0; i < N; i += 5) {
        timer_cancel(&all[i]);
    }
    event_base_dispatch(base); /* until no timer is set */
    ck_assert_uint_eq(n_fired, N - N / 5);
}

TEST(timer_with_an_earlier_deadline_fires_first_even_if_set_later)
{
    uint64_t now = clock_ms();

    timer_set(base, &all[0], now + 60000);
    timer_set(base, &all[1], now + 5);
    while (n_fired == 0) {
        event_base_loop(base, EVLOOP_ONCE);
    }
    ck_assert_ptr_eq(order[0], &all[1]);
    ck_assert_uint_eq(clock_ms(), now + 5);
}

TEST(cancelling_the_earliest_timer_does_not_stop_the_next_timer)
{
    uint64_t now = clock_ms();

    timer_set(base, &all[0], now + 2);
    timer_set(base, &all[1], now + 20);
    timer_cancel(&all[0]);
    while (n_fired == 0) {
        event_base_loop(base, EVLOOP_ONCE);
    }
    ck_assert_ptr_eq(order[0], &all[1]);
    ck_assert_uint_eq(clock_ms(), now + 20);
}

static void set_again(struct timer *t)
{
    note(t);
    if (n_fired < 5) {
        timer_set(base, t, clock_ms() + 1);
    }
    if (t == &all[0]) {
        timer_cancel(&all[1]);
    }
}

TEST(timer_may_set_itself_and_cancel_others_when_it_fires)
{
    uint64_t now = clock_ms();

    all[0].fire = all[1].fire = set_again;
    timer_set(base, &all[0], now);
    timer_set(base, &all[1], now + 60000);
    event_base_dispatch(base); /* until no timer is set */
    ck_assert_uint_eq(n_fired, 5);
}

TEST(timer_in_the_past_fires_at_once)
{
    timer_set(base, &all[0], 0);
    event_base_loop(base, EVLOOP_ONCE);
    ck_assert_uint_eq(n_fired, 1);
}

int main(void)
{
    return suite_run(setup, teardown);
}
