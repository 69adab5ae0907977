/*
 * wal.c - the WAL of raft.db: checkpoints, its size, and recovery after a
 * crash.
 */

#include <string.h>

#include "raft/store/internal.h"
#include "raft/store/sql/file.h"

#define WAL_HEADER_SIZE 32
#define WAL_HEADER_SALTS 16
#define WAL_FRAME_HEADER_SIZE 24
#define WAL_FRAME_SIZE (WAL_FRAME_HEADER_SIZE + RAFT_STORE_PAGE_SIZE)
/* Disks write at least this many bytes atomically. */
#define SECTOR_SIZE 512
/*
 * Checkpoints are postponed only while the log is at most this many times as
 * large as the usual WAL. That bounds how long a write waits for a checkpoint.
 */
#define SHORT_LOG_WALS 4
/* store_shorten_wal() truncates a WAL of this many times the usual size. */
#define OVERSIZED_WALS 3

static int count_frames(void *context, sqlite3 *db, const char *name, int n)
{
    struct raft_store *s = context;

    (void)db;
    (void)name;
    s->wal_frames = (unsigned)n;
    return SQLITE_OK;
}

void store_watch_wal(struct raft_store *s)
{
    /* The result is the previous hook's context, which is not needed. */
    (void)sqlite3_wal_hook(s->db, count_frames, s);
}

static enum raft_store_status wal_file(struct raft_store *s,
                                       sqlite3_file **file, sqlite3_int64 *size)
{
    int rc =
        sqlite3_file_control(s->db, "main", SQLITE_FCNTL_JOURNAL_POINTER, file);

    *size = 0;
    if (rc == SQLITE_OK) {
        rc = (*file)->pMethods == nullptr
                 ? SQLITE_CANTOPEN
                 : (*file)->pMethods->xFileSize(*file, size);
    }
    return rc == SQLITE_OK ? RAFT_STORE_OK
                           : store_fail_sqlite(s, rc, "open the WAL");
}

static enum raft_store_status record_checkpoint(struct raft_store *s)
{
    sqlite3_file *file;
    sqlite3_int64 size;
    enum raft_store_status st = wal_file(s, &file, &size);
    int rc;

    if (st != RAFT_STORE_OK || size < WAL_HEADER_SIZE) {
        return st;
    }
    rc = file->pMethods->xRead(file, s->checkpoint_salts,
                               sizeof s->checkpoint_salts, WAL_HEADER_SALTS);
    return rc == SQLITE_OK ? RAFT_STORE_OK
                           : store_fail_sqlite(s, rc, "read the WAL");
}

/* Checkpoint: copy all frames to the database. *n_frames gets their number. */
static enum raft_store_status checkpoint_wal(struct raft_store *s, int mode,
                                             int *n_frames)
{
    int n_moved = 0;
    int rc = sqlite3_wal_checkpoint_v2(s->db, "main", mode, n_frames, &n_moved);

    if (rc != SQLITE_OK) {
        return store_fail_sqlite(s, rc, "checkpoint");
    }
    /* Unexpected: with one connection, nothing can block a checkpoint. */
    if (*n_frames != n_moved) {
        return store_fail(s, RAFT_STORE_IO,
                          "the checkpoint copied only %d of %d pages", n_moved,
                          *n_frames);
    }
    s->wal_frames = 0;
    s->stats.checkpoints++;
    return record_checkpoint(s);
}

static uint32_t load_be32(const uint8_t *p)
{
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 |
           p[3];
}

static uint32_t load_le32(const uint8_t *p)
{
    return (uint32_t)p[3] << 24 | (uint32_t)p[2] << 16 | (uint32_t)p[1] << 8 |
           p[0];
}

/*
 * Validate the WAL header as SQLite does; see section 4.2 of its file format.
 */
static bool wal_header_is_valid(const uint8_t *header)
{
    uint32_t magic = load_be32(header);
    uint32_t s0 = 0, s1 = 0;

    if ((magic & ~UINT32_C(1)) != 0x377f0682) {
        return false;
    }
    for (size_t i = 0; i < 24; i += 8) {
        s0 += (magic & 1 ? load_be32 : load_le32)(header + i) + s1;
        s1 += (magic & 1 ? load_be32 : load_le32)(header + i + 4) + s0;
    }
    return s0 == load_be32(header + 24) && s1 == load_be32(header + 28);
}

static bool is_all_zero(const uint8_t *p, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        if (p[i] != 0) {
            return false;
        }
    }
    return true;
}

