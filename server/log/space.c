/*
 * space.c - manages the disk reserve, and measures the remaining free space.
 */
#include "server/log/space.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/logger.h"
#include "server/base/stall.h"

/* The reserve is at most the size of the file system divided by this number. */
#define RESERVE_DIVISOR 8
/* The default WAL sizes need a reserve of at least this size. */
#define USUAL_BYTES ((uint64_t)32 << 20)
/* The reserve is allocated in pieces, because btrfs frees only whole pieces
 * when a file shrinks. */
#define PIECE_BYTES ((uint64_t)4 << 20)
/* Backups, snapshots and a restart each create a few files. */
#define FREE_INODES_MIN 100

struct space {
    char *directory;
    char *path;           /* the path of the reserve file */
    int fd;               /* -1: not open */
    uint64_t bytes;       /* the reserve's base size; 0: no reserve */
    uint64_t total_bytes; /* the size of the file system; 0: unknown */
    pthread_mutex_t mutex;
    /* The next three fields are guarded by mutex. */
    uint64_t held_bytes; /* the reserve's size; 0: it is released */
    /*
     * A quota is suspected: a write failed although the file system reports
     * free space.
     */
    bool is_limited;
    atomic_bool low;                   /* the member is out of disk space */
    atomic_bool lacks_inodes;          /* as last measured */
    atomic_uint_fast64_t free_bytes;   /* as last measured */
    atomic_uint_fast64_t usable_bytes; /* free_bytes + held_bytes */
    atomic_uint_fast64_t delete_bytes, unwritten_bytes; /* see space_expect() */
};

static uint64_t mib(uint64_t bytes)
{
    return bytes >> 20;
}

/* Returns false, and changes nothing, if the free space cannot be measured. */
static bool measure(struct space *s, uint64_t *free_bytes, uint64_t *all_bytes)
{
    struct statvfs fs;

    if (statvfs(s->directory, &fs) != 0) {
        return false;
    }
    *free_bytes = (uint64_t)fs.f_bavail * fs.f_frsize;
    *all_bytes = (uint64_t)fs.f_blocks * fs.f_frsize;
    /* A file system without a limit, such as btrfs, reports 0 inodes. */
    atomic_store(&s->lacks_inodes,
                 fs.f_files > 0 && fs.f_favail < FREE_INODES_MIN);
    atomic_store(&s->free_bytes, *free_bytes);
    atomic_store(&s->usable_bytes, *free_bytes + s->held_bytes);
    return true;
}

/* ---- the file ------------------------------------------------------------ */

/* A read-only mount or a wrong owner must not look like a full disk. */
static void exit_if_unwritable(const struct space *s, int error)
{
    if (error == EROFS || error == EACCES || error == EPERM) {
        log_die("cannot write %s: %s; make the data directory and its files "
                "writable, then restart",
                s->path, strerror(error));
    }
}

