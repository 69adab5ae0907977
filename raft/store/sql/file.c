/*
 * file.c - the header and the free list of an SQLite file, and the frames of
 * its WAL.
 */
#include "raft/store/sql/file.h"

#include <stdint.h>
#include <string.h>

#include "raft/store/sql/sql.h"

/*
 * The header of a database has a "write version" at this offset. SQLite treats
 * the file as read-only if that version is higher than the one for WAL mode.
 */
#define WRITE_VERSION_OFFSET 18
#define WRITE_VERSION_WAL 2

/* These sizes and offsets are from SQLite's file format, "WAL Format". */
#define HEADER_SIZE 32
#define HEADER_PAGE_SIZE 8
#define HEADER_SALT 16
#define FRAME_HEADER_SIZE 24
#define FRAME_SALT 8
#define SALT_SIZE 8
#define PAGE_SIZE_MIN 512
#define PAGE_SIZE_MAX 65536

static size_t load_be32(const uint8_t *b)
{
    return (size_t)b[0] << 24 | (size_t)b[1] << 16 | (size_t)b[2] << 8 | b[3];
}

bool sql_file_format_is_corrupt(sqlite3 *db)
{
    sqlite3_file *file = nullptr;
    uint8_t version = 0;
    int rc;

    if (sqlite3_db_readonly(db, "main") != 1) {
        return false;
    }
    rc = sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, &file);
    if (rc != SQLITE_OK || file->pMethods == nullptr) {
        return false;
    }
    rc = file->pMethods->xRead(file, &version, 1, WRITE_VERSION_OFFSET);
    return rc == SQLITE_OK && version > WRITE_VERSION_WAL;
}

/* SQLite checks the free list together with this one small table. */
static int check_free_list(sqlite3 *db)
{
    char verdict[8];

    if (!sql_get_text(db, "PRAGMA main.quick_check(sqlite_schema)", verdict,
                      sizeof(verdict))) {
        return sqlite3_extended_errcode(db);
    }
    return strcmp(verdict, "ok") == 0 ? SQLITE_OK : SQLITE_CORRUPT;
}

/*
 * Report corruption only if the check fails twice, because the check also
 * reports a single failed read as corruption.
 */
int sql_file_check_free_list(sqlite3 *db)
{
    int rc = check_free_list(db);

    return rc == SQLITE_CORRUPT ? check_free_list(db) : rc;
}

/*
 * Rewrite the WAL's header and all frames with the header's salts, valid or
 * not, and sync. (Salts are numbers that change whenever SQLite restarts the
 * WAL.)
 */
static int write_frames(sqlite3_file *file, sqlite3_int64 size)
{
    uint8_t header[HEADER_SIZE];
    int rc = file->pMethods->xRead(file, header, sizeof(header), 0);
    size_t page_size = load_be32(header + HEADER_PAGE_SIZE);
    int frame_size = (int)(page_size + FRAME_HEADER_SIZE);
    uint8_t *frame;

    if (rc != SQLITE_OK || page_size < PAGE_SIZE_MIN ||
        page_size > PAGE_SIZE_MAX) {
        return rc; /* no valid header: SQLite will ignore the frames */
    }
    frame = sqlite3_malloc(frame_size);
    if (frame == nullptr) {
        return SQLITE_NOMEM;
    }
    rc = file->pMethods->xWrite(file, header, sizeof(header), 0);
    for (sqlite3_int64 at = HEADER_SIZE;
         rc == SQLITE_OK && at + frame_size <= size; at += frame_size) {
        rc = file->pMethods->xRead(file, frame, frame_size, at);
        if (rc == SQLITE_OK &&
            memcmp(frame + FRAME_SALT, header + HEADER_SALT, SALT_SIZE) != 0) {
            break; /* this frame is from before the WAL's last restart */
        }
        if (rc == SQLITE_OK) {
            rc = file->pMethods->xWrite(file, frame, frame_size, at);
        }
    }
    sqlite3_free(frame);
    return rc == SQLITE_OK ? file->pMethods->xSync(file, SQLITE_SYNC_NORMAL)
                           : rc;
}

static int write_wal_again(sqlite3 *db)
{
    sqlite3_file *file = nullptr;
    sqlite3_int64 size = 0;
    int rc =
        sqlite3_file_control(db, "main", SQLITE_FCNTL_JOURNAL_POINTER, &file);

    if (rc != SQLITE_OK || file == nullptr || file->pMethods == nullptr) {
        return rc; /* there is no WAL yet */
    }
    rc = file->pMethods->xFileSize(file, &size);
    if (rc != SQLITE_OK || size < HEADER_SIZE) {
        return rc;
    }
    return write_frames(file, size);
}

int sql_file_write_wal_again(sqlite3 *db)
{
    int rc = sqlite3_exec(db, "BEGIN IMMEDIATE", nullptr, nullptr, nullptr);

    if (rc == SQLITE_OK) {
        rc = write_wal_again(db);
    }
    if (rc == SQLITE_OK) {
        rc = sqlite3_exec(db, "ROLLBACK", nullptr, nullptr, nullptr);
    }
    return rc;
}
