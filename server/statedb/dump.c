/*
 * dump.c - reads the tables in turn, over a read-only connection of its own.
 */
#include "server/statedb/dump.h"

#include <stdlib.h>
#include <string.h>

#include "server/statedb/internal.h"

struct statedb_dump {
    struct statedb *db; /* db->writer is the read-only connection */
    enum table_id table;
    uint64_t sum; /* of the checksums of the rows so far */
};

/* A file URI: SQLite interprets %, ? and #, so they are escaped. */
static char *uri_of(const char *path, bool is_immutable)
{
    sqlite3_str *uri = sqlite3_str_new(NULL);

    sqlite3_str_appendall(uri, path[0] == '/' ? "file://" : "file:");
    for (; *path != '\0'; path++) {
        sqlite3_str_appendf(uri, strchr("%?#", *path) != NULL ? "%%%02X" : "%c",
                            *path);
    }
    sqlite3_str_appendall(uri, is_immutable ? "?immutable=1" : "");
    return sqlite3_str_finish(uri);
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
        st = statedb_fail_with(db, STATEDB_CORRUPT, "it has no tables");
    }
    if (st == STATEDB_OK) {
        st = statedb_prepare_all(db);
    }
    if (st == STATEDB_OK) {
        st = statedb_read_checks(db);
    }
    if (st == STATEDB_OK &&
        !(order_leases_unsigned(db) && statedb_read_state(db, state))) {
        st = statedb_fail(db, "read it");
    }
    return st;
}

enum statedb_status statedb_dump_open(const char *path, bool is_copy,
                                      struct statedb_dump **out,
                                      struct changeset *state)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));
    char *uri = uri_of(path, is_copy);
    int code = sqlite3_open_v2(
        uri, &db->writer,
        SQLITE_OPEN_READONLY | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX, NULL);

    sqlite3_free(uri);
    db->path = mem_strdup(path);
    *out = mem_alloc(1, sizeof(**out));
    (*out)->db = db;
    if (code != SQLITE_OK || !sql_execute(db->writer, "BEGIN")) {
        return statedb_fail(db, "open it");
    }
    return begin(db, state);
}

void statedb_dump_close(struct statedb_dump *d)
{
    if (d != NULL) {
        statedb_close(d->db);
        free(d);
    }
}

static enum statedb_status read_row(struct statedb_dump *d, sqlite3_stmt *q,
                                    struct changeset_row *row)
{
    const struct table *t = &statedb_tables[d->table];

    d->sum += (uint64_t)sqlite3_column_int64(q, t->n_columns);
    if (!statedb_read_row(q, d->table, row)) {
        return statedb_fail_with(d->db, STATEDB_CORRUPT,
                                 "the table %s contains an invalid row",
                                 t->name);
    }
    return d->table == T_REVISIONS && statedb_has_parts(q)
               ? statedb_read_next_value(d->db, statedb_long_value_of(q), row)
               : STATEDB_OK;
}

enum statedb_status statedb_dump_next(struct statedb_dump *d,
                                      struct changeset_row *row, bool *done)
{
    *done = false;
    for (; d->table < T_COUNT; d->table++) {
        sqlite3_stmt *q = d->db->q[Q_ALL + d->table];

        if (sqlite3_step(q) == SQLITE_ROW) {
            return read_row(d, q, row);
        }
        if (sqlite3_reset(q) != SQLITE_OK) {
            return statedb_fail(d->db, "read it");
        }
    }
    statedb_end_values(d->db);
    if (d->sum != d->db->rows_sum) {
        return statedb_fail_with(d->db, STATEDB_CORRUPT,
                                 "a row is missing, or there is one too many");
    }
    *d = (struct statedb_dump){.db = d->db};
    *done = true;
    return STATEDB_OK;
}

const char *statedb_dump_error(const struct statedb_dump *d)
{
    return d->db->error;
}
