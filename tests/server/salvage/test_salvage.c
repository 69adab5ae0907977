/*
 * test_salvage.c - corruption in the files of all members (F2). A backup has
 * exactly the data of the model at the reported entry, except for the keys that
 * the report names. Without a backup, the intact keys are exported.
 *
 * The members have applied different numbers of entries, and their files have
 * different part ids. The last writes are only in the logs. SEED and TRIALS in
 * the environment choose the random corruption.
 */
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <json-c/json.h>
#include <linux/magic.h>
#include <openssl/evp.h>
#include <sqlite3.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>
#include <xxhash.h>

#include "proto/base/array.h"
#include "raft/store/store.h"
#include "server/backup/rebuild.h"
#include "server/base/files.h"
#include "server/log/metadata.h"
#include "server/salvage/pages.h"
#include "server/salvage/salvage.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"

#define CLUSTER 0xc
#define REVISIONS_MAX 512
#define SESSION 7
#define LEASES_MAX 20
#define FRAME_BYTES (24 + PAGE_BYTES)
#define LONG_KEY                                                               \
    "a-key-whose-name-is-longer-than-the-sixty-four-bytes-of-most-log-lines"
#define TEXT(...) arena_printf(&model.arena, __VA_ARGS__)

static struct state_machine model; /* has applied all entries */
static struct raft_entry *entries;
static size_t n_entries;
static struct kv_change *puts_made; /* each version that a key has had */
static size_t n_puts;
static raft_index session_index;
static raft_term abstain_term; /* for write_log() */
static unsigned seed = 1;
static char output[1 << 18]; /* the log of the last salvage */
static char error[512];

/* Call this once in an expression: compilers order several calls differently,
 * and a seed must give the same files everywhere. */
static unsigned below(size_t n)
{
    return (unsigned)((size_t)rand_r(&seed) % n);
}

/* ---- files --------------------------------------------------------------- */

static size_t size_of(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 ? (size_t)st.st_size : 0;
}

/* The caller releases the result. */
static struct buffer load(const char *path)
{
    struct buffer b = {};

    buffer_reserve(&b, size_of(path) + 1);
    (void)files_read(path, (char *)b.data, b.capacity, &b.size);
    return b;
}

static void overwrite(const char *path, size_t at, const void *data, size_t n)
{
    int fd = open(path, O_WRONLY | O_CREAT, 0600);

    ck_assert_int_eq(pwrite(fd, data, n, (off_t)at), (ssize_t)n);
    close(fd);
}

static void copy_file(const char *from, const char *to)
{
    struct buffer b = load(from);

    files_remove_unsynced(to);
    if (files_exist(from)) {
        overwrite(to, 0, b.data, b.size);
    }
    buffer_release(&b);
}

static void copy_directory(const char *from, const char *to)
{
    static const char *const names[] = {"state.db", "state.db-wal", "raft.db",
                                        "raft.db-wal", "metadata"};

    (void)mkdir(to, 0700); /* it may exist */
    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        copy_file(TEXT("%s/%s", from, names[i]), TEXT("%s/%s", to, names[i]));
    }
}

/* Returns the first column of the last row, or else 0. */
static int64_t sql(const char *path, const char *text)
{
    sqlite3_stmt *q;
    sqlite3 *db;
    int64_t result = 0;
    int is_kept = strstr(path, "raft.db") != nullptr;

    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, is_kept, nullptr);
    ck_assert_msg(sqlite3_prepare_v2(db, text, -1, &q, nullptr) == SQLITE_OK,
                  "%s", sqlite3_errmsg(db));
    while (sqlite3_step(q) == SQLITE_ROW) {
        result = sqlite3_column_int64(q, 0);
    }
    ck_assert(sqlite3_column_count(q) > 0 || sqlite3_total_changes(db) > 0);
    ck_assert_int_eq(sqlite3_finalize(q), SQLITE_OK);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
    return result;
}

/* ---- the writes ---------------------------------------------------------- */

static void record(const struct raft_entry *e)
{
    struct raft_entry copy = *e;

    copy.data = arena_copy(&model.arena, e->data, e->size);
    copy.checksum = raft_entry_checksum(
        n_entries > 0 ? entries[n_entries - 1].checksum : 0, e);
    ARRAY_APPEND(entries, n_entries, copy);
}

static enum status run(Pawl__Command__V1__Command *c)
{
    c->user = AUTH_ROOT;
    c->auth_revision = auth_revision(applier_auth(model.applier));
    c->time = 1000 + (uint32_t)n_entries / 3;
    c->uptime_added = n_entries % 3 == 0;
    return state_machine_command(&model, c);
}

/* Each put uses the session, so the slots differ between any two members. */
static enum status run_put(const char *key, Pawl__Command__V1__Command *c)
{
    Pawl__Command__V1__Sequence s = PAWL__COMMAND__V1__SEQUENCE__INIT;
    enum status st;

    s.lease = SESSION;
    s.granted_index = session_index;
    s.number = (int64_t)n_entries;
    c->sequence = &s;
    c->put->key = text_bytes(key);
    st = run(c);
    if (st == ST_OK) {
        struct kv_change now = state_machine_get(&model, key);

        now.key = arena_copy_slice(&model.arena, now.key);
        now.value = arena_copy_slice(&model.arena, now.value);
        ARRAY_APPEND(puts_made, n_puts, now);
    }
    return st;
}

static void put(const char *key, size_t size, int64_t lease)
{
    uint8_t *value = arena_alloc(&model.arena, size);

    for (size_t i = 0; i < size; i++) {
        value[i] = (uint8_t)below(256);
    }
    ck_assert_int_eq(
        run_put(key, PUT_COMMAND(.value = {size, value}, .lease = lease)),
        ST_OK);
}

static void toggle_user(const char *name)
{
    const struct auth *auth = applier_auth(model.applier);

    if (auth_find_user(auth, name) != nullptr) {
        state_machine_delete_user(&model, name);
    } else if (auth_find_role(auth, name) == nullptr) {
        state_machine_add_user(&model, name, TEXT("%0300d", 1));
    }
}

/* Guards and leases are added, or else removed. */
static void write_randomly(int n)
{
    static const size_t sizes[] = {5, 100, 400, 400, 2000, 9000};

    for (; n > 0; n--) {
        unsigned key_number = below(60);
        /* A key of 1,200 bytes needs an overflow page. */
        const char *key = TEXT("k%0*u", below(40) == 0 ? 1200 : 2, key_number);
        ProtobufCBinaryData prefix = text_bytes(TEXT("g%u/", below(6)));
        int64_t lease = SESSION + 1 + below(LEASES_MAX - SESSION - 1);
        unsigned choice = below(100);

        if (choice < 12) {
            (void)run(DELETE_COMMAND(.key = text_bytes(key)));
        } else if (choice < 14) {
            (void)run(
                DELETE_COMMAND(.key = text_bytes(key),
                               .range_end = text_bytes(TEXT("%.2s~", key))));
        } else if (choice < 22) {
            toggle_user(TEXT("u%u", below(20)));
        } else if (choice < 26) {
            (void)run(GUARD_COMMAND(.prefix = prefix,
                                    .lock = text_bytes(below(3) ? "l" : "")));
        } else if (choice < 32 &&
                   lease_exists(applier_leases(model.applier), lease)) {
            (void)run(REVOKE_COMMAND(.id = lease));
        } else if (choice < 32) {
            (void)run(GRANT_COMMAND(.id = lease, .ttl = 60));
            put(key, 5, lease);
        } else {
            put(key, sizes[below(ARRAY_LENGTH(sizes))], 0);
        }
    }
}

/* The pages of these keys become free, and keep their rows. */
static void write_and_remove_keys(void)
{
    for (unsigned i = 0; i < 100; i++) {
        put(TEXT("gone%u", i), 400, 0);
    }
    (void)run(DELETE_COMMAND(.key = text_bytes("gone"),
                             .range_end = text_bytes("gonf")));
    for (unsigned i = 0; i < 45; i++) {
        put("after", 1, 0);
        if (i == 20) {
            (void)run(
                COMPACT_COMMAND(.revision = state_machine_revision(&model)));
        }
    }
}

