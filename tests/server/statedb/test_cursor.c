/*
 * test_cursor.c - ranges that a cursor reads while the store and state.db
 * change. The test is the history thread: it has its own worker.h.
 */
#include <glob.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/base.h"
#include "server/base/worker.h"
#include "server/state/changeset.h"
#include "server/statedb/cursor.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define CLUSTER 77
#define MEMBER 1
/* More rows than one fetch reads. */
#define MANY 300

static struct state_machine m;
static struct statedb *db;
static struct tasks tasks;
static struct cursors cursors;
static char path[300], copy_path[320], error[300];

/* ---- the history thread -------------------------------------------------- */

static struct worker {
    struct worker_config config;
    struct job_list jobs; /* submitted and not done yet: one at most */
    unsigned n_jobs;      /* submitted so far */
} thread, others[STATEDB_READERS];
static size_t n_threads;

struct worker *worker_new(struct event_base *base,
                          const struct worker_config *config)
{
    struct worker *w = n_threads == 0 ? &thread : &others[n_threads];

    (void)base;
    n_threads++;
    *w = (struct worker){.config = *config};
    STAILQ_INIT(&w->jobs);
    return w;
}

void worker_submit(struct worker *w, struct job *j)
{
    ck_assert(STAILQ_EMPTY(&w->jobs));
    w->n_jobs++;
    STAILQ_INSERT_TAIL(&w->jobs, j, link);
}

/* The thread does its job; the main thread does not know yet. */
static void work(void)
{
    ck_assert(!STAILQ_EMPTY(&thread.jobs));
    thread.config.run(thread.config.context, &thread.jobs);
}

static void return_job(void)
{
    struct job *j = STAILQ_FIRST(&thread.jobs);

    STAILQ_INIT(&thread.jobs);
    j->done(j);
}

void worker_free(struct worker *w)
{
    struct job *j = STAILQ_FIRST(&w->jobs);

    if (j != nullptr) {
        w->config.run(w->config.context, &w->jobs);
        j->done(j);
    }
    n_threads--;
}

/* ---- the main thread ----------------------------------------------------- */

static void one_iteration(void)
{
    tasks_begin_iteration(&tasks);
    tasks_run(&tasks);
}

/* Run the event loop until all cursors have ended or wait for the thread. */
static void run_tasks(void)
{
    while (tasks_are_ready(&tasks)) {
        one_iteration();
    }
}

static void run_one_job(void)
{
    work();
    return_job();
    run_tasks();
}

static void run_all(void)
{
    run_tasks();
    while (!STAILQ_EMPTY(&thread.jobs)) {
        run_one_job();
    }
}

static void setup(void)
{
    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    snprintf(copy_path, sizeof(copy_path), "%s.copy", path);
    faulty_vfs_install();
    state_machine_init(&m, nullptr, nullptr);
    ck_assert_int_eq(statedb_open(path, FAULTY_VFS, CLUSTER, MEMBER, &db, error,
                                  sizeof(error)),
                     STATEDB_OK);
    tasks_init(&tasks, 2000);
    cursors = (struct cursors){
        .tasks = &tasks,
        .applier = m.applier,
        .history = kvhistory_new(nullptr, db, STATEDB_FOR_READS, 1, &tasks)};
}

static void teardown(void)
{
    cursors_release(&cursors);
    kvhistory_free(cursors.history);
    ck_assert(!tasks_are_ready(&tasks));
    statedb_close(db);
    state_machine_release(&m);
}

static void persist(void)
{
    struct changeset *c = applier_take_changes(m.applier);

    ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
    applier_persisted(m.applier, changeset_index(c));
    ck_assert(!applier_work(m.applier, SIZE_MAX));
    changeset_free(c);
}

static void put(const char *key, const char *value)
{
    ck_assert_int_eq(state_machine_put(&m, key, value, 0), ST_OK);
}

/* ---- callers ------------------------------------------------------------- */

struct caller {
    Etcdserverpb__RangeRequest rq;
    struct cursor *cursor;
    struct buffer packed;
    unsigned answered; /* how often */
    unsigned place;    /* among all responses */
    enum status status;
    int64_t revision;
    size_t n;
    char first[64], last[64]; /* "key=value" */
    bool same;                /* all values are the first one's */
};

static unsigned n_answers;
static uint64_t client; /* of the next read */

static void describe(const Mvccpb__KeyValue *pair, char *out, size_t size)
{
    snprintf(out, size, "%.*s=%.*s", (int)pair->key.len, pair->key.data,
             (int)pair->value.len,
             pair->value.len > 0 ? (const char *)pair->value.data : "");
}

