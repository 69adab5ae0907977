/*
 * generator.h - keeps requests in flight on many connections and measures.
 *
 * Closed loop (the default): each place sends its next request as soon as the
 * answer to the last is there. Open loop (rate_per_s): requests are due at
 * fixed times, whether or not answers come, and latency counts from when a
 * request was due: so a stall of the server counts for all requests that were
 * due during it. Bursts: puts to a watched key, then a wait until all watches
 * have all events; what counts is events, and the time from the first put to
 * the last event. One thread.
 */
#ifndef BENCH_GENERATOR_H
#define BENCH_GENERATOR_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "tests/bench/connection.h"
#include "tests/bench/histogram.h"
#include "tests/bench/workload.h"

enum { GRPC_CODES = 17 };

struct generator_config {
    const char *const *addresses; /* connections take turns over them */
    size_t n_addresses;
    struct tls *tls; /* NULL: clear text */
    size_t connections;
    size_t streams; /* requests in flight on each connection, at most */
    uint64_t timeout_ms;
    struct workload *workload;
    uint64_t keys;
    uint64_t watches;     /* all of the same key; 0: none */
    uint64_t watched_key; /* its number */
    const pid_t *pids;    /* servers whose CPU time counts */
    size_t n_pids;
};

/* One run. It ends with the first of the two bounds that is reached. */
struct generator_run {
    uint64_t warmup_ms;   /* runs but does not count */
    uint64_t duration_ms; /* what is measured */
    uint64_t requests;    /* counted answers of any outcome; 0: no bound */
    uint64_t rate_per_s;  /* 0: closed loop */
    uint64_t burst;       /* puts of a burst; 0: no bursts. keys must be 1, and
                             this key be watched */
};

struct stats {
    uint64_t elapsed_ns;
    uint64_t outcomes[OUTCOME_COUNT];
    uint64_t codes[GRPC_CODES]; /* of OUTCOME_STATUS, by gRPC status */
    uint64_t unsent; /* open loop: due, but every place was in flight */
    uint64_t server_cpu_us, own_cpu_us;
    struct histogram latency_ns; /* of OUTCOME_OK; of bursts */
};

struct generator;

/*
 * Open all connections. Returns NULL if one cannot be opened, with the cause in
 * error.
 */
struct generator *generator_new(const struct generator_config *config,
                                char *error, size_t error_size);
void generator_free(struct generator *g);

/*
 * Send op, which is OP_PUT or OP_GRANT, once for every key: gets need a value,
 * and clients that lock need a lease. Returns false, with error set, if that
 * does not succeed within timeout_ms.
 */
bool generator_load(struct generator *g, enum op op, uint64_t timeout_ms,
                    char *error, size_t error_size);
void generator_measure(struct generator *g, const struct generator_run *run,
                       struct stats *stats);

#endif
