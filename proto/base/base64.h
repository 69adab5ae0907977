/*
 * base64.h - base64 of RFC 4648. Output buffers are the caller's. Any thread.
 */
#ifndef PAWL_BASE64_H
#define PAWL_BASE64_H

#include "proto/base/base.h"

#define BASE64_BYTES(size) (((size) + 2) / 3 * 4)
/* Without padding, as gRPC prefers. Returns the length. */
size_t base64_encode(char *out, const uint8_t *data, size_t size);
/* Append the bytes to text, in base64 with padding. */
void base64_append(struct buffer *text, struct slice bytes);
/*
 * Decode base64 with or without padding and line breaks, also with the alphabet
 * for URLs. out has 3 bytes for each 4 of text, rounded up.
 * Returns false if text is not base64.
 */
bool base64_decode(uint8_t *out, size_t *out_size, struct slice text);

#endif
