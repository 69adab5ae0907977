/*
 * file.c - the file of a snapshot, PATH.
 *
 * PATH.header has the header of the copy that is being received. So an
 * interrupted transfer is resumed only with bytes of the same copy.
 */
#include "server/snapshot/file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <xxhash.h>

#include "proto/base/bytes.h"
#include "raft/store/sql.h"
#include "server/base/files.h"
#include "server/statedb/statedb.h"

#define READ_BYTES ((size_t)1 << 20)
#define CONFIGURATION_BYTES_MAX ((size_t)1 << 20)
#define HEADER_FILE_BYTES_MAX (2 * CONFIGURATION_BYTES_MAX)
/* Must stay free on the disk, for the log; at most a quarter of a small one. */
#define SPARE_BYTES ((uint64_t)64 << 20)

#define FAIL(...) ((void)snprintf(error, error_size, __VA_ARGS__), false)

/* ---- headers ------------------------------------------------------------- */

void snapshot_header_release(struct snapshot_header *h)
{
    buffer_release(&h->configuration);
    *h = (struct snapshot_header){0};
}

bool snapshot_header_equal(const struct snapshot_header *a,
                           const struct snapshot_header *b)
{
    return a->index == b->index && a->term == b->term &&
           a->checksum == b->checksum && a->size == b->size &&
           memcmp(a->hash, b->hash, sizeof(a->hash)) == 0 &&
           slice_equal(slice_of_buffer(&a->configuration),
                       slice_of_buffer(&b->configuration));
}

void snapshot_header_encode(const struct snapshot_header *h,
                            Pawl__Peer__V1__SnapshotHeader *m)
{
    pawl__peer__v1__snapshot_header__init(m);
    m->index = h->index;
    m->term = h->term;
    m->checksum = h->checksum;
    m->configuration = bytes_of(slice_of_buffer(&h->configuration));
    m->size = h->size;
    m->hash = bytes_of((struct slice){h->hash, sizeof(h->hash)});
}

bool snapshot_header_decode(const Pawl__Peer__V1__SnapshotHeader *m,
                            struct snapshot_header *h)
{
    struct raft_configuration c;

    *h = (struct snapshot_header){0};
    if (m->index == 0 || m->term == 0 || m->size == 0 ||
        m->size > (uint64_t)INT64_MAX || m->hash.len != sizeof(h->hash) ||
        m->configuration.len > CONFIGURATION_BYTES_MAX ||
        !raft_configuration_decode(&c, m->configuration.data,
                                   m->configuration.len)) {
        return false;
    }
    raft_configuration_release(&c);
    h->index = m->index;
    h->term = m->term;
    h->checksum = m->checksum;
    h->size = m->size;
    memcpy(h->hash, m->hash.data, sizeof(h->hash));
    buffer_append(&h->configuration, m->configuration.data,
                  m->configuration.len);
    return true;
}

uint64_t snapshot_checksum(uint64_t offset, const void *data, size_t size)
{
    return XXH3_64bits_withSeed(data, size, offset);
}

/* ---- bytes --------------------------------------------------------------- */

bool snapshot_has_room(const char *path, uint64_t bytes, char *error,
                       size_t error_size)
{
    struct statvfs fs;
    uint64_t free_bytes, spare;

    if (statvfs(path, &fs) != 0) {
        return FAIL("%s: cannot determine the free space: %s", path,
                    strerror(errno));
    }
    free_bytes = (uint64_t)fs.f_bavail * fs.f_frsize;
    spare = (uint64_t)fs.f_blocks * fs.f_frsize / 4;
    spare = spare > 0 && spare < SPARE_BYTES ? spare : SPARE_BYTES;
    if (free_bytes < bytes + spare) {
        return FAIL("%s: not enough space for a snapshot of %" PRIu64
                    " MiB: %" PRIu64 " MiB are free",
                    path, bytes >> 20, free_bytes >> 20);
    }
    return true;
}

