/*
 * flood.c - the frames of a flood are built once, and sent on each connection.
 */
#include "tests/hostile/flood.h"

#include <netinet/in.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/base/logger.h"

#define FRAME_BYTES_MAX 16384
/* Well within the first window of a server, so no update has to be read. */
#define FLOOD_BYTES 500000

static void append_number(struct buffer *b, size_t n, int size)
{
    while (size-- > 0) {
        uint8_t byte = (uint8_t)(n >> (8 * size));

        buffer_append(b, &byte, 1);
    }
}

static void append_frame(struct buffer *b, uint8_t type, uint8_t flags,
                         size_t stream, const void *data, size_t size)
{
    append_number(b, size, 3);
    append_number(b, type, 1);
    append_number(b, flags, 1);
    append_number(b, stream, 4);
    buffer_append(b, data, size);
}

/* With the largest windows: only the socket holds responses back. */
static void append_preface(struct buffer *b)
{
    buffer_append(b, NGHTTP2_CLIENT_MAGIC, NGHTTP2_CLIENT_MAGIC_LEN);
    append_frame(b, NGHTTP2_SETTINGS, 0, 0, "\0\4\x7f\xff\xff\xff", 6);
    append_frame(b, NGHTTP2_SETTINGS, NGHTTP2_FLAG_ACK, 0, "", 0);
    append_frame(b, NGHTTP2_WINDOW_UPDATE, 0, 0, "\x7f\0\0\0", 4);
}

static void append_string(struct buffer *b, const char *text)
{
    size_t size = strlen(text);
    uint8_t rest[VARINT_BYTES_MAX];

    append_number(b, size < 127 ? size : 127, 1);
    if (size >= 127) {
        buffer_append(b, rest, pack_varint(rest, size - 127));
    }
    buffer_append(b, text, size);
}

/* It enters the table of HPACK, so that later calls are as small as possible.
 */
static void append_header(struct buffer *b, const char *name, const char *value)
{
    append_number(b, 0x40, 1);
    append_string(b, name);
    append_string(b, value);
}

static void append_call(struct flood *f, size_t stream, struct buffer *body)
{
    struct buffer head = {0};

    buffer_append(&head, "\x83\x86", 2); /* POST, http */
    if (stream == 1) {
        append_header(&head, ":path", f->method->path);
        append_header(&head, "content-type", "application/grpc");
        append_header(&head, f->token != NULL ? "token" : "x",
                      f->token != NULL ? f->token : "");
    } else {
        buffer_append(&head, "\xc0\xbf\xbe", 3); /* the same, from the table */
    }
    append_frame(&f->frames, NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS, stream,
                 head.data, head.size);
    buffer_release(&head);
    for (size_t at = 0; at < body->size; at += FRAME_BYTES_MAX) {
        size_t left = body->size - at;
        bool ends = left <= FRAME_BYTES_MAX && !f->method->client_streams;

        append_frame(&f->frames, NGHTTP2_DATA,
                     ends ? NGHTTP2_FLAG_END_STREAM : 0, stream,
                     body->data + at,
                     left < FRAME_BYTES_MAX ? left : FRAME_BYTES_MAX);
    }
    body->size = 0;
}

static void build_frames(struct flood *f)
{
    size_t per_call =
        f->method->client_streams ? 1 + f->n_requests / f->n_streams : 1;
    struct buffer body = {0}, request = {0};
    size_t n = 0, stream = 1;
    bool is_last = false;

    f->frames = (struct buffer){0};
    append_preface(&f->frames);
    while (!is_last) {
        request.size = 0;
        request_pack(&f->pattern, n++, &request, NULL);
        append_number(&body, request.size, 5);
        buffer_append(&body, request.data, request.size);
        is_last =
            n == f->n_requests || f->frames.size + body.size >= FLOOD_BYTES;
        if (is_last || n % per_call == 0) {
            append_call(f, stream, &body);
            stream += 2;
        }
    }
    f->n_requests = n;
    f->n_bytes = f->frames.size;
    buffer_release(&body);
    buffer_release(&request);
}

static struct sockaddr_in loopback(size_t host, int port)
{
    return (struct sockaddr_in){
        .sin_family = AF_INET,
        .sin_port = htons((uint16_t)port),
        .sin_addr.s_addr = htonl(INADDR_LOOPBACK + (uint32_t)host),
    };
}

void flood_start(struct flood *f, int port)
{
    const struct linger reset = {1, 0}; /* so that no port stays in use */

    build_frames(f);
    for (size_t i = 0; i < f->n_connections; i++) {
        struct sockaddr_in from = loopback(1 + i % f->n_addresses, 0);
        struct sockaddr_in to = loopback(0, port);
        int fd = socket(AF_INET, SOCK_STREAM, 0);

        if (setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset)) != 0 ||
            bind(fd, (struct sockaddr *)&from, sizeof(from)) != 0 ||
            connect(fd, (struct sockaddr *)&to, sizeof(to)) != 0) {
            log_die("cannot connect: %m");
        }
        f->connections[i].fd = fd;
        f->connections[i].sent = 0;
    }
}

/* Errors are ignored: a member may close these connections. */
bool flood_round(struct flood *f)
{
    bool is_active = false;

    for (size_t i = 0; i < f->n_connections; i++) {
        int fd = f->connections[i].fd;
        size_t *sent = &f->connections[i].sent;
        ssize_t size =
            *sent == f->frames.size
                ? 0
                : send(fd, f->frames.data + *sent, f->frames.size - *sent,
                       MSG_DONTWAIT | MSG_NOSIGNAL);
        static uint8_t unused[1 << 20];

        if (size > 0) {
            *sent += (size_t)size;
            is_active = true;
        }
        ASSERT(f->read_bytes <= sizeof(unused));
        if (f->read_bytes > 0 &&
            recv(fd, unused, f->read_bytes, MSG_DONTWAIT | MSG_TRUNC) > 0) {
            is_active = true;
        }
    }
    return is_active;
}

void flood_stop(struct flood *f)
{
    for (size_t i = 0; i < f->n_connections; i++) {
        close(f->connections[i].fd);
    }
    buffer_release(&f->frames);
}

void flood_print(const struct flood *f)
{
    struct buffer request = {0}, text = {0};

    request_pack(&f->pattern, 0, &request, &text);
    buffer_append(&text, "", 1);
    printf("  %zu connections from %zu addresses read %zu bytes a round; each "
           "sends %zu requests of %zu bytes:\n    %s %s\n",
           f->n_connections, f->n_addresses, f->read_bytes, f->n_requests,
           request.size, f->method->path, (const char *)text.data);
    buffer_release(&request);
    buffer_release(&text);
}
