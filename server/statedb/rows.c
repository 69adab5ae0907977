/*
 * rows.c - the tables of state.db whose rows have a checksum, and how a row of
 * a changeset becomes a row of one of them and back.
 */
#include "server/statedb/internal.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

const struct table statedb_tables[T_COUNT] = {
    [T_LEVELS] = {"levels", CHANGESET_LEVEL, "level", "level", 1, 1},
    [T_LEASES] = {"leases", CHANGESET_LEASE_GRANTED, "id",
                  "id, ttl, granted_index, owner, is_session", 1, 5},
    [T_LEASE_TIMES] = {"lease_times", CHANGESET_LEASE_TIME, "id", "id, ms", 1,
                       2},
    [T_SLOTS] = {"session_slots", CHANGESET_SLOT, "lease, slot",
                 "lease, slot, sequence, request_hash, status, revision, "
                 "outcome",
                 2, 7},
    [T_MEMBERS] = {"members", CHANGESET_MEMBER, "id",
                   "id, is_learner, auto_promote, replaces, name, "
                   "peer_urls, client_urls, peer_key",
                   1, 8},
    [T_REMOVED] = {"removed_members", CHANGESET_MEMBER_REMOVED, "id", "id", 1,
                   1},
    [T_AUTH] = {"auth", CHANGESET_AUTH, "kind, name", "kind, name, record", 2,
                3},
    [T_ALARMS] = {"alarms", CHANGESET_ALARM, "member, type", "member, type", 2,
                  2},
    [T_GUARDS] = {"guards", CHANGESET_GUARD, "prefix", "prefix, lock", 1, 2},
    [T_RETENTION] = {"retention", CHANGESET_RETENTION, "low, prefix",
                     "low, prefix, high", 2, 3},
    [T_REVMETA] = {"revmeta", CHANGESET_REVMETA, "revision",
                   "revision, time, uptime, user", 1, 4},
    [T_REVISIONS] = {"revisions", CHANGESET_KV, "mod_revision, sub",
                     REVISION_NAMES, 2, REVISION_COLUMNS - 1},
};

/* ---- checksums ----------------------------------------------------------- */

/* The checksum of a row: of its table's name and its values. Never 0. */
static int64_t checksum(const char *table, const struct changeset_value *values,
                        size_t n)
{
    uint64_t numbers[CHANGESET_FIELDS_MAX] = {};
    uint64_t hash = XXH3_64bits(table, strlen(table));

    ASSERT(n <= ARRAY_LENGTH(numbers));
    for (size_t i = 0; i < n; i++) {
        numbers[i] = htole64((uint64_t)values[i].number);
    }
    hash = XXH3_64bits_withSeed(numbers, n * sizeof(numbers[0]), hash);
    for (size_t i = 0; i < n; i++) {
        struct slice s = values[i].string;

        if (s.size > 0) {
            hash = XXH3_64bits_withSeed(s.data, s.size, hash);
        }
    }
    return hash != 0 ? (int64_t)hash : 1;
}

int64_t statedb_row_checksum(enum table_id t, const struct changeset_row *row)
{
    struct changeset_value values[CHANGESET_FIELDS_MAX];

    changeset_get_values(row, values);
    return checksum(statedb_tables[t].name, values,
                    (size_t)statedb_tables[t].n_columns);
}

int64_t statedb_head_checksum(const struct changeset_row *head,
                              struct parts parts)
{
    const struct changeset_value values[] = {
        {.number = statedb_row_checksum(T_REVISIONS, head)},
        {.number = parts.first},
        {.number = parts.last},
        {.number = parts.size},
    };

    return checksum("value_parts", values, ARRAY_LENGTH(values));
}

int64_t statedb_origin_checksum(const struct statedb_origin *o,
                                struct slice configuration)
{
    const struct changeset_value values[] = {
        {.number = (int64_t)o->cluster_id},
        {.number = (int64_t)o->member_id},
        {.number = (int64_t)o->installed_index},
        {(int64_t)configuration.size, configuration},
    };

    return checksum("raft", values, ARRAY_LENGTH(values));
}

