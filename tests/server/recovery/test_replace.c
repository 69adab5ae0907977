/*
 * test_replace.c - a new file replaces an old one only when it is complete,
 * whichever call fails on the way.
 */
#include "server/recovery/replace.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/backup/force.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/recovery/markers.h"
#include "tests/raft/store/faulty_sql.h"
#include "tests/server/corrupt_dir.h"
#include "tests/suite.h"

static struct datadir dir;

static void setup(void)
{
    logger_set_level(LOG_ERROR);
    ck_assert_int_eq(chdir(suite_directory()), 0);
}

/* ---- SQLite fails -------------------------------------------------------- */

static const struct raft_store_options ids = {
    .path = "raft.db", .cluster_id = 1, .member_id = 1, .wal_pages = 1};

static char *replace_log(raft_index n_entries)
{
    struct raft_store_content log = {.hard_state = {.term = 2}};
    char *error;

    for (raft_index i = 1; i <= n_entries; i++) {
        const struct raft_entry e = corrupt_dir_entry(i);

        raft_store_content_append(&log, &e);
    }
    error = replace_write_log(ids, &log);
    raft_store_content_release(&log);
    return error != nullptr ? error : replace_commit(ids.path);
}

static size_t count_entries(void)
{
    struct raft_store_content log;
    struct raft_store *store;
    char why[512];
    size_t n;

    ck_assert_int_eq(raft_store_open(&ids, &store, why, sizeof(why)),
                     RAFT_STORE_OK);
    ck_assert_int_eq(raft_store_load(store, &log), RAFT_STORE_OK);
    n = log.n_entries;
    raft_store_content_release(&log);
    raft_store_close(store);
    return n;
}

/* _i: all later calls fail too. */
TEST(D4_old_log_stays_unless_the_new_one_is_complete, .runs = 2)
{
    size_t n_old = 1;
    bool has_failed = true;

    ck_assert_ptr_null(replace_log(n_old));
    for (long n = 1; has_failed; n++) {
        size_t n_new = n_old % 3 + 1;
        char *error;

        sql_fault = (struct sql_fault){.n = n, .always = _i == 1};
        error = replace_log(n_new);
        has_failed = sql_fault.code != 0;
        sql_fault = (struct sql_fault){};
        ck_assert_msg(has_failed || error == nullptr, "%s", error);
        n_old = error == nullptr ? n_new : n_old;
        ck_assert_msg(count_entries() == n_old, "call %ld has failed", n);
        ck_assert(!files_exist("raft.db.repairing")); /* it may fill the disk */
        free(error);
    }
}

/* ---- the file system fails ----------------------------------------------- */

static long calls_until_failure; /* 0: no call fails */
static bool has_failed;
static int failure = EIO;

static bool must_fail(void)
{
    if (calls_until_failure == 0 || --calls_until_failure > 0) {
        return false;
    }
    has_failed = true;
    errno = failure;
    return true;
}

/*
 * tests.mk redirects pawl's own calls of these functions. SQLite's calls must
 * not fail here, because it ignores a failed sync of a directory.
 */
__typeof__(rename) __real_rename, __wrap_rename;
__typeof__(fsync) __real_fsync, __wrap_fsync;

int __wrap_rename(const char *from, const char *to)
{
    return must_fail() ? -1 : __real_rename(from, to);
}

int __wrap_fsync(int fd)
{
    return must_fail() ? -1 : __real_fsync(fd);
}

static void write_text(const char *path, const char *text)
{
    ck_assert_int_eq(files_replace(path, text, strlen(text)), 0);
}

static bool has_text(const char *path, const char *text)
{
    char bytes[16] = "";
    size_t size;

    return files_read(path, bytes, sizeof(bytes) - 1, &size) == 0 &&
           strcmp(bytes, text) == 0;
}

/* SQLite would apply the WAL of the old file to the new one. _i: the old file
 * is removed instead of being quarantined. */
TEST(D4_failed_replacement_leaves_the_old_file_or_the_new_one_without_a_wal,
     .runs = 2)
{
    for (long n = 1; n == 1 || has_failed; n++) {
        char *error;

        suite_cleanup();
        setup();
        write_text("db", "old");
        write_text("db-wal", "old WAL");
        write_text("db.corrupt-1", "older");
        write_text("db.repairing", "half");
        write_text("db.repaired", "of an earlier attempt");
        free(replace_begin("db"));
        ck_assert(!files_exist("db.repairing") && !files_exist("db.repaired"));
        write_text("db.repairing", "new");
        has_failed = false;
        calls_until_failure = n;
        error = _i == 1 ? replace_overwrite("db") : replace_commit("db");
        calls_until_failure = 0;
        ck_assert_msg((error != nullptr) == has_failed, "call %ld", n);
        ck_assert(_i == 0 || replace_overwrite("db") == nullptr);
        ck_assert_ptr_null(replace_recover("db"));
        if (has_text("db", "old")) {
            ck_assert(_i == 0 && error != nullptr);
            ck_assert(has_text("db-wal", "old WAL"));
        } else {
            ck_assert(has_text("db", "new") && !files_exist("db-wal"));
            ck_assert(_i == 1 || has_text("db.corrupt-2", "old"));
        }
        ck_assert(has_text("db.corrupt-1", "older"));
        ck_assert(!files_exist("db.repairing") && !files_exist("db.repaired"));
        free(error);
    }
}

