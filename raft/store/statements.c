/*
 * statements.c - the prepared statements on raft.db: bind, run, read.
 */
#include "raft/store/internal.h"

static const char *const STATEMENT_SQL[] = {
#define X(name, sql) sql,
    STATEMENTS(X)
#undef X
};

enum raft_store_status store_bind_numbers(struct raft_store *s,
                                          enum statement which,
                                          const uint64_t *numbers, int n)
{
    for (int i = 0; i < n; i++) {
        if (!sql_bind_u64(s->statements[which], i + 1, numbers[i])) {
            return store_fail_statement(s, "bind a value");
        }
    }
    return RAFT_STORE_OK;
}

enum raft_store_status store_run(struct raft_store *s, enum statement which,
                                 const char *what)
{
    return sql_run(s->statements[which]) ? RAFT_STORE_OK
                                         : store_fail_statement(s, what);
}

enum raft_store_status store_fetch_row(struct raft_store *s,
                                       enum statement which, const char *what,
                                       bool *found)
{
    int rc = sqlite3_step(s->statements[which]);

    *found = rc == SQLITE_ROW;
    if (rc != SQLITE_ROW && rc != SQLITE_DONE) {
        /* Ignore the result, which only repeats the error. */
        (void)sqlite3_reset(s->statements[which]);
        return store_fail_sqlite(s, rc, what);
    }
    return RAFT_STORE_OK;
}

enum raft_store_status store_finish_row(struct raft_store *s,
                                        enum statement which)
{
    int rc = sqlite3_reset(s->statements[which]);

    return rc == SQLITE_OK ? RAFT_STORE_OK : store_fail_sqlite(s, rc, "read");
}

enum raft_store_status store_execute(struct raft_store *s, const char *sql,
                                     const char *what)
{
    return sql_execute(s->db, sql) ? RAFT_STORE_OK
                                   : store_fail_statement(s, what);
}

enum raft_store_status store_query_number(struct raft_store *s, const char *sql,
                                          int64_t *out)
{
    return sql_get_int(s->db, sql, out) ? RAFT_STORE_OK
                                        : store_fail_statement(s, "read");
}

enum raft_store_status store_prepare_statements(struct raft_store *s)
{
    for (int i = 0; i < N_STATEMENTS; i++) {
        int rc = sqlite3_prepare_v3(s->db, STATEMENT_SQL[i], -1,
                                    SQLITE_PREPARE_PERSISTENT,
                                    &s->statements[i], nullptr);

        if (rc != SQLITE_OK) {
            return store_fail_sqlite(s, rc, "read the schema");
        }
    }
    return RAFT_STORE_OK;
}
