/*
 * test_statedb.c - state.db loads what was written. Whatever fails, the file
 * holds a prefix of the changes, together with the applied index of exactly
 * that prefix.
 */
#include <limits.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/base.h"
#include "server/base/files.h"
#include "server/state/changeset.h"
#include "server/statedb/dump.h"
#include "server/statedb/statedb.h"
#include "tests/raft/store/btree.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define CLUSTER UINT64_C(0xfedcba9876543210)
#define MEMBER 3

static struct state_machine m;
static char path[300];
static char error[300];

static void setup(void)
{
    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    faulty_vfs_install();
    error[0] = '\0';
    state_machine_init(&m, nullptr, nullptr);
}

static void teardown(void)
{
    state_machine_release(&m);
}

static enum statedb_status open_with(const char *vfs, struct statedb **db)
{
    return statedb_open(path, vfs, CLUSTER, MEMBER, db, error, sizeof(error));
}

static struct statedb *open_db(void)
{
    struct statedb *db;
    enum statedb_status st = open_with(nullptr, &db);

    ck_assert_msg(st == STATEDB_OK, "%s", error);
    return db;
}

static enum statedb_status write_all(struct statedb *db)
{
    struct changeset *c = applier_take_changes(m.applier);
    enum statedb_status st = statedb_write(db, &c, c != nullptr);

    changeset_free(c);
    return st;
}

static void remove_files(void)
{
    static const char *const tails[] = {"", "-wal", "-shm", "-journal"};

    for (size_t i = 0; i < ARRAY_LENGTH(tails); i++) {
        char name[320];

        snprintf(name, sizeof(name), "%s%s", path, tails[i]);
        remove(name);
    }
}

/* Run SQL directly on the file, as any program could. */
static void sql(const char *text)
{
    sqlite3 *db;

    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    ck_assert_msg(sqlite3_exec(db, text, nullptr, nullptr, nullptr) ==
                      SQLITE_OK,
                  "%s", sqlite3_errmsg(db));
    sqlite3_close(db);
}

/* A little of everything. */
static void random_command(struct state_machine *machine, struct rng *g)
{
    int64_t lease = 1 + (int64_t)rng_below(g, 5);
    char key[16], value[32];

    snprintf(key, sizeof(key), "k/%d", (int)rng_below(g, 20));
    snprintf(value, sizeof(value), "v%llu", (unsigned long long)rng_next(g));
    switch (rng_below(g, 9)) {
    case 0:
        state_machine_grant(machine, lease, 10 + lease);
        break;
    case 1:
        state_machine_revoke(machine, lease, 0);
        break;
    case 2:
        state_machine_delete(machine, key, rng_below(g, 2) ? "k/5" : nullptr);
        break;
    case 3:
        state_machine_acquire(machine, "lock", lease, 10, false);
        break;
    case 4:
        state_machine_put(machine, key, nullptr, 0);
        break;
    case 5:
        state_machine_checkpoint(machine, rng_below(g, 1000), lease,
                                 rng_below(g, 3) * 1000);
        break;
    default:
        state_machine_put(machine, key, value, rng_below(g, 2) ? lease : 0);
        break;
    }
}

/* ---- comparing ----------------------------------------------------------- */

static void same_pairs(struct state_machine *a, struct state_machine *b,
                       int64_t revision)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse x = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Etcdserverpb__RangeResponse y = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    uint8_t zero[1] = {};

    rq.key = rq.range_end = (ProtobufCBinaryData){1, zero};
    rq.revision = revision;
    ck_assert_int_eq(state_machine_range(a, &rq, &x), ST_OK);
    ck_assert_int_eq(state_machine_range(b, &rq, &y), ST_OK);
    ck_assert_int_eq(x.count, y.count);
    for (size_t i = 0; i < x.n_kvs; i++) {
        const Mvccpb__KeyValue *p = x.kvs[i], *q = y.kvs[i];

        ck_assert_uint_eq(p->key.len, q->key.len);
        ck_assert_mem_eq(p->key.data, q->key.data, p->key.len);
        ck_assert_uint_eq(p->value.len, q->value.len);
        ck_assert(p->value.len == 0 ||
                  memcmp(p->value.data, q->value.data, p->value.len) == 0);
        ck_assert_int_eq(p->create_revision, q->create_revision);
        ck_assert_int_eq(p->mod_revision, q->mod_revision);
        ck_assert_int_eq(p->version, q->version);
        ck_assert_int_eq(p->lease, q->lease);
    }
}

static void same_leases(struct leases *a, struct leases *b)
{
    size_t n, n_b;
    int64_t *ids = leases_ids(a, &n), *ids_b = leases_ids(b, &n_b);

    ck_assert_uint_eq(n, n_b);
    ck_assert_uint_eq(leases_time(a), leases_time(b));
    for (size_t i = 0; i < n; i++) {
        size_t capacity = lease_key_count(a, ids[i]) + 1;
        struct slice *keys = mem_alloc(capacity, sizeof(keys[0]));
        struct slice *keys_b = mem_alloc(capacity, sizeof(keys[0]));
        size_t n_keys = lease_keys_from(a, ids[i], keys[0], keys, capacity);
        size_t n_keys_b =
            lease_keys_from(b, ids[i], keys_b[0], keys_b, capacity);

        ck_assert_int_eq(ids[i], ids_b[i]);
        ck_assert_int_eq(lease_ttl_s(a, ids[i]), lease_ttl_s(b, ids[i]));
        ck_assert_uint_eq(lease_granted_index(a, ids[i]),
                          lease_granted_index(b, ids[i]));
        ck_assert_uint_eq(lease_checkpointed_expiry(a, ids[i]),
                          lease_checkpointed_expiry(b, ids[i]));
        ck_assert_uint_eq(n_keys, n_keys_b);
        for (size_t k = 0; k < n_keys; k++) {
            ck_assert(slice_equal(keys[k], keys_b[k]));
        }
        free(keys);
        free(keys_b);
    }
    free(ids);
    free(ids_b);
}

static void same_members(struct applier *a, struct applier *b)
{
    size_t n, n_b;
    const struct member *x = applier_members(a, &n);
    const struct member *y = applier_members(b, &n_b);

    ck_assert_uint_eq(n, n_b);
    for (size_t i = 0; i < n; i++) {
        ck_assert_uint_eq(x[i].id, y[i].id);
        ck_assert_str_eq(x[i].name, y[i].name);
        ck_assert_int_eq(x[i].is_learner, y[i].is_learner);
        ck_assert_uint_eq(x[i].n_peer_urls, y[i].n_peer_urls);
        ck_assert_uint_eq(x[i].n_client_urls, y[i].n_client_urls);
        for (size_t u = 0; u < x[i].n_peer_urls; u++) {
            ck_assert_str_eq(x[i].peer_urls[u], y[i].peer_urls[u]);
        }
        for (size_t u = 0; u < x[i].n_client_urls; u++) {
            ck_assert_str_eq(x[i].client_urls[u], y[i].client_urls[u]);
        }
    }
}

static void same_users(const struct auth *x, const struct auth *y)
{
    size_t n, n_of_y;
    const struct auth_user *users = auth_users(x, &n);

    ck_assert_int_eq(auth_is_enabled(x), auth_is_enabled(y));
    ck_assert_uint_eq(auth_revision(x), auth_revision(y));
    ck_assert(slice_equal(auth_token_key(x), auth_token_key(y)));
    (void)auth_users(y, &n_of_y);
    ck_assert_uint_eq(n, n_of_y);
    for (size_t i = 0; i < n; i++) {
        const struct auth_user *other = auth_find_user(y, users[i].name);

        ck_assert_ptr_nonnull(other);
        ck_assert_str_eq(users[i].password, other->password);
        ck_assert_uint_eq(users[i].valid_from, other->valid_from);
        ck_assert_uint_eq(users[i].n_roles, other->n_roles);
    }
    for (const struct auth_role *r = auth_roles(x, &n); n > 0; n--, r++) {
        ck_assert_uint_eq(r->may_write.n,
                          auth_find_role(y, r->name)->may_write.n);
    }
}

