/*
 * call.c - what calls of both sides share: states, messages and deadlines.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/rpc/internal.h"

/*
 * The maximum number of freed calls kept for reuse: about as many as are open
 * under load.
 */
#define SPARE_CALLS_MAX ((size_t)1024 * KEEPS_SPARE_CALLS)
/* A server queues a message up to this size even beyond the client's share. */
#define UNCHECKED_BYTES_MAX (BUDGET_OWN_BYTES / 4)
/* The largest input buffer that a call with carries_bulk keeps. */
#define BULK_BYTES_MAX ((size_t)2 << 20)

static bool is_transition(enum call_state from, enum call_state to)
{
    switch (from) {
    case CALL_FREE:
        return to == CALL_NEW || to == CALL_WAITING;
    case CALL_NEW:
        return to == CALL_OPEN || to == CALL_ENDING;
    case CALL_OPEN:
        return to == CALL_HANDLING || to == CALL_ENDING;
    case CALL_WAITING:
        return to == CALL_SENT || to == CALL_ENDING;
    case CALL_HANDLING:
    case CALL_SENT:
        return to == CALL_ENDING;
    case CALL_ENDING:
        return to == CALL_ENDED;
    case CALL_ENDED:
        return to == CALL_FREE;
    }
    return false;
}

void call_set_state(struct rpc_call *c, enum call_state state)
{
    ASSERT(is_transition(c->state, state));
    c->state = state;
}

struct rpc_call *call_new(struct rpc_loop *l, const struct call_side *side)
{
    struct rpc_call *c = TAILQ_FIRST(&l->spare_calls);

    if (c != nullptr) {
        TAILQ_REMOVE(&l->spare_calls, c, link);
        l->n_spare_calls--;
    } else {
        c = mem_alloc(1, sizeof(*c));
        arena_init(&c->arena);
    }
    c->loop = l;
    c->side = side;
    return c;
}

static void destroy(struct rpc_call *c)
{
    h2_stream_release(&c->stream);
    arena_release(&c->arena);
    free(c);
}

void call_free(struct rpc_call *c)
{
    struct rpc_loop *l = c->loop;

    ASSERT(c->stream.h2 == nullptr);
    call_set_state(c, CALL_FREE);
    timer_cancel(&c->deadline);
    buffer_release(&c->in);
    if (l->n_spare_calls == SPARE_CALLS_MAX ||
        c->stream.out.capacity > H2_STREAM_OWN_BYTES) {
        destroy(c);
        return;
    }
    arena_reset(&c->arena);
    c->stream.out.size = 0;
    *c = (struct rpc_call){.arena = c->arena, .stream.out = c->stream.out};
    TAILQ_INSERT_HEAD(&l->spare_calls, c, link);
    l->n_spare_calls++;
}

void call_free_spares(struct rpc_loop *l)
{
    struct rpc_call *c;

    while ((c = TAILQ_FIRST(&l->spare_calls)) != nullptr) {
        TAILQ_REMOVE(&l->spare_calls, c, link);
        destroy(c);
    }
    l->n_spare_calls = 0;
}

struct rpc_call *call_of(struct h2_stream *s)
{
    return (struct rpc_call *)s;
}

/* ---- rpc.h --------------------------------------------------------------- */

void rpc_call_abort(struct rpc_call *c, enum grpc_code code, const char *text)
{
    if (!call_has_ended(c)) {
        c->side->abort(c, code, text);
    }
}

void *rpc_call_context(const struct rpc_call *c)
{
    return c->context;
}

void rpc_call_set_context(struct rpc_call *c, void *context)
{
    c->context = context;
}

size_t rpc_call_request_bytes(const struct rpc_call *c)
{
    return c->request_bytes;
}

bool rpc_call_has_cut_string(const struct rpc_call *c)
{
    return c->has_cut_string;
}

struct arena *rpc_call_arena(struct rpc_call *c)
{
    return &c->arena;
}

const struct tls_session *rpc_call_tls(const struct rpc_call *c)
{
    return c->stream.h2 != nullptr ? h2_tls(c->stream.h2) : nullptr;
}

