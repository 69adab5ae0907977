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
