/*
 * files.c - paths to simulated disks.
 */
#include "tests/sim/disk/files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <sqlite3.h>

#include "proto/datadir/restoremark.h"
#include "raft/base.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/system/threads.h"

#define PREFIX "/sim/"
#define MEMBER "/member"
#define MOUNTS_MAX 64
#define FILES_OPEN_MAX 128
#define SPARE_BYTES ((uint64_t)64 << 20) /* as in server/snapshot/file.c */
#define DESCRIPTOR_BASE 1000000          /* above all real ones */

struct mount {
    char name[FILES_ROOT_SIZE];
    struct disk *disk; /* NULL: free */
};

/* The open file behind a descriptor. */
struct open_file {
    struct disk *disk; /* NULL: free */
    sqlite3_file *file;
    bool is_directory;
    char name[64]; /* for a directory, a file name follows the '/' */
    off_t at;      /* offset for read() and write() */
};

static struct mount mounts[MOUNTS_MAX];
static struct open_file open_files[FILES_OPEN_MAX];

/* ---- paths --------------------------------------------------------------- */

/*
 * The disk of a path, and the file's name on it. Returns NULL for a real path.
 */
static struct disk *disk_of(const char *path, const char **name)
{
    const struct process *p = threads_current();
    const char *at = path + sizeof(PREFIX) - 1, *slash;
    struct disk *found = nullptr;

    if (path == nullptr || strncmp(path, PREFIX, sizeof(PREFIX) - 1) != 0) {
        return nullptr;
    }
    /* This marker is outside the member directory, and is never written. */
    if (strstr(at, "/" RESTORE_MARK) != nullptr) {
        return nullptr;
    }
    slash = strchr(at, '/');
    for (size_t i = 0; i < MOUNTS_MAX; i++) {
        const struct mount *m = &mounts[i];
        size_t length = slash != nullptr ? (size_t)(slash - at) : strlen(at);

        if (m->disk != nullptr && strlen(m->name) == length &&
            strncmp(m->name, at, length) == 0 &&
            (found == nullptr || (p != nullptr && m->disk == p->disk))) {
            found = m->disk;
        }
    }
    ASSERT(found != nullptr); /* it is mounted */
    /* A copy of the member directory must have all files of the member. */
    ASSERT(slash != nullptr && strncmp(slash, MEMBER, strlen(MEMBER)) == 0);
    at = slash + strlen(MEMBER);
    ASSERT(*at == '/' || *at == '\0');
    *name = *at == '/' ? at + 1 : "";
    return found;
}

static int fail(int code)
{
    errno = code == SQLITE_FULL                 ? ENOSPC
            : code == SQLITE_CANTOPEN           ? ENOENT
            : code == SQLITE_IOERR_DELETE_NOENT ? ENOENT
                                                : EIO;
    return -1;
}

static sqlite3_vfs *vfs_of(const struct disk *d)
{
    return sqlite3_vfs_find(disk_vfs(d));
}

/* ---- SQLite -------------------------------------------------------------- */

static sqlite3_vfs *real_vfs(sqlite3_vfs *vfs)
{
    return vfs->pAppData;
}

static int vfs_open(sqlite3_vfs *vfs, const char *path, sqlite3_file *file,
                    int flags, int *out_flags)
{
    const char *name;
    struct disk *d = disk_of(path, &name);

    if (d != nullptr) {
        vfs = vfs_of(d);
        return vfs->xOpen(vfs, name, file, flags, out_flags);
    }
    vfs = real_vfs(vfs);
    return vfs->xOpen(vfs, path, file, flags, out_flags);
}

static int vfs_delete(sqlite3_vfs *vfs, const char *path, int sync_dir)
{
    const char *name = path;
    struct disk *d = disk_of(path, &name);

    vfs = d != nullptr ? vfs_of(d) : real_vfs(vfs);
    return vfs->xDelete(vfs, name, sync_dir);
}

static int vfs_access(sqlite3_vfs *vfs, const char *path, int flags, int *out)
{
    const char *name = path;
    struct disk *d = disk_of(path, &name);

    vfs = d != nullptr ? vfs_of(d) : real_vfs(vfs);
    return vfs->xAccess(vfs, name, flags, out);
}

static int vfs_full_pathname(sqlite3_vfs *vfs, const char *path, int n,
                             char *out)
{
    const char *name;

    if (disk_of(path, &name) != nullptr) {
        (void)snprintf(out, (size_t)n, "%s", path);
        return SQLITE_OK;
    }
    vfs = real_vfs(vfs);
    return vfs->xFullPathname(vfs, path, n, out);
}

static int vfs_randomness(sqlite3_vfs *vfs, int n, char *out)
{
    (void)vfs;
    memset(out, 0, (size_t)n); /* the generator is seeded by the run */
    return n;
}

