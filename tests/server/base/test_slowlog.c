/*
 * test_slowlog.c - the limit on the rate of warnings about slow operations.
 */
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/base.h"
#include "server/base/logger.h"
#include "server/base/slowlog.h"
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

TEST(operations_within_the_interval_are_reported_by_the_next_line)
{
    struct slowlog l = {0};

    logger_set_sink(&(struct log_sink){keep_line, die});
    slowlog_add(&l, 0, 400, "first");
    ck_assert_str_eq(last_line, "first");
    slowlog_add(&l, 1, 900, "second");
    slowlog_add(&l, SLOWLOG_INTERVAL_MS - 1, 500, "third");
    ck_assert_uint_eq(n_lines, 1);
    slowlog_add(&l, SLOWLOG_INTERVAL_MS, 400, "fourth");
    ck_assert_str_eq(
        last_line,
        "fourth (2 similar messages suppressed; the slowest took 900 ms)");
    slowlog_add(&l, (uint64_t)2 * SLOWLOG_INTERVAL_MS, 400, "fifth");
    ck_assert_str_eq(last_line, "fifth");
}

int main(void)
{
    return suite_run(NULL, NULL);
}
