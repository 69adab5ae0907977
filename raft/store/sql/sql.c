/*
 * sql.c - helpers for SQLite statements.
 */
#include "raft/store/sql/sql.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* ---- connections --------------------------------------------------------- */

/* Only a URI can have parameters. Every byte of the path but the slash is
 * escaped, so that SQLite interprets none of them. */
static bool open_uri(const char *path, const char *parameters, sqlite3 **out)
{
    sqlite3_str *text = sqlite3_str_new(nullptr);
    char *uri;
    int code;

    sqlite3_str_appendall(text, path[0] == '/' ? "file://" : "file:");
    for (; *path != '\0'; path++) {
        sqlite3_str_appendf(text, *path == '/' ? "/" : "%%%02X",
                            (unsigned char)*path);
    }
    sqlite3_str_appendall(text, parameters);
    uri = sqlite3_str_finish(text);
    code = sqlite3_open_v2(
        uri, out, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX,
        nullptr);
    sqlite3_free(uri);
    return code == SQLITE_OK;
}

/* SQLite creates a missing WAL and its index (-shm) even to read a file. If it
 * cannot, no writer has the file open: a writer has both files, or a lock. */
static bool cannot_create_files(const char *path, bool *has_wal)
{
    sqlite3 *db;
    bool cannot = open_uri(path, "", &db) &&
                  sqlite3_busy_timeout(db, 0) == SQLITE_OK &&
                  !sql_execute(db, "PRAGMA user_version") &&
                  ((sqlite3_errcode(db) & 0xff) == SQLITE_CANTOPEN ||
                   (sqlite3_errcode(db) & 0xff) == SQLITE_READONLY);

    *has_wal =
        cannot && (access(sqlite3_filename_wal(sqlite3_db_filename(db, "main")),
                          F_OK) == 0 ||
                   errno != ENOENT);
    (void)sqlite3_close(db); /* nothing was written */
    return cannot;
}

bool sql_open_read_only(const char *path, bool is_copy, sqlite3 **out)
{
    bool has_wal = false;

    if (!is_copy && !cannot_create_files(path, &has_wal)) {
        return open_uri(path, "", out);
    }
    if (!has_wal) {
        return open_uri(path, "?immutable=1", out);
    }
    /* The exclusive mode keeps the index in memory. A read-only descriptor
     * cannot take its lock, so this uses the VFS that takes none. */
    return open_uri(path, "?vfs=unix-none", out) &&
           sqlite3_db_config(*out, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1,
                             nullptr) == SQLITE_OK &&
           sql_execute(*out, "PRAGMA locking_mode=EXCLUSIVE");
}

/* ---- prepared statements ------------------------------------------------- */

bool sql_prepare(sqlite3 *db, const char *sql, sqlite3_stmt **stmt)
{
    *stmt = nullptr;
    return sqlite3_prepare_v3(db, sql, -1, SQLITE_PREPARE_PERSISTENT, stmt,
                              nullptr) == SQLITE_OK;
}

bool sql_bind_int(sqlite3_stmt *stmt, int place, int64_t number)
{
    return sqlite3_bind_int64(stmt, place, number) == SQLITE_OK;
}

bool sql_bind_u64(sqlite3_stmt *stmt, int place, uint64_t number)
{
    return sqlite3_bind_int64(stmt, place, (sqlite3_int64)number) == SQLITE_OK;
}

bool sql_bind_bytes(sqlite3_stmt *stmt, int place, const void *data,
                    size_t size)
{
    /*
     * Bind "" for an empty value, because a NULL pointer would store SQL NULL.
     */
    return sqlite3_bind_blob64(stmt, place, size > 0 ? data : "", size,
                               SQLITE_STATIC) == SQLITE_OK;
}

bool sql_bind_text(sqlite3_stmt *stmt, int place, const void *text, size_t size)
{
    return sqlite3_bind_text64(stmt, place, size > 0 ? text : "", size,
                               SQLITE_STATIC, SQLITE_UTF8) == SQLITE_OK;
}

bool sql_bind_hex(sqlite3_stmt *stmt, int place, uint64_t number)
{
    char text[17];

    (void)snprintf(text, sizeof text, "%016llx", (unsigned long long)number);
    return sqlite3_bind_text(stmt, place, text, 16, SQLITE_TRANSIENT) ==
           SQLITE_OK;
}

bool sql_run(sqlite3_stmt *stmt)
{
    int code = sqlite3_step(stmt);

    /* sqlite3_reset() returns the error code of a failed step again. */
    return sqlite3_reset(stmt) == SQLITE_OK &&
           (code == SQLITE_DONE || code == SQLITE_ROW);
}

uint64_t sql_column_u64(sqlite3_stmt *stmt, int column)
{
    return (uint64_t)sqlite3_column_int64(stmt, column);
}

uint64_t sql_column_hex(sqlite3_stmt *stmt, int column)
{
    const unsigned char *text = sqlite3_column_text(stmt, column);

    return text != nullptr ? strtoull((const char *)text, nullptr, 16) : 0;
}

bool sql_row_is_well_typed(sqlite3_stmt *stmt, unsigned blobs)
{
    for (int i = 0; i < sqlite3_column_count(stmt); i++) {
        int wanted = (blobs >> i) & 1 ? SQLITE_BLOB : SQLITE_INTEGER;

        if (sqlite3_column_type(stmt, i) != wanted) {
            return false;
        }
    }
    return true;
}

/* ---- one-shot statements ------------------------------------------------- */

bool sql_execute(sqlite3 *db, const char *sql)
{
    return sqlite3_exec(db, sql, nullptr, nullptr, nullptr) == SQLITE_OK;
}

bool sql_first_row(sqlite3 *db, const char *sql, sqlite3_stmt **stmt)
{
    return sql_prepare(db, sql, stmt) && sqlite3_step(*stmt) == SQLITE_ROW;
}

bool sql_get_int(sqlite3 *db, const char *sql, int64_t *out)
{
    sqlite3_stmt *stmt;

    *out = sql_first_row(db, sql, &stmt) ? sqlite3_column_int64(stmt, 0) : 0;
    return stmt != nullptr && sqlite3_finalize(stmt) == SQLITE_OK;
}

bool sql_get_text(sqlite3 *db, const char *sql, char *out, size_t size)
{
    sqlite3_stmt *stmt;
    const unsigned char *text =
        sql_first_row(db, sql, &stmt) ? sqlite3_column_text(stmt, 0) : nullptr;

    (void)snprintf(out, size, "%s", text != nullptr ? (const char *)text : "");
    return stmt != nullptr && sqlite3_finalize(stmt) == SQLITE_OK;
}
