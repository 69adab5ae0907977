/*
 * service.h - what the gRPC methods of all services share: permissions, checks,
 * response headers, and calls that wait for a proposal or for a read index.
 *
 * A method gets a request only if its user may send it (authorize.c).
 * A method checks its request (service_check_write(), service_check_read()),
 * then calls service_write() or service_read() and returns. The callback that
 * it passes sends the response. Errors are sent here. Each service has a file
 * of its name. Main thread.
 */
#ifndef PAWL_SERVICE_H
#define PAWL_SERVICE_H

#include "proto/rpc/rpc.h"
#include "server/node/node.h"

/* The versions in Status responses: of the etcd that pawl behaves like, and of
 * its files and of a cluster. Clients enable features by the first one. */
#define SERVICE_ETCD_VERSION "3.7.4"
#define SERVICE_STORAGE_VERSION "3.7.0"

/* There may be one lease for so many bytes of --memory-limit: it needs about a
 * quarter of that. */
#define LEASE_SHARE_BYTES 1024

struct audit;
struct kvhistory;
struct kvhistory_read;
struct lease_shares;
struct logthread;
struct passwords;
struct publication;
struct quorum;
struct snapshots;
struct tokens;
struct vow;
struct waiters;
struct watch_service;

struct service_config {
    uint64_t cluster_id;
    uint64_t member_id;
    size_t request_bytes_max;
    size_t txn_ops_max;            /* 0: TXN_OPS_MAX */
    uint64_t progress_interval_ms; /* of watches that ask for it; 0: ten
                                      minutes */
    size_t fragment_bytes; /* of events in one response, if the watch allows
                              fragments; 0: request_bytes_max and 512 KiB */
    size_t catchups_max;   /* as in struct hub_config */
    size_t bulk_bytes;    /* if more waits of one connection, its writes of keys
                             are bulk proposals; 0: 4 KiB */
    uint64_t quota_bytes; /* 0: as much as the disk has */
    size_t leases_max;    /* of all clients; 0: no limit */
    unsigned election_ms; /* election timeout; the shortest lease TTL depends on
                             it */
    /* Name, client URLs and store id, which are published; borrowed. */
    const struct member *self;
    struct statedb *statedb;           /* borrowed */
    struct statethread *statethread;   /* borrowed */
    const struct logthread *logthread; /* for metrics, as is: borrowed */
    const struct rpc_server *clients, *members; /* of the two ports */
    const struct space *space; /* for the free bytes on disk; borrowed */
    struct kvhistory *history; /* borrowed */
    const struct vow *vow;     /* borrowed; NULL: there is none */
    struct quorum *quorum;     /* borrowed; NULL: no details in errors */
    const struct peers *peers; /* for metrics; borrowed */
    /* For backups; borrowed. NULL: they are refused. */
    struct snapshots *snapshots;
    const char *auth_token;    /* see tokens_new(); NULL: "simple" */
    uint64_t auth_token_ttl_s; /* 0: 300 */
    unsigned bcrypt_cost;      /* 0: 10 */
    struct audit *audit;       /* borrowed; NULL: requests are not recorded */
};

/* Connections whose numbers differ by this have one share of the writes. */
#define WRITERS 1024

/* Requests with one kind of wrong credentials. */
struct refusals {
    uint64_t n;
    uint64_t logged_ms; /* 0: never */
};

/* The read index for the next tokens_mark(): auth.c. */
struct token_mark {
    struct node_read read; /* first; if is_reading */
    struct service *service;
    bool is_reading;
    uint64_t started_ms;
};

