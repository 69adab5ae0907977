/*
 * internal.h - what the parts of peers.h share.
 */
#ifndef PAWL_PEERSINTERNAL_H
#define PAWL_PEERSINTERNAL_H

#include <sys/queue.h>

#include "server/base/histogram.h"
#include "server/peers/peers.h"
#include "server/state/members.h"

#define ROUND_TRIP_MS 4000 /* time between measurements of the round trip */
#define RECONNECT_MS 100
/* The minimum time between two log lines about rejections. */
#define REJECTED_LOG_MS 60000

/* Messages that are collected until peers_flush(). */
struct batch_buffer {
    struct arena arena;
    void **items;
    size_t n, capacity;
};

/*
 * One of the streams that this member opens to another member, each on a
 * separate connection.
 */
struct peer_stream {
    struct link *link;
    const char *path;
    /* The type of the messages that the other member sends on this stream. */
    const ProtobufCMessageDescriptor *answer;
    struct rpc_channel *channel;
    struct rpc_call *call; /* NULL while the stream is closed */
    /*
     * When the last attempt to open it began; 0 allows the next one
     * immediately.
     */
    uint64_t opened_ms;
    unsigned n_unknown; /* consecutive rejections because of an unknown key */
    bool hello_sent;    /* this member's Hello was sent */
    bool up;            /* the other member's Hello was received */
    bool no_answer; /* the last stream was closed before a Hello was received */
    struct batch_buffer *batch; /* requests to send; NULL for Raft */
    /* The last stream was rejected, and channel still has that connection. */
    bool rejected;
};

enum link_kind { LINK_MEMBER, LINK_UNLISTED, LINK_REMOVED };

struct link {
    struct peers *peers;
    raft_id id;
    enum link_kind kind;
    uint64_t until_ms; /* when a LINK_REMOVED is freed */
    bool listed;       /* in the list that peers_set_members() is reading */
    char *address;     /* the address in use: listed_address or hello_address */
    char *listed_address; /* the address in the member list */

    /* The address in the member's last Hello; NULL: none yet. */
    char *hello_address;

    LIST_HEAD(, inbound) inbounds;
    uint64_t received_ms; /* when the last byte was received on the Raft
                             connection */

    /*
     * Why the last Raft stream was closed. It is empty if the stream is up, or
     * has never been closed.
     */
    char failure[192];

    /* The incarnation of the process that has opened the inbound streams. */
    uint64_t incarnation;

    /*
     * The highest feature level that the member supports, valid while raft.up
     * is set.
     */
    unsigned level;

    uint64_t timed_ms; /* when round_trips was updated last */
    struct histogram round_trips;
    uint64_t n_unsent, sent_bytes, received_bytes; /* see struct peers_state */

    /*
     * When the inbound streams were last pinged. They are pinged if another
     * process connects with the id of this link.
     */
    uint64_t pinged_ms;

    uint64_t rejected_ms; /* when a rejection on any stream was logged last */
    uint64_t dropped_ms;  /* when an impossible message was last logged, or 0 */
    bool is_alive;        /* an inbound stream answered the last ping */
    /*
     * The time since which the other member has been rejecting this process,
     * because another process is connected with the same member id; or 0.
     */
    uint64_t duplicate_since_ms;
    uint64_t duplicate_last_ms; /* the last rejection for that reason */

    /* log_other_key() has warned; reset when the Raft stream is up. */
    bool other_key_logged;

    /*
     * The stream `raft` has all Raft messages except for the appends. It also
     * represents the whole link in log lines and metrics.
     */
    struct peer_stream raft, appends, forward, lease;

    struct batch_buffer forwards; /* Pawl__Peer__V1__Forward */

    /* Lease requests, which may overtake writes. */
    struct batch_buffer lease_forwards;

    struct batch_buffer replies; /* Pawl__Peer__V1__ForwardResult */
    /* The stream on which the other member sent its last request, or NULL. */
    struct rpc_call *forward_inbound;
};

struct peers {
    struct rpc_loop *loop;
    struct peers_config config;
    struct node *node;
    struct link **links; /* ascending by id */
    size_t n_links;
    struct members expected; /* keys that the state machine may not have yet */
    uint64_t announced_ms;   /* when sum_of_keys() was last computed */

