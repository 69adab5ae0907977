/*
 * compact.h - automatic compaction of the history of keys. The Raft log is
 * compacted in state.c. Main thread.
 */
#ifndef PAWL_NODE_COMPACT_H
#define PAWL_NODE_COMPACT_H

#include "server/node/base.h"

/* Set the size of state.db, as a multiple of the size up to which old revisions
 * are retained. */
void node_set_disk_load(struct node *n, double load);

/* ---- for the other parts of the node ------------------------------------- */

/* Returns the oldest revision for which this member has space, or 0 if it does
 * not ask for a compaction. */
int64_t node_wanted_compaction(const struct node *n);
/* On the leader, propose a compaction if one is due. *due_ms is in
 * node_boot_ms() time, and is initially 0. */
void node_compaction_tick(struct node *n, uint64_t *due_ms);

#endif
