/*
 * test_force.c - --force-new-cluster, interrupted at each operation of the
 * disk.
 */
#include <stdlib.h>

#include "server/backup/force.h"
#include "server/base/logger.h"
#include "server/join/bootstrap.h"
#include "tests/sim/disk/files.h"
#include "tests/suite.h"

#define CLUSTER 7
#define FLAGS_HASH 8
#define SELF 1

static char root[FILES_ROOT_SIZE];
static struct bootstrap_marker marker;
static const struct member voters[] = {
    {.id = SELF, .name = (char *)"m1", .peer_key = {1}},
    {.id = 2, .name = (char *)"m2", .peer_key = {2}}};

static bool succeeds(char *error)
{
    bool ok = error == nullptr;

    free(error);
    return ok;
}

/* The steps of server/daemon/start.c, without the flag. */
static bool load(struct datadir *d)
{
    const struct datadir_config config = {.level = LEVEL_MAX, .wal_pages = 16};

    datadir_release(d);
    return succeeds(force_new_cluster_finish(root, &marker)) &&
           datadir_scan(d, root, nullptr) == DATADIR_OK &&
           datadir_load(d, &config) == DATADIR_OK;
}

/* A member that has run once. */
static struct disk *make_member(void)
{
    struct disk *disk = disk_new(1, 4096);
    struct raft_store_options ids = {.cluster_id = CLUSTER, .member_id = SELF};
    struct raft_store_content log = {};
    struct bootstrap b = {};
    struct datadir d = {};
    char *path;

    files_mount(disk, "force", root);
    ids.path = path = mem_printf("%s/raft.db", root);
    (void)bootstrap_make(&b, voters, ARRAY_LENGTH(voters),
                         (struct cluster_identity){.flags_hash = FLAGS_HASH},
                         0);
    ck_assert(succeeds(bootstrap_create_log(ids, &log, &b)));
    ck_assert_msg(load(&d), "%s", d.error);
    datadir_release(&d);
    bootstrap_release(&b);
    raft_store_content_release(&log);
    free(path);
    files_unmount(disk);
    return disk;
}

/* A start with the flag, on a copy of the disk, up to its n-th operation. */
static struct disk *start(const struct disk *from, uint64_t n)
{
    struct disk *disk = disk_clone(from, n);
    struct datadir d = {};

    files_mount(disk, "force", root);
    disk_stop_at(disk, n);
    if (load(&d) && succeeds(force_prepare(&d, voters[0]))) {
        (void)load(&d); /* fails if it is interrupted */
    }
    datadir_release(&d);
    files_unmount(disk);
    return disk;
}

/* The member starts, with its old log or with the forced one. Frees disk. */
static bool is_forced(struct disk *disk)
{
    struct datadir d = {};
    const struct raft_entry *e;
    struct raft_configuration c;
    bool forced;

    files_mount(disk, "force", root);
    ck_assert_msg(load(&d), "%s", d.error);
    forced = d.cluster_id != CLUSTER;
    ck_assert_uint_eq(d.log.n_entries, forced ? 4 : 1);
    ck_assert_uint_eq(d.log.hard_state.commit, d.log.n_entries);
    ck_assert_int_eq(marker.step, forced ? BOOTSTRAP_FORCED : BOOTSTRAP_NONE);
    e = &d.log.entries[forced ? 1 : 0];
    ck_assert(raft_configuration_decode(&c, e->data, e->size));
    ck_assert_uint_eq(members_identity(&c).flags_hash, FLAGS_HASH);
    raft_configuration_release(&c);
    datadir_release(&d);
    files_unmount(disk);
    disk_free(disk);
    return forced;
}

TEST(force_that_has_ended_survives_a_power_failure)
{
    struct disk *member = make_member();
    struct disk *disk = start(member, UINT32_MAX);

    ck_assert(!disk_stopped(disk));
    disk_restart(disk, true);
    ck_assert(is_forced(disk));
    disk_free(member);
}

/* If _i is 1, the power fails too. */
TEST(J08_force_that_is_interrupted_anywhere_is_all_or_nothing, .runs = 2,
     .tags = "search")
{
    struct disk *member = make_member();
    bool was_stopped = true, forced = false;

    for (uint64_t n = 1; was_stopped; n++) {
        struct disk *disk = start(member, n);

        was_stopped = disk_stopped(disk);
        disk_restart(disk, _i == 1);
        forced = is_forced(disk);
    }
    ck_assert(forced);
    disk_free(member);
}

int main(void)
{
    logger_set_level(LOG_ERROR);
    return suite_run(nullptr, nullptr);
}
