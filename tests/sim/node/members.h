/*
 * members.h - the machines of a cluster of whole nodes, and membership changes:
 * members are added, removed, promoted, moved and replaced through any of them,
 * as with pawlctl. A machine that is to join starts with an empty disk. One
 * whose member was removed stops automatically and may get another disk and
 * another member.
 */
#ifndef TESTS_SIM_MEMBERS_H
#define TESTS_SIM_MEMBERS_H

#include "raft/raft.h"

struct cluster;
struct change_request;
struct process;

/* Set the flags of each machine. */
void machines_init(struct cluster *c);
void machines_release(struct cluster *c);
/*
 * True if all voters still have their data, so that no replacement is needed.
 */
bool machines_voters_have_data(const struct cluster *c);
/*
 * True if all initial members have had data. Before that, no disk may be lost:
 * a member that cannot read its data cannot confirm that another member never
 * had data, so the other member waits. A member under repair waits for that
 * member in turn, because it may be wiped (join.c).
 */
bool machines_initial_members_had_data(const struct cluster *c);
/*
 * True if no initial member has data any more. With flags that name only each
 * other, their machines would create another cluster.
 */
bool machines_would_bootstrap_again(const struct cluster *c);
/* The intact members except p are a quorum of each possible configuration.
 */
bool machines_have_quorum_without(const struct cluster *c,
                                  const struct process *p);
/*
 * The machine's member cannot continue. The machine needs a new disk before it
 * can run another member.
 */
void machines_need_new_disk(struct cluster *c, struct process *p);

/* EVENT_MOVE: the machine of that member restarts at another address. */
void machines_move(struct cluster *c, struct process *p, raft_id id);
/*
 * Restart the machine with an empty disk. Call it when the other members have
 * detected that the member has lost its data, as the error message instructs.
 */
void machines_restart_empty(struct cluster *c, struct process *p);
/*
 * The machine loses its disk, if the other members can do without its data, and
 * restarts with the same flags (F6).
 */
void machines_wipe(struct cluster *c, struct process *p);

/*
 * In runs with membership changes or lost disks: would the other members
 * suffice during a long repair of p, however the pending changes end?
 */
bool machines_can_do_without(const struct cluster *c, const struct process *p);

/* EVENT_CHANGE: request one membership change. */
void member_change_request(struct cluster *c);
/*
 * After the faults, remove the members that no machine can run any more, if the
 * cluster cannot replace them automatically.
 */
void member_changes_clean_up(struct cluster *c);
void member_changes_release(struct cluster *c);

#endif
