/*
 * test_store.c - raft.db on real files: its owner, its locks, and changes by
 * other programs. Crashes and bad disks: tests/sim/disk/test_store.c.
 */
#include "raft/store/salvage.h"
#include "raft/store/store.h"

#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/raft/store/btree.h"
#include "tests/suite.h"

static char directory[64];
static char path[128];
static char error[600];
static struct raft_store *store;
static struct raft_store_content content;

static void setup(void)
{
    (void)snprintf(directory, sizeof directory, "/tmp/test-store-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(directory));
    (void)snprintf(path, sizeof path, "%s/raft.db", directory);
    store = nullptr;
}

static void remove_file(const char *suffix)
{
    char name[160];

    (void)snprintf(name, sizeof name, "%s%s", path, suffix);
    (void)unlink(name); /* it need not be there */
}

static void teardown(void)
{
    raft_store_close(store);
    remove_file("");
    remove_file("-wal");
    remove_file("-journal");
    ck_assert_int_eq(rmdir(directory), 0); /* nothing else was left */
}

static unsigned wal_pages = 16;

static enum raft_store_status open_as(uint64_t cluster_id, uint64_t member_id,
                                      bool create)
{
    struct raft_store_options options = {.path = path,
                                         .cluster_id = cluster_id,
                                         .member_id = member_id,
                                         .create = create,
                                         .wal_pages = wal_pages};

    return raft_store_open(&options, &store, error, sizeof error);
}

static void open_ok(void)
{
    enum raft_store_status st = open_as(1, 2, true);

    ck_assert_msg(st == RAFT_STORE_OK, "%s", error);
}

static void close_store(void)
{
    raft_store_close(store);
    store = nullptr;
}

/* Append n entries "data-INDEX", in one transaction: they share a row. */
static void append(raft_index first, size_t n, raft_term term)
{
    char data[32][16];
    struct raft_entry entries[32];
    struct raft_hard_state hard_state = {term, 2, first - 1};
    struct raft_store_batch b = {0, entries, n, &hard_state, nullptr};
    enum raft_store_status st;

    for (size_t i = 0; i < n; i++) {
        int size =
            snprintf(data[i], sizeof data[i], "data-%d", (int)(first + i));

        entries[i] = (struct raft_entry){first + i,          term,
                                         RAFT_ENTRY_COMMAND, (size_t)size,
                                         (uint8_t *)data[i], 0};
    }
    st = raft_store_write(store, &b, 1);
    ck_assert_msg(st == RAFT_STORE_OK, "%s", raft_store_error(store));
}

/* Append n entries, in transactions of `each` entries. */
static void append_by(size_t each, raft_index first, size_t n, raft_term term)
{
    for (size_t i = 0; i < n; i += each) {
        append(first + i, n - i < each ? n - i : each, term);
    }
}

static void load_ok(void)
{
    enum raft_store_status st = raft_store_load(store, &content);

    ck_assert_msg(st == RAFT_STORE_OK, "%s", raft_store_error(store));
}

/* Do something to the file that pawl would not. */
static void tamper(const char *sql)
{
    sqlite3 *db;
    char *message = nullptr;

    close_store();
    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    sqlite3_exec(db, sql, nullptr, nullptr, &message);
    ck_assert_msg(message == nullptr, "%s", message);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
}

/* ---- writing and reading back -------------------------------------------- */

/* Entries 1 to 4 share a row. Only the last one has no data. */
TEST(entry_with_data_is_found_in_the_middle_of_a_row)
{
    struct raft_entry entries[4];
    const struct raft_store_batch batch = {
        .entries = entries,
        .n_entries = 4,
        .hard_state = &(struct raft_hard_state){.term = 1}};

    for (size_t i = 0; i < 4; i++) {
        entries[i] = (struct raft_entry){.index = i + 1,
                                         .term = 1,
                                         .type = RAFT_ENTRY_COMMAND,
                                         .size = i < 3,
                                         .data = (const uint8_t *)"x"};
    }
    ck_assert(!raft_store_has_no_data_after(path, 4)); /* it is missing */
    open_ok();
    ck_assert_int_eq(raft_store_write(store, &batch, 1), RAFT_STORE_OK);
    ck_assert(!raft_store_has_no_data_after(path, 4)); /* it is locked */
    close_store();
    for (raft_index i = 0; i <= 5; i++) {
        ck_assert(raft_store_has_no_data_after(path, i) == (i >= 3));
    }
    tamper("DELETE FROM entry");
    ck_assert(!raft_store_has_no_data_after(path, 3)); /* entry 4 is lost */
    remove_file("-shm");
}

TEST(new_store_is_recognized)
{
    struct raft_hard_state hard_state = {1, 0, 0};
    struct raft_store_batch b = {0, nullptr, 0, &hard_state, nullptr};

    open_ok();
    ck_assert(raft_store_is_new(store));
    load_ok();
    ck_assert_uint_eq(content.n_entries, 0);
    ck_assert_uint_eq(content.hard_state.term, 0);
    raft_store_content_release(&content);
    ck_assert_int_eq(raft_store_write(store, &b, 1), RAFT_STORE_OK);
    ck_assert(!raft_store_is_new(store));
    close_store();
    open_ok();
    ck_assert(!raft_store_is_new(store));
}

TEST(loaded_entries_equal_written_ones)
{
    uint8_t bytes[3] = {0, 255, 0};
    uint64_t high = UINT64_C(0xfffffffffffffff0);
    struct raft_entry entries[] = {
        {1, 1, RAFT_ENTRY_CONFIG, 3, bytes, 0},
        {2, 1, RAFT_ENTRY_NOOP, 0, nullptr, 0},
        {3, high, RAFT_ENTRY_COMMAND, 1, bytes, 0},
    };
    struct raft_hard_state hard_state = {high, high - 1, 2};
    struct raft_store_batch b = {0, entries, 3, &hard_state, nullptr};

    open_ok();
    ck_assert_int_eq(raft_store_write(store, &b, 1), RAFT_STORE_OK);
    close_store();
    open_ok();
    load_ok();
    ck_assert_uint_eq(content.n_entries, 3);
    ck_assert_uint_eq(content.hard_state.term, high);
    ck_assert_uint_eq(content.hard_state.voted_for, high - 1);
    ck_assert_uint_eq(content.hard_state.commit, 2);
    for (size_t i = 0; i < 3; i++) {
        const struct raft_entry *e = &content.entries[i];

        ck_assert_uint_eq(e->index, entries[i].index);
        ck_assert_uint_eq(e->term, entries[i].term);
        ck_assert_int_eq(e->type, entries[i].type);
        ck_assert_uint_eq(e->size, entries[i].size);
        ck_assert(e->size == 0 || memcmp(e->data, bytes, e->size) == 0);
    }
    raft_store_content_release(&content);
}

TEST(batches_of_one_write_are_applied_in_order)
{
    struct raft_entry first[] = {
        {1, 1, RAFT_ENTRY_COMMAND, 1, (uint8_t *)"a", 0},
        {2, 1, RAFT_ENTRY_COMMAND, 1, (uint8_t *)"b", 0}};
    struct raft_entry second[] = {
        {2, 2, RAFT_ENTRY_COMMAND, 1, (uint8_t *)"c", 0}};
    struct raft_hard_state one = {1, 1, 0}, two = {2, 0, 1};
    struct raft_store_batch batches[] = {{0, first, 2, &one, nullptr},
                                         {2, second, 1, &two, nullptr},
                                         {0, nullptr, 0, nullptr, nullptr}};
    struct raft_store_stats stats;

    open_ok();
    ck_assert_int_eq(raft_store_write(store, batches, 3), RAFT_STORE_OK);
    raft_store_get_stats(store, &stats);
    ck_assert_uint_eq(stats.transactions, 1);
    close_store();
    open_ok();
    load_ok();
    ck_assert_uint_eq(content.n_entries, 2);
    ck_assert_uint_eq(content.entries[1].term, 2);
    ck_assert_int_eq(content.entries[1].data[0], 'c');
    ck_assert_uint_eq(content.hard_state.term, 2);
    raft_store_content_release(&content);
}

TEST(compaction_keeps_the_configuration_and_deletes_in_steps)
{
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_LEARNER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 2};
    size_t left;

    open_ok();
    append_by(10, 1, 200, 1);
    ck_assert_int_eq(raft_store_compact(store, 132, &c, 5, &left),
                     RAFT_STORE_OK);
    ck_assert_uint_eq(left, 72); /* some six rows are gone */
    close_store();               /* in the middle of it */
    open_ok();
    load_ok();
    ck_assert_uint_eq(content.first_prev_index, 132);
    ck_assert_uint_eq(content.first_prev_term, 1);
    ck_assert_uint_eq(content.n_entries, 68);
    ck_assert_uint_eq(content.configuration.n_servers, 2);
    ck_assert_int_eq(content.configuration.servers[1].role, RAFT_LEARNER);
    raft_store_content_release(&content);
    ck_assert_int_eq(raft_store_compact(store, 132, &c, 5, &left),
                     RAFT_STORE_OK);
    ck_assert_uint_eq(left, 12);
    ck_assert_int_eq(raft_store_compact(store, 132, &c, 5, &left),
                     RAFT_STORE_OK);
    ck_assert_uint_eq(left, 0); /* though 131 and 132 share 133's row */
    ck_assert_int_eq(raft_store_compact(store, 200, &c, 100, &left),
                     RAFT_STORE_OK);
    ck_assert_uint_eq(left, 0);
    append(201, 3, 2); /* the checksum chain continues after an empty table */
    close_store();
    open_ok();
    load_ok();
    ck_assert_uint_eq(content.first_prev_index, 200);
    ck_assert_uint_eq(content.n_entries, 3);
    raft_store_content_release(&content);
}

