/*
 * stream.c - one stream: headers, data, trailers, reset.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "proto/h2/internal.h"

#define STREAM_ID_MAX 0x7ffffff0u /* higher ids need a new connection */
#define RESPONSE_HEADERS_MAX 12
#define STACK_HEADERS_MAX 24
/*
 * The maximum number of frames that may wait in the session. A response without
 * a body does not count in queued, but it keeps its call in memory.
 */
#define FRAMES_MAX 1000
/*
 * A connection is congested if its unfinished responses hold a quarter of its
 * maximum share (budget_share_max()). Their sent parts count too: streams are
 * sent round-robin, so many of them can be almost sent.
 */
#define CONGESTED_DIVISOR 4
/*
 * A stream with less queued output never counts as stalled, because it may only
 * be waiting for the connection's window.
 */
#define STALLED_BYTES ((size_t)16 << 10)
#define SMALL_WRITE_BYTES ((size_t)4 << 10)
#define RETURN_BYTES ((uintptr_t)1 << 20) /* a multiple of any page size */

void h2_add_stream(struct h2 *c, struct h2_stream *s, int32_t id)
{
    ASSERT(s->h2 == nullptr);
    s->h2 = c;
    s->id = id;
    TAILQ_INSERT_TAIL(&c->streams, s, link);
    c->n_streams++;
    if (c->server) {
        buffer_charge_to(&s->out, c->config.memory);
    }
}

size_t h2_stream_queued(const struct h2_stream *s)
{
    return s->out.size - s->out_start + s->part_bytes;
}

static void set_out_start(struct h2_stream *s, size_t start)
{
    if (s->h2 != nullptr && s->h2->server) {
        s->h2->kept = s->h2->kept - s->out_start + start;
    }
    s->out_start = start;
}

/* Free the large buffer of a server's stream that has sent all of it. */
static void release_idle_buffer(struct h2_stream *s)
{
    if (s->h2->server && s->out.size == 0 && s->parts == nullptr &&
        s->out.capacity > H2_STREAM_OWN_BYTES) {
        buffer_release(&s->out);
    }
}

/*
 * A stream that sends a lot in each event loop iteration needs its large buffer
 * again immediately, and new pages would halve its rate. But the stream may be
 * idle for a long time. So the buffer stays only until h2_reset_stalled(), and
 * only if the connection still has most of its maximum share.
 */
static void keep_idle_buffer(struct h2_stream *s)
{
    const struct budget *memory = s->h2->config.memory;

    if (budget_available(memory) < budget_share_max(memory) / 4 * 3) {
        release_idle_buffer(s);
    }
}

/*
 * Drop up to size bytes of the first part, and of what precedes it in out.
 * Returns the number of bytes dropped.
 */
static size_t consume_part(struct h2_stream *s, size_t size)
{
    struct h2_part *p = s->parts;
    size_t own = MIN(p->before, size);
    size_t n = MIN(p->bytes.size, size - own);

    p->before -= own;
    s->before_parts -= own;
    set_out_start(s, s->out_start + own);
    p->bytes = (struct slice){p->bytes.data + n, p->bytes.size - n};
    s->part_bytes -= n;
    if (p->bytes.size == 0) {
        s->parts = p->next;
        shared_drop(&p->reference);
        budget_subtract(s->h2->config.memory, sizeof(*p));
        free(p);
    }
    return own + n;
}

static void consume(struct h2_stream *s, size_t size)
{
    s->h2->queued -= size;
    while (size > 0 && s->parts != nullptr) {
        size -= consume_part(s, size);
    }
    set_out_start(s, s->out_start + size);
    if (s->out_start == s->out.size) {
        s->out.size = 0;
        set_out_start(s, 0);
    }
}

static void drop_output(struct h2_stream *s)
{
    consume(s, h2_stream_queued(s));
    release_idle_buffer(s);
}

void h2_close_stream(struct h2_stream *s, uint32_t error)
{
    struct h2 *c = s->h2;

    drop_output(s);
    buffer_charge_to(&s->out, nullptr);
    TAILQ_REMOVE(&c->streams, s, link);
    c->n_streams--;
    s->h2 = nullptr;
    c->config.events->on_closed(s, error);
}

/* The cast is safe: nghttp2 does not change headers that it sends. */
static nghttp2_nv to_nv(const struct h2_header *h)
{
    return (nghttp2_nv){
        .name = (uint8_t *)(uintptr_t)h->name.data,
        .namelen = h->name.size,
        .value = (uint8_t *)(uintptr_t)h->value.data,
        .valuelen = h->value.size,
        .flags = NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE,
    };
}

