/*
 * largevalue.c - large values, which are not in the row of their revision.
 *
 *     revisions     ... key, value NULL, first_part 7, last_part 9
 *     value_parts   7: whole pages | 8: 652 bytes | 9: the rest
 *
 * So a start can read all revisions without reading their large values. And
 * pages are nearly full for values of any size: SQLite would give a whole page
 * to a row of a little more than half a page.
 *
 * The first parts of a value that is larger than a page fill whole overflow
 * pages. Compaction frees overflow pages without writing them, whereas each
 * page from which it deletes a row is written to the WAL and to the file again.
 *
 * The row of the revision has two checksums. The column checksum includes the
 * value, as in any other row, and is the same on all members. The column
 * head_checksum can be checked without the value, and includes the ids of the
 * parts and the size of the value.
 */
#include "server/base/diskread.h"
#include "server/statedb/internal.h"

#define SMALL_VALUE_BYTES_MAX 512
/* A read reserves at most this much memory before it has the parts. */
#define RESERVED_BYTES_MAX ((size_t)2 << 20)
/* Six parts fill a page, including SQLite's overhead for each row. */
#define PART_BYTES_MAX (STATEDB_PAGE_BYTES / 6 - 30)

/*
 * These sizes follow from SQLite's file format ("Cell Payload Overflow Pages").
 * A row that is too large for a leaf page keeps at least LEAF_BYTES_MIN there.
 * They affect only how much is written: parts of any size can be read.
 */
#define ROW_HEADER_BYTES 5
#define LEAF_BYTES_MAX (STATEDB_PAGE_BYTES - 35 - ROW_HEADER_BYTES)
#define LEAF_BYTES_MIN                                                         \
    ((STATEDB_PAGE_BYTES - 12) * 32 / 255 - 23 - ROW_HEADER_BYTES)
#define OVERFLOW_PAGE_BYTES (STATEDB_PAGE_BYTES - 4)
/*
 * SQLite copies a row into one block of memory whenever it writes or reads it.
 * A block of this size is reused for each part, and needs no fresh memory.
 */
#define LONG_PART_BYTES_MAX (LEAF_BYTES_MIN + 16 * OVERFLOW_PAGE_BYTES)

/* Columns count from 0. */
enum {
    COLUMN_VALUE = REVISION_COLUMNS - 2,
    COLUMN_CHECKSUM,
    COLUMN_FIRST_PART,
    COLUMN_LAST_PART,
    COLUMN_VALUE_SIZE,
    COLUMN_HEAD_CHECKSUM,
};

/* ---- writing ------------------------------------------------------------- */

/* The size of the next part, if this many bytes of the value are left. */
static size_t next_part_bytes(size_t left)
{
    size_t rest;

    if (left <= LEAF_BYTES_MAX) {
        return left < PART_BYTES_MAX ? left : PART_BYTES_MAX;
    }
    if (left > LONG_PART_BYTES_MAX) {
        return LONG_PART_BYTES_MAX;
    }
    rest = (left - LEAF_BYTES_MIN) % OVERFLOW_PAGE_BYTES;
    /*
     * If the rest nearly fills an overflow page, SQLite gives it a page anyway,
     * so it stays in this part.
     */
    return LEAF_BYTES_MIN + rest > LEAF_BYTES_MAX ? left : left - rest;
}

static bool add_parts(struct statedb *db, struct slice value, struct parts *out)
{
    sqlite3_stmt *q = db->q[Q_ADD_PART];

    ASSERT(value.size > 0);
    for (size_t at = 0, size; at < value.size; at += size) {
        size = next_part_bytes(value.size - at);
        if (!sql_bind_bytes(q, 1, value.data + at, size) || !sql_run(q)) {
            return false;
        }
        out->last = sqlite3_last_insert_rowid(db->writer);
        out->first = at == 0 ? out->last : out->first;
    }
    return true;
}

static bool bind_null(sqlite3_stmt *q, int param)
{
    return sqlite3_bind_null(q, param) == SQLITE_OK;
}

bool statedb_bind_value(struct statedb *db, sqlite3_stmt *q, int param,
                        const struct changeset_row *row)
{
    struct changeset_row head = *row;
    struct parts parts = {.size = (int64_t)row->kv.value.size};

    if (row->kv.value.size <= SMALL_VALUE_BYTES_MAX) {
        return (!row->kv.deleted || bind_null(q, param + COLUMN_VALUE)) &&
               bind_null(q, param + COLUMN_FIRST_PART) &&
               bind_null(q, param + COLUMN_LAST_PART) &&
               bind_null(q, param + COLUMN_VALUE_SIZE) &&
               bind_null(q, param + COLUMN_HEAD_CHECKSUM);
    }
    head.kv.value = (struct slice){};
    return add_parts(db, row->kv.value, &parts) &&
           bind_null(q, param + COLUMN_VALUE) &&
           sql_bind_int(q, param + COLUMN_FIRST_PART, parts.first) &&
           sql_bind_int(q, param + COLUMN_LAST_PART, parts.last) &&
           sql_bind_int(q, param + COLUMN_VALUE_SIZE, parts.size) &&
           sql_bind_int(q, param + COLUMN_HEAD_CHECKSUM,
                        statedb_head_checksum(&head, parts));
}

