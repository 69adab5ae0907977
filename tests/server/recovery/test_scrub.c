/*
 * test_scrub.c - the scrub checks state.db in small steps. A pass is one
 * complete scan of the file. After a restart, the scrub must resume the pass at
 * its saved position, and keep counting its duration.
 */
#include "server/recovery/scrub.h"

#include <sqlite3.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/logger.h"
#include "server/recovery/inspect.h"
#include "server/state/changeset.h"
#include "tests/server/corrupt_dir.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

/* The number of steps that scan the 1,750 revisions of setup(). */
#define STEPS_PER_PASS 4
#define MINUTE_MS 60000

static struct event_base *base;
static struct datadir dir;
static struct logthread *log_thread;
static struct statethread *state_thread;
static struct scrub scrub;

static void start(void)
{
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    inspect_close_state(&dir); /* only state.db gets faults */
    faulty_vfs_install();
    dir.vfs = mem_strdup(FAULTY_VFS);
    ck_assert_int_eq(inspect_open_state(&dir).kind, DIAG_OK);
    scrub = (struct scrub){.member_dir = suite_directory()};
    scrub_resume(&scrub, dir.statedb);
    log_thread = logthread_new(base, dir.store, nullptr, nullptr);
    state_thread = statethread_new(base, dir.statedb, nullptr, nullptr);
}

static void stop(bool is_crash)
{
    statethread_free(state_thread);
    logthread_free(log_thread);
    space_free(scrub.space);
    if (!is_crash) {
        scrub_stop(&scrub, dir.statedb);
    }
    datadir_release(&dir);
}

static void step(void)
{
    scrub_step(&scrub, log_thread, state_thread, false);
    while (scrub.is_running) {
        ck_assert_int_ge(event_base_loop(base, EVLOOP_ONCE), 0);
    }
}

static void setup(void)
{
    struct state_machine m;
    struct changeset *c;

    base = event_base_new();
    corrupt_dir_make();
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    state_machine_init(&m, nullptr, nullptr);
    for (int i = 0; i < 1750; i++) {
        state_machine_put(&m, "key", "value", 0);
    }
    c = applier_take_changes(m.applier);
    /* The state must be at an entry of the short log. */
    c->index = CORRUPT_DIR_ENTRIES;
    c->term = dir.log.entries[c->index - 1].term;
    c->checksum = dir.log.entries[c->index - 1].checksum;
    ck_assert_int_eq(statedb_write(dir.statedb, &c, 1), STATEDB_OK);
    changeset_free(c);
    state_machine_release(&m);
    datadir_release(&dir);
    start();
}

static void teardown(void)
{
    stop(true);
    event_base_free(base);
}

/* Each process runs one step. It then either stops cleanly after a second, or
 * crashes after a minute, by which time it has saved its position. */
TEST(F2_pass_ends_although_the_member_restarts_after_each_step, .runs = 2)
{
    bool is_crash = _i == 1;
    uint64_t uptime_ms = is_crash ? MINUTE_MS : 1000;

    for (uint64_t i = 1; i < STEPS_PER_PASS; i++) {
        test_clock_advance((int64_t)uptime_ms);
        step();
        ck_assert_uint_eq(statedb_scrubbed_ms(dir.statedb), 0);
        stop(is_crash);
        start();
        ck_assert_uint_ge(statedb_scrub_run_ms(dir.statedb), i * uptime_ms);
        ck_assert_int_eq(statedb_scrub_pass(dir.statedb).last_revision, 1751);
    }
    /* The last step completes the pass, so the next process starts over. */
    step();
    ck_assert_uint_ne(statedb_scrubbed_ms(dir.statedb), 0);
    stop(is_crash);
    start();
    ck_assert_uint_lt(statedb_scrub_run_ms(dir.statedb), uptime_ms);
    ck_assert_int_eq(statedb_scrub_pass(dir.statedb).last_revision, 0);
}

/* With little disk space, each step of the log thread checkpoints the WAL. */
TEST(F7_log_thread_gets_its_step_while_the_state_thread_waits)
{
    struct space *space = space_new(suite_directory(), 1 << 20);
    struct raft_store_stats before, after;

    ck_assert(space_release_reserve(space, "writing state.db"));
    logthread_set_space(log_thread, space);
    ck_assert_int_eq(raft_store_write_marker(dir.store), RAFT_STORE_OK);
    raft_store_get_stats(dir.store, &before);

    scrub.is_running = true;
    scrub_step(&scrub, log_thread, state_thread, false);
    logthread_free(log_thread); /* it finishes its jobs first */
    log_thread = nullptr;

    raft_store_get_stats(dir.store, &after);
    ck_assert_uint_gt(after.checkpoints, before.checkpoints);
    space_free(space);
}

static void exit_if_marked(const char *text)
{
    (void)text;
    _exit(corrupt_dir_exists("state.db.rewrite") ? 42 : 1);
}

TEST(F2_corrupt_row_ends_the_process_and_asks_for_a_repair, .exit_status = 42)
{
    logger_set_sink(&(struct log_sink){.die = exit_if_marked});
    corrupt_dir_sql_in(
        "state.db", "UPDATE revisions SET version = 9 WHERE mod_revision = 3");
    step();
}

static void restart_with_free_pages(void)
{
    stop(true);
    corrupt_dir_free_pages("state.db");
    start();
    scrub.space = space_new(suite_directory(), 1 << 20);
}

/* _i: the disk has been full, and has space again. */
TEST(F7_step_returns_free_pages_if_space_is_wanted, .runs = 2)
{
    struct stat before, after;

    restart_with_free_pages();
    ck_assert_int_eq(stat(dir.state_path, &before), 0);
    ck_assert(_i == 0 || space_release_reserve(scrub.space, "writing"));
    scrub_step(&scrub, log_thread, state_thread, _i == 0);
    step(); /* it only waits for the running step */
    ck_assert_int_eq(stat(dir.state_path, &after), 0);
    ck_assert_int_lt(after.st_size, before.st_size);
    ck_assert(!space_is_low(scrub.space));
}

static bool has_released;

static void note_release(enum log_level level, const char *text)
{
    (void)level;
    has_released |= strstr(text, "releasing the disk reserve") != nullptr;
}

TEST(F7_step_survives_a_locked_file_and_uses_the_reserve_on_a_full_disk,
     .runs = 2)
{
    restart_with_free_pages();
    logger_set_level(LOG_WARN);
    logger_set_sink(&(struct log_sink){.write = note_release});
    fault = _i == 0
                ? (struct fault){.kinds = FAULT_LOCK, .code = SQLITE_PROTOCOL}
                : (struct fault){.kinds = FAULT_WRITE, .code = SQLITE_FULL};
    scrub_step(&scrub, log_thread, state_thread, true);
    step();
    ck_assert(fault.failed == 1 && has_released == (_i == 1));
}

TEST(deleted_database_is_noticed_at_the_next_step, .runs = 2)
{
    scrub.log_path = dir.raft_path;
    inodes_record(&scrub.log_inodes, dir.raft_path);
    step();
    ck_assert(!scrub.has_lost_files);
    ck_assert_int_eq(unlink(_i == 0 ? dir.state_path : dir.raft_path), 0);
    step();
    ck_assert(scrub.has_lost_files);
}

TEST(short_pass_writes_no_file)
{
    for (int i = 0; i < 20 * STEPS_PER_PASS; i++) {
        test_clock_advance(1000);
        step();
        ck_assert(!corrupt_dir_exists("scrub"));
    }
}

int main(void)
{
    return suite_run(setup, teardown);
}
