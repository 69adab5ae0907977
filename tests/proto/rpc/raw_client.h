/*
 * raw_client.h - an HTTP/2 client that sends exactly what a test wants, valid
 * or not, and does not open its flow control windows by itself; or only a
 * socket.
 */
#ifndef RAW_CLIENT_H
#define RAW_CLIENT_H

#include <nghttp2/nghttp2.h>

#include "tests/proto/rpc/world.h"

#define RAW_STREAMS 128
#define RAW_HEADERS 2100 /* of a request */

struct raw_stream {
    struct buffer body; /* to send */
    size_t body_start;
    bool body_ends;
    int http_status;
    int grpc_status; /* -1: none */
    int n_blocks;    /* header blocks received */
    int n_data;      /* DATA frames received */
    char content_type[64], message[512];
    struct buffer fields; /* all received headers, as "name: value\n" */
    struct buffer data;   /* received */
    bool ended;           /* END_STREAM came */
    bool closed;
    bool reset; /* RST_STREAM came */
    uint32_t reset_code;
};

struct raw {
    struct world *w;
    int fd;
    bool eof;
    bool goaway;
    unsigned n_pings, n_pongs; /* received pings, and responses to ours */
    bool settings;
    nghttp2_session *session; /* NULL: just a socket */
    struct raw_stream streams[RAW_STREAMS];
    struct buffer input; /* of a socket without session */
};

/* Connect a plain socket. */
void raw_connect(struct raw *raw, struct world *w);
/* Connect from 127.0.0.host. */
void raw_connect_from(struct raw *raw, struct world *w, int host);
/*
 * Connect, and start HTTP/2. Flow control windows are not opened automatically.
 */
void raw_open(struct raw *raw, struct world *w);
void raw_open_from(struct raw *raw, struct world *w, int host);
/*
 * Before anything is sent, replace the socket with one in which the server can
 * leave only a few KiB unread.
 */
void raw_use_small_socket(struct raw *raw);
void raw_close(struct raw *raw);

/* Write the bytes unchanged. */
void raw_write(struct raw *raw, const void *data, size_t size);
/* Write and read what is pending, and call world_iteration(). */
void raw_iteration(struct raw *raw);
#define raw_until(raw, x) wait_until(x, raw_iteration(raw))

/*
 * headers has names and values in turn, and ends with NULL. If body is NULL,
 * END_STREAM is set on the HEADERS frame.
 */
int32_t raw_request(struct raw *raw, const char *const *headers,
                    const void *body, size_t size, bool end);
/* Send a request with the usual headers for this path. */
int32_t raw_post(struct raw *raw, const char *path, const void *body,
                 size_t size, bool end);
/* Send more of a body that has not ended. */
void raw_send_data(struct raw *raw, int32_t id, const void *body, size_t size,
                   bool end);
struct raw_stream *raw_stream(struct raw *raw, int32_t id);
/* Append a RangeRequest with its gRPC prefix. */
void raw_message(struct buffer *b, const char *key, size_t key_size,
                 int64_t limit);

#endif
