/*
 * boot.h - starts a member. The start loads the data directory
 * (server/recovery/datadir.h), repairs it from the other members if it is
 * corrupt, and then creates the node. This file also has the oracles that check
 * what the start finds on disk.
 */
#ifndef TESTS_SIM_BOOT_H
#define TESTS_SIM_BOOT_H

#include "tests/sim/events.h"
#include "tests/sim/node/process.h"

/* Start the member. If the disk fails, the start is retried later. */
void boot(struct process *p);
/*
 * Is the member repairing its data? It is not up yet, but has work in progress.
 */
bool boot_is_repairing(const struct process *p);
/* Is the member without data, and asking other members for its id? */
bool boot_is_asking(const struct process *p);
/* Does the member handle this event although it is not up? */
bool boot_takes(const struct process *p, const struct event *e);
/* Continue the start. Call it at each tick until the member is up. */
void boot_step(struct process *p);

/*
 * The history that counts as the member's log at this index. The member may
 * have acknowledged the entry before its log lost its tail.
 */
const struct history *boot_counts(const struct process *p, raft_index index,
                                  const struct history_entry *at);
/*
 * True if the member's log lost its tail, and does not show yet that the member
 * may vote again. An installed snapshot counts once it has replaced the log.
 */
bool boot_must_abstain(const struct process *p);
/*
 * Check a message that the member sends. After its log lost its tail it must
 * abstain; and no vote may go to a candidate that is missing a committed entry
 * of the lost log.
 */
void boot_check_message(struct process *p, const struct raft_message *m);

#endif
