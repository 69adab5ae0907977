/*
 * test_syscalls.c - system calls that transfer only a part, are interrupted, or
 * find no space (F10, F7), with small files and snapshots; and their order
 * (G4).
 *
 * read(), write() and similar functions of libc are replaced, for SQLite too.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "raft/store/store.h"
#include "server/base/smallfile.h"
#include "server/base/sqlitehooks.h"
#include "server/log/metadata.h"
#include "server/snapshot/file.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define CLUSTER UINT64_C(0xfedcba9876543210)
#define SENDER 1
#define RECEIVER 3

static char source_path[300], copy_path[300], incoming_path[300],
    state_path[300];
static char error[600];
static struct state_machine m; /* the sender's */

/* ---- the system's calls -------------------------------------------------- */

enum fault_kind { FINE, INTERRUPTED, SHORT, FULL, FAILED_SYNC };

static struct {
    enum fault_kind kind;
    unsigned calls;   /* seen */
    unsigned full_at; /* the first write without space, or the failed sync */
    unsigned syncs;   /* of regular files */
    unsigned rejected;
    int full_error; /* 0: ENOSPC */
} fault;

static bool is_interrupted(void)
{
    fault.calls++;
    if (fault.kind == INTERRUPTED && fault.calls % 3 != 0) {
        errno = EINTR;
        return true;
    }
    return false;
}

/* How many of size bytes the call transfers, or -1 with errno set. */
static ssize_t take(size_t size)
{
    return is_interrupted() ? -1
           : fault.kind == SHORT && size > 7
               ? (ssize_t)(fault.calls % 5 == 0 ? size / 2 : 7)
               : (ssize_t)size;
}

static ssize_t take_write(size_t size)
{
    ssize_t n = take(size);

    if (fault.kind != FULL || fault.calls < fault.full_at) {
        return n;
    }
    fault.rejected++;
    if (fault.calls == fault.full_at && size > 1) {
        return (ssize_t)(size / 2); /* what there was space for */
    }
    errno = fault.full_error != 0 ? fault.full_error : ENOSPC;
    return -1;
}

/* The parameters' names in libc's headers are reserved to it. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

ssize_t read(int fd, void *to, size_t size)
{
    ssize_t n = take(size);

    return n < 0 ? -1 : syscall(SYS_read, fd, to, (size_t)n);
}

ssize_t pread(int fd, void *to, size_t size, off_t at)
{
    ssize_t n = take(size);

    return n < 0 ? -1 : syscall(SYS_pread64, fd, to, (size_t)n, at);
}

ssize_t pread64(int fd, void *to, size_t size, off_t at)
{
    return pread(fd, to, size, at);
}

ssize_t write(int fd, const void *from, size_t size)
{
    ssize_t n = fd <= STDERR_FILENO ? (ssize_t)size : take_write(size);

    return n < 0 ? -1 : syscall(SYS_write, fd, from, (size_t)n);
}

ssize_t pwrite(int fd, const void *from, size_t size, off_t at)
{
    ssize_t n = take_write(size);

    return n < 0 ? -1 : syscall(SYS_pwrite64, fd, from, (size_t)n, at);
}

ssize_t pwrite64(int fd, const void *from, size_t size, off_t at)
{
    return pwrite(fd, from, size, at);
}

/* What was synced, renamed and removed, in order, by the last part of their
 * names; "sync DIRECTORY" of a directory. */
static char history[4000];

static void note(const char *what, const char *path)
{
    const char *slash = strrchr(path, '/');
    size_t n = strlen(history);

    if (strcmp(path, suite_directory()) == 0) {
        slash = "/DIRECTORY";
    }
    (void)snprintf(history + n, sizeof(history) - n, "%s %s\n", what,
                   slash != nullptr ? slash + 1 : path);
}

static void note_sync(int fd)
{
    char name[64], path[400];
    ssize_t n;

    (void)snprintf(name, sizeof(name), "/proc/self/fd/%d", fd);
    n = readlink(name, path, sizeof(path) - 1);
    if (n > 0) {
        path[n] = '\0';
        note("sync", path);
    }
}

