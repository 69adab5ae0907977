/*
 * internal.h - what the files of this folder share. Each file calls only those
 * in the lines after it:
 *
 *     http1.c    HTTP/1.1; the others reach it through struct h2_http1
 *     loop.c     the flush of all connections
 *     h2.c       a connection: handshake, input, timeouts, close
 *     session.c  nghttp2's session
 *     stream.c   streams and their output
 *     ping.c     keepalive, drain
 *     turns.c    which connections take turns, and in which order
 *     socket.c   reads and writes, with or without TLS
 */
#ifndef PAWL_H2_INTERNAL_H
#define PAWL_H2_INTERNAL_H

#include <nghttp2/nghttp2.h>

#include "proto/h2/h2.h"

#define READ_BYTES ((size_t)256 << 10)
#define WRITE_BYTES ((size_t)128 << 10)
/* The maximum number of bytes that one nghttp2_session_mem_send() returns. */
#define FRAME_BYTES_MAX ((size_t)64 << 10)
#define FRAME_HEAD_BYTES 9

enum h2_state {
    H2_CONNECTING,
    H2_HANDSHAKE,
    H2_PREFACE,
    H2_OPEN,
    H2_LINGER,
};

/*
 * The GOAWAY frames that h2_drain() has submitted.
 *
 *     NONE --> NOTICE -- ping response or timeout --> FINAL
 *       '--------- no request can be in flight ---------^
 */
enum h2_goaway {
    H2_GOAWAY_NONE,
    H2_GOAWAY_NOTICE, /* the shutdown notice, followed by a ping */
    H2_GOAWAY_FINAL,  /* the GOAWAY with the last stream id */
};

/* The frame that is being received; see h2_feed_session(). */
struct h2_input {
    /* The frame header, of which head_size bytes have arrived. */
    uint8_t head[FRAME_HEAD_BYTES];
    size_t head_size;
    size_t left;     /* payload bytes still to come */
    bool is_dropped; /* the frame is not passed to nghttp2; see is_ignored() */
    uint32_t last_opened; /* the highest stream that had HEADERS */
};

struct http1;

/* The functions that the other files call for an HTTP/1 connection. */
struct h2_http1 {
    void (*open)(struct h2 *c);
    void (*close)(struct h2 *c); /* frees c->http1 */
    /*
     * Returns the number of bytes consumed, which is less than size while a
     * response is in progress.
     */
    size_t (*receive)(struct h2 *c, const uint8_t *data, size_t size);
    void (*send_headers)(struct h2 *c, const struct h2_header *headers,
                         size_t n);
    /* Writes output to out, which has WRITE_BYTES + FRAME_BYTES_MAX. */
    size_t (*gather)(struct h2 *c, uint8_t *out);
    /* The client sends nothing more. Returns false to close the connection. */
    bool (*end_input)(struct h2 *c);
    void (*drain)(struct h2 *c);
    void (*on_timer)(struct h2 *c);
};

struct h2 {
    struct h2_loop *loop;
    struct h2_config config;
    enum h2_state state;
    enum h2_goaway goaway;
    bool server;
    bool up;       /* client: the server's SETTINGS came */
    bool draining; /* no new streams: this side or the peer sent GOAWAY */
    bool paused;   /* not reading, because the socket accepts no output */
    /*
     * The connection is congested because the peer does not open its flow
     * control windows.
     */
    bool window_blocked;
    bool is_costly;           /* see h2_set_costly() */
    uint64_t spaced_until_ms; /* the last keepalive ping + ping_spacing_ms */
    bool pinged;              /* a keepalive ping is unanswered */
    bool ping_pending;        /* a ping of h2_ping_once() is unanswered */
    bool write_armed;         /* waiting for the socket to become writable */
    evutil_socket_t fd;
    struct tls_session *tls; /* NULL: plaintext */
    /* Only one side uses TLS, or the TLS handshake was not completed. */
    bool rejected;
    struct event *readable, *writable;
    nghttp2_session *session; /* NULL: not yet, or HTTP/1 */
    struct http1 *http1;      /* NULL: HTTP/2 */
    bool closing;             /* HTTP/1: close after the output is written */
    /* How many bytes of the HTTP/2 connection preface have arrived. */
    size_t preface_seen;
    size_t session_bytes;    /* allocated by nghttp2 */
    size_t charged;          /* bytes that h2_update_charge() has charged */
    size_t socket_bytes;     /* the kernel's buffers, when last measured */
    size_t unmeasured_bytes; /* read and written since then */
    /*
     * Its socket buffers may grow, because they are not empty or the socket is
     * not being read.
     */
    bool may_fill;
    TAILQ_HEAD(h2_streams, h2_stream) streams;
    size_t n_streams;
    size_t queued; /* bytes that the streams have queued */
    size_t unread; /* the value of queued after the last flush */
    /* Server: bytes that were sent, but are still in the streams' buffers. */
    size_t kept;
    struct buffer rest; /* output that the socket did not accept; with TLS it is
                           encrypted */
    size_t rest_start;  /* how many bytes of rest have been written since */
    /* For the handshake's timeout, then for keepalive pings. */
    struct timer timer;
    uint64_t active_ms; /* when the peer was last active, on clock_ms() */
    uint64_t timed_us;  /* when the ping of h2_round_trip_us() was sent */
    /* The round trip of that ping; 0: not measured yet. */
    uint64_t round_trip_us;
    struct buffer held; /* input that was not yet passed to the session */
    struct h2_input input;
    /*
     * The frames that are expensive for nghttp2: the number of received GOAWAY
     * frames, and of SETTINGS whose acknowledgement is not sent yet.
     */
    unsigned n_costly_frames;
    size_t header_bytes; /* size of the header block that is being received */
    const char *close_reason; /* not NULL: close it at the next flush */
    /* The list that c is in: loop->dirty, loop->late, or NULL. */
    struct h2_list *queue;
    TAILQ_ENTRY(h2) queue_link;
    struct h2_turn_queue *turn_queue; /* NULL: it does not wait for a turn */
    TAILQ_ENTRY(h2) turn_link;
    unsigned n_early_turns;    /* how often it has asked to go first */
    TAILQ_ENTRY(h2) loop_link; /* in loop->all */
};

