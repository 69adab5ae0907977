/*
 * test_data_dir.c - starts that must fail and report the reason; a full disk.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/disk.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

static struct cluster *up(size_t n, const char *data_parent)
{
    return cluster_up(&(struct cluster_config){.n = n,
                                               .heartbeat_ms = "30",
                                               .election_ms = "250",
                                               .data_parent = data_parent});
}

/* The start must fail with this exit status, and print the text. */
static void assert_start_fails(const char *const *argv, int status,
                               const char *text)
{
    char output[4096];
    int got = run_program(argv, WAIT_TIMEOUT_MS, output, sizeof(output));

    ck_assert_msg(got == status, "status %d and not %d: %s", got, status,
                  output);
    ck_assert_msg(strstr(output, text) != nullptr,
                  "not in the output: \"%s\": %s", text, output);
}

/* ---- flags --------------------------------------------------------------- */

static const struct bad_flag {
    const char *flags[4];
    const char *text;
} bad_flags[] = {
    {{"--no-such-flag", "1"}, "no-such-flag"},
    {{"--data-dir"}, "data-dir"},
    {{"stray"}, "unexpected argument 'stray'"},
    {{"--election-timeout", "abc"}, "--election-timeout 'abc'"},
    {{"--election-timeout", "100"}, "at least five heartbeat intervals"},
    {{"--heartbeat-interval", "-1"}, "--heartbeat-interval '-1'"},
    {{"--listen-client-urls", "ftp://x"}, "--listen-client-urls 'ftp://x'"},
    {{"--initial-cluster", "other=http://127.0.0.1:1"}, "--name"},
    {{"--initial-cluster-state", "maybe"}, "--initial-cluster-state"},
    {{"--log-level", "loud"}, "--log-level 'loud'"},
};

TEST(invalid_flag_is_named_and_exits_with_2, .runs = ARRAY_LENGTH(bad_flags))
{
    const struct bad_flag *b = &bad_flags[_i];
    const char *argv[6] = {pawld_path(), b->flags[0], b->flags[1]};

    assert_start_fails(argv, 2, b->text);
}

/* ---- ports and directories ----------------------------------------------- */

TEST(port_in_use_is_reported)
{
    struct cluster *c = up(1, nullptr);
    char *client = mem_printf("http://%s", cluster_address(c, 0));
    char *peer_address = free_address();
    char *peer = mem_printf("http://%s", peer_address);
    char *data = mem_printf("%s/other", cluster_dir(c));
    const char *argv[] = {
        pawld_path(), "--data-dir",         data, "--listen-client-urls",
        client,       "--listen-peer-urls", peer, nullptr};
    struct stat st;

    assert_start_fails(argv, 1, "Address already in use");
    assert_start_fails(argv, 1, cluster_address(c, 0));
    ck_assert_int_ne(stat(data, &st), 0); /* nothing was begun */
    step_put(c, 0, "k", "v");
    free(client);
    free(peer_address);
    free(peer);
    free(data);
    cluster_free(c);
}

TEST(second_process_on_a_data_directory_exits)
{
    struct cluster *c = up(1, nullptr);
    char *addresses[2] = {free_address(), free_address()};
    char *client = mem_printf("http://%s", addresses[0]);
    char *peer = mem_printf("http://%s", addresses[1]);
    const char *argv[] = {pawld_path(),
                          "--data-dir",
                          cluster_data_dir(c, 0),
                          "--listen-client-urls",
                          client,
                          "--listen-peer-urls",
                          peer,
                          nullptr};
    /* These files look like a snapshot in transfer and a log under repair. */
    const char *const at_work[] = {"snapshot/outgoing.db", "raft.db.repairing"};

    for (size_t i = 0; i < ARRAY_LENGTH(at_work); i++) {
        char *path = mem_printf("%s/%s", cluster_member_dir(c, 0), at_work[i]);
        FILE *f = fopen(path, "we");

        ck_assert_ptr_nonnull(f);
        ck_assert_int_eq(fclose(f), 0);
        free(path);
    }
    step_put(c, 0, "k", "v");
    assert_start_fails(argv, 1, "in use by another process");
    for (size_t i = 0; i < ARRAY_LENGTH(at_work); i++) {
        char *path = mem_printf("%s/%s", cluster_member_dir(c, 0), at_work[i]);

        ck_assert_msg(access(path, F_OK) == 0, "%s is gone", path);
        free(path);
    }
    step_put(c, 0, "k", "w");
    cluster_kill(c, 0);
    cluster_start(c, 0);
    (void)cluster_leader(c);
    step_assert_value(c, 0, "k", 0, "w");
    free(addresses[0]);
    free(addresses[1]);
    free(client);
    free(peer);
    cluster_free(c);
}

