/*
 * utf8.h - checks texts for clients. A protobuf string must be UTF-8; if it is
 * not, clients in other languages cannot decode the message.
 *
 */
#ifndef PAWL_UTF8_H
#define PAWL_UTF8_H

#include <stdbool.h>
#include <stddef.h>

/* Is it valid UTF-8, in the shortest form, without control characters? */
bool utf8_is_plain_text(const char *text);
/* The size of the first character if it is plain in that sense; otherwise 0. */
size_t utf8_plain_bytes(const char *text);

#endif
