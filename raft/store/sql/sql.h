/*
 * sql.h - helpers for SQLite statements: for raft.db, and for state.db in
 * server/. If a function returns false, sqlite3_errmsg() and
 * sqlite3_extended_errcode() give the reason.
 */
#ifndef PAWL_SQL_H
#define PAWL_SQL_H

#include <stddef.h>
#include <stdint.h>

#include <sqlite3.h>

/* ---- connections --------------------------------------------------------- */

/*
 * Open a database with its WAL for reading, also in a directory that cannot be
 * written. With is_copy, the file never changes and has no WAL; it may be
 * unlinked after this call. Close *out even if the result is false.
 */
bool sql_open_read_only(const char *path, bool is_copy, sqlite3 **out);

/* ---- prepared statements ------------------------------------------------- */

/* The caller finalizes *stmt; it is NULL after a failure. */
bool sql_prepare(sqlite3 *db, const char *sql, sqlite3_stmt **stmt);

/* Parameters count from 1. Bytes and text are borrowed until the next bind. */
bool sql_bind_int(sqlite3_stmt *stmt, int place, int64_t number);
bool sql_bind_u64(sqlite3_stmt *stmt, int place, uint64_t number);
bool sql_bind_bytes(sqlite3_stmt *stmt, int place, const void *data,
                    size_t size);
bool sql_bind_text(sqlite3_stmt *stmt, int place, const void *text,
                   size_t size);
/* Bind a number as 16 hex digits, for people who read the file. */
bool sql_bind_hex(sqlite3_stmt *stmt, int place, uint64_t number);

/* Run the statement, ignore any row that it returns, and reset it. */
bool sql_run(sqlite3_stmt *stmt);

/* Columns count from 0. */
uint64_t sql_column_u64(sqlite3_stmt *stmt, int column);
uint64_t sql_column_hex(sqlite3_stmt *stmt, int column);
/*
 * Checks that the columns in the bit set blobs are blobs, and all others are
 * integers.
 */
bool sql_row_is_well_typed(sqlite3_stmt *stmt, unsigned blobs);

/* ---- one-shot statements ------------------------------------------------- */

bool sql_execute(sqlite3 *db, const char *sql);
/*
 * Prepare *stmt and step to its first row. Returns false if there is none. The
 * caller finalizes *stmt in any case, which returns the code of a failed step
 * again.
 */
bool sql_first_row(sqlite3 *db, const char *sql, sqlite3_stmt **stmt);
/* The first column of the first row; 0 if there is no row. */
bool sql_get_int(sqlite3 *db, const char *sql, int64_t *out);
/*
 * Like sql_get_int(), for a string, which is truncated to size. It is "" if
 * there is no row.
 */
bool sql_get_text(sqlite3 *db, const char *sql, char *out, size_t size);

#endif
