/*
 * rpc.h - gRPC calls and streams over HTTP/2, for servers and clients.
 *
 * It serves etcd's API, pawl's own API, and the streams between peers. It
 * handles protobuf messages, but has no logic for keys or Raft. It uses nghttp2
 * (HTTP/2), libevent (sockets, timers) and protobuf-c.
 *
 * Everything belongs to one thread: that of the event base. Received messages
 * are passed to handlers immediately. Output is queued until rpc_loop_flush(),
 * which writes once to each connection. This makes small requests cheap:
 *
 *     for (;;) {
 *         event_base_loop(base, EVLOOP_ONCE);    read, decode, call handlers
 *         ...                                    other work of this iteration
 *         rpc_loop_flush(loop);                  write once to each connection
 *     }
 *
 * A handler may do anything to its own call and to others, but not free the
 * server, channel or loop.
 */
#ifndef PAWL_RPC_H
#define PAWL_RPC_H

#include <event2/event.h>
#include <protobuf-c/protobuf-c.h>

#include "proto/base/arena.h"
#include "proto/base/base.h"
#include "proto/base/net.h"
#include "proto/base/shared.h"
#include "proto/base/status.h"
#include "proto/rpc/clients.h"

struct dns_cache;   /* proto/base/dns_cache.h */
struct rpc_loop;    /* shared by the connections of one event base */
struct rpc_server;  /* listeners, methods, accepted connections */
struct rpc_channel; /* a client's connection to one address */
struct rpc_call;    /* one call, on a server or a client */
struct tls;         /* proto/tls/tls.h */
struct tls_session;

struct rpc_loop *rpc_loop_new(struct event_base *base);
struct event_base *rpc_loop_base(struct rpc_loop *l);
void rpc_loop_flush(struct rpc_loop *l);
/* Close the connections, of servers and of channels, that fail
 * tls_check_again(). */
void rpc_loop_check_certificates(struct rpc_loop *l);
/* Free its servers and channels first. */
void rpc_loop_free(struct rpc_loop *l);
/* The last known addresses of the host names of all channels. The loop owns it.
 * The caller may save it for the next start, or copy it to another loop. */
struct dns_cache *rpc_loop_dns_cache(struct rpc_loop *l);

/* ---- metadata ------------------------------------------------------------ */

/*
 * Custom metadata. name is in lower case; values of names that end in "-bin"
 * are raw bytes here and base64 on the wire.
 */
struct rpc_metadata {
    const char *name;
    struct slice value;
};

/*
 * Get a value from the received metadata. Returns false if there is none of
 * that name. The value is valid as long as the call. A client gets only names
 * that begin with "pawl-".
 */
bool rpc_call_metadata(const struct rpc_call *c, const char *name,
                       struct slice *value);
/* Server: the response gets this one item of metadata, in its headers. Call it
 * before anything is sent. Both strings must live as long as the call. */
void rpc_call_set_metadata(struct rpc_call *c, const char *name,
                           const char *value);

/*
 * The outcome of a request whose call has failed. It is sent as the trailer
 * pawl-outcome: see docs/develop/exactly-once.md.
 */
enum rpc_outcome {
    RPC_OUTCOME_NONE, /* the server has not sent the trailer */
    /* The request may have been applied, or may still be. */
    RPC_OUTCOME_UNKNOWN,
    /* This attempt has no effect; other attempts may have one. */
    RPC_OUTCOME_NOT_APPLIED,
    RPC_OUTCOME_FAILED, /* no attempt with this sequence number has an effect */
    /* The request was applied; only its response is lost. */
    RPC_OUTCOME_APPLIED,
    /* Like RPC_OUTCOME_APPLIED, for a transaction whose comparison failed. */
    RPC_OUTCOME_COMPARISON_FAILED,
};
/* Server: the outcome that is sent if the call fails from now on, for whatever
 * reason. A call that no handler has received is always "not applied". */
void rpc_call_set_outcome(struct rpc_call *c, enum rpc_outcome outcome);
/*
 * Client: returns the outcome during on_close. A value from a later version
 * counts as unknown.
 */
enum rpc_outcome rpc_call_outcome(const struct rpc_call *c);

/* ---- limits -------------------------------------------------------------- */

