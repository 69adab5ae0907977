/*
 * test_faults.c - each operation on raft.db, with a failure of each of its
 * SQLite calls in turn (G7).
 */
#include <stdio.h>
#include <sys/stat.h>

#include "raft/store/salvage.h"
#include "tests/raft/store/faulty_sql.h"
#include "tests/suite.h"

static char path[300], error[600];
static const struct raft_store_options options = {.path = path,
                                                  .cluster_id = 1,
                                                  .member_id = 2,
                                                  .create = true,
                                                  .wal_pages = 16};
static struct raft_store *store;
static struct raft_server servers[] = {{2, RAFT_VOTER}, {7, RAFT_VOTER}};
static const struct raft_configuration one = {.servers = servers,
                                              .n_servers = 1},
                                       two = {.servers = servers,
                                              .n_servers = 2};

/* ---- the operations ------------------------------------------------------ */

/* Four entries. After term 1, the last is too large to share their row. */
static struct raft_store_batch batch(struct raft_entry *entries,
                                     raft_index first, raft_term term)
{
    static const uint8_t data[140000];
    size_t large = term == 1 ? 30000 : sizeof data;

    for (size_t i = 0; i < 4; i++) {
        entries[i] = (struct raft_entry){.index = first + i,
                                         .term = term,
                                         .type = RAFT_ENTRY_COMMAND,
                                         .size = i < 3 ? i : large,
                                         .data = data};
    }
    return (struct raft_store_batch){.entries = entries, .n_entries = 4};
}

static enum raft_store_status append_truncate_and_vote(void)
{
    struct raft_entry a[4], b[4];
    struct raft_store_batch batches[] = {batch(a, 13, 1), batch(b, 10, 2)};

    batches[1].truncate_from = 10;
    batches[1].hard_state = &(struct raft_hard_state){2, 7, 9};
    return raft_store_write(store, batches, 2);
}

static enum raft_store_status restore_and_append(void)
{
    struct raft_entry entries[4];
    struct raft_store_batch b = batch(entries, 11, 3);

    b.restore = &(struct raft_snapshot){10, 3, two, 7};
    b.truncate_from = 11;
    return raft_store_write(store, &b, 1);
}

static enum raft_store_status compact(void)
{
    return raft_store_compact(store, 10, &two, 100, &(size_t){});
}

static enum raft_store_status shrink(void)
{
    return raft_store_shrink(store, &(bool){false});
}

static enum raft_store_status write_marker(void)
{
    raft_store_postpone_checkpoints(store, true);
    return raft_store_write_marker(store);
}

static enum raft_store_status set_removed(void)
{
    return raft_store_set_removed(store);
}

static enum raft_store_status scrub(void)
{
    return raft_store_scrub(store, 100);
}

static enum raft_store_status (*const operations[])(void) = {
    append_truncate_and_vote,
    restore_and_append,
    compact,
    shrink,
    write_marker,
    set_removed,
    scrub};

/* ---- the store ----------------------------------------------------------- */

static void close_store(void)
{
    raft_store_close(store);
    store = nullptr;
}

static void restart(void)
{
    close_store();
    ck_assert_msg(!raft_store_open(&options, &store, error, sizeof error), "%s",
                  error);
}

static void remove_store(void)
{
    close_store();
    suite_cleanup();
    (void)snprintf(path, sizeof path, "%s/raft.db", suite_directory());
}

/* The log has the entries 5 to 12 and free pages, and a checkpoint is due. */
static void create_log(void)
{
    struct raft_entry a[4], b[4], c[4];
    struct raft_store_batch batches[] = {batch(a, 1, 1), batch(b, 5, 1),
                                         batch(c, 9, 1)};

    remove_store();
    restart();
    ck_assert(!raft_store_write_marker(store)); /* writes need a new one */
    raft_store_postpone_checkpoints(store, true);
    batches[0].hard_state = &(struct raft_hard_state){1, 2, 4};
    ck_assert(!raft_store_write(store, batches, 1));
    ck_assert(!raft_store_write(store, batches + 1, 2));
    ck_assert(!raft_store_compact(store, 4, &one, 100, &(size_t){}));
    for (unsigned i = 0; i < options.wal_pages; i++) {
        batches[0] = (struct raft_store_batch){
            .hard_state = &(struct raft_hard_state){1, 2 + i % 2, 4}};
        ck_assert(!raft_store_write(store, batches, 1));
    }
    raft_store_postpone_checkpoints(store, false);
}

struct contents {
    struct raft_hard_state hard_state;
    uint64_t first_prev_index, n_servers, last_checksum, is_removed;
};

static struct contents contents(void)
{
    struct raft_store_content c;
    struct contents out;

