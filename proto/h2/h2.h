/*
 * h2.h - one HTTP/2 connection: socket, session, streams of bytes. A server's
 * connection may also be HTTP/1.1: see struct h2_http1.
 *
 * It handles frames, headers and flow control, but not gRPC. Received data is
 * passed to the owner's struct h2_events immediately. Output is queued until
 * h2_loop_flush(), which writes once to each connection. Each event loop
 * iteration ends with one flush. Large responses are written in parts,
 * round-robin among the connections. Only this folder uses nghttp2.
 *
 * Everything here belongs to the thread of the event base. A connection can be
 * lost in h2_loop_flush() and when its socket is read, but not inside any other
 * function, so the other functions may be called from any callback of struct
 * h2_events.
 */
#ifndef PAWL_H2_H
#define PAWL_H2_H

#include <event2/event.h>
#include <sys/queue.h>

#include "proto/base/base.h"
#include "proto/base/budget.h"
#include "proto/base/net.h"
#include "proto/base/shared.h"
#include "proto/base/timers.h"
#include "proto/tls/tls.h"

struct h2;

/* ---- state shared by the connections of one thread ----------------------- */

TAILQ_HEAD(h2_list, h2);

/* Connections that have input and wait for a turn, the next one first. */
struct h2_turn_queue {
    struct h2_list waiting;
    TAILQ_ENTRY(h2_turn_queue) link; /* in the loop, unless waiting is empty */
};

/*
 * The throttle for the unauthenticated connections of one server. A few bytes
 * can cost milliseconds in OpenSSL, nghttp2 or a handler, so the limit is on
 * time, whatever it is spent on: all throttled connections of a loop take
 * turns, for a few milliseconds of each iteration. Other connections are read
 * in every iteration, unless their stream has has_large_input set.
 *
 * The queues of all throttles are served round-robin. So a flood hardly delays
 * other ports, addresses with few new connections, or, if it consists of TLS
 * handshakes, connections that are past theirs. A zeroed struct is ready for
 * use.
 */
struct h2_throttle {
    /* Indexed by "is in the TLS handshake", and by is_one_of_many. */
    struct h2_turn_queue queues[2][2];
};

struct h2_loop {
    struct event_base *base;
    struct h2_list all;    /* connections with may_fill come first */
    struct h2_list dirty;  /* connections that have output, or must be closed */
    struct h2_list late;   /* dirty connections that wait for the next flush */
    struct event *again;   /* wakes the event base for that flush, and turns */
    uint8_t *read_buffer;  /* shared: used while one socket is read */
    uint8_t *write_buffer; /* shared: used while one socket is written */
    uint8_t *tls_buffer; /* shared: encrypted input, while one socket is read */
    struct buffer records; /* shared: encrypted output, during one write */
    /* Input is being handled or a flush is running, so no flush may start. */
    bool busy;
    /*
     * The number of connections with shares_input that had a large amount of
     * input: since the last flush, and in the previous iteration.
     */
    size_t n_bulk_readers, n_bulk_readers_before;
    TAILQ_HEAD(, h2_turn_queue) turn_queues; /* the first has the next turn */
    /* The queue for connections that take turns but have no throttle. */
    struct h2_turn_queue large_inputs;
    uint64_t turn_start_us;   /* when the current turn began, on clock_us() */
    uint64_t turns_us;        /* the time spent on turns since the last flush */
    void *callbacks, *option; /* nghttp2's callbacks and options */
};

void h2_loop_init(struct h2_loop *l, struct event_base *base);
void h2_loop_release(struct h2_loop *l);
void h2_loop_flush(struct h2_loop *l);
/*
 * Measure the kernel socket buffers of connections with charges_socket, and
 * update their budgets. Call it regularly, because these buffers also change
 * without a read or write.
 */
void h2_loop_measure_sockets(struct h2_loop *l);
/* The next flush closes each connection that fails tls_check_again(). */
void h2_loop_check_certificates(struct h2_loop *l);

/* ---- streams ------------------------------------------------------------- */

/*
 * A header field to send. Both parts are borrowed until on_closed: they are
 * compressed when the frame is written, and nothing copies them before.
 */
struct h2_header {
    struct slice name, value;
};

#define H2_TRAILERS_MAX 6
/* A stream keeps a buffer of this size while it is idle. */
#define H2_STREAM_OWN_BYTES ((size_t)4 << 10)

