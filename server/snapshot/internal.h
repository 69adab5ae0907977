/*
 * internal.h - shared by snapshot.c, copy.c (makes the copy), sender.c (sends
 * it to members), backup.c (to clients) and receiver.c.
 */
#ifndef PAWL_SNAPSHOTINTERNAL_H
#define PAWL_SNAPSHOTINTERNAL_H

#include <stdatomic.h>

#include "server/base/looptimer.h"
#include "server/base/worker.h"
#include "server/snapshot/file.h"
#include "server/snapshot/snapshot.h"

/* The largest window of any member: bytes that are sent and not acknowledged,
 * per receiver. A receiver keeps them in memory. */
#define SNAPSHOT_WINDOW_BYTES ((size_t)4 << 20)
/* 4 MiB per step: a write to state.db waits for a few milliseconds. */
#define SNAPSHOT_COPY_STEP_PAGES (4 * STATEDB_PAGES_PER_MIB)
/* Well below the size from which malloc() maps new pages for each block. */
#define SNAPSHOT_CHUNK_BYTES ((size_t)120 << 10)
/* Each has a chunk in memory, and may keep a replaced copy on the disk. */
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

    /* sender.c */
    LIST_HEAD(, transfer) transfers;
    raft_index needed_index;           /* see snapshot_sender_needed_index() */
    struct budget backup_shares;       /* in backups, by client address */
    LIST_HEAD(, backup) backups;       /* backup.c */
    struct copy *copy;                 /* the one for new users; NULL: none */
    LIST_HEAD(, copy) replaced_copies; /* older ones that are still sent */
    unsigned n_damaged;                /* damaged copies in a row */
    bool request_failed; /* a transfer that a member requested failed before the
                            member responded; not reported yet */
    uint64_t tokens;     /* rate limit: bytes that may be sent now */
    uint64_t refilled_us;

    /* receiver.c */
    struct incoming *incoming; /* NULL: none */
    raft_index partial_index; /* entry of a partly received snapshot on disk; 0:
                                 none */
    raft_index oversized_index; /* entry of the last snapshot that was offered,
                                   if the disk had no room for it; else 0 */
    uint64_t copy_failed_ms;    /* of the last copy that failed; 0: none */
    struct snapshots_figures figures;
};

/* Returns the lower one of two indexes, where 0 stands for no index. */
static inline raft_index snapshots_lower_index(raft_index a, raft_index b)
{
    return a != 0 && (b == 0 || a < b) ? a : b;
}

/* ---- resources.c --------------------------------------------------------- */

/* Blocking work: work() runs on the snapshot thread, then done() on the main
 * thread. Embedded in the object that it works for; one at a time for each. */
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

/* A backup checks each row as it reads it, and has a hash of its own. So a copy
 * for backups is not synced, hashed or verified, and no member gets it. */
enum copy_use { COPY_FOR_MEMBERS, COPY_FOR_BACKUPS };

struct copy {
    LIST_ENTRY(copy) link; /* in replaced_copies */
    struct snapshots *owner;
    enum copy_state state;
    enum copy_use use;    /* backups may use one for members too */
    atomic_bool unwanted; /* it gets no more users */
    bool is_asked_for;    /* requested since the last tick */
    raft_index log_begin; /* first log index after the last step */
    bool failed;
    bool is_damaged;  /* the copy is damaged, so state.db may be, too */
    size_t n_users;   /* see snapshot_copy_acquire() */
    uint64_t used_ms; /* last time with n_users > 0 */
    char *path;       /* NULL: the file has no name any more */
    int fd;           /* READY: for reading, on any thread */
    struct snapshot_header header; /* READY */
    struct file_job job;           /* describing, removing */
    char error[SNAPSHOT_ERROR_BYTES];
    /* Used by the state thread while COPYING. */
    struct statedb_copy *steps;
    bool step_ok, all_done;
};

/*
 * Get the copy, if it contains entry from; 0: if the log continues after it. It
 * stays until snapshot_copy_release(). NULL: it is being made; try again on
 * each tick. *failed: it could not be made, and s->copy->error says why.
 */
struct copy *snapshot_copy_acquire(struct snapshots *s, raft_index from,
                                   enum copy_use use, bool *failed);
void snapshot_copy_release(struct copy *c); /* NULL is fine */
/* A backup has found damage in the copy, which then gets no more users. */
void snapshot_copy_report_damage(struct copy *c, const char *error);
/* On each tick, after all users of the copy. */
void snapshot_copy_tick(struct snapshots *s, bool leading);
/* Is the state thread copying? If so, it stops soon, because state.db will be
 * closed. */
bool snapshot_copy_is_under_way(struct snapshots *s);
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