ssize_t snapshot_read(int fd, uint64_t offset, void *data, size_t size)
{
    size_t done = 0;
    ssize_t n;

    do {
        n = pread(fd, (uint8_t *)data + done, size - done,
                  (off_t)(offset + done));
        done += n > 0 ? (size_t)n : 0;
    } while (done < size && (n > 0 || (n < 0 && errno == EINTR)));
    return n < 0 ? -1 : (ssize_t)done;
}

static bool hash_file(int fd, uint64_t *size, uint8_t *hash)
{
    XXH3_state_t *state = XXH3_createState();
    uint8_t *bytes = mem_alloc(READ_BYTES, 1);
    XXH128_canonical_t canonical;
    ssize_t n = -1;

    *size = 0;
    if (state != NULL && XXH3_128bits_reset(state) == XXH_OK) {
        while ((n = snapshot_read(fd, *size, bytes, READ_BYTES)) > 0) {
            (void)XXH3_128bits_update(state, bytes, (size_t)n); /* NULL only */
            *size += (uint64_t)n;
        }
        XXH128_canonicalFromHash(&canonical, XXH3_128bits_digest(state));
        memcpy(hash, canonical.digest, SNAPSHOT_HASH_BYTES);
    }
    (void)XXH3_freeState(state); /* always OK */
    free(bytes);
    return n == 0;
}

static bool write_all(int fd, uint64_t offset, const uint8_t *data, size_t size)
{
    while (size > 0) {
        ssize_t n = pwrite(fd, data, size, (off_t)offset);

        if (n < 0 && errno != EINTR) {
            return false;
        }
        if (n > 0) {
            data += n;
            offset += (uint64_t)n;
            size -= (size_t)n;
        }
    }
    return true;
}

/* ---- content of a copy --------------------------------------------------- */

/* A file URI: SQLite interprets %, ? and #, so they are escaped. */
static char *uri_of(const char *path)
{
    static const char start[] = "file:";
    char *uri = mem_alloc(strlen(path) * 3 + 32, 1);
    char *to = uri + sizeof(start) - 1;

    memcpy(uri, start, sizeof(start));
    for (; *path != '\0'; path++) {
        if (*path == '%' || *path == '?' || *path == '#') {
            to += snprintf(to, 4, "%%%02X", (unsigned)*path);
        } else {
            *to++ = *path;
        }
    }
    memcpy(to, "?immutable=1", sizeof("?immutable=1"));
    return uri;
}

/* Open the file alone: without its WAL, and without creating files beside
 * it. */
static sqlite3 *open_as_it_is(const char *path, char *error, size_t error_size)
{
    sqlite3 *db = NULL;
    char *uri = uri_of(path);
    int code = sqlite3_open_v2(
        uri, &db, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX,
        NULL);

    free(uri);
    if (code != SQLITE_OK) {
        (void)FAIL("%s: cannot open it: %s", path, sqlite3_errstr(code));
        (void)sqlite3_close(db); /* NULL is fine */
        return NULL;
    }
    return db;
}

/* The identity that is stored in the copy. */
struct content {
    uint64_t cluster_id;
    raft_index index;
    raft_term term;
    uint64_t checksum;
    struct buffer configuration;
};

static bool read_content(sqlite3 *db, struct content *c)
{
    static const char text[] =
        "SELECT s.cluster_id, s.applied_index, s.applied_term, "
        "r.configuration, "
        "s.applied_checksum FROM state s, raft r WHERE s.one = 1 AND r.one = 1";
    sqlite3_stmt *stmt;
    bool ok = sql_first_row(db, text, &stmt);

    *c = (struct content){0};
    if (ok) {
        c->cluster_id = sql_column_hex(stmt, 0);
        c->index = (raft_index)sqlite3_column_int64(stmt, 1);
        c->term = (raft_term)sqlite3_column_int64(stmt, 2);
        c->checksum = sql_column_hex(stmt, 4);
        buffer_append(&c->configuration, sqlite3_column_blob(stmt, 3),
                      (size_t)sqlite3_column_bytes(stmt, 3));
    }
    return sqlite3_finalize(stmt) == SQLITE_OK && ok;
}

