/*
 * test_full.c - the log thread on a disk whose last space has gone to state.db
 * (F7).
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/log/thread.h"
#include "tests/suite.h"

#define WAL_PAGES 96
#define WAL_BYTES (WAL_PAGES * RAFT_STORE_PAGE_SIZE)
#define OLD_ENTRIES 30

static struct raft_server self = {.id = 2, .role = RAFT_VOTER};
static const struct raft_configuration members = {.servers = &self,
                                                  .n_servers = 1};
static char path[300], wal_path[310];
static struct raft_store *store;
static struct space *space;
static struct event_base *base;
static struct logthread *thread;
static uint64_t given_batch, synced_batch;
static atomic_bool is_full; /* no file can grow */
/* The disk stalls while the test holds this mutex. */
static pthread_mutex_t stall = PTHREAD_MUTEX_INITIALIZER;
static off_t largest_wal_bytes; /* protected by that mutex */

static void measure_wal(void)
{
    struct stat st;

    pthread_mutex_lock(&stall);
    if (stat(wal_path, &st) == 0) {
        largest_wal_bytes = MAX(largest_wal_bytes, st.st_size);
    }
    pthread_mutex_unlock(&stall);
}

/* The parameters' names in libc's headers are reserved to it. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

ssize_t pwrite(int fd, const void *from, size_t size, off_t at)
{
    struct stat st;
    bool grows = fstat(fd, &st) == 0 && at + (off_t)size > st.st_size;

    measure_wal();
    if (grows && atomic_load(&is_full)) {
        errno = ENOSPC;
        return -1;
    }
    return syscall(SYS_pwrite64, fd, from, size, at);
}

ssize_t pwrite64(int fd, const void *from, size_t size, off_t at)
{
    return pwrite(fd, from, size, at);
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

static void on_stable(void *context, uint64_t batch)
{
    (void)context;
    synced_batch = batch;
}

/* Each batch has one entry, whose index is the number of the batch. */
static void submit(size_t size)
{
    static const uint8_t data[WAL_BYTES];
    static struct raft_entry entries[2 * OLD_ENTRIES];
    const uint64_t batch = ++given_batch;
    struct raft_entry *e = &entries[batch % ARRAY_LENGTH(entries)];
    const struct raft_ready rd = {.batch = batch, .entries = e, .n_entries = 1};

    *e = (struct raft_entry){batch, 1, RAFT_ENTRY_COMMAND, size, data, 0};
    logthread_append(thread, &rd);
}

static void wait_until_synced(void)
{
    while (synced_batch < given_batch) {
        ck_assert_int_ge(event_base_loop(base, EVLOOP_ONCE), 0);
    }
}

/* When this returns, the background step after each earlier batch has run. */
static void append(size_t size)
{
    submit(size);
    wait_until_synced();
}

static off_t file_bytes(void)
{
    struct stat st;

    ck_assert_int_eq(stat(path, &st), 0);
    return st.st_size;
}

static void start_thread(void)
{
    thread = logthread_new(base, store, on_stable, nullptr);
    logthread_set_space(thread, space);
}

/* The disk is low, and the log is long. */
static void setup(void)
{
    const struct raft_store_options o = {.path = path,
                                         .cluster_id = 1,
                                         .member_id = 2,
                                         .create = true,
                                         .wal_pages = WAL_PAGES};
    char error[300];

    snprintf(path, sizeof(path), "%s/raft.db", suite_directory());
    snprintf(wal_path, sizeof(wal_path), "%s-wal", path);
    ck_assert_int_eq(raft_store_open(&o, &store, error, sizeof(error)),
                     RAFT_STORE_OK);
    base = event_base_new();
    space = space_new(suite_directory(), 1 << 20);
    start_thread();
    ck_assert(space_release_reserve(space, "writing state.db"));
    for (int i = 0; i < OLD_ENTRIES; i++) {
        append(WAL_BYTES / 2);
    }
}

static void teardown(void)
{
    logthread_free(thread);
    atomic_store(&is_full, false);
    event_base_free(base);
    space_free(space);
    raft_store_close(store);
}

/*
 * The newest entries are only in the WAL, and a checkpoint would have to extend
 * the file for them. The WAL has no space for the whole compaction.
 */
TEST(F7_long_log_returns_its_space_on_a_disk_that_is_completely_full)
{
    struct raft_store_content log;

    append(WAL_BYTES / 3); /* too little for a usual checkpoint */
    append(1);
    atomic_store(&is_full, true);
    append(WAL_BYTES / 5);

    logthread_compact(thread, OLD_ENTRIES, &members);
    wait_until(file_bytes() < 2 * WAL_BYTES, (void)poll(nullptr, 0, 1));
    logthread_free(thread);
    thread = nullptr;
    ck_assert_int_eq(raft_store_load(store, &log), RAFT_STORE_OK);
    ck_assert_uint_eq(log.configuration.n_servers, 1);
    raft_store_content_release(&log);
}

/* No new compaction comes while state.db waits for space. */
TEST(F7_compaction_continues_after_a_restart)
{
    size_t left;

    logthread_free(thread);
    ck_assert_int_eq(raft_store_compact(store, OLD_ENTRIES, &members, 1, &left),
                     RAFT_STORE_OK);
    ck_assert_uint_gt(left, OLD_ENTRIES / 2);

    start_thread();
    logthread_scrub(thread);
    wait_until(file_bytes() < 2 * WAL_BYTES, (void)poll(nullptr, 0, 1));
}

TEST(F7_batches_that_pile_up_during_a_stall_keep_the_wal_small)
{
    pthread_mutex_lock(&stall);
    for (int i = 0; i < OLD_ENTRIES; i++) {
        submit(WAL_BYTES / 4);
    }
    pthread_mutex_unlock(&stall);
    wait_until_synced();

    pthread_mutex_lock(&stall);
    ck_assert_int_gt(largest_wal_bytes, WAL_BYTES);
    ck_assert_int_lt(largest_wal_bytes, 3 * WAL_BYTES);
    pthread_mutex_unlock(&stall);
}

int main(void)
{
    return suite_run(setup, teardown);
}
