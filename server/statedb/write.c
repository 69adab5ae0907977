/*
 * write.c - writes changesets to state.db.
 *
 * A write has three phases. Usually all fit into one transaction:
 *
 *     1. add the new revisions
 *     2. change the other tables, and the row of state with the applied index
 *     3. remove what was compacted, the oldest first
 *
 * Each changed page needs space in the WAL until the next checkpoint. So phases
 * 1 and 3 commit whenever they have changed db->transaction_pages. After each
 * of these commits, the file still shows the state at one index: revisions
 * above the revision in the table state are "unfinished" and do not count, and
 * no request can read a compacted revision.
 */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/array.h"
#include "server/base/files.h"
#include "server/base/lockwait.h"
#include "server/base/logger.h"
#include "server/state/level.h"
#include "server/statedb/internal.h"

/* The WAL may exceed its usual size by one large value. */
#define WAL_SPARE_PAGES (2 * STATEDB_PAGES_PER_MIB)

/*
 * Bind a row that q adds, with its checksum; the first column is at parameter
 * index param.
 */
static bool bind_new_row(struct statedb *db, sqlite3_stmt *q, int param,
                         enum table_id t, const struct changeset_row *row)
{
    int n = statedb_tables[t].n_columns;
    int64_t checksum = statedb_row_checksum(t, row);

    db->rows_sum += (uint64_t)checksum;
    return statedb_bind_row(q, param, row, n) &&
           sql_bind_int(q, param + n, checksum);
}

static bool add_row(struct statedb *db, enum table_id t,
                    const struct changeset_row *row)
{
    return bind_new_row(db, db->q[Q_ADD + t], 1, t, row) &&
           sql_run(db->q[Q_ADD + t]);
}

/* Run q, which returns the checksums of deleted rows, and subtract them. */
static bool remove_rows(struct statedb *db, sqlite3_stmt *q)
{
    while (sqlite3_step(q) == SQLITE_ROW) {
        db->rows_sum -= (uint64_t)sqlite3_column_int64(q, 0);
    }
    return sqlite3_reset(q) == SQLITE_OK;
}

/* Delete the row that has the same key as row, if there is one. */
static bool remove_row(struct statedb *db, enum table_id t,
                       const struct changeset_row *row)
{
    sqlite3_stmt *q = db->q[Q_REMOVE + t];

    return statedb_bind_row(q, 1, row, statedb_tables[t].n_key) &&
           remove_rows(db, q);
}

static bool bind_revision(struct statedb *db, sqlite3_stmt *q, int param,
                          struct changeset_row *row)
{
    if (row->kv.deleted) {
        row->kv.value = (struct slice){};
    }
    return bind_new_row(db, q, param, T_REVISIONS, row) &&
           statedb_bind_value(db, q, param, row);
}

/* Insert all waiting revisions; each run of q inserts n_per_run of them. */
static bool add_revisions(struct statedb *db, sqlite3_stmt *q, size_t n_per_run)
{
    /* With a remainder, the last rows would not be inserted. */
    ASSERT(db->n_waiting % n_per_run == 0);
    for (size_t i = 0; i < db->n_waiting; i++) {
        int param =
            1 + (REVISION_COLUMNS + PART_COLUMNS) * (int)(i % n_per_run);

        if (!bind_revision(db, q, param, &db->waiting[i]) ||
            ((i + 1) % n_per_run == 0 && !sql_run(q))) {
            return false;
        }
    }
    db->n_waiting = 0;
    return true;
}

/*
 * Queue a revision for a multi-row insert. A large row is inserted immediately,
 * so that one statement changes only a few pages.
 */
static bool write_kv(struct statedb *db, const struct changeset_row *row)
{
    ASSERT(db->n_waiting < REVISIONS_AT_ONCE);
    /* A shallow copy: the changeset owns the strings. */
    db->waiting[db->n_waiting++] = *row;
    if (row->kv.key.size + row->kv.value.size > STATEDB_PAGE_BYTES / 4) {
        return add_revisions(db, db->q[Q_ADD + T_REVISIONS], 1);
    }
    return db->n_waiting < REVISIONS_AT_ONCE ||
           add_revisions(db, db->q[Q_ADD_SIXTEEN], REVISIONS_AT_ONCE);
}

