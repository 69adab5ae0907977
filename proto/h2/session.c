/*
 * session.c - the nghttp2 session: callbacks, memory, options, and the bytes
 * that go in and out.
 */
#include <malloc.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>

#include "proto/h2/internal.h"

/*
 * Flow control. Received data is handled immediately, so a window needs no
 * memory here: it only limits the data in flight. A round trip carries one
 * window at most. The large window exceeds what Linux lets TCP have in flight.
 */
#define WINDOW_BYTES (1 << 20)
#define LARGE_WINDOW_BYTES (16 << 20)

/* A peer that exceeds one of these limits loses its connection. */
#define HEADER_BLOCK_BYTES ((size_t)256 << 10)
/* Enough full frames for a header block of that size. */
#define CONTINUATIONS_MAX (HEADER_BLOCK_BYTES / 16384)
/*
 * The rate limit for stream resets. Clients reset a stream when a deadline
 * passes or a call is cancelled. In an outage that is every call, so nghttp2's
 * default of 33 per second is too low.
 */
#define RESETS_AT_ONCE 200000
#define RESETS_PER_S 20000
/*
 * The limit for count_costly_frame(). gRPC's libraries stay below it: they send
 * their next SETTINGS only after a round trip, and GOAWAY twice.
 */
#define COSTLY_FRAMES_MAX 8

/* ---- callbacks ----------------------------------------------------------- */

static int on_begin_headers(nghttp2_session *session,
                            const nghttp2_frame *frame, void *context)
{
    /*
     * Interleave the responses round-robin. By default the oldest one would be
     * sent first.
     */
    static const nghttp2_extpri round_robin = {NGHTTP2_EXTPRI_DEFAULT_URGENCY,
                                               1};
    struct h2 *c = context;
    struct h2_stream *s = nullptr;

    c->header_bytes = 0;
    if (!c->server || frame->headers.cat != NGHTTP2_HCAT_REQUEST) {
        return 0;
    }
    if (c->goaway != H2_GOAWAY_FINAL) {
        s = c->config.events->on_request(c);
    }
    if (s == nullptr) {
        (void)nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE,
                                        frame->hd.stream_id,
                                        NGHTTP2_REFUSED_STREAM);
        return 0;
    }
    h2_add_stream(c, s, frame->hd.stream_id);
    (void)nghttp2_session_set_stream_user_data(session, s->id, s);
    (void)nghttp2_session_change_extpri_stream_priority(session, s->id,
                                                        &round_robin, 1);
    return 0;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame,
                     const uint8_t *name, size_t name_size,
                     const uint8_t *value, size_t value_size, uint8_t flags,
                     void *context)
{
    struct h2 *c = context;
    struct h2_stream *s =
        nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);

    (void)flags;
    if (s == nullptr) {
        return 0;
    }
    /* HTTP/2 counts 32 bytes more for each field (RFC 9113 §6.5.2). */
    c->header_bytes += name_size + value_size + 32;
    if (c->header_bytes <= c->config.header_bytes_max) {
        c->config.events->on_header(s, (struct slice){name, name_size},
                                    (struct slice){value, value_size});
    }
    return 0;
}

static void end_remote(struct h2 *c, struct h2_stream *s)
{
    if (!s->remote_ended) {
        s->remote_ended = true;
        c->config.events->on_end(s);
    }
}

static void on_settings(struct h2 *c)
{
    if (c->server) {
        return;
    }
    if (!c->up) {
        c->up = true;
        h2_start_keepalive(c);
    }
    c->config.events->on_up(c);
}

static void on_header_frame(struct h2 *c, struct h2_stream *s,
                            const nghttp2_frame *frame)
{
    if (c->header_bytes > c->config.header_bytes_max) {
        s->headers_too_large = c->header_bytes;
    }
    c->config.events->on_headers(s, frame->headers.cat == NGHTTP2_HCAT_HEADERS);
}

/*
 * nghttp2 visits all streams for each SETTINGS or GOAWAY frame. A thousand such
 * frames fit in one read, and would stop the loop for a second.
 */