static void look_at(struct caller *c, const Etcdserverpb__RangeResponse *rs)
{
    if (rs->n_kvs == 0) {
        return;
    }
    c->n = rs->n_kvs;
    c->same = true;
    describe(rs->kvs[0], c->first, sizeof(c->first));
    describe(rs->kvs[c->n - 1], c->last, sizeof(c->last));
    for (size_t i = 1; i < c->n; i++) {
        ProtobufCBinaryData one = rs->kvs[0]->value, other = rs->kvs[i]->value;

        c->same = c->same && one.len == other.len &&
                  memcmp(one.data, other.data, one.len) == 0;
    }
}

static void cancel(struct caller *c)
{
    cursor_free(c->cursor);
    buffer_release(&c->packed);
}

static void on_step(void *context, enum status st, bool is_done)
{
    struct caller *c = context;
    Etcdserverpb__RangeResponse *rs;

    if (st == ST_OK && !is_done) {
        cursor_continue(c->cursor);
        return;
    }
    c->answered++;
    c->place = ++n_answers;
    c->status = st;
    c->revision = cursor_revision(c->cursor);
    rs = etcdserverpb__range_response__unpack(nullptr, c->packed.size,
                                              c->packed.data);
    cancel(c);
    ck_assert_ptr_nonnull(rs);
    look_at(c, rs);
    etcdserverpb__range_response__free_unpacked(rs, nullptr);
}

/* Keys from .. to (one, if to is "") at revision. */
static void prepare(struct caller *c, const char *from, const char *to,
                    int64_t revision)
{
    *c = (struct caller){};
    etcdserverpb__range_request__init(&c->rq);
    c->rq.key = text_bytes(from);
    c->rq.range_end = text_bytes(to);
    c->rq.revision = revision;
}

static void start(struct caller *c)
{
    c->cursor = cursor_new(&cursors, client, &m.arena, &c->packed, on_step, c);
    cursor_add_range(c->cursor, &(struct kv_read){.rq = &c->rq});
    cursor_continue(c->cursor);
}

/* Start such a read, and run until it ends or waits for the thread. */
static void ask(struct caller *c, const char *from, const char *to,
                int64_t revision)
{
    prepare(c, from, to, revision);
    start(c);
    run_tasks();
}

/*
 * Put MANY keys twice. The values at the returned revision are only in
 * state.db.
 */
static int64_t put_many(const char *old, const char *new)
{
    int64_t revision;
    char key[16];

    for (int i = 0; i < MANY; i++) {
        snprintf(key, sizeof(key), "k/%03d", i);
        put(key, old);
    }
    revision = state_machine_revision(&m);
    for (int i = 0; i < MANY; i++) {
        snprintf(key, sizeof(key), "k/%03d", i);
        put(key, new);
    }
    persist();
    return revision;
}

/* ---- responses ----------------------------------------------------------- */

TEST(values_in_memory_need_no_thread)
{
    struct caller c;

    put("a", "1");
    put("a", "2");
    put("b", "1");
    ask(&c, "a", "", 2); /* it waits for state.db */
    ck_assert_int_eq(c.status, ST_OK);
    ck_assert_str_eq(c.first, "a=1");
    ask(&c, "a", "", 3); /* it is the newest */
    ck_assert_str_eq(c.first, "a=2");
    ck_assert_int_eq(c.revision, 4);
    ask(&c, "c", "", 3);
    ck_assert_uint_eq(c.n, 0);
    ck_assert_uint_eq(thread.n_jobs, 0);
}

TEST(value_that_is_only_in_state_db_is_fetched)
{
    struct caller c;

    put("a", "1");
    put("a", "2");
    persist();
    ask(&c, "a", "", 2);
    ck_assert_uint_eq(c.answered, 0);
    run_all();
    ck_assert_uint_eq(c.answered, 1);
    ck_assert_int_eq(c.status, ST_OK);
    ck_assert_str_eq(c.first, "a=1");
}

/*
 * Keys are persisted, replaced and deleted meanwhile, which must not change the
 * response.
 */
TEST(writes_continue_while_a_read_fetches_from_disk)
{
    struct caller c;
    int64_t asked;

    put("a", "disk");
    put("a", "x");
    persist();
    put("b", "memory");
    put("c", "newest");
    asked = state_machine_revision(&m);
    put("b", "x");
    ask(&c, "a", "z", asked);
    run_all();
    ck_assert_str_eq(c.first, "a=x");
    ask(&c, "a", "z", 2);
    persist();
    put("c", "x");
    ck_assert_int_eq(state_machine_delete(&m, "a", "z"), ST_OK);
    persist();
    run_all();
    ck_assert_str_eq(c.first, "a=disk");
    ck_assert_uint_eq(c.n, 1);
    ck_assert_int_eq(c.revision, asked + 1); /* as it was when decided */
}

