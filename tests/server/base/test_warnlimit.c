/*
 * test_warnlimit.c - the limit on the rate of warnings.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/base.h"
#include "server/base/logger.h"
#include "server/base/warnlimit.h"
#include "tests/suite.h"

static char last_line[512];
static unsigned n_lines;

static void keep_line(enum log_level level, const char *text)
{
    ck_assert_int_eq(level, LOG_WARN);
    snprintf(last_line, sizeof(last_line), "%s", text);
    n_lines++;
}

static void die(const char *text)
{
    ck_abort_msg("%s", text);
}

#define COUNT(n) "suppressed " #n " similar warning(s), such as: "

static void setup(void)
{
    logger_set_sink(&(struct log_sink){keep_line, die});
}

TEST(count_and_slowest_warning_are_logged_when_the_interval_ends)
{
    struct warnlimit l = {};

    warnlimit_add(&l, 0, 400, "first");
    ck_assert_str_eq(last_line, "first");
    warnlimit_add(&l, 1, 500, "second");
    warnlimit_add(&l, 2, 900, "third");
    warnlimit_add(&l, 3, 600, "fourth");
    warnlimit_flush(&l, WARNLIMIT_INTERVAL_MS - 1);
    ck_assert_uint_eq(n_lines, 1);
    warnlimit_flush(&l, WARNLIMIT_INTERVAL_MS);
    ck_assert_str_eq(last_line, COUNT(3) "third");
    warnlimit_flush(&l, (uint64_t)2 * WARNLIMIT_INTERVAL_MS);
    ck_assert_uint_eq(n_lines, 2);
    warnlimit_add(&l, (uint64_t)2 * WARNLIMIT_INTERVAL_MS, 400, "fifth");
    ck_assert_str_eq(last_line, "fifth");
}

TEST(constant_flood_causes_one_line_in_each_interval)
{
    struct warnlimit l = {.interval_ms = 100};

    for (uint64_t ms = 0; ms < 1000; ms++) {
        warnlimit_add(&l, ms, 0, "at %" PRIu64, ms);
    }
    ck_assert_uint_eq(n_lines, 10);
    ck_assert_str_eq(last_line, COUNT(100) "at 800");
    warnlimit_flush(&l, WARNLIMIT_AT_EXIT);
    ck_assert_str_eq(last_line, COUNT(100) "at 900");
}

int main(void)
{
    return suite_run(setup, nullptr);
}
