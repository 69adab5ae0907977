/*
 * files.c - operations on whole files, with system calls.
 *
 */
#include "server/base/files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/fdwrite.h"
#include "server/base/stall.h"

bool files_is_no_space(int error)
{
    return error == ENOSPC || error == EDQUOT;
}

bool files_exist(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0;
}

int files_check_exists(const char *path, bool *exists)
{
    struct stat st;

    *exists = stat(path, &st) == 0;
    return *exists || errno == ENOENT ? 0 : errno;
}

int files_sync_directory(const char *path)
{
    const char *slash = strrchr(path, '/');
    int size = slash == nullptr || slash == path ? 1 : (int)(slash - path);
    char *directory = mem_printf("%.*s", size, slash != nullptr ? path : ".");
    int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int error = fd < 0 || fsync(fd) != 0 ? errno : 0;

    if (fd >= 0) {
        close(fd);
    }
    free(directory);
    stall_timer_restart();
    return error;
}

int files_make_directory(const char *path)
{
    size_t size = strlen(path);
    char *name, *slash;
    int error;

    while (size > 1 && path[size - 1] == '/') {
        size--;
    }
    name = mem_printf("%.*s", (int)size, path);
    slash = strrchr(name, '/');
    error = mkdir(name, 0700) != 0 ? errno : files_sync_directory(name);
    if (error == ENOENT && slash != nullptr && slash != name) {
        *slash = '\0';
        error = files_make_directory(name);
        *slash = '/';
        if (error == 0) {
            error = mkdir(name, 0700) != 0 ? errno : files_sync_directory(name);
        }
    }
    free(name);
    return error == EEXIST ? 0 : error;
}

static bool matches(const char *name, const char *const *patterns)
{
    while (*patterns != nullptr && fnmatch(*patterns, name, FNM_PERIOD) != 0) {
        patterns++;
    }
    return *patterns != nullptr;
}

/* Is this entry a directory that has no file, at any depth? Hidden entries and
 * the "lost+found" of a new file system do not count. After an error, the
 * result is false. */
static bool is_empty_directory(const char *parent, const char *entry)
{
    static const char *const all[] = {"*", nullptr};
    static const char *const ignored[] = {"lost+found", nullptr};
    char *path = mem_printf("%s/%s", parent, entry), *name = nullptr;
    bool is_empty = files_exist(path) &&
                    files_find(path, all, ignored, &name) == 0 &&
                    name == nullptr;

    free(name);
    free(path);
    return is_empty;
}

int files_find(const char *directory, const char *const *wanted,
               const char *const *except, char **name)
{
    DIR *d = opendir(directory);
    const struct dirent *e;
    int error;

    *name = nullptr;
    if (d == nullptr) {
        return errno == ENOENT ? 0 : errno;
    }
    do {
        errno = 0;
        e = readdir(d);
        error = errno;
    } while (e != nullptr &&
             (!matches(e->d_name, wanted) || matches(e->d_name, except) ||
              is_empty_directory(directory, e->d_name)));
    if (e != nullptr) {
        *name = mem_strdup(e->d_name);
    }
    closedir(d);
    return error;
}

int files_each(const char *directory, const char *const *wanted,
               void (*visit)(void *context, const char *path), void *context)
{
    struct dirent **list = nullptr;
    int n = scandir(directory, &list, nullptr, alphasort);
    int error = n < 0 ? errno : 0;

    for (int i = 0; i < n; i++) {
        char *path = mem_printf("%s/%s", directory, list[i]->d_name);

        if (matches(list[i]->d_name, wanted)) {
            visit(context, path);
        }
        free(path);
        free(list[i]);
    }
    free(list);
    return error;
}

int files_read(const char *path, char *bytes, size_t capacity, size_t *size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    int error = 0;
    ssize_t got;

    *size = 0;
    if (fd < 0) {
        return errno;
    }
    do {
        got = read(fd, bytes + *size, capacity - *size);
        *size += got > 0 ? (size_t)got : 0;
    } while (got > 0 || (got < 0 && errno == EINTR));
    error = got < 0 ? errno : 0;
    close(fd);
    return error;
}

int files_rename(const char *from, const char *to)
{
    return rename(from, to) == 0 ? files_sync_directory(to) : errno;
}

int files_replace(const char *path, const char *bytes, size_t size)
{
    char *fresh = mem_printf("%s.new", path);
    /* O_NOFOLLOW is for directories to which a group may write. */
    int fd = open(fresh, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC,
                  0600);
    int error = fd < 0 || fdwrite_all(fd, bytes, size) != 0 || fsync(fd) != 0
                    ? errno
                    : 0;

    if (fd >= 0 && close(fd) != 0 && error == 0) {
        error = errno;
    }
    stall_timer_restart();
    if (error == 0) {
        error = files_rename(fresh, path);
    }
    free(fresh);
    return error;
}

int files_overwrite(const char *path, size_t offset, const char *bytes,
                    size_t size)
{
    int fd = open(path, O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
    int error = 0;

    if (fd < 0) {
        return errno;
    }
    for (size_t done = 0; done < size && error == 0;) {
        ssize_t n =
            pwrite(fd, bytes + done, size - done, (off_t)(offset + done));

        done += n > 0 ? (size_t)n : 0;
        error = n < 0 && errno != EINTR ? errno : 0;
    }
    if (error == 0 && fdatasync(fd) != 0) {
        error = errno;
    }
    close(fd);
    stall_timer_restart();
    return error;
}

int files_remove(const char *path)
{
    if (unlink(path) != 0) {
        return errno == ENOENT ? 0 : errno;
    }
    return files_sync_directory(path);
}

void files_remove_unsynced(const char *path)
{
    (void)unlink(path); /* ignore errors: the file may not exist */
}

bool files_have_space(const char *path, uint64_t bytes, char *error,
                      size_t error_size)
{
    const uint64_t spare_max = (uint64_t)64 << 20;
    struct statvfs fs;
    uint64_t free_bytes, spare;

    if (statvfs(path, &fs) != 0) {
        (void)snprintf(error, error_size,
                       "%s: cannot determine the free space: %s", path,
                       strerror(errno));
        return false;
    }
    if (fs.f_blocks == 0 && fs.f_bavail == 0) {
        return true; /* the file system reports no size, as ramfs does */
    }
    free_bytes = (uint64_t)fs.f_bavail * fs.f_frsize;
    spare = (uint64_t)fs.f_blocks * fs.f_frsize / 4;
    spare = spare > 0 && spare < spare_max ? spare : spare_max;
    if (free_bytes < bytes + spare) {
        (void)snprintf(error, error_size,
                       "%s: not enough space for a snapshot of %" PRIu64
                       " MiB: only %" PRIu64 " MiB available",
                       path, bytes >> 20, free_bytes >> 20);
    }
    return free_bytes >= bytes + spare;
}
