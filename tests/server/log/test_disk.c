/*
 * test_disk.c - a write that the log thread reports is on disk. A failed write
 * is not reported, and ends the process.
 */
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/log/thread.h"
#include "tests/server/faulty_vfs.h"
#include "tests/suite.h"

static struct event_base *base;
static struct raft_store *store;
static struct logthread *thread;

static uint64_t synced_batch;
static struct raft_hard_state hard_state = {3, 7, 0};

static void on_stable(void *context, uint64_t batch)
{
    (void)context;
    synced_batch = batch;
}

static void setup(void)
{
    char path[300], error[300];
    const struct raft_store_options o = {.path = path,
                                         .vfs = FAULTY_VFS,
                                         .cluster_id = 1,
                                         .member_id = 2,
                                         .create = true,
                                         .wal_pages = 16};

    snprintf(path, sizeof(path), "%s/raft.db", suite_directory());
    faulty_vfs_install();
    ck_assert_int_eq(raft_store_open(&o, &store, error, sizeof(error)),
                     RAFT_STORE_OK);

    base = event_base_new();
    thread = logthread_new(base, store, on_stable, nullptr);
    logthread_set_metadata(thread, suite_directory(),
                           &(struct metadata){1, 2, 0, 0});
    synced_batch = 0;
}

static void teardown(void)
{
    logthread_free(thread);
    event_base_free(base);

    raft_store_close(store);
}

static void submit(uint64_t batch)
{
    static struct raft_entry entries[8]; /* the thread borrows them */
    const struct raft_ready rd = {.batch = batch,
                                  .entries = &entries[batch],
                                  .n_entries = 1,
                                  .hard_state_changed = true,
                                  .hard_state = hard_state};

    ck_assert_uint_lt(batch, ARRAY_LENGTH(entries));
    entries[batch] =
        (struct raft_entry){.index = batch, .term = 3, .type = RAFT_ENTRY_NOOP};
    logthread_append(thread, &rd);
}

static void append(uint64_t batch)
{
    submit(batch);
    while (synced_batch < batch) {
        ck_assert_int_ge(event_base_loop(base, EVLOOP_ONCE), 0);
    }
}

static void expect_log(size_t n)
{
    struct raft_store_content log;

    ck_assert_int_eq(raft_store_load(store, &log), RAFT_STORE_OK);
    ck_assert_uint_eq(log.n_entries, n);
    ck_assert_uint_eq(log.hard_state.term, 3);
    ck_assert_uint_eq(log.hard_state.voted_for, 7);
    raft_store_content_release(&log);
}

TEST(A1_vote_is_in_both_files_when_it_is_reported)
{
    static const struct raft_hard_state states[] = {
        {2, 0, 0}, {2, 7, 0}, {3, 7, 0}};
    struct metadata stored;

    for (size_t i = 0; i < ARRAY_LENGTH(states); i++) {
        hard_state = states[i];
        append(i + 1);
        ck_assert_int_eq(metadata_read(suite_directory(), &stored),
                         SMALLFILE_OK);
        ck_assert(stored.member_id == 2 && stored.term == hard_state.term &&
                  stored.voted_for == hard_state.voted_for);
    }
    expect_log(3);
}

/* Syncs are numbered from 1, and each one waits until it is allowed. */
static atomic_uint n_syncs, n_allowed_syncs = UINT32_MAX;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int fdatasync(int fd)
{
    unsigned number = ++n_syncs;

    while (number > n_allowed_syncs) {
        (void)poll(nullptr, 0, 1);
    }
    return (int)syscall(SYS_fdatasync, fd);
}

/* Some builds of SQLite call fsync() instead. */
int fsync(int fd)
{
    return fdatasync(fd);
}

static void run_loop(void)
{
    ck_assert_int_ge(event_base_loop(base, EVLOOP_NONBLOCK), 0);
}

/* On a slow disk, a scrub step and a batch arrive during each sync. */
TEST(empty_transaction_is_written_only_when_no_batch_waits)
{
    append(1);
    n_syncs = n_allowed_syncs = 0;
    submit(2);
    for (unsigned i = 1; i <= 2; i++) {
        wait_until(n_syncs == i, run_loop());
        logthread_scrub(thread);
        submit(2 + i);
        n_allowed_syncs = i;
    }
    n_allowed_syncs = 3;
    wait_until(synced_batch == 4, run_loop());
    wait_until(n_syncs == 4, run_loop());
    n_allowed_syncs = UINT32_MAX;
}

static const struct {
    unsigned kinds;
    int code;
} rejections[] = {
    {FAULT_WRITE, SQLITE_IOERR_WRITE},
    {FAULT_SYNC, SQLITE_IOERR_FSYNC},
    {FAULT_SYNC, SQLITE_FULL},  /* what was synced is not known */
    {FAULT_WRITE, SQLITE_FULL}, /* and there is no reserve */
};

