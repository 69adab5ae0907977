/*
 * internal.h - what the files of libpawl share; not installed. pawlctl uses it
 * in ctl/request.c and ctl/download.c.
 *
 *     pawl.c       the handle: options, endpoints, channels, error text
 *     endpoints.c  the list of addresses, from text
 *     retry.c      the retry policy: status, repetition and delay (pure)
 *     breaker.c    which endpoint to try next (pure)
 *     failures.c   the last failure of each endpoint, for the error text (pure)
 *     call.c       the loop of a call: steps, failover, deadline, outcome
 *     attempt.c    one RPC at one endpoint
 *     login.c      the step that gets the token of the handle's user
 *     session.c    the step that gets a session, for exactly-once writes
 *     identity.c   the cluster that the endpoints belong to
 *     monotonic.c  the highest revision that the handle has received
 *     result.c     the memory of results
 *     kv.c txn.c lease.c lock.c election.c   the requests
 *     history.c    changes of a key, times, diff, revert and compaction
 *     refresh.c    new endpoints from the member list
 *     keepalive.c  keeps a lease alive from a thread
 *     waiter.c     waits for a lock in a thread
 *     watch.c      receives events in a thread
 *
 * A handle, and all that these functions do with it, belongs to one thread.
 */
#ifndef PAWL_CLIENT_INTERNAL_H
#define PAWL_CLIENT_INTERNAL_H

#include <pthread.h>

#include "client/pawl.h"
#include "etcd/rpc.pb-c.h"
#include "proto/rpc/rpc.h"
#include "proto/tls/tls.h"

/* ---- endpoints.c --------------------------------------------------------- */

struct endpoints {
    char **addresses; /* as pawl_endpoint() returns them */
    size_t n;
};

/* Parses "host:port,http://host,https://host,...". tls: is it used for those
 * without a scheme? False: *out is empty, and error, of PAWL_ERROR_BYTES, gets
 * the reason. */
bool endpoints_parse(const char *list, bool tls, struct endpoints *out,
                     char *error);
/* "host:port" */
const char *endpoint_address(const char *endpoint);
void endpoints_release(struct endpoints *e);

/* ---- retry.c ------------------------------------------------------------- */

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

