/*
 * open.c - raft.db: its tables and settings, open and close.
 */

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "raft/base.h"
#include "raft/store/internal.h"
#include "raft/store/sql/file.h"

/*
 * The application id, "pwlr", which file(1) and the sqlite3 shell show. It must
 * never change.
 */
#define APPLICATION_ID 0x70776c72
#define SCHEMA_VERSION 4

#define WAL_PAGES_DEFAULT 2000 /* 8 MB; checkpointing it takes about 10 ms */
#define WAL_PAGES_MIN 16

static const char SCHEMA[] =
    "CREATE TABLE entry ("
    " \"index\" INTEGER PRIMARY KEY, term INTEGER NOT NULL,"
    " type INTEGER NOT NULL, data BLOB NOT NULL, checksum INTEGER NOT NULL"
    ") STRICT;"
    "CREATE TABLE state ("
    " id INTEGER PRIMARY KEY CHECK (id = 1), term INTEGER NOT NULL,"
    " voted_for INTEGER NOT NULL, commit_index INTEGER NOT NULL,"
    " last_index INTEGER NOT NULL, last_checksum INTEGER NOT NULL,"
    " abstain_term INTEGER NOT NULL, checksum INTEGER NOT NULL"
    ") STRICT;"
    "CREATE TABLE cut ("
    " id INTEGER PRIMARY KEY CHECK (id = 1), \"index\" INTEGER NOT NULL,"
    " term INTEGER NOT NULL, entry_checksum INTEGER NOT NULL,"
    " configuration BLOB NOT NULL, checksum INTEGER NOT NULL"
    ") STRICT;"
    "CREATE TABLE meta ("
    " id INTEGER PRIMARY KEY CHECK (id = 1), cluster_id INTEGER NOT NULL,"
    " member_id INTEGER NOT NULL, checksum INTEGER NOT NULL"
    ") STRICT;"
    "CREATE TABLE identity ("
    " id INTEGER PRIMARY KEY CHECK (id = 1), removed INTEGER NOT NULL,"
    " checksum INTEGER NOT NULL"
    ") STRICT;";

/* ---- settings ------------------------------------------------------------ */

static enum raft_store_status expect_number(struct raft_store *s,
                                            const char *sql, int64_t wanted)
{
    int64_t got;
    enum raft_store_status st = store_query_number(s, sql, &got);

    if (st == RAFT_STORE_OK && got != wanted) {
        st = store_fail(s, RAFT_STORE_IO,
                        "%s returned %lld, but %lld was requested", sql,
                        (long long)got, (long long)wanted);
    }
    return st;
}

static enum raft_store_status expect_text(struct raft_store *s, const char *sql,
                                          const char *wanted)
{
    char got[32];

    if (!sql_get_text(s->db, sql, got, sizeof got)) {
        return store_fail_statement(s, "set up SQLite");
    }
    return strcmp(got, wanted) == 0
               ? RAFT_STORE_OK
               : store_fail(s, RAFT_STORE_IO, "%s did not return %s", sql,
                            wanted);
}

/*
 * Apply the connection settings that do not modify the file. EXCLUSIVE must be
 * set before the first read: then the WAL index stays in our memory, and no
 * second process can open the file.
 */
static enum raft_store_status configure_connection(struct raft_store *s)
{
    int on = 1;
    int rc = sqlite3_extended_result_codes(s->db, 1);

    if (rc == SQLITE_OK) {
        /* Closing must not checkpoint, because a failed store is closed too. */
        rc = sqlite3_db_config(s->db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1,
                               nullptr);
    }
    if (rc == SQLITE_OK) {
        rc = sqlite3_db_config(s->db, SQLITE_DBCONFIG_TRUSTED_SCHEMA, 0,
                               nullptr);
    }
    if (rc == SQLITE_OK) {
        rc = sqlite3_file_control(s->db, "main", SQLITE_FCNTL_PERSIST_WAL, &on);
    }
    if (rc != SQLITE_OK) {
        return store_fail_sqlite(s, rc, "set up SQLite");
    }
    return store_execute(
        s,
        "PRAGMA locking_mode=EXCLUSIVE; PRAGMA page_size=4096;"
        "PRAGMA synchronous=FULL; PRAGMA journal_size_limit=-1;"
        "PRAGMA cell_size_check=ON; PRAGMA secure_delete=OFF;"
        "PRAGMA temp_store=MEMORY; PRAGMA mmap_size=0;"
        "PRAGMA cache_spill=OFF;" /* inspect_frame() in wal.c relies on this */
        SQL_NO_PAGE_LIMIT,
        "set up SQLite");
}

