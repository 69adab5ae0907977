/*
 * test_diskread.c - which bytes a start asks the kernel to read ahead.
 */
#include "server/base/diskread.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "tests/suite.h"

static off_t advised;

int posix_fadvise(int fd, off_t offset, off_t len, int advise)
{
    ck_assert(fd >= 0 && offset == advised && advise == POSIX_FADV_WILLNEED);
    advised += len;
    return 0;
}

TEST(prefetch_ends_with_the_file_or_at_the_limit, .runs = 2)
{
    char *path = mem_printf("%s/file", suite_directory());

    diskread_prefetch(path, 1 << 20); /* a missing file is not an error */
    ck_assert_int_eq(close(creat(path, 0600)), 0);
    ck_assert_int_eq(truncate(path, 2 << 20), 0);
    diskread_prefetch(path, _i == 0 ? 1 << 20 : 3 << 20);
    ck_assert_int_eq(advised, _i == 0 ? 1 << 20 : 2 << 20);
    free(path);
}

int main(void)
{
    return suite_run(NULL, NULL);
}
