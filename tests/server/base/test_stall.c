/*
 * test_stall.c - which jobs of a worker count as a stall of the disk.
 */
#include "server/base/stall.h"

#include <fcntl.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/base/diskread.h"
#include "server/base/files.h"
#include "server/base/lockwait.h"
#include "server/base/sqlitehooks.h"
#include "server/base/worker.h"
#include "tests/suite.h"

#define TICKS 20 /* of 10 ms */

static char *path;
static atomic_bool has_begun, must_end;

static void hang(void)
{
}

static void read_a_byte(void)
{
    int fd = open("/dev/zero", O_RDONLY | O_CLOEXEC);

    ASSERT(diskread_at(fd, &(char){}, 1, 0) == 1);
    close(fd);
}

static void write_with_sqlite(void)
{
    sqlite3 *db;

    ASSERT(sqlite3_open(path, &db) == SQLITE_OK);
    ASSERT(sqlite3_exec(db, "PRAGMA user_version = 1", nullptr, nullptr,
                        nullptr) == SQLITE_OK);
    sqlite3_close(db);
}

static void replace_a_file(void)
{
    ASSERT(files_replace(path, "x", 1) == 0);
}

static void wait_for_a_lock(void)
{
    ASSERT(lockwait_retry(path, 0));
}

/* Each job repeats its step every millisecond, until the test ends it. */
static const struct row {
    void (*step)(void);
    bool in_background, uses_disk, is_stall;
} rows[] = {
    {hang, .uses_disk = true, .is_stall = true},
    {hang, .in_background = true, .uses_disk = true, .is_stall = true},
    {hang, .uses_disk = false},
    {read_a_byte, .uses_disk = true},
    {write_with_sqlite, .uses_disk = true},
    {replace_a_file, .uses_disk = true},
    {wait_for_a_lock, .uses_disk = true},
};

static void repeat_step(const struct row *row)
{
    has_begun = true;
    while (!must_end) {
        row->step();
        (void)poll(nullptr, 0, 1);
    }
}

static void run(void *context, const struct job_list *jobs)
{
    const struct row *row = context;

    (void)jobs;
    if (!row->in_background) {
        repeat_step(row);
    }
}

static bool run_background(void *context)
{
    repeat_step(context);
    return false;
}

static void done(struct job *j)
{
    (void)j;
}

static struct stall pass_ticks(void)
{
    struct stall longest = {};

    for (int i = 0; i < TICKS; i++) {
        (void)poll(nullptr, 0, 10);
        longest = stall_tick();
    }
    return longest;
}

TEST(F8_only_a_job_without_progress_is_a_stall, .runs = ARRAY_LENGTH(rows))
{
    struct row row = rows[_i];
    const struct worker_config config = {
        .name = "test",
        .uses_disk = row.uses_disk,
        .run = run,
        .background = row.in_background ? run_background : nullptr,
        .context = &row};
    struct event_base *base = event_base_new();
    struct job job = {.done = done};
    struct worker *worker;
    struct stall longest;

    path = mem_printf("%s/file", suite_directory());
    sqlitehooks_install();
    lockwait_install();
    worker = worker_new(base, &config);
    worker_submit(worker, &job);
    wait_until(has_begun, (void)0);
    longest = pass_ticks();
    if (row.is_stall) {
        ck_assert_uint_eq(longest.ticks, TICKS);
        ck_assert_str_eq(longest.thread_name, "test");
    } else {
        ck_assert_uint_le(longest.ticks, 1);
    }

    must_end = true;
    ck_assert_uint_eq(pass_ticks().ticks, 0); /* an idle thread has no timer */
    worker_free(worker);
    event_base_free(base);
    free(path);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
