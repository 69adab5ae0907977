/*
 * test_recovery.c - each way to recover a lost cluster, from its flags to the
 * state of the new cluster. The member starts as it does in pawld.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>
#include <zlib.h>

#include "server/backup/rebuild.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/daemon/peertls.h"
#include "server/daemon/start.h"
#include "server/recovery/claim.h"
#include "server/salvage/salvage.h"
#include "server/state/changeset.h"
#include "tests/server/corrupt_dir.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/state_machine.h"

#define YEAR_2024_S 1710000000
#define YEAR_2030_S 1900000000
#define LEASE 5
#define NOBODY 65534

static time_t wall_s;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t id, struct timespec *out)
{
    if (id != CLOCK_REALTIME) {
        return test_clock_gettime(id, out);
    }
    *out = (struct timespec){.tv_sec = wall_s};
    return 0;
}

static long renames_until_failure; /* 0: none fails */

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int rename(const char *from, const char *to)
{
    if (renames_until_failure > 0 && --renames_until_failure == 0) {
        fault.failed++;
        errno = EIO;
        return -1;
    }
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

/* ---- a member ------------------------------------------------------------ */

static struct options options;
static struct peertls tls;
static struct event_base *base;
static struct rpc_loop *loop;
static struct rpc_server *server;
static struct start *start;
static struct state_machine machine; /* it borrows the applier of start */

static void parse(const char *flags)
{
    char *text = mem_strdup(flags), *rest = text, *argv[8] = {"pawld"};
    int argc = 1;

    while (rest != nullptr) {
        argv[argc++] = strsep(&rest, " ");
    }
    ck_assert_int_eq(options_parse(&options, argc, argv), OPTIONS_RUN);
    logger_set_level(LOG_ERROR);
    free(text);
}

/* Start the member, and apply its log. */
static void start_member(const char *flags)
{
    const struct raft_store_content *log;
    struct rpc_limits limits;
    enum start_status status;
    char *error;

    parse(flags);
    ck_assert_msg(peertls_init(&tls, &options, &error), "%s", error);
    rpc_limits_defaults(&limits);
    server = rpc_server_new(loop, &limits);
    start = start_new(&(struct start_config){.release = &this_release,
                                             .options = &options,
                                             .loop = loop,
                                             .members = server,
                                             .key = &tls.key,
                                             .trust = tls.trust,
                                             .log_wal_pages = 16,
                                             .state_wal_pages = 16});
    options.disk_reserve_bytes = 0;
    wait_until((status = start_step(start)) > START_IDENTIFIED, (void)0);
    ck_assert_msg(status == START_READY, "%s", start_error(start));
    machine = (struct state_machine){.applier = start->dir.applier};
    arena_init(&machine.arena);
    log = &start->dir.log;
    for (size_t i = 0; i < log->n_entries; i++) {
        const struct raft_entry *e = &log->entries[i];

        if (e->index > applier_index(machine.applier)) {
            ck_assert(applier_step(machine.applier, e, SIZE_MAX, &machine.arena,
                                   &machine.out));
        }
    }
}

static void stop_member(void)
{
    struct changeset *changes = applier_take_changes(machine.applier);

    ck_assert_int_eq(statedb_write(start->dir.statedb, &changes, 1),
                     STATEDB_OK);
    changeset_free(changes);
    arena_release(&machine.arena);
    rpc_server_free(server);
    start_free(start);
    peertls_release(&tls);
    options_release(&options);
}

static void setup(void)
{
    ck_assert_int_eq(chdir(suite_directory()), 0);
    wall_s = YEAR_2030_S;
    base = event_base_new();
    loop = rpc_loop_new(base);
}

static void teardown(void)
{
    rpc_loop_free(loop);
    event_base_free(base);
}

/* ---- the recoveries ------------------------------------------------------ */

/* Each recovery reads the directory "old", and starts the new member. */

static void restore(const char *source, const char *more_flags)
{
    char *flags =
        mem_printf("--data-dir=new --restore-from=%s%s", source, more_flags);
    struct bootstrap_marker marker;

    parse(flags);
    ck_assert_int_eq(files_make_directory(options.member_dir), 0);
    restore_backup(&options);
    ck_assert_ptr_null(markers_read_bootstrap(options.member_dir, &marker));
    ck_assert_uint_ne(marker.backup_hash, 0);
    ck_assert(!files_exist("new/member/" RESTORE_DRAFT ".source"));
    options_release(&options);
    free(flags);
}

static void restore_with(const char *source, const char *more_flags)
{
    ck_assert(!files_exist("new") || suite_remove_tree("new"));
    restore(source, more_flags);
    start_member("--data-dir=new");
    ck_assert_uint_eq(start->dir.log.first_prev_term, RESTORED_TERM);
}

static void restore_state(void)
{
    restore_with("old/member/state.db", "");
}

static void restore_with_exact_bump(void)
{
    restore_with("old/member/state.db", " --bump-revision=1 --exact-bump");
}

/* The member keeps the peer URL of its list, and not that of its flags. */
static void force_new_cluster(void)
{
    size_t n;

    start_member("--data-dir=old --force-new-cluster "
                 "--initial-advertise-peer-urls=http://127.0.0.1:9");
    ck_assert(!member_has_address(applier_members(machine.applier, &n),
                                  "127.0.0.1:9"));
}

static void salvage(void)
{
    const struct salvage_options o = {(char *[]){"old"}, 1, "salvaged", true};

    ck_assert_ptr_nonnull(freopen("report", "w", stdout));
    ck_assert_int_eq(salvage_run(&o), SALVAGE_OK);
}

static void salvage_and_restore(void)
{
    salvage();
    restore_with("salvaged/" SALVAGE_BACKUP, "");
}

static void compress_backup(void)
{
    static char bytes[1 << 20];
    gzFile out = gzopen("backup.gz", "wb1");
    size_t size;

    salvage();
    ck_assert_int_eq(
        files_read("salvaged/" SALVAGE_BACKUP, bytes, sizeof(bytes), &size), 0);
    ck_assert_int_eq(gzwrite(out, bytes, (unsigned)size), (int)size);
    ck_assert_int_eq(gzclose(out), Z_OK);
}

static void restore_compressed_input(void)
{
    compress_backup();
    ck_assert_ptr_nonnull(freopen("backup.gz", "r", stdin));
    restore_with("-", "");
}

static void restore_compressed_file(void)
{
    compress_backup();
    restore_with("backup.gz", "");
}

/* The compressed backup fits into the buffer of the pipe. */
static void restore_from_a_pipe(void)
{
    char bytes[4096], path[32];
    size_t size;
    int ends[2];

    compress_backup();
    ck_assert_int_eq(files_read("backup.gz", bytes, sizeof(bytes), &size), 0);
    ck_assert(pipe(ends) == 0 && write(ends[1], bytes, size) == (ssize_t)size);
    close(ends[1]);
    snprintf(path, sizeof(path), "/dev/fd/%d", ends[0]);
    restore_with(path, "");
}

static void (*const recoveries[])(void) = {
    restore_state,       restore_with_exact_bump,  force_new_cluster,
    salvage_and_restore, restore_compressed_input, restore_compressed_file,
    restore_from_a_pipe};

/* ---- the tests ----------------------------------------------------------- */

enum { HAS_AUTH = 1, HAS_ALARM = 2, HAS_GUARD = 4, N_FEATURE_SETS = 8 };

static uint64_t old_cluster;

static void store_entry(const struct raft_entry *e)
{
    const struct raft_store_batch batch = {.entries = e, .n_entries = 1};

    ck_assert_int_eq(raft_store_write(start->dir.store, &batch, 1),
                     RAFT_STORE_OK);
}

/* The commands run on a scratch machine, which adds them to the log. */
static void write_log(unsigned features)
{
    Pawl__Command__V1__Command *freeze = FREEZE_COMMAND(true);
    struct state_machine m;

    state_machine_init(&m, nullptr, nullptr);
    state_machine_configure(&m, 1);
    m.before_entry = store_entry;
    ck_assert_int_eq(state_machine_grant(&m, LEASE, 60), ST_OK);
    ck_assert_int_eq(state_machine_put(&m, "key", "value", LEASE), ST_OK);
    ck_assert_int_eq(state_machine_compact(&m, 2), ST_OK);
    if ((features & HAS_GUARD) != 0) {
        ck_assert_int_eq(state_machine_guard(&m, "k", "lock"), ST_OK);
    }
    if ((features & HAS_AUTH) != 0) {
        state_machine_add_user(&m, AUTH_ROOT, nullptr);
        state_machine_enable_auth(&m);
    }
    if ((features & HAS_ALARM) != 0) {
        freeze->by_member = true;
        ck_assert_int_eq(state_machine_command(&m, freeze), ST_OK);
    }
    state_machine_release(&m);
}

/* Returns the last revision of the old cluster. */
static int64_t run_old_cluster(unsigned features)
{
    int64_t revision;

    start_member("--data-dir=old");
    write_log(features);
    stop_member();
    start_member("--data-dir=old");
    revision = state_machine_revision(&machine);
    old_cluster = options.cluster_id;
    stop_member();
    return revision;
}

TEST(J7_recovery_keeps_the_data_and_invalidates_all_tokens,
     .runs = N_FEATURE_SETS * ARRAY_LENGTH(recoveries))
{
    unsigned features = (unsigned)_i % N_FEATURE_SETS;
    void (*recover)(void) = recoveries[_i / N_FEATURE_SETS];
    int64_t old_revision = run_old_cluster(features);
    const struct auth *auth;

    recover();
    if (recover == restore_with_exact_bump) {
        ck_assert_int_eq(state_machine_revision(&machine), old_revision + 1);
    } else { /* Clients may have seen revisions that the data does not have. */
        ck_assert_int_gt(state_machine_revision(&machine), 1000000000);
    }
    ck_assert_uint_ne(options.cluster_id, old_cluster);
    ck_assert(lease_is_orphaned(state_machine_leases(&machine), LEASE));
    ck_assert_int_eq(state_machine_get(&machine, "key").lease, LEASE);
    ck_assert_uint_eq(applier_guards(machine.applier)->n,
                      (features & HAS_GUARD) != 0);
    auth = applier_auth(machine.applier);
    ck_assert(auth_is_enabled(auth) == ((features & HAS_AUTH) != 0));
    ck_assert(!auth_is_enabled(auth) || auth_token_key(auth).size > 0);
    stop_member();
}

TEST(J7_later_restore_of_the_same_data_reuses_no_revision)
{
    int64_t first;

    (void)run_old_cluster(0);
    restore_state();
    first = state_machine_revision(&machine);
    stop_member();
    wall_s += 60;
    restore_state();
    /* The first cluster may have used 20,000 revisions per second. */
    ck_assert_int_gt(state_machine_revision(&machine), first + 60L * 20000);
    stop_member();
}

TEST(J7_recovery_with_a_clock_that_is_behind_still_skips_revisions)
{
    int64_t old_revision = run_old_cluster(0);

    wall_s = YEAR_2024_S;
    force_new_cluster();
    ck_assert_int_ge(state_machine_revision(&machine),
                     old_revision + 1000000000);
    stop_member();
}

TEST(restore_that_keeps_revisions_also_keeps_tokens_valid)
{
    int64_t old_revision = run_old_cluster(HAS_AUTH);

    restore_with("old/member/state.db", " --keep-revisions");
    ck_assert_int_eq(state_machine_revision(&machine), old_revision);
    ck_assert_int_eq(kv_compacted(applier_kv(machine.applier)), 2);
    ck_assert(!lease_is_orphaned(state_machine_leases(&machine), LEASE));
    stop_member();
}

TEST(J7_first_start_rejects_a_state_that_is_not_the_restored_one, .runs = 3)
{
    const char *path = "new/member/state.db";
    struct restored_cluster r = {};
    char *error, why[200];

    (void)run_old_cluster(0);
    restore("old/member/state.db", "");
    if (_i < 2) {
        ck_assert(!(_i ? rename("old/member/state.db", path) : unlink(path)));
    } else {
        ck_assert(!statedb_adopt(path, 7, RESTORED_INDEX, slice_of_text("x"),
                                 why, sizeof(why)));
    }
    error = restored_cluster_read(&r, "new/member");
    ck_assert_ptr_nonnull(error);
    restored_cluster_release(&r);
    free(error);
}

static int wait_for_exit(pid_t pid)
{
    int status;

    ck_assert(waitpid(pid, &status, 0) == pid && WIFEXITED(status));
    return WEXITSTATUS(status);
}

/* As in a container, root cannot pass on its right to read all files. */
static void drop_read_capability(void)
{
    struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];

    ck_assert_int_eq(syscall(SYS_capget, &header, sets), 0);
    sets[0].effective = sets[0].permitted &= ~(1U << CAP_DAC_READ_SEARCH);
    ck_assert_int_eq(syscall(SYS_capset, &header, sets), 0);
}

