/*
 * learner.h - learners that have too little memory or disk space for the data.
 * Main thread.
 */
#ifndef PAWL_NODE_LEARNER_H
#define PAWL_NODE_LEARNER_H

#include "server/node/base.h"

enum node_shortage { NODE_LACKS_NOTHING, NODE_LACKS_MEMORY, NODE_LACKS_SPACE };
/*
 * Returns which resource a learner, which may be this member, is short of for
 * the data that the voters accept. A voter is never short of anything, because
 * its limits make the cluster reject writes.
 */
enum node_shortage node_learner_shortage(const struct node *n, raft_id id);

#endif
