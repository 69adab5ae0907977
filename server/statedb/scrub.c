/*
 * scrub.c - reads the revisions of state.db again incrementally, and checks
 * each row. This finds corruption, and gives a hash that members compare. It
 * also checks which pages count as unused.
 */

#include "raft/store/sql/file.h"
#include "server/base/diskread.h"
#include "server/statedb/internal.h"

/* A step ends after this many bytes, because writes wait for it. */
#define STEP_BYTES ((size_t)1 << 20)
/* The most calls of statedb_scrub() for one pass: 12 hours, at one a second. */
#define PASS_STEPS_MAX 43200
/* A row needs at least this much of the file, besides its key and value. */
#define ROW_BYTES_MIN 16

enum statedb_status statedb_hash(struct statedb *db, struct statedb_hash *h,
                                 size_t n_max)
{
    sqlite3_stmt *q = db->q[Q_SCRUB];
    struct changeset_row row = {};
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
        if (ok && statedb_has_large_value(q)) {
            st = statedb_read_next_value(db, statedb_large_value_of(q), &row);
        }
        h->sum += (uint64_t)sqlite3_column_int64(q, REVISION_CHECKSUM_COLUMN);
        bytes += ROW_BYTES_MIN + row.kv.key.size + row.kv.value.size;
        n++;
    }
    statedb_end_values(db);
    if (sqlite3_reset(q) != SQLITE_OK) {
        return statedb_fail(db, "verify the stored revisions");
    }
    if (st != STATEDB_OK) {
        return st;
    }
    if (!ok) {
        return statedb_fail_with(
            db, STATEDB_CORRUPT,
            "revision %lld.%lld is corrupt: checksum mismatch",
            (long long)row.kv.mod_revision, (long long)row.kv.sub);
    }
    h->n_rows += n;
    h->bytes += bytes;
    h->done = n < n_max && bytes < STEP_BYTES;
    if (n > 0) {
        h->at = (struct kv_position){row.kv.mod_revision, row.kv.sub};
    }
    return STATEDB_OK;
}

/* ---- unused pages -------------------------------------------------------- */

static enum statedb_status check_free_list(struct statedb *db)
{
    int code;

    (void)sqlite3_db_release_memory(db->writer); /* so that the file is read */
    code = sql_file_check_free_list(db->writer);
    return code == SQLITE_OK
               ? STATEDB_OK
               : statedb_fail_with(db, statedb_status_of(code),
                                   "cannot use the freelist: %s (SQLite %d)",
                                   diskread_error_or(sqlite3_errstr(code)),
                                   code);
}

/*
 * Checkpoint, and set *bytes to the size of the file. Returns false if that is
 * unknown, or if the WAL still has pages that the file does not have.
 */
static bool measure_checkpointed_file(struct statedb *db, uint64_t *bytes)
{
    sqlite3_file *file = nullptr;
    sqlite3_int64 size = 0;
    int frames = 0, moved = 0;
    int code = sqlite3_wal_checkpoint_v2(
        db->writer, nullptr, SQLITE_CHECKPOINT_PASSIVE, &frames, &moved);

    if (code != SQLITE_OK || frames != moved) {
        return false;
    }
    code = sqlite3_file_control(db->writer, "main", SQLITE_FCNTL_FILE_POINTER,
                                &file);
    if (code != SQLITE_OK ||
        file->pMethods->xFileSize(file, &size) != SQLITE_OK) {
        return false;
    }
    *bytes = (uint64_t)size;
    return true;
}

/* SQLite overwrites two kinds of pages: those in the free list, and those
 * beyond the number of pages in the header of the file. So both must be right.
 */
enum statedb_status statedb_check_unused_pages(struct statedb *db)
{
    uint64_t file_bytes;

    if (measure_checkpointed_file(db, &file_bytes) &&
        file_bytes > statedb_bytes(db)) {
        return statedb_fail_with(
            db, STATEDB_CORRUPT,
            "the file has more pages than its header declares");
    }
    return check_free_list(db);
}

/* ---- the scrub ----------------------------------------------------------- */

/* A large file gets larger steps, so that a pass ends within PASS_STEPS_MAX. */
static void size_steps(struct statedb *db)
{
    db->scrub_step_bytes = statedb_bytes_in_use(db) / PASS_STEPS_MAX;
}

static enum statedb_status begin_pass(struct statedb *db)
{
    enum statedb_status st = check_free_list(db);

    if (st == STATEDB_OK &&
        !sql_get_int(db->writer,
                     "SELECT coalesce(max(mod_revision), 1) FROM revisions",
                     &db->scrub.revision)) {
        return statedb_fail(db, "verify the stored revisions");
    }
    size_steps(db);
    return st;
}

enum statedb_status statedb_scrub(struct statedb *db, size_t n_max)
{
    struct statedb_hash *pass = &db->scrub;
    bool has_begun = pass->revision != 0;
    enum statedb_status st = has_begun ? STATEDB_OK : begin_pass(db);

    if (st != STATEDB_OK) {
        return st;
    }
    pass->bytes = 0;
    do {
        st = statedb_hash(db, pass, n_max);
    } while (st == STATEDB_OK && !pass->done &&
             pass->bytes <= db->scrub_step_bytes);
    if (pass->done) {
        *pass = (struct statedb_hash){};
        atomic_store(&db->scrubbed_ms, clock_ms());
        atomic_store(&db->scrub_began_ms, clock_ms());
    }
    return st;
}

uint64_t statedb_scrubbed_ms(const struct statedb *db)
{
    return atomic_load(&db->scrubbed_ms);
}

uint64_t statedb_scrub_run_ms(const struct statedb *db)
{
    /* The clock is read last, because a pass may end meanwhile. */
    uint64_t began_ms = atomic_load(&db->scrub_began_ms);

    return clock_ms() - began_ms;
}

struct statedb_scrub_pass statedb_scrub_pass(const struct statedb *db)
{
    return (struct statedb_scrub_pass){db->scrub.revision, db->scrub.at,
                                       statedb_scrub_run_ms(db)};
}

void statedb_resume_scrub(struct statedb *db, struct statedb_scrub_pass pass)
{
    db->scrub =
        (struct statedb_hash){.revision = pass.last_revision, .at = pass.at};
    size_steps(db);
    atomic_store(&db->scrub_began_ms, clock_ms() - pass.run_ms);
}
