/*
 * test_datadir.c - what a start makes of a data directory, and what it leaves
 * there.
 */
#include "server/recovery/datadir.h"
#include "server/state/changeset.h"

#include <check.h>
#include <errno.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "raft/base.h"
#include "raft/store/salvage.h"
#include "server/base/files.h"
#include "server/base/smallfile.h"
#include "server/recovery/force.h"
#include "server/recovery/founding.h"
#include "server/recovery/repairfile.h"
#include "server/recovery/restore.h"
#include "tests/server/damaged_dir.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/state_machine.h"
#include "tests/server/suite.h"

static struct datadir dir;

static void teardown(void)
{
    datadir_release(&dir);
}

static void write_note(const char *name, const char *kind, uint64_t a,
                       uint64_t b)
{
    const uint64_t numbers[] = {a, b};
    char *path = damaged_dir_path(name);

    ck_assert_int_eq(smallfile_write(path, kind, numbers, 2), 0);
    free(path);
}

static void write_ballot(raft_term term, raft_id voted_for)
{
    const struct raft_hard_state hs = {term, voted_for, 0};
    struct ballot b;

    ballot_load(&b, suite_directory(), DAMAGED_DIR_CLUSTER, DAMAGED_DIR_SELF);
    ck_assert_int_eq(ballot_save(&b, &hs), 0);
    ballot_release(&b);
}

static void rename_here(const char *from, const char *to)
{
    char *a = damaged_dir_path(from), *b = damaged_dir_path(to);

    ck_assert_int_eq(rename(a, b), 0);
    free(a);
    free(b);
}

static void assert_log(raft_index last, raft_term term)
{
    ck_assert_uint_eq(dir.log.first_prev_index, 0);
    ck_assert_uint_eq(dir.log.n_entries, last);
    ck_assert_uint_eq(dir.log.hard_state.term, term);
    for (raft_index i = 1; i <= last && i <= DAMAGED_DIR_ENTRIES; i++) {
        struct raft_entry e = damaged_dir_entry(i);

        ck_assert_uint_eq(dir.log.entries[i - 1].size, e.size);
        ck_assert_mem_eq(dir.log.entries[i - 1].data, e.data, e.size);
    }
}

/* Both others have all of the log, up to last, in that term. */
static enum datadir_status repair_to(raft_term term, raft_index last)
{
    const struct damaged_dir_other others[] = {
        {.place = 0, .term = term, .last_term = 2, .first = 1, .last = last},
        {.place = 1, .term = term, .last_term = 2, .first = 1, .last = last}};
    struct repair_plan *plan = datadir_repair_begin(&dir);
    enum datadir_status status;

    ck_assert_ptr_nonnull(plan);
    ck_assert_int_ne(damaged_dir_run(plan, others, 2), REPAIR_ASK);
    status = datadir_repair_end(&dir, plan);
    repair_plan_free(plan);
    return status;
}

static enum datadir_status repair_in(raft_term term)
{
    return repair_to(term, DAMAGED_DIR_ENTRIES);
}

/* The first half of --force-new-cluster, on the loaded directory. */
static char *prepare_force(void)
{
    struct member self = {
        .id = DAMAGED_DIR_SELF, .name = (char *)"m1", .peer_key = {1}};

    return force_prepare(&dir, self);
}

/* As the next start does after a crash. */
static void finish_force(void)
{
    datadir_release(&dir);
    ck_assert_pstr_eq(force_finish(suite_directory()), NULL);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_ne(dir.cluster_id, DAMAGED_DIR_CLUSTER);
    ck_assert_uint_eq(dir.member_id, DAMAGED_DIR_SELF);
}

static void force(void)
{
    ck_assert_pstr_eq(prepare_force(), NULL);
    finish_force();
}

static void assert_force_fails(const char *text)
{
    char *error = prepare_force();

    ck_assert_ptr_nonnull(error);
    ck_assert_ptr_nonnull(strstr(error, text));
    free(error);
}

/* ---- whole ones ---------------------------------------------------------- */

START_TEST(first_start_founds_and_the_next_finds_the_same)
{
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    assert_log(1, 1);
    datadir_release(&dir);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert(dir.has_log && dir.has_state);
    assert_log(1, 1);
}
END_TEST

/* A disk that fails, or a user who may not: else it would ask the cluster for
 * another member in its place. */
START_TEST(F6_directory_that_cannot_be_looked_into_is_not_taken_for_empty)
{
    char *path = damaged_dir_path("loop");

    ck_assert_int_eq(symlink("loop", path), 0);
    ck_assert_int_eq(datadir_look(&dir, path, NULL), DATADIR_FAILED);
    ck_assert_ptr_nonnull(strstr(dir.error, path));
    free(path);
}
END_TEST

/* F2: the flags of one that joined give another id than its cluster did. */
static void start_as_another_and_repair(void)
{
    struct datadir_config config = damaged_dir_config();

    config.member_id = 2;
    config.cluster_id++;
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_DAMAGED);
    ck_assert_uint_eq(dir.member_id, DAMAGED_DIR_SELF);
    ck_assert_uint_eq(dir.cluster_id, DAMAGED_DIR_CLUSTER);
    ck_assert_int_eq(repair_in(2), DATADIR_OK);
    ck_assert_uint_eq(store_member_id(dir.store), DAMAGED_DIR_SELF);
}

