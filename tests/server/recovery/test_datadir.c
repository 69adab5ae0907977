/*
 * test_datadir.c - how a start judges a data directory, and which files it
 * leaves there.
 */
#include "server/recovery/datadir.h"
#include "server/state/changeset.h"

#include <errno.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "raft/base.h"
#include "server/backup/force.h"
#include "server/backup/restore.h"
#include "server/base/files.h"
#include "server/join/bootstrap.h"
#include "server/recovery/claim.h"
#include "server/recovery/inspect.h"
#include "tests/server/corrupt_dir.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

static struct datadir dir;

static void teardown(void)
{
    datadir_release(&dir);
}

static void write_metadata(raft_term term, raft_id voted_for)
{
    struct metadata m;

    ck_assert_int_eq(metadata_read(suite_directory(), &m), SMALLFILE_OK);
    m.term = term;
    m.voted_for = voted_for;
    ck_assert_int_eq(metadata_write(suite_directory(), &m), 0);
}

static void remove_here(const char *name)
{
    char *path = corrupt_dir_path(name);

    ck_assert_int_eq(files_remove(path), 0);
    free(path);
}

static void rename_here(const char *from, const char *to)
{
    char *a = corrupt_dir_path(from), *b = corrupt_dir_path(to);

    ck_assert_int_eq(rename(a, b), 0);
    free(a);
    free(b);
}

static void assert_log(raft_index last, raft_term term)
{
    ck_assert_uint_eq(dir.log.first_prev_index, 0);
    ck_assert_uint_eq(dir.log.n_entries, last);
    ck_assert_uint_eq(dir.log.hard_state.term, term);
    for (raft_index i = 1; i <= last && i <= CORRUPT_DIR_ENTRIES; i++) {
        struct raft_entry e = corrupt_dir_entry(i);

        ck_assert_uint_eq(dir.log.entries[i - 1].size, e.size);
        ck_assert_mem_eq(dir.log.entries[i - 1].data, e.data, e.size);
    }
}

static enum datadir_status repair(void)
{
    return corrupt_dir_repair(&dir, 1);
}

/* Would a core that starts from this directory abstain from elections? */
static bool abstains(void)
{
    const struct raft_start start = datadir_start(&dir);
    struct raft_options config;
    struct raft *r;
    bool result;

    raft_options_defaults(&config);
    config.id = CORRUPT_DIR_SELF;
    r = raft_new(&config, &start);
    result = raft_abstains(r);
    raft_free(r);
    return result;
}

/* The first half of --force-new-cluster, on the loaded directory. */
static char *prepare_force(void)
{
    struct member self = {
        .id = CORRUPT_DIR_SELF, .name = (char *)"m1", .peer_key = {1}};

    return force_prepare(&dir, self);
}

/* Finish a --force-new-cluster, as the next start does after a crash. */
static void finish_force(void)
{
    datadir_release(&dir);
    ck_assert_pstr_eq(force_new_cluster_finish(suite_directory(),
                                               &(struct bootstrap_marker){}),
                      nullptr);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_ne(dir.cluster_id, CORRUPT_DIR_CLUSTER);
    ck_assert_uint_eq(dir.member_id, CORRUPT_DIR_SELF);
}

static void force(void)
{
    ck_assert_pstr_eq(prepare_force(), nullptr);
    finish_force();
}

static void assert_force_fails(const char *text)
{
    char *error = prepare_force();

    ck_assert_ptr_nonnull(error);
    ck_assert_ptr_nonnull(strstr(error, text));
    free(error);
}

/* ---- intact directories -------------------------------------------------- */

TEST(first_start_creates_the_log_and_the_next_start_loads_it)
{
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    assert_log(1, 1);
    datadir_release(&dir);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(dir.has_log && dir.has_state);
    assert_log(1, 1);
}

/*
 * The disk fails, or the user lacks permission. If the directory counted as
 * empty, the server would ask the cluster to replace its member.
 */
TEST(F6_unreadable_directory_is_not_treated_as_empty)
{
    char *path = corrupt_dir_path("loop");

    ck_assert_int_eq(symlink("loop", path), 0);
    ck_assert_int_eq(datadir_scan(&dir, path, nullptr), DATADIR_FAILED);
    ck_assert_ptr_nonnull(strstr(dir.error, path));
    free(path);
}

TEST(F6_name_that_cannot_be_checked_is_not_treated_as_missing, .runs = 2)
{
    char *path = corrupt_dir_path(_i == 0 ? "state.db" : "wal");

    corrupt_dir_make();
    remove_here("state.db");
    ck_assert_int_eq(symlink(path, path), 0);
    ck_assert_int_eq(datadir_scan(&dir, suite_directory(), nullptr),
                     DATADIR_FAILED);
    free(path);
}

/*
 * F2: the flags of a member that has joined give another id than its cluster
 * assigned.
 */
static void start_as_another_and_repair(void)
{
    struct datadir_config config = corrupt_dir_config();

    config.initial_member_id = 2;
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_CORRUPT);
    ck_assert_uint_eq(dir.member_id, CORRUPT_DIR_SELF);
    ck_assert_uint_eq(dir.cluster_id, CORRUPT_DIR_CLUSTER);
    ck_assert_int_eq(repair(), DATADIR_OK);
    ck_assert_uint_eq(raft_store_member_id(dir.store), CORRUPT_DIR_SELF);
    ck_assert_ptr_null(members_find(&dir.others, CORRUPT_DIR_SELF));
}

TEST(F2_ids_come_from_metadata_if_both_databases_are_corrupt)
{
    char *path;

    corrupt_dir_make();
    write_metadata(2, 0);
    corrupt_dir_sql("DELETE FROM meta");
    path = corrupt_dir_path("state.db");
    ck_assert_int_eq(files_replace(path, "rot", 3), 0);
    free(path);
    start_as_another_and_repair();
}

/* The file belongs to another user, or the disk fails for a moment. */
TEST(unreadable_metadata_is_not_reported_as_corrupt)
{
    char *path = corrupt_dir_path("metadata");

    corrupt_dir_make();
    remove_here("metadata");
    ck_assert_int_eq(symlink("metadata", path), 0);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_FAILED);
    ck_assert_ptr_nonnull(strstr(dir.error, strerror(ELOOP)));
    ck_assert_ptr_null(strstr(dir.error, "corrupt"));
    free(path);
}

/* ---- without raft.db ----------------------------------------------------- */

static void make_file(const char *name)
{
    char *path = corrupt_dir_path(name);

    ck_assert_int_eq(files_replace(path, "", 0), 0);
    free(path);
}

/*
 * Bootstrapping or joining there would give clients an empty store, and let the
 * member vote a second time.
 */
