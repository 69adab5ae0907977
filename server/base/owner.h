/*
 * owner.h - keeps a command that root runs from writing through the links of
 * another user.
 *
 * The owner of a directory can replace anything below it with a link, also
 * between a check and the open() that follows it. So the command does not look
 * for links: it becomes that user, and the kernel rejects each write that the
 * user could not make. This also covers the files that SQLite opens.
 *
 * A path is controlled by the owner of its first directory, link or file that
 * does not belong to the operator (pathwalk.h).
 */
#ifndef PAWL_OWNER_H
#define PAWL_OWNER_H

#include <stddef.h>

/*
 * If this process runs as root, and another user controls the path of
 * directory, become that user permanently. The process may still read all
 * files, unless that user may control one of the paths in inputs, and so could
 * have a secret file copied into the directory. The input "-" is standard
 * input.
 *
 * Missing parents are created. The directory itself is created only in a sticky
 * parent, so that the caller can still tell whether it has been used before.
 *
 * For any user, it is a failure if an entry of directory is planted
 * (pathwalk.h), or cannot be examined or created.
 *
 * Call this before the first write, and before any thread starts. A failure
 * terminates the process.
 */
void owner_become(const char *directory, char *const *inputs, size_t n_inputs);
/*
 * Open a regular file for reading as root, before owner_become(). Returns a
 * descriptor that the caller closes, or -1 if this process is not root, the
 * file is a link or cannot be opened, or another user controls its directory.
 */
int owner_open_input(const char *path);

#endif
