/*
 * load.c - state.db into an applier at the start.
 *
 * The first pass reads all rows, without long values. Only then is it known
 * which revisions are the newest of their keys; the second pass reads the long
 * values of these.
 */
#include "server/statedb/statedb.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/array.h"
#include "server/base/startup.h"
#include "server/state/applier.h"
#include "server/state/members.h"
#include "server/statedb/internal.h"

#define REPORT_ROWS 256

/* The key of each row with a long value, in the order of the rows. It saves the
 * second pass a search in the index for each. NULL if rows are only checked. */
struct long_rows {
    struct record **keys;
    size_t n, capacity;
};

static void load_member(struct applier *a,
                        const struct changeset_member *stored)
{
    struct member m = {
        .id = stored->id,
        .is_learner = stored->is_learner,
        .auto_promote = stored->auto_promote,
        .replaces = stored->replaces,
    };
    struct slice name = stored->name;
    struct arena arena;

    arena_init(&arena);
    m.name = arena_printf(&arena, "%.*s", (int)name.size,
                          name.size > 0 ? (const char *)name.data : "");
    m.peer_urls = urls_split(stored->peer_urls, &arena, &m.n_peer_urls);
    m.client_urls = urls_split(stored->client_urls, &arena, &m.n_client_urls);
    member_set_key(&m, stored->peer_key);
    applier_load_member(a, &m);
    arena_release(&arena);
}

/* False: the row contradicts those before it. *key is set for a revision. */
static bool load_row(struct applier *a, enum table_id t,
                     const struct changeset_row *row, struct record **key)
{
    switch (t) {
    case T_LEVELS:
        return applier_load_level(a, row->level);
    case T_LEASES:
        return applier_load_lease(a, row->lease.id, row->lease.ttl_s,
                                  row->lease.granted_index);
    case T_LEASE_TIMES:
        return applier_load_lease_time(a, row->lease_time.id,
                                       row->lease_time.ms);
    case T_SLOTS:
        return applier_load_slot(a, &row->slot);
    case T_MEMBERS:
        load_member(a, &row->member);
        return true;
    case T_REMOVED:
        applier_load_removed(a, row->member.id);
        return true;
    case T_AUTH:
        return applier_load_auth(a, &row->auth);
    case T_ALARMS:
        return applier_load_alarm(
            a, (struct alarm){row->alarm.member,
                              (Etcdserverpb__AlarmType)row->alarm.type});
    case T_GUARDS:
        return applier_load_guard(a, &row->guard);
    case T_STAMPS:
        return applier_load_stamp(a, &row->stamp);
    default:
        *key = applier_load_change(a, &row->kv);
        return *key != NULL;
    }
}

bool statedb_read_state(struct statedb *db, struct changeset *c)
{
    sqlite3_stmt *q = db->q[Q_GET_STATE];
    bool ok = sqlite3_step(q) == SQLITE_ROW;

    *c = (struct changeset){0};
    if (ok) {
        db->origin.cluster_id = sql_column_hex(q, 0);
        db->origin.member_id = sql_column_hex(q, 1);
        c->index = (raft_index)sqlite3_column_int64(q, 2);
        c->term = (raft_term)sqlite3_column_int64(q, 3);
        c->revision = sqlite3_column_int64(q, 4);
        c->digest = sql_column_hex(q, 5);
        c->compacted = sqlite3_column_int64(q, 6);
        c->checksum = sql_column_hex(q, 7);
    }
    return sqlite3_reset(q) == SQLITE_OK && ok;
}

bool statedb_read_origin(struct statedb *db)
{
    sqlite3_stmt *q = db->q[Q_GET_RAFT];
    bool ok = sqlite3_step(q) == SQLITE_ROW;

    if (ok) {
        db->origin.installed_index = (raft_index)sqlite3_column_int64(q, 1);
        db->origin_sum =
            statedb_origin_checksum(&db->origin, statedb_column(q, 0));
    }
    return sqlite3_reset(q) == SQLITE_OK && ok;
}

static enum statedb_status invalid_row(struct statedb *db, enum table_id t)
{
    return statedb_fail_with(db, STATEDB_CORRUPT,
                             "the table %s contains an invalid row",
                             statedb_tables[t].name);
}

/* a NULL: the rows are only checked. revision: the newest one. Long values are
 * listed, not read. */