TEST(F6_directory_that_is_not_empty_gets_no_new_member)
{
    static const char *const leftovers[] = {
        "metadata",          "diverged", "rejected",          "raft.db-wal",
        "snapshot",          "peerkey",  "addresses",         "state.db-wal",
        "raft.db.rewrite",   "level-2",  "raft.db.corrupt-1", "restoring.db",
        "state.db.corrupt-1"};

    for (size_t i = 0; i < ARRAY_LENGTH(leftovers); i++) {
        make_file(leftovers[i]);
        make_file("reserve");
        ck_assert_msg(corrupt_dir_start(&dir) == DATADIR_FAILED, "%s",
                      leftovers[i]);
        ck_assert_msg(strstr(dir.error, suite_directory()) != nullptr &&
                          strstr(dir.error, leftovers[i]) != nullptr,
                      "%s: %s", leftovers[i], dir.error);
        ck_assert(!corrupt_dir_exists("raft.db"));
        datadir_release(&dir);
        suite_cleanup();
    }
}

/* Somebody has deleted the files of pawl by their names. */
TEST(F6_marker_for_etcd_shows_that_a_member_has_lost_its_data)
{
    claim_mark(suite_directory());
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_FAILED);
    ck_assert_msg(strstr(dir.error, "is not empty") != nullptr, "%s",
                  dir.error);
}

static const char *const files_of_etcd[] = {"snap/db", "wal/0-0.wal"};

static void check_rejection_of_etcd(const char *name)
{
    char *parent = corrupt_dir_path(name);

    *strrchr(parent, '/') = '\0';
    ck_assert_int_eq(files_make_directory(parent), 0);
    free(parent);
    make_file(name);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_FAILED);
    ck_assert_ptr_nonnull(strstr(dir.error, "contains etcd data"));
    ck_assert_ptr_nonnull(strstr(dir.error, "pawld --restore-from"));
    ck_assert_ptr_null(strstr(dir.error, "empty"));
    datadir_release(&dir);
}

TEST(data_of_etcd_is_rejected_and_named, .runs = ARRAY_LENGTH(files_of_etcd))
{
    check_rejection_of_etcd(files_of_etcd[_i]);
}

/* A runbook for etcd has restored a snapshot into the directory. */
TEST(data_of_etcd_is_rejected_beside_a_member,
     .runs = ARRAY_LENGTH(files_of_etcd))
{
    corrupt_dir_make();
    check_rejection_of_etcd(files_of_etcd[_i]);
}

static void write_step(enum bootstrap_step step)
{
    ck_assert_ptr_null(markers_write_bootstrap(
        suite_directory(), (struct bootstrap_marker){.step = step}));
}

TEST(F6_key_of_a_forced_member_gets_no_new_log)
{
    write_step(BOOTSTRAP_FORCED);
    make_file("peerkey");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_FAILED);
    ck_assert_ptr_nonnull(strstr(dir.error, "contains peerkey"));
}

TEST(interrupted_first_start_is_retried)
{
    /*
     * In the second row, the start was interrupted while it wrote its first
     * log.
     */
    static const char *const states[][4] = {
        {"reserve", "lost+found", ".snapshot"},
        {"peerkey", "raft.db.repairing", "raft.db.repairing-wal"}};

    for (size_t i = 0; i < ARRAY_LENGTH(states); i++) {
        write_step(BOOTSTRAP_FIRST_START);
        for (size_t k = 0; k < 4 && states[i][k] != nullptr; k++) {
            make_file(states[i][k]);
        }
        ck_assert_msg(corrupt_dir_start(&dir) == DATADIR_OK, "%s", dir.error);
        assert_log(1, 1);
        datadir_release(&dir);
        suite_cleanup();
    }
}

/* ---- the state ----------------------------------------------------------- */

TEST(F11_state_that_was_marked_as_diverged_is_set_aside)
{
    corrupt_dir_make();
    markers_write(suite_directory(), MARKER_DIVERGED, nullptr);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(corrupt_dir_exists("state.db.corrupt-1"));
    ck_assert(!corrupt_dir_exists("diverged"));
    datadir_release(&dir);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(!corrupt_dir_exists("state.db.corrupt-2"));
}

TEST(F2_state_that_is_not_a_database_is_set_aside)
{
    char *path;

    corrupt_dir_make();
    path = corrupt_dir_path("state.db");
    ck_assert_int_eq(files_replace(path, "rot", 3), 0);
    free(path);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(corrupt_dir_exists("state.db.corrupt-1"));
    assert_log(CORRUPT_DIR_ENTRIES, 2);
}

TEST(F2_state_without_its_row_for_the_log_is_set_aside)
{
    corrupt_dir_make();
    corrupt_dir_sql_in("state.db", "DELETE FROM raft");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(corrupt_dir_exists("state.db.corrupt-1"));
    assert_log(CORRUPT_DIR_ENTRIES, 2);
}

/* ---- outdated logs ------------------------------------------------------- */

TEST(F4_log_that_lost_a_vote_restarts_in_the_next_term)
{
    static const raft_term terms[] = {2, 7}; /* the log has term 2, vote 3 */

    for (size_t i = 0; i < ARRAY_LENGTH(terms); i++) {
        corrupt_dir_make();
        write_metadata(terms[i], 2);
        ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_CORRUPT);
        ck_assert_int_eq(repair(), DATADIR_OK);
        assert_log(CORRUPT_DIR_ENTRIES, terms[i] + 1);
        ck_assert_uint_eq(dir.log.hard_state.commit, 1);
        ck_assert(abstains());
        datadir_release(&dir);
        suite_cleanup();
    }
}

static void restart_and_repair(const char *corruption, raft_index first_offered)
{
    datadir_release(&dir);
    corrupt_dir_sql(corruption);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_CORRUPT);
    ck_assert_int_eq(corrupt_dir_repair(&dir, first_offered), DATADIR_OK);
}

TEST(F3_abstention_survives_restarts_and_further_corruption)
{
    corrupt_dir_make();
    restart_and_repair("DELETE FROM entry WHERE \"index\" = 7", 8);
    assert_log(6, 3);
    datadir_release(&dir);
    remove_here("metadata");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(abstains());
    restart_and_repair("DELETE FROM entry", 1);
    assert_log(6, 3);
    ck_assert(abstains());
    restart_and_repair("DELETE FROM state", 1);
    assert_log(6, 4);
    ck_assert(abstains());
}

