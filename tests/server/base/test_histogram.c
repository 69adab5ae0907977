/*
 * Times in buckets.
 */
#include "server/base/histogram.h"
#include "tests/suite.h"

TEST(a_time_is_counted_in_the_first_bucket_that_holds_it)
{
    static const struct {
        uint64_t us;
        size_t bucket;
    } rows[] = {
        {0, 0},        {1000, 0},     {1001, 1},       {2000, 1},
        {8192000, 13}, {8192001, 14}, {100000000, 14},
    };

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        struct histogram h = {};

        histogram_add(&h, rows[i].us);
        ck_assert_uint_eq(h.buckets[rows[i].bucket], 1);
        ck_assert_uint_eq(h.sum_us, rows[i].us);
    }
}

TEST(fine_buckets_begin_with_a_tenth_of_a_millisecond)
{
    struct histogram h = {.has_fine_buckets = true};

    histogram_add(&h, 100);
    histogram_add(&h, 101);
    ck_assert_uint_eq(h.buckets[0], 1);
    ck_assert_uint_eq(h.buckets[1], 1);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
