/*
 * advertise.h - compares a member's peer URLs in the member list with its
 * flags, once after each start. If they differ, a single member takes those of
 * the flags; any other one logs what to do. A single member also logs
 * that its key is not the listed one, since no other member does. Main thread.
 */
#ifndef PAWL_ADVERTISE_H
#define PAWL_ADVERTISE_H

#include "server/node/node.h"
#include "server/options/options.h"

/* Zero-initialised at first. */
struct advertise {
    struct node_proposal update; /* first: its callback gets this */
    struct arena arena;          /* of update */
    uint64_t since_ms;           /* of the first call */
    bool is_done;
};

/* Before each round of the node. self: as the flags describe this member. */
void advertise_check(struct advertise *a, struct node *n,
                     const struct options *o, const struct member *self);
/* Warn of each peer URL of m that --listen-peer-urls does not serve. */
void advertise_warn_unless_listening(const struct options *o,
                                     const struct member *m);

#endif
