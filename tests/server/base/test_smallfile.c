/*
 * test_smallfile.c - small files: replaced as a whole, corruption is detected.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/smallfile.h"
#include "tests/suite.h"

static char *path_of(const char *name)
{
    return mem_printf("%s/%s", suite_directory(), name);
}

TEST(D4_small_file_is_read_as_written_and_replaced_as_a_whole)
{
    const uint64_t first[] = {1, 0, UINT64_MAX}, second[] = {2, 3, 4};
    uint64_t got[3];
    char *path = path_of("numbers"), *half = path_of("numbers.new");
    int fd;

    ck_assert_int_eq(smallfile_read(path, "kind", got, 3), SMALLFILE_NONE);
    ck_assert_int_eq(smallfile_write(path, "kind", first, 3), 0);
    ck_assert_int_eq(smallfile_read(path, "kind", got, 3), SMALLFILE_OK);
    ck_assert_mem_eq(got, first, sizeof(got));
    fd = open(half, O_WRONLY | O_CREAT, 0600); /* interrupted while writing */
    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(write(fd, "kind 7", 6), 6);
    close(fd);
    ck_assert_int_eq(smallfile_read(path, "kind", got, 3), SMALLFILE_OK);
    ck_assert_mem_eq(got, first, sizeof(got));
    ck_assert_int_eq(smallfile_write(path, "kind", second, 3), 0);
    ck_assert_int_eq(smallfile_read(path, "kind", got, 3), SMALLFILE_OK);
    ck_assert_mem_eq(got, second, sizeof(got));
    ck_assert_int_eq(unlink(path), 0);
    ck_assert_int_eq(smallfile_read(path, "kind", got, 3), SMALLFILE_NONE);
    free(path);
    free(half);
}

TEST(D4_small_file_that_cannot_be_written_stays_as_it_was)
{
    const uint64_t first[] = {1, 2, 3}, second[] = {4, 5, 6};
    struct rlimit limit, eight;
    uint64_t got[3];
    char *path = path_of("numbers");

    ck_assert_int_eq(smallfile_write(path, "kind", first, 3), 0);
    ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &limit), 0);
    eight = (struct rlimit){.rlim_cur = 8, .rlim_max = limit.rlim_max};
    signal(SIGXFSZ, SIG_IGN); /* an error instead */
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &eight), 0);
    ck_assert_int_eq(smallfile_write(path, "kind", second, 3), EFBIG);
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &limit), 0);
    ck_assert_int_eq(smallfile_read(path, "kind", got, 3), SMALLFILE_OK);
    ck_assert_mem_eq(got, first, sizeof(got));
    free(path);
}

TEST(F2_small_file_that_is_truncated_or_has_a_flipped_bit_is_corrupt)
{
    const uint64_t numbers[] = {0x1234, 42};
    uint64_t got[2];
    char *path = path_of("numbers"), bytes[256];
    ssize_t size;
    int fd;

    ck_assert_int_eq(smallfile_write(path, "kind", numbers, 2), 0);
    fd = open(path, O_RDWR);
    size = read(fd, bytes, sizeof(bytes));
    ck_assert_int_gt(size, 20);
    for (ssize_t i = 0; i < 8 * size; i++) {
        char flipped = (char)(bytes[i / 8] ^ (1 << (i % 8)));

        ck_assert_int_eq(pwrite(fd, &flipped, 1, i / 8), 1);
        ck_assert_int_eq(smallfile_read(path, "kind", got, 2),
                         SMALLFILE_CORRUPT);
        ck_assert_int_eq(pwrite(fd, &bytes[i / 8], 1, i / 8), 1);
    }
    ck_assert_int_eq(smallfile_read(path, "kind", got, 2), SMALLFILE_OK);
    ck_assert_int_eq(smallfile_read(path, "other", got, 2), SMALLFILE_CORRUPT);
    ck_assert_int_eq(smallfile_read(path, "kind", got, 1), SMALLFILE_CORRUPT);
    for (ssize_t n = size - 1; n >= 0; n--) {
        ck_assert_int_eq(ftruncate(fd, n), 0);
        ck_assert_int_eq(smallfile_read(path, "kind", got, 2),
                         SMALLFILE_CORRUPT);
    }
    close(fd);
    free(path);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