/*
 * Register the default VFS. It is derived from a disk's VFS, so both have the
 * same clock.
 */
static void register_vfs(const struct disk *d)
{
    static sqlite3_vfs vfs;

    if (vfs.zName == nullptr) {
        sqlite3_vfs *real = sqlite3_vfs_find(nullptr);

        vfs = *sqlite3_vfs_find(disk_vfs(d));
        vfs.szOsFile = real->szOsFile + disk_handle_size();
        vfs.mxPathname = real->mxPathname;
        vfs.zName = "sim";
        vfs.pAppData = real;
        vfs.xOpen = vfs_open;
        vfs.xDelete = vfs_delete;
        vfs.xAccess = vfs_access;
        vfs.xFullPathname = vfs_full_pathname;
        vfs.xRandomness = vfs_randomness;
        ASSERT(sqlite3_vfs_register(&vfs, 1) == SQLITE_OK);
    }
}

void files_mount(struct disk *d, const char *name, char root[FILES_ROOT_SIZE])
{
    size_t i = 0;

    register_vfs(d);
    while (i < MOUNTS_MAX && mounts[i].disk != nullptr) {
        i++;
    }
    ASSERT(i < MOUNTS_MAX);
    mounts[i].disk = d;
    (void)snprintf(mounts[i].name, sizeof mounts[i].name, "%s", name);
    (void)snprintf(root, FILES_ROOT_SIZE, PREFIX "%s" MEMBER, name);
}

void files_unmount(const struct disk *d)
{
    for (size_t i = 0; i < FILES_OPEN_MAX; i++) {
        ASSERT(open_files[i].disk != d);
    }
    for (size_t i = 0; i < MOUNTS_MAX; i++) {
        if (mounts[i].disk == d) {
            mounts[i].disk = nullptr;
        }
    }
}

/* ---- descriptors --------------------------------------------------------- */

static struct open_file *file_of(int descriptor)
{
    if (descriptor < DESCRIPTOR_BASE) {
        return nullptr;
    }
    ASSERT(descriptor < DESCRIPTOR_BASE + FILES_OPEN_MAX &&
           open_files[descriptor - DESCRIPTOR_BASE].disk != nullptr);
    return &open_files[descriptor - DESCRIPTOR_BASE];
}

static struct open_file *take_descriptor(int *descriptor)
{
    for (int i = 0; i < FILES_OPEN_MAX; i++) {
        if (open_files[i].disk == nullptr) {
            *descriptor = DESCRIPTOR_BASE + i;
            return &open_files[i];
        }
    }
    ASSERT(false); /* a file was not closed */
    return nullptr;
}

static int open_directory(struct disk *d, const char *name)
{
    int descriptor;
    struct open_file *f = take_descriptor(&descriptor);
    size_t length = strlen(name);

    while (length > 0 && name[length - 1] == '/') {
        length--;
    }
    *f = (struct open_file){.disk = d, .is_directory = true};
    (void)snprintf(f->name, sizeof f->name, "%.*s%s", (int)length, name,
                   length > 0 ? "/." : ".");
    return descriptor;
}

static int open_file(struct disk *d, const char *name, int flags)
{
    sqlite3_vfs *vfs = vfs_of(d);
    sqlite3_file *file = raft_mem_alloc(1, (size_t)vfs->szOsFile);
    /*
     * Syncing a database file does not sync its directory, just like fsync().
     */
    int rc = vfs->xOpen(vfs, name, file,
                        SQLITE_OPEN_MAIN_DB |
                            (flags & O_CREAT ? SQLITE_OPEN_CREATE : 0),
                        nullptr);
    struct open_file *f;
    int descriptor;

    if (rc == SQLITE_OK && (flags & O_TRUNC)) {
        rc = file->pMethods->xTruncate(file, 0);
        if (rc != SQLITE_OK) {
            (void)file->pMethods->xClose(file); /* it never fails */
        }
    }
    if (rc != SQLITE_OK) {
        raft_mem_free(file);
        return fail(rc == SQLITE_CANTOPEN && disk_file_size(d, name) >= 0
                        ? SQLITE_IOERR
                        : rc);
    }
    f = take_descriptor(&descriptor);
    *f = (struct open_file){.disk = d, .file = file};
    (void)snprintf(f->name, sizeof f->name, "%s", name);
    return descriptor;
}

static ssize_t read_at(struct open_file *f, void *to, size_t size, off_t at)
{
    sqlite3_int64 end = 0;
    size_t here;
    int rc = f->file->pMethods->xFileSize(f->file, &end);

    if (rc != SQLITE_OK) {
        return fail(rc);
    }
    here = at >= end ? 0 : (size_t)(end - at);
    here = here < size ? here : size;
    rc = here > 0 ? f->file->pMethods->xRead(f->file, to, (int)here, at)
                  : SQLITE_OK;
    return rc == SQLITE_OK ? (ssize_t)here : fail(rc);
}

