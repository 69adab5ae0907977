/*
 * test_kvhistory.c - reads of the past: what they show while the store,
 * state.db and the callers go on, and that nobody waits for the disk but they.
 */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/rpc/rpc.h"
#include "raft/base.h"
#include "server/state/changeset.h"
#include "server/statedb/kvhistory.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/state_machine.h"
#include "tests/server/suite.h"
#include "tests/suite.h"

#define CLUSTER 77
#define MEMBER 1
/* More rows than a slice takes. */
#define MANY 300

static struct state_machine m;
static struct statedb *db;
static struct kvhistory *history;
static struct kvhistory_config config;
static struct job_list jobs; /* submitted and not run yet */
static unsigned n_jobs;      /* submitted so far */
static char path[300], copy_path[320], error[300];
static const char *broken; /* why; NULL: it is not */

/* ---- the world ----------------------------------------------------------- */

static void submit(void *context, struct job *j)
{
    (void)context;
    n_jobs++;
    STAILQ_INSERT_TAIL(&jobs, j, link);
}

static void on_broken(void *context, const char *why)
{
    (void)context;
    broken = arena_printf(&m.arena, "%s", why);
}

static void setup(void)
{
    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    snprintf(copy_path, sizeof(copy_path), "%s.copy", path);
    faulty_vfs_install();
    state_machine_init(&m, NULL, NULL);
    ck_assert_int_eq(statedb_open(path, FAULTY_VFS, CLUSTER, MEMBER, &db, error,
                                  sizeof(error)),
                     STATEDB_OK);
    STAILQ_INIT(&jobs);
    n_jobs = 0;
    broken = NULL;
    kvhistory_config_defaults(&config);
    config.head_bytes = RPC_HEAD_BYTES_MAX;
    config.statedb = db;
    config.applier = m.applier;
    config.submit = submit;
    config.broken = on_broken;
    history = kvhistory_new(&config);
}

static void teardown(void)
{
    kvhistory_free(history);
    statedb_close(db);
    state_machine_release(&m);
}

/* With other limits, or other hands. */
static void restart_history(void)
{
    kvhistory_free(history);
    history = kvhistory_new(&config);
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

/* The thread does the next job; the main thread does not know yet. */
static struct job *work(void)
{
    struct job *j = STAILQ_FIRST(&jobs);

    ck_assert_ptr_nonnull(j);
    STAILQ_REMOVE_HEAD(&jobs, link);
    kvhistory_work(j);
    return j;
}

static void run_one(void)
{
    struct job *j = work();

    j->done(j);
}

static void run_all(void)
{
    while (!STAILQ_EMPTY(&jobs)) {
        run_one();
    }
}

/* ---- callers ------------------------------------------------------------- */

struct caller {
    Etcdserverpb__RangeRequest rq;
    struct kvhistory_read *read;
    unsigned answered; /* how often; place tells when */
    unsigned place;
    enum status status;
    int64_t revision;
    size_t n;
    char first[64], last[64]; /* "key=value" */
    bool same;                /* all values are the first one's */
};

static unsigned n_answers;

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

static void on_done(void *context, enum status st, struct buffer *packed,
                    int64_t revision)
{
    struct caller *c = context;
    Etcdserverpb__RangeResponse *rs;

    c->answered++;
    c->place = ++n_answers;
    c->status = st;
    c->revision = revision;
    ck_assert_int_eq(packed != NULL, st == ST_OK);
    if (packed == NULL) {
        return;
    }
    rs = etcdserverpb__range_response__unpack(
        NULL, packed->size - RPC_HEAD_BYTES_MAX,
        packed->data + RPC_HEAD_BYTES_MAX);
    ck_assert_ptr_nonnull(rs);
    look_at(c, rs);
    etcdserverpb__range_response__free_unpacked(rs, NULL);
}

static ProtobufCBinaryData bytes(const char *s)
{
    return (ProtobufCBinaryData){strlen(s), (uint8_t *)(uintptr_t)s};
}

/* Keys from .. to (one, if to is "") at revision. */
static void ask(struct caller *c, const char *from, const char *to,
                int64_t revision)
{
    struct kvhistory_read *read;

    *c = (struct caller){0};
    etcdserverpb__range_request__init(&c->rq);
    c->rq.key = bytes(from);
    c->rq.range_end = bytes(to);
    c->rq.revision = revision;
    read = kvhistory_range(history, &c->rq, on_done, c);
    c->read = read;
    ck_assert_int_eq(read == NULL, c->answered == 1);
}

/* MANY keys, twice: those at the revision returned are in state.db alone. */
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

/* ---- what is told -------------------------------------------------------- */

START_TEST(what_memory_has_is_answered_at_once)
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
    ck_assert_uint_eq(n_jobs, 0);
}
END_TEST