/* CORRUPT, or IO if the file could not be checked. */
static enum statedb_status quick_check(sqlite3 *db, const char *path,
                                       char *error, size_t error_size)
{
    char verdict[256];
    bool is_read =
        sql_get_text(db, "PRAGMA quick_check(1)", verdict, sizeof(verdict));
    int code = sqlite3_errcode(db) & 0xff;

    if (is_read && strcmp(verdict, "ok") == 0) {
        return STATEDB_OK;
    }
    (void)FAIL("%s: the database is damaged: %s", path,
               is_read ? verdict : sqlite3_errmsg(db));
    return is_read || code == SQLITE_CORRUPT || code == SQLITE_NOTADB
               ? STATEDB_CORRUPT
               : STATEDB_IO;
}

enum statedb_status snapshot_verify(const char *path, char *error,
                                    size_t error_size)
{
    sqlite3 *db = open_as_it_is(path, error, error_size);
    enum statedb_status st =
        db != NULL ? quick_check(db, path, error, error_size) : STATEDB_IO;

    if (st == STATEDB_OK) {
        st = statedb_verify(db, error, error_size);
    }
    (void)sqlite3_close(db); /* only read; NULL is fine */
    return st;
}

bool snapshot_identify(const char *path, struct snapshot_header *h, char *error,
                       size_t error_size)
{
    sqlite3 *db = open_as_it_is(path, error, error_size);
    struct content c = {0};
    struct stat st;
    bool ok = db != NULL;

    if (ok && stat(path, &st) != 0) {
        ok = FAIL("%s: cannot determine its size: %s", path, strerror(errno));
    } else if (ok && !read_content(db, &c)) {
        ok = FAIL("%s: cannot be read: %s", path, sqlite3_errmsg(db));
    } else if (ok) {
        h->index = c.index;
        h->term = c.term;
        h->checksum = c.checksum;
        h->configuration = c.configuration;
        h->size = (uint64_t)st.st_size;
    }
    (void)sqlite3_close(db); /* only read */
    return ok;
}

bool snapshot_describe(const char *path, struct snapshot_header *h, char *error,
                       size_t error_size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    uint64_t size;
    bool ok = fd >= 0 && fsync(fd) == 0 && files_sync_directory(path) == 0 &&
              hash_file(fd, &size, h->hash);

    if (!ok) {
        (void)FAIL("%s: cannot sync and read it: %s", path, strerror(errno));
    }
    if (fd >= 0) {
        close(fd);
    }
    return ok && snapshot_identify(path, h, error, error_size);
}

/* ---- receiving ----------------------------------------------------------- */

/* PATH.header: a checksum, then the header's message. */
static bool save_header(const char *path, const struct snapshot_header *h)
{
    Pawl__Peer__V1__SnapshotHeader m;
    uint8_t *bytes;
    size_t size;
    uint64_t checksum;
    int error;

    snapshot_header_encode(h, &m);
    size = pawl__peer__v1__snapshot_header__get_packed_size(&m);
    bytes = mem_alloc(size + sizeof(checksum), 1);
    pawl__peer__v1__snapshot_header__pack(&m, bytes + sizeof(checksum));
    checksum = snapshot_checksum(0, bytes + sizeof(checksum), size);
    memcpy(bytes, &checksum, sizeof(checksum));
    error = files_replace(path, (char *)bytes, size + sizeof(checksum));
    free(bytes);
    errno = error;
    return error == 0;
}

static bool parse_header(const uint8_t *bytes, size_t size,
                         struct snapshot_header *h)
{
    uint64_t checksum;
    Pawl__Peer__V1__SnapshotHeader *m;
    bool ok;

