/*
 * write.c - changesets into state.db, and the ids of its owner.
 */
#include "server/statedb/statedb.h"

#include <stdio.h>
#include <stdlib.h>

#include "proto/base/array.h"
#include "server/base/lockwait.h"
#include "server/statedb/internal.h"

/* Bind a row that q adds, with its checksum; the first column is at place. */
static bool bind_new_row(struct statedb *db, sqlite3_stmt *q, int place,
                         enum table_id t, const struct changeset_row *row)
{
    int n = statedb_tables[t].n_columns;
    int64_t checksum = statedb_row_checksum(t, row);

    db->rows_sum += (uint64_t)checksum;
    return statedb_bind_row(q, place, row, n) &&
           sql_bind_int(q, place + n, checksum);
}

static bool add_row(struct statedb *db, enum table_id t,
                    const struct changeset_row *row)
{
    return bind_new_row(db, db->q[Q_ADD + t], 1, t, row) &&
           sql_run(db->q[Q_ADD + t]);
}

/* Run one that returns the checksums of rows that go away. */
static bool remove_rows(struct statedb *db, sqlite3_stmt *q)
{
    while (sqlite3_step(q) == SQLITE_ROW) {
        db->rows_sum -= (uint64_t)sqlite3_column_int64(q, 0);
    }
    return sqlite3_reset(q) == SQLITE_OK;
}

/* The row with the same key, if there is one. */
static bool remove_row(struct statedb *db, enum table_id t,
                       const struct changeset_row *row)
{
    sqlite3_stmt *q = db->q[Q_REMOVE + t];

    return statedb_bind_row(q, 1, row, statedb_tables[t].n_key) &&
           remove_rows(db, q);
}

static bool bind_revision(struct statedb *db, sqlite3_stmt *q, int place,
                          struct changeset_row *row)
{
    if (row->kv.deleted) {
        row->kv.value = (struct slice){0};
    }
    return bind_new_row(db, q, place, T_REVISIONS, row) &&
           statedb_bind_value(db, q, place, row);
}

/* Add n_a_run of the waiting revisions with each run of q. */
static bool add_revisions(struct statedb *db, sqlite3_stmt *q, size_t n_a_run)
{
    ASSERT(db->n_waiting % n_a_run == 0); /* else the last would not run */
    for (size_t i = 0; i < db->n_waiting; i++) {
        int place = 1 + (REVISION_COLUMNS + PART_COLUMNS) * (int)(i % n_a_run);

        if (!bind_revision(db, q, place, &db->waiting[i]) ||
            ((i + 1) % n_a_run == 0 && !sql_run(q))) {
            return false;
        }
    }
    db->n_waiting = 0;
    return true;
}

static bool write_kv(struct statedb *db, const struct changeset_row *row)
{
    ASSERT(db->n_waiting < REVISIONS_AT_ONCE);
    db->waiting[db->n_waiting++] = *row; /* its strings are the changeset's */
    return db->n_waiting < REVISIONS_AT_ONCE ||
           add_revisions(db, db->q[Q_ADD_SIXTEEN], REVISIONS_AT_ONCE);
}

static int compare_places(const void *a, const void *b)
{
    const struct kv_place *x = a, *y = b;

    if (x->mod_revision != y->mod_revision) {
        return x->mod_revision < y->mod_revision ? -1 : 1;
    }
    return x->sub < y->sub ? -1 : x->sub > y->sub;
}

static bool remove_parts(struct statedb *db, struct parts parts)
{
    sqlite3_stmt *q = db->q[Q_REMOVE_PARTS];

    return sql_bind_int(q, 1, parts.first) && sql_bind_int(q, 2, parts.last) &&
           sql_run(q);
}

/* A damaged row may name the parts of other values, so it leaves its own. */
static bool remove_revision(struct statedb *db, struct kv_place place)
{
    sqlite3_stmt *q = db->q[Q_REMOVE + T_REVISIONS];
    struct changeset_row row;
    struct parts parts = {0};

    if (!sql_bind_int(q, 1, place.mod_revision) ||
        !sql_bind_int(q, 2, place.sub)) {
        return false;
    }
    while (sqlite3_step(q) == SQLITE_ROW) {
        db->rows_sum -= (uint64_t)sqlite3_column_int64(q, REVISION_COLUMNS - 1);
        if (statedb_has_parts(q) && statedb_read_row(q, T_REVISIONS, &row)) {
            parts = statedb_parts_of(q);
        }
    }
    return sqlite3_reset(q) == SQLITE_OK &&
           (parts.first == 0 || remove_parts(db, parts));
}

/* In the order of the file, so that each page is changed once. */
static bool remove_compacted(struct statedb *db)
{
    if (db->n_removals > 0) {
        qsort(db->removals, db->n_removals, sizeof(db->removals[0]),
              compare_places);
    }
    for (size_t i = 0; i < db->n_removals; i++) {
        if (!remove_revision(db, db->removals[i])) {
            return false;
        }
    }
    return true;
}

/* There may be one for each write of a client. DELETE with RETURNING would cost
 * twice as much as these two statements. */
