/*
 * real_clock.c - the clock of the tests in e2e/ and bench/, which need real
 * time. It stops only while the program waits for a CPU.
 *
 * A busy machine runs a program late, and then time has passed in which the
 * program could do nothing. On this clock that time does not exist, so a
 * timeout of 50 ms still means 50 ms of work or sleep. The servers' timers keep
 * running. This clock replaces the C library's functions in all code of the
 * program, libevent's included. Linux counts the time that a thread waits for a
 * CPU in its schedstat; without that file this is the usual clock.
 * CLOCK_BOOTTIME stays as it is: the kernel's timers use it.
 */
#include <dirent.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "tests/suite.h"

#define NS_PER_S 1000000000LL
#define SAMPLE_NS 2000000 /* how often the threads are sampled */

static atomic_flag sampling = ATOMIC_FLAG_INIT;
static int64_t waited_ns; /* total CPU wait at the last sample */
static _Atomic int64_t sampled_ns, held_ns, last_ns;
static atomic_bool is_real;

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
    while (tasks != nullptr && (task = readdir(tasks)) != nullptr) {
        char path[sizeof(task->d_name) + 16], text[100] = "", *rest;
        int fd;

        snprintf(path, sizeof(path), "%s/schedstat", task->d_name);
        fd = openat(dirfd(tasks), path, O_RDONLY | O_CLOEXEC);
        if (fd >= 0) {
            if (read(fd, text, sizeof(text) - 1) > 0) {
                (void)strtoll(text, &rest, 10); /* the time that it ran */
                sum += strtoll(rest, nullptr, 10);
            }
            close(fd);
        }
    }
    if (tasks != nullptr) {
        closedir(tasks);
    }
    return sum;
}

static void sample(int64_t now_ns)
{
    int64_t passed_ns = now_ns - sampled_ns,
            waited = process_waited_ns(getpid());
    int64_t more_ns = waited - waited_ns;

    /*
     * The waits of several threads can overlap, so their sum is capped, and the
     * clock always advances a little.
     */
    if (more_ns > passed_ns - passed_ns / 16) {
        more_ns = passed_ns - passed_ns / 16;
    }
    if (more_ns > 0) { /* the sum falls when a thread exits */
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
    if (now_ns - sampled_ns >= SAMPLE_NS &&
        !atomic_flag_test_and_set(&sampling)) {
        if (now_ns > sampled_ns) {
            sample(now_ns);
        }
        atomic_flag_clear(&sampling);
    }
    now_ns -= held_ns;
    last = last_ns;
    do { /* the clock is strictly increasing */
        next = now_ns > last + 1000 ? now_ns : last + 1000;
    } while (!atomic_compare_exchange_weak(&last_ns, &last, next));
    return next;
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t id, struct timespec *out)
{
    int64_t ns;

    if (id != CLOCK_MONOTONIC && id != CLOCK_MONOTONIC_COARSE) {
        return (int)syscall(SYS_clock_gettime, id, out);
    }
    ns = clock_ns();
    *out = (struct timespec){.tv_sec = ns / NS_PER_S, .tv_nsec = ns % NS_PER_S};
    return 0;
}