/*
 * This protects against CSRF: a browser presents its client certificate even
 * for requests that a page from another site makes. The browser marks the
 * requests of this server's web UI, with a header that no script can set. A
 * program marks its requests with Pawl-Client. A page can add that header only
 * to a request to which the browser adds Origin.
 */
bool rpc_call_ignores_certificate(const struct rpc_call *c)
{
    struct slice value;

    if (c->http == nullptr) {
        return false;
    }
    if (rpc_call_metadata(c, "sec-fetch-site", &value)) {
        return !SLICE_IS(value, "same-origin");
    }
    return !rpc_call_metadata(c, "pawl-client", &value) ||
           rpc_call_metadata(c, "origin", &value);
}

const char *rpc_call_tls_name(const struct rpc_call *c)
{
    const struct tls_session *tls = rpc_call_tls(c);

    return tls != nullptr && !rpc_call_ignores_certificate(c)
               ? tls_peer_name(tls)
               : nullptr;
}

bool rpc_call_peer_key(const struct rpc_call *c, uint8_t hash[32])
{
    const struct tls_session *s = rpc_call_tls(c);

    return s != nullptr && tls_peer_key(s, hash);
}

size_t rpc_call_queued(const struct rpc_call *c)
{
    return h2_stream_queued(&c->stream);
}

bool rpc_call_has_space(const struct rpc_call *c, size_t bytes_max, size_t size)
{
    return c->stream.h2 != nullptr &&
           h2_stream_has_space(&c->stream, bytes_max, size);
}

bool rpc_call_is_alive(struct rpc_call *c)
{
    uint64_t before_ms = c->checked_ms;

    c->checked_ms = clock_ms();
    return c->stream.h2 != nullptr &&
           h2_is_active_since(c->stream.h2, before_ms);
}

bool rpc_call_metadata(const struct rpc_call *c, const char *name,
                       struct slice *value)
{
    struct slice wanted = slice_of_text(name);

    for (struct metadata *m = c->metadata; m != nullptr; m = m->next) {
        if (slice_equal(m->name, wanted)) {
            *value = m->value;
            return true;
        }
    }
    return false;
}

uint64_t rpc_call_deadline(const struct rpc_call *c)
{
    return c->deadline_ms;
}

void rpc_call_send(struct rpc_call *c, const ProtobufCMessage *m)
{
    call_send(c, m, protobuf_c_message_get_packed_size(m));
}

/*
 * Queue the prefix of a message of message_size bytes, and space for the first
 * size bytes of it. Returns NULL if the call has ended.
 */
static uint8_t *begin_message(struct rpc_call *c, size_t message_size,
                              size_t size)
{
    const struct budget *memory = c->stream.out.memory;
    uint8_t *out;

    if (call_has_ended(c) || c->stream.ended || c->stream.reset) {
        return nullptr;
    }
    if (size > UNCHECKED_BYTES_MAX && memory != nullptr &&
        !budget_allows(memory, size)) {
        h2_stream_reset(&c->stream, H2_ENHANCE_YOUR_CALM);
        return nullptr;
    }
    ASSERT(message_size <= UINT32_MAX);
    out = h2_stream_reserve(&c->stream, GRPC_PREFIX_BYTES + size);
    grpc_put_prefix(out, message_size);
    if (c->side->send_headers != nullptr &&
        c->stream.headers_state == H2_HEADERS_NONE) {
        c->side->send_headers(c);
    }
    return out + GRPC_PREFIX_BYTES;
}

uint8_t *rpc_call_reserve(struct rpc_call *c, size_t size)
{
    return begin_message(c, size, size);
}

uint8_t *rpc_call_reserve_with_tail(struct rpc_call *c, size_t size,
                                    struct slice tail, struct shared *shared)
{
    bool is_copied = shared == nullptr || tail.size <= SHARED_BYTES_MIN;
    uint8_t *out =
        begin_message(c, size + tail.size, is_copied ? size + tail.size : size);

    if (out != nullptr && !is_copied) {
        h2_stream_share(&c->stream, shared, tail);
    } else if (out != nullptr && tail.size > 0) {
        memcpy(out + size, tail.data, tail.size);
    }
    return out;
}