static void count_costly_frame(struct h2 *c)
{
    if (++c->n_costly_frames > COSTLY_FRAMES_MAX) {
        (void)nghttp2_session_terminate_session(c->session,
                                                NGHTTP2_ENHANCE_YOUR_CALM);
    }
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame,
                    void *context)
{
    struct h2 *c = context;
    struct h2_stream *s;

    switch (frame->hd.type) {
    case NGHTTP2_HEADERS:
    case NGHTTP2_DATA:
        s = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
        if (s == nullptr) {
            break;
        }
        if (frame->hd.type == NGHTTP2_HEADERS) {
            on_header_frame(c, s, frame);
        }
        if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0) {
            end_remote(c, s);
        }
        break;
    case NGHTTP2_SETTINGS:
        if ((frame->hd.flags & NGHTTP2_FLAG_ACK) == 0) {
            on_settings(c);
            count_costly_frame(c);
        }
        break;
    case NGHTTP2_PING:
        if ((frame->hd.flags & NGHTTP2_FLAG_ACK) != 0) {
            h2_on_ping_response(c, frame->ping.opaque_data);
        }
        break;
    case NGHTTP2_GOAWAY:
        ASSERT(!c->server); /* on a server, is_ignored() drops these frames */
        c->draining = true;
        c->config.events->on_goaway(c);
        count_costly_frame(c);
        break;
    default:
        break;
    }
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id,
                   const uint8_t *data, size_t size, void *context)
{
    struct h2 *c = context;
    struct h2_stream *s = nghttp2_session_get_stream_user_data(session, id);

    (void)flags;
    if (s != nullptr) {
        c->config.events->on_data(s, data, size);
    }
    return 0;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t error,
                           void *context)
{
    struct h2_stream *s = nghttp2_session_get_stream_user_data(session, id);

    (void)context;
    if (s != nullptr) {
        h2_close_stream(s, error);
    }
    return 0;
}

static int on_frame_sent(nghttp2_session *session, const nghttp2_frame *frame,
                         void *context)
{
    struct h2 *c = context;
    struct h2_stream *s;

    if (frame->hd.type == NGHTTP2_SETTINGS &&
        (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0) {
        c->n_costly_frames--;
    }
    if (frame->hd.type != NGHTTP2_HEADERS) {
        return 0;
    }
    s = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    if (s == nullptr) {
        return 0;
    }
    s->headers_state = H2_HEADERS_SENT;
    /*
     * The response ended before the request did. Reset the stream, so that the
     * client need not send the rest.
     */
    if (c->server && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 &&
        !s->remote_ended) {
        (void)nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, s->id,
                                        NGHTTP2_NO_ERROR);
    }
    return 0;
}

