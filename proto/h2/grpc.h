/*
 * grpc.h - encodings of gRPC over HTTP/2: message prefixes, grpc-timeout,
 * grpc-message. Pure functions. Output buffers are the caller's.
 */
#ifndef PAWL_GRPC_H
#define PAWL_GRPC_H

#include "proto/base/base.h"

/* Before each message: a flag of one byte, and its length in four bytes,
 * big-endian. */
#define GRPC_PREFIX_BYTES 5

void grpc_put_prefix(uint8_t *out, size_t message_bytes);
/* *flag is 0 for a plain message, 1 for a compressed one, or else invalid. */
void grpc_get_prefix(const uint8_t *in, uint8_t *flag, size_t *message_bytes);

/*
 * Parse "250m" and so on: 1 to 8 digits and a unit of H M S m u n. *ms is
 * rounded up, so that a short timeout is not taken for one that has passed.
 * Returns false if the text is malformed.
 */
bool grpc_parse_timeout(struct slice text, uint64_t *ms);
#define GRPC_TIMEOUT_BYTES 12
/* Format a timeout, with a NUL, into GRPC_TIMEOUT_BYTES. Returns its length. */
size_t grpc_format_timeout(char *out, uint64_t ms);

/*
 * The maximum number of bytes that percent-encoding may produce, without a NUL.
 */
#define GRPC_PERCENT_BYTES(size) (3 * (size))
/*
 * Encode '%' and all bytes except printable ASCII as %XX. Returns the length.
 */
size_t grpc_percent_encode(char *out, const char *text, size_t size);
/* Malformed %XX stays unchanged. out has size bytes; it may be text itself.
 * Returns the length. */
size_t grpc_percent_decode(char *out, const char *text, size_t size);

/* Accepts "application/grpc", optionally with "+subtype" or ";parameters". */
bool grpc_is_content_type(struct slice value);

#endif
