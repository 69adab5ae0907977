/*
 * flood.h - hostile clients: connections that send requests of one pattern.
 * They write HTTP by hand, so they allocate nothing while they run.
 */
#ifndef TESTS_HOSTILE_FLOOD_H
#define TESTS_HOSTILE_FLOOD_H

#include "proto/rpc/rpc.h"
#include "tests/hostile/envelope.h"
#include "tests/hostile/member.h"
#include "tests/hostile/request.h"
#include "tests/wire.h"

#define FLOOD_CONNECTIONS_MAX 300

struct flood {
    const struct rpc_method *method;
    /* If this is not NULL, the requests go to this plain HTTP route instead. */
    const char *route;
    bool is_http1; /* a method is called through the JSON API */
    enum port port;
    uint64_t envelope_seed; /* see envelope_init() */
    struct pattern pattern;
    const char *token;              /* or NULL */
    struct wire_header metadata[4]; /* terminated by a NULL name */
    size_t first_number; /* number of the first request; see request_pack() */
    /*
     * If set, each connection uses different request numbers; otherwise all
     * send the same requests.
     */
    bool is_varied;
    size_t n_requests; /* on each connection, as far as its window allows */
    /*
     * For a streaming method, the number of streams that carry these requests.
     */
    size_t n_streams;
    size_t n_connections, n_addresses;
    size_t first_address; /* 0: 127.0.0.2 */
    size_t read_bytes;    /* per connection and iteration; 0: it never reads */

    /* Set by flood_start(). */
    size_t n_bytes;    /* total that all connections send */
    size_t send_bytes; /* this and the next two come from the envelope */
    enum ending ending;
    uint64_t ending_ms;
    uint64_t started_ms; /* the time of the first iteration, or 0 */
    struct flood_connection {
        int fd; /* -1: it has disconnected */
        /* Unless is_varied, only the first connection has these two. */
        struct buffer output;
        size_t request_bytes; /* the rest of output is sent at ending_ms */
        size_t sent;
    } connections[FLOOD_CONNECTIONS_MAX];
};

/* Connect, from addresses other than 127.0.0.1. */
void flood_start(struct flood *f, const struct pawld *member);
/* Send and read. Returns true if something was sent or read. */
bool flood_iteration(struct flood *f);
void flood_stop(struct flood *f);
void flood_print(const struct flood *f);

#endif