/*
 * A part is output of a stream that is not in its buffer, because other streams
 * send the same bytes. It is sent between two bytes of the buffer:
 *
 *     out    [ before ]         [ before ]         [ the rest ]
 *     parts            [ bytes ]          [ bytes ]
 */
struct h2_part {
    struct h2_part *next;
    /* Unsent bytes of out between the previous part and this one. */
    size_t before;
    /* The shared bytes that are still unsent; never empty. */
    struct slice bytes;
    struct shared_reference reference;
};

/* The headers of our side of a stream pass through these states in order. */
enum h2_headers_state {
    H2_HEADERS_NONE,
    H2_HEADERS_SUBMITTED, /* they are queued */
    H2_HEADERS_SENT,      /* HTTP/2: taken from the session for the socket */
};

/*
 * A stream is embedded in the owner's request struct. A zeroed stream belongs
 * to no connection.
 *
 *   our side:   nothing -> headers submitted -> [data] -> ended
 *   their side: open -> remote_ended
 */
struct h2_stream {
    struct h2 *h2; /* NULL: not on a connection, or the stream is closed */
    TAILQ_ENTRY(h2_stream) link;
    /* During on_closed(H2_LOST): why the connection has failed; or NULL. */
    const char *loss;
    int32_t id;
    enum h2_headers_state headers_state;
    bool deferred;     /* the session waits until more output is queued */
    bool ended;        /* no output follows what is in out */
    bool remote_ended; /* the peer has half-closed the stream */
    bool reset;        /* RST_STREAM is queued */
    bool is_finite; /* set by the owner: the stream answers a single request */
    bool stalled;   /* no output was taken since the last h2_reset_stalled() */
    /*
     * The size of the received headers, if it exceeds header_bytes_max; some of
     * them were dropped then. Otherwise 0.
     */
    size_t headers_too_large;
    /*
     * Trailers to send after out; 0: END_STREAM is set on the last DATA frame.
     */
    size_t n_trailers;
    struct h2_header trailers[H2_TRAILERS_MAX]; /* borrowed until closed */
    /*
     * The output; it is charged to the budget while the stream is on a server's
     * connection.
     */
    struct buffer out;
    size_t out_start; /* how many bytes of out were sent already */
    struct h2_part *parts, *last_part;
    /* The sums of before and bytes.size over all parts. */
    size_t before_parts, part_bytes;
    /*
     * For HTTP/1.1, an optional function that converts out while it is sent. It
     * writes at most size bytes to text, and drops what it has converted with
     * h2_stream_consume(). It returns 0 if nothing can be sent now, and sets
     * *more if output is left or will follow. If it is NULL, out is sent
     * unchanged.
     */
    size_t (*translate)(struct h2_stream *s, uint8_t *text, size_t size,
                        bool *more);
    /*
     * translate may set this field before the first byte of a message, to send
     * this many bytes as one chunk. Otherwise each part that it returns is a
     * chunk.
     */
    size_t chunk_bytes;
    /*
     * For HTTP/1.1, the owner sets this while it collects a large message. Any
     * read may complete the message, and then costs as much as parsing all of
     * it. Hundreds of messages can end in one iteration, so the connection
     * takes turns (struct h2_throttle) even if it has authenticated.
     */
    bool has_large_input;
    /* Client: ping_spacing_ms does not apply while this stream is open. */
    bool allows_any_pings;
};

/* on_closed gets this error, or one of HTTP/2, if the connection is lost. */
#define H2_LOST UINT32_MAX

/* HTTP/2's error codes that matter here (RFC 9113 §7). */
enum h2_error {
    H2_REFUSED_STREAM = 0x7,
    H2_CANCEL = 0x8,
    H2_ENHANCE_YOUR_CALM = 0xb, /* for gRPC: RESOURCE_EXHAUSTED */
};