TEST(F7_space_of_compacted_entries_is_returned_in_small_steps)
{
    static const uint8_t data[10000];
    struct raft_server servers[] = {{1, RAFT_VOTER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 1};
    struct raft_store_stats stats;
    size_t left = 1;
    bool more = true;

    wal_pages = 16;
    open_ok();
    for (raft_index i = 1; i <= 100; i++) {
        struct raft_entry e = {.index = i,
                               .term = 1,
                               .type = RAFT_ENTRY_COMMAND,
                               .data = data,
                               .size = sizeof(data)};
        struct raft_store_batch b = {.entries = &e, .n_entries = 1};

        ck_assert_int_eq(raft_store_write(store, &b, 1), RAFT_STORE_OK);
    }
    while (left > 0) {
        ck_assert_int_eq(raft_store_compact(store, 90, &c, 1000, &left),
                         RAFT_STORE_OK);
    }
    while (more) {
        ck_assert_int_eq(raft_store_shrink(store, &more), RAFT_STORE_OK);
    }
    raft_store_get_stats(store, &stats);
    ck_assert_uint_le(stats.database_bytes, 20 * sizeof(data));
    ck_assert_uint_le(stats.wal_bytes, 40 * RAFT_STORE_PAGE_SIZE);
    close_store();
    open_ok();
    load_ok();
    ck_assert_uint_eq(content.n_entries, 10);
    raft_store_content_release(&content);
}

TEST(step_of_compaction_deletes_few_large_entries)
{
    static const uint8_t data[RAFT_STORE_COMPACT_BYTES / 3];
    struct raft_server servers[] = {{1, RAFT_VOTER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 1};
    size_t left;

    wal_pages = 0; /* the default; a small WAL lowers the limit */
    open_ok();
    for (raft_index i = 1; i <= 10; i++) {
        struct raft_entry e = {.index = i,
                               .term = 1,
                               .type = RAFT_ENTRY_COMMAND,
                               .data = data,
                               .size = sizeof(data)};
        struct raft_store_batch b = {.entries = &e, .n_entries = 1};

        ck_assert_int_eq(raft_store_write(store, &b, 1), RAFT_STORE_OK);
    }
    for (size_t i = 1; i <= 3; i++) {
        ck_assert_int_eq(raft_store_compact(store, 8, &c, 1000, &left),
                         RAFT_STORE_OK);
        ck_assert_uint_eq(left, i < 3 ? 8 - 3 * i : 0);
    }
    close_store();
    open_ok();
    load_ok();
    ck_assert_uint_eq(content.first_prev_index, 8);
    ck_assert_uint_eq(content.n_entries, 2);
    raft_store_content_release(&content);
}

/* Restore to a snapshot at index, of that term, in a batch with n entries. */
static void restore(raft_index index, raft_term term, size_t n)
{
    struct raft_server servers[] = {{2, RAFT_VOTER}, {7, RAFT_VOTER}};
    struct raft_snapshot snapshot = {
        index, term, {.servers = servers, .n_servers = 2}, 7};
    struct raft_hard_state hard_state = {term, 0, index};
    struct raft_entry entries[4] = {};
    struct raft_store_batch b = {.restore = &snapshot,
                                 .entries = entries,
                                 .n_entries = n,
                                 .hard_state = &hard_state};

    for (size_t i = 0; i < n; i++) {
        entries[i] = (struct raft_entry){
            .index = index + 1 + i, .term = term, .type = RAFT_ENTRY_NOOP};
    }
    ck_assert_msg(raft_store_write(store, &b, 1) == RAFT_STORE_OK, "%s",
                  raft_store_error(store));
}

static void expect_log(raft_index prev_index, raft_term prev_term, size_t n)
{
    load_ok();
    ck_assert_uint_eq(content.first_prev_index, prev_index);
    ck_assert_uint_eq(content.first_prev_term, prev_term);
    ck_assert_uint_eq(content.n_entries, n);
    ck_assert_uint_eq(content.configuration.n_servers, 2);
    ck_assert_uint_eq(content.configuration.servers[1].id, 7);
    raft_store_content_release(&content);
}

/*
 * The log is shorter than the snapshot, longer, or unrelated. All of it is
 * deleted, and the checksum chain restarts.
 */
TEST(D2_restore_deletes_the_whole_log, .runs = 8)
{
    static const raft_index at[] = {100, 20, 13, 1000};
    raft_index index = at[_i / 2];
    size_t left;

    open_ok();
    append_by(_i % 2 == 0 ? 20 : 1, 1, 20, 1);
    restore(index, 5, 0);
    close_store();
    open_ok();
    expect_log(index, 5, 0);
    append(index + 1, 3, 5);
    close_store();
    open_ok();
    expect_log(index, 5, 3);
    /* The old rows are deleted in small steps, as after a compaction. */
    do {
        ck_assert_int_eq(
            raft_store_compact(store, index, &content.configuration, 7, &left),
            RAFT_STORE_OK);
    } while (left > 0);
    append(index + 4, 1, 5);
    close_store();
    open_ok();
    expect_log(index, 5, 4);
}

static void expect_hard_state(raft_term term, raft_id voted_for)
{
    close_store();
    open_ok();
    load_ok();
    ck_assert_uint_eq(content.hard_state.term, term);
    ck_assert_uint_eq(content.hard_state.voted_for, voted_for);
    raft_store_content_release(&content);
}

/* None of these writes includes term and vote. */
TEST(A3_term_and_vote_survive_truncation_compaction_and_restore)
{
    struct raft_server servers[] = {{2, RAFT_VOTER}, {7, RAFT_VOTER}};
    struct raft_snapshot snapshot = {
        100, 5, {.servers = servers, .n_servers = 2}, 7};
    struct raft_hard_state hard_state = {9, 7, 20};
    struct raft_store_batch vote = {.hard_state = &hard_state};
    struct raft_store_batch anew = {.restore = &snapshot};
    size_t left;

    open_ok();
    append(1, 20, 5);
    ck_assert_int_eq(raft_store_write(store, &vote, 1), RAFT_STORE_OK);
    do {
        ck_assert_int_eq(
            raft_store_compact(store, 15, &snapshot.configuration, 6, &left),
            RAFT_STORE_OK);
        expect_hard_state(9, 7);
    } while (left > 0);
    ck_assert_int_eq(raft_store_write(store, &anew, 1), RAFT_STORE_OK);
    expect_hard_state(9, 7);
    expect_log(100, 5, 0);
}

/* Entries are written while compacted rows are still being deleted. */
TEST(D11_entries_written_between_compaction_steps_stay, .runs = 2)
{
    struct raft_server servers[] = {{2, RAFT_VOTER}, {7, RAFT_VOTER}};
    struct raft_configuration members = {.servers = servers, .n_servers = 2};
    struct raft_store_batch truncation = {.truncate_from = 202};
    raft_index last = 200;
    size_t left;

    open_ok();
    append_by(_i == 0 ? 1 : 10, 1, 200, 1);
    do {
        ck_assert_int_eq(raft_store_compact(store, 195, &members, 4, &left),
                         RAFT_STORE_OK);
        append(last + 1, 3, 2);
        last += 3;
        if (last == 206) {
            ck_assert_int_eq(raft_store_write(store, &truncation, 1),
                             RAFT_STORE_OK);
            last = 201;
        }
        close_store();
        open_ok();
        expect_log(195, 1, (size_t)(last - 195));
    } while (left > 0);
    ck_assert_uint_eq(last, 207); /* 203, cut to 201, 204, 207 */
}

TEST(D2_second_restore_and_its_entries_share_a_transaction)
{
    open_ok();
    append(1, 5, 1);
    restore(50, 2, 3);
    restore(60, 3, 4);
    ck_assert_uint_eq(raft_store_is_new(store), false);
    close_store();
    open_ok();
    expect_log(60, 3, 4);
    restore(62, 3, 0); /* in the middle of what is there */
    close_store();
    open_ok();
    expect_log(62, 3, 0);
}

TEST(D2_restored_log_has_valid_checksums)
{
    open_ok();
    append(1, 5, 1);
    restore(50, 2, 4);
    tamper("UPDATE cut SET term = 3");
    (void)open_as(1, 2, false);
    ck_assert_ptr_null(store);
    ck_assert_ptr_nonnull(strstr(error, "corrupt"));
}

/* ---- opening ------------------------------------------------------------- */

TEST(missing_file_is_created_only_with_create)
{
    struct stat st;

    ck_assert_int_eq(open_as(1, 2, false), RAFT_STORE_MISSING);
    ck_assert_ptr_null(store);
    ck_assert_ptr_nonnull(strstr(error, path));
    ck_assert_int_ne(stat(path, &st), 0);
    open_ok();
    close_store();
    ck_assert_int_eq(open_as(1, 2, false), RAFT_STORE_OK);
}

TEST(missing_directory_is_reported)
{
    (void)snprintf(path, sizeof path, "%s/nowhere/raft.db", directory);
    ck_assert_int_eq(open_as(1, 2, true), RAFT_STORE_IO);
    ck_assert_ptr_nonnull(strstr(error, path));
}

TEST(log_of_another_member_is_rejected)
{
    open_ok();
    append(1, 3, 1);
    close_store();
    ck_assert_int_eq(open_as(1, 3, true), RAFT_STORE_MISMATCH);
    ck_assert_int_eq(open_as(9, 2, true), RAFT_STORE_MISMATCH);
    ck_assert_ptr_nonnull(strstr(error, "cluster 9"));
    open_ok(); /* and took no harm */
    load_ok();
    ck_assert_uint_eq(content.n_entries, 3);
    raft_store_content_release(&content);
}

TEST(second_process_cannot_open_the_log)
{
    pid_t pid;
    int status;

    open_ok();
    pid = fork();
    ck_assert_int_ge(pid, 0);
    if (pid == 0) {
        struct raft_store *other;
        struct raft_store_options options = {
            .path = path, .cluster_id = 1, .member_id = 2, .create = true};
        enum raft_store_status st =
            raft_store_open(&options, &other, error, sizeof error);

        _exit(st == RAFT_STORE_LOCKED && strstr(error, "another pawld") ? 0
                                                                        : 1);
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    append(1, 1, 1);
}

TEST(other_files_are_rejected_and_unchanged)
{
    char text[64] = "";
    FILE *f = fopen(path, "w");

    ck_assert_ptr_nonnull(f);
    (void)fprintf(f, "%s",
                  "a letter to my aunt, longer than a header of "
                  "SQLite's: really, it is long enough, I think\n");
    ck_assert_int_eq(fclose(f), 0);
    ck_assert_int_eq(open_as(1, 2, true), RAFT_STORE_CORRUPT);
    f = fopen(path, "r");
    ck_assert_ptr_nonnull(f);
    ck_assert_ptr_nonnull(fgets(text, sizeof text, f));
    ck_assert_int_eq(fclose(f), 0);
    ck_assert_int_eq(strncmp(text, "a letter", 8), 0);

    ck_assert_int_eq(unlink(path), 0);
    tamper("CREATE TABLE aunt (letter TEXT)");
    ck_assert_int_eq(open_as(1, 2, true), RAFT_STORE_VERSION);
}

TEST(newer_version_is_rejected)
{
    open_ok();
    tamper("PRAGMA user_version=99");
    ck_assert_int_eq(open_as(1, 2, true), RAFT_STORE_VERSION);
    ck_assert_ptr_nonnull(strstr(error, "format version 99"));
}

/* The check of the WAL depends on the size of its frames. */
TEST(other_page_size_is_rejected)
{
    open_ok();
    tamper("PRAGMA journal_mode=DELETE; PRAGMA page_size=8192; VACUUM");
    ck_assert_int_ne(open_as(1, 2, true), RAFT_STORE_OK);
    ck_assert_msg(strstr(error, "page_size") != nullptr, "%s", error);
}

/* The power failed right after this step of the file's creation. */
TEST(F5_interrupted_first_start_is_retried)
{
    tamper("PRAGMA journal_mode=WAL");
    ck_assert_int_eq(open_as(1, 2, false), RAFT_STORE_MISSING);
    open_ok();
    append(1, 1, 1);
}

/* ---- corruption ---------------------------------------------------------- */

static const struct {
    const char *sql;
    const char *error; /* part of the expected error */
} corruptions[] = {
    {"UPDATE entry SET data = x'646174612d39' WHERE \"index\" = 7", "entry 7 "},
    {"UPDATE entry SET term = 2 WHERE \"index\" = 1", "entry 1 "},
    {"UPDATE entry SET type = 2 WHERE \"index\" = 20", "entry 20 "},
    {"UPDATE entry SET checksum = checksum + 1 WHERE \"index\" = 4",
     "entry 4 "},
    {"DELETE FROM entry WHERE \"index\" = 1", "entry 1 is missing"},
    {"DELETE FROM entry WHERE \"index\" = 5", "entry 5 is missing"},
    {"DELETE FROM entry WHERE \"index\" = 20", "entry 20 is missing"},
    {"DELETE FROM entry", "entry 1 is missing"},
    /* swap two rows, which stay valid except for their place */
    {"UPDATE entry SET \"index\" = 100 WHERE \"index\" = 8;"
     "UPDATE entry SET \"index\" = 8 WHERE \"index\" = 9;"
     "UPDATE entry SET \"index\" = 9 WHERE \"index\" = 100",
     "entry 8 "},
    {"INSERT INTO entry SELECT 21, term, type, data, checksum FROM entry"
     " WHERE \"index\" = 20",
     "the last entry should be 20"},
    {"UPDATE state SET voted_for = 1", "term and vote record is corrupt"},
    {"UPDATE state SET term = term - 1", "term and vote record is corrupt"},
    {"DELETE FROM state", "term and vote record is missing"},
    {"DELETE FROM cut", "the log compaction metadata is missing"},
    {"UPDATE cut SET \"index\" = 3", "the log compaction metadata is corrupt"},
    {"DELETE FROM meta", "member ID record is missing"},
    {"UPDATE meta SET member_id = 5", "member ID record is corrupt"},
    {"DROP TABLE cut", "schema"},
    {"DROP TABLE identity", "(corrupt)"},
    {"DELETE FROM identity", "identity record is missing"},
    {"UPDATE identity SET removed = 1",
     "identity record is missing or corrupt"},
};

/*
 * F2, F4: the file is rejected, and the message names the place of the
 * corruption.
 */
TEST(F2_F4_changed_lost_or_misplaced_row_is_detected,
     .runs = (sizeof corruptions / sizeof corruptions[0]))
{
    enum raft_store_status st;
    const char *said = error;

    open_ok();
    append_by(1, 1, 20, 3);
    tamper(corruptions[_i].sql);
    st = open_as(1, 2, true);
    if (st == RAFT_STORE_OK) {
        st = raft_store_load(store, &content);
        said = raft_store_error(store);
    }
    ck_assert_msg(st == RAFT_STORE_CORRUPT, "%s: %s", corruptions[_i].sql,
                  raft_store_status_text(st));
    ck_assert_msg(strstr(said, corruptions[_i].error) != nullptr, "%s", said);
    ck_assert_ptr_nonnull(strstr(said, path));
}

/* SQLite uses the corrupt page number when the appends split the root page. */
TEST(F2_corrupt_page_number_is_not_taken_for_a_full_disk)
{
    static uint8_t data[3000]; /* one entry for each page */
    struct raft_entry e = {.term = 1, .size = sizeof data, .data = data};
    struct raft_store_batch b = {.entries = &e, .n_entries = 1};
    enum raft_store_status st = RAFT_STORE_OK;

    open_ok();
    append_by(1, 1, 500, 1);
    close_store();
    btree_corrupt_child(path, "entry");
    open_ok();
    for (e.index = 501; st == RAFT_STORE_OK && e.index < 2000; e.index++) {
        st = raft_store_write(store, &b, 1);
    }
    ck_assert_msg(st == RAFT_STORE_CORRUPT, "%s", raft_store_error(store));
}

/* ---- G1, G2 -------------------------------------------------------------- */

/* The sqlite3 shell may have changed settings that persist in the file. */
TEST(G2_settings_are_restored_at_each_open)
{
    char name[160];
    struct stat st;

    open_ok();
    append(1, 3, 1);
    tamper("PRAGMA journal_mode=DELETE");
    (void)snprintf(name, sizeof name, "%s-wal", path);
    ck_assert_int_ne(stat(name, &st), 0);
    open_ok();
    append(4, 3, 1);
    ck_assert_int_eq(stat(name, &st), 0);
    ck_assert_int_gt((int)st.st_size, 16 * 4096);
    load_ok();
    ck_assert_uint_eq(content.n_entries, 6);
    raft_store_content_release(&content);
}

/* There is no -shm file: the index of the WAL is in the memory of this process.
 */
TEST(G1_log_has_no_shared_memory_file)
{
    char name[160];
    struct stat st;

    open_ok();
    append(1, 3, 1);
    (void)snprintf(name, sizeof name, "%s-shm", path);
    ck_assert_int_ne(stat(name, &st), 0);
}

/* ---- scrubbing ----------------------------------------------------------- */

/* Flip a bit where the file has this text, without SQLite. */
static void flip(const char *text)
{
    FILE *f = fopen(path, "r+");
    static char bytes[1 << 20];
    size_t size, n = 0;

    ck_assert_ptr_nonnull(f);
    size = fread(bytes, 1, sizeof bytes, f);
    for (size_t at = 0; at + strlen(text) <= size; at++) {
        if (memcmp(bytes + at, text, strlen(text)) == 0) {
            ck_assert_int_eq(fseek(f, (long)at, SEEK_SET), 0);
            ck_assert_int_ne(fputc(text[0] ^ 4, f), EOF);
            n++;
        }
    }
    ck_assert_int_eq(fclose(f), 0);
    ck_assert_uint_gt(n, 0);
}

TEST(F2_scrub_detects_corruption_after_the_start)
{
    enum raft_store_status st = RAFT_STORE_OK;

    open_ok();
    append(1, 30, 1);
    append(31, 30, 1);
    ck_assert_int_eq(raft_store_checkpoint(store, true), RAFT_STORE_OK);
    for (int i = 0; i < 20; i++) {
        ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_OK);
    }
    flip("data-44");
    for (int i = 0; i < 9 && st == RAFT_STORE_OK; i++) {
        st = raft_store_scrub(store, 7);
    }
    ck_assert_int_eq(st, RAFT_STORE_CORRUPT);
    ck_assert_ptr_nonnull(strstr(raft_store_error(store), "entry 44 "));
}

/* Writes wait for a call of raft_store_scrub(), so it ends after a large entry.
 */
TEST(scrub_reads_a_bounded_amount_per_call)
{
    static uint8_t large[3 << 19];
    struct raft_entry e = {.index = 1,
                           .term = 1,
                           .type = RAFT_ENTRY_COMMAND,
                           .size = sizeof large,
                           .data = large};
    struct raft_store_batch b = {.entries = &e, .n_entries = 1};

    open_ok();
    ck_assert_int_eq(raft_store_write(store, &b, 1), RAFT_STORE_OK);
    append(2, 1, 1);
    ck_assert_int_eq(raft_store_checkpoint(store, true), RAFT_STORE_OK);
    flip("data-2");
    ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_OK);
    ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_CORRUPT);
}