static ssize_t write_at(struct open_file *f, const void *data, size_t size,
                        off_t at)
{
    int rc = size > 0 ? f->file->pMethods->xWrite(f->file, data, (int)size, at)
                      : SQLITE_OK;

    return rc == SQLITE_OK ? (ssize_t)size : fail(rc);
}

/* ---- system calls -------------------------------------------------------- */

/* The linker redirects each call of x to __wrap_x; __real_x is the original. */
#define WRAP(type, name, ...)                                                  \
    type __real_##name(__VA_ARGS__);                                           \
    type __wrap_##name(__VA_ARGS__);                                           \
    type __wrap_##name(__VA_ARGS__)

int __real_open(const char *path, int flags, ...);
int __wrap_open(const char *path, int flags, ...);
int __wrap_open(const char *path, int flags, ...)
{
    const char *name;
    struct disk *d = disk_of(path, &name);
    unsigned mode = 0;
    va_list args;

    if (d == nullptr) {
        va_start(args, flags);
        mode = flags & O_CREAT ? va_arg(args, unsigned) : 0;
        va_end(args);
        return __real_open(path, flags, mode);
    }
    return flags & O_DIRECTORY ? open_directory(d, name)
                               : open_file(d, name, flags);
}

WRAP(int, close, int descriptor)
{
    struct open_file *f = file_of(descriptor);

    if (f == nullptr) {
        return __real_close(descriptor);
    }
    if (f->file != nullptr) {
        (void)f->file->pMethods->xClose(f->file); /* it never fails */
        raft_mem_free(f->file);
    }
    *f = (struct open_file){};
    return 0;
}

WRAP(ssize_t, pread, int descriptor, void *to, size_t size, off_t at)
{
    struct open_file *f = file_of(descriptor);

    return f == nullptr ? __real_pread(descriptor, to, size, at)
                        : read_at(f, to, size, at);
}

WRAP(ssize_t, pwrite, int descriptor, const void *data, size_t size, off_t at)
{
    struct open_file *f = file_of(descriptor);

    return f == nullptr ? __real_pwrite(descriptor, data, size, at)
                        : write_at(f, data, size, at);
}

WRAP(ssize_t, read, int descriptor, void *to, size_t size)
{
    struct open_file *f = file_of(descriptor);
    ssize_t n;

    if (f == nullptr) {
        return __real_read(descriptor, to, size);
    }
    n = read_at(f, to, size, f->at);
    f->at += n > 0 ? n : 0;
    return n;
}

/* With _FORTIFY_SOURCE, the compiler turns some calls into these. */
WRAP(int, __open_2, const char *path, int flags)
{
    return __wrap_open(path, flags);
}

WRAP(ssize_t, __read_chk, int descriptor, void *to, size_t size,
     size_t capacity)
{
    ASSERT(size <= capacity);
    return __wrap_read(descriptor, to, size);
}

WRAP(ssize_t, __pread_chk, int descriptor, void *to, size_t size, off_t at,
     size_t capacity)
{
    ASSERT(size <= capacity);
    return __wrap_pread(descriptor, to, size, at);
}

WRAP(ssize_t, write, int descriptor, const void *data, size_t size)
{
    struct open_file *f = file_of(descriptor);
    ssize_t n;

    if (f == nullptr) {
        return __real_write(descriptor, data, size);
    }
    n = write_at(f, data, size, f->at);
    f->at += n > 0 ? n : 0;
    return n;
}

/* No other process runs on that disk. */
WRAP(int, flock, int descriptor, int operation)
{
    return file_of(descriptor) == nullptr ? __real_flock(descriptor, operation)
                                          : 0;
}

WRAP(int, fsync, int descriptor)
{
    struct open_file *f = file_of(descriptor);
    int rc;

    if (f == nullptr) {
        return __real_fsync(descriptor);
    }
    rc = f->is_directory
             ? disk_sync_directory(f->disk, f->name)
             : f->file->pMethods->xSync(f->file, SQLITE_SYNC_NORMAL);
    return rc == SQLITE_OK ? 0 : fail(rc);
}

WRAP(int, fdatasync, int descriptor)
{
    return file_of(descriptor) == nullptr ? __real_fdatasync(descriptor)
                                          : __wrap_fsync(descriptor);
}

WRAP(int, ftruncate, int descriptor, off_t size)
{
    struct open_file *f = file_of(descriptor);
    int rc;

    if (f == nullptr) {
        return __real_ftruncate(descriptor, size);
    }
    rc = f->file->pMethods->xTruncate(f->file, size);
    return rc == SQLITE_OK ? 0 : fail(rc);
}

