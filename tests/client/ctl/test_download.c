/*
 * test_download.c - ctl_download(): the file is there if the stream was
 * whole, and only then.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <openssl/evp.h>

#include "client/ctl/base/download.h"
#include "tests/client/fake.h"
#include "tests/suite.h"

static struct fake one, two;
static struct pawl *p;
static char directory[64], path[80];

static fsblkcnt_t free_mib;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int fstatvfs(int fd, struct statvfs *out)
{
    (void)fd;
    *out = (struct statvfs){
        .f_frsize = 1 << 20, .f_blocks = 1000, .f_bavail = free_mib};
    return 0;
}

static void setup(void)
{
    char error[PAWL_ERROR_BYTES], list[80];
    struct pawl_options o = {.endpoints = list, .endpoints_in_order = true};

    free_mib = 1000;
    fake_start(&one);
    fake_start(&two);
    snprintf(list, sizeof(list), "%s,%s", one.address, two.address);
    p = pawl_open(&o, error);
    ck_assert_msg(p != nullptr, "%s", error);
    snprintf(directory, sizeof(directory), "%s/pawl-test-XXXXXX",
             getenv("TMPDIR") != nullptr ? getenv("TMPDIR") : "/tmp");
    ck_assert_ptr_nonnull(mkdtemp(directory));
    snprintf(path, sizeof(path), "%s/backup", directory);
}

static void teardown(void)
{
    pawl_close(p);
    fake_stop(&one);
    fake_stop(&two);
    (void)unlink(path);                    /* not every test makes it */
    ck_assert_int_eq(rmdir(directory), 0); /* nothing else was left */
}

/* Set the hash of the snapshot that the fake sends. */
static void set_hash(struct fake *f)
{
    ck_assert_int_eq(EVP_Digest(FAKE_SNAPSHOT_DATA, strlen(FAKE_SNAPSHOT_DATA),
                                f->snapshot_hash, nullptr, EVP_sha256(),
                                nullptr),
                     1);
}

static void assert_file(const char *data, size_t size)
{
    char bytes[256];
    FILE *f = fopen(path, "rb");

    ck_assert_ptr_nonnull(f);
    ck_assert_uint_eq(fread(bytes, 1, sizeof(bytes), f), size);
    ck_assert_mem_eq(bytes, data, strlen(data));
    ck_assert_int_eq(fclose(f), 0);
}

TEST(complete_stream_is_saved)
{
    set_hash(&one);
    ck_assert_int_eq(ctl_download(p, path, nullptr), PAWL_OK);
    assert_file(FAKE_SNAPSHOT_DATA, strlen(FAKE_SNAPSHOT_DATA) + 32);
}

TEST(incomplete_stream_keeps_the_old_file, .runs = 2)
{
    FILE *f = fopen(path, "wb");

    ck_assert_int_ge(fputs("old", f), 0);
    ck_assert_int_eq(fclose(f), 0);
    one.without_hash = _i == 0; /* else it is wrong */
    ck_assert_int_eq(ctl_download(p, path, nullptr), PAWL_INTERNAL);
    ck_assert_uint_eq(fake_calls(&two, FAKE_SNAPSHOT), 0);
    assert_file("old", 3);
}

TEST(backup_larger_than_the_free_space_is_rejected)
{
    set_hash(&one);
    one.snapshot_surplus = UINT64_C(1) << 60;
    ck_assert_int_eq(ctl_download(p, path, nullptr), PAWL_LIMIT_EXCEEDED);
    ck_assert_ptr_nonnull(strstr(pawl_error(p), "not enough disk space"));
    ck_assert_int_ne(access(path, F_OK), 0);
}

static void fill_disk(void *context, uint64_t received, uint64_t remaining)
{
    (void)context;
    (void)received;
    (void)remaining;
    free_mib = 10;
}

TEST(backup_ends_if_another_program_takes_its_space)
{
    const struct ctl_download_options o = {.progress = fill_disk};

    one.snapshot_zeros = 1 << 20;
    ck_assert_int_eq(ctl_download(p, path, &o), PAWL_LIMIT_EXCEEDED);
    ck_assert_int_ne(access(path, F_OK), 0);
}

TEST(next_endpoint_is_used_after_a_failure)
{
    set_hash(&two);
    fake_respond_with(&one, FAKE_SNAPSHOT, FAKE_FAIL, GRPC_UNAVAILABLE,
                      "not enough disk space");
    ck_assert_int_eq(ctl_download(p, path, nullptr), PAWL_OK);
    assert_file(FAKE_SNAPSHOT_DATA, strlen(FAKE_SNAPSHOT_DATA) + 32);
}

TEST(backup_is_retried_while_no_member_is_ready)
{
    set_hash(&one);
    fake_respond_with(&one, FAKE_SNAPSHOT, FAKE_FAIL, GRPC_UNAVAILABLE,
                      "etcdserver: no leader");
    fake_respond_with(&two, FAKE_SNAPSHOT, FAKE_FAIL, GRPC_UNAVAILABLE,
                      "etcdserver: no leader");
    pawl_set_call_timeout(p, 100000);
    ck_assert_int_eq(ctl_download(p, path, nullptr), PAWL_OK);
    assert_file(FAKE_SNAPSHOT_DATA, strlen(FAKE_SNAPSHOT_DATA) + 32);
}

TEST(no_file_is_created_if_all_endpoints_fail)
{
    fake_respond_with(&one, FAKE_SNAPSHOT, FAKE_FAIL, GRPC_UNAVAILABLE,
                      "not enough disk space");
    fake_respond_with(&two, FAKE_SNAPSHOT, FAKE_FAIL, GRPC_UNAVAILABLE,
                      "no quorum");
    ck_assert_int_eq(ctl_download(p, path, nullptr), PAWL_UNAVAILABLE);
    ck_assert_ptr_nonnull(strstr(pawl_error(p), "no quorum"));
    ck_assert_int_ne(access(path, F_OK), 0);
}

TEST(canceled_backup_leaves_no_file)
{
    struct ctl_download_options o = {.cancel_fd =
                                         &(int){eventfd(1, EFD_CLOEXEC)}};

    fake_respond_with(&one, FAKE_SNAPSHOT, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    fake_respond_with(&two, FAKE_SNAPSHOT, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    ck_assert_int_eq(ctl_download(p, path, &o), PAWL_TIMEOUT);
    ck_assert_int_ne(access(path, F_OK), 0);
    close(*o.cancel_fd);
}

/* Without the hash, the reader could take the corrupt data for a backup. */
TEST(backup_with_a_wrong_hash_is_still_written_to_a_pipe)
{
    char bytes[256];
    int reader;

    ck_assert_int_eq(mkfifo(path, 0600), 0);
    reader = open(path, O_RDONLY | O_NONBLOCK);
    ck_assert_int_eq(ctl_download(p, path, nullptr), PAWL_INTERNAL);
    ck_assert_int_eq(read(reader, bytes, sizeof(bytes)),
                     (ssize_t)strlen(FAKE_SNAPSHOT_DATA) + 32);
    close(reader);
}

TEST(file_that_cannot_be_created_is_reported)
{
    ck_assert_int_eq(ctl_download(p, "/nowhere/backup", nullptr), PAWL_INVALID);
    ck_assert_ptr_nonnull(strstr(pawl_error(p), "/nowhere/backup"));
    ck_assert_uint_eq(fake_calls(&one, FAKE_SNAPSHOT), 0);
}

int main(void)
{
    return suite_run(setup, teardown);
}
