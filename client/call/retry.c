/*
 * retry.c - the retry policy: the status of a failed attempt, whether to repeat
 * it, and when. Pure.
 *
 * Idempotent requests are repeated; a write with a sequence is one. Any other
 * write is repeated only if it certainly was not applied: the server never
 * received it, or has said so. pawld says it in the trailer pawl-outcome; etcd
 * only by the code and the text of its error.
 */
#include "client/internal.h"

#include <string.h>

#define DELAY_FIRST_MS 50
#define DELAY_MAX_MS 2000
#define ATTEMPT_MIN_MS 250
#define LAST_READ_MIN_MS 20
#define LAST_WRITE_MIN_MS 300
#define NEW_MS 1000
#define REFUSALS_MAX 2

/* The errors that mean more than their code. No other part of the library
 * looks at the text of a server. */
static const struct known_error {
    const char *text;        /* the error begins with it */
    enum pawl_status status; /* PAWL_OK: that of its code */
    enum cause cause;
} known_errors[] = {
    {"pawl: not applied", PAWL_UNAVAILABLE, CAUSE_BUSY},
    {"pawl: this member is overloaded", PAWL_UNAVAILABLE, CAUSE_BUSY},
    {"etcdserver: no leader", PAWL_UNAVAILABLE, CAUSE_BUSY},
    {"etcdserver: too many requests", PAWL_UNAVAILABLE, CAUSE_BUSY},
    {"raft proposal dropped", PAWL_UNAVAILABLE, CAUSE_BUSY},
    {"not a primary lessor", PAWL_UNAVAILABLE, CAUSE_BUSY},
    {"etcdserver: rpc not supported for learner", PAWL_OK, CAUSE_BUSY},
    {"etcdserver: unhealthy cluster", PAWL_OK, CAUSE_UNHEALTHY},
    {"etcdserver: re-configuration failed", PAWL_REFUSED, CAUSE_UNHEALTHY},

    {"pawl: done, but the response was dropped", PAWL_OK, CAUSE_TOO_LATE},
    /* This text is from our own channel. */
    {"the response is larger than max", PAWL_OK, CAUSE_TOO_LATE},
    /* etcd may send these while it applies the write. */
    {"etcdserver: corrupt cluster", PAWL_REFUSED, CAUSE_TOO_LATE},
    {"etcdserver: mvcc: database space exceeded", PAWL_OK, CAUSE_TOO_LATE},

    {"etcdserver: invalid auth token", PAWL_DENIED, CAUSE_TOKEN},
    {"etcdserver: revision of auth store is old", PAWL_DENIED, CAUSE_TOKEN},
    {"etcdserver: user name is empty", PAWL_DENIED, CAUSE_TOKEN},
    {"etcdserver: authentication is not enabled", PAWL_OK, CAUSE_NO_AUTH},
    {"etcdserver: permission denied", PAWL_DENIED, CAUSE_PERMISSION},
    {"etcdserver: authentication failed", PAWL_DENIED, CAUSE_NONE},
    {"auth: authentication failed", PAWL_DENIED, CAUSE_NONE},

    {"pawl: unknown session", PAWL_OK, CAUSE_SESSION},
    /* Another client has used the session. */
    {"pawl: the session has used", PAWL_OK, CAUSE_SESSION},
    {"pawl: pawl-fence-key-bin and", PAWL_OK, CAUSE_NO_METADATA},
    {"pawl: the write was applied, but", PAWL_RESULT_LOST, CAUSE_NONE},

    {"pawl: cluster ID mismatch", PAWL_OK, CAUSE_OTHER_CLUSTER},
    {"pawl: fencing token is not the holder's", PAWL_FENCED, CAUSE_NONE},
    {"pawl: the key is below a guarded prefix", PAWL_FENCED, CAUSE_NONE},
    {"pawl: the lease ended while waiting", PAWL_LOST, CAUSE_NONE},
    {"pawl: the lock was not free within", PAWL_NOT_ACQUIRED, CAUSE_NONE},
    {"election: no leader", PAWL_NOT_FOUND, CAUSE_NONE},
    {"etcdserver: key not found", PAWL_NOT_FOUND, CAUSE_NONE},
    {"etcdserver: requested lease not found", PAWL_NOT_FOUND, CAUSE_NO_LEASE},
    {"etcdserver: lease already exists", PAWL_EXISTS, CAUSE_NONE},
    {"etcdserver: request is too large", PAWL_LIMIT, CAUSE_NONE},
    {"etcdserver: mvcc: required revision has been compacted", PAWL_OK,
     CAUSE_COMPACTED},
};

