/*
 * file.c - writes, hashes and checks the file of a snapshot.
 *
 * Next to a file PATH that is being received, PATH.header has the header of the
 * sender's copy. So an interrupted transfer is resumed only with bytes of the
 * same copy.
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
#include <unistd.h>

#include <xxhash.h>

#include "proto/base/bytes.h"
#include "proto/base/writeback.h"
#include "raft/store/sql/sql.h"
#include "server/base/diskread.h"
#include "server/base/files.h"
#include "server/base/stall.h"
#include "server/statedb/dump.h"

#define READ_BYTES ((size_t)1 << 20)
#define CONFIGURATION_BYTES_MAX ((size_t)1 << 20)
#define HEADER_FILE_BYTES_MAX (2 * CONFIGURATION_BYTES_MAX)

#define FAIL(...) ((void)snprintf(error, error_size, __VA_ARGS__), false)

/* ---- headers ------------------------------------------------------------- */

void snapshot_header_release(struct snapshot_header *h)
{
    buffer_release(&h->configuration);
    *h = (struct snapshot_header){};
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

    *h = (struct snapshot_header){};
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

ssize_t snapshot_read(int fd, uint64_t offset, void *data, size_t size)
{
    size_t done = 0;
    ssize_t n;

    do {
        n = diskread_at(fd, (uint8_t *)data + done, size - done,
                        (off_t)(offset + done));
        done += n > 0 ? (size_t)n : 0;
    } while (done < size && n > 0);
    return n < 0 ? -1 : (ssize_t)done;
}

/* Returns false, and leaves errno set, if the file cannot be read or synced. */
static bool hash_file(const char *path, bool sync, uint64_t *size,
                      uint8_t *hash)
{
    XXH3_state_t *state = XXH3_createState();
    uint8_t *bytes = mem_alloc(READ_BYTES, 1);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    XXH128_canonical_t canonical;
    ssize_t n = -1;

    *size = 0;
    if (fd >= 0 &&
        (!sync || (fsync(fd) == 0 && files_sync_directory(path) == 0)) &&
        state != nullptr && XXH3_128bits_reset(state) == XXH_OK) {
        while ((n = snapshot_read(fd, *size, bytes, READ_BYTES)) > 0) {
            /* The update fails only if its input is NULL. */
            (void)XXH3_128bits_update(state, bytes, (size_t)n);
            *size += (uint64_t)n;
        }
        XXH128_canonicalFromHash(&canonical, XXH3_128bits_digest(state));
        memcpy(hash, canonical.digest, SNAPSHOT_HASH_BYTES);
    }
    if (fd >= 0) {
        close(fd);
    }
    (void)XXH3_freeState(state); /* always OK */
    free(bytes);
    return n == 0;
}

static bool write_all(int fd, uint64_t offset, const uint8_t *data, size_t size)
{
    while (size > 0) {
        ssize_t n = pwrite(fd, data, MIN(size, WRITEBACK_BYTES), (off_t)offset);

        if ((n < 0 && errno != EINTR) || writeback_pace(fd) != 0) {
            return false;
        }
        if (n > 0) {
            stall_timer_restart();
            data += n;
            offset += (uint64_t)n;
            size -= (size_t)n;
        }
    }
    return true;
}

/* ---- content of a copy --------------------------------------------------- */

/* Fill h, except for its hash, from a copy of state.db. */
static bool read_header(const char *path, struct snapshot_header *h,
                        uint64_t *cluster_id, char *error, size_t error_size)
{
    static const char query[] =
        "SELECT s.cluster_id, s.applied_index, s.applied_term, "
        "r.configuration, "
        "s.applied_checksum FROM state s, raft r WHERE s.one = 1 AND r.one = 1";
    sqlite3 *db;
    sqlite3_stmt *stmt = nullptr;
    struct stat st;
    bool ok = true;

    if (stat(path, &st) != 0) {
        return FAIL("%s: cannot open the file: %s", path, strerror(errno));
    }
    if (!sql_open_read_only(path, true, &db) ||
        !sql_first_row(db, query, &stmt)) {
        ok = FAIL("%s: the file is unreadable, or is not a state.db for this "
                  "version of pawl: %s",
                  path, sqlite3_errmsg(db));
    } else {
        *cluster_id = sql_column_hex(stmt, 0);
        h->index = (raft_index)sqlite3_column_int64(stmt, 1);
        h->term = (raft_term)sqlite3_column_int64(stmt, 2);
        h->checksum = sql_column_hex(stmt, 4);
        buffer_append(&h->configuration, sqlite3_column_blob(stmt, 3),
                      (size_t)sqlite3_column_bytes(stmt, 3));
        h->size = (uint64_t)st.st_size;
    }
    (void)sqlite3_finalize(stmt); /* it only repeats the error of the step */
    (void)sqlite3_close(db);      /* nothing was written */
    return ok;
}

bool snapshot_identify(const char *path, struct snapshot_header *h, char *error,
                       size_t error_size)
{
    uint64_t cluster_id;

    return read_header(path, h, &cluster_id, error, error_size);
}

bool snapshot_describe(const char *path, struct snapshot_header *h, char *error,
                       size_t error_size)
{
    if (!hash_file(path, true, &h->size, h->hash)) {
        h->size = 0;
        return FAIL("%s: cannot sync and read the file: %s", path,
                    strerror(errno));
    }
    return snapshot_identify(path, h, error, error_size);
}

/* ---- receiving ----------------------------------------------------------- */

/* The file PATH.header contains a checksum, and then the encoded header. */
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
    m = pawl__peer__v1__snapshot_header__unpack(nullptr, size, bytes);
    ok = m != nullptr && snapshot_header_decode(m, h);
    pawl__peer__v1__snapshot_header__free_unpacked(m, nullptr);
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
    struct snapshot_header begun = {};
    raft_index index = load_header(header_path, &begun) ? begun.index : 0;

    snapshot_header_release(&begun);
    free(header_path);
    return index;
}

