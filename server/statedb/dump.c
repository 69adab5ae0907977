/*
 * dump.c - reads the tables one after another, over a separate read-only
 * connection.
 */
#include "server/statedb/dump.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/statedb/internal.h"

struct statedb_dump {
    struct statedb *db; /* db->writer is the read-only connection */
    enum table_id table;
    uint64_t sum; /* sum of the checksums of the rows so far */
    /* Large values are not read, but replaced by zeros of the same size. */
    bool skips_values;
};

static enum statedb_status quick_check(sqlite3 *db, const char *path,
                                       char *error, size_t error_size)
{
    char verdict[256];
    bool is_read =
        sql_get_text(db, "PRAGMA quick_check(1)", verdict, sizeof(verdict));
    int code = sqlite3_errcode(db) & 0xff;

    if (is_read && strcmp(verdict, "ok") == 0) {
        return STATEDB_OK;
    }
    (void)snprintf(error, error_size, "%s: the database is corrupt: %s", path,
                   is_read ? verdict : sqlite3_errmsg(db));
    return is_read || code == SQLITE_CORRUPT || code == SQLITE_NOTADB
               ? STATEDB_CORRUPT
               : STATEDB_IO;
}

enum statedb_status statedb_verify_file(const char *path, char *error,
                                        size_t error_size)
{
    enum statedb_status st = STATEDB_IO;
    sqlite3 *db;

    if (!sql_open_read_only(path, true, &db)) {
        (void)snprintf(error, error_size, "%s: cannot open the file: %s", path,
                       sqlite3_errmsg(db));
    } else if ((st = quick_check(db, path, error, error_size)) == STATEDB_OK) {
        st = statedb_verify(db, error, error_size);
    }
    (void)sqlite3_close(db); /* nothing was written */
    return st;
}

/*
 * Replace the statement that selects all leases with one that orders their ids
 * as unsigned numbers. It uses two scans, which need no sorting.
 */
static bool order_leases_unsigned(struct statedb *db)
{
    const char *columns = statedb_tables[T_LEASES].columns;
    char *sql = mem_printf("SELECT %s, checksum FROM leases WHERE id >= 0 "
                           "UNION ALL "
                           "SELECT %s, checksum FROM leases WHERE id < 0",
                           columns, columns);
    bool ok;

    (void)sqlite3_finalize(db->q[Q_ALL + T_LEASES]); /* it has never run */
    ok = sql_prepare(db->writer, sql, &db->q[Q_ALL + T_LEASES]);
    free(sql);
    return ok;
}

static enum statedb_status begin(struct statedb *db, struct changeset *state)
{
    bool is_empty;
    enum statedb_status st = statedb_identify(db, &is_empty);

    if (st == STATEDB_OK && is_empty) {
        st = statedb_fail_with(db, STATEDB_CORRUPT, "no tables found");
    }
    if (st == STATEDB_OK) {
        st = statedb_prepare_all(db);
    }
    if (st == STATEDB_OK) {
        st = statedb_read_checks(db);
    }
    if (st == STATEDB_OK &&
        !(order_leases_unsigned(db) && statedb_read_state(db, state))) {
        st = statedb_fail(db, "read the database");
    }
    return st;
}

enum statedb_status statedb_dump_open(const char *path, bool is_copy,
                                      struct statedb_dump **out,
                                      struct changeset *state)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));

    db->path = mem_strdup(path);
    *out = mem_alloc(1, sizeof(**out));
    (*out)->db = db;
    if (!sql_open_read_only(path, is_copy, &db->writer) ||
        !sql_execute(db->writer, "BEGIN")) {
        return statedb_fail(db, "open the database");
    }
    return begin(db, state);
}

void statedb_dump_close(struct statedb_dump *d)
{
    if (d != nullptr) {
        statedb_close(d->db);
        free(d);
    }
}

void statedb_dump_skip_values(struct statedb_dump *d)
{
    d->skips_values = true;
}

static struct slice zeros(struct buffer *b, size_t size)
{
    b->size = 0;
    buffer_reserve(b, size);
    return (struct slice){memset(b->data, 0, size), size};
}

static enum statedb_status read_row(struct statedb_dump *d, sqlite3_stmt *q,
                                    struct changeset_row *row)
{
    const struct table *t = &statedb_tables[d->table];

    d->sum += (uint64_t)sqlite3_column_int64(q, t->n_columns);
    if (!statedb_read_row(q, d->table, row)) {
        return statedb_fail_with(d->db, STATEDB_CORRUPT,
                                 "table %s contains an invalid row", t->name);
    }
    if (d->table != T_REVISIONS || !statedb_has_large_value(q)) {
        return STATEDB_OK;
    }
    if (d->skips_values) {
        row->kv.value = zeros(&d->db->value, (size_t)statedb_parts_of(q).size);
        return STATEDB_OK;
    }
    return statedb_read_next_value(d->db, statedb_large_value_of(q), row);
}

enum statedb_status statedb_dump_next(struct statedb_dump *d,
                                      struct changeset_row *row, bool *done)
{
    *done = false;
    for (; d->table < T_COUNT; d->table++) {
        sqlite3_stmt *q = d->db->q[Q_ALL + d->table];

        if (q == nullptr) {
            continue;
        }
        if (sqlite3_step(q) == SQLITE_ROW) {
            return read_row(d, q, row);
        }
        if (sqlite3_reset(q) != SQLITE_OK) {
            return statedb_fail(d->db, "read the database");
        }
    }
    statedb_end_values(d->db);
    if (d->sum != d->db->rows_sum) {
        return statedb_fail_with(
            d->db, STATEDB_CORRUPT,
            "a row is missing, or an unexpected row is present");
    }
    *d = (struct statedb_dump){.db = d->db};
    *done = true;
    return STATEDB_OK;
}

uint64_t statedb_dump_cluster_id(const struct statedb_dump *d)
{
    return d->db->origin.cluster_id;
}

const char *statedb_dump_error(const struct statedb_dump *d)
{
    return d->db->error;
}
