/*
 * identify.h - pawl.peer.v1.Peer/Identify, both sides: a server asks others for
 * their cluster and its members. A server without data decides in join.h what
 * follows from the responses. Main thread.
 */
#ifndef PAWL_IDENTIFY_H
#define PAWL_IDENTIFY_H

#include "server/options/options.h"
#include "server/peers/peers.h"
#include "server/state/members.h"

/* The service. Zero-initialised, it rejects each request: a member that cannot
 * read its data yet must not be taken for one without data. */
struct identify {
    struct rpc_loop *loop;
    struct trust *trust;
    const struct options *options;
    /* Not NULL: this server has no data, and would be that founding member. */
    const struct member *founder;
    uint64_t flags_hash, backup_hash; /* with founder; see peer.proto */
    uint64_t n_creates; /* how often it responded to a request with creates */
    struct node *node;  /* both: once the member runs */
    struct peers *peers;
    struct identify_round *round; /* of identify_tick(); NULL: none */
    uint64_t next_ms;
};

/* s and all that it points to are borrowed. */
void identify_serve(struct identify *s, struct rpc_server *server);
/* A running member whose list of members is empty, or so old that it rejects a
 * caller as unknown, asks the servers of --initial-cluster for theirs, each
 * second, until it is connected and has a leader. Free s->round at the end. */
void identify_tick(struct identify *s);

/* One request of a round. */
struct identify_call {
    const struct member *server;
    char *address;
    const Pawl__Peer__V1__IdentifyResponse *response; /* NULL: see error */
    const char *error;
    struct identify_round *round;
    struct rpc_channel *channel;
};

/* One request to each address of several servers at once. */
struct identify_round {
    struct identify_call *calls;
    size_t n;
    size_t n_open; /* 0: the round is over. Each call has a deadline */
    struct arena arena;
};

/* Ask all servers but the one with own_name. rq is borrowed for the call, the
 * others for the round. */
struct identify_round *identify_ask(const struct identify *s,
                                    const struct member *servers, size_t n,
                                    const char *own_name,
                                    const Pawl__Peer__V1__IdentifyRequest *rq);
/* Not from inside a callback of its calls. NULL is fine. */
void identify_round_free(struct identify_round *r);

#endif
