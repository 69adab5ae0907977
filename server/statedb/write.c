/*
 * write.c - changesets into state.db, and its checksums anew.
 */
#include "server/statedb/statedb.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/store/file.h"
#include "server/base/lockwait.h"
#include "server/statedb/internal.h"

/* Run the statement that adds a row, with its checksum at that place. */
static bool add_row(struct statedb *db, sqlite3_stmt *q, int place,
                    int64_t checksum)
{
    db->rows_sum += (uint64_t)checksum;
    return sql_bind_int(q, place, checksum) && sql_run(q);
}

/* Run one that deletes rows and returns their checksums. */
static bool remove_rows(struct statedb *db, sqlite3_stmt *q)
{
    while (sqlite3_step(q) == SQLITE_ROW) {
        db->rows_sum -= (uint64_t)sqlite3_column_int64(q, 0);
    }
    return sqlite3_reset(q) == SQLITE_OK;
}

/* The columns of one of the rows that q adds, the first of them at place. */
static bool bind_revision(struct statedb *db, sqlite3_stmt *q, int place,
                          const struct kv_change *c)
{
    int64_t checksum = statedb_revision_checksum(c);

    db->rows_sum += (uint64_t)checksum;
    return sql_bind_int(q, place, c->mod_revision) &&
           sql_bind_int(q, place + 1, c->sub) &&
           sql_bind_int(q, place + 2, c->deleted) &&
           sql_bind_int(q, place + 3, c->create_revision) &&
           sql_bind_int(q, place + 4, c->version) &&
           sql_bind_int(q, place + 5, c->lease) &&
           sql_bind_bytes(q, place + 6, c->key.data, c->key.size) &&
           (c->deleted
                ? sqlite3_bind_null(q, place + 7) == SQLITE_OK
                : sql_bind_bytes(q, place + 7, c->value.data, c->value.size)) &&
           sql_bind_int(q, place + 8, checksum);
}

/* Add n_a_run of the waiting revisions with each run of q. */
static bool add_revisions(struct statedb *db, sqlite3_stmt *q, size_t n_a_run)
{
    ASSERT(db->n_waiting % n_a_run == 0); /* else the last would not run */
    for (size_t i = 0; i < db->n_waiting; i++) {
        int place = 1 + REVISION_COLUMNS * (int)(i % n_a_run);

        if (!bind_revision(db, q, place, &db->waiting[i]) ||
            ((i + 1) % n_a_run == 0 && !sql_run(q))) {
            return false;
        }
    }
    db->n_waiting = 0;
    return true;
}

static bool write_kv(struct statedb *db, const struct kv_change *c)
{
    ASSERT(db->n_waiting < REVISIONS_AT_ONCE);
    db->waiting[db->n_waiting++] = *c; /* its strings are the changeset's */
    return db->n_waiting < REVISIONS_AT_ONCE ||
           add_revisions(db, db->q[Q_ADD_SIXTEEN], REVISIONS_AT_ONCE);
}

static bool bind_text(sqlite3_stmt *q, int place, struct slice text)
{
    return sql_bind_text(q, place, text.data, text.size);
}

static bool write_member(struct statedb *db, const struct changeset_row *row)
{
    sqlite3_stmt *q = db->q[Q_PUT_MEMBER], *old = db->q[Q_REMOVE_MEMBER];

    return sql_bind_hex(old, 1, row->member.id) && remove_rows(db, old) &&
           sql_bind_hex(q, 1, row->member.id) &&
           sql_bind_int(q, 2, row->member.is_learner) &&
           bind_text(q, 3, row->member.name) &&
           bind_text(q, 4, row->member.peer_urls) &&
           bind_text(q, 5, row->member.client_urls) &&
           sql_bind_int(q, 6, row->member.auto_promote) &&
           sql_bind_hex(q, 7, row->member.replaces) &&
           sql_bind_hex(q, 8, row->member.store_id) &&
           sql_bind_bytes(q, 9, row->member.peer_key.data,
                          row->member.peer_key.size) &&
           add_row(db, q, 10, statedb_member_checksum(&row->member));
}

/* Again and again is fine. */
static bool write_removed(struct statedb *db, uint64_t id)
{
    return sql_bind_hex(db->q[Q_FORGET_REMOVED], 1, id) &&
           remove_rows(db, db->q[Q_FORGET_REMOVED]) &&
           sql_bind_hex(db->q[Q_PUT_REMOVED], 1, id) &&
           add_row(db, db->q[Q_PUT_REMOVED], 2, statedb_removed_checksum(id));
}

static bool add_lease(struct statedb *db, int64_t id, int64_t ttl_s,
                      int64_t granted_index)
{
    sqlite3_stmt *q = db->q[Q_ADD_LEASE];

    return sql_bind_int(q, 1, id) && sql_bind_int(q, 2, ttl_s) &&
           sql_bind_int(q, 3, granted_index) &&
           add_row(db, q, 4, statedb_lease_checksum(id, ttl_s, granted_index));
}

