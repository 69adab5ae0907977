/*
 * test_logger.c - logging does not block when standard error is not read.
 *
 */
#include <fcntl.h>
#include <setjmp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/logger.h"
#include "tests/suite.h"

#define LINES 20000

/* Standard error goes to a pipe; returns the end that reads. */
static int take_over_stderr(void)
{
    int ends[2];

    ck_assert_int_eq(pipe(ends), 0);
    ck_assert_int_eq(dup2(ends[1], STDERR_FILENO), STDERR_FILENO);
    close(ends[1]);
    return ends[0];
}

/*
 * The lines must arrive whole and in order. Together with the lines reported as
 * lost, they must add up to all lines.
 */
static void check_lines(int fd)
{
    FILE *f = fdopen(fd, "r");
    unsigned long next = 0;
    char line[256];

    ck_assert_ptr_nonnull(f);
    while (next < LINES && fgets(line, sizeof(line), f) != nullptr) {
        char *number = strstr(line, "line ");

        if (strstr(line, "lines were dropped") != nullptr) {
            next += strtoul(strstr(line, "warn") + 4, nullptr, 10);
            continue;
        }
        ck_assert_ptr_nonnull(number);
        ck_assert_uint_eq(strtoul(number + 5, nullptr, 10), next);
        next++;
    }
    ck_assert_uint_eq(next, LINES);
    ck_assert_int_eq(fclose(f), 0);
}

TEST(unread_log_lines_do_not_block)
{
    int fd = take_over_stderr();
    uint64_t start_ms;

    logger_start();
    for (int i = 0; i < LINES - 1; i++) { /* a pipe takes a thousand */
        log_line(LOG_INFO, "line %d %060d", i, 0);
    }
    start_ms = clock_ms();
    logger_flush(); /* gives up after a second */
    ck_assert_uint_ge(clock_ms() - start_ms, 900);
    start_ms = clock_ms();
    /* Standard error is read again, so there is space for the last line. */
    ck_assert_int_eq(fcntl(fd, F_SETPIPE_SZ, 1 << 20) > 0, 1);
    logger_flush();
    log_line(LOG_INFO, "line %d", LINES - 1);
    logger_flush();
    ck_assert_uint_lt(clock_ms() - start_ms, 900);
    check_lines(fd);
}

/* Run say() in a child, and read its standard error to the end. */
static int run_and_read(void (*say)(void), char *text, size_t size)
{
    int fd = take_over_stderr(), status;
    size_t n = 0;
    ssize_t got;
    pid_t pid = fork();

    ck_assert_int_ge(pid, 0);
    if (pid == 0) {
        logger_start();
        say();
        exit(0);
    }
    close(STDERR_FILENO); /* so that the child's is the last */
    while ((got = read(fd, text + n, size - 1 - n)) > 0) {
        n += (size_t)got;
    }
    text[n] = '\0';
    close(fd);
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static void die(void)
{
    log_line(LOG_INFO, "before");
    log_die("the end");
}

static void leave(void)
{
    log_line(LOG_INFO, "before");
    log_line(LOG_INFO, "the end");
}

TEST(last_line_of_log_die_is_written, .runs = 2)
{
    char text[1024];
    int status = run_and_read(_i == 0 ? die : leave, text, sizeof(text));

    ck_assert_int_eq(status, _i == 0);
    ck_assert_ptr_nonnull(strstr(text, "before\n"));
    ck_assert_ptr_nonnull(strstr(text, "the end\n"));
}

static char captured[2][32];
static jmp_buf after_die;

static void sink_line(enum log_level level, const char *text)
{
    ck_assert_int_eq(level, LOG_WARN);
    (void)snprintf(captured[0], sizeof(captured[0]), "%s", text);
}

static void sink_die(const char *text)
{
    (void)snprintf(captured[1], sizeof(captured[1]), "%s", text);
    longjmp(after_die, 1);
}

TEST(sink_gets_every_line_including_the_last)
{
    static const struct log_sink sink = {sink_line, sink_die};

    logger_set_sink(&sink);
    log_line(LOG_DEBUG, "below the level");
    log_line(LOG_WARN, "line %d", 1);
    ck_assert_str_eq(captured[0], "line 1");
    if (setjmp(after_die) == 0) {
        log_die("line %d", 2);
    }
    ck_assert_str_eq(captured[1], "line 2");
}

TEST(text_line_has_no_control_characters)
{
    FILE *f = fdopen(take_over_stderr(), "r");
    char line[100];

    log_line(LOG_WARN, "%s", "a\n\x1b\xc2\x9b\xff\xc3\xa9");
    ck_assert_ptr_nonnull(fgets(line, sizeof(line), f));
    ck_assert_ptr_nonnull(
        strstr(line, " a\\x0a\\x1b\\xc2\\x9b\\xff\xc3\xa9\n"));
    fclose(f);
}

TEST(json_line_is_valid_whatever_the_text)
{
    FILE *f = fdopen(take_over_stderr(), "r");
    static char line[20000];

    logger_set_json(true);
    log_line(LOG_WARN, "a\"b\\c\n\xc3\xa4\xff\xc3");
    ck_assert_ptr_nonnull(fgets(line, sizeof(line), f));
    ck_assert_ptr_eq(strstr(line, "{\"level\":\"warn\",\"ts\":\"2"), line);
    ck_assert_str_eq(
        strstr(line, "Z\""),
        "Z\",\"msg\":\"a\\\"b\\\\c\\u000a\xc3\xa4\\ufffd\\ufffd\"}\n");

    memset(line, 1, sizeof(line) - 1); /* the longest line */
    log_line(LOG_ERROR, "%s", line);
    ck_assert_ptr_nonnull(fgets(line, sizeof(line), f));
    ck_assert_ptr_nonnull(strstr(line, "\\u0001\"}\n"));
    ck_assert_int_eq(fclose(f), 0);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
