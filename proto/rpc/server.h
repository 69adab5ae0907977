/*
 * server.h - what the files of the server's side share.
 *
 * Each file calls only those in the lines after it:
 *
 *     server.c    listeners, connections
 *     request.c   received requests, until their method has them
 *     admission.c which connections are kept
 *     http.c      responses of HTTP/1.1
 *     response.c  what is sent back; the end of a call
 *     share.c     the memory of calls
 *     clients.c   connections by client address and user
 *     methods.c   the methods, by their paths
 */
#ifndef PAWL_RPC_SERVER_H
#define PAWL_RPC_SERVER_H

#include "proto/rpc/internal.h"

#define uthash_fatal(text) abort()
#include <uthash.h>

/*
 * The divisor that gives the fraction of the memory limit and of the connection
 * limit that is reserved for unauthenticated connections.
 */
#define UNAUTHENTICATED_DIVISOR 16
/* A member or a client opens no more connections than this at the same time. */
#define UNAUTHENTICATED_BURST 8

struct listener;

/* A method of a server. */
struct method_entry {
    UT_hash_handle hh; /* by method->path */
    const struct rpc_method *method;
    void *service;
    struct rpc_method_stats stats;
};

struct server_connection {
    struct client_link client; /* must be first: it is cast to the connection */
    TAILQ_ENTRY(server_connection) link;
    TAILQ_ENTRY(server_connection) unauthenticated_link;
    bool is_unauthenticated; /* until rpc_call_admit() */
    /* How many periodic checks (on_sweep()) found it unauthenticated. */
    unsigned n_sweeps;
    bool was_rejected; /* server_admit() has found no capacity for it */
    /* When it may search for capacity again, by clock_ms(). */
    uint64_t next_search_ms;
    struct rpc_server *server;
    struct h2 *h2;
    /* Identifies the connection: the server numbers its connections from 1. */
    uint64_t number;
    size_t n_calls;
    char peer[NET_NAME_BYTES]; /* the client's address, as text */
};

struct rpc_server {
    struct rpc_loop *loop;
    struct rpc_limits limits;
    struct h2_events events; /* the callbacks for its connections */
    struct method_entry *methods;
    LIST_HEAD(, listener) listeners;
    TAILQ_HEAD(, server_connection) connections;
    /*
     * The admitted and the not yet admitted connections (rpc_call_admit()), by
     * address.
     */
    struct clients clients, unauthenticated;
    struct h2_throttle throttle;    /* for those that are not yet admitted */
    size_t n_unauthenticated_calls; /* the sum of their n_calls */
    struct budget *memory;          /* used if limits.memory is NULL */
    /*
     * This server, or that of rpc_server_share_limit(). Only the main server
     * uses the next five fields, for the unauthenticated connections and the
     * sockets of all ports.
     */
    struct rpc_server *main;
    TAILQ_HEAD(, server_connection) all_unauthenticated; /* oldest first */
    struct budget *unauthenticated_memory;
    struct timer measure; /* for server_on_measure() */
    uint64_t measured_ms; /* when the sockets were last measured */
    /* The least memory in use since the last search for large clients. */
    size_t lowest_bytes;
    struct timer sweep; /* the timer for the periodic checks of on_sweep() */
    struct rpc_stats stats;
    /* The timer that ends a pause in accepting connections. */
    struct timer accept_pause;
    struct tls *tls; /* for listeners that are added from now on */
    void (*on_rejected)(void *context, const char *client, const char *reason);
    void *rejected_context;
    const struct rpc_interceptor *interceptor; /* NULL: every request passes */
    void *interceptor_context;
    const struct rpc_http *http; /* NULL: only gRPC */
    void *http_context;
    void (*on_over_share)(void *context, const char *client, const char *text);
    void *over_share_context;
    void (*on_slow)(void *context, const struct rpc_call *c,
                    enum grpc_code code, uint64_t took_ms); /* may be NULL */
    void *slow_context;
    /* on_slow is called for calls that take longer than this. */
    uint64_t slow_ms;
    /* See rpc_server_set_starting(); NULL once the process is ready. */
    const char *(*starting)(struct rpc_call *c);
    rpc_unavailable_text *unavailable_text; /* NULL: not set */
    const char *(*detail)(void *context);   /* NULL: not set */
    void *detail_context;
    /*
     * The server is shutting down gracefully, and calls on_drained when it has
     * finished.
     */
    bool draining;
    void (*on_drained)(void *context);
    void *drain_context;
};