static void same(struct state_machine *a, struct state_machine *b)
{
    same_users(applier_auth(a->applier), applier_auth(b->applier));
    ck_assert_uint_eq(applier_index(a->applier), applier_index(b->applier));
    ck_assert_uint_eq(applier_digest(a->applier), applier_digest(b->applier));
    ck_assert_int_eq(state_machine_revision(a), state_machine_revision(b));
    ck_assert_uint_eq(kv_count(state_machine_kv(a)),
                      kv_count(state_machine_kv(b)));
    same_leases(state_machine_leases(a), state_machine_leases(b));
    same_members(a->applier, b->applier);
}

/* ---- write and load ------------------------------------------------------ */

static void set_alarm(uint64_t member, bool is_active)
{
    ck_assert_int_eq(
        state_machine_command(
            &m, ALARM_COMMAND(NOSPACE, is_active, .memberid = member)),
        ST_OK);
}

TEST(active_alarms_are_loaded)
{
    struct statedb *db = open_db();
    struct state_machine loaded;
    const struct alarm *alarms;
    size_t n;

    set_alarm(UINT64_MAX, true);
    set_alarm(2, true);
    set_alarm(2, true);
    set_alarm(0, true);
    set_alarm(2, false);
    set_alarm(3, false);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    state_machine_init(&loaded, nullptr, nullptr);
    ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
    alarms = applier_alarms(loaded.applier, &n);
    ck_assert_uint_eq(n, 2);
    ck_assert_uint_eq(alarms[0].member, 0);
    ck_assert_uint_eq(alarms[1].member, UINT64_MAX);
    ck_assert_int_eq(state_machine_put(&loaded, "a", "", 0), ST_NO_SPACE);
    state_machine_release(&loaded);
    statedb_close(db);
}

TEST(written_state_is_loaded)
{
    struct statedb *db = open_db();
    struct state_machine loaded;
    struct rng g;

    rng_init(&g, 5);
    state_machine_configure(&m, 3);
    state_machine_publish(&m, 2, "two", "http://10.0.0.2:2379");
    for (int i = 0; i < 500; i++) {
        random_command(&m, &g);
        if (i % 20 == 0) {
            ck_assert_int_eq(write_all(db), STATEDB_OK);
        }
    }
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    statedb_close(db);

    db = open_db();
    state_machine_init(&loaded, state_machine_fetch_statedb, db);
    ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
    same(&m, &loaded);
    for (int64_t r = 1; r <= state_machine_revision(&m); r += 7) {
        same_pairs(&m, &loaded, r);
    }
    ck_assert_ptr_null(statedb_fetch_error(db, STATEDB_FOR_READS));
    /* The loaded state continues as if it had never stopped. */
    for (int i = 0; i < 50; i++) {
        struct rng fork = g;

        random_command(&m, &g);
        random_command(&loaded, &fork);
        same(&m, &loaded);
    }
    state_machine_release(&loaded);
    statedb_close(db);
}

TEST(old_values_are_fetched_once_they_are_persisted)
{
    struct statedb *db = open_db();
    struct state_machine live;
    struct rng g;

    state_machine_init(&live, state_machine_fetch_statedb, db);
    rng_init(&g, 6);
    for (int i = 0; i < 200; i++) {
        struct rng fork = g;
        struct changeset *c;

        random_command(&m, &g);
        random_command(&live, &fork);
        if (i % 10 == 9) {
            c = applier_take_changes(live.applier);
            ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
            applier_persisted(live.applier, changeset_index(c));
            ck_assert(!applier_work(live.applier, SIZE_MAX));
            changeset_free(c);
        }
        same_pairs(
            &m, &live,
            1 + (int64_t)rng_below(&g, (uint64_t)state_machine_revision(&m)));
    }
    ck_assert_ptr_null(statedb_fetch_error(db, STATEDB_FOR_READS));
    state_machine_release(&live);
    statedb_close(db);
}

TEST(several_changesets_go_in_one_write)
{
    struct statedb *db = open_db();
    struct changeset *c[3];
    struct state_machine loaded;

    for (size_t i = 0; i < 3; i++) {
        state_machine_put(&m, "a", i == 0 ? "x" : "y", 0);
        c[i] = applier_take_changes(m.applier);
        ck_assert_uint_eq(changeset_index(c[i]), i + 1);
    }
    ck_assert_int_eq(statedb_write(db, c, 3), STATEDB_OK);
    ck_assert_int_eq(statedb_write(db, c, 0), STATEDB_OK);
    for (size_t i = 0; i < 3; i++) {
        changeset_free(c[i]);
    }
    state_machine_init(&loaded, nullptr, nullptr);
    ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
    same(&m, &loaded);
    state_machine_release(&loaded);
    statedb_close(db);
}

/* Rows are inserted several at a time. */
TEST(any_number_of_revisions_goes_in_one_write)
{
    struct statedb *db = open_db();
    struct state_machine loaded;

    for (int n = 1; n <= 35; n++) {
        for (int i = 0; i < n; i++) {
            char key[16];

            snprintf(key, sizeof(key), "k/%d", i);
            state_machine_put(&m, key, i % 5 == 0 ? nullptr : key, 0);
        }
        if (n % 6 == 0) {
            state_machine_delete(&m, "k/2", "k/4");
        }
        ck_assert_int_eq(write_all(db), STATEDB_OK);
    }
    state_machine_init(&loaded, state_machine_fetch_statedb, db);
    ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
    same(&m, &loaded);
    for (int64_t r = 1; r <= state_machine_revision(&m); r += 7) {
        same_pairs(&m, &loaded, r);
    }
    state_machine_release(&loaded);
    statedb_close(db);
}

TEST(fetch_of_a_missing_value_reports_an_error)
{
    struct statedb *db = open_db();
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT;

    state_machine_put(&m, "a", "", 0);
    state_machine_delete(&m, "a", nullptr);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    ck_assert(state_machine_fetch_statedb(db, 2, 0, &m.arena, &pair));
    ck_assert_int_eq(pair.mod_revision, 2);
    ck_assert_uint_eq(pair.value.len, 0);
    ck_assert_ptr_null(statedb_fetch_error(db, STATEDB_FOR_READS));
    ck_assert(
        !state_machine_fetch_statedb(db, 3, 0, &m.arena, &pair)); /* a delete */
    ck_assert(!state_machine_fetch_statedb(db, 2, 1, &m.arena, &pair));
    ck_assert_ptr_nonnull(
        strstr(statedb_fetch_error(db, STATEDB_FOR_READS), "2.1"));
    statedb_close(db);
}

TEST(G3_the_wal_is_checkpointed_and_stays_bounded)
{
    struct statedb *db = open_db();
    char wal[320], *value = mem_alloc(100001, 1);
    struct stat st;
    off_t largest = 0;

    snprintf(wal, sizeof(wal), "%s-wal", path);
    memset(value, 'x', 100000);
    for (int i = 0; i < 250; i++) {
        state_machine_put(&m, "a", value, 0);
        if (i % 10 == 9) {
            ck_assert_int_eq(write_all(db), STATEDB_OK);
            ck_assert_int_eq(stat(wal, &st), 0);
            largest = st.st_size > largest ? st.st_size : largest;
        }
    }
    ck_assert_uint_gt(statedb_checkpointed_index(db), 150);
    ck_assert_uint_lt(statedb_checkpointed_index(db), 250);
    ck_assert_int_lt(largest, 12 * 1000 * 1000); /* of 25 MB */
    ck_assert_uint_gt(statedb_bytes(db), 20 * 1000 * 1000);
    free(value);
    statedb_close(db);
}

static void put_and_checkpoint(struct statedb *db)
{
    struct changeset *c;

    state_machine_put(&m, "a", "x", 0);
    c = applier_take_changes(m.applier);
    c->needs_checkpoint = true;
    ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
    changeset_free(c);
}

TEST(D9_short_wal_is_checkpointed_if_a_changeset_needs_that)
{
    struct statedb *db = open_db();

    put_and_checkpoint(db);
    ck_assert_uint_eq(statedb_checkpointed_index(db), applier_index(m.applier));
    statedb_close(db);
}

