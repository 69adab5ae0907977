/*
 * flood.c - the frames of a flood are built once, and sent on each connection.
 */
#include "tests/hostile/flood.h"

#include <stdio.h>
#include <unistd.h>

#include "proto/base/net.h"

/*
 * This is well within the server's initial flow control window, so no window
 * update has to be read.
 */
#define FLOOD_BYTES 500000
#define VARIED_BYTES 12000000 /* total of all connections */
/*
 * A slow reader has a small socket buffer, so the member must hold the rest of
 * the response.
 */
#define SLOW_SOCKET_BYTES 4096

static void append_call(const struct flood *f, size_t stream,
                        struct buffer *body, struct buffer *frames)
{
    struct wire_header headers[1 + ARRAY_LENGTH(f->metadata)] = {
        {f->token != NULL ? "token" : "x", f->token != NULL ? f->token : ""},
    };
    size_t n = 1;

    for (; n < ARRAY_LENGTH(headers) && f->metadata[n - 1].name != NULL; n++) {
        headers[n] = f->metadata[n - 1];
    }
    wire_call(frames, stream, f->method->path, headers, n);
    wire_data(frames, stream, body, !f->method->client_streams);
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

    wire_preface(frames, WIRE_WINDOW_MAX);
    while (!is_last) {
        request.size = 0;
        request_pack(&f->pattern, f->first_number + connection + stride * n++,
                     &request, NULL);
        wire_message(&body, &request);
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

void flood_start(struct flood *f, int port)
{
    f->n_bytes = 0;
    for (size_t i = 0; i < f->n_connections; i++) {
        int fd = wire_connect((struct wire_socket){
            .port = port,
            .from = 1 + f->first_address + i % f->n_addresses,
            .receive_bytes =
                f->read_bytes < SLOW_SOCKET_BYTES ? SLOW_SOCKET_BYTES : 0});

        net_discard_at_close(fd); /* so that no port stays in use */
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
bool flood_iteration(struct flood *f)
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
    printf("  %zu connections from %zu addresses read %zu bytes per iteration; "
           "each sends %zu requests of %zu bytes:\n    %s %s\n",
           f->n_connections, f->n_addresses, f->read_bytes, f->n_requests,
           request.size, f->method->path, (const char *)text.data);
    for (size_t i = 0;
         i < ARRAY_LENGTH(f->metadata) && f->metadata[i].name != NULL; i++) {
        printf("    with %s\n", f->metadata[i].name);
    }
    buffer_release(&request);
    buffer_release(&text);
}
