/*
 * corrupt_dir.c - makes data directories and corrupts them.
 */
#include "tests/server/corrupt_dir.h"

#include <check.h>
#include <endian.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/base.h"
#include "server/join/bootstrap.h"
#include "server/state/membership.h"
#include "tests/suite.h"

static char *urls[] = {(char *)"http://127.0.0.1:1", (char *)"http://x:2",
                       (char *)"http://x:3"};

const struct member corrupt_dir_members[3] = {
    {.id = 1, .name = (char *)"", .peer_urls = &urls[0], .n_peer_urls = 1},
    {.id = 2, .name = (char *)"", .peer_urls = &urls[1], .n_peer_urls = 1},
    {.id = 3, .name = (char *)"", .peer_urls = &urls[2], .n_peer_urls = 1},
};

struct datadir_config corrupt_dir_config(void)
{
    return (struct datadir_config){
        .level = LEVEL_MAX,
        .initial_member_id = CORRUPT_DIR_SELF,
        .initial_members = corrupt_dir_members,
        .n_initial_members = 3,
        .wal_pages = 16,
    };
}

char *corrupt_dir_path(const char *name)
{
    return mem_printf("%s/%s", suite_directory(), name);
}

bool corrupt_dir_exists(const char *name)
{
    char *path = corrupt_dir_path(name);
    bool is_there = access(path, F_OK) == 0;

    free(path);
    return is_there;
}

void corrupt_dir_sql(const char *text)
{
    corrupt_dir_sql_in("raft.db", text);
}

void corrupt_dir_sql_in(const char *name, const char *text)
{
    char *path = corrupt_dir_path(name);
    sqlite3 *db;

    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    ck_assert_msg(sqlite3_exec(db, text, nullptr, nullptr, nullptr) ==
                      SQLITE_OK,
                  "%s", sqlite3_errmsg(db));
    if (strncmp(text, "PRAGMA", 6) != 0) {
        ck_assert_int_eq(sqlite3_changes(db), 1);
    }
    sqlite3_close(db);
    free(path);
}

static int64_t number(sqlite3 *db, const char *sql)
{
    sqlite3_stmt *q = nullptr;
    int64_t n;

    ck_assert_int_eq(sqlite3_prepare_v2(db, sql, -1, &q, nullptr), SQLITE_OK);
    ck_assert_int_eq(sqlite3_step(q), SQLITE_ROW);
    n = sqlite3_column_int64(q, 0);
    ck_assert_int_eq(sqlite3_finalize(q), SQLITE_OK);
    return n;
}

/* Afterwards all data is in the file, and the WAL is empty. */
static int64_t last_page_offset(const char *path, const char *table)
{
    char *sql = mem_printf("SELECT pageno FROM dbstat WHERE name = '%s' AND "
                           "pagetype = 'leaf' ORDER BY path DESC LIMIT 1",
                           table);
    sqlite3 *db;
    int64_t offset;

    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    ck_assert_int_eq(number(db, "PRAGMA wal_checkpoint(TRUNCATE)"), 0);
    offset = (number(db, sql) - 1) * number(db, "PRAGMA page_size");
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
    free(sql);
    return offset;
}

void corrupt_dir_break_page(const char *name, const char *table)
{
    static const uint8_t first_free[2] = {0, 3};
    char *path = corrupt_dir_path(name);
    off_t at = (off_t)last_page_offset(path, table) + 1;
    int fd = open(path, O_RDWR | O_CLOEXEC);

    ck_assert_int_eq(pwrite(fd, first_free, sizeof(first_free), at), 2);
    close(fd);
    free(path);
}

void corrupt_dir_free_pages(const char *name)
{
    corrupt_dir_sql_in(name, "CREATE TABLE filler (bytes);"
                             "INSERT INTO filler VALUES (zeroblob(50000));"
                             "DROP TABLE filler");
}

/* The offsets are from SQLite's file format, "The Freelist". */
void corrupt_dir_break_free_list(const char *name, const char *table)
{
    char *path = corrupt_dir_path(name);
    uint32_t in_use =
        htobe32((uint32_t)(last_page_offset(path, table) / 4096 + 1));
    int fd = open(path, O_RDWR | O_CLOEXEC);
    uint32_t trunk;

    ck_assert_int_eq(pread(fd, &trunk, 4, 32), 4);
    ck_assert_uint_ne(trunk, 0);
    ck_assert_int_eq(
        pwrite(fd, &in_use, 4, (off_t)(be32toh(trunk) - 1) * 4096 + 8), 4);
    close(fd);
    free(path);
}