struct h2_events {
    /* Server: a request starts. Return its stream, or NULL to reject it. */
    struct h2_stream *(*on_request)(struct h2 *c);
    void (*on_header)(struct h2_stream *s, struct slice name,
                      struct slice value);
    /* The end of a header block: the first one, or trailers. */
    void (*on_headers)(struct h2_stream *s, bool trailers);
    void (*on_data)(struct h2_stream *s, const uint8_t *data, size_t size);
    /* The peer sends nothing more on this stream (END_STREAM). */
    void (*on_end)(struct h2_stream *s);
    /* All queued output was written. Called during a flush: do not send from
     * it. May be NULL. */
    void (*on_sent)(struct h2_stream *s);
    /* The last callback of a stream. error is an enum h2_error or H2_LOST. */
    void (*on_closed)(struct h2_stream *s, uint32_t error);
    /*
     * Client: the server's SETTINGS have arrived. After the first call the
     * connection is ready.
     */
    void (*on_up)(struct h2 *c);
    /* Client: the server accepts no new streams. */
    void (*on_goaway)(struct h2 *c);
    /* The last callback of a connection. Its streams are closed; afterwards c
     * is freed. */
    void (*on_lost)(struct h2 *c, const char *reason);
};

/*
 * Server: send the response headers; the bytes in out follow them. With end,
 * there is no more to send (Trailers-Only).
 */
void h2_stream_headers(struct h2_stream *s, const struct h2_header *headers,
                       size_t n, bool end);
/* Queue size bytes, which the caller must fill in immediately. */
uint8_t *h2_stream_reserve(struct h2_stream *s, size_t size);
/* Server: queue bytes, which are a part of shared, without a copy. */
void h2_stream_share(struct h2_stream *s, struct shared *shared,
                     struct slice bytes);
/* Bytes that are queued and not yet written. */
size_t h2_stream_queued(const struct h2_stream *s);
/* Queue the bytes of b from start on, without a copy: takes the memory of b.
 * Nothing else may be queued on this stream. */
void h2_stream_give(struct h2_stream *s, struct buffer *b, size_t start);
/*
 * Send something that the application of the peer does not see, so that a proxy
 * does not close the connection as idle: a ping, one for all its streams. With
 * HTTP/1.1, nothing is sent. An empty DATA frame would not do:
 * Node, Rust's h2 and Envoy count those as an attack, and close the connection.
 */
void h2_stream_ping_idle(struct h2_stream *s);
/*
 * Returns true if a long-lived stream may queue a message that needs size bytes
 * of memory. It may not if bytes_max are queued on it already, or if its
 * connection has no space for the message and a second copy of the stream's
 * buffer. So streams queue less when memory becomes scarce, but each stream
 * makes progress.
 */
bool h2_stream_has_space(const struct h2_stream *s, size_t bytes_max,
                         size_t size);
/* End the stream's output. n trailers (server) are borrowed until on_closed. */
void h2_stream_end(struct h2_stream *s, const struct h2_header *trailers,
                   size_t n);
/* For translate: drop size bytes of the queued output. */
void h2_stream_consume(struct h2_stream *s, size_t size);
/*
 * For translate, when it has done enough for this flush: continue in the next.
 */
void h2_stream_yield(struct h2_stream *s);
/*
 * Send RST_STREAM and drop queued bytes. on_closed follows, later. With
 * HTTP/1.1, close the connection.
 */
void h2_stream_reset(struct h2_stream *s, enum h2_error error);
/* Free the buffer. The stream must not be on a connection. */
void h2_stream_release(struct h2_stream *s);

/* ---- connections --------------------------------------------------------- */

/*
 * HTTP/1.0 and 1.1 on a server's connection. The client's first bytes determine
 * the protocol. The same events are called as for HTTP/2, with names of headers
 * in lower case, and ":method" and ":path" first. One stream is open at a time.
 * Trailers are not sent.
 *
 * It is a pointer in h2_config, so that a program that does not need it, such
 * as a client, does not link its parser.
 */
struct h2_http1;
extern const struct h2_http1 h2_http1;