    if (size <= sizeof(checksum)) {
        return false;
    }
    memcpy(&checksum, bytes, sizeof(checksum));
    bytes += sizeof(checksum);
    size -= sizeof(checksum);
    if (checksum != snapshot_checksum(0, bytes, size)) {
        return false;
    }
    m = pawl__peer__v1__snapshot_header__unpack(NULL, size, bytes);
    ok = m != NULL && snapshot_header_decode(m, h);
    pawl__peer__v1__snapshot_header__free_unpacked(m, NULL);
    return ok;
}

static bool load_header(const char *path, struct snapshot_header *h)
{
    char *bytes = mem_alloc(HEADER_FILE_BYTES_MAX, 1);
    size_t size;
    bool ok = files_read(path, bytes, HEADER_FILE_BYTES_MAX, &size) == 0 &&
              parse_header((uint8_t *)bytes, size, h);

    free(bytes);
    return ok;
}

/* Is the existing file a part of this copy? */
static bool was_begun(const char *header_path, const struct snapshot_header *h)
{
    struct snapshot_header begun;
    bool same;

    if (!load_header(header_path, &begun)) {
        return false;
    }
    same = snapshot_header_equal(&begun, h);
    snapshot_header_release(&begun);
    return same;
}

raft_index snapshot_receive_index(const char *path)
{
    char *header_path = mem_printf("%s.header", path);
    struct snapshot_header begun = {0};
    raft_index index = load_header(header_path, &begun) ? begun.index : 0;

    snapshot_header_release(&begun);
    free(header_path);
    return index;
}

static void remove_with(const char *path, const char *suffix)
{
    char *name = mem_printf("%s%s", path, suffix);

    (void)unlink(name); /* it need not be there */
    free(name);
}

void snapshot_receive_drop(const char *path)
{
    remove_with(path, ".header"); /* first, because without a header the file is
                                     never resumed */
    remove_with(path, ".header.new");
    remove_with(path, "-wal");
    remove_with(path, "-shm");
    remove_with(path, "");
}

int snapshot_receive_open(const char *path, const struct snapshot_header *h,
                          uint64_t unsynced, uint64_t *offset, char *error,
                          size_t error_size)
{
    char *header_path = mem_printf("%s.header", path);
    struct stat st = {0};
    bool begun = was_begun(header_path, h);
    bool ok = true;
    int fd;

    *offset = 0;
    if (!begun) {
        snapshot_receive_drop(path);
        ok = save_header(header_path, h);
    }
    free(header_path);
    fd = ok ? open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600) : -1;
    ok = fd >= 0 && fstat(fd, &st) == 0;
    if (ok && (uint64_t)st.st_size > unsynced &&
        (uint64_t)st.st_size <= h->size) {
        *offset = (uint64_t)st.st_size - unsynced;
    }
    ok = ok && ftruncate(fd, (off_t)*offset) == 0 &&
         files_sync_directory(path) == 0;
    if (!ok) {
        (void)FAIL("%s: cannot create the file for a snapshot: %s", path,
                   strerror(errno));
    } else if (!snapshot_has_room(path, h->size - *offset, error, error_size)) {
        snapshot_receive_drop(
            path); /* a partly received file would only use space */
        ok = false;
    }
    if (!ok && fd >= 0) {
        close(fd);
    }
    return ok ? fd : -1;
}

bool snapshot_receive_write(int fd, uint64_t offset, const void *data,
                            size_t size, bool sync, char *error,
                            size_t error_size)
{
    if (!write_all(fd, offset, data, size) || (sync && fdatasync(fd) != 0)) {
        return FAIL("cannot write a snapshot: %s", strerror(errno));
    }
    if (!sync) { /* the next sync reports errors */
        (void)sync_file_range(fd, (off_t)offset, (off_t)size,
                              SYNC_FILE_RANGE_WRITE);
    }
    return true;
}

/* ---- verifying and loading ----------------------------------------------- */

