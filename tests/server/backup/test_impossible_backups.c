/*
 * test_impossible_backups.c - a file with correct checksums and random, wrong
 * contents is either rejected by a restore, or gives a state that works.
 *
 * Each run takes the rows of a real state, and changes a few of them. They are
 * restored from a state.db, or from a backup with its SHA-256. If the restore
 * accepts them, the result is used as a cluster would use it.
 *
 *     PAWL_SEED=0x1234 build/.../test_impossible_backups    repeats one run
 *     PAWL_RUNS=100000 build/.../test_impossible_backups    makes more runs
 */
#include <inttypes.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "proto/base/array.h"
#include "proto/etcdfile/etcdfile.h"
#include "raft/base.h"
#include "server/backup/export.h"
#include "server/backup/rebuild.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define RUNS 400
#define CHANGES_MAX 3

/* The exit status of the process that makes a run. */
enum outcome { WORKS = 40, REJECTED, NOT_WRITTEN };

static const char *const keys[] = {"a",     "b",     "gone",  "back",
                                   "job/1", "job/2", "job/3", "read/2"};

static struct changeset *valid_state; /* the real state */
static struct changeset_row *rows;
static size_t n_rows;
static struct rng rng;
static bool may_reject;

static char *path_of(const char *name)
{
    static char paths[4][256];
    static size_t n;
    char *path = paths[n++ % ARRAY_LENGTH(paths)];

    snprintf(path, sizeof(paths[0]), "%s/%s", suite_directory(), name);
    return path;
}

/* ---- the real state ------------------------------------------------------ */

static enum status put_at(struct state_machine *m, const char *key,
                          uint32_t time_s)
{
    Pawl__Command__V1__Command *c = PUT_COMMAND(.key = text_bytes(key));

    c->by_member = true;
    c->time = time_s;
    c->uptime_added = 1;
    return state_machine_command(m, c);
}

static void setup(void)
{
    struct changeset_iterator at = {};
    struct changeset_row row;
    struct state_machine m;

    state_machine_init(&m, nullptr, nullptr);
    for (int64_t lease = 1; lease <= 3; lease++) {
        state_machine_grant(&m, lease, 60);
        state_machine_acquire(&m, "job", lease, 0, false);
    }
    state_machine_put(&m, "read/2", "pawl-lock: shared", 2);
    put_at(&m, "a", 100);
    put_at(&m, "gone", 200);
    put_at(&m, "back", 300);
    state_machine_put(&m, "a", "new", 3);
    state_machine_delete(&m, "back", "h");
    state_machine_compact(&m, 7);
    put_at(&m, "back", 400);
    state_machine_release_lock(&m, "job/1", 2, false, false);
    state_machine_guard(&m, "guarded/", "job");
    state_machine_add_user(&m, "anna", "a");
    state_machine_add_user(&m, AUTH_ROOT, "a");
    state_machine_enable_auth(&m);
    valid_state = applier_take_changes(m.applier);
    state_machine_release(&m);
    while (changeset_next(valid_state, &at, &row)) {
        ARRAY_APPEND(rows, n_rows, row);
    }
}

static void teardown(void)
{
    changeset_free(valid_state);
    free(rows);
}

/* ---- wrong contents ------------------------------------------------------ */

static int64_t other_number(int64_t n)
{
    static const int64_t extremes[] = {INT64_MIN,
                                       -2,
                                       -1,
                                       0,
                                       UINT32_MAX,
                                       INT64_C(1) << 32,
                                       INT64_C(1) << 50,
                                       INT64_MAX / 2,
                                       INT64_MAX};

    switch (rng_below(&rng, 3)) {
    case 0:
        return extremes[rng_below(&rng, ARRAY_LENGTH(extremes))];
    case 1:
        return (int64_t)rng_below(&rng, 16);
    default:
        return (int64_t)((uint64_t)n + rng_below(&rng, 5) - 2);
    }
}

static struct slice other_bytes(struct slice s, struct arena *arena)
{
    uint8_t *copy = arena_copy(arena, s.data, s.size);

    if (s.size == 0 || rng_below(&rng, 3) == 0) {
        return slice_of_text(keys[rng_below(&rng, ARRAY_LENGTH(keys))]);
    }
    if (rng_below(&rng, 2) == 0) {
        return (struct slice){copy, (size_t)rng_below(&rng, s.size)};
    }
    copy[rng_below(&rng, s.size)] = (uint8_t)other_number(0);
    return (struct slice){copy, s.size};
}