static void copy_as_after_a_crash(const char *suffix, const char *to)
{
    static char bytes[1 << 20];
    char *from_path = mem_printf("%s%s", path, suffix);
    char *to_path = mem_printf("%s%s", to, suffix);
    size_t size;

    ck_assert_int_eq(files_read(from_path, bytes, sizeof(bytes), &size), 0);
    ck_assert_uint_lt(size, sizeof(bytes));
    if (suffix[0] != '\0') {
        bytes[size - 1] ^= 1; /* in the last frame of the WAL */
    }
    ck_assert_int_eq(files_replace(to_path, bytes, size), 0);
    free(from_path);
    free(to_path);
}

TEST(F2_corruption_in_a_checkpointed_wal_does_not_change_the_file)
{
    char *copy = mem_printf("%s/crashed.db", suite_directory());
    struct statedb *db = open_db();
    struct applier *loaded = applier_new();

    state_machine_put(&m, "a", "x", 0);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    put_and_checkpoint(db);
    copy_as_after_a_crash("", copy);
    copy_as_after_a_crash("-wal", copy);
    statedb_close(db);
    snprintf(path, sizeof(path), "%s", copy);
    db = open_db();
    ck_assert_int_eq(statedb_load(db, loaded), STATEDB_OK);
    ck_assert_uint_eq(applier_index(loaded), applier_index(m.applier));
    applier_free(loaded);
    statedb_close(db);
    free(copy);
}

/* The disk fills up before the WAL is large enough to be reported for its size.
 * Without a reader (_i is 0), none must be reported. */
TEST(F7_reader_is_reported_when_a_small_wal_fills_the_disk, .runs = 2)
{
    static char value[100001];
    bool has_reader = _i == 1;
    const char *query = has_reader ? "BEGIN; SELECT * FROM state" : "";
    struct statedb *db;
    struct changeset *c;
    sqlite3 *other;

    memset(value, 'x', sizeof(value) - 1);
    ck_assert_int_eq(open_with(FAULTY_VFS, &db), STATEDB_OK);
    ck_assert_int_eq(statedb_set_wal_pages(db, 16), STATEDB_OK);
    ck_assert_int_eq(sqlite3_open(path, &other), SQLITE_OK);
    ck_assert_int_eq(sqlite3_exec(other, query, nullptr, nullptr, nullptr),
                     SQLITE_OK);
    state_machine_put(&m, "a", value, 0);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    ck_assert_uint_eq(statedb_pinned_wal_bytes(db), 0);

    state_machine_put(&m, "b", value, 0);
    c = applier_take_changes(m.applier);
    fault = (struct fault){
        .kinds = FAULT_WRITE, .always = true, .code = SQLITE_FULL};
    ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_FULL);
    ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_FULL); /* the retry */
    ck_assert_int_eq(statedb_pinned_wal_bytes(db) > 0, has_reader);

    fault = (struct fault){.after = -1};
    ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
    ck_assert_int_eq(statedb_pinned_wal_bytes(db) > 0, has_reader);

    sqlite3_close(other);
    state_machine_put(&m, "c", "x", 0);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    ck_assert_uint_eq(statedb_pinned_wal_bytes(db), 0);
    changeset_free(c);
    statedb_close(db);
}

static int sleep_in_real_time(sqlite3_vfs *vfs, int us)
{
    (void)vfs;
    usleep((useconds_t)us); /* the test clock does not replace this call */
    return us;
}

static int set_busy_timeout(sqlite3 *db, char **message, const void *api)
{
    (void)message;
    (void)api;
    return sqlite3_busy_timeout(db, INT_MAX);
}

/*
 * Call this before opening a database that several threads use. A reader that
 * races with a commit briefly takes the write lock of the WAL, so connections
 * need a busy handler, as in pawld. SQLite must sleep in real time, because the
 * test clock stands still while the other threads run.
 */
static void wait_for_locks_in_real_time(void)
{
    sqlite3_vfs_find(nullptr)->xSleep = sleep_in_real_time;
    ck_assert_int_eq(sqlite3_auto_extension((void (*)(void))set_busy_timeout),
                     SQLITE_OK);
}

static struct statedb *fetched_db;
static atomic_bool fetches_end;

static void *keep_fetching(void *who)
{
    struct arena arena;
    Mvccpb__KeyValue pair;

    arena_init(&arena);
    statedb_begin_fetches(fetched_db, *(enum statedb_fetcher *)who);
    while (!fetches_end) {
        ASSERT(statedb_fetch(fetched_db, *(enum statedb_fetcher *)who, 2, 0,
                             &arena, &pair));
        arena_reset(&arena);
    }
    statedb_end_fetches(fetched_db, *(enum statedb_fetcher *)who);
    arena_release(&arena);
    return nullptr;
}

/* The fetches overlap, so the WAL has a reader at almost any time. */
TEST(G3_the_wal_restarts_while_several_threads_fetch)
{
    static char value[100001];
    enum statedb_fetcher who[] = {0, 1, 2, 3};
    pthread_t threads[ARRAY_LENGTH(who)];
    char *wal = mem_printf("%s-wal", path);
    struct stat st;

    wait_for_locks_in_real_time();
    ck_assert_int_eq(
        statedb_open(path, nullptr, 1, 2, &fetched_db, error, sizeof(error)),
        STATEDB_OK);
    ck_assert_int_eq(statedb_set_wal_pages(fetched_db, 16), STATEDB_OK);
    memset(value, 'x', sizeof(value) - 1);
    for (int i = 0; i < 40; i++) {
        state_machine_put(&m, "a", value, 0);
        ck_assert_int_eq(write_all(fetched_db), STATEDB_OK);
        /* Check after each write, because an oversized WAL is truncated. */
        ck_assert_int_eq(stat(wal, &st), 0);
        ck_assert_int_lt(st.st_size, 1000000); /* of 5 MB */
        for (size_t k = 0; i == 0 && k < ARRAY_LENGTH(who); k++) {
            pthread_create(&threads[k], nullptr, keep_fetching, &who[k]);
        }
    }
    fetches_end = true;
    for (size_t k = 0; k < ARRAY_LENGTH(who); k++) {
        pthread_join(threads[k], nullptr);
    }
    free(wal);
    statedb_close(fetched_db);
}

TEST(G2_database_has_the_settings_that_durability_needs)
{
    struct statedb *db = open_db();
    sqlite3 *other;
    sqlite3_stmt *stmt;

    ck_assert_int_eq(sqlite3_open(path, &other), SQLITE_OK);
    sqlite3_prepare_v2(other, "PRAGMA journal_mode", -1, &stmt, nullptr);
    ck_assert_int_eq(sqlite3_step(stmt), SQLITE_ROW);
    ck_assert_str_eq((const char *)sqlite3_column_text(stmt, 0), "wal");
    sqlite3_finalize(stmt);
    sqlite3_close(other);
    /* Each write syncs the WAL at least once. */
    statedb_close(db);
    fault = (struct fault){.kinds = FAULT_SYNC, .after = -1};
    ck_assert_int_eq(open_with(FAULTY_VFS, &db), STATEDB_OK);
    for (int i = 0; i < 5; i++) {
        long before = fault.calls;

        state_machine_put(&m, "a", "x", 0);
        ck_assert_int_eq(write_all(db), STATEDB_OK);
        ck_assert_int_gt(fault.calls, before);
    }
    statedb_close(db);
}

/* Query the file as the sqlite3 shell would. */
static int64_t ask(const char *text)
{
    sqlite3 *db;
    sqlite3_stmt *stmt;
    int64_t answer;

    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    ck_assert_int_eq(sqlite3_prepare_v2(db, text, -1, &stmt, nullptr),
                     SQLITE_OK);
    ck_assert_int_eq(sqlite3_step(stmt), SQLITE_ROW);
    answer = sqlite3_column_int64(stmt, 0);
    sqlite3_finalize(stmt);
    sqlite3_close(db);
    return answer;
}

TEST(another_connection_can_read_the_open_database)
{
    struct statedb *db = open_db();

    state_machine_grant(&m, 5, 10);
    state_machine_put(&m, "a", nullptr, 5);
    state_machine_put(&m, "a", "x", 0);
    state_machine_delete(&m, "a", nullptr);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    ck_assert_int_eq(ask("PRAGMA application_id"), 0x7061776c);
    ck_assert_int_eq(ask("PRAGMA user_version"), 11);
    ck_assert_int_eq(ask("SELECT applied_index FROM state"), 4);
    ck_assert_int_eq(ask("SELECT revision FROM state"), 4);
    ck_assert_int_eq(ask("SELECT count(*) FROM revisions"), 3);
    ck_assert_int_eq(ask("SELECT lease FROM revisions WHERE mod_revision = 2"),
                     5);
    /* An empty value is stored as an empty blob, not as NULL. */
    ck_assert_int_eq(ask("SELECT value = x'' FROM revisions "
                         "WHERE mod_revision = 2"),
                     1);
    ck_assert_int_eq(ask("SELECT value IS NULL AND deleted FROM revisions "
                         "WHERE mod_revision = 4"),
                     1);
    statedb_close(db);
}

