/*
 * test_thread.c - changesets and calls reach state.db in the order in which
 * they were handed over, however many go in one batch; and while the disk is
 * full, or another process holds a lock, the thread waits, and its changes are
 * neither lost nor reported as written.
 */
#include <pthread.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/statedb/thread.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define CLUSTER 7
#define MEMBER 3

static struct state_machine m;
static char path[300];
static struct event_base *base;
static raft_index persisted;
static unsigned n_called;

static void setup(void)
{
    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    faulty_vfs_install();
    state_machine_init(&m, nullptr, nullptr);
    base = event_base_new();
    persisted = 0;
    n_called = 0;
}

static void teardown(void)
{
    state_machine_release(&m);
    event_base_free(base);
}

static struct statedb *open_db(void)
{
    struct statedb *db;
    char error[300];

    ck_assert_msg(statedb_open(path, FAULTY_VFS, CLUSTER, MEMBER, &db, error,
                               sizeof(error)) == STATEDB_OK,
                  "%s", error);
    return db;
}

static void on_persisted(void *context, raft_index index)
{
    (void)context;
    ck_assert_uint_eq(index, persisted + 1);
    persisted = index;
}

static void call(void *context, struct statedb *db)
{
    (void)context;
    (void)db;
}

static void called(void *context)
{
    (void)context;
    n_called++;
}

static void write_one(struct statethread *t)
{
    state_machine_put(&m, "a", "x", 0);
    statethread_write(t, applier_take_changes(m.applier));
}

/* The applied index in the file. */
static raft_index stored(void)
{
    struct statedb *db = open_db();
    struct state_machine loaded;
    raft_index index;

    state_machine_init(&loaded, nullptr, nullptr);
    ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
    index = applier_index(loaded.applier);
    state_machine_release(&loaded);
    statedb_close(db);
    return index;
}

/* ---- order --------------------------------------------------------------- */

static pthread_mutex_t gate; /* held by the test to hold up the thread */

static void pass_gate(void *context, struct statedb *of)
{
    (void)context;
    (void)of;
    pthread_mutex_lock(&gate);
    pthread_mutex_unlock(&gate);
}

/* Record the applied index in the file. */
static void look(void *context, struct statedb *of)
{
    struct state_machine loaded;

    state_machine_init(&loaded, nullptr, nullptr);
    if (statedb_load(of, loaded.applier) == STATEDB_OK) {
        *(raft_index *)context = applier_index(loaded.applier);
    }
    state_machine_release(&loaded);
}

/*
 * An installation is such a call: earlier changes must not be written after it,
 * into the new file.
 */
TEST(D7_call_runs_after_the_writes_queued_before_it)
{
    struct statedb *db = open_db();
    struct statethread *t = statethread_new(base, db, on_persisted, nullptr);
    raft_index at_call = 0, at_end = 0;

    pthread_mutex_init(&gate, nullptr);
    pthread_mutex_lock(&gate);
    statethread_call(t, pass_gate, called, nullptr);
    write_one(t);
    write_one(t);
    statethread_call(t, look, called, &at_call);
    write_one(t);
    statethread_call(t, look, called, &at_end);
    pthread_mutex_unlock(&gate);
    while (n_called < 3) {
        ck_assert_int_eq(event_base_loop(base, EVLOOP_ONCE), 0);
    }
    ck_assert_uint_eq(at_call, 2);
    ck_assert_uint_eq(at_end, 3);
    ck_assert_uint_eq(persisted, 3);
    statethread_free(t);
    statedb_close(db);
}

static void on_persisted_again(void *context, raft_index index)
{
    (void)context;
    ck_assert_uint_eq(index, applier_index(m.applier));
    applier_persisted(m.applier, index);
    persisted++;
}

/* No entry was applied after the compaction, so both changesets have its index.
 */