struct h2_config {
    const struct h2_events *events;
    struct net_traffic *traffic; /* borrowed; may be NULL */
    struct budget *memory;       /* the budget of this connection; borrowed */
    /* the kernel's socket buffers are charged to that budget */
    bool charges_socket;
    /*
     * Called after each read and each flush of the connection, also if it was
     * lost. It may evict any connection.
     */
    struct h2_hook {
        void (*call)(void *context); /* may be NULL */
        void *context;
    } after_io;
    void *owner;
    struct tls *tls; /* borrowed; NULL: plaintext */
    /*
     * Client: the host that the server's certificate must contain. Borrowed
     * during h2_new_client().
     */
    const char *tls_host;
    const struct h2_http1 *http1; /* server; NULL: HTTP/1 requests get 400 */
    bool is_http1_only;           /* server: the HTTP/2 preface gets 400 */
    /* the maximum number of streams that the peer may open */
    size_t streams_max;
    size_t header_bytes_max;
    bool shares_input, has_large_window; /* see struct rpc_limits */
    /* Server: applies until h2_unthrottle(). Borrowed; may be NULL. */
    struct h2_throttle *throttle;
    bool is_one_of_many; /* server: its address has many new connections */
    /*
     * Server: send nothing to grpc-go until h2_drain(). That library then
     * treats the connection as not ready: it uses other servers, or waits for
     * this one.
     */
    bool is_starting;
    uint64_t ping_interval_ms, ping_timeout_ms, ping_spacing_ms;
    /*
     * The time limit for the handshake, including TLS. On a server it lasts
     * until the preface, or the headers of an HTTP/1 request; on a client until
     * on_up.
     */
    uint64_t handshake_ms;
    /* Client: unless it is 0, this replaces that limit once TCP is connected.
     */
    uint64_t connected_handshake_ms;
    /*
     * HTTP/1: how long an incomplete request may send no byte, or a response
     * may stay unread.
     */
    uint64_t client_timeout_ms;
};

/* Create the connection for an accepted socket. Takes ownership of fd. */
struct h2 *h2_new_server(struct h2_loop *l, const struct h2_config *config,
                         evutil_socket_t fd);
/* Create a connection whose connect() is in progress. Takes ownership of fd. */
struct h2 *h2_new_client(struct h2_loop *l, const struct h2_config *config,
                         evutil_socket_t fd);
/*
 * Close immediately. Streams get on_closed(H2_LOST), but on_lost is not called.
 * Do not call this from inside an event.
 */
void h2_free(struct h2 *c);

/*
 * Send GOAWAY and close immediately, to make room for another connection.
 * on_lost is called. Do not call this from inside an event of c, or of a flush.
 */
void h2_evict(struct h2 *c);

/* The peer has authenticated, so its throttle no longer applies. */
void h2_unthrottle(struct h2 *c);

void *h2_owner(const struct h2 *c);
/*
 * The TLS session, or NULL for plaintext. Its handshake is complete before
 * on_request and on_up.
 */
const struct tls_session *h2_tls(const struct h2 *c);
/* In on_lost: did TLS or its handshake fail, or did only one side use TLS? */
bool h2_is_rejected(const struct h2 *c);
bool h2_is_http1(const struct h2 *c);
/*
 * Returns true if the peer left a large amount of output unread in the last
 * flush.
 */
bool h2_is_unread(const struct h2 *c);
size_t h2_queued(const struct h2 *c); /* bytes that were not written yet */
/*
 * Reset streams with a large amount of queued output if the peer has accepted
 * none of it since the last call. Streams with little output may wait only
 * because others have used up the connection's flow control window. Streams
 * that have not ended and are not finite are reset only if memory is scarce.
 */
void h2_reset_stalled(struct h2 *c);

/* Call each() for all open streams. each() may end its stream. */
void h2_each_stream(const struct h2 *c,
                    void (*each)(void *context, struct h2_stream *s),
                    void *context);

/* The time since the last bytes were received. */
uint64_t h2_idle_ms(const struct h2 *c);
/*
 * Returns true if anything has arrived since that time, by clock_ms(). Also
 * sends a ping, so that a peer that is alive will respond.
 */
bool h2_is_active_since(struct h2 *c, uint64_t ms);
/*
 * Returns the round trip of the ping that the previous call sent, or 0 if there
 * was none or its response has not arrived. Sends another ping.
 */
uint64_t h2_round_trip_us(struct h2 *c);
/*
 * Server: the connection takes turns from now on (struct h2_throttle), because
 * a few bytes of its input can cause much work.
 */
void h2_set_costly(struct h2 *c);

/*
 * Client: send a request; its stream is s. headers are borrowed until
 * on_closed. Returns false if this connection accepts no more requests; use
 * another.
 */
bool h2_request(struct h2 *c, struct h2_stream *s,
                const struct h2_header *headers, size_t n);
/* Does the peer's limit of concurrent streams allow another request now? */
bool h2_can_open_stream(const struct h2 *c);
/* Accept no new streams, send GOAWAY, and close when the last stream has ended.
 */
void h2_drain(struct h2 *c);

#endif
