/*
 * advertise.h - once after each start, compares the peer URLs that the member
 * list has for this member with its flags. If they differ, a single-member
 * cluster updates the list; a member of a larger cluster logs what the operator
 * should do. The member of a single-member cluster also logs if its key is not
 * the listed one, because no other member can report that. Main thread.
 */
#ifndef PAWL_ADVERTISE_H
#define PAWL_ADVERTISE_H

#include "server/node/proposal.h"
#include "server/options/options.h"

/* Zero-initialise it. */
struct advertise {
    struct node_proposal update; /* must be first: see on_updated() */
    struct arena arena;          /* the memory of update */
    uint64_t since_ms;           /* when advertise_check() was first called */
    bool is_done;
};

/* Call this before each node_iteration(), until is_done is set. self is this
 * member as its flags describe it. */
void advertise_check(struct advertise *a, struct node *n,
                     const struct options *o, const struct member *self);
/* Log a warning for each peer URL of m that --listen-peer-urls does not
 * serve. */
void advertise_warn_unless_listening(const struct options *o,
                                     const struct member *m);

#endif
