/*
 * pack.c - defragments state.db: turns the free space within pages into free
 * pages.
 *
 * Rows are only appended, and SQLite merges a page only when two thirds of it
 * are empty. So the space of a compacted row between two live rows is not used
 * again.
 *
 * A pass goes through the revisions, and then through their metadata. Each step
 * is one transaction, which deletes some consecutive rows and adds them again.
 * They then fill their pages as new rows do. Only the ids of their parts
 * change. SQLite does not report how full a page is. So a step is tried in
 * SQLite's cache, and is rolled back if it has freed too few pages.
 */
#include <stdlib.h>

#include "proto/base/array.h"
#include "server/statedb/internal.h"

/* The rows of a step fill this fraction of a transaction. Their old pages, up
 * to three times as many, then fit into the cache. */
#define STEP_DIVISOR 6
/* A step must free more than this fraction of the size of its rows. */
#define GAIN_DIVISOR 64
/* The approximate size of a row without its strings. */
#define ROW_BYTES 32
/*
 * A larger value is not moved, since it shares almost none of its pages with
 * other rows.
 */
#define VALUE_BYTES_MAX (16 * (int64_t)STATEDB_PAGE_BYTES)

struct step {
    struct arena strings; /* of the rows */
    struct changeset_row *rows;
    size_t n_rows, capacity;
    uint64_t bytes;         /* the approximate size of the rows */
    struct kv_position end; /* the next step continues after this row */
    bool is_last;           /* the pass has no more rows in this table */
};

static struct kv_position position_of(const struct changeset_row *row)
{
    ASSERT(row->kind == CHANGESET_KV || row->kind == CHANGESET_REVMETA);
    return row->kind == CHANGESET_KV
               ? (struct kv_position){row->kv.mod_revision, row->kv.sub}
               : (struct kv_position){row->revmeta.revision, 0};
}

/* Copy a string of the current row, which SQLite reuses for the next row. */
static void keep_string(struct step *s, struct slice *string)
{
    string->data = arena_copy(&s->strings, string->data, string->size);
    s->bytes += string->size;
}

/* Check the current row of q, and add it to the step. A corrupt row must not be
 * added again, because it would get a valid checksum. */
static enum statedb_status take_row(struct statedb *db, sqlite3_stmt *q,
                                    struct step *s)
{
    struct changeset_row row;
    enum statedb_status st = STATEDB_OK;

    if (!statedb_read_row(q, db->pack.table, &row)) {
        return statedb_fail_with(
            db, STATEDB_CORRUPT,
            "a row in table %s is corrupt: checksum mismatch",
            statedb_tables[db->pack.table].name);
    }
    s->end = position_of(&row);
    s->bytes += ROW_BYTES;
    if (row.kind == CHANGESET_REVMETA) {
        keep_string(s, &row.revmeta.user);
    } else if (statedb_parts_of(q).size <= VALUE_BYTES_MAX) {
        st = statedb_read_value(db, q, &row);
        keep_string(s, &row.kv.key);
        keep_string(s, &row.kv.value);
    } else {
        return STATEDB_OK; /* a large value stays where it is */
    }
    ARRAY_PUSH(s->rows, s->n_rows, s->capacity, row);
    return st;
}

static enum statedb_status read_rows(struct statedb *db, struct step *s)
{
    const struct pack *p = &db->pack;
    sqlite3_stmt *q =
        db->q[p->table == T_REVMETA ? Q_PACK_REVMETA : Q_PACK_REVISIONS];
    uint64_t bytes_max =
        (uint64_t)db->transaction_pages * db->page_bytes / STEP_DIVISOR;
    enum statedb_status st = STATEDB_OK;
    bool ok = sql_bind_int(q, 1, p->at.mod_revision) &&
              sql_bind_int(q, 2, p->at.sub) &&
              sql_bind_int(q, 3, p->last_revision);

    while (ok && st == STATEDB_OK && s->bytes < bytes_max &&
           sqlite3_step(q) == SQLITE_ROW) {
        st = take_row(db, q, s);
    }
    s->is_last = s->bytes < bytes_max;
    if (sqlite3_reset(q) != SQLITE_OK || !ok) {
        return statedb_fail(db, "read the rows to defragment");
    }
    return st;
}

/* Write the rows again, and commit if that was worth it. Otherwise the
 * transaction stays open, and the caller rolls it back. */
