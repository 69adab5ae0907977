/*
 * test_outfile.c - output files. Regular ones with and without O_TMPFILE.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "proto/base/outfile.h"
#include "tests/suite.h"

static char directory[32];
static bool has_tmpfile;
static bool is_other_user;        /* the test's files belong to somebody else */
static void (*before_open)(void); /* runs once, as another process might */
static int n_directory_syncs;

uid_t geteuid(void)
{
    return getuid() + is_other_user;
}

int fsync(int fd)
{
    struct stat st;

    n_directory_syncs += fstat(fd, &st) == 0 && S_ISDIR(st.st_mode);
    return (int)syscall(SYS_fsync, fd);
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int open(const char *path, int flags, ...)
{
    bool is_tmpfile = (flags & O_TMPFILE) == O_TMPFILE;
    va_list ap;
    int mode;

    va_start(ap, flags);
    mode = is_tmpfile || (flags & O_CREAT) != 0 ? va_arg(ap, int) : 0;
    va_end(ap);
    if (before_open != nullptr) {
        before_open();
        before_open = nullptr;
    }
    if (is_tmpfile && !has_tmpfile) {
        errno = EOPNOTSUPP;
        return -1;
    }
    return (int)syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

/* If outfile.c is compiled with _FORTIFY_SOURCE, clang calls this in place of
 * an open() without a mode. This file may be compiled without that option. */
/* NOLINTNEXTLINE(*-reserved-identifier,cert-dcl*,readability-*) */
int __open_2(const char *path, int flags);

int __open_2(const char *path, int flags)
{
    return open(path, flags, 0);
}

static void setup(void)
{
    snprintf(directory, sizeof(directory), "/dev/shm/pawl-out-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(directory));
    ck_assert_int_eq(chdir(directory), 0);
    umask(022);
}

static void teardown(void)
{
    unlink("file");
    unlink("link");
    ck_assert_int_eq(rmdir(directory), 0); /* nothing else was left */
}

static bool save_with(bool (*open_file)(struct outfile *, const char *),
                      const char *path, const char *text)
{
    struct outfile f;
    bool ok = open_file(&f, path) && outfile_write(&f, text, strlen(text)) &&
              outfile_commit(&f);

    outfile_close(&f);
    return ok;
}

static bool save(const char *path, const char *text)
{
    return save_with(outfile_open_private, path, text);
}

static bool publish(const char *path, const char *text)
{
    return save_with(outfile_open_public, path, text);
}

static void assert_reads(int fd, const char *text)
{
    char got[32] = {};

    ck_assert_int_ge(read(fd, got, sizeof(got) - 1), 0);
    ck_assert_str_eq(got, text);
    close(fd);
}

static mode_t mode_of(const char *path)
{
    struct stat st;

    ck_assert_int_eq(lstat(path, &st), 0);
    return st.st_mode;
}

/* A process that is killed therefore leaves no file. */
TEST(file_has_no_name_until_it_is_complete, .runs = 2)
{
    struct outfile f;
    struct dirent **names;
    int n;

    has_tmpfile = _i;
    ck_assert(outfile_open_private(&f, "file") && outfile_write(&f, "x", 1));
    ck_assert_int_ne(access("file", F_OK), 0);
    n = scandir(".", &names, nullptr, nullptr);
    ck_assert_int_eq(n, has_tmpfile ? 2 : 3); /* with . and .. */
    while (n > 0) {
        free(names[--n]);
    }
    free(names);
    outfile_close(&f);
}

TEST(committed_file_survives_a_power_failure)
{
    ck_assert(save("file", "data"));
    ck_assert_int_eq(n_directory_syncs, 1);
}

TEST(private_file_inherits_nothing_and_replaces_a_link, .runs = 2)
{
    has_tmpfile = _i;
    ck_assert_int_eq(symlink("file", "link"), 0);
    ck_assert(publish("file", "old"));
    ck_assert(save("link", "new"));
    ck_assert_uint_eq(mode_of("link"), S_IFREG | 0600);
    assert_reads(open("file", O_RDONLY), "old");
    ck_assert(save("file", "new"));
    ck_assert_uint_eq(mode_of("file"), S_IFREG | 0600);
}

/* The directory of these tests is in /dev/shm. */
TEST(link_below_a_system_directory_is_not_followed, .runs = 3)
{
    char path[64];

    ck_assert_int_eq(symlink("file", "link"), 0);
    ck_assert(publish("file", "old"));
    if (_i == 0) {
        snprintf(path, sizeof(path), "%s/link", directory);
    } else {
        snprintf(path, sizeof(path), "/%s/fd/%d/link",
                 _i == 1 ? "dev" : "proc/self", open(".", O_RDONLY));
    }
    ck_assert(save(path, "new"));
    assert_reads(open("file", O_RDONLY), "old");
}

TEST(public_file_keeps_its_permissions_and_symbolic_links, .runs = 2)
{
    has_tmpfile = _i;
    ck_assert_int_eq(symlink("file", "link"), 0);
    ck_assert(!publish("link", "to nothing"));
    ck_assert(publish("file", "old"));
    ck_assert_uint_eq(mode_of("file"), S_IFREG | 0644);
    ck_assert_int_eq(chmod("file", 0660), 0);
    ck_assert(publish("link", "new"));
    ck_assert(S_ISLNK(mode_of("link")));
    ck_assert_uint_eq(mode_of("file"), S_IFREG | 0660);
    assert_reads(open("file", O_RDONLY), "new");
}

TEST(creating_a_file_does_not_replace_an_existing_file, .runs = 2)
{
    struct outfile f;

    has_tmpfile = _i;
    ck_assert(outfile_create(&f, "file", 0666) && outfile_write(&f, "old", 3) &&
              outfile_commit(&f));
    outfile_close(&f);
    ck_assert_uint_eq(mode_of("file"), S_IFREG | 0644);
    ck_assert(!outfile_create(&f, "file", 0666) || !outfile_commit(&f));
    outfile_close(&f);
    ck_assert_int_eq(errno, EEXIST);
    assert_reads(open("file", O_RDONLY), "old");
}

/* As on a full disk: the first write() is short, the next one fails. */
TEST(failed_write_keeps_the_old_file, .runs = 2)
{
    struct rlimit before, small;
    bool saved;
    int error;

    has_tmpfile = _i;
    ck_assert(save("file", "old"));
    signal(SIGXFSZ, SIG_IGN);
    getrlimit(RLIMIT_FSIZE, &before);
    small = (struct rlimit){4, before.rlim_max};
    setrlimit(RLIMIT_FSIZE, &small); /* Check writes files too */
    saved = save("file", "too long");
    error = errno;
    setrlimit(RLIMIT_FSIZE, &before);
    ck_assert(!saved);
    ck_assert_int_eq(error, EFBIG);
    assert_reads(open("file", O_RDONLY), "old");
}

TEST(own_pipe_is_written_and_not_replaced)
{
    int reader;

    ck_assert_int_eq(mkfifo("file", 0600), 0);
    reader = open("file", O_RDONLY | O_NONBLOCK);
    ck_assert(save("file", "data"));
    assert_reads(reader, "data");
    ck_assert(S_ISFIFO(mode_of("file")));
}

TEST(pipe_of_another_user_is_neither_written_nor_replaced)
{
    int reader;

    ck_assert_int_eq(mkfifo("file", 0666), 0);
    reader = open("file", O_RDONLY | O_NONBLOCK);
    is_other_user = true;
    ck_assert(!save("file", "data"));
    ck_assert_int_eq(errno, EEXIST);
    ck_assert(!publish("file", "data"));
    assert_reads(reader, "");
    ck_assert(S_ISFIFO(mode_of("file")));
}

static void exchange_pipe(void)
{
    rename("link", "file");
}

TEST(pipe_that_is_exchanged_before_it_is_opened_gets_nothing, .runs = 2)
{
    char own_pipe[32];
    int fds[2];

    ck_assert(mkfifo("file", 0600) == 0 && pipe(fds) == 0);
    snprintf(own_pipe, sizeof(own_pipe), "/dev/fd/%d", fds[1]);
    ck_assert(_i == 0 ? publish("link", "") : symlink(own_pipe, "link") == 0);
    before_open = exchange_pipe;
    ck_assert(!save("file", "data"));
}

TEST(device_is_written_only_by_its_system_name)
{
    ck_assert(save("/dev/null", "data"));
    ck_assert_int_eq(symlink("/dev/null", "link"), 0);
    ck_assert(!save("link", "data"));
    ck_assert_int_eq(errno, EEXIST);
    ck_assert(S_ISLNK(mode_of("link")));
}

TEST(file_behind_a_descriptor_gets_only_the_new_data, .runs = 2)
{
    char path[32];
    int fd;

    ck_assert(save("file", "older"));
    fd = open("file", O_RDONLY);
    snprintf(path, sizeof(path), "/%s/fd/%d", _i ? "dev" : "proc/self", fd);
    ck_assert(save(path, "new"));
    assert_reads(fd, "new");
}

/* The shell has opened standard output with >>. */
TEST(standard_output_is_continued)
{
    int out = dup(STDOUT_FILENO), fd;

    ck_assert(save("file", "1"));
    fd = open("file", O_WRONLY | O_APPEND);
    ck_assert_int_eq(dup2(fd, STDOUT_FILENO), STDOUT_FILENO);
    ck_assert(save("-", "2") && save("/dev/fd/1", "3"));
    ck_assert(symlink("/dev/stdout", "link") == 0 && !save("link", "4"));
    ck_assert_int_eq(dup2(out, STDOUT_FILENO), STDOUT_FILENO);
    close(out);
    close(fd);
    assert_reads(open("file", O_RDONLY), "123");
}

TEST(directory_or_empty_path_is_rejected_before_anything_is_written)
{
    struct outfile f;

    ck_assert(!outfile_open_private(&f, "."));
    outfile_close(&f);
    ck_assert_int_eq(errno, EISDIR);
    ck_assert(!outfile_open_private(&f, ""));
    outfile_close(&f);
    ck_assert_int_eq(errno, ENOENT);
}

int main(void)
{
    return suite_run(setup, teardown);
}