/* ---- reading ------------------------------------------------------------- */

bool statedb_has_large_value(sqlite3_stmt *revision)
{
    return sqlite3_column_type(revision, COLUMN_FIRST_PART) != SQLITE_NULL;
}

struct parts statedb_parts_of(sqlite3_stmt *revision)
{
    return (struct parts){sqlite3_column_int64(revision, COLUMN_FIRST_PART),
                          sqlite3_column_int64(revision, COLUMN_LAST_PART),
                          sqlite3_column_int64(revision, COLUMN_VALUE_SIZE)};
}

bool statedb_head_is_intact(sqlite3_stmt *revision,
                            const struct changeset_row *head)
{
    return sqlite3_column_int64(revision, COLUMN_HEAD_CHECKSUM) ==
           statedb_head_checksum(head, statedb_parts_of(revision));
}

struct large_value statedb_large_value_of(sqlite3_stmt *revision)
{
    return (struct large_value){
        statedb_parts_of(revision),
        sqlite3_column_int64(revision, COLUMN_CHECKSUM)};
}

/* Move q to the part with that id. q is reset, or is at any other part. */
static int step_to_part(sqlite3_stmt *q, int64_t id)
{
    int code;

    if (sqlite3_stmt_busy(q)) {
        bool is_next, has_failed;

        code = sqlite3_step(q);
        is_next = code == SQLITE_ROW && sqlite3_column_int64(q, 0) == id;
        has_failed = code != SQLITE_ROW && code != SQLITE_DONE;
        if (is_next || has_failed) {
            return code;
        }
        (void)sqlite3_reset(q); /* cannot fail after a successful step */
    }
    if (!sql_bind_int(q, 1, id)) {
        return SQLITE_MISUSE;
    }
    code = sqlite3_step(q);
    return code == SQLITE_ROW && sqlite3_column_int64(q, 0) != id ? SQLITE_DONE
                                                                  : code;
}

/* As statedb_read_parts(), but get_parts stays at the last part. */
static int read_large_value(sqlite3_stmt *get_parts, struct large_value v,
                            struct buffer *value, struct changeset_row *row)
{
    value->size = 0;
    /* The size is not verified yet, so it is only a hint. */
    buffer_reserve(value, MIN((size_t)v.parts.size, RESERVED_BYTES_MAX));
    for (int64_t id = v.parts.first; id <= v.parts.last; id++) {
        int code = step_to_part(get_parts, id);
        struct slice part;

        if (code != SQLITE_ROW) {
            return code == SQLITE_DONE ? SQLITE_CORRUPT : code;
        }
        part = statedb_column(get_parts, 1);
        buffer_append(value, part.data, part.size);
    }
    row->kv.value = (struct slice){value->data, value->size};
    if (v.checksum != statedb_row_checksum(T_REVISIONS, row)) {
        return SQLITE_CORRUPT;
    }
    return SQLITE_OK;
}

int statedb_read_parts(sqlite3_stmt *revision, sqlite3_stmt *get_parts,
                       struct buffer *value, struct changeset_row *row)
{
    int code;

    if (!statedb_has_large_value(revision)) {
        return SQLITE_OK;
    }
    code = read_large_value(get_parts, statedb_large_value_of(revision), value,
                            row);
    /* read_large_value() has returned any error. */
    (void)sqlite3_reset(get_parts);
    return code;
}

static enum statedb_status status_of_read(struct statedb *db, int code,
                                          const struct changeset_row *row)
{
    if (code == SQLITE_OK) {
        return STATEDB_OK;
    }
    return statedb_fail_with(
        db, statedb_status_of(code),
        "cannot load the value of revision %lld.%lld: %s (SQLite %d)",
        (long long)row->kv.mod_revision, (long long)row->kv.sub,
        diskread_error_or(sqlite3_errstr(code)), code);
}

enum statedb_status statedb_read_value(struct statedb *db,
                                       sqlite3_stmt *revision,
                                       struct changeset_row *row)
{
    int code =
        statedb_read_parts(revision, db->q[Q_GET_PARTS], &db->value, row);

    return status_of_read(db, code, row);
}

enum statedb_status statedb_read_next_value(struct statedb *db,
                                            struct large_value v,
                                            struct changeset_row *row)
{
    int code = read_large_value(db->q[Q_GET_PARTS], v, &db->value, row);

    return status_of_read(db, code, row);
}

void statedb_end_values(struct statedb *db)
{
    (void)sqlite3_reset(db->q[Q_GET_PARTS]); /* only repeats an old error */
}
