/*
 * scrub.c - reads the revisions of state.db again in steps, and checks each
 * row. This finds damage, and gives a hash that members compare.
 */

#include "server/statedb/internal.h"

/* A step ends after this many bytes of values, because writes wait for it. */
#define STEP_BYTES ((size_t)1 << 20)

enum statedb_status statedb_hash(struct statedb *db, struct statedb_hash *h,
                                 size_t n_max)
{
    sqlite3_stmt *q = db->q[Q_SCRUB];
    struct changeset_row row = {0};
    enum statedb_status st = STATEDB_OK;
    size_t n = 0, bytes = 0;
    /* Drop SQLite's cache, so that the rows are read from the file. */
    bool ok = sqlite3_db_release_memory(db->writer) == SQLITE_OK &&
              sql_bind_int(q, 1, h->at.mod_revision) &&
              sql_bind_int(q, 2, h->at.sub) &&
              sql_bind_int(q, 3, h->revision) &&
              sql_bind_int(q, 4, (int64_t)n_max);

    while (ok && st == STATEDB_OK && bytes < STEP_BYTES &&
           sqlite3_step(q) == SQLITE_ROW) {
        ok = statedb_read_row(q, T_REVISIONS, &row);
        st = ok ? statedb_read_value(db, q, &row) : st;
        h->sum += (uint64_t)sqlite3_column_int64(q, REVISION_COLUMNS - 1);
        bytes += row.kv.value.size;
        n++;
    }
    if (sqlite3_reset(q) != SQLITE_OK) {
        return statedb_fail(db, "check its revisions");
    }
    if (st != STATEDB_OK) {
        return st;
    }
    if (!ok) {
        return statedb_fail_with(
            db, STATEDB_CORRUPT,
            "revision %lld.%lld is damaged: its checksum is wrong",
            (long long)row.kv.mod_revision, (long long)row.kv.sub);
    }
    h->n_rows += n;
    h->done = n < n_max && bytes < STEP_BYTES;
    if (n > 0) {
        h->at = (struct kv_place){row.kv.mod_revision, row.kv.sub};
    }
    return STATEDB_OK;
}

enum statedb_status statedb_scrub(struct statedb *db, size_t n_max)
{
    enum statedb_status st;

    db->scrub.revision = INT64_MAX;
    st = statedb_hash(db, &db->scrub, n_max);
    if (db->scrub.done) {
        db->scrub = (struct statedb_hash){0}; /* start the next pass */
    }
    return st;
}