struct rpc_limits {
    /* Larger received messages get RESOURCE_EXHAUSTED. */
    size_t message_bytes_max;
    size_t header_bytes_max; /* the size of one header block */
    size_t streams_max;      /* concurrent streams on one connection */
    /*
     * Beyond this number of connections, one is evicted; clients.h chooses
     * which. Without limits_unauthenticated, there is capacity for a sixteenth
     * more connections, if they are unauthenticated.
     */
    size_t connections_max;
    /*
     * Server: the budget for all memory that it holds for clients; each client
     * gets a share. Borrowed. With NULL the server has its own budget of 1 GiB.
     */
    struct budget *memory;
    /* Server: the kernel's socket buffers are charged to that budget. */
    bool charges_sockets;
    /*
     * Server: its connections share a limit on the input that is read in one
     * event loop iteration.
     */
    bool shares_input;
    /*
     * The other side may have 16 MiB in flight instead of 1 MiB, for bulk data
     * over a long distance.
     */
    bool has_large_window;
    /* Server: stricter rules for unauthenticated connections; see
     * rpc_call_admit(). */
    bool limits_unauthenticated;
    /* Server: it serves only the routes of rpc_server_set_http(). */
    bool is_http1_only;
    /*
     * Ping a peer after this time without input; 0: never. A channel pings only
     * while it has calls.
     */
    uint64_t ping_interval_ms;
    /* Close the connection if nothing arrives for this long after a ping. */
    uint64_t ping_timeout_ms;
    /*
     * Channel: the minimum time between two pings, for servers that limit them.
     * It does not apply while a call of a pawl.v1 method is open, since only
     * pawld keeps such a call open.
     */
    uint64_t ping_spacing_ms;
    /*
     * Server: after this time, close a connection whose client host does not
     * respond, and end a call whose response is not read or whose message stays
     * incomplete.
     */
    uint64_t client_timeout_ms;
    /* The time limit from accept to the HTTP/2 preface. */
    uint64_t handshake_ms;
    /*
     * Server: a new connection evicts one from the same address only if the old
     * one has had no call for this time. Some clients reconnect at once, and
     * would otherwise close each other's connections continuously.
     */
    uint64_t own_idle_ms;
};

/*
 * Set the defaults: messages of 2 MiB, headers of 64 KiB, 65,536 streams,
 * 10,000 connections, and so on.
 */
void rpc_limits_defaults(struct rpc_limits *l);
/*
 * Returns the number of client connections for which a budget of this size can
 * reserve memory.
 */
size_t rpc_connections_max(size_t memory_bytes);

/* ---- server -------------------------------------------------------------- */

/*
 * A method and its handlers. rpc_call_service() returns the pointer that was
 * given to rpc_server_add().
 *
 * Unary and server-streaming methods: on_message is called once, with the
 * request, which is valid as long as the call. A missing or second message is
 * rejected before that.
 *
 * Client-streaming and bidirectional methods: on_open; then on_message for each
 * message, which is valid during the handler only; on_half_close after the
 * last; on_sent when all queued output was written, during a flush, so it must
 * not send.
 *
 * All methods: on_close if the call ended without rpc_call_finish() or
 * _reply(): cancelled, deadline exceeded, connection lost, or server freed. It
 * is the last callback, and runs at most once. The handler must drop all its
 * pointers to the call and into the call's arena then. internal.h draws the
 * states of a call. Handlers may be NULL.
 */
struct rpc_method {
    const char *path; /* "/etcdserverpb.KV/Put" */
    bool client_streams;
    bool server_streams; /* implied by client_streams */
    const ProtobufCMessageDescriptor *request;
    void (*on_open)(struct rpc_call *c);
    void (*on_message)(struct rpc_call *c, const ProtobufCMessage *m);
    void (*on_half_close)(struct rpc_call *c);
    void (*on_sent)(struct rpc_call *c);
    void (*on_close)(struct rpc_call *c);
};

/*
 * An interceptor sees each message before the method does: a single request
 * when it is complete, a stream of requests when it is opened (then m is NULL),
 * and each message of it.
 */
enum rpc_verdict {
    RPC_PASS, /* the method gets the message */
    /*
     * For a single request: wait until rpc_call_pass(), or the end of the call.
     */
    RPC_HOLD,
    RPC_STOP, /* the interceptor has responded, or aborted the call */
};