START_TEST(what_state_db_has_alone_comes_from_there)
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
END_TEST

/* Persisted, replaced, deleted: nothing of it shows. */
START_TEST(the_store_goes_on_while_the_disk_is_asked)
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
END_TEST

/* One value waits for state.db in memory, and has left when the other comes. */
START_TEST(values_that_leave_memory_meanwhile_are_there)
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
END_TEST

START_TEST(sorting_and_cutting_know_what_was_fetched)
{
    struct caller c = {0};

    put("a", "3");
    put("b", "1");
    put("c", "2");
    put("a", "x");
    put("b", "x");
    put("c", "x");
    persist();
    etcdserverpb__range_request__init(&c.rq);
    c.rq.key = bytes("a");
    c.rq.range_end = bytes("z");
    c.rq.revision = 4;
    c.rq.limit = 2;
    c.rq.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
    c.rq.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    ck_assert_ptr_nonnull(kvhistory_range(history, &c.rq, on_done, &c));
    run_all();
    ck_assert_uint_eq(c.n, 2);
    ck_assert_str_eq(c.first, "a=3");
    ck_assert_str_eq(c.last, "c=2");
}
END_TEST

/* ---- taking turns -------------------------------------------------------- */

START_TEST(a_long_read_lets_short_ones_through)
{
    struct caller all, one, two;
    int64_t revision = put_many("old", "new");

    n_answers = 0;
    ask(&all, "k/", "k0", revision);
    ask(&one, "k/000", "", revision);
    ask(&two, "k/001", "", revision);
    run_all();
    ck_assert_uint_gt(n_jobs, 3);
    ck_assert_uint_eq(one.place, 1);
    ck_assert_uint_eq(two.place, 2);
    ck_assert_uint_eq(all.place, 3);
    ck_assert_uint_eq(all.n, MANY);
    ck_assert(all.same);
    ck_assert_str_eq(all.last, "k/299=old");
}
END_TEST

START_TEST(who_has_gone_is_not_answered_and_costs_no_disk)
{
    struct caller c;
    int64_t revision = put_many("old", "new");

    ask(&c, "k/", "k0", revision);
    kvhistory_cancel(c.read);
    fault = (struct fault){.kinds = FAULT_READ, .after = -1};
    run_all();
    ck_assert_uint_eq(c.answered, 0);
    ck_assert_int_eq(fault.calls, 0);
    ck_assert_uint_eq(n_jobs, 1);
    ask(&c, "k/", "k0", revision); /* gives up after a slice */
    run_one();
    kvhistory_cancel(c.read);
    run_all();
    ck_assert_uint_eq(c.answered, 0);
    ck_assert_uint_eq(n_jobs, 3);
}
END_TEST

START_TEST(the_end_tells_those_who_wait)
{
    struct caller c;
    int64_t revision = put_many("old", "new");

    ask(&c, "k/", "k0", revision);
    run_one();
    restart_history();
    ck_assert_uint_eq(c.answered, 1);
    ck_assert_int_eq(c.status, ST_STOPPED);
}
END_TEST

/* ---- limits -------------------------------------------------------------- */

START_TEST(more_reads_than_the_limit_are_refused)
{
    struct caller c[4];
    int64_t revision = put_many("old", "new");

    config.reads_max = 3;
    restart_history();
    for (size_t i = 0; i < 4; i++) {
        ask(&c[i], "k/000", "", revision);
    }
    ck_assert_uint_eq(c[2].answered, 0);
    ck_assert_int_eq(c[3].status, ST_OVERLOADED);
    run_one();
    ask(&c[3], "k/000", "", revision);
    ck_assert_uint_eq(c[3].answered, 0);
    run_all();
    for (size_t i = 0; i < 4; i++) {
        ck_assert_int_eq(c[i].status, ST_OK);
    }
}
END_TEST