struct service {
    struct service_config config;
    struct rpc_loop *loop;
    struct node *node;
    struct applier *applier;
    struct rpc_server *server; /* the client port; NULL: not served yet */
    struct waiters *waiters;   /* calls that wait for locks */
    struct lease_shares *lease_shares;
    LIST_HEAD(, move_call) moves;    /* maintenance.c */
    LIST_HEAD(, observer) observers; /* election.c */
    struct watch_service *watches;
    struct tokens *tokens;
    struct token_mark mark;
    struct passwords *passwords;
    struct refusals wrong_passwords, invalid_tokens;
    /* authorize.c: the last change of permissions that was in the log at the
     * start, and not applied. Index 0: none. */
    raft_index auth_change_index;
    raft_term auth_change_term;
    bool has_permissions; /* see has_permissions(); it stays true */
    bool is_at_quota;     /* the last write that adds data did not fit */
    LIST_HEAD(, storage_task) tasks; /* storage.c */
    LIST_HEAD(, canceled_write) canceled_writes;
    /* Keepalive streams that require a leader: lease.c. */
    LIST_HEAD(, keep_alive_stream) leader_streams;
    /* Of node_now_ms(): when there was a leader, and when all of committed was
     * applied. committed is the commit index at that time. */
    uint64_t leader_seen_ms, caught_up_ms;
    uint64_t touched_ms; /* see touch_idle_calls() */
    raft_index committed;
    struct publication
        *publication; /* the MemberPublish in progress, or NULL */
    /* Bytes of the writes that wait: all, and by the number of the connection.
     */
    struct budget writes, writers[WRITERS];
};

struct service *service_new(struct rpc_loop *loop, struct node *node,
                            const struct service_config *config);
void service_free(struct service *s);
/* Add all services of the client port. */
void service_serve(struct service *s, struct rpc_server *server);
/* Call it after each node_round(), before the responses are sent. True: it may
 * have work for the node, so the next round must not wait for input. */
bool service_round(struct service *s);
/* Call it after each node_tick(). */
void service_tick(struct service *s);

/* ---- authorize.c: users and permissions ---------------------------------- */

/*
 * Each request is authorized before its method gets it. The user comes from
 * the request's metadata, and the table in server/state/access.c says what a
 * message needs; service_serve() ends the process if a method's message is not
 * in it.
 *
 * Permissions can change while a call is open. A write is decided again when it
 * is applied: service_sign() puts its user into the command. All other calls
 * are decided again with each change, before this member serves anything from
 * the state after it. So a read that waited for a read index is decided on the
 * state that it reads.
 */
void service_guard(struct service *s, struct rpc_server *server);
/* The user of the request of c. All zero while authentication is off, or if
 * there are no credentials. */
struct auth_subject service_subject(struct service *s, struct rpc_call *c);
/* For every command that a client causes. */
void service_sign(struct service *s, struct rpc_call *c,
                  Pawl__Command__V1__Command *cmd);
/* May the user of c still send its request? For what depends on more than
 * permissions: the keys of a lease change, too. */
enum status service_permits(struct service *s, struct rpc_call *c);
/* May the user of c read these keys? As in auth_check(). */
enum status service_may_read(struct service *s, struct rpc_call *c,
                             struct slice key, struct slice range_end);
/* Count the call in r, and log it; at most one line a minute for each r. */
void service_log_refusal(struct refusals *r, const struct rpc_call *c,
                         const char *reason);

/* ---- for the files of the services --------------------------------------- */

/* A response header in the call's arena. revision: of the store. */
Etcdserverpb__ResponseHeader *
service_header(const struct service *s, struct rpc_call *c, int64_t revision);
/* The same in memory of the caller, for streams: their arena is freed late. */
void service_fill_header(const struct service *s,
                         Etcdserverpb__ResponseHeader *h, int64_t revision);

/* True if this member has no vote, or is not a member (yet). */
bool service_is_learner(const struct service *s);
/* The request's metadata have hasleader: fail the call if there is no leader.
 */
bool service_requires_leader(const struct rpc_call *c);
/*
 * Every method calls this first, directly or through service_check_...().
 *
 * ST_NOT_SUPPORTED_FOR_LEARNER  a learner serves few methods (CLU10)
 * ST_NO_LEADER                  for three election timeouts, and the call
 * requires one
 */