static void write_history(size_t n_members, bool has_free_pages, bool retains)
{
    state_machine_configure(&model, n_members);
    state_machine_add_user(&model, AUTH_ROOT, nullptr);
    state_machine_add_user(&model, "alice", "k1");
    state_machine_enable_auth(&model);
    (void)run(GUARD_COMMAND(.prefix = text_bytes("guarded/"),
                            .lock = text_bytes("lock")));
    (void)run(GRANT_COMMAND(.id = SESSION, .ttl = 60, .is_session = true));
    session_index = n_entries;
    put("leased", 1, SESSION);
    for (int i = 0; retains && i < 4; i++) {
        (void)run(RETENTION_COMMAND(ADD, .prefix = text_bytes("a/")));
        (void)run(RETENTION_COMMAND(ADD, .prefix = text_bytes("b/")));
        put("a/k", 1000, 0); /* the revisions 3, 5, 7 and 9 */
        put("b/k", 1000, 0);
    }
    if (retains) {
        (void)run(RETENTION_COMMAND(COMPACT, .prefix = text_bytes("b/"),
                                    .revision = 6));
    }
    put("large", 30000, 0);
    write_randomly(150);
    (void)run(COMPACT_COMMAND(.revision = state_machine_revision(&model) - 10));
    for (int version = 1; version <= 2; version++) {
        put("short", 50, 0);
        put(LONG_KEY, 1000, 0);
    }
    put("replaced", 1000, 0);
    put("stays", 1000, 0);
    write_randomly(80);
    if (has_free_pages) {
        write_and_remove_keys();
    }
    /* The state of member 1 ends here, with an alarm. The outcomes of the next
     * entries depend on that state. */
    (void)run(ALARM_COMMAND(NOSPACE, true, .memberid = 1));
    ck_assert_int_ne(run_put("refused", PUT_COMMAND(.lease = 0)), ST_OK);
    (void)run(ALARM_COMMAND(NOSPACE, false, .memberid = 1));
    ck_assert_int_ne(run_put("guarded/k", PUT_COMMAND(.lease = 0)), ST_OK);
    put("replaced", 1000, 0);
    ck_assert_int_eq(run_put("stays", PUT_COMMAND(.ignore_value = true)),
                     ST_OK);
    state_machine_delete_user(&model, "alice");
    put("last", 5, 0);
}
#define ONLY_IN_LOG 7 /* the number of entries after that alarm */

/* ---- the cluster --------------------------------------------------------- */

struct shape {
    size_t n_members;
    size_t lag;       /* each member has applied this many entries fewer */
    bool has_crashed; /* state.db has a WAL, and the last write has no marker */
    bool has_whole_log, has_free_pages;
    bool retains; /* the prefixes a/ and b/ are retained */
};

static void write_state(raft_id id, size_t applied, bool has_crashed)
{
    const char *path = TEXT("%d/state.db", (int)id);
    struct applier *a = applier_new();
    struct statedb *db;
    struct apply_result out;
    struct changeset *c;

    files_remove_unsynced(path);
    ck_assert_int_eq(
        statedb_open(path, nullptr, CLUSTER, id, &db, error, sizeof(error)),
        STATEDB_OK);
    ck_assert_int_eq(statedb_set_wal_pages(db, 100), STATEDB_OK);
    (void)sql(path, TEXT("INSERT INTO value_parts VALUES (%d, zeroblob(%d))",
                         7 * (int)id, 2000 * (int)id));
    for (size_t i = 0; i < applied; i++) {
        applier_apply(a, &entries[i], &model.arena, &out);
        if (i % 20 == 0 || i + 1 == applied) {
            /* Member 3 has not removed its compacted rows yet. */
            (void)applier_work(a, id == 3 ? 0 : 1000);
            if (i + 1 == applied) { /* a checkpoint would empty the WAL */
                ck_assert_int_eq(statedb_set_wal_pages(db, 200), STATEDB_OK);
            }
            c = applier_take_changes(a);
            ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
            applier_persisted(a, c->index);
            changeset_free(c);
        }
    }
    copy_directory(TEXT("%d", (int)id), "crashed");
    statedb_close(db);
    if (has_crashed) {
        copy_directory("crashed", TEXT("%d", (int)id));
    }
    applier_free(a);
}

/* The entries after the compacted ones are written four at a time. */
static void write_log(raft_id id, const struct raft_entry *all,
                      size_t compacted, size_t last, bool has_marker)
{
    const char *path = TEXT("%d/raft.db", (int)id);
    const struct raft_store_options o = {.path = path,
                                         .cluster_id = CLUSTER,
                                         .member_id = id,
                                         .create = true,
                                         .wal_pages = 40};
    struct raft_store_content log = {
        .hard_state = {.term = all[last - 1].term, .commit = compacted},
        .abstain_term = abstain_term,
        .first_prev_index = compacted,
        .first_prev_term = compacted > 0 ? all[compacted - 1].term : 0,
        .first_prev_checksum = compacted > 0 ? all[compacted - 1].checksum : 0};
    struct raft_store *store;

    files_remove_unsynced(path);
    files_remove_unsynced(TEXT("%s-wal", path));
    ck_assert(raft_configuration_decode(&log.configuration, all[0].data,
                                        all[0].size));
    ck_assert_int_eq(raft_store_open(&o, &store, error, sizeof(error)), 0);
    ck_assert_int_eq(raft_store_fill(store, &log), RAFT_STORE_OK);
    for (size_t i = compacted; i < last; i += 4) {
        const struct raft_store_batch b = {.entries = all + i,
                                           .n_entries = MIN(4, last - i)};

        ck_assert_int_eq(raft_store_write(store, &b, 1), RAFT_STORE_OK);
    }
    ck_assert(!has_marker || raft_store_write_marker(store) == RAFT_STORE_OK);
    raft_store_close(store);
    raft_configuration_release(&log.configuration);
    ck_assert_int_eq(
        metadata_write(TEXT("%d", (int)id),
                       &(struct metadata){CLUSTER, id, log.hard_state.term, 0}),
        0);
}

/* The directory of a member has its id as name. In a cluster, the log of
 * member 1 lacks the last five entries. */
static void make_cluster(struct shape s)
{
    ck_assert_int_eq(chdir(suite_directory()), 0);
    state_machine_init(&model, nullptr, nullptr);
    model.before_entry = record;
    n_entries = n_puts = 0;
    write_history(s.n_members, s.has_free_pages, s.retains);
    for (raft_id id = 1; id <= s.n_members; id++) {
        ck_assert_int_eq(files_make_directory(TEXT("%d", (int)id)), 0);
        write_state(id, n_entries - ONLY_IN_LOG - s.lag * (id - 1),
                    s.has_crashed);
        write_log(id, entries, s.has_whole_log ? 0 : n_entries - 35,
                  n_entries - (id == 1 && s.n_members > 1 ? 5 : 0),
                  !s.has_crashed);
        copy_directory(TEXT("%d", (int)id), TEXT("intact%d", (int)id));
    }
}

static const struct shape one = {.n_members = 1}, three = {3, .lag = 10};

static void undo_corruption(size_t n_members)
{
    for (size_t id = 1; id <= n_members; id++) {
        copy_directory(TEXT("intact%zu", id), TEXT("%zu", id));
    }
}

static void teardown(void)
{
    state_machine_release(&model);
    suite_cleanup();
}

/* ---- the salvage, and its oracle ----------------------------------------- */

static bool logged(const char *text)
{
    return strstr(output, text) != nullptr;
}

