/*
 * peers.h - the connections to the other members, in both directions.
 *
 *     peers_new(), peers_set_node(), peers_serve()     at start
 *     peers_set_members()        at start, and for each new member list
 *     peers_send(), peers_forward(), peers_report(), peers_forward_reply()
 *                                effects of the node (struct node_env)
 *     peers_flush()              once per event loop iteration
 *
 * There are four connections to each member: for appends, for all other Raft
 * messages, for requests that are forwarded to the leader, and for forwarded
 * lease requests. So a heartbeat or a keepalive never waits behind data, in
 * either direction. Each stream begins with a Hello. A Hello is rejected if it
 * comes from another cluster, is meant for another member, or comes from a
 * member that was removed or has lost its data (A15, F6).
 *
 * The two Raft connections are always open, between followers too. If one is
 * lost, it is opened again every reconnect_ms; every 100 ms while there are
 * messages to send; and immediately when the other member connects. The other
 * two are opened as soon as the member has responded, or for a request. While a
 * connection is down, Raft messages are dropped. node_on_forward_unsent()
 * reports the requests that certainly were not sent.
 *
 *     MEMBER --- not in the list, and removed ---> REMOVED
 *       |  ^                                          |
 *       |  +---- in the list ----+                    | removed_contact_ms
 *       |                        |                    v
 *       +-- not in the list --> UNLISTED --no stream--> freed
 *
 * An UNLISTED member has connected to this member, but is not in this member's
 * list, which may be old (§4.1). The link to a REMOVED member is kept for a
 * while, so that the member learns of its removal.
 *
 * Main thread.
 */
#ifndef PAWL_PEERS_H
#define PAWL_PEERS_H

#include "peer.pb-c.h"
#include "proto/rpc/rpc.h"
#include "raft/raft.h"
#include "server/base/histogram.h"

struct member;
struct node;
struct trust;

#define PEERS_RAFT_PATH "/pawl.peer.v1.Peer/Raft"
#define PEERS_PROTOCOL_VERSION 1 /* Hello.version */
/* The largest message between members. The limit does not depend on any
 * flag. */
#define PEERS_MESSAGE_BYTES_MAX ((size_t)64 << 20)
static_assert(RAFT_ENTRY_BYTES_MAX + (8 << 20) <= PEERS_MESSAGE_BYTES_MAX,
              "the largest entry may follow a batch of others");

struct peers;

/*
 * The reasons for which a member cannot stay in its cluster, so that its
 * process must exit. This module reports the first three, and the daemon finds
 * the others.
 */
enum peers_rejection {
    PEERS_REMOVED = 1, /* this member was removed from the cluster */
    PEERS_LOST_DATA,   /* this member's id belongs to another data directory */
    PEERS_DUPLICATE_MEMBER, /* another process has been connected with this
                         member id for PEERS_DUPLICATE_MS */
    PEERS_TOO_OLD,          /* see node_is_too_old() */
    PEERS_TOO_SMALL,        /* see server/daemon/capacity.h */
    PEERS_SPLIT_BRAIN,      /* see server/join/splitbrain.h */
};

/*
 * How long rejections must continue before PEERS_DUPLICATE_MEMBER is reported;
 * see deadline.h. After a power failure the other members may still have open
 * connections of this member's previous process; they notice within seconds
 * that these connections are dead.
 */
#define PEERS_DUPLICATE_MS 10000

/*
 * Returns the time that one attempt to connect to a member and to receive its
 * Hello may take: four round trips (TCP, TLS, HTTP/2, Hello) of at most an
 * election timeout each. This does not include the first lookup of a host name,
 * which may take any time. Attempts fail until that lookup has a result. Nor
 * does it limit the handshake with a member that is reachable but overloaded.
 */
uint64_t peers_attempt_ms(unsigned election_ms);
/* Returns a channel to the peer port at address, with deadlines that fit this
 * election timeout. address is copied, trust is borrowed. */
struct rpc_channel *peers_channel_new(struct rpc_loop *loop,
                                      const struct trust *trust,
                                      const char *address,
                                      unsigned election_ms);

struct peers_config {
    uint64_t cluster_id;
    raft_id self;
    uint64_t incarnation;   /* identifies this process; see peer.proto */
    struct trust *trust;    /* borrowed; see trust.h */
    char *const *peer_urls; /* this member's peer URLs; borrowed */
    size_t n_peer_urls;
    unsigned election_ms;        /* scales all deadlines */
    uint64_t removed_contact_ms; /* how long the connection to a removed member
                                    is kept */

    /*
     * The time between two attempts to connect while there is nothing to send.
     */
    uint64_t reconnect_ms;

    /*
     * If more bytes are queued on a stream, its connection counts as stuck, and
     * messages are dropped. 0 means 64 MiB.
     */
    size_t queued_bytes_max;

    /* May be NULL. */
    void (*on_rejected)(void *context, enum peers_rejection why);
    /* This is called with the Hello of each incoming connection, even if it is
     * rejected. The arguments are borrowed. May be NULL. */
    void (*on_hello)(void *context, const Pawl__Peer__V1__Hello *h,
                     const char *peer_address);
    void *context;
};

struct peers *peers_new(struct rpc_loop *loop, const struct peers_config *c);
void peers_free(struct peers *p);
/* Announce an orderly stop to the other members, so that they do not take it
 * for a lost connection. rpc_loop_flush() sends the messages. */