/*
 * One value is still in memory, waiting for state.db. It has left memory when
 * the other value arrives.
 */
TEST(values_evicted_during_a_read_are_still_returned)
{
    struct caller c;
    int64_t asked;

    put("a", "disk");
    put("b", "x");
    persist();
    put("b", "memory");
    asked = state_machine_revision(&m);
    put("a", "x"); /* a=disk is persisted: it is fetched */
    put("b", "y"); /* b=memory is not: it is kept */
    ask(&c, "a", "z", asked);
    ck_assert_uint_eq(c.answered, 0);
    persist();
    put("b", "z");
    persist();
    run_all();
    ck_assert_uint_eq(c.n, 2);
    ck_assert_str_eq(c.first, "a=disk");
    ck_assert_str_eq(c.last, "b=memory");
}

TEST(sort_and_limit_use_the_fetched_values)
{
    struct caller c;

    put("a", "3");
    put("b", "1");
    put("c", "2");
    put("a", "x");
    put("b", "x");
    put("c", "x");
    persist();
    prepare(&c, "a", "z", 4);
    c.rq.limit = 2;
    c.rq.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
    c.rq.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    start(&c);
    run_all();
    ck_assert_uint_eq(c.n, 2);
    ck_assert_str_eq(c.first, "a=3");
    ck_assert_str_eq(c.last, "c=2");
}

/* ---- taking turns -------------------------------------------------------- */

TEST(long_read_does_not_block_short_reads)
{
    struct caller all, one, two;
    int64_t revision = put_many("old", "new");

    n_answers = 0;
    ask(&all, "k/", "k0", revision);
    ask(&one, "k/000", "", revision);
    ask(&two, "k/001", "", revision);
    run_all();
    ck_assert_uint_eq(one.place, 1);
    ck_assert_uint_eq(two.place, 2);
    ck_assert_uint_eq(all.place, 3);
    ck_assert_uint_eq(all.n, MANY);
    ck_assert(all.same);
    ck_assert_str_eq(all.last, "k/299=old");
}

TEST(get_does_not_wait_for_all_gets_of_another_client)
{
    static struct caller many[MANY], one;
    int64_t revision = put_many("old", "new");

    for (size_t i = 0; i < MANY; i++) {
        ask(&many[i], "k/000", "", revision);
    }
    client++;
    ask(&one, "k/001", "", revision);
    run_all();
    ck_assert_uint_eq(one.place, 2);
    ck_assert_uint_eq(many[MANY - 1].place, MANY + 1);
}

/* Only the first thread ever finishes a job. */
TEST(gets_use_several_threads_that_ranges_leave_to_them)
{
    struct caller ranges[5], gets[4];
    int64_t revision = put_many("old", "new");

    kvhistory_free(cursors.history);
    cursors.history = kvhistory_new(nullptr, db, STATEDB_FOR_READS, 4, &tasks);
    for (size_t i = 0; i < ARRAY_LENGTH(ranges); i++) {
        ask(&ranges[i], "k/", "k0", revision);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(gets); i++) {
        ask(&gets[i], "k/000", "", revision);
    }
    run_all();
    ck_assert_uint_eq(n_answers, 2);
    ck_assert(gets[0].answered && gets[3].answered);
    cancel(&gets[1]);
    cancel(&gets[2]);
    for (size_t i = 0; i < ARRAY_LENGTH(ranges); i++) {
        cancel(&ranges[i]);
    }
}

TEST(a_freed_cursor_fetches_nothing_more)
{
    struct caller lent, waiting;
    int64_t revision = put_many("old", "new");

    ask(&lent, "k/", "k0", revision);
    ask(&waiting, "k/", "k0", revision);
    cancel(&lent);
    cancel(&waiting);
    run_all();
    ck_assert_uint_eq(lent.answered + waiting.answered, 0);
    ck_assert_uint_eq(thread.n_jobs, 1);
}

/* The job has too little space for all of them. */
TEST(many_reads_are_served_in_order)
{
    static struct caller c[2 * MANY];
    static char value[20001];
    int64_t revision;

    memset(value, 'v', sizeof(value) - 1);
    revision = put_many(value, "new");
    n_answers = 0;
    for (size_t i = 0; i < ARRAY_LENGTH(c); i++) {
        ask(&c[i], "k/000", "", revision);
    }
    run_all();
    for (size_t i = 0; i < ARRAY_LENGTH(c); i++) {
        ck_assert_uint_eq(c[i].place, i + 1);
    }
}