static nghttp2_session_callbacks *new_callbacks(void)
{
    nghttp2_session_callbacks *cb;

    if (nghttp2_session_callbacks_new(&cb) != 0) {
        abort();
    }
    nghttp2_session_callbacks_set_on_begin_headers_callback(cb,
                                                            on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(cb, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(cb, on_frame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(cb, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(cb, on_stream_close);
    nghttp2_session_callbacks_set_on_frame_send_callback(cb, on_frame_sent);
    return cb;
}

/* ---- memory -------------------------------------------------------------- */

/*
 * nghttp2 allocates through the following functions, so that its memory is
 * counted for the client.
 */

/* The memory that a block uses, with the header that malloc() adds. */
static size_t block_bytes(void *block)
{
    return block != nullptr ? malloc_usable_size(block) + sizeof(size_t) : 0;
}

static void *realloc_cb(void *block, size_t size, void *connection)
{
    struct h2 *c = connection;

    c->session_bytes -= block_bytes(block);
    block = mem_realloc(block, size, 1);
    c->session_bytes += block_bytes(block);
    return block;
}

static void *alloc_cb(size_t size, void *connection)
{
    return realloc_cb(nullptr, size, connection);
}

static void *calloc_cb(size_t n, size_t size, void *connection)
{
    size_t bytes;
    bool overflows = ckd_mul(&bytes, n, size);

    ASSERT(!overflows);
    return memset(alloc_cb(bytes, connection), 0, bytes);
}

static void free_cb(void *block, void *connection)
{
    struct h2 *c = connection;

    c->session_bytes -= block_bytes(block);
    free(block);
}

/* ---- shared by all sessions ---------------------------------------------- */

/*
 * This function is new in nghttp2 1.67. It is a weak symbol, which is NULL with
 * older versions, because the library may be upgraded after pawl was built.
 * GNU ld leaves such a symbol to be resolved at run time; mold does not.
 */
/* NOLINTNEXTLINE(readability-redundant-declaration) */
void nghttp2_option_set_glitch_rate_limit(nghttp2_option *option,
                                          uint64_t burst, uint64_t rate)
    __attribute__((weak));

void h2_sessions_init(struct h2_loop *l)
{
    nghttp2_option *option;

    l->callbacks = new_callbacks();
    if (nghttp2_option_new(&option) != 0) {
        abort();
    }
    /*
     * nghttp2 need not keep closed streams, because their priorities are not
     * used.
     */
    nghttp2_option_set_no_closed_streams(option, 1);
    /*
     * Turn off nghttp2's checks of header fields, which would cost a tenth of
     * all CPU time. rpc/request.c and rpc/channel.c check gRPC's rules.
     */
    nghttp2_option_set_no_http_messaging(option, 1);
    /* Mitigate the rapid reset attack (CVE-2023-44487). */
    nghttp2_option_set_stream_reset_rate_limit(option, RESETS_AT_ONCE,
                                               RESETS_PER_S);
    /*
     * nghttp2 counts each DATA frame for a reset stream as a "glitch". But an
     * honest peer may have a whole window in flight when its call is rejected.
     */
    if (nghttp2_option_set_glitch_rate_limit != nullptr) {
        nghttp2_option_set_glitch_rate_limit(option, RESETS_AT_ONCE,
                                             RESETS_PER_S);
    }
    /* Mitigate floods of CONTINUATION frames (CVE-2024-28182). */
    nghttp2_option_set_max_continuations(option, CONTINUATIONS_MAX);
    /*
     * Allow sending large header blocks, so that the server can reject them
     * with an error message. nghttp2 would fail the request without one, as if
     * a retry could help.
     */
    nghttp2_option_set_max_send_header_block_length(option, HEADER_BLOCK_BYTES);
    /* h2.c reads the client's preface itself. */
    nghttp2_option_set_no_recv_client_magic(option, 1);
    l->option = option;
}

/* ---- a session ----------------------------------------------------------- */

void h2_open_session(struct h2 *c)
{
    int32_t window =
        c->config.has_large_window ? LARGE_WINDOW_BYTES : WINDOW_BYTES;
    nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, (uint32_t)window},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE,
         (uint32_t)c->config.header_bytes_max},
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS,
         c->config.streams_max < UINT32_MAX ? (uint32_t)c->config.streams_max
                                            : UINT32_MAX},
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0}, /* a server replaces this item */
    };
    nghttp2_mem memory = {.mem_user_data = c,
                          .malloc = alloc_cb,
                          .free = free_cb,
                          .calloc = calloc_cb,
                          .realloc = realloc_cb};
    size_t n = ARRAY_LENGTH(settings);
    int rv;

    if (c->server) {
        /*
         * Turn priorities off, because with them one small frame could move all
         * streams in the priority tree.
         */
        settings[n - 1] =
            (nghttp2_settings_entry){NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1};
        rv = nghttp2_session_server_new3(&c->session, c->loop->callbacks, c,
                                         c->loop->option, &memory);
    } else {
        rv = nghttp2_session_client_new3(&c->session, c->loop->callbacks, c,
                                         c->loop->option, &memory);
    }
    if (rv != 0 ||
        nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, settings, n) ||
        nghttp2_session_set_local_window_size(c->session, NGHTTP2_FLAG_NONE, 0,
                                              window)) {
        abort(); /* out of memory */
    }
    c->state = H2_OPEN;
    h2_mark_dirty(c);
}

