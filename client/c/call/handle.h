/*
 * handle.h - the state of a handle, which lasts from one call to the next: its
 * connections, its last error, its token and session, and its cluster.
 *
 * A handle, and everything that these functions do with it, belongs to one
 * thread.
 */
#ifndef PAWL_CLIENT_CALL_HANDLE_H
#define PAWL_CLIENT_CALL_HANDLE_H

#include <sys/queue.h>

#include "client/c/call/listener.h"
#include "client/c/call/retry.h"
#include "proto/base/timers.h"
#include "proto/tls/tls.h"

/* ---- handle.c ------------------------------------------------------------ */

#define CONNECT_TIMEOUT_MS 2000 /* the default */

/* The state of session.c. */
struct session {
    int64_t lease;           /* 0: the handle has no session */
    char *text;              /* the value of pawl-session */
    uint64_t ttl_ms;         /* the TTL of the lease */
    uint64_t valid_until_ms; /* the earliest expiry, by clock_boot_ms() */
    uint64_t requested_ms;   /* when the last Open or renewal was sent */
    bool is_opening;         /* the last request was an Open */
    uint64_t sequence;       /* the last sequence number that was used */
    bool is_unsupported;     /* not all endpoints are pawld servers */
};

/*
 * The state that an application's handle shares with the clone in its engine.
 * Thread-safe.
 */
struct shared_state {
    /* Reference count: the handles that use this struct. */
    _Atomic unsigned n_handles;
    struct tls *tls;             /* NULL: no endpoint uses TLS */
    char *user, *password;       /* NULL: none */
    _Atomic uint64_t cluster_id; /* from the first response; 0: none yet */
    _Atomic bool is_pawl;        /* a response has come from a pawld server */
    _Atomic bool has_logged_in;  /* the password was accepted once */
    _Atomic int64_t revision;    /* the highest revision received */
    /* These times are by clock_ms(). */
    _Atomic uint64_t served_ms; /* when a server last served a request */
    /* the first failed attempt since then; 0: none */
    _Atomic uint64_t failing_ms;
    /* The pause after the last rejected password, and its end; see login.c. */
    _Atomic uint64_t login_pause_ms, next_login_ms;
    struct listeners *listeners;
    struct listener reachable; /* for pawl_on_connection() */
};

struct connection {
    struct rpc_channel *channel; /* NULL until it is needed */
    size_t n_attempts;           /* attempts that are using it */
    bool is_suspect;             /* it may be broken, so it must be closed */
};

/* The state of liveness.c for one endpoint. Times are by clock_ms(). */
struct liveness {
    struct pawl *p;
    size_t endpoint;
    /* The attempts that wait for a response and may fail over, oldest first. */
    TAILQ_HEAD(, attempt) waiting;
    struct timer timer;            /* armed while an attempt waits */
    struct rpc_call *health_check; /* NULL: none is in flight */
    uint64_t checked_ms; /* when the last health check began or ended */
    /* Health checks since the last prompt response to an attempt. */
    unsigned n_health_checks;
    uint64_t round_trip_ms; /* 0: unknown */
    /* The longest response time of a health check, and when it is forgotten. */
    uint64_t slowest_ms, slowest_until_ms;
    bool is_failing_over; /* liveness_fail_over() is aborting the attempts */
};

/* One connection is for requests with is_bulk, and one for all others. */
#define CONNECTIONS_PER_ENDPOINT 2

