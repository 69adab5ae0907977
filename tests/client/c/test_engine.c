/*
 * test_engine.c - the lifetime of an engine, its streams, and its writes. The
 * clock moves only when a test moves it, and random numbers are constant.
 */
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>

#include "client/c/internal.h"
#include "client/c/keepalive.h"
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

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
ssize_t getrandom(void *data, size_t size, unsigned flags)
{
    (void)flags;
    memset(data, 0x5a, size);
    return (ssize_t)size;
}

static void open_at(const char *endpoints)
{
    pawl_close(p);
    p = pawl_open(&(struct pawl_options){.endpoints = endpoints,
                                         .endpoints_in_order = true},
                  nullptr);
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
    p = nullptr;
    fake_stop(&one);
    fake_stop(&two);
}

static struct pawl_hold *hold(void)
{
    struct pawl_hold *h;

    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("n"), nullptr, &h), PAWL_OK);
    return h;
}

static void hold_once(void)
{
    ck_assert_int_eq(pawl_hold_release(p, hold()), PAWL_OK);
}

TEST(failed_comparison_of_the_endpoints_is_retried)
{
    struct pawl_hold *h;
    char list[80];

    snprintf(list, sizeof(list), "%s,%s", one.address, two.address);
    open_at(list);
    two.cluster_id = 0xb;
    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("n"), nullptr, &h),
                     PAWL_CLUSTER_ID_MISMATCH);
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

/* Copies of a process can get the same random numbers, as these engines do. */
TEST(engines_with_the_same_random_numbers_choose_different_blocks)
{
    hold_once();
    open_at(one.address);
    now_ms++;
    hold_once();
    ck_assert_int_ne(one.leases[0] >> LEASE_COUNTER_BITS,
                     one.leases[1] >> LEASE_COUNTER_BITS);
}

/* After each step, round_trip() lets the engine and the server run. */
static void pass_time(uint64_t ms, void (*round_trip)(void))
{
    for (; ms > 0; ms -= STEP_MS) {
        now_ms += STEP_MS;
        round_trip();
    }
}

static struct pawl_watch *watch(struct pawl_watch_options o)
{
    struct pawl_watch *w;

    ck_assert_int_eq(pawl_watch_start(p, pawl_text("a"), &o, &w), PAWL_OK);
    return w;
}

static void read_keys(void)
{
    struct pawl_watch *w =
        watch((struct pawl_watch_options){.current_keys = true});

    ck_assert_int_eq(pawl_watch_next(w, -1, nullptr), PAWL_OK);
    pawl_watch_stop(w);
}

/* Each stream gets one progress notification. Pings get responses. */
TEST(watch_without_a_first_heartbeat_is_reopened_except_at_an_etcd, .runs = 2)
{
    struct fake *f = _i == 0 ? &one : &two;
    struct pawl_watch *w;

    f->confirms_watches = true;
    open_at(f->address);
    w = watch((struct pawl_watch_options){.progress = true});
    ck_assert_int_eq(pawl_watch_next(w, -1, nullptr), PAWL_OK);
    pass_time(7000, read_keys);
    ck_assert_int_eq(pawl_watch_next(w, 0, nullptr),
                     f->is_etcd ? PAWL_TIMEOUT : PAWL_OK);
    pawl_watch_stop(w);
}

TEST(watch_goes_on_in_a_new_stream_after_an_event_without_a_key)
{
    struct pawl_watch_result *r;
    struct pawl_watch *w;

    one.confirms_watches = true;
    one.garbles_watch = true;
    w = watch((struct pawl_watch_options){.progress = true});
    fake_await_calls(&one, FAKE_WATCH, 1);
    while (pawl_watch_next(w, 0, &r) == PAWL_TIMEOUT) {
        pass_time(STEP_MS, read_keys);
    }
    ck_assert_ptr_nonnull(r);
    ck_assert_uint_eq(r->n_events, 0); /* the progress of the second stream */
    pawl_free(r);
    pawl_watch_stop(w);
}

/* An overflow fails this test in the build with sanitizers. */
TEST(extreme_revisions_cause_no_overflow_in_a_watch, .runs = 2)
{
    struct pawl_watch_result *r;
    struct pawl_watch *w;

    one.confirms_watches = true;
    one.watch_revision = _i == 0 ? INT64_MAX : INT64_MIN;
    w = watch((struct pawl_watch_options){.progress = true});
    for (int i = 0; i < 2; i++) { /* the event, and then the progress */
        ck_assert_int_eq(pawl_watch_next(w, -1, &r), PAWL_OK);
        ck_assert_int_eq(r->header.revision, one.watch_revision);
        pawl_free(r);
    }
    pawl_watch_stop(w);
}

