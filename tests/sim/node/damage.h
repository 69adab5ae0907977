/*
 * damage.h - damage to data on disk and in memory: bits flip, writes are
 * misdirected, confirmed writes are lost, or a member's state diverges.
 *
 * Only damage that pawl must survive is done (server/recovery/README.md).
 * README.md in this folder lists what that leaves out.
 */
#ifndef TESTS_SIM_DAMAGE_H
#define TESTS_SIM_DAMAGE_H

#include "tests/sim/node/process.h"

enum damage {
    DAMAGE_BIT_FLIP,  /* some bits of a file flip */
    DAMAGE_MISDIRECT, /* a sector is written over another, or two exchanged */
    DAMAGE_LOSE,      /* a write was confirmed and dropped */
    /* A different entry is corrupted on each member at the same time. */
    DAMAGE_DISJOINT,
    DAMAGE_DIVERGE, /* one member's state changes in memory */
};

/*
 * True if the member's log may be found damaged, if it abstains from elections,
 * or if it may need a snapshot for a lost state.
 */
bool damage_is_unrepaired(const struct process *p);
/* Damage this member, if that is allowed now. It need not be running. */
void damage_inject(struct cluster *c, struct process *p, enum damage kind);

#endif
