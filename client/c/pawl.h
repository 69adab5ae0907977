/*
 * pawl.h - the C client of pawl, and of any server of the etcd v3 API.
 *
 *     char error[PAWL_ERROR_BYTES];
 *     struct pawl_options options = {.endpoints = "10.0.0.1:2379,10.0.0.2"};
 *     struct pawl *p = pawl_open(&options, error);
 *     struct pawl_get_result *got;
 *
 *     if (pawl_get(p, pawl_text("colour"), NULL, &got) != PAWL_OK) {
 *         fprintf(stderr, "%s\n", pawl_error(p));
 *     }
 *     ...
 *     pawl_free(got);
 *     pawl_close(p);
 *
 * The library is for applications: keys, watches, leases, locks, elections and
 * history. Users, members, guarded prefixes and backups are managed with
 * pawlctl.
 *
 * Threads: a struct pawl belongs to one thread at a time and has its own
 * connections and event loop; different handles share nothing. After fork(),
 * the child must neither use nor close a handle of its parent.
 *
 * All keepalives, watches, holds and registrations of a handle share one thread
 * and its connections. The first of them starts that thread, or fails with
 * PAWL_LIMIT_EXCEEDED if the process has no thread or descriptor left.
 *
 * Descriptors: a function whose name ends with _fd creates its descriptor at
 * the first call, and returns -1 if the process has none left. The library
 * closes it.
 *
 * A call blocks until the server responds, or until call_timeout_ms have
 * passed, unless its description gives another limit. Signals do not interrupt
 * a call.
 *
 * Retries: calls are retried at other endpoints until the timeout, with a new
 * login if an auth token has expired. A write of keys takes effect once,
 * however often it is retried. To ensure that, the handle's first write opens a
 * session, which is a lease. The lease is revoked when the handle is closed,
 * and expires when the handle has been idle for twice call_timeout_ms plus 10
 * s.
 *
 * A failed call has changed nothing, and will change nothing later, unless its
 * status is PAWL_MAYBE_APPLIED, PAWL_RESULT_LOST or PAWL_COMPARISON_FAILED. The
 * status is PAWL_MAYBE_APPLIED if an attempt had no response, and no later
 * attempt has shown whether it was applied.
 *
 * With etcd, through a proxy that drops metadata, and in a cluster that grants
 * no more leases, a write is retried only if it certainly was not applied.
 * Otherwise it returns PAWL_MAYBE_APPLIED immediately. pawl_lock_release() and
 * pawl_lease_revoke() are idempotent too, but return PAWL_MAYBE_APPLIED if
 * there was no response in time; it is always safe to retry them.
 *
 * Option structs: NULL means all defaults, and zero is the default of every
 * field. So an initializer names only the fields that it needs. The field
 * reserved must be zero: later versions of the library keep new options there.
 *
 * Results: a call returns one result struct through its last argument. The
 * caller owns it: pawl_free() frees it with all that it points to. The argument
 * may be NULL if the result is not needed. On failure the result is NULL.
 *
 * The bytes in a result are followed by a zero byte, which their size does not
 * count. So text can be used as a C string.
 *
 * Running out of memory aborts the program. Running out of descriptors only
 * fails a call, with one exception. pawl_open() and the start of the handle's
 * thread check that six descriptors are free. If other threads take them at
 * that moment, libevent terminates the process.
 */
