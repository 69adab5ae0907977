/*
 * test_syncs.c - a file replaces another one, or is reported as durable, only
 * after its content and its name are synced (G4, D4).
 *
 * fsync(), rename() and similar functions of libc are replaced, for SQLite too,
 * and record what a power failure would lose.
 */
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "server/backup/restore.h"
#include "server/base/files.h"
#include "server/base/smallfile.h"
#include "server/snapshot/file.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define CLUSTER UINT64_C(0xfedcba9876543210)
#define SENDER 1
#define RECEIVER 3
#define UNSYNCED_MAX 64

static char source_path[300], copy_path[300], incoming_path[300],
    state_path[300];
static char error[600];
static struct state_machine m; /* the sender's */

/* ---- the record of unsynced files ---------------------------------------- */

/* Files with data, and directories with names, that a power failure would
 * lose. */
static char unsynced[UNSYNCED_MAX][PATH_MAX];
static size_t n_unsynced;
static unsigned n_early; /* renamed before their bytes were synced */

static bool is_unsynced(const char *path)
{
    for (size_t i = 0; i < n_unsynced; i++) {
        if (strcmp(unsynced[i], path) == 0) {
            return true;
        }
    }
    return false;
}

static void note_written(const char *path)
{
    /* The shared memory file of a database needs no sync. */
    if (strncmp(path, suite_directory(), strlen(suite_directory())) != 0 ||
        strstr(path, "-shm") != nullptr || is_unsynced(path)) {
        return;
    }
    ck_assert_uint_lt(n_unsynced, UNSYNCED_MAX);
    snprintf(unsynced[n_unsynced++], PATH_MAX, "%s", path);
}

static void note_synced(const char *path)
{
    for (size_t i = 0; i < n_unsynced; i++) {
        if (strcmp(unsynced[i], path) == 0) {
            memmove(unsynced[i], unsynced[--n_unsynced], PATH_MAX);
            return;
        }
    }
}

static void note_name(const char *path)
{
    char directory[PATH_MAX];

    snprintf(directory, sizeof(directory), "%.*s",
             (int)(strrchr(path, '/') - path), path);
    note_written(directory);
}

static const char *path_of(int fd)
{
    static char path[PATH_MAX];
    char link[64];
    ssize_t n;

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    n = readlink(link, path, sizeof(path) - 1);
    path[n > 0 ? n : 0] = '\0';
    return path;
}

/* ---- the system's calls -------------------------------------------------- */

/* The parameters' names in libc's headers are reserved to it. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

ssize_t write(int fd, const void *from, size_t size)
{
    if (fd > STDERR_FILENO) {
        note_written(path_of(fd));
    }
    return syscall(SYS_write, fd, from, size);
}

ssize_t pwrite(int fd, const void *from, size_t size, off_t at)
{
    note_written(path_of(fd));
    return syscall(SYS_pwrite64, fd, from, size, at);
}

ssize_t pwrite64(int fd, const void *from, size_t size, off_t at)
{
    return pwrite(fd, from, size, at);
}

int fsync(int fd)
{
    note_synced(path_of(fd));
    return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd)
{
    note_synced(path_of(fd));
    return (int)syscall(SYS_fdatasync, fd);
}

int rename(const char *from, const char *to)
{
    n_early += is_unsynced(from);
    note_synced(from); /* under this name there is nothing any more */
    note_name(to);
    return (int)syscall(SYS_renameat, AT_FDCWD, from, AT_FDCWD, to);
}

