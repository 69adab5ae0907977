/*
 * rescue.c - founding, and founding again from what is left.
 */
#include "server/recovery/rescue.h"

#include <errno.h>
#include <inttypes.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "command.pb-c.h"
#include "proto/base/url.h"
#include "raft/base.h"
#include "raft/store/sql.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/smallfile.h"
#include "server/recovery/datadir.h"
#include "server/snapshot/file.h"
#include "server/state/membership.h"
#include "server/statedb/statedb.h"

/* ---- revisions ----------------------------------------------------------- */

/* docs/recovery.md, "Revisions after a recovery", has the reasons. */
#define CLOCK_START_S 1735689600 /* 2025-01-01 */
#define CLOCK_REVISIONS_PER_S 50000
#define STEP_WITHOUT_CLOCK 1000000000

int64_t rescue_clock_revision(struct timespec now)
{
    return ((int64_t)now.tv_sec - CLOCK_START_S) * CLOCK_REVISIONS_PER_S +
           now.tv_nsec / (1000000000 / CLOCK_REVISIONS_PER_S);
}

/* The revision becomes the clock's, but rises by n_min at least. */
struct skip {
    int64_t revision, n_min;
};

/* newest: the last revision that is known here. */
static struct skip plan_skip(int64_t newest, int64_t n_min)
{
    struct timespec now;
    int64_t revision;

    clock_gettime(CLOCK_REALTIME, &now);
    revision = rescue_clock_revision(now);
    if (revision <= newest && n_min < STEP_WITHOUT_CLOCK) {
        n_min = STEP_WITHOUT_CLOCK;
    }
    if (newest + n_min > revision) {
        log_line(LOG_WARN,
                 "the new revision, %" PRId64 ", is ahead of the one that the "
                 "clock gives, %" PRId64 ": check the clock. A later restore "
                 "may repeat revisions and fencing tokens, unless it gets a "
                 "large enough --bump-revision",
                 newest + n_min, revision);
        revision = newest + n_min;
    }
    return (struct skip){revision, n_min};
}

/* ---- the log ------------------------------------------------------------- */

/* membership_target_release() frees it. */
static void make_configuration(struct raft_configuration *c,
                               const struct member *voters, size_t n)
{
    *c = (struct raft_configuration){.n_servers = n};
    c->servers = mem_alloc(n, sizeof(*c->servers));
    for (size_t i = 0; i < n; i++) {
        c->servers[i].id = voters[i].id;
        c->servers[i].role = RAFT_VOTER;
    }
    c->extra = members_encode(voters, n, NULL, &c->extra_size);
}

/*
 * One entry that says who the voters are, committed as it is written, and a
 * command after it, if that is not empty. behind: the state that the log begins
 * behind; NULL: it goes on as it is.
 */
static enum store_status write_voters(struct store *store, raft_index index,
                                      raft_term term, raft_id voted_for,
                                      const struct raft_configuration *voters,
                                      struct slice command,
                                      const struct raft_snapshot *behind)
{
    size_t n = command.size > 0 ? 2 : 1;
    struct raft_hard_state hs = {
        .term = term, .voted_for = voted_for, .commit = index + n - 1};
    struct raft_entry e[] = {
        {.index = index, .term = term, .type = RAFT_ENTRY_CONFIG},
        {.index = index + 1,
         .term = term,
         .type = RAFT_ENTRY_COMMAND,
         .size = command.size,
         .data = command.data},
    };
    struct store_batch batch = {
        .entries = e, .n_entries = n, .hard_state = &hs, .restore = behind};
    uint8_t *data = raft_configuration_encode(voters, &e[0].size);
    enum store_status st;

    e[0].data = data;
    st = store_write(store, &batch, 1);
    raft_mem_free(data);
    return st;
}

enum store_status rescue_found(struct store *store,
                               const struct member *founders, size_t n_founders)
{
    struct raft_configuration c;
    enum store_status st;

    make_configuration(&c, founders, n_founders);
    st = write_voters(store, 1, 1, 0, &c, (struct slice){NULL, 0}, NULL);
    membership_target_release(&c);
    return st;
}

/* Clients may have seen revisions whose entries only other members had. */
static struct slice skip_revisions(int64_t newest, struct buffer *b)
{
    struct skip plan = plan_skip(newest, 0);
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__SkipRevisions skip =
        PAWL__COMMAND__V1__SKIP_REVISIONS__INIT;

    skip.n_min = plan.n_min;
    skip.revision = plan.revision;
    c.by_member = true;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_SKIP_REVISIONS;
    c.skip_revisions = &skip;
    buffer_reserve(b, pawl__command__v1__command__get_packed_size(&c));
    b->size = pawl__command__v1__command__pack(&c, b->data);
    return (struct slice){b->data, b->size};
}

