/*
 * test_lease.c - the replicated part of leases, and the leader's timer. LEA ids
 * are etcd's rules, and I ids are hazards.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "raft/base.h"
#include "server/state/lease.h"
#include "tests/suite.h"

static struct leases *ls;

static void setup(void)
{
    ls = leases_new();
}

static void teardown(void)
{
    leases_check_timer(ls);
    leases_free(ls);
}

static void grant(int64_t id, int64_t ttl_s)
{
    ck_assert_int_eq(lease_grant(ls, id, ttl_s, 1), ST_OK);
}

/* The number of expired leases. *first gets the id of the first one. */
static size_t expired(uint64_t now_ms, int64_t *first)
{
    int64_t ids[8] = {};
    size_t n = leases_expired(ls, now_ms, ids, 8, SIZE_MAX);

    leases_check_timer(ls);
    *first = ids[0];
    return n;
}

static void check_keys(int64_t id, size_t n, const char *const *expected)
{
    struct slice *keys = mem_alloc(n + 1, sizeof(keys[0]));

    ck_assert_uint_eq(lease_keys_from(ls, id, slice_of_text(""), keys, n + 1),
                      n);
    for (size_t i = 0; i < n; i++) {
        ck_assert(slice_equal(keys[i], slice_of_text(expected[i])));
    }
    free(keys);
}

/* ---- replicated ---------------------------------------------------------- */

TEST(keys_and_ids_are_listed_in_parts)
{
    struct slice keys[2];
    int64_t ids[2];

    grant(-5, 10);
    grant(3, 10);
    grant(4, 10);
    lease_attach(ls, 3, slice_of_text("a"));
    lease_attach(ls, 3, slice_of_text("b"));
    lease_attach(ls, 3, slice_of_text("c"));
    lease_attach(ls, 4, slice_of_text("d"));
    ck_assert_uint_eq(lease_keys_from(ls, 3, slice_of_text(""), keys, 2), 2);
    ck_assert(slice_equal(keys[1], slice_of_text("b")));
    ck_assert_uint_eq(lease_keys_from(ls, 3, slice_of_text("c"), keys, 2), 1);
    ck_assert(slice_equal(keys[0], slice_of_text("c")));
    ck_assert_uint_eq(lease_keys_from(ls, 5, slice_of_text(""), keys, 2), 0);
    ck_assert_uint_eq(leases_ids_from(ls, INT64_MIN, ids, 2), 2);
    ck_assert_int_eq(ids[0], -5);
    ck_assert_int_eq(ids[1], 3);
    ck_assert_uint_eq(leases_ids_from(ls, 4, ids, 2), 1);
    ck_assert_int_eq(ids[0], 4);
}

TEST(LEA1_an_id_in_use_is_rejected)
{
    grant(5, 10);
    ck_assert_int_eq(lease_grant(ls, 5, 20, 1), ST_LEASE_EXIST);
    ck_assert_int_eq(lease_ttl_s(ls, 5), 10);
    ck_assert_int_eq(lease_revoke(ls, 5), ST_OK);
    ck_assert_int_eq(lease_revoke(ls, 5), ST_LEASE_NOT_FOUND);
    grant(5, 20);
    ck_assert_int_eq(lease_ttl_s(ls, 5), 20);
}

TEST(I6_extreme_ids_and_ttls_are_accepted_clamped_or_rejected)
{
    ck_assert_int_eq(lease_grant(ls, 0, 10, 1), ST_LEASE_NOT_FOUND);
    ck_assert_int_eq(lease_grant(ls, 1, LEASE_TTL_MAX_S + 1, 1),
                     ST_LEASE_TTL_TOO_LARGE);
    ck_assert_int_eq(lease_grant(ls, 1, INT64_MAX, 1), ST_LEASE_TTL_TOO_LARGE);
    ck_assert(!lease_exists(ls, 1));
    grant(INT64_MIN, LEASE_TTL_MAX_S);
    grant(INT64_MAX, INT64_MIN);
    grant(-1, 0);
    ck_assert_int_eq(lease_ttl_s(ls, INT64_MAX), 1);
    ck_assert_int_eq(lease_ttl_s(ls, -1), 1);
    lease_attach(ls, INT64_MAX, slice_of_text("a"));
    ck_assert_uint_eq(lease_key_count(ls, INT64_MAX), 1);
    leases_start_clock(ls, UINT64_MAX / 2, 0, 0);
    ck_assert_int_eq(lease_remaining_s(ls, INT64_MIN, UINT64_MAX / 2),
                     LEASE_TTL_MAX_S);
}

