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
#include "proto/datadir/pathwalk.h"
#include "server/base/files.h"
#include "server/base/logger.h"

#define NO_GROUP 65534

/* This ends the errors about a user. Its argument is that user's ID. */
#define TRUST_ADVICE                                                           \
    "If you trust that user, put 'env PAWLD_TRUSTED_UID=%u' directly before "  \
    "this program's name, and afterwards give the result to the member's "     \
    "user with 'chown -R'"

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
    gid_t group = account != nullptr ? account->pw_gid : NO_GROUP;

    (void)prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0);
    if (setgroups(0, nullptr) != 0 || setgid(group) != 0 || setuid(user) != 0) {
        return false;
    }
    return (reads_all && set_capabilities(1U << CAP_DAC_READ_SEARCH)) ||
           set_capabilities(0);
}

/* Returns true unless it is certain that the user cannot redirect the input. */
static bool may_control(uid_t user, const char *input)
{
    struct path_entry e;

    if (strcmp(input, "-") == 0 ||
        !pathwalk_find(input, false, pathwalk_is_foreign, &e)) {
        return false;
    }
    /* A third user owns this entry, but the user may own a later one. */
    if (e.error == 0 && e.owner != user &&
        !pathwalk_find_user(input, user, &e)) {
        return false;
    }
    /* The link for a pipe in /dev/fd also points to a missing name. */
    return e.error != ENOENT || e.is_shared;
}

/* Become the owner of e, which is the first foreign entry of directory. */
static void become(const struct path_entry *e, const char *directory,
                   char *const *inputs, size_t n_inputs)
{
    unsigned user = e->owner;
    bool reads_all = true;

    for (size_t i = 0; i < n_inputs; i++) {
        reads_all = reads_all && !may_control(user, inputs[i]);
    }
    /*
     * The user may have planted the working directory in /tmp, and moved it
     * after root has entered it. That user must not receive root's input.
     */
    if (e->is_in_working_directory && n_inputs > 0 && reads_all) {
        log_die("cannot write to %s: user %u controls the working directory, "
                "and could get access to the result; if that is intended, "
                "use an absolute path",
                directory, user);
    }
    if (!switch_user(user, reads_all)) {
        log_die("cannot switch to user %u, who owns a component of the path "
                "%s: %s; run the command as that user",
                user, directory, strerror(errno));
    }
    log_line(LOG_INFO,
             "running as user %u, who owns a component of the path %s", user,
             directory);
}

/* Terminate the process because a search has stopped at e. */
static void reject(const char *directory, const struct path_entry *e)
{
    if (e->error != 0) {
        log_die("cannot create %s: %s: %s", directory, e->path,
                strerror(e->error));
    }
    log_die("cannot write to %s: %s belongs to user %u, and is in a directory "
            "where other users can create files. Use another path, or run the "
            "command as that user. " TRUST_ADVICE,
            directory, e->path, (unsigned)e->owner, (unsigned)e->owner);
}

void owner_become(const char *directory, char *const *inputs, size_t n_inputs)
{
    bool was_root = geteuid() == 0, found;
    struct path_entry e;

    if (was_root) {
        if (!pathwalk_find(directory, true, pathwalk_is_foreign, &e)) {
            return;
        }
        if (e.error != 0 || pathwalk_is_planted(&e)) {
            reject(directory, &e);
        }
        become(&e, directory, inputs, n_inputs);
    }
    found = pathwalk_find(directory, true, pathwalk_is_planted, &e);
    if (!found && access(files_exist(directory) ? directory : e.parent,
                         W_OK | X_OK) != 0) {
        e.error = errno;
    }
    if (was_root && e.error == EACCES) {
        log_die("cannot write to %s as user %u, who owns a component of that "
                "path: %s. Check with 'namei -l' that the user has not planted "
                "a link in it. " TRUST_ADVICE,
                directory, (unsigned)geteuid(), strerror(EACCES),
                (unsigned)geteuid());
    }
    if (found) {
        reject(directory, &e);
    }
}

int owner_open_input(const char *path)
{
    char *copy = mem_strdup(path);
    struct path_entry e;
    struct stat st;
    int fd = -1;

    if (geteuid() == 0 && stat(path, &st) == 0 && S_ISREG(st.st_mode) &&
        !pathwalk_find(dirname(copy), false, pathwalk_is_foreign, &e)) {
        /* In /tmp, the owner of the file could replace it with a link. */
        fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    }
    free(copy);
    return fd;
}
