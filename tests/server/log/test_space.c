/*
 * test_space.c - the reserve of a disk. A disk that is really full:
 * tests/e2e/data/test_full_disk.c.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/logger.h"
#include "server/log/space.h"
#include "tests/suite.h"

#define MIB ((uint64_t)1 << 20)

/* ---- the disk ------------------------------------------------------------ */

/* A file system as statvfs() reports it, and what is left of a quota on it. */
static struct {
    uint64_t all, free;
    uint64_t quota; /* of that, for the reserve; 0: there is none */
    uint64_t freed_by_sync;
    bool fails_once; /* the next allocation finds no space */
} disk;

static void setup(void)
{
    disk.all = disk.free = 1000 * MIB;
    disk.quota = disk.freed_by_sync = 0;
}

/* The parameters' names in libc's headers are reserved to it. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

int statvfs(const char *path, struct statvfs *out)
{
    (void)path;
    *out = (struct statvfs){.f_frsize = 4096,
                            .f_blocks = disk.all / 4096,
                            .f_bavail = disk.free / 4096};
    return 0;
}

int posix_fallocate(int fd, off_t at, off_t size)
{
    if (disk.fails_once) {
        disk.fails_once = false;
        return ENOSPC;
    }
    if (disk.quota > 0 && (uint64_t)(at + size) > disk.quota) {
        return EDQUOT;
    }
    return syscall(SYS_fallocate, fd, 0, at, size) == 0 ? 0 : errno;
}

/* A sync of the real file system could take long. */
int syncfs(int fd)
{
    (void)fd;
    disk.free += disk.freed_by_sync;
    return 0;
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

/* ---- the reserve --------------------------------------------------------- */

/* The space that the reserve file takes, or -1 if it does not exist. */
static long reserve(void)
{
    char *path = mem_printf("%s/reserve", suite_directory());
    struct stat st;
    long size = stat(path, &st) == 0 ? (long)st.st_blocks * 512 : -1;

    free(path);
    return size;
}

TEST(F7_each_write_that_found_no_space_is_retried)
{
    struct space *s = space_new(suite_directory(), MIB);

    ck_assert_int_eq(reserve(), MIB);
    ck_assert(!space_is_low(s));
    ck_assert_uint_eq(space_free_bytes(s), 1000 * MIB);
    ck_assert(space_release_reserve(s, "trying"));
    ck_assert_int_eq(reserve(), 0);
    ck_assert(space_is_low(s));
    /* A write of another thread may have failed before the release. */
    ck_assert(space_release_reserve(s, "trying"));
    space_check(s); /* this disk has space for it again */
    ck_assert_int_eq(reserve(), MIB);
    ck_assert(!space_is_low(s));
    ck_assert(space_release_reserve(s, "trying"));
    space_free(s);
}

TEST(F7_reserve_is_not_held_if_only_its_last_piece_fits)
{
    struct space *s;

    disk.fails_once = true;
    s = space_new(suite_directory(), 5 * MIB);
    ck_assert(space_is_low(s) || reserve() == 5 * MIB);
    space_free(s);
}

static bool has_blamed_a_snapshot;

static void on_line(enum log_level level, const char *text)
{
    (void)level;
    has_blamed_a_snapshot |=
        strstr(text, "only 0 MiB: a file system snapshot") != nullptr;
}

TEST(F7_release_is_an_error_only_if_it_frees_nothing, .runs = 2)
{
    struct space *s = space_new(suite_directory(), MIB);

    logger_set_sink(&(struct log_sink){.write = on_line});
    has_blamed_a_snapshot = false;
    disk.free = 0;
    disk.freed_by_sync = _i == 0 ? 0 : MIB;
    ck_assert(space_release_reserve(s, "trying"));
    ck_assert(has_blamed_a_snapshot == (_i == 0));
    space_free(s);
}

TEST(reserve_outlives_the_process_and_follows_the_option)
{
    space_free(space_new(suite_directory(), 2 * MIB));
    ck_assert_int_eq(reserve(), 2 * MIB);
    space_free(space_new(suite_directory(), MIB));
    ck_assert_int_eq(reserve(), MIB);
    space_free(space_new(suite_directory(), 3 * MIB));
    ck_assert_int_eq(reserve(), 3 * MIB);
    space_free(space_new(suite_directory(), 0));
    ck_assert_int_eq(reserve(), 0);
}

TEST(space_is_never_low_without_a_reserve)
{
    struct space *s = space_new(suite_directory(), 0);

    ck_assert_int_eq(reserve(), -1);
    ck_assert(!space_release_reserve(s, "trying"));
    ck_assert(!space_is_low(s));
    space_check(s);
    space_free(s);
    ck_assert(!space_release_reserve(nullptr, "trying"));
    ck_assert(!space_is_low(nullptr));
    space_check(nullptr);
}

/* F7: an old reserve that is larger than the wanted size is still a reserve. */
TEST(F7_old_reserve_is_truncated_on_a_nearly_full_disk)
{
    struct space *s;

    space_free(space_new(suite_directory(), 4 * MIB));
    disk.free = MIB;
    s = space_new(suite_directory(), MIB);
    ck_assert_int_eq(reserve(), MIB);
    ck_assert(!space_is_low(s));
    ck_assert(space_release_reserve(s, "trying"));
    space_free(s);
}

/*
 * F7: an old reserve that is too small and cannot grow is released, because the
 * start needs space.
 */
TEST(F7_old_reserve_that_cannot_grow_is_released)
{
    struct space *s;

    space_free(space_new(suite_directory(), MIB));
    disk.free = MIB;
    s = space_new(suite_directory(), 4 * MIB);
    ck_assert_int_eq(reserve(), 0);
    ck_assert(space_is_low(s));
    space_free(s);
}

TEST(reserve_is_no_more_than_an_eighth_of_the_disk)
{
    struct space *s;

    disk.all = disk.free = MIB;
    s = space_new(suite_directory(), 32 * MIB);
    ck_assert_int_eq(reserve(), MIB / 8);
    ck_assert(!space_is_low(s));
    disk.free = MIB / 8 / 2 - 4096;
    space_check(s);
    ck_assert(space_is_low(s));
    ck_assert(space_release_reserve(s, "trying"));
    disk.free = MIB / 8 * 2;
    space_check(s);
    ck_assert_int_eq(reserve(), MIB / 8);
    ck_assert(!space_is_low(s));
    space_free(s);
}

TEST(F7_reserve_has_space_to_delete_all_keys)
{
    struct space *s = space_new(suite_directory(), MIB);

    space_expect(s, 10 * MIB, 0);
    space_check(s);
    ck_assert_int_ge(reserve(), 10 * MIB + 3 * MIB / 4);
    ck_assert(!space_is_low(s));
    disk.free = 2 * MIB;
    space_check(s);
    space_expect(s, 12 * MIB, 0);
    ck_assert(space_is_low(s));
    space_expect(s, 0, 0);
    space_check(s);
    ck_assert_int_eq(reserve(), MIB);
    ck_assert(!space_is_low(s));
    space_free(s);
}

TEST(F7_unwritten_changes_do_not_count_as_free_space)
{
    struct space *s;

    disk.free = 10 * MIB;
    s = space_new(suite_directory(), MIB);
    space_check(s);
    space_expect(s, 0, 9 * MIB);
    ck_assert(!space_is_low(s));
    space_expect(s, 0, 10 * MIB);
    ck_assert(space_is_low(s));
    space_free(s);
}

/* ---- quotas -------------------------------------------------------------- */

/* F7: with a quota, the free space of the file system is not available. */
TEST(F7_quota_that_is_used_up_is_found_at_the_start)
{
    struct space *s = space_new(suite_directory(), MIB);

    ck_assert(!space_is_low(s));
    space_free(s);
    disk.quota = MIB + MIB / 4;
    s = space_new(suite_directory(), MIB);
    ck_assert(space_is_low(s));
    ck_assert_int_eq(reserve(), 0);
    space_free(s);
}

TEST(F7_space_is_low_until_the_quota_has_space_for_twice_the_reserve)
{
    struct space *s = space_new(suite_directory(), MIB);

    ck_assert(space_release_reserve(s, "trying"));
    disk.quota = 2 * MIB - 4096;
    space_check(s);
    ck_assert(space_is_low(s));
    ck_assert_int_eq(reserve(), 0);
    disk.quota = 2 * MIB;
    space_check(s);
    ck_assert(!space_is_low(s));
    ck_assert_int_eq(reserve(), MIB);
    space_free(s);
}

/*
 * F7: an attempt to create the reserve briefly takes space that a concurrent
 * write needs.
 */
TEST(F7_write_that_fails_while_the_reserve_is_made_is_retried)
{
    struct space *s = space_new(suite_directory(), MIB);

    ck_assert(space_release_reserve(s, "trying"));
    disk.quota = MIB;
    space_check(s);
    ck_assert_int_eq(reserve(), 0);
    ck_assert(space_release_reserve(s, "trying"));
    space_free(s);
}

int main(void)
{
    return suite_run(setup, nullptr);
}