TEST(scrub_continues_after_compaction_and_truncation)
{
    struct raft_server servers[] = {{1, RAFT_VOTER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 1};
    struct raft_store_batch b = {.truncate_from = 25};
    size_t left;

    open_ok();
    ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_OK); /* empty */
    append(1, 30, 1);
    for (int i = 0; i < 4; i++) {
        ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_OK);
    }
    ck_assert_int_eq(raft_store_write(store, &b, 1), RAFT_STORE_OK);
    ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_OK);
    ck_assert_int_eq(raft_store_compact(store, 20, &c, 100, &left),
                     RAFT_STORE_OK);
    for (int i = 0; i < 4; i++) {
        ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_OK);
    }
    append(25, 30, 2);
    for (int i = 0; i < 9; i++) {
        ck_assert_int_eq(raft_store_scrub(store, 7), RAFT_STORE_OK);
    }
}

/* ---- salvage ------------------------------------------------------------- */

static struct raft_store_salvage salvage;

static void salvage_ok(bool is_current)
{
    const struct raft_store_options options = {
        .path = path, .cluster_id = 1, .member_id = 2};

    close_store();
    ck_assert_msg(raft_store_salvage_read(&options, is_current, &salvage, error,
                                          sizeof error),
                  "%s", error);
}

/* The salvage has the entries of content, and wants nothing more. */
static void expect_original(void)
{
    ck_assert(salvage.has_end && salvage.wanted == 0);
    ck_assert_uint_eq(salvage.log.n_entries, content.n_entries);
    for (size_t i = 0; i < content.n_entries; i++) {
        const struct raft_entry *e = &salvage.log.entries[i];

        ck_assert_uint_eq(e->term, content.entries[i].term);
        ck_assert_uint_eq(e->size, content.entries[i].size);
        ck_assert_mem_eq(e->data, content.entries[i].data, e->size);
    }
    raft_store_content_release(&salvage.log);
    raft_store_content_release(&content);
}