static void submit_trailers(struct h2_stream *s)
{
    nghttp2_nv nv[H2_TRAILERS_MAX];

    for (size_t i = 0; i < s->n_trailers; i++) {
        nv[i] = to_nv(&s->trailers[i]);
    }
    (void)nghttp2_submit_trailer(s->h2->session, s->id, nv, s->n_trailers);
}

void h2_stream_consume(struct h2_stream *s, size_t size)
{
    s->stalled = false;
    consume(s, size);
    if (s->ended || h2_stream_queued(s) > 0) {
        return;
    }
    if (s->out.capacity > H2_STREAM_OWN_BYTES) {
        keep_idle_buffer(s);
    }
    if (size > 0 && s->h2->config.events->on_sent != nullptr) {
        s->h2->config.events->on_sent(s);
    }
}

/*
 * The next size bytes of a response were sent. If the response is complete,
 * free the pages of each MiB as soon as it is sent, because freeing 80 MB at
 * the end would stop the loop for 10 ms.
 */
static void return_sent_memory(const struct h2_stream *s, size_t size)
{
    uint8_t *sent_end = s->out.data + s->out_start + size;
    size_t rest = (uintptr_t)sent_end % RETURN_BYTES;

    if (s->ended && rest < size && s->out_start + size >= rest + RETURN_BYTES) {
        /*
         * If madvise() fails, the memory is freed at the end of the response.
         */
        (void)madvise(sent_end - rest - RETURN_BYTES, RETURN_BYTES,
                      MADV_DONTNEED);
    }
}

/* Copy the next size bytes of a stream that has parts. */
static void copy_with_parts(const struct h2_stream *s, uint8_t *to, size_t size)
{
    const uint8_t *own = s->out.data + s->out_start;

    for (const struct h2_part *p = s->parts; p != nullptr && size > 0;
         p = p->next) {
        size_t before = MIN(p->before, size);
        size_t n = MIN(p->bytes.size, size - before);

        memcpy(to, own, before);
        memcpy(to + before, p->bytes.data, n);
        own += before;
        to += before + n;
        size -= before + n;
    }
    memcpy(to, own, size);
}

size_t h2_take_output(struct h2_stream *s, uint8_t *out, size_t size,
                      bool *more)
{
    size_t n = MIN(h2_stream_queued(s), size);

    if (s->translate != nullptr) {
        return s->translate(s, out, size, more);
    }
    if (s->parts != nullptr) {
        copy_with_parts(s, out, n);
    } else if (n > 0) { /* a call without a message has no buffer */
        memcpy(out, s->out.data + s->out_start, n);
        return_sent_memory(s, n);
    }
    h2_stream_consume(s, n);
    *more = !s->ended || h2_stream_queued(s) > 0;
    return n;
}

static ssize_t read_output(nghttp2_session *session, int32_t id, uint8_t *out,
                           size_t size, uint32_t *flags,
                           nghttp2_data_source *source, void *context)
{
    struct h2_stream *s = source->ptr;
    size_t n = h2_stream_queued(s);
    bool more;

    (void)session;
    (void)id;
    (void)context;
    if (n == 0 && !s->ended) {
        s->deferred = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    n = h2_take_output(s, out, size, &more);
    if (more) {
        return (ssize_t)n;
    }
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (s->n_trailers > 0) {
        *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
        submit_trailers(s);
    }
    return (ssize_t)n;
}

static void fill_nv(nghttp2_nv *nv, const struct h2_header *headers, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        nv[i] = to_nv(&headers[i]);
    }
}

/* ---- for the owner ------------------------------------------------------- */

void h2_stream_headers(struct h2_stream *s, const struct h2_header *headers,
                       size_t n, bool end)
{
    nghttp2_nv nv[RESPONSE_HEADERS_MAX];
    nghttp2_data_provider provider = {.source.ptr = s,
                                      .read_callback = read_output};

    ASSERT(s->headers_state == H2_HEADERS_NONE && n <= RESPONSE_HEADERS_MAX);
    if (s->h2 == nullptr) {
        return;
    }
    s->headers_state = H2_HEADERS_SUBMITTED;
    s->ended = end;
    if (s->h2->http1 != nullptr) {
        s->h2->config.http1->send_headers(s->h2, headers, n);
        h2_mark_dirty(s->h2);
        return;
    }
    fill_nv(nv, headers, n);
    (void)nghttp2_submit_response(s->h2->session, s->id, nv, n,
                                  end ? nullptr : &provider);
    h2_mark_dirty(s->h2);
}

