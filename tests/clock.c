/*
 * clock.c - the virtual clock of the tests in proto/, client/ and server/. It
 * advances only while all threads and child processes of the test sleep, and it
 * stops at each deadline. So work takes no time, however slow the machine is.
 *
 * The functions here replace those of the C library, also for libevent. A wait
 * publishes its deadline, and blocks without a timeout. A separate clock
 * process reads the states of the threads in /proc, advances the clock, and
 * interrupts all waits with a signal. The clock is never faster than the real
 * one, because the timers of TCP are real.
 *
 * A thread that spins stops the clock, so it hangs if it waits for a thread
 * that waits for the clock. The clock process therefore counts the test's CPU
 * time, which a busy machine does not change. The test fails if it uses too
 * much of it while the clock is stopped and the same wait with a deadline is
 * pending. Work alone never fails a test, and neither does work while another
 * thread waits without a deadline.
 */
#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/sanitizer.h"
#include "tests/suite.h"

#define NEVER INT64_MAX
#define STEP_MS_MAX 10
#define CHECK_WORK_MS 100
#define WAKE_SIGNAL SIGURG /* other programs, such as sh, ignore it */

/* Sanitizers make the same work up to twenty times slower. */
#if HAS_SANITIZER
#define SPIN_MS_MAX 200000
#else
#define SPIN_MS_MAX 10000
#endif

/* All processes of the test program share this memory. */
static struct {
    _Atomic int64_t now_ms, deadline_ms; /* the earliest deadline of a wait */
    /* The CPU time of the test so far, and at the last advance. */
    _Atomic int64_t work_ms, advanced_work_ms;
    pid_t program, keeper;
} *shared;

/* The limit for the waits of this process, in CPU time. */
static int64_t spin_ms_max = SPIN_MS_MAX;

static int64_t ms_of(struct timespec t)
{
    return t.tv_sec * 1000 + (t.tv_nsec + 999999) / 1000000;
}

/* ---- the clock process --------------------------------------------------- */

/* The result is an empty string if the thread has ended. */
static char *read_proc(pid_t thread, const char *name, char text[BUFSIZ])
{
    FILE *f;

    snprintf(text, BUFSIZ, "/proc/%d/task/%d/%s", thread, thread, name);
    f = fopen(text, "re");
    text[f != nullptr ? fread(text, 1, BUFSIZ - 1, f) : 0] = '\0';
    if (f != nullptr) {
        fclose(f);
    }
    return text;
}

/* The sums over all threads of the test. */
struct usage {
    long switches;   /* context switches */
    int64_t work_ms; /* CPU time */
};

/* Returns 0 if the process has ended. */
static int64_t work_ms_of(pid_t pid)
{
    struct timespec used = {};
    clockid_t id;

    if (pid != shared->keeper && clock_getcpuclockid(pid, &id) == 0) {
        (void)syscall(SYS_clock_gettime, id, &used);
    }
    return ms_of(used);
}

/* Send the signal, unless it is 0, to all threads of pid and its descendants.
 * Returns true if they all sleep. Their usage is added to *sum. */
static bool visit(pid_t pid, int signal, struct usage *sum)
{
    char text[BUFSIZ], *at;
    const struct dirent *entry;
    bool sleeps = true;
    DIR *threads;

    sum->work_ms += work_ms_of(pid);
    snprintf(text, sizeof(text), "/proc/%d/task", pid);
    threads = opendir(text);
    while (threads != nullptr && (entry = readdir(threads)) != nullptr) {
        pid_t thread = (pid_t)strtol(entry->d_name, nullptr, 10), child;

        if (thread == 0 || thread == shared->keeper) {
            continue;
        }
        (void)tgkill(pid, thread, signal); /* it may have ended */
        at = strstr(read_proc(thread, "status", text), "ctxt_switches:");
        sum->switches +=
            at != nullptr ? strtol(strchr(at, '\t'), nullptr, 10) : 0;
        sleeps &= strstr(text, "(sleeping)") || strstr(text, "(zombie)");
        at = read_proc(thread, "children", text);
        while ((child = (pid_t)strtol(at, &at, 10)) > 0) {
            sleeps &= visit(child, signal, sum);
        }
    }
    return threads != nullptr && closedir(threads) == 0 && sleeps;
}

static void wake_all(void)
{
    (void)visit(shared->program, WAKE_SIGNAL, &(struct usage){});
}

void test_clock_advance(int64_t ms)
{
    shared->advanced_work_ms = shared->work_ms;
    shared->now_ms += ms;
    if (shared->now_ms >= shared->deadline_ms) {
        /* Each wait publishes its deadline again. */
        shared->deadline_ms = NEVER;
        wake_all();
    }
}

