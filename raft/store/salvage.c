/*
 * salvage.c - reads a damaged raft.db row by row, over a read-only connection
 * of its own, and finds the intact entries by their checksums.
 */
#include "raft/store/salvage.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <sqlite3.h>

#include "raft/base.h"
#include "raft/store/format.h"
#include "raft/store/row.h"
#include "raft/store/sql.h"

/* ---- reading ------------------------------------------------------------- */

/* Step to the next row. False: there is none, or its columns have wrong types.
 */
static bool next_row(sqlite3_stmt *q, unsigned blobs)
{
    return q != NULL && sqlite3_step(q) == SQLITE_ROW &&
           sql_row_is_well_typed(q, blobs);
}

/* NULL: the schema is damaged, so the table cannot be read. */
static sqlite3_stmt *prepare(sqlite3 *db, const char *sql)
{
    sqlite3_stmt *q;

    return sql_prepare(db, sql, &q) ? q : NULL;
}

static void read_meta(sqlite3 *db, struct store_salvage *s)
{
    sqlite3_stmt *q =
        prepare(db, "SELECT cluster_id, member_id, checksum FROM meta");

    if (next_row(q, 0) &&
        sql_column_u64(q, 2) ==
            store_format_origin(sql_column_u64(q, 0), sql_column_u64(q, 1))) {
        s->cluster_id = sql_column_u64(q, 0);
        s->member_id = sql_column_u64(q, 1);
    }
    (void)sqlite3_finalize(q); /* its error was handled */
}

static void read_identity(sqlite3 *db, struct store_salvage *s)
{
    sqlite3_stmt *q = prepare(db, "SELECT store_id, joined, removed, checksum"
                                  " FROM identity");
    uint64_t origin = store_format_origin(s->cluster_id, s->member_id);

    if (next_row(q, 0)) {
        uint64_t id = sql_column_u64(q, 0);
        bool joined = sql_column_u64(q, 1) != 0,
             removed = sql_column_u64(q, 2) != 0;

        if (sql_column_u64(q, 3) ==
            store_format_identity(origin, id, joined, removed)) {
            s->has_identity = true;
            s->store_id = id;
            s->joined = joined;
            s->removed = removed;
        }
    }
    (void)sqlite3_finalize(q);
}

static void read_state(sqlite3 *db, struct store_salvage *s)
{
    sqlite3_stmt *q = prepare(db, "SELECT term, voted_for, commit_index,"
                                  " last_index, last_checksum, checksum"
                                  " FROM state");
    uint64_t origin = store_format_origin(s->cluster_id, s->member_id);

    if (next_row(q, 0)) {
        struct raft_hard_state hs = {sql_column_u64(q, 0), sql_column_u64(q, 1),
                                     sql_column_u64(q, 2)};

        if (sql_column_u64(q, 5) == store_format_state(origin, &hs,
                                                       sql_column_u64(q, 3),
                                                       sql_column_u64(q, 4))) {
            s->has_state = true;
            s->hard_state = hs;
            s->last_index = sql_column_u64(q, 3);
            s->last_checksum = sql_column_u64(q, 4);
        }
    }
    (void)sqlite3_finalize(q);
}

static void read_compacted(sqlite3 *db, struct store_salvage *s)
{
    sqlite3_stmt *q = prepare(db, "SELECT \"index\", term, entry_checksum,"
                                  " configuration, checksum FROM cut");
    uint64_t origin = store_format_origin(s->cluster_id, s->member_id);

    s->prev_checksum = origin;
    if (next_row(q, 1 << 3)) {
        const uint8_t *bytes = sqlite3_column_blob(q, 3);
        size_t size = (size_t)sqlite3_column_bytes(q, 3);

        if (sql_column_u64(q, 4) ==
                store_format_compacted(origin, sql_column_u64(q, 0),
                                       sql_column_u64(q, 1),
                                       sql_column_u64(q, 2), bytes, size) &&
            (sql_column_u64(q, 0) == 0 ||
             raft_configuration_decode(&s->configuration, bytes, size))) {
            s->has_start = true;
            s->prev_index = sql_column_u64(q, 0);
            s->prev_term = sql_column_u64(q, 1);
            s->prev_checksum = sql_column_u64(q, 2);
        }
    }
    (void)sqlite3_finalize(q);
}

