/*
 * dump.c - reads the tables in turn, over a read-only connection of its own.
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
    bool skips_values;
};

/* Only a URI can mark a file as immutable. SQLite interprets %, ? and # in a
 * URI, so they are escaped. */
bool statedb_connect_read_only(const char *path, bool is_copy, sqlite3 **out)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    char *uri;
    int code;

    sqlite3_str_appendall(text, path[0] == '/' ? "file://" : "file:");
    for (; *path != '\0'; path++) {
        sqlite3_str_appendf(
            text, strchr("%?#", *path) != NULL ? "%%%02X" : "%c", *path);
    }
    sqlite3_str_appendall(text, is_copy ? "?immutable=1" : "");
    uri = sqlite3_str_finish(text);
    code = sqlite3_open_v2(
        uri, out, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX,
        NULL);
    sqlite3_free(uri);
    return code == SQLITE_OK;
}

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
    (void)snprintf(error, error_size, "%s: the database is damaged: %s", path,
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

    if (!statedb_connect_read_only(path, true, &db)) {
        (void)snprintf(error, error_size, "%s: cannot open it: %s", path,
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

    db->path = mem_strdup(path);
    *out = mem_alloc(1, sizeof(**out));
    (*out)->db = db;
    if (!statedb_connect_read_only(path, is_copy, &db->writer) ||
        !sql_execute(db->writer, "BEGIN")) {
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
                                 "the table %s contains an invalid row",
                                 t->name);
    }
    if (d->table != T_REVISIONS || !statedb_has_parts(q)) {
        return STATEDB_OK;
    }
    if (d->skips_values) {
        row->kv.value = zeros(&d->db->value, (size_t)statedb_parts_of(q).size);
        return STATEDB_OK;
    }
    return statedb_read_next_value(d->db, statedb_long_value_of(q), row);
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

/* ---- damaged files ------------------------------------------------------- */

/* No intact value has this many parts. */
#define PARTS_MAX 100000
/* The search for a wrong byte leaves out longer strings, because its time grows
 * with the square of the size. */
#define CORRECTED_BYTES_MAX 1024

uint64_t statedb_dump_cluster_id(const struct statedb_dump *d)
{
    return d->db->origin.cluster_id;
}

uint64_t statedb_dump_sum(const struct statedb_dump *d)
{
    return d->db->rows_sum;
}

/*
 * Try all values of each byte of a row and of its checksum, until the two
 * agree. Without this, one bit could make it unknown which key or user a row
 * belongs to. A false match among a million tries has a chance of 2^-44. The
 * corrected string is in copy, which has CORRECTED_BYTES_MAX bytes.
 */
static bool correct_one_byte(enum table_id t, struct found_row *f,
                             uint8_t *copy)
{
    int n = statedb_tables[t].n_columns;

    /* The checksum counts as field n. Verified fields are left out. */
    for (int i = f->damage == ROW_DAMAGED ? 0 : n; i <= n; i++) {
        struct changeset_value v[CHANGESET_FIELDS_MAX] = {0};
        uint8_t *bytes = (uint8_t *)&v[i].number;
        size_t size = sizeof(v[i].number);
        struct changeset_row row;

        (void)changeset_get_values(&f->row, v);
        if (i == n) {
            bytes = (uint8_t *)&f->checksum;
        } else if (v[i].string.size > 0 &&
                   v[i].string.size <= CORRECTED_BYTES_MAX) {
            size = v[i].string.size;
            v[i].string.data = bytes = memcpy(copy, v[i].string.data, size);
        }
        for (size_t k = 0; k < 256 * size; k++) {
            bytes[k / 256]++; /* after 256 steps the byte is as before */
            changeset_set_values(&row, f->row.kind, v);
            if ((uint64_t)statedb_row_checksum(t, &row) == f->checksum) {
                f->row = row;
                return true;
            }
        }
    }
    return false;
}

static struct found_row examine_row(struct statedb *db, enum table_id t,
                                    sqlite3_stmt *q, uint8_t *copy)
{
    const struct table *table = &statedb_tables[t];
    struct found_row f = {.table = table->name};
    struct changeset_value v[CHANGESET_FIELDS_MAX],
        key[CHANGESET_FIELDS_MAX] = {0};
    struct changeset_row key_row;

    f.checksum = (uint64_t)sqlite3_column_int64(q, table->n_columns);
    f.damage = statedb_read_row(q, t, &f.row) ? ROW_INTACT : ROW_DAMAGED;
    if (t == T_REVISIONS && statedb_has_parts(q)) {
        struct parts p = statedb_parts_of(q);

        if ((uint64_t)p.last - (uint64_t)p.first > PARTS_MAX ||
            statedb_read_value(db, q, &f.row) != STATEDB_OK) {
            f.damage = f.damage == ROW_INTACT ? ROW_VALUE_DAMAGED : ROW_DAMAGED;
        }
    }
    if (f.damage != ROW_INTACT && correct_one_byte(t, &f, copy)) {
        f.damage = ROW_INTACT;
    }
    (void)changeset_get_values(&f.row, v);
    memcpy(key, v, (size_t)table->n_key * sizeof(v[0]));
    changeset_set_values(&key_row, table->kind, key);
    f.id = (uint64_t)statedb_row_checksum(t, &key_row);
    return f;
}

/*
 * A scan ends at a damaged page. The scan of the revisions then starts again at
 * later and later revisions, until it is past that page. The distance grows,
 * because a restore leaves a large gap between two revisions. Returns false if
 * the table has shown damage.
 */
static bool salvage_table(struct statedb *db, enum table_id t,
                          found_row_visit *visit, void *context)
{
    sqlite3_stmt *q = db->q[t == T_REVISIONS ? Q_SCRUB : Q_ALL + t];
    uint8_t copy[CORRECTED_BYTES_MAX];
    bool is_intact = true;

    for (int64_t last = 0, skip = 0; q != NULL && skip < INT64_MAX / 4;
         skip += 1 + skip / 64) {
        bool ok = t != T_REVISIONS ||
                  (sql_bind_int(q, 1, last + skip) && sql_bind_int(q, 2, -1) &&
                   sql_bind_int(q, 3, INT64_MAX) && sql_bind_int(q, 4, -1));

        while (ok && sqlite3_step(q) == SQLITE_ROW) {
            struct found_row f = examine_row(db, t, q, copy);

            is_intact &= f.damage == ROW_INTACT;
            if (t == T_REVISIONS && f.damage != ROW_DAMAGED &&
                f.row.kv.mod_revision > last) {
                last = f.row.kv.mod_revision;
                skip = 0;
            }
            visit(context, &f);
        }
        if (sqlite3_reset(q) == SQLITE_OK) {
            return is_intact;
        }
        is_intact = false;
        q = t == T_REVISIONS ? q : NULL;
    }
    return false;
}

unsigned statedb_dump_salvage(struct statedb_dump *d, found_row_visit *visit,
                              void *context)
{
    unsigned damaged = 0;

    for (enum table_id t = 0; t < T_COUNT; t++) {
        if (!salvage_table(d->db, t, visit, context)) {
            damaged |= 1u << statedb_tables[t].kind;
        }
    }
    return damaged;
}