struct writing {
    struct statedb *db;
    struct changeset *changes[50];
    _Atomic int done;
};

static void *write_in_a_thread(void *context)
{
    struct writing *w = context;

    for (size_t i = 0; i < ARRAY_LENGTH(w->changes); i++) {
        /* The reader pauses after many fetches, and continues with this write.
         */
        (void)poll(nullptr, 0, 1);
        if (statedb_write(w->db, &w->changes[i], 1) != STATEDB_OK) {
            return nullptr;
        }
        atomic_fetch_add(&w->done, 1);
    }
    return w;
}

/* Fetch the newest row that is written. Returns true if it is the last one. */
static bool fetch_newest(struct writing *w)
{
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT;
    int done = atomic_load(&w->done);

    if (done > 0) {
        ck_assert(state_machine_fetch_statedb(w->db, 1 + done * 10, 0, &m.arena,
                                              &pair));
        ck_assert_uint_eq(pair.value.len, 50000);
        arena_reset(&m.arena);
    }
    ck_assert_uint_gt(statedb_bytes(w->db), 0);
    return done == (int)ARRAY_LENGTH(w->changes);
}

TEST(a_thread_fetches_while_the_state_thread_writes)
{
    struct writing w = {};
    char *value = mem_alloc(50001, 1);
    pthread_t thread;
    void *result;

    wait_for_locks_in_real_time();
    w.db = open_db();
    memset(value, 'x', 50000);
    for (size_t i = 0; i < ARRAY_LENGTH(w.changes); i++) {
        for (int k = 0; k < 10; k++) {
            state_machine_put(&m, "a", value, 0);
        }
        w.changes[i] = applier_take_changes(m.applier);
    }
    ck_assert_int_eq(pthread_create(&thread, nullptr, write_in_a_thread, &w),
                     0);
    wait_until(fetch_newest(&w), (void)0);
    ck_assert_int_eq(pthread_join(thread, &result), 0);
    ck_assert_ptr_nonnull(result);
    for (size_t i = 0; i < ARRAY_LENGTH(w.changes); i++) {
        changeset_free(w.changes[i]);
    }
    free(value);
    statedb_close(w.db);
}

TEST(users_and_roles_are_loaded)
{
    struct statedb *db = open_db();
    struct state_machine loaded;

    state_machine_add_user(&m, AUTH_ROOT, nullptr);
    state_machine_add_user(&m, "u", "a");
    state_machine_add_user(&m, "gone", "b");
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    state_machine_enable_auth(&m);
    state_machine_delete_user(&m, "gone");
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    state_machine_init(&loaded, nullptr, nullptr);
    ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
    same(&m, &loaded);
    ck_assert(auth_is_enabled(applier_auth(loaded.applier)));
    ck_assert_int_eq(auth_check(applier_auth(loaded.applier),
                                (struct auth_subject){"u", 100},
                                slice_of_text("a"), slice_of_text(""),
                                AUTH_WRITE),
                     ST_OK);
    state_machine_release(&loaded);
    statedb_close(db);
}

/* ---- whose file it is ---------------------------------------------------- */

TEST(another_members_file_is_rejected)
{
    struct statedb *db = open_db();

    statedb_close(db);
    ck_assert_int_eq(statedb_open(path, nullptr, CLUSTER, MEMBER + 1, &db,
                                  error, sizeof(error)),
                     STATEDB_CORRUPT);
    ck_assert_ptr_null(db);
    ck_assert_ptr_nonnull(strstr(error, "member 3"));
    ck_assert_int_eq(
        statedb_open(path, nullptr, CLUSTER + 1, MEMBER, &db, error, 300),
        STATEDB_MISMATCH);
    ck_assert_ptr_nonnull(strstr(error, "fedcba9876543211"));
    ck_assert_ptr_null(strchr(error, '\n'));
    db = open_db();
    statedb_close(db);
}

TEST(a_newer_schema_is_rejected)
{
    struct statedb *db = open_db();

    statedb_close(db);
    sql("PRAGMA user_version = 99");
    ck_assert_int_eq(open_with(nullptr, &db), STATEDB_VERSION);
    ck_assert_ptr_nonnull(strstr(error, "schema version 99"));
    sql("PRAGMA user_version = 11");
    db = open_db();
    statedb_close(db);
}

TEST(foreign_file_is_left_unchanged)
{
    struct statedb *db;
    FILE *f;

    sql("CREATE TABLE theirs (x)");
    ck_assert_int_eq(open_with(nullptr, &db), STATEDB_VERSION);
    ck_assert_ptr_nonnull(strstr(error, path));
    sql("INSERT INTO theirs VALUES (1); PRAGMA user_version = 5");
    ck_assert_int_eq(open_with(nullptr, &db), STATEDB_VERSION);
    ck_assert_ptr_nonnull(strstr(error, "not a pawl state database"));
    remove_files();
    f = fopen(path, "w");
    for (int i = 0; i < 1000; i++) {
        fprintf(f, "not a database\n");
    }
    fclose(f);
    ck_assert_int_eq(open_with(nullptr, &db), STATEDB_CORRUPT);
    ck_assert_ptr_null(db);
    snprintf(path, sizeof(path), "%s/no/such/state.db", suite_directory());
    ck_assert_int_eq(open_with(nullptr, &db), STATEDB_IO);
    ck_assert_ptr_nonnull(strstr(error, "no/such"));
}

TEST(F4_F11_changed_lost_or_added_row_is_detected)
{
    static const char *const corruption[] = {
        "DELETE FROM leases",
        "DELETE FROM revisions WHERE mod_revision = 2",
        "UPDATE state SET revision = 2",
        "DELETE FROM state",
        "UPDATE revisions SET key = x'' WHERE mod_revision = 2",
        "UPDATE leases SET ttl = 999999999999",
        "UPDATE leases SET ttl = ttl + 1",
        "UPDATE leases SET granted_index = granted_index + 1",
        "UPDATE lease_times SET ms = ms + 1 WHERE id = 1",
        "DELETE FROM lease_times WHERE id = 0",
        "DELETE FROM auth WHERE kind = 1",
        "DELETE FROM guards",
        "UPDATE guards SET lock = x'6d'",
        "DELETE FROM alarms",
        "UPDATE alarms SET type = 2",
        "UPDATE auth SET record = x'' WHERE kind = 2",
        "UPDATE auth SET name = 'root' WHERE kind = 3",
        "UPDATE revisions SET value = x'00' WHERE mod_revision = 4",
        "UPDATE revisions SET version = version + 1 WHERE mod_revision = 4",
        "UPDATE revisions SET checksum = checksum + 1 WHERE mod_revision = 2",
        "UPDATE revisions SET checksum = 0 WHERE mod_revision = 2",
        "DELETE FROM revisions WHERE mod_revision = 4",
        ("INSERT INTO revisions SELECT 5, sub, deleted, create_revision,"
         " version, lease, key, value, 0, NULL, NULL, NULL, NULL FROM revisions"
         " WHERE mod_revision = 4; UPDATE state SET revision = 5"),
        "UPDATE state SET applied_index = applied_index + 1",
        "UPDATE state SET digest = '0000000000000001'",
        "UPDATE checks SET rows = rows + 1",
        "DELETE FROM checks",
        "DELETE FROM raft",
        "UPDATE raft SET configuration = x''",
        "UPDATE raft SET configuration = CAST(configuration || x'00' AS BLOB)",
        "UPDATE raft SET installed_index = 3",
        "UPDATE state SET member_id = '0000000000000004'",
        "UPDATE state SET cluster_id = 'fedcba9876543211'",
    };

    for (size_t i = 0; i < ARRAY_LENGTH(corruption); i++) {
        struct statedb *db = open_db();
        struct state_machine loaded;

        state_machine_release(&m);
        state_machine_init(&m, nullptr, nullptr);
        state_machine_configure(&m, 3);
        state_machine_grant(&m, 1, 10);
        state_machine_put(&m, "a", "", 0);
        state_machine_delete(&m, "a", nullptr);
        state_machine_put(&m, "b", "", 1);
        state_machine_checkpoint(&m, 5, 1, 7);
        state_machine_guard(&m, "g/", "l");
        set_alarm(1, true);
        state_machine_add_user(&m, "u", "a");
        ck_assert_int_eq(write_all(db), STATEDB_OK);
        statedb_close(db);
        sql(corruption[i]);
        state_machine_init(&loaded, nullptr, nullptr);
        if (open_with(nullptr, &db) == STATEDB_OK) {
            ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_CORRUPT);
            ck_assert_ptr_nonnull(strstr(statedb_error(db), path));
            statedb_close(db);
        } else {
            ck_assert_ptr_nonnull(strstr(error, path));
            ck_assert_ptr_null(strstr(error, "check --data-dir"));
        }
        state_machine_release(&loaded);
        remove_files();
    }
}