TEST(ids_come_in_order_of_value)
{
    static const int64_t ids[] = {INT64_MIN, -7, -1, 1, 2, 300, INT64_MAX};
    size_t n;
    int64_t *listed;

    for (size_t i = ARRAY_LENGTH(ids); i-- > 0;) {
        grant(ids[i], 10);
    }
    listed = leases_ids(ls, &n);
    ck_assert_uint_eq(n, ARRAY_LENGTH(ids));
    ck_assert_uint_eq(n, leases_count(ls));
    for (size_t i = 0; i < n; i++) {
        ck_assert_int_eq(listed[i], ids[i]);
    }
    free(listed);
}

TEST(LEA13_each_lease_lists_its_own_keys_in_byte_order)
{
    static const char *const one[] = {"a", "b", "b\x01", "c"};
    static const char *const other[] = {"b"};

    grant(1, 10);
    grant(2, 10);
    grant(-1, 10);
    lease_attach(ls, 1, slice_of_text("c"));
    lease_attach(ls, 1, slice_of_text("b"));
    lease_attach(ls, 1, slice_of_text("a"));
    lease_attach(ls, 1, slice_of_text("b\x01"));
    lease_attach(ls, 1, slice_of_text("b"));
    lease_attach(ls, 2, slice_of_text("b"));
    lease_attach(ls, 0, slice_of_text("z"));
    check_keys(1, 4, one);
    check_keys(2, 1, other);
    check_keys(-1, 0, nullptr);
    check_keys(99, 0, nullptr);
    lease_detach(ls, 1, slice_of_text("c"));
    lease_detach(ls, 1, slice_of_text("c"));
    lease_detach(ls, 1, slice_of_text("nothing"));
    lease_detach(ls, 0, slice_of_text("a"));
    lease_detach(ls, 99, slice_of_text("a"));
    check_keys(1, 3, one);
    lease_detach(ls, 2, slice_of_text("b"));
    ck_assert_int_eq(lease_revoke(ls, 2), ST_OK);
    check_keys(1, 3, one);
}

TEST(J4_session_without_an_owner_is_open_to_each_user)
{
    ck_assert(!lease_is_session_of_another(ls, 1, 7));
    grant(1, 10);
    lease_set_owner(ls, 1, (struct lease_owner){.wanted_session = true});
    ck_assert(!lease_is_session_of_another(ls, 1, 7));
}

/* ---- timed --------------------------------------------------------------- */

TEST(LEA7_lease_expires_at_its_ttl_and_not_before)
{
    int64_t id;

    grant(1, 10);
    grant(2, 5);
    leases_start_clock(ls, 1000, 0, 0);
    ck_assert_uint_eq(expired(5999, &id), 0);
    ck_assert_uint_eq(expired(6000, &id), 1);
    ck_assert_int_eq(id, 2);
    ck_assert_uint_eq(expired(10999, &id), 0);
    ck_assert_uint_eq(expired(11000, &id), 1);
    ck_assert_int_eq(id, 1);
}

TEST(LEA9_a_new_leader_gives_the_full_ttl_and_more)
{
    int64_t id;

    grant(1, 10);
    leases_start_clock(ls, 0, 1000, 0);
    ck_assert_int_eq(lease_remaining_s(ls, 1, 0), 11);
    ck_assert_uint_eq(expired(10999, &id), 0);
    leases_stop_clock(ls);
    ck_assert_uint_eq(expired(99999, &id), 0);
    leases_start_clock(ls, 20000, 0, 0);
    ck_assert_uint_eq(expired(29999, &id), 0);
    ck_assert_uint_eq(expired(30000, &id), 1);
}