/* The frames in the WAL after those that SQLite accepted. */
struct wal_tail {
    unsigned n_frames;  /* frames with the salts of the header */
    unsigned n_commits; /* how many of them end a transaction */
    bool ends_in_commit;
    bool is_several; /* the frames belong to more than one transaction */
    /*
     * The lowest page number that the next frame can have if it belongs to the
     * same transaction.
     */
    uint32_t page;
    bool has_newer; /* there are frames with newer salts */
    /* A frame has a commit mark, even if its header is split or corrupt. */
    bool may_be_committed;
};

/*
 * A transaction writes each page once, in ascending order (cache_spill is off).
 * So a frame with a lower page than tail->page belongs to the next transaction.
 */
static void inspect_frame(struct wal_tail *tail, const uint8_t *frame,
                          bool is_split)
{
    uint32_t page = load_be32(frame);

    tail->n_frames++;
    tail->ends_in_commit = false;
    if (is_split) {
        return;
    }
    tail->is_several = tail->is_several || page < tail->page;
    tail->page = page;
    tail->ends_in_commit = load_be32(frame + 4) != 0;
    tail->n_commits += tail->ends_in_commit;
}

/*
 * Returns true if the header of the frame at this offset is split by a sector
 * boundary. A frame header starts with 8 bytes for page and commit mark, then 8
 * bytes of salts. If a sector ends between them, an incomplete write may
 * combine the page number of an older frame with the salts of this one.
 */
static bool is_split(sqlite3_int64 at)
{
    return (at + 8) % SECTOR_SIZE == 0;
}

/* Both salts change when the WAL restarts. So one salt is enough to recognize a
 * frame whose other salt is corrupt. */
static bool looks_like_commit(const uint8_t *frame, const uint8_t *wal_header)
{
    const uint8_t *salts = wal_header + WAL_HEADER_SALTS;
    bool has_a_salt = load_be32(frame + 8) == load_be32(salts) ||
                      load_be32(frame + 12) == load_be32(salts + 4);

    return has_a_salt && load_be32(frame + 4) != 0;
}

static int scan_wal_tail(sqlite3_file *file, sqlite3_int64 size,
                         const uint8_t *wal_header, int n_valid,
                         struct wal_tail *tail)
{
    sqlite3_int64 at =
        WAL_HEADER_SIZE + (sqlite3_int64)n_valid * WAL_FRAME_SIZE;
    uint8_t frame[WAL_FRAME_HEADER_SIZE];

    for (; at + WAL_FRAME_SIZE <= size; at += WAL_FRAME_SIZE) {
        int rc = file->pMethods->xRead(file, frame, sizeof frame, at);

        if (rc != SQLITE_OK) {
            return rc;
        }
        tail->page++;
        tail->may_be_committed |= looks_like_commit(frame, wal_header);
        if (memcmp(frame + 8, wal_header + 16, 8) == 0) {
            inspect_frame(tail, frame, is_split(at));
        } else if (load_be32(frame + 8) == load_be32(wal_header + 16) + 1) {
            /* SQLite increments the first salt when it restarts the WAL. */
            tail->has_newer = true;
        }
        /*
         * Other frames are from before the WAL's last restart, or were never
         * written.
         */
    }
    return SQLITE_OK;
}

/*
 * Called if the WAL header is all zero. Sets *unused if the rest of the file is
 * zero too.
 */
static int scan_unused_wal(sqlite3_file *file, sqlite3_int64 size, bool *unused)
{
    uint8_t bytes[16 * RAFT_STORE_PAGE_SIZE];
    int rc = SQLITE_OK;

    *unused = true;
    for (sqlite3_int64 at = 0; rc == SQLITE_OK && *unused && at < size;) {
        sqlite3_int64 left = size - at, capacity = (sqlite3_int64)sizeof bytes;
        int n = (int)(left < capacity ? left : capacity);

        rc = file->pMethods->xRead(file, bytes, n, at);
        *unused = is_all_zero(bytes, (size_t)n);
        at += n;
    }
    return rc;
}

/*
 * Recovery: distinguish an incomplete write from corruption.
 *
 * SQLite uses the WAL up to the first frame with a wrong checksum and ignores
 * the rest, without an error. So one flipped bit could undo votes and
 * acknowledged entries. A transaction is synced before the next one starts, so
 * only the last one can be incomplete. If frames of another transaction follow
 * the invalid frame, that frame was synced and then corrupted.
 *
 * Corruption in the very last transaction looks like an incomplete write. So an
 * empty transaction is written after it: raft_store_write_marker(). SQLite
 * syncs a new header before the frames after it, so frames without their header
 * are corruption too.
 */
