/*
 * retry.h - the retry policy: whether a failed attempt is repeated, when, and
 * at which endpoint. All functions are pure: they do no I/O and read no clock.
 */
#ifndef PAWL_CLIENT_CALL_RETRY_H
#define PAWL_CLIENT_CALL_RETRY_H

#include "client/call/cause.h"
#include "client/call/endpoints.h"
#include "proto/rpc/rpc.h"

/* ---- retry.c ------------------------------------------------------------- */

#define NO_DEADLINE UINT64_MAX

enum retry_class {
    RETRY_IDEMPOTENT,     /* twice has the same effect as once */
    RETRY_IF_NOT_APPLIED, /* not idempotent: repeat it only if the attempt
                             before was certainly not applied */
};

/* How one attempt ended: the arguments of on_close in rpc.h. */
struct outcome {
    enum grpc_code code;
    const char *text;
    bool maybe_processed;
    enum rpc_outcome claim; /* what the server says became of the request */
};

struct retry_decision {
    enum pawl_status status; /* of this attempt; never PAWL_MAYBE_APPLIED */
    enum cause cause;
    bool maybe_applied; /* the attempt may have taken effect, or may yet */
    bool is_final;      /* the error is that of all attempts of its sequence */
    bool retry;
    bool wait; /* before the retry, even at an endpoint not tried yet */
};

/* What follows from the end of an attempt. README.md has the table. */
struct retry_decision retry_decide(enum retry_class class,
                                   const struct outcome *o);
/* Does status mean that no server has decided on the request? */
bool retry_has_no_response(enum pawl_status status);
/*
 * A server has refused a token or a session that was requested age_ms ago: is
 * another one worth a try? Not if two in a row were refused while they were
 * new. *refusals counts those; the caller resets it after any other failure.
 */
bool retry_may_replace(unsigned *refusals, uint64_t age_ms);
/*
 * The backoff before retry number attempt, from 1: 0 until each endpoint was
 * tried once, then a random time below a bound that doubles with each round
 * over the endpoints, up to 2 s. wait: do not return 0 in the first round.
 */
uint64_t retry_delay_ms(unsigned attempt, size_t n_endpoints, bool wait,
                        uint64_t random);
/*
 * The least time that an attempt needs: with less left there is no other one.
 * timeout_ms is that of the whole call. A member without a leader refuses a
 * write 200 ms before its deadline: an attempt with less time would turn "not
 * applied" into "maybe applied".
 */
uint64_t retry_attempt_min_ms(bool is_write, uint64_t timeout_ms);
/*
 * How long an idempotent attempt waits while nothing arrives on its connection,
 * before it is repeated over another. 0: until the deadline, since no time is
 * left for another attempt.
 */
uint64_t retry_idle_timeout_ms(uint64_t remaining_ms);
/* The timeout of one attempt, of the remaining time. 0: none. */
uint64_t retry_attempt_timeout_ms(enum retry_class class, uint64_t remaining_ms,
                                  size_t n_endpoints);

/* ---- breaker.c ----------------------------------------------------------- */

/* The circuit breaker of an endpoint. Zero: it has served its last request. */
struct breaker {
    uint32_t pause_ms; /* after its last failure */
    uint64_t open_until_ms;
};

/* The endpoint could not serve a request. */
void breaker_trip(struct breaker *b, uint64_t now_ms);
/* Which of n endpoints to try after last has failed: another one, if n > 1. */
size_t breaker_choose(const struct breaker *all, size_t n, size_t last,
                      uint64_t now_ms);

/* ---- failures.c ---------------------------------------------------------- */

struct failure {
    char *text;     /* error of the last attempt that did not time out; NULL */
    bool timed_out; /* the last attempt timed out */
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
 * "a:1: etcdserver: no leader; b:2: Connection refused": first the endpoints
 * that responded, then timeouts, then failed connections. The caller frees it.
 */
char *failures_text(const struct failures *f, const struct endpoints *e);
/* The symptoms (cause.h) of the errors in that text. */
unsigned failures_symptoms(const struct failures *f);

#endif