static uint8_t *copy(const uint8_t *data, size_t size)
{
    return size > 0 ? memcpy(raft_mem_alloc(size, 1), data, size) : NULL;
}

static void read_entry(sqlite3_stmt *q, raft_index index,
                       struct salvaged_entry *out)
{
    struct store_row row;
    struct raft_entry e;
    uint64_t checksum;

    *out = (struct salvaged_entry){.entry.index = index};
    (void)sqlite3_bind_int64(q, 1, (sqlite3_int64)index); /* else: no row */
    if (q == NULL || sqlite3_step(q) != SQLITE_ROW ||
        !store_row_read(q, &row)) {
        (void)sqlite3_reset(q); /* treat an unreadable row as missing */
        return;
    }
    while (store_row_next(&row, &e, &checksum)) {
        if (e.index == index) {
            out->is_there = true;
            out->checksum = checksum;
            out->entry = e;
            out->entry.data = copy(e.data, e.size);
        }
    }
    (void)sqlite3_reset(q);
}

/* Up to last_index or, if that is not known, up to the first missing entry. */
static void read_entries(sqlite3 *db, struct store_salvage *s)
{
    sqlite3_stmt *q =
        prepare(db, "SELECT " STORE_ROW_COLUMNS " FROM entry"
                    " WHERE \"index\" <= ?1 ORDER BY \"index\" DESC LIMIT 1");
    size_t n_room = 0;

    for (raft_index i = s->prev_index + 1;
         s->has_state ? i <= s->last_index : q != NULL; i++) {
        struct salvaged_entry *at;

        if (s->n_entries == n_room) {
            n_room = n_room == 0 ? 64 : 2 * n_room;
            s->entries =
                raft_mem_realloc(s->entries, n_room, sizeof *s->entries);
        }
        at = &s->entries[s->n_entries];
        read_entry(q, i, at);
        if (!s->has_state && !at->is_there) {
            break;
        }
        s->n_entries++;
    }
    (void)sqlite3_finalize(q);
}

/* ---- checking ------------------------------------------------------------ */

struct salvaged_entry *store_salvage_at(const struct store_salvage *s,
                                        raft_index i)
{
    return i > s->prev_index && i - s->prev_index <= s->n_entries
               ? &s->entries[i - s->prev_index - 1]
               : NULL;
}

static void judge_forward(struct store_salvage *s)
{
    uint64_t checksum = s->prev_checksum;

    while (s->n_prefix < s->n_entries) {
        const struct salvaged_entry *at = &s->entries[s->n_prefix];

        checksum = store_format_entry(checksum, &at->entry);
        if (!at->is_there || at->checksum != checksum) {
            break;
        }
        s->n_prefix++;
    }
}

/* The stored checksum of the n-th entry, or of the last compacted one if n is
 * 0. False: it is not known. */
static bool stored_checksum(const struct store_salvage *s, size_t n,
                            uint64_t *checksum)
{
    if (n == 0) {
        *checksum = s->prev_checksum;
        return s->has_start;
    }
    *checksum = s->entries[n - 1].checksum;
    return s->entries[n - 1].is_there;
}

/*
 * Start at the end, whose checksum is known. If an entry and the stored
 * checksum before it lead to the known checksum, both are intact.
 */
static void judge_backward(struct store_salvage *s)
{
    uint64_t known = s->last_checksum, before;
    size_t n = s->n_entries;

    while (n > 0 && s->entries[n - 1].is_there &&
           stored_checksum(s, n - 1, &before) &&
           store_format_entry(before, &s->entries[n - 1].entry) == known) {
        s->entries[--n].is_sound = true;
        known = before;
    }
    if (n == 0) {
        return;
    }
    /* Entries that match from the start are probably intact. That is confirmed
     * only when the checksum at damaged_to is reached. */
    s->damaged_to = s->prev_index + n;
    s->damaged_from = s->prev_index + (s->n_prefix < n ? s->n_prefix + 1 : n);
}

