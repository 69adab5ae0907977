/*
 * upgrades.h - members of two releases (J9). In some runs each start runs
 * either this release or the next one (tests/next_release.h), so members are
 * upgraded and rolled back at any time, and old ones join.
 */
#ifndef TESTS_SIM_UPGRADES_H
#define TESTS_SIM_UPGRADES_H

#include "tests/sim/node/process.h"

/* Draw the release for the next start of p. */
const struct release *upgrades_draw_release(struct process *p);
/* The reference has just applied an entry that needs this feature level. */
void upgrades_record_entry(struct cluster *c, raft_index index, unsigned level);
/* The feature level of the cluster after this committed entry. */
unsigned upgrades_level_at(const struct cluster *c, raft_index index);
/* p forwards this encoded command. The first one of a level needs the support
 * of all voters, and of all learners that are connected. */
void upgrades_check_forward(struct process *p, ProtobufCBinaryData command);
/* p has rejected a command of the next release, so one must lack that support.
 */
void upgrades_check_rejection(struct process *p);
/* After an event loop iteration: p has applied nothing that it does not
 * support. */
void upgrades_check_member(struct process *p);
/*
 * Record that p has exited, or has not started, because it is too old. Its next
 * start runs the next release.
 */
void upgrades_record_too_old(struct process *p);

#endif
