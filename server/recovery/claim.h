/*
 * claim.h - makes sure that a directory has only one user: not two processes,
 * not an old and a new member, and not pawl and etcd.
 *
 * path is a member directory: the subdirectory "member" of --data-dir, which
 * has all files of a member.
 *
 * Functions that return a string return NULL on success, or an error message
 * that the caller frees.
 */
#ifndef PAWL_CLAIM_H
#define PAWL_CLAIM_H

/*
 * --restore-from builds state.db under this name, and renames it as its last
 * step. If this file exists without a state.db, a restore was interrupted or
 * has failed, and no member starts in the directory.
 */
#define RESTORE_DRAFT "restoring.db"

/* etcd needs a directory with this name, so it exits if it finds a file. */
#define ETCD_MARKER "snap"

/*
 * Check that data_dir, the parent of the member directory, has no data in a
 * place where pawld would miss it. Call this before path is created. The check
 * is a guess, so it always passes if path has all files of a member.
 */
char *claim_check_data_dir(const char *data_dir, const char *path);

/* Create the directory, unless it exists. If root does so, the directory gets
 * the owner of data_dir, who will run the member. */
char *claim_create_for_owner(const char *data_dir, const char *path);
/*
 * Lock the directory. This must happen before any file in it is read or
 * written, because SQLite creates or removes some files before it takes its own
 * locks. If create is true, a missing directory is created. *fd gets a
 * descriptor that holds the lock until it is closed, or -1 after an error.
 * On btrfs, this also turns off copy-on-write for new files in the directory.
 */
char *claim_lock(const char *path, bool create, int *fd);
/* Take the same lock, but create and change nothing. */
char *claim_lock_to_read(const char *path, int *fd);
/* Check that this user has the permission to create files in the directory, and
 * to change the databases in it. A missing directory passes. */
char *claim_check_writable(const char *path);

/*
 * Check that path has no etcd data. Next to the files of a member, such data
 * means that somebody has restored it, and expects the member to serve it.
 */
char *claim_check_no_etcd(const char *path);

/*
 * Check that path may become the directory of a new member. It must contain
 * neither etcd data nor any pawl file, which may be all that is left of a
 * member. Empty directories and files of other programs are ignored, and so are
 * the names in allowed, a list of shell patterns that ends with NULL.
 */
char *claim_check_unused(const char *path, const char *const *allowed);

/* Check that data_dir lacks the marker of a failed restore (restoremark.h). */
char *claim_check_no_restore(const char *data_dir);
/* Remove that marker, once the directory has data. Errors are ignored. */
void claim_end_restore(const char *data_dir);

/*
 * Remove what a crash or a disk error has left of a files_replace() in the
 * directory, which must be locked. Errors are ignored.
 */
void claim_remove_temporary_files(const char *path);

/*
 * Add files that keep etcd from starting in the directory of a member, where it
 * would serve an empty store. A failure is only logged, because a member must
 * be able to start on a full disk. Idempotent.
 */
void claim_mark(const char *path);

#endif