/* Resume the stream, because out has new data or the stream was ended. */
static void wake(struct h2_stream *s)
{
    if (s->deferred) {
        s->deferred = false;
        (void)nghttp2_session_resume_data(s->h2->session, s->id);
    }
    h2_mark_dirty(s->h2);
}

/* Account for size newly queued bytes, and wake the stream. */
static void added(struct h2_stream *s, size_t size)
{
    if (s->h2 == nullptr) {
        return;
    }
    s->h2->queued += size;
    wake(s);
}

uint8_t *h2_stream_reserve(struct h2_stream *s, size_t size)
{
    uint8_t *reserved;

    ASSERT(!s->ended);
    if (s->out_start > s->out.size / 2) {
        buffer_consume(&s->out, s->out_start);
        set_out_start(s, 0);
    }
    buffer_reserve(&s->out, size);
    reserved = s->out.data + s->out.size;
    s->out.size += size;
    added(s, size);
    return reserved;
}

void h2_stream_share(struct h2_stream *s, struct shared *shared,
                     struct slice bytes)
{
    struct h2_part *p;

    ASSERT(!s->ended && bytes.size > 0);
    ASSERT(s->out.size > 0); /* out has at least the prefix of the message */
    if (s->h2 == nullptr) {
        return;
    }
    p = mem_alloc(1, sizeof(*p));
    budget_add(s->h2->config.memory, sizeof(*p));
    p->before = s->out.size - s->out_start - s->before_parts;
    p->bytes = bytes;
    shared_hold(&p->reference, shared, s->h2->config.memory);
    *(s->parts != nullptr ? &s->last_part->next : &s->parts) = p;
    s->last_part = p;
    s->before_parts += p->before;
    s->part_bytes += bytes.size;
    added(s, bytes.size);
}

void h2_stream_give(struct h2_stream *s, struct buffer *b, size_t start)
{
    struct budget *memory = s->out.memory;

    ASSERT(!s->ended && h2_stream_queued(s) == 0);
    buffer_release(&s->out);
    s->out = *b;
    set_out_start(s, start);
    *b = (struct buffer){};
    if (s->out.capacity > H2_STREAM_OWN_BYTES) {
        buffer_shrink(&s->out);
    }
    buffer_charge_to(&s->out, memory);
    added(s, s->out.size - start);
}

void h2_stream_ping_idle(struct h2_stream *s)
{
    if (s->h2 != nullptr && s->h2->http1 == nullptr) {
        h2_ping_once(s->h2);
    }
}

void h2_stream_yield(struct h2_stream *s)
{
    h2_enqueue(s->h2, &s->h2->loop->late);
}

void h2_stream_end(struct h2_stream *s, const struct h2_header *trailers,
                   size_t n)
{
    ASSERT(n <= H2_TRAILERS_MAX);
    if (s->ended) {
        return;
    }
    s->ended = true;
    s->n_trailers = n;
    for (size_t i = 0; i < n; i++) {
        s->trailers[i] = trailers[i];
    }
    if (s->h2 != nullptr) {
        wake(s);
    }
}

void h2_stream_reset(struct h2_stream *s, enum h2_error error)
{
    if (s->h2 == nullptr || s->reset) {
        return;
    }
    s->reset = true;
    drop_output(s);
    if (s->h2->http1 != nullptr) {
        s->h2->close_reason = "the response was cancelled";
        h2_mark_dirty(s->h2);
        return;
    }
    (void)nghttp2_submit_rst_stream(s->h2->session, NGHTTP2_FLAG_NONE, s->id,
                                    (uint32_t)error);
    h2_mark_dirty(s->h2);
}

void h2_stream_release(struct h2_stream *s)
{
    ASSERT(s->h2 == nullptr);
    buffer_release(&s->out);
}