TEST(F3_salvage_accepts_exactly_the_lost_entries)
{
    open_ok();
    append_by(1, 1, 20, 3);
    load_ok();
    tamper("DELETE FROM entry WHERE \"index\" BETWEEN 8 AND 11;"
           "UPDATE entry SET checksum = 1 WHERE \"index\" = 3");
    salvage_ok(true);
    content.entries[9].term++;
    ck_assert(raft_store_salvage_offer(&salvage, content.entries, 20));
    ck_assert(!raft_store_salvage_offer(&salvage, content.entries, 20));
    ck_assert_uint_eq(salvage.wanted, 10);
    content.entries[9].term--;
    ck_assert(raft_store_salvage_offer(&salvage, content.entries, 20));
    expect_original();
}

/*
 * The rows of an outdated page are consistent with each other, and with the
 * rows before them.
 */
TEST(F4_salvage_detects_outdated_rows)
{
    struct raft_store_batch b = {.truncate_from = 11};

    open_ok();
    append_by(1, 1, 20, 3);
    close_store();
    tamper("CREATE TABLE kept AS SELECT * FROM entry WHERE \"index\" > 10");
    open_ok();
    ck_assert_int_eq(raft_store_write(store, &b, 1), RAFT_STORE_OK);
    append_by(1, 11, 20, 4);
    load_ok();
    tamper("REPLACE INTO entry SELECT * FROM kept; DROP TABLE kept");
    salvage_ok(true);
    ck_assert_uint_ne(salvage.wanted, 0);
    ck_assert(raft_store_salvage_offer(&salvage, content.entries, 30));
    expect_original();
}

