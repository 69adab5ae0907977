/*
 * crash.c - replaces the C library's fsync() and fdatasync(). The process kills
 * itself before the sync whose number is in CRASH_AT_SYNC; the first one is 1.
 */
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void count_sync(void)
{
    static atomic_long n_syncs;
    const char *at = getenv("CRASH_AT_SYNC");

    if (at != nullptr &&
        atomic_fetch_add(&n_syncs, 1) + 1 == strtol(at, nullptr, 10)) {
        (void)raise(SIGKILL); /* it does not return */
    }
}

int fsync(int fd)
{
    count_sync();
    return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fildes)
{
    count_sync();
    return (int)syscall(SYS_fdatasync, fildes);
}
