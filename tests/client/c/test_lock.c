/*
 * test_lock.c - leases, their keepalive, and locks, against a server whose
 * responses the test decides.
 */
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include "client/c/internal.h"
#include "tests/client/fake.h"
#include "tests/suite.h"

static struct fake one, two;
static struct pawl *p;

static void setup(void)
{
    char list[80];
    struct pawl_options o = {.endpoints = list, .endpoints_in_order = true};

    fake_start(&one);
    fake_start(&two);
    snprintf(list, sizeof(list), "%s,%s", one.address, two.address);
    p = pawl_open(&o, nullptr);
    ck_assert_ptr_nonnull(p);
}

static void teardown(void)
{
    pawl_close(p);
    fake_stop(&one);
    fake_stop(&two);
}

/* ---- leases -------------------------------------------------------------- */

TEST(lease_lives_from_grant_to_revoke)
{
    struct pawl_lease_result *granted, *renewed;
    struct pawl_lease_info *info;
    struct pawl_lease_list_result *list;

    ck_assert_int_eq(pawl_lease_grant(p, 60, 0, &granted), PAWL_OK);
    ck_assert_int_eq(granted->lease, 0x77);
    ck_assert_int_eq(granted->ttl_s, 60);
    ck_assert_int_eq(pawl_lease_keepalive(p, 0x77, &renewed), PAWL_OK);
    ck_assert_int_eq(renewed->ttl_s, 60);
    ck_assert_int_eq(pawl_lease_time_to_live(p, 0x77, true, &info), PAWL_OK);
    ck_assert_int_eq(info->ttl_s, 59);
    ck_assert_uint_eq(info->n_keys, 2);
    ck_assert_mem_eq(info->keys[1].data, "\0\xff", 2);
    ck_assert_int_eq(pawl_lease_list(p, &list), PAWL_OK);
    ck_assert_int_eq(list->leases[0], -5);
    ck_assert_int_eq(pawl_lease_revoke(p, 0x77, nullptr), PAWL_OK);
    ck_assert_int_eq(one.revoked, 0x77);
    pawl_free(granted);
    pawl_free(renewed);
    pawl_free(info);
    pawl_free(list);
}

TEST(renewal_of_an_ended_lease_is_not_found)
{
    struct pawl_lease_result *renewed = (struct pawl_lease_result *)&one;

    fake_set_ttl(&one, 0); /* as the wire says it */
    ck_assert_int_eq(pawl_lease_keepalive(p, 1, &renewed), PAWL_NOT_FOUND);
    ck_assert_ptr_null(renewed);
    ck_assert_str_eq(pawl_error(p), status_text(ST_LEASE_NOT_FOUND));
}

