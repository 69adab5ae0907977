/*
 * owner.c - finds the user who controls a path, and drops root's privileges.
 */
#include "server/base/owner.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <libgen.h>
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
#include "proto/base/path.h"
#include "server/base/files.h"
#include "server/base/logger.h"

#define NO_GROUP 65534

/* Returns 0 if only the operator controls the path. The search examines nothing
 * below a directory of another user, so that user cannot mislead it. */
static uid_t find_controlling_user(struct path_walk *w, const char *path)
{
    for (path_walk_begin(w, path); path_walk_next(w);) {
        /* "missing/.." leads to unexamined files once "missing" is created. */
        if (w->error != 0 && strcmp(basename(w->entry), "..") == 0) {
            log_die("cannot resolve %s: %s; use a path without '..'", path,
                    strerror(w->error));
        }
        if (w->error == 0 && !path_is_operator(w->st.st_uid)) {
            return w->st.st_uid;
        }
    }
    /* The kernel may accept a path that the walk could not examine. */
    if (w->error == ENAMETOOLONG) {
        log_die("cannot resolve the path (%s): %s", strerror(w->error), path);
    }
    return 0;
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
    char *path = mem_strdup(directory), *part = path;
    int error;

    do {
        error = access(part, W_OK | X_OK) != 0 ? errno : 0;
        part = dirname(part);
    } while (error == ENOENT);
    free(path);
    return error == EACCES;
}

static void become(uid_t user, const char *directory, char *const *inputs,
                   size_t n_inputs)
{
    bool reads_all = true;
    struct path_walk w;

    for (size_t i = 0; i < n_inputs; i++) {
        reads_all &= find_controlling_user(&w, inputs[i]) != user;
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

void owner_become(const char *directory, char *const *inputs, size_t n_inputs)
{
    struct path_walk w;
    uid_t user = geteuid() == 0 ? find_controlling_user(&w, directory) : 0;

    if (user != 0 && !path_is_planted(&w)) {
        become(user, directory, inputs, n_inputs);
    }
    /* In a shared directory, create a missing entry before another user can. */
    while (!path_find_planted(&w, directory, 0)) {
        if (w.error != ENOENT || !w.is_shared ||
            files_make_directory(w.entry) != 0) {
            return; /* the caller reports why it cannot create the directory */
        }
    }
    log_die("cannot write to %s: %s", directory, path_describe_planted(&w));
}

int owner_open_input(const char *path)
{
    char *copy = mem_strdup(path);
    struct path_walk w;
    struct stat st;
    int fd = -1;

    if (geteuid() == 0 && stat(path, &st) == 0 && S_ISREG(st.st_mode) &&
        find_controlling_user(&w, dirname(copy)) == 0) {
        /* In /tmp, the owner of the file could replace it with a link. */
        fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    }
    free(copy);
    return fd;
}
