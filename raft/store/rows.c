/*
 * rows.c - the tables of raft.db that have one row, with a checksum.
 */

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "raft/base.h"
#include "raft/store/format.h"
#include "raft/store/internal.h"

static uint64_t state_checksum(const struct raft_store *s)
{
    return store_format_state(store_origin(s), &s->hard_state, s->abstain_term,
                              s->last_index, s->last_checksum);
}

static uint64_t compacted_checksum(const struct raft_store *s,
                                   const struct compacted *c)
{
    return store_format_compacted(store_origin(s), c->index, c->term,
                                  c->checksum, c->configuration,
                                  c->configuration_size);
}

enum raft_store_status store_put_state(struct raft_store *s)
{
    const uint64_t numbers[] = {s->hard_state.term,   s->hard_state.voted_for,
                                s->hard_state.commit, s->last_index,
                                s->last_checksum,     s->abstain_term,
                                state_checksum(s)};
    enum raft_store_status st =
        store_bind_numbers(s, SQL_PUT_STATE, numbers, 7);

    return st != RAFT_STORE_OK
               ? st
               : store_run(s, SQL_PUT_STATE, "write the term and vote");
}

enum raft_store_status store_get_state(struct raft_store *s)
{
    sqlite3_stmt *stmt = s->statements[SQL_GET_STATE];
    bool found;
    enum raft_store_status st =
        store_fetch_row(s, SQL_GET_STATE, "read the term and vote", &found);

    if (st != RAFT_STORE_OK) {
        return st;
    }
    if (!found || !sql_row_is_well_typed(stmt, 0)) {
        return store_fail(s, RAFT_STORE_CORRUPT,
                          "the term and vote record is missing");
    }
    s->hard_state.term = sql_column_u64(stmt, 0);
    s->hard_state.voted_for = sql_column_u64(stmt, 1);
    s->hard_state.commit = sql_column_u64(stmt, 2);
    s->last_index = sql_column_u64(stmt, 3);
    s->last_checksum = sql_column_u64(stmt, 4);
    s->abstain_term = sql_column_u64(stmt, 5);
    if (sql_column_u64(stmt, 6) != state_checksum(s)) {
        return store_fail(s, RAFT_STORE_CORRUPT,
                          "the term and vote record is corrupt");
    }
    return store_finish_row(s, SQL_GET_STATE);
}

enum raft_store_status store_put_compacted(struct raft_store *s,
                                           const struct compacted *c)
{
    const uint64_t numbers[] = {c->index, c->term, c->checksum};
    sqlite3_stmt *stmt = s->statements[SQL_PUT_COMPACTED];
    enum raft_store_status st =
        store_bind_numbers(s, SQL_PUT_COMPACTED, numbers, 3);

    if (st != RAFT_STORE_OK) {
        return st;
    }
    return sql_bind_bytes(stmt, 4, c->configuration, c->configuration_size) &&
                   sql_bind_u64(stmt, 5, compacted_checksum(s, c))
               ? store_run(s, SQL_PUT_COMPACTED,
                           "write the log compaction metadata")
               : store_fail_statement(s, "bind a value");
}

enum raft_store_status store_get_compacted(struct raft_store *s)
{
    sqlite3_stmt *stmt = s->statements[SQL_GET_COMPACTED];
    struct compacted *c = &s->compacted;
    bool found;
    enum raft_store_status st = store_fetch_row(
        s, SQL_GET_COMPACTED, "read the log compaction metadata", &found);

