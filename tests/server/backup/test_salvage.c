/*
 * test_salvage.c - damage in the files of all members (F2). A salvage gives the
 * data of the model, or its report names each difference.
 *
 * The members have applied different numbers of entries, and their files have
 * different part ids. The last writes are only in the logs. SEED and TRIALS in
 * the environment choose the random damage.
 */
#include <endian.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sqlite3.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "proto/base/array.h"
#include "raft/store/store.h"
#include "server/backup/rebuild.h"
#include "server/base/files.h"
#include "server/log/metadata.h"
#include "server/state/changeset.h"
#include "server/statedb/pages.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"

#define CLUSTER 0xc
#define SESSION 7
#define LEASES_MAX 20
#define FRAME_BYTES (24 + PAGES_BYTES)
#define LONG_KEY                                                               \
    "a-key-whose-name-is-longer-than-the-sixty-four-bytes-of-most-log-lines"
#define TEXT(...) arena_printf(&model.arena, __VA_ARGS__)

static struct state_machine model; /* has applied all entries */
static struct raft_entry *entries;
static size_t n_entries;
static struct kv_change *puts_made; /* each version that a key has had */
static size_t n_puts;
static raft_index session_index;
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
    struct buffer b = {0};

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
    int is_kept = strstr(path, "raft.db") != NULL;

    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, is_kept, NULL);
    ck_assert_msg(sqlite3_prepare_v2(db, text, -1, &q, NULL) == SQLITE_OK, "%s",
                  sqlite3_errmsg(db));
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

    if (auth_find_user(auth, name) != NULL) {
        state_machine_delete_user(&model, name);
    } else if (auth_find_role(auth, name) == NULL) {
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
        unsigned dice = below(100);

        if (dice < 12) {
            (void)run(DELETE_COMMAND(.key = text_bytes(key)));
        } else if (dice < 14) {
            (void)run(
                DELETE_COMMAND(.key = text_bytes(key),
                               .range_end = text_bytes(TEXT("%.2s~", key))));
        } else if (dice < 22) {
            toggle_user(TEXT("u%u", below(20)));
        } else if (dice < 26) {
            (void)run(GUARD_COMMAND(.prefix = prefix,
                                    .lock = text_bytes(below(3) ? "l" : "")));
        } else if (dice < 32 &&
                   lease_exists(applier_leases(model.applier), lease)) {
            (void)run(REVOKE_COMMAND(.id = lease));
        } else if (dice < 32) {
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

static void write_history(size_t n_members, bool has_free_pages)
{
    state_machine_configure(&model, n_members);
    state_machine_add_user(&model, AUTH_ROOT, NULL);
    state_machine_add_user(&model, "alice", "k1");
    state_machine_enable_auth(&model);
    (void)run(GUARD_COMMAND(.prefix = text_bytes("guarded/"),
                            .lock = text_bytes("lock")));
    (void)run(GRANT_COMMAND(.id = SESSION, .ttl = 60, .is_session = true));
    session_index = n_entries;
    put("leased", 1, SESSION);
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
};

static void write_state(raft_id id, size_t applied, bool has_crashed)
{
    const char *path = TEXT("%d/state.db", (int)id);
    struct applier *a = applier_new();
    struct statedb *db;
    struct applied out;
    struct changeset *c;

    files_remove_unsynced(path);
    ck_assert_int_eq(
        statedb_open(path, NULL, CLUSTER, id, &db, error, sizeof(error)),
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
    state_machine_init(&model, NULL, NULL);
    model.before_entry = record;
    n_entries = n_puts = 0;
    write_history(s.n_members, s.has_free_pages);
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

static void undo_damage(size_t n_members)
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
    return strstr(output, text) != NULL;
}

#define REQUIRE(claim, what)                                                   \
    do {                                                                       \
        if (!(claim)) {                                                        \
            fputs(output, stderr);                                             \
            ck_abort_msg("%.80s: not %s", what, #claim);                       \
        }                                                                      \
    } while (0)

/* Returns false if the restore refuses. */
static bool salvage(const char *sources, bool accepts_loss)
{
    const struct options o = {.restore_from = TEXT("%s", sources),
                              .cluster_id = 1,
                              .member_id = 1,
                              .salvages = true,
                              .accepts_loss = accepts_loss};
    pid_t pid = fork();
    size_t size;
    int status;

    if (pid == 0) {
        dup2(creat("output", 0600), STDERR_FILENO);
        files_remove_unsynced("new.db");
        (void)rebuild_state(&o, "new.db");
        _exit(0);
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_int_eq(files_read("output", output, sizeof(output) - 1, &size),
                     0);
    output[size] = '\0';
    REQUIRE(WIFEXITED(status), "the salvage");
    REQUIRE(status == 0 || logged("--accept-loss") ||
                logged("no row is intact"),
            "the salvage");
    return status == 0;
}

/* Call with *at at the start of the output. Returns false after the last line
 * that has the text; otherwise *at is after that text. */
static bool next_line(const char **at, const char *text)
{
    *at = strstr(*at, text);
    *at = *at != NULL ? *at + strlen(text) : NULL;
    return *at != NULL;
}

/* Does the report name a gap in the revisions that includes this one? With
 * or_later, a gap after it counts too. */
static bool has_gap_at(int64_t revision, bool or_later)
{
    for (const char *at = output;
         next_line(&at, "lost: any changes in the revisions ");) {
        char *end;
        int64_t first = strtoll(at, &end, 10);
        int64_t last = strtoll(end + strlen(" to "), NULL, 10);

        if ((first <= revision || or_later) && revision <= last) {
            return true;
        }
    }
    return false;
}

/* Does the report name this row of a small table, or a gap around it? The
 * descriptions of rows have the same order as the rows. */
static bool is_named(const char *table, const char *row)
{
    const char *line = TEXT("lost: any %s between ", table);

    for (const char *at = output; next_line(&at, line);) {
        const char *from = TEXT("%.*s", (int)(strstr(at, " and ") - at), at);
        const char *rest = strstr(at, " and ") + strlen(" and ");
        const char *to = TEXT("%.*s", (int)strcspn(rest, ","), rest);

        if ((strncmp(from, "the s", 5) == 0 || strcmp(from, row) < 0) &&
            (strcmp(to, "the end") == 0 || strcmp(row, to) < 0)) {
            return true;
        }
    }
    return false;
}

/* A row that the model lacks, or has in another version, needs its own line. */
static void compare_rows(const char *table, const char *row, bool is_wanted,
                         bool is_there, bool is_equal)
{
    if (is_there && !(is_wanted && is_equal)) {
        REQUIRE(logged(TEXT("lost: the proof that %s is current", row)) ||
                    logged(TEXT("%s between the start and the end", table)),
                row);
    }
    if (is_wanted && !is_there) {
        REQUIRE(is_named(table, row) || logged(TEXT("lost: %s", row)), row);
    }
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

        compare_rows("roles and users", TEXT("the user \"%s\"", name),
                     u != NULL, v != NULL,
                     u != NULL && v != NULL && u->n_roles == v->n_roles);
        compare_rows("roles and users", TEXT("the role \"%s\"", name),
                     r != NULL, s != NULL,
                     r != NULL && s != NULL &&
                         r->n_permissions == s->n_permissions);
        REQUIRE(v == NULL || v->since <= auth_revision(got), name);
    }
    REQUIRE(auth_is_enabled(got) || !auth_is_enabled(want) ||
                (auth_find_user(got, AUTH_ROOT) == NULL &&
                 logged("authentication is off")) ||
                logged("the proof that the user \"root\""),
            "authentication");
}

static void compare_guards(const struct guards *want, const struct guards *got)
{
    for (unsigned i = 0; i < 7; i++) {
        const char *prefix = i == 6 ? "guarded/" : TEXT("g%u/", i);

        compare_rows("guards", TEXT("the guard \"%s\"", prefix),
                     guards_find_overlap(want, slice_of_text(prefix)) != NULL,
                     guards_find_overlap(got, slice_of_text(prefix)) != NULL,
                     true);
    }
}

struct comparison {
    struct applier *want;
    struct state_machine got;
    size_t n_different; /* keys */
};

static const char *text_of(struct slice s)
{
    return TEXT("%.*s", (int)s.size, (const char *)s.data);
}

/* A restored key has a version that it really had, whatever the report says. */
static bool check_restored_key(void *context, const struct kv_change *got)
{
    struct comparison *c = context;
    const char *key = text_of(got->key);
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct kv_change want;
    bool is_real = false;

    ck_assert_int_eq(
        state_machine_range(&c->got, &RANGE_REQUEST(.key = bytes_of(got->key)),
                            &rs),
        ST_OK);
    for (const struct kv_change *p = puts_made; p < puts_made + n_puts; p++) {
        is_real |= p->mod_revision == got->mod_revision &&
                   slice_equal(p->key, got->key) && p->lease == got->lease &&
                   slice_equal(p->value, slice_of(rs.kvs[0]->value));
    }
    REQUIRE(is_real, key);
    REQUIRE(!logged(TEXT("lost: the key \"%s\"", key)), key);
    if (!kv_get(applier_kv(c->want), got->key, &want)) {
        REQUIRE(has_gap_at(got->mod_revision, true), key); /* it was deleted */
        c->n_different++;
    }
    return true;
}

static bool check_wanted_key(void *context, const struct kv_change *want)
{
    struct comparison *c = context;
    const char *key = text_of(want->key);
    struct kv_change got = state_machine_get(&c->got, key);

    if (got.mod_revision != want->mod_revision) {
        REQUIRE(has_gap_at(want->mod_revision, false) ||
                    logged(TEXT("lost: the key \"%s\"", key)),
                key);
        c->n_different++;
    }
    return true;
}

/* The model, up to the entry that the report names. Entry 0 means that it is
 * unknown, so the revision is used. */
static struct applier *model_as_reported(void)
{
    struct applier *a = applier_new();
    int64_t revision = INT64_MAX;
    size_t index = n_entries;
    const char *at = output;
    struct applied out;
    char *end;

    if (next_line(&at, "lost: any writes after revision ")) {
        revision = strtoll(at, &end, 10);
        index = strtoul(end + strlen(" and entry "), NULL, 10);
    }
    for (size_t i = 0;
         index > 0 ? i < index : kv_revision(applier_kv(a)) < revision; i++) {
        applier_apply(a, &entries[i], &model.arena, &out);
    }
    REQUIRE(revision == INT64_MAX || revision == kv_revision(applier_kv(a)),
            "the revision");
    return a;
}

/* Fails if the report is untrue. Returns the number of keys that differ from
 * the model at the reported entry. */
static size_t check_result(void)
{
    struct comparison c = {.want = model_as_reported()};
    struct applier *got;
    struct statedb *db;

    REQUIRE(logged("no current data is lost") != logged("lost: "), "the end");
    ck_assert_int_eq(
        statedb_open("new.db", NULL, 1, 1, &db, error, sizeof(error)),
        STATEDB_OK);
    state_machine_init(&c.got, state_machine_fetch_statedb, db);
    got = c.got.applier;
    ck_assert_int_eq(statedb_load(db, got), STATEDB_OK);
    ck_assert_int_eq(kv_compacted(applier_kv(got)),
                     kv_revision(applier_kv(got)));
    kv_each(applier_kv(got), check_restored_key, &c);
    kv_each(applier_kv(c.want), check_wanted_key, &c);
    compare_users(applier_auth(c.want), applier_auth(got));
    compare_guards(applier_guards(c.want), applier_guards(got));
    for (int64_t id = SESSION; id < LEASES_MAX; id++) {
        REQUIRE(lease_exists(applier_leases(c.want), id) ==
                        lease_exists(applier_leases(got), id) ||
                    logged("lost: any leases") ||
                    logged("does not have. The lease"),
                "a lease");
    }
    state_machine_release(&c.got);
    statedb_close(db);
    applier_free(c.want);
    return c.n_different;
}

static void assert_complete(const char *sources)
{
    REQUIRE(salvage(sources, false), sources);
    ck_assert_uint_eq(check_result(), 0);
}

/* Returns as check_result(). */
static size_t assert_loss(const char *sources, const char *line)
{
    REQUIRE(!salvage(sources, false) && logged(line), line);
    REQUIRE(salvage(sources, true) && logged(line), line);
    return check_result();
}

/* ---- damaged rows -------------------------------------------------------- */

#define ROW(key, version)                                                      \
    " WHERE key = CAST('" key "' AS BLOB) AND version = " #version
#define SPOIL_SHORT "UPDATE revisions SET value = x'00'"
#define SPOIL_LONG(row)                                                        \
    "UPDATE value_parts SET bytes = x'00' WHERE id = (SELECT first_part FROM " \
    "revisions" row ")"

static const struct {
    const char *sql;
    bool is_loss; /* for a single member */
    const char *line;
} damages[] = {
    {SPOIL_LONG(ROW(LONG_KEY, 1)), false, "history is compacted"},
    {SPOIL_LONG(ROW("replaced", 1)), false, "history is compacted"},
    {"UPDATE revisions SET key = CAST('shirt' AS BLOB)" ROW("short", 2), false,
     "no current data is lost"},
    {"UPDATE revisions SET checksum = checksum + 1 - 2 * (checksum & 1)" ROW(
         LONG_KEY, 2),
     false, "no current data is lost"},
    {"UPDATE state SET revision = revision + 1 - 2 * (revision & 1)", false,
     "no current data is lost"},
    {"UPDATE state SET member_id = 'none'", false, "no current data is lost"},
    {SPOIL_LONG(ROW(LONG_KEY, 2)), true, "the key \"" LONG_KEY "\"\n"},
    {SPOIL_LONG(ROW("stays", 1)), true, "may need a lost value"},
    {SPOIL_SHORT ROW("short", 1), true, "may be out of date"},
    {SPOIL_SHORT ROW("short", 2), true, "may be out of date"},
    {"UPDATE revisions SET key = CAST('other' AS BLOB)" ROW("short", 2), true,
     "may be out of date"},
    {"DELETE FROM revisions" ROW("short", 2), true, "the revisions 1 to"},
    {"UPDATE guards SET lock = x'0000'", true, "any guards between"},
    {"DELETE FROM guards", true, "any guards between"},
    {"DELETE FROM alarms", true, "applied only to proven rows"},
    {"DELETE FROM checks", true, "and entry 0"},
    {"UPDATE auth SET record = x'00' WHERE name = 'alice' AND kind = 3", true,
     "and the user \"root\", and their last changes; authentication is on"},
    {"UPDATE auth SET record = x'00' WHERE kind = 1", true,
     "authentication is on"},
    {"UPDATE auth SET record = x'00' WHERE name = 'root'", true,
     "if there was one: authentication is off"},
};

TEST(F2_single_member_loses_only_what_is_named, .runs = ARRAY_LENGTH(damages))
{
    make_cluster(one);
    (void)sql("1/state.db", damages[_i].sql);
    if (damages[_i].is_loss) {
        ck_assert_uint_le(assert_loss("1/state.db", damages[_i].line), 1);
    } else {
        assert_complete("1");
        REQUIRE(logged(damages[_i].line), damages[_i].line);
    }
}

TEST(F2_row_comes_from_another_member)
{
    make_cluster((struct shape){3, .lag = 0});
    for (size_t i = 0; i < ARRAY_LENGTH(damages); i++) {
        bool is_of_checks = strstr(damages[i].sql, "FROM checks") != NULL;

        undo_damage(3);
        (void)sql("1/state.db", damages[i].sql);
        /* Member 3 cannot prove its rows alone either. */
        (void)sql("3/state.db",
                  is_of_checks ? "DELETE FROM members" : "DELETE FROM checks");
        assert_complete("1,3");
    }
}

/* ---- damaged pages ------------------------------------------------------- */

static void overwrite_randomly(const char *path, size_t at, size_t size)
{
    uint8_t bytes[PAGES_BYTES] = {0};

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
    overwrite_randomly(TEXT("%zu/state.db", member), (page - 1) * PAGES_BYTES,
                       PAGES_BYTES);
}

/* Page 1 has the header and the schema, and page 2 the pointer map. Each page
 * up to the last root is also tried with a wrong type. */
TEST(F2_damage_outside_the_rows_loses_nothing)
{
    make_cluster(one);
    for (size_t page = 1; page <= root_of("checks"); page++) {
        undo_damage(1);
        if (page <= 2) {
            lose_page(1, page);
        } else {
            flip_bit("1/state.db", (page - 1) * PAGES_BYTES, below(8));
        }
        assert_complete("1");
    }
}

/*
 * The first sector of a page has the offsets of its cells. The search for the
 * cells also finds old rows in the unused space. In this history the salvage
 * can exclude them. In others it cannot, and reports that the proof is lost.
 */
TEST(F2_rows_are_found_without_their_offsets)
{
    make_cluster(one);
    overwrite_randomly("1/state.db", (root_of("revisions") - 1) * PAGES_BYTES,
                       64);
    overwrite_randomly("1/state.db", (root_of("value_parts") - 1) * PAGES_BYTES,
                       512);
    overwrite_randomly("1/state.db", (root_of("state") - 1) * PAGES_BYTES, 512);
    assert_complete("1");
}

/* SQLite does not erase the rows, and the damage makes the salvage look for
 * pages that no tree leads to. */
TEST(F2_free_pages_bring_back_no_deleted_key)
{
    make_cluster((struct shape){1, .has_free_pages = true});
    ck_assert_int_gt(sql("1/state.db", "PRAGMA freelist_count"), 5);
    lose_page(1, root_of("revisions"));
    (void)assert_loss("1", "any changes in the revisions 1 to");
    ck_assert_int_eq(sql("new.db", "SELECT count(*) FROM revisions WHERE "
                                   "CAST(key AS TEXT) LIKE 'gone%'"),
                     0);
}

/* Only member 1 has applied the removal of the user, and has lost its users. */
TEST(F2_user_that_may_have_been_removed_is_named)
{
    make_cluster((struct shape){3, .lag = 0});
    (void)sql("2/state.db", "DELETE FROM checks");
    write_state(1, n_entries, false);
    lose_page(1, root_of("auth"));
    ck_assert_uint_eq(
        assert_loss("1,2", "the proof that the user \"alice\" is current"), 0);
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

#define PAGE_AT(page) (((page)-1) * PAGES_BYTES)
#define MAP_ENTRY_AT(page) (PAGE_AT(2) + ((page)-3) * 5)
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
            memmem(file->data + PAGE_AT(page), PAGES_BYTES, "gone", 4)) {
            return page;
        }
    }
    ck_abort_msg("no leaf of the revisions is free");
}

/* A restore needs no stamps, but without them the other rows have no proof. */
static void prevent_proof(void)
{
    (void)sql("1/state.db", "UPDATE stamps SET checksum = 0");
}

/* The pointer leads to a sibling, or to a free page whose entry in the pointer
 * map is lost. */
TEST(F2_wrong_pointer_hides_no_row, .runs = 2)
{
    const bool leads_to_sibling = _i == 0;
    struct buffer b;
    size_t parent, wrong, n_different;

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
    if (!leads_to_sibling) {
        overwrite("1/state.db", MAP_ENTRY_AT(wrong), "", 1);
    }
    buffer_release(&b);
    n_different = assert_loss("1", "any changes in the revisions 1 to");
    /* No key is missing or old, but those of the free page may be back. */
    ck_assert_int_eq((int64_t)n_different,
                     sql("new.db", "SELECT count(*) FROM revisions WHERE "
                                   "NOT deleted AND "
                                   "CAST(key AS TEXT) LIKE 'gone%'"));
}

/* Keep the state after this many entries as an older file of member 1. */
static void keep_old_state(size_t applied)
{
    write_state(1, applied, false);
    copy_file("1/state.db", "1/state.db.damaged-1");
    undo_damage(1);
}

/* In the old file, authentication is off, and the user root has no role yet. */
TEST(F2_old_file_does_not_turn_authentication_off, .runs = 2)
{
    struct applier *a = applier_new();
    struct applied out;
    size_t n = 0;

    make_cluster(one);
    while (auth_find_user(applier_auth(a), AUTH_ROOT) == NULL) {
        applier_apply(a, &entries[n++], &model.arena, &out);
    }
    applier_free(a);
    keep_old_state(n);
    prevent_proof();
    if (_i == 0) { /* all rows stay intact */
        flip_bit("1/state.db", PAGE_AT(root_of("auth")) + 7, 0);
    } else {
        (void)sql("1/state.db",
                  "UPDATE auth SET record = x'00' WHERE kind = 1");
    }
    ck_assert_uint_eq(assert_loss("1", "authentication is on"), 0);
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

TEST(F2_other_schema_version_is_reported)
{
    make_cluster(one);
    overwrite("1/state.db", 60, &(uint32_t){htobe32(1000)}, 4);
    ck_assert_uint_eq(assert_loss("1", "has schema version 1000"), 0);
}

/* A client's value can look like this cell. Its first overflow page is page 4,
 * which ends the chain, or leads to itself. */
TEST(F2_false_cell_takes_no_more_memory_than_its_chain, .runs = 2)
{
    /* The size 2^26, the rowid 1, and a header with one blob. */
    const uint8_t start[] = {0xa0, 0x80, 0x80, 0, 1, 5, 0xc0, 0x80, 0x80, 2};
    const size_t pointer = 5 + 489; /* after the local part of the record */
    struct pages_record r = {0};
    struct pages *p;
    int fd;

    ck_assert_int_eq(chdir(suite_directory()), 0);
    state_machine_init(&model, NULL, NULL); /* for teardown() */
    overwrite("sparse", PAGE_AT(3), start, sizeof(start));
    overwrite("sparse", PAGE_AT(3) + pointer, &(uint32_t){htobe32(4)}, 4);
    overwrite("sparse", PAGE_AT(4), &(uint32_t){htobe32(_i == 0 ? 0 : 4)}, 4);
    ck_assert_int_eq(truncate("sparse", 1 << 27), 0);
    fd = open("sparse", O_RDONLY);
    p = pages_open(fd, -1, 0);
    ck_assert(!pages_read(p, (struct cell){3, 0, true}, &r));
    ck_assert_uint_gt(r.bytes.capacity, PAGES_BYTES);
    ck_assert_uint_lt(r.bytes.capacity, 8 * PAGES_BYTES);
    pages_record_release(&r);
    pages_close(p);
    close(fd);
}

static void set_guard(const char *prefix, const char *lock)
{
    ck_assert_int_eq(run(GUARD_COMMAND(.prefix = text_bytes(prefix),
                                       .lock = text_bytes(lock))),
                     ST_OK);
}

/* The old guard "a/" falls into the gap that the guard "A/" leaves. */
TEST(F2_guessed_guard_does_not_replace_a_certain_one)
{
    make_cluster(one);
    set_guard("a/", "lock");
    keep_old_state(n_entries);
    set_guard("a/", "");
    set_guard("a/b/", "lock");
    set_guard("A/", "lock");
    write_state(1, n_entries, false);
    (void)sql("1/state.db", "UPDATE guards SET lock = x'0000' "
                            "WHERE prefix = CAST('A/' AS BLOB)");
    (void)assert_loss("1", "the guard \"a/\", which overlaps");
    ck_assert_int_eq(sql("new.db", "SELECT count(*) FROM guards "
                                   "WHERE prefix = CAST('a/b/' AS BLOB)"),
                     1);
}

/* One of the three views of the file is intact. */
TEST(F2_damage_in_the_wal_of_the_state_loses_nothing, .runs = 3)
{
    struct wal_survey wal;
    int fd;

    make_cluster((struct shape){1, .has_crashed = true});
    fd = open("1/state.db-wal", O_RDONLY);
    wal = pages_survey_wal(fd);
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

TEST(F2_value_is_pieced_together_from_three_members)
{
    struct kv_change large;

    make_cluster(three);
    large = state_machine_get(&model, "large");
    for (size_t id = 1; id <= 3; id++) {
        struct buffer b = load(TEXT("%zu/state.db", id));
        /* Member 1 loses the leaf page, and the others an overflow page. */
        const uint8_t *at =
            memmem(b.data, b.size, large.value.data + (id - 1) * 9000, 16);

        ck_assert_ptr_nonnull(at);
        lose_page(id, (size_t)(at - b.data) / PAGES_BYTES + 1);
        buffer_release(&b);
    }
    assert_complete("1,2,3");
}

static unsigned setting(const char *name, unsigned otherwise)
{
    return getenv(name) != NULL ? (unsigned)strtoul(getenv(name), NULL, 0)
                                : otherwise;
}

/*
 * The first five tables change with the entries. If the members have stopped at
 * different entries, and each has lost one of these five, no other file may
 * have the same rows. Then the salvage reports a loss.
 */
TEST(F2_three_members_that_each_lost_another_page_lose_nothing, .runs = 2)
{
    static const char *const tables[] = {"state",         "checks", "stamps",
                                         "session_slots", "auth",   "raft",
                                         "revisions"};
    const size_t n = ARRAY_LENGTH(tables);
    size_t roots[ARRAY_LENGTH(tables)],
        step = setting("TRIALS", 0) > 0 ? 1 : 23;

    make_cluster((struct shape){3, .lag = _i == 0 ? 0 : 10});
    for (size_t i = 0; i < n; i++) {
        roots[i] = root_of(tables[i]);
    }
    for (size_t i = 9; i < n * n * n; i += step) {
        size_t a = i % n, b = i / n % n, c = i / n / n;

        if (a != b && b != c && a != c) {
            undo_damage(3);
            lose_page(1, roots[a]);
            lose_page(2, roots[b]);
            lose_page(3, roots[c]);
            /* Member 3 has revisions that the others have removed. */
            if (_i == 0 || MAX(a, b) >= 5 || c == 5) {
                assert_complete("1,2,3");
            } else {
                REQUIRE(salvage("1,2,3", true), tables[a]);
                (void)check_result();
            }
        }
    }
}

/* ---- the logs ------------------------------------------------------------ */

TEST(F2_log_of_a_minority_needs_consent)
{
    make_cluster(three);
    (void)assert_loss("1,1", "only 1 of 3 voters");
}

TEST(F2_log_of_one_of_two_voters_needs_consent)
{
    make_cluster((struct shape){2, .lag = 0});
    (void)assert_loss("2", "only 1 of 2 voters");
}

/* This raft.db is intact, but state.db has applied more. */
TEST(F2_log_that_is_older_than_its_state_has_lost_writes)
{
    make_cluster(one);
    write_log(1, entries, n_entries - 35, n_entries - ONLY_IN_LOG - 1, true);
    (void)assert_loss("1", "one of the two files is an old copy");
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
    (void)assert_loss("1", "lost: any writes after");
}

/* A start takes this for an incomplete write. */
TEST(F2_damage_in_the_last_write_of_the_log_is_reported)
{
    int fd;

    make_cluster((struct shape){1, .has_crashed = true});
    fd = open("1/raft.db-wal", O_RDONLY);
    flip_bit("1/raft.db-wal", pages_survey_wal(fd).n_frames * FRAME_BYTES, 0);
    close(fd);
    (void)assert_loss("1", "ends with an incomplete or damaged write");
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

TEST(F2_entry_of_a_former_leader_does_not_replace_a_damaged_one)
{
    struct raft_entry *former;

    make_cluster(three);
    former = other_history(n_entries - 2);
    write_log(1, former, n_entries - 35, n_entries - 1, true);
    write_log(2, entries, n_entries - 2, n_entries, true);
    (void)sql("2/raft.db", "UPDATE entry SET data = CAST(substr(data, 1, 30) "
                           "|| x'ffff' || substr(data, 33) AS BLOB)");
    ck_assert_uint_eq(assert_loss("1,2", "lost: any writes after"), 0);
}

/* Record in the log of member 1 that the entries up to index are committed. */
static void commit_up_to(raft_index index)
{
    const struct raft_store_options o = {.path = "1/raft.db",
                                         .cluster_id = CLUSTER,
                                         .member_id = 1,
                                         .wal_pages = 40};
    const struct raft_hard_state h = {.term = entries[index - 1].term,
                                      .commit = index};
    const struct raft_store_batch b = {.hard_state = &h};
    struct raft_store *store;

    ck_assert_int_eq(raft_store_open(&o, &store, error, sizeof(error)), 0);
    ck_assert_int_eq(raft_store_write(store, &b, 1), RAFT_STORE_OK);
    raft_store_close(store);
}

/* Give the log of member 1 the row of another log that begins at index. */
static void copy_log_row(const char *from, raft_index index)
{
    const char *text = TEXT("ATTACH '%s' AS other; REPLACE INTO main.entry "
                            "SELECT * FROM other.entry WHERE \"index\" = %d",
                            from, (int)index);
    sqlite3 *db;

    ck_assert_int_eq(sqlite3_open("1/raft.db", &db), SQLITE_OK);
    sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, NULL);
    ck_assert_int_eq(sqlite3_exec(db, text, NULL, NULL, NULL), SQLITE_OK);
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
    assert_complete("1,2,3");
}

/* The leader has changed again since the lost write, and the intact logs do not
 * show that the right entries are committed. In the second run, these logs end
 * before the last term. */
TEST(F2_outdated_page_does_not_win_after_two_changes_of_leader, .runs = 2)
{
    size_t place, last_of_others;

    make_cluster(three);
    place = n_entries - ONLY_IN_LOG;
    last_of_others = _i == 0 ? n_entries - 1 : n_entries - 3;
    write_log(2, other_history(place), n_entries - 35, n_entries, true);
    raise_terms(entries, n_entries - 3);
    write_log(1, entries, n_entries - 35, n_entries, true);
    commit_up_to(n_entries);
    copy_log_row("2/raft.db", place + 1);
    write_log(2, entries, n_entries - 35, last_of_others, true);
    write_log(3, entries, n_entries - 35, last_of_others, true);
    assert_complete("1,2,3");
}

static void remove_log_row(const char *path, raft_index index)
{
    (void)sql(path, TEXT("DELETE FROM entry WHERE \"index\" = %d", (int)index));
}

/* The result must be the model after exactly this entry. */
static void assert_ends_at(const char *sources, raft_index index)
{
    ck_assert_uint_eq(assert_loss(sources, TEXT(" and entry %d,", (int)index)),
                      0);
}

/* Log 1 has lost the entries on both sides of its only intact entry of the last
 * term, so it seems to end in the term of the former leader. */
TEST(F2_intact_log_of_a_former_leader_does_not_replace_a_later_entry)
{
    struct raft_entry *former;

    make_cluster(three);
    former = other_history(n_entries - 2);
    write_log(1, entries, n_entries - 34, n_entries, true);
    commit_up_to(n_entries - 1);
    remove_log_row("1/raft.db", n_entries - 5);
    (void)sql("1/raft.db", "UPDATE entry SET data = "
                           "CAST(replace(data, 'last', 'lost') AS BLOB)");
    write_log(2, former, n_entries - 35, n_entries - 1, true);
    assert_ends_at("1,2", n_entries - 1);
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
    assert_complete("1,2");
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
    assert_ends_at("1,2", applied);
}

/* The log has lost the entry before its last one, so it seems to end in an
 * earlier term than the state. */
TEST(F2_entry_of_the_term_of_the_state_is_applied_after_a_gap_in_the_log)
{
    make_cluster(three);
    raise_terms(entries, n_entries - 2);
    write_state(1, n_entries - 1, false);
    write_log(1, entries, n_entries - 33, n_entries, true);
    remove_log_row("1/raft.db", n_entries - 4);
    assert_ends_at("1", n_entries);
}

/* The newest log has a gap after this entry, so it cannot confirm it. */
TEST(F2_entry_that_only_an_older_log_shows_as_committed_is_applied)
{
    size_t committed;

    make_cluster(three);
    committed = n_entries - 6;
    raise_terms(entries, committed);
    write_log(1, entries, n_entries - 35, committed, true);
    commit_up_to(committed);
    write_log(2, entries, n_entries - 34, n_entries, true);
    remove_log_row("2/raft.db", committed + 1);
    assert_ends_at("1,2", committed);
}

TEST(F2_log_of_another_history_is_not_complete)
{
    size_t applied;

    make_cluster(one);
    applied = n_entries - ONLY_IN_LOG;
    write_log(1, other_history(applied - 1), n_entries - 35, applied, true);
    (void)assert_loss("1", "another history");
}

TEST(F2_whole_log_replaces_the_state)
{
    make_cluster((struct shape){1, .has_whole_log = true});
    files_remove_unsynced("1/state.db");
    assert_complete("1");
    files_remove_unsynced("1/raft.db");
    files_remove_unsynced("1/raft.db-wal");
    ck_assert(!salvage("1", true));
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

/* ---- random damage ------------------------------------------------------- */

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

    overwrite_randomly(path, below(size_of(path) / PAGES_BYTES) * PAGES_BYTES,
                       PAGES_BYTES);
}

/* The root pages are the pages 3 to 17. Their headers are at the start, and
 * their rows at the end. */
static void small_tables(const char *directory)
{
    size_t page = 2 + below(15);
    size_t at = below(3) == 0 ? below(16) : PAGES_BYTES - 8 - below(100);

    overwrite_randomly(TEXT("%s/state.db", directory), page * PAGES_BYTES + at,
                       1 + below(8));
}

/*
 * Damage one of the last frames of a WAL, or truncate or remove it. It is never
 * truncated between two frames: no file would show that the log has lost a
 * write, if its state has not applied it.
 */
static void damage_wal(const char *path, size_t n_last)
{
    int fd = open(path, O_RDONLY);
    size_t end = 32 + (size_t)pages_survey_wal(fd).n_frames * FRAME_BYTES;
    size_t at = end - 1 - below(MIN(end, n_last * FRAME_BYTES));
    unsigned dice = below(10);

    close(fd);
    if (at >= size_of(path)) {
        return; /* it was removed or truncated before */
    }
    if (dice < 3) {
        flip_bit(path, at, below(8));
    } else if (dice < 5) { /* in the header of the frame or of the WAL */
        unsigned bit = below(8);

        flip_bit(path, at < 32 ? at : at - (at - 32) % FRAME_BYTES + below(24),
                 bit);
    } else if (dice < 8) {
        overwrite_randomly(path, at / 512 * 512,
                           MIN(512, end - at / 512 * 512));
    } else if (dice < 9) {
        ck_assert_int_eq(truncate(path, (off_t)(at | 1)), 0);
    } else {
        files_remove_unsynced(path);
    }
}

static void tail_of_log(const char *directory)
{
    damage_wal(TEXT("%s/raft.db-wal", directory), 4);
}

static void wal_of_log(const char *directory)
{
    damage_wal(TEXT("%s/raft.db-wal", directory), 1000);
}

static void wal_of_state(const char *directory)
{
    damage_wal(TEXT("%s/state.db-wal", directory), 1000);
}

static void file_of_log(const char *directory)
{
    const char *path = TEXT("%s/raft.db", directory);

    overwrite_randomly(path, below(size_of(path) / 8) * 8, 8);
}

static void several(const char *directory)
{
    static void (*const all[])(const char *) = {
        one_bit,     one_sector, one_page,     small_tables,
        tail_of_log, wal_of_log, wal_of_state, file_of_log};

    for (unsigned n = 2 + below(10); n > 0; n--) {
        all[below(ARRAY_LENGTH(all))](directory);
    }
}

static const struct {
    const char *name;
    void (*apply)(const char *directory);
    enum { STOPPED, CRASHED, EITHER } end;
    /* The most keys that a single member may get wrong. One row has one key; a
     * sector or a page has the heads or the parts of several. */
    size_t keys_max;
} kinds[] = {
    {"one bit", one_bit, STOPPED, 2},
    {"one sector", one_sector, STOPPED, 20},
    {"small tables", small_tables, STOPPED, 3},
    {"one page", one_page, STOPPED, 40},
    {"tail of the log", tail_of_log, EITHER, 0},
    {"raft.db-wal", wal_of_log, EITHER, 0},
    {"state.db-wal", wal_of_state, CRASHED, SIZE_MAX},
    {"several", several, EITHER, SIZE_MAX},
};

#define TRIALS_OF_A_CLUSTER 25

/* Each member gets the damage. SEED=n TRIALS=25 repeats the trials of the
 * cluster n. */
TEST(F2_random_damage_never_gives_an_untrue_report,
     .runs = 2 * ARRAY_LENGTH(kinds), .tags = "search")
{
    size_t n = _i % 2 == 0 ? 1 : 3, kind = (size_t)_i / 2;
    unsigned trials = setting("TRIALS", 3), n_complete = 0;

    for (unsigned i = 0; i < trials; i++) {
        size_t n_different;

        if (i % TRIALS_OF_A_CLUSTER == 0) {
            if (i > 0) {
                teardown();
            }
            seed = setting("SEED", 1) + i / TRIALS_OF_A_CLUSTER;
            fprintf(stderr, "SEED=%u\n", seed);
            make_cluster((struct shape){
                n, .lag = 10, .has_free_pages = seed % 3 == 0,
                .has_crashed = kinds[kind].end == EITHER
                                   ? seed % 2 == 1
                                   : kinds[kind].end == CRASHED});
        }
        undo_damage(n);
        for (size_t id = 1; id <= n; id++) {
            kinds[kind].apply(TEXT("%zu", id));
        }
        REQUIRE(salvage(n == 1 ? "1" : "1,2,3", true), kinds[kind].name);
        n_different = check_result();
        REQUIRE(n_different <= kinds[kind].keys_max, kinds[kind].name);
        n_complete += !logged("lost: ");
    }
    fprintf(stderr, "%s, %zu members: %u trials, %u without a loss\n",
            kinds[kind].name, n, trials, n_complete);
}

int main(void)
{
    return suite_run(NULL, teardown);
}