TEST(new_leader_gives_only_the_ttl_to_a_lease_below_the_usual_minimum)
{
    int64_t id;

    grant(1, 1);
    grant(2, 2);
    leases_start_clock(ls, 0, 1000, 0);
    ck_assert_uint_eq(expired(999, &id), 0);
    ck_assert_uint_eq(expired(1000, &id), 1);
    ck_assert_int_eq(id, 1);
    ck_assert_uint_eq(expired(2999, &id), 0);
    ck_assert_uint_eq(expired(3000, &id), 1);
}

TEST(LEA3_renewal_gives_the_full_ttl)
{
    int64_t id;

    grant(1, 10);
    leases_start_clock(ls, 0, 0, 0);
    ck_assert_int_eq(lease_renew(ls, 1, 9000), 10);
    ck_assert_uint_eq(expired(18999, &id), 0);
    ck_assert_uint_eq(expired(19000, &id), 1);
    ck_assert_int_eq(lease_renew(ls, 99, 0), 0);
}

TEST(LEA5_I3_renewal_never_revives_an_expired_lease)
{
    int64_t id;

    grant(1, 10);
    leases_start_clock(ls, 0, 0, 0);
    ck_assert(!lease_has_expired(ls, 1, 9999));
    /* The lease has expired, although that was not reported yet. */
    ck_assert(lease_has_expired(ls, 1, 10000));
    ck_assert_int_eq(lease_renew(ls, 1, 10000), 0);
    ck_assert_uint_eq(expired(10000, &id), 1);
    ck_assert_int_eq(lease_renew(ls, 1, 10001), 0);
    ck_assert_int_eq(lease_remaining_s(ls, 1, 10001), 0);
    ck_assert_int_eq(lease_revoke(ls, 1), ST_OK);
    ck_assert_int_eq(lease_renew(ls, 1, 10002), 0);
    ck_assert_int_eq(lease_remaining_s(ls, 1, 10002), -1);
}

TEST(I3_lease_that_is_granted_again_gets_a_new_ttl)
{
    int64_t id;

    grant(1, 10);
    leases_start_clock(ls, 0, 0, 0);
    ck_assert_uint_eq(expired(10000, &id), 1);
    ck_assert_int_eq(lease_revoke(ls, 1), ST_OK);
    grant(1, 10);
    ck_assert_int_eq(lease_renew(ls, 1, 12000), 10);
    ck_assert_uint_eq(expired(21999, &id), 0);
    ck_assert_uint_eq(expired(22000, &id), 1);
}

TEST(ttl_of_a_new_lease_starts_at_the_next_call_that_passes_the_time)
{
    int64_t id;

    leases_start_clock(ls, 0, 0, 0);
    grant(1, 10);
    ck_assert_int_eq(lease_remaining_s(ls, 1, 123456), 10);
    ck_assert_uint_eq(expired(123456, &id), 0);
    ck_assert_uint_eq(expired(133455, &id), 0);
    ck_assert_uint_eq(expired(133456, &id), 1);
}

TEST(LEA11_remaining_ttl_is_rounded_down)
{
    grant(1, 10);
    ck_assert_int_eq(lease_remaining_s(ls, 1, 0), -1); /* no clock here */
    ck_assert_int_eq(lease_renew(ls, 1, 0), 0);
    leases_start_clock(ls, 0, 0, 0);
    ck_assert_int_eq(lease_remaining_s(ls, 1, 0), 10);
    ck_assert_int_eq(lease_remaining_s(ls, 1, 1), 9);
    ck_assert_int_eq(lease_remaining_s(ls, 1, 9999), 0);
    ck_assert_int_eq(lease_remaining_s(ls, 2, 0), -1);
}