/* ---- h2.c ---------------------------------------------------------------- */

/*
 * Handle the loss of the connection: close its streams, call on_lost, and free
 * c.
 */
void h2_fail(struct h2 *c, const char *reason);
/* Handle the input of a connection for one turn. This may free c. */
void h2_take_turn(struct h2 *c);

/* ---- session.c ----------------------------------------------------------- */

/* Create the callbacks and options of the loop. */
void h2_sessions_init(struct h2_loop *l);
void h2_open_session(struct h2 *c);
/*
 * Pass received bytes to nghttp2. A negative result is an error of nghttp2;
 * close the connection then.
 */
ssize_t h2_feed_session(struct h2 *c, const uint8_t *data, size_t size);
/*
 * Take frames from the session until they have size_max bytes, which is at most
 * WRITE_BYTES. Returns the number of bytes, or -1 if the session failed.
 */
ssize_t h2_gather(struct h2 *c, uint8_t *out, size_t size_max);

/* ---- stream.c ------------------------------------------------------------ */

void h2_add_stream(struct h2 *c, struct h2_stream *s, int32_t id);
/* Close a stream that has ended. The owner may reuse s in on_closed. */
void h2_close_stream(struct h2_stream *s, uint32_t error);
/*
 * Take at most size bytes of queued output. *more is set as for translate in
 * struct h2_stream.
 */
size_t h2_take_output(struct h2_stream *s, uint8_t *out, size_t size,
                      bool *more);
/* How much output one write should have: at most WRITE_BYTES. */
size_t h2_write_bytes_max(const struct h2 *c);
/* Returns true if unfinished responses hold more than a quarter of the
 * connection's maximum share of memory. */
bool h2_is_congested(const struct h2 *c);
/* Returns true if the queued output is too large to handle more input. */
bool h2_is_backed_up(const struct h2 *c);

/* ---- ping.c -------------------------------------------------------------- */

/* Returns true while the output is withheld because of config.is_starting. */
bool h2_is_withheld(const struct h2 *c);
void h2_start_keepalive(struct h2 *c);
/* Send a ping, unless nothing has arrived since the previous ping. */
void h2_ping_once(struct h2 *c);
/*
 * Handle the response to a ping. data has the 8 bytes that the ping was sent
 * with.
 */
void h2_on_ping_response(struct h2 *c, const uint8_t *data);
/*
 * Send the final GOAWAY of a drain, with the id of the last stream. The peer
 * has received the first GOAWAY by now, so all streams that it opened before
 * have arrived.
 */
void h2_finish_drain(struct h2 *c);

/* ---- turns.c ------------------------------------------------------------- */

/* Returns true if c may be read only in a turn. */
bool h2_needs_turn(const struct h2 *c);
/* Returns true if this iteration has time left, and no connection waits. */
bool h2_may_begin_turn(const struct h2_loop *l);
void h2_begin_turn(struct h2_loop *l);
bool h2_is_turn_over(const struct h2_loop *l);
void h2_end_turn(struct h2_loop *l);
/* Stop reading c until its turn. If it waits already, it keeps its place. */
void h2_wait_for_turn(struct h2 *c);
/* If c waits for a turn, take it out of its queue and resume reading. */
void h2_stop_waiting(struct h2 *c);
/*
 * Take the next connection out of its queue. Returns NULL if none waits, or if
 * this iteration has no time left.
 */
struct h2 *h2_next_turn(struct h2_loop *l);

/* ---- socket.c ------------------------------------------------------------ */

/* Add c to the loop's dirty or late, unless it is in one of them. */
void h2_enqueue(struct h2 *c, struct h2_list *queue);
void h2_mark_dirty(struct h2 *c);
/*
 * Charge the memory of the connection itself, of its sessions and of its
 * socket. The memory of its buffers and streams is charged when it is
 * allocated.
 */
void h2_update_charge(struct h2 *c);
/* Ask the kernel for the size of the buffers, and charge the memory. */
void h2_measure_socket(struct h2 *c);
/*
 * Read into the loop's read_buffer. Returns the number of bytes, which may be
 * 0. Returns -1 with errno set on an error, or with errno 0 if the peer has
 * closed.
 */
ssize_t h2_read(struct h2 *c);
/* Resume reading the socket, and handle the input that was held back. */
void h2_resume_input(struct h2 *c);
void h2_arm_write(struct h2 *c);
/*
 * Write data, and any pending output of TLS. What the socket does not accept is
 * kept in c->rest, which must be empty. Returns false if the connection was
 * lost.
 */
bool h2_write(struct h2 *c, const uint8_t *data, size_t size);
bool h2_write_rest(struct h2 *c);
void h2_release_rest(struct h2 *c);
/* Send the last bytes of TLS, if the socket accepts them immediately. */
void h2_shut_down_tls(struct h2 *c);
/*
 * Close our side. The rest of the input is discarded, because closing a socket
 * with unread input could discard our last output.
 */
void h2_linger(struct h2 *c);

#endif
