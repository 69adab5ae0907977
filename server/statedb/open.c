/*
 * open.c - state.db: its tables and settings, open and close.
 */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/store/sql/file.h"
#include "server/statedb/internal.h"

#define WAL_BYTES_KEPT "67108864"
#define WAL_PAGES (8 * STATEDB_PAGES_PER_MIB)
/* The smallest transaction changes about half of this number of pages. */
#define TRANSACTION_PAGES_MIN 16

/* SQLite stores this text unchanged, so `.schema` shows the comments.
 * pawl-salvage relies on the order of the tables and of their columns. */
static const char schema[] =
    "CREATE TABLE state (\n"
    "    -- One row: whose file this is, and its position in the Raft log.\n"
    "    -- Updated in the last transaction of each write.\n"
    "    one           INTEGER PRIMARY KEY CHECK (one = 1),\n"
    "    cluster_id    TEXT NOT NULL,    -- hexadecimal\n"
    "    member_id     TEXT NOT NULL,    -- hexadecimal\n"
    "    applied_index INTEGER NOT NULL, -- last log entry that is applied\n"
    "    applied_term  INTEGER NOT NULL, -- the term of that entry\n"
    "    applied_checksum TEXT NOT NULL, -- and its checksum, hexadecimal\n"
    "    revision      INTEGER NOT NULL, -- of the store; 1: it is empty\n"
    "    digest        TEXT NOT NULL,    -- of all changes; members at the\n"
    "                                    -- same applied_index agree\n"
    "    compacted     INTEGER NOT NULL  -- older revisions are removed, or\n"
    "                                    -- will be; -1: never compacted\n"
    ") STRICT;\n"
    "CREATE TABLE revisions (\n"
    "    -- Every change to a key, in order, until it is compacted; the\n"
    "    -- newest row of a key has its current value. pawl keeps the index\n"
    "    -- by key in memory.\n"
    "    mod_revision    INTEGER NOT NULL, -- revision of the change\n"
    "    sub             INTEGER NOT NULL, -- position in the revision, from "
    "0\n"
    "    deleted         INTEGER NOT NULL, -- 1: the key was deleted\n"
    "    create_revision INTEGER NOT NULL, -- 0 if deleted; so are the next "
    "two\n"
    "    version         INTEGER NOT NULL, -- puts since it was created\n"
    "    lease           INTEGER NOT NULL, -- it is attached to; 0: none\n"
    "    key             BLOB NOT NULL,\n"
    "    value           BLOB,             -- NULL if deleted, or in "
    "value_parts\n"
    "    checksum        INTEGER NOT NULL, -- of the row; see table checks\n"
    "    first_part      INTEGER,          -- ids in value_parts; NULL if\n"
    "    last_part       INTEGER,          -- the value is in this row\n"
    "    value_size      INTEGER,          -- bytes in these parts\n"
    "    head_checksum   INTEGER,          -- of the row without its parts\n"
    "    PRIMARY KEY (mod_revision, sub)\n"
    ") STRICT, WITHOUT ROWID;\n"
    "CREATE TABLE value_parts (\n"
    "    -- Values of more than 512 bytes, each in consecutive rows.\n"
    "    id    INTEGER PRIMARY KEY,\n"
    "    bytes BLOB NOT NULL\n"
    ") STRICT;\n"
    "CREATE VIEW revisions_with_values AS\n"
    "    -- For people: whole_value is the value, small or large.\n"
    "    SELECT *, coalesce(value, (\n"
    "        SELECT CAST(group_concat(bytes, '') AS BLOB) FROM value_parts\n"
    "        WHERE id BETWEEN first_part AND last_part)) AS whole_value\n"
    "    FROM revisions;\n"
    "CREATE TABLE revmeta (\n"
    "    -- Revision metadata: when and by which user revisions were written.\n"
    "    -- A row holds for all revisions up to that of the next row.\n"
    "    revision INTEGER PRIMARY KEY, -- 0: only the present uptime\n"
    "    time     INTEGER NOT NULL, -- the leader's, in seconds since 1970\n"
    "    uptime   INTEGER NOT NULL, -- seconds that the cluster had a leader\n"
    "    user     TEXT NOT NULL,    -- empty: none\n"
    "    checksum INTEGER NOT NULL\n"
    ") STRICT;\n"
    "CREATE TABLE leases (\n"
    "    -- Current leases; revisions.lease refers to them. Only the leader\n"
    "    -- knows when they expire.\n"
    "    id  INTEGER PRIMARY KEY,\n"
    "    ttl INTEGER NOT NULL, -- seconds\n"
    "    granted_index INTEGER NOT NULL, -- log entry that granted it;\n"
    "                                    -- 0: orphaned by a recovery\n"
    "    owner INTEGER NOT NULL, -- a hash of the user that granted it; 0: "
    "none\n"
    "    is_session INTEGER NOT NULL, -- 1: it was opened as a session\n"
    "    checksum INTEGER NOT NULL\n"
    ") STRICT;\n"
    "CREATE TABLE lease_times (\n"
    "    -- When leases end that are not kept alive, in lease time: the ms\n"
    "    -- for which leases have aged so far.\n"
    "    id       INTEGER PRIMARY KEY, -- 0: the lease time itself\n"
    "    ms       INTEGER NOT NULL,\n"
    "    checksum INTEGER NOT NULL\n"
    ") STRICT;\n"
    "CREATE TABLE session_slots (\n"
    "    -- The last exactly-once write in each slot of a lease.\n"
    "    lease        INTEGER NOT NULL,\n"
    "    slot         INTEGER NOT NULL, -- sequence % 64\n"
    "    sequence     INTEGER NOT NULL,\n"
    "    request_hash INTEGER NOT NULL,\n"
    "    status       INTEGER NOT NULL, -- 0: it has succeeded\n"
    "    revision     INTEGER NOT NULL, -- of the store after it\n"
    "    outcome      BLOB NOT NULL,    -- an Outcome of command.proto\n"
    "    checksum     INTEGER NOT NULL,\n"
    "    PRIMARY KEY (lease, slot)\n"
    ") STRICT, WITHOUT ROWID;\n"
    "CREATE TABLE auth (\n"
    "    -- Users and roles, and whether authentication is on. The records\n"
    "    -- have password hashes and the key that signs tokens.\n"
    "    kind     INTEGER NOT NULL, -- 1: state, 2: role, 3: user, 4: login\n"
    "    name     TEXT NOT NULL,    -- empty for AuthState\n"
    "    record   BLOB NOT NULL,    -- AuthState and so on, see command.proto\n"
    "    checksum INTEGER NOT NULL,\n"
    "    PRIMARY KEY (kind, name)\n"
    ") STRICT, WITHOUT ROWID;\n"
    "CREATE TABLE members (\n"
    "    id          TEXT PRIMARY KEY, -- hexadecimal\n"
    "    is_learner  INTEGER NOT NULL,\n"
    "    name        TEXT NOT NULL,    -- empty until the member has started\n"
    "    peer_urls   TEXT NOT NULL,    -- one per line\n"
    "    client_urls TEXT NOT NULL,    -- one per line\n"
    "    auto_promote INTEGER NOT NULL, -- 1: becomes a voter once it has "
    "caught up\n"
    "    replaces    TEXT NOT NULL,    -- id of the member that it replaces\n"
    "    peer_key    BLOB NOT NULL,    -- SHA-256 of its public key, or empty\n"
    "    checksum    INTEGER NOT NULL\n"
    ") STRICT, WITHOUT ROWID;\n"
    "CREATE TABLE removed_members (\n"
    "    -- Ids of removed members. They are never used again.\n"
    "    id       TEXT PRIMARY KEY, -- hexadecimal\n"
    "    checksum INTEGER NOT NULL\n"
    ") STRICT, WITHOUT ROWID;\n"
    "CREATE TABLE alarms (\n"
    "    -- The alarms that clients have activated.\n"
    "    member   TEXT NOT NULL,    -- hexadecimal\n"
    "    type     INTEGER NOT NULL, -- 1: NOSPACE, 2: CORRUPT\n"
    "    checksum INTEGER NOT NULL,\n"
    "    PRIMARY KEY (member, type)\n"
    ") STRICT, WITHOUT ROWID;\n"
    "CREATE TABLE guards (\n"
    "    -- Keys below prefix are written only by a holder of the lock.\n"
    "    prefix   BLOB PRIMARY KEY,\n"
    "    lock     BLOB NOT NULL, -- its name\n"
    "    checksum INTEGER NOT NULL\n"
    ") STRICT, WITHOUT ROWID;\n"
    "CREATE TABLE levels (\n"
    "    -- Levels above 1 that the cluster has used. A version of pawl that\n"
    "    -- does not support the highest one rejects this file.\n"
    "    level    INTEGER PRIMARY KEY,\n"
    "    checksum INTEGER NOT NULL\n"
    ") STRICT;\n"
    "CREATE TABLE raft (\n"
    "    -- One row: what a Raft log needs that starts after applied_index.\n"
    "    one             INTEGER PRIMARY KEY CHECK (one = 1),\n"
    "    configuration   BLOB NOT NULL,   -- members at applied_index, "
    "encoded\n"
    "    installed_index INTEGER NOT NULL -- of the snapshot that this file "
    "was\n"
    "                                     -- installed from; 0: none\n"
    ") STRICT;\n"
    "CREATE TABLE checks (\n"
    "    -- One row: checksums (XXH3) that detect corruption.\n"
    "    one   INTEGER PRIMARY KEY CHECK (one = 1),\n"
    "    rows  INTEGER NOT NULL, -- sum of the checksums of all rows of\n"
    "                            -- the tables that have that column\n"
    "    state INTEGER NOT NULL  -- of rows, and the tables state and raft\n"
    ") STRICT;\n"
    "INSERT INTO raft VALUES (1, x'', 0);\n";

