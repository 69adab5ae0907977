/*
 * test_full_disk.c - full disks (F7): members accept requests that free space,
 * and recover by themselves when there is space.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/base/bytes.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/disk.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/statefile.h"
#include "tests/e2e/lib/steps.h"

#define NO_SPACE "etcdserver: mvcc: database space exceeded"
#define DISK "160m"
#define VALUE_BYTES 20000

/* Three members, each with a disk of its own. */
struct fixture {
    char *parent;
    struct cluster *c;
    unsigned n; /* values acknowledged */
};

static void fixture_init_with(struct fixture *f, bool quotas)
{
    *f = (struct fixture){.parent = mem_strdup("/tmp/pawl-e2e-disk-XXXXXX")};
    disk_enter_namespace();
    ck_assert_ptr_nonnull(mkdtemp(f->parent));
    f->c = cluster_new(&(struct cluster_config){.n = 3,
                                                .heartbeat_ms = "30",
                                                .election_ms = "300",
                                                .data_parent = f->parent,
                                                .quotas = quotas});
    for (size_t i = 0; i < 3; i++) {
        disk_mount(cluster_data_dir(f->c, i), DISK);
        cluster_start(f->c, i);
    }
    cluster_settle(f->c);
}

static void fixture_init(struct fixture *f)
{
    fixture_init_with(f, false);
}

static void fixture_release(struct fixture *f)
{
    char *dirs[3];

    for (size_t i = 0; i < 3; i++) {
        dirs[i] = mem_strdup(cluster_data_dir(f->c, i));
    }
    cluster_free(f->c);
    for (size_t i = 0; i < 3; i++) {
        disk_unmount(dirs[i]);
        free(dirs[i]);
    }
    ck_assert_int_eq(rmdir(f->parent), 0);
    free(f->parent);
}

static const char *dir_of(struct fixture *f, size_t i)
{
    return cluster_data_dir(f->c, i);
}

static bool has_reserve(struct fixture *f, size_t i)
{
    char *path = mem_printf("%s/reserve", cluster_member_dir(f->c, i));
    struct stat st;
    bool has = stat(path, &st) == 0 && st.st_size > 0;

    free(path);
    return has;
}

/* ---- clients ------------------------------------------------------------- */

static void key_of(unsigned n, char key[32])
{
    snprintf(key, 32, "key/%06u", n);
}

/* Put the next value through member i. Returns the gRPC code. */
static enum grpc_code put_next(struct fixture *f, size_t i)
{
    static char value[VALUE_BYTES];
    struct client *client = client_new(cluster_address(f->c, i));
    enum grpc_code code;
    struct answer a;
    char key[32];

    key_of(f->n, key);
    memset(value, 'v', sizeof(value) - 1);
    a = client_put(client, key, value, 0, nullptr);
    code = a.code;
    ck_assert_msg(code != GRPC_RESOURCE_EXHAUSTED ||
                      strcmp(a.text, NO_SPACE) == 0,
                  "%s", a.text);
    f->n += code == GRPC_OK;
    answer_release(&a);
    client_free(client);
    return code;
}

/* Put values until a put returns the wanted code, or until the timeout. */
static void put_until(struct fixture *f, size_t i, enum grpc_code wanted)
{
    uint64_t end_ms = clock_ms() + WAIT_TIMEOUT_MS;
    enum grpc_code code = put_next(f, i);

    while (code != wanted) {
        ck_assert_msg(clock_ms() < end_ms, "code %d", (int)code);
        short_sleep();
        code = put_next(f, i);
    }
}

static bool holds(struct client *client, const char *key, bool serializable)
{
    struct answer a = client_get(client, key, 0, serializable);
    bool found;

    ck_assert_msg(a.code == GRPC_OK, "%s: %s", key, a.text);
    found = a.range->n_kvs == 1;
    answer_release(&a);
    return found;
}