TEST(F4_member_without_either_copy_of_its_term_does_not_start)
{
    corrupt_dir_make();
    remove_here("metadata");
    corrupt_dir_sql("DELETE FROM state");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_BEYOND_REPAIR);
    ck_assert_ptr_nonnull(strstr(dir.error, "has no record of its votes"));
    datadir_release(&dir);
    remove_here("raft.db");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_BEYOND_REPAIR);
    ck_assert(!corrupt_dir_exists("raft.db"));
}

static enum raft_election_role role_after(struct raft *r, unsigned n_ticks)
{
    struct raft_ready rd;

    for (; n_ticks > 0; n_ticks--) {
        raft_tick(r);
        while (raft_get_ready(r, &rd)) {
            raft_advance(r);
            raft_stable(r, rd.batch);
        }
    }
    return raft_role(r);
}

TEST(F4_missing_or_corrupt_metadata_is_written_again)
{
    struct metadata m;

    corrupt_dir_make();
    make_file("metadata");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_int_eq(metadata_read(suite_directory(), &m), SMALLFILE_OK);
    ck_assert_uint_eq(m.term, 2);
    ck_assert_uint_eq(m.voted_for, 3);
    datadir_release(&dir);
    m.cluster_id++; /* a term of another cluster does not count */
    m.term++;
    ck_assert_int_eq(metadata_write(suite_directory(), &m), 0);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
}

/* The record that survives may not be the one with the member's last vote. */
TEST(F4_one_of_two_metadata_records_does_not_replace_a_lost_log, .runs = 2)
{
    char *path = corrupt_dir_path("metadata");

    corrupt_dir_make();
    ck_assert_int_eq(files_overwrite(path, 4096 * (size_t)_i, "x", 1), 0);
    free(path);
    remove_here("raft.db");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_BEYOND_REPAIR);
    ck_assert_ptr_nonnull(strstr(dir.error, "has no record of its votes"));
}

TEST(F2_state_without_its_log_is_not_treated_as_a_first_start)
{
    char *path;

    corrupt_dir_make();
    path = corrupt_dir_path("raft.db");
    ck_assert_int_eq(files_remove(path), 0);
    free(path);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_CORRUPT);
    ck_assert_int_eq(repair(), DATADIR_OK);
    ck_assert_uint_eq(dir.log.n_entries, 0);
    ck_assert_uint_eq(dir.log.hard_state.term, 3);
    ck_assert(abstains());
}

/* An empty raft.db, left by the first of the two starts, would pass for that of
 * a member that has never voted. */
TEST(F4_lost_log_stays_lost_if_its_repair_is_interrupted)
{
    corrupt_dir_make();
    remove_here("raft.db");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_CORRUPT);
    datadir_release(&dir);
    remove_here("metadata");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_BEYOND_REPAIR);
    ck_assert_ptr_nonnull(strstr(dir.error, "has no record of its votes"));
}

TEST(F2_corrupt_sole_member_does_not_start)
{
    struct datadir_config config = corrupt_dir_config();

    config.n_initial_members = 1;
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_OK);
    datadir_release(&dir);
    corrupt_dir_sql("UPDATE state SET term = 7");
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_CORRUPT);
    ck_assert_int_eq(repair(), DATADIR_BEYOND_REPAIR);
    ck_assert_ptr_nonnull(strstr(dir.error, "no other member"));
    ck_assert_ptr_nonnull(strstr(dir.error, "restore a backup"));
}

/*
 * The disk fails the n-th read. The start fails, but must not begin a repair.
 */
TEST(F2_F10_failed_read_does_not_count_as_corruption)
{
    enum datadir_status st = DATADIR_FAILED;

    corrupt_dir_make();
    faulty_vfs_install();
    for (long n = 0; st != DATADIR_OK; n++) {
        const struct datadir_config config = corrupt_dir_config();

        fault = (struct fault){
            .kinds = FAULT_READ, .after = n, .code = SQLITE_IOERR_READ};
        dir = (struct datadir){};
        st = datadir_scan(&dir, suite_directory(), FAULTY_VFS);
        st = st == DATADIR_OK ? datadir_load(&dir, &config) : st;
        ck_assert_int_ne(st, DATADIR_CORRUPT);
        ck_assert(!corrupt_dir_exists("state.db.corrupt-1"));
        ck_assert_msg(n < 1000, "%s", dir.error);
        fault = (struct fault){.after = -1};
        datadir_release(&dir);
    }
}

/* The n-th write finds the disk full. The first ones belong to the opening of
 * raft.db, which is tried again after a checkpoint of state.db. */
TEST(F7_full_disk_does_not_count_as_corruption)
{
    const struct datadir_config config = corrupt_dir_config();
    bool has_failed = true;

    corrupt_dir_make();
    faulty_vfs_install();
    for (long n = 0; has_failed; n++) {
        enum datadir_status st;

        fault = (struct fault){
            .kinds = FAULT_WRITE, .after = n, .code = SQLITE_FULL};
        dir = (struct datadir){};
        st = datadir_scan(&dir, suite_directory(), FAULTY_VFS);
        st = st == DATADIR_OK ? datadir_load(&dir, &config) : st;
        has_failed = fault.failed > 0;
        ck_assert(st == DATADIR_OK || (st == DATADIR_FAILED && n > 0));
        ck_assert(!corrupt_dir_exists("state.db.corrupt-1") && n < 1000);
        fault = (struct fault){.after = -1};
        datadir_release(&dir);
    }
}

/* _i: state.db is missing (1), or is empty and its ids are unknown (2). */
TEST(F7_wal_of_the_state_makes_room_for_the_log, .runs = 3)
{
    corrupt_dir_make();
    make_file(_i == 2 ? "state.db" : "state.db-wal");
    if (_i > 0) {
        remove_here(_i == 1 ? "state.db" : "metadata");
    }
    faulty_vfs_install();
    fault = (struct fault){.kinds = FAULT_WRITE, .code = SQLITE_FULL};
    ck_assert(!datadir_scan(&dir, suite_directory(), FAULTY_VFS));
    dir.config = corrupt_dir_config();
    ck_assert(!inspect_metadata(&dir).kind && !inspect_log_file(&dir).kind);
    ck_assert_int_eq(fault.failed, 1);
    ck_assert(corrupt_dir_exists("state.db") == (_i != 1));
    ck_assert(corrupt_dir_exists("state.db-wal") == (_i == 1));
    ck_assert_int_eq(inspect_state_file(&dir).kind, DIAG_OK);
}

/*
 * Otherwise the new log would belong to the member that the flags name, and
 * would never match the other files.
 */
