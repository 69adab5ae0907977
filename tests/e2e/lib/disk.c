/*
 * disk.c - tmpfs as a small disk.
 */
#include "tests/e2e/lib/disk.h"

#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "proto/base/base.h"

static void write_file(const char *path, const char *text)
{
    int fd = open(path, O_WRONLY | O_CLOEXEC);

    ck_assert_msg(fd >= 0 &&
                      write(fd, text, strlen(text)) == (ssize_t)strlen(text),
                  "%s: %s", path, strerror(errno));
    close(fd);
}

void disk_enter_namespace(void)
{
    char map[64];
    uid_t uid = getuid();
    gid_t gid = getgid();

    if (unshare(CLONE_NEWNS) != 0) {
        ck_assert_msg(unshare(CLONE_NEWUSER | CLONE_NEWNS) == 0, "unshare: %s",
                      strerror(errno));
        write_file("/proc/self/setgroups", "deny");
        snprintf(map, sizeof(map), "0 %u 1", (unsigned)uid);
        write_file("/proc/self/uid_map", map);
        snprintf(map, sizeof(map), "0 %u 1", (unsigned)gid);
        write_file("/proc/self/gid_map", map);
    }
    ck_assert_int_eq(mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr),
                     0);
}

static void mount_with(const char *dir, const char *size, unsigned long flags)
{
    char option[64];

    snprintf(option, sizeof(option), "size=%s", size);
    ck_assert_msg(mount("pawl", dir, "tmpfs", flags, option) == 0,
                  "mount %s: %s", dir, strerror(errno));
}

void disk_mount(const char *dir, const char *size)
{
    ck_assert_msg(mkdir(dir, 0700) == 0 || errno == EEXIST, "%s: %s", dir,
                  strerror(errno));
    mount_with(dir, size, 0);
}

void disk_resize(const char *dir, const char *size)
{
    mount_with(dir, size, MS_REMOUNT);
}

void disk_unmount(const char *dir)
{
    ck_assert_int_eq(umount2(dir, MNT_DETACH), 0);
    ck_assert_int_eq(rmdir(dir), 0);
}

static uint64_t free_on(const char *dir)
{
    struct statvfs fs;

    ck_assert_int_eq(statvfs(dir, &fs), 0);
    return (uint64_t)fs.f_bavail * fs.f_frsize;
}

void disk_fill(const char *dir, uint64_t leave_bytes)
{
    char *path = mem_printf("%s/ballast", dir);
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    off_t step = 1 << 20, size;

    ck_assert_int_ge(fd, 0);
    size = lseek(fd, 0, SEEK_END);
    while (step >= 4096) { /* another process may write at the same time */
        if (free_on(dir) >= leave_bytes + (uint64_t)step &&
            posix_fallocate(fd, size, step) == 0) {
            size += step;
        } else {
            step /= 2;
        }
    }
    close(fd);
    free(path);
}

void disk_clear(const char *dir)
{
    char *path = mem_printf("%s/ballast", dir);

    ck_assert_int_eq(unlink(path), 0);
    free(path);
}
