/*
 * cause.c - the tables that map errors to causes and symptoms.
 */
#include "client/c/call/cause.h"

#include "proto/base/text.h"

/* An error with PAWL_OK, or without a row, gets the status of its gRPC code. */
static const struct known_error known_errors[STATUS_COUNT] = {
    [ST_STARTING] = {PAWL_UNAVAILABLE, CAUSE_BUSY},
    [ST_NOT_CAUGHT_UP] = {PAWL_UNAVAILABLE, CAUSE_BUSY},
    [ST_DATA_FILES_LOST] = {PAWL_UNAVAILABLE, CAUSE_BUSY},
    [ST_COMMAND_NOT_APPLIED] = {PAWL_UNAVAILABLE, CAUSE_BUSY},
    [ST_OVERLOADED] = {PAWL_UNAVAILABLE, CAUSE_BUSY},
    [ST_NO_LEADER] = {PAWL_UNAVAILABLE, CAUSE_BUSY},
    [ST_TOO_MANY_REQUESTS] = {PAWL_UNAVAILABLE, CAUSE_BUSY},
    [ST_PROPOSAL_DROPPED] = {PAWL_UNAVAILABLE, CAUSE_BUSY},
    [ST_NOT_SUPPORTED_FOR_LEARNER] = {PAWL_REJECTED, CAUSE_BUSY},
    [ST_UNHEALTHY] = {PAWL_OK, CAUSE_UNHEALTHY},
    [ST_MEMBER_NOT_ENOUGH_STARTED] = {PAWL_REJECTED, CAUSE_UNHEALTHY},

    [ST_RESPONSE_DROPPED] = {PAWL_OK, CAUSE_TOO_LATE},
    /* etcd may send these errors after it has begun to apply the write. */
    [ST_CORRUPT] = {PAWL_REJECTED, CAUSE_TOO_LATE},
    [ST_NO_SPACE] = {PAWL_OK, CAUSE_TOO_LATE},

    [ST_INVALID_AUTH_TOKEN] = {PAWL_DENIED, CAUSE_TOKEN},
    [ST_AUTH_OLD_REVISION] = {PAWL_DENIED, CAUSE_TOKEN},
    [ST_USER_EMPTY] = {PAWL_DENIED, CAUSE_TOKEN},
    [ST_AUTH_NOT_ENABLED] = {PAWL_OK, CAUSE_NO_AUTH},
    [ST_PERMISSION_DENIED] = {PAWL_DENIED, CAUSE_PERMISSION},
    [ST_CALLER_NOT_FOUND] = {PAWL_DENIED, CAUSE_PERMISSION},
    [ST_AUTH_FAILED] = {PAWL_DENIED, CAUSE_NONE},
    [ST_NO_PASSWORD_USER] = {PAWL_DENIED, CAUSE_NONE},

    [ST_SESSION_ENDED] = {PAWL_OK, CAUSE_SESSION},
    [ST_SEQUENCE_TOO_OLD] = {PAWL_OK, CAUSE_SESSION},
    [ST_SEQUENCE_REUSED] = {PAWL_OK, CAUSE_SESSION},
    [ST_INVALID_FENCE] = {PAWL_OK, CAUSE_NO_METADATA},
    [ST_RESULT_LOST] = {PAWL_RESULT_LOST, CAUSE_NONE},

    [ST_CLUSTER_ID_MISMATCH] = {PAWL_CLUSTER_ID_MISMATCH, CAUSE_NONE},
    [ST_FENCED] = {PAWL_FENCED, CAUSE_NONE},
    [ST_GUARDED] = {PAWL_FENCED, CAUSE_NONE},
    [ST_SHARED_LOCK_READ_ONLY] = {PAWL_FENCED, CAUSE_NONE},
    [ST_LOCK_LOST] = {PAWL_LOST, CAUSE_NONE},
    [ST_ELECTION_NO_LEADER] = {PAWL_NOT_FOUND, CAUSE_NONE},
    [ST_KEY_NOT_FOUND] = {PAWL_NOT_FOUND, CAUSE_NONE},
    [ST_LEASE_NOT_FOUND] = {PAWL_NOT_FOUND, CAUSE_NO_LEASE},
    [ST_LEASE_EXIST] = {PAWL_EXISTS, CAUSE_NONE},
    [ST_REQUEST_TOO_LARGE] = {PAWL_LIMIT_EXCEEDED, CAUSE_TOO_LARGE},
    [ST_MESSAGE_TOO_LARGE] = {PAWL_OK, CAUSE_TOO_LARGE},
    [ST_TOO_MANY_OPS] = {PAWL_OK, CAUSE_TOO_MANY_OPS},
    [ST_USER_EXIST] = {PAWL_EXISTS, CAUSE_NONE},
    [ST_ROLE_EXIST] = {PAWL_EXISTS, CAUSE_NONE},
    [ST_COMPACTED] = {PAWL_OK, CAUSE_COMPACTED},
    [ST_NOT_LEADER] = {PAWL_OK, CAUSE_NOT_LEADER},
    [ST_ROOT_ROLE_NOT_EXIST] = {PAWL_OK, CAUSE_NO_ROOT_ROLE},
};

