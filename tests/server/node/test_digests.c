/* test_digests.c - which members differ, and which of them must stop. */
#include "server/node/reports/digests.h"

#include <stdlib.h>

#include "tests/suite.h"

static struct digests *d;
static struct raft_server servers[] = {
    {1, RAFT_VOTER}, {2, RAFT_VOTER}, {3, RAFT_VOTER}, {9, RAFT_LEARNER}};
static const struct raft_configuration three = {.servers = servers,
                                                .n_servers = 4};
static raft_index where;

static void setup(void)
{
    d = digests_new();
    where = 0;
}

static void teardown(void)
{
    free(d);
}

/* Our digest of entry i is 100 + i. */
static void apply_to(raft_index first, raft_index last)
{
    for (raft_index i = first; i <= last; i++) {
        digests_applied(d, i, 100 + i);
    }
}

TEST(F11_member_whose_digest_differs_from_a_majority_has_diverged)
{
    apply_to(1, 10);
    digests_received(d, 2, 5, 105);
    digests_received(d, 3, 7, 107);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_AGREES);
    digests_received(d, 2, 6, 1);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_DOUBTFUL);
    ck_assert_uint_eq(where, 6);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_AGREES);
    digests_received(d, 3, 8, 2);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_DIVERGED);
}

TEST(F11_digest_of_a_learner_does_not_count)
{
    apply_to(1, 10);
    digests_received(d, 9, 5, 1);
    digests_received(d, 2, 5, 1);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_DOUBTFUL);
}

TEST(F11_digest_for_a_later_index_is_compared_once_that_index_is_applied)
{
    apply_to(1, 10);
    digests_received(d, 2, 20, 1);
    digests_received(d, 2, 21, 121); /* does not push the first one out */
    digests_received(d, 3, 20, 1);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_AGREES);
    apply_to(11, 19);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_AGREES);
    apply_to(20, 20);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_DIVERGED);
    ck_assert_uint_eq(where, 20);
}

/*
 * Two members diverged and exited in turn, while this member lagged. Each was
 * alone with its state, and both have the correct state by now.
 */
TEST(F11_digest_of_a_disconnected_member_does_not_count)
{
    apply_to(1, 10);
    digests_received(d, 2, 15, 1);
    digests_forget(d, 2);
    digests_received(d, 3, 20, 1);
    apply_to(11, 20);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_DOUBTFUL);
}

TEST(matching_digest_of_a_member_replaces_its_earlier_mismatch)
{
    apply_to(1, 10);
    digests_received(d, 2, 5, 1);
    digests_received(d, 2, 9, 109);
    digests_received(d, 3, 9, 1);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_DOUBTFUL);
}

TEST(digest_for_an_index_without_a_local_digest_is_not_compared)
{
    apply_to(1, 10);
    digests_applied(d, 50, 150); /* a snapshot */
    digests_received(d, 2, 30, 1);
    digests_received(d, 3, 49, 1);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_AGREES);
    apply_to(51, 50000);
    digests_received(d, 2, 60, 1); /* too long ago */
    digests_received(d, 3, 60, 1);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_AGREES);
    digests_received(d, 2, 49000, 1);
    digests_received(d, 3, 49000, 1);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_DIVERGED);
}

/* A member whose disk does not persist gets a new id at each start. */
TEST(F11_digests_are_compared_after_any_number_of_member_changes)
{
    apply_to(1, 10);
    for (raft_id gone = 100; gone < 1100; gone++) {
        digests_received(d, gone, 5, 105);
    }
    digests_received(d, 2, 6, 1);
    digests_received(d, 3, 6, 1);
    ck_assert_int_eq(digests_compare(d, &three, &where), DIGEST_DIVERGED);
}

TEST(F11_own_digest_is_sent_every_second_and_every_thousand_entries)
{
    raft_index index = 0;
    uint64_t digest = 0;

    ck_assert(!digests_due(d, 5000, &index, &digest));
    apply_to(1, 1);
    ck_assert(digests_due(d, 5000, &index, &digest));
    ck_assert_uint_eq(index, 1);
    ck_assert_uint_eq(digest, 101);
    ck_assert(!digests_due(d, 9000, &index, &digest)); /* nothing new */
    apply_to(2, 3);
    ck_assert(digests_due(d, 9000, &index, &digest));
    apply_to(4, 1002);
    ck_assert(!digests_due(d, 9999, &index, &digest));
    apply_to(1003, 1003);
    ck_assert(digests_due(d, 9999, &index, &digest));
    ck_assert_uint_eq(index, 1003);
}

int main(void)
{
    return suite_run(setup, teardown);
}
