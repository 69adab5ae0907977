/*
 * scrub.h - checks the stored rows of a running member, a few in each step, so
 * that damage is found while the other members can still repair it. A step also
 * returns free pages of state.db to the file system. If state.db is damaged,
 * the process leaves a note for the next start, and exits. Main thread.
 */
#ifndef PAWL_SCRUB_H
#define PAWL_SCRUB_H

#include "server/log/thread.h"
#include "server/statedb/thread.h"

/* The caller sets the first two fields, which are borrowed. */
struct scrub {
    const char *data_dir;
    struct space *space;
    bool is_running; /* the state thread is working on a step */
    bool wants_room; /* the argument of scrub_step() for that step */
};

/* Begin a step on both threads, unless the last one is still running. If
 * wants_room is true, state.db shrinks as it does on a disk that is low. */
void scrub_step(struct scrub *s, struct logthread *log,
                struct statethread *state, bool wants_room);

#endif
