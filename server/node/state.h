/*
 * state.h - decides when applied changes are flushed to state.db, and which
 * entries the Raft log keeps after that. "State" here is the state machine's
 * data in state.db, not the Raft state. Call these functions only from the main
 * thread.
 */
#ifndef PAWL_NODE_STATE_H
#define PAWL_NODE_STATE_H

#include "server/node/base.h"

/*
 * Write the applied changes to state.db without the usual delay, as soon as the
 * log has synced their entries. If earlier changes still wait for the log, the
 * newer ones are left for the next write. node_state_index() shows the
 * progress.
 */
void node_flush_state(struct node *n);
/* Call this when the state thread, which writes state.db, has written all
 * changes up to index. checkpointed is the index that state.db has even if its
 * SQLite WAL is lost: statedb_checkpointed_index(). */
void node_persisted(struct node *n, raft_index index, raft_index checkpointed);
/* The newest entry whose changes state.db certainly has. */
raft_index node_state_index(const struct node *n);
/* The size of the applied changes that are batched for the next write. */
size_t node_unwritten_bytes(const struct node *n);
/* An estimate of how much the files will still grow for the entries that are
 * already in the log. */
uint64_t node_expected_disk_bytes(const struct node *n);
/*
 * Returns the on-disk overhead in that estimate: how much larger the unwritten
 * changes may be in state.db than in memory. Applying a delete lowers
 * applier_delete_bytes(), the space that is needed for future deletes. The
 * overhead keeps that space accounted for until the delete is written, so that
 * puts cannot use it.
 */
size_t node_extra_disk_bytes(const struct node *n);
/*
 * Set whether disk space is low. While it is, the node keeps few changes
 * unwritten, and compacts its log at every opportunity. Low disk space also
 * implies node_set_out_of_space(), which rejects writes that need space.
 */
void node_set_disk_low(struct node *n, bool is_low);
/* Returns true if entries or bulk (low-priority) proposals wait for a write to
 * state.db that has taken longer than the request timeout, although the disk is
 * not hung (node_disk_is_stalled()). The disk is then full or slow, or the file
 * is locked. */
bool node_state_is_stuck(const struct node *n);

/* Keep the log entries after index, up to a limit, because a member that is
 * receiving a snapshot will need them. Pass 0 to release the entries. */
void node_retain_log(struct node *n, raft_index index);

/* Returns the index of the last node_retain_log(). */
raft_index node_retained_index(const struct node *n);

/* Returns true if a member with this match index is missing at most half of the
 * trailing entries that log compaction keeps for followers to catch up. */
bool node_is_nearly_caught_up(const struct node *n, raft_index match);

/* ---- for the other parts of the node ------------------------------------- */

struct node_state *node_state_new(const struct node *n);
void node_state_free(struct node_state *s);

/* Write the applied changes to state.db if a flush is due. Call this in each
 * event loop iteration. */
void node_maybe_flush_state(struct node *n);
/* Call this after a snapshot has replaced state.db. */
void node_state_restored(struct node *n);
/*
 * Returns true if the backlog of changes for state.db is full. The node must
 * then not start to apply another entry until the state thread has taken them.
 * The limits of the Raft log are not enough: a delete, or a put with
 * ignore_value, is a small entry that may copy many bytes.
 */
bool node_state_is_behind(const struct node *n);
/*
 * Returns true if bulk proposals (low-priority writes; see README.md) must wait
 * for state.db. Their limit of unwritten changes is lower than the limit at
 * which applying stops.
 */
bool node_state_delays_bulk(const struct node *n);
/* A new leader inherits unapplied entries from earlier terms, which
 * node_expected_disk_bytes() counts. Pass true when this member becomes the
 * leader, and false when it has applied those entries or no longer leads. */
void node_set_has_inherited_entries(struct node *n, bool has_inherited);

#endif