enum store_status rescue_force(struct store *store,
                               const struct store_content *log,
                               const struct raft_snapshot *behind,
                               int64_t revision, uint64_t self,
                               char *const *peer_urls, size_t n_peer_urls)
{
    struct member m = {
        .id = self,
        .name = (char *)"",
        .peer_urls = (char **)peer_urls, /* only read */
        .n_peer_urls = n_peer_urls,
    };
    raft_index last =
        behind != NULL ? behind->index : log->first_prev_index + log->n_entries;
    raft_term term = behind != NULL && behind->term > log->hard_state.term
                         ? behind->term + 1
                         : log->hard_state.term + 1;
    struct raft_configuration c;
    struct buffer command = {0};
    enum store_status st;

    make_configuration(&c, &m, 1);
    st = write_voters(store, last + 1, term, self, &c,
                      skip_revisions(revision, &command), behind);
    membership_target_release(&c);
    buffer_release(&command);
    if (st != STORE_OK) {
        return st;
    }
    log_line(
        LOG_WARN,
        "--force-new-cluster: member %" PRIx64
        " is the only member of the cluster from entry %" PRIu64
        " of term %" PRIu64
        " on; all others are removed: empty their data directories and add "
        "them as new members. Start this member without the flag from now on",
        self, last + 1, term);
    return STORE_OK;
}

#define FORCED_KIND "pawl-forced-1"

static char *forced_note(const char *data_dir)
{
    return mem_printf("%s/forced", data_dir);
}

bool rescue_is_due(const char *data_dir, bool force)
{
    char *note = forced_note(data_dir);
    bool done = smallfile_read(note, FORCED_KIND, NULL, 0) != SMALLFILE_NONE;

    if (done && force) {
        log_line(LOG_WARN,
                 "--force-new-cluster is ignored: an earlier start has created "
                 "the new cluster. Remove the flag; if a quorum is lost again, "
                 "start once without the flag before you use it");
    } else if (done) {
        (void)smallfile_remove(note); /* else the next start says so */
    }
    free(note);
    return force && !done;
}

void rescue_is_done(const char *data_dir)
{
    char *note = forced_note(data_dir);
    int error = smallfile_write(note, FORCED_KIND, NULL, 0);

    if (error != 0) {
        log_die("cannot write %s: %s", note, strerror(error));
    }
    free(note);
}

/* ---- from a backup ------------------------------------------------------- */

#define LIVE                                                                   \
    "(SELECT key, lease, deleted, row_number() OVER (PARTITION BY key "        \
    "ORDER BY mod_revision DESC, sub DESC) AS place FROM revisions)"

static void fail(sqlite3 *db, const char *doing, const char *path)
{
    log_die("restore: cannot %s %s: %s", doing, path,
            db != NULL ? sqlite3_errmsg(db) : "out of memory");
}

static int64_t ask(sqlite3 *db, const char *sql, const char *path)
{
    int64_t n;

    if (!sql_get_int(db, sql, &n)) {
        fail(db, "read", path);
    }
    return n;
}

static void check_copy(sqlite3 *db, const char *path)
{
    char verdict[256];

    if (!sql_get_text(db, "PRAGMA integrity_check(1)", verdict,
                      sizeof(verdict))) {
        fail(db, "check", path);
    }
    if (strcmp(verdict, "ok") != 0) {
        log_die("restore: %s is damaged: %s", path, verdict);
    }
}

/* SQLite's own way: whatever is in a WAL beside the file comes with it. */
static void copy_database(const char *from, const char *to)
{
    sqlite3 *source = NULL, *copy = NULL;
    sqlite3_backup *backup;
    int code;

    if (sqlite3_open_v2(from, &source, SQLITE_OPEN_READONLY, NULL) !=
        SQLITE_OK) {
        fail(source, "open", from);
    }
    if (sqlite3_open_v2(to, &copy, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE,
                        NULL) != SQLITE_OK) {
        fail(copy, "make", to);
    }
    backup = sqlite3_backup_init(copy, "main", source, "main");
    if (backup == NULL) {
        fail(copy, "copy", from);
    }
    code = sqlite3_backup_step(backup, -1);
    if (code != SQLITE_DONE) { /* no connection knows of it yet */
        log_die("restore: cannot copy %s: %s", from, sqlite3_errstr(code));
    }
    if (sqlite3_backup_finish(backup) != SQLITE_OK) {
        fail(copy, "copy", from);
    }
    (void)sqlite3_close(source); /* only read */
    if (sqlite3_close(copy) != SQLITE_OK) {
        fail(copy, "write", to);
    }
}

/*
 * Another cluster's state, of which no entry of its log tells: so it is that of
 * its first one, which the log begins behind, and who joins gets a snapshot.
 * The keys of leases get tombstones at the new revision. All older revisions
 * are compacted: clients may have seen others with the same numbers, so a watch
 * that continues from one of them has to be canceled.
 */
