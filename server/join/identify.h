/*
 * identify.h - both sides of Peer.Identify, with which a server asks others for
 * their cluster and its members. For a server without data, join.h interprets
 * the responses. Main thread.
 */
#ifndef PAWL_IDENTIFY_H
#define PAWL_IDENTIFY_H

#include "server/options/options.h"
#include "server/peers/peers.h"
#include "server/state/members.h"

/* The state of the service. While initial_member and node are NULL, it rejects
 * each request: a member that cannot read its data yet must not be taken for a
 * member without data. */
struct identify {
    struct rpc_loop *loop;
    struct trust *trust;
    const struct options *options;
    /*
     * While this server has no data, this describes it as a prospective initial
     * member. Otherwise it is NULL.
     */
    const struct member *initial_member;
    /* These are valid while initial_member is set; see peer.proto. */
    uint64_t flags_hash, backup_hash;
    uint64_t n_creates; /* number of responses to requests with `creates` set */
    /* The operator has asked this server for a new cluster. The start may set
     * this at any time. */
    bool bootstrap_requested;
    /* Peers must have the cluster secret, or a certificate of the peer CA. */
    bool has_peer_credentials;
    /* Whoever reaches the peer port can also use the client port, at least
     * while authentication is off. */
    bool serves_any_peer_as_client;
    struct node *node; /* both are set once the member runs */
    struct peers *peers;
    /* The requests of identify_tick(); NULL: none. */
    struct identify_round *round;
    bool wants_member_list; /* use the member lists that the round returns */
    uint64_t asked_ms;      /* when the last round began */
    uint64_t check_ms;      /* the delay before the next check of the flags */
    uint64_t warned_ms;     /* when an ignored member list was last logged */
    /* A server of --initial-cluster that is not a member here, and that was in
     * another cluster in the last round: "NAME (ADDRESS)". Or empty. */
    char foreign_server[256];
};

/* s and all that it points to are borrowed. */
void identify_serve(struct identify *s, struct rpc_server *server);
/*
 * Call this on each tick of a running member. It asks the servers of
 * --initial-cluster for their cluster and its members, in two cases:
 *
 *   - Its member list is empty, or so old that it rejects a peer as
 *     unknown. It asks once a second, until it is connected and has a leader.
 *   - One of these servers is not a member. It asks less and less often, and
 *     warns if that server is in another cluster.
 *
 * The caller frees s->round at the end.
 */
void identify_tick(struct identify *s);

/* One request of a round. */
struct identify_call {
    const struct member *server;
    char *address;
    const Pawl__Peer__V1__IdentifyResponse *response; /* NULL: see error */
    const char *error;
    bool is_denied; /* that error is the cluster's decision */
    struct identify_round *round;
    struct rpc_channel *channel;
};

/* A round sends one request to each address of several servers, in parallel. */
struct identify_round {
    struct identify_call *calls;
    size_t n;
    size_t n_open; /* calls that have not ended; each has a deadline */
    struct arena arena;
};

/* Begin a round with all servers except the one named own_name. rq is borrowed
 * for this call, and the other arguments until the round is freed. */
struct identify_round *identify_ask(const struct identify *s,
                                    const struct member *servers, size_t n,
                                    const char *own_name,
                                    const Pawl__Peer__V1__IdentifyRequest *rq);
/* Do not call this from a callback of the round's calls. NULL is fine. */
void identify_round_free(struct identify_round *r);

#endif
