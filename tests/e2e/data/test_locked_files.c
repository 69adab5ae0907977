/*
 * test_locked_files.c - another process, such as a shell or a backup tool,
 * holds a lock on a member's file. That is no damage: the member waits.
 */
#include <sqlite3.h>
#include <stdlib.h>
#include <unistd.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"

static struct cluster *up(void)
{
    return cluster_up(&(struct cluster_config){
        .n = 1, .heartbeat_ms = "30", .election_ms = "250"});
}

static void put(struct cluster *c, const char *key, const char *value)
{
    struct client *client = client_new(cluster_address(c, 0));
    struct answer a = client_put(client, key, value, 0, NULL);

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
    client_free(client);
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
    char *path = mem_printf("%s/%s", cluster_data_dir(c, 0), file);
    sqlite3 *shell;

    ck_assert_int_eq(sqlite3_open(path, &shell), SQLITE_OK);
    ck_assert_int_eq(sqlite3_busy_timeout(shell, (int)PATIENCE_MS), SQLITE_OK);
    free(path);
    return shell;
}

static void run_sql(sqlite3 *shell, const char *sql)
{
    ck_assert_msg(sqlite3_exec(shell, sql, NULL, NULL, NULL) == SQLITE_OK, "%s",
                  sqlite3_errmsg(shell));
}

static void wait_for_log(struct cluster *c, const char *text)
{
    uint64_t deadline_ms = clock_ms() + PATIENCE_MS;

    while (!cluster_log_has(c, 0, text)) {
        ck_assert_msg(clock_ms() < deadline_ms, "not logged: %s", text);
        short_pause();
    }
}

TEST(member_serves_while_its_state_file_is_locked)
{
    struct cluster *c = up();
    sqlite3 *shell = open_shell(c, "state.db");
    char *holder = mem_printf("process %d (", (int)getpid());

    put(c, "k", "before");
    run_sql(shell, "BEGIN IMMEDIATE");
    put(c, "k", "meanwhile"); /* revision 3, which state.db cannot take */
    wait_for_log(c, holder);
    put(c, "k", "later");
    run_sql(shell, "COMMIT");
    wait_for_log(c, "the lock was released after");
    run_sql(shell, "BEGIN IMMEDIATE"); /* nor does it hold up the end */
    put(c, "k", "last");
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

    put(c, "k", "v");
    cluster_stop(c, 0);
    shell = open_shell(c, held[_i].file);
    run_sql(shell, held[_i].sql);
    cluster_start(c, 0);
    wait_for_log(c, "is locked by");
    ck_assert_int_eq(sqlite3_close(shell), SQLITE_OK);
    wait_for_log(c, "the lock was released after");
    assert_revision(c, 2);
    ck_assert(!cluster_log_has(c, 0, "set aside"));
    cluster_free(c);
}

int main(void)
{
    return program_run(NULL, NULL);
}