/*
 * The schema format in the file's header is corrupt. For an unknown format,
 * SQLite returns another error than "corrupt".
 */
TEST(F2_salvage_of_a_file_with_a_corrupt_schema_finds_nothing)
{
    FILE *f;

    open_ok();
    append(1, 20, 3);
    ck_assert_int_eq(raft_store_checkpoint(store, true), RAFT_STORE_OK);
    close_store();
    f = fopen(path, "r+b");
    ck_assert(f != nullptr && fseek(f, 47, SEEK_SET) == 0 &&
              fputc(68, f) == 68 && fclose(f) == 0);
    ck_assert_int_eq(open_as(1, 2, false), RAFT_STORE_CORRUPT);
    salvage_ok(false);
    ck_assert(!salvage.has_end);
    ck_assert_uint_eq(salvage.log.n_entries, 0);
}

/* Without its start, nothing shows which entries belong to the log. */
TEST(F2_salvage_does_not_trust_a_corrupt_start_of_the_log)
{
    open_ok();
    restore(50, 2, 0);
    salvage_ok(true);
    ck_assert(salvage.has_end && salvage.log.first_prev_term == 2);
    raft_store_content_release(&salvage.log);
    tamper("UPDATE cut SET term = 3");
    salvage_ok(true);
    ck_assert(!salvage.has_end);
    ck_assert_uint_eq(salvage.log.first_prev_index, 0);
    raft_store_content_release(&salvage.log);
}

