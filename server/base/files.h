/*
 * files.h - operations on whole files. What SQLite does within its files is not
 * here. In the simulator, the system calls go to simulated disks
 * (tests/sim/disk/files.c).
 *
 * Functions that return int return 0 or an errno. After an error it is unknown
 * whether the file is the old or the new one. Any thread; they block.
 */
#ifndef PAWL_FILES_H
#define PAWL_FILES_H

#include <stddef.h>
#include <stdint.h>

/* Does this errno mean that the disk is full, or that a quota is exceeded? */
bool files_is_no_space(int error);

/* Returns true if path exists; false if it does not, or if the check fails. */
bool files_exist(const char *path);
/* As files_exist(), but returns an errno if the check fails. */
int files_check_exists(const char *path, bool *exists);
/* Create a directory and its parents, durably. Returns 0 if it exists. */
int files_make_directory(const char *path);
/*
 * Find an entry of a directory whose name matches a pattern of wanted, and none
 * of except. Patterns are the shell's; both lists end with NULL. Directories
 * without any file are skipped. The caller frees *name, which is NULL if there
 * is no such entry or no such directory.
 */
int files_find(const char *directory, const char *const *wanted,
               const char *const *except, char **name);
/*
 * Call visit with the path of each entry of a directory whose name matches a
 * pattern of wanted, in alphabetical order. visit may remove the entry.
 */
int files_each(const char *directory, const char *const *wanted,
               void (*visit)(void *context, const char *path), void *context);
/* Read at most capacity bytes. Returns ENOENT if there is no such file. */
int files_read(const char *path, char *bytes, size_t capacity, size_t *size);

/* Make renames, new files and removals in the directory of path durable. */
int files_sync_directory(const char *path);

/* The next four functions have synced their change when they return. */
int files_rename(const char *from, const char *to);
/*
 * Write a whole file. After a crash the file is the old or the new one, never a
 * mixture, and PATH.new may be left; see claim_remove_temporary_files().
 */
int files_replace(const char *path, const char *bytes, size_t size);
/*
 * Overwrite bytes of an existing file in place, with a single sync. After a
 * crash or an error, these bytes may be a mixture of old and new ones.
 */
int files_overwrite(const char *path, size_t offset, const char *bytes,
                    size_t size);
int files_remove(const char *path); /* returns 0 if it does not exist */

/* Remove a file that is not needed, if it exists. Not synced: after a crash it
 * may exist again. */
void files_remove_unsynced(const char *path);

/*
 * Does the disk of path have space for a snapshot of this many bytes, or for
 * that many further bytes of a snapshot? The log needs 64 MiB to stay free, or
 * a quarter of the disk if that is less. A file system that reports neither a
 * size nor free space is assumed to have space. If the result is false, error
 * gets the reason.
 */
bool files_have_space(const char *path, uint64_t bytes, char *error,
                      size_t error_size);

#endif
