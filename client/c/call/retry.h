/*
 * retry.h - the retry policy: whether a failed attempt is retried, when, and
 * at which endpoint. All functions are pure: they do no I/O and read no clock.
 */
#ifndef PAWL_CLIENT_CALL_RETRY_H
#define PAWL_CLIENT_CALL_RETRY_H

#include "client/c/call/cause.h"
#include "client/c/call/endpoints.h"
#include "proto/rpc/rpc.h"

/* ---- retry.c ------------------------------------------------------------- */

#define NO_DEADLINE UINT64_MAX

enum retry_class {
    RETRY_IDEMPOTENT,     /* a retry has no further effect */
    RETRY_IF_NOT_APPLIED, /* retried only if certainly not applied */
};

/* How one attempt ended: the arguments of on_close in rpc.h. */
struct outcome {
    enum grpc_code code;
    const char *text;
    /* False if the server has certainly not processed the request. */
    bool maybe_processed;
    enum rpc_outcome claim; /* the trailer pawl-outcome */
    enum status error;      /* the trailer pawl-error */
    enum rpc_retry retry;   /* the trailer pawl-retry */
};

/* The error by its name, or by etcd's text if it has no name; ST_OK if this
 * version does not know it. */
enum status outcome_error(const struct outcome *o);

struct retry_decision {
    /* The status of this attempt; never PAWL_MAYBE_APPLIED. */
    enum pawl_status status;
    enum cause cause;
    bool maybe_applied; /* the attempt may have taken effect, or may yet */
    bool is_final;      /* the session has recorded this error as the outcome */
    bool retry;
    bool wait; /* back off, even before an untried endpoint */
};

/*
 * Classifies the outcome of an attempt, and decides whether it may be retried.
 */
struct retry_decision retry_decide(enum retry_class class,
                                   const struct outcome *o);
/*
 * Returns true if status means that no server has accepted or rejected the
 * request.
 */
bool retry_has_no_response(enum pawl_status status);
/*
 * A server has rejected a token or a session that was requested age_ms ago.
 * Returns whether the caller should request a new one. It should not if two in
 * a row were rejected while they were new. *rejections counts these rejections;
 * the caller resets it after any other failure.
 */
bool retry_may_replace(unsigned *rejections, uint64_t age_ms);
/*
 * Returns the backoff before a retry; attempt is 1 for the first retry. The
 * backoff is 0 until each endpoint was tried once. Then it is a random time
 * below a bound that doubles with each round over the endpoints, up to 0.8 s.
 * If wait is true, the first round has a backoff too.
 */
uint64_t retry_delay_ms(unsigned attempt, size_t n_endpoints, bool wait,
                        uint64_t random);
/* Returns the longest backoff before a renewal is retried. */
uint64_t retry_renewal_delay_ms(uint64_t ttl_ms);
/*
 * Returns the minimum time that an attempt needs. If less is left, the call
 * makes no further attempt. timeout_ms is the timeout of the whole call. A
 * member without a leader rejects a write 200 ms before its deadline, so an
 * attempt with less time would turn "not applied" into "maybe applied".
 */
uint64_t retry_attempt_min_ms(bool is_write, uint64_t timeout_ms);
/*
 * Returns the share of the remaining time that one attempt gets; 0 means no
 * limit.
 */
uint64_t retry_attempt_timeout_ms(enum retry_class class, uint64_t remaining_ms,
                                  size_t n_endpoints);

/* ---- breaker.c ----------------------------------------------------------- */

/* The circuit breaker of an endpoint. It is all zero if the endpoint has served
 * its last request. */
struct breaker {
    /* Other endpoints are preferred until this time, by clock_ms(). */
    uint64_t open_until_ms;
};

/* Opens the breaker, because the endpoint could not serve a request. */
void breaker_trip(struct breaker *b, uint64_t now_ms);
/* Opens the breaker, because the endpoint is unresponsive. */
void breaker_mark_unresponsive(struct breaker *b, uint64_t now_ms);
/* Chooses which of n endpoints to try after the endpoint last has failed. If n
 * > 1, it is another endpoint. */
size_t breaker_choose(const struct breaker *all, size_t n, size_t last);

/* ---- failures.c ---------------------------------------------------------- */

struct failure {
    char *text;        /* the last error that was not a timeout, or NULL */
    enum status error; /* its name; ST_OK: it has no known one */
    bool timed_out;    /* the last attempt timed out */
};

/* The failures of one call, by endpoint. */
struct failures {
    struct failure *list;
    size_t n;
    size_t last; /* the endpoint that failed last */
};

void failures_init(struct failures *f, size_t n_endpoints);
void failures_release(struct failures *f);
void failures_add(struct failures *f, size_t endpoint, const struct outcome *o);
/*
 * Returns a text such as "a:1: etcdserver: no leader; b:2: Connection refused",
 * which the caller frees. It lists the errors of servers first, then timeouts,
 * and then failed connections.
 */
char *failures_text(const struct failures *f, const struct endpoints *e);
/* The symptoms (cause.h) of the errors in that text. */
unsigned failures_symptoms(const struct failures *f);

#endif