/* The core has the entry in memory, so the process must end to forget it. */
TEST(B9_failed_append_is_not_reported_and_ends_the_process, .exit_status = 1,
     .runs = ARRAY_LENGTH(rejections))
{
    append(1);
    fault = (struct fault){.kinds = rejections[_i].kinds,
                           .code = rejections[_i].code,
                           .always = true};
    suite_cleanup(); /* names only: the files are open */
    append(2); /* returns only if the batch is reported; then the exit status is
                  0 */
}

static atomic_int rename_error; /* of the next rename() */

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int rename(const char *from, const char *to)
{
    errno = atomic_exchange(&rename_error, 0);
    return errno != 0 ? -1 : renameat(AT_FDCWD, from, AT_FDCWD, to);
}

/* The first run finds no space for the log, the second for the metadata. */
TEST(F7_append_that_finds_no_space_succeeds_with_the_reserve, .runs = 2)
{
    struct space *space = space_new(suite_directory(), 1 << 20);

    logthread_set_space(thread, space);
    fault =
        (struct fault){.kinds = _i == 0 ? FAULT_WRITE : 0, .code = SQLITE_FULL};
    rename_error = _i == 1 ? ENOSPC : 0;
    append(1);
    ck_assert(space_is_low(space));
    logthread_free(thread);
    thread = nullptr;
    space_free(space);
}

/* An exit would destroy the open files, which may be the last copy. */
TEST(A1_vote_is_not_reported_if_the_data_directory_is_gone, .runs = 2)
{
    rename_error = _i == 0 ? ENOENT : ENOTDIR;
    submit(1);
    wait_until(rename_error == 0, run_loop());
    logthread_free(thread);
    thread = nullptr;
    ck_assert_uint_eq(synced_batch, 0);
}

/* Frames of the present generation that the WAL begins with. */
static unsigned n_frames(void)
{
    char path[300];
    uint8_t header[32], frame[24 + 4096];
    unsigned n = 0;
    FILE *f;

    snprintf(path, sizeof(path), "%s/raft.db-wal", suite_directory());
    f = fopen(path, "re");
    ck_assert_ptr_nonnull(f);
    ck_assert_uint_eq(fread(header, sizeof(header), 1, f), 1);
    while (fread(frame, sizeof(frame), 1, f) == 1 &&
           memcmp(frame + 8, header + 16, 8) == 0) {
        n++;
    }
    ck_assert_int_eq(fclose(f), 0);
    return n;
}

/* The empty transaction writes page 1 and the page with the term and vote. */
#define MARKER_FRAMES 2

/*
 * F2: an idle log writes one empty transaction, so that corruption can be
 * distinguished from an interrupted write.
 */
TEST(F2_last_write_is_followed_by_an_empty_write)
{
    unsigned before;

    append(1);
    before = n_frames();
    logthread_scrub(thread);
    wait_until(n_frames() > before, sched_yield());
    logthread_scrub(thread);
    logthread_free(thread);
    thread = nullptr;
    ck_assert_uint_eq(n_frames(), before + MARKER_FRAMES);
    expect_log(1);
}

/* F2: a clean stop writes the empty transaction at once. */
TEST(F2_last_write_is_followed_by_an_empty_write_at_shutdown)
{
    unsigned before;

    append(1);
    before = n_frames();
    logthread_free(thread);
    thread = nullptr;
    ck_assert_uint_eq(n_frames(), before + MARKER_FRAMES);
    expect_log(1);
}

static void on_corruption(void *context)
{
    ck_assert_ptr_eq(context, &store);
    exit(7);
}

/* F2: on_corruption is called before the process ends. */
TEST(F2_append_that_finds_corruption_reports_it, .exit_status = 7)
{
    logthread_set_on_corruption(thread, on_corruption, &store);
    append(1);
    fault = (struct fault){
        .kinds = FAULT_WRITE, .code = SQLITE_CORRUPT, .always = true};
    suite_cleanup();
    append(2);
}

TEST(F2_scrub_that_finds_corruption_reports_it, .exit_status = 7)
{
    logthread_set_on_corruption(thread, on_corruption, &store);
    fault = (struct fault){
        .kinds = FAULT_READ, .code = SQLITE_CORRUPT, .always = true};
    suite_cleanup();
    logthread_scrub(thread);
    wait_until(false, run_loop());
}

/* F1: a disk error is not corruption. */
TEST(F1_rejected_append_does_not_count_as_corruption, .exit_status = 1)
{
    logthread_set_on_corruption(thread, on_corruption, &store);
    append(1);
    fault = (struct fault){
        .kinds = FAULT_WRITE, .code = SQLITE_IOERR_WRITE, .always = true};
    suite_cleanup();
    append(2);
}

int main(void)
{
    return suite_run(setup, teardown);
}