TEST(data_directory_that_cannot_be_created_is_reported)
{
    char *addresses[2] = {free_address(), free_address()};
    char *client = mem_printf("http://%s", addresses[0]);
    char *peer = mem_printf("http://%s", addresses[1]);
    const char *argv[] = {pawld_path(),
                          "--data-dir",
                          "/proc/no/such/dir",
                          "--listen-client-urls",
                          client,
                          "--listen-peer-urls",
                          peer,
                          nullptr};

    assert_start_fails(argv, 1, "/proc/no/such/dir");
    free(addresses[0]);
    free(addresses[1]);
    free(client);
    free(peer);
}

/* The exit status of a single member that needs a backup
 * (docs/recover/recovery.md). */
#define BEYOND_REPAIR 6

/* The member must exit by itself, with the text in its log. */
static void assert_ends(struct cluster *c, const char *const *flags, int wanted,
                        const char *text)
{
    int status;

    cluster_start_with(c, 0, flags);
    status = cluster_wait_exit(c, 0);
    ck_assert_msg(cluster_log_has(c, 0, text), "not in the log: \"%s\"", text);
    ck_assert_int_eq(status, wanted);
}

static void assert_rejects(struct cluster *c, const char *const *flags,
                           const char *text)
{
    assert_ends(c, flags, 1, text);
}