/* Returns false if the reserve file cannot be opened or created. */
static bool open_file(struct space *s)
{
    if (s->fd < 0) {
        s->fd = open(s->path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        if (s->fd < 0) {
            exit_if_unwritable(s, errno);
        }
    }
    return s->fd >= 0;
}

/*
 * Release the blocks of the reserve. Some file systems make them available only
 * after a sync.
 */
static void empty_file(struct space *s)
{
    s->held_bytes = 0;
    if (s->fd >= 0 && (ftruncate(s->fd, 0) != 0 || fsync(s->fd) != 0)) {
        log_line(LOG_WARN, "%s: cannot release the disk reserve: %s", s->path,
                 strerror(errno));
    }
}

/* The free space now. A failed measurement counts as no space. */
static uint64_t measure_free_bytes(struct space *s)
{
    uint64_t free_bytes, all_bytes;

    return measure(s, &free_bytes, &all_bytes) ? free_bytes : 0;
}

/* By how much the free space has grown since it was before_bytes. */
static uint64_t gained_bytes(struct space *s, uint64_t before_bytes)
{
    uint64_t free_bytes = measure_free_bytes(s);

    return free_bytes > before_bytes ? free_bytes - before_bytes : 0;
}

/* Release the reserve, and log an error if less than half of it became free. */
static void release_file(struct space *s)
{
    uint64_t held = s->held_bytes, before = measure_free_bytes(s), gained;

    empty_file(s);
    gained = gained_bytes(s, before);
    /* btrfs counts the blocks as free only after its next commit. */
    if (gained < held / 2 && syncfs(s->fd) == 0) {
        gained = gained_bytes(s, before);
    }
    if (gained < held / 2) {
        log_line(LOG_ERROR,
                 "%s: releasing the disk reserve of %" PRIu64
                 " MiB freed only %" PRIu64
                 " MiB: a file system snapshot still references its blocks, or "
                 "another program has used the space; delete such snapshots or "
                 "other files, or enlarge the file system",
                 s->directory, mib(held), mib(gained));
    }
}

/*
 * Allocate bytes for the reserve, and test that extra_bytes more would fit. If
 * they do not fit, release the reserve and return false.
 */
static bool fill_file(struct space *s, uint64_t bytes, uint64_t extra_bytes)
{
    uint64_t from = s->held_bytes, to = bytes + extra_bytes;
    int error = 0;

    if (!open_file(s)) {
        return false;
    }
    for (; error == 0 && from < to; from += PIECE_BYTES) {
        error = posix_fallocate(s->fd, (off_t)from,
                                (off_t)MIN(to - from, PIECE_BYTES));
        stall_timer_restart();
    }
    exit_if_unwritable(s, error);
    if (error != 0 || ftruncate(s->fd, (off_t)bytes) != 0) {
        empty_file(s);
        return false;
    }
    s->held_bytes = bytes;
    return true;
}

/* ---- enough or low ------------------------------------------------------- */

static void set_low(struct space *s, const char *why)
{
    if (!atomic_exchange(&s->low, true)) {
        log_line(LOG_ERROR,
                 "%s: out of disk space: %s; new puts, leases and locks may be "
                 "rejected until you free some space",
                 s->directory, why);
    }
}

/*
 * The size that the reserve should have. delete_bytes is rounded down to a
 * multiple of step; the base size covers the remainder.
 */
static uint64_t wanted_bytes(const struct space *s)
{
    uint64_t step = s->bytes / 4 + 1;

    return s->bytes + atomic_load(&s->delete_bytes) / step * step;
}

/*
 * The space that will be free in addition to the reserve once all changes are
 * written.
 */
static uint64_t available_bytes(const struct space *s)
{
    uint64_t usable = atomic_load(&s->usable_bytes);
    uint64_t needed = wanted_bytes(s) + atomic_load(&s->unwritten_bytes);

    return usable > needed ? usable - needed : 0;
}

/* Mark the disk as low, and return false, if too little space is left. */
static bool check_available(struct space *s)
{
    uint64_t available = available_bytes(s);
    char why[96];

    if (available >= s->bytes / 2) {
        return true;
    }
    if (!space_is_low(s)) {
        snprintf(why, sizeof(why),
                 "%" PRIu64 " MiB free, excluding the disk reserve",
                 mib(available));
        set_low(s, why);
    }
    return false;
}

static void resize_file(struct space *s, uint64_t bytes)
{
    s->is_limited = !fill_file(s, bytes, s->is_limited ? s->bytes : 0);
    if (s->is_limited) {
        set_low(s, "cannot allocate the disk reserve");
    }
}

/*
 * Measure the free space, and resize the reserve. The caller holds the mutex.
 */
static void update(struct space *s)
{
    uint64_t free_bytes, all_bytes, wanted, available;

    if (!measure(s, &free_bytes, &all_bytes) || s->bytes == 0 ||
        !check_available(s)) {
        return;
    }
    wanted = wanted_bytes(s);
    available = available_bytes(s);
    if (s->held_bytes > 0 ? s->held_bytes != wanted : available >= s->bytes) {
        resize_file(s, wanted);
    }
    if (s->held_bytes > 0 && available >= s->bytes &&
        atomic_exchange(&s->low, false)) {
        log_line(LOG_INFO,
                 "%s: disk space is available again: %" PRIu64
                 " MiB free, excluding the disk reserve of %" PRIu64 " MiB",
                 s->directory, mib(available), mib(wanted));
    }
}

/*
 * A write was rejected. If the file system still reports free space, the cause
 * is a quota. The caller holds the mutex.
 */
static void detect_quota(struct space *s)
{
    uint64_t free_bytes, all_bytes;

    s->is_limited =
        measure(s, &free_bytes, &all_bytes) && free_bytes >= s->bytes;
}

bool space_release_reserve(struct space *s, const char *operation)
{
    if (s == nullptr || s->bytes == 0) {
        return false;
    }
    pthread_mutex_lock(&s->mutex);
    detect_quota(s);
    if (s->held_bytes > 0) {
        log_line(
            LOG_WARN,
            "%s: no space left while %s; releasing the disk reserve of %" PRIu64
            " MiB",
            s->directory, operation, mib(s->held_bytes));
        release_file(s);
    }
    set_low(s, "a write failed");
    pthread_mutex_unlock(&s->mutex);
    return true;
}

void space_check(struct space *s)
{
    if (s != nullptr) {
        pthread_mutex_lock(&s->mutex);
        update(s);
        pthread_mutex_unlock(&s->mutex);
    }
}

void space_measure(struct space *s)
{
    uint64_t free_bytes, all_bytes;

    if (s != nullptr && pthread_mutex_trylock(&s->mutex) == 0) {
        (void)measure(s, &free_bytes, &all_bytes);
        pthread_mutex_unlock(&s->mutex);
    }
}

void space_expect(struct space *s, uint64_t delete_bytes,
                  uint64_t unwritten_bytes)
{
    if (s != nullptr && s->bytes > 0) {
        atomic_store(&s->delete_bytes, delete_bytes);
        atomic_store(&s->unwritten_bytes, unwritten_bytes);
        (void)check_available(s); /* space_is_low() has the result */
    }
}

bool space_is_low(const struct space *s)
{
    return s != nullptr && atomic_load(&s->low);
}

bool space_lacks_inodes(const struct space *s)
{
    return s != nullptr && atomic_load(&s->lacks_inodes);
}

uint64_t space_free_bytes(const struct space *s)
{
    return s != nullptr ? atomic_load(&s->free_bytes) : 0;
}

uint64_t space_total_bytes(const struct space *s)
{
    return s != nullptr ? s->total_bytes : 0;
}

uint64_t space_wal_bytes(const struct space *s)
{
    return s != nullptr && s->bytes < USUAL_BYTES ? s->bytes / 4 : 0;
}

/* ---- creating and freeing ------------------------------------------------ */

/*
 * The size of the reserve that an earlier start has left, or 0 if incomplete.
 */
static uint64_t find_file(struct space *s)
{
    struct stat st;

    return open_file(s) && fstat(s->fd, &st) == 0 &&
                   (uint64_t)st.st_blocks * 512 >= (uint64_t)st.st_size
               ? (uint64_t)st.st_size
               : 0;
}

static void begin(struct space *s)
{
    uint64_t free_bytes = 0, all_bytes = 0;

    if (!measure(s, &free_bytes, &all_bytes)) {
        log_line(LOG_WARN,
                 "%s: cannot determine the free space: %s; continuing without "
                 "a disk reserve",
                 s->directory, strerror(errno));
        s->bytes = 0;
    }
    s->total_bytes = all_bytes;
    s->bytes = MIN(s->bytes, all_bytes / RESERVE_DIVISOR);
    if (s->bytes == 0) {
        if (access(s->path, F_OK) == 0 && open_file(s)) {
            empty_file(s); /* release the reserve of an earlier start */
        }
        return;
    }
    s->held_bytes = find_file(s);
    update(s);
    /* Test for a quota by making the reserve larger for a moment. */
    if (s->held_bytes > 0 && !space_is_low(s)) {
        (void)fill_file(s, s->bytes, s->bytes / 2);
    }
    if (s->held_bytes == 0 || space_is_low(s)) {
        /* Startup needs space, so release even an incomplete reserve. */
        release_file(s);
        set_low(s, "cannot allocate the disk reserve");
    }
}

struct space *space_new(const char *member_dir, uint64_t reserve_bytes)
{
    struct space *s = mem_alloc(1, sizeof(*s));

    s->directory = mem_strdup(member_dir);
    s->path = mem_printf("%s/reserve", member_dir);
    s->bytes = reserve_bytes;
    s->fd = -1;
    pthread_mutex_init(&s->mutex, nullptr);
    begin(s);
    return s;
}

void space_free(struct space *s)
{
    if (s == nullptr) {
        return;
    }
    if (s->fd >= 0) {
        close(s->fd);
    }
    pthread_mutex_destroy(&s->mutex);
    free(s->directory);
    free(s->path);
    free(s);
}
