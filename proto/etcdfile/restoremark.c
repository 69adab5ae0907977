/*
 * restoremark.c - walks the path by descriptors, so that its owners cannot
 * exchange an entry between a check and a write.
 */
#include "proto/etcdfile/restoremark.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/base/base.h"

#define LINKS_MAX 40 /* the kernel follows no more in one path */
#define OPEN_ENTRY (O_PATH | O_NOFOLLOW | O_CLOEXEC)

struct walk {
    int dir;          /* the directory that was reached; -1 after an error */
    uid_t link_owner; /* the user whose links were followed; 0: only root's */
    unsigned n_links;
};

static bool has_entry(const struct walk *w, const char *name)
{
    struct stat st;

    return fstatat(w->dir, name, &st, 0) == 0;
}

/* Create a directory or an empty file. Neither call follows a link. */
static void create(const struct walk *w, const char *name, bool is_directory)
{
    bool is_root = geteuid() == 0;
    struct stat st;
    int fd;

    if (has_entry(w, name) || fstat(w->dir, &st) != 0 ||
        (w->link_owner != 0 && w->link_owner != st.st_uid)) {
        return;
    }
    if (is_root) {
        setfsgid(st.st_gid);
        setfsuid(st.st_uid);
    }
    (void)(is_directory ? mkdirat(w->dir, name, 0700)
                        : mknodat(w->dir, name, S_IFREG | 0600, 0));
    /* The restore syncs only the directories that it creates itself. */
    fd = openat(w->dir, ".", O_RDONLY | O_CLOEXEC);
    (void)fsync(fd);
    close(fd);
    if (is_root) {
        setfsuid(0);
        setfsgid(getegid());
    }
}

static void enter(struct walk *w, const char *path, bool creates);

/* Move to an entry of w->dir. The missing target of a link is not created. */
static void step(struct walk *w, const char *name)
{
    char target[PATH_MAX] = "";
    int next = openat(w->dir, name, OPEN_ENTRY);
    struct stat st;

    if (readlinkat(next, "", target, sizeof(target) - 1) > 0 &&
        fstat(next, &st) == 0 && ++w->n_links <= LINKS_MAX &&
        (st.st_uid == 0 || w->link_owner == 0 || w->link_owner == st.st_uid)) {
        w->link_owner = st.st_uid != 0 ? st.st_uid : w->link_owner;
        close(next);
        enter(w, target, false);
        return;
    }
    close(w->dir);
    w->dir = next; /* if this is no directory, all later calls fail */
}

static void enter(struct walk *w, const char *path, bool creates)
{
    char *copy = mem_strdup(path), *rest = copy;
    const char *name = path[0] == '/' ? "/" : ".";

    for (; name != nullptr; name = strtok_r(rest, "/", &rest)) {
        if (creates) {
            create(w, name, true);
        }
        step(w, name);
    }
    free(copy);
}

void restoremark_write(const char *data_dir)
{
    struct walk w = {.dir = open(".", OPEN_ENTRY)};

    enter(&w, data_dir, true);
    if (!has_entry(&w, "member/state.db") && !has_entry(&w, "member/raft.db") &&
        !has_entry(&w, "member/snap/db")) {
        create(&w, RESTORE_MARK, false);
    }
    close(w.dir);
}