/* Cancelled ones count until the thread has let go of them. */
START_TEST(a_cancelled_read_counts_until_it_is_back)
{
    struct caller c[2];
    int64_t revision = put_many("old", "new");

    config.reads_max = 1;
    restart_history();
    ask(&c[0], "k/000", "", revision);
    kvhistory_cancel(c[0].read);
    ask(&c[1], "k/000", "", revision);
    ck_assert_int_eq(c[1].status, ST_OVERLOADED);
    run_all();
    ask(&c[1], "k/000", "", revision);
    ck_assert_uint_eq(c[1].answered, 0);
    run_all();
}
END_TEST

START_TEST(J06_an_answer_beyond_the_limit_is_refused)
{
    size_t bytes, n_keys, limit;
    struct caller c;
    char value[2001];
    int64_t revision;

    memset(value, 'v', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    revision = put_many(value, "new");
    config.read_bytes_max = 200000;
    restart_history();
    ask(&c, "k/", "k0", revision); /* 600,000: the disk tells */
    ck_assert_uint_eq(c.answered, 0);
    run_all();
    ck_assert_int_eq(c.status, ST_ANSWER_TOO_LARGE);
    ck_assert_uint_lt(n_jobs, 4); /* it was not read to the end */
    ck_assert_int_eq(sscanf(kvhistory_error(history, c.status),
                            "pawl: the response needs %zu bytes of memory "
                            "after %zu keys, and the limit is %zu",
                            &bytes, &n_keys, &limit),
                     3);
    ck_assert_uint_eq(limit, 200000);
    ck_assert_uint_gt(bytes, limit);
    put("x", value);
    config.read_bytes_max = 1000; /* the newest values alone are too much */
    restart_history();
    ask(&c, "k/", "k0", state_machine_revision(&m) - 1);
    run_all();
    ck_assert_int_eq(c.status, ST_ANSWER_TOO_LARGE);
    ask(&c, "k/000", "", revision - 1); /* a small one is served */
    ck_assert_uint_eq(c.answered, 0);
    kvhistory_cancel(c.read);
    run_all();
}
END_TEST

/* Else the second one, which is shorter, would be the first to end. */
START_TEST(large_reads_go_on_in_order_when_memory_is_short)
{
    struct caller first, second, small;
    char value[2001];

    memset(value, 'v', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    put_many("old", value);
    config.bytes_max = 200000;
    config.reads_max = 4;
    restart_history();
    n_answers = 0;
    ask(&first, "k/", "k0", 0);
    ask(&second, "k/000", "k/200", 0);
    ask(&small, "k/000", "k/010", 0);
    run_all();
    ck_assert_int_eq(first.status, ST_OK);
    ck_assert_uint_eq(first.n, MANY);
    ck_assert_uint_eq(first.place, 2);
    ck_assert_int_eq(second.status, ST_OK);
    ck_assert_uint_eq(second.n, 200);
    ck_assert_uint_eq(second.place, 3);
    ck_assert_int_eq(small.status, ST_OK);
    ck_assert_uint_eq(small.place, 1);
}
END_TEST

/* ---- a snapshot is put in place ------------------------------------------ */

/*
 * Another state with the same keys at the same places, but other values, as no
 * snapshot has: so that it shows which file a value came from.
 */
static struct applier *make_other(const char *old, const char *new)
{
    struct applier *loaded = applier_new();
    struct statedb *other;

    ck_assert_int_eq(statedb_open(copy_path, NULL, CLUSTER, MEMBER, &other,
                                  error, sizeof(error)),
                     STATEDB_OK);
    {
        struct state_machine was = m;
        struct statedb *was_db = db;

        state_machine_init(&m, NULL, NULL);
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

/* As main.c: both at once. */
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

START_TEST(CMP2_a_read_of_what_is_compacted_meanwhile_is_refused)
{
    struct caller c;
    int64_t revision = put_many("old", "new");

    ask(&c, "k/", "k0", revision);
    compact_and_remove();
    run_all();
    ck_assert_uint_eq(c.answered, 1);
    ck_assert_int_eq(c.status, ST_COMPACTED);
}
END_TEST

/* Its caller named no revision, so it is no business of his. */
START_TEST(CMP2_a_read_of_the_present_begins_again_after_a_compaction)
{
    struct caller c;

    (void)put_many("old", "old");
    ask(&c, "k/", "k0", 0);
    (void)put_many("new", "new");
    compact_and_remove();
    run_all();
    ck_assert_uint_eq(c.answered, 1);
    ck_assert_int_eq(c.status, ST_OK);
    ck_assert_uint_eq(c.n, MANY);
    ck_assert(c.same);
    ck_assert_str_eq(c.first, "k/000=new");
}
END_TEST

/* Where the exchange falls: i slices of three were read before. */
START_TEST(D06_values_of_two_states_are_never_mixed)
{
    struct caller c;
    int64_t revision = put_many("mine", "new");
    struct applier *loaded = make_other("other", "new");

    ask(&c, "k/", "k0", revision);
    for (int i = 0; i < _i; i++) {
        run_one();
    }
    ck_assert_uint_eq(c.answered, 0);
    install();
    if (_i == 1) { /* a slice between the rename and the exchange: old */
        run_one();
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
END_TEST

/* All that was asked for was read from the old file before the exchange. */
START_TEST(D06_what_was_read_before_is_of_the_old_state)
{
    struct caller c;
    int64_t revision = put_many("mine", "new");
    struct applier *loaded = make_other("other", "new");
    struct job *j;

    ask(&c, "k/000", "k/010", revision);
    run_one();
    install();
    j = work();
    exchange(loaded);
    j->done(j);
    ck_assert_uint_eq(c.answered, 1);
    ck_assert(c.same);
    ck_assert_str_eq(c.first, "k/000=mine");
    ck_assert_int_eq(c.revision, 1 + 2 * MANY);
    ask(&c, "k/000", "k/010", revision);
    run_all();
    ck_assert_str_eq(c.first, "k/000=other");
}
END_TEST

START_TEST(D06_an_old_file_that_fails_is_of_no_matter_any_more)
{
    struct caller c;
    int64_t revision = put_many("mine", "new");
    struct applier *loaded = make_other("other", "new");
    struct job *j;

    ask(&c, "k/000", "", revision);
    install();
    fault = (struct fault){
        .kinds = FAULT_READ, .code = SQLITE_IOERR_READ, .always = true};
    j = work();
    ck_assert_int_gt(fault.failed, 0);
    fault = (struct fault){.after = -1};
    exchange(loaded);
    j->done(j);
    run_all();
    ck_assert_ptr_null(broken);
    ck_assert_str_eq(c.first, "k/000=other");
}
END_TEST

START_TEST(D06_two_snapshots_with_no_read_between)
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
    ck_assert_uint_eq(n_jobs, 1);
}
END_TEST

/* ---- damage -------------------------------------------------------------- */

static void sql(const char *text)
{
    sqlite3 *shell;

    ck_assert_int_eq(sqlite3_open(path, &shell), SQLITE_OK);
    ck_assert_int_eq(sqlite3_exec(shell, text, NULL, NULL, NULL), SQLITE_OK);
    sqlite3_close(shell);
}

START_TEST(F02_a_damaged_value_ends_the_process)
{
    struct caller c;

    put("a", "1");
    put("a", "2");
    persist();
    sql("UPDATE revisions SET value = x'00' WHERE mod_revision = 2");
    ask(&c, "a", "", 2);
    run_one();
    ck_assert_uint_eq(c.answered, 0);
    ck_assert_ptr_nonnull(strstr(broken, "checksum"));
    kvhistory_free(history); /* ends the read with an error */
    history = NULL;
    ck_assert_int_eq(c.status, ST_STOPPED);
}
END_TEST

START_TEST(F02_a_value_that_is_gone_ends_the_process)
{
    struct caller c;

    put("a", "1");
    put("a", "2");
    persist();
    sql("DELETE FROM revisions WHERE mod_revision = 2");
    config.broken = NULL;
    restart_history();
    ask(&c, "a", "", 2);
    run_one(); /* does not come back: else we end with 0 */
}
END_TEST

/* Sound, but not what belongs there. */
START_TEST(F04_a_row_of_another_key_ends_the_process)
{
    struct caller c;
    struct state_machine other;

    put("b", "1");
    put("b", "2");
    persist();
    state_machine_init(&other, NULL, NULL);
    ck_assert_int_eq(state_machine_put(&other, "a", "1", 0), ST_OK);
    ck_assert_int_eq(state_machine_put(&other, "a", "2", 0), ST_OK);
    changeset_free(applier_take_changes(other.applier));
    applier_persisted(other.applier, 2);
    ck_assert(!applier_work(other.applier, SIZE_MAX));
    applier_swap(m.applier, other.applier);
    ask(&c, "a", "", 2);
    run_one();
    ck_assert_uint_eq(c.answered, 0);
    ck_assert_ptr_nonnull(strstr(broken, "another key"));
    kvhistory_free(history);
    history = NULL;
    state_machine_release(&other);
}
END_TEST

/* ---- the thread ---------------------------------------------------------- */

static unsigned n_ticks;

static void on_tick(evutil_socket_t fd, short what, void *arg)
{
    (void)fd;
    (void)what;
    (void)arg;
    n_ticks++;
}

/* The disk does not answer; the main thread does. */
START_TEST(the_main_thread_does_not_wait_for_the_disk)
{
    struct event_base *base = event_base_new();
    struct event *tick = event_new(base, -1, EV_PERSIST, on_tick, NULL);
    struct timeval ms = {.tv_usec = 1000};
    struct caller held, other;
    int64_t revision = put_many("old", "new");

    config.submit = NULL;
    config.base = base;
    restart_history();
    event_add(tick, &ms);
    faulty_vfs_hold_all_but("");
    ask(&held, "k/000", "", revision);
    while (!faulty_vfs_is_held()) {
        event_base_loop(base, EVLOOP_ONCE);
    }
    n_ticks = 0;
    while (n_ticks < 20) {
        event_base_loop(base, EVLOOP_ONCE);
    }
    put("x", "1"); /* what needs no disk goes on */
    put("x", "2");
    ask(&other, "x", "", state_machine_revision(&m) - 1);
    ck_assert_uint_eq(other.answered, 1);
    ask(&other, "k/001", "", revision); /* waits behind the first */
    kvhistory_cancel(other.read);
    ck_assert_uint_eq(held.answered, 0);
    faulty_vfs_let_go();
    while (held.answered == 0) {
        event_base_loop(base, EVLOOP_ONCE);
    }
    ck_assert_str_eq(held.first, "k/000=old");
    kvhistory_free(history);
    history = NULL;
    event_free(tick);
    event_base_free(base);
}
END_TEST

static TCase *part(Suite *s, const char *name)
{
    TCase *tc = tcase_create(name);

    tcase_add_checked_fixture(tc, NULL, suite_cleanup);
    tcase_add_checked_fixture(tc, setup, teardown);
    suite_add_tcase(s, tc);
    return tc;
}

int main(void)
{
    Suite *s = suite_create("history");
    TCase *tc = part(s, "told");

    tcase_add_test(tc, what_memory_has_is_answered_at_once);
    tcase_add_test(tc, what_state_db_has_alone_comes_from_there);
    tcase_add_test(tc, the_store_goes_on_while_the_disk_is_asked);
    tcase_add_test(tc, values_that_leave_memory_meanwhile_are_there);
    tcase_add_test(tc, sorting_and_cutting_know_what_was_fetched);
    tcase_add_test(tc, a_long_read_lets_short_ones_through);
    tcase_add_test(tc, who_has_gone_is_not_answered_and_costs_no_disk);
    tcase_add_test(tc, the_end_tells_those_who_wait);
    tc = part(s, "limits");
    tcase_add_test(tc, more_reads_than_the_limit_are_refused);
    tcase_add_test(tc, a_cancelled_read_counts_until_it_is_back);
    tcase_add_test(tc, J06_an_answer_beyond_the_limit_is_refused);
    tcase_add_test(tc, large_reads_go_on_in_order_when_memory_is_short);
    tc = part(s, "installed");
    tcase_add_loop_test(tc, D06_values_of_two_states_are_never_mixed, 0, 3);
    tcase_add_test(tc, D06_what_was_read_before_is_of_the_old_state);
    tcase_add_test(tc, D06_an_old_file_that_fails_is_of_no_matter_any_more);
    tcase_add_test(tc, D06_two_snapshots_with_no_read_between);
    tc = part(s, "compacted");
    tcase_add_test(tc, CMP2_a_read_of_what_is_compacted_meanwhile_is_refused);
    tcase_add_test(tc,
                   CMP2_a_read_of_the_present_begins_again_after_a_compaction);
    tc = part(s, "damage");
    tcase_add_test(tc, F02_a_damaged_value_ends_the_process);
    tcase_add_exit_test(tc, F02_a_value_that_is_gone_ends_the_process, 1);
    tcase_add_test(tc, F04_a_row_of_another_key_ends_the_process);
    tc = part(s, "thread");
    tcase_add_test(tc, the_main_thread_does_not_wait_for_the_disk);
    return suite_main(s);
}