static const char retention_schema[] =
    "CREATE TABLE IF NOT EXISTS retention (\n"
    "    -- With low = 0: the history of prefix is kept from revision high "
    "on;\n"
    "    -- or, with an empty prefix, high is the limit of its size in bytes.\n"
    "    -- Otherwise a recovery has lost the revisions between low and high.\n"
    "    low      INTEGER NOT NULL,\n"
    "    prefix   BLOB NOT NULL,\n"
    "    high     INTEGER NOT NULL,\n"
    "    checksum INTEGER NOT NULL,\n"
    "    PRIMARY KEY (low, prefix)\n"
    ") STRICT, WITHOUT ROWID;\n";

bool statedb_add_retention_table(struct statedb *db)
{
    char *sql = mem_printf("%s PRAGMA user_version = %d", retention_schema,
                           SCHEMA_VERSION_RETENTION);
    bool ok = sql_execute(db->writer, sql) &&
              (db->q[Q_ADD + T_RETENTION] != nullptr ||
               statedb_prepare_table(db, T_RETENTION));

    free(sql);
    return ok;
}

/* ---- settings ------------------------------------------------------------ */

static enum statedb_status
create_tables(struct statedb *db, uint64_t cluster_id, uint64_t member_id)
{
    const struct changeset nothing = {.revision = 1, .compacted = -1};
    const struct statedb_origin origin = {cluster_id, member_id, 0};
    int64_t sum = statedb_origin_checksum(&origin, (struct slice){});
    char *sql = mem_printf(
        "BEGIN IMMEDIATE; %s"
        "INSERT INTO state VALUES (1, '%016llx', '%016llx', 0, 0, "
        "'0000000000000000', 1, '0000000000000000', -1); "
        "INSERT INTO checks VALUES (1, 0, %lld); "
        "PRAGMA application_id = %d; PRAGMA user_version = %d; COMMIT",
        schema, (unsigned long long)cluster_id, (unsigned long long)member_id,
        (long long)statedb_state_checksum(&nothing, 0, sum), APPLICATION_ID,
        SCHEMA_VERSION);
    enum statedb_status st = STATEDB_OK;

    if (!sql_execute(db->writer, sql)) {
        st = statedb_fail(db, "create the tables");
    }
    free(sql);
    return st;
}