START_TEST(F2_state_says_who_we_are_if_the_log_does_not)
{
    damaged_dir_make();
    damaged_dir_sql("DELETE FROM meta");
    start_as_another_and_repair();
}
END_TEST

START_TEST(F2_ids_come_from_the_ballot_if_both_databases_are_damaged)
{
    char *path;

    damaged_dir_make();
    write_ballot(2, 0);
    damaged_dir_sql("DELETE FROM meta");
    path = damaged_dir_path("state.db");
    ck_assert_int_eq(files_replace(path, "rot", 3), 0);
    free(path);
    start_as_another_and_repair();
}
END_TEST

START_TEST(F2_state_says_who_we_are_if_there_is_no_log)
{
    char *path;

    damaged_dir_make();
    path = damaged_dir_path("raft.db");
    ck_assert_int_eq(files_remove(path), 0);
    free(path);
    start_as_another_and_repair();
}
END_TEST

START_TEST(damaged_vow_stops_the_start)
{
    char *path;

    damaged_dir_make();
    path = damaged_dir_path("vow");
    ck_assert_int_eq(files_replace(path, "pawl-vow-1 3", 12), 0);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_FAILED);
    ck_assert_ptr_nonnull(strstr(dir.error, "which votes it may give"));
    free(path);
}
END_TEST

/* Of another user, or a disk that fails for a moment: nobody is to throw the
 * member away for that. */
START_TEST(vow_or_ballot_that_cannot_be_read_is_not_called_damaged)
{
    static const char *const names[] = {"vow", "ballot"};

    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        char *path;

        damaged_dir_make();
        path = damaged_dir_path(names[i]);
        (void)unlink(path);
        ck_assert_int_eq(symlink(names[i], path), 0);
        ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_FAILED);
        ck_assert_ptr_nonnull(strstr(dir.error, strerror(ELOOP)));
        ck_assert_ptr_null(strstr(dir.error, "damaged"));
        datadir_release(&dir);
        suite_cleanup();
        free(path);
    }
}
END_TEST

/* ---- without raft.db ----------------------------------------------------- */

static void make_file(const char *name)
{
    char *path = damaged_dir_path(name);

    ck_assert_int_eq(files_replace(path, "", 0), 0);
    free(path);
}

/* To found or to join there would give clients an empty store, and the member
 * votes that it had already given. */
START_TEST(F6_directory_that_is_not_empty_gets_no_new_member)
{
    static const char *const leftovers[] = {
        "ballot",       "vow",
        "diverged",     "forced",
        "raft.db-wal",  "snapshot",
        "peerkey",      "addresses",
        "state.db-wal", "raft.db.worn",
        "n1.pawl",      "raft.db.damaged-1",
        "restoring.db", "state.db.damaged-1"};

    for (size_t i = 0; i < ARRAY_LENGTH(leftovers); i++) {
        make_file(leftovers[i]);
        make_file("reserve");
        ck_assert_msg(damaged_dir_start(&dir) == DATADIR_FAILED, "%s",
                      leftovers[i]);
        ck_assert_msg(strstr(dir.error, suite_directory()) != NULL &&
                          strstr(dir.error, leftovers[i]) != NULL,
                      "%s: %s", leftovers[i], dir.error);
        ck_assert(!damaged_dir_exists("raft.db"));
        datadir_release(&dir);
        suite_cleanup();
    }
}
END_TEST

START_TEST(data_of_etcd_is_refused_and_named)
{
    static const char *const names[] = {"member", "new.etcd", "wal"};

    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        make_file(names[i]);
        ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_FAILED);
        ck_assert_ptr_nonnull(strstr(dir.error, "data of etcd"));
        ck_assert_ptr_null(strstr(dir.error, "empty"));
        datadir_release(&dir);
        suite_cleanup();
    }
}
END_TEST

/* k3s writes these two before the first start. */
START_TEST(files_of_other_programs_are_no_obstacle)
{
    make_file("config");
    make_file("name");
    ck_assert_msg(damaged_dir_start(&dir) == DATADIR_OK, "%s", dir.error);
}
END_TEST

START_TEST(interrupted_first_start_is_repeated)
{
    /* The second row: while it wrote its first log. */
    static const char *const states[][4] = {
        {"reserve", "lost+found", ".snapshot"},
        {FOUNDING_NOTE, "peerkey", "first-log.db", "first-log.db-wal"}};

    for (size_t i = 0; i < ARRAY_LENGTH(states); i++) {
        for (size_t k = 0; k < 4 && states[i][k] != NULL; k++) {
            make_file(states[i][k]);
        }
        ck_assert_msg(damaged_dir_start(&dir) == DATADIR_OK, "%s", dir.error);
        assert_log(1, 1);
        datadir_release(&dir);
        suite_cleanup();
    }
}
END_TEST

/* ---- the state ----------------------------------------------------------- */

START_TEST(F11_state_that_was_noted_as_diverged_is_set_aside)
{
    damaged_dir_make();
    ck_assert_int_eq(datadir_note_divergence(suite_directory(), 7), 0);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert(damaged_dir_exists("state.db.damaged-1"));
    ck_assert(!damaged_dir_exists("diverged"));
    datadir_release(&dir);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert(!damaged_dir_exists("state.db.damaged-2"));
}
END_TEST

