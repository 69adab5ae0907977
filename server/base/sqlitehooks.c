/*
 * sqlitehooks.c - the wrappers of SQLite's system calls.
 */
#include "server/base/sqlitehooks.h"

#include <errno.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <string.h>
#include <sys/types.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/diskread.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/stall.h"

/* Count a write as progress, and report an exceeded quota as a full disk. */
static ssize_t end_write(ssize_t written)
{
    stall_timer_restart();
    if (written < 0 && errno == EDQUOT) {
        errno = ENOSPC;
    }
    return written;
}

static ssize_t checked_write(int fd, const void *bytes, size_t size)
{
    return end_write(write(fd, bytes, size));
}

static ssize_t checked_pwrite(int fd, const void *bytes, size_t size, off_t at)
{
    return end_write(pwrite(fd, bytes, size, at));
}

static ssize_t checked_pwrite64(int fd, const void *bytes, size_t size,
                                off64_t at)
{
    return end_write(pwrite64(fd, bytes, size, at));
}

/* If SQLite cannot create a file, it tries to read it, and reports only that
 * the file is missing. So the real cause is logged here. */
static int checked_open(const char *path, int flags, int mode)
{
    int fd = open(path, flags, (mode_t)mode), error = errno;

    if (fd < 0 && files_is_no_space(error)) {
        log_line(LOG_ERROR, "cannot create %s: %s; free some space or inodes",
                 path, strerror(error));
        errno = error;
    }
    return fd;
}

void sqlitehooks_install(void)
{
    /*
     * SQLite uses one of the reads and one of the writes, depending on how it
     * was built.
     */
    static const struct {
        const char *name;
        sqlite3_syscall_ptr call;
    } calls[] = {
        {"open", (sqlite3_syscall_ptr)checked_open},
        {"pread", (sqlite3_syscall_ptr)diskread_at},
        {"pread64", (sqlite3_syscall_ptr)diskread_at},
        {"write", (sqlite3_syscall_ptr)checked_write},
        {"pwrite", (sqlite3_syscall_ptr)checked_pwrite},
        {"pwrite64", (sqlite3_syscall_ptr)checked_pwrite64},
    };
    sqlite3_vfs *vfs = sqlite3_vfs_find("unix");

    ASSERT(vfs != nullptr && vfs->iVersion >= 3);
    for (size_t i = 0; i < ARRAY_LENGTH(calls); i++) {
        int rc = vfs->xSetSystemCall(vfs, calls[i].name, calls[i].call);

        ASSERT(rc == SQLITE_OK);
    }
}