static enum raft_store_status check_wal(struct raft_store *s, int n_valid)
{
    uint8_t header[WAL_HEADER_SIZE + WAL_FRAME_HEADER_SIZE] = {};
    struct wal_tail tail = {};
    sqlite3_file *file;
    sqlite3_int64 size;
    enum raft_store_status st = wal_file(s, &file, &size);
    bool unused = false;
    int rc;

    if (st != RAFT_STORE_OK || size < (sqlite3_int64)sizeof header) {
        return st;
    }
    rc = file->pMethods->xRead(file, header, sizeof header, 0);
    if (rc == SQLITE_OK && is_all_zero(header, sizeof header)) {
        rc = scan_unused_wal(file, size, &unused);
        if (rc == SQLITE_OK && unused) {
            return RAFT_STORE_OK; /* preallocated, and not used yet */
        }
    }
    if (rc == SQLITE_OK && !wal_header_is_valid(header)) {
        return store_fail(s, RAFT_STORE_CORRUPT, "the WAL header is corrupt");
    }
    if (rc == SQLITE_OK) {
        rc = scan_wal_tail(file, size, header, n_valid, &tail);
    }
    if (rc != SQLITE_OK) {
        return store_fail_sqlite(s, rc, "read the WAL");
    }
    if (tail.has_newer) {
        return store_fail(s, RAFT_STORE_CORRUPT,
                          "the WAL header is older than the WAL frames");
    }
    if (tail.is_several || tail.n_commits > 1 ||
        (tail.n_commits == 1 && !tail.ends_in_commit)) {
        return store_fail(
            s, RAFT_STORE_CORRUPT,
            "WAL frame %d is corrupt, and is followed by synced commits",
            n_valid + 1);
    }
    if (tail.may_be_committed) {
        s->stats.discarded = RAFT_STORE_TAIL_INVALID_COMMIT;
    } else if (tail.n_frames > 0) {
        s->stats.discarded = RAFT_STORE_TAIL_UNCOMMITTED;
    }
    return RAFT_STORE_OK;
}

enum raft_store_status store_clear_wal_tail(struct raft_store *s)
{
    static const uint8_t zeros[WAL_FRAME_HEADER_SIZE];
    uint8_t header[WAL_HEADER_SIZE], frame[WAL_FRAME_HEADER_SIZE];
    sqlite3_int64 at =
        WAL_HEADER_SIZE + (sqlite3_int64)s->wal_frames * WAL_FRAME_SIZE;
    sqlite3_file *file;
    sqlite3_int64 size;
    enum raft_store_status st = wal_file(s, &file, &size);
    int rc = SQLITE_OK;

    if (st != RAFT_STORE_OK || size < WAL_HEADER_SIZE) {
        return st;
    }
    rc = file->pMethods->xRead(file, header, sizeof header, 0);
    if (rc == SQLITE_OK && s->wal_frames == 0 &&
        memcmp(header + WAL_HEADER_SALTS, s->checkpoint_salts,
               sizeof s->checkpoint_salts) == 0) {
        s->tail_is_left = false;
        return RAFT_STORE_OK;
    }
    for (; rc == SQLITE_OK && at + WAL_FRAME_HEADER_SIZE <= size;
         at += WAL_FRAME_SIZE) {
        rc = file->pMethods->xRead(file, frame, sizeof frame, at);
        if (rc != SQLITE_OK || memcmp(frame + 8, header + 16, 8) != 0) {
            break;
        }
        rc = file->pMethods->xWrite(file, zeros, sizeof zeros, at);
    }
    s->tail_is_left = rc != SQLITE_OK;
    return rc == SQLITE_OK
               ? RAFT_STORE_OK
               : store_fail_sqlite(s, rc, "clear the end of the WAL");
}

/*
 * Checkpoint, and check the rest of the WAL. The frames of an incomplete
 * transaction are removed, so that they cannot be mistaken for part of a later
 * one.
 */
enum raft_store_status store_recover_wal(struct raft_store *s)
{
    int n_valid = 0;
    enum raft_store_status st;
    int rc = sql_file_write_wal_again(s->db);

