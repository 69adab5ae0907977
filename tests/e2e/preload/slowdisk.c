/*
 * slowdisk.c - intercepts the C library's fsync(), fdatasync() and pread(),
 * and delays or fails them as set in the file that SLOWDISK_ENV names.
 */
#include "tests/e2e/lib/slowdisk.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static struct slowdisk *disk;

__attribute__((constructor)) static void attach(void)
{
    const char *path = getenv(SLOWDISK_ENV);
    int fd = path != nullptr ? open(path, O_RDWR | O_CLOEXEC) : -1;

    if (fd < 0) {
        abort();
    }
    disk =
        mmap(nullptr, sizeof(*disk), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    if (disk == MAP_FAILED) {
        abort();
    }
}

static void pause_ms(unsigned ms)
{
    struct timespec ts = {ms / 1000, (long)(ms % 1000) * 1000000};

    nanosleep(&ts, nullptr);
}

static bool is_thread_stalled(void)
{
    char name[16];

    return prctl(PR_GET_NAME, name) == 0 &&
           strcmp(name, disk->stalled_thread) == 0;
}

static bool sync_hangs(void)
{
    unsigned stalled = atomic_load(&disk->stalled);

    return stalled == SLOWDISK_ONE_THREAD ? is_thread_stalled() : stalled != 0;
}

static bool read_hangs(void)
{
    return is_thread_stalled() &&
           atomic_load(&disk->stalled) != SLOWDISK_ONE_THREAD;
}

static void delay(void)
{
    unsigned min = atomic_load(&disk->min_ms), max = atomic_load(&disk->max_ms);
    unsigned nth = atomic_fetch_add(&disk->syncs, 1);

    if (max > 0) { /* all lengths in turn, far apart */
        pause_ms(min + nth * 37u % (max - min + 1));
    }
    atomic_fetch_add(&disk->waiting, 1);
    while (sync_hangs()) {
        pause_ms(1);
    }
    atomic_fetch_sub(&disk->waiting, 1);
}

static int forward(const char *name, int fd)
{
    int (*real)(int) = (int (*)(int))(intptr_t)dlsym(RTLD_NEXT, name);

    delay();
    return real(fd);
}

int fsync(int fd)
{
    return forward("fsync", fd);
}

int fdatasync(int fildes)
{
    return forward("fdatasync", fildes);
}

static bool has_bad_byte(int fd, size_t size, off_t offset)
{
    struct stat st;

    return atomic_load(&disk->bad_offset) - (uint64_t)offset < size &&
           fstat(fd, &st) == 0 && st.st_ino == atomic_load(&disk->bad_inode);
}

/* server/base/diskread.c reads with this function. */
ssize_t pread(int fd, void *buf, size_t nbytes, off_t offset)
{
    typedef ssize_t reader(int, void *, size_t, off_t);
    reader *real = (reader *)(intptr_t)dlsym(RTLD_NEXT, "pread");

    if (disk != nullptr && read_hangs()) {
        atomic_fetch_add(&disk->reads_waiting, 1);
        while (read_hangs()) {
            pause_ms(1);
        }
        atomic_fetch_sub(&disk->reads_waiting, 1);
    }
    if (disk != nullptr && has_bad_byte(fd, nbytes, offset)) {
        errno = EIO;
        return -1;
    }
    return real(fd, buf, nbytes, offset);
}
