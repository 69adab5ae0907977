/*
 * claim.c - locks a data directory, and recognizes by file names which program
 * has used it.
 */
#include "server/recovery/claim.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/datadir/restoremark.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/log/metadata.h"
#include "server/recovery/markers.h"

#define MARKER_TEXT                                                            \
    "This is a data directory of pawl. This file keeps etcd from starting "    \
    "here.\n"
/* Installers look for this directory to learn whether a member has data. */
#define MARKER_WAL "wal"
#define ETCD_DATABASE "snap/db"
#define COW_ADVICE                                                             \
    "deleting keys may not free space on a full disk; see \"File systems\" "   \
    "in docs/operate/disks.md"

/* The files that may be all that is left of a member, as shell patterns. */
#define PAWL_FILES                                                             \
    "raft.db*", "state.db*", (RESTORE_DRAFT "*"), (METADATA_FILE "*"),         \
        "peerkey*", "addresses", "diverged*", "rejected*", "level-*"

static const char *const none[] = {nullptr};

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
        log_line(LOG_WARN, "%s: cannot disable copy-on-write: %s; " COW_ADVICE,
                 path, strerror(errno));
    }
    if (state_uses_copy_on_write(dir_fd)) {
        log_line(LOG_WARN, "%s/state.db uses copy-on-write; " COW_ADVICE, path);
    }
}

/*
 * A container engine creates volumes owned by root, while the image runs as
 * another user. So the error for a missing permission names that user.
 */
static char *describe_failure(const char *action, const char *path, int error)
{
    unsigned user = geteuid(), group = getegid();

    if (error != EACCES) {
        return mem_printf("cannot %s the data directory %s: %s", action, path,
                          strerror(error));
    }
    return mem_printf(
        "cannot %s the data directory %s: %s; pawld is running as user %u: "
        "grant that user access to the directory or volume with 'chown -R "
        "%u:%u' and 'chmod -R u+rwX', or run pawld as the current owner",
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
        return nullptr;
    }
    error = errno;
    close(*fd);
    *fd = -1;
    return mem_printf(
        "cannot lock the data directory %s: %s", path,
        error == EWOULDBLOCK
            ? "it is in use by another process; is another pawld running?"
            : strerror(error));
}

char *claim_create_for_owner(const char *data_dir, const char *path)
{
    struct stat parent;
    int error;

    if (files_exist(path)) {
        return nullptr;
    }
    error = files_make_directory(path);
    if (error == 0 && geteuid() == 0 &&
        (stat(data_dir, &parent) != 0 ||
         lchown(path, parent.st_uid, parent.st_gid) != 0)) {
        error = errno;
    }
    return error != 0 ? describe_failure("create", path, error) : nullptr;
}

/* If --data-dir itself is missing, chown alone cannot help. */
static char *describe_create_failure(const char *path, int error)
{
    char *copy = mem_strdup(path), *data_dir = dirname(copy), *why;

    if (error == EACCES && access(data_dir, F_OK) != 0 && errno == ENOENT) {
        why = mem_printf(
            "cannot create the data directory %s: %s; %s does not exist. "
            "Create it or mount a volume there, and give it to pawld's user "
            "with 'chown -R %u:%u', or choose another --data-dir",
            path, strerror(error), data_dir, (unsigned)geteuid(),
            (unsigned)getegid());
    } else {
        why = describe_failure("create", path, error);
    }
    free(copy);
    return why;
}

char *claim_lock(const char *path, bool create, int *fd)
{
    int error = create ? files_make_directory(path) : 0;
    char *why;

    if (error != 0) {
        *fd = -1;
        return describe_create_failure(path, error);
    }
    why = claim_lock_to_read(path, fd);
    if (why == nullptr) {
        disable_copy_on_write(*fd, path);
    }
    return why;
}

char *claim_check_writable(const char *path)
{
    static const char *const names[] = {
        ".",          "raft.db",      "raft.db-wal",
        "state.db",   "state.db-wal", "state.db-shm",
        METADATA_FILE};
    bool is_denied = false;

    for (size_t i = 0; i < ARRAY_LENGTH(names) && !is_denied; i++) {
        char *file = mem_printf("%s/%s", path, names[i]);

        is_denied = faccessat(AT_FDCWD, file, R_OK | W_OK, AT_EACCESS) != 0 &&
                    errno == EACCES;
        free(file);
    }
    return is_denied ? describe_failure("write to", path, EACCES) : nullptr;
}

static char *reject_etcd(const char *path, const char *name)
{
    return mem_printf(
        "%s contains etcd data (%s), which pawld cannot use directly. The "
        "data is unchanged: if pawld was installed over etcd, it is safe to "
        "put etcd back. To migrate a cluster, follow "
        "docs/deploy/migrating.md. To import only an etcd snapshot or "
        "member/" ETCD_DATABASE
        ", run 'pawld --restore-from FILE --data-dir NEW'. To start without "
        "the data, move %s out of the directory",
        path, name, name);
}

static char *reject_used(const char *path, const char *name)
{
    return mem_printf(
        "the data directory %s is not empty: it contains %s. To start the "
        "existing member, put back any of its files that are missing. To "
        "start a new member, use a new --data-dir or move these files away",
        path, name);
}

static char *reject_parent(const char *data_dir, const char *name)
{
    return mem_printf("%s contains %s, which looks like a data directory. To "
                      "start that member, set --data-dir to %s/%s. To start a "
                      "new member, use a new --data-dir",
                      data_dir, name, data_dir, name);
}

