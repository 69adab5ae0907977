/*
 * load.c - loads state.db into an applier at startup.
 *
 * A small value is stored in the row of its revision, and is loaded with it. A
 * large value is stored separately (largevalue.c), and is not loaded: it starts
 * out cold, which means that it is read on demand (kv/cache.h).
 *
 * Lock keys are the exception, because their values must never be cold. Which
 * revision of a key is the newest is known only after the last row, so loading
 * has two passes:
 *
 * 1. load_tables() reads all rows, and defers the large values of lock keys.
 * 2. load_deferred_values() reads those that no later revision has replaced.
 *
 * When the file is only checked, without an applier, each value is read with
 * its row.
 */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/base/stall.h"
#include "server/base/startup.h"
#include "server/state/applier.h"
#include "server/state/members.h"
#include "server/statedb/internal.h"

#define REPORT_ROWS 256
#define DEFERRED_MIN 64

/* The large value of a lock key, which the second pass may have to read. */
struct deferred_value {
    struct record *key;
    struct kv_position position;
    struct large_value value;
};

struct load {
    struct statedb *db;
    struct applier *applier; /* NULL: the rows are only checked */
    int64_t revision; /* the store's revision, shown in progress messages */
    uint64_t sum;     /* sum of the checksums of all rows so far */
    struct deferred_value *deferred; /* in the order of the file */
    size_t n_deferred, deferred_capacity;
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

static bool load_lease(struct applier *a, const struct changeset_row *row)
{
    if (!applier_load_lease(a, row->lease.id, row->lease.ttl_s,
                            row->lease.granted_index)) {
        return false;
    }
    lease_set_owner(applier_leases(a), row->lease.id, row->lease.owner);
    return true;
}

/*
 * Load one row into the applier. Returns false if the row contradicts earlier
 * rows. For a row of the table revisions, *key gets the record of its key.
 */
static bool load_row(struct applier *a, enum table_id t,
                     const struct changeset_row *row, struct record **key)
{
    switch (t) {
    case T_LEVELS:
        return applier_load_level(a, row->level);
    case T_LEASES:
        return load_lease(a, row);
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
    case T_RETENTION:
        return kv_set_retention(applier_kv(a), &row->retention);
    case T_REVMETA:
        return applier_load_revmeta(a, &row->revmeta);
    default:
        *key = applier_load_change(a, &row->kv);
        return *key != nullptr;
    }
}

/* The error shows the values of the row, except those that may be secret. */
static enum statedb_status impossible_row(struct statedb *db, enum table_id t,
                                          const struct changeset_row *row)
{
    struct changeset_value values[CHANGESET_FIELDS_MAX];
    size_t n = (size_t)statedb_tables[t].n_columns;
    const char *text = "";
    struct arena arena;

    (void)changeset_get_values(row, values);
    arena_init(&arena);
    for (size_t i = 0; i < n; i++) {
        const char *value =
            changeset_fields(row->kind)[i].type <= FIELD_ID
                ? arena_printf(&arena, "%" PRId64, values[i].number)
            : i + 1 < n ? arena_printable(&arena, values[i].string)
                        : "...";

        text = arena_printf(&arena, "%s%s%s", text, i > 0 ? ", " : "", value);
    }
    (void)statedb_fail_with(
        db, STATEDB_CORRUPT,
        "table %s contains an inconsistent row: (%s) = (%s)",
        statedb_tables[t].name, statedb_tables[t].columns, text);
    arena_release(&arena);
    return STATEDB_CORRUPT;
}

/*
 * Returns true if r is the newest loaded revision of its key. *row gets that
 * newest revision.
 */
static bool is_newest(const struct deferred_value *r, struct changeset_row *row)
{
    *row = (struct changeset_row){.kind = CHANGESET_KV};
    kv_get_loaded(r->key, &row->kv);
    return row->kv.mod_revision == r->position.mod_revision &&
           row->kv.sub == r->position.sub;
}

/*
 * Drop the deferred values that later revisions have replaced, so that the list
 * grows with the number of keys and not with their history. At least half of
 * the list is free afterwards.
 */
static void drop_replaced(struct load *l)
{
    struct changeset_row row;
    size_t n = 0;

    for (size_t i = 0; i < l->n_deferred; i++) {
        if (is_newest(&l->deferred[i], &row)) {
            l->deferred[n++] = l->deferred[i];
        }
    }
    l->n_deferred = n;
    l->deferred_capacity = 2 * n + DEFERRED_MIN;
    l->deferred =
        mem_realloc(l->deferred, l->deferred_capacity, sizeof(l->deferred[0]));
}

/* Leave the large value of the current row of q for the second pass. */
static void defer_value(struct load *l, sqlite3_stmt *q, struct record *key,
                        const struct kv_change *change)
{
    if (l->n_deferred == l->deferred_capacity) {
        drop_replaced(l);
    }
    l->deferred[l->n_deferred++] = (struct deferred_value){
        key, {change->mod_revision, change->sub}, statedb_large_value_of(q)};
}

/* Check the current row of q, and load it if there is an applier. */
static enum statedb_status take_row(struct load *l, enum table_id t,
                                    sqlite3_stmt *q, struct changeset_row *row)
{
    struct record *key = nullptr;

    l->sum += (uint64_t)sqlite3_column_int64(q, statedb_tables[t].n_columns);
    if (!statedb_read_row(q, t, row)) {
        return statedb_fail_with(l->db, STATEDB_CORRUPT,
                                 "table %s contains an invalid row",
                                 statedb_tables[t].name);
    }
    if (t == T_REVISIONS && statedb_has_large_value(q)) {
        row->kv.is_cold = true;
        row->kv.cold_size = (uint32_t)statedb_parts_of(q).size;
    }
    if (l->applier != nullptr && !load_row(l->applier, t, row, &key)) {
        return impossible_row(l->db, t, row);
    }
    if (t != T_REVISIONS || !row->kv.is_cold) {
        return STATEDB_OK;
    }
    if (l->applier == nullptr) {
        return statedb_read_value(l->db, q, row);
    }
    if (lock_is_key(row->kv.key, row->kv.lease, nullptr)) {
        defer_value(l, q, key, &row->kv);
    }
    return STATEDB_OK;
}

static enum statedb_status load_table(struct load *l, enum table_id t)
{
    sqlite3_stmt *q = l->db->q[Q_ALL + t];
    enum statedb_status st = STATEDB_OK;
    struct changeset_row row;