/*
 * While the clock is stopped, the waits are woken after each CHECK_WORK_MS, so
 * that they call check_spin_limit().
 */
static void count_work(int64_t more_ms)
{
    int64_t before_ms = shared->work_ms - shared->advanced_work_ms;

    shared->work_ms += more_ms;
    if ((before_ms + more_ms) / CHECK_WORK_MS > before_ms / CHECK_WORK_MS) {
        wake_all();
    }
}

/*
 * A call of visit() is not atomic. Two calls with the same sum show that no
 * thread ran.
 */
static void keep_time(void)
{
    int64_t last_work_ms = 0;

    shared->keeper = getpid();
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    for (int64_t pause_us = 0; getppid() == shared->program;) {
        struct usage before = {}, after = {};
        bool sleeps = visit(shared->program, 0, &before);
        int64_t left_ms = shared->deadline_ms - shared->now_ms;
        int64_t step_ms = MAX(0, MIN(left_ms, STEP_MS_MAX));

        /* The sum falls when a process ends, and jumps if the last visit has
         * missed one. */
        count_work(MAX(0, MIN(before.work_ms - last_work_ms, CHECK_WORK_MS)));
        last_work_ms = before.work_ms;
        pause_us = sleeps ? 0 : MIN(2 * pause_us + 100, STEP_MS_MAX * 1000L);
        usleep((useconds_t)(sleeps ? step_ms * 1000 : pause_us));
        if (sleeps && visit(shared->program, 0, &after) &&
            after.switches == before.switches) {
            test_clock_advance(step_ms);
        }
    }
    _exit(0);
}

static void on_wake(int signal)
{
    (void)signal;
}

/* A test program that executes itself inherits the clock in TEST_CLOCK_FD. */
__attribute__((constructor)) static void start_clock(void)
{
    const char *old = getenv("TEST_CLOCK_FD");
    int fd = old != nullptr ? (int)strtol(old, nullptr, 10)
                            : memfd_create("time", 0);
    struct sigaction wake = {.sa_handler = on_wake, .sa_flags = SA_RESTART};
    char text[16];

    ASSERT(access("/proc/thread-self/children", R_OK) == 0);
    ASSERT(ftruncate(fd, sizeof(*shared)) == 0);
    shared = mmap(nullptr, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED,
                  fd, 0);
    sigaddset(&wake.sa_mask, WAKE_SIGNAL);
    sigaction(WAKE_SIGNAL, &wake, nullptr);
    sigprocmask(SIG_BLOCK, &wake.sa_mask,
                nullptr); /* only poll() unblocks it */
    if (old == nullptr) {
        snprintf(text, sizeof(text), "%d", fd);
        setenv("TEST_CLOCK_FD", text, 1);
        shared->now_ms = 1000000000;
        shared->program = getpid();
        if (fork() == 0) {
            keep_time();
        }
    }
}

/* ---- detecting threads that spin ----------------------------------------- */

void test_clock_set_spin_limit(int64_t work_ms)
{
    spin_ms_max = work_ms;
}

/*
 * began_work_ms is the test's CPU time when the caller began to wait for the
 * clock.
 */
static void check_spin_limit(int64_t began_work_ms)
{
    int64_t work_ms = shared->work_ms;

    if (work_ms - MAX(began_work_ms, shared->advanced_work_ms) <= spin_ms_max) {
        return;
    }
    fprintf(stderr,
            "the test clock stands still: thread %d waits for it, but the test "
            "has used %" PRId64 " ms of CPU time without a pause; a loop "
            "that waits must sleep, as wait_until() does\n",
            gettid(), spin_ms_max);
    /* The thread that spins may be in another process. Check gives each test a
     * process group, unless CK_FORK is "no". */
    kill(getpgrp() == getpgid(shared->program) ? getpid() : 0, SIGXCPU);
}

/* ---- replacements for the C library -------------------------------------- */

/* Returns true if that time has come. Otherwise the clock will stop there. */
static bool is_due(int64_t ms)
{
    int64_t earliest = shared->deadline_ms;

    while (ms > shared->now_ms && ms < earliest &&
           !atomic_compare_exchange_weak(&shared->deadline_ms, &earliest, ms)) {
    }
    return ms <= shared->now_ms;
}