enum status service_check(const struct service *s, struct rpc_call *c);
/*
 * For serializable reads: may this member serve its own state?
 *
 * ST_NOT_CAUGHT_UP  it has applied nothing yet, or its log is shorter than what
 *                   it has acknowledged (vow.h). A client would see an older
 *                   state than before the restart (D12).
 */
enum status service_check_local(const struct service *s);
/*
 * The fence of a guarded write, from the request's metadata; NULL if there is
 * none. It lives in the call's arena. ST_BAD_FENCE: it is incomplete.
 */
enum status service_fence(struct rpc_call *c, Pawl__Command__V1__Fence **fence);
/* Does the request have a fence, or a part of one? */
bool service_has_fence(const struct rpc_call *c);

/* The time (clock_ms()) at which a waiting call fails. It is shortly before
 * the client's deadline, so that the client still receives the reason. 0: the
 * call has no deadline. */
uint64_t service_give_up_ms(const struct rpc_call *c);

/* May the client have one more lease? If not, the call fails. */
bool service_allow_lease(struct rpc_call *c);
/* Does the request fit into the quota? If not, the call fails. */
bool service_allow_data(struct rpc_call *c);
/* This lease was granted for the client. */
void service_count_lease(struct rpc_call *c, int64_t id);

/* ttl_s, or 1.5 election timeouts if that is longer (LEA2). */
int64_t service_clamp_ttl(const struct service *s, int64_t ttl_s);
/* A random positive id that no lease has (LEA1). */
int64_t service_new_lease_id(const struct service *s);

/*
 * The first member of a waiting call's context. If the call ends before it has
 * a response, service_closed() calls cancel().
 */
struct call_context {
    void (*cancel)(struct call_context *w);
    bool is_decided; /* by the log: a change of permissions does not end it */
};
/* The rpc_method.on_close of such methods. */
void service_closed(struct rpc_call *c);

/*
 * A unary call that waits until its command is applied. With ST_OK, reply()
 * sends the response or an error. All other errors are sent before that. In the
 * call's arena.
 */
struct write_call {
    struct call_context context;
    struct node_proposal proposal;
    struct service *service;
    struct rpc_call *call;
    void (*reply)(struct write_call *w, const struct applied *result);
    const char *user;      /* NULL or empty: none */
    struct budget *writer; /* in service.writers */
    size_t bytes;          /* counted there */
    bool takes_all;        /* service_write_any() */
    uint64_t new_member;   /* cluster.c */
};

/*
 * Propose cmd, with the fence of the request's metadata. cmd is borrowed. The
 * call fails with ST_TOO_MANY_REQUESTS if its connection has used its share of
 * the writes that wait, and with ST_NO_SPACE if it would exceed the quota.
 */
void service_write(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                   void (*reply)(struct write_call *w,
                                 const struct applied *result));
/*
 * The same, where the change in cmd is the request of c itself. It is not
 * packed again: the command gets the bytes that were received. For writes of
 * keys: they are bulk proposals if their connection writes much.
 */
void service_write_request(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                           void (*reply)(struct write_call *w,
                                         const struct applied *result));
/* As service_write(), but reply() gets every outcome of the command:
 * result->status. */
void service_write_any(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                       void (*reply)(struct write_call *w,
                                     const struct applied *result));
/* Does c wait for a write that may be in the log? If such a call ends, the
 * write keeps its shares until its outcome is known, and the audit log gets
 * that. */
bool service_write_is_sent(const struct rpc_call *c);
/* ST_REQUEST_TOO_LARGE, with details for the client, or ST_OK. */
enum status service_check_size(struct rpc_call *c, size_t request_bytes);
/* For every write: service_check_size() and service_check(). */
enum status service_check_write(struct rpc_call *c, size_t request_bytes);

/*
 * Propose a change of the members. It has no fence: a configuration takes
 * effect when it is in the log, not when it is applied. So a guarded request
 * fails with ST_CANNOT_FENCE. Nor are permissions checked when it is applied,
 * so it waits for a read index first. change is copied; its URLs must live as
 * long as the call.
 */