START_TEST(F2_state_that_is_no_database_is_set_aside)
{
    char *path;

    damaged_dir_make();
    path = damaged_dir_path("state.db");
    ck_assert_int_eq(files_replace(path, "rot", 3), 0);
    free(path);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert(damaged_dir_exists("state.db.damaged-1"));
    assert_log(DAMAGED_DIR_ENTRIES, 2);
}
END_TEST

START_TEST(F2_state_without_its_row_for_the_log_is_set_aside)
{
    damaged_dir_make();
    damaged_dir_sql_in("state.db", "DELETE FROM raft");
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert(damaged_dir_exists("state.db.damaged-1"));
    assert_log(DAMAGED_DIR_ENTRIES, 2);
}
END_TEST

/* ---- logs that are not of this time -------------------------------------- */

START_TEST(F4_log_that_knows_less_than_the_ballot_goes_on_under_a_vow)
{
    damaged_dir_make();
    write_ballot(7, 2);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_DAMAGED);
    ck_assert_int_eq(repair_to(4, 30), DATADIR_OK);
    assert_log(DAMAGED_DIR_ENTRIES, 8);
    ck_assert(dir.vow.held);
    ck_assert_uint_eq(dir.vow.term, 2);
    ck_assert_uint_eq(dir.vow.index, 30);
    datadir_release(&dir);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert(dir.vow.held);
}
END_TEST

/* Else it would wait for the others to lead, and they for its longer log. */
START_TEST(F2_vow_that_the_log_reaches_is_dropped_at_the_start)
{
    damaged_dir_make();
    write_ballot(7, 2);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_DAMAGED);
    ck_assert_int_eq(repair_to(4, 15), DATADIR_OK);
    ck_assert(!dir.vow.held && !damaged_dir_exists("vow"));
}
END_TEST

/* It was alone until entry 10 made it one of three; 7 is nowhere to be had. */
static void lose_the_others(void)
{
    const struct damaged_dir_other others[] = {
        {.place = 0, .term = 2, .last_term = 2, .first = 8, .last = 30},
        {.place = 1, .term = 2, .last_term = 2, .first = 8, .last = 30}};
    const struct raft_hard_state hs = {2, 1, 1};
    struct datadir_config config = damaged_dir_config();
    struct repair_plan *plan;

    config.n_founders = 1;
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_OK);
    for (raft_index i = 2; i <= DAMAGED_DIR_ENTRIES; i++) {
        struct raft_entry e = damaged_dir_entry(i == 10 ? 1 : i);
        const struct store_batch b = {
            .entries = &e, .n_entries = 1, .hard_state = &hs};

        e.index = i;
        e.term = 2;
        ck_assert_int_eq(store_write(dir.store, &b, 1), STORE_OK);
    }
    datadir_release(&dir);
    damaged_dir_sql("UPDATE entry SET data = x'00' WHERE \"index\" = 7");
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_DAMAGED);
    plan = datadir_repair_begin(&dir);
    ck_assert_ptr_nonnull(plan);
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_int_eq(datadir_repair_end(&dir, plan), DATADIR_OK);
    repair_plan_free(plan);
}

static enum raft_role role_after(struct raft *r, unsigned n_ticks)
{
    struct raft_ready rd;

    for (; n_ticks > 0; n_ticks--) {
        raft_tick(r);
        while (raft_ready(r, &rd)) {
            raft_advance(r);
            raft_stable(r, rd.batch);
        }
    }
    return raft_role(r);
}

/* What is left of the log says that nobody else has a vote. */
START_TEST(F2_who_was_alone_once_does_not_lead_alone_under_a_vow)
{
    struct raft_config config;
    struct raft_start start;
    struct raft *r;

    lose_the_others();
    ck_assert(dir.vow.held);
    ck_assert_uint_eq(dir.log.n_entries, 6);
    raft_config_defaults(&config);
    config.id = DAMAGED_DIR_SELF;
    start = datadir_start(&dir);
    r = raft_new(&config, &start);
    ck_assert_int_eq(role_after(r, 100), RAFT_FOLLOWER);
    ck_assert_uint_eq(raft_current_term(r), 3);
    raft_allow_campaign(r);
    ck_assert_int_eq(role_after(r, 100), RAFT_LEADER);
    raft_free(r);
}
END_TEST

START_TEST(F4_same_term_with_another_vote_is_a_lost_write)
{
    damaged_dir_make();
    write_ballot(2, 2); /* and not member 3 */
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_DAMAGED);
    ck_assert_int_eq(repair_in(2), DATADIR_OK);
    ck_assert_uint_eq(dir.log.hard_state.term, 3);
    ck_assert_uint_eq(dir.log.hard_state.voted_for, 0);
}
END_TEST

START_TEST(F4_ballot_that_is_behind_or_damaged_is_written_anew_before_it_counts)
{
    const char *const before[] = {"pawl-ballot-1 c 1 1 0 0", NULL};
    char *path;

    for (size_t i = 0; i < ARRAY_LENGTH(before); i++) {
        damaged_dir_make();
        path = damaged_dir_path("ballot");
        ck_assert_int_eq(before[i] == NULL ? files_remove(path)
                                           : files_replace(path, before[i], 20),
                         0);
        free(path);
        ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
        datadir_release(&dir);
        ballot_load(&dir.ballot, suite_directory(), DAMAGED_DIR_CLUSTER,
                    DAMAGED_DIR_SELF);
        ck_assert_uint_eq(dir.ballot.term, 2);
        ck_assert_uint_eq(dir.ballot.voted_for, 3);
        datadir_release(&dir);
        suite_cleanup();
    }
}
END_TEST

