/*
 * test_statedb.c - state.db on a disk that loses what was not synced.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <sqlite3.h>

#include "server/state/applier.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/requests.h"
#include "tests/sim/disk/disk.h"
#include "tests/suite.h"

/* The state of one process, from its start to its end. */
struct instance {
    struct statedb *db;
    struct applier *applier;
};

static void begin(struct instance *l, struct disk *d)
{
    char error[300] = "";

    ck_assert_msg(statedb_open("state.db", disk_vfs(d), 1, 1, &l->db, error,
                               sizeof error) == STATEDB_OK,
                  "%s", error);
    l->applier = applier_new();
    ck_assert_int_eq(statedb_load(l->db, l->applier), STATEDB_OK);
}

/* Kill the process: closing the database writes nothing. */
static raft_index end(struct instance *l, struct disk *d, bool power_failure)
{
    raft_index applied = applier_index(l->applier);

    disk_stop_at(d, 1);
    applier_free(l->applier);
    statedb_close(l->db);
    if (power_failure) {
        disk_restart_and_lose_all(d);
    } else {
        disk_restart(d, false);
    }
    return applied;
}

static enum statedb_status write_entry(struct instance *l, struct raft_entry e)
{
    struct changeset *c;
    struct apply_result result;
    struct arena arena;
    enum statedb_status st;

    e.index = applier_index(l->applier) + 1;
    e.term = 1;
    arena_init(&arena);
    applier_apply(l->applier, &e, &arena, &result);
    arena_release(&arena);
    c = applier_take_changes(l->applier);
    st = statedb_write(l->db, &c, 1);
    changeset_free(c);
    return st;
}

static enum statedb_status write_one(struct instance *l)
{
    return write_entry(l, (struct raft_entry){.type = RAFT_ENTRY_NOOP});
}

static enum statedb_status write_lease(struct instance *l)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseGrant grant = PAWL__COMMAND__V1__LEASE_GRANT__INIT;
    uint8_t data[32];

    grant.id = 7;
    grant.ttl = 60;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT;
    c.lease_grant = &grant;
    ck_assert_uint_le(pawl__command__v1__command__get_packed_size(&c),
                      sizeof data);
    return write_entry(l,
                       (struct raft_entry){
                           .type = RAFT_ENTRY_COMMAND,
                           .data = data,
                           .size = pawl__command__v1__command__pack(&c, data)});
}

static raft_index stored(struct disk *d)
{
    struct instance l;

    begin(&l, d);
    return end(&l, d, false);
}

TEST(written_state_survives_a_power_failure, .runs = 10)
{
    struct disk *d = disk_new((uint64_t)_i, _i % 2 ? 512 : 4096);
    struct instance l;

    begin(&l, d);
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(write_one(&l), STATEDB_OK);
    }
    (void)end(&l, d, true);
    ck_assert_uint_eq(stored(d), 3);
    disk_free(d);
}

/*
 * F1: a sync fails and the process ends. The next process finds frames that
 * look valid but are not on the durable storage. The frames that it appends
 * must not be lost with them at a power failure.
 */
TEST(F1_writes_after_a_failed_sync_survive_a_power_failure, .runs = 20)
{
    struct disk *d = disk_new((uint64_t)_i, _i % 2 ? 512 : 4096);
    struct instance l;
    raft_index applied;

    begin(&l, d);
    ck_assert_int_eq(write_one(&l), STATEDB_OK);
    disk_fail_operation(d, DISK_SYNC, 1, SQLITE_IOERR_FSYNC);
    ck_assert_int_ne(write_one(&l), STATEDB_OK);
    (void)end(&l, d, false);
    begin(&l, d);
    ck_assert_uint_ge(applier_index(l.applier), 1);
    ck_assert_int_eq(write_one(&l), STATEDB_OK);
    applied = end(&l, d, true);
    ck_assert_uint_eq(stored(d), applied);
    disk_free(d);
}

/*
 * A sync fails, and then the power fails before anything else is written. If
 * frames that are not on the durable storage were checkpointed, the older
 * frames that reappear would override only some pages of the file.
 */
TEST(F1_transaction_of_a_failed_sync_is_atomic, .runs = 20)
{
    struct disk *d = disk_new((uint64_t)_i, _i % 2 ? 512 : 4096);
    struct instance l;

    (void)stored(d); /* its WAL restarts, with few pages */
    begin(&l, d);
    ck_assert_int_eq(write_one(&l), STATEDB_OK);
    disk_fail_operation(d, DISK_SYNC, 1, SQLITE_IOERR_FSYNC);
    ck_assert_int_ne(write_lease(&l), STATEDB_OK);
    (void)end(&l, d, false);
    begin(&l, d);
    ck_assert_uint_ge(end(&l, d, true), 1);
    begin(&l, d); /* all of it fits together */
    ck_assert_uint_ge(end(&l, d, false), 1);
    disk_free(d);
}

/*
 * A sync fails, and the sync of the next start fails too. SQLite has read the
 * frames by then, and the page cache may forget them: they must not be copied
 * into the file when that start closes it.
 */
