/*
 * internal.h - what the files of the RPC layer share.
 *
 * Each file calls only those in the lines after it:
 *
 *     server.h, channel.c  the server side; the client side
 *     call.c               messages and deadlines, for both sides
 *     loop.c               what the connections of one thread share
 */
#ifndef PAWL_RPC_INTERNAL_H
#define PAWL_RPC_INTERNAL_H

#include <string.h>

#include "proto/base/bytes.h"
#include "proto/base/sanitizer.h"
#include "proto/h2/grpc.h"
#include "proto/h2/h2.h"
#include "proto/rpc/http.h"
#include "proto/rpc/rpc.h"

/*
 * Freed calls are not kept under the address sanitizer, because reused memory
 * would hide errors.
 */
#define KEEPS_SPARE_CALLS (!HAS_ADDRESS_SANITIZER)

TAILQ_HEAD(call_list, rpc_call);

struct rpc_loop {
    struct h2_loop h2;
    /* Memory for a stream's message while its handler runs. */
    struct arena scratch;
    struct dns_cache *dns_cache; /* last known addresses */
    /* addresses that the last freed channel did not try */
    struct dns_cache *untried;
    LIST_HEAD(, resolution) resolutions; /* running lookups: resolve.c */
    /* Ended calls, to be used again with their arena and output buffer. */
    struct call_list spare_calls;
    size_t n_spare_calls;
};

struct metadata {
    struct metadata *next;
    struct slice name, value;
};

/* The operations that differ between server calls and client calls. */
struct call_side {
    /* A complete message was received. */
    void (*deliver)(struct rpc_call *c, const uint8_t *data, size_t size);
    /* Like deliver, for a compressed message. Only a server accepts one. */
    void (*decompress)(struct rpc_call *c, const uint8_t *data, size_t size);
    /* End the call, since a message of this size is above message_bytes_max. */
    void (*reject_size)(struct rpc_call *c, size_t size);
    /* rpc_call_abort(), for a call that has not ended. */
    void (*abort)(struct rpc_call *c, enum grpc_code code, const char *text);
    void (*on_deadline)(struct rpc_call *c);
    /* Before the first message. NULL: headers are sent when the call starts. */
    void (*send_headers)(struct rpc_call *c);
};

/*
 * The life cycle of a call. call_set_state() asserts these transitions. A
 * server's call begins with the first header of its request:
 *
 *     FREE --> NEW ----------> OPEN ---------> HANDLING
 *               |  the method   |  its handler    |
 *               |  is known     |  is called      |
 *               v               v                 v
 *               +---------------+-----------------+
 *                               | server_call_end()
 *                               v
 *                            ENDING --> ENDED ---------------> FREE
 *                                          the stream is closed
 *
 * A handler holds the call only in HANDLING. It lets go either by finishing the
 * call itself, or in on_close, which runs in ENDING. No transition leads back,
 * so on_close runs at most once, and always before the call is freed.
 *
 * A client's call begins in rpc_call_start(), and its on_close also runs in
 * ENDING:
 *
 *     FREE --> WAITING --> SENT --> ENDING --> ENDED --> FREE
 *                 |                   ^
 *                 +-------------------+
 */
enum call_state {
    CALL_FREE, /* among the loop's spare calls; any use is a bug */
    /* No method has been called. The headers are arriving, or the request is
     * for a plain HTTP route, such as /health. */
    CALL_NEW,
    /* The request is arriving, or the interceptor holds it (RPC_HOLD). */
    CALL_OPEN,
    CALL_HANDLING,
    CALL_WAITING, /* in the channel's list, until a connection can take it */
    CALL_SENT,    /* on a connection */
    CALL_ENDING,  /* the last callbacks are running */
    CALL_ENDED,   /* only the stream needs the call, for its queued output */
};

/* The fields of a client's call, which only channel.c uses. */
struct client_call {
    struct rpc_channel *channel; /* NULL: this is a server's call */
    /* The channel's connection attempt when the call began to wait. */
    uint64_t attempt;
    const struct rpc_call_events *events;
    /* The request. */
    const char *path;
    struct h2_header *metadata;
    size_t n_metadata;
    /* The response. */
    int http_status;
    int grpc_status;  /* -1: none was received */
    const char *text; /* the received grpc-message; NULL: none */
};

struct rpc_call {
    struct h2_stream stream; /* must be first: call_of() casts */
    enum call_state state;
    struct buffer in;  /* an incomplete received message */
    bool carries_bulk; /* it was admitted by a server with has_large_window */
    struct arena arena;
    const struct call_side *side;
    struct rpc_loop *loop;
    /* In the channel's waiting calls, or in the loop's spare calls. */
    TAILQ_ENTRY(rpc_call) link;
    /* The type of the messages that the call receives. */
    const ProtobufCMessageDescriptor *receives;
    /* The largest message that the call may receive. */
    size_t message_bytes_max;
    struct timer deadline;
    uint64_t deadline_ms;
    void *context;
    enum status status;  /* the status given to rpc_call_fail(); ST_OK: none */
    const char *detail;  /* pawl-detail, received or to be sent; or NULL */
    uint64_t checked_ms; /* when rpc_call_is_alive() was last called */
    struct metadata *metadata; /* the received metadata */
    /* The received content type, which a server echoes; empty: not gRPC. */
    struct slice content_type;

    struct client_call client;

    /* All further fields belong to a server's call. */
    struct server_connection *connection; /* NULL: a client's call */
    /*
     * The method being called; NULL: not known yet, or there is no such method.
     */
    struct method_entry *entry;
    void *caller; /* the interceptor's data about the caller */