    if (st != RAFT_STORE_OK) {
        return st;
    }
    if (!found || !sql_row_is_well_typed(stmt, 1 << 3)) {
        return store_fail(s, RAFT_STORE_CORRUPT,
                          "the log compaction metadata is missing");
    }
    c->index = sql_column_u64(stmt, 0);
    c->term = sql_column_u64(stmt, 1);
    c->checksum = sql_column_u64(stmt, 2);
    c->configuration_size = (size_t)sqlite3_column_bytes(stmt, 3);
    c->configuration = raft_mem_alloc(c->configuration_size, 1);
    if (c->configuration_size > 0) {
        memcpy(c->configuration, sqlite3_column_blob(stmt, 3),
               c->configuration_size);
    }
    if (sql_column_u64(stmt, 4) != compacted_checksum(s, c)) {
        return store_fail(s, RAFT_STORE_CORRUPT,
                          "the log compaction metadata is corrupt");
    }
    return store_finish_row(s, SQL_GET_COMPACTED);
}

enum raft_store_status store_put_meta(struct raft_store *s)
{
    const uint64_t numbers[] = {s->cluster_id, s->member_id, store_origin(s)};
    enum raft_store_status st = store_bind_numbers(s, SQL_PUT_META, numbers, 3);

    return st != RAFT_STORE_OK
               ? st
               : store_run(s, SQL_PUT_META, "write the member ID");
}

enum raft_store_status store_check_meta(struct raft_store *s)
{
    sqlite3_stmt *stmt = s->statements[SQL_GET_META];
    uint64_t cluster_id, member_id;
    bool found;
    enum raft_store_status st =
        store_fetch_row(s, SQL_GET_META, "read the member ID", &found);

    if (st != RAFT_STORE_OK) {
        return st;
    }
    if (!found || !sql_row_is_well_typed(stmt, 0)) {
        return store_fail(s, RAFT_STORE_CORRUPT,
                          "the member ID record is missing");
    }
    cluster_id = sql_column_u64(stmt, 0);
    member_id = sql_column_u64(stmt, 1);
    if (sql_column_u64(stmt, 2) != store_format_origin(cluster_id, member_id)) {
        return store_fail(s, RAFT_STORE_CORRUPT,
                          "the member ID record is corrupt");
    }
    if (s->ids_from_file) {
        s->cluster_id = cluster_id;
        s->member_id = member_id;
    } else if (cluster_id != s->cluster_id || member_id != s->member_id) {
        return store_fail(s, RAFT_STORE_MISMATCH,
                          "the log belongs to member %" PRIx64
                          " of cluster %" PRIx64 ", not to member %" PRIx64
                          " of cluster %" PRIx64,
                          member_id, cluster_id, s->member_id, s->cluster_id);
    }
    return store_finish_row(s, SQL_GET_META);
}

static uint64_t identity_checksum(const struct raft_store *s)
{
    return store_format_identity(store_origin(s), s->removed);
}

enum raft_store_status store_put_identity(struct raft_store *s)
{
    char sql[160];

    (void)snprintf(sql, sizeof sql,
                   "REPLACE INTO identity VALUES (1, %d, %" PRId64 ")",
                   s->removed, (int64_t)identity_checksum(s));
    return store_execute(s, sql, "write the member's removal status");
}

enum raft_store_status store_get_identity(struct raft_store *s)
{
    int64_t removed, checksum;
    enum raft_store_status st;

    /* With max(), the query returns a row even if the table is empty. */
    if ((st = store_query_number(s, "SELECT max(removed) FROM identity",
                                 &removed)) ||
        (st = store_query_number(s, "SELECT max(checksum) FROM identity",
                                 &checksum))) {
        return st;
    }
    s->removed = removed != 0;
    if ((uint64_t)checksum != identity_checksum(s)) {
        return store_fail(s, RAFT_STORE_CORRUPT,
                          "the identity record is missing or corrupt");
    }
    return RAFT_STORE_OK;
}

enum raft_store_status store_get_first_row(struct raft_store *s)
{
    sqlite3_stmt *stmt = s->statements[SQL_FIRST];
    bool found;
    enum raft_store_status st =
        store_fetch_row(s, SQL_FIRST, "read the log", &found);

    if (st != RAFT_STORE_OK) {
        return st;
    }
    s->first_row = found ? sql_column_u64(stmt, 0) : 0; /* NULL reads as 0 */
    return store_finish_row(s, SQL_FIRST);
}
