/*
 * text.h - builds a text in a buffer. No final zero is counted in its size.
 * Thread-safe.
 */
#ifndef PAWL_TEXT_H
#define PAWL_TEXT_H

#include "proto/base/base.h"

void text_add(struct buffer *b, const char *text);
void text_printf(struct buffer *b, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