/* Only root may read the source, so it passes the file on standard input,
 * unless that would lose a WAL (1), or the owner may read it too (2). For
 * another user, nothing changes. */
TEST(restore_by_root_continues_as_the_owner_of_the_directory, .runs = 3)
{
    uid_t owner = geteuid() == 0 ? NOBODY : geteuid();
    bool uses_stdin = geteuid() == 0 && _i == 0;
    pid_t pid;

    ck_assert_int_eq(files_replace("source", "x", 1), 0);
    ck_assert(_i != 1 || files_replace("source-wal", "x", 1) == 0);
    ck_assert(_i != 2 || chmod("source", 0644) == 0);
    ck_assert(chmod(".", 0755) == 0 && mkdir("new", 0700) == 0);
    ck_assert_int_eq(chown("new", owner, (gid_t)-1), 0);
    ck_assert_ptr_nonnull(freopen("/dev/null", "r", stdin));
    parse("--data-dir=new --restore-from=source");
    if ((pid = fork()) == 0) {
        /* The owner must be able to reach this directory. A container may
         * forbid chroot(), which also works below a private TMPDIR. */
        ck_assert(chroot(".") == 0 || chmod("..", 0711) == 0);
        drop_read_capability();
        restore_drop_privileges(&options);
        _exit(geteuid() != owner || (getchar() == 'x') != uses_stdin ||
              strcmp(options.restore_from, uses_stdin ? "-" : "source") != 0);
    }
    ck_assert_int_eq(wait_for_exit(pid), 0);
    options_release(&options);
}