TEST(F7_marker_gets_the_disk_reserve_only_if_the_disk_is_full, .runs = 2)
{
    struct space *space = space_new(".", 1 << 20);

    failure = _i == 1 ? ENOSPC : EIO;
    calls_until_failure = 1;
    markers_write(".", MARKER_DIVERGED, space);
    ck_assert(markers_have(".", MARKER_DIVERGED) == (_i == 1));
    ck_assert(space_is_low(space) == (_i == 1));
    space_free(space);
}

/* ---- a whole start fails ------------------------------------------------- */

/* The last process may have crashed before the names of its files were
 * durable. */
TEST(F4_start_of_an_intact_member_needs_a_sync_of_its_directory)
{
    corrupt_dir_make();
    calls_until_failure = 1;
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_FAILED);
    datadir_release(&dir);
}

static void lose_entry(void)
{
    corrupt_dir_sql("DELETE FROM entry WHERE rowid = 5");
}

static void mark_log(void)
{
    markers_write(suite_directory(), MARKER_REWRITE_LOG, nullptr);
}

static void mark_state(void)
{
    markers_write(suite_directory(), MARKER_REWRITE_STATE, nullptr);
}

static void mark_divergence(void)
{
    markers_write(suite_directory(), MARKER_DIVERGED, nullptr);
}

static void overwrite_state(void)
{
    write_text("state.db", "This file is long enough, but is not a database.");
}

static enum datadir_status start_and_repair(void)
{
    enum datadir_status status;

    datadir_release(&dir);
    status = corrupt_dir_start(&dir);
    return status == DATADIR_CORRUPT ? corrupt_dir_repair(&dir, 1) : status;
}

static void (*const faults[])(void) = {lose_entry, mark_log, mark_state,
                                       mark_divergence, overwrite_state};

TEST(D4_start_reports_each_failed_rename_or_sync_and_the_next_one_repairs,
     .runs = ARRAY_LENGTH(faults))
{
    for (long n = 1; n == 1 || has_failed; n++) {
        enum datadir_status status;

        suite_cleanup();
        setup();
        corrupt_dir_make();
        faults[_i]();
        has_failed = false;
        calls_until_failure = n;
        status = start_and_repair();
        calls_until_failure = 0;
        ck_assert_msg(status == (has_failed ? DATADIR_FAILED : DATADIR_OK),
                      "call %ld: %s", n, dir.error);
        ck_assert_msg(start_and_repair() == DATADIR_OK, "%s", dir.error);
        ck_assert_uint_eq(dir.log.n_entries, CORRUPT_DIR_ENTRIES);
        ck_assert_uint_eq(dir.log.hard_state.voted_for, 3);
        ck_assert(files_exist("raft.db.corrupt-1") ||
                  files_exist("state.db.corrupt-1"));
        datadir_release(&dir);
    }
}

/* ---- a recovery fails ---------------------------------------------------- */

#define HISTORY "history-c.db"

/* If _i is 1, an SQLite call fails, which does not always fail the recovery. */
TEST(J8_forced_cluster_has_both_files_or_neither_after_a_failure, .runs = 2)
{
    const struct member self = {
        .id = CORRUPT_DIR_SELF, .name = (char *)"", .peer_key = {1}};
    struct bootstrap_marker marker;

    for (long n = 1; n == 1 || has_failed; n++) {
        char *error;

        suite_cleanup();
        setup();
        ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
        has_failed = false;
        calls_until_failure = _i == 0 ? n : 0;
        sql_fault = (struct sql_fault){.n = _i == 1 ? n : 0};
        error = force_prepare(&dir, self);
        datadir_release(&dir);
        error =
            error != nullptr ? error : force_new_cluster_finish(".", &marker);
        calls_until_failure = 0;
        /* Only a failure to keep the history is no error. */
        ck_assert_msg(_i == 1 || (error != nullptr) == has_failed ||
                          (error == nullptr && !files_exist(HISTORY)),
                      "call %ld", n);
        ck_assert(!files_exist(HISTORY ".repairing"));
        has_failed = has_failed || sql_fault.code != 0;
        sql_fault = (struct sql_fault){};
        ck_assert_ptr_null(force_new_cluster_finish(".", &marker));
        ck_assert_ptr_null(markers_read_bootstrap(".", &marker));
        ck_assert_int_ne(marker.step, BOOTSTRAP_FORCING);
        ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
        ck_assert(error != nullptr || dir.cluster_id != CORRUPT_DIR_CLUSTER);
        ck_assert(!files_exist("state.db.corrupt-1"));
        datadir_release(&dir);
        free(error);
    }
}

int main(void)
{
    return suite_run(setup, nullptr);
}