TEST(F3_salvage_of_an_outdated_file_keeps_only_the_intact_prefix)
{
    open_ok();
    append_by(1, 1, 9, 1);
    tamper("UPDATE entry SET term = 2 WHERE \"index\" = 7");
    salvage_ok(false);
    ck_assert(!salvage.has_end && salvage.log.n_entries == 6);
    raft_store_content_release(&salvage.log);
}

/* The last row is valid, but is from before a truncation. */
TEST(F4_outdated_last_entry_is_detected, .runs = 2)
{
    open_ok();
    append_by(1, 1, 3, 1);
    tamper("CREATE TABLE kept AS SELECT * FROM entry");
    open_ok();
    ck_assert(!raft_store_write(
        store, &(struct raft_store_batch){.truncate_from = 3}, 1));
    append(3, 1, 2);
    tamper("REPLACE INTO entry SELECT * FROM kept");
    open_ok();
    ck_assert_int_eq(_i == 0 ? raft_store_load(store, &content)
                             : raft_store_scrub(store, 7),
                     RAFT_STORE_CORRUPT);
}

TEST(filled_log_equals_the_original)
{
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_VOTER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 2};
    size_t left;

    open_ok();
    append(1, 20, 3);
    ck_assert_int_eq(raft_store_compact(store, 5, &c, 100, &left),
                     RAFT_STORE_OK);
    load_ok();
    close_store();
    remove_file("");
    remove_file("-wal");
    open_ok();
    content.abstain_term = 3;
    ck_assert_int_eq(raft_store_fill(store, &content), RAFT_STORE_OK);
    raft_store_content_release(&content);
    close_store();
    open_ok();
    load_ok();
    ck_assert_uint_eq(content.first_prev_index, 5);
    ck_assert_uint_eq(content.n_entries, 15);
    ck_assert_uint_eq(content.hard_state.term, 3);
    ck_assert_uint_eq(content.configuration.n_servers, 2);
    ck_assert_uint_eq(content.abstain_term, 3);
    raft_store_content_release(&content);
    append(21, 3, 4); /* and it goes on */
}