void call_send(struct rpc_call *c, const ProtobufCMessage *m, size_t size)
{
    uint8_t *out = rpc_call_reserve(c, size);

    if (out != nullptr) {
        protobuf_c_message_pack(m, out);
    }
}

/* ---- the deadline -------------------------------------------------------- */

static void on_deadline(struct timer *t)
{
    struct rpc_call *c = CONTAINER_OF(t, struct rpc_call, deadline);

    c->side->on_deadline(c);
}

void call_set_deadline(struct rpc_call *c, uint64_t deadline_ms)
{
    c->deadline_ms = deadline_ms;
    c->deadline.fire = on_deadline;
    timer_set(c->loop->h2.base, &c->deadline, deadline_ms);
}

/* ---- received messages --------------------------------------------------- */

ProtobufCMessage *call_decode(struct rpc_call *c, struct arena *a,
                              const uint8_t *data, size_t size)
{
    ProtobufCMessage *message;

    if (!message_is_safe_to_decode(c, data, size)) {
        return nullptr;
    }
    if (a->allocator_left > DECODE_BYTES + DECODE_FACTOR * size) {
        arena_limit_allocator(a, DECODE_BYTES + DECODE_FACTOR * size);
    }
    message = protobuf_c_message_unpack(c->receives, &a->allocator, size, data);
    /* The call's owner may allocate without a limit. */
    arena_limit_allocator(a, SIZE_MAX);
    return message;
}

/*
 * If the message with this prefix is not acceptable, end the call and return
 * false.
 */
static bool check_prefix(struct rpc_call *c, const uint8_t *prefix,
                         size_t *size)
{
    uint8_t flag;
    char text[96];

    grpc_get_prefix(prefix, &flag, size);
    if (flag == 1 && c->encoding.size == 0) {
        rpc_call_abort(
            c, GRPC_INTERNAL,
            "grpc: compressed flag set with identity or empty encoding");
        return false;
    }
    if (flag > 1) {
        snprintf(text, sizeof(text),
                 "grpc: received unexpected payload format %u", flag);
        rpc_call_abort(c, GRPC_INTERNAL, text);
        return false;
    }
    if (*size > c->message_bytes_max) {
        c->side->reject_size(c, *size);
        return false;
    }
    return true;
}

/* Deliver the complete messages at the start of data. Returns their size. */
static size_t take_messages(struct rpc_call *c, const uint8_t *data,
                            size_t size)
{
    size_t used = 0;

    while (!call_has_ended(c) && size - used >= GRPC_PREFIX_BYTES) {
        size_t n;

        if (!check_prefix(c, data + used, &n)) {
            break;
        }
        if (size - used - GRPC_PREFIX_BYTES < n) {
            break;
        }
        if (data[used] == 0) {
            c->side->deliver(c, data + used + GRPC_PREFIX_BYTES, n);
        } else {
            c->side->decompress(c, data + used + GRPC_PREFIX_BYTES, n);
        }
        used += GRPC_PREFIX_BYTES + n;
    }
    return used;
}

/* The number of bytes that c->in still needs for a whole message or prefix. */
static size_t missing(const struct rpc_call *c)
{
    size_t n;
    uint8_t flag;

    if (c->in.size < GRPC_PREFIX_BYTES) {
        return GRPC_PREFIX_BYTES - c->in.size;
    }
    grpc_get_prefix(c->in.data, &flag, &n);
    return GRPC_PREFIX_BYTES + n - c->in.size;
}

/*
 * Empty c->in, and free it if it is large: there may be many long-lived
 * streams. The few that carry bulk data keep it for their next message.
 */
static void empty_in(struct rpc_call *c)
{
    c->in.size = 0;
    if (c->in.capacity >
        (c->carries_bulk ? BULK_BYTES_MAX : H2_STREAM_OWN_BYTES)) {
        buffer_release(&c->in);
    }
}

/*
 * Usually data is exactly one message, which is decoded without a copy.
 * Incomplete messages are collected in c->in, which holds at most one message.
 */
