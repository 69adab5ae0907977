/*
 * quota.c - replaces the C library's write(), pwrite(), posix_fallocate() and
 * statvfs(): the disk is full because a quota is exceeded, and statvfs() does
 * not show it.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(name) *)(intptr_t)dlsym(RTLD_NEXT, #name))
/* The free space that statvfs() reports in addition to the real one. */
#define EXTRA_SPACE_BYTES ((fsblkcnt_t)10 << 30)

static ssize_t check_written(ssize_t written)
{
    if (written < 0 && errno == ENOSPC) {
        errno = EDQUOT;
    }
    return written;
}

/* The parameters' names in libc's headers are reserved to it. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

ssize_t write(int fd, const void *from, size_t size)
{
    return check_written(REAL(write)(fd, from, size));
}

ssize_t pwrite(int fd, const void *from, size_t size, off_t at)
{
    return check_written(REAL(pwrite)(fd, from, size, at));
}

ssize_t pwrite64(int fd, const void *from, size_t size, off64_t at)
{
    return check_written(REAL(pwrite64)(fd, from, size, at));
}

int posix_fallocate(int fd, off_t at, off_t size)
{
    int error = REAL(posix_fallocate)(fd, at, size);

    return error == ENOSPC ? EDQUOT : error;
}

int statvfs(const char *path, struct statvfs *out)
{
    int result = REAL(statvfs)(path, out);

    if (result == 0) {
        out->f_blocks += EXTRA_SPACE_BYTES / out->f_frsize;
        out->f_bfree += EXTRA_SPACE_BYTES / out->f_frsize;
        out->f_bavail += EXTRA_SPACE_BYTES / out->f_frsize;
    }
    return result;
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
