/*
 * snapshot.h - streams a copy of state.db to another member, over a dedicated
 * connection; that member verifies and installs it. A client can receive the
 * data of such a copy too, as a backup (server/backup/export.h).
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

#include "server/statedb/thread.h"

struct node;
struct peers;
struct rpc_call;
struct rpc_loop;
struct rpc_server;
struct snapshots;

struct snapshots_config {
    const char *member_dir; /* borrowed for snapshots_new(); its subdirectory
                             snapshot/ is used */
    uint64_t cluster_id;
    raft_id self;
    unsigned election_ms;      /* scales the deadlines of a transfer */
    uint64_t bytes_per_second; /* upper limit for all receivers together */
    /* This is called on the main thread when a copy of state.db is corrupt.
     * May be NULL. */
    void (*on_state_corrupt)(void *context, const char *error);
    void *context;
    /* The limit for bytes sent and not acknowledged, per receiver; 0: 4 MiB. */
    size_t window_bytes;
    /*
     * The pages in one step of a copy, for a simulator, whose state.db is
     * small; 0: the default.
     */
    int copy_step_pages;
};

/* All are borrowed. */
struct snapshots_parts {
    struct rpc_loop *loop;
    struct peers *peers;
    struct node *node;
    struct statedb *statedb;
    struct statethread *statethread;
};

/* Remove the files of an earlier process that cannot be resumed. If is_full is
 * true, also remove a partly received snapshot, which may have filled the
 * disk. */
void snapshots_clean(const char *member_dir, bool is_full);

struct snapshots *snapshots_new(const struct snapshots_config *config,
                                const struct snapshots_parts *parts);
/* Add the Snapshot method to the server of the peer port. */
void snapshots_serve(struct snapshots *s, struct rpc_server *server);
/* Effect of struct node_env: send a snapshot to these members. context is the
 * struct snapshots. */
void snapshots_send(void *context, const raft_id *members, size_t n);
/* Effect of struct node_env: a member needs a snapshot of the entry `from` or
 * of a later one. Returns false if this member cannot send one, or if its last
 * attempt has failed. Then another member should be asked. */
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

/* The shutdown has two steps, because the state thread may be working on a
 * copy. After snapshots_stop(), no new work begins. Call snapshots_free() after
 * the state thread has ended, and before the node and the loop are freed. */
void snapshots_stop(struct snapshots *s);
void snapshots_free(struct snapshots *s); /* NULL is fine */

/* Does this member need a snapshot that it has rejected, because its disk has
 * no space for it? */
bool snapshots_lack_space(const struct snapshots *s);
/* Has a copy of state.db failed recently? The usual cause is a lack of space. A
 * copy includes the free pages of the file, so it helps to shrink state.db. */
bool snapshots_want_space(const struct snapshots *s);

/*
 * Returns a message, from the arena, that describes the progress of the
 * snapshot that this member is receiving. Returns NULL if it is not receiving
 * one.
 */
const char *snapshots_progress(const struct snapshots *s, struct arena *arena);

struct snapshots_stats {
    /*
     * The numbers of copies of state.db that were made, and of snapshots that
     * were sent, that were installed here, and that were rejected or failed
     * here.
     */
    uint64_t copies, sent, installed, rejected;
    uint64_t resumed;   /* snapshots received from an offset above 0 */
    uint64_t backups;   /* complete backups sent to clients */
    time_t backup_time; /* when the newest backup was completed */
};
void snapshots_get_stats(const struct snapshots *s,
                         struct snapshots_stats *stats);

#endif
