/*
 * call.h - a call: a request with all its attempts. The caller fills a struct
 * request and passes it to call_run_into(). The call logs in, opens a session,
 * chooses endpoints and retries as needed. README.md has the diagram.
 */
#ifndef PAWL_CLIENT_CALL_CALL_H
#define PAWL_CLIENT_CALL_CALL_H

#include "client/call/handle.h"
#include "client/call/result.h"

/*
 * Does a request get a sequence? With one, a write that is not idempotent can
 * be repeated, and no attempt is applied after the next request with a
 * sequence.
 */
enum sequence_use {
    SEQUENCE_NONE,
    SEQUENCE_IF_OPEN, /* if the handle has a session already */
    SEQUENCE_OPEN,    /* unless the server refuses to open a session */
};

struct request {
    const char *path; /* NULL: the call only logs in */
    /* With a sequence: the same method, but it fails if a proxy or an etcd
     * would ignore the sequence. NULL: path. */
    const char *sequenced_path;
    const ProtobufCMessage *message;
    const ProtobufCMessageDescriptor *response;
    enum retry_class retry;
    enum sequence_use sequence;
    /* After an attempt that may have been applied, this error shows that the
     * work is done. The result is then a header of zeros. */
    enum cause done_if;
    bool has_effect; /* changes something at the server. An idempotent call
                        without a response then ends as PAWL_MAYBE_APPLIED */
    bool no_retry;   /* no further attempt; take() may set it */
    bool may_block;  /* the server may respond as late as the deadline: an
                        attempt gets all of the remaining time */
    bool is_fast;    /* idempotent, and the server responds at once: after
                        the idle timeout use another connection, even if
                        this one answers pings */
    const size_t *endpoint; /* the only one to ask; NULL: any */
    uint64_t timeout_ms;    /* 0: the handle's; or NO_DEADLINE */
    unsigned attempts_max;  /* 0: no limit but the timeout */
    int cancel_fd;          /* the call ends once it is readable; 0: none */
    const struct rpc_metadata *metadata;
    size_t n_metadata;
    /* Before each attempt: update the message. May be NULL. */
    void (*prepare)(void *context);
    /* Converts the response to a result, see result.c. NULL: no result. */
    void *(*convert)(const void *response);
    /* Instead of convert, for a stream: called with each message. False ends
     * the call; the caller stores the reason. */
    bool (*take)(void *context, const ProtobufCMessage *m);
    void *context;
};

/* The first three fields. package and name are those of protobuf-c's functions
 * for the response, without "_response". */
#define REQUEST(method, m, package, name)                                      \
    .path = (method), .message = &(m)->base,                                   \
    .response = &package##__##name##_response__descriptor
#define ETCD_REQUEST(method, m, name)                                          \
    REQUEST("/etcdserverpb." method, m, etcdserverpb, name)

struct reply {
    enum pawl_status status;
    void *result;       /* from convert(), if status is PAWL_OK */
    bool maybe_applied; /* one of the attempts may have taken effect */
    bool is_recorded;   /* the error is the outcome of all attempts: the
                           session of the request has recorded it */
    /* Of the last attempt: */
    enum cause cause;
    bool is_refusal;   /* a server has decided on it */
    bool has_sequence; /* then all attempts before it had one, too */
};

/* The loop. Its status and pawl_error() are those of the last attempt, so the
 * caller of a write must pass the reply to call_conclude(). */
struct reply call_try(struct pawl *p, const struct request *r);
/* The status of a write, with all its attempts. It completes pawl_error(). */
enum pawl_status call_conclude(struct pawl *p, const struct reply *reply);
/* Both of them. On failure pawl_error() has the text. */
struct reply call_run(struct pawl *p, const struct request *r);
/* The same; *(void **)result gets the result. If result is NULL, it is freed.
 */
enum pawl_status call_run_into(struct pawl *p, const struct request *r,
                               void *result);

/* Revokes the lease of the handle's session, if a server responds at once. */
void call_close_session(struct pawl *p);

/* ---- monotonic.c --------------------------------------------------------- */

/* The metadata of a read, and the text that they point to. */
struct monotonic_metadata {
    struct rpc_metadata items[2];
    char revision[24], cluster_id[17];
};
/* If the options ask for a minimum revision, r gets metadata that are in m. */
void monotonic_prepare(const struct pawl *p, const struct pawl_get_options *o,
                       struct monotonic_metadata *m, struct request *r);

#endif
