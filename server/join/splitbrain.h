/*
 * splitbrain.h - decides from the Hello message of a connecting member that
 * this member belongs to a second cluster, and must stop until an operator
 * decides. README.md has the rule. Main thread.
 */
#ifndef PAWL_SPLITBRAIN_H
#define PAWL_SPLITBRAIN_H

#include "server/node/read.h"
#include "server/options/options.h"

/* How well the peer port is protected. */
struct splitbrain_config {
    bool is_exposed;    /* other machines can reach the peer port */
    bool authenticates; /* each caller has the secret, or a certificate */
};

struct splitbrain {
    struct node_read read; /* must be first: on_read() casts it to this */
    struct splitbrain_config config;
    struct node *node;
    const struct options *options;
    /* This member in its flags; NULL if its id does not follow from them. */
    const struct member *founder;
    uint64_t wait_ticks; /* for how much longer clients wait */
    bool has_had_leader; /* since the start */
    raft_id unknown; /* the unknown caller that the read index is for; or 0 */
    bool is_found;   /* the result: this member must stop */
};

/* Does the Hello show that a member of the caller's cluster has run at the
 * address of self, with the token of these options? Pure. */
bool splitbrain_is_trace(const Pawl__Peer__V1__Hello *h,
                         const struct options *o, const struct member *self);

/* Call this at each start. o and node are borrowed; the node must be freed
 * before s. */
void splitbrain_init(struct splitbrain *s, struct splitbrain_config config,
                     const struct options *o, struct node *node,
                     unsigned tick_ms);
void splitbrain_tick(struct splitbrain *s);
/* Call this for the Hello of each caller, whether it is accepted or not. */
void splitbrain_on_hello(struct splitbrain *s, const Pawl__Peer__V1__Hello *h,
                         const char *caller_address);
/* Returns true while the member must not accept clients, because members of the
 * real cluster may still call. */
bool splitbrain_is_waiting(const struct splitbrain *s);

#endif
