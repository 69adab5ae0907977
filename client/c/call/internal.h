/*
 * internal.h - the parts of a call that only call.c uses: one attempt, and the
 * steps that may come before the request.
 */
#ifndef PAWL_CLIENT_CALL_INTERNAL_H
#define PAWL_CLIENT_CALL_INTERNAL_H

#include "client/c/call/call.h"
#include "proto/base/text.h"

/* Returns true if the method is specific to pawl, so etcd does not have it. */
static inline bool request_needs_pawl(const struct request *r)
{
    return text_begins_with(r->path, "/pawl.");
}

/* ---- attempt.c ----------------------------------------------------------- */

/* One RPC, or the delay before one. The caller sets the fields up to on_end. */
struct attempt {
    struct pawl *p;
    const struct request *request;
    size_t endpoint;
    struct rpc_metadata metadata[8];
    size_t n_metadata;
    uint64_t timeout_ms; /* 0: none */
    bool may_fail_over;  /* another attempt may follow, at any endpoint */
    /* Its timeout is too short to make a connection suspect. */
    bool is_id_query;
    /* The event loop calls this at the end, outside the callbacks of rpc.h. */
    void (*on_end)(struct attempt *a);
    /* These fields describe the running attempt. */
    struct connection *connection;
    struct rpc_call *rpc; /* NULL: the RPC is not running */
    struct timer timer;
    uint64_t start_ms; /* by clock_ms() */
    /* received bytes of an incomplete stream message when the timer was set */
    size_t partial_bytes;
    bool is_waiting; /* it is in liveness->waiting */
    TAILQ_ENTRY(attempt) link;
    /* These fields describe how the attempt has ended. */
    bool has_ended;
    bool has_response;    /* at least one response message was received */
    bool has_failed_over; /* it failed over from an unresponsive member */
    bool is_cancelled;    /* by attempt_stop() or take() */
    struct outcome outcome;
    char *text;   /* the memory of outcome.text; the caller frees it */
    void *result; /* from convert(); the caller frees it */
};

/* Sends the request. a->on_end() is never called before this returns. */
void attempt_start(struct attempt *a);
/* Calls a->on_end() after ms, without an RPC. */
void attempt_delay(struct attempt *a, uint64_t ms);
/* Ends the RPC or the delay. on_end() is not called. */
void attempt_stop(struct attempt *a);

/* ---- liveness.c ---------------------------------------------------------- */

/*
 * Starts to monitor an attempt that waits for its first response. If the
 * attempt may fail over, it is aborted when its member turns out to be
 * unresponsive.
 */
void liveness_begin(struct attempt *a);
/*
 * Stops monitoring the attempt; this is idempotent. If the member has just sent
 * its first response to the attempt, the round-trip time is updated.
 */
void liveness_end(struct attempt *a, bool is_first_response);
/* Has a health check been in flight for so long that the member counts as
 * unresponsive? */
bool liveness_is_health_check_overdue(const struct liveness *s);

/* ---- identity.c ---------------------------------------------------------- */

/* With more endpoints than this, a call has no time to try them one by one. */
#define SEQUENTIAL_ENDPOINTS_MAX 3

/*
 * Sends an ID query to all endpoints in parallel, unless the previous ones are
 * still running. The circuit breakers then prefer the endpoints that have
 * responded.
 */
void identity_start_queries(struct pawl *p, uint64_t timeout_ms);

/* ---- login.c ------------------------------------------------------------- */

/* The message of a step that comes before the request of a call. */
union step_message {
    Etcdserverpb__AuthenticateRequest login;
    Etcdserverpb__LeaseGrantRequest open;
    Etcdserverpb__LeaseKeepAliveRequest renew;
};

/* Returns true if the handle needs a token. *r then gets the request for a
 * login, which stores the token in the handle. */
bool login_step(struct pawl *p, union step_message *m, struct request *r);
/*
 * To be called when a server has accepted or rejected the login. Returns false
 * if it has rejected the login.
 */
bool login_step_done(struct pawl *p, const struct retry_decision *d);
/* Starts a pause, because a server has rejected the password. */
void login_record_rejection(struct pawl *p);
/* Returns the rest of such a pause if the next step would be a login; else 0.
 */
uint64_t login_pause_left_ms(const struct pawl *p);

/* ---- session.c ----------------------------------------------------------- */

/* Returns true if the session must be opened or renewed before a write. *r then
 * gets that request, which stores its result in the handle. */
bool session_step(struct pawl *p, union step_message *m, struct request *r);
/*
 * To be called when a server has accepted or rejected that request. Returns
 * false if the session needs another step.
 */
bool session_step_done(struct pawl *p, enum pawl_status status);
/* Could the session expire during one call, because the call timeout was raised
 * after it was opened? */
bool session_may_expire_in_call(const struct pawl *p);
uint64_t session_next_sequence(struct pawl *p);
void session_forget(struct session *s);

#endif
