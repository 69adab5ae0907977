/*
 * faulty_sql.h - makes the n-th call of SQLite's API fail, for the tests of
 * raft.db and state.db. A faulty VFS cannot do that, because most calls touch
 * only SQLite's cache.
 *
 * The functions below replace those of the library in the test program that
 * includes this file. They are hidden, so SQLite's own calls do not get here.
 * A call that fails has no effect, and does not end the transaction.
 */
#ifndef PAWL_TESTS_FAULTY_SQL_H
#define PAWL_TESTS_FAULTY_SQL_H

#include <dlfcn.h>
#include <sqlite3.h>
#include <stdint.h>
#include <string.h>

static struct sql_fault {
    long n;      /* the number of the call that fails, from 1; 0: none */
    bool always; /* all later calls fail too */
    long calls;
    /* The result of that call, or 0 before it. It is SQLITE_FULL if the call
     * can write to the disk. */
    int code;
    int last_code;        /* for sqlite3_extended_errcode(); 0: the real one */
    sqlite3_stmt *failed; /* its next reset repeats the error */
} sql_fault;

/* Count a call. Returns code if the call must fail, and otherwise 0. */
static int sql_fault_next(int code)
{
    struct sql_fault *f = &sql_fault;

    if (++f->calls == f->n) {
        f->code = code;
    }
    f->last_code = f->calls == f->n || (f->always && f->code != 0) ? code : 0;
    return f->last_code;
}

static int sql_fault_repeat(const sqlite3_stmt *q, int real_code)
{
    if (q == nullptr || q != sql_fault.failed) {
        return real_code;
    }
    sql_fault.failed = nullptr;
    return sql_fault.last_code;
}

#define HIDDEN __attribute__((visibility("hidden")))
#define REAL(name) ((__typeof__(name) *)(intptr_t)dlsym(RTLD_NEXT, #name))
#define FAULTY(name, parameters, arguments, code)                              \
    HIDDEN int name parameters                                                 \
    {                                                                          \
        return sql_fault_next(code) != 0 ? (code) : REAL(name) arguments;      \
    }

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

HIDDEN int sqlite3_step(sqlite3_stmt *q)
{
    bool is_query = sqlite3_stmt_readonly(q) && sqlite3_column_count(q) > 0;

    if (sql_fault_next(is_query ? SQLITE_IOERR_READ : SQLITE_FULL) == 0) {
        return REAL(sqlite3_step)(q);
    }
    sql_fault.failed = q;
    return sql_fault.last_code;
}

HIDDEN int sqlite3_reset(sqlite3_stmt *q)
{
    return sql_fault_repeat(q, REAL(sqlite3_reset)(q));
}

HIDDEN int sqlite3_finalize(sqlite3_stmt *q)
{
    return sql_fault_repeat(q, REAL(sqlite3_finalize)(q));
}

HIDDEN int sqlite3_extended_errcode(sqlite3 *db)
{
    return sql_fault.last_code != 0 ? sql_fault.last_code
                                    : REAL(sqlite3_extended_errcode)(db);
}

/* clang-format off */
FAULTY(sqlite3_exec,
       (sqlite3 *db, const char *sql, sqlite3_callback f, void *p, char **e),
       (db, sql, f, p, e), strcmp(sql, "ROLLBACK") ? SQLITE_FULL : SQLITE_IOERR)
FAULTY(sqlite3_wal_checkpoint_v2,
       (sqlite3 *db, const char *name, int mode, int *n, int *n_moved),
       (db, name, mode, n, n_moved), SQLITE_FULL)
FAULTY(sqlite3_prepare_v3, (sqlite3 *db, const char *sql, int n, unsigned flags,
                            sqlite3_stmt **q, const char **rest),
       (db, sql, n, flags, q, rest), SQLITE_NOMEM)
FAULTY(sqlite3_bind_null, (sqlite3_stmt *q, int i), (q, i), SQLITE_NOMEM)
FAULTY(sqlite3_bind_int64, (sqlite3_stmt *q, int i, sqlite3_int64 n),
       (q, i, n), SQLITE_NOMEM)
FAULTY(sqlite3_bind_blob64, (sqlite3_stmt *q, int i, const void *p,
                             sqlite3_uint64 n, sqlite3_destructor_type f),
       (q, i, p, n, f), SQLITE_NOMEM)
FAULTY(sqlite3_bind_text, (sqlite3_stmt *q, int i, const char *p, int n,
                           sqlite3_destructor_type f),
       (q, i, p, n, f), SQLITE_NOMEM)
FAULTY(sqlite3_bind_text64, (sqlite3_stmt *q, int i, const char *p,
                             sqlite3_uint64 n, sqlite3_destructor_type f,
                             unsigned char encoding),
       (q, i, p, n, f, encoding), SQLITE_NOMEM)
/* clang-format on */

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

#endif
