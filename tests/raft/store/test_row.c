/*
 * test_row.c - entries that share a row of raft.db: they are read back
 * unchanged wherever the log is truncated or compacted, and corruption is
 * detected and stays local.
 */
#include "raft/store/row.h"

#include <fcntl.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/store/salvage.h"
#include "raft/store/store.h"
#include "tests/suite.h"

static char directory[64];
static char path[128];
static char error[600];
static struct raft_store *store;
static struct raft_store_content content;

static void setup(void)
{
    (void)snprintf(directory, sizeof directory, "/tmp/test-store-row-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(directory));
    (void)snprintf(path, sizeof path, "%s/raft.db", directory);
    store = nullptr;
}

static void close_store(void)
{
    raft_store_close(store);
    store = nullptr;
}

static void teardown(void)
{
    char name[160];

    close_store();
    (void)unlink(path);
    (void)snprintf(name, sizeof name, "%s-wal", path);
    (void)unlink(name);
    ck_assert_int_eq(rmdir(directory), 0); /* nothing else was left */
}

static void open_ok(void)
{
    struct raft_store_options options = {.path = path,
                                         .cluster_id = 1,
                                         .member_id = 2,
                                         .create = true,
                                         .wal_pages = 16};

    close_store();
    ck_assert_msg(raft_store_open(&options, &store, error, sizeof error) ==
                      RAFT_STORE_OK,
                  "%s", error);
}

static void write_ok(const struct raft_store_batch *b, size_t n)
{
    ck_assert_msg(raft_store_write(store, b, n) == RAFT_STORE_OK, "%s",
                  raft_store_error(store));
}

/* n entries "data-INDEX" in one transaction. */
static void append(raft_index first, size_t n, raft_term term)
{
    char data[100][16];
    struct raft_entry entries[100];
    struct raft_store_batch b = {.entries = entries, .n_entries = n};

    ck_assert_uint_le(n, 100);
    for (size_t i = 0; i < n; i++) {
        int size =
            snprintf(data[i], sizeof data[i], "data-%d", (int)(first + i));

        entries[i] = (struct raft_entry){first + i,          term,
                                         RAFT_ENTRY_COMMAND, (size_t)size,
                                         (uint8_t *)data[i], 0};
    }
    write_ok(&b, 1);
}

/* Reopen the store as a new process would, and expect n entries. */
static void reopen_and_load(size_t n)
{
    open_ok();
    ck_assert_msg(raft_store_load(store, &content) == RAFT_STORE_OK, "%s",
                  raft_store_error(store));
    ck_assert_uint_eq(content.n_entries, n);
}

static sqlite3 *open_behind_its_back(void)
{
    sqlite3 *db;

    close_store();
    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    return db;
}

/* The first column of the first row, or 0. */
static int64_t sql(const char *text)
{
    sqlite3 *db = open_behind_its_back();
    sqlite3_stmt *q;
    int64_t answer = 0;

    ck_assert_int_eq(sqlite3_prepare_v2(db, text, -1, &q, nullptr), SQLITE_OK);
    if (sqlite3_step(q) == SQLITE_ROW) {
        answer = sqlite3_column_int64(q, 0);
    }
    ck_assert_int_eq(sqlite3_finalize(q), SQLITE_OK);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
    return answer;
}

/* Flip a bit in the data of the row that begins with this entry. */
static void flip(raft_index row, int byte, int bit)
{
    sqlite3 *db = open_behind_its_back();
    sqlite3_blob *blob;
    uint8_t b;

    ck_assert_int_eq(
        sqlite3_blob_open(db, "main", "entry", "data", (int64_t)row, 1, &blob),
        SQLITE_OK);
    ck_assert_int_eq(sqlite3_blob_read(blob, &b, 1, byte), SQLITE_OK);
    b ^= (uint8_t)(1 << bit);
    ck_assert_int_eq(sqlite3_blob_write(blob, &b, 1, byte), SQLITE_OK);
    ck_assert_int_eq(sqlite3_blob_close(blob), SQLITE_OK);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
}

/* ---- writing and reading back -------------------------------------------- */

#define FULL (STORE_RUN_BYTES_MAX - 24) /* an entry that fills a run */

static const struct {
    size_t sizes[3]; /* by turns */
    size_t n, n_rows;
} mixtures[] = {
    {{0, 0, 0}, 200, 4},               /* 64 at most share a row */
    {{4000, 4000, 4000}, 65, 3},       /* 32 fit in a row */
    {{FULL, FULL, FULL}, 6, 6},        /* one fills it */
    {{FULL - 24, 0, FULL - 24}, 6, 4}, /* ... or with an empty one */
    {{FULL - 24, 1, 0}, 6, 4},         /* one byte too much */
    {{FULL + 1, 10, 10}, 9, 6},        /* large ones stay alone */
    {{10, 10, FULL + 1}, 9, 6},
};

TEST(entries_of_a_transaction_share_rows,
     .runs = (sizeof mixtures / sizeof mixtures[0]))
{
    static uint8_t data[STORE_RUN_BYTES_MAX];
    struct raft_entry entries[200];
    struct raft_store_batch b = {.entries = entries,
                                 .n_entries = mixtures[_i].n};

    for (size_t i = 0; i < sizeof data; i++) {
        data[i] = (uint8_t)(i * 7 >> 3);
    }
    for (size_t i = 0; i < b.n_entries; i++) {
        size_t size = mixtures[_i].sizes[i % 3];

        entries[i] = (struct raft_entry){
            i + 1, 1, RAFT_ENTRY_COMMAND, size, size > 0 ? data + i : nullptr,
            0};
    }
    open_ok();
    write_ok(&b, 1);
    reopen_and_load(b.n_entries);
    for (size_t i = 0; i < b.n_entries; i++) {
        const struct raft_entry *e = &content.entries[i];

        ck_assert_uint_eq(e->size, entries[i].size);
        ck_assert(e->size == 0 || memcmp(e->data, data + i, e->size) == 0);
    }
    raft_store_content_release(&content);
    ck_assert_int_eq(sql("SELECT count(*) FROM entry"),
                     (int64_t)mixtures[_i].n_rows);
}

/* Appends n entries with this many bytes each, in one transaction. */
static void append_sized(raft_index first, size_t n, size_t size)
{
    static const uint8_t data[8192] = {1};
    struct raft_entry entries[200];
    struct raft_store_batch b = {.entries = entries, .n_entries = n};

    for (size_t i = 0; i < n; i++) {
        entries[i] = (struct raft_entry){first + i, 1,    RAFT_ENTRY_COMMAND,
                                         size,      data, 0};
    }
    write_ok(&b, 1);
}

/* With a row for each page, entries of 2,100 bytes needed twice their size. */
TEST(entries_of_any_size_fill_their_pages, .first = 1, .runs = 10)
{
    int64_t size = 700 * _i, n = 200, n_empty;

    open_ok();
    n_empty = sql("PRAGMA page_count");
    open_ok();
    append_sized(1, (size_t)n, (size_t)size);
    ck_assert_int_le((sql("PRAGMA page_count") - n_empty) *
                         RAFT_STORE_PAGE_SIZE,
                     n * size * 115 / 100);
}

/* The log is truncated at each index, inside a row or between two rows. */
TEST(truncation_inside_a_row_shortens_the_row, .first = 1, .runs = 30)
{
    raft_index from = (raft_index)_i;
    struct raft_entry noop = {
        .index = from + 5, .term = 2, .type = RAFT_ENTRY_NOOP};
    struct raft_store_batch cut = {.truncate_from = from};
    struct raft_store_batch again = {
        .truncate_from = from + 5, .entries = &noop, .n_entries = 1};

    open_ok();
    append(1, 10, 1);
    append(11, 10, 1);
    append(21, 10, 1);
    write_ok(&cut, 1);
    reopen_and_load(from - 1);
    raft_store_content_release(&content);
    append(from, 9, 1);
    write_ok(&again, 1);
    reopen_and_load(from + 5);
    ck_assert_uint_eq(content.entries[from + 3].term, 1);
    ck_assert_uint_eq(content.entries[from + 4].term, 2);
    raft_store_content_release(&content);
}

/* The truncated entries may still be waiting to be written as a row. */
TEST(truncation_removes_entries_of_the_same_write)
{
    struct raft_entry entries[6] = {};
    struct raft_store_batch batches[] = {
        {.entries = entries, .n_entries = 5},
        {.truncate_from = 14, .entries = &entries[5], .n_entries = 1}};

    for (size_t i = 0; i < 6; i++) {
        entries[i] = (struct raft_entry){
            .index = 11 + i, .term = 1, .type = RAFT_ENTRY_NOOP};
    }
    entries[5].index = 14;
    entries[5].term = 2;
    open_ok();
    append(1, 10, 1);
    write_ok(batches, 2);
    reopen_and_load(14);
    ck_assert_uint_eq(content.entries[12].term, 1);
    ck_assert_uint_eq(content.entries[13].term, 2);
    raft_store_content_release(&content);
}

/*
 * The log is compacted, and then truncated to its new start, in the same row.
 */
TEST(log_without_entries_after_compaction_is_empty)
{
    struct raft_server servers[] = {{2, RAFT_VOTER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 1};
    struct raft_store_batch cut = {.truncate_from = 6};
    size_t left;

    open_ok();
    append(1, 10, 1);
    ck_assert_int_eq(raft_store_compact(store, 5, &c, 100, &left),
                     RAFT_STORE_OK);
    ck_assert_uint_eq(left, 0);
    reopen_and_load(5);
    raft_store_content_release(&content);
    write_ok(&cut, 1);
    reopen_and_load(0);
    raft_store_content_release(&content);
    append(6, 3, 2);
    reopen_and_load(3);
    ck_assert_uint_eq(content.entries[0].index, 6);
    raft_store_content_release(&content);
}

/* ---- corruption ---------------------------------------------------------- */

#define ENTRY_BYTES (24 + 6) /* "data-6" */

/* F2: in the first two of three entries, each byte in turn. */
TEST(F2_changed_byte_of_a_shared_row_is_detected, .runs = 2 * ENTRY_BYTES)
{
    raft_index corrupt_index = 6 + (raft_index)(_i / ENTRY_BYTES);
    char entry[24];

    (void)snprintf(entry, sizeof entry, "entry %d ", (int)corrupt_index);
    open_ok();
    append(1, 5, 3);
    append(6, 3, 3);
    append(9, 2, 3);
    flip(6, _i, _i % 8);
    open_ok();
    ck_assert_int_eq(raft_store_load(store, &content), RAFT_STORE_CORRUPT);
    ck_assert_msg(strstr(raft_store_error(store), entry) != nullptr, "%s",
                  raft_store_error(store));
}

static const struct {
    const char *sql;
    const char *error; /* part of the expected error */
} corruptions[] = {
    {"UPDATE entry SET data = substr(data, 1, 60) WHERE \"index\" = 6",
     "entry 8 is missing"},
    {"UPDATE entry SET data = substr(data, 1, 59) WHERE \"index\" = 6",
     "entry 7 is corrupt"},
    {"UPDATE entry SET data = CAST(data || x'00' AS BLOB) WHERE \"index\" = 6",
     "entry 9 is corrupt"},
    {"UPDATE entry SET data = x'' WHERE \"index\" = 6", "entry 6 is corrupt"},
    {"UPDATE entry SET term = 1 WHERE \"index\" = 6", "entry 6 is corrupt"},
    {"UPDATE entry SET type = 1 WHERE \"index\" = 6", "entry 6 is corrupt"},
    {"UPDATE entry SET type = 256 WHERE \"index\" = 6", "entry 6 is corrupt"},
    {"UPDATE entry SET checksum = 1 WHERE \"index\" = 6", "entry 6 is corrupt"},
    {"UPDATE entry SET \"index\" = 5 WHERE \"index\" = 6", "entry 5 "},
    {"UPDATE entry SET \"index\" = 7 WHERE \"index\" = 6",
     "entry 6 is missing"},
    {"DELETE FROM entry WHERE \"index\" = 6", "entry 6 is missing"},
    /* a row that is there twice, once at another place */
    {"INSERT INTO entry SELECT 8, term, type, data, checksum FROM entry"
     " WHERE \"index\" = 6",
     "entry 9 is missing"},
    /* the last row continues after the log's end */
    {"UPDATE entry SET data = CAST(data || data AS BLOB) WHERE \"index\" = 9",
     "the last entry should be 10"},
};

TEST(F2_F4_changed_lost_or_misplaced_shared_row_is_detected,
     .runs = (sizeof corruptions / sizeof corruptions[0]))
{
    open_ok();
    for (raft_index i = 1; i <= 5; i++) {
        append(i, 1, 3);
    }
    append(6, 3, 3);
    append(9, 2, 3);
    if (_i == 8) { /* makes room */
        (void)sql("DELETE FROM entry WHERE \"index\" = 5");
    }
    (void)sql(corruptions[_i].sql);
    open_ok();
    ck_assert_int_eq(raft_store_load(store, &content), RAFT_STORE_CORRUPT);
    ck_assert_msg(strstr(raft_store_error(store), corruptions[_i].error) !=
                      nullptr,
                  "%s: %s", corruptions[_i].sql, raft_store_error(store));
}

/* F2: the scrub and the load read the same way, from any place. */
TEST(F2_scrub_checks_shared_rows_in_steps)
{
    open_ok();
    append(1, 50, 1);
    append(51, 50, 1);
    for (int i = 0; i < 40; i++) {
        ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_OK);
    }
    flip(51, 40 * (24 + 7) + 26, 3);
    open_ok();
    for (int i = 0; i < 12; i++) {
        ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_OK); /* to 84 */
    }
    ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_CORRUPT);
    ck_assert_ptr_nonnull(strstr(raft_store_error(store), "entry 91 "));
}

