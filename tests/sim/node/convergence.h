/*
 * convergence.h - the expected state of the members once faults are over (O12):
 * which ones must have caught up, and which need not, and why.
 */
#ifndef TESTS_SIM_CONVERGENCE_H
#define TESTS_SIM_CONVERGENCE_H

#include <stddef.h>

struct cluster;
struct member;
struct process;

/*
 * True if a machine runs this member, or has one of its addresses and is asking
 * for its id.
 */
bool convergence_has_machine(const struct cluster *c, const struct member *m);
/* True if another member is to replace m. */
bool convergence_is_replaced(const struct cluster *c, const struct member *m);

/*
 * True if p cannot learn of its removal: it was unreachable at that time, and
 * all members whose addresses it has have moved or were replaced since.
 */
bool convergence_is_cut_off(const struct cluster *c, const struct process *p);

/*
 * All members hold and have applied all committed entries; removed members have
 * stopped; members without data are replaced; new machines have learned their
 * member id, if there is one. If not, text gets the member that fails and the
 * reason why it should not: one line. text may be NULL.
 */
bool convergence_is_reached(const struct cluster *c, char *text, size_t size);
/* Describe the members and their states in one line. */
void convergence_show(const struct cluster *c, char *text, size_t size);

#endif
