/*
 * test_metadata.c - the two records of the file "metadata".
 */
#include <stdio.h>
#include <string.h>

#include "proto/base/base.h"
#include "server/base/files.h"
#include "server/log/metadata.h"
#include "tests/suite.h"

#define FILE_BYTES 8192

/* The terms and votes of one member, in order. */
static const struct metadata history[] = {
    {7, 1, 0, 0}, {7, 1, 2, 0}, {7, 1, 2, 3}, {7, 1, 3, 1}, {7, 1, 300, 0},
};

static char path[300];

static void setup(void)
{
    snprintf(path, sizeof(path), "%s/" METADATA_FILE, suite_directory());
}

static void expect(enum smallfile_status st, const struct metadata *m)
{
    struct metadata found;

    ck_assert_int_eq(metadata_read(suite_directory(), &found), st);
    ck_assert_mem_eq(&found, m, sizeof(found));
}

/* bytes gets the whole file after the write. */
static void store(const struct metadata *m, char *bytes)
{
    size_t size;

    ck_assert_int_eq(metadata_write(suite_directory(), m), 0);
    expect(SMALLFILE_OK, m);
    ck_assert_int_eq(files_read(path, bytes, FILE_BYTES, &size), 0);
    ck_assert_uint_eq(size, FILE_BYTES);
}

TEST(A2_write_that_is_torn_at_any_byte_leaves_the_previous_record, .first = 1,
     .runs = ARRAY_LENGTH(history) - 1)
{
    char before[FILE_BYTES] = {}, after[FILE_BYTES];

    for (int i = 0; i < _i; i++) {
        store(&history[i], before);
    }
    store(&history[_i], after);
    for (size_t at = 0; at < FILE_BYTES; at++) {
        struct metadata found;

        if (before[at] == after[at]) {
            continue;
        }
        ck_assert_int_eq(files_overwrite(path, 0, before, FILE_BYTES), 0);
        (void)metadata_read(suite_directory(), &found);
        ck_assert_mem_eq(&found, &history[_i - 1], sizeof(found));
        before[at] = after[at];
    }
    expect(SMALLFILE_CORRUPT, &history[_i - 1]);
    store(&history[_i], after);
}

TEST(equal_record_does_not_overwrite_the_previous_one)
{
    char before[FILE_BYTES], after[FILE_BYTES];

    store(&history[0], before);
    store(&history[1], before);
    store(&history[1], after);
    ck_assert_mem_eq(before, after, FILE_BYTES);
}

/* A forced cluster, for example, has a new id. */
TEST(record_that_does_not_continue_the_file_replaces_both_records)
{
    static const struct metadata records[] = {
        {7, 1, 5, 1}, {8, 1, 5, 1}, {8, 2, 5, 1}, {8, 2, 4, 0}};
    char bytes[FILE_BYTES];

    for (size_t i = 0; i < ARRAY_LENGTH(records); i++) {
        store(&records[i], bytes);
        ck_assert_mem_eq(bytes, bytes + FILE_BYTES / 2, FILE_BYTES / 2);
    }
}

int main(void)
{
    return suite_run(setup, nullptr);
}
