/*
 * repair.h - carries out a repair plan over the network, before a member takes
 * part.
 *
 * It starts no Raft: so it neither votes nor acknowledges nor serves. It asks
 * the other members for what it lacks and answers what they ask (fetch.h). What
 * to ask, and what it comes to: repairplan.h. The new raft.db is written by
 * datadir_repair_end().
 */
#ifndef PAWL_REPAIR_H
#define PAWL_REPAIR_H

#include "proto/rpc/rpc.h"
#include "server/recovery/fetch.h"
#include "server/recovery/repairplan.h"
#include "server/snapshot/statereceiver.h"

struct repair_net {
    struct rpc_loop *loop;
    struct fetch *fetch;                 /* of the peer port, which listens */
    struct statereceiver *statereceiver; /* likewise */
    const char *data_dir;                /* borrowed until the end */
    uint64_t cluster_id;
    raft_id self;
    uint64_t incarnation;          /* of this process; see peer.proto */
    const struct applier *applier; /* the state, as far as there is one */
    struct trust *trust;           /* borrowed; NULL: clear text */
    const struct member *members;  /* whose keys are known; borrowed */
    size_t n_members;
};

enum repair_result {
    REPAIR_UNDER_WAY,
    REPAIR_THROUGH, /* the plan is */
    REPAIR_REMOVED, /* from the cluster, as a member says */
};

struct repair;

/* Asks and answers from now on, in the loop. net is copied, plan borrowed. */
struct repair *repair_begin(const struct repair_net *net,
                            struct repair_plan *plan);
enum repair_result repair_result(const struct repair *r);
void repair_end(struct repair *r); /* NULL is fine */

#endif
