/*
 * test_histogram.c - quantiles of known values.
 */
#include "tests/bench/histogram.h"
#include "tests/suite.h"

#include <stdlib.h>

static struct histogram h;

static void reset(void)
{
    histogram_reset(&h);
}

TEST(empty_histogram_returns_zero)
{
    ck_assert_uint_eq(histogram_quantile(&h, 0.5), 0);
    ck_assert_uint_eq(histogram_quantile(&h, 1), 0);
}

TEST(small_values_are_exact)
{
    for (uint64_t v = 1; v <= 200; v++) {
        histogram_add(&h, v);
    }
    ck_assert_uint_eq(histogram_quantile(&h, 0.5), 100);
    ck_assert_uint_eq(histogram_quantile(&h, 0.99), 198);
    ck_assert_uint_eq(histogram_quantile(&h, 1), 200);
}

TEST(quantile_is_at_most_one_percent_too_high)
{
    for (uint64_t v = 1; v <= 100000; v++) {
        histogram_add(&h, v * 1000);
    }
    for (int percent = 1; percent <= 100; percent++) {
        uint64_t expected = (uint64_t)percent * 1000 * 1000;
        uint64_t reported = histogram_quantile(&h, percent / 100.0);

        ck_assert_uint_ge(reported, expected);
        ck_assert_uint_le(reported, expected + expected / 100);
    }
}

TEST(max_is_exact)
{
    histogram_add(&h, 3);
    histogram_add(&h, 123456789);
    ck_assert_uint_eq(h.max, 123456789);
    ck_assert_uint_eq(histogram_quantile(&h, 0.999), 123456789);
    ck_assert_uint_eq(histogram_quantile(&h, 0.5), 3);
}

TEST(largest_possible_value_is_accepted)
{
    histogram_add(&h, UINT64_MAX);
    histogram_add(&h, 0);
    ck_assert_uint_eq(histogram_quantile(&h, 1), UINT64_MAX);
    ck_assert_uint_eq(histogram_quantile(&h, 0.5), 0);
}

int main(void)
{
    return suite_run(reset, nullptr);
}
