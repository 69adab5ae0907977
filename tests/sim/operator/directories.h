/*
 * directories.h - an operator who wipes the data directories of the members,
 * moves them away, swaps them and returns them, in any order.
 *
 * R5  No member serves an empty store, or lower tokens, as the successor of one
 *     that had data, unless the operator has asked for a new cluster: by
 *     starting an initial member whose flags name only machines without data.
 *     Even then an empty cluster stops when a member with the real data
 *     connects to it. A member with the real data never stops for another
 *     cluster.
 */
#ifndef TESTS_SIM_DIRECTORIES_H
#define TESTS_SIM_DIRECTORIES_H

#include "tests/sim/operator/scenario.h"

/* The cluster must be healthy. Returns true if all members have their data
 * again, and are started. Otherwise all are down, and the cluster needs a
 * restore: a directory was destroyed, or its member may have been replaced. */
bool directories_shuffle(struct scenario *s);

#endif