/* Member i must have all acknowledged values from number `first` on. */
static void assert_all_there(struct fixture *f, size_t i, unsigned first)
{
    struct client *client = step_connect(f->c, i);
    char key[32];

    for (unsigned n = first; n < f->n; n++) {
        key_of(n, key);
        ck_assert_msg(holds(client, key, false),
                      "%s was acknowledged and is lost", key);
    }
    client_free(client);
}

static void delete_one(struct fixture *f, size_t i, unsigned n)
{
    struct client *client = client_new(cluster_address(f->c, i));
    struct answer a;
    char key[32];

    key_of(n, key);
    a = client_delete(client, key, nullptr);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    ck_assert_int_eq(a.deleted->deleted, 1);
    answer_release(&a);
    ck_assert(!holds(client, key, false));
    client_free(client);
}

static bool says_no_space(struct fixture *f, size_t i)
{
    struct client *client = client_new(cluster_address(f->c, i));
    struct answer a = client_status(client);
    bool says = false;

    if (a.code == GRPC_OK) { /* it can grow until the disk is full */
        ck_assert_int_ge(a.status->dbsizequota, a.status->dbsize);
    }
    for (size_t k = 0; a.code == GRPC_OK && k < a.status->n_errors; k++) {
        says = says || strstr(a.status->errors[k], "alarm:NOSPACE") != nullptr;
    }
    answer_release(&a);
    client_free(client);
    return says;
}

static void wait_until_it_says(struct fixture *f, size_t i, bool no_space)
{
    uint64_t end_ms = clock_ms() + WAIT_TIMEOUT_MS;

    while (says_no_space(f, i) != no_space) {
        ck_assert_uint_lt(clock_ms(), end_ms);
        short_sleep();
    }
}

/* ---- tests --------------------------------------------------------------- */

TEST(F7_leader_with_a_full_disk_transfers_leadership)
{
    struct fixture f;
    size_t leader, other;
    uint64_t end_ms;

    fixture_init(&f);
    for (int k = 0; k < 20; k++) {
        put_until(&f, 0, GRPC_OK);
    }
    leader = cluster_leader(f.c);
    other = (leader + 1) % 3;
    disk_fill(dir_of(&f, leader), 0);
    wait_until_it_says(&f, leader, true);
    end_ms = clock_ms() + WAIT_TIMEOUT_MS;
    while (cluster_leader(f.c) == leader) {
        ck_assert_uint_lt(clock_ms(), end_ms);
        (void)put_next(&f, other); /* rejected, or taken by the next one */
        short_sleep();
    }
    ck_assert(cluster_log_has(f.c, leader, "transferring leadership to"));
    for (int k = 0; k < 50; k++) { /* also by way of the one that is full */
        put_until(&f, k % 2 ? leader : other, GRPC_OK);
    }
    ck_assert_uint_ne(cluster_leader(f.c), leader);
    ck_assert_int_ne(cluster_pid(f.c, leader), 0);
    assert_all_there(&f, leader, 0);
    disk_clear(dir_of(&f, leader));
    wait_until_it_says(&f, leader, false);
    /* The log thread writes the line after it has changed the status. */
    step_wait_for_log(f.c, leader, "disk space is available again");
    ck_assert(has_reserve(&f, leader));
    cluster_settle(f.c);
    fixture_release(&f);
}

static struct answer grant(struct fixture *f, int64_t id)
{
    struct client *client = client_new(cluster_address(f->c, 0));
    struct answer a = client_lease_grant(client, id, 600);

    client_free(client);
    return a;
}

static void assert_revokes(struct fixture *f, int64_t id)
{
    struct client *client = client_new(cluster_address(f->c, 0));

    step_succeeds(client_lease_revoke(client, id));
    client_free(client);
}

