/*
 * retry.c - the retry policy: the status of a failed attempt, whether to retry
 * it, and when.
 *
 * Idempotent requests are retried, and a write with a sequence number is
 * idempotent. Any other write is retried only if it certainly was not applied:
 * the server never received it, or has reported that it was not applied. pawld
 * reports that in the trailer pawl-outcome, and in pawl-retry whether another
 * attempt can help. With etcd, both must be inferred from the gRPC code and the
 * message (cause.c).
 */
#include "client/c/call/retry.h"

#define DELAY_FIRST_MS 50
#define DELAY_MAX_MS 800
#define RENEWAL_DELAY_PART 20
#define RENEWAL_DELAY_MAX_MS 250
#define ATTEMPT_MIN_MS 250
#define LAST_READ_MIN_MS 20
#define LAST_WRITE_MIN_MS 300
#define NEW_MS 1000
#define REJECTIONS_MAX 2

static enum pawl_status status_of_code(enum grpc_code code)
{
    switch (code) {
    case GRPC_OK:
        return PAWL_OK;
    case GRPC_INVALID_ARGUMENT:
        return PAWL_INVALID;
    case GRPC_NOT_FOUND:
        return PAWL_NOT_FOUND;
    case GRPC_ALREADY_EXISTS:
        return PAWL_EXISTS;
    case GRPC_PERMISSION_DENIED:
    case GRPC_UNAUTHENTICATED:
        return PAWL_DENIED;
    case GRPC_RESOURCE_EXHAUSTED:
        return PAWL_LIMIT_EXCEEDED;
    case GRPC_FAILED_PRECONDITION:
        return PAWL_REJECTED;
    case GRPC_OUT_OF_RANGE:
        return PAWL_OUT_OF_RANGE;
    case GRPC_UNIMPLEMENTED:
        return PAWL_UNSUPPORTED;
    case GRPC_UNAVAILABLE:
        return PAWL_UNAVAILABLE;
    case GRPC_DEADLINE_EXCEEDED:
    case GRPC_CANCELLED:
        return PAWL_TIMEOUT;
    default:
        return PAWL_INTERNAL;
    }
}

enum status outcome_error(const struct outcome *o)
{
    return o->retry != RPC_RETRY_NONE ? o->error
                                      : cause_parse_etcd_text(o->text);
}

bool retry_has_no_response(enum pawl_status status)
{
    return status == PAWL_UNAVAILABLE || status == PAWL_TIMEOUT ||
           status == PAWL_INTERNAL;
}

static bool may_be_applied(const struct outcome *o,
                           const struct retry_decision *d)
{
    if (o->claim != RPC_OUTCOME_NONE) {
        return o->claim == RPC_OUTCOME_UNKNOWN;
    }
    if (!o->maybe_processed || d->cause == CAUSE_BUSY ||
        d->cause == CAUSE_UNHEALTHY) {
        return false;
    }
    /*
     * An unknown error with one of these codes may have occurred while the
     * response was produced, after the request was applied.
     */
    if (outcome_error(o) == ST_OK && (o->code == GRPC_RESOURCE_EXHAUSTED ||
                                      o->code == GRPC_ALREADY_EXISTS)) {
        return true;
    }
    return retry_has_no_response(d->status) || d->cause == CAUSE_TOO_LATE;
}

struct retry_decision retry_decide(enum retry_class class,
                                   const struct outcome *o)
{
    struct known_error known = cause_find(outcome_error(o));
    enum grpc_code code =
        o->retry == RPC_RETRY_YES ? GRPC_UNAVAILABLE : o->code;
    struct retry_decision d = {
        .status = known.status != PAWL_OK ? known.status : status_of_code(code),
        .cause = known.cause,
        .is_final = o->claim >= RPC_OUTCOME_FAILED,
        .wait = known.cause == CAUSE_BUSY,
    };
    bool is_unavailable;

    if (o->code == GRPC_OK) {
        return (struct retry_decision){};
    }
    if (o->claim == RPC_OUTCOME_APPLIED) {
        d.status = PAWL_RESULT_LOST;
    } else if (o->claim == RPC_OUTCOME_COMPARISON_FAILED) {
        d.status = PAWL_COMPARISON_FAILED;
    }
    d.maybe_applied = may_be_applied(o, &d);
    is_unavailable = d.status == PAWL_UNAVAILABLE || d.status == PAWL_TIMEOUT;
    d.retry = d.wait || (is_unavailable && d.cause != CAUSE_UNHEALTHY);
    if (d.is_final || o->retry == RPC_RETRY_NO ||
        (class == RETRY_IF_NOT_APPLIED && d.maybe_applied)) {
        d.retry = false;
    }
    return d;
}

bool retry_may_replace(unsigned *rejections, uint64_t age_ms)
{
    *rejections = age_ms < NEW_MS ? *rejections + 1 : 0;
    return *rejections < REJECTIONS_MAX;
}

uint64_t retry_delay_ms(unsigned attempt, size_t n_endpoints, bool wait,
                        uint64_t random)
{
    uint64_t bound = DELAY_FIRST_MS;

    ASSERT(attempt > 0 && n_endpoints > 0);
    if (attempt < n_endpoints && !wait) {
        return 0;
    }
    for (size_t round = attempt / n_endpoints;
         round > 1 && bound < DELAY_MAX_MS; round--) {
        bound *= 2;
    }
    return random % ((bound < DELAY_MAX_MS ? bound : DELAY_MAX_MS) + 1);
}

uint64_t retry_renewal_delay_ms(uint64_t ttl_ms)
{
    return MIN(ttl_ms / RENEWAL_DELAY_PART, RENEWAL_DELAY_MAX_MS);
}

uint64_t retry_attempt_min_ms(bool is_write, uint64_t timeout_ms)
{
    if (!is_write) {
        return LAST_READ_MIN_MS;
    }
    /* A short call must still have time for a second endpoint if the first is
     * down. */
    return timeout_ms / 2 < LAST_WRITE_MIN_MS ? timeout_ms / 2
                                              : LAST_WRITE_MIN_MS;
}

uint64_t retry_attempt_timeout_ms(enum retry_class class, uint64_t remaining_ms,
                                  size_t n_endpoints)
{
    if (remaining_ms == NO_DEADLINE) {
        return 0;
    }
    if (class == RETRY_IF_NOT_APPLIED || n_endpoints == 1 ||
        remaining_ms <= ATTEMPT_MIN_MS) {
        return remaining_ms;
    }
    return remaining_ms / 2 > ATTEMPT_MIN_MS ? remaining_ms / 2
                                             : ATTEMPT_MIN_MS;
}