/*
 * This corruption must not look like a foreign or an unowned file. The start
 * would then be rejected permanently, instead of setting the file aside.
 */
TEST(F2_corruption_is_not_taken_for_another_members_file)
{
    static const char *const corruption[] = {
        "UPDATE state SET cluster_id = '', member_id = ''",
        "UPDATE state SET member_id = '000000000000000q'",
        "UPDATE state SET cluster_id = '00000000000000000'",
        "UPDATE state SET member_id = '0000000000000009', applied_index = 7",
    };
    struct statedb *db;

    for (size_t i = 0; i < ARRAY_LENGTH(corruption); i++) {
        statedb_close(open_db());
        sql(corruption[i]);
        ck_assert_int_eq(open_with(nullptr, &db), STATEDB_CORRUPT);
        remove_files();
    }
}

TEST(F2_file_header_with_a_later_sqlite_format_counts_as_corruption)
{
    struct statedb *db;
    FILE *f;

    for (int at = 18; at < 20; at++) {
        statedb_close(open_db());
        f = fopen(path, "r+");
        ck_assert_int_eq(fseek(f, at, SEEK_SET), 0);
        ck_assert_int_eq(fputc(2 | 8, f), 2 | 8);
        fclose(f);
        ck_assert_int_eq(open_with(nullptr, &db), STATEDB_CORRUPT);
        remove_files();
    }
}

TEST(F2_F10_a_read_that_fails_is_not_taken_for_corruption)
{
    struct statedb *db = open_db();
    enum statedb_status st = STATEDB_IO;

    state_machine_put(&m, "a", "", 0);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    statedb_close(db);
    for (long n = 0; st != STATEDB_OK; n++) {
        fault = (struct fault){
            .kinds = FAULT_READ, .after = n, .code = SQLITE_IOERR_READ};
        st = open_with(FAULTY_VFS, &db);
        ck_assert_int_ne(st, STATEDB_CORRUPT);
        ck_assert_int_lt(n, 1000);
    }
    ck_assert_int_gt(fault.calls, 2);
    statedb_close(db);
}

/* ---- crashes and faults -------------------------------------------------- */

#define BATCHES 6

/* Digests of the machine after each batch. */
static struct {
    raft_index index;
    uint64_t digest;
} past[BATCHES + 1];

/*
 * Make BATCHES writes through the faulty VFS. Returns how many were reported as
 * done, or -1 if the file could not be opened.
 */
static int write_batches(void)
{
    struct statedb *db;
    struct rng g;
    int done = 0;

    rng_init(&g, 7);
    state_machine_release(&m);
    state_machine_init(&m, nullptr, nullptr);
    if (open_with(FAULTY_VFS, &db) != STATEDB_OK) {
        ck_assert_uint_gt(strlen(error), strlen(path));
        return -1;
    }
    for (int batch = 1; batch <= BATCHES; batch++) {
        enum statedb_status st = STATEDB_OK;

        for (int i = 0; i < 10; i++) {
            random_command(&m, &g);
        }
        past[batch].index = applier_index(m.applier);
        past[batch].digest = applier_digest(m.applier);
        if (done == batch - 1) {
            st = write_all(db);
            ck_assert(st == STATEDB_OK || strlen(statedb_error(db)) > 0);
            done += st == STATEDB_OK;
        }
    }
    statedb_close(db);
    return done;
}

/*
 * A start must find whole batches only, including all that were reported as
 * done, and an applied index that matches the data.
 */
static void check_recovery(int done)
{
    struct statedb *db = open_db();
    struct state_machine loaded;
    int found = 0;

    state_machine_init(&loaded, state_machine_fetch_statedb, db);
    ck_assert_msg(statedb_load(db, loaded.applier) == STATEDB_OK, "%s",
                  statedb_error(db));
    while (found <= BATCHES &&
           past[found].index != applier_index(loaded.applier)) {
        found++;
    }
    ck_assert_int_le(found, BATCHES);
    ck_assert_int_ge(found, done < 0 ? 0 : done);
    ck_assert_uint_eq(applier_digest(loaded.applier), past[found].digest);
    /* Replay the missing batches, as the log would. */
    if (found == BATCHES) {
        same(&m, &loaded);
        same_pairs(&m, &loaded, state_machine_revision(&m) / 2);
    }
    state_machine_release(&loaded);
    statedb_close(db);
}

static void try_fault(struct fault f)
{
    for (f.after = 0;; f.after++) {
        int done;

        remove_files();
        fault = f;
        done = write_batches();
        if (fault.failed == 0) {
            ck_assert_int_eq(done, BATCHES);
            check_recovery(done);
            break;
        }
        fault = (struct fault){.after = -1};
        check_recovery(done);
    }
    ck_assert_int_gt(f.after, 0); /* there was something to fail */
}

TEST(G5_kill_at_any_write_leaves_data_and_index_consistent)
{
    /* From the n-th write on, none gets to the disk: the process is gone. */
    try_fault((struct fault){.kinds = FAULT_WRITE | FAULT_SYNC,
                             .always = true,
                             .code = SQLITE_IOERR_WRITE});
}

TEST(G7_every_failing_call_is_reported_or_harmless, .tags = "search")
{
    static const struct fault faults[] = {
        {.kinds = FAULT_WRITE, .code = SQLITE_FULL},
        {.kinds = FAULT_WRITE, .code = SQLITE_IOERR_WRITE},
        {.kinds = FAULT_SYNC, .code = SQLITE_IOERR_FSYNC},
        {.kinds = FAULT_READ, .code = SQLITE_IOERR_READ},
        {.kinds = FAULT_READ, .code = SQLITE_CORRUPT},
        {.kinds = FAULT_READ | FAULT_WRITE, .code = SQLITE_IOERR_NOMEM},
        {.kinds = FAULT_LOCK, .code = SQLITE_IOERR_LOCK},
        {.kinds = FAULT_LOCK, .code = SQLITE_BUSY}, /* waited for */
        {.kinds = FAULT_MAP, .code = SQLITE_IOERR_SHMMAP},
        {.kinds = FAULT_MAP, .code = SQLITE_NOMEM},
        {.kinds = FAULT_OPEN, .code = SQLITE_CANTOPEN},
    };

    for (size_t i = 0; i < ARRAY_LENGTH(faults); i++) {
        try_fault(faults[i]);
    }
}

/*
 * The n-th call of that kind finds no space. The file is as before, and a retry
 * succeeds. Returns false if there is no n-th call.
 */