TEST(grant_of_a_chosen_id_is_not_retried_if_it_may_be_applied)
{
    fake_respond_with(&one, FAKE_GRANT, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(pawl_lease_grant(p, 60, 7, nullptr), PAWL_MAYBE_APPLIED);
    ck_assert_uint_eq(fake_calls(&two, FAKE_GRANT), 0);
}

TEST(revoke_with_a_lost_response_succeeds)
{
    fake_respond_with(&one, FAKE_REVOKE, FAKE_DROP, GRPC_OK, nullptr);
    fake_respond_with(&two, FAKE_REVOKE, FAKE_FAIL,
                      status_code(ST_LEASE_NOT_FOUND),
                      status_text(ST_LEASE_NOT_FOUND));
    ck_assert_int_eq(pawl_lease_revoke(p, 7, nullptr), PAWL_OK);
    ck_assert_str_eq(pawl_error(p), "");
    fake_respond_with(&two, FAKE_REVOKE, FAKE_FAIL,
                      status_code(ST_LEASE_NOT_FOUND),
                      status_text(ST_LEASE_NOT_FOUND));
    ck_assert_int_eq(pawl_lease_revoke(p, 7, nullptr), PAWL_NOT_FOUND);
}

static enum pawl_status release(void)
{
    return pawl_lock_release(p, pawl_text("n/7"), 17, nullptr);
}

static enum pawl_status end_lease(void)
{
    return pawl_lease_revoke(p, 7, nullptr);
}

static enum pawl_status grant(void)
{
    return pawl_lease_grant(p, 60, 0, nullptr);
}

static const struct {
    enum fake_method method;
    enum pawl_status (*call)(void);
} idempotent[] = {
    {FAKE_RELEASE, release},
    {FAKE_REVOKE, end_lease},
    {FAKE_GRANT, grant},
};

TEST(idempotent_write_without_a_response_is_maybe_applied,
     .runs = ARRAY_LENGTH(idempotent))
{
    enum fake_method m = idempotent[_i].method;

    /*
     * The call must not report "nothing was changed", because the lock may be
     * free now.
     */
    fake_respond_with(&one, m, FAKE_DROP, GRPC_OK, nullptr);
    for (int i = 1; i < FAKE_STEPS; i++) {
        fake_respond_with(&one, m, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
        fake_respond_with(&two, m, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    }
    pawl_set_call_timeout(p, 300);
    ck_assert_int_eq(idempotent[_i].call(), PAWL_MAYBE_APPLIED);
    ck_assert_ptr_nonnull(strstr(pawl_error(p), "maybe applied: "));
    ck_assert_uint_ge(fake_calls(&two, m), 1); /* and it was retried */
}

TEST(write_that_no_server_received_is_not_applied,
     .runs = ARRAY_LENGTH(idempotent))
{
    fake_stop(&one);
    fake_stop(&two);
    pawl_set_call_timeout(p, 100);
    ck_assert_int_eq(idempotent[_i].call(), PAWL_UNAVAILABLE);
    ck_assert_ptr_nonnull(strstr(pawl_error(p), "not applied: "));
    fake_start(&one);
    fake_start(&two);
}

/* ---- the keepalive ------------------------------------------------------- */

static bool fd_is_readable(int fd, int timeout_ms)
{
    struct pollfd poll_fd = {.fd = fd, .events = POLLIN};

    return poll(&poll_fd, 1, timeout_ms) == 1;
}

TEST(lease_is_valid_for_a_ttl_after_the_first_renewal)
{
    struct pawl_keepalive *k;

    fake_set_ttl(&one, 1000);
    k = pawl_keepalive_start(p, 7, 10);
    while (pawl_keepalive_remaining_ms(k) <=
           10000) { /* the test's timeout bounds it */
        ck_assert(!fd_is_readable(pawl_keepalive_fd(k), 1));
    }
    ck_assert_int_eq(pawl_keepalive_status(k), PAWL_OK);
    ck_assert_uint_le(pawl_keepalive_remaining_ms(k), 1000000);
    ck_assert(!fd_is_readable(pawl_keepalive_fd(k), 0));
    pawl_keepalive_stop(k);
    ck_assert_uint_eq(fake_calls(&one, FAKE_RENEW), 1);
    ck_assert_int_eq(one.revoked, 0); /* the lease is the caller's */
}

TEST(keepalive_renews_again_after_a_third_of_the_ttl)
{
    uint64_t start = clock_ms();
    struct pawl_keepalive *k;

    fake_set_ttl(&one, 3);
    k = pawl_keepalive_start(p, 7, 3);
    fake_await_calls(&one, FAKE_RENEW, 2);
    ck_assert_uint_eq(clock_ms() - start, 1000);
    ck_assert_int_eq(pawl_keepalive_status(k), PAWL_OK);
    pawl_keepalive_stop(k);
}

TEST(keepalive_reports_an_ended_lease_as_lost)
{
    struct pawl_keepalive *k;
    char text[PAWL_ERROR_BYTES];

    fake_set_ttl(&one, 0);
    k = pawl_keepalive_start(p, 7, 1000);
    ck_assert(fd_is_readable(pawl_keepalive_fd(k), -1));
    ck_assert_int_eq(pawl_keepalive_status(k), PAWL_LOST);
    ck_assert_uint_eq(pawl_keepalive_remaining_ms(k), 0);
    pawl_keepalive_error(k, text, sizeof(text));
    ck_assert_str_eq(text, status_text(ST_LEASE_NOT_FOUND));
    pawl_keepalive_stop(k);
}

TEST(lease_is_lost_after_a_ttl_without_a_renewal)
{
    uint64_t start = clock_boot_ms();
    struct pawl_keepalive *k;
    char text[PAWL_ERROR_BYTES];

    for (int i = 0; i < FAKE_STEPS; i++) {
        fake_respond_with(&one, FAKE_RENEW, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
        fake_respond_with(&two, FAKE_RENEW, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    }
    k = pawl_keepalive_start(p, 7, 1);
    ck_assert(fd_is_readable(pawl_keepalive_fd(k), -1));
    ck_assert_uint_eq(clock_boot_ms() - start, 500);
    ck_assert_int_eq(pawl_keepalive_status(k), PAWL_LOST);
    pawl_keepalive_error(k, text, sizeof(text));
    ck_assert_str_ne(text, "");
    pawl_keepalive_stop(k);
}

/*
 * While a test holds the gate, the engine blocks at its first read of a clock.
 * CLOCK_BOOTTIME can jump forward, as if the machine had slept.
 */
static pthread_mutex_t gate = PTHREAD_MUTEX_INITIALIZER;
static thread_local bool holds_gate;
static _Atomic time_t forward_s;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t id, struct timespec *ts)
{
    int rv = test_clock_gettime(id, ts);

    if (!holds_gate) {
        pthread_mutex_lock(&gate);
        pthread_mutex_unlock(&gate);
    }
    ts->tv_sec += id == CLOCK_BOOTTIME ? forward_s : 0;
    return rv;
}

TEST(loss_is_reported_in_time_even_if_the_thread_does_not_run)
{
    struct pawl_keepalive *k;
    char text[PAWL_ERROR_BYTES];

    holds_gate = true;
    pthread_mutex_lock(&gate);
    k = pawl_keepalive_start(p, 7, 1);
    ck_assert(fd_is_readable(pawl_keepalive_fd(k), -1));
    ck_assert_int_eq(pawl_keepalive_status(k), PAWL_LOST);
    pawl_keepalive_error(k, text, sizeof(text));
    ck_assert_ptr_nonnull(
        strstr(text, "the lease could not be renewed within its TTL"));
    pthread_mutex_unlock(&gate);
    pawl_keepalive_stop(k);
}

TEST(loss_is_final_even_if_a_late_renewal_succeeds)
{
    struct pawl_keepalive *k;

    fake_set_ttl(&one, 2000);
    fake_respond_with(&one, FAKE_RENEW, FAKE_HELD, GRPC_OK, nullptr);
    k = pawl_keepalive_start(p, 7, 1000);
    fake_await_calls(&one, FAKE_RENEW, 1);
    forward_s = 600;
    fake_let_go(&one);
    ck_assert(fd_is_readable(pawl_keepalive_fd(k), (int)WAIT_TIMEOUT_MS));
    ck_assert_int_eq(pawl_keepalive_status(k), PAWL_LOST);
    pawl_keepalive_stop(k);
}

/* Only CLOCK_BOOTTIME counts the time in which the machine sleeps. */
TEST(I5_lease_is_lost_when_the_machine_sleeps_for_its_ttl)
{
    struct pawl_keepalive *k;

    fake_respond_with(&one, FAKE_RENEW, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    k = pawl_keepalive_start(p, 7, 1000);
    forward_s = 1000;
    ck_assert_int_eq(pawl_keepalive_status(k), PAWL_LOST);
    pawl_keepalive_stop(k);
}

/* The server may have renewed the lease long before its response arrives. */
TEST(I5_ttl_counts_from_when_the_renewal_was_sent)
{
    struct pawl_keepalive *k;

    fake_set_ttl(&one, 2000);
    fake_respond_with(&one, FAKE_RENEW, FAKE_HELD, GRPC_OK, nullptr);
    k = pawl_keepalive_start(p, 7, 1000);
    fake_await_calls(&one, FAKE_RENEW, 1);
    forward_s = 100;
    fake_let_go(&one);
    wait_until(pawl_keepalive_remaining_ms(k) > 1000000, poll(nullptr, 0, 1));
    ck_assert_uint_le(pawl_keepalive_remaining_ms(k), 1900000);
    pawl_keepalive_stop(k);
}

TEST(keepalive_survives_the_loss_of_a_server)
{
    struct pawl_keepalive *k;

    fake_respond_with(&one, FAKE_RENEW, FAKE_DROP, GRPC_OK, nullptr);
    k = pawl_keepalive_start(p, 7, 10);
    while (pawl_keepalive_remaining_ms(k) <= 10000) {
        ck_assert(!fd_is_readable(pawl_keepalive_fd(k), 1));
    }
    ck_assert_uint_eq(fake_calls(&two, FAKE_RENEW), 1);
    pawl_keepalive_stop(k);
}

/* With one endpoint, only a new connection can help. */
static struct pawl *open_single(void)
{
    struct pawl_options o = {.endpoints = one.address};

    return pawl_open(&o, nullptr);
}

TEST(leases_at_an_etcd_are_renewed_one_by_one)
{
    struct pawl_keepalive *k[2];

    fake_stop(&one);
    fake_start_etcd(&one);
    fake_set_ttl(&one, 2000);
    pawl_close(p);
    p = open_single();
    for (int i = 0; i < 2; i++) {
        k[i] = pawl_keepalive_start(p, 7 + i, 1000);
    }
    for (int i = 0; i < 2; i++) {
        wait_until(pawl_keepalive_remaining_ms(k[i]) > 1000000,
                   poll(nullptr, 0, 1));
        pawl_keepalive_stop(k[i]);
    }
    ck_assert_uint_eq(fake_calls(&one, FAKE_RENEW), 2);
}

TEST(keepalive_survives_a_silently_lost_connection)
{
    struct pawl *single = open_single();
    struct pawl_keepalive *k;

    fake_set_ttl(&one, 5);
    k = pawl_keepalive_start(single, 7, 5);
    while (pawl_keepalive_remaining_ms(k) <=
           2500) { /* until it has the answer */
        ck_assert(!fd_is_readable(pawl_keepalive_fd(k), 1));
    }
    ck_assert_uint_eq(fake_lose_silently(&one), 1);
    while (fake_calls(&one, FAKE_RENEW) < 3) {
        ck_assert(!fd_is_readable(pawl_keepalive_fd(k), 10));
    }
    ck_assert_int_eq(pawl_keepalive_status(k), PAWL_OK);
    pawl_keepalive_stop(k);
    pawl_close(single);
}

/* The server accepts the call and answers health checks, but never responds. */
TEST(renewal_without_a_response_is_retried_over_a_new_connection)
{
    struct pawl *single = open_single();

    fake_respond_with(&one, FAKE_RENEW, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    ck_assert_int_eq(pawl_lease_keepalive(single, 7, nullptr), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_RENEW), 2);
    pawl_close(single);
}

TEST(keepalive_stops_during_a_renewal)
{
    struct pawl_keepalive *k;
    uint64_t start = clock_ms();

    fake_respond_with(&one, FAKE_RENEW, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    k = pawl_keepalive_start(p, 7, 1000);
    fake_await_calls(&one, FAKE_RENEW, 1);
    pawl_keepalive_stop(k);
    ck_assert_uint_eq(clock_ms(), start);
}

/* ---- locks --------------------------------------------------------------- */

static void reject(struct fake *f, enum fake_method m, enum status st)
{
    fake_respond_with(f, m, FAKE_FAIL, status_code(st), status_text(st));
}

/* Takes a hold, and releases it. */
static enum pawl_status hold_once(const struct pawl_lock_options *o)
{
    struct pawl_hold *h;
    enum pawl_status st = pawl_lock_hold(p, pawl_text("n"), o, &h);

    ck_assert((st == PAWL_OK) == (h != nullptr));
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
    return st;
}

TEST(hold_has_a_new_lease)
{
    struct pawl_lock_options o = {.ttl_s = 500};
    struct pawl_hold *h;
    char key[64];

    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("n"), &o, &h), PAWL_OK);
    snprintf(key, sizeof(key), "n/%llx", (unsigned long long)h->lock->lease);
    ck_assert_str_eq(h->lock->key.data, key);
    ck_assert_int_eq(h->lock->token, 17);
    ck_assert_int_gt(h->lock->lease, 0);
    ck_assert_int_eq(h->lock->ttl_s, 500);
    ck_assert_uint_eq(fake_calls(&one, FAKE_REVOKE), 0);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
}

TEST(lock_has_a_ttl_of_10_s_and_a_wait_without_an_end_by_default)
{
    struct pawl_waiter *w;
    struct pawl_hold *h;

    pawl_set_call_timeout(p, 100);
    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("n"), nullptr, &h), PAWL_OK);
    ck_assert_int_eq(h->lock->ttl_s, 10);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
    one.held_by_other = true;
    ck_assert_int_eq(pawl_lock_hold_start(p, pawl_text("n"), nullptr, &w),
                     PAWL_OK);
    ck_assert(!fd_is_readable(pawl_waiter_fd(w), 500));
    ck_assert_int_eq(pawl_waiter_finish(p, w, &h), PAWL_TIMEOUT);
}

TEST(J1_repeated_acquire_has_the_same_lease)
{
    fake_respond_with(&one, FAKE_ACQUIRE, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(hold_once(nullptr), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_ACQUIRE), 1);
    ck_assert_uint_eq(fake_calls(&two, FAKE_ACQUIRE), 1);
    ck_assert_int_ne(one.leases[0], 0);
    ck_assert_int_eq(one.leases[0], two.leases[0]);
}

/* In the second run the lease has ended meanwhile. The delay does not count. */
TEST(late_grant_is_trusted_only_after_a_renewal, .runs = 2)
{
    struct pawl_lock_options o = {
        .ttl_s = 1000, .delay_s = 5000, .wait_ms = -1};
    struct pawl_waiter *w;
    struct pawl_hold *h;

    fake_set_ttl(&one, _i == 0 ? 6000 : 0);
    fake_respond_with(&one, FAKE_ACQUIRE, FAKE_HELD, GRPC_OK, nullptr);
    ck_assert_int_eq(pawl_lock_hold_start(p, pawl_text("n"), &o, &w), PAWL_OK);
    fake_await_calls(&one, FAKE_ACQUIRE, 1);
    forward_s = 800;
    fake_let_go(&one);
    ck_assert(pawl_waiter_wait(w, -1));
    ck_assert_int_eq(pawl_waiter_finish(p, w, &h), PAWL_OK);
    ck_assert_uint_gt(pawl_keepalive_remaining_ms(h->keepalive), 500000);
    ck_assert((h->lock->lease == one.leases[0]) == (_i == 0));
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
}

static const enum status transient[] = {
    ST_NO_SPACE, ST_CORRUPT, ST_TOO_MANY_LEASES, ST_CLIENT_LIMIT_EXCEEDED,
    ST_RESPONSE_DROPPED};

TEST(transient_rejection_ends_a_try_but_no_wait,
     .runs = ARRAY_LENGTH(transient))
{
    reject(&one, FAKE_GRANT, transient[_i]);
    ck_assert_int_ne(hold_once(&(struct pawl_lock_options){.try_only = true}),
                     PAWL_OK);
    reject(&one, FAKE_GRANT, transient[_i]);
    reject(&two, FAKE_ACQUIRE, transient[_i]);
    ck_assert_int_eq(hold_once(nullptr), PAWL_OK);
}

TEST(wait_ends_if_the_stream_of_grants_is_denied)
{
    one.held_by_other = true;
    reject(&one, FAKE_SUBSCRIBE, ST_PERMISSION_DENIED);
    ck_assert_int_eq(hold_once(&(struct pawl_lock_options){.wait_ms = -1}),
                     PAWL_DENIED);
}

/* A proxy sends these codes without a name, for example if it has no route. */
static const enum grpc_code of_proxy[] = {
    GRPC_UNIMPLEMENTED, GRPC_PERMISSION_DENIED, GRPC_UNAUTHENTICATED,
    GRPC_NOT_FOUND, GRPC_RESOURCE_EXHAUSTED};

static void fail_twice(enum fake_method m, enum grpc_code code)
{
    fake_respond_with(&one, m, FAKE_FAIL, code, "from a proxy");
    fake_respond_with(&two, m, FAKE_FAIL, code, "from a proxy");
}

TEST(error_without_a_name_ends_no_wait_and_no_watch,
     .runs = ARRAY_LENGTH(of_proxy))
{
    const struct pawl_watch_options o = {.progress = true};
    struct pawl_watch *w;

    fail_twice(FAKE_GRANT, of_proxy[_i]);
    fail_twice(FAKE_ACQUIRE, of_proxy[_i]);
    ck_assert_int_eq(hold_once(nullptr), PAWL_OK);
    fail_twice(FAKE_WATCH, of_proxy[_i]);
    ck_assert_int_eq(pawl_watch_start(p, pawl_text("a"), &o, &w), PAWL_OK);
    ck_assert_int_eq(pawl_watch_next(w, -1, nullptr), PAWL_OK);
    pawl_watch_stop(w);
}

static const struct pawl_lock_options without_effect[] = {
    {.ttl_s = -1},
    {.try_only = true, .wait_ms = 100},
    {.owner = {"ann", 3}},
};

TEST(campaign_with_an_option_that_has_no_effect_is_invalid,
     .runs = ARRAY_LENGTH(without_effect))
{
    struct pawl_lock_options o = without_effect[_i];
    struct pawl_hold *h;

    ck_assert_int_eq(
        pawl_election_hold(p, pawl_text("n"), pawl_text("v"), &o, &h),
        PAWL_INVALID);
    ck_assert_uint_eq(fake_calls(&one, FAKE_ACQUIRE), 0);
}

TEST(lock_with_another_holder_leaves_no_lease)
{
    one.held_by_other = true;
    ck_assert_int_eq(hold_once(&(struct pawl_lock_options){.try_only = true}),
                     PAWL_NOT_ACQUIRED);
    ck_assert_ptr_nonnull(strstr(pawl_error(p), "x/1 (token 9)"));
    ck_assert_int_eq(one.revoked, one.leases[0]);
}

TEST(J2_wait_that_times_out_leaves_no_lease_or_is_maybe_applied)
{
    const struct pawl_lock_options o = {.wait_ms = 1};

    one.held_by_other = true;
    ck_assert_int_eq(hold_once(&o), PAWL_NOT_ACQUIRED);
    ck_assert_str_eq(pawl_error(p), "pawl: timed out waiting for the lock");
    ck_assert_uint_eq(fake_calls(&one, FAKE_ACQUIRE), 1);
    ck_assert_int_eq(one.revoked, one.leases[0]);
    reject(&one, FAKE_REVOKE, ST_PERMISSION_DENIED);
    ck_assert_int_eq(hold_once(&o), PAWL_MAYBE_APPLIED);
}

static void *cancel_after_request(void *fd)
{
    fake_await_calls(&one, FAKE_ACQUIRE, 1);
    eventfd_write(*(int *)fd, 1);
    return nullptr;
}

/* The descriptor is 0, as in a daemon that has closed its standard input. */
TEST(cancelled_wait_revokes_its_lease)
{
    int fd = dup2(eventfd(0, EFD_CLOEXEC), 0);
    struct pawl_lock_options o = {.wait_ms = -1, .cancel_fd = &fd};
    pthread_t thread;

    fake_respond_with(&one, FAKE_ACQUIRE, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    pthread_create(&thread, nullptr, cancel_after_request, &fd);
    ck_assert_int_eq(hold_once(&o), PAWL_TIMEOUT);
    ck_assert_str_eq(pawl_error(p), "interrupted");
    pthread_join(thread, nullptr);
    ck_assert_uint_eq(fake_calls(&one, FAKE_REVOKE), 1);
}

TEST(lease_that_ended_in_the_queue_is_replaced)
{
    reject(&one, FAKE_ACQUIRE, ST_LOCK_LOST);
    ck_assert_int_eq(hold_once(nullptr), PAWL_OK);
    ck_assert_int_ne(one.leases[0], one.leases[1]);
}

TEST(lease_that_ended_before_the_acquire_is_replaced)
{
    reject(&one, FAKE_ACQUIRE, ST_LEASE_NOT_FOUND);
    ck_assert_int_eq(hold_once(nullptr), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_GRANT), 2);
    ck_assert_int_ne(one.leases[0], one.leases[1]);
}

TEST(release_of_a_hold_does_not_claim_that_the_lock_is_still_held)
{
    struct pawl_hold *hold;

    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("n"), nullptr, &hold),
                     PAWL_OK);
    fake_respond_with(&one, FAKE_REVOKE, FAKE_FAIL, GRPC_PERMISSION_DENIED,
                      status_text(ST_PERMISSION_DENIED));
    ck_assert_int_eq(pawl_hold_release(p, hold), PAWL_MAYBE_APPLIED);
    ck_assert_ptr_nonnull(strstr(pawl_error(p), "the lock was released"));
}