TEST(removals_are_written_after_the_compaction_itself)
{
    struct statedb *db = open_db();
    struct statethread *t =
        statethread_new(base, db, on_persisted_again, nullptr);

    state_machine_put(&m, "a", "x", 0);
    state_machine_put(&m, "a", "y", 0);
    ck_assert_int_eq(state_machine_compact(&m, 3), ST_OK);
    statethread_write(t, applier_take_changes(m.applier));
    while (applier_work(m.applier, SIZE_MAX)) {
    }
    statethread_write(t, applier_take_changes(m.applier));
    while (persisted < 2) {
        ck_assert_int_ge(event_base_loop(base, EVLOOP_ONCE), 0);
    }
    ck_assert(applier_is_compacted(m.applier));
    statethread_free(t);
    statedb_close(db);
}

/* ---- a full disk, and a lock of another process -------------------------- */

/* A write is rejected, and the next one is not. */
static void retry_rejected_write(unsigned kinds, int code)
{
    struct statedb *db = open_db();
    struct statethread *t = statethread_new(base, db, on_persisted, nullptr);

    fault = (struct fault){.kinds = kinds, .code = code};
    write_one(t);
    write_one(t);
    statethread_call(t, call, called, nullptr);
    while (persisted < applier_index(m.applier) || n_called == 0) {
        ck_assert_int_ge(event_base_loop(base, EVLOOP_ONCE), 0);
    }
    ck_assert_int_gt(fault.failed, 0);
    statethread_free(t);
    statedb_close(db);
    ck_assert_uint_eq(stored(), applier_index(m.applier));
}

static void stop_while_rejected(unsigned kinds, int code)
{
    struct statedb *db = open_db();
    struct statethread *t = statethread_new(base, db, on_persisted, nullptr);
    raft_index before;

    write_one(t);
    before = applier_index(m.applier);
    while (persisted < before) {
        ck_assert_int_ge(event_base_loop(base, EVLOOP_ONCE), 0);
    }
    fault = (struct fault){.kinds = kinds, .code = code, .always = true};
    write_one(t);
    write_one(t);
    statethread_call(t, call, called, nullptr);
    statethread_free(t);
    fault = (struct fault){.after = -1};
    ck_assert_uint_eq(n_called, 1);
    /* Otherwise the log would be compacted too far. */
    ck_assert_uint_eq(persisted, before);
    statedb_close(db);
    ck_assert_uint_eq(stored(), before);
}

TEST(F7_state_thread_waits_for_space)
{
    retry_rejected_write(FAULT_WRITE, SQLITE_FULL);
}

TEST(F7_state_thread_stops_on_a_full_disk)
{
    stop_while_rejected(FAULT_WRITE, SQLITE_FULL);
}

static const int locks[] = {SQLITE_BUSY, SQLITE_BUSY_RECOVERY, SQLITE_PROTOCOL};

TEST(state_thread_waits_for_a_lock, .runs = ARRAY_LENGTH(locks))
{
    retry_rejected_write(FAULT_LOCK, locks[_i]);
}

TEST(state_thread_stops_while_the_file_is_locked, .runs = ARRAY_LENGTH(locks))
{
    stop_while_rejected(FAULT_LOCK, locks[_i]);
}

/* ---- corruption ---------------------------------------------------------- */

static void on_corruption(void *context)
{
    ck_assert_ptr_eq(context, &persisted);
    exit(7);
}

/* F2: a write that finds corruption reports it before the process ends. */
TEST(F2_state_thread_reports_corruption, .exit_status = 7)
{
    struct statethread *t =
        statethread_new(base, open_db(), on_persisted, nullptr);

    statethread_set_on_corruption(t, on_corruption, &persisted);
    fault = (struct fault){
        .kinds = FAULT_WRITE, .code = SQLITE_CORRUPT, .always = true};
    suite_cleanup(); /* names only: the files are open */
    write_one(t);
    statethread_free(t);
}

int main(void)
{
    return suite_run(setup, teardown);
}