START_TEST(F2_state_without_its_log_is_no_first_start)
{
    char *path;

    damaged_dir_make();
    path = damaged_dir_path("raft.db");
    ck_assert_int_eq(files_remove(path), 0);
    free(path);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_DAMAGED);
    ck_assert_int_eq(repair_in(2), DATADIR_OK);
    ck_assert_uint_eq(dir.log.n_entries, 0);
    ck_assert_uint_eq(dir.log.hard_state.term, 3);
    ck_assert(dir.vow.held);
    ck_assert_uint_eq(dir.vow.index, 20);
    ck_assert(!store_joined(dir.store)); /* its flags say whom to call */
}
END_TEST

START_TEST(F2_member_without_others_does_not_start_damaged)
{
    struct datadir_config config = damaged_dir_config();

    config.n_founders = 1;
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_OK);
    datadir_release(&dir);
    damaged_dir_sql("UPDATE state SET term = 7");
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_DAMAGED);
    ck_assert_ptr_null(datadir_repair_begin(&dir));
    ck_assert(dir.is_alone);
    ck_assert_ptr_nonnull(strstr(dir.error, "no other member"));
    ck_assert_ptr_nonnull(strstr(dir.error, "restore a backup"));
}
END_TEST

/* The disk refuses the n-th read: no start, but no repair either. */
START_TEST(F2_F10_read_that_fails_is_no_damage)
{
    enum datadir_status st = DATADIR_FAILED;

    damaged_dir_make();
    faulty_vfs_install();
    for (long n = 0; st != DATADIR_OK; n++) {
        const struct datadir_config config = damaged_dir_config();

        fault = (struct fault){
            .kinds = FAULT_READ, .after = n, .code = SQLITE_IOERR_READ};
        dir = (struct datadir){0};
        st = datadir_look(&dir, suite_directory(), FAULTY_VFS);
        st = st == DATADIR_OK ? datadir_open(&dir, &config) : st;
        st = st == DATADIR_OK ? datadir_load(&dir) : st;
        ck_assert_int_ne(st, DATADIR_DAMAGED);
        ck_assert(!damaged_dir_exists("state.db.damaged-1"));
        ck_assert_msg(n < 1000, "%s", dir.error);
        fault = (struct fault){.after = -1};
        datadir_release(&dir);
    }
}
END_TEST

/* Else its new log is that of the member that the flags name, and no later
 * start fits the two together. */
START_TEST(F2_F10_read_that_fails_gives_a_lost_log_no_other_owner)
{
    struct datadir_config config = damaged_dir_config();
    enum datadir_status st = DATADIR_FAILED;

    config.member_id = 2;
    faulty_vfs_install();
    for (long n = 0; st != DATADIR_DAMAGED; n++) {
        char *path;

        damaged_dir_make();
        path = damaged_dir_path("raft.db");
        ck_assert_int_eq(files_remove(path), 0);
        free(path);
        fault = (struct fault){
            .kinds = FAULT_READ, .after = n, .code = SQLITE_IOERR_READ};
        st = datadir_look(&dir, suite_directory(), FAULTY_VFS);
        st = st == DATADIR_OK ? datadir_open(&dir, &config) : st;
        st = st == DATADIR_OK ? datadir_load(&dir) : st;
        fault = (struct fault){.after = -1};
        datadir_release(&dir);
        ck_assert_int_eq(damaged_dir_start_with(&dir, &config),
                         DATADIR_DAMAGED);
        ck_assert_uint_eq(dir.member_id, DAMAGED_DIR_SELF);
        ck_assert_int_lt(n, 1000);
        datadir_release(&dir);
        suite_cleanup();
    }
}
END_TEST

/* ---- damage that only a write meets ---------------------------------------
 */

static enum store_status append_next(raft_index i)
{
    struct raft_entry e = damaged_dir_entry(2);
    const struct store_batch b = {.entries = &e, .n_entries = 1};

    e.index = i;
    return store_write(dir.store, &b, 1);
}

/*
 * F2: whatever is read of it is sound, so a start finds nothing, and the first
 * write ends the process; and so on, if nothing told the next start. A member
 * alone needs nobody for that either.
 */