/* ---- methods.c ----------------------------------------------------------- */

/* Returns NULL if there is no such method. */
struct method_entry *server_find_method(const struct rpc_server *s,
                                        struct slice path);
/* Is there a method with that prefix: "/etcdserverpb.KV/"? */
bool server_knows_service(const struct rpc_server *s, struct slice prefix);
void server_free_methods(struct rpc_server *s);

/* ---- request.c ----------------------------------------------------------- */

/* All events of a server's connection, except on_lost. */
extern const struct h2_events request_events;

/* ---- admission.c --------------------------------------------------------- */

/* Close the connection immediately. Returns false if l is NULL. */
bool server_evict(struct client_link *l);
/*
 * The unauthenticated connection to close first, or NULL. Addresses with few
 * such connections come last, so a flood does not interrupt the handshakes of
 * other machines.
 */
struct client_link *server_oldest_unauthenticated(const struct rpc_server *s,
                                                  bool of_any_port);
/* Return free memory to the system, if b has fallen by more than bytes. */
void server_return_memory(struct rpc_server *s, struct budget *b, size_t bytes);
/* Close connections until the remaining ones fit into the memory limit. */
void server_enforce_limit(void *server);
/* Measure the socket buffers, enforce the memory limit, and set t again. */
void server_on_measure(struct timer *t);
/* Returns false if the server is full, and has no unauthenticated connection to
 * close. */
bool server_find_capacity_for_unauthenticated(struct rpc_server *s);
/* Do the headers of c show that its connection has a known caller? */
bool server_should_admit(struct rpc_call *c);
/*
 * Admit the connection of c as a client. This may close another connection.
 * Returns false if the server has no capacity; the connection then stays
 * unauthenticated.
 */
bool server_admit(struct rpc_call *c);

/* ---- share.c ------------------------------------------------------------- */

/*
 * Charge the call itself, and its handler_bytes, to the budget. Its arena
 * and its buffers do their own accounting.
 */
void server_call_update_charge(struct rpc_call *c);
bool server_call_exceeds_share(const struct rpc_call *c);
/* Have the clients used up all memory except the part that is reserved for
 * unauthenticated connections? */
bool server_lacks_memory(const struct rpc_server *s);
/*
 * Returns true if a new call must be rejected with only REFUSED_STREAM, without
 * a gRPC status, and records that rejection.
 */
bool server_rejects_at_once(const struct server_connection *connection);

/* ---- response.c ---------------------------------------------------------- */

void server_call_send_headers(struct rpc_call *c);

enum call_ending {
    /* The handler sends its own status, so it gets no on_close. */
    END_BY_HANDLER,
    /* The RPC layer, the JSON API or the interceptor sends an error. */
    END_WITH_ERROR,
    /* The stream is reset or closed, or it carries a plain HTTP response. */
    END_WITHOUT_STATUS,
};

/*
 * End a call. Every ending of a server's call passes through this function,
 * over gRPC and over HTTP/1.1. It updates the method's stats, tells the
 * interceptor, queues the status, and runs on_close, in that order. It has no
 * effect on a call that has ended. text is copied, and may be NULL.
 */
void server_call_end(struct rpc_call *c, enum call_ending ending,
                     enum grpc_code code, const char *text);
/* Returns the detail of a call that ends with this code, or NULL. It is valid
 * until another call ends. */
const char *server_call_detail(const struct rpc_call *c, enum grpc_code code);
/* See struct call_side. */
void server_call_abort(struct rpc_call *c, enum grpc_code code,
                       const char *text);
void server_call_deadline(struct rpc_call *c);

#endif