    /* The sum_of_keys() of the member list that was last sent. */
    uint64_t announced_sum;

    /* When a rejection for each reason was last logged, or 0. */
    uint64_t rejected_ms[STATUS_COUNT];
    /* Until this time, reconnect every RECONNECT_MS. */
    uint64_t fast_reconnect_until_ms;
    struct arena arena;
};

/* A stream that another member opened. */
struct inbound {
    LIST_ENTRY(inbound) entry; /* in link->inbounds */
    struct rpc_call *call;
    struct link *link;    /* NULL until its Hello was accepted */
    bool is_raft;         /* Peer.Raft */
    size_t partial_bytes; /* rpc_call_partial_bytes() in the last iteration */
};

/*
 * Each of the following files calls only the files that are listed before it.
 * peers.c and serve.c come last.
 */

/* ---- roster.c ------------------------------------------------------------ */

/* Returns NULL if there is no link to that member. */
struct link *peers_find_link(const struct peers *p, raft_id id);
/* The members that the state machine has applied. */
const struct members *peers_known_members(const struct peers *p);
/* The id and name of the member at the other end, for log lines. */
struct member_label link_label(const struct link *k);
/*
 * Returns true if the Hello names a key other than the known key of its sender.
 * This applies only with CA-signed certificates, where the connection itself
 * does not show the key.
 */
bool peers_names_other_key(const struct peers *p,
                           const Pawl__Peer__V1__Hello *h);
/* Keep a member key until the state machine has one. Only the first key
 * for an id is kept. */
void peers_expect_key(struct peers *p, raft_id id, struct slice key);
/*
 * Call peers_expect_key() for the sender of an accepted Hello. key is the key
 * of the connection, or NULL if the connection has no key.
 */
void peers_remember(struct peers *p, const Pawl__Peer__V1__Hello *h,
                    const uint8_t *key);
/* Call peers_expect_key() for all members of a list. */
void peers_expect_keys(struct peers *p, Pawl__Command__V1__Member *const *list,
                       size_t n);

/* ---- hello.c ------------------------------------------------------------- */

/* Send a Hello that lists all members with their keys, so that a member with an
 * old list accepts the newer members. */
void peers_announce_members(struct peers *p, struct rpc_call *c, raft_id to);
/* Is a process with another incarnation connected as the member of k, and does
 * it answer pings? Then the new process must be rejected: the data directory
 * may have been copied, and the two processes would vote twice. */
bool peers_is_duplicate(struct link *k, uint64_t incarnation);
/* Returns the text for a rejection, which is static or from the arena. For
 * ST_DUPLICATE_MEMBER it names the connected process; otherwise k may be
 * NULL. */
const char *peers_rejection_text(const struct link *k, enum status fault,
                                 struct arena *arena);
/*
 * The member of k has ended this member's Raft stream with the status why. If
 * the status has been ST_DUPLICATE_MEMBER for PEERS_DUPLICATE_MS, call
 * on_rejected.
 */
void peers_check_duplicate(struct link *k, enum status why);

/* ---- link.c -------------------------------------------------------------- */

/* Make a link and add it to p->links, which stays sorted by id. address is
 * copied. */
struct link *link_new(struct peers *p, raft_id id, const char *address);
/* Remove the stream from its link, if it has one. */
void inbound_leave(struct inbound *in);
/* Close the streams that the other member has opened, with that status. */
void link_end_inbounds(struct link *k, enum status why);
/*
 * Open those of the two Raft streams that are closed, unless their last attempt
 * began less than retry_delay_ms ago. The stream for appends opens only after
 * the other one is up.
 */
void link_connect(struct link *k, uint64_t retry_delay_ms);
/* Send the collected items. Without a stream they are dropped. */
void link_flush_forwards(struct link *k);
void link_flush_replies(struct link *k);

/*
 * The next three functions free channels, so they must not be called from a
 * callback of the loop.
 */

/* Free a link, and close its inbound streams with the status why. */
void link_free(struct link *k, enum status why);
/* Connect to another address. All other fields keep their values. */
void link_set_address(struct link *k, const char *address);
/* Replace the connection of each stream that was rejected, so that its next
 * attempt begins with a new handshake. */
void link_reconnect(struct link *k);

#endif