struct known_error cause_find(enum status error)
{
    return known_errors[error];
}

bool cause_is_transient(enum status error)
{
    return error == ST_NO_SPACE || error == ST_CORRUPT ||
           error == ST_TOO_MANY_LEASES || error == ST_CLIENT_LIMIT_EXCEEDED ||
           error == ST_RESPONSE_DROPPED;
}

enum status cause_parse_etcd_text(const char *text)
{
    /* pawl's own errors are recognised only by their names. */
    if (text == nullptr || text_begins_with(text, "pawl: ")) {
        return ST_OK;
    }
    for (enum status st = ST_OK + 1; st < STATUS_COUNT; st++) {
        if (text_begins_with(text, status_text(st))) {
            return st;
        }
    }
    /* Only etcd has this error. It means that the leader has just changed. */
    return text_begins_with(text, "not a primary lessor") ? ST_PROPOSAL_DROPPED
                                                          : ST_OK;
}

enum cause cause_of_cancel_reason(const char *reason)
{
    /* etcd may put "rpc error: code = ... desc = " before the error. */
    const char *start = strstr(reason, " desc = ");

    reason = start != nullptr ? start + strlen(" desc = ") : reason;
    return cause_find(cause_parse_etcd_text(reason)).cause;
}

static const unsigned symptoms[STATUS_COUNT] = {
    [ST_STARTING] = 1U << SYMPTOM_STARTING,
    [ST_NO_LEADER] = 1U << SYMPTOM_NO_LEADER,
    [ST_USER_EMPTY] = 1U << SYMPTOM_NO_USER,
    [ST_AUTH_FAILED] = 1U << SYMPTOM_BAD_LOGIN,
    [ST_NO_PASSWORD_USER] = 1U << SYMPTOM_BAD_LOGIN,
    [ST_PERMISSION_DENIED] = 1U << SYMPTOM_DENIED,
    [ST_CALLER_NOT_FOUND] = 1U << SYMPTOM_DENIED,
};

/*
 * These phrases appear in the errors of the client's own connection
 * (proto/tls).
 */
static const char *const phrases[N_SYMPTOMS] = {
    [SYMPTOM_PEER_PORT] = "is a peer port",
    [SYMPTOM_NO_CERTIFICATE] = "requires a client certificate",
    [SYMPTOM_UNKNOWN_CA] = "unknown CA",
    [SYMPTOM_BAD_CERTIFICATE] = "certificate",
    [SYMPTOM_TLS] = "TLS",
};

unsigned symptoms_of(enum status error, const char *text)
{
    unsigned set = symptoms[error];

    if (error != ST_OK || text == nullptr) {
        return set;
    }
    for (unsigned s = 0; s < N_SYMPTOMS; s++) {
        if (phrases[s] != nullptr && strstr(text, phrases[s]) != nullptr) {
            set |= 1U << s;
        }
    }
    return set;
}
