/*
 * recovery.h - members that cannot apply entries until they get a snapshot or
 * their disk responds, or that lost the end of their log. Main thread.
 */
#ifndef PAWL_NODE_RECOVERY_H
#define PAWL_NODE_RECOVERY_H

#include "server/base/stall.h"
#include "server/node/base.h"

/* Returns true if this member has lost its log or its state, and has not yet
 * applied all entries that it may have applied before. */
bool node_is_recovering(const struct node *n);
/*
 * Report that this member is receiving a snapshot of the entry at index. Until
 * that entry is applied, writes and reads end with ST_NOT_CAUGHT_UP. Pass 0
 * when the transfer has ended.
 */
void node_expect_snapshot(struct node *n, raft_index index);
/* Call this on each tick, with the result of stall_tick(). It logs the
 * beginning and the end of a stall. */
void node_check_disk(struct node *n, struct stall longest);
/* Has a job on the disk made no progress for disk_stall_timeouts, or has a
 * write of the log taken that long? */
bool node_disk_is_stalled(const struct node *n);
/* The error message that clients get during a disk stall. */
#define NODE_STALLED_TEXT "this member's disk is stalled"
/*
 * Report that this member's files were deleted, moved or replaced. From now on
 * the member rejects writes, and does not lead if another member can. The
 * caller must not report any further batch as synced. Idempotent.
 */
void node_set_files_lost(struct node *n);
bool node_has_lost_files(const struct node *n);
#define NODE_LOST_FILES_TEXT "this member's data files were deleted or moved"
/* Returns one of these two messages if it applies, or else NULL. */
const char *node_disk_fault(const struct node *n);
/* Does the member need entries that this leader's log no longer has? */
bool node_member_needs_snapshot(const struct node *n, raft_id id);
/* Ask the member `source` to send a snapshot to the member `to`, or to this
 * member if `to` is 0. If the source can send it to another member,
 * snapshot_delegated() of struct node_env follows. */
void node_delegate_snapshot(struct node *n, raft_id source, raft_id to);

/* ---- for the other parts of the node ------------------------------------- */

/* Release it with free(). */
struct node_recovery *node_recovery_new(uint64_t now_ms);

/* The time without progress after which a disk is stalled; 0: no limit. */
uint64_t node_disk_stall_ms(const struct node *n);
/* Would a request have to wait for a snapshot, or for a disk that hangs? */
bool node_cannot_apply(const struct node *n);
void node_recovery_tick(struct node *n, uint64_t now_ms);
void node_on_snapshot_request(struct node *n, raft_id from,
                              const Pawl__Peer__V1__Forward *item);
void node_on_snapshot_response(struct node *n,
                               const Pawl__Peer__V1__ForwardResult *item);

#endif
