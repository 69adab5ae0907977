/*
 * internal.h - what the files of this folder share. Each file calls only those
 * that are listed before it; snapshot.c comes last.
 */
#ifndef PAWL_SNAPSHOTINTERNAL_H
#define PAWL_SNAPSHOTINTERNAL_H

#include <stdatomic.h>

#include "proto/base/budget.h"
#include "server/base/looptimer.h"
#include "server/base/worker.h"
#include "server/snapshot/file.h"
#include "server/snapshot/snapshot.h"

/* The window is the number of bytes that a sender has sent to one receiver
 * without an acknowledgement. The receiver keeps them in memory. No member has
 * a larger window than this. */
#define SNAPSHOT_WINDOW_BYTES ((size_t)4 << 20)
/*
 * One step of a copy copies 4 MiB, so a write to state.db waits for only a few
 * milliseconds.
 */
#define SNAPSHOT_COPY_STEP_PAGES (4 * STATEDB_PAGES_PER_MIB)
/* A chunk is well below the size from which malloc() maps new pages for each
 * block. */
#define SNAPSHOT_CHUNK_BYTES ((size_t)120 << 10)
/* The number of concurrent backups is limited, because each has chunks in
 * memory, and may keep a replaced copy on the disk. */
#define SNAPSHOT_BACKUPS_MAX 8
#define SNAPSHOT_ERROR_BYTES 512

struct snapshots {
    struct snapshots_config config;
    struct snapshots_parts parts;
    char *directory;
    struct worker *worker;   /* the snapshot thread */
    struct looptimer *timer; /* active while there is a transfer */
    bool timer_runs;
    bool stopping;

    /* For sending: sender.c, backup.c and copy.c. */
    LIST_HEAD(, transfer) transfers;
    raft_index needed_index;           /* see snapshot_sender_needed_index() */
    struct budget backup_shares;       /* counts backups, by client address */
    LIST_HEAD(, backup) backups;       /* backup.c */
    struct copy *copy;                 /* the current copy; may be NULL */
    LIST_HEAD(, copy) replaced_copies; /* older copies that are still in use */
    /*
     * True if a transfer that a member had requested failed before that member
     * responded, and the failure is not reported yet.
     */
    bool request_failed;
    uint64_t tokens;      /* rate limit: bytes that may be sent now */
    uint64_t refilled_us; /* when the token bucket was last refilled */

    /* receiver.c */
    struct incoming *incoming; /* NULL: none */
    /* The log index of a partly received snapshot on the disk, or 0. */
    raft_index partial_index;
    /*
     * The log index of the last snapshot that was offered, if the disk had no
     * space for it; otherwise 0.
     */
    raft_index oversized_index;
    uint64_t copy_failed_ms; /* when a copy last failed; or 0 */
    struct snapshots_stats stats;
};

/* Returns the lower one of two indexes, where 0 stands for no index. */
static inline raft_index snapshots_lower_index(raft_index a, raft_index b)
{
    return a != 0 && (b == 0 || a < b) ? a : b;
}

/* ---- resources.c --------------------------------------------------------- */

/*
 * A job that blocks: work() runs on the snapshot thread, and then done() on the
 * main thread. The struct is embedded in the object that it belongs to, so each
 * object has one job at a time.
 */
struct file_job {
    struct job job;
    void (*work)(struct file_job *j);
    void (*done)(struct file_job *j);
    bool is_busy; /* from snapshots_submit() until just before done() */
};

void snapshots_start_thread(struct snapshots *s);
void snapshots_submit(struct snapshots *s, struct file_job *j,
                      void (*work)(struct file_job *j),
                      void (*done)(struct file_job *j));
/* Start the timer, if it is not active. */
void snapshots_wake(struct snapshots *s);
/* Add the tokens that the rate limit allows since the last call. */
void snapshots_refill(struct snapshots *s);
/* Returns the size of the next chunk of a file of which left bytes remain. */
size_t snapshots_chunk_bytes(const struct snapshots *s, uint64_t left);

