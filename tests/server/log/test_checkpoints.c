/*
 * test_checkpoints.c - when the log thread postpones the checkpoints of
 * raft.db. tests/sim/disk/test_store.c shows what the store does then.
 */
#include <stdio.h>
#include <sys/statvfs.h>

#include "proto/base/base.h"
#include "raft/store/internal.h"
#include "server/log/thread.h"
#include "tests/suite.h"

#define GIB ((uint64_t)1 << 30)
#define ENTRY_BYTES 100000

static const struct row {
    const char *why;
    /* The MB of entries in each second; the list ends with 0. */
    size_t megabytes[3];
    uint64_t free_bytes;
    uint64_t delete_bytes; /* the reserve needs this much of the free space */
    bool postpones;
} rows[] = {
    {"a high rate", {9}, 3 * GIB, 0, true},
    {"a low rate", {7}, 3 * GIB, 0, false},
    {"seconds do not add up", {5, 5}, 3 * GIB, 0, false},
    {"the rate has fallen", {9, 1}, 3 * GIB, 0, false},
    {"little free space", {9}, GIB, 0, false},
    {"a disk that is low", {9}, 3 * GIB, 4 * GIB, false},
};

static const struct row *row;
static struct event_base *base;
static struct logthread *thread;
static uint64_t synced_batch;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int statvfs(const char *path, struct statvfs *out)
{
    (void)path;
    *out = (struct statvfs){.f_frsize = 4096,
                            .f_blocks = 10 * GIB / 4096,
                            .f_bavail = row->free_bytes / 4096};
    return 0;
}

static void on_stable(void *context, uint64_t batch)
{
    (void)context;
    synced_batch = batch;
}

/* When this returns, the thread has planned after all earlier batches. */
static void append(size_t size)
{
    static const uint8_t data[ENTRY_BYTES];
    const uint64_t batch = synced_batch + 1;
    const struct raft_entry e = {batch, 1, RAFT_ENTRY_COMMAND, size, data, 0};
    const struct raft_ready rd = {
        .batch = batch, .entries = &e, .n_entries = 1};

    logthread_append(thread, &rd);
    while (synced_batch < batch) {
        ck_assert_int_ge(event_base_loop(base, EVLOOP_ONCE), 0);
    }
}

static void pass_a_second(size_t megabytes)
{
    for (size_t n = 0; n < megabytes * 1000000; n += ENTRY_BYTES) {
        append(ENTRY_BYTES);
    }
    test_clock_advance(1000);
    append(1);
    append(1);
}

TEST(G3_checkpoints_are_postponed_only_under_load_and_with_plenty_of_space,
     .runs = ARRAY_LENGTH(rows))
{
    char path[300], error[300];
    const struct raft_store_options o = {
        .path = path, .cluster_id = 1, .member_id = 2, .create = true};
    struct raft_store *store;
    struct space *space;

    row = &rows[_i];
    snprintf(path, sizeof(path), "%s/raft.db", suite_directory());
    ck_assert_int_eq(raft_store_open(&o, &store, error, sizeof(error)),
                     RAFT_STORE_OK);
    space = space_new(suite_directory(), 1 << 20);
    space_expect(space, row->delete_bytes, 0);
    base = event_base_new();
    thread = logthread_new(base, store, on_stable, nullptr);
    logthread_set_space(thread, space);
    synced_batch = 0;
    pass_a_second(0);
    for (const size_t *mb = row->megabytes; *mb != 0; mb++) {
        pass_a_second(*mb);
    }
    logthread_free(thread);
    ck_assert_msg(store->postpones == row->postpones, "%s", row->why);
    event_base_free(base);
    space_free(space);
    raft_store_close(store);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