int64_t statedb_state_checksum(const struct changeset *c, uint64_t rows_sum,
                               int64_t origin)
{
    const struct changeset_value values[] = {
        {.number = (int64_t)c->index},    {.number = (int64_t)c->term},
        {.number = (int64_t)c->checksum}, {.number = c->revision},
        {.number = (int64_t)c->digest},   {.number = c->compacted},
        {.number = (int64_t)rows_sum},    {.number = origin},
    };

    return checksum("state", values, ARRAY_LENGTH(values));
}

/* ---- statements ---------------------------------------------------------- */

/*
 * This condition omits the revisions of a write that did not finish; see
 * write.c.
 */
#define WITHOUT_UNFINISHED "WHERE mod_revision <= (SELECT revision FROM state)"

bool statedb_prepare_table(struct statedb *db, enum table_id id)
{
    static const char marks[] = "?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?";
    const struct table *t = &statedb_tables[id];
    int n = t->n_columns + 1 + (id == T_REVISIONS ? PART_COLUMNS : 0);
    char *names = mem_printf("%s, checksum%s", t->columns,
                             id == T_REVISIONS ? ", " PART_NAMES : "");
    char *add = mem_printf("INSERT OR FAIL INTO %s (%s) VALUES (%.*s)", t->name,
                           names, 2 * n - 1, marks);
    char *remove = mem_printf("DELETE FROM %s WHERE (%s) = (%.*s) RETURNING %s",
                              t->name, t->key, 2 * t->n_key - 1, marks,
                              id == T_REVISIONS ? names : "checksum");
    char *all = mem_printf("SELECT %s FROM %s %s ORDER BY %s", names, t->name,
                           id == T_REVISIONS ? WITHOUT_UNFINISHED : "", t->key);
    bool ok = sql_prepare(db->writer, add, &db->q[Q_ADD + id]) &&
              sql_prepare(db->writer, remove, &db->q[Q_REMOVE + id]) &&
              sql_prepare(db->writer, all, &db->q[Q_ALL + id]);

    free(names);
    free(add);
    free(remove);
    free(all);
    return ok;
}

bool statedb_bind_row(sqlite3_stmt *q, int param,
                      const struct changeset_row *row, int n)
{
    const struct changeset_field *fields = changeset_fields(row->kind);
    struct changeset_value values[CHANGESET_FIELDS_MAX];
    size_t n_values = changeset_get_values(row, values);
    bool ok = true;

    ASSERT((size_t)n <= n_values);
    for (int i = 0; ok && i < n; i++) {
        struct slice s = values[i].string;

        switch (fields[i].type) {
        case FIELD_NUMBER:
            ok = sql_bind_int(q, param + i, values[i].number);
            break;
        case FIELD_ID:
            ok = sql_bind_hex(q, param + i, (uint64_t)values[i].number);
            break;
        case FIELD_TEXT:
            ok = sql_bind_text(q, param + i, s.data, s.size);
            break;
        case FIELD_BYTES:
            ok = sql_bind_bytes(q, param + i, s.data, s.size);
            break;
        }
    }
    return ok;
}

bool statedb_read_row(sqlite3_stmt *q, enum table_id id,
                      struct changeset_row *row)
{
    const struct table *t = &statedb_tables[id];
    const struct changeset_field *fields = changeset_fields(t->kind);
    struct changeset_value values[CHANGESET_FIELDS_MAX] = {};

    for (int i = 0; i < t->n_columns; i++) {
        if (fields[i].type == FIELD_NUMBER) {
            values[i].number = sqlite3_column_int64(q, i);
        } else if (fields[i].type == FIELD_ID) {
            values[i].number = (int64_t)sql_column_hex(q, i);
        } else {
            values[i].string = statedb_column(q, i);
        }
    }
    changeset_set_values(row, t->kind, values);
    if (id == T_REVISIONS && statedb_has_large_value(q)) {
        return statedb_head_is_intact(q, row);
    }
    return sqlite3_column_int64(q, t->n_columns) ==
           statedb_row_checksum(id, row);
}
