/*
 * copy.c - copies state.db for a snapshot, and installs a snapshot.
 */

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/writeback.h"
#include "server/base/diskread.h"
#include "server/base/files.h"
#include "server/base/lockwait.h"
#include "server/statedb/internal.h"

enum statedb_status statedb_get_log_start(struct statedb *db,
                                          struct statedb_log_start *out)
{
    sqlite3_stmt *q = db->q[Q_GET_RAFT];
    bool ok = sqlite3_step(q) == SQLITE_ROW;

    *out = (struct statedb_log_start){};
    if (ok) {
        struct slice bytes = statedb_column(q, 0);

        buffer_append(&out->configuration, bytes.data, bytes.size);
        out->installed_index = (raft_index)sqlite3_column_int64(q, 1);
    }
    if (sqlite3_reset(q) != SQLITE_OK) {
        return statedb_fail(db, "read the raft table");
    }
    return ok ? STATEDB_OK
              : statedb_fail_with(db, STATEDB_CORRUPT,
                                  "the raft table is empty");
}

struct statedb_copy {
    struct statedb *from;
    sqlite3 *to;
    sqlite3_backup *backup;
    int left; /* pages still to copy after the last step */
    int fd;   /* the copy, opened again for writeback_pace() */
};

struct statedb_copy *statedb_copy_begin(struct statedb *db, const char *path,
                                        char *error, size_t error_size)
{
    struct statedb_copy *c = mem_alloc(1, sizeof(*c));

    c->from = db;
    db->n_copies++;
    c->left = INT_MAX;
    c->fd = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    /* An interrupted copy is discarded, so it needs no journal. The cache is
     * small, because the last step writes all of it at once. */
    if (c->fd < 0 ||
        sqlite3_open_v2(path, &c->to,
                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX,
                        db->vfs) != SQLITE_OK ||
        !sql_execute(c->to,
                     "PRAGMA locking_mode = EXCLUSIVE; PRAGMA cache_size = 16;"
                     "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF") ||
        (c->backup = sqlite3_backup_init(c->to, "main", db->writer, "main")) ==
            nullptr) {
        snprintf(error, error_size,
                 "%s: cannot copy the database to this file: %s", path,
                 c->to != nullptr ? sqlite3_errmsg(c->to) : strerror(errno));
        statedb_copy_end(c);
        return nullptr;
    }
    return c;
}

bool statedb_copy_step(struct statedb_copy *c, int pages, bool *done,
                       char *error, size_t error_size)
{
    int piece = MIN(pages, (int)(WRITEBACK_BYTES / STATEDB_PAGE_BYTES));
    int code, left;

    /*
     * Repeat until the number of pages left has fallen by `pages`, because the
     * file may have grown since the last step.
     */
    do {
        code = sqlite3_backup_step(c->backup, piece);
        left = sqlite3_backup_remaining(c->backup);
        if (writeback_pace(c->fd) != 0) {
            snprintf(error, error_size, "cannot write the copy: %s",
                     strerror(errno));
            return false;
        }
    } while (code == SQLITE_OK && left > c->left - pages);
    if (lockwait_is_lock(code)) {
        *done = false; /* state.db is locked; the next step tries again */
        return true;
    }
    c->left = left;
    *done = code == SQLITE_DONE;
    if (*done) {
        code = sqlite3_backup_finish(c->backup);
        c->backup = nullptr;
    }
    if (code != SQLITE_OK) {
        /* This call records corruption for statedb_is_corrupt(). */
        (void)statedb_fail_with(c->from, statedb_status_of(code),
                                "cannot copy the database: %s (SQLite %d)",
                                diskread_error_or(sqlite3_errstr(code)), code);
        snprintf(error, error_size, "%s", statedb_error(c->from));
    }
    return code == SQLITE_OK;
}

void statedb_copy_end(struct statedb_copy *c)
{
    if (c == nullptr) {
        return;
    }
    /* statedb_copy_step() has already reported any error. */
    (void)sqlite3_backup_finish(c->backup);
    (void)sqlite3_close(c->to); /* nothing to lose: journal and sync are off */
    if (c->fd >= 0) {
        close(c->fd);
    }
    c->from->n_copies--;
    free(c);
}