static void write_log_anew(size_t n_founders)
{
    struct datadir_config config = damaged_dir_config();
    struct repair_plan *plan;

    config.n_founders = n_founders;
    damaged_dir_wear("raft.db", "entry");
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_OK);
    ck_assert_int_eq(append_next(DAMAGED_DIR_ENTRIES + 1), STORE_CORRUPT);
    ck_assert_int_eq(datadir_note_damage(suite_directory(), DATADIR_LOG), 0);
    datadir_release(&dir);
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_DAMAGED);
    plan = datadir_repair_begin(&dir);
    ck_assert_ptr_nonnull(plan);
    ck_assert_int_eq(repair_plan_step(plan), REPAIR_EXACT);
    ck_assert_int_eq(datadir_repair_end(&dir, plan), DATADIR_OK);
    repair_plan_free(plan);
    assert_log(DAMAGED_DIR_ENTRIES, 2);
    ck_assert(!dir.vow.held);
    ck_assert(damaged_dir_exists("raft.db.damaged-1"));
    ck_assert(!damaged_dir_exists("raft.db.worn"));
    ck_assert_int_eq(append_next(DAMAGED_DIR_ENTRIES + 1), STORE_OK);
    datadir_release(&dir);
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_OK);
    ck_assert_uint_eq(dir.log.n_entries, DAMAGED_DIR_ENTRIES + 1);
    ck_assert(!damaged_dir_exists("raft.db.damaged-2"));
}

START_TEST(F2_log_that_cannot_be_written_goes_into_a_new_file)
{
    damaged_dir_make();
    write_log_anew(3);
}
END_TEST

START_TEST(F2_member_alone_needs_nobody_for_a_log_that_cannot_be_written)
{
    damaged_dir_make();
    write_log_anew(1);
}
END_TEST

/* F2: rows are damaged as well: those come from the others, as ever. */
START_TEST(F2_log_that_cannot_be_written_and_lacks_entries_is_repaired)
{
    damaged_dir_make();
    damaged_dir_sql("DELETE FROM entry WHERE \"index\" = 7");
    ck_assert_int_eq(datadir_note_damage(suite_directory(), DATADIR_LOG), 0);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_DAMAGED);
    ck_assert_int_eq(repair_in(2), DATADIR_OK);
    assert_log(DAMAGED_DIR_ENTRIES, 2);
    ck_assert(!damaged_dir_exists("raft.db.worn"));
}
END_TEST

/* F4: and it is an old one: that it is sound says nothing of that. */
START_TEST(F4_log_that_cannot_be_written_may_be_an_old_one_as_well)
{
    damaged_dir_make();
    write_ballot(7, 2);
    ck_assert_int_eq(datadir_note_damage(suite_directory(), DATADIR_LOG), 0);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_DAMAGED);
    ck_assert_int_eq(repair_to(4, 30), DATADIR_DAMAGED); /* as it was */
    ck_assert_int_eq(repair_to(4, 30), DATADIR_OK);
    assert_log(DAMAGED_DIR_ENTRIES, 8);
    ck_assert(dir.vow.held);
}
END_TEST

START_TEST(F2_log_that_cannot_be_written_is_no_obstacle_to_force)
{
    struct datadir_config config = damaged_dir_config();

    damaged_dir_make();
    damaged_dir_wear("raft.db", "entry");
    config.force = true;
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_OK);
    force();
    assert_log(DAMAGED_DIR_ENTRIES + 2, 3);
}
END_TEST

/* ---- the same in state.db -------------------------------------------------
 */

static struct state_machine machine;

/* A put by the machine goes into that file. */
static enum statedb_status put_into(struct statedb *db)
{
    struct changeset *c;
    enum statedb_status st;

    state_machine_put(&machine, "key", "value", 0);
    c = applier_take_changes(machine.applier);
    st = statedb_write(db, &c, 1);
    changeset_free(c);
    return st;
}

static void make_state(void)
{
    damaged_dir_make();
    state_machine_init(&machine, NULL, NULL);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    for (int i = 0; i < 5; i++) {
        ck_assert_int_eq(put_into(dir.statedb), STATEDB_OK);
    }
    datadir_release(&dir);
}

/* Five puts, and a page that no sixth one goes into. */
static void make_worn_state(void)
{
    make_state();
    damaged_dir_wear("state.db", "revisions");
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_int_eq(put_into(dir.statedb), STATEDB_CORRUPT);
    ck_assert_int_eq(datadir_note_damage(suite_directory(), DATADIR_STATE), 0);
    datadir_release(&dir);
}

START_TEST(F2_state_that_cannot_be_written_goes_into_a_new_file)
{
    make_worn_state();
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 5);
    ck_assert(damaged_dir_exists("state.db.damaged-1"));
    ck_assert(!damaged_dir_exists("state.db.worn"));
    state_machine_release(&machine);
    state_machine_init(&machine, NULL, NULL);
    for (int i = 0; i < 5; i++) {
        state_machine_put(&machine, "key", "value", 0);
    }
    changeset_free(applier_take_changes(machine.applier));
    ck_assert_int_eq(put_into(dir.statedb), STATEDB_OK);
    state_machine_release(&machine);
    datadir_release(&dir);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 6);
    ck_assert(!damaged_dir_exists("state.db.damaged-2"));
}
END_TEST

START_TEST(D4_new_file_of_the_state_takes_its_place_after_a_crash)
{
    make_worn_state();
    state_machine_release(&machine);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    datadir_release(&dir);
    /* Set aside, and nothing yet in its place. */
    rename_here("state.db", "state.db.repaired");
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 5);
    ck_assert(!damaged_dir_exists("state.db.repaired"));
}
END_TEST

START_TEST(F2_state_that_cannot_be_written_and_has_a_bad_row_is_set_aside)
{
    make_state();
    state_machine_release(&machine);
    damaged_dir_sql_in("state.db", "UPDATE revisions SET value = x'00' "
                                   "WHERE mod_revision = 3");
    ck_assert_int_eq(datadir_note_damage(suite_directory(), DATADIR_STATE), 0);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 0);
    ck_assert(damaged_dir_exists("state.db.damaged-1"));
    ck_assert(!damaged_dir_exists("state.db.worn"));
}
END_TEST