enum statedb_status statedb_identify(struct statedb *db, bool *empty)
{
    int64_t application, version, objects;

    *empty = false;
    if (!sql_get_int(db->writer, "PRAGMA application_id", &application) ||
        !sql_get_int(db->writer, "PRAGMA user_version", &version) ||
        !sql_get_int(db->writer, "SELECT count(*) FROM sqlite_schema",
                     &objects)) {
        return statedb_fail(db, "read the file header");
    }
    if (sql_file_format_is_corrupt(db->writer)) {
        return statedb_fail_with(db, STATEDB_CORRUPT,
                                 "the file header is corrupt");
    }
    *empty = application == 0 && version == 0 && objects == 0;
    if (*empty) {
        return STATEDB_OK;
    }
    if (application != APPLICATION_ID) {
        return statedb_fail_with(
            db, STATEDB_VERSION,
            "is not a pawl state database; move it out of the data directory");
    }
    if (version != SCHEMA_VERSION && version != SCHEMA_VERSION_RETENTION) {
        return statedb_fail_with(db, STATEDB_VERSION,
                                 "has schema version %lld, but this version of "
                                 "pawl requires %d or %d; "
                                 "use the version that wrote the file",
                                 (long long)version, SCHEMA_VERSION,
                                 SCHEMA_VERSION_RETENTION);
    }
    return STATEDB_OK;
}