#ifndef PAWL_H
#define PAWL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#ifdef __cplusplus
extern "C" {
#endif

#if defined(__GNUC__)
#define PAWL_API __attribute__((visibility("default")))
#else
#define PAWL_API
#endif

/* Only pawl's own build warns of a status that is discarded. */
#ifdef PAWL_OWN_BUILD
#define PAWL_NODISCARD [[nodiscard]]
#else
#define PAWL_NODISCARD
#endif

/* ---- status -------------------------------------------------------------- */

enum PAWL_NODISCARD pawl_status {
    PAWL_OK = 0,
    PAWL_INVALID = 1,      /* the request or an option is wrong */
    PAWL_NOT_FOUND = 2,    /* no such lease; ignore_value or
                              ignore_lease: no such key */
    PAWL_EXISTS = 3,       /* a lease with that id exists already */
    PAWL_NOT_ACQUIRED = 4, /* another holder had the lock until the timeout */
    /* The lease expired or was revoked; its keys and locks are gone. */
    PAWL_LOST = 5,
    PAWL_FENCED = 6,         /* fenced write rejected: the lock is not held */
    PAWL_REJECTED = 7,       /* the server's state does not allow it */
    PAWL_OUT_OF_RANGE = 8,   /* a compacted or future revision; TTL too large */
    PAWL_LIMIT_EXCEEDED = 9, /* too large, too many, no space */
    PAWL_DENIED = 10,        /* authentication or permission */
    PAWL_UNSUPPORTED = 11, /* not supported by the server or by this libpawl */
    PAWL_UNAVAILABLE = 12, /* no server could serve it; nothing was changed */
    PAWL_TIMEOUT = 13,     /* no response in time; nothing was changed */
    PAWL_MAYBE_APPLIED = 14, /* a write without a response: it may have been
                                applied, or may still be */
    PAWL_INTERNAL = 15,      /* the server or the connection violated the
                                protocol */
    /* The write was applied, but its response was lost, and the key-value pairs
     * of that response have been compacted. */
    PAWL_RESULT_LOST = 16,
    /* As PAWL_RESULT_LOST, for a transaction whose comparison failed: its else
     * branch was executed. */
    PAWL_COMPARISON_FAILED = 17,
    /*
     * The server is in another cluster, as after a disaster recovery: open a
     * new handle.
     */
    PAWL_CLUSTER_ID_MISMATCH = 18,
};

/*
 * Returns a short description such as "not found", even for an unknown status.
 */
PAWL_API const char *pawl_status_text(enum pawl_status status);

/* The library's own version, such as "1.0.0". */
PAWL_API const char *pawl_version(void);

/* ---- bytes --------------------------------------------------------------- */

/* As an argument, the bytes are borrowed for the call. data may be NULL if size
 * is 0. */
struct pawl_bytes {
    const void *data;
    size_t size;
};

static inline struct pawl_bytes pawl_bytes_of(const void *data, size_t size)
{
    struct pawl_bytes b;

    b.data = data;
    b.size = size;
    return b;
}

static inline struct pawl_bytes pawl_text(const char *s)
{
    return pawl_bytes_of(s, strlen(s));
}

/* Free a result of any call. NULL is fine. */
PAWL_API void pawl_free(void *result);

/* ---- the handle ---------------------------------------------------------- */

struct pawl;

#define PAWL_ERROR_BYTES 256

struct pawl_options {
    /*
     * "host:port,host:port"; each may begin with http:// or https://, a missing
     * port is 2379. A Unix socket is unix:///absolute/path or unix://relative,
     * with TLS unixs://. NULL: 127.0.0.1:2379. Copied.
     */
    const char *endpoints;
    /* The time limit for opening one connection, which takes three round trips;
     * 0: 2,000. A larger value also lengthens the library's own deadlines, such
     * as that of a ping, in proportion. */
    uint32_t connect_timeout_ms;
    /* The limit for a call with all its retries; 0: 5,000. */
    uint32_t call_timeout_ms;
    /*
     * Try the first endpoint first. By default the handle begins at a random
     * endpoint, so that clients spread over the servers.
     */
    bool endpoints_in_order;
    /*
     * The TLS files are in PEM format, and are read again when they change;
     * their names are copied. If they cannot be used then, the last good ones
     * stay in use. TLS is used for endpoints with https:// or unixs://. It is
     * used for endpoints without a scheme if one of the next five fields is
     * set.
     */
    const char *ca_file; /* CAs that sign certificates of servers; NULL: those
                            of the system */
    /* This client's certificate and key; NULL: none. */
    const char *cert_file, *key_file;
    bool tls;             /* use TLS for endpoints without a scheme */
    bool tls_skip_verify; /* accept any server certificate; this is insecure */
    /*
     * The user for servers with authentication, or NULL. Both strings are
     * copied. The library logs in automatically. While authentication is off,
     * both are ignored.
     */
    const char *user, *password;
    /*
     * DNS discovery, as an alternative to endpoints: a domain with the SRV
     * records _etcd-client-ssl._tcp or _etcd-client._tcp. If TLS options are
     * set, only the first kind is used. pawl_open() waits for DNS. Without
     * ca_file, servers with TLS must be in that domain. If discovery_srv_name
     * is not NULL, the records are _etcd-client[-ssl]-NAME._tcp.
     */
    const char *discovery_srv, *discovery_srv_name;
    uint64_t reserved[32];
};

/*
 * Open a handle; its first call connects. Returns NULL if the options are
 * invalid or the process has run out of descriptors, and writes the reason to
 * error, which is a buffer of PAWL_ERROR_BYTES or NULL. If the program uses
 * OpenSSL itself, see "Sharing the process" in libpawl(3).
 */
PAWL_API struct pawl *pawl_open(const struct pawl_options *options,
                                char *error);
/*
 * Close the handle; NULL is fine. If the handle has written, this revokes its
 * lease, and waits up to 0.5 s for the response.
 *
 * Holds, waiters, keepalives, watches and registrations keep running, because
 * another thread may still rely on them: a lock stays held and renewed. Release
 * or stop them first, or later through any other handle.
 */
PAWL_API void pawl_close(struct pawl *p);

/* Returns one line with the reason why the last call failed, or "" if it
 * succeeded. The text is valid until the next call. */
PAWL_API const char *pawl_error(const struct pawl *p);

/* Set the timeout of the following calls. 0 is the default of 5,000. */
PAWL_API void pawl_set_call_timeout(struct pawl *p, uint32_t ms);

/* The parsed endpoints: each is "host:port", "https://host:port" with TLS, or
 * the URL of a Unix socket. pawl_endpoint() returns NULL if index is too
 * large. */
PAWL_API size_t pawl_endpoint_count(const struct pawl *p);
PAWL_API const char *pawl_endpoint(const struct pawl *p, size_t index);

/*
 * Check that all endpoints belong to one cluster, and return
 * PAWL_CLUSTER_ID_MISMATCH if they do not. A handle with several endpoints does
 * this automatically before its first call. The check waits for an eighth of
 * connect_timeout_ms, or of call_timeout_ms if that is less. Endpoints that do
 * not respond are skipped.
 *
 * Every handle is bound to the first cluster that responds to it: a server of
 * another cluster rejects its calls with PAWL_CLUSTER_ID_MISMATCH. A cluster
 * that was restored from a backup counts as another cluster, and needs a new
 * handle.
 */
PAWL_API enum pawl_status pawl_compare_endpoints(struct pawl *p);

/*
 * A listener is a callback that is called with each change of a boolean state.
 * It is also called initially if the state is false. The listeners of a handle
 * run one at a time, on a separate thread. They must not call a function that
 * takes the handle.
 */
typedef void pawl_listener(void *context, bool state);

/*
 * Set the connection listener; NULL removes it. It is called with false when no
 * server has served the handle for call_timeout_ms, or when another cluster has
 * responded, and with true at the next response of its own cluster. An idle
 * handle detects nothing. Returns PAWL_LIMIT_EXCEEDED if the process cannot
 * create the thread.
 */
PAWL_API enum pawl_status
pawl_on_connection(struct pawl *p, pawl_listener *listener, void *context);

/* ---- parts of results ---------------------------------------------------- */

struct pawl_header {
    uint64_t cluster_id;
    uint64_t member_id; /* the server that responded */
    int64_t revision;   /* the revision of the store */
    uint64_t raft_term;
};

struct pawl_kv {
    struct pawl_bytes key;
    struct pawl_bytes value;
    int64_t create_revision;
    int64_t mod_revision;
    int64_t version;
    int64_t lease; /* 0: none */
};

/* ---- keys ---------------------------------------------------------------- */

enum pawl_sort_by {
    PAWL_SORT_BY_KEY = 0,
    PAWL_SORT_BY_VERSION = 1,
    PAWL_SORT_BY_CREATE = 2,
    PAWL_SORT_BY_MOD = 3,
    PAWL_SORT_BY_VALUE = 4,
};

enum pawl_order {
    PAWL_ORDER_DEFAULT = 0, /* ascending */
    PAWL_ORDER_ASCEND = 1,
    PAWL_ORDER_DESCEND = 2,
};

/*
 * At most one of end, prefix and from_key may be set. Without any of them, the
 * range is the key itself. An empty key with prefix or from_key means all keys.
 */
struct pawl_get_options {
    struct pawl_bytes end; /* the range [key, end) */
    bool prefix;           /* all keys that begin with key */
    bool from_key;         /* all keys >= key */
    bool serializable;     /* a serializable read: the server responds from its
                              own state. Faster and works without a quorum, but
                              may be stale. By default reads are linearizable */
    bool keys_only;
    bool count_only;
    int64_t limit;    /* the maximum number of keys; 0: no limit */
    int64_t revision; /* read the keys at that revision; 0: the newest */
    enum pawl_order order;
    enum pawl_sort_by sort_by;
    /* Only keys whose revisions are within these inclusive bounds are returned;
     * 0: no bound. The count of the result ignores the bounds. */
    int64_t min_mod_revision, max_mod_revision;
    int64_t min_create_revision, max_create_revision;
    /*
     * These two fields ask for a read that is between linearizable and
     * serializable. Any member responds without asking the leader, as soon as
     * it has applied a minimum revision. With monotonic, the minimum is the
     * highest revision that the handle and its watches have received. So the
     * program reads its own writes, and never sees an older state than before;
     * the latest writes of other clients may be missing. min_revision can raise
     * the minimum, for example to a revision that another program has sent. A
     * write of the program itself may be missing if it has returned no
     * revision: after PAWL_RESULT_LOST, or a pawl_lease_revoke() whose first
     * response was lost.
     *
     * The read fails with PAWL_CLUSTER_ID_MISMATCH if the cluster was restored
     * from a backup meanwhile: open a new handle. Transactions and etcd servers
     * ignore both fields.
     */
    bool monotonic;
    int64_t min_revision;
    uint64_t reserved[8];
};

struct pawl_get_result {
    struct pawl_header header;
    const struct pawl_kv *kvs; /* n_kvs of them */
    size_t n_kvs;
    int64_t count; /* keys in the range, whatever the limit */
    bool more;     /* there are more keys than limit */
};

/* Read a key or a range. If it has no keys, the status is PAWL_OK and n_kvs is
 * 0. */
PAWL_API enum pawl_status pawl_get(struct pawl *p, struct pawl_bytes key,
                                   const struct pawl_get_options *options,
                                   struct pawl_get_result **result);

/*
 * Read a range of any size, in key order and at one revision. on_piece() gets
 * the range in pieces, each borrowed for that call; only the last piece has
 * header, count and more. on_piece() must not use p. If it returns false, the
 * read ends with PAWL_OK.
 *
 * There is no timeout; a lost connection is detected. Each endpoint is tried,
 * and then again for call_timeout_ms. After the first piece no other endpoint
 * is tried, so a later failure leaves the range incomplete.
 *
 * PAWL_UNSUPPORTED  another sort order, revision bounds, or etcd before 3.7
 */
PAWL_API enum pawl_status pawl_get_stream(
    struct pawl *p, struct pawl_bytes key,
    const struct pawl_get_options *options,
    bool (*on_piece)(void *context, const struct pawl_get_result *piece),
    void *context);

/*
 * A fence makes a write a fenced write: the server rejects it with PAWL_FENCED
 * unless the lock key and fencing token, from pawl_lock_hold(), still hold the
 * lock when the write is applied. With an etcd server nothing is written, and
 * the status is PAWL_UNSUPPORTED. Under a guarded prefix ('pawlctl guard add'),
 * a write without a fence gets PAWL_FENCED too.
 */
struct pawl_fence {
    struct pawl_bytes key;
    int64_t token;
};

struct pawl_put_options {
    int64_t lease;     /* the key is deleted with this lease; 0: none */
    bool prev_kv;      /* return the previous key-value pair */
    bool ignore_value; /* keep the key's value; the argument must be empty */
    bool ignore_lease; /* keep the key's lease */
    const struct pawl_fence *fence; /* NULL: not fenced */
    uint64_t reserved[8];
};

struct pawl_put_result {
    struct pawl_header header;
    const struct pawl_kv *prev_kv; /* NULL: not requested, or no such key */
};

/*
 * Stores value under key, and creates the key if it does not exist. Without
 * lease or ignore_lease, the key is detached from its previous lease. Key and
 * value are borrowed for the call.
 *
 * PAWL_INVALID    the key is empty
 * PAWL_NOT_FOUND  the lease does not exist; or the key does not, and
 *                 ignore_value or ignore_lease is set
 * PAWL_FENCED     see struct pawl_fence
 * PAWL_LIMIT_EXCEEDED
 *                 the request is too large, or the cluster has no space left
 */
PAWL_API enum pawl_status pawl_put(struct pawl *p, struct pawl_bytes key,
                                   struct pawl_bytes value,
                                   const struct pawl_put_options *options,
                                   struct pawl_put_result **result);

/*
 * Like pawl_put(), but the key is deleted after ttl_s seconds, even if this
 * process still runs. It is attached to a new lease, which nothing renews. A
 * later put replaces or removes the expiry, unless it has ignore_lease. The
 * server revokes the lease once it has no key, so do not use it for others. The
 * grant and the put are two calls, each with its own timeout.
 *
 * PAWL_INVALID    ttl_s is not positive, or lease or ignore_lease is set
 */
PAWL_API enum pawl_status
pawl_put_with_ttl(struct pawl *p, struct pawl_bytes key,
                  struct pawl_bytes value, int64_t ttl_s,
                  const struct pawl_put_options *options,
                  struct pawl_put_result **result);

struct pawl_delete_options {
    struct pawl_bytes end; /* as in pawl_get_options */
    bool prefix;
    bool from_key;
    bool prev_kv;                   /* return the deleted pairs */
    const struct pawl_fence *fence; /* NULL: not fenced */
    /* Allow an empty key with prefix or from_key, which deletes all keys. */
    bool all_keys;
    uint64_t reserved[7];
};

struct pawl_delete_result {
    struct pawl_header header;
    int64_t deleted;                /* the number of keys */
    const struct pawl_kv *prev_kvs; /* n_prev_kvs of them */
    size_t n_prev_kvs;
};

/*
 * Deletes the key, or all keys of the range that the options name, in one
 * revision. A missing key is not an error: deleted is 0 then, and the revision
 * does not change. The key is borrowed for the call.
 *
 * PAWL_INVALID  more than one of end, prefix and from_key is set; or the key is
 *               empty, and all_keys is not set
 * PAWL_FENCED   see struct pawl_fence
 */
PAWL_API enum pawl_status pawl_delete(struct pawl *p, struct pawl_bytes key,
                                      const struct pawl_delete_options *options,
                                      struct pawl_delete_result **result);

/* ---- transactions -------------------------------------------------------- */

/*
 * A transaction executes several reads and writes atomically, if its
 * comparisons hold:
 *
 *     struct pawl_txn *t = pawl_txn_new();
 *     struct pawl_txn_result *r;
 *
 *     pawl_txn_if(t, PAWL_KEY_MOD_REVISION, key, PAWL_EQUAL, seen);
 *     pawl_txn_put(t, key, value, NULL);
 *     pawl_txn_else(t);
 *     pawl_txn_get(t, key, NULL);
 *     if (pawl_txn_commit(p, t, NULL, &r) == PAWL_OK && !r->succeeded) {
 *         ... r->responses[0].get has the other client's value
 *     }
 *     pawl_free(r);
 *     pawl_txn_free(t);
 *
 * A mistake in building a transaction is reported by pawl_txn_commit(). All
 * arguments are copied.
 */
struct pawl_txn;

PAWL_API struct pawl_txn *pawl_txn_new(void);
PAWL_API void pawl_txn_free(struct pawl_txn *t); /* NULL is fine */

enum pawl_target {
    PAWL_KEY_VERSION = 0,
    PAWL_KEY_CREATE_REVISION = 1,
    PAWL_KEY_MOD_REVISION = 2,
    PAWL_KEY_LEASE = 4,
};

enum pawl_comparison {
    PAWL_EQUAL = 0,
    PAWL_GREATER = 1, /* the stored value is greater than the argument */
    PAWL_LESS = 2,
    PAWL_NOT_EQUAL = 3,
};

/*
 * Add a comparison. All of them must hold for the transaction to succeed. A key
 * that does not exist has 0 as its version, revisions and lease. Every
 * comparison of its value fails.
 */
PAWL_API void pawl_txn_if(struct pawl_txn *t, enum pawl_target target,
                          struct pawl_bytes key, enum pawl_comparison is,
                          int64_t number);
PAWL_API void pawl_txn_if_value(struct pawl_txn *t, struct pawl_bytes key,
                                enum pawl_comparison is,
                                struct pawl_bytes value);

/*
 * Add an operation. It is executed if the comparisons hold. Operations that are
 * added after pawl_txn_else() are executed if they do not hold. Each operation
 * sees the writes of the earlier ones. A transaction may write a key only once.
 * options->fence must be NULL, or the commit fails with PAWL_INVALID: a fence
 * is an argument of pawl_txn_commit().
 */
PAWL_API void pawl_txn_get(struct pawl_txn *t, struct pawl_bytes key,
                           const struct pawl_get_options *options);
PAWL_API void pawl_txn_put(struct pawl_txn *t, struct pawl_bytes key,
                           struct pawl_bytes value,
                           const struct pawl_put_options *options);
PAWL_API void pawl_txn_delete(struct pawl_txn *t, struct pawl_bytes key,
                              const struct pawl_delete_options *options);
/* The comparisons of nested see the store as it was before the outermost
 * transaction. */
PAWL_API void pawl_txn_nest(struct pawl_txn *t, const struct pawl_txn *nested);
PAWL_API void pawl_txn_else(struct pawl_txn *t);

/* The response to one operation. The field for its kind is set, and the other
 * fields are NULL. */
struct pawl_txn_response {
    /* A part of the result; do not free it. */
    const struct pawl_get_result *get;
    const struct pawl_put_result *put;
    const struct pawl_delete_result *deleted;
    const struct pawl_txn_result *nested;
};

struct pawl_txn_result {
    struct pawl_header header;
    bool succeeded; /* the comparisons held */
    /* One for each operation that was executed, in order. */
    const struct pawl_txn_response *responses;
    size_t n_responses;
};

/*
 * Execute the transaction; it can be executed again later. If fence is not
 * NULL, the whole transaction is fenced, even if it only reads. A transaction
 * that only reads is retried like a read, and any other like a write.
 */
PAWL_API enum pawl_status pawl_txn_commit(struct pawl *p,
                                          const struct pawl_txn *t,
                                          const struct pawl_fence *fence,
                                          struct pawl_txn_result **result);

/* ---- the history of keys ------------------------------------------------- */

/*
 * Revisions can be read until they are compacted; then these calls return
 * PAWL_OUT_OF_RANGE. A time is in seconds since 1970, by the clock of the
 * member that was the leader. An etcd server does not record times, so these
 * calls return PAWL_UNSUPPORTED.
 */
struct pawl_change {
    int64_t revision;
    int64_t time_s;
    /* Who made the change; "": no user, as for the expiry of a lease. */
    const char *user;
    const struct pawl_kv *kv; /* the new pair; NULL: the key was deleted */
    /* "broken by USER: REASON" if pawl_lock_break() has deleted the key, and ""
     * otherwise. */
    const char *reason;
};

struct pawl_history_options {
    int64_t before; /* only changes below this revision; 0: all */
    int64_t limit;  /* the maximum number of changes; at most 100 */
    uint64_t reserved[8];
};

struct pawl_history_result {
    struct pawl_header header;
    const struct pawl_change *changes; /* n_changes; the newest first */
    size_t n_changes;
    /*
     * There are older changes. To get them, set before to the last revision in
     * changes.
     */
    bool more;
    /* Changes before this revision may be missing; 0: no compaction. */
    int64_t compact_revision;
    /* When that revision was written, in seconds since 1970; 0: unknown. */
    int64_t compact_time_s;
};

/* List the changes of one key. */
PAWL_API enum pawl_status
pawl_history(struct pawl *p, struct pawl_bytes key,
             const struct pawl_history_options *options,
             struct pawl_history_result **result);

struct pawl_revision_result {
    struct pawl_header header;
    int64_t revision; /* for pawl_get_options */
    int64_t time_s; /* When the revision was written; 0: the store was empty. */
};

/* Find the revision that the store had at the end of the second time_s. If that
 * revision is compacted, pawl_error() names the oldest available time. */
PAWL_API enum pawl_status
pawl_revision_at(struct pawl *p, int64_t time_s,
                 struct pawl_revision_result **result);
/* The same for reading one key, or the keys that begin with it, which the user
 * must be allowed to read. Under a retained prefix ('pawlctl retention add'),
 * the time may be as old as the history of that prefix. */
PAWL_API enum pawl_status
pawl_key_revision_at(struct pawl *p, struct pawl_bytes key, int64_t time_s,
                     struct pawl_revision_result **result);

/*
 * Remove all revisions before the given one, so that they cannot be read any
 * more. With physical, the call returns once they are removed from the disk of
 * the member that responds. Returns PAWL_OUT_OF_RANGE if the revision is
 * compacted already, or does not exist yet.
 */
PAWL_API enum pawl_status pawl_compact(struct pawl *p, int64_t revision,
                                       bool physical,
                                       struct pawl_header **result);

/* ---- leases -------------------------------------------------------------- */

struct pawl_lease_result {
    struct pawl_header header;
    int64_t lease;
    int64_t ttl_s; /* as granted */
};

/*
 * Grant a lease with the id lease; if that is 0, the server chooses the id. The
 * server may grant a longer TTL than ttl_s. Returns PAWL_EXISTS if a lease with
 * that id exists.
 */
PAWL_API enum pawl_status pawl_lease_grant(struct pawl *p, int64_t ttl_s,
                                           int64_t lease,
                                           struct pawl_lease_result **result);
/*
 * Renew the lease once, so that its TTL starts again. Returns PAWL_NOT_FOUND if
 * the lease has expired or was revoked. pawl_keepalive_start() renews a lease
 * continuously.
 */
PAWL_API enum pawl_status
pawl_lease_keepalive(struct pawl *p, int64_t lease,
                     struct pawl_lease_result **result);
/*
 * Revoke the lease and delete its keys. Returns PAWL_NOT_FOUND if it has
 * already expired or been revoked.
 */
PAWL_API enum pawl_status pawl_lease_revoke(struct pawl *p, int64_t lease,
                                            struct pawl_header **result);

struct pawl_lease_info {
    struct pawl_header header;
    int64_t lease;
    int64_t ttl_s;                 /* remaining; -1: there is no such lease */
    int64_t granted_ttl_s;         /* 0: there is no such lease */
    const struct pawl_bytes *keys; /* n_keys of them */
    size_t n_keys;
};

/* Read the remaining TTL of a lease. With keys, the result also lists the keys
 * that are attached to it. */
PAWL_API enum pawl_status
pawl_lease_time_to_live(struct pawl *p, int64_t lease, bool keys,
                        struct pawl_lease_info **result);

struct pawl_lease_list_result {
    struct pawl_header header;
    const int64_t *leases; /* n_leases of them */
    size_t n_leases;
};

PAWL_API enum pawl_status
pawl_lease_list(struct pawl *p, struct pawl_lease_list_result **result);

/* ---- keeping a lease alive ----------------------------------------------- */

/*
 * A keepalive renews a lease every third of its TTL, in the background,
 * until it is stopped or the lease is lost.
 *
 * The lease is lost when the server reports that it has expired or was revoked,
 * or when the TTL has passed since the last successful renewal was sent. The
 * time is measured by a local clock that also counts while the machine sleeps.
 * So the program learns of the loss before another client can get the lock.
 * Writes that are already in flight may still arrive later: protect them with a
 * pawl_fence.
 *
 * Functions that take a keepalive may be called from any thread.
 */
struct pawl_keepalive;

/*
 * Start a keepalive. Do so right after the grant: before the first renewal the
 * lease counts as valid for only half of ttl_s. Returns NULL if the background
 * thread cannot be started (PAWL_LIMIT_EXCEEDED).
 */
PAWL_API struct pawl_keepalive *
pawl_keepalive_start(struct pawl *p, int64_t lease, int64_t ttl_s);
/* A descriptor for poll() that becomes readable when the lease is lost. */
PAWL_API int pawl_keepalive_fd(struct pawl_keepalive *k);
/* PAWL_OK while the lease is valid, PAWL_LOST afterwards. */
PAWL_API enum pawl_status pawl_keepalive_status(struct pawl_keepalive *k);
/* The time until the lease is lost, unless it is renewed. Returns 0 if it is
 * lost. */
PAWL_API uint64_t pawl_keepalive_remaining_ms(struct pawl_keepalive *k);
/* Copies to text why the lease was lost, or why the last renewal failed. The
 * text is empty if neither has happened. */
PAWL_API void pawl_keepalive_error(struct pawl_keepalive *k, char *text,
                                   size_t text_bytes);
/* Stops the renewals without revoking the lease, and frees k. k may be NULL. */
PAWL_API void pawl_keepalive_stop(struct pawl_keepalive *k);

/* ---- registrations: ephemeral keys --------------------------------------- */

/*
 * A registration keeps an ephemeral key in the store, as for service discovery,
 * until it is closed or its process has been dead for the TTL. A key that has
 * expired or was deleted is put back. A new registration takes over the key; an
 * older one then waits until the key no longer exists. The user must be allowed
 * to read and write the key.
 */
struct pawl_registration;

/* Write the key. ttl_s 0 means 10. *registration gets NULL on failure. */
PAWL_API enum pawl_status
pawl_register(struct pawl *p, struct pawl_bytes key, struct pawl_bytes value,
              int64_t ttl_s, struct pawl_registration **registration);
/* Change the value. The key is put back with this value even if the call fails.
 * Returns PAWL_REJECTED if another client has overwritten the key. */
PAWL_API enum pawl_status pawl_registration_update(struct pawl *p,
                                                   struct pawl_registration *r,
                                                   struct pawl_bytes value);
/*
 * Returns true if the key is attached to the lease of r, and that lease is
 * valid. Any thread may call this function and the next two.
 */
PAWL_API bool pawl_registration_is_registered(struct pawl_registration *r);
/*
 * Set a listener for pawl_registration_is_registered(), as pawl_on_connection()
 * does.
 */
PAWL_API enum pawl_status
pawl_registration_on_change(struct pawl_registration *r,
                            pawl_listener *listener, void *context);
/*
 * Copies to text why the key will never be put back, for example because the
 * server is in another cluster or permission is denied; the listener is then
 * called a last time, with false. Otherwise the text is empty.
 */
PAWL_API void pawl_registration_error(struct pawl_registration *r, char *text,
                                      size_t text_bytes);
/* Revoke the lease, and free r. NULL is fine. After a failure the key expires.
 */
PAWL_API enum pawl_status pawl_registration_close(struct pawl *p,
                                                  struct pawl_registration *r);

/* ---- watching keys ------------------------------------------------------- */

/*
 * A watch receives the changes of keys: each one once, in the order of their
 * revisions. If its server fails, the watch continues at another server, after
 * the last revision that it received. It reads about 4 MiB ahead of the
 * program. Each watch needs one HTTP/2 stream, and a proxy may limit their
 * number.
 *
 * The events of one revision must fit into 256 MiB, or into 128 MiB if
 * authentication is on. A large delete with prev_kv may exceed that, and then
 * the watch ends with an error.
 */
struct pawl_watch;

struct pawl_watch_options {
    struct pawl_bytes end; /* as in pawl_get_options */
    bool prefix;
    bool from_key;
    int64_t revision; /* the first revision to receive; 0: from now on */
    bool prev_kv;     /* with the pair that each change replaced */
    bool no_puts;
    bool no_deletes;
    bool progress; /* also receive the periodic progress notifications */
    /*
     * This option is for a program that keeps a local cache of the keys (list
     * and watch). Unless revision is set, the first result has all keys, as
     * puts. Their changes follow. If the next revision was compacted, the watch
     * does not end: it reads all keys again. Each read is one pawl_get(), with
     * its limits.
     */
    bool current_keys;
    uint64_t reserved[8];
};

struct pawl_event {
    bool deleted;                  /* kv has its key and mod_revision only */
    struct pawl_kv kv;             /* its mod_revision is that of this change */
    const struct pawl_kv *prev_kv; /* NULL: none, or not asked for */
};

/*
 * All changes of one or several revisions. Without events it is a progress
 * notification: all changes up to header.revision were received. A program gets
 * such notifications only if it asks for them.
 */
struct pawl_watch_result {
    struct pawl_header header;
    const struct pawl_event *events; /* n_events of them */
    size_t n_events;
    /* Set only with the option current_keys. The events are then not changes,
     * but all keys that exist at header.revision; there may be no such key. The
     * program must drop all other keys from its copy. */
    bool current_keys;
};

/* Start a watch. p is borrowed for the call; *watch gets NULL on failure. */
PAWL_API enum pawl_status
pawl_watch_start(struct pawl *p, struct pawl_bytes key,
                 const struct pawl_watch_options *options,
                 struct pawl_watch **watch);
/*
 * A descriptor for poll() that is readable while pawl_watch_next() would return
 * immediately.
 */
PAWL_API int pawl_watch_fd(struct pawl_watch *w);
/*
 * Take the next changes. The call waits up to wait_ms for them, or without a
 * limit if wait_ms is -1. Any thread may call it, but only one at a time.
 *
 * PAWL_TIMEOUT       nothing has changed in that time; call it again
 * PAWL_OUT_OF_RANGE  the next revision was compacted: read the keys, and watch
 *                    from the revision of that response + 1; current_keys does
 *                    that
 * PAWL_UNAVAILABLE   no server could serve it within call_timeout_ms at the
 *                    start; later the watch retries without a limit
 *
 * With any error except PAWL_TIMEOUT, the watch has ended.
 */
PAWL_API enum pawl_status pawl_watch_next(struct pawl_watch *w, int64_t wait_ms,
                                          struct pawl_watch_result **result);
/* Ask for a progress notification, which arrives once the watch has received
 * all changes. Several requests may get only one notification. Any thread may
 * call this. */
PAWL_API void pawl_watch_request_progress(struct pawl_watch *w);
/*
 * Returns true if the watch is up to date: it is connected to a server, and has
 * received all changes that it had missed. They may still be queued for
 * pawl_watch_next(). An unresponsive server is detected after 6 s; an etcd
 * server only if it does not respond to pings either.
 */
PAWL_API bool pawl_watch_is_current(struct pawl_watch *w);
/*
 * Returns when the watch was last known to be up to date, or was started, in
 * milliseconds since 1970. Returns 0 if it is up to date now.
 */
PAWL_API int64_t pawl_watch_stale_since(struct pawl_watch *w);
/* Copies to text why the watch has ended, or why it has no connection now.
 * Otherwise the text is empty. */
PAWL_API void pawl_watch_error(struct pawl_watch *w, char *text,
                               size_t text_bytes);
/* Cancel the watch and free w. w may be NULL. */
PAWL_API void pawl_watch_stop(struct pawl_watch *w);

/* ---- locks --------------------------------------------------------------- */

/*
 * A lock is a queue of keys NAME/<lease in hex>. The oldest key is the holder,
 * and the other keys are waiters. The holder's create_revision is the fencing
 * token; it is higher for each new holder. etcd's concurrency.Mutex with the
 * same name uses the same queue. Other keys below NAME/ never hold the lock;
 * but concurrency.Mutex waits for them.
 *
 * Shared locks and semaphores use the same queue. A key holds the lock if all
 * older keys have the same mode, and there are fewer of them than the mode
 * allows. So no waiter is overtaken. Locks are not reentrant: a holder that
 * requests the lock again may wait for itself.
 *
 * Most programs need only pawl_lock_hold() and pawl_hold_release().
 */
struct pawl_lock_options {
    int64_t ttl_s;   /* 0: 10 */
    int64_t wait_ms; /* 0 or -1: wait indefinitely */
    bool try_only;   /* do not wait at all; wait_ms must be 0 */
    /*
     * The wait is cancelled once this descriptor (a signalfd, an eventfd) is
     * readable. The call then returns PAWL_TIMEOUT, or PAWL_MAYBE_APPLIED if
     * the key may stay queued. Nothing is read from it. NULL: none. Use it in a
     * program that may be told to stop while it waits: if a program is killed
     * just as it gets the lock, the lock stays taken until the lease expires.
     */
    const int *cancel_fd;
    /*
     * A description of the owner for operators, stored as the value of the lock
     * key: "ann@host1, pid 7". It is borrowed for the call. It may be empty,
     * and in an election it must be empty.
     */
    struct pawl_bytes owner;
    /*
     * These two fields choose the mode, which is exclusive by default. At most
     * one of them may be set, and an election allows neither.
     */
    bool shared; /* any number of holders; their tokens fence only reads */
    /*
     * For a semaphore, the maximum number of holders. Each number counts as a
     * different mode.
     */
    int64_t permits;
    /*
     * Lock-delay: if the holder fails, the lock stays taken for delay_s after
     * the TTL. That gives the holder's last requests time to arrive at a
     * resource that does not check tokens. Releasing or breaking the lock frees
     * it immediately.
     */
    int64_t delay_s;
    uint64_t reserved[8];
};

struct pawl_lock_result {
    struct pawl_header header;
    struct pawl_bytes key; /* NAME/<lease in hex> */
    int64_t token;         /* the fencing token */
    int64_t lease;
    /* The TTL of the lease, as granted, less delay_s. */
    int64_t ttl_s;
    int64_t delay_s; /* as in the options */
    /*
     * The token of the oldest holder. For an exclusive lock it equals token. A
     * resource outside of pawl keeps the highest holder_token that it has seen,
     * and rejects tokens below that.
     */
    int64_t holder_token;
};

struct pawl_release_result {
    struct pawl_header header;
    bool released; /* false: (key, token) did not hold the lock; or an earlier
                      attempt released it, and the response was lost */
};

/* Release a lock by its key and token, as another process of the holder may do.
 * The hold is then lost. */
PAWL_API enum pawl_status
pawl_lock_release(struct pawl *p, struct pawl_bytes key, int64_t token,
                  struct pawl_release_result **result);

/*
 * Break a lock, that is, forcibly release it for another client.
 * pawl_keepalive_error() gives that client the reason and the caller's user.
 * The client's token is rejected from now on, but the client may notice that
 * only later. Its lease is not revoked.
 */
PAWL_API enum pawl_status pawl_lock_break(struct pawl *p, struct pawl_bytes key,
                                          int64_t token, const char *reason,
                                          struct pawl_release_result **result);

/*
 * A hold represents a lock or a leadership that the application holds. It has a
 * dedicated lease and a keepalive:
 *
 *     struct pawl_hold *h;
 *
 *     if (pawl_lock_hold(p, pawl_text("job"), NULL, &h) == PAWL_OK) {
 *         ... work with h->fence until h->keepalive reports the loss
 *         pawl_hold_release(p, h);
 *     }
 *
 * The lock is also lost when any client deletes its key, when no server has
 * reported on locks for the TTL + 6 s, or when an endpoint turns out to belong
 * to another cluster. The next holder may have it by then.
 *
 * The hold owns all that its fields point to.
 */
struct pawl_hold {
    const struct pawl_lock_result *lock;
    struct pawl_fence fence; /* for fenced writes */
    /* For pawl_keepalive_status(), _fd(), _remaining_ms() and _error(). */
    struct pawl_keepalive *keepalive;
};

/*
 * Wait for a lock. The waiter keeps its position in the queue through
 * failovers, new logins, and a cluster that rejects writes because it is full
 * or frozen. If servers do not respond, the call may take a few seconds longer
 * than wait_ms. *hold gets NULL on failure.
 *
 * Returns PAWL_NOT_ACQUIRED if another holder had the lock until the timeout.
 * After PAWL_MAYBE_APPLIED or PAWL_CLUSTER_ID_MISMATCH, a key may stay in the
 * queue for the TTL. Any other failure leaves no key.
 */
PAWL_API enum pawl_status
pawl_lock_hold(struct pawl *p, struct pawl_bytes name,
               const struct pawl_lock_options *options,
               struct pawl_hold **hold);

/*
 * Stop the keepalive, release the lock, revoke its lease, and free hold. NULL
 * is fine. If no server responds, the lock stays until its lease expires.
 *
 * PAWL_LOST  the keepalive had reported the loss; pawl_error() has the reason.
 *            A lock-delay is not shortened then
 * PAWL_MAYBE_APPLIED  also if the lock is released, but the revoke may have
 *                     failed
 */
PAWL_API enum pawl_status pawl_hold_release(struct pawl *p,
                                            struct pawl_hold *hold);

/*
 * A waiter is a pawl_lock_hold() in the background, for a program with an event
 * loop. It keeps its position in the queue as that call does, and keeps the
 * lock alive once it has it.
 */
struct pawl_waiter;

/* Start a waiter; this does not block. p is borrowed for the call, and the
 * other arguments are copied. options->cancel_fd must be NULL. *waiter gets
 * NULL on failure. */
PAWL_API enum pawl_status
pawl_lock_hold_start(struct pawl *p, struct pawl_bytes name,
                     const struct pawl_lock_options *options,
                     struct pawl_waiter **waiter);
/* A descriptor for poll() that becomes readable when the wait is over, with or
 * without the lock. */
PAWL_API int pawl_waiter_fd(struct pawl_waiter *w);
/* Return true once the wait is over, or false after wait_ms; -1: no limit. This
 * needs no descriptor. Any thread may call it. */
PAWL_API bool pawl_waiter_wait(struct pawl_waiter *w, int64_t wait_ms);
/*
 * Free w, and return what pawl_lock_hold() would; p gets the error message. It
 * does not block if the wait is over.
 *
 * Otherwise it cancels the wait as cancel_fd does, which usually takes one
 * request. The lock may just have been granted: then it returns PAWL_OK, and
 * the caller must release *hold.
 */
PAWL_API enum pawl_status pawl_waiter_finish(struct pawl *p,
                                             struct pawl_waiter *w,
                                             struct pawl_hold **hold);

struct pawl_check_result {
    struct pawl_header header;
    bool held; /* the token that was passed belongs to a holder */
    struct pawl_bytes holder; /* key of the oldest holder; empty: none */
    int64_t holder_token;     /* 0: none */
    int64_t waiters;          /* number of waiters */
    struct pawl_bytes owner;  /* the owner text of the oldest holder */
};

/* Read the holder of a lock, linearizably. If token is 0, the field held has no
 * meaning. */
PAWL_API enum pawl_status pawl_lock_check(struct pawl *p,
                                          struct pawl_bytes name, int64_t token,
                                          struct pawl_check_result **result);

/* A key in the queue of a lock. */
struct pawl_lock_key {
    struct pawl_bytes key;
    int64_t token;
    int64_t lease;
    bool holds;
    bool shared;
    int64_t permits; /* 0: exclusive or shared */
    bool campaign;   /* a candidate of an election, unless its value is empty */
    struct pawl_bytes owner; /* the owner text, or the value of a candidate */
    /* When the key began to hold the lock, or to wait: seconds since 1970, by
     * the leader's clock. After a restart, a server has only the time at which
     * the key was last written. */
    int64_t since_s;
    /*
     * The key's lease was granted before a disaster recovery of the cluster.
     * The key keeps its position until the lease expires, but its token is
     * rejected.
     */
    bool orphaned;
};

struct pawl_queue_result {
    struct pawl_header header;
    const struct pawl_lock_key *keys; /* the holders, then the waiters */
    size_t n_keys;
    bool more; /* there are more keys than limit */
};

/*
 * List the queue of a lock: at most limit keys, or all if limit is 0. The
 * results of this function and of pawl_lock_list() are at least as new as a
 * linearizable read. A long list may show changes that were made while it was
 * read.
 */
PAWL_API enum pawl_status pawl_lock_inspect(struct pawl *p,
                                            struct pawl_bytes name,
                                            int64_t limit,
                                            struct pawl_queue_result **result);

struct pawl_lock_summary {
    struct pawl_bytes name;
    struct pawl_lock_key holder; /* the oldest holder */
    int64_t holders, waiters;
};

struct pawl_lock_list_result {
    struct pawl_header header;
    const struct pawl_lock_summary *locks; /* sorted by name */
    size_t n_locks;
    bool more; /* there are more locks than limit */
};

/* List the locks and elections that have a holder, whose names begin with
 * prefix, and that the user may read: at most limit of them, or all if limit is
 * 0. */
PAWL_API enum pawl_status pawl_lock_list(struct pawl *p,
                                         struct pawl_bytes prefix,
                                         int64_t limit,
                                         struct pawl_lock_list_result **result);

/* ---- elections ----------------------------------------------------------- */

/*
 * An election is a lock whose keys have values: the holder is the leader, and
 * any client can read its value, which may be its address, for example.
 * Candidates of etcd's clients with the same name take part. Other keys below
 * NAME/ do not count, but etcd's clients mistake them for candidates.
 *
 *     st = pawl_election_hold(p, pawl_text("db"), pawl_text("host1:5432"),
 *                             NULL, &h);
 *     ... lead until h->keepalive reports the loss
 *     pawl_hold_release(p, h);
 *
 * As with locks, only a write with the fence (key, token) is certain to be
 * rejected once another candidate leads.
 */

/* Wait until this candidate leads, as pawl_lock_hold() does. */
PAWL_API enum pawl_status pawl_election_hold(
    struct pawl *p, struct pawl_bytes name, struct pawl_bytes value,
    const struct pawl_lock_options *options, struct pawl_hold **hold);

/* As pawl_election_hold(), but without blocking: see pawl_lock_hold_start(). */
PAWL_API enum pawl_status pawl_election_hold_start(
    struct pawl *p, struct pawl_bytes name, struct pawl_bytes value,
    const struct pawl_lock_options *options, struct pawl_waiter **waiter);

/* Change the value of the leader. Returns PAWL_FENCED if the caller is not the
 * leader any more. */
PAWL_API enum pawl_status
pawl_election_proclaim(struct pawl *p, const struct pawl_lock_result *leader,
                       struct pawl_bytes value);

struct pawl_leader_result {
    struct pawl_header header;
    struct pawl_kv kv; /* create_revision is the leader's fencing token */
};

/* Read the leader, linearizably. Returns PAWL_NOT_FOUND if there is no
 * leader. */
PAWL_API enum pawl_status
pawl_election_leader(struct pawl *p, struct pawl_bytes name,
                     struct pawl_leader_result **result);

struct pawl_observe_options {
    const int *cancel_fd; /* the call ends once it is readable; NULL: none */
    void *context;        /* for on_leader() */
    /* Also call on_leader() if there is no leader, with a zeroed kv. */
    bool report_vacancy;
    uint64_t reserved[8];
};

/*
 * Call on_leader() with the current leader, if there is one, and then with each
 * new leader or value. Values may be skipped, but an earlier leader is never
 * reported again. If its server fails, the call continues at another server; it
 * has no timeout.
 *
 * PAWL_OK       on_leader() returned false
 * PAWL_TIMEOUT  cancel_fd is readable
 */
PAWL_API enum pawl_status pawl_election_observe(
    struct pawl *p, struct pawl_bytes name,
    bool (*on_leader)(void *context, const struct pawl_leader_result *leader),
    const struct pawl_observe_options *options);

#ifdef __cplusplus
}
#endif

#endif
