/*
 * outfile.c - see outfile.h.
 */
#include "proto/base/outfile.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/fdwrite.h"
#include "proto/base/path.h"

bool outfile_is_stdout(const char *path)
{
    struct stat file, out;

    return strcmp(path, "-") == 0 ||
           (stat(path, &file) == 0 && fstat(STDOUT_FILENO, &out) == 0 &&
            file.st_dev == out.st_dev && file.st_ino == out.st_ino);
}

bool outfile_is_stream(const char *path)
{
    struct stat st;

    return outfile_is_stdout(path) ||
           (stat(path, &st) == 0 && !S_ISREG(st.st_mode));
}

static int open_directory_of(const char *path, int flags, mode_t mode)
{
    const char *slash = strrchr(path, '/');
    char *name = slash != NULL ? mem_printf("%.*s/", (int)(slash - path), path)
                               : mem_strdup(".");
    int fd = open(name, flags | O_CLOEXEC, mode);

    free(name);
    return fd;
}

static bool open_temporary(struct outfile *f, mode_t mode)
{
    /* give_name() needs /proc to link a file of O_TMPFILE. */
    if (access("/proc/self/fd", F_OK) == 0) {
        f->fd = open_directory_of(f->path, O_TMPFILE | O_WRONLY, mode);
    }
    if (f->fd < 0) {
        f->fd =
            open(f->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
        f->has_name = f->fd >= 0;
    }
    return f->fd >= 0;
}

/*
 * Walks to the file. Returns false if its directory is missing or planted.
 * *is_trusted says whether the file exists and is not planted.
 */
static bool find_file(struct path_walk *w, const char *path, bool *is_trusted)
{
    bool is_planted = path_find_planted(w, path, 0);
    bool is_new = is_planted ? !S_ISDIR(w->st.st_mode) : w->error == ENOENT;

    *is_trusted = !is_planted && w->error == 0;
    errno = is_planted ? EACCES : w->error;
    return *is_trusted || (is_new && w->rest[0] == '\0');
}

bool outfile_open(struct outfile *f, const char *path, mode_t mode)
{
    struct path_walk w = {0};
    struct stat old;
    bool is_trusted = strcmp(path, "-") == 0;

    *f = (struct outfile){.fd = -1};
    if (!is_trusted && !find_file(&w, path, &is_trusted)) {
        return false;
    }
    if (is_trusted && outfile_is_stream(path)) {
        f->fd = outfile_is_stdout(path)
                    ? fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0)
                    : open(path, O_WRONLY | O_NOCTTY | O_CLOEXEC);
        return f->fd >= 0;
    }
    if (!is_trusted && w.error == ENOENT && lstat(path, &old) == 0) {
        return false; /* a dangling link */
    }
    f->path = is_trusted ? realpath(path, NULL) : mem_strdup(w.entry);
    if (f->path == NULL) {
        return false; /* an empty path */
    }
    f->temporary =
        mem_printf("%s.part-%08" PRIx32, f->path, (uint32_t)random_u64());
    if (!open_temporary(f, mode)) {
        return false;
    }
    /*
     * Copy the old permissions only together with the old owner and group;
     * otherwise they could reveal the data.
     */
    if (is_trusted && stat(f->path, &old) == 0 &&
        fchown(f->fd, old.st_uid, old.st_gid) == 0) {
        /*
         * Another user may have moved a readable file of ours into a shared
         * directory. Ignore an error: some file systems have no permissions.
         */
        (void)fchmod(f->fd, old.st_mode & (w.is_shared ? mode : 0777));
    }
    return true;
}

bool outfile_create(struct outfile *f, const char *path, mode_t mode)
{
    struct path_walk w;
    bool is_trusted;

    /* No temporary name is needed: open() and linkat() never replace a file. */
    *f = (struct outfile){
        .fd = -1, .path = mem_strdup(path), .temporary = mem_strdup(path)};
    return find_file(&w, path, &is_trusted) && open_temporary(f, mode);
}

char *outfile_describe_error(const char *path)
{
    int error = errno;
    struct path_walk w;

    return path_find_planted(&w, path, 0) ? path_describe_planted(&w)
                                          : mem_strdup(strerror(error));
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
    if (f->path == NULL) {
        /* EINVAL is not a failure: a pipe cannot be synced. */
        return fsync(f->fd) == 0 || errno == EINVAL;
    }
    if (fsync(f->fd) != 0 || !give_name(f) ||
        rename(f->temporary, f->path) != 0) {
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