#define STATEMENT_TEXT(name, text) text,
/* NOLINTNEXTLINE(bugprone-suspicious-missing-comma): one has two lines */
static const char *const statement_text[Q_ADD] = {STATEMENTS(STATEMENT_TEXT)};
#undef STATEMENT_TEXT

enum statedb_status statedb_prepare_all(struct statedb *db)
{
    int64_t has_retention = 0;
    bool ok = sql_get_int(
        db->writer,
        "SELECT count(*) FROM sqlite_schema WHERE name = 'retention'",
        &has_retention);

    for (int i = 0; ok && i < Q_ADD; i++) {
        ok = sql_prepare(db->writer, statement_text[i], &db->q[i]);
    }
    for (enum table_id t = 0; ok && t < T_COUNT; t++) {
        ok = (t == T_RETENTION && has_retention == 0) ||
             statedb_prepare_table(db, t);
    }
    return ok ? STATEDB_OK : statedb_fail(db, "prepare a statement");
}

enum statedb_status statedb_configure(struct statedb *db)
{
    int64_t synchronous, page_bytes;
    char journal[16];

    if (!sql_execute(
            db->writer,
            "PRAGMA synchronous = FULL;"
            "PRAGMA secure_delete = OFF;" /* do not overwrite freed pages */
            "PRAGMA journal_size_limit = " WAL_BYTES_KEPT) ||
        !sql_get_text(db->writer, "PRAGMA journal_mode = WAL", journal,
                      sizeof(journal))) {
        return statedb_fail(db, "set the journal mode");
    }
    if (!sql_execute(db->writer, SQL_NO_PAGE_LIMIT)) {
        return statedb_fail(db, "set PRAGMA max_page_count");
    }
    if (!sql_get_int(db->writer, "PRAGMA synchronous", &synchronous) ||
        !sql_get_int(db->writer, "PRAGMA page_size", &page_bytes)) {
        return statedb_fail(db, "verify the SQLite settings");
    }
    if (strcmp(journal, "wal") != 0 || synchronous != 2) {
        return statedb_fail_with(db, STATEDB_IO,
                                 "this file system does not support SQLite's "
                                 "write-ahead log with full sync");
    }
    db->page_bytes = (uint64_t)page_bytes;
    return STATEDB_OK;
}