TEST(I2_expired_lease_is_reported_once_unless_it_is_rescheduled)
{
    int64_t id;

    grant(1, 10);
    leases_start_clock(ls, 0, 0, 0);
    lease_expire_again(ls, 1, 5000); /* it was not told of */
    lease_expire_again(ls, 1, 15000);
    ck_assert_uint_eq(expired(9999, &id), 0);
    ck_assert_uint_eq(expired(10000, &id), 1);
    ck_assert_uint_eq(expired(10000, &id), 0);
    ck_assert_uint_eq(expired(9999999, &id), 0);
    lease_expire_again(ls, 1, 20000);
    lease_expire_again(ls, 2, 20000);
    ck_assert_uint_eq(expired(19999, &id), 0);
    ck_assert_uint_eq(expired(20000, &id), 1);
    leases_stop_clock(ls);
    lease_expire_again(ls, 1, 20000);
    ck_assert_uint_eq(expired(20000, &id), 0);
}

/* ---- what a new leader knows --------------------------------------------- */

#define HOUR_MS 3600000

/*
 * Apply the checkpoint that the leader wants in the log. Returns its number of
 * leases.
 */
static size_t apply_checkpoint(uint64_t now_ms)
{
    int64_t id, ids[8];
    uint64_t remaining_ms[8], time_ms = leases_time_now(ls, now_ms);
    size_t n;

    ck_assert_uint_eq(expired(now_ms, &id), 0);
    n = leases_to_log(ls, now_ms, ids, remaining_ms, 8);
    leases_set_time(ls, time_ms);
    for (size_t i = 0; i < n; i++) {
        uint64_t left_ms = remaining_ms[i];

        lease_mark_logged(ls, ids[i]);
        ck_assert(lease_checkpoint_expiry(ls, ids[i],
                                          left_ms > 0 ? time_ms + left_ms : 0));
    }
    return n;
}

TEST(I2_new_leader_starts_from_the_recorded_remaining_time)
{
    int64_t id;

    leases_start_clock(ls, 1000, 0, HOUR_MS);
    grant(1, 100);
    ck_assert_uint_eq(apply_checkpoint(1000), 0);
    ck_assert_uint_eq(apply_checkpoint(5999), 0);
    ck_assert_uint_eq(apply_checkpoint(6000), 1);  /* no keepalive so far */
    ck_assert_uint_eq(apply_checkpoint(41000), 0); /* only the lease time */
    leases_stop_clock(ls);
    leases_start_clock(ls, 7000000, 1000, HOUR_MS); /* another machine's */
    ck_assert_int_eq(lease_remaining_s(ls, 1, 7000000), 61);
    ck_assert_uint_eq(expired(7060999, &id), 0);
    ck_assert_uint_eq(expired(7061000, &id), 1);
}

/* The first keepalive came at once, the others after a third of the TTL. */
TEST(lease_with_regular_keepalives_is_never_recorded)
{
    uint64_t now_ms = 1000;

    leases_start_clock(ls, now_ms, 0, HOUR_MS);
    grant(1, 30);
    for (int i = 0; i < 20; i++) {
        ck_assert_int_eq(lease_renew(ls, 1, now_ms), 30);
        now_ms += 15000;
        ck_assert_uint_eq(apply_checkpoint(now_ms), 0);
        ck_assert(!leases_time_is_old(ls, now_ms));
    }
    ck_assert_uint_eq(apply_checkpoint(now_ms + 5000), 1);
}