struct rpc_interceptor {
    /*
     * Called when the headers of a call on an unauthenticated connection are
     * complete. Returns false if the caller has yet to log in. If it is NULL,
     * every caller is known.
     */
    bool (*is_known)(void *context, struct rpc_call *c);
    /*
     * Called before a large message on an unauthenticated connection is
     * decoded. It aborts the call if the caller lacks credentials. May be NULL.
     */
    void (*check_credentials)(void *context, struct rpc_call *c);
    enum rpc_verdict (*decide)(void *context, struct rpc_call *c,
                               const ProtobufCMessage *m);
    /*
     * Called when a call ends, for any reason, if rpc_call_set_caller() was
     * called for it. The request is still valid.
     */
    void (*on_end)(void *context, struct rpc_call *c, enum grpc_code code,
                   const char *text);
};

struct rpc_server *rpc_server_new(struct rpc_loop *l,
                                  const struct rpc_limits *limits);
/*
 * Count the unauthenticated connections of s in the memory limit of other,
 * which has the same loop. Call this before the first connection, and free s
 * before other.
 */
void rpc_server_share_limit(struct rpc_server *s, struct rpc_server *other);
/* methods is borrowed until the server is freed. */
void rpc_server_add(struct rpc_server *s, const struct rpc_method *methods,
                    size_t n, void *service);
/*
 * Mark the process as not ready. Then a call of an unknown method ends with
 * UNAVAILABLE, so that the client tries another server, and not with
 * UNIMPLEMENTED. text() returns the error for such a call. Connections of
 * grpc-go are not completed: see is_starting in struct h2_config.
 */
void rpc_server_set_starting(struct rpc_server *s,
                             const char *(*text)(struct rpc_call *c));
/*
 * The callback returns the text to send when a gRPC call ends with UNAVAILABLE.
 * st is ST_OK if the error has no name. While the process is starting,
 * rpc_call_method() returns NULL.
 */
typedef const char *rpc_unavailable_text(const struct rpc_call *c,
                                         enum status st,
                                         enum rpc_outcome outcome,
                                         const char *text);
void rpc_server_on_unavailable(struct rpc_server *s,
                               rpc_unavailable_text *text);
/* interceptor is borrowed. Call this before the first connection. */
void rpc_server_set_interceptor(struct rpc_server *s,
                                const struct rpc_interceptor *interceptor,
                                void *context);
/*
 * Listen on "127.0.0.1:2379", "[::1]:0", "host:port" or "unix://path". May be
 * called several times. Returns 0, or an errno; *port gets the bound port if
 * not NULL. The file of a Unix socket is removed when the server stops
 * listening.
 */
int rpc_server_listen(struct rpc_server *s, const char *address, int *port);
/* Also listen on the ports of other, with its TLS. The two servers may have
 * different threads, if only one accepts connections at a time. */
void rpc_server_share_ports(struct rpc_server *s,
                            const struct rpc_server *other);
/*
 * The ports that are opened from now on use TLS; NULL: plaintext. tls is
 * borrowed until the server is freed.
 */
void rpc_server_use_tls(struct rpc_server *s, struct tls *tls);
/* Called when a client, "127.0.0.1:51234", was rejected because of TLS: by its
 * certificate, because its handshake failed or was not completed, or because
 * only one side uses TLS. */
void rpc_server_on_rejected(struct rpc_server *s,
                            void (*on_rejected)(void *context,
                                                const char *client,
                                                const char *reason),
                            void *context);
/*
 * Stop listening, send GOAWAY on every connection, and let open calls finish.
 * on_drained is called when the last connection is closed, which may be
 * immediately.
 */
void rpc_server_drain(struct rpc_server *s, void (*on_drained)(void *),
                      void *context);
void rpc_server_free(struct rpc_server *s); /* NULL is fine */
/* While accepts is false, new connections wait in the kernel's queue. */
void rpc_server_set_accepting(struct rpc_server *s, bool accepts);

/*
 * Adds a text, such as "no quorum", to each call that ends with UNAVAILABLE. It
 * is sent as the trailer pawl-detail, because clients of etcd compare the error
 * message itself. detail() returns NULL for none; the string must stay valid
 * until the next call of detail().
 */
