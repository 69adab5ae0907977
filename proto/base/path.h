/*
 * path.h - walks a file system path, and finds entries that another user may
 * have planted in it.
 *
 * An entry is *planted* if it is in a sticky directory that everyone can write,
 * such as /tmp, and belongs to a third user: not to this process's user, the
 * operator, or the directory's owner. This is the rule of the kernel's
 * fs.protected_symlinks, applied to entries of every type. The sticky bit keeps
 * others from replacing a trusted entry after the check, but they can still
 * create a missing one. See "Shared directories" in SECURITY.md.
 *
 * Any thread; the functions block.
 */
#ifndef PAWL_PATH_H
#define PAWL_PATH_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/stat.h>

struct path_walk {
    char entry[PATH_MAX]; /* the current entry; its parents are not links */
    char rest[PATH_MAX];  /* what follows it: empty, or begins with a slash */
    int error;            /* an errno if the entry cannot be examined, or 0 */
    struct stat st;       /* lstat() of the entry, if error is 0 */
    struct stat parent;   /* of the directory that contains the entry */
    bool is_shared;       /* that directory is sticky and world-writable */
    size_t n_links;       /* how many links were followed */
};

/* Starts before the first entry of path, including the working directory. */
void path_walk_begin(struct path_walk *w, const char *path);
/* Moves to the next entry, following the current one if it is a link. Returns
 * false at the end, or if the rest cannot be resolved; that sets w->error. */
bool path_walk_next(struct path_walk *w);

/* Returns true for root, and for the user who has run sudo. */
bool path_is_operator(uid_t user);
/* Returns true if the current entry of w, which must exist, is planted. */
bool path_is_planted(const struct path_walk *w);
/*
 * Returns true if path has a planted entry that does not belong to `trusted`.
 * w is left at that entry, or else at the first error, or else at the end.
 */
bool path_find_planted(struct path_walk *w, const char *path, uid_t trusted);
/* Returns an error message for the planted entry of w. The caller frees it. */
char *path_describe_planted(const struct path_walk *w);

#endif
