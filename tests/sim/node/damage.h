/*
 * damage.h - what goes wrong with data at rest, and in memory: bits flip,
 * writes land elsewhere, writes that were confirmed are not there; a state
 * becomes another than the others'.
 *
 * Only damage is done that must be survived (server/recovery/README.md,
 * "Which damage is detected"): see README.md here for what that leaves out.
 */
#ifndef TESTS_SIM_DAMAGE_H
#define TESTS_SIM_DAMAGE_H

#include "tests/sim/node/process.h"

enum damage {
    DAMAGE_ROT,      /* some bits of a file flip */
    DAMAGE_MISPLACE, /* a sector is written over another, or two exchanged */
    DAMAGE_LOSE,     /* a write was confirmed and dropped */
    DAMAGE_DISJOINT, /* all members at once: entries rot, others on each */
    DAMAGE_DIVERGE,  /* in memory: the state of one member becomes another */
};

/* Its log may be found damaged, it abstains, or it may need a snapshot for a
 * lost state. */
bool damage_is_unrepaired(const struct process *p);
/* To that member, if it may be; it need not run. */
void damage_inject(struct cluster *c, struct process *p, enum damage kind);

#endif
