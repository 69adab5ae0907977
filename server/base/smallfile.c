/*
 * smallfile.c - one line of text: kind, numbers in hexadecimal, their checksum.
 */
#include "server/base/smallfile.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#include "proto/base/base.h"
#include "server/base/files.h"

#define LINE_BYTES 512

/* Format the whole line; returns its size. */
static size_t format_line(char *line, const char *kind, const uint64_t *numbers,
                          size_t n)
{
    int size = snprintf(line, LINE_BYTES, "%s", kind);

    for (size_t i = 0; i < n; i++) {
        size += snprintf(line + size, LINE_BYTES - (size_t)size, " %" PRIx64,
                         numbers[i]);
        ASSERT(size < LINE_BYTES - 32);
    }
    size +=
        snprintf(line + size, LINE_BYTES - (size_t)size, " %016" PRIx64 "\n",
                 (uint64_t)XXH3_64bits(line, (size_t)size));
    return (size_t)size;
}

enum smallfile_status smallfile_read(const char *path, const char *kind,
                                     uint64_t *numbers, size_t n)
{
    char line[LINE_BYTES], again[LINE_BYTES];
    size_t size, length = strlen(kind);
    int error = files_read(path, line, sizeof(line) - 1, &size);
    const char *at = line + length;
    char *end;

    if (error != 0) {
        errno = error;
        return error == ENOENT ? SMALLFILE_NONE : SMALLFILE_FAILED;
    }
    line[size] = '\0';
    if (size < length || memcmp(line, kind, length) != 0) {
        return SMALLFILE_DAMAGED;
    }
    for (size_t i = 0; i < n; i++) {
        numbers[i] = strtoull(at, &end, 16);
        at = end;
    }
    length = format_line(again, kind, numbers, n);
    return size == length && memcmp(line, again, length) == 0
               ? SMALLFILE_OK
               : SMALLFILE_DAMAGED;
}

int smallfile_write(const char *path, const char *kind, const uint64_t *numbers,
                    size_t n)
{
    char line[LINE_BYTES];
    size_t size = format_line(line, kind, numbers, n);

    return files_replace(path, line, size);
}

void smallfile_remove_temporary(const char *path)
{
    char *fresh = mem_printf("%s.new", path);

    if (files_exist(fresh)) {
        /* If this fails, the file stays, which does no harm. */
        (void)files_remove(fresh);
    }
    free(fresh);
}
