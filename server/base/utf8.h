/*
 * utf8.h - validates strings that are sent to clients. A protobuf string must
 * be UTF-8; if it is not, clients in other languages cannot decode the message.
 *
 */
#ifndef PAWL_UTF8_H
#define PAWL_UTF8_H

/* Returns true if the string is valid UTF-8, without overlong encodings and
 * without control characters. */
bool utf8_is_plain_text(const char *text);

#endif