TEST(the_main_thread_does_not_wait_for_the_disk)
{
    struct caller held, other;
    int64_t revision = put_many("old", "new");

    fault = (struct fault){.kinds = FAULT_READ, .after = -1};
    ask(&held, "k/000", "", revision);
    ask(&other, "k/", "k0", 0);
    ck_assert_uint_eq(other.n, MANY);
    ck_assert_int_eq(fault.calls, 0);
    run_all();
    ck_assert_str_eq(held.first, "k/000=old");
    ck_assert_int_gt(fault.calls, 0);
}

/* 30 MB in state.db; each iteration may encode what one fetch has read. */
TEST(large_old_values_are_fetched_a_few_at_a_time)
{
    static char value[100001];
    struct caller c;
    int64_t revision;

    memset(value, 'v', sizeof(value) - 1);
    revision = put_many(value, "new");
    ask(&c, "k/", "k0", revision);
    run_all();
    ck_assert_uint_eq(c.n, MANY);
    ck_assert(c.same);
    ck_assert_uint_lt(tasks.spent_max, 1000);
}

TEST(abandoned_sort_is_freed_in_steps)
{
    struct caller c;

    (void)put_many("old", "new");
    prepare(&c, "k/", "k0", 0);
    c.rq.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD;
    start(&c);
    while (cursor_count_collected(c.cursor) < MANY) {
        one_iteration();
    }
    cancel(&c);
    ck_assert(!LIST_EMPTY(&cursors.freed));
    run_tasks();
    ck_assert(LIST_EMPTY(&cursors.freed));
}

/* ---- a snapshot is installed --------------------------------------------- */

/*
 * Make another state with the same keys and revisions, but other values. No
 * real snapshot has that, but it shows which file a value came from.
 */
static struct applier *make_other(const char *old, const char *new)
{
    struct applier *loaded = applier_new();
    struct statedb *other;

    ck_assert_int_eq(statedb_open(copy_path, nullptr, CLUSTER, MEMBER, &other,
                                  error, sizeof(error)),
                     STATEDB_OK);
    {
        struct state_machine was = m;
        struct statedb *was_db = db;

        state_machine_init(&m, nullptr, nullptr);
        db = other;
        put_many(old, new);
        put("further", "x");
        persist();
        ck_assert_int_eq(statedb_load(other, loaded), STATEDB_OK);
        state_machine_release(&m);
        m = was;
        db = was_db;
    }
    statedb_close(other);
    return loaded;
}

static void install(void)
{
    ck_assert_msg(statedb_install(db, copy_path) == STATEDB_OK, "%s",
                  statedb_error(db));
}

/* Exchange the file and the state at once, as pawld does. */
static void exchange(struct applier *loaded)
{
    statedb_installed(db);
    applier_swap(m.applier, loaded);
    applier_free(loaded);
}

/* The rows that a read is about to fetch are removed. */
static void compact_and_remove(void)
{
    ck_assert_int_eq(state_machine_compact(&m, state_machine_revision(&m)),
                     ST_OK);
    while (!applier_is_compacted(m.applier)) {
        struct changeset *c;

        (void)applier_work(m.applier, SIZE_MAX);
        c = applier_take_changes(m.applier);
        ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
        applier_persisted(m.applier, changeset_index(c));
        changeset_free(c);
    }
}

TEST(CMP2_read_is_rejected_if_its_revision_is_compacted_meanwhile)
{
    struct caller c;
    int64_t revision = put_many("old", "new");

    ask(&c, "k/", "k0", revision);
    compact_and_remove();
    run_all();
    ck_assert_uint_eq(c.answered, 1);
    ck_assert_int_eq(c.status, ST_COMPACTED);
}

/* The request names no revision, so any newer one will do. */
TEST(CMP2_read_of_the_current_revision_restarts_after_a_compaction)
{
    struct caller c;

    (void)put_many("old", "old");
    prepare(&c, "k/", "k0", 0);
    start(&c);
    one_iteration();
    (void)put_many("new", "new");
    compact_and_remove();
    run_all();
    ck_assert_uint_eq(c.answered, 1);
    ck_assert_int_eq(c.status, ST_OK);
    ck_assert_uint_eq(c.n, MANY);
    ck_assert(c.same);
    ck_assert_str_eq(c.first, "k/000=new");
}

