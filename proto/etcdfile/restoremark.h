/*
 * restoremark.h - a marker file that keeps a member from starting with an empty
 * store after a restore has failed, whatever the cause. pawld writes it before
 * a restore, and pawlctl if it does not get as far as running pawld. A member
 * that has data ignores and removes it.
 */
#ifndef PAWL_RESTOREMARK_H
#define PAWL_RESTOREMARK_H

/* The file's name. It is in --data-dir itself, beside "member". */
#define RESTORE_MARK "unfinished-restore"

/*
 * Create the marker and its missing parents, unless data_dir has a member's
 * data. Root gives each new entry to the owner of its directory, so that the
 * member's user can retry the restore. After another user's symbolic link, it
 * writes only to directories of that user.
 *
 * Errors are ignored, because the restore reports its own. The function blocks,
 * and must be called before any other thread starts.
 */
void restoremark_write(const char *data_dir);

#endif