static bool try_full(unsigned kind, long n, int code, const char *value)
{
    struct statedb *db;
    struct changeset *c;
    struct state_machine loaded;
    enum statedb_status st;
    bool failed;

    remove_files();
    fault = (struct fault){.after = -1};
    state_machine_release(&m);
    state_machine_init(&m, nullptr, nullptr);
    ck_assert_int_eq(open_with(FAULTY_VFS, &db), STATEDB_OK);
    state_machine_grant(&m, 1, 10);
    state_machine_put(&m, "a", "before", 1);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    state_machine_put(&m, "a", value, 0);
    state_machine_revoke(&m, 1, 0);
    c = applier_take_changes(m.applier);
    fault = (struct fault){.kinds = kind, .after = n, .code = code};
    st = statedb_write(db, &c, 1);
    failed = fault.failed > 0;
    fault = (struct fault){.after = -1};
    ck_assert_int_eq(st, failed ? STATEDB_FULL : STATEDB_OK);
    if (failed) {
        ck_assert_ptr_nonnull(strstr(statedb_error(db), path));
        ck_assert_ptr_nonnull(strstr(statedb_error(db), "disk is full"));
        ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
    }
    changeset_free(c);
    state_machine_put(&m, "b", "after", 0);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    statedb_close(db);
    db = open_db();
    state_machine_init(&loaded, state_machine_fetch_statedb, db);
    ck_assert_msg(statedb_load(db, loaded.applier) == STATEDB_OK, "%s",
                  statedb_error(db));
    same(&m, &loaded);
    state_machine_release(&loaded);
    statedb_close(db);
    return failed;
}

TEST(F7_a_full_disk_rejects_a_write_that_can_be_retried)
{
    char *value = mem_alloc(68000001, 1);
    long n = 0;

    memset(value, 'x', 100000);
    while (try_full(FAULT_WRITE, n, SQLITE_FULL, value)) {
        n++;
    }
    ck_assert_int_gt(n, 2 * 100000 / STATEDB_PAGE_BYTES);
    /* The disk fills in the middle of a write that does not fit in memory. */
    memset(value, 'x', 20000000);
    for (n = 10; n < 2000; n *= 3) {
        ck_assert(try_full(FAULT_WRITE, n, SQLITE_FULL, value));
    }
    /* The index of the WAL grows after about 4,000 pages. */
    memset(value, 'x', 68000000);
    ck_assert(try_full(FAULT_MAP, 0, SQLITE_IOERR_SHMSIZE, value));
    free(value);
}

/* F7: if the process ends after the rejected write, the file is unchanged. */
TEST(F7_write_rejected_by_a_full_disk_is_not_in_the_file)
{
    bool failed = true;

    for (long after = 0; failed; after++) {
        struct statedb *db;
        raft_index index;

        remove_files();
        fault = (struct fault){.after = -1};
        state_machine_release(&m);
        state_machine_init(&m, nullptr, nullptr);
        ck_assert_int_eq(open_with(FAULTY_VFS, &db), STATEDB_OK);
        state_machine_put(&m, "a", "before", 0);
        ck_assert_int_eq(write_all(db), STATEDB_OK);
        index = applier_index(m.applier);
        state_machine_put(&m, "a", "after", 0);
        fault = (struct fault){.kinds = FAULT_WRITE,
                               .after = after,
                               .always = true,
                               .code = SQLITE_FULL};
        failed = write_all(db) == STATEDB_FULL;
        statedb_close(db);
        fault = (struct fault){.after = -1};
        if (failed) {
            struct state_machine loaded;

            db = open_db();
            state_machine_init(&loaded, nullptr, nullptr);
            ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
            ck_assert_uint_eq(applier_index(loaded.applier), index);
            state_machine_release(&loaded);
            statedb_close(db);
        }
        ck_assert_int_lt(after, 100);
    }
}

/* F7: the WAL keeps its frames, and the next write is tried all the same. */
TEST(F7_a_checkpoint_that_finds_no_space_is_made_later)
{
    char *value = mem_alloc(12000001, 1);
    struct stat st;
    long calls = 0;

    memset(value, 'x', 12000000);
    for (int round = 0; round < 2; round++) {
        struct statedb *db;

        remove_files();
        state_machine_release(&m);
        state_machine_init(&m, nullptr, nullptr);
        fault = (struct fault){.after = -1};
        ck_assert_int_eq(open_with(FAULTY_VFS, &db), STATEDB_OK);
        state_machine_put(&m, "a", value, 0);
        fault = (struct fault){.kinds = FAULT_WRITE,
                               .after = round == 0 ? -1 : calls - 1,
                               .code = SQLITE_FULL};
        ck_assert_int_eq(write_all(db), STATEDB_OK);
        calls = fault.calls;
        ck_assert_int_eq(fault.failed, round);
        fault = (struct fault){.after = -1};
        state_machine_put(&m, "b", "x", 0);
        ck_assert_int_eq(write_all(db), STATEDB_OK); /* moves it all */
        ck_assert_int_eq(stat(path, &st), 0);
        ck_assert_int_gt(st.st_size, 12000000);
        statedb_close(db);
    }
    free(value);
}

TEST(G7_a_failed_checkpoint_is_a_failed_write)
{
    static const enum fault_kind kinds[] = {FAULT_WRITE, FAULT_SYNC};
    char *value = mem_alloc(12000001, 1);

    memset(value, 'x', 12000000);
    for (size_t i = 0; i < ARRAY_LENGTH(kinds); i++) {
        long calls = -1;

        /* First to count the calls, then to fail the last one. */
        for (int round = 0; round < 2; round++) {
            struct statedb *db;

            remove_files();
            fault = (struct fault){.after = -1};
            ck_assert_int_eq(open_with(FAULTY_VFS, &db), STATEDB_OK);
            state_machine_put(&m, "a", value, 0);
            fault = (struct fault){.kinds = kinds[i],
                                   .after = calls < 0 ? -1 : calls - 1,
                                   .code = SQLITE_IOERR};
            ck_assert_int_eq(write_all(db),
                             round == 0 ? STATEDB_OK : STATEDB_IO);
            calls = fault.calls;
            fault = (struct fault){.after = -1};
            if (round == 1) {
                ck_assert_ptr_nonnull(
                    strstr(statedb_error(db), "cannot checkpoint"));
            }
            statedb_close(db);
        }
    }
    free(value);
}

/* The sum follows rows that go. */
TEST(checksum_stays_correct_when_rows_are_deleted)
{
    struct statedb *db = open_db();
    struct state_machine loaded;

    for (int i = 1; i < 6; i++) {
        state_machine_grant(&m, i, 10);
        state_machine_put(&m, "a", "x", i);
        ck_assert_int_eq(write_all(db), STATEDB_OK);
        state_machine_revoke(&m, i, 0);
    }
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    statedb_close(db);
    db = open_db();
    state_machine_init(&loaded, nullptr, nullptr);
    ck_assert_msg(statedb_load(db, loaded.applier) == STATEDB_OK, "%s",
                  statedb_error(db));
    same(&m, &loaded);
    state_machine_release(&loaded);
    statedb_close(db);
}

/* F2: a value of the past is read when it is asked for, long after the load. */
TEST(F2_corrupt_old_value_is_not_served)
{
    struct statedb *db = open_db();
    struct arena arena;
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;

    state_machine_put(&m, "a", "old", 0);
    state_machine_put(&m, "a", "new", 0);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    arena_init(&arena);
    ck_assert(state_machine_fetch_statedb(db, 2, 0, &arena, &kv));
    sql("UPDATE revisions SET value = x'00' WHERE mod_revision = 2");
    ck_assert(!state_machine_fetch_statedb(db, 2, 0, &arena, &kv));
    ck_assert_ptr_nonnull(
        strstr(statedb_fetch_error(db, STATEDB_FOR_READS), "checksum"));
    arena_release(&arena);
    statedb_close(db);
}

/* Otherwise a new member would wait until all writes stop. */
TEST(copy_finishes_even_if_writes_outpace_its_steps)
{
    static char value[40000];
    struct statedb *db = open_db();
    struct statedb_copy *copy;
    char name[340];
    bool done = false;

    memset(value, 'x', sizeof value - 1);
    for (int i = 0; i < 100; i++) {
        state_machine_put(&m, "a", value, 0);
    }
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    snprintf(name, sizeof name, "%s.copy", path);
    copy = statedb_copy_begin(db, name, error, sizeof error);
    ck_assert_msg(copy != nullptr, "%s", error);
    for (int i = 0; !done; i++) {
        ck_assert_int_lt(i, 200);
        state_machine_put(&m, "a", value, 0);
        ck_assert_int_eq(write_all(db), STATEDB_OK);
        ck_assert_msg(statedb_copy_step(copy, 8, &done, error, sizeof error),
                      "%s", error);
    }
    statedb_copy_end(copy);
    unlink(name);
    statedb_close(db);
}

