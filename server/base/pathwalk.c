/*
 * pathwalk.c - examines each prefix of a path in turn. The kernel resolves the
 * prefix, and so takes care of "..", and of links that were examined before.
 */
#include "server/base/pathwalk.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/files.h"

#define LINKS_MAX 40 /* the kernel follows no more in one path */

struct walk {
    pathwalk_predicate *matches; /* NULL: search for the entries of user */
    uid_t user;
    struct path_entry *entry;
    size_t n_links; /* how many links were followed */
};

/* Sets the entry's owners. Returns 0 or an errno. */
static int examine(struct path_entry *e, bool creates, bool *is_link)
{
    struct stat st;
    int error;

    if (stat(e->parent, &st) != 0) {
        return errno;
    }
    e->parent_owner = st.st_uid;
    e->is_shared = (st.st_mode & (S_IWOTH | S_ISVTX)) != 0;
    if (creates && lstat(e->path, &st) != 0) {
        error = errno == ENOENT ? files_make_directory(e->path) : errno;
        if (error != 0) {
            return error;
        }
    }
    if (lstat(e->path, &st) != 0) {
        return errno;
    }
    e->owner = st.st_uid;
    e->is_file = S_ISREG(st.st_mode);
    *is_link = S_ISLNK(st.st_mode);
    return 0;
}

/* Returns true if the entry is missing from a directory that is not sticky. */
static bool can_be_created_later(const struct path_entry *e)
{
    struct stat st;

    return lstat(e->path, &st) != 0 && errno == ENOENT &&
           stat(e->parent, &st) == 0 && (st.st_mode & S_ISVTX) == 0;
}

static bool is_match(const struct walk *w)
{
    const struct path_entry *e = w->entry;

    return w->matches != nullptr
               ? w->matches(e)
               : e->owner == w->user && (!e->is_file || e->is_shared);
}

static bool find_in_link(struct walk *w);

/*
 * Searches the components of path that come after its first `end` bytes. With
 * `creates`, it also creates the missing directories, as described for
 * pathwalk_find(). That cannot be a separate pass: a directory may be created
 * only after its parents were examined, and must then be examined itself,
 * because another user may have created it first.
 */
static bool find(struct walk *w, const char *path, size_t end, bool creates)
{
    struct path_entry *e = w->entry;

    while (path[end] != '\0') {
        size_t begin = end + strspn(path + end, "/");
        bool is_link = false, is_last;

        end = begin + strcspn(path + begin, "/");
        is_last = path[end + strspn(path + end, "/")] == '\0';
        snprintf(e->path, PATH_MAX, "%.*s", (int)end, path);
        snprintf(e->parent, PATH_MAX, "%.*s.", (int)begin, path);
        if (end + 1 >= PATH_MAX) {
            e->error = ENAMETOOLONG;
            return true;
        }
        if (creates && is_last && can_be_created_later(e)) {
            return false;
        }
        e->error = examine(e, creates, &is_link);
        if (e->error != 0 || is_match(w) || (is_link && find_in_link(w))) {
            return true;
        }
    }
    return false;
}

/* Searches the target of the current entry, which is a link. */
static bool find_in_link(struct walk *w)
{
    struct path_entry *e = w->entry;
    char target[PATH_MAX] = {}, *path;
    bool found;

    if (++w->n_links > LINKS_MAX) {
        e->error = ELOOP;
        return true;
    }
    if (readlink(e->path, target, sizeof(target) - 1) < 0) {
        e->error = errno;
        return true;
    }
    if (target[0] == '/') {
        return find(w, target, 0, false);
    }
    path = mem_printf("%s/%s", e->parent, target);
    found = find(w, path, strlen(e->parent), false);
    free(path);
    return found;
}

static bool walk(struct walk w, const char *path, bool creates)
{
    struct path_entry *e = w.entry;
    char current[PATH_MAX];

    *e = (struct path_entry){.path = ".", .is_in_working_directory = true};
    if (path[0] != '/') {
        /*
         * glibc's getcwd() would hide that the directory is in another mount
         * namespace, where its path names other files than here.
         */
        bool is_reachable = syscall(SYS_getcwd, current, sizeof(current)) > 0 &&
                            current[0] == '/';

        e->error = is_reachable ? 0 : ENOENT;
        if (e->error != 0 || find(&w, current, 0, false)) {
            return true;
        }
    }
    e->is_in_working_directory = false;
    return find(&w, path, 0, creates);
}

bool pathwalk_find(const char *path, bool creates, pathwalk_predicate *matches,
                   struct path_entry *e)
{
    return walk((struct walk){.matches = matches, .entry = e}, path, creates);
}

bool pathwalk_find_user(const char *path, uid_t user, struct path_entry *e)
{
    return walk((struct walk){.user = user, .entry = e}, path, false);
}

static bool variable_names(const char *variable, uid_t user)
{
    const char *value = getenv(variable);

    return value != nullptr && strtoul(value, nullptr, 10) == user;
}

bool pathwalk_is_foreign(const struct path_entry *e)
{
    struct stat top;
    /* In a user namespace, the system's directories need not belong to 0. */
    bool owns_system = stat("/", &top) == 0 && e->owner == top.st_uid;

    return e->owner != 0 && !owns_system &&
           !variable_names("SUDO_UID", e->owner) &&
           !variable_names("PAWLD_TRUSTED_UID", e->owner);
}

bool pathwalk_is_planted(const struct path_entry *e)
{
    return e->is_shared && e->owner != geteuid() &&
           e->owner != e->parent_owner && pathwalk_is_foreign(e);
}