TEST(other_input_does_not_hide_that_a_stream_is_idle)
{
    struct pawl_hold *h = hold();

    one.has_pair = true;
    one.value_zeros = 100000;
    pass_time(7000, read_keys);
    ck_assert_uint_eq(fake_calls(&one, FAKE_SUBSCRIBE), 2);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
}

/* Each stream gets one message, and the next stream follows after 6 s. */
TEST(lock_is_lost_unless_the_subscription_completes_its_list, .runs = 2)
{
    char text[PAWL_ERROR_BYTES];
    struct pawl_hold *h;

    one.lists_locks = _i == 1;
    h = hold();
    fake_set_ttl(&one, h->lock->ttl_s);
    pass_time(15900, read_keys);
    ck_assert_int_eq(pawl_keepalive_status(h->keepalive), PAWL_OK);
    pass_time(100, read_keys);
    pawl_keepalive_error(h->keepalive, text, sizeof(text));
    ck_assert_int_eq(strstr(text, "recently confirmed") == nullptr,
                     one.lists_locks);
    pass_time(1000, read_keys);
    ck_assert_int_eq(pawl_hold_release(p, h),
                     one.lists_locks ? PAWL_OK : PAWL_LOST);
}

TEST(watch_whose_stream_does_not_begin_is_stale_despite_a_long_timeout)
{
    struct pawl_watch *w;

    pawl_set_call_timeout(p, 600000);
    fake_respond_with(&one, FAKE_WATCH, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    fake_respond_with(&one, FAKE_WATCH, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    w = watch((struct pawl_watch_options){.current_keys = true});
    fake_await_calls(&one, FAKE_WATCH, 1);
    pass_time(7000, hold_once);
    ck_assert(!pawl_watch_is_current(w));
    pawl_watch_stop(w);
}

TEST(watch_beyond_the_limit_of_streams_fails_alone, .runs = 2)
{
    struct pawl_watch *w[FAKE_STREAMS], *extra;
    char text[PAWL_ERROR_BYTES];

    pawl_set_call_timeout(p, 3000);
    for (int i = 0; i < FAKE_STREAMS; i++) {
        w[i] = watch((struct pawl_watch_options){.progress = true});
        ck_assert_int_eq(pawl_watch_next(w[i], -1, nullptr), PAWL_OK);
    }
    extra = watch((struct pawl_watch_options){.current_keys = _i == 1});
    pass_time(4000, hold_once);
    ck_assert_uint_eq(fake_calls(&one, FAKE_WATCH), FAKE_STREAMS);
    ck_assert_int_eq(pawl_watch_next(extra, 0, nullptr), PAWL_UNAVAILABLE);
    pawl_watch_error(extra, text, sizeof(text));
    ck_assert_ptr_nonnull(strstr(text, "limit on concurrent streams"));
    pawl_watch_stop(extra);
    for (int i = 0; i < FAKE_STREAMS; i++) {
        pawl_watch_stop(w[i]);
    }
}

/* The fake server does not store the key, so the registration puts it back. */
TEST(J1_each_write_of_a_registration_has_one_sequence)
{
    struct pawl_registration *r;
    char list[80];

    snprintf(list, sizeof(list), "%s,%s", two.address, one.address);
    open_at(list);
    fake_respond_with(&two, FAKE_TXN, FAKE_DROP, GRPC_OK, nullptr);
    fake_respond_with(&one, FAKE_TXN, FAKE_RESPOND, GRPC_OK, nullptr);
    fake_respond_with(&one, FAKE_TXN, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    ck_assert_int_eq(pawl_register(p, pawl_text("a"), pawl_text("1"), 0, &r),
                     PAWL_OK);
    fake_await_calls(&one, FAKE_TXN, 2);
    ck_assert_uint_eq(fake_calls(&two, FAKE_TXN), 1);
    ck_assert_str_eq(two.sequences, "g/64 ");
    ck_assert_str_eq(one.sequences, "g/64 g/128 ");
    ck_assert_int_eq(pawl_registration_close(p, r), PAWL_OK);
}

int main(void)
{
    return suite_run(setup, teardown);
}