void rpc_server_set_detail(struct rpc_server *s,
                           const char *(*detail)(void *context), void *context);

#define SHARE_TEXT_BYTES (192 + CLIENT_NAME_BYTES)

struct rpc_stats {
    /* The fields with _now count what is open now; the other two are totals. */
    uint64_t connections, connections_now, calls, calls_now;
    uint64_t rejected; /* new connections closed for lack of capacity */
    uint64_t evicted;  /* connections that were closed for a new one */
    /*
     * How many of the rejected and evicted connections were closed for lack of
     * memory.
     */
    uint64_t out_of_memory;
    /* Requests that were rejected because the client had used up its share. */
    uint64_t over_share;
    /* The address or user of the last such client. */
    char last_over_share[CLIENT_NAME_BYTES];
    char over_share_reason[SHARE_TEXT_BYTES]; /* for that client */
    size_t queued_bytes;     /* bytes of responses that are not yet written */
    size_t memory_bytes;     /* all memory that the server holds for clients */
    uint64_t at_streams_max; /* how often a connection reached streams_max */
    /* The address and port of the last such connection. */
    char last_at_streams_max[NET_NAME_BYTES];
    struct net_traffic traffic;
};
void rpc_server_get_stats(const struct rpc_server *s, struct rpc_stats *stats);

/* The number of bucket bounds of grpc_server_handling_seconds, as in etcd. */
#define RPC_TIME_LIMITS 11
static const uint64_t rpc_time_limits_ms[RPC_TIME_LIMITS] = {
    5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10000};

/* The calls of one method. */
struct rpc_method_stats {
    uint64_t started;
    uint64_t ended[GRPC_CODES]; /* by enum grpc_code */
    /*
     * A histogram of ended calls, by rpc_time_limits_ms; the last bucket has
     * the slower ones.
     */
    uint64_t took[RPC_TIME_LIMITS + 1];
    uint64_t took_us; /* the sum of their durations */
};
void rpc_server_each_method(const struct rpc_server *s,
                            void (*each)(void *context,
                                         const struct rpc_method *m,
                                         const struct rpc_method_stats *stats),
                            void *context);

/* Call each() for all calls that a handler holds. each() may abort its call. */
void rpc_server_each_call(const struct rpc_server *s,
                          void (*each)(void *context, struct rpc_call *c),
                          void *context);

/*
 * name, of CLIENT_NAME_BYTES, gets the address or user with the most
 * connections. Returns the number of those connections, which may be 0.
 */
size_t rpc_server_largest_client(const struct rpc_server *s, char *name);
/* The same for the client that uses the most memory. Returns its bytes. */
size_t rpc_server_largest_memory(const struct rpc_server *s, char *name);
/*
 * Set a callback for each request that was rejected because that client has
 * used up its memory share. text is the error that the client gets.
 */
void rpc_server_on_over_share(struct rpc_server *s,
                              void (*on_over_share)(void *context,
                                                    const char *client,
                                                    const char *text),
                              void *context);
/* on_slow is called at the end of each unary call that took more than limit_ms,
 * without the time of rpc_call_set_blocked(). It must not end a call. */
void rpc_server_on_slow(struct rpc_server *s, uint64_t limit_ms,
                        void (*on_slow)(void *context, const struct rpc_call *c,
                                        enum grpc_code code, uint64_t took_ms),
                        void *context);
/*
 * The budget of all clients of the server, for callers that charge further
 * memory in it.
 */
struct budget *rpc_server_memory(struct rpc_server *s);

/* The interceptor's data about the caller; NULL until it is set. */
void *rpc_call_get_caller(const struct rpc_call *c);
void rpc_call_set_caller(struct rpc_call *c, void *caller);
/*
 * The caller was authenticated: its connection counts for the shares of this
 * user, until a call names another user. name is copied.
 */
void rpc_call_set_user(struct rpc_call *c, const char *name);
/*
 * A new connection is unauthenticated until it is admitted, which happens at
 * the first call of a known caller. Unauthenticated connections are closed
 * first if memory or connections run out; admission.c has the rules. They also
 * share a limited part of each event loop iteration (struct h2_throttle).
 *
 * With limits_unauthenticated, only rpc_call_admit() admits. An unauthenticated
 * connection may then send only small messages, and is closed after
 * client_timeout_ms.
 *
 * rpc_call_admit() admits the connection of c, unless the server has
 * connections_max clients.
 */
