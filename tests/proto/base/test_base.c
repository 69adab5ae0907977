/*
 * test_base.c - memory, slices, buffers, clocks.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "tests/suite.h"

static struct slice text_of(const char *s)
{
    return (struct slice){(const uint8_t *)s, strlen(s)};
}

TEST(slices_have_the_order_of_keys)
{
    static const char *const rows[] = {"",   "a",    "aa",   "ab",  "b",
                                       "ba", "\x7f", "\x80", "\xff"};

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        for (size_t j = 0; j < ARRAY_LENGTH(rows); j++) {
            int order = slice_compare(text_of(rows[i]), text_of(rows[j]));

            ck_assert_int_eq(order < 0, i < j);
            ck_assert_int_eq(order > 0, i > j);
            ck_assert_int_eq(slice_equal(text_of(rows[i]), text_of(rows[j])),
                             i == j);
        }
    }
}

TEST(slice_comparison_includes_zero_bytes)
{
    struct slice a = {(const uint8_t *)"a\0b", 3};
    struct slice b = {(const uint8_t *)"a\0c", 3};

    ck_assert_int_lt(slice_compare(a, b), 0);
    ck_assert(!slice_equal(a, b));
    ck_assert(slice_equal((struct slice){nullptr, 0}, text_of("")));
}

TEST(buffer_is_a_queue_of_bytes)
{
    struct buffer b = {};
    uint8_t next_in = 0, next_out = 0;
    size_t in = 0, out = 0;

    for (int i = 1; i < 2000; i++) {
        for (int j = 0; j < i % 97; j++) {
            buffer_append(&b, &next_in, 1);
            next_in++;
            in++;
        }
        for (size_t n = b.size / 2; n > 0; n--) {
            ck_assert_uint_eq(b.data[0], next_out++);
            buffer_consume(&b, 1);
            out++;
        }
        ck_assert_uint_eq(b.size, in - out);
    }
    buffer_consume(&b, b.size);
    ck_assert_uint_eq(b.size, 0);
    buffer_release(&b);
    ck_assert_ptr_null(b.data);
}

TEST(empty_input_may_be_null)
{
    struct buffer b = {};

    buffer_append(&b, nullptr, 0);
    buffer_consume(&b, 0);
    ck_assert_uint_eq(b.size, 0);
    buffer_reserve(&b, 1 << 20);
    ck_assert_uint_ge(b.capacity, 1 << 20);
    buffer_release(&b);
}

TEST(memory_is_zeroed_and_never_null)
{
    unsigned char *p = mem_alloc(1000, 3);

    for (int i = 0; i < 3000; i++) {
        ck_assert_uint_eq(p[i], 0);
    }
    p = mem_realloc(p, 4000, 3);
    ck_assert_ptr_nonnull(p);
    free(p);
    p = mem_alloc(0, 0);
    ck_assert_ptr_nonnull(p);
    free(p);
}

TEST(strings_are_copied)
{
    char *s = mem_strdup("abc");

    ck_assert_str_eq(s, "abc");
    free(s);
    s = mem_printf("%d-%s", 7, "x");
    ck_assert_str_eq(s, "7-x");
    free(s);
}

TEST(clocks_count_in_their_units)
{
    uint64_t start_us = clock_us();

    test_clock_advance(1234);
    ck_assert_uint_eq(clock_us(), start_us + 1234000);
    ck_assert_uint_eq(clock_ms(), clock_us() / 1000);
}

TEST(random_numbers_differ)
{
    ck_assert_uint_ne(random_u64(), random_u64());
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
