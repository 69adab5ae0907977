/*
 * compact.h - automatic compaction of the history of keys. The Raft log is
 * compacted in state.c. Main thread.
 */
#ifndef PAWL_NODE_COMPACT_H
#define PAWL_NODE_COMPACT_H

#include "server/node/base.h"

/* Propose a compaction if one is due. *due_ms is the only state of this part: a
 * time of node_boot_ms(), which starts as 0. */
void node_compaction_tick(struct node *n, uint64_t *due_ms);

#endif