/* One entry is corrupt, and its neighbours in the row are not. */
TEST(F3_salvage_loses_one_entry_of_a_shared_row)
{
    const struct raft_store_options options = {
        .path = path, .cluster_id = 1, .member_id = 2};
    struct raft_store_salvage salvage;

    open_ok();
    append(1, 20, 3);
    append(21, 20, 3);
    flip(21, 4 * 31 + 26, 0); /* the data of 25 */
    close_store();
    ck_assert(
        raft_store_salvage_read(&options, true, &salvage, error, sizeof error));
    ck_assert_uint_eq(salvage.wanted, 25);
    raft_store_salvage_give_up(&salvage);
    ck_assert_uint_eq(salvage.log.n_entries, 24);
    raft_store_content_release(&salvage.log);
}

TEST(F3_row_with_a_lost_overflow_page_is_repaired_from_another_log)
{
    static const uint8_t zeros[RAFT_STORE_PAGE_SIZE];
    const struct raft_store_options options = {
        .path = path, .cluster_id = 1, .member_id = 2};
    struct raft_store_salvage salvage;
    int64_t page;
    int fd;

    open_ok();
    append_sized(1, 50, 2048);
    append_sized(51, 50, 2048);
    page = sql("PRAGMA page_count") - 12; /* the middle of the second row */
    open_ok();
    append_sized(101, 50, 2048);
    reopen_and_load(150);
    (void)sql("PRAGMA wal_checkpoint(TRUNCATE)");
    fd = open(path, O_WRONLY);
    ck_assert_int_eq(
        pwrite(fd, zeros, sizeof zeros, page * RAFT_STORE_PAGE_SIZE),
        sizeof zeros);
    close(fd);
    ck_assert(
        raft_store_salvage_read(&options, true, &salvage, error, sizeof error));
    ck_assert_uint_ge(salvage.wanted, 100);
    ck_assert(raft_store_salvage_offer(&salvage, &content.entries[49], 51));
    ck_assert_uint_eq(salvage.wanted, 0);
    ck_assert_uint_eq(salvage.log.n_entries, 150);
    raft_store_content_release(&salvage.log);
    raft_store_content_release(&content);
}

int main(void)
{
    return suite_run(setup, teardown);
}
