/*
 * pathwalk.c - walks a path by descriptors, so that its owners cannot exchange
 * an entry between its examination and a write.
 */
#include "proto/datadir/pathwalk.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "proto/base/base.h"

#define LINKS_MAX 40 /* the kernel follows no more in one path */

struct walk {
    pathwalk_predicate *matches; /* NULL: search for the entries of user */
    uid_t user;
    struct path_entry *entry;
    int dir;          /* the descriptor of the entry that was reached */
    size_t n_links;   /* how many links were followed */
    uid_t link_owner; /* whose untrusted links were followed; 0: nobody's */
};

/* The owner of links that belong to several users. */
#define SEVERAL_USERS ((uid_t) - 1)

static void move_to(struct walk *w, int fd)
{
    if (w->dir >= 0) {
        close(w->dir);
    }
    w->dir = fd;
}

/* Create a directory or an empty file in w->dir, by the rules in pathwalk.h.
 * Neither call follows a link. Returns 0 or an errno. */
static int create(const struct walk *w, const char *name, bool is_directory)
{
    bool is_root = geteuid() == 0;
    struct stat st;
    int error, fd;

    if (fstat(w->dir, &st) != 0) {
        return errno;
    }
    if (w->link_owner != 0 && w->link_owner != st.st_uid) {
        return EACCES;
    }
    if (is_root) {
        setfsgid(st.st_gid);
        setfsuid(st.st_uid);
    }
    error = (is_directory ? mkdirat(w->dir, name, 0700)
                          : mknodat(w->dir, name, S_IFREG | 0600, 0)) != 0
                ? errno
                : 0;
    if (is_root) {
        setfsuid(0);
        setfsgid(getegid());
    }
    if (error != 0) {
        return error == EEXIST ? 0 : error;
    }
    fd = openat(w->dir, ".", O_RDONLY | O_CLOEXEC);
    error = fd < 0 || fsync(fd) != 0 ? errno : 0;
    if (fd >= 0) {
        close(fd);
    }
    return error;
}

static bool is_missing(const struct walk *w, const char *name)
{
    struct stat st;

    return fstatat(w->dir, name, &st, AT_SYMLINK_NOFOLLOW) != 0 &&
           errno == ENOENT;
}

/* Returns true if the entry is missing from a directory that is not sticky. */
static bool can_be_created_later(const struct walk *w, const char *name)
{
    struct stat st;

    return is_missing(w, name) && fstat(w->dir, &st) == 0 &&
           (st.st_mode & S_ISVTX) == 0;
}

/*
 * Sets the owners of the entry, and moves to it. For a link, it stays in the
 * parent, and sets target, of PATH_MAX zero bytes. Returns 0 or an errno.
 */
static int examine(struct walk *w, const char *name, bool creates, char *target)
{
    struct path_entry *e = w->entry;
    struct stat st;
    int error, fd;

    if (fstat(w->dir, &st) != 0) {
        return errno;
    }
    e->parent_owner = st.st_uid;
    e->is_shared = (st.st_mode & (S_IWOTH | S_ISVTX)) != 0;
    if (creates && is_missing(w, name) &&
        (error = create(w, name, true)) != 0) {
        return error;
    }
    fd = openat(w->dir, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    error = fstat(fd, &st) != 0 ? errno : 0;
    e->owner = st.st_uid;
    e->is_file = S_ISREG(st.st_mode);
    if (!S_ISLNK(st.st_mode)) {
        move_to(w, fd);
        return error;
    }
    error = readlinkat(fd, "", target, PATH_MAX - 1) < 0 ? errno : 0;
    close(fd);
    return error;
}

static bool is_match(const struct walk *w)
{
    const struct path_entry *e = w->entry;

    return w->matches != nullptr
               ? w->matches(e)
               : e->owner == w->user && (!e->is_file || e->is_shared);
}

static bool find_in_link(struct walk *w, const char *name, const char *target);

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

    if (end == 0) {
        move_to(w, open(path[0] == '/' ? "/" : ".", O_PATH | O_CLOEXEC));
    }
    if (w->dir < 0) {
        e->error = errno;
        return true;
    }
    while (path[end] != '\0') {
        size_t begin = end + strspn(path + end, "/");
        char name[NAME_MAX + 2] = ".", target[PATH_MAX] = {};
        bool is_last;

        end = begin + strcspn(path + begin, "/");
        is_last = path[end + strspn(path + end, "/")] == '\0';
        snprintf(e->path, PATH_MAX, "%.*s", (int)end, path);
        snprintf(e->parent, PATH_MAX, "%.*s.", (int)begin, path);
        if (end + 1 >= PATH_MAX || end - begin > NAME_MAX) {
            e->error = ENAMETOOLONG;
            return true;
        }
        memcpy(name, path + begin, end - begin);
        if (creates && is_last && can_be_created_later(w, name)) {
            return false;
        }
        e->error = examine(w, name, creates, target);
        if (e->error != 0 || is_match(w) ||
            (target[0] != '\0' && find_in_link(w, name, target))) {
            return true;
        }
    }
    return false;
}

/* Searches the target of the current entry, which is a link, and moves to it.
 */
static bool find_in_link(struct walk *w, const char *name, const char *target)
{
    struct path_entry *e = w->entry;
    struct statfs fs;
    int resolved = -1;
    char *path;
    bool found;

    if (++w->n_links > LINKS_MAX) {
        e->error = ELOOP;
        return true;
    }
    if ((geteuid() == 0 ? pathwalk_is_foreign(e) : pathwalk_is_planted(e)) &&
        w->link_owner != e->owner) {
        w->link_owner = w->link_owner == 0 ? e->owner : SEVERAL_USERS;
    }
    /* A link in /proc may lead to another place than its text says. */
    if (fstatfs(w->dir, &fs) == 0 && fs.f_type == PROC_SUPER_MAGIC) {
        resolved = openat(w->dir, name, O_PATH | O_CLOEXEC);
    }
    path = target[0] == '/' ? mem_strdup(target)
                            : mem_printf("%s/%s", e->parent, target);
    found = find(w, path, target[0] == '/' ? 0 : strlen(e->parent), false);
    free(path);
    if (resolved >= 0) {
        move_to(w, resolved);
    }
    return found;
}

static bool walk(struct walk w, const char *path, bool creates)
{
    struct path_entry *e = w.entry;
    char current[PATH_MAX];
    bool found = false;

    w.dir = -1;
    *e = (struct path_entry){.path = ".", .is_in_working_directory = true};
    if (path[0] != '/') {
        /*
         * glibc's getcwd() would hide that the directory is in another mount
         * namespace, where its path names other files than here.
         */
        bool is_reachable = syscall(SYS_getcwd, current, sizeof(current)) > 0 &&
                            current[0] == '/';

        e->error = is_reachable ? 0 : ENOENT;
        found = e->error != 0 || find(&w, current, 0, false);
    }
    if (!found) {
        e->is_in_working_directory = false;
        found = find(&w, path, 0, creates);
    }
    move_to(&w, -1);
    return found;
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

static bool matches_nothing(const struct path_entry *)
{
    return false;
}

int pathwalk_create_file(const char *directory, const char *name)
{
    struct path_entry e = {};
    struct walk w = {.matches = matches_nothing, .entry = &e, .dir = -1};
    char *path = mem_printf("%s/.", directory);
    int error = find(&w, path, 0, true) ? e.error : create(&w, name, false);

    move_to(&w, -1);
    free(path);
    return error;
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