bool h2_request(struct h2 *c, struct h2_stream *s,
                const struct h2_header *headers, size_t n)
{
    nghttp2_nv on_stack[STACK_HEADERS_MAX], *nv = on_stack;
    nghttp2_data_provider provider = {.source.ptr = s,
                                      .read_callback = read_output};
    int32_t id;

    if (c->draining || c->session == nullptr ||
        nghttp2_session_get_next_stream_id(c->session) > STREAM_ID_MAX) {
        return false;
    }
    if (n > STACK_HEADERS_MAX) {
        nv = mem_alloc(n, sizeof(*nv));
    }
    fill_nv(nv, headers, n);
    id = nghttp2_submit_request(c->session, nullptr, nv, n, &provider, s);
    if (nv != on_stack) {
        free(nv);
    }
    if (id < 0) {
        return false;
    }
    s->headers_state = H2_HEADERS_SUBMITTED;
    h2_add_stream(c, s, id);
    if (!c->timer.is_set) {
        /* Restart the pings, which stop while there is no call. */
        h2_start_keepalive(c);
    }
    c->queued += h2_stream_queued(s);
    h2_mark_dirty(c);
    return true;
}

/* ---- how much is queued -------------------------------------------------- */

bool h2_is_congested(const struct h2 *c)
{
    return c->queued + c->kept >
           budget_share_max(c->config.memory) / CONGESTED_DIVISOR;
}

bool h2_is_backed_up(const struct h2 *c)
{
    return h2_is_congested(c) ||
           (c->session != nullptr &&
            nghttp2_session_get_outbound_queue_size(c->session) > FRAMES_MAX);
}

bool h2_is_unread(const struct h2 *c)
{
    return c->unread > BUDGET_OWN_BYTES;
}

size_t h2_queued(const struct h2 *c)
{
    return c->queued + c->rest.size;
}

bool h2_stream_has_space(const struct h2_stream *s, size_t bytes_max,
                         size_t size)
{
    return h2_stream_queued(s) < bytes_max &&
           budget_allows(s->h2->config.memory,
                         s->out.size - s->out_start + size + 1);
}

/*
 * Output that the socket does not accept is copied for the connection.
 * Thousands of connections may send the same shared bytes, so those copies
 * could be huge. Therefore a connection that holds little memory of its own
 * writes one frame at a time, unless most of its maximum share is available.
 */
size_t h2_write_bytes_max(const struct h2 *c)
{
    const struct budget *memory = c->config.memory;

    return c->queued <= SMALL_WRITE_BYTES || memory->used >= WRITE_BYTES ||
                   budget_available(memory) >= budget_share_max(memory) / 2
               ? WRITE_BYTES
               : SMALL_WRITE_BYTES;
}

bool h2_can_open_stream(const struct h2 *c)
{
    return c->n_streams <
           nghttp2_session_get_remote_settings(
               c->session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
}

void h2_each_stream(const struct h2 *c,
                    void (*each)(void *context, struct h2_stream *s),
                    void *context)
{
    struct h2_stream *s;

    TAILQ_FOREACH(s, &c->streams, link)
    {
        each(context, s);
    }
}

/* ---- streams whose output is not read ------------------------------------ */

/* Memory is scarce if the connection could not hold twice as much as now. */
static bool is_memory_low(const struct h2 *c)
{
    return budget_available(c->config.memory) < c->config.memory->used;
}

/* Returns true if the peer has only a limited time to read the output of s. */
static bool has_time_limit(const struct h2_stream *s)
{
    return s->ended || s->is_finite || is_memory_low(s->h2);
}

/*
 * Returns true if the client has stopped reading a response. TCP has a timeout
 * only for clients whose host does not respond.
 */
static bool is_http1_stalled(const struct h2 *c)
{
    const struct h2_stream *s = TAILQ_FIRST(&c->streams);

    return c->rest.size > 0 && h2_idle_ms(c) >= c->config.client_timeout_ms &&
           (s == nullptr || has_time_limit(s));
}

void h2_reset_stalled(struct h2 *c)
{
    struct h2_stream *s;

    TAILQ_FOREACH(s, &c->streams, link)
    {
        release_idle_buffer(s);
    }
    if (c->http1 != nullptr) {
        if (is_http1_stalled(c)) {
            c->close_reason = "the client is not reading the response";
            h2_mark_dirty(c);
        }
        return;
    }
    if (c->queued == 0 || c->rest.size > 0) {
        /*
         * Reset nothing; if the socket accepts no output, TCP has its own
         * timeout.
         */
        return;
    }
    TAILQ_FOREACH(s, &c->streams, link)
    {
        if (h2_stream_queued(s) > STALLED_BYTES) {
            if (s->stalled && has_time_limit(s)) {
                h2_stream_reset(s, H2_CANCEL);
            }
            s->stalled = true;
        }
    }
}