enum { HAD_NO_FAULT = 40, HAS_SUCCEEDED, HAS_FAILED };

static void exit_as_failed(const char *text)
{
    (void)text;
    _exit(HAS_FAILED);
}

/* The nth rename fails; or, if _i is 1, the nth time that SQLite opens or syncs
 * a file. */
TEST(J7_restore_with_a_disk_error_succeeds_or_can_be_retried, .runs = 2)
{
    int result = HAS_FAILED;
    pid_t pid;

    (void)run_old_cluster(0);
    for (long n = 1; result != HAD_NO_FAULT; n++) {
        if ((pid = fork()) == 0) {
            faulty_vfs_install();
            sqlite3_vfs_register(sqlite3_vfs_find(FAULTY_VFS), true);
            fault = (struct fault){FAULT_OPEN | FAULT_SYNC,
                                   _i == 1 ? n - 1 : -1, .code = SQLITE_IOERR};
            renames_until_failure = _i == 0 ? n : 0;
            logger_set_sink(&(struct log_sink){.die = exit_as_failed});
            restore("old/member/state.db", "");
            _exit(fault.failed > 0 ? HAS_SUCCEEDED : HAD_NO_FAULT);
        }
        result = wait_for_exit(pid);
        ck_assert(result >= HAD_NO_FAULT && (n > 1 || result == HAS_FAILED));
        if (result == HAS_FAILED) {
            restore("old/member/state.db", "");
        }
        start_member("--data-dir=new");
        ck_assert_int_eq(state_machine_get(&machine, "key").lease, LEASE);
        ck_assert_int_gt(state_machine_revision(&machine), 1000000000);
        stop_member();
        ck_assert(suite_remove_tree("new"));
    }
}

