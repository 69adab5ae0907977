/*
 * flood.h - hostile clients: connections that send requests of one pattern.
 * They write HTTP/2 by hand, so they allocate nothing while they run.
 */
#ifndef TESTS_HOSTILE_FLOOD_H
#define TESTS_HOSTILE_FLOOD_H

#include "proto/rpc/rpc.h"
#include "tests/hostile/request.h"
#include "tests/wire.h"

#define FLOOD_CONNECTIONS_MAX 300

struct flood {
    const struct rpc_method *method;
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
    size_t n_bytes; /* total that all connections send */
    struct {
        int fd;
        struct buffer
            frames; /* unless is_varied, only the first one has them */
        size_t sent;
    } connections[FLOOD_CONNECTIONS_MAX];
};

/* Connect, from addresses other than 127.0.0.1. */
void flood_start(struct flood *f, int port);
/* Send and read. Returns true if something was sent or read. */
bool flood_iteration(struct flood *f);
void flood_stop(struct flood *f);
void flood_print(const struct flood *f);

#endif
