/*
 * diskread.h - reports reads that fail, and counts each read as progress
 * (stall.h). All reads of databases and snapshots pass through this module, so
 * no thread needs a check of its own. Any thread.
 */
#ifndef PAWL_DISKREAD_H
#define PAWL_DISKREAD_H

#include <sys/types.h>

/* As pread(). A failure is logged, with the name of the file. */
ssize_t diskread_at(int fd, void *bytes, size_t size, off64_t offset);

/*
 * Returns the system's error message if the last read of this thread has
 * failed, and otherwise `text`. SQLite itself reports EIO as a malformed file.
 */
const char *diskread_error_or(const char *text);

#endif