int test_clock_gettime(clockid_t id, struct timespec *out)
{
    if (shared == nullptr || (id != CLOCK_MONOTONIC && id != CLOCK_BOOTTIME &&
                              id != CLOCK_MONOTONIC_COARSE)) {
        return (int)syscall(SYS_clock_gettime, id, out);
    }
    int64_t ms = shared->now_ms;

    *out = (struct timespec){ms / 1000, ms % 1000 * 1000000};
    return 0;
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

__attribute__((weak)) int clock_gettime(clockid_t id, struct timespec *out)
{
    return test_clock_gettime(id, out);
}

/*
 * The real timer expires either immediately or never. Its interval stores the
 * deadline, so that poll() finds it in each process that has the descriptor.
 */
int timerfd_settime(int fd, int flags, const struct itimerspec *due,
                    struct itimerspec *old)
{
    struct itimerspec real = {due->it_value, {.tv_sec = INT32_MAX}};

    ASSERT(flags == TFD_TIMER_ABSTIME && ms_of(due->it_interval) == 0);
    if (is_due(ms_of(due->it_value))) { /* the time 0 disarms the timer */
        real =
            (struct itimerspec){.it_value.tv_nsec = ms_of(due->it_value) > 0};
    }
    return (int)syscall(SYS_timerfd_settime, fd, flags, &real, old);
}

/* Returns true if fd is a timer that has a deadline. */
static bool expire_if_due(int fd)
{
    struct itimerspec t;
    bool has_deadline =
        syscall(SYS_timerfd_gettime, fd, &t) == 0 && ms_of(t.it_interval) > 0;

    if (has_deadline && is_due(ms_of(t.it_interval))) {
        t = (struct itimerspec){.it_value = t.it_interval};
        timerfd_settime(fd, TFD_TIMER_ABSTIME, &t, nullptr);
    }
    return has_deadline;
}

static int wait_for(struct pollfd *fds, nfds_t n_fds, int64_t ms)
{
    int64_t end_ms = ms < 0 ? NEVER : shared->now_ms + ms;
    int64_t began_work_ms = shared->work_ms;
    const struct timespec at_once = {};
    sigset_t mask;
    int n;

    pthread_sigmask(SIG_BLOCK, nullptr, &mask);
    sigdelset(&mask, WAKE_SIGNAL);
    do {
        bool has_deadline = end_ms != NEVER;

        for (nfds_t i = 0; i < n_fds; i++) {
            has_deadline |= expire_if_due(fds[i].fd);
        }
        if (has_deadline) {
            check_spin_limit(began_work_ms);
        }
        n = ppoll(fds, n_fds, is_due(end_ms) ? &at_once : nullptr, &mask);
    } while (n < 0 && errno == EINTR);
    return n;
}

int poll(struct pollfd *fds, nfds_t n_fds, int ms)
{
    return wait_for(fds, n_fds, ms);
}

/* With _FORTIFY_SOURCE, a compiler may call this in place of poll(). */
#if __USE_FORTIFY_LEVEL > 0
int __poll_chk(struct pollfd *fds, nfds_t n_fds, int ms, size_t size)
{
    ASSERT(n_fds <= size / sizeof(*fds));
    return wait_for(fds, n_fds, ms);
}
#endif

int epoll_wait(int fd, struct epoll_event *events, int n_events, int ms)
{
    if (ms != 0) {
        (void)wait_for(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, ms);
    }
    return epoll_pwait(fd, events, n_events, 0, nullptr);
}

int nanosleep(const struct timespec *duration, struct timespec *left)
{
    (void)left;
    return wait_for(nullptr, 0, ms_of(*duration));
}

struct timed_wait {
    pthread_cond_t *cond;
    pthread_mutex_t *mutex;
    int64_t ms;
    struct pollfd done;
};

/*
 * A signal does not interrupt a wait on a condition variable, so this thread
 * wakes the waiter.
 */
static void *time_out(void *context)
{
    struct timed_wait *w = context;

    if (wait_for(&w->done, 1, w->ms) == 0) {
        pthread_mutex_lock(w->mutex);
        pthread_cond_broadcast(w->cond);
        pthread_mutex_unlock(w->mutex);
    }
    return nullptr;
}

/* Every condition with a timed wait uses CLOCK_MONOTONIC. */
int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex,
                           const struct timespec *end)
{
    int64_t ms = ms_of(*end) - shared->now_ms;
    struct timed_wait w = {
        cond, mutex, MAX(ms, 0), {eventfd(0, EFD_CLOEXEC), POLLIN, 0}};
    pthread_t thread;

    ASSERT(pthread_create(&thread, nullptr, time_out, &w) == 0);
    pthread_cond_wait(cond, mutex);
    pthread_mutex_unlock(mutex);
    ASSERT(eventfd_write(w.done.fd, 1) == 0);
    pthread_join(thread, nullptr);
    close(w.done.fd);
    pthread_mutex_lock(mutex);
    return is_due(ms_of(*end)) ? ETIMEDOUT : 0;
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