TEST(F2_F10_failed_read_does_not_change_the_member_id_of_a_lost_log)
{
    struct datadir_config config = corrupt_dir_config();
    enum datadir_status st = DATADIR_FAILED;

    config.initial_member_id = 2;
    faulty_vfs_install();
    for (long n = 0; st != DATADIR_CORRUPT; n++) {
        char *path;

        corrupt_dir_make();
        path = corrupt_dir_path("raft.db");
        ck_assert_int_eq(files_remove(path), 0);
        free(path);
        fault = (struct fault){
            .kinds = FAULT_READ, .after = n, .code = SQLITE_IOERR_READ};
        st = datadir_scan(&dir, suite_directory(), FAULTY_VFS);
        st = st == DATADIR_OK ? datadir_load(&dir, &config) : st;
        fault = (struct fault){.after = -1};
        datadir_release(&dir);
        ck_assert_int_eq(corrupt_dir_start_with(&dir, &config),
                         DATADIR_CORRUPT);
        ck_assert_uint_eq(dir.member_id, CORRUPT_DIR_SELF);
        ck_assert_int_lt(n, 1000);
        datadir_release(&dir);
        suite_cleanup();
    }
}

/* ---- corruption that only a write meets ---------------------------------- */

static enum raft_store_status append_next(raft_index i)
{
    struct raft_entry e = corrupt_dir_entry(2);
    const struct raft_store_batch b = {.entries = &e, .n_entries = 1};

    e.index = i;
    return raft_store_write(dir.store, &b, 1);
}

/*
 * F2: everything that a start reads is valid, but the first write ends the
 * process. That would repeat forever without a marker file for the next start.
 * Even a single member repairs this without peers.
 */
static void rewrite_log(size_t n_initial_members)
{
    struct datadir_config config = corrupt_dir_config();

    config.n_initial_members = n_initial_members;
    corrupt_dir_break_page("raft.db", "entry");
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_OK);
    ck_assert_int_eq(append_next(CORRUPT_DIR_ENTRIES + 1), RAFT_STORE_CORRUPT);
    markers_write(suite_directory(), MARKER_REWRITE_LOG, nullptr);
    datadir_release(&dir);
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_CORRUPT);
    ck_assert_int_eq(corrupt_dir_repair(&dir, CORRUPT_DIR_ENTRIES + 1),
                     DATADIR_OK);
    assert_log(CORRUPT_DIR_ENTRIES, 2);
    ck_assert(!abstains());
    ck_assert(corrupt_dir_exists("raft.db.corrupt-1"));
    ck_assert(!corrupt_dir_exists("raft.db.rewrite"));
    ck_assert_int_eq(append_next(CORRUPT_DIR_ENTRIES + 1), RAFT_STORE_OK);
    datadir_release(&dir);
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_OK);
    ck_assert_uint_eq(dir.log.n_entries, CORRUPT_DIR_ENTRIES + 1);
    ck_assert(!corrupt_dir_exists("raft.db.corrupt-2"));
}

TEST(F2_log_that_cannot_be_written_goes_into_a_new_file)
{
    corrupt_dir_make();
    rewrite_log(3);
}

TEST(F2_sole_member_rewrites_an_unwritable_log_without_peers)
{
    corrupt_dir_make();
    rewrite_log(1);
}

/* F4: the log is also outdated, which its valid content does not reveal. */
TEST(F4_unwritable_log_that_is_also_outdated_is_repaired)
{
    corrupt_dir_make();
    write_metadata(7, 2);
    markers_write(suite_directory(), MARKER_REWRITE_LOG, nullptr);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_CORRUPT);

    ck_assert_int_eq(repair(), DATADIR_OK);
    assert_log(CORRUPT_DIR_ENTRIES, 8);
    ck_assert(abstains());
}

TEST(F2_unwritable_log_does_not_prevent_force_new_cluster)
{
    struct datadir_config config = corrupt_dir_config();

    corrupt_dir_make();
    corrupt_dir_break_page("raft.db", "entry");
    config.force = true;
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_OK);
    force();
    assert_log(CORRUPT_DIR_ENTRIES + 3, 3);
}

/* ---- the same in state.db ------------------------------------------------ */

static struct state_machine machine;

/*
 * Write a put into this file, as if it were the log entry with the same index.
 */
static enum statedb_status put_into(struct statedb *db)
{
    struct changeset *c;
    enum statedb_status st;

    state_machine_put(&machine, "key", "value", 0);
    c = applier_take_changes(machine.applier);
    c->checksum = dir.log.entries[applier_index(machine.applier) - 1].checksum;
    st = statedb_write(db, &c, 1);
    changeset_free(c);
    return st;
}

static void make_state(void)
{
    corrupt_dir_make();
    state_machine_init(&machine, nullptr, nullptr);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    for (int i = 0; i < 5; i++) {
        ck_assert_int_eq(put_into(dir.statedb), STATEDB_OK);
    }
    datadir_release(&dir);
}

TEST(F4_state_of_another_history_than_the_log_is_rejected)
{
    struct changeset *c;

    make_state();
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    state_machine_put(&machine, "key", "other", 0);
    c = applier_take_changes(machine.applier);
    ck_assert_int_eq(statedb_write(dir.statedb, &c, 1), STATEDB_OK);
    changeset_free(c);
    state_machine_release(&machine);
    datadir_release(&dir);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_FAILED);
    ck_assert_ptr_nonnull(strstr(dir.error, "diverged at entry 6"));
}

TEST(database_of_another_format_needs_another_version, .runs = 2)
{
    make_state();
    state_machine_release(&machine);
    corrupt_dir_sql_in(_i == 0 ? "raft.db" : "state.db",
                       "PRAGMA user_version = 1000");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_TOO_NEW);
}

TEST(state_of_a_newer_feature_level_needs_another_version)
{
    struct datadir_config config = corrupt_dir_config();

    config.level = LEVEL_FIRST - 1;
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_TOO_NEW);
}

/* Make a state with five puts, and a corrupt page that fails the sixth. */
static void make_unwritable_state(void)
{
    make_state();
    corrupt_dir_break_page("state.db", "revisions");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_int_eq(put_into(dir.statedb), STATEDB_CORRUPT);
    markers_write(suite_directory(), MARKER_REWRITE_STATE, nullptr);
    datadir_release(&dir);
}

TEST(F2_state_that_cannot_be_written_goes_into_a_new_file)
{
    make_unwritable_state();
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 5);
    ck_assert(corrupt_dir_exists("state.db.corrupt-1"));
    ck_assert(!corrupt_dir_exists("state.db.rewrite"));
    state_machine_release(&machine);
    state_machine_init(&machine, nullptr, nullptr);
    for (int i = 0; i < 5; i++) {
        state_machine_put(&machine, "key", "value", 0);
    }
    changeset_free(applier_take_changes(machine.applier));
    ck_assert_int_eq(put_into(dir.statedb), STATEDB_OK);
    state_machine_release(&machine);
    datadir_release(&dir);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 6);
    ck_assert(!corrupt_dir_exists("state.db.corrupt-2"));
}

