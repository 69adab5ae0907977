/*
 * unpack.c - copies a stream to a file. zlib passes data that is not compressed
 * through unchanged, so one loop serves both kinds of input.
 */
#include "server/backup/unpack.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

#include "proto/base/base.h"
#include "proto/base/fdwrite.h"
#include "server/base/files.h"

#define CHUNK_BYTES ((unsigned)1 << 20)
#define GZIP_MAGIC "\x1f\x8b"

bool unpack_is_needed(const char *source)
{
    char start[sizeof(GZIP_MAGIC) - 1];
    struct stat st;
    size_t size;

    if (strcmp(source, "-") == 0) {
        return true;
    }
    if (stat(source, &st) != 0) {
        return false;
    }
    return !S_ISREG(st.st_mode) ||
           (files_read(source, start, sizeof(start), &size) == 0 &&
            size == sizeof(start) && memcmp(start, GZIP_MAGIC, size) == 0);
}

/* Returns the error of the last gzread(), or NULL if that has reached the end.
 * errno must still be as gzread() has left it. */
static char *read_error(gzFile in)
{
    int error = errno, code;

    /*
     * zlib's error text is not used, because it names a file descriptor and not
     * the file.
     */
    (void)gzerror(in, &code);
    switch (code) {
    case Z_OK:
        return nullptr;
    case Z_ERRNO:
        return mem_printf("cannot read the file: %s", strerror(error));
    case Z_BUF_ERROR:
        return mem_strdup("the file is corrupt: truncated gzip data");
    default:
        return mem_strdup("the file is corrupt: invalid gzip data");
    }
}

static char *copy(gzFile in, int out, const char *path)
{
    uint8_t *chunk = mem_alloc(CHUNK_BYTES, 1);
    char *error = nullptr, why[512];
    int n;

    while (error == nullptr && (n = gzread(in, chunk, CHUNK_BYTES)) > 0) {
        /*
         * A file that is smaller than one chunk is exempt from the free space
         * check.
         */
        if ((unsigned)n == CHUNK_BYTES &&
            !files_have_space(path, CHUNK_BYTES, why, sizeof(why))) {
            error = mem_printf("the disk containing %s is nearly full; free "
                               "some space, and retry the restore",
                               path);
        } else if (fdwrite_all(out, chunk, (size_t)n) != 0) {
            error = mem_printf("cannot write %s: %s", path, strerror(errno));
        }
    }
    error = error != nullptr ? error : read_error(in);
    free(chunk);
    return error;
}

char *unpack_to(const char *source, const char *path)
{
    gzFile in = strcmp(source, "-") == 0 ? gzdopen(STDIN_FILENO, "rb")
                                         : gzopen(source, "rbe");
    char *error;
    int out;

    if (in == nullptr) {
        return mem_printf("cannot open the file: %s", strerror(errno));
    }
    out = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    error = out >= 0 ? copy(in, out, path) : nullptr;
    if ((out < 0 || close(out) != 0) && error == nullptr) {
        error = mem_printf("cannot write %s: %s", path, strerror(errno));
    }
    (void)gzclose(in); /* copy() has reported its errors */
    if (error != nullptr) {
        files_remove_unsynced(path);
    }
    return error;
}
