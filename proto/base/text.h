/*
 * text.h - builds a text in a buffer, and reads a number from one. No final
 * zero is counted in its size. Thread-safe.
 */
#ifndef PAWL_TEXT_H
#define PAWL_TEXT_H

#include "proto/base/base.h"

void text_add(struct buffer *b, const char *text);
void text_printf(struct buffer *b, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* text has only digits of base 10 or 16, in lower case. False: it has none,
 * others, or too many. */
bool text_to_number(struct slice text, unsigned base, uint64_t *number);

#endif
