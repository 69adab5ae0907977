/*
 * wallclock.c - intercepts the C library's clock_gettime(), gettimeofday() and
 * time(), and shifts the time of day as set in the file that WALLCLOCK_ENV
 * names. Other clocks are unchanged.
 */
#include "tests/e2e/lib/wallclock.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static struct wallclock *clock_;

__attribute__((constructor)) static void attach(void)
{
    const char *path = getenv(WALLCLOCK_ENV);
    int fd = path != nullptr ? open(path, O_RDWR | O_CLOEXEC) : -1;

    if (fd < 0) {
        abort();
    }
    clock_ = mmap(nullptr, sizeof(*clock_), PROT_READ | PROT_WRITE, MAP_SHARED,
                  fd, 0);
    close(fd);
    if (clock_ == MAP_FAILED) {
        abort();
    }
}

static time_t ahead(void)
{
    atomic_fetch_add(&clock_->asked, 1);
    return atomic_load(&clock_->ahead_s);
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

int clock_gettime(clockid_t id, struct timespec *out)
{
    int failed = (int)syscall(SYS_clock_gettime, id, out);

    if (failed == 0 && clock_ != nullptr &&
        (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE)) {
        out->tv_sec += ahead();
    }
    return failed;
}

int gettimeofday(struct timeval *restrict out, void *restrict zone)
{
    struct timespec now;

    (void)zone;
    if (clock_gettime(CLOCK_REALTIME, &now) != 0) {
        return -1;
    }
    out->tv_sec = now.tv_sec;
    out->tv_usec = now.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *out)
{
    struct timespec now = {};

    (void)clock_gettime(CLOCK_REALTIME, &now);
    if (out != nullptr) {
        *out = now.tv_sec;
    }
    return now.tv_sec;
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