/* A draft is thrown away after any failure, so it needs no journal. */
static enum statedb_status configure_draft(struct statedb *db)
{
    db->page_bytes = STATEDB_PAGE_BYTES;
    return sql_execute(db->writer,
                       "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;"
                       "PRAGMA secure_delete = OFF;" SQL_NO_PAGE_LIMIT)
               ? STATEDB_OK
               : statedb_fail(db, "turn off the journal");
}

static enum statedb_status check_ids(struct statedb *db, uint64_t cluster_id,
                                     uint64_t member_id)
{
    const struct statedb_origin *o = &db->origin;

    if (o->cluster_id == cluster_id && o->member_id == member_id) {
        return STATEDB_OK;
    }
    /*
     * With the right cluster id, report corruption: an installed snapshot has
     * another member's id if the disk has lost the write of statedb_adopt().
     * That is corruption, not a wrong directory.
     */
    if (o->cluster_id == cluster_id) {
        return statedb_fail_with(
            db, STATEDB_CORRUPT, "belongs to member %llx, not to member %llx",
            (unsigned long long)o->member_id, (unsigned long long)member_id);
    }
    return statedb_fail_with(
        db, STATEDB_MISMATCH,
        "belongs to member %llx of cluster %llx, not to member %llx of cluster "
        "%llx; check --data-dir",
        (unsigned long long)o->member_id, (unsigned long long)o->cluster_id,
        (unsigned long long)member_id, (unsigned long long)cluster_id);
}

