/*
 * restore.c - checks a backup, and rewrites it for a new cluster.
 */
#include "server/recovery/restore.h"

#include <errno.h>
#include <inttypes.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

#include "raft/store/sql.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/recovery/datadir.h"
#include "server/recovery/founding.h"
#include "server/snapshot/file.h"
#include "server/state/membership.h"

#define LIVE                                                                   \
    "(SELECT key, lease, deleted, row_number() OVER (PARTITION BY key "        \
    "ORDER BY mod_revision DESC, sub DESC) AS place FROM revisions)"

static void fail(sqlite3 *db, const char *doing, const char *path)
{
    log_die("restore: cannot %s %s: %s", doing, path,
            db != NULL ? sqlite3_errmsg(db) : "out of memory");
}

static int64_t query(sqlite3 *db, const char *sql, const char *path)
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

/* SQLite's backup API also copies the content of the file's WAL. */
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
    if (code != SQLITE_DONE) { /* sqlite3_errmsg() does not have it */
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
 * No entry of the new log contains this state. So it counts as a snapshot of
 * entry 1, and each member that joins gets a snapshot. The keys of leases get
 * tombstones. All older revisions are compacted: clients may have seen others
 * with the same numbers, so a watch that continues from one has to be canceled.
 */
#define RESTORED_INDEX 1
#define RESTORED_TERM 1

static char *rewrite_sql(uint64_t cluster_id, uint64_t member_id,
                         int64_t revision)
{
    return mem_printf(
        "BEGIN IMMEDIATE;"
        "UPDATE state SET cluster_id = '%016" PRIx64
        "', member_id = '%016" PRIx64
        "', applied_index = %d, applied_term = %d, "
        "applied_checksum = '0000000000000000', revision = %" PRId64 ";"
        "INSERT INTO revisions (mod_revision, sub, deleted, create_revision, "
        "version, lease, key, value, checksum) "
        "SELECT (SELECT revision FROM state) + 1, "
        "row_number() OVER (ORDER BY key) - 1, 1, 0, 0, 0, key, NULL, 0 "
        "FROM " LIVE " WHERE place = 1 AND NOT deleted AND lease <> 0;"
        "UPDATE state SET revision = revision + 1 WHERE changes() > 0;"
        "UPDATE state SET compacted = revision;"
        "DELETE FROM leases;"
        "DELETE FROM lease_times;"
        "DELETE FROM session_slots;"
        "DELETE FROM alarms;"
        "DELETE FROM members;"
        "DELETE FROM removed_members;"
        "COMMIT",
        cluster_id, member_id, RESTORED_INDEX, RESTORED_TERM, revision);
}

/* Returns the newest revision. */
static int64_t rewrite(const char *path, uint64_t cluster_id,
                       uint64_t member_id, int64_t step)
{
    sqlite3 *db = NULL;
    int64_t revision;
    char *sql;

    if (sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE, NULL) != SQLITE_OK ||
        !sql_execute(db, "PRAGMA synchronous = FULL")) {
        fail(db, "open", path);
    }
    check_copy(db, path);
    revision = query(db, "SELECT max(revision) FROM state", path);
    if (revision > INT64_MAX / 2 - step) {
        log_die("restore: the revision of %s is too high for --bump-revision",
                path);
    }
    sql = rewrite_sql(cluster_id, member_id, revision + step);
    if (!sql_execute(db, sql)) {
        fail(db, "rewrite", path);
    }
    revision = query(db, "SELECT revision FROM state", path);
    log_line(LOG_INFO,
             "copied the backup to %s: revision %" PRId64 ", %" PRId64 " keys",
             path, revision,
             query(db,
                   "SELECT count(*) FROM " LIVE
                   " WHERE place = 1 AND NOT deleted",
                   path));
    if (sqlite3_close(db) != SQLITE_OK) {
        fail(db, "close", path);
    }
    free(sql);
    return revision;
}

/* Load it as pawld does, which finds damage. Returns a hash that is equal for
 * two backups if they have the same state and are raised by the same step. */
static uint64_t check_as_state(const char *path, uint64_t cluster_id,
                               uint64_t member_id, int64_t step)
{
    char error[512], text[128];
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
    (void)snprintf(text, sizeof(text),
                   "%" PRIx64 " %" PRIu64 " %" PRIx64 " %" PRId64, cluster_id,
                   applier_index(applier), applier_digest(applier), step);
    applier_free(applier);
    statedb_close(db);
    return membership_digest(text, strlen(text));
}

static void read_ids(const char *path, uint64_t *cluster_id,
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
    (void)sqlite3_finalize(q); /* the row is read */
    (void)sqlite3_close(db);   /* only read */
}

/* Mark the file as a snapshot that this member has installed. Its configuration
 * keeps --initial-cluster for the first start. */