/* The last pages of the file then have this value, which a start skips. */
static void put_large_value(void)
{
    static char value[50000];
    struct changeset *c;

    memset(value, 'x', sizeof(value) - 1);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    state_machine_put(&machine, "long", value, 0);
    c = applier_take_changes(machine.applier);
    c->checksum = dir.log.entries[applier_index(machine.applier) - 1].checksum;
    ck_assert_int_eq(statedb_write(dir.statedb, &c, 1), STATEDB_OK);
    changeset_free(c);
    datadir_release(&dir);
}

TEST(F2_state_whose_free_list_has_a_used_page_goes_into_a_new_file)
{
    make_state();
    state_machine_release(&machine);
    corrupt_dir_free_pages("state.db");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(!corrupt_dir_exists("state.db.corrupt-1"));
    datadir_release(&dir);
    corrupt_dir_break_free_list("state.db", "revisions");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(corrupt_dir_exists("state.db.corrupt-1"));
    ck_assert_uint_eq(applier_index(dir.applier), 5);
    ck_assert_int_eq(statedb_scrub(dir.statedb, 100), STATEDB_OK);
}

TEST(F2_scrub_finds_a_used_page_in_the_free_list)
{
    make_state();
    state_machine_release(&machine);
    corrupt_dir_free_pages("state.db");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_int_eq(statedb_scrub(dir.statedb, 100), STATEDB_OK);
    corrupt_dir_break_free_list("state.db", "revisions");
    ck_assert_int_eq(statedb_scrub(dir.statedb, 100), STATEDB_CORRUPT);
}

TEST(F2_state_whose_header_counts_too_few_pages_is_never_written)
{
    char *path = corrupt_dir_path("state.db");
    uint8_t count; /* the lowest byte of the number of pages */
    int fd;

    make_state();
    put_large_value();
    state_machine_release(&machine);
    fd = open(path, O_RDWR | O_CLOEXEC);
    ck_assert_int_eq(pread(fd, &count, 1, 31), 1);
    count--;
    ck_assert_int_eq(pwrite(fd, &count, 1, 31), 1);
    close(fd);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(corrupt_dir_exists("state.db.corrupt-1"));
    free(path);
}

TEST(D4_new_file_of_the_state_takes_its_place_after_a_crash)
{
    make_unwritable_state();
    state_machine_release(&machine);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    datadir_release(&dir);
    /* The old file is quarantined, and the new one is not in place yet. */
    rename_here("state.db", "state.db.repaired");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 5);
    ck_assert(!corrupt_dir_exists("state.db.repaired"));
}

/* _i: the file is also marked as unwritable. */
TEST(F2_state_with_a_bad_row_is_set_aside, .runs = 2)
{
    make_state();
    state_machine_release(&machine);
    corrupt_dir_sql_in("state.db", "UPDATE revisions SET value = x'00' "
                                   "WHERE mod_revision = 3");
    if (_i == 1) {
        markers_write(suite_directory(), MARKER_REWRITE_STATE, nullptr);
    }
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 0);
    ck_assert(corrupt_dir_exists("state.db.corrupt-1"));
    ck_assert(!corrupt_dir_exists("state.db.rewrite"));
}

TEST(F2_state_whose_corruption_survives_a_rewrite_is_set_aside)
{
    make_state();
    state_machine_release(&machine);
    corrupt_dir_sql_in(
        "state.db",
        "PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = "
        "replace(sql, 'index INTEGER NOT NULL', 'index INTEGER') WHERE name = "
        "'raft';"
        "PRAGMA writable_schema = RESET; UPDATE raft SET installed_index = "
        "NULL;"
        "PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = "
        "replace(sql, 'index INTEGER', 'index INTEGER NOT NULL') WHERE name = "
        "'raft'");
    markers_write(suite_directory(), MARKER_REWRITE_STATE, nullptr);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 0);
    ck_assert(!corrupt_dir_exists("state.db.repairing"));
}

/* Append a configuration with these voters, and compact the log up to an index,
 * unless that is 0. */
static void reconfigure(const struct member *voters, size_t n, raft_index index)
{
    struct raft_entry e = {
        CORRUPT_DIR_ENTRIES + 1, 2, RAFT_ENTRY_CONFIG, 0, nullptr, 0};
    const struct raft_entry first = corrupt_dir_entry(1);
    const struct raft_entry *at_index = index == e.index ? &e : &first;
    struct raft_configuration c;
    struct buffer data = {};
    size_t left;

    bootstrap_encode(voters, n, (struct cluster_identity){}, &data);
    e.data = data.data;
    e.size = data.size;
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(!raft_store_write(
        dir.store, &(struct raft_store_batch){.entries = &e, .n_entries = 1},
        1));
    ck_assert(raft_configuration_decode(&c, at_index->data, at_index->size));
    ck_assert(index == 0 ||
              !raft_store_compact(dir.store, index, &c, 99, &left));
    raft_configuration_release(&c);
    buffer_release(&data);
    datadir_release(&dir);
}

/* The flags list no other member. _i: member 4 is listed by an entry of the log
 * (0), by its compacted part (1), or by the state. */
TEST(F2_repair_asks_each_other_member_that_a_file_lists, .runs = 3)
{
    struct member voters[] = {corrupt_dir_members[0], corrupt_dir_members[1]};
    struct datadir_config config = corrupt_dir_config();

    corrupt_dir_make();
    voters[1].id = 4;
    reconfigure(voters, _i < 2 ? 2 : 1, _i == 1 ? CORRUPT_DIR_ENTRIES + 1 : 0);
    if (_i == 2) {
        state_machine_init(&machine, nullptr, nullptr);
        machine.term = 2;
        state_machine_configure(&machine, 4);
        ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
        ck_assert_int_eq(put_into(dir.statedb), STATEDB_OK);
        state_machine_release(&machine);
        datadir_release(&dir);
    }
    write_metadata(7, 2);
    config.n_initial_members = 0;
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_CORRUPT);
    ck_assert_int_eq(repair(), DATADIR_OK);
    ck_assert(members_find(&dir.others, 4) && !members_find(&dir.others, 1));
    ck_assert_uint_eq(dir.log.n_entries, _i == 1 ? 0 : CORRUPT_DIR_ENTRIES + 1);
}

/* The state lists the members 1 and 2. Each entry lists another member, except
 * that the last three list the same one with different keys. */
