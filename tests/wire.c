/*
 * wire.c - frames (RFC 9113) and headers (RFC 7541), written by hand.
 */
#include "tests/wire.h"

#include <netinet/in.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/net.h"
#include "proto/h2/grpc.h"

#define FRAME_BYTES_MAX 16384
#define NEWEST_TABLE_ENTRY 62

int wire_connect(struct wire_socket s)
{
    struct sockaddr_in from = {.sin_family = AF_INET}, to = from;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    from.sin_addr.s_addr = htonl(INADDR_LOOPBACK + (uint32_t)s.from);
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    to.sin_port = htons((uint16_t)s.port);
    if (s.address != nullptr) {
        struct addrinfo *found;
        int error = net_resolve(s.address, NET_NUMERIC, &found);

        ASSERT(error == 0);
        memcpy(&to, found->ai_addr, sizeof(to));
        net_free(found);
    }
    if ((s.receive_bytes > 0 &&
         setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &s.receive_bytes,
                    sizeof(s.receive_bytes)) != 0) ||
        bind(fd, (struct sockaddr *)&from, sizeof(from)) != 0 ||
        connect(fd, (struct sockaddr *)&to, sizeof(to)) != 0) {
        perror("cannot connect");
        abort();
    }
    return fd;
}

static void append_number(struct buffer *b, size_t n, int size)
{
    while (size-- > 0) {
        uint8_t byte = (uint8_t)(n >> (8 * size));

        buffer_append(b, &byte, 1);
    }
}

void wire_frame(struct buffer *b, uint8_t type, uint8_t flags, size_t stream,
                const void *data, size_t size)
{
    append_number(b, size, 3);
    append_number(b, type, 1);
    append_number(b, flags, 1);
    append_number(b, stream, 4);
    buffer_append(b, data, size);
}

void wire_preface(struct buffer *b, size_t window_bytes)
{
    buffer_append(b, NGHTTP2_CLIENT_MAGIC, NGHTTP2_CLIENT_MAGIC_LEN);
    wire_window(b, window_bytes);
    wire_frame(b, NGHTTP2_SETTINGS, NGHTTP2_FLAG_ACK, 0, "", 0);
    wire_frame(b, NGHTTP2_WINDOW_UPDATE, 0, 0, "\x7f\0\0\0", 4);
}

void wire_window(struct buffer *b, size_t window_bytes)
{
    struct buffer setting = {};

    append_number(&setting, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, 2);
    append_number(&setting, window_bytes, 4);
    wire_frame(b, NGHTTP2_SETTINGS, 0, 0, setting.data, setting.size);
    buffer_release(&setting);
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

void wire_call(struct buffer *b, size_t stream, const char *path,
               const struct wire_header *metadata, size_t n_metadata)
{
    const struct wire_header own[] = {{":path", path},
                                      {"content-type", "application/grpc"}};
    size_t n_own = ARRAY_LENGTH(own), n = n_own + n_metadata;
    struct buffer head = {};

    buffer_append(&head, "\x83\x86", 2); /* POST, http */
    for (size_t i = 0; i < n; i++) {
        struct wire_header h = i < n_own ? own[i] : metadata[i - n_own];

        if (stream == 1) {
            append_number(&head, 0x40, 1); /* add it to the dynamic table */
            append_string(&head, h.name);
            append_string(&head, h.value);
        } else {
            append_number(&head, 0x80 | (NEWEST_TABLE_ENTRY + n - 1 - i), 1);
        }
    }
    wire_frame(b, NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS, stream, head.data,
               head.size);
    buffer_release(&head);
}

void wire_header(struct buffer *block, struct wire_header h)
{
    append_number(block, 0, 1); /* a literal that is not indexed */
    append_string(block, h.name);
    append_string(block, h.value);
}

void wire_headers(struct buffer *b, size_t stream, const struct buffer *block)
{
    for (size_t at = 0; at < block->size; at += FRAME_BYTES_MAX) {
        size_t left = block->size - at;

        wire_frame(b, at == 0 ? NGHTTP2_HEADERS : NGHTTP2_CONTINUATION,
                   left <= FRAME_BYTES_MAX ? NGHTTP2_FLAG_END_HEADERS : 0,
                   stream, block->data + at, MIN(left, FRAME_BYTES_MAX));
    }
}

void wire_message(struct buffer *body, const struct buffer *message)
{
    append_number(body, message->size, GRPC_PREFIX_BYTES);
    buffer_append(body, message->data, message->size);
}

void wire_data(struct buffer *b, size_t stream, const struct buffer *body,
               bool ends_stream)
{
    for (size_t at = 0; at < body->size; at += FRAME_BYTES_MAX) {
        size_t left = body->size - at;
        bool ends = ends_stream && left <= FRAME_BYTES_MAX;

        wire_frame(b, NGHTTP2_DATA, ends ? NGHTTP2_FLAG_END_STREAM : 0, stream,
                   body->data + at,
                   left < FRAME_BYTES_MAX ? left : FRAME_BYTES_MAX);
    }
}