static void assert_grows_nowhere(struct fixture *f)
{
    struct client *client = client_new(cluster_address(f->c, 1));
    const struct lock_request lock = {
        .name = "lock", .lease = 78, .try_only = true};
    struct answer a = grant(f, 78);

    ck_assert_int_eq(a.code, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_str_eq(a.text, NO_SPACE);
    answer_release(&a);
    a = client_acquire(client, &lock);
    ck_assert_int_eq(a.code, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_str_eq(a.text, NO_SPACE);
    answer_release(&a);
    client_free(client);
    for (size_t i = 0; i < 3; i++) {
        ck_assert_int_eq(put_next(f, i), GRPC_RESOURCE_EXHAUSTED);
    }
}

static void fill_all(struct fixture *f)
{
    for (size_t i = 0; i < 3; i++) {
        disk_fill(dir_of(f, i), 0);
    }
    for (size_t i = 0; i < 3; i++) {
        wait_until_it_says(f, i, true);
    }
    put_until(f, 0, GRPC_RESOURCE_EXHAUSTED); /* the leader knows of it */
}

TEST(F7_full_disks_reject_growing_writes_and_recover)
{
    unsigned deleted = 0;
    struct answer a;
    struct fixture f;

    fixture_init(&f);
    for (int k = 0; k < 200; k++) {
        put_until(&f, 0, GRPC_OK);
    }
    a = grant(&f, 77);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
    fill_all(&f);
    assert_grows_nowhere(&f);
    for (size_t i = 0; i < 3; i++) {
        assert_all_there(&f, i, deleted);
        delete_one(&f, i, deleted++);
    }
    assert_revokes(&f, 77);
    for (; deleted < 100; deleted++) {
        delete_one(&f, deleted % 3, deleted);
    }
    cluster_settle(f.c);
    for (size_t i = 0; i < 3; i++) {
        disk_clear(dir_of(&f, i));
    }
    for (size_t i = 0; i < 3; i++) {
        wait_until_it_says(&f, i, false);
        ck_assert(has_reserve(&f, i));
    }
    put_until(&f, 0, GRPC_OK);
    cluster_settle(f.c);
    for (size_t i = 0; i < 3; i++) {
        assert_all_there(&f, i, deleted);
    }
    fixture_release(&f);
}

/*
 * No ballast: the members' own writes fill the disks. Then they are killed. The
 * second time the disks look large and empty, and a quota is what is exceeded.
 */
TEST(F7_disks_filled_by_writes_keep_acknowledged_data, .runs = 2)
{
    struct fixture f;

    fixture_init_with(&f, _i == 1);
    while (put_next(&f, 0) == GRPC_OK) {
        ck_assert_uint_lt(f.n, 100000);
    }
    put_until(&f, 0, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_uint_gt(f.n, 500);
    delete_one(&f, 1, 0);
    for (size_t i = 0; i < 3; i++) {
        cluster_kill(f.c, i);
    }
    for (size_t i = 0; i < 3; i++) {
        cluster_start(f.c, i);
    }
    cluster_settle(f.c);
    assert_all_there(&f, 1, 1);
    delete_one(&f, 2, 1);
    put_until(&f, 0, GRPC_RESOURCE_EXHAUSTED);
    for (size_t i = 0; i < 3; i++) {
        disk_resize(dir_of(&f, i), "400m");
    }
    put_until(&f, 0, GRPC_OK);
    cluster_settle(f.c);
    assert_all_there(&f, 0, 2);
    printf("disks of %s took %u values of %d bytes\n", DISK, f.n, VALUE_BYTES);
    fixture_release(&f);
}

/*
 * Two of three disks are full. The third member could append, but nothing would
 * commit.
 */
TEST(F7_quorum_of_full_disks_rejects_writes)
{
    struct fixture f;
    size_t leader;

    fixture_init(&f);
    put_until(&f, 0, GRPC_OK);
    leader = cluster_leader(f.c);
    disk_fill(dir_of(&f, (leader + 1) % 3), 0);
    disk_fill(dir_of(&f, (leader + 2) % 3), 0);
    put_until(&f, leader, GRPC_RESOURCE_EXHAUSTED);
    delete_one(&f, 0, 0);
    disk_clear(dir_of(&f, (leader + 1) % 3));
    put_until(&f, leader, GRPC_OK);
    assert_all_there(&f, leader, 1);
    disk_clear(dir_of(&f, (leader + 2) % 3));
    fixture_release(&f);
}

/* The file grows until there is no space left, also not for a reserve. */
static void grow_without_end(struct fixture *f, size_t i, const char *name)
{
    char *path = mem_printf("%s/%s", cluster_member_dir(f->c, i), name);
    char *reserve = mem_printf("%s/reserve", cluster_member_dir(f->c, i));
    static char bytes[4096];
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(truncate(reserve, 0), 0);
    while (write(fd, bytes, sizeof(bytes)) > 0) {
    }
    ck_assert_int_eq(errno, ENOSPC);
    close(fd);
    free(reserve);
    free(path);
}

static void wait_for_reserve(struct fixture *f, size_t i)
{
    uint64_t end_ms = clock_ms() + WAIT_TIMEOUT_MS;

    while (!has_reserve(f, i)) {
        ck_assert_uint_lt(clock_ms(), end_ms);
        short_sleep();
    }
}

/* The process died when a snapshot filled the disk. */
TEST(F7_start_on_a_full_disk_deletes_partial_snapshots, .runs = 2)
{
    static const char *const left[] = {"snapshot/outgoing.db",
                                       "snapshot/incoming.db"};
    struct fixture f;

    fixture_init(&f);
    put_until(&f, 0, GRPC_OK);
    cluster_settle(f.c);
    cluster_kill(f.c, 1);
    grow_without_end(&f, 1, left[_i]);
    cluster_start(f.c, 1);
    cluster_settle(f.c);
    wait_for_reserve(&f, 1);
    assert_all_there(&f, 1, 0);
    fixture_release(&f);
}

/* Delete the first n keys, and compact. */
static void free_pages(struct fixture *f, unsigned n)
{
    Etcdserverpb__DeleteRangeRequest del =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__CompactionRequest compact =
        ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    char end[32];
    struct answer a;

    key_of(n, end);
    del.key = bytes_of(slice_of_text("key/"));
    del.range_end = bytes_of(slice_of_text(end));
    a = cluster_ask(f->c, 0, "/etcdserverpb.KV/DeleteRange", &del.base,
                    &etcdserverpb__delete_range_response__descriptor);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    compact.revision = a.deleted->header->revision;
    compact.physical = true;
    answer_release(&a);
    a = cluster_ask(f->c, 0, "/etcdserverpb.KV/Compact", &compact.base,
                    &etcdserverpb__compaction_response__descriptor);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
}

/* state.db has 40 MB, of which 22 MB are in use. A copy must leave 40 MiB. */
TEST(F7_free_pages_are_returned_to_free_space_for_a_snapshot)
{
    struct fixture f;

    fixture_init(&f);
    cluster_kill(f.c, 2);
    while (f.n < 2000) {
        put_until(&f, 0, GRPC_OK);
    }
    free_pages(&f, 900);
    disk_fill(dir_of(&f, 0), 64 << 20);
    disk_fill(dir_of(&f, 1), 64 << 20);
    cluster_start(f.c, 2);
    cluster_settle(f.c);
    assert_all_there(&f, 2, f.n - 1);
    fixture_release(&f);
}

TEST(F7_kept_corrupt_file_is_removed_to_free_space_for_a_snapshot)
{
    struct fixture f;
    char *state;

    fixture_init(&f);
    while (f.n < 1500) {
        put_until(&f, 0, GRPC_OK);
    }
    cluster_settle(f.c);
    cluster_stop(f.c, 2);
    state = mem_printf("%s/state.db", cluster_member_dir(f.c, 2));
    statefile_edit(state, "DELETE FROM revisions WHERE mod_revision = 9");
    disk_fill(dir_of(&f, 2), 60 << 20);
    cluster_start(f.c, 2);
    cluster_settle(f.c);
    ck_assert(cluster_log_has(f.c, 2, "state.db.corrupt-1 to free space"));
    assert_all_there(&f, 2, f.n - 1);
    free(state);
    fixture_release(&f);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