TEST(F2_repair_takes_members_only_from_intact_and_newer_configurations)
{
    enum { APPLIED, COMMAND, CORRUPT, INVALID, NO_URL, OLD_KEY, KEY, NO_KEY };
    uint64_t checksum = 0;

    state_machine_init(&machine, nullptr, nullptr);
    state_machine_configure(&machine, 2);
    for (raft_index i = APPLIED; i <= NO_KEY; i++) {
        struct member m = corrupt_dir_members[1];
        struct raft_entry e = {.index = i + 1, .term = 1};
        struct buffer data = {};

        m.id = 10 + MIN(i, OLD_KEY);
        m.n_peer_urls = i != NO_URL;
        m.peer_key[0] = i != NO_KEY ? (uint8_t)i : 0;
        bootstrap_encode(&m, 1, (struct cluster_identity){}, &data);
        e.type = i == COMMAND ? RAFT_ENTRY_COMMAND : RAFT_ENTRY_CONFIG;
        e.data = data.data;
        e.size = i == INVALID ? 1 : data.size;
        e.checksum = checksum =
            raft_entry_checksum(checksum, &e) + (i == CORRUPT);
        raft_store_content_append(&dir.salvage.log, &e);
        buffer_release(&data);
    }
    dir.applier = machine.applier;
    dir.member_id = CORRUPT_DIR_SELF;
    dir.corruption.kind = DIAG_LOG_MISSING; /* so that no file is read */
    (void)inspect_salvage(&dir);
    dir.applier = nullptr;
    state_machine_release(&machine);
    ck_assert(dir.others.n == 2 && dir.others.list[0].id == 2);
    ck_assert_uint_eq(dir.others.list[1].peer_key[0], KEY);
}

/* The state is at entry 2 of term 1. The bits of `all` vary that entry. */
TEST(F4_state_may_differ_from_its_entry_only_as_a_snapshot_of_another_term)
{
    struct raft_entry entries[3] = {};
    struct datadir d = {.state_path = (char *)"", .log.entries = entries};

    state_machine_init(&machine, nullptr, nullptr);
    state_machine_put(&machine, "key", "1", 0);
    state_machine_put(&machine, "key", "2", 0);
    d.applier = machine.applier;
    for (unsigned all = 0; all < 3 << 3; all++) {
        bool has_term = all & 1, has_checksum = all & 2, is_snapshot = all & 4;
        bool has_entry = (d.log.n_entries = 1 + (all >> 3)) >= 2;

        entries[1].term = has_term ? 1 : 2;
        entries[1].checksum = applier_checksum(d.applier) + !has_checksum;
        d.log_start.installed_index = is_snapshot ? 2 : 0;
        ck_assert(inspect_log_has_applied(&d, &d.log) ==
                  (has_entry && has_term));
        ck_assert((inspect_histories(&d).kind == DIAG_OK) ==
                  (!has_entry || has_checksum || (is_snapshot && !has_term)));
    }
    state_machine_release(&machine);
}

/* The file stays in place then, because a read error may be transient. _i: the
 * log is compacted (1), the member is alone (2), or it is forced (4). */
TEST(F2_corrupt_state_is_set_aside_only_if_its_data_exists_elsewhere, .runs = 8)
{
    struct datadir_config config = corrupt_dir_config();
    bool is_only_copy = (_i & 1) != 0 && _i > 1;

    corrupt_dir_make();
    reconfigure(corrupt_dir_members, (_i & 2) != 0 ? 1 : 3, (_i & 1) != 0);
    corrupt_dir_sql_in("state.db", "DELETE FROM raft");
    config.force = (_i & 4) != 0;
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config),
                     is_only_copy ? DATADIR_BEYOND_REPAIR : DATADIR_OK);
    ck_assert(corrupt_dir_exists("state.db.corrupt-1") == !is_only_copy);
}

/* The member was added after that configuration, or removed by it. */
TEST(F2_corrupt_state_is_set_aside_if_the_only_listed_member_is_another)
{
    corrupt_dir_make();
    reconfigure(corrupt_dir_members + 1, 1, 1);
    corrupt_dir_sql_in("state.db", "DELETE FROM raft");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert(corrupt_dir_exists("state.db.corrupt-1"));
}

/* _i: state.db confirms raft.db (0), is missing (1), or confirms "metadata". */
TEST(F6_log_of_another_member_is_rejected, .runs = 3)
{
    struct metadata m = {
        .cluster_id = CORRUPT_DIR_CLUSTER, .member_id = 2, .term = 9};
    char *path = corrupt_dir_path("state.db"), error[200];

    corrupt_dir_make();
    remove_here("metadata");
    ck_assert_int_eq(metadata_write(suite_directory(), &m), 0);
    ck_assert(_i != 1 || files_remove(path) == 0);
    ck_assert(_i != 2 || !statedb_adopt(path, 2, 0, slice_of_text("x"), error,
                                        sizeof(error)));
    ck_assert_int_eq(corrupt_dir_start(&dir),
                     _i == 0 ? DATADIR_OK : DATADIR_FAILED);
    ck_assert(_i == 0 || strstr(dir.error, "raft.db belongs to member 1"));
    free(path);
}

/* ---- the replaced file --------------------------------------------------- */

static void repair_log(void)
{
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_CORRUPT);
    ck_assert_int_eq(repair(), DATADIR_OK);
    assert_log(CORRUPT_DIR_ENTRIES, 2);
    ck_assert_uint_eq(dir.log.hard_state.voted_for, 3);
    ck_assert(!abstains());
    datadir_release(&dir);
}

TEST(F2_log_whose_free_list_has_a_used_page_goes_into_a_new_file)
{
    corrupt_dir_make();
    corrupt_dir_free_pages("raft.db");
    corrupt_dir_break_free_list("raft.db", "entry");
    repair_log();
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
}

#define CORRUPT_7 "UPDATE entry SET data = x'00' WHERE \"index\" = 7"
/*
 * In a repaired log this row has all entries, because they were written at
 * once.
 */
#define CORRUPT_LAST                                                           \
    "UPDATE entry SET data = x'00'"                                            \
    " WHERE \"index\" = (SELECT max(\"index\") FROM entry)"

TEST(F2_corrupt_log_is_kept_beside_the_repaired_one)
{
    for (int i = 1; i <= 2; i++) { /* the second time under the next number */
        char *name = mem_printf("raft.db.corrupt-%d", i);

        if (i == 1) {
            corrupt_dir_make();
        }
        corrupt_dir_sql(CORRUPT_LAST);
        repair_log();
        ck_assert(corrupt_dir_exists(name));
        ck_assert(!corrupt_dir_exists("raft.db.repairing"));
        ck_assert(!corrupt_dir_exists("raft.db.repaired"));
        free(name);
        ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
        assert_log(CORRUPT_DIR_ENTRIES, 2);
        datadir_release(&dir);
    }
}

