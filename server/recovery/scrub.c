/*
 * scrub.c - one step of the scrub of state.db. The log thread has its own code
 * for raft.db.
 */
#include "server/recovery/scrub.h"

#include <stdlib.h>

#include "server/base/logger.h"
#include "server/recovery/notes.h"

#define STEP_ROWS 500
/* A step returns this many pages to the file system. If space is urgently
 * needed, it does so up to URGENT_SHRINKS times. */
#define SHRINK_PAGES STATEDB_PAGES_PER_MIB
#define URGENT_SHRINKS 64

/* While the disk is low, or has no room for a copy of state.db, the file gives
 * up all of its free pages. */
static enum statedb_status shrink(const struct scrub *s, struct statedb *db)
{
    enum statedb_status st;
    bool more, is_urgent;
    int n = 0;

    do {
        is_urgent = s->wants_room || space_is_low(s->space);
        st = statedb_shrink(db, SHRINK_PAGES, is_urgent, &more);
    } while (st == STATEDB_OK && more && is_urgent && ++n < URGENT_SHRINKS);
    if (st == STATEDB_FULL) {
        (void)space_release_reserve(s->space, "shrinking state.db");
        return STATEDB_OK; /* the next step tries again */
    }
    return st;
}

/* The process continues, because its open files may be the only copy of the
 * data. */
static bool report_lost_file(const struct scrub *s, const struct statedb *db)
{
    char *path = presence_find_lost(&s->log_presence, s->log_path);

    if (path == NULL && (path = statedb_find_lost_file(db)) == NULL) {
        return false;
    }
    log_line(LOG_ERROR,
             "%s was deleted, moved or replaced: this member refuses writes; "
             "it still has its data open, so run 'pawlctl snapshot save "
             "--stale FILE' against it before you stop it; then see \"Deleted "
             "files\" in docs/failures.md",
             path);
    free(path);
    return true;
}

/* If the file is locked, the next step tries again. */
static void check_state(const struct scrub *s, struct statedb *db)
{
    enum statedb_status st = statedb_scrub(db, STEP_ROWS);

    if (st == STATEDB_OK) {
        st = shrink(s, db);
    }
    space_check(s->space);
    if (st == STATEDB_CORRUPT) {
        notes_write(s->data_dir, NOTE_REWRITE_STATE, s->space);
    }
    if (st != STATEDB_OK && st != STATEDB_LOCKED) {
        log_die("checking state.db failed: %s; exiting, so that no damaged "
                "data is served; start it again, and it repairs the file or "
                "logs what to do",
                statedb_error(db));
    }
}

/* Runs on the state thread. */
static void check(void *context, struct statedb *db)
{
    struct scrub *s = context;

    s->finds_loss = report_lost_file(s, db);
    if (!s->finds_loss) {
        check_state(s, db);
    }
}

static void on_checked(void *context)
{
    struct scrub *s = context;

    s->is_running = false;
    s->has_lost_files = s->finds_loss;
}

void scrub_step(struct scrub *s, struct logthread *log,
                struct statethread *state, bool wants_room)
{
    if (!s->is_running && !s->has_lost_files) {
        s->is_running = true;
        s->wants_room = wants_room;
        logthread_scrub(log);
        statethread_call(state, check, on_checked, s);
    }
}
