/*
 * boot.h - how a member starts: its data directory, as
 * server/recovery/datadir.h finds it; if that is damaged, a repair from the
 * other members; then its node. And the oracles about what it finds there.
 */
#ifndef TESTS_SIM_BOOT_H
#define TESTS_SIM_BOOT_H

#include "tests/sim/events.h"
#include "tests/sim/node/process.h"

/* If the disk refuses it tries again later. */
void boot(struct process *p);
/* Then it is not up, but has work under way. */
bool boot_is_repairing(const struct process *p);
/* Other members, which member it is: it has no data. */
bool boot_is_asking(const struct process *p);
/* Does it take that event though it is not up? */
bool boot_takes(const struct process *p, const struct event *e);
/* With each tick until it is up. */
void boot_step(struct process *p);

/* What of its log counts, at that place: it may have acknowledged the entry
 * before its log lost its end. */
const struct history *boot_counts(const struct process *p, raft_index index,
                                  const struct place *at);
/* Its log had lost its end, and its disk does not show yet that it may vote. */
bool boot_must_abstain(const struct process *p);
/* It sends m. After its log lost its end it must abstain; and no vote may go to
 * a candidate that lacks a committed entry of the lost log. */
void boot_check_message(struct process *p, const struct raft_message *m);

#endif
