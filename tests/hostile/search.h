/*
 * search.h - one run of the search for requests that are too expensive. See
 * README.md.
 */
#ifndef TESTS_HOSTILE_SEARCH_H
#define TESTS_HOSTILE_SEARCH_H

#include "tests/hostile/population.h"
#include "tests/hostile/request.h"

/*
 * Run the search, at most once in a process. If an oracle fails, it prints the
 * requests, and the process exits with status 1. directory must be empty, and
 * gets the members' data.
 */
void search_run(uint64_t seed, const char *directory);

/*
 * As search_run(), with few keys but a large population. Each method and each
 * route gets a short flood over each protocol.
 */
void search_sweep(uint64_t seed, const char *directory);

/* As search_run(), with many small waves that have random envelopes. */
void search_envelopes(uint64_t seed, const char *directory);

/*
 * As search_run(), with the oracle of rejection.h. Odd seeds enable
 * authentication.
 */
void search_rejections(uint64_t seed, const char *directory);

/* A known attack: a flood with a fixed request instead of a random one. */
struct attack {
    struct shape shape; /* its name is that of the attack */
    const char *method; /* "KV/Txn" */
    const char *part;   /* as in struct pattern */
    size_t n_parts, n_requests, n_connections;
    bool has_two_members, lacks_quorum;
    /*
     * An alternative to `part`. Each request on each connection gets a
     * different number.
     */
    void (*pack)(size_t number, struct buffer *out);
    const char *route; /* an alternative to `method` */
    bool is_http1;
    struct population population;
    bool does_not_read;
    bool has_cold_values; /* the value cache is limited to one byte */
    /*
     * The work limit of an iteration, excluding the work for input; 0 means the
     * default of the search.
     */
    size_t iteration_work_max;
    bool limit_includes_input; /* nothing is added to that limit for input */
    size_t n_ranges; /* not 0: the number of keys that its user may access */
    size_t n_block_leases; /* further leases, at the start of block 1 */
    /* If first is not NULL, its flood is sent first, and stays connected. */
    const struct attack *first;
};

/* As search_run(), with the same oracles. */
void search_repeat(const struct attack *a, const char *directory);

#endif