static void remove_with(const char *path, const char *suffix)
{
    char *name = mem_printf("%s%s", path, suffix);

    (void)unlink(name); /* it may not exist */
    free(name);
}

void snapshot_receive_drop(const char *path)
{
    /* The header goes first, because a file without a header is never
     * resumed. */
    remove_with(path, ".header");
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
    struct stat st = {};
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
        (void)FAIL("%s: cannot create the snapshot file: %s", path,
                   strerror(errno));
    } else if (!files_have_space(path, h->size - *offset, error, error_size)) {
        /* Remove the partly received file, which would only use up space. */
        snapshot_receive_drop(path);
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
    return true;
}

/* ---- verifying and loading ----------------------------------------------- */

static bool check_bytes(const char *path, const struct snapshot_header *h,
                        char *error, size_t error_size)
{
    uint8_t hash[SNAPSHOT_HASH_BYTES];
    uint64_t size;

    if (!hash_file(path, false, &size, hash)) {
        return FAIL("%s: cannot read the file: %s", path, strerror(errno));
    }
    if (size != h->size || memcmp(hash, h->hash, sizeof(hash)) != 0) {
        return FAIL("%s: the file's checksum does not match the sender's",
                    path);
    }
    return true;
}

/* Does the file contain the state that its header announces? */
static bool check_content(const char *path, const struct snapshot_header *h,
                          uint64_t cluster_id, char *error, size_t error_size)
{
    struct snapshot_header found = {};
    uint64_t found_id = 0;
    bool ok = read_header(path, &found, &found_id, error, error_size);

    /* check_bytes() checks the hash, so it is not compared here. */
    memcpy(found.hash, h->hash, sizeof(found.hash));
    if (ok && found_id != cluster_id) {
        ok = FAIL("%s: the snapshot belongs to cluster %" PRIx64
                  ", not to %" PRIx64,
                  path, found_id, cluster_id);
    } else if (ok && !snapshot_header_equal(&found, h)) {
        ok = FAIL("%s: the snapshot (index %" PRIu64 ", term %" PRIu64
                  ") does not match the header that the sender announced",
                  path, found.index, found.term);
    }
    snapshot_header_release(&found);
    return ok;
}

static bool load(const char *path, uint64_t cluster_id, uint64_t member_id,
                 struct applier *into, char *error, size_t error_size)
{
    struct statedb *db = nullptr;
    bool ok =
        statedb_open(path, nullptr, cluster_id, member_id, &db, error,
                     error_size) == STATEDB_OK &&
        (statedb_load(db, into) == STATEDB_OK || FAIL("%s", statedb_error(db)));

    statedb_close(db);
    return ok;
}

/* Closing the database should have checkpointed its WAL into the file. If it
 * has not, the file alone is not the whole state, and must not be installed. */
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
        return FAIL("%s: cannot checkpoint the WAL", path);
    }
    remove_with(path, "-wal");
    remove_with(path, "-shm");
    return files_sync_directory(path) == 0 ||
           FAIL("%s: cannot sync the parent directory: %s", path,
                strerror(errno));
}

bool snapshot_adopt(const char *path, const struct snapshot_header *h,
                    uint64_t cluster_id, uint64_t member_id,
                    struct applier *into, char *error, size_t error_size)
{
    return check_bytes(path, h, error, error_size) &&
           check_content(path, h, cluster_id, error, error_size) &&
           statedb_adopt(path, member_id, h->index,
                         slice_of_buffer(&h->configuration), error,
                         error_size) == STATEDB_OK &&
           load(path, cluster_id, member_id, into, error, error_size) &&
           close_wal(path, error, error_size);
}