int mkdir(const char *path, mode_t mode)
{
    int rv = (int)syscall(SYS_mkdirat, AT_FDCWD, path, mode);

    if (rv == 0) {
        note_name(path);
    }
    return rv;
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

/* ---- a snapshot ---------------------------------------------------------- */

static void setup(void)
{
    const char *directory = suite_directory();

    snprintf(source_path, sizeof(source_path), "%s/source.db", directory);
    snprintf(copy_path, sizeof(copy_path), "%s/copy.db", directory);
    snprintf(incoming_path, sizeof(incoming_path), "%s/incoming.db", directory);
    snprintf(state_path, sizeof(state_path), "%s/state.db", directory);
    state_machine_init(&m, nullptr, nullptr);
    n_unsynced = n_early = 0;
}

static void teardown(void)
{
    state_machine_release(&m);
}

static struct statedb *open_db(const char *path, uint64_t member)
{
    struct statedb *db;

    ck_assert_msg(statedb_open(path, nullptr, CLUSTER, member, &db, error,
                               sizeof(error)) == STATEDB_OK,
                  "%s", error);
    return db;
}

static void write_changes(struct statedb *db)
{
    struct changeset *c = applier_take_changes(m.applier);

    ck_assert_int_eq(statedb_write(db, &c, c != nullptr), STATEDB_OK);
    changeset_free(c);
}

static void make_copy(struct snapshot_header *h)
{
    struct statedb *db = open_db(source_path, SENDER);
    struct statedb_copy *c;
    bool done = false;

    state_machine_configure(&m, 3);
    state_machine_put(&m, "a", "1", 0);
    write_changes(db);
    c = statedb_copy_begin(db, copy_path, error, sizeof(error));
    while (!done) {
        ck_assert(statedb_copy_step(c, 4, &done, error, sizeof(error)));
    }
    statedb_copy_end(c);
    statedb_close(db);
    ck_assert_msg(snapshot_describe(copy_path, h, error, sizeof(error)), "%s",
                  error);
}

static void receive(const struct snapshot_header *h)
{
    uint8_t bytes[4096];
    uint64_t offset;
    int from = open(copy_path, O_RDONLY);
    int fd = snapshot_receive_open(incoming_path, h, 0, &offset, error,
                                   sizeof(error));

    ck_assert_int_ge(fd, 0);
    while (offset < h->size) {
        ssize_t n = snapshot_read(from, offset, bytes, sizeof(bytes));

        ck_assert_int_gt(n, 0);
        ck_assert(snapshot_receive_write(fd, offset, bytes, (size_t)n,
                                         offset + (uint64_t)n == h->size, error,
                                         sizeof(error)));
        offset += (uint64_t)n;
    }
    /*
     * The file must be synced through the descriptor that wrote it, because
     * another one may miss a write error.
     */
    ck_assert(!is_unsynced(incoming_path));
    close(from);
    close(fd);
}

/* ---- tests --------------------------------------------------------------- */

TEST(G4_writes_to_the_state_are_synced)
{
    struct statedb *db = open_db(state_path, RECEIVER);
    char wal[320];

    snprintf(wal, sizeof(wal), "%s-wal", state_path);
    state_machine_put(&m, "a", "1", 0);
    write_changes(db);
    ck_assert(!is_unsynced(wal)); /* or the log would be compacted too early */
    statedb_close(db);
}

/* After the install, the log restarts after the snapshot. */
TEST(G4_snapshot_is_synced_before_it_takes_the_place_of_the_state)
{
    struct snapshot_header h = {};
    struct applier *into = applier_new();
    struct statedb *db;

    make_copy(&h);
    ck_assert(!is_unsynced(copy_path));
    receive(&h);
    ck_assert_msg(snapshot_adopt(incoming_path, &h, CLUSTER, RECEIVER, into,
                                 error, sizeof(error)),
                  "%s", error);
    ck_assert(!is_unsynced(incoming_path));
    db = open_db(state_path, RECEIVER);
    n_early = 0;
    ck_assert_int_eq(statedb_install(db, incoming_path), STATEDB_OK);
    ck_assert_uint_eq(n_early, 0);
    ck_assert(!is_unsynced(suite_directory())); /* the name as well */
    statedb_installed(db);
    statedb_close(db);
    applier_free(into);
    snapshot_header_release(&h);
}

TEST(G4_small_file_is_synced_before_it_takes_its_place)
{
    const uint64_t numbers[] = {1, 2, 3};
    char path[320];

    snprintf(path, sizeof(path), "%s/numbers", suite_directory());
    ck_assert_int_eq(smallfile_write(path, "kind", numbers, 3), 0);
    ck_assert_uint_eq(n_early, 0);
    ck_assert_uint_eq(n_unsynced, 0);
}

/* Otherwise a power failure may lose acknowledged writes. */
TEST(G4_new_data_directory_is_durable)
{
    char path[320];

    snprintf(path, sizeof(path), "%s/var/lib/data/", suite_directory());
    ck_assert_int_eq(files_make_directory(path), 0);
    ck_assert_uint_eq(n_unsynced, 0);
    ck_assert_int_eq(files_make_directory(path), 0);
    ck_assert_uint_eq(n_unsynced, 0);
}

/* The operator is informed that the restore is complete, and may delete the
 * backup. */
TEST(G4_restored_data_directory_is_durable)
{
    struct member self = {.id = 1, .name = (char *)"n1"};
    struct options o = {
        .initial_members = &self, .n_initial_members = 1, .member_id = 1};
    char data[320], state[330], marker[340];
    struct snapshot_header h = {};

    make_copy(&h);
    snapshot_header_release(&h);
    n_unsynced = 0;
    snprintf(data, sizeof(data), "%s/data", suite_directory());
    snprintf(state, sizeof(state), "%s/state.db", data);
    snprintf(marker, sizeof(marker), "%s/bootstrap", data);
    o.data_dir = o.member_dir = data;
    o.restore_from = copy_path;
    ck_assert_int_eq(files_make_directory(data), 0);
    restore_backup(&o);
    ck_assert_uint_eq(n_early, 0);
    ck_assert(!is_unsynced(state) && !is_unsynced(marker));
    ck_assert(!is_unsynced(data));
    ck_assert(!is_unsynced(suite_directory()));
}

int main(void)
{
    return suite_run(setup, teardown);
}