/* ---- the replaced file --------------------------------------------------- */

static void repair_log(void)
{
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_DAMAGED);
    ck_assert_int_eq(repair_in(2), DATADIR_OK);
    assert_log(DAMAGED_DIR_ENTRIES, 2);
    ck_assert_uint_eq(dir.log.hard_state.voted_for, 3);
    ck_assert(!dir.vow.held);
    datadir_release(&dir);
}

#define SPOIL_7 "UPDATE entry SET data = x'00' WHERE \"index\" = 7"
/* Of a repaired log that is all there is: it was written in one piece. */
#define SPOIL_LAST                                                             \
    "UPDATE entry SET data = x'00'"                                            \
    " WHERE \"index\" = (SELECT max(\"index\") FROM entry)"

START_TEST(F2_damaged_log_is_kept_beside_the_repaired_one)
{
    for (int i = 1; i <= 2; i++) { /* the second time under the next number */
        char *name = mem_printf("raft.db.damaged-%d", i);

        if (i == 1) {
            damaged_dir_make();
        }
        damaged_dir_sql(SPOIL_LAST);
        repair_log();
        ck_assert(damaged_dir_exists(name));
        ck_assert(!damaged_dir_exists("raft.db.repairing"));
        ck_assert(!damaged_dir_exists("raft.db.repaired"));
        free(name);
        ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
        assert_log(DAMAGED_DIR_ENTRIES, 2);
        datadir_release(&dir);
    }
}
END_TEST

/* After its own repair the log is taken back to each step of it. */
START_TEST(D4_repair_that_was_cut_off_between_two_renames_is_finished)
{
    damaged_dir_make();
    damaged_dir_sql(SPOIL_7);
    repair_log();
    /* Set aside, and nothing yet in its place. */
    rename_here("raft.db", "raft.db.repaired");
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    assert_log(DAMAGED_DIR_ENTRIES, 2);
    ck_assert(!damaged_dir_exists("raft.db.repaired"));
    datadir_release(&dir);
    /* The same, and the damaged file's WAL is still there. */
    rename_here("raft.db", "raft.db.repaired");
    rename_here("raft.db-wal", "raft.db.other-wal");
    rename_here("raft.db.damaged-1-wal", "raft.db-wal");
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    assert_log(DAMAGED_DIR_ENTRIES, 2);
    ck_assert(damaged_dir_exists("raft.db.damaged-1-wal"));
}
END_TEST

START_TEST(D4_repair_that_was_cut_off_before_the_renames_begins_again)
{
    static const char *const leftovers[] = {"raft.db.repairing",
                                            "raft.db.repaired"};

    for (size_t i = 0; i < ARRAY_LENGTH(leftovers); i++) {
        char *path = damaged_dir_path(leftovers[i]);
        char *wal = mem_printf("%s-wal", path);

        damaged_dir_make();
        damaged_dir_sql(SPOIL_7);
        ck_assert_int_eq(files_replace(path, "half", 4), 0);
        ck_assert_int_eq(files_replace(wal, "half", 4), 0);
        repair_log();
        ck_assert(!damaged_dir_exists(leftovers[i]));
        free(path);
        free(wal);
        suite_cleanup();
    }
}
END_TEST

/* It may not come to another repair: the file may be set aside, for one. */
START_TEST(D4_what_a_repair_left_is_gone_with_the_next_start)
{
    static const char *const leftovers[] = {
        "raft.db.repairing",          "raft.db.repaired",
        "state.db.repairing",         "state.db.repairing-wal",
        "state.db.repairing-journal", "state.db.repaired"};

    make_state();
    state_machine_release(&machine);
    for (size_t i = 0; i < ARRAY_LENGTH(leftovers); i++) {
        char *path = damaged_dir_path(leftovers[i]);

        ck_assert_int_eq(files_replace(path, "half", 4), 0);
        free(path);
    }
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(applier_index(dir.applier), 5);
    for (size_t i = 0; i < ARRAY_LENGTH(leftovers); i++) {
        ck_assert_msg(!damaged_dir_exists(leftovers[i]), "%s", leftovers[i]);
    }
}
END_TEST

/* ---- forcing and restoring ----------------------------------------------- */

START_TEST(force_drops_the_vow_and_the_ballot_of_before)
{
    struct datadir_config config = damaged_dir_config();

    damaged_dir_make();
    write_ballot(40, 2); /* it would call this log an old copy */
    write_note("vow", "pawl-vow-1", 40, 1000);
    config.force = true;
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_OK);
    force();
    assert_log(DAMAGED_DIR_ENTRIES + 2, 3);
    ck_assert_uint_eq(dir.log.hard_state.commit, DAMAGED_DIR_ENTRIES + 2);
    ck_assert(!dir.vow.held && !damaged_dir_exists("vow"));
    ck_assert_uint_eq(dir.ballot.term, 3);
}
END_TEST