void peers_stop(struct peers *p);

/*
 * Set the node that receives the messages, once, before the loop runs. The node
 * is borrowed.
 */
void peers_set_node(struct peers *p, struct node *node);
/* Add the Peer service to the server of the peer port. */
void peers_serve(struct peers *p, struct rpc_server *server);
/*
 * Returns a member's key, or an empty slice if it is unknown. The key in the
 * state machine takes precedence. Otherwise the key comes from the newest
 * configuration at startup, from the list of another member, or from the
 * member's first Hello to this process.
 */
struct slice peers_key_of(const struct peers *p, raft_id id);
/* Returns the applied members with their peers_key_of(), for a message. The
 * list is from the arena, and borrows from the state machine. */
Pawl__Command__V1__Member **peers_list_members(const struct peers *p,
                                               struct arena *arena, size_t *n);
/* Connect to these members, except to this member itself. A connection that
 * works is kept, even if the list has another address for its member. */
void peers_set_members(struct peers *p, const struct member *members, size_t n);

/*
 * Record the keys of these members. If this member has no member list yet, in
 * its state machine or its log, also connect to them.
 */
void peers_bootstrap(struct peers *p, const struct member *members, size_t n);

/*
 * Connect to all members again without the usual delay, to learn the key of a
 * member that has just started.
 */
void peers_connect_soon(struct peers *p);
/*
 * Should this member ask other servers for their member list? It should if it
 * has no leader or no connection, and it either has no list or has just
 * rejected a peer whose key is unknown.
 */
bool peers_needs_member_list(const struct peers *p);

/* Is the Raft connection to this member up? It is up once the member's Hello
 * has arrived. */
bool peers_is_linked(const struct peers *p, raft_id id);
/* Is the Raft connection down because the two members have different cluster
 * secrets, or because only one of them has a secret? */
bool peers_secret_differs(const struct peers *p, raft_id id);
/*
 * Returns the highest feature level that the member supports, or 0 if it is not
 * connected.
 */
unsigned peers_level_of(const struct peers *p, raft_id id);

/* The state of the Raft connection to a member, for log lines and metrics. */
struct peers_state {
    raft_id id;
    /* Valid until the next peers_set_members() or peers_flush(). */
    const char *address;
    bool up;

    /* Time since the last byte was received, or since the link was made. */
    uint64_t idle_ms;

    /* Why the connection was lost or could not be opened; or "". */
    const char *failure;

    /* The round-trip times of a ping that is sent every few seconds. */
    const struct histogram *round_trips;
    uint64_t n_unsent; /* Raft messages dropped while the connection was down */
    uint64_t sent_bytes, received_bytes; /* the sizes of the Raft messages */
};
/* Describe the link with index i. Returns false if there is no such link. */
bool peers_state_at(const struct peers *p, size_t i, struct peers_state *s);

/*
 * The functions below are for the streams of other services between members.
 * peers_hello() fills the Hello that this member sends; its strings are
 * borrowed from the config. peers_accept_hello() checks a received Hello, and
 * returns its sender. If it rejects the Hello, it finishes the call and returns
 * 0.
 */
void peers_hello(const struct peers *p, raft_id to, Pawl__Peer__V1__Hello *h);
/* Does the caller have the key of the server at the listed address of that
 * member? The published key is ignored. Returns ST_OK or
 * ST_UNKNOWN_MEMBER_KEY. */
enum status peers_check_address(const struct peers *p, raft_id id,
                                const struct rpc_call *c);
/* Log that a call is rejected, at most once a minute for each reason, because a
 * rejected member connects again every 100 ms. h may be NULL. */
void peers_log_rejection(struct peers *p, const struct rpc_call *c,
                         const Pawl__Peer__V1__Hello *h, enum status why,
                         const char *text);
/* Is the caller the member of this cluster that its Hello names? Returns ST_OK,
 * or the reason to reject it. h may be NULL. */
enum status peers_check_hello(const struct peers *p, const struct rpc_call *c,
                              const Pawl__Peer__V1__Hello *h);
/* Is this channel of peers_open_channel() connected to the member itself? If
 * not, no data may be sent on it. */
bool peers_is_server(const struct peers *p, raft_id id,
                     const struct rpc_channel *ch);

/* Returns the TLS context of this member. */
struct tls *peers_tls(const struct peers *p);

/* Returns a new channel to the address of that member, which the caller frees,
 * or NULL if there is no link to the member. */
struct rpc_channel *peers_open_channel(const struct peers *p, raft_id id);
raft_id peers_accept_hello(struct peers *p, struct rpc_call *c,
                           const Pawl__Peer__V1__Hello *h);

/* Effects of struct node_env; context is the struct peers. All arguments are
 * copied. */
void peers_send(void *context, const struct raft_message *messages, size_t n);
void peers_forward(void *context, raft_id to,
                   const Pawl__Peer__V1__Forward *item);
void peers_report(void *context, const Pawl__Peer__V1__Report *report);
void peers_forward_reply(void *context, raft_id to,
                         const Pawl__Peer__V1__ForwardResult *item);
/* Call this once per event loop iteration. It sends the collected requests
 * and results, connects again where needed, and frees links that are no longer
 * used. */
void peers_flush(struct peers *p);

#endif
