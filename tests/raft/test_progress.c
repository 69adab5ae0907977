/*
 * test_progress.c - a follower as its leader sees it.
 */
#include "raft/internal.h"
#include "tests/suite.h"

enum { WINDOW = 3, BYTES = 100 };

static struct progress p;

static void setup(void)
{
    progress_init(&p, 2, 11, WINDOW, 0);
}

static void teardown(void)
{
    progress_release(&p);
}

static void replicate_from(raft_index match)
{
    (void)progress_matched(&p, match);
    ck_assert_int_eq(p.state, RAFT_PROGRESS_REPLICATE);
}

TEST(probe_sends_one_append_at_a_time)
{
    ck_assert(progress_may_send(&p, BYTES));
    progress_sent(&p, 5, 50);
    ck_assert(!progress_may_send(&p, BYTES));
    ck_assert_uint_eq(p.next_index, 11); /* not optimistic */
}

TEST(match_starts_replication)
{
    progress_sent(&p, 5, 50);
    ck_assert(progress_matched(&p, 15));
    ck_assert_int_eq(p.state, RAFT_PROGRESS_REPLICATE);
    ck_assert_uint_eq(p.next_index, 16);
}

TEST(window_is_bounded_by_messages)
{
    replicate_from(10);
    for (int i = 0; i < WINDOW; i++) {
        ck_assert(progress_may_send(&p, BYTES));
        progress_sent(&p, 2, 1);
    }
    ck_assert(!progress_may_send(&p, BYTES));
    ck_assert_uint_eq(p.next_index, 17);
    (void)progress_matched(&p, 13); /* the first, and half of the second */
    ck_assert_uint_eq(p.window_n, 2);
    ck_assert(progress_may_send(&p, BYTES));
    progress_sent(&p, 2, 1); /* wraps around */
    (void)progress_matched(&p, 18);
    ck_assert_uint_eq(p.window_n, 0);
    ck_assert_uint_eq(p.window_bytes, 0);
}

TEST(window_is_bounded_by_bytes)
{
    replicate_from(10);
    progress_sent(&p, 1, BYTES);
    ck_assert(!progress_may_send(&p, BYTES));
    (void)progress_matched(&p, 11);
    ck_assert(progress_may_send(&p, BYTES));
}

TEST(empty_appends_do_not_use_the_window)
{
    replicate_from(10);
    progress_sent(&p, 0, 0);
    ck_assert_uint_eq(p.window_n, 0);
    ck_assert_uint_eq(p.next_index, 11);
}

TEST(B5_match_index_never_falls_and_next_index_stays_above_it)
{
    replicate_from(20);
    ck_assert(!progress_matched(&p, 15));
    ck_assert_uint_eq(p.match_index, 20);
    ck_assert(!progress_matched(&p, 20));
    ck_assert(progress_matched(&p, 30)); /* beyond what we sent */
    ck_assert_uint_eq(p.next_index, 31);
    ck_assert(!progress_rejected(&p, 30, 3)); /* late: it matched since */
    ck_assert_int_eq(p.state, RAFT_PROGRESS_REPLICATE);
    ck_assert(!progress_rejected(&p, 31, 3)); /* never asked */
}

TEST(rejection_starts_a_probe_at_the_hint)
{
    replicate_from(10);
    progress_sent(&p, 5, 10);
    progress_sent(&p, 5, 10);
    ck_assert(progress_rejected(&p, 15, 12));
    ck_assert_int_eq(p.state, RAFT_PROGRESS_PROBE);
    ck_assert_uint_eq(p.next_index, 13);
    ck_assert_uint_eq(p.window_n, 0);
    ck_assert(progress_may_send(&p, BYTES));
    ck_assert(!progress_rejected(&p, 20, 12)); /* of the same loss */
    ck_assert_uint_eq(p.next_index, 13);
}

TEST(hint_below_match_index_is_ignored)
{
    replicate_from(10);
    progress_sent(&p, 5, 10);
    ck_assert(progress_rejected(&p, 14, 3));
    ck_assert_uint_eq(p.next_index, 11);
}

TEST(probe_moves_back_with_each_rejection)
{
    for (raft_index rejected = 10; rejected > 0; rejected--) {
        progress_sent(&p, 1, 1);
        /* With a useless hint, next_index goes back one step at a time. */
        ck_assert(progress_rejected(&p, rejected, rejected));
        ck_assert_uint_eq(p.next_index, rejected);
    }
}

TEST(member_that_needs_a_snapshot_gets_no_appends)
{
    replicate_from(10);
    progress_sent(&p, 5, 10);
    p.empty_append_due = true; /* the append seems to be lost */
    progress_become_snapshot(&p);
    ck_assert(!p.empty_append_due);
    ck_assert(!progress_may_send(&p, BYTES));
    ck_assert_uint_eq(p.window_n, 0);
    ck_assert_uint_eq(p.next_index, 11);
    ck_assert(!progress_rejected(&p, 15, 3)); /* that is why */
    ck_assert(progress_matched(&p, 12));      /* of what was under way */
    ck_assert_int_eq(p.state, RAFT_PROGRESS_SNAPSHOT);
    ck_assert_uint_eq(p.next_index, 13);
    progress_become_probe(&p, 21);
    ck_assert(progress_may_send(&p, BYTES));
}

int main(void)
{
    return suite_run(setup, teardown);
}
