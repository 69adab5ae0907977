/*
 * thread.c - writes all queued changesets to state.db in one write.
 */
#include "server/statedb/thread.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <time.h>

#include "proto/base/array.h"
#include "server/base/lockwait.h"
#include "server/base/logger.h"
#include "server/base/stall.h"
#include "server/base/warnlimit.h"
#include "server/base/worker.h"
#include "server/state/changeset.h"

struct statethread {
    struct worker *worker;
    struct statedb *db;
    void (*on_persisted)(void *context, raft_index index);
    void *context;
    raft_index given_index;     /* index of the newest changeset; 0: none yet */
    raft_index persisted_index; /* the last index passed to on_persisted() */
    struct space *space;
    struct histogram write_times;
    struct warnlimit slow_writes;
    void (*on_corruption)(void *context); /* may be NULL */
    void *corruption_context;
    pthread_mutex_t mutex; /* guards stopping */
    pthread_cond_t stop;
    bool stopping;
    struct changeset **changes; /* used only by the worker thread */
    size_t changes_capacity;
    bool gave_up; /* a write was abandoned, so no later one may follow */
    enum statedb_packing pack_request; /* for the next step of packing */
    bool has_pack_step; /* while this is set, the worker owns pack_step */
    struct {
        enum statedb_packing request;
        enum statedb_status status;
        bool more;
    } pack_step;
};

struct state_job {
    struct job job;
    struct statethread *owner;
    /*
     * NULL if the job is a call. The worker thread frees the changes, because
     * that may take some milliseconds.
     */
    struct changeset *changes;
    raft_index index; /* the applied index after the changes */
    bool written;     /* the changes were written, and not abandoned */
    void (*call)(void *context, struct statedb *db);
    void (*done)(void *context);
    void *context;
};

/* Returns true if the failure is transient, so the write can be retried. */
static bool is_transient(enum statedb_status st)
{
    return st == STATEDB_FULL || st == STATEDB_LOCKED;
}

static void exit_if_corrupt(const struct statethread *t)
{
    if (!statedb_is_corrupt(t->db)) {
        return;
    }
    if (t->on_corruption != nullptr) {
        t->on_corruption(t->corruption_context);
    }
    log_die("state.db is corrupt: %s; exiting. On restart, pawld will repair "
            "the file or log recovery instructions",
            statedb_error(t->db));
}

static void check(const struct statethread *t, enum statedb_status st)
{
    exit_if_corrupt(t);
    if (st != STATEDB_OK && !is_transient(st)) {
        log_die("writing state.db failed: %s; exiting. All acknowledged writes "
                "are safe in the Raft log. Fix the disk, then restart",
                statedb_error(t->db));
    }
}

/* Returns false if the thread must stop. */
static bool wait_a_second(struct statethread *t)
{
    struct timespec end;
    bool stopping;

    clock_gettime(CLOCK_MONOTONIC, &end);
    end.tv_sec += 1;
    stall_timer_stop();
    pthread_mutex_lock(&t->mutex);
    while (!t->stopping &&
           pthread_cond_timedwait(&t->stop, &t->mutex, &end) != ETIMEDOUT) {
    }
    stopping = t->stopping;
    pthread_mutex_unlock(&t->mutex);
    stall_timer_restart();
    return !stopping;
}

/*
 * Retry a write each second while the disk is full or another process holds a
 * lock. Returns false if the process stops before the write succeeds.
 */
static bool write_with_retries(struct statethread *t, size_t n,
                               enum statedb_status st)
{
    bool has_logged = false;

    if (st == STATEDB_FULL) {
        (void)space_release_reserve(t->space, "writing state.db");
    }
    if (st == STATEDB_LOCKED && !wait_a_second(t)) {
        return false;
    }
    do {
        st = statedb_write(t->db, t->changes, n);
        check(t, st);
        if (st == STATEDB_FULL && !has_logged) {
            log_line(LOG_ERROR, "%s; waiting for disk space",
                     statedb_error(t->db));
            has_logged = true;
        }
        /*
         * Release the disk reserve again, because it may have been allocated
         * again meanwhile.
         */
        if (st == STATEDB_FULL) {
            (void)space_release_reserve(t->space, "writing state.db");
        }
        space_check(t->space);
    } while (is_transient(st) && wait_a_second(t));
    return st == STATEDB_OK;
}

static void write_batch(struct statethread *t, size_t n)
{
    uint64_t start_us = clock_us();
    enum statedb_status st;

    if (n == 0 || t->gave_up) {
        return;
    }
    st = statedb_write(t->db, t->changes, n);
    check(t, st);
    histogram_add(&t->write_times, clock_us() - start_us);
    warnlimit_check_sync(&t->slow_writes, "state.db", start_us);
    if (is_transient(st) && !write_with_retries(t, n, st)) {
        log_line(LOG_WARN,
                 "%s; these changes will be replayed from the Raft log at the "
                 "next start",
                 statedb_error(t->db));
        t->gave_up = true;
    }
    lockwait_end();
    /*
     * Measure the free space now, before these changes stop counting as
     * unwritten.
     */
    space_measure(t->space);
}