static const char *expected_error = "restore: ";

static void exit_unless_restored(const char *text)
{
    _exit(strstr(text, expected_error) && !files_exist("new/member/state.db")
              ? 42
              : 1);
}

TEST(J7_restore_that_fails_leaves_no_state, .runs = 5, .exit_status = 42)
{
    struct statedb *db;
    struct stat st;
    char why[200];

    (void)run_old_cluster(0);
    compress_backup();
    parse(_i == 0 || _i == 4
              ? "--data-dir=new --restore-from=old/member/state.db"
              : "--data-dir=new --restore-from=backup.gz");
    ck_assert_int_eq(files_make_directory(options.member_dir), 0);
    if (_i == 0) {
        corrupt_dir_sql_in("old/member/state.db", "DELETE FROM leases");
    } else if (_i == 1) { /* The data is complete, but its checksum is wrong. */
        ck_assert_int_eq(stat("backup.gz", &st), 0);
        ck_assert_int_eq(truncate("backup.gz", st.st_size - 8), 0);
        ck_assert_int_eq(truncate("backup.gz", st.st_size), 0); /* zeros */
        expected_error = "invalid gzip data";
    } else if (_i == 2) { /* The directory belongs to a member. */
        ck_assert_int_eq(files_replace("new/member/raft.db", "", 0), 0);
    } else if (_i == 3) { /* The marker file cannot be written. */
        ck_assert_int_eq(mkdir("new/member/bootstrap", 0700), 0);
    } else { /* The member has lost its state, and has a new, empty one. */
        ck_assert_int_eq(unlink("old/member/state.db"), 0);
        ck_assert(!statedb_open("old/member/state.db", nullptr, 1, 1, &db, why,
                                sizeof(why)));
        statedb_close(db);
    }
    logger_set_sink(&(struct log_sink){.die = exit_unless_restored});
    restore_backup(&options);
}

int main(void)
{
    return suite_run(setup, teardown);
}
