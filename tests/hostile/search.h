/*
 * search.h - one run of the search for requests that cost too much: README.md.
 */
#ifndef TESTS_HOSTILE_SEARCH_H
#define TESTS_HOSTILE_SEARCH_H

#include "tests/hostile/request.h"

/*
 * Run the search, at most once in a process. If an oracle fails, it prints the
 * requests, and the process exits with status 1. directory must be empty, and
 * gets the members' data.
 */
void search_run(uint64_t seed, const char *directory);

/* As search_run(), with the oracle of refusal.h. Odd seeds have users. */
void search_refusals(uint64_t seed, const char *directory);

/* One flood that is not drawn. */
struct attack {
    struct shape shape; /* its name is that of the attack */
    const char *method; /* "KV/Txn" */
    const char *part;   /* as in struct pattern */
    size_t n_parts, n_requests, n_connections;
    bool has_two_members, lacks_quorum;
    /* Instead of part. Each request of each connection has another number. */
    void (*pack)(size_t number, struct buffer *out);
    bool does_not_read;
    bool has_cold_values;      /* the cache has one byte */
    size_t iteration_work_max; /* without that for input; 0: as in the search */
    size_t n_ranges; /* not 0: the number of keys that its user may access */
    size_t n_block_leases; /* further leases, at the start of block 1 */
    /* If first is not NULL, its flood is sent first, and stays connected. */
    const struct attack *first;
};

/* As search_run(), with the same oracles. */
void search_repeat(const struct attack *a, const char *directory);

#endif
