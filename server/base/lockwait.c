/*
 * lockwait.c - a busy handler for every connection of the process.
 */
#include "server/base/lockwait.h"

#include <inttypes.h>
#include <limits.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/text.h"
#include "server/base/logger.h"
#include "server/base/stall.h"
#include "server/base/startup.h"

#define SLEEP_MS_MAX 50
#define LOG_AFTER_MS 1000
#define STOP_AFTER_MS 1000

/*
 * In SQLite's file format, the locks of a WAL are on these bytes of its index,
 * FILE-shm. The next byte is left out, because every connection locks it.
 */
#define SHM_LOCKS_FROM 120
#define SHM_LOCKS_TO 127

static atomic_bool is_installed, is_stopping;

/* The lock that this thread is currently waiting for. */
static thread_local struct {
    uint64_t since_ms;
    char *path; /* the locked file; NULL until the wait is logged */
} current;

/* ---- the process that holds the lock ------------------------------------- */

/* On btrfs and overlayfs, stat() reports a virtual device that /proc/locks does
 * not use. */
static bool is_same_file(const struct stat *st, dev_t device, ino_t inode)
{
    return inode == st->st_ino &&
           (device == st->st_dev ||
            (major(device) == 0 && major(st->st_dev) == 0));
}

/*
 * The pid of another process that holds a lock in this range of bytes, or 0 if
 * /proc/locks shows none.
 */
static int find_holder(const char *path, unsigned long long first,
                       unsigned long long last)
{
    FILE *locks = fopen("/proc/locks", "re");
    char line[256];
    unsigned long long inode, from;
    unsigned high, low; /* the major and minor number of the device */
    struct stat st;
    int pid, holder = 0;

    if (locks == nullptr) {
        return 0;
    }
    while (stat(path, &st) == 0 && holder == 0 &&
           fgets(line, sizeof(line), locks) != nullptr) {
        if (sscanf(line, "%*s %*s %*s %*s %d %x:%x:%llu %llu", &pid, &high,
                   &low, &inode, &from) == 5 &&
            is_same_file(&st, makedev(high, low), inode) && pid > 0 &&
            pid != getpid() && from >= first && from <= last) {
            holder = pid;
        }
    }
    (void)fclose(locks); /* ignore errors: the file was only read */
    return holder;
}

void lockwait_describe_holder(const char *path, char *text, size_t size)
{
    char *shm = mem_printf("%s-shm", path), *comm;
    char name[32] = "";
    int pid = find_holder(shm, SHM_LOCKS_FROM, SHM_LOCKS_TO);
    FILE *file;

    pid = pid != 0 ? pid : find_holder(path, 0, ULLONG_MAX);
    comm = mem_printf("/proc/%d/comm", pid);
    file = pid != 0 ? fopen(comm, "re") : nullptr;
    if (file != nullptr) {
        if (fgets(name, sizeof(name), file) != nullptr) {
            name[strcspn(name, "\n")] = '\0';
        }
        (void)fclose(file); /* ignore errors: the file was only read */
    }
    if (pid != 0) {
        (void)snprintf(text, size, "process %d (%s)", pid, name);
    } else {
        (void)snprintf(text, size, "another process");
    }
    free(comm);
    free(shm);
}

/* ---- waiting ------------------------------------------------------------- */

static void log_wait(const char *path)
{
    char holder[64];

    lockwait_describe_holder(path, holder, sizeof(holder));
    log_line(LOG_WARN,
             "%s is locked by %s; waiting for the lock to be released (no data "
             "is lost)",
             path, holder);
    startup_report("waiting for another process to unlock %s",
                   text_file_name(path));
    current.path = mem_strdup(path);
}

static void sleep_ms(int ms)
{
    const struct timespec t = {.tv_nsec = (long)ms * 1000000};

    stall_timer_stop();
    /* A signal may end the sleep early, which is harmless. */
    (void)nanosleep(&t, nullptr);
    stall_timer_restart();
}

bool lockwait_retry(const char *path, int n)
{
    uint64_t now_ms = clock_ms(), waited_ms;

    if (!atomic_load(&is_installed)) {
        return false;
    }
    if (n == 0 && current.path == nullptr) {
        current.since_ms = now_ms;
    }
    waited_ms = now_ms - current.since_ms;
    if (atomic_load(&is_stopping) && waited_ms >= STOP_AFTER_MS) {
        return false;
    }
    if (waited_ms >= LOG_AFTER_MS && current.path == nullptr) {
        log_wait(path);
    }
    sleep_ms(n < SLEEP_MS_MAX ? n + 1 : SLEEP_MS_MAX);
    return true;
}

void lockwait_end(void)
{
    if (current.path != nullptr) {
        log_line(LOG_INFO, "%s: the lock was released after %" PRIu64 " ms",
                 current.path, clock_ms() - current.since_ms);
        free(current.path);
        current.path = nullptr;
    }
}

bool lockwait_is_lock(int code)
{
    code &= 0xff;
    return code == SQLITE_BUSY || code == SQLITE_LOCKED ||
           code == SQLITE_PROTOCOL;
}

void lockwait_stop(void)
{
    atomic_store(&is_stopping, true);
}

/* ---- busy handler -------------------------------------------------------- */

/* n is the number of calls for this lock so far. */
static int on_busy(void *context, int n)
{
    return lockwait_retry(sqlite3_db_filename(context, "main"), n);
}

static int on_open(sqlite3 *db, char **error, const void *api)
{
    (void)error;
    (void)api;
    return sqlite3_busy_handler(db, on_busy, db);
}

void lockwait_install(void)
{
    /*
     * The cast is needed because SQLite takes a generic function pointer,
     * although it passes three arguments.
     */
    if (sqlite3_auto_extension((void (*)(void))on_open) != SQLITE_OK) {
        log_die("out of memory");
    }
    atomic_store(&is_installed, true);
}