static enum statedb_status load_table(struct statedb *db, enum table_id t,
                                      struct applier *a, int64_t revision,
                                      uint64_t *sum, struct long_rows *longs)
{
    sqlite3_stmt *q = db->q[Q_ALL + t];
    struct changeset_row row;
    bool ok = true;

    for (size_t n = 0; ok && sqlite3_step(q) == SQLITE_ROW; n++) {
        struct record *key = NULL;

        *sum += (uint64_t)sqlite3_column_int64(q, statedb_tables[t].n_columns);
        ok = statedb_read_row(q, t, &row) &&
             (a == NULL || load_row(a, t, &row, &key));
        if (t == T_REVISIONS && statedb_has_parts(q)) {
            ARRAY_PUSH(longs->keys, longs->n, longs->capacity, key);
        }
        if (ok && a != NULL && t == T_REVISIONS && n % REPORT_ROWS == 0) {
            startup_report("loading state.db: revision %" PRId64 " of %" PRId64,
                           row.kv.mod_revision, revision);
        }
    }
    if (sqlite3_reset(q) != SQLITE_OK) {
        return statedb_fail(db, "load");
    }
    return ok ? STATEDB_OK : invalid_row(db, t);
}

/*
 * Load the long values of the live keys; kv NULL: check all long values. The
 * rows are counted, because a key whose row this pass misses would keep an
 * empty value.
 */
static enum statedb_status load_long_values(struct statedb *db, struct kv *kv,
                                            const struct long_rows *longs)
{
    sqlite3_stmt *q = db->q[Q_WITH_PARTS];
    enum statedb_status st = STATEDB_OK;
    struct changeset_row row;
    size_t n = 0;

    for (; st == STATEDB_OK && sqlite3_step(q) == SQLITE_ROW; n++) {
        if (n % REPORT_ROWS == 0 && kv != NULL) {
            startup_report("loading state.db: long value %zu of %zu", n,
                           longs->n);
        }
        if (n == longs->n || !statedb_read_row(q, T_REVISIONS, &row)) {
            st = invalid_row(db, T_REVISIONS);
        } else if (kv == NULL || kv_is_newest(longs->keys[n], &row.kv)) {
            st = statedb_read_value(db, q, &row);
            if (st == STATEDB_OK && kv != NULL) {
                kv_load_value(kv, longs->keys[n], row.kv.value);
            }
        }
    }
    if (sqlite3_reset(q) != SQLITE_OK) {
        return statedb_fail(db, "load");
    }
    return st == STATEDB_OK && n != longs->n ? invalid_row(db, T_REVISIONS)
                                             : st;
}

static enum statedb_status load_tables(struct statedb *db, struct applier *a,
                                       int64_t revision)
{
    enum statedb_status st = STATEDB_OK;
    struct long_rows longs = {0};
    uint64_t sum = 0;

    for (enum table_id t = 0; st == STATEDB_OK && t < T_COUNT; t++) {
        st = load_table(db, t, a, revision, &sum, &longs);
    }
    if (st == STATEDB_OK && sum != db->rows_sum) {
        st = statedb_fail_with(db, STATEDB_CORRUPT,
                               "a row is missing, or there is one too many");
    }
    if (st == STATEDB_OK) {
        st = load_long_values(db, a != NULL ? applier_kv(a) : NULL, &longs);
    }
    free(longs.keys);
    return st;
}

enum statedb_status statedb_check_all(struct statedb *db)
{
    return load_tables(db, NULL, 0);
}

enum statedb_status statedb_load(struct statedb *db, struct applier *a)
{
    enum statedb_status st;
    struct changeset c;

    ASSERT(applier_index(a) == 0);
    if (!statedb_read_state(db, &c)) {
        return statedb_fail(db, "load");
    }
    kv_load_compacted(applier_kv(a), c.compacted);
    st = load_tables(db, a, c.revision);
    startup_report("state.db is loaded; reading the Raft log");
    if (st == STATEDB_OK &&
        !applier_loaded(a, c.index, c.term, c.checksum, c.revision, c.digest)) {
        st = statedb_fail_with(db, STATEDB_CORRUPT,
                               "its tables contradict each other");
    }
    return st;
}

enum statedb_status statedb_verify(sqlite3 *connection, char *error,
                                   size_t error_size)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));
    enum statedb_status st;

    db->path = mem_strdup(sqlite3_db_filename(connection, "main"));
    db->writer = connection;
    st = statedb_prepare_all(db);
    if (st == STATEDB_OK) {
        st = statedb_read_checks(db);
    }
    if (st == STATEDB_OK) {
        st = statedb_check_all(db);
    }
    snprintf(error, error_size, "%s", db->error);
    for (int i = 0; i < Q_COUNT; i++) {
        (void)sqlite3_finalize(db->q[i]); /* says old errors again */
    }
    buffer_release(&db->value);
    free(db->path);
    free(db);
    return st;
}