#define RPC_UNAUTHENTICATED_MESSAGE_BYTES ((size_t)256 << 10)
void rpc_call_admit(struct rpc_call *c);
/*
 * Ask before decoding a message of size bytes, which cannot be interrupted.
 * Returns false if the call has ended; see check_credentials.
 */
bool rpc_call_may_decode(struct rpc_call *c, size_t size);
/* Pass a request to its method after RPC_HOLD. */
void rpc_call_pass(struct rpc_call *c);
/* The request of a call that has a single one; NULL until it is complete. */
const ProtobufCMessage *rpc_call_request(const struct rpc_call *c);
const struct rpc_method *rpc_call_method(const struct rpc_call *c);

void *rpc_call_service(const struct rpc_call *c);
/* The path of the call's method. */
const char *rpc_call_path(const struct rpc_call *c);
/* The client's address, such as "127.0.0.1:51234". */
const char *rpc_call_peer(const struct rpc_call *c);
/* The number of the call's connection; the first one that was accepted is 1. */
uint64_t rpc_call_connection(const struct rpc_call *c);
/* clock_ms() at which the call's deadline passes; 0: it has none. */
uint64_t rpc_call_deadline(const struct rpc_call *c);
/*
 * Mark the start or the end of a wait for another client, as for a lock. Such a
 * wait is not a fault of the server. So the time does not count in struct
 * rpc_method_stats, and if such a call ends with DEADLINE_EXCEEDED, it is
 * counted as CANCELLED. The client gets the real code.
 */
void rpc_call_set_blocked(struct rpc_call *c, bool is_blocked);
/* Send one message and status OK: the usual end of a unary call. m is borrowed.
 * c must not be used afterwards. */
void rpc_call_reply(struct rpc_call *c, const ProtobufCMessage *m);
/*
 * Like rpc_call_reply(), for a large message that was packed before, except its
 * first fields, which are in head. The first RPC_HEAD_BYTES_MAX bytes of rest
 * are reserved for them. The memory of rest is taken over; rest is empty
 * afterwards.
 */
#define RPC_HEAD_BYTES_MAX 128
void rpc_call_reply_packed(struct rpc_call *c, const ProtobufCMessage *head,
                           struct buffer *rest);
/*
 * End the call with that status. message is copied, and may be NULL. on_close
 * is not called. c must not be used afterwards.
 */
void rpc_call_finish(struct rpc_call *c, enum grpc_code code,
                     const char *message);
/*
 * Like rpc_call_finish(), with the code and text from status.h. The other side
 * also gets the name and the class of the status: see rpc_call_status() and
 * rpc_call_retry().
 */
void rpc_call_fail(struct rpc_call *c, enum status st);
/*
 * Like rpc_call_fail(), with a more detailed message; NULL: the one from
 * status.h.
 */
void rpc_call_fail_with(struct rpc_call *c, enum status st, const char *text);
/*
 * Set the error name for a call that is about to end without rpc_call_fail().
 */
void rpc_call_set_status(struct rpc_call *c, enum status st);
/*
 * Set the trailer pawl-detail. Call this before the call fails; detail is
 * borrowed until then.
 */
void rpc_call_set_detail(struct rpc_call *c, const char *detail);

/* ---- client -------------------------------------------------------------- */

/*
 * on_message: a message of the response, valid during the callback only.
 *
 * on_close: the last callback; c must not be used afterwards. code and text are
 * those of the server; if it sent a pawl-detail, text ends with ": " and that
 * detail. Or code and text come from this side: UNAVAILABLE, DEADLINE_EXCEEDED,
 * CANCELLED, INTERNAL, UNKNOWN (the response is not gRPC), RESOURCE_EXHAUSTED
 * (it is larger than message_bytes_max). maybe_processed is false if the server
 * certainly did not process the request, because it was not sent, was rejected,
 * or comes after the last stream of a GOAWAY. Then a retry is safe.
 */
struct rpc_call_events {
    void (*on_message)(struct rpc_call *c, const ProtobufCMessage *m);
    void (*on_close)(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed);
};

