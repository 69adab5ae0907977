/*
 * test_clock.c - when tests/clock.c ends a test whose clock stands still.
 */
#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "tests/suite.h"

#define LIMIT_MS 100
#define TOO_LONG_MS (4 * LIMIT_MS)
#define HOUR_MS 3600000

static pthread_t waiter;
static int end_fd; /* ends the wait of `waiter` */

static void setup(void)
{
    test_clock_set_spin_limit(LIMIT_MS);
    ck_assert_int_eq(setrlimit(RLIMIT_CORE, &(struct rlimit){}), 0);
    end_fd = eventfd(0, EFD_CLOEXEC);
}

static void *wait_for_end(void *timeout_ms)
{
    (void)poll(&(struct pollfd){.fd = end_fd, .events = POLLIN}, 1,
               *(int *)timeout_ms);
    return nullptr;
}

static void start_waiter(int timeout_ms)
{
    static int argument;

    argument = timeout_ms;
    ck_assert_int_eq(pthread_create(&waiter, nullptr, wait_for_end, &argument),
                     0);
}

static void end_waiter(void)
{
    ck_assert_int_eq(eventfd_write(end_fd, 1), 0);
    ck_assert_int_eq(pthread_join(waiter, nullptr), 0);
}

static int64_t thread_work_ms(void)
{
    struct timespec t;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static void compute(int work_ms)
{
    int64_t end_ms = thread_work_ms() + work_ms;

    while (thread_work_ms() < end_ms) {
    }
}

TEST(spinning_ends_a_test_while_a_thread_waits_for_the_clock, .signal = SIGXCPU)
{
    start_waiter(HOUR_MS);
    compute(100 * LIMIT_MS);
}

TEST(spinning_ends_a_test_while_its_child_waits_for_the_clock,
     .signal = SIGXCPU)
{
    if (fork() == 0) {
        (void)poll(nullptr, 0, HOUR_MS);
        _exit(0);
    }
    compute(100 * LIMIT_MS);
}

TEST(work_beside_a_wait_without_a_deadline_has_no_limit)
{
    start_waiter(-1);
    compute(TOO_LONG_MS);
    (void)poll(nullptr, 0, 1); /* earlier work does not count for this wait */
    end_waiter();
}

TEST(work_with_pauses_has_no_limit)
{
    start_waiter(HOUR_MS);
    for (int ms = 0; ms < TOO_LONG_MS; ms += 10) {
        compute(10);
        (void)poll(nullptr, 0, 1);
    }
    end_waiter();
}

/* A stopped process holds the clock without using a CPU, like one that a busy
 * machine does not run. */
TEST(real_time_does_not_count)
{
    const struct timespec real = {.tv_nsec = (long)TOO_LONG_MS * 1000000};
    pid_t child = fork();
    uint64_t before_ms;

    if (child == 0) {
        _exit(raise(SIGSTOP));
    }
    ck_assert_int_eq(waitpid(child, nullptr, WUNTRACED), child);
    start_waiter(HOUR_MS);
    before_ms = clock_ms();
    ck_assert_int_eq(clock_nanosleep(CLOCK_MONOTONIC, 0, &real, nullptr), 0);
    /* The keeper may have begun one step before the child stopped. */
    ck_assert_uint_le(clock_ms() - before_ms, 10);
    end_waiter();
    ck_assert_int_eq(kill(child, SIGKILL), 0);
    ck_assert_int_eq(waitpid(child, nullptr, 0), child);
}

int main(void)
{
    return suite_run(setup, nullptr);
}