/*
 * Other work waits for a step of the scrub, so a step ends after a large value.
 */
TEST(a_scrub_reads_little_at_a_time)
{
    static char large[3 << 19];
    struct statedb *db = open_db();

    memset(large, 'x', sizeof large - 1);
    state_machine_put(&m, "a", large, 0);
    state_machine_put(&m, "a", "x", 0);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    sql("UPDATE revisions SET value = x'00' WHERE mod_revision = 3");
    ck_assert_int_eq(statedb_scrub(db, 7), STATEDB_OK);
    ck_assert_int_eq(statedb_scrub(db, 7), STATEDB_CORRUPT);
    statedb_close(db);
}

TEST(F2_scrub_finds_a_corrupt_row)
{
    struct statedb *db = open_db();
    enum statedb_status st = STATEDB_OK;

    ck_assert_int_eq(statedb_scrub(db, 7), STATEDB_OK); /* empty */
    for (int i = 0; i < 50; i++) {
        state_machine_put(&m, "a", "x", 0);
    }
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    for (int i = 0; i < 20; i++) {
        ck_assert_int_eq(statedb_scrub(db, 7), STATEDB_OK);
    }
    sql("UPDATE revisions SET value = x'00' WHERE mod_revision = 30");
    for (int i = 0; i < 9 && st == STATEDB_OK; i++) {
        st = statedb_scrub(db, 7);
    }
    ck_assert_int_eq(st, STATEDB_CORRUPT);
    ck_assert_ptr_nonnull(strstr(statedb_error(db), "revision 30.0"));
    statedb_close(db);
}

TEST(F2_scrub_returns_to_old_rows_although_writes_are_faster)
{
    struct statedb *db = open_db();

    for (int step = 0; step < 3; step++) {
        for (int i = 0; i < 20; i++) {
            state_machine_put(&m, "a", "x", 0);
        }
        ck_assert_int_eq(write_all(db), STATEDB_OK);
        ck_assert_uint_eq(statedb_scrubbed_ms(db), 0);
        ck_assert_int_eq(statedb_scrub(db, 7), STATEDB_OK);
    }
    ck_assert_uint_ne(statedb_scrubbed_ms(db), 0);
    sql("UPDATE revisions SET value = x'00' WHERE mod_revision = 2");
    ck_assert_int_eq(statedb_scrub(db, 7), STATEDB_CORRUPT);
    statedb_close(db);
}

TEST(scrub_of_many_rows_ends_within_43200_steps, .tags = "slow")
{
    struct statedb *db = open_db();
    int n = 0;

    for (int i = 0; i < 45000; i++) {
        state_machine_put(&m, "a", "x", 0);
    }
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    while (statedb_scrubbed_ms(db) == 0 && statedb_scrub(db, 1) == STATEDB_OK) {
        n++;
    }
    ck_assert_uint_ne(statedb_scrubbed_ms(db), 0);
    ck_assert_int_le(n, 43200);
    statedb_close(db);
}

/* ---- large values -------------------------------------------------------- */

/* No two parts of the value are equal. */
static void put_large(const char *key, size_t size)
{
    char *value = mem_alloc(size + 1, 1);

    for (size_t i = 0; i < size; i++) {
        value[i] = (char)(1 + (i + size) % 251);
    }
    ck_assert_int_eq(state_machine_put(&m, key, value, 0), ST_OK);
    free(value);
}

TEST(values_of_any_size_are_loaded_fetched_and_shown)
{
    static const size_t sizes[] = {0,    512,  513,  652,  653,  4056,
                                   4057, 4575, 4576, 8148, 8149, 100000};
    struct statedb *db = open_db();
    struct state_machine loaded;
    int64_t bytes = 0;

    for (size_t i = 0; i < 3 * ARRAY_LENGTH(sizes); i++) {
        char key[] = {(char)('a' + i % 8), '\0'};

        put_large(key, sizes[i % ARRAY_LENGTH(sizes)]);
        bytes += (int64_t)sizes[i % ARRAY_LENGTH(sizes)];
    }
    state_machine_delete(&m, "d", nullptr);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    state_machine_init(&loaded, state_machine_fetch_statedb, db);
    ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
    for (int64_t revision = 1; revision <= state_machine_revision(&m);
         revision++) {
        same_pairs(&m, &loaded, revision);
    }
    ck_assert_int_eq(
        ask("SELECT sum(length(whole_value)) FROM revisions_with_values"),
        bytes);
    state_machine_release(&loaded);
    statedb_close(db);
}

/* Most revisions of the first keys are
 * replaced, so the parts of the live values have gaps. */
TEST(many_large_values_are_loaded_between_replaced_ones)
{
    struct statedb *db = open_db();
    struct state_machine loaded;

    for (size_t i = 0; i < 600; i++) {
        char key[16];

        snprintf(key, sizeof(key), "k%zu", i % 3 == 0 ? i % 7 : i);
        put_large(key, i % 3 == 0 ? 600 + i : 60000 + i);
    }
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    put_large("stays in the WAL", 600);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    state_machine_init(&loaded, state_machine_fetch_statedb, db);
    ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
    same_pairs(&m, &loaded, state_machine_revision(&m));
    /* No read transaction is left, or this could not empty the WAL. */
    ck_assert_int_eq(ask("PRAGMA wal_checkpoint(TRUNCATE)"), 0);
    state_machine_release(&loaded);
    statedb_close(db);
}

/* Sizes just above a fraction of a page waste most if each is one row. */
TEST(file_is_not_much_larger_than_its_data)
{
    static const size_t sizes[] = {256,  512,  513,   2048,  2400,
                                   5500, 8200, 24000, 100000};
    struct statedb *db = open_db();

    ck_assert_uint_eq(statedb_data_bytes(db), 0);
    for (size_t i = 0; i < ARRAY_LENGTH(sizes); i++) {
        uint64_t before = statedb_data_bytes(db), data = 0;

        for (; data < 1000000; data += 16 + sizes[i]) {
            put_large("key of 16 bytes.", sizes[i]);
        }
        ck_assert_int_eq(write_all(db), STATEDB_OK);
        ck_assert_msg(statedb_data_bytes(db) - before <= data * 131 / 100,
                      "values of %zu bytes", sizes[i]);
    }
    statedb_close(db);
}

TEST(long_value_is_stored_in_parts_of_limited_size)
{
    enum { PART = 65956 };
    static const size_t sizes[] = {PART - 1, PART, PART + 1, 100000};
    struct statedb *db = open_db();
    struct state_machine loaded;

    for (size_t i = 0; i < ARRAY_LENGTH(sizes); i++) {
        put_large((char[]){(char)('a' + i), '\0'}, sizes[i]);
    }
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    ck_assert_int_eq(ask("SELECT max(length(bytes)) FROM value_parts"), PART);
    state_machine_init(&loaded, state_machine_fetch_statedb, db);
    ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
    same_pairs(&m, &loaded, state_machine_revision(&m));
    state_machine_release(&loaded);
    statedb_close(db);
}

TEST(compaction_removes_the_parts_of_old_values_only)
{
    struct statedb *db = open_db();

    put_large("a", 6000);
    put_large("b", 7000);
    put_large("a", 8000);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    ck_assert_int_eq(state_machine_compact(&m, 4), ST_OK);
    while (applier_work(m.applier, 100)) {
    }
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    ck_assert_int_eq(ask("SELECT sum(length(bytes)) FROM value_parts"), 15000);
    ck_assert_int_eq(statedb_scrub(db, 7), STATEDB_OK);
    statedb_close(db);
}

TEST(F2_compaction_of_a_corrupt_row_keeps_the_parts_of_other_values)
{
    struct statedb *db = open_db();

    put_large("a", 1500);
    put_large("a", 1501);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    sql("UPDATE revisions SET last_part = 6 WHERE mod_revision = 2");
    ck_assert_int_eq(state_machine_compact(&m, 3), ST_OK);
    while (applier_work(m.applier, 100)) {
    }
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    ck_assert_int_eq(ask("SELECT count(*) FROM revisions"), 1);
    ck_assert_int_eq(statedb_scrub(db, 7), STATEDB_OK);
    statedb_close(db);
}