WRAP(int, fstat, int descriptor, struct stat *st)
{
    struct open_file *f = file_of(descriptor);
    sqlite3_int64 size;
    int rc;

    if (f == nullptr) {
        return __real_fstat(descriptor, st);
    }
    rc = f->file->pMethods->xFileSize(f->file, &size);
    *st = (struct stat){
        .st_mode = S_IFREG, .st_size = size, .st_blocks = (size + 511) / 512};
    return rc == SQLITE_OK ? 0 : fail(rc);
}

WRAP(int, posix_fallocate, int descriptor, off_t at, off_t size)
{
    struct open_file *f = file_of(descriptor);
    struct stat st;

    if (f == nullptr) {
        return __real_posix_fallocate(descriptor, at, size);
    }
    if (__wrap_fstat(descriptor, &st) != 0) {
        return errno;
    }
    if (at + size <= st.st_size) {
        return 0;
    }
    if ((uint64_t)(at + size - st.st_size) > disk_free_bytes(f->disk)) {
        return ENOSPC;
    }
    return __wrap_ftruncate(descriptor, at + size) == 0 ? 0 : errno;
}

WRAP(int, sync_file_range, int descriptor, off_t at, off_t size, unsigned flags)
{
    return file_of(descriptor) == nullptr
               ? __real_sync_file_range(descriptor, at, size, flags)
               : 0;
}

WRAP(int, stat, const char *path, struct stat *st)
{
    const char *name;
    struct disk *d = disk_of(path, &name);
    long size;

    if (d == nullptr) {
        return __real_stat(path, st);
    }
    if (disk_stopped(d)) {
        return fail(SQLITE_IOERR);
    }
    size = disk_file_size(d, name);
    *st = (struct stat){.st_mode = S_IFREG, .st_size = size};
    return size >= 0 ? 0 : fail(SQLITE_CANTOPEN);
}

WRAP(int, access, const char *path, int mode)
{
    const char *name;
    struct disk *d = disk_of(path, &name);

    if (d == nullptr) {
        return __real_access(path, mode);
    }
    return disk_file_size(d, name) >= 0 ? 0 : fail(SQLITE_CANTOPEN);
}

WRAP(int, rename, const char *from, const char *to)
{
    const char *from_name, *to_name;
    struct disk *d = disk_of(from, &from_name);
    int rc;

    if (d == nullptr) {
        return __real_rename(from, to);
    }
    ASSERT(disk_of(to, &to_name) == d);
    rc = disk_rename(d, from_name, to_name);
    return rc == SQLITE_OK ? 0 : fail(rc);
}

WRAP(int, unlink, const char *path)
{
    const char *name;
    struct disk *d = disk_of(path, &name);
    int rc;

    if (d == nullptr) {
        return __real_unlink(path);
    }
    rc = vfs_of(d)->xDelete(vfs_of(d), name, 0);
    return rc == SQLITE_OK ? 0 : fail(rc);
}

/* A directory exists if it contains a file. */
WRAP(int, mkdir, const char *path, mode_t mode)
{
    const char *name;

    if (disk_of(path, &name) == nullptr) {
        return __real_mkdir(path, mode);
    }
    errno = EEXIST;
    return -1;
}

/*
 * The free space for a file. A member that receives a snapshot has space for
 * one, but not for a second one in addition to an earlier partial transfer. All
 * other files have plenty of space.
 */
static uint64_t free_space_on(const struct disk *d, const char *name)
{
    long largest = 0, received = disk_file_size(d, name);
    const struct cluster *c;

    if (!limits_have_space(threads_current(), name)) {
        return SPARE_BYTES - 1;
    }
    if (strcmp(name, "snapshot/incoming.db") != 0) {
        return (uint64_t)4 << 30;
    }
    c = threads_current()->cluster;
    for (unsigned i = 0; i < c->n_slots; i++) {
        long size =
            disk_file_size(c->processes[i].disk, "snapshot/outgoing.db");

        largest = size > largest ? size : largest;
    }
    return SPARE_BYTES +
           (uint64_t)(largest > received ? largest - received : 0);
}

WRAP(int, statvfs, const char *path, struct statvfs *fs)
{
    const char *name;
    const struct disk *d = disk_of(path, &name);

    if (d == nullptr) {
        return __real_statvfs(path, fs);
    }
    *fs = (struct statvfs){.f_frsize = 1, .f_bavail = free_space_on(d, name)};
    if (disk_capacity(d) > 0) {
        fs->f_blocks = disk_capacity(d);
        fs->f_bavail = disk_free_bytes(d);
    }
    return 0;
}
