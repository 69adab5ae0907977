/*
 * readahead.c - reads a file incrementally, as the background work of a worker.
 */
#include "server/daemon/readahead.h"

#include <sqlite3.h>
#include <stdlib.h>

#include "server/base/worker.h"

/*
 * Each step is a blocking read of this size. Read-ahead advice to the kernel
 * would not block, and would fill the disk's I/O queue ahead of client reads
 * and log syncs.
 */
#define STEP_BYTES (128 << 10)

struct readahead {
    struct worker *worker;
    struct job opening;
    /* The remaining fields are used by the worker thread. */
    char *path;
    /* SQLite opens and closes the file, because a plain close() would release
     * the locks that SQLite holds for its other connections. */
    sqlite3 *connection;
    sqlite3_file *file; /* NULL: not open */
    uint64_t at;        /* the offset of the next step */
    uint64_t bytes_max; /* no step begins at or after this offset */
    uint8_t *bytes;     /* STEP_BYTES, while the file is open */
};

static void close_file(struct readahead *r)
{
    (void)sqlite3_close(r->connection); /* nothing was written */
    free(r->bytes);
    r->connection = nullptr;
    r->file = nullptr;
    r->bytes = nullptr;
}

static void open_file(void *context, const struct job_list *jobs)
{
    struct readahead *r = context;

    (void)jobs; /* only r->opening */
    r->bytes = mem_alloc(STEP_BYTES, 1);
    if (sqlite3_open_v2(r->path, &r->connection,
                        SQLITE_OPEN_READONLY | SQLITE_OPEN_NOMUTEX,
                        nullptr) != SQLITE_OK ||
        sqlite3_file_control(r->connection, "main", SQLITE_FCNTL_FILE_POINTER,
                             &r->file) != SQLITE_OK) {
        close_file(r);
    }
}

static void on_opened(struct job *j)
{
    (void)j; /* it is part of struct readahead */
}

/* The bytes are read only so that the kernel caches them. */
static bool read_bytes(const struct readahead *r)
{
    ASSERT(r->bytes != nullptr);
    return r->file->pMethods->xRead(r->file, r->bytes, STEP_BYTES,
                                    (sqlite3_int64)r->at) == SQLITE_OK;
}

/* Returns false when the work is over. A read beyond the end of the file fails,
 * and so ends the work too. */
static bool read_step(void *context)
{
    struct readahead *r = context;
    bool has_work = r->file != nullptr && r->at < r->bytes_max;

    if (!has_work || !read_bytes(r)) {
        close_file(r);
        return false;
    }
    r->at += STEP_BYTES;
    return true;
}

struct readahead *readahead_new(struct event_base *base, const char *path,
                                uint64_t bytes_max)
{
    struct readahead *r = mem_alloc(1, sizeof(*r));
    /* The thread has no stall timer, because no request waits for it. */
    const struct worker_config config = {.name = "readahead",
                                         .run = open_file,
                                         .background = read_step,
                                         .context = r};

    r->path = mem_strdup(path);
    r->bytes_max = bytes_max;
    r->opening.done = on_opened;
    r->worker = worker_new(base, &config);
    worker_submit(r->worker, &r->opening);
    return r;
}

void readahead_free(struct readahead *r)
{
    worker_free(r->worker);
    close_file(r);
    free(r->path);
    free(r);
}
