/*
 * load.c - all of state.db into an applier at the start.
 */
#include "server/statedb/statedb.h"

#include <stdio.h>
#include <stdlib.h>

#include "server/state/applier.h"
#include "server/state/members.h"
#include "server/statedb/internal.h"

/* Load one row; false: it cannot be. Without an applier: only look at it. */
typedef bool load_row(struct applier *a, sqlite3_stmt *row,
                      struct arena *arena);

/* False if it is not what was written. */
bool statedb_read_revision(sqlite3_stmt *row, struct kv_change *c)
{
    *c = (struct kv_change){
        .mod_revision = sqlite3_column_int64(row, 0),
        .sub = sqlite3_column_int64(row, 1),
        .deleted = sqlite3_column_int64(row, 2) != 0,
        .create_revision = sqlite3_column_int64(row, 3),
        .version = sqlite3_column_int64(row, 4),
        .lease = sqlite3_column_int64(row, 5),
        .key = statedb_column(row, 6),
        .value = statedb_column(row, 7),
    };
    return sqlite3_column_int64(row, 8) == statedb_revision_checksum(c);
}

static bool load_revision(struct applier *a, sqlite3_stmt *row,
                          struct arena *arena)
{
    struct kv_change c;

    (void)arena; /* nothing to build */
    return statedb_read_revision(row, &c) &&
           (a == NULL || kv_load(applier_kv(a), &c));
}

static bool load_lease(struct applier *a, sqlite3_stmt *row,
                       struct arena *arena)
{
    int64_t id = sqlite3_column_int64(row, 0);
    int64_t ttl_s = sqlite3_column_int64(row, 1);
    int64_t index = sqlite3_column_int64(row, 2);

    (void)arena; /* nothing to build */
    return sqlite3_column_int64(row, 3) ==
               statedb_lease_checksum(id, ttl_s, index) &&
           (a == NULL || applier_load_lease(a, id, ttl_s, (raft_index)index));
}

static bool load_lease_time(struct applier *a, sqlite3_stmt *row,
                            struct arena *arena)
{
    int64_t id = sqlite3_column_int64(row, 0);
    int64_t ms = sqlite3_column_int64(row, 1);

    (void)arena; /* nothing to build */
    return sqlite3_column_int64(row, 2) ==
               statedb_lease_time_checksum(id, ms) &&
           (a == NULL || applier_load_lease_time(a, id, ms));
}

static bool load_member(struct applier *a, sqlite3_stmt *row,
                        struct arena *arena)
{
    const struct changeset_member stored = {
        .id = sql_column_hex(row, 0),
        .is_learner = sqlite3_column_int64(row, 1) != 0,
        .name = statedb_column(row, 2),
        .peer_urls = statedb_column(row, 3),
        .client_urls = statedb_column(row, 4),
        .auto_promote = sqlite3_column_int64(row, 5) != 0,
        .replaces = sql_column_hex(row, 6),
        .store_id = sql_column_hex(row, 7),
        .peer_key = statedb_column(row, 8),
    };
    struct member m = {
        .id = stored.id,
        .is_learner = stored.is_learner,
        .auto_promote = stored.auto_promote,
        .replaces = stored.replaces,
        .store_id = stored.store_id,
    };

    if (sqlite3_column_int64(row, 9) != statedb_member_checksum(&stored)) {
        return false;
    }
    if (a == NULL) {
        return true;
    }
    m.name = arena_printf(arena, "%.*s", (int)stored.name.size,
                          stored.name.size > 0 ? (const char *)stored.name.data
                                               : "");
    m.peer_urls = urls_split(stored.peer_urls, arena, &m.n_peer_urls);
    m.client_urls = urls_split(stored.client_urls, arena, &m.n_client_urls);
    member_set_key(&m, stored.peer_key);
    applier_load_member(a, &m);
    return true;
}

static bool load_removed(struct applier *a, sqlite3_stmt *row,
                         struct arena *arena)
{
    uint64_t id = sql_column_hex(row, 0);

    (void)arena; /* nothing to build */
    if (sqlite3_column_int64(row, 1) != statedb_removed_checksum(id)) {
        return false;
    }
    if (a != NULL) {
        applier_load_removed(a, id);
    }
    return true;
}

static bool load_auth(struct applier *a, sqlite3_stmt *row, struct arena *arena)
{
    const struct auth_record r = {
        .kind = (enum auth_record_kind)sqlite3_column_int64(row, 0),
        .name = statedb_column(row, 1),
        .data = statedb_column(row, 2),
    };

    (void)arena; /* nothing to build */
    return sqlite3_column_int64(row, 3) == statedb_auth_checksum(&r) &&
           (a == NULL || applier_load_auth(a, &r));
}

static bool load_alarm(struct applier *a, sqlite3_stmt *row,
                       struct arena *arena)
{
    uint64_t member = sql_column_hex(row, 0);
    int64_t type = sqlite3_column_int64(row, 1);
    struct alarm alarm = {member, (Etcdserverpb__AlarmType)type};

    (void)arena; /* nothing to build */
    return sqlite3_column_int64(row, 2) ==
               statedb_alarm_checksum(member, type) &&
           (a == NULL || applier_load_alarm(a, alarm));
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

static enum statedb_status load_table(struct statedb *db, int query,
                                      load_row *load, struct applier *a,
                                      const char *table, uint64_t *sum)
{
    sqlite3_stmt *q = db->q[query];
    struct arena arena;
    bool ok = true;

    arena_init(&arena);
    while (ok && sqlite3_step(q) == SQLITE_ROW) {
        *sum += (uint64_t)sqlite3_column_int64(q, sqlite3_column_count(q) - 1);
        ok = load(a, q, &arena);
    }
    arena_release(&arena);
    if (sqlite3_reset(q) != SQLITE_OK) {
        return statedb_fail(db, "load");
    }
    return ok ? STATEDB_OK
              : statedb_fail_with(db, STATEDB_CORRUPT,
                                  "the table %s contains an invalid row",
                                  table);
}

static enum statedb_status load_tables(struct statedb *db, struct applier *a)
{
    static const struct {
        int query;
        load_row *load;
        const char *table;
    } tables[] = {
        {Q_ALL_LEASES, load_lease, "leases"},
        {Q_ALL_LEASE_TIMES, load_lease_time, "lease_times"},
        {Q_ALL_MEMBERS, load_member, "members"},
        {Q_ALL_REMOVED, load_removed, "removed_members"},
        {Q_ALL_AUTH, load_auth, "auth"},
        {Q_ALL_ALARMS, load_alarm, "alarms"},
        {Q_ALL_REVISIONS, load_revision, "revisions"},
    };
    uint64_t sum = 0;

    for (size_t i = 0; i < ARRAY_LENGTH(tables); i++) {
        enum statedb_status st = load_table(db, tables[i].query, tables[i].load,
                                            a, tables[i].table, &sum);

        if (st != STATEDB_OK) {
            return st;
        }
    }
    if (sum != db->rows_sum) {
        return statedb_fail_with(db, STATEDB_CORRUPT,
                                 "a row is missing, or there is one too many");
    }
    return STATEDB_OK;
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
    st = load_tables(db, a);
    if (st == STATEDB_OK &&
        !applier_loaded(a, c.index, c.term, c.revision, c.digest)) {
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
        st = load_tables(db, NULL);
    }
    snprintf(error, error_size, "%s", db->error);
    for (int i = 0; i < Q_COUNT; i++) {
        (void)sqlite3_finalize(db->q[i]); /* says old errors again */
    }
    free(db->path);
    free(db);
    return st;
}