    if (q == nullptr) {
        return STATEDB_OK;
    }
    for (size_t n = 0; st == STATEDB_OK && sqlite3_step(q) == SQLITE_ROW; n++) {
        st = take_row(l, t, q, &row);
        if (l->applier != nullptr && t == T_REVISIONS && n % REPORT_ROWS == 0) {
            startup_report("loading state.db: revision %" PRId64 " of %" PRId64,
                           row.kv.mod_revision, l->revision);
        }
    }
    if (sqlite3_reset(q) != SQLITE_OK) {
        return statedb_fail(l->db, "load");
    }
    return st;
}

static enum statedb_status load_tables(struct load *l)
{
    enum statedb_status st = STATEDB_OK;

    for (enum table_id t = 0; st == STATEDB_OK && t < T_COUNT; t++) {
        st = load_table(l, t);
    }
    if (st == STATEDB_OK && l->sum != l->db->rows_sum) {
        st = statedb_fail_with(
            l->db, STATEDB_CORRUPT,
            "a row is missing, or an unexpected row is present");
    }
    return st;
}

/* Read the large values of the live lock keys. */
static enum statedb_status load_deferred_values(struct load *l)
{
    struct kv *kv = applier_kv(l->applier);
    enum statedb_status st = STATEDB_OK;
    struct changeset_row row;

    for (size_t i = 0; st == STATEDB_OK && i < l->n_deferred; i++) {
        const struct deferred_value *r = &l->deferred[i];

        if (i % REPORT_ROWS == 0) {
            startup_report("loading state.db: large value %zu of %zu", i,
                           l->n_deferred);
        }
        if (!is_newest(r, &row)) {
            continue;
        }
        st = statedb_read_next_value(l->db, r->value, &row);
        if (st == STATEDB_OK) {
            kv_load_value(kv, r->key, row.kv.value);
        }
    }
    statedb_end_values(l->db);
    return st;
}

enum statedb_status statedb_check_all(struct statedb *db)
{
    return load_tables(&(struct load){.db = db});
}

enum statedb_status statedb_load(struct statedb *db, struct applier *a)
{
    struct load l = {.db = db, .applier = a};
    enum statedb_status st;
    struct changeset c;

    ASSERT(applier_index(a) == 0);
    if (!statedb_read_state(db, &c)) {
        return statedb_fail(db, "load");
    }
    kv_load_compacted(applier_kv(a), c.compacted);
    l.revision = c.revision;
    st = load_tables(&l);
    if (st == STATEDB_OK) {
        st = load_deferred_values(&l);
    }
    free(l.deferred);
    startup_report("loaded state.db; reading the Raft log");
    stall_timer_stop(); /* applier_loaded() visits all keys */
    if (st == STATEDB_OK &&
        !applier_loaded(a, c.index, c.term, c.checksum, c.revision, c.digest)) {
        st = statedb_fail_with(db, STATEDB_CORRUPT,
                               "a change, timestamp or compaction is newer "
                               "than the store's revision (%" PRId64
                               "), or a key refers to a missing lease",
                               c.revision);
    }
    stall_timer_restart();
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
    db->writer = nullptr; /* The caller closes its connection. */
    statedb_close(db);
    return st;
}
