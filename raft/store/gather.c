/*
 * gather.c - joins adjacent writes of SQLite to one system call.
 *
 * SQLite writes each page of a commit with two calls and each page of a
 * checkpoint with one, and a call costs more than its bytes. The file gets a
 * copy of its table of methods, in which those that could notice a waiting
 * write are replaced.
 */
#include "raft/store/gather.h"

#include <stdbool.h>
#include <string.h>

#include "raft/base.h"

/* SQLite's VFS for Unix writes less than 128 KiB in one call. */
#define GATHER_BYTES (96 << 10)

struct gather {
    sqlite3_io_methods methods; /* first: the file points to it */
    const sqlite3_io_methods *real;
    sqlite3_int64 offset; /* of bytes in the file */
    int size;
    uint8_t bytes[GATHER_BYTES];
};

static struct gather *gather_of(sqlite3_file *file)
{
    return (struct gather *)(uintptr_t)file->pMethods;
}

/* After an error the bytes are dropped, as those of any failed write. */
static int flush(sqlite3_file *file)
{
    struct gather *g = gather_of(file);
    int size = g->size;

    g->size = 0;
    return size > 0 ? g->real->xWrite(file, g->bytes, size, g->offset)
                    : SQLITE_OK;
}

static int gather_write(sqlite3_file *file, const void *data, int size,
                        sqlite3_int64 offset)
{
    struct gather *g = gather_of(file);
    bool fits = offset == g->offset + g->size && size <= GATHER_BYTES - g->size;
    int rc = fits ? SQLITE_OK : flush(file);

    ASSERT(size <= GATHER_BYTES); /* a page has at most 64 KiB */
    if (rc == SQLITE_OK) {
        g->offset = offset - g->size;
        memcpy(g->bytes + g->size, data, (size_t)size);
        g->size += size;
    }
    return rc;
}

static int gather_read(sqlite3_file *file, void *data, int size,
                       sqlite3_int64 offset)
{
    int rc = flush(file);

    return rc ? rc : gather_of(file)->real->xRead(file, data, size, offset);
}

static int gather_truncate(sqlite3_file *file, sqlite3_int64 size)
{
    int rc = flush(file);

    return rc ? rc : gather_of(file)->real->xTruncate(file, size);
}

static int gather_sync(sqlite3_file *file, int flags)
{
    int rc = flush(file);

    return rc ? rc : gather_of(file)->real->xSync(file, flags);
}

static int gather_size(sqlite3_file *file, sqlite3_int64 *size)
{
    int rc = flush(file);

    return rc ? rc : gather_of(file)->real->xFileSize(file, size);
}

static int gather_close(sqlite3_file *file)
{
    struct gather *g = gather_of(file);
    int flushed = flush(file), closed;

    file->pMethods = g->real;
    raft_mem_free(g);
    closed = file->pMethods->xClose(file);
    return flushed ? flushed : closed;
}

void store_gather_writes(sqlite3_file *file)
{
    struct gather *g = raft_mem_alloc(1, sizeof(*g));

    g->real = file->pMethods;
    g->methods = *g->real;
    g->methods.xWrite = gather_write;
    g->methods.xRead = gather_read;
    g->methods.xTruncate = gather_truncate;
    g->methods.xSync = gather_sync;
    g->methods.xFileSize = gather_size;
    g->methods.xClose = gather_close;
    file->pMethods = &g->methods;
}

/* NULL: it is not open. */
static sqlite3_file *file_of(sqlite3 *db, int which)
{
    sqlite3_file *file = NULL;
    int rc = sqlite3_file_control(db, "main", which, &file);

    return rc == SQLITE_OK && file->pMethods != NULL ? file : NULL;
}

void store_gather_wal(sqlite3 *db)
{
    sqlite3_file *file = file_of(db, SQLITE_FCNTL_FILE_POINTER);
    sqlite3_file *wal = file_of(db, SQLITE_FCNTL_JOURNAL_POINTER);

    ASSERT(file != NULL && wal != NULL);
    /* On other devices a commit ends with padding, written after the sync. */
    if (file->pMethods->xDeviceCharacteristics(file) &
        SQLITE_IOCAP_POWERSAFE_OVERWRITE) {
        store_gather_writes(wal);
    }
}

/* With one connection each checkpoint is complete, so it ends with a sync. */
void store_gather_checkpoints(sqlite3 *db)
{
    sqlite3_file *file = file_of(db, SQLITE_FCNTL_FILE_POINTER);

    ASSERT(file != NULL);
    store_gather_writes(file);
}
