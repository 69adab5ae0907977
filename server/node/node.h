/*
 * node.h - one member: it drives the Raft core and the applier, and completes
 * the requests that wait for them.
 *
 *     inputs    node_tick(), node_step(), node_stable(), node_persisted(),
 *               node_on_forward…(), node_propose(), node_read()
 *     work      node_iteration(): start reads, write, send, apply, complete
 *     effects   struct node_env (base.h): log thread, peers, state thread,
 *               clock
 *
 * Each module has its own header. Writes are in proposal.h, reads in read.h,
 * keepalives in lease.h. Main thread.
 *
 * The caller embeds request structs in its own memory, which must stay valid
 * until done() was called or the request was cancelled. done() is called
 * exactly once, and never from inside the function that started the request.
 */
#ifndef PAWL_NODE_NODE_H
#define PAWL_NODE_NODE_H

#include "server/base/ram.h"
#include "server/node/base.h"

/*
 * The defaults are a tick of 50 ms, a heartbeat of 100 ms and an election
 * timeout of 1000 ms. Requests get 5 s plus two election timeouts, and a disk
 * may stall for five election timeouts. An event loop iteration does 2000 units
 * of work, which takes 1 to 3 ms. The log keeps 5000 entries. The bounds in
 * bytes are those of a machine with plenty of memory.
 */
void node_config_defaults(struct node_config *c);
/*
 * Set all fields of c that are limits in bytes from the plan, except
 * memory_quota_bytes.
 */
void node_config_set_bounds(struct node_config *c, const struct ram_plan *p);

/* applier is borrowed, and has the state of state.db. For start, see
 * raft_new(). */
struct node *node_new(const struct node_config *config,
                      const struct node_env *env,
                      const struct raft_start *start, struct applier *applier);
/* Requests that are still in progress end with an error. */
void node_free(struct node *n);
/* Calls warnlimit_flush() for the node's warnings. */
void node_flush_warnings(struct node *n, uint64_t now_ms);

/*
 * Do the node's work of one event loop iteration. Call it after all inputs. Its
 * work is limited to a few milliseconds. Returns true if work is left; then the
 * next iteration must not wait for input.
 */
bool node_iteration(struct node *n);

/* ---- inputs -------------------------------------------------------------- */

void node_tick(struct node *n); /* call it every tick_ms */
enum raft_status node_step(struct node *n, const struct raft_message *m);
/* The log thread has synced this batch and all earlier batches. */
void node_stable(struct node *n, uint64_t batch);
/* The connection to this member was lost. If the member is the leader, it may
 * have failed. */
void node_link_lost(struct node *n, raft_id id);
/* Another member has sent this item with env.forward() or env.forward_reply().
 * Both functions are in forward.c. */
void node_on_forward(struct node *n, raft_id from,
                     const Pawl__Peer__V1__Forward *item);
void node_on_forward_result(struct node *n,
                            const Pawl__Peer__V1__ForwardResult *item);

/* ---- snapshots ----------------------------------------------------------- */

/* See raft_snapshot_sent(). */
void node_snapshot_sent(struct node *n, raft_id to, raft_index index, bool ok);
/*
 * See raft_restore_begin(). After RAFT_OK the state thread gets no changes
 * until node_restore_end(), so a job that is queued now may put a new state.db
 * in place.
 */
enum raft_status node_restore_begin(struct node *n,
                                    const struct raft_snapshot *s);
/*
 * If ok is true, loaded has the new state, and is swapped with the node's
 * applier (applier_swap()). Then the listeners are called, and reads continue.
 * Proposals that were sent are not proposed again, because the snapshot may
 * contain them. Sent proposals without a deadline end with ST_TIMEOUT.
 */
void node_restore_end(struct node *n, bool ok, struct applier *loaded);

#endif