static void run(void *context, const struct job_list *jobs)
{
    struct statethread *t = context;
    struct job *j;
    size_t n = 0;

    STAILQ_FOREACH(j, jobs, link)
    {
        struct state_job *sj = (struct state_job *)j;

        if (sj->changes == nullptr) {
            write_batch(t, n); /* earlier changes come before the call */
            n = 0;
            stall_timer_restart();
            sj->call(sj->context, t->db);
            exit_if_corrupt(t);
            continue;
        }
        ARRAY_PUSH(t->changes, n, t->changes_capacity, sj->changes);
    }
    write_batch(t, n);
    STAILQ_FOREACH(j, jobs, link)
    {
        struct state_job *sj = (struct state_job *)j;

        /*
         * Do not report an abandoned write as persisted: it may be only partly
         * done, and the process is stopping.
         */
        sj->written = !t->gave_up;
        changeset_free(sj->changes);
        sj->changes = nullptr;
    }
}

static void done_job(struct job *j)
{
    struct state_job *sj = (struct state_job *)j;

    if (sj->call != nullptr) {
        sj->done(sj->context);
    } else if (sj->written) {
        ASSERT(sj->index >= sj->owner->persisted_index);
        ASSERT(sj->index <= sj->owner->given_index);
        sj->owner->persisted_index = sj->index;
        sj->owner->on_persisted(sj->owner->context, sj->index);
    }
    changeset_free(sj->changes); /* NULL if run() has finished */
    free(sj);
}

const struct histogram *statethread_write_times(const struct statethread *t)
{
    return &t->write_times;
}

struct statethread *statethread_new(struct event_base *base, struct statedb *db,
                                    void (*on_persisted)(void *context,
                                                         raft_index index),
                                    void *context)
{
    struct statethread *t = mem_alloc(1, sizeof(*t));
    struct worker_config config = {
        .name = "state", .uses_disk = true, .run = run, .context = t};
    pthread_condattr_t attributes;

    t->db = db;
    t->on_persisted = on_persisted;
    t->context = context;
    pthread_mutex_init(&t->mutex, nullptr);
    /* Use the monotonic clock, because the wall clock may jump backwards. */
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(&t->stop, &attributes);
    pthread_condattr_destroy(&attributes);
    t->worker = worker_new(base, &config);
    return t;
}

void statethread_set_space(struct statethread *t, struct space *s)
{
    t->space = s;
}

void statethread_set_on_corruption(struct statethread *t,
                                   void (*on_corruption)(void *context),
                                   void *context)
{
    t->on_corruption = on_corruption;
    t->corruption_context = context;
}

void statethread_write(struct statethread *t, struct changeset *c)
{
    struct state_job *sj = mem_alloc(1, sizeof(*sj));

    /*
     * Changesets arrive in order. Two may have the same index, because removals
     * of compacted revisions can follow the newest entry.
     */
    ASSERT(changeset_index(c) >= t->given_index);
    t->given_index = changeset_index(c);
    sj->job.done = done_job;
    sj->owner = t;
    sj->changes = c;
    sj->index = t->given_index;
    worker_submit(t->worker, &sj->job);
}

void statethread_call(struct statethread *t,
                      void (*call)(void *context, struct statedb *db),
                      void (*done)(void *context), void *context)
{
    struct state_job *sj = mem_alloc(1, sizeof(*sj));

    ASSERT(call != nullptr && done != nullptr);
    sj->job.done = done_job;
    sj->owner = t;
    sj->call = call;
    sj->done = done;
    sj->context = context;
    worker_submit(t->worker, &sj->job);
}

static void run_pack_step(void *context, struct statedb *db)
{
    struct statethread *t = context;

    t->pack_step.status =
        statedb_pack(db, t->pack_step.request, &t->pack_step.more);
    check(t, t->pack_step.status);
    if (t->pack_step.status == STATEDB_FULL) {
        (void)space_release_reserve(t->space, "defragmenting state.db");
    }
}

static void pack_step_done(void *context)
{
    struct statethread *t = context;

    t->has_pack_step = false;
    if (t->pack_step.status == STATEDB_OK && !t->stopping) {
        statethread_pack(t, STATEDB_CONTINUE);
    }
}

void statethread_pack(struct statethread *t, enum statedb_packing request)
{
    t->pack_request = MAX(t->pack_request, request);
    if (!t->has_pack_step && statethread_is_packing(t)) {
        t->has_pack_step = true;
        t->pack_step.request = t->pack_request;
        t->pack_request = STATEDB_CONTINUE;
        statethread_call(t, run_pack_step, pack_step_done, t);
    }
}

bool statethread_is_packing(const struct statethread *t)
{
    return t->has_pack_step || t->pack_step.more ||
           t->pack_request != STATEDB_CONTINUE;
}

void statethread_free(struct statethread *t)
{
    if (t == nullptr) {
        return;
    }
    pthread_mutex_lock(&t->mutex);
    t->stopping = true;
    pthread_mutex_unlock(&t->mutex);
    pthread_cond_signal(&t->stop);
    worker_free(t->worker);
    pthread_cond_destroy(&t->stop);
    pthread_mutex_destroy(&t->mutex);
    free(t->changes);
    free(t);
}

void statethread_flush_warnings(struct statethread *t, uint64_t now_ms)
{
    warnlimit_flush(&t->slow_writes, now_ms);
}
