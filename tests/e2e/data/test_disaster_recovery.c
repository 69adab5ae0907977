/*
 * test_disaster_recovery.c - restores of corrupt backups, and
 * --force-new-cluster on members that were learners or removed.
 */
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define REMOVED_STATUS 3
#define BEYOND_REPAIR_STATUS 6

/* Clients may have seen other changes at this revision, which are lost: a watch
 * must not continue from there. */
static void assert_compacted(struct cluster *c, size_t i, int64_t revision)
{
    struct client *client = client_new(cluster_address(c, i));
    struct answer a = client_get(client, "k", revision, false);

    ck_assert_int_eq(a.code, GRPC_OUT_OF_RANGE);
    ck_assert_str_eq(a.text, status_text(ST_COMPACTED));
    answer_release(&a);
    client_free(client);
}

static struct cluster *up(size_t n, size_t n_initial_members)
{
    struct cluster *c = members_up(n, n_initial_members);

    step_put_with_retries(c, 0, "k", "old");
    step_put_with_retries(c, 0, "k", "new");
    return c;
}

/* ---- from a backup ------------------------------------------------------- */

static char *backup_of(struct cluster *c, size_t i)
{
    char *from = mem_printf("%s/state.db", cluster_member_dir(c, i));
    char *to = mem_printf("%s/backup", cluster_dir(c));
    const char *argv[] = {"/bin/cp", "--", from, to, nullptr};

    ck_assert_int_eq(run_program(argv, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    free(from);
    return to;
}

static void execute(const char *file, const char *sql)
{
    sqlite3 *db;

    ck_assert_int_eq(sqlite3_open_v2(file, &db, SQLITE_OPEN_READWRITE, nullptr),
                     SQLITE_OK);
    ck_assert_int_eq(sqlite3_exec(db, sql, nullptr, nullptr, nullptr),
                     SQLITE_OK);
    ck_assert_int_eq(sqlite3_changes(db), 1);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
}

#define BLOB(text) "CAST('" text "' AS BLOB)"
static const char *const corruptions[] = {
    /* of the past */
    "UPDATE revisions SET value = " BLOB("bad") " WHERE value = " BLOB("old"),
    "UPDATE revisions SET value = " BLOB("bad") " WHERE value = " BLOB("new"),
    "DELETE FROM revisions WHERE value = " BLOB("old"),
    "UPDATE state SET revision = revision - 1",
};

/*
 * A start after a failed restore must fail, or it would create a new cluster
 * without data.
 */
static void assert_does_not_start(struct cluster *c, size_t i)
{
    member_bootstrap(c, i, i + 1);
    ck_assert_int_eq(cluster_wait_exit(c, i), 1);
    ck_assert(cluster_log_has(c, i, "retry it (--restore-from)"));
}

/*
 * A restore rejects a corrupt backup, and leaves nothing that prevents the
 * restore of a good one.
 */
TEST(J07_corrupt_backup_and_a_start_after_it_are_rejected,
     .runs = ARRAY_LENGTH(corruptions))
{
    struct cluster *c = up(2, 1);
    char *good, *bad;

    cluster_stop(c, 0);
    good = backup_of(c, 0);
    bad = mem_printf("%s.bad", good);
    const char *argv[] = {"/bin/cp", "--", good, bad, nullptr};
    ck_assert_int_eq(run_program(argv, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    execute(bad, corruptions[_i]);
    member_restore_fails(c, 1, bad, "restore: ");
    assert_does_not_start(c, 1);
    member_restore(c, 1, good, nullptr);
    member_join(c, 1, 0);
    step_put_with_retries(c, 1, "k2", "x");
    step_assert_value(c, 1, "k", 0, "new");
    free(good);
    free(bad);
    cluster_free(c);
}

/* No entry contains the restored data, and the log still has its first entry.
 */
TEST(J07_new_member_of_a_restored_cluster_has_the_restored_data)
{
    struct cluster *c = up(3, 1);
    char *backup;

    cluster_stop(c, 0);
    backup = backup_of(c, 0);
    member_restore(c, 1, backup, nullptr);
    /* A restore never overwrites data. */
    member_restore_fails(c, 1, backup, "it contains");
    member_join(c, 1, 0);
    step_put_with_retries(c, 1, "k2", "x");
    assert_compacted(c, 1,
                     1000000000); /* of the same backup, restored before */
    members_wait(c, 1, 1);
    (void)member_add(c, 1, 2, false);
    member_join(c, 2, 2);
    members_wait(c, 1, 2);
    step_assert_value(c, 2, "k2", 0, "x");
    step_assert_value(c, 2, "k", 0, "new");
    cluster_stop(c, 1);
    member_bootstrap(c, 1, 3); /* a list counts only at the first start */
    step_put_with_retries(c, 1, "k3", "x");
    free(backup);
    cluster_free(c);
}

/*
 * Restore member i of three, in place of its data. It starts without
 * --initial-cluster, as in etcd's manual.
 */
static void restore_one_of_three(struct cluster *c, const char *file, size_t i)
{
    char *initial_cluster = members_list(c, 3, 0);

    member_wipe(c, i);
    member_restore(c, i, file, initial_cluster);
    member_join(c, i, 0);
    free(initial_cluster);
}

/* All three are one cluster, at one revision. Returns the status of one. */
static struct member_status assert_one_cluster(struct cluster *c)
{
    struct member_status s[3];

    step_put_with_retries(c, 0, "k2", "x");
    members_wait(c, 0, 3);
    for (size_t i = 0; i < 3; i++) {
        step_assert_value(c, i, "k", 0, "new");
        step_assert_value(c, i, "k2", 0, "x");
        ck_assert(cluster_status(c, i, &s[i]));
        ck_assert_uint_eq(s[i].cluster, s[0].cluster);
        ck_assert_int_eq(s[i].revision, s[0].revision);
    }
    return s[0];
}

TEST(J07_same_backup_on_each_member_gives_one_cluster_with_new_revisions)
{
    struct cluster *c = up(3, 1);
    struct member_status before = step_status(c, 0), now;
    char *backup;

    before.revision += 1000000000;
    cluster_stop(c, 0);
    backup = backup_of(c, 0);
    for (int restores = 0; restores < 2; restores++) {
        /* A restored member exits if it reaches a member of the old cluster. */
        for (size_t i = 0; restores > 0 && i < 3; i++) {
            cluster_kill(c, i);
        }
        for (size_t i = 0; i < 3; i++) {
            restore_one_of_three(c, backup, i);
        }
        now = assert_one_cluster(c);
        ck_assert_uint_ne(now.cluster, before.cluster);
        ck_assert_int_gt(now.revision, before.revision);
        ck_assert_int_lt(now.revision, 100000000000000);
        before = now;
    }
    cluster_kill(c, 2); /* a wiped member finds it with the same flags */
    member_wipe(c, 2);
    member_bootstrap(c, 2, 3);
    (void)member_id(c, 2); /* it runs, as a learner at first */
    members_wait(c, 0, 3);
    step_assert_value(c, 2, "k", 0, "new");
    free(backup);
    cluster_free(c);
}

TEST(J07_members_restored_from_different_backups_reject_each_other)
{
    struct cluster *c = up(3, 1);
    char *initial_cluster = members_list(c, 3, 0), *backup;

    cluster_stop(c, 0);
    backup = backup_of(c, 0);
    /* It starts later, because it would exit if it reached the old cluster. */
    member_restore(c, 2, backup, initial_cluster);
    member_bootstrap(c, 0, 1);
    step_put_with_retries(c, 0, "later", "x");
    cluster_stop(c, 0);
    free(backup_of(c, 0)); /* to the same file */
    member_join(c, 2, 0);
    restore_one_of_three(c, backup, 0);
    restore_one_of_three(c, backup, 1);
    for (size_t i = 0; i < 3; i++) {
        step_wait_for_log(c, i, "not restored from the same backup");
    }
    cluster_kill(c, 2);
    restore_one_of_three(c, backup, 2);
    (void)assert_one_cluster(c);
    free(initial_cluster);
    free(backup);
    cluster_free(c);
}

/* The member was restored for one address, and starts at another. */
TEST(single_member_takes_its_new_peer_url)
{
    struct cluster *c = up(3, 1);
    const char *flags[] = {"--data-dir", cluster_data_dir(c, 0), nullptr};
    char *backup;

    cluster_stop(c, 0);
    backup = backup_of(c, 0);
    member_wipe(c, 0);
    member_restore(c, 0, backup, nullptr);
    member_join_with(c, 1, 0, flags);
    step_put_with_retries(c, 1, "k2", "x");
    (void)member_add(c, 1, 0, false); /* its old URL is free */
    flags[1] = cluster_data_dir(c, 2);
    member_join_with(c, 0, 2, flags);
    members_wait(c, 1, 2);
    free(backup);
    cluster_free(c);
}

TEST(restored_member_does_not_start_beside_a_listed_member_with_data)
{
    struct cluster *c = up(2, 1);
    char *backup;

    cluster_stop(c, 0);
    backup = backup_of(c, 0);
    member_restore(c, 1, backup, nullptr);
    member_bootstrap(c, 1, 2);
    step_wait_for_log(c, 1, "waiting for all members of --initial-cluster");
    member_bootstrap(c, 0, 1);
    ck_assert_int_eq(cluster_wait_exit(c, 1), 1);
    ck_assert(cluster_log_has(c, 1, "was restored from a backup, but"));
    member_join(c, 1, 1);
    ck_assert_int_eq(cluster_wait_exit(c, 1), 1);
    free(backup);
    cluster_free(c);
}

/* If *.db is moved away, the WALs stay. SQLite would apply the old one to the
 * backup, and its data is nowhere else. */
TEST(J07_leftover_wal_counts_as_existing_data)
{
    struct cluster *c = up(2, 1);
    char *wal = mem_printf("%s/state.db-wal", cluster_member_dir(c, 1));
    char *of_before = mem_printf("%s/state.db-wal", cluster_member_dir(c, 0));
    const char *leave[] = {"/bin/cp", "--", of_before, wal, nullptr};
    const char *make[] = {"/bin/mkdir", "-p", cluster_member_dir(c, 1),
                          nullptr};
    const char *clear[] = {"/bin/rm", "--", wal, nullptr};
    char *backup;

    cluster_kill(c, 0);
    ck_assert_int_eq(run_program(make, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    ck_assert_int_eq(run_program(leave, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    member_bootstrap(c, 0, 1);
    step_put_with_retries(c, 0, "k", "newest");
    cluster_stop(c, 0);
    backup = backup_of(c, 0);
    member_restore_fails(c, 1, backup, "it contains state.db-wal");
    ck_assert_int_eq(run_program(clear, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    member_restore(c, 1, backup, nullptr);
    member_join(c, 1, 0);
    step_put_with_retries(c, 1, "k2", "x");
    step_assert_value(c, 1, "k", 0, "newest");
    free(wal);
    free(of_before);
    free(backup);
    cluster_free(c);
}

TEST(file_that_is_not_a_backup_is_reported)
{
    struct cluster *c = up(2, 1);

    member_restore_fails(c, 1, pawld_path(), "not a pawl backup or an etcd");
    assert_does_not_start(c, 1);
    member_restore_fails(c, 1, "/no/such/file", "/no/such/file");
    assert_does_not_start(c, 1);
    cluster_free(c);
}

/* ---- --force-new-cluster ------------------------------------------------- */

static const char *const forced[] = {"--force-new-cluster", nullptr};

TEST(restored_member_asks_nobody_with_force_new_cluster)
{
    struct cluster *c = up(2, 1);
    char *backup;

    cluster_stop(c, 0);
    backup = backup_of(c, 0);
    member_restore(c, 1, backup, nullptr);
    member_bootstrap_with(c, 1, 2, forced);
    step_put_with_retries(c, 1, "k2", "x");
    free(backup);
    cluster_free(c);
}

/*
 * All voters are gone, and the learner keeps all entries that it has received.
 */
TEST(J08_learner_starts_with_force_new_cluster)
{
    struct cluster *c = up(2, 1);
    int64_t revision = step_status(c, 0).revision;
    uint64_t id = member_add(c, 0, 1, true);

    member_join(c, 1, 1);
    member_wait_for_revision(c, 1, revision);
    cluster_kill(c, 0);
    cluster_stop(c, 1); /* it may have applied entries before writing them */
    member_join_with(c, 1, 1, forced);
    step_put_with_retries(c, 1, "k2", "x");
    step_assert_value(c, 1, "k", 0, "new");
    assert_compacted(c, 1, revision);
    ck_assert_uint_eq(member_id(c, 1), id);
    ck_assert_uint_eq(members_count(c, 1, id).voters, 1);
    cluster_kill(c, 1);
    member_join(c, 1, 1); /* without the flag */
    step_put_with_retries(c, 1, "k3", "x");
    cluster_free(c);
}

/* A service manager restarts the member with the same flags. */
TEST(J08_repeated_force_new_cluster_keeps_members_that_joined)
{
    struct cluster *c = up(2, 1);

    cluster_kill(c, 0);
    member_bootstrap_with(c, 0, 1, forced);
    step_put_with_retries(c, 0, "k2", "x");
    (void)member_add(c, 0, 1, false);
    member_join(c, 1, 1);
    members_wait(c, 0, 2);
    cluster_kill(c, 0);
    member_bootstrap_with(c, 0, 1, forced);
    step_put_with_retries(c, 1, "k3", "x"); /* needs both */
    step_assert_value(c, 0, "k3", 0, "x");
    cluster_kill(c, 0);
    cluster_kill(c, 1);
    member_bootstrap(c, 0, 1); /* without the flag, so it counts again */
    ck_assert_uint_ne(member_id(c, 0), 0);
    cluster_kill(c, 0);
    member_bootstrap_with(c, 0, 1, forced);
    step_put_with_retries(c, 0, "k4", "x"); /* alone */
    cluster_free(c);
}

/* A removal is final, but the member's state can still be restored. */
TEST(J08_removed_member_rejects_force_new_cluster)
{
    struct cluster *c = up(3, 2);
    char *backup;

    member_remove(c, 0, member_id(c, 1));
    ck_assert_int_eq(cluster_wait_exit(c, 1), REMOVED_STATUS);
    member_bootstrap_with(c, 1, 2, forced);
    ck_assert_int_eq(cluster_wait_exit(c, 1), REMOVED_STATUS);
    backup = backup_of(c, 1);
    member_restore(c, 2, backup, nullptr);
    member_join(c, 2, 0);
    step_put_with_retries(c, 2, "k2", "x");
    step_assert_value(c, 2, "k", 0, "new");
    members_wait(c, 2, 1);
    free(backup);
    cluster_free(c);
}

/* The member's state is worth restoring, and no other member has more. */
TEST(J08_force_new_cluster_without_a_log_reports_the_state)
{
    struct cluster *c = up(2, 2);
    char *log = mem_printf("%s/raft.db", cluster_member_dir(c, 0));
    const char *lose[] = {"/bin/rm", "--", log, nullptr};

    cluster_stop(c, 0);
    cluster_kill(c, 1);
    ck_assert_int_eq(run_program(lose, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    member_bootstrap_with(c, 0, 2, forced);
    ck_assert_int_eq(cluster_wait_exit(c, 0), BEYOND_REPAIR_STATUS);
    ck_assert(cluster_log_has(c, 0, "pawl-salvage"));
    free(log);
    cluster_free(c);
}

/* The member's log has the old key, so a member that joins may reject it. */
TEST(J08_force_new_cluster_without_the_key_reports_the_state)
{
    struct cluster *c = up(1, 1);
    const char *lose[] = {"/bin/sh", "-c", "rm -- \"$0\"/peerkey*",
                          cluster_member_dir(c, 0), nullptr};

    cluster_stop(c, 0);
    ck_assert_int_eq(run_program(lose, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    member_bootstrap_with(c, 0, 1, forced);
    ck_assert_int_eq(cluster_wait_exit(c, 0), 1);
    ck_assert(cluster_log_has(c, 0, "has lost its member key"));
    member_bootstrap(c, 0, 1);
    step_wait_for_log(c, 0, "new members may reject it");
    cluster_free(c);
}

/* The flag may be left from an earlier recovery. */
TEST(J08_member_restored_with_others_rejects_force_new_cluster)
{
    struct cluster *c = up(3, 1);
    char *backup;

    cluster_stop(c, 0);
    backup = backup_of(c, 0);
    restore_one_of_three(c, backup, 0);
    cluster_kill(c, 0);
    member_bootstrap_with(c, 0, 3, forced);
    restore_one_of_three(c, backup, 1);
    restore_one_of_three(c, backup, 2);
    ck_assert_int_eq(cluster_wait_exit(c, 0), 1);
    ck_assert(cluster_log_has(c, 0, "would cause a split brain"));
    member_bootstrap(c, 0, 3);
    (void)assert_one_cluster(c);
    free(backup);
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