/* ---- copy.c -------------------------------------------------------------- */

enum copy_state {
    COPY_COPYING,
    COPY_DESCRIBING,
    COPY_READY,
    COPY_UNLINKING,
    COPY_REPLACED,
    COPY_REMOVING,
};

/*
 * A backup checks each row as it reads it, and has a separate hash. So a copy
 * for backups is not synced, hashed or verified, and no member gets it.
 */
enum copy_use { COPY_FOR_MEMBERS, COPY_FOR_BACKUPS };

struct copy {
    LIST_ENTRY(copy) link; /* in replaced_copies */
    struct snapshots *owner;
    enum copy_state state;
    enum copy_use use;    /* a backup may use either kind */
    atomic_bool unwanted; /* it accepts no new users */
    bool is_requested;    /* a user has requested it since the last tick */
    raft_index log_begin; /* the log's first index when copying ended */
    bool failed;
    bool is_corrupt;  /* the copy is corrupt, so state.db may be, too */
    size_t n_users;   /* see snapshot_copy_acquire() */
    uint64_t used_ms; /* last time with n_users > 0 */
    char *path;       /* NULL: the file has no name any more */
    int fd;           /* when READY: for reading, on any thread */
    struct snapshot_header header; /* valid when READY */
    struct file_job job;           /* describing, removing */
    char error[SNAPSHOT_ERROR_BYTES];
    /* Used by the state thread while COPYING. */
    struct statedb_copy *steps;
    /*
     * step_ok: the last step has succeeded. all_done: it has completed the
     * copy.
     */
    bool step_ok, all_done;
    /*
     * True if the member's database files had been deleted or moved when this
     * copy began. So path may change to the temporary directory.
     */
    bool is_after_loss;
};

/*
 * Returns the current copy if it contains the entry `from`. If from is 0, the
 * copy must be recent enough for the log to continue after it. The copy stays
 * until snapshot_copy_release(). Returns NULL while a new copy is being made:
 * try again on each tick. If *failed is set, the copy could not be made, and
 * s->copy->error has the reason.
 */
struct copy *snapshot_copy_acquire(struct snapshots *s, raft_index from,
                                   enum copy_use use, bool *failed);
void snapshot_copy_release(struct copy *c); /* NULL is fine */
/*
 * A backup has found corruption in the copy, which then accepts no new users.
 */
void snapshot_copy_report_corruption(struct copy *c, const char *error);
/* Call this on each tick, after the ticks of all users of the copy. */
void snapshot_copy_tick(struct snapshots *s, bool leading);
/* Is the state thread making a copy? If so, this call also cancels the copy,
 * because the caller needs to close state.db. */
bool snapshot_copy_is_in_progress(struct snapshots *s);
/* Make the node keep the log entries that the transfers need, and those that a
 * receiver of the new copy will need. */
void snapshot_copy_retain_log(const struct snapshots *s);
void snapshot_copy_stop(struct snapshots *s);
void snapshot_copy_free(struct snapshots *s);

/* ---- sender.c; the ticks return true while there is a transfer ----------- */

bool snapshot_sender_tick(struct snapshots *s, bool leading);
/* The receivers need the entries after this index. 0: they need no entries. */
raft_index snapshot_sender_needed_index(const struct snapshots *s);
void snapshot_sender_stop(struct snapshots *s);
void snapshot_sender_free(struct snapshots *s);

/* ---- backup.c ------------------------------------------------------------ */

bool snapshot_backup_tick(struct snapshots *s);
void snapshot_backup_free(struct snapshots *s);

/* ---- receiver.c ---------------------------------------------------------- */

void snapshot_receiver_start(struct snapshots *s);
bool snapshot_receiver_tick(struct snapshots *s);
void snapshot_receiver_stop(struct snapshots *s);
void snapshot_receiver_free(struct snapshots *s);

#endif
