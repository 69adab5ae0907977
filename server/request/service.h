/*
 * service.h - the gRPC services of the client port, as the rest of pawld sees
 * them, and the state that they share. Main thread.
 *
 * Inside this folder, a request passes authorize.h, then its row of the method
 * table (method.h), whose handler may propose a command (write.h).
 */
#ifndef PAWL_SERVICE_H
#define PAWL_SERVICE_H

#include "proto/rpc/rpc.h"
#include "server/base/version.h"
#include "server/node/node.h"
#include "server/statedb/cursor.h"

/* What etcd of ETCD_VERSION reports for its files and for a cluster. */
#define SERVICE_STORAGE_VERSION "3.7.0"

/* There may be one lease for so many bytes of --memory-limit: it needs about a
 * quarter of that. */
#define LEASE_SHARE_BYTES 1024

struct audit;
struct logthread;
struct passwords;
struct publication;
struct quorum;
struct snapshots;
struct tls;
struct tokens;
struct waiters;
struct watch_service;

/* How the ports are protected. FiguresResponse of pawl.proto explains it. */
struct service_ports {
    const struct tls *client_tls; /* borrowed; NULL: none */
    bool admits_any_client, has_clear_text, admits_any_peer;
};

struct service_config {
    uint64_t cluster_id;
    uint64_t member_id;
    size_t request_bytes_max;
    size_t txn_ops_max;            /* 0: TXN_OPS_MAX */
    uint64_t progress_interval_ms; /* of watches that ask for it; 0: ten
                                      minutes */
    size_t fragment_bytes;  /* of events in one response, if the watch allows
                               fragments; 0: request_bytes_max and 512 KiB */
    size_t event_bytes_max; /* see hub_config.packed_bytes_max */
    size_t bulk_bytes;    /* if more waits of one connection, its writes of keys
                             are bulk proposals; 0: 4 KiB */
    uint64_t quota_bytes; /* 0: as much as the disk has */
    size_t leases_max;    /* of all clients; 0: no limit */
    bool is_read_replica; /* as a learner, it serves what a follower does */
    unsigned election_ms; /* election timeout; the shortest lease TTL depends on
                             it */
    /* Name, client URLs and key, which are published; borrowed. */
    const struct member *self;
    struct statedb *statedb;           /* borrowed */
    struct statethread *statethread;   /* borrowed */
    const struct logthread *logthread; /* for metrics, as is: borrowed */
    const struct rpc_server *clients, *members; /* of the two ports */
    const struct space *space;       /* for the free bytes on disk; borrowed */
    struct kvhistory *history;       /* borrowed */
    struct kvhistory *entry_history; /* borrowed; NULL if no value is cold */
    struct quorum *quorum;           /* borrowed; NULL: no details in errors */
    struct peers *peers;             /* for metrics and figures; borrowed */
    /* For backups; borrowed. NULL: they are refused. */
    struct snapshots *snapshots;
    const char *auth_token;    /* see tokens_new(); NULL: "simple" */
    uint64_t auth_token_ttl_s; /* 0: 300 */
    unsigned bcrypt_cost;      /* 0: 10 */
    struct audit *audit;       /* borrowed; NULL: requests are not recorded */
    struct service_ports ports;
};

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
    struct rpc_server *server;       /* the client port; NULL: not served yet */
    struct waiters *waiters;         /* calls that wait for locks */
    LIST_HEAD(, move_call) moves;    /* maintenance.c */
    LIST_HEAD(, observer) observers; /* election.c */
    struct packed_leader *packed_leader; /* election.c; or NULL */
    struct member_report *reports;       /* figures.c: of the other members */
    size_t n_reports;
    struct link_state *links; /* figures.c: to the other members */
    size_t n_links;
    uint64_t reported_ms; /* when this member sent its own */
    /* The writes of the Raft log until the last report that had new ones, when
     * that was, and the average of the new ones. */
    uint64_t log_writes, log_writes_us, log_written_ms, log_write_ms;
    int64_t start_time, backup_time; /* seconds since 1970; 0: no backup */
    uint64_t health_successes, health_failures; /* responses of /health */
    struct cursors cursors;
    TAILQ_HEAD(, response) large_responses; /* response.c; the oldest first */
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
    LIST_HEAD(, storage_call) storage_calls; /* storage.c */
    bool has_storage_step; /* one of them is on the state thread */
    LIST_HEAD(, canceled_write) canceled_writes;
    /* Keepalive streams that require a leader: lease.c. */
    LIST_HEAD(, keep_alive_stream) leader_streams;
    size_t n_started_keep_alives; /* of all streams: lease.c */
    /* Of node_now_ms(): when there was a leader, and when all of committed was
     * applied. committed is the commit index at that time. */
    uint64_t leader_seen_ms, caught_up_ms;
    uint64_t touched_ms; /* see touch_idle_calls() */
    raft_index committed;
    struct publication
        *publication; /* the MemberPublish in progress, or NULL */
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

/* The figures that another member has sent; borrowed. */
void service_on_figures(struct service *s, raft_id from, struct slice encoded);
/* Leader: how many entries of its log another member lacks. False: it is
 * unknown, because that member has been down since this one started. */
bool service_lag_entries(const struct service *s, const struct raft_progress *p,
                         uint64_t *entries);

/* There was no leader for three election timeouts. */
bool service_is_leaderless(const struct service *s);
/* True if this member has no vote, or is not a member (yet). */
bool service_is_learner(const struct service *s);
/* True if it serves few methods (CLU10): a learner, but no read replica. */
bool service_is_restricted(const struct service *s);
/*
 * For serializable reads: may this member serve its own state?
 *
 * ST_NOT_CAUGHT_UP  it has applied nothing yet, or node_is_recovering(). A
 *                   client would see an older state than before the restart
 *                   (D12).
 */
enum status service_check_local(const struct service *s);
/* What this member waits for before it can serve reads, and how far it is; in
 * the arena. NULL: nothing, or only a quorum. */
const char *service_waits_for(const struct service *s, struct arena *arena);
/* Has this member the alarm NOSPACE, because of its disk or of a quota? */
bool service_member_is_full(const struct service *s, raft_id id);
struct watch_figures {
    size_t streams, watches;
    size_t behind; /* watches that lack events */
};
struct watch_figures svc_watch_figures(const struct watch_service *ws);

#endif