int fsync(int fd)
{
    struct stat st;

    note_sync(fd);
    if (fault.kind == FAILED_SYNC && fstat(fd, &st) == 0 &&
        S_ISREG(st.st_mode) && ++fault.syncs == fault.full_at) {
        errno = EIO;
        return -1;
    }
    return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd)
{
    return fsync(fd);
}

int rename(const char *old_path, const char *new_path)
{
    note("rename", old_path);
    return (int)syscall(SYS_renameat, AT_FDCWD, old_path, AT_FDCWD, new_path);
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

static void set_fault(enum fault_kind kind, unsigned full_at)
{
    memset(&fault, 0, sizeof(fault));
    fault.kind = kind;
    fault.full_at = full_at;
}

/* ---- a snapshot ---------------------------------------------------------- */

static void setup(void)
{
    const char *directory = suite_directory();

    set_fault(FINE, 0);
    history[0] = '\0';
    snprintf(source_path, sizeof(source_path), "%s/source.db", directory);
    snprintf(copy_path, sizeof(copy_path), "%s/copy.db", directory);
    snprintf(incoming_path, sizeof(incoming_path), "%s/incoming.db", directory);
    snprintf(state_path, sizeof(state_path), "%s/state.db", directory);
    state_machine_init(&m, nullptr, nullptr);
}

static void teardown(void)
{
    set_fault(FINE, 0);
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

static void write_changes(struct statedb *db, struct state_machine *machine)
{
    struct changeset *c = applier_take_changes(machine->applier);

    ck_assert_int_eq(statedb_write(db, &c, c != nullptr), STATEDB_OK);
    changeset_free(c);
}

static struct statedb *make_source(void)
{
    struct statedb *db = open_db(source_path, SENDER);
    char key[16], value[500];

    memset(value, 'v', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    state_machine_configure(&m, 3);
    for (int i = 0; i < 60; i++) {
        snprintf(key, sizeof(key), "k/%d", i);
        state_machine_put(&m, key, value, 0);
    }
    write_changes(db, &m);
    return db;
}

static bool copy_it(struct statedb *db)
{
    struct statedb_copy *c =
        statedb_copy_begin(db, copy_path, error, sizeof(error));
    bool done = false, ok = c != nullptr;

    while (ok && !done) {
        ok = statedb_copy_step(c, 4, &done, error, sizeof(error));
    }
    statedb_copy_end(c);
    return ok;
}

static void make_copy(struct snapshot_header *h)
{
    struct statedb *db = make_source();

    ck_assert_msg(copy_it(db), "%s", error);
    statedb_close(db);
    ck_assert_msg(snapshot_describe(copy_path, h, error, sizeof(error)), "%s",
                  error);
}

/* Write at most `most` bytes of the copy, as a receiver does. */
static bool receive(const struct snapshot_header *h, uint64_t most)
{
    uint8_t bytes[30000];
    uint64_t offset;
    int from = open(copy_path, O_RDONLY);
    int fd = snapshot_receive_open(incoming_path, h, 0, &offset, error,
                                   sizeof(error));
    bool ok = fd >= 0;

    ck_assert_int_ge(from, 0);
    while (ok && offset < h->size && offset < most) {
        ssize_t n = snapshot_read(from, offset, bytes, sizeof(bytes));

        ck_assert_int_gt(n, 0);
        ok = snapshot_receive_write(fd, offset, bytes, (size_t)n, true, error,
                                    sizeof(error));
        offset += (uint64_t)n;
    }
    close(from);
    if (fd >= 0) {
        close(fd);
    }
    return ok;
}

static bool adopt(const struct snapshot_header *h, struct applier *into)
{
    return snapshot_adopt(incoming_path, h, CLUSTER, RECEIVER, into, error,
                          sizeof(error));
}

static void assert_adopts(const struct snapshot_header *h)
{
    struct applier *into = applier_new();

    ck_assert_msg(adopt(h, into), "%s", error);
    ck_assert_uint_eq(applier_digest(into), applier_digest(m.applier));
    applier_free(into);
}

/* Is there a file whose name has this prefix? */
static bool is_there(const char *begin)
{
    DIR *d = opendir(suite_directory());
    const struct dirent *e;
    bool found = false;

    while ((e = readdir(d)) != nullptr) {
        found = found || strncmp(e->d_name, begin, strlen(begin)) == 0;
    }
    closedir(d);
    return found;
}

/* ---- F10 ----------------------------------------------------------------- */

static const enum fault_kind cut_short[] = {INTERRUPTED, SHORT};

TEST(F10_small_files_are_written_and_read_whole)
{
    const uint64_t numbers[] = {UINT64_MAX, 0, 0x123456789abcdef0};
    uint64_t got[3];
    char path[320];

    snprintf(path, sizeof(path), "%s/small", suite_directory());
    for (size_t i = 0; i < ARRAY_LENGTH(cut_short); i++) {
        set_fault(cut_short[i], 0);
        ck_assert_int_eq(smallfile_write(path, "a-kind-1", numbers, 3), 0);
        ck_assert_int_eq(smallfile_read(path, "a-kind-1", got, 3),
                         SMALLFILE_OK);
        ck_assert_uint_gt(fault.calls, 4);
        for (size_t k = 0; k < 3; k++) {
            ck_assert_uint_eq(got[k], numbers[k]);
        }
    }
}

TEST(F10_snapshots_are_written_and_read_whole)
{
    struct snapshot_header h = {};

    make_copy(&h);
    for (size_t i = 0; i < ARRAY_LENGTH(cut_short); i++) {
        struct snapshot_header again = {};
        uint64_t offset;
        int fd;

        set_fault(cut_short[i], 0);
        ck_assert_msg(
            snapshot_describe(copy_path, &again, error, sizeof(error)), "%s",
            error);
        ck_assert(snapshot_header_equal(&h, &again));
        ck_assert_msg(receive(&h, 50000), "%s", error);
        fd = snapshot_receive_open(incoming_path, &h, 0, &offset, error,
                                   sizeof(error));
        ck_assert_uint_eq(offset, 60000); /* the header is known again */
        close(fd);
        ck_assert_msg(receive(&h, UINT64_MAX), "%s", error);
        assert_adopts(&h);
        snapshot_receive_drop(incoming_path);
        snapshot_header_release(&again);
    }
    snapshot_header_release(&h);
}

/* ---- F7 ------------------------------------------------------------------ */

TEST(F7_snapshot_without_space_is_removed_and_sent_again)
{
    struct snapshot_header h = {};
    bool rejected = true;
    unsigned at;

    make_copy(&h);
    for (at = 1; rejected; at++) {
        struct applier *into = applier_new();
        bool ok;

        set_fault(FULL, at);
        ok = receive(&h, UINT64_MAX) && adopt(&h, into);
        rejected = fault.rejected > 0;
        set_fault(FINE, 0);
        applier_free(into);
        ck_assert_msg(ok || rejected, "%s", error);
        if (!ok) {
            ck_assert_uint_gt(strlen(error), 20);
            snapshot_receive_drop(incoming_path);
            ck_assert(!is_there("incoming.db"));
            ck_assert_msg(receive(&h, UINT64_MAX), "%s", error);
            assert_adopts(&h);
        }
        snapshot_receive_drop(incoming_path);
    }
    ck_assert_uint_gt(at, 5);
    snapshot_header_release(&h);
}

TEST(F7_copy_without_space_leaves_the_database_unchanged)
{
    struct statedb *db = make_source();
    bool ok = false;
    unsigned at;

    for (at = 1; !ok; at++) {
        struct snapshot_header h = {};

        set_fault(FULL, at);
        ok = copy_it(db);
        set_fault(FINE, 0);
        ck_assert(ok || strstr(error, "full") != nullptr ||
                  strstr(error, "cannot copy") != nullptr);
        state_machine_put(&m, "k/1", "more", 0);
        write_changes(db, &m);
        ck_assert_msg(copy_it(db), "%s", error);
        ck_assert(snapshot_describe(copy_path, &h, error, sizeof(error)));
        ck_assert_uint_eq(h.index, applier_index(m.applier));
        snapshot_header_release(&h);
        ck_assert_int_eq(unlink(copy_path), 0);
    }
    ck_assert_uint_gt(at, 5);
    statedb_close(db);
}

static void assert_state_is(struct state_machine *wanted)
{
    struct statedb *db = open_db(state_path, RECEIVER);
    struct applier *loaded = applier_new();

    ck_assert_int_eq(statedb_load(db, loaded), STATEDB_OK);
    ck_assert_uint_eq(applier_digest(loaded), applier_digest(wanted->applier));
    applier_free(loaded);
    statedb_close(db);
}

/* Either the old state stays open and intact, or the new one is installed. */
TEST(F7_install_without_space_keeps_the_old_state)
{
    struct snapshot_header h = {};
    unsigned n_kept = 0, at;
    bool rejected = true;

    make_copy(&h);
    for (at = 1; rejected; at++) {
        struct state_machine old;
        struct statedb *db = open_db(state_path, RECEIVER);
        enum statedb_status st;

        state_machine_init(&old, nullptr, nullptr);
        state_machine_configure(&old, 3);
        for (int i = 0; i < 30; i++) {
            state_machine_put(&old, "k", "old", 0);
        }
        write_changes(db, &old);
        ck_assert_msg(receive(&h, UINT64_MAX), "%s", error);
        assert_adopts(&h);
        set_fault(FULL, at);
        st = statedb_install(db, incoming_path);
        rejected = fault.rejected > 0;
        set_fault(FINE, 0);
        ck_assert(st == STATEDB_OK || rejected);
        if (st != STATEDB_OK && !statedb_is_lost(db)) {
            n_kept++;
            state_machine_put(&old, "k", "on", 0);
            write_changes(db, &old);
            ck_assert_int_eq(statedb_install(db, incoming_path), STATEDB_OK);
        }
        statedb_close(db); /* if it is gone the process ends */
        assert_state_is(&m);
        state_machine_release(&old);
        ck_assert_int_eq(unlink(state_path), 0);
        snapshot_receive_drop(state_path);
    }
    ck_assert_uint_gt(n_kept, 0);
    snapshot_header_release(&h);
}

/* ---- G4 ------------------------------------------------------------------ */

/* The last occurrence of `what` in the history, which must contain it. */
static const char *last_of(const char *what)
{
    const char *at = nullptr;

    for (const char *p = history; (p = strstr(p, what)) != nullptr; p++) {
        at = p;
    }
    ck_assert_msg(at != nullptr, "no '%s' in\n%s", what, history);
    return at;
}

/*
 * The log restarts only when statedb_install() is done (snapshot/receiver.c).
 * By then the received copy and its name are synced.
 */
TEST(G4_snapshot_and_its_name_are_synced_before_the_log_is_compacted)
{
    struct snapshot_header h = {};
    struct statedb *db = open_db(state_path, RECEIVER);

    make_copy(&h);
    /* The copy is synced before its header is built. */
    ck_assert(last_of("sync copy.db") < last_of("sync DIRECTORY"));
    history[0] = '\0';
    ck_assert_msg(receive(&h, UINT64_MAX), "%s", error);
    assert_adopts(&h);
    ck_assert_int_eq(statedb_install(db, incoming_path), STATEDB_OK);
    /* The sync follows the last write, which sets the file's owner. */
    ck_assert(last_of("sync incoming.db\n") < last_of("rename incoming.db\n"));
    ck_assert(last_of("sync incoming.db\n") >
              last_of("sync incoming.db-wal\n"));
    ck_assert(last_of("rename incoming.db\n") < last_of("sync DIRECTORY\n"));
    statedb_installed(db);
    statedb_close(db);
    snapshot_header_release(&h);
}

/* A checkpoint whose sync has failed may be repeated from the WAL. */
TEST(F1_snapshot_is_not_accepted_after_a_failed_sync)
{
    struct snapshot_header h = {};

    make_copy(&h);
    for (unsigned at = 1; at == 1 || fault.syncs >= at - 1; at++) {
        struct applier *into = applier_new();
        bool ok;

        set_fault(FAILED_SYNC, at);
        ok = receive(&h, UINT64_MAX);
        ck_assert_int_eq(ok, fault.syncs < at);
        ok = ok && adopt(&h, into);
        ck_assert(ok ? fault.syncs != at && !is_there("incoming.db-wal")
                     : fault.syncs >= at);
        snapshot_receive_drop(incoming_path);
        applier_free(into);
    }
    snapshot_header_release(&h);
}

TEST(A24_vote_costs_one_sync_of_metadata_and_no_new_file)
{
    struct metadata vote = {.term = 3};

    ck_assert_int_eq(metadata_write(suite_directory(), &vote), 0);
    vote.voted_for = 2;
    history[0] = '\0';
    ck_assert_int_eq(metadata_write(suite_directory(), &vote), 0);
    ck_assert_str_eq(history, "sync metadata\n");
}

TEST(F7_term_and_vote_are_written_again_after_a_full_disk)
{
    struct metadata wanted = {.term = 3, .voted_for = 2}, found;
    int failed = ENOSPC;

    ck_assert_int_eq(metadata_write(suite_directory(), &wanted), 0);
    for (unsigned at = 1; failed != 0; at++) {
        wanted.term++;
        set_fault(FULL, at);
        failed = metadata_write(suite_directory(), &wanted);
        set_fault(FINE, 0);
        ck_assert(failed == 0 || failed == ENOSPC);
        ck_assert_int_eq(metadata_read(suite_directory(), &found),
                         SMALLFILE_OK);
        /* The part of a failed write that fitted may hold the whole record. */
        ck_assert(found.term == wanted.term ||
                  (failed != 0 && found.term == wanted.term - 1));
        ck_assert_int_eq(metadata_write(suite_directory(), &wanted), 0);
    }
}

/* One write of the transaction fails, or its second half, and all writes after
 * it. */
static void exceed_quota_at(unsigned at)
{
    set_fault(FULL, at);
    fault.full_error = EDQUOT;
}

/*
 * F7: for both files, EDQUOT is handled like ENOSPC: the write has no effect,
 * and can be retried.
 */
TEST(F7_quota_that_is_exceeded_is_a_full_disk)
{
    char *path = mem_printf("%s/raft.db", suite_directory());
    const struct raft_store_options options = {
        .path = path, .cluster_id = 1, .member_id = 2, .create = true};
    static uint8_t data[30000];
    struct statedb *db;
    struct raft_store *log;
    bool rejected[2] = {true, true};

    sqlitehooks_install();
    db = make_source();
    ck_assert_int_eq(raft_store_open(&options, &log, error, sizeof(error)),
                     RAFT_STORE_OK);
    for (unsigned at = 1; rejected[0] || rejected[1]; at++) {
        const struct raft_entry e = {at,           1,    RAFT_ENTRY_COMMAND,
                                     sizeof(data), data, 0};
        const struct raft_store_batch b = {.entries = &e, .n_entries = 1};
        struct changeset *c;
        enum raft_store_status st;
        enum statedb_status state_st;

        state_machine_put(&m, "key", "value", 0);
        c = applier_take_changes(m.applier);
        exceed_quota_at(at);
        st = raft_store_write(log, &b, 1);
        rejected[0] = fault.rejected > 0;
        ck_assert_msg(st == (rejected[0] ? RAFT_STORE_FULL : RAFT_STORE_OK),
                      "%s", raft_store_error(log));
        exceed_quota_at(at);
        state_st = statedb_write(db, &c, 1);
        rejected[1] = fault.rejected > 0;
        ck_assert_msg(state_st == (rejected[1] ? STATEDB_FULL : STATEDB_OK),
                      "%s", statedb_error(db));
        set_fault(FINE, 0);
        ck_assert(!rejected[0] ||
                  raft_store_write(log, &b, 1) == RAFT_STORE_OK);
        ck_assert(!rejected[1] || statedb_write(db, &c, 1) == STATEDB_OK);
        changeset_free(c);
    }
    raft_store_close(log);
    statedb_close(db);
    free(path);
}

TEST(F1_other_write_errors_do_not_count_as_a_full_disk)
{
    struct statedb *db;
    struct changeset *c;

    sqlitehooks_install();
    db = make_source();
    state_machine_put(&m, "key", "value", 0);
    c = applier_take_changes(m.applier);
    set_fault(FULL, 1);
    fault.full_error = EIO;
    ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_IO);
    set_fault(FINE, 0);
    changeset_free(c);
    statedb_close(db);
}

int main(void)
{
    return suite_run(setup, teardown);
}
