/*
 * clock.c - the clock of a test program: it stands still while the program
 * waits for a processor.
 *
 * A busy machine runs a program late, and then time has passed in which the
 * program could do nothing. On this clock that time does not exist, so a
 * timeout of 50 ms still means 50 ms of work or sleep, and no test fails
 * because the machine is slow. It takes the place of the C library's functions
 * in all code of the program, libevent's included. Linux counts the time that a
 * thread waits for a processor in its schedstat; without that file this is the
 * usual clock. CLOCK_BOOTTIME stays as it is: the kernel's timers use it.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "tests/suite.h"

#define NS_PER_S 1000000000LL
#define SAMPLE_NS 2000000 /* how often the threads are looked at */

static atomic_flag sampling = ATOMIC_FLAG_INIT;
static int64_t waited_ns; /* of all threads, at the last sample */
static _Atomic int64_t sampled_ns, held_ns, last_ns;
static atomic_bool is_real, is_paused;

void test_clock_use_real(void)
{
    is_real = true;
}

static int64_t real_ns(void)
{
    struct timespec t;

    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &t);
    return t.tv_sec * NS_PER_S + t.tv_nsec;
}

int64_t process_waited_ns(pid_t pid)
{
    char tasks_path[40];
    DIR *tasks;
    const struct dirent *task;
    int64_t sum = 0;

    snprintf(tasks_path, sizeof(tasks_path), "/proc/%d/task", (int)pid);
    tasks = opendir(tasks_path);
    while (tasks != NULL && (task = readdir(tasks)) != NULL) {
        char path[sizeof(task->d_name) + 16], text[100] = "", *rest;
        int fd;

        snprintf(path, sizeof(path), "%s/schedstat", task->d_name);
        fd = openat(dirfd(tasks), path, O_RDONLY | O_CLOEXEC);
        if (fd >= 0) {
            if (read(fd, text, sizeof(text) - 1) > 0) {
                (void)strtoll(text, &rest, 10); /* the time that it ran */
                sum += strtoll(rest, NULL, 10);
            }
            close(fd);
        }
    }
    if (tasks != NULL) {
        closedir(tasks);
    }
    return sum;
}

static void sample(int64_t now_ns)
{
    int64_t passed_ns = now_ns - sampled_ns,
            waited = process_waited_ns(getpid());
    int64_t more_ns = waited - waited_ns;

    /* Threads wait side by side; and some time always passes. */
    if (more_ns > passed_ns - passed_ns / 16) {
        more_ns = passed_ns - passed_ns / 16;
    }
    if (more_ns > 0) { /* a thread that ended takes its time with it */
        held_ns += more_ns;
    }
    waited_ns = waited;
    sampled_ns = now_ns;
}

static int64_t clock_ns(void)
{
    int64_t now_ns = real_ns(), last, next;

    if (is_real) {
        return now_ns;
    }
    if (is_paused) {
        return last_ns;
    }
    if (now_ns - sampled_ns >= SAMPLE_NS &&
        !atomic_flag_test_and_set(&sampling)) {
        if (now_ns > sampled_ns) {
            sample(now_ns);
        }
        atomic_flag_clear(&sampling);
    }
    now_ns -= held_ns;
    last = last_ns;
    do { /* it never runs back, nor stands quite still */
        next = now_ns > last + 1000 ? now_ns : last + 1000;
    } while (!atomic_compare_exchange_weak(&last_ns, &last, next));
    return next;
}

void test_clock_pause(void)
{
    (void)clock_ns(); /* updates last_ns */
    is_paused = true;
}

void test_clock_resume(void)
{
    is_paused = false;
}

int test_clock_gettime(clockid_t id, struct timespec *out)
{
    int64_t ns;

    if (id != CLOCK_MONOTONIC && id != CLOCK_MONOTONIC_COARSE) {
        return (int)syscall(SYS_clock_gettime, id, out);
    }
    ns = clock_ns();
    *out = (struct timespec){.tv_sec = ns / NS_PER_S, .tv_nsec = ns % NS_PER_S};
    return 0;
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

/* Weak: a test may have one of its own. */
__attribute__((weak)) int clock_gettime(clockid_t id, struct timespec *out)
{
    return test_clock_gettime(id, out);
}

/* Of a condition on CLOCK_MONOTONIC: pawl has no others. */
int pthread_cond_timedwait(pthread_cond_t *restrict cond,
                           pthread_mutex_t *restrict mutex,
                           const struct timespec *restrict end)
{
    int64_t left_ns, until_ns, end_ns = end->tv_sec * NS_PER_S + end->tv_nsec;

    while ((left_ns = end_ns - clock_ns()) > 0) {
        struct timespec until;
        int error;

        until_ns = real_ns() + left_ns;
        until = (struct timespec){.tv_sec = until_ns / NS_PER_S,
                                  .tv_nsec = until_ns % NS_PER_S};
        error = pthread_cond_clockwait(cond, mutex, CLOCK_MONOTONIC, &until);
        if (error != ETIMEDOUT) {
            return error;
        }
    }
    return ETIMEDOUT;
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

uint64_t patience_ms = 120000;

/* Check's default limit for a test is 4 s. */
__attribute__((constructor)) static void set_limits(void)
{
    const char *text = getenv("PATIENCE_S");

    if (text != NULL) {
        patience_ms = strtoull(text, NULL, 10) * 1000;
    }
    setenv("CK_DEFAULT_TIMEOUT", "1200", 0);
}