static void adopt(const char *path, const struct options *o)
{
    struct buffer c = {0};
    char error[512];

    founding_encode(o->founders, o->n_founders, &c);
    if (statedb_seal(path, error, sizeof(error)) != STATEDB_OK ||
        statedb_adopt(path, o->member_id, RESTORED_INDEX,
                      (struct slice){c.data, c.size}, error,
                      sizeof(error)) != STATEDB_OK) {
        log_die("restore: %s", error);
    }
    buffer_release(&c);
}

/* Create the draft before any other step can fail: from then on no member
 * starts in the directory. */
static void begin(const char *data_dir, const char *draft)
{
    static const char *const ends[] = {"-wal", "-shm", "-journal"};
    static const char *const before[] = {DATADIR_DRAFT ".new", NULL};
    static const char *const begun[] = {DATADIR_DRAFT "*", NULL};
    char *why =
        datadir_check_unused(data_dir, files_exist(draft) ? begun : before);
    int error;

    if (why != NULL) {
        log_die("restore: %s", why);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(ends); i++) {
        char *name = mem_printf("%s%s", draft, ends[i]);

        files_remove_unsynced(name);
        free(name);
    }
    error = files_replace(draft, "", 0);
    if (error != 0) {
        log_die("restore: cannot write %s: %s", draft, strerror(error));
    }
}

/* The last step. A WAL would have content that the file lacks. */
static void put_in_place(const char *draft, const char *path)
{
    char *wal = mem_printf("%s-wal", draft);
    int error = files_exist(wal) ? EBUSY : files_rename(draft, path);

    if (error != 0) {
        log_die("restore: cannot rename %s: %s", draft, strerror(error));
    }
    free(wal);
}

void restore_backup(const struct options *o)
{
    char *state_path = mem_printf("%s/state.db", o->data_dir);
    char *draft = mem_printf("%s/" DATADIR_DRAFT, o->data_dir);
    uint64_t old_cluster, old_member, hash;
    struct founding_note note;
    char why[512], *error;

    begin(o->data_dir, draft);
    if (!snapshot_check_sha256(o->restore_from, why, sizeof(why))) {
        log_die("restore: %s", why);
    }
    copy_database(o->restore_from, draft);
    read_ids(draft, &old_cluster, &old_member);
    hash = check_as_state(draft, old_cluster, old_member, o->revision_step);
    note.backup_id = membership_recovered_id(o->cluster_id, hash);
    note.revision =
        rewrite(draft, note.backup_id, o->member_id, o->revision_step);
    adopt(draft, o);
    /* Else the first start would set it aside, and have no other copy. */
    (void)check_as_state(draft, note.backup_id, o->member_id, 0);
    error = founding_begin(o->data_dir, note);
    if (error != NULL) {
        log_die("restore: %s", error);
    }
    put_in_place(draft, state_path);
    log_line(LOG_INFO,
             "created member %" PRIx64 " of a new cluster in %s, from a backup "
             "of cluster %" PRIx64 ": %s",
             o->member_id, o->data_dir, old_cluster,
             o->n_founders > 1
                 ? "restore the same backup for each member of "
                   "--initial-cluster, then start them all"
                 : "start pawld with this data directory, then add members");
    free(state_path);
    free(draft);
}

/* ---- the first start after it -------------------------------------------- */

static bool decode_founders(struct restored *r, const struct buffer *encoded)
{
    struct arena arena;

    if (!raft_configuration_decode(&r->log.configuration, encoded->data,
                                   encoded->size)) {
        return false;
    }
    arena_init(&arena);
    members_update(&r->founders, &r->log.configuration,
                   members_decode(&r->log.configuration, &arena));
    arena_release(&arena);
    r->log.first_prev_index = RESTORED_INDEX;
    r->log.first_prev_term = RESTORED_TERM;
    return members_find(&r->founders, r->member_id) != NULL;
}

char *restored_read(struct restored *r, const char *data_dir)
{
    char *path = mem_printf("%s/state.db", data_dir), *error = NULL;
    char why[512] = "it is missing, damaged, or another file";
    struct statedb_log_start start = {0};
    struct statedb *db = NULL;
    uint64_t cluster_id;

    if (statedb_read_ids(path, NULL, &cluster_id, &r->member_id) !=
            STATEDB_OK ||
        statedb_open(path, NULL, cluster_id, r->member_id, &db, why,
                     sizeof(why)) != STATEDB_OK ||
        statedb_get_log_start(db, &start) != STATEDB_OK ||
        start.installed_index != RESTORED_INDEX ||
        !decode_founders(r, &start.configuration)) {
        error = mem_printf("cannot read the restored %s: %s; empty the data "
                           "directory and restore again",
                           path, why);
    }
    buffer_release(&start.configuration);
    statedb_close(db);
    free(path);
    return error;
}

void restored_release(struct restored *r)
{
    members_release(&r->founders);
    store_content_release(&r->log);
}
