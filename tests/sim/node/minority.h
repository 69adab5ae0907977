/*
 * minority.h - runs whose only fault is a paused or slow minority, and their
 * liveness invariant (O12): at all other members, each request succeeds within
 * two seconds. For a lock request that waits, that time begins when its key
 * holds the lock in the committed log. A renewal that gets a partial response
 * is timed together with its retries.
 */
#ifndef TESTS_SIM_MINORITY_H
#define TESTS_SIM_MINORITY_H

#include <stdint.h>

struct cluster;
struct process;
struct run_options;

/* The most recent pause or slowdown of one member. */
struct minority_fault {
    uint64_t disk_us;      /* the extra time of each batch on the disk */
    uint64_t until_us;     /* when the fault ends */
    uint64_t recovered_us; /* later requests at this member are checked again */
};

/* Turn all faults off, and use a fast network, fast disks and pawld's ticks. */
void minority_set_base_options(struct run_options *o, unsigned n_nodes);
/* Replace the options of some runs with those of such a run. */
void minority_draw(struct run_options *o);
/* Pause or slow down p, unless more than a minority would then be affected. */
void minority_inject(struct cluster *c, struct process *p);
/* The extra time of a batch that p begins now. */
uint64_t minority_disk_us(const struct process *p);
/* Check an attempt that p has responded to, or that its client has canceled. */
void minority_check(struct process *p, uint64_t attempt, uint64_t arrived_us);

#endif