/* After a repair, the files are rolled back to each of its steps. */
TEST(D4_repair_interrupted_between_two_renames_is_finished)
{
    corrupt_dir_make();
    corrupt_dir_sql(CORRUPT_7);
    repair_log();
    /* The old file is quarantined, and the new one is not in place yet. */
    rename_here("raft.db", "raft.db.repaired");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    assert_log(CORRUPT_DIR_ENTRIES, 2);
    ck_assert(!corrupt_dir_exists("raft.db.repaired"));
    datadir_release(&dir);
    /* The same, and the corrupt file's WAL is still there. */
    rename_here("raft.db", "raft.db.repaired");
    rename_here("raft.db-wal", "raft.db.other-wal");
    rename_here("raft.db.corrupt-1-wal", "raft.db-wal");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    assert_log(CORRUPT_DIR_ENTRIES, 2);
    ck_assert(corrupt_dir_exists("raft.db.corrupt-1-wal"));
}

TEST(D4_corrupt_log_stays_in_place_if_its_repair_cannot_be_written)
{
    char *draft = corrupt_dir_path("raft.db.repairing");

    corrupt_dir_make();
    corrupt_dir_sql(CORRUPT_7);
    ck_assert_int_eq(files_make_directory(draft), 0);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_CORRUPT);
    ck_assert_int_eq(repair(), DATADIR_FAILED);
    ck_assert(!corrupt_dir_exists("raft.db.corrupt-1"));
    free(draft);
}

TEST(D4_repair_interrupted_before_the_renames_begins_again)
{
    static const char *const leftovers[] = {"raft.db.repairing",
                                            "raft.db.repaired"};

    for (size_t i = 0; i < ARRAY_LENGTH(leftovers); i++) {
        char *path = corrupt_dir_path(leftovers[i]);
        char *wal = mem_printf("%s-wal", path);

        corrupt_dir_make();
        corrupt_dir_sql(CORRUPT_7);
        ck_assert_int_eq(files_replace(path, "half", 4), 0);
        ck_assert_int_eq(files_replace(wal, "half", 4), 0);
        repair_log();
        ck_assert(!corrupt_dir_exists(leftovers[i]));
        free(path);
        free(wal);
        suite_cleanup();
    }
}

/*
 * There may be no further repair to remove these files, for example if the file
 * is quarantined.
 */
TEST(D4_leftover_files_of_a_repair_are_removed_at_the_next_start)
{
    static const char *const leftovers[] = {
        "raft.db.repairing",          "raft.db.repaired",
        "state.db.repairing",         "state.db.repairing-wal",
        "state.db.repairing-journal", "state.db.repaired"};

    make_state();
    state_machine_release(&machine);
    for (size_t i = 0; i < ARRAY_LENGTH(leftovers); i++) {
        char *path = corrupt_dir_path(leftovers[i]);

        ck_assert_int_eq(files_replace(path, "half", 4), 0);
        free(path);
    }
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 5);
    for (size_t i = 0; i < ARRAY_LENGTH(leftovers); i++) {
        ck_assert_msg(!corrupt_dir_exists(leftovers[i]), "%s", leftovers[i]);
    }
}

/* ---- forcing and restoring ----------------------------------------------- */

TEST(force_ends_abstention_and_replaces_metadata)
{
    struct datadir_config config = corrupt_dir_config();

    corrupt_dir_make();
    restart_and_repair("DELETE FROM state", 1);
    datadir_release(&dir);
    write_metadata(40, 2); /* it would make this log look outdated */
    config.force = true;
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_OK);
    force();
    assert_log(CORRUPT_DIR_ENTRIES + 3, 41);
    ck_assert_uint_eq(dir.log.hard_state.commit, CORRUPT_DIR_ENTRIES + 3);
    ck_assert(!abstains());
    ck_assert_uint_eq(dir.metadata.term, 41);
}

/*
 * Install a state as of entry `index`, as if a leader had sent it and the
 * process had ended before it restarted the log.
 */
static void install_state(raft_index index)
{
    const struct raft_entry bootstrap = corrupt_dir_entry(1);
    char *path = corrupt_dir_path("state.db"), error[DATADIR_ERROR_BYTES];

    corrupt_dir_make();
    state_machine_init(&machine, nullptr, nullptr);
    machine.term = 3;
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    dir.log.entries[14].checksum++; /* the state has another entry 15 */
    for (raft_index i = 1; i <= index; i++) {
        ck_assert_int_eq(put_into(dir.statedb), STATEDB_OK);
    }
    datadir_release(&dir);
    state_machine_release(&machine);
    ck_assert_int_eq(
        statedb_adopt(path, CORRUPT_DIR_SELF, index,
                      (struct slice){bootstrap.data, bootstrap.size}, error,
                      sizeof(error)),
        STATEDB_OK);
    free(path);
}

/* _i: the log is lost too, so that a repair restarts it after the state. */
TEST(D4_log_continues_after_a_snapshot_that_it_does_not_contain, .runs = 2)
{
    struct datadir_config config = corrupt_dir_config();
    struct raft_start start;

    install_state(15);
    if (_i == 0) {
        ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
        ck_assert_uint_eq(datadir_start(&dir).snapshot->index, 15);
        return;
    }
    remove_here("raft.db");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_CORRUPT);
    ck_assert_int_eq(repair(), DATADIR_OK);
    start = datadir_start(&dir);
    ck_assert(start.first_prev_index == 15 && start.first_prev_term == 3);
    ck_assert_uint_eq(start.first_prev_checksum, applier_checksum(dir.applier));
    ck_assert(start.hard_state.term == 4 && start.hard_state.commit == 15);
    ck_assert(start.configuration->n_servers == 3 && start.snapshot == nullptr);
    datadir_release(&dir);
    config.force = true; /* the state is now the only copy, but it is intact */
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_OK);
}

/*
 * The log ends before the state, or has other entries that were never
 * committed. The voters in that state must not come back.
 */
TEST(J08_forced_member_is_sole_voter_even_if_its_state_does_not_match_its_log)
{
    static const raft_index states[] = {CORRUPT_DIR_ENTRIES + 5,
                                        CORRUPT_DIR_ENTRIES + 1, 15};
    struct datadir_config config = corrupt_dir_config();
    struct raft_options rc;

    config.force = true;
    raft_options_defaults(&rc);
    rc.id = CORRUPT_DIR_SELF;
    for (size_t i = 0; i < ARRAY_LENGTH(states); i++) {
        struct raft_start start;
        struct raft *r;

        install_state(states[i]);
        ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_OK);
        force();
        ck_assert_uint_eq(applier_index(dir.applier), states[i]);
        start = datadir_start(&dir);
        r = raft_new(&rc, &start);
        ck_assert_uint_eq(raft_configuration_now(r)->n_servers, 1);
        ck_assert_int_eq(role_after(r, 100), RAFT_LEADER);
        raft_free(r);
        datadir_release(&dir);
        suite_cleanup();
    }
}