static int compare_positions(const void *a, const void *b)
{
    const struct kv_position *x = a, *y = b;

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

/*
 * Delete a revision and the parts of its value. If the row is corrupt, no parts
 * are deleted, because its part ids may point to other values.
 */
static bool remove_revision(struct statedb *db, struct kv_position position)
{
    sqlite3_stmt *q = db->q[Q_REMOVE + T_REVISIONS];
    struct changeset_row row;
    struct parts parts = {};

    if (!sql_bind_int(q, 1, position.mod_revision) ||
        !sql_bind_int(q, 2, position.sub)) {
        return false;
    }
    while (sqlite3_step(q) == SQLITE_ROW) {
        db->rows_sum -=
            (uint64_t)sqlite3_column_int64(q, REVISION_CHECKSUM_COLUMN);
        if (statedb_has_large_value(q) &&
            statedb_read_row(q, T_REVISIONS, &row)) {
            parts = statedb_parts_of(q);
        }
    }
    return sqlite3_reset(q) == SQLITE_OK &&
           (parts.first == 0 || remove_parts(db, parts));
}

/*
 * Replace a session slot. Each write of a client may do this, so it must be
 * cheap: DELETE with RETURNING would cost twice as much as these two
 * statements.
 */
static bool write_slot(struct statedb *db, const struct changeset_row *row)
{
    return statedb_bind_row(db->q[Q_GET_SLOT], 1, row, 2) &&
           remove_rows(db, db->q[Q_GET_SLOT]) &&
           bind_new_row(db, db->q[Q_SET_SLOT], 1, T_SLOTS, row) &&
           sql_run(db->q[Q_SET_SLOT]);
}

bool statedb_write_configuration(struct statedb *db, struct slice encoded)
{
    sqlite3_stmt *q = db->q[Q_SET_CONFIGURATION];

    db->origin_sum = statedb_origin_checksum(&db->origin, encoded);
    return sql_bind_bytes(q, 1, encoded.data, encoded.size) && sql_run(q);
}

static bool write_row(struct statedb *db, const struct changeset_row *row)
{
    switch (row->kind) {
    case CHANGESET_KV:
    case CHANGESET_KV_REMOVED:
    case CHANGESET_REVMETA_REMOVED:
        return true; /* phases 1 and 3 handle these rows */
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
        return statedb_write_configuration(db, row->configuration);
    case CHANGESET_AUTH:
        return remove_row(db, T_AUTH, row) &&
               (row->auth.is_deleted || add_row(db, T_AUTH, row));
    case CHANGESET_ALARM:
        return row->alarm.is_active ? add_row(db, T_ALARMS, row)
                                    : remove_row(db, T_ALARMS, row);
    case CHANGESET_GUARD:
        return row->guard.lock.size > 0 ? add_row(db, T_GUARDS, row)
                                        : remove_row(db, T_GUARDS, row);
    case CHANGESET_REVMETA:
        return (row->revmeta.revision != 0 || remove_row(db, T_REVMETA, row)) &&
               add_row(db, T_REVMETA, row);
    case CHANGESET_LEVEL:
        return add_row(db, T_LEVELS, row) && (row->level < LEVEL_RETENTION ||
                                              statedb_add_retention_table(db));
    case CHANGESET_RETENTION:
        return remove_row(db, T_RETENTION, row) &&
               (row->retention.is_removed || add_row(db, T_RETENTION, row));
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

/* ---- transactions -------------------------------------------------------- */

static bool is_oversized(const struct statedb *db, int frames)
{
    return frames > 2 * db->wal_pages + WAL_SPARE_PAGES;
}

/*
 * Record whether a reader has kept the last checkpoint from emptying an
 * oversized WAL. On a full disk the WAL cannot grow that large, so it is enough
 * that a checkpoint is due. The report lasts until a checkpoint completes.
 */
static void report_pinned_wal(struct statedb *db)
{
    bool is_due = db->wal_frames >= db->wal_pages;
    bool was_pinned = db->pinned_wal_bytes > 0;
    bool is_pinned = is_oversized(db, db->wal_frames) ||
                     (is_due && (db->is_disk_full || was_pinned));
    char reader[64];

    if (is_pinned && !was_pinned) {
        lockwait_describe_holder(db->path, reader, sizeof(reader));
        log_line(LOG_WARN,
                 "%s: a reader in %s is blocking checkpoints, so the WAL keeps "
                 "growing; stop that process or its query",
                 db->path, reader);
    }
    db->pinned_wal_bytes =
        is_pinned ? (uint64_t)db->wal_frames * db->page_bytes : 0;
}

uint64_t statedb_pinned_wal_bytes(const struct statedb *db)
{
    return db->pinned_wal_bytes;
}

/*
 * Checkpoint the WAL. Returns an SQLite result code, which is SQLITE_OK if
 * another connection holds a lock.
 *
 * A fetch that began before the last commit would keep frames from being
 * copied. One that began before the checkpoint would keep the next write from
 * restarting the WAL. With many reads there is always such a fetch, so the WAL
 * would grow without the two waits.
 */
static int checkpoint(struct statedb *db)
{
    int frames = 0, moved = 0;
    int code;

    statedb_wait_for_fetches(db);
    code = sqlite3_wal_checkpoint_v2(
        db->writer, nullptr, SQLITE_CHECKPOINT_PASSIVE, &frames, &moved);
    statedb_wait_for_fetches(db);

    /* Truncate a WAL that a reader of another process has let grow. */
    if (code == SQLITE_OK && frames == moved && is_oversized(db, frames)) {
        code = sqlite3_wal_checkpoint_v2(
            db->writer, nullptr, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved);
    }
    if (code == SQLITE_OK && frames == moved) {
        db->wal_frames = 0;
        db->checkpointed_index = db->written_index;
    } else if (code == SQLITE_OK) {
        db->wal_frames = frames; /* an earlier process may have written them */
    }
    if (code == SQLITE_OK) {
        report_pinned_wal(db);
    }
    return lockwait_is_lock(code) ? SQLITE_OK : code;
}

/*
 * Restart a checkpointed WAL, with a write that changes nothing. Until then its
 * frames are valid. If one of them were corrupted after a crash, SQLite would
 * copy only the frames before it into the file again, and so overwrite intact
 * pages with older ones. Returns an SQLite result code.
 */
static int restart_wal(struct statedb *db)
{
    int64_t version;
    char sql[64];

    if (!sql_get_int(db->writer, "PRAGMA user_version", &version)) {
        return sqlite3_extended_errcode(db->writer);
    }
    snprintf(sql, sizeof(sql), "PRAGMA user_version = %d", (int)version);
    return sqlite3_exec(db->writer, sql, nullptr, nullptr, nullptr);
}

enum statedb_status statedb_checkpoint(struct statedb *db)
{
    bool has_written = db->wal_frames > 0;
    int code = checkpoint(db);

    if (code == SQLITE_OK && has_written && db->wal_frames == 0) {
        code = restart_wal(db);
    }
    /* A full disk or a lock counts as a success, because the data stays safe in
     * SQLite's WAL. */
    return code == SQLITE_OK || code == SQLITE_FULL || lockwait_is_lock(code)
               ? STATEDB_OK
               : statedb_fail(db, "checkpoint");
}

/* The number of pages that the open transaction has written to the WAL. */
static int pages_written(const struct statedb *db, bool starts_over)
{
    int n = 0, highest;

    (void)sqlite3_db_status(db->writer, SQLITE_DBSTATUS_CACHE_WRITE, &n,
                            &highest, starts_over); /* this call cannot fail */
    return n;
}

/*
 * Allocate the blocks that the file needs for a checkpoint after one more
 * transaction. While a reader prevents checkpoints, the WAL could otherwise
 * take that space. Only a checkpoint shrinks the WAL, so the disk would stay
 * full after the reader has ended. A file system without fallocate() is not
 * protected.
 */
static bool preallocate(struct statedb *db)
{
    int64_t pages;

    if (!sql_get_int(db->writer, "PRAGMA page_count", &pages)) {
        return false;
    }
    pages += db->transaction_pages + WAL_SPARE_PAGES;
    if (db->preallocated == nullptr) {
        db->preallocated = fopen(db->path, "r+e");
    }
    db->preallocation_failed =
        db->preallocated != nullptr &&
        fallocate(fileno(db->preallocated), FALLOC_FL_KEEP_SIZE, 0,
                  (off_t)pages * (off_t)db->page_bytes) != 0 &&
        files_is_no_space(errno);
    return !db->preallocation_failed;
}

bool statedb_begin(struct statedb *db)
{
    (void)pages_written(db, true);
    return (db->wal_frames < db->wal_pages || checkpoint(db) == SQLITE_OK) &&
           (db->wal_frames < db->wal_pages || preallocate(db)) &&
           sql_run(db->q[Q_BEGIN]);
}

/*
 * SQLite does not report how many changed pages its cache holds. So the cache
 * has half the size of a transaction, and the other half is counted when it is
 * written to the WAL.
 */
static bool is_transaction_full(const struct statedb *db)
{
    return pages_written(db, false) >= db->transaction_pages / 2;
}

static bool split_if_full(struct statedb *db)
{
    return !is_transaction_full(db) ||
           (sql_run(db->q[Q_COMMIT]) && statedb_begin(db));
}

/*
 * Commit, with the table state set from c. A later failure rolls back to this
 * point.
 */
static bool commit_state(struct statedb *db, const struct changeset *c)
{
    if (!statedb_write_state(db, c) || !sql_run(db->q[Q_COMMIT])) {
        return false;
    }
    db->committed.rows_sum = db->rows_sum;
    db->committed.origin_sum = db->origin_sum;
    db->written_index = c->index;
    db->has_unfinished = false;
    db->is_removing = true;
    return true;
}

static bool split_removal_if_full(struct statedb *db, const struct changeset *c)
{
    return !is_transaction_full(db) ||
           (commit_state(db, c) && statedb_begin(db));
}

/* row is a revision or revision metadata. */
static bool remove_to_pack(struct statedb *db, const struct changeset_row *row)
{
    if (row->kind == CHANGESET_REVMETA) {
        return remove_row(db, T_REVMETA, row);
    }
    ASSERT(row->kind == CHANGESET_KV);
    return remove_revision(
        db, (struct kv_position){row->kv.mod_revision, row->kv.sub});
}

bool statedb_write_again(struct statedb *db, const struct changeset_row *rows,
                         size_t *n)
{
    size_t n_removed = 0;
    bool ok = true;

    while (ok && n_removed < *n && !is_transaction_full(db)) {
        ok = remove_to_pack(db, &rows[n_removed++]);
    }
    *n = n_removed;
    db->n_waiting = 0;
    for (size_t i = 0; ok && i < n_removed; i++) {
        ok = rows[i].kind == CHANGESET_REVMETA
                 ? add_row(db, T_REVMETA, &rows[i])
                 : write_kv(db, &rows[i]);
    }
    return ok && add_revisions(db, db->q[Q_ADD + T_REVISIONS], 1);
}

/* ---- the phases ---------------------------------------------------------- */

/*
 * Remove the revisions of a write that has failed or was interrupted. Their
 * checksums were never added to the committed sum, so that sum stays as it is.
 */
static bool remove_unfinished(struct statedb *db)
{
    sqlite3_stmt *q = db->q[Q_UNFINISHED];
    bool ok = true, has_more = true;

    while (ok && has_more && sqlite3_step(q) == SQLITE_ROW) {
        struct kv_position position = {sqlite3_column_int64(q, 0),
                                       sqlite3_column_int64(q, 1)};

        ok = sqlite3_reset(q) == SQLITE_OK && remove_revision(db, position);
        /* Stop if the row was not found, as can happen in a corrupt b-tree. */
        has_more = db->rows_sum != db->committed.rows_sum;
        db->rows_sum = db->committed.rows_sum;
        ok = ok && split_if_full(db);
    }
    return ok && sqlite3_reset(q) == SQLITE_OK;
}

/* The rows of the changesets of one write, in order. */
struct rows {
    struct changeset *const *changes;
    size_t n;
    struct changeset_iterator at;
};

static bool next_row(struct rows *r, struct changeset_row *row)
{
    while (r->n > 0 && !changeset_next(r->changes[0], &r->at, row)) {
        *r = (struct rows){.changes = r->changes + 1, .n = r->n - 1};
    }
    return r->n > 0;
}

/* Phase 1. It also lists the revisions that phase 3 removes. */
static bool write_revisions(struct statedb *db, struct rows rows)
{
    struct changeset_row row;

    db->n_waiting = db->n_removals = 0;
    while (next_row(&rows, &row)) {
        if (row.kind == CHANGESET_KV_REMOVED) {
            ARRAY_PUSH(db->removals, db->n_removals, db->removals_capacity,
                       row.removed);
        } else if (row.kind == CHANGESET_KV &&
                   !((db->n_waiting > 0 || split_if_full(db)) &&
                     write_kv(db, &row))) {
            return false;
        }
    }
    return add_revisions(db, db->q[Q_ADD + T_REVISIONS], 1);
}

/* Phase 2, which is in one transaction with the applied index (G5). */
static bool write_others(struct statedb *db, struct rows rows)
{
    struct changeset_row row;

    db->removes_revmeta = false;
    while (next_row(&rows, &row)) {
        db->removes_revmeta |= row.kind == CHANGESET_REVMETA_REMOVED;
        if (!write_row(db, &row)) {
            return false;
        }
    }
    return true;
}

/*
 * Phase 3. Rows are deleted in the order of the file, so each page is changed
 * once, and the tombstone of a key is not removed before its puts. Revision
 * metadata is removed after its revisions.
 */
static bool remove_compacted(struct statedb *db, struct rows rows)
{
    const struct changeset *last = rows.changes[rows.n - 1];
    struct changeset_row row;
    bool ok = true;

    db->pack.has_holes |= db->n_removals > 0 || db->removes_revmeta;
    if (db->n_removals > 0) {
        qsort(db->removals, db->n_removals, sizeof(db->removals[0]),
              compare_positions);
    }
    for (size_t i = 0; ok && i < db->n_removals; i++) {
        ok = split_removal_if_full(db, last) &&
             remove_revision(db, db->removals[i]);
    }
    while (ok && db->removes_revmeta && next_row(&rows, &row)) {
        ok = row.kind != CHANGESET_REVMETA_REMOVED ||
             (split_removal_if_full(db, last) &&
              remove_row(db, T_REVMETA, &row));
    }
    return ok;
}

/* After a failure in phase 3, only that phase is retried. */
static bool write_all(struct statedb *db, struct changeset *const *changes,
                      size_t n)
{
    const struct rows rows = {.changes = changes, .n = n};

    return statedb_begin(db) &&
           (!db->has_unfinished || remove_unfinished(db)) &&
           (db->is_removing ||
            (write_revisions(db, rows) && write_others(db, rows))) &&
           remove_compacted(db, rows) && commit_state(db, changes[n - 1]);
}

enum statedb_status statedb_write(struct statedb *db,
                                  struct changeset *const *changes, size_t n)
{
    bool needs_checkpoint = false;
    enum statedb_status st;

    if (n == 0) {
        return STATEDB_OK;
    }
    for (size_t i = 0; i < n; i++) {
        ASSERT(i == 0 || changes[i - 1]->index <= changes[i]->index);
        needs_checkpoint |= changes[i]->needs_checkpoint;
    }
    db->committed.rows_sum = db->rows_sum;
    db->committed.origin_sum = db->origin_sum;
    if (!write_all(db, changes, n)) {
        st = statedb_fail(db, "write");
        db->is_disk_full = st == STATEDB_FULL;
        db->rows_sum = db->committed.rows_sum;
        db->origin_sum = db->committed.origin_sum;
        db->has_unfinished = true;
        if (sqlite3_get_autocommit(db->writer) == 0 &&
            !sql_execute(db->writer, "ROLLBACK")) {
            st = STATEDB_IO; /* the next start rolls the transaction back */
        }
        return st;
    }
    db->is_disk_full = false;
    db->is_removing = false;
    if (needs_checkpoint || db->wal_frames >= db->wal_pages) {
        st = statedb_checkpoint(db);
        if (st != STATEDB_OK) {
            return st;
        }
    }
    return statedb_measure(db);
}
