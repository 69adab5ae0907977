/*
 * retry.c - the retry policy: the status of a failed attempt, whether to repeat
 * it, and when. Pure.
 *
 * Idempotent requests are repeated; a write with a sequence is one. Any other
 * write is repeated only if it certainly was not applied: the server never
 * received it, rejected it, or responded with one of the texts below. After any
 * other failure without a response the write ends as "maybe applied".
 */
#include "client/internal.h"

#include <string.h>

#define DELAY_FIRST_MS 50
#define DELAY_MAX_MS 2000
#define ATTEMPT_MIN_MS 250
#define LAST_READ_MIN_MS 20
#define LAST_WRITE_MIN_MS 300

/* Error texts that decide on a retry, whatever their code. */
static const struct known_error {
    const char *text; /* the message begins with it */
    bool certain;     /* nothing was applied */
    bool retry;       /* another server may accept it, or this one later */
} known_errors[] = {
    /* pawl sends this only if the command was not applied */
    {"pawl: not applied", true, true},
    {"pawl: this member is overloaded", true, true},
    /* pawl and etcd send these before anything is proposed */
    {"etcdserver: no leader", true, true},
    {"etcdserver: too many requests", true, true},
    {"raft proposal dropped", true, true},
    /* this member cannot serve it, others may */
    {"etcdserver: rpc not supported for learner", true, true},
    {"not a primary lessor", true, true},
    {"etcdserver: unhealthy cluster", true, false},
    {"etcdserver: re-configuration failed due to not enough started members",
     true, false},
    /* the write took effect, and its response was not sent */
    {"pawl: done, but the response was dropped", false, false},
    /* from our own channel: there was a response, so the write was applied */
    {"the response is larger than max", false, false},
    /* etcd may send this while it applies the write, which then takes effect */
    {"etcdserver: mvcc: database space exceeded", false, false},
};

static const struct known_error *find_known_error(const char *text)
{
    for (size_t i = 0; text != NULL && i < ARRAY_LENGTH(known_errors); i++) {
        if (strncmp(text, known_errors[i].text, strlen(known_errors[i].text)) ==
            0) {
            return &known_errors[i];
        }
    }
    return NULL;
}

/* Error texts with a more precise status than their code has. */
static const struct {
    const char *text;
    enum pawl_status status;
} names[] = {
    {"pawl: fencing token is not the holder's", PAWL_FENCED},
    {"pawl: the key is below a guarded prefix", PAWL_FENCED},
    {"pawl: the lease ended while waiting", PAWL_LOST},
    {"pawl: the lock was not free within", PAWL_NOT_ACQUIRED},
    {"pawl: the write was applied, but", PAWL_RESULT_LOST},
    {"etcdserver: corrupt cluster", PAWL_REFUSED}, /* it is frozen */
    {"etcdserver: key not found", PAWL_NOT_FOUND},
    {"etcdserver: requested lease not found", PAWL_NOT_FOUND},
    {"etcdserver: lease already exists", PAWL_EXISTS},
    {"etcdserver: too many requests", PAWL_UNAVAILABLE},
    {"etcdserver: re-configuration failed", PAWL_REFUSED},
    {"etcdserver: request is too large", PAWL_LIMIT},
    {"etcdserver: user name is empty", PAWL_DENIED},
    {"etcdserver: authentication failed", PAWL_DENIED},
    {"etcdserver: revision of auth store is old", PAWL_DENIED},
    {"auth: authentication failed", PAWL_DENIED},
};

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

static enum pawl_status status_of(const struct outcome *o)
{
    for (size_t i = 0; o->text != NULL && i < ARRAY_LENGTH(names); i++) {
        if (strncmp(o->text, names[i].text, strlen(names[i].text)) == 0) {
            return names[i].status;
        }
    }
    return status_of_code(o->code);
}

/* The server did not decide on the request. */
static bool has_no_response(enum pawl_status status)
{
    return status == PAWL_UNAVAILABLE || status == PAWL_TIMEOUT ||
           status == PAWL_INTERNAL;
}

struct retry_decision retry_decide(enum retry_class class,
                                   const struct outcome *o)
{
    const struct known_error *known = find_known_error(o->text);
    struct retry_decision v = {.status = status_of(o)};
    bool certain = !o->maybe_processed || (known != NULL && known->certain);

    if (o->code == GRPC_OK) {
        return v;
    }
    if (known != NULL && known->retry && has_no_response(v.status)) {
        v.status = PAWL_UNAVAILABLE; /* whatever its code is */
    }
    v.maybe_applied = !certain && (has_no_response(v.status) || known != NULL);
    v.wait = known != NULL;
    if (known != NULL) {
        v.retry = known->retry;
    } else {
        v.retry = v.status == PAWL_UNAVAILABLE || v.status == PAWL_TIMEOUT;
    }
    if (class == RETRY_IF_NOT_APPLIED && v.maybe_applied) {
        v.status = PAWL_MAYBE_APPLIED;
        v.retry = false;
    }
    return v;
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
