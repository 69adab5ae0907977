/*
 * test_leaseshares.c - how many leases one address or user may have.
 */
#include "server/api/leaseshares.h"

#include <check.h>
#include <stdio.h>

#include "tests/suite.h"

#define MAX 100
#define FROM(peer, user) ((struct lease_client){peer, user})
#define GREEDY FROM("10.0.0.7:1000", NULL)
#define OTHER FROM("10.0.0.8:1000", NULL)

static struct leases *leases;
static struct lease_shares *shares;
static int64_t next_id;

static void setup(void)
{
    leases = leases_new();
    shares = lease_shares_new(MAX);
    next_id = 1;
}

static void teardown(void)
{
    lease_shares_free(shares);
    leases_free(leases);
}

static size_t grant_all(struct lease_client client, uint64_t now_ms)
{
    size_t n = 0;

    while (lease_shares_allow(shares, leases, client, now_ms)) {
        ck_assert_int_eq(lease_grant(leases, next_id, 60, 1), ST_OK);
        lease_shares_add(shares, leases, client, next_id++);
        n++;
    }
    return n;
}

START_TEST(J5_address_with_many_leases_leaves_some_for_others)
{
    ck_assert_uint_eq(grant_all(GREEDY, 5000), MAX / 2);
    ck_assert(
        !lease_shares_allow(shares, leases, FROM("10.0.0.7:2000", NULL), 5000));
    ck_assert_uint_eq(grant_all(OTHER, 5000), MAX / 4);
    ck_assert_uint_ge(grant_all(FROM("[2001:db8::1]:1000", NULL), 5000),
                      MAX / 8);
}
END_TEST

START_TEST(user_gets_one_share_for_all_its_addresses)
{
    ck_assert_uint_eq(grant_all(FROM("10.0.0.1:1", "anna"), 5000), MAX / 4);
    for (int i = 2; i < 20; i++) {
        char peer[32];

        snprintf(peer, sizeof(peer), "10.0.0.%d:1", i);
        (void)grant_all(FROM(peer, "anna"), 5000);
    }
    ck_assert_uint_eq(leases_count(leases), MAX / 2);
    ck_assert_uint_ge(grant_all(FROM("10.0.0.1:1", "rita"), 5000), MAX / 8);
}
END_TEST

START_TEST(ended_leases_do_not_count)
{
    (void)grant_all(GREEDY, 5000);
    for (int64_t id = 1; id <= 20; id++) {
        ck_assert_int_eq(lease_revoke(leases, id), ST_OK);
    }
    ck_assert_uint_eq(grant_all(GREEDY, 7000), 20);
}
END_TEST

START_TEST(lease_that_is_granted_again_counts_once)
{
    for (int i = 0; i < 10 * MAX; i++) {
        ck_assert(lease_shares_allow(shares, leases, GREEDY,
                                     5000 + (uint64_t)i * 1000));
        ck_assert_int_eq(lease_grant(leases, 1, 60, 1), ST_OK);
        lease_shares_add(shares, leases, GREEDY, 1);
        if (i < 10 * MAX - 1) {
            ck_assert_int_eq(lease_revoke(leases, 1), ST_OK);
        }
    }
    next_id = 2;
    ck_assert_uint_ge(grant_all(GREEDY, 5000000), MAX / 2 - 1);
}
END_TEST

START_TEST(snapshot_may_replace_the_leases)
{
    (void)grant_all(GREEDY, 5000);
    leases_free(leases);
    leases = leases_new();
    ck_assert_uint_eq(grant_all(GREEDY, 7000), MAX / 2);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("lease shares");
    TCase *tc = tcase_create("lease shares");

    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, J5_address_with_many_leases_leaves_some_for_others);
    tcase_add_test(tc, user_gets_one_share_for_all_its_addresses);
    tcase_add_test(tc, ended_leases_do_not_count);
    tcase_add_test(tc, lease_that_is_granted_again_counts_once);
    tcase_add_test(tc, snapshot_may_replace_the_leases);
    suite_add_tcase(s, tc);
    return suite_main(s);
}