static bool remove_lease(struct statedb *db, int64_t id)
{
    return sql_bind_int(db->q[Q_REMOVE_LEASE], 1, id) &&
           remove_rows(db, db->q[Q_REMOVE_LEASE]);
}

static bool write_lease_time(struct statedb *db, int64_t id, int64_t ms)
{
    sqlite3_stmt *q = db->q[Q_ADD_LEASE_TIME];

    return sql_bind_int(db->q[Q_REMOVE_LEASE_TIME], 1, id) &&
           remove_rows(db, db->q[Q_REMOVE_LEASE_TIME]) &&
           (ms == 0 ||
            (sql_bind_int(q, 1, id) && sql_bind_int(q, 2, ms) &&
             add_row(db, q, 3, statedb_lease_time_checksum(id, ms))));
}

static bool write_auth(struct statedb *db, const struct auth_record *r)
{
    sqlite3_stmt *old = db->q[Q_REMOVE_AUTH], *q = db->q[Q_ADD_AUTH];

    return sql_bind_int(old, 1, r->kind) && bind_text(old, 2, r->name) &&
           remove_rows(db, old) &&
           (r->is_deleted ||
            (sql_bind_int(q, 1, r->kind) && bind_text(q, 2, r->name) &&
             sql_bind_bytes(q, 3, r->data.data, r->data.size) &&
             add_row(db, q, 4, statedb_auth_checksum(r))));
}

static bool write_alarm(struct statedb *db, const struct changeset_row *row)
{
    bool is_active = row->alarm.is_active;
    sqlite3_stmt *q = db->q[is_active ? Q_ADD_ALARM : Q_REMOVE_ALARM];
    int64_t checksum =
        statedb_alarm_checksum(row->alarm.member, row->alarm.type);

    return sql_bind_hex(q, 1, row->alarm.member) &&
           sql_bind_int(q, 2, row->alarm.type) &&
           (is_active ? add_row(db, q, 3, checksum) : remove_rows(db, q));
}

static void keep_removal(struct statedb *db, struct kv_place place)
{
    if (db->n_removals == db->removals_capacity) {
        db->removals_capacity = db->n_removals > 0 ? db->n_removals * 2 : 64;
        db->removals = mem_realloc(db->removals, db->removals_capacity,
                                   sizeof(db->removals[0]));
    }
    db->removals[db->n_removals++] = place;
}

static int compare_places(const void *a, const void *b)
{
    const struct kv_place *x = a, *y = b;

    if (x->mod_revision != y->mod_revision) {
        return x->mod_revision < y->mod_revision ? -1 : 1;
    }
    return x->sub < y->sub ? -1 : x->sub > y->sub;
}

/* In the order of the file, so that each page is changed once. */
static bool remove_compacted(struct statedb *db)
{
    sqlite3_stmt *q = db->q[Q_REMOVE_REVISION];

    if (db->n_removals > 0) {
        qsort(db->removals, db->n_removals, sizeof(db->removals[0]),
              compare_places);
    }
    for (size_t i = 0; i < db->n_removals; i++) {
        if (!sql_bind_int(q, 1, db->removals[i].mod_revision) ||
            !sql_bind_int(q, 2, db->removals[i].sub) || !remove_rows(db, q)) {
            return false;
        }
    }
    return true;
}

static bool write_row(struct statedb *db, const struct changeset_row *row)
{
    switch (row->kind) {
    case CHANGESET_KV:
        return write_kv(db, &row->kv);
    case CHANGESET_LEASE_GRANTED:
        return add_lease(db, row->lease.id, row->lease.ttl_s,
                         (int64_t)row->lease.granted_index);
    case CHANGESET_LEASE_ENDING:
        return remove_lease(db, row->lease.id) &&
               add_lease(db, row->lease.id, 0,
                         (int64_t)row->lease.granted_index);
    case CHANGESET_LEASE_REVOKED:
        return remove_lease(db, row->lease.id);
    case CHANGESET_MEMBERS_CLEARED:
        return remove_rows(db, db->q[Q_CLEAR_MEMBERS]);
    case CHANGESET_MEMBER:
    case CHANGESET_MEMBER_WITH_KEY:
        return write_member(db, row);
    case CHANGESET_CONFIGURATION:
        db->origin_sum =
            statedb_origin_checksum(&db->origin, row->configuration);
        return sql_bind_bytes(db->q[Q_SET_CONFIGURATION], 1,
                              row->configuration.data,
                              row->configuration.size) &&
               sql_run(db->q[Q_SET_CONFIGURATION]);
    case CHANGESET_MEMBER_REMOVED:
        return write_removed(db, row->member.id);
    case CHANGESET_KV_REMOVED:
        keep_removal(db, row->removed);
        return true;
    case CHANGESET_LEASE_TIME:
        return write_lease_time(db, row->lease_time.id, row->lease_time.ms);
    case CHANGESET_AUTH:
        return write_auth(db, &row->auth);
    case CHANGESET_ALARM:
        return write_alarm(db, row);
    }
    return false;
}