/* The errors that the library acts on. retry.c has their texts. */
enum cause {
    CAUSE_NONE,
    CAUSE_BUSY,        /* not applied; it may succeed elsewhere, or later */
    CAUSE_UNHEALTHY,   /* not applied; a retry is useless */
    CAUSE_TOO_LATE,    /* the request may have been applied before this error */
    CAUSE_TOKEN,       /* the token is invalid or missing */
    CAUSE_NO_AUTH,     /* a login is needless */
    CAUSE_PERMISSION,  /* the user lacks it */
    CAUSE_SESSION,     /* the session cannot be used any more */
    CAUSE_NO_METADATA, /* neither a fence nor a sequence has arrived */
    CAUSE_OTHER_CLUSTER,
    CAUSE_NO_LEASE,
    CAUSE_COMPACTED,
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
/* The cause of an error of which only the text is left. */
enum cause retry_cause(const char *text);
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

/* ---- pawl.c -------------------------------------------------------------- */

/* For session.c. */
struct session {
    int64_t lease;           /* 0: the handle has no session */
    char *text;              /* the value of pawl-session */
    uint64_t ttl_ms;         /* of the lease */
    uint64_t valid_until_ms; /* of clock_boot_ms(): it does not expire before */
    uint64_t requested_ms;   /* likewise: its last Open or renewal was sent */
    bool is_opening;         /* that was an Open */
    uint64_t sequence;       /* the last one that was used */
    bool is_unsupported;     /* the endpoints are not all pawld */
};

struct pawl {
    struct event_base *base;
    struct rpc_loop *loop;
    struct endpoints endpoints;
    struct tls_config tls_config;  /* its strings are owned */
    struct tls *tls;               /* NULL: no endpoint uses it */
    struct rpc_channel **channels; /* one an endpoint; NULL until needed */
    struct breaker *breakers;      /* one an endpoint */
    size_t current;                /* endpoint of the last attempt */
    uint32_t connect_timeout_ms;
    uint32_t call_timeout_ms;
    bool interrupted;      /* all calls fail at once: pawl_keepalive_stop() */
    char *user, *password; /* NULL: none */
    char *token; /* of the user; "": authentication is off; NULL: log in */
    uint64_t login_ms; /* of clock_boot_ms(): the last login was sent */
    char *error;       /* pawl_error() */
    struct session session;
    struct newest *newest; /* shared with its clones */
    bool endpoints_agree;  /* pawl_compare_endpoints() has succeeded */
    char cluster_id[17];   /* in hex; "": unknown, or there is one endpoint */
};

/* Stores the text for pawl_error() and returns status. */
enum pawl_status pawl_fail(struct pawl *p, enum pawl_status status,
                           const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* A deadline that no option sets. ms is right for the default connect timeout,
 * and grows in proportion with a longer one. */
uint64_t pawl_scaled_ms(const struct pawl *p, uint64_t ms);
/* The channel to an endpoint; the handle owns it. */
struct rpc_channel *pawl_channel(struct pawl *p, size_t endpoint);
/* Closes the connection to that endpoint; the next call opens another. Not to
 * be called from a callback of rpc.h. */
void pawl_reconnect(struct pawl *p, size_t endpoint);
/* Close all connections, and use these endpoints, which are given. They need no
 * other TLS than the present ones. */
void pawl_set_endpoints(struct pawl *p, struct endpoints endpoints);
/* A new handle with the same endpoints and timeouts, for another thread. */
struct pawl *pawl_clone(const struct pawl *p);
/*
 * Run the event loop until a callback sets *done, for at most ms or
 * NO_DEADLINE. It also ends if p is interrupted, or cancel_fd (0: none) is
 * readable. True: it has ended only because the time has passed.
 */
bool pawl_run_events(struct pawl *p, const bool *done, uint64_t ms,
                     int cancel_fd);
/* Start a thread that blocks all signals: they belong to the program. */
void pawl_start_thread(pthread_t *thread, void *(*run)(void *), void *context);

/* Copies an option struct of the caller. If from is NULL, all is zero. */
void options_copy(void *to, size_t size, const void *from);

/* ---- call.c -------------------------------------------------------------- */

#define NO_DEADLINE UINT64_MAX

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

/* ---- attempt.c ----------------------------------------------------------- */

struct attempt {
    struct pawl *p;
    const struct request *request;
    size_t endpoint;
    struct rpc_metadata metadata[8];
    size_t n_metadata;
    uint64_t timeout_ms, idle_timeout_ms; /* 0: none */
    int cancel_fd;
    /* How it has ended: */
    bool has_ended, has_response;
    bool is_cancelled; /* by cancel_fd, an interrupt, or take() */
    struct outcome outcome;
    char *text;   /* the memory of outcome.text; the caller frees it */
    void *result; /* from convert(); the caller frees it */
};

/* Send the request, and run the event loop until the attempt has ended. */
void attempt_run(struct attempt *a);
/* Wait between two attempts. False: the wait was cancelled. */
bool attempt_pause(struct pawl *p, uint64_t ms, int cancel_fd);

/* ---- login.c ------------------------------------------------------------- */

/* The message of a step that comes before the request of a call. */
union step_message {
    Etcdserverpb__AuthenticateRequest login;
    Etcdserverpb__LeaseGrantRequest open;
    Etcdserverpb__LeaseKeepAliveRequest renew;
};

/* Does the handle need a token? Then *r gets the request, which stores it. */
bool login_step(struct pawl *p, union step_message *m, struct request *r);
/* A server has decided on that request. False: it has refused the login. */
bool login_step_done(struct pawl *p, const struct retry_decision *v);
/* A server has refused the token: forget it. False: another login is useless,
 * see retry_may_replace(). */
bool login_again(struct pawl *p, unsigned *refusals);
/* The token as metadata of a request. Returns how many: 0 or 1. */
size_t login_metadata(const struct pawl *p, struct rpc_metadata *md);

/* ---- session.c ----------------------------------------------------------- */

/* Must the session be opened or renewed for a write? Then *r gets the request,
 * which stores its result. */
bool session_step(struct pawl *p, union step_message *m, struct request *r);
/* A server has decided on that request. False: another step is needed. */
bool session_step_done(struct pawl *p, enum pawl_status status);
uint64_t session_next_sequence(struct pawl *p);
void session_forget(struct session *s);
/* session_close() if the call timeout was raised beyond its TTL. */
void session_close_if_short(struct pawl *p);
/* Revoke the lease of the session, if a server responds at once. */
void session_close(struct pawl *p);

/* ---- identity.c ---------------------------------------------------------- */

/* pawl_compare_endpoints(), unless it has succeeded before. */
enum pawl_status identity_check(struct pawl *p);
/* If the cluster is still unknown, it is this one. */
void identity_set(struct pawl *p, uint64_t cluster_id);
/* The same with the id of a response, if the handle has several endpoints. */
void identity_learn(struct pawl *p, const ProtobufCMessage *response);
/* The cluster id as metadata of a request. Returns how many: 0 or 1. */
size_t identity_metadata(const struct pawl *p, struct rpc_metadata *md);

/* ---- monotonic.c --------------------------------------------------------- */

/* The highest revision that a handle or one of its clones has received, in the
 * first cluster that has responded. Thread-safe; the last release frees it. */
struct newest *newest_new(void);
struct newest *newest_share(struct newest *n);
void newest_release(struct newest *n);
void newest_note(struct newest *n, struct pawl_header header);
/* Returns the first cluster id that was noted, or 0. To note 0 has no effect.
 */
uint64_t newest_note_cluster(struct newest *n, uint64_t cluster_id);

/* The metadata of a read, and the text that they point to. */
struct monotonic_metadata {
    struct rpc_metadata items[2];
    char revision[24], cluster_id[17];
};
/* If the options ask for a minimum revision, r gets metadata that are in m. */
void monotonic_prepare(const struct pawl *p, const struct pawl_get_options *o,
                       struct monotonic_metadata *m, struct request *r);

/* ---- kv.c, for txn.c and watch.c ---------------------------------------- */

/* A key, and the end of its range if it is one, as the wire has them. */
struct range {
    struct pawl_bytes key, end;
    unsigned char *own; /* where end points to, if it was computed: to free */
};

/* False: more than one of end, prefix and from_key is given. */
bool range_init(struct range *r, struct pawl_bytes key, struct pawl_bytes end,
                bool prefix, bool from_key);
#define RANGE_ERROR "only one of end, prefix and from_key can be given"

/* Requests; bytes are borrowed. */
Etcdserverpb__RangeRequest get_message(const struct range *range,
                                       const struct pawl_get_options *o);
Etcdserverpb__PutRequest put_message(struct pawl_bytes key,
                                     struct pawl_bytes value,
                                     const struct pawl_put_options *o);
Etcdserverpb__DeleteRangeRequest
delete_message(const struct range *range, const struct pawl_delete_options *o);
/* Responses; the memory is that of result. */
void get_fill(void *result, struct pawl_get_result *to,
              const Etcdserverpb__RangeResponse *from);
void put_fill(void *result, struct pawl_put_result *to,
              const Etcdserverpb__PutResponse *from);
void delete_fill(void *result, struct pawl_delete_result *to,
                 const Etcdserverpb__DeleteRangeResponse *from);
/* call_run_into(), guarded if fence is not NULL, and with a sequence unless it
 * is idempotent. */
enum pawl_status write_run(struct pawl *p, struct request *r,
                           const struct pawl_fence *fence,
                           const char *guarded_path, void *result);

/* ---- txn.c --------------------------------------------------------------- */

/* Add a comparison: no key of the range has a mod_revision above this one. */
void txn_if_not_put_after(struct pawl_txn *t, const struct range *range,
                          int64_t revision);

/* ---- lock.c -------------------------------------------------------------- */

/* pawl_lock_acquire(); value: NULL, or that of a campaign. */
enum pawl_status lock_acquire(struct pawl *p, struct pawl_bytes name,
                              const struct pawl_bytes *value,
                              const struct pawl_lock_options *options,
                              struct pawl_lock_result **result);
/* "broken by USER: REASON" if kv is what a break wrote; else "". Borrowed. */
const char *lock_break_reason(const struct pawl_kv *kv);
/* pawl_lock_hold(); value as above. */
enum pawl_status lock_hold(struct pawl *p, struct pawl_bytes name,
                           const struct pawl_bytes *value,
                           const struct pawl_lock_options *options,
                           struct pawl_hold **hold);

/* ---- result.c ------------------------------------------------------------ */

/* A zeroed result struct with an arena of its own; pawl_free() frees both. */
void *result_new(size_t size);
/* Zeroed memory from the arena of that result. */
void *result_alloc(void *result, size_t n, size_t size);
/* Copies into the arena of that result. */
struct pawl_bytes result_bytes(void *result, ProtobufCBinaryData from);
const char *result_text(void *result, const char *s); /* NULL becomes "" */
/* Stores result in *(void **)to, or frees it if to is NULL. */
void result_give(void *result, void *to);

/* Zero if the response has none. */
struct pawl_header header_of(const ProtobufCMessage *response);
/* result_new() for a struct whose first field is a header: that of the
 * response.
 */
void *result_for(const void *response, size_t size);
/* For a result that is only a header. */
void *header_convert(const void *response);
/* For a result that is a copy of the response. Its header is never NULL. */
void *message_convert(const void *response);
struct pawl_kv kv_from(void *result, const Mvccpb__KeyValue *from);
const struct pawl_kv *kvs_from(void *result, Mvccpb__KeyValue *const *from,
                               size_t n);

/* The same bytes as the type of a message field; nothing is copied. */
ProtobufCBinaryData bytes_to(struct pawl_bytes b);
struct slice slice_from(struct pawl_bytes b);

#endif
