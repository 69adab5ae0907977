/*
 * test_readahead.c - which bytes are read ahead, and that nothing waits for it.
 */
#include "server/daemon/readahead.h"

#include <fcntl.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "tests/suite.h"

#define MIB (1 << 20)

static struct event_base *base;
static char *path;
static _Atomic off64_t read_to;
static atomic_bool disk_hangs, is_closed;

static ssize_t counted_pread(int fd, void *bytes, size_t size, off64_t offset)
{
    ssize_t n;

    while (disk_hangs) {
        (void)poll(nullptr, 0, 1);
    }
    n = pread(fd, bytes, size, offset);
    ASSERT(offset <= read_to); /* no byte is skipped */
    read_to = offset + n;
    return n;
}

static int noted_close(int fd)
{
    is_closed = true;
    return close(fd);
}

static void setup(void)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find("unix");

    base = event_base_new();
    path = mem_printf("%s/state.db", suite_directory());
    ck_assert_int_eq(close(creat(path, 0600)), 0);
    ck_assert_int_eq(truncate(path, 2 * MIB), 0);
    vfs->xSetSystemCall(vfs, "pread", (sqlite3_syscall_ptr)counted_pread);
    vfs->xSetSystemCall(vfs, "pread64", (sqlite3_syscall_ptr)counted_pread);
    vfs->xSetSystemCall(vfs, "close", (sqlite3_syscall_ptr)noted_close);
}

static void teardown(void)
{
    event_base_free(base);
    free(path);
}

/* An open file would keep its space after a snapshot has replaced it. */
TEST(file_is_read_in_the_background_up_to_its_end_or_the_limit_and_closed,
     .runs = 2)
{
    struct readahead *r;

    disk_hangs = true;
    r = readahead_new(base, path, _i == 0 ? MIB : 3 * MIB);
    disk_hangs = false;
    wait_until(is_closed, (void)poll(nullptr, 0, 1));
    ck_assert_int_eq(read_to, _i == 0 ? MIB : 2 * MIB);
    readahead_free(r);
}

TEST(missing_file_is_not_an_error)
{
    ck_assert_int_eq(unlink(path), 0);
    readahead_free(readahead_new(base, path, MIB));
    ck_assert_int_ne(access(path, F_OK), 0);
}

int main(void)
{
    return suite_run(setup, teardown);
}
