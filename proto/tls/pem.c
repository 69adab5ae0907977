/*
 * pem.c - see pem.h.
 */
#include "proto/tls/pem.h"

#include <string.h>

static bool contains(struct slice line, const char *text)
{
    return memmem(line.data, line.size, text, strlen(text)) != nullptr;
}

/* Removes the first line from c->rest, and returns it. A byte order mark is
 * left out, because files that were joined may each have one. */
static struct slice take_line(struct pem_cursor *c)
{
    const uint8_t *end = memchr(c->rest.data, '\n', c->rest.size);
    struct slice line = {c->rest.data, end != nullptr
                                           ? (size_t)(end + 1 - c->rest.data)
                                           : c->rest.size};

    c->rest = (struct slice){line.data + line.size, c->rest.size - line.size};
    c->lines_read++;
    return line.size >= 3 && memcmp(line.data, "\xef\xbb\xbf", 3) == 0
               ? (struct slice){line.data + 3, line.size - 3}
               : line;
}

/* mark is "-BEGIN" or "-END". A line that is commented out has neither. */
static bool has_mark(struct slice line, const char *mark)
{
    const uint8_t *first = line.data;

    if (!contains(line, mark)) {
        return false;
    }
    while (*first == ' ' || *first == '\t') {
        first++;
    }
    return *first != '#' && *first != ';' && memcmp(first, "//", 2) != 0;
}

/* Advance c past the END line, or to the next BEGIN line if that comes first.
 */
static void skip_block(struct pem_cursor *c)
{
    struct pem_cursor ahead = *c;
    bool has_ended = false;

    while (!has_ended && ahead.rest.size > 0) {
        struct slice line = take_line(&ahead);

        if (has_mark(line, "-BEGIN")) {
            return;
        }
        has_ended = contains(line, "-END");
        *c = ahead;
    }
}

bool pem_next(struct pem_cursor *c, const char *label)
{
    while (c->rest.size > 0) {
        struct slice line = take_line(c);

        if (!contains(line, label)) {
            continue;
        }
        c->line = c->lines_read;
        /* To comment out a block, it is enough to do so with its BEGIN line. */
        if (contains(line, "-BEGIN")) {
            skip_block(c);
        }
        if (has_mark(line, "-BEGIN") || has_mark(line, "-END")) {
            c->block =
                (struct slice){line.data, (size_t)(c->rest.data - line.data)};
            return true;
        }
    }
    return false;
}

bool pem_is_binary(struct slice file)
{
    while (file.size > 0 && file.data[file.size - 1] == '\0') {
        file.size--; /* some programs write the end of their string too */
    }
    for (size_t i = 0; i < file.size; i++) {
        if (file.data[i] < '\t') {
            return true;
        }
    }
    return false;
}

size_t pem_count(struct slice file, const char *label)
{
    struct pem_cursor c = {.rest = file};
    size_t n = 0;

    while (pem_next(&c, label)) {
        n++;
    }
    return pem_is_binary(file) ? PEM_BINARY : n;
}