static void change_field(struct changeset_row *row, struct arena *arena)
{
    struct changeset_value values[CHANGESET_FIELDS_MAX];
    size_t i = (size_t)rng_below(&rng, changeset_get_values(row, values));

    if (changeset_fields(row->kind)[i].type <= FIELD_ID) {
        values[i].number = other_number(values[i].number);
    } else {
        values[i].string = other_bytes(values[i].string, arena);
    }
    changeset_set_values(row, row->kind, values);
}

static void change_state(struct changeset *c, struct arena *arena)
{
    size_t i = (size_t)rng_below(&rng, n_rows);

    switch (rng_below(&rng, 16)) {
    case 0:
        c->revision = other_number(c->revision);
        break;
    case 1:
        c->compacted = other_number(c->compacted);
        break;
    case 2:
    case 3:
        ARRAY_REMOVE(rows, n_rows, i);
        break;
    default:
        change_field(&rows[i], arena);
        break;
    }
}

static struct statedb *open_db(const char *name)
{
    struct statedb *db;
    char error[512];

    ASSERT(statedb_open(path_of(name), nullptr, 1, 1, &db, error,
                        sizeof(error)) == STATEDB_OK);
    return db;
}

/* Returns false if SQLite rejects the rows, because two have the same key. */
static bool write_wrong_rows(const char *name, uint64_t n_changes)
{
    struct changeset *c = changeset_new();
    struct statedb *db = open_db(name);
    struct arena arena;
    bool ok;

    arena_init(&arena);
    c->index = valid_state->index;
    c->revision = valid_state->revision;
    c->compacted = valid_state->compacted;
    for (; n_changes > 0; n_changes--) {
        change_state(c, &arena);
    }
    for (size_t i = 0; i < n_rows; i++) {
        (void)changeset_append(c, &rows[i], 0);
    }
    ok = statedb_write(db, &c, 1) == STATEDB_OK;
    statedb_close(db);
    changeset_free(c);
    arena_release(&arena);
    return ok;
}

/* Returns false if a row cannot be represented in a backup. */
static bool save_backup(const char *from, const char *to)
{
    struct exporter *e = export_new(path_of(from), false);
    bool ok = export_measure(e, SIZE_MAX) == STATEDB_OK;
    size_t size = (size_t)export_size(e);
    uint8_t *file = mem_alloc(size + ETCDFILE_HASH_BYTES, 1);

    ok = ok && export_read(e, file, size) == STATEDB_OK &&
         EVP_Digest(file, size, file + size, nullptr, EVP_sha256(), nullptr) ==
             1 &&
         files_replace(path_of(to), (char *)file, size + ETCDFILE_HASH_BYTES) ==
             0;
    free(file);
    export_free(e);
    return ok;
}

/* ---- using the result ---------------------------------------------------- */

static void restore(const char *from, const char *to, bool keeps_revisions)
{
    const struct options o = {.restore_from = path_of(from),
                              .cluster_id = 1,
                              .member_id = 1,
                              .keeps_revisions = keeps_revisions};

    (void)rebuild_state(&o, path_of(to));
}

static void apply(struct state_machine *m, Pawl__Command__V1__Command *c)
{
    c->by_member = true;
    ASSERT(state_machine_command(m, c) == ST_OK);
}

static void skip_revisions(struct state_machine *m)
{
    Pawl__Command__V1__Command *c = SKIP_COMMAND();

    c->time = 1000;
    apply(m, c);
}

/* The user root must be able to disable authentication. */
static void disable_auth(struct state_machine *m)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthDisableRequest rq =
        ETCDSERVERPB__AUTH_DISABLE_REQUEST__INIT;
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;

    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_DISABLE;
    c.disable = &rq;
    cmd.user = (char *)AUTH_ROOT;
    cmd.auth_revision = auth_revision(applier_auth(m->applier));
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_AUTH;
    cmd.auth = &c;
    apply(m, &cmd);
}

/* The newest revisions that are not compacted. */
static void read_history(struct state_machine *m)
{
    int64_t newest = state_machine_revision(m);

    for (int64_t r = newest;
         r > 0 && r > newest - 20 && r >= kv_compacted(state_machine_kv(m));
         r--) {
        Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
        Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;

        rq.key = rq.range_end = (ProtobufCBinaryData){1, (uint8_t *)""};
        rq.revision = r;
        ASSERT(state_machine_range(m, &rq, &rs) == ST_OK);
        for (size_t i = 0; i < rs.n_kvs; i++) {
            const Mvccpb__KeyValue *p = rs.kvs[i];

            ASSERT(p->version > 0 && p->create_revision > 0);
            ASSERT(p->create_revision <= p->mod_revision &&
                   p->mod_revision <= r);
        }
    }
}

/* A new client gets the lock, with the highest token, when all leases have
 * ended. */