/* Read back the settings that durability depends on. */
static enum raft_store_status check_settings(struct raft_store *s)
{
    enum raft_store_status st;

    if ((st = expect_text(s, "PRAGMA journal_mode", "wal")) ||
        (st = expect_text(s, "PRAGMA locking_mode", "exclusive")) ||
        (st = expect_number(s, "PRAGMA synchronous", 2)) ||
        (st = expect_number(s, "PRAGMA page_size", RAFT_STORE_PAGE_SIZE)) ||
        (st = expect_number(s, "PRAGMA journal_size_limit", -1)) ||
        (st = expect_number(s, "PRAGMA wal_autocheckpoint", 0))) {
        return st;
    }
    return RAFT_STORE_OK;
}

/* ---- open and close ------------------------------------------------------ */

enum raft_store_status store_put_version(struct raft_store *s)
{
    char sql[128];

    (void)snprintf(sql, sizeof sql,
                   "PRAGMA application_id=%d; PRAGMA user_version=%d;",
                   APPLICATION_ID, SCHEMA_VERSION);
    return store_execute(s, sql, "write the format version");
}

static enum raft_store_status create_tables(struct raft_store *s)
{
    enum raft_store_status st;

    if ((st = store_execute(s, "PRAGMA auto_vacuum=INCREMENTAL",
                            "set up SQLite")) ||
        (st = expect_text(s, "PRAGMA journal_mode=WAL", "wal")) ||
        (st = store_execute(s, "BEGIN IMMEDIATE", "begin")) ||
        (st = store_execute(s, SCHEMA, "create the tables")) ||
        (st = store_put_version(s)) || (st = store_prepare_statements(s))) {
        return st;
    }

    if ((st = store_put_meta(s)) || (st = store_put_identity(s)) ||
        (st = store_put_compacted(s, &s->compacted)) ||
        (st = store_put_state(s))) {
        return st;
    }
    return store_run(s, SQL_COMMIT, "create the tables");
}

/*
 * *empty is set if the file exists but has no tables, because the first start
 * was interrupted.
 */
static enum raft_store_status check_version(struct raft_store *s, bool *empty)
{
    int64_t application_id, version, n_tables;
    enum raft_store_status st;

    if ((st =
             store_query_number(s, "PRAGMA application_id", &application_id)) ||
        (st = store_query_number(s, "PRAGMA user_version", &version)) ||
        (st = store_query_number(s, "SELECT count(*) FROM sqlite_schema",
                                 &n_tables))) {
        return st;
    }
    if (sql_file_format_is_corrupt(s->db)) {
        return store_fail(s, RAFT_STORE_CORRUPT, "the file header is corrupt");
    }
    *empty = application_id == 0 && version == 0 && n_tables == 0;
    if (*empty) {
        return RAFT_STORE_OK;
    }
    if (application_id != APPLICATION_ID) {
        return store_fail(s, RAFT_STORE_VERSION,
                          "the file is not a pawl Raft log");
    }
    if (version != SCHEMA_VERSION) {
        return store_fail(s, RAFT_STORE_VERSION,
                          "the file has format version %lld, but this version "
                          "of pawl requires %d",
                          (long long)version, SCHEMA_VERSION);
    }
    return RAFT_STORE_OK;
}

static enum raft_store_status read_rows(struct raft_store *s)
{
    enum raft_store_status st;

    if ((st = store_get_identity(s)) || (st = store_get_compacted(s)) ||
        (st = store_get_state(s)) || (st = store_get_first_row(s))) {
        return st;
    }
    if (s->last_index < s->compacted.index) {
        return store_fail(s, RAFT_STORE_CORRUPT,
                          "invalid log range: the last index %" PRIu64
                          " is less than the compacted index %" PRIu64,
                          s->last_index, s->compacted.index);
    }
    return RAFT_STORE_OK;
}

/* Check the ids first: the log of another member must not be changed. */
static enum raft_store_status recover(struct raft_store *s)
{
    int64_t version;
    enum raft_store_status st;

