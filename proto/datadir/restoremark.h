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
 * Returns false if the path has what a shell would have removed or expanded. No
 * member is created in such a directory, so it needs no marker.
 */
bool restoremark_is_plain_path(const char *path);

/*
 * Create the marker and its missing parents, unless data_dir has a member's
 * data. They get the owners that pathwalk.h describes, so that the member's
 * user can retry the restore. Returns 0 or an errno. The function blocks.
 */
int restoremark_write(const char *data_dir);

#endif