static void pass_lock_on(struct state_machine *m)
{
    size_t n;
    int64_t *leases = leases_ids(state_machine_leases(m), &n), token;

    ASSERT(state_machine_acquire(m, "job", 0x100, 60, false) == ST_OK);
    token = m->out.lock_acquire.token;
    for (size_t i = 0; i < n; i++) {
        ASSERT(state_machine_revoke(m, leases[i], m->term) == ST_OK);
    }
    ASSERT(lock_is_holder(applier_locks(m->applier), slice_of_text("job/100"),
                          token));
    free(leases);
}

static void use_state(const char *name, bool keeps_revisions)
{
    struct statedb *db = open_db(name);
    struct state_machine m;
    struct changeset *c;

    state_machine_init(&m, state_machine_fetch_statedb, db);
    ASSERT(statedb_load(db, m.applier) == STATEDB_OK);
    if (!keeps_revisions) {
        skip_revisions(&m);
    }
    ASSERT(put_at(&m, "first", 2000) == ST_OK);
    disable_auth(&m);
    read_history(&m);
    pass_lock_on(&m);
    for (size_t i = 0; i < ARRAY_LENGTH(keys); i++) {
        ASSERT(put_at(&m, keys[i], 3000) == ST_OK);
    }
    ASSERT(state_machine_compact(&m, state_machine_revision(&m)) == ST_OK);
    while (applier_work(m.applier, 100)) {
    }
    c = applier_take_changes(m.applier);
    ASSERT(statedb_write(db, &c, 1) == STATEDB_OK);
    changeset_free(c);
    state_machine_release(&m);
    statedb_close(db);
}

/* ---- runs ---------------------------------------------------------------- */

static void ignore_line(enum log_level level, const char *text)
{
    (void)level;
    (void)text;
}

static void end_run(const char *text)
{
    if (!may_reject || getenv("PAWL_SEED") != nullptr) {
        fprintf(stderr, "%s\n", text);
    }
    _exit(may_reject ? REJECTED : 1);
}

static enum outcome run(uint64_t seed, bool is_sound)
{
    static const struct log_sink sink = {ignore_line, end_run};
    bool is_backup, keeps_revisions;

    logger_set_sink(&sink);
    rng_init(&rng, seed);
    is_backup = rng_below(&rng, 2) == 0;
    keeps_revisions = rng_below(&rng, 2) == 0;
    if (!write_wrong_rows("wrong",
                          is_sound ? 0 : 1 + rng_below(&rng, CHANGES_MAX)) ||
        (is_backup && !save_backup("wrong", "backup"))) {
        return NOT_WRITTEN;
    }
    may_reject = true;
    restore(is_backup ? "backup" : "wrong", "restored", keeps_revisions);
    may_reject = false;
    use_state("restored", keeps_revisions);
    /* The new cluster starts again, and its own backup can be restored. */
    ASSERT(save_backup("restored", "backup"));
    restore("backup", "again", true);
    return WORKS;
}

/* Each run has its own process, because a failed restore ends the process. */
static enum outcome run_in_child(uint64_t seed, bool is_sound)
{
    int status;
    pid_t pid;

    suite_cleanup();
    (void)suite_directory();
    pid = fork();
    if (pid == 0) {
        _exit((int)run(seed, is_sound));
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_msg(WIFEXITED(status) && WEXITSTATUS(status) >= WORKS &&
                      WEXITSTATUS(status) <= NOT_WRITTEN,
                  "PAWL_SEED=%#" PRIx64 ": status %#x", seed, (unsigned)status);
    return (enum outcome)WEXITSTATUS(status);
}

TEST(valid_rows_are_restored)
{
    for (uint64_t seed = 0; seed < 8; seed++) {
        ck_assert_int_eq(run_in_child(seed, true), WORKS);
    }
}

TEST(J7_every_backup_that_a_restore_accepts_gives_a_working_state,
     .tags = "search")
{
    const char *seed = getenv("PAWL_SEED"), *runs = getenv("PAWL_RUNS");
    uint64_t n = runs != nullptr ? strtoull(runs, nullptr, 0) : RUNS;
    uint64_t n_working = 0, n_rejected = 0;

    if (seed != nullptr) {
        (void)run_in_child(strtoull(seed, nullptr, 0), false);
        return;
    }
    for (uint64_t i = 0; i < n; i++) {
        enum outcome o = run_in_child(0x5eed0000 + i, false);

        n_working += o == WORKS;
        n_rejected += o == REJECTED;
    }
    ck_assert_uint_gt(n_working, n / 10);
    ck_assert_uint_gt(n_rejected, n / 10);
}

int main(void)
{
    return suite_run(setup, teardown);
}