bool store_salvage_check(const struct store_salvage *s, raft_index first,
                         const struct raft_entry *const *entries, size_t n)
{
    size_t skip = (size_t)(first - s->prev_index - 1);
    size_t end = skip + n;
    uint64_t checksum, wanted = s->last_checksum;

    ASSERT(first > s->prev_index && first <= s->damaged_from);
    ASSERT(s->prev_index + end == s->damaged_to);
    if (!stored_checksum(s, skip, &checksum)) {
        return false;
    }
    if (end < s->n_entries) {
        wanted = s->entries[end - 1].checksum; /* the next entry confirms it */
    }
    for (size_t i = 0; i < n; i++) {
        if (entries[i] == NULL || entries[i]->index != first + i) {
            return false;
        }
        checksum = store_format_entry(checksum, entries[i]);
    }
    return checksum == wanted;
}

/* ---- reading the file ---------------------------------------------------- */

static void read_all(sqlite3 *db, bool is_settled, struct store_salvage *s)
{
    read_meta(db, s);
    read_identity(db, s);
    read_state(db, s);
    read_compacted(db, s);
    if (!is_settled || s->last_index < s->prev_index) {
        s->has_state = false;
    }
    read_entries(db, s);
    judge_forward(s);
    if (!s->has_start) { /* then assume that the log starts with entry 1 */
        s->has_start = s->n_prefix > 0;
    }
    if (s->has_state && s->has_start) {
        judge_backward(s);
        return;
    }
    s->has_state = false;
    while (s->n_entries > s->n_prefix) {
        raft_mem_free((void *)s->entries[--s->n_entries].entry.data);
    }
    s->last_index = s->prev_index + s->n_entries;
    (void)stored_checksum(s, s->n_entries, &s->last_checksum);
    for (size_t i = 0; i < s->n_entries; i++) {
        s->entries[i].is_sound = true;
    }
}

/* Open it without changing it. Returns an SQLite result code. */
static int open_quietly(const char *path, const char *vfs, sqlite3 **db)
{
    int rc = sqlite3_open_v2(path, db,
                             SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, vfs);

    if (rc == SQLITE_OK) {
        /* Closing must not checkpoint the WAL into a damaged file. */
        rc = sqlite3_db_config(*db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, NULL);
    }
    if (rc == SQLITE_OK) {
        int on = 1;

        rc = sqlite3_file_control(*db, "main", SQLITE_FCNTL_PERSIST_WAL, &on);
    }
    if (rc == SQLITE_OK) {
        rc = sqlite3_exec(*db,
                          "PRAGMA locking_mode=EXCLUSIVE;"
                          "SELECT count(*) FROM sqlite_schema",
                          NULL, NULL, NULL);
    }
    return rc & 0xff;
}

bool store_salvage_ids(const char *path, const char *vfs, uint64_t *cluster_id,
                       uint64_t *member_id)
{
    struct store_salvage s = {0};
    sqlite3 *db = NULL;

    if (open_quietly(path, vfs, &db) == SQLITE_OK) {
        read_meta(db, &s);
    }
    (void)sqlite3_close(db); /* it was only read */
    if (s.member_id == 0) {
        return false;
    }
    *cluster_id = s.cluster_id;
    *member_id = s.member_id;
    return true;
}

bool store_salvage_read(const char *path, const char *vfs, bool is_settled,
                        uint64_t cluster_id, uint64_t member_id,
                        struct store_salvage *out, char *error,
                        size_t error_size)
{
    sqlite3 *db = NULL;
    int rc;

    *out = (struct store_salvage){.cluster_id = cluster_id,
                                  .member_id = member_id};
    rc = open_quietly(path, vfs, &db);
    if (rc == SQLITE_OK) {
        read_all(db, is_settled, out);
    }
    (void)sqlite3_close(db); /* it was only read */
    if (rc == SQLITE_OK || rc == SQLITE_NOTADB || rc == SQLITE_CORRUPT ||
        rc == SQLITE_ERROR) {
        return true; /* damaged; then *out may be empty. ERROR: the schema is */
    }
    (void)snprintf(error, error_size, "%s: cannot read it: %s (SQLite %d)",
                   path, sqlite3_errstr(rc), rc);
    return false;
}

void store_salvage_release(struct store_salvage *s)
{
    for (size_t i = 0; i < s->n_entries; i++) {
        raft_mem_free((void *)s->entries[i].entry.data);
    }
    raft_mem_free(s->entries);
    if (s->configuration.servers != NULL) {
        raft_configuration_release(&s->configuration);
    }
    *s = (struct store_salvage){0};
}
