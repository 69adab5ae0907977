/*
 * owner.c - reads and changes the ids of member and cluster in a state.db that
 * is not open.
 */
#include "server/statedb/internal.h"

#include <stdio.h>
#include <stdlib.h>

/* Open only the writer of an existing file, and verify the table state. */
static enum statedb_status open_writer(struct statedb *db, const char *path)
{
    enum statedb_status st;

    db->path = mem_strdup(path);
    st = statedb_open_writer(db, false);
    if (st == STATEDB_OK) {
        st = statedb_configure(db);
    }
    if (st == STATEDB_OK) {
        st = statedb_recover_wal(db);
    }
    if (st == STATEDB_OK) {
        st = statedb_prepare_all(db);
    }
    return st == STATEDB_OK ? statedb_read_checks(db) : st;
}

/* Commit changed ids, together with the checksum that covers them. */
static bool commit_ids(struct statedb *db)
{
    struct changeset c;

    return statedb_read_state(db, &c) && statedb_read_origin(db) &&
           statedb_write_state(db, &c) && sql_run(db->q[Q_COMMIT]);
}

static bool change_owner(struct statedb *db, uint64_t member_id,
                         raft_index index, struct slice configuration)
{
    return sql_run(db->q[Q_BEGIN]) &&
           sql_bind_hex(db->q[Q_SET_MEMBER], 1, member_id) &&
           sql_run(db->q[Q_SET_MEMBER]) &&
           sql_bind_u64(db->q[Q_SET_INSTALLED], 1, index) &&
           sql_run(db->q[Q_SET_INSTALLED]) &&
           statedb_write_configuration(db, configuration) && commit_ids(db);
}

enum statedb_status statedb_adopt(const char *path, uint64_t member_id,
                                  raft_index index, struct slice configuration,
                                  char *error, size_t error_size)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));
    enum statedb_status st = open_writer(db, path);

    if (st == STATEDB_OK &&
        !change_owner(db, member_id, index, configuration)) {
        st = statedb_fail(db, "write the member ID");
    }
    snprintf(error, error_size, "%s", db->error);
    statedb_close(db);
    return st;
}

enum statedb_status statedb_set_cluster(const char *path, uint64_t cluster_id,
                                        char *error, size_t error_size)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));
    enum statedb_status st = open_writer(db, path);
    char *sql = mem_printf("UPDATE state SET cluster_id = '%016llx'",
                           (unsigned long long)cluster_id);

    if (st == STATEDB_OK && !(sql_run(db->q[Q_BEGIN]) &&
                              sql_execute(db->writer, sql) && commit_ids(db))) {
        st = statedb_fail(db, "write the cluster ID");
    }
    snprintf(error, error_size, "%s", db->error);
    statedb_close(db);
    free(sql);
    return st;
}

enum statedb_status statedb_read_ids(const char *path, uint64_t *cluster_id,
                                     uint64_t *member_id)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));
    enum statedb_status st = open_writer(db, path);

    if (st == STATEDB_OK) {
        *cluster_id = db->origin.cluster_id;
        *member_id = db->origin.member_id;
    }
    statedb_close(db);
    return st;
}