/* Before the file forced.next, and after all steps but its renaming. */
START_TEST(J08_interrupted_force_changes_nothing_or_is_finished)
{
    char *note = damaged_dir_path("forced.next");

    damaged_dir_make();
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_pstr_eq(prepare_force(), NULL);
    datadir_release(&dir);
    ck_assert_int_eq(files_remove(note), 0);
    ck_assert_pstr_eq(force_finish(suite_directory()), NULL);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_uint_eq(dir.cluster_id, DAMAGED_DIR_CLUSTER);
    assert_log(DAMAGED_DIR_ENTRIES, 2);
    force();
    rename_here("forced", "forced.next");
    finish_force();
    assert_log(DAMAGED_DIR_ENTRIES + 2, 3);
    free(note);
}
END_TEST

/* A leader that is gone sent this member its state as of entry index, and the
 * process ended before the log was told. */
static void install_state(raft_index index)
{
    const struct raft_entry founding = damaged_dir_entry(1);
    char *path = damaged_dir_path("state.db"), error[DATADIR_ERROR_BYTES];

    damaged_dir_make();
    state_machine_init(&machine, NULL, NULL);
    machine.term = 3;
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    for (raft_index i = 1; i <= index; i++) {
        ck_assert_int_eq(put_into(dir.statedb), STATEDB_OK);
    }
    datadir_release(&dir);
    state_machine_release(&machine);
    ck_assert_int_eq(statedb_adopt(path, DAMAGED_DIR_SELF, index,
                                   (struct slice){founding.data, founding.size},
                                   error, sizeof(error)),
                     STATEDB_OK);
    free(path);
}

/* Its log ends before that state, or holds other entries, which never counted:
 * the voters that the state came with must not come back with it. */
START_TEST(J08_forced_member_is_alone_with_a_state_that_its_log_does_not_know)
{
    static const raft_index states[] = {DAMAGED_DIR_ENTRIES + 5,
                                        DAMAGED_DIR_ENTRIES + 1, 15};
    struct datadir_config config = damaged_dir_config();
    struct raft_config rc;

    config.force = true;
    raft_config_defaults(&rc);
    rc.id = DAMAGED_DIR_SELF;
    for (size_t i = 0; i < ARRAY_LENGTH(states); i++) {
        struct raft_start start;
        struct raft *r;

        install_state(states[i]);
        ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_OK);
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
END_TEST

/* The others were declared gone: a damaged log must not wait for them. */
START_TEST(F2_forced_member_asks_nobody_to_repair_its_log)
{
    struct datadir_config config = damaged_dir_config();

    damaged_dir_make();
    damaged_dir_sql(SPOIL_7);
    config.force = true;
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_DAMAGED);
    ck_assert_ptr_null(datadir_repair_begin(&dir));
    ck_assert(dir.is_alone);
    ck_assert_ptr_nonnull(strstr(dir.error, "--restore-from"));
}
END_TEST

/* The state is lost, and the log begins behind its first entries: the operator
 * may still choose another member, and this one has to be one of three then. */
START_TEST(J08_force_leaves_a_log_alone_that_it_cannot_go_on_with)
{
    struct datadir_config config = damaged_dir_config();
    struct repair_plan *plan;
    size_t left;

    damaged_dir_make();
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_int_eq(
        store_compact(dir.store, 5, &dir.log.configuration, 100, &left),
        STORE_OK);
    datadir_release(&dir);
    config.force = true;
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_DAMAGED);
    datadir_release(&dir);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_DAMAGED);
    plan = datadir_repair_begin(&dir);
    ck_assert_ptr_nonnull(plan);
    ck_assert_uint_eq(repair_plan_salvage(plan)->last_index,
                      DAMAGED_DIR_ENTRIES);
    repair_plan_free(plan);
}
END_TEST

/* Its process ended before it noted that. As the only voter it would still be
 * removed for whoever joins it, and end when that one says so. */
START_TEST(J08_member_whose_log_removes_it_is_not_forced)
{
    struct raft_server others[] = {{2, RAFT_VOTER}, {3, RAFT_VOTER}};
    const struct raft_configuration c = {.servers = others, .n_servers = 2};
    struct datadir_config config = damaged_dir_config();
    struct raft_entry e = {DAMAGED_DIR_ENTRIES + 1, 2, RAFT_ENTRY_CONFIG, 0,
                           NULL};
    const struct store_batch batch = {.entries = &e, .n_entries = 1};
    uint8_t *data = raft_configuration_encode(&c, &e.size);

    e.data = data;
    damaged_dir_make();
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    ck_assert_int_eq(store_write(dir.store, &batch, 1), STORE_OK);
    datadir_release(&dir);
    raft_mem_free(data);
    config.force = true;
    ck_assert_int_eq(damaged_dir_start_with(&dir, &config), DATADIR_OK);
    assert_force_fails("--restore-from");
}
END_TEST

START_TEST(force_needs_entries)
{
    const struct store_options ids = {.cluster_id = 1, .member_id = 1};

    ck_assert_ptr_null(founding_write_log(suite_directory(), ids,
                                          &(struct raft_start){0},
                                          &(struct founding){0}));
    ck_assert_ptr_null(founding_use_log(suite_directory()));
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    assert_force_fails("contains no data");
}
END_TEST

static void remove_files_of_member(void)
{
    static const char *const names[] = {"raft.db", "raft.db-wal", "ballot",
                                        "state.db"};

    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        char *path = damaged_dir_path(names[i]);

        ck_assert_int_eq(files_remove(path), 0);
        free(path);
    }
}

