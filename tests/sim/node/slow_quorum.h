/*
 * slow_quorum.h - runs in which disks stay slow while leaders fail, and their
 * liveness invariant (O12): a connected quorum whose disks are slow, but not
 * stalled, elects a leader and commits an entry. The time that it may take is
 * proportional to the delays of its disks.
 */
#ifndef TESTS_SIM_SLOW_QUORUM_H
#define TESTS_SIM_SLOW_QUORUM_H

#include <stdint.h>

#include "raft/raft.h"

struct cluster;
struct run_options;

/* The failover that is in progress. */
struct slow_failover {
    raft_term old_term; /* the term of the failed leader; 0: no failover */
    uint64_t began_us;
    uint64_t batch_us; /* the time for one batch on the slowest disk */
};

/* Replace the options of some runs with those of such a run. */
void slow_quorum_draw(struct run_options *o);
/* Check the failover that is in progress, or else begin the next one. */
void slow_quorum_inject(struct cluster *c);

#endif
