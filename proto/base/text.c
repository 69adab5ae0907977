/*
 * text.c - see text.h.
 */
#include "proto/base/text.h"

#include <openssl/asn1.h>
#include <stdarg.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void text_add(struct buffer *b, const char *text)
{
    buffer_append(b, text, strlen(text));
}

void text_printf(struct buffer *b, const char *format, ...)
{
    va_list arguments;
    char *text;
    int size;

    va_start(arguments, format);
    size = vasprintf(&text, format, arguments);
    va_end(arguments);
    ASSERT(size >= 0);
    buffer_append(b, text, (size_t)size);
    free(text);
}

bool text_to_number(struct slice text, unsigned base, uint64_t *number)
{
    uint64_t n = 0;

    for (size_t i = 0; i < text.size; i++) {
        unsigned c = text.data[i];
        unsigned digit = c <= '9' ? c - '0' : c >= 'a' ? c - 'a' + 10 : base;

        if (digit >= base || ckd_mul(&n, n, base) || ckd_add(&n, n, digit)) {
            return false;
        }
    }
    *number = n;
    return text.size > 0;
}

size_t text_printable_size(const char *data, size_t size)
{
    /* Unlike mbrtowc(), this works on a system without locales. */
    unsigned long c = 0;
    int n = UTF8_getc((const unsigned char *)data, (int)MIN(size, 4), &c);
    bool is_control =
        c < 0x20 || (c >= 0x7f && c < 0xa0) || c == 0x2028 || c == 0x2029;
    bool is_character = c < 0xd800 || (c > 0xdfff && c <= 0x10ffff);

    return n > 0 && is_character && !is_control ? (size_t)n : 0;
}

char *text_escape(char *to, const char *text)
{
    for (const char *end = text + strlen(text); text < end;) {
        size_t n = text_printable_size(text, (size_t)(end - text));

        to = n > 0 ? mempcpy(to, text, n)
                   : to + snprintf(to, 5, "\\x%02x", (unsigned char)*text);
        text += MAX(n, 1);
    }
    *to = '\0';
    return to;
}

char *text_escaped(const char *text)
{
    char *escaped = mem_alloc(strlen(text) + 1, 4);

    text_escape(escaped, text);
    return escaped;
}

bool text_is_set(const char *text)
{
    return text != nullptr && text[0] != '\0';
}

bool text_begins_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

const char *text_file_name(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash != nullptr ? slash + 1 : path;
}

int text_compare(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}
