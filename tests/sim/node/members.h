/*
 * members.h - the machines of a cluster of whole nodes, and membership changes:
 * members are added, removed, promoted, moved and replaced through any of them,
 * as with pawlctl. A machine that is to join starts with an empty disk. One
 * whose member was removed stops by itself and may get another disk and another
 * member.
 */
#ifndef TESTS_SIM_MEMBERS_H
#define TESTS_SIM_MEMBERS_H

#include <stdbool.h>

#include "raft/raft.h"

struct cluster;
struct change_request;
struct process;

/* What each machine's flags say. */
void machines_init(struct cluster *c);
void machines_release(struct cluster *c);
/* All voters have their data still, so no replacement is needed. */
bool machines_voters_have_data(const struct cluster *c);
/* All founding members have had data. Before that no disk may be lost. A member
 * that cannot read its data is no proof that another one never had data, so
 * that other one waits; and a member under repair waits for it, as it may be
 * wiped (join.c). */
bool machines_founders_had_data(const struct cluster *c);
/* They have none any more: under flags that name nobody else, their machines
 * would create another cluster. */
bool machines_would_found_again(const struct cluster *c);
/* The undamaged members except p are a quorum of each possible configuration.
 */
bool machines_have_quorum_without(const struct cluster *c,
                                  const struct process *p);
/* Its member cannot go on there: for another one it needs another disk. */
void machines_need_new_disk(struct cluster *c, struct process *p);

/* EVENT_MOVE: the machine of that member goes on at another address. */
void machines_move(struct cluster *c, struct process *p, raft_id id);
/* Its data is not that which the others know its member by: what its error says
 * is done. */
void machines_disowned(struct cluster *c, struct process *p);
/* It loses its disk, if the others can do without what was on it, and starts
 * again under the same flags (F6). */
void machines_wipe(struct cluster *c, struct process *p);

/* Where members change or lose their disks: would the others be enough,
 * whatever comes of what is under way, if that one were repaired for long? */
bool machines_can_do_without(const struct cluster *c, const struct process *p);

/* EVENT_CHANGE: one change. */
void member_change_request(struct cluster *c);
/* The same once faults are over: remove members that no machine can run any
 * more, if the cluster cannot replace them by itself. */
void member_changes_clean_up(struct cluster *c);
void member_changes_release(struct cluster *c);

#endif
