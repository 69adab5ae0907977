/*
 * diskread.c - a pread() that logs its failures, and restarts the stall timer.
 */
#include "server/base/diskread.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/logger.h"
#include "server/base/stall.h"

/* This is global, because SQLite passes no context to a system call. */
static thread_local int last_error;

static void log_failure(int fd, off64_t offset)
{
    char link[32], path[PATH_MAX] = "";

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    log_line(LOG_ERROR, "cannot read %s at byte %lld: %s; check the disk",
             readlink(link, path, sizeof(path) - 1) > 0 ? path : "a file",
             (long long)offset, strerror(last_error));
}

ssize_t diskread_at(int fd, void *bytes, size_t size, off64_t offset)
{
    ssize_t n;

    do {
        n = pread(fd, bytes, size, offset);
    } while (n < 0 && errno == EINTR);
    last_error = n < 0 ? errno : 0;
    stall_timer_restart();
    if (n < 0) {
        log_failure(fd, offset);
        errno = last_error; /* the logging may have changed it */
    }
    return n;
}

const char *diskread_error_or(const char *text)
{
    return last_error != 0 ? strerror(last_error) : text;
}
