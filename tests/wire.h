/*
 * wire.h - sockets and HTTP/2 frames for clients that break the rules: they
 * flood a server, stop halfway, or never read. Other clients use proto/rpc.
 *
 * The frames are appended to a buffer, which the test sends as it likes.
 * proto/rpc/raw_client.h adds a session that decodes the responses.
 */
#ifndef TESTS_WIRE_H
#define TESTS_WIRE_H

#include "proto/base/base.h"

/* Flow control windows of a stream, in bytes. */
#define WIRE_WINDOW_DEFAULT 65535
#define WIRE_WINDOW_MAX 0x7fffffff

struct wire_socket {
    const char *address; /* "127.0.0.9:2379"; NULL: port on 127.0.0.1 */
    int port;
    size_t from;       /* offset of the source address from 127.0.0.1 */
    int receive_bytes; /* the size of the socket's buffer; 0: the default */
};

/* Returns a blocking socket, which the caller closes. A failure aborts. */
int wire_connect(struct wire_socket s);

void wire_frame(struct buffer *b, uint8_t type, uint8_t flags, size_t stream,
                const void *data, size_t size);

/*
 * Begin a connection. Only the flow control windows of streams limit the
 * responses.
 */
void wire_preface(struct buffer *b, size_t window_bytes);
/* Change the window of all streams. */
void wire_window(struct buffer *b, size_t window_bytes);

struct wire_header {
    const char *name, *value;
};

/*
 * Begin a gRPC call. All calls of a connection must have the same path and
 * metadata, because later streams only refer to the headers of stream 1.
 */
void wire_call(struct buffer *b, size_t stream, const char *path,
               const struct wire_header *metadata, size_t n_metadata);
/* Begin a request with arbitrary headers: append each of them to a header
 * block, and then append the frames for that block. */
void wire_header(struct buffer *block, struct wire_header h);
void wire_headers(struct buffer *b, size_t stream, const struct buffer *block);
/* Append a packed message with its gRPC prefix to the body of a call. */
void wire_message(struct buffer *body, const struct buffer *message);
/* Append the DATA frames for a part of a body. */
void wire_data(struct buffer *b, size_t stream, const struct buffer *body,
               bool ends_stream);

#endif