/* ---- the log ------------------------------------------------------------- */

/* The entry that bootstraps the cluster, as bootstrap_make() makes it, without
 * keys.
 */
static struct raft_entry bootstrap_entry(void)
{
    static uint8_t *data;
    static size_t size;
    struct raft_server servers[3];
    struct raft_configuration c = {.servers = servers, .n_servers = 3};

    if (data == nullptr) {
        for (size_t i = 0; i < 3; i++) {
            servers[i] = (struct raft_server){i + 1, RAFT_VOTER};
        }
        c.extra =
            members_encode(corrupt_dir_members, 3, nullptr, &c.extra_size);
        data = raft_configuration_encode(&c, &size);
        free(c.extra);
    }
    return (struct raft_entry){1, 1, RAFT_ENTRY_CONFIG, size, data, 0};
}

struct raft_entry corrupt_dir_entry(raft_index i)
{
    static uint8_t data[CORRUPT_DIR_ENTRIES + 1][8];

    ck_assert_uint_le(i, CORRUPT_DIR_ENTRIES);
    memset(data[i], (int)(0x40 + i), sizeof(data[i]));
    return i == 1 ? bootstrap_entry()
                  : (struct raft_entry){
                        i, 2, RAFT_ENTRY_COMMAND, sizeof(data[i]), data[i], 0};
}

void corrupt_dir_make(void)
{
    const struct raft_hard_state hs = {2, 3, 1};
    struct datadir d;

    ck_assert_int_eq(corrupt_dir_start(&d), DATADIR_OK);
    /*
     * Entries are written one at a time, so that each has its own row and can
     * be corrupted alone.
     */
    for (raft_index i = 2; i <= CORRUPT_DIR_ENTRIES; i++) {
        const struct raft_entry entry = corrupt_dir_entry(i);
        const struct raft_store_batch batch = {
            .entries = &entry, .n_entries = 1, .hard_state = &hs};

        ck_assert_int_eq(raft_store_write(d.store, &batch, 1), RAFT_STORE_OK);
    }
    d.metadata.term = hs.term;
    d.metadata.voted_for = hs.voted_for;
    ck_assert_int_eq(metadata_write(d.path, &d.metadata), 0);
    datadir_release(&d);
}

static void bootstrap(const struct datadir *d,
                      const struct datadir_config *config)
{
    const struct raft_store_options ids = {.path = d->raft_path,
                                           .cluster_id = CORRUPT_DIR_CLUSTER,
                                           .member_id = CORRUPT_DIR_SELF};
    struct raft_store_content log = {};
    struct bootstrap b = {.n = 1};

    bootstrap_encode(config->initial_members, config->n_initial_members,
                     (struct cluster_identity){}, &b.entries[0]);
    ck_assert_ptr_null(bootstrap_create_log(ids, &log, &b));
    raft_store_content_release(&log);
    bootstrap_release(&b);
}

enum datadir_status corrupt_dir_start_with(struct datadir *d,
                                           const struct datadir_config *config)
{
    enum datadir_status status;

    *d = (struct datadir){};
    status = datadir_scan(d, suite_directory(), nullptr);
    if (status == DATADIR_OK && !d->has_log && !d->has_state) {
        bootstrap(d, config);
    }
    return status == DATADIR_OK ? datadir_load(d, config) : status;
}

enum datadir_status corrupt_dir_start(struct datadir *d)
{
    const struct datadir_config config = corrupt_dir_config();

    return corrupt_dir_start_with(d, &config);
}

enum datadir_status corrupt_dir_repair(struct datadir *d, raft_index first)
{
    enum datadir_status status;
    struct raft_entry entries[CORRUPT_DIR_ENTRIES];
    uint64_t checksum = 0;

    for (size_t i = 0; i < CORRUPT_DIR_ENTRIES; i++) {
        entries[i] = corrupt_dir_entry(i + 1);
        entries[i].checksum = checksum =
            raft_entry_checksum(checksum, &entries[i]);
    }
    status = datadir_repair_begin(d);
    if (status != DATADIR_OK) {
        return status;
    }
    (void)raft_store_salvage_offer(&d->salvage, entries + first - 1,
                                   CORRUPT_DIR_ENTRIES + 1 - first);
    if (d->salvage.wanted != 0) {
        raft_store_salvage_give_up(&d->salvage);
    }
    return datadir_repair_end(d);
}
