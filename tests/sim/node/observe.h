/*
 * observe.h - checks what a member does: the log that it writes, the messages
 * that it sends, and the entries that it commits and applies.
 *
 * The member's code is unchanged: its node and its daemon accept an observer
 * (node.h, daemon.h), and the linker redirects the writes of its store.
 */
#ifndef TESTS_SIM_OBSERVE_H
#define TESTS_SIM_OBSERVE_H

#include "tests/sim/node/process.h"

/* For struct daemon_config, whose context is the process. */
void observe_effects(void *context, struct node_env *env);

/* Compare the member with all others. Call it before any message is sent. */
void observe_node(struct process *p);
/* Check the member's commit index before it sends a response, at any time. */
void observe_response(struct process *p);
/* Check the member's state after each iteration of its event loop. */
void observe_state(struct process *p);
/* Check the snapshots that were sent or installed since the last call. */
void observe_snapshots(struct process *p);

#endif
