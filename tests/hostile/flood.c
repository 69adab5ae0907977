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
#define VARIED_BYTES 12000000 /* of all connections */
/* The socket of a slow reader takes little, so the member holds the rest. */
#define SLOW_SOCKET_BYTES 4096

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

/*
 * The preface sets the largest windows, so that only the socket holds responses
 * back.
 */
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

/*
 * The header enters HPACK's table, so that later calls are as small as
 * possible.
 */
static void append_header(struct buffer *b, const char *name, const char *value)
{
    append_number(b, 0x40, 1);
    append_string(b, name);
    append_string(b, value);
}

static void append_call(const struct flood *f, size_t stream,
                        struct buffer *body, struct buffer *frames)
{
    struct flood_header headers[3 + ARRAY_LENGTH(f->metadata)] = {
        {":path", f->method->path},
        {"content-type", "application/grpc"},
        {f->token != NULL ? "token" : "x", f->token != NULL ? f->token : ""},
    };
    struct buffer head = {0};
    size_t n = 3;

    for (; n < ARRAY_LENGTH(headers) && f->metadata[n - 3].name != NULL; n++) {
        headers[n] = f->metadata[n - 3];
    }
    buffer_append(&head, "\x83\x86", 2); /* POST, http */
    for (size_t i = 0; i < n; i++) {
        if (stream == 1) {
            append_header(&head, headers[i].name, headers[i].value);
        } else { /* from the table, in which the newest entry is number 62 */
            append_number(&head, 0x80 | (62 + n - 1 - i), 1);
        }
    }
    append_frame(frames, NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS, stream,
                 head.data, head.size);
    buffer_release(&head);
    for (size_t at = 0; at < body->size; at += FRAME_BYTES_MAX) {
        size_t left = body->size - at;
        bool ends = left <= FRAME_BYTES_MAX && !f->method->client_streams;

        append_frame(frames, NGHTTP2_DATA, ends ? NGHTTP2_FLAG_END_STREAM : 0,
                     stream, body->data + at,
                     left < FRAME_BYTES_MAX ? left : FRAME_BYTES_MAX);
    }
    body->size = 0;
}

static void build_frames(struct flood *f, size_t connection)
{
    size_t per_call =
        f->method->client_streams ? 1 + f->n_requests / f->n_streams : 1;
    size_t stride = f->is_varied ? f->n_connections : 1;
    size_t bytes_max = VARIED_BYTES / stride < FLOOD_BYTES
                           ? VARIED_BYTES / stride
                           : FLOOD_BYTES;
    struct buffer *frames = &f->connections[connection].frames;
    struct buffer body = {0}, request = {0};
    size_t n = 0, stream = 1;
    bool is_last = false;

    append_preface(frames);
    while (!is_last) {
        request.size = 0;
        request_pack(&f->pattern, f->first_number + connection + stride * n++,
                     &request, NULL);
        append_number(&body, request.size, 5);
        buffer_append(&body, request.data, request.size);
        is_last = n == f->n_requests || frames->size + body.size >= bytes_max;
        if (is_last || n % per_call == 0) {
            append_call(f, stream, &body, frames);
            stream += 2;
        }
    }
    f->n_requests = n;
    buffer_release(&body);
    buffer_release(&request);
}

static const struct buffer *frames_of(const struct flood *f, size_t connection)
{
    return &f->connections[f->is_varied ? connection : 0].frames;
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
    const int slow_bytes = SLOW_SOCKET_BYTES;

    f->n_bytes = 0;
    for (size_t i = 0; i < f->n_connections; i++) {
        struct sockaddr_in from =
            loopback(1 + f->first_address + i % f->n_addresses, 0);
        struct sockaddr_in to = loopback(0, port);
        int fd = socket(AF_INET, SOCK_STREAM, 0);

        if (setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset)) != 0 ||
            (f->read_bytes < SLOW_SOCKET_BYTES &&
             setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &slow_bytes,
                        sizeof(slow_bytes)) != 0) ||
            bind(fd, (struct sockaddr *)&from, sizeof(from)) != 0 ||
            connect(fd, (struct sockaddr *)&to, sizeof(to)) != 0) {
            log_die("cannot connect: %m");
        }
        f->connections[i].fd = fd;
        f->connections[i].sent = 0;
        f->connections[i].frames = (struct buffer){0};
        if (i == 0 || f->is_varied) {
            build_frames(f, i);
        }
        f->n_bytes += frames_of(f, i)->size;
    }
}

/* Errors are ignored: a member may close these connections. */
bool flood_round(struct flood *f)
{
    bool is_active = false;

    for (size_t i = 0; i < f->n_connections; i++) {
        int fd = f->connections[i].fd;
        const struct buffer *frames = frames_of(f, i);
        size_t *sent = &f->connections[i].sent;
        ssize_t size =
            *sent == frames->size
                ? 0
                : send(fd, frames->data + *sent, frames->size - *sent,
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
        buffer_release(&f->connections[i].frames);
    }
}

void flood_print(const struct flood *f)
{
    struct buffer request = {0}, text = {0};

    request_pack(&f->pattern, f->first_number, &request, &text);
    buffer_append(&text, "", 1);
    printf("  %zu connections from %zu addresses read %zu bytes a round; each "
           "sends %zu requests of %zu bytes:\n    %s %s\n",
           f->n_connections, f->n_addresses, f->read_bytes, f->n_requests,
           request.size, f->method->path, (const char *)text.data);
    for (size_t i = 0;
         i < ARRAY_LENGTH(f->metadata) && f->metadata[i].name != NULL; i++) {
        printf("    with %s\n", f->metadata[i].name);
    }
    buffer_release(&request);
    buffer_release(&text);
}
