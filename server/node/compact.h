/*
 * compact.h - automatic compaction of the history of keys. The Raft log is
 * compacted in state.c. Main thread.
 */
#ifndef PAWL_NODE_COMPACT_H
#define PAWL_NODE_COMPACT_H

#include "server/node/base.h"

/* Set the size of state.db, as a multiple of the size up to which old revisions
 * are cheap. */
void node_set_disk_load(struct node *n, double load);

/* ---- for the other parts of the node ------------------------------------- */

/* Another member has no room for the revisions before this one. */
void node_on_compaction_request(struct node *n, int64_t revision);
/* Propose or request a compaction if one is due. *due_ms is a time of
 * node_boot_ms(), which starts as 0. */
void node_compaction_tick(struct node *n, uint64_t *due_ms);

#endif
