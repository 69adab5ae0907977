/*
 * run.h - shared by the clients of one run: the servers, the newest revision in
 * any response, counts, and the errors that clients found.
 *
 * Clients run in their own threads and never fail the test themselves: they
 * record an error and go on. The main thread asserts at the end that there are
 * none.
 */
#ifndef E2E_RUN_H
#define E2E_RUN_H

#include "tests/e2e/lib/cluster.h"

struct run {
    struct cluster *cluster;
    atomic_bool stop;
    /* A call that begins now must not return an older revision. */
    atomic_llong newest_revision;
    atomic_ullong acknowledged; /* writes of all kinds */
    atomic_uint findings;
};

/* Count an error, and print it if it is one of the first few. */
void run_finding(struct run *r, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Main thread: the test fails if anything was found. */
void run_assert_clean(const struct run *r);
/* Main thread: wait until n more writes are acknowledged. */
void run_wait_for_writes(struct run *r, uint64_t n);
/* *highest = max(*highest, value) */
void raise_to(atomic_llong *highest, int64_t value);

/* The possible outcomes of a failed write. */
enum outcome {
    OUTCOME_ACKNOWLEDGED,
    OUTCOME_UNKNOWN, /* applied, or not, or not yet */
    OUTCOME_REJECTED /* never applied */
};
enum outcome outcome_of(const struct answer *a);

/* ---- one thread's connections to all members ----------------------------- */

struct links {
    struct run *run;
    struct client *clients[CLUSTER_MAX];
    size_t n, current;
};

void links_open(struct links *l, struct run *r, uint64_t timeout_ms,
                size_t first);
void links_close(struct links *l);
struct client *links_current(struct links *l);
/* Switch to the next member after a failure. */
void links_next(struct links *l);

#endif