bool statedb_write_state(struct statedb *db, const struct changeset *c)
{
    sqlite3_stmt *q = db->q[Q_SET_STATE], *checks = db->q[Q_SET_CHECKS];

    return sql_bind_int(checks, 1, (int64_t)db->rows_sum) &&
           sql_bind_int(
               checks, 2,
               statedb_state_checksum(c, db->rows_sum, db->origin_sum)) &&
           sql_run(checks) && sql_bind_int(q, 1, (int64_t)c->index) &&
           sql_bind_int(q, 2, (int64_t)c->term) &&
           sql_bind_int(q, 3, c->revision) && sql_bind_hex(q, 4, c->digest) &&
           sql_bind_int(q, 5, c->compacted) && sql_run(q);
}

/* All in one transaction, the applied index as well (G5). */
static bool write_all(struct statedb *db, struct changeset *const *changes,
                      size_t n)
{
    db->n_waiting = db->n_removals = 0;
    if (!sql_run(db->q[Q_BEGIN])) {
        return false;
    }
    for (size_t i = 0; i < n; i++) {
        struct changeset_place at = {0};
        struct changeset_row row;

        ASSERT(i == 0 || changes[i - 1]->index <= changes[i]->index);
        while (changeset_next(changes[i], &at, &row)) {
            if (!write_row(db, &row)) {
                return false;
            }
        }
    }
    return add_revisions(db, db->q[Q_ADD_REVISION], 1) &&
           remove_compacted(db) && statedb_write_state(db, changes[n - 1]) &&
           sql_run(db->q[Q_COMMIT]);
}

/*
 * Move the WAL into the file. A reader at work keeps part of it back, and so
 * does a full disk, which is no error: the next commit tries again.
 */
enum statedb_status statedb_checkpoint(struct statedb *db)
{
    int frames = 0, moved = 0;
    int code = sqlite3_wal_checkpoint_v2(
        db->writer, NULL, SQLITE_CHECKPOINT_PASSIVE, &frames, &moved);

    if (code == SQLITE_FULL) {
        return STATEDB_OK; /* what it holds is safe there */
    }
    if (code != SQLITE_OK && !lockwait_is_lock(code)) {
        return statedb_fail(db, "checkpoint");
    }
    if (code == SQLITE_OK && frames == moved) {
        db->wal_frames = 0;
    }
    return STATEDB_OK;
}

enum statedb_status statedb_write(struct statedb *db,
                                  struct changeset *const *changes, size_t n)
{
    uint64_t rows_sum = db->rows_sum;
    int64_t origin_sum = db->origin_sum;
    enum statedb_status st;

    if (n == 0) {
        return STATEDB_OK;
    }
    if (!write_all(db, changes, n)) {
        st = statedb_fail(db, "write");
        db->rows_sum = rows_sum; /* as the file has it */
        db->origin_sum = origin_sum;
        if (sqlite3_get_autocommit(db->writer) == 0 &&
            !sql_execute(db->writer, "ROLLBACK")) {
            st = STATEDB_IO; /* recovery at the next start does the same */
        }
        return st;
    }
    if (db->wal_frames >= db->wal_pages) {
        st = statedb_checkpoint(db);
        if (st != STATEDB_OK) {
            return st;
        }
    }
    return statedb_measure(db);
}

/* ---- sealing ------------------------------------------------------------- */

#define ADD_CHECKSUM                                                           \
    "UPDATE revisions SET checksum = ? WHERE mod_revision = ? AND sub = ?"

/* Rows that were added without a checksum get theirs. */
static bool seal_revisions(struct statedb *db)
{
    sqlite3_stmt *q = db->q[Q_ALL_REVISIONS], *put = NULL;
    bool ok = sqlite3_prepare_v2(db->writer, ADD_CHECKSUM, -1, &put, NULL) ==
              SQLITE_OK;

    while (ok && sqlite3_step(q) == SQLITE_ROW) {
        struct kv_change c;

        if (!statedb_read_revision(q, &c) && sqlite3_column_int64(q, 8) == 0) {
            ok = sql_bind_int(put, 1, statedb_revision_checksum(&c)) &&
                 sql_bind_int(put, 2, c.mod_revision) &&
                 sql_bind_int(put, 3, c.sub) && sql_run(put);
        }
    }
    ok = sqlite3_reset(q) == SQLITE_OK && ok;
    (void)sqlite3_finalize(put); /* what failed was looked at */
    return ok;
}

