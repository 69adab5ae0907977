/* test_log.c - the log in memory, and which part of it is on disk. */
#include "raft/internal.h"

#include <stdlib.h>
#include <string.h>

#include "tests/suite.h"

static struct log l;

static void setup(void)
{
    log_init(&l, 0, 0, 0);
}

static void teardown(void)
{
    log_release(&l);
}

static void append(raft_index index, raft_term term, const char *text)
{
    struct raft_entry e = {
        .index = index,
        .term = term,
        .type = RAFT_ENTRY_COMMAND,
        .size = strlen(text),
        .data = (const uint8_t *)text,
    };

    log_append(&l, &e);
}

/* Terms of the entries 1, 2, ... as digits. */
static void fill(const char *terms)
{
    for (size_t i = 0; terms[i] != '\0'; i++) {
        append(i + 1, (raft_term)(terms[i] - '0'), "data");
    }
}

static struct raft_ready hand_out(void)
{
    struct raft_ready rd = {};

    log_next_batch(&l, 0, &rd);
    return rd;
}

TEST(data_is_copied)
{
    char text[] = "abc";

    append(1, 1, text);
    text[0] = 'x';
    ck_assert_mem_eq(log_at(&l, 1)->data, "abc", 3);
}

TEST(compaction_lets_memory_be_reused)
{
    for (raft_index i = 1; i <= 100000; i++) {
        append(i, 1, "0123456789");
        if (i > 10) {
            (void)log_stable(&l, hand_out().batch);
            log_compact(&l, i - 10);
        }
    }
    ck_assert_uint_eq(log_first_index(&l), 99991);
    ck_assert_uint_eq(log_last_index(&l), 100000);
    ck_assert_uint_eq(log_at(&l, 99995)->index, 99995);
    ck_assert_uint_le(l.capacity, 64);
}

TEST(compaction_keeps_the_term_before_the_first)
{
    fill("1123");
    (void)log_stable(&l, hand_out().batch);
    log_compact(&l, 3);
    ck_assert_uint_eq(log_term(&l, 3), 2);
    ck_assert_uint_eq(log_first_index(&l), 4);
    log_compact(&l, 2); /* nothing to do */
    log_compact(&l, 4);
    ck_assert_uint_eq(log_last_index(&l), 4);
    ck_assert_uint_eq(log_last_term(&l), 3);
    append(5, 3, "next");
    ck_assert_uint_eq(log_at(&l, 5)->term, 3);
}

static const struct {
    raft_index index;
    raft_term term;
    bool is_up_to_date;
    const char *why;
} candidates[] = {
    {4, 3, true, "equal"},
    {5, 3, true, "longer"},
    {3, 3, false, "shorter in the same term"},
    {9, 2, false, "longer, but of an older term"},
    {1, 4, true, "shorter, but of a newer term"},
    {0, 0, false, "empty"},
};

TEST(logs_are_compared_by_last_term_and_then_by_last_index,
     .runs = sizeof(candidates) / sizeof(candidates[0]))
{
    fill("1223");
    ck_assert_msg(
        log_is_up_to_date(&l, candidates[_i].index, candidates[_i].term) ==
            candidates[_i].is_up_to_date,
        "%s", candidates[_i].why);
}

static const struct {
    raft_index from;
    raft_term term;
    raft_index found;
} searches[] = {
    {8, 9, 8}, {8, 5, 8}, {8, 4, 5}, {8, 3, 5},  {8, 2, 3}, {8, 1, 2},
    {8, 0, 0}, {4, 4, 4}, {4, 2, 3}, {99, 5, 8}, {0, 5, 0}, {99, 2, 3},
};

TEST(find_term_skips_whole_terms,
     .runs = sizeof(searches) / sizeof(searches[0]))
{
    fill("11233555");
    ck_assert_uint_eq(log_find_term(&l, searches[_i].from, searches[_i].term),
                      searches[_i].found);
}

TEST(find_term_stops_at_the_compacted_index)
{
    fill("11233555");
    (void)log_stable(&l, hand_out().batch);
    log_compact(&l, 4);
    ck_assert_uint_eq(log_find_term(&l, 8, 2), 4);
    ck_assert_uint_eq(log_find_term(&l, 8, 3), 5);
    ck_assert_uint_eq(log_find_term(&l, 2, 9), 2);
}

