/*
 * leader.h - the log lines about changes of the leader.
 * docs/reference/log-messages.md explains each of them to operators. Main
 * thread.
 */
#ifndef PAWL_NODE_LEADER_H
#define PAWL_NODE_LEADER_H

#include "server/node/base.h"

/* Logs why this member has just lost the leader of that term, or its own
 * leadership. If it has lost several leaders since, the last loss counts. */
void node_log_leader_loss(const struct node *n, raft_term term,
                          bool was_leader);

#endif
