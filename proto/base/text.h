/*
 * text.h - builds strings in a buffer, parses numbers, and compares strings.
 * The size of the buffer does not include a terminating zero. Thread-safe.
 */
#ifndef PAWL_TEXT_H
#define PAWL_TEXT_H

#include "proto/base/base.h"

void text_add(struct buffer *b, const char *text);
void text_printf(struct buffer *b, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/*
 * Parse digits of base 10 or 16, in lower case. Returns false if text is empty,
 * has other characters, or overflows.
 */
bool text_to_number(struct slice text, unsigned base, uint64_t *number);

/* Returns the size in bytes of the character at data, or 0 if it is not valid
 * UTF-8, or is a control character or a line separator. */
size_t text_printable_size(const char *data, size_t size);
/* Copy text, with \xNN for each byte that is not printable. to needs 4 bytes
 * for each byte of text, plus one. Returns the position of the final zero. */
char *text_escape(char *to, const char *text);
/* The same, as a new string that the caller frees. */
char *text_escaped(const char *text);

/* Returns false for NULL and for the empty string. */
bool text_is_set(const char *text);
bool text_begins_with(const char *text, const char *prefix);
/* Returns the part of path after its last slash, or all of it. */
const char *text_file_name(const char *path);
/* The comparison function with which qsort() sorts an array of strings. */
int text_compare(const void *a, const void *b);

#endif
