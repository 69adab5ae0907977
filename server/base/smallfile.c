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

size_t smallfile_format(char *line, const char *kind, const uint64_t *numbers,
                        size_t n)
{
    int size = snprintf(line, SMALLFILE_LINE_BYTES, "%s", kind);

    for (size_t i = 0; i < n; i++) {
        size += snprintf(line + size, SMALLFILE_LINE_BYTES - (size_t)size,
                         " %" PRIx64, numbers[i]);
        ASSERT(size < SMALLFILE_LINE_BYTES - 32);
    }
    size += snprintf(line + size, SMALLFILE_LINE_BYTES - (size_t)size,
                     " %016" PRIx64 "\n",
                     (uint64_t)XXH3_64bits(line, (size_t)size));
    return (size_t)size;
}

bool smallfile_parse(const char *line, const char *kind, uint64_t *numbers,
                     size_t n)
{
    char again[SMALLFILE_LINE_BYTES];
    const char *at = line;
    char *end;

    if (strncmp(line, kind, strlen(kind)) != 0) {
        return false;
    }
    at += strlen(kind);
    for (size_t i = 0; i < n; i++) {
        numbers[i] = strtoull(at, &end, 16);
        at = end;
    }
    (void)smallfile_format(again, kind, numbers, n);
    return strcmp(line, again) == 0;
}

enum smallfile_status smallfile_read(const char *path, const char *kind,
                                     uint64_t *numbers, size_t n)
{
    char line[SMALLFILE_LINE_BYTES];
    size_t size;
    int error = files_read(path, line, sizeof(line) - 1, &size);

    if (error != 0) {
        errno = error;
        return error == ENOENT ? SMALLFILE_NONE : SMALLFILE_FAILED;
    }
    line[size] = '\0';
    return strlen(line) == size && smallfile_parse(line, kind, numbers, n)
               ? SMALLFILE_OK
               : SMALLFILE_CORRUPT;
}

int smallfile_write(const char *path, const char *kind, const uint64_t *numbers,
                    size_t n)
{
    char line[SMALLFILE_LINE_BYTES];
    size_t size = smallfile_format(line, kind, numbers, n);

    return files_replace(path, line, size);
}