/* ---- input --------------------------------------------------------------- */

/*
 * A server ignores two kinds of frames, as etcd does. nghttp2 must not see
 * them, because it would close the connection.
 *
 * The first is GOAWAY. A client's GOAWAY only forbids the server to open
 * streams, which it never does. Node's gRPC library sends it before its last
 * request, and after a GOAWAY nghttp2 stops reading as soon as no stream is
 * open.
 *
 * The second is the reset of a stream that was never opened, which HTTP/2
 * forbids. gRPC's C library (Python, C++, Ruby) sends it if a deadline passes
 * before the headers of its call are written.
 */
static bool is_ignored(const struct h2_input *in, uint8_t type, uint32_t id)
{
    return type == NGHTTP2_GOAWAY || (type == NGHTTP2_RST_STREAM &&
                                      in->left == 4 && id > in->last_opened);
}

static void begin_frame(struct h2_input *in)
{
    const uint8_t *h = in->head;
    uint32_t id = (uint32_t)(h[5] & 0x7f) << 24 | (uint32_t)h[6] << 16 |
                  (uint32_t)h[7] << 8 | h[8];

    in->head_size = 0;
    in->left = (size_t)h[0] << 16 | (size_t)h[1] << 8 | h[2];
    if (h[3] == NGHTTP2_HEADERS && id > in->last_opened) {
        in->last_opened = id;
    }
    in->is_dropped = is_ignored(in, h[3], id);
}

/*
 * Send WINDOW_UPDATE early. nghttp2 sends it only after half a window. With a
 * large window on a slow link that is too late: the sender's ping waits behind
 * its data, and these frames are its only sign that the connection works.
 */
static void acknowledge_data(struct h2 *c)
{
    int32_t size = nghttp2_session_get_effective_recv_data_length(c->session);

    if (size >= WINDOW_BYTES / 2) {
        (void)nghttp2_submit_window_update(c->session, NGHTTP2_FLAG_NONE, 0,
                                           size);
    }
}

static ssize_t pass_on(struct h2 *c, const uint8_t *data, size_t size)
{
    ssize_t rv = c->input.is_dropped
                     ? 0
                     : nghttp2_session_mem_recv(c->session, data, size);

    if (rv > 0 && c->config.has_large_window) {
        acknowledge_data(c);
    }
    return rv;
}

ssize_t h2_feed_session(struct h2 *c, const uint8_t *data, size_t size)
{
    struct h2_input *in = &c->input;
    ssize_t rv = 0;

    if (!c->server) {
        return pass_on(c, data, size);
    }
    while (size > 0 && rv >= 0) {
        size_t n = in->left > 0 ? in->left : FRAME_HEAD_BYTES - in->head_size;

        n = n < size ? n : size;
        if (in->left > 0) {
            in->left -= n;
            rv = pass_on(c, data, n);
        } else {
            memcpy(in->head + in->head_size, data, n);
            in->head_size += n;
        }
        if (in->head_size == FRAME_HEAD_BYTES) {
            begin_frame(in);
            rv = pass_on(c, in->head, FRAME_HEAD_BYTES);
        }
        data += n;
        size -= n;
    }
    return rv;
}

/* ---- output -------------------------------------------------------------- */

ssize_t h2_gather(struct h2 *c, uint8_t *out, size_t size_max)
{
    size_t n = 0;

    if (c->http1 != nullptr) {
        return (ssize_t)c->config.http1->gather(c, out);
    }
    while (c->session != nullptr && !h2_is_withheld(c) && n < size_max) {
        const uint8_t *data;
        ssize_t size = nghttp2_session_mem_send(c->session, &data);

        if (size < 0) {
            return -1;
        }
        if (size == 0) {
            break;
        }
        ASSERT((size_t)size <= FRAME_BYTES_MAX);
        memcpy(out + n, data, (size_t)size);
        n += (size_t)size;
    }
    return (ssize_t)n;
}