    /* The request (request.c). */
    struct slice path; /* the requested path, if it names no known method */
    int bad_status;    /* the HTTP status to send if a header is wrong; or 0 */
    const char *bad_text;  /* the error message for bad_status */
    struct slice encoding; /* the request's grpc-encoding; empty for identity */
    /* The decoded request of a call that has only one. */
    ProtobufCMessage *request;
    size_t request_bytes; /* the size of that request after decompression */
    bool has_cut_string;  /* see rpc_call_has_cut_string() */
    bool is_too_deep;     /* a message was nested too deeply to be decoded */
    /*
     * How many periodic checks (on_sweep() in server.c) found the current
     * message incomplete.
     */
    unsigned n_sweeps;

    /* The response and its stats (response.c). */
    enum rpc_outcome outcome; /* see rpc_call_set_outcome() */
    /* See rpc_call_set_metadata(); NULL: none. */
    const char *reply_name, *reply_value;
    /* When the call was opened, moved forward by the time for which it was
     * blocked. */
    uint64_t started_us;
    /* When the call became blocked; 0: it is not blocked. */
    uint64_t blocked_us;
    /* The call was blocked at some time; see rpc_call_set_blocked(). */
    bool was_blocked;

    /* Memory (share.c). */
    size_t charged; /* bytes that are charged to the connection's budget */
    size_t handler_bytes; /* bytes charged by rpc_call_charge() */

    /* HTTP/1.1 (http.c). */
    const struct rpc_http *http; /* NULL: gRPC */
    void *http_state;            /* see rpc_http_set_state() */
    const char *http_method, *http_target;
};

void call_set_state(struct rpc_call *c, enum call_state state);

/* Returns true if the call can no longer send, receive or be ended. */
static inline bool call_has_ended(const struct rpc_call *c)
{
    ASSERT(c->state != CALL_FREE);
    return c->state == CALL_ENDING || c->state == CALL_ENDED;
}

/* The caller sets the first state. */
struct rpc_call *call_new(struct rpc_loop *l, const struct call_side *side);
/* The call must be in CALL_ENDED, and on no connection. */
void call_free(struct rpc_call *c);
void call_free_spares(struct rpc_loop *l);

struct rpc_call *call_of(struct h2_stream *s);

void call_set_deadline(struct rpc_call *c, uint64_t deadline_ms);

/* The value of the trailer pawl-outcome, or NULL if none is sent. */
const char *call_outcome_text(enum rpc_outcome outcome);

/* rpc_call_send() with the packed size of m. */
void call_send(struct rpc_call *c, const ProtobufCMessage *m, size_t size);

/* Handle received bytes, and deliver each complete message. */
void call_receive(struct rpc_call *c, const uint8_t *data, size_t size);

/* server.c: a new connection, from a listener or a test. Takes over fd. */
void server_accept(struct rpc_server *s, evutil_socket_t fd,
                   const struct sockaddr *address, struct tls *tls);

/* channel.c: use fd, which is connected or connecting, as the channel's
 * connection. Takes over fd.
 */
void channel_adopt(struct rpc_channel *ch, evutil_socket_t fd);

/* The memory limit for a decoded message: DECODE_BYTES + DECODE_FACTOR * its
 * size, or the limit that the arena has if that is less. */
#define DECODE_BYTES ((size_t)32 << 20)
#define DECODE_FACTOR 4

/* Decode a message of the type c->receives into the arena; NULL if invalid. */
ProtobufCMessage *call_decode(struct rpc_call *c, struct arena *a,
                              const uint8_t *data, size_t size);

/*
 * Returns false if the message would harm protobuf-c, in one of two ways:
 *
 * - It is nested too deeply. protobuf-c unpacks by recursion, so a client could
 *   overflow the stack with two bytes for each level.
 * - It has a field with number 0. protobuf-c reads such a field if its tag is
 *   overlong, but packs it with a short tag, which it then rejects. So such a
 *   message in the log could never be applied.
 *
 * Other malformed input is left to the decoder. The message has the type
 * c->receives. This may set c->has_cut_string and c->is_too_deep.
 */
bool message_is_safe_to_decode(struct rpc_call *c, const uint8_t *data,
                               size_t size);

/*
 * The deepest nesting of messages. Only transactions are recursive: each takes
 * two levels, and the innermost operation takes two more.
 */
#define DEPTH_MAX 100
#define NESTED_TXNS_MAX ((DEPTH_MAX - 3) / 2)

#define SLICE_LITERAL(s) ((struct slice){(const uint8_t *)(s), sizeof(s) - 1})
/* Compare with a string literal; this compiles to a few instructions. */
#define SLICE_IS(a, s)                                                         \
    ((a).size == sizeof(s) - 1 && memcmp((a).data, s, sizeof(s) - 1) == 0)

/* ---- resolve.c ----------------------------------------------------------- */

/* Embedded in the object that waits for a lookup. The owner sets done. */
struct resolve_waiter {
    LIST_ENTRY(resolve_waiter) link;
    bool is_waiting;
    uint64_t started_ms; /* when the lookup began, maybe before this waiter */
    /* If resolved is true, the DNS cache has the result now. */
    void (*done)(struct resolve_waiter *w, bool resolved);
};

/*
 * Wait for a lookup of name, "host:port", which is copied. done is called after
 * this has returned. Returns false if no lookup could be started.
 */
bool resolve_wait(struct rpc_loop *l, const char *name,
                  struct resolve_waiter *w);
/* done will not be called, but the lookup continues. w need not be waiting. */
void resolve_cancel(struct resolve_waiter *w);
/* Cancel all lookups of the loop. Its channels must already be freed. */
void resolve_release(struct rpc_loop *l);

#endif