static bool write_slot(struct statedb *db, const struct changeset_row *row)
{
    return statedb_bind_row(db->q[Q_GET_SLOT], 1, row, 2) &&
           remove_rows(db, db->q[Q_GET_SLOT]) &&
           bind_new_row(db, db->q[Q_SET_SLOT], 1, T_SLOTS, row) &&
           sql_run(db->q[Q_SET_SLOT]);
}

static bool write_configuration(struct statedb *db, struct slice encoded)
{
    sqlite3_stmt *q = db->q[Q_SET_CONFIGURATION];

    db->origin_sum = statedb_origin_checksum(&db->origin, encoded);
    return sql_bind_bytes(q, 1, encoded.data, encoded.size) && sql_run(q);
}

static bool write_row(struct statedb *db, const struct changeset_row *row)
{
    switch (row->kind) {
    case CHANGESET_KV:
        return write_kv(db, row);
    case CHANGESET_KV_REMOVED:
        ARRAY_PUSH(db->removals, db->n_removals, db->removals_capacity,
                   row->removed);
        return true;
    case CHANGESET_LEASE_GRANTED:
        return add_row(db, T_LEASES, row);
    case CHANGESET_LEASE_REVOKED:
        return remove_row(db, T_LEASES, row);
    case CHANGESET_LEASE_TIME:
        return remove_row(db, T_LEASE_TIMES, row) &&
               (row->lease_time.ms == 0 || add_row(db, T_LEASE_TIMES, row));
    case CHANGESET_SLOT:
        return write_slot(db, row);
    case CHANGESET_SLOT_REMOVED:
        return remove_row(db, T_SLOTS, row);
    case CHANGESET_MEMBERS_CLEARED:
        return remove_rows(db, db->q[Q_CLEAR_MEMBERS]);
    case CHANGESET_MEMBER:
        return remove_row(db, T_MEMBERS, row) && add_row(db, T_MEMBERS, row);
    case CHANGESET_MEMBER_REMOVED:
        return remove_row(db, T_REMOVED, row) && add_row(db, T_REMOVED, row);
    case CHANGESET_CONFIGURATION:
        return write_configuration(db, row->configuration);
    case CHANGESET_AUTH:
        return remove_row(db, T_AUTH, row) &&
               (row->auth.is_deleted || add_row(db, T_AUTH, row));
    case CHANGESET_ALARM:
        return row->alarm.is_active ? add_row(db, T_ALARMS, row)
                                    : remove_row(db, T_ALARMS, row);
    case CHANGESET_GUARD:
        return row->guard.lock.size > 0 ? add_row(db, T_GUARDS, row)
                                        : remove_row(db, T_GUARDS, row);
    case CHANGESET_STAMP:
        return (row->stamp.revision != 0 || remove_row(db, T_STAMPS, row)) &&
               add_row(db, T_STAMPS, row);
    case CHANGESET_LEVEL:
        return add_row(db, T_LEVELS, row);
    case CHANGESET_STAMP_REMOVED:
        return remove_row(db, T_STAMPS, row);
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
           sql_bind_int(q, 5, c->compacted) &&
           sql_bind_hex(q, 6, c->checksum) && sql_run(q);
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
    return add_revisions(db, db->q[Q_ADD + T_REVISIONS], 1) &&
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

/* ---- whose it is --------------------------------------------------------- */

/* The writer alone, of a file that is there; nothing is looked at. */
static enum statedb_status open_writer(struct statedb *db, const char *path,
                                       const char *vfs)
{
    enum statedb_status st;

    db->path = mem_strdup(path);
    db->vfs = vfs;
    st = statedb_open_writer(db, false);
    if (st == STATEDB_OK) {
        st = statedb_configure(db);
    }
    if (st == STATEDB_OK) {
        st = statedb_recover_wal(db);
    }
    return st == STATEDB_OK ? statedb_prepare_all(db) : st;
}

static bool change_owner(struct statedb *db, uint64_t member_id,
                         raft_index index, struct slice configuration)
{
    struct changeset c;

    return sql_run(db->q[Q_BEGIN]) &&
           sql_bind_hex(db->q[Q_SET_MEMBER], 1, member_id) &&
           sql_run(db->q[Q_SET_MEMBER]) &&
           sql_bind_u64(db->q[Q_SET_INSTALLED], 1, index) &&
           sql_run(db->q[Q_SET_INSTALLED]) &&
           write_configuration(db, configuration) &&
           statedb_read_state(db, &c) && statedb_read_origin(db) &&
           statedb_write_state(db, &c) && sql_run(db->q[Q_COMMIT]);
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

enum statedb_status statedb_set_cluster(const char *path, uint64_t cluster_id,
                                        char *error, size_t error_size)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));
    enum statedb_status st = open_writer(db, path, NULL);
    char *sql = mem_printf("UPDATE state SET cluster_id = '%016llx'",
                           (unsigned long long)cluster_id);
    struct changeset c;

    if (st == STATEDB_OK) {
        st = statedb_read_checks(db);
    }
    if (st == STATEDB_OK &&
        !(sql_run(db->q[Q_BEGIN]) && sql_execute(db->writer, sql) &&
          statedb_read_state(db, &c) && statedb_read_origin(db) &&
          statedb_write_state(db, &c) && sql_run(db->q[Q_COMMIT]))) {
        st = statedb_fail(db, "write the id of the cluster");
    }
    snprintf(error, error_size, "%s", db->error);
    statedb_close(db);
    free(sql);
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