/*
 * A channel is a client's connection to "host:port". The first call opens it;
 * after it was lost, the next call opens another. Calls wait while it is being
 * opened. Each attempt resolves the host name. If DNS does not respond within
 * 100 ms, the last known addresses are used. If none are known, the attempt
 * waits for DNS for connect_timeout_ms; a later response is kept for the next
 * attempt of any channel of the loop. on_state (may be NULL) is called when the
 * connection is up, and when it was lost or could not be opened, with the
 * reason.
 */
struct rpc_channel_config {
    const char *address; /* copied */
    struct tls *tls;     /* borrowed; NULL: plaintext */
    uint64_t connect_timeout_ms;
    /* For TLS and HTTP/2 once TCP is connected; 0: the rest of that timeout. */
    uint64_t handshake_timeout_ms;
    struct rpc_limits limits;
    /* The error of a call whose connection was lost also gives the reason. */
    bool explains_loss;
    void (*on_state)(void *context, bool up, const char *reason);
    void *context;
};

struct rpc_channel *rpc_channel_new(struct rpc_loop *l,
                                    const struct rpc_channel_config *config);
/* Calls in flight get on_close(CANCELLED). NULL is fine. */
void rpc_channel_free(struct rpc_channel *ch);
bool rpc_channel_is_up(const struct rpc_channel *ch);
/*
 * Returns true if the channel's last failure was one of tls_has_unknown_ca().
 */
bool rpc_channel_has_unknown_ca(const struct rpc_channel *ch);
/*
 * Returns the error of the last connection for which tls_is_rejected() was
 * true, even if another address was tried since; or NULL. The channel owns the
 * text, which is valid until the event loop runs again.
 */
const char *rpc_channel_rejection(const struct rpc_channel *ch);
/*
 * Get tls_peer_key() of the server to which the channel was last connected.
 * Returns false if it was never connected, or without TLS.
 */
bool rpc_channel_peer_key(const struct rpc_channel *ch, uint8_t hash[32]);
/* The time since the channel last received bytes; 0 without a connection. */
uint64_t rpc_channel_idle_ms(const struct rpc_channel *ch);
/*
 * Returns the round trip of the ping that the previous call sent, or 0 if there
 * was none or its response has not arrived. Sends another ping.
 */
uint64_t rpc_channel_round_trip_us(struct rpc_channel *ch);

/*
 * Start a call. path, response and events are borrowed until on_close; metadata
 * is copied. timeout_ms 0: no deadline. Never NULL: errors are reported by
 * on_close, after this function has returned.
 */
struct rpc_call *rpc_call_start(struct rpc_channel *ch, const char *path,
                                const ProtobufCMessageDescriptor *response,
                                const struct rpc_metadata *metadata,
                                size_t n_metadata, uint64_t timeout_ms,
                                const struct rpc_call_events *events,
                                void *context);
/*
 * During on_close: the status that the server gave to rpc_call_fail(). Returns
 * ST_OK if the server sent none, or one that this version does not know. For a
 * server's call, it returns the status that was given.
 */
enum status rpc_call_status(const struct rpc_call *c);
/* During on_close: the trailer pawl-retry, which each error with a name has. */
enum rpc_retry { RPC_RETRY_NONE, RPC_RETRY_NO, RPC_RETRY_YES };
enum rpc_retry rpc_call_retry(const struct rpc_call *c);
/* The bytes that have arrived of a message that is not complete yet. */
size_t rpc_call_partial_bytes(const struct rpc_call *c);
void rpc_call_half_close(struct rpc_call *c); /* after the last message */
/* Calls on_close(CANCELLED) before it returns. */
void rpc_call_cancel(struct rpc_call *c);

/* ---- both sides ---------------------------------------------------------- */

/*
 * End a call with an error, on behalf of someone other than its owner, such as
 * the interceptor. Unlike rpc_call_finish(), this runs on_close before it
 * returns, so that a handler that holds the call lets go of it. It has no
 * effect if the call has ended. text is borrowed.
 */
void rpc_call_abort(struct rpc_call *c, enum grpc_code code, const char *text);
/* Queue a message. It is encoded immediately; m is borrowed. */
void rpc_call_send(struct rpc_call *c, const ProtobufCMessage *m);
/*
 * Like rpc_call_send(), for a message of size bytes that the caller encodes
 * into the returned memory immediately. Returns NULL if the call has ended.
 *
 * A server's stream asks rpc_call_has_space() first. If it queues a large
 * message that exceeds its client's share, the stream is reset, and on_close
 * follows.
 */