/* The state is exchanged after _i of three fetches. */
TEST(D06_values_of_two_states_are_never_mixed, .runs = 3)
{
    struct caller c;
    int64_t revision = put_many("mine", "new");
    struct applier *loaded = make_other("other", "new");

    ask(&c, "k/", "k0", revision);
    for (int i = 0; i < _i; i++) {
        run_one_job();
    }
    ck_assert_uint_eq(c.answered, 0);
    install();
    if (_i == 1) { /* a fetch between the rename and the exchange: old */
        run_one_job();
    }
    exchange(loaded);
    run_all();
    ck_assert_uint_eq(c.answered, 1);
    ck_assert_int_eq(c.status, ST_OK);
    ck_assert_uint_eq(c.n, MANY);
    ck_assert(c.same);
    ck_assert_str_eq(c.first, "k/000=other");
    ck_assert_int_eq(c.revision, 1 + 2 * MANY + 1);
}

TEST(D06_an_old_file_that_fails_does_not_end_the_process)
{
    struct caller c;
    int64_t revision = put_many("mine", "new");
    struct applier *loaded = make_other("other", "new");

    ask(&c, "k/000", "", revision);
    install();
    fault = (struct fault){
        .kinds = FAULT_READ, .code = SQLITE_IOERR_READ, .always = true};
    work();
    ck_assert_int_gt(fault.failed, 0);
    fault = (struct fault){.after = -1};
    exchange(loaded);
    return_job();
    run_all();
    ck_assert_str_eq(c.first, "k/000=other");
}

TEST(F7_replaced_file_is_closed_although_there_are_few_threads)
{
    struct applier *loaded = make_other("other", "new");
    glob_t files;
    struct stat st;

    install();
    exchange(loaded);
    kvhistory_close_replaced(cursors.history);
    run_all();
    statedb_close_replaced(db, STATEDB_FOR_ENTRIES);
    ck_assert_int_eq(glob("/proc/self/fd/*", 0, nullptr, &files), 0);
    for (size_t i = 0; i < files.gl_pathc; i++) {
        char name[400] = "";

        if (readlink(files.gl_pathv[i], name, sizeof(name) - 1) > 0 &&
            strstr(name, "state.db") != nullptr) {
            ck_assert_msg(stat(name, &st) == 0, "%s is still open", name);
        }
    }
    globfree(&files);
}

TEST(D06_read_after_two_snapshots_uses_the_newest_state)
{
    struct caller c;
    int64_t revision = put_many("mine", "new");

    for (int i = 0; i < 2; i++) {
        struct applier *loaded = make_other(i == 0 ? "first" : "second", "new");

        install();
        exchange(loaded);
    }
    ck_assert_uint_eq(statedb_generation(db), 2);
    ask(&c, "k/000", "", revision);
    run_all();
    ck_assert_str_eq(c.first, "k/000=second");
    ck_assert_uint_eq(thread.n_jobs, 1);
}

/* ---- corruption ---------------------------------------------------------- */

static void sql(const char *text)
{
    sqlite3 *shell;

    ck_assert_int_eq(sqlite3_open(path, &shell), SQLITE_OK);
    ck_assert_int_eq(sqlite3_exec(shell, text, nullptr, nullptr, nullptr),
                     SQLITE_OK);
    sqlite3_close(shell);
}

TEST(F02_a_corrupt_value_ends_the_process, .exit_status = 1)
{
    struct caller c;

    put("a", "1");
    put("a", "2");
    persist();
    sql("UPDATE revisions SET value = x'00' WHERE mod_revision = 2");
    ask(&c, "a", "", 2);
    run_one_job(); /* does not return */
}

TEST(F02_missing_value_ends_the_process, .exit_status = 1)
{
    struct caller c;

    put("a", "1");
    put("a", "2");
    persist();
    sql("DELETE FROM revisions WHERE mod_revision = 2");
    ask(&c, "a", "", 2);
    run_one_job(); /* does not return */
}

/* The row is valid, but belongs to another key. */
TEST(F04_a_row_of_another_key_ends_the_process, .exit_status = 1)
{
    struct caller c;
    struct state_machine other;

    put("b", "1");
    put("b", "2");
    persist();
    state_machine_init(&other, nullptr, nullptr);
    ck_assert_int_eq(state_machine_put(&other, "a", "1", 0), ST_OK);
    ck_assert_int_eq(state_machine_put(&other, "a", "2", 0), ST_OK);
    changeset_free(applier_take_changes(other.applier));
    applier_persisted(other.applier, 2);
    ck_assert(!applier_work(other.applier, SIZE_MAX));
    applier_swap(m.applier, other.applier);
    ask(&c, "a", "", 2);
    run_one_job(); /* does not return */
}

int main(void)
{
    return suite_run(setup, teardown);
}
