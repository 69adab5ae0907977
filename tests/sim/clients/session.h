/*
 * session.h - the clients of a cluster of whole nodes, their operations and the
 * responses. Each client has one operation at a time, and keeps its lease alive
 * concurrently. Clients retry as libpawl does: operations that certainly had no
 * effect, reads, and idempotent writes. A write with an unknown outcome is
 * retried only if it has a sequence number.
 *
 * Most clients of locks are libraries, which follow
 * docs/internals/lock-protocol.md (see also engine.h). The others wait in a
 * blocking call, as curl and etcd's clients do. A client relies on a lock while
 * it believes, by its own clock, that it holds the lock.
 */
#ifndef TESTS_SIM_SESSION_H
#define TESTS_SIM_SESSION_H

#include "proto/base/base.h"
#include "proto/base/status.h"
#include "raft/raft.h"
#include "tests/sim/clients/engine.h"
#include "tests/sim/model/model.h"

struct cluster;

/* I2: the tolerance for clocks that count in milliseconds. */
#define COARSE_US 2000

enum op_kind {
    OP_PUT,
    OP_DELETE,
    OP_GET,         /* linearizable, one key */
    OP_RANGE,       /* linearizable, all keys with a prefix */
    OP_LOCAL_RANGE, /* serializable */
    OP_OLD_RANGE,   /* at a revision */
    OP_GRANT,
    OP_REVOKE,
    OP_KEEP_ALIVE,
    OP_RENEW, /* the keepalive of a library */
    OP_TIME_TO_LIVE,
    OP_ACQUIRE,
    OP_RELEASE,
    OP_PROCLAIM, /* as the current or a former leader */
    OP_LEADER,
    OP_HEALTH,
    OP_TXN,
    OP_COMPACT,
    OP_GUARD,     /* key: the prefix; value: the lock, or empty to remove it */
    OP_INCREMENT, /* an exactly-once write: counter.h */
    OP_MONOTONIC, /* a range with a minimum revision: counter.h */
    /* See retention.h. */
    OP_ADD_PREFIX,
    OP_COMPACT_PREFIX,
    OP_REMOVE_PREFIX,
    OP_RETAINED_RANGE, /* from key up to key_end, at a revision */
    OP_CHANGES,        /* the changes of a key before a revision */
};

/* The service of a lock or an election. All of them use the same queue. */
enum lock_service { LOCKS_PAWL, LOCKS_ETCD, ELECTIONS_ETCD };

const char *op_name(enum op_kind kind);
bool op_is_write(enum op_kind kind);

enum op_end {
    OP_OPEN,
    OP_DONE,     /* a response came; see status */
    OP_UNKNOWN,  /* the client gave up */
    OP_REJECTED, /* certainly not applied, and the client gave up */
};

/* A member's response. */
struct op_answer {
    /* Certainly not applied; if false, status is the result. */
    bool not_applied;
    bool unknown; /* it may or may not have been applied */
    enum status status;
    int64_t revision;
    /*
     * The value that was read or replaced; for a range, a hash of all values; 0
     * if there is no value.
     */
    uint64_t value;
    int64_t mod_revision, create_revision;
    int64_t count; /* keys deleted, or in the range */
    int64_t ttl_s;
    bool acquired;
    bool changed; /* a transaction changed something */
    int64_t token;
    raft_index granted_index; /* log index of a lease grant */
};

#define QUEUE_LEASES 3

