/*
 * test_crash.c - a child process crashes in various ways. It must die by the
 * right signal, and write a report if it can.
 */
#include "server/daemon/crash.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/sanitizer.h"
#include "tests/suite.h"

#if HAS_SANITIZER
TEST(sanitizer_keeps_its_handler)
{
    struct sigaction action;

    crash_install();
    ck_assert_int_eq(sigaction(SIGSEGV, nullptr, &action), 0);
    ck_assert(action.sa_handler != crash_on_signal);
}
#else
/* These are volatile, so that the compiler keeps the bugs. */
static char *volatile pointer;
static void (*volatile function)(void);

static void write_to_null(void)
{
    *pointer = 1;
}

static void fail_assertion(void)
{
    ASSERT(pointer != nullptr);
}

static void call_null(void)
{
    function();
}

/* glibc detects this while it holds the heap's lock. */
static void corrupt_heap(void)
{
    pointer = malloc(5000);
    /* cppcheck-suppress bufferAccessOutOfBounds */
    memset(pointer, 0xff, 5100);
    free(pointer);
}

static void overflow_stack(void)
{
    function = overflow_stack;
    function();
    function = nullptr;
}

/* The unwinder crashes with SIGSEGV when it reaches this frame's caller. */
static void abort_with_corrupt_stack(void)
{
    pointer = __builtin_frame_address(0);
    memset(pointer, 'S', 2 * sizeof(uintptr_t));
    abort();
}

static const struct {
    void (*crash)(void);
    int signal;
    const char *report; /* a part of it */
} rows[] = {
    {write_to_null, SIGSEGV, "SIGSEGV in thread faulty"},
    {write_to_null, SIGSEGV, "#3 pawld+0x"},
    {fail_assertion, SIGABRT, "' failed.\ncrash: pawld"},
    {call_null, SIGSEGV, "SIGSEGV"},
    {overflow_stack, SIGSEGV, ""},
    {abort_with_corrupt_stack, SIGABRT, "pawld+0x"},
    {corrupt_heap, SIGABRT, "pawld+0x"}, /* must be last */
};

static void *run_row(void *row)
{
    (void)prctl(PR_SET_NAME, "faulty", 0, 0, 0);
    rows[*(int *)row].crash();
    return nullptr;
}

static void crash_child(int row, int error_fd)
{
    pid_t child = fork();
    pthread_t thread;
    sigset_t blocked;
    int status;

    if (child == 0) {
        (void)prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
        dup2(error_fd, STDERR_FILENO);
        signal(SIGPIPE, SIG_DFL);
        sigemptyset(&blocked);
        sigaddset(&blocked, SIGALRM);
        sigprocmask(SIG_BLOCK, &blocked, nullptr);
        crash_install();
        pthread_create(&thread, nullptr, run_row, &row);
        pthread_join(thread, nullptr);
        _exit(0);
    }
    close(error_fd);
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert(WIFSIGNALED(status));
    ck_assert_int_eq(WTERMSIG(status), rows[row].signal);
}

TEST(crash_is_reported_and_keeps_its_signal, .runs = ARRAY_LENGTH(rows))
{
    char report[4000] = "";
    int ends[2];

    ck_assert_int_eq(pipe(ends), 0);
    crash_child(_i, ends[1]);
    ck_assert_int_ge(read(ends[0], report, sizeof(report) - 1), 0);
    ck_assert_msg(strstr(report, rows[_i].report) != nullptr, "%s", report);
    ck_assert_ptr_null(strstr(report, "53535353")); /* the corrupt stack */
    ck_assert_ptr_null(strstr(report, "build ID unknown"));
}

/* For a corrupt heap, glibc writes a message of its own before the signal. */
TEST(process_dies_although_standard_error_is_blocked,
     .runs = ARRAY_LENGTH(rows) - 1)
{
    int ends[2];

    ck_assert_int_eq(pipe2(ends, O_NONBLOCK), 0);
    while (write(ends[1], "12345678", 8) > 0) {
    }
    ck_assert_int_eq(fcntl(ends[1], F_SETFL, 0), 0);
    crash_child(_i, ends[1]);
}

TEST(closed_standard_error_does_not_change_the_signal)
{
    int ends[2];

    ck_assert_int_eq(pipe(ends), 0);
    close(ends[0]);
    crash_child(0, ends[1]);
}
#endif

int main(void)
{
    return suite_run(nullptr, nullptr);
}
