/*
 * scrub.h - checks the stored rows of a running member, a few in each step, so
 * that corruption is found while the other members can still repair it. A step
 * also returns free pages of state.db to the file system. If state.db is
 * corrupt, the process leaves a marker file for the next start, and exits. Each
 * step first checks that both databases are still at their paths. Main thread.
 *
 * A pass through state.db may take hours. So its progress is saved in the file
 * DATA-DIR/scrub, and the next process continues it. raft.db needs no such
 * file, because each start checks all of it.
 */
#ifndef PAWL_SCRUB_H
#define PAWL_SCRUB_H

#include "server/base/inodes.h"
#include "server/log/thread.h"
#include "server/statedb/thread.h"

/*
 * The caller sets the first three fields, which are borrowed, and initialises
 * log_inodes (see inodes.h).
 */
struct scrub {
    const char *member_dir, *log_path;
    struct space *space;
    struct inodes log_inodes;
    bool finds_loss; /* the running step found a database file missing */
    /* A file of a database was deleted, moved or replaced. This is logged, and
     * is final: no further step runs. */
    bool has_lost_files;
    bool is_running;       /* the state thread is working on a step */
    bool wants_space;      /* the argument of scrub_step() for that step */
    bool is_saved;         /* the file "scrub" has the current pass */
    uint64_t saved_run_ms; /* the pass's run time when it was saved, or 0 */
};

/* Continue the saved pass, if there is one. Call this before the first step. */
void scrub_resume(struct scrub *s, struct statedb *db);
/* Save an unfinished pass. Call this after the state thread has ended. */
void scrub_stop(struct scrub *s, const struct statedb *db);

/*
 * Begin a step on the log thread, and on the state thread unless its last one
 * is still running. If wants_space is true, state.db shrinks as it does when
 * disk space is low.
 */
void scrub_step(struct scrub *s, struct logthread *log,
                struct statethread *state, bool wants_space);

#endif
