/*
 * bounds.h - nothing grows without bound (O12): what a member has on its disk,
 * waiting and under way stays within what its configuration, and the state that
 * all agreed on, make of it.
 */
#ifndef TESTS_SIM_BOUNDS_H
#define TESTS_SIM_BOUNDS_H

#include "tests/sim/node/process.h"

/* Its log is another now. */
void bounds_note_log(struct process *p);
/* Check the sizes of its files. Call it now and then. */
void bounds_check(struct process *p);
/* Its clock ticks. */
void bounds_tick(struct process *p);
/* state.db holds all up to index, and the node knows. */
void bounds_check_compaction(struct process *p, raft_index index);

/* Faults are over and clients are idle: is nothing waiting or under way? */
bool bounds_is_idle(const struct cluster *c);
/* Then: no more than that, and no file that is of no use. */
void bounds_check_idle(struct cluster *c);

#endif
