/*
 * corruption.h - corruption of data on disk and in memory: bits flip, writes
 * are misdirected, confirmed writes are lost, or a member's state diverges.
 *
 * Only corruption that pawl must survive is injected
 * (server/recovery/README.md). README.md in this folder lists what that leaves
 * out.
 */
#ifndef TESTS_SIM_CORRUPTION_H
#define TESTS_SIM_CORRUPTION_H

#include "tests/sim/node/process.h"

enum corruption_kind {
    CORRUPTION_BIT_FLIP,  /* some bits of a file flip */
    CORRUPTION_MISDIRECT, /* a sector is written over another, or two exchanged
                           */
    CORRUPTION_LOSE,      /* a write was confirmed and dropped */
    /* A different entry is corrupted on each member at the same time. */
    CORRUPTION_DISJOINT,
    CORRUPTION_DIVERGE, /* one member's state changes in memory */
};

/*
 * True if the member's log may be found corrupt, if it abstains from elections,
 * or if it may need a snapshot for a lost state.
 */
bool corruption_is_unrepaired(const struct process *p);
/* Corrupt this member, if that is allowed now. It need not be running. */
void corruption_inject(struct cluster *c, struct process *p,
                       enum corruption_kind kind);

#endif
