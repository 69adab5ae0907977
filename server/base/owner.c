/*
 * owner.c - finds the user who controls a path, and drops root's privileges.
 */
#include "server/base/owner.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <libgen.h>
#include <limits.h>
#include <linux/capability.h>
#include <linux/securebits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/logger.h"

#define LINKS_MAX 40 /* the kernel follows no more in one path */
#define NO_GROUP 65534

/* In a user namespace, the system's directories may have an owner other than 0.
 */
static bool is_operator(uid_t user)
{
    const char *sudo = getenv("SUDO_UID");
    struct stat top;

    return user == 0 || (sudo != NULL && user == strtoul(sudo, NULL, 10)) ||
           (stat("/", &top) == 0 && user == top.st_uid);
}

/* Returns the absolute path of the link's target, with rest appended. */
static char *follow(const char *link, const char *rest)
{
    char target[PATH_MAX] = {0};
    int parent_size = (int)(strrchr(link, '/') - link) + 1;

    if (readlink(link, target, sizeof(target) - 1) < 0) {
        log_die("cannot read the symbolic link %s: %s", link, strerror(errno));
    }
    return mem_printf("%.*s%s%s", target[0] == '/' ? 0 : parent_size, link,
                      target, rest);
}

static char *make_absolute(const char *path)
{
    char current[PATH_MAX] = "";

    if (path[0] != '/' && getcwd(current, sizeof(current)) == NULL) {
        log_die("cannot determine the current directory: %s", strerror(errno));
    }
    return mem_printf("%s/%s", current, path);
}

/* Returns 0 if only the operator controls the path. The search examines nothing
 * below a directory of another user, so that user cannot mislead it. */
static uid_t find_controlling_user(const char *given)
{
    char *path = make_absolute(given);
    size_t size = 0, n_links = 0;
    uid_t user = 0;

    while (user == 0 && path[size] != '\0' && n_links <= LINKS_MAX) {
        struct stat st;
        char *prefix;
        bool exists;

        size += 1 + strcspn(path + size + 1, "/");
        prefix = mem_printf("%.*s", (int)size, path);
        exists = lstat(prefix, &st) == 0;
        /* "missing/.." leads to unexamined files once "missing" is created. */
        if (!exists && strcmp(strrchr(prefix, '/'), "/..") == 0) {
            log_die("cannot resolve %s: %s; use a path without '..'", given,
                    strerror(errno));
        }
        if (exists && !is_operator(st.st_uid)) {
            user = st.st_uid;
        } else if (exists && S_ISLNK(st.st_mode)) {
            char *followed = follow(prefix, path + size);

            free(path);
            path = followed;
            size = 0;
            n_links++;
        }
        free(prefix);
    }
    free(path);
    return user;
}

static bool set_capabilities(uint32_t mask)
{
    struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {
        {.effective = mask, .permitted = mask}};

    return syscall(SYS_capset, &header, sets) == 0;
}

/* In a container, root may be unable to keep the capability to read all files.
 * The process then continues without it. */
static bool switch_user(uid_t user, bool reads_all)
{
    const struct passwd *account = getpwuid(user);
    gid_t group = account != NULL ? account->pw_gid : NO_GROUP;

    (void)prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0);
    if (setgroups(0, NULL) != 0 || setgid(group) != 0 || setuid(user) != 0) {
        return false;
    }
    return (reads_all && set_capabilities(1U << CAP_DAC_READ_SEARCH)) ||
           set_capabilities(0);
}

/* Returns true if this process lacks the permission to write to the directory,
 * or to create it. */
static bool is_write_denied(const char *directory)
{
    char *path = make_absolute(directory), *part = path;
    int error;

    do {
        error = access(part, W_OK | X_OK) != 0 ? errno : 0;
        part = dirname(part);
    } while (error == ENOENT);
    free(path);
    return error == EACCES;
}

void owner_become(const char *directory, char *const *inputs, size_t n_inputs)
{
    uid_t user = geteuid() == 0 ? find_controlling_user(directory) : 0;
    bool reads_all = true;

    if (user == 0) {
        return;
    }
    for (size_t i = 0; i < n_inputs; i++) {
        reads_all &= find_controlling_user(inputs[i]) != user;
    }
    if (!switch_user(user, reads_all)) {
        log_die("cannot switch to user %u, who owns a component of the path "
                "%s: %s; run the command as that user",
                (unsigned)user, directory, strerror(errno));
    }
    if (is_write_denied(directory)) {
        log_die(
            "cannot write to %s as user %u, who owns a component of that path: "
            "%s. "
            "Check with 'namei -l' that the user has not planted a link in it. "
            "If you trust the user, "
            "put 'env SUDO_UID=%u' directly before this program's name, and "
            "afterwards give the result to the member's user with 'chown -R'",
            directory, (unsigned)user, strerror(EACCES), (unsigned)user);
    }
    log_line(LOG_INFO,
             "running as user %u, who owns a component of the path %s",
             (unsigned)user, directory);
}

int owner_open_input(const char *path)
{
    char *copy = mem_strdup(path);
    struct stat st;
    int fd = -1;

    if (geteuid() == 0 && stat(path, &st) == 0 && S_ISREG(st.st_mode) &&
        find_controlling_user(dirname(copy)) == 0) {
        /* In /tmp, the owner of the file could replace it with a link. */
        fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    }
    free(copy);
    return fd;
}