uint8_t *rpc_call_reserve(struct rpc_call *c, size_t size);
/*
 * Server: like rpc_call_reserve(), for a message that ends with tail. The
 * caller encodes only the size bytes before it, which are whole fields. If
 * shared is not NULL, tail is a part of it, and a long tail is queued without a
 * copy.
 */
uint8_t *rpc_call_reserve_with_tail(struct rpc_call *c, size_t size,
                                    struct slice tail, struct shared *shared);
/*
 * Send something that the peer does not notice, so that no proxy ends an idle
 * call: the headers of a gRPC response, and a ping on its connection. HTTP/1.1
 * has no such thing, so it gets nothing.
 */
void rpc_call_ping_idle(struct rpc_call *c);
/* Bytes that are queued and not yet written: for backpressure. */
size_t rpc_call_queued(const struct rpc_call *c);
/*
 * Server: the maximum number of bytes that the call's connection could queue if
 * there were no other connections.
 */
size_t rpc_call_queue_max(const struct rpc_call *c);
/*
 * For a server's stream that sends at any time: returns true if it may now send
 * a message that needs size bytes of memory. It may not if bytes_max or more
 * are queued on it; then on_sent follows when its queue is empty. It also may
 * not if the client's share has no space for the message. No callback reports
 * when there is space again, so check again from time to time.
 */
bool rpc_call_has_space(const struct rpc_call *c, size_t bytes_max,
                        size_t size);
/*
 * Has anything arrived on the call's connection since the last call of this
 * function? It also sends a ping, so a peer that is alive will have responded
 * by the next time. False while the call waits for its connection.
 */
bool rpc_call_is_alive(struct rpc_call *c);

/* A pointer for the owner of the call. Server: NULL until it is set. */
void *rpc_call_context(const struct rpc_call *c);
void rpc_call_set_context(struct rpc_call *c, void *context);

/* Server: the size of the request of a unary call, as it was received. */
size_t rpc_call_request_bytes(const struct rpc_call *c);
/* Returns true if a received string had a zero byte, at which its decoded form
 * ends. */
bool rpc_call_has_cut_string(const struct rpc_call *c);

/* Server: the common name of the client's certificate, if it was verified with
 * TLS_CHECK_CA; or NULL, also if rpc_call_ignores_certificate(). Valid as long
 * as the connection. */
const char *rpc_call_tls_name(const struct rpc_call *c);
/*
 * Server: returns true for an HTTP/1.1 request that a web page of another site
 * may have made. Then the client's certificate does not name its user.
 */
bool rpc_call_ignores_certificate(const struct rpc_call *c);

/* Memory that lives as long as the call. A server charges it to the client. */
struct arena *rpc_call_arena(struct rpc_call *c);

/*
 * The TLS session of the call's connection. NULL: plaintext, or the call is on
 * no connection.
 */
const struct tls_session *rpc_call_tls(const struct rpc_call *c);
/* Get tls_peer_key() of that session. Returns false without TLS or a key. */
bool rpc_call_peer_key(const struct rpc_call *c, uint8_t hash[32]);

/*
 * Server: charge the client for memory that this call uses outside of its
 * arena, such as a watch, until rpc_call_uncharge() or the end of the call.
 * Returns false if the client now exceeds its share. The bytes are charged
 * anyway: reject the request that needs them, and call rpc_call_uncharge().
 */
bool rpc_call_charge(struct rpc_call *c, size_t bytes);
void rpc_call_uncharge(struct rpc_call *c, size_t bytes);
/* The budget of the call's connection, for memory that may outlive the call. */
struct budget *rpc_call_memory(struct rpc_call *c);
/*
 * Record, for the metrics and the log, that a request is rejected because its
 * client exceeds its share. Returns the error message, in the call's arena.
 */
const char *rpc_call_report_over_share(struct rpc_call *c);
/*
 * Like rpc_call_report_over_share(), for a share of another resource, with the
 * caller's message.
 */
void rpc_call_report_rejected(struct rpc_call *c, const char *text);

#endif
