/*
 * connection.h - one HTTP/2 connection that carries gRPC calls: unary ones, or
 * a stream of responses.
 *
 * It is written on nghttp2 alone, and not on pawl's rpc layer, for two reasons:
 * it measures that layer, and it must cost little, since it shares the machine
 * with the servers. Sockets do not block; one epoll (edge-triggered) watches
 * all of them. Output gathers in memory until connection_flush().
 */
#ifndef BENCH_CONNECTION_H
#define BENCH_CONNECTION_H

#include <stddef.h>
#include <stdint.h>

#include "tests/bench/workload.h"

struct connection;

/* How a request ended. */
enum outcome {
    OUTCOME_OK,
    OUTCOME_STATUS,  /* a gRPC status other than OK */
    OUTCOME_SHORT,   /* OK, but without what was asked for */
    OUTCOME_RESET,   /* the stream ended without a status */
    OUTCOME_LOST,    /* the connection ended */
    OUTCOME_TIMEOUT, /* given up by connection_expire() */
    OUTCOME_COUNT,
};

/* A place for one request in flight. Its owner fills in the first part. */
struct request {
    uint64_t number; /* set by connection_new(): see first_number */
    enum op op;
    uint8_t *body; /* with space for any body of the workload */
    size_t body_size;
    size_t answer_size_min;
    uint64_t since_ns; /* when it was due: latency counts from here */

    struct connection *connection;
    struct request *next_idle;
    size_t body_sent;
    size_t answer_size;
    int32_t stream_id; /* 0: idle */
    int grpc_status;   /* -1: none so far */
};

/* Called when r has ended. The callee may send r again at once. */
typedef void request_done(void *context, struct request *r, enum outcome how);
/* Called with each part of r's responses. */
typedef void request_data(void *context, struct request *r, const uint8_t *data,
                          size_t size);

struct connection_config {
    const char *address; /* "127.0.0.1:2379", for :authority too; borrowed */
    struct tls *tls;     /* borrowed; NULL: clear text */
    int epoll;           /* where the socket is watched; data.ptr is the
                            connection */
    size_t n_requests;   /* places, all idle at first */
    size_t body_size_max;
    uint64_t first_number;
    request_done *on_done;
    /*
     * NULL for unary calls. Otherwise the client's side of a call stays open
     * after the body.
     */
    request_data *on_data;
    void *context;
};

struct connection *connection_new(const struct connection_config *config);
void connection_free(struct connection *c);

/*
 * Start a new connection. Returns false if the address cannot be used, with the
 * cause in *reason.
 */
bool connection_open(struct connection *c, const char **reason);
bool connection_is_open(const struct connection *c); /* or being opened */
bool connection_is_up(const struct connection *c);   /* the server answers */
/* Why it was last lost. */
const char *connection_error(const struct connection *c);

/* An idle place, or NULL if all are in flight. */
struct request *connection_take(struct connection *c);
void connection_give_back(struct connection *c, struct request *r);
size_t connection_in_flight(const struct connection *c);

/* Queue r's body as a call. The connection must be up. */
void connection_submit(struct connection *c, struct request *r);
/*
 * Read and handle the input, or write the queued output. If the connection
 * breaks, requests in flight end as OUTCOME_LOST.
 */
void connection_read(struct connection *c);
void connection_flush(struct connection *c);
/* End the requests that have been in flight since before before_ns. */
void connection_expire(struct connection *c, uint64_t before_ns);

#endif
