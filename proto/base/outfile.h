/*
 * outfile.h - writes an output file atomically. It appears under its name only
 * when it is complete and synced.
 *
 *     outfile_open_private(), outfile_open_public() or outfile_create()
 *     outfile_write()..., outfile_commit()
 *     outfile_close()      always; discards what was not committed
 *
 * Until the commit the file has no name (O_TMPFILE), so nothing is left behind,
 * however the process exits. Where that is not possible, as on NFS, it has a
 * temporary name, and the caller should handle signals.
 *
 * If a function returns false, errno has the reason. Any thread; the functions
 * block.
 */
#ifndef PAWL_OUTFILE_H
#define PAWL_OUTFILE_H

#include <stddef.h>
#include <sys/types.h>

struct outfile {
    int fd;
    char *path;      /* NULL: a stream, see outfile_is_stream() */
    char *temporary; /* the file's name until the commit */
    bool replaces;   /* otherwise, temporary is the same as path */
    bool has_name;   /* a file named temporary exists */
};

/*
 * Returns true for "-", which is standard output, for a device or link directly
 * in /dev, /dev/fd or /proc/self/fd, and for a pipe of this user. Nobody else
 * can have put a reader behind these names.
 */
bool outfile_is_stream(const char *path);
/*
 * Returns true if path names a descriptor that is not open, such as /dev/fd/3
 * after sudo has closed it. Call this before the process opens descriptors of
 * its own, because one of them may get that number.
 */
bool outfile_is_closed_descriptor(const char *path);

/*
 * Open path for secret data. A stream is written directly. Otherwise, a new
 * file of mode 0600 replaces the name, even if that is a link, and inherits
 * nothing. Any other name of a pipe, a device or standard output fails with
 * EEXIST.
 */
bool outfile_open_private(struct outfile *f, const char *path);
/*
 * Open path for data that anyone may read. Links are followed. An existing file
 * is replaced by one with its owner and permissions, if this user may set them.
 * Otherwise the file gets mode 0644, less the umask.
 */
bool outfile_open_public(struct outfile *f, const char *path);
/*
 * Create a new file. If path exists, this function or the commit fails with
 * EEXIST.
 */
bool outfile_create(struct outfile *f, const char *path, mode_t mode);
bool outfile_write(struct outfile *f, const void *data, size_t size);
bool outfile_commit(struct outfile *f);
void outfile_close(struct outfile *f); /* preserves errno */

#endif