static char *reject_layout(const char *data_dir, const char *name)
{
    return mem_printf("%s contains %s, but pawld keeps its files in the "
                      "'member' subdirectory of --data-dir. If this is that "
                      "subdirectory, set --data-dir to its parent. If the file "
                      "is a copy, move it out of the data directory",
                      data_dir, name);
}

/* Returns the error from reject() if the directory has an entry that matches a
 * pattern of names, and none of allowed. */
static char *check_absent(const char *directory, const char *const *names,
                          const char *const *allowed,
                          char *(*reject)(const char *, const char *))
{
    char *name, *why;
    int error = files_find(directory, names, allowed, &name);

    if (error != 0) {
        return describe_failure("list", directory, error);
    }
    why = name != nullptr ? reject(directory, name) : nullptr;
    free(name);
    return why;
}

static bool has_file(const char *directory, const char *name)
{
    char *path = mem_printf("%s/%s", directory, name);
    bool exists = files_exist(path);

    free(path);
    return exists;
}

/* Does path have all files of a member, or of a finished restore? A clean stop
 * removes state.db-wal, so that file counts as missing only if it lies in
 * data_dir without a database. */
static bool is_complete(const char *data_dir, const char *path)
{
    if (!has_file(path, "state.db") || (has_file(data_dir, "state.db-wal") &&
                                        !has_file(data_dir, "state.db"))) {
        return false;
    }
    if (!has_file(path, "raft.db")) {
        return has_file(path, BOOTSTRAP_MARKER) &&
               !has_file(data_dir, "raft.db");
    }
    return has_file(path, "raft.db-wal") && has_file(path, METADATA_FILE) &&
           has_file(path, "peerkey");
}

char *claim_check_data_dir(const char *data_dir, const char *path)
{
    static const char *const misplaced[] = {PAWL_FILES, nullptr};
    /* These names are found in the parent of a data directory, and in etcd's
     * subdirectory "member". So --data-dir is probably wrong. */
    static const char *const of_etcd[] = {"*.etcd", "wal", nullptr};
    static const char *const of_pawl[] = {"*.pawl", nullptr};
    char *why = check_absent(data_dir, misplaced, none, reject_layout);

    if (why != nullptr && is_complete(data_dir, path)) {
        free(why);
        return nullptr;
    }
    if (why != nullptr || files_exist(path)) {
        return why;
    }
    why = check_absent(data_dir, of_etcd, none, reject_etcd);
    return why != nullptr
               ? why
               : check_absent(data_dir, of_pawl, none, reject_parent);
}

/* The names "snap" and "wal" prove nothing, because pawl's markers have them
 * too. */
char *claim_check_no_etcd(const char *path)
{
    static const char *const logs[] = {"*.wal", nullptr};
    char *wal = mem_printf("%s/" MARKER_WAL, path);
    char *database = mem_printf("%s/" ETCD_DATABASE, path);
    char *log, *why = nullptr;
    int error = files_find(wal, logs, none, &log);

    if (log != nullptr || files_exist(database)) {
        why = reject_etcd(path, "snap and wal");
    } else if (error != 0) {
        why = describe_failure("list", path, error);
    }
    free(log);
    free(wal);
    free(database);
    return why;
}

char *claim_check_unused(const char *path, const char *const *allowed)
{
    static const char *const used[] = {PAWL_FILES, "snapshot", ETCD_MARKER,
                                       nullptr};
    char *why = claim_check_no_etcd(path);

    return why != nullptr ? why
                          : check_absent(path, used, allowed, reject_used);
}

char *claim_check_no_restore(const char *data_dir)
{
    return has_file(data_dir, RESTORE_MARK)
               ? mem_printf("a restore into %s has failed; retry it, or delete "
                            "%s/" RESTORE_MARK " to start without the backup",
                            data_dir, data_dir)
               : nullptr;
}

void claim_end_restore(const char *data_dir)
{
    char *path = mem_printf("%s/" RESTORE_MARK, data_dir);

    files_remove_unsynced(path);
    free(path);
}

/* A pattern such as "*.new" could match an operator's copy of a database. */
void claim_remove_temporary_files(const char *path)
{
    static const char *const names[] = {
        METADATA_FILE,     BOOTSTRAP_MARKER,   ETCD_MARKER,
        "addresses",       "diverged",         "init",
        "peerkey",         "peerkey.copy",     "rejected",
        "raft.db.rewrite", "state.db.rewrite", "scrub"};

    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        char *file = mem_printf("%s/%s.new", path, names[i]);

        if (files_exist(file)) {
            (void)files_remove(file); /* the next start tries again */
        }
        free(file);
    }
}

void claim_mark(const char *path)
{
    char *marker = mem_printf("%s/" ETCD_MARKER, path);
    char *wal = mem_printf("%s/" MARKER_WAL, path);
    int error = files_make_directory(wal);

    /* An empty directory in the place of the marker would let etcd start. */
    if (error == 0 && rmdir(marker) != 0 && errno != ENOENT &&
        errno != ENOTDIR) {
        error = errno;
    }
    if (error == 0 && !files_exist(marker)) {
        error = files_replace(marker, MARKER_TEXT, strlen(MARKER_TEXT));
    }
    if (error != 0) {
        log_line(
            LOG_WARN,
            "cannot write the marker file that keeps etcd from using %s: %s",
            path, strerror(error));
    }
    free(marker);
    free(wal);
}