TEST(fit_returns_at_least_one_entry)
{
    size_t bytes;

    fill("1111"); /* four bytes each */
    ck_assert_uint_eq(log_fit(&l, 1, 4, 100, 0, &bytes), 1);
    ck_assert_uint_eq(log_fit(&l, 1, 4, 100, 11, &bytes), 2);
    ck_assert_uint_eq(bytes, 8);
    ck_assert_uint_eq(log_fit(&l, 1, 4, 3, 100, &bytes), 3);
    ck_assert_uint_eq(log_fit(&l, 2, 3, 100, 100, &bytes), 2);
    ck_assert_uint_eq(log_fit(&l, 5, 4, 100, 100, &bytes), 0);
}

TEST(batches_make_the_log_stable_in_order)
{
    struct raft_ready a, b;

    fill("11");
    a = hand_out();
    append(3, 1, "x");
    b = hand_out();
    ck_assert_uint_eq(a.n_entries, 2);
    ck_assert_uint_eq(b.n_entries, 1);
    ck_assert_uint_eq(b.batch, a.batch + 1);
    ck_assert_uint_eq(log_batch_of(&l, 2), a.batch);
    ck_assert_uint_eq(log_batch_of(&l, 3), b.batch);
    ck_assert_uint_eq(log_batch_of(&l, 4), b.batch + 1);

    ck_assert(log_stable(&l, a.batch));
    ck_assert_uint_eq(l.stable_index, 2);
    ck_assert_uint_eq(log_batch_of(&l, 2), 0);
    ck_assert(!log_stable(&l, a.batch)); /* a duplicate */
    ck_assert(log_stable(&l, b.batch));
    ck_assert(!log_stable(&l, a.batch)); /* older */
    ck_assert_uint_eq(l.stable_index, 3);
    ck_assert(!log_has_work(&l));
}

TEST(confirmation_includes_all_older_batches)
{
    for (raft_index i = 1; i <= 30; i++) { /* the ring grows while in use */
        append(i, 1, "x");
        (void)hand_out();
        if (i == 5) {
            (void)log_stable(&l, 3);
        }
    }
    ck_assert_uint_eq(l.stable_index, 3);
    ck_assert_uint_eq(log_batch_of(&l, 20), 20);
    (void)log_stable(&l, 29);
    ck_assert_uint_eq(l.stable_index, 29);
    ck_assert_uint_eq(l.n_batches, 1);
}

TEST(B10_log_can_be_truncated_and_appended_to_during_a_disk_write)
{
    struct raft_ready a, b;

    fill("111");
    a = hand_out();
    log_truncate(&l, 2);
    append(2, 2, "new");
    b = hand_out();
    ck_assert_uint_eq(b.truncate_from, 2);
    ck_assert_uint_eq(b.n_entries, 1);
    ck_assert_uint_eq(b.entries[0].term, 2);
    /* The old entry 2 is on disk now, but it has been replaced in memory. */
    (void)log_stable(&l, a.batch);
    ck_assert_uint_eq(l.stable_index, 1);
    ck_assert_uint_eq(log_batch_of(&l, 2), b.batch);
    (void)log_stable(&l, b.batch);
    ck_assert_uint_eq(l.stable_index, 2);
}

TEST(lowest_of_several_truncations_is_submitted)
{
    struct raft_ready rd;

    fill("11111");
    (void)log_stable(&l, hand_out().batch);
    log_truncate(&l, 3);
    ck_assert(log_has_work(&l));
    append(3, 2, "x");
    append(4, 2, "x");
    log_truncate(&l, 4); /* never handed out, so not on disk */
    append(4, 3, "y");
    rd = hand_out();
    ck_assert_uint_eq(rd.truncate_from, 3);
    ck_assert_uint_eq(rd.n_entries, 2);
    ck_assert_uint_eq(rd.entries[0].term, 2);
    ck_assert_uint_eq(rd.entries[1].term, 3);
    ck_assert_uint_eq(hand_out().truncate_from, 0);
    log_truncate(&l, 4);
    log_truncate(&l, 2);
    ck_assert_uint_eq(hand_out().truncate_from, 2);
}

TEST(data_of_a_batch_is_valid_after_truncation)
{
    struct raft_ready rd;

    fill("111");
    rd = hand_out();
    log_truncate(&l, 1);
    append(1, 2, "other");
    (void)hand_out();
    log_truncate(&l, 1);
    /* With the address sanitizer, this reads freed memory if it is wrong. */
    for (size_t i = 0; i < rd.n_entries; i++) {
        ck_assert_mem_eq(rd.entries[i].data, "data", 4);
    }
    ck_assert_uint_eq(l.n_deferred, 4);
    (void)log_stable(&l, rd.batch);
    ck_assert_uint_eq(l.n_deferred, 1); /* batch 2 may still read its own */
    (void)log_stable(&l, rd.batch + 1);
    ck_assert_uint_eq(l.n_deferred, 0);
}