TEST(I3_keepalive_of_a_recorded_lease_waits_for_the_log)
{
    int64_t id;

    leases_start_clock(ls, 1000, 0, HOUR_MS);
    grant(1, 100);
    ck_assert_uint_eq(apply_checkpoint(1000), 0);
    ck_assert_uint_eq(apply_checkpoint(6000), 1);
    ck_assert(!leases_have_renewals(ls));
    ck_assert_int_eq(lease_renew(ls, 1, 100999), LEASE_RENEWS_LATER);
    ck_assert_int_eq(lease_renew(ls, 1, 101001), LEASE_RENEWS_LATER);
    ck_assert(leases_have_renewals(ls) && !lease_renewal_is_logged(ls, 1));
    ck_assert(!lease_has_expired(ls, 1, 200000));
    ck_assert_uint_eq(expired(200000, &id), 0); /* not in the meantime */
    ck_assert(lease_is_renewing(ls, 1));
    ck_assert_uint_eq(apply_checkpoint(200000), 1);
    ck_assert(!lease_is_renewing(ls, 1));
    ck_assert_int_eq(lease_renew(ls, 1, 210000), 100);
    leases_stop_clock(ls);
    leases_start_clock(ls, 0, 0, HOUR_MS);
    ck_assert_int_eq(lease_remaining_s(ls, 1, 0), 100);
}

TEST(lease_that_waits_for_a_checkpoint_is_in_it_once_after_a_renewal)
{
    int64_t id;

    grant(1, 100);
    leases_start_clock(ls, 0, 0, 0);
    ck_assert_uint_eq(expired(6000, &id), 0); /* its keepalive is overdue */
    /* No remaining time would mean a renewal. */
    ck_assert_uint_eq(leases_to_log(ls, 100000, &id, &(uint64_t){}, 1), 0);
    ck_assert(lease_checkpoint_expiry(ls, 1, 100000));
    ck_assert_int_eq(lease_renew(ls, 1, 6000), LEASE_RENEWS_LATER);
    ck_assert_uint_eq(apply_checkpoint(6000), 1);
}

/* The checkpoint is proposed, or an earlier leader has committed it. */
TEST(I3_keepalive_waits_for_each_checkpoint_that_a_later_leader_obeys,
     .runs = 2)
{
    int64_t id;

    grant(1, 100);
    leases_start_clock(ls, 0, 0, 0);
    ck_assert_uint_eq(expired(6000, &id), 0);
    if (_i == 0) {
        lease_mark_logged(ls, 1);
    } else {
        leases_stop_clock(ls);
        lease_checkpoint_expiry(ls, 1, 100000);
        leases_start_clock(ls, 0, 0, 0);
    }
    ck_assert_int_eq(lease_renew(ls, 1, 6000), LEASE_RENEWS_LATER);
}

TEST(deposed_leader_keeps_nothing_of_its_timers)
{
    int64_t id;

    grant(1, 100);
    grant(2, 1);
    lease_checkpoint_expiry(ls, 1, 100000);
    leases_start_clock(ls, 0, 0, 0);
    ck_assert_int_eq(lease_renew(ls, 1, 0), LEASE_RENEWS_LATER);
    ck_assert_uint_eq(expired(1000, &id), 1);
    leases_stop_clock(ls);
    ck_assert(!lease_is_renewing(ls, 1) && !lease_renewal_is_logged(ls, 2));
    ck_assert(!lease_has_expired(ls, 2, 1000) && lease_renew(ls, 1, 0) == 0);
    ck_assert_uint_eq(lease_expiry(ls, 2, 1000).ms, 2000);
    leases_start_clock(ls, 0, 0, 0);
    ck_assert_uint_eq(expired(100000, &id), 2);
    leases_stop_clock(ls);
    ck_assert_int_eq(lease_revoke(ls, 1), ST_OK);
    lease_expire_again(ls, 2, 0); /* it must not use the old heap */
}

TEST(I2_lease_time_is_recorded_while_any_expiry_time_is)
{
    int64_t id;

    for (id = 1; id <= 3; id++) {
        grant(id, 100);
    }
    lease_checkpoint_expiry(ls, 1, 100000);
    leases_start_clock(ls, 0, 0, 0);
    ck_assert_uint_eq(expired(20000, &id), 0);
    lease_checkpoint_expiry(ls, 2, 0);
    ck_assert(leases_time_is_old(ls, 20000));
    ck_assert_uint_eq(lease_expiry(ls, 2, 20000).ms, 120000);
    ck_assert_int_eq(lease_revoke(ls, 3), ST_OK); /* it is overdue */
    ck_assert(leases_time_is_old(ls, 20000));
    ck_assert_int_eq(lease_revoke(ls, 1), ST_OK);
    ck_assert(!leases_time_is_old(ls, 20000));
}

