/* test_digests.c - which members differ, and which of them must stop. */
#include "server/node/reports/digests.h"

#include "server/node/internal.h"
#include "server/node/reports/table.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

static struct three_nodes *w;
static struct node *node; /* member 1, which receives the digests of the test */
static raft_index diverged_at;

static void on_diverged(void *context, raft_index index)
{
    (void)context;
    diverged_at = index;
}

static void setup(void)
{
    w = three_nodes_new();
    node = w->members[0].node;
    node->env.diverged = on_diverged;
    diverged_at = 0;
}

static void teardown(void)
{
    three_nodes_free(w);
}

static void receive(raft_id from, raft_index index, uint64_t digest)
{
    Pawl__Peer__V1__Report r = PAWL__PEER__V1__REPORT__INIT;

    r.digest_index = index;
    r.digest = digest;
    node_reports_put(node, from, arena_pack(&w->members[0].arena, &r.base));
    node_digests_iteration(node);
}

/* Our digest of entry i is 100 + i. */
static void apply_to(raft_index first, raft_index last)
{
    for (raft_index i = first; i <= last; i++) {
        digests_applied(node->digests, i, 100 + i);
    }
    node_digests_iteration(node);
}

TEST(F11_member_whose_digest_differs_from_a_majority_has_diverged)
{
    apply_to(1, 10);
    receive(2, 5, 105);
    receive(3, 7, 107);
    ck_assert_uint_eq(diverged_at, 0);
    receive(2, 6, 1);
    ck_assert_uint_eq(diverged_at, 0);
    receive(3, 8, 2);
    ck_assert_uint_ne(diverged_at, 0);
}

TEST(F11_member_compares_the_digest_of_an_entry_that_it_has_applied)
{
    (void)three_nodes_elect(w);
    ck_assert_int_eq(
        three_nodes_apply(w, 1, PUT_COMMAND(.key = text_bytes("k"))), ST_OK);
    for (raft_id from = 2; from <= 3; from++) {
        receive(from, applier_index(node->applier),
                applier_digest(node->applier) + 1);
    }
    ck_assert_uint_eq(diverged_at, applier_index(node->applier));
}

TEST(F11_digest_of_a_learner_does_not_count)
{
    three_nodes_isolate(w, 3, true);
    (void)three_nodes_elect(w);
    three_nodes_isolate(w, 3, false);
    three_nodes_make_learner(w, 3);
    apply_to(1, 10);
    receive(3, 5, 1);
    receive(2, 5, 1);
    ck_assert_uint_eq(diverged_at, 0);
}

TEST(F11_digest_for_a_later_index_is_compared_once_that_index_is_applied)
{
    apply_to(1, 10);
    receive(2, 20, 1);
    receive(2, 21, 121); /* does not push the first one out */
    receive(3, 20, 1);
    ck_assert_uint_eq(diverged_at, 0);
    apply_to(11, 19);
    ck_assert_uint_eq(diverged_at, 0);
    apply_to(20, 20);
    ck_assert_uint_eq(diverged_at, 20);
}

/*
 * Two members diverged and exited in turn, while this member lagged. Each was
 * alone with its state, and both have the correct state by now.
 */
TEST(F11_digest_of_a_disconnected_member_does_not_count)
{
    apply_to(1, 10);
    receive(2, 15, 1);
    node_link_lost(node, 2);
    receive(3, 20, 1);
    apply_to(11, 20);
    ck_assert_uint_eq(diverged_at, 0);
}

TEST(matching_digest_of_a_member_replaces_its_earlier_mismatch)
{
    apply_to(1, 10);
    receive(2, 5, 1);
    receive(2, 9, 109);
    receive(3, 9, 1);
    ck_assert_uint_eq(diverged_at, 0);
}

TEST(digest_for_an_index_without_a_local_digest_is_not_compared)
{
    apply_to(1, 10);
    digests_applied(node->digests, 50, 150); /* a snapshot */
    receive(2, 30, 1);
    receive(3, 49, 1);
    ck_assert_uint_eq(diverged_at, 0);
    apply_to(51, 50000);
    receive(2, 60, 1); /* too long ago */
    receive(3, 60, 1);
    ck_assert_uint_eq(diverged_at, 0);
    receive(2, 49000, 1);
    receive(3, 49000, 1);
    ck_assert_uint_ne(diverged_at, 0);
}

TEST(digest_of_an_expired_report_does_not_count)
{
    apply_to(1, 10);
    receive(2, 5, 1);
    node_reports_expire(node, w->now_ms + 4000);
    receive(3, 5, 1);
    ck_assert_uint_eq(diverged_at, 0);
}

/* A member whose disk does not persist gets a new id at each start. */
TEST(expired_report_is_kept_only_for_a_member)
{
    for (raft_id id = 2; id < 1000; id++) {
        receive(id, 0, 0);
    }
    node_reports_expire(node, w->now_ms + 4000);
    ck_assert(node_report_of(node, 2) && node_report_of(node, 3));
    ck_assert_uint_eq(node_report_count(node), 2);
}

static raft_index reported_index_after(unsigned ms)
{
    three_nodes_pass_ms(w, ms);
    return node_current_report(w->members[1].node, 1)->digest_index;
}

TEST(F11_own_digest_is_sent_every_second_and_every_thousand_entries)
{
    (void)three_nodes_elect(w);
    three_nodes_pass_ms(w, 5000);
    apply_to(1, 100);
    ck_assert_uint_eq(reported_index_after(1000), 100);
    apply_to(101, 1100);
    ck_assert_uint_eq(reported_index_after(50), 1100);
    apply_to(1101, 2099);
    ck_assert_uint_eq(reported_index_after(950), 1100);
    ck_assert_uint_eq(reported_index_after(50), 2099);
}

int main(void)
{
    return suite_run(setup, teardown);
}
