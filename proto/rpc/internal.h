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
#include "proto/h2/grpc.h"
#include "proto/h2/h2.h"
#include "proto/rpc/http.h"
#include "proto/rpc/rpc.h"

/*
 * Freed calls are not kept under the address sanitizer, because reused memory
 * would hide errors.
 */
#if defined(__has_feature)
#if __has_feature(address_sanitizer)
#define KEEPS_SPARE_CALLS 0
#endif
#elif defined(__SANITIZE_ADDRESS__)
#define KEEPS_SPARE_CALLS 0
#endif
#ifndef KEEPS_SPARE_CALLS
#define KEEPS_SPARE_CALLS 1
#endif

TAILQ_HEAD(call_list, rpc_call);

struct rpc_loop {
    struct h2_loop h2;
    struct net_traffic channels; /* the traffic of all channels */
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
    /* End the call, since a message of this size is above message_bytes_max. */
    void (*refuse_size)(struct rpc_call *c, size_t size);
    /* call_abort(), for a call that has not ended. */
    void (*abort)(struct rpc_call *c, enum grpc_code code, const char *text);
    void (*on_deadline)(struct rpc_call *c);
    /* Before the first message. NULL: headers are sent when the call starts. */
    void (*send_headers)(struct rpc_call *c);
};

/*
 * One call. It is freed when the owner no longer needs it (the field over) and
 * its stream is closed.
 */
struct rpc_call {
    struct h2_stream stream; /* must be first: call_of() casts */
    struct buffer in;        /* an incomplete received message */
    struct arena arena;
    const struct call_side *side;
    struct rpc_loop *loop;
    /* In the channel's waiting calls, or in the loop's spare calls. */
    TAILQ_ENTRY(rpc_call) link;
    bool over; /* ended, by the owner or by on_close */
    /* The type of the messages that the call receives. */
    const ProtobufCMessageDescriptor *receives;
    /* The largest message that the call may receive. */
    size_t message_bytes_max;
    struct timer deadline;
    uint64_t deadline_ms;
    /*
     * When a server started the call, moved forward by the time for which the
     * call was blocked; or 0.
     */
    uint64_t started_us;
    /* When the call became blocked; 0: it is not blocked. */
    uint64_t blocked_us;
    /* The call was blocked at some time; see rpc_call_set_blocked(). */
    bool was_blocked;
    void *context;
    enum status status;  /* the status given to rpc_call_fail(); ST_OK: none */
    uint64_t checked_ms; /* when rpc_call_is_alive() was last called */
    struct metadata *metadata; /* the received metadata */

    /* Only for a server's call: */
    struct server_connection *connection; /* NULL: a client's call */
    /*
     * The method being called; NULL: not known yet, or there is no such method.
     */
    struct method_entry *entry;
    /* Bytes of this call that are counted in the connection's budget. */
    size_t counted;
    size_t held_bytes; /* bytes counted by rpc_call_hold() */
    /*
     * How many periodic checks (on_sweep() in server.c) found the current
     * message incomplete.
     */
    unsigned n_sweeps;
    bool started; /* a handler was called */
    bool is_post; /* the request's HTTP method is POST, as gRPC requires */
    enum rpc_outcome outcome; /* see rpc_call_set_outcome() */
    struct slice path; /* the requested path, if it names no known method */
    /* to echo in the response; empty: not acceptable */
    struct slice content_type;
    int bad_status; /* the HTTP status to send if a header is wrong; or 0 */
    const char *bad_text;  /* the error message for bad_status */
    struct slice encoding; /* the request's grpc-encoding; empty for identity */
    /* The decoded request of a call that has only one. */
    ProtobufCMessage *request;
    size_t request_bytes; /* the size of that request as it was received */
    void *caller;         /* the interceptor's data about the caller */
    const struct rpc_http *http; /* NULL: gRPC */
    bool http_passed;            /* on_request() was called */
    /* The state that the handlers in http keep for this request. */
    void *http_state;
    const char *http_method, *http_target;
    /* See rpc_call_set_metadata(); NULL: none. */
    const char *reply_name, *reply_value;

    /* Only for a client's call: */
    struct rpc_channel *channel;
    /* the channel's connection attempt when the call began to wait */
    uint64_t attempt;
    bool waiting; /* in the channel's list, not on a connection */
    const char *request_path;
    const struct rpc_call_events *events;
    struct h2_header *request_metadata;
    size_t n_request_metadata;
    int http_status;
    int grpc_status;    /* -1: none was received */
    const char *text;   /* the received grpc-message; NULL: none */
    const char *detail; /* pawl-detail, received or to be sent; or NULL */
};

struct rpc_call *call_new(struct rpc_loop *l, const struct call_side *side);
/* The call must be on no connection and in no list. */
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

/* End the call with an error: calls on_close, and informs the peer. No effect
 * if it has ended already. */
void call_abort(struct rpc_call *c, enum grpc_code code, const char *text);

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
ProtobufCMessage *call_decode(const struct rpc_call *c, struct arena *a,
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
 * Other malformed input is left to the decoder.
 */
bool message_is_sane(const ProtobufCMessageDescriptor *type,
                     const uint8_t *data, size_t size);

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
