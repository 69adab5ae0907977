/*
 * path.c - see path.h.
 */
#include "proto/base/path.h"

#include <errno.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/text.h"

#define LINKS_MAX 40 /* the kernel follows no more in one path */
#define SHARED_MODE (S_ISVTX | S_IWOTH)

/* Puts path before the rest. A relative path starts at the current entry. */
static void prepend(struct path_walk *w, const char *path)
{
    char *rest = mem_printf("/%s%s", path, w->rest);

    if (path[0] == '/') {
        w->entry[0] = '\0';
    }
    if (strlen(w->entry) + strlen(rest) >= PATH_MAX) {
        w->error = ENAMETOOLONG;
    }
    snprintf(w->rest, sizeof(w->rest), "%s", w->error == 0 ? rest : "");
    free(rest);
}

void path_walk_begin(struct path_walk *w, const char *path)
{
    char current[PATH_MAX];

    *w = (struct path_walk){.entry = "."};
    prepend(w, path);
    /* A relative path also works below a directory that cannot be searched. */
    if (path[0] != '/' && getcwd(current, sizeof(current)) != NULL &&
        access(current, F_OK) == 0) {
        prepend(w, current);
    }
}

/* The empty entry is the root directory. */
static const char *entry_of(const struct path_walk *w)
{
    return w->entry[0] != '\0' ? w->entry : "/";
}

bool path_walk_next(struct path_walk *w)
{
    size_t size;

    if (w->error == 0 && S_ISLNK(w->st.st_mode)) {
        char target[PATH_MAX] = {0};

        if (++w->n_links > LINKS_MAX) {
            w->error = ELOOP;
        } else if (readlink(w->entry, target, sizeof(target) - 1) < 0) {
            w->error = errno;
        }
        *strrchr(w->entry, '/') = '\0';
        prepend(w, target);
    }
    if (w->rest[0] == '\0') {
        return false;
    }
    w->is_shared = stat(entry_of(w), &w->parent) == 0 &&
                   (w->parent.st_mode & SHARED_MODE) == SHARED_MODE;
    size = 1 + strcspn(w->rest + 1, "/");
    ASSERT(strlen(w->entry) + size < sizeof(w->entry));
    if (strncmp(w->rest, "/.", size) != 0) { /* skip "/" and "/." */
        *(char *)mempcpy(strchr(w->entry, '\0'), w->rest, size) = '\0';
    }
    memmove(w->rest, w->rest + size, strlen(w->rest + size) + 1);
    w->error = lstat(entry_of(w), &w->st) == 0 ? 0 : errno;
    return true;
}

/* In a user namespace, the system's directories may have an owner other than 0.
 */
bool path_is_operator(uid_t user)
{
    const char *sudo = getenv("SUDO_UID");
    struct stat top;

    return user == 0 || (sudo != NULL && user == strtoul(sudo, NULL, 10)) ||
           (stat("/", &top) == 0 && user == top.st_uid);
}

/*
 * A container's volume, such as /tmp/backups, often belongs to a user of the
 * host. It is not planted, because only root can mount anything but FUSE.
 */
static bool is_volume(const char *entry)
{
    FILE *mounts = setmntent("/proc/self/mounts", "re");
    char line[2 * PATH_MAX];
    bool found = false;
    struct mntent m;

    if (mounts == NULL) {
        return false;
    }
    while (!found && getmntent_r(mounts, &m, line, sizeof(line)) != NULL) {
        found = strcmp(m.mnt_dir, entry) == 0 &&
                !text_begins_with(m.mnt_type, "fuse");
    }
    endmntent(mounts);
    return found;
}

bool path_is_planted(const struct path_walk *w)
{
    uid_t owner = w->st.st_uid;

    return w->is_shared && owner != w->parent.st_uid && owner != geteuid() &&
           !path_is_operator(owner) && !is_volume(w->entry);
}

bool path_find_planted(struct path_walk *w, const char *path, uid_t trusted)
{
    path_walk_begin(w, path);
    while (path_walk_next(w) && w->error == 0) {
        if (w->st.st_uid != trusted && path_is_planted(w)) {
            return true;
        }
        /* Only the kernel can follow the links in /proc, as for /dev/stdout. */
        if (text_begins_with(w->entry, "/proc/")) {
            (void)stat(w->entry, &w->st);
        }
    }
    return false;
}

char *path_describe_planted(const struct path_walk *w)
{
    return mem_printf(
        "%s belongs to user %u, and is in a directory where anyone could have "
        "created it. Use another path, or, if you trust that user, put 'env "
        "SUDO_UID=%u' directly before this program's name",
        w->entry, (unsigned)w->st.st_uid, (unsigned)w->st.st_uid);
}
