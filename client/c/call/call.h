/*
 * call.h - a call: a request with all its attempts. The caller fills a struct
 * request and passes it to call_run_into(). The call logs in, opens a session,
 * chooses endpoints and retries as needed. README.md has the diagram.
 */
#ifndef PAWL_CLIENT_CALL_CALL_H
#define PAWL_CLIENT_CALL_CALL_H

#include "client/c/call/handle.h"
#include "client/c/call/result.h"

#define HEARTBEAT_MS 2000    /* the heartbeat interval that a stream asks for */
#define IDLE_TIMEOUT_MS 6000 /* a stream ends after this time without input */

/*
 * Whether a request gets a sequence number within the handle's session
 * (session.c). With a sequence number, even a write that is not idempotent can
 * be retried, and no attempt of it is applied after the next request that has a
 * sequence number.
 */
enum sequence_use {
    SEQUENCE_NONE,
    SEQUENCE_IF_OPEN, /* only if the handle has a session already */
    /*
     * Open a session if needed; no sequence number if the server rejects that.
     */
    SEQUENCE_OPEN,
};

/*
 * The increment between two sequence numbers. Their low 6 bits select a slot of
 * the session on the server. A handle has only one write in flight, so it
 * always uses the same slot.
 */
#define SEQUENCE_STEP 64

struct request {
    const char *path;
    /*
     * The method to use with a sequence number; NULL means that path is used.
     * This method does the same as path, but fails where a proxy or an etcd
     * server would ignore the sequence.
     */
    const char *sequenced_path;
    const ProtobufCMessage *message;
    const ProtobufCMessageDescriptor *response;
    enum retry_class retry;
    enum sequence_use sequence;
    /* If an earlier attempt may have been applied, an error with this cause
     * shows that it was applied, so the call succeeds. The result is then a
     * header of zeros. */
    enum cause done_if;
    /* The request changes something at the server, so even an idempotent call
     * ends as PAWL_MAYBE_APPLIED if it gets no response. */
    bool has_effect;
    bool no_retry; /* no further attempt; take() may set it */
    /* The server may respond as late as the deadline, so an attempt gets all of
     * the remaining time. */
    bool may_block;
    /*
     * The call is also retried after transient rejections, such as a full
     * cluster.
     */
    bool retries_rejections;
    /* The request opens a stream. The timeout applies until its first message,
     * and there is no further attempt after that. Heartbeats must follow. */
    bool is_stream;
    bool stays_open; /* keep the request stream open for call_send_more() */
    /*
     * Bulk requests may be many or large, so they share a second connection.
     * That way they cannot use up the streams of the first, or delay its
     * responses.
     */
    bool is_bulk;
    const size_t *endpoint; /* the only endpoint to use; NULL: any */
    uint64_t timeout_ms;    /* 0: the handle's call timeout; or NO_DEADLINE */
    unsigned attempts_max;  /* 0: only the timeout limits the attempts */
    /*
     * For a lease renewal, a third of the TTL; otherwise 0. A healthy server
     * responds to a renewal immediately, so this limits each attempt, even at a
     * member that responds to health checks.
     */
    uint64_t renewal_ms;
    const int *cancel_fd; /* the call ends once it is readable; NULL: none */
    const struct rpc_metadata *metadata;
    size_t n_metadata;
    /* receives the response's pawl-session; may be NULL */
    struct buffer *session;
    /*
     * This function is called before each attempt, to update the message. May
     * be NULL.
     */
    void (*prepare)(void *context);
    /* Converts the response to a result, see result.c. NULL: no result. */
    void *(*convert)(const void *response);
    /* A stream uses this in place of convert: it is called with each message.
     * If it returns false, the call ends; the function must store the reason
     * itself. */
    bool (*take)(void *context, const ProtobufCMessage *m);
    void *context;
};

/* Initialises path, message and response. package and name are as in the names
 * of protobuf-c's functions for the response, without "_response". */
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
    /* These fields describe the last attempt. */
    enum cause cause;
    bool is_transient; /* a later call may succeed */
    bool is_rejection; /* a server has processed the request and rejected it */
    bool has_failed_over; /* it failed over from an unresponsive member */
};

/* Makes all attempts of a call. On failure pawl_error() has the text. */
struct reply call_run(struct pawl *p, const struct request *r);
/*
 * Like call_run(), but stores the result in *(void **)result, or frees it if
 * result is NULL.
 */
enum pawl_status call_run_into(struct pawl *p, const struct request *r,
                               void *result);

/*
 * Revokes the lease of the handle's session, if a server responds immediately.
 */
void call_close_session(struct pawl *p);

/*
 * As call_run(), but the call begins after delay_ms, and runs while the caller
 * runs the event loop. Any number of such calls may run together; they do not
 * use the handle's session. r is borrowed until on_reply(), which gets
 * r->context. The call and the result are freed after that.
 */
struct call *call_begin(struct pawl *p, const struct request *r,
                        uint64_t delay_ms,
                        void (*on_reply)(void *context, struct reply *reply));
/* Cancels the call. on_reply() is called before this function returns. */
void call_interrupt(struct call *c);
/* Sends a further message, if the stream of the call has had a response. */
void call_send_more(struct call *c, const ProtobufCMessage *m);

#endif