#define RESTORED_INDEX 1
#define RESTORED_TERM 1

static char *rewriting(uint64_t cluster_id, uint64_t member_id,
                       int64_t revision)
{
    return mem_printf(
        "BEGIN IMMEDIATE;"
        "UPDATE state SET cluster_id = '%016" PRIx64
        "', member_id = '%016" PRIx64
        "', applied_index = %d, applied_term = %d, revision = %" PRId64 ";"
        "INSERT INTO revisions (mod_revision, sub, deleted, create_revision, "
        "version, lease, key, value, checksum) "
        "SELECT (SELECT revision FROM state) + 1, "
        "row_number() OVER (ORDER BY key) - 1, 1, 0, 0, 0, key, NULL, 0 "
        "FROM " LIVE " WHERE place = 1 AND NOT deleted AND lease <> 0;"
        "UPDATE state SET revision = revision + 1 WHERE changes() > 0;"
        "UPDATE state SET compacted = revision;"
        "DELETE FROM leases;"
        "DELETE FROM lease_times;"
        "DELETE FROM alarms;"
        "DELETE FROM members;"
        "DELETE FROM removed_members;"
        "COMMIT",
        cluster_id, member_id, RESTORED_INDEX, RESTORED_TERM, revision);
}

static void rewrite(const char *path, uint64_t cluster_id, uint64_t member_id,
                    int64_t step)
{
    sqlite3 *db = NULL;
    int64_t revision;
    char *sql;

    if (sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE, NULL) != SQLITE_OK ||
        !sql_execute(db, "PRAGMA synchronous = FULL")) {
        fail(db, "open", path);
    }
    check_copy(db, path);
    revision = ask(db, "SELECT max(revision) FROM state", path);
    if (revision > INT64_MAX / 2 - step) {
        log_die("restore: the revision of %s is too high for --bump-revision",
                path);
    }
    sql = rewriting(cluster_id, member_id, plan_skip(revision, step).revision);
    if (!sql_execute(db, sql)) {
        fail(db, "rewrite", path);
    }
    log_line(
        LOG_INFO,
        "copied the backup to %s: revision %" PRId64 ", %" PRId64 " keys", path,
        ask(db, "SELECT revision FROM state", path),
        ask(db, "SELECT count(*) FROM " LIVE " WHERE place = 1 AND NOT deleted",
            path));
    if (sqlite3_close(db) != SQLITE_OK) {
        fail(db, "close", path);
    }
    free(sql);
}

/* As pawld opens it, which tells what is damaged, or not a state.db at all. */
static void check_as_state(const char *path, uint64_t cluster_id,
                           uint64_t member_id)
{
    char error[512];
    struct applier *applier;
    struct statedb *db;

    if (statedb_open(path, NULL, cluster_id, member_id, &db, error,
                     sizeof(error)) != STATEDB_OK) {
        log_die("restore: %s", error);
    }
    applier = applier_new();
    if (statedb_load(db, applier) != STATEDB_OK) {
        log_die("restore: %s", statedb_error(db));
    }
    applier_free(applier);
    statedb_close(db);
}

static void learn_ids(const char *path, uint64_t *cluster_id,
                      uint64_t *member_id)
{
    sqlite3 *db = NULL;
    sqlite3_stmt *q = NULL;

    if (sqlite3_open_v2(path, &db, SQLITE_OPEN_READONLY, NULL) != SQLITE_OK ||
        sqlite3_prepare_v2(db, "SELECT cluster_id, member_id FROM state", -1,
                           &q, NULL) != SQLITE_OK ||
        sqlite3_step(q) != SQLITE_ROW) {
        fail(db, "find the state of pawl in", path);
    }
    *cluster_id = sql_column_hex(q, 0);
    *member_id = sql_column_hex(q, 1);
    (void)sqlite3_finalize(q); /* it has answered */
    (void)sqlite3_close(db);   /* only read */
}

static void write_log(const char *path, uint64_t cluster_id, uint64_t self,
                      const struct raft_configuration *c)
{
    const struct raft_snapshot restored = {
        .index = RESTORED_INDEX, .term = RESTORED_TERM, .configuration = *c};
    struct store_options so = {.path = path,
                               .cluster_id = cluster_id,
                               .member_id = self,
                               .create = true,
                               .joined = true, /* the flags do not give it */
                               .store_id = random_u64() | 1};
    struct store *store;
    char error[512];

    if (store_open(&so, &store, error, sizeof(error)) != STORE_OK) {
        log_die("restore: %s", error);
    }
    if (write_voters(store, RESTORED_INDEX + 1, RESTORED_TERM, 0, c,
                     (struct slice){NULL, 0}, &restored) != STORE_OK) {
        log_die("restore: %s", store_error(store));
    }
    store_close(store);
}

