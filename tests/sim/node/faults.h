/*
 * faults.h - faults of a cluster of whole nodes: processes, machines, clocks,
 * network and disks, drawn by the weights of the options.
 */
#ifndef TESTS_SIM_FAULTS_H
#define TESTS_SIM_FAULTS_H

#include "tests/sim/node/process.h"

/* EVENT_FAULT: inject a random fault, and schedule the next one. */
void faults_inject(struct cluster *c);
/* EVENT_TARGETED_FAULT: inject a fault, if it is still the same process. */
void faults_inject_targeted(struct cluster *c, struct process *p,
                            uint64_t generation);
/* EVENT_ISOLATE: cut the member off from all other members. */
void faults_isolate(struct cluster *c, struct process *p);
/* How fast a machine's clock may run, in ppm. */
uint64_t faults_draw_rate(struct cluster *c);

#endif
