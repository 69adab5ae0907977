/*
 * test_corrupt_pages.c - corruption that no read detects: each row is valid,
 * but a write that needs the page ends the process. The next start detects the
 * corruption.
 */
#include <fcntl.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"

#define N_KEYS 300
#define BEYOND_REPAIR 6
#define MALFORMED "database disk image is malformed"

static struct cluster *up(size_t n)
{
    return cluster_up(&(struct cluster_config){
        .n = n, .heartbeat_ms = "30", .election_ms = "250"});
}

/* ---- what is written and read back --------------------------------------- */

static void key_value(unsigned i, char key[32], char value[200])
{
    snprintf(key, 32, "key-%06u", i);
    snprintf(value, 200, "value-%06u-%0150u", i, i);
}

/* Put key n through member i. */
static enum grpc_code put_key(struct cluster *c, size_t i, unsigned n)
{
    struct client *client = client_new(cluster_address(c, i));
    char key[32], value[200];
    enum grpc_code code;
    struct answer a;

    key_value(n, key, value);
    a = client_put(client, key, value, 0, nullptr);
    code = a.code;
    answer_release(&a);
    client_free(client);
    return code;
}

static void put_keys(struct cluster *c, unsigned first, unsigned n)
{
    for (unsigned i = first; i < first + n; i++) {
        ck_assert_int_eq(put_key(c, cluster_leader(c), i), GRPC_OK);
    }
}

static void assert_holds(struct cluster *c, unsigned n)
{
    char key[32], value[200];

    for (size_t m = 0; m < cluster_size(c); m++) {
        struct client *client = client_new(cluster_address(c, m));

        for (unsigned i = 0; i < n; i++) {
            struct answer a;

            key_value(i, key, value);
            a = client_get(client, key, 0, true);
            ck_assert_msg(a.code == GRPC_OK, "member %zu: %s", m, a.text);
            ck_assert_msg(a.range->n_kvs == 1, "member %zu lost %s", m, key);
            ck_assert_mem_eq(a.range->kvs[0]->value.data, value, strlen(value));
            answer_release(&a);
        }
        client_free(client);
    }
}

/* ---- ways to corrupt a page ---------------------------------------------- */

enum where { FIRST_LEAF, LAST_LEAF, ROOT, FREE_LIST };

static const struct page_corruption {
    const char *file, *table;
    enum where where;
    const char *logged; /* by the start that repairs it */
} corruptions[] = {
    {"raft.db", "entry", LAST_LEAF, "raft.db was repaired"},
    {"raft.db", "entry", ROOT, "raft.db was repaired"},
    {"state.db", "revisions", LAST_LEAF, "rebuilding it in a new file"},
    {"state.db", "revisions", ROOT, "rebuilding it in a new file"},
};

/* The start finds this corruption itself. */
static const struct page_corruption free_lists[] = {
    {"raft.db", "entry", FREE_LIST, "raft.db was repaired"},
    {"state.db", "revisions", FREE_LIST, "rebuilding it in a new file"},
};

static int64_t number(sqlite3 *db, const char *sql)
{
    sqlite3_stmt *q = nullptr;
    int64_t n;

    ck_assert_msg(sqlite3_prepare_v2(db, sql, -1, &q, nullptr) == SQLITE_OK,
                  "%s", sqlite3_errmsg(db));
    ck_assert_int_eq(sqlite3_step(q), SQLITE_ROW);
    n = sqlite3_column_int64(q, 0);
    ck_assert_int_eq(sqlite3_finalize(q), SQLITE_OK);
    return n;
}

/*
 * The offset of the page. Afterwards all data is in the file, and the WAL is
 * empty.
 */
static off_t find_page(const char *path, const struct page_corruption *w)
{
    char *sql = mem_printf("SELECT pageno FROM dbstat WHERE name = '%s' AND "
                           "pagetype = '%s' ORDER BY path %s LIMIT 1",
                           w->table, w->where == ROOT ? "internal" : "leaf",
                           w->where == FIRST_LEAF ? "ASC" : "DESC");
    sqlite3 *db;
    int64_t offset;

    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    ck_assert_int_eq(number(db, "PRAGMA wal_checkpoint(TRUNCATE)"), 0);
    offset = (number(db, sql) - 1) * number(db, "PRAGMA page_size");
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
    free(sql);
    return (off_t)offset;
}

static void corrupt_pages(struct cluster *c, size_t i,
                          const struct page_corruption *w)
{
    /* An impossible list of free bytes, or of free pages. */
    static const uint8_t bytes[2] = {0, 3};
    static const uint8_t pages[8] = {0, 0xff, 0xff, 0xff, 0, 0, 0, 1};
    char *path = mem_printf("%s/%s", cluster_member_dir(c, i), w->file);
    off_t page = find_page(path, w);
    int fd = open(path, O_RDWR | O_CLOEXEC);

    if (w->where == FREE_LIST) {
        ck_assert_int_eq(pwrite(fd, pages, sizeof(pages), 32), 8);
    } else {
        ck_assert_int_eq(pwrite(fd, bytes, sizeof(bytes), page + 1), 2);
    }
    close(fd);
    free(path);
}

/* ---- three members ------------------------------------------------------- */

/*
 * F2: the member exits once and recovers, and the other members keep running.
 */
