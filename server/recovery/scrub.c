/*
 * scrub.c - one step of the scrub of state.db. The log thread has its own code
 * for raft.db.
 */
#include "server/recovery/scrub.h"

#include <stdlib.h>

#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/smallfile.h"
#include "server/recovery/markers.h"

#define STEP_ROWS 500
/* A step returns this many pages to the file system. If space is urgently
 * needed, it does so up to URGENT_SHRINKS times. */
#define SHRINK_PAGES STATEDB_PAGES_PER_MIB
#define URGENT_SHRINKS 64

#define PASS_KIND "pawl-scrub-1"
/* A pass is saved at this interval. So a shorter pass causes no writes. */
#define SAVE_EVERY_MS 60000

/* ---- the saved pass ------------------------------------------------------ */

/* The numbers in the file: the fields of struct statedb_scrub_pass. */
enum { PASS_LAST, PASS_REVISION, PASS_SUB, PASS_RUN_MS, PASS_NUMBERS };

static bool is_within_pass(const struct statedb *db)
{
    return statedb_scrub_pass(db).last_revision != 0;
}

static char *pass_path(const struct scrub *s)
{
    return mem_printf("%s/scrub", s->member_dir);
}

/* Errors are ignored, because without the file a pass only begins again. */
static void save_pass(struct scrub *s, const struct statedb *db)
{
    struct statedb_scrub_pass p = statedb_scrub_pass(db);
    const uint64_t n[PASS_NUMBERS] = {[PASS_LAST] = (uint64_t)p.last_revision,
                                      [PASS_REVISION] =
                                          (uint64_t)p.at.mod_revision,
                                      [PASS_SUB] = (uint64_t)p.at.sub,
                                      [PASS_RUN_MS] = p.run_ms};
    char *path = pass_path(s);

    (void)smallfile_write(path, PASS_KIND, n, PASS_NUMBERS);
    s->is_saved = true;
    s->saved_run_ms = p.run_ms;
    free(path);
}

static void forget_pass(struct scrub *s)
{
    char *path = pass_path(s);

    (void)files_remove(path); /* at worst a part is checked twice */
    s->is_saved = false;
    s->saved_run_ms = 0;
    free(path);
}

void scrub_resume(struct scrub *s, struct statedb *db)
{
    char *path = pass_path(s);
    uint64_t n[PASS_NUMBERS];

    if (smallfile_read(path, PASS_KIND, n, PASS_NUMBERS) == SMALLFILE_OK) {
        const struct statedb_scrub_pass p = {
            .last_revision = (int64_t)n[PASS_LAST],
            .at = {(int64_t)n[PASS_REVISION], (int64_t)n[PASS_SUB]},
            .run_ms = n[PASS_RUN_MS]};

        s->is_saved = true;
        s->saved_run_ms = p.run_ms;
        statedb_resume_scrub(db, p);
    }
    free(path);
}

void scrub_stop(struct scrub *s, const struct statedb *db)
{
    if (!s->has_lost_files && is_within_pass(db)) {
        save_pass(s, db);
    }
}

/*
 * A pass that makes no progress is saved too, so that its run time accumulates
 * until `pawlctl doctor` warns about it.
 */
static void update_saved_pass(struct scrub *s, const struct statedb *db,
                              bool has_ended)
{
    if (has_ended && s->is_saved) {
        forget_pass(s);
    } else if (statedb_scrub_run_ms(db) >= s->saved_run_ms + SAVE_EVERY_MS) {
        save_pass(s, db);
    }
}

/* ---- a step -------------------------------------------------------------- */

/*
 * While disk space is low, or there is none for a copy of state.db, the file
 * returns all of its free pages to the file system.
 */
static enum statedb_status shrink(const struct scrub *s, struct statedb *db)
{
    enum statedb_status st;
    bool more, is_urgent;
    int n = 0;

    do {
        is_urgent = s->wants_space || space_is_low(s->space);
        st = statedb_shrink(db, SHRINK_PAGES, is_urgent, &more);
    } while (st == STATEDB_OK && more && is_urgent && ++n < URGENT_SHRINKS);
    if (st == STATEDB_FULL) {
        (void)space_release_reserve(s->space, "shrinking state.db");
        return STATEDB_OK; /* the next step tries again */
    }
    return st;
}

/* Returns true, and logs it, if a file of a database is no longer at its path.
 * The process continues, because its open files may be the only copy of the
 * data. */
static bool report_lost_file(const struct scrub *s, const struct statedb *db)
{
    char *path = inodes_find_lost(&s->log_inodes, s->log_path);

    if (path == nullptr) {
        path = statedb_find_lost_file(db);
    }
    if (path == nullptr) {
        return false;
    }
    log_line(LOG_ERROR,
             "%s was deleted, moved or replaced, so this member is rejecting "
             "writes. The file is still open: run 'pawlctl snapshot save "
             "--stale FILE' against the member before you stop it, and then "
             "see \"Deleted files\" in docs/recover/failures.md",
             path);
    free(path);
    return true;
}

/* If the file is locked, the next step tries again. */
static void check_state(struct scrub *s, struct statedb *db)
{
    enum statedb_status st = statedb_scrub(db, STEP_ROWS);
    bool has_ended = st == STATEDB_OK && !is_within_pass(db);

    if (st == STATEDB_OK) {
        st = shrink(s, db);
    }
    space_check(s->space);
    if (st == STATEDB_CORRUPT) {
        markers_write(s->member_dir, MARKER_REWRITE_STATE, s->space);
    }
    if (st != STATEDB_OK && st != STATEDB_LOCKED) {
        log_die("the integrity check of state.db failed: %s; exiting to avoid "
                "serving corrupt data. On restart, pawld will repair the file "
                "or log recovery instructions",
                statedb_error(db));
    }
    update_saved_pass(s, db, has_ended);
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
                struct statethread *state, bool wants_space)
{
    if (s->has_lost_files) {
        return;
    }
    /* The step also retries the log's work that found no space. The state
     * thread may be waiting for the space that this work frees. */
    logthread_scrub(log);
    if (!s->is_running) {
        s->is_running = true;
        s->wants_space = wants_space;
        statethread_call(state, check, on_checked, s);
    }
}