TEST(lock_is_released_and_checked_by_its_token)
{
    struct pawl_release_result *released;
    struct pawl_check_result *check;

    ck_assert_int_eq(pawl_lock_check(p, pawl_text("n"), 17, &check), PAWL_OK);
    ck_assert(check->held);
    ck_assert_str_eq(check->holder.data, "n/1");
    ck_assert_int_eq(check->waiters, 2);
    pawl_free(check);
    ck_assert_int_eq(pawl_lock_check(p, pawl_text("n"), 16, &check), PAWL_OK);
    ck_assert(!check->held);
    pawl_free(check);
    ck_assert_int_eq(pawl_lock_release(p, pawl_text("n/1"), 17, &released),
                     PAWL_OK);
    ck_assert(released->released);
    pawl_free(released);
}

/* ---- other jobs of the engine -------------------------------------------- */

TEST(watches_do_not_use_up_the_streams_for_renewals)
{
    struct pawl_watch *w[FAKE_STREAMS];
    struct pawl_keepalive *k;

    for (int i = 0; i < FAKE_STREAMS; i++) {
        ck_assert_int_eq(pawl_watch_start(p, pawl_text("a"), nullptr, &w[i]),
                         PAWL_OK);
    }
    fake_await_calls(&one, FAKE_WATCH, FAKE_STREAMS);
    k = pawl_keepalive_start(p, 7, 100000);
    wait_until(fake_calls(&one, FAKE_RENEW) > 0, poll(nullptr, 0, 1));
    pawl_keepalive_stop(k);
    for (int i = 0; i < FAKE_STREAMS; i++) {
        pawl_watch_stop(w[i]);
    }
}