static bool check_bytes(const char *path, const struct snapshot_header *h,
                        char *error, size_t error_size)
{
    uint8_t hash[SNAPSHOT_HASH_BYTES];
    uint64_t size = 0;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    bool ok = fd >= 0 && hash_file(fd, &size, hash);

    if (fd >= 0) {
        close(fd);
    }
    if (!ok) {
        return FAIL("%s: cannot read it: %s", path, strerror(errno));
    }
    if (size != h->size || memcmp(hash, h->hash, sizeof(hash)) != 0) {
        return FAIL(
            "%s: the file differs from the sender's, its checksum is wrong",
            path);
    }
    return true;
}

static bool check_content(sqlite3 *db, const char *path,
                          const struct snapshot_header *h, uint64_t cluster_id,
                          char *error, size_t error_size)
{
    struct content c;
    bool ok = true;

    if (!read_content(db, &c)) {
        return FAIL("%s: it is not a state.db of this version of pawl: %s",
                    path, sqlite3_errmsg(db));
    }
    if (c.cluster_id != cluster_id) {
        ok = FAIL("%s: it belongs to cluster %" PRIx64 ", not to %" PRIx64,
                  path, c.cluster_id, cluster_id);
    } else if (c.index != h->index || c.term != h->term ||
               c.checksum != h->checksum ||
               !slice_equal(slice_of_buffer(&c.configuration),
                            slice_of_buffer(&h->configuration))) {
        ok = FAIL("%s: it is at entry %" PRIu64 " of term %" PRIu64
                  ", not at the entry that the sender announced",
                  path, c.index, c.term);
    }
    buffer_release(&c.configuration);
    return ok;
}

static bool check_file(const char *path, const struct snapshot_header *h,
                       uint64_t cluster_id, char *error, size_t error_size)
{
    sqlite3 *db;
    bool ok;

    if (!check_bytes(path, h, error, error_size)) {
        return false;
    }
    db = open_as_it_is(path, error, error_size);
    if (db == NULL) {
        return false;
    }
    ok = check_content(db, path, h, cluster_id, error, error_size);
    (void)sqlite3_close(db); /* only read */
    return ok;
}

static bool load(const char *path, uint64_t cluster_id, uint64_t member_id,
                 struct applier *into, char *error, size_t error_size)
{
    struct statedb *db;
    bool ok;

    if (statedb_open(path, NULL, cluster_id, member_id, &db, error,
                     error_size) != STATEDB_OK) {
        return false;
    }
    ok = statedb_load(db, into) == STATEDB_OK;
    if (!ok) {
        (void)FAIL("%s", statedb_error(db));
    }
    statedb_close(db);
    return ok;
}

/* Closing the database checkpointed its WAL into the file. If not, the file
 * alone is not the state. */
static bool close_wal(const char *path, char *error, size_t error_size)
{
    char *wal = mem_printf("%s-wal", path);
    struct stat st;
    bool alone = stat(wal, &st) != 0 || st.st_size == 0;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    bool ok = alone && fd >= 0 && fsync(fd) == 0;

    free(wal);
    if (fd >= 0) {
        close(fd);
    }
    if (!ok) {
        return FAIL("%s: cannot write its WAL into the file", path);
    }
    remove_with(path, "-wal");
    remove_with(path, "-shm");
    return files_sync_directory(path) == 0 ||
           FAIL("%s: cannot sync its directory: %s", path, strerror(errno));
}

bool snapshot_adopt(const char *path, const struct snapshot_header *h,
                    uint64_t cluster_id, uint64_t member_id,
                    struct applier *into, char *error, size_t error_size)
{
    return check_file(path, h, cluster_id, error, error_size) &&
           statedb_adopt(path, member_id, h->index,
                         slice_of_buffer(&h->configuration), error,
                         error_size) == STATEDB_OK &&
           load(path, cluster_id, member_id, into, error, error_size) &&
           close_wal(path, error, error_size);
}
