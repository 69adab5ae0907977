/*
 * snapshot.h - snapshots: a copy of state.db is streamed to a member over a
 * connection of its own, verified, and installed there. Backups: a client
 * receives the data of the same copy, in etcd's format (export.h).
 *
 *     snapshots_clean()     at start, before any file is written
 *     snapshots_new(), snapshots_serve()
 *     snapshots_send()      effect of the node: Raft requests a snapshot
 *     snapshots_stop(), snapshots_free()
 *
 * Main thread. Blocking work is done by the state thread (steps of a copy, the
 * rename) and by the snapshot thread (read, write, verify, load), so heartbeats
 * and other followers are not delayed. README.md shows the steps of one
 * snapshot and what remains after a crash.
 */
#ifndef PAWL_SNAPSHOT_H
#define PAWL_SNAPSHOT_H

#include <time.h>

#include "server/node/node.h"
#include "server/peers/peers.h"
#include "server/statedb/thread.h"

struct snapshots;

struct snapshots_config {
    const char *data_dir; /* borrowed for snapshots_new(); its subdirectory
                             snapshot/ is used */
    uint64_t cluster_id;
    raft_id self;
    unsigned election_ms;      /* the deadlines of a transfer follow it */
    uint64_t bytes_per_second; /* upper limit for all receivers together */
    /* Called when two copies in a row are damaged, so that state.db must be
     * damaged itself. May be NULL. Main thread. */
    void (*on_state_damaged)(void *context, const char *error);
    void *context;
    size_t window_bytes; /* sent and not acknowledged, per receiver; 0: 4 MiB */
    int copy_step_pages; /* for a simulator, whose state.db is small; or 0 */
};

/* All are borrowed. */
struct snapshots_parts {
    struct rpc_loop *loop;
    struct peers *peers;
    struct node *node;
    struct statedb *statedb;
    struct statethread *statethread;
};

/*
 * Remove files that an earlier process left and that cannot be resumed.
 * is_full: remove a partly received snapshot too, as it may have filled the
 * disk.
 */
void snapshots_clean(const char *data_dir, bool is_full);

struct snapshots *snapshots_new(const struct snapshots_config *config,
                                const struct snapshots_parts *parts);
/* Add the Snapshot method to the server of the peer port. */
void snapshots_serve(struct snapshots *s, struct rpc_server *server);
/* Effect of struct node_env: send a snapshot to these members. context is the
 * struct snapshots. */
void snapshots_send(void *context, const raft_id *members, size_t n);
/*
 * Effect of struct node_env: a snapshot of entry from or a later one is
 * requested for a member. False: this member cannot send one, or its last
 * attempt failed, so another member should be asked.
 */
bool snapshots_send_requested(void *context, raft_id to, raft_index from);
/* Effect of struct node_env: the member that this leader has asked to send a
 * snapshot has responded. */
void snapshots_on_delegated(struct snapshots *s, raft_id to,
                            raft_index installed);

/*
 * Respond to Maintenance/Snapshot with a copy of the state that has every write
 * that was acknowledged before this call; with BACKUP_STALE_METADATA, every
 * write that this member has applied. version is borrowed until the call ends.
 * snapshots_backup_closed() must be the on_close of the method.
 */
void snapshots_send_backup(struct snapshots *s, struct rpc_call *c,
                           const char *version);
void snapshots_backup_closed(struct rpc_call *c);

/*
 * Two steps, because the state thread may be working on a copy: after
 * snapshots_stop() nothing new begins; snapshots_free() comes after the state
 * thread has ended, and before the node and the loop are freed.
 */
void snapshots_stop(struct snapshots *s);
void snapshots_free(struct snapshots *s); /* NULL is fine */

/* Does this member need a snapshot that it has rejected, because its disk has
 * no room for it? */
bool snapshots_lack_room(const struct snapshots *s);
/* Has a copy of state.db failed recently? The usual cause is a lack of room,
 * and a copy includes the free pages of the file. */
bool snapshots_want_room(const struct snapshots *s);

/* Counters, for status and tests. */
/* How far the snapshot is that this member receives, in the arena; NULL: there
 * is none. */
const char *snapshots_progress(const struct snapshots *s, struct arena *arena);

struct snapshots_figures {
    uint64_t copies, sent, installed, refused;
    uint64_t resumed;        /* received from an offset above 0 */
    uint64_t backups;        /* sent to clients, complete */
    time_t backup_time;      /* of the newest one */
    uint64_t install_us_max; /* longest time that installing one blocked the
                                main thread */
};
void snapshots_get_figures(const struct snapshots *s,
                           struct snapshots_figures *f);

#endif