TEST(F2_corruption_detected_by_a_write_is_repaired_at_the_next_start,
     .runs = ARRAY_LENGTH(corruptions))
{
    const struct page_corruption *w = &corruptions[_i];
    struct cluster *c = up(3);
    unsigned n = N_KEYS;
    size_t i;

    put_keys(c, 0, n);
    cluster_settle(c);
    i = (cluster_leader(c) + 1) % 3;
    cluster_stop(c, i);
    corrupt_pages(c, i, w);
    cluster_start(c, i);
    put_keys(c, n, 100);
    n += 100;
    ck_assert_int_eq(cluster_wait_exit(c, i), 1);
    ck_assert(cluster_log_has(c, i, MALFORMED));
    ck_assert(!cluster_log_has(c, i, w->logged));
    cluster_start(c, i);
    cluster_settle(c);
    ck_assert(cluster_log_has(c, i, w->logged));
    assert_holds(c, n);
    /* The repaired member counts for the quorum again. */
    cluster_kill(c, (i + 1) % 3);
    put_keys(c, n, 100);
    cluster_free(c);
}

/* ---- a single member ----------------------------------------------------- */

/* F2: a single node repairs itself without peers. */
TEST(F2_single_node_repairs_corruption_detected_by_a_write,
     .runs = ARRAY_LENGTH(corruptions))
{
    const struct page_corruption *w = &corruptions[_i];
    struct cluster *c = up(1);
    unsigned n = N_KEYS;

    put_keys(c, 0, n);
    cluster_stop(c, 0);
    corrupt_pages(c, 0, w);
    cluster_start(c, 0);
    while (!cluster_log_has(c, 0, MALFORMED)) { /* maybe at once */
        n += put_key(c, 0, n) == GRPC_OK;
        ck_assert_uint_lt(n, 100000);
    }
    ck_assert_int_eq(cluster_wait_exit(c, 0), 1);
    cluster_start(c, 0);
    cluster_settle(c);
    ck_assert(cluster_log_has(c, 0, w->logged));
    assert_holds(c, n);
    put_keys(c, n, 100);
    cluster_free(c);
}

/* Each kind of corruption runs with one member, and with three. */
TEST(F2_corrupt_free_list_is_repaired_before_the_first_write,
     .runs = 2 * ARRAY_LENGTH(free_lists))
{
    const struct page_corruption *w = &free_lists[_i / 2];
    struct cluster *c = up(_i % 2 == 0 ? 1 : 3);

    put_keys(c, 0, N_KEYS);
    cluster_settle(c);
    cluster_stop(c, 0);
    corrupt_pages(c, 0, w);
    cluster_start(c, 0);
    cluster_settle(c);
    ck_assert(cluster_log_has(c, 0, w->logged));
    put_keys(c, N_KEYS, 100);
    cluster_settle(c);
    assert_holds(c, N_KEYS + 100);
    cluster_free(c);
}

/*
 * F2: the corruption is detected in a snapshot, which a new member needs and
 * rejects. No other member has a state, so the node must keep its own.
 */
TEST(F2_single_node_keeps_a_state_that_has_no_valid_copy)
{
    static const struct page_corruption w = {
        "state.db", "revisions", FIRST_LEAF, "rebuilding it in a new file"};
    static const char *const flags[] = {"--snapshot-catchup-entries", "10",
                                        "--log-level", "debug", nullptr};
    struct cluster *c = cluster_new(&(struct cluster_config){
        .n = 2, .heartbeat_ms = "30", .election_ms = "250"});

    member_bootstrap_with(c, 0, 1, flags);
    (void)member_id(c, 0);
    for (unsigned i = 0; i < N_KEYS; i++) {
        while (put_key(c, 0, i) != GRPC_OK) {
            short_sleep(); /* there is no leader yet */
        }
    }
    while (!cluster_log_has(c, 0, "compacting the Raft log up to entry")) {
        short_sleep();
    }
    cluster_stop(c, 0);
    corrupt_pages(c, 0, &w);
    member_bootstrap_with(c, 0, 1, flags);
    (void)member_id(c, 0);
    (void)member_add(c, 0, 1, false);
    member_join(c, 1, 1);
    ck_assert_int_eq(cluster_wait_exit(c, 0), 1);
    member_bootstrap_with(c, 0, 1, flags);
    members_wait(c, 0, 2);
    ck_assert(cluster_log_has(c, 0, w.logged));
    assert_holds(c, N_KEYS);
    cluster_free(c);
}

/*
 * F2: a single node has lost an entry. At every start it reports the loss and
 * the remedy, exits with a special status, and changes no file.
 */
TEST(F2_single_node_that_cannot_be_repaired_stays_down)
{
    struct cluster *c = up(1);
    char *log_file = mem_printf("%s/raft.db", cluster_member_dir(c, 0));
    char *out = mem_printf("%s/salvaged", cluster_dir(c)), tool[4096];
    const char *argv[] = {tool, "--output", out, cluster_data_dir(c, 0),
                          nullptr};
    sqlite3 *db;

    put_keys(c, 0, N_KEYS);
    cluster_stop(c, 0);
    ck_assert_int_eq(sqlite3_open(log_file, &db), SQLITE_OK);
    /* Keep the WAL, as pawld does: without it the end of the log is unknown. */
    sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
    ck_assert_int_eq(sqlite3_exec(db, "DELETE FROM entry WHERE \"index\" = 1",
                                  nullptr, nullptr, nullptr),
                     SQLITE_OK);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
    for (int k = 0; k < 2; k++) {
        cluster_start(c, 0);
        ck_assert_int_eq(cluster_wait_exit(c, 0), BEYOND_REPAIR);
        ck_assert(cluster_log_has(c, 0, "no other member to repair it from"));
        ck_assert(cluster_log_has(c, 0, "pawl-salvage --output"));
    }
    /* The remedy in the message works. */
    built_path(tool, sizeof(tool), "pawl-salvage");
    ck_assert_int_eq(run_program(argv, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    free(log_file);
    free(out);
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