struct op {
    enum op_kind kind;
    enum op_end end;
    unsigned client;
    bool is_keepalive; /* runs concurrently with the client's main operation */
    uint64_t begin_us, end_us;
    int64_t floor; /* highest revision in a response before it began */
    char key[MODEL_KEY_SIZE];
    /* The range end of a delete or a retained range; empty for a single key. */
    char key_end[MODEL_KEY_SIZE];
    char value[64];
    size_t key_padding;   /* extra bytes in the key of a put */
    size_t value_padding; /* extra bytes, for large values */
    int64_t lease, ttl_s, token;
    bool previous; /* request the previous value */
    bool fenced;   /* with fence_key and token */
    char fence_key[MODEL_KEY_SIZE];
    bool try_only, queue_only, campaign; /* as in AcquireRequest */
    bool revoke_lease;
    /* A put, delete or transaction of the keys KEY/<lease> of these leases; or
     * a release that breaks the lock of another client. */
    bool attacks_queue;
    int64_t queue_leases[QUEUE_LEASES];
    enum lock_service service;
    enum model_mode mode;
    bool is_physical;  /* a compaction waits until the disk is changed */
    uint64_t txn_seed; /* see txn.h */
    int64_t revision;  /* the requested revision */
    /*
     * For a write with a sequence number (outcomes.h): the lease of its session
     * (0 without a session), and the entry that executed it (0 until then).
     */
    int64_t session, sequence;
    raft_index granted_index, executed;
    bool is_hijack;   /* sent by a user who does not own the session */
    uint64_t attempt; /* the newest; see struct attempt */
    unsigned tries;
    /* After partial responses to a renewal: when the first of those attempts
     * arrived (minority.c). Otherwise 0. */
    uint64_t unconfirmed_since_us;
    struct op_answer answer;
};

/* One attempt at an operation at one member. */
struct attempt {
    uint64_t op;
    raft_index applied;   /* by the member, when the request arrived */
    raft_index committed; /* 0: not (yet) */
    bool rejected;        /* the member reported that it will never commit */
    bool
        is_reported_not_applied; /* it may be committed, but must not succeed */
    struct op_answer answer;
};

/*
 * A library has a lease for each request for a lock, and revokes it at the end.
 *
 *     NEW ──► SENT ──► QUEUED ──► GRANTED ──► TRUSTED
 *               └─────────┴──────────┴───────────┴──► OVER
 */
enum wait_state {
    WAIT_NEW,     /* there is no lease, or it is not used yet */
    WAIT_SENT,    /* Acquire has not returned a token */
    WAIT_QUEUED,  /* the key waits */
    WAIT_GRANTED, /* the grant may be old, so it waits for a renewal */
    WAIT_TRUSTED, /* the client holds the lock */
    WAIT_OVER,    /* the key is deleted, or the client has given up */
};

struct lock_wait {
    enum wait_state state;
    enum model_mode mode;
    int64_t token;       /* from WAIT_QUEUED on */
    uint64_t give_up_us; /* deadline of the lock request */
};

struct session {
    uint64_t op, keepalive; /* in progress; 0: none */
    unsigned hint;
    unsigned role;        /* 0 keys, 1 leases, 2 locks, 3 the counter */
    int64_t lease, ttl_s; /* 0: no lease */
    /*
     * The log index of the lease's grant if it came from OP_GRANT, otherwise 0.
     */
    raft_index granted_index;
    uint64_t safe_until_us; /* the lease is valid until then */
    bool keepalive_due;     /* the next keepalive is scheduled */
    unsigned lock;
    enum lock_service service; /* the service that granted it */
    enum model_mode mode;
    char lock_key[MODEL_KEY_SIZE];
    int64_t token;   /* 0: it never had a lock */
    bool holds;      /* it has not released the lock */
    bool is_library; /* only a library uses the next two fields */
    struct lock_wait wait;
    struct engine engine;
};

/* What an outside observer knows about a lease. */
struct lease_record {
    int64_t id, ttl_s;
    uint64_t granted_us; /* when its latest grant was committed */
    /* The grant, or the start of the latest successful renewal. */
    uint64_t renewed_us;
    uint64_t ended_us; /* an expiry of it was committed; 0: none */
};

void session_begin(struct cluster *c, unsigned client);
/* Make an idle client begin a copy of the operation `like`. */
void session_start(struct cluster *c, unsigned client, const struct op *like);
void session_keepalive(struct cluster *c, unsigned client);
/* The answer to an attempt arrives. */
void session_answer(struct cluster *c, uint64_t attempt);
/* A library has received reports, or the end of a list. */
void session_take_reports(struct cluster *c, unsigned client);
/* The client's timeout for this attempt has expired. */
void session_timeout(struct cluster *c, uint64_t number, uint64_t attempt);
/* The grant of a lease, or its expiry, was committed. */
void session_granted(struct cluster *c, int64_t lease);
void session_expired(struct cluster *c, int64_t lease);
/* The callback is_relied_on of struct locks_validator_config. */
bool session_relies_on(void *cluster, int64_t lease, int64_t token);

#endif