/* ---- restoring from a snapshot ------------------------------------------- */

TEST(restore_keeps_entries_after_a_matching_entry)
{
    fill("11223");
    (void)log_stable(&l, hand_out().batch);
    ck_assert(log_restore(&l, 3, 2, 0));
    ck_assert_uint_eq(log_first_index(&l), 4);
    ck_assert_uint_eq(log_last_index(&l), 5);
    ck_assert_uint_eq(log_term(&l, 3), 2);
    ck_assert_uint_eq(hand_out().n_entries, 2);
}

static const struct {
    raft_index index;
    raft_term term;
    const char *why;
} drops[] = {
    {3, 3, "another entry there"},
    {6, 3, "behind the last"},
    {5, 4, "another last"},
};

TEST(restore_drops_entries_that_may_not_match,
     .runs = sizeof(drops) / sizeof(drops[0]))
{
    fill("11223");
    (void)log_stable(&l, hand_out().batch);
    ck_assert_msg(!log_restore(&l, drops[_i].index, drops[_i].term, 0), "%s",
                  drops[_i].why);
    ck_assert_uint_eq(log_last_index(&l), drops[_i].index);
    ck_assert_uint_eq(log_last_term(&l), drops[_i].term);
    append(drops[_i].index + 1, 5, "next");
    ck_assert_uint_eq(hand_out().entries[0].index, drops[_i].index + 1);
}

TEST(D9_no_entry_is_stable_until_the_restore_is_stable)
{
    uint64_t old, anew;

    fill("112");
    old = hand_out().batch;
    ck_assert(log_restore(&l, 2, 1, 0));
    ck_assert(log_is_restoring(&l));
    ck_assert(log_has_work(&l));
    ck_assert_uint_eq(log_batch_of(&l, 1), old + 1);
    ck_assert_uint_eq(log_batch_of(&l, 2), old + 1);
    ck_assert_uint_eq(log_batch_of(&l, 3), old + 1);
    anew = hand_out().batch;
    ck_assert_uint_eq(log_batch_of(&l, 3), anew);
    (void)log_stable(&l, old); /* of the log that is about to go */
    ck_assert_uint_eq(l.stable_index, 2);
    ck_assert_uint_eq(log_batch_of(&l, 2), anew);
    (void)log_stable(&l, anew);
    ck_assert(!log_is_restoring(&l));
    ck_assert_uint_eq(l.stable_index, 3);
    ck_assert_uint_eq(log_batch_of(&l, 3), 0);
    ck_assert(!log_has_work(&l));
}

TEST(data_of_a_batch_is_valid_after_a_restore)
{
    struct raft_ready rd;

    fill("112");
    rd = hand_out();
    ck_assert(!log_restore(&l, 9, 2, 0));
    ck_assert_mem_eq(rd.entries[2].data, "data", 4);
    (void)log_stable(&l, rd.batch);
}

TEST(restore_replaces_a_pending_truncation)
{
    fill("11223");
    (void)log_stable(&l, hand_out().batch);
    log_truncate(&l, 4);
    ck_assert(!log_restore(&l, 9, 4, 0));
    ck_assert_uint_eq(hand_out().truncate_from, 0);
}

TEST(F8_age_of_unstable_entries_is_the_age_of_the_oldest_batch)
{
    struct raft_ready rd = {};
    uint64_t submitted_at = 0;

    ck_assert(!log_oldest_batch(&l, &submitted_at));
    fill("112");
    log_next_batch(&l, 7, &rd);
    append(4, 2, "x");
    log_next_batch(&l, 9, &rd);
    ck_assert(log_oldest_batch(&l, &submitted_at));
    ck_assert_uint_eq(submitted_at, 7);
    (void)log_stable(&l, 1);
    ck_assert(log_oldest_batch(&l, &submitted_at));
    ck_assert_uint_eq(submitted_at, 9);
    (void)log_stable(&l, 2);
    ck_assert(!log_oldest_batch(&l, &submitted_at));
}

int main(void)
{
    return suite_run(setup, teardown);
}
