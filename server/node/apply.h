/*
 * apply.h - applies committed entries within the work budget (task.h) of an
 * event loop iteration, completes their proposals, and calls the listeners.
 * Main thread.
 */
#ifndef PAWL_NODE_APPLY_H
#define PAWL_NODE_APPLY_H

#include "server/node/base.h"

/*
 * A listener is called with the changes of keys of each step (see
 * applier_step()). The changes are valid during the call. n is 0 if anything
 * may have changed, as when a snapshot was installed.
 */
#define NODE_LISTENERS_MAX 4
typedef void node_listener(void *context, const struct kv_change *changes,
                           size_t n);
void node_listen(struct node *n, node_listener *fn, void *context);
void node_unlisten(struct node *n, node_listener *fn, void *context);

/*
 * fn is called after each applied entry that may have changed permissions, and
 * after a snapshot was installed. The call comes before any listener, request
 * or read sees the new state. Pass NULL to stop the calls.
 */
void node_on_permissions(struct node *n, void (*fn)(void *context),
                         void *context);

/* ---- for the other parts of the node ------------------------------------- */

struct node_apply *node_apply_new(struct node *n);
void node_apply_free(struct node_apply *a);
/* Has the local log synced the next entry to apply? */
bool node_next_entry_is_synced(const struct node *n);
/*
 * Returns true if applying waits for something other than the next iteration:
 * for state.db, for cold values, for an upgrade, or for a log whose file is
 * lost.
 */
bool node_apply_is_blocked(const struct node *n);
/* Can this iteration apply more entries? */
bool node_may_apply(const struct node *n);
/* Apply as much of rd->committed as this iteration allows. */
void node_apply_committed(struct node *n, const struct raft_ready *rd);
/* Run the background tasks, after the entries of an iteration were applied. */
void node_run_tasks(struct node *n);
/* Call this after the applier has received the state of a snapshot. */
void node_apply_restored(struct node *n);
/* Returns the result of the entry that has begun but needs more steps, or NULL.
 * Only the fields that identify the request are complete. */
const struct apply_result *node_entry_in_progress(const struct node *n);

#endif
