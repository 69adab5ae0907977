/*
 * pathwalk.h - visits the entries that the kernel would pass through to resolve
 * a path: the working directory, each component, and the targets of links.
 *
 * The owner of a directory can change everything below it at any time. So a
 * search tells the truth only up to the first entry of an untrusted user, and
 * should stop there. owner.h uses it to find that user.
 *
 * Root gives each entry that it creates to the owner of its directory. After a
 * planted link, and for root after any foreign one, entries are created only in
 * the directories of that link's owner.
 *
 * Any thread; the functions block.
 */
#ifndef PAWL_PATHWALK_H
#define PAWL_PATHWALK_H

#include <limits.h>
#include <sys/types.h>

struct path_entry {
    char path[PATH_MAX];
    char parent[PATH_MAX]; /* the directory that contains the entry */
    int error;             /* an errno if it cannot be examined or created */
    uid_t owner;           /* of a link itself, and not of its target */
    uid_t parent_owner;
    bool is_file;   /* the entry is a regular file */
    bool is_shared; /* the parent is world-writable or sticky */
    /* The entry is part of the working directory's path. */
    bool is_in_working_directory;
};

typedef bool pathwalk_predicate(const struct path_entry *e);

/*
 * Returns true, and sets *e, at the first entry that matches or has an error.
 * Otherwise returns false, and *e describes the last entry.
 *
 * With `creates`, a missing component is created as a directory of mode 0700,
 * and is then examined like any other, because another user may have been
 * faster. The last component is left to the caller, unless its parent is
 * sticky: in any other directory, a user who could create it could also replace
 * it later. The missing target of a link is always an error.
 */
bool pathwalk_find(const char *path, bool creates, pathwalk_predicate *matches,
                   struct path_entry *e);
/* As pathwalk_find() without `creates`, for the first entry with which this
 * user could redirect the path. */
bool pathwalk_find_user(const char *path, uid_t user, struct path_entry *e);
/* Create an empty file and its missing parents, whoever owns the path. Returns
 * 0 or an errno. */
int pathwalk_create_file(const char *directory, const char *name);

/*
 * Matches an entry that does not belong to the operator: root, the user who has
 * run sudo, the user in PAWLD_TRUSTED_UID, or the owner of "/".
 */
bool pathwalk_is_foreign(const struct path_entry *e);
/*
 * Matches a foreign entry in a shared directory, such as /tmp, unless it
 * belongs to this process's user or to the owner of its parent.
 */
bool pathwalk_is_planted(const struct path_entry *e);

#endif