/* As a snapshot that it had received. */
static void make_own(const char *path, uint64_t self,
                     const struct raft_configuration *c)
{
    char error[512];
    size_t size;
    uint8_t *data = raft_configuration_encode(c, &size);

    if (statedb_seal(path, error, sizeof(error)) != STATEDB_OK ||
        statedb_adopt(path, self, RESTORED_INDEX, (struct slice){data, size},
                      error, sizeof(error)) != STATEDB_OK) {
        log_die("restore: %s", error);
    }
    raft_mem_free(data);
}

static void drop(const char *path, const char *end)
{
    char *name = mem_printf("%s%s", path, end);

    files_remove_unsynced(name);
    free(name);
}

/* No data may be there but what an earlier attempt left. */
static void check_is_unused(const char *data_dir, bool is_begun)
{
    static const char *const before[] = {DATADIR_DRAFT ".new", NULL};
    static const char *const begun[] = {DATADIR_DRAFT "*", "raft.db",
                                        "raft.db-wal",     "raft.db-shm",
                                        "raft.db-journal", NULL};
    char *why = datadir_check_unused(data_dir, is_begun ? begun : before);

    if (why != NULL) {
        log_die("restore: %s", why);
    }
}

/* The draft is there before anything else can fail: from then on no member
 * starts on the directory. */
static void begin(const char *data_dir, const char *draft,
                  const char *raft_path)
{
    static const char *const ends[] = {"-wal", "-shm", "-journal"};
    bool is_begun = files_exist(draft);
    int error;

    check_is_unused(data_dir, is_begun);
    for (size_t i = 0; is_begun && i < ARRAY_LENGTH(ends); i++) {
        drop(draft, ends[i]);
        drop(raft_path, ends[i]);
    }
    if (is_begun) {
        drop(raft_path, "");
    }
    error = files_replace(draft, "", 0);
    if (error != 0) {
        log_die("restore: cannot write %s: %s", draft, strerror(error));
    }
}

/* The last step. All of it is in the one file by now. */
static void put_in_place(const char *draft, const char *path)
{
    char *wal = mem_printf("%s-wal", draft);
    int error = files_exist(wal) ? EBUSY : files_rename(draft, path);

    if (error != 0) {
        log_die("restore: cannot rename %s: %s", draft, strerror(error));
    }
    free(wal);
}

bool rescue_is_restored_alone(const struct store *store,
                              const struct store_content *log)
{
    const struct raft_configuration *c = &log->configuration;
    bool alone = store_joined(store) &&
                 log->first_prev_index == RESTORED_INDEX && c->n_servers == 1 &&
                 c->servers[0].id == store_member_id(store);

    for (size_t i = 1; alone && i < log->n_entries; i++) {
        alone = log->entries[i].type != RAFT_ENTRY_CONFIG;
    }
    return alone;
}

int rescue_restore(const struct options *o)
{
    char *raft_path = mem_printf("%s/raft.db", o->data_dir);
    char *state_path = mem_printf("%s/state.db", o->data_dir);
    char *draft = mem_printf("%s/" DATADIR_DRAFT, o->data_dir);
    struct member self = {.name = (char *)""};
    uint64_t cluster_id = random_u64() | 1, old_cluster, old_member;
    struct raft_configuration c;
    struct timespec now;
    char why[512];

    begin(o->data_dir, draft, raft_path);
    clock_gettime(CLOCK_REALTIME, &now); /* makes the id new, no more */
    self.peer_urls =
        url_list(o->initial_advertise_peer_urls, &self.n_peer_urls);
    self.id = membership_new_id(
        self.peer_urls, self.n_peer_urls, o->initial_cluster_token,
        (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec);
    if (!snapshot_check_sha256(o->restore_from, why, sizeof(why))) {
        log_die("restore: %s", why);
    }
    copy_database(o->restore_from, draft);
    learn_ids(draft, &old_cluster, &old_member);
    check_as_state(draft, old_cluster, old_member);
    rewrite(draft, cluster_id, self.id, o->revision_step);
    make_configuration(&c, &self, 1);
    make_own(draft, self.id, &c);
    write_log(raft_path, cluster_id, self.id, &c);
    put_in_place(draft, state_path);
    membership_target_release(&c);
    log_line(LOG_INFO,
             "created member %" PRIx64 " of the new cluster %" PRIx64
             " (the old one was %" PRIx64
             "): start pawld with the data directory %s, then add members",
             self.id, cluster_id, old_cluster, o->data_dir);
    url_list_free(self.peer_urls, self.n_peer_urls);
    free(raft_path);
    free(state_path);
    free(draft);
    return 0;
}