/* Sync the file that VACUUM INTO has created, because SQLite does not. */
static bool sync_file(const char *path, const char *vfs)
{
    sqlite3 *db = nullptr;
    sqlite3_file *file = nullptr;
    bool ok =
        sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX,
                        vfs) == SQLITE_OK &&
        sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, &file) ==
            SQLITE_OK &&
        file->pMethods != nullptr &&
        file->pMethods->xSync(file, SQLITE_SYNC_NORMAL) == SQLITE_OK;

    (void)sqlite3_close(db); /* nothing was changed */
    return ok;
}

enum statedb_status statedb_rewrite(struct statedb *db, const char *path)
{
    sqlite3_stmt *q = nullptr;
    enum statedb_status st = statedb_check_all(db);

    if (st != STATEDB_OK) {
        return st;
    }
    if (!sql_prepare(db->writer, "VACUUM INTO ?", &q) ||
        !sql_bind_text(q, 1, path, strlen(path)) || !sql_run(q)) {
        st = statedb_fail(db, "rebuild the database in a new file");
    }
    (void)sqlite3_finalize(q); /* repeats the error handled above */
    if (st == STATEDB_OK && !sync_file(path, db->vfs)) {
        st = statedb_fail_with(db, STATEDB_IO, "cannot sync %s", path);
    }
    return st;
}

/* Remove the -wal and -shm files of a database whose WAL is empty. */
static bool remove_wal_files(const char *path)
{
    static const char *const suffix[] = {"-wal", "-shm"};
    bool ok = true;

    for (size_t i = 0; i < ARRAY_LENGTH(suffix); i++) {
        char *name = mem_printf("%s%s", path, suffix[i]);

        ok = (unlink(name) == 0 || errno == ENOENT) && ok;
        free(name);
    }
    return ok;
}

/*
 * Checkpoint and truncate the WAL, so that the file alone holds the old state.
 * Only its name ties a WAL to its database, so SQLite would replay an old WAL
 * into the new file (D3).
 */
static enum statedb_status empty_wal(struct statedb *db)
{
    int frames = 0, moved = 0, code, n = 0;

    do {
        code = sqlite3_wal_checkpoint_v2(
            db->writer, nullptr, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved);
    } while (lockwait_is_lock(code) && lockwait_retry(db->path, n++));
    return code == SQLITE_OK ? STATEDB_OK
                             : statedb_fail(db, "truncate the WAL");
}

enum statedb_status statedb_install(struct statedb *db, const char *path)
{
    enum statedb_status st;
    int off;

    ASSERT(!db->gone &&
           db->fetchers[0].next == nullptr); /* one install at a time */
    st = empty_wal(db);
    if (st != STATEDB_OK) {
        return st;
    }
    db->gone = true;
    (void)sqlite3_db_config(db->writer, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1,
                            &off); /* no checkpoint: the WAL is empty already */
    statedb_close_writer(db);
    /*
     * The files can be removed and replaced now, because the readers keep the
     * old files open, and can continue to use them.
     */
    if (!remove_wal_files(db->path) || files_sync_directory(db->path) != 0 ||
        rename(path, db->path) != 0 || files_sync_directory(path) != 0 ||
        files_sync_directory(db->path) != 0) {
        return statedb_fail_with(db, STATEDB_IO,
                                 "cannot replace the file with %s: %s", path,
                                 strerror(errno));
    }
    db->wal_frames = 0;
    st = statedb_open_files(db);
    db->gone = st != STATEDB_OK;
    return st;
}

bool statedb_is_lost(const struct statedb *db)
{
    return db->gone;
}

char *statedb_find_lost_file(const struct statedb *db)
{
    return inodes_find_lost(&db->inodes, db->path);
}

void statedb_installed(struct statedb *db)
{
    db->generation++;
    for (int i = 0; i < STATEDB_FETCHERS; i++) {
        struct fetcher *f = &db->fetchers[i];

        ASSERT(f->next != nullptr); /* the state thread has done the install */
        /*
         * If the fetching thread has not taken the reader of an earlier install
         * yet, link it here, so that it is closed too.
         */
        f->next->old_reader = atomic_exchange(&f->arrived, nullptr);
        atomic_store(&f->arrived, f->next);
        f->next = nullptr;
    }
}

uint64_t statedb_generation(const struct statedb *db)
{
    return db->generation;
}
