/*
 * test_shares.c - how many leases one address or user may have.
 */
#include "server/state/lease.h"

#include <stdio.h>

#include "proto/base/bytes.h"
#include "tests/suite.h"

#define LIMIT 100
#define GREEDY "10.0.0.7:1000"

static struct leases *leases;
static int64_t next_id;

static void setup(void)
{
    leases = leases_new();
    next_id = 1;
}

static void teardown(void)
{
    leases_free(leases);
}

static size_t grant_all(const char *user, const char *peer)
{
    size_t n = 0;

    while (leases_available(leases, LIMIT, user, peer) > 0) {
        struct lease_claim *claim = leases_claim(leases, 1, user, peer);

        ck_assert_int_eq(lease_grant(leases, next_id, 60, 1), ST_OK);
        lease_claim_assign(claim, next_id++, 0);
        lease_claim_free(claim);
        n++;
    }
    return n;
}

TEST(J5_address_with_many_leases_leaves_some_for_others)
{
    ck_assert_uint_eq(grant_all(nullptr, GREEDY), LIMIT / 2);
    ck_assert_uint_eq(grant_all(nullptr, "10.0.0.7:2000"), 0);
    ck_assert_uint_eq(grant_all(nullptr, "10.0.0.8:1000"), LIMIT / 4);
    ck_assert_uint_ge(grant_all(nullptr, "[2001:db8::1]:1000"), LIMIT / 8);
}

TEST(user_gets_one_share_for_all_its_addresses)
{
    ck_assert_uint_eq(grant_all("anna", "10.0.0.1:1"), LIMIT / 4);
    for (int i = 2; i < 20; i++) {
        char peer[32];

        snprintf(peer, sizeof(peer), "10.0.0.%d:1", i);
        (void)grant_all("anna", peer);
    }
    ck_assert_uint_le(leases_count(leases), LIMIT / 2);
    ck_assert_uint_ge(grant_all("rita", "10.0.0.1:1"), LIMIT / 8);
}

TEST(ended_leases_do_not_count)
{
    (void)grant_all(nullptr, GREEDY);
    for (int64_t id = 1; id <= 20; id++) {
        ck_assert_int_eq(lease_revoke(leases, id), ST_OK);
    }
    ck_assert_uint_eq(grant_all(nullptr, GREEDY), 20);
}

TEST(leases_of_other_members_leave_less_for_all)
{
    while (next_id <= LIMIT / 2) {
        ck_assert_int_eq(lease_grant(leases, next_id++, 60, 1), ST_OK);
    }
    ck_assert_uint_eq(grant_all(nullptr, GREEDY), LIMIT / 4);
}

TEST(claim_counts_until_it_is_freed_or_canceled)
{
    struct lease_claim *claim = leases_claim(leases, 10, nullptr, GREEDY);

    ck_assert_uint_eq(grant_all(nullptr, GREEDY), LIMIT / 2 - 10);
    lease_claim_free(claim);
    ck_assert_uint_eq(leases_available(leases, LIMIT, nullptr, GREEDY), 10);
    claim = leases_claim(leases, 10, nullptr, GREEDY);
    leases_cancel_claims(leases);
    ck_assert_uint_eq(leases_available(leases, LIMIT, nullptr, GREEDY), 10);
    lease_claim_assign(claim, 1, 0);
    lease_claim_free(claim);
}

TEST(lease_keeps_its_client_when_another_one_uses_it)
{
    const char *other = "10.0.0.8:1000";
    struct lease_claim *claim;

    (void)grant_all(nullptr, GREEDY);
    claim = leases_claim(leases, 2, nullptr, other);
    /* A slot counts once, and only if it exists. */
    for (int i = 0; i < 2; i++) {
        lease_claim_assign(claim, 1, 5);
        ck_assert(lease_set_slot(
            leases, &(struct lease_slot){.lease = 1, .slot = 5, .sequence = 5},
            true));
    }
    lease_claim_assign(claim, 1, 0);
    lease_claim_assign(claim, 1, 5);
    lease_claim_free(claim);
    ck_assert_uint_eq(leases_used_by(leases, nullptr, GREEDY), LIMIT / 2);
    ck_assert_uint_eq(leases_used_by(leases, nullptr, other), 1);
    ck_assert_int_eq(lease_revoke(leases, 1), ST_OK);
    ck_assert_uint_eq(leases_used_by(leases, nullptr, other), 0);
}

/* ---- single-use leases --------------------------------------------------- */

#define KEY slice_of_text("k")

static void grant_single_use(int64_t id)
{
    struct lease_claim *claim = leases_claim(leases, 1, nullptr, GREEDY);

    ck_assert_int_eq(lease_grant(leases, id, 60, 1), ST_OK);
    lease_claim_mark_single_use(claim, id);
    lease_claim_free(claim);
}

static void spend(int64_t id)
{
    lease_attach(leases, id, KEY);
    lease_detach(leases, id, KEY);
}

TEST(single_use_lease_is_spent_once_after_its_key_has_left)
{
    grant_single_use(1);
    ck_assert_int_eq(leases_take_spent(leases, 5000), 0);
    spend(1);
    ck_assert_int_eq(leases_take_spent(leases, 4999 + LEASE_SPENT_MS), 0);
    ck_assert_int_eq(leases_take_spent(leases, 5000 + LEASE_SPENT_MS), 1);
    ck_assert_int_eq(leases_take_spent(leases, 5000 + LEASE_SPENT_MS), 0);
}

TEST(lease_that_is_unmarked_or_unused_or_revoked_is_never_spent)
{
    ck_assert_int_eq(lease_grant(leases, 1, 60, 1), ST_OK);
    spend(1);
    grant_single_use(2);
    grant_single_use(3);
    spend(3);
    ck_assert_int_eq(lease_revoke(leases, 3), ST_OK);
    ck_assert_int_eq(lease_grant(leases, 3, 60, 2), ST_OK);
    spend(3);
    ck_assert_int_eq(leases_take_spent(leases, 100000), 0);
}

TEST(single_use_lease_that_gets_another_key_is_kept_until_that_has_left)
{
    grant_single_use(1);
    spend(1);
    spend(1);
    lease_attach(leases, 1, KEY);
    ck_assert_int_eq(leases_take_spent(leases, 100000), 0);
    lease_detach(leases, 1, KEY);
    ck_assert_int_eq(leases_take_spent(leases, 200000), 1);
}

TEST(grant_before_an_installed_snapshot_marks_no_lease)
{
    struct lease_claim *claim = leases_claim(leases, 1, nullptr, GREEDY);

    ck_assert_int_eq(lease_grant(leases, 1, 60, 1), ST_OK);
    leases_cancel_claims(leases);
    lease_claim_mark_single_use(claim, 1);
    lease_claim_free(claim);
    spend(1);
    ck_assert_int_eq(leases_take_spent(leases, 100000), 0);
}

int main(void)
{
    return suite_run(setup, teardown);
}
