/*
 * inodes.h - detects that the files of an open database are no longer at
 * their paths.
 *
 * A process can write and sync a file that was deleted, moved or replaced, and
 * no call fails. But the next start does not find that data. Any thread; the
 * functions block.
 */
#ifndef PAWL_INODES_H
#define PAWL_INODES_H

#include <sys/types.h>

#define INODES_FILES 2 /* the database and its WAL */

/* No other file can get the inode of a file while that file is open. */
struct inodes {
    struct file_inode {
        bool is_known; /* false if stat() has failed; then it is not checked */
        dev_t device;
        ino_t inode;
    } files[INODES_FILES];
};

/* Record the files of the database at path. It and its WAL must be open. */
void inodes_record(struct inodes *p, const char *path);
/*
 * Returns the path, from malloc, at which a recorded file is missing or has
 * been replaced. Returns NULL if there is none. A disk error proves nothing, so
 * the result is NULL then too.
 */
char *inodes_find_lost(const struct inodes *p, const char *path);

#endif