struct pawl {
    struct shared_state *shared;
    struct engine *engine; /* NULL until it is needed */
    /*
     * Called when a call has failed over from an unresponsive endpoint; may be
     * NULL.
     */
    void (*on_unresponsive)(struct pawl *p, size_t endpoint);
    struct event_base *base;
    struct rpc_loop *loop;
    struct endpoints endpoints;
    struct connection *connections; /* CONNECTIONS_PER_ENDPOINT for each */
    struct liveness *liveness;      /* for each endpoint */
    struct attempt *id_queries; /* for each endpoint; NULL: there are none */
    struct breaker *breakers;   /* for each endpoint */
    size_t current;             /* endpoint of the last attempt */
    uint32_t connect_timeout_ms;
    _Atomic uint32_t call_timeout_ms;
    /* Calls that wait for another call's login, or for capacity; see call.c. */
    TAILQ_HEAD(, call) parked;
    size_t n_logging_in; /* running attempts of a login */
    size_t n_throttled;  /* running attempts that count towards THROTTLED_MAX */
    unsigned n_tokens;   /* how many auth tokens were received */
    /* The user's token. "": authentication is off; NULL: a login is needed. */
    char *token;
    uint64_t login_ms; /* when the last login was sent; clock_boot_ms() */
    /* These fields describe why the last call has failed. */
    char *error;       /* the message for pawl_error() */
    enum cause cause;  /* the cause of its last attempt */
    unsigned symptoms; /* the symptoms (cause.h) of the errors in that text */
    struct session session;
    bool is_etcd;         /* the servers are known to send no heartbeats */
    bool endpoints_agree; /* pawl_compare_endpoints() has succeeded */
};

/* Stores the text for pawl_error() and returns status. */
enum pawl_status pawl_fail(struct pawl *p, enum pawl_status status,
                           const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Clears the text for pawl_error(), and returns PAWL_OK. */
enum pawl_status pawl_succeed(struct pawl *p);
/* Scales a time limit that has no option of its own. ms is the limit for the
 * default connect timeout, and grows in proportion with a longer connect
 * timeout. */
uint64_t pawl_scaled_ms(const struct pawl *p, uint64_t ms);
/*
 * Records the cluster and the revision of a response. Returns false if it is
 * from another cluster: etcd ignores the id in a request, and a proxy may drop
 * it.
 */
bool pawl_record_header(struct pawl *p, struct pawl_header h);
/*
 * Records that a server has served a request, with success or a rejection: the
 * cluster is reachable.
 */
void pawl_record_served(struct pawl *p);
/*
 * Records that no server has served an attempt that began at start_ms, by
 * clock_ms(). If that persists for one call timeout, the cluster counts as
 * unreachable.
 */
void pawl_record_unserved(struct pawl *p, uint64_t start_ms);
/* An endpoint has a second connection for requests with is_bulk (call.h). */
struct connection *pawl_connection(const struct pawl *p, size_t endpoint,
                                   bool is_bulk);
/* The channel of that connection; the handle owns it. */
struct rpc_channel *pawl_channel(struct pawl *p, size_t endpoint, bool is_bulk);
/* Closes the suspect connections, and the unused ones except for that to the
 * current endpoint. A callback of rpc.h must not call this. */
void pawl_prune(struct pawl *p);
/* Runs the event loop until a callback sets *done, or until *cancel_fd (NULL:
 * none) is readable. */
void pawl_run_events(struct pawl *p, const bool *done, const int *cancel_fd);

/* ---- login.c ------------------------------------------------------------- */

/*
 * Drops the auth token that a server has rejected; n_tokens is the value that
 * p->n_tokens had when the request was sent. Returns false if another login
 * would be useless: see retry_may_replace().
 */
bool login_again(struct pawl *p, unsigned n_tokens, unsigned *rejections);

/* ---- liveness.c ---------------------------------------------------------- */

void liveness_init(struct liveness *s, struct pawl *p, size_t endpoint);
/*
 * Fails over from the endpoint: aborts all attempts there, and makes it the
 * last one to be tried. A callback of rpc.h must not call this function or the
 * next.
 */
void liveness_fail_over(struct liveness *s);
/* Cancels the health check if no attempt waits any more. */
void liveness_cancel_unneeded_health_check(struct liveness *s);
/* The on_state() of the endpoint's channels. */
void liveness_on_state(void *liveness, bool is_up, const char *reason);

/* ---- identity.c ---------------------------------------------------------- */

void identity_stop_queries(struct pawl *p);

#endif