#define REQUIRE(claim, what)                                                   \
    do {                                                                       \
        if (!(claim)) {                                                        \
            fputs(output, stderr);                                             \
            ck_abort_msg("%.80s: not %s", what, #claim);                       \
        }                                                                      \
    } while (0)

static uint64_t hash_of_sources(void)
{
    static const char *const names[] = {"state.db", "state.db-wal", "raft.db",
                                        "raft.db-wal", "state.db-shm"};
    uint64_t hash = 0;

    for (size_t i = 0; i < 3 * ARRAY_LENGTH(names); i++) {
        const char *path = TEXT("%zu/%s", 1 + i % 3, names[i / 3]);
        struct buffer b = load(path);

        hash = XXH3_64bits_withSeed(b.data, b.size, hash + files_exist(path));
        buffer_release(&b);
    }
    return hash;
}

/* A backup is restored with its history, so that the history is checked too. */
static void salvage_and_restore(const char *members, bool accepts_loss)
{
    const struct options restore = {.restore_from = "out/" SALVAGE_BACKUP,
                                    .cluster_id = 1,
                                    .member_id = 1,
                                    .keeps_revisions = true};
    char *sources[4];
    const struct salvage_options o = {sources, strlen(members), "out",
                                      accepts_loss};
    enum salvage_status st;

    for (size_t i = 0; i < o.n_sources; i++) {
        sources[i] = TEXT("%c", members[i]);
    }
    dup2(creat("output", 0600), STDOUT_FILENO);
    dup2(STDOUT_FILENO, STDERR_FILENO);
    setvbuf(stdout, nullptr, _IOLBF, 0);
    st = salvage_run(&o);
    fflush(stdout);
    if (st == SALVAGE_OK) {
        (void)rebuild_state(&restore, "new.db");
    }
    _exit((int)st);
}

/* Each character of members is the name of a source. */
static enum salvage_status salvage(const char *members, bool accepts_loss)
{
    uint64_t hash = hash_of_sources();
    size_t size;
    int status;
    pid_t pid;

    files_remove_unsynced("new.db");
    files_remove_unsynced("out/" SALVAGE_BACKUP);
    files_remove_unsynced("out/" SALVAGE_KEYS);
    fflush(stdout);
    pid = fork();
    if (pid == 0) {
        salvage_and_restore(members, accepts_loss);
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_int_eq(files_read("output", output, sizeof(output) - 1, &size),
                     0);
    output[size] = '\0';
    REQUIRE(WIFEXITED(status), "the salvage");
    status = WEXITSTATUS(status);
    REQUIRE(hash_of_sources() == hash, "the sources");
    REQUIRE(files_exist("out/" SALVAGE_BACKUP) == (status == SALVAGE_OK),
            "the backup");
    REQUIRE(files_exist("out/" SALVAGE_KEYS) == (status == SALVAGE_UNVERIFIED),
            "the keys");
    return (enum salvage_status)status;
}

static const char *text_of(struct slice s)
{
    return TEXT("%.*s", (int)s.size, (const char *)s.data);
}

static bool is_named(struct slice key)
{
    return logged(TEXT("lost: the key \"%s\"\n", text_of(key)));
}

/* The number in the report that follows this text. */
static size_t reported(const char *text)
{
    REQUIRE(logged(text), text);
    return strtoul(strstr(output, text) + strlen(text), nullptr, 10);
}

/* The caller frees the result. */
static struct applier *model_at(size_t index)
{
    struct applier *a = applier_new();
    struct apply_result out;

    ck_assert_uint_le(index, n_entries);
    for (size_t i = 0; i < index; i++) {
        applier_apply(a, &entries[i], &model.arena, &out);
    }
    return a;
}

static void compare_users(const struct auth *want, const struct auth *got)
{
    for (unsigned i = 0; i < 22; i++) {
        const char *name = i == 20   ? "alice"
                           : i == 21 ? "root"
                                     : TEXT("u%u", i);
        const struct auth_user *u = auth_find_user(want, name);
        const struct auth_user *v = auth_find_user(got, name);
        const struct auth_role *r = auth_find_role(want, name);
        const struct auth_role *s = auth_find_role(got, name);

        REQUIRE((u == nullptr) == (v == nullptr) &&
                    (r == nullptr) == (s == nullptr),
                name);
        REQUIRE(u == nullptr || u->n_roles == v->n_roles, name);
        REQUIRE(r == nullptr || r->n_permissions == s->n_permissions, name);
    }
    REQUIRE(auth_is_enabled(got) == auth_is_enabled(want), "authentication");
    REQUIRE(auth_is_enabled(got) == logged("Authentication is on"), "the text");
}

static void compare_guards_and_leases(struct applier *want, struct applier *got)
{
    for (unsigned i = 0; i < 7; i++) {
        struct slice p = slice_of_text(i == 6 ? "guarded/" : TEXT("g%u/", i));

        REQUIRE((guards_find_overlap(applier_guards(want), p) == nullptr) ==
                    (guards_find_overlap(applier_guards(got), p) == nullptr),
                text_of(p));
    }
    for (int64_t id = SESSION; id < LEASES_MAX; id++) {
        REQUIRE(lease_exists(applier_leases(want), id) ==
                    lease_exists(applier_leases(got), id),
                "a lease");
    }
}

struct comparison {
    struct state_machine got;
    size_t n_equal, n_named;
};

static bool compare_key(void *context, const struct kv_change *want)
{
    struct comparison *c = context;
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;

    ck_assert_int_eq(
        state_machine_range(&c->got, &RANGE_REQUEST(.key = bytes_of(want->key)),
                            &rs),
        ST_OK);
    if (is_named(want->key)) {
        REQUIRE(rs.n_kvs == 0, text_of(want->key));
        c->n_named++;
        return true;
    }
    REQUIRE(rs.n_kvs == 1 && rs.kvs[0]->mod_revision == want->mod_revision &&
                rs.kvs[0]->lease == want->lease &&
                slice_equal(slice_of(rs.kvs[0]->value), want->value),
            text_of(want->key));
    c->n_equal++;
    return true;
}

/* Fails if the report is untrue. Returns the number of dropped keys. */
static size_t check_backup(void)
{
    size_t index = reported("Verified the state at applied index ");
    struct applier *want = model_at(index);
    struct comparison c = {};
    struct statedb *db;

    REQUIRE(index == n_entries || logged("lost: any later writes"), "the end");
    REQUIRE((int64_t)reported("and revision ") == kv_revision(applier_kv(want)),
            "the revision");
    REQUIRE(sql("new.db", "SELECT count(*) FROM revisions_with_values WHERE "
                          "whole_value = zeroblob(513)") == 0,
            "a placeholder");
    ck_assert_int_eq(
        statedb_open("new.db", nullptr, 1, 1, &db, error, sizeof(error)),
        STATEDB_OK);
    state_machine_init(&c.got, state_machine_fetch_statedb, db);
    ck_assert_int_eq(statedb_load(db, c.got.applier), STATEDB_OK);
    kv_each(applier_kv(want), compare_key, &c);
    REQUIRE(kv_count(state_machine_kv(&c.got)) == c.n_equal, "a deleted key");
    REQUIRE((c.n_named > 0) == logged("lost: the key"), "a named key");
    REQUIRE(logged("No current data was lost") != logged("lost: "), "the loss");
    compare_users(applier_auth(want), applier_auth(c.got.applier));
    compare_guards_and_leases(want, c.got.applier);
    state_machine_release(&c.got);
    statedb_close(db);
    applier_free(want);
    return c.n_named;
}

/* Does the item of an export have this text or base64 in the field? */
static bool has_field(struct json_object *item, const char *name,
                      struct slice want)
{
    struct json_object *text = json_object_object_get(item, name);
    struct json_object *base64 =
        json_object_object_get(item, TEXT("%s_base64", name));
    uint8_t *encoded;

    if (text != nullptr) {
        return slice_is(want, json_object_get_string(text));
    }
    encoded = arena_alloc(&model.arena, 2 * want.size + 5);
    EVP_EncodeBlock(encoded, want.data, (int)want.size);
    return strcmp((char *)encoded, json_object_get_string(base64)) == 0;
}

/* Each exported key must have a value that it really had. The result tells for
 * each revision whether the value of its put is exported. */
static const bool *check_keys(void)
{
    struct json_object *items = json_object_from_file("out/" SALVAGE_KEYS);
    bool *is_exported = arena_alloc(&model.arena, REVISIONS_MAX);

    ck_assert(json_object_is_type(items, json_type_array));
    REQUIRE(json_object_array_length(items) == reported("Wrote "), "the count");
    REQUIRE(logged("missing or outdated"), "the warning");
    for (size_t i = 0; i < json_object_array_length(items); i++) {
        struct json_object *item = json_object_array_get_idx(items, i);
        bool is_real = false;

        for (const struct kv_change *p = puts_made; p < puts_made + n_puts;
             p++) {
            if (has_field(item, "key", p->key) &&
                has_field(item, "value", p->value)) {
                REQUIRE(p->lease == 0 && !is_named(p->key), text_of(p->key));
                is_real = is_exported[p->mod_revision] = true;
            }
        }
        REQUIRE(is_real, json_object_to_json_string(item));
    }
    json_object_put(items);
    return is_exported;
}

static void assert_complete(const char *members)
{
    REQUIRE(salvage(members, false) == SALVAGE_OK, members);
    ck_assert_uint_eq(check_backup(), 0);
}

/* Returns as check_backup(). */
static size_t assert_loss(const char *members, const char *line)
{
    REQUIRE(salvage(members, false) == SALVAGE_NEEDS_CONFIRMATION, line);
    REQUIRE(logged(line), line);
    REQUIRE(salvage(members, true) == SALVAGE_OK && logged(line), line);
    return check_backup();
}

/* The backup must be the model after exactly this entry. */
static void assert_ends_at(const char *members, raft_index index)
{
    ck_assert_uint_eq(assert_loss(members, "lost: any later writes"), 0);
    REQUIRE(reported("Verified the state at applied index ") == index,
            "the entry");
}

/* Returns the number of keys of member 1 that the export lacks, or has in
 * another version. */
static size_t assert_unproven(const char *members)
{
    struct applier *a = model_at(n_entries - ONLY_IN_LOG);
    const bool *is_exported;
    struct kv_change now;
    size_t n_missing = 0;

    REQUIRE(salvage(members, true) == SALVAGE_UNVERIFIED, members);
    is_exported = check_keys();
    for (const struct kv_change *p = puts_made; p < puts_made + n_puts; p++) {
        n_missing += p->lease == 0 && kv_get(applier_kv(a), p->key, &now) &&
                     now.mod_revision == p->mod_revision &&
                     !is_exported[p->mod_revision];
    }
    applier_free(a);
    return n_missing;
}

/* ---- corrupt rows -------------------------------------------------------- */

#define ROW(key, version)                                                      \
    " WHERE key = CAST('" key "' AS BLOB) AND version = " #version
#define CORRUPT_SMALL "UPDATE revisions SET value = x'00'"
#define CORRUPT_LARGE(row)                                                     \
    "UPDATE value_parts SET bytes = x'00' WHERE id = (SELECT first_part FROM " \
    "revisions" row ")"

/* The outcome is that for a single member. */
static const struct {
    const char *sql;
    enum { COMPLETE, LOSS, UNPROVEN } outcome;
    size_t n_keys_lost;
    const char *line;
} corruptions[] = {
    {CORRUPT_LARGE(ROW(LONG_KEY, 1)), COMPLETE, 0, ""},
    {CORRUPT_LARGE(ROW("replaced", 1)), COMPLETE, 0, ""},
    {"UPDATE state SET member_id = 'none'", COMPLETE, 0, ""},
    {CORRUPT_LARGE(ROW(LONG_KEY, 2)), LOSS, 1, "the key \"" LONG_KEY "\"\n"},
    {CORRUPT_LARGE(ROW("stays", 1)), LOSS, 1, "lost: any later writes"},
    {CORRUPT_SMALL ROW("short", 1), UNPROVEN, 0, ""},
    {CORRUPT_SMALL ROW("short", 2), UNPROVEN, 1, ""},
    {"UPDATE revisions SET checksum = 0" ROW(LONG_KEY, 2), UNPROVEN, 1,
     "the key \"" LONG_KEY "\"\n"},
    {"DELETE FROM revisions" ROW("short", 2), UNPROVEN, 1, ""},
    {"DELETE FROM revisions WHERE deleted", UNPROVEN, 0, ""},
    {"UPDATE state SET revision = revision + 1", UNPROVEN, 0, ""},
    {"UPDATE guards SET lock = x'0000'", UNPROVEN, 0, ""},
    {"DELETE FROM alarms", UNPROVEN, 0, ""},
    {"DELETE FROM checks", UNPROVEN, 0, ""},
    {"UPDATE auth SET record = x'00' WHERE kind = 1", UNPROVEN, 0, ""},
    {"DELETE FROM auth", UNPROVEN, 0, ""},
};

TEST(F2_single_member_gets_a_backup_only_with_a_proof,
     .runs = ARRAY_LENGTH(corruptions))
{
    size_t n_lost = 0;

    make_cluster(one);
    (void)sql("1/state.db", corruptions[_i].sql);
    if (corruptions[_i].outcome == COMPLETE) {
        assert_complete("1");
    } else if (corruptions[_i].outcome == LOSS) {
        n_lost = assert_loss("1", corruptions[_i].line);
    } else {
        n_lost = assert_unproven("1");
    }
    ck_assert_uint_eq(n_lost, corruptions[_i].n_keys_lost);
    REQUIRE(logged(corruptions[_i].line), corruptions[_i].line);
}

TEST(F2_row_comes_from_another_member)
{
    make_cluster((struct shape){3, .lag = 0});
    for (size_t i = 0; i < ARRAY_LENGTH(corruptions); i++) {
        bool is_of_checks =
            strstr(corruptions[i].sql, "FROM checks") != nullptr;

        undo_corruption(3);
        write_log(1, entries, n_entries - 35, n_entries, true);
        (void)sql("1/state.db", corruptions[i].sql);
        /* Member 3 cannot prove its rows alone either. */
        (void)sql("3/state.db",
                  is_of_checks ? "DELETE FROM members" : "DELETE FROM checks");
        assert_complete("13");
    }
}

/* Only member 1 has applied the put, and member 2 gets it from the log. */
TEST(F2_lost_value_comes_from_the_log)
{
    make_cluster(three);
    write_state(1, n_entries, false);
    write_log(1, entries, n_entries - 35, n_entries, true);
    (void)sql("1/state.db", CORRUPT_LARGE(ROW("replaced", 2)));
    assert_complete("123");
}

/* An entry may depend on the mode of a lock, which is in its value. */
TEST(F2_lost_value_of_a_lock_stops_the_replay)
{
    make_cluster(one);
    put("job/7", 1000, SESSION);
    write_state(1, n_entries, false);
    put("later", 1, 0);
    write_log(1, entries, n_entries - 35, n_entries, true);
    (void)sql("1/state.db", CORRUPT_LARGE(ROW("job/7", 1)));
    ck_assert_uint_eq(assert_loss("1", "lost: any later writes"), 1);
}

/* The old file is intact, but the log does not reach back to it. It has keys
 * that were deleted since. In each run, only one thing shows that: the position
 * of the new file, its revisions, or the start of the log. */
TEST(F2_old_file_does_not_replace_a_newer_one, .runs = 3)
{
    make_cluster(one);
    write_state(1, n_entries - 60, false);
    copy_file("1/state.db", "1/state.db.corrupt-1");
    undo_corruption(1);
    if (_i == 2) {
        files_remove_unsynced("1/state.db");
    } else {
        (void)sql("1/state.db",
                  _i == 0 ? "DELETE FROM revisions" : "DELETE FROM checks");
        files_remove_unsynced("1/raft.db");
    }
    (void)assert_unproven("1");
}

/* ---- corrupt pages ------------------------------------------------------- */

static void overwrite_randomly(const char *path, size_t at, size_t size)
{
    uint8_t bytes[PAGE_BYTES] = {};

    for (size_t i = size > 8 && below(2) == 0 ? size : 0; i < size; i++) {
        bytes[i] = (uint8_t)below(256); /* half of all sectors are zeros */
    }
    overwrite(path, at, bytes, size);
}

static void flip_bit(const char *path, size_t at, unsigned bit)
{
    struct buffer b = load(path);

    b.data[at] ^= (uint8_t)(1 << bit);
    overwrite(path, at, b.data + at, 1);
    buffer_release(&b);
}

static size_t root_of(const char *table)
{
    return (size_t)sql(
        "intact1/state.db",
        TEXT("SELECT rootpage FROM sqlite_schema WHERE name = '%s'", table));
}

static void lose_page(size_t member, size_t page)
{
    overwrite_randomly(TEXT("%zu/state.db", member), (page - 1) * PAGE_BYTES,
                       PAGE_BYTES);
}

/* Page 1 has the header and the schema, and page 2 the pointer map. The rows of
 * the interior pages of value_parts are only pointers. */
TEST(F2_corruption_outside_the_rows_loses_nothing, .runs = 3)
{
    make_cluster((struct shape){1, .has_free_pages = true});
    lose_page(1, _i < 2 ? (size_t)_i + 1 : root_of("value_parts"));
    assert_complete("1");
}

/* The first sector of a page has the offsets of its cells. */
TEST(F2_rows_are_found_without_their_offsets)
{
    make_cluster(one);
    overwrite_randomly("1/state.db", (root_of("members") - 1) * PAGE_BYTES,
                       512);
    overwrite_randomly("1/state.db", (root_of("alarms") - 1) * PAGE_BYTES, 512);
    overwrite_randomly("1/state.db", (root_of("checks") - 1) * PAGE_BYTES, 512);
    assert_complete("1");
}

/* The last part of an old value gets the id of the next part, which belongs to
 * the current value. The id ends five bytes before the part. */
TEST(F2_part_with_a_wrong_id_hides_no_other_value)
{
    const struct kv_change *old = nullptr;
    struct buffer b;
    uint8_t *at;

    make_cluster(one);
    for (size_t i = 0; old == nullptr; i++) {
        old = slice_is(puts_made[i].key, LONG_KEY) ? &puts_made[i] : nullptr;
    }
    b = load("1/state.db");
    for (at = b.data; (at = memmem(at, (size_t)(b.data + b.size - at),
                                   old->value.data + 652, 16)) != nullptr;
         at++) {
        at[-5]++;
    }
    overwrite("1/state.db", 0, b.data, b.size);
    buffer_release(&b);
    assert_complete("1");
}

/* SQLite's numbers are big-endian. */
static size_t number_at(const struct buffer *file, size_t at, size_t size)
{
    size_t number = 0;

    for (size_t i = 0; i < size; i++) {
        number = number << 8 | file->data[at + i];
    }
    return number;
}

#define PAGE_AT(page) (((page) - 1) * PAGE_BYTES)
#define MAP_ENTRY_AT(page) (PAGE_AT(2) + ((page) - 3) * 5)
#define MAP_FREE 2
#define TYPE_INDEX_INTERIOR 2
#define TYPE_INDEX_LEAF 10

/* The offset in the file of pointer i of an interior page. */
static size_t pointer_at(const struct buffer *file, size_t page, size_t i)
{
    ck_assert_uint_eq(file->data[PAGE_AT(page)], TYPE_INDEX_INTERIOR);
    ck_assert_uint_lt(i, number_at(file, PAGE_AT(page) + 3, 2));
    return PAGE_AT(page) + number_at(file, PAGE_AT(page) + 12 + 2 * i, 2);
}

static size_t child_of(const struct buffer *file, size_t page, size_t i)
{
    return number_at(file, pointer_at(file, page, i), 4);
}

static size_t free_leaf(const struct buffer *file)
{
    for (size_t page = 3; PAGE_AT(page) < file->size; page++) {
        if (file->data[MAP_ENTRY_AT(page)] == MAP_FREE &&
            file->data[PAGE_AT(page)] == TYPE_INDEX_LEAF &&
            memmem(file->data + PAGE_AT(page), PAGE_BYTES, "gone", 4)) {
            return page;
        }
    }
    ck_abort_msg("no leaf of the revisions is free");
}

/* A restore needs no revision metadata, but without it the other rows have no
 * proof. */
static void prevent_proof(void)
{
    (void)sql("1/state.db", "UPDATE revmeta SET checksum = 0");
}
static size_t count_exported(const char *text)
{
    struct buffer b = load("out/" SALVAGE_KEYS);
    size_t n = 0;

    for (size_t at = 0; at + strlen(text) <= b.size; at++) {
        n += memcmp(b.data + at, text, strlen(text)) == 0;
    }
    buffer_release(&b);
    return n;
}

/* The other free pages have the deletes of the keys in that leaf. */
static void erase_all_but_one_free_page(void)
{
    static const uint8_t zeros[PAGE_BYTES];
    struct buffer b = load("1/state.db");
    size_t kept = free_leaf(&b);

    for (size_t page = 3; PAGE_AT(page) < b.size; page++) {
        if (b.data[MAP_ENTRY_AT(page)] == MAP_FREE && page != kept) {
            overwrite("1/state.db", PAGE_AT(page), zeros, sizeof(zeros));
        }
    }
    buffer_release(&b);
}

/* SQLite does not erase the rows, and the corruption makes the salvage look for
 * pages that no tree leads to. In the second run the pointer map is lost. */
TEST(F2_free_pages_bring_back_no_deleted_key, .runs = 2)
{
    make_cluster((struct shape){1, .has_free_pages = true});
    ck_assert_int_gt(sql("1/state.db", "PRAGMA freelist_count"), 5);
    prevent_proof();
    erase_all_but_one_free_page();
    lose_page(1, _i == 0 ? root_of("revisions") : 2);
    (void)assert_unproven("1");
    ck_assert_uint_eq(count_exported("\"gone"), 0);
}

/* The pointer leads to a sibling, or to a free page. */
TEST(F2_wrong_pointer_hides_no_row, .runs = 2)
{
    const bool leads_to_sibling = _i == 0;
    struct buffer b;
    size_t parent, wrong;

    make_cluster((struct shape){1, .has_free_pages = !leads_to_sibling});
    prevent_proof();
    b = load("1/state.db");
    parent = root_of("revisions");
    while (b.data[PAGE_AT(child_of(&b, parent, 0))] != TYPE_INDEX_LEAF) {
        parent = child_of(&b, parent, 0);
    }
    wrong = leads_to_sibling ? child_of(&b, parent, 2) : free_leaf(&b);
    overwrite("1/state.db", pointer_at(&b, parent, 0),
              &(uint32_t){htobe32((uint32_t)wrong)}, 4);
    buffer_release(&b);
    ck_assert_uint_eq(assert_unproven("1"), 0);
}

/* The map is as after a lost write: all pages below the roots are free. */
TEST(F2_wrong_pointer_map_loses_nothing)
{
    const uint8_t entry[5] = {MAP_FREE};
    struct buffer b;

    make_cluster(one);
    b = load("1/state.db");
    for (size_t page = 3; PAGE_AT(page) < b.size; page++) {
        if (b.data[MAP_ENTRY_AT(page)] >= MAP_FREE) {
            overwrite("1/state.db", MAP_ENTRY_AT(page), entry, sizeof(entry));
        }
    }
    buffer_release(&b);
    assert_complete("1");
}

/* A client's value can look like this cell. Its first overflow page is page 4,
 * which ends the chain, or leads to itself. */
TEST(F2_false_cell_takes_no_more_memory_than_its_chain, .runs = 2)
{
    /* The size 2^26, the rowid 1, and a header with one blob. */
    const uint8_t start[] = {0xa0, 0x80, 0x80, 0, 1, 5, 0xc0, 0x80, 0x80, 2};
    const size_t pointer = 5 + 489; /* after the local part of the record */
    struct pages_record r = {};
    struct pages *p;
    int fd;

    ck_assert_int_eq(chdir(suite_directory()), 0);
    state_machine_init(&model, nullptr, nullptr); /* for teardown() */
    overwrite("sparse", PAGE_AT(3), start, sizeof(start));
    overwrite("sparse", PAGE_AT(3) + pointer, &(uint32_t){htobe32(4)}, 4);
    overwrite("sparse", PAGE_AT(4), &(uint32_t){htobe32(_i == 0 ? 0 : 4)}, 4);
    ck_assert_int_eq(truncate("sparse", 1 << 27), 0);
    fd = open("sparse", O_RDONLY);
    p = pages_open(fd, -1, 0);
    ck_assert(!pages_read(p, (struct cell){3, 0, true}, &r));
    ck_assert_uint_gt(r.bytes.capacity, PAGE_BYTES);
    ck_assert_uint_lt(r.bytes.capacity, 8 * PAGE_BYTES);
    buffer_release(&r.bytes);
    pages_close(p);
    close(fd);
}

/* One of the three views of the file is intact. */
TEST(F2_corruption_in_the_wal_of_the_state_loses_nothing, .runs = 3)
{
    struct wal_summary wal;
    int fd;

    make_cluster((struct shape){1, .has_crashed = true});
    fd = open("1/state.db-wal", O_RDONLY);
    wal = disk_summarize_wal(fd);
    close(fd);
    ck_assert_uint_gt(wal.n_valid, 1);
    /* A salt in the header; a checksum of the first frame; the last page. */
    flip_bit("1/state.db-wal",
             _i == 0   ? 17
             : _i == 1 ? 32 + 17
                       : 32 + (wal.n_valid - 1) * FRAME_BYTES + 3,
             0);
    assert_complete("1");
}

static unsigned setting(const char *name, unsigned otherwise)
{
    return getenv(name) != nullptr ? (unsigned)strtoul(getenv(name), nullptr, 0)
                                   : otherwise;
}

/* The members have stopped at the same entry. */
TEST(F2_three_members_that_each_lost_another_table_lose_nothing)
{
    static const char *const tables[] = {"state",         "checks", "revmeta",
                                         "session_slots", "auth",   "raft",
                                         "revisions"};
    const size_t n = ARRAY_LENGTH(tables);
    size_t roots[ARRAY_LENGTH(tables)],
        step = setting("TRIALS", 0) > 0 ? 1 : 23;

    make_cluster((struct shape){3, .lag = 0});
    for (size_t i = 0; i < n; i++) {
        roots[i] = root_of(tables[i]);
    }
    for (size_t i = 9; i < n * n * n; i += step) {
        size_t a = i % n, b = i / n % n, c = i / n / n;

        if (a != b && b != c && a != c) {
            undo_corruption(3);
            lose_page(1, roots[a]);
            lose_page(2, roots[b]);
            lose_page(3, roots[c]);
            assert_complete("123");
        }
    }
}

/* ---- retained prefixes --------------------------------------------------- */

#define RETAINED_FROM(prefix)                                                  \
    sql("new.db", "SELECT high FROM retention WHERE prefix = CAST('" prefix    \
                  "' AS BLOB)")
#define RETAINED_ROWS                                                          \
    sql("new.db", "SELECT count(*) FROM revisions WHERE mod_revision "         \
                  "BETWEEN 3 AND 10")

/* Member 3 still has all compacted rows, and only some of them are retained. */
TEST(F2_retained_history_comes_from_another_member, .runs = 4)
{
    static const char *const tables[] = {"retention", "levels", "revisions"};

    make_cluster((struct shape){3, .retains = true});
    write_log(1, entries, n_entries - 35, n_entries, true);
    (void)sql("3/state.db", "DELETE FROM checks");
    (void)sql("1/state.db", "DELETE FROM revisions WHERE mod_revision = 5");
    if (_i < 3) {
        lose_page(1, root_of(tables[_i]));
    }
    assert_complete("13");
    ck_assert_int_eq(RETAINED_FROM("a/"), -1);
    ck_assert_int_eq(RETAINED_ROWS, 7);
}

TEST(F2_retained_prefix_begins_after_its_lost_value)
{
    make_cluster((struct shape){1, .retains = true});
    (void)sql("1/state.db", CORRUPT_LARGE(ROW("a/k", 2)));
    (void)sql("1/state.db", CORRUPT_LARGE(ROW("a/k", 1)));
    ck_assert_uint_eq(assert_loss("1", "lost: the history of the prefix \"a/\" "
                                       "before revision 7"),
                      0);
    ck_assert_int_eq(RETAINED_FROM("a/"), 7);
    ck_assert_int_eq(RETAINED_FROM("b/"), 6);
    ck_assert_int_eq(sql("new.db", "SELECT max(low) FROM retention"), 0);
}

TEST(F2_revision_that_drops_a_lost_key_is_not_part_of_the_history)
{
    int64_t revision;

    make_cluster((struct shape){1, .retains = true});
    revision = state_machine_revision(&model);
    (void)sql("1/state.db", CORRUPT_LARGE(ROW("a/k", 4)));
    ck_assert_uint_eq(assert_loss("1", "the key \"a/k\""), 1);
    ck_assert_int_eq(RETAINED_FROM("a/"), revision + 1);
    ck_assert_int_eq(RETAINED_FROM("b/"), 6);
    ck_assert_int_eq(sql("new.db", "SELECT max(low) FROM retention"), revision);
}

/* ---- the logs ------------------------------------------------------------ */

/* Member 2 has stored the last entries, but cannot know that they are
 * committed. A second copy of its log proves nothing more. */
TEST(F2_entries_of_a_minority_are_not_applied, .runs = 2)
{
    make_cluster((struct shape){2 + (size_t)_i, .lag = 0});
    assert_ends_at("22", n_entries - ONLY_IN_LOG);
}

/* The log of member 1 lacks five entries. They are committed if member 3 has
 * them. */
TEST(F2_entries_are_applied_as_far_as_a_majority_has_them)
{
    make_cluster(three);
    assert_ends_at("12", n_entries - 5);
}

/* The other two logs show that nobody has acknowledged the last entry. */
TEST(F2_uncommitted_entry_is_neither_applied_nor_lost)
{
    make_cluster(three);
    n_entries--; /* only the log of member 2 keeps it */
    write_log(3, entries, n_entries - 34, n_entries, true);
    assert_complete("123");
}

/* This raft.db is intact, but state.db has applied more. */
TEST(F2_log_that_is_older_than_its_state_has_lost_writes)
{
    make_cluster(one);
    write_log(1, entries, n_entries - 35, n_entries - ONLY_IN_LOG - 1, true);
    assert_ends_at("1", n_entries - ONLY_IN_LOG);
}

TEST(F2_repaired_log_that_has_not_caught_up_may_have_lost_writes)
{
    make_cluster(one);
    abstain_term = entries[n_entries - 1].term + 1;
    write_log(1, entries, n_entries - 35, n_entries - 1, true);
    (void)assert_loss("1", "has not caught up");
}

TEST(F2_log_that_is_older_than_the_metadata_has_lost_writes)
{
    make_cluster(one);
    write_log(1, entries, n_entries - 35, n_entries - 1, true);
    ck_assert_int_eq(metadata_write("1", &(struct metadata){CLUSTER, 1, 9, 0}),
                     0);
    assert_ends_at("1", n_entries - 1);
}

TEST(F2_log_without_its_wal_may_have_lost_writes, .runs = 3)
{
    make_cluster(one);
    /* The last entry is only in the WAL, and the state has not applied it. So
     * a start would not notice the loss. */
    write_log(1, entries, n_entries - 35, n_entries - 1, true);
    (void)sql("1/raft.db", "PRAGMA wal_checkpoint");
    ck_assert_int_eq(truncate("1/raft.db-wal", _i == 0 ? 0 : 5000), 0);
    if (_i == 2) {
        files_remove_unsynced("1/raft.db-wal");
    }
    (void)assert_loss("1", "lost: any later writes");
}

/* A start takes this for an incomplete write. */
TEST(F2_corruption_in_the_last_write_of_the_log_is_reported)
{
    int fd;

    make_cluster((struct shape){1, .has_crashed = true});
    fd = open("1/raft.db-wal", O_RDONLY);
    flip_bit("1/raft.db-wal", disk_summarize_wal(fd).n_frames * FRAME_BYTES, 0);
    close(fd);
    (void)assert_loss("1", "truncated or corrupt");
}

/* The last byte of this file cannot be read; st_ino is 0 if there is none. */
static struct stat unreadable;

/* This replaces the function of the C library. */
ssize_t pread(int fd, void *buf, size_t nbytes, off_t offset)
{
    struct stat st;

    if (unreadable.st_ino != 0 && fstat(fd, &st) == 0 &&
        st.st_ino == unreadable.st_ino &&
        offset + (off_t)nbytes >= unreadable.st_size) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, fd, buf, nbytes, offset);
}

/* The zeros that replace such a sector look like an unused frame. */
TEST(F2_unreadable_end_of_the_wal_of_the_log_is_reported)
{
    struct stat st;

    make_cluster((struct shape){1, .has_crashed = true});
    ck_assert_int_eq(stat("1/raft.db-wal", &st), 0);
    ck_assert_int_eq(truncate("1/raft.db-wal", st.st_size + FRAME_BYTES), 0);
    assert_complete("1");
    ck_assert_int_eq(stat("1/raft.db-wal", &unreadable), 0);
    (void)assert_loss("1", "truncated or corrupt");
}

/* Move the entries from place on to the next term. */
static void raise_terms(struct raft_entry *list, size_t place)
{
    for (size_t i = place; i < n_entries; i++) {
        list[i].term++;
        list[i].checksum = raft_entry_checksum(list[i - 1].checksum, &list[i]);
    }
}

/* Returns the entries, but those from place on are of a former leader. The
 * first of them deletes all keys. */
static struct raft_entry *other_history(size_t place)
{
    struct raft_entry *list =
        arena_copy(&model.arena, entries, n_entries * sizeof(entries[0]));
    Pawl__Command__V1__Command *c =
        DELETE_COMMAND(.key = text_bytes("a"), .range_end = text_bytes("z"));
    struct slice data;

    c->user = AUTH_ROOT;
    c->auth_revision = UINT32_MAX;
    data = arena_pack(&model.arena, &c->base);
    list[place].data = data.data;
    list[place].size = data.size;
    for (size_t i = place; i < n_entries; i++) {
        list[i].checksum = raft_entry_checksum(list[i - 1].checksum, &list[i]);
    }
    raise_terms(entries, place);
    return list;
}

TEST(F2_entry_of_a_former_leader_does_not_replace_a_corrupt_one)
{
    struct raft_entry *former;

    make_cluster(three);
    former = other_history(n_entries - 2);
    write_log(1, former, n_entries - 35, n_entries - 1, true);
    write_log(2, entries, n_entries - 2, n_entries, true);
    (void)sql("2/raft.db", "UPDATE entry SET data = CAST(substr(data, 1, 30) "
                           "|| x'ffff' || substr(data, 33) AS BLOB)");
    assert_ends_at("12", n_entries - 2);
}

/* Change the term and the commit index in the log of a member. */
static void set_hard_state(raft_id id, raft_term term, raft_index commit)
{
    const struct raft_store_options o = {.path = TEXT("%d/raft.db", (int)id),
                                         .cluster_id = CLUSTER,
                                         .member_id = id,
                                         .wal_pages = 40};
    const struct raft_hard_state h = {.term = term, .commit = commit};
    const struct raft_store_batch b = {.hard_state = &h};
    struct raft_store *store;

    ck_assert_int_eq(raft_store_open(&o, &store, error, sizeof(error)), 0);
    ck_assert_int_eq(raft_store_write(store, &b, 1), RAFT_STORE_OK);
    raft_store_close(store);
}

/* Record in the log of member 1 that the entries up to index are committed. */
static void commit_up_to(raft_index index)
{
    set_hard_state(1, entries[n_entries - 1].term, index);
}

TEST(F2_entries_are_applied_up_to_the_commit_index)
{
    make_cluster(three);
    write_log(1, entries, n_entries - 35, n_entries, true);
    commit_up_to(n_entries - 2);
    assert_ends_at("1", n_entries - 2);
}

/* Member 1 cannot be verified, but it shows that the entries before its
 * position are committed. */
TEST(F2_entries_are_applied_as_far_as_another_state_has_applied_them)
{
    make_cluster(three);
    (void)sql("1/state.db", "DELETE FROM alarms");
    files_remove_unsynced("1/raft.db");
    assert_ends_at("12", n_entries - ONLY_IN_LOG);
}

/* Figure 3.7: two members have the entries of an old term, but may have stored
 * them in a later one. The third has other entries, and could still win. */
TEST(F2_entries_that_a_majority_stored_in_a_later_term_are_not_applied)
{
    struct raft_entry *former;
    raft_term term;

    make_cluster(three);
    former = other_history(n_entries - 2);
    term = entries[n_entries - 1].term + 1;
    for (raft_id id = 1; id <= 2; id++) {
        write_log(id, former, n_entries - 35, n_entries, true);
        set_hard_state(id, term, n_entries - 2);
    }
    write_log(3, entries, n_entries - 35, n_entries, true);
    assert_ends_at("123", n_entries - 2);
}

/* The last entry begins to replace the voters 2 and 3 with 4 and 5. */
TEST(F2_joint_configuration_needs_both_majorities)
{
    struct raft_server servers[] = {{1, RAFT_VOTER},
                                    {2, RAFT_VOTER_LEAVING},
                                    {3, RAFT_VOTER_LEAVING},
                                    {4, RAFT_VOTER_JOINING},
                                    {5, RAFT_VOTER_JOINING}};
    struct raft_entry e = {.type = RAFT_ENTRY_CONFIG};

    make_cluster(three);
    e.index = n_entries + 1;
    e.term = entries[n_entries - 1].term;
    e.data = raft_configuration_encode(
        &(struct raft_configuration){.servers = servers, .n_servers = 5},
        &e.size);
    record(&e);
    raft_mem_free((void *)e.data);
    for (raft_id id = 1; id <= 3; id++) {
        write_log(id, entries, n_entries - 35, n_entries, true);
    }
    assert_ends_at("123", n_entries - 1);
}

/* Give the log of member 1 the row of another log that begins at index. */
static void copy_log_row(const char *from, raft_index index)
{
    const char *text = TEXT("ATTACH '%s' AS other; REPLACE INTO main.entry "
                            "SELECT * FROM other.entry WHERE \"index\" = %d",
                            from, (int)index);
    sqlite3 *db;

    ck_assert_int_eq(sqlite3_open("1/raft.db", &db), SQLITE_OK);
    sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
    ck_assert_int_eq(sqlite3_exec(db, text, nullptr, nullptr, nullptr),
                     SQLITE_OK);
    ck_assert_int_eq(sqlite3_changes(db), 1);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
}

/* The disk of member 1 has lost the write that replaced the entries of a former
 * leader. They fit the entries before them, and are below the commit index. */
TEST(F2_outdated_page_of_a_log_does_not_replace_intact_entries)
{
    size_t place;

    make_cluster(three);
    place = n_entries - ONLY_IN_LOG;
    write_log(2, other_history(place), n_entries - 35, n_entries, true);
    write_log(1, entries, n_entries - 35, n_entries, true);
    commit_up_to(n_entries);
    copy_log_row("2/raft.db", place + 1);
    write_log(2, entries, n_entries - 35, n_entries - 1, true);
    write_log(3, entries, n_entries - 35, n_entries - 1, true);
    assert_complete("123");
}

/* Without another log, the outdated entries cannot be replaced. */
TEST(F2_outdated_page_below_the_commit_index_is_not_applied)
{
    size_t place;

    make_cluster(three);
    place = n_entries - ONLY_IN_LOG;
    write_log(2, other_history(place), n_entries - 35, n_entries, true);
    write_log(1, entries, n_entries - 35, n_entries, true);
    commit_up_to(place + 2);
    copy_log_row("2/raft.db", place + 1);
    assert_ends_at("1", place);
}

static void remove_log_row(const char *path, raft_index index)
{
    (void)sql(path, TEXT("DELETE FROM entry WHERE \"index\" = %d", (int)index));
}

/* The logs of two members are old copies. Only the third one shows that. */
TEST(F2_commit_index_beyond_a_gap_shows_lost_writes)
{
    make_cluster(three);
    write_log(3, entries, n_entries - 35, n_entries - 5, true);
    set_hard_state(2, entries[n_entries - 1].term, n_entries);
    remove_log_row("2/raft.db", n_entries - 6);
    assert_ends_at("123", n_entries - 5);
}

TEST(F2_logs_with_different_gaps_repair_each_other)
{
    make_cluster(three);
    remove_log_row("2/raft.db", n_entries - 6);
    write_log(3, entries, n_entries - 34, n_entries, true);
    remove_log_row("3/raft.db", n_entries - 1);
    assert_complete("23");
}

/* The last leader has kept an entry of an early term. Another leader, between
 * the two, had put its own entry at that index (§3.6.2). */
TEST(F2_entry_of_a_higher_term_does_not_replace_one_that_the_last_leader_kept)
{
    struct raft_entry *former;

    make_cluster(three);
    former = other_history(n_entries - 3);
    raise_terms(former, n_entries - 3);
    raise_terms(former, n_entries - 3);
    raise_terms(entries, n_entries - 1);
    raise_terms(entries, n_entries - 1);
    write_log(1, former, n_entries - 35, n_entries, true);
    write_log(2, entries, n_entries - 35, n_entries, true);
    set_hard_state(2, entries[n_entries - 1].term, n_entries);
    assert_complete("12");
}

/* The only log is that of a former leader, and ends at a higher revision. */
TEST(F2_log_of_a_former_leader_does_not_replace_a_state_of_a_later_term)
{
    size_t applied;

    make_cluster(three);
    applied = n_entries - ONLY_IN_LOG;
    write_log(2, other_history(applied - 2), n_entries - 35, n_entries, true);
    write_state(1, applied, false);
    files_remove_unsynced("1/raft.db");
    files_remove_unsynced("1/raft.db-wal");
    assert_ends_at("12", applied);
}

TEST(F2_log_of_another_history_is_not_complete)
{
    size_t applied;

    make_cluster(one);
    applied = n_entries - ONLY_IN_LOG;
    write_log(1, other_history(applied - 1), n_entries - 35, applied, true);
    assert_ends_at("1", applied);
}

/* pawld has set the corrupt file aside, and has created an empty one. */
TEST(F2_whole_log_continues_an_empty_state)
{
    struct statedb *db;

    make_cluster((struct shape){1, .has_whole_log = true});
    files_remove_unsynced("1/state.db");
    ck_assert_int_eq(statedb_open("1/state.db", nullptr, CLUSTER, 1, &db, error,
                                  sizeof(error)),
                     STATEDB_OK);
    statedb_close(db);
    assert_complete("1");
    files_remove_unsynced("1/raft.db");
    files_remove_unsynced("1/raft.db-wal");
    (void)assert_unproven("1");
}

/* ---- the sources --------------------------------------------------------- */

/* Each directory of this program seems to be on btrfs. */
/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int fstatfs(int fd, struct statfs *out)
{
    (void)fd;
    *out = (struct statfs){.f_type = BTRFS_SUPER_MAGIC};
    return 0;
}

/* An attempt to turn it off would log a warning: either it fails, or state.db
 * was written before it. */
TEST(F2_salvage_does_not_turn_off_copy_on_write_for_its_sources)
{
    make_cluster(one);
    assert_complete("1");
    REQUIRE(!logged("copy-on-write"), "the source");
}

TEST(F2_files_of_another_cluster_are_rejected)
{
    make_cluster(three);
    ck_assert_int_eq(
        statedb_set_cluster("2/state.db", CLUSTER + 1, error, sizeof(error)),
        STATEDB_OK);
    REQUIRE(salvage("123", true) == SALVAGE_FAILED, "the status");
    REQUIRE(logged("2/state.db belongs to a different cluster"), "the reason");
}

/* ---- what the corruption has left, according to SQLite ------------------- */

static const char *const small_tables[] = {
    "state",  "raft",    "checks", "revmeta", "leases",       "lease_times",
    "alarms", "members", "auth",   "guards",  "session_slots"};

/* Hashes of the rows that SQLite reads from a state.db; 0: it reads none. */
struct contents {
    uint64_t tables[ARRAY_LENGTH(small_tables)];
    uint64_t revisions[REVISIONS_MAX];
};

static uint64_t hash_of_query(sqlite3 *db, const char *text)
{
    sqlite3_stmt *q = nullptr;
    uint64_t hash = 0;

    (void)sqlite3_prepare_v2(db, text, -1, &q, nullptr); /* q shows a failure */
    while (q != nullptr && sqlite3_step(q) == SQLITE_ROW) {
        for (int i = 0; i < sqlite3_column_count(q); i++) {
            uint64_t type = (uint64_t)sqlite3_column_type(q, i);
            const void *bytes = sqlite3_column_blob(q, i);

            hash = XXH3_64bits_withSeed(
                bytes, (size_t)sqlite3_column_bytes(q, i), hash + type);
        }
    }
    return q != nullptr && sqlite3_finalize(q) == SQLITE_OK ? hash : 1;
}

/* SQLite may change the files, so it gets a copy. */
static void read_contents(const char *directory, struct contents *c)
{
    int64_t last = state_machine_revision(&model);
    sqlite3 *db;

    ck_assert_int_lt(last, REVISIONS_MAX);
    copy_directory(directory, "probe");
    ck_assert_int_eq(sqlite3_open("probe/state.db", &db), SQLITE_OK);
    *c = (struct contents){};
    for (size_t i = 0; i < ARRAY_LENGTH(small_tables); i++) {
        c->tables[i] =
            hash_of_query(db, TEXT("SELECT * FROM %s", small_tables[i]));
    }
    for (int64_t revision = 2; revision <= last; revision++) {
        c->revisions[revision] = hash_of_query(
            db, TEXT("SELECT *, (SELECT group_concat(id) FROM value_parts "
                     "WHERE id BETWEEN first_part AND last_part) "
                     "FROM revisions_with_values WHERE mod_revision = %d",
                     (int)revision));
    }
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
}

/* For each member, before and after the corruption. */
static struct contents before[3], after[3];

static bool is_readable(int64_t revision, size_t n_members)
{
    for (size_t i = 0; i < n_members; i++) {
        if (before[i].revisions[revision] != 0 &&
            before[i].revisions[revision] == after[i].revisions[revision]) {
            return true;
        }
    }
    return false;
}

/* SQLite cannot reach the rows below a corrupt page. But a small value is
 * easily found in the bytes of the files, and its row is around it. */
static bool is_untouched(const struct kv_change *put, const struct buffer *was,
                         const struct buffer *is)
{
    const size_t n_before = 64, n_after = 8;
    bool is_found = false;

    if (put->value.size < 16 || put->value.size > 512 || put->key.size > 16) {
        return false;
    }
    for (const uint8_t *at = was->data;
         (at = memmem(at, (size_t)(was->data + was->size - at), put->value.data,
                      put->value.size)) != nullptr;
         at++) {
        size_t start = (size_t)(at - was->data) - n_before;
        size_t size =
            MIN(n_before + put->value.size + n_after, was->size - start);

        if (memcmp(was->data + start, is->data + start, size) != 0) {
            return false;
        }
        is_found = true;
    }
    return is_found;
}

/* Each key of member 1, which has applied the most entries, must be in the
 * result if any member has it intact. */
static void check_intact_keys(enum salvage_status st, size_t n_members,
                              bool compares_bytes)
{
    const bool *is_exported = st == SALVAGE_UNVERIFIED ? check_keys() : nullptr;
    struct applier *a = model_at(n_entries - ONLY_IN_LOG);
    struct buffer was = load("intact1/state.db"), is = load("1/state.db");
    struct kv_change now;

    for (const struct kv_change *p = puts_made; p < puts_made + n_puts; p++) {
        bool is_current = kv_get(applier_kv(a), p->key, &now) &&
                          now.mod_revision == p->mod_revision;

        if (!is_current || (!is_readable(p->mod_revision, n_members) &&
                            !(compares_bytes && is_untouched(p, &was, &is)))) {
            continue;
        }
        REQUIRE(!is_named(p->key), text_of(p->key));
        REQUIRE(is_exported != nullptr
                    ? is_exported[p->mod_revision] || p->lease != 0
                    : (int64_t)reported("and revision ") >= p->mod_revision,
                text_of(p->key));
    }
    buffer_release(&was);
    buffer_release(&is);
    applier_free(a);
}

/* ---- random corruption --------------------------------------------------- */

static void one_bit(const char *directory)
{
    const char *path = TEXT("%s/state.db", directory);
    unsigned bit = below(8);

    flip_bit(path, below(size_of(path)), bit);
}

static void one_sector(const char *directory)
{
    const char *path = TEXT("%s/state.db", directory);

    overwrite_randomly(path, below(size_of(path) / 512) * 512, 512);
}

static void one_page(const char *directory)
{
    const char *path = TEXT("%s/state.db", directory);

    overwrite_randomly(path, below(size_of(path) / PAGE_BYTES) * PAGE_BYTES,
                       PAGE_BYTES);
}

/* The root pages are the pages 3 to 17. Their headers are at the start, and
 * their rows at the end. */
static void root_page(const char *directory)
{
    size_t page = 2 + below(15);
    size_t at = below(3) == 0 ? below(16) : PAGE_BYTES - 8 - below(100);

    overwrite_randomly(TEXT("%s/state.db", directory), page * PAGE_BYTES + at,
                       1 + below(8));
}

/*
 * Corrupt one of the last frames of a WAL, or truncate or remove it. It is
 * never truncated between two frames: no file would show that the log has lost
 * a write, if its state has not applied it.
 */
static void corrupt_wal(const char *path, size_t n_last)
{
    int fd = open(path, O_RDONLY);
    size_t end = 32 + (size_t)disk_summarize_wal(fd).n_frames * FRAME_BYTES;
    size_t at = end - 1 - below(MIN(end, n_last * FRAME_BYTES));
    unsigned choice = below(10);

    close(fd);
    if (at >= size_of(path)) {
        return; /* it was removed or truncated before */
    }
    if (choice < 3) {
        flip_bit(path, at, below(8));
    } else if (choice < 5) { /* in the header of the frame or of the WAL */
        unsigned bit = below(8);

        flip_bit(path, at < 32 ? at : at - (at - 32) % FRAME_BYTES + below(24),
                 bit);
    } else if (choice < 8) {
        overwrite_randomly(path, at / 512 * 512,
                           MIN(512, end - at / 512 * 512));
    } else if (choice < 9) {
        ck_assert_int_eq(truncate(path, (off_t)(at | 1)), 0);
    } else {
        files_remove_unsynced(path);
    }
}

static void tail_of_log(const char *directory)
{
    corrupt_wal(TEXT("%s/raft.db-wal", directory), 4);
}

static void wal_of_log(const char *directory)
{
    corrupt_wal(TEXT("%s/raft.db-wal", directory), 1000);
}

static void wal_of_state(const char *directory)
{
    corrupt_wal(TEXT("%s/state.db-wal", directory), 1000);
}

static void file_of_log(const char *directory)
{
    const char *path = TEXT("%s/raft.db", directory);

    overwrite_randomly(path, below(size_of(path) / 8) * 8, 8);
}

static void several(const char *directory)
{
    static void (*const all[])(const char *) = {
        one_bit,     one_sector, one_page,     root_page,
        tail_of_log, wal_of_log, wal_of_state, file_of_log};

    for (unsigned n = 2 + below(10); n > 0; n--) {
        all[below(ARRAY_LENGTH(all))](directory);
    }
}

static const struct {
    const char *name;
    void (*apply)(const char *directory);
    enum { STOPPED, CRASHED, EITHER } end;
} kinds[] = {
    {"one bit", one_bit, STOPPED},
    {"one sector", one_sector, STOPPED},
    {"a root page", root_page, STOPPED},
    {"one page", one_page, STOPPED},
    {"tail of the log", tail_of_log, EITHER},
    {"raft.db-wal", wal_of_log, EITHER},
    {"state.db-wal", wal_of_state, CRASHED},
    {"several", several, EITHER},
};

#define TRIALS_OF_A_CLUSTER 25

/* Before each trial, restore the files, or create the next cluster. SEED=n
 * TRIALS=25 repeats the trials of cluster n. In some clusters, the log of
 * member 1 ends with uncommitted entries of a former leader. */
static void begin_trial(unsigned trial, struct shape s)
{
    unsigned number = setting("SEED", 1) + trial / TRIALS_OF_A_CLUSTER;

    if (trial % TRIALS_OF_A_CLUSTER == 0) {
        if (trial > 0) {
            teardown();
        }
        seed = number;
        fprintf(stderr, "SEED=%u\n", seed);
        s.has_free_pages = number % 3 == 0;
        make_cluster(s);
        if (s.n_members == 3 && number % 4 < 2) {
            write_log(1, other_history(n_entries - 5), n_entries - 35,
                      n_entries - 3, !s.has_crashed);
            write_log(2, entries, n_entries - 35, n_entries, !s.has_crashed);
            write_log(3, entries, n_entries - 35, n_entries, !s.has_crashed);
        }
        for (size_t id = 1; id <= s.n_members; id++) {
            copy_directory(TEXT("%zu", id), TEXT("intact%zu", id));
            read_contents(TEXT("%zu", id), &before[id - 1]);
        }
    }
    undo_corruption(s.n_members);
}

static void corrupt_each(size_t n_members, void (*apply)(const char *directory))
{
    for (size_t id = 1; id <= n_members; id++) {
        apply(TEXT("%zu", id));
        read_contents(TEXT("%zu", id), &after[id - 1]);
    }
}

TEST(F2_random_corruption_gives_a_true_report_and_all_intact_keys,
     .runs = 2 * ARRAY_LENGTH(kinds), .tags = "search")
{
    size_t n = _i % 2 == 0 ? 1 : 3, kind = (size_t)_i / 2;
    unsigned trials = setting("TRIALS", 3), n_backups = 0, n_complete = 0;

    for (unsigned i = 0; i < trials; i++) {
        bool is_odd = (setting("SEED", 1) + i / TRIALS_OF_A_CLUSTER) % 2 == 1;
        bool has_crashed =
            kinds[kind].end == CRASHED || (kinds[kind].end == EITHER && is_odd);
        enum salvage_status st;

        begin_trial(i, (struct shape){n, .lag = 10, has_crashed});
        corrupt_each(n, kinds[kind].apply);
        st = salvage(n == 1 ? "1" : "123", true);
        REQUIRE(st == SALVAGE_OK || st == SALVAGE_UNVERIFIED, kinds[kind].name);
        if (st == SALVAGE_OK) {
            (void)check_backup();
            n_backups++;
            n_complete += !logged("lost: ");
        }
        check_intact_keys(st, n, kinds[kind].end == STOPPED);
    }
    fprintf(stderr, "%s, %zu members: %u trials, %u backups, %u complete\n",
            kinds[kind].name, n, trials, n_backups, n_complete);
}

/*
 * Pages are "different" if no two members have lost the same revision or small
 * table. The small tables change with nearly each entry. So if the members have
 * stopped at different entries, one of them must still have all of these.
 */
static bool are_corruptions_different(bool has_lag)
{
    for (size_t i = 0; i < ARRAY_LENGTH(small_tables) + REVISIONS_MAX; i++) {
        bool is_table = i < ARRAY_LENGTH(small_tables);
        size_t revision = i - ARRAY_LENGTH(small_tables), n_corrupt = 0;

        for (size_t m = 0; m < 3; m++) {
            bool is_corrupt = is_table
                                  ? before[m].tables[i] != after[m].tables[i]
                                  : before[m].revisions[revision] !=
                                        after[m].revisions[revision];

            if (is_corrupt && is_table && has_lag && m == 1) {
                return false;
            }
            n_corrupt += is_corrupt;
        }
        if (n_corrupt > 1) {
            return false;
        }
    }
    return true;
}

TEST(F2_three_members_with_different_corrupt_pages_lose_nothing, .runs = 2,
     .tags = "search")
{
    for (unsigned i = 0; i < setting("TRIALS", 10); i++) {
        begin_trial(i, (struct shape){3, .lag = _i == 0 ? 0 : 10});
        do {
            undo_corruption(3);
            corrupt_each(3, one_page);
        } while (!are_corruptions_different(_i != 0));
        assert_complete("123");
    }
}

int main(void)
{
    return suite_run(nullptr, teardown);
}