static enum statedb_status move_rows(struct statedb *db, struct step *s)
{
    uint64_t sum = db->rows_sum, bytes_before, bytes_after;
    size_t n_moved = s->n_rows;
    bool has_gained, is_being_copied;

    if (!statedb_read_bytes_in_use(db, &bytes_before) ||
        !statedb_write_again(db, s->rows, &n_moved) ||
        !statedb_read_bytes_in_use(db, &bytes_after)) {
        return statedb_fail(db, "defragment the database");
    }
    /* The sum changes if a row that was read could not be found by its key. */
    if (db->rows_sum != sum) {
        return statedb_fail_with(db, STATEDB_CORRUPT,
                                 "the rows in table %s are out of order",
                                 statedb_tables[db->pack.table].name);
    }
    if (n_moved < s->n_rows) { /* the transaction became full */
        s->end = position_of(&s->rows[n_moved - 1]);
        s->is_last = false;
    }
    has_gained = bytes_after + s->bytes / GAIN_DIVISOR < bytes_before;
    /* A rollback would make SQLite restart each copy that is in progress. */
    is_being_copied = db->n_copies > 0;
    if ((has_gained || is_being_copied) && !sql_run(db->q[Q_COMMIT])) {
        return statedb_fail(db, "defragment the database");
    }
    return STATEDB_OK;
}

/* Set where the pass continues after a step. */
static void advance_pass(struct pack *p, const struct step *s)
{
    if (!s->is_last) {
        p->at = s->end;
    } else if (p->table == T_REVISIONS) {
        p->table = T_REVMETA;
        p->at = (struct kv_position){};
    } else {
        p->is_running = false;
    }
}

static enum statedb_status pack_next_rows(struct statedb *db)
{
    struct step s = {};
    uint64_t sum = db->rows_sum;
    enum statedb_status st;
    bool is_uncommitted;

    ASSERT(db->pack.table == T_REVISIONS || db->pack.table == T_REVMETA);
    if (!statedb_begin(db)) {
        return statedb_fail(db, "defragment the database");
    }
    arena_init(&s.strings);
    /* The WAL must not grow while a reader prevents its checkpoint. */
    st = db->wal_frames < db->wal_pages ? read_rows(db, &s) : STATEDB_LOCKED;
    if (st == STATEDB_OK) {
        st = move_rows(db, &s);
    }
    is_uncommitted = sqlite3_get_autocommit(db->writer) == 0;
    if (is_uncommitted && !sql_execute(db->writer, "ROLLBACK")) {
        st = statedb_fail_with(db, STATEDB_IO, "cannot roll back: %s",
                               sqlite3_errmsg(db->writer));
    }
    db->rows_sum = sum; /* a failure may have left it half changed */
    arena_release(&s.strings);
    free(s.rows);
    if (st != STATEDB_OK) {
        return st;
    }
    advance_pass(&db->pack, &s);
    return statedb_measure(db);
}

/* This clears is_due and has_holes. Revisions that are added during the pass
 * are not part of it, so it ends. */
static enum statedb_status begin_pass(struct statedb *db)
{
    struct changeset state;

    if (!statedb_read_state(db, &state)) {
        return statedb_fail(db, "read the state table");
    }
    db->pack = (struct pack){.is_running = true,
                             .shrinks = db->pack.shrinks,
                             .table = T_REVISIONS,
                             .last_revision = state.revision};
    return STATEDB_OK;
}

enum statedb_status statedb_pack(struct statedb *db,
                                 enum statedb_packing request, bool *more)
{
    struct pack *p = &db->pack;
    enum statedb_status st = STATEDB_OK;
    /*
     * A persistent space shortage requests STATEDB_PACK repeatedly. Those
     * requests are ignored during a defragmentation, which would otherwise
     * never end.
     */
    bool is_accepted = request == STATEDB_DEFRAGMENT ||
                       (request == STATEDB_PACK && !p->shrinks);

    if (is_accepted) {
        p->is_due = p->has_holes;
        p->shrinks = request == STATEDB_DEFRAGMENT;
    }
    if (db->gone) {
        *p = (struct pack){};
    } else if (p->is_running) {
        st = pack_next_rows(db);
    } else if (p->is_due) {
        st = begin_pass(db);
    } else if (p->shrinks) {
        st = statedb_shrink(db, INT64_MAX, true, &p->shrinks);
    }
    *more = p->is_running || p->is_due || p->shrinks;
    return st;
}