TEST(F1_start_whose_sync_fails_does_not_corrupt_the_file, .runs = 100)
{
    struct disk *d = disk_new((uint64_t)_i, _i % 2 ? 512 : 4096);
    char error[300];
    struct instance l;

    begin(&l, d);
    ck_assert_int_eq(write_one(&l), STATEDB_OK);
    disk_fail_operation(d, DISK_SYNC, 1, SQLITE_IOERR_FSYNC);
    ck_assert_int_ne(write_lease(&l), STATEDB_OK);
    (void)end(&l, d, false);
    disk_fail_operation(d, DISK_SYNC, 1, SQLITE_IOERR_FSYNC);
    ck_assert_int_eq(
        statedb_open("state.db", disk_vfs(d), 1, 1, &l.db, error, sizeof error),
        STATEDB_IO);
    disk_restart(d, false);
    ck_assert_uint_ge(stored(d), 1);
    ck_assert_ptr_nonnull(strstr(error, "disk I/O error"));
    disk_free(d);
}

/*
 * F4: a write in the middle of the WAL is lost, so the frames after it are
 * ignored. The same transaction written again has the same bytes, and would
 * join the old frames that follow: an abandoned state would be back.
 */
TEST(F4_frames_after_a_lost_write_are_never_used, .runs = 4)
{
    static const uint8_t nothing[24]; /* a frame header */
    struct disk *d = disk_new((uint64_t)_i, _i % 2 ? 512 : 4096);
    struct instance l;
    long lost;

    begin(&l, d);
    ck_assert_int_eq(write_one(&l), STATEDB_OK);
    lost = disk_file_size(d, "state.db-wal");
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(write_one(&l), STATEDB_OK);
    }
    ck_assert_uint_eq(end(&l, d, false), 4);
    disk_put_bytes(d, "state.db-wal", (size_t)lost, nothing, sizeof nothing);
    begin(&l, d);
    ck_assert_uint_eq(applier_index(l.applier), 1);
    ck_assert_int_eq(write_one(&l), STATEDB_OK);
    ck_assert_uint_eq(end(&l, d, _i % 4 < 2), 2);
    ck_assert_uint_eq(stored(d), 2);
    disk_free(d);
}

/* ---- packing ------------------------------------------------------------- */

static void write_command(struct instance *l,
                          const Pawl__Command__V1__Command *c)
{
    uint8_t *data =
        mem_alloc(1, pawl__command__v1__command__get_packed_size(c));
    struct raft_entry e = {.type = RAFT_ENTRY_COMMAND,
                           .data = data,
                           .size = pawl__command__v1__command__pack(c, data)};

    ck_assert_int_eq(write_entry(l, e), STATEDB_OK);
    applier_persisted(l->applier, applier_index(l->applier));
    free(data);
}

/* A file with short and large values, of which every second one is compacted.
 */
static struct disk *new_sparse_disk(void)
{
    static uint8_t value[10000];
    struct disk *d = disk_new(1, 4096);
    struct instance l;

    begin(&l, d);
    for (size_t i = 0; i < 200; i++) {
        size_t size = i % 67 == 0 ? sizeof value : i % 3 == 0 ? 2000 : 400;
        char key[32];

        snprintf(key, sizeof key, "%zu", i % 2 * i);
        memset(value, (int)i, size);
        write_command(
            &l, PUT_COMMAND(.key = text_bytes(key), .value = {size, value}));
    }
    write_command(&l, COMPACT_COMMAND(.revision = 201));
    while (!applier_is_compacted(l.applier)) {
        (void)applier_work(l.applier, 1000);
        write_command(&l, PUT_COMMAND(.key = text_bytes("last")));
    }
    applier_free(l.applier);
    statedb_close(l.db);
    return d;
}

/* The hash covers all revisions, and checks each value. */
static uint64_t hash_of(struct instance *l)
{
    struct statedb_hash h = {.revision = INT64_MAX};

    while (!h.done) {
        ck_assert_int_eq(statedb_hash(l->db, &h, 1000), STATEDB_OK);
    }
    return h.sum;
}

/* A write follows each step. Returns the index of the last synced write. */
static raft_index defragment(struct instance *l)
{
    raft_index synced = applier_index(l->applier);
    enum statedb_packing request = STATEDB_DEFRAGMENT;
    bool more = true;

    while (more && statedb_pack(l->db, request, &more) == STATEDB_OK &&
           write_one(l) == STATEDB_OK) {
        request = STATEDB_CONTINUE;
        synced++;
    }
    return synced;
}

TEST(G5_power_failure_during_packing_changes_no_value, .tags = "search")
{
    struct disk *sparse = new_sparse_disk();
    bool stopped = true;

    for (uint64_t n = 1; stopped; n += 5) {
        struct disk *d = disk_clone(sparse, n);
        uint64_t hash, bytes;
        raft_index synced;
        struct instance l;

        begin(&l, d);
        ck_assert_int_eq(statedb_set_wal_pages(l.db, 48), STATEDB_OK);
        hash = hash_of(&l);
        bytes = statedb_data_bytes(l.db);
        disk_stop_at(d, n);
        synced = defragment(&l);
        stopped = disk_stopped(d);
        applier_free(l.applier);
        statedb_close(l.db);
        disk_restart(d, true);

        begin(&l, d);
        ck_assert_uint_ge(applier_index(l.applier), synced);
        ck_assert_uint_eq(hash_of(&l), hash);
        if (stopped) {
            (void)defragment(&l);
        }
        ck_assert_uint_le(statedb_data_bytes(l.db), bytes / 5 * 4);
        (void)end(&l, d, false);
        disk_free(d);
    }
    disk_free(sparse);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
