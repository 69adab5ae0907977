/*
 * claim.c - the lock on a data directory, and the names of files that show
 * which program has used the directory.
 */
#include "server/recovery/claim.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/log/metadata.h"

/* etcd needs a directory with this name, so it exits if it finds a file. */
#define MARKER "member/snap"
#define MARKER_TEXT                                                            \
    "This is a data directory of pawl. This file keeps etcd from starting "    \
    "here.\n"
/* Installers look for this directory to learn whether a member has data. */
#define MARKER_WAL "member/wal"
#define ETCD_DATABASE "member/snap/db"
#define COW_ADVICE                                                             \
    "deletes may not free a full disk: see \"File systems\" in "               \
    "docs/operating.md"

/* Returns false, and sets errno, if the directory cannot get the attribute. */
static bool set_no_copy_on_write(int dir_fd)
{
    int flags = 0;

    if (ioctl(dir_fd, FS_IOC_GETFLAGS, &flags) != 0) {
        return false;
    }
    if ((flags & FS_NOCOW_FL) != 0) {
        return true;
    }
    flags |= FS_NOCOW_FL;
    return ioctl(dir_fd, FS_IOC_SETFLAGS, &flags) == 0;
}

/* Returns false also if state.db is missing, or its attributes are unknown. */
static bool state_uses_copy_on_write(int dir_fd)
{
    int fd = openat(dir_fd, "state.db", O_RDONLY | O_CLOEXEC), flags = 0;
    bool has_flags;

    if (fd < 0) {
        return false;
    }
    has_flags = ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0;
    close(fd);
    return has_flags && (flags & FS_NOCOW_FL) == 0;
}

/*
 * btrfs writes each change to new blocks, and frees an old extent only when all
 * of it is replaced. So a compaction would use space instead of freeing it. New
 * files inherit the attribute that turns this off; a file with data cannot get
 * it.
 */
static void disable_copy_on_write(int dir_fd, const char *path)
{
    struct statfs fs;
    bool is_btrfs =
        fstatfs(dir_fd, &fs) == 0 && (uint32_t)fs.f_type == BTRFS_SUPER_MAGIC;

    if (!is_btrfs) {
        return;
    }
    if (!set_no_copy_on_write(dir_fd)) {
        log_line(LOG_WARN, "%s: cannot turn off copy-on-write: %s; " COW_ADVICE,
                 path, strerror(errno));
    }
    if (state_uses_copy_on_write(dir_fd)) {
        log_line(LOG_WARN, "%s/state.db uses copy-on-write; " COW_ADVICE, path);
    }
}

/* A container engine creates a volume for root, and the image has another
 * user. So the error for a missing permission names that user. */
static char *describe_failure(const char *action, const char *path, int error)
{
    unsigned user = geteuid(), group = getegid();

    if (error != EACCES) {
        return mem_printf("cannot %s the data directory %s: %s", action, path,
                          strerror(error));
    }
    return mem_printf("cannot %s the data directory %s: %s; pawld runs as user "
                      "%u: give it the directory or its volume with 'chown -R "
                      "%u:%u', or run pawld as the owner",
                      action, path, strerror(error), user, user, group);
}

char *claim_lock_to_read(const char *path, int *fd)
{
    int error;

    *fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (*fd < 0) {
        return describe_failure("open", path, errno);
    }
    if (flock(*fd, LOCK_EX | LOCK_NB) == 0) {
        return NULL;
    }
    error = errno;
    close(*fd);
    *fd = -1;
    return mem_printf("cannot lock the data directory %s: %s", path,
                      error == EWOULDBLOCK
                          ? "another process uses it; is another pawld running?"
                          : strerror(error));
}

char *claim_lock(const char *path, bool create, int *fd)
{
    int error = create ? files_make_directory(path) : 0;
    char *why;

    if (error != 0) {
        *fd = -1;
        return describe_failure("create", path, error);
    }
    why = claim_lock_to_read(path, fd);
    if (why == NULL) {
        disable_copy_on_write(*fd, path);
    }
    return why;
}

char *claim_check_writable(const char *path, int fd)
{
    bool is_denied =
        faccessat(fd, ".", W_OK, AT_EACCESS) != 0 && errno == EACCES;

    return is_denied ? describe_failure("write to", path, EACCES) : NULL;
}

static char *cannot_list(const char *path, int error)
{
    return mem_printf("cannot list the data directory %s: %s", path,
                      strerror(error));
}

static char *refuse_etcd(const char *path, const char *name)
{
    return mem_printf(
        "%s contains data of etcd (%s), which pawld does not use: to serve "
        "that data, run 'pawld --restore-from FILE --data-dir NEW' with "
        "a snapshot of etcd or its " ETCD_DATABASE ", as docs/recovery.md "
        "describes; to start without it, move '%s' out of the directory",
        path, name, name);
}

/* The subdirectory "member" counts only by its contents, because the markers of
 * pawl are there too. */
char *claim_check_no_etcd(const char *path)
{
    static const char *const none[] = {NULL};
    static const char *const logs[] = {"*.wal", NULL};
    char *wal = mem_printf("%s/" MARKER_WAL, path);
    char *database = mem_printf("%s/" ETCD_DATABASE, path);
    char *log, *why = NULL;
    int error = files_find(wal, logs, none, &log);

    if (log != NULL || files_exist(database)) {
        why = refuse_etcd(path, "member");
    } else if (error != 0) {
        why = cannot_list(path, error);
    }
    free(log);
    free(wal);
    free(database);
    return why;
}

char *claim_check_unused(const char *path, const char *const *allowed)
{
    /* These names are found in the parent of a data directory of etcd, and in
     * its subdirectory "member". So --data-dir is probably wrong. */
    static const char *const of_etcd[] = {"*.etcd", "wal", NULL};
    static const char *const of_pawl[] = {
        "raft.db*", "state.db*", (RESTORE_DRAFT "*"), (METADATA_FILE "*"),
        "peerkey*", "addresses", "diverged*",         "rejected*",
        "snapshot", "*.pawl",    "level-*",           "member",
        NULL};
    char *name, *why = claim_check_no_etcd(path);
    int error;

    if (why != NULL) {
        return why;
    }
    error = files_find(path, of_etcd, allowed, &name);
    if (name != NULL) {
        why = refuse_etcd(path, name);
    } else if (error == 0) {
        error = files_find(path, of_pawl, allowed, &name);
    }
    if (error != 0) {
        why = cannot_list(path, error);
    } else if (why == NULL && name != NULL) {
        why = mem_printf("the data directory %s is not new, it contains %s: to "
                         "start the member whose data that is, put all of its "
                         "files back; for a new member, use another --data-dir "
                         "or move these files away",
                         path, name);
    }
    free(name);
    return why;
}

void claim_mark(const char *path)
{
    char *marker = mem_printf("%s/" MARKER, path);
    char *wal = mem_printf("%s/" MARKER_WAL, path);
    int error = files_exist(marker) ? 0 : files_make_directory(wal);

    if (error == 0 && !files_exist(marker)) {
        error = files_replace(marker, MARKER_TEXT, strlen(MARKER_TEXT));
    }
    if (error != 0) {
        log_line(LOG_WARN, "cannot write the marker for etcd in %s/member: %s",
                 path, strerror(error));
    }
    free(marker);
    free(wal);
}