void call_receive(struct rpc_call *c, const uint8_t *data, size_t size)
{
    while (!call_has_ended(c) && c->in.size > 0 && size > 0) {
        size_t n = missing(c);

        n = n < size ? n : size;
        buffer_append(&c->in, data, n);
        data += n;
        size -= n;
        if (!call_has_ended(c) &&
            take_messages(c, c->in.data, c->in.size) > 0) {
            empty_in(c);
        }
    }
    if (!call_has_ended(c) && size > 0) {
        size_t used = take_messages(c, data, size);

        if (!call_has_ended(c) && used < size) {
            buffer_append(&c->in, data + used, size - used);
        }
    }
}

/* ---- checks before decoding ---------------------------------------------- */

/*
 * Skip a field that is not length-delimited. Returns false if it is malformed.
 */
static bool skip_scalar(const uint8_t *data, size_t *at, size_t end,
                        unsigned wire)
{
    uint64_t value;
    size_t size = wire == 1 ? 8 : 4;

    if (wire == 0) {
        return unpack_varint(data, at, end, &value);
    }
    if ((wire != 1 && wire != 5) || end - *at < size) {
        return false;
    }
    *at += size;
    return true;
}

/*
 * Parse the message with an explicit stack. Other malformed input returns true:
 * the decoder stops at the same error, so it recurses no deeper than this
 * function did.
 */
bool message_is_safe_to_decode(struct rpc_call *c, const uint8_t *data,
                               size_t size)
{
    struct {
        const ProtobufCMessageDescriptor *type;
        size_t end;
    } stack[DEPTH_MAX];
    size_t depth = 0, at = 0;
    uint64_t tag, length;

    stack[0].type = c->receives;
    stack[0].end = size;
    for (;;) {
        const ProtobufCFieldDescriptor *f;

        while (at == stack[depth].end) {
            if (depth-- == 0) {
                return true;
            }
        }
        if (!unpack_varint(data, &at, stack[depth].end, &tag)) {
            return true;
        }
        if (tag >> 3 == 0) {
            return false;
        }
        if ((tag & 7) != 2) {
            if (!skip_scalar(data, &at, stack[depth].end,
                             (unsigned)(tag & 7))) {
                return true;
            }
            continue;
        }
        if (!unpack_varint(data, &at, stack[depth].end, &length) ||
            length > stack[depth].end - at) {
            return true;
        }
        f = protobuf_c_message_descriptor_get_field(stack[depth].type,
                                                    (unsigned)(tag >> 3));
        if (f != nullptr && f->type == PROTOBUF_C_TYPE_STRING &&
            memchr(data + at, 0, length) != nullptr) {
            c->has_cut_string = true;
        }
        if (f == nullptr || f->type != PROTOBUF_C_TYPE_MESSAGE) {
            at += length;
            continue;
        }
        if (++depth == DEPTH_MAX) {
            c->is_too_deep = true;
            return false;
        }
        stack[depth].type = f->descriptor;
        stack[depth].end = at + length;
    }
}

/* ---- outcomes ------------------------------------------------------------ */

static const char *const outcome_texts[] = {
    [RPC_OUTCOME_UNKNOWN] = "unknown",
    [RPC_OUTCOME_NOT_APPLIED] = "not-applied",
    [RPC_OUTCOME_FAILED] = "failed",
    [RPC_OUTCOME_APPLIED] = "applied",
    [RPC_OUTCOME_COMPARISON_FAILED] = "comparison-failed",
};

const char *call_outcome_text(enum rpc_outcome outcome)
{
    return outcome_texts[outcome];
}

void rpc_call_set_outcome(struct rpc_call *c, enum rpc_outcome outcome)
{
    c->outcome = outcome;
}

enum rpc_outcome rpc_call_outcome(const struct rpc_call *c)
{
    struct slice text;

    if (!rpc_call_metadata(c, "pawl-outcome", &text)) {
        return RPC_OUTCOME_NONE;
    }
    for (size_t i = RPC_OUTCOME_UNKNOWN; i < ARRAY_LENGTH(outcome_texts); i++) {
        if (slice_is(text, outcome_texts[i])) {
            return (enum rpc_outcome)i;
        }
    }
    return RPC_OUTCOME_UNKNOWN;
}
