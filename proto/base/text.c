/*
 * text.c - see text.h.
 */
#include "proto/base/text.h"

#include <stdarg.h>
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

        if (digit >= base || __builtin_mul_overflow(n, base, &n) ||
            __builtin_add_overflow(n, digit, &n)) {
            return false;
        }
    }
    *number = n;
    return text.size > 0;
}

bool text_is_set(const char *text)
{
    return text != NULL && text[0] != '\0';
}

bool text_begins_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

int text_compare(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}
