/*
 * leader.h - the log lines about changes of the leader. docs/monitoring.md
 * explains each of them to operators. Main thread.
 */
#ifndef PAWL_NODE_LEADER_H
#define PAWL_NODE_LEADER_H

#include "server/node/base.h"

/* Logs why this member has just lost its leader, or its own leadership. */
void node_log_leader_loss(const struct node *n);

#endif