static bool seal_sums(struct statedb *db)
{
    static const int tables[] = {
        Q_ALL_REVISIONS, Q_ALL_LEASES, Q_ALL_LEASE_TIMES, Q_ALL_MEMBERS,
        Q_ALL_REMOVED,   Q_ALL_AUTH,   Q_ALL_ALARMS};
    struct changeset c;

    db->rows_sum = 0;
    for (size_t i = 0; i < ARRAY_LENGTH(tables); i++) {
        sqlite3_stmt *q = db->q[tables[i]];
        int last = sqlite3_column_count(q) - 1;

        while (sqlite3_step(q) == SQLITE_ROW) {
            db->rows_sum += (uint64_t)sqlite3_column_int64(q, last);
        }
        if (sqlite3_reset(q) != SQLITE_OK) {
            return false;
        }
    }
    return statedb_read_state(db, &c) && statedb_read_origin(db) &&
           statedb_write_state(db, &c);
}

/* The writer alone, of a file that is there; nothing is looked at. */
static enum statedb_status open_writer(struct statedb *db, const char *path,
                                       const char *vfs)
{
    enum statedb_status st;

    db->path = mem_strdup(path);
    st = sqlite3_open_v2(path, &db->writer,
                         SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX,
                         vfs) == SQLITE_OK
             ? statedb_configure(db)
             : statedb_fail_with(db, STATEDB_IO, "cannot open it");
    if (st == STATEDB_OK &&
        store_file_write_wal_again(db->writer) != SQLITE_OK) {
        st = statedb_fail(db, "recover its write-ahead log");
    }
    return st == STATEDB_OK ? statedb_prepare_all(db) : st;
}

enum statedb_status statedb_seal(const char *path, char *error,
                                 size_t error_size)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));
    enum statedb_status st = open_writer(db, path, NULL);

    if (st == STATEDB_OK && !(sql_run(db->q[Q_BEGIN]) && seal_revisions(db) &&
                              seal_sums(db) && sql_run(db->q[Q_COMMIT]))) {
        st = statedb_fail(db, "write its checksums");
    }
    snprintf(error, error_size, "%s", db->error);
    statedb_close(db);
    return st;
}

/* ---- whose it is --------------------------------------------------------- */

#define SET_MEMBER "UPDATE state SET member_id = ?"
#define SET_INSTALLED "UPDATE raft SET installed_index = ?"

static bool run_once(struct statedb *db, const char *sql, bool is_hex,
                     uint64_t number)
{
    sqlite3_stmt *q = NULL;
    bool ok = sqlite3_prepare_v2(db->writer, sql, -1, &q, NULL) == SQLITE_OK &&
              (is_hex ? sql_bind_hex(q, 1, number)
                      : sql_bind_int(q, 1, (int64_t)number)) &&
              sql_run(q);

    (void)sqlite3_finalize(q); /* what failed was looked at */
    return ok;
}

static bool change_owner(struct statedb *db, uint64_t member_id,
                         raft_index index, struct slice configuration)
{
    struct changeset c;

    return sql_run(db->q[Q_BEGIN]) &&
           run_once(db, SET_MEMBER, true, member_id) &&
           run_once(db, SET_INSTALLED, false, index) &&
           sql_bind_bytes(db->q[Q_SET_CONFIGURATION], 1, configuration.data,
                          configuration.size) &&
           sql_run(db->q[Q_SET_CONFIGURATION]) && statedb_read_state(db, &c) &&
           statedb_read_origin(db) && statedb_write_state(db, &c) &&
           sql_run(db->q[Q_COMMIT]);
}

enum statedb_status statedb_adopt(const char *path, uint64_t member_id,
                                  raft_index index, struct slice configuration,
                                  char *error, size_t error_size)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));
    enum statedb_status st = open_writer(db, path, NULL);

    if (st == STATEDB_OK) {
        st = statedb_read_checks(db);
    }
    if (st == STATEDB_OK &&
        !change_owner(db, member_id, index, configuration)) {
        st = statedb_fail(db, "write the id of this member");
    }
    snprintf(error, error_size, "%s", db->error);
    statedb_close(db);
    return st;
}

enum statedb_status statedb_read_ids(const char *path, const char *vfs,
                                     uint64_t *cluster_id, uint64_t *member_id)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));
    enum statedb_status st = open_writer(db, path, vfs);

    if (st == STATEDB_OK) {
        st = statedb_read_checks(db);
    }
    if (st == STATEDB_OK) {
        *cluster_id = db->origin.cluster_id;
        *member_id = db->origin.member_id;
    }
    statedb_close(db);
    return st;
}