    ck_assert_msg(!raft_store_load(store, &c), "%s", raft_store_error(store));
    out = (struct contents){
        c.hard_state, c.first_prev_index, c.configuration.n_servers,
        c.n_entries > 0 ? c.entries[c.n_entries - 1].checksum : 0,
        raft_store_is_removed(store)};
    raft_store_content_release(&c);
    return out;
}

static void expect_contents(struct contents expected)
{
    struct contents actual = contents();

    ck_assert_mem_eq(&actual, &expected, sizeof actual);
}

/* End the fault, and check the status that it has caused. Returns its code. */
static int end_fault(enum raft_store_status st)
{
    struct sql_fault f = sql_fault;

    sql_fault = (struct sql_fault){};
    ck_assert_msg(st == (f.code == 0             ? RAFT_STORE_OK
                         : f.code == SQLITE_FULL ? RAFT_STORE_FULL
                                                 : RAFT_STORE_IO) ||
                      (f.always && st == RAFT_STORE_IO),
                  "call %ld returned %d, but the status is %d", f.n, f.code,
                  st);
    return f.code;
}

/* ---- tests --------------------------------------------------------------- */

static struct contents before, after;

/* Returns the code of the call that has failed, or 0 if none has. */
static int try_operation(int i, struct sql_fault fault)
{
    enum raft_store_status st;
    int code;

    create_log();
    sql_fault = fault;
    st = operations[i]();
    code = end_fault(st);
    if (st == RAFT_STORE_IO) {
        for (size_t k = 0; k < sizeof operations / sizeof operations[0]; k++) {
            ck_assert_int_eq(operations[k](), st);
        }
        ck_assert_int_eq(raft_store_checkpoint(store, true), st);
        ck_assert_int_eq(sql_fault.calls, 0); /* the file is not touched */
        restart();
    }
    if (st != RAFT_STORE_OK) {
        expect_contents(before);
        ck_assert_int_eq(operations[i](), RAFT_STORE_OK);
    }
    restart();
    expect_contents(after);
    return code;
}

/* Otherwise later writes would need free space for the WAL. */
TEST(F7_oversized_wal_is_shortened_to_its_preallocated_size)
{
    char wal[310];
    struct stat st;

    create_log();
    raft_store_postpone_checkpoints(store, true);
    ck_assert(!append_truncate_and_vote());
    ck_assert(!restore_and_append());
    ck_assert(!shrink());
    (void)snprintf(wal, sizeof wal, "%s-wal", path);
    ck_assert_int_eq(stat(wal, &st), 0);
    ck_assert_int_ge(st.st_size / RAFT_STORE_PAGE_SIZE, options.wal_pages);
    ck_assert_int_lt(st.st_size / RAFT_STORE_PAGE_SIZE,
                     2 * (long)options.wal_pages);
}

TEST(G7_failed_operation_changes_nothing_and_can_be_retried,
     .runs = sizeof operations / sizeof operations[0])
{
    int code = -1;

    create_log();
    before = contents();
    ck_assert_int_eq(operations[_i](), RAFT_STORE_OK);
    after = contents();
    for (long n = 1; code != 0; n++) {
        code = try_operation(_i, (struct sql_fault){.n = n});
        ck_assert(code != 0 || n > 1);
        if (code == SQLITE_FULL) { /* the rollback fails too */
            try_operation(_i, (struct sql_fault){.n = n, .always = true});
        }
    }
}

/* The second run creates the file. */
TEST(G7_failed_start_is_reported_and_does_no_harm, .runs = 2)
{
    void (*prepare)(void) = _i == 0 ? create_log : remove_store;
    int code = -1;

    prepare();
    restart();
    before = contents();
    for (long n = 1; code != 0; n++) {
        struct raft_store_content c = {};
        enum raft_store_status st;

        prepare();
        close_store();
        sql_fault = (struct sql_fault){.n = n};
        st = raft_store_open(&options, &store, error, sizeof error);
        code = end_fault(st != RAFT_STORE_OK ? st : raft_store_load(store, &c));
        raft_store_content_release(&c);
        restart();
        expect_contents(before);
    }
}

/* Otherwise a repair would drop entries that are intact. */
TEST(F3_salvage_does_not_take_a_failed_read_for_corruption)
{
    struct raft_store_salvage s;
    bool ok = false;

    create_log();
    close_store();
    /* The first call only applies settings, and cannot find the disk full. */
    for (long n = 2; !ok; n++) {
        sql_fault = (struct sql_fault){.n = n};
        ok = raft_store_salvage_read(&options, true, &s, error, sizeof error);
        ck_assert_int_eq(ok, sql_fault.code == 0);
    }
    ck_assert(s.has_end && s.wanted == 0 && s.log.n_entries == 8);
    raft_store_content_release(&s.log);
}

int main(void)
{
    return suite_run(nullptr, close_store);
}