/* The fake server does not store the key, so it is put back again and again. */
TEST(registration_ends_if_its_key_may_not_be_put_back)
{
    struct pawl_registration *r;
    char text[PAWL_ERROR_BYTES];

    ck_assert_int_eq(pawl_register(p, pawl_text("a"), pawl_text("1"), 0, &r),
                     PAWL_OK);
    reject(&one, FAKE_TXN, ST_PERMISSION_DENIED);
    wait_until(fake_calls(&one, FAKE_REVOKE) > 0, poll(nullptr, 0, 1));
    pawl_registration_error(r, text, sizeof(text));
    ck_assert_str_eq(text, status_text(ST_PERMISSION_DENIED));
    ck_assert_int_eq(pawl_registration_close(p, r), PAWL_OK);
}

TEST(watch_with_large_unread_keys_is_not_current_without_a_stream)
{
    const struct pawl_watch_options o = {.current_keys = true};
    struct pawl_watch *w;

    one.has_pair = true;
    one.value_zeros = 3 << 20;
    ck_assert_int_eq(pawl_watch_start(p, pawl_text("a"), &o, &w), PAWL_OK);
    ck_assert(fd_is_readable(pawl_watch_fd(w), -1));
    wait_until(fake_calls(&one, FAKE_WATCH) > 0 || !pawl_watch_is_current(w),
               poll(nullptr, 0, 1));
    pawl_watch_stop(w);
}

TEST(watch_without_a_recent_message_is_not_current)
{
    const struct pawl_watch_options o = {.progress = true};
    struct pawl_watch *w;

    ck_assert_int_eq(pawl_watch_start(p, pawl_text("a"), &o, &w), PAWL_OK);
    ck_assert_int_eq(pawl_watch_next(w, -1, nullptr), PAWL_OK);
    ck_assert(pawl_watch_is_current(w));
    forward_s = IDLE_TIMEOUT_MS / 1000;
    ck_assert(!pawl_watch_is_current(w));
    pawl_watch_stop(w);
}

int main(void)
{
    return suite_run(setup, teardown);
}
