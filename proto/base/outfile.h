/*
 * outfile.h - writes an output file atomically. It appears under its name only
 * when it is complete and synced.
 *
 *     outfile_open() or outfile_create(), outfile_write()..., outfile_commit()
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

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

struct outfile {
    int fd;
    char *path;      /* NULL: a stream, see outfile_is_stream() */
    char *temporary; /* the file's name until the commit */
    bool has_name;   /* a file named temporary exists */
};

/* Returns true if path is "-", or another name of standard output. */
bool outfile_is_stdout(const char *path);
/*
 * Returns true for standard output, a pipe or a device. These are written
 * directly, without a temporary file.
 */
bool outfile_is_stream(const char *path);

/*
 * Open path for writing. Symbolic links are followed. An existing file is
 * replaced by one with its owner and permissions, if this user may set them.
 * Otherwise the file gets mode, less the umask.
 *
 * A planted file or link (path.h) is replaced as if it did not exist. A planted
 * directory in path is an error, also for outfile_create(). In a shared
 * directory, the permissions never exceed mode.
 */
bool outfile_open(struct outfile *f, const char *path, mode_t mode);
/*
 * Create a new file. If path exists, this function or the commit fails with
 * EEXIST.
 */
bool outfile_create(struct outfile *f, const char *path, mode_t mode);
/* Returns a message for errno after a failure on path. The caller frees it. */
char *outfile_describe_error(const char *path);
bool outfile_write(struct outfile *f, const void *data, size_t size);
bool outfile_commit(struct outfile *f);
void outfile_close(struct outfile *f); /* preserves errno */

#endif