static struct known_error find_known_error(const char *text)
{
    for (size_t i = 0; text != NULL && i < ARRAY_LENGTH(known_errors); i++) {
        if (strncmp(text, known_errors[i].text, strlen(known_errors[i].text)) ==
            0) {
            return known_errors[i];
        }
    }
    return (struct known_error){0};
}

enum cause retry_cause(const char *text)
{
    /* A cancelled watch has "rpc error: code = ... desc = " before it. */
    const char *start = strstr(text, " desc = ");

    return find_known_error(start != NULL ? start + strlen(" desc = ") : text)
        .cause;
}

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
        return PAWL_LIMIT;
    case GRPC_FAILED_PRECONDITION:
        return PAWL_REFUSED;
    case GRPC_OUT_OF_RANGE:
        return PAWL_OUT_OF_RANGE;
    case GRPC_UNIMPLEMENTED:
        return PAWL_UNSUPPORTED;
    case GRPC_UNAVAILABLE:
        return PAWL_UNAVAILABLE;
    case GRPC_DEADLINE_EXCEEDED:
    case GRPC_CANCELLED:
        return PAWL_TIMEOUT;
    case GRPC_UNKNOWN:
    case GRPC_ABORTED:
    case GRPC_INTERNAL:
    case GRPC_DATA_LOSS:
        return PAWL_INTERNAL;
    }
    return PAWL_INTERNAL; /* not a code of gRPC */
}

bool retry_has_no_response(enum pawl_status status)
{
    return status == PAWL_UNAVAILABLE || status == PAWL_TIMEOUT ||
           status == PAWL_INTERNAL;
}

static bool may_be_applied(const struct outcome *o,
                           const struct retry_decision *v)
{
    if (o->claim != RPC_OUTCOME_NONE) {
        return o->claim == RPC_OUTCOME_UNKNOWN;
    }
    if (!o->maybe_processed || v->cause == CAUSE_BUSY ||
        v->cause == CAUSE_UNHEALTHY) {
        return false;
    }
    return retry_has_no_response(v->status) || v->cause == CAUSE_TOO_LATE;
}

struct retry_decision retry_decide(enum retry_class class,
                                   const struct outcome *o)
{
    struct known_error known = find_known_error(o->text);
    struct retry_decision v = {
        .status =
            known.status != PAWL_OK ? known.status : status_of_code(o->code),
        .cause = known.cause,
        .is_final = o->claim >= RPC_OUTCOME_FAILED,
        .wait = known.cause == CAUSE_BUSY,
    };

    if (o->code == GRPC_OK) {
        return (struct retry_decision){0};
    }
    if (o->claim == RPC_OUTCOME_APPLIED) {
        v.status = PAWL_RESULT_LOST;
    } else if (o->claim == RPC_OUTCOME_COMPARISON_FAILED) {
        v.status = PAWL_COMPARE_FAILED;
    }
    v.maybe_applied = may_be_applied(o, &v);
    v.retry =
        v.wait || ((v.status == PAWL_UNAVAILABLE || v.status == PAWL_TIMEOUT) &&
                   v.cause != CAUSE_UNHEALTHY);
    if (v.is_final || (class == RETRY_IF_NOT_APPLIED && v.maybe_applied)) {
        v.retry = false;
    }
    return v;
}

bool retry_may_replace(unsigned *refusals, uint64_t age_ms)
{
    *refusals = age_ms < NEW_MS ? *refusals + 1 : 0;
    return *refusals < REFUSALS_MAX;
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

uint64_t retry_attempt_min_ms(bool is_write, uint64_t timeout_ms)
{
    if (!is_write) {
        return LAST_READ_MIN_MS;
    }
    /* Even a short call gets to a second endpoint if the first is down. */
    return timeout_ms / 2 < LAST_WRITE_MIN_MS ? timeout_ms / 2
                                              : LAST_WRITE_MIN_MS;
}

uint64_t retry_idle_timeout_ms(uint64_t remaining_ms)
{
    if (remaining_ms == NO_DEADLINE || remaining_ms <= ATTEMPT_MIN_MS) {
        return 0;
    }
    return remaining_ms / 3 > ATTEMPT_MIN_MS ? remaining_ms / 3
                                             : ATTEMPT_MIN_MS;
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
