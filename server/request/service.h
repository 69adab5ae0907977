/*
 * service.h - what the handlers of all gRPC methods share: the configuration,
 * the node, the status of this member, response headers and errors.
 *
 * State that belongs to one service is not here: see service_state().
 * server/api/api.h creates all of it. Main thread.
 */
#ifndef PAWL_SERVICE_H
#define PAWL_SERVICE_H

#include "proto/rpc/rpc.h"
#include "server/base/version.h"
#include "server/node/base.h"

/* The version that etcd ETCD_VERSION reports for its files and its cluster. */
#define SERVICE_STORAGE_VERSION "3.7.0"

/* The number of leases is limited to --client-memory-bytes divided by this
 * size. A lease needs about a quarter of it. */
#define LEASE_SHARE_BYTES 1024

struct audit;
struct kvhistory;
struct member_parts;
struct statedb;

/* The settings that requests of any service need. All pointers are borrowed.
 * "0: x" means that the value 0 selects x. */
struct service_config {
    uint64_t cluster_id;
    uint64_t member_id;
    size_t request_bytes_max;
    size_t txn_ops_max; /* 0: TXN_OPS_MAX */
    /*
     * If the pending writes of a connection are larger than this, its writes of
     * keys are bulk proposals, which other proposals may overtake. 0: 4 KiB.
     */
    size_t bulk_bytes;
    uint64_t quota_bytes; /* 0: only the disk limits the data */
    size_t leases_max;    /* the limit for all clients together; 0: no limit */
    bool is_read_replica; /* this learner serves clients as a follower does */
    unsigned election_ms; /* the election timeout */
    bool certificates_name_users; /* --client-cert-auth */
    /* The name, client URLs and key that this member publishes. */
    const struct member *self;
    struct statedb *statedb;
    /* Reads values from state.db for requests, on another thread. */
    struct kvhistory *history;
    /*
     * Reads the values that log entries need. NULL if all values stay in
     * memory.
     */
    struct kvhistory *entry_history;
    struct audit *audit; /* if NULL, requests are not recorded */
};

struct service {
    struct service_config config;
    struct rpc_loop *loop;
    struct node *node;
    struct applier *applier;
    struct rpc_server *server; /* the client port; NULL before api_serve() */
    bool is_at_quota; /* the last write that adds data exceeded quota_bytes */
    /* The parts that any method may use, through their own headers. */
    struct tokens *tokens;            /* server/login/tokens.h */
    struct heartbeats *heartbeats;    /* heartbeat.h */
    struct canceled_writes *writes;   /* write.h */
    struct responses *responses;      /* response.h */
    const struct member_parts *parts; /* server/monitor/parts.h */
};

/*
 * A service and the private state of one gRPC service. A method is registered
 * with such a binding: see method_add_table().
 */
struct service_binding {
    struct service *service;
    void *state;
};

static inline struct service *service_of(const struct rpc_call *c)
{
    return ((struct service_binding *)rpc_call_service(c))->service;
}

/*
 * Returns the private state of the gRPC service that the call belongs to. The
 * list in api_serve() shows the state of each service.
 */
static inline void *service_state(const struct rpc_call *c)
{
    return ((struct service_binding *)rpc_call_service(c))->state;
}

/* The users and roles of the member that serves the call. */
static inline const struct auth *service_auth(const struct rpc_call *c)
{
    return applier_auth(service_of(c)->applier);
}

/* ---- the status of this member ------------------------------------------- */

/* Returns NULL if this member is not in the configuration (yet). */
const struct member *service_own_member(const struct service *s);
/* Returns true if this member has no vote, or is not a member (yet). */
bool service_is_learner(const struct service *s);
/* Returns true if this member serves only a few methods (CLU10), because it is
 * a learner and not a read replica. */
bool service_is_restricted(const struct service *s);
/* Returns true if this member is restricted, but may soon be a voter: it will
 * be promoted automatically, or is not in its own list of members yet. */
bool service_is_joining(const struct service *s);
/*
 * Checks whether this member may serve serializable reads from its own state.
 *
 * ST_NOT_CAUGHT_UP  it has applied nothing yet, or node_is_recovering(). A
 *                   client would see an older state than before the restart
 *                   (D12).
 */
enum status service_check_local(const struct service *s);
/*
 * Returns true if this member reports the NOSPACE alarm for the member with
 * this id. Health checks, including that of etcdctl, fail on any alarm. So the
 * disk or quota of another member counts only if it makes writes fail here.
 */
bool service_member_is_full(const struct service *s, raft_id id);

/* ---- requests and responses ---------------------------------------------- */

/* request has the type of the method, and is valid as long as the call. For a
 * client-streaming call, the handler is called once with NULL when it opens. */
typedef void method_handler(struct rpc_call *c, const void *request);

/* Returns ST_OK, or ST_REQUEST_TOO_LARGE and sets details for the client. */
enum status service_check_size(struct rpc_call *c, size_t request_bytes);
/* A check for the method table: service_check_size() of the whole request. */
enum status service_check_request_size(struct rpc_call *c, const void *request);

/* Returns a response header in the call's arena. */
Etcdserverpb__ResponseHeader *service_header(struct rpc_call *c,
                                             int64_t revision);
/* The same with the current revision of the store. */
Etcdserverpb__ResponseHeader *service_header_now(struct rpc_call *c);
/*
 * Fills a header that the caller provides. Streams use this, because their
 * arena would grow with each message.
 */
void service_fill_header(const struct service *s,
                         Etcdserverpb__ResponseHeader *h, int64_t revision);

/*
 * Returns the gRPC code with which st ends the call. Errors of etcd's Lock and
 * Election services get the code Unknown, as in etcd, except those that clients
 * should retry.
 */
enum grpc_code service_error_code(const struct rpc_call *c, enum status st);
/*
 * Ends a call with an error that has this code. text is a more detailed message
 * than status_text(), or is NULL.
 */
void service_fail(struct rpc_call *c, enum status st, const char *text);

/* ---- calls that wait ----------------------------------------------------- */

/* Returns the time (clock_ms()) at which a waiting call fails, or 0 if the call
 * has no deadline. The time is shortly before the client's deadline, so that
 * the client still receives the reason. */
uint64_t service_give_up_ms(const struct rpc_call *c);

/*
 * The first member of a waiting call's context. If the call ends before it has
 * a response, service_closed() calls cancel().
 */
struct call_context {
    void (*cancel)(struct call_context *w);
    /* The Raft log determines the outcome of the call, so a later change of
     * permissions must not end it. */
    bool is_decided;
};
/* The rpc_method.on_close of methods whose calls have such a context. */
void service_closed(struct rpc_call *c);

#endif