void service_change(struct rpc_call *c, Pawl__Command__V1__MemberChange *change,
                    void (*reply)(struct write_call *w,
                                  const struct applied *result));

/*
 * End a call with an error. text has more details than status_text(), or is
 * NULL. Errors of etcd's Lock and Election services get the code Unknown, as in
 * etcd, except those that clients should retry.
 */
void service_fail(struct rpc_call *c, enum status st, const char *text);

/* A unary call that waits for a read index, or for a range that is read in
 * steps. In the call's arena. */
struct read_call {
    struct call_context context;
    struct node_read read;
    struct kvhistory_read *range; /* NULL: waiting for a read index */
    struct service *service;
    struct rpc_call *call;
    const ProtobufCMessage *request;
    void (*serve)(struct service *s, struct rpc_call *c,
                  const ProtobufCMessage *request);
};

/* Call serve() when a linearizable read may use the state of this member.
 * request is borrowed until the call ends. */
void service_read(struct rpc_call *c, const ProtobufCMessage *request,
                  void (*serve)(struct service *s, struct rpc_call *c,
                                const ProtobufCMessage *request));
/* For every read of keys: service_check(), and service_check_local() if it is
 * serializable. */
enum status service_check_read(struct rpc_call *c, bool serializable);

/*
 * auth.c: the user of this token. The name is in the arena.
 *
 * ST_INVALID_AUTH_TOKEN  see tokens_identify()
 */
enum status svc_auth_identify(const struct service *s, struct slice token,
                              struct arena *arena, struct auth_subject *who);
/* Its part of service_round(), with the same result. */
bool svc_auth_round(struct service *s);

/* txn.c: etcdserverpb.KV/Txn, which kv.c adds. */
void svc_txn(struct rpc_call *c, const ProtobufCMessage *m);
/* Also txn.c: the response to a DeleteRange whose prev_kvs are many. */
void svc_txn_reply_deleted(struct service *s, struct rpc_call *c,
                           const struct applied *result);
/* stream.c: etcdserverpb.KV/RangeStream, likewise. */
void svc_range_stream(struct rpc_call *c, const ProtobufCMessage *m);
void svc_range_stream_sent(struct rpc_call *c);

/*
 * The services of the client port: NAME.c has a svc_NAME_serve(), which adds
 * its methods. A new service needs no other registration.
 */
#define SERVICES(X)                                                            \
    X(auth)                                                                    \
    X(kv)                                                                      \
    X(lease)                                                                   \
    X(cluster)                                                                 \
    X(maintenance) X(storage) X(lock) X(v3lock) X(election) X(health) X(watch)
#define SERVICES_DECLARE(name)                                                 \
    void svc_##name##_serve(struct service *s, struct rpc_server *server);
SERVICES(SERVICES_DECLARE)

/* Fail streams that require a leader, after a long time without one. */
void svc_lease_fail_without_leader(struct service *s);
void svc_maintenance_tick(struct service *s);
void svc_election_fail_without_leader(struct service *s);
void svc_election_tick(struct service *s);
void svc_election_touch(struct service *s); /* see rpc_call_touch() */
void svc_storage_tick(struct service *s);
void svc_storage_stop(struct service *s);

struct watch_service *svc_watch_new(struct service *s);
void svc_watch_free(struct watch_service *ws);
void svc_watch_tick(struct watch_service *ws);
void svc_watch_touch(struct watch_service *ws);
struct watch_figures {
    size_t streams, watches;
    size_t behind; /* watches that lack events */
};
struct watch_figures svc_watch_figures(const struct watch_service *ws);
void svc_watch_fail_without_leader(struct watch_service *ws);
/* The user may not create this watch. */
void svc_watch_refuse(struct rpc_call *c, enum status why);
/* Permissions have changed: cancel the watches that are not permitted now. */
void svc_watch_check(struct watch_service *ws);

#endif