    if ((st = store_prepare_statements(s)) || (st = store_check_meta(s)) ||
        (st = expect_text(s, "PRAGMA journal_mode=WAL", "wal")) ||
        /* A read opens the WAL, also if the file had another journal mode. */
        (st = store_query_number(s, "PRAGMA user_version", &version)) ||
        (st = store_recover_wal(s))) {
        return st;
    }
    return read_rows(s);
}

static enum raft_store_status
open_file(struct raft_store *s, const struct raft_store_options *options)
{
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX;
    sqlite3_vfs *vfs = sqlite3_vfs_find(options->vfs);
    int exists = 0;
    int rc;

    if (vfs == nullptr) {
        return store_fail(s, RAFT_STORE_IO,
                          "the requested SQLite VFS does not exist");
    }
    rc = vfs->xAccess(vfs, options->path, SQLITE_ACCESS_EXISTS, &exists);
    if (rc != SQLITE_OK) {
        return store_fail_sqlite(s, rc, "check whether the file exists");
    }
    if (!exists && !options->create) {
        return store_fail(s, RAFT_STORE_MISSING, "the file does not exist");
    }
    flags |= options->create ? SQLITE_OPEN_CREATE : 0;
    rc = sqlite3_open_v2(options->path, &s->db, flags, options->vfs);
    return rc == SQLITE_OK ? RAFT_STORE_OK : store_fail_sqlite(s, rc, "open");
}

static enum raft_store_status
open_or_create(struct raft_store *s, const struct raft_store_options *options)
{
    bool empty = false;
    enum raft_store_status st;

    if ((st = open_file(s, options)) || (st = configure_connection(s)) ||
        (st = check_version(s, &empty))) {
        return st;
    }
    if (empty && !options->create) {
        return store_fail(s, RAFT_STORE_MISSING, "the file is empty");
    }
    store_watch_wal(s);
    if ((st = empty ? create_tables(s) : recover(s)) ||
        (st = check_settings(s)) || (st = store_grow_wal(s))) {
        return st;
    }
    return raft_store_checkpoint(s, true);
}

static char *copy_text(const char *text)
{
    size_t size = strlen(text) + 1;
    char *copy = raft_mem_alloc(size, 1);

    memcpy(copy, text, size);
    return copy;
}

enum raft_store_status raft_store_open(const struct raft_store_options *options,
                                       struct raft_store **out, char *error,
                                       size_t error_size)
{
    struct raft_store *s = raft_mem_alloc(1, sizeof *s);
    unsigned wal_pages =
        options->wal_pages == 0 ? WAL_PAGES_DEFAULT : options->wal_pages;
    enum raft_store_status st;

    *out = nullptr;
    s->path = copy_text(options->path);
    s->cluster_id = options->cluster_id;
    s->member_id = options->member_id;
    s->ids_from_file = options->ids_from_file;
    s->wal_pages = wal_pages < WAL_PAGES_MIN ? WAL_PAGES_MIN : wal_pages;
    st = open_or_create(s, options);
    if (st != RAFT_STORE_OK) {
        if (error_size > 0) {
            (void)snprintf(error, error_size, "%s", s->error);
        }
        raft_store_close(s);
        return st;
    }
    *out = s;
    return RAFT_STORE_OK;
}

enum raft_store_status
store_open_unchecked(const struct raft_store_options *options,
                     struct raft_store **out)
{
    struct raft_store *s = raft_mem_alloc(1, sizeof *s);
    enum raft_store_status st;

    *out = s;
    s->path = copy_text(options->path);
    s->cluster_id = options->cluster_id;
    s->member_id = options->member_id;
    st = open_file(s, options);
    return st == RAFT_STORE_OK ? configure_connection(s) : st;
}

void raft_store_close(struct raft_store *s)
{
    if (s == nullptr) {
        return;
    }
    for (int i = 0; i < N_STATEMENTS; i++) {
        /* Ignore the result, which only repeats an earlier error. */
        (void)sqlite3_finalize(s->statements[i]);
    }
    /* Nothing is written here, so an error does not matter. */
    (void)sqlite3_close(s->db);
    if (s->before.compacted.configuration != s->compacted.configuration) {
        raft_mem_free(
            s->before.compacted.configuration); /* opening has failed */
    }
    raft_mem_free(s->compacted.configuration);
    raft_mem_free(s->path);
    raft_mem_free(s);
}
