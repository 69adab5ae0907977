/*
 * outfile.c - see outfile.h.
 */
#include "proto/base/outfile.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/fdwrite.h"

static bool is_stdout(const char *path)
{
    struct stat file, out;

    return strcmp(path, "-") == 0 ||
           (stat(path, &file) == 0 && fstat(STDOUT_FILENO, &out) == 0 &&
            file.st_dev == out.st_dev && file.st_ino == out.st_ino);
}

static bool is_numbered_descriptor(const char *path)
{
    return fnmatch("/dev/fd/*", path, FNM_PATHNAME) == 0 ||
           fnmatch("/proc/self/fd/*", path, FNM_PATHNAME) == 0;
}

/* Only root and the kernel can create these names, so they may be followed. */
static bool is_system_stream(const char *path)
{
    bool is_system = fnmatch("/dev/*", path, FNM_PATHNAME) == 0 ||
                     is_numbered_descriptor(path);
    struct stat st;

    return strcmp(path, "-") == 0 ||
           (is_system && lstat(path, &st) == 0 && !S_ISREG(st.st_mode));
}

static bool is_own_pipe(const struct stat *st)
{
    return S_ISFIFO(st->st_mode) && st->st_uid == geteuid();
}

bool outfile_is_stream(const char *path)
{
    struct stat st;

    return is_system_stream(path) ||
           (lstat(path, &st) == 0 && is_own_pipe(&st));
}

bool outfile_is_closed_descriptor(const char *path)
{
    bool is_descriptor = strcmp(path, "/dev/stdout") == 0 ||
                         strcmp(path, "/dev/stderr") == 0 ||
                         is_numbered_descriptor(path);

    return strcmp(path, "-") == 0 ? fcntl(STDOUT_FILENO, F_GETFD) < 0
                                  : is_descriptor && access(path, F_OK) != 0;
}

static bool open_stream(struct outfile *f, const char *path)
{
    struct stat st;

    if (is_system_stream(path)) {
        f->fd = is_stdout(path)
                    ? fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0)
                    : open(path, O_WRONLY | O_TRUNC | O_NOCTTY | O_CLOEXEC);
        return f->fd >= 0;
    }
    f->fd = open(path, O_WRONLY | O_NOFOLLOW | O_NOCTTY | O_CLOEXEC);
    if (f->fd < 0 || fstat(f->fd, &st) != 0) {
        return false;
    }
    /* Another user may have exchanged the pipe since it was examined. */
    errno = EEXIST;
    return is_own_pipe(&st);
}

static int open_directory_of(const char *path, int flags, mode_t mode)
{
    const char *slash = strrchr(path, '/');
    char *name = slash != nullptr
                     ? mem_printf("%.*s/", (int)(slash - path), path)
                     : mem_strdup(".");
    int fd = open(name, flags | O_CLOEXEC, mode);

    free(name);
    return fd;
}

/* Open the file that the commit will rename to path. */
static bool open_temporary(struct outfile *f, const char *path, mode_t mode)
{
    f->path = mem_strdup(path);
    f->temporary = f->replaces ? mem_printf("%s.part-%08" PRIx32, path,
                                            (uint32_t)random_u64())
                               : mem_strdup(path);
    /* give_name() needs /proc to link a file of O_TMPFILE. */
    if (access("/proc/self/fd", F_OK) == 0) {
        f->fd = open_directory_of(path, O_TMPFILE | O_WRONLY, mode);
    }
    if (f->fd < 0) {
        f->fd =
            open(f->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
        f->has_name = f->fd >= 0;
    }
    return f->fd >= 0;
}

/* Nobody means to replace a pipe, a device or standard output, or a link to one
 * of them, with a file. */
static bool is_replaceable(const char *path)
{
    struct stat st;

    if (stat(path, &st) != 0 || (S_ISREG(st.st_mode) && !is_stdout(path))) {
        return path[0] != '\0'; /* an empty path has set ENOENT */
    }
    errno = S_ISDIR(st.st_mode) ? EISDIR : EEXIST;
    return false;
}

bool outfile_open_private(struct outfile *f, const char *path)
{
    *f = (struct outfile){.fd = -1, .replaces = true};
    if (outfile_is_stream(path)) {
        return open_stream(f, path);
    }
    return is_replaceable(path) && open_temporary(f, path, 0600);
}

bool outfile_open_public(struct outfile *f, const char *path)
{
    struct stat old;
    char *target;
    bool ok;

    *f = (struct outfile){.fd = -1, .replaces = true};
    if (lstat(path, &old) != 0) {
        return errno == ENOENT && open_temporary(f, path, 0644);
    }
    target = realpath(path, nullptr);
    ok = target != nullptr && is_replaceable(target) &&
         stat(target, &old) == 0 && open_temporary(f, target, 0644);
    free(target);
    /* The old permissions make sense only with the old owner and group. */
    if (ok && fchown(f->fd, old.st_uid, old.st_gid) == 0) {
        /* Ignore an error: some file systems have no permissions. */
        (void)fchmod(f->fd, old.st_mode & 0777);
    }
    return ok;
}

bool outfile_create(struct outfile *f, const char *path, mode_t mode)
{
    /* No temporary name is needed: open() and linkat() never replace a file. */
    *f = (struct outfile){.fd = -1};
    return open_temporary(f, path, mode);
}

bool outfile_write(struct outfile *f, const void *data, size_t size)
{
    return fdwrite_all(f->fd, data, size) == 0;
}

static bool give_name(struct outfile *f)
{
    char link[32];

    snprintf(link, sizeof(link), "/proc/self/fd/%d", f->fd);
    f->has_name = f->has_name || linkat(AT_FDCWD, link, AT_FDCWD, f->temporary,
                                        AT_SYMLINK_FOLLOW) == 0;
    return f->has_name;
}

/*
 * Sync the directory that contains path. A directory that this user may write
 * but not read cannot be synced; that counts as success.
 */
static bool sync_directory_of(const char *path)
{
    int fd = open_directory_of(path, O_RDONLY | O_DIRECTORY, 0);
    bool ok = fd >= 0 ? fsync(fd) == 0 || errno == EINVAL : errno == EACCES;

    if (fd >= 0) {
        close(fd);
    }
    return ok;
}

bool outfile_commit(struct outfile *f)
{
    if (f->path == nullptr) {
        /* EINVAL is not a failure: a pipe cannot be synced. */
        return fsync(f->fd) == 0 || errno == EINVAL;
    }
    if (fsync(f->fd) != 0 || !give_name(f) ||
        (f->replaces && rename(f->temporary, f->path) != 0)) {
        return false;
    }
    f->has_name = false;
    return sync_directory_of(f->path);
}

void outfile_close(struct outfile *f)
{
    int error = errno;

    if (f->fd >= 0) {
        close(f->fd);
    }
    if (f->has_name) {
        /* Ignore an error, so that the caller reports the first one. */
        (void)unlink(f->temporary);
    }
    free(f->path);
    free(f->temporary);
    errno = error;
}