TEST(state_of_another_member_is_set_aside)
{
    struct cluster *c = up(3, nullptr);
    char *copy = mem_printf("%s/state.db", cluster_member_dir(c, 0));
    char *original = mem_printf("%s/state.db", cluster_member_dir(c, 1));
    const char *mix_up[] = {"/bin/cp", original, copy, nullptr};

    step_put(c, 0, "k", "v");
    cluster_settle(c);
    for (size_t i = 0; i < 3; i++) {
        cluster_stop(c, i);
    }
    ck_assert_int_eq(run_program(mix_up, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    for (size_t i = 0; i < 3; i++) {
        cluster_start(c, i);
    }
    cluster_settle(c);
    ck_assert(cluster_log_has(c, 0, "belongs to member"));
    ck_assert(cluster_log_has(c, 0, "state.db.corrupt-1"));
    free(copy);
    free(original);
    cluster_free(c);
}

/* Exit status if the data directory is not the one that the member had. */
#define OTHER_DATA 4

TEST(F6_copy_of_a_running_member_does_not_replace_it)
{
    struct cluster *c = up(3, nullptr);
    char *copy = mem_printf("%s/copy", cluster_dir(c));
    char *addresses[2] = {free_address(), free_address()};
    char *client = mem_printf("http://%s", addresses[0]);
    char *peer = mem_printf("http://%s", addresses[1]);
    const char *make[] = {"/bin/cp", "-a",   "--", cluster_data_dir(c, 0),
                          copy,      nullptr};
    const char *argv[] = {
        pawld_path(), "--data-dir",         copy, "--listen-client-urls",
        client,       "--listen-peer-urls", peer, nullptr};
    char output[32768];
    int status;

    step_put(c, 0, "k", "v");
    cluster_settle(c);
    ck_assert_int_eq(run_program(make, WAIT_TIMEOUT_MS, nullptr, 0), 0);
    status = run_program(argv, WAIT_TIMEOUT_MS, output, sizeof(output));
    ck_assert_msg(
        strstr(output, "another process is running with the same member") !=
            nullptr,
        "%s", output);
    ck_assert_int_eq(status, OTHER_DATA);
    ck_assert(!cluster_log_has(c, 0, "another process"));
    step_put(c, 0, "k", "w"); /* at the member itself */
    step_assert_value(c, 0, "k", 0, "w");
    for (size_t i = 0; i < 2; i++) {
        free(addresses[i]);
    }
    free(client);
    free(peer);
    free(copy);
    cluster_free(c);
}

/* ---- corruption ---------------------------------------------------------- */

/*
 * Flip a bit in each occurrence of the text. Returns the number of occurrences.
 */
static unsigned corrupt(const char *path, const char *text)
{
    int fd = open(path, O_RDWR | O_CLOEXEC);
    struct stat st;
    unsigned n = 0;
    char *bytes;

    if (fd < 0) {
        return 0;
    }
    ck_assert_int_eq(fstat(fd, &st), 0);
    bytes = mem_alloc((size_t)st.st_size + 1, 1);
    ck_assert_int_eq(pread(fd, bytes, (size_t)st.st_size, 0), st.st_size);
    for (off_t at = 0; at + (off_t)strlen(text) <= st.st_size; at++) {
        if (memcmp(bytes + at, text, strlen(text)) == 0) {
            char flipped = (char)(text[0] ^ 4);

            ck_assert_int_eq(pwrite(fd, &flipped, 1, at), 1);
            n++;
        }
    }
    free(bytes);
    close(fd);
    return n;
}

static unsigned corrupt_log(struct cluster *c, const char *text)
{
    char *db = mem_printf("%s/raft.db", cluster_member_dir(c, 0));
    char *wal = mem_printf("%s/raft.db-wal", cluster_member_dir(c, 0));
    unsigned n = corrupt(db, text) + corrupt(wal, text);

    free(db);
    free(wal);
    return n;
}

static void put_many(struct cluster *c)
{
    struct client *client = client_new(cluster_address(c, 0));
    char key[32], value[200];

    for (int i = 0; i < 300; i++) {
        snprintf(key, sizeof(key), "key-%03d", i);
        snprintf(value, sizeof(value), "value-%03d-%0150d", i, i);
        step_succeeds(client_put(client, key, value, 0, nullptr));
    }
    client_free(client);
}

/* F2: acknowledged entries must not be truncated as a torn tail. */
TEST(F2_corrupt_log_is_rejected_and_not_truncated, .runs = 2)
{
    const char *nothing[] = {nullptr};
    struct cluster *c = up(1, nullptr);

    put_many(c);
    if (_i == 0) {
        cluster_stop(c, 0);
    } else {
        cluster_kill(c, 0);
    }
    ck_assert_uint_gt(corrupt_log(c, "value-150-"), 0);
    assert_ends(c, nothing, BEYOND_REPAIR, "corrupt");
    /*
     * A second start fails too: the first did not truncate the corruption away.
     */
    assert_ends(c, nothing, BEYOND_REPAIR, "raft.db");
    cluster_free(c);
}

TEST(missing_log_with_a_state_is_rejected)
{
    const char *nothing[] = {nullptr};
    struct cluster *c = up(1, nullptr);
    const char *files[] = {"raft.db", "raft.db-wal", "raft.db-shm"};

    put_many(c);
    cluster_stop(c, 0);
    for (size_t i = 0; i < ARRAY_LENGTH(files); i++) {
        char *path = mem_printf("%s/%s", cluster_member_dir(c, 0), files[i]);

        (void)unlink(path); /* the last two may not be there */
        free(path);
    }
    assert_ends(c, nothing, BEYOND_REPAIR, "lost its Raft log");
    cluster_free(c);
}

/* state.db can be rebuilt from the log as long as that is not compacted. */
TEST(missing_state_is_rebuilt_from_the_log)
{
    struct cluster *c = up(1, nullptr);
    char *path = mem_printf("%s/state.db", cluster_member_dir(c, 0));
    char *wal = mem_printf("%s-wal", path);

    step_put(c, 0, "k", "v");
    cluster_stop(c, 0);
    ck_assert_int_eq(unlink(path), 0);
    (void)unlink(wal); /* may not be there */
    cluster_start(c, 0);
    (void)cluster_leader(c);
    step_assert_value(c, 0, "k", 0, "v");
    free(path);
    free(wal);
    cluster_free(c);
}

/* ---- a full disk --------------------------------------------------------- */

/* Put keys until the server exits. Returns the number of acknowledged puts. */
static unsigned fill(struct cluster *c)
{
    struct client *client = client_new(cluster_address(c, 0));
    size_t size = (size_t)64 << 10;
    char *value = mem_alloc(size, 1), key[32];
    unsigned n = 0;
    struct answer a;

    memset(value, 'v', size - 1);
    do {
        snprintf(key, sizeof(key), "full/%06u", n);
        a = client_put(client, key, value, 0, nullptr);
        n += a.code == GRPC_OK;
        answer_release(&a);
        ck_assert_uint_lt(n, 100000);
    } while (a.code == GRPC_OK);
    free(value);
    client_free(client);
    return n;
}

static void assert_all_there(struct cluster *c, unsigned n)
{
    struct client *client = step_connect(c, 0);
    char key[32];

    for (unsigned i = 0; i < n; i++) {
        struct answer a;

        snprintf(key, sizeof(key), "full/%06u", i);
        a = client_get(client, key, 0, false);
        ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
        ck_assert_msg(a.range->n_kvs == 1, "%s was acknowledged and is lost",
                      key);
        answer_release(&a);
    }
    client_free(client);
}

/* F7: the test has no reserve, but a disk with one can fill in the end too. */
TEST(F7_full_disk_without_a_reserve_stops_the_server_without_data_loss)
{
    const char *flags[] = {"--disk-reserve-bytes", "0", nullptr};
    char *disk = mem_strdup("/tmp/pawl-e2e-disk-XXXXXX");
    struct cluster *c;
    unsigned n;

    disk_enter_namespace();
    ck_assert_ptr_nonnull(mkdtemp(disk));
    disk_mount(disk, "40m");
    c = cluster_new(&(struct cluster_config){.n = 1,
                                             .heartbeat_ms = "30",
                                             .election_ms = "250",
                                             .data_parent = disk});
    cluster_start_with(c, 0, flags);
    (void)cluster_leader(c);
    n = fill(c);
    ck_assert_int_eq(cluster_wait_exit(c, 0), 1);
    ck_assert(cluster_log_has(c, 0, "full"));
    ck_assert(cluster_log_has(c, 0, "then restart"));
    ck_assert_uint_gt(n, 10);
    assert_rejects(c, flags, "full"); /* the disk is still full */
    ck_assert(cluster_log_has(c, 0, "free some space"));
    disk_resize(disk, "200m");
    cluster_start(c, 0);
    (void)cluster_leader(c);
    assert_all_there(c, n);
    step_put(c, 0, "after", "served");
    printf("a disk of 40 MB took %u values of 64 KiB\n", n);
    cluster_free(c);
    disk_unmount(disk);
    free(disk);
}

/* A mapped page beyond the end of its file raises SIGBUS, as does a page for
 * which a full btrfs has no block. */
TEST(F7_failed_access_to_a_mapped_file_ends_with_a_message)
{
    struct cluster *c = up(1, nullptr);
    struct client *client = client_new(cluster_address(c, 0));
    char *path = mem_printf("%s/state.db-shm", cluster_member_dir(c, 0));
    struct answer a;

    step_put(c, 0, "key", "kept");
    ck_assert_int_eq(truncate(path, 0), 0);
    a = client_put(client, "other", "may fail", 0, nullptr);
    ck_assert_int_eq(cluster_wait_exit(c, 0), 1);
    ck_assert(cluster_log_has(c, 0, "cannot access state.db-shm"));
    cluster_start(c, 0);
    (void)cluster_leader(c);
    step_assert_value(c, 0, "key", 0, "kept");
    answer_release(&a);
    client_free(client);
    cluster_free(c);
    free(path);
}

TEST(read_only_mount_is_not_reported_as_a_full_disk)
{
    char disk[] = "/tmp/pawl-e2e-disk-XXXXXX";
    struct cluster *c;

    disk_enter_namespace();
    ck_assert_ptr_nonnull(mkdtemp(disk));
    disk_mount(disk, "200m");
    c = up(1, disk);
    cluster_kill(c, 0);
    ck_assert_int_eq(
        mount(nullptr, disk, nullptr, MS_REMOUNT | MS_RDONLY, nullptr), 0);
    assert_rejects(c, (const char *[]){nullptr}, "Read-only file system");
    ck_assert(!cluster_log_has(c, 0, "disk space"));
    ck_assert_int_eq(mount(nullptr, disk, nullptr, MS_REMOUNT, nullptr), 0);
    cluster_free(c);
    disk_unmount(disk);
}

TEST(F7_file_that_sqlite_cannot_create_is_logged_with_the_cause)
{
    char disk[] = "/tmp/pawl-e2e-disk-XXXXXX", text[256];
    struct statvfs fs;
    struct cluster *c;

    disk_enter_namespace();
    ck_assert_ptr_nonnull(mkdtemp(disk));
    disk_mount(disk, "200m");
    c = up(1, disk);
    step_put(c, 0, "key", "kept");
    cluster_kill(c, 0);
    snprintf(text, sizeof(text), "%s/state.db-shm", cluster_member_dir(c, 0));
    ck_assert_int_eq(unlink(text), 0);
    ck_assert_int_eq(statvfs(disk, &fs), 0);
    snprintf(text, sizeof(text), "nr_inodes=%d",
             (int)(fs.f_files - fs.f_ffree));
    ck_assert_int_eq(mount(nullptr, disk, nullptr, MS_REMOUNT, text), 0);
    assert_rejects(c, (const char *[]){nullptr}, "state.db-shm: No space left");
    ck_assert_int_eq(mount(nullptr, disk, nullptr, MS_REMOUNT, "nr_inodes=99"),
                     0);
    cluster_start(c, 0);
    (void)cluster_leader(c);
    step_assert_value(c, 0, "key", 0, "kept");
    cluster_free(c);
    disk_unmount(disk);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