bool statedb_read_state(struct statedb *db, struct changeset *c)
{
    sqlite3_stmt *q = db->q[Q_GET_STATE];
    bool ok = sqlite3_step(q) == SQLITE_ROW;

    *c = (struct changeset){};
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

enum statedb_status statedb_read_checks(struct statedb *db)
{
    sqlite3_stmt *checks = db->q[Q_GET_CHECKS];
    struct changeset c;
    int64_t stored = 0;
    bool ok = sqlite3_step(checks) == SQLITE_ROW;

    if (ok) {
        db->rows_sum = (uint64_t)sqlite3_column_int64(checks, 0);
        stored = sqlite3_column_int64(checks, 1);
    }
    if (sqlite3_reset(checks) != SQLITE_OK) { /* an error, not a corrupt row */
        return statedb_fail(db, "read the checks table");
    }
    if (!ok || !statedb_read_state(db, &c) || !statedb_read_origin(db)) {
        int code = sqlite3_errcode(db->writer) & 0xff;

        return code != SQLITE_OK && code < SQLITE_ROW
                   ? statedb_fail(db, "read the state table")
                   : statedb_fail_with(db, STATEDB_CORRUPT,
                                       "a required table is empty");
    }
    if (stored != statedb_state_checksum(&c, db->rows_sum, db->origin_sum)) {
        return statedb_fail_with(
            db, STATEDB_CORRUPT,
            "checksum mismatch in the state and raft tables");
    }
    return STATEDB_OK;
}

/* ---- open and close ------------------------------------------------------ */

/* Called by SQLite after each commit of the writer. */
static int record_wal_frames(void *context, sqlite3 *connection,
                             const char *schema_name, int frames)
{
    struct statedb *db = context;

    (void)connection; /* always db->writer */
    (void)schema_name;
    db->wal_frames = frames;
    return SQLITE_OK;
}

/*
 * Closing the writer copies the WAL into the file. That is safe only after
 * statedb_recover_wal(): if a sync of the WAL fails, the page cache may lose
 * frames that SQLite has accepted, and SQLite would copy them without a check
 * (F1).
 */
static bool set_checkpoint_on_close(struct statedb *db, bool is_on)
{
    return sqlite3_db_config(db->writer, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE,
                             !is_on, nullptr) == SQLITE_OK;
}

enum statedb_status statedb_open_writer(struct statedb *db, bool may_create)
{
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX |
                (may_create ? SQLITE_OPEN_CREATE : 0);

    if (sqlite3_open_v2(db->path, &db->writer, flags, db->vfs) == SQLITE_OK &&
        sqlite3_extended_result_codes(db->writer, 1) == SQLITE_OK &&
        set_checkpoint_on_close(db, false)) {
        return STATEDB_OK;
    }
    return db->writer != nullptr
               ? statedb_fail(db, "open the database")
               : statedb_fail_with(db, STATEDB_IO, "cannot open the file");
}

enum statedb_status statedb_recover_wal(struct statedb *db)
{
    int code = sql_file_write_wal_again(db->writer);

    if (code == SQLITE_OK && set_checkpoint_on_close(db, true)) {
        return STATEDB_OK;
    }
    if (sqlite3_errcode(db->writer) != SQLITE_OK) {
        return statedb_fail(db, "recover the WAL");
    }
    /* The error came from the file, so the connection has no message for it. */
    return statedb_fail_with(
        db, code == SQLITE_IOERR_CORRUPTFS ? STATEDB_CORRUPT : STATEDB_IO,
        "cannot recover the WAL: %s (SQLite %d)", sqlite3_errstr(code), code);
}

/*
 * Checkpoint the WAL that the last process has left, so that the next write
 * starts a new generation of the WAL. If a write in the middle of the old WAL
 * was lost, SQLite ends the WAL there. A transaction that is then written again
 * has exactly the same bytes, so in the same generation the stale frames after
 * it would become valid again (F4).
 */
static enum statedb_status checkpoint_old_wal(struct statedb *db)
{
    enum statedb_status st = statedb_recover_wal(db);

    return st == STATEDB_OK ? statedb_checkpoint(db) : st;
}

/* These settings take effect only before the first page is written. */
static enum statedb_status set_format(struct statedb *db)
{
    char *sql =
        mem_printf("PRAGMA page_size = %d; PRAGMA auto_vacuum = INCREMENTAL",
                   STATEDB_PAGE_BYTES);
    bool ok = sql_execute(db->writer, sql);

    free(sql);
    return ok ? STATEDB_OK : statedb_fail(db, "prepare the database");
}

/*
 * Set the size limit of a transaction, and give SQLite's cache half of that
 * size. is_transaction_full() in write.c says why.
 */
static enum statedb_status size_cache(struct statedb *db)
{
    int half = db->wal_pages / 2;
    char sql[64];

    db->transaction_pages = MAX(half, TRANSACTION_PAGES_MIN);
    snprintf(sql, sizeof(sql), "PRAGMA cache_size = %d",
             db->transaction_pages / 2);
    return sql_execute(db->writer, sql)
               ? STATEDB_OK
               : statedb_fail(db, "set up the page cache");
}

enum statedb_status statedb_open_files(struct statedb *db)
{
    enum statedb_status st = statedb_open_writer(db, true);
    bool empty;

    if (st != STATEDB_OK) {
        return st;
    }
    db->has_unfinished = true;
    db->is_removing = false;
    db->pack = (struct pack){.has_holes = true};
    st = statedb_identify(db, &empty);
    if (st == STATEDB_OK && empty) {
        st = set_format(db);
    }
    if (st == STATEDB_OK) {
        st = db->is_draft ? configure_draft(db) : statedb_configure(db);
    }
    if (st == STATEDB_OK && !db->is_draft) {
        st = checkpoint_old_wal(db);
    }
    if (st == STATEDB_OK && empty) {
        st = create_tables(db, db->cluster_id, db->member_id);
    }
    if (st == STATEDB_OK) {
        st = size_cache(db);
    }
    if (st == STATEDB_OK) {
        st = statedb_prepare_all(db);
    }
    /*
     * Verify the checksums before the ids, because a corrupt row may have any
     * id.
     */
    if (st == STATEDB_OK) {
        st = statedb_read_checks(db);
    }
    if (st == STATEDB_OK) {
        st = check_ids(db, db->cluster_id, db->member_id);
    }
    for (int i = 0; st == STATEDB_OK && i < STATEDB_FETCHERS; i++) {
        st = statedb_open_reader(db, &db->fetchers[i].next);
    }
    if (st == STATEDB_OK) {
        inodes_record(&db->inodes, db->path);
        st = statedb_measure(db);
    }
    if (st == STATEDB_OK) {
        /* The hook also disables automatic checkpoints, which ignore errors. */
        (void)sqlite3_wal_hook(db->writer, record_wal_frames, db);
    }
    return st;
}

static enum statedb_status open_as(bool is_draft, const char *path,
                                   const char *vfs, uint64_t cluster_id,
                                   uint64_t member_id, struct statedb **out,
                                   char *error, size_t error_size)
{
    struct statedb *db = mem_alloc(1, sizeof(*db));
    enum statedb_status st;

    db->is_draft = is_draft;
    db->path = mem_strdup(path);
    db->vfs = vfs;
    db->cluster_id = cluster_id;
    db->member_id = member_id;
    db->wal_pages = WAL_PAGES;
    db->scrub_began_ms = clock_ms();
    st = statedb_open_files(db);
    for (int i = 0; i < STATEDB_FETCHERS; i++) {
        db->fetchers[i].reader = db->fetchers[i].next;
        db->fetchers[i].next = nullptr;
    }
    *out = db;
    if (st != STATEDB_OK) {
        snprintf(error, error_size, "%s", db->error);
        statedb_close(db);
        *out = nullptr;
    }
    return st;
}

enum statedb_status statedb_open(const char *path, const char *vfs,
                                 uint64_t cluster_id, uint64_t member_id,
                                 struct statedb **out, char *error,
                                 size_t error_size)
{
    return open_as(false, path, vfs, cluster_id, member_id, out, error,
                   error_size);
}

enum statedb_status statedb_open_draft(const char *path, uint64_t cluster_id,
                                       uint64_t member_id, struct statedb **out,
                                       char *error, size_t error_size)
{
    return open_as(true, path, nullptr, cluster_id, member_id, out, error,
                   error_size);
}

/* The sync uses the descriptor that has written the pages, because another one
 * might not be told of a failed write. */
enum statedb_status statedb_sync_draft(struct statedb *db)
{
    sqlite3_file *file = nullptr;
    int code = sqlite3_file_control(db->writer, "main",
                                    SQLITE_FCNTL_FILE_POINTER, &file);

    ASSERT(db->is_draft && code == SQLITE_OK);
    code = file->pMethods->xSync(file, SQLITE_SYNC_FULL);
    return code == SQLITE_OK
               ? STATEDB_OK
               : statedb_fail_with(db, statedb_status_of(code),
                                   "cannot sync the file: %s (SQLite %d)",
                                   sqlite3_errstr(code), code);
}

enum statedb_status statedb_set_wal_pages(struct statedb *db, unsigned pages)
{
    db->wal_pages = pages > 0 ? (int)pages : WAL_PAGES;
    return size_cache(db);
}

void statedb_close_writer(struct statedb *db)
{
    for (int i = 0; i < Q_COUNT; i++) {
        (void)sqlite3_finalize(db->q[i]); /* only repeats old errors */
        db->q[i] = nullptr;
    }
    (void)sqlite3_close(db->writer); /* the last connection checkpoints */
    db->writer = nullptr;
    if (db->preallocated != nullptr) {
        (void)fclose(db->preallocated); /* nothing was written through it */
        db->preallocated = nullptr;
    }
    db->pinned_wal_bytes = 0;
}

void statedb_close(struct statedb *db)
{
    if (db == nullptr) {
        return;
    }
    for (int i = 0; i < STATEDB_FETCHERS; i++) {
        statedb_close_readers(db->fetchers[i].reader);
        statedb_close_readers(db->fetchers[i].next);
        statedb_close_readers(atomic_load(&db->fetchers[i].arrived));
    }
    statedb_close_writer(db);
    buffer_release(&db->value);
    free(db->removals);
    free(db->path);
    free(db);
}
