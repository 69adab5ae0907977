/*
 * identify.h - "who am I?", asked by a server without data of those who have
 * some: pawl.peer.v1.Peer/Identify, both sides. Main thread.
 */
#ifndef PAWL_IDENTIFY_H
#define PAWL_IDENTIFY_H

#include "proto/rpc/rpc.h"
#include "server/log/vow.h"
#include "server/node/node.h"
#include "server/peers/peers.h"
#include "server/state/members.h"

/* ---- those who have data ------------------------------------------------- */

struct identify;

struct identify *identify_new(void);
void identify_free(struct identify *s); /* after the server; NULL is fine */
void identify_serve(struct identify *s, struct rpc_server *server);
/* We have a data directory and cannot tell from it yet: who asks is refused. It
 * would take "I have no data" for "nobody knew you". */
void identify_expect_node(struct identify *s);
/* From now on there is something to tell. All are borrowed; vow: ours (while it
 * is held, some of what we knew is lost), or NULL. */
void identify_set_node(struct identify *s, struct node *node,
                       struct peers *peers, uint64_t cluster_id,
                       const struct vow *vow);

/* ---- those who have none ------------------------------------------------- */

struct identify_question {
    char *const *addresses; /* of peer ports: all are asked at once */
    const size_t *servers;  /* which server each address is of; NULL: another */
    size_t n_addresses;
    uint64_t cluster_id, member_id; /* who we think that we are; 0: no idea */
    bool founds;                    /* the cluster, as far as we know */
    char *const *peer_urls;
    size_t n_peer_urls;
    bool rejoin; /* see peer.proto */
    uint64_t timeout_ms;
    struct trust *trust; /* borrowed; NULL: clear text */
};

/* The answer that says most; release it. */
struct identity {
    bool found; /* somebody with data answered; else error says what came */
    size_t n_knowing, n_empty; /* servers that answered: those with data, and
                                  those without */
    uint64_t cluster_id;
    uint64_t member_id; /* with our URLs; 0: nobody */
    uint64_t store_id;  /* that it is known to have had; 0: it never ran */
    bool removed;       /* who we thought that we are was a member of it */
    struct members members;
    char error[256];
};

/* Asks; q is borrowed until it is over, which it is when all have answered or
 * the time is up. The loop must run meanwhile. */
struct identify_round *identify_ask(struct rpc_loop *loop,
                                    const struct identify_question *q);
bool identify_is_over(const struct identify_round *r);
/* The end, over or not. Not from inside the loop's callbacks. */
void identify_end(struct identify_round *r, struct identity *out);
void identity_release(struct identity *identity);

#endif