    if (rc != SQLITE_OK) {
        return store_fail_sqlite(s, rc, "recover the WAL");
    }
    if ((st = checkpoint_wal(s, SQLITE_CHECKPOINT_PASSIVE, &n_valid)) ||
        (st = check_wal(s, n_valid))) {
        return st;
    }
    return s->stats.discarded != RAFT_STORE_TAIL_NONE
               ? checkpoint_wal(s, SQLITE_CHECKPOINT_TRUNCATE, &n_valid)
               : RAFT_STORE_OK;
}

/* The zeros are written page by page. Linux may cache a larger write as one
 * unit (a large folio), all of which each later commit would make dirty. */
enum raft_store_status store_grow_wal(struct raft_store *s)
{
    static const uint8_t zeros[RAFT_STORE_PAGE_SIZE];
    sqlite3_int64 wanted =
        WAL_HEADER_SIZE + (sqlite3_int64)s->wal_pages * 5 / 4 * WAL_FRAME_SIZE;
    sqlite3_file *file = nullptr;
    sqlite3_int64 size = 0;
    enum raft_store_status st = wal_file(s, &file, &size);
    int rc;

    if (st != RAFT_STORE_OK || size >= wanted) {
        return st;
    }
    /* If the WAL was just truncated, sync that first. Otherwise a crash could
     * leave zeros among the old frames, and recovery would restore old pages
     * from the frames before them. */
    rc = file->pMethods->xSync(file, SQLITE_SYNC_NORMAL);
    while (rc == SQLITE_OK && size < wanted) {
        sqlite3_int64 n = wanted - size;

        n = n < (sqlite3_int64)sizeof zeros ? n : (sqlite3_int64)sizeof zeros;
        rc = file->pMethods->xWrite(file, zeros, (int)n, size);
        size += n;
    }
    if (rc == SQLITE_OK) {
        rc = file->pMethods->xSync(file, SQLITE_SYNC_NORMAL);
    }
    return rc == SQLITE_OK ? RAFT_STORE_OK
                           : store_fail_sqlite(s, rc, "grow the WAL");
}

enum raft_store_status store_shorten_wal(struct raft_store *s)
{
    sqlite3_file *file;
    sqlite3_int64 size;
    enum raft_store_status st = wal_file(s, &file, &size);

    if (st != RAFT_STORE_OK ||
        size / WAL_FRAME_SIZE < OVERSIZED_WALS * (sqlite3_int64)s->wal_pages) {
        return st;
    }
    st = checkpoint_wal(s, SQLITE_CHECKPOINT_TRUNCATE, &(int){});
    return st == RAFT_STORE_OK ? store_grow_wal(s) : st;
}

void raft_store_postpone_checkpoints(struct raft_store *s, bool is_on)
{
    s->postpones = is_on;
}

/*
 * Set *can if the next checkpoint has few pages to copy, and grows the database
 * file no more than a checkpoint that is not postponed.
 */
static enum raft_store_status can_postpone(struct raft_store *s, bool *can)
{
    struct raft_store_stats stats;
    int64_t n_all, n_free, n_only_in_wal;
    bool is_log_short;
    enum raft_store_status st;

    if ((st = store_query_number(s, "PRAGMA page_count", &n_all)) ||
        (st = store_query_number(s, "PRAGMA freelist_count", &n_free))) {
        return st;
    }
    raft_store_get_stats(s, &stats);
    is_log_short = n_all - n_free <= SHORT_LOG_WALS * (int64_t)s->wal_pages;
    n_only_in_wal =
        n_all - (int64_t)(stats.database_bytes / RAFT_STORE_PAGE_SIZE);
    *can = is_log_short && n_only_in_wal < s->wal_pages;
    return RAFT_STORE_OK;
}

enum raft_store_status store_checkpoint_at(struct raft_store *s,
                                           unsigned n_frames)
{
    bool may_grow = s->wal_frames / RAFT_STORE_LONG_WAL < s->wal_pages;

    if (s->wal_frames < n_frames) {
        return RAFT_STORE_OK;
    }
    if (s->postpones && may_grow) {
        bool is_postponed = false;
        enum raft_store_status st = can_postpone(s, &is_postponed);

        if (st != RAFT_STORE_OK || is_postponed) {
            return st;
        }
    }
    return checkpoint_wal(s, SQLITE_CHECKPOINT_PASSIVE, &(int){});
}

enum raft_store_status raft_store_checkpoint(struct raft_store *s, bool force)
{
    if (s->failed != RAFT_STORE_OK || s->wal_frames == 0) {
        return s->failed;
    }
    return force ? checkpoint_wal(s, SQLITE_CHECKPOINT_PASSIVE, &(int){})
                 : store_checkpoint_at(s, s->wal_pages / 2);
}