TEST(work_of_the_core_is_written_and_starts_it_again)
{
    struct raft_entry entries[] = {
        {.index = 1, .term = 1, .type = RAFT_ENTRY_NOOP},
        {.index = 2, .term = 1, .type = RAFT_ENTRY_NOOP},
    };
    struct raft_ready rd = {.batch = 1,
                            .entries = entries,
                            .n_entries = 2,
                            .hard_state_changed = true,
                            .hard_state = {.term = 2, .voted_for = 3}};
    struct raft_store_stats before, after;
    struct raft_start start;

    ck_assert_int_eq(open_as(1, 1, true), RAFT_STORE_OK);
    ck_assert_int_eq(raft_store_write_ready(store, &rd), RAFT_STORE_OK);
    rd = (struct raft_ready){.batch = 2, .truncate_from = 2};
    ck_assert_int_eq(raft_store_write_ready(store, &rd), RAFT_STORE_OK);

    rd = (struct raft_ready){};
    raft_store_get_stats(store, &before);
    ck_assert_int_eq(raft_store_write_ready(store, &rd), RAFT_STORE_OK);
    raft_store_get_stats(store, &after);
    ck_assert_uint_eq(after.transactions, before.transactions);

    ck_assert_int_eq(raft_store_load(store, &content), RAFT_STORE_OK);
    start = raft_store_content_start(&content);
    ck_assert_uint_eq(start.hard_state.term, 2);
    ck_assert_uint_eq(start.hard_state.voted_for, 3);
    ck_assert_uint_eq(start.n_entries, 1);
    ck_assert_ptr_null(start.configuration);
    raft_store_content_release(&content);
}

int main(void)
{
    return suite_run(setup, teardown);
}
