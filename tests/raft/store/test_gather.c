/*
 * test_gather.c - a file with gathered writes behaves like any other. Crashes
 * and full disks: tests/sim/disk/test_store.c.
 */
#include "raft/store/gather.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "tests/suite.h"

#define FILE_BYTES_MAX (1 << 20)
#define WRITE_BYTES_MAX 65536

/* A temporary one. */
static sqlite3_file *open_file(void)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find(NULL);
    sqlite3_file *file = raft_mem_alloc(1, (size_t)vfs->szOsFile);
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE |
                SQLITE_OPEN_DELETEONCLOSE | SQLITE_OPEN_TEMP_JOURNAL;

    ck_assert_int_eq(vfs->xOpen(vfs, NULL, file, flags, NULL), SQLITE_OK);
    return file;
}

START_TEST(each_call_sees_all_earlier_writes)
{
    static uint8_t expected[FILE_BYTES_MAX], got[FILE_BYTES_MAX];
    sqlite3_file *f = open_file();
    sqlite3_int64 size = 0, at = 0, got_size;
    struct rng rng;

    rng_init(&rng, 1);
    store_gather_writes(f);
    for (int i = 0; i < 2000; i++) {
        int n = 1 + (int)rng_below(&rng, WRITE_BYTES_MAX);

        if (at + n > FILE_BYTES_MAX || rng_below(&rng, 4) == 0) {
            at = (sqlite3_int64)rng_below(&rng, (uint64_t)size / 2 + 1);
        }
        memset(expected + at, i, (size_t)n);
        ck_assert_int_eq(f->pMethods->xWrite(f, expected + at, n, at), 0);
        at += n;
        size = at > size ? at : size;
        switch (rng_below(&rng, 12)) {
        case 0:
            ck_assert_int_eq(f->pMethods->xRead(f, got, (int)size, 0), 0);
            ck_assert(memcmp(got, expected, (size_t)size) == 0);
            break;
        case 1:
            ck_assert_int_eq(f->pMethods->xFileSize(f, &got_size), 0);
            ck_assert_int_eq(got_size, size);
            break;
        case 2:
            at = size = size / 2;
            ck_assert_int_eq(f->pMethods->xTruncate(f, size), 0);
            break;
        default:
            break;
        }
    }
    ck_assert_int_eq(f->pMethods->xClose(f), SQLITE_OK);
    raft_mem_free(f);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("gather");
    TCase *tc = tcase_create("all");

    tcase_add_test(tc, each_call_sees_all_earlier_writes);
    suite_add_tcase(suite, tc);
    return suite_main(suite);
}