/* Of a new member, of which nothing else is left. */
static void make_backup(void)
{
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    datadir_release(&dir);
    rename_here("state.db", ".backup.db");
    remove_files_of_member();
}

static void restore(void)
{
    struct member self = {.id = 9, .name = (char *)"m9"};
    struct options o = {.founders = &self, .n_founders = 1, .member_id = 9};

    o.data_dir = mem_strdup(suite_directory());
    o.restore_from = damaged_dir_path(".backup.db");
    restore_backup(&o);
    free(o.data_dir);
    free(o.restore_from);
}

START_TEST(revision_of_the_clock_has_14_digits_in_2088)
{
    const struct timespec january_2088 = {.tv_sec = 3723753600};

    ck_assert_int_lt(founding_clock_revision(january_2088), 100000000000000);
}
END_TEST

/* Until its last step, whatever the one before has done. */
START_TEST(interrupted_restore_is_refused_until_it_is_repeated)
{
    struct restored r = {0};

    make_backup();
    restore();
    rename_here("state.db", "restoring.db");
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_FAILED);
    ck_assert_ptr_nonnull(strstr(dir.error, "--restore-from"));
    ck_assert_ptr_nonnull(strstr(dir.error, "restoring.db"));
    datadir_release(&dir);
    restore();
    ck_assert_pstr_eq(restored_read(&r, suite_directory()), NULL);
    ck_assert_uint_eq(r.member_id, 9);
    restored_release(&r);
}
END_TEST

/* The next start may find nothing to note any more. */
START_TEST(notes_that_were_cut_off_are_tidied_away)
{
    static const char *const names[] = {"raft.db.worn.new", "state.db.worn.new",
                                        "diverged.new", "vow.new"};

    damaged_dir_make();
    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        char *path = damaged_dir_path(names[i]);
        FILE *f = fopen(path, "w");

        ck_assert_ptr_nonnull(f);
        ck_assert_int_eq(fclose(f), 0);
        free(path);
    }
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_OK);
    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        ck_assert(!damaged_dir_exists(names[i]));
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        first_start_founds_and_the_next_finds_the_same,
        F6_directory_that_cannot_be_looked_into_is_not_taken_for_empty,
        F2_state_says_who_we_are_if_the_log_does_not,
        F2_ids_come_from_the_ballot_if_both_databases_are_damaged,
        F2_state_says_who_we_are_if_there_is_no_log,
        damaged_vow_stops_the_start,
        vow_or_ballot_that_cannot_be_read_is_not_called_damaged,
        F6_directory_that_is_not_empty_gets_no_new_member,
        data_of_etcd_is_refused_and_named,
        files_of_other_programs_are_no_obstacle,
        interrupted_first_start_is_repeated,
        F11_state_that_was_noted_as_diverged_is_set_aside,
        F2_state_that_is_no_database_is_set_aside,
        F2_state_without_its_row_for_the_log_is_set_aside,
        F4_log_that_knows_less_than_the_ballot_goes_on_under_a_vow,
        F2_vow_that_the_log_reaches_is_dropped_at_the_start,
        F2_who_was_alone_once_does_not_lead_alone_under_a_vow,
        F4_same_term_with_another_vote_is_a_lost_write,
        F4_ballot_that_is_behind_or_damaged_is_written_anew_before_it_counts,
        F2_state_without_its_log_is_no_first_start,
        F2_member_without_others_does_not_start_damaged,
        F2_F10_read_that_fails_is_no_damage,
        F2_F10_read_that_fails_gives_a_lost_log_no_other_owner,
        F2_log_that_cannot_be_written_goes_into_a_new_file,
        F2_member_alone_needs_nobody_for_a_log_that_cannot_be_written,
        F2_log_that_cannot_be_written_and_lacks_entries_is_repaired,
        F4_log_that_cannot_be_written_may_be_an_old_one_as_well,
        F2_log_that_cannot_be_written_is_no_obstacle_to_force,
        F2_state_that_cannot_be_written_goes_into_a_new_file,
        D4_new_file_of_the_state_takes_its_place_after_a_crash,
        F2_state_that_cannot_be_written_and_has_a_bad_row_is_set_aside,
        F2_damaged_log_is_kept_beside_the_repaired_one,
        D4_repair_that_was_cut_off_between_two_renames_is_finished,
        D4_repair_that_was_cut_off_before_the_renames_begins_again,
        D4_what_a_repair_left_is_gone_with_the_next_start,
        force_drops_the_vow_and_the_ballot_of_before,
        J08_forced_member_is_alone_with_a_state_that_its_log_does_not_know,
        F2_forced_member_asks_nobody_to_repair_its_log,
        J08_force_leaves_a_log_alone_that_it_cannot_go_on_with,
        J08_member_whose_log_removes_it_is_not_forced,
        force_needs_entries,
        J08_interrupted_force_changes_nothing_or_is_finished,
        revision_of_the_clock_has_14_digits_in_2088,
        interrupted_restore_is_refused_until_it_is_repeated,
        notes_that_were_cut_off_are_tidied_away,
    };

    return suite_run_with("data directory", tests, ARRAY_LENGTH(tests), NULL,
                          teardown);
}
