/*
 * bounds.h - checks that nothing grows without bound (O12). A member's files,
 * queues and open requests must stay within limits that follow from its
 * configuration and the committed state.
 */
#ifndef TESTS_SIM_BOUNDS_H
#define TESTS_SIM_BOUNDS_H

#include "tests/sim/node/process.h"

/* Record that the member's log has changed. */
void bounds_record_log(struct process *p);
/* Check the sizes of the member's files. Call it periodically. */
void bounds_check(struct process *p);
/* Call it at each tick of the member. */
void bounds_tick(struct process *p);
/*
 * Check the log's compaction when the node learns that state.db holds all
 * entries up to index.
 */
void bounds_check_compaction(struct process *p, raft_index index);

/*
 * Returns true if no work is pending. Call it when the faults are over and the
 * clients are idle.
 */
bool bounds_is_idle(const struct cluster *c);
/* Check that an idle cluster has nothing pending, and no unneeded files. */
void bounds_check_idle(struct cluster *c);

#endif