/*
 * The client kept the lease alive until the first leader failed. Leaders change
 * ten times within a TTL, each with a grace of a second.
 */
TEST(I2_elections_do_not_make_a_lease_immortal)
{
    uint64_t now_ms = 1000, previous_leader_ms = HOUR_MS;
    int64_t id;
    int terms = 0;

    grant(1, 60);
    do {
        uint64_t end_ms = now_ms + 6000;

        leases_start_clock(ls, now_ms, 1000, previous_leader_ms);
        for (; now_ms < end_ms && lease_exists(ls, 1); now_ms += 50) {
            if (expired(now_ms, &id) > 0) {
                ck_assert_int_eq(lease_revoke(ls, 1), ST_OK);
            } else {
                (void)apply_checkpoint(now_ms);
            }
        }
        leases_stop_clock(ls);
        previous_leader_ms = 6000;
        terms++;
    } while (lease_exists(ls, 1) && terms < 100);
    ck_assert_int_ge(terms, 10);
    ck_assert_int_le(terms, 15);
}

TEST(expired_leases_are_reported_earliest_first_up_to_the_limit)
{
    int64_t ids[3];

    for (int64_t id = 1; id <= 5; id++) {
        grant(id, 20 - id);
    }
    leases_start_clock(ls, 0, 0, 0);
    ck_assert_uint_eq(leases_expired(ls, 60000, ids, 3, SIZE_MAX), 3);
    ck_assert_int_eq(ids[0], 5);
    ck_assert_int_eq(ids[1], 4);
    ck_assert_int_eq(ids[2], 3);
    ck_assert_uint_eq(leases_expired(ls, 60000, ids, 3, SIZE_MAX), 2);
    ck_assert_int_eq(ids[0], 2);
    ck_assert_int_eq(ids[1], 1);
    ck_assert_uint_eq(leases_expired(ls, 60000, ids, 3, SIZE_MAX), 0);
}

#define MODEL 200

TEST(random_expiry_times_agree_with_the_model)
{
    uint64_t end[MODEL + 1] = {}; /* 0: no such lease */
    uint64_t now = 1;
    unsigned missed = 0;
    struct rng g;

    rng_init(&g, 4);
    leases_start_clock(ls, now, 0, 0);
    for (int step = 0; step < 20000; step++) {
        int64_t id = 1 + (int64_t)rng_below(&g, MODEL);
        int64_t ttl = 1 + (int64_t)rng_below(&g, 30);
        int64_t due;

        now += rng_below(&g, 50);
        while (leases_expired(ls, now, &due, 1, SIZE_MAX) > 0) {
            ck_assert_uint_ne(end[due], 0);
            ck_assert_uint_le(end[due], now);
            ck_assert_int_eq(lease_revoke(ls, due), ST_OK);
            end[due] = 0;
        }
        for (int64_t i = 1; i <= MODEL; i++) {
            missed += end[i] != 0 && end[i] <= now;
        }
        if (end[id] == 0) {
            grant(id, ttl);
            end[id] = now + (uint64_t)ttl * 1000;
            ck_assert_int_eq(lease_renew(ls, id, now), ttl);
        } else if (rng_below(&g, 2) == 0) {
            ck_assert_int_eq(lease_revoke(ls, id), ST_OK);
            end[id] = 0;
        } else {
            ttl = lease_renew(ls, id, now);
            end[id] = now + (uint64_t)ttl * 1000;
        }
    }
    ck_assert_uint_eq(missed, 0);
}

int main(void)
{
    return suite_run(setup, teardown);
}
