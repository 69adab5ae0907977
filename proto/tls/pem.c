/*
 * pem.c - see pem.h.
 */
#include "proto/tls/pem.h"

#include <string.h>

size_t pem_count(struct slice file, const char *label)
{
    size_t n = 0;

    while (file.size > 0 && file.data[file.size - 1] == '\0') {
        file.size--; /* some programs write the end of their string too */
    }
    for (size_t start = 0, i = 0; i < file.size; i++) {
        const uint8_t *line = file.data + start;

        if (file.data[i] < '\t') {
            return PEM_BINARY;
        }
        if (file.data[i] == '\n' || i + 1 == file.size) {
            n += line[0] != '#' &&
                 memmem(line, i - start, "-BEGIN", 6) != nullptr &&
                 memmem(line, i - start, label, strlen(label)) != nullptr;
            start = i + 1;
        }
    }
    return n;
}