/* Parts 1 to 3 have the old value of a key, 4 to 6 its newest one. */
static const struct {
    const char *sql;
    bool is_of_old_value, is_found_at_start;
} large_value_corruptions[] = {
    {"UPDATE value_parts SET bytes = zeroblob(652) WHERE id = 2", true, false},
    {"DELETE FROM value_parts WHERE id = 3", true, false},
    {"UPDATE revisions SET version = 9 WHERE mod_revision = 2", true, true},
    {"UPDATE revisions SET value_size = 600 WHERE mod_revision = 2", true,
     true},
    {"UPDATE revisions SET last_part = 6 WHERE mod_revision = 2", true, true},
    {"UPDATE revisions SET first_part = NULL WHERE mod_revision = 2", true,
     true},
    {"UPDATE value_parts SET bytes = zeroblob(652) WHERE id = 5", false, false},
    {"DELETE FROM value_parts WHERE id > 3", false, false},
    {"UPDATE value_parts SET id = 7 WHERE id = 6", false, false},
};

TEST(F2_corrupt_large_value_is_found_before_it_is_used)
{
    char *copy = mem_printf("%s.new", path);

    for (size_t i = 0; i < ARRAY_LENGTH(large_value_corruptions); i++) {
        Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT;
        struct statedb *db = open_db();

        put_large("a", 1500);
        put_large("a", 1501);
        ck_assert_int_eq(write_all(db), STATEDB_OK);
        sql(large_value_corruptions[i].sql);
        state_machine_release(&m);
        state_machine_init(&m, nullptr, nullptr);
        ck_assert_int_eq(statedb_load(db, m.applier),
                         large_value_corruptions[i].is_found_at_start
                             ? STATEDB_CORRUPT
                             : STATEDB_OK);
        ck_assert_int_eq(
            statedb_fetch(db, STATEDB_FOR_READS, 2, 0, &m.arena, &pair),
            !large_value_corruptions[i].is_of_old_value);
        ck_assert_int_eq(
            statedb_fetch(db, STATEDB_FOR_ENTRIES, 3, 0, &m.arena, &pair),
            large_value_corruptions[i].is_of_old_value);
        ck_assert_int_eq(statedb_scrub(db, 7), STATEDB_CORRUPT);
        ck_assert_int_eq(statedb_rewrite(db, copy), STATEDB_CORRUPT);
        statedb_close(db);
        remove_files();
        state_machine_release(&m);
        state_machine_init(&m, nullptr, nullptr);
    }
    free(copy);
}

static enum statedb_status write_rows(struct statedb *db)
{
    for (int i = 0; i < 500; i++) {
        put_large("a", 50);
    }
    return write_all(db);
}

/* SQLite uses the corrupt page number when the writes split the root page. */
TEST(F2_corrupt_page_number_is_not_taken_for_a_full_disk)
{
    struct statedb *db = open_db();
    enum statedb_status st = write_rows(db);

    ck_assert_int_eq(st, STATEDB_OK);
    statedb_close(db);
    btree_corrupt_child(path, "revisions");
    db = open_db();
    for (int i = 0; st == STATEDB_OK && i < 1000; i++) {
        st = write_rows(db);
    }
    ck_assert_msg(st == STATEDB_CORRUPT, "%s", statedb_error(db));
    statedb_close(db);
}

/* ---- failures ------------------------------------------------------------ */

/* The duplicate row is written alone, and as the first of many. */
TEST(G7_duplicate_row_is_rejected)
{
    struct statedb *db = open_db();
    struct state_machine loaded;

    for (int n = 1; n <= 40; n += 39) {
        struct changeset *c;

        for (int i = 0; i < n; i++) {
            state_machine_put(&m, "a", "x", 0);
        }
        c = applier_take_changes(m.applier);
        ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
        ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_CORRUPT);
        changeset_free(c);
    }
    state_machine_init(&loaded, nullptr, nullptr);
    ck_assert_int_eq(statedb_load(db, loaded.applier), STATEDB_OK);
    same(&m, &loaded);
    state_machine_release(&loaded);
    statedb_close(db);
}

TEST(G7_failed_read_is_not_treated_as_an_empty_table)
{
    struct statedb *db = open_db();
    bool failed = true;

    for (int i = 0; i < 300; i++) {
        char key[16], value[600] = {};

        snprintf(key, sizeof(key), "k%d", i);
        memset(value, 'x', i % 2 == 0 ? 500 : 599); /* short and long */
        state_machine_put(&m, key, value, 0);
    }
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    statedb_close(db);
    for (long after = 0; failed; after++) {
        struct state_machine loaded;
        enum statedb_status st;

        fault = (struct fault){.after = -1};
        ck_assert_int_eq(open_with(FAULTY_VFS, &db), STATEDB_OK);
        state_machine_init(&loaded, state_machine_fetch_statedb, db);
        fault = (struct fault){
            .kinds = FAULT_READ, .after = after, .code = SQLITE_IOERR_READ};
        st = statedb_load(db, loaded.applier);
        failed = fault.failed > 0;
        if (failed) {
            ck_assert_int_eq(st, STATEDB_IO);
            ck_assert_ptr_nonnull(strstr(statedb_error(db), "cannot load"));
        } else {
            ck_assert_int_eq(st, STATEDB_OK);
            ck_assert_int_gt(after, 10);
            fault = (struct fault){.after = -1};
            same(&m, &loaded);
        }
        state_machine_release(&loaded);
        statedb_close(db);
    }
}

TEST(G7_failed_fetch_reports_its_error)
{
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT;
    struct statedb *db;

    ck_assert_int_eq(open_with(FAULTY_VFS, &db), STATEDB_OK);
    state_machine_put(&m, "a", "x", 0);
    ck_assert_int_eq(write_all(db), STATEDB_OK);
    fault = (struct fault){
        .kinds = FAULT_READ, .code = SQLITE_IOERR_READ, .always = true};
    ck_assert(!state_machine_fetch_statedb(db, 2, 0, &m.arena, &pair));
    ck_assert_ptr_nonnull(
        strstr(statedb_fetch_error(db, STATEDB_FOR_READS), "disk I/O error"));
    fault = (struct fault){.after = -1};
    ck_assert(state_machine_fetch_statedb(db, 2, 0, &m.arena,
                                          &pair)); /* no lock is left */
    statedb_close(db);
}

TEST(G7_failed_write_returns_the_matching_status)
{
    static const struct {
        unsigned kinds;
        int code;
        enum statedb_status st;
    } rows[] = {
        {FAULT_WRITE, SQLITE_FULL, STATEDB_FULL},
        {FAULT_WRITE, SQLITE_IOERR_WRITE, STATEDB_IO},
        {FAULT_SYNC, SQLITE_IOERR_FSYNC, STATEDB_IO},
    };

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        struct statedb *db;

        remove_files();
        fault = (struct fault){.after = -1};
        ck_assert_int_eq(open_with(FAULTY_VFS, &db), STATEDB_OK);
        state_machine_put(&m, "a", "x", 0);
        fault = (struct fault){
            .kinds = rows[i].kinds, .code = rows[i].code, .always = true};
        ck_assert_int_eq(write_all(db), rows[i].st);
        ck_assert_ptr_nonnull(strstr(statedb_error(db), path));
        ck_assert_ptr_null(strchr(statedb_error(db), '\n'));
        statedb_close(db);
    }
}

TEST(dump_reads_values_whose_parts_are_not_in_order)
{
    static const uint8_t value[600];
    struct statedb *db = open_db();
    struct changeset *c = changeset_new(), state;
    struct changeset_row row = {.kind = CHANGESET_KV,
                                .kv.value = {value, sizeof(value)}};
    struct statedb_dump *dump;
    bool done = false;

    row.kv.key = slice_of_text("k");
    c->revision = 3;
    for (row.kv.mod_revision = 3; row.kv.mod_revision > 1;
         row.kv.mod_revision--) {
        (void)changeset_append(c, &row, 0);
    }
    ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
    changeset_free(c);
    statedb_close(db);
    ck_assert_int_eq(statedb_dump_open(path, true, &dump, &state), STATEDB_OK);
    while (!done) {
        ck_assert_int_eq(statedb_dump_next(dump, &row, &done), STATEDB_OK);
    }
    statedb_dump_close(dump);
}

int main(void)
{
    return suite_run(setup, teardown);
}