/*
 * The operator has declared the other members gone, so a corrupt log must not
 * wait for them.
 */
TEST(F2_corrupt_log_of_a_forced_member_is_beyond_repair)
{
    struct datadir_config config = corrupt_dir_config();

    corrupt_dir_make();
    corrupt_dir_sql(CORRUPT_7);
    config.force = true;
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_CORRUPT);
    ck_assert_int_eq(repair(), DATADIR_BEYOND_REPAIR);
    ck_assert_ptr_nonnull(strstr(dir.error, "pawl-salvage"));
}

/*
 * The state is lost, and the log's first entries are compacted. The operator
 * may still choose another member, so this one must stay one of three.
 */
TEST(J08_force_does_not_change_a_log_that_it_cannot_continue)
{
    struct datadir_config config = corrupt_dir_config();
    size_t left;

    corrupt_dir_make();
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_int_eq(
        raft_store_compact(dir.store, 5, &dir.log.configuration, 100, &left),
        RAFT_STORE_OK);
    datadir_release(&dir);
    config.force = true;
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config),
                     DATADIR_BEYOND_REPAIR);
    datadir_release(&dir);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(dir.log.n_entries, CORRUPT_DIR_ENTRIES - 5);
}

/*
 * The process ended before it recorded its removal. As the only voter it would
 * still count as removed for any member that joins, and would exit when that
 * member reports it. _i: the state is empty (0), lists the member (1), or has
 * the removal, which the log no longer has (2).
 */
TEST(J08_removed_member_is_not_forced, .runs = 3)
{
    struct datadir_config config = corrupt_dir_config();
    struct apply_result out;
    struct arena arena;

    corrupt_dir_make();
    if (_i < 2) {
        reconfigure(corrupt_dir_members + 1, 2, 0);
    }
    config.force = true;
    ck_assert_int_eq(corrupt_dir_start_with(&dir, &config), DATADIR_OK);
    if (_i == 1) {
        arena_init(&arena);
        applier_apply(dir.applier, &dir.log.entries[0], &arena, &out);
        arena_release(&arena);
    } else if (_i == 2) {
        applier_load_removed(dir.applier, CORRUPT_DIR_SELF);
    }
    assert_force_fails("was removed");
}

/* The member has not published a key, and the log has no configuration entry.
 */
TEST(J08_forced_member_keeps_its_peer_urls_and_the_identity_of_its_cluster)
{
    const struct raft_entry *e;
    struct raft_configuration c;
    struct arena arena;

    install_state(15);
    remove_here("raft.db");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_CORRUPT);
    ck_assert_int_eq(repair(), DATADIR_OK);
    members_add_identity(&dir.log.configuration,
                         (struct cluster_identity){.token_hash = 7});
    applier_load_member(dir.applier, &corrupt_dir_members[0]);
    force();
    e = &dir.log.entries[0];
    ck_assert(raft_configuration_decode(&c, e->data, e->size));
    ck_assert_uint_eq(members_identity(&c).token_hash, 7);
    arena_init(&arena);
    ck_assert_uint_eq(members_decode(&c, &arena)->members[0]->n_peer_urls, 1);
    arena_release(&arena);
    raft_configuration_release(&c);
}

TEST(J08_force_is_not_finished_from_a_corrupt_marker)
{
    char *path = corrupt_dir_path("bootstrap"), *error;
    struct bootstrap_marker marker;

    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    ck_assert_pstr_eq(prepare_force(), nullptr);
    datadir_release(&dir);
    ck_assert_int_eq(truncate(path, 20), 0); /* within the cluster id */
    error = force_new_cluster_finish(suite_directory(), &marker);
    ck_assert(error != nullptr && strstr(error, "cannot read") != nullptr);
    free(error);
    free(path);
}

TEST(force_needs_entries)
{
    char *path = corrupt_dir_path("raft.db");
    const struct raft_store_options ids = {
        .path = path, .cluster_id = 1, .member_id = 1};
    struct raft_store_content log = {};

    ck_assert_ptr_null(bootstrap_create_log(ids, &log, &(struct bootstrap){}));
    raft_store_content_release(&log);
    free(path);
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_OK);
    assert_force_fails("contains no data");
}

static void remove_files_of_member(void)
{
    static const char *const names[] = {"raft.db", "raft.db-wal", "metadata",
                                        "state.db"};

    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        char *path = corrupt_dir_path(names[i]);

        ck_assert_int_eq(files_remove(path), 0);
        free(path);
    }
}

/* Make a backup of a member, and remove its other files. */
static void make_backup(void)
{
    make_state();
    state_machine_release(&machine);
    rename_here("state.db", ".backup.db");
    remove_files_of_member();
}

static void restore(void)
{
    struct member self = {.id = 9, .name = (char *)"m9"};
    struct options o = {
        .initial_members = &self, .n_initial_members = 1, .member_id = 9};

    o.data_dir = o.member_dir = mem_strdup(suite_directory());
    o.restore_from = corrupt_dir_path(".backup.db");
    restore_backup(&o);
    free(o.data_dir);
    free(o.restore_from);
}

TEST(revision_of_the_clock_has_14_digits_in_2088)
{
    const struct timespec january_2088 = {.tv_sec = 3723753600};

    ck_assert_int_lt(bootstrap_clock_revision(january_2088), 100000000000000);
}

/*
 * A restore is incomplete until its last step, whatever the earlier steps have
 * done.
 */
TEST(interrupted_restore_is_rejected_until_it_is_retried)
{
    struct restored_cluster r = {};

    make_backup();
    restore();
    rename_here("state.db", "restoring.db");
    ck_assert_int_eq(corrupt_dir_start(&dir), DATADIR_FAILED);
    ck_assert_ptr_nonnull(strstr(dir.error, "--restore-from"));
    ck_assert_ptr_nonnull(strstr(dir.error, "restoring.db"));
    datadir_release(&dir);
    restore();
    ck_assert_pstr_eq(restored_cluster_read(&r, suite_directory()), nullptr);
    ck_assert_uint_eq(r.member_id, 9);
    restored_cluster_release(&r);
}

int main(void)
{
    return suite_run(nullptr, teardown);
}
