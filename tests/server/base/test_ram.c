/*
 * test_ram.c - the limits of cgroups, in a directory that imitates /proc and
 * /sys.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "server/base/ram.h"
#include "tests/suite.h"

#define MIB ((uint64_t)1 << 20)

static void write_file(const char *name, const char *text)
{
    char *path = mem_printf("%s/%s", suite_directory(), name);
    FILE *file;

    for (char *slash = path; (slash = strchr(slash + 1, '/')) != nullptr;) {
        *slash = '\0';
        (void)mkdir(path, 0700); /* it may exist */
        *slash = '/';
    }
    file = fopen(path, "w");
    ck_assert_ptr_nonnull(file);
    fputs(text, file);
    ck_assert_int_eq(fclose(file), 0);
    free(path);
}

/* In each row, `lowest` has the limit that counts. */
static const struct {
    const char *cgroup, *lowest, *other, *other_text;
} groups[] = {
    {"0::/a/b\n", "a/b/memory.max", "a/memory.max", "9000000\n"},
    {"0::/a/b\n", "a/memory.max", "a/b/memory.max", "max\n"},
    {"0::/\n", "memory.high", "memory.max", "9000000\n"},
    {"5:cpu:/c\n4:memory:/a/b\n0::/\n", "memory/a/memory.limit_in_bytes",
     "memory/c/memory.limit_in_bytes", "1\n"},
    /* A container whose own group is mounted as the top one. */
    {"nonsense\n4:memory:/docker/1\n", "memory/memory.limit_in_bytes",
     "memory.max", "1\n"},
};

TEST(lowest_limit_of_a_cgroup_and_its_parents_applies,
     .runs = ARRAY_LENGTH(groups))
{
    char *lowest = mem_printf("sys/fs/cgroup/%s", groups[_i].lowest);
    char *other = mem_printf("sys/fs/cgroup/%s", groups[_i].other);

    ck_assert_uint_gt(ram_bytes(suite_directory()), 64 * MIB); /* the machine */
    write_file("proc/self/cgroup", groups[_i].cgroup);
    write_file(lowest, "5000000\n");
    write_file(other, groups[_i].other_text);
    ck_assert_uint_eq(ram_bytes(suite_directory()), 5000000);
    free(lowest);
    free(other);
}

/* From the smallest container that the documentation names to 64 GiB. */
TEST(all_bounds_together_fit_into_the_memory, .runs = 10)
{
    uint64_t ram = 128 * MIB << _i;
    struct ram_plan p = ram_plan(ram, 0, 0, 0);

    ck_assert_uint_le(p.total, ram);
    ck_assert_uint_ge(p.total, ram - 1); /* the data gets all that is left */
    ck_assert_uint_le(p.log_retained, p.data);
    ck_assert_uint_gt(p.peer_queue, p.inflight + 2 * MIB); /* an entry more */
}

TEST(flags_change_the_default_quota_and_the_total)
{
    struct ram_plan usual = ram_plan(8192 * MIB, 0, 0, 0);

    ck_assert_uint_eq(usual.clients, 1024 * MIB);
    ck_assert_uint_eq(usual.data, 2878 * MIB);
    ck_assert_uint_eq(ram_plan(8192 * MIB, 2048 * MIB, 0, 0).data, 2366 * MIB);
    ck_assert_uint_eq(ram_plan(8192 * MIB, 0, 3000 * MIB, 0).total, 8436 * MIB);
    ck_assert_uint_eq(ram_plan(512 * MIB, 1024 * MIB, 0, 0).data, 32 * MIB);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
