/*
 * test_locked_files.c - another process, such as a shell or a backup tool,
 * holds a lock on a member's file. That is not corruption: the member waits.
 */
#include <sqlite3.h>
#include <stdlib.h>
#include <unistd.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

static struct cluster *up(void)
{
    return cluster_up(&(struct cluster_config){
        .n = 1, .heartbeat_ms = "30", .election_ms = "250"});
}

static void assert_revision(struct cluster *c, int64_t revision)
{
    struct client *client;
    struct answer a;

    (void)cluster_leader(c);
    client = client_new(cluster_address(c, 0));
    a = client_get(client, "k", 0, false); /* linearizable */
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    ck_assert_int_eq(a.range->header->revision, revision);
    answer_release(&a);
    client_free(client);
}

static sqlite3 *open_shell(struct cluster *c, const char *file)
{
    char *path = mem_printf("%s/%s", cluster_member_dir(c, 0), file);
    sqlite3 *shell;

    ck_assert_int_eq(sqlite3_open(path, &shell), SQLITE_OK);
    ck_assert_int_eq(sqlite3_busy_timeout(shell, (int)WAIT_TIMEOUT_MS),
                     SQLITE_OK);
    free(path);
    return shell;
}

static void run_sql(sqlite3 *shell, const char *sql)
{
    ck_assert_msg(sqlite3_exec(shell, sql, nullptr, nullptr, nullptr) ==
                      SQLITE_OK,
                  "%s", sqlite3_errmsg(shell));
}

TEST(member_serves_while_its_state_file_is_locked)
{
    struct cluster *c = up();
    sqlite3 *shell = open_shell(c, "state.db");
    char *holder = mem_printf("process %d (", (int)getpid());

    step_put(c, 0, "k", "before");
    run_sql(shell, "BEGIN IMMEDIATE");
    step_put(c, 0, "k", "meanwhile"); /* state.db cannot store revision 3 yet */
    step_wait_for_log(c, 0, holder);
    step_put(c, 0, "k", "later");
    run_sql(shell, "COMMIT");
    step_wait_for_log(c, 0, "the lock was released after");
    run_sql(shell, "BEGIN IMMEDIATE"); /* the lock does not delay the stop */
    step_put(c, 0, "k", "last");
    cluster_stop(c, 0);
    ck_assert_int_eq(sqlite3_close(shell), SQLITE_OK);
    cluster_start(c, 0);
    assert_revision(c, 5);
    free(holder);
    cluster_free(c);
}

static const struct {
    const char *file, *sql;
} held[] = {
    {"state.db", "BEGIN IMMEDIATE"},
    {"state.db", "PRAGMA locking_mode = EXCLUSIVE; BEGIN IMMEDIATE"},
    {"raft.db", "BEGIN IMMEDIATE"},
    {"raft.db", "BEGIN; SELECT * FROM sqlite_schema"},
};

TEST(start_waits_for_a_locked_file, .runs = ARRAY_LENGTH(held))
{
    struct cluster *c = up();
    sqlite3 *shell;

    step_put(c, 0, "k", "v");
    cluster_stop(c, 0);
    shell = open_shell(c, held[_i].file);
    run_sql(shell, held[_i].sql);
    cluster_start(c, 0);
    step_wait_for_log(c, 0, "is locked by");
    ck_assert_int_eq(sqlite3_close(shell), SQLITE_OK);
    step_wait_for_log(c, 0, "the lock was released after");
    assert_revision(c, 2);
    ck_assert(!cluster_log_has(c, 0, "quarantining"));
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
